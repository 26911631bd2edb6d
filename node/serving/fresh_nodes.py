"""Runs one empty node after another in a workspace, for the pytest plugin.

A new process for each test would take seconds, and deleting a test's agents would leave its holds,
erasures and projects. So this process and its PostgreSQL keep running, and each node starts from
a copy of the database and the files that a first, unused node has left.

The process prints a line whenever a node is ready. A line on its standard input replaces the node,
and the end of that input or a signal ends the process.
"""

from __future__ import annotations

import gc
import itertools
import os
import shutil
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import trio

from node.config.load import load_config
from node.process.signals import Signals, receive_signals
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
    async with open_asyncio_thread() as thread:
        if not await _run_node(workspace, server, _leave_unused):
            return
        await save_database(thread, server)
        _save_files(workspace, saved_files)
        for count in itertools.count(1):
            if not await _run_node(workspace, server, _serve_test):
                return
            await restore_database(thread, server)
            _restore_files(workspace, saved_files)
            if count % NODES_PER_COLLECTION == 0:
                gc.unfreeze()


async def _leave_unused() -> bool:
    return True


async def _serve_test() -> bool:
    print("ready", flush=True)
    await trio.lowlevel.wait_readable(sys.stdin)
    return bool(os.read(sys.stdin.fileno(), 1))


async def _run_node(
    workspace: Workspace, server: EmbeddedServer, use: Callable[[], Awaitable[bool]]
) -> bool:
    """Run a node until a signal or the end of `use`, which says whether another node is wanted."""
    signals = Signals()
    is_ready = trio.Event()
    is_next_wanted = False

    def announce(line: str) -> None:
        if line.startswith("ready:"):
            is_ready.set()

    async def use_and_stop() -> None:
        nonlocal is_next_wanted
        await is_ready.wait()
        is_next_wanted = await use()
        signals.stop.set()

    async with trio.open_nursery() as nursery:
        await nursery.start(receive_signals, signals)
        nursery.start_soon(use_and_stop)
        await run_on_server(workspace, server, signals, announce)
        nursery.cancel_scope.cancel()
    return is_next_wanted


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
