"""Reads the rows that a user's erasure would delete, for an access request.

The rows are found with the plans of the tier registry, so a new table is exported as soon as it is
erased.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import cache
from typing import Any, Final

import msgspec

from erasure.removal import without_empty_graph
from erasure.tier_registry import TABLE_TIERS
from storage.model import ID_BYTES, id_text
from storage.postgres.pool import Tx
from storage.postgres.queries import Query
from storage.rows.deletion import scopes, user_scopes
from storage.rows.deletion.scopes import Bounds
from storage.table_registry import TableTier
from storage.user_scope import UserScope

PAGE: Final = 500
INDEXED: Final = frozenset({"vector", "q8", "words", "body", "sig", "wire", "normalized_content"})
"""Columns that repeat a text in a form for searches or for peers."""
SHARED: Final = ("agg.", "pg.recall_log")
"""Tiers in which an erasure also deletes others' records, because they refer to the user's."""
_DELETE: Final = re.compile(
    r"DELETE FROM (?P<table>\w+)(?: (?P<alias>[a-z]))?(?:\s+USING (?P<using>.*?))?"
    r"\s+WHERE (?P<where>.*?)(?:\s+RETURNING|\Z)",
    re.DOTALL,
)
_BYTES: Final = re.compile(r"\\x((?:[0-9a-f]{2})*)")


async def planned(tx: Tx, user: UserScope) -> list[tuple[TableTier, list[str]]]:
    """The ids of the user's records, in pages by tier."""
    await user_scopes.use_indexes(tx)
    ids = [row.id for row in await user_scopes.memories(tx, user)]
    bounds = Bounds.of(user, "export", 1, ids)
    return [
        (tier, [rid for rid, _ in page])
        for tier in await without_empty_graph(tx, bounds, TABLE_TIERS)
        async for page in scopes.select_records(
            tx, tier.plan_for(user), bounds, PAGE, tier.constants
        )
    ]


async def read(tx: Tx, tier: TableTier, rids: Sequence[str], user_id: str) -> list[dict[str, Any]]:
    """The columns that are set, of each record that still exists and is the user's own."""
    found = []
    for text, binary in await tx.fetch(_select(tier.remove), rids=list(rids)):
        row = msgspec.json.decode(text)
        if not tier.name.startswith(SHARED) or row["user_id"] == user_id:
            found.append(
                {
                    name: _readable(value) if name in binary else value
                    for name, value in row.items()
                    if value is not None and name not in INDEXED
                }
            )
    return found


@cache
def _select(remove: Query) -> Query:
    """The query for the rows that `remove` deletes: each as JSON, and its columns of bytes."""
    match = _DELETE.search(remove.text)
    if match is None:
        raise ValueError(f"{remove.name} is no DELETE with a condition")
    table = match["table"]
    alias = match["alias"] or match["table"]
    using = f", {match['using']}" if match["using"] else ""
    binary = (
        "ARRAY(SELECT attname::text FROM pg_attribute JOIN pg_type t ON t.oid = atttypid "  # noqa: S608
        f"WHERE attrelid = '{table}'::regclass AND (t.typcategory IN ('A', 'U')) "
        "AND t.typname NOT LIKE 'json%' AND t.typname <> '_text')"
    )
    text = f"SELECT row_to_json({alias})::text, {binary} FROM {table} {alias}{using} WHERE "  # noqa: S608
    return Query(f"read_{table}", text + match["where"], remove.params)


def _readable(value: Any) -> Any:
    """Bytes as the API writes them: an id like a UUID, anything else in hex."""
    if isinstance(value, list):
        return [*map(_readable, value)]
    match = _BYTES.fullmatch(value) if isinstance(value, str) else None
    if match is None:
        return value
    return id_text(bytes.fromhex(match[1])) if len(match[1]) == 2 * ID_BYTES else match[1]
