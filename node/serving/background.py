"""The background work of an active node, as two tables: jobs at intervals, and service loops."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import NamedTuple

import trio

from erasure import notices
from erasure.tombstone import finish_unpurged
from gossip import only_copies
from node.access import token_uses
from node.access.cluster_keys import take_new_token_secret
from node.admin import keyring_start
from node.embed.embedder_health import PROBE_INTERVAL_S
from node.memory.items import outdated
from node.memory.superseding import corrections
from node.monitoring.gauges import measure
from node.process import heap_trim
from node.process.failover_state import Failover
from node.process.lifecycle import Lifecycle
from node.process.periodic import RECHECK_S, SOON_S, every, every_across_starts
from node.process.workspace import Workspace
from node.runtime import failover
from node.runtime.app import sync_roster
from node.services import Services
from node.sessions.operations.spooled import make_write
from node.upgrade.context import UpgradeContext
from node.upgrade.steps import Stage, run_stage
from node.workers.disk_space import WalLimit, check_free_space
from storage.activity import REST_S
from storage.rows.local.node_files import SealedFiles

UNPURGED_BATCH = 500
"""Memories purged per transaction when finishing interrupted forgets (permanent deletions)."""
UNPURGED_S = 3_600.0
"""Seconds between scans for unfinished deletions."""
UPGRADE_RETRY_S = 3_600.0
"""Seconds before a background step of an upgrade that has failed is tried again."""
ROSTER_RETRY_S = 5.0
"""Seconds before retrying to store the agents that the setting `agents.roster` lists."""
REPLY_S = 0.3
"""Seconds for the reply to a request that makes the node start again."""
PEERS_S = 15.0
"""Seconds after a start in which peers can tell that the clock is wrong, before rows expire."""
LATE_FENCES_S = 3_600.0
"""Seconds between scans for fences (erasure markers) whose erasure has not started here."""
SEEN_S = 30.0
"""Seconds between a resting node's records that it runs; a crash counts as that much earlier."""
RECIPIENTS_S = 5.0
"""Seconds between checks whether the interests of agents have changed."""

Work = Callable[[], Awaitable[object]]


class _Job(NamedTuple):
    """Work that is repeated. Its failures show under its name in `mnemesh status`."""

    name: str
    interval_s: float
    work: Work
    first_after_s: float | None = None
    """When it first runs; by default after one interval."""
    idle_interval_s: float = REST_S
    """The interval on an idle node. RECHECK_S suits checks that need no query and no thread."""


def start(nursery: trio.Nursery, services: Services) -> None:
    """Start all background work, which runs until the nursery is cancelled."""
    for job in (*_jobs(services), *_optional_jobs(services)):
        nursery.start_soon(_repeat, job, services, name=job.name)
    for loop in _loops(services):
        nursery.start_soon(loop)


def _jobs(services: Services) -> list[_Job]:
    db = services.db
    workers = services.workers
    residency = services.index.residency
    own_server = None if services.reloader.current.database.dsn else services.workspace.pg
    # On an external server, the clock reserve also tells other machines that this node is running.
    seen_s = SEEN_S if own_server else 1.0
    check_space = partial(check_free_space, db, own_server)
    upgrading = UpgradeContext(services.workspace, services.reloader, db, services.local)
    upgrade = partial(run_stage, Stage.BACKGROUND, upgrading)
    follow_ttls = workers.retention.follow_ttls
    probe = services.probe_embedders
    return [
        _Job("clock reserve", 1.0, workers.clock_reserve.keep, idle_interval_s=seen_s),
        _Job("disk space", 1.0, check_space, idle_interval_s=RECHECK_S),
        _Job("forgets", UNPURGED_S, partial(finish_forgets, services)),
        _Job("holds and restrictions", 1.0, services.orders.follow, idle_interval_s=RECHECK_S),
        _Job("default agent", 1.0, services.registry.keep_default),
        _Job("changed TTLs", 1.0, follow_ttls, first_after_s=0.0, idle_interval_s=RECHECK_S),
        _Job("upgrade", UPGRADE_RETRY_S, upgrade, first_after_s=0.0),
        _Job("words", 1.0, residency.keep_words, first_after_s=0.0),
        _Job("cold memories", 1.0, partial(residency.load_wanted, db), idle_interval_s=RECHECK_S),
        _Job("cold index", 1.0, services.index.cold.follow, first_after_s=0.0),
        _Job("heap", heap_trim.INTERVAL_S, heap_trim.HeapTrim().tick),
        _Job("context log", 1.0, services.sessions.store_contexts),
        _Job("token uses", token_uses.STORE_INTERVAL_S, partial(services.authority.uses.store, db)),
        # The turns that hooks have spooled must be stored before a session counts as idle.
        _Job("idle sessions", 60.0, services.sessions.end_idle, first_after_s=PEERS_S),
        _Job("shared items", outdated.REVIEW_S, partial(outdated.review, services.writing)),
        _Job("gauges", 5.0, partial(measure, services)),
        _Job("only copies", only_copies.FOLLOW_S, services.only_copies.follow),
        _Job("agent interests", RECIPIENTS_S, services.writing.subscriptions.update),
        _Job("embedder probe", PROBE_INTERVAL_S, probe, idle_interval_s=RECHECK_S),
    ]


