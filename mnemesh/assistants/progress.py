"""What the hook keeps about a session between its events, in a small file.

The hook keeps this, not the node, because only the hook knows whether a context arrived in time.
The file has no text. Losing it makes a context repeat itself, and lets a reply repeat private text.
"""

from __future__ import annotations

import json
import os
import time
import zlib

from mnemesh.assistants import forgetting
from mnemesh.assistants.forgetting import FOLDER as FOLDER
from mnemesh.assistants.live_transcript import Tail, size_of
from mnemesh.assistants.speakers import cleaned
from mnemesh.assistants.steps import ASSISTANT, PROMPT, QUEUED
from mnemesh.disk import replace_file
from mnemesh.scrub import Scrubber

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

KEPT_S = 30 * 86_400
"""How long after its last event a session can be resumed without repeating its contexts."""
MAX_SHOWN = 5_000
SPOOLED_WITHIN_MS = 500
"""A prompt has the time of its file in the spool, which is a little after `exchange_ms`."""


class Progress:
    """The file of one session. `owner` has its `session`, `agent_id` and `user_id`."""

    def __init__(self, workspace: str, owner: dict[str, Any]) -> None:
        self._workspace = workspace
        self._owner = owner
        self._folder = os.path.join(workspace, FOLDER)
        name = "".join(each for each in owner["session"][:64] if each.isascii() and each.isalnum())
        self._file = os.path.join(self._folder, f"{name}-{_checksum(json.dumps(owner)):08x}")
        try:
            with open(self._file, "rb") as file:
                saved = json.load(file)
        except (FileNotFoundError, ValueError):
            saved = {}
        self.shown: list[str] = saved.get("shown", [])
        """The keys of the entries that the model has received since the last compaction."""
        self.needs_opening: bool = saved.get("needs_opening", False)
        """Whether the context for the start of the session has yet to arrive."""
        self.is_answering: bool = saved.get("is_answering", False)
        """Whether there was a prompt whose answer has not ended."""
        self.is_compacted: bool = saved.get("is_compacted", False)
        """Whether there was a compaction since the last prompt."""
        self.folder: str | None = saved.get("folder")
        """Where the session began."""
        self.exchange_ms: int | None = saved.get("exchange_ms")
        """When the last request was made; the user's consent to forget belongs to its request."""
        self.has_forgotten: bool = saved.get("has_forgotten", False)
        """Whether the model may still have memories that were forgotten, here or before a fork."""
        self._awaits_consent: bool = saved.get("awaits_consent", False)
        self.turn_id: str | None = saved.get("turn_id")
        """The program's id for the last exchange, which a prompt typed meanwhile has too."""
        self.may_forget: bool = saved.get("may_forget", False)
        """Whether anything in the last exchange hints at a request to forget."""
        self.scrubber = Scrubber(set(saved.get("hidden", ())))
        """Has the fingerprints of what the messages have hidden."""
        self._is_withdrawn: bool = saved.get("is_withdrawn", False)
        self._read: int = saved.get("read", 0)
        self._unwritten: int | None = saved.get("unwritten")

    def save(self) -> None:
        """Replace the file."""
        saved = self._owner | {
            "shown": self.shown[-MAX_SHOWN:],
            "needs_opening": self.needs_opening,
            "is_answering": self.is_answering,
            "is_compacted": self.is_compacted,
            "folder": self.folder,
            "exchange_ms": self.exchange_ms,
            "has_forgotten": self.has_forgotten,
            "awaits_consent": self._awaits_consent,
            "turn_id": self.turn_id,
            "may_forget": self.may_forget,
            "hidden": [*self.scrubber.hidden],
            "is_withdrawn": self._is_withdrawn,
            "read": self._read,
            "unwritten": self._unwritten,
        }
        for folder in (os.path.dirname(self._folder), self._folder):
            os.makedirs(folder, 0o700, exist_ok=True)
        replace_file(self._file, json.dumps(saved).encode())

    def delete_old(self) -> None:
        """Delete the files of sessions that ended long ago."""
        for entry in os.scandir(self._folder) if os.path.isdir(self._folder) else ():
            try:
                if entry.stat().st_mtime < time.time() - KEPT_S:
                    os.unlink(entry.path)
            except FileNotFoundError:  # another hook was first
                continue

    def begin_exchange(self, prompt: str, turn_id: str | None, transcript: str | None) -> None:
        """Note the time and the place of a prompt, before it is spooled."""
        is_consent = self._awaits_consent and forgetting.is_consent(
            prompt, was_asked_to_forget=self.may_forget
        )
        if not is_consent:
            self.exchange_ms = time.time_ns() // 1_000_000
        self.turn_id = turn_id
        self.may_forget = is_consent or forgetting.speaks_of_forgetting(prompt)
        self._awaits_consent = False
        self._is_withdrawn = False
        self.skip_earlier_lines(transcript)

    def after_prompt(self, said_ms: int | None) -> int | None:
        """The time to store for a turn of the last exchange, given that in the transcript.

        Contexts pair requests and answers by time, so no clock may put an answer before its prompt.
        """
        if said_ms is None or self.exchange_ms is None or said_ms >= self.exchange_ms:
            return said_ms
        return self.exchange_ms + SPOOLED_WITHIN_MS

    def skip_earlier_lines(self, transcript: str | None) -> None:
        """Leave what the transcript has now to an import."""
        self._read = size_of(transcript)

    def new_turns(
        self, transcript: str | None, harness: str, last: str | None
    ) -> list[tuple[str, str, object]] | None:
        """The speaker, text and time of what was said since the prompt, and not returned before.

        None if the assistant has forgotten memories meanwhile.

        An event has only the `last` message of the model, which is often just "Done."; the others
        are in the transcript. If that file lags behind for too long, `last` takes its place.
        """
        last = cleaned(last, self.scrubber, is_reply=True)
        tail = Tail(transcript, harness, self._read, last, self.scrubber)
        self._read = tail.end
        exchange = tail.reader.exchanges[-1]
        turns = [
            (each.who, each.text, each.line["timestamp"])
            for each in exchange.turns
            if each.kind not in (PROMPT, QUEUED) and _checksum(each.text) != self._unwritten
        ]
        lags = bool(last) and not tail.ends_with(last)
        self._unwritten = _checksum(last) if lags else None
        if lags:
            turns.append((ASSISTANT, last, None))
        was_asked = self.may_forget
        self.may_forget = was_asked or exchange.may_forget
        is_marked = (self.may_forget or lags) and self._node_has_forgotten()
        if exchange.forgets or is_marked or self._is_withdrawn:  # the model may stop several times
            self.has_forgotten = self._is_withdrawn = True
            return None
        answer = turns[-1][1] if turns else ""
        self._awaits_consent = forgetting.asks_for_consent(answer, was_asked_to_forget=was_asked)
        return turns

    def _node_has_forgotten(self) -> bool:
        owner = self._owner["agent_id"], self._owner["user_id"]
        since_ms = self.exchange_ms
        return since_ms is not None and forgetting.is_marked_after(
            self._workspace, *owner, since_ms
        )


def _checksum(text: str) -> int:
    return zlib.crc32(text.encode())
