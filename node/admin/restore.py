"""Restores a node from a backup, and catches up on deletions before it serves again.

A restored database lacks the deletions since the backup. The keyring has them, and the first start
repeats them. Without one, only peers know some of them. So that start also exchanges and serves no
content (memories) until an up-to-date member of each project has sent its tombstones and fences
(signed erasure markers). Peers also return the lost end of its ledger, with its signed documents,
and what was erased since the backup is erased again. No peer knows which tokens were revoked.
Nor does one hear when a memory is forgotten that was never shared. So a restore without a keyring
is refused if it has such memories or no peers, unless the operator accepts the loss.
"""

from __future__ import annotations

import logging
import os
import secrets
import shutil
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, Literal

import msgspec
import trio

from erasure import driver, journal, ledger_check, ledger_copies, notices, tree_heads
from erasure.erasure_context import State, reached
from erasure.log_entries import LedgerKind
from gossip import service
from mnemesh.versions import is_older
from node.access.tokens import SECRET_BYTES
from node.admin import keyring_start, went_back
from node.admin.backup import (
    DUMP,
    FILES,
    BackupRefused,
    KeyringManifest,
    Manifest,
    ProgressCallback,
    check_keyring,
    copy_file,
    is_encrypted,
    read_backup,
)
from node.admin.encrypted_backup import SEALED_FILES, SEALED_TABLES, restore_files
from node.config.edit import edit_file
from node.config.load import Config, load_config
from node.process.workspace import Workspace
from node.services import Services
from node.upgrade.settings import load_upgraded_config
from node.workers import retention
from node.workers.settings import retention_settings
from storage.backups import binding
from storage.backups.keyring import Keyring, open_keyring
from storage.backups.sealed_file import SealedReader
from storage.backups.tables import Check, LeftOut, load_dump, load_tables
from storage.durable_files import write_file
from storage.errors import Conflict
from storage.identity.keyring import KeyStore
from storage.local_node import LocalNode
from storage.model import NodeId, id_text
from storage.postgres import migrate
from storage.postgres.asyncio_thread import AsyncioThread, open_asyncio_thread
from storage.postgres.connector import Target
from storage.postgres.embedded import open_embedded
from storage.postgres.pool import Database, Tx, open_database
from storage.rows.deletion import deletion_log, erasures, ledger, scopes
from storage.rows.local import generations, issued_tokens, node_state
from storage.rows.memory import revisions
from storage.rows.mesh import peers

log = logging.getLogger(__name__)

POLL_S: Final = 0.1
LEDGER_S: Final = 20.0
"""Seconds for which a restored node waits for a peer that returns nothing more of its ledger."""
MEMORIES_S: Final = 5.0
"""Seconds for which it waits for the memories of its peers; the rest arrives while it serves."""
GAVE_UP: Final = "restored_alone"
"""The key in `node_state` from when `--alone` ends the wait for peers until the next start."""
WAITING: Final = (
    "restored from a backup, waiting for the deletions of the other nodes in {}; if none of them "
    "exists any more: mnemesh restore --finish --alone --accept"
)
"""`not_ready` of a restored node, with the names of its projects."""
UNKNOWABLE: Final = (
    "this restore cannot learn what was deleted since the backup, so the node could serve erased "
    "users or forgotten memories again: {}. Name the node's current keyring with --keyring if it "
    "has one. Otherwise pass --accept, and repeat the deletions from your own records"
)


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
    replays: bool = False
    """Whether the next start has to repeat the journal of the keyring."""
    unknown: Literal["all", "private"] | None = None
    """Which deletions since the backup nothing has recorded; peers return the shared ones."""
    known_until: datetime | None = None
    """The last change of the keyring at the restore; it may have been an outdated copy."""
    outdated: tuple[str, ...] = ()
    """Memories that have text again which an edit had removed."""
    in_step: bool = True
    """Whether the node has fetched the shared memories that its peers hold."""
    went_back: bool = False
    """Whether its peers refuse it, because they have discarded deletions that it lacks."""

    @property
    def exit_code(self) -> int:
        """0 when caught up, 2 while it catches up, 3 if the operator must repeat deletions.

        5 if the ledger's file and the database differ.
        """
        if not self.agrees:
            return 5
        if self.went_back:
            return 3
        running = any(not reached(each.state, State.CERTIFIED) for each in self.repeated)
        if self.waits or self.lost or self.replays or running or not self.in_step:
            return 2
        return 3 if self.unknown == "all" or self.outdated else 0


