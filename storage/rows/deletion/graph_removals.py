"""Logs and repeats the removals from a knowledge graph that delete no memory.

A merge is no removal: a database that loses it still has all its rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from storage.model import AgentId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import removal_marks
from storage.rows.deletion.mark_keys import MarkKeys
from storage.rows.deletion.removal_marks import OwnedId, Removal
from storage.rows.knowledge import graphs

SQL = load("graph_removals")


async def note_archived(tx: Tx, removal: Removal, agent_id: AgentId, row_id: bytes) -> None:
    """Log that an entity, aspect or link was archived, or that an alias was deleted.

    The mark of its id keeps it out of imports when the row is gone.
    """
    tx.log_deletion("graph_rows", [row_id])
    await removal_marks.mark_graph_rows(tx, removal, [OwnedId(agent_id, row_id)])


async def note_reactivated(tx: Tx, keys: MarkKeys, agent_id: AgentId, row_id: bytes) -> None:
    """Cancel the earlier `note_archived` of an aspect or link."""
    tx.log_deletion("recovered", [row_id])
    await removal_marks.unmark_graph_row(tx, keys, OwnedId(agent_id, row_id))


async def archive_again(tx: Tx, ids: Sequence[bytes], now: datetime, actor: str) -> None:
    """Repeat what `note_archived` has logged. Idempotent."""
    await tx.execute(SQL.archive, ids=list(ids), now=now, actor=actor)


async def empty(tx: Tx, graph_ids: Sequence[int]) -> int:
    """As `graphs.empty`. The log has no row numbers or names, so it gets the ids of their rows."""
    if ids := [row[0] for row in await tx.fetch(SQL.rows_of, graphs=graph_ids)]:
        tx.log_deletion("graph_emptied", ids)
    return await graphs.empty(tx, graph_ids)


async def empty_again(tx: Tx, ids: Sequence[bytes]) -> None:
    """Empty the graphs that have one of the rows which `empty` has logged. Idempotent."""
    await graphs.empty(tx, [row[0] for row in await tx.fetch(SQL.graphs_with, ids=list(ids))])
