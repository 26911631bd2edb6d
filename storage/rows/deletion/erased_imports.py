"""Keeps erased memories out of later imports, by keyed hashes that outlast the erasure.

A memory from a file leaves marks of its texts as a forget does, and the marks of earlier forgets
are taken over from the history that the erasure deletes. Unlike there, no row names an agent, a
user or a memory. The key of these marks depends on the agent's id, which an erasure ends, so each
row has that key in encrypted form.

The lines of an export are recognised by their ids. Fences refuse those of an agent, a project or a
user for good, but the tombstones of a selection expire, so all its memories leave a mark of the id.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Collection, Sequence
from typing import Any, Final

from cryptography.hazmat.primitives.keywrap import aes_key_unwrap, aes_key_wrap

from storage.model import MemoryId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.deletion.mark_keys import MarkKeys
from storage.rows.deletion.removal_marks import OwnerMarks, Removal
from storage.text.resemblance import Passage, marks_of

SQL = load("erased_imports")
WRAP_LABEL: Final = b"mnemesh/import/erased/v1"


async def mark_memories(
    tx: Tx, removal: Removal, ids: Sequence[MemoryId], *, is_selection: bool
) -> None:
    """Leave the marks of memories that an erasure is about to delete. Idempotent.

    Every wording in a memory's history is marked, and other words may take its place in the file.
    That place is marked only if the memory was edited and its history has lost the imported text.
    """
    if is_selection:
        id_marks = [removal.keys.of_id(each) for each in ids]
        await tx.execute(SQL.add_ids, marks=id_marks, erasure_id=removal.erasure_id)

    def to_store(row: Record) -> dict[str, Any]:
        speech = (row["who"], row["said_at"]) if row["type"] == "turn" else None
        places = [row["source_id"]] if row["lacks_imported_text"] else []
        wordings = (
            Passage.of(text, row["metadata"], row["sequence"], places, speech)
            for text in row["texts"]
        )
        return _columns(removal, row, marks_of(_key(removal, row), wordings))

    if rows := await tx.fetch(SQL.from_files, ids=list(ids)):
        # A transaction runs in the asyncio thread of the database.
        await tx.executemany(SQL.add_texts, await asyncio.to_thread(list, map(to_store, rows)))


async def keep_forgotten(tx: Tx, removal: Removal, events: Sequence[int]) -> None:
    """Take over the marks of forgets from events that an erasure is about to delete."""
    if rows := await tx.fetch(SQL.forgotten, events=list(events)):
        await tx.executemany(SQL.add_texts, [_columns(removal, row, row["marks"]) for row in rows])


def _key(removal: Removal, row: Record) -> bytes:
    return removal.keys.of_agent(row["agent"], row["agent_id"]).of_imports


def _columns(removal: Removal, row: Record, marks: Sequence[bytes]) -> dict[str, Any]:
    owner = removal.marks_of(row)
    return {
        "id_mark": removal.keys.of_id(row["id"]),
        "erasure_id": removal.erasure_id,
        "agent_mark": owner.agent(),
        "owner_mark": owner.imports(),
        "wrapped_key": aes_key_wrap(_wrapping_key(owner), _key(removal, row)),
        "marks": marks,
    }


def _wrapping_key(owner: OwnerMarks) -> bytes:
    return hmac.digest(owner.node_key, WRAP_LABEL + owner.imports(), "sha256")


async def keys_of(tx: Tx, owner: OwnerMarks) -> list[bytes]:
    """The keys of an owner's marks: one for each id that its agent has had at an erasure."""
    rows = await tx.fetch(SQL.keys, owner_mark=owner.imports())
    return [aes_key_unwrap(_wrapping_key(owner), row["wrapped_key"]) for row in rows]


async def texts(tx: Tx, owner: OwnerMarks, wanted: Collection[bytes]) -> list[list[bytes]]:
    """The marks of each erased text of an owner that has one of the `wanted` ones."""
    await tx.execute(SQL.use_indexes)
    rows = await tx.fetch(SQL.texts, owner_mark=owner.imports(), wanted=list(wanted))
    return [row["marks"] for row in rows]


async def among(tx: Tx, keys: MarkKeys, ids: Collection[MemoryId]) -> set[MemoryId]:
    """Those of the ids that an erasure has marked."""
    by_mark = {keys.of_id(each): each for each in ids}
    return {by_mark[row["id_mark"]] for row in await tx.fetch(SQL.ids, marks=list(by_mark))}


async def of_erasure(tx: Tx, erasure_id: str) -> tuple[int, int]:
    """The numbers of ids and of texts that an erasure has marked."""
    ((of_ids, of_texts),) = await tx.fetch(SQL.of_erasure, erasure_id=erasure_id)
    return of_ids, of_texts
