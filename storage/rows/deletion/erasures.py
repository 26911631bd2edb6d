"""Rows of the erasure tables: erasures, their requests, recipients and signed documents.

Functions work inside their caller's transaction. The phases of an erasure are in `erasure/`.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import msgspec

from storage.model import AgentId, Handle, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.deletion import user_scopes
from storage.rows.deletion.packed_envelopes import pack, unpack
from storage.rows.deletion.scopes import Bounds
from storage.user_scope import UserScope

SQL = load("erasures")


@dataclass(frozen=True, slots=True)
class ErasureRow:
    """An erasure with the present state of its scope; `config` is fixed at the start."""

    erasure_id: str
    scope_id: int
    epoch: int
    role: str  # `origin` if this node started it, else `peer`
    state: str
    basis: str  # legal basis
    request_digest: bytes | None
    requester: str | None
    requested_by: str | None
    requested_at: datetime
    due_by: datetime
    started_at: datetime
    completed_at: datetime | None
    config: Mapping[str, Any]
    verification: Mapping[str, Any] | None
    tiers: Mapping[str, Any] | None  # results by table, cache or file
    plan_root: bytes | None  # Merkle root of the records to remove
    removal_root: bytes | None  # Merkle root of the records removed
    intent_seq: int  # number of its first entry in the ledger, the append-only audit log
    notice_sha256: bytes | None
    sealed_name: bytes | None  # the scope's name, encrypted
    name_until: datetime | None
    kind: str
    ext_id: bytes | None  # id of the agent, project or set
    handle: Handle
    name_handle: Handle | None  # keyed hash of the scope's name
    open_epoch: int | None
    closed_epoch: int
    user: UserScope | None = None  # None for other scopes, and when only the handle is left


class ErasureState(msgspec.Struct, frozen=True):
    """The state of an erasure, and whether this node started it."""

    erasure_id: str
    state: str
    role: str


class ErasureIntent(msgspec.Struct, frozen=True):
    """The columns of a new erasure."""

    erasure_id: str
    scope_id: int
    epoch: int
    role: str
    basis: str
    requested_at: datetime
    due_by: datetime
    started_at: datetime
    config: Mapping[str, Any]
    intent_seq: int
    request_digest: bytes | None = None
    requester: str | None = None
    requested_by: str | None = None
    notice_sha256: bytes | None = None
    sealed_name: bytes | None = None  # see `keyring.seal_name`
    name_until: datetime | None = None  # retention deletes the name after it


class RecipientRow(msgspec.Struct, frozen=True):
    """A node that an erasure is sent to, and its answer."""

    node_id: NodeId
    status: str
    source: str  # the reason for notifying it
    receipt_sha256: bytes | None
    settled_at: datetime | None


class DocumentRow(msgspec.Struct, frozen=True):
    """A signed document; `sha256` is the digest of its payload."""

    sha256: bytes
    doc: str  # its kind, such as `certificate`
    node_id: NodeId
    n: int  # counts the documents of one kind and node
    envelope: bytes
    ledger_seq: int | None


async def insert(tx: Tx, intent: ErasureIntent) -> bool:
    """Insert an erasure in the state `intended` (committed, not yet run); False when it exists."""
    stored = await tx.fetchval(
        SQL.insert_erasure,
        erasure_id=intent.erasure_id,
        scope_id=intent.scope_id,
        epoch=intent.epoch,
        role=intent.role,
        basis=intent.basis,
        request_digest=intent.request_digest,
        requester=intent.requester,
        requested_by=intent.requested_by,
        requested_at=intent.requested_at,
        due_by=intent.due_by,
        started_at=intent.started_at,
        config=json.dumps(dict(intent.config)),
        intent_seq=intent.intent_seq,
        notice_sha256=intent.notice_sha256,
        sealed_name=intent.sealed_name,
        name_until=intent.name_until,
    )
    return stored is not None


async def get(tx: Tx, erasure_id: str) -> ErasureRow | None:
    """One erasure."""
    row = await tx.fetchrow(SQL.by_id, erasure_id=erasure_id)
    if row is None:
        return None
    fields = dict(row)
    for name in ("config", "verification", "tiers"):
        fields[name] = json.loads(fields[name]) if fields[name] is not None else None
    user = user_scopes.stored_scope(*map(fields.pop, ("owner_kind", "owner_id", "user_digest")))
    return ErasureRow(**fields, user=user)


async def is_newest(tx: Tx, row: ErasureRow) -> bool:
    """Whether the scope has no open epoch and no row that is newer than the erasure.

    Peers that reopened the scope may have sent rows of the next epoch before this node opened it.
    """
    if row.kind == "user":
        return row.open_epoch is None
    if row.open_epoch is not None or row.closed_epoch != row.epoch:
        return False
    raw_id = row.ext_id
    by_agent = row.kind == "agent"
    newer = await tx.fetchval(
        SQL.newer_rows,
        agent=raw_id if by_agent else None,
        project=None if by_agent else raw_id,
        epoch=row.epoch,
    )
    return not newer


async def old_ids(
    tx: Tx, agent: AgentId | None, project: ProjectId | None, epoch: int
) -> list[MemoryId] | None:
    """Memories of a scope up to an epoch, or None when no newer ones exist."""
    if not await tx.fetchval(SQL.newer_rows, agent=agent, project=project, epoch=epoch):
        return None
    rows = await tx.fetch(SQL.old_ids, agent=agent, project=project, epoch=epoch)
    return [row["id"] for row in rows]


async def lock(tx: Tx, erasure_id: str) -> ErasureRow | None:
    """One erasure, locked with its recipients until commit."""
    if await tx.fetchval(SQL.lock_erasure, erasure_id=erasure_id) is None:
        return None
    return await get(tx, erasure_id)


async def of_group(tx: Tx, group: str) -> list[str]:
    """The ids of the erasures that answer one person's request, oldest first."""
    return [row["erasure_id"] for row in await tx.fetch(SQL.of_group, group=group)]


