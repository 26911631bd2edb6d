"""Finds the stored memories that new ones equal, and counts the repeats, a batch at a time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from storage.errors import Tombstoned, Withheld
from storage.model import AgentId, Memory, MemoryId, id_text
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.memory.memories import from_row
from storage.users import UserId

SQL = load("duplicates")
MERGE_CANDIDATES: Final = 100
"""The most rows with the same text whose metadata is compared with that of a new memory."""


class GivenText(NamedTuple):
    """What `stored_texts` compares of a text that is about to be stored."""

    agent_id: AgentId
    user_id: UserId | None
    source_id: str | None
    content_hash: str
    created_at: datetime | None


class KeyedWrite(NamedTuple):
    """A write that has found a memory which was not stored under its idempotency key."""

    key: str
    actor: str | None
    has_same_text: bool


class KeyedChange(NamedTuple):
    """A write with an idempotency key that would change the memory which it has found."""

    found: Memory
    key: str
    text: str


class Repeats(NamedTuple):
    """How a batch has repeated one memory."""

    times: int = 0
    is_restated: bool = False
    repeated_by: str | None = None  # the actor for its history, if a repeat had no key
    keyed: tuple[KeyedWrite, ...] = ()


async def stored_texts(tx: Tx, texts: Mapping[int, GivenText]) -> set[int]:
    """The keys of the texts that probably have a duplicate. Locks nothing."""
    agent_ids, user_ids, source_ids, content_hashes, created_at = zip(*texts.values(), strict=True)
    rows = await tx.fetch(
        SQL.stored_texts,
        agent_ids=agent_ids,
        user_ids=user_ids,
        source_ids=source_ids,
        content_hashes=content_hashes,
        created_at=created_at,
    )
    keys = [*texts]
    return {keys[row["at"] - 1] for row in rows}


async def find_duplicate(tx: Tx, memory: Memory, *, mergeable: bool = False) -> Memory | None:
    """The other memory that conflicts with `memory` in a unique index, locked; erased ones too.

    With `mergeable`, also one with the same text and other metadata that does not conflict.
    """
    rows = await _duplicate_rows(tx, {0: memory}, mergeable=mergeable)
    return from_row(rows[0]) if rows else None


async def find_live_duplicates(tx: Tx, new: Mapping[int, Memory]) -> dict[int, Memory | Tombstoned]:
    """The memories to merge new ones into, by their keys and locked in that order.

    An idempotency key also finds an archived memory. A restricted one gives an error, as does an
    erased one whose row still exists.
    """
    found = await _duplicate_rows(tx, new, mergeable=True)
    unmatched = [
        key
        for key, memory in new.items()
        if memory.idempotency_key is not None
        and (key not in found or found[key]["idempotency_key"] != memory.idempotency_key)
    ]
    if unmatched:
        rows = await tx.fetch(SQL.find_hidden_keys, **_identities([new[key] for key in unmatched]))
        found |= {unmatched[row["at"] - 1]: row for row in rows}
    return {key: _memory_or_refusal(row) for key, row in found.items()}


def _memory_or_refusal(row: Record) -> Memory | Tombstoned:
    if row["deleted_at"] is not None:
        return Withheld("the memory with this idempotency_key is restricted")
    if row["is_erased"]:
        return Tombstoned("an identical memory was erased")
    return from_row(row)


async def _duplicate_rows(
    tx: Tx, new: Mapping[int, Memory], *, mergeable: bool
) -> dict[int, Record]:
    found: dict[int, Record] = {}
    if keys := [*new]:
        rows = await tx.fetch(SQL.find_duplicates, **_identities([*new.values()]))
        found |= {keys[row["at"] - 1]: row for row in rows}
    keys = [key for key in keys if key not in found and new[key].source_id is None]
    if keys and mergeable:
        given = _identities([new[key] for key in keys])
        rows = await tx.fetch(SQL.find_mergeable, most=MERGE_CANDIDATES, **given)
        found |= {keys[row["at"] - 1]: row for row in rows}
    return found


def _identities(given: Sequence[Memory]) -> dict[str, Any]:
    return {
        "ids": [each.id for each in given],
        "agent_ids": [each.agent_id for each in given],
        "project_ids": [each.project_id for each in given],
        "user_ids": [each.user_id for each in given],
        "scope_labels": [each.scope_label for each in given],
        "idempotency_keys": [each.idempotency_key for each in given],
        "source_ids": [each.source_id for each in given],
        "source_types": [each.source_type for each in given],
        "whos": [each.who for each in given],
        "visibilities": [each.visibility.value for each in given],
        "hash_versions": [each.hash_version for each in given],
        "content_hashes": [each.content_hash for each in given],
        "metadata": [each.metadata for each in given],
        "dated": [each.dated for each in given],
        "created_at": [each.created_at for each in given],
        "superseded": [each.superseded_by is not None for each in given],
    }


async def outdated_retries(tx: Tx, changes: Mapping[int, KeyedChange]) -> set[int]:
    """The keys of the changes that have taken effect before, and would undo a later one."""
    rows = await tx.fetch(
        SQL.outdated_retries,
        ids=[each.found.id for each in changes.values()],
        keys=[each.key for each in changes.values()],
        texts=[each.text for each in changes.values()],
        is_present=[each.text == each.found.content for each in changes.values()],
    )
    keys = [*changes]
    return {keys[row["at"] - 1] for row in rows}


async def count_repeats(tx: Tx, repeats: Mapping[MemoryId, Repeats], now: datetime) -> None:
    """Raise the counts of how often locked memories were stored.

    A memory's first repeat with a `repeated_by` becomes an event in its history, as does each
    keyed write.
    """
    keyed = [(memory_id, write) for memory_id, each in repeats.items() for write in each.keyed]
    await tx.execute(
        SQL.count_repeats,
        keyed_ids=[memory_id for memory_id, _ in keyed],
        keys=[write.key for _, write in keyed],
        actors=[write.actor for _, write in keyed],
        same_texts=[write.has_same_text for _, write in keyed],
        ids=[*repeats],
        id_texts=[*map(id_text, repeats)],
        times=[each.times for each in repeats.values()],
        restated=[each.is_restated for each in repeats.values()],
        repeated_by=[each.repeated_by for each in repeats.values()],
        now=now,
    )
    tx.changes.marked.update(key for key, each in repeats.items() if each.is_restated)
