import numpy as np

from gossip.cores.affinity import quantise
from gossip.cores.placement import Keeper, second_holders, should_describe
from gossip.cores.profile import Profile, ProfileEntry


def unit(*values):
    return np.array(values, np.float32) / np.linalg.norm(values)


def profile(*direction):
    entries = (ProfileEntry(bytes(16), quantise(unit(*direction)).raw, 0),)
    return Profile(bytes(16), entries, 800_000, "m", 1, bytes(16))


Q = quantise(unit(1, 0))
WANTS = Keeper(b"wants", profile(1, 0.1), is_always_on=False, takes_any=True)
NEAR = Keeper(b"near", profile(1, 1), is_always_on=False, takes_any=True)
FAR = Keeper(b"far", profile(0, 1), is_always_on=False, takes_any=True)
SERVER = Keeper(b"server", None, is_always_on=True, takes_any=True)
OLD = Keeper(b"old", profile(1, 0.9), is_always_on=True, takes_any=False)


def test_an_unwanted_memory_goes_to_a_server_and_then_to_the_nearest_member():
    assert second_holders(Q, [FAR, NEAR, OLD, SERVER], (), 2) == [b"server", b"near"]


def test_holders_and_members_that_want_it_count():
    assert second_holders(Q, [FAR, WANTS, SERVER], (), 2) == [b"server"]
    assert second_holders(Q, [FAR, WANTS, SERVER], {b"offline"}, 2) == []


def test_members_that_want_it_but_never_confirmed_are_asked_first():
    chosen = second_holders(Q, [FAR, SERVER, WANTS], (), 2, trust_wants=False)
    assert chosen == [b"wants", b"server"]


def test_a_copy_is_described_unless_two_nearer_members_want_it():
    vectors = np.array([unit(1, 0), unit(1, 0.5), unit(-1, 0)], np.float32)
    others = [profile(1, 0), profile(1, 0.1)]
    assert should_describe(profile(1, 0.5), others, vectors).tolist() == [False, True, True]
    assert should_describe(None, others, vectors).tolist() == [False, False, True]
