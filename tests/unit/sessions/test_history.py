"""Which messages of a list a conversation has already, and where the others go.

A letter is a text. In a conversation, a capital is a forgotten turn and `_` a gap. A fate is
abbreviated to its first letter. The user says every other letter: a, c, e, and so on. A digit is
the output of a tool, or a document.
"""

from __future__ import annotations

import pytest

from node.sessions.conversation import Conversation, Message, StoredTurn
from node.sessions.history import continuation


def compared(stored: str, given: str, first: int | None = None, **facts) -> tuple[str, int]:
    turns = {
        position: StoredTurn(letter.lower().encode(), is_removed=letter.isupper())
        for position, letter in enumerate(stored)
        if letter != "_"
    }
    messages = [
        Message(letter.encode(), is_users=letter in "acegikmoqsuwy", is_attached=letter.isdigit())
        for letter in given
    ]
    found = continuation(Conversation(turns, len(stored), **facts), messages, first)
    return "".join(fate[0] for fate in found.fates), found.position


@pytest.mark.parametrize(
    ("stored", "given", "fates"),
    [
        ("", "ab", "nn"),
        ("ab", "cd", "nn"),
        ("ab", "ab", "nn"),  # a single exchange is new
        ("ab", "ax", "nn"),
        ("a", "a", "n"),
        ("aba", "ab", "kn"),  # unless it completes the last one
        ("a", "abc", "knn"),
        ("abcd", "abcdef", "kkkknn"),
        ("abcdef", "abcd", "kkkk"),  # an older history
        ("abcd", "ab", "nn"),  # the first exchange again
        ("abcd", "ax", "nn"),
        ("abcd", "awx", "nnn"),
        ("abcdab", "abwx", "kknn"),  # a second conversation under the same key
        ("abcdef", "defgh", "kkknn"),  # a sliding window
        ("abcdef", "fg", "kn"),
        ("abcd", "a", "n"),  # the same words again
        ("abcd", "cx", "nn"),
        ("abcd", "wd", "nn"),
        ("abcd", "bc", "nn"),
        ("abab", "ababab", "kkkknn"),
        ("abcdx", "abcxy", "kkkkn"),  # the caller dropped a turn
        ("abcdefghijk", "bcdw", "kkkn"),  # too far back for so small a window
        ("abcdef", "zdefg", "ukkkn"),  # the beginning was replaced by a summary
        ("a_cd", "abcde", "kekkn"),  # erased turns
        ("_bcd", "abcde", "ekkkn"),
        ("abc_", "e", "n"),
        ("ab__ef", "abefgh", "kkkknn"),
        ("ab__", "cdef", "eenn"),
        ("abCDef", "abcdefgh", "kkffkknn"),  # forgotten turns
        ("abCDef", "abefgh", "kkkknn"),
        ("AB", "abcd", "ffnn"),
        ("abcdefGH", "ghij", "ffnn"),
        ("abCD", "abcd", "kkff"),
        ("abCD", "abcdcd", "kkffnn"),  # said anew
        ("abCDef", "cd", "nn"),
        ("abCD", "cx", "nn"),
        ("abCDcd", "abcdef", "kkkknn"),
    ],
)
def test_the_new_messages_follow_the_last_turn(stored: str, given: str, fates: str) -> None:
    assert compared(stored, given) == (fates, len(stored))


@pytest.mark.parametrize(
    ("stored", "given", "fates", "position"),
    [
        ("abcd", "abcx", "kkkn", 3),
        ("abcdefgh", "abwx", "kknn", 2),
        ("abcdefgh", "defgx", "kkkkn", 7),
        ("abcdef", "cdwx", "kknn", 4),
        ("abcdef", "abex", "kknn", 2),  # edited to the words of a later turn
        ("abcdazez", "azwx", "kknn", 6),  # after a repeated question with a canned answer
        ("a_cdef", "abcdwx", "kekknn", 4),
        ("abc_", "abcde", "kkken", 3),
        ("abCD", "abef", "kknn", 2),
        ("abcD", "abcx", "kkkn", 3),
        ("aB", "acd", "knn", 1),  # without its forgotten reply, the history looks like one exchange
        ("ABcd", "abwx", "ffnn", 2),
        ("abcdEFgh", "abwdefghij", "kknnffnnnn", 2),  # an edit that keeps the later messages
    ],
)
def test_an_edit_takes_the_place_of_the_turn(stored, given, fates, position) -> None:
    assert compared(stored, given) == (fates, position)


@pytest.mark.parametrize(
    ("first", "given", "result"),
    [
        (0, "abcd", ("kfkk", 4)),
        (0, "acd", ("kkk", 4)),
        (0, "ab", ("kf", 4)),
        (0, "x", ("n", 0)),
        (1, "bwx", ("fnn", 2)),
        (2, "def", ("knn", 4)),  # counted without the dropped turn
        (6, "a", ("n", 6)),
    ],
)
def test_messages_with_a_position_are_compared_there(first, given, result) -> None:
    assert compared("aBcd", given, first) == result


