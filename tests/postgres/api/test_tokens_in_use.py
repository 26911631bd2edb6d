"""Issued tokens: their list, their revocation, and what their id and their scope mean."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any

import httpx
import pytest
import trio

from erasure import driver
from mnemesh.client import Refused
from node.knowledge import imported_lines
from node.memory import forget
from node.memory.operations import transfer
from storage.model import ReadPolicy
from tests.support.mesh import until
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served
from tests.support.watching import SEA, announce, sailors

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.slow

IN_FORCE_S = 5.0


async def issue(edge: Edge, role: str, scope: Any, **body: Any) -> dict[str, Any]:
    """Issue a token as an administrator."""
    admin = edge.token("admin", id="tok_admin")
    answer = await edge.post("/api/auth/token", {"role": role, "scope": scope} | body, token=admin)
    assert answer.status_code == 200, answer.text
    issued: dict[str, Any] = answer.json()
    return issued


async def revoke(edge: Edge, token_id: str) -> httpx.Response:
    admin = edge.token("admin", id="tok_admin")
    return await edge.request("DELETE", f"/api/auth/tokens/{token_id}", token=admin)


async def status(edge: Edge, token: str) -> int:
    return (await edge.get("/api/agents", token=token)).status_code


async def test_issued_tokens_are_listed_with_their_scope_and_without_their_text(edge: Edge) -> None:
    edge.configure(auth={"mode": "team"})
    await edge.world.agent("bob")
    issued = await issue(edge, "agent", {"agent": "bob"}, label="laptop", ttlSeconds=60)
    admin = edge.token("admin", id="tok_admin")
    answer = await edge.get("/api/auth/tokens", token=admin)
    assert answer.json() == {
        "tokens": [
            {
                "id": issued["id"],
                "role": "agent",
                "scope": {"agent": "bob"},
                "label": "laptop",
                "created": "2026-08-01T12:00:00.000Z",
                "expires": "2026-08-01T12:01:00.000Z",
                "revoked": None,
            }
        ]
    }


async def test_a_revoked_token_stays_revoked_after_a_restart(edge: Edge) -> None:
    edge.configure(auth={"mode": "team"})
    kept, gone = [await issue(edge, "readonly", "all") for _ in range(2)]
    assert (await revoke(edge, gone["id"])).json() == {"revoked": gone["id"]}
    assert [await status(edge, each["token"]) for each in (kept, gone)] == [200, 401]
    assert (await revoke(edge, "tok_unknown")).status_code == 404
    await edge.world.restart()
    authority = edge.services.authority
    authority.identify(f"Bearer {kept['token']}", None)
    with pytest.raises(Exception, match="token revoked"):
        authority.identify(f"Bearer {gone['token']}", None)


@pytest.mark.parametrize("content", [None, bytes(32)])
async def test_another_secret_ends_all_tokens_of_a_running_node(
    edge: Edge, content: bytes | None
) -> None:
    edge.configure(auth={"mode": "team"})
    token = edge.token("admin")
    assert await status(edge, token) == 200
    secret = edge.services.workspace.auth_secret
    secret.unlink()
    if content is not None:
        secret.write_bytes(content)

    async def is_refused() -> bool:
        return await status(edge, token) == 401

    await until(is_refused, "the token is refused", IN_FORCE_S)
    assert len(secret.read_bytes()) == 32


async def test_revoking_a_token_ends_its_watches_and_its_connection(
    port: Port, served: Edge
) -> None:
    edge = port.edge
    await sailors(edge.world, "bob")
    edge.configure(auth={"mode": "team"}, network={"port": 0})
    issued = await issue(edge, "agent", {"agent": "bob"})
    headers = {"Authorization": f"Bearer {issued['token']}"}
    begun = trio.Event()

    async def watch_over_http() -> None:
        """Runs until the node ends the stream."""
        async with (
            httpx.AsyncClient(base_url=served.url, timeout=60) as client,
            client.stream("GET", "/api/memory/watch", headers=headers) as answer,
        ):
            async for _ in answer.aiter_lines():
                await served.asyncio_thread.to_trio(happened, begun)

    async with port.client(token=issued["token"]) as client, client.watch() as deliveries:
        with trio.fail_after(60) as limit:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(served.asyncio_thread.call, watch_over_http)
                await begun.wait()
                await revoke(edge, issued["id"])
                limit.deadline = trio.current_time() + IN_FORCE_S
                with pytest.raises(Refused, match="token revoked"):
                    await deliveries.__anext__()
                with pytest.raises(Refused, match="token revoked"):
                    await client.ping()


async def happened(event: trio.Event) -> None:
    event.set()


async def test_a_new_agent_of_an_old_name_is_not_reached(edge: Edge) -> None:
    edge.configure(auth={"mode": "team"})
    await edge.world.agent("bob")
    old = (await issue(edge, "agent", {"agent": "bob"}))["token"]
    admin = edge.token("admin", id="tok_admin")
    await edge.request("DELETE", "/api/agents/bob", params={"purge": "true"}, token=admin)
    tenant = await edge.world.agent("bob")
    await edge.world.store(tenant, "of the new tenant")
    assert (await edge.get("/api/memories", token=old)).json()["memories"] == []
    named = await edge.get("/api/memories", params={"agent_id": "bob"}, token=old)
    assert named.status_code == 403
    wrote = await edge.post("/api/memory/remember", {"content": "x"}, token=old)
    assert wrote.status_code == 404


async def test_each_token_has_its_own_limits_on_both_doors_and_its_id_in_history(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    edge = port.edge
    await edge.world.agent("ann")
    await edge.world.agent("bob")
    edge.configure(auth={"mode": "team", "rate_limits": {"forget": {"max": 2}}})
    ann, bob = [await issue(edge, "agent", {"agent": name}) for name in ("ann", "bob")]
    async with port.client(token=ann["token"]) as client:
        for text in ("one", "two"):
            stored = await client.remember(text)
            await client.forget(stored.memory.id)
    body = {"id": "0" * 32}
    late = await edge.post("/api/memory/forget", body, token=ann["token"])
    other = await edge.post("/api/memory/forget", body, token=bob["token"])
    assert (late.status_code, other.status_code) == (429, 404)
    row = (await edge.post("/api/memory/remember", {"content": "x"}, token=bob["token"])).json()
    events = await edge.get(f"/api/memory/{row['id']}/history", token=bob["token"])
    assert [event["changed_by"] for event in events.json()["events"]] == [bob["id"]]


async def test_an_agent_stores_in_its_project_and_reads_others_there_alone(edge: Edge) -> None:
    red, blue = [await edge.world.project(name) for name in ("red", "blue")]
    for name, project in (("ann", red), ("bob", blue), ("cat", red), ("dan", None)):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    for name in ("ann", "bob", "cat", "dan"):
        body = {"content": f"the harbour by {name}", "agent_id": name}
        row = (await edge.post("/api/memory/remember", body)).json()
        assert row["project"] == {"ann": "red", "cat": "red", "bob": "blue", "dan": None}[name]

    async def found(reader: str, **options: Any) -> set[str]:
        body = {"query": "the harbour", "agent_id": reader} | options
        answer = await edge.post("/api/memory/recall", body)
        return {hit["agent_id"] for hit in answer.json()["results"]}

    (vector,) = await edge.world.context.embedder.embed(["the harbour"])
    for fast in ({}, {"fast": True}, {"fast": True, "vector": vector.tolist()}):
        assert await found("ann", **fast) == {"ann", "cat"}
        assert await found("bob", **fast) == {"bob"}
        assert await found("dan", **fast) == {"dan"}


async def test_an_agent_that_moves_keeps_its_memories_and_a_project_token_does_not(
    edge: Edge,
) -> None:
    """Also how agents are treated that wrote into several projects before."""
    red, blue = [await edge.world.project(name) for name in ("red", "blue")]
    ann = await edge.world.agent("ann", project_id=red)
    await edge.world.store(ann, "the harbour in red", project_id=red)
    ann = await edge.world.agent("ann", project_id=blue)
    await edge.world.store(ann, "the harbour in blue", project_id=blue)
    edge.configure(auth={"mode": "team"})
    (vector,) = await edge.world.context.embedder.embed(["the harbour"])
    for scope, count in (({"agent": "ann"}, 2), ({"project": "blue"}, 1)):
        token = edge.token("agent", scope)
        for asked in ({"query": "harbour"}, {"vector": vector.tolist(), "fast": True}):
            body = {"agent_id": "ann"} | asked
            answer = await edge.post("/api/memory/recall", body, token=token)
            assert len(answer.json()["results"]) == count, (scope, asked)
        exported = await edge.get("/api/memory/export", params={"agent_id": "ann"}, token=token)
        assert len(exported.text.splitlines()) == count
        listed = await edge.get("/api/memories", params={"agent_id": "ann"}, token=token)
        assert len(listed.json()["memories"]) == count
        body = {"agent_id": "ann", "filters": {"type": "fact"}, "dry_run": True}
        counted = await edge.post("/api/memory/forget", body, token=token)
        assert counted.json()["count"] == count
    assert (await edge.get("/api/memories", token=edge.token("agent", {"project": "red"}))).is_error
    left = await edge.post("/api/agents", {"name": "ann", "project": ""}, token=edge.token("admin"))
    assert left.json()["project"] is None


async def test_projects_show_a_credential_only_its_own(edge: Edge) -> None:
    red = await edge.world.project("red")
    await edge.world.project("blue")
    await edge.world.agent("ann", project_id=red)
    edge.configure(auth={"mode": "team"})
    seen = {}
    for kind, scope in (("agent", {"agent": "ann"}), ("project", {"project": "red"})):
        answer = await edge.get("/api/projects", token=edge.token("readonly", scope))
        (project,) = answer.json()["projects"]
        seen[kind] = (project["name"], bool(project["nodes"]), bool(project["agents"]))
    assert seen == {"agent": ("red", False, False), "project": ("red", True, True)}


async def test_deliveries_are_numbered_for_each_agent(port: Port) -> None:
    """A cursor tells nothing about the deliveries to others."""
    world = port.edge.world
    project, (ada, *_) = await sailors(world, "ada", "bob")
    for number in range(3):
        await announce(world, ada, project, f"{SEA} {number}")
    await world.agent("late", ReadPolicy.SHARED, description=SEA, project_id=project)
    await world.update_recipients()
    await announce(world, ada, project, f"{SEA} again")
    async with port.client("late") as client, client.watch(after=0) as deliveries:
        assert (await deliveries.__anext__()).seq == 1
        with pytest.raises(Refused, match="no delivery of that number"):
            async with client.watch(after=2):
                pass


async def test_an_erasure_removes_the_label_of_the_agents_tokens(edge: Edge) -> None:
    await edge.world.agent("bob")
    issued = await issue(edge, "officer", {"agent": "bob"}, label="Bob's laptop")
    body = {"scope": {"kind": "agent", "id": "bob"}}
    begun = (await edge.post("/api/erasures", body)).json()
    await driver.drive(edge.services.erasure, begun["erasure_id"])
    (token,) = (await edge.get("/api/auth/tokens")).json()["tokens"]
    shown = json.dumps({name: token[name] for name in ("id", "scope", "label")})
    assert shown == json.dumps({"id": issued["id"], "scope": {"agent": None}, "label": ""})


async def test_a_revoked_token_ends_a_running_deletion_and_import(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    edge.configure(auth={"mode": "team"})
    await edge.world.agent("ann")
    monkeypatch.setattr(forget, "MAX_IDS", 1)
    monkeypatch.setattr(transfer, "BATCH_LINES", 1)

    def revoking(work: Callable[..., Awaitable[Any]], token_id: str) -> Callable[..., Any]:
        async def run(*args: Any, **options: Any) -> Any:
            done = await work(*args, **options)
            edge.services.authority.revoke([token_id])
            return done

        return run

    monkeypatch.setattr(
        imported_lines, "remember_batch", revoking(imported_lines.remember_batch, "tok_import")
    )
    importing = edge.token("agent", {"agent": "ann"}, id="tok_import")
    lines = "\n".join(json.dumps({"content": f"text {n}"}) for n in range(3))
    headers = {"Content-Type": "application/x-ndjson"}
    path = "/api/memory/import"
    answer = await edge.request("POST", path, token=importing, content=lines, headers=headers)
    count = "SELECT count(*) FROM memories WHERE kind = 'cell'"
    assert (answer.status_code, await edge.world.value(count)) == (401, 1)

    writing = edge.token("agent", {"agent": "ann"})
    for number in range(3):
        await edge.post("/api/memory/remember", {"content": f"more {number}"}, token=writing)
    monkeypatch.setattr(forget, "_forget_ids", revoking(forget._forget_ids, "tok_forget"))
    forgetting = edge.token("agent", {"agent": "ann"}, id="tok_forget")
    body = {"filters": {"type": "fact"}}
    answer = await edge.post("/api/memory/forget", body, token=forgetting)
    assert (answer.status_code, await edge.world.value(count)) == (401, 3)


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/api/memory/delete", {"id": "0" * 32, "reason": "\0"}),
        ("GET", "/api/erasures/%00", None),
        ("DELETE", "/api/auth/tokens/%00", None),
    ],
)
async def test_text_that_cannot_be_stored_is_refused(
    edge: Edge, method: str, path: str, body: dict[str, str] | None
) -> None:
    answer = await edge.request(method, path, **({"json": body} if body else {}))
    assert answer.status_code == 400
