"""Types the commands of the chapter for officers in docs/guides/officers/commands.md."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from click.testing import CliRunner, Result

from node.cli.main import cli
from ops.mesh.mesh_run import NotInTime, wait_until
from ops.mesh.nodes import ROOT, Node

WAIT_S: Final = 120.0
PENDING: Final = ("mnemesh erase selection", "mnemesh erase agent", "mnemesh erase project")
"""These end with 2, since bytes in files are left."""


def chapter() -> list[list[str]]:
    """The blocks of commands in the chapter; the date of its request is yesterday."""
    text = (ROOT / "docs/guides/officers/commands.md").read_text("utf-8")
    yesterday = f"{datetime.now(UTC) - timedelta(days=1):%Y-%m-%d}"
    found = re.findall(r"^```bash\n(.*?)^```", text.replace("2026-11-30", yesterday), re.M | re.S)
    return [[line.strip() for line in block.splitlines()] for block in found]


class Officer:
    """Types the commands in a folder on the first node."""

    def __init__(self, mesh: Sequence[Node]) -> None:
        self.mesh = mesh
        self.folder: Path = mesh[0].workspace.parent / "officer"
        self.folder.mkdir()
        self.erasure = self._last = ""

    def run(
        self, lines: list[str], *, everywhere: bool = False, until_complete: bool = False
    ) -> str:
        """The output of the last command.

        `until_complete` repeats the lines until `verify` finds nothing pending.
        """
        nodes = self.mesh if everywhere else self.mesh[:1]
        if until_complete:
            try:
                wait_until(lambda: all(map(self._succeeds, lines)), WAIT_S, "complete evidence")
            except NotInTime as error:
                error.add_note(self._last)
                raise
            return ""
        shown = ""
        for line in lines:
            for node in nodes:
                done = self._type(node, line)
                codes = (0, 2) if everywhere else (2,) if self._is_pending(line) else (0,)
                assert done.exit_code in codes, f"{line}: {done.output}"
                shown = done.stdout
            found = re.findall(r"er_[a-z2-7]{52}", shown)
            self.erasure = found[0] if found else self.erasure
        return shown

    def _is_pending(self, line: str) -> bool:
        return line.startswith(PENDING) and "--dry-run" not in line

    def _succeeds(self, line: str) -> bool:
        words = shlex.split(line)
        if "-o" in words:
            shutil.rmtree(self.folder / words[words.index("-o") + 1], ignore_errors=True)
        done = self._type(self.mesh[0], line)
        self._last = f"{line}: {done.output}"
        return done.exit_code == 0

    def _type(self, node: Node, line: str) -> Result:
        words = shlex.split(line.replace("ER_ID", self.erasure))
        return CliRunner(env=dict(node.environment())).invoke(cli, words[1:])
