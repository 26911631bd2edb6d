import pytest
from msgspec import structs

from gossip.cores.limits import PeerEvent
from gossip.cores.profile import Candidate
from gossip.cores.walk_events import (
    CopyDropped,
    CopyLeft,
    CopyLost,
    CopyStorage,
    DeliveryIntent,
    Persist,
    PersistRefused,
    RecordDelivery,
    RecvAck,
    Refusal,
    ScheduleTimer,
    ScorePeer,
    SeenWalk,
    SendAck,
    SendCopy,
    StartWalk,
    StopReason,
    TimerExpired,
)
from gossip.wire.messages import AckStatus
from storage.identity import clock
from tests.support.walk_facts import (
    FAR,
    NEAR,
    ORDER,
    ORIGIN,
    SELF,
    WALL,
    at,
    branch,
    copy,
    counted,
    diff,
    facts,
    header,
    node,
    only,
    peers,
    profile,
    walk,
)

SENDER = node(900)
TWENTY_FOUR = tuple(node(number) for number in range(2, 26))


def stops(effects):
    return list(counted(effects, "walk_stop_total"))


def seen(**fields):
    return SeenWalk(b"d" * 32, clock.from_millis(WALL), WALL, **fields)


def branches(effects):
    """The wanted and the unknown members of each copy, by recipient."""
    return {
        send.peer: (ORDER.unpack(send.hop.wanted), ORDER.unpack(send.hop.unknown))
        for send in only(effects, SendCopy)
    }


def nodes(*numbers):
    return set(map(node, numbers))


def left(core, ms=0):
    return core.handle(CopyLeft(node(1), b"d" * 32), at(ms))


def test_a_local_diff_goes_to_the_six_nearest_who_share_the_others():
    candidates = peers(*[(0.8, 0.6)] * 4, *[NEAR] * 6, FAR, None, None)
    effects = walk().handle(StartWalk(diff(), facts(candidates)), at())
    sent = branches(effects)
    assert sent.keys() == nodes(*range(5, 11))
    assert sorted(each for wanted, _ in sent.values() for each in wanted) == sorted(
        nodes(1, 2, 3, 4)
    )
    assert [unknown for _, unknown in sent.values() if unknown] == [nodes(12, 13)]
    assert {send.hop.hop for send in only(effects, SendCopy)} == {1}


def test_a_node_serves_its_branch_and_nobody_else():
    given = facts(peers(None, NEAR, FAR, None, NEAR, None), own=FAR)
    sent = branches(walk().handle(copy(given, branch([1], [2, 3, 4])), at()))
    assert sent == {node(2): (set(), nodes(4)), node(1): (set(), set())}


def test_a_leaf_forwards_nothing_whatever_its_energy():
    effects = walk().handle(copy(facts(peers(NEAR, None)), branch()), at())
    assert stops(effects) == ["no_candidate"]


def test_a_branch_of_another_member_list_stands_for_all_members():
    effects = walk().handle(copy(facts(peers(NEAR, NEAR)), branch([1], members=b"else")), at())
    assert branches(effects).keys() == nodes(1, 2)


def test_bits_beyond_the_last_member_are_ignored():
    effects = walk().handle(
        copy(facts(peers(NEAR)), structs.replace(branch(), wanted=b"\xff" * 125)), at()
    )
    assert branches(effects) == {node(1): (set(), set())}


def test_peers_that_cannot_serve_a_branch_get_none_and_are_not_explored():
    old = frozenset(nodes(*range(1, 10)))
    given = facts(peers(*[NEAR] * 8, None), leaves=old)
    assert branches(walk().handle(StartWalk(diff(), given), at())) == {
        peer: (set(), set()) for peer in nodes(*range(1, 9))
    }
    given = facts(peers(*[NEAR] * 8, None, (0.8, 0.6)), leaves=old)
    assert branches(walk().handle(StartWalk(diff(), given), at()))[node(10)] == (
        nodes(6, 7, 8),
        set(),
    )


