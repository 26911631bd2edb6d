"""The pytest plugin's side of the process that runs one empty node after another."""

from __future__ import annotations

import os
import selectors
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from mnemesh.client.exceptions import NodeUnavailable
from mnemesh.lease import PROGRAM, START_TIMEOUT_S, STOP_TIMEOUT_S, cause_of_exit


class FreshNode:
    """A node in a temporary workspace, which ends with this process at the latest.

    The constructor starts it and does not wait. It ignores the settings in the environment, which
    may name a real database.
    """

    def __init__(self) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="mnemesh-", ignore_cleanup_errors=True)
        self._output = Path(self._folder.name, "output.log")
        self.workspace = Path(self._folder.name, "memory")
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("MNEMESH_") and name != "NOTIFY_SOCKET"
        }
        options = ["--path", str(self.workspace), "--port", "0", "--background", "tests"]
        self.workspace.mkdir(0o700)
        with self._output.open("wb") as output:
            self._process = subprocess.Popen(
                [*PROGRAM, "up", *options],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=output,
                env=environment,
                start_new_session=True,  # after Ctrl-C, fixtures still use it for their teardown
            )

    def wait(self) -> None:
        """Wait for the node, after the start or a `renew`. Raises NodeUnavailable."""
        assert self._process.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(START_TIMEOUT_S):
                raise NodeUnavailable("the node for the tests did not become ready in time")
        if not self._process.stdout.readline():
            output = self._output.read_text(encoding="utf-8", errors="replace")
            cause = cause_of_exit(self._process.wait(), output)
            raise NodeUnavailable(f"the node for the tests did not start: {cause}")

    def renew(self) -> None:
        """Begin to replace the node with an empty one."""
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # `wait` reports that the process has ended
            self._process.stdin.write(b"\n")

    def close(self) -> None:
        """Stop the node and delete its workspace."""
        try:
            self._process.communicate(timeout=STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:  # a forked process may hold its input open
            self._process.kill()
            self._process.communicate()
        self._folder.cleanup()
