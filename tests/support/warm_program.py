"""The fork server of a test process, and nodes and shell commands that come from it.

`test_cli_up.py`, `test_open.py` and `test_packaging.py` run the program from a cold start.
"""

from __future__ import annotations

import atexit
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from functools import cache
from itertools import takewhile
from pathlib import Path

from ops.mesh.nodes import COMMAND, ROOT, Node, NodeFailed
from tests.support import forked
from tests.support.forked import Forked


@cache
def server() -> str:
    """The socket of the server, which the first call starts."""
    folder = tempfile.mkdtemp(prefix="mnf-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    path = f"{folder}/socket"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(path)
        listener.listen()
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.support.fork_server", str(listener.fileno())],
            cwd=ROOT,
            env=Node("", Path(folder), Path(folder), 0, {}).environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )
    atexit.register(process.communicate)
    atexit.register(process.kill)  # runs first
    return path


def shell_command() -> str:
    """What a shell script runs in place of `mnemesh`."""
    return shlex.join([sys.executable, "-I", "-S", forked.__file__, server()])


class WarmNode(Node):
    """A node whose process and commands are forks of the server."""

    def command(self, *arguments: str, timeout: float = 90.0) -> subprocess.CompletedProcess[str]:
        with (
            Path(os.devnull).open("rb") as nothing,
            tempfile.TemporaryFile("w+", encoding="utf-8") as output,
            tempfile.TemporaryFile("w+", encoding="utf-8") as errors,
        ):
            streams = [each.fileno() for each in (nothing, output, errors)]
            words = [os.fspath(each) for each in arguments]
            process = Forked(server(), words, str(self.root), self.environment(), streams)
            try:
                code = process.wait(timeout)
            finally:
                process.send_signal(signal.SIGKILL)
            output.seek(0)
            errors.seek(0)
            return subprocess.CompletedProcess(process.args, code, output.read(), errors.read())

    def spawn(self) -> None:
        """Fork if the program is `mnemesh`, also after `env NAME=VALUE...`; else start it."""
        words, environment = list(self.program), {}
        if words[0] == "env":
            assignments = list(takewhile(lambda word: "=" in word, words[1:]))
            environment = dict(each.split("=", 1) for each in assignments)
            words = words[1 + len(assignments) :]
        if tuple(words[: len(COMMAND)]) != COMMAND:
            super().spawn()
            return
        if self.process is not None and self.process.poll() is None:
            raise NodeFailed(f"node {self.name} runs already")
        (self.workspace / ".daemon" / "http").unlink(missing_ok=True)
        self._issue_token()
        with Path(os.devnull).open("rb") as nothing, self.log.open("ab") as log:
            self.process = Forked(
                server(),
                words[len(COMMAND) :],
                str(self.root),
                {**self.environment(), **environment},
                [nothing.fileno(), log.fileno(), log.fileno()],
            )
