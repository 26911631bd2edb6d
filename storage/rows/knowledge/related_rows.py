"""Reads and stores the rows that `related.py` describes.

The statements for each kind of rows are `read_KIND` and `put_KIND`. None changes a row that exists.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple, get_args
from uuid import UUID

import msgspec
from msgspec import structs

from storage.model import AgentId, MemoryId, ProjectId, Viewer
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import Query, load
from storage.rows.deletion.removal_marks import OwnedId
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import graphs, hints
from storage.rows.knowledge.related import Related, Row
from storage.users import UserId

SQL = load("related_rows")
_ROWS: Final[Mapping[str, type[Row]]] = {
    each.name: get_args(each.type)[0] for each in structs.fields(Related)
}
_READ_WITH: Final = {"links": "link_events"}


class Owner(NamedTuple):
    """Whose rows they are."""

    agent_id: AgentId
    project_id: ProjectId | None
    user_id: UserId | None


class Graph(NamedTuple):
    """A row of `graphs`."""

    id: int
    owner: Owner
    epochs: Epochs


class Key(NamedTuple):
    """What selects one row of a graph, or a few that belong together."""

    kind: str
    id: bytes


async def graphs_of(tx: Tx, viewer: Viewer) -> list[Graph]:
    """The graphs that an agent may read, of each user that it sees; none that is empty."""
    rows = await tx.fetch(
        SQL.graphs_of, all_users=viewer.users.all_users, **graphs.viewer_arguments(viewer)
    )
    return [*map(_graph, rows)]


async def graphs_of_user(tx: Tx, user_id: UserId, owner_id: bytes) -> list[Graph]:
    """The graphs of a user with one agent, or in one project; none that is empty."""
    rows = await tx.fetch(SQL.graphs_of_user, user_id=user_id, owner_id=owner_id)
    return [*map(_graph, rows)]


def _graph(row: Record) -> Graph:
    owner = Owner(row["agent_id"], row["project_id"], row["user_id"])
    return Graph(row["graph_id"], owner, Epochs(row["agent_epoch"], row["project_epoch"]))


async def keys(tx: Tx, graph: int) -> list[Key]:
    """The keys of all rows of a graph, in the order in which an import needs the rows."""
    return [Key(*row) for row in await tx.fetch(SQL.keys, graph=graph)]


async def begun_at(tx: Tx, graph: int) -> datetime | None:
    """The time of a graph's oldest entity or operation; None if it has neither."""
    at: datetime | None = await tx.fetchval(SQL.begun_at, graph=graph)
    return at


async def of_memories(tx: Tx, ids: Sequence[MemoryId], kinds: Iterable[str]) -> Related:
    """The rows of these kinds that belong to memories."""
    return Related(**{kind: await _read(tx, kind, ids) for kind in kinds})


async def of_graph(tx: Tx, graph: int, wanted: Sequence[Key]) -> Related:
    """The rows with these keys, and the entities, aspects and links that they refer to."""
    by_kind = defaultdict(list)
    for key in wanted:
        by_kind[key.kind].append(key.id)
    found = Related()
    asked = {UUID(bytes=x.id) for x in wanted if x.kind in ("entities", "aspects", "links")}
    while by_kind:
        new = Related()
        for kind, ids in by_kind.items():
            for each in filter(None, (kind, _READ_WITH.get(kind))):
                setattr(new, each, await _read(tx, each, ids, graph=graph))
        found.add(new)
        missing = {each for row in new.rows() for each in row.parents() if each} - asked
        asked |= missing
        by_kind.clear()
        if missing:
            for kind, one in await tx.fetch(SQL.parents, graph=graph, ids=_raw(missing)):
                by_kind[kind].append(one)
    return found


async def _read(tx: Tx, kind: str, ids: Sequence[bytes], **others: int) -> list[Any]:
    query: Query = getattr(SQL, f"read_{kind}")
    given = {name: value for name, value in others.items() if name in query.params}
    row_type = _ROWS[kind]
    rows = await tx.fetch(query, ids=list(ids), **given)
    if not rows:
        return []
    names = row_type.__struct_fields__
    columns = [_from_column([row[name] for row in rows]) for name in names]
    return [
        row_type(**dict(zip(names, values, strict=True))) for values in zip(*columns, strict=True)
    ]


def _from_column(values: list[Any]) -> list[Any]:
    """The values of one column, with its ids as UUIDs."""
    kinds = {*map(type, values)}
    if bytes in kinds:
        return msgspec.convert(values, list[UUID | None])
    return [each and _from_column(each) for each in values] if list in kinds else values


def _to_column(value: object) -> object:
    """A list of ids becomes one text, since an array of arrays must be rectangular."""
    if isinstance(value, list):
        return ",".join(each.hex for each in value)
    return value.bytes if isinstance(value, UUID) else value


def _raw(ids: Iterable[UUID]) -> list[bytes]:
    return [each.bytes for each in ids]


