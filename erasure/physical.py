"""Physical erasure: removes deleted bytes from database files, and records expired backups.

A certificate says that deleted rows are unreachable. Their bytes stay in tables, indexes, the
planner's statistics and the write-ahead log until these are rewritten. Each rewrite is recorded in
an addendum, a signed addition to the certificate or to a peer's receipt.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime, timedelta
from enum import Enum, auto
from functools import partial
from typing import Final

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import addenda, tier_registry, tree_heads
from erasure.addenda import LateChange
from erasure.certificates import read
from erasure.erasure_context import ErasureContext, State, StillRunning, reached
from erasure.offline.schema import SERVER_WAL, AddendumKind
from erasure.parts import Evidence
from storage.errors import Conflict, NotFound
from storage.postgres.database_errors import DatabaseError
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures
from storage.rows.maintenance import rewrite
from storage.rows.maintenance.rewrite import WalRetention
from storage.table_registry import EXEMPT

log = logging.getLogger(__name__)

TRANSACTION_WAIT_S: Final = 30
"""Seconds to wait for transactions, standbys and replication slots that still need old data."""
POLL_S: Final = 0.2
MAX_NAMED: Final = 5
"""Maximum number of them that an error names."""
PLAN_TABLES: Final = ("erasure_batches", "erasure_items")
"""The lists of records that running erasures delete."""
UNKNOWN_HOLDER: Final = "a transaction or standby that has gone since, or vacuum_defer_cleanup_age"
MAX_AT_ONCE: Final = 200
"""Number of newest erasures that one rewrite covers, besides the requested one."""
MAX_OWN_FILLER_BYTES: Final = 4 << 30
MAX_EXTERNAL_FILLER_BYTES: Final = 192 << 20
"""The most blank WAL that a rewrite writes to replace old segments, on each kind of server."""
EDGE_SEGMENTS: Final = 2
"""The blank segments that are written before and after those that replace old ones."""
FILE_CLOCK_S: Final = 0.02
"""How far the clock that dates files may lag behind that of the server."""
DENIED: Final = "42501"  # SQLSTATE of a missing privilege
UNSUPPORTED: Final = "0A000"  # SQLSTATE of a function that a managed server has turned off
STATISTICS: Final = "planner statistics of empty tables"
ALL_STATISTICS: Final = "planner statistics"
COPIES: Final = "copies of the write-ahead log"
REWRITTEN: Final = "files of the database were rewritten"
BACKUPS_CHANGED: Final = "the state of backups has changed"


class FilesKept(Conflict):
    """The database keeps old files."""

    code = "files_kept"


class _FileState(Enum):
    """What this node's documents of an erasure say about its database files."""

    CLEAN = auto()
    HAS_OLD_BYTES = auto()
    UNDOCUMENTED = auto()
    """A peer has deleted the rows, but signs its receipt only once it is asked for one. No document
    says that the files are clean, so a request to clean them rewrites them."""


async def clean(ctx: ErasureContext, erasure_id: str) -> int:
    """Rewrite the database files, and sign addenda that state which old bytes are now gone.

    The rewrite also covers those of the newest 200 erasures that have a certificate or receipt;
    each gets its addenda.

    Returns the number of addenda of the given erasure, 0 when nothing has changed. An erasure that
    removes more records meanwhile, as after the release of a legal hold, gets none. Tables are
    locked while they are rewritten. Inaccessible files of an external server are listed in
    `not_covered`. Raises NotFound, StillRunning, FilesKept.
    """
    others = await ctx.db.read(_others_with_old_bytes, ctx, erasure_id)
    return (await clean_all(ctx, [erasure_id, *others]))[0]


async def clean_all(ctx: ErasureContext, ids: Sequence[str]) -> list[int]:
    """`clean` for exactly these erasures, with one rewrite; returns their numbers of addenda."""
    removals = {one: await ctx.db.read(_removals, ctx, one) for one in ids}
    # Every erasure is read, so that one that is unknown or still running raises before the rewrite.
    states = [await ctx.db.read(_state_of_files, ctx, one) for one in ids]
    needs_rewrite = any(state is not _FileState.CLEAN for state in states)
    evidence: list[Evidence] = []
    not_covered = set(ctx.not_covered)
    if needs_rewrite:
        await _rewrite_tables(ctx, evidence, not_covered)
        await _renew_log(ctx, evidence, not_covered)
    evidence.append(_known_of_backups(ctx))
    change = LateChange(
        AddendumKind.PHYSICAL,
        REWRITTEN if needs_rewrite else BACKUPS_CHANGED,
        evidence=tuple(evidence),
        not_covered=tuple(not_covered),
    )
    key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
    signed = [
        await ctx.db.transact(_sign, ctx, erasure_id, removals_before, key, change)
        for erasure_id, removals_before in removals.items()
    ]
    for one, count in zip(removals, signed, strict=True):
        if count:
            await tree_heads.publish(ctx, one)  # the signed Merkle root of the erasure log
    return signed


