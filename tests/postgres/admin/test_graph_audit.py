"""An audit finds each kind of drift that is planted, names it, and a repair mends it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import msgspec
import numpy as np
import pytest
import trio

from node.admin.doctor import cold_audit, graph_audit
from node.admin.doctor.graph_audit import audit_graph
from node.index.following import FollowingResidency
from node.index.residency import Residency
from storage.cold.segment import keys_of_ids
from storage.model import Details, Memory, Visibility
from storage.rows.deletion import tombstones
from storage.rows.deletion.tombstones import Tombstone
from storage.rows.search import cold_rows
from tests.support.memory import World, lit
from tests.support.services import Edge, edge
from tests.support.spies import reached

__all__ = ["edge"]

pytestmark = pytest.mark.slow

Plant = Callable[[World, Memory], Awaitable[None]]


async def drop_row(world: World, memory: Memory) -> None:
    await world.change(f"DELETE FROM embeddings WHERE memory_id = {lit(memory.id)}")
    await world.change(f"DELETE FROM memories WHERE id = {lit(memory.id)}")


async def delete_softly(world: World, memory: Memory) -> None:
    await world.change(f"UPDATE memories SET deleted_at = now() WHERE id = {lit(memory.id)}")


async def bury(world: World, memory: Memory) -> None:
    await world.db.transact(
        tombstones.insert,
        Tombstone(
            memory_id=memory.id,
            agent_handle=bytes(32),
            project_id=None,
            hlc=world.node.clock.now(),
            origin_node=world.node.node_id,
            home_node=world.node.node_id,
            cause="forget",
            created_at=world.context.now(),
        ),
    )


async def close_epoch(world: World, memory: Memory) -> None:
    await world.change(
        "UPDATE scopes SET closed_epoch = closed_epoch + 1, open_epoch = NULL"
        f" WHERE kind = 'agent' AND ext_id = {lit(memory.agent_id)}"
    )


async def drop_vector(world: World, memory: Memory) -> None:
    await world.change(f"DELETE FROM embeddings WHERE memory_id = {lit(memory.id)}")


async def change_text(world: World, memory: Memory) -> None:
    await world.change(f"UPDATE memories SET content = 'other' WHERE id = {lit(memory.id)}")


async def change_visibility(world: World, memory: Memory) -> None:
    resident = world.graph.get(memory.id)
    assert resident is not None
    other = msgspec.structs.replace(resident, visibility=Visibility.PRIVATE, tags=("x",))
    world.graph.insert([other], [world.graph.vector(memory.id)])


async def supersede(world: World, memory: Memory) -> None:
    resident = world.graph.get(memory.id)
    assert resident is not None
    other = msgspec.structs.replace(resident, details=Details(superseded=True))
    world.graph.insert([other], [world.graph.vector(memory.id)])


async def change_vector(world: World, memory: Memory) -> None:
    resident = world.graph.get(memory.id)
    assert resident is not None
    world.graph.insert([resident], np.ones((1, world.context.embedder.dimension), np.float32))


async def change_index(world: World, memory: Memory) -> None:
    entry = world.graph._state.residents.get(memory.id)
    assert entry is not None
    world.graph._state.index._zero([entry.label])


async def double_label(world: World, memory: Memory) -> None:
    vector = world.graph.vector(memory.id)
    assert vector is not None
    world.graph._state.index.add([10**9], vector[np.newaxis, :])
    world.graph._state.index.live -= 1


async def orphan_vector(world: World, memory: Memory) -> None:
    await world.change(
        "INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector)"
        f" SELECT {lit(b'o' * 16)}, agent_id, project_id, model, vector FROM embeddings"
        f" WHERE memory_id = {lit(memory.id)}"
    )


async def misfile_vector(world: World, memory: Memory) -> None:
    await world.change(
        f"UPDATE embeddings SET agent_id = {lit(b'z' * 16)} WHERE memory_id = {lit(memory.id)}"
    )


async def deny_cold(world: World, memory: Memory) -> None:
    world.graph.evict([memory.id])
    world.context.residency.state.compared(has_cold=False)


async def claim_cold(world: World, memory: Memory) -> None:
    world.context.residency.state.mark_cold()


async def drop_cold_entry(world: World, memory: Memory) -> None:
    assert await world.context.cold.catch_up()
    world.context.cold.index.apply(keys_of_ids([memory.id]), ())


async def put_cold_entry(world: World, memory: Memory, **changes: Any) -> None:
    cold = world.context.cold
    assert await cold.catch_up()
    _, (entry,) = await world.db.read(cold_rows.entries, [memory.id], cold.index.model, 1_000)
    entry = msgspec.structs.replace(entry, **changes)
    cold.index.apply(keys_of_ids([entry.id]), [entry])


async def change_cold_wording(world: World, memory: Memory) -> None:
    assert await world.context.cold.catch_up()
    for segment in world.context.cold.index.segments:
        segment.wordings[segment.find(keys_of_ids([memory.id]))[1]] ^= 1


async def change_traits(world: World, memory: Memory) -> None:
    world.graph._state.rows.columns["traits"][world.graph.searcher.rows_of([memory.id])] ^= 1


PLANTED: dict[str, tuple[Plant, str]] = {
    "row gone": (drop_row, graph_audit.NO_ROW),
    "row deleted": (delete_softly, graph_audit.DELETED),
    "tombstone": (bury, graph_audit.TOMBSTONED),
    "closed epoch": (close_epoch, graph_audit.FENCED),
    "row changed": (change_text, graph_audit.OLD_TEXT),
    "metadata": (change_visibility, graph_audit.METADATA),
    "superseded": (supersede, graph_audit.SUPERSEDED),
    "vector of the resident": (change_vector, graph_audit.VECTOR),
    "vector of the index": (change_index, graph_audit.INDEX),
    "label twice": (double_label, graph_audit.ORPHANED_LABEL),
    "vector row gone": (drop_vector, graph_audit.UNEMBEDDED),
    "resident keeps the vector": (drop_vector, graph_audit.VECTOR_DELETED),
    "orphan vector": (orphan_vector, graph_audit.ORPHAN),
    "misfiled vector": (misfile_vector, graph_audit.MISFILED),
    "cold denied": (deny_cold, graph_audit.COLD),
    "cold claimed": (claim_cold, graph_audit.COLD),
    "cold entry gone": (drop_cold_entry, cold_audit.MISSING),
    "cold words": (partial(put_cold_entry, text="other words"), cold_audit.OUTDATED),
    "cold access": (partial(put_cold_entry, is_global=False), cold_audit.OUTDATED),
    "cold columns": (change_cold_wording, cold_audit.OUTDATED),
    "hot columns": (change_traits, graph_audit.INDEX),
    "cold entry left": (partial(put_cold_entry, id=bytes(16)), cold_audit.SURPLUS),
}


async def filled(world: World, count: int = 12) -> list[Memory]:
    agent = await world.agent("audited")
    return [await world.store(agent, f"memory {n} about topic {n % 4}") for n in range(count)]


async def test_a_healthy_node_has_no_drift(world: World) -> None:
    stored = await filled(world)
    report = await audit_graph(world.context)
    assert report.drift == {}
    assert (report.residents, report.cold) == (report.rows, 0)
    assert report.rows >= len(stored)


async def test_cold_rows_are_no_drift(world: World) -> None:
    stored = await filled(world)
    world.context.residency.evict([memory.id for memory in stored[:5]])
    report = await audit_graph(world.context)
    assert (report.drift, report.cold) == ({}, 5)


async def test_a_memory_that_is_being_stored_is_no_drift(
    world: World, monkeypatch: pytest.MonkeyPatch, nursery: trio.Nursery
) -> None:
    """Its row is committed, and the graph gets it a moment later."""
    await filled(world)
    add = FollowingResidency._add
    committed, added = trio.Event(), trio.Event()
    compare, seen = graph_audit._compare_all, []

    async def compare_then_add(context: Any) -> Any:
        found = await compare(context)
        seen.append(bool(graph_audit._counts(found)))
        await added.wait()
        return found

    async def add_late(residency: Residency, new: Any, **options: Any) -> None:
        committed.set()
        await reached(lambda: seen)
        await add(residency, new, **options)
        added.set()

    monkeypatch.setattr(FollowingResidency, "_add", add_late)
    monkeypatch.setattr(graph_audit, "_compare_all", compare_then_add)
    nursery.start_soon(world.store, await world.agent("audited"), "a kettle on its way")
    await committed.wait()
    assert (await audit_graph(world.context)).drift == {}
    assert seen == [True, False]


@pytest.mark.parametrize("name", PLANTED)
async def test_planted_drift_is_found_named_and_repaired(world: World, name: str) -> None:
    plant, kind = PLANTED[name]
    stored = await filled(world)
    await plant(world, stored[3])
    report = await audit_graph(world.context)
    assert kind in report.drift
    assert report.repaired == {}
    assert report.left > 0
    mended = await audit_graph(world.context, repair=True)
    assert mended.drift == mended.repaired
    assert mended.left == 0
    again = await audit_graph(world.context)
    assert again.drift == {}


def test_every_kind_of_drift_is_planted() -> None:
    assert {kind for _, kind in PLANTED.values()} == set(graph_audit.KINDS)


async def test_a_repair_never_changes_a_row(world: World) -> None:
    stored = await filled(world)
    for memory, plant in zip(stored, (change_text, change_visibility, drop_vector), strict=False):
        await plant(world, memory)
    row = "(to_jsonb(m) - 'changed')::text"  # a new vector stamps its row for the cold index
    digest = f"SELECT md5(string_agg({row}, '|' ORDER BY id)) FROM memories m"
    before = await world.value(digest)
    await audit_graph(world.context, repair=True)
    assert await world.value(digest) == before


async def test_a_row_without_a_vector_is_found_by_meaning_after_the_repair(world: World) -> None:
    stored = await filled(world)
    agent = await world.agent("audited")
    await drop_vector(world, stored[2])
    await audit_graph(world.context, repair=True)
    world.context.residency.graph.evict([stored[2].id])
    world.context.residency.state.mark_cold()
    assert stored[2].id in await world.found(agent, stored[2].content)


async def test_an_administrator_audits_over_http(edge: Edge) -> None:
    stored = await filled(edge.world)
    await change_text(edge.world, stored[0])
    answer = await edge.post("/api/audit/graph", {"repair": True}, token=edge.token("admin"))
    assert answer.status_code == 200
    assert answer.json()["repaired"] == {graph_audit.OLD_TEXT: 1}
    assert answer.json()["left"] == 0
