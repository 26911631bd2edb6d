"""The log of a knowledge graph keeps no name of what is deleted with a memory."""

from __future__ import annotations

import pytest

from erasure import legal_holds
from erasure.tombstone import purge_with_derived
from node.knowledge.make_changes import ChangeRequest, apply_all
from node.memory.forget import forget, soft_delete
from node.privacy.restriction import lift, restrict
from storage.identity import clock
from storage.model import AgentProfile, MemoryId, id_text, parse_id
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes, tombstones
from storage.rows.knowledge import derived_memories
from storage.rows.privacy import restrictions
from storage.rows.privacy.holds import HoldFacts
from tests.support.erasure_scopes import CELLS, erase
from tests.support.memory import World, lit, statement
from tests.support.ontology import change
from tests.support.services import Edge, edge
from tests.support.tables import tables_with
from tests.support.text_facts import FACTS, HOME, LINK, TEXT, derive_facts, remember
from tests.support.tombstones import apply, signed_by, tombstone

__all__ = ["edge"]

pytestmark = pytest.mark.slow


async def test_a_forgotten_text_leaves_no_name_of_its_facts(edge: Edge) -> None:
    stored = await remember(edge, facts=FACTS | {"apply": True})
    await edge.post("/api/memory/forget", {"id": stored["id"]})
    assert await tables_with(edge.world, "alice|bergen|harbour") == []


@pytest.mark.parametrize("way", ["forget", "retention"])
async def test_an_entity_that_goes_with_its_last_text_leaves_no_name(
    world: World, way: str
) -> None:
    ann = await world.agent("ann")
    for name in ("Alison", "Orbit", "Miss Liddell", "Liddell"):
        await change(world, ann, "create_entity", name=name)
    await change(world, ann, "rename_entity", entity="Alison", new_name="Alice")
    await change(world, ann, "merge_entities", entity="Liddell", sources=["Miss Liddell"])
    await change(world, ann, "merge_entities", entity="Alice", sources=["Liddell"])
    await change(world, ann, "create_entity_alias", entity="Alice", alias="Lissy")
    link = await change(world, ann, "create_link", **LINK | {"target_entity": "Orbit"})
    await change(world, ann, "archive_link", link=link["dependencyId"], reason="Alice left")
    text = await world.store(ann, TEXT)
    if way == "forget":
        await forget(world.context, ann, [text.id])
    else:
        await soft_delete(world.context, ann, [text.id])
        world.pass_time(days=31)
        await world.retention().sweep()
    assert await tables_with(world, "alice|alison|liddell|lissy|she moved") == []
    assert await tables_with(world, "orbit") == ["entities", "ontology_proposals"]


@pytest.mark.parametrize("way", ["forget", "erase"])
async def test_an_aspect_and_a_link_leave_no_log_while_their_entities_stay(
    edge: Edge, way: str
) -> None:
    world = edge.world
    ann = await world.agent("ann")
    for name in ("Alice", "Harbour"):
        await change(world, ann, "create_entity", name=name)
        await change(world, ann, "pin_entity", entity=name)
    await change(world, ann, "create_aspect", entity="Alice", name="illness")
    facts = {"claims": [HOME | {"aspect": "illness"}], "links": [LINK], "apply": True}
    memory = parse_id((await remember(edge, agent_id="ann", facts=facts))["id"], "id")
    link = id_text(await world.value("SELECT id FROM entity_dependencies"))
    await change(world, ann, "archive_link", link=link, reason="too damp")
    cells = await world.value(CELLS)
    await (forget(world.context, ann, [memory]) if way == "forget" else erase(world, *cells))
    assert await tables_with(world, "illness|damp|she moved") == []
    assert await world.value("SELECT count(*) FROM ontology_proposals") == 4


