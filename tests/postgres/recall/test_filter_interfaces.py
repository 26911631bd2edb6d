"""Every interface offers every filter under the same name, and passes it on unchanged."""

from __future__ import annotations

import json
import re
from dataclasses import fields, replace
from typing import Any
from urllib.parse import urlencode

import pytest

import mnemesh
from node.cli.maps import memory_map
from node.search import recall as searching
from node.search.mesh.filter_pairs import read_filters, write_filters
from node.search.operations.recall import HitFilters, OwnFilters
from ops.clients import typescript
from storage.filters import NO_FILTERS, Filters, arguments
from storage.rows.memory import memory_lists
from tests.support.a2a_calls import task
from tests.support.commands import done
from tests.support.filter_examples import AS_JSON, EXAMPLES
from tests.support.mcp_calls import tool
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres

NAMES = [field.name for field in fields(HitFilters)]
OWN_NAMES = [field.name for field in fields(OwnFilters)]
AS_TEXT = {
    name: each if isinstance(each, str) else json.dumps(each) for name, each in AS_JSON.items()
}
CALLERS_PLACE = {"repository", "unassigned"}
"""Fields of `Filters` that say where the caller works. A request has them beside its filters."""


def flag(name: str) -> str:
    """`--agent` names the agent that a command acts for, so that filter has another flag."""
    return "--by" if name == "agent" else f"--{name.replace('_', '-')}"


def options(names: list[str]) -> list[str]:
    return [
        flag(name) if EXAMPLES[name] is True else f"{flag(name)}={AS_TEXT[name]}" for name in names
    ]


@pytest.fixture
def received(monkeypatch) -> list[Filters]:
    """The filters that reach a search, or the SQL of a list."""
    seen: list[Filters] = []
    recall = searching.recall

    async def watched_recall(context: Any, query: Any, **more: Any) -> Any:
        seen.append(query.filters)
        return await recall(context, query, **more)

    def watched_arguments(filters: Filters) -> dict[str, Any]:
        seen.append(filters)
        return arguments(filters)

    monkeypatch.setattr(searching, "recall", watched_recall)
    monkeypatch.setattr(memory_lists, "arguments", watched_arguments)
    return seen


@pytest.fixture
async def expected(served: Edge, received: list[Filters]) -> Filters:
    """What a recall over HTTP makes of the examples."""
    await done(served, "project", "create", "kitchen", "--share")
    answer = await served.post(
        "/api/memory/recall", {"query": "soup", "filters": AS_JSON, "reach": "local"}
    )
    assert answer.status_code == 200, answer.text
    filters = received[-1]
    received.clear()
    return filters


async def test_the_examples_set_every_filter(expected: Filters) -> None:
    assert set(EXAMPLES) == set(NAMES)
    names = [field.name for field in fields(Filters)]
    unset = {name for name in names if getattr(expected, name) == getattr(NO_FILTERS, name)}
    assert unset == CALLERS_PLACE


@pytest.mark.slow
async def test_every_interface_passes_on_every_filter(
    served: Edge, port: Port, expected: Filters, received: list[Filters]
) -> None:
    body = {"query": "soup", "filters": AS_JSON}
    filters = mnemesh.filters(**EXAMPLES)
    async with port.client() as client:
        calls = {
            "HTTP search": lambda: served.get(f"/api/memory/search?q=soup&{urlencode(AS_TEXT)}"),
            "HTTP list": lambda: served.get(f"/api/memories?{urlencode(AS_TEXT)}"),
            "HTTP context": lambda: served.post("/api/context", body),
            "A2A recall": lambda: task(served, "recall", body),
            "MCP recall": lambda: tool(served, "recall", {"query": "soup", **AS_JSON}),
            "MCP list": lambda: tool(served, "list_memories", AS_JSON),
            "MCP context": lambda: tool(served, "context", body),
            "Python recall": lambda: client.recall("soup", filters=filters),
            "Python list": lambda: client.list(filters),
            "Python context": lambda: client.context("soup", filters=filters),
            "Python api": lambda: client.api.list(**EXAMPLES),
            "CLI recall": lambda: done(served, "recall", "soup", *options(NAMES)),
            "CLI list": lambda: done(served, "list", *options(NAMES)),
            "CLI context": lambda: done(served, "context", "soup", *options(NAMES)),
        }
        for interface, call in calls.items():
            received.clear()
            answer = await call()
            assert expected in received, (interface, answer)


async def test_a_context_takes_filters_as_models_write_them(served: Edge) -> None:
    await done(served, "remember", "The soup needs salt", "--tag", "kitchen")
    await done(served, "remember", "The soup costs four euros")
    loose = json.dumps({"tags": "kitchen", "who": "", "since": None, "pinned": "false"})
    found = await tool(served, "context", {"query": "soup", "filters": loose})
    assert "salt" in found["text"]
    assert "euros" not in found["text"]
    refused = await tool(served, "context", {"query": "soup", "filters": {"colour": "red"}})
    assert "colour" in refused["error"]


@pytest.mark.parametrize("option", ["--who", "--tag", "--type"])
async def test_a_value_with_a_comma_selects_the_same_in_every_command(
    served: Edge, option: str
) -> None:
    condition = (option, "smith, ann")
    wanted = await done(served, "remember", "The soup needs salt", *condition)
    other = await done(served, "remember", "The soup costs four euros", option, "ann")
    for command in (["list"], ["recall", "soup"]):
        printed = json.dumps(await done(served, *command, *condition))
        assert wanted["id"] in printed, command
        assert other["id"] not in printed, command
    await done(served, "forget", "--yes", *condition)
    assert [each["id"] for each in (await done(served, "list"))["memories"]] == [other["id"]]


