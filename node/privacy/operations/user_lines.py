"""The JSON lines of a user's export: the memories, and the other rows that an erasure deletes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import batched
from typing import Final, TypeAlias

from cachetools import FIFOCache

from erasure import user_records, users
from erasure.offline.glossary import TIERS
from node.api.results import JsonObject, Result, encode
from node.knowledge.exporting import GraphReader, by_memory
from node.memory.operations.exports import (
    Whose,
    encode_by_ids,
    encode_ending,
    encode_export,
    plan_endings,
)
from node.memory.reads import EXPORT_PAGE
from node.privacy import asks
from node.services import Services
from storage.errors import Conflict, InvalidInput
from storage.model import Hlc, Memory, MemoryId, NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import related_rows
from storage.rows.memory import memories
from storage.rows.privacy import personal_texts, restrictions
from storage.rows.privacy.personal_texts import TextFilter, Within
from storage.table_registry import TableTier
from storage.user_scope import UserScope

MAX_PAGE_BYTES: Final = 4 * asks.ANSWER_BYTES
MAX_PLANS: Final = 4
"""Exports that can be under way at once. The plan of an abandoned one waits to be displaced."""

Read: TypeAlias = Callable[[int], Awaitable[tuple[bytes, int]]]
"""Makes lines from a step on; also returns the next step."""
Plan: TypeAlias = list[tuple[Read, int]]
"""The readers of a user's rows, each with its number of steps."""


class UserRecord(Result):
    """A line of a user's export that is no live memory: a row of the tier `record`.

    In an export of several nodes, `fields` has the node's id as `stored_on`, and the record `node`
    names a node that was not read.
    """

    record: str
    what: str
    fields: JsonObject


async def memory_lines(services: Services, ids: Sequence[MemoryId]) -> bytes:
    """The lines for those of the memories that are live or restricted, apart from the `_later`."""
    rows = await services.db.read(exportable, list(ids))
    later = await services.db.read(_later, rows, services.local.node_id)
    ids = [row.id for row in rows if row.id not in later]
    if not ids:
        return b""
    found = await services.db.read(related_rows.of_memories, ids, ["readings"])
    return await encode_export(services, [x for x in rows if x.id not in later], by_memory(found))


async def _later(tx: Tx, rows: Sequence[Memory], own: NodeId) -> set[MemoryId]:
    """The memories that come with the records.

    One that has a source must follow it, and one that has a history can be of any size. Of an
    agent that has a graph for the user, any may be the last, whose line takes the graph.
    """
    rows = [row for row in rows if row.origin_node == own]
    with_graph = {
        (agent_id, user_id)
        for agent_id, user_id in {(row.agent_id, row.user_id) for row in rows}
        if user_id is not None and await related_rows.graphs_of_user(tx, user_id, agent_id)
    }
    ids = [row.id for row in rows]
    found = {row.id for row in rows if (row.agent_id, row.user_id) in with_graph}
    return found | await related_rows.derived(tx, ids) | {*await related_rows.changed(tx, ids)}


async def records_of(tx: Tx, tier: TableTier, rids: list[str], user_id: str) -> list[UserRecord]:
    if tier.name == "pg.memories":
        exported = {row.id.hex() for row in await exportable(tx, [*map(bytes.fromhex, rids)])}
        rids = [each for each in rids if each not in exported]
    found = await user_records.read(tx, tier, rids, user_id)
    return [UserRecord(tier.name, TIERS[tier.name], each) for each in found]


