"""Copies are sent, stored and confirmed in few commits, which skip no check."""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace

import pytest
import trio

from erasure import tombstone
from gossip import views
from gossip.cores.walk_events import RecordDelivery
from gossip.drivers import collected_acks
from gossip.drivers.copies import copy_sender, copy_store, outcome_log, second_copies
from gossip.drivers.copies.copy_store import Incoming
from gossip.drivers.copies.inbound import trusted_diff
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from storage.model import Scope, ScopeKind
from storage.postgres.database_errors import LOCK_TIMEOUT, DatabaseUnavailable
from storage.rows.deletion import scopes
from tests.support.memory import lit
from tests.support.mesh import SLOW_REPAIR, until

pytestmark = pytest.mark.slow

SETTINGS = replace(SLOW_REPAIR, keep_all=1_000, min_copies=1)


async def pair(town):
    """Two linked nodes, and an agent of the first that has shared a memory."""
    a, b = [await town.node(name, settings=SETTINGS) for name in "ab"]
    writer = await a.agent("writer", "roses", await town.join("p", a, b))
    await a.linked(b)
    await a.remember(writer, "the first note")
    await confirmed(a)
    return a, b, writer


async def confirmed(node):
    async def is_confirmed():
        return not await views.only_here(node.mesh) and not node.mesh.walks.unanswered()

    await until(is_confirmed, "a peer has confirmed every memory")


async def unsent(a, b, writer, *texts):
    """New memories of `a`, each with the copy that `b` could get."""
    await b.stop()
    await b.start(gossiping=False)
    found = []
    for text in texts:
        row = await a.remember(writer, text)
        ((body, sig),) = await a.rows(
            f"SELECT body, sig FROM diffs WHERE memory_id = {lit(row.id)}"
        )
        found.append((row, Incoming(trusted_diff(body, sig), text, a.id)))
    return found


@pytest.mark.usefixtures("walks_only")
async def test_a_walk_starts_in_the_commit_of_its_memory_and_a_duplicate_starts_none(town):
    a, b, writer = await pair(town)
    memory = await a.remember(writer, "prune in March")
    assert b.id in await a.holders(memory.id)
    commits = await a.rows(
        f"SELECT xmin::text FROM diffs WHERE memory_id = {lit(memory.id)} UNION ALL SELECT"
        f" xmin::text FROM deliveries WHERE memory_id = {lit(memory.id)} AND status = 'intent'"
    )
    assert commits[0] == commits[1]

    again = Draft(content=memory.content, agent_id=writer.id, project_id=writer.project_id)
    assert (await remember(a.context, again)).deduped
    await confirmed(a)
    assert await b.live() == await a.live()
    assert len(a.mesh.relay) == a.count("copies_total", "out,sent") == 2
    assert await a.value("SELECT count(*) FROM holders") == 2


@pytest.mark.parametrize("deletion", ["tombstone", "erasure"])
async def test_the_guard_sees_a_deletion_that_commits_while_it_waits(town, deletion):
    a, b, writer = await pair(town)
    (doomed, first), (_, second) = await unsent(a, b, writer, "doomed", "another")
    is_written, may_commit = threading.Event(), threading.Event()

    async def delete(tx):
        if deletion == "tombstone":
            access, stamp = a.services.access.current, a.local.clock.now()
            stone = tombstone.sign_tombstone(a.local, access, doomed, writer.project_id, stamp)
            await tombstone.apply_tombstones(tx, b.local, [stone], peer=a.id)
        else:
            scope = await b.local.scopes.lock(tx, Scope(ScopeKind.AGENT, writer.id))
            await scopes.close_epoch(tx, scope.scope_id, 1)
        is_written.set()
        await asyncio.to_thread(may_commit.wait, 60)

    async def commit_when_awaited():
        waiting = (
            "SELECT count(*) FROM pg_stat_activity"
            " WHERE datname = current_database() AND wait_event_type = 'Lock'"
        )
        await until(lambda: b.value(waiting), "the copies wait for the lock")
        may_commit.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(b.services.db.transact, delete)
        await trio.to_thread.run_sync(is_written.wait, 60)
        nursery.start_soon(commit_when_awaited)
        stored = await copy_store.store_new(b.mesh.replica, [first, second])
    assert stored == ({second} if deletion == "tombstone" else set())
    assert not await b.traces(doomed.id)


