"""The operator's cluster key, and the move of a workspace's keys into the database."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

from node.access.tokens import SECRET_BYTES, SHARED_SECRET, load_or_create_secret
from node.config.load import load_config
from node.process.workspace import Workspace
from storage.durable_files import sync_folder, write_file
from storage.errors import ungrouped
from storage.identity.keyring import MOVED, KeyStore
from storage.postgres.asyncio_thread import AsyncioThread, open_asyncio_thread
from storage.postgres.connector import connect, set_search_path
from storage.postgres.database_errors import DRIVER_ERRORS, translate
from storage.postgres.pool import Database, Tx
from storage.rows.local import node_files, node_state
from storage.rows.local.node_files import ClusterKeyError, SealedFiles
from storage.rows.local.node_state import DatabaseTaken
from storage.settings import DatabaseSettings

KEY: Final = "MNEMESH_CLUSTER_KEY"
KEY_FILE: Final = "MNEMESH_CLUSTER_KEY_FILE"
KEY_BYTES: Final = 32
HOW: Final = f"set {KEY_FILE} to the file with the cluster key, or {KEY} to the key"
_MAKE: Final = "64 hex digits, as from `openssl rand -hex 32`"
_NOTE: Final = b"This node's keys are in its database, encrypted under the cluster key.\n"


def cluster_key(environ: Mapping[str, str]) -> bytes | None:
    """The key that the environment gives, if any. Raises ClusterKeyError."""
    text = environ.get(KEY)
    name = environ.get(KEY_FILE)
    if text and name:
        raise ClusterKeyError(f"set either {KEY} or {KEY_FILE}, not both")
    if name:
        try:
            with Path(name).expanduser().open("rb") as file:
                data = file.read(1024)
        except OSError as error:
            raise ClusterKeyError(f"{KEY_FILE}: cannot read {name}: {error.strerror}") from None
        return _from_hex(data.decode("ascii", "replace"), f"{KEY_FILE}: {name} must contain")
    return _from_hex(text, f"{KEY} must be") if text else None


def _from_hex(text: str, demand: str) -> bytes:
    try:
        key = bytes.fromhex(text.strip())
    except ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise ClusterKeyError(f"{demand} {_MAKE}")
    return key


async def open_shared(db: Database, key: bytes) -> SealedFiles:
    """The keys in a database, for a process that only reads. Raises StartRefused."""
    shared = SealedFiles(key)
    shared.db = db
    await shared.refresh()
    if not shared.names():
        raise ClusterKeyError(
            "the database has no keys yet: start the active node with the cluster key first"
        )
    return shared


class DatabaseState(NamedTuple):
    """How far a database is set up."""

    has_tables: bool = False  # for keys and lease
    owner: str = ""  # the node's id and location
    has_run: bool = False  # whether a node has finished its first start


async def peek(asyncio_thread: AsyncioThread, dsn: str, shared: SealedFiles) -> DatabaseState:
    """Load the keys before there is a lock or a pool. Raises StartRefused."""

    async def read() -> DatabaseState:
        session = await connect(dsn, DatabaseSettings())
        try:
            await set_search_path(session, None)
            await session.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            tx = Tx(session)
            if has_tables := await node_files.has_tables(tx):
                await shared.load(tx, anew=True)
            if not await node_state.is_claimed(tx):
                return DatabaseState(has_tables)
            owner, seen = await node_state.get(tx, "owner"), await node_state.last_seen_ms(tx)
            return DatabaseState(has_tables, (owner or b"").decode(), seen is not None)
        except DRIVER_ERRORS as error:
            raise translate(error) from None
        finally:
            session.terminate()

    return await asyncio_thread.call(read)


async def read_shared(workspace: Workspace, environ: Mapping[str, str]) -> SealedFiles:
    """The keys in a workspace's database, for a command; none before they are moved there.

    Raises StartRefused.
    """
    key = cluster_key(environ)
    dsn = load_config(workspace.root, environ).config.database.dsn
    if key is None or dsn is None:
        raise missing_key(has_dsn=dsn is not None)
    shared = SealedFiles(key)
    with ungrouped():
        async with open_asyncio_thread() as asyncio_thread:
            found = await peek(asyncio_thread, dsn, shared)
    check_workspace(workspace, shared, found.owner)
    return shared


def missing_key(*, has_dsn: bool) -> ClusterKeyError:
    """The refusal to work without the keys that are in the database."""
    also = "" if has_dsn else ", and database.dsn to that database"
    return ClusterKeyError(f"the node's keys are encrypted in its database: {HOW}{also}")


def check_workspace(workspace: Workspace, shared: SealedFiles, owner: str) -> None:
    """Raise StartRefused unless the workspace is new, or of the node that has the database."""
    local = KeyStore(workspace.keys)
    owner_id, _, where = owner.partition(" ")
    if shared.names():
        known = local.known_id() if local.is_moved or local.is_used else None
        if known not in (None, KeyStore(workspace.keys, shared).node().node_id):
            raise DatabaseTaken(
                f"the database belongs to node {owner_id} ({where}), and {workspace.root} to "
                "another: give a standby an empty workspace"
            )
    elif local.is_moved:
        raise ClusterKeyError(
            f"the keys of {workspace.root} were moved into a database, but this one has none: "
            "check database.dsn, or restore a backup"
        )
    elif owner and not local.has_lost_certificate and (local.known_id() or b"").hex() != owner_id:
        raise DatabaseTaken(
            f"the database belongs to node {owner_id} ({where}), whose keys are still in its "
            "workspace: restart that node with the cluster key first"
        )


def collect_keys(workspace: Workspace) -> dict[str, bytes]:
    """The keys of a workspace by path; those that are made on first use are made now."""
    keys = KeyStore(workspace.keys)
    keys.check()
    keys.node()
    keys.own_handle_key()
    for make in (keys.erasure_key, keys.ledger_key, keys.operator_key):
        make()
    found = {
        path.relative_to(workspace.root).as_posix(): path.read_bytes()
        for path in workspace.keys.rglob("*")
        if path.is_file() and not path.name.startswith(".")  # hidden: an unfinished write
    }
    return found | {SHARED_SECRET: load_or_create_secret(workspace.auth_secret)}


def drop_local_keys(workspace: Workspace, shared: SealedFiles) -> None:
    """Delete the keys that are in the database now, or were never used; the certificate stays."""
    folder = workspace.keys
    certificate = shared.read("keys/node.crt")
    assert certificate is not None
    if (folder / MOVED).exists() and not (folder / "node.key").exists():
        return
    workspace.auth_secret.unlink(missing_ok=True)
    write_file(folder / "node.crt", certificate)
    write_file(folder / MOVED, _NOTE)
    for path in sorted(folder.iterdir(), key=lambda each: each.name == "node.key"):  # that one last
        if path.is_dir():
            shutil.rmtree(path)
        elif path.name not in ("node.crt", MOVED):
            path.unlink()
    sync_folder(folder)


def take_new_token_secret(workspace: Workspace, shared: SealedFiles) -> None:
    """Move a token secret that the operator has written into the database. Blocking."""
    path = workspace.auth_secret
    if path.is_file() and path.stat().st_size >= SECRET_BYTES:  # else it is still being written
        shared.change({SHARED_SECRET: load_or_create_secret(path)})
        path.unlink()
