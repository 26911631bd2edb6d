"""A member that lies, as project founder or guest, changes nothing that is not its own."""

from __future__ import annotations

import uuid
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

import pytest
import trio

from erasure.tombstone import sign_tombstone
from gossip.cores.digest import MemberDigest
from gossip.drivers.copies import inbound
from gossip.drivers.links.channel import PeerChannel
from gossip.wire.messages import Cards, Message, Tombs, TombsAck
from node.memory import forget as ending
from node.memory import modify as modifying
from node.memory.modify import Changes
from storage.errors import Conflict
from storage.identity import clock
from storage.identity.keyring import public_bytes
from storage.identity.records import (
    DOMAIN_CARD,
    DOMAIN_FENCE_HOME,
    AgentCard,
    sign,
    sign_bytes,
    sign_record,
)
from storage.model import AgentProfile, Memory, ProjectId, Scope, ScopeKind, make_memory_id
from storage.postgres.pool import Tx
from storage.rows.mesh import registry
from tests.support.ask_cores import digest
from tests.support.hostile_member import ATTACKS, HostileMember
from tests.support.memory import lit
from tests.support.mesh import MeshNode, Town, until
from tests.support.walk_copies import verdict, walking

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


async def _has(node: MeshNode, memory: Memory) -> bool:
    return await node.has(memory.id)


async def _holdings(node: MeshNode, project: ProjectId) -> list[Any]:
    """What must not change: memories and deletions, agents, open scopes, access lists and cards."""
    return [
        await node.rows(
            "SELECT id, agent_id, content, tags, visibility, hlc, deleted_at FROM memories"
            " ORDER BY id"
        ),
        await node.rows("SELECT memory_id FROM tombstones ORDER BY memory_id"),
        await node.rows("SELECT memory_id FROM withdrawals ORDER BY memory_id"),
        await node.rows("SELECT scope_handle FROM fences ORDER BY scope_handle"),
        await node.rows("SELECT agent_id, name FROM agents ORDER BY agent_id"),
        await node.rows("SELECT handle FROM scopes WHERE closed_epoch > 0"),
        await node.rows("SELECT project_id, acl FROM projects ORDER BY project_id"),
        await node.rows(
            "SELECT agent_id, home_node, public_key FROM agent_cards"
            f" WHERE project_id = {lit(project)} ORDER BY agent_id"
        ),
    ]


async def test_the_founder_of_one_project_reaches_nothing_in_another(town: Town) -> None:
    """The liar is a guest there, and keeps a version of the memory that was replaced."""
    liar, home, peer = [await town.node(name) for name in ("liar", "home", "peer")]
    own = await town.join("p", liar, home, peer)
    shared = await town.join("q", home, peer, liar)
    planter = await liar.agent("planter", ROSES, shared)
    victim = await home.agent("victim", ROSES, shared)
    await peer.agent("gardener", ROSES, shared)
    await home.linked(liar, peer)
    memory = await _remember_at(home, victim, liar)
    await liar.stop()
    changes = Changes(content=f"{WORDS} in summer")
    memory = await modifying.modify(home.context, victim, memory.id, changes)
    await until(lambda: _has_version(peer, memory), "the peer has the new version")
    await liar.start(gossiping=False)
    member = HostileMember(liar, (home, peer), own, planter, victim, memory)

    for name in ATTACKS:
        before = [await _holdings(node, shared) for node in (home, peer)]
        await member.attack(name)
        after = [await _holdings(node, shared) for node in (home, peer)]
        assert after == before, name
        told = await home.remember(victim, f"{WORDS} after {name}")
        await until(lambda told=told: _has(peer, told), f"they talk after {name}")  # type: ignore[misc]


async def _remember_at(home: MeshNode, agent: AgentProfile, other: MeshNode) -> Memory:
    """A new memory that another node has, too; a walk need not reach every interested node."""
    written: list[Memory] = []

    async def arrived() -> Memory | None:
        if trio.current_time() - begun >= 2 * len(written):
            written.append(await home.remember(agent, f"{WORDS}, day {len(written)}"))
        for each in written:
            if await _has(other, each):
                return each
        return None

    begun = trio.current_time()
    found = await until(arrived, "the other node has one of them")
    assert isinstance(found, Memory)
    return found


async def _has_version(node: MeshNode, memory: Memory) -> bool:
    rows = await node.rows(f"SELECT hlc FROM memories WHERE id = {lit(memory.id)}")
    return any(row[0] == memory.hlc for row in rows)


