"""Git repositories with commits at chosen times."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.support.folders import write


class Repo:
    """A new repository, which the settings of the machine's user do not affect."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        self.git("init", "--quiet", "--initial-branch=main")

    def __str__(self) -> str:
        return str(self.folder)

    def git(self, *arguments: str, day: str = "2020-01-01") -> str:
        environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        for role in ("AUTHOR", "COMMITTER"):
            environment[f"GIT_{role}_NAME"] = "Ann"
            environment[f"GIT_{role}_EMAIL"] = "ann@example.org"
            environment[f"GIT_{role}_DATE"] = f"{day}T12:00:00Z"
        command = ["git", *arguments]
        return subprocess.check_output(command, cwd=self.folder, env=environment, text=True).strip()

    def commit(self, day: str, files: Mapping[str, str | None], message: str = "Edit") -> None:
        """Write the files, remove those that are None, and commit at noon of the day."""
        for name, text in files.items():
            if text is None:
                (self.folder / name).unlink()
            else:
                write(self.folder, {name: text})
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", message, day=day)