def test_the_last_hop_reaches_as_many_as_it_can():
    effects = walk().handle(StartWalk(diff(hop_max=1), facts(peers(*[NEAR] * 20))), at())
    assert len(branches(effects)) == 20


@pytest.mark.parametrize("explore_milli, left_milli", [(1_999, None), (2_500, 500), (10**6, 5_200)])
def test_an_explorer_is_paid_from_the_share_for_exploration(explore_milli, left_milli):
    hop = branch(unknown=[1, 2], explore_milli=explore_milli)
    sends = only(walk().handle(copy(facts(peers(None, None)), hop), at()), SendCopy)
    assert [send.hop.explore_milli for send in sends] == ([left_milli] if left_milli else [])


@pytest.mark.parametrize("has_left", [False, True])
def test_a_branch_goes_to_another_peer_only_if_its_copy_never_left(has_left):
    core, candidates = walk(), peers(NEAR, None, None)
    (persist,) = only(core.handle(StartWalk(diff(), facts(candidates)), at()), Persist)
    if has_left:
        left(core)
    given = facts(candidates, seen=persist.seen)
    effects = core.handle(CopyDropped(node(1), b"d" * 32, diff(), given), at(6_000))
    assert only(effects, RecordDelivery) == [RecordDelivery(b"d" * 32, node(1), "timeout")]
    assert len(branches(effects)) == core.unacked == (not has_left)
    assert all(each.seen.energy_in == 60_000 for each in only(effects, Persist))


def test_no_timer_runs_while_a_copy_waits_in_its_queue():
    core = walk()
    assert only(core.handle(copy(facts(peers(NEAR))), at()), ScheduleTimer) == []
    assert left(core, 50_000) == [ScheduleTimer(node(1), b"d" * 32, 52_000)]


def test_a_fully_known_mesh_is_not_explored():
    candidates = peers(*[NEAR] * 3, *[FAR] * 5)
    effects = walk().handle(StartWalk(diff(), facts(candidates, complete=True)), at())
    assert {s.peer for s in only(effects, SendCopy)} == {c.peer for c in candidates[:3]}


def test_a_copy_for_its_receiver_alone_is_not_passed_on():
    given = facts(peers(NEAR, NEAR), own=FAR, complete=True)
    effects = walk().handle(copy(given, header(unknown=b"")), at())
    assert only(effects, SendCopy) == []


def test_a_second_announcement_of_a_diff_does_nothing():
    assert walk().handle(StartWalk(diff(), facts(peers(NEAR), seen=seen())), at()) == []


def test_persist_comes_first_then_the_ack_then_the_sends():
    effects = walk().handle(copy(facts(peers(NEAR, NEAR))), at())
    kinds = [type(effect) for effect in effects]
    assert kinds.index(Persist) < kinds.index(SendAck) < kinds.index(SendCopy)
    (persist,) = only(effects, Persist)
    assert [i.peer for i in persist.intents] == [s.peer for s in only(effects, SendCopy)]


@pytest.mark.parametrize(
    "own, storage, status",
    [
        (NEAR, CopyStorage.STORE, AckStatus.STORED),
        (FAR, CopyStorage.RELAY, AckStatus.RELAYED),
        (None, CopyStorage.RELAY, AckStatus.RELAYED),
    ],
)
def test_a_first_copy_is_stored_if_wanted_else_kept_for_relaying(own, storage, status):
    effects = walk().handle(copy(facts(own=own)), at())
    assert only(effects, Persist)[0].storage is storage
    assert only(effects, SendAck) == [SendAck(SENDER, b"d" * 32, status)]


@pytest.mark.parametrize(
    "own, complete, events",
    [
        (NEAR, False, [PeerEvent.USEFUL]),
        (NEAR, True, [PeerEvent.USEFUL]),
        (FAR, True, [PeerEvent.IRRELEVANT]),
        (FAR, False, []),
        (None, True, []),
    ],
)
def test_an_unwanted_copy_counts_only_without_a_reason_to_explore(own, complete, events):
    effects = walk().handle(copy(facts(own=own, complete=complete), header(unknown=b"")), at())
    assert only(effects, ScorePeer) == [ScorePeer(SENDER, event) for event in events]