def _optional_jobs(services: Services) -> Iterator[_Job]:
    """The jobs for the embedded database, for a backup keyring, and for a cluster."""
    if not services.reloader.current.database.dsn:
        wal_limit = WalLimit(services.db, services.workspace.pg)
        yield _Job("log size", 5.0, wal_limit.fit, first_after_s=SOON_S)
    if services.erasure.keyring is not None:
        upkeep = partial(keyring_start.upkeep, services)
        yield _Job("keyring", keyring_start.UPKEEP_S, upkeep, first_after_s=0.0)
    if services.lifecycle.failover is not None:
        prune = partial(_prune_deletions, services, services.lifecycle.failover)
        yield _Job("deletion log", UNPURGED_S, prune, first_after_s=SOON_S)
    if services.shared is not None:
        yield _Job("shared files", 1.0, partial(_share_files, services.workspace, services.shared))


def _loops(services: Services) -> list[Work]:
    """The work that keeps its own schedule."""
    workers = services.workers
    is_alone = len(set(services.access.current.nodes())) <= 1
    settled_s = SOON_S if is_alone else PEERS_S
    loops: list[Work] = [
        partial(_repeat_late_erasures, services, settled_s),
        partial(corrections.run, services.writing),
        partial(workers.retention.run, settled_s),
        partial(_evict, services),
        workers.model_worker.run,  # extracts facts with a language model
        workers.snapshots.run,
        workers.consolidation.run,  # summarises clusters of memories
        workers.pipeline.run,  # compares new memories with earlier ones
        workers.maps.run,  # computes UMAP projections
        workers.summary.run,  # writes MEMORY.md
        services.recall_log.run,
        partial(services.spool.run, services.local.health, partial(make_write, services)),
        partial(_follow_roster, services),
        partial(_restart_when_due, services.lifecycle),
        partial(_switch_model, services),
    ]
    if services.shared is None:  # a cluster is never idle, since its processes watch each other
        loops.append(partial(services.db.activity.run, lambda: services.db.fault is None))
    if services.lifecycle.failover is not None:
        loops.append(partial(failover.watch, services, services.lifecycle.failover))
    return loops


async def _repeat(job: _Job, services: Services) -> None:
    await every(
        lambda: job.interval_s,
        job.work,
        name=job.name,
        health=services.local.health,
        first_after=job.first_after_s,
        activity=services.db.activity,
        resting_s=lambda: job.idle_interval_s,
    )


async def _evict(services: Services) -> None:
    with services.local.in_background():
        await services.workers.eviction.run()


async def _repeat_late_erasures(services: Services, first_after_s: float) -> None:
    await every_across_starts(
        lambda: LATE_FENCES_S,
        partial(_erase_late, services),
        name="late erasures",
        health=services.local.health,
        db=services.db,
        wall=services.local.wall,
        first_after=first_after_s,
    )


async def _erase_late(services: Services) -> None:
    """Run the erasures whose notice was lost or already answered."""
    if not services.erasure.is_restoring:  # a restored node does so when it has its ledger back
        await notices.replay_fences(services.erasure)


async def _share_files(workspace: Workspace, shared: SealedFiles) -> None:
    """Store the edits of identity files, secrets and the token secret in the database."""
    await shared.refresh()
    await trio.to_thread.run_sync(take_new_token_secret, workspace, shared)
    if shared.on_change is not None:
        await shared.on_change()


async def _restart_when_due(lifecycle: Lifecycle) -> None:
    await lifecycle.restart_due.wait()
    lifecycle.end("joining a mesh")
    await trio.sleep(REPLY_S)
    raise failover.StartAgain("it has joined a mesh, which changes the pseudonyms of its agents")


async def _switch_model(services: Services) -> None:
    await services.workers.model_switch.run()
    services.lifecycle.end("switching its embedding model")
    await trio.sleep(REPLY_S)
    raise failover.StartAgain("it switches its embedding model")


async def _prune_deletions(services: Services, state: Failover) -> None:
    if not await services.workers.retention.clock.is_trusted():
        return
    settings = await services.workers.retention.enforced_settings()
    keep_s = settings.tombstone_ttl_ms / 1000
    await trio.to_thread.run_sync(state.deletions.prune, keep_s)


async def _follow_roster(services: Services) -> None:
    while True:
        await services.reloads.wait_for_roster()
        if not await sync_roster(services):
            services.reloads.roster_due.set()
            await trio.sleep(ROSTER_RETRY_S)


async def finish_forgets(services: Services) -> None:
    """Purge memories whose forget was interrupted, or whose erasure has sent no notice."""
    while True:
        done = await services.index.publisher.commit(
            finish_unpurged, services.local, UNPURGED_BATCH
        )
        if len(done) < UNPURGED_BATCH:
            return
