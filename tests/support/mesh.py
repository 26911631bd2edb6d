"""Whole nodes in one process: databases, keys, memories and gossip over real loopback TLS.

`town` makes nodes on one PostgreSQL server. A node can be stopped and started again; its rows, keys
and port stay. Periods are short, limits are wide.
"""

from __future__ import annotations

import ssl
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from msgspec import structs

from gossip import service
from gossip.drivers.copies.diff_repair import DiffPuller, Exchange, Pulled
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.drivers.links.transport import dial
from gossip.gossip_context import GossipContext
from gossip.settings import (
    GossipSettings,
    LimitSettings,
    MembershipSettings,
    OutboxSettings,
    RepairSettings,
)
from node.admin import restore
from node.agents.projects import ProjectDirectory
from node.memory.forget import forget
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember, remember_batch
from node.memory.writing.writer import RememberResult
from node.services import Services
from storage.hot.settings import HotSettings
from storage.identity import clock
from storage.local_node import LocalNode
from storage.model import AgentProfile, Memory, MemoryId, NodeId, ProjectId, ReadPolicy
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.embedded import EmbeddedServer
from storage.postgres.pool import Database, close_pool, open_database
from tests.support.memory import (
    FakeEmbedder,
    Opened,
    config,
    lit,
    make_workspace,
    open_services,
)
from tests.support.postgres import SETTINGS, WarmDatabase, WarmDatabases, drop_database

PREFIX = "mnemesh_gossip_"
FAST = GossipSettings(
    tau=0.4,
    keep_all=0,  # these nodes select by interest, unless a test says otherwise
    min_copies=0,
    keep_users=False,
    listen="127.0.0.1:0",
    repair=RepairSettings(period_s=0.4),
    outbox=OutboxSettings(retry_min_s=0.2, retry_max_s=0.5),
    membership=MembershipSettings(ping_s=0.2, suspect_s=5.0, dead_s=5.0),
    limits=LimitSettings(repair_per_min=6_000, peer_bytes_per_s=1 << 26, profiles_per_min=60),
)
SLOW_REPAIR = replace(FAST, repair=replace(FAST.repair, period_s=600.0))

running_dials: list[set[NodeId | None]] = []
"""The two nodes of each dial that has neither succeeded nor failed yet."""


async def tracked_dial(address: str, links: Links, peer: NodeId | None) -> PeerChannel:
    pair = {links.pinned.identity.node_id, peer}
    running_dials.append(pair)
    try:
        return await dial(address, links, peer)
    finally:
        running_dials.remove(pair)


class OtherEmbedder(FakeEmbedder):
    """The same texts in a space of another name."""

    model_id = "other@64#0000"


class NarrowEmbedder(FakeEmbedder):
    """Another model, whose vectors also have another length."""

    dimension = 48
    model_id = "narrow@48#0000"


async def until(condition: Callable[[], Awaitable[Any]], what: str, seconds: float = 60.0) -> Any:
    """Wait for a truth about a running mesh; its value. Fails with `what` after `seconds`."""
    value = None
    deadline = trio.current_time() + seconds
    while trio.current_time() < deadline:
        value = await condition()
        if value:
            return value
        await trio.sleep(0.03)
    pytest.fail(f"did not come true in {seconds:g} s: {what} (last: {value!r})")


class Counts:
    """Counters of a node's mesh since its start or the last `clear`."""

    def __init__(self) -> None:
        self._services: Services | None = None
        self._cleared: Counter[tuple[str, str]] = Counter()

    def follow(self, services: Services) -> None:
        """Read the metrics of a new process; its counters begin at 0."""
        self._services = services
        self._cleared.clear()

    def clear(self) -> None:
        self._cleared = self._read()

    def of(self, name: str, label: str | None) -> int:
        """The sum over one label or all; several label values are joined by a comma."""
        counts = self._read(name) - self._cleared
        return sum(n for (key, tag), n in counts.items() if key == name and label in (None, tag))

    def __str__(self) -> str:
        counts = +self._read() if self._services else {}
        return ", ".join(f"{name}[{label}] {n}" for (name, label), n in sorted(counts.items()))

    def _read(self, only: str | None = None) -> Counter[tuple[str, str]]:
        assert self._services is not None
        counts: Counter[tuple[str, str]] = Counter()
        registry = self._services.metrics.registry
        collector = registry.restricted_registry([PREFIX + only]) if only else registry
        for metric in collector.collect():
            for sample in metric.samples:
                if sample.name.startswith(PREFIX) and sample.name.endswith("_total"):
                    name = sample.name.removeprefix(PREFIX)
                    counts[name, ",".join(sample.labels.values())] += int(sample.value)
        return counts


