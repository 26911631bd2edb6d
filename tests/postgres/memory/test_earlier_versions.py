"""Forgetting a user's memory takes its earlier versions along; other removals undo a correction."""

from __future__ import annotations

import pytest

from node.memory.superseding import corrections
from storage.model import id_text
from tests.support.changing_facts import GRAZ, NANTES, found, post, store
from tests.support.commands import run
from tests.support.knowledge_calls import apply
from tests.support.mcp_calls import tool, tool_text
from tests.support.memory_calls import stored
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

OSLO = "Ada lives in Oslo"
ADA = {"user_id": "ada"}
CITY = {"entity": "Ada", "aspect": "home", "claim": "city"}


async def chain(edge: Edge, **fields) -> list[str]:
    nantes = await store(edge, NANTES, **fields)
    graz = await store(edge, GRAZ, replaces=nantes, **fields)
    return [nantes, graz, await store(edge, OSLO, replaces=graz, tags=["new"], **fields)]


async def set_city(edge: Edge, *values: str, **fields) -> list[str]:
    """Set the values in one request; their ids."""
    await apply(edge, *(("set_claim_value", CITY | {"value": each}) for each in values), **fields)
    rows = await edge.world.rows("SELECT id, content FROM memories")
    ids = {row["content"]: id_text(row["id"]) for row in rows}
    return [ids[each] for each in values]


async def cities(edge: Edge, **fields) -> list[str]:
    """The current values, which the rows and a recall must agree on."""
    rows = await edge.world.rows(
        "SELECT id, content FROM live_rows WHERE superseded_by IS NULL ORDER BY first_hlc"
    )
    assert await found(edge, **fields) == {id_text(row["id"]) for row in rows}
    return [row["content"] for row in rows]


async def texts(edge: Edge) -> list[str]:
    return [row["content"] for row in await stored(edge)]


async def test_by_id_the_whole_chain_goes(edge: Edge) -> None:
    ids = await chain(edge, **ADA)
    done = await post(edge, "memory/forget", id=ids[-1], **ADA)
    assert (sorted(done["forgotten"]), done["already"]) == (sorted(ids), [])
    assert "current_again" not in done
    assert await texts(edge) == []


async def test_later_versions_stay(edge: Edge) -> None:
    _, graz, _ = await chain(edge, **ADA)
    await tool(edge, "forget", {"ids": [graz]}, place="/mcp?user=ada")
    assert await texts(edge) == [OSLO]


@pytest.mark.parametrize("whose", [ADA, {"all_users": True}])
async def test_a_dry_run_counts_what_goes_and_a_hold_keeps_its_memory(edge: Edge, whose) -> None:
    nantes, _, _ = await chain(edge, **ADA)
    held = await edge.post("/api/holds", {"memories": [nantes], "ground": "law"})
    assert held.is_success, held.text
    given = {"filters": {"tags": ["new"]}, **whose}
    assert (await post(edge, "memory/forget", dry_run=True, **given))["count"] == 2
    assert (await post(edge, "memory/forget", **given))["count"] == 2
    assert await found(edge, include_superseded=True, **ADA) == set()
    assert [row["content"] for row in await edge.world.rows("SELECT * FROM memories")] == [NANTES]


async def test_a_correction_that_was_undone_takes_nothing_along(edge: Edge) -> None:
    _, graz, oslo = await chain(edge, **ADA)
    assert (await post(edge, "memory/delete", id=oslo, **ADA))["current_again"] == [graz]
    assert (await post(edge, "memory/forget", id=oslo, **ADA))["forgotten"] == [oslo]
    assert await found(edge, **ADA) == {graz}


async def test_forgetting_a_note_without_a_user_names_what_is_current_again(served: Edge) -> None:
    nantes, graz, _ = await chain(served)
    printed = (await run(served, "forget", "--tag", "new", "--yes")).stdout
    assert printed == f"forgotten  1\ncurrent again  {graz}\n"
    assert (await tool_text(served, "forget", {"ids": [graz]})).endswith(f"again: {nantes[:8]}")


async def test_the_earlier_values_of_a_claim_go(edge: Edge) -> None:
    _, graz = await set_city(edge, NANTES, GRAZ, **ADA)
    await post(edge, "memory/forget", id=graz, **ADA)
    assert await texts(edge) == []


