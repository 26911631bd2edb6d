"""Backups of a node: a dump of the database, copies of the workspace's files, and a manifest.

The manifest has the size and SHA-256 of every file, and its own SHA-256. A plain backup contains
the node's keys and all memories unencrypted, so folders have mode 0700 and files 0600. With a
keyring, both parts are encrypted by owner, and the keyring vouches for the manifest. A backup omits
files that are recreated on startup: vector index snapshots, the copy of the ledger, and logs.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime, timedelta
from pathlib import Path, PurePosixPath
from typing import IO, Any, Final, NamedTuple

import msgspec
import trio

from mnemesh import disk
from node.admin import keyring_start
from node.admin.encrypted_backup import SEALED_FILES, SEALED_TABLES, write_files
from node.config.load import Config
from node.process.workspace import Workspace
from node.text_files import TextError, read_whole
from node.version import VERSION, commit
from storage.backups import binding
from storage.backups.keyring import Begun, Keyring, KeyringRefused, open_keyring
from storage.backups.sealed_file import BackupRefused as BackupRefused
from storage.backups.sealed_file import SealedReader, SealedWriter
from storage.backups.tables import own_part, write_tables
from storage.durable_files import sync_folder
from storage.errors import Conflict, InvalidInput
from storage.identity.keyring import KeyStore
from storage.postgres import dump, migrate
from storage.postgres.connector import Target
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import deletion_log, ledger
from storage.rows.deletion.ledger import HeadRow
from storage.rows.local import node_state
from storage.rows.local.node_state import DatabaseFacts
from storage.rows.mesh import registry

FORMAT: Final = 1  # version of the manifest
KEYRING_FORMAT: Final = 2  # of a node with a keyring
MAX_MANIFEST_BYTES: Final = 64 << 20
MANIFEST: Final = "manifest.json"
DUMP: Final = "database.dump"
FILES: Final = "workspace"
CHUNK: Final = 1 << 20
"""Bytes per read when a file is hashed."""
STOPPED: Final = "the backup was stopped"
REMOVALS: Final = 100
"""Attempts to remove an unfinished backup while a thread may still be copying into it."""

ProgressCallback = Callable[[str], None]
"""Progress callback; called several times a second."""


class FileChecksum(msgspec.Struct, frozen=True):
    """The size and checksum of a file in a backup."""

    bytes: int
    sha256: str


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """What a backup contains; the database is as of `created_at`."""

    format: int = FORMAT
    created_at: datetime
    delete_by: datetime | None  # the end of `erasure.backup_window`; None: not declared
    version: str  # of mnemesh
    commit: str | None
    schema: int  # newest migration
    compat: int  # oldest schema version whose code can use the database
    postgresql: int  # server version number, such as 180004
    node_id: str
    mesh_id: str  # id of the cluster
    memories: int
    ledger_size: int  # entries in the ledger, the Merkle log of erasures
    ledger_root: str
    files: dict[str, FileChecksum]  # by path in the backup
    sha256: str = ""  # of this manifest with this field empty

    def digest(self) -> str:
        """The SHA-256 that `sha256` must have."""
        plain = msgspec.structs.replace(self, sha256="")
        return hashlib.sha256(msgspec.json.encode(plain)).hexdigest()


class KeyringManifest(Manifest, frozen=True, kw_only=True):
    """The manifest of a node that has a keyring."""

    keyring_id: str
    backup_id: str
    position: int  # the last entry of the keyring's journal that the database has
    encrypted: bool


class _Keys(NamedTuple):
    """What a backup needs of the keyring."""

    keyring: Keyring
    begun: Begun
    is_encrypted: bool


async def write_backup(
    workspace: Workspace,
    config: Config,
    db: Database,
    target: Target,
    folder: Path,
    now: datetime,
    say: ProgressCallback,
    *,
    plain: bool = False,
    left_out: list[str] | None = None,
) -> Manifest:
    """Write a backup into `folder`, which appears when it is complete. The node may run meanwhile.

    It is encrypted if the node has a keyring, unless `plain` is set. The tables that are not
    mnemesh's are added to `left_out`. Raises Conflict when the folder has files, InvalidInput when
    it is in the workspace, KeyringRefused and DumpFailed.
    """
    building = _staging_path(folder, workspace)
    window = config.erasure.settings().backup_window_ms
    with ExitStack() as stack:
        keys = None
        if (path := await _keyring_path(workspace, config, db)) is not None:
            keyring = stack.enter_context(open_keyring(path))
            await db.read(binding.position, keyring)
            await trio.to_thread.run_sync(keyring.verify)
            if not plain:
                await _check_encryptable(db)
            keyring_start.note_token_secret(workspace, keyring)
            begun = keyring.begin_backup(folder, now, is_encrypted=not plain)
            keys = _Keys(keyring, begun, not plain)
        stack.enter_context(_staging(building))
        workspace.backed_up.touch(0o600)  # first, so that a restored workspace has it too
        sync_folder(workspace.backed_up.parent)
        others = [] if left_out is None else left_out
        facts, head, position = await db.read(_dump, workspace, target, building, keys, say, others)
        manifest = Manifest(
            created_at=now,
            delete_by=None if window is None else now + timedelta(milliseconds=window),
            version=VERSION,
            commit=commit(),
            schema=facts.schema,
            compat=facts.compat,
            postgresql=facts.postgresql,
            node_id=facts.owner.partition(" ")[0],  # `owner` is the node's id and location
            mesh_id=facts.mesh_id,
            memories=facts.memories,
            ledger_size=head.size if head else 0,
            ledger_root=head.root.hex() if head else "",
            files=await trio.to_thread.run_sync(_measure, building, say),
        )
        if keys is not None:
            fields: dict[str, Any] = msgspec.structs.asdict(manifest) | {"format": KEYRING_FORMAT}
            manifest = KeyringManifest(
                **fields,
                keyring_id=keys.keyring.id,
                backup_id=keys.begun.id,
                position=position,
                encrypted=keys.is_encrypted,
            )
        manifest = msgspec.structs.replace(manifest, sha256=manifest.digest())
        text = msgspec.json.format(msgspec.json.encode(manifest), indent=2)
        with _new_file(building / MANIFEST) as file:
            file.write(text)
        if keys is not None:
            keys.keyring.finish_backup(keys.begun, manifest.sha256)
        building.rename(folder)
        sync_folder(folder.parent)
    return manifest


def is_encrypted(manifest: Manifest) -> bool:
    """Whether only its keyring opens the backup."""
    return isinstance(manifest, KeyringManifest) and manifest.encrypted


def check_keyring(folder: Path, manifest: Manifest, keyring: Keyring) -> None:
    """Raise KeyringRefused or BackupRefused unless the keyring fits the backup. Blocking."""
    if manifest.node_id not in ("", keyring.node_id):
        raise KeyringRefused(
            f"the keyring {keyring.path} belongs to node {keyring.node_id}, but {folder} is a "
            f"backup of node {manifest.node_id}"
        )
    keyring.verify()
    if not isinstance(manifest, KeyringManifest):
        return
    if manifest.keyring_id != keyring.id:
        raise KeyringRefused(f"{folder} was made with another keyring than {keyring.path}")
    digest = keyring.digest_of(manifest.backup_id)
    if digest is None or keyring.newest() < manifest.position:
        raise KeyringRefused(
            f"the keyring {keyring.path} is older than the backup: it was last changed at "
            f"{keyring.changed_at():%Y-%m-%d %H:%M:%S} UTC; use the current one"
        )
    if digest != manifest.sha256:
        raise BackupRefused(f"{folder / MANIFEST} is not the one that the keyring has recorded")
    if manifest.encrypted:
        next(SealedReader(folder / SEALED_TABLES, keyring, manifest.backup_id).records())


def read_manifest(folder: Path) -> Manifest:
    """The manifest, without a check of the other files. Blocking; raises BackupRefused."""
    file = folder / MANIFEST
    try:
        with file.open("rb") as stream:
            text = read_whole(stream, MAX_MANIFEST_BYTES)
        manifest = msgspec.json.decode(text, type=Manifest)
        if manifest.format == KEYRING_FORMAT:
            manifest = msgspec.json.decode(text, type=KeyringManifest)
    except FileNotFoundError:
        raise BackupRefused(f"{folder} is not a backup: it has no {MANIFEST}") from None
    except TextError as error:
        raise BackupRefused(f"{file} {error}") from error
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise BackupRefused(f"{file} is damaged") from error
    if manifest.format > KEYRING_FORMAT:
        raise BackupRefused(
            f"{file}: created by mnemesh {manifest.version}; install that version or a newer one"
        )
    if manifest.sha256 != manifest.digest():
        raise BackupRefused(f"{file} is damaged")
    return manifest


def read_backup(folder: Path, say: ProgressCallback) -> Manifest:
    """The manifest, after a check of every file. Blocking; raises BackupRefused naming the file."""
    file = folder / MANIFEST
    manifest = read_manifest(folder)
    for name, fact in manifest.files.items():
        if PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts:
            raise BackupRefused(f"{file}: {name} is not a path inside the backup")
        try:
            found = _checksum(folder / name, say)
        except FileNotFoundError:
            raise BackupRefused(f"{folder / name} is missing") from None
        if found != fact:
            raise BackupRefused(
                f"{folder / name} is damaged: its SHA-256 does not match the manifest"
            )
    return manifest


def copy_file(source: Path, root: Path, name: Path) -> None:
    """Copy a file durably to `root / name`, with mode 0600, into folders of mode 0700. Blocking.

    Raises FileNotFoundError if `root` does not exist.
    """
    for parent in reversed(name.parents[:-1]):
        (root / parent).mkdir(mode=0o700, exist_ok=True)
    with source.open("rb") as original, _new_file(root / name) as copy:
        shutil.copyfileobj(original, copy)


def _staging_path(folder: Path, workspace: Workspace) -> Path:
    """A hidden sibling path of `folder`. Raises InvalidInput or Conflict if that is unusable."""
    if folder.resolve().is_relative_to(workspace.root.resolve()):
        raise InvalidInput(
            f"{folder} is inside the workspace, so the next backup would contain it; choose a "
            "folder elsewhere, ideally on another disk"
        )
    if os.path.lexists(folder) and not (folder.is_dir() and not any(folder.iterdir())):
        raise Conflict(f"{folder} exists; use a new folder for each backup")
    return folder.with_name(f".{folder.name}.{secrets.token_hex(4)}")


@contextmanager
def _staging(building: Path) -> Iterator[None]:
    """A new folder, which is deleted if the block fails."""
    try:
        building.mkdir(mode=0o700, parents=True)  # inside `try`: a signal may follow
        yield
    except BaseException:
        for _ in range(REMOVALS):  # the copying thread stops once its folder is gone
            shutil.rmtree(building, ignore_errors=True)
            if not building.exists():
                break
        raise


async def _keyring_path(workspace: Workspace, config: Config, db: Database) -> Path | None:
    """The node's keyring; that of a stopped node is created here. Raises KeyringRefused."""
    path = await keyring_start.check_setting(workspace, config, db)
    is_bound = await db.read(binding.bound) is not None
    if is_bound == (path is not None):
        return path
    keys = KeyStore(workspace.keys)
    if path is None or workspace.running_pid() != os.getpid() or keys.is_moved or path.exists():
        raise KeyringRefused("backup.keyring has changed: start the node again, then back it up")
    keys.prepare()
    await keyring_start.adopt(workspace, db, keys, path)
    return path


