"""One rule of visibility, on every path by which a memory's text can leave the node.

`PATHS` lists the paths, `CASES` what may have happened to a memory and who may still see it; each
case is asked on each path by its `readers`. A route or a message that is neither in `PATHS`
nor named as telling nothing fails `test_every_route_and_message_is_judged`.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import Any, Final, get_args

import httpx
import numpy as np
import pytest
import trio

from erasure import driver
from mnemesh.client import Answer, Client, Refused, filters
from mnemesh.client.wire import messages
from node.http.openapi import ALL_ROUTES
from node.memory.operations import watch as watching
from node.workers.consolidation import Consolidation
from storage.model import ReadPolicy, parse_id
from tests.support.mcp_calls import tool
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.slow

TEXT: Final = "the harbour opens at dawn"
LAST: Final = "the harbour opens at dawn, said the crier last"

READERS: Final = ("guest", "loner", "mate", "all", "bob")
"""Those who may see less ask first: a cold memory that somebody sees becomes resident."""
OWNER: Final = frozenset({"bob"})
EVERYBODY: Final = frozenset({"bob", "mate", "all"})
"""The owner, its group, and a shared reader; not another group, and no isolated reader."""
NOBODY: Final[frozenset[str]] = frozenset()


@dataclass
class Asked:
    """A reader in front of one memory."""

    port: Port
    reader: str
    memory_id: str
    vector: Any
    served: Edge
    reading: Client
    last: bool
    """Whether this reader is handed the crier's memory, which ends a watch."""

    @property
    def edge(self) -> Edge:
        return self.port.edge

    async def get(self, path: str, **query: Any) -> str:
        answer = await self.edge.get(path, params={"agent_id": self.reader} | query)
        return answer.text if answer.status_code == 200 else ""

    async def recall(self, **body: Any) -> str:
        asked = {"agent_id": self.reader, "query": TEXT} | body
        answer = await self.edge.post("/api/memory/recall", asked)
        assert answer.status_code in (200, 404), answer.text
        return answer.text if answer.status_code == 200 else ""

    async def many(self) -> str:
        asked = {"agent_id": self.reader, "ids": [self.memory_id]}
        answer = await self.edge.post("/api/memory/get", asked)
        assert answer.status_code in (200, 404), answer.text
        return answer.text if answer.status_code == 200 else ""

    async def post(self, path: str, **body: Any) -> str:
        answer = await self.edge.post(path, {"agent_id": self.reader} | body)
        assert answer.status_code in (200, 404), answer.text
        return answer.text if answer.status_code == 200 else ""

    async def context(self, query: str) -> str:
        answer = await self.edge.post("/api/context", {"agent_id": self.reader, "query": query})
        assert answer.status_code == 200, answer.text
        return answer.text

    async def candidates(self, verb: str) -> str:
        asked = {"agent_id": self.reader, "query": TEXT}
        answer = await self.edge.post(f"/api/memory/{verb}", asked)
        assert answer.status_code in (200, 404), answer.text
        return answer.text if answer.status_code == 200 else ""

    async def tool(self, name: str, **arguments: Any) -> str:
        answer = await tool(self.edge, name, arguments, place=f"/mcp?agent={self.reader}")
        assert answer.get("code") in (None, "not_found", "scope_erased"), answer
        return "" if "error" in answer else json.dumps(answer)

    async def client(self, work: Callable[[Client], Awaitable[object]]) -> str:
        try:
            told = await work(self.reading)
        except Refused as error:
            if error.code != "not_found":
                raise
            return ""
        if isinstance(told, Answer):
            assert not told.partial
        return repr(told)


@dataclass(frozen=True)
class Path:
    """A way to read. `covers` names its route, or its message of the agent port.

    `own` leaves only what is the reader's own; `handed` only what the node handed to the reader.
    `superseded` also shows what was replaced, `past` what is over as long as its text is kept.
    """

    covers: str
    ask: Callable[[Asked], Awaitable[str]]
    own: bool = False
    handed: bool = False
    superseded: bool = False
    past: bool = False