async def test_copies_from_several_links_share_a_commit_and_each_is_stored_once(town):
    a, b, writer = await pair(town)
    found = await unsent(a, b, writer, *(f"note {n}" for n in range(6)))
    stored = []

    async def receive(copy):
        own = Incoming(copy.inbound, copy.text, copy.sender)
        stored.extend(await copy_store.store_new(b.mesh.replica, [own]))

    async with trio.open_nursery() as nursery:
        for _, copy in found * 2:
            nursery.start_soon(receive, copy)
    assert sorted(each.text for each in stored) == [row.content for row, _ in found]
    assert b.mesh.replica.copy_commits.commits == 2
    assert all(row.id in b.context.residency.graph for row, _ in found)


async def test_acks_that_a_crash_loses_cost_only_a_repeat(town, monkeypatch):
    a, b, writer = await pair(town)
    with monkeypatch.context() as patch:
        patch.setattr(collected_acks, "COLLECT_S", 600)
        kept, doomed = [await a.remember(writer, text) for text in ("kept", "doomed")]

        async def are_collected():
            return len(a.mesh.walks.outcomes) >= 2

        await until(are_collected, "the acks have arrived")
        assert await a.holders(kept.id) == {b.id: "possible"}
        await a.stop()
    monkeypatch.setattr(second_copies, "RETRY_MS", 500)
    await a.start()
    await a.forget(writer, doomed.id)
    assert b.id in await a.outbox(doomed.id)
    await confirmed(a)
    assert await a.holders(kept.id) == {b.id: "stored"}
    await until(lambda: b.tombstoned(doomed.id), "the tombstone arrives")


async def test_outcomes_stay_bounded_while_the_database_is_busy(town, monkeypatch):
    a, b, _ = await pair(town)
    log = a.mesh.walks.outcomes
    answers = [RecordDelivery(bytes([n]) * 32, b.id, "stored") for n in range(4)]

    async def time_out(*_):
        raise DatabaseUnavailable(sqlstate=LOCK_TIMEOUT)

    with monkeypatch.context() as patch:
        patch.setattr(collected_acks, "MAX_WAITING", 4)
        patch.setattr(outcome_log, "record_outcomes", time_out)
        await log.add_answers(answers)
        log.add_timeouts([RecordDelivery(bytes(32), b.id, "timeout")])
        with pytest.raises(DatabaseUnavailable):  # the link's reader repeats the frame
            await log.add_answers(answers)
        assert len(log) == 4
    await confirmed(a)


@pytest.mark.usefixtures("walks_only")
async def test_a_steady_stream_of_single_memories_travels_in_batches(town, monkeypatch):
    monkeypatch.setattr(copy_sender, "SMALL_BATCHES_PER_S", 1)
    monkeypatch.setattr(copy_sender, "SMALL_BATCHES_BURST", 1)
    a, b, writer = await pair(town)
    for number in range(30):
        await a.remember(writer, f"note {number}")
    await confirmed(a)
    assert await b.live() == await a.live()
    assert await b.value("SELECT count(DISTINCT xmin::text) FROM diffs") < 15


async def test_a_new_member_stores_each_fetch_in_one_commit(town):
    a, late = [await town.node(name, settings=replace(SETTINGS, min_copies=0)) for name in "ab"]
    writer = await a.agent("writer", "roses", await town.join("p", a))
    ids = await a.remember_many(writer, [f"note {n}" for n in range(256)])
    await until(lambda: a.value("SELECT count(*) = 256 FROM seen"), "the walks have ended")
    await town.admit("p", a, late)

    async def has_all():
        return await late.live() == set(ids)

    await until(has_all, "the member has caught up")
    assert await late.value("SELECT count(DISTINCT xmin::text) FROM diffs") <= 8
