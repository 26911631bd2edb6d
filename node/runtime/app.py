"""Opens a node: database, keys and clock, then its components and their in-memory state.

`open_node` yields a loaded node that listens nowhere yet; `run.py` starts its services. Tests
call `open_local_node`, `compose` and `load` with a clock, an embedder and settings of their own.
"""

from __future__ import annotations

import logging
import os
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from functools import cache, partial
from typing import Final

import trio

from gossip.drivers.deletions.officer_exchange import RequestHandler
from node.access.cluster_keys import missing_key
from node.admin import keyring_start
from node.agents.projects import use_invitation
from node.config.load import Config
from node.config.reload import Reloader
from node.config.secret_store import with_secret
from node.embed.calibration import Calibration, stored_calibration
from node.embed.choose import for_stored, open_embedder
from node.embed.embedder import Embedder
from node.embed.reranker import load_reranker
from node.memory.agent_moves import follow_cards
from node.monitoring.durations import record_durations
from node.process.roles import Role
from node.process.workspace import Workspace
from node.runtime.composition import compose, search_settings, write_settings
from node.runtime.failover import accept_rollback, mark_if_behind, open_failover
from node.runtime.failover_start import Candidate, FailoverStart, note_active, place_of
from node.runtime.future_stamps import replace_future_stamps
from node.runtime.own_server import server_arguments
from node.runtime.switched_model import Handover, finish_switch, follow_switch, successor
from node.services import Services
from node.upgrade.context import UpgradeContext
from node.upgrade.steps import Stage, run_stage
from node.workers.model_switch import FEW_ROWS
from storage.errors import MnemeshError, NotHome, StartRefused, Unavailable, ungrouped
from storage.health import TaskKind
from storage.identity.access_list import AccessList
from storage.identity.clock import HybridClock, wall_ms
from storage.identity.keyring import KeyStore
from storage.local_node import LocalNode
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.connector import Target
from storage.postgres.database_errors import CommitUnknown
from storage.postgres.embedded import open_embedded
from storage.postgres.node_lock import NodeLock, hold_lock
from storage.postgres.owner_role import migrate_as_owner
from storage.postgres.pool import Database, Tx, open_database
from storage.rows.deletion.scopes import Scopes
from storage.rows.knowledge import graphs
from storage.rows.local import issued_tokens, node_files, node_state
from storage.rows.local.node_files import SealedFiles
from storage.rows.local.node_state import ClockStart, read_reserve
from storage.rows.memory import memories
from storage.rows.mesh import feeds
from storage.rows.mesh.registry import LiveAccess
from storage.rows.privacy import providers
from storage.settings import DatabaseSettings

log = logging.getLogger(__name__)

wall: Final = partial(datetime.now, UTC)
"""The wall clock, aware, UTC."""


