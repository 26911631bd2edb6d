"""Links and members: one link for each pair, revoked nodes, new agents and projects."""

from __future__ import annotations

import ssl
from dataclasses import replace
from datetime import timedelta
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
import trio
from msgspec import structs

from gossip.cores.liveness import PeerState
from gossip.drivers import peer_session
from gossip.drivers.deletions.tombstone_repair import TombstoneRepair
from gossip.drivers.links.channel import LinkError, PeerChannel
from gossip.drivers.links.dialer import Dialer
from gossip.drivers.links.transport import serve
from gossip.drivers.members.failure_detector import FailureDetector
from gossip.drivers.members.membership import Membership
from gossip.wire.codec import WireError
from gossip.wire.messages import LinkState, LinkUse, Message, Ping
from storage.errors import MnemeshError
from storage.model import NodeId, ProjectId
from storage.postgres.database_errors import DatabaseUnavailable, ServerStopped
from tests.support.memory import lit
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.spies import reached, spy

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


async def test_two_nodes_keep_one_link_and_dial_again_when_it_is_cut(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    (first,) = a.mesh.links.live(b.id)
    doubled = await a.dial(b)
    town.nursery.start_soon(peer_session.handle, a.mesh, doubled)
    await until(lambda: _one_link(a, b), "one of two stays")
    await a.linked(b)
    for channel in a.mesh.links.live(b.id):
        channel.abort("test")
    await until(lambda: _one_link(a, b), "the link is back")
    assert first not in a.mesh.links.live(b.id)


async def test_a_link_that_ends_while_it_opens_leaves_the_queue_of_the_other(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without its queue a peer got no copies, questions and pings as long as the link was open."""
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    doubled = await a.dial(b)
    record_hello = Membership.record_hello

    async def slowly(membership: Membership, channel: PeerChannel) -> None:
        await record_hello(membership, channel)
        if channel is doubled:
            await channel.aclose("duplicate")
            await until(lambda: _reads(b, a), "another link is open")

    monkeypatch.setattr(Membership, "record_hello", slowly)
    await peer_session.handle(a.mesh, doubled)
    assert await _reads(b, a)


async def test_an_address_of_the_configuration_is_dialled_once(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    rounds = spy(monkeypatch, Dialer, "targets")
    a = await town.node("a")
    port = a.mesh.links.bound[0].rpartition(":")[2]
    b = await town.node("b", settings=replace(FAST, peers=(f"localhost:{port}",), listen=None))
    await town.join("p", a, b)
    await a.linked(b)
    dialer = next(each for (each,) in rounds if each.links is b.mesh.links)
    await reached(lambda: dialer.node_at and len(b.mesh.links.live(a.id)) == 1)
    assert dialer.node_at == {f"localhost:{port}": a.id}
    # Neither a back-off nor a running dial is what holds the next one back.
    dialer.redials.reset()
    assert replace(dialer, active=set()).targets() == []


async def test_a_peer_that_cuts_each_link_is_not_dialled_each_second(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.cores.redial.FIRST_WAIT_MS", 100)
    monkeypatch.setattr("gossip.drivers.links.dialer.DIAL_INTERVAL_S", 0.02)
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    await b.stop()
    await b.start(gossiping=False)
    dials, cuts = a.mesh.members.dials, []

    async def cut(channel: PeerChannel) -> None:
        cuts.append((dials.waited_ms(b.id), dials.due([b.id], a.mesh.replica.mono_ms())))
        await channel.aclose("test")

    assert b.settings.listen is not None
    await town.nursery.start(serve, b.settings.listen, b.mesh.links, cut)
    await reached(lambda: len(cuts) >= 3)
    first, _ = cuts[0]
    assert first > 0
    assert cuts[:3] == [(first, True), (2 * first, True), (4 * first, True)]


async def test_a_revoked_node_is_cut_and_nothing_waits_for_it(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b, c)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await c.agent("florist", ROSES, project)
    await a.linked(b, c)
    await b.linked(c)
    memory = await a.remember(writer, WORDS)
    await until(lambda: _all_have(memory.id, b, c), "both hold it")

    await a.projects.revoke("p", c.id.hex())
    await until(lambda: _out(a, b, c.id), "c is out at both")
    with pytest.raises(MnemeshError):
        await c.dial(a)
    await a.forget(writer, memory.id)
    await until(lambda: _outbox(a, memory.id, {b.id: "done", c.id: "released"}), "a is settled")
    await until(lambda: b.tombstoned(memory.id), "b has it")
    assert await c.has(memory.id)
    status = await a.value(f"SELECT status FROM members WHERE node_id = {lit(c.id)}")
    assert status == "decommissioned"
    await b.stop()
    await b.start()
    await a.linked(b)
    with pytest.raises(MnemeshError):
        await c.dial(b)


async def test_a_new_agent_and_a_later_project_become_known(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    first = await town.join("p", a, b)
    await a.linked(b)
    late = await a.agent("late", "anything", first)
    await until(lambda: _card(b, first, late.id), "the card reaches b")

    second = await town.join("q", b, a)
    await until(lambda: _shares(a, b, {first, second}), "the later project is shared")
    writer = await b.agent("writer", "anything at all", second)
    await a.agent("gardener", ROSES, second)
    memory = await b.remember(writer, WORDS)
    await until(lambda: _all_have(memory.id, a), "it is used")


async def test_a_new_certificate_in_one_project_cuts_no_link_in_another(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    projects = {await town.join(name, a, b) for name in ("p", "q")}
    await a.linked(b)
    (b.local.keys.folder / "node.crt").unlink()
    b.local.keys.restore_certificate([])
    newer = b.local.keys.node()  # of the same key
    pem = ssl.DER_cert_to_PEM_cert(newer.certificate_der)
    await a.projects.admit("p", pem, b.mesh.address())
    await b.stop()
    await b.start()
    await a.linked(b)
    assert set(a.mesh.hellos.named_projects(b.id)) == projects


async def test_a_replaced_link_does_not_mark_its_member_as_quarantined(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    (replaced,) = a.mesh.links.live()
    replaced.hello = structs.replace(replaced.hello, quarantined=True)
    await replaced.aclose("duplicate")
    await a.linked(b)

    await a.mesh.membership.record_hello(replaced)  # its commit ends after that of the next link
    a.mesh.presences.take(replaced, LinkState(LinkUse.NEEDED, quarantined=True))
    assert not a.mesh.members.peers[b.id].quarantined


async def test_a_newer_access_list_reaches_members_through_others(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b)
    await a.linked(b)
    await town.admit("p", a, c)
    newest = a.access.current.projects[project].acl.version
    await until(lambda: _version(b, project, newest), "b follows")
    await b.linked(c)


async def test_rows_follow_who_lives_and_a_silent_link_is_cut(town: Town) -> None:
    quick = replace(FAST, membership=replace(FAST.membership, suspect_s=0.5, dead_s=0.5))
    a, b = await town.node("a", settings=quick), await town.node("b")
    await town.join("p", a, b)
    await a.linked(b)
    await until(lambda: _status(a, b, "alive"), "alive")
    await b.stop()
    await until(lambda: _status(a, b, "dead"), "dead")
    await b.start(gossiping=False)
    channel = await b.dial(a)
    await until(lambda: _status(a, b, "alive"), "alive by its link")
    await until(lambda: _status(a, b, "dead"), "dead by its silence")
    with pytest.raises((LinkError, WireError)):
        await _drained(channel)
    await a.stop()
    await a.start()
    assert a.mesh.members.liveness.state(b.id) is PeerState.DEAD


async def test_a_member_state_stays_unsaved_until_its_commit() -> None:
    states = {bytes(16): PeerState.DEAD}
    transact = AsyncMock(side_effect=[DatabaseUnavailable(), None])
    detector = FailureDetector(Mock(db=Mock(transact=transact)), Mock(), Mock(), Mock(), Mock())
    detector._unsaved.update(states)
    with pytest.raises(DatabaseUnavailable):
        await detector.save()
    assert states == detector._unsaved
    await detector.save()
    assert detector._unsaved == {}


async def test_a_jump_of_the_clock_starts_a_quarantine_that_ends_again(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    assert not await _entered(a)
    a.skew = timedelta(minutes=10)
    await until(lambda: _entered(a), "a noticed and freed itself by a sync")
    await until(lambda: _free(a), "a is free")


@pytest.mark.parametrize("fault", [ServerStopped(), RuntimeError("a bug")])
async def test_a_fault_in_a_session_ends_that_link_alone(
    town: Town,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    fault: Exception,
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    await a.linked(b)
    serve = TombstoneRepair.serve

    async def broken(*given: Any) -> None:
        monkeypatch.setattr(TombstoneRepair, "serve", serve)
        raise fault

    monkeypatch.setattr(TombstoneRepair, "serve", broken)
    await until(lambda: _failed(a, b), "a link ended by the fault")
    await a.linked(b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    memory = await a.remember(writer, WORDS)
    await until(lambda: _all_have(memory.id, b), "the mesh goes on")
    assert "a link" in caplog.text


async def test_a_peer_whose_link_is_stuck_delays_no_other(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b, m = [await town.node(name) for name in "abm"]
    project = await town.join("p", a, b, m)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await m.agent("sleeper", ROSES, project)
    await a.linked(b, m)
    (stuck,) = a.mesh.links.live(m.id)

    async def never(message: Message) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr(stuck, "send", never)
    with trio.fail_after(60):
        for n in range(5):
            memory = await a.remember(writer, f"{WORDS} {n}")
            await until(lambda i=memory.id: _all_have(i, b), "b has it")  # type: ignore[misc]
            assert len(await a.holders(memory.id)) == 2


async def _drained(channel: PeerChannel) -> None:
    while True:
        await channel.receive()


async def _failed(*nodes: MeshNode) -> bool:
    return sum(node.count("session_failed_total") for node in nodes) >= 1


async def _reads(node: MeshNode, other: MeshNode) -> bool:
    """Whether the other node can send to this one."""
    queue = other.mesh.members.peers[node.id].queue
    return queue is not None and queue.post(Ping(1))


async def _one_link(a: MeshNode, b: MeshNode) -> bool:
    return len(a.mesh.links.live(b.id)) == 1


async def _all_have(memory_id: bytes, *nodes: MeshNode) -> bool:
    return all([await node.has(memory_id) for node in nodes])


async def _out(a: MeshNode, b: MeshNode, gone: NodeId) -> bool:
    return all(
        gone not in node.access.current.nodes() and not node.mesh.links.live(gone)
        for node in (a, b)
    )


async def _outbox(node: MeshNode, memory_id: bytes, wanted: dict[NodeId, str]) -> bool:
    return await node.outbox(memory_id) == wanted


async def _card(node: MeshNode, project: ProjectId, agent_id: bytes) -> bool:
    return agent_id in node.access.current.projects[project].cards


async def _shares(a: MeshNode, b: MeshNode, projects: set[ProjectId]) -> bool:
    live = a.mesh.links.live(b.id)
    return len(live) == 1 and live[0].shared_projects == projects


async def _version(node: MeshNode, project: ProjectId, version: int) -> bool:
    return node.access.current.projects[project].acl.version == version


async def _walked(node: MeshNode) -> bool:
    return bool(await node.value("SELECT count(*) FROM seen"))


async def _status(node: MeshNode, peer: MeshNode, status: str) -> bool:
    rows = await node.rows(f"SELECT status FROM members WHERE node_id = {lit(peer.id)}")
    return [row["status"] for row in rows] == [status]


async def _entered(node: MeshNode) -> bool:
    kept = await node.rows("SELECT value FROM node_state WHERE key LIKE 'quarantine:%'")
    return bool(kept)


async def _free(node: MeshNode) -> bool:
    return not node.mesh.replica.quarantined()