async def derive(world: World, agent: AgentProfile, operation: str, **payload: str) -> MemoryId:
    """Apply an operation whose source is a new text; returns the id of that text."""
    text = await world.store(agent, f"a note on {operation}")
    asked = ChangeRequest(
        operation=operation, payload=payload, source_kind="memory", source_id=id_text(text.id)
    )
    await apply_all(world.context, agent, [asked])
    return text.id


@pytest.mark.parametrize("operation", ["update_link", "archive_link"])
async def test_the_reason_for_a_change_of_a_link_goes_with_its_text(
    world: World, operation: str
) -> None:
    ann = await world.agent("ann")
    link = await change(world, ann, "create_link", **LINK)
    text = await derive(world, ann, operation, link=link["dependencyId"], reason="too damp")
    await forget(world.context, ann, [text])
    assert await tables_with(world, "damp") == []


@pytest.mark.parametrize("way", ["forget", "erase"])
async def test_a_link_that_was_stated_again_keeps_no_reason_of_a_deleted_text(
    world: World, way: str
) -> None:
    ann = await world.agent("ann")
    text = await derive(world, ann, "create_link", **LINK)
    await change(world, ann, "create_link", **LINK | {"reason": "she works there"})
    await (forget(world.context, ann, [text]) if way == "forget" else erase(world, text))
    assert await tables_with(world, "she moved") == []
    assert await world.value("SELECT reason FROM entity_dependencies") == "she works there"


async def test_the_reason_of_a_rejection_goes_with_the_text(edge: Edge) -> None:
    stored = await remember(edge, facts=FACTS)
    first = stored["operations"][0]["id"]
    reason = "Alice objects \x00 \\u"  # the index of results reads it
    await edge.post(f"/api/ontology/proposals/{first}/reject", {"reason": reason})
    assert await tables_with(edge.world, "objects") == ["ontology_proposals"]
    await edge.post("/api/memory/forget", {"id": stored["id"]})
    assert await tables_with(edge.world, "alice") == []


@pytest.mark.parametrize("way", ["forget", "claims first", "tombstone of a peer", "after a hold"])
async def test_what_was_made_of_a_text_goes_with_it(world: World, way: str) -> None:
    team = await world.project("team")
    ann = await world.agent("ann", project_id=team)
    text = await world.store(ann, TEXT, project_id=team)
    await derive_facts(world, ann, text)
    cells = await world.value(CELLS)
    if way == "claims first":
        await forget(world.context, ann, [one for one in cells if one != text.id])
    if way == "after a hold":
        facts = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
        await legal_holds.place(world.services.erasure, cells, facts)
    if way == "tombstone of a peer":
        done = await apply(world, signed_by(world, ann, tombstone(world, text)))
        assert sorted(done.held) == cells  # these leave the hot graph
    else:
        await forget(world.context, ann, [text.id])
    if way == "after a hold":
        assert "entity_dependencies" in await tables_with(world, "she moved")
        await world.change("UPDATE erasure_holds SET released_at = now()")
        world.pass_time(days=31)
        await world.retention().sweep()
    assert await tables_with(world, "alice|bergen|harbour|she moved|orbit|ferry") == []
    assert await world.value("SELECT count(*) FROM tombstones") == len(cells)


async def test_a_held_copy_without_a_tombstone_takes_its_links_after_the_release(
    world: World,
) -> None:
    ann = await world.agent("ann")
    text = await world.store(ann, TEXT)
    await derive_facts(world, ann, text)
    world.node.keys.remove_agent(ann.id)  # as after a move
    facts = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
    hold = await legal_holds.place(world.services.erasure, [text.id], facts)
    await world.db.transact(purge_with_derived, world.node, [text], actor="revoke")
    assert "entity_dependencies" in await tables_with(world, "she moved")

    await legal_holds.release(world.services.erasure, hold.hold_id, bytes(32))
    world.pass_time(days=31)
    await world.retention().sweep()

    assert await tables_with(world, "alice|harbour|she moved") == []


