"""Histories of writes, erasures, holds and faults on two nodes, compared with a model.

A history is a text of steps such as `remember:0 erase_agent:0 finish`. A step is a method of
`History`; its number chooses among the things that it applies to, and without any it does nothing,
so every text is valid. An assertion names its invariant; `test_invariants.py` lists them.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import mkdtemp
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import numpy as np

from erasure import driver, legal_holds, requests
from erasure.erasure_context import NotEntitled, State, reached
from erasure.offline.signed_json import Envelope
from erasure.requests import EraseRequest
from gossip.drivers.copies import content_fetch, copy_store
from gossip.drivers.copies.inbound import Inbound, trusted_diff
from gossip.wire.messages import WantContent
from node.contexts.callers import fill
from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.packing import Entry
from node.contexts.request import Background, ContextRequest
from node.contexts.standing import read_claims
from node.memory import reads
from node.memory.imports.exported_memory import ExportedMemory, find_copies
from storage.errors import ScopeErased, Tombstoned
from storage.filters import NO_FILTERS
from storage.identity import records
from storage.memory_changes import MemoryChanges, Version
from storage.model import AgentProfile, Memory, MemoryId, ReadPolicy, Scope, id_text, selection_of
from storage.rows.deletion.packed_envelopes import unpack
from storage.rows.maintenance import reembed_rows, retention
from storage.rows.mesh import diffs, outbox, registry
from storage.rows.mesh.outbox import OutboxTopic
from storage.rows.privacy.holds import HoldFacts
from storage.rows.search import cluster_rows
from storage.user_scope import UserScope, scopes_of_user
from tests.support import erasure_nodes, evidence
from tests.support.erasure_nodes import ErasureNode, Wall, agent, predicate, project, request
from tests.support.erasure_steps import forged_messages
from tests.support.memory import FakeEmbedder, World
from tests.support.postgres import USED

BATCH_ROWS = 2
USERS = ("ann@example.org", "bob@example.org")
MODEL = FakeEmbedder.model_id


class Interrupted(Exception):
    """Ends a step early."""


def pick[T](things: Iterable[T], n: int) -> T:
    """The n-th thing, counted in a circle. Raises Interrupted when there is none."""
    if not (listed := list(things)):
        raise Interrupted
    return listed[n % len(listed)]


def eraser(world: World) -> ErasureNode:
    """The node as the functions of `erasure_nodes` take it."""
    return ErasureNode(world.services.erasure, world.graph, Wall(world.now[0]), [])


def scopes_of(whose: AgentProfile | Memory) -> list[Scope]:
    """The agent, the project and, for a user, their scopes in both."""
    agent_id = whose.agent_id if isinstance(whose, Memory) else whose.id
    owners = [agent(agent_id), project(whose.project_id or b"")]
    return [*owners, *scopes_of_user(agent_id, whose.project_id, whose.user_id)]


@dataclass(frozen=True)
class Note:
    """A memory with the word that only it has, and its signed diff."""

    row: Memory
    word: str
    diff: Inbound

    @property
    def exported(self) -> ExportedMemory:
        row, epochs = self.row, tuple(self.epochs.items())
        return ExportedMemory(row.id, epochs, user_id=row.user_id, version=row.hlc)

    @property
    def epochs(self) -> dict[Scope, int]:
        row = self.row
        return {
            agent(row.agent_id): row.agent_epoch,
            project(self.diff.record.project): row.project_epoch,
        }


@dataclass
class Order:
    """An erasure with the memories that it covers."""

    request: EraseRequest
    ids: set[MemoryId]
    present: int  # those of them that had a row at the intent
    state: str = State.INTENDED


@dataclass
class History:
    """Three agents of `home` in two projects with `peer`; the nodes may have had other histories.

    Agents 0 and 1 are in project 0.
    """

    home: World
    peer: World
    folder: Path
    name: str
    projects: list[bytes] = field(default_factory=list)
    agents: list[AgentProfile] = field(default_factory=list)
    notes: dict[MemoryId, Note] = field(default_factory=dict)
    orders: dict[str, Order] = field(default_factory=dict)  # by erasure id
    closed: set[Scope] = field(default_factory=set)
    epochs: dict[Scope, int] = field(default_factory=dict)  # of reopened scopes
    holds: dict[MemoryId, int] = field(default_factory=dict)
    has_released: bool = False
    rows: set[MemoryId] = field(default_factory=set)  # at home, live or not
    recent: set[MemoryId] = field(default_factory=set)  # written since the last start
    copied: set[MemoryId] = field(default_factory=set)  # stored by the peer
    fenced: set[MemoryId] = field(default_factory=set)  # the peer has their fence
    ledger: list[Any] = field(default_factory=list)

    async def run(self, steps: str) -> None:
        """Create projects and agents, and take the steps."""
        certificate = self.peer.node.identity.certificate_der
        self.projects = [await self.home.project(f"{self.name}-{n}", certificate) for n in (0, 1)]
        for n in range(3):
            name, team = f"{self.name}-{n}", self.projects[n // 2]
            self.agents.append(await self.home.agent(name, ReadPolicy.SHARED, project_id=team))
        await self._introduce()
        await self.take(steps)

    async def take(self, steps: str) -> None:
        """Take the steps, and compare both nodes with the model after each."""
        for number, step in enumerate(steps.split(), 1):
            name, _, n = step.partition(":")
            for world in (self.home, self.peer):
                world.pass_time(seconds=1)
                world.configure(recall_deadline_s=120.0)
                ctx = world.services.erasure
                ctx.settings = replace(ctx.settings, batch_rows=BATCH_ROWS, k_min=2)
            try:
                with suppress(Interrupted):
                    await getattr(self, name)(int(n or 0))
                await self._compare()
            except Exception as error:
                error.add_note(f"history: {' '.join(steps.split()[:number])}")
                raise

    def erased(self, state: State = State.INTENDED) -> set[MemoryId]:
        """The memories of the erasures that have reached a state."""
        orders = [order for order in self.orders.values() if reached(order.state, state)]
        return {one for order in orders for one in order.ids}

    # Work of the home

    async def remember(self, n: int) -> None:
        await self._write(pick(self.agents, n))

    async def confide(self, n: int) -> None:
        """`remember` for a user."""
        await self._write(pick(self.agents, n).for_user(pick(USERS, n // 3)))

    def _is_open(self, writer: AgentProfile) -> bool:
        orders = [one for one in self.orders.values() if not reached(one.state, State.CERTIFIED)]
        users = {one.request.scope for one in orders if isinstance(one.request.scope, UserScope)}
        return (self.closed | users).isdisjoint(scopes_of(writer))

    async def _write(self, writer: AgentProfile) -> None:
        word, is_open = f"{self.name}x{len(self.notes)}x", self._is_open(writer)
        try:
            row = await self.home.store(
                writer,
                f"I love tide moon {word}",
                project_id=writer.project_id,
                user_id=writer.user_id,
            )
        except ScopeErased:
            assert not is_open, "I27"
            return
        assert is_open, "I7"
        diff_id = (await self.home.db.read(diffs.of_versions, {row.id: row.hlc})).get(row.id)
        (signed,) = await self.home.db.read(diffs.by_ids, [diff_id or b""])
        note = self.notes[row.id] = Note(row, word, trusted_diff(signed.body, signed.sig))
        assert note.epochs == {scope: self.epochs.get(scope, 1) for scope in note.epochs}, "I8"
        self.recent.add(row.id)

    async def consolidate(self, _: int) -> None:
        await self.home.services.workers.consolidation.tick()

    async def snapshot(self, _: int) -> None:
        await self.home.services.workers.snapshots.write()

    async def restart(self, n: int) -> None:
        await pick((self.home, self.peer), n).restart()
        self.recent.clear()

    async def hold(self, n: int) -> None:
        one = pick((one for one in self.notes if one in self.rows and one not in self.holds), n)
        facts = HoldFacts(ground="law", placed_by="officer", review_at=None)
        hold = await legal_holds.place(self.home.services.erasure, [one], facts)
        self.holds[one] = hold.hold_id

    async def release(self, n: int) -> None:
        hold_id = self.holds.pop(pick(self.holds, n))
        for erasure_id in () if self.has_released else self.orders:
            assert not (await requests.status(self.home.services.erasure, erasure_id)).addenda, (
                "I24"
            )
        self.has_released = True
        await legal_holds.release(self.home.services.erasure, hold_id, bytes(32))

    async def collect(self, _: int) -> None:
        """Retention, when all tombstones are old enough; the peer has acknowledged none."""
        home = self.home
        gone = await home.db.transact(
            retention.collect_tombstones, home.node.node_id, home.now[0], 100
        )
        assert self.notes.keys().isdisjoint(gone), "I10"

    # Erasures

    async def erase_agent(self, n: int) -> None:
        await self._erase_scope([agent(one.id) for one in self.agents], n)

    async def erase_project(self, n: int) -> None:
        await self._erase_scope([project(one) for one in self.projects], n)

    async def erase_user(self, n: int) -> None:
        """Erase a user for an agent or a project, also one who has returned."""
        scope = pick(self._erasable_users(), n)
        ids = {one for one, note in self.notes.items() if scope in scopes_of(note.row)}
        await self._intend(request(scope), ids)

    def _erasable_users(self) -> list[Scope]:
        rows = [note.row for one, note in self.notes.items() if one not in self.erased()]
        return [scope for row in rows for scope in scopes_of(row)[2:]]

    async def erase_unhidden(self, n: int) -> None:
        """`erase_project`, up to the commit of its intent; the caches still have the project."""
        with patch.object(driver, "hide"):
            await self.erase_project(n)

    async def erase_selection(self, n: int) -> None:
        live = [one for one in self.notes if one not in self.erased()]
        ids = tuple(sorted({pick(live, n), pick(live, n // 2)}))
        await self._intend(request(selection_of(ids), memories=ids), set(ids))

    async def advance(self, n: int) -> None:
        """Drive a running erasure past n crash points."""
        points = iter(range(n))

        def checkpoint(_: str) -> None:
            if next(points, None) is None:
                raise Interrupted

        def count(name: str, label: str = "", n: float = 1) -> None:
            assert name != "rows_removed_total" or n <= BATCH_ROWS, "I23"

        running = [k for k, one in self.orders.items() if not reached(one.state, State.CERTIFIED)]
        ctx = replace(self.home.services.erasure, checkpoint=checkpoint, count=count)
        await driver.drive(ctx, pick(running, n))

    async def finish(self, _: int = 0) -> None:
        """The home's service loop certifies, and then removes what was released meanwhile."""
        await self._cycle(self.home)
        await self._cycle(self.home)
        assert await self._ids(self.home, "memories") & self.erased() <= {*self.holds}, "I24"

    async def reopen(self, n: int) -> None:
        scope = pick((project(one) for one in self.projects if project(one) in self.closed), n)
        await self.settle()
        with suppress(NotEntitled):
            assert not await requests.reopen(self.peer.services.erasure, scope), "I8"
        self.epochs[scope] = self.epochs.get(scope, 1) + 1
        assert await requests.reopen(self.home.services.erasure, scope) == self.epochs[scope], "I8"
        self.closed.remove(scope)
        await self.home.context.registry.issue_cards(scope.id)
        await self._introduce()

    # Ways back

    async def insert_late(self, _: int) -> None:
        """Writers that committed before the fence of their scope reach the hot graph now."""
        late = [self.notes[one] for one in self.recent]
        for order in self.orders.values():
            if not order.request.memories and reached(order.state, State.QUIESCED):
                rows = [(one.row, one.diff.vector) for one in late if one.row.id in order.ids]
                added = {row.id: Version(row, vector) for row, vector in rows}
                await self.home.context.publisher.publish(MemoryChanges(added=added))

    async def reload(self, n: int) -> None:
        """Evict a memory, and ask for all that ever were."""
        self.home.context.residency.evict([pick(self.notes, n)])
        await self.home.context.residency.reload(self.home.db, [*self.notes])

    async def import_(self, _: int) -> None:
        lines = {n: (note.exported, None) for n, note in enumerate(self.notes.values())}
        refused = await self.home.db.read(find_copies, self.home.node, lines)
        assert {lines[n][0].id for n in refused} == self.erased(), "I9"

    async def reembed(self, _: int) -> None:
        for world, erased in ((self.home, self.erased()), (self.peer, self.fenced)):
            texts = await world.db.read(reembed_rows.page, MODEL, "next", b"", 10_000)
            assert erased.isdisjoint(dict(texts)), "I4"
            left = await world.db.read(reembed_rows.remaining, MODEL, "next")
            assert left.rows == len(texts), "I27"

    async def fetch(self, _: int) -> None:
        """The peer asks for all texts."""
        assert await self._served(self.home, self.peer) == self.notes.keys() - self.erased(), "I4"

    async def come_back(self, _: int) -> None:
        """The peer was down for an hour, and is asked for all texts."""
        await self.peer.services.mesh.quarantine.start(
            self.peer.services.access.current.projects, 3_600_000
        )
        assert not await self._served(self.peer, self.home) & self.erased(), "I6"

    # The network

    async def copy(self, n: int) -> None:
        """Any diff that was ever signed reaches the peer."""
        note, mesh = pick(self.notes.values(), n), self.peer.services.mesh
        copy = copy_store.Incoming(note.diff, note.row.content, self.home.node.node_id)
        try:
            if not await copy_store.store_new(mesh.replica, [copy]):
                await copy_store.store_alone(mesh.replica, copy)
        except (ScopeErased, Tombstoned):
            assert note.row.id in self.fenced, "I27"
            return
        assert note.row.id not in self.fenced, "I6"
        self.copied.add(note.row.id)

    async def deliver(self, n: int) -> None:
        """Any frame of the outbox reaches the peer; its acknowledgement is lost."""
        ready = await self.home.db.read(outbox.ready, self.peer.node.node_id, self.home.now[0], 99)
        frame, sender = pick(ready, n), self.home.node.node_id
        await erasure_nodes.deliver(eraser(self.peer), OutboxTopic(frame.topic), frame.body, sender)

    async def follow(self, _: int) -> None:
        """One cycle of the peer's service loop."""
        await self._cycle(self.peer)

    async def forge(self, n: int) -> None:
        """The peer erases a project without its key."""
        home, peer = eraser(self.home), eraser(self.peer)
        (topic, fence), _ = await forged_messages(home, peer, pick(self.projects, n))
        verdict = await erasure_nodes.deliver(home, topic, fence, peer.id)
        assert verdict.startswith("refused:"), "I25"
        assert await home.one("SELECT kind FROM ledger ORDER BY seq DESC") == "refused", "I25"

    async def settle(self, _: int = 0) -> None:
        """Both nodes finish their erasures, and all frames arrive."""
        await self.finish()
        await erasure_nodes.carry(eraser(self.home), eraser(self.peer))
        await self._cycle(self.peer)
        await erasure_nodes.carry(eraser(self.peer), eraser(self.home))

    async def audit(self, _: int) -> None:
        """Release all holds, settle, and examine documents, tables and files."""
        await self.settle()
        while self.holds:
            await self.release(0)
        await self.settle()
        removed = [await self._audit_documents(*each) for each in self.orders.items()]
        assert sum(removed) >= len(self.erased()), "I3"
        for world in (self.home, self.peer):
            await self._audit_bytes(world)
        assert await self._ids(self.peer, "memories") == self.copied - self.erased(), "I5"

    async def read(self, _: int) -> None:
        """Each remaining agent recalls, lists, gets by id and reads its profile."""
        home, certified = self.home, self.erased(State.CERTIFIED)
        users = {None, *(note.row.user_id for note in self.notes.values())}
        for reader in (one.for_user(user) for one in self.agents for user in users):
            if not self.notes or self.closed & {
                agent(reader.id),
                project(reader.project_id or b""),
            }:
                continue
            whose = {one: (it.row.agent_id, it.row.user_id) for one, it in self.notes.items()}
            own = {one for one in whose if whose[one] == (reader.id, reader.user_id)}
            for answer in (
                [hit.memory for hit in (await home.recall(reader, "tide moon", limit=50)).hits],
                (await reads.page(home.context, reader, limit=200))[0],
                [*(await reads.get_many(home.context, reader, [*self.notes])).values()],
                await self._profile(reader),
            ):
                texts = " ".join(row.content for row in answer)
                assert not any(self.notes[one].word in texts for one in certified), "I4"
                assert all(self.notes[one].word in texts for one in own - self.erased()), "I27"
        for cluster in (await home.db.read(cluster_rows.routing, MODEL))[0]:
            members = await home.db.read(cluster_rows.members, [cluster.id])
            vectors = {one.memory_id: one.vector for one in members}
            inputs = [vectors[one] for one in self.notes if one in vectors and one not in certified]
            # Newer memories join a cluster before its centroid is computed again.
            mean = np.mean(inputs[: cluster.size], axis=0, dtype=np.float64)
            assert np.allclose(cluster.centroid, mean, atol=1e-5), "I12"

    async def _profile(self, reader: AgentProfile) -> list[Entry]:
        entries = Entries(self.home.searching, reader)
        wanted = ContextRequest("", 32_000, ["profile"], self.home.context.now(), NO_FILTERS)
        background = Background(known=await read_claims(entries, NO_FILTERS, is_writer=True))
        draft = ContextDraft(entries, wanted, background)
        await fill(draft)
        return draft.packing.entries

    async def _compare(self) -> None:
        home, peer, erased = self.home, self.peer, self.erased()
        for erasure_id, state in await home.rows("SELECT erasure_id, state FROM erasures"):
            if order := self.orders.get(erasure_id):
                assert reached(state, State(order.state)), "I21"
                order.state = state
        for (erasure_id,) in await peer.rows("SELECT erasure_id FROM fences"):
            if order := self.orders.get(erasure_id):
                self.fenced |= order.ids
        self.rows = await self._ids(home, "memories")
        assert self.rows >= self.notes.keys() - erased, "I22"
        assert self.rows >= self.holds.keys(), "I24"
        live = dict(await home.rows("SELECT id, content FROM live_rows"))
        texts = " ".join(live.values())
        assert erased.isdisjoint(live), "I9"
        for one in self.notes.keys() - erased:
            assert (live.get(one), one in home.graph) == (self.notes[one].row.content, True), "I27"
        assert not any(self.notes[one].word in texts for one in self.erased(State.CERTIFIED)), "I11"
        assert not any(one in home.graph for one in self.erased(State.QUIESCED)), "I4"
        assert await self._ids(peer, "live_rows") == self.copied - self.fenced, "I6"
        assert not any(one in peer.graph for one in self.fenced), "I6"
        before, self.ledger = self.ledger, await home.rows("SELECT leaf FROM ledger ORDER BY seq")
        assert self.ledger[: len(before)] == before, "I18"

    async def _audit_documents(self, erasure_id: str, order: Order) -> int:
        """The number of memories that the documents of an erasure state as removed."""
        home = eraser(self.home)
        done = await requests.status(home.ctx, erasure_id)
        assert done.state == State.CLOSED, "I5"
        size = await home.one("SELECT size FROM ledger_head")
        assert await requests.erase(home.ctx, order.request) == done, "I1"
        assert await home.one("SELECT size FROM ledger_head") == size, "I1"
        tiers = predicate(done.certificate)["tiers"]
        for tier in tiers.values():
            parts = ("removed", "recomputed", "dropped", "retained")
            assert tier["found"] == sum(tier[part] for part in parts), "I2"
        documents = await evidence.collect(home, erasure_id)
        assert evidence.verify(Path(mkdtemp(dir=self.folder)), documents).causes == [], "I18"
        late = [predicate(one)["removed"].get("pg.memories", {"n": 0})["n"] for one in done.addenda]
        assert sum(late) == tiers["pg.memories"]["retained"], "I24"
        assert not await home.sql("SELECT FROM erasure_items WHERE erasure_id = $1", erasure_id), (
            "I24"
        )
        removed: int = tiers["pg.memories"]["removed"] + sum(late)
        alone = order.ids.difference(*(one.ids for one in self.orders.values() if one is not order))
        assert len(alone) <= removed <= order.present, "I3"
        return removed

    async def _audit_bytes(self, world: World) -> None:
        paths = world.services.workspace.root.rglob("*")
        files = b"".join(path.read_bytes() for path in paths if path.is_file())
        selects = [f"SELECT t::text FROM {name} t" for name in (await world.value(USED)).split(",")]
        tables = "".join(row[0] for row in await world.rows(" UNION ALL ".join(selects)))
        signed = b"".join(row[0] for row in await world.rows("SELECT payload FROM ledger"))
        for (envelope,) in await world.rows("SELECT envelope FROM erasure_documents"):
            signed += Envelope.from_bytes(unpack(envelope)).payload
        stored = (self.notes.keys() if world is self.home else self.copied) - self.erased()
        for one, note in self.notes.items():
            word = note.word.encode()
            assert one in stored or word not in files, "I14"
            assert (note.word in tables) == (word.hex() in tables) == (one in stored), "I15"
            assert word not in signed, "I15"
        for each in self.agents:
            forms = (each.id, each.id.hex().encode(), id_text(each.id).encode())
            assert not any(form in signed for form in forms), "I16"

    async def _erase_scope(self, scopes: list[Scope], n: int) -> None:
        scope = pick((one for one in scopes if one not in self.closed), n)
        ids = {one for one, note in self.notes.items() if scope in note.epochs}
        await self._intend(request(scope), ids)
        self.closed.add(scope)

    async def _intend(self, asked: EraseRequest, ids: set[MemoryId]) -> None:
        asked = replace(asked, request_id=f"{self.name}-{len(self.orders)}")
        erasure_id = await requests.intend(self.home.services.erasure, asked)
        assert isinstance(erasure_id, str)
        self.orders[erasure_id] = Order(asked, ids, len(ids & self.rows))

    async def _cycle(self, world: World) -> None:
        ctx = world.services.erasure
        due = await driver._due(ctx)
        for erasure_id in self.orders:
            if erasure_id in due:
                assert await driver._attempt(ctx, erasure_id), f"I20 {ctx.failures}"

    async def _ids(self, world: World, table: str) -> set[MemoryId]:
        return {row[0] for row in await world.rows(f"SELECT id FROM {table}")} & self.notes.keys()

    async def _served(self, world: World, asker: World) -> set[MemoryId]:
        link: Any = SimpleNamespace(peer_id=asker.node.node_id, shared_projects=self.projects)
        served = set()
        for one, note in self.notes.items():
            want = WantContent(one, records.content_digest(note.row.content.encode()), 0)
            if await world.db.transact(
                content_fetch._content, world.services.mesh.replica, link, want
            ):
                served.add(one)
        return served

    async def _introduce(self) -> None:
        """The peer gets access lists and cards, and each node the keys of the other."""
        home, peer = eraser(self.home), eraser(self.peer)
        for team in await home.db.read(registry.projects):
            if team.project_id in self.projects:
                await peer.db.transact(registry.put_project, team)
                for one, other in ((home, peer), (peer, home)):
                    await one.db.transact(erasure_nodes._put_member, other, team.project_id)
                for card in await home.db.read(registry.cards, team.project_id):
                    await peer.db.transact(registry.put_card, card)
        access = await self.peer.access.reload(peer.db)
        await peer.db.transact(self.peer.node.scopes.follow_reopenings, access)
