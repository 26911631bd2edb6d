"""Writes a run as a recording for the quick tests; `tests/support/assistants.py` has the format.

The programs' bookkeeping and their own prompts make up most of a transcript, and are left out.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from ops.conformance.assistants.assistant import Assistant
from ops.conformance.assistants.events import Logged
from ops.conformance.assistants.replies import Json
from ops.mesh.nodes import ROOT

FOLDER: Final = ROOT / "tests" / "support" / "recordings"
CONVERSATION: Final = {
    # Claude Code
    *("user", "assistant", "queued_command", "queue-operation", "compact_boundary"),
    "local_command",
    # Codex
    *("session_meta", "message", "agent_message", "item_completed", "verified_answer"),
    *("function_call", "function_call_output", "custom_tool_call", "custom_tool_call_output"),
    *("compacted", "turn_aborted"),
}
"""The kinds of lines that are kept."""
SAMPLED: Final = {"hook_additional_context", "developer", "turn_context", "task_complete"}
"""Of these kinds, only the first line in each transcript is kept."""
NOISE: Final = {
    # Claude Code
    *("usage", "requestRef", "requestedModel", "promptCacheRequested", "perTurnEffort", "effort"),
    *("stop_details", "userType", "gitBranch", "slug", "serverClassifierRequest", "rendered"),
    *("toolResultParts", "toolResultScreened", "toolInputStreamMs", "context_window"),
    # Codex
    *("base_instructions", "tools", "retained_source", "history_sequence", "client_authored"),
    *("sampled_through_sequence", "user_input_order", "started_at_ms", "completed_at_ms"),
    *("permission_profile", "file_system_sandbox_policy", "collaboration_mode"),
    *("retained_context", "replacement_history_metadata", "guardian_history"),
}
"""Keys that are left out at any depth."""
MAX_TEXT_CHARS: Final = 1_200
"""More than any text of the scenario has, with the wrapper that a program puts around it."""
MAX_SAMPLE_TEXT_CHARS: Final = 160
KEPT_END_CHARS: Final = 60


def write_recording(assistant: Assistant) -> Path:
    """Returns the file."""
    files = sorted(assistant.transcripts.rglob("*.jsonl"))
    places = _neutral_places(assistant.sandbox.root, files)
    sampled: set[tuple[str, str]] = set()
    kept = []
    for original in _steps(assistant.events.read(), files):
        step = json.loads(_replace(json.dumps(original), places))
        kind = _kind(step["line"]) if "line" in step else None
        if kind is None or kind in CONVERSATION:
            kept.append(_trim(step, MAX_TEXT_CHARS))
        elif kind in SAMPLED and (step["file"], kind) not in sampled:
            sampled.add((step["file"], kind))
            kept.append(_trim(step, MAX_SAMPLE_TEXT_CHARS))
    recording = FOLDER / f"{assistant.NAME}-interactive.jsonl"
    lines = (json.dumps(step, ensure_ascii=False, separators=(",", ":")) for step in kept)
    recording.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return recording


def _steps(events: list[Logged], files: list[Path]) -> Iterator[Json]:
    """Each event after the lines that were on disk when it came, and at the end all others."""
    lines = {file: file.read_bytes().splitlines() for file in files}
    written = dict.fromkeys(files, 0)

    def advance(file: Path, length: int) -> Iterator[Json]:
        for line in lines[file][written[file] : length]:
            yield {"file": file.name, "line": json.loads(line)}
        written[file] = max(written[file], length)

    for logged in events:
        for file in files:
            yield from advance(file, logged.lines.get(str(file), 0))
        yield {"event": logged.event}
    for file in files:
        yield from advance(file, len(lines[file]))


def _kind(line: Json) -> str:
    inner = line.get("payload") or line.get("attachment") or {}
    if inner.get("role") == "developer":
        return "developer"
    return str(inner.get("type") or line.get("subtype") or line["type"])


def _neutral_places(root: Path, files: list[Path]) -> dict[str, str]:
    """What stands for each path of this machine. All transcripts are in one folder."""
    places = {str(file.parent): "ROOT/transcripts" for file in files}
    places[str(root)] = "ROOT"
    places[re.sub(r"[^A-Za-z0-9]", "-", str(root))] = ""  # Claude Code names folders like this
    places[sys.prefix] = "ROOT/environment"
    places[str(ROOT)] = "ROOT/mnemesh"
    return places


def _replace(text: str, places: dict[str, str]) -> str:
    for place in sorted(places, key=len, reverse=True):
        text = text.replace(place, places[place])
    return text


def _trim(value: Any, max_chars: int) -> Any:
    """Without the keys in NOISE, and with only the two ends of each longer text."""
    if isinstance(value, dict):
        return {key: _trim(each, max_chars) for key, each in value.items() if key not in NOISE}
    if isinstance(value, list):
        return [_trim(each, max_chars) for each in value]
    if isinstance(value, str) and len(value) > max_chars:
        return f"{value[:KEPT_END_CHARS]}…{value[-KEPT_END_CHARS:]}"
    return value
