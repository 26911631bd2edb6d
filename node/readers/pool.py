"""The readers that a node starts beside itself, to use the cores of its machine.

They share its HTTP port through SO_REUSEPORT. Connections to the agent port are accepted by the
node and dealt out in turn, which also works for its unix socket. A reader's standard input is a
socket to the node: it gets its orders and connections there, and reports whether it can answer.
It stops when the node has ended.
"""

from __future__ import annotations

import array
import logging
import math
import os
import shutil
import signal
import socket
import subprocess
from contextlib import suppress
from typing import Any, Final

import msgspec
import trio

from mnemesh.lease import PROGRAM
from node.process.workspace import Workspace
from node.readers.workspace import readers_folder
from node.services import Services
from storage.errors import Unavailable
from storage.health import TaskKind

log = logging.getLogger(__name__)

REPORT_S: Final = 0.5
SILENT_S: Final = 2.0
"""Seconds without a report after which a reader gets no connections."""
HUNG_S: Final = 60.0
"""Seconds without a report after which a reader that has served is replaced."""
FIRST_RETRY_S = 1.0
LAST_RETRY_S = 60.0
STOP_S: Final = 3.0
# What a reader reports.
READY = b"r"
BEHIND = b"b"
# The kind of a connection that is handed over.
UNIX = b"u"
TLS = b"t"


class Orders(msgspec.Struct, frozen=True):
    """What a reader cannot find in the workspace."""

    database: str | dict[str, Any]
    port: int
    credential: str
    pid: int


def remove_unused(workspace: Workspace, count: int) -> None:
    """Delete the files of readers beyond `count`, which no erasure would clear. Blocking."""
    folder = readers_folder(workspace)
    used = {str(number + 1) for number in range(count)}
    if not folder.is_dir():
        return
    for each in folder.iterdir():
        if each.name not in used:
            shutil.rmtree(each)


class ReaderPool:
    """Starts the readers, replaces those that end, and hands connections over to them."""

    def __init__(self, services: Services, port: int) -> None:
        self._services = services
        assert services.database_target is not None
        target = services.database_target
        credential = services.authority.local_credential
        database = target if isinstance(target, str) else {**target}
        self._orders = Orders(database, port, credential, os.getpid())
        self._ready: dict[socket.socket, float] = {}
        """When each reader last reported that it can answer."""
        self._processes: set[trio.Process] = set()
        self._turn = 0

    async def run(self) -> None:
        """Keep the readers running until cancelled."""
        services = self._services
        services.readers.hand_over = self._hand_over
        services.reloader.on_change(lambda _: self._reload())
        try:
            async with trio.open_nursery() as nursery:
                for number in range(services.reloader.current.readers.count):
                    nursery.start_soon(self._keep_running, number + 1)
        finally:
            services.readers.hand_over = None

    def _reload(self) -> None:
        for process in self._processes:
            process.send_signal(signal.SIGHUP)

    def _hand_over(self, descriptor: int, is_tls: bool) -> bool:
        """Give a new connection to a reader; False if it is the node's own turn."""
        since = trio.current_time() - SILENT_S
        takers = [None, *(control for control, at in self._ready.items() if at >= since)]
        self._turn += 1
        control = takers[self._turn % len(takers)]
        if control is None:
            return False
        rights = socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [descriptor])
        try:
            control.sendmsg([TLS if is_tls else UNIX], [rights])
        except OSError:  # it has just ended
            return False
        return True

    async def _keep_running(self, number: int) -> None:
        health = self._services.local.health
        name = f"reader {number}"
        pause_s = FIRST_RETRY_S
        while True:
            started = trio.current_time()
            try:
                cause = f"it ended with status {await self._run_once(number, name)}"
            except OSError as error:
                cause = f"it cannot be started: {error.strerror}"
            logs = readers_folder(self._services.workspace) / str(number) / "logs"
            log.warning("a reader is restarted", extra={"data": {"worker": name, "reason": cause}})
            health.failed(TaskKind.WORKER, name, Unavailable(f"{cause}; its log is in {logs}"))
            if trio.current_time() - started > LAST_RETRY_S:
                pause_s = FIRST_RETRY_S
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, LAST_RETRY_S)

    async def _run_once(self, number: int, name: str) -> int | None:
        control, readers_end = socket.socketpair()
        with control:
            with readers_end:
                control.sendall(msgspec.json.encode(self._orders) + b"\n")
                root = str(self._services.workspace.root)
                process = await trio.lowlevel.open_process(
                    [*PROGRAM, "up", "--path", root, "--beside", str(number)],
                    stdin=readers_end.fileno(),
                    stdout=subprocess.DEVNULL,
                    start_new_session=True,  # Ctrl-C is for the node, which stops its readers
                )
            control.setblocking(False)
            self._processes.add(process)
            try:
                await self._read_reports(control, name)
            finally:
                self._processes.discard(process)
                self._ready.pop(control, None)
                with trio.CancelScope(shield=True):
                    process.terminate()
                    with trio.move_on_after(STOP_S):
                        await process.wait()
                    process.kill()
                    await process.wait()
        return process.returncode

    async def _read_reports(self, control: socket.socket, name: str) -> None:
        """Read a reader's reports until it ends or hangs."""
        timeout_s = math.inf
        with suppress(OSError, trio.TooSlowError):
            while True:
                with trio.fail_after(timeout_s):
                    await trio.lowlevel.wait_readable(control)
                if not (reports := control.recv(4096)):
                    return
                timeout_s = HUNG_S
                if reports.endswith(READY):
                    self._ready[control] = trio.current_time()
                    self._services.local.health.succeeded(TaskKind.WORKER, name)
                else:
                    self._ready.pop(control, None)