async def followed_over_http(asked: Asked, **headers: str) -> str:
    """What a watch tells until the crier's memory, or its first sign of silence."""
    found = ""
    silence = ": still here" if headers else ""

    async def follow() -> None:
        nonlocal found
        query = {"agent_id": asked.reader, "after": "0"}
        async with (
            httpx.AsyncClient(
                base_url=asked.served.url, timeout=60, verify=False, headers=asked.served.admitted
            ) as client,
            client.stream("GET", "/api/memory/watch", params=query, headers=headers) as answer,
        ):
            if answer.status_code == 404:
                return
            assert answer.status_code == 200
            async for line in answer.aiter_lines():
                found += f"{line}\n"
                if LAST in line or (line == silence and not asked.last):
                    return

    await asked.served.asyncio_thread.call(follow)
    return found


async def followed_over_port(client: Client, last: bool, **wish: Any) -> str:
    found: list[str] = []
    async with client.watch(after=0, **wish) as deliveries:
        with trio.move_on_after(30 if last else 0.1):
            async for one in deliveries:
                found.append(one.memory.content)
                if one.memory.content == LAST:
                    break
    return json.dumps(found)


def by_port(ask: Callable[[Client, Asked], Awaitable[object]]) -> Callable[[Asked], Awaitable[str]]:
    async def run(asked: Asked) -> str:
        return await asked.client(lambda client: ask(client, asked))

    return run


RECALL = "POST /api/memory/recall"
SEARCH = "GET /api/memory/search"
WATCH = "GET /api/memory/watch"
EVENTS = {"Accept": "text/event-stream"}

PATHS: Final[dict[str, Path]] = {
    "http watch, lines": Path(WATCH, followed_over_http, handed=True),
    "http watch, events": Path(WATCH, lambda a: followed_over_http(a, **EVENTS), handed=True),
    "port watch": Path("Watch", by_port(lambda c, a: followed_over_port(c, a.last)), handed=True),
    "port watch, everything": Path(
        "Watch",
        by_port(lambda c, a: followed_over_port(c, a.last, everything=True)),
        handed=True,
    ),
    "port watch, by subject": Path(
        "Watch",
        by_port(lambda c, a: followed_over_port(c, a.last, about=[TEXT, LAST])),
        handed=True,
    ),
    "port watch, with removals": Path(
        "Watch",
        by_port(lambda c, a: followed_over_port(c, a.last, everything=True, removals=True)),
        handed=True,
    ),
    "http recall, fast": Path(RECALL, lambda a: a.recall(fast=True)),
    "http recall": Path(RECALL, lambda a: a.recall()),
    "http recall, explained": Path(RECALL, lambda a: a.recall(explain=True)),
    "http recall, superseded too": Path(
        RECALL, lambda a: a.recall(include_superseded=True), superseded=True
    ),
    "http recall, filtered": Path(RECALL, lambda a: a.recall(filters={"type": "fact"})),
    "http recall, by vector": Path(RECALL, lambda a: a.recall(query="", vector=a.vector)),
    "http recall, fast, by vector": Path(
        RECALL, lambda a: a.recall(query="", vector=a.vector, fast=True)
    ),
    "http recall, by words": Path(RECALL, lambda a: a.recall(vector=[-x for x in a.vector])),
    "http context": Path("POST /api/context", lambda a: a.context(TEXT)),
    "http context, recent": Path("POST /api/context", lambda a: a.context("")),
    "http search": Path(SEARCH, lambda a: a.get("/api/memory/search", q=TEXT)),
    "http search, fast": Path(SEARCH, lambda a: a.get("/api/memory/search", q=TEXT, fast="true")),
    "http get": Path("GET /api/memory/{id}", lambda a: a.get(f"/api/memory/{a.memory_id}")),
    "http history": Path(
        "GET /api/memory/{id}/history",
        lambda a: a.get(f"/api/memory/{a.memory_id}/history"),
        own=True,
        past=True,
    ),
    "http delete, by text": Path(
        "POST /api/memory/delete", lambda a: a.candidates("delete"), own=True
    ),
    "http forget, by text": Path(
        "POST /api/memory/forget", lambda a: a.candidates("forget"), own=True
    ),
    "http list": Path("GET /api/memories", lambda a: a.get("/api/memories")),
    "http list, of a sequence": Path(
        "GET /api/memories", lambda a: a.get("/api/memories", sequence="news")
    ),
    "http list, by source": Path(
        "GET /api/memory/by-source", lambda a: a.get("/api/memory/by-source", id="news.md")
    ),
    "http export": Path(
        "GET /api/memory/export",
        lambda a: a.get("/api/memory/export"),
        own=True,
        superseded=True,
    ),
    "http get, many": Path(
        "POST /api/memory/get",
        lambda a: a.many(),
    ),
    "http get, superseded too": Path(
        "GET /api/memory/{id}",
        lambda a: a.get(f"/api/memory/{a.memory_id}", include_superseded="true"),
        superseded=True,
    ),
    "http find": Path(
        "POST /api/memories/find", lambda a: a.post("/api/memories/find", text="harbour")
    ),
    "http find, superseded too": Path(
        "POST /api/memories/find",
        lambda a: a.post("/api/memories/find", text="harbour", include_superseded=True),
        superseded=True,
    ),
    "http diff": Path(
        "POST /api/memories/diff",
        lambda a: a.post("/api/memories/diff", sequence="news", since="2000-01-01"),
    ),
    "http versions": Path(
        "POST /api/memory/versions",
        lambda a: a.post("/api/memory/versions", id=a.memory_id),
        superseded=True,
    ),
    "http news": Path("POST /api/memories/news", lambda a: a.post("/api/memories/news")),
    "tool recall": Path("POST /mcp", lambda a: a.tool("recall", query=TEXT)),
    "tool recall, superseded too": Path(
        "POST /mcp",
        lambda a: a.tool("recall", query=TEXT, include_superseded=True),
        superseded=True,
    ),
    "tool get": Path("POST /mcp", lambda a: a.tool("get_memory", id=a.memory_id), superseded=True),
    "tool get, by a short id": Path(
        "POST /mcp", lambda a: a.tool("get_memory", id=a.memory_id[:8]), superseded=True
    ),
    "tool list": Path("POST /mcp", lambda a: a.tool("list_memories")),
    "port recall": Path("Invoke", by_port(lambda c, a: c.recall(TEXT))),
    "port recall, fast": Path("Invoke", by_port(lambda c, a: c.recall(TEXT, fast=True))),
    "port recall, fast, by vector": Path(
        "Invoke", by_port(lambda c, a: c.recall(vector=a.vector, fast=True))
    ),
    "port recall, fast, filtered": Path(
        "Invoke",
        by_port(lambda c, a: c.recall(TEXT, fast=True, filters=filters(type="fact"))),
    ),
    "port recall, superseded too": Path(
        "Invoke", by_port(lambda c, a: c.recall(TEXT, superseded=True)), superseded=True
    ),
    "port list": Path("Invoke", by_port(lambda c, a: c.list())),
    "port get": Path("Invoke", by_port(lambda c, a: c.get(a.memory_id))),
    "port get, many": Path("Invoke", by_port(lambda c, a: c.get_many([a.memory_id]))),
    "port history": Path(
        "Invoke", by_port(lambda c, a: c.history(a.memory_id)), own=True, past=True
    ),
}

