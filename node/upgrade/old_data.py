"""The short steps of an upgrade, which add or remove what earlier releases stored differently."""

from __future__ import annotations

import logging
import os
from typing import Final

from node.upgrade.context import UpgradeContext
from storage.rows.local import node_state
from storage.rows.memory import revisions
from storage.rows.search import cluster_rows, full_text

log = logging.getLogger(__name__)

UNMARKED_SCHEMA: Final = 62
"""The schema of 0.3, the last release whose backups left no trace in the workspace."""


async def mark_unrecorded_backups(context: UpgradeContext) -> None:
    """Assume that a release which recorded no backups made one just before the upgrade."""
    marker = context.workspace.backed_up
    if marker.exists():
        return
    upgraded_at = await context.db.read(node_state.migrated_from, UNMARKED_SCHEMA)
    if upgraded_at is not None:
        marker.touch(0o600)
        os.utime(marker, (upgraded_at.timestamp(), upgraded_at.timestamp()))


async def log_earlier_revisions(context: UpgradeContext) -> None:
    """Add earlier edits and moves to the log of deletions, as soon as the node has such a log."""
    if context.db.commit_deletions is not None:
        await context.db.transact(revisions.log_earlier)


async def backfill_terms(context: UpgradeContext) -> None:
    """Compute the search terms of the memories that were stored without them."""
    done = 0
    while made := await context.db.transact(full_text.make_old_terms):
        done += made
        log.info("the words of %d memories are indexed again", done)


async def drop_unshared_clusters(context: UpgradeContext) -> None:
    """Delete the clusters that belong to no project."""
    done = 0
    while dropped := await context.db.transact(cluster_rows.drop_unshared):
        done += dropped
        log.info("%d clusters without a project are deleted", done)
