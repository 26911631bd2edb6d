"""Which agents, projects and memories a credential reaches, on every route and tool.

Alice and amy are agents of the project red, bob of blue. For each way in which a request can name
an agent, a project, a memory or a part of a knowledge graph a table has the answers; a route
or tool that names something in no known way fails. What a credential does not reach looks
the same whether it exists or not, in status and text.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Mapping
from typing import Any, Final

import pytest

from node.agentport import listener
from node.api.route import NDJSON
from node.http.openapi import ALL_ROUTES
from node.http.routes import ServedRoute
from node.mcp.catalog import TOOLS
from tests.support.credentials import CODES, CREDENTIALS, MEMORIES, answers, harbour, memories, say
from tests.support.mcp_calls import tool
from tests.support.port import Port, call, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres


AGENTS: Final = """
        alice amy bob nobody
all     yes   yes yes yes
alice   yes   403 403 403
red     yes   yes 403 403
bob     403   403 yes 403
"""
DESTINATIONS: Final = """
        red blue none
all     yes 403  404
alice   yes 403  403
red     yes 403  403
bob     403 yes  403
"""
"""Projects that a new memory names."""
PROJECTS: Final = """
        red blue none
all     yes yes  404
alice   yes 403  403
red     yes 403  403
bob     403 yes  403
"""
"""Projects that a filter names."""
GRAPHS: Final = """
        alice bob missing
all     yes   404 404
alice   yes   404 404
red     yes   404 404
bob     404   yes 404
"""
"""Entities, links and proposals by the agent of their graph."""
OF_A_GRAPH: Final = {"entity": "entityId", "link": "dependencyId", "proposal": "id"}
"""The fields that name them, and where the answer to a change has the id."""
ERASED: Final = """
        alice amy bob nobody red blue none
all     yes   yes yes yes    yes yes  yes
alice   yes   403 403 403    403 403  403
red     403   403 403 403    yes 403  403
bob     403   403 yes 403    403 403  403
"""
SELECTED: Final = """
        alice former amy bob missing
all     yes   yes    yes yes 404
alice   yes   yes    404 404 404
red     yes   404    yes 404 404
bob     404   404    404 yes 404
"""
"""Memories of any agent, by their project or agent alone."""
REPORTED: Final = """
        alice amy bob nobody
all     yes   yes yes yes
alice   yes   403 403 403
red     403   403 403 403
bob     403   403 yes 403
"""
OF_USERS: Final = """
        red blue none
