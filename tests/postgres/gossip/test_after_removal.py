"""What stays after a member was removed, and after tombstones were collected."""

from __future__ import annotations

import uuid
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from gossip import service
from gossip.drivers.members import membership
from gossip.drivers.members.access_exchange import AccessExchange
from gossip.drivers.members.membership import Membership
from gossip.wire.messages import AckStatus, AclPage, AclPull, Cards, Copy, Tombs, TombsAck
from node.memory import modify as modifying
from node.memory.modify import Changes
from storage.identity.access_list import AccessList
from storage.model import Memory, Visibility
from storage.postgres.database_errors import DatabaseUnavailable
from storage.rows.maintenance import retention
from storage.rows.mesh import registry
from tests.support.hostile_member import HostileMember
from tests.support.memory import lit
from tests.support.mesh import MeshNode, Town, until
from tests.support.walk_copies import verdict

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"
PRIVATE = Changes(visibility=Visibility.PRIVATE)


async def has(node: MeshNode, memory: Memory) -> bool:
    return await node.has(memory.id)


async def lacks(node: MeshNode, memory: Memory) -> bool:
    return not await node.has(memory.id)


async def test_a_removed_node_keeps_its_own_memories(town: Town) -> None:
    founder, home = [await town.node(name) for name in ("founder", "home")]
    project = await town.join("p", founder, home)
    writer = await home.agent("writer", ROSES, project)
    memory = await home.remember(writer, WORDS)
    key = founder.local.keys.project(project)
    assert key is not None
    held = founder.access.current.projects[project]
    changed = held.changed(key, nodes=held.acl.nodes, retired=(home.id,))
    await home.db.transact(registry.put_project, changed)
    await home.access.reload(home.db)
    await home.mesh.membership.admit()
    assert await home.has(memory.id)


