from gossip.cores.liveness import (
    DropLink,
    FrameReceived,
    Heard,
    LinkDown,
    LinkUp,
    Liveness,
    LivenessTick,
    PeerState,
    Probe,
    SendPing,
    StateChanged,
    Unreachable,
)
from gossip.cores.moment import Moment
from gossip.cores.quarantine import MemberChanged, Quarantine, Started
from gossip.settings import MembershipSettings, QuarantineSettings
from gossip.wire.messages import Presence

OWN, A, B = b"o" * 16, b"a" * 16, b"b" * 16


def at(ms):
    return Moment(1_700_000_000_000 + ms, ms)


def detector():
    return Liveness(OWN, MembershipSettings(), lambda signed: bytes(64))


def linked(*peers):
    """Links that were pinged at 0 ms, when they opened, and have not answered yet."""
    liveness = detector()
    for peer in peers or [A]:
        liveness.add(peer, at(0))
        liveness.handle(LinkUp(peer), at(0))
    liveness.handle(LivenessTick(), at(0))
    liveness.take_news()
    return liveness


def said(node, incarnation, suspect=False):
    return Heard(Presence(node, incarnation, (), bytes(64), suspect), sender=A)


def unlinked():
    """B is alive by its presence alone."""
    liveness = detector()
    liveness.add(B, at(0))
    liveness.handle(said(B, 1), at(0))
    assert liveness.state(B) is PeerState.ALIVE
    return liveness


def pings(liveness, seconds, *, chatty=()):
    """The peers pinged in each second; all answer at once, and `chatty` ones never pause."""
    found = []
    for peer in liveness.live():
        liveness.handle(FrameReceived(peer), at(0))
    for ms in range(1_000, 1_000 * seconds + 1, 1_000):
        for peer in chatty:
            liveness.handle(FrameReceived(peer), at(ms))
        found.append([each.peer for each in liveness.handle(LivenessTick(), at(ms))])
        for peer in found[-1]:
            liveness.handle(FrameReceived(peer), at(ms))
    return found


def test_a_member_unheard_of_is_suspect_and_a_link_makes_it_alive():
    liveness = detector()
    liveness.add(A, at(0))
    assert liveness.state(A) is PeerState.SUSPECT
    assert liveness.handle(LinkUp(A), at(1)) == [
        StateChanged(A, PeerState.SUSPECT, PeerState.ALIVE)
    ]


def test_one_silent_link_is_pinged_each_period():
    assert pings(linked(A, B), 4) == [[A], [B], [A], [B]]


def test_a_busy_link_is_pinged_only_to_compare_clocks():
    assert pings(linked(), 30, chatty=[A]) == [[]] * 29 + [[A]]


def test_hearsay_about_a_linked_member_only_causes_a_ping():
    liveness = linked()
    liveness.handle(FrameReceived(A), at(1))
    assert liveness.handle(said(A, 1, suspect=True), at(2)) == [SendPing(A)]
    assert liveness.state(A) is PeerState.ALIVE


def test_hearsay_makes_no_member_dead_until_a_dial_has_failed():
    liveness = unlinked()
    liveness.handle(said(B, 1, suspect=True), at(0))
    assert liveness.handle(LivenessTick(), at(600_000)) == [Probe(B)]
    assert liveness.state(B) is PeerState.SUSPECT
    liveness.handle(Unreachable(B), at(600_001))
    liveness.handle(LivenessTick(), at(600_002))
    assert liveness.state(B) is PeerState.DEAD


def test_only_a_higher_incarnation_refutes():
    liveness = unlinked()
    for heard, state in (
        (said(B, 1, suspect=True), PeerState.SUSPECT),
        (said(B, 1), PeerState.SUSPECT),
        (said(B, 2), PeerState.ALIVE),
        (said(B, 1, suspect=True), PeerState.ALIVE),
    ):
        liveness.handle(heard, at(1))
        assert liveness.state(B) is state