TELLING_NOTHING: Final = {
    "Hello", "Cancel", "Credit", "Rewind",
    "GET /", "GET /health", "GET /ready", "GET /metrics", "GET /api/auth/whoami", "GET /api/status",
    "GET /openapi.json", "GET /docs", "GET /api/node", "GET /api/members", "POST /api/reload",
    "POST /api/auth/token", "GET /api/auth/tokens", "DELETE /api/auth/tokens/{id}",
    "GET /api/model", "POST /api/model/switch", "DELETE /api/model/switch",
    "POST /api/retention/recover",
    "GET /api/retention", "POST /api/repair/retention-sweep", "POST /api/audit/graph",
    "GET /api/agents", "POST /api/agents", "GET /api/agents/{name}", "DELETE /api/agents/{name}",
    "GET /api/agents/{name}/report", "GET /api/memory/{id}/copies", "GET /api/erasures/{id}/page",
    "GET /api/projects", "GET /api/projects/{name}",
    "POST /api/agents/retire", "POST /api/erasures/agent",
    "GET /api/erasures/{id}/review", "GET /api/erasures/{id}/evidence", "POST /api/users/find",
    "POST /api/users/locate",
    "POST /api/projects", "POST /api/projects/join", "POST /api/projects/{name}/admit",
    "POST /api/projects/{name}/wiped",
    "POST /api/projects/{name}/revoke", "POST /api/projects/{name}/address",
    "POST /api/projects/{name}/tickets", "GET /api/tickets", "DELETE /api/tickets/{id}",
    "POST /api/projects/redeem", "POST /api/node/gossip", "POST /api/node/rotate-key",
    "POST /api/projects/{name}/holders", "POST /api/projects/{name}/rotate-key",
    "GET /api/memory/{id}/deliveries", "POST /api/projects/{name}/share",
    "POST /api/agents/adopt",
    "POST /api/erasures/selection", "POST /api/erasures/self", "POST /api/subjects/report",
    "POST /api/requests", "GET /api/requests", "GET /api/requests/{id}", "POST /api/requests/{id}",
    "GET /api/requests/{id}/letter",
    "POST /api/restrictions", "GET /api/restrictions", "POST /api/restrictions/lift",
    "POST /api/erasures/user", "POST /api/users/report", "POST /api/users/hold",
    "POST /api/users/forget-graph",
    "POST /api/sessions/forget-exchanges",
    "GET /api/speakers", "POST /api/memories/overview",
    "GET /api/users", "GET /api/totals", "POST /api/users/restrict", "POST /api/users/unrestrict",
    "POST /api/holds", "GET /api/holds", "DELETE /api/holds/{id}",
    "GET /api/restrictions/placed", "DELETE /api/restrictions/{id}", "POST /api/users/orders",
    "POST /api/erasures", "GET /api/erasures", "GET /api/erasures/{id}",
    "GET /api/erasures/{id}/certificate", "GET /api/erasures/{id}/closure",
    "GET /api/erasures/{id}/proof", "GET /api/erasures/{id}/head", "GET /api/erasures/{id}/trust",
    "GET /api/erasures/{id}/receipts", "GET /api/erasures/{id}/addenda", "POST /api/scopes/reopen",
    "GET /api/ledger/head", "GET /api/ledger/entries", "GET /api/ledger/consistency",
    "POST /api/ledger/check", "POST /api/ledger/settle", "GET /api/erasures/{id}/log",
    "POST /api/erasures/{id}/opening",
    "POST /api/erasures/{id}/physical", "POST /api/memory/import/check",
    "POST /api/memory/import/place",
    "GET /api/identity", "GET /api/pipeline", "POST /api/pipeline/retry",
    "GET /api/telemetry/usage", "GET /api/telemetry/latency", "GET /api/telemetry/errors",
}  # fmt: skip
"""Routes and messages whose answers hold no memory."""
TELLING_THE_WRITER: Final = {
    "POST /api/memory/remember", "POST /api/memory/remember/batch", "POST /api/memory/import",
    "POST /api/memory/recover", "POST /api/memory/modify",
}  # fmt: skip
"""Those that answer with the caller's own memory alone."""
TELLING_ITS_AGENT: Final = {
    "GET /api/pipeline/decisions", "POST /api/pipeline/decisions/{id}",
    "GET /api/embeddings/projection", "GET /api/telemetry/memory-search",
    "POST /api/memory/import/list",
}  # fmt: skip
"""Those that answer for one agent, with tests of their own: `test_pipeline.py`,
`test_memory_map.py`, `test_telemetry.py` and `test_import_history.py`."""
TELLING_ITEMS: Final = {
    f"{route.method} {route.path}" for route in ALL_ROUTES if "/api/items" in route.path
}
"""Those that answer with the caller's own items, or shared ones: see `test_shared_items.py`."""
TELLING_A_GRAPH: Final = {
    f"{route.method} {route.path}"
    for route in ALL_ROUTES
    if route.path.startswith(("/api/knowledge", "/api/ontology"))
}
"""For the agent of the graph; see `test_ontology_changes.py` for claims in each state, and
`test_http_knowledge.py` for graphs that are shared."""
TELLING_A_SESSION: Final = {
    f"{route.method} {route.path}" for route in ALL_ROUTES if "/api/sessions" in route.path
} | {"GET /api/profile"}
"""Those that answer about the caller's own session or profile; see `tests/postgres/sessions`."""
TELLING_ALL: Final = {
    "POST /api/agents/{name}/move",
    "POST /api/subjects/search",
    "POST /api/subjects/copy",
    "POST /api/users/collect",
    "POST /api/users/copy",
    "POST /api/users/export",
    "POST /api/users/records",
}
"""Also deleted memories: for the new home of an agent, which can recover them, and for an officer
who looks for what the node has about a person."""


