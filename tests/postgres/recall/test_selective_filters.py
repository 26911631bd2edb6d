"""A filter by scope or metadata value reads only the memories that can match, and finds all."""

from __future__ import annotations

from typing import Any

import pytest

from node.memory.forget import forget
from node.memory.modify import Changes, modify
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.search import prepared_query
from storage import filters
from storage.filters import Filters
from storage.hot.field_index import MOST_VALUES
from storage.metadata import conditions_text, metadata_text
from storage.model import AgentProfile
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from tests.support.memory import World, statement

pytestmark = pytest.mark.postgres

USERS = 100
OWN = {f"tea number {number}" for number in (7, 107, 207)}


def having(**wanted: Any) -> Filters:
    return Filters(metadata=conditions_text(wanted))


BY_USER = (Filters(scope_label="u7"), having(app="chat", user=7))


async def many_users(world: World) -> AgentProfile:
    agent = await world.agent("assistant")
    drafts = [
        Draft(
            f"tea number {number}",
            agent.id,
            scope_label=f"u{number % USERS}",
            metadata=metadata_text({"app": "chat", "user": number % USERS}),
        )
        for number in range(3 * USERS)
    ]
    await remember_batch(world.context, drafts)
    return agent


async def found(world: World, agent: AgentProfile, wanted: Filters, **options: Any) -> set[str]:
    result = await world.recall(agent, "tea number", filters=wanted, **options)
    return {hit.memory.content for hit in result.hits}


async def test_a_recall_checks_no_resident_of_another_user(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = await many_users(world)
    checked: set[str] = set()
    real = filters.matches

    def matches(metadata: str | None, conditions: str) -> bool:
        checked.add(metadata or "")
        return real(metadata, conditions)

    monkeypatch.setattr(filters, "matches", matches)
    for fast in (False, True):
        assert await found(world, agent, BY_USER[1], fast=fast) == OWN
        assert await found(world, agent, BY_USER[0], fast=fast) == OWN
    assert checked == {metadata_text({"app": "chat", "user": 7})}
    assert len(await found(world, agent, having(app="chat"), fast=True)) == 10


async def test_cold_rows_are_found_by_index(world: World) -> None:
    agent = await many_users(world)
    await world.context.residency.make_cold(
        [row["id"] for row in await world.rows("SELECT id FROM memories")]
    )
    await world.change("ANALYZE memories, embeddings")
    (vector,) = await world.context.embedder.embed(["tea"])

    async def search(tx: Tx, wanted: Filters, index: str) -> tuple[set[str], int]:
        await tx.execute(statement("SET LOCAL enable_seqscan = off"))
        scans = statement(f"SELECT pg_stat_get_xact_numscans('{index}'::regclass)")
        before = await tx.fetchval(scans)
        model, reader = world.context.embedder.model_id, world.context.agents.viewer(agent)
        rows = await memories.search_vectors(
            tx, vector, model, reader, world.now[0], limit=10, filters=wanted, superseded=False
        )
        return {row.memory.content for row in rows}, await tx.fetchval(scans) - before

    for wanted, index in zip(BY_USER, ("memories_scope", "memories_metadata"), strict=True):
        assert await world.db.read(search, wanted, index) == (OWN, 1)
    assert await found(world, agent, BY_USER[1]) == OWN


async def test_the_index_follows_changes_and_keeps_nothing_of_a_forgotten_memory(
    world: World,
) -> None:
    agent = await world.agent("assistant")
    wide = metadata_text({f"key{number}": number for number in range(MOST_VALUES)} | {"user": 1})
    first = await world.store(agent, "tea number one", scope_label="a", metadata='{"user":1.0}')
    second = await world.store(agent, "tea number two", scope_label="a", metadata=wide)
    assert await found(world, agent, having(user=1)) == {first.content, second.content}
    assert await found(world, agent, having(user=True)) == set()
    assert await found(world, agent, having(user=1, missing=None, key1={"$gt": 0})) == {
        second.content
    }
    await modify(world.context, agent, first.id, Changes(metadata='{"user":2}'))
    assert await found(world, agent, having(user=1), fast=True) == {second.content}
    assert await found(world, agent, having(user=2), fast=True) == {first.content}
    await forget(world.context, agent, [first.id, second.id])
    assert len(world.graph.lookup._state.residents.fields) == 0


@pytest.mark.parametrize(
    "wanted",
    [
        having(user={"$gte": 7, "$lte": 7}),
        having(user={"$in": [7, "nobody"]}),
        having(day={"$gte": "2026-01-07", "$lte": "2026-01-07T23"}),
        Filters(any_tags=frozenset(["u7", "nobody"])),
    ],
)
@pytest.mark.parametrize("is_cold", [False, True])
async def test_a_range_or_a_choice_checks_only_the_memories_near_it(
    world: World, monkeypatch: pytest.MonkeyPatch, wanted: Filters, is_cold: bool
) -> None:
    agent = await world.agent("assistant")
    drafts = [
        Draft(
            f"tea number {number}",
            agent.id,
            tags=(f"u{user}",),
            metadata=metadata_text({"user": user, "day": f"2026-01-{user:02}T10:00"}),
        )
        for number in range(3 * USERS)
        for user in [number % USERS]
    ]
    await remember_batch(world.context, drafts)
    if is_cold:
        ids = [row["id"] for row in await world.rows("SELECT id FROM memories")]
        await world.context.residency.make_cold(ids)
    checked: set[str] = set()

    def passes(memory, wanted):
        checked.add(memory.content)
        return filters.passes(memory, wanted)

    monkeypatch.setattr(prepared_query, "passes", passes)
    for fast in (False, True):
        assert await found(world, agent, wanted, fast=fast) == OWN
    assert checked - {""} == OWN  # an access class is checked as a memory without a text
