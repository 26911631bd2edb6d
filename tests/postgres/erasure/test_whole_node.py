"""Deletions on composed nodes: by every entry point, under reloads and beside other writers."""

from __future__ import annotations

import math
import os
import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest
import trio

from erasure import driver, requests
from erasure.erasure_context import ErasureContext, ErasureRun
from gossip.drivers.copies import repair
from gossip.drivers.interests.profile_exchange import ProfileExchange
from gossip.drivers.links.channel import PeerChannel
from gossip.wire.messages import Message
from node.memory.forget import forget
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.process.signals import Signals, receive_signals
from node.runtime.app import apply_config
from storage.errors import NotFound, ScopeErased, Unavailable
from storage.model import MemoryId, id_text, selection_of
from storage.postgres.pool import Database, Tx
from storage.rows.local import node_state
from tests.support.a2a_calls import task
from tests.support.commands import done
from tests.support.erasure_histories import History, Note
from tests.support.erasure_nodes import ErasureNode, agent, predicate, project, request
from tests.support.hostile_histories import forms_of, stored_bytes
from tests.support.memory import ADDRESS, World, lit, make_world, statement, world
from tests.support.mesh import Counts, Town, town, until
from tests.support.ontology import change
from tests.support.port import Port, port
from tests.support.postgres import USED
from tests.support.services import Edge, bundled, edge, served, write_config

pytestmark = pytest.mark.slow

__all__ = ["edge", "port", "served", "town", "world"]