def test_every_route_and_message_is_judged() -> None:
    there = {f"{route.method} {route.path}" for route in ALL_ROUTES} | {"POST /mcp"}
    there |= {message.__name__ for message in get_args(messages.Request)}
    judged = {path.covers for path in PATHS.values()}
    judged |= TELLING_NOTHING | TELLING_THE_WRITER | TELLING_ITS_AGENT | TELLING_ITEMS
    judged |= TELLING_ALL | TELLING_A_GRAPH
    judged |= TELLING_A_SESSION
    assert judged == there


# --- what may have happened -----------------------------------------------------------------------

Happen = Callable[[Edge, str], Awaitable[str | None]]
"""What happens to a memory; the id that it has afterwards where that is another one."""


async def delete(edge: Edge, memory_id: str) -> None:
    await edge.post("/api/memory/delete", {"id": memory_id, "agent_id": "bob"})


async def restrict(edge: Edge, memory_id: str) -> None:
    answer = await edge.post("/api/restrictions", {"memories": [memory_id]})
    assert answer.json()["restricted"] == [memory_id], answer.text


async def forget(edge: Edge, memory_id: str) -> None:
    await edge.post("/api/memory/forget", {"id": memory_id, "agent_id": "bob"})


async def expire(edge: Edge, memory_id: str) -> None:
    edge.world.pass_time(hours=2)


