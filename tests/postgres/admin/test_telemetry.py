"""What the node knows of its own use: calls, errors, recalls and MEMORY.md."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
import trio

from erasure import driver, requests
from node.memory.forget import forget
from node.telemetry.call_times import CallTimes, summary
from node.telemetry.logs import RECENT
from node.workers.memory_summary import HEAD, SummaryFile
from storage.model import id_text
from storage.postgres.database_errors import DatabaseUnavailable
from storage.rows.maintenance import logged_recalls
from tests.support.erasure_nodes import agent as scope_of
from tests.support.erasure_nodes import predicate, project, request
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow

CANARY = "the canary sings at dawn"


def test_percentiles_are_those_of_the_last_calls() -> None:
    assert summary([0.04, 0.01, 0.03, 0.02]) == CallTimes(4, 25, 20, 40, 40)


async def test_the_log_of_recalls_keeps_nothing_of_a_forgotten_memory(edge: Edge) -> None:
    world, log = edge.world, edge.services.recall_log
    agent = world.context.agents.resolve(None)
    stored = await world.store(agent, CANARY)
    body = {"query": CANARY}
    await edge.post("/api/memory/recall", body)
    await log.store()
    assert await world.value("SELECT count(*) FROM recall_log") == 0  # off
    edge.configure(telemetry={"recall_qa_enabled": True})
    await edge.post("/api/memory/recall", body)
    await edge.post("/api/memory/recall", {"query": "zzz", "filters": {"tags": ["none"]}})
    await log.store()

    shown = (await edge.get("/api/telemetry/memory-search")).json()
    assert [one["query"] for one in shown["items"]] == ["zzz", CANARY]
    (hit,) = shown["items"][1]["results"]
    assert (hit["rank"], hit["id"], hit["content"]) == (1, id_text(stored.id), CANARY)
    empty = await edge.get("/api/telemetry/memory-search", params={"no_hits": "1"})
    assert [one["query"] for one in empty.json()["items"]] == ["zzz"]

    await edge.post("/api/memory/recall", body)  # written after the forget
    await forget(world.context, agent, [stored.id])
    await log.store()
    assert [row[0] for row in await world.rows("SELECT query FROM recall_log")] == ["zzz"]
    world.pass_time(days=91)
    assert (await world.retention().sweep())["recallQaPurged"] == 1


async def test_recalls_are_logged_after_the_database_was_unavailable(edge: Edge) -> None:
    edge.configure(telemetry={"recall_qa_enabled": True})
    await edge.post("/api/memory/recall", {"query": "zzz"})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(logged_recalls, "insert", AsyncMock(side_effect=DatabaseUnavailable()))
        with pytest.raises(DatabaseUnavailable):
            await edge.services.recall_log.store()
    await edge.services.recall_log.store()
    assert [row[0] for row in await edge.world.rows("SELECT query FROM recall_log")] == ["zzz"]


async def test_no_recall_is_logged_for_an_erased_project(edge: Edge) -> None:
    erased = await edge.world.project("p")
    await edge.world.agent("alice", project_id=erased)
    edge.configure(telemetry={"recall_qa_enabled": True})
    await edge.post("/api/memory/recall", {"query": CANARY, "agent_id": "alice"})
    await edge.post("/api/memory/recall", {"query": "zzz"})
    await requests.erase(edge.services.erasure, request(project(erased)))
    await edge.services.recall_log.store()
    assert [row[0] for row in await edge.world.rows("SELECT query FROM recall_log")] == ["zzz"]


async def test_calls_and_errors_are_counted_for_operators(edge: Edge) -> None:
    await edge.post("/api/memory/recall", {"query": "tea"})
    times = (await edge.get("/api/telemetry/latency")).json()
    assert times["recall"]["count"] == 1
    assert set((await edge.get("/api/telemetry/usage")).json()) == {"endpoints"}
    RECENT.handle(logging.LogRecord("node", logging.ERROR, "", 1, "it failed: %s", (CANARY,), None))
    (line, *_) = (await edge.get("/api/telemetry/errors")).json()["errors"]
    assert line["message"] == "it failed: [withheld]"


async def test_memory_md_names_no_memory_that_was_forgotten(edge: Edge) -> None:
    world, summary_worker = edge.world, edge.services.workers.summary
    agent, path = world.context.agents.resolve(None), edge.services.workspace.memory_summary
    stored = await world.store(agent, CANARY, pinned=True)
    await world.store(agent, "tea is green", importance=0.9)
    await summary_worker.write()
    lines = path.read_text().splitlines()
    assert [line.partition(" <!--")[0] for line in lines[3:]] == [f"- {CANARY}", "- tea is green"]
    await forget(world.context, agent, [stored.id])
    assert not path.exists()
    await summary_worker.write()
    assert CANARY not in path.read_text()

    path.write_text("my own notes")
    await summary_worker.write()
    assert path.read_text() == "my own notes"
    path.unlink()
    path.mkdir()
    await summary_worker.write()
    summary = SummaryFile(path)
    summary.drop()
    assert (path.is_dir(), summary.count([stored.id])) == (True, 0)


def deny(patch: pytest.MonkeyPatch, method: str, denied: Path) -> None:
    """Make a method of `Path` raise PermissionError for one file, also for root."""
    original = getattr(Path, method)

    def call(path: Path, *args: Any, **options: Any) -> Any:
        if path == denied:
            raise PermissionError
        return original(path, *args, **options)

    patch.setattr(Path, method, call)


@pytest.mark.parametrize("method", ["open", "unlink"])
async def test_a_forget_ends_although_memory_md_is_inaccessible(
    edge: Edge, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    world, agent = edge.world, edge.services.agents.resolve(None)
    stored = await world.store(agent, CANARY)
    await edge.services.workers.summary.write()
    deny(monkeypatch, method, edge.services.workspace.memory_summary)
    await forget(world.context, agent, [stored.id])
    assert stored.id not in world.graph


async def test_an_unreadable_memory_md_delays_only_the_certificate(edge: Edge) -> None:
    services, alice = edge.services, await edge.world.agent("alice")
    edge.configure(agent={"name": "alice"})
    await edge.world.store(alice, CANARY)
    await services.workers.summary.write()
    with pytest.MonkeyPatch.context() as patch:
        deny(patch, "open", services.workspace.memory_summary)
        with pytest.raises(PermissionError):
            await requests.erase(services.erasure, request(scope_of(alice.id)))
    assert await edge.world.value("SELECT count(*) FROM memories") == 0
    assert await edge.world.value("SELECT state FROM erasures") == "snapshotted"
    await driver.resume(services.erasure)
    assert not services.workspace.memory_summary.exists()


async def test_an_erasure_leaves_no_trace_in_logs_and_files(edge: Edge) -> None:
    services, alice = edge.services, await edge.world.agent("alice")
    edge.configure(telemetry={"recall_qa_enabled": True}, agent={"name": "alice"})
    await edge.world.store(alice, CANARY)
    await edge.post("/api/memory/recall", {"query": CANARY, "agent_id": "alice"})
    await services.recall_log.store()
    await services.workers.summary.write()
    path = services.workspace.memory_summary
    assert path.read_text().startswith(HEAD)
    async with trio.open_nursery() as nursery:
        await nursery.start(driver.run, services.erasure)
        done = await requests.erase(services.erasure, request(scope_of(alice.id)))
        nursery.cancel_scope.cancel()
    assert predicate(done.certificate)["tiers"]["pg.recall_log"]["removed"] == 1
    assert await edge.world.value("SELECT count(*) FROM recall_log") == 0
    assert not path.exists()


async def test_identity_files_are_read_by_their_own_agent(edge: Edge) -> None:
    workspace, alice = edge.services.workspace, await edge.world.agent("alice")
    (workspace.root / "USER.md").write_text("Ann")
    (workspace.agents / alice.name).mkdir()
    (workspace.agents / alice.name / "SOUL.md").write_text("calm")
    edge.configure(auth={"mode": "team"})
    token = edge.token("agent", {"agent": "alice"})
    own = await edge.request("GET", "/api/identity", token=token)
    other = await edge.request("GET", "/api/identity", token=token, params={"agent_id": "default"})
    assert (own.json(), other.status_code) == ({"files": {"SOUL.md": "calm"}}, 403)
