"""The ledger, an append-only Merkle log of erasures: head, entries, proofs, checks and forks.

Entries have keyed hashes, digests and ids of nodes, no names and no texts.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final

import trio
from pydantic import Field

from erasure import bundle, ledger_check, tree_heads
from erasure.log_entries import log_id
from erasure.offline.hashes import EMPTY_ROOT, consistency_path
from node.access.tokens import Permission
from node.api.inputs import Input, Nothing, clamped, described
from node.api.operation import Call, operation
from node.api.results import JsonObject, Result, Time
from node.api.route import DSSE, NDJSON, Reply, Route
from node.privacy.operations.erasures import READERS, ErasureId, check_access
from node.privacy.operations.results import SignedDocument
from storage.errors import InvalidInput, NotFound, StartRefused
from storage.model import iso_time
from storage.postgres.pool import Tx
from storage.rows.deletion import ledger
from storage.rows.deletion.ledger import EntryRow, ForkRow

PAGE: Final = 1_000
"""Maximum entries per response."""
EMPTY: Final = "the ledger is empty: this node has no erasures or holds yet"


@dataclass(slots=True, kw_only=True)
class LedgerPart(Input):
    """Entries of the ledger, from number `first` on."""

    first: Annotated[int, clamped(1, 1, 1 << 53)] = 1
    limit: Annotated[int, clamped(PAGE, 1, PAGE)] = PAGE


@dataclass(slots=True, kw_only=True)
class LedgerSizes(Input):
    """Two sizes of the ledger; `new` is the present one if it is not given."""

    old: Annotated[int, clamped(1, 1, 1 << 53)] = 1
    new: Annotated[int, clamped(0, 0, 1 << 53)] = 0


@dataclass(slots=True, kw_only=True)
class LogInput(Input):
    """The ledger of a node, by the key id of its signing key."""

    log_id: Annotated[str, Field(min_length=64, max_length=64), described(pattern="^[0-9a-f]{64}$")]


class ConsistencyProof(Result, rename={"old": "from", "new": "to"}):
    """A proof, as in RFC 9162, that the ledger only grew between two sizes."""

    old: int
    new: int
    path: list[str]


class Witness(Result):
    """A peer, and the size of the largest tree head that it cosigned."""

    node_id: str
    size: int


class Fork(Result):
    """Two signed tree heads of one ledger that contradict each other."""

    log_id: str
    size: int
    seen_at: Time
    settled_at: Time | None
    head: JsonObject
    rival: JsonObject


class ForksSettled(Result):
    """The number of settled forks."""

    settled: int


class LedgerReport(Result):
    """The result of a check of the whole ledger; `fault` is null if it is intact."""

    log_id: str
    size: int
    root: str
    fault: str | None
    witnesses: list[Witness]
    forks: list[Fork]


@operation(Permission.AUDIT, Route("GET", "/api/ledger/head", answers=(DSSE,)))
async def ledger_head(call: Call, given: Nothing) -> Reply[SignedDocument]:
    """The signed head of this node's ledger."""
    newest = await call.services.db.read(_newest)
    if newest is None:
        raise NotFound(EMPTY)
    return Reply(raw=newest.head, media_type=DSSE)


@operation(Permission.AUDIT, Route("GET", "/api/ledger/entries", answers=(NDJSON,)))
async def ledger_entries(call: Call, given: LedgerPart) -> Reply[JsonObject]:
    """A part of the ledger: a line with its start, then one entry a line."""
    return _as_lines(await call.services.db.read(bundle.read_part, given.first, given.limit))


@operation(READERS, Route("GET", "/api/erasures/{id}/log", answers=(NDJSON,)), reach="exact")
async def erasure_log(call: Call, given: ErasureId) -> Reply[JsonObject]:
    """The ledger from a certificate or earlier receipt on; it lists the erasure's documents."""
    await check_access(call, given.id)
    lines = await bundle.read_log(call.services.erasure, given.id)
    if lines is None:
        raise NotFound("this node has not issued a certificate yet")
    return _as_lines(lines)


@operation(Permission.AUDIT, Route("GET", "/api/ledger/consistency"))
async def ledger_growth(call: Call, given: LedgerSizes) -> ConsistencyProof:
    """The proof that the ledger only grew between two sizes."""
    leaves = await call.services.db.read(ledger.leaves, given.new or 1 << 53)
    if not leaves:
        raise NotFound(EMPTY)
    if given.new > len(leaves) or not given.old <= len(leaves):
        raise InvalidInput(f"old and new must be ascending sizes up to {len(leaves)}")
    path = await trio.to_thread.run_sync(consistency_path, leaves, given.old)
    return ConsistencyProof(given.old, len(leaves), [each.hex() for each in path])


@operation(Permission.AUDIT, Route("POST", "/api/ledger/check"), rate="admin", reads_only=True)
async def check_ledger(call: Call, given: Nothing) -> LedgerReport:
    """Compare every entry of the ledger with the one before, the file copy and the signed head."""
    context = call.services.erasure
    fault = None
    try:
        await ledger_check.check(context)
    except StartRefused as error:
        fault = str(error)
    end = await context.db.read(ledger.head)
    size, root = (end.size, end.root) if end else (0, EMPTY_ROOT)
    key = await trio.to_thread.run_sync(context.node.keys.ledger_key)
    witnesses = await context.db.read(ledger.witnesses)
    forks = await context.db.read(ledger.forks)
    return LedgerReport(
        log_id=log_id(key),
        size=size,
        root=root.hex(),
        fault=fault,
        witnesses=[Witness(node_id.hex(), signed) for node_id, signed in witnesses.items()],
        forks=[*map(_fork, forks)],
    )


@operation(Permission.AUDIT, Route("POST", "/api/ledger/settle"), rate="admin")
async def settle_fork(call: Call, given: LogInput) -> ForksSettled:
    """Accept a ledger that contradicts a signed head; the heads are kept as evidence."""
    return ForksSettled(
        await tree_heads.resolve_fork(call.services.erasure, bytes.fromhex(given.log_id))
    )


def _as_lines(entries: Sequence[bytes]) -> Reply[JsonObject]:
    """Lines of canonical JSON, the form in which entries are hashed."""
    return Reply(raw=b"".join(line + b"\n" for line in entries), media_type=NDJSON)


def _fork(row: ForkRow) -> Fork:
    return Fork(
        log_id=row.log_id.hex(),
        size=row.size,
        seen_at=iso_time(row.seen_at),
        settled_at=iso_time(row.settled_at),
        head=json.loads(row.head),
        rival=json.loads(row.rival),
    )


async def _newest(tx: Tx) -> EntryRow | None:
    end = await ledger.head(tx)
    return await ledger.entry(tx, end.size) if end else None
