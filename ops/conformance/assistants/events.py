"""The events that a program has sent to its hooks, which tell how far it has come."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from ops.conformance.assistants import event_hook
from ops.conformance.assistants.replies import Json
from ops.conformance.assistants.waiting import wait_until

AWAITED: Final = ("UserPromptSubmit", "Stop", "PostCompact")
"""The scenario waits for these events, so they are logged even if mnemesh has no hook for them."""


class Logged(msgspec.Struct, frozen=True):
    event: Json
    lines: dict[str, int]
    """How many lines each transcript had at that moment, by its path."""


class EventLog:
    def __init__(self, file: Path) -> None:
        self._file = file
        file.touch()

    def attach(self, settings_file: Path, transcripts: Path) -> None:
        """Add the logging hook beside each hook in a program's settings."""
        script = [sys.executable, "-I", "-S", event_hook.__file__]
        command = shlex.join([*script, str(self._file), str(transcripts)])
        settings = json.loads(settings_file.read_text())
        for name in {*settings["hooks"], *AWAITED}:
            group = {"hooks": [{"type": "command", "command": command, "timeout": 3}]}
            settings["hooks"].setdefault(name, []).append(group)
        settings_file.write_text(json.dumps(settings))

    def read(self) -> list[Logged]:
        *complete, _ = self._file.read_bytes().split(b"\n")
        return [msgspec.json.decode(line, type=Logged) for line in complete]

    @contextmanager
    def awaiting(self, name: str, times: int = 1) -> Iterator[None]:
        """After the block, wait for the events that it causes."""
        wanted = self._count(name) + times
        yield
        wait_until(lambda: self._count(name) >= wanted, f"the event {name}")

    def _count(self, name: str) -> int:
        return sum(each.event["hook_event_name"] == name for each in self.read())
