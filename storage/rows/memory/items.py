"""Rows of `memories` that are items of the key-value store; see `storage/items/values.py`.

An item belongs to an agent in one project, and to one user or none; each has its own keys. Its
namespace is a path of labels, stored as one text with dots between them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from storage.items.conditions import split
from storage.items.values import MAX_LABELS, MAX_NAMESPACE, namespace_text
from storage.model import AgentProfile, Hlc, Memory, MemoryId
from storage.postgres.pool import Database, Record, Tx
from storage.postgres.queries import load
from storage.rows.deletion.scopes import ExpectedEpoch
from storage.rows.memory.memories import from_row
from storage.rows.memory.new_memories import NewMemory, are_short, statement_arguments
from storage.text.terms import any_of

SQL = load("items")
ANY: Final = "*"
"""Wildcard for one label in a namespace pattern."""
_LAST: Final = "\U0010ffff" * (MAX_NAMESPACE + 1)
"""Sorts after all namespaces."""
WORD_SHARE: Final = 0.5
"""Weight of the words in a score; the rest is the cosine."""
CODE_SHARE, CODE_BOOST = 0.75, 3.0
"""The same for a query with a code, and the weight of a code among its words. Embeddings hardly
tell ZX-4471 from ZX-4417, so a short item with the wrong code is often the nearest."""


class FoundItem(msgspec.Struct, frozen=True):
    """The memory of an item; `score` is its match with the query, at most 1, None without one."""

    memory: Memory
    score: float | None = None


async def by_keys(
    tx: Tx, agent: AgentProfile, keys: Sequence[tuple[str, str]], now: datetime
) -> list[FoundItem]:
    """Items by namespace text and key, in no particular order."""
    rows = await tx.fetch(
        SQL.by_keys,
        namespaces=[namespace for namespace, _ in keys],
        keys=[key for _, key in keys],
        **_owner(agent, now),
    )
    return [FoundItem(from_row(row)) for row in rows]


async def search(
    tx: Tx,
    agent: AgentProfile,
    prefix: str,
    now: datetime,
    *,
    conditions: str | None,
    vector: NDArray[np.float32] | None,
    model: str,
    words: Sequence[Sequence[str]] = (),
    limit: int,
    offset: int,
) -> list[FoundItem]:
    """Items in a namespace and below that meet conditions of `storage/items/conditions.py`.

    With a unit vector, best match first by exact search; otherwise most recently changed first.
    `words` has the forms of each word of the query, the exact one first.
    """
    equal, others = split(conditions)
    given = {
        **_owner(agent, now),
        "first": prefix,
        "last": f"{prefix}/" if prefix else _LAST,  # "/" sorts directly after "."
        "prefix": f"{prefix}." if prefix else "",
        "equal": equal,
        "conditions": others,
        "limit": limit,
        "offset": offset,
    }
    if vector is None:
        rows = await tx.fetch(SQL.newest, **given)
    else:
        codes = [_is_code(forms[0]) for forms in words]
        rows = await tx.fetch(
            SQL.nearest,
            vector=vector,
            model=model,
            words=[any_of(forms) for forms in words],
            boosts=[CODE_BOOST if is_code else 1.0 for is_code in codes],
            word_share=CODE_SHARE if any(codes) else WORD_SHARE,
            **given,
        )
    return [_found(row) for row in rows]


async def lifetimes(
    tx: Tx, agent: AgentProfile, names: Sequence[str], now: datetime
) -> list[tuple[MemoryId, datetime, str | None]]:
    """The id, expiry and metadata of each item that expires, in exactly these namespaces."""
    rows = await tx.fetch(SQL.lifetimes, namespaces=[*names], **_owner(agent, now))
    return [(MemoryId(row["id"]), row["expires_at"], row["metadata"]) for row in rows]


async def namespaces(
    tx: Tx,
    agent: AgentProfile,
    now: datetime,
    *,
    prefix: Sequence[str],
    suffix: Sequence[str],
    depth: int | None,
    limit: int,
    offset: int,
) -> list[tuple[str, ...]]:
    """Sorted namespaces with these leading and trailing labels, cut to `depth`."""
    patterns = [f"^{_pattern(prefix)}(\\.|$)"] if prefix else []
    patterns += [f"(^|\\.){_pattern(suffix)}$"] if suffix else []
    rows = await tx.fetch(
        SQL.namespaces,
        patterns=patterns,
        depth=depth or MAX_LABELS,
        limit=limit,
        offset=offset,
        **_owner(agent, now),
    )
    return [tuple(row["labels"]) for row in rows]


async def extend(tx: Tx, ends: Mapping[MemoryId, datetime]) -> None:
    """Postpone the expiry of undeleted items to these times."""
    ids = sorted(ends)
    await tx.execute(SQL.extend, ids=ids, ends=[ends[each] for each in ids])


class NewValue(msgspec.Struct, frozen=True):
    """An item with its new value, the version that it replaces, and the fields that differ."""

    item: NewMemory
    replaced: Hlc
    changed: Sequence[str]


async def replace_autocommit(
    db: Database, model: str, values: Sequence[NewValue], expected: Collection[ExpectedEpoch]
) -> set[MemoryId]:
    """Store new values of private items in a transaction of their own; returns the stored ids.

    Leaves out items that have another version by now, were ever shared, or are under a legal
    hold. Stores nothing when a scope is not in its expected epoch. Raises as `Database.autocommit`.
    """
    given = [each.item for each in values]
    if are_short(given):
        arguments = statement_arguments(model, given, expected)
    else:
        arguments = await trio.to_thread.run_sync(statement_arguments, model, given, expected)
    del arguments["standing"], arguments["weights"]  # an item has no standing statements
    del arguments["marks"], arguments["seen"]  # an update brings no removed row back
    rows = await db.autocommit(
        SQL.replace,
        ids=[each.item.memory.id for each in values],
        versions=[each.replaced for each in values],
        changes=[json.dumps({"changed": each.changed}) for each in values],
        **arguments,
    )
    return {row["id"] for row in rows}


def _is_code(word: str) -> bool:
    return len(word) >= 3 and any(map(str.isdigit, word))


def _owner(agent: AgentProfile, now: datetime) -> dict[str, Any]:
    return {
        "agent_id": agent.id,
        "project_id": agent.project_id,
        "user_id": agent.user_id,
        "now": now,
    }


def _found(row: Record) -> FoundItem:
    score = row["score"]
    return FoundItem(from_row(row), None if score is None else float(score))


def _pattern(labels: Sequence[str]) -> str:
    """A regular expression of PostgreSQL for these labels."""
    namespace_text(labels)
    parts = ["[^.]+" if label == ANY else re.escape(label) for label in labels]
    return r"\.".join(parts)