@pytest.mark.parametrize("version", [4, 8])
async def test_one_frame_censors_no_memory_that_has_not_arrived(
    town: Town, monkeypatch: pytest.MonkeyPatch, version: int
) -> None:
    """For ids of earlier versions, which fit any agent, and for those of today."""
    if version == 4:
        monkeypatch.setattr(
            "node.memory.writing.drafts.make_memory_id", lambda *_: uuid.uuid4().bytes
        )
    home, peer, liar = [await town.node(name) for name in ("home", "peer", "liar")]
    project = await town.join("p", home, peer, liar)
    victim = await home.agent("victim", ROSES, project)
    planter = await liar.agent("planter", ROSES, project)
    await peer.agent("gardener", ROSES, project)
    await home.linked(peer, liar)
    await peer.linked(liar)
    await until(lambda: _carded(peer, project, planter.id), "the liar's card is here")
    await peer.stop()
    await liar.stop()
    memory = await home.remember(victim, WORDS)
    await home.stop()
    await peer.start()
    await liar.start(gossiping=False)
    member = HostileMember(liar, (peer,), project, planter, victim, memory)
    channel = await liar.dial(peer)
    own = member.handle(planter.id)
    await channel.send(Tombs((member.tombstone(member.key, agent=own, home=liar.id),)))
    answer = await _heard(channel, TombsAck)
    assert (len(answer.ids), len(answer.refused)) == ((1, 0) if version == 4 else (0, 1))
    if version == 8:
        await channel.send(walking(*await member.signed_diff(member.key, memory=memory.id)))
        assert (await verdict(channel)).reason == "malformed"
    await channel.aclose()

    await home.start()
    await until(lambda: _has(peer, memory), "the memory arrives")
    assert await peer.value("SELECT count(*) FROM tombstones") == 0


