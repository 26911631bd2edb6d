"""Questions that wait together share a call; a lone one takes no detour."""

from __future__ import annotations

import threading
from collections.abc import Sequence

import numpy as np
import pytest
import trio
import trio.testing

from node.search.query_batcher import BATCH_LIMIT, QueryBatcher
from storage.errors import InvalidInput
from storage.hot.graph import HotGraph
from storage.hot.reports import HotHit
from storage.hot.searcher import VectorQuery
from storage.hot.settings import HotSettings
from storage.model import MemoryKind, Resident, Visibility

DIM = 16
RNG = np.random.default_rng(3)
VECTORS = RNG.normal(size=(300, DIM)).astype(np.float32)


@pytest.fixture
def graph() -> HotGraph:
    made = HotGraph(DIM, HotSettings(exact_limit=50), lambda: 1)
    made.insert(
        [
            Resident(
                id=n.to_bytes(16, "big"),
                kind=MemoryKind.CELL,
                agent_id=(n % 10).to_bytes(16, "big"),
                project_id=None,
                visibility=Visibility.GLOBAL,
                content="",
                created_ms=0,
            )
            for n in range(300)
        ],
        VECTORS,
    )
    return made


def questions(count: int) -> list[VectorQuery]:
    """Of every form: plain, of one agent, filtered so that few pass, with different k."""
    forms = [
        {"k": 5},
        {"k": 7, "agents": frozenset([(1).to_bytes(16, "big")])},
        {"k": 5, "accept": lambda r: r.id[-1] % 3 == 0},
        {"k": 3, "accept": lambda r: r.id[-1] == 7},
        {"k": 4, "agents": frozenset([b"nobody"])},
    ]
    return [VectorQuery(RNG.normal(size=DIM), **forms[n % len(forms)]) for n in range(count)]


def alone(graph: HotGraph, asked: VectorQuery) -> list[HotHit]:
    return graph.search(asked.vector, asked.k, agents=asked.agents, accept=asked.accept)


def same(one: list[HotHit], other: list[HotHit]) -> bool:
    return [hit.resident.id for hit in one] == [hit.resident.id for hit in other]


async def ask_all(batcher: QueryBatcher, asked: list[VectorQuery]) -> list[list[HotHit]]:
    answers: dict[int, list[HotHit]] = {}

    async def ask(position: int) -> None:
        answers[position] = await batcher.search(asked[position])

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for position in range(len(asked)):
                nursery.start_soon(ask, position)
    return [answers[position] for position in range(len(asked))]


def test_many_questions_in_one_call_are_answered_as_one_by_one(graph: HotGraph) -> None:
    asked = questions(40)
    answers = graph.search_many(asked)
    assert all(
        same(answer, alone(graph, each)) for each, answer in zip(asked, answers, strict=True)
    )


def test_no_question_has_no_answer(graph: HotGraph) -> None:
    assert graph.search_many([]) == []


async def test_a_lone_question_is_answered_without_a_task_switch(graph: HotGraph) -> None:
    batcher = QueryBatcher(graph)
    (asked,) = questions(1)
    await trio.testing.wait_all_tasks_blocked()
    with trio.CancelScope() as scope:
        scope.cancel()
        hits = await batcher.search(asked)
    assert same(hits, alone(graph, asked))


@pytest.mark.parametrize("count", [2, 8, 40, 3 * BATCH_LIMIT])
async def test_those_that_wait_together_share_few_calls(
    graph: HotGraph, monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    batches: list[int] = []
    search_many = graph.search_many

    def counted(queries: Sequence[VectorQuery]) -> list[list[HotHit]]:
        batches.append(len(queries))
        return search_many(queries)

    monkeypatch.setattr(graph, "search_many", counted)
    batcher = QueryBatcher(graph)
    asked = questions(count)
    answers = await ask_all(batcher, asked)
    assert all(
        same(answer, alone(graph, each)) for each, answer in zip(asked, answers, strict=True)
    )
    assert len(batches) <= 2 + count // BATCH_LIMIT


async def test_a_cancelled_search_does_not_block_the_others(graph: HotGraph) -> None:
    batcher = QueryBatcher(graph)
    asked = questions(3 * BATCH_LIMIT)
    answers: list[list[HotHit]] = []

    async def ask(each: VectorQuery, cancelled: bool) -> None:
        with trio.CancelScope() as scope:
            if cancelled:
                scope.cancel()
            answers.append(await batcher.search(each))

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for position, each in enumerate(asked):
                nursery.start_soon(ask, each, position % 2 == 0)
    assert len(answers) >= len(asked) // 2
    assert batcher._pending == []


async def test_an_invalid_search_raises_and_the_next_ones_run(graph: HotGraph) -> None:
    batcher = QueryBatcher(graph)
    bad = VectorQuery(np.zeros(DIM), 5)

    async def refused() -> None:
        with pytest.raises(InvalidInput):
            await batcher.search(bad)

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for _ in range(12):
                nursery.start_soon(refused)
    asked = questions(12)
    answers = await ask_all(batcher, asked)
    assert all(
        same(answer, alone(graph, each)) for each, answer in zip(asked, answers, strict=True)
    )


async def test_the_loop_runs_on_while_a_search_waits_for_the_lock(graph: HotGraph) -> None:
    lock = graph._state.lock
    lock.__enter__()
    threading.Timer(0.5, lock.__exit__, (None, None, None)).start()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(QueryBatcher(graph).search, questions(1)[0])
        await trio.sleep(0.01)
        assert graph.is_busy


async def test_an_unexpected_error_reaches_every_search_of_the_batch(
    graph: HotGraph, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: object, **__: object) -> None:
        raise RuntimeError

    monkeypatch.setattr(graph, "search", broken)
    monkeypatch.setattr(graph, "search_many", broken)
    batcher = QueryBatcher(graph)

    async def failing(asked: VectorQuery) -> None:
        with pytest.raises(RuntimeError):
            await batcher.search(asked)

    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            for each in questions(12):
                nursery.start_soon(failing, each)
