"""`mnemesh` as a process of its own that need not import anything; see `fork_server.py`.

As a script, `forked.py SOCKET ARGUMENTS...` stands in for the program in a shell.
"""

from __future__ import annotations

import json
import os
import select
import signal
import socket
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress


class Forked:
    """A running `mnemesh`, with the methods of `subprocess.Popen` that tests need."""

    def __init__(
        self,
        server: str,
        arguments: Sequence[str],
        folder: str,
        environment: Mapping[str, str],
        streams: Sequence[int],
    ) -> None:
        request = {"arguments": list(arguments), "folder": folder, "environment": dict(environment)}
        self.args = ["mnemesh", *arguments]
        self.returncode: int | None = None
        self._lock = threading.Lock()
        self._connection = socket.socket(socket.AF_UNIX)
        self._connection.connect(server)
        socket.send_fds(self._connection, [b"\0"], streams)
        self._connection.sendall(f"{json.dumps(request)}\n".encode())
        self.pid = self._number()

    def poll(self, timeout: float | None = 0.0) -> int | None:
        """The exit code, or None if it still runs after `timeout` seconds."""
        if self.returncode is None and self._has_ended(timeout):
            with self._lock:
                if self.returncode is None:
                    self.returncode = self._number()
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """The exit code. Raises TimeoutExpired."""
        if (code := self.poll(timeout)) is None:
            from subprocess import TimeoutExpired  # the script starts faster without it

            raise TimeoutExpired(self.args, timeout or 0.0)
        return code

    def send_signal(self, number: int) -> None:
        """Send a signal, unless it has ended."""
        if self.returncode is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def __del__(self) -> None:
        self._connection.close()

    def _has_ended(self, timeout: float | None) -> bool:
        poller = select.poll()
        poller.register(self._connection, select.POLLIN)
        return bool(poller.poll(None if timeout is None else timeout * 1000))

    def _number(self) -> int:
        with self._connection.makefile("rb", buffering=0) as lines:
            return int(lines.readline())


if __name__ == "__main__":
    program = Forked(sys.argv[1], sys.argv[2:], os.getcwd(), os.environ, (0, 1, 2))  # noqa: PTH109
    for passed_on in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(passed_on, lambda number, _: program.send_signal(number))
    ended = program.wait()
    sys.exit(ended if ended >= 0 else 128 - ended)