async def evict(edge: Edge, memory_id: str) -> None:
    edge.world.context.residency.evict([parse_id(memory_id, "id")])


async def supersede(edge: Edge, memory_id: str) -> None:
    await _row(edge, "superseded_by = decode(repeat('11', 16), 'hex')")


async def archive(edge: Edge, memory_id: str) -> None:
    await _row(edge, "visibility = 'archived'")


async def make_private(edge: Edge, memory_id: str) -> str:
    return await _modified(edge, memory_id, "private")


async def put_away(edge: Edge, memory_id: str) -> str:
    return await _modified(edge, memory_id, "archived")


async def _modified(edge: Edge, memory_id: str, visibility: str) -> str:
    change = {"id": memory_id, "agent_id": "bob", "visibility": visibility}
    answer = await edge.post("/api/memory/modify", change)
    assert answer.status_code == 200, answer.text
    changed: str = answer.json()["id"]
    return changed


async def remove_the_agent(edge: Edge, memory_id: str) -> None:
    removed = await edge.request("DELETE", "/api/agents/bob")
    assert removed.json()["archived"] == 1, removed.text


async def _row(edge: Edge, change: str) -> None:
    world = edge.world
    await world.change(f"UPDATE memories SET {change} WHERE kind = 'cell'")
    ids = [row["id"] for row in await world.rows("SELECT id FROM memories WHERE kind = 'cell'")]
    await world.context.residency.refresh(world.db, ids)


async def leave_the_project(edge: Edge, memory_id: str) -> None:
    edge.world.access.current = replace(edge.world.access.current, projects={})


async def shrink_policies(edge: Edge, memory_id: str) -> None:
    for name in ("mate", "all"):
        await edge.world.agent(name, ReadPolicy.ISOLATED)


async def erase(edge: Edge, memory_id: str) -> None:
    begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])


async def sum_up(edge: Edge, memory_id: str) -> None:
    """Let an aggregate carry the same text."""
    world = edge.world
    owner = world.context.agents.resolve(None).id
    consolidation = Consolidation(
        world.node,
        world.db,
        world.context.clusters,
        world.context.embedder.model_id,
        owner=lambda: owner,
        k_min=lambda: 1,
    )
    await consolidation.tick()
    kept = await world.value(
        "SELECT count(*) FROM memories WHERE kind = 'cell' AND visibility = 'global' "
        "AND expires_at IS NULL"
    )
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'l1'") == kept


@dataclass(frozen=True)
class Case:
    """What happens to bob's memory, and who may see it then.

    `past` tells who may see a superseded one on request, `kept` whether its history keeps text.
    """

    happen: tuple[Happen, ...] = ()
    seen_by: frozenset[str] = NOBODY
    body: dict[str, Any] = field(default_factory=dict)
    superseded_by: frozenset[str] | None = None
    kept: bool = True
    gone: bool = False