def test_a_relay_sends_to_the_interested_peers_that_it_knows():
    given = facts(peers(FAR, NEAR, (0.6, 0.8)), own=FAR)
    sends = only(walk().handle(copy(given, header(explore=3)), at()), SendCopy)
    assert [(send.peer, send.hop.explore) for send in sends] == [(node(2), 0), (node(3), 0)]


def test_a_relay_that_knows_no_profile_tries_anybody_on_patience():
    given = facts(peers(None, None), own=FAR)
    (send,) = only(walk().handle(copy(given), at()), SendCopy)
    assert send.hop.explore == 1
    assert stops(walk().handle(copy(given, header(explore=16)), at())) == ["patience"]


def test_those_who_have_it_are_not_candidates():
    candidates = peers(*[NEAR] * 6)
    row = seen(energy_in=5_000, energy_out=5_000, sent=(node(1),), senders=(node(2),))
    hop = header(skip=(node(3)[:4],))
    effects = walk().handle(copy(facts(candidates, seen=row, complete=True), hop), at())
    assert {s.peer for s in only(effects, SendCopy)} == {node(4), node(5), node(6)}


def test_neither_the_origin_nor_this_node_is_a_candidate():
    others = tuple(Candidate(peer, profile(peer, NEAR)) for peer in (ORIGIN, SELF))
    effects = walk().handle(copy(facts(others)), at())
    assert only(effects, SendCopy) == []


def test_children_skip_their_siblings_and_this_node():
    effects = walk().handle(copy(facts(peers(NEAR, NEAR), complete=True)), at())
    skipped = [set(send.hop.skip) for send in only(effects, SendCopy)]
    assert skipped == 2 * [{node(1)[:4], node(2)[:4], SELF[:4]}]


def test_the_skip_list_keeps_the_newest_thirty_two():
    old = tuple(node(n)[:4] for n in range(100, 132))
    (send,) = only(
        walk().handle(copy(facts(peers(NEAR), complete=True), header(skip=old)), at()), SendCopy
    )
    assert send.hop.skip == (*old[2:], node(1)[:4], SELF[:4])


@pytest.mark.parametrize(
    "given, hop, stop",
    [
        (facts(peers(NEAR), may_send=False), header(), StopReason.QUARANTINED),
        (facts(peers(NEAR)), header(energy=100, hop=12), StopReason.HOP_MAX),
        (facts(peers(NEAR)), header(energy=999), StopReason.ENERGY),
        (facts(peers(NEAR)), header(energy=1_000), None),
        (facts(peers(FAR), complete=True), header(), StopReason.NO_CANDIDATE),
        (
            facts(peers(NEAR), seen=seen(sent=tuple(map(node, range(2, 26))))),
            header(),
            "fanout_cap",
        ),
        (facts(peers(NEAR), seen=seen(outcome="tombstoned")), header(), StopReason.TOMBSTONED),
        (facts(peers(NEAR), seen=seen(outcome="fenced")), header(), StopReason.FENCED),
        (facts(peers(NEAR), seen=seen(outcome="expired_age")), header(), StopReason.EXPIRED_AGE),
        (
            facts(peers(NEAR), seen=seen(outcome="expired_clock")),
            header(),
            StopReason.EXPIRED_CLOCK,
        ),
    ],
)
def test_what_stops_a_walk_and_what_does_not(given, hop, stop):
    effects = walk().handle(copy(given, hop), at())
    assert stops(effects) == ([] if stop is None else [stop])
    assert bool(only(effects, SendCopy)) is (stop is None)


def test_a_copy_at_the_last_hop_is_still_stored():
    effects = walk().handle(copy(facts(peers(NEAR)), header(energy=100, hop=12)), at())
    assert only(effects, Persist)[0].storage is CopyStorage.STORE


