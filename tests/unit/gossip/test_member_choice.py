"""Which members are asked, by their digests and by what their earlier answers were worth."""

from dataclasses import replace

import numpy as np
import pytest

from gossip.cores.member_choice import HALF_LIFE_MS, KnownDigests, MemberBound, MemberChoice
from tests.support.ask_cores import (
    ALPHA,
    MODEL,
    OTHER_PROJECT,
    PROJECT,
    at,
    choose,
    digest,
    known,
    node,
    profile,
    question,
    vector,
)

PARSER = "parser returns tokens"
SOCKET = "socket waits bytes"
MAIL = "mailbox keeps letters"


def members(choice: MemberChoice) -> list[int]:
    return [int.from_bytes(each.member, "big") for each in choice.order]


def test_the_member_that_has_the_memory_is_first() -> None:
    made = known(digest(1, SOCKET), digest(2, MAIL, PARSER), digest(3, MAIL))
    found = choose(made, "tokens of a parser", [1, 2, 3])
    assert members(found)[0] == 2
    assert found.order[0].bound > 0.6


def test_words_and_meaning_of_one_memory_count_more_than_those_of_several() -> None:
    made = known(digest(1, "parser reads", "tokens expire"), digest(2, "parser tokens", "a b"))
    assert members(choose(made, "parser tokens", [1, 2]))[0] == 2


def test_at_most_three_are_asked_and_only_those_near_the_best_bound() -> None:
    made = known(*(digest(number, PARSER) for number in range(1, 6)), digest(6, SOCKET))
    assert choose(made, PARSER, range(1, 7)).wanted == 3
    assert choose(made, PARSER, [1, 6]).wanted == 1
    assert members(choose(made, PARSER, [5, 4, 3]))[:3] == [3, 4, 5]


def test_a_member_with_copies_is_asked_in_place_of_their_homes() -> None:
    homes = [digest(1, f"{PARSER} one"), digest(2, f"{PARSER} two"), digest(3, f"{PARSER} three")]
    made = known(*homes, digest(4, SOCKET))
    assert set(members(choose(made, PARSER, range(1, 5)))[:3]) == {1, 2, 3}
    found = choose(made, PARSER, range(1, 5), profile(4, PARSER))
    assert members(found)[0] == 4
    assert found.order[0].bound > 0.6
    others = choose(made, PARSER, range(1, 5), profile(4, MAIL))
    assert set(members(others)[:3]) == {1, 2, 3}


def test_a_group_of_many_memories_can_have_a_better_one_than_its_mean() -> None:
    few, many = digest(1, PARSER), digest(2, PARSER)
    made = known(few, replace(many, memories=50))
    found = choose(made, PARSER, [1, 2])
    assert members(found) == [2, 1]


def test_members_without_a_digest_are_asked_while_fewer_than_three_are_good() -> None:
    made = known(digest(1, PARSER), digest(2, SOCKET))
    found = choose(made, PARSER, [1, 2, 3, 4, 5])
    assert members(found)[:4] == [1, 3, 4, 5]
    assert found.wanted == 3
    assert choose(KnownDigests(), PARSER, [7]).order == (MemberBound(node(7), 0.0),)


def test_an_empty_digest_says_that_there_is_nothing_to_ask() -> None:
    assert choose(known(digest(1)), PARSER, [1]) == MemberChoice((), 0, {})


def test_only_members_of_the_call_and_digests_of_the_project_count() -> None:
    made = known(digest(1, PARSER), digest(2, PARSER, project=OTHER_PROJECT))
    assert members(choose(made, PARSER, [])) == []
    assert choose(made, PARSER, [2]).order == (MemberBound(node(2), 0.0),)


def test_members_with_another_model_are_chosen_by_words_alone() -> None:
    made = known(digest(1, PARSER, model="other"), digest(2, SOCKET))
    assert choose(made, PARSER, [1, 2]).order[0] == MemberBound(node(1), 1.0)


def test_codes_of_another_length_are_not_compared() -> None:
    honest = digest(1, PARSER)
    wide = replace(digest(2, PARSER), codes=np.zeros((1, 40_000), np.uint8))
    found = dict(choose(known(honest, wide), "parser returns", [1, 2]).order)
    assert found[node(2)] == 1.0 > found[node(1)]


def test_a_member_whose_memories_have_no_words_is_chosen_by_their_vectors() -> None:
    whole = digest(1, PARSER)
    wordless = replace(
        whole, sizes=np.zeros_like(whole.sizes), stems=whole.stems[:0], groups=whole.groups[:0]
    )
    found = choose(known(wordless), PARSER, [1])
    assert (members(found), found.wanted) == ([1], 1)


def test_a_question_without_words_is_routed_by_its_vector() -> None:
    made = known(digest(1, SOCKET), digest(2, PARSER))
    asked = question(PARSER)
    wordless = type(asked)(PROJECT, asked.key, MODEL, vector(PARSER), ())
    assert members(made.choose(wordless, [node(1), node(2)], ALPHA, at()))[0] == 2