def test_a_node_refutes_its_suspicion_once_a_period():
    liveness = linked()
    first = liveness.presence(OWN).incarnation
    liveness.handle(said(OWN, first, suspect=True), at(1))
    liveness.handle(LivenessTick(), at(999))
    assert liveness.take_news() == []
    liveness.handle(LivenessTick(), at(1_000))
    assert liveness.take_news() == [(Presence(OWN, first + 1, (), bytes(64), False), set())]


def test_a_node_outbids_an_incarnation_from_before_its_clock_was_set_back():
    liveness = linked()
    liveness.handle(said(OWN, 2**50), at(1))
    liveness.handle(LivenessTick(), at(1_000))
    assert liveness.presence(OWN).incarnation == 2**50 + 1


def test_a_dead_member_returns_by_a_link_and_not_by_its_presence():
    liveness = unlinked()
    liveness.handle(Unreachable(B), at(0))
    assert liveness.presence(B).suspect
    liveness.handle(LivenessTick(), at(12_001))
    assert liveness.handle(said(B, 2), at(12_002)) == [Probe(B)]
    assert liveness.state(B) is PeerState.DEAD


def test_a_member_that_refutes_over_another_route_gets_a_new_link():
    liveness = linked()
    liveness.handle(LivenessTick(), at(3_001))
    liveness.handle(said(A, 2), at(3_500))
    assert liveness.handle(LivenessTick(), at(20_000)) == [SendPing(A), DropLink(A), Probe(A)]
    assert liveness.state(A) is PeerState.SUSPECT


def test_a_link_that_was_no_longer_needed_raises_no_suspicion():
    assert linked().handle(LinkDown(A, agreed=True), at(5)) == []


def test_silence_makes_suspect_then_dead():
    liveness = linked()
    liveness.handle(LivenessTick(), at(0))
    assert StateChanged(A, PeerState.ALIVE, PeerState.SUSPECT) in liveness.handle(
        LivenessTick(), at(3_001)
    )
    assert StateChanged(A, PeerState.SUSPECT, PeerState.DEAD) in liveness.handle(
        LivenessTick(), at(15_002)
    )
    assert liveness.live() == frozenset()


def test_a_sign_of_life_ends_suspicion():
    liveness = linked()
    liveness.handle(LivenessTick(), at(3_001))
    assert liveness.handle(FrameReceived(A), at(4_000)) == [
        StateChanged(A, PeerState.SUSPECT, PeerState.ALIVE)
    ]


def test_a_broken_link_makes_suspect_at_once():
    assert linked().handle(LinkDown(A), at(5)) == [
        StateChanged(A, PeerState.ALIVE, PeerState.SUSPECT),
        Probe(A, is_news=False),
    ]


def test_no_copy_goes_to_a_peer_suspected_for_more_than_ten_seconds():
    liveness = linked()
    liveness.handle(LinkDown(A), at(0))
    assert liveness.suspect_too_long(at(10_000)) == frozenset()
    assert liveness.suspect_too_long(at(10_001)) == {A}


def test_strangers_are_ignored():
    liveness = linked()
    assert liveness.handle(FrameReceived(B), at(1)) == []
    assert liveness.state(B) is PeerState.DEAD


def test_a_return_from_the_dead_pauses_content_with_that_peer():
    liveness, machine = linked(), Quarantine(QuarantineSettings())
    machine.handle(Started(0, frozenset({A})), at(0))
    for ms in (3_001, 15_002):
        for effect in liveness.handle(LivenessTick(), at(ms)):
            if isinstance(effect, StateChanged):
                alive = effect.after is not PeerState.DEAD
                machine.handle(MemberChanged(effect.peer, alive), at(ms))
    for effect in liveness.handle(LinkUp(A), at(20_000)):
        machine.handle(MemberChanged(effect.peer, effect.after is not PeerState.DEAD), at(20_000))
    assert (machine.cause, machine.paused) == (None, {A})