PRIVATE: Final = {"visibility": "private"}
CASES: Final[dict[str, Case]] = {
    "live": Case((), EVERYBODY),
    "private": Case((), OWNER, PRIVATE),
    "archived": Case((archive,)),
    "made private": Case((make_private,), OWNER),
    "put away": Case((put_away,)),
    "agent removed": Case((remove_the_agent,), kept=False, gone=True),
    "deleted": Case((delete,)),
    "restricted": Case((restrict,), kept=False),
    "forgotten": Case((forget,), kept=False),
    "expired": Case((expire,)),
    "superseded": Case((supersede,), superseded_by=EVERYBODY),
    "project left": Case((leave_the_project,)),
    "policies shrunk": Case((shrink_policies,), OWNER),
    "erased": Case((erase,), kept=False, gone=True),
    "cold": Case((evict,), EVERYBODY),
    "cold, private": Case((evict,), OWNER, PRIVATE),
    "cold, expired": Case((evict, expire)),
    "cold, deleted": Case((evict, delete)),
    "cold, project left": Case((evict, leave_the_project)),
    "summed up": Case((sum_up,), EVERYBODY),
    "summed up, private": Case((sum_up,), OWNER, PRIVATE),
    "summed up, made private": Case((sum_up, make_private), OWNER),
    "summed up, deleted": Case((sum_up, delete)),
    "summed up, forgotten": Case((sum_up, forget), kept=False),
    "summed up, expired": Case((sum_up, expire)),
    "summed up, erased": Case((sum_up, erase), kept=False, gone=True),
}


async def a_harbour(edge: Edge) -> None:
    """Bob and a crier of the group crew, a mate of theirs, and readers of every other policy."""
    project = await edge.world.project("harbour")
    here: dict[str, Any] = {"project_id": project}
    crew = {"policy_group": "crew"} | here
    await edge.world.agent("bob", ReadPolicy.GROUP, **crew)
    await edge.world.agent("crier", ReadPolicy.GROUP, **crew)
    await edge.world.agent("mate", ReadPolicy.GROUP, description=TEXT, **crew)
    await edge.world.agent(
        "guest", ReadPolicy.GROUP, description=TEXT, policy_group="guests", **here
    )
    await edge.world.agent("loner", ReadPolicy.ISOLATED, description=TEXT, **here)
    await edge.world.agent("all", ReadPolicy.SHARED, description=TEXT, **here)
    await edge.world.context.registry.issue_cards(project)
    await edge.world.update_recipients()


async def remembered(edge: Edge, agent: str, text: str, **body: Any) -> str:
    given = {"content": text, "agent_id": agent, "project": "harbour"} | body
    answer = await edge.post("/api/memory/remember", given)
    assert answer.status_code == 200, answer.text
    found: str = answer.json()["id"]
    return found


def readers(case: Case) -> list[str]:
    """Every reader if somebody may see the memory, else only those with the widest rights."""
    if case.seen_by or case.superseded_by:
        return list(READERS)
    return ["all"] if case.gone else ["all", "bob"]


def expected(path: Path, case: Case, reader: str) -> bool:
    """Whether the reader sees the text on this path."""
    seen = reader in case.seen_by
    if path.superseded and case.superseded_by is not None:
        seen = reader in case.superseded_by
    if path.past:
        seen = case.kept
    if path.own:
        seen = seen and reader == "bob"
    if path.handed:
        seen = seen and reader in ("mate", "all")
    return seen


@pytest.mark.parametrize("name", CASES)
async def test_every_path_shows_a_memory_to_those_who_may_see_it_alone(
    name: str, port: Port, served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watching, "KEEP_ALIVE_S", 0.05)
    case, edge = CASES[name], port.edge
    await a_harbour(edge)
    lives = {"ttl_seconds": 3600} if expire in case.happen else {}
    source = {"source_id": "news.md", "sequence": "news"}
    memory_id = await remembered(edge, "bob", TEXT, **lives, **case.body, **source)
    (vector,) = await edge.world.context.embedder.embed([TEXT])
    for happen in case.happen:
        memory_id = await happen(edge, memory_id) or memory_id
    ends = not {leave_the_project, shrink_policies} & set(case.happen)
    if ends:
        await remembered(edge, "crier", LAST)
    told: dict[tuple[str, str], bool] = {}
    wanted: dict[tuple[str, str], bool] = {}
    for reader in readers(case):
        last = ends and reader in ("mate", "all")
        async with port.client(reader) as client:
            asked = Asked(
                port, reader, memory_id, np.asarray(vector).tolist(), served, client, last
            )
            for way, path in PATHS.items():
                should = expected(path, case, reader)
                text = (await path.ask(asked)).replace(LAST, "")
                wanted[way, reader], told[way, reader] = should, TEXT in text
    assert told == wanted
