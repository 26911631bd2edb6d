"""Rows of `memories` and `embeddings`.

Functions work inside their caller's transaction. The SQL function `memory_visible` decides which
rows a viewer may see.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.filters import NO_FILTERS, Filters, arguments
from storage.memory_changes import Cause
from storage.model import (
    ID_BYTES,
    AgentId,
    Hlc,
    Memory,
    MemoryId,
    MemoryKind,
    NodeId,
    ProjectId,
    Scope,
    ScopeKind,
    Viewer,
    Visibility,
)
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.text.standing import weight_of
from storage.text.terms import INLINE_CHARACTERS, full_text_part, lexemes
from storage.users import UserId

SQL = load("memories")
LOAD_ORDER_PAGE = 20_000
MAX_COUNTED: Final = 5_000


class StoredMemory(msgspec.Struct, frozen=True):
    """A memory with its vector, float32 of shape (dim,)."""

    memory: Memory
    vector: NDArray[np.float32]


_KINDS: Final = {each.value: each for each in MemoryKind}
_VISIBILITIES: Final = {each.value: each for each in Visibility}


def from_row(row: Record) -> Memory:
    """The memory in a row of the views `memory_rows` and `live_rows`."""
    return Memory(
        id=row["id"],
        kind=_KINDS[row["kind"]],  # ordinary memory, summary, or description of an agent
        agent_id=row["agent_id"],
        project_id=row["project_id"],
        scope_label=row["scope_label"],  # a free-text namespace
        content=row["content"],
        normalized_content=row["normalized_content"],
        content_hash=row["content_hash"],
        hash_version=row["hash_version"],
        type=row["type"],
        tags=tuple(row["tags"]),
        who=row["who"],  # the speaker
        importance=row["importance"],
        pinned=row["pinned"],
        visibility=_VISIBILITIES[row["visibility"]],
        source_type=row["source_type"],
        source_id=row["source_id"],
        idempotency_key=row["idempotency_key"],
        seen_count=row["seen_count"],
        superseded_by=row["superseded_by"],
        expires_at=row["expires_at"],
        deleted_at=row["deleted_at"],
        announced_at=row["announced_at"],  # when it was first published to peers
        access_count=row["access_count"],
        created_at=row["created_at"],
        updated_at=row["updated_at"],
        updated_by=row["updated_by"],
        origin_node=row["origin_node"],
        agent_epoch=row["agent_epoch"],  # epochs are generations, each ended by an erasure
        project_epoch=row["project_epoch"],
        hlc=row["hlc"],
        first_hlc=row["first_hlc"],  # hybrid logical clock time of the first write
        storage_form=row["storage_form"],  # whitespace collapsed; None if equal to `content`
        metadata=row["metadata"],
        sequence=row["sequence"],  # the conversation or file that it is a part of
        position=row["position"],
        superseded_at=row["superseded_at"],
        dated=row["dated"],
        restated_at=row["restated_at"],
        user_id=row["user_id"],
        corrects=tuple(row["corrects"] or ()),
        corrected=row["corrected"],
        held_from=row["held_from"],
        stated_in=row["stated_in"],
        stated_as=row["stated_as"],
    )


async def insert(tx: Tx, memory: Memory, *, searchable: bool = True) -> bool:
    """Insert a memory; False when a live one has the same text, source id or idempotency key.

    Full-text search does not find a memory that is not `searchable`.
    """
    if len(memory.content) <= INLINE_CHARACTERS:
        columns = _columns(memory)
    else:
        columns = await asyncio.to_thread(_columns, memory)
    if not searchable:
        columns |= {"words": "", "indexed_chars": 0}
    return await tx.fetchval(SQL.insert_memory, **columns) is not None


def _columns(memory: Memory) -> dict[str, Any]:
    text = memory.searched_text
    return {
        "id": memory.id,
        "kind": memory.kind.value,
        "agent_id": memory.agent_id,
        "project_id": memory.project_id,
        "scope_label": memory.scope_label,
        "content": text,
        "original": memory.original,  # the text as given, if it differs
        "normalized_content": memory.normalized_content,
        "content_hash": memory.content_hash,
        "hash_version": memory.hash_version,
        "type": memory.type,
        "tags": list(memory.tags),
        "who": memory.who,
        "importance": memory.importance,
        "pinned": memory.pinned,
        "visibility": memory.visibility.value,
        "source_type": memory.source_type,
        "source_id": memory.source_id,
        "idempotency_key": memory.idempotency_key,
        "expires_at": memory.expires_at,
        "deleted_at": memory.deleted_at,
        "announced_at": memory.announced_at,
        "created_at": memory.created_at,
        "updated_at": memory.updated_at,
        "updated_by": memory.updated_by,
        "origin_node": memory.origin_node,
        "agent_epoch": memory.agent_epoch,
        "project_epoch": memory.project_epoch,
        "hlc": memory.hlc,
        "first_hlc": memory.first_hlc,
        "words": lexemes(text),
        "standing": weight_of(memory, memory.content),
        "indexed_chars": len(full_text_part(text)),
        "metadata": memory.metadata,
        "sequence": memory.sequence,
        "position": memory.position,
        "dated": memory.dated,
        "restated_at": memory.restated_at,
        "superseded_by": memory.superseded_by,
        "superseded_at": memory.superseded_at,
        "user_id": memory.user_id,
        "corrects": list(memory.corrects) or None,
        "corrected": memory.corrected,
        "held_from": memory.held_from,
        "stated_in": memory.stated_in,
        "stated_as": memory.stated_as,
    }


_CHANGEABLE: Final = (
    "id",
    "corrects",
    "scope_label",
    "content",
    "original",
    "normalized_content",
    "content_hash",
    "hash_version",
    "words",
    "standing",
    "indexed_chars",
    "type",
    "tags",
    "who",
    "importance",
    "pinned",
    "visibility",
    "created_at",
    "expires_at",
    "deleted_at",
    "announced_at",
    "updated_at",
    "updated_by",
    "origin_node",
    "agent_epoch",
    "project_epoch",
    "hlc",
    "source_type",
    "source_id",
    "metadata",
    "sequence",
    "position",
    "held_from",
    "stated_in",
    "stated_as",
)


async def insert_vector(
    tx: Tx,
    memory: Memory,
    model: str,
    vector: NDArray[np.float32],
    cluster_id: int | None = None,
) -> None:
    """Insert or replace the vector of a memory; the column rounds it to half precision.

    `cluster_id` is its cluster of similar memories; one that no longer exists is stored as None.
    """
    await tx.execute(
        SQL.upsert_vector,
        memory_id=memory.id,
        agent_id=memory.agent_id,
        project_id=memory.project_id,
        model=model,
        vector=vector,
        cluster_id=cluster_id,
    )


async def replace_vectors(
    tx: Tx,
    memory: Memory,
    model: str,
    vector: NDArray[np.float32],
    cluster_id: int | None = None,
) -> None:
    """Delete the vectors of a memory under all models and insert the one of its new text."""
    await purge_vectors(tx, [memory.id])
    await insert_vector(tx, memory, model, vector, cluster_id)


async def by_source(
    tx: Tx,
    agent_id: AgentId,
    project_id: ProjectId | None,
    user_id: UserId | None,
    scope_label: str | None,
    visibility: Visibility,
    source_id: str,
) -> Memory | None:
    """The undeleted memory with a source id."""
    row = await tx.fetchrow(
        SQL.by_source,
        agent_id=agent_id,
        project_id=project_id,
        user_id=user_id,
        scope_label=scope_label,
        visibility=visibility.value,
        source_id=source_id,
    )
    return from_row(row) if row else None


async def by_ids(tx: Tx, ids: Sequence[MemoryId], *, lock: bool = False) -> list[Memory]:
    """Rows by id, deleted ones included; with `lock`, locked in id order."""
    rows = await tx.fetch(SQL.lock_by_ids if lock else SQL.by_ids, ids=list(ids))
    return [from_row(row) for row in rows]


async def lock_live(tx: Tx, ids: Sequence[MemoryId]) -> list[Memory]:
    """Rows by id that are neither deleted nor erased, locked in id order."""
    return [from_row(row) for row in await tx.fetch(SQL.lock_live, ids=list(ids))]


class FoundRow(msgspec.Struct, frozen=True):
    """A search result.

    `cosine` is None for a row without a vector of the model, `words` is the BM25 score, 0 without a
    matching word; BM25 scores compare only within one search.
    """

    memory: Memory
    cosine: float | None
    words: float = 0.0


async def search_vectors(
    tx: Tx,
    vector: NDArray[np.float32],
    model: str,
    viewer: Viewer,
    now: datetime,
    *,
    limit: int,
    filters: Filters = NO_FILTERS,
    superseded: bool,
) -> list[FoundRow]:
    """Exact nearest neighbours of a unit vector among visible rows."""
    await tx.execute(SQL.plan_for_values)  # custom plans instead of a generic one
    rows = await tx.fetch(
        SQL.search_vectors,
        vector=vector,
        model=model,
        limit=limit,
        **arguments(filters),
        **viewer_arguments(viewer, now, superseded),
    )
    return [FoundRow(from_row(row), _cosine(row["score"])) for row in rows]


async def count_for_user(tx: Tx, viewer: Viewer, now: datetime) -> int:
    """The number of rows that the viewer of a user sees, at most MAX_COUNTED."""
    await tx.execute(SQL.plan_for_values)
    seen = viewer_arguments(viewer, now, superseded=False)
    return int(await tx.fetchval(SQL.count_visible, most=MAX_COUNTED, **seen))


async def with_vectors(tx: Tx, ids: Sequence[MemoryId], model: str) -> list[StoredMemory]:
    """Live rows with their vectors, by id."""
    rows = await tx.fetch(SQL.with_vectors, ids=list(ids), model=model)
    return [StoredMemory(from_row(row), row["vector"]) for row in rows]


async def load_order(tx: Tx, model: str, now: datetime, limit: int) -> list[MemoryId]:
    """Ids of unexpired live rows with vectors in the order in which the hot graph loads them.

    Those that are never evicted come first, then the most recalled, then the newest. Reads about
    `limit` rows, in statements of bounded length.
    """
    await tx.execute(SQL.plan_for_values)
    ids = dict.fromkeys(
        split_ids(await tx.fetchval(SQL.loaded_first, model=model, now=now, limit=limit))
    )
    await tx.execute(SQL.plan_by_index)
    before = {"created_at": None, "first_hlc": 0, "id": b""}
    while len(ids) < limit:
        size = min(limit, LOAD_ORDER_PAGE)
        last = await tx.fetchrow(SQL.loaded_next, model=model, now=now, limit=size, **before)
        if last is None:
            break
        ids.update(dict.fromkeys(split_ids(last["ids"])))
        before = {name: last[name] for name in before}
    return list(ids)[:limit]


async def has_other_vectors(tx: Tx, model: str, now: datetime) -> bool:
    """Whether a live row has only another model's vector; full-text search still finds it."""
    return bool(await tx.fetchval(SQL.has_other_vectors, model=model, now=now))


