"""How new memories are stored: in one statement, under the right epoch, all or nothing."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
import trio

from node.embed.embedder import EmbeddingFailed
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch, remember_each
from node.memory.writing.writer import RememberResult
from storage.errors import InvalidInput, ScopeErased
from storage.model import AgentProfile, Scope, ScopeKind
from storage.postgres import pool
from storage.postgres.database_errors import CommitUnknown, DatabaseUnavailable
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes
from storage.rows.memory import duplicates
from tests.support.memory import START, World, statement
from tests.support.spies import spy

pytestmark = pytest.mark.slow

CELLS = "SELECT count(*) FROM memories WHERE kind = 'cell'"
WRITERS = """SELECT xmin::text FROM memories WHERE kind = 'cell'
             UNION SELECT e.xmin::text FROM embeddings e
             UNION SELECT h.xmin::text FROM memory_history h WHERE event = 'created'
             UNION SELECT d.xmin::text FROM diffs d"""
SLEEPER = """SELECT pid FROM pg_stat_activity
             WHERE datname = current_database() AND state = 'active' AND query LIKE '%pg_sleep%'
               AND pid <> pg_backend_pid()"""
BLOCKED = """SELECT pid FROM pg_stat_activity
             WHERE datname = current_database() AND wait_event_type = 'Lock'"""


def both(outcomes: object) -> list[tuple[str, bool]]:
    assert isinstance(outcomes, list)
    return [(each.memory.content, each.deduped) for each in outcomes]


async def close(world: World, agent: AgentProfile, lasting: float = 0.0) -> None:
    """Close the agent's epoch in a transaction that stays open for some seconds."""

    async def work(tx: Tx) -> None:
        row = await world.node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))
        await scopes.close_epoch(tx, row.scope_id, row.open_epoch or 0)
        if lasting:
            await tx.execute(statement(f"SELECT pg_sleep({lasting})"))

    await world.db.transact(work)


async def pid_of(world: World, sql: str) -> int:
    while not (rows := await world.rows(sql)):  # noqa: ASYNC110 - polls a server
        await trio.sleep(0.01)
    return int(rows[0][0])


@pytest.mark.parametrize("count", [1, 5])
async def test_rows_vectors_events_and_announcements_are_one_commit(
    world: World, count: int
) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    await world.store(agent, "makes the epochs known", project_id=project)
    await world.change("DELETE FROM diffs")
    await world.change("DELETE FROM embeddings")
    await world.change("DELETE FROM memory_history")
    await world.change("DELETE FROM memories WHERE kind = 'cell'")
    drafts = [Draft(f"text {place}", agent.id, project) for place in range(count)]
    await remember_batch(world.context, drafts)
    assert len(await world.rows(WRITERS)) == 1
    for table in ("embeddings", "diffs"):
        assert await world.value(f"SELECT count(*) FROM {table}") == count


async def test_a_text_twice_in_one_batch_is_one_row_counted_twice(world: World) -> None:
    agent = await world.agent("a1")
    drafts = [Draft(text, agent.id) for text in ("a", "b", "a")]
    outcomes = await remember_batch(world.context, drafts)
    assert both(outcomes) == [("a", False), ("b", False), ("a", True)]
    assert await world.rows(
        "SELECT content, seen_count FROM memories WHERE kind = 'cell' ORDER BY 1"
    ) == [("a", 2), ("b", 1)]


async def test_a_batch_stores_new_texts_and_counts_known_ones(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "known")
    outcomes = await remember_batch(world.context, [Draft(t, agent.id) for t in ("known", "new")])
    assert both(outcomes) == [("known", True), ("new", False)]
    assert await world.value("SELECT count(*) FROM memory_history WHERE event = 'created'") == 2


@pytest.mark.parametrize("identity", [None, "source_id", "idempotency_key"])
async def test_a_known_batch_needs_no_vector_and_no_statement_for_each_text(
    world: World, monkeypatch: pytest.MonkeyPatch, identity: str | None
) -> None:
    agent = await world.agent("a1")
    fields = [{identity: f"key {n}"} if identity else {} for n in range(40)]
    drafts = [Draft(f"text {n}", agent.id, **each) for n, each in enumerate(fields)]
    await remember_batch(world.context, drafts)
    embedded = spy(monkeypatch, world.context.embedder, "embed")
    statements = spy(monkeypatch, pool, "_statement")
    outcomes = await remember_batch(world.context, [*drafts, drafts[0]])
    assert embedded == []
    assert 0 < len(statements) < 20
    assert [each.memory.seen_count for each in outcomes] == [2] * 40 + [3]
    assert await world.value("SELECT sum(seen_count) FROM memories WHERE kind = 'cell'") == 81