def _known_of_backups(ctx: ErasureContext) -> Evidence:
    """What the node knows about backups; a declaration only if the operator has made one."""
    now = ctx.node.wall()
    window = ctx.settings.backup_window_ms
    if ctx.knows_no_backups():
        return Evidence("observation", "backups", now, "the node has made none")
    if window is None:
        return Evidence("observation", "backups", now, "not declared")
    days = timedelta(milliseconds=window) / timedelta(days=1)
    return Evidence("declaration", "backups", now, f"kept for {days:g} days")


async def _state_of_files(tx: Tx, ctx: ErasureContext, erasure_id: str) -> _FileState:
    """Read this node's newest certificate, receipt or addendum. Raises NotFound, StillRunning."""
    row = await erasures.get(tx, erasure_id)
    if row is None:
        raise NotFound("erasure not found")
    if not reached(row.state, State.CERTIFIED):
        raise StillRunning()
    # A chain is this node's certificate or receipt, followed by its addenda.
    chains = addenda.chains(ctx, row, await erasures.documents(tx, erasure_id))
    if not chains:
        return _FileState.UNDOCUMENTED
    if any(addenda.pending_after(chain).physical for chain in chains):
        return _FileState.HAS_OLD_BYTES
    return _FileState.CLEAN


async def _others_with_old_bytes(tx: Tx, ctx: ErasureContext, erasure_id: str) -> list[str]:
    """The newest other erasures whose documents name files with old bytes."""
    rows = await erasures.page(tx, handle=None, state=None, before=None, limit=MAX_AT_ONCE)
    ids = [row["erasure_id"] for row in rows if reached(row["state"], State.CERTIFIED)]
    others = [one for one in ids if one != erasure_id]
    return [
        one for one in others if await _state_of_files(tx, ctx, one) is _FileState.HAS_OLD_BYTES
    ]


async def _removals(tx: Tx, ctx: ErasureContext, erasure_id: str) -> int:
    """The number of this node's addenda that removed records."""
    return sum(
        bool(read(one.envelope).predicate["removed"])
        for one in await erasures.documents(tx, erasure_id)
        if one.doc == "addendum" and one.node_id == ctx.node.node_id
    )


async def _sign(
    tx: Tx,
    ctx: ErasureContext,
    erasure_id: str,
    removals: int,
    key: Ed25519PrivateKey,
    change: LateChange,
) -> int:
    """Sign the addenda, unless records were removed after `removals` were counted."""
    row = await erasures.lock(tx, erasure_id)
    if row is None or await _removals(tx, ctx, erasure_id) != removals:
        return 0
    return await addenda.add(tx, ctx, row, key, change)


def rewritten_tables() -> list[str]:
    """Every table that an erasure deletes from or changes."""
    tiers = (tier.table for tier in tier_registry.TABLE_TIERS)
    return sorted({*tiers, *EXEMPT, *PLAN_TABLES, "node_files"})


async def _rewrite_tables(
    ctx: ErasureContext, evidence: list[Evidence], not_covered: set[str]
) -> None:
    tables = rewritten_tables()

    async def vacuum() -> None:
        if (await ctx.db.read(rewrite.server)).version >= rewrite.CLEARS_STATISTICS:
            await ctx.db.transact(rewrite.clear_statistics, tables)
        else:
            not_covered.add(STATISTICS)
        log.info("the tables are rewritten; requests wait meanwhile")
        await rewrite.rewrite_tables(ctx.db, tables)

    if skipped := await _rewrite(ctx, tables, vacuum):
        names = "the tables" if skipped == tables else ", ".join(skipped)
        raise FilesKept(f"the role of the node may not rewrite {names}: grant it MAINTAIN")
    # The old statistics quote column values, and were deleted only now.
    catalog = [rewrite.STATISTICS_TABLE]
    if await _rewrite(ctx, catalog, partial(rewrite.rewrite_statistics, ctx.db), catalogs=True):
        not_covered.add(ALL_STATISTICS)
        catalog = []
    now = ctx.node.wall()
    evidence.append(Evidence("transactions", "xmin horizon", now, "none is older"))
    evidence.append(Evidence("vacuum full", ", ".join(sorted(tables + catalog)), now, "new files"))