all     yes yes  yes
alice   403 403  403
red     yes 403  403
bob     403 403  403
"""
"""Projects for which a user is erased, reported or exported."""

REQUIRED: Final[dict[str, dict[str, Any]]] = {
    "remember": {"content": "x"},
    "remember_batch": {"memories": [{"content": "x"}]},
    "import_memories": {"content": "x"},
    "check_import": {"content": "x"},
    "place_imported": {"memories": []},
    "modify": {"id": "0" * 32, "pinned": True},
    "settle_decision": {"id": "0" * 32, "replace": False},
    "recover": {"id": "0" * 32},
    "find": {"text": "x"},
    "diff": {"sequence": "x", "since": "2020-01-01"},
    "versions": {"id": "0" * 32},
    "get_many": {"ids": ["0" * 32]},
    "put_items": {"items": [{"namespace": ["a"], "key": "x", "value": {}}]},
    "refresh_items": {"namespaces": [["a"]]},
    "get_items": {"keys": [{"namespace": ["a"], "key": "x"}]},
    "delete_items": {"keys": [{"namespace": ["a"], "key": "x"}]},
    **{f"{verb}_session": {"session": "x"} for verb in ("start", "end", "get", "forget")},
    "forget_exchanges": {"ids": ["0" * 32], "user_id": "ann"},
    "append_turns": {"session": "x", "messages": [{"role": "user", "content": "x"}]},
    "watch": {"after": "999"},
    "get_entity": {"entity": "x"},
    "outline_entity": {"entity": "x", "aspect": "x", "group": "x"},
    "list_claims": {"entity": "x", "aspect": "x", "group": "x", "claim": "x", "version": "1"},
    "explain_claim": {"entity": "x", "aspect": "x", "group": "x", "claim": "x"},
    "list_links": {"entity": "x"},
    "expand_entity": {"entity": "x"},
    "expand_sessions": {"entity": "x"},
    "get_link": {"link": "0" * 32},
    "list_aliases": {"entity": "x"},
    "change_ontology": {
        "operation": "x",
        "payload": {"x": 1},
        "entity": "x",
        "alias": "x",
        "predicate": "claims",
        "content": "x",
        "source_path": "x",
        "attribute": "0" * 32,
        "sources": ["x"],
    },
    "extract_facts": {"source": "x"},
    "change_ontology_batch": {
        "operations": [{"operation": "x", "payload": {"x": 1}}],
        "proposals": [{"operation": "x", "payload": {"x": 1}}],
    },
    "erase": {"dry_run": True},
    "erase_agent": {"dry_run": True},
    "erase_selection": {"dry_run": True},
    "erase_user": {"user_id": "x", "dry_run": True},
    **{name: {"user_id": "x"} for name in ("report_user", "export_user", "export_user_records")},
    **{name: {"user_id": "x"} for name in ("collect_user", "copy_user")},
}
"""Fields that an operation needs beside the target; a watch behind an unknown delivery ends."""
WITHOUT_TARGET: Final = {
    *("list_agents", "list_projects", "list_erasures", "describe"),
    *("find_users", "locate_user"),  # see `test_officer_requests.py`
    *("search_subject", "report_subject"),  # see `test_data_subjects.py`
    "copy_matches",  # see `test_officer_reach.py`
    "erase_self",  # see `test_http_erasures.py`
    "retire_agent",  # see `test_retirement.py`
}
OF_AN_ERASURE: Final = {
    *("get_erasure", "erasure_certificate", "erasure_log", "erasure_page"),
    *("review_erasure", "erasure_evidence"),
}
"""Judged by the scope of the erasure; see `test_http_erasures.py`."""
OF_LINES: Final = {"import_memories", "check_import"}
"""The fields are those of a line."""
WITHOUT_A_MEMORY: Final = {"list", "settle_decision"}
"""The id is of a source, or needs a decision; for that see `test_pipeline.py`."""
WRITING: Final = {"remember", "remember_batch"}


LIKE: Final = {
    "search": "recall",
    "list_by_source": "list",
    "docs_page": "describe",
    **dict.fromkeys(("browse_entities", "list_pinned_entities"), "list_entities"),
    "browse_entity": "get_entity",
    **dict.fromkeys(
        ("list_aspects", "browse_aspects", "browse_groups", "browse_claims"), "outline_entity"
    ),
    **dict.fromkeys(
        ("browse_values", "claim_versions", "claim_version", "claim_evidence"), "list_claims"
    ),
    **dict.fromkeys(
        (
            "propose_change",
            "pin_entity",
            "unpin_entity",
            "add_alias",
            "remove_alias",
            "plan_merge",
            "add_assertion",
            "supersede_assertion",
            "archive_assertion",
            "link_assertion",
        ),
        "change_ontology",
    ),
    "propose_changes": "change_ontology_batch",
    **dict.fromkeys(
        (
            "erasure_closure",
            "erasure_proof",
            "erasure_head",
            "erasure_trust",
            "erasure_receipts",
            "erasure_addenda",
        ),
        "erasure_certificate",
    ),
}
"""Operations that have the fields, or some of the fields, of another."""


def judged_as(route: ServedRoute) -> str:
    return LIKE.get(route.operation.name, route.operation.name)


def ways(route: ServedRoute) -> dict[str, str]:
    """The fields by which a route names agents, projects and memories, with the table of each."""
    name = judged_as(route)
    if name in OF_LINES:
        return {"agent_id": AGENTS, "project": DESTINATIONS}
    fields = set(route.fields.__dataclass_fields__)  # type: ignore[attr-defined]
    if route.operation.reach == "exact":
        if "memories" in fields:
            return {"memories": SELECTED}
        if "user_id" in fields and "project" in fields:
            return {"agent_id": REPORTED, "project": OF_USERS}
        return {"scope": ERASED} if "scope" in fields else {"name": REPORTED}
    if name == "get_project":
        return {"name": PROJECTS}
    if name == "watch":
        fields.remove("about")  # there, it names subjects
    found = dict.fromkeys(fields & {"agent_id", "session_key", "name", "about", "agent"}, AGENTS)
    if "project" in fields:
        found["project"] = DESTINATIONS if name in WRITING else PROJECTS
    if "filters" in fields:
        found["filters.project"] = PROJECTS
    if "filters" in fields and name == "recall":
        found["filters.agent"] = AGENTS
    if name == "get_many":
        return found | {"ids": MEMORIES}
    if name == "expand_sessions":  # an entity that the caller cannot see has no sessions: not 404
        return found
    if not fields & {"alias_id", "sources"}:  # without these, every answer is 404
        found |= dict.fromkeys(fields & set(OF_A_GRAPH), GRAPHS)
    if name in WITHOUT_A_MEMORY:
        return found
    return found | ({"id": MEMORIES} if "id" in fields else {})


JUDGED: Final = [
    route
    for route in ALL_ROUTES
    if route.operation.reach != "node" and judged_as(route) not in WITHOUT_TARGET | OF_AN_ERASURE
]


async def graph_parts(edge: Edge) -> dict[str, dict[str, str]]:
    """Ids of entities, links and proposals, by the fields of requests and the names of `GRAPHS`."""
    found = {field: {"missing": "0" * 32} for field in OF_A_GRAPH}
    for agent in ("alice", "bob"):
        boat, harbour = f"the boat of {agent}", f"the harbour of {agent}"
        slot = {"entity": boat, "aspect": "x", "group_key": "x", "claim_key": "x"}
        link = {"source_entity": boat, "link_type": "uses", "target_entity": harbour}
        for field, operation, payload in (
            ("entity", "set_claim_value", slot | {"value": "x"}),
            ("link", "create_link", link),
            ("proposal", "create_entity", {"name": "the sea"}),
        ):
            change = {"operation": operation, "payload": payload, "propose": field == "proposal"}
            answer = await edge.post(
                "/api/ontology/operations/apply",
                change,
                token=edge.token("agent", {"agent": agent}),
            )
            assert answer.is_success, answer.text
            made = answer.json()
            found[field][agent] = (made["proposal"] | (made["result"] or {}))[OF_A_GRAPH[field]]
    return found


def test_every_route_for_bound_credentials_names_its_target() -> None:
    assert [route.path for route in JUDGED if not ways(route)] == []
    assert set(REQUIRED) <= {judged_as(route) for route in JUDGED}


def check(table: str, found: Mapping[tuple[str, str], tuple[str, str]], place: object) -> None:
    """Compare answers and their texts with a table; one that no table entry has counts as `yes`.

    A bound credential gets one text for each kind of refusal, whatever the target.
    """
    told = {key: answer if answer in table else "yes" for key, (answer, _) in found.items()}
    assert told == answers(table), place
    texts: dict[tuple[str, str], set[str]] = defaultdict(set)
    for (who, target), answer in told.items():
        if who != "all" and answer != "yes":
            texts[who, answer].add(found[who, target][1])
    assert {key: each for key, each in texts.items() if len(each) > 1} == {}, place


@pytest.mark.slow
@pytest.mark.parametrize(
    "table",
    [AGENTS, DESTINATIONS, PROJECTS, MEMORIES, SELECTED, GRAPHS, ERASED, REPORTED, OF_USERS],
)
async def test_a_credential_reaches_what_it_is_for_alone(edge: Edge, table: str) -> None:
    """For each route and each field that names something."""
    await harbour(edge)
    parts = await graph_parts(edge) if table is GRAPHS else {}
    for route in JUDGED:
        for field in [name for name, judge in ways(route).items() if judge is table]:
            place = f"{route.method} {route.path} {field}"
            listed = table in (MEMORIES, SELECTED)
            ids = await memories(edge, place) if listed else parts.get(field, {})
            found = {}
            for who, target in answers(table):
                named = ids.get(target, target)
                status, text = await ask(edge, route, who, field, named)
                found[who, target] = str(status), text.replace(named, "") if ids else text
            check(table, found, place)


async def ask(edge: Edge, route: ServedRoute, who: str, field: str, target: str) -> tuple[int, str]:
    """Status and body of a request that names a target; those of the item for a batch."""
    scope, acting = CREDENTIALS[who]
    operation = judged_as(route)
    given = dict(REQUIRED.get(operation, {}))
    if operation not in OF_LINES:
        given = {name: given[name] for name in given if hasattr(route.fields, name)}
    if field == "entity":
        given.pop("attribute", None)  # a missing claim is an answer of its own
    takes_agent = "agent_id" in ways(route) or operation in OF_LINES
    takes_agent = takes_agent and ways(route).get(field) is not OF_USERS
    if takes_agent and field not in ("agent_id", "session_key"):
        given["agent_id"] = acting
    if field == "session_key":
        given[field] = f"agent:{target}:1"
    elif field == "scope":
        kind = "project" if target in ("red", "blue", "none") else "agent"
        given[field] = {"kind": kind, "id": target}
    elif field.startswith("filters."):
        given["filters"] = {field.removeprefix("filters."): target}
        if operation == "modify":
            del given["id"]
        elif operation in ("recall", "context"):
            given["query"] = "x"
        elif hasattr(route.fields, "dry_run"):
            given["dry_run"] = True
    else:
        given[field] = [target] if field in ("ids", "memories") else target
    if operation == "recall":
        given |= {"query": "x"} if route.has_body else {"q": "x"}
    if route.path.endswith("by-source"):
        given["id"] = "x"
    path = re.sub(r"{(\w+)}", lambda found: given.pop(found[1], "0" * 32), route.path)
    role = "officer" if route.operation.reach == "exact" or operation == "list_users" else "agent"
    token = edge.token(role, scope, id=f"tok_{who}")
    if route.media == NDJSON:
        headers = {"Content-Type": NDJSON}
        line = json.dumps(given).encode()
        answer = await edge.request("POST", path, content=line, headers=headers, token=token)
    elif operation in OF_LINES:
        answer = await edge.post(path, {"lines": [given]}, token=token)
    elif route.has_body:
        answer = await edge.post(path, given, token=token)
    else:
        answer = await edge.request(route.method, path, params=given, token=token)
    if operation in OF_LINES | {"remember_batch"} and answer.status_code == 200:
        (item,) = answer.json()["results"]
        return item["status"], json.dumps(item)
    if field == "ids" and answer.status_code == 200 and answer.json()["missing"]:
        return 404, answer.text
    return answer.status_code, answer.text


ON_THE_PORT: Final = (
    ("remember", DESTINATIONS, lambda name: {"content": "x", "project": name}),
    ("recall", PROJECTS, lambda name: {"query": "x", "project": name}),
    ("recall", AGENTS, lambda name: {"query": "x", "filters": {"agent": [name]}}),
    ("get", MEMORIES, lambda name: {"id": name}),
)
"""The port runs the same operations as HTTP, so one for each kind of target is enough."""


@pytest.mark.slow
async def test_the_agent_port_judges_targets_as_http_does(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listener, "_same_user", lambda connection: False)
    await harbour(port.edge)
    hellos = {(who, target): await say(port, who, target) for who, target in answers(AGENTS)}
    check(AGENTS, hellos, "hello")
    ids = await memories(port.edge, "tea")
    for operation, table, fields_for in ON_THE_PORT:
        found = {}
        for who, target in answers(table):
            name = ids.get(target, target) if table is MEMORIES else target
            request = call(1, operation, **fields_for(name))
            found[who, target] = await say(port, who, CREDENTIALS[who][1], request)
        check(table, found, operation)


BY_TOOL: Final[dict[str, tuple[dict[str, Any], dict[str, str]]]] = {
    "remember": ({"content": "x"}, {"project": DESTINATIONS}),
    "remember_many": ({"memories": [{"content": "x"}]}, {"memories": DESTINATIONS}),
    "recall": ({"query": "x"}, {"project": PROJECTS}),
    "get_memory": ({"id": "0" * 32}, {"id": MEMORIES}),
    "context": ({"query": "x"}, {}),
    "profile": ({}, {}),
    "save_conversation": ({"session": "x", "messages": [{"role": "user", "content": "x"}]}, {}),
    "list_memories": ({}, {"project": PROJECTS}),
    "update_memory": ({"id": "0" * 32, "pinned": True}, {"id": MEMORIES}),
    "forget": ({"ids": ["0" * 32]}, {"ids": MEMORIES}),
    "knowledge": ({}, {}),
    "propose_fact": (dict.fromkeys(("entity", "aspect", "claim", "value"), "x"), {}),
    "memory_status": ({}, {}),
}
"""For each tool the arguments that it needs, and the table of each that names something."""
NAMING: Final = {"project", "memories", "id", "ids"}
"""Arguments of tools that name a project or a memory."""


@pytest.mark.slow
async def test_tools_for_models_judge_targets_as_http_does(edge: Edge) -> None:
    assert {each.name: set(each.fields) & NAMING for each in TOOLS} == {
        name: set(named) for name, (_, named) in BY_TOOL.items()
    }
    await harbour(edge)
    for name, (_, named) in BY_TOOL.items():
        for field, table in ({"agent": AGENTS} | named).items():
            ids = await memories(edge, name) if table is MEMORIES else {}
            found = {
                (who, target): await use(edge, name, who, field, ids.get(target, target))
                for who, target in answers(table)
            }
            check(table, found, f"{name} {field}")


async def use(edge: Edge, name: str, who: str, field: str, target: str) -> tuple[str, str]:
    """The answer of a tool for an agent, or for another target, and its text."""
    scope, agent = CREDENTIALS[who]
    given = dict(BY_TOOL[name][0])
    if field == "agent":
        agent = target
    elif field == "memories":
        given[field] = [{"content": "x", "project": target}]
    else:
        given[field] = [target] if field in ("ids", "memories") else target
    token = edge.token("agent", scope, id=f"tok_{who}")
    answer = await tool(edge, name, given, token=token, place=f"/mcp?agent={agent}")
    (answer,) = answer.get("results", [answer])
    return CODES.get(answer.get("code", ""), "yes"), answer.get("error", "")
