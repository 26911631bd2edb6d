"""Restores a node from a backup, and catches up on deletions before it serves again.

A restored database lacks the deletions since the backup. So the first start exchanges and serves no
content (memories) until an up-to-date member of each project has sent its tombstones and fences
(signed erasure markers). Peers also return the lost end of its ledger, with its signed documents,
and what was erased since the backup is erased again. No peer knows which tokens were revoked.
"""

from __future__ import annotations

import logging
import secrets
import shutil
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
import trio

from erasure import driver, journal, ledger_check, ledger_copies, notices
from erasure.erasure_context import State, reached
from erasure.log_entries import LedgerKind
from gossip import service
from gossip.wire.hello import KEEPS_LEDGERS
from mnemesh.versions import is_older
from node.access.tokens import SECRET_BYTES
from node.admin.backup import (
    DUMP,
    FILES,
    BackupRefused,
    Manifest,
    ProgressCallback,
    copy_file,
    read_backup,
)
from node.config.load import Config, load_config
from node.process.workspace import Workspace
from node.services import Services
from node.workers.settings import retention_settings
from storage.durable_files import write_file
from storage.errors import Conflict
from storage.identity.keyring import KeyStore
from storage.local_node import LocalNode
from storage.model import NodeId
from storage.postgres import dump, migrate
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.connector import Target
from storage.postgres.embedded import open_embedded
from storage.postgres.pool import Database, Tx, open_database
from storage.rows import (
    deletion_log,
    erasures,
    generations,
    issued_tokens,
    ledger,
    node_state,
    scopes,
)

log = logging.getLogger(__name__)

POLL_S: Final = 0.1
LEDGER_S: Final = 20.0
"""Seconds for which a restored node waits for a peer that returns nothing more of its ledger."""
GAVE_UP: Final = "restored_alone"
"""The key in `node_state` from when `--alone` ends the wait for peers until the next start."""
WAITING: Final = (
    "restored from a backup, waiting for the deletions of the other nodes in {}; if none of them "
    "exists any more: mnemesh restore --finish --alone"
)
"""`not_ready` of a restored node, with the names of its projects."""


class RepeatedErasure(msgspec.Struct, frozen=True):
    """An erasure that a restored node ran again."""

    erasure_id: str
    state: str
    """`certified` or `closed` when it has ended."""


class RestoreState(msgspec.Struct, frozen=True):
    """The state of a restored node: which deletions its database may still lack."""

    entries: int
    """Ledger entries in the database."""
    copied: int
    """Ledger entries in the file copy."""
    agrees: bool
    """Whether the file's last entry matches the database."""
    waits: bool
    """Whether the node waits for the deletions of other nodes."""
    repeated: tuple[RepeatedErasure, ...]
    lost: tuple[str, ...]
    """Erasures in the ledger that the next start repeats."""

    @property
    def exit_code(self) -> int:
        """0 when caught up, 2 while deletions are pending, 5 if ledger file and database differ."""
        if not self.agrees:
            return 5
        running = any(not reached(each.state, State.CERTIFIED) for each in self.repeated)
        return 2 if self.waits or self.lost or running else 0


async def check_restore(db: Database, folder: Path) -> RestoreState:
    """Compare the database with the ledger's copy in `folder`, and list what was erased again."""
    seq, leaf = await trio.to_thread.run_sync(journal.last_copied, folder)
    return await db.read(_restore_state, seq, leaf)


async def _restore_state(tx: Tx, copied: int, leaf: bytes) -> RestoreState:
    head, last = await ledger.head(tx), await ledger.entry(tx, copied)
    return RestoreState(
        entries=head.size if head else 0,
        copied=copied,
        agrees=copied == 0 or (last is not None and last.leaf == leaf),
        waits=await node_state.get(tx, node_state.RESTORED) is not None,
        repeated=tuple(RepeatedErasure(*each) for each in await erasures.repeated(tx)),
        lost=tuple(erasure_id for erasure_id, *_ in await erasures.lost(tx)),
    )


