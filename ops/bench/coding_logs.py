"""Developers' real conversations with Claude Code, and the judgements of what each prompt needed.

A folder has them in `coding-logs.json.gz`, or without judgements as `transcripts/NAME/*.jsonl`.
An exchange is a prompt with all that follows it, and is known by the `uuid` of that prompt.
"""

from __future__ import annotations

import gzip
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

FILE: Final = "coding-logs.json.gz"
TRANSCRIPTS: Final = "transcripts"
_NOT_TYPED: Final = (
    "<task-notification",
    "<local-command",
    "<bash-",
    "<teammate-message",
    "[Request interrupted",
)
"""The beginnings of what Claude Code writes in the user's name."""

Line: TypeAlias = dict[str, Any]


class Conversation(msgspec.Struct, frozen=True):
    """The lines of one transcript."""

    id: str
    lines: Sequence[Line]


class Judgement(msgspec.Struct, frozen=True):
    """The earlier exchanges that bear on one prompt."""

    useful: Mapping[str, str] = {}
    """Those that would have helped, each with the phrase that matters."""
    related: Sequence[str] = ()
    """The others on the same subject."""


class Developer(msgspec.Struct, frozen=True):
    """The conversations of one person in one repository."""

    name: str
    conversations: Sequence[Conversation]
    prompts: Mapping[str, Judgement] = {}
    lasting: Mapping[str, Any] = {}
    """The exchanges in which the person said something that holds beyond its task."""


class Step(NamedTuple):
    """A line of a transcript, or else an event that Claude Code gives to its hooks."""

    time: datetime
    conversation: str
    line: Line | None = None
    event: Mapping[str, str] | None = None


def load(folder: Path) -> list[Developer]:
    """The developers whose logs a folder has."""
    found = []
    try:
        if (file := folder / FILE).exists():
            found += msgspec.json.decode(gzip.decompress(file.read_bytes()), type=list[Developer])
        for project in sorted(folder.glob(f"{TRANSCRIPTS}/*/")):
            conversations = []
            for file in sorted(project.glob("*.jsonl")):
                if lines := _dated_messages(file):
                    conversations.append(Conversation(file.stem, lines))
            found.append(Developer(project.name, conversations))
    except (msgspec.DecodeError, gzip.BadGzipFile) as error:
        raise SystemExit(f"{file} is no log of coding conversations: {error}") from None
    return [each for each in found if each.conversations]


def _dated_messages(file: Path) -> list[Line]:
    lines = msgspec.json.Decoder(Line).decode_lines(file.read_bytes())
    return [each for each in lines if "message" in each and "timestamp" in each]


def blocks_of(line: Line) -> list[dict[str, Any]]:
    """The content of a line's message."""
    content = line["message"]["content"] or []
    return [{"type": "text", "text": content}] if isinstance(content, str) else content


def text_of(line: Line) -> str:
    """The text of a line's message, without its tool calls and their results."""
    return "\n\n".join(each["text"] for each in blocks_of(line) if each["type"] == "text")


def is_prompt(line: Line) -> bool:
    """Whether the developer has typed it."""
    is_automatic = line.get("isMeta") or line.get("isSidechain") or line.get("isCompactSummary")
    if line["type"] != "user" or is_automatic:
        return False
    text = text_of(line).lstrip()
    return bool(text) and not text.startswith(_NOT_TYPED)


def steps_of(developer: Developer) -> list[Step]:
    """The steps of all conversations by time; those that ran side by side are interleaved."""
    steps = [step for each in developer.conversations for step in _steps(each)]
    return sorted(steps, key=lambda step: step.time)


def _steps(conversation: Conversation) -> Iterator[Step]:
    time = datetime.fromisoformat(conversation.lines[0]["timestamp"])

    def event(name: str, **fields: str) -> Step:
        return Step(time, conversation.id, event={"hook_event_name": name, **fields})

    yield event("SessionStart", source="startup")
    last_answer = ""
    for line in conversation.lines:
        text = text_of(line)
        if last_answer and is_prompt(line):
            yield event("Stop", last_assistant_message=last_answer)
            last_answer = ""
        time = max(time, datetime.fromisoformat(line["timestamp"]))
        if is_prompt(line):
            yield event("UserPromptSubmit", prompt=text, uuid=line["uuid"])
        elif line.get("isCompactSummary"):
            yield event("PostCompact", compact_summary=text)
            yield event("SessionStart", source="compact")
        elif line["type"] == "assistant" and text.strip():
            last_answer = text
        yield Step(time, conversation.id, line=line)
    if last_answer:
        yield event("Stop", last_assistant_message=last_answer)
    yield event("SessionEnd")