async def _check_encryptable(db: Database) -> None:
    """Raise Conflict unless the owners of all rows are known, and none of them is erased."""
    if (await db.read(node_state.describe)).schema < migrate.read_migrations()[-1].version:
        raise Conflict("an encrypted backup needs the current schema: migrate, or pass --plain")
    if await db.read(node_state.get, node_state.UNREPLAYED) is not None:
        raise Conflict("the restored node has yet to repeat its deletions: start it first")


async def _dump(
    tx: Tx,
    workspace: Workspace,
    target: Target,
    building: Path,
    keys: _Keys | None,
    say: ProgressCallback,
    left_out: list[str],
) -> tuple[DatabaseFacts, HeadRow | None, int]:
    """Dump the snapshot of this transaction, and copy the workspace's files while it is open.

    Also returns the position in the keyring's journal. Runs in the asyncio thread.
    """
    facts = await node_state.describe(tx)
    head = await ledger.head(tx)
    position = await deletion_log.position(tx, keys.keyring.key) if keys else None
    is_newer = facts.schema > migrate.schema_version()
    source = await own_part(tx, target, facts.snapshot, is_newer=is_newer)
    left_out.extend(source.other_tables)
    is_sealed = keys is not None and keys.is_encrypted
    file = building / (SEALED_TABLES if is_sealed else DUMP)

    def tick() -> None:
        if not building.exists():
            raise dump.DumpFailed(STOPPED)
        size = file.stat().st_size if file.exists() else 0
        say(f"database: {size >> 20:,} MiB")

    if keys is None or not is_sealed:
        await asyncio.to_thread(_copy_files, workspace, building / FILES)
        await asyncio.to_thread(dump.dump, source, file, tick)
        return facts, head, position or 0
    known = await binding.bound(tx)
    assert known is not None
    agents = {each.name: each.id for each in await registry.agents(tx)}
    with _sealed_file(building / SEALED_FILES, keys, known.tag_key) as writer:
        write_files(workspace, _files(workspace), agents, writer)
    with _sealed_file(file, keys, known.tag_key) as writer:
        await write_tables(source, writer, tick)
    return facts, head, position or 0