async def page(
    tx: Tx,
    *,
    handle: Handle | None,
    state: str | None,
    before: tuple[datetime, str] | None,
    limit: int,
    within: bool = True,
) -> list[Record]:
    """Erasures with the kind of their scope and its encrypted name, newest first.

    `within` adds those of the selections and users in the scope of `handle`.
    """
    return await tx.fetch(
        SQL.page,
        handle=handle,
        within=within,
        state=state,
        before_at=before[0] if before else None,
        before_id=before[1] if before else None,
        limit=limit,
    )


async def open_ids(tx: Tx) -> list[tuple[str, str, str]]:
    """(id, role, state) of erasures that still run or wait for receipts, oldest first."""
    rows = await tx.fetch(SQL.open_ids)
    return [(row["erasure_id"], row["role"], row["state"]) for row in rows]


async def open_of_scopes(tx: Tx, handles: Sequence[Handle]) -> list[str]:
    """The ids of these scopes' erasures that still run or wait for receipts, oldest first."""
    return [row["erasure_id"] for row in await tx.fetch(SQL.open_of_scopes, handles=list(handles))]


async def counts(tx: Tx) -> list[tuple[str, int, datetime | None]]:
    """(state, number of erasures, start of the oldest that still runs or waits for receipts)."""
    return [(row["state"], row["n"], row["open_since"]) for row in await tx.fetch(SQL.counts)]


async def overdue(tx: Tx, now: datetime, limit: int) -> list[tuple[str, datetime, int]]:
    """(id, due date, nodes without an answer) of erasures that are overdue."""
    rows = await tx.fetch(SQL.overdue, now=now, limit=limit)
    return [(row["erasure_id"], row["due_by"], row["waiting"]) for row in rows]


async def awaiting_nodes(
    tx: Tx, nodes: Sequence[NodeId], limit: int
) -> list[tuple[NodeId, int, datetime]]:
    """(node, erasures that wait for its receipt, time of the oldest) for those of `nodes`."""
    rows = await tx.fetch(SQL.awaiting_nodes, nodes=list(nodes), limit=limit)
    return [(row["node_id"], row["erasures"], row["since"]) for row in rows]


async def unknown_fences(tx: Tx) -> list[tuple[str, int, int, Handle]]:
    """(id, scope, epoch, handle) of erasures that have a fence here, but no row."""
    rows = await tx.fetch(SQL.unknown_fences)
    return [(r["erasure_id"], r["scope_id"], r["epoch_floor"], r["handle"]) for r in rows]


async def with_unplanned(tx: Tx) -> list[str]:
    """Certified erasures of a set of memories, one of which still has a row.

    Only memories with a tombstone and without a legal hold count.
    """
    return [row["erasure_id"] for row in await tx.fetch(SQL.with_unplanned)]


