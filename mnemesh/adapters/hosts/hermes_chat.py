"""One conversation in Hermes: whose it is, and which of its turns are stored."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import cache
from typing import Any, Final, NamedTuple

import msgspec

from mnemesh.adapters.common import turn_of, warn
from mnemesh.adapters.hosts.hermes_arrivals import Arrival, arrival_of
from mnemesh.adapters.hosts.hermes_platforms import DirectChat, is_known_to_be_private
from mnemesh.adapters.hosts.hermes_texts import is_compacted, is_reaction, own_words, spoken_answer
from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.settings import HermesSettings
from mnemesh.adapters.hosts.tool_calls import ToolCalls
from mnemesh.adapters.hosts.tools import ANSWERS, FORGET
from mnemesh.assistants.forgetting import asks_to_forget
from mnemesh.client import InvalidArgument

OWNERS_PLATFORMS: Final = ("cli", "tui", "desktop", "acp")
MACHINES: Final = ("webhook", "msgraph_webhook", "homeassistant", "raft")
"""Platforms whose senders are programs."""
HANDOFF: Final = "system:handoff"
"""The sender of the message with which Hermes moves a session from the terminal to a messenger."""


class Sender(NamedTuple):
    """The user for whom memories are stored. In a group that is the group, and a member speaks."""

    user_id: str
    speaker: str | None = None


def sender_of(about: Mapping[str, Any], settings: HermesSettings) -> Sender | None:
    """Who talks in a session with these details; None if it gets no memory."""
    platform = about.get("platform", "")
    is_job = about.get("agent_context", "primary") != "primary" or os.getenv("HERMES_KANBAN_TASK")
    if is_job or platform in MACHINES or about.get("user_id") == HANDOFF:
        return None
    if not about.get("user_id"):
        return Sender(settings.owner) if platform in OWNERS_PLATFORMS else None
    person = f"{platform}:{about['user_id']}"
    if platform in OWNERS_PLATFORMS or _is_private(platform, about, settings):
        return Sender(person)
    if settings.groups and about.get("chat_id"):
        return Sender(f"{platform}:group:{about['chat_id']}", speaker=person)
    return None


def _is_private(platform: str, about: Mapping[str, Any], settings: HermesSettings) -> bool:
    if about.get("chat_type") != "dm":
        return False
    chat = DirectChat(*(str(about.get(name) or "") for name in DirectChat._fields))
    if platform in settings.private_dms or is_known_to_be_private(platform, chat):
        return True
    _warn_of_possible_group(platform)
    return False


@cache
def _warn_of_possible_group(platform: str) -> None:
    warn(
        f"a direct chat on {platform} counts as a group, because other people may read it. The "
        "setting memory.mnemesh.private_dms lists the platforms where that cannot happen."
    )


class _Turn(msgspec.Struct):
    message: str
    """As Hermes announces it: with the text of a skill, or empty if it has a picture."""
    arrival: Arrival | None = None
    words: str = ""
    has_forgotten: bool = False
    began_at: datetime = msgspec.field(default_factory=lambda: datetime.now(UTC))

    def drop_text(self) -> None:
        self.message = self.words = ""


class Chat:
    """Hermes finishes a turn in a thread of its own, perhaps after the next turn has begun."""

    def __init__(self, memory: HostMemory, sender: Sender, *, may_share: bool) -> None:
        self._memory = memory
        self._sender = sender
        self._may_share = may_share
        self._lock = threading.Lock()
        self._unfinished: list[_Turn] = []
        self._current = _Turn("")

    def begin_turn(self, message: str) -> None:
        arrival = arrival_of(self._sender.speaker or self._sender.user_id, message)
        self._current = _Turn(message, arrival, self._words_in(message, arrival))
        with self._lock:
            self._unfinished.append(self._current)

    def context(self, session: str, message: str, history: list[str]) -> str:
        words = self._current.words = self._words_in(message, self._current.arrival)
        if not words:
            return ""
        context = self._memory.context(
            self._sender.user_id, session, words, history=history, own_turns=is_compacted(history)
        )
        return context.text

    def call_tool(self, session: str, name: str, arguments: Mapping[str, Any]) -> str:
        """Raises ClientError."""
        turn = self._current
        if is_reaction(turn.message):
            raise InvalidArgument(ANSWERS["no_user"])
        if name == FORGET:
            turn.has_forgotten = True  # even if the call fails, the request names the fact
        calls = ToolCalls(
            self._memory, self._sender.user_id, session, turn.words, turn.began_at, self._may_share
        )
        return calls.run(name, arguments)

    def finish_turn(self, session: str, message: str, answer: str) -> None:
        """Store an exchange, after the messages whose turns a later message has interrupted."""
        turns = self._take_turns_up_to(message)
        last = turns[-1] if turns else _Turn(message)
        words = self._words_in(message, last.arrival)
        said = {turn.words: turn.began_at for turn in turns if turn.words and turn.words != words}
        if words:
            said[words] = last.began_at
        for turn in turns:
            turn.drop_text()
        if not said or any(turn.has_forgotten for turn in turns) or any(map(asks_to_forget, said)):
            return
        for text, began_at in said.items():
            messages = [turn_of("user", text, self._sender.speaker)]
            if text == words and (spoken := spoken_answer(answer)):
                messages.append(turn_of("assistant", spoken))
            self._memory.store(self._sender.user_id, session, messages, began_at)

    def end_conversation(self) -> None:
        """Drop the messages that got no answer.

        Their turns stay, since one in which the model has forgotten may still be finished.
        """
        with self._lock:
            for turn in self._unfinished:
                turn.drop_text()

    def _words_in(self, message: str, arrival: Arrival | None) -> str:
        typed = None if arrival is None else arrival.words_in(message)
        if typed is not None:
            return typed
        return own_words(message, in_group=self._sender.speaker is not None)

    def _take_turns_up_to(self, message: str) -> list[_Turn]:
        with self._lock:
            turns = self._unfinished
            matching = (count for count, turn in enumerate(turns, 1) if message in turn.message)
            count = next(matching, len(turns))
            self._unfinished = turns[count:]
        return turns[:count]
