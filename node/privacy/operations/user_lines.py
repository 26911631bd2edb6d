"""The JSON lines of a user's export: the memories, and the other rows that an erasure deletes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

from cachetools import FIFOCache

from erasure import user_records, users
from erasure.offline.glossary import TIERS
from node.api.results import JsonObject, Result, encode
from node.knowledge.exporting import by_memory
from node.memory.operations.exports import encode_export
from node.privacy import asks
from node.services import Services
from storage.errors import Conflict, InvalidInput
from storage.model import Memory, MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import related_rows
from storage.rows.memory import memories
from storage.rows.privacy import restrictions
from storage.rows.privacy.personal_texts import TextFilter, Within
from storage.table_registry import TableTier
from storage.user_scope import UserScope

MAX_PAGE_BYTES: Final = 4 * asks.ANSWER_BYTES
MAX_PLANS: Final = 4
"""Exports that can be under way at once. The plan of an abandoned one waits to be displaced."""

Plan: TypeAlias = list[tuple[TableTier, list[str]]]
"""The ids of a user's records, in pages."""


class UserRecord(Result):
    """A line of a user's export that is no live memory: a row of the tier `record`.

    In an export of several nodes, `fields` has the node's id as `stored_on`, and the record `node`
    names a node that was not read.
    """

    record: str
    what: str
    fields: JsonObject


async def memory_lines(services: Services, ids: Sequence[MemoryId]) -> bytes:
    """The lines for those of the memories that are live or restricted.

    They name their sources, so that a claim which is imported from them is forgotten with its text.
    """
    rows = await services.db.read(exportable, list(ids))
    if not rows:
        return b""
    found = await services.db.read(related_rows.of_memories, [row.id for row in rows], ["sources"])
    return await encode_export(services, rows, by_memory(found))


async def records_of(tx: Tx, tier: TableTier, rids: list[str], user_id: str) -> list[UserRecord]:
    if tier.name == "pg.memories":
        exported = {row.id.hex() for row in await exportable(tx, [*map(bytes.fromhex, rids)])}
        rids = [each for each in rids if each not in exported]
    found = await user_records.read(tx, tier, rids, user_id)
    return [UserRecord(tier.name, TIERS[tier.name], each) for each in found]


class RecordPlans:
    """Keeps the plan of an export between its asks, since finding the rows takes most of the time.

    A plan has only the ids of rows.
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
        lines = await self._read(plan, whose.user_id, start)
        if lines.next is not None:
            self._plans[key] = plan
        return lines

    async def _plan(self, whose: TextFilter, within: Within) -> Plan:
        db = self._services.db
        seen: set[tuple[str, str]] = set()
        plan = []
        for user in await db.read(_visible_scopes, whose, within):
            for tier, rids in await db.read(user_records.planned, user):
                plan.append((tier, [each for each in rids if (tier.name, each) not in seen]))
                seen.update((tier.name, each) for each in rids)
        return plan

    async def _read(self, plan: Plan, user_id: str, start: int) -> asks.Lines:
        data = bytearray()
        end = 0
        for tier, rids in plan:
            first, end = end, end + len(rids)
            if end <= start:
                continue
            waiting = rids[max(start - first, 0) :]
            count = len(waiting)
            page = await self._page(tier, waiting, user_id)
            while len(page) > MAX_PAGE_BYTES and count > 1:  # the records have long texts
                count //= 2
                page = await self._page(tier, waiting[:count], user_id)
            data += page
            if count < len(waiting) or len(data) >= asks.ANSWER_BYTES:
                return asks.Lines(bytes(data), end - len(waiting) + count)
        return asks.Lines(bytes(data))

    async def _page(self, tier: TableTier, rids: list[str], user_id: str) -> bytes:
        records = await self._services.db.read(records_of, tier, rids, user_id)
        for record in records:
            record.fields["stored_on"] = self._services.local.node_id.hex()
        return b"".join(encode(each) + b"\n" for each in records)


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
