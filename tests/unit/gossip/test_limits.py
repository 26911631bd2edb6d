import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.cores.limits import (
    FRAMES_BURST,
    MAX_AGENTS,
    REQUESTS_BURST,
    AgentLimits,
    PeerEvent,
    PeerGrade,
    PeerLimits,
    PeerScores,
    TokenBucket,
    Traffic,
)
from gossip.settings import LimitSettings

A = b"a" * 16


def peer():
    return PeerLimits(LimitSettings(peer_bytes_per_s=1 << 20, tombstones_per_s=200), 0)


def test_a_bucket_gives_its_burst_then_its_rate():
    bucket = TokenBucket(2, 3, 0)
    assert [bucket.take(1, 0) for _ in range(4)] == [True, True, True, False]
    assert bucket.take(1, 499) is False
    assert bucket.take(1, 500) is True


@given(st.lists(st.tuples(st.integers(0, 500), st.integers(1, 5)), max_size=60))
def test_a_bucket_never_gives_more_than_burst_and_rate_allow(steps):
    bucket, now, given_out = TokenBucket(10, 20, 0), 0, 0
    for wait, tokens in steps:
        now += wait
        given_out += tokens if bucket.take(tokens, now) else 0
    assert given_out * 1_000 <= 20 * 1_000 + now * 10


def test_a_clock_that_steps_back_gives_nothing():
    bucket = TokenBucket(1_000, 1, 5_000)
    bucket.take(1, 5_000)
    assert bucket.take(1, 4_000) is False


def test_batches_beyond_the_burst_are_delayed():
    limits = PeerLimits(LimitSettings(peer_diffs_per_s=50, peer_diffs_burst=200), 0)
    answers = [limits.charge(Traffic.WALK, 100, 100, 0) for _ in range(3)]
    assert answers == [0, 0, 2_000]


def test_copies_that_are_not_stored_are_taken_at_fifty_a_second():
    limits = peer()
    assert [limits.charge_wasted(n, 0) for n in (500, 100)] == [0, 2_000]


@given(st.lists(st.integers(1, 256), min_size=1, max_size=30))
def test_tombstones_are_delayed_and_never_dropped(pages):
    limits = peer()
    for _ in range(20):
        limits.record(PeerEvent.BAD_SIGNATURE, 0)
    answers = [limits.charge(Traffic.TOMBSTONE, 60_000, count, 0) for count in pages]
    assert all(answer <= 10_000 for answer in answers)
    if sum(pages) > 400:
        assert answers[-1] > 0


def test_bytes_beyond_the_rate_pause_the_reader():
    limits = peer()
    limits.charge(Traffic.REPAIR, 1 << 20, 0, 0)
    assert limits.charge(Traffic.REPAIR, 1 << 19, 0, 0) == 500


def test_every_kind_of_frame_has_a_budget_by_count():
    for traffic, burst in ((Traffic.REQUEST, REQUESTS_BURST), (Traffic.OTHER, FRAMES_BURST)):
        limits = peer()
        pauses = [limits.charge(traffic, 0, 1, 0) for _ in range(burst + 1)]
        assert not any(pauses[:burst])
        assert pauses[burst] > 0


@pytest.mark.parametrize(
    "events, grade",
    [
        ([PeerEvent.BAD_SIGNATURE], PeerGrade.FULL),
        ([PeerEvent.BAD_SIGNATURE, PeerEvent.ENERGY_VIOLATION], PeerGrade.NO_COPIES),
        ([PeerEvent.SERVED_TOMBSTONED] * 3, PeerGrade.REPAIR_ONLY),
        ([PeerEvent.BAD_SIGNATURE] * 11, PeerGrade.DISCONNECT),
    ],
)
def test_bad_events_takes_privileges_away(events, grade):
    limits = peer()
    for event in events:
        limits.record(event, 0)
    assert limits.grade(0) is grade


def test_merit_is_capped():
    limits = peer()
    for _ in range(80):
        limits.record(PeerEvent.USEFUL, 0)
    assert limits.score(0) == 50_000


def test_a_score_decays_by_a_tenth_each_minute():
    limits = peer()
    limits.record(PeerEvent.SERVED_TOMBSTONED, 0)
    assert limits.score(59_999) == -20_000
    assert limits.score(60_000) == -18_000
    assert limits.score(10**9) == 0


def test_a_disconnected_peer_is_out_for_ten_minutes():
    limits = peer()
    for _ in range(11):
        limits.record(PeerEvent.BAD_SIGNATURE, 0)
    assert limits.grade(599_999) is PeerGrade.DISCONNECT
    assert limits.grade(600_000) is not PeerGrade.DISCONNECT


def test_irrelevant_copies_within_the_share_of_exploring_are_free():
    limits = peer()
    for _ in range(50):
        limits.record(PeerEvent.USEFUL, 0)
    before = limits.score(0)
    for _ in range(5):
        limits.record(PeerEvent.IRRELEVANT, 0, explore_ppm=120_000)
    assert limits.score(0) == before
    for _ in range(20):
        limits.record(PeerEvent.IRRELEVANT, 0, explore_ppm=120_000)
    assert limits.score(0) < before


def test_an_agent_gets_its_energy_cut_then_must_wait():
    limits = AgentLimits(LimitSettings(agent_energy_per_min=100))
    assert limits.grant(A, 60_000, 0) == 60_000
    assert limits.grant(A, 60_000, 0) == 40_000
    assert limits.grant(A, 60_000, 0) is None


def test_an_agent_announces_no_more_diffs_than_its_rate():
    limits = AgentLimits(LimitSettings(agent_diffs_per_s=5))
    assert [limits.grant(A, 1_000, 0) for _ in range(6)] == [1_000] * 5 + [None]
    assert limits.grant(A, 1_000, 200) == 1_000


def test_agents_do_not_fill_memory():
    limits = AgentLimits(LimitSettings())
    for number in range(MAX_AGENTS + 10):
        limits.grant(number.to_bytes(16, "big"), 1_000, 0)
    assert len(limits._buckets) == MAX_AGENTS


def test_barred_are_those_that_get_no_copies():
    links = PeerScores(LimitSettings())
    links.of(A, 0, score_milli=-11_000)
    links.of(b"b" * 16, 0)
    assert links.barred(0) == {A}
