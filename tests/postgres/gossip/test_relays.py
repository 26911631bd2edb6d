"""Members that cannot dial each other, linked through one that both reach."""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from gossip.cores import quarantine, redial
from gossip.drivers.links import dialer, relay_dialer, transport
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.circuits import Circuit
from gossip.drivers.links.links import Links, PeerUnreachable
from gossip.wire.field_limits import CIRCUIT_WINDOW, MAX_CIRCUIT_CHUNK
from gossip.wire.messages import CircuitData
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from storage.model import NodeId, ProjectId, ReadPolicy
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
SHIPS = "ships harbour crane"
NO_LISTENER = replace(FAST, listen=None)


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(relay_dialer, "ROUND_S", 0.1)
    monkeypatch.setattr(dialer, "DIAL_INTERVAL_S", 0.1)
    monkeypatch.setattr(redial, "FIRST_WAIT_MS", 100)
    monkeypatch.setattr(quarantine, "LINK_WAIT_MS", 500)


async def star(town: Town) -> tuple[MeshNode, MeshNode, MeshNode, ProjectId]:
    """A hub that listens, and two laptops that do not."""
    hub = await town.node("hub")
    ann, bob = [await town.node(name, settings=NO_LISTENER) for name in ("ann", "bob")]
    project = await town.join("p", hub, ann, bob)
    await ann.linked(hub, bob)
    await bob.linked(hub)
    return hub, ann, bob, project


def link(node: MeshNode, peer: MeshNode) -> PeerChannel:
    channel = node.mesh.members.channel(peer.id)
    assert channel is not None
    return channel


def bare_circuit(node: MeshNode, hub: MeshNode, target: MeshNode) -> Circuit:
    return node.mesh.relays._neighbours[link(node, hub)].circuits.connect(target.id)


async def carries(hub: MeshNode, links: int) -> None:
    async def done() -> bool:
        return hub.mesh.relays.carried == links

    await until(done, f"{links} relayed links")


async def test_copies_questions_and_tombstones_pass_a_relay_that_sees_none_of_them(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = bytearray()
    send_all = Circuit.send_all

    async def tapped(circuit: Circuit, data: bytes) -> None:
        seen.extend(data)
        await send_all(circuit, data)

    monkeypatch.setattr(Circuit, "send_all", tapped)
    hub, ann, bob, project = await star(town)
    writer = await ann.agent("writer", ROSES, project, ReadPolicy.SHARED)
    reader = await bob.agent("reader", ROSES, project, ReadPolicy.SHARED)
    await hub.agent("docker", SHIPS, project)
    await ann.linked(hub, bob)
    assert (link(ann, bob).relay, link(ann, hub).relay) == (hub.id, None)
    assert link(bob, ann).place == f"via {hub.id.hex()[:8]}"

    long = await ann.remember(writer, f"{ROSES} " * 3_000)
    await until(lambda: bob.has(long.id), "the copy")
    unwanted = await ann.remember(writer, "violins need rosin")
    bob.mesh.replica.ask = replace(bob.mesh.replica.ask, deadline_ms=30_000)
    query = RecallQuery(query="violins need rosin", agent=reader)
    answer = await recall_mesh(bob.searching, bob.mesh, query, auto=False)
    assert answer.hits[0].memory.id == unwanted.id
    assert not await hub.has(long.id)
    assert len(seen) > len(long.content)
    assert b"roses" not in seen
    assert b"violins" not in seen

    await ann.forget(writer, long.id)

    async def acknowledged() -> bool:
        return (await ann.outbox(long.id)).get(bob.id) == "done"

    await until(acknowledged, "the tombstone")
    assert await bob.traces(long.id) == 0


async def test_a_direct_link_replaces_the_relayed_one_and_a_restarted_relay_is_used_again(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    hub, ann, bob, _ = await star(town)
    await hub.stop()
    await hub.start()
    await carries(hub, 1)
    await ann.linked(hub, bob)

    async def firewalled(address: str, links: Links, peer: NodeId | None) -> PeerChannel:
        if peer == bob.id:
            raise PeerUnreachable("connect")
        return await transport.dial(address, links, peer)

    monkeypatch.setattr(dialer, "dial", firewalled)
    await bob.stop()
    bob.settings = FAST
    await bob.start()
    await ann.linked(bob)
    assert link(ann, bob).relay == hub.id
    monkeypatch.setattr(dialer, "dial", transport.dial)
    await carries(hub, 0)
    await ann.linked(bob)
    assert link(ann, bob).relay is link(bob, ann).relay is None


async def test_a_stalled_circuit_holds_up_its_sender_and_nothing_else(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    hub, ann, bob, project = await star(town)
    writer = await ann.agent("writer", ROSES, project)
    for node in (hub, bob):
        await node.agent("reader", ROSES, project)
    await ann.linked(hub, bob)
    resume, received, sent = trio.Event(), bytearray(), bytearray()

    async def stall(connection: transport.Connection, *_: object) -> None:
        await resume.wait()
        async for chunk in connection.stream:
            received.extend(chunk)

    async def flood() -> None:
        async with bare_circuit(ann, hub, bob) as circuit:
            for number in range(200):
                await circuit.send_all(bytes([number]) * 10_000)
                sent.extend(bytes([number]) * 10_000)

    async def is_full() -> bool:
        return bob.mesh.relays.buffered >= CIRCUIT_WINDOW

    monkeypatch.setattr(transport, "accept", stall)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(flood)
        await until(is_full, "the receiver's window")
        memory = await ann.remember(writer, f"{ROSES} mulch")
        await until(lambda: hub.has(memory.id), "a copy on the relay's own link")
        await until(lambda: bob.has(memory.id), "a copy for the stalled receiver")
        assert len(sent) <= 2 * CIRCUIT_WINDOW + MAX_CIRCUIT_CHUNK
        assert hub.mesh.relays.buffered <= CIRCUIT_WINDOW + 1_000  # and a ping in passing
        resume.set()

    async def has_all() -> bool:
        return received == sent

    await until(has_all, "every byte, in order")
    await carries(hub, 1)


async def test_a_relay_refuses_what_exceeds_its_limits_and_keeps_its_links(town: Town) -> None:
    hub, ann, bob, _ = await star(town)
    await carries(hub, 1)
    before = link(ann, hub), link(ann, bob)
    outsider = await town.node("outsider", settings=NO_LISTENER)
    await town.join("q", hub, outsider)
    await hub.linked(outsider)
    for target in (outsider, ann):
        with pytest.raises(PeerUnreachable, match="no_route"):
            await ann.mesh.relays.dial(target.id, link(ann, hub))

    greedy = bare_circuit(ann, hub, bob)
    await carries(hub, 2)
    far = hub.mesh.relays._neighbours[link(hub, bob)].circuits
    [*far.open.values()][-1]._credit = 0  # as if bob had stopped reading
    for _ in range(CIRCUIT_WINDOW // MAX_CIRCUIT_CHUNK + 1):
        await link(ann, hub).send(CircuitData(greedy.number, bytes(MAX_CIRCUIT_CHUNK)))
    assert (await greedy.receive_some(), greedy.end_reason) == (b"", "window")

    hub.mesh.replica.settings = replace(FAST, limits=replace(FAST.limits, relayed_links=1))
    with pytest.raises(PeerUnreachable, match="relay_full"):
        await ann.mesh.relays.dial(bob.id, link(ann, hub))
    assert (link(ann, hub), link(ann, bob)) == before