def test_the_cosine_of_a_group_is_estimated_from_its_signs() -> None:
    made = known(digest(1, PARSER))
    asked = question(PARSER)
    wordless = type(asked)(PROJECT, asked.key, MODEL, asked.vector, ())
    ((_, bound),) = made.choose(wordless, [node(1)], ALPHA, at()).order
    exact = 1.25 * np.abs(asked.vector).sum() / np.sqrt(asked.vector.size)
    assert bound == pytest.approx(min(exact, 1.0), abs=0.02)


def test_rare_words_have_more_weight() -> None:
    made = known(digest(1, "parser alpha", "parser beta", "parser gamma"))
    weights = choose(made, "parser beta", [1]).weights
    assert weights["beta"] > weights["parser"] > 0


def test_an_older_digest_does_not_replace_a_newer_one() -> None:
    made = known(digest(1, PARSER, version=5))
    assert not made.accept(digest(1, SOCKET, version=4))
    assert made.version(node(1), PROJECT) == 5
    assert made.accept(digest(1, SOCKET, version=6))


def test_a_digest_from_before_a_removal_is_dropped_and_refused() -> None:
    made = known(digest(1, PARSER, version=5), digest(2, PARSER, version=5))
    assert made.forget_older(node(1), 7)
    assert made.version(node(1), PROJECT) is None
    assert made.version(node(2), PROJECT) == 5
    assert not made.accept(digest(1, PARSER, version=6))
    assert not made.forget_older(node(1), 6)
    assert not made.accept(digest(1, PARSER, version=6))
    assert made.accept(digest(1, SOCKET, version=7))


def test_a_forgotten_member_has_no_digest_in_that_project() -> None:
    made = known(digest(1, PARSER), digest(1, PARSER, project=OTHER_PROJECT))
    choose(made, PARSER, [1])
    made.forget(node(1), PROJECT)
    assert choose(made, PARSER, [1]).order[0].bound == 0
    assert [each.project for each in made.heads()] == [OTHER_PROJECT]
    made.forget(node(1))
    assert made.heads() == []


def test_a_member_that_never_gives_what_its_digest_says_is_not_asked_any_more() -> None:
    made = known(digest(1, PARSER, SOCKET, MAIL), digest(2, PARSER))
    for _ in range(20):
        for member, bound in choose(made, PARSER, [1, 2]).order:
            made.learn(member, bound, 0.2 if member == node(1) else 0.8, at())
    found = choose(made, PARSER, [1, 2])
    assert (members(found), found.wanted) == ([2, 1], 1)
    assert found.order[1].bound < 0.1


def test_a_member_that_gives_half_of_the_time_is_fully_believed() -> None:
    made = known(digest(1, PARSER))
    before = choose(made, PARSER, [1])
    for number in range(20):
        made.learn(node(1), 0.9, 0.9 * (number % 2), at())
    assert choose(made, PARSER, [1]) == before


def test_old_answers_lose_their_weight() -> None:
    made = known(digest(1, PARSER))
    before = choose(made, PARSER, [1]).order[0].bound
    for _ in range(20):
        made.learn(node(1), 0.9, 0.0, at())
    assert choose(made, PARSER, [1]).order[0].bound < before / 10
    for _ in range(3):
        made.learn(node(1), 0.9, 0.9, at(10 * HALF_LIFE_MS))
    assert choose(made, PARSER, [1]).order[0].bound == pytest.approx(before)


def test_a_member_that_is_not_asked_any_more_regains_trust_with_time() -> None:
    made = known(digest(1, PARSER), digest(2, PARSER))
    before = choose(made, PARSER, [1, 2])
    for _ in range(20):
        made.learn(node(1), 0.9, 0.0, at())
    assert made.choose(question(PARSER), [node(1), node(2)], ALPHA, at(4 * HALF_LIFE_MS)) == before


def test_a_node_whose_own_hits_are_as_good_need_not_ask() -> None:
    choice = MemberChoice((MemberBound(node(1), 0.8),), 1, {})
    assert [choice.is_needless(third) for third in (0.9, 0.73, 0.7, 0.0)] == [
        True,
        True,
        False,
        False,
    ]
    unknown = MemberChoice((MemberBound(node(1), 0.0),), 1, {})
    assert not unknown.is_needless(0.9)
    assert MemberChoice((), 0, {}).is_needless(0.0)


def test_a_member_that_keeps_everything_is_asked_first_and_the_best_home_too() -> None:
    made = known(digest(1, PARSER), digest(2, SOCKET), digest(3, MAIL))
    server = replace(profile(3, MAIL), keep_all_dim=2)
    found = choose(made, PARSER, [1, 2, 3], server)
    assert (members(found)[:2], found.wanted) == ([3, 1], 2)
    assert members(choose(made, PARSER, [2, 3], server))[0] == 3
    assert members(choose(known(), PARSER, [2, 3], server)) == [3, 2]
