"""A model looks around, and names memories by their short ids."""

from __future__ import annotations

from typing import Any, Final

import pytest

from storage.model import ReadPolicy, id_text
from tests.support.file_histories import store_history
from tests.support.mcp_calls import tool, tool_text
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

BOB: Final = "/mcp?agent=bob"
HISTORY: Final = {
    "2018-01-01": {"Hours": "The gate opens at six.", "Keys": "The porter has two."},
    "2020-01-01": {"Hours": "The gate opens at ten.", "Keys": "The porter has two."},
}


async def said(edge: Edge, name: str, **arguments: Any) -> str:
    return await tool_text(edge, name, arguments, place=BOB)


async def note(edge: Edge, agent: str, text: str, **fields: Any) -> str:
    answer = await edge.post("/api/memory/remember", {"agent_id": agent, "content": text} | fields)
    memory_id: str = answer.json()["id"]
    return memory_id


@pytest.fixture
async def short(edge: Edge) -> list[str]:
    """The short ids of both wordings of a colleague's section, and of another section."""
    project = await edge.world.project("team")
    for name in ("ann", "bob"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    ids = await store_history(edge, "docs/gate.md@k3j5x2", HISTORY, "ann")
    return [each[:8] for each in (*ids["Hours"], *ids["Keys"])]


async def test_a_file_is_listed_without_repeating_its_labels(edge: Edge, short: list[str]) -> None:
    text = await said(edge, "list_memories", sequence="gate.md", as_of="2019-01-01", show="brief")
    assert text.splitlines() == [
        "all: from ann, docs/gate.md",
        "1. Hours: The gate opens at six.",
        f"   (2018-01-01, replaced on 2020-01-01; id {short[0]})",
        "2. Keys: The porter has two.",
        f"   (2018-01-01; id {short[2]})",
    ]


async def test_the_list_has_an_overview_a_search_a_diff_and_news(
    edge: Edge, short: list[str]
) -> None:
    async def view(**arguments: Any) -> str:
        return await said(edge, "list_memories", limit=20, **arguments)

    assert "files: docs/gate.md (2)" in await view(show="overview", agent="ann")
    assert await view(exact="AT SIX", include_superseded=True) == (
        f"docs/gate.md > Hours (2018-01-01 until 2020-01-01; id {short[0]})\n"
        "  The gate opens at six."
    )
    assert await view(show="diff", sequence="gate.md", since="2019-01-01") == (
        f"changed Hours (2020-01-01; id {short[1]})\n"
        "  - The gate opens at six.\n  + The gate opens at ten."
    )
    assert f"id {short[1]})" in await view(show="news")
    assert await view(show="news") == "nothing new"
    assert (await view(contains="porter keys")).startswith("1. Keys")
    (entry,) = (await tool(edge, "list_memories", {"exact": "porter"}, place=BOB))["entries"]
    assert len(entry["id"]) == 36


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"show": "all"}, "show must be"),
        ({"show": "news", "exact": "x"}, "exact cannot be combined with show=news"),
        ({"show": "diff", "sequence": "x"}, "since is required"),
        ({"show": "diff", "tags": ["x"]}, "tags cannot be combined with show=diff"),
        ({"include_superseded": True}, "include_superseded needs exact"),
        ({"max_tokens": 5}, "max_tokens must be"),
        ({"exact": "x", "cursor": "x"}, "cursor"),
    ],
)
async def test_a_wrong_combination_is_named(
    edge: Edge, arguments: dict[str, Any], error: str
) -> None:
    assert (await tool(edge, "list_memories", arguments))["error"].startswith(error)


async def test_a_mistyped_filter_names_what_exists(edge: Edge, short: list[str]) -> None:
    hint = "no such file or thread; there are: docs/gate.md"
    assert await said(edge, "list_memories", sequence="gates.md") == f"no memories\n{hint}"
    assert (await said(edge, "recall", query="gate", sequence="gates.md")).endswith(f"\n{hint}")
    assert (await said(edge, "list_memories", exact="gate", type="facts")).endswith("are: fact")


