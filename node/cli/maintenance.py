"""`mnemesh backup`, `restore`, `restore-check`, `migrate` and `reembed`.

They open the database themselves instead of calling a node, so they also work while it is stopped.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, nullcontext
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
from rich.console import Console

from node.cli.command_group import (
    Failure,
    existing_workspace,
    find_workspace,
    path_option,
    read_config,
    with_path,
)
from node.cli.model_choice import warn_of_members
from node.cli.terminal import duration, memory_count, print_json, print_pairs, safe
from node.process.workspace import Workspace
from storage.errors import MnemeshError

if TYPE_CHECKING:
    from node.admin.backup import Manifest
    from node.admin.restore import Restored, RestoreState
    from node.config.load import Config
    from node.config.model_keys import ModelKeys
    from node.workers.embedding_migration import Estimate, Step
    from storage.postgres.asyncio_thread import AsyncioThread
    from storage.postgres.connector import Target
    from storage.postgres.pool import Database


PROGRESS_COLUMNS: Final = 60
"""A line of progress is padded to this width, so that it covers the previous one."""
STATEMENT_S: Final = 86_400.0
"""Statement timeout of `reembed`, which counts and deletes vectors of all memories."""

TOKENS_KEPT: Final = (
    "warning: this backup is from before 0.4, so its tokens stay valid, including any that were "
    "revoked since. Check `mnemesh token list`, and revoke those again."
)
TOKENS_ENDED: Final = (
    "All tokens have ended, because the restored node cannot know which were revoked since. "
    "Issue new ones with `mnemesh token create`."
)
UNKNOWN: Final = (
    "warning: nothing has recorded all that was deleted since the backup, so erased users and "
    "forgotten memories may be served again, and restrictions and legal holds may be missing. "
    "Other members of a mesh return only the deletions of shared data. Repeat the rest from your "
    "own records, then run `mnemesh restore-check --accept`. With backup.keyring, a restore does "
    "all of this by itself."
)
NAME_DATABASE: Final = (
    "If the node uses an external one, set MNEMESH_DSN for this command as for the node, or "
    "database.dsn in agent.yaml."
)
MOST_LISTED: Final = 20
UNKNOWN_TEXTS: Final = {
    "private": (
        "those of private data, and restrictions and holds that no member has returned; repeat "
        "them, then pass --accept"
    ),
    "all": "ALL SINCE THE BACKUP: erased data may be served; repeat them, then pass --accept",
}


def _run_offline[R](path: str | None, work: Callable[..., Awaitable[R]], *arguments: Any) -> R:
    """Runs `work(workspace, *arguments)` while the workspace is locked. Raises Failure."""
    workspace = existing_workspace(path)
    workspace.prepare()
    with workspace.lock():
        return _run(work, workspace, *arguments)


def _run[R](work: Callable[..., Awaitable[R]], *arguments: Any) -> R:
    """Runs `work(*arguments)` in trio. Raises Failure with the text of the first error.

    SIGTERM is turned into SIGINT, so that partial copies of keys and memories are cleaned up. The
    SIGINT handler is reset, since shell scripts start background jobs with SIGINT ignored.
    """
    import trio

    stops: list[int] = []

    def stop(number: int, _: object) -> None:
        stops.append(number)
        signal.raise_signal(signal.SIGINT)

    interrupt = signal.signal(signal.SIGINT, signal.default_int_handler)
    former = signal.signal(signal.SIGTERM, stop)
    try:
        return trio.run(work, *arguments, restrict_keyboard_interrupt_to_checkpoints=True)
    except (MnemeshError, OSError, ExceptionGroup) as raised:
        error: BaseException = raised
        if isinstance(raised, ExceptionGroup):
            known, others = raised.split((MnemeshError, OSError))
            if known is None or others is not None:
                raise
            error = known.subgroup(MnemeshError) or known
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if not isinstance(error, OSError):
            if stops:  # a PostgreSQL tool reports this as a lost connection
                raise click.Abort from None
            raise Failure(str(error)) from None
        if error.strerror is None:
            raise
        # A full disk is reported without the name of the file.
        raise Failure(f"{error.filename or 'cannot write'}: {error.strerror}") from None
    finally:
        signal.signal(signal.SIGTERM, former)
        signal.signal(signal.SIGINT, interrupt)


@asynccontextmanager
async def _database(
    workspace: Workspace, config: Config
) -> AsyncIterator[tuple[AsyncioThread, Target, Path | None]]:
    """The configured database, or the embedded one with its data folder."""
    from node.admin.lost_database import check_data_folder
    from storage.postgres.asyncio_thread import open_asyncio_thread
    from storage.postgres.embedded import open_embedded

    async with open_asyncio_thread() as asyncio_thread:
        if config.database.dsn is not None:
            yield asyncio_thread, config.database.dsn, None
            return
        check_data_folder(workspace)
        async with open_embedded(workspace.pg, workspace.logs / "postgresql.log") as server:
            yield asyncio_thread, server.connect_kwargs, workspace.pg


@contextmanager
def _progress_line() -> Iterator[Callable[[str], None]]:
    """Yield a callback that updates a status line, shown when standard error is a terminal."""
    with Console(stderr=True).status("") as line:
        yield line.update


@click.command()
@click.argument("folder", metavar="DIR", type=click.Path(path_type=Path))
@path_option
@click.option("--plain", is_flag=True, help="Do not encrypt, even if the node has a keyring.")
@click.option(
    "--rotate",
    is_flag=True,
    help="Write into a new folder in DIR, named after the time, and delete the node's backups in "
    "DIR that erasure.backup_window ends within a day.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the manifest as JSON.")
def backup(folder: Path, path: str | None, plain: bool, rotate: bool, as_json: bool) -> None:
    """Back up the node into the new folder DIR. The node may keep running.

    The backup contains the database, the keys, agent.yaml and the other workspace files. With the
    setting backup.keyring it is encrypted, and an erasure makes its data unreadable there too.
    Otherwise protect it as you would the workspace. Restore it with `mnemesh restore`.

    \b
    Examples:
      mnemesh backup /backups/$(date +%F)
      mnemesh backup /backups --rotate
      mnemesh backup /backups/today --json
    """
    import msgspec

    from node.admin.backup import is_encrypted
    from node.runtime.app import wall
    from storage.identity.keyring import MOVED

    workspace = existing_workspace(path)
    now = wall()
    config = read_config(workspace)
    place = _rotation(workspace, config, folder, now) if rotate else nullcontext(folder)
    with place as folder, _progress_line() as say:
        manifest = _run(_backup, workspace, config, folder.absolute(), now, say, plain)
    if as_json:
        print_json(msgspec.to_builtins(manifest))
        return
    print_pairs(
        [
            ("backup", folder),
            ("memories", manifest.memories),
            ("MiB", sum(file.bytes for file in manifest.files.values()) >> 20),
            ("ledger", f"{manifest.ledger_size} entries"),
            ("delete by", manifest.delete_by or "not declared, see erasure.backup_window"),
        ]
    )
    if is_encrypted(manifest):
        keyring = config.backup.keyring_path
        note = f"is encrypted. Losing the keyring {keyring} loses it; keep the two apart."
    elif f"workspace/keys/{MOVED}" in manifest.files:
        note = (
            "contains all memories unencrypted, and the keys under the cluster key; keep it secret."
        )
    else:
        note = "contains the keys and all memories unencrypted; keep it secret."
    click.echo(f"The backup {note}", err=True)


@contextmanager
def _rotation(workspace: Workspace, config: Config, parent: Path, now: datetime) -> Iterator[Path]:
    """Yield the folder for a new backup, and then delete the expired ones.

    They are deleted even if the new backup fails, because certificates state when backups end.
    """
    from node.admin.backup_expiry import NAME, expire
    from storage.identity.keyring import KeyStore

    window_ms = config.erasure.settings().backup_window_ms
    if not window_ms:
        raise Failure("--rotate needs to know how long backups are kept: set erasure.backup_window")
    try:
        yield parent / now.strftime(NAME)
    finally:
        node_id = (KeyStore(workspace.keys).known_id() or b"").hex()
        try:
            for deleted in expire(parent, node_id, timedelta(milliseconds=window_ms), now):
                click.echo(f"deleted the expired backup {deleted}", err=True)
        except OSError as error:
            raise Failure(f"{error.filename} cannot be deleted: {error.strerror}") from None


async def _backup(
    workspace: Workspace,
    config: Config,
    folder: Path,
    now: datetime,
    say: Callable[[str], None],
    plain: bool,
) -> Manifest:
    from node.admin.backup import write_backup
    from storage.rows.local import node_state

    # A running node raises its clock's reserve in the database and then in the file. Reading in the
    # opposite order keeps an up-to-date database from looking older.
    reserve = node_state.reserve_in_file(workspace.ledger)
    async with _any_database(workspace, config) as (db, target):
        if config.database.dsn is None and await db.read(node_state.stored_reserve) < reserve:
            raise Failure(f"the embedded database is older than the workspace. {NAME_DATABASE}")
        others: list[str] = []
        manifest = await write_backup(
            workspace, config, db, target, folder, now, say, plain=plain, left_out=others
        )
    if names := safe(", ".join(others)):
        click.echo(f"warning: not backed up, since they are not mnemesh's: {names}", err=True)
    return manifest


@asynccontextmanager
async def _any_database(
    workspace: Workspace, config: Config
) -> AsyncIterator[tuple[Database, Target]]:
    """One connection to the database of a running or stopped node."""
    from node.process.mount_points import is_empty
    from storage.postgres.asyncio_thread import open_asyncio_thread
    from storage.postgres.embedded import find_running
    from storage.postgres.pool import open_database
    from storage.settings import DatabaseSettings

    settings = DatabaseSettings(idle_in_transaction_timeout=STATEMENT_S, pool_max=1)
    if is_empty(workspace.root):
        raise Failure(f"{workspace.root} is empty; if the workspace is on another disk, mount it")
    async with AsyncExitStack() as stack:
        if workspace.running_pid() is None:
            workspace.prepare()
            stack.enter_context(workspace.lock())
            asyncio_thread, target, _ = await stack.enter_async_context(
                _database(workspace, config)
            )
        else:
            asyncio_thread = await stack.enter_async_context(open_asyncio_thread())
            if config.database.dsn is None and not workspace.pg.exists():
                raise Failure(f"{workspace.root} has no embedded database. {NAME_DATABASE}")
            target = config.database.dsn or find_running(workspace.pg)
        db = await stack.enter_async_context(open_database(asyncio_thread, target, settings))
        yield db, target


@click.command()
@click.argument("folder", metavar="[DIR]", type=click.Path(path_type=Path), required=False)
@path_option
@click.option(
    "--keyring",
    metavar="FILE",
    type=click.Path(path_type=Path),
    help="The node's current keyring. It opens an encrypted backup, and has the deletions since "
    "any backup. The restored node goes on using it.",
)
@click.option(
    "--finish",
    is_flag=True,
    help="Instead of DIR, accept a database restored with other tools, such as a file copy or "
    "point-in-time recovery.",
)
@click.option(
    "--alone",
    is_flag=True,
    help="Start without fetching deletions from other nodes, because none of them exists any more.",
)
@click.option(
    "--accept",
    is_flag=True,
    help="Restore even if neither a keyring nor a peer knows the deletions since the backup. The "
    "node then serves erased users and forgotten memories until you delete them again.",
)
@click.option(
    "--keep-tokens",
    is_flag=True,
    help="Keep all tokens valid, including any that were revoked since the backup.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the manifest as JSON.")
def restore(
    folder: Path | None,
    path: str | None,
    keyring: Path | None,
    finish: bool,
    alone: bool,
    accept: bool,
    keep_tokens: bool,
    as_json: bool,
) -> None:
    """Create a new workspace from the backup in DIR.

    Every file is verified first. The original node must no longer be running. With --keyring, what
    was erased since stays unreadable, and the node repeats all other deletions and revocations
    before it serves. Without it, the node waits for the deletions that its peers know, and all
    tokens end unless you pass --keep-tokens. Such a restore is refused unless you pass --accept,
    or all memories in the backup are shared with peers.

    \b
    Examples:
      mnemesh restore /backups/2026-08-01 --keyring /mnt/keys/mnemesh.keyring
      mnemesh restore /backups/2026-08-01 --path ~/.mnemesh --accept
      mnemesh restore --finish
    """
    import msgspec

    if finish == (folder is not None):
        raise click.UsageError("specify either DIR or --finish")
    if finish and as_json:
        raise click.UsageError(
            "--json and --finish cannot be combined: there is no manifest to print"
        )
    keyring = keyring.absolute() if keyring else None
    if folder is None:
        done = _run_offline(path, _finish_restore, not alone, keep_tokens, keyring, accept)
        _warn_of(done)
        print_pairs(_keyring_pairs(done))
        click.echo(f"next: {with_path('mnemesh up', find_workspace(path))}")
        return
    workspace = find_workspace(path)
    with _progress_line() as say:
        manifest, done = _run(
            _restore, workspace, folder.absolute(), say, not alone, keep_tokens, keyring, accept
        )
    _warn_of(done)
    if not (keep_tokens or done.ended_tokens or done.knows_deletions):
        click.echo(TOKENS_KEPT, err=True)
    if as_json:
        print_json(msgspec.to_builtins(manifest) | {"restored": msgspec.to_builtins(done)})
        return
    from node.admin.backup import is_encrypted

    left_out = f"erased memories: {done.erased_memories}, destroyed keys: {done.erased_keys}"
    print_pairs(
        [
            ("workspace", workspace.root),
            ("node", manifest.node_id),
            ("as of", manifest.created_at),
            ("memories", manifest.memories - done.erased_memories),
            *([("left out", left_out)] if is_encrypted(manifest) else []),
            *_keyring_pairs(done),
        ]
    )
    if _names_another_database(workspace):
        click.echo(
            f"first: set database.dsn in {workspace.root / 'agent.yaml'} to the address in "
            "MNEMESH_DSN; it still points to the old database"
        )
    click.echo(f"next: {with_path('mnemesh up', workspace)}")


def _warn_of(done: Restored) -> None:
    if not done.knows_deletions:
        click.echo(UNKNOWN, err=True)
    if done.other_objects:
        others = safe(", ".join(done.other_objects))
        click.echo(f"warning: not restored, since they are not mnemesh's: {others}", err=True)
    if done.ended_tokens:
        click.echo(TOKENS_ENDED, err=True)


def _keyring_pairs(done: Restored) -> list[tuple[str, object]]:
    if done.keyring_changed_at is None:
        return []
    return [
        ("keyring as of", done.keyring_changed_at),
        ("to repeat", f"{done.to_repeat} changes from the keyring, before the node serves"),
    ]


def _names_another_database(workspace: Workspace) -> bool:
    """Whether a start without MNEMESH_DSN would use another database than the restore."""
    from node.config.load import load_config

    used = load_config(workspace.root, os.environ).config.database.dsn
    return used != load_config(workspace.root, {}).config.database.dsn


async def _restore(
    workspace: Workspace,
    folder: Path,
    say: Callable[[str], None],
    catch_up: bool,
    keep_tokens: bool,
    keyring: Path | None,
    accept: bool,
) -> tuple[Manifest, Restored]:
    from node.admin.restore import restore_backup
    from node.runtime.app import wall

    return await restore_backup(
        workspace,
        folder,
        os.environ,
        wall(),
        say,
        catch_up=catch_up,
        keep_tokens=keep_tokens,
        keyring_path=keyring,
        accept=accept,
    )


async def _finish_restore(
    workspace: Workspace, catch_up: bool, keep_tokens: bool, keyring: Path | None, accept: bool
) -> Restored:
    from node.admin.restore import finish_restore
    from node.runtime.app import wall
    from storage.postgres.node_lock import hold_lock
    from storage.postgres.pool import open_database

    config = read_config(workspace)
    async with (
        _database(workspace, config) as (asyncio_thread, target, _),
        hold_lock(asyncio_thread, target),
        open_database(asyncio_thread, target) as db,
    ):
        return await finish_restore(
            workspace,
            db,
            config,
            wall(),
            catch_up=catch_up,
            keep_tokens=keep_tokens,
            keyring_path=keyring,
            accept=accept,
        )


@click.command("restore-check")
@path_option
@click.option(
    "--accept",
    is_flag=True,
    help="Confirm that you have repeated the deletions and edits that the node cannot repeat.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def restore_check(path: str | None, accept: bool, as_json: bool) -> None:
    """Check that erasures made since a backup have been reapplied after a restore.

    A restored node does this automatically before it serves requests: it repeats the deletions in
    its keyring and its ledger, and fetches those of other nodes. It then fetches the shared
    memories that they hold. This check works whether the node is running or stopped.

    \b
    Example:
      mnemesh restore-check --path ~/.mnemesh

    \b
    Exit codes:
      0  nothing is missing
      2  the node is still catching up with other nodes, or has deletions to repeat
      3  nothing knows what was deleted since the backup, or an edit that removed text is lost
      5  the ledger and its copy in the workspace disagree
    """
    import msgspec

    found = _run(_check_restore, existing_workspace(path), accept)
    if as_json:
        print_json(msgspec.to_builtins(found))
    else:
        repeated = [f"{each.erasure_id} ({each.state})" for each in found.repeated]
        copy = f"{found.entries} entries, {found.copied} of them in the workspace copy"
        print_pairs(
            [
                ("ledger", copy if found.agrees else f"{copy}: THEY DIFFER"),
                ("other nodes", _other_nodes(found)),
                ("erased again", "\n".join(repeated) or "nothing"),
                ("to erase again", "\n".join(found.lost) or "nothing"),
                *([("keyring", "its deletions wait for the first start")] if found.replays else []),
                ("unknown deletions", _unknown_deletions(found)),
                *([("lost edits", _lost_edits(found.outdated))] if found.outdated else []),
            ]
        )
    click.get_current_context().exit(found.exit_code)


def _other_nodes(found: RestoreState) -> str:
    if found.went_back:
        return "they refuse this node, which is too old to catch up; see `mnemesh status`"
    if found.waits:
        return "waiting for their deletions"
    return "nothing to wait for" if found.in_step else "still fetching their memories"


def _unknown_deletions(found: RestoreState) -> str:
    if found.went_back:
        return "those whose records the other nodes have discarded"
    if found.unknown is not None:
        return UNKNOWN_TEXTS[found.unknown]
    if found.known_until is None:
        return "none"
    return (
        f"none until {found.known_until:%Y-%m-%d %H:%M:%S} UTC, the last change of the keyring\n"
        "If that file was a copy, repeat the later deletions, edits and registered requests."
    )


def _lost_edits(ids: Sequence[str]) -> str:
    more = len(ids) - MOST_LISTED
    return "\n".join(
        [
            "These memories have text again that was removed since the backup:",
            *ids[:MOST_LISTED],
            *([f"and {more:,} more, which --json lists"] if more > 0 else []),
            "Edit or forget them, or pass --accept to keep them as they are.",
        ]
    )


async def _check_restore(workspace: Workspace, accept: bool) -> RestoreState:
    from node.admin.restore import accept_unknown, check_restore

    config = read_config(workspace)
    async with _any_database(workspace, config) as (db, _):
        if accept:
            await accept_unknown(db)
        return await check_restore(db, workspace.ledger)


@click.command()
@path_option
@click.option("--dry-run", is_flag=True, help="Only list the pending migrations.")
def migrate(path: str | None, dry_run: bool) -> None:
    """Migrate the database to this version's schema. The node must be stopped.

    `mnemesh up` also migrates; use this command to preview or schedule the migration.

    \b
    Examples:
      mnemesh migrate --dry-run
      mnemesh migrate
    """
    names = _run_offline(path, _migrate, dry_run)
    for name in names:
        click.echo(f"{'would apply' if dry_run else 'applied'}  {name}")
    if not names:
        click.echo("the schema is up to date")


async def _migrate(workspace: Workspace, dry_run: bool) -> tuple[str, ...]:
    from storage.postgres.migrate import pending
    from storage.postgres.owner_role import migrate_as_owner

    config = read_config(workspace)
    async with _database(workspace, config) as (asyncio_thread, target, _):
        if dry_run:
            return await pending(asyncio_thread, target)
        return await migrate_as_owner(asyncio_thread, target, workspace.pg)


@click.command()
@path_option
@click.option(
    "--model",
    metavar="MODEL",
    help="The model set in agent.yaml, by provider, name or full id. The command stops if it does "
    "not match.",
)
@click.option("--dry-run", is_flag=True, help="Only print the estimated time and disk space.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def reembed(path: str | None, model: str | None, dry_run: bool, as_json: bool) -> None:
    """Recompute all vectors with a different embedding model. The node must be stopped.

    For a local model, `mnemesh model use` does this while the node runs.

    Set the new model in the `embedding` section of agent.yaml first. An interrupted run resumes
    where it stopped, and the old vectors stay in use until all new ones are stored.

    \b
    Examples:
      mnemesh reembed --model bundled --dry-run
      mnemesh reembed --model bundled
    """
    result = _run_offline(path, _reembed, model, dry_run, as_json)
    if as_json:
        print_json(result)


async def _reembed(
    workspace: Workspace,
    model: str | None,
    dry_run: bool,
    as_json: bool,
    keys: ModelKeys | None = None,
) -> dict[str, Any]:
    """Re-embed with the model of agent.yaml, or with that of `keys`, which are then written."""
    from node.config.secret_store import with_secret
    from node.embed.choose import open_embedder
    from node.runtime.app import wall
    from node.workers import embedding_migration
    from storage.identity.access_list import AccessList
    from storage.identity.keyring import KeyStore
    from storage.rows.maintenance import reembed_rows
    from storage.rows.mesh import registry

    config = read_config(workspace)
    section = config.embedding if keys is None else keys.applied_to(config.embedding)
    embedding = section.settings(workspace.models)
    environ = with_secret(os.environ, embedding.api_key_env, workspace.secrets)

    def say(text: str, end: str = "\n") -> None:
        if not as_json:
            sys.stdout.write(text + end)
            sys.stdout.flush()

    async with (
        _stopped_database(workspace, config) as (db, folder),
        open_embedder(embedding, environ) as embedder,
    ):
        name = embedder.model_id.partition("@")[0]
        if model not in {None, embedder.model_id, name, embedding.provider, embedding.model}:
            raise Failure(
                f"agent.yaml specifies the model {embedder.model_id} (provider "
                f"{embedding.provider}), not {model}; change its `embedding` section first"
            )
        plan = await embedding_migration.estimate(db, embedder, folder)
        if plan is None:
            say(f"all memories are already embedded with {embedder.model_id}")
            result = {"model": embedder.model_id, "embedded": 0, "needed": 0}
        else:
            say(_estimate_text(plan))
            access = await db.read(registry.read_access, AccessList())
            warn_of_members(max(len({*access.nodes()}) - 1, 0))
            if dry_run:
                return {**_estimate_json(plan), "embedded": 0}
            embedded = await embedding_migration.reembed(
                db, embedder, plan, wall, _progress(say), settings=keys.json() if keys else None
            )
            count = memory_count(embedded)
            say(f"done: {count} embedded with {embedder.model_id}; start the node")
            result = {**_estimate_json(plan), "embedded": embedded}
            for file in (*workspace.hot.iterdir(), *workspace.cold.iterdir()):
                file.unlink()  # the indexes of the old vectors
        if keys is not None:
            await db.transact(reembed_rows.abandon)  # an unfinished switch to a third model
            keys.write(workspace.root / "agent.yaml", config.embedding)
            # With keys in the database there may be standbys, which still need the record.
            if not KeyStore(workspace.keys).is_moved:
                await db.transact(reembed_rows.forget_switch)
        return result


def switch_stopped(path: str | None, keys: ModelKeys, as_json: bool) -> str:
    """`model use` for a stopped node; returns the id of the model. Raises Failure."""
    model_id: str = _run_offline(path, _reembed, None, False, as_json, keys)["model"]
    return model_id


def cancel_stopped(path: str | None) -> dict[str, str | None]:
    """`model cancel` for a stopped node. Raises Failure."""
    from node.workers.embedding_migration import discard
    from storage.rows.maintenance import reembed_rows
    from storage.rows.memory import memories

    async def cancel(workspace: Workspace) -> dict[str, str | None]:
        config = read_config(workspace)
        async with _stopped_database(workspace, config) as (db, _):
            cancelled = await db.transact(reembed_rows.abandon)
            model = await db.read(memories.stored_model)
            await discard(db)
            return {"model": model, "cancelled": cancelled}

    return _run_offline(path, cancel)


@asynccontextmanager
async def _stopped_database(
    workspace: Workspace, config: Config
) -> AsyncIterator[tuple[Database, Path | None]]:
    """The locked and migrated database, and the data folder of an embedded one."""
    from storage.postgres.node_lock import hold_lock
    from storage.postgres.owner_role import migrate_as_owner
    from storage.postgres.pool import open_database
    from storage.settings import DatabaseSettings

    async with (
        _database(workspace, config) as (asyncio_thread, target, folder),
        hold_lock(asyncio_thread, target),
    ):
        await migrate_as_owner(asyncio_thread, target, workspace.pg)
        settings = DatabaseSettings(statement_timeout=STATEMENT_S)
        async with open_database(asyncio_thread, target, settings) as db:
            yield db, folder


def _progress(say: Callable[[str, str], None]) -> Callable[[Step], None]:
    """Reports every step on a terminal, else one line for every 5 %."""
    shown = set[int]()

    def report(step: Step) -> None:
        part = 20 * step.done // max(step.total, 1)
        terminal = sys.stdout.isatty()
        if terminal or part not in shown:
            shown.add(part)
            text = f"{step.done:,} of {step.total:,}, {duration(step.seconds_left)} left"
            if terminal:
                say(text.ljust(PROGRESS_COLUMNS), "\r")
            else:
                say(text, "\n")

    return report


def _estimate_json(plan: Estimate) -> dict[str, Any]:
    return {
        "old_model": plan.old_model,
        "model": plan.new_model,
        "needed": plan.rows,
        "done_before": plan.done,
        "estimated_seconds": round(plan.seconds, 1),
        "estimated_bytes": plan.bytes,
        "free_bytes": plan.free_bytes,
        "fits": plan.fits,
    }


def _estimate_text(plan: Estimate) -> str:
    free = "" if plan.free_bytes is None else f" of {plan.free_bytes >> 20:,} MiB free"
    before = f" ({plan.done:,} already done)" if plan.done else ""
    return (
        f"{memory_count(plan.rows)} to convert from {plan.old_model} to {plan.new_model}{before}: "
        f"about {duration(plan.seconds)}, {max(plan.bytes >> 20, 1):,} MiB{free}"
    )


COMMANDS: Final = (backup, restore, restore_check, migrate, reembed)
