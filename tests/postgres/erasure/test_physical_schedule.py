"""The schedule `erasure.physical`: evidence that completes without a person at any node."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from types import SimpleNamespace
from typing import Any

import pytest

from erasure import bundle, physical, physical_schedule, requests, rewrite_times
from erasure.offline.report import PendingKind, Report
from erasure.physical_schedule import PhysicalSchedule
from erasure.settings import ErasureSettings
from node.cli.daemon import create_workspace
from node.config.load import load_config
from node.process.workspace import Workspace
from storage.errors import InvalidInput
from storage.model import Scope, ScopeKind, Visibility, iso_time
from storage.rows.deletion.packed_envelopes import unpack
from storage.user_scope import UserScope
from tests.support.commands import run
from tests.support.erasure_nodes import predicate, request
from tests.support.evidence import verify
from tests.support.memory import Opened, World
from tests.support.mesh import Town, town, until
from tests.support.mesh_erasures import ANN, closed, erasing
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served", "town"]

pytestmark = pytest.mark.slow


def of_new_workspace(folder: Path) -> ErasureSettings:
    create_workspace(Workspace(folder / "new"), 0)
    return load_config(folder / "new", {}).config.erasure.settings()


async def verified(node: Opened, erasure_id: str, folder: Path) -> Report:
    ctx = node.services.erasure
    documents = await bundle.collect(ctx, erasure_id)
    documents["log"] = await bundle.read_log(ctx, erasure_id)
    return verify(Path(mkdtemp(dir=folder)), documents)


async def test_a_users_erasure_on_three_new_nodes_becomes_complete_by_itself(
    town: Town, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(physical_schedule, "QUIET", timedelta())
    a, *others = nodes = [await town.node(name) for name in "abc"]
    team = await town.join("p", *nodes)
    for node in nodes:
        node.services.erasure.settings = of_new_workspace(tmp_path)
        agent = await node.agent("support", "tea", team)
        await node.remember(agent, "Ann likes tea", user_id=ANN, visibility=Visibility.GLOBAL)
    await a.linked(*others)
    await erasing(*nodes)
    user = UserScope.of(Scope(ScopeKind.PROJECT, team), ANN)
    erasure_id = (await requests.erase(a.services.erasure, request(user))).erasure_id or ""
    await closed(a, erasure_id)
    report = await verified(a, erasure_id, tmp_path)
    planned = [item.until for item in report.pending if item.kind is PendingKind.PHYSICAL]
    assert (len(planned), None in planned) == (3, False)

    for node in nodes:
        await node.services.workers.physical.tick()

    async def is_complete() -> bool:
        report = await verified(a, erasure_id, tmp_path)
        return report.lines()[0].startswith("result: valid and complete")

    await until(is_complete, "the evidence is complete")
    assert [await node.services.workers.physical.backlog() for node in nodes] == [None] * 3


@pytest.fixture
def rewrites(monkeypatch: pytest.MonkeyPatch) -> list[None]:
    """Counts the rewrites instead of doing them."""
    done: list[None] = []

    async def count(*_: object) -> None:
        done.append(None)

    async def skip(*_: object) -> None:
        pass

    monkeypatch.setattr(physical, "_rewrite_tables", count)
    monkeypatch.setattr(physical, "_renew_log", skip)
    return done


async def erased(world: World, **settings: Any) -> dict[str, Any]:
    """Erase a user under these settings; the certificate's pending items."""
    world.services.erasure.settings = ErasureSettings(**settings)
    agent = world.services.agents.resolve(None)
    await world.store(agent, "Ann likes tea", user_id=ANN)
    user = UserScope.of(Scope(ScopeKind.AGENT, agent.id), ANN)
    done = await requests.erase(world.services.erasure, request(user, str(world.node.clock.now())))
    found: dict[str, Any] = predicate(done.certificate)["pending"]
    return found


async def after(
    world: World, work: Callable[[], Awaitable[object]] | None = None, **time: float
) -> None:
    world.pass_time(**time)
    await (work or world.services.workers.physical.tick)()


