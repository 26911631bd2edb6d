"""Reads the end of a transcript that its program is still writing."""

from __future__ import annotations

import os
import time

from mnemesh.assistants.speakers import claude_code_prompter, codex_prompter, json_in
from mnemesh.assistants.steps import MESSAGE, as_object

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any, BinaryIO

    from mnemesh.scrub import Scrubber

TAIL = 16 << 20
"""Bytes at the end of a transcript that are read at most."""
LAG_S = 0.5
"""The longest wait for the last message. Claude Code writes its lines about every 0.1 s."""
POLL_S = 0.02
OPENING_CHARS = 40
_MARKS = (b'"assistant"', b'"user"', b"_call", b'"queued_command"')
"""Each line of a conversation has one of these; many large ones have none."""


class Tail:
    """A transcript from the byte `start` on.

    `last` is the message with which the model has stopped, if it has. It is waited for, with the
    lines that lead up to it, such as a dialog's answer or a call of `forget`.
    """

    def __init__(
        self, transcript: str | None, harness: str, start: int, last: str, scrubber: Scrubber
    ) -> None:
        from mnemesh.assistants.transcript import Reader  # most prompts do not need it

        self.reader = Reader(harness, scrubber)
        self.end = start
        """Where the next read begins."""
        if not transcript or not os.path.isfile(transcript):
            return
        with open(transcript, "rb") as file:
            self.reader.read(_header(file) if harness == "codex" else {})
            size = os.fstat(file.fileno()).st_size
            self.end = max(start if start <= size else 0, size - TAIL)
            deadline = time.monotonic() + LAG_S
            self._read(file)
            while last and not self.ends_with(last) and time.monotonic() < deadline:
                time.sleep(POLL_S)
                self._read(file)

    def ends_with(self, last: str) -> bool:
        """Whether the model's last message is there. An event may have more or less of it."""
        turns = self.reader.exchanges[-1].turns
        if not turns or turns[-1].kind != MESSAGE:
            return False
        return last[:OPENING_CHARS] in turns[-1].text or turns[-1].text in last

    def _read(self, file: BinaryIO) -> None:
        file.seek(self.end)
        *lines, _unfinished = file.read().split(b"\n")
        self.end += sum(len(line) + 1 for line in lines)
        for line in _objects(lines, *_MARKS):
            self.reader.read(line)


def size_of(transcript: str | None) -> int:
    """The bytes that a transcript has now."""
    return os.path.getsize(transcript) if transcript and os.path.isfile(transcript) else 0


def prompter(transcript: str | None, harness: str) -> str:
    """Who gives the prompts of the running session."""
    # Claude Code writes its transcript only after the first prompt.
    if harness != "codex" and (entrypoint := os.environ.get("CLAUDE_CODE_ENTRYPOINT")):
        is_nested = os.environ.get("CLAUDE_CODE_SESSION_ATTENDED") == "0"
        return claude_code_prompter({"entrypoint": entrypoint, "entrypointInherited": is_nested})
    if not transcript or not os.path.isfile(transcript):
        return "user"
    with open(transcript, "rb") as file:
        if harness == "codex":
            return codex_prompter(_header(file).get("payload"))
        lines = file.readlines(1 << 20)
    return claude_code_prompter(next(_objects(lines[::-1], b'"entrypoint"'), {}))


def _header(file: BinaryIO) -> dict[str, Any]:
    """The first line of Codex's transcript, which describes the session."""
    return next(_objects([file.readline(TAIL)], b'"session_meta"'), {})


def _objects(lines: list[bytes], *wanted: bytes) -> Iterator[dict[str, Any]]:
    """The objects in those lines that contain a `wanted` text. The first line may be cut."""
    for raw in lines:
        if any(each in raw for each in wanted) and (line := as_object(json_in(raw))):
            yield line