class Restored(msgspec.Struct, frozen=True, kw_only=True):
    """What a restore did, and what it left to the first start."""

    ended_tokens: bool
    knows_deletions: bool
    """Whether a keyring or the workspace has recorded every deletion since the backup."""
    keyring_changed_at: datetime | None = None
    to_repeat: int = 0
    """Entries of the keyring's journal."""
    erased_keys: int = 0
    """Destroyed keys whose data was left out."""
    erased_memories: int = 0
    other_objects: tuple[str, ...] = ()
    """Objects of the backup that are not mnemesh's, and were left out."""


async def check_restore(db: Database, folder: Path) -> RestoreState:
    """Compare the database with the ledger's copy in `folder`, and list what was erased again."""
    seq, leaf = await trio.to_thread.run_sync(journal.last_copied, folder)
    return await db.read(_restore_state, seq, leaf)


async def _restore_state(tx: Tx, copied: int, leaf: bytes) -> RestoreState:
    head = await ledger.head(tx)
    last = await ledger.entry(tx, copied)
    unknown = await node_state.get(tx, node_state.UNKNOWN_DELETIONS)
    until = await node_state.get(tx, node_state.KNOWN_UNTIL)
    waits = await node_state.get(tx, node_state.RESTORED) is not None
    has_gone_back = await node_state.went_back(tx)
    is_compared = await node_state.get(tx, node_state.UNCOMPARED) is None
    return RestoreState(
        entries=head.size if head else 0,
        copied=copied,
        agrees=copied == 0 or (last is not None and last.leaf == leaf),
        waits=waits,
        repeated=tuple(RepeatedErasure(*each) for each in await erasures.repeated(tx)),
        lost=tuple(erasure_id for erasure_id, *_ in await erasures.lost(tx)),
        replays=await node_state.get(tx, node_state.UNREPLAYED) is not None,
        unknown=_unknown_deletions(unknown),
        known_until=None if until is None else datetime.fromisoformat(until.decode()),
        outdated=tuple(map(id_text, await revisions.outdated(tx))),
        in_step=is_compared and not waits and not has_gone_back,
        went_back=has_gone_back,
    )


def _unknown_deletions(stored: bytes | None) -> Literal["all", "private"] | None:
    """The stored value is empty until peers have returned the shared deletions."""
    if stored is None:
        return None
    return "private" if stored else "all"


async def accept_unknown(db: Database) -> None:
    """Take the operator's word that the deletions and edits which were lost are repeated."""
    await db.transact(revisions.accept_outdated)
    await db.transact(node_state.drop, node_state.UNKNOWN_DELETIONS)


