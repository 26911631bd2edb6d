"""Backups of a node: a dump of the database, copies of the workspace's files, and a manifest.

The manifest has the size and SHA-256 of every file, and its own SHA-256. A backup contains the
node's keys and all memories unencrypted, so folders have mode 0700 and files 0600. It omits files
that are recreated on startup: vector index snapshots, the copy of the erasure ledger, and logs.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import secrets
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path, PurePosixPath
from typing import IO, Final

import msgspec
import trio

from node.config.load import Config
from node.process.workspace import Workspace
from node.version import VERSION, commit
from storage.durable_files import sync_folder
from storage.errors import Conflict, InvalidInput
from storage.postgres import dump
from storage.postgres.connector import Target
from storage.postgres.pool import Database, Tx
from storage.rows import ledger, node_state
from storage.rows.ledger import HeadRow
from storage.rows.node_state import DatabaseFacts

FORMAT: Final = 1  # version of the manifest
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


class BackupRefused(InvalidInput):
    """The backup cannot be restored."""

    code = "backup_refused"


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


async def write_backup(
    workspace: Workspace,
    config: Config,
    db: Database,
    target: Target,
    folder: Path,
    now: datetime,
    say: ProgressCallback,
) -> Manifest:
    """Write a backup into `folder`, which appears when it is complete. The node may run meanwhile.

    Raises Conflict when the folder has files, InvalidInput when it is in the workspace, and
    DumpFailed.
    """
    building = _staging_path(folder, workspace)
    window = config.erasure.settings().backup_window_ms
    try:
        building.mkdir(mode=0o700, parents=True)  # inside `try`: a signal may follow
        workspace.backed_up.touch(0o600)  # first, so that a restored workspace has it too
        sync_folder(workspace.backed_up.parent)
        facts, head = await db.read(_dump, workspace, target, building, say)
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
        manifest = msgspec.structs.replace(manifest, sha256=manifest.digest())
        text = msgspec.json.format(msgspec.json.encode(manifest), indent=2)
        with _new_file(building / MANIFEST) as file:
            file.write(text)
        building.rename(folder)
        sync_folder(folder.parent)
    except BaseException:
        for _ in range(REMOVALS):  # the copying thread stops once its folder is gone
            shutil.rmtree(building, ignore_errors=True)
            if not building.exists():
                break
        raise
    return manifest


def read_backup(folder: Path, say: ProgressCallback) -> Manifest:
    """The manifest, after a check of every file. Blocking; raises BackupRefused naming the file."""
    file = folder / MANIFEST
    try:
        manifest = msgspec.json.decode(file.read_bytes(), type=Manifest)
    except FileNotFoundError:
        raise BackupRefused(f"{folder} is not a backup: it has no {MANIFEST}") from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise BackupRefused(f"{file} is damaged") from error
    if manifest.format > FORMAT:
        raise BackupRefused(
            f"{file}: created by mnemesh {manifest.version}; install that version or a newer one"
        )
    if manifest.sha256 != manifest.digest():
        raise BackupRefused(f"{file} is damaged")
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


async def _dump(
    tx: Tx, workspace: Workspace, target: Target, building: Path, say: ProgressCallback
) -> tuple[DatabaseFacts, HeadRow | None]:
    """Dump the snapshot of this transaction, and copy the workspace's files while it is open.

    Runs in the asyncio thread.
    """
    facts, head = await node_state.describe(tx), await ledger.head(tx)
    await asyncio.to_thread(_copy_files, workspace, building / FILES)
    file = building / DUMP

    def tick() -> None:
        if not building.exists():
            raise dump.DumpFailed(STOPPED)
        size = file.stat().st_size if file.exists() else 0
        say(f"database: {size >> 20:,} MiB")

    await asyncio.to_thread(dump.dump, target, facts.snapshot, file, tick)
    return facts, head


def _copy_files(workspace: Workspace, folder: Path) -> None:
    """Copy the files that startup does not recreate, except hidden ones.

    Hidden files are unfinished writes, and the key of the secret store. Raises DumpFailed if
    the parent of `folder` is deleted meanwhile.
    """
    root, servers = workspace.root, workspace.pg.parent.glob("pg*")
    # `hot` and `cold` have search indexes.
    made = {workspace.hot, workspace.cold, workspace.ledger, workspace.daemon, *servers}
    # A restored spool would bring back turns that were stored and forgotten since.
    made.add(workspace.spool)
    files = [workspace.auth_secret]  # startup recreates the other files in `daemon`
    for place, folders, names in os.walk(root):
        here = Path(place)
        folders[:] = [name for name in folders if here / name not in made]
        files += [here / name for name in names if here / name not in made and name[0] != "."]
    try:
        folder.mkdir(mode=0o700)
        for file in files:
            if file.is_file():
                copy_file(file, folder, file.relative_to(root))
    except FileNotFoundError:
        if folder.parent.exists():
            raise
        raise dump.DumpFailed(STOPPED) from None


def _measure(folder: Path, say: ProgressCallback) -> dict[str, FileChecksum]:
    files = sorted(file for file in folder.rglob("*") if file.is_file())
    return {file.relative_to(folder).as_posix(): _checksum(file, say) for file in files}


def _checksum(file: Path, say: ProgressCallback) -> FileChecksum:
    digest, size = hashlib.sha256(), 0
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
        os.fsync(file.fileno())
