"""New memories, each with its vector, first history event and diff, in one statement.

A round trip costs about as much as the insert of a row, and separate statements would need five of
them. A memory that conflicts with a stored one is skipped; the caller resolves the conflict with
`memories.find_duplicate`.

A text that was stored in parts is a group of memories of source type `chunk`, whose source ids are
`GROUP:NUMBER`. The first part has the idempotency key of the whole text.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Annotated, Any, Final

import msgspec
import numpy as np
import trio
from msgspec import Meta
from numpy.typing import NDArray

from storage.model import Hlc, Memory, MemoryId, Visibility
from storage.postgres.database_errors import DatabaseError
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import load
from storage.postgres.vector_types import encode_halfvecs
from storage.rows.deletion.earlier_rows import MemoryScope
from storage.rows.deletion.scopes import ExpectedEpoch
from storage.rows.mesh.diffs import DiffRow
from storage.rows.mesh.walk_steps import WalkStep
from storage.text.standing import weight_of
from storage.text.terms import INLINE_CHARACTERS, full_text_part, lexemes

SQL = load("new_memories")
MARKED: Final = "MN001"
"""The SQLSTATE of `check_not_removed`."""
BULK_COPIES: Final = 32
"""A batch of so many copies is part of a burst or of catching up, and is indexed like an import."""
CHUNK: Final = "chunk"
"""The source type of the parts of a text that was split."""


class NewMemory(msgspec.Struct, frozen=True, eq=False):
    """A memory to insert with its vector, float32 of shape (dim,), and its diff, if there are any.

    A cluster that no longer exists is stored as None. `request_digest` is the hash of the request
    with the idempotency key, `source_digest` that of the fields as they were imported.
    """

    memory: Memory
    vector: NDArray[np.float32] | None
    cluster_id: int | None = None
    diff: DiffRow | None = None
    request_digest: bytes | None = None
    source_digest: bytes | None = None


class SourceState(msgspec.Struct, frozen=True):
    """A hash of the fields, and the visibility, from the last import of a memory.

    It is exported with the memory, so that importing the source again keeps later edits.
    """

    digest: Annotated[bytes, Meta(min_length=8, max_length=256)]
    visibility: Visibility


async def insert(
    tx: Tx,
    model: str,
    memories: Sequence[NewMemory],
    *,
    as_variants: bool = False,
    is_importing: bool = False,
) -> set[MemoryId]:
    """Insert memories, except duplicates of undeleted ones by text, source id or idempotency key.

    Returns the inserted ids. Of two that conflict with each other the first is inserted. The caller
    has called `Scopes.epochs_for_write` for their scopes. `as_variants` inserts a text even if it
    is stored with other metadata. `is_importing` favours inserts over word searches in the rows.
    """
    if are_short(memories):
        arguments = statement_arguments(model, memories, ())
    else:
        arguments = await asyncio.to_thread(statement_arguments, model, memories, ())
    rows = await tx.fetch(
        SQL.insert_memories,
        as_variants=as_variants,
        is_importing=is_importing,
        with_events=True,
        **arguments,
    )
    added = {row["id"] for row in rows}
    for each in memories:
        if each.memory.id in added:
            tx.changes.add(each.memory, each.vector)
            tx.changes.has_queued_for_peers |= each.diff is not None
    return added


async def insert_and_commit(
    db: Database,
    model: str,
    memories: Sequence[NewMemory],
    expected: Collection[ExpectedEpoch],
    marks: Mapping[bytes, Hlc],
    *,
    steps: Sequence[WalkStep] = (),
    before_commit: Callable[[Tx, set[MemoryId]], Awaitable[None]] | None = None,
    is_importing: bool = False,
) -> set[MemoryId]:
    """`insert` as a transaction of its own, with the first `steps` of the walks. Called from trio.

    It is one round trip, unless `before_commit` has more to write for the inserted memories.
    Inserts nothing when a scope is not in its expected epoch, or when a removal has left one of the
    `marks` since the time given for it. Raises as `Database.transact`.
    """
    if are_short(memories):
        arguments = statement_arguments(model, memories, expected)
    else:
        arguments = await trio.to_thread.run_sync(statement_arguments, model, memories, expected)
    arguments |= {
        "marks": list(marks),
        "seen": list(marks.values()),
        "as_variants": False,
        "is_importing": is_importing,
        "with_events": True,
    }
    query = SQL.insert_memories
    if steps:
        query = SQL.insert_with_walks
        arguments["steps"] = steps
    try:
        if before_commit is None:
            return {row["id"] for row in await db.autocommit(query, **arguments)}

        async def work(tx: Tx) -> set[MemoryId]:
            added = {row["id"] for row in await tx.fetch(query, **arguments)}
            await before_commit(tx, added)
            return added

        return await db.transact(work)
    except DatabaseError as error:
        if error.sqlstate != MARKED:
            raise
        return set()


async def insert_copies(
    tx: Tx,
    model: str,
    memories: Sequence[NewMemory],
    scopes: Sequence[MemoryScope],
    steps: Sequence[WalkStep] = (),
) -> set[MemoryId]:
    """Check and insert the memories of peers, with the steps of their walks, in one statement.

    `scopes` and `steps` may also name memories that are only forwarded. Returns the ids of all that
    were neither deleted nor known here. Copies have no history and no content hash.
    """
    forwarded = {each.memory_id for each in steps} - {each.memory.id for each in memories}
    rows = await tx.fetch(
        SQL.insert_copies,
        scopes=scopes,
        steps=steps,
        forwarded=list(forwarded),
        as_variants=True,
        with_events=False,
        **await _copy_arguments(model, memories),
    )
    return {row["id"] for row in rows}


async def replace_copies(
    tx: Tx,
    model: str,
    memories: Sequence[NewMemory],
    scopes: Sequence[MemoryScope],
    steps: Sequence[WalkStep],
    rewritten: Collection[MemoryId],
) -> set[MemoryId]:
    """As `insert_copies`, for new versions of locked rows; those `rewritten` have a new text.

    It also leaves out the memories that were once withdrawn, or are under a legal hold.
    """
    arguments = await _copy_arguments(model, memories)
    rows = await tx.fetch(
        SQL.replace_copies, scopes=scopes, steps=steps, rewritten=list(rewritten), **arguments
    )
    return {row["id"] for row in rows}


async def _copy_arguments(model: str, memories: Sequence[NewMemory]) -> dict[str, Any]:
    ordered = sorted(memories, key=lambda new: new.memory.id)  # so that two batches cannot deadlock
    if are_short(ordered):
        arguments = _row_arguments(model, ordered)
    else:
        arguments = await asyncio.to_thread(_row_arguments, model, ordered)
    return arguments | {"is_importing": len(memories) >= BULK_COPIES}


def part_id(group: str, number: int) -> str:
    """The source id of a part; parts sort by it."""
    return f"{group}:{number:04}"


async def request_digests(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, bytes | None]:
    """The digest of the request that stored each memory, if it had an idempotency key."""
    rows = await tx.fetch(SQL.request_digests, ids=list(ids))
    return {row["id"]: row["request_digest"] for row in rows}


async def source_digests(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, bytes]:
    """Hashes of the fields from the last import of each memory, where known."""
    rows = await tx.fetch(SQL.source_digests, ids=list(ids))
    return {row["id"]: row["source_digest"] for row in rows}


async def set_source_digest(tx: Tx, memory_id: MemoryId, digest: bytes) -> None:
    """Replace the hash of the fields from the last import of a memory."""
    await tx.execute(SQL.set_source_digest, id=memory_id, digest=digest)


async def source_states(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, SourceState]:
    """The `SourceState` of each memory, where known."""
    rows = await tx.fetch(SQL.source_states, ids=list(ids))
    return {
        row["id"]: SourceState(bytes(row["digest"]), Visibility(row["visibility"])) for row in rows
    }


async def set_source_states(tx: Tx, states: Mapping[MemoryId, SourceState]) -> None:
    """Set the `SourceState` of new memories from their export."""
    if states:
        await tx.execute(
            SQL.set_source_states,
            ids=list(states),
            digests=[each.digest for each in states.values()],
            visibilities=[each.visibility.value for each in states.values()],
        )


def are_short(memories: Sequence[NewMemory]) -> bool:
    """Whether the texts are short enough to run `statement_arguments` in an event loop."""
    return sum(len(new.memory.content) for new in memories) <= INLINE_CHARACTERS


def statement_arguments(
    model: str, memories: Sequence[NewMemory], expected: Collection[ExpectedEpoch]
) -> dict[str, Any]:
    """The parameters that describe the memories and their scopes; of equal texts, the first."""
    return {
        **_row_arguments(model, memories),
        "kinds": [each.kind for each in expected],
        "handles": [each.handle for each in expected],  # pseudonyms of the scopes
        "epochs": [each.epoch for each in expected],
        "marks": (),
        "seen": (),
    }


def _row_arguments(model: str, memories: Sequence[NewMemory]) -> dict[str, Any]:
    first = _first_of_each_text(memories)
    vectors = iter(encode_halfvecs([new.vector for new in first if new.vector is not None]))
    weights = {
        new.memory.id: weight
        for new in first
        if (weight := weight_of(new.memory, new.memory.content))
    }
    return {
        "standing": list(weights),
        "weights": list(weights.values()),
        "memories": [
            _columns(new, model, None if new.vector is None else next(vectors)) for new in first
        ],
    }


def _first_of_each_text(memories: Sequence[NewMemory]) -> Collection[NewMemory]:
    first: dict[object, NewMemory] = {}
    for new in memories:
        one = new.memory
        at = one.created_at if one.dated else None
        text = one.content_hash, one.agent_id, one.user_id, one.scope_label, one.who, at
        is_compared = one.source_id is None and one.content_hash is not None
        first.setdefault(text if is_compared else (one.id, one.source_id), new)
    return first.values()


def _columns(new: NewMemory, model: str, vector: bytes | None) -> tuple[Any, ...]:
    """The fields of the SQL type `new_memory`, in its order."""
    memory = new.memory
    text = memory.searched_text
    diff = new.diff
    return (
        memory.id,
        memory.kind.value,
        memory.agent_id,
        memory.project_id,
        memory.scope_label,  # a label within which duplicates are detected
        text,
        memory.normalized_content,
        memory.content_hash,
        memory.hash_version,
        memory.type,
        memory.tags,
        memory.who,  # the speaker
        memory.importance,
        memory.pinned,
        memory.visibility.value,
        memory.source_type,
        memory.source_id,
        memory.idempotency_key,
        memory.expires_at,
        memory.announced_at,  # the time of its first diff for peers
        memory.created_at,
        memory.updated_at,
        memory.updated_by,
        memory.origin_node,
        memory.agent_epoch,
        memory.project_epoch,
        memory.hlc,
        len(full_text_part(text)),
        model,
        vector,
        new.cluster_id,
        *(
            (None,) * 7
            if diff is None
            else (
                diff.diff_id,
                diff.kind,
                diff.q8,  # the vector quantised to int8
                diff.body,
                diff.sig,
                diff.expires_at,
                diff.drop_after,
            )
        ),
        new.request_digest,
        memory.original,  # the text as given, if it differs from the indexed `text`
        memory.metadata,
        memory.sequence,  # the conversation or file that it is a part of
        memory.position,
        new.source_digest,
        lexemes(text),
        memory.dated,
        memory.superseded_by,
        memory.superseded_at,
        memory.user_id,
        memory.corrects or None,
        memory.held_from,
        memory.stated_in,
        memory.stated_as,
    )