async def test_a_small_node_waits_for_a_quiet_moment_but_not_beyond_a_day(
    edge: Edge, served: Edge, rewrites: list[None]
) -> None:
    world, ask = edge.world, partial(edge.post, "/api/memory/recall", {"query": "tea"})
    due = iso_time(world.now[0] + timedelta(days=1))
    assert (await erased(world, physical="auto"))["physical_due"][:19] == due[:19]
    assert (await edge.get("/api/status")).json()["erased_bytes"]["due"][:19] == due[:19]
    assert "for 1 erasure; the rewrite is due by" in (await run(served, "status")).output
    agent = world.services.agents.resolve(None)
    for busy in (ask, partial(world.store, agent, "news"), ask):
        await after(world, busy, seconds=20)
        await after(world, seconds=20)
    assert not rewrites
    await after(world, seconds=31)
    assert (len(rewrites), await world.services.workers.physical.backlog()) == (1, None)

    await erased(world, physical="auto")
    for hours, count in ((22, 1), (1, 2)):
        await after(world, ask, hours=hours)
        await after(world, seconds=1)
        assert len(rewrites) == count

    await erased(world, physical="auto")
    restarted = PhysicalSchedule(world.services.erasure, world.services.workspace.root)
    await after(world, restarted.catch_up, days=2)
    assert len(rewrites) == 3


async def test_an_external_database_is_rewritten_by_default(
    edge: Edge, rewrites: list[None]
) -> None:
    edge.world.services.erasure.has_own_server = False
    assert "physical_due" in await erased(edge.world, physical="auto")
    for _ in range(2):
        await after(edge.world, seconds=31)
    assert len(rewrites) == 1


async def test_a_large_node_waits_for_a_long_quiet_once_a_day_but_not_beyond_the_due_date(
    edge: Edge, rewrites: list[None], monkeypatch: pytest.MonkeyPatch
) -> None:
    world, ask = edge.world, partial(edge.post, "/api/memory/recall", {"query": "tea"})
    monkeypatch.setattr(rewrite_times, "LARGE_BYTES", 1)
    due = iso_time(world.now[0] + timedelta(days=7))
    assert (await erased(world, physical="auto"))["physical_due"][:19] == due[:19]
    for minutes, count in ((0, 0), (9, 0), (2, 1)):
        await after(world, minutes=minutes)
        assert len(rewrites) == count

    await erased(world, physical="auto")
    for hours, count in ((0, 1), (23, 1), (2, 2)):
        await after(world, hours=hours)
        assert len(rewrites) == count

    await erased(world, physical="auto", due_ms=2 * 86_400_000)
    for hours, count in ((46, 2), (1, 3)):
        await after(world, ask, hours=hours)
        await after(world, seconds=1)
        assert len(rewrites) == count
    assert (await edge.get("/api/status")).json()["problems"] == []


