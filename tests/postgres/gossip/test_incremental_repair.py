"""Repair costs what has changed, and tombstones walk to holders that nobody knows of."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, TypeVar

import pytest
import trio
import trio.lowlevel

from gossip.cores import claims
from gossip.drivers.copies import diff_lists
from gossip.drivers.deletions.tombstone_repair import TombstonePuller
from gossip.drivers.links.channel import PeerChannel
from gossip.wire.messages import Message, PageSince, PullSince, TombRecords, Tombs, TombWalk
from node.memory.forget import soft_delete
from storage.model import AgentProfile, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import Query, load
from tests.support.memory import lit, statement
from tests.support.mesh import SLOW_REPAIR, MeshNode, Town, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"

M = TypeVar("M")


class Tap:
    """The messages that nodes have received."""

    def __init__(self) -> None:
        self.seen: list[tuple[bytes, Message]] = []

    def to(self, node: MeshNode, kind: type[M]) -> list[M]:
        return [each for to, each in self.seen if to == node.id and isinstance(each, kind)]


@pytest.fixture
def tap(monkeypatch: pytest.MonkeyPatch) -> Tap:
    made, receive = Tap(), PeerChannel.receive

    async def noted(channel: PeerChannel) -> Message:
        message = await receive(channel)
        made.seen.append((channel.own.node_id, message))
        return message

    monkeypatch.setattr(PeerChannel, "receive", noted)
    return made


async def holds(condition: Callable[[], object], what: str) -> None:
    async def check() -> object:
        return condition()

    await until(check, what)


async def stores(node: MeshNode, table: str, rows: int) -> None:
    async def check() -> bool:
        return bool(await node.value(f"SELECT count(*) FROM {table}") == rows)

    await until(check, f"{node.name} has {rows} {table}")


async def rounds(node: MeshNode, count: int) -> None:
    goal = node.count("repair_sessions_total", "complete") + count
    await holds(lambda: node.count("repair_sessions_total", "complete") >= goal, "repairs")


async def pair(town: Town, **options: Any) -> tuple[MeshNode, MeshNode, AgentProfile, ProjectId]:
    """Two linked nodes; a writes and b wants roses."""
    a, b = [await town.node(name, **options) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await a.linked(b)
    return a, b, writer, project


async def caught_up(node: MeshNode, peer: MeshNode) -> None:
    async def check() -> bool:
        mark = await node.value("SELECT coalesce(max(diffs_seq), 0) FROM sync_marks")
        return bool(mark >= await peer.value("SELECT max(seq) FROM diffs"))

    await until(check, "the mark has passed all diffs")


async def test_missed_tombstones_arrive_once_whoever_has_them(
    town: Town, tap: Tap, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Three members list them, and the outbox of one offers those of copies."""
    monkeypatch.setattr(claims, "PATIENCE_MS", 100_000)
    monkeypatch.setattr("gossip.drivers.deletions.tombstone_repair.TOMB_PAGE", 16)
    a, b, c, away = [await town.node(name) for name in ("a", "b", "c", "away")]
    project = await town.join("p", a, b, c, away)
    writer = await a.agent("writer", "anything at all", project)
    await away.agent("gardener", ROSES, project)
    await a.linked(b, c, away)
    ids = await a.remember_many(writer, [f"{WORDS} {n}" for n in range(8)])
    await stores(away, "memories WHERE kind = 'cell'", 8)
    await away.stop()
    await holds(lambda: not a.mesh.links.live(away.id), "the link has closed")
    ids += await a.remember_many(writer, [f"text {n}" for n in range(40)])
    await soft_delete(a.context, writer, ids[:3])
    await a.forget(writer, *ids[3:])
    for node in (b, c):
        await stores(node, "tombstones", 45)
        await stores(node, "withdrawals", 3)

    await away.start()
    # A member may store the withdrawals last.
    top = "(SELECT max(greatest(t.recv_seq, w.recv_seq)) FROM tombstones t, withdrawals w)"
    for node in (a, b, c):
        await stores(
            node, f"sync_marks WHERE peer_id = {lit(away.id)} AND acked_recv_seq = {top}", 1
        )
    await stores(a, "outbox WHERE state <> 'done'", 0)
    assert await away.live() == set()
    whole = [each for kind in (Tombs, TombRecords, TombWalk) for each in tap.to(away, kind)]
    # Once each, but a page comes again if its link is closed as a duplicate.
    assert 48 <= sum(len(each.records) for each in whole) < 2 * 48
    assert await away.value("SELECT count(*) FROM tombstones") == 45


