"""`mnemesh.open`: a client that brings its own node.

The client is imported while the node starts, since each takes a while.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from mnemesh.client.exceptions import ClientError, InvalidArgument
from mnemesh.client.folders import workspace_folder
from mnemesh.installation import server_fault
from mnemesh.lease import PROGRAM, START_TIMEOUT_S, Lease, cause_of_exit

if TYPE_CHECKING:
    from mnemesh.client.client import Client
    from mnemesh.leased_client import EmbeddedClient as EmbeddedClient
else:

    def __getattr__(name: str) -> object:
        if name == "EmbeddedClient":
            return import_module("mnemesh.leased_client").EmbeddedClient
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def open(
    path: str | os.PathLike[str] | None = None,
    *,
    agent: str | None = None,
    token: str | None = None,
    require_user: bool = False,
    model: str | os.PathLike[str] | None = None,
    start_timeout_s: float = START_TIMEOUT_S,
) -> EmbeddedClient:
    """Open the memory in a folder, creating it if it does not exist.

        with mnemesh.open("./memory") as memory:
            memory.remember("Deploys run on Friday")
            print(memory.recall("when do we deploy?").hits[0].content)

    If a node already serves the folder, the client attaches to it. Otherwise one is started as a
    child process on a free port. That node is shared by all programs that open the folder, is
    restarted if it dies, and stops when the last program closes its client or exits. A node
    started with `mnemesh up` is never stopped.

    `path`: the workspace; default: MNEMESH_WORKSPACE or ~/.mnemesh.
    `agent`, `token`, `require_user`: as for `open_client`.
    `model`: the embedding model of a new workspace: "bundled" (the default), "minilm",
    "multilingual" or a folder. It is downloaded once, with progress on standard error. An existing
    workspace must have this model already; `mnemesh model use` changes it.
    `start_timeout_s`: how long to wait for the node to become ready.

    Raises InvalidArgument for an unusable folder or model, and NodeUnavailable with the reason if
    the node does not start. With only `mnemesh-client` installed, raises ClientError.
    """
    lease = _lease(path, model, start_timeout_s)
    from mnemesh.leased_client import EmbeddedClient

    return EmbeddedClient(lease, agent=agent, token=token, require_user=require_user)


@asynccontextmanager
async def open_async(
    path: str | os.PathLike[str] | None = None,
    *,
    agent: str | None = None,
    token: str | None = None,
    require_user: bool = False,
    model: str | os.PathLike[str] | None = None,
    start_timeout_s: float = START_TIMEOUT_S,
) -> AsyncIterator[Client]:
    """`open` for asyncio and trio: `async with mnemesh.open_async("./memory") as memory`."""
    import anyio.to_thread

    lease = await anyio.to_thread.run_sync(partial(_lease, path, model, start_timeout_s))
    from mnemesh.client.client import open_client
    from mnemesh.leased_client import address_of

    try:
        async with open_client(
            address_of(lease), agent=agent, token=token, require_user=require_user
        ) as client:
            yield client
    finally:
        with anyio.CancelScope(shield=True):
            await anyio.to_thread.run_sync(lease.release)


def _lease(
    path: str | os.PathLike[str] | None, model: str | os.PathLike[str] | None, timeout_s: float
) -> Lease:
    if fault := server_fault("`mnemesh.open`"):
        raise ClientError(fault)
    for name, value in {"path": path, "model": model}.items():
        if not isinstance(value, str | os.PathLike | None):
            raise InvalidArgument(
                f"{name}: expected a string or a path, not {type(value).__name__}"
            )
    if not isinstance(timeout_s, int | float):
        raise InvalidArgument("start_timeout_s: expected a number of seconds")
    if path is not None and not os.fspath(path).strip():
        raise InvalidArgument("path must not be empty")
    given = None if path is None else Path(path)
    workspace = workspace_folder(given, os.environ, Path.home())
    if model is not None:
        _init(workspace, os.fspath(model))
    return Lease(workspace, timeout_s, partial(import_module, "mnemesh.leased_client"))


def _init(workspace: Path, model: str) -> None:
    """Run `mnemesh init --model`, relay its progress, and raise its error."""
    command = [*PROGRAM, "init", f"--path={workspace}", f"--model={model}"]
    reason = ""
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        errors="replace",
    ) as process:
        for line in process.stderr or ():
            if reason or line.startswith(("Error: ", "Traceback ")):
                reason += line
            else:
                print(line, end="", file=sys.stderr, flush=True)
    if process.returncode:
        cause = cause_of_exit(process.returncode, reason)
        is_refusal = reason.startswith("Error: ")
        raise InvalidArgument(cause if is_refusal else f"`mnemesh init` failed: {cause}")