@pytest.mark.parametrize("refusal", list(Refusal))
def test_a_refused_copy_changes_nothing_and_goes_nowhere(refusal):
    effects = walk().handle(copy(facts(peers(NEAR), refusal=refusal)), at())
    assert only(effects, SendAck) == [SendAck(SENDER, b"d" * 32, AckStatus.REFUSED, refusal.value)]
    assert only(effects, Persist) + only(effects, SendCopy) == []
    assert counted(effects, "refused_total") == {refusal.value: 1}
    assert len(stops(effects)) == 1


@pytest.mark.parametrize(
    "hop, now_ms, ttl_ms, refusal",
    [
        (header(hop=13), 0, 3_600_000, Refusal.HOP_MAX),
        (header(age_ms=1_001), 0, 1_000, Refusal.EXPIRED_AGE),
        (header(age_ms=1_000), 0, 1_000, None),
        (header(), 6_001, 1_000, Refusal.EXPIRED_CLOCK),
        (header(), 6_000, 1_000, None),
    ],
)
def test_hop_age_and_clock_are_judged_by_the_signed_limits(hop, now_ms, ttl_ms, refusal):
    effects = walk().handle(copy(facts(), hop, of=diff(ttl_ms=ttl_ms)), at(now_ms))
    (ack,) = only(effects, SendAck)
    assert ack.reason == (refusal.value if refusal else "")


def test_expiry_is_judged_before_rates_and_after_signatures():
    late = header(hop=13)
    for refusal, reason in [(Refusal.RATE, "hop_max"), (Refusal.SIGNATURE, "signature")]:
        effects = walk().handle(copy(facts(refusal=refusal), late), at())
        assert only(effects, SendAck)[0].reason == reason


def test_the_wait_of_a_parked_copy_counts_as_age():
    event = copy(facts(peers(NEAR)))
    parked = type(event)(event.peer, event.diff_id, event.hop, event.diff, event.facts, read_ms=0)
    (send,) = only(walk().handle(parked, at(30_000)), SendCopy)
    assert send.hop.age_ms == 30_000


def test_forged_energy_is_clamped_and_counted():
    given = facts(peers(NEAR), complete=True)
    effects = walk().handle(copy(given, header(energy=10**9, hop=3)), at())
    assert only(effects, Persist)[0].seen.energy_in == 57_000
    assert ScorePeer(SENDER, PeerEvent.ENERGY_VIOLATION) in effects
    assert counted(effects, "energy_violation_total") == {"": 1}


def test_a_forged_hop_of_zero_gains_nothing():
    effects = walk().handle(copy(facts(peers(NEAR)), header(energy=60_000, hop=0)), at())
    assert only(effects, Persist)[0].seen.energy_in == 59_000
    assert {send.hop.hop for send in only(effects, SendCopy)} == {2}


def test_energy_that_passes_twice_is_clamped_in_silence():
    row = seen(energy_in=55_000, energy_out=55_000)
    effects = walk().handle(copy(facts(peers(NEAR), seen=row)), at())
    assert only(effects, Persist)[0].seen.energy_in == 60_000
    assert only(effects, ScorePeer) == []


def test_a_budget_beyond_what_the_mesh_needs_is_clamped_and_costs_no_score():
    given = facts(peers(NEAR), members=2)
    effects = walk().handle(copy(given, header(energy=900_000), of=diff(e0=10**6)), at())
    assert only(effects, Persist)[0].seen.energy_in == 31_000
    assert counted(effects, "e0_clamped_total") == {"": 1}
    assert counted(effects, "energy_violation_total") == {}


def test_a_duplicate_is_not_stored_and_its_energy_serves_others():
    row = seen(energy_in=3_000, energy_out=3_000, sent=(node(1),), senders=(node(901),))
    effects = walk().handle(copy(facts(peers(NEAR, NEAR), seen=row, complete=True)), at())
    (persist,) = only(effects, Persist)
    assert persist.storage is CopyStorage.NOTHING
    assert persist.seen.sent == (node(1), node(2))
    assert persist.seen.senders == (node(901), SENDER)
    assert only(effects, SendAck)[0].status is AckStatus.DUP