@pytest.mark.parametrize("first", [None, 0])
@pytest.mark.parametrize(
    ("stored", "given", "fates"),
    [
        ("", "abcdef", "eeeenn"),
        ("", "ef", "nn"),
        ("____ef", "abcdefghij", "eeeekknnnn"),
        ("____eb", "abcdebgh", "eeeekknn"),  # an erased answer equals a stored one
        ("__wx", "abcdef", "eeeenn"),  # back to an erased branch
    ],
)
def test_an_erased_session_takes_only_what_is_certainly_new(stored, given, fates, first) -> None:
    assert compared(stored, given, first, erased_ms=1)[0] == fates


@pytest.mark.parametrize(
    ("stored", "given", "first", "fates"),
    [
        # The user repeats the first question after a gap.
        ("___abcdef", "defax", None, "kkknn"),
        ("___AZ___cdezgz", "zgzcx", None, "kkknn"),
        # The canned answer z is among both the erased and the forgotten messages.
        ("____EZ", "azcdgh", None, "efeenn"),
        ("____EZ", "azcdgh", 0, "efeenn"),
        ("___EZ", "zcdgh", None, "feenn"),
        ("___AZ___CZ", "bczez", None, "effnn"),
        # A window begins with erased messages, and gives their former position.
        ("___efgh", "cdefghij", 4, "eekkkknn"),
        ("__ef", "defgh", 3, "ekknn"),
        ("____ez", "zezgh", 5, "ekknn"),
        ("__Ef", "cdfgh", 2, "eeknn"),
        # Several new exchanges, one of them with a canned answer.
        ("__Azcd", "ezgh", 6, "nnnn"),
    ],
)
def test_chance_matches_after_an_erasure_neither_lose_nor_revive_turns(
    stored, given, first, fates
) -> None:
    assert compared(stored, given, first, erased_ms=1) == (fates, len(stored))


def test_a_window_may_begin_with_a_forgotten_turn_whose_position_was_reused() -> None:
    forgotten = [StoredTurn(b"z", is_removed=True)]
    assert compared("abcd", "zcdef", 3, removed_elsewhere=forgotten) == ("fkknn", 4)


def test_a_forgotten_branch_does_not_return() -> None:
    branch = [StoredTurn(text, is_removed=True) for text in (b"c", b"d")]
    assert compared("abwx", "abcd", removed_elsewhere=branch) == ("kkff", 4)
    assert compared("abwx", "abcdef", removed_elsewhere=branch) == ("kkffnn", 2)


def test_the_first_exchange_is_known_by_its_times() -> None:
    turns = {at: StoredTurn(bytes([at]), said_ms=at + 1) for at in range(4)}
    given = [Message(bytes([at]), said_ms=at + 1) for at in range(2)]
    assert continuation(Conversation(turns, 4), given)[:3] == (["known", "known"], 2, 4)


@pytest.mark.parametrize(
    ("stored", "given", "facts"),
    [
        ("ab1d", "ab2f", {}),  # the same request, whose tool has another result
        ("ab1dghij", "ab1f", {}),
        ("bad", "bcf", {}),  # a check-in
        ("bdaf", "bdch", {}),
        ("ab", "ax", {"has_ended": True}),  # a daily report
        ("abcdef", "abwx", {"gets_only_new": True}),
        ("abcdef", "abcd", {"gets_only_new": True}),
    ],
)
def test_a_repeated_opening_is_stored_again_and_abandons_nothing(stored, given, facts) -> None:
    assert compared(stored, given, **facts) == ("n" * len(given), len(stored))


def test_a_long_history_is_no_routine_but_edits_nothing_after_new_messages_alone() -> None:
    assert compared("abcdefghijkl", "abcdefghijwx", gets_only_new=True) == ("k" * 10 + "nn", 12)


@pytest.mark.parametrize("first", [None, 0])
@pytest.mark.parametrize(
    ("stored", "given", "fates"),
    [
        ("ab", "a1bcd", "kuknn"),
        ("abcd", "a12bc3def", "kuukkuknn"),
        ("a1bc2d", "a0bc0def", "kukkuknn"),
        ("a1bc0d", "a0bc0def", "kukkkknn"),
        ("a", "a1bcd", "knnnn"),
    ],
)
def test_a_tools_output_that_was_added_or_cleared_is_no_edit(stored, given, fates, first) -> None:
    assert compared(stored, given, first) == (fates, len(stored))


@pytest.mark.parametrize(
    ("stored", "given", "fates"),
    [
        ("", "ace", "een"),  # a history without replies
        ("", "acd", "nnn"),
        ("", "1a", "nn"),
        ("", "1b", "nn"),
        ("", "abc1ef", "eennnn"),
        ("wx", "acd", "nnn"),
        ("__wx", "1ac2d", "nnnnn"),
        ("ab_", "abcef", "kkenn"),
    ],
)
def test_the_last_exchange_begins_after_the_previous_reply(stored, given, fates) -> None:
    assert compared(stored, given, erased_ms=1)[0] == fates
