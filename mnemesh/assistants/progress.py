"""What the hook keeps about a session between its events, in a small file.

The hook keeps this, not the node, because only the hook knows whether a context arrived in time.
The file has no text, and losing it only makes a context repeat itself.
"""

from __future__ import annotations

import json
import os
import time
import zlib

from mnemesh.assistants.speakers import (
    asks_to_forget,
    calls_forget,
    claude_code_message,
    claude_code_prompter,
    cleaned,
    codex_message,
    codex_prompter,
    is_narration,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

FOLDER = os.path.join(".daemon", "hooks")
KEPT_S = 30 * 86_400
"""How long after its last event a session can be resumed without repeating its contexts."""
MAX_SHOWN = 5_000
TAIL = 16 << 20
"""Bytes at the end of a transcript that are searched for the messages of a turn."""
CONSENT_WORDS = 8
"""The longest prompt that counts as the reply to a question such as "Shall I delete it?"."""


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
        """Whether the assistant has forgotten memories in this session."""
        self._awaits_consent: bool = saved.get("awaits_consent", False)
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
            "read": self._read,
            "unwritten": self._unwritten,
        }
        for folder in (os.path.dirname(self._folder), self._folder):
            os.makedirs(folder, 0o700, exist_ok=True)
        fresh = f"{self._file}.{os.getpid()}"
        with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(json.dumps(saved).encode())
        os.rename(fresh, self._file)

    def delete_old(self) -> None:
        """Delete the files of sessions that ended long ago."""
        for entry in os.scandir(self._folder) if os.path.isdir(self._folder) else ():
            try:
                if entry.stat().st_mtime < time.time() - KEPT_S:
                    os.unlink(entry.path)
            except FileNotFoundError:  # another hook was first
                continue

    def begin_exchange(self, prompt: str) -> None:
        """Note the time of a prompt, before it is spooled."""
        if not (self._awaits_consent and len(prompt.split()) <= CONSENT_WORDS):
            self.exchange_ms = time.time_ns() // 1_000_000
        self._awaits_consent = False

    def new_answer(
        self, transcript: str | None, harness: str, last: str | None, repository: str
    ) -> str | None:
        """What the assistant has said since the user's prompt, and was not returned before.

        None if it has forgotten memories meanwhile, which its answer is likely to repeat.

        An event has only the `last` message of a turn, which is often just "Done."; the others are
        in the transcript. That file is written with a delay, so it may still lack the last one.
        """
        said, forgets = self._new_messages(transcript, harness)
        if said and _checksum(said[0]) == self._unwritten:
            del said[0]
        self._unwritten = None
        if (last := cleaned(last)) and not (said and last.endswith(said[-1])):
            said.append(last)
            self._unwritten = _checksum(last)
            forgets = forgets or self._node_saw_forget(repository)
        if forgets:
            self.has_forgotten = True
            return None
        kept = [text for text in said if text == last or not is_narration(text)]
        answer = "\n\n".join(filter(None, kept))
        self._awaits_consent = asks_to_forget(answer)
        return answer

    def _node_saw_forget(self, repository: str) -> bool:
        who = self._owner["agent_id"], self._owner["user_id"]
        marks = (_forget_mark(self._workspace, *who, each) for each in (repository, None))
        times = (os.stat(each).st_mtime_ns // 1_000_000 for each in marks if os.path.exists(each))
        return self.exchange_ms is not None and max(times, default=0) > self.exchange_ms

    def _new_messages(self, transcript: str | None, harness: str) -> tuple[list[str], bool]:
        """The assistant's messages, and whether it has called `forget` among them."""
        said = list[str]()
        forgets = False
        if not transcript or not os.path.isfile(transcript):
            return said, forgets
        with open(transcript, "rb") as file:
            size = os.fstat(file.fileno()).st_size
            start = file.seek(max(self._read if self._read <= size else 0, size - TAIL))
            lines = file.read().split(b"\n")
        self._read = start + sum(len(line) + 1 for line in lines[:-1])
        read = codex_message if harness == "codex" else claude_code_message
        for line in _newest_first(lines, b'"assistant"', b'"user"', b'"function_call"'):
            forgets = forgets or calls_forget(line)
            message = None if line.get("isSidechain") else read(line)
            if message is not None and message.who == "assistant":
                said.append(cleaned(message.text))
            elif message is not None and not message.is_queued:
                break
        return said[::-1], forgets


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
            first = next(_newest_first([file.readline(TAIL)], b'"session_meta"'), {})
            return codex_prompter(first.get("payload"))
        lines = file.readlines(1 << 20)
    return claude_code_prompter(next(_newest_first(lines, b'"entrypoint"'), {}))


def mark_forget(
    workspace: str, agent: str | None, user: str | None, repository: str | None
) -> None:
    """The node's side: tell the hooks, if any are in use, that an assistant has called `forget`.

    The node does not know the session, so a hook relies on this only while its transcript lags.
    """
    mark = _forget_mark(workspace, agent, user, repository)
    now = time.time_ns()
    if os.path.isdir(os.path.dirname(mark)):
        with open(os.open(mark, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(json.dumps({"agent_id": agent, "user_id": user}).encode())  # for erasures
        os.utime(mark, ns=(now, now))  # the file system's own clock is coarser


def _forget_mark(workspace: str, *caller: str | None) -> str:
    return os.path.join(workspace, FOLDER, f"forget.{_checksum(json.dumps(caller)):08x}")


def _newest_first(lines: list[bytes], *wanted: bytes) -> Iterator[dict[str, Any]]:
    """The objects in those lines of a transcript that contain a `wanted` text."""
    for raw in reversed(lines):
        if any(each in raw for each in wanted):
            try:
                line = json.loads(raw)
            except ValueError:  # the first line may be cut, and the last one unfinished
                continue
            if isinstance(line, dict):
                yield line


def _checksum(text: str) -> int:
    return zlib.crc32(text.encode())
