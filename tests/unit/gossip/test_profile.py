from dataclasses import replace

import numpy as np
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from gossip.cores.affinity import from_q8, quantise
from gossip.cores.interests import Interest
from gossip.cores.profile import (
    CURRENT_MS,
    AgentInterest,
    KnownProfiles,
    Profile,
    ProfileEntry,
    Subscription,
    asks_for_more,
    entries_of,
    should_keep_all,
    should_publish,
)
from gossip.cores.profile_format import (
    decode,
    decode_signed,
    encode,
    fitting,
    sign,
)
from gossip.cores.traits import Traits
from gossip.wire import codec
from gossip.wire.field_limits import MAX_FRAME
from gossip.wire.messages import ProfileMsg
from storage.identity import clock
from storage.identity.keyring import public_bytes
from storage.identity.records import BadSignature, InvalidRecord

NODE = b"n" * 16
PROJECT = b"p" * 16
KEY = Ed25519PrivateKey.from_private_bytes(b"k" * 32)


def unit(*values):
    return np.array(values, dtype=np.float32)


def entry(number, *values):
    return ProfileEntry(bytes([number]) * 16, quantise(unit(*values)).raw, 0)


def profile(node=NODE, version=1, entries=None, model="m"):
    return Profile(
        node, entries or (entry(1, 1, 0),), 300_000, model, clock.from_millis(version), PROJECT
    )


def full(entries=(), **fields):
    return replace(profile(), entries=tuple(entries), **fields)


def many(count, dim):
    """Entries with different directions."""
    rows = np.random.default_rng(0).standard_normal((count, dim))
    ids = [number.to_bytes(16, "big") for number in range(count)]
    return [
        ProfileEntry(at, quantise(row).raw, -999_999, at) for at, row in zip(ids, rows, strict=True)
    ]


EAST, NORTH, WEST = (quantise(unit(*each)) for each in ((1, 0), (0, 1), (-1, 0)))
NORTHERN = Subscription(NODE, since=100, with_users=False, subjects=(Interest(NORTH.raw, 200_000),))


def test_a_signed_profile_comes_back_equal():
    made = profile()
    body = encode(made)
    assert decode_signed(body, sign(KEY, body), NODE, public_bytes(KEY)) == made


def test_another_key_is_refused():
    body = encode(profile())
    other = Ed25519PrivateKey.from_private_bytes(b"o" * 32)
    with pytest.raises(BadSignature):
        decode_signed(body, sign(other, body), NODE, public_bytes(KEY))


def test_a_profile_in_another_name_is_refused():
    body = encode(profile(b"x" * 16))
    with pytest.raises(BadSignature):
        decode_signed(body, sign(KEY, body), NODE, public_bytes(KEY))


@pytest.mark.parametrize(
    "entries",
    [
        (ProfileEntry(b"m" * 16, b"\0\0", 0),),
        (ProfileEntry(b"m" * 16, b"\1", 0), ProfileEntry(b"n" * 16, b"\1\1", 0)),
        (ProfileEntry(b"m" * 16, b"\1", 1),),
    ],
    ids=["zero", "uneven", "bias above 0"],
)
def test_a_signed_profile_that_makes_no_sense_is_refused(entries):
    made = profile()
    object.__setattr__(made, "entries", entries)
    body = encode(made)
    with pytest.raises(InvalidRecord):
        decode_signed(body, sign(KEY, body), NODE, public_bytes(KEY))


def test_a_full_profile_comes_back_equal():
    conditions = ((b"12345678", b"abcdefgh"),)
    subscriptions = NORTHERN, Subscription(None, 0, True, conditions=conditions)
    made = full(many(40, 2), subscriptions=subscriptions, keep_all_dim=2, keeps_users=True)
    assert decode(encode(made)) == made


def test_each_entry_keeps_its_own_threshold_and_equal_ones_are_merged():
    interests = [Interest(EAST.raw, 100_000), Interest(NORTH.raw, 900_000)]
    named = [AgentInterest(bytes([n]) * 16, NODE, interests[n % 2]) for n in range(6)]
    entries, tau_ppm = entries_of(named, 300_000)
    made = full(entries, tau_ppm=tau_ppm)
    assert [made.interest_of(each) for each in entries] == interests
    assert made.wants(quantise(unit(0.2, -1)))
    assert not made.wants(quantise(unit(-1, 1)))


def test_every_profile_asks_for_rules_and_corrections():
    assert full().wants(WEST, Traits(is_binding=True))
    assert not full().wants(WEST)


def test_a_subscription_asks_for_its_subject_from_its_start_on():
    made = full(subscriptions=(NORTHERN,))
    assert made.wants(NORTH, Traits(version=100))
    assert not made.wants(NORTH, Traits(version=99))
    assert not made.wants(EAST, Traits(version=100))
    assert not made.wants(NORTH, Traits(of_user=True, version=100))


