"""The labels that exist, with their counts."""

from __future__ import annotations

from typing import Any

import pytest

from node.contexts.tokens import count_tokens
from storage.model import ReadPolicy
from tests.support.file_histories import store_history
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


async def overview(edge: Edge, **fields: Any) -> dict[str, Any]:
    answer = await edge.post("/api/memories/overview", {"agent_id": "bob"} | fields)
    found: dict[str, Any] = answer.json()
    return found


async def fill(edge: Edge) -> None:
    project = await edge.world.project("team")
    for name in ("ann", "bob"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    versions = {"2018-01-01": {"Hours": "Six"}, "2020-01-01": {"Hours": "Ten", "Keys": "Two"}}
    await store_history(edge, "docs/gate.md@k3j5x2", versions, "ann")
    for draft in (
        {"agent_id": "ann", "type": "commit", "who": "Eve", "tags": ["ops", "urgent"]},
        {"agent_id": "bob", "sequence": "run-1", "tags": ["ops"]},
        {"agent_id": "ann", "tags": ["secret"], "visibility": "private"},
        {"agent_id": "bob", "tags": ["personal"], "user_id": "ada"},
    ):
        await edge.post("/api/memory/remember", draft | {"content": str(draft)})


async def test_an_overview_counts_what_the_agent_may_read(edge: Edge) -> None:
    await fill(edge)
    found = await overview(edge)
    assert found["text"].splitlines() == [
        "4 memories",
        "files: docs/gate.md (2)",
        "threads: run-1 (1)",
        "types: fact (3), commit (1)",
        "tags: ops (2), urgent (1)",
        "agents: ann (3), bob (1)",
        "speakers: Eve (1)",
    ]
    assert found["files"] == [{"name": "docs/gate.md", "memories": 2}]
    assert "personal" in (await overview(edge, user_id="ada"))["text"]


async def test_an_overview_takes_the_filters(edge: Edge) -> None:
    await fill(edge)
    then = await overview(edge, filters={"as_of": "2019-01-01"})
    assert (then["memories"], then["files"][0]["memories"]) == (1, 1)
    assert (await overview(edge, filters={"tags": ["ops"]}))["memories"] == 2


async def test_an_overview_leaves_out_other_repositories(edge: Edge) -> None:
    await edge.world.agent("bob")
    draft = {"agent_id": "bob", "content": "x", "tags": ["far"], "metadata": {"repository": "far"}}
    await edge.post("/api/memory/remember", draft)
    assert (await overview(edge, repository="far"))["memories"] == 1
    here = await overview(edge, repository="here", filters={"tags": ["far"]})
    assert here["hints"] == ["no such tag; there are none"]


@pytest.mark.parametrize(
    ("filters", "hints"),
    [
        ({"tags": ["urgnt"]}, ["no such tag; there are: urgent, ops"]),
        ({"tags": ["secret"]}, ["no such tag; there are: ops, urgent"]),
        ({"type": ["commits"]}, ["no such type; there are: commit, fact"]),
        ({"who": ["eve"]}, ["no such speaker; there are: Eve"]),
        ({"sequence": "gate.rst"}, ["no such file or thread; there are: docs/gate.md, run-1"]),
        (
            {"sequence": "gate.md", "as_of": "2010-01-01"},
            ["no such file or thread at that time; there are none"],
        ),
        ({"sequence": "gate.md", "tags": ["ops"]}, []),
    ],
)
async def test_a_value_that_does_not_exist_is_named(
    edge: Edge, filters: dict[str, Any], hints: list[str]
) -> None:
    await fill(edge)
    found = await overview(edge, filters=filters)
    assert (found["hints"], found["text"]) == (hints, "\n".join(["0 memories", *hints]))


async def test_the_rarer_labels_follow_on_further_pages(edge: Edge) -> None:
    await edge.world.agent("bob")
    drafts = [{"content": f"Note {n}", "tags": [f"t{n}"], "who": f"p{n % 9}"} for n in range(40)]
    await edge.post("/api/memory/remember/batch", {"agent_id": "bob", "memories": drafts})
    names = []
    cursor = None
    for _ in range(20):
        page = await overview(edge, max_tokens=100, cursor=cursor)
        assert count_tokens(page["text"]) <= 100
        names += [each["name"] for each in page["tags"] + page["speakers"]]
        if (cursor := page.get("nextCursor")) is None:
            break
    assert len({*names}) == len(names) == 49
