"""Applies corrections: marks the memories that another agent's memory supersedes.

A correction deletes nothing, and the corrected memory keeps its version. Its mark is a function of
the rows on this node and is computed again whenever either memory changes. So the order of arrival
does not matter, and every way of deleting a correction makes the old memory current again.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Collection
from functools import partial
from typing import Final

import trio

from node.memory.context import MemoryContext
from storage.errors import MnemeshError
from storage.health import TaskKind
from storage.model import MemoryId
from storage.rows import corrections

log = logging.getLogger(__name__)

PAGE: Final = 500
REVIEW_S: Final = 30.0
"""Seconds between checks of all marks, which repair what a crash left."""
RETRY_S: Final = 2.0
WORKER: Final = "corrections"


async def settle(context: MemoryContext) -> None:
    """Update the marks that recent commits affect; after a failure, `run` does it."""
    index = context.residency.corrections
    if index.due or index.lock.locked():
        try:
            await _settle_due(context)
        except MnemeshError as error:
            log.warning("corrections are applied later: %s", error)


async def review(context: MemoryContext) -> None:
    """Update all marks."""
    index = context.residency.corrections
    async with index.lock:
        named = index.reload(*await context.db.read_committed(corrections.involved))
        await _mark(context, named, reloads_all=False)


async def run(context: MemoryContext) -> None:
    """Keep the marks right after changes for which nobody calls `settle`, until cancelled."""
    index, health = context.residency.corrections, context.node.health
    while True:
        index.wake = trio.Event()
        with health.attempt(WORKER):
            await _settle_due(context)
            if trio.current_time() >= index.review_at:
                index.review_at = trio.current_time() + REVIEW_S
                await review(context)
        if health.has_failed(TaskKind.WORKER, WORKER):
            await trio.sleep(RETRY_S)
            index.review_at = -math.inf
        with trio.move_on_at(index.review_at):
            await index.wake.wait()


async def _settle_due(context: MemoryContext) -> None:
    index = context.residency.corrections
    async with index.lock:
        due, index.due = index.due, set()
        try:
            await _mark(context, due, reloads_all=True)
        except BaseException:
            index.changed(due)
            raise


async def _mark(context: MemoryContext, ids: Collection[MemoryId], *, reloads_all: bool) -> None:
    """Make rows and residents agree with the corrections in force.

    `reloads_all` also compares the residents of rows that were right: a new version from a peer
    enters the hot graph without its mark.
    """
    residency, db, ordered = context.residency, context.db, sorted(ids)
    for start in range(0, len(ordered), PAGE):
        now = context.now()
        found = await db.read_committed(corrections.verdicts, ordered[start : start + PAGE], now)
        if expiries := [each.expires_at for each in found if each.expires_at]:
            residency.corrections.review((min(expiries) - now).total_seconds())
        wrong = [each for each in found if not each.is_marked]
        with trio.CancelScope(shield=True):
            if wrong:
                mark = partial(corrections.mark, found=wrong)
                await residency.change(db, [each.id for each in wrong], mark)
            chosen = found if reloads_all else wrong
            if resident := [each.id for each in chosen if each.id in residency.graph]:
                await residency.refresh(db, resident, only_changed=True)