def split_ids(whole: bytes) -> list[MemoryId]:
    """Split concatenated ids, which are faster to transfer than one row per id."""
    return [whole[at : at + ID_BYTES] for at in range(0, len(whole), ID_BYTES)]


async def count_access(tx: Tx, accesses: Mapping[MemoryId, int]) -> None:
    """Add to the recall counts of memories, which decide what is loaded after a restart."""
    ids = sorted(accesses)
    await tx.execute(SQL.add_access_counts, ids=ids, counts=[accesses[each] for each in ids])


async def soft_delete(
    tx: Tx,
    ids: Sequence[MemoryId],
    now: datetime,
    actor: str,
    cause: Cause,
    version: Hlc | None = None,
) -> list[MemoryId]:
    """Mark rows as deleted; returns the ids of those newly marked.

    `version` is their new timestamp; None keeps the old one, as for replicas of other nodes'
    memories.
    """
    rows = await tx.fetch(
        SQL.soft_delete, ids=list(ids), now=now, actor=actor, cause=cause.value, version=version
    )
    return _note_hidden(tx, [row["id"] for row in rows], cause)


async def set_cause(tx: Tx, ids: Sequence[MemoryId], cause: Cause) -> list[MemoryId]:
    """Give soft-deleted rows another cause; returns the ids of those that had a different one."""
    rows = await tx.fetch(SQL.set_cause, ids=list(ids), cause=cause.value) if ids else []
    return _note_hidden(tx, [row["id"] for row in rows], cause)


