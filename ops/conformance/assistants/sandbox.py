"""A place where a program finds nothing of this machine's user: no variables, home or network."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from ops.conformance.assistants.waiting import Stuck
from ops.network.namespaces import Namespace

COMMAND_DEADLINE_S: Final = 180


class Sandbox:
    """A network namespace with only loopback, and a home and a repository under `root`."""

    def __init__(self, root: Path, programs: Mapping[str, Path]) -> None:
        """`programs` are put on the PATH under these names, before those of the system."""
        self.root = root
        self.home = root / "home"
        self.repository = root / "shop"
        for folder in (self.home, self.repository, root / "tmp", root / "bin"):
            folder.mkdir(parents=True)
        for name, program in programs.items():
            (root / "bin" / name).symlink_to(program)
        self.environment = {
            "HOME": str(self.home),
            "TMPDIR": str(root / "tmp"),
            "PATH": f"{root / 'bin'}:/usr/sbin:/usr/bin:/bin",
            "SHELL": "/bin/bash",
            "LANG": "C.UTF-8",
            "TERM": "xterm-256color",
            "DO_NOT_TRACK": "1",
            "ORT_DISABLE_TELEMETRY": "1",
        }
        # A login shell, which Codex uses for commands, gets a new PATH from the system.
        (self.home / ".profile").write_text(f"PATH={shlex.quote(self.environment['PATH'])}\n")
        self.network = Namespace()
        self.run("git", "init", "--initial-branch=main")
        self.run("git", "remote", "add", "origin", "https://example.com/acme/shop.git")

    def run(self, *command: str) -> str:
        """Run a command in the repository; returns its output. Raises Stuck if it fails."""
        try:
            with self.network.entered():
                done = subprocess.run(
                    command,
                    cwd=self.repository,
                    env=self.environment,
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    text=True,
                    timeout=COMMAND_DEADLINE_S,
                    check=False,
                )
        except subprocess.TimeoutExpired as error:
            raise Stuck(f"waited {COMMAND_DEADLINE_S} s for `{shlex.join(command)}`") from error
        if done.returncode:
            said = done.stdout + done.stderr
            raise Stuck(f"`{shlex.join(command)}` ended with {done.returncode}:\n{said}")
        return done.stdout
