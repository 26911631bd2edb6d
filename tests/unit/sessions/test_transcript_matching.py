"""Which turns of a transcript a session has had, also as hooks before 0.9 stored them."""

from __future__ import annotations

from node.sessions.transcript_matching import Spoken, Stored, copied, match

MINUTE = 60_000


def prompt(text: str, minute: float) -> Spoken:
    return Spoken(text.encode(), int(minute * MINUTE), is_answer=False, is_prompt=True)


def answer(text: str, minute: float) -> Spoken:
    return Spoken(text.encode(), int(minute * MINUTE), is_answer=True, is_prompt=False)


def dialog(text: str, minute: float) -> Spoken:
    return Spoken(text.encode(), int(minute * MINUTE), is_answer=False, is_prompt=False)


def stored(text: str, minute: float, *, is_answer: bool = False) -> Stored:
    """Its id is its text and its minute."""
    return Stored(text.encode(), int(minute * MINUTE), f"{text} {minute}".encode(), is_answer)


def forgotten(minute: float, text: str | None = None) -> Stored:
    return Stored(text and text.encode(), int(minute * MINUTE))


def test_a_repeated_text_is_told_apart_by_its_time() -> None:
    given = [prompt("yes", 1), prompt("yes", 2), prompt("yes", 3)]
    assert match(given, [forgotten(2.01, "yes"), stored("yes", 3.01)]) == [
        "new",
        "lost",
        b"yes 3.01",
    ]


def test_a_joined_answer_stands_for_its_messages_but_not_for_a_dialog() -> None:
    given = [prompt("why", 1), answer("a", 2), dialog("no", 3), answer("b", 4), answer("later", 9)]
    had = [stored("why", 1), stored("a b", 4, is_answer=True)]
    assert match(given, had) == [b"why 1", b"a b 4", "new", b"a b 4", "new"]


def test_an_interrupted_answer_that_was_stored_with_the_next_prompt_stays_in_its_exchange() -> None:
    given = [prompt("why", 1), answer("a", 2), prompt("stop", 3), answer("b", 3.01)]
    had = [stored("why", 1), stored("a and more", 3.01, is_answer=True), stored("stop", 3.01)]
    assert match(given, had)[1::2] == [b"a and more 3.01", "new"]


def test_a_prompt_that_was_stored_with_its_wrapper_is_known_by_its_time() -> None:
    given = [prompt("plan, piece 1", 1), dialog("plan, piece 2", 1), prompt("next", 2)]
    assert match(given, [stored("wrapped", 1.01)]) == [b"wrapped 1.01", b"wrapped 1.01", "new"]
    assert match(given, [forgotten(1.01)]) == ["lost", "lost", "new"]


def test_nothing_is_added_to_an_exchange_that_has_lost_a_turn() -> None:
    given = [prompt("forget", 1), dialog("yes", 2), answer("gone", 3), prompt("deploy", 4)]
    assert match(given, [forgotten(1, "forget")]) == ["lost", "lost", "lost", "new"]
    assert match(given, [stored("forget", 1), forgotten(3)])[1:] == ["lost", "lost", "new"]
    assert match(given, [], withheld={0}) == ["lost", "lost", "lost", "new"]


def test_a_single_equal_turn_in_another_session_is_no_copy() -> None:
    given = [prompt("commit", 1), answer("done", 2)]
    other = [stored("commit", 1), stored("done", 2)]
    assert copied(given, other, own=[]) == other
    assert copied(given, [stored("commit", 1), stored("done", 7)], own=[]) == []
    assert copied(given, [forgotten(1, "commit")], own=[]) == [forgotten(1, "commit")]
    pieces = [prompt("long", 1), dialog("prompt", 1)]
    assert copied(pieces, [stored("long", 1), stored("prompt", 1)], own=[]) == []