class RecordPlans:
    """Keeps the plan of an export between its asks, since finding the rows takes most of the time.

    A plan has only the ids of rows. It begins with what `memory_lines` leaves out, and the graph.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._plans: FIFOCache[tuple[str, bytes], Plan] = FIFOCache(MAX_PLANS)

    async def lines(self, actor: str, whose: TextFilter, within: Within, start: int) -> asks.Lines:
        """The records from the one with the number `start` on. Raises Conflict."""
        if whose.user_id is None:
            raise InvalidInput("a user is required")
        owner = whose.owner or Scope(ScopeKind.AGENT, b"")
        key = actor, UserScope.of(owner, whose.user_id).id
        plan = self._plans.pop(key, None) if start else await self._plan(whose, within)
        if plan is None:
            raise Conflict("its part of the export was interrupted; export again")
        lines = await self._read(plan, start)
        if lines.next is not None:
            self._plans[key] = plan
        return lines

    async def _plan(self, whose: TextFilter, within: Within) -> Plan:
        db = self._services.db
        scopes = await db.read(_visible_scopes, whose, within)
        plan = await self._plan_import(whose, within, scopes)
        seen: set[tuple[str, str]] = set()
        for user in scopes:
            for tier, rids in await db.read(user_records.planned, user):
                read = partial(self._records, tier, whose)
                plan.append(_paged(read, [each for each in rids if (tier.name, each) not in seen]))
                seen.update((tier.name, each) for each in rids)
        return plan

    async def _plan_import(
        self, whose: TextFilter, within: Within, scopes: list[UserScope]
    ) -> Plan:
        """The lines that an import reads after those of `memory_lines`."""
        assert whose.user_id is not None
        db = self._services.db
        in_sight = {*await db.read(personal_texts.memory_ids, whose, within)}

        async def leaving(tx: Tx, ids: list[MemoryId]) -> list[Memory]:
            return await exportable(tx, [each for each in ids if each in in_sight])

        later: list[tuple[Hlc, MemoryId, Whose]] = []
        for page in batched(in_sight, EXPORT_PAGE, strict=False):
            rows = await db.read(exportable, [*page])
            ids = await db.read(_later, rows, self._services.local.node_id)
            later += [(x.first_hlc, x.id, (x.agent_id, x.user_id)) for x in rows if x.id in ids]
        later.sort()  # a source was written before what it has given
        graphs = {
            graph.id: graph
            for user in scopes
            for graph in await db.read(related_rows.graphs_of_user, whose.user_id, user.owner.id)
        }
        others, endings = plan_endings({one: of for _, one, of in later}, graphs.values())
        read = partial(encode_by_ids, self._services, leaving)
        plan = [_paged(read, page) for page in batched(others, EXPORT_PAGE, strict=False)]
        for last, of_owner in endings:
            reader = await db.read(GraphReader.open, of_owner, leaving)
            read_ending = partial(encode_ending, self._services, leaving, last, reader)
            plan.append((read_ending, 1 + reader.key_count))
        return plan

    async def _read(self, plan: Plan, start: int) -> asks.Lines:
        data = bytearray()
        end = 0
        for read, steps in plan:
            first, end = end, end + steps
            if end <= max(start, first):
                continue
            lines, next_step = await read(max(start - first, 0))
            data += lines
            if next_step < steps or len(data) >= asks.ANSWER_BYTES:
                return asks.Lines(bytes(data), first + next_step)
        return asks.Lines(bytes(data))

    async def _records(self, tier: TableTier, whose: TextFilter, rids: list[str]) -> bytes:
        assert whose.user_id is not None
        records = await self._services.db.read(records_of, tier, rids, whose.user_id)
        for record in records:
            record.fields["stored_on"] = self._services.local.node_id.hex()
        return b"".join(encode(each) + b"\n" for each in records)


def _paged[T](
    encode_all: Callable[[list[T]], Awaitable[bytes]], ids: Sequence[T]
) -> tuple[Read, int]:
    """An entry of a plan with a step for each id."""

    async def read(step: int) -> tuple[bytes, int]:
        count = len(ids) - step
        lines = await encode_all([*ids[step:]])
        while len(lines) > MAX_PAGE_BYTES and count > 1:  # the records have long texts
            count //= 2
            lines = await encode_all([*ids[step : step + count]])
        return lines, step + count

    return read, len(ids)


async def _visible_scopes(tx: Tx, whose: TextFilter, within: Within) -> list[UserScope]:
    """Scopes that together cover the user's rows in sight, and none that is out of sight."""
    assert whose.user_id is not None
    found = await users.owners(tx, whose.user_id)
    owner = whose.owner
    if owner is not None and owner.project_id is not None:
        is_visible = within is None or owner.id in within
        return [UserScope.of(owner, whose.user_id)] if is_visible else []
    hidden = {agent for agent, project in found if within is not None and project not in within}
    owners = set()
    for agent, project in found:
        if agent not in hidden and (owner is None or owner.id == agent):
            owners.add(Scope(ScopeKind.AGENT, agent))
        elif owner is None and project is not None and project in (within or ()):
            owners.add(Scope(ScopeKind.PROJECT, project))
    return [UserScope.of(each, whose.user_id) for each in sorted(owners, key=lambda one: one.id)]


async def exportable(tx: Tx, ids: list[MemoryId]) -> list[Memory]:
    erased = await tombstones.existing(tx, ids)
    restricted = await restrictions.among(tx, ids)
    return [
        row
        for row in await memories.by_ids(tx, ids)
        if row.id not in erased and (row.deleted_at is None or row.id in restricted)
    ]
