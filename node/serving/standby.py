"""A process that waits for the database lock, and takes the node over when it gets it.

It is a loaded node that only reads. A takeover therefore consists of a last look at the rows and
the start of the workers. Whenever the process's memory or files disagree with the database, it
starts again instead, and the ordinary start sorts that out.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import trio

from erasure import journal
from node.admin import keyring_start
from node.process.periodic import every
from node.readers.follower import open_follower
from node.runtime import app, failover
from node.runtime.failover import StartAgain
from node.runtime.failover_start import has_same_history, note_active, was_active
from node.services import Services
from node.upgrade.context import UpgradeContext
from node.upgrade.steps import Stage, run_stage
from storage.errors import Unavailable, ungrouped
from storage.postgres import migrate
from storage.postgres.database_errors import DatabaseUnavailable
from storage.postgres.failover_lock import FailoverLock
from storage.rows.deletion import deletion_log
from storage.rows.deletion.deletion_log import open_deletion_log
from storage.rows.memory import memories

log = logging.getLogger(__name__)

CHECK_S: Final = 1.0
MODEL_CHECK_S: Final = 3.0


async def wait_for_lock(services: Services) -> None:
    """Follow the database until this process has its lock."""
    lock = _lock(services)
    check = partial(_check_files, services)
    repeat = partial(every, health=services.local.health, first_after=0.0)
    async with open_follower(services, lock.target) as follower:
        await follower.load()
        with ungrouped():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(follower.run)
                nursery.start_soon(partial(repeat, lambda: CHECK_S, check, name="standby"))
                nursery.start_soon(_restart_for_new_model, services)
                await services.asyncio_thread.call(lock.take_when_free)
                nursery.cancel_scope.cancel()
        await follower.hand_over()


@asynccontextmanager
async def take_over(services: Services) -> AsyncIterator[None]:
    """Make a standby that has the lock the active node, for the body. Raises StartAgain."""
    db = services.db
    node = services.local
    workspace = services.workspace
    shared = services.shared
    assert shared is not None
    log.warning("this standby takes over")
    services.lifecycle.take_over()
    await shared.refresh(anew=True)
    await _check_same_node(services)
    if await failover.mark_if_behind(workspace, db) or await _has_lost_deletions(services):
        raise StartAgain("the database went back in time")
    await services.registry.read()
    await failover.check_index(services)
    await services.workers.clock_reserve.take_over()
    await note_active(workspace, db)
    await app.note_provider(db, services.reloader.current)
    config = services.reloader.current
    async with (
        keyring_start.open_for_node(workspace, config, db, node.keys) as keyring,
        failover.open_failover(workspace, db, node, keyring) as state,
    ):
        services.lifecycle.guard(state)
        services.erasure.keyring = keyring
        await run_stage(Stage.ACTIVE, UpgradeContext(workspace, services.reloader, db, node))
        await app.load_state(services)
        await app.settle_state(services)
        yield


def _lock(services: Services) -> FailoverLock:
    lock = services.db.lock
    assert isinstance(lock, FailoverLock)
    return lock


async def _check_same_node(services: Services) -> None:
    """Raise StartAgain if something has changed that a node reads only when it starts."""
    db = services.db
    node = services.local
    await migrate.pending(db.asyncio_thread, _lock(services).target)  # refuses a newer schema
    if node.keys.invitation() is not None or node.keys.handle_key() != node.scopes.handle_key:
        raise StartAgain("it has joined a mesh")
    await _check_model(services)


async def _check_model(services: Services) -> None:
    stored = await services.db.read(memories.stored_model)
    if stored not in (None, services.index.embedder.model_id):
        raise StartAgain("the memories were embedded with another model")


async def _restart_for_new_model(services: Services) -> None:
    """Follow a switch of models now, so that a takeover does not have to."""
    while True:
        await trio.sleep(MODEL_CHECK_S)
        try:
            await _check_model(services)
        except StartAgain:
            raise
        except Unavailable as error:  # which the follower reports
            log.debug("the model was not checked: %s", error)


async def _check_files(services: Services) -> None:
    """Keep a copy of the ledger, and take over if the database lacks deletions of this process."""
    db = services.db
    workspace = services.workspace
    if await failover.set_forked_ledger_aside(workspace, db):
        await journal.extend_file(services.erasure)
    db.clear_fault(DatabaseUnavailable.code)  # elsewhere a write does
    if await _has_lost_deletions(services):
        log.warning("the database has lost deletions; this standby takes over to apply them again")
        await services.asyncio_thread.call(_lock(services).depose)


async def _has_lost_deletions(services: Services) -> bool:
    """Whether a failover has lost deletions from the time when this workspace was active."""
    db = services.db
    workspace = services.workspace
    if not was_active(workspace):
        return False
    with open_deletion_log(workspace.ledger, is_shared=True) as deletions:
        position = await db.read(deletion_log.position, deletions.key) or 0
        if not await trio.to_thread.run_sync(deletions.after, position, 1):
            return False
        if not await has_same_history(workspace, db):
            return True
        # Without a failover, the process ended before it could commit them.
        await trio.to_thread.run_sync(deletions.discard_after, position)
        return False
