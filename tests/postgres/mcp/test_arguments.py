"""Tool calls as models send them, and answers of bounded size."""

from __future__ import annotations

import json
from typing import Any

import pytest

from node.mcp.catalog import HEADERS, TOOLS
from storage.text.entity_names import LINK_TYPES
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

BY_NAME = {each.name: each for each in TOOLS}


async def answer(edge: Edge, name: str, **arguments: Any) -> dict[str, Any]:
    params = {"name": name, "arguments": arguments}
    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
    return (await edge.post("/mcp", request, headers=HEADERS)).json()["result"]


async def fields(edge: Edge, name: str, **arguments: Any) -> dict[str, Any]:
    found = await answer(edge, name, **arguments)
    assert not found["isError"], found
    return found["structuredContent"]


async def pages(edge: Edge, name: str, **arguments: Any) -> list[dict[str, Any]]:
    found = [await fields(edge, name, **arguments)]
    while "next_cursor" in found[-1]:
        found.append(await fields(edge, name, **arguments, cursor=found[-1]["next_cursor"]))
    assert max(len(json.dumps(each, ensure_ascii=False).encode()) for each in found) < 80_000
    return found


@pytest.mark.parametrize("empty", ["", " ", None])
@pytest.mark.slow
async def test_empty_optional_arguments_are_absent(edge: Edge, empty: str | None) -> None:
    async def filled(name: str, **given: Any) -> dict[str, Any]:
        blank = {each: empty for each in BY_NAME[name].fields if each != "user_id"}
        return await fields(edge, name, **blank | given)

    tea = (await fields(edge, "remember", content="Ann likes tea", tags=["a"]))["id"]
    await filled("remember", content="Bob sails")
    await filled("remember_many", memories=[{"content": "Cleo rows", "created_at": empty}])
    await filled("propose_fact", entity="Annika", aspect="food", claim="drink", value="Likes tea")
    assert (await filled("recall", query="tea"))["memories"][0]["id"] == tea
    assert len((await filled("list_memories"))["memories"]) == 3
    changed = await filled("update_memory", id=tea, pinned=True)
    assert (changed["content"], changed["tags"]) == ("Ann likes tea", ["a"])
    assert (await filled("get_memory", id=tea))["pinned"]
    assert await filled("knowledge") == {"entities": []}
    assert (await filled("forget", ids=[tea]))["forgotten"] == [tea]


async def test_values_may_be_json_text(edge: Edge) -> None:
    stored = await fields(
        edge,
        "remember",
        content=4471,
        tags='["a", "b"]',
        importance="0.9",
        ttl_days="3",
        metadata="{'open': True}",
    )
    memory = await fields(edge, "get_memory", id=stored["id"], history="False")
    assert [memory[name] for name in ("content", "tags", "importance", "metadata")] == [
        *("4471", ["a", "b"], 0.9, {"open": True})
    ]
    many = await fields(edge, "remember_many", memories='[{"content": "Tea", "tags": "b, c"}]')
    assert many["results"][0]["tags"] == "b,c"
    found = await fields(edge, "recall", query="4471", limit="1", metadata='{"open": true}')
    assert [each["id"] for each in found["memories"]] == [stored["id"]]
    assert "tags" not in await fields(edge, "update_memory", id=stored["id"], tags="[]")
    assert (await fields(edge, "forget", ids=stored["id"]))["forgotten"] == [stored["id"]]


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"content": "x", "tags": '["a", '}, "tags is not valid JSON"),
        ({"content": "x", "agent_id": "other"}, "unknown field: agent_id"),
        ({"content": "x", "ttl_days": "soon"}, "ttl_days must be a positive integer"),
        ({"content": ""}, "content is required"),
    ],
)
async def test_what_cannot_be_read_is_named(edge: Edge, arguments: Any, text: str) -> None:
    found = await answer(edge, "remember", **arguments)
    assert found["isError"]
    assert text in found["structuredContent"]["error"]


def test_schemas_have_only_keywords_that_every_model_api_takes() -> None:
    def keywords(schema: dict[str, Any]) -> set[str]:
        inner = [*schema.get("properties", {}).values(), *filter(None, [schema.get("items")])]
        return set(schema).union(*map(keywords, inner))

    assert set().union(*(keywords(each.schema(any_user=True)) for each in TOOLS)) <= {
        *("type", "description", "default", "enum", "properties", "required"),
        *("items", "minItems", "maxItems", "minimum", "maximum"),
    }
    link = BY_NAME["remember"].schema()["properties"]["facts"]["properties"]["links"]["items"]
    assert link["properties"]["link_type"]["enum"] == [*LINK_TYPES]


async def test_entities_links_and_values_continue_with_a_cursor(edge: Edge) -> None:
    names = [f"Harbour {number}" for number in range(60)]
    links = [{"source_entity": "Fleet", "link_type": "uses", "target_entity": n} for n in names]
    claim = {"entity": "Fleet", "aspect": "size", "claim_key": "boats"}
    claims = [claim | {"value": f"The fleet has {number} boats"} for number in range(25)]
    facts = {"links": links, "claims": claims, "apply": True}
    stored = await edge.post("/api/memory/remember", {"content": "Our fleet", "facts": facts})
    assert stored.status_code < 300, stored.text

    listed = [each["name"] for page in await pages(edge, "knowledge") for each in page["entities"]]
    assert sorted(listed) == sorted(["Fleet", *names])
    found = await pages(edge, "knowledge", entity="Fleet")
    assert [len(page["dependencies"]) for page in found] == [50, 10]
    found = await pages(edge, "knowledge", entity="Fleet", aspect="size", claim="boats")
    assert [len(page["values"]) for page in found] == [20, 5]
    wrong = await answer(edge, "knowledge", cursor="values:20")
    assert "cursor must come from an earlier answer" in wrong["structuredContent"]["error"]


@pytest.mark.slow
async def test_a_long_text_and_a_long_history_continue_with_a_cursor(edge: Edge) -> None:
    text = " ".join(f"größe{number}" for number in range(9_000))
    memory = (await fields(edge, "remember", content="Short"))["id"]
    for number in range(21):
        await fields(edge, "update_memory", id=memory, content=f"Version {number}")
    changed = await fields(edge, "update_memory", id=memory, content=text)
    assert len(changed["content"]) < changed["characters"] == len(text)
    assert "".join(page["content"] for page in await pages(edge, "get_memory", id=memory)) == text
    found = await pages(edge, "get_memory", id=memory, history=True)
    assert [len(page["history"]) for page in found if "history" in page] == [20, 3]
