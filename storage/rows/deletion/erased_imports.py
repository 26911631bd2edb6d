"""Keeps erased memories out of later imports, by keyed hashes that outlast the erasure.

A memory from a file leaves marks of its texts as a forget does, and the marks of earlier forgets
are taken over from the history that the erasure deletes. Unlike there, no row names an agent, a
user or a memory. The key of these marks depends on the agent's id, which an erasure ends, so each
row has that key in encrypted form.

The lines of an export are recognised by their ids. Fences refuse those of an agent, a project or a
user for good, but the tombstones of a selection expire, so all its memories leave a mark of the id.

Every row also goes into the log of deletions, since a restored database may never have had the
memory. So do the marks of a forget, in the form that they would have after an erasure.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from cryptography.hazmat.primitives.keywrap import aes_key_unwrap, aes_key_wrap

from storage.model import MemoryId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.deletion.mark_keys import MarkKeys
from storage.rows.deletion.removal_marks import OwnerMarks, Removal, store_ids
from storage.text.resemblance import Passage, marks_of

SQL = load("erased_imports")
WRAP_LABEL: Final = b"mnemesh/import/erased/v1"


class MarkedText(NamedTuple):
    """A row with the marks of a text, without its erasure."""

    id_mark: bytes
    agent_mark: bytes
    owner_mark: bytes
    wrapped_key: bytes
    marks: Sequence[bytes]

    @classmethod
    def of(
        cls, keys: MarkKeys, owner: OwnerMarks, id: MemoryId, key: bytes, marks: Sequence[bytes]
    ) -> MarkedText:
        """For a memory whose `marks` were made with `key`."""
        wrapped_key = aes_key_wrap(_wrapping_key(owner), key)
        return cls(keys.of_id(id), owner.agent(), owner.imports(), wrapped_key, marks)


async def mark_memories(
    tx: Tx, removal: Removal, ids: Sequence[MemoryId], *, is_selection: bool
) -> None:
    """Leave the marks of memories that are about to be deleted. Idempotent.

    Every wording in a memory's history is marked, and other words may take its place in the file.
    That place is marked only if the memory was edited and its history has lost the imported text.
    """
    if is_selection:
        id_marks = [(removal.keys.of_id(each), None) for each in ids]
        await store_ids(tx, removal.erasure_id, id_marks)

    def to_store(row: Record) -> MarkedText:
        speech = (row["who"], row["said_at"]) if row["type"] == "turn" else None
        places = [row["source_id"]] if row["lacks_imported_text"] else []
        wordings = (
            Passage.of(text, row["metadata"], row["sequence"], places, speech)
            for text in row["texts"]
        )
        return _marked(removal, row, marks_of(_key(removal, row), wordings))

    if rows := await tx.fetch(SQL.from_files, ids=list(ids)):
        # A transaction runs in the asyncio thread of the database.
        marked: list[MarkedText] = await asyncio.to_thread(list, map(to_store, rows))
        await store_texts(tx, removal.erasure_id, marked)


async def keep_forgotten(tx: Tx, removal: Removal, events: Sequence[int]) -> None:
    """Take over the marks of forgets from events that an erasure is about to delete."""
    if rows := await tx.fetch(SQL.forgotten, events=list(events)):
        marked = [_marked(removal, row, row["marks"]) for row in rows]
        await store_texts(tx, removal.erasure_id, marked)


async def store_texts(tx: Tx, erasure_id: str, rows: Sequence[MarkedText]) -> None:
    """Store and log the marks of texts. Idempotent."""
    await tx.executemany(SQL.add_texts, [{"erasure_id": erasure_id, **x._asdict()} for x in rows])
    log_texts(tx, erasure_id, rows)


def log_texts(tx: Tx, erasure_id: str, rows: Sequence[MarkedText]) -> None:
    """Let a database that loses this transaction store the rows."""
    tx.log_deletion("imported_texts", (erasure_id, rows))


def _key(removal: Removal, row: Record) -> bytes:
    return removal.keys.of_agent(row["agent"], row["agent_id"]).of_imports


def _marked(removal: Removal, row: Record, marks: Sequence[bytes]) -> MarkedText:
    return MarkedText.of(removal.keys, removal.marks_of(row), row["id"], _key(removal, row), marks)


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
