"""Completes a switch of the embedding model between two runs of a node, and follows one.

The database records a switch in the commit that makes it. A process whose agent.yaml still names a
former model, such as a standby or a node that crashed just then, takes the model from that record.
"""

from __future__ import annotations

import logging
from contextlib import AsyncExitStack
from dataclasses import dataclass

import trio

from node.config.load import ConfigError
from node.config.model_keys import ModelKeys
from node.config.reload import Reloader
from node.embed.choose import for_stored, open_embedder
from node.embed.embedder import Embedder
from node.process.workspace import Workspace
from node.services import Services
from storage.errors import Conflict, MnemeshError
from storage.postgres.connector import Target
from storage.postgres.pool import Database, Tx, open_database
from storage.rows.maintenance import reembed_rows
from storage.rows.memory import memories

log = logging.getLogger(__name__)


@dataclass(slots=True)
class Handover:
    """What a run of the node leaves to the next one in its process."""

    stack: AsyncExitStack
    """Closes after the last run."""
    server: Target | None = None
    """The embedded PostgreSQL, whose stop would have to write all its buffers."""
    embedder: Embedder | None = None
    """The model to which it has switched, which may take seconds to load again."""


async def finish_switch(services: Services, handover: Handover) -> None:
    """Switch the model if that is due.

    Call it when the node's own pool is closed, so that nothing can still write a vector of the old
    model, and while the node has the database lock, so that no standby takes over before.
    """
    target = services.database_target
    if not services.workers.model_switch.due.is_set() or target is None:
        return
    try:
        async with open_database(services.asyncio_thread, target, lock=services.db.lock) as db:
            embedder = await services.workers.model_switch.finish(db)
            record = await db.read(reembed_rows.switched)
            assert record is not None
            snapshots = services.workers.snapshots
            await trio.to_thread.run_sync(snapshots.drop, snapshots.folder.file_names())
            keys = ModelKeys.from_json(record.settings)
            is_written = configure(services.workspace, services.reloader, keys)
            handover.embedder = embedder
            if is_written and services.shared is None:
                await db.transact(reembed_rows.forget_switch)
    except (MnemeshError, OSError) as error:
        log.warning("the switch of the model is left to the next start: %s", error)


async def follow_switch(
    db: Database, workspace: Workspace, reloader: Reloader, configured: Embedder, *, is_alone: bool
) -> Embedder:
    """The model that has replaced `configured`, or else `configured`. Raises StartRefused.

    `is_alone` says that no other agent.yaml belongs to the database.
    """
    keys = await db.read(successor, configured)
    if keys is None:
        return configured
    settings = keys.applied_to(reloader.current.embedding).settings(workspace.models)
    async with open_embedder(settings, {}) as embedder:
        log.warning(
            "the model of agent.yaml was switched", extra={"data": {"result": embedder.model_id}}
        )
        if configure(workspace, reloader, keys) and is_alone:
            await db.transact(reembed_rows.forget_switch)
        return embedder  # a local model has nothing to close


async def successor(tx: Tx, configured: Embedder) -> ModelKeys | None:
    """The keys of the model in use, if `configured` is one that a switch has replaced."""
    record = await reembed_rows.switched(tx)
    if record is None or await memories.stored_model(tx) not in (None, record.model):
        return None
    is_former = any(for_stored(configured, each).model_id == each for each in record.former)
    return ModelKeys.from_json(record.settings) if is_former else None


def configure(workspace: Workspace, reloader: Reloader, keys: ModelKeys) -> bool:
    """Put a model into the current configuration and agent.yaml; False if the file stays."""
    present = reloader.current.embedding
    reloader.current = reloader.current.model_copy(update={"embedding": keys.applied_to(present)})
    try:
        keys.write(workspace.root / "agent.yaml", reloader.load().config.embedding)
    except (Conflict, ConfigError) as error:
        log.warning("agent.yaml still names the former model: %s", error)
        return False
    return True
