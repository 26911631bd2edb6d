"""Bytes of erased memories in the files of the database, and the evidence that they are gone."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from erasure import driver, notices, physical, requests
from erasure.erasure_context import StillRunning
from erasure.issue import ONE_ROLE
from erasure.offline.report import PendingKind
from erasure.settings import ErasureSettings
from storage.postgres.embedded import EmbeddedServer
from storage.rows.maintenance import rewrite
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    carry,
    copy_to,
    join,
    predicate,
    remember,
    request,
)
from tests.support.erasure_steps import MARKER, deliver_all, files_with, hold, pending, shared_agent
from tests.support.evidence import collect, verify

LIMIT = 120


@pytest.mark.slow
async def test_an_erasure_is_complete_after_all_nodes_rewrote_their_files(
    origin: ErasureNode, peer: ErasureNode, postgres_server: EmbeddedServer, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        for node in (origin, peer):
            node.ctx.settings = ErasureSettings(backup_window_ms=0)
        p1 = await join([origin, peer])
        a1 = await add_agent(origin, "a1", p1, [peer])
        for seed in range(3):
            copied = await remember(origin, a1, MARKER * 9 + str(seed), p1, seed=seed)
            await copy_to(peer, copied, seed)
        await origin.sql("ANALYZE")
        done = await requests.erase(origin.ctx, request(agent(a1)))
        erasure_id = done.erasure_id or ""
        await deliver_all(origin, peer)
        await origin.db.maintain(rewrite.SQL.checkpoint)
        assert files_with(postgres_server.data_dir, MARKER) >= {"base", "pg_wal"}

        report = verify(tmp_path / "pending", await collect(origin, erasure_id))
        assert PendingKind.PHYSICAL in {item.kind for item in report.pending}
        assert [await physical.clean(one.ctx, erasure_id) for one in (origin, peer)] == [1, 1]
        await deliver_all(origin, peer)

        assert files_with(postgres_server.data_dir, MARKER) == set()
        documents = await collect(origin, erasure_id)
        report = verify(tmp_path / "complete", documents)
        assert (report.causes, report.pending) == ([], [])
        for signed in (documents["certificate"], *documents["receipts"].values()):
            assert ONE_ROLE in predicate(signed)["not_covered"]  # tests own their tables
        assert await physical.clean(origin.ctx, erasure_id) == 0


async def test_a_running_erasure_has_no_physical_end(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        started = await requests.intend(origin.ctx, request(agent(a1)))
        assert isinstance(started, str)
        with pytest.raises(StillRunning):
            await physical.clean(origin.ctx, started)


@pytest.fixture
def no_rewrite(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave the files as they are, for tests of what is signed."""

    async def skip(*_: object) -> None:
        pass

    monkeypatch.setattr(physical, "_rewrite_tables", skip)
    monkeypatch.setattr(physical, "_renew_log", skip)


async def erased(node: ErasureNode, name: str, *, held: bool = False) -> str:
    """The id of the erasure of a new agent with one memory."""
    owner = await add_agent(node, name)
    memory = await remember(node, owner, "a note")
    if held:
        await hold(node, memory_id=memory.id)
    done = await requests.erase(node.ctx, request(agent(owner), request_id=name))
    return done.erasure_id or ""


@pytest.mark.usefixtures("no_rewrite")
async def test_records_released_during_a_rewrite_stay_pending(
    origin: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def release(*_: object) -> None:
        await origin.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(origin.ctx)

    with trio.fail_after(LIMIT):
        erasure_id = await erased(origin, "a1", held=True)
        monkeypatch.setattr(physical, "_renew_log", release)
        await physical.clean(origin.ctx, erasure_id)
        assert "pg.heap" in (await pending(origin, erasure_id))["physical"]


@pytest.mark.usefixtures("no_rewrite")
async def test_backups_are_pending_until_their_last_day_has_passed(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        origin.ctx.settings = ErasureSettings(backup_window_ms=86_400_000)
        erasure_id, stances = await erased(origin, "a1"), []
        for _ in range(2):
            origin.wall.pass_(days=1)
            await physical.clean(origin.ctx, erasure_id)
            stances.append((await pending(origin, erasure_id))["backups"]["stance"])
        assert stances == ["beyond-use", "none"]


@pytest.mark.slow
@pytest.mark.usefixtures("no_rewrite")
async def test_a_run_for_a_finished_erasure_ends_those_that_wait(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        first = await erased(origin, "a1")
        await physical.clean(origin.ctx, first)
        second = await erased(origin, "a2")
        await physical.clean(origin.ctx, first)
        assert (await pending(origin, second))["physical"] == []


@pytest.mark.slow
@pytest.mark.usefixtures("no_rewrite")
async def test_files_are_rewritten_for_an_erasure_without_a_receipt(
    origin: ErasureNode, peer: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    rewritten = []

    async def note(*_: object) -> None:
        rewritten.append(True)

    with trio.fail_after(LIMIT):
        _, a1 = await shared_agent(origin, peer)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await carry(origin, peer, OutboxTopic.FENCE)
        await notices.replay_fences(peer.ctx)
        monkeypatch.setattr(physical, "_rewrite_tables", note)
        signed = await physical.clean(peer.ctx, done.erasure_id or "")
        assert (signed, rewritten) == (0, [True])


@pytest.mark.usefixtures("no_rewrite")
async def test_a_shorter_window_keeps_the_signed_date_of_backups(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        erasure_id = await erased(origin, "a1", held=True)
        origin.ctx.settings = ErasureSettings(backup_window_ms=86_400_000)
        await physical.clean(origin.ctx, erasure_id)
        signed = await pending(origin, erasure_id)
        await origin.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(origin.ctx)
        origin.ctx.settings = ErasureSettings(backup_window_ms=0)
        await physical.clean(origin.ctx, erasure_id)
        assert signed == await pending(origin, erasure_id)