@contextmanager
def _sealed_file(path: Path, keys: _Keys, tag_key: bytes) -> Iterator[SealedWriter]:
    with _new_file(path) as file:
        writer = SealedWriter(file, path.name, keys.keyring, keys.begun, tag_key)
        yield writer
        writer.finish()


def _files(workspace: Workspace) -> list[Path]:
    """The files that startup does not recreate, except hidden ones.

    Hidden files are unfinished writes, and the key of the secret store.
    """
    root = workspace.root
    servers = workspace.pg.parent.glob("pg*")
    # `hot` and `cold` have search indexes.
    made = {workspace.hot, workspace.cold, workspace.ledger, workspace.daemon, *servers}
    # A restored spool would bring back turns that were stored and forgotten since.
    made.add(workspace.spool)
    files = [workspace.auth_secret]  # startup recreates the other files in `daemon`
    for place, folders, names in os.walk(root):
        here = Path(place)
        folders[:] = [name for name in folders if here / name not in made]
        files += [here / name for name in names if here / name not in made and name[0] != "."]
    return [file for file in files if file.is_file()]


def _copy_files(workspace: Workspace, folder: Path) -> None:
    """Copy `_files`. Raises DumpFailed if the parent of `folder` is deleted meanwhile."""
    try:
        folder.mkdir(mode=0o700)
        for file in _files(workspace):
            if file.is_file():
                copy_file(file, folder, file.relative_to(workspace.root))
    except FileNotFoundError:
        if folder.parent.exists():
            raise
        raise dump.DumpFailed(STOPPED) from None


def _measure(folder: Path, say: ProgressCallback) -> dict[str, FileChecksum]:
    files = sorted(file for file in folder.rglob("*") if file.is_file())
    return {file.relative_to(folder).as_posix(): _checksum(file, say) for file in files}


def _checksum(file: Path, say: ProgressCallback) -> FileChecksum:
    digest = hashlib.sha256()
    size = 0
    with file.open("rb") as opened:
        while chunk := opened.read(CHUNK):
            digest.update(chunk)
            size += len(chunk)
            say(f"checking {file.name}: {size >> 20:,} MiB")
    return FileChecksum(size, digest.hexdigest())


@contextmanager
def _new_file(path: Path) -> Iterator[IO[bytes]]:
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    with os.fdopen(handle, "wb") as file:
        yield file
        file.flush()
        disk.sync(file.fileno())