@pytest.mark.parametrize("dim", [256, 950, 1_536, 4_096])
@pytest.mark.parametrize("count", [10, 16, 17, 1_000])
def test_a_profile_fits_a_frame_and_asks_for_all_that_the_agents_want(dim, count):
    entries = many(count, dim)
    subjects = tuple(Interest(each.q, 0) for each in entries[:5])
    subscriptions = (Subscription(NODE, 0, False, subjects),)
    made = fitting(full(entries, tau_ppm=-500_000, model="m" * 200, subscriptions=subscriptions))
    assert len(codec.encode(ProfileMsg(encode(made), bytes(64)))) <= MAX_FRAME
    received = decode(encode(made))
    assert all(received.wants(from_q8(each.q)) for each in (entries[0], entries[-1]))


def test_only_an_addition_makes_a_node_look_at_older_memories():
    old = full([entry(1, 1, 0)])
    assert asks_for_more(old, replace(old, subscriptions=(NORTHERN,)))
    assert asks_for_more(old, replace(old, keep_all_dim=2))
    assert not asks_for_more(old, full([entry(1, 0, 1)]))
    assert not asks_for_more(old, full())
    assert not asks_for_more(full(keep_all_dim=2, keeps_users=True), old)


@pytest.mark.parametrize(
    "turned, since_ms, expected",
    [
        (False, 599_999, False),
        (False, 600_000, True),
        (True, 59_999, False),
        (True, 60_000, True),
    ],
)
def test_when_to_advertise_again(turned, since_ms, expected):
    old = profile(entries=(entry(1, 1, 0),))
    new = profile(entries=(entry(1, 0.9, 0.4) if turned else entry(1, 0.97, 0.2),))
    assert should_publish(old, new, since_ms) is expected


@pytest.mark.parametrize("entries", [(), (entry(1, 1, 0), entry(2, 0, 1))], ids=["lost", "new"])
def test_a_lost_or_new_interest_is_advertised_at_once(entries):
    assert should_publish(
        profile(entries=(entry(1, 1, 0),)), replace(profile(), entries=entries), 0
    )


def test_only_the_newest_version_is_kept():
    known = KnownProfiles()
    assert known.accept(profile(version=2), 0)
    assert not known.accept(profile(version=1), 1)
    assert known.get(NODE, PROJECT) == profile(version=2)


def test_a_view_is_complete_when_every_live_member_is_known():
    known, other = KnownProfiles(), b"o" * 16
    known.accept(profile(), 0)
    assert known.view(PROJECT, [NODE], "m", 0).complete
    assert not known.view(PROJECT, [NODE, other], "m", 0).complete
    known.accept(profile(other), 0)
    view = known.view(PROJECT, [NODE, other], "m", 0, barred={other})
    assert view.complete
    assert [c.peer for c in view.candidates] == [NODE]


@pytest.mark.parametrize(
    "model, age_ms, complete",
    [("m", CURRENT_MS, True), ("m", CURRENT_MS + 1, False), ("other", 0, False)],
)
def test_a_stale_profile_or_one_of_another_model_counts_as_unknown(model, age_ms, complete):
    known = KnownProfiles()
    known.accept(profile(), 0)
    view = known.view(PROJECT, [NODE], model, age_ms)
    assert view.complete is complete
    assert (view.candidates[0].profile is not None) is complete


def test_a_view_counts_the_profiles_that_want_a_vector():
    known = KnownProfiles()
    known.accept(profile(), 0)
    known.accept(profile(b"o" * 16, entries=(entry(1, 0, 1),)), 0)
    assert known.view(PROJECT, [NODE, b"o" * 16, b"p" * 16], "m", 0).count_interested(
        quantise(unit(1, 0))
    ) == (1, 2)


@pytest.mark.parametrize("entries", [(), (entry(1, 1, 0),)])
def test_a_node_that_keeps_everything_selects_only_the_memories_of_users(entries):
    sent = replace(profile(), entries=entries, keep_all_dim=2)
    received = decode(encode(sent))
    assert received == sent
    near, far = quantise(unit(1, 0)), quantise(unit(-1, -1))
    assert received.wants(far)
    assert not received.wants(far, Traits(of_user=True))
    assert received.wants(near, Traits(of_user=True)) == bool(entries)
    assert replace(received, keeps_users=True).wants(far, Traits(of_user=True))


def test_a_node_at_its_limit_does_not_resume_after_one_deletion():
    assert should_keep_all(99, 100, has_stopped=False)
    assert not should_keep_all(100, 100, has_stopped=False)
    assert not should_keep_all(99, 100, has_stopped=True)
    assert should_keep_all(89, 100, has_stopped=True)