async def lost(tx: Tx) -> list[tuple[str, int, int, Handle]]:
    """As `unknown_fences`, for erasures that are recorded only in the ledger, oldest first."""
    rows = await tx.fetch(SQL.lost)
    return [(r["erasure_id"], r["scope_id"], r["epoch"], r["handle"]) for r in rows]


async def repeated(tx: Tx) -> list[tuple[str, str]]:
    """(id, state) of erasures repeated without a notice after a restore, oldest first."""
    return [(row["erasure_id"], row["state"]) for row in await tx.fetch(SQL.repeated)]


async def known_ids(tx: Tx, ids: Sequence[str]) -> set[str]:
    """Those of `ids` that exist."""
    return {row["erasure_id"] for row in await tx.fetch(SQL.known_ids, ids=list(ids))}


async def newest_of_scope(tx: Tx, scope_id: int, epoch: int) -> ErasureState | None:
    """The newest erasure of a scope up to `epoch`."""
    row = await tx.fetchrow(SQL.newest_of_scope, scope_id=scope_id, epoch=epoch)
    return ErasureState(**dict(row)) if row else None


async def set_state(tx: Tx, erasure_id: str, state: str) -> None:
    """Set the state; a step back raises ConstraintViolated."""
    await tx.execute(SQL.set_state, erasure_id=erasure_id, state=state)


async def set_graph(tx: Tx, erasure_id: str, graph: str) -> None:
    """Record how the scope was removed from the hot graph, the HNSW index in memory."""
    await tx.execute(SQL.set_graph, erasure_id=erasure_id, graph=graph)


async def set_verified(
    tx: Tx,
    erasure_id: str,
    *,
    completed_at: datetime,
    verification: Mapping[str, Any],
    tiers: Mapping[str, Any],
    plan_root: bytes,
    removal_root: bytes,
) -> None:
    """Store everything that the certificate states, and the state `verified`."""
    await tx.execute(
        SQL.set_verified,
        erasure_id=erasure_id,
        completed_at=completed_at,
        verification=json.dumps(dict(verification)),
        tiers=json.dumps(dict(tiers)),
        plan_root=plan_root,
        removal_root=removal_root,
    )


async def set_counted(tx: Tx, erasure_id: str, nodes: Iterable[NodeId]) -> None:
    """Store the recipients that the certificate counts."""
    counted = json.dumps(sorted(node.hex() for node in nodes))
    await tx.execute(SQL.set_counted, erasure_id=erasure_id, counted=counted)


async def add_late_removal(tx: Tx, erasure_id: str, removal: Mapping[str, Any]) -> None:
    """Append a removal after the verification to the list `late_removals` in `tiers`."""
    await tx.execute(SQL.add_late_removal, erasure_id=erasure_id, removal=json.dumps([removal]))


async def set_notice(tx: Tx, erasure_id: str, sha256: bytes) -> None:
    """Store the digest of the first notice that a peer sent."""
    await tx.execute(SQL.set_notice, erasure_id=erasure_id, sha256=sha256)


async def claim_request(tx: Tx, request_hmac: bytes, erasure_id: str) -> str:
    """Bind a request id to an erasure unless it is bound already; returns its erasure."""
    await tx.execute(SQL.insert_request, request_hmac=request_hmac, erasure_id=erasure_id)
    return str(await tx.fetchval(SQL.request, request_hmac=request_hmac))


async def request(tx: Tx, request_hmac: bytes) -> str | None:
    """The erasure that a request id is bound to."""
    found = await tx.fetchval(SQL.request, request_hmac=request_hmac)
    return str(found) if found is not None else None


async def scope_hold(tx: Tx, scope_id: int) -> int | None:
    """The id of the oldest open legal hold on a whole scope."""
    found = await tx.fetchval(SQL.scope_hold, scope_id=scope_id)
    return None if found is None else int(found)


async def add_recipients(tx: Tx, erasure_id: str, nodes: Mapping[NodeId, str]) -> list[NodeId]:
    """Add recipients, each with the reason for notifying it; returns the new ones."""
    new = []
    for node_id, source in sorted(nodes.items()):
        added = await tx.fetchval(
            SQL.insert_recipient, erasure_id=erasure_id, node_id=node_id, source=source
        )
        if added is not None:
            new.append(node_id)
    return new


