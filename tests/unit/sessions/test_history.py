"""Which messages of a list a conversation has already, and where the others go."""

from __future__ import annotations

import pytest

from node.sessions.history import at_position, by_content


def turns(stored: str) -> dict[int, str]:
    return {at: each for at, each in enumerate(stored) if each != "_"}


@pytest.mark.parametrize(
    ("stored", "given", "known"),
    [
        ("", "ab", 0),
        ("ab", "cd", 0),
        ("ab", "ab", 2),
        ("a", "abc", 1),
        ("abcd", "abcdef", 4),
        ("abcdef", "abcd", 4),  # an older history
        ("abcd", "ab", 0),  # the first exchange again
        ("abcd", "ax", 0),
        ("abcdab", "abxy", 2),  # a second conversation under the same key
        ("abcdef", "defgh", 3),  # a sliding window
        ("abcdef", "fg", 1),
        ("abcd", "a", 0),  # the same words again
        ("abcd", "cx", 0),
        ("abcd", "xd", 0),
        ("abcd", "bc", 0),
        ("abab", "ababab", 4),
        ("abcdx", "abcxy", 4),  # the caller dropped a turn
        ("abcdefghijk", "bcdx", 3),  # too far back for so small a window
        ("a_cd", "abcde", 4),  # forgotten turns
        ("_bcd", "abcde", 4),
        ("abc_", "abcde", 4),
        ("abc_", "e", 0),
        ("__c_", "abcde", 4),
        ("abcdef", "Sdefg", 4),  # the beginning was replaced by a summary
    ],
)
def test_the_new_messages_follow_the_last_turn(stored: str, given: str, known: int) -> None:
    assert by_content(turns(stored), len(stored), given) == (known, len(stored))


@pytest.mark.parametrize(
    ("stored", "given", "known", "position"),
    [
        ("abcd", "abcx", 3, 3),
        ("ab", "ax", 1, 1),
        ("abcdefgh", "abxy", 2, 2),
        ("abcdefgh", "defgx", 4, 7),
        ("abcdef", "abey", 2, 2),  # edited to the words of a later turn
        ("a_cdef", "abcdxy", 4, 4),
    ],
)
def test_an_edit_takes_the_place_of_the_turn(stored, given, known, position) -> None:
    assert by_content(turns(stored), len(stored), given) == (known, position)


@pytest.mark.parametrize(
    ("first", "given", "result"),
    [
        (0, "abcd", (4, 4)),
        (0, "ab", (2, 4)),
        (0, "x", (0, 0)),
        (1, "bxy", (1, 2)),
        (6, "a", (0, 6)),
    ],
)
def test_messages_with_a_position_are_compared_there(first, given, result) -> None:
    assert at_position(turns("a_cd"), 4, given, first) == result


def test_the_first_exchange_is_known_by_its_times() -> None:
    assert by_content(turns("abcd"), 4, "ab", is_dated=True) == (2, 4)