def _note_hidden(tx: Tx, ids: list[MemoryId], cause: Cause) -> list[MemoryId]:
    if ids:
        tx.changes.hide(ids, cause)
        tx.log_deletion("hidden", (cause.value, ids))
    return ids


async def hidden_by(tx: Tx, ids: Sequence[MemoryId], cause: Cause) -> set[MemoryId]:
    """Those of the memories that are soft-deleted for this cause."""
    return {row["id"] for row in await tx.fetch(SQL.hidden_by, ids=list(ids), cause=cause.value)}


async def supersede(
    tx: Tx,
    successors: Mapping[MemoryId, MemoryId | None],
    now: datetime,
    actor: str,
    version: Hlc,
    at: datetime | None = None,
) -> None:
    """Record which memories replace others; None: they are current again.

    `at` is when they stopped being true; by default, when their successor began.
    """
    await tx.execute(
        SQL.supersede,
        ids=list(successors),
        successors=list(successors.values()),
        at=at,
        now=now,
        actor=actor,
        version=version,
    )
    tx.changes.marked.update(successors)


async def change(tx: Tx, memory: Memory) -> None:
    """Update the columns that a new version can change; the vector is left as it is."""
    columns = _columns(memory)
    changed = {name: columns[name] for name in _CHANGEABLE}
    await tx.execute(SQL.update_memory, **changed)


