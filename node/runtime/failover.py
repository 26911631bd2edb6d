"""Keeps a node correct when its external database fails over, restarts or goes back in time.

While the database lock is lost the node serves nothing. It takes the lock again and compares the
database with its own files. If nothing is missing, it carries on. Otherwise everything in memory is
suspect, so the node starts again within its process, and that start applies the lost deletions.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Final

import trio

from erasure import journal, ledger_check
from erasure.log_entries import LedgerKind
from node.process.failover_state import Failover, Rollback
from node.process.workspace import Workspace
from node.runtime.deletion_replay import replay
from node.services import Services
from storage.backups.keyring import Keyring
from storage.durable_files import write_file
from storage.errors import Unavailable
from storage.hot.graph import HotGraph
from storage.identity.clock import millis
from storage.local_node import LocalNode
from storage.model import MemoryId
from storage.postgres.database_errors import DatabaseError, DatabaseUnavailable
from storage.postgres.node_lock import DatabaseInUse
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import deletion_log, ledger
from storage.rows.deletion.deletion_log import open_deletion_log
from storage.rows.local import node_state

log = logging.getLogger(__name__)

WENT_BACK: Final = "went-back"
"""A file beside the ledger that lets the next start accept an older database."""
RUN: Final = "run"
"""The key in `node_state` with a random id of the process that last started on the database."""
RETRY_S: Final = 0.25
NEWEST: Final = 2_000
"""The number of most recently indexed memories whose rows are looked up after a reconnect."""
MOST_LAG_MS: Final = 3_600_000
"""A shared database that is further behind a workspace counts as restored from a backup."""


class StartAgain(Unavailable):
    """The node's memory no longer matches its database."""


async def accept_rollback(workspace: Workspace, db: Database) -> None:
    """Bring clock and ledger of a database that `watch` found to be older up to the files."""
    if not (workspace.ledger / WENT_BACK).exists():
        return
    await db.transact(node_state.skip_lost_numbers)
    await db.transact(node_state.adopt_reserve, node_state.reserve_in_file(workspace.ledger))
    copied = await trio.to_thread.run_sync(journal.last_copied, workspace.ledger)
    if not await db.read(_has_entry, *copied):
        await ledger_check.recover(db, workspace.ledger)  # if it cannot, the start is refused
    for file in (*workspace.hot.iterdir(), *workspace.cold.iterdir()):
        file.unlink()  # it may have versions that the database lost


async def mark_if_behind(workspace: Workspace, db: Database) -> bool:
    """Whether a shared database is older than the workspace; `accept_rollback` then accepts it.

    Only the process that was active at a failover sees it happen, and it may have ended there.
    """
    folder = workspace.ledger
    has_ledger = await set_forked_ledger_aside(workspace, db)
    ahead = node_state.reserve_in_file(folder) - await db.read(node_state.stored_reserve)
    if (ahead > 0 or not has_ledger) and millis(ahead) <= MOST_LAG_MS:
        await trio.to_thread.run_sync(write_file, folder / WENT_BACK, b"")
    return (folder / WENT_BACK).exists()


async def set_forked_ledger_aside(workspace: Workspace, db: Database) -> bool:
    """Rename a copy of the ledger that the database has continued differently since a failover.

    Returns False if the copy merely has more entries than the database.
    """
    seq, leaf = await trio.to_thread.run_sync(journal.last_copied, workspace.ledger)
    if await db.read(_has_entry, seq, leaf):
        return True
    if await db.read(ledger.entry, seq) is None and await ledger_check.continues(
        db, workspace.ledger
    ):
        return False
    copy = workspace.ledger / journal.FILE
    kept = copy.rename(copy.with_name(f"ledger-until-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.jsonl"))
    log.error("the ledger in the database differs from this copy, which is kept as %s", kept.name)
    return True