@dataclass
class MeshNode(Opened):
    """A node that can be stopped and started again."""

    name: str
    asyncio_thread: AsyncioThread
    target: dict[str, Any]
    folder: Path
    nursery: trio.Nursery
    settings: GossipSettings = FAST
    embedder: FakeEmbedder = field(default_factory=FakeEmbedder)
    skew: timedelta = timedelta()
    hello: dict[str, Any] = field(default_factory=dict)  # fields that differ from the real ones
    counted: Counts = field(default_factory=Counts)
    warm: WarmDatabase | None = None
    """Open connections, which outlive a run and a test, since new ones are slow at first."""
    _scope: trio.CancelScope | None = None
    _ended: trio.Event = field(default_factory=trio.Event)
    services: Services = field(init=False)
    tasks: trio.Nursery = field(init=False)
    """What runs here ends with the node."""

    @property
    def local(self) -> LocalNode:
        return self.services.local

    @property
    def mesh(self) -> GossipContext:
        return self.services.mesh

    @property
    def projects(self) -> ProjectDirectory:
        return self.services.projects

    @property
    def id(self) -> NodeId:
        return self.local.node_id

    @property
    def running(self) -> bool:
        return self._scope is not None

    def wall(self) -> datetime:
        return datetime.now(UTC) + self.skew

    def now_ms(self) -> int:
        """The wall clock in milliseconds."""
        return int(self.wall().timestamp() * 1000)

    async def start(self, *, down_ms: int = 0, gossiping: bool = True) -> None:
        """Open the database and gossip; ready when the listener is bound.

        A node that does not gossip can still be asked, and dial others by hand.
        """
        assert not self.running
        await self.nursery.start(self._live, down_ms, gossiping)

    async def stop(self) -> None:
        """End like a process that is killed: links break, nothing is written any more."""
        assert self._scope is not None
        self._scope.cancel()
        await self._ended.wait()
        self._scope = None

    async def disconnect(self) -> None:
        """Close the connections of a stopped node; each later run opens its own."""
        if self.warm is not None:
            warm, self.warm = self.warm, None
            await self.asyncio_thread.call(close_pool, warm.pool, SETTINGS.close_grace)

    async def _live(
        self,
        down_ms: int,
        gossiping: bool,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        self._ended = trio.Event()
        scope = trio.CancelScope()
        try:
            with scope:
                async with AsyncExitStack() as stack:
                    if self.warm is not None:
                        db = Database(self.asyncio_thread, self.warm.pool, SETTINGS)
                    else:
                        db = await stack.enter_async_context(
                            open_database(self.asyncio_thread, self.target, SETTINGS)
                        )
                    await self._open(db)
                    if not gossiping:
                        await self.mesh.membership.admit()
                        self._scope = scope
                        task_status.started()
                        await trio.sleep_forever()
                    async with trio.open_nursery() as self.tasks:
                        bound = await self.tasks.start(
                            partial(service.run, self.mesh, down_ms=down_ms)
                        )
                        if bound:
                            self.settings = replace(self.settings, listen=bound[0])
                        self._scope = scope
                        task_status.started()
        finally:
            self._ended.set()

    async def _open(self, db: Database) -> None:
        settings = config(erasure={"k_min": 100}).model_copy(update={"gossip": self.settings})
        self.services = await open_services(
            make_workspace(self.folder),
            settings,
            db,
            self.embedder,
            HotSettings(ceiling=5_000, index="graph"),
            self.wall,
        )
        make_hello = self.mesh.links.make_hello
        self.mesh.links.make_hello = lambda *given: structs.replace(
            make_hello(*given), **self.hello
        )
        await restore.quarantine_content(self.services)
        self.counted.follow(self.services)
        await self.services.workers.clock_reserve.extend()

    # What a user does

    async def agent(
        self, name: str, interest: str, project: ProjectId, policy: ReadPolicy | None = None
    ) -> AgentProfile:
        """An agent of this node whose interest is published at once."""
        registry = self.services.registry
        made = await registry.put(
            name, description=interest, project_id=project, read_policy=policy
        )
        if (published := self.mesh.profile_exchange.published.get(project)) is not None:
            self.mesh.profile_exchange.published[project] = replace(
                published, sent_ms=published.sent_ms - 60_000
            )
        await self.mesh.profile_exchange.publish()
        return made

    async def remember(self, agent: AgentProfile, content: str, **options: Any) -> Memory:
        """Store one new memory in the agent's project."""
        done = await remember(
            self.context,
            Draft(content=content, agent_id=agent.id, project_id=agent.project_id, **options),
        )
        assert not done.deduped
        return done.memory

    async def remember_many(self, agent: AgentProfile, texts: Sequence[str]) -> list[MemoryId]:
        """Store new memories in one commit; their ids."""
        drafts = [Draft(content=t, agent_id=agent.id, project_id=agent.project_id) for t in texts]
        done = await remember_batch(self.context, drafts)
        return [each.memory.id for each in done if isinstance(each, RememberResult)]

    async def forget(self, agent: AgentProfile, *ids: MemoryId) -> None:
        """Forget memories of an agent at home here."""
        await forget(self.context, agent, ids)

    # Looking

    async def live(self, *, kinds: str = "'cell'") -> set[MemoryId]:
        """Ids of the cells that live here."""
        rows = await self.rows(
            f"SELECT id FROM memories WHERE kind IN ({kinds}) AND deleted_at IS NULL"
        )
        return {row["id"] for row in rows}

    async def has(self, memory_id: MemoryId) -> bool:
        """Whether a memory lives here, in rows or in the graph."""
        found = await self.value(f"SELECT count(*) FROM memories WHERE id = {lit(memory_id)}")
        return bool(found) or memory_id in self.context.residency.graph

    async def traces(self, memory_id: MemoryId) -> int:
        """Rows that hold content of a memory, and bodies in the relay cache."""
        rows = await self.value(
            f"SELECT (SELECT count(*) FROM memories WHERE id = {lit(memory_id)})"
            f" + (SELECT count(*) FROM diffs WHERE memory_id = {lit(memory_id)})"
        )
        graph = memory_id in self.context.residency.graph
        return int(rows) + len(self.mesh.relay.ids_of_memories([memory_id])) + int(graph)

    async def tombstoned(self, memory_id: MemoryId) -> bool:
        return bool(
            await self.value(f"SELECT count(*) FROM tombstones WHERE memory_id = {lit(memory_id)}")
        )

    async def holders(self, memory_id: MemoryId) -> dict[NodeId, str]:
        """State by peer of this node's holder rows."""
        rows = await self.rows(
            f"SELECT peer_id, state FROM holders WHERE memory_id = {lit(memory_id)}"
        )
        return {row["peer_id"]: row["state"] for row in rows}

    async def delivered(self, memory_id: MemoryId, peer: NodeId) -> list[str]:
        """Statuses of the delivery rows to a peer, in their order."""
        rows = await self.rows(
            f"SELECT status FROM deliveries WHERE memory_id = {lit(memory_id)}"
            f" AND recipient = {lit(peer)} ORDER BY seq"
        )
        return [row["status"] for row in rows]

    async def outbox(self, memory_id: MemoryId) -> dict[NodeId, str]:
        """State by peer of the outbox rows about a memory."""
        rows = await self.rows(f"SELECT peer, state FROM outbox WHERE subject = {lit(memory_id)}")
        return {row["peer"]: row["state"] for row in rows}

    def count(self, name: str, label: str | None = None) -> int:
        """What was counted under a name, of one label or of all."""
        return self.counted.of(name, label)

    async def linked(self, *others: MeshNode) -> None:
        """Wait for exactly one link to each of the others, with profiles exchanged.

        All take and send content by then, and know it of each other. No dial is still under
        way, since its link could replace the first one and cause messages to be sent again.
        """

        async def done() -> bool:
            return all(
                len(self.mesh.links.live(other.id)) == 1
                and len(other.mesh.links.live(self.id)) == 1
                and {self.id, other.id} not in running_dials
                and all(
                    to.mesh.replica.profiles.get(of.id, project)
                    == of.mesh.replica.own_profile(project)
                    for project in self.mesh.hellos.named_projects(other.id)
                    for of, to in ((self, other), (other, self))
                )
                for other in others
            ) and not any(
                each.mesh.replica.quarantined()
                or any(peer.quarantined for peer in each.mesh.members.peers.values())
                for each in (self, *others)
            )

        await until(done, f"links of {self.name}")

    async def dial(self, other: MeshNode) -> PeerChannel:
        """A bare link to another node in this node's name, for saying anything over it.

        The other node has noticed the end of links from before this node's restart; it would close
        one of two.
        """

        async def only() -> bool:
            return bool(self.mesh.links.live(other.id)) or not other.mesh.links.live(self.id)

        await until(only, f"the earlier links of {self.name} are gone")
        return await dial(other.mesh.links.bound[0], self.mesh.links, other.id)


@dataclass
class Town:
    """Makes nodes and projects on one PostgreSQL server."""

    asyncio_thread: AsyncioThread
    server: EmbeddedServer
    databases: WarmDatabases
    folder: Path
    nursery: trio.Nursery
    nodes: list[MeshNode] = field(default_factory=list)
    time_limit: trio.CancelScope = field(default_factory=trio.CancelScope)

    async def node(self, name: str, *, started: bool = True, **options: Any) -> MeshNode:
        """A new node with a database of its own."""
        warm = await self.databases.take()
        folder = self.folder / name
        folder.mkdir(mode=0o700)
        made = MeshNode(
            name, self.asyncio_thread, warm.target, folder, self.nursery, warm=warm, **options
        )
        self.nodes.append(made)
        if started:
            await made.start()
        return made

    async def join(self, project: str, *nodes: MeshNode) -> ProjectId:
        """A project of these running nodes, made by the first, who keeps its key."""
        first, *others = nodes
        made = await first.projects.create(project)
        await self.admit(project, first, *others)
        return made.project_id

    async def admit(self, project: str, first: MeshNode, *others: MeshNode) -> None:
        """Further nodes join a project; the last invitation knows them all."""
        for other in others:
            pem = ssl.DER_cert_to_PEM_cert(other.local.identity.certificate_der)
            await first.projects.admit(project, pem, other.mesh.address())
        for other in others:
            pem = ssl.DER_cert_to_PEM_cert(other.local.identity.certificate_der)
            await other.projects.join(
                await first.projects.admit(project, pem, other.mesh.address())
            )

    async def close(self) -> None:
        for each in self.nodes:
            print(f"node {each.name} counted: {each.counted}")  # shown if the test has failed
            if each.running:
                await each.stop()
        for each in reversed(self.nodes):
            if each.warm is not None:
                await self.databases.give_back(each.warm, quickly=True)
            else:
                await drop_database(self.asyncio_thread, self.server, each.target)


@pytest.fixture
def walks_only(monkeypatch: pytest.MonkeyPatch) -> None:
    """Repair fetches no memories, so each copy comes from a walk. Tombstones are still pulled.

    A long period is not enough: a new link, a new profile and a busy peer all trigger a repair,
    which can overtake a walk.
    """

    async def pull_nothing(_puller: DiffPuller, _project: ProjectId, exchange: Exchange) -> Pulled:
        await trio.lowlevel.checkpoint()
        exchange.comparisons.is_checked = True
        return Pulled()

    monkeypatch.setattr(DiffPuller, "_pull_and_compare", pull_nothing)


@pytest.fixture
def signs_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """A home whose diff is gone has nothing to give, so a later member's copy is from a holder."""

    async def sign_nothing(*_: object) -> int:
        await trio.lowlevel.checkpoint()
        return 0

    monkeypatch.setattr("gossip.drivers.copies.comparison_server.sign_again", sign_nothing)


@pytest.fixture
async def town(
    asyncio_thread: AsyncioThread,
    postgres_server: EmbeddedServer,
    warm_databases: WarmDatabases,
    tmp_path: Path,
    nursery: trio.Nursery,
    monkeypatch: pytest.MonkeyPatch,
) -> AsyncIterator[Town]:
    """Room for nodes; a test has two minutes. Their clocks are not those of the kernel."""
    monkeypatch.setattr(clock, "largest_error_ms", lambda: None)
    monkeypatch.setattr("gossip.drivers.links.dialer.dial", tracked_dial)
    made = Town(asyncio_thread, postgres_server, warm_databases, tmp_path, nursery)
    with trio.fail_after(120) as made.time_limit:
        yield made
    with trio.fail_after(120):
        await made.close()
