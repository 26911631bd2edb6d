"""How far an erasure has come, in a few words for a list.

The stored state does not say that: a `closed` erasure may still wait for files, backups or a node.
The words follow from the same comparison of documents as the verifier's summary. It checks no
signature and no ledger here, which keeps a page of erasures cheap.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec
import trio

from erasure import bundle
from erasure.erasure_context import ErasureContext, Role, State, reached
from erasure.issue import FINAL
from erasure.offline.crosscheck import Crosscheck
from erasure.offline.report import Outcome, PendingKind, Report
from erasure.offline.schema import RecipientStatus
from erasure.offline.summary import count_lost_nodes, counted, summarise
from storage.errors import NotFound
from storage.model import NodeId
from storage.rows.deletion import erasures
from storage.rows.deletion.erasures import DocumentRow, ErasureRow, RecipientRow

RUNNING: Final = "in progress"
DONE_HERE: Final = "done on this node"
"""On a peer, which does not get the receipts of the other peers."""
CONTRADICTORY: Final = "documents disagree"
MAX_NAMED: Final = 3
"""More nodes than these are only counted."""
RECEIVED: Final = frozenset({RecipientStatus.ACKED.value, RecipientStatus.NEVER_HAD.value})
"""Statuses of recipients (peers told to erase) that sent a receipt, their signed confirmation."""


class Progress(msgspec.Struct, frozen=True):
    """An `Outcome` or one of the states above, and what is left."""

    outcome: str
    left: list[str]
    requested_by: str | None


def is_confirmed(row: ErasureRow, recipients: Iterable[RecipientRow]) -> bool | None:
    """Whether this node has signed the certificate, and every recipient a receipt.

    It is None on a peer, which does not get the receipts of the other peers.
    """
    if row.role == Role.PEER:
        return None
    have_answered = all(each.status in RECEIVED for each in recipients)
    return have_answered and reached(row.state, State.CERTIFIED)


def are_confirmed(erasures_confirmed: Iterable[bool | None]) -> bool | None:
    """`is_confirmed` for several erasures together: one False decides, and otherwise one None."""
    values = set(erasures_confirmed)
    if False in values:
        return False
    return None if None in values else True


async def read_progress(
    ctx: ErasureContext, row: ErasureRow, name_of: Callable[[NodeId], str]
) -> Progress:
    """The progress of an erasure; on a peer, that of this node's part."""
    if not reached(row.state, State.CERTIFIED):
        obstacle = ctx.failures.get(row.erasure_id)
        return Progress(RUNNING, [obstacle or "deletion on this node"], row.requested_by)
    own = ctx.node.node_id
    stored = await ctx.db.read(erasures.documents, row.erasure_id)
    documents = await trio.to_thread.run_sync(_compare, stored, row, own)
    if documents is None:
        return Progress(Outcome.UNFINISHED.value, ["certificate of the requesting node"], None)
    requested_by = documents.certificate.predicate["request"].get("by")
    if documents.report.causes:
        return Progress(CONTRADICTORY, [], requested_by)
    if row.role == Role.PEER:
        left = [*_left_on_nodes(documents, name_of, own)]
        return Progress(Outcome.UNFINISHED.value if left else DONE_HERE, left, requested_by)
    recipients = await ctx.db.read(erasures.recipients, row.erasure_id)
    left = []
    if silent := [name_of(each.node_id) for each in recipients if each.status not in FINAL]:
        left.append(f"confirmation from {_listed(silent)}")
    left += _left_on_nodes(documents, name_of)
    if lost := count_lost_nodes(documents):
        left.append(f"disks of {counted(lost, 'lost node')}")
    return Progress(summarise(documents).outcome.value, left, requested_by)


async def read_outcome(ctx: ErasureContext, erasure_id: str) -> str:
    """Only the `outcome` of an erasure's progress. Raises NotFound."""
    row = await ctx.db.read(erasures.get, erasure_id)
    if row is None:
        raise NotFound("erasure not found")
    return (await read_progress(ctx, row, bytes.hex)).outcome


def _compare(stored: list[DocumentRow], row: ErasureRow, own: NodeId) -> Crosscheck | None:
    """The compared documents; None on a peer that has no certificate yet."""
    evidence = bundle.evidence_among(stored, row, own)
    certificates = evidence.pop("certificate")
    if not certificates:
        return None
    documents = Crosscheck(bundle.content_of(certificates[0]), Report())
    for of_kind in evidence.values():
        for each in of_kind:
            documents.add(bundle.content_of(each))
    documents.check()
    return documents


def _left_on_nodes(
    documents: Crosscheck, name_of: Callable[[NodeId], str], only: NodeId | None = None
) -> Iterator[str]:
    """Holds, files and backups on the nodes that have answered, or `only` on one."""
    held = documents.held if only is None else documents.held_by_peers.get(only.hex(), 0)
    if held:
        yield f"legal hold on {counted(held, 'record')}"
    for kind, words in (
        (PendingKind.PHYSICAL, "rewrite of files on"),
        (PendingKind.BACKUP, "backups of"),
    ):
        pending = [each for each in documents.report.pending if each.kind is kind]
        nodes = [bytes.fromhex(each.node_id) for each in pending if each.node_id]
        if names := [name_of(each) for each in nodes if only in (None, each)]:
            yield f"{words} {_listed(names)}"


def _listed(names: list[str]) -> str:
    return ", ".join(sorted(names)) if len(names) <= MAX_NAMED else counted(len(names), "node")
