"""Keeps memories superseded for as long as a live memory names them as replaced.

A replacement deletes nothing. A memory's mark is a function of the rows on this node, and is
computed again whenever it or a successor changes. So the order of arrival does not matter, and
every way of deleting a successor makes the old memory current again. `marks.py` has the exception
for a user's memories.

The mark is stored once per row and not per viewer, so searches need no further condition. The
author's read policy therefore decides for all agents of its node whether a colleague's correction
applies.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Collection, Sequence
from typing import Final

import trio

from node.memory.context import WriteContext
from node.memory.superseding import marks, replacement
from storage.errors import MnemeshError
from storage.health import TaskKind
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.memory import corrections

log = logging.getLogger(__name__)

PAGE: Final = 500
REVIEW_S: Final = 30.0
"""Seconds between checks of all marks, which repair what a crash left."""
REVIEW_PAUSE: Final = 100
"""A slow check is followed by a pause of so many times its duration instead."""
LONGEST_PAUSE_S: Final = 3_600.0
RETRY_S: Final = 2.0
WORKER: Final = "corrections"


async def settle(context: WriteContext) -> None:
    """Update the marks that recent commits affect; after a failure, `run` does it."""
    index = context.residency.corrections
    if not (index.due or index.lock.locked()):
        return
    if index.lock.statistics().owner is trio.lowlevel.current_task():
        return  # the commit is one of new marks, and `run` follows up on it
    try:
        await _settle_due(context)
    except MnemeshError as error:
        log.warning("corrections are applied later: %s", error)


async def review(context: WriteContext) -> None:
    """Update all marks. Writers wait for one page at most."""
    index = context.residency.corrections
    await replacement.adopt(context)
    named = sorted(index.reload(*await context.db.read(corrections.involved)))
    for start in range(0, len(named), PAGE):
        async with index.lock:
            await _mark(context, named[start : start + PAGE], reloads_all=False)


async def run(context: WriteContext) -> None:
    """Keep the marks right after changes that do not wait for `settle`, until cancelled."""
    index = context.residency.corrections
    health = context.node.health
    while True:
        index.wake = trio.Event()
        with health.attempt(WORKER):
            await _settle_due(context)
            if (began := trio.current_time()) >= index.review_at:
                index.review_at = math.inf
                await review(context)
                pause = max(REVIEW_S, REVIEW_PAUSE * (trio.current_time() - began))
                index.review_at = min(index.review_at, began + min(pause, LONGEST_PAUSE_S))
        if health.has_failed(TaskKind.WORKER, WORKER):
            await trio.sleep(RETRY_S)
            index.review_at = -math.inf
        with trio.move_on_at(index.review_at):
            await index.wake.wait()


async def _settle_due(context: WriteContext) -> None:
    index = context.residency.corrections
    async with index.lock:
        due = index.due
        index.due = set()
        try:
            await _mark(context, due, reloads_all=True)
        except BaseException:
            index.changed(due)
            raise


async def _mark(context: WriteContext, ids: Collection[MemoryId], *, reloads_all: bool) -> None:
    """Make rows and residents agree with the corrections in force.

    `reloads_all` also compares the residents of rows that were right: a new version from a peer
    enters the hot graph without its mark.
    """
    residency = context.residency
    db = context.db
    ordered = sorted(ids)
    for start in range(0, len(ordered), PAGE):
        page = ordered[start : start + PAGE]
        now = context.now()
        found = await db.read_committed(corrections.verdicts, page, now)
        if expiries := [each.expires_at for each in found if each.expires_at]:
            residency.corrections.review((min(expiries) - now).total_seconds())
        wrong = [each.id for each in found if marks.due_mark(context, each)]
        with trio.CancelScope(shield=True):
            chosen = set(page if reloads_all else wrong)
            if wrong:
                chosen -= await context.publisher.commit(_apply, context, wrong)
            if resident := [each for each in chosen if each in residency.graph]:
                await residency.refresh(db, resident, only_changed=True)


async def _apply(tx: Tx, context: WriteContext, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Returns the memories that have changed."""
    await context.derivations.lock_owners(tx, ids)
    await marks.apply(tx, context, ids, WORKER)
    return tx.changes.ids
