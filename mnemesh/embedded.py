"""`mnemesh.open`: a client that brings its own node."""

from __future__ import annotations

import atexit
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import anyio
import anyio.abc
import anyio.to_thread

from mnemesh.client.address import SOCKET, NodeAddress, workspace_folder
from mnemesh.client.blocking import BlockingClient
from mnemesh.client.client import Client, open_client
from mnemesh.client.exceptions import ClientError, InvalidArgument
from mnemesh.lease import PROGRAM, START_TIMEOUT_S, Lease


def open(
    path: str | os.PathLike[str] | None = None,
    *,
    agent: str | None = None,
    token: str | None = None,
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
    `agent`, `token`: as for `open_client`.
    `model`: the embedding model of a new workspace: "bundled" (the default), "minilm",
    "multilingual" or a folder. It is downloaded once, with progress on standard error. An existing
    workspace must have this model already; `mnemesh model use` changes it.
    `start_timeout_s`: how long to wait for the node to become ready.

    Raises InvalidArgument for an unusable folder or model, and NodeUnavailable with the reason if
    the node does not start.
    """
    return EmbeddedClient(_lease(path, model, start_timeout_s), agent=agent, token=token)


@asynccontextmanager
async def open_async(
    path: str | os.PathLike[str] | None = None,
    *,
    agent: str | None = None,
    token: str | None = None,
    model: str | os.PathLike[str] | None = None,
    start_timeout_s: float = START_TIMEOUT_S,
) -> AsyncIterator[Client]:
    """`open` for asyncio and trio: `async with mnemesh.open_async("./memory") as memory`."""
    lease = await anyio.to_thread.run_sync(partial(_lease, path, model, start_timeout_s))
    try:
        async with open_client(_address(lease), agent=agent, token=token) as client:
            yield client
    finally:
        with anyio.CancelScope(shield=True):
            await anyio.to_thread.run_sync(lease.release)


class EmbeddedClient(BlockingClient):
    """The `BlockingClient` that `open` returns; it keeps its node running until it is closed."""

    def __init__(self, lease: Lease, *, agent: str | None, token: str | None) -> None:
        self._lease = lease
        try:
            super().__init__(_address(lease), agent=agent, token=token)
        except BaseException:
            lease.release()
            raise
        atexit.register(self.close)

    @property
    def path(self) -> Path:
        """The workspace."""
        return self._lease.workspace

    def close(self) -> None:
        """Close the connection; the last user also waits for the node to stop. Idempotent."""
        atexit.unregister(self.close)
        try:
            super().close()
        finally:
            self._lease.release()


@dataclass(frozen=True, slots=True, kw_only=True)
class _LeasedAddress(NodeAddress):
    """The socket of a node that is started again when it does not answer."""

    lease: Lease

    async def connect(self) -> anyio.abc.ByteStream:
        try:
            return await NodeAddress.connect(self)
        except (FileNotFoundError, ConnectionRefusedError):
            try:
                await anyio.to_thread.run_sync(self.lease.revive, abandon_on_cancel=True)
            except ClientError as error:
                raise ConnectionError(str(error)) from error
        return await NodeAddress.connect(self)


def _lease(
    path: str | os.PathLike[str] | None, model: str | os.PathLike[str] | None, timeout_s: float
) -> Lease:
    if path is not None and not os.fspath(path).strip():
        raise InvalidArgument("path must not be empty")
    given = None if path is None else Path(path)
    workspace = workspace_folder(given, os.environ, Path.home())
    if model is not None:
        _init(workspace, os.fspath(model))
    return Lease(workspace, timeout_s)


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
            if reason or line.startswith("Error: "):
                reason += line
            else:
                print(line, end="", file=sys.stderr, flush=True)
    if process.returncode:
        reason = reason.removeprefix("Error: ").strip()
        raise InvalidArgument(reason or f"`mnemesh init` exited with status {process.returncode}")


def _address(lease: Lease) -> NodeAddress:
    return _LeasedAddress(path=str(lease.workspace / ".daemon" / SOCKET), lease=lease)
