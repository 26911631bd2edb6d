"""Tells from a messenger's own message which part of Hermes' text the sender has typed.

Hermes mixes threads, previews, files and forwarded messages into that text, and a provider gets
nothing else. The hook `pre_gateway_dispatch` also gets the messenger's message. It runs before
Hermes checks the sender, and a message may never get a turn, so no text is kept here.
"""

from __future__ import annotations

import hashlib
import re
import threading
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from mnemesh.adapters.hosts.hermes_texts import AFTER_OTHERS_MESSAGES

MAX_ARRIVALS: Final = 1_000
TELEGRAM_SPLIT_CHARS: Final = 4_000
"""From this length on, Telegram may have split a message, whose parts Hermes joins again."""
NOTHING: Final = slice(0, 0)
_MENTION: Final = re.compile(r"<(@\w+)>|(@\w+)[,:-]*\s*")


class Arrival(NamedTuple):
    """The text that an adapter has made of a message. Hermes may put notes before it."""

    person: str
    chars: int
    digest: bytes
    typed: slice | None
    """The place of the person's words in the text; None if only the wording can tell."""

    def words_in(self, message: str) -> str | None:
        """What the person has typed; None if that is unknown, or if this is another message."""
        start = len(message) - self.chars
        notes, text = message[:start], message[start:]
        if self.typed is None or _digest(text) != self.digest:
            return None
        are_notes = not notes or notes.startswith("[") or notes.endswith(AFTER_OTHERS_MESSAGES)
        return text[self.typed] if are_notes or not text else None


_arrivals: Final[deque[Arrival]] = deque(maxlen=MAX_ARRIVALS)
_lock: Final = threading.Lock()


def note_arrival(event: Any, **_: Any) -> None:
    """The hook. It leaves Hermes' `MessageEvent` unchanged."""
    person = f"{event.source.platform.value}:{event.source.user_id}"
    text = event.text or ""
    arrival = Arrival(person, len(text), _digest(text), _place_of_words(event, text))
    with _lock:
        _arrivals.append(arrival)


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


def _without_removed_mentions(typed: str, text: str) -> str:
    """Hermes removes the mentions of its bot, and keeps the others."""
    kept = _mentions_in(text)
    return _MENTION.sub(lambda each: each[0] if (each[1] or each[2]) in kept else "", typed)


def _mentions_in(text: str) -> set[str]:
    return {each[1] or each[2] for each in _MENTION.finditer(text)}


def _digest(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()


def _typed_in_telegram(message: Any) -> str | None:
    """Hermes joins messages that come at once, such as a comment and what it forwards."""
    if message.forward_origin:
        return ""
    typed: str = message.text or message.caption or ""
    return None if message.voice or len(typed) >= TELEGRAM_SPLIT_CHARS else typed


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
