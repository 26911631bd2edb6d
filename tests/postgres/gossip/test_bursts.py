"""Many memories at once: batches, back-pressure, fairness, and peers that take no batches."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
import trio

from gossip import views
from gossip.cores import bursts
from gossip.drivers.copies import copy_sender, walk_starts
from gossip.drivers.copies.copy_exchange import CopyExchange
from gossip.drivers.copies.inbound import trusted_diff
from gossip.drivers.copies.walk_driver import Arrival, WalkDriver
from gossip.settings import AckSettings, MembershipSettings
from gossip.wire.messages import Acks, AckStatus
from storage.identity.record_verification import open_card
from storage.model import AgentProfile, MemoryId, NodeId, ReadPolicy
from storage.rows.mesh import registry
from tests.support.memory import lit
from tests.support.mesh import SLOW_REPAIR, MeshNode, Town, until
from tests.support.walk_copies import LEAF

ROSES = "roses garden soil"
PATIENT = replace(
    SLOW_REPAIR,
    ack=AckSettings(timeout_s=60.0),
    membership=MembershipSettings(suspect_s=60.0, dead_s=60.0),
)
WINDOW = 8

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("walks_only")]


async def gardeners(town: Town, *nodes: MeshNode) -> AgentProfile:
    """Link nodes that all want roses; returns the agent of the first."""
    project = await town.join("p", *nodes)
    agents = [await each.agent("gardener", ROSES, project, ReadPolicy.SHARED) for each in nodes]
    for place, each in enumerate(nodes):
        await each.linked(*nodes[place + 1 :])
    return agents[0]


def texts(count: int) -> list[str]:
    return [f"{ROSES} {ROSES} {n}" for n in range(count)]


async def arrive(ids: Sequence[MemoryId], *nodes: MeshNode) -> None:
    async def are_there() -> bool:
        return all([await each.live() >= set(ids) for each in nodes])

    await until(are_there, "the memories arrive")


def hold_bursts(node: MeshNode, monkeypatch: pytest.MonkeyPatch) -> trio.Event:
    """The node acknowledges no copy of a burst until the event is set; the window is small."""
    monkeypatch.setattr(copy_sender, "WINDOW", WINDOW)
    monkeypatch.setattr(copy_sender, "ANSWER_MS", 600_000)
    released, receive = trio.Event(), WalkDriver.receive

    async def later(peer: NodeId, arrivals: Sequence[Arrival]) -> None:
        await released.wait()
        acks, _ = await receive(node.mesh.walks, peer, arrivals)
        channel = node.mesh.members.channel(peer)
        assert channel is not None
        items = tuple((ack.diff_id, ack.status, ack.reason) for ack in acks)
        node.mesh.members.post(peer, Acks(items, channel.peer_nonce))

    async def held(peer: NodeId, arrivals: Sequence[Any]) -> Any:
        if arrivals[0].hop.bulk and not released.is_set():
            node.tasks.start_soon(later, peer, arrivals)
            return [], len(arrivals)
        return await receive(node.mesh.walks, peer, arrivals)

    monkeypatch.setattr(node.mesh.walks, "receive", held)
    return released


async def test_a_burst_costs_one_send_per_copy_and_few_transactions(town: Town) -> None:
    a, b, c = [await town.node(name, settings=PATIENT) for name in "abc"]
    writer = await gardeners(town, a, b, c)
    await b.services.update_recipients()
    ids = await a.remember_many(writer, texts(300))
    await arrive(ids, b, c)

    async def recorded() -> bool:
        return bool(await a.value("SELECT count(*) FROM holders WHERE state = 'stored'") == 600)

    await until(recorded, "all acks are recorded")
    assert [each.count("copies_total", "out,sent") for each in (a, b, c)] == [600, 0, 0]
    assert await b.value("SELECT count(DISTINCT xmin::text) FROM diffs") < 30
    assert await b.value("SELECT count(*) FROM memory_history WHERE changed_by = 'peer'") == 0
    feed = await b.rows("SELECT memory_id, number FROM deliveries ORDER BY seq")
    assert [tuple(row.values()) for row in feed] == [(one, n) for n, one in enumerate(ids, 1)]
    assert views.status(a.mesh)["backlog"] == 0


async def test_single_memories_and_tombstones_pass_a_burst_that_is_held_back(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(walk_starts, "BATCH", 20)
    monkeypatch.setattr(walk_starts, "LONG_QUEUE", 10)
    monkeypatch.setattr(walk_starts, "MAX_HOLD_MS", 600_000)
    monkeypatch.setattr(bursts, "GAP_MS", 600_000)
    a, b = [await town.node(name, settings=PATIENT) for name in "ab"]
    writer = await gardeners(town, a, b)
    assert writer.project_id is not None
    other = await a.agent("other", ROSES, writer.project_id)
    released = hold_bursts(b, monkeypatch)
    ids = await a.remember_many(writer, texts(100))

    async def is_held() -> bool:
        return bool(views.status(a.mesh)["backlog"] == 100 - WINDOW)

    await until(is_held, "one window is on its way")
    singles = [(await a.remember(agent, f"{ROSES} alone")).id for agent in (writer, other)]
    await arrive(singles, b)
    await a.forget(writer, singles[0], ids[15], ids[50])
    await until(lambda: b.tombstoned(singles[0]), "the tombstone passes")
    assert a.count("copies_total", "out,sent") == 20 + len(singles)
    assert b.mesh.walks.bursts.pauses_repair(b.mesh.replica.mono_ms())

    released.set()
    kept = {*ids, singles[1]} - {ids[15], ids[50]}
    await arrive(list(kept), b)
    assert await b.live() == kept
    assert b.count("refused_total") == b.count("copies_total", "in,dup") == 0


async def test_a_stalled_peer_does_not_hold_back_the_others(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(walk_starts, "BATCH", 20)
    monkeypatch.setattr(walk_starts, "LONG_QUEUE", 10)
    monkeypatch.setattr(walk_starts, "MAX_HOLD_MS", 600_000)
    a, b, c = [await town.node(name, settings=PATIENT) for name in "abc"]
    writer = await gardeners(town, a, b, c)
    hold_bursts(b, monkeypatch)
    await arrive(await a.remember_many(writer, texts(60)), c)
    assert a.mesh.walks.backlog() == {b.id: 60 - WINDOW}


async def test_interested_members_beyond_the_fanout_get_one_copy_from_another(town: Town) -> None:
    nodes = [await town.node(name, settings=replace(PATIENT, fanout=1)) for name in "abc"]
    writer = await gardeners(town, *nodes)
    await arrive(await nodes[0].remember_many(writer, texts(20)), *nodes[1:])
    assert nodes[0].count("copies_total", "out,sent") == 20
    assert sum(each.count("copies_total", "out,sent") for each in nodes) == 40


@pytest.mark.parametrize("lost_in", ["_take_batch", "_receive"], ids=["unread", "unstored"])
async def test_copies_that_are_lost_with_a_link_take_the_next_one_and_keep_their_branch(
    town: Town, monkeypatch: pytest.MonkeyPatch, lost_in: str
) -> None:
    nodes = [await town.node(name, settings=replace(PATIENT, fanout=1)) for name in "abc"]
    writer = await gardeners(town, *nodes)
    step = getattr(CopyExchange, lost_in)

    async def lose(exchange: CopyExchange, *_: object) -> None:
        monkeypatch.setattr(CopyExchange, lost_in, step)
        await exchange._messages.flush()
        await exchange._channel.aclose("duplicate")

    monkeypatch.setattr(CopyExchange, lost_in, lose)
    await arrive(await nodes[0].remember_many(writer, texts(20)), *nodes[1:])
    assert getattr(CopyExchange, lost_in) is step
    assert sum(each.count("copies_total", "out,sent") for each in nodes) == 40
    assert sum(each.count("energy_violation_total") for each in nodes) == 0


@pytest.mark.parametrize("is_committed", [False, True], ids=["unsent", "not yet in effect"])
async def test_the_first_copies_of_an_agent_do_not_overtake_its_card(
    town: Town, monkeypatch: pytest.MonkeyPatch, is_committed: bool
) -> None:
    a, b, c = [await town.node(name, settings=replace(PATIENT, fanout=1)) for name in "abc"]
    project = (await gardeners(town, a, b, c)).project_id
    monkeypatch.setattr(a.mesh.cards, "announce", lambda: None)
    writer = await a.agent("newcomer", ROSES, project)
    if is_committed:  # by the session of another link
        card = a.mesh.replica.access.current.projects[project].cards[writer.id]
        for each in (b, c):
            known = each.mesh.replica.access.current
            opened = open_card(card.wire, known, each.local.scopes.handle_key)
            assert await each.db.transact(registry.put_card, opened)
    await arrive(await a.remember_many(writer, texts(3)), b, c)
    assert b.count("refused_total", "acl") == c.count("refused_total", "acl") == 0


async def test_a_batch_stores_all_but_its_deleted_and_erased_memories(town: Town) -> None:
    a, b = [await town.node(name, settings=PATIENT) for name in "ab"]
    writer = await gardeners(town, a, b)
    erased = await a.agent("erased", ROSES, writer.project_id or b"")
    await arrive([(await a.remember(each, ROSES)).id for each in (writer, erased)], b)
    await a.stop()
    await a.start(gossiping=False)
    ids = [*await a.remember_many(writer, texts(3)), *await a.remember_many(erased, texts(2))]
    rows = [
        await a.rows(f"SELECT body, sig FROM diffs WHERE memory_id = {lit(one)}") for one in ids
    ]
    inbounds = [trusted_diff(row["body"], row["sig"]) for (row,) in rows]
    await a.forget(writer, ids[1])
    wire = await a.value(f"SELECT wire FROM tombstones WHERE memory_id = {lit(ids[1])}")
    assert await b.mesh.deletions.apply(a.id, [wire]) == {}
    await b.change(
        f"UPDATE scopes SET closed_epoch = 1, open_epoch = NULL WHERE ext_id = {lit(erased.id)}"
    )

    now = b.mesh.replica.mono_ms()
    arrivals = [Arrival(each, LEAF, now, each.record.content) for each in (*inbounds, inbounds[0])]
    acks, stored = await b.mesh.walks.receive(a.id, arrivals)
    answers = {ack.diff_id: ack.reason or ack.status for ack in acks}
    assert [answers[each.diff_id] for each in inbounds] == [
        AckStatus.STORED,
        "tombstoned",
        AckStatus.STORED,
        "fenced",
        "fenced",
    ]
    assert (stored, len(acks)) == (2, 6)
    assert [await b.traces(one) > 0 for one in ids] == [True, False, True, False, False]
