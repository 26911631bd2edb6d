"""Sessions in exports: the line of each turn and summary says that its sequence is a session.

So a line stands alone, and an import of any part of a file recreates the session for its turns.
The record of contexts is a log, and is not exported.

The hashes of forgotten turns work only with this node's key. What an import keeps instead is the
gaps that such turns have left, also at the end, and a resent history does not fill a gap.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated

from pydantic import Field

from node.api.inputs import Input, Label, Timestamp
from node.api.results import Result, Time
from node.memory.writing.drafts import MAX_LABEL
from node.memory.writing.writer import RememberResult
from node.sessions.store import Sessions
from storage.model import LAST_POSITION, Memory, MemoryId, iso_time, to_ms
from storage.postgres.pool import Tx
from storage.rows.memory import sessions
from storage.rows.memory.sessions import SessionKey

SOURCES = ("turn", sessions.SUMMARY)


class ExportedSession(Result):
    """The session whose key is the `sequence` of an exported memory."""

    harness: str | None
    started_at: Time
    active_at: Time
    ended_at: Time | None
    next_position: int


@dataclass(slots=True, kw_only=True)
class ImportedSession(Input):
    """The `session` of an exported line."""

    harness: Label | None = None
    started_at: Timestamp = None
    active_at: Timestamp = None
    ended_at: Timestamp = None
    next_position: Annotated[int, Field(ge=0, le=LAST_POSITION)] = 0


def key_of(row: Memory) -> SessionKey | None:
    """The session that a memory would belong to."""
    if row.sequence is None or row.source_type not in SOURCES:
        return None
    return SessionKey(row.agent_id, row.project_id, row.user_id, row.sequence)


async def sessions_of(tx: Tx, rows: Sequence[Memory]) -> dict[MemoryId, ExportedSession]:
    """The session of each memory that is part of one."""
    keys = {row.id: key for row in rows if (key := key_of(row))}
    stored = await sessions.get_many(tx, [*{*keys.values()}]) if keys else ()
    found = {
        SessionKey(each.agent_id, each.project_id, each.user_id, each.key): ExportedSession(
            each.harness,
            iso_time(each.started_at),
            iso_time(each.active_at),
            iso_time(each.ended_at),
            each.next_position,
        )
        for each in stored
    }
    return {memory_id: found[key] for memory_id, key in keys.items() if key in found}


async def free_key(tx: Tx, key: SessionKey, given: ImportedSession) -> str:
    """The key for an imported session: its own, unless another conversation has that.

    The start tells them apart, so a repeated import chooses the same key.
    """
    known = await sessions.get(tx, key)
    start = given.started_at
    if known is None or start is None or to_ms(known.started_at) == to_ms(start):
        return key.key
    suffix = f" {iso_time(start)}"
    return key.key[: MAX_LABEL - len(suffix)] + suffix


async def restore(
    store: Sessions, imported: Iterable[tuple[RememberResult, ImportedSession]]
) -> None:
    """Create or update the sessions of the memories that an import has accepted."""
    results: dict[SessionKey, list[RememberResult]] = defaultdict(list)
    described: dict[SessionKey, ImportedSession] = {}
    for result, given in imported:
        if key := key_of(result.memory):
            results[key].append(result)
            described[key] = given
    for key, given in described.items():
        if await _is_restored(store, key, results[key]):
            continue
        await store.start(key, given.harness, given.started_at, imported=True)
        await store.start(
            key, given.harness, given.active_at, imported=True, next_position=given.next_position
        )
        if given.ended_at is not None:
            await store.end(key, given.ended_at)


async def _is_restored(store: Sessions, key: SessionKey, results: Sequence[RememberResult]) -> bool:
    """Whether the session had all of these memories before this import.

    It is not enough that they were stored, since an import can be interrupted after that step.
    """
    if not all(each.deduped for each in results):
        return False
    session = await store.read(key, keep=False)
    if session is None:
        return False
    positions = [each.memory.position for each in results if each.memory.superseded_by is None]
    return all(position is None or position < session.next_position for position in positions)
