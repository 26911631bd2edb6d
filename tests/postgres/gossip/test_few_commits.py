"""Copies and tombstones are sent, stored and confirmed in few commits, which skip no check."""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from functools import partial

import pytest
import trio

from erasure import legal_holds, tombstone
from gossip import views
from gossip.cores.walk_events import RecordDelivery
from gossip.drivers import collected_acks
from gossip.drivers.copies import copy_sender, copy_store, outcome_log, second_copies
from gossip.drivers.copies.copy_store import Incoming
from gossip.drivers.copies.inbound import trusted_diff
from node.memory.modify import Changes, modify
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from storage.model import Scope, ScopeKind
from storage.postgres.database_errors import LOCK_TIMEOUT, DatabaseUnavailable
from storage.rows.deletion import scopes, tombstones
from storage.rows.privacy.holds import HoldFacts
from tests.support.memory import lit
from tests.support.mesh import SLOW_REPAIR, until
from tests.support.mesh_copies import has_all

pytestmark = pytest.mark.slow

SETTINGS = replace(SLOW_REPAIR, keep_all=1_000, min_copies=1)
IS_ACKNOWLEDGED = "SELECT bool_and(state = 'done') FROM outbox"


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
        found.append((row, await copy_of(a, row)))
    return found


async def copy_of(a, row):
    ((body, sig),) = await a.rows(f"SELECT body, sig FROM diffs WHERE memory_id = {lit(row.id)}")
    return Incoming(trusted_diff(body, sig), row.content, a.id)


async def edited(a, writer, row, **changes):
    return await copy_of(a, await modify(a.context, writer, row.id, Changes(**changes)))


def tombstone_of(a, row):
    access = a.services.access.current
    return tombstone.sign_tombstone(a.local, access, row, row.project_id, a.local.clock.now())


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


@pytest.mark.parametrize("are_versions", [False, True])
@pytest.mark.parametrize("deletion", ["tombstone", "erasure"])
async def test_the_guard_sees_a_deletion_that_commits_while_it_waits(town, deletion, are_versions):
    a, b, writer = await pair(town)
    (doomed, first), (other, second) = await unsent(a, b, writer, "doomed", "another")
    if are_versions:
        await copy_store.store_new(b.mesh.replica, [first, second])
        first = await edited(a, writer, doomed, content="doomed again")
        second = await edited(a, writer, other, content="yet another")
    is_written, may_commit = threading.Event(), threading.Event()

    async def delete(tx):
        if deletion == "tombstone":
            await tombstone.apply_tombstones(tx, b.local, [tombstone_of(a, doomed)], peer=a.id)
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
    assert not await b.rows(f"SELECT FROM memories WHERE content = '{first.text}'")
    assert not await b.rows(f"SELECT FROM diffs WHERE diff_id = {lit(first.inbound.diff_id)}")
    assert are_versions or not await b.traces(doomed.id)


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


STORED = """
SELECT (to_jsonb(m) - '{changed,updated_at,announced_at}'::text[])::text,
       ARRAY(SELECT e.model || e.vector::text FROM embeddings e WHERE memory_id = m.id ORDER BY 1),
       ARRAY(SELECT d.diff_id::bytea FROM diffs d WHERE d.memory_id = m.id)
FROM memories m WHERE m.kind = 'cell' ORDER BY m.id
"""


async def test_a_batch_of_versions_leaves_the_same_rows_as_storing_each_alone(town):
    a, b, c = [await town.node(name, settings=SETTINGS) for name in "abc"]
    writer = await a.agent("writer", "roses", await town.join("p", a, b, c))
    await a.linked(b, c)
    rows = [await a.remember(writer, f"note {n}") for n in range(3)]
    for node in (b, c):
        await until(partial(has_all, node, *rows), "the first versions arrive")
        await node.stop()
        await node.start(gossiping=False)
        await node.rows(
            "INSERT INTO embeddings (memory_id, agent_id, project_id, model, vector)"
            " SELECT memory_id, agent_id, project_id, 'another', vector FROM embeddings"
        )
    copies = [
        await edited(a, writer, rows[0], content="I am   allergic to peanuts."),
        await edited(a, writer, rows[1], tags=("garden",), importance=0.25, pinned=True),
        await edited(a, writer, rows[2], content="note 2, and more", type="decision"),
        await edited(a, writer, await a.remember(writer, "never sent"), content="and edited"),
        await copy_of(a, await a.remember(writer, "a new one")),
    ]

    assert await copy_store.store_new(b.mesh.replica, copies) == set(copies)
    for copy in copies:
        assert await copy_store.store_alone(c.mesh.replica, copy)

    assert [*map(tuple, await b.rows(STORED))] == [*map(tuple, await c.rows(STORED))]
    assert await b.value("SELECT count(DISTINCT xmin::text) FROM diffs") == 1
    assert not await copy_store.store_new(b.mesh.replica, copies)


