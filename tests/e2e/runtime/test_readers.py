"""Readers as an operator runs them: on a replica, paused, alone, and beside the active node."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import secrets
import shutil
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from typing import Any

import httpx
import psutil
import pytest

from mnemesh import AsyncClient, BlockingClient, Refused
from mnemesh.client.watching import MAX_WAIT_S
from ops.mesh.api import Api, ApiError
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import START_S, UP, Node, free_port
from tests.e2e.programs import hits, programs
from tests.support.cluster import make_server, readable_folder

pytestmark = pytest.mark.e2e

LEASE_S = 600
"""Longer than any test, which shortens it in the database where it must run out."""


def until(condition: Callable[[], object], what: str) -> None:
    wait_until(lambda: bool(condition()), START_S, what)


def status_of(call: Callable[[], object]) -> int:
    try:
        call()
    except ApiError as error:
        return error.status
    return 200


def url_of(node: Node) -> str:
    return (node.workspace / ".daemon" / "http").read_text(encoding="ascii").strip()


def own_recalls(node: Node) -> float:
    """How many recalls the process has answered itself."""
    series = 'mnemesh_memory_operations_total{operation="recall",result="ok"} '
    lines = node.api.text("/metrics").splitlines()
    return sum(float(line.removeprefix(series)) for line in lines if line.startswith(series))


def own_hits(node: Node, agent: str, query: str) -> list[str]:
    """The hits of a recall that is not passed on, as a busy machine may make a reader do."""
    found: list[str] = []

    def is_answered() -> bool:
        before = own_recalls(node)
        status = status_of(lambda: found.__setitem__(slice(None), hits(node, agent, query)))
        return status == 200 and own_recalls(node) > before

    until(is_answered, "a recall that the reader answers")
    return sorted(found)


async def mesh_hits(node: Node, agent: str, query: str) -> list[str]:
    """The hits of a recall over the agent port that a reader first tries to pass on."""
    async with asyncio.timeout(START_S), AsyncClient(node.workspace, agent=agent) as client:
        answer = await client.recall(query, reach="mesh")
    return [each.content for each in answer.hits]


def certificate_of(node: Node, agent: str) -> Any:
    erasure = node.api.post("/api/erasures", {"scope": {"kind": "agent", "id": agent}})
    path = f"/api/erasures/{erasure['erasure_id']}"
    until(lambda: node.api.get(path)["certificate"], "the certificate")
    envelope = json.loads(node.api.raw(f"{path}/certificate"))
    return json.loads(base64.b64decode(envelope["payload"]))["predicate"]


def mcp_call(node: Node, token: str, tool: str, **arguments: object) -> Any:
    call = {"name": tool, "arguments": arguments}
    answer = httpx.post(
        f"{url_of(node)}/mcp?agent=bob",
        json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call},
        headers={
            "Authorization": f"Bearer {token}",
            "Accept": "application/json, text/event-stream",
        },
        timeout=START_S,
        verify=False,
    )
    result = answer.json()["result"]
    assert not result["isError"], result
    return result["content"][0]["text"]


def test_a_reader_on_a_replica_returns_nothing_that_was_deleted() -> None:
    with (
        readable_folder() as folder,
        programs("1", "2") as (active, reader),
        ThreadPoolExecutor() as threads,
    ):
        primary = make_server(folder / "pg")
        primary.sql("GRANT pg_monitor TO mnemesh")
        replica = primary.copy("replica")
        dsn = primary.dsn.replace(primary.address, f"{primary.address},{replica.address}")
        given = ("env", f"MNEMESH_DSN={dsn}", f"MNEMESH_CLUSTER_KEY={secrets.token_hex(32)}", *UP)
        shutil.rmtree(reader.workspace)
        for node, options in ((active, ()), (reader, ("--reader", "--replica", replica.dsn))):
            node.write_config(
                {
                    "database": {"lease": "10m"},
                    "readers": {"lease": f"{LEASE_S}s"},
                    "search": {"index": "scan"},  # the next test has the graph of a small node
                    "telemetry": {"recall_qa_enabled": True},
                }
            )
            node.program = (*given, *options, "--port", str(free_port()))
            node.spawn()
            await_node(node)
        assert reader.api.get("/ready") == {"ready": True, "role": "reader"}
        assert reader.process is not None

        # Writes are passed on, and read back at once.
        for name in ("bob", "eve", "ida"):
            reader.api.post("/api/agents", {"name": name})
            reader.api.remember(name, None, f"The kettle of {name} is red.")
        first = active.api.remember("bob", None, "The kettle code is 4711.")["id"]
        assert "The kettle code is 4711." in own_hits(reader, "bob", "kettle")
        reader.api.post("/api/memory/modify", {"agent_id": "bob", "id": first, "content": "Kettle"})
        assert own_hits(reader, "bob", "kettle") == ["Kettle", "The kettle of bob is red."]
        named = {"agent_id": "bob", "ids": [first]}
        active.api.post("/api/memory/delete", named)
        assert own_hits(reader, "bob", "kettle") == ["The kettle of bob is red."]
        active.api.post("/api/memory/recover", {"agent_id": "bob", "id": first})
        assert "Kettle" in own_hits(reader, "bob", "kettle")
        context = reader.api.post("/api/context", {"agent_id": "bob", "query": "kettle"})
        assert "is red" in context["text"]
        with BlockingClient(reader.workspace, agent="bob") as client:
            stored = client.remember("The teapot is green.")
            assert client.recall("teapot").hits[0].content == "The teapot is green."
            client.forget(stored.id)
            assert all("teapot" not in each.content for each in client.recall("teapot").hits)
        until(lambda: primary.sql("SELECT 1 FROM recall_log"), "logged recalls")

        # A replica's snapshots do not list a transaction that later ones have overtaken.
        active.api.remember("bob", None, "The jug is old.")
        assert "The jug is old." in own_hits(reader, "bob", "jug")
        hide = "UPDATE memories SET deleted_at = now() WHERE content = 'The jug is old.'"
        primary.sql("BEGIN", hide, "SELECT pg_sleep(1.5)", "COMMIT")
        assert "The jug is old." not in own_hits(reader, "bob", "jug")

        # Tokens work over MCP, too, until they are revoked.
        issued = active.api.post("/api/auth/token", {"role": "admin", "scope": "all"})
        mcp_call(reader, issued["token"], "remember", content="The mug is blue.")
        assert "mug is blue" in mcp_call(reader, issued["token"], "recall", query="mug")
        with closing(Api(url_of(reader), issued["token"])) as api:
            token_id = api.get("/api/auth/whoami")["claims"]["jti"]
            active.api._call("DELETE", f"/api/auth/tokens/{token_id}")
            assert status_of(lambda: api.recall("bob", "kettle")) == 401

        certificate = certificate_of(active, "eve")
        confirmed = " | ".join(certificate["verification"]["scanned"])
        assert f"{reader.workspace}/memory: erased, as it confirmed" in confirmed
        assert not any("of reader" in each for each in certificate["not_covered"])

        # A reader whose replica is behind answers nothing itself, and holds no forget up.
        replica.sql("SELECT pg_wal_replay_pause()")
        until(
            lambda: replica.sql("SELECT pg_get_wal_replay_pause_state()") == ["paused"], "a pause"
        )
        active.api.forget("bob", [first])
        before = own_recalls(reader)
        assert status_of(lambda: reader.api.get("/ready")) == 503
        assert not reader.api.has("bob", first)
        assert "Kettle" not in hits(reader, "bob", "kettle")
        assert own_recalls(reader) == before
        replica.sql("SELECT pg_wal_replay_resume()")
        assert "Kettle" not in own_hits(reader, "bob", "kettle")

        # A forget waits for a paused reader's lease. With its replica, it is listed as pending.
        second = active.api.remember("bob", None, "The kettle is hot.")["id"]
        assert "The kettle is hot." in own_hits(reader, "bob", "kettle")
        replica.sql("SELECT pg_wal_replay_pause()")
        reader.process.send_signal(signal.SIGSTOP)
        until(lambda: primary.sql(IS_SILENT) == ["0"], "the reader's last beat")
        forgetting = threads.submit(active.api.forget, "bob", [second])
        until(lambda: primary.sql("SELECT 1 FROM followers WHERE asked <> answered"), "the wait")
        assert not forgetting.done()
        primary.sql("UPDATE followers SET lease_ms = 0")
        forgetting.result()
        pending = [
            each for each in certificate_of(active, "ida")["not_covered"] if "pending" in each
        ]
        assert [each.split()[0] for each in pending] == ["database", "memory"]
        assert active.command("ledger", "check").returncode == 0
        reader.process.send_signal(signal.SIGCONT)
        replica.sql("SELECT pg_wal_replay_resume()")
        until(lambda: not primary.sql("SELECT unnest(erasing) FROM followers"), "the confirmation")
        assert status_of(lambda: hits(reader, "ida", "kettle")) == 410
        assert "The kettle is hot." not in own_hits(reader, "bob", "kettle")

        # Recalls go on without the active node, without the primary, and after a promotion.
        active.kill()
        assert status_of(lambda: reader.api.remember("bob", None, "Lost")) == 503
        assert "The kettle of bob is red." in asyncio.run(mesh_hits(reader, "bob", "kettle"))
        primary.kill()
        assert "The kettle of bob is red." in own_hits(reader, "bob", "kettle")
        replica.configure(synchronous_standby_names="")
        replica.promote()
        for _ in range(2):  # the second shows that the reader has had the reply to the first
            later = f"SELECT 1 FROM followers WHERE beat > {replica.sql(LAST_BEAT)[0]}"
            until(partial(replica.sql, later), "a beat on the new primary")
        replica.sql("UPDATE memories SET deleted_at = now() WHERE content LIKE 'The mug%'")
        assert own_hits(reader, "bob", "mug kettle") == ["The kettle of bob is red."]
        reader.stop()
        assert int(replica.sql("SELECT count(*) FROM memory_accesses")[0]) > 0
        assert replica.sql("SELECT max(lease_ms) FROM followers") == ["0"]


LAST_BEAT = "SELECT max(beat) FROM followers"
IS_SILENT = (
    "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'mnemesh follower' "
    "AND state <> 'idle'"
)


def await_node(node: Node) -> None:
    """`wait_ready`, which needs the active node to have opened its link for a reader."""

    def is_up() -> bool:
        return status_of(node.wait_ready) == 200

    until(is_up, "the node")


def test_a_busy_watch_through_a_reader_gets_nothing_that_was_forgotten() -> None:
    with programs("1") as (node,), ExitStack() as stack:
        node.program = (*UP, "--readers", "1")
        node.start()
        client = stack.enter_context(BlockingClient(node.workspace))
        pid_file = node.workspace / "memory" / "readers" / "1" / "pid"
        until(pid_file.exists, "the reader")
        reader = psutil.Process(int(pid_file.read_text(encoding="ascii")))
        writer, watcher = map(client.project("launch").agent, ("writer", "watcher"))
        stored = [writer.remember(f"Part {number} is late.") for number in range(3)]
        own = str(node.workspace / ".daemon" / "agent.sock")
        watches = []

        def sessions() -> set[int]:
            return {each.fd for each in reader.net_connections("unix") if each.laddr == own}

        def reader_has_watch() -> bool:
            if watches:
                watches.pop().close()
            until(lambda: sessions() <= before, "the end of the last watch")
            watches.append(watcher.watch(0, everything=True, idle_s=START_S))
            return bool(sessions() - before)

        before = sessions()
        until(reader_has_watch, "a watch that the reader serves")
        with watches[0] as deliveries:
            assert next(deliveries).memory.id == stored[0].id
            time.sleep(2 * MAX_WAIT_S)
            writer.forget(stored[1].id)
            assert next(deliveries).memory.id == stored[2].id


def test_readers_beside_a_node_share_its_addresses_and_end_with_it() -> None:
    with programs("1") as (node,), ExitStack() as stack:
        node.program = (*UP, "--readers", "1")
        node.start()
        folder = node.workspace / "memory" / "readers" / "1"
        until((folder / "pid").exists, "the reader")
        pid = int((folder / "pid").read_text(encoding="ascii"))
        process = psutil.Process(pid)
        own = node.workspace / ".daemon" / "agent.sock"

        def has_session() -> bool:
            clients.append(stack.enter_context(BlockingClient(node.workspace)))
            clients[-1].recall("kettle")
            return any(each.laddr == str(own) for each in process.net_connections("unix"))

        clients: list[Any] = []
        until(has_session, "a connection that the reader serves")
        for number, writer in enumerate(clients[-2:]):
            stored = writer.remember(f"Kettle {number} is red.")
            assert all(each.recall("kettle").hits[0].id == stored.id for each in clients[-2:])
            writer.forget(stored.id)
            assert not any(each.recall("kettle").hits for each in clients[-2:])

        node.api.post("/api/agents", {"name": "desk"})
        for _ in range(5):  # a busy reader passes a recall on
            clients[-1].api.recall(query="tea", agent_id="desk", user_id="ann")
        assert status_of(lambda: node.api.remember("desk", None, "Whose words?")) == 400

        for number, writer in enumerate(clients[-2:]):
            writer.remember("Ann likes tea.", user_id=f"ann{number}")
            assert all(each.recall("tea", user_id=f"ann{number}").hits for each in clients[-2:])
            node.api.post("/api/erasures/user", {"agent_id": "default", "user_id": f"ann{number}"})
            assert not any(each.recall("tea", user_id=f"ann{number}").hits for each in clients[-2:])

        lead = clients[-1].project("launch").agent("lead")  # over the reader's connection
        worker = clients[-1].project("launch").agent("worker")
        finding = worker.remember("Lumo is late.")
        worker.retire()
        assert [(each.id, each.agent) for each in lead.recall("Lumo").hits] == [
            (finding.id, "worker")
        ]
        with pytest.raises(Refused, match="has retired"):
            worker.recall("Lumo")

        credential = (node.workspace / ".daemon" / "credential").read_text(encoding="ascii").strip()

        def has_request() -> bool:
            api = stack.enter_context(closing(Api(url_of(node), credential)))
            note = {"content": f"Mug {secrets.token_hex(4)}", "general": True}
            memory_id = api.post("/api/memory/remember", note)["id"]
            assert api.has("default", memory_id)
            assert api.get("/api/status")["role"] == "active"
            port = int(url_of(node).rpartition(":")[2])
            return any(each.laddr[1] == port and each.raddr for each in process.net_connections())

        until(has_request, "an HTTP connection that the reader serves")
        stack.close()

        os.kill(pid, signal.SIGTERM)
        until(lambda: not psutil.pid_exists(pid) and (folder / "pid").exists(), "its replacement")
        pid = int((folder / "pid").read_text(encoding="ascii"))
        node.stop()
        assert not psutil.pid_exists(pid)