async def test_a_text_that_only_seemed_known_is_stored_with_its_vector(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "known")
    await world.store(agent, "said", who="ann")
    drafts = [Draft("known", agent.id), Draft("said", agent.id, who="bob"), Draft("new", agent.id)]
    outcomes = await remember_batch(world.context, drafts)
    assert both(outcomes) == [("known", True), ("said", False), ("new", False)]
    assert await world.rows(
        "SELECT content, seen_count FROM memories m JOIN embeddings e ON e.memory_id = m.id"
        " WHERE kind = 'cell' ORDER BY 1"
    ) == [("known", 2), ("new", 1), ("said", 1), ("said", 1)]


async def test_the_search_for_a_duplicate_reads_no_other_memory(world: World) -> None:
    agent = await world.agent("a1")
    await world.change("ANALYZE memories")  # the planner takes the agent for one without memories
    drafts = [Draft(f"text {n}", agent.id, source_id=f"{n}" if n % 2 else None) for n in range(500)]
    stored = await remember_batch(world.context, drafts)
    read = statement(
        "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables"
        " WHERE relname = 'memories'"
    )

    async def rows_read(tx: Tx) -> int:
        before = await tx.fetchval(read)
        for each in stored[:2]:
            assert await duplicates.find_duplicate(tx, replace(each.memory, id=bytes(16)))
        return await tx.fetchval(read) - before

    assert await world.db.transact(rows_read) < 20


async def test_an_epoch_that_closed_since_the_last_commit_lets_nothing_in(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "of the first epoch")
    await close(world, agent)
    with pytest.raises(ScopeErased):
        await world.remember(agent, "too late")
    assert await world.value(CELLS) == 1


async def test_a_memory_belongs_to_the_epoch_that_was_reopened(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "of the first epoch")
    await close(world, agent)

    async def reopen(tx: Tx) -> None:
        row = await world.node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))
        await scopes.reopen(tx, row.scope_id, agent.id)

    await world.db.transact(reopen)
    for text in ("first after", "second after"):
        assert (await world.store(agent, text)).agent_epoch == 2


async def test_a_closing_under_way_is_waited_for(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "makes the epochs known")
    refused = []

    async def store() -> None:
        with pytest.raises(ScopeErased):
            await world.remember(agent, "between check and write")
        refused.append(True)

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(close, world, agent, 0.4)
            await pid_of(world, SLEEPER)
            nursery.start_soon(store)
    assert refused == [True]
    assert await world.value(CELLS) == 1


async def test_a_connection_lost_before_the_commit_leaves_nothing(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "makes the epochs known")
    errors = []

    async def store() -> None:
        with pytest.raises(CommitUnknown) as unknown:
            await world.remember(agent, "never committed")
        errors.append(unknown.value)

    async def hold(tx: Tx) -> None:
        await world.node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))
        await tx.execute(statement("SELECT pg_sleep(20)"))

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(world.db.transact, hold)
            await pid_of(world, SLEEPER)
            nursery.start_soon(store)
            blocked = await pid_of(world, BLOCKED)
            await world.value(f"SELECT pg_terminate_backend({blocked})")
            while not errors:  # noqa: ASYNC110 - ends with the store
                await trio.sleep(0.01)
            nursery.cancel_scope.cancel()
        assert await world.value(CELLS) == 1
        assert world.context.residency.has_cold
        assert (await world.remember(agent, "never committed")).deduped is False


async def test_an_expired_row_makes_room_in_a_batch(world: World) -> None:
    agent = await world.agent("a1")
    old = await world.store(agent, "for now", expires_at=START + timedelta(seconds=1))
    world.pass_time(seconds=1)
    outcomes = await remember_batch(
        world.context, [Draft(text, agent.id) for text in ("for now", "new")]
    )
    fresh = outcomes[0]
    assert isinstance(fresh, RememberResult)
    assert not fresh.deduped
    assert fresh.memory.id != old.id
    assert old.id not in world.graph
    assert fresh.memory.id in world.graph