async def test_an_id_of_version_4_is_taken_by_the_first_memory_that_arrives(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ids of early versions do not name their agent; those of today do, see above."""
    monkeypatch.setattr("node.memory.writing.drafts.make_memory_id", lambda *_: uuid.uuid4().bytes)
    home, peer, liar = [await town.node(name) for name in ("home", "peer", "liar")]
    project = await town.join("p", home, peer, liar)
    victim = await home.agent("victim", ROSES, project)
    planter = await liar.agent("planter", ROSES, project)
    await peer.agent("gardener", ROSES, project)
    await home.linked(peer, liar)
    await peer.linked(liar)
    await until(lambda: _carded(peer, project, planter.id), "the liar's card is here")
    await home.stop()
    await home.start(gossiping=False)
    memory = await home.remember(victim, WORDS)
    await liar.stop()
    await liar.start(gossiping=False)
    member = HostileMember(liar, (peer,), project, planter, victim, memory)
    channel = await liar.dial(peer)
    await channel.send(walking(*await member.signed_diff(member.key, memory=memory.id)))
    await until(lambda: _has(peer, memory), "the planted one is here")
    await home.stop()
    await home.start()
    await home.linked(peer)
    owner = f"SELECT agent_id FROM memories WHERE id = {lit(memory.id)}"
    assert [await node.value(owner) for node in (home, peer)] == [victim.id, planter.id]


async def _heard(channel: PeerChannel, kind: type[Message]) -> Any:
    while True:
        message = await channel.receive()
        if isinstance(message, kind):
            return message


async def _carded(node: MeshNode, project: ProjectId, agent: bytes) -> bool:
    return agent in node.access.current.projects[project].cards


async def test_what_a_member_vouches_for_is_bounded_and_its_memories_go_with_it(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Cards and fences of a home are limited, also after it is revoked. Its deletions stay."""
    monkeypatch.setattr("storage.rows.mesh.registry.MAX_CARDS", 5)
    monkeypatch.setattr("erasure.notices.MAX_FENCES", 5)
    a, b, guest = [await town.node(name) for name in ("a", "b", "guest")]
    project = await town.join("p", a, b, guest)
    writer = await a.agent("writer", ROSES, project)
    await b.agent("gardener", ROSES, project)
    planter = await guest.agent("planter", ROSES, project)
    await a.linked(b, guest)
    await b.linked(guest)
    kept = await a.remember(writer, WORDS)
    planted = await guest.remember(planter, f"{WORDS}, says the guest")
    forgotten, hidden = [
        await guest.remember(planter, f"{WORDS}, {end}") for end in ("said the guest", "it said")
    ]
    for node in (a, b):
        await until(lambda node=node: _has(node, planted), "planted")  # type: ignore[misc]
    await guest.forget(planter, forgotten.id)
    await until(lambda: b.tombstoned(forgotten.id), "its tombstone is here")
    await ending.soft_delete(guest.context, planter, [hidden.id])
    withdrawn = f"SELECT count(*) FROM withdrawals WHERE memory_id = {lit(hidden.id)}"
    for node in (a, b):
        await until(lambda node=node: _equals(node, withdrawn, 1), "it is withdrawn")  # type: ignore[misc]
    await guest.stop()
    await guest.start(gossiping=False)
    channel = await guest.dial(a)
    await channel.send(Cards(tuple(_invented(guest, project) for _ in range(20))))
    count = f"SELECT count(*) FROM agent_cards WHERE home_node = {lit(guest.id)}"
    await until(lambda: _equals(a, count, 5), "no more than the limit")
    member = HostileMember(guest, (a,), project, planter, writer, kept)
    for home in (guest.id, a.id):  # the fences that claim another home count for none
        await channel.send(Tombs(tuple(_ended(member, home) for _ in range(10))))
        answer = await _heard(channel, TombsAck)
        assert len(answer.ids) == (5 if home == guest.id else 0)
    fences = "SELECT count(*) FROM fences"
    assert await a.value(fences) == 5

    await a.projects.revoke("p", guest.id.hex())
    for node in (a, b):
        await until(lambda node=node: _lacks(node, planted), "its memories are gone")  # type: ignore[misc]
        assert await node.tombstoned(forgotten.id)
        assert await node.value(withdrawn) == 1
        assert await node.has(kept.id)
        assert await node.value(count) <= 5
    assert await a.value(fences) == 5


async def test_a_full_home_renews_its_cards_but_takes_no_moved_agent(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = await town.node("a")
    project = await town.join("p", node)
    agents = [await node.agent(name, ROSES, project) for name in ("first", "second")]
    first, second = [node.access.current.projects[project].cards[each.id] for each in agents]
    monkeypatch.setattr("storage.rows.mesh.registry.MAX_CARDS", 1)
    stored = []
    for card in (first, second, first):
        moved = replace(card, home_node=bytes(len(node.id)), hlc=node.local.clock.now())
        stored.append(await node.db.transact(registry.put_card, moved))
    assert stored == [True, False, True]


async def _lacks(node: MeshNode, memory: Memory) -> bool:
    return not await node.has(memory.id)


def _invented(home: MeshNode, project: ProjectId) -> bytes:
    """The card of an agent that the home made up for it."""
    keys = home.local.keys
    agent_id = keys.create_agent()
    key = keys.agent(agent_id)
    assert key is not None
    card = AgentCard(
        public=public_bytes(key), project=project, home=home.id, hlc=b"\x00\x00\x01" + bytes(5)
    )
    signed = sign_record(key, DOMAIN_CARD, card)
    return sign_bytes(home.local.identity.private_key, DOMAIN_CARD, signed)


def _ended(member: HostileMember, home: bytes) -> bytes:
    """The fence of an agent that the member made up, with its signature as the home."""
    keys = member.node.local.keys
    agent_id = keys.create_agent()
    key = keys.agent(agent_id)
    assert key is not None
    scope = Scope(ScopeKind.AGENT, agent_id)
    signed = sign(
        member.node.local.identity.private_key, DOMAIN_FENCE_HOME, member.handle(agent_id)
    )
    return member.fence(key, scope, origin=home, home_sig=signed)


async def _equals(node: MeshNode, sql: str, expected: int) -> bool:
    return bool(await node.value(sql) == expected)


async def test_a_distant_expiry_and_a_long_vector_arrive_within_bounds(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first stopped all walks of its node; the second was the best hit of any cold search."""
    home, peer = [await town.node(name) for name in ("home", "peer")]
    project = await town.join("p", home, peer)
    writer = await home.agent("writer", ROSES, project)
    await peer.agent("gardener", ROSES, project)
    await home.linked(peer)
    monkeypatch.setattr("node.memory.writing.drafts.as_stored", lambda vectors: 1_000 * vectors)
    memory = await home.remember(writer, WORDS, expires_at=datetime(8999, 1, 1, tzinfo=UTC))
    await until(lambda: _has(peer, memory), "the peer has it", 10)
    (row,) = await peer.rows(
        "SELECT l2_norm(vector) AS length, expires_at FROM embeddings"
        f" JOIN memories ON id = memory_id WHERE id = {lit(memory.id)}"
    )
    assert (round(row["length"], 2), row["expires_at"].year) == (1.0, 6429)


async def _guest(town: Town) -> tuple[HostileMember, MeshNode]:
    """A liar, and the founder of two projects in which the liar's agent has cards.

    The liar's `project` is the first; its `memory` is its own, in the second.
    """
    peer, liar = [await town.node(name) for name in ("peer", "liar")]
    first, second = [await town.join(name, peer, liar) for name in "pq"]
    planter = await liar.agent("planter", ROSES, second)
    await liar.mesh.cards.issue_missing({(planter.id, first), (planter.id, second)})
    await liar.linked(peer)
    for project in (first, second):
        await until(partial(_carded, peer, project, planter.id), "the liar's card is here")
    memory = await liar.remember(planter, WORDS)
    return HostileMember(liar, (peer,), first, planter, planter, memory), peer


def _before_card(member: HostileMember) -> bytes:
    cards = member.node.access.current.cards_of(member.agent.id)
    return clock.to_bytes(min(card.hlc for card in cards) - 1)


async def _store(member: HostileMember, peer: MeshNode, **changes: Any) -> None:
    """Store a diff of the liar on a peer, whatever the peer's interests are."""
    body, sig = await member.signed_diff(member.key, **changes)
    diff = inbound.verify_copy(peer.mesh.replica, body, sig, member.node.id)

    async def store(tx: Tx) -> None:
        await inbound.lock_and_check(tx, peer.mesh.replica, diff)
        await inbound.store_diff(tx, peer.mesh.replica, diff, WORDS)

    await peer.db.transact(store)


async def test_a_diff_that_names_its_receiver_as_origin_stays_foreign(town: Town) -> None:
    member, peer = await _guest(town)
    planted = make_memory_id(member.agent.id, bytes(8))
    await _store(member, peer, memory=planted, origin=peer.id, hlc=_before_card(member))
    origins = [
        await peer.value(f"SELECT origin_node FROM memories WHERE id = {lit(planted)}"),
        await peer.value(f"SELECT origin_node FROM diffs WHERE memory_id = {lit(planted)}"),
    ]
    assert [member.node.id] * 2 == origins


async def test_a_memory_gets_no_version_from_another_project(town: Town) -> None:
    """It would take the epoch of that project, and outlive the erasure of its own."""
    member, peer = await _guest(town)
    planted = make_memory_id(member.agent.id, bytes(8))
    await _store(member, peer, memory=planted)
    with pytest.raises(Conflict, match="another project"):
        await _store(member, peer, memory=planted, kind="revise", project=member.project)
    wire = member.withdrawal(member.key, memory=planted)
    assert {wire: "void"} == await peer.mesh.deletions.apply(member.node.id, [wire])


async def test_a_founders_tombstone_names_the_home_that_the_agent_moved_to(town: Town) -> None:
    member, founder = await _guest(town)
    copy = replace(member.memory, origin_node=bytes(16))  # stored before the move
    stamp = founder.local.clock.now()
    made = sign_tombstone(founder.local, founder.access.current, copy, member.projects[1], stamp)
    assert member.node.id == made.body.home


def _digest_of(node_id: bytes, version: int) -> MemberDigest:
    return digest(int.from_bytes(node_id, "big"), WORDS, version=version)


async def test_deletions_of_a_member_hide_no_digest_of_another(town: Town) -> None:
    member, peer = await _guest(town)
    wires = [
        member.tombstone(member.key, home=peer.id, hlc=_before_card(member)),
        member.fence(member.key, Scope(ScopeKind.AGENT, member.agent.id), origin=peer.id),
    ]
    for wire in wires:
        assert await peer.mesh.deletions.apply(member.node.id, [wire]) == {}
        assert peer.mesh.digests.known.accept(_digest_of(peer.id, 1))


async def test_a_deletion_of_the_future_hides_no_later_digest(town: Town) -> None:
    peer = await town.node("peer")
    peer.mesh.digests.forget_older(
        peer.mesh.replica, peer.id, clock.from_millis(clock.MAX_MILLIS - 1)
    )
    later = peer.local.clock.now() + 1
    assert peer.mesh.digests.known.accept(_digest_of(peer.id, later))
