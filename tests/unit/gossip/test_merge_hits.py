"""Hits of several nodes as one list of candidates."""

import numpy as np
import pytest

from gossip.cores.merge_hits import MemberHit, MemberReply, Merged, merge
from tests.support.ask_cores import hit, node


def merged(own: list[MemberHit], *told: list[MemberHit]) -> Merged:
    """The hits of this node, and those of members 1, 2 ..."""
    answers = [MemberReply(node(member), tuple(hits)) for member, hits in enumerate(told, 1)]
    return merge(own, answers)


def test_each_memory_is_there_once_with_those_that_gave_it() -> None:
    made = merged([hit(5), hit(3)], [hit(3), hit(9)], [hit(9)])
    assert [each.memory_id for each in made.hits] == [node(3), node(5), node(9)]
    assert made.via == ((node(1),), (), (node(1), node(2)))


@pytest.mark.parametrize(
    ("own", "member", "text"),
    [
        (hit(1, "own"), hit(1, "theirs"), "own"),
        (hit(1, "own"), hit(1, "newer", version=2), "newer"),
        (hit(1, "own"), hit(1, "forged", version=9, verified=False), "own"),
        (hit(1, "own", version=3), hit(1, "older", version=2), "own"),
    ],
)
def test_the_newest_verified_version_counts(own: MemberHit, member: MemberHit, text: str) -> None:
    assert [each.text for each in merged([own], [member]).hits] == [text]


def test_the_order_of_answers_changes_nothing() -> None:
    answers = [
        MemberReply(node(1), (hit(1, "one"), hit(2, "b"))),
        MemberReply(node(2), (hit(1, "two", verified=False), hit(3, "c", version=4))),
        MemberReply(node(3), (hit(1, "three", version=1), hit(3, "cc", version=4))),
    ]
    first, second = merge([], answers), merge([], answers[::-1])
    assert (first.hits, first.via) == (second.hits, second.via)
    assert np.array_equal(first.cosines, second.cosines)


def test_cosines_outside_0_to_1_are_cut() -> None:
    hits = [MemberHit(node(number), 1, "a", cosine) for number, cosine in ((1, -0.3), (2, 7.0))]
    assert merge(hits, []).cosines.tolist() == [0.0, 1.0]


def test_no_hits_are_no_candidates() -> None:
    made = merge([], [])
    assert (made.hits, made.via, made.cosines.size) == ((), (), 0)