def summary(results: object) -> list[object]:
    assert isinstance(results, list)
    return [
        (each.memory.content, each.deduped) if isinstance(each, RememberResult) else type(each)
        for each in results
    ]


async def test_a_group_is_one_commit_and_resident(world: World) -> None:
    agent, other = await world.agent("a1"), await world.agent("a2")
    for each in (agent, other):
        await world.store(each, f"makes the epochs of {each.name} known")
    before = {pid for (pid,) in await world.rows(WRITERS)}
    drafts = [Draft(f"text {place}", (agent, other)[place % 2].id) for place in range(6)]
    results = await remember_each(world.context, drafts)
    assert summary(results) == [(f"text {place}", False) for place in range(6)]
    assert len({pid for (pid,) in await world.rows(WRITERS)} - before) == 1
    assert len(world.graph) == 8
    assert await world.value("SELECT count(*) FROM memory_history WHERE event = 'created'") == 8


async def test_each_draft_of_a_group_has_its_own_outcome(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "known")
    drafts = [
        Draft(text, agent.id, importance=importance)
        for text, importance in (("new", 0.5), ("known", 0.5), ("bad", 7.0), ("new", 0.5))
    ]
    results = await remember_each(world.context, drafts)
    assert summary(results) == [("new", False), ("known", True), InvalidInput, ("new", True)]
    assert await world.rows(
        "SELECT content, seen_count FROM memories WHERE kind = 'cell' ORDER BY 1"
    ) == [("known", 2), ("new", 2)]


async def test_a_closed_scope_refuses_only_its_own_drafts_of_a_group(world: World) -> None:
    agent, other = await world.agent("a1"), await world.agent("a2")
    for each in (agent, other):
        await world.store(each, "makes the epochs known")
    await close(world, agent)
    results = await remember_each(
        world.context, [Draft("of the closed", agent.id), Draft("of the open", other.id)]
    )
    assert summary(results) == [ScopeErased, ("of the open", False)]


async def test_a_dropped_draft_is_not_stored(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "makes the epochs known")
    drafts = [Draft(f"text {place}", agent.id) for place in range(3)]
    results = await remember_each(world.context, drafts, lambda place: place == 1)
    assert summary(results) == [("text 0", False), type(None), ("text 2", False)]
    assert await world.value(CELLS) == 3
    assert len(world.graph) == 3


async def test_inserted_rows_stay_when_the_transaction_for_the_others_fails(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "known")

    async def away(*args: object) -> None:
        raise DatabaseUnavailable

    with monkeypatch.context() as patched:
        patched.setattr(world.db, "transact", away)
        results = await remember_each(
            world.context, [Draft(text, agent.id) for text in ("known", "new")]
        )
    assert summary(results) == [DatabaseUnavailable, ("new", False)]
    assert {each.content for each in world.graph.residents()} == {"known", "new"}


async def test_texts_that_cannot_be_embedded_together_fail_alone(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = await world.agent("a1")
    embed = world.context.embedder.embed

    async def choosy(texts: Sequence[str]) -> Any:
        if "poison" in texts:
            raise EmbeddingFailed
        return await embed(texts)

    monkeypatch.setattr(world.context.embedder, "embed", choosy)
    long = " ".join(["two"] * 20_000)
    results = await remember_each(
        world.context, [Draft(text, agent.id) for text in ("one", "poison", long)]
    )
    assert summary(results) == [("one", False), EmbeddingFailed, (long, False)]


async def test_a_cancelled_remember_is_stored_and_resident_or_neither(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "makes the epochs known")
    drafts = [Draft(f"text {place}", agent.id) for place in range(3)]

    async def hold(tx: Tx) -> None:
        await world.node.scopes.lock(tx, Scope(ScopeKind.AGENT, agent.id))
        await tx.execute(statement("SELECT pg_sleep(0.4)"))

    async def store(scope: trio.CancelScope) -> None:
        with scope:
            await remember_each(world.context, drafts)

    scope = trio.CancelScope()
    with trio.fail_after(20):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(world.db.transact, hold)
            await pid_of(world, SLEEPER)
            nursery.start_soon(store, scope)
            await pid_of(world, BLOCKED)
            scope.cancel()
    stored = {text for (text,) in await world.rows("SELECT content FROM memories")}
    assert {each.content for each in world.graph.residents()} & {d.content for d in drafts} == (
        stored & {draft.content for draft in drafts}
    )