async def derived(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of the memories that have a source."""
    return {row["memory_id"] for row in await tx.fetch(SQL.derived, ids=list(ids))}


async def dated_claims(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of the memories that are claims with `holds_from`."""
    return {row["id"] for row in await tx.fetch(SQL.dated_claims, ids=list(ids))}


async def changed(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """Those of the memories whose history has more than their creation."""
    return [row["id"] for row in await tx.fetch(SQL.changed, ids=list(ids))]


async def has_event(tx: Tx, memory_id: MemoryId, at: datetime) -> bool:
    """Whether the history of a memory has an event of that time."""
    return bool(await tx.fetchval(SQL.has_event, id=memory_id, at=at))


class Found(NamedTuple):
    """A stored memory."""

    id: UUID
    is_global: bool
    superseded_by: MemoryId | None


async def find_memories(
    tx: Tx, owner: Owner, ids: Collection[UUID], *, in_any_state: bool
) -> dict[UUID, Found]:
    """The owner's memories that have or had these ids. Those with a tombstone are left out.

    They cannot be purged until the commit. `in_any_state` includes deleted ones, and those
    in other projects.
    """
    rows = await tx.fetch(
        SQL.find_memories, ids=_raw(ids), in_any_state=in_any_state, **owner._asdict()
    )
    return {UUID(bytes=name): Found(UUID(bytes=one), *state) for name, one, *state in rows}


async def find_borrowed(tx: Tx, owner: Owner, ids: Collection[UUID]) -> dict[UUID, UUID | None]:
    """The memories that have or had these ids; None unless one is of the user in the project."""
    rows = await tx.fetch(
        SQL.find_borrowed, ids=_raw(ids), user_id=owner.user_id, project_id=owner.project_id
    )
    return {UUID(bytes=name): one and UUID(bytes=one) for name, one in rows}


async def follow_borrowed(tx: Tx, copies: Mapping[MemoryId, MemoryId]) -> None:
    """Make users' copies the sources of what colleagues have derived from their originals."""
    await tx.execute(SQL.follow_borrowed, originals=[*copies], copies=[*copies.values()])


async def find_rows(tx: Tx, own: Sequence[int], ids: Collection[UUID]) -> set[UUID]:
    """Those of the ids that a row of these graphs has, other than a claim or an assertion."""
    return {UUID(bytes=one) for (one,) in await tx.fetch(SQL.find_rows, graphs=own, ids=_raw(ids))}


async def owned_entities(tx: Tx, ids: Sequence[bytes]) -> list[OwnedId]:
    """Entities with their agents."""
    return [OwnedId(*row) for row in await tx.fetch(SQL.owned_entities, ids=list(ids))]


async def owned_in_graphs(tx: Tx, ids: Sequence[int]) -> list[OwnedId]:
    """The entities and proposals of graphs, with their agents."""
    return [OwnedId(*row) for row in await tx.fetch(SQL.owned_in_graphs, graphs=ids)]


async def are_archived(tx: Tx, ids: Collection[bytes]) -> dict[bytes, bool]:
    """For those that are stored entities, aspects or links, whether an operation archived them."""
    return {row[0]: row[1] for row in await tx.fetch(SQL.are_archived, ids=list(ids))}


async def removed_importers(tx: Tx, user_id: UserId | None) -> list[Owner]:
    """The owners of a user's graphs that have imported lines, and whose agents were removed."""
    rows = await tx.fetch(SQL.removed_importers, user_id=user_id)
    return [Owner(row["agent_id"], row["project_id"], user_id) for row in rows]


async def find_equal(tx: Tx, own: Sequence[int], kind: str, rows: Sequence[Any]) -> dict[int, UUID]:
    """By position, the stored entity or aspect with the same name, or link with the same ends."""
    query: Query = getattr(SQL, f"equal_{kind}")
    found = await tx.fetch(query, **_columns(query, rows, graphs=own)) if rows else ()
    return {number - 1: UUID(bytes=one) for number, one in found}


def _columns(query: Query, rows: Sequence[Any], **others: Any) -> dict[str, Any]:
    return {
        name: others[name] if name in others else [_to_column(getattr(x, name)) for x in rows]
        for name in query.params
    }


async def put_history(tx: Tx, related: Related) -> dict[MemoryId, int]:
    """Store the events that are new; returns the bytes of their earlier texts by memory."""
    if not related.history:
        return {}
    await tx.execute(SQL.hide_arrivals, **_columns(SQL.hide_arrivals, related.history))
    rows = await tx.fetch(SQL.put_history, **_columns(SQL.put_history, related.history))
    return {row["memory_id"]: row["size"] for row in rows}


async def put(tx: Tx, graph: int | None, related: Related, now: datetime) -> int:
    """Store all rows but the history; returns the number of new ones. Readings need no graph."""
    count = 0
    for kind, rows in related.kinds().items():
        if kind == "hints":
            assert graph is not None
            for each in rows:
                await hints.replace(tx, graph, each.memory_id.bytes, each.hints)
        elif kind != "history":
            if kind == "link_events":
                await tx.execute(graphs.SQL.allow_purging)
            query: Query = getattr(SQL, f"put_{kind}")
            count += await tx.execute(query, **_columns(query, rows, graph=graph, now=now))
    return count
