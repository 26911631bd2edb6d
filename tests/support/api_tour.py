"""A tour of the HTTP API: every route once or more, on a node that has data of every kind."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import httpx
import trio

from erasure import driver
from tests.support.memory import ADDRESS, other_identity
from tests.support.services import Edge, write_config

NDJSON = {"Content-Type": "application/x-ndjson"}
OLD, NEW = "The rent of the flat is 900", "The rent of the flat is 950"
SLOT = {"entity": "Harbour", "aspect": "fees", "group_key": "berth", "claim_key": "price"}
CLAIM = {"entity": "Harbour", "aspect": "fees", "group": "berth", "claim": "price"}


@dataclass
class Tour:
    """The responses so far, by method and path template."""

    edge: Edge
    responses: dict[str, list[httpx.Response]] = field(default_factory=dict)

    async def __call__(self, route: str, /, *, refused: bool = False, **fields: Any) -> Any:
        """Call `METHOD /path/{name}` with fields of the path, and of the body or the query."""
        method, template = route.split()
        path = re.sub(r"{(\w+)}", lambda found: str(fields.pop(found[1])), template)
        if "raw" in fields:
            options = {"content": fields["raw"], "headers": NDJSON}
        else:
            options = {"json" if method == "POST" else "params": fields}
        response = await self.edge.request(method, path, **options)
        assert response.is_error == refused, (route, response.text)
        self.responses.setdefault(route, []).append(response)
        is_json = response.headers.get("content-type", "").endswith(("/json", "+json"))
        return response.json() if is_json else response.text


async def take_tour(edge: Edge, folder: Path) -> dict[str, list[httpx.Response]]:
    """The responses of all routes except the endless `watch`."""
    context = edge.services.erasure  # with these settings, answers say what an erasure waits for
    context.settings = replace(context.settings, physical="manual", counts_backups=False)
    limits = ("forget", "modify", "batchForget", "admin", "forceDelete", "erase")
    settings: dict[str, Any] = {
        "auth": {"rate_limits": {name: {"max": 10_000} for name in limits}},
        "gossip": {"advertise": ADDRESS},
        "pipeline": {"enabled": True},
        "telemetry": {"recall_qa_enabled": True},
    }
    edge.configure(**settings)
    await edge.services.workers.pipeline.tick()
    edge.world.pass_time(seconds=1)
    ask = Tour(edge)
    peer = await _agents(ask, folder)
    await _memories(ask)
    await _transfer(ask)
    await _items(ask)
    await _sessions(ask)
    await _knowledge(ask)
    await _proposals(ask)
    await _assertions(ask)
    await _privacy(ask)
    await _erasures(ask)
    await _moves(ask, peer)
    write_config(edge.services.workspace.root, **settings)
    await _node(ask)
    await _membership(ask)
    await ask("POST /api/projects/{name}/revoke", name="red", node_id=peer)
    await ask("POST /api/projects/{name}/wiped", name="red", node_id=peer)
    return ask.responses


async def _agents(ask: Tour, folder: Path) -> str:
    await ask("POST /api/projects", name="red")
    for name in ("ann", "ann", "bob", "cat", "dan"):
        await ask("POST /api/agents", name=name, project="red", description="Sails boats")
    keys = other_identity(folder / "peer")
    peer = keys.node().node_id.hex()
    pem = (keys.folder / "node.crt").read_text(encoding="ascii")
    admitted = await ask("POST /api/projects/{name}/admit", name="red", certificate_pem=pem)
    await ask("POST /api/projects/join", invitation=admitted["invitation"])
    await ask("POST /api/projects/{name}/address", name="red", node_id=peer, address=ADDRESS)
    members = ask.edge.services.mesh.members  # nothing dials here, and no step should wait for that
    members.dial_faults[ADDRESS] = "refused"
    members.peers[bytes.fromhex(peer)].is_unreachable = True
    for route in ("GET /api/projects", "GET /api/agents", "GET /api/identity"):
        await ask(route)
    await ask("GET /api/agents/{name}", name="ann")
    await ask("GET /api/projects/{name}", name="red")
    await ask("POST /api/agents/retire", agent_id="dan")
    await ask("DELETE /api/agents/{name}", name="dan")
    return peer


async def _memories(ask: Tour) -> None:
    remember = "POST /api/memory/remember"
    full = {"tags": ["home"], "who": "Adele", "source_type": "file", "source_id": "a.md"}
    full |= {"scope": "flat", "idempotency_key": "k"}
    old = await ask(remember, content=OLD, metadata={"floor": 2}, ttl_seconds=9_000, **full)
    new = await ask(remember, content=NEW, scope="flat")
    await ask(remember, content=NEW, scope="flat", tags=["rent"])
    await ask(remember, chunks=["The boat is red.", "It has two masts."])
    said = [{"role": "user", "content": text} for text in ("Who sails?", "Adele sails today")]
    await ask(remember, messages=said)
    facts = {"entities": [{"name": "Adele"}], "apply": True}
    await ask(remember, content="Adele owns the boat", facts=facts)
    batch = [{"content": "Tea is hot"}, {"content": NEW, "scope": "flat", "tags": ["b"]}, {}]
    tea = (await ask("POST /api/memory/remember/batch", memories=batch))["results"][0]
    await ask("POST /api/memory/recall", query="who sails", explain=True, around=1)
    await ask("POST /api/memory/recall", query="boats", agent_id="ann", reach="mesh", explain=True)
    await ask("GET /api/memory/search", q="rent of the flat")
    await ask("GET /api/memory/by-source", type="file", id="a.md")
    await ask("GET /api/memories", limit=1)
    await ask("POST /api/memory/get", ids=[old["id"], "0" * 32])
    await _look_around(ask)
    await ask("GET /api/memory/{id}", id=old["id"])
    await ask("GET /api/memory/{id}", refused=True, id="0" * 32)
    await ask("POST /api/memory/modify", id=tea["id"], content="Tea is warm")
    await ask(
        "POST /api/memory/modify", refused=True, id=tea["id"], pinned=True, if_version="0" * 16
    )
    await ask("POST /api/memory/modify", filters={"who": "Adele"}, importance=0.7)
    await ask("GET /api/memory/{id}/history", id=tea["id"], limit=1)
    await ask("GET /api/memory/{id}/copies", id=tea["id"])
    await ask("POST /api/memory/delete", id=tea["id"])
    await ask("POST /api/memory/recover", id=tea["id"])
    for route in ("POST /api/memory/delete", "POST /api/memory/forget"):
        await ask(route, query="tea")
        await ask(route, filters={"who": "Adele"}, dry_run=True)
        await ask(route, filters={"who": "nobody"})
    await ask("POST /api/memory/forget", id=tea["id"])

    await ask.edge.services.workers.pipeline.tick()
    await ask("GET /api/pipeline")
    await ask("POST /api/pipeline/retry")
    await ask("GET /api/pipeline/decisions")
    await ask("POST /api/pipeline/decisions/{id}", id=new["id"], replace=False)
    await ask("GET /api/embeddings/projection")


async def _transfer(ask: Tour) -> None:
    exported = await ask("GET /api/memory/export")
    lines = [json.loads(exported.splitlines()[0]), {"content": "Coffee is black"}, {}]
    await ask("POST /api/memory/import/check", lines=lines)
    await ask("POST /api/memory/import", raw="\n".join(map(json.dumps, lines)))
    section = {"content": "The gate closes at ten", "source_id": "harbour.md#Gate"}
    await ask("POST /api/memory/import", raw=json.dumps(section))
    listed = await ask("POST /api/memory/import/list", containing=["#Gate"])
    moved = {"id": listed["memories"][0]["id"], "source_id": "port.md#Gate"}
    await ask("POST /api/memory/import/place", memories=[moved])


async def _sessions(ask: Tour) -> None:
    said = [{"role": "user", "content": "When does the ferry leave?"}]
    await ask("POST /api/sessions/start", session="trip", harness="tour")
    await ask("POST /api/sessions/append", session="trip", messages=said)
    await ask("POST /api/context", query="What is the rent?", session="trip")
    await ask("POST /api/memory/remember", content="I prefer the night ferry")
    await ask("GET /api/profile")
    await ask("POST /api/sessions/end", session="trip", summary="About the ferry")
    await ask("GET /api/sessions")
    await ask("GET /api/sessions/transcript", session="trip")
    await ask("POST /api/sessions/forget", session="trip")


async def _items(ask: Tour) -> None:
    key = {"namespace": ["users", "ada"], "key": "drink"}
    await ask("POST /api/items/put", items=[key | {"value": {"likes": "tea"}, "ttl_seconds": 900}])
    await ask("POST /api/items/get", keys=[key])
    await ask("POST /api/items/search", query="tea")
    await ask("POST /api/items/namespaces")
    await ask("POST /api/items/refresh", namespaces=[key["namespace"]])
    await ask("POST /api/items/delete", keys=[key])


def _change(operation: str, **payload: Any) -> dict[str, Any]:
    evidence = [{"quote": "as the sign says"}]
    return {"operation": operation, "payload": payload, "evidence": evidence, "source_kind": "note"}


async def _knowledge(ask: Tour) -> None:
    apply, batch = "POST /api/ontology/operations/apply", "POST /api/ontology/operations/batch"
    ends = {"source_entity": "Adele", "link_type": "uses", "target_entity": "Harbour"}
    link = (await ask(apply, **_change("create_link", **ends)))["result"]["dependencyId"]
    changes = [
        _change("set_claim_value", **SLOT, value="10 euros"),
        _change("set_claim_value", **SLOT, value="12 euros"),
        _change("add_claim_value", **SLOT | {"claim_key": "tax"}, value="The tax is enabled"),
        _change("add_claim_value", **SLOT | {"claim_key": "tax"}, value="The tax is disabled"),
        _change("add_claim_value", **SLOT | {"kind": "constraint"}, value="Always pay first"),
        _change("create_entity", name="Harbor"),
        _change("create_entity", name="Repair", entity_type="task"),
        _change("set_task", entity="Repair", status="open"),
    ]
    await ask(batch, operations=[changes[0], _change("pin_entity", entity="Nobody")], dry_run=True)
    await ask(batch, operations=changes)
    await ask("POST /api/knowledge/entities/{entity}/pin", entity="Harbour")
    alias = await ask(
        "POST /api/ontology/entities/{entity}/aliases", entity="Harbour", alias="Port"
    )
    await ask("POST /api/memory/recall", query="What are the fees of the Harbour?", explain=True)
    for path in (
        *("entities", "entities/pinned", "navigation/entities", "stats", "traversal/status"),
        *("network", "communities", "hygiene", "entities/health"),
    ):
        await ask(f"GET /api/knowledge/{path}")
    await ask("POST /api/knowledge/expand/session", entity="Harbour")
    for path in (
        *("navigation/entity", "navigation/tree", "navigation/aspects", "entities/{entity}"),
        *("entities/{entity}/aspects", "entities/{entity}/dependencies"),
    ):
        await ask(f"GET /api/knowledge/{path}", entity="Harbour")
    for path in (
        *("navigation/groups", "navigation/attributes"),
        "entities/{entity}/aspects/{aspect}/attributes",
    ):
        await ask(f"GET /api/knowledge/{path}", entity="Harbour", aspect="fees")
    await ask(
        "GET /api/knowledge/navigation/claims", entity="Harbour", aspect="fees", group="berth"
    )
    await ask("POST /api/knowledge/expand", entity="Harbour")
    await ask("GET /api/ontology/claims/versions", **CLAIM)
    await ask("GET /api/ontology/claims/version", **CLAIM, version=1)
    await ask("GET /api/ontology/claims/evidence", **CLAIM)
    await ask("GET /api/ontology/links/{link}/evidence", link=link)
    await ask("GET /api/ontology/entities/{entity}/aliases", entity="Harbour")
    (found, *_) = (await ask("GET /api/ontology/contradictions"))["items"]
    await ask("GET /api/ontology/contradictions/{contradiction}", contradiction=found["id"])
    await ask(
        "POST /api/ontology/proposals/repair/merge-plan", entity="Harbour", sources=["Harbor"]
    )
    await ask("DELETE /api/knowledge/entities/{entity}/pin", entity="Harbour")
    remove = "DELETE /api/ontology/entities/{entity}/aliases/{alias_id}"
    await ask(remove, entity="Harbour", alias_id=alias["aliasId"])


async def _proposals(ask: Tour) -> None:
    base = "/api/ontology/proposals"
    changes = [_change("set_claim_value", **SLOT, value=f"{n} euros") for n in range(20, 24)]
    first = await ask(f"POST {base}", **changes[0])
    second, *_ = (await ask(f"POST {base}/batch", proposals=changes[1:]))["items"]
    text = await ask("POST /api/memory/remember", content="Mnemesh uses PostgreSQL.")
    await ask("POST /api/ontology/extract", source=text["id"], propose=True)
    await ask("POST /api/ontology/consolidate", propose=True)
    await ask(f"POST {base}/repair/duplicates")
    await ask(f"GET {base}/conflicts")
    await ask(f"GET {base}/{{proposal}}", proposal=first["id"])
    await ask(f"GET {base}/{{proposal}}/evidence", proposal=first["id"])
    await ask(f"POST {base}/{{proposal}}/apply", proposal=first["id"])
    await ask(f"POST {base}/{{proposal}}/reject", proposal=second["id"], reason="too much")
    await ask(f"GET {base}")


async def _assertions(ask: Tour) -> None:
    base = "/api/ontology/assertions"
    said = {"predicate": "believes", "content": "It is cheap", "speaker": "Adele"}
    await ask(f"POST {base}", entity="Harbour", source_path="a.md", **said)
    (found,) = (await ask(f"GET {base}"))["items"]
    claim = (await ask("GET /api/ontology/claims/versions", **CLAIM))["items"][0]
    await ask(f"POST {base}/{{assertion}}/link-claim", assertion=found["id"], attribute=claim["id"])
    await ask(f"GET {base}/{{assertion}}", assertion=found["id"])
    await ask("GET /api/ontology/claims/explain", **CLAIM)
    await ask("GET /api/ontology/claims/explain", **CLAIM | {"claim": "tax"})
    await ask("GET /api/knowledge/constellation")
    await ask(f"POST {base}/{{assertion}}/supersede", assertion=found["id"], content="It is dear")
    (newer,) = (await ask(f"GET {base}"))["items"]
    await ask(f"POST {base}/{{assertion}}/archive", assertion=newer["id"])


async def _privacy(ask: Tour) -> None:
    ids = [
        (await ask("POST /api/memory/remember", content=text, who="Eve", agent_id="ann"))["id"]
        for text in ("Eve likes figs", "Eve lives in Oslo")
    ]
    scope = {"kind": "agent", "id": "ann"}
    hold = await ask("POST /api/holds", scope=scope, ground="gdpr-17-3-e", review_date="2099-01-01")
    await ask("GET /api/holds", limit=1)
    await ask("POST /api/subjects/search", who=["Eve"], limit=1)
    await ask("POST /api/subjects/search", who=["Eve"])  # the first by id may be any of them
    await ask("POST /api/subjects/report", who=["Eve"])
    await ask("POST /api/subjects/copy", memories=ids, words=["Eve"])
    await ask("GET /api/agents/{name}/report", name="ann")
    await ask("DELETE /api/holds/{id}", id=hold["hold"])
    project = {"kind": "project", "id": "red"}
    hold = await ask("POST /api/holds", scope=project, ground="law")
    await ask("DELETE /api/holds/{id}", id=hold["hold"])
    placed = await ask("POST /api/restrictions", memories=ids[:1])
    await ask("GET /api/restrictions/placed", limit=1)
    await ask("GET /api/restrictions", limit=1)
    await ask("POST /api/restrictions/lift", memories=ids[:1])
    await ask("DELETE /api/restrictions/{id}", id=placed["restriction"])
    number = (await ask("POST /api/requests", reference="case 7", basis="gdpr-17-1-a"))["request"]
    await ask("POST /api/requests/{id}", id=number, identity_checked=True)
    begun = await ask("POST /api/erasures/selection", memories=ids, subject_request=number)
    await driver.drive(ask.edge.services.erasure, begun["erasure_id"])
    await ask("GET /api/requests", limit=1)
    await ask("GET /api/requests/{id}", id=number)
    await ask("GET /api/requests/{id}/letter", id=number)
    user = {"user_id": "u-1", "agent_id": "ann"}
    await ask("POST /api/memory/remember", content="I like plums", **user)
    hold = await ask("POST /api/users/hold", ground="law", user_id="u-1", project="red")
    await ask("POST /api/users/orders", user_id="u-1")
    await ask("DELETE /api/holds/{id}", id=hold["hold"])
    await ask("POST /api/memory/remember", content="I like pears", user_id="u-2", agent_id="ann")
    await ask("GET /api/users", agent_id="ann", limit=1)
    await ask("GET /api/totals", **user)
    await ask("GET /api/speakers", who="USER", **user)
    await ask("POST /api/sessions/forget-exchanges", ids=["made-up"], **user)
    await ask("POST /api/users/find", contains="u-")
    await ask("POST /api/users/locate", user_id=user["user_id"])
    for verb in ("restrict", "unrestrict", "export", "records", "collect", "copy", "forget-graph"):
        await ask(f"POST /api/users/{verb}", **user)
    async with trio.open_nursery() as nursery:
        await nursery.start(driver.run, ask.edge.services.erasure)
        begun = await ask("POST /api/erasures/user", **user)
        await driver.drive(ask.edge.services.erasure, begun["erasure_id"])
        nursery.cancel_scope.cancel()
    await ask("POST /api/users/report", **user)


async def _erasures(ask: Tour) -> None:
    agent = await ask("POST /api/agents", name="eve")
    kept, gone = [
        await ask("POST /api/memory/remember", content=text, agent_id="eve")
        for text in ("The court needs this", "Nobody needs that")
    ]
    hold = await ask("POST /api/holds", memories=[kept["id"]], ground="gdpr-17-3-e")
    scope = {"kind": "agent", "id": agent["id"]}
    await ask("POST /api/erasures", scope=scope, dry_run=True)
    await ask("POST /api/erasures/agent", name="eve", dry_run=True)
    await ask("POST /api/erasures/self", refused=True, scope=scope)
    erasure = (await ask("POST /api/erasures", scope=scope))["erasure_id"]
    await driver.drive(ask.edge.services.erasure, erasure)
    await ask("GET /api/erasures", limit=1)
    await ask("GET /api/erasures")
    await ask("GET /api/erasures/{id}", id=erasure)
    await ask("GET /api/agents/{name}/report", name="eve")
    await ask("GET /api/erasures/{id}/review", id=erasure)
    for name in ("certificate", "closure", "proof", "head", "trust", "page", "log", "evidence"):
        await ask(f"GET /api/erasures/{{id}}/{name}", id=erasure)
    await ask("POST /api/erasures/{id}/opening", id=erasure, memory_id=gone["id"])
    await ask("DELETE /api/holds/{id}", id=hold["hold"])
    await ask("POST /api/erasures/{id}/physical", id=erasure)
    await ask("GET /api/erasures/{id}/addenda", id=erasure)
    await ask("GET /api/erasures/{id}/receipts", id=erasure)

    scope = {"kind": "agent", "id": (await ask("GET /api/agents/{name}", name="cat"))["id"]}
    erasure = (await ask("POST /api/erasures", scope=scope))["erasure_id"]
    await driver.drive(ask.edge.services.erasure, erasure)
    await ask("GET /api/erasures/{id}", id=erasure)
    await ask("GET /api/erasures/{id}/receipts", id=erasure)
    await ask("POST /api/scopes/reopen", scope=scope)
    for name in ("head", "entries", "consistency"):
        await ask(f"GET /api/ledger/{name}")
    log_id = (await ask("POST /api/ledger/check"))["log_id"]
    await ask("POST /api/ledger/settle", refused=True, log_id=log_id)


async def _moves(ask: Tour, peer: str) -> None:
    await ask("POST /api/memory/remember", content="Bob rows", agent_id="bob")
    lines = await ask("POST /api/agents/{name}/move", name="bob", to=peer)
    agent = json.loads(lines.splitlines()[0])
    await ask("POST /api/agents/adopt", key=agent["key"], name="bob", project="red")


async def _membership(ask: Tour) -> None:
    mesh = ask.edge.services.mesh
    mesh.replica.settings = replace(mesh.replica.settings, listen=ADDRESS)
    await ask("POST /api/node/gossip", name="harbour")
    issued = await ask("POST /api/projects/{name}/tickets", name="red")
    await ask("POST /api/projects/redeem", refused=True, ticket=issued["ticket"])
    await ask("DELETE /api/tickets/{id}", id=issued["id"])
    await ask("GET /api/tickets")
    await ask("POST /api/projects/{name}/share", name="red", dry_run=True)
    await ask(
        "POST /api/projects/{name}/holders", name="red", node_id=mesh.replica.node.node_id.hex()
    )
    await ask("POST /api/projects/{name}/rotate-key", name="red")
    await ask("POST /api/node/rotate-key", refused=True)
    told = await ask(
        "POST /api/memory/remember", content="The tide turns", agent_id="ann", general=True
    )
    await ask("GET /api/memory/{id}/deliveries", id=told["id"])


async def _node(ask: Tour) -> None:
    token = await ask("POST /api/auth/token", role="agent", scope={"agent": "ann"}, label="laptop")
    await ask("POST /api/auth/token", role="readonly", scope="all")
    seen = await ask.edge.get("/api/auth/whoami", token=token["token"])
    ask.responses["GET /api/auth/whoami"] = [seen]
    await ask("DELETE /api/auth/tokens/{id}", id=token["id"])
    await ask.edge.services.recall_log.store()
    for path in ("repair/retention-sweep", "retention/recover", "audit/graph", "reload"):
        await ask(f"POST /api/{path}")
    await ask("POST /api/model/switch", model="bundled", document_prefix="note: ")
    await ask("GET /api/model")
    await ask("DELETE /api/model/switch")
    for path in ("", "health", "ready", "metrics", "openapi.json", "docs"):
        await ask(f"GET /{path}")
    for path in ("auth/whoami", "auth/tokens", "status", "node", "members", "retention"):
        await ask(f"GET /api/{path}")
    for name in ("usage", "latency", "errors", "memory-search"):
        await ask(f"GET /api/telemetry/{name}")


async def _look_around(ask: Tour) -> None:
    section = {"sequence": "docs/gate.md@k3j5x2", "metadata": {"section": "Gate"}, "who": "eve"}
    section |= {"tags": ["gate"]}
    first = await ask(
        "POST /api/memory/remember",
        content="Gate\n\nIt opens at six.",
        source_id="docs/gate.md#1@k3j5x2",
        created_at="2020-01-01",
        **section,
    )
    await ask("POST /api/memories/news")
    await ask(
        "POST /api/memory/remember",
        content="Gate\n\nIt opens at seven.",
        source_id="docs/gate.md#2@k3j5x2",
        replaces=[first["id"]],
        **section,
    )
    await ask("POST /api/memories/news")
    await ask("POST /api/memories/overview")
    await ask("POST /api/memories/overview", filters={"tags": ["gates"]})
    await ask("POST /api/memories/find", text="e", include_superseded=True, max_tokens=100)
    await ask("POST /api/memories/diff", sequence="gate.md", since="2021-01-01")
    await ask("POST /api/memory/versions", id=first["id"])
