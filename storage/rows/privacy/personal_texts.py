"""Reads the texts for a person's copy of their data: memories in any state, and logged queries."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Annotated, Any, Literal, TypeAlias

import msgspec

from storage.model import ID_BYTES, NodeId, ProjectId, Scope
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.user_scope import user_digest

SQL = load("personal_texts")

Id: TypeAlias = Annotated[bytes, msgspec.Meta(min_length=ID_BYTES, max_length=ID_BYTES)]
Moment: TypeAlias = Annotated[datetime, msgspec.Meta(tz=True)]
Section: TypeAlias = Literal["conversations", "notes", "facts", "queries"]
Within: TypeAlias = Collection[ProjectId | None] | None
"""The projects in sight, with None for what is in no project; or None for everything."""


class TextFilter(msgspec.Struct, frozen=True, omit_defaults=True):
    """The rows for which all fields hold that are set. `owner` is an agent or a project."""

    user_id: str | None = None
    owner: Scope | None = None
    ids: Sequence[Id] | None = None


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What is needed to put a text in its place, before it is read."""

    id: Id
    section: Section
    series: Id | None  # the same for all parts of a conversation or a file
    created_at: Moment
    position: int
    size: int  # in bytes
    is_original: bool  # False for the copy of another node's memory


class Text(msgspec.Struct, frozen=True, omit_defaults=True):
    """A memory or a logged query. A claim has an `entity` and a `claim_key`."""

    id: Id
    agent_id: Id
    created_at: Moment
    text: str
    state: Literal["live", "restricted", "deleted", "expired", "archived", "superseded"]
    who: str | None = None
    expires_at: Moment | None = None
    is_summary: bool = False
    entity: str | None = None
    claim_key: str | None = None
    holds_from: str | None = None
    holds_until: str | None = None
    tags: list[str] = []
    metadata: str | None = None  # as JSON
    sequence: str | None = None
    item_key: str | None = None  # the text of an item is a JSON object
    earlier: list[str] = []  # the texts that edits have replaced, oldest first


async def entries(
    tx: Tx, wanted: TextFilter, within: Within, own: NodeId, *, after: bytes, limit: int
) -> list[Entry]:
    """Up to `limit` entries after an id, in id order."""
    await tx.execute(memories.SQL.plan_for_values)
    values = _values(wanted, within)
    rows = await tx.fetch(SQL.entries, node_id=own, after=after, limit=limit, **values)
    return [Entry(*row) for row in rows]


async def texts(tx: Tx, wanted: TextFilter, within: Within, now: datetime) -> list[Text]:
    """The texts with the `ids` of `wanted`, in any order."""
    await tx.execute(memories.SQL.plan_for_values)
    return [Text(**row) for row in await tx.fetch(SQL.texts, now=now, **_values(wanted, within))]


async def memory_ids(tx: Tx, wanted: TextFilter, within: Within) -> list[bytes]:
    """The ids of the memories, in order."""
    await tx.execute(memories.SQL.plan_for_values)
    return [row["id"] for row in await tx.fetch(SQL.memory_ids, **_values(wanted, within))]


def _values(wanted: TextFilter, within: Within) -> dict[str, Any]:
    return {
        "user": None if wanted.user_id is None else user_digest(wanted.user_id),
        "owner": None if wanted.owner is None else wanted.owner.id,
        "ids": None if wanted.ids is None else list(wanted.ids),
        "within": None if within is None else [each or b"" for each in within],
    }