@asynccontextmanager
async def open_node(
    workspace: Workspace,
    reloader: Reloader,
    nursery: trio.Nursery,
    candidate: Candidate | None = None,
    handover: Handover | None = None,
) -> AsyncIterator[Services]:
    """Yield a loaded node for a locked workspace (data folder); closes its parts in reverse order.

    The monitor of the embedded database runs in `nursery`. A `candidate` has a cluster key, and may
    get a standby. Raises StartRefused with a one-line cause.
    """
    config = reloader.current
    keys = KeyStore(workspace.keys)
    keys.prepare()
    if candidate is None and keys.is_moved:
        raise missing_key(has_dsn=config.database.dsn is not None)
    reranker = await trio.to_thread.run_sync(
        load_reranker, config.reranker.settings(workspace.root)
    )
    async with AsyncExitStack() as stack:
        handover = handover or Handover(stack)
        has_switched = handover.embedder is not None
        asyncio_thread = await stack.enter_async_context(open_asyncio_thread())
        cluster = None
        if candidate is not None and config.database.dsn is not None:
            cluster = FailoverStart(candidate, workspace, asyncio_thread, config.database.dsn)
            await cluster.read_keys()
        with ungrouped():
            async with trio.open_nursery() as starting:  # the model loads while PostgreSQL starts
                models: list[Embedder] = []
                if handover.embedder is None:
                    starting.start_soon(open_model, stack, config, workspace, models.append)
                else:
                    models = [handover.embedder]
                    handover.embedder = None
                target = await _database(handover, config, workspace, nursery)
        (embedder,) = models
        check = partial(_check_before_upgrade, keys=None if cluster else keys, embedder=embedder)
        upgrade = partial(migrate_as_owner, asyncio_thread, target, workspace.pg, check=check)
        lock: NodeLock | None
        if cluster is not None:
            lease_s = config.database.lease / 1000
            lock = await stack.enter_async_context(cluster.lock(lease_s, upgrade))
        else:
            lock = await stack.enter_async_context(
                hold_lock(asyncio_thread, target, lambda session: _check_owner(Tx(session), keys))
            )
            await upgrade()
        after_pool = await stack.enter_async_context(AsyncExitStack())
        db = await stack.enter_async_context(
            open_database(asyncio_thread, target, DatabaseSettings(), lock)
        )
        is_active = lock is None or not lock.is_waiting
        if cluster is None and await db.read(node_files.is_shared):
            raise missing_key(has_dsn=config.database.dsn is not None)
        if keys.has_lost_certificate:
            known = await LiveAccess(AccessList()).reload(db)
            keys.restore_certificate(each.certificate for each in known.nodes().values())
            log.warning("%s was missing and is restored", workspace.keys / "node.crt")
        shared = cluster.shared if cluster else None
        if cluster is not None:
            await cluster.attach(db)
            keys = KeyStore(workspace.keys, shared)
        if is_active:
            await node_state.claim_database(db, keys.node().node_id, place_of(workspace))
        configured = await follow_switch(db, workspace, reloader, embedder, is_alone=not cluster)
        config = reloader.current
        embedder = await db.read(check_model, configured)
        if embedder is not configured:
            log.warning(
                "embedding without the model's own pooling, token limit or weights hash, to match "
                "the stored vectors; stop the node and run `mnemesh reembed` to correct them"
            )
        if is_active:
            await use_invitation(db, keys, keys.node().certificate_der)
            if cluster is not None:
                await mark_if_behind(workspace, db)
                await note_active(workspace, db)
            await accept_rollback(workspace, db)
        node, clock_start = await open_local_node(db, workspace, wall, shared)
        upgrading = UpgradeContext(workspace, reloader, db, node)
        await run_stage(Stage.OPENED, upgrading)
        config = reloader.current
        failover = keyring = None
        if not is_active:
            await keyring_start.check_standby(workspace, config, db)
        else:
            keyring = await stack.enter_async_context(
                keyring_start.open_for_node(workspace, config, db, keys)
            )
            failover = await stack.enter_async_context(open_failover(workspace, db, node, keyring))
            await run_stage(Stage.ACTIVE, upgrading)
            await note_provider(db, config)
        hot = config.eviction.settings(config.search.index)
        has_model = config.embedding.provider != "precomputed"
        # The calibration adapts similarity thresholds to the embedding model.
        calibration = Calibration()
        if has_model:
            calibration = await stored_calibration(db, embedder, stores=is_active)
        services = compose(
            workspace,
            reloader,
            db,
            node,
            embedder,
            calibration,
            clock_start,
            hot,
            reranker,
            shared=shared,
            shared_tiers=(cluster.files.tier,) if cluster else (),
            database_target=target,
        )
        services.lifecycle.guard(failover)
        services.erasure.keyring = keyring
        if has_switched:  # clients are waiting, and the cold index can answer them
            services.workers.snapshots.most_loaded = FEW_ROWS
        if is_active:
            await load(services)
        else:
            services.lifecycle.stand_by()
            record_durations(services)
            await load_state(services)
        after_pool.push_async_callback(finish_switch, services, handover)
        reloader.add_check(services.workers.retention.check_reload)
        reloader.on_change(partial(apply_config, services))
        yield services