async def test_an_idle_link_lists_nothing_and_runs_no_query(
    town: Town, tap: Tap, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, writer, _ = await pair(town)
    ids = await a.remember_many(writer, [f"{WORDS} {n}" for n in range(4)])
    await stores(b, "memories WHERE kind = 'cell'", 4)
    await a.forget(writer, ids[0])
    await stores(b, "tombstones", 1)
    await stores(a, "outbox WHERE state <> 'done'", 0)
    await caught_up(b, a)
    of_links = {*load("repair"), *load("outbox"), load("tombstones").page, load("diffs").known}
    of_links.add(load("tombstones").last_seq)
    ran: list[str] = []
    bind = Tx._bind

    def noted(tx: Tx, query: Query, values: Any) -> Any:
        if query in of_links:
            ran.append(query.name)
        return bind(tx, query, values)

    async def is_quiet() -> bool:
        ran.clear()
        await rounds(b, 4)
        return not ran

    monkeypatch.setattr(Tx, "_bind", noted)
    await until(is_quiet, "four rounds without a query")

    await b.stop()
    tap.seen.clear()
    await b.start()
    await rounds(b, 1)
    assert [page.ids for page in tap.to(b, PageSince) if page.ids] == []


async def test_new_interests_bring_diffs_from_before_the_mark(town: Town) -> None:
    a, b, writer, project = await pair(town)
    memory = await a.remember(writer, "violin strings and bow")
    await caught_up(b, a)
    assert not await b.has(memory.id)
    await b.agent("musician", "violin strings bow", project)
    await until(lambda: b.has(memory.id), "the older memory arrives")


@pytest.mark.usefixtures("walks_only")
async def test_a_page_skips_neither_a_late_commit_nor_a_copy_in_flight(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(diff_lists, "FLIGHT_MS", 3_600_000)
    a, b, writer, project = await pair(town, settings=SLOW_REPAIR)
    await a.remember_many(writer, [f"{WORDS} {n}" for n in range(2)])
    await stores(a, f"deliveries WHERE status = 'stored' AND recipient = {lit(b.id)}", 2)
    channel, profile = a.mesh.members.channel(b.id), b.mesh.replica.own_profile(project)
    assert channel is not None
    assert profile is not None

    async def page(after: int) -> Any:
        request = PullSince(project, profile.version, after)
        return await a.mesh.diff_lists.serve(channel, request)

    first = await page(0)
    assert (len(first.ids), first.withheld, first.last) == (2, False, True)
    assert (await page(first.upto_seq)).ids == ()
    assert (await page(2**62)).upto_seq == 0  # a mark from before this node's restore

    late, early = first.ids
    renumber = "UPDATE diffs SET seq = nextval('recv_seq') WHERE diff_id = {}".format
    numbered, token = trio.Event(), trio.lowlevel.current_trio_token()

    async def slowly(tx: Tx) -> None:
        await tx.execute(statement(renumber(lit(late))))
        token.run_sync_soon(numbered.set)
        await asyncio.sleep(0.3)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(a.db.transact, slowly)
        await numbered.wait()
        await a.change(renumber(lit(early)))
        assert (await page(first.upto_seq)).ids == (late, early)

    async def unanswer(tx: Tx) -> None:
        await tx.execute(load("retention").allow_purging)
        answer = f"diff_id = {lit(late)} AND status <> 'intent'"
        await tx.execute(statement(f"DELETE FROM deliveries WHERE {answer}"))

    await a.db.transact(unanswer)
    second = await page(0)
    assert (second.ids, second.withheld) == ((early,), True)


@pytest.mark.usefixtures("walks_only")
async def test_a_tombstone_walks_to_a_holder_that_nobody_knows_of(
    town: Town, tap: Tap, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, c = [await town.node(name, settings=SLOW_REPAIR) for name in "abc"]
    project = await town.join("p", a, b, c)
    writer = await a.agent("writer", "anything at all", project)
    gardener = await b.agent("gardener", ROSES, project)
    await c.agent("musician", "violin strings bow", project)
    await a.linked(b, c)

    async def pull_nothing(*_: object) -> bool:
        await trio.lowlevel.checkpoint()
        return True

    monkeypatch.setattr(TombstonePuller, "pull", pull_nothing)
    memory = await a.remember(writer, WORDS)
    await stores(a, f"holders WHERE state = 'stored' AND peer_id = {lit(b.id)}", 1)
    await a.change("DELETE FROM holders")
    await a.forget(writer, memory.id)
    await stores(b, "tombstones", 1)
    assert await b.live() == set()
    assert await a.outbox(memory.id) == {}
    (walk,) = tap.to(b, TombWalk)
    profile = b.mesh.replica.own_profile(gardener.project_id or b"")
    assert profile is not None
    assert walk.keys == (profile.entries[0].memory_id,)
    assert tap.to(c, TombWalk) == []
