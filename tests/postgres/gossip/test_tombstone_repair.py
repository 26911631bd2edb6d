"""Pulls of tombstones: pages, saved numbers, refused records, restored peers."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from gossip import views
from gossip.drivers.links.channel import PeerChannel
from gossip.wire.messages import (
    Busy,
    Compare,
    Message,
    PullSince,
    TombFetch,
    TombIds,
    TombPull,
    TombRecords,
)
from storage.model import ProjectId
from storage.rows.mesh.repair import record_id
from tests.support.memory import lit
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow

SETTINGS = replace(FAST, repair=replace(FAST.repair, period_s=600.0))


async def mark(node: MeshNode, peer: MeshNode) -> tuple[int, int]:
    """(acked, received) tombstone numbers of a peer."""
    rows = await node.rows(
        f"SELECT acked_recv_seq, received_recv_seq FROM sync_marks WHERE peer_id = {lit(peer.id)}"
    )
    return (rows[0][0], rows[0][1]) if rows else (0, 0)


async def tombstones(node: MeshNode) -> int:
    return int(await node.value("SELECT count(*) FROM tombstones"))


async def test_more_tombstones_than_a_page_come_whole_and_move_both_marks(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.drivers.deletions.tombstone_repair.TOMB_PAGE", 4)
    a, b = [await town.node(name, settings=SETTINGS) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything", project)
    ids = await a.remember_many(writer, [f"text {n}" for n in range(90)])
    await a.linked(b)
    await b.stop()
    await a.forget(writer, *ids)
    top = int(await a.value("SELECT max(recv_seq) FROM tombstones"))

    await b.start()
    await until(lambda: _count(b, 90), "all tombstones")
    await until(lambda: _marked(b, a, top), "the mark follows")
    b.mesh.repair_due.notify()
    await until(lambda: _acked(a, b, top), "the acked mark follows")


class ManualPeer:
    """A peer that answers tombstone pulls as the test decides."""

    def __init__(self, channel: PeerChannel, project: ProjectId) -> None:
        self.channel = channel
        self.project = project
        self.after = 0

    async def asked(self) -> int:
        """The number behind which the node asks next."""
        while True:
            message = await self.channel.receive()
            if isinstance(message, TombPull):
                self.after = message.after_seq
                return self.after
            # Unanswered, a request for copies would hold up the next pull.
            if isinstance(message, Compare | PullSince):
                await self.channel.send(Busy(retry_ms=600_000))

    async def answer(self, wires: list[bytes], upto: int) -> None:
        ids = tuple(map(record_id, wires))
        await self.channel.send(TombIds(self.project, self.after, ids, upto, True, True))
        if wires:
            fetch = await _heard(self.channel, TombFetch)
            await self.channel.send(TombRecords(fetch.number, tuple(wires), True))


async def manual_peer(town: Town) -> tuple[MeshNode, MeshNode, ManualPeer, list[bytes]]:
    """A node, a peer driven by the test, and three tombstones that the peer may sign."""
    a = await town.node("a", settings=SETTINGS)
    m = await town.node("m", settings=SETTINGS)
    project = await town.join("p", a, m)
    writer = await m.agent("writer", "anything", project)
    await a.linked(m)
    await until(lambda: _card(a, project, writer.id), "the card is known")
    ids = await m.remember_many(writer, ["one", "two", "three"])
    await m.stop()
    a.mesh.diff_repair.mark_absent(m.id)  # a comparison is due, whether or not one has ended
    await m.start(gossiping=False)
    await m.forget(writer, *ids)
    wires = [row["wire"] for row in await m.rows("SELECT wire FROM tombstones ORDER BY recv_seq")]
    return a, m, ManualPeer(await m.dial(a), project), wires


async def test_a_refused_record_stops_nothing_and_is_asked_for_again(town: Town) -> None:
    """The saved mark stays before it, the pulls of this process go on after it."""
    a, m, peer, wires = await manual_peer(town)
    start = await peer.asked()
    broken = wires[1][:-1] + bytes([wires[1][-1] ^ 1])
    await peer.answer([wires[0], broken, wires[2]], start + 3)
    await until(lambda: _count(a, 2), "what is valid is applied")
    await until(lambda: _synced(a, m, peer.project), "the pull succeeded")
    assert (await mark(a, m))[1] == start
    assert [dict(member.skipped) for member in views.members(a.mesh)] == [{"bad_signature": 1}]
    a.mesh.repair_due.notify()
    assert await peer.asked() == start + 3
    await peer.answer([], start + 3)
    a.mesh.retry_unverified()
    assert await peer.asked() == start
    await peer.answer(wires, start + 3)
    await until(lambda: _marked(a, m, start + 3), "the mark moves when all came")
    assert await tombstones(a) == 3


async def test_a_restored_peer_is_asked_again_from_the_beginning(town: Town) -> None:
    a, m, peer, wires = await manual_peer(town)
    start = await peer.asked()
    await peer.answer([], start + 1_000)
    await until(lambda: _marked(a, m, start + 1_000), "the mark is high")
    a.mesh.repair_due.notify()
    assert await peer.asked() == start + 1_000
    await peer.answer([], 3)
    assert await peer.asked() == 0
    await peer.answer(wires, 3)
    await until(lambda: _marked(a, m, 3), "the mark counts anew")
    assert await tombstones(a) == 3


async def test_a_restored_node_names_its_smaller_number(town: Town) -> None:
    a, m, peer, _ = await manual_peer(town)
    await peer.asked()
    await peer.channel.send(TombPull(peer.project, 1_000_000, 1_000_000))
    answer = await _heard(peer.channel, TombIds)
    assert answer.upto_seq < 1_000_000
    assert (await mark(a, m))[0] == 0


async def _heard(channel: PeerChannel, kind: type[Message]) -> Any:
    while True:
        message = await channel.receive()
        if isinstance(message, kind):
            return message


async def _count(node: MeshNode, n: int) -> bool:
    return await tombstones(node) == n


async def _synced(node: MeshNode, peer: MeshNode, project: ProjectId) -> bool:
    return node.mesh.tombstone_repair.is_settled(peer.id, project)


async def _marked(node: MeshNode, peer: MeshNode, seq: int) -> bool:
    return (await mark(node, peer))[1] == seq


async def _acked(node: MeshNode, peer: MeshNode, seq: int) -> bool:
    return (await mark(node, peer))[0] == seq


async def _card(node: MeshNode, project: ProjectId, agent_id: bytes) -> bool:
    return agent_id in node.access.current.projects[project].cards
