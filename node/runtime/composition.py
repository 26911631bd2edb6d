"""The composition root: builds each component of a node from its dependencies."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import timedelta
from functools import cached_property, partial
from operator import attrgetter

from erasure.erasure_context import ErasureContext, count_into
from erasure.issue import SERVER_COPIES, SERVER_LOG
from erasure.parts import Software
from erasure.physical_schedule import PhysicalSchedule
from erasure.tier_registry import ExternalTier
from erasure.user_holdings import SpooledUser
from gossip import service
from gossip.cores.profile import KnownProfiles
from gossip.drivers.copies.relay_cache import RelayCache
from gossip.drivers.links.pending_replies import Calls, RunningQuestion
from gossip.gossip_context import GossipContext
from gossip.hooks import Announced, MeshHooks, SharedHit
from gossip.only_copies import OnlyCopies
from gossip.questions.digest_pull import MemberDigests
from gossip.replica import Replica
from gossip.wire.first_contact import Check, Redeem, Reply
from gossip.wire.messages import Ask, SubjectAsk
from node.access.authority import Authority
from node.access.tokens import TokenSecret
from node.agents.directory import DEFAULT_AGENT, AgentDirectory
from node.agents.interests import AgentInterests
from node.agents.projects import ProjectDirectory
from node.agents.registry import AgentRegistry
from node.agents.tickets import Tickets
from node.agents.user_guard import UserGuard
from node.change_log import ChangeLog
from node.config.load import Config
from node.config.reload import Reloader
from node.config.reloads import Reloads
from node.embed.calibration import Calibration
from node.embed.embedder import Embedder, Vectors, embed_each
from node.embed.embedder_health import MonitoredEmbedder
from node.embed.prefixes import for_queries
from node.embed.reranker import Reranker
from node.index.cold_tier import ColdTier
from node.index.context import IndexContext
from node.index.eviction import Eviction
from node.index.following import FollowingResidency
from node.index.next_cold_index import NextColdIndex
from node.index.snapshot_schedule import Snapshots
from node.knowledge.borrowed_facts import forget_borrowed
from node.knowledge.derivations import GraphDerivations
from node.knowledge.feedback import learn_from
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.model.worker import ModelWorker
from node.memory.agent_moves import follow_cards
from node.memory.clusters import Clusters
from node.memory.context import WriteContext
from node.memory.delivery.local import LocalDelivery
from node.memory.delivery.subscriptions import Subscriptions
from node.memory.followers import Followers
from node.memory.maps.maker import MapMaker
from node.memory.pipeline.judge_jobs import Pipeline
from node.memory.settings import Quotas, WriteSettings
from node.memory.superseding import marks
from node.memory.writing.drafts import as_stored
from node.monitoring.alert_series import create_alert_series
from node.privacy.finder import SubjectFinder
from node.privacy.orders import Orders
from node.privacy.tiers import build_tiers, drop_scope
from node.process.clock_reserve import ClockReserveKeeper
from node.process.lifecycle import Lifecycle
from node.process.roles import Role
from node.process.workspace import Workspace
from node.publisher import Publisher
from node.search.context import SearchContext
from node.search.known_claims import KnownClaims
from node.search.mesh.shared_search import search_shared
from node.search.ranking.signals import WEIGHTS
from node.search.recall_log import RecallLog
from node.search.settings import SearchSettings
from node.search.walk_report import WalkReport
from node.services import Services, Workers
from node.sessions.spool import Spool, spool_tier
from node.sessions.store import Sessions
from node.telemetry.metrics import Metrics, build_metrics
from node.version import VERSION, commit
from node.workers.consolidation import Consolidation
from node.workers.memory_summary import MemorySummary, SummaryFile
from node.workers.model_switch import ModelSwitch
from node.workers.retention import Retention
from node.workers.settings import retention_settings
from storage.cold.index import ColdIndex
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner
from storage.identity.access_list import AccessList
from storage.identity.clock import wall_ms
from storage.local_node import LocalNode, Notifier
from storage.memory_changes import MemoryChanges, Version
from storage.model import AgentId, MemoryId, ProjectId
from storage.postgres import migrate
from storage.postgres.connector import Target
from storage.postgres.pool import Database, Tx
from storage.rows.deletion.scopes import OpenEpochs, ScopeKey
from storage.rows.local import issued_tokens
from storage.rows.local.node_files import SealedFiles
from storage.rows.local.node_state import ClockStart
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh.registry import LiveAccess


def compose(
    workspace: Workspace,
    reloader: Reloader,
    db: Database,
    node: LocalNode,
    embedder: Embedder,
    calibration: Calibration,
    clock_start: ClockStart,
    hot: HotSettings,
    reranker: Reranker | None = None,
    shared: SealedFiles | None = None,
    shared_tiers: Sequence[ExternalTier] = (),
    database_target: Target | None = None,
) -> Services:
    """Build all components of a node; reads nothing and starts nothing."""
    parts = _Parts(workspace, reloader, db, node, embedder, calibration, hot, reranker)
    parts.shared = shared
    parts.shared_tiers = shared_tiers
    if shared is not None:
        parts.mesh.links.may_serve = lambda: shared.is_active
    model = LanguageModel(parts.writing, lambda: reloader.current.language_model, workspace.secrets)
    model_worker = ModelWorker(model)
    feedback = partial(learn_from, parts.writing, lambda: reloader.current.knowledge.feedback)
    parts.sessions.on_end += [feedback, model_worker.session_ended]
    workers = Workers(
        clock_reserve=ClockReserveKeeper(db, node, workspace.ledger, clock_start),
        physical=PhysicalSchedule(parts.erasure, workspace.pg.parent),
        retention=Retention(
            parts.writing,
            lambda: retention_settings(reloader.current),
            parts.metrics.retention,
        ),
        eviction=Eviction(parts.residency, db, node.wall, node.health, parts.metrics.eviction),
        snapshots=parts.snapshots,
        consolidation=Consolidation(
            node,
            db,
            parts.clusters,
            parts.model,
            owner=lambda: parts.agents.resolve(DEFAULT_AGENT).id,
            k_min=lambda: parts.erasure.settings.k_min,  # minimum memories in a cluster summary
        ),
        # The pipeline detects superseded memories; maps are 2D or 3D plots of their vectors.
        pipeline=Pipeline(parts.writing, parts.search, lambda: reloader.current.pipeline),
        model_worker=model_worker,
        model_switch=ModelSwitch(db, node, workspace, reloader, embedder, parts.next_cold),
        maps=MapMaker(parts.index, parts.residency.maps, workspace.daemon / "numba"),
        summary=MemorySummary(parts.index, parts.summary_file),
    )
    lifecycle = Lifecycle(node.wall(), partial(_publish_role, parts.metrics))
    return Services(
        workspace=workspace,
        lifecycle=lifecycle,
        reloader=reloader,
        reloads=Reloads(
            reloader,
            lifecycle,
            parts.metrics,
            node.wall,
            workers.retention.outlook,
            workers.retention.preview,
        ),
        authority=parts.authority,
        asyncio_thread=db.asyncio_thread,
        db=db,
        local=node,
        access=parts.access,
        agents=parts.agents,
        registry=parts.registry,
        projects=parts.projects,
        tickets=parts.tickets,
        index=parts.index,
        search=parts.search,
        writing=parts.writing,
        erasure=parts.erasure,
        mesh=parts.mesh,
        only_copies=OnlyCopies(parts.mesh),
        metrics=parts.metrics,
        workers=workers,
        recall_log=parts.recall_log,
        sessions=parts.sessions,
        spool=parts.spool,
        user_guard=parts.user_guard,
        embedders=(parts.embedder, parts.query_embedder),
        orders=parts.orders,
        subjects=parts.subjects,
        store_waiting=parts.store_waiting,
        calibration=calibration,  # of the embedding model's cosine scale
        database_target=database_target,
        shared=shared,
    )


def _publish_role(metrics: Metrics, role: Role) -> None:
    for each in Role:
        metrics.node.role.labels(each.value).set(each is role)


class _Parts:
    """Shared components, each built on first access."""

    def __init__(
        self,
        workspace: Workspace,
        reloader: Reloader,
        db: Database,
        node: LocalNode,
        embedder: Embedder,
        calibration: Calibration,
        hot: HotSettings,
        reranker: Reranker | None,
    ) -> None:
        self.workspace = workspace
        self.reloader = reloader
        self.config: Config = reloader.current
        self.db = db
        self.node = node
        self.embedder = MonitoredEmbedder(embedder, node.health)
        self.query_embedder = MonitoredEmbedder(for_queries(embedder), node.health)
        self.reranker = reranker
        self.shared: SealedFiles | None = None
        self.shared_tiers: Sequence[ExternalTier] = ()
        self.calibration = calibration
        self.model = embedder.model_id
        self.schema = migrate.schema_version()
        self.metrics = build_metrics()
        create_alert_series(self.metrics)
        self.access = LiveAccess(AccessList())
        self.agents = AgentDirectory(
            node, self.access, workspace, lambda: reloader.current.agent.name
        )
        self.deliveries = LocalDelivery(node)
        index = ColdIndex(workspace.cold, self.model, embedder.dimension)
        self.next_cold = NextColdIndex(workspace)
        self.clusters = Clusters()
        self.outbox_due = Notifier()
        self.relay = RelayCache()  # memories being forwarded to other peers
        self.profiles = KnownProfiles()  # peers' interests
        self.digests = MemberDigests()  # summaries of what peers share
        self.questions: dict[bytes, RunningQuestion] = {}  # searches sent to peers
        self.epochs: dict[ScopeKey, OpenEpochs] = {}  # generations; an erasure ends one
        self.last_walks: dict[AgentId, WalkReport] = {}  # knowledge graph traversals
        hot = hot.for_dimension(embedder.dimension)
        self.graph = HotGraph(embedder.dimension, hot, partial(wall_ms, node.wall))
        self.summary_file = SummaryFile(workspace.memory_summary)  # MEMORY.md, the top memories
        self.residency = FollowingResidency(  # keeps the in-memory index (hot graph) up to date
            self.graph,
            node,
            self.model,
            on_removal=self.summary_file.removed,
            mean_words=index.mean_words,
        )
        self.cold = ColdTier(index, db, node, self.metrics.hot, self.residency)
        followers = Followers(lambda: self.writing, lambda: self.mesh)
        self.graph_owners: set[AgentId] = set()
        self.change_log = ChangeLog()
        self.known_claims = KnownClaims(db)
        self.publisher = Publisher(db, self._follow_in_index, followers.in_order())

    async def _follow_in_index(self, changes: MemoryChanges) -> None:
        self.change_log.note(changes)
        self.known_claims.note(changes)
        # The claims of another node's agent can make its texts outdated here too.
        copies = (each.memory for each in changes.received)
        self.graph_owners.update(copy.agent_id for copy in copies if copy.stated_in is not None)
        await self.residency.follow(self.db, self.cold, changes)

    @cached_property
    def snapshots(self) -> Snapshots:
        owner = SnapshotOwner(self.node.node_id, self.model, self.embedder.dimension, self.schema)
        folder = SnapshotFolder(self.workspace.hot, owner)
        return Snapshots(self.residency, self.db, self.node, folder, self.metrics.hot)

    @cached_property
    def erasure(self) -> ErasureContext:
        own_server = self.config.database.dsn is None
        return ErasureContext(
            node=self.node,
            db=self.db,
            access=self.access,
            settings=self.config.erasure.settings(),
            tiers=build_tiers(  # the places that can contain copies
                self.db,
                self.publisher,
                self.residency,
                self.relay,
                self.profiles,
                self.digests,
                self.questions,
                self.workspace,
                self.snapshots,
                self.summary_file,
                self.cold,
                lambda: self.erasure.settings.graph == "rebuild",
                spool_tier(self.workspace, self.agents, self._own_agent),
                self.next_cold.tier(),
                *self.shared_tiers,
            ),
            ledger_dir=self.workspace.ledger,  # the audit log of erasures
            software=Software(version=VERSION, commit=commit(), schema=self.schema),
            outbox_due=self.outbox_due,
            scope_closed=partial(  # drops the caches of an erased agent or project
                drop_scope,
                self.publisher,
                self.residency,
                self.relay,
                self.agents,
                self.epochs,
                self.last_walks,
            ),
            clusters_changed=partial(self.clusters.refresh, self.db, self.model),
            user_closed=self._drop_user,
            forget_borrowed=lambda ids: forget_borrowed(self.writing, ids),
            count=count_into(self.metrics.erasure),
            not_covered=() if own_server else (SERVER_LOG, SERVER_COPIES),
            has_own_server=own_server,
            has_made_backup=self.workspace.backed_up.exists,
            keyring_copies_ms=self.reloader.current.backup.keyring_copies,
        )

    @cached_property
    def authority(self) -> Authority:
        settings = partial(attrgetter("current.auth"), self.reloader)
        secret = TokenSecret(self.workspace.auth_secret, self.shared)
        return Authority(secret, settings, self.node.wall)

    async def _drop_user(self) -> None:
        """Refuse the revoked tokens of a user whose erasure has begun, and recount their quota."""
        self.authority.revoke(await self.db.read(issued_tokens.revoked, self.node.wall()))
        self.writing.usages.recount_users()

    @cached_property
    def subscriptions(self) -> Subscriptions:
        interests = AgentInterests(
            self.node,
            self.db,
            self.agents,
            self.model,
            self.embedder.dimension,
            self.calibration,
            settings=lambda: self.mesh.replica.settings,
            k_min=lambda: self.erasure.settings.k_min,
        )
        return Subscriptions(
            self.node,
            self.db,
            self.agents,
            interests,
            self.deliveries,
            self.embedder,
            kept=lambda: timedelta(days=self.reloader.current.retention.delivery_retention_d),
            tell_peers=lambda: self.mesh.profile_exchange.publish_early(),
        )

    @cached_property
    def mesh(self) -> GossipContext:
        replica = Replica(
            node=self.node,
            db=self.db,
            access=self.access,
            erasure=self.erasure,
            settings=self.config.gossip,
            hooks=MeshHooks(
                stored=self._stored,
                forgotten=self._forgotten,
                interests=self.subscriptions.for_profile,
                interests_version=lambda: self.subscriptions.version,
                count=count_into(self.metrics.gossip),
                deliver=self._storing,
                agents_taken=self._agents_taken,
                search=self._search,
                find_subject=self._find_subject,
                store_waiting=self.store_waiting,
                answer_ticket=self._answer_ticket,
                embed=self._embed,
                take_order=lambda wire, peer: self.orders.take(wire, peer),
            ),
            model=self.model,
            dim=self.embedder.dimension,
            ask=self.config.ask.settings(),
            diff_grace_h=self.config.retention.diff_grace_h,  # diff: signed version of a memory
            tombstones_kept_d=self.config.retention.tomb_min_retention_d,
            profiles=self.profiles,
        )
        mesh = GossipContext(
            replica,
            relay=self.relay,
            outbox_due=self.outbox_due,
            own_digests=self.residency.digests,
            digests=self.digests,
            calls=Calls(self.questions),
        )
        self.agents.roster = mesh.links.roster
        return mesh

    @cached_property
    def projects(self) -> ProjectDirectory:
        changed = partial(service.projects_changed, self.mesh)
        return ProjectDirectory(
            self.node, self.db, self.access, self.registry, self.mesh.address, changed
        )

    @cached_property
    def tickets(self) -> Tickets:
        return Tickets(self.mesh, self.projects)

    @cached_property
    def registry(self) -> AgentRegistry:
        return AgentRegistry(
            self.node,
            self.db,
            self.access,
            self.embedder,
            self.agents,
            self._agents_changed,
            self.publisher,
        )

    @cached_property
    def index(self) -> IndexContext:
        return IndexContext(
            node=self.node,
            now=self.node.wall,
            db=self.db,
            residency=self.residency,
            cold=self.cold,
            publisher=self.publisher,
            embedder=self.embedder,
            agents=self.agents,
            access=self.access,
            graph_owners=self.graph_owners,
            change_log=self.change_log,
        )

    @cached_property
    def search(self) -> SearchContext:
        return SearchContext(
            **vars(self.index),
            settings=search_settings(self.config, self.calibration),
            query_embedder=self.query_embedder,
            reranker=self.reranker,
            is_catching_up=self.mesh.replica.quarantines.is_catching_up,
            is_in_step=self.mesh.agreement.is_in_step,
            lacks_copies=self.mesh.lacks_copies,
            last_walks=self.last_walks,
            known_claims=self.known_claims,
        )

    @cached_property
    def writing(self) -> WriteContext:
        return WriteContext(
            **vars(self.index),
            settings=write_settings(self.config),
            registry=self.registry,
            clusters=self.clusters,
            derivations=GraphDerivations(self.node, self.index.graph_owners),
            deliveries=self.deliveries,
            subscriptions=self.subscriptions,
            walk_energy=self.mesh.audience.walk_energy,
            start_walks=self.mesh.walk_starts.starting,
            epochs=self.epochs,
        )

    @cached_property
    def sessions(self) -> Sessions:
        return Sessions(self.writing)

    @cached_property
    def user_guard(self) -> UserGuard:
        return UserGuard(self.db)

    @cached_property
    def spool(self) -> Spool:
        return Spool(
            self.workspace.spool, self.writing, self.sessions, self.user_guard, self._own_agent
        )

    def _own_agent(self) -> str:
        return self.reloader.current.agent.name

    @cached_property
    def recall_log(self) -> RecallLog:
        return RecallLog(
            self.db,
            self.agents,
            self.node,
            lambda: self.reloader.current.telemetry.recall_qa_enabled,
        )

    @cached_property
    def orders(self) -> Orders:
        return Orders(self.writing, self.mesh, self.store_waiting)

    @cached_property
    def subjects(self) -> SubjectFinder:
        return SubjectFinder(
            self.search,
            self.recall_log,
            self.spool,
            lambda: self.reloader.current,
        )

    async def store_waiting(self) -> set[SpooledUser]:
        """Store what waits in this node's buffers, so that a search of the tables finds it.

        Returns the users whose turns could not be stored yet.
        """
        await self.spool.catch_up()
        await self.recall_log.store()
        await self.sessions.store_contexts()
        return await self.spool.waiting_users()

    async def _forgotten(self, ids: Sequence[MemoryId]) -> None:
        """Callback: a peer's deletions were committed."""
        await self.publisher.publish(MemoryChanges(purged={*ids}))

    async def _storing(self, tx: Tx, batch: Sequence[Announced]) -> None:
        """Callback: this transaction stores memories from a peer."""
        await marks.mark_copies(tx, self.index, [each.memory for each in batch])
        await self.deliveries.deliver_copies(tx, batch)

    async def _stored(self, rows: Sequence[StoredMemory]) -> None:
        """Callback: memories from a peer were committed."""
        received = [Version(row.memory, row.vector) for row in rows]
        await self.publisher.publish(MemoryChanges(received=received))

    async def _embed(self, texts: Mapping[int, str]) -> Mapping[int, Vectors]:
        """Callback: a peer sent memories that are signed for another model."""
        vectors, _ = await embed_each(self.embedder, texts)
        return {at: as_stored(vector) for at, vector in vectors.items()}

    async def _agents_taken(self) -> None:
        """Callback: local agents may have moved to another node, as their signed cards state."""
        await follow_cards(self.writing)

    async def _search(self, asked: Ask) -> Mapping[MemoryId, SharedHit]:
        """Callback: a project member sent a search query."""
        return await search_shared(self.search, asked)

    async def _find_subject(self, asked: SubjectAsk, within: Collection[ProjectId | None]) -> bytes:
        """Callback: another node sent a data subject search."""
        return await self.subjects.answer(asked, within)

    async def _answer_ticket(self, request: Check | Redeem) -> Reply:
        """Callback: a node that is not a member presented a ticket."""
        return await self.tickets.answer(request)

    async def _agents_changed(self) -> None:
        """Callback: a local agent was created, changed or removed."""
        await self.orders.reconcile()  # a user may be held or restricted at all agents
        await self.subscriptions.update()
        self.mesh.cards.announce()  # signed records of the agents' keys
        self.residency.corrections.review()  # they hold only for authors that can read them