async def test_a_copy_is_refused_and_counted_after_a_deletion_by_any_entry_point(
    served: Edge, port: Port, peer: ErasureNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = served.world, await make_world(peer.db, tmp_path / "b", embedder=bundled())
    own, theirs, counted = History(a, b, tmp_path, "a"), History(b, a, tmp_path, "b"), Counts()
    counted.follow(a.services)
    monkeypatch.setattr(repair, "wants", AsyncMock(return_value=True))

    async def push(note: Note, marked_in: str = "tombstones") -> None:
        one = note.row.id
        assert await a.rows(f"SELECT FROM {marked_in} WHERE memory_id = {lit(one)}")
        counted.clear()
        copy = repair.Received(note.diff, note.row.content)
        await repair.store_copies(a.services.mesh.replica, b.node.node_id, [copy])
        assert counted.of("resurrection_blocked_total", None) == 1
        assert not await a.rows(f"SELECT FROM memories WHERE id = {lit(one)}")
        assert one not in a.graph

    await theirs.run("remember copy erase_selection settle")
    (by_notice,) = theirs.notes.values()
    await push(by_notice)
    await own.run("remember " * 5)
    by_http, by_port, by_cli, by_a2a, by_retention = own.notes.values()
    await served.post("/api/memory/forget", {"ids": [id_text(by_http.row.id)], "agent_id": "a-0"})
    await push(by_http)
    async with port.client("a-0") as client:
        await client.forget(by_port.row.id)
    await push(by_port)
    await done(served, "forget", id_text(by_cli.row.id), "--agent", "a-0")
    await push(by_cli)
    await task(served, "forget", {"ids": [id_text(by_a2a.row.id)], "agent_id": "a-0"})
    await push(by_a2a)
    await a.change(f"UPDATE memories SET expires_at = '{a.now[0]}' WHERE kind = 'cell'")
    a.retention_settings = replace(a.retention_settings, soft_deleted_ttl_ms=3_600_000)
    for _ in ("hidden", "deleted"):
        a.pass_time(hours=2)
        await a.retention().sweep()
    await push(by_retention, "withdrawals")


async def test_nothing_sent_or_stored_has_a_centroid_from_before_and_after_an_erasure(
    town: Town, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Their difference is the erased vector. Peers get that of an agent as its interest."""
    sent: list[bytes] = []
    send, publish_profiles = PeerChannel.send_all, ProfileExchange.publish

    async def record(channel: PeerChannel, messages: list[Message]) -> None:
        sent.extend(map(msgspec.msgpack.encode, messages))
        await send(channel, messages)

    caplog.set_level("DEBUG")
    monkeypatch.setattr(PeerChannel, "send_all", record)
    monkeypatch.setattr(ProfileExchange, "publish", AsyncMock())  # only the test publishes
    a, b = [await town.node(name) for name in "ab"]
    team, ctx = await town.join("p", a, b), a.services.erasure
    ctx.settings = replace(ctx.settings, k_min=5)
    writer = await a.agent("a1", "boats", team)
    notes = [await a.remember(writer, f"roses in garden soil {n}") for n in range(6)]
    await a.linked(b)

    async def publish() -> list[bytes]:
        """The forms of the centroid when the peer has it; none without a summary."""
        await a.services.workers.consolidation.tick()
        await a.services.workers.snapshots.write()
        await a.services.update_recipients()
        rows = await a.rows(
            "SELECT aggregate_id, centroid::text FROM clusters WHERE aggregate_id IS NOT NULL"
        )

        async def arrived() -> list[list[bytes]]:
            a.mesh.profile_exchange.published.pop(team, None)  # its pause is over
            await publish_profiles(a.mesh.profile_exchange)
            await a.linked(b)
            known = b.mesh.replica.profiles.get(a.id, team)
            learnt = [x.q for x in known.entries if x.memory_id == writer.id] if known else []
            return [learnt] if len(learnt) == len(rows) else []

        (vectors,) = await until(arrived, "the peer has the profile")
        return [
            *vectors,
            *(q.hex().encode() for q in vectors),
            *(f for r in rows for f in forms_of(r[1])),
        ]

    def has(data: bytes, forms: list[bytes]) -> bool:
        return any(form in data for form in forms)

    old = await publish()
    for note in notes[:2]:
        assert has(await stored_bytes(a), old)
        assert has(await stored_bytes(b), old)
        assert any(has(message, old) for message in sent)
        ids = (note.id,)
        await requests.erase(ctx, request(selection_of(ids), note.id.hex(), memories=ids))
        new = await publish()
        assert not any(has(message, old) and has(message, new) for message in sent)
        assert not has(await stored_bytes(a) + await stored_bytes(b) + caplog.text.encode(), old)
        old = new
    assert old == []  # four survivors


async def test_tombstones_collapse_into_the_fence_and_writes_need_no_more_statements(
    world: World, peer: ErasureNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    many = 300
    history = History(world, await make_world(peer.db, tmp_path / "b"), tmp_path, "a")
    await history.run("remember")
    (old,), (ann, bob, _), team = history.notes.values(), history.agents, history.projects[0]
    ctx, numbers = world.services.erasure, count()
    ctx.settings = replace(ctx.settings, batch_rows=100)

    async def calls_of_a_write() -> dict[str, int]:
        await world.store(bob, f"note {next(numbers)}", project_id=team)
        names = ("autocommit", "transact", "read", "read_committed")
        spies = {name: AsyncMock(wraps=getattr(world.db, name)) for name in names}
        with monkeypatch.context() as patch:
            for name, spy in spies.items():
                patch.setattr(world.db, name, spy)
            await world.store(bob, f"note {next(numbers)}", project_id=team)
        return {name: spy.call_count for name, spy in spies.items() if spy.called}

    before = await calls_of_a_write()
    drafts = [Draft(content=f"tide {n}", agent_id=ann.id, project_id=team) for n in range(1, many)]
    await remember_batch(world.context, drafts)
    await history.erase_agent(0)
    await history.settle()
    assert await world.value("SELECT state FROM erasures") == "closed"
    assert await world.value("SELECT count(*) FROM tombstones") == many
    await world.change(  # as the peer's next repair does
        "INSERT INTO sync_marks (peer_id, project_id, acked_recv_seq) SELECT"
        f" {lit(history.peer.node.node_id)}, {lit(team)}, max(recv_seq) FROM tombstones"
    )
    world.pass_time(days=400)
    assert (await world.retention().sweep())["tombstoneRecordsPurged"] == many

    # Notes for indexes and followers are dropped by the database's clock.
    for table in set((await world.value(USED)).split(", ")) - {
        "deleted_memories",
        "changed_topics",
    }:
        assert await world.value(f"SELECT count(*) FROM {table}") < many / 10, table
    assert await calls_of_a_write() == before == {"autocommit": 1}
    late = repair.Received(old.diff, old.row.content, must_keep=True)
    replica, sender = world.services.mesh.replica, history.peer.node.node_id
    assert await repair.store_copies(replica, sender, [late]) == [("refused", "fenced")]


async def test_the_tombstone_of_an_erased_memory_stays_while_a_hold_keeps_its_row(
    world: World,
) -> None:
    ann = await world.agent("ann")
    held = await world.store(ann, "kept for the court")
    await world.store(ann, "the tide comes at noon")
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(held.id)}, 'law', 'officer')"
    )
    await requests.erase(world.services.erasure, request(agent(ann.id)))
    world.pass_time(days=400)

    await world.retention().sweep()

    assert await world.rows("SELECT memory_id FROM tombstones") == [(held.id,)]


async def test_hangups_in_every_phase_apply_whole_files_and_leave_the_erasure_its_values(
    world: World, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    services, signals, step, sizes = world.services, Signals(), driver._step, count(100)
    services.reloader.on_change(partial(apply_config, services))
    await nursery.start(receive_signals, signals)

    async def hang_up(rows: int, **more: Any) -> tuple[str, tuple[str, ...], int]:
        erasure = {"batch_rows": rows} | more
        write_config(services.workspace.root, gossip={"advertise": ADDRESS}, erasure=erasure)
        os.kill(os.getpid(), signal.SIGHUP)
        await signals.wait_reload()
        result = await services.reloads.run()
        return result.status, result.restart, services.erasure.settings.batch_rows

    async def reload_first(ctx: ErasureContext, run: ErasureRun) -> None:
        valid, partly = next(sizes), next(sizes)
        assert await hang_up(valid) == ("applied", (), valid)
        assert await hang_up(partly, k_min=0) == ("rejected", (), valid)
        assert await hang_up(partly, two_keys=True) == ("applied", ("erasure.two_keys",), partly)
        assert not ctx.settings.two_keys
        await step(ctx, run)

    await hang_up(2, backup_window="7d")
    ann, points = await world.agent("ann"), list[str]()
    await remember_batch(
        world.context, [Draft(content=f"n {n}", agent_id=ann.id) for n in range(5)]
    )
    services.erasure.checkpoint = points.append
    monkeypatch.setattr(driver, "_step", reload_first)
    erased = await requests.erase(services.erasure, request(agent(ann.id)))
    assert services.erasure.settings.backup_window_ms is None
    assert points.count("batch:pg.memories") == 3
    assert "2026-08-08" in str(predicate(erased.certificate)["pending"])


async def test_writers_and_forgetters_of_shared_entities_beside_the_erasure_of_their_project(
    world: World,
) -> None:
    team, ctx = await world.project("team"), world.services.erasure
    ann = await world.agent("ann", project_id=team)
    for name in ("Zephyr", "Orbit"):
        await change(world, ann, "create_entity", name=name)
    acknowledged: list[MemoryId] = []
    to_forget, given = trio.open_memory_channel[MemoryId](math.inf)
    forgotten: list[MemoryId] = []
    busy, fenced = trio.Event(), trio.Event()

    async def retry(call: Callable[[], Awaitable[Any]]) -> Any:
        """As a client does when all connections are in use."""
        while True:
            with suppress(Unavailable):
                return await call()

    async def write(names: str) -> None:
        for n in count():
            is_late = fenced.is_set()
            try:
                made = await retry(partial(world.remember, ann, f"{names} {n}", project_id=team))
            except ScopeErased:
                return
            assert not is_late
            acknowledged.append(made.memory.id)
            if n % 2:
                to_forget.send_nowait(made.memory.id)

    async def forget_given() -> None:
        async for one in given:
            with suppress(NotFound, ScopeErased):
                await retry(partial(forget, world.context, ann, [one]))
                forgotten.append(one)
            if len(forgotten) >= 16:
                busy.set()

    async with trio.open_nursery() as forgetters, to_forget, trio.open_nursery() as writers:
        for n in range(4):
            forgetters.start_soon(forget_given)
            writers.start_soon(write, f"Zephyr and Orbit {n}")
            writers.start_soon(write, f"Orbit and Zephyr {n}")
        await busy.wait()
        assert await retry(partial(world.value, "SELECT count(*) FROM memory_entity_mentions"))
        erasure_id = await retry(partial(requests.intend, ctx, request(project(team))))
        fenced.set()
        assert (await retry(partial(driver.drive, ctx, erasure_id))).state == "closed"

    # Only a stored memory gets a tombstone.
    assert {row[0] for row in await world.rows("SELECT memory_id FROM tombstones")} >= {
        *acknowledged
    }
    for table in ("memories", "embeddings", "diffs", "memory_history", "memory_entity_mentions"):
        assert await world.value(f"SELECT count(*) FROM {table}") == 0, table
    assert len(world.graph) == 0


@pytest.mark.parametrize("state", ["40P01", "40001", "23503"])
async def test_a_transaction_that_lost_a_race_is_repeated_as_a_whole(
    db: Database, state: str
) -> None:
    attempts = count()

    async def work(tx: Tx) -> None:
        attempt = next(attempts)
        await node_state.put(tx, f"attempt {attempt}", b"x")
        if not attempt:
            await tx.execute(statement(f"DO $$ BEGIN RAISE SQLSTATE '{state}'; END $$"))

    with trio.fail_after(60):
        await db.transact(work)
        assert [await db.read(node_state.get, f"attempt {n}") for n in (0, 1)] == [None, b"x"]