async def restore_backup(
    workspace: Workspace,
    folder: Path,
    environ: Mapping[str, str],
    now: datetime,
    say: ProgressCallback,
    *,
    catch_up: bool,
    keep_tokens: bool = False,
    keyring_path: Path | None = None,
    accept: bool = False,
) -> tuple[Manifest, Restored]:
    """Make a workspace (a node's folder) from a backup; a failure leaves none.

    `catch_up` is whether the next start waits for the deletions of peers, which keep them for a
    limited time. Unless the keyring knows the revocations or `keep_tokens` is set, all tokens end;
    see also `keeps_tokens_unasked`. `accept` allows a restore that cannot learn the later
    deletions. Raises Conflict when the workspace or the external database is not empty,
    BackupRefused, KeyringRefused, DumpFailed.
    """
    _check_empty(workspace)
    manifest = await trio.to_thread.run_sync(read_backup, folder, say)
    known = migrate.read_migrations()[-1].version
    if manifest.schema > known:
        raise BackupRefused(
            f"{folder}: created by mnemesh {manifest.version} with schema {manifest.schema}, but "
            f"this version supports up to {known}: install that version or a newer one"
        )
    if is_encrypted(manifest) and keyring_path is None:
        raise BackupRefused(f"{folder} is encrypted: name the node's keyring with --keyring")
    with ExitStack() as stack:
        keyring = None
        if keyring_path is not None:
            keyring_start.check_place(keyring_path, workspace)
            keyring = stack.enter_context(open_keyring(keyring_path))
            await trio.to_thread.run_sync(check_keyring, folder, manifest, keyring)
        stack.enter_context(_new_workspace(workspace))
        await trio.to_thread.run_sync(_restore_files, workspace, folder, manifest, keyring)
        _set_keyring(workspace, keyring_path, environ)
        config = load_config(workspace.root, environ).config
        if catch_up:
            _check_age(str(folder), now - manifest.created_at, config)
        if config.database.dsn is None and KeyStore(workspace.keys).is_moved:
            raise BackupRefused(
                f"{folder}: a node with a cluster key needs an external database; set MNEMESH_DSN"
            )
        keep_tokens = keep_tokens or keeps_tokens_unasked(manifest, catch_up=catch_up)

        async def check(tx: Tx) -> None:
            if not (accept or await _is_covered_by(tx, keyring)):
                await _require_peers(tx, keyring, catch_up=catch_up)

        async with _empty_database(workspace, config) as (asyncio_thread, target):
            say("restoring the database")
            left_out = await asyncio_thread.call(_fill, target, folder, manifest, keyring, check)
            async with open_database(asyncio_thread, target) as db:
                done = await _mark(workspace, db, keyring, now, catch_up, keep_tokens)
    erased = {"erased_keys": len(left_out.keys), "erased_memories": left_out.memories}
    return manifest, msgspec.structs.replace(done, other_objects=tuple(left_out.objects), **erased)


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
    keyring_path: Path | None = None,
    accept: bool = False,
) -> Restored:
    """Accept a database that was restored with other tools; the node must be stopped.

    Missing ledger entries are appended from the file copy. A file that diverges from the database
    is renamed and kept as evidence. `keyring_path` replaces that of the configuration, and
    `accept` is as in `restore_backup`. Raises BackupRefused and KeyringRefused.
    """
    if catch_up and (seen_ms := await db.read(node_state.last_seen_ms)) is not None:
        _check_age("the database", now - datetime.fromtimestamp(seen_ms / 1000, UTC), config)
    path = keyring_path or await keyring_start.check_setting(workspace, config, db)
    with ExitStack() as stack:
        keyring = None
        if path is not None and (keyring_path is not None or path.exists()):
            keyring_start.check_place(path, workspace)
            keyring = stack.enter_context(open_keyring(path))
            await trio.to_thread.run_sync(keyring.verify)
        is_logged = await _knows_revocations(workspace, db)
        is_recorded = is_logged and not await db.read(_waits_for_unknown)
        if not (accept or is_recorded or await db.read(_is_covered_by, keyring)):
            await db.read(_require_peers, keyring, catch_up=catch_up)
        done = await _mark(workspace, db, keyring, now, catch_up, keep_tokens, is_logged=is_logged)
    if keyring_path is not None:
        _set_keyring(workspace, keyring_path, os.environ)
    (workspace.ledger / node_state.FILE_NAME).unlink(missing_ok=True)
    copy = workspace.ledger / journal.FILE
    if copy.exists() and not await ledger_check.recover(db, workspace.ledger):
        copy.rename(copy.with_name(f"ledger-until-{now:%Y%m%dT%H%M%SZ}.jsonl"))
    return done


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


async def _waits_for_unknown(tx: Tx) -> bool:
    """Whether a restore has left it to the peers to return the deletions, and still waits."""
    keys = (node_state.RESTORED, node_state.UNKNOWN_DELETIONS)
    return None not in [await node_state.get(tx, key) for key in keys]


def _replace_token_secret(workspace: Workspace) -> None:
    """End also the tokens that the database has no record of."""
    write_file(workspace.auth_secret, secrets.token_bytes(SECRET_BYTES))


