"""Which messages of a list a conversation has already."""

from __future__ import annotations

import pytest

from node.sessions.history import known_prefix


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
        ("abcdef", "defgh", 3),  # a sliding window
        ("abcdef", "fg", 1),
        ("abcd", "a", 0),  # the same words again
        ("abcd", "xd", 0),
        ("abcd", "bc", 0),
        ("abab", "ababab", 4),
        ("abcd", "abcx", 3),  # a regenerated answer
        ("abcdx", "abcxy", 4),
        ("abcdefgh", "defgx", 4),
        ("a_cd", "abcde", 4),  # forgotten turns
        ("_bcd", "abcde", 4),
        ("abc_", "abcde", 4),
        ("abc_", "e", 0),
        ("__c_", "abcde", 4),
        ("abcdef", "Sdefg", 4),  # the beginning was replaced by a summary
    ],
)
def test_the_known_messages_are_found(stored: str, given: str, known: int) -> None:
    turns = {at: each for at, each in enumerate(stored) if each != "_"}
    assert known_prefix(turns, len(stored), given) == known


def test_the_first_exchange_is_known_by_its_times() -> None:
    assert known_prefix(dict(enumerate("abcd")), 4, "ab", is_dated=True) == 2
