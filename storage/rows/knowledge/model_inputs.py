"""Reads the memories and claims that the language model may see."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

import msgspec

from storage.model import AgentId, Memory, MemoryId, ProjectId, Visibility
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.memory.memories import from_row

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
    """A claim about an entity, or a text that names it; only a claim has the last four fields."""

    memory: Memory
    entity_id: bytes
    entity: str
    aspect_id: bytes | None
    kind: str | None
    group_key: str | None
    claim_key: str | None


class KnownClaim(msgspec.Struct, frozen=True):
    """A current claim with the names of its slot."""

    memory: Memory
    entity: str
    aspect: str
    group_key: str
    claim_key: str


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


async def claims(tx: Tx, rule: Sendable, graph: int, entity: bytes | None) -> list[Statement]:
    """The current claims of an entity, or those since the graph's last summary; newest first."""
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
    return [
        KnownClaim(from_row(row), row["entity"], row["aspect"], row["group_key"], row["claim_key"])
        for row in rows
    ]


async def recent_statements(tx: Tx, rule: Sendable, graph: int, entities: int) -> list[Statement]:
    """Statements about the entities that changed last and those that share a word with them."""
    rows = await tx.fetch(SQL.recent_statements, graph=graph, limit=entities, **rule.arguments())
    return [*map(_statement, rows)]


async def due_graph(tx: Tx, rule: Sendable, before: datetime) -> DueGraph | None:
    """A changed graph of the agents that had no pass since `before`."""
    row = await tx.fetchrow(SQL.due_graph, agents=list(rule.agents), before=before)
    return None if row is None else DueGraph(**dict(row))


async def changed_entities(tx: Tx, graph: int, limit: int) -> list[bytes]:
    """Entities with several claims and no summary, or an outdated one; most mentioned first."""
    return [row["id"] for row in await tx.fetch(SQL.changed_entities, graph=graph, limit=limit)]


async def mark_dreamed(tx: Tx, graph: int, at: datetime) -> None:
    """Record the start of a finished pass."""
    await tx.execute(SQL.mark_dreamed, graph=graph, at=at)


def _statement(row: Record) -> Statement:
    slot = (row[name] for name in ("aspect_id", "claim_kind", "group_key", "claim_key"))
    return Statement(from_row(row), row["entity_id"], row["entity"], *slot)


async def has_users(tx: Tx, rule: Sendable) -> bool:
    """Whether an agent whose texts may be sent has an end user's private memory."""
    return bool(await tx.fetchval(SQL.has_users, agents=list(rule.agents)))
