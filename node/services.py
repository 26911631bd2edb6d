"""The parts of a running node that requests and workers use."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from erasure.erasure_context import ErasureContext
from erasure.physical_schedule import PhysicalSchedule
from erasure.user_holdings import SpooledUser
from gossip.gossip_context import GossipContext
from gossip.only_copies import OnlyCopies
from node.access.approvals import Approvals
from node.access.authority import Authority
from node.agents.directory import AgentDirectory
from node.agents.projects import ProjectDirectory
from node.agents.registry import AgentRegistry
from node.agents.tickets import Tickets
from node.agents.user_guard import UserGuard
from node.config.reload import Reloader
from node.config.reloads import Reloads
from node.embed.calibration import Calibration
from node.embed.embedder_health import MonitoredEmbedder
from node.index.context import IndexContext
from node.index.eviction import Eviction
from node.index.snapshot_schedule import Snapshots
from node.knowledge.model.worker import ModelWorker
from node.memory.context import WriteContext
from node.memory.maps.maker import MapMaker
from node.memory.pipeline.judge_jobs import Pipeline
from node.memory.writing.scrubbing import Scrubbing
from node.privacy.finder import SubjectFinder
from node.privacy.orders import Orders
from node.process.barrier import Barrier
from node.process.clock_reserve import ClockReserveKeeper
from node.process.lifecycle import Lifecycle
from node.process.workspace import Workspace
from node.search.context import SearchContext
from node.search.recall_log import RecallLog
from node.sessions.spool import Spool
from node.sessions.store import Sessions
from node.telemetry.call_times import CallClock
from node.telemetry.metrics import Metrics
from node.telemetry.problem_list import ProblemList
from node.workers.consolidation import Consolidation
from node.workers.memory_summary import MemorySummary
from node.workers.model_switch import ModelSwitch
from node.workers.retention import Retention
from storage.local_node import LocalNode
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.connector import Target
from storage.postgres.pool import Database
from storage.rows.local.node_files import SealedFiles
from storage.rows.mesh.registry import LiveAccess


@dataclass(frozen=True, slots=True)
class Workers:
    """The parts that work in the background of the active node."""

    clock_reserve: ClockReserveKeeper
    physical: PhysicalSchedule  # rewrites the database files after erasures
    retention: Retention
    eviction: Eviction  # of idle memories from the in-memory vector index
    snapshots: Snapshots
    consolidation: Consolidation  # summarises clusters of similar memories
    pipeline: Pipeline  # compares new memories with earlier ones
    model_worker: ModelWorker  # of the optional language model
    model_switch: ModelSwitch  # of the embedding model
    maps: MapMaker  # 2D and 3D layouts of memories
    summary: MemorySummary  # writes `MEMORY.md`


@dataclass(slots=True)
class ReaderTies:
    """How requests to the active node reach its readers; `node/readers/` sets both fields."""

    barrier: Barrier | None = None
    """Waits for readers; None unless this is the active node and may have some."""
    hand_over: Callable[[int, bool], bool] | None = None
    """Offers a socket of the agent port, and whether it is TLS, to the readers beside the node."""


@dataclass(slots=True)
class PortUsage:
    """How full the agent port of this process is; its listener sets both fields."""

    connections: int = 0
    limit: int | None = None  # None before the port listens


@dataclass(frozen=True, slots=True)
class Services:
    """Every part that a request or a worker may call. Each part owns the state that it changes."""

    workspace: Workspace  # the node's folder
    lifecycle: Lifecycle
    reloader: Reloader
    reloads: Reloads
    authority: Authority  # checks credentials
    asyncio_thread: AsyncioThread
    db: Database
    local: LocalNode
    access: LiveAccess  # the current access list of the projects
    agents: AgentDirectory  # looks agents up
    registry: AgentRegistry  # adds, changes and removes agents
    user_guard: UserGuard  # refuses writes that have lost their user
    projects: ProjectDirectory
    tickets: Tickets
    index: IndexContext
    search: SearchContext
    writing: WriteContext
    erasure: ErasureContext
    mesh: GossipContext
    only_copies: OnlyCopies  # counts the shared memories that no other node has
    metrics: Metrics
    workers: Workers
    recall_log: RecallLog
    sessions: Sessions
    spool: Spool  # stores what hooks and adapters have left
    embedders: tuple[MonitoredEmbedder, MonitoredEmbedder]  # of documents and of queries
    orders: Orders  # holds and restrictions
    subjects: SubjectFinder  # searches for a person's data
    # stores what is in buffers, before tables are searched; returns whose turns still wait
    store_waiting: Callable[[], Awaitable[set[SpooledUser]]]
    calibration: Calibration  # search and gossip defaults for the embedding model
    database_target: Target | None
    shared: SealedFiles | None
    """The keys and files in the database; None without a cluster key."""
    approvals: Approvals = field(default_factory=Approvals)
    """Erasures of projects that wait for a second credential."""
    detections: trio.Lock = field(default_factory=trio.Lock)
    """Held while the communities of a knowledge graph are detected."""
    scrubbing: Scrubbing = field(default_factory=Scrubbing)
    problems: ProblemList = field(default_factory=ProblemList)
    call_clock: CallClock = field(default_factory=CallClock)
    readers: ReaderTies = field(default_factory=ReaderTies)
    port_usage: PortUsage = field(default_factory=PortUsage)

    async def probe_embedders(self) -> None:
        """Check an embedder again whose last call failed."""
        for embedder in self.embedders:
            await embedder.probe()

    async def update_recipients(self) -> None:
        """Update which local agents are sent new memories, by all that is stored now."""
        await self.writing.subscriptions.update(at_once=True)
