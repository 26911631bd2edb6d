"""A user with data of every kind, and requests for it that are generated from field names."""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

import httpx

from node.api.inputs import parse
from node.api.operation import Operation
from node.api.route import NDJSON
from storage.errors import InvalidInput
from tests.support.a2a_calls import task
from tests.support.services import Edge

OWNER: Final = "ada@example.org"
OTHER: Final = "Ada@example.org"
"""Differs only in case: ids are opaque."""
SECRET: Final = "xylophone"
"""In every text of the owner, and in no request of anybody else."""
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_SLOT: Final = {"entity": "Harbour", "aspect": "fees", "group_key": "berth", "claim_key": "price"}
_KEY: Final = {"namespace": ["prefs"], "key": "drink"}
_LIMITS: Final = ("remember", "recall", "forget", "modify", "batchForget", "admin")


@dataclass(frozen=True)
class Seeded:
    """What somebody may know of the owner's data."""

    values: Mapping[str, list[Any]]
    """For the name of an input field, values that select the owner's data."""
    ids: frozenset[str]

    def leaks(self, request: object, response: str) -> set[str]:
        """The owner's data in a response, apart from the ids that the request had."""
        (given,) = self.values["entities"]  # a session repeats the checkpoint that it was given
        response = response.replace(f'"checkpoint":{json.dumps(given)}', "")
        found = (set(_UUID.findall(response)) & self.ids) - set(_UUID.findall(str(request)))
        return found | ({SECRET} if SECRET in response.lower() else set())

    def requests(
        self, required: Iterable[str], optional: Iterable[str]
    ) -> Iterator[dict[str, Any]]:
        """The required fields alone, then with each other value of a field."""
        needed = [*required]
        unknown = [name for name in needed if name not in self.values]
        assert not unknown, f"`seed` needs values for the fields {unknown}"
        least = {name: self.values[name][0] for name in needed}
        yield least
        for name in (*needed, *optional):
            for value in self.values.get(name, ())[name in needed :]:
                yield least | {name: value}

    def inputs(self, operation: Operation[Any, Any]) -> list[dict[str, Any]]:
        """The `requests` that are valid inputs of an operation; there must be some."""
        fields = dataclasses.fields(operation.input_type)
        names = {each.name for each in fields}
        required = [each.name for each in fields if each.default is each.default_factory]
        valid = []
        for given in self.requests(required, sorted(names - {*required})):
            fitted = _completed(given, names)
            try:
                parse(operation.input_type, _as_parsed(operation, fitted))
            except InvalidInput:
                continue
            valid.append(fitted)
        assert valid, f"`seed` has no valid values for {operation.name}"
        return valid


def _completed(given: dict[str, Any], names: set[str]) -> dict[str, Any]:
    """The request, with what operations need besides a selection in order to do anything."""
    if "add_tags" in names and given.keys() & {"id", "filters"}:
        given = given | {"add_tags": ["touched"]}
    if "replaces" in given and "content" in names:
        given = given | {"content": "Something newer"}
    return given


def _as_parsed(operation: Operation[Any, Any], given: dict[str, Any]) -> dict[str, Any]:
    if operation.route is not None and operation.route.media == NDJSON:
        return given | {"lines": dict(enumerate(given["lines"], 1))}
    return given


async def over_http(
    edge: Edge, operation: Operation[Any, Any], given: Mapping[str, Any], token: str | None = None
) -> httpx.Response:
    """Send an input to the route of its operation."""
    route, fields = operation.route, dict(given)
    assert route is not None
    path = re.sub(r"{(\w+)}", lambda found: str(fields.pop(found[1])), route.path)
    if route.media == NDJSON:
        user = {"to_user": fields["user_id"]} if "user_id" in fields else {}
        body = "\n".join(json.dumps(line | user) for line in fields["lines"])
        headers = {"Content-Type": NDJSON}
        return await edge.request("POST", path, content=body, headers=headers, token=token)
    if route.method == "POST":
        return await edge.post(path, fields, token=token)
    texts = {name: json.dumps(v) if isinstance(v, dict) else v for name, v in fields.items()}
    return await edge.request(route.method, path, params=texts, token=token)