async def _rewrite(
    ctx: ErasureContext,
    tables: Sequence[str],
    vacuum: Callable[[], Awaitable[None]],
    *,
    catalogs: bool = False,
) -> list[str]:
    """Run `vacuum` once nothing needs the rows deleted so far; returns the tables that it skipped.

    VACUUM FULL copies deleted rows that are newer than the xmin horizon into the new file. The
    horizon can move back, as when a standby reconnects, so the result is checked too.
    """
    xid = await ctx.db.read(rewrite.next_xid)
    holders = partial(ctx.db.read, rewrite.horizon_holders, xid, catalogs)
    await _await_release(holders)
    before = await ctx.db.read(rewrite.files, tables, xid)
    await vacuum()
    after = await ctx.db.read(rewrite.files, tables, xid)
    new = {name: file for name, file in after.items() if file.node != before[name].node}
    if not all(file.is_past for file in new.values()):
        raise _kept(await holders() or [UNKNOWN_HOLDER])
    return [name for name in tables if name not in new]


async def _await_release(holders: Callable[[], Awaitable[list[str]]]) -> None:
    """Wait until `holders` finds none. Raises FilesKept with their names."""
    deadline = trio.current_time() + TRANSACTION_WAIT_S
    while found := await holders():
        if trio.current_time() >= deadline:
            raise _kept(found)
        await trio.sleep(POLL_S)


def _kept(holders: Sequence[str]) -> FilesKept:
    more = f" and {len(holders) - MAX_NAMED} more" if len(holders) > MAX_NAMED else ""
    return FilesKept(
        "physical erasure is still pending: PostgreSQL keeps the deleted rows for "
        f"{'; '.join(holders[:MAX_NAMED])}{more}. End the transaction, or let the standby or slot "
        "catch up or drop it, then run `mnemesh erase physical` again"
    )


async def _renew_log(ctx: ErasureContext, evidence: list[Evidence], not_covered: set[str]) -> None:
    """Replace the old WAL segments, or else list the log as a place where bytes remain."""
    server = await ctx.db.read(rewrite.server)
    if server.archives or server.replicates:
        not_covered.add(COPIES)
    if not server.keeps:
        try:
            if since := await _replace_segments(ctx, server):
                value = f"all is newer than {since:%Y-%m-%dT%H:%M:%SZ}"
                evidence.append(Evidence("segments", "pg_wal", ctx.node.wall(), value))
                return
        except DatabaseError as error:
            if error.sqlstate not in (DENIED, UNSUPPORTED):
                raise
        if ctx.has_own_server:
            raise FilesKept("PostgreSQL is retaining old write-ahead log segments")
    not_covered.add(SERVER_WAL)


async def _replace_segments(ctx: ErasureContext, server: WalRetention) -> datetime | None:
    """Write blank segments until all are newer than the returned time; None if it takes too many.

    PostgreSQL reuses old segments, so that takes about as many bytes as the log has.
    """
    most_bytes = MAX_OWN_FILLER_BYTES if ctx.has_own_server else MAX_EXTERNAL_FILLER_BYTES
    most_segments = most_bytes // server.segment_bytes
    await rewrite.checkpoint(ctx.db)
    if await ctx.db.read(rewrite.log_bytes) // server.segment_bytes + EDGE_SEGMENTS > most_segments:
        return None
    log.info("the write-ahead log is renewed")
    await rewrite.renew_log(ctx.db, server.now)  # ends the segment with the newest old bytes
    since = (await ctx.db.read(rewrite.server)).now
    # The times of files have whole seconds, so segments of this second would count as old.
    await trio.sleep(1 - since.microsecond / 1e6 + FILE_CLOCK_S)
    for _ in range(most_segments - EDGE_SEGMENTS):
        if not await rewrite.renew_log(ctx.db, since):
            # The current segment may be a reused one, with old bytes after the new.
            await rewrite.renew_log(ctx.db, since)
            return since
    return None