async def test_a_member_that_returns_gets_many_edits_in_few_commits(town):
    a, b, writer = await pair(town)
    ids = await a.remember_many(writer, [f"note {n}" for n in range(60)])
    await confirmed(a)
    await b.stop()
    for number, memory_id in enumerate(ids):
        await modify(a.context, writer, memory_id, Changes(content=f"edit {number}"))
    await b.start()

    edits = "FROM memories WHERE content LIKE 'edit %'"
    await until(lambda: b.value(f"SELECT count(*) = 60 {edits}"), "the edits arrive")
    assert await b.value(f"SELECT count(DISTINCT xmin::text) {edits}") <= 30
    await until(lambda: a.value(IS_ACKNOWLEDGED), "the outbox is empty")


async def test_a_page_of_tombstones_treats_each_kind_of_row_by_its_own_rule(town):
    a, b, writer = await pair(town)
    found = await unsent(a, b, writer, "plain", "held", "misnamed", "never stored")
    plain, held, misnamed, absent = [row for row, _ in found]
    await copy_store.store_new(b.mesh.replica, [copy for _, copy in found[:3]])
    facts = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
    await legal_holds.place(b.services.erasure, [held.id], facts)
    wrong = tombstone_of(a, replace(misnamed, project_id=bytes(16)))
    stones = [wrong, *(tombstone_of(a, row) for row in (plain, held, absent, plain))]

    done = await b.services.db.transact(tombstone.apply_tombstones, b.local, stones, peer=a.id)

    assert done.void == (wrong.wire,)
    assert set(done.held) == {plain.id, held.id}
    is_purged = dict(await b.rows("SELECT memory_id, purged_at IS NOT NULL FROM tombstones"))
    assert is_purged == {plain.id: True, held.id: False, absent.id: True}
    is_live = dict(await b.rows("SELECT content, deleted_at IS NULL FROM memories"))
    assert is_live == {"the first note": True, "held": False, "misnamed": True}


async def test_tombstones_from_several_links_share_a_commit(town):
    a, b, writer = await pair(town)
    found = await unsent(a, b, writer, *(f"note {n}" for n in range(5)))
    await copy_store.store_new(b.mesh.replica, [copy for _, copy in found])
    wires = [tombstone_of(a, row).wire for row, _ in found]
    commits = b.mesh.deletions._commits
    is_locked = threading.Event()

    async def hold_up_the_first_commit(tx):
        await tombstones.lock(tx)
        is_locked.set()
        while len(commits._pending) < 9:  # noqa: ASYNC110 - the queue has no event
            await asyncio.sleep(0.01)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(b.services.db.transact, hold_up_the_first_commit)
        await trio.to_thread.run_sync(is_locked.wait, 60)
        for wire in wires * 2:
            nursery.start_soon(b.mesh.deletions.apply, a.id, [wire])
    assert commits.commits == 2
    assert [await b.traces(row.id) for row, _ in found] == [0] * 5


async def test_a_tombstone_whose_ack_a_crash_loses_is_sent_again(town, monkeypatch):
    a, b, writer = await pair(town)
    (doomed,) = await b.live()
    with monkeypatch.context() as patch:
        patch.setattr(collected_acks, "COLLECT_S", 600)
        await a.forget(writer, doomed)

        async def is_collected():
            return len(a.mesh.outbox.acks) == 1

        await until(is_collected, "the ack has arrived")
        assert not await a.value(IS_ACKNOWLEDGED)
        await a.stop()
    await a.start()
    await until(lambda: a.value(IS_ACKNOWLEDGED), "the peer acknowledges it again")


async def test_a_slow_removal_from_memory_delays_no_later_tombstone(town, monkeypatch):
    a, b, writer = await pair(town)
    found = await unsent(a, b, writer, "slow", "quick")
    await copy_store.store_new(b.mesh.replica, [copy for _, copy in found])
    slow, quick = [row for row, _ in found]
    residency = b.context.residency
    forget = residency._forget
    has_begun, may_end = trio.Event(), trio.Event()

    async def forget_slowly(ids):
        if slow.id in ids:
            has_begun.set()
            with trio.fail_after(30):
                await may_end.wait()
        await forget(ids)

    monkeypatch.setattr(residency, "_forget", forget_slowly)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(b.mesh.deletions.apply, a.id, [tombstone_of(a, slow).wire])
        await has_begun.wait()
        await b.mesh.deletions.apply(a.id, [tombstone_of(a, quick).wire])
        assert (slow.id in residency.graph, quick.id in residency.graph) == (True, False)
        may_end.set()