async def restore_backup(
    workspace: Workspace,
    folder: Path,
    environ: Mapping[str, str],
    now: datetime,
    say: ProgressCallback,
    *,
    catch_up: bool,
    keep_tokens: bool = False,
) -> Manifest:
    """Make a workspace (a node's folder) from a backup; a failure leaves none.

    `catch_up` is whether the next start waits for the deletions of peers, which keep them for a
    limited time. All tokens end unless `keep_tokens` is set; see also `keeps_tokens_unasked`.
    Raises Conflict when the workspace or
    the external database is not empty, BackupRefused, DumpFailed.
    """
    _check_empty(workspace)
    manifest = await trio.to_thread.run_sync(read_backup, folder, say)
    known = migrate.read_migrations()[-1].version
    if manifest.compat > known:  # the oldest schema version whose code can use the backup
        raise BackupRefused(
            f"{folder}: created by mnemesh {manifest.version} with schema {manifest.schema}, but "
            f"this version supports up to {known}: install that version or a newer one"
        )
    config = load_config(folder / FILES, environ).config
    if catch_up:
        _check_age(str(folder), now - manifest.created_at, config)
    dsn = config.database.dsn
    if dsn is None and KeyStore(Workspace(folder / FILES).keys).is_moved:
        raise BackupRefused(
            f"{folder}: a node with a cluster key needs an external database; set MNEMESH_DSN"
        )
    keep_tokens = keep_tokens or keeps_tokens_unasked(manifest, catch_up=catch_up)
    mark = partial(_mark_restored, catch_up=catch_up, revoked_at=None if keep_tokens else now)
    with _new_workspace(workspace):
        if dsn is not None:
            await _fill(dsn, folder, say, mark)
        else:
            async with open_embedded(workspace.pg, workspace.logs / "postgresql.log") as server:
                await _fill(server.connect_kwargs, folder, say, mark)
        for name in manifest.files:
            if name != DUMP:
                place = Path(name).relative_to(FILES)
                await trio.to_thread.run_sync(copy_file, folder / name, workspace.root, place)
        if not keep_tokens:
            _replace_token_secret(workspace)
    return manifest


def keeps_tokens_unasked(manifest: Manifest, *, catch_up: bool) -> bool:
    """Whether this is a single node's backup from before 0.4, whose restore kept the tokens."""
    return not catch_up and is_older(manifest.version, "0.4")


async def finish_restore(
    workspace: Workspace,
    db: Database,
    config: Config,
    now: datetime,
    *,
    catch_up: bool,
    keep_tokens: bool = False,
) -> bool:
    """Accept a database that was restored with other tools; the node must be stopped.

    Missing ledger entries are appended from the file copy. A file that diverges from the database
    is renamed and kept as evidence. Returns whether all tokens were ended, because nothing tells
    which of them were revoked. Raises BackupRefused.
    """
    if catch_up and (seen_ms := await db.read(node_state.last_seen_ms)) is not None:
        _check_age("the database", now - datetime.fromtimestamp(seen_ms / 1000, UTC), config)
    ends_tokens = not keep_tokens and not await _knows_revocations(workspace, db)
    if ends_tokens:
        _replace_token_secret(workspace)
    await db.transact(_mark_restored, catch_up=catch_up, revoked_at=now if ends_tokens else None)
    (workspace.ledger / node_state.FILE_NAME).unlink(missing_ok=True)
    copy = workspace.ledger / journal.FILE
    if copy.exists() and not await ledger_check.recover(db, workspace.ledger):
        copy.rename(copy.with_name(f"ledger-until-{now:%Y%m%dT%H%M%SZ}.jsonl"))
    return ends_tokens


async def _knows_revocations(workspace: Workspace, db: Database) -> bool:
    """Whether the workspace is newer than the database, and has logged all that happened since."""
    folder = workspace.ledger
    in_file = node_state.reserve_in_file(folder)
    if await db.read(node_state.get, node_state.RESTORED) is not None:
        return in_file <= await db.read(node_state.stored_reserve)  # an earlier run has decided
    if in_file <= await db.read(node_state.stored_reserve):
        return False
    if not (folder / deletion_log.FILE_NAME).exists():
        return False
    with deletion_log.open_deletion_log(folder) as deletions:
        position = await db.read(deletion_log.position, deletions.key) or 0
        return all(number == position + 1 for number, _ in deletions.after(position, 1))


def _replace_token_secret(workspace: Workspace) -> None:
    """End also the tokens that the database has no record of."""
    write_file(workspace.auth_secret, secrets.token_bytes(SECRET_BYTES))


async def quarantine_content(services: Services) -> None:
    """Make a restored node resync as a new member of its projects; call it before gossip starts.

    The quarantine blocks the exchange of memories until the tombstones arrive, and the ledger gets
    no entry until peers have returned its end.
    """
    if await services.db.read(node_state.get, node_state.RESTORED) is not None:
        services.erasure.answered = set()
        for project in services.access.current.projects:
            await services.db.transact(service.quarantine_content, project)
    elif await services.db.read(node_state.get, GAVE_UP) is not None:
        await services.db.transact(_log_restore, services.local)