@pytest.mark.parametrize("waited_ms", [0, 700])
def test_a_retry_gets_the_same_ack_and_costs_no_score(waited_ms):
    core, event = walk(), copy(facts(peers(NEAR)))
    row = only(core.handle(event, at()), Persist)[0].seen
    retry = structs.replace(event.hop, age_ms=event.hop.age_ms + waited_ms)
    effects = core.handle(copy(facts(peers(NEAR), seen=row), retry), at(2_000))
    assert only(effects, SendAck) == [SendAck(SENDER, b"d" * 32, AckStatus.STORED)]
    assert only(effects, Persist) + only(effects, ScorePeer) + only(effects, SendCopy) == []


def test_an_answer_ends_the_wait():
    core = walk()
    core.handle(copy(facts(peers(NEAR), complete=True)), at())
    effects = core.handle(RecvAck(node(1), b"d" * 32, AckStatus.STORED), at(10))
    assert effects == [RecordDelivery(b"d" * 32, node(1), "stored")]
    assert core.unacked == 0
    assert core.handle(TimerExpired(node(1), b"d" * 32), at(2_000)) == []


def test_the_arrival_of_a_copy_stops_its_retries_and_records_nothing():
    core = walk()
    core.handle(copy(facts(peers(NEAR), complete=True)), at())
    assert core.handle(RecvAck(node(1), b"d" * 32, AckStatus.RECEIVED), at(10)) == []
    assert core.handle(TimerExpired(node(1), b"d" * 32), at(2_000)) == []
    effects = core.handle(RecvAck(node(1), b"d" * 32, AckStatus.STORED), at(90_000))
    assert effects == [RecordDelivery(b"d" * 32, node(1), "stored")]


def test_an_answer_from_a_stranger_does_not_end_the_wait_for_another():
    core = walk()
    core.handle(copy(facts(peers(NEAR), complete=True)), at())
    core.handle(RecvAck(node(7), b"d" * 32, AckStatus.STORED), at(10))
    assert core.unacked == 1


def test_a_missing_ack_causes_two_retries_then_a_timeout():
    core = walk()
    first = only(core.handle(copy(facts(peers(NEAR), complete=True)), at()), SendCopy)[0]
    log = []
    for ms in (0, 2_000, 4_000):
        (timer,) = left(core, ms)
        log += core.handle(TimerExpired(node(1), b"d" * 32), at(timer.at_ms))
    assert log == [
        structs.replace(first, attempt=1),
        structs.replace(first, attempt=2),
        RecordDelivery(b"d" * 32, node(1), "timeout"),
    ]
    assert core.unacked == 0


@pytest.mark.parametrize("was_read", [False, True])
def test_lost_links_use_the_same_two_retries(was_read):
    core = walk()
    log = only(core.handle(copy(facts(peers(NEAR), complete=True)), at()), SendCopy)
    for ms in (0, 10, 20):
        left(core, ms)
        if was_read:
            core.handle(RecvAck(node(1), b"d" * 32, AckStatus.RECEIVED), at(ms))
        log += core.handle(CopyLost(log[-1]), at(ms))
    assert log[1:] == [
        structs.replace(log[0], attempt=1),
        structs.replace(log[0], attempt=2),
        RecordDelivery(b"d" * 32, node(1), "timeout"),
    ]
    assert core.unacked == 0


def test_a_lost_link_adds_no_retry_to_one_that_is_queued():
    core = walk()
    (first,) = only(core.handle(copy(facts(peers(NEAR), complete=True)), at()), SendCopy)
    left(core)
    assert only(core.handle(TimerExpired(node(1), b"d" * 32), at(2_000)), SendCopy)
    assert core.handle(CopyLost(first), at(2_010)) == []


