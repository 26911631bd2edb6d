"""Nodes for erasure tests, with real databases, keys and graphs; `carry` delivers the outbox."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import numpy as np

from erasure import notices, receipts, tree_heads
from erasure.erasure_context import ErasureContext
from erasure.offline.signed_json import Envelope
from erasure.parts import Software
from erasure.requests import EraseRequest
from erasure.settings import ErasureSettings
from erasure.tier_registry import OTHER_TIERS, ExternalTier, TierRegistry
from storage.content import normalize
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.identity import records
from storage.identity.access_list import AccessList, AclBody, AclNode, Project
from storage.identity.clock import HybridClock
from storage.identity.keyring import KeyStore, public_bytes
from storage.local_node import LocalNode
from storage.model import AgentProfile, Memory, MemoryKind, Resident, Scope, ScopeKind
from storage.postgres.pool import Database, Tx
from storage.rows.deletion.scopes import Epochs, Scopes
from storage.rows.memory import history, memories
from storage.rows.mesh import deliveries, diffs, outbox, peers, registry
from storage.rows.mesh.diffs import DiffRow
from storage.rows.mesh.outbox import OutboxTopic
from storage.rows.mesh.registry import LiveAccess
from storage.signers import agent_cards

MESH = "mesh-test"
HANDLE_KEY = bytes(range(32))
MODEL = "test:8"
DIM = 8
SOFTWARE = Software("0.1.0", "0" * 40, 1)


@dataclass
class Wall:
    """A clock that only `pass_` moves."""

    now: datetime = field(default_factory=lambda: datetime(2026, 11, 30, 9, 0, tzinfo=UTC))

    def __call__(self) -> datetime:
        return self.now

    def ms(self) -> int:
        """Milliseconds since 1970."""
        return int(self.now.timestamp() * 1000)

    def pass_(self, **delta: float) -> None:
        """Move the clock forward."""
        self.now += timedelta(**delta)


@dataclass
class ErasureNode:
    """One node; `closed` lists the scopes that `scope_closed` was called with."""

    ctx: ErasureContext
    graph: HotGraph
    wall: Wall
    closed: list[Scope]

    @property
    def id(self) -> bytes:
        return self.ctx.node.node_id

    @property
    def db(self) -> Database:
        return self.ctx.db

    async def sql(self, text: str, *args: Any) -> list[Any]:
        """Rows of an SQL statement."""

        async def work(tx: Tx) -> list[Any]:
            return list(await tx._connection.fetch(text, *args))

        return await self.db.transact(work)

    async def one(self, text: str, *args: Any) -> Any:
        """The first value of an SQL statement."""
        return (await self.sql(text, *args))[0][0]


def memory_tier(name: str, store: set[str] | None = None) -> ExternalTier:
    """A tier with the records `store`; a removal empties the set."""
    held = set() if store is None else store
    return ExternalTier(
        name,
        lambda _: sorted(held),
        lambda _, rids: held.difference_update(rids),
        lambda _: len(held),
    )


def make_node(db: Database, folder: Path, wall: Wall, **settings: Any) -> ErasureNode:
    """A node with new keys in `folder`."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    keys = KeyStore(folder / "keys")
    keys.prepare()
    if keys.handle_key() is None:
        keys.set_handle_key(HANDLE_KEY)
    node = LocalNode(
        identity=keys.node(),
        keys=keys,
        clock=HybridClock(wall.ms),
        scopes=Scopes(HANDLE_KEY),
        mesh_id=MESH,
        wall=wall,
    )
    graph = HotGraph(DIM, HotSettings(ceiling=1000, index="graph"), wall.ms)
    closed: list[Scope] = []

    async def note_closed(scope: Scope) -> None:
        closed.append(scope)

    return ErasureNode(
        ErasureContext(
            node=node,
            db=db,
            access=LiveAccess(AccessList()),
            settings=ErasureSettings(**settings),
            tiers=TierRegistry(
                graph,
                tuple(memory_tier(name) for name in OTHER_TIERS if name != "file.agent"),
            ),
            ledger_dir=folder / "ledger",
            software=SOFTWARE,
            scope_closed=note_closed,
        ),
        graph,
        wall,
        closed,
    )


