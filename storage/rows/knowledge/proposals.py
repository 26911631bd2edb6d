"""Rows of `ontology_proposals`: pending and past changes to the knowledge graph."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from storage.model import MemoryId, Viewer, id_text
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.knowledge.graphs import Graphs
from storage.users import UserId

SQL = load("proposals")
PENDING: Final = "pending"
APPLIED: Final = "applied"
REJECTED: Final = "rejected"
FAILED: Final = "failed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """A proposed operation on the knowledge graph, with its reasons and its result.

    Payload, rationale and evidence are cleared when a memory that they may quote is deleted.
    """

    id: bytes
    operation: str
    status: str
    """`pending`, `applied`, `rejected` or `failed`; the last three are final."""
    payload: Mapping[str, Any]
    confidence: float
    """0 to 1."""
    rationale: str
    evidence: Sequence[Any]
    risk: str | None
    """Of applying the operation, such as `low` or `review_required`."""
    source_kind: str | None
    source_id: str | None
    source_path: str | None
    source_root: str | None
    """Like the other `source_*` fields, the caller's text on where the operation comes from."""
    created_by: str
    settled_by: str | None
    """Who applied or rejected it."""
    result: Mapping[str, Any] | None
    memory_ids: Sequence[MemoryId]
    """Memories whose text the payload may quote."""
    created_at: datetime
    updated_at: datetime


_SCALAR_FIELDS: Final = {
    "operations": "operation",
    "statuses": "status",
    "confidences": "confidence",
    "rationales": "rationale",
    "risks": "risk",
    "source_kinds": "source_kind",
    "source_ids": "source_id",
    "source_paths": "source_path",
    "source_roots": "source_root",
    "created_bys": "created_by",
    "settled_bys": "settled_by",
    "ids": "id",
}
_JSON_FIELDS: Final = {"payloads": "payload", "evidences": "evidence", "results": "result"}


async def add(tx: Tx, graph: int, given: Sequence[Proposal], now: datetime) -> None:
    """Insert proposals; their times are `now`."""
    await tx.execute(
        SQL.insert_proposals,
        graph=graph,
        now=now,
        memory_ids=[",".join(one.hex() for one in each.memory_ids) for each in given],
        **{
            name: [getattr(each, field) for each in given] for name, field in _SCALAR_FIELDS.items()
        },
        **{
            name: [_as_json(getattr(each, field)) for each in given]
            for name, field in _JSON_FIELDS.items()
        },
    )


async def by_id(tx: Tx, graphs: Graphs, proposal_id: bytes) -> Proposal | None:
    """A proposal."""
    return (await by_ids(tx, graphs, [proposal_id])).get(proposal_id)


async def by_ids(tx: Tx, graphs: Graphs, ids: Sequence[bytes]) -> dict[bytes, Proposal]:
    """The existing proposals with these ids."""
    rows = await tx.fetch(SQL.proposals_by_ids, ids=list(ids), **graphs.arguments)
    return {row["id"]: _from_row(row) for row in rows}


async def made_of(tx: Tx, graphs: Graphs, memory_id: MemoryId) -> list[Proposal]:
    """Proposals whose source is a memory."""
    rows = await tx.fetch(
        SQL.proposals_made_of, memory_id=memory_id, text=id_text(memory_id), graphs=graphs.ids
    )
    return [_from_row(row) for row in rows]


async def pending_from(tx: Tx, memory_id: MemoryId) -> list[Proposal]:
    """Pending proposals whose source is a memory."""
    return [_from_row(row) for row in await tx.fetch(SQL.pending_from, memory_id=memory_id)]


async def pending_entities(tx: Tx, graphs: Graphs) -> list[tuple[str, str]]:
    """Name and type of the entities that the newest pending proposals create."""
    return [(row[0], row[1]) for row in await tx.fetch(SQL.pending_entities, graphs=graphs.ids)]


async def page(
    tx: Tx,
    graphs: Graphs,
    *,
    status: str | None,
    operation: str | None,
    limit: int,
    offset: int,
) -> list[Proposal]:
    """Proposals, most recently changed first."""
    found = await page_with_graphs(
        tx, graphs.own, status=status, operation=operation, limit=limit, offset=offset
    )
    return [proposal for proposal, _ in found]


async def page_with_graphs(
    tx: Tx,
    graphs: Sequence[int],
    *,
    status: str | None,
    operation: str | None,
    limit: int,
    offset: int,
) -> list[tuple[Proposal, int]]:
    """As `page`, each with the id of its graph."""
    rows = await tx.fetch(
        SQL.proposals_page,
        graphs=graphs,
        status=status,
        operation=operation,
        limit=limit,
        offset=offset,
    )
    return [(_from_row(row), row["graph_id"]) for row in rows]


async def count(tx: Tx, graphs: Sequence[int], *, status: str | None, operation: str | None) -> int:
    """The number of proposals on all pages."""
    found = await tx.fetchval(
        SQL.count_proposals, graphs=graphs, status=status, operation=operation
    )
    return int(found)


async def graphs_of_users(tx: Tx, viewer: Viewer, status: str | None) -> dict[int, UserId]:
    """The graphs of all users of an agent that have proposals with this status, with their users.

    Users who are restricted or being erased are left out.
    """
    rows = await tx.fetch(
        SQL.graphs_of_users,
        agent_id=viewer.agent_id,
        project_id=viewer.project,
        projects=sorted(viewer.projects),
        confined=viewer.confined,
        status=status,
    )
    return {row["graph_id"]: row["user_id"] for row in rows}


async def settle(tx: Tx, proposal: Proposal, now: datetime) -> None:
    """Store status, result and memories of a proposal that was pending."""
    await tx.execute(
        SQL.settle_proposal,
        id=proposal.id,
        status=proposal.status,
        settled_by=proposal.settled_by,
        result=_as_json(proposal.result),
        memory_ids=list(proposal.memory_ids),
        now=now,
    )


def _as_json(value: object) -> str | None:
    return None if value is None else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _from_row(row: Record) -> Proposal:
    names = Proposal.__dataclass_fields__
    columns = {name: row[name] for name in names}
    for name in _JSON_FIELDS.values():
        columns[name] = None if columns[name] is None else json.loads(columns[name])
    return Proposal(**columns)
