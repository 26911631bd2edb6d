"""Replaces the agent ids of release 0.1 by ids derived from the agents' keys.

Memories from other nodes are deleted, because their agents change ids, too; repair (anti-entropy)
fetches them again. Announcements (diffs) and signed tombstones contain the old ids and are signed
again when a peer requests them.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import trio

from node.upgrade.context import UpgradeContext
from storage.durable_files import sync_folder
from storage.identity.keyring import agent_id_of, public_bytes
from storage.local_node import LocalNode
from storage.model import AgentId, Scope, ScopeKind, id_text
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import erasures, scopes
from storage.rows.local import node_state

SQL = load("agent_ids")
PENDING = "old_agent_ids"
"""The key that the migration sets in `node_state`."""
AGENT_COLUMNS = frozenset({"agent_id", "owner_id", "about_agent_id"})


async def replace(context: UpgradeContext) -> int:
    """Replace old ids in all tables, keys and names of folders; returns their number.

    Agents whose erasure has begun keep their old ids.
    """
    db = context.db
    node = context.node
    if not await db.read(node_state.get, PENDING):
        return 0
    erased = await db.read(_erased)
    ids = await trio.to_thread.run_sync(_copy_keys, node, erased)
    await db.transact(_replace, node, ids)
    await trio.to_thread.run_sync(_rename_folders, context.workspace.agents, ids)
    for old in ids:
        await trio.to_thread.run_sync(node.keys.remove_agent, old)
    await db.transact(node_state.put, PENDING, b"")
    return len(ids)


async def _erased(tx: Tx) -> set[AgentId]:
    return {row["ext_id"] for row in await tx.fetch(SQL.erased_agents)}


def _copy_keys(node: LocalNode, erased: set[AgentId]) -> dict[AgentId, AgentId]:
    """Store each key under its new id as well; returns the new ids by old id."""
    ids: dict[AgentId, AgentId] = {}
    for old in set(node.keys.agent_ids()) - erased:
        key = node.keys.agent(old)
        if key is not None and agent_id_of(public_bytes(key)) != old:
            ids[old] = node.keys.keep_agent(key)
    return ids


def _rename_folders(files: Path, ids: Mapping[AgentId, AgentId]) -> None:
    """Rename the folders that describe removed agents, which are named by their ids."""
    new_names = {id_text(old): id_text(new) for old, new in ids.items()}
    for folder in list(files.iterdir()) if files.is_dir() else ():
        old, dot, rest = folder.name.partition(".")  # `.old` is appended if the name was taken
        if old in new_names:
            folder.rename(folder.with_name(new_names[old] + dot + rest))
    if new_names and files.is_dir():
        sync_folder(files)


async def _replace(tx: Tx, node: LocalNode, ids: dict[AgentId, AgentId]) -> None:
    for query in (
        SQL.delete_foreign_vectors,
        SQL.delete_foreign_history,
        SQL.delete_foreign_memories,
        SQL.delete_foreign_tombstones,
    ):
        await tx.execute(query, node_id=node.node_id)
    # Holders record which peers have copies; marks are cursors of the tombstone sync.
    for query in (SQL.delete_diffs, SQL.delete_holders, SQL.delete_marks, SQL.delete_messages):
        await tx.execute(query)
    await tx.execute(SQL.clear_signatures)
    olds = list(ids)
    news = list(ids.values())
    for table in await scopes.scoped_tables(tx):
        for column in table.scope_columns:
            if column in AGENT_COLUMNS:
                await scopes.replace_ids(tx, table.name, column, olds, news)
    await erasures.allow_purging(tx)  # permits deleting the append-only rows of `deliveries`
    await tx.execute(SQL.replace_recipients, olds=olds, news=news)
    handles = [node.handle(Scope(ScopeKind.AGENT, new)) for new in news]
    await tx.execute(SQL.replace_tombstones, olds=olds, handles=handles)
    await tx.execute(SQL.replace_scopes, olds=olds, news=news, handles=handles)
