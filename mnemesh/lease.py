"""Starts the node of a workspace on demand, and keeps it running while any program uses it.

Programs and the node coordinate through `flock` on three files in `.daemon`. The kernel releases
the locks of a killed process, so no state can go stale.

- `users.lock`: each program holds it shared. An on-demand node waits for it exclusively, stops when
  it gets it, and keeps it until it has exited; a program that arrives meanwhile waits and then
  starts a new node. A node started with `mnemesh up` ignores the file, so it is never stopped.
- `on-demand.lock`: an on-demand node holds it shared for as long as its process lives.
- `turn.lock`: held while a program joins or leaves, so that only one starts a node.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from mnemesh.client.exceptions import Closed, InvalidArgument, NodeUnavailable
from mnemesh.client.folders import SOCKET, ownership_fault, short_socket_path
from mnemesh.volumes import remove_group_access

PROGRAM: Final = (sys.executable, "-P", str(Path(__file__).with_name("__main__.py")))
"""The command that runs this installation of mnemesh from any directory."""
START_TIMEOUT_S: Final = 120.0
STOP_TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.02

_USERS: Final = "users.lock"
_ON_DEMAND: Final = "on-demand.lock"
_TURN: Final = "turn.lock"
_WORKSPACE: Final = "lock"
"""Held by any process that owns the workspace: a node, or a command such as `restore`."""


class Lease:
    """One program's use of a workspace's node. All methods block, and are thread-safe."""

    def __init__(
        self,
        workspace: Path,
        timeout_s: float = START_TIMEOUT_S,
        meanwhile: Callable[[], object] = lambda: None,
    ) -> None:
        """Join the users of `workspace` and wait until a node serves it, starting one if needed.

        `meanwhile` is called while that node starts.

        Raises InvalidArgument for an unusable folder, and NodeUnavailable if no node starts.
        """
        self.workspace = workspace
        self._daemon = workspace / ".daemon"
        self._output = self._daemon / "logs" / "output.log"
        self._timeout_s = timeout_s
        self._meanwhile = meanwhile
        self._users: dict[int, int] = {}
        """The locked descriptor of each process; a forked one must not unlock its parent's."""
        self._is_released = False
        self._is_on_demand = True
        self._make_folders()
        self.join()

    def __del__(self) -> None:
        if self._users and self.is_joined:
            _close(self._users.pop(os.getpid()))

    @property
    def is_joined(self) -> bool:
        """Whether this process counts among the users."""
        return os.getpid() in self._users

    def join(self) -> None:
        """Count this process among the users, unless it is one; a forked process is not."""
        if self.is_joined:
            return
        deadline = time.monotonic() + self._timeout_s
        with self._turn(deadline):
            if self._is_released or self.is_joined:
                return
            users = _open(self._daemon / _USERS)
            try:
                self._wait(lambda: _try_lock(users, fcntl.LOCK_SH), deadline)
                if self._is_on_demand:
                    self._await_node(deadline)
                    self._is_on_demand = self._is_held(_ON_DEMAND)
            except BaseException:
                _close(users)
                raise
            self._users[os.getpid()] = users

    def revive(self) -> None:
        """Start an on-demand node again if it has died. Raises NodeUnavailable and Closed.

        A node that an operator started is left to the operator, whose restart would otherwise find
        the workspace in use.
        """
        if self._is_on_demand:
            deadline = time.monotonic() + self._timeout_s
            with self._turn(deadline):
                if self._is_released:
                    raise Closed
                self._await_node(deadline)
                self._is_on_demand = self._is_held(_ON_DEMAND)

    def release(self) -> None:
        """Leave; the last user waits until an on-demand node has exited. Idempotent."""
        self._is_released = True
        if (users := self._users.pop(os.getpid(), None)) is None:
            return
        _close(users)
        deadline = time.monotonic() + STOP_TIMEOUT_S
        with suppress(FileNotFoundError), self._turn(deadline):  # the workspace may be deleted
            if not self._has_users():
                self._wait(lambda: not self._is_held(_ON_DEMAND), deadline)

    def _make_folders(self) -> None:
        # Root runs PostgreSQL as another user, who must be able to enter the workspace.
        outer_mode = 0o711 if os.geteuid() == 0 else 0o700
        folders = {self.workspace: outer_mode, self._daemon: 0o700, self._output.parent: 0o700}
        try:
            remove_group_access(self.workspace)
            self.workspace.parent.mkdir(parents=True, exist_ok=True)
            for folder, mode in folders.items():
                with suppress(FileExistsError):
                    folder.mkdir(mode)
                    folder.chmod(mode)
                if not folder.is_dir():
                    raise InvalidArgument(f"{folder} is not a folder")
                if fault := ownership_fault(folder, folder.stat()):
                    raise InvalidArgument(fault)
        except OSError as error:
            raise InvalidArgument(
                f"cannot create a workspace at {self.workspace}: {error.strerror}"
            ) from error

    def _await_node(self, deadline: float) -> None:
        started: subprocess.Popen[bytes] | None = None

        def is_serving() -> bool:
            nonlocal started
            if self._answers():
                return True
            if started is None or started.returncode is not None:
                if self._is_held(_WORKSPACE):  # another node is starting or stopping
                    started = None
                elif started is None:
                    explain_first_start(self.workspace)
                    try:
                        started = self._start()
                    except OSError as error:
                        message = f"the node of {self.workspace} did not start: {error}"
                        raise NodeUnavailable(message) from error
                    self._meanwhile()
                else:
                    raise NodeUnavailable(self._failure(started.returncode))
            return False

        self._wait(is_serving, deadline)

    def _start(self) -> subprocess.Popen[bytes]:
        options = ["--path", str(self.workspace), "--port", "0", "--background", "on-demand"]
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND | os.O_NOFOLLOW
        with os.fdopen(os.open(self._output, flags, 0o600), "wb") as output:
            process = subprocess.Popen(
                [*PROGRAM, "up", *options],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"},
                start_new_session=True,  # Ctrl-C in this program must not stop it for the others
            )
        threading.Thread(target=process.wait, name="mnemesh-node", daemon=True).start()
        return process

    def _failure(self, status: int) -> str:
        output = self._output.read_text(encoding="utf-8", errors="replace")
        reason = cause_of_exit(status, output)
        if shutil.disk_usage(self._output).free == 0:  # its output may be cut off
            reason = "its disk is full"
        return f"the node of {self.workspace} did not start: {reason} (see {self._output.parent})"

    def _answers(self) -> bool:
        with socket.socket(socket.AF_UNIX) as probe:
            probe.setblocking(False)
            try:
                with short_socket_path(str(self._daemon / SOCKET)) as path:
                    probe.connect(path)
            except BlockingIOError:  # its backlog is full
                return True
            except (FileNotFoundError, ConnectionRefusedError):
                return False
        return True

    def _has_users(self) -> bool:
        """Whether other programs hold the lock; an exclusive holder is the stopping node."""
        return self._is_held(_USERS) and not self._is_held(_USERS, against=fcntl.LOCK_SH)

    def _is_held(self, name: str, against: int = fcntl.LOCK_EX) -> bool:
        descriptor = _open(self._daemon / name)
        try:
            return not _try_lock(descriptor, against)
        finally:
            _close(descriptor)

    @contextmanager
    def _turn(self, deadline: float) -> Iterator[None]:
        descriptor = _open(self._daemon / _TURN)
        try:
            self._wait(lambda: _try_lock(descriptor, fcntl.LOCK_EX), deadline)
            yield
        finally:
            _close(descriptor)

    def _wait(self, is_done: Callable[[], bool], deadline: float) -> None:
        while not is_done():
            if time.monotonic() > deadline:
                state = "stop" if self._is_released else "become ready"
                raise NodeUnavailable(
                    f"the node of {self.workspace} did not {state} in time "
                    f"(see {self._output.parent})"
                )
            time.sleep(POLL_S)


