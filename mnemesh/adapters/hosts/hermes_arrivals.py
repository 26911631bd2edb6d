"""Tells from a messenger's own message which part of Hermes' text the sender has typed.

Hermes mixes threads, previews, files and forwarded messages into that text, and a provider gets
nothing else. The hook `pre_gateway_dispatch` also gets the messenger's message. It runs before
Hermes checks the sender, and a message may never get a turn, so no text is kept here.

Hermes joins Telegram's messages that come at once, and the hook gets only the first. The others may
be hers or forwarded, so each is noted when Hermes makes an event of it.
"""

from __future__ import annotations

import hashlib
import re
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from mnemesh.adapters.hosts.hermes_texts import AFTER_OTHERS_MESSAGES
from mnemesh.adapters.patches import Patch, Patches

MAX_ARRIVALS: Final = 1_000
NOTHING: Final = slice(0, 0)
_LINE_BREAK: Final = re.compile(r"\n\s*")
_MENTION: Final = re.compile(r"<(@\w+)>|(@\w+)[,:-]*\s*")


class Arrival(NamedTuple):
    """The text that an adapter has made of a message. Hermes may put notes before it."""

    person: str
    chars: int
    digest: bytes
    typed: tuple[slice, ...] | None
    """The places of the person's words in the text; None if only the wording can tell."""

    def words_in(self, message: str) -> str | None:
        """What the person has typed; None if that is unknown, or if this is another message."""
        start = len(message) - self.chars
        notes, text = message[:start], message[start:]
        if self.typed is None or _digest(text) != self.digest:
            return None
        are_notes = not notes or notes.startswith("[") or notes.endswith(AFTER_OTHERS_MESSAGES)
        words = "\n".join(filter(None, (text[place] for place in self.typed)))
        return words if are_notes or not text else None


class _TypedMessage(NamedTuple):
    """A message on Telegram that Hermes may join to an earlier one."""

    chat_and_sender: tuple[str, str]
    number: int
    chars: int
    digest: bytes


_arrivals: Final[deque[Arrival]] = deque(maxlen=MAX_ARRIVALS)
_typed_messages: Final[deque[_TypedMessage]] = deque(maxlen=MAX_ARRIVALS)
_lock: Final = threading.Lock()


def note_arrival(event: Any, **_: Any) -> None:
    """The hook. It leaves Hermes' `MessageEvent` unchanged."""
    person = f"{event.source.platform.value}:{event.source.user_id}"
    text = event.text or ""
    first = _place_of_words(event, text)
    typed = None if first is None else (first, *_joined_places(event, text, first.stop))
    arrival = Arrival(person, len(text), _digest(text), typed)
    with _lock:
        _arrivals.append(arrival)


def note_event(event: Any) -> None:
    """Note what a person has typed on Telegram, before Hermes joins it to anything."""
    message = event.raw_message
    if not _is_of_telegram(message) or event.source.is_bot:
        return
    words = (_typed_in_telegram(message) or "").strip()
    if "@" in words:  # Hermes removes the mentions of its bot
        bot = f"@{message.get_bot().username}".lower()
        words = _MENTION.sub(lambda each: "" if (each[2] or "").lower() == bot else each[0], words)
    if words := words.strip():
        typed = _TypedMessage(
            _chat_and_sender(event), message.message_id, len(words), _digest(words)
        )
        with _lock:
            _typed_messages.append(typed)


def arrival_of(person: str, message: str) -> Arrival | None:
    """The arrival that tells her words in the message of a turn that begins now."""
    with _lock:
        hers: list[Arrival] = [each for each in reversed(_arrivals) if each.person == person]
        if hers and not hers[0].chars:  # a recording fits any message, so it counts only once
            _arrivals.remove(hers[0])
            return hers[0]
    return next((each for each in hers if each.chars and each.words_in(message) is not None), None)


def _place_of_words(event: Any, text: str) -> slice | None:
    if event.source.is_bot:
        return NOTHING
    read = _READERS.get(event.source.platform.value)
    if read is None or event.raw_message is None:
        return None
    typed = read(event.raw_message)
    if typed is None:
        return None
    if not _mentions_in(text) <= _mentions_in(typed) and "<@" in typed:
        return None  # Hermes may have replaced an id with a name
    words = _without_removed_mentions(typed, text).strip()
    if not words:
        return NOTHING
    start = text.find(words)
    return None if start < 0 else slice(start, start + len(words))


def _joined_places(event: Any, text: str, start: int) -> Iterator[slice]:
    """The places after `start` of her later messages, each of which begins a line."""
    if not _is_of_telegram(event.raw_message):
        return
    with _lock:
        hers = [each for each in _typed_messages if each.chat_and_sender == _chat_and_sender(event)]
    for typed in (each for each in hers if each.number > event.raw_message.message_id):
        for line_break in _LINE_BREAK.finditer(text, start):
            place = slice(line_break.end(), line_break.end() + typed.chars)
            if _digest(text[place]) == typed.digest:
                yield place
                start = place.stop
                break


def _is_of_telegram(raw_message: object) -> bool:
    return hasattr(raw_message, "forward_origin")


def _chat_and_sender(event: Any) -> tuple[str, str]:
    return event.source.chat_id, event.source.user_id


def _without_removed_mentions(typed: str, text: str) -> str:
    """Hermes removes the mentions of its bot, and keeps the others."""
    kept = _mentions_in(text)
    return _MENTION.sub(lambda each: each[0] if (each[1] or each[2]) in kept else "", typed)


def _mentions_in(text: str) -> set[str]:
    return {each[1] or each[2] for each in _MENTION.finditer(text)}


def _digest(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()


def _typed_in_telegram(message: Any) -> str | None:
    if message.forward_origin:
        return ""
    return None if message.voice else message.text or message.caption or ""


def _typed_in_slack(event: Mapping[str, Any]) -> str | None:
    """A clip has no text, and a slash command gets another."""
    return None if "command" in event else event.get("text") or None


def _typed_in_discord(message: Any) -> str | None:
    """Only forwarded messages have snapshots. A slash command's interaction lacks the field."""
    return "" if getattr(message, "message_snapshots", None) else None


_READERS: Final[Mapping[str, Callable[[Any], str | None]]] = {
    "discord": _typed_in_discord,
    "slack": _typed_in_slack,
    "telegram": _typed_in_telegram,
}
"""Each gives the typed text of a messenger's message, or None if that may not be all her words."""


def _noting_event(initialise: Callable[..., None], event: Any, args: Any, kwargs: Any) -> None:
    initialise(*args, **kwargs)
    note_event(event)


EVENT_PATCHES: Final = Patches(
    "hermes-agent",
    [
        Patch(
            "gateway.platforms.base:MessageEvent.__init__",
            _noting_event,
            loss="only the first of several joined messages on Telegram is stored",
        )
    ],
)
