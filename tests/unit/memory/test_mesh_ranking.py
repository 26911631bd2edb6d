"""Hits of members are checked only if the answer depends on them."""

from __future__ import annotations

import random
from collections.abc import Collection
from types import SimpleNamespace
from typing import Any, NamedTuple

import msgspec
import pytest

from gossip.cores.merge_hits import MemberHit, MemberReply
from gossip.questions.remote_hits import RemoteRecord
from node.search.hits import RecallHit, Source
from node.search.mesh.ranking import MeshRanking, rank, rank_checked
from node.search.ranking.updates import COMPARED_HITS
from storage.model import Details, MemoryKind, Resident, Visibility
from tests.support.ask_cores import node
from tests.support.ask_mesh import CONTEXT, search_for

LIMIT = 2
SEARCH = msgspec.structs.replace(search_for("tea"), superseded=True)
WEIGHTS = {term: 1.0 for forms in SEARCH.question.words for term in forms}


class Form(NamedTuple):
    """One form of a memory, as this node or a member has it."""

    memory: int
    version: int
    words: int
    """How many of its nine words are the query's."""
    cosine: float
    position: int | None
    is_forged: bool = False

    @property
    def text(self) -> str:
        return " ".join(["tea"] * self.words + [f"filler{self.memory}"] * (9 - self.words))

    def resident(self) -> Resident:
        details = Details(sequence="talk", position=self.position) if self.position else None
        return Resident(
            node(self.memory),
            MemoryKind.CELL,
            bytes(16),
            bytes(16),
            Visibility.GLOBAL,
            self.text,
            0,
            version=self.version,
            details=details,
        )


def forms(rng: random.Random, most: int, false: float) -> list[Form]:
    """Up to `most` forms of 14 memories, this share of them forged."""
    return [
        Form(
            rng.randrange(14),
            rng.randint(1, 2),
            rng.randint(0, 9),
            rng.randint(0, 9) / 10,
            rng.choice([None, rng.randint(1, 6)]),
            rng.random() < false,
        )
        for _ in range(rng.randint(0, most))
    ]


def own_hit(form: Form) -> RecallHit:
    return RecallHit(form.resident(), 0.5, Source.HYBRID, "hot", form.cosine, 0.5)


def told_hit(form: Form) -> MemberHit:
    inbound: Any = SimpleNamespace(diff_id=form)
    record = RemoteRecord(form.resident(), node(1), inbound)
    return MemberHit(node(form.memory), form.version, form.text, form.cosine, record)


def answers(told: list[list[Form]]) -> list[MemberReply]:
    """What members 0, 1 ... told."""
    return [MemberReply(node(at), tuple(map(told_hit, each))) for at, each in enumerate(told)]


def form_of(record: RemoteRecord) -> Form:
    form: Any = record.inbound.diff_id
    assert isinstance(form, Form)
    return form


def first(ranking: MeshRanking) -> list[tuple[bytes, float]]:
    found = ranking.scored[:LIMIT]
    return [(hit.memory.id, round(hit.score, 6)) for _, hit in found]


async def none(_: Collection[RemoteRecord]) -> set[RemoteRecord]:
    """No hit is outdated."""
    return set()


def test_words_are_scored_by_the_asker_and_divided_by_the_best() -> None:
    told = answers([[Form(1, 1, 9, 0.5, None), Form(2, 1, 0, 0.5, None)]])
    ranking = rank(CONTEXT, SEARCH, [own_hit(Form(3, 1, 1, 0.5, None))], told, WEIGHTS)
    words = [(hit.memory.id, hit.words) for _, hit in ranking.scored]
    assert words == [(node(1), 1), (node(3), pytest.approx(0.515, abs=0.01)), (node(2), 0)]


@pytest.mark.parametrize(("members", "is_rare"), [(2, True), (3, False)])
def test_a_word_that_is_rare_at_each_member_counts_only_if_it_is_rare_among_all(members, is_rare):
    def turn(number: int) -> MemberHit:
        hit = told_hit(Form(number, 1, 1, 0.5, 1))
        return MemberHit(hit.memory_id, 1, hit.text, 0.5, hit.record, context=(0.5, 0.5, 0.0, 1.0))

    told = [MemberReply(node(at), (turn(2 * at), turn(2 * at + 1))) for at in range(members)]
    ranking = rank(CONTEXT, SEARCH, [], told, WEIGHTS)
    assert {"exact" in hit.signals for _, hit in ranking.scored} == {is_rare}


async def test_false_hits_change_nothing_although_few_are_checked() -> None:
    """The answer is the one without them; a false hit may hide a true one, or lift or lower it."""

    async def forged(records: Collection[RemoteRecord]) -> set[RemoteRecord]:
        return {each for each in records if form_of(each).is_forged}

    for seed in range(200):
        rng = random.Random(seed)
        own = {form.memory: own_hit(form) for form in forms(rng, 3, 0.0)}.values()
        told = [forms(rng, 8, 0.2) for _ in range(rng.randint(1, 2))]
        honest = [[form for form in each if not form.is_forged] for each in told]
        ranking = await rank_checked(
            CONTEXT, SEARCH, own, answers(told), WEIGHTS, LIMIT, none, forged
        )
        assert first(ranking) == first(rank(CONTEXT, SEARCH, own, answers(honest), WEIGHTS)), (
            f"seed {seed}"
        )


async def test_a_member_gets_no_credit_for_a_false_hit_that_is_not_shown() -> None:
    async def forged(records: Collection[RemoteRecord]) -> set[RemoteRecord]:
        return {each for each in records if form_of(each).is_forged}

    honest = [Form(number, 1, 9, 0.9, None) for number in range(5)]
    told = answers([honest, [Form(9, 1, 8, 0.5, None, is_forged=True)]])
    ranking = await rank_checked(CONTEXT, SEARCH, [], told, WEIGHTS, LIMIT, none, forged)
    assert [bool(ranking.best_of(node(member))) for member in (0, 1)] == [True, False]


async def test_hits_that_are_not_shown_are_not_checked() -> None:
    checked = []

    async def forged(records: Collection[RemoteRecord]) -> set[RemoteRecord]:
        checked.append(len(records))
        return set()

    told = [Form(number, 1, 9 - number, 0.5, None) for number in range(9)]
    await rank_checked(CONTEXT, SEARCH, [], answers([told]), WEIGHTS, LIMIT, none, forged)
    assert checked == [COMPARED_HITS]