def cause_of_exit(status: int, output: str) -> str:
    """Why a command of mnemesh failed: its error message, its signal or its last exception."""
    _, marker, message = f"\n{output.strip()}".rpartition("\nError: ")
    if marker:
        return message
    if status < 0:
        return f"it was ended by signal {-status} ({signal.strsignal(-status)})"
    # The traceback of an exception group has a frame around each of its members.
    unframed = re.sub(r"^ +(\| ?|\+.*)", "", output, flags=re.MULTILINE)
    _, marker, traceback = unframed.rpartition("Traceback (most recent call last):\n")
    if marker and (exception := re.search(r"^\S.*", traceback, re.MULTILINE | re.DOTALL)):
        return " ".join(exception[0].split())
    if last_line := output.strip().rpartition("\n")[2]:
        return f"it exited with status {status} after printing: {last_line}"
    return f"it exited with status {status}"


def explain_first_start(workspace: Path) -> None:
    """Tell a person at a terminal why the start takes longer, if no node has run here yet."""
    is_new = not any((workspace / each).exists() for each in ("ledger/hlc", "memory/pg"))
    if is_new and sys.stderr and sys.stderr.isatty():
        text = f"mnemesh: creating the database of {workspace}, which takes a few seconds"
        print(text, file=sys.stderr, flush=True)


def stop_when_unused(workspace: Path) -> None:
    """The node's side: send this process SIGTERM once no program holds a lease."""
    # Both descriptors stay open, and so locked, until the process exits.
    fcntl.flock(_open(workspace / ".daemon" / _ON_DEMAND), fcntl.LOCK_SH)
    users = _open(workspace / ".daemon" / _USERS)

    def watch() -> None:
        fcntl.flock(users, fcntl.LOCK_EX)
        os.kill(os.getpid(), signal.SIGTERM)

    threading.Thread(target=watch, name="last user", daemon=True).start()


def _open(file: Path) -> int:
    return os.open(file, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)


def _try_lock(descriptor: int, kind: int) -> bool:
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _close(descriptor: int) -> None:
    """Unlock first: a forked child may have a copy of the descriptor, which would keep the lock."""
    fcntl.flock(descriptor, fcntl.LOCK_UN)
    os.close(descriptor)
