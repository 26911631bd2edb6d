"""Plays a developer's conversations through the hook, with a clock that shows their time."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final, NamedTuple
from unittest.mock import patch

from mnemesh import hook
from mnemesh.assistants import live_transcript, progress
from mnemesh.spool import FOLDER
from ops.bench.coding_logs import Developer, steps_of
from ops.mesh.nodes import Node

PATIENCE_S: Final = 60
"""In place of the hook's deadlines. On a busy machine, a late context would count as silence."""
POLL_S: Final = 0.001
SINCE_LAST_STEP: Final = timedelta(hours=1)


class Injected(NamedTuple):
    """What the model has received with an event."""

    conversation: str
    event: Mapping[str, str]
    text: str

    @property
    def is_start(self) -> bool:
        """Whether it begins a new conversation, unlike the start after a compaction."""
        return self.event.get("source") == "startup"


class _Clock:
    """Stands in for the module `time`. No two readings are equal, since the spool sorts by them."""

    monotonic = staticmethod(time.monotonic)

    def __init__(self) -> None:
        self._now = datetime.fromtimestamp(0, UTC)

    def advance(self, moment: datetime) -> None:
        self._now = max(moment, self._now + timedelta(seconds=1))

    def time(self) -> float:
        self._now += timedelta(microseconds=10)
        return self._now.timestamp()

    def time_ns(self) -> int:
        return round(self.time() * 1e6) * 1_000

    def strftime(self, form: str) -> str:
        return self._now.strftime(form)


def folder_of(node: Node, developer: Developer) -> Path:
    """Where the developer works during a replay."""
    return node.workspace.with_name(f"{node.name}-{developer.name}")


def replay(node: Node, developer: Developer) -> list[Injected]:
    """What the hook injects at each start and prompt, in a repository of the developer's own."""
    folder = folder_of(node, developer)
    folder.mkdir()
    options = {"path": str(node.workspace), "harness": "claude-code", "agent": developer.name}
    node.api.post("/api/agents", {"name": developer.name})
    steps = steps_of(developer)
    shift = datetime.now(UTC) - SINCE_LAST_STEP - steps[-1].time
    injected = []
    with _patient_hook(folder) as clock:
        for step in steps:
            transcript = folder / f"{step.conversation}.jsonl"
            if step.event is None:
                moved = {"cwd": str(folder), "timestamp": (step.time + shift).isoformat()}
                with transcript.open("a", encoding="utf-8") as file:
                    print(json.dumps((step.line or {}) | moved), file=file)
                continue
            clock.advance(step.time + shift)
            place = {"cwd": str(folder), "transcript_path": str(transcript)}
            output = hook.handle({**step.event, **place, "session_id": step.conversation}, options)
            if "systemMessage" in output:
                raise TimeoutError(output["systemMessage"])
            if step.event["hook_event_name"] in ("SessionStart", "UserPromptSubmit"):
                text = output.get("hookSpecificOutput", {}).get("additionalContext", "")
                injected.append(Injected(step.conversation, step.event, text))
    return injected


@contextmanager
def _patient_hook(folder: Path) -> Iterator[_Clock]:
    """Give the hook another clock, and make it wait until the node has stored each event."""
    clock = _Clock()
    write_event = hook.spool

    def spool(workspace: str, event: dict[str, Any]) -> None:
        # The node would delete an unfinished file with an old date, so it is written elsewhere.
        write_event(str(folder), event)
        (written,) = (folder / FOLDER).iterdir()
        Path(workspace, FOLDER).mkdir(parents=True, exist_ok=True)
        waiting = written.rename(Path(workspace, FOLDER, written.name))
        deadline = time.monotonic() + PATIENCE_S
        while waiting.exists():
            if time.monotonic() > deadline:
                raise TimeoutError(f"the node has not stored {waiting}")
            time.sleep(POLL_S)

    replaced: dict[str, Any] = {
        "time": clock,
        "spool": spool,
        "WAIT_S": PATIENCE_S,
        "SEARCH_MS": 1_000 * PATIENCE_S,
        "restart_notice": lambda _: None,  # the node may be an earlier release's
    }
    with (
        patch.multiple(hook, **replaced),
        patch.object(progress, "time", clock),
        patch.object(live_transcript, "LAG_S", 0),
    ):
        yield clock