async def test_a_revocation_is_applied_although_its_link_ended_after_the_commit(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    founder, member = [await town.node(name, started=False) for name in ("founder", "member")]
    for node in (founder, member):
        await node.start(gossiping=False)
    project = await town.join("p", founder, member)
    await founder.projects.revoke("p", member.id.hex())
    revoked = founder.access.current.projects[project]
    channel: Any = SimpleNamespace(peer_id=founder.id)
    receiver = AccessExchange(member.mesh.replica, member.mesh.membership, channel)
    pull = receiver.compare(membership.announcement(revoked))
    assert isinstance(pull, AclPull)
    page = AccessExchange(founder.mesh.replica, founder.mesh.membership, channel).page(pull)
    assert isinstance(page, AclPage)

    with trio.CancelScope() as link, monkeypatch.context() as patch:

        async def reset(_: object) -> None:
            link.cancel()
            await trio.lowlevel.checkpoint()

        patch.setattr(Membership, "admit", reset)
        await receiver.take(page)
    await service.reapply_access(member.mesh)
    assert (member.id,) == member.access.current.projects[project].acl.retired


async def test_a_failed_change_of_access_is_repeated_until_it_succeeds(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = await town.node("a", started=False)
    await node.start(gossiping=False)
    calls = []

    async def agents_taken() -> None:
        calls.append("taken")

    async def fail(_: object) -> None:
        raise DatabaseUnavailable()

    node.mesh.replica.hooks = replace(node.mesh.replica.hooks, agents_taken=agents_taken)
    with monkeypatch.context() as patch:
        patch.setattr(Membership, "admit", fail)
        with pytest.raises(DatabaseUnavailable):
            await node.projects.create("p")
        with pytest.raises(DatabaseUnavailable):
            await service.reapply_access(node.mesh)
    for _ in range(2):
        await service.reapply_access(node.mesh)
    assert calls == ["taken"]


async def test_a_stored_card_is_applied_although_the_database_failed_after_the_commit(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    home, peer = [await town.node(name, started=False) for name in ("home", "peer")]
    for node in (home, peer):
        await node.start(gossiping=False)
    project = await town.join("p", home, peer)
    writer = await home.agent("writer", ROSES, project)
    (card,) = home.access.current.cards_of(writer.id)
    channel: Any = SimpleNamespace(peer_id=home.id, shared_projects={project})

    async def fail(_: object) -> None:
        raise DatabaseUnavailable()

    with monkeypatch.context() as patch:
        patch.setattr(peer.access, "reload", fail)
        with pytest.raises(DatabaseUnavailable):
            await peer.mesh.cards.take(channel, Cards((card.wire,)))
    await service.reapply_access(peer.mesh)
    assert [card] == [*peer.access.current.cards_of(writer.id)]


async def test_a_slow_reload_does_not_restore_an_older_access_list() -> None:
    older, newer = AccessList(), AccessList()
    snapshots, slow = [older, newer], trio.Event()

    async def read(*_: object) -> AccessList:
        snapshot = snapshots.pop(0)
        if snapshot is older:
            await slow.wait()
        return snapshot

    db: Any = SimpleNamespace(read=read)
    access = registry.LiveAccess(older)
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(access.reload, db)
            await trio.testing.wait_all_tasks_blocked()
            slow.set()
    assert newer is access.current


async def test_a_newcomer_gets_content_after_a_member_with_withdrawals_was_removed(
    town: Town,
) -> None:
    a, guest, new = [await town.node(name) for name in ("a", "guest", "new")]
    project = await town.join("p", a, guest)
    writer = await a.agent("writer", ROSES, project)
    visitor = await guest.agent("visitor", ROSES, project)
    await a.linked(guest)
    memory = await a.remember(writer, WORDS)
    withdrawn = await guest.remember(visitor, f"{WORDS}, says the guest")
    await until(lambda: has(a, withdrawn), "the guest's memory arrives")
    await modifying.modify(guest.context, visitor, withdrawn.id, PRIVATE)
    await until(lambda: lacks(a, withdrawn), "it is withdrawn")
    await a.projects.revoke("p", guest.id.hex())
    await guest.stop()
    await town.admit("p", a, new)
    await new.agent("florist", ROSES, project)
    await until(lambda: has(new, memory), "the newcomer gets the memory", 25)


@pytest.mark.parametrize("end", ["private", "forget"])
async def test_an_old_version_stays_away_after_tombstones_were_collected(
    town: Town, end: str
) -> None:
    a, b, liar = [await town.node(name) for name in ("a", "b", "liar")]
    project = await town.join("p", a, b, liar)
    writer = await a.agent("writer", ROSES, project)
    await b.agent("gardener", ROSES, project)
    await liar.agent("planter", ROSES, project)
    await a.linked(b, liar)
    memory = await a.remember(writer, WORDS)
    for node in (b, liar):
        await until(lambda node=node: has(node, memory), "it arrives")
    await modifying.modify(a.context, writer, memory.id, Changes(content=f"{WORDS} now"))
    query = f"SELECT body, sig FROM diffs WHERE kind = 'revise' AND memory_id = {lit(memory.id)}"
    (kept,) = await until(lambda: liar.rows(query), "the liar keeps the version")
    if end == "private":
        await modifying.modify(a.context, writer, memory.id, PRIVATE)
    else:
        await a.forget(writer, memory.id)
    for node in (b, liar):
        await until(lambda node=node: lacks(node, memory), "it is gone")
    for node in (a, b, liar):
        await node.stop()
        node.skew = timedelta(days=200)
    for node in (a, b):
        await node.start()
    await a.linked(b)
    oldest = b.wall() - timedelta(days=100)
    await b.context.db.transact(retention.collect_tombstones, b.id, oldest, 1_000)
    await liar.start(gossiping=False)
    channel = await liar.dial(b)
    await channel.send(Copy(kept["body"], kept["sig"]))
    answer = await verdict(channel)
    assert answer.status is AckStatus.REFUSED
    assert not await b.has(memory.id)


async def test_a_withdrawal_ends_no_memory_of_another_agent(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Memories of earlier versions have ids that fit every agent."""
    monkeypatch.setattr("node.memory.writing.drafts.make_memory_id", lambda *_: uuid.uuid4().bytes)
    home, liar = [await town.node(name) for name in ("home", "liar")]
    project = await town.join("p", home, liar)
    victim = await home.agent("victim", ROSES, project)
    planter = await liar.agent("planter", ROSES, project)
    await home.linked(liar)
    memory = await home.remember(victim, WORDS)
    await until(lambda: has(liar, memory), "it arrives")
    await liar.stop()
    await liar.start(gossiping=False)
    member = HostileMember(liar, (home,), project, planter, victim, memory)
    channel = await liar.dial(home)
    await channel.send(Tombs((member.withdrawal(member.key),)))
    while not isinstance(answer := await channel.receive(), TombsAck):
        continue
    assert [reason for _, reason in answer.refused] == ["void"]
    assert await home.value(f"SELECT count(*) FROM diffs WHERE memory_id = {lit(memory.id)}") == 1