async def settle_recipient(
    tx: Tx,
    erasure_id: str,
    node_id: NodeId,
    status: str,
    receipt_sha256: bytes | None,
    now: datetime,
) -> None:
    """Store the outcome at a recipient."""
    await tx.execute(
        SQL.settle_recipient,
        erasure_id=erasure_id,
        node_id=node_id,
        status=status,
        receipt_sha256=receipt_sha256,
        now=now,
    )


async def recipients(tx: Tx, erasure_id: str) -> list[RecipientRow]:
    """All recipients, by node id."""
    rows = await tx.fetch(SQL.recipients, erasure_id=erasure_id)
    return [RecipientRow(**dict(row)) for row in rows]


async def document_receivers(tx: Tx, erasure_id: str) -> list[NodeId]:
    """The recipients of an erasure that started here; at a peer, the origins of its notices."""
    return [row["node_id"] for row in await tx.fetch(SQL.document_receivers, erasure_id=erasure_id)]


async def unsettled_of_node(tx: Tx, node_id: NodeId) -> list[tuple[str, str]]:
    """(id, state) of this node's erasures that wait for an answer of one recipient."""
    rows = await tx.fetch(SQL.unsettled_of_node, node_id=node_id)
    return [(row["erasure_id"], row["state"]) for row in rows]


async def awaited_nodes(tx: Tx, nodes: Collection[NodeId]) -> list[NodeId]:
    """Those of `nodes` for whose answer an erasure of this node waits, by id."""
    return [row["node_id"] for row in await tx.fetch(SQL.awaited_nodes, nodes=list(nodes))]


async def add_document(tx: Tx, erasure_id: str, document: DocumentRow) -> bool:
    """Store a document; False when it or another under the same number exists."""
    stored = await tx.fetchval(
        SQL.insert_document,
        sha256=document.sha256,
        erasure_id=erasure_id,
        doc=document.doc,
        node_id=document.node_id,
        n=document.n,
        envelope=pack(document.envelope),
        ledger_seq=document.ledger_seq,
    )
    if stored is not None:
        tx.log_deletion("document", (erasure_id, document))
    return stored is not None


async def documents(tx: Tx, erasure_id: str) -> list[DocumentRow]:
    """All documents of an erasure."""
    rows = await tx.fetch(SQL.documents, erasure_id=erasure_id)
    unpacked: list[dict[str, Any]] = [dict(row, envelope=unpack(row["envelope"])) for row in rows]
    return [DocumentRow(**fields) for fields in unpacked]


async def projects_of(tx: Tx, bounds: Bounds) -> list[ProjectId]:
    """Projects whose members may have copies of the rows within `bounds`."""
    if bounds.user is not None:
        return await user_scopes.projects(tx, bounds.user)
    if bounds.project is not None:
        return [bounds.project]
    if bounds.agent is not None:
        rows = await tx.fetch(SQL.projects_of_agent, agent=bounds.agent)
    else:
        rows = await tx.fetch(SQL.projects_of_memories, ids=list(bounds.selected))
    return [row["project_id"] for row in rows]


async def recipient_nodes(
    tx: Tx, projects: Sequence[ProjectId], bounds: Bounds
) -> dict[NodeId, str]:
    """Nodes to notify, each with the reason: `member` of a project, else `holder` of a copy."""
    rows = await tx.fetch(
        SQL.recipient_nodes,
        projects=list(projects),
        agent=bounds.agent,
        project=bounds.project,
        selected=list(bounds.selected),
    )
    found: dict[NodeId, str] = {}
    for row in rows:
        if found.get(row["node_id"]) != "member":
            found[row["node_id"]] = row["source"]
    return found


async def allow_purging(tx: Tx) -> None:
    """Allow this transaction to delete rows of `deliveries`, the log of memories sent."""
    await tx.execute(SQL.allow_purging)


async def begin_removal(tx: Tx) -> None:
    """As `allow_purging` plus `holds.block_holds`; this transaction commits asynchronously.

    The next synchronous commit makes this one durable, too.
    """
    await tx.execute(SQL.begin_removal)


async def sample(tx: Tx, ids: Sequence[MemoryId]) -> list[Record]:
    """id, content of at most 500 characters, and vector of the given memories."""
    return await tx.fetch(SQL.sample, ids=list(ids))


async def with_only_documents(tx: Tx, node_id: NodeId) -> list[str]:
    """Erasures that have a certificate or receipt of this node, but no row; oldest first."""
    return [row["erasure_id"] for row in await tx.fetch(SQL.with_only_documents, node_id=node_id)]
