"""The parts of a running node that requests and workers use."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime

import trio

from erasure.erasure_context import ErasureContext
from erasure.physical_schedule import PhysicalSchedule
from gossip.gossip_context import GossipContext
from node.access.approvals import Approvals
from node.access.authority import Authority
from node.agents.directory import AgentDirectory
from node.agents.interests import AgentInterests
from node.agents.projects import ProjectDirectory
from node.agents.registry import AgentRegistry
from node.agents.tickets import Tickets
from node.config.reload import Reloader, ReloadResult
from node.embed.calibration import Calibration
from node.embed.embedder_health import MonitoredEmbedder
from node.index.eviction import Eviction
from node.index.snapshot_schedule import Snapshots
from node.knowledge.model.worker import ModelWorker
from node.memory.context import MemoryContext
from node.memory.delivery.local import LocalDelivery
from node.memory.maps.maker import MapMaker
from node.memory.pipeline.judge_jobs import Pipeline
from node.privacy.finder import SubjectFinder
from node.process import service_manager
from node.process.barrier import Barrier
from node.process.clock_reserve import ClockReserveKeeper
from node.process.failover_state import Failover
from node.process.roles import Role
from node.process.workspace import Workspace
from node.search.recall_log import RecallLog
from node.sessions.spool import Spool
from node.sessions.store import Sessions
from node.telemetry.call_times import CallClock
from node.telemetry.logs import set_level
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
from storage.rows.node_files import SealedFiles
from storage.rows.node_state import ClockStart
from storage.rows.registry import LiveAccess

log = logging.getLogger(__name__)


@dataclass(slots=True)
class Services:
    """Every part that a request or a worker may call."""

    workspace: Workspace  # the node's folder
    reloader: Reloader
    authority: Authority  # checks credentials
    asyncio_thread: AsyncioThread
    db: Database
    local: LocalNode
    access: LiveAccess  # the current access list of the projects
    agents: AgentDirectory  # looks agents up
    registry: AgentRegistry  # adds, changes and removes agents
    interests: AgentInterests  # vectors of the agents' topics
    projects: ProjectDirectory
    tickets: Tickets
    memory: MemoryContext
    erasure: ErasureContext
    physical: PhysicalSchedule
    mesh: GossipContext
    metrics: Metrics
    retention: Retention
    eviction: Eviction  # of idle memories from the in-memory vector index
    snapshots: Snapshots
    consolidation: Consolidation  # summarises clusters of similar memories
    pipeline: Pipeline  # compares new memories with earlier ones
    model_worker: ModelWorker  # of the optional language model
    model_switch: ModelSwitch  # of the embedding model
    maps: MapMaker  # 2D and 3D layouts of memories
    summary: MemorySummary  # writes `MEMORY.md`
    recall_log: RecallLog
    sessions: Sessions
    spool: Spool  # stores what hooks have recorded
    embedders: tuple[MonitoredEmbedder, MonitoredEmbedder]  # of documents and of queries
    subjects: SubjectFinder  # searches for a person's data
    calibration: Calibration  # search and gossip defaults for the embedding model
    clock_start: ClockStart
    """The first timestamp of this run, and when the node last ran."""
    started_at: datetime
    clock_reserve: ClockReserveKeeper = field(init=False)
    roster_due: trio.Event = field(default_factory=trio.Event)
    """Set when `agents.roster`, the configured list of agents, may have changed."""
    restart_due: trio.Event = field(default_factory=trio.Event)
    """Set when the node must load itself again, to join its first mesh."""
    not_ready: str | None = "starting"
    """Why requests are refused; None while the node serves."""
    last_reload: tuple[datetime, ReloadResult] | None = None
    """Time and result of the last reload since the start."""
    approvals: Approvals = field(default_factory=Approvals)
    """Erasures of projects that wait for a second credential."""
    problems: ProblemList = field(default_factory=ProblemList)
    failover: Failover | None = None
    """None with the embedded database."""
    call_clock: CallClock = field(default_factory=CallClock)
    role: Role = Role.ACTIVE
    shared: SealedFiles | None = None
    """The keys and files in the database; None without a cluster key."""

    database_target: Target | None = None
    barrier: Barrier | None = None
    """Waits for readers; None unless this is the active node and may have some."""
    hand_over: Callable[[int, bool], bool] | None = None
    """Offers a socket of the agent port, and whether it is TLS, to the readers beside the node."""
    reader_refusal: Callable[[], str | None] = lambda: None
    """Why a reader answers nothing itself."""

    def __post_init__(self) -> None:
        self.clock_reserve = ClockReserveKeeper(self.db, self.local, self.workspace.ledger)
        self.set_role(self.role)

    def set_role(self, role: Role) -> None:
        """Change the role and its metric."""
        self.role = role
        for each in Role:
            self.metrics.node.role.labels(each.value).set(each is role)

    async def reload(self) -> ReloadResult:
        """Apply the configuration file atomically; logs keys, never values."""
        if self.not_ready is None:
            with service_manager.reloading():
                result = await self.reloader.reload()
        else:
            result = await self.reloader.reload()
        if result.status == "rejected" and self.last_reload is not None:
            result = replace(result, restart=self.last_reload[1].restart)  # still pending
        self.metrics.reload.reloads_total.labels(result.status).inc()
        self.metrics.reload.restart_pending.set(len(result.restart))
        if result.status == "applied":
            self.metrics.reload.last_applied_timestamp_seconds.set_to_current_time()
        if "log.level" in result.changed:
            set_level(self.reloader.current.log.level)
        self.last_reload = self.local.wall(), result
        named = {
            "changed": result.changed,
            "restart": result.restart,
            "warning": result.warnings,
            "problem": result.problems,
        }
        data = {"request": secrets.token_hex(4)} | {
            key: each for key, each in named.items() if each
        }
        if result.status == "rejected":
            log.error("agent.yaml was rejected, the node keeps its settings", extra={"data": data})
        else:
            log.info("agent.yaml was read again", extra={"data": data})
        return result

    async def probe_embedders(self) -> None:
        """Check an embedder again whose last call failed."""
        for embedder in self.embedders:
            await embedder.probe()

    async def sweep(self) -> dict[str, object]:
        """Run all steps of retention now."""
        return await self.retention.sweep()

    async def update_recipients(self) -> None:
        """Update which local agents are sent new memories that match their interests."""
        await update_recipients(self.interests, self.memory.deliveries, self.mesh)


async def update_recipients(
    interests: AgentInterests,
    deliveries: LocalDelivery,
    mesh: GossipContext,
    *,
    anew: bool = True,
) -> None:
    """Refresh local delivery with the agents' current interests and rights, and the similarity
    threshold that peers use for this node. Unless `anew`, only changed agents are recomputed."""
    agents = await interests.for_delivery(anew=anew)
    deliveries.set_agents(
        agents, mesh.profile_exchange.tau_ppm(), mesh.profile_exchange.mean_margin_ppm()
    )
