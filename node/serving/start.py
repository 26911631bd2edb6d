"""Prepares the process of a node.

Importing the node is most of a start. So this module imports only what it takes to start PostgreSQL
and to load the model, and both go on in threads while `run.py` is imported.
"""

from __future__ import annotations

import ctypes
import gc
import os
import resource
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from importlib import import_module
from typing import TYPE_CHECKING, TextIO

from node.config.load import Config
from node.config.ports import check_ports
from node.embed.embedder import load_bundled
from node.import_guard import check_imports
from node.process.roles import Role
from node.process.workspace import Workspace
from node.runtime.own_server import server_arguments
from node.upgrade.settings import load_upgraded_config
from node.version import commit
from storage.postgres.embedded import run_embedded
from storage.postgres.install import SYSTEM_USER, add_system_user

if TYPE_CHECKING:
    from node.readers.reader import Parent

SWITCH_S = 0.001
"""The GIL switch interval in seconds. With the default of 5 ms, a request waits that long after
each system call."""

YOUNG_OBJECTS = 10_000
"""New objects after which the garbage collector runs. With the default of 700 it traverses every
batch several times, which took a twelfth of an import's time."""

OPEN_FILES = 8_192
"""The wanted limit of open file descriptors; many systems default to 1,024."""
M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3
"""Options of glibc's mallopt."""
MAPPED_BYTES = 1 << 19
"""Allocations of at least this size are returned to the OS when freed. By default glibc raises the
threshold to the largest freed block, so 1 MB texts fragment the heap: three writers of such texts
retained 60 MB, against 25 MB with this setting."""
KEPT_BYTES = 4 << 20
"""Free bytes that may stay at the top of a heap. With glibc's default, a search returns its arrays
to the OS, and the next one takes a page fault for every 4 KiB of them."""


def run_node(
    workspace: Workspace,
    announce: Callable[[str], None],
    console: TextIO | None = None,
    role: Role = Role.ACTIVE,
    parent: Parent | None = None,
    *,
    on_demand: bool = False,
) -> None:
    """Run a node in the foreground until a signal stops it.

    `announce` is called with one line for each service that is ready and for each warning about
    the configuration; `console` gets the log, too. A reader with a `parent` runs beside that node.
    A node that a program starts `on_demand` loads its HTTP server only if that is used. Raises
    StartRefused, and the error that ended a running node.
    """
    prepare_process()
    workspace.prepare()  # the node's folder
    with workspace.lock(), ExitStack() as stack:
        loaded = load_upgraded_config(workspace, os.environ)
        config = loaded.config
        starting = None
        for warning in loaded.warnings:
            announce(f"warning: {warning}")
        if parent is None:
            check_ports(config)
        announce_added_user(config, announce)
        with ThreadPoolExecutor(thread_name_prefix="start") as threads:
            # A new database is created only after the checks that could refuse the start.
            if role is Role.ACTIVE and config.database.dsn is None and workspace.pg.exists():
                embedded = run_embedded(*server_arguments(workspace, config))
                starting = threads.submit(stack.enter_context, embedded)
            # These two fill caches. If one fails, the node's own call reports it.
            threads.submit(commit)
            if config.embedding.provider == "bundled":
                threads.submit(load_bundled)
            from node.serving.run import run_prepared

            if not on_demand:
                import_module("node.asgi.asgi_server")
        gc.freeze()  # modules are never garbage
        gc.enable()
        run_prepared(
            workspace,
            config,
            announce,
            console,
            role=role,
            parent=parent,
            on_demand=on_demand,
            server=starting,
        )


def prepare_process() -> None:
    """Check the installation, and tune the interpreter and the process for a node."""
    check_imports()
    sys.setswitchinterval(SWITCH_S)
    gc.set_threshold(YOUNG_OBJECTS)
    return_large_allocations()
    allow_many_files()


def announce_added_user(config: Config, announce: Callable[[str], None]) -> None:
    """Create the system user for the embedded PostgreSQL if needed, and announce it."""
    if config.database.dsn is None and add_system_user():
        announce(f"warning: added the system user {SYSTEM_USER} to run PostgreSQL")


def return_large_allocations() -> None:
    """Make malloc return freed allocations of at least MAPPED_BYTES to the OS."""
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)  # missing from other C libraries
    if mallopt is not None:
        mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES)
        mallopt(M_TRIM_THRESHOLD, KEPT_BYTES)


def allow_many_files() -> None:
    """Raise the limit of open files to OPEN_FILES, at most to the hard limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES if hard == resource.RLIM_INFINITY else min(OPEN_FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