async def join(nodes: Sequence[ErasureNode], name: str = "p1") -> bytes:
    """The id of a new project with these members; the first one has its key."""
    owner = nodes[0].ctx.node
    project_id = owner.new_id()
    key = owner.keys.create_project(project_id)
    acl = records.sign_record(
        key,
        records.DOMAIN_ACL,
        AclBody(
            mesh=MESH,
            project=project_id,
            name=name,
            version=1,
            nodes=tuple(
                AclNode(certificate=one.ctx.node.identity.certificate_der) for one in nodes
            ),
        ),
    )
    for one in nodes:
        await one.db.transact(
            registry.put_project,
            Project(project_id, name, public_bytes(key), acl, 1),
        )
        for other in nodes:
            await one.db.transact(_put_member, other, project_id)
        await one.ctx.access.reload(one.db)
    return project_id


async def _put_member(tx: Tx, other: ErasureNode, project_id: bytes) -> None:
    node = other.ctx.node
    await peers.put_members(tx, project_id, [node.node_id])
    await peers.set_keys(
        tx,
        node.node_id,
        public_bytes(node.keys.erasure_key()),
        public_bytes(node.keys.ledger_key()),
    )


async def add_agent(
    home: ErasureNode,
    name: str,
    project_id: bytes | None = None,
    others: Sequence[ErasureNode] = (),
) -> bytes:
    """The id of a new agent of the node `home`; `others` get its card."""
    node = home.ctx.node
    agent_id = node.keys.create_agent()
    profile = AgentProfile(agent_id, name, project_id=project_id)

    async def put(tx: Tx) -> None:
        await node.scopes.epochs_for_write(tx, agent_id, project_id)
        await registry.put_agent(tx, profile)

    await home.db.transact(put)
    if project_id is not None:
        await home.db.transact(agent_cards.issue, node, agent_id, project_id)
        card = await home.db.read(registry.card, agent_id, project_id)
        assert card is not None
        for one in (home, *others):
            await one.db.transact(registry.put_card, card)
            await one.ctx.access.reload(one.db)
    return agent_id


def vector_of(seed: int) -> np.ndarray[Any, np.dtype[np.float32]]:
    """A unit vector of 8 dimensions, by seed."""
    raw = np.random.default_rng(seed).normal(size=DIM).astype(np.float32)
    unit: np.ndarray[Any, np.dtype[np.float32]] = raw / np.linalg.norm(raw)
    return unit


async def remember(
    at: ErasureNode,
    agent_id: bytes,
    text: str,
    project_id: bytes | None = None,
    *,
    kind: MemoryKind = MemoryKind.CELL,
    seed: int = 1,
    holders: Sequence[ErasureNode] = (),
) -> Memory:
    """Store a memory with vector, history, announcement and holders, and add it to the graph."""
    node, now = at.ctx.node, at.wall()

    async def work(tx: Tx) -> Memory:
        epochs = await node.scopes.epochs_for_write(tx, agent_id, project_id)
        content = normalize(text)
        memory = Memory(
            id=node.new_id(),
            kind=kind,
            agent_id=agent_id,
            project_id=project_id,
            content=content.storage,
            normalized_content=content.normalized,
            content_hash=content.content_hash if kind is MemoryKind.CELL else None,
            created_at=now,
            updated_at=now,
            origin_node=node.node_id,
            agent_epoch=epochs.agent,
            project_epoch=epochs.project,
            hlc=node.clock.now(),
            announced_at=now if project_id else None,
        )
        await store(tx, node, memory, seed, now)
        for holder in holders:
            await deliveries.put_holder(
                tx,
                memory.id,
                holder.id,
                memory.project_id or bytes(16),
                agent_id,
                state="stored",
            )
        return memory

    memory = await at.db.transact(work)
    _make_resident(at, memory, seed)
    return memory


