"""What the erasure of a selection takes from a knowledge graph, and what it must leave."""

from __future__ import annotations

import pytest
import trio

from erasure import bundle, driver, legal_holds, requests, supplement
from node.memory.forget import recover, soft_delete
from node.memory.modify import Changes, modify
from node.privacy.certificate_page import verified_page
from storage.errors import NotFound
from storage.model import selection_of
from storage.rows.privacy.holds import HoldFacts
from tests.support.erasure_nodes import counts, request
from tests.support.erasure_scopes import CELLS, erase
from tests.support.memory import World, world
from tests.support.ontology import change
from tests.support.services import Edge, edge
from tests.support.tables import tables_with
from tests.support.text_facts import FACTS, HOME, LINK, TEXT, remember

pytestmark = pytest.mark.slow

__all__ = ["edge", "world"]


async def test_the_name_of_a_removed_entity_is_in_no_log(world: World) -> None:
    a1 = await world.agent("a1")
    await change(world, a1, "create_entity", name="Alice")
    await change(world, a1, "create_entity", name="Orbit")
    await change(world, a1, "create_entity", name="Lissy")
    await change(world, a1, "merge_entities", entity="Alice", sources=["Lissy"])
    link = await change(world, a1, "create_link", **LINK | {"target_entity": "Orbit"})
    await change(world, a1, "archive_link", link=link["dependencyId"], reason="Alice left")
    done = await erase(world, (await world.store(a1, TEXT)).id)
    assert await tables_with(world, "alice|lissy|she moved") == []
    assert await tables_with(world, "orbit") == ["entities", "ontology_proposals"]
    removed = counts(done.certificate)
    tiers = ("entities", "entity_aliases", "entity_dependencies", "ontology_proposals")
    assert [removed[f"pg.{tier}"] for tier in tiers] == [2, 1, 1, 5]


async def test_a_claim_that_was_not_selected_keeps_its_entity(world: World) -> None:
    a1 = await world.agent("a1")
    await change(world, a1, "set_claim_value", **HOME)
    await change(world, a1, "archive_aspect", entity="Alice", aspect="life")
    await erase(world, (await world.store(a1, TEXT)).id)
    assert await world.value("SELECT count(*) FROM entity_attributes") == 1


async def test_a_selected_text_takes_the_claims_that_were_made_of_it(edge: Edge) -> None:
    """As `mnemesh forget --evidence` asks for it."""
    stored = await remember(edge, facts=FACTS | {"apply": True})
    asked = {"memories": [stored["id"]]}
    erasure_id = (await edge.post("/api/erasures/selection", asked)).json()["erasure_id"]
    with trio.fail_after(60):
        await driver.drive(edge.world.services.erasure, erasure_id)
    assert (await edge.post("/api/erasures/selection", asked)).json()["erasure_id"] == erasure_id
    assert await tables_with(edge.world, "alice|bergen") == []


async def test_a_name_goes_when_the_hold_on_its_last_memory_ends(edge: Edge) -> None:
    world, ctx = edge.world, edge.world.services.erasure
    await remember(edge, facts=FACTS | {"apply": True})
    ids = await world.value(CELLS)
    await legal_holds.place(
        ctx, ids, HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
    )
    erasure_id = (await erase(world, *ids)).erasure_id or ""
    assert "entities" in await tables_with(world, "alice")
    await world.change("UPDATE erasure_holds SET released_at = now()")
    await supplement.remove_released(ctx, erasure_id)
    assert await tables_with(world, "alice|bergen|harbour") == []
    assert b"<h2>Done</h2>" in verified_page(await bundle.read_files(ctx, erasure_id))


async def test_a_deleted_memory_is_not_recovered_while_it_is_erased(world: World) -> None:
    """It would get a new id, which is not in the list."""
    a1 = await world.agent("a1")
    ids = ((await world.store(a1, TEXT)).id,)
    await soft_delete(world.context, a1, ids)
    await requests.intend(world.services.erasure, request(selection_of(ids), memories=ids))
    with pytest.raises(NotFound):
        await recover(world.context, a1, *ids)


async def test_modify_does_not_return_an_erased_memory_that_a_hold_keeps(world: World) -> None:
    a1 = await world.agent("a1")
    held = await world.store(a1, TEXT)
    facts = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
    await legal_holds.place(world.services.erasure, [held.id], facts)
    await erase(world, held.id)
    with pytest.raises(NotFound):
        await modify(world.context, a1, held.id, Changes(pinned=True))
