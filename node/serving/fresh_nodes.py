"""Runs one empty node after another in a workspace, for the pytest plugin.

A new process for each test would take seconds, and deleting a test's agents would leave its holds,
erasures and projects. So this process and its PostgreSQL keep running, and each node starts from
a copy of the database and the files that a first, unused node has left.

The process prints a line whenever a node is ready. A line on its standard input replaces the node,
and the end of that input ends the process.
"""

from __future__ import annotations

import gc
import itertools
import shutil
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import trio

from node.config.load import load_config
from node.process.signals import Signals
from node.process.workspace import Workspace
from node.serving.run import run_on_server
from node.serving.start import announce_added_user, prepare_process
from node.telemetry.logs import open_logs
from storage.errors import ungrouped
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.database_copy import restore_database, save_database
from storage.postgres.embedded import EmbeddedServer, run_embedded
from storage.settings import EmbeddedSettings

NODES_PER_COLLECTION: Final = 16
"""A node exempts its objects from garbage collection, and a full collection is slow."""


def run_fresh_nodes(workspace: Workspace) -> None:
    """Serve a new workspace until standard input ends. Its data is not safe from a crash."""
    prepare_process()
    config = load_config(workspace.root, {}).config
    announce_added_user(config, lambda line: print(line, file=sys.stderr))
    settings = EmbeddedSettings(durable=False)
    with (
        workspace.lock(),
        open_logs(workspace.logs, config.log.settings()),
        run_embedded(workspace.pg, workspace.logs / "postgresql.log", settings) as server,
        ungrouped(),
    ):
        gc.enable()
        trio.run(_run_nodes, workspace, server)


async def _run_nodes(workspace: Workspace, server: EmbeddedServer) -> None:
    saved_files = workspace.daemon / "empty"
    is_wanted = True

    async def serve_test() -> None:
        nonlocal is_wanted
        print("ready", flush=True)
        is_wanted = bool(await trio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True))

    async with open_asyncio_thread() as thread:
        await _run_node(workspace, server, trio.lowlevel.checkpoint)
        await save_database(thread, server)
        _save_files(workspace, saved_files)
        for count in itertools.count(1):
            await _run_node(workspace, server, serve_test)
            if not is_wanted:
                return
            await restore_database(thread, server)
            _restore_files(workspace, saved_files)
            if count % NODES_PER_COLLECTION == 0:
                gc.unfreeze()


async def _run_node(
    workspace: Workspace, server: EmbeddedServer, use: Callable[[], Awaitable[None]]
) -> None:
    """Start a node, await `use` once it is ready, and stop it."""
    signals = Signals()
    is_ready = trio.Event()

    def announce(line: str) -> None:
        if line.startswith("ready:"):
            is_ready.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_on_server, workspace, server, signals, announce)
        await is_ready.wait()
        await use()
        signals.stop.set()


def _node_files(workspace: Workspace) -> list[Path]:
    """The files and folders that belong to one node, and not to this process or its server."""
    memory = workspace.pg.parent
    outer = [each for each in workspace.root.iterdir() if each not in (memory, workspace.daemon)]
    inner = [each for each in memory.iterdir() if each.stem != workspace.pg.name]
    return [*outer, *inner]


def _save_files(workspace: Workspace, saved: Path) -> None:
    (saved / workspace.pg.parent.name).mkdir(parents=True)
    for path in _node_files(workspace):
        copy = shutil.copytree if path.is_dir() else shutil.copy2
        copy(path, saved / path.relative_to(workspace.root))
    for folder in (workspace.root, workspace.pg.parent):
        shutil.copymode(folder, saved / folder.relative_to(workspace.root))


def _restore_files(workspace: Workspace, saved: Path) -> None:
    for path in _node_files(workspace):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
    workspace.auth_secret.unlink(missing_ok=True)  # it has signed the tokens of the last test
    shutil.copytree(saved, workspace.root, dirs_exist_ok=True)