async def check_index(services: Services) -> None:
    """Raise StartAgain if the index of a standby has memories that the database has lost."""
    newest = await trio.to_thread.run_sync(_newest_ids, services.index.residency.graph)
    if await services.db.read(node_state.lacks_memories, newest):
        await trio.to_thread.run_sync(write_file, services.workspace.ledger / WENT_BACK, b"")
        raise StartAgain("the database went back in time")


@asynccontextmanager
async def open_failover(
    workspace: Workspace, db: Database, node: LocalNode, keyring: Keyring | None = None
) -> AsyncIterator[Failover | None]:
    """Apply the deletions that the database lacks, and log new ones. None for the embedded one."""
    in_keyring = [keyring] if keyring else []
    if db.lock is None:
        await replay(db, node, in_keyring)
        yield None
        return
    with open_deletion_log(workspace.ledger, is_shared=node.keys.is_shared) as deletions:
        applied = await replay(db, node, [deletions, *in_keyring])
        marker = workspace.ledger / WENT_BACK
        rollback = None
        if applied or marker.exists():
            rollback = Rollback(node.wall(), applied)
            log.warning("lost deletions were applied again", extra={"data": {"count": applied}})
        if marker.exists():
            await db.transact(journal.append, node, LedgerKind.RESTORED, node.wall(), {})
            marker.unlink()
        run_id = secrets.token_bytes(16)
        await db.transact(node_state.put, RUN, run_id)
        yield Failover(db.lock, deletions, run_id, rollback)


async def watch(services: Services, failover: Failover) -> None:
    """Take the lock again whenever it is lost. Raises DatabaseInUse and StartAgain."""
    call = services.asyncio_thread.call
    lock = failover.lock
    while True:
        await call(lock.wait_lost)
        try:
            session = await call(lock.take_again)
            await _compare(services, failover, Tx(session))
        except DatabaseUnavailable:  # `lock.reason` has the cause, which `status` shows
            services.asyncio_thread.run_soon(lock.drop)
            await trio.sleep(RETRY_S)
        except DatabaseInUse as error:
            if services.shared is None:
                raise
            raise StartAgain(f"it steps down: {error}") from None
        except DatabaseError as error:
            raise StartAgain(f"the database does not belong to this node: {error}") from error
        else:
            await call(lock.confirm)


async def _compare(services: Services, failover: Failover, tx: Tx) -> None:
    """Raise StartAgain unless the database has all that this process knows to be committed."""
    call = services.asyncio_thread.call
    folder = services.workspace.ledger
    deletions = failover.deletions
    await call(deletions.settle)
    if services.shared is not None:
        await call(services.shared.repair, tx)
    async with services.erasure.ledger_lock:
        copied = await trio.to_thread.run_sync(journal.last_copied, folder)
    newest = await trio.to_thread.run_sync(_newest_ids, services.index.residency.graph)
    position = await call(deletion_log.position, tx, deletions.key)
    if position is None or not await trio.to_thread.run_sync(deletions.reaches_back_to, position):
        raise StartAgain("the database is older than the log of deletions")
    if (
        position < deletions.committed
        or await call(node_state.stored_reserve, tx) < node_state.reserve_in_file(folder)
        or not await call(_has_entry, tx, *copied)
        or await call(node_state.lacks_memories, tx, newest)
    ):
        await trio.to_thread.run_sync(write_file, folder / WENT_BACK, b"")
        raise StartAgain("the database went back in time")
    if await call(node_state.get, tx, RUN) != failover.run_id:
        raise StartAgain("another process has used the database")
    await trio.to_thread.run_sync(deletions.discard_after, position)
    deletions.committed = position


async def _has_entry(tx: Tx, seq: int, leaf: bytes) -> bool:
    entry = await ledger.entry(tx, seq)
    return seq == 0 or (entry is not None and entry.leaf == leaf)


def _newest_ids(graph: HotGraph) -> Sequence[MemoryId]:
    labels = graph.lookup.all_labels()
    labels.sort()
    return [each.id for each in graph.lookup.records(labels[-NEWEST:]) if each is not None]