async def rows_of_owner(edge: Edge) -> list[str]:
    """Every row of the owner's memories, histories, tasks and knowledge graphs, as text."""
    world = edge.world
    columns = await world.rows(
        "SELECT c.table_name::text AS name, c.column_name::text AS key"
        " FROM information_schema.columns c JOIN pg_tables t"
        " ON (t.schemaname, t.tablename) = (c.table_schema, c.table_name)"
        " WHERE c.table_schema = 'public' AND c.column_name IN ('user_id', 'graph_id')"
    )
    own = f"user_id = '{OWNER}'"
    conditions = {
        "user_id": own,
        "graph_id": f"graph_id IN (SELECT graph_id FROM graphs WHERE {own})",
    }
    parts = [
        f"SELECT t::text AS row FROM {each['name']} t WHERE {conditions[each['key']]}"
        for each in columns
    ]
    return sorted(each["row"] for each in await world.rows(" UNION ALL ".join(parts)))


async def seed(edge: Edge) -> Seeded:
    """Store the owner's data for the node's own agent, which is in a project."""
    edge.configure(
        auth={"rate_limits": {name: {"max": 1_000_000} for name in _LIMITS}},
        pipeline={"enabled": True},
        telemetry={"recall_qa_enabled": True},
        network={"port": 0},
    )
    services = edge.services
    await services.workers.pipeline.tick()
    edge.world.pass_time(seconds=1)
    texts: list[str] = []

    async def ask(method: str, path: str, **fields: Any) -> Any:
        given = {"json" if method == "POST" else "params": fields | {"user_id": OWNER}}
        response = await edge.request(method, path, **given)
        assert response.status_code < 300, response.text
        texts.append(response.text)
        return response.json()

    async def remember(content: str, **fields: Any) -> Any:
        return await ask("POST", "/api/memory/remember", content=f"{SECRET} {content}", **fields)

    def change(operation: str, **payload: Any) -> dict[str, Any]:
        return {"operation": operation, "payload": payload, "evidence": [{"quote": SECRET}]}

    async def apply(operation: str, **payload: Any) -> Any:
        return await ask("POST", "/api/ontology/operations/apply", **change(operation, **payload))

    assert (await edge.post("/api/projects", {"name": "red"})).is_success
    assert (await edge.post("/api/agents", {"name": "default", "project": "red"})).is_success
    await apply("create_entity", name="Harbour", description=SECRET)
    await apply("create_entity", name="Harbor", description=SECRET)
    labels = {"tags": ["home"], "who": "Adele", "scope": "flat", "metadata": {"floor": 2}}
    source = {"source_type": "file", "source_id": "a.md", "idempotency_key": "k"}
    plain = await remember("The Harbour uses PostgreSQL.", **labels, **source)
    shared = await remember("The Harbour is windy", visibility="global", pinned=True)
    await remember("hurts, so I avoid loud music")  # a standing statement, for the profile
    await remember("The rent of the flat is 900")
    corrected = await remember("The rent of the flat is 950")
    await services.workers.pipeline.tick()
    deleted, forgotten = await remember("was deleted"), await remember("was forgotten")
    await ask("POST", "/api/memory/delete", id=deleted["id"])
    await ask("POST", "/api/memory/forget", id=forgotten["id"], reason=SECRET)
    said = [{"role": "user", "content": f"{SECRET} at the Harbour"}] * 2
    await ask("POST", "/api/memory/remember", messages=said, sequence="talk", position=0)
    await ask("POST", "/api/sessions/append", session="trip", messages=said)
    await ask("POST", "/api/sessions/end", session="trip", summary=f"A {SECRET} Harbour")
    inner = {"namespace": ["prefs", SECRET], "key": "k", "value": {"likes": SECRET}}
    item = _KEY | {"value": {"likes": SECRET}, "ttl_seconds": 900}
    await ask("POST", "/api/items/put", items=[item, inner])
    ends = {"source_entity": "Harbour", "link_type": "uses", "target_entity": SECRET}
    link = (await apply("create_link", **ends, reason=SECRET))["result"]["dependencyId"]
    await apply("add_claim_value", **_SLOT, value=f"The {SECRET} is enabled")
    await apply("add_claim_value", **_SLOT, value=f"The {SECRET} is disabled")
    await apply("add_claim_value", **_SLOT | {"kind": "constraint"}, value=f"No {SECRET}")
    await ask("POST", "/api/knowledge/entities/Harbour/pin")
    alias = await ask("POST", "/api/ontology/entities/Harbour/aliases", alias=f"{SECRET} port")
    for value in ("red", "blue"):
        proposed = change("set_claim_value", **_SLOT, value=f"{value} {SECRET}")
        proposal = await ask("POST", "/api/ontology/proposals", **proposed)
    quote = {"predicate": "believes", "content": SECRET, "speaker": "Adele", "source_path": "a.md"}
    await ask("POST", "/api/ontology/assertions", entity="Harbour", **quote)
    (assertion,) = (await ask("GET", "/api/ontology/assertions"))["items"]
    (contradiction, *_) = (await ask("GET", "/api/ontology/contradictions"))["items"]
    path = {"entity": "Harbour", "aspect": "fees", "group": "berth", "claim": "price"}
    (claim, *_) = (await ask("GET", "/api/ontology/claims/versions", **path))["items"]
    entities = (await ask("GET", "/api/knowledge/entities"))["items"]
    harbour = next(each["entity"]["id"] for each in entities if each["entity"]["name"] == "Harbour")
    await ask("POST", "/api/memory/recall", query=f"the {SECRET} of the Harbour")
    await ask("GET", "/api/memories")
    await services.recall_log.store()
    made = await task(edge, "recall", {"query": "Harbour", "user_id": OWNER})
    await services.recall_log.store()

    ids = [each["id"] for each in (plain, shared, corrected, deleted, forgotten)]
    by_id = change("archive_entity", selector=harbour) | {"evidence": []}
    derived = {"operation": "add_claim_value", "payload": _SLOT | {"value": "5 euros"}}
    derived |= {"source_kind": "memory", "source_id": plain["id"]}
    exported = {"format": 1, "id": plain["id"], "content": "A copy", "adopt": True}
    question = "What did Adele say today about the Harbour, the rent and a drink?"
    values: dict[str, list[Any]] = {
        "id": [*ids, made["id"], "a.md"],
        "ids": [ids],
        "replaces": [ids[:1]],
        "replace": [True],
        **{name: [question] for name in ("query", "q", "prompt")},
        "filters": [{"tags": ["home"]}, {"scope": "flat"}, {"metadata": {"floor": 2}}],
        "entities": [[harbour]],
        "content": ["The Harbour uses PostgreSQL."],
        "memories": [
            [{"content": "A copy"}],
            [{"content": "A copy", **labels, **source}],
            [{"id": plain["id"], "source_id": "b.md#Moved"}],
        ],
        "messages": [[{"role": "user", "content": "Hello"}]],
        "lines": [[exported]],
        "sequence": ["talk"],
        "text": ["Harbour"],
        "since": ["2000-01-01"],
        "exact": ["Harbour"],
        "show": ["brief", "overview", "news"],
        "session": ["trip"],
        "items": [[_KEY | {"value": {"likes": "tea"}}]],
        "keys": [[_KEY]],
        "namespaces": [[["prefs"]]],
        **{name: [value] for name, value in path.items()},
        "entity": ["Harbour", harbour],
        "version": [1],
        "link": [link],
        "alias": ["Port"],
        "alias_id": [alias["aliasId"]],
        "sources": [["Harbor"]],
        "assertion": [assertion["id"]],
        "attribute": [claim["id"]],
        "predicate": ["believes"],
        "contradiction": [contradiction["id"]],
        "proposal": [proposal["id"]],
        "source": [plain["id"], "a.md", "talk"],
        "operation": ["archive_entity"],
        "payload": [by_id["payload"]],
        **{name: [[by_id], [derived]] for name in ("operations", "proposals")},
        "value": ["5 euros"],
        "name": ["default"],
    }
    # The source id of a turn starts with a hash of its session's key, which is no user's.
    seen = re.sub(r'"source_id":"[^"]*"', "", " ".join([*texts, made["id"]]))
    found = frozenset(_UUID.findall(seen))
    general = (await edge.get("/api/agents")).text + (await edge.get("/api/projects")).text
    return Seeded(values, found - {*_UUID.findall(general)})