async def catch_up(services: Services, stop: trio.Event, announce: Callable[[str], None]) -> bool:
    """Wait until a restored node has the deletions of its peers; False when `stop` comes first.

    Returns at once if the node was not restored. `announce` gets a line when the wait begins.
    """
    if await services.db.read(node_state.get, node_state.RESTORED) is None:
        return True
    while missing := _without_deletions(services):
        reason = WAITING.format(", ".join(missing))
        if services.not_ready != reason:
            services.not_ready = reason
            announce(reason)
        if stop.is_set():
            return False
        await trio.sleep(POLL_S)
    if not await _fetch_ledger(services, stop):
        return False
    ctx = services.erasure
    await services.db.transact(_log_restore, services.local)
    ctx.answered = None
    erased = await notices.replay_fences(ctx)
    if lost := await notices.repeat_lost(ctx):
        await driver.resume(ctx)
    await services.db.transact(node_state.caught_up)
    log.info("the deletions since the backup are here", extra={"data": {"count": erased + lost}})
    return True


async def _fetch_ledger(services: Services, stop: trio.Event) -> bool:
    """Get the lost end of the ledger from the peers that keep it; False when `stop` comes first."""
    ctx, members = services.erasure, services.mesh.members
    keepers = ledger_copies.keepers(services.access.current, services.local.node_id)
    asked: set[NodeId] = set()
    size, deadline = -1, 0.0
    while ctx.answered is not None and (awaited := keepers - ctx.answered):
        for peer in awaited - asked:
            if (channel := members.channel(peer)) is None:
                members.want_link(peer)
            elif KEEPS_LEDGERS in channel.hello.features:
                await ledger_copies.ask_back(ctx, peer)
                asked.add(peer)
            else:
                keepers.remove(peer)
        head = await services.db.read_committed(ledger.head)
        if size != (size := head.size if head else 0):
            deadline = trio.current_time() + LEDGER_S
        if stop.is_set() or trio.current_time() >= deadline:
            break
        await trio.sleep(POLL_S)
    return not stop.is_set()


def _without_deletions(services: Services) -> list[str]:
    """Names of the projects of which no member has sent its deletions since the restore."""
    may_take = services.mesh.replica.quarantines.may_take_content
    projects = services.access.current.projects.items()
    return sorted(project.name for key, project in projects if not may_take(key))


async def _fill(
    target: Target, folder: Path, say: ProgressCallback, mark: Callable[[Tx], Awaitable[None]]
) -> None:
    async with open_asyncio_thread() as asyncio_thread:
        if migrate.read_migrations()[0].name not in await migrate.pending(asyncio_thread, target):
            raise Conflict("the database is not empty; specify a new one in MNEMESH_DSN")

        def tick() -> None:
            trio.from_thread.check_cancelled()
            say("restoring the database")

        await trio.to_thread.run_sync(dump.restore, target, folder / DUMP, tick)
        async with open_database(asyncio_thread, target) as db:
            await db.transact(mark)


async def _mark_restored(tx: Tx, *, catch_up: bool, revoked_at: datetime | None) -> None:
    """For a database of any release, since the next start migrates it."""
    if not catch_up and await node_state.get(tx, node_state.RESTORED) is not None:
        await node_state.put(tx, GAVE_UP, b"1")
    await node_state.mark_restored(tx, catch_up=catch_up)
    missing = await scopes.missing_tables(tx, ["generations", "issued_tokens"])
    if "generations" not in missing:
        await generations.renew(tx)
    if revoked_at is not None and "issued_tokens" not in missing:
        await issued_tokens.revoke_all(tx, revoked_at)


async def _log_restore(tx: Tx, node: LocalNode) -> None:
    """Explain in the ledger why peers may hold signed heads with entries that it lacks."""
    await journal.append(tx, node, LedgerKind.RESTORED, node.wall(), {})
    await node_state.drop(tx, GAVE_UP)


def _check_age(name: str, age: timedelta, config: Config) -> None:
    kept = timedelta(milliseconds=retention_settings(config).tombstone_ttl_ms)
    if age > kept:
        raise BackupRefused(
            f"{name}: older than {kept.days} days, which is how long other nodes keep their "
            "deletions; join the mesh with a new workspace, or use --alone if there are no other "
            "nodes"
        )


def _check_empty(workspace: Workspace) -> None:
    if workspace.root.exists() and any(workspace.root.iterdir()):
        raise Conflict(f"{workspace.root} is not empty; restore into a new folder")


@contextmanager
def _new_workspace(workspace: Workspace) -> Iterator[None]:
    """An empty workspace, locked for the `with` block and deleted if the block fails.

    Files that another process created there while the backup was checked are left alone.
    """
    _check_empty(workspace)
    existed = workspace.root.exists()
    workspace.prepare()
    try:
        workspace.unfinished.touch(exist_ok=False)
    except FileExistsError:
        raise Conflict(f"another restore into {workspace.root} is in progress") from None
    try:
        with workspace.lock():
            yield
        workspace.unfinished.unlink()
    except BaseException:
        for entry in workspace.root.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        if not existed:
            workspace.root.rmdir()
        raise
