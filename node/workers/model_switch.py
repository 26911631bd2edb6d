"""Switches the embedding model of a running node.

The new vectors are stored beside the old ones while the node serves. When few are missing, the node
stops serving, embeds those, and makes the new model the one in use with one small commit. Then it
starts again within its process: indexes, interests, clusters and the links to peers and readers
all derive from the model, and a start already builds each of them. The old vectors are deleted
afterwards. All progress is in the database, so a switch resumes after a crash or a takeover.
"""

from __future__ import annotations

import logging
import math
import shutil
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

import trio

from node.config.model_keys import ModelKeys
from node.config.reload import Reloader
from node.embed.calibration import stored_calibration
from node.embed.catalog import label_of
from node.embed.choose import open_embedder
from node.embed.embedder import Embedder
from node.index.cold_tier import PAGE_ROWS, START_PAGES
from node.index.next_cold_index import NextColdIndex
from node.process.periodic import FIRST_RETRY_S, LAST_RETRY_S
from node.process.workspace import Workspace
from node.workers import embedding_migration
from node.workers.embedding_migration import check_room, embed_missing
from storage.errors import Conflict, InvalidInput, MnemeshError, StartRefused
from storage.health import TaskKind
from storage.local_node import LocalNode
from storage.postgres.pool import Database
from storage.rows.maintenance import reembed_rows
from storage.rows.maintenance.reembed_rows import ReembedProgress

log = logging.getLogger(__name__)

WORKER: Final = "model switch"
LAST_PASS_S: Final = 0.5
"""Seconds of embedding in a pass below which the next pass may run while nothing is served."""
FEW_ROWS: Final = START_PAGES * PAGE_ROWS
"""Memories that a start indexes before it serves."""
DISCARD_AFTER_S: Final = 5.0
"""Seconds for which the old vectors outlive a switch, so that readers have noticed it."""


@dataclass(slots=True)
class SwitchProgress:
    """How far a switch is, in memories; `total` grows with the writes meanwhile."""

    model: str
    done: int = 0
    total: int = 0
    seconds_left: float | None = None
    error: str | None = None
    """Why the last attempt failed; it is retried."""