async def finish_replay(services: Services) -> None:
    """Note that the keyring's journal is repeated; call it after the erasures in it have run."""
    if await services.db.read(node_state.get, node_state.UNREPLAYED) is not None:
        await services.db.transact(node_state.drop, node_state.UNREPLAYED)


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
        if went_back.is_known(services):  # no deletions will come, and the node says why
            return True
        _say_waiting(services, missing, announce)
        if stop.is_set():
            return False
        await trio.sleep(POLL_S)
    if not await _fetch_ledger(services, stop, announce):
        return False
    ctx = services.erasure
    await services.db.transact(_log_restore, services.local)
    ctx.answered = None
    erased = await notices.replay_fences(ctx)
    if lost := await notices.repeat_lost(ctx):
        await driver.resume(ctx)
    has_peers = bool(tree_heads.keepers(services.access.current, services.local.node_id))
    agreement = services.mesh.agreement
    with trio.move_on_after(MEMORIES_S):
        await agreement.wait()
    is_in_step = agreement.is_all_in_step()
    await services.db.transact(_caught_up, has_peers=has_peers, is_in_step=is_in_step)
    log.info("the deletions since the backup are here", extra={"data": {"count": erased + lost}})
    return True


async def await_memories(services: Services) -> None:
    """Note for `check_restore` when a restored node has fetched what its peers hold."""
    db = services.db
    with services.local.health.attempt("restore"):  # after a failure, the next start notes it
        if await db.read(node_state.get, node_state.UNCOMPARED) is not None:
            await services.mesh.agreement.wait()
            await db.transact(node_state.drop, node_state.UNCOMPARED)


async def _caught_up(tx: Tx, *, has_peers: bool, is_in_step: bool) -> None:
    await node_state.caught_up(tx)
    if not is_in_step:
        await node_state.put(tx, node_state.UNCOMPARED, b"1")
    if has_peers and await node_state.get(tx, node_state.UNKNOWN_DELETIONS) is not None:
        await node_state.put(tx, node_state.UNKNOWN_DELETIONS, node_state.FROM_PEERS)


def _say_waiting(services: Services, projects: list[str], announce: Callable[[str], None]) -> None:
    reason = WAITING.format(", ".join(projects))
    if services.lifecycle.not_ready != reason:
        services.lifecycle.wait(reason)
        announce(reason)


async def _fetch_ledger(
    services: Services, stop: trio.Event, announce: Callable[[str], None]
) -> bool:
    """Get the lost end of the ledger from the peers that keep it; False when `stop` comes first.

    Without a keyring, only that ledger has the erasures of private data, so one peer must answer.
    """
    needs_answer = await services.db.read(_waits_for_unknown)
    ctx = services.erasure
    members = services.mesh.members
    keepers = tree_heads.keepers(services.access.current, services.local.node_id)
    asked: set[NodeId] = set()
    size = -1
    deadline = 0.0
    while ctx.answered is not None and (awaited := keepers - ctx.answered):
        for peer in awaited - asked:
            if members.channel(peer) is None:
                members.want_link(peer)
            else:
                await ledger_copies.ask_back(ctx, peer)
                asked.add(peer)
        head = await services.db.read_committed(ledger.head)
        earlier_size = size
        size = head.size if head else 0
        if size != earlier_size:
            deadline = trio.current_time() + LEDGER_S
        if stop.is_set():
            break
        if trio.current_time() >= deadline:
            if ctx.answered or not needs_answer or went_back.is_known(services):
                break
            projects = services.access.current.projects.values()
            names = sorted(each.name for each in projects if not awaited.isdisjoint(each.nodes))
            _say_waiting(services, names, announce)
        await trio.sleep(POLL_S)
    return not stop.is_set()


def _without_deletions(services: Services) -> list[str]:
    """Names of the projects of which no member has sent its deletions since the restore."""
    may_take = services.mesh.replica.quarantines.may_take_content
    projects = services.access.current.projects.items()
    return sorted(project.name for key, project in projects if not may_take(key))


def _restore_files(
    workspace: Workspace, folder: Path, manifest: Manifest, keyring: Keyring | None
) -> None:
    if keyring and isinstance(manifest, KeyringManifest) and manifest.encrypted:
        reader = SealedReader(folder / SEALED_FILES, keyring, manifest.backup_id)
        restore_files(reader, workspace.root)
        return
    for name in manifest.files:
        if name != DUMP:
            copy_file(folder / name, workspace.root, Path(name).relative_to(FILES))