async def test_a_model_finds_a_speaker_whose_name_has_a_comma(served: Edge) -> None:
    wanted = await done(served, "remember", "The soup needs salt", "--who", "Doe, Jo")
    await done(served, "remember", "The soup costs four euros", "--who", "Doe")
    for name, more in (("recall", {"query": "soup"}), ("list_memories", {})):
        found = await tool(served, name, {"who": "Doe, Jo", **more})
        assert [each["id"] for each in found["memories"]] == [wanted["id"]]


async def test_a_list_does_not_split_a_value_that_no_memory_has(served: Edge) -> None:
    for kind in ("fact", "task", "decision"):
        await done(served, "remember", f"A {kind} about soup", "--type", kind)
    assert (await done(served, "list", "--type", "fact,task"))["memories"] == []
    listed = await done(served, "list", "--type", "fact", "--type", "task")
    assert {each["type"] for each in listed["memories"]} == {"fact", "task"}


async def test_a_name_may_start_like_a_json_array(served: Edge) -> None:
    wanted = await done(served, "remember", "The soup needs salt", "--who", '["chef')
    listed = await done(served, "list", "--who", '["chef')
    assert [each["id"] for each in listed["memories"]] == [wanted["id"]]


@pytest.mark.parametrize(
    ("given", "found"),
    [
        ({"tags": {"$in": ["docs", "faq"]}}, {"boiler", "kettle"}),
        ({"tags": {"$all": ["docs", "old"]}}, {"boiler"}),
        ({"tags": {"$in": ["docs", "faq"], "$nin": ["old"]}}, {"kettle"}),
        ({"tags": {"$ne": "docs"}}, {"kettle", "oven"}),
        ({"type": {"$nin": ["fact"]}}, {"oven"}),
        ({"who": {"$ne": "Doe, Jo"}}, {"boiler", "oven"}),
        ({"agent": {"$nin": ["default"]}}, set()),
        ({"any_tags": ["old", "faq"], "not_who": ["Doe, Jo"]}, {"boiler"}),
        ({"metadata": {"floor": {"$in": [1, "2"]}}}, {"boiler"}),
        ({"metadata": {"floor": {"$nin": [1]}}}, {"kettle", "oven"}),
    ],
)
async def test_not_and_one_of_select_the_same_in_every_interface(
    served: Edge, port: Port, given: dict[str, Any], found: set[str]
) -> None:
    for text, labels in {
        "boiler": {"tags": ["docs", "old"], "metadata": {"floor": 1}},
        "kettle": {"tags": ["faq"], "who": "Doe, Jo", "metadata": {"floor": 2}},
        "oven": {"type": "task"},
    }.items():
        await served.post("/api/memory/remember", {"content": f"serviced {text}", **labels})
    query = urlencode({name: json.dumps(value) for name, value in given.items()})
    async with port.client() as client:
        answers = {
            "Python recall": await client.recall("serviced", filters=given),
            "Python list": await client.list(given),
            "HTTP list": (await served.get(f"/api/memories?{query}")).json(),
            "MCP recall": await tool(served, "recall", {"query": "serviced", **given}),
            "MCP list": await tool(served, "list_memories", given),
        }
    for interface, answer in answers.items():
        assert {*re.findall(r"serviced (\w+)", repr(answer))} == found, interface


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"tags": {"$regex": "d"}}, "the known ones are $eq, $in, $ne, $nin, $all"),
        ({"tags": {"docs": True}}, "the known ones are"),
        ({"tags": {}}, "tags has no operator"),
        ({"type": {"$in": []}}, "needs at least one value"),
        ({"tags": {"$nin": ["a"]}, "not_tags": ["b"]}, "repeats the filter not_tags"),
        ({"metadata": {"floor": {"$like": 1}}}, "$lte, $in, $nin"),
        ({"metadata": {"floor": {"$in": 1}}}, "needs a list after $in"),
    ],
)
async def test_an_operator_that_cannot_work_is_refused(
    served: Edge, given: dict[str, Any], error: str
) -> None:
    answer = await served.post("/api/memory/recall", {"query": "soup", "filters": given})
    assert answer.status_code == 400
    assert error in answer.json()["error"]


async def test_other_nodes_get_every_filter(expected: Filters) -> None:
    """They answer with the shared memories of one project, and so need neither condition."""
    sent = replace(expected, projects=frozenset(), visibility=None)
    assert read_filters(write_filters(expected)) == sent


@pytest.mark.parametrize("command", ["delete", "forget"])
async def test_a_deletion_takes_every_filter_for_own_memories(
    served: Edge, expected: Filters, received: list[Filters], command: str
) -> None:
    await done(served, command, "--dry-run", *options(OWN_NAMES))
    of_hits = dict.fromkeys(("agents", "not_agents", "kinds"), frozenset())
    assert set(received) == {replace(expected, **of_hits, as_of=None)}


def test_the_map_has_every_filter_for_own_memories() -> None:
    flags = {each for option in memory_map.params for each in option.opts}
    assert flags >= set(map(flag, OWN_NAMES))


@pytest.mark.slow
def test_typescript_declares_every_filter() -> None:
    source = typescript.sources()["types.ts"]
    wanted = {"HitFilters": NAMES, "ListFields": NAMES, "OwnFilters": OWN_NAMES}
    for interface, names in wanted.items():
        (members,) = re.findall(rf"^export interface {interface} {{(.*?)^}}", source, re.M | re.S)
        assert set(re.findall(r"^  (\w+)\?:", members, re.M)) >= set(names), interface