async def copy_to(peer: ErasureNode, memory: Memory, seed: int = 1) -> None:
    """Store a peer's copy of a memory. Raises ScopeErased after a fence."""
    node = peer.ctx.node

    async def work(tx: Tx) -> None:
        await node.scopes.check_not_deleted(
            tx,
            agent_id=memory.agent_id,
            project_id=memory.project_id or bytes(16),
            epochs=Epochs(memory.agent_epoch, memory.project_epoch),
            hlc=memory.hlc,
            memory_id=memory.id,
        )
        await store(tx, node, memory, seed, peer.wall())

    await peer.db.transact(work)
    _make_resident(peer, memory, seed)


async def store(tx: Tx, node: LocalNode, memory: Memory, seed: int, now: datetime) -> None:
    """Insert a memory with its vector, history and announcement."""
    await memories.insert(tx, memory)
    await memories.insert_vector(tx, memory, MODEL, vector_of(seed))
    await history.record(
        tx, memory, "created", now=now, changed_by="test", new_content=memory.content
    )
    if memory.project_id is None:
        return
    diff_id = node.random_bytes(32)
    await diffs.insert(
        tx,
        DiffRow(
            diff_id=diff_id,
            kind="add",
            project_id=memory.project_id,
            agent_id=memory.agent_id,
            agent_epoch=memory.agent_epoch,
            project_epoch=memory.project_epoch,
            memory_id=memory.id,
            origin_node=memory.origin_node,
            hlc=memory.hlc,
            model=MODEL,
            q8=bytes(DIM),
            body=memory.content.encode("utf-8"),
            sig=bytes(64),
            expires_at=now + timedelta(days=1),
            drop_after=now + timedelta(days=2),
        ),
    )
    await tx._connection.execute("INSERT INTO diff_marks VALUES ($1, 'promoted')", diff_id)


def _make_resident(at: ErasureNode, memory: Memory, seed: int) -> None:
    at.graph.insert([Resident.of(memory, at.id)], vector_of(seed)[None, :])


def request(scope: Scope, request_id: str = "req-1", **fields: Any) -> EraseRequest:
    """A valid request."""
    return EraseRequest(scope, "gdpr-17-1-b", request_id, **fields)


def agent(agent_id: bytes) -> Scope:
    """The scope of an agent."""
    return Scope(ScopeKind.AGENT, agent_id)


def project(project_id: bytes) -> Scope:
    """The scope of a project."""
    return Scope(ScopeKind.PROJECT, project_id)


async def carry(
    source: ErasureNode, target: ErasureNode, *topics: OutboxTopic, acknowledge: bool = True
) -> list[tuple[str, str]]:
    """Deliver the outbox rows for `target`; (topic, verdict) of each."""
    verdicts = []
    for item in await source.db.read(outbox.ready, target.id, source.wall(), 500):
        topic = OutboxTopic(item.topic)
        if topics and topic not in topics:
            continue
        verdict = await deliver(target, topic, item.body, source.id)
        verdicts.append((topic.value, verdict))
        if acknowledge and not verdict.startswith("refused"):
            await source.db.transact(outbox.mark_sent, [item], source.wall())
            await source.db.transact(
                outbox.mark_done, topic, target.id, [item.subject], source.wall()
            )
    return verdicts


async def deliver(target: ErasureNode, topic: OutboxTopic, body: bytes, source: bytes) -> str:
    """Pass one outbox row to the function that gossip calls for its topic."""
    if topic is OutboxTopic.FENCE:
        return await notices.accept_fence(target.ctx, body, source)
    if topic is OutboxTopic.NOTICE:
        return await notices.accept_notice(target.ctx, body, source)
    if topic is OutboxTopic.HEAD:
        return await tree_heads.record_head(target.ctx, source, body)
    return await receipts.record_document(target.ctx, source, body)


def predicate(envelope: bytes | None) -> dict[str, Any]:
    """The predicate of a signed document."""
    assert envelope is not None
    value: dict[str, Any] = json.loads(Envelope.from_bytes(envelope).payload)["predicate"]
    return value


def counts(envelope: bytes | None) -> dict[str, int]:
    """Records found by tier, without empty tiers."""
    tiers = predicate(envelope)["tiers"]
    return {name: entry["found"] for name, entry in tiers.items() if entry["found"]}