async def test_a_copy_that_the_repair_of_a_clock_deletes_takes_its_links(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    ann = await world.agent("ann")
    world.pass_time(days=3)
    text = await world.store(ann, TEXT)
    await derive_facts(world, ann, text)
    await world.change(f"UPDATE memories SET origin_node = id WHERE id = {lit(text.id)}")
    world.pass_time(days=-3)
    monkeypatch.setattr(clock, "largest_error_ms", lambda: 5)

    await world.restart()

    assert text.id not in await world.value(CELLS)
    assert await tables_with(world, "she moved") == []


async def test_a_tombstone_of_a_peer_leaves_restricted_claims(world: World) -> None:
    team = await world.project("team")
    ann = await world.agent("ann", project_id=team)
    text = await world.store(ann, TEXT, project_id=team)
    await derive_facts(world, ann, text)
    made = [one for one in await world.value(CELLS) if one != text.id]
    await soft_delete(world.context, ann, made)
    await world.db.transact(restrictions.restrict, made, world.context.now())
    await apply(world, signed_by(world, ann, tombstone(world, text)))
    assert await world.value(CELLS) == made


@pytest.mark.parametrize("by_peer", [False, True])
async def test_a_lift_leaves_claims_of_a_forgotten_text_deleted(
    world: World, by_peer: bool
) -> None:
    team = await world.project("team")
    ann = await world.agent("ann", project_id=team)
    text = await world.store(ann, TEXT, project_id=team)
    await derive_facts(world, ann, text)
    made = [one for one in await world.value(CELLS) if one != text.id]
    await restrict(world.context, made, actor="officer")
    if by_peer:
        await apply(world, signed_by(world, ann, tombstone(world, text)))
    else:
        await forget(world.context, ann, [text.id])
    assert await lift(world.context, made, actor="officer") == []


LONG_LOG = """
INSERT INTO ontology_proposals (id, graph_id, operation, status, payload, confidence, rationale,
    evidence, created_by, result, memory_ids, created_at, updated_at)
SELECT uuid_send(id), graph_id, 'add_claim_value', 'applied', '{}', 0, repeat('why ', 100), '[]',
    'api', json_build_object('entityId', id), ARRAY[uuid_send(id)], now(), now()
FROM graphs, (SELECT gen_random_uuid() AS id FROM generate_series(1, 2000)) AS made
"""
READ = """
SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables
WHERE relname = 'ontology_proposals'
"""


async def test_a_deletion_reads_only_the_operations_about_it(world: World) -> None:
    ann = await world.agent("ann")
    text = await world.store(ann, TEXT)
    await derive_facts(world, ann, text)
    await world.change(LONG_LOG)
    ids = [*await world.value(CELLS), *(n.to_bytes(16) for n in range(497))]

    async def rows_read(tx: Tx) -> int:
        before = await tx.fetchval(statement(READ))
        async with derived_memories.purging(tx, ids):
            await tombstones.purge(tx, ids, world.context.now())
        return int(await tx.fetchval(statement(READ)) - before)

    assert 0 < await world.db.transact(rows_read) < 100
    assert await tables_with(world, "alice") == []


LONG_RECALL_LOG = """
INSERT INTO recall_log (agent_id, query, memory_ids, scores, duration_ms, created_at, question_id)
SELECT id, 'why', ARRAY[id, md5(id)::bytea, sha256(id)], '{1,1,1}', 1, now(), id
FROM (SELECT uuid_send(gen_random_uuid()) AS id FROM generate_series(1, 2000)) AS made
"""


async def test_a_verification_reads_only_the_recalls_of_its_memories(world: World) -> None:
    await world.change(LONG_RECALL_LOG)
    read = statement(READ.replace("ontology_proposals", "recall_log"))

    async def rows_read(tx: Tx) -> int:
        before = await tx.fetchval(read)
        await scopes.count_references(tx, [n.to_bytes(16) for n in range(500)])
        return int(await tx.fetchval(read) - before)

    assert await world.db.transact(rows_read) == 0