async def open_local_node(
    db: Database,
    workspace: Workspace,
    wall: Callable[[], datetime],
    shared: SealedFiles | None = None,
) -> tuple[LocalNode, ClockStart]:
    """This node's keys, clock and mesh (cluster of nodes), and when it last ran.

    The first node of a mesh generates the mesh's id and the key for handles (keyed hashes of ids).
    A process that is not the active one writes nothing, and its clock is set when it takes over.
    Raises DatabaseRestored.
    """
    keys = KeyStore(workspace.keys, shared)
    keys.prepare()
    if shared is None or (db.lock is not None and not db.lock.is_waiting):
        clock_start = await read_reserve(db, workspace.ledger)
    else:
        clock_start = ClockStart(await db.read(node_state.stored_reserve), None)
    node = LocalNode(
        identity=keys.node(),
        keys=keys,
        clock=HybridClock(partial(wall_ms, wall), clock_start.start),
        scopes=Scopes(keys.own_handle_key()),  # agents and projects as units of erasure
        mesh_id=await _mesh_id(db),
        wall=wall,
    )
    return node, clock_start


def _handler_for_officers(services: Services) -> RequestHandler:
    """Imports the operations at the first request, since they would delay every start."""

    @cache
    def handler() -> RequestHandler:
        from node.privacy.operations.desk import OfficersDesk

        return OfficersDesk(services).answer_peer

    return lambda body, peer, within: handler()(body, peer, within)


async def load(services: Services) -> None:
    """Load revoked tokens, access lists, agents, the search indexes and clusters into memory."""
    record_durations(services)
    await load_state(services)
    await settle_state(services)
    await load_indexes(services)


async def load_state(services: Services) -> None:
    """Read revoked tokens, access lists and agents; writes nothing, and may be repeated."""
    revoked = await services.db.read(issued_tokens.revoked, services.local.wall())
    services.authority.revoke(revoked)
    await services.access.reload(services.db)
    if services.lifecycle.role is not Role.ACTIVE:
        await services.registry.read()
    services.index.graph_owners |= await services.db.read(graphs.owners)


async def settle_state(services: Services) -> None:
    """Load the agents of an active node, and finish the changes that its last run left undone."""
    services.mesh.officers.handler = _handler_for_officers(services)
    await services.db.transact(feeds.skip_lost)
    await services.registry.load()
    await services.workers.model_switch.load()
    # Stops hosting agents whose card (signed record of their host node) shows that they have moved.
    await follow_cards(services.writing)
    if await replace_future_stamps(services.writing):  # timestamps of a clock that ran ahead
        await services.workers.clock_reserve.lower()
    if not await sync_roster(services):  # such as a name whose interrupted erasure resumes first
        services.reloads.roster_due.set()
    await services.update_recipients()  # the local agents to which new memories are delivered


async def load_indexes(services: Services) -> None:
    """Load the search indexes and the clusters; writes nothing to the database."""
    with ungrouped():
        async with trio.open_nursery() as nursery:  # they wait for the database and for files
            model = services.index.embedder.model_id
            nursery.start_soon(services.writing.clusters.refresh, services.db, model)
            nursery.start_soon(services.index.cold.open)
            await services.workers.snapshots.load()


async def sync_roster(services: Services) -> bool:
    """Create or change the agents that the configuration names; others stay as they are.

    An entry that fails is logged by its index and skipped. Returns False when a retry is needed.
    """
    is_done = True
    health = services.local.health
    for index, entry in enumerate(services.reloader.current.agents.roster):
        if isinstance(services.agents.missing(entry.name), NotHome):
            continue  # it moved to another node
        data = {"source": f"agents.roster[{index}]"}
        try:
            await services.registry.put(
                entry.name,
                description=entry.description or None,
                read_policy=entry.read_policy,
                policy_group=entry.policy_group,
            )
        except (Unavailable, CommitUnknown, OSError) as error:
            log.warning("an agent of the roster is not stored yet: %s", error, extra={"data": data})
            health.failed(TaskKind.WORKER, "roster", error, tolerated=1)
            is_done = False
        except MnemeshError as error:
            log.error("change or remove an entry of the roster: %s", error, extra={"data": data})
    if is_done:
        health.succeeded(TaskKind.WORKER, "roster")
    return is_done