async def test_a_rewrite_that_keeps_failing_is_tried_ever_less_often_and_fails_the_status(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts: list[None] = []

    async def fail(*_: object) -> None:
        attempts.append(None)
        raise physical.FilesKept("grant it MAINTAIN")

    monkeypatch.setattr(physical, "_rewrite_tables", fail)
    monkeypatch.setattr(physical_schedule, "PAUSE_FACTOR", 10**9)
    await erased(edge.world, physical="auto")
    for _ in range(30):
        await after(edge.world, hours=1)
    (problem,) = (await edge.get("/api/status")).json()["problems"]
    assert (len(attempts), problem["code"]) == (6, "physical_overdue")
    assert "MAINTAIN" in problem["todo"]


async def test_a_node_with_a_window_rewrites_only_in_it_and_with_room_on_the_disk(
    edge: Edge, rewrites: list[None], monkeypatch: pytest.MonkeyPatch
) -> None:
    world = edge.world
    world.now[0] = world.now[0].replace(hour=12, minute=0, second=0) + timedelta(days=1)
    due = (await erased(world, physical="23:30-01:00"))["physical_due"]
    assert due == f"{world.now[0] + timedelta(days=1):%Y-%m-%d}T01:00:00Z"
    await after(world, hours=11)
    with monkeypatch.context() as patch:
        patch.setattr("shutil.disk_usage", lambda _: SimpleNamespace(free=1 << 20))
        await after(world, hours=1)
        backlog = await world.services.workers.physical.backlog()
    assert backlog is not None
    assert (rewrites, backlog.erasures, "disk space" in str(backlog.waits_for)) == ([], 1, True)
    await after(world, minutes=30)
    assert (len(rewrites), await world.services.workers.physical.backlog()) == (1, None)


async def test_backups_are_pending_once_the_node_has_made_one_and_until_they_expire(
    edge: Edge, rewrites: list[None], tmp_path: Path
) -> None:
    world, auto = edge.world, {"physical": "auto", "counts_backups": True}
    assert (await erased(world, **auto))["backups"]["stance"] == "none"
    world.services.erasure.has_own_server = False
    assert (await erased(world, **auto))["backups"]["stance"] == "undeclared"
    world.services.erasure.has_own_server = True
    world.services.workspace.backed_up.touch()
    assert (await erased(world, **auto))["backups"]["stance"] == "undeclared"

    async def stances() -> list[str]:
        rows = await world.rows("SELECT envelope FROM erasure_documents WHERE doc = 'addendum'")
        return sorted(predicate(unpack(row[0]))["pending"]["backups"]["stance"] for row in rows)

    await after(world, days=1)
    assert await stances() == ["none", "undeclared", "undeclared"]
    world.services.erasure.settings = ErasureSettings(
        physical="auto", backup_window_ms=3 * 86_400_000
    )
    for days, none in ((1, 1), (1, 1), (2, 3)):
        await after(world, days=days)
        assert (await stances()).count("none") == none
    assert len(rewrites) == 1


async def test_a_manual_schedule_waits_for_the_command_and_fails_the_status_at_the_due_date(
    edge: Edge, rewrites: list[None]
) -> None:
    assert "physical_due" not in json.dumps(await erased(edge.world))
    for _ in range(2):
        await after(edge.world, days=2)
    status = (await edge.get("/api/status")).json()
    assert (rewrites, status["problems"], status["erased_bytes"]["due"]) == ([], [], None)
    await after(edge.world, days=27)
    (problem,) = (await edge.get("/api/status")).json()["problems"]
    assert (rewrites, problem["code"]) == ([], "physical_overdue")


@pytest.mark.parametrize(
    ("schedule", "count", "problems"), [("auto", 1, []), ("manual", 0, ["physical_overdue"])]
)
async def test_the_rewrite_of_a_late_erasure_is_due_within_an_hour(
    edge: Edge, served: Edge, rewrites: list[None], schedule: str, count: int, problems: list[str]
) -> None:
    world = edge.world
    world.services.erasure.settings = ErasureSettings(physical=schedule)
    await world.store(world.services.agents.resolve(None), "Ann likes tea", user_id="ann")
    requested = f"{world.now[0] - timedelta(days=60):%Y-%m-%d}"
    agent = world.services.agents.resolve(None).name
    await run(
        served, "erase", "user", "ann", "--agent", agent, "--yes", "--request-date", requested
    )
    await after(world, seconds=1)
    assert (len(rewrites), (await edge.get("/api/status")).json()["problems"]) == (count, [])
    await after(world, minutes=61)
    assert [each["code"] for each in (await edge.get("/api/status")).json()["problems"]] == problems


@pytest.mark.parametrize("text", ["on", "", "2-4", "02:00-02:00", "02:00-24:00", "02:00"])
def test_a_malformed_schedule_is_refused(text: str) -> None:
    with pytest.raises(InvalidInput, match=r"erasure\.physical: expected auto, manual, or"):
        ErasureSettings(physical=text)