def _set_keyring(workspace: Workspace, path: Path | None, environ: Mapping[str, str]) -> None:
    """Make the configuration name the keyring of the restore, or none."""
    loaded = load_upgraded_config(workspace, environ)
    if loaded.config.backup.keyring_path != path:
        file = loaded.source or workspace.root / "agent.yaml"
        edit_file(file, {"backup.keyring": str(path) if path else None})


@asynccontextmanager
async def _empty_database(
    workspace: Workspace, config: Config
) -> AsyncIterator[tuple[AsyncioThread, Target]]:
    async with AsyncExitStack() as stack:
        target: Target | None = config.database.dsn
        if target is None:
            embedded = open_embedded(workspace.pg, workspace.logs / "postgresql.log")
            target = (await stack.enter_async_context(embedded)).connect_kwargs
        asyncio_thread = await stack.enter_async_context(open_asyncio_thread())
        if migrate.read_migrations()[0].name not in await migrate.pending(asyncio_thread, target):
            raise Conflict("the database is not empty; specify a new one in MNEMESH_DSN")
        yield asyncio_thread, target


async def _fill(
    target: Target, folder: Path, manifest: Manifest, keyring: Keyring | None, check: Check
) -> LeftOut:
    is_newer = manifest.schema > migrate.schema_version()
    if keyring and isinstance(manifest, KeyringManifest) and manifest.encrypted:
        reader = SealedReader(folder / SEALED_TABLES, keyring, manifest.backup_id)
        return await load_tables(target, reader, check, is_newer=is_newer)
    return await load_dump(target, folder / DUMP, check, is_newer=is_newer)


async def _is_covered_by(tx: Tx, keyring: Keyring | None) -> bool:
    """Whether the keyring has recorded all deletions that the database lacks."""
    if keyring is None:
        return False
    position = await binding.position(tx, keyring)
    return position is not None and position >= keyring.pruned_to()


async def _require_peers(tx: Tx, keyring: Keyring | None, *, catch_up: bool) -> None:
    """Raise BackupRefused unless the next start gets all later deletions from other nodes."""
    if not catch_up:
        others = "--alone asks no peer"
    elif not await peers.has_other_members(tx):
        others = "the node has no peers"
    elif await peers.has_unshared(tx):
        others = "peers do not know which of its unshared memories were forgotten"
    else:
        return
    record = "no keyring was named" if keyring is None else "the keyring begins after the backup"
    raise BackupRefused(UNKNOWABLE.format(f"{record}, and {others}"))


async def _mark(
    workspace: Workspace,
    db: Database,
    keyring: Keyring | None,
    now: datetime,
    catch_up: bool,
    keep_tokens: bool,
    *,
    is_logged: bool = False,
) -> Restored:
    """Prepare the first start. `is_logged`: the workspace has logged what the database lacks."""
    knows = is_logged or await db.read(_is_covered_by, keyring)
    to_repeat = 0
    has_new_secret = False
    if keyring is not None:
        position = await db.read(binding.position, keyring)
        to_repeat = keyring.newest() - max(position or 0, keyring.pruned_to())
        marks = {keyring.token_mark(), keyring_start.token_mark(workspace)}
        has_new_secret = not is_logged and len(marks - {None}) > 1
    ends_tokens = not keep_tokens and (has_new_secret or not knows)
    if ends_tokens:
        _replace_token_secret(workspace)

    changed_at = keyring.changed_at() if keyring else None

    async def mark(tx: Tx) -> None:
        if changed_at is None or is_logged:
            await node_state.drop(tx, node_state.KNOWN_UNTIL)
        else:
            await node_state.put(tx, node_state.KNOWN_UNTIL, changed_at.isoformat().encode())
        await _mark_restored(tx, catch_up=catch_up, revoked_at=now if ends_tokens else None)
        if keyring is None:
            await binding.give_up(tx)
        else:
            await node_state.put(tx, node_state.UNREPLAYED, b"1")
        if not knows:
            await node_state.put(tx, node_state.UNKNOWN_DELETIONS, b"")
            await node_state.set_last_run(tx, retention.TASK, now)  # time to place lost holds
            await node_state.put(tx, node_state.ENFORCED_TTLS, b"")  # so that no step runs sooner

    await db.transact(mark)
    return Restored(
        ended_tokens=ends_tokens,
        knows_deletions=knows,
        keyring_changed_at=changed_at,
        to_repeat=to_repeat,
    )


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