def search_settings(config: Config, calibration: Calibration) -> SearchSettings:
    """The settings of recalls with this embedding model."""
    alpha = config.search.alpha
    return SearchSettings(
        weights={**WEIGHTS, **config.search.weights},
        alpha=calibration.alpha if alpha is None else alpha,
        top_k=config.search.top_k,
        graph_weight=config.search.graph_weight,
        min_score=config.search.min_score,
        relevance_floor=calibration.floor,
        unread_scripts=calibration.unread_scripts,
        routine=calibration.routine,
        traversal=config.knowledge.traversal.settings(),
        reach=config.search.reach,  # whether recalls also ask other nodes
        collapse_storage_whitespace=config.content.collapse_storage_whitespace,
    )


def write_settings(config: Config) -> WriteSettings:
    """The settings of writes."""
    return WriteSettings(
        supersede=config.knowledge.supersede,
        entity_types=config.language_model.entity_types,
        collapse_storage_whitespace=config.content.collapse_storage_whitespace,
        max_bytes=config.content.max_bytes,
        quotas=Quotas(
            config.quotas.agent.settings(),
            config.quotas.project.settings(),
            config.quotas.user.settings(),
        ),
        ttl_ms=config.gossip.ttl_s * 1000,
        hop_max=config.gossip.hop_max,
        diff_grace_ms=config.retention.diff_grace_h * 3_600_000,
        soft_deleted_ttl_ms=config.retention.soft_deleted_ttl,
        suppresses=config.erasure.content_suppression > 0,  # refuses erased texts
    )