async def purge(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """Delete rows and their vectors; returns the ids of the rows that existed."""
    await purge_vectors(tx, ids)
    rows = await tx.fetch(SQL.delete_memories, ids=list(ids))
    return [row["id"] for row in rows]


async def purge_vectors(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Delete the vectors of memories under all models."""
    await tx.execute(SQL.delete_vectors, ids=list(ids))


async def description_memory(tx: Tx, agent_id: AgentId) -> Memory | None:
    """The memory of kind `agent` that contains the description of an agent."""
    row = await tx.fetchrow(SQL.description_memory, agent_id=agent_id)
    return from_row(row) if row else None


async def ids_of_agents(
    tx: Tx, project_id: ProjectId, agents: Sequence[AgentId], limit: int
) -> list[MemoryId]:
    """Memories of the given agents in a project, locked, except deleted ones on legal hold."""
    rows = await tx.fetch(SQL.ids_of_agents, project_id=project_id, agents=agents, limit=limit)
    return [row["id"] for row in rows]


async def count_of_agents(tx: Tx, project_id: ProjectId, agents: Sequence[AgentId]) -> int:
    """The number of live memories that these agents stored in a project."""
    return int(await tx.fetchval(SQL.count_of_agents, project_id=project_id, agents=list(agents)))


async def take_over(tx: Tx, agent_id: AgentId, node_id: NodeId, limit: int) -> int:
    """Make this node the origin of up to `limit` memories of an agent; returns their number."""
    tx.changes.has_queued_for_peers = True  # this node now sees to their second copies
    return await tx.execute(SQL.take_over, agent_id=agent_id, node_id=node_id, limit=limit)


async def unshared_of(tx: Tx, agent_id: AgentId, limit: int) -> list[MemoryId]:
    """Memories of an agent that are not shared, locked, except deleted ones on legal hold."""
    rows = await tx.fetch(SQL.unshared_of, agent_id=agent_id, limit=limit)
    return [row["id"] for row in rows]


async def usage(tx: Tx, scope: Scope, node_id: NodeId) -> tuple[int, int]:
    """The number of memories that this node's agents have in a scope, and their bytes.

    Deleted ones and earlier texts are included. Reads each row, but not its text.
    """
    query = SQL.usage_of_agent if scope.kind is ScopeKind.AGENT else SQL.usage_of_project
    row = await tx.fetchrow(query, id=scope.id, node_id=node_id)
    assert row is not None
    return int(row["memories"]), int(row["bytes"])


async def vector_if_any(tx: Tx, memory_id: MemoryId, model: str) -> NDArray[np.float32] | None:
    """The vector of a memory, None when it has none of this model."""
    vector: NDArray[np.float32] | None = await tx.fetchval(SQL.vector_of, id=memory_id, model=model)
    return vector


async def stored_model(tx: Tx) -> str | None:
    """The model of the stored vectors, None without any; during a re-embedding the old one."""
    model = await tx.fetchval(SQL.stored_model)
    return str(model) if model is not None else None


def viewer_arguments(viewer: Viewer, now: datetime, superseded: bool) -> dict[str, Any]:
    """The parameters of `memory_visible`."""
    return {
        "viewer": viewer.agent_id,
        "policy": viewer.policy.value,
        "group": sorted(viewer.group),  # agents whose memories the policy `group` lets it read
        "projects": sorted(viewer.projects),
        "project": viewer.project,
        "confined": viewer.confined,  # reads even its own memories only in its project
        **viewer.users._asdict(),
        "now": now,
        "with_superseded": superseded,
    }


def _cosine(score: float | None) -> float | None:
    return None if score is None else float(score)