async def test_the_claims_of_an_earlier_version_go(edge: Edge) -> None:
    replaced = []
    for text in (NANTES, GRAZ):
        claim = {"entity": "Ada", "aspect": "home", "claim_key": "city", "value": f"{text} now"}
        facts = {"claims": [claim], "apply": True}
        replaced = [await store(edge, text, facts=facts, replaces=replaced, tags=[text], **ADA)]
    assert len(await texts(edge)) == 4
    planned = await post(edge, "memory/forget", filters={"tags": [GRAZ]}, dry_run=True, **ADA)
    done = await post(edge, "memory/forget", ids=replaced, **ADA)
    assert (planned["count"], len(done["forgotten"]), await texts(edge)) == (4, 4, [])


async def edit_chat(edge: Edge) -> list[str]:
    """The ids of the two turns that an edit has put in the place of two others."""
    for city in ("Nantes", "Graz"):
        said = ["Hello there", "Hello, Ada", f"I live in {city}", f"{city} is lovely"]
        roles = ("user", "assistant") * 2
        messages = [{"role": role, "content": text} for role, text in zip(roles, said, strict=True)]
        done = await post(edge, "sessions/append", session="chat", messages=messages, **ADA)
    return done["ids"]


async def test_an_edited_turn_takes_along_what_the_edit_dropped(edge: Edge) -> None:
    await post(edge, "memory/forget", ids=await edit_chat(edge), **ADA)
    assert await texts(edge) == ["Hello there", "Hello, Ada"]


async def test_deleting_an_edited_turn_does_not_bring_back_what_was_dropped(edge: Edge) -> None:
    done = await post(edge, "memory/delete", ids=await edit_chat(edge), **ADA)
    assert "current_again" not in done
    context = await post(edge, "memory/recall", query="I live in Nantes", **ADA)
    assert not any("Nantes" in hit["content"] for hit in context["results"])


@pytest.mark.parametrize("whose", [{}, ADA])
@pytest.mark.parametrize("batches", [[[NANTES, GRAZ, OSLO]], [[NANTES], [GRAZ], [OSLO]]])
async def test_deleting_the_newest_value_of_a_claim_is_undone_by_recover(
    edge: Edge, whose, batches
) -> None:
    _, graz, oslo = [one for each in batches for one in await set_city(edge, *each, **whose)]
    assert (await post(edge, "memory/delete", id=oslo, **whose))["current_again"] == [graz]
    assert await cities(edge, **whose) == [GRAZ]
    await post(edge, "memory/recover", id=oslo, **whose)
    assert await cities(edge, **whose) == [OSLO]


async def test_deleting_a_value_in_the_middle_brings_nothing_back(edge: Edge) -> None:
    nantes, graz, oslo = await set_city(edge, NANTES, GRAZ, OSLO)
    assert "current_again" not in await post(edge, "memory/delete", id=graz)
    assert await cities(edge) == [OSLO]
    assert (await post(edge, "memory/forget", id=oslo))["current_again"] == [nantes]


async def test_a_restored_value_is_a_correction_too(edge: Edge) -> None:
    ids = []
    for year, value in enumerate((NANTES, GRAZ, OSLO), 2020):
        dated = CITY | {"value": value, "created_at": f"{year}-01-01T00:00:00Z"}
        await apply(edge, ("set_claim_value", dated))
        ids += await found(edge)
    nantes, graz, oslo = ids
    await apply(edge, ("restore_claim_version", {"attribute": nantes}))
    await corrections.review(edge.services.writing)
    assert await found(edge, as_of="2021-06-01") & {graz, oslo} == {graz}
    assert (await post(edge, "memory/delete", id=nantes))["current_again"] == [oslo]
    await post(edge, "memory/recover", id=nantes)
    await post(edge, "memory/delete", id=oslo)
    assert await cities(edge) == [NANTES]


async def test_archiving_a_value_leaves_the_claim_empty(edge: Edge) -> None:
    *_, oslo = await set_city(edge, NANTES, GRAZ, OSLO)
    await apply(edge, ("archive_claim_value", {"attribute": oslo}))
    await corrections.review(edge.services.writing)
    assert await cities(edge) == []


async def test_a_value_that_an_earlier_release_has_replaced_returns_too(edge: Edge) -> None:
    nantes, graz, oslo = await set_city(edge, NANTES, GRAZ, OSLO)
    await edge.world.rows("UPDATE memories SET corrects = NULL, replaced = false")
    await corrections.review(edge.services.writing)
    assert "current_again" not in await post(edge, "memory/delete", id=graz)
    assert (await post(edge, "memory/delete", id=oslo))["current_again"] == [nantes]
