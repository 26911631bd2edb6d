"""Forgetting a user's memory takes its earlier versions along; other removals undo a correction."""

from __future__ import annotations

import pytest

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


async def chain(edge: Edge, **fields) -> list[str]:
    nantes = await store(edge, NANTES, **fields)
    graz = await store(edge, GRAZ, replaces=nantes, **fields)
    return [nantes, graz, await store(edge, OSLO, replaces=graz, tags=["new"], **fields)]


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
    assert (await tool_text(served, "forget", {"ids": [graz]})).endswith(f"again: {nantes}")


async def test_the_earlier_values_of_a_claim_go(edge: Edge) -> None:
    slot = {"entity": "Ada", "aspect": "home", "claim": "city"}
    for value in (NANTES, GRAZ):
        await apply(edge, ("set_claim_value", slot | {"value": value}), **ADA)
    (graz,) = await found(edge, **ADA)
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


async def test_an_edited_turn_takes_along_what_the_edit_dropped(edge: Edge) -> None:
    for city in ("Nantes", "Graz"):
        said = ["Hello there", "Hello, Ada", f"I live in {city}", f"{city} is lovely"]
        roles = ("user", "assistant") * 2
        messages = [{"role": role, "content": text} for role, text in zip(roles, said, strict=True)]
        done = await post(edge, "sessions/append", session="chat", messages=messages, **ADA)
    await post(edge, "memory/forget", ids=done["ids"], **ADA)
    assert await texts(edge) == ["Hello there", "Hello, Ada"]
