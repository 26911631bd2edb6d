"""Rows of `memories` that are items of the key-value store; see `storage/items/values.py`.

An item belongs to an agent in one project, and to one user or none; each has its own keys. Its
namespace is a path of labels, stored as one text with dots between them.

A read takes an `AgentProfile` for the agent's own items, or a `Viewer` for the current ones among
all that the agent may read; see `storage/items/sharing.py`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from itertools import takewhile
from typing import Any, Final, TypeAlias

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from storage.items.conditions import split
from storage.items.values import MAX_LABELS, MAX_NAMESPACE, namespace_text
from storage.model import AgentId, AgentProfile, Hlc, Memory, MemoryId, NodeId, Viewer
from storage.postgres.pool import Database, Record, Tx
from storage.postgres.queries import Queries, load
from storage.rows.deletion.scopes import ExpectedEpoch
from storage.rows.memory.memories import from_row, viewer_arguments
from storage.rows.memory.new_memories import NewMemory, are_short, statement_arguments
from storage.text.terms import any_of

SQL = load("items")
SHARED_SQL = load("shared_items")
ANY: Final = "*"
"""Wildcard for one label in a namespace pattern."""
_LAST: Final = "\U0010ffff" * (MAX_NAMESPACE + 1)
"""Sorts after all namespaces."""
FEW: Final = 200
"""So many items are sorted faster than they are found among the newest ones."""
WORD_SHARE: Final = 0.5
"""Weight of the words in a score; the rest is the cosine."""
CODE_SHARE, CODE_BOOST = 0.75, 3.0
"""The same for a query with a code, and the weight of a code among its words. Embeddings hardly
tell ZX-4471 from ZX-4417, so a short item with the wrong code is often the nearest."""

Place: TypeAlias = tuple[str, str]
"""The namespace of an item as text, and its key."""
Reader: TypeAlias = AgentProfile | Viewer


class FoundItem(msgspec.Struct, frozen=True):
    """The memory of an item; `score` is its match with the query, at most 1, None without one."""

    memory: Memory
    score: float | None = None


async def by_keys(tx: Tx, reader: Reader, keys: Sequence[Place], now: datetime) -> list[FoundItem]:
    """Items by place, in no particular order. An agent's own include its shared deletions."""
    queries, whose = _source(reader, now)
    rows = await tx.fetch(queries.by_keys, **_places(keys), **whose)
    return [FoundItem(from_row(row)) for row in rows]


async def search(
    tx: Tx,
    reader: Reader,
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
    queries, whose = _source(reader, now)
    given = {
        **whose,
        **_range(prefix),
        "equal": equal,
        "conditions": others,
        "limit": limit,
        "offset": offset,
    }
    if vector is None:
        if queries is SQL:
            given["few"] = FEW
        rows = await tx.fetch(queries.newest, **given)
    else:
        codes = [_is_code(forms[0]) for forms in words]
        rows = await tx.fetch(
            queries.nearest,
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
    reader: Reader,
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
    queries, whose = _source(reader, now)
    if isinstance(reader, Viewer):  # it reads each item in the range, so the range is kept small
        whose |= _range(namespace_text([*takewhile(lambda label: label != ANY, prefix)]))
    rows = await tx.fetch(
        queries.namespaces,
        patterns=patterns,
        depth=depth or MAX_LABELS,
        limit=limit,
        offset=offset,
        **whose,
    )
    return [tuple(row["labels"]) for row in rows]


async def deletable(
    tx: Tx,
    agent: AgentProfile,
    places: Sequence[Place],
    now: datetime,
    limit: int,
    *,
    with_live: bool,
) -> list[MemoryId]:
    """The agent's items under these keys that a rule has deleted, and perhaps the live ones."""
    rows = await tx.fetch(
        SQL.deletable_by_keys,
        **_owner(agent, now),
        namespaces=[namespace for namespace, _ in places],
        keys=[key for _, key in places],
        with_live=with_live,
        limit=limit,
    )
    return [row["id"] for row in rows]


async def deletable_below(
    tx: Tx, agent: AgentProfile, prefix: str, now: datetime, limit: int
) -> list[MemoryId]:
    """The agent's items in a namespace and below: live ones, and those that a rule has deleted."""
    rows = await tx.fetch(SQL.deletable_below, **_owner(agent, now), **_range(prefix), limit=limit)
    return [row["id"] for row in rows]


async def extend(tx: Tx, ends: Mapping[MemoryId, datetime]) -> None:
    """Postpone the expiry of undeleted items to these times."""
    ids = sorted(ends)
    await tx.execute(SQL.extend, ids=ids, ends=[ends[each] for each in ids])
    tx.changes.marked.update(ids)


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


class Replaced(msgspec.Struct, frozen=True):
    """A shared item, and the agents that have put or deleted its key since."""

    id: MemoryId
    version: Hlc
    agent_id: AgentId
    later_writers: Sequence[AgentId]


async def replaced(tx: Tx, node_id: NodeId, places: Collection[Place]) -> list[Replaced]:
    """The shared items of a node that are not the newest in their place, of any project or user."""
    rows = await tx.fetch(SHARED_SQL.replaced, node_id=node_id, **_places([*places]))
    return [Replaced(*row) for row in rows]


async def contested_places(tx: Tx) -> list[Place]:
    """The places in which several agents have a global item."""
    return [(row["namespace"], row["key"]) for row in await tx.fetch(SHARED_SQL.places)]


async def expired_over_older(tx: Tx, node_id: NodeId, now: datetime, limit: int) -> list[Memory]:
    """The expired shared values of a node that still hide an older item."""
    rows = await tx.fetch(SHARED_SQL.expired_over_older, node_id=node_id, now=now, limit=limit)
    return [from_row(row) for row in rows]


def _source(reader: Reader, now: datetime) -> tuple[Queries, dict[str, Any]]:
    """The queries for a reader, and their parameters that say whose items count."""
    if isinstance(reader, Viewer):
        return SHARED_SQL, viewer_arguments(reader, now, superseded=False)
    return SQL, _owner(reader, now)


def _places(places: Sequence[Place]) -> dict[str, Any]:
    return {
        "namespaces": [namespace for namespace, _ in places],
        "keys": [key for _, key in places],
    }


def _range(prefix: str) -> dict[str, Any]:
    """The parameters for a namespace and those below it."""
    return {
        "first": prefix,
        "last": f"{prefix}/" if prefix else _LAST,  # "/" sorts directly after "."
        "prefix": f"{prefix}." if prefix else "",
    }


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