class ModelSwitch:
    """The switch of one node, whose model in use is `embedder`. For the trio thread."""

    def __init__(
        self,
        db: Database,
        node: LocalNode,
        workspace: Workspace,
        reloader: Reloader,
        embedder: Embedder,
        next_index: NextColdIndex,
    ) -> None:
        self.progress: SwitchProgress | None = None
        self.due = trio.Event()
        """Set when the node must stop serving, and then call `finish`."""
        self._db = db
        self._node = node
        self._workspace = workspace
        self._reloader = reloader
        self._embedder = embedder
        self._next_index = next_index
        self._new: Embedder | None = None
        self._lock = trio.Lock()
        """Held by the worker while it works, and by a request that changes its task."""
        self._interrupt = trio.CancelScope()
        self._pauses = 0

    async def start(self, keys: ModelKeys) -> SwitchProgress | None:
        """Begin to switch, in place of a running switch; None if the model is in use already.

        Raises InvalidInput for a model that cannot be loaded, DiskTooSmall and Conflict.
        """
        if self._reloader.current.embedding.provider == "precomputed":
            raise Conflict(embedding_migration.PRECOMPUTED)
        try:
            new = await self._load(keys)
        except StartRefused as error:
            raise InvalidInput(str(error)) from error
        old = self._embedder.model_id
        if new.model_id == old:
            if keys.query_prefix != self._reloader.current.embedding.query_prefix:
                raise Conflict(embedding_migration.ONLY_QUERY_PREFIX)
            await self.cancel()
            return None
        async with self._paused():
            running = await self._db.read(reembed_rows.progress)
            if running is not None and running.new_model != new.model_id:
                await self._abandon()
                await embedding_migration.discard(self._db)
            progress = await self._count(new)
            row = ReembedProgress(old, new.model_id, progress.total, self._node.wall(), keys.json())
            await self._db.transact(reembed_rows.begin, row)
            self._new = new
            self.progress = progress
        log.info("a switch of the model begins", extra={"data": {"result": new.model_id}})
        return progress

    async def cancel(self) -> str | None:
        """End a switch; returns the id of its model, or None if none runs. Raises Conflict."""
        async with self._paused():
            return await self._abandon()

    async def load(self) -> None:
        """Read whether a switch is running, so that `progress` shows it from the node's start."""
        row = await self._db.read(reembed_rows.progress)
        if row is not None and row.settings is not None and not row.is_abandoned:
            self.progress = SwitchProgress(row.new_model, total=row.total)

    async def run(self) -> None:
        """Work on the switch that the database records, until it is due or this is cancelled."""
        health = self._node.health
        retry_s = FIRST_RETRY_S
        while True:
            self._interrupt = trio.CancelScope()
            with self._interrupt:
                if self._pauses:
                    await trio.sleep_forever()
                async with self._lock:
                    with health.attempt(WORKER):
                        await self._work()
                if self.due.is_set():
                    return
                if not health.has_failed(TaskKind.WORKER, WORKER):
                    retry_s = FIRST_RETRY_S
                    await trio.sleep_forever()
                await trio.sleep(retry_s)
                retry_s = min(2 * retry_s, LAST_RETRY_S)

    async def finish(self, db: Database) -> Embedder:
        """Embed the last memories and switch; `db` must have no other writer.

        Returns the new model. Raises MnemeshError and OSError.
        """
        assert self._new is not None
        new = self._new
        old = self._embedder.model_id
        try:
            while (await embed_missing(db, new, old, stamps=True)).skipped:
                log.info("memories were locked, and are embedded again")
            await db.transact(reembed_rows.switch, new.model_id)
            await trio.to_thread.run_sync(self._next_index.install)
        finally:
            await self._next_index.drop()
        log.info("the model is switched", extra={"data": {"result": new.model_id}})
        return new

    @asynccontextmanager
    async def _paused(self) -> AsyncIterator[None]:
        """Keep the worker out of the body; afterwards it reads its task again."""
        self._pauses += 1
        self._interrupt.cancel()
        try:
            async with self._lock:
                if self.due.is_set():
                    raise Conflict("the node is switching its model right now; try again")
                yield
        finally:
            self._pauses -= 1
            self._interrupt.cancel()

    async def _abandon(self) -> str | None:
        model = await self._db.transact(reembed_rows.abandon)
        self._new = self.progress = None
        return model

    async def _work(self) -> None:
        await self._next_index.drop()  # which a crash may have left
        row = await self._db.read(reembed_rows.progress)
        if row is not None and row.is_abandoned:
            await trio.sleep(DISCARD_AFTER_S)
            await embedding_migration.discard(self._db)
        elif row is not None and row.settings is not None:  # else `mnemesh reembed` continues it
            self.progress = self.progress or SwitchProgress(row.new_model, total=row.total)
            try:
                await self._prepare(row.new_model, ModelKeys.from_json(row.settings))
            except MnemeshError as error:
                self.progress.error = str(error)
                raise
            else:
                self.due.set()
            finally:
                if not self.due.is_set():
                    await self._next_index.drop()

    async def _prepare(self, model: str, keys: ModelKeys) -> None:
        """Embed until the writes during one pass take little time to embed."""
        new = self._new or await self._load(keys)
        if new.model_id != model:
            raise Conflict(
                f"the files of {label_of(model)} have changed; run `mnemesh model use` again"
            )
        self._new = new
        self.progress = progress = await self._count(new)
        await stored_calibration(self._db, new)
        started = time.monotonic()
        before = progress.done

        async def count(written: int) -> None:
            self._db.check_space()
            progress.done += written
            progress.total = max(progress.total, progress.done)
            per_row_s = (time.monotonic() - started) / max(progress.done - before, 1)
            progress.seconds_left = round(per_row_s * (progress.total - progress.done), 1)

        async def catch_up(*, stamps: bool) -> None:
            old = self._embedder.model_id
            seconds = math.inf
            while seconds > LAST_PASS_S:
                seconds = (await embed_missing(self._db, new, old, count, stamps=stamps)).seconds

        await catch_up(stamps=False)
        if progress.total > FEW_ROWS:
            progress.seconds_left = None
            await self._next_index.build(self._db, self._node, new)
            await self._db.maintain(reembed_rows.SQL.vacuum)
            await catch_up(stamps=True)

    async def _count(self, new: Embedder) -> SwitchProgress:
        """The progress that the stored vectors show. Raises DiskTooSmall."""
        model = new.model_id
        left = await self._db.read(reembed_rows.remaining, self._embedder.model_id, model)
        done = (await self._db.read(reembed_rows.models)).get(model, 0)
        if self._reloader.current.database.dsn is None:
            needed = embedding_migration.needed_bytes(left.rows, new.dimension)
            check_room(needed, shutil.disk_usage(self._workspace.root).free)
        return SwitchProgress(model, done, done + left.rows)

    async def _load(self, keys: ModelKeys) -> Embedder:
        section = keys.applied_to(self._reloader.current.embedding)
        async with open_embedder(section.settings(self._workspace.models), {}) as embedder:
            return embedder  # a local model has nothing to close
