"""One question: who is asked when, and when the answer is complete."""

from gossip.cores.ask import (
    AskedMember,
    AskEvent,
    AskWave,
    Begin,
    Failed,
    Finish,
    SendAsk,
    Wake,
    WakeAt,
)
from gossip.cores.merge_hits import MemberReply
from gossip.cores.round_trip import RoundTrips
from tests.support.ask_cores import at, choice, hit, node

DEADLINE_MS = 1_000


def wave(*bounds: float, wanted: int = 3, trips: RoundTrips | None = None) -> AskWave:
    return AskWave(choice(*bounds, wanted=wanted), DEADLINE_MS, trips or RoundTrips())


def told(member: int, *hits: int) -> MemberReply:
    return MemberReply(node(member), tuple(hit(number) for number in hits))


def sent(effects: object) -> list[int]:
    assert isinstance(effects, list)
    return [int.from_bytes(each.member, "big") for each in effects if isinstance(each, SendAsk)]


def finished(made: AskWave, *events: tuple[int, AskEvent]) -> Finish:
    """The end of a wave that gets these events at these times."""
    for ms, event in events:
        for effect in made.handle(event, at(ms)):
            if isinstance(effect, Finish):
                return effect
    raise AssertionError("the wave goes on")


def test_the_best_are_asked_at_once() -> None:
    effects = wave(0.9, 0.8, 0.7, 0.6).handle(Begin(), at())
    assert sent(effects) == [1, 2, 3]
    assert effects[-1] == WakeAt(100)


def test_the_wave_ends_with_the_last_answer() -> None:
    end = finished(
        wave(0.9, 0.8, 0.7, 0.6), (0, Begin()), (5, told(2)), (9, told(1, 4)), (12, told(3))
    )
    assert [each.ms for each in end.asked] == [9, 5, 12]
    assert [each.member for each in end.replies] == [node(1), node(2), node(3)]
    assert (end.best_unasked, end.partial) == (0.6, False)


def test_the_order_of_answers_does_not_change_what_was_told() -> None:
    answers = [told(1, 4), told(2), told(3, 5, 4)]
    ends = [
        finished(wave(0.9, 0.8, 0.7), (0, Begin()), *((1, each) for each in order))
        for order in (answers, answers[::-1], [answers[0], answers[0], *answers])
    ]
    assert ends[0] == ends[1] == ends[2]


def test_nobody_to_ask_ends_at_once() -> None:
    assert finished(wave(), (0, Begin())) == Finish((), (), 0.0, partial=False)


def test_a_silent_member_is_replaced_once() -> None:
    made = wave(0.9, 0.8, 0.7, 0.6, 0.5, 0.4, wanted=1)
    assert sent(made.handle(Begin(), at())) == [1]
    assert sent(made.handle(Wake(), at(99))) == []
    assert sent(made.handle(Wake(), at(100))) == [2]
    assert sent(made.handle(Wake(), at(101))) == []
    assert sent(made.handle(Wake(), at(200))) == [3]
    assert made.handle(Wake(), at(300)) == [WakeAt(DEADLINE_MS)]
    end = finished(made, (301, told(3)))
    assert [each.status for each in end.asked] == ["late", "late", "answered"]
    assert end.partial


def test_a_failing_member_is_replaced_at_once_and_at_most_two_are() -> None:
    made = wave(0.9, 0.8, 0.7, 0.6, 0.5, 0.4)
    made.handle(Begin(), at())
    assert sent(made.handle(Failed(node(1), "busy"), at(1))) == [4]
    assert sent(made.handle(Failed(node(1), "busy"), at(2))) == []
    assert sent(made.handle(Failed(node(4), "busy"), at(3))) == [5]
    assert sent(made.handle(Failed(node(2), "refused"), at(4))) == []


def test_a_member_that_answers_after_its_replacement_was_asked_counts() -> None:
    made = wave(0.9, 0.8, wanted=1)
    made.handle(Begin(), at())
    made.handle(Wake(), at(100))
    end = finished(made, (110, told(1, 7)))
    assert [each.member for each in end.replies] == [node(1)]
    assert end.asked[1] == AskedMember(node(2), 0.8, "late", 10)


def test_all_silent_ends_at_the_deadline_without_an_answer() -> None:
    made = wave(0.9, 0.8, 0.7)
    wake = 0
    event: AskEvent = Begin()
    for _ in range(9):
        effects = made.handle(event, at(wake))
        event = Wake()
        if isinstance(effects[-1], Finish):
            break
        assert isinstance(effects[-1], WakeAt)
        wake = effects[-1].mono_ms
    assert isinstance(effects[-1], Finish)
    assert (wake, effects[-1].replies, effects[-1].partial) == (DEADLINE_MS, (), True)


def test_all_failing_ends_at_once() -> None:
    failures = [(1, Failed(node(number), "quarantined")) for number in (1, 2)]
    end = finished(wave(0.9, 0.8), (0, Begin()), *failures)
    assert [each.status for each in end.asked] == ["quarantined"] * 2
    assert end.partial


def test_answers_of_others_and_after_the_end_change_nothing() -> None:
    made = wave(0.9, 0.8, wanted=1)
    made.handle(Begin(), at())
    assert made.handle(told(2, 4), at(1)) == [WakeAt(100)]
    end = finished(made, (2, told(1)))
    assert [each.member for each in end.replies] == [node(1)]
    assert made.handle(told(1, 4), at(3)) == []
    assert made.handle(Wake(), at(2_000)) == []


def test_an_answer_is_partial_while_a_member_without_a_digest_was_not_asked() -> None:
    assert finished(wave(0.9, 0.0, wanted=1), (0, Begin()), (1, told(1))).partial
    assert not finished(wave(0.9, 0.0), (0, Begin()), (1, told(1)), (1, told(2))).partial


def test_a_slow_member_gets_more_time_but_never_more_than_250_ms() -> None:
    trips = RoundTrips()
    for ms, wait in ((60, 180), (900, 250), (10, 100)):
        trips.forget(node(1))
        trips.measure(node(1), ms)
        assert wave(0.9, 0.5, wanted=1, trips=trips).handle(Begin(), at())[-1] == WakeAt(wait)


def test_a_failure_is_no_round_trip() -> None:
    trips = RoundTrips()
    trips.measure(node(1), 60)
    before = trips.wait_ms(node(1), 0)
    finished(wave(0.9, wanted=1, trips=trips), (0, Begin()), (0, Failed(node(1), "unreachable")))
    assert before == trips.wait_ms(node(1), 0)


def test_the_first_answer_of_a_member_counts() -> None:
    answers = [(1, told(1, 4)), (2, told(1, 5)), (3, Failed(node(1), "busy")), (4, told(2))]
    end = finished(wave(0.9, 0.8), (0, Begin()), *answers)
    assert end.replies == (told(1, 4), told(2))
    assert [each.status for each in end.asked] == ["answered", "answered"]
