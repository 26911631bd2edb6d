"""A member that is restored from a backup gets its ledger and its signed documents back."""

from __future__ import annotations

import shutil
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest
import trio

from erasure import addenda, driver, ledger_copies, requests, tree_heads
from erasure.erasure_context import State
from erasure.offline.report import PendingKind
from node.admin import restore
from storage.errors import InvalidInput
from storage.model import Visibility
from storage.postgres.pool import Database
from storage.rows.deletion import erasures
from storage.rows.deletion.ledger_copies import CopiedEntry
from storage.rows.local import node_state
from storage.user_scope import UserScope
from tests.support import evidence
from tests.support.erasure_nodes import ErasureNode, Wall, agent, project, request
from tests.support.mesh import MeshNode, Town, town, until
from tests.support.postgres import create_database, drop_database

__all__ = ["town"]

pytestmark = pytest.mark.slow


async def start(*nodes: MeshNode) -> None:
    for node in nodes:
        await node.start()
        await node.tasks.start(driver.run, node.services.erasure)


async def has_copy(keeper: MeshNode, of: MeshNode) -> bool:
    kept = await keeper.value("SELECT count(*) FROM ledger_copies")
    return bool(kept == await of.value("SELECT count(*) FROM ledger"))


@pytest.mark.parametrize("role", ["origin", "peer"])
async def test_an_erasure_since_the_backup_has_its_evidence_and_pending_bytes_again(
    town: Town, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, role: str
) -> None:
    origin, peer = await town.node("origin"), await town.node("peer")
    team = await town.join("team", origin, peer)
    for node in (origin, peer):
        writer = await node.agent(node.name, "fevers", team)
        await node.remember(writer, "Ann has a fever", user_id="ann", visibility=Visibility.PRIVATE)
    await origin.linked(peer)
    lost, keeper = (origin, peer) if role == "origin" else (peer, origin)
    await lost.stop()
    await lost.disconnect()
    backup = await create_database(town.asyncio_thread, town.server, lost.target["database"])
    await start(lost)
    await keeper.tasks.start(driver.run, keeper.services.erasure)

    user = UserScope.of(project(team), "ann")
    erasure_id = (await requests.erase(origin.services.erasure, request(user))).erasure_id

    async def is_closed() -> bool:
        done = await requests.status(origin.services.erasure, erasure_id)
        return done.state == State.CLOSED and await has_copy(keeper, lost)

    await until(is_closed, "the closure, and the copy of the ledger")
    sealed = b"".join(row[0] for row in await keeper.rows("SELECT sealed FROM ledger_copies"))
    assert erasure_id.encode() not in sealed
    await lost.stop()
    await drop_database(town.asyncio_thread, town.server, lost.target)
    shutil.rmtree(lost.services.workspace.ledger)
    lost.target, open_services = backup, lost._open

    async def open_restored(db: Database) -> None:
        await db.transact(node_state.mark_restored, catch_up=True)
        await open_services(db)

    monkeypatch.setattr(lost, "_open", open_restored)
    await start(lost)
    assert await restore.catch_up(lost.services, trio.Event(), lambda line: None)

    ctx = lost.services.erasure
    assert await lost.value("SELECT count(*) FROM memories WHERE user_id = 'ann'") == 0
    row = await lost.db.read(erasures.get, erasure_id)
    assert row is not None
    (chain,) = addenda.chains(ctx, row, await lost.db.read(erasures.documents, erasure_id))
    assert chain[-1].predicate["kind"] == "restore_replay"
    assert chain[-1].predicate["removed"]["pg.memories"]["n"] == 1
    assert addenda.pending_after(chain).physical
    assert (await restore.check_restore(lost.db, ctx.ledger_dir)).exit_code == 0

    async def waits_only_for_files() -> bool:
        await tree_heads.publish(ctx, erasure_id)
        home = ErasureNode(origin.services.erasure, origin.context.residency.graph, Wall(), [])
        documents = await evidence.collect(home, erasure_id)
        folder = tmp_path / f"evidence{trio.current_time()}"
        folder.mkdir()
        report = evidence.verify(folder, documents)
        assert report.causes == []
        kinds = {each.kind for each in report.pending}
        repeated = "After a database was restored, 1 node repeated the erasure and deleted"
        has_addendum = any(each.startswith(repeated) for each in report.summary.done)
        return has_addendum and kinds - {PendingKind.BACKUP} == {PendingKind.PHYSICAL}

    await until(waits_only_for_files, "witnessed evidence with the addendum")
    for node in (origin, peer):
        assert await node.rows("SELECT FROM ledger_forks") == []

    forged = ledger_copies.Entries(True, [CopiedEntry(99, bytes(32), bytes(64))], b"")
    gap = msgspec.structs.replace(forged, back=False)
    size, ctx.answered = await lost.value("SELECT count(*) FROM ledger"), set()
    await ledger_copies.receive(ctx, keeper.id, b"\0" + msgspec.msgpack.encode(forged))
    assert (ctx.answered, await lost.value("SELECT count(*) FROM ledger")) == ({keeper.id}, size)
    for data in (b"junk", msgspec.msgpack.encode(gap)):
        with pytest.raises(InvalidInput):
            await ledger_copies.receive(ctx, keeper.id, b"\0" + data)


async def test_without_a_keyring_a_restored_member_waits_for_the_end_of_its_ledger(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    lost, keeper = await town.node("lost"), await town.node("keeper")
    await town.join("team", lost, keeper)
    await lost.linked(keeper)
    await lost.stop()
    await lost.db.transact(node_state.mark_restored, catch_up=True)
    await lost.db.transact(node_state.put, node_state.UNKNOWN_DELETIONS, b"")
    await start(lost)
    await keeper.tasks.start(driver.run, keeper.services.erasure)

    async def has_tombstones() -> bool:
        return not restore._without_deletions(lost.services)

    async def has_said() -> bool:
        return bool(said)

    await until(has_tombstones, "the tombstones")
    ask_back = ledger_copies.ask_back
    monkeypatch.setattr(ledger_copies, "ask_back", AsyncMock())
    monkeypatch.setattr(restore, "LEDGER_S", 0)
    said: list[str] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(restore.catch_up, lost.services, trio.Event(), said.append)
        await until(has_said, "the wait beyond the deadline")
        assert lost.services.lifecycle.not_ready == restore.WAITING.format("team")
        await ask_back(lost.services.erasure, keeper.id)
    assert await lost.db.read(node_state.get, node_state.RESTORED) is None


async def test_a_keeper_copies_the_entries_of_an_erasure_that_it_takes_no_part_in(
    town: Town,
) -> None:
    home, keeper = await town.node("home"), await town.node("keeper")
    await town.join("team", home, keeper)
    shop = await home.services.registry.put("shop")
    await home.remember(shop, "Kim owes money", user_id="kim", visibility=Visibility.PRIVATE)
    await home.linked(keeper)
    for node in (home, keeper):
        await node.tasks.start(driver.run, node.services.erasure)

    user = UserScope.of(agent(shop.id), "kim")
    erasure_id = (await requests.erase(home.services.erasure, request(user))).erasure_id

    async def is_copied() -> bool:
        done = await requests.status(home.services.erasure, erasure_id)
        return done.state == State.CLOSED and await has_copy(keeper, home)

    await until(is_copied, "the closure, and the copy of the ledger")
    assert await keeper.db.read(erasures.get, erasure_id) is None