async def test_an_old_wording_is_marked_and_leads_to_its_versions(
    edge: Edge, short: list[str]
) -> None:
    text = await said(edge, "get_memory", id=short[0], history=True)
    assert f"replaced on 2020-01-01; id {short[0]})" in text
    assert f'"superseded_by": "{short[1]}"' in text
    assert text.partition("oldest first:\n")[2].splitlines()[:4] == [
        f"Hours (2018-01-01 until 2020-01-01; id {short[0]})",
        "  The gate opens at six.",
        f"Hours (2020-01-01; id {short[1]})",
        "  The gate opens at ten.",
    ]


async def test_many_versions_go_on_with_a_cursor(edge: Edge) -> None:
    versions = {f"{year}-01-01": {"Hours": f"It opens in {year}."} for year in range(2010, 2020)}
    ids = (await store_history(edge, "docs/gate.md@k3j5x2", versions))["Hours"]
    given: dict[str, Any] = {"id": ids[3], "history": True, "max_tokens": 300, "cursor": None}
    heard = []
    for _ in ids:
        page = await tool(edge, "get_memory", given)
        heard += [each["id"] for each in page.get("versions", ())]
        given["cursor"] = page.get("next_cursor")
        if given["cursor"] is None:
            break
    assert heard == ids


async def test_every_tool_takes_a_short_id(edge: Edge, short: list[str]) -> None:
    assert f"- [{short[1]}] " in await said(edge, "context", query="When does the gate open?")
    stored = await said(edge, "remember", content="It opens at noon.", replaces=[short[1]])
    own = stored.splitlines()[0].removeprefix("stored: ")
    assert len(own) == 8
    assert f"replaced {short[1]} from ann" in stored
    items = [{"content": "There are three keys.", "replaces": [short[2].upper()]}]
    assert f"replaced {short[2]}" in await said(edge, "remember_many", memories=items)
    assert f"id {own})" in await said(edge, "update_memory", id=own, pinned=True)

    whole = (await tool(edge, "get_memory", {"id": own}, place=BOB))["id"]
    fact = {"entity": "Gate", "aspect": "hours", "claim": "opens", "value": "at noon"}
    evidence = f"commit deadbeef and {own}"
    made = await tool(edge, "propose_fact", fact | {"evidence": evidence}, place=BOB)
    path = f"/api/ontology/proposals/{made['proposal']}"
    (quote,) = (await edge.get(path, params={"agent_id": "bob"})).json()["evidence"]
    assert quote == {"quote": f"commit deadbeef and {whole}", "memory_id": whole}

    await edge.post(f"{path}/apply", {"agent_id": "bob"})
    claim = (await said(edge, "knowledge", entity="Gate")).rpartition("(claim ")[2][:-1]
    assert len(claim) == 8
    later = await tool(edge, "propose_fact", fact | {"value": "late", "replaces": claim}, place=BOB)
    path = f"/api/ontology/proposals/{later['proposal']}/apply"
    assert (await edge.post(path, {"agent_id": "bob"})).status_code == 200
    assert (await tool(edge, "forget", {"ids": own}, place=BOB))["forgotten"][0] == whole


async def namesake(edge: Edge, of: str, agent: str, **fields: Any) -> str:
    """Store a memory whose id starts like another one."""
    made = (await note(edge, agent, f"A namesake of {agent}", **fields)).replace("-", "")
    renamed = of[:8] + made[8:]
    for table in ("embeddings", "memory_jobs"):
        await edge.world.change(f"DELETE FROM {table} WHERE memory_id = decode('{made}', 'hex')")
    await edge.world.change(
        f"UPDATE memories SET id = decode('{renamed}', 'hex') WHERE id = decode('{made}', 'hex')"
    )
    return id_text(bytes.fromhex(renamed))


async def test_a_short_id_stands_only_for_what_the_caller_may_read(
    edge: Edge, short: list[str]
) -> None:
    own = await note(edge, "bob", "The budget is tight")
    hidden = await note(edge, "ann", "Doubts", visibility="private")
    assert await said(edge, "get_memory", id=hidden[:8]) == "not_found: memory not found"
    await namesake(edge, own, "ann", visibility="private")
    assert "budget" in await said(edge, "get_memory", id=own[:8])
    other = await namesake(edge, own, "bob", type="task")
    refused = await said(edge, "forget", ids=[own[:8]])
    assert refused.startswith(f"invalid: several ids start with {own[:8]}; use one of these: ")
    assert own in refused
    assert f"{other} (" in refused
    assert "budget" in await said(edge, "get_memory", id=own)