def test_an_answer_after_the_timeout_completes_the_delivery():
    core = walk()
    core.handle(copy(facts(peers(NEAR), complete=True)), at())
    left(core)
    for ms in (2_000, 4_000, 6_000):
        core.handle(TimerExpired(node(1), b"d" * 32), at(ms))
    effects = core.handle(RecvAck(node(1), b"d" * 32, AckStatus.STORED), at(60_000))
    assert effects == [RecordDelivery(b"d" * 32, node(1), "stored")]


def test_the_wait_for_an_ack_follows_the_measured_round_trips():
    core = walk()

    def waited(peer_answers_after_ms, start):
        core.handle(copy(facts(peers(NEAR), complete=True)), at(start))
        (timer,) = left(core, start)
        core.handle(
            RecvAck(node(1), b"d" * 32, AckStatus.RECEIVED), at(start + peer_answers_after_ms)
        )
        return timer.at_ms - start

    assert waited(30, 0) == 2_000
    slow = [waited(5_000, 10_000 * n) for n in range(1, 30)]
    assert 5_000 < slow[-1] < 10_000
    fast = [waited(30, 10_000 * n) for n in range(30, 80)]
    assert fast[-1] == 2_000


@pytest.mark.parametrize("forgotten_by", ["a restart", "8,192 later copies"])
def test_a_resend_whose_first_answer_is_forgotten_costs_no_score(forgotten_by):
    core = walk()
    row = only(core.handle(copy(facts(peers(NEAR))), at()), Persist)[0].seen
    if forgotten_by == "a restart":
        core = walk()
    else:
        core._acked.clear()
    for n in range(12):
        effects = core.handle(copy(facts(peers(NEAR), seen=row)), at(2_000 + n))
        assert only(effects, SendAck) == [SendAck(SENDER, b"d" * 32, AckStatus.DUP)]
        assert only(effects, ScorePeer) + only(effects, SendCopy) + only(effects, Persist) == []


def test_a_resend_with_another_header_is_a_replay():
    core = walk()
    row = only(core.handle(copy(facts(peers(NEAR))), at()), Persist)[0].seen
    effects = core.handle(copy(facts(peers(NEAR), seen=row), header(energy=29_000)), at(2_000))
    assert only(effects, ScorePeer) == [ScorePeer(SENDER, PeerEvent.ENERGY_VIOLATION)]


def test_a_refused_commit_sends_nothing_and_expects_no_ack():
    core = walk()
    (persist,) = only(core.handle(copy(facts(peers(NEAR))), at()), Persist)
    effects = core.handle(PersistRefused(persist, Refusal.TOMBSTONED), at())
    assert only(effects, SendAck) == [SendAck(SENDER, b"d" * 32, AckStatus.REFUSED, "tombstoned")]
    assert only(effects, SendCopy) == []
    assert stops(effects) == ["tombstoned"]
    assert core.unacked == 0


def test_intents_say_what_the_peer_will_do_with_it():
    given = facts(peers(None), own=FAR)
    (persist,) = only(walk().handle(copy(given), at()), Persist)
    assert persist.intents == (DeliveryIntent(node(1), "relay"),)


def test_an_unknown_peer_costs_what_half_the_distance_costs():
    effects = walk().handle(copy(facts(peers(None), own=FAR)), at())
    assert counted(effects, "energy_spent_total") == {"": 2_000}


def test_a_big_body_buys_fewer_copies():
    given = facts(peers(*[NEAR] * 6), complete=True)
    small = walk().handle(copy(given, header(energy=8_000)), at())
    large = walk().handle(copy(given, header(energy=8_000), of=diff(body=64 * 1_024)), at())
    assert (len(only(small, SendCopy)), len(only(large, SendCopy))) == (6, 1)


def test_the_last_copies_stop_at_the_cap():
    row = seen(sent=TWENTY_FOUR[:22])
    effects = walk().handle(copy(facts(peers(*[NEAR] * 9, first=100), seen=row)), at())
    assert len(only(effects, SendCopy)) == 2