def apply_config(services: Services, config: Config) -> None:
    """Apply the reloadable part of a configuration; raises MnemeshError to reject it."""
    services.index.residency.set_limits(config.eviction.settings(config.search.index))
    services.search.settings = search_settings(config, services.calibration)
    services.writing.settings = write_settings(config)
    services.erasure.settings = config.erasure.settings()
    kept = config.retention
    # A diff is a signed version of a memory; `ask` configures the queries to peers.
    services.mesh.configure(
        config.gossip, kept.diff_grace_h, kept.tomb_min_retention_d, config.ask.settings()
    )
    services.workers.model_worker.configure(config.language_model)
    services.reloads.roster_due.set()
    services.db.activity.stir()


async def _database(
    handover: Handover, config: Config, workspace: Workspace, nursery: trio.Nursery
) -> Target:
    """The configured DSN, or an embedded server that runs until the handover's stack closes."""
    if target := config.database.dsn or handover.server:
        return target
    server = await handover.stack.enter_async_context(
        open_embedded(*server_arguments(workspace, config))
    )
    nursery.start_soon(server.watch)
    handover.server = server.connect_kwargs
    return handover.server


async def open_model(
    stack: AsyncExitStack, config: Config, workspace: Workspace, opened: Callable[[Embedder], None]
) -> None:
    """Open the configured embedder until the stack closes, and pass it to `opened`."""
    environ = with_secret(os.environ, config.embedding.api_key_env, workspace.secrets)
    settings = config.embedding.settings(workspace.models)
    opened(await stack.enter_async_context(open_embedder(settings, environ)))


async def note_provider(db: Database, config: Config) -> None:
    """Record a remote embedding model, which erasure certificates name."""
    if config.embedding.provider == "remote":
        service = f"embedding model {config.embedding.model}"
        await db.transact(providers.add, config.embedding.base_url or "", service)


async def _check_owner(tx: Tx, keys: KeyStore) -> bool:
    """Whether a node has claimed the database. Raises DatabaseTaken if it is another one."""
    if not await node_state.is_claimed(tx):
        return False
    if await node_files.is_shared(tx):
        raise missing_key(has_dsn=True)
    if not keys.has_lost_certificate:
        await node_state.check_owner(tx, keys.node().node_id)
    return True


async def _check_before_upgrade(tx: Tx, *, keys: KeyStore | None, embedder: Embedder) -> None:
    """Refuse a start that would be refused later, while the previous version can still run."""
    if keys is not None:  # else the owner is checked with the cluster key
        await _check_owner(tx, keys)
    if await successor(tx, embedder) is None:
        await check_model(tx, embedder)


async def check_model(tx: Tx, configured: Embedder) -> Embedder:
    """The embedder that fits the stored vectors. Raises StartRefused if there is none."""
    stored = await memories.stored_model(tx)
    embedder = for_stored(configured, stored)
    if stored is not None and stored != embedder.model_id:
        raise StartRefused(
            f"embedding.model: the memories were embedded with {stored}, but the configuration "
            f"specifies {embedder.model_id}; vectors of two models cannot be compared. Restore the "
            "previous model to start now (also needed to erase), or re-embed all memories with "
            "`mnemesh reembed`"
        )
    return embedder


async def _mesh_id(db: Database) -> str:
    kept = await db.read(node_state.get, "mesh_id")
    if kept is not None:
        return kept.decode("utf-8")
    made = f"mesh-{secrets.token_hex(8)}"
    await db.transact(node_state.put, "mesh_id", made.encode("utf-8"))
    return made
