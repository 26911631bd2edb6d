"""Reads the memories and claims that the language model may see."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Any, Final

import msgspec

from storage.model import AgentId, Memory, MemoryId, ProjectId, Visibility
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.memory.memories import from_row
from storage.text.calendar_dates import CalendarDate

SQL = load("model_inputs")
MAX_CLAIMS: Final = 100
KNOWN_ENTITIES: Final = 200
KNOWN_CLAIMS: Final = 1_000
"""The most entities and claims that `known_claims` reads."""


class Sendable(msgspec.Struct, frozen=True):
    """The settings by which the SQL function `sendable_rows` chooses."""

    agents: Sequence[AgentId]
    visibilities: Sequence[Visibility]
    now: datetime
    of_users: bool = False
    """Whether the private memories of end users may be sent too."""

    def arguments(self) -> dict[str, Any]:
        visibilities = [each.value for each in self.visibilities]
        visibilities += ["of users"] if self.of_users else []
        return {"agents": list(self.agents), "visibilities": visibilities, "now": self.now}


class Statement(msgspec.Struct, frozen=True):
    """A claim about an entity, or a text that names it; only a claim has a slot and dates."""

    memory: Memory
    said_at: datetime
    entity_id: bytes
    entity: str
    aspect_id: bytes | None
    kind: str | None
    group_key: str | None
    claim_key: str | None
    holds_from: CalendarDate | None
    holds_until: CalendarDate | None


class KnownClaim(msgspec.Struct, frozen=True):
    """A current claim with the names of its slot."""

    memory: Memory
    entity: str
    aspect: str
    group_key: str
    claim_key: str
    said_at: datetime
    holds_from: CalendarDate | None


class DueGraph(msgspec.Struct, frozen=True):
    """A graph that has changed since its last dreaming pass."""

    graph_id: int
    agent_id: AgentId
    project_id: ProjectId | None
    user_id: str | None


async def sendable(tx: Tx, rule: Sendable, ids: Sequence[MemoryId]) -> list[Memory]:
    """Those of the memories that may be sent, in the given order."""
    rows = await tx.fetch(SQL.sendable, ids=list(ids), **rule.arguments())
    found = {row["id"]: from_row(row) for row in rows}
    return [found[each] for each in dict.fromkeys(ids) if each in found]


async def turns_around(
    tx: Tx, rule: Sendable, new: Sequence[Memory], before: int, silence: timedelta
) -> list[Memory]:
    """The turns among and `before` the `new` ones of one session, and colleagues' turns among them.

    A colleague's turn is at most `silence` older than the first new one.
    """
    first = new[0]
    positions = [each.position or 0 for each in new]
    rows = await tx.fetch(
        SQL.turns_around,
        sequence=first.sequence,
        agent_id=first.agent_id,
        project_id=first.project_id,
        user_id=first.user_id,
        scope_label=first.scope_label,
        first_position=min(positions) - before,
        last_position=max(positions),
        since=min(each.created_at for each in new) - silence,
        until=max(each.created_at for each in new),
        limit=before * (len(new) + 1),
        **rule.arguments(),
    )
    return [*map(from_row, rows)]


async def facts_of_texts(tx: Tx, ids: Sequence[MemoryId]) -> list[tuple[MemoryId, str]]:
    """Each of these texts with each claim or assertion that quotes it, ended or deleted or not."""
    rows = await tx.fetch(SQL.facts_of_texts, ids=list(ids))
    return [(row["source_id"], row["content"]) for row in rows]


async def claims(tx: Tx, rule: Sendable, graph: int, entity: bytes) -> list[Statement]:
    """The current claims of an entity, the newest first."""
    rows = await tx.fetch(
        SQL.claims, graph=graph, entity=entity, limit=MAX_CLAIMS, **rule.arguments()
    )
    return [*map(_statement, rows)]


async def known_claims(
    tx: Tx,
    rule: Sendable,
    graphs: Sequence[int],
    *,
    like: Memory,
    metadata: str | None,
    text: str,
    user_entity: str,
) -> list[KnownClaim]:
    """The current claims with the owner and scope of `like`, and this metadata besides a role.

    Those about `user_entity` and about entities that the lower-case `text` names come first, and
    otherwise the newest.
    """
    rows = await tx.fetch(
        SQL.known_claims,
        graphs=list(graphs),
        agent_id=like.agent_id,
        project_id=like.project_id,
        user_id=like.user_id,
        scope_label=like.scope_label,
        metadata=metadata or "{}",
        text=text,
        user_entity=user_entity,
        entities=KNOWN_ENTITIES,
        limit=KNOWN_CLAIMS,
        **rule.arguments(),
    )
    fields = KnownClaim.__struct_fields__[1:]
    return [KnownClaim(from_row(row), *(row[name] for name in fields)) for row in rows]


async def recent_statements(
    tx: Tx, rule: Sendable, graph: int, limit: int, entity: bytes | None = None
) -> list[Statement]:
    """Statements about one entity or the last `limit`, and those that share a word with them."""
    rows = await tx.fetch(
        SQL.recent_statements, graph=graph, limit=limit, entity=entity, **rule.arguments()
    )
    return [*map(_statement, rows)]


async def due_graph(tx: Tx, rule: Sendable, before: datetime) -> DueGraph | None:
    """A changed graph of the agents that had no pass since `before`."""
    row = await tx.fetchrow(SQL.due_graph, agents=list(rule.agents), before=before)
    return None if row is None else DueGraph(**dict(row))


async def changed_entities(tx: Tx, rule: Sendable, graph: int, limit: int) -> dict[bytes, str]:
    """Entities whose claims have changed since their last dream, with a digest of the claims.

    They have several claims that may be sent. The most mentioned come first.
    """
    rows = await tx.fetch(SQL.changed_entities, graph=graph, limit=limit, **rule.arguments())
    return {row["id"]: row["digest"] for row in rows}


async def mark_entity_dreamed(tx: Tx, entity: bytes, digest: str) -> None:
    """Record which claims a dream has read."""
    await tx.execute(SQL.mark_entity_dreamed, id=entity, digest=digest)


async def mark_dreamed(tx: Tx, graph: int, at: datetime) -> None:
    """Record the start of a finished pass."""
    await tx.execute(SQL.mark_dreamed, graph=graph, at=at)


def _statement(row: Record) -> Statement:
    fields = {name: row[name] for name in Statement.__struct_fields__[1:] if name != "kind"}
    return Statement(from_row(row), kind=row["claim_kind"], **fields)


async def has_users(tx: Tx, rule: Sendable) -> bool:
    """Whether an agent whose texts may be sent has an end user's private memory."""
    return bool(await tx.fetchval(SQL.has_users, agents=list(rule.agents)))
