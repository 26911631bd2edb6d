"""Scrubs what no person chose to store: the turns of conversations, and the notes of models.

A reply may repeat what an earlier message has hidden, so the node keeps the fingerprints of hidden
text for each conversation. They stay in RAM, since anyone who had them could test a guess. A
model's note names no conversation, and is taken to follow the last one of its user.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

import trio
from cachetools import LRUCache

from mnemesh.private_text import private_spans
from mnemesh.scrub import REDACTED, Scrubber, without_credentials
from node.memory.writing.drafts import Draft
from storage.model import AgentProfile, Owned, ProjectId
from storage.text.question import USERS
from storage.users import UserId

INLINE_CHARS: Final = 1 << 14
"""Maximum characters that are scrubbed on the event loop (2 ms); more go to a thread."""
MAX_FINGERPRINTS: Final = 200_000
"""Of all conversations; beyond this, those of the least recent ones are dropped."""
MAX_NAMED_CHARS: Final = 500
"""A longer value is not a credential as a whole."""
MAX_CLEAN: Final = 100_000
"""Messages that are known to need no scrubbing, so that a resent history is not read again."""
MAX_USERS: Final = 10_000
"""Users whose last conversation is known to have hidden something."""


class Place(NamedTuple):
    """Where a text is said: in a conversation, which a project's agents can share, or in a note."""

    project_id: ProjectId | None
    user_id: UserId | None
    sequence: str | None = None


class Said(NamedTuple):
    """A text, with the role of its speaker if it has one."""

    text: str
    role: str | None = None


class Scrubbed(NamedTuple):
    """What may be stored of a text."""

    text: str
    with_repeats: str
    """The same without regard to what other messages have hidden."""


class Scrubbing:
    """The scrubbers of one node's conversations, by a hash that names no user."""

    def __init__(self) -> None:
        self._scrubbers: dict[int, Scrubber] = {}
        self._last_conversations: LRUCache[int, int] = LRUCache(MAX_USERS)
        self._clean: set[int] = set()

    async def messages(self, place: Place, said: Sequence[Said]) -> list[Scrubbed]:
        """Scrub messages of one conversation, or the parts of one note."""
        user = hash((place.project_id, place.user_id))
        if place.sequence is None:
            last = self._scrubbers.get(self._last_conversations.get(user, 0))
            scrubber = Scrubber() if last is None else Scrubber(set(last.hidden))
            return await self._scrub_inline_or_in_thread(scrubber, said)
        key = hash(place)
        scrubber = self._scrubbers.get(key) or Scrubber()
        done = await self._scrub_inline_or_in_thread(scrubber, said)
        if scrubber.hidden:
            self._keep(key, scrubber)
            self._last_conversations[user] = key
        else:
            self._last_conversations.pop(user, None)
        return done

    async def hear(self, place: Place, prompt: str) -> None:
        """Learn what a prompt hides. The model writes its notes before the prompt is stored."""
        if private_spans(prompt):
            conversation = place._replace(sequence=place.sequence or "")
            await self.messages(conversation, [Said(prompt, "user")])

    async def _scrub_inline_or_in_thread(
        self, scrubber: Scrubber, said: Sequence[Said]
    ) -> list[Scrubbed]:
        unread = (each for each in said if scrubber.hidden or hash(each.text) not in self._clean)
        unread_chars = sum(len(each.text) for each in unread)
        if unread_chars > INLINE_CHARS:
            return await trio.to_thread.run_sync(self._scrub, scrubber, said)
        return self._scrub(scrubber, said)

    def _scrub(self, scrubber: Scrubber, said: Sequence[Said]) -> list[Scrubbed]:
        """All messages are read first, so that a retry of the call gets the same result."""
        texts = [self._cleaned(scrubber, each.text) for each in said]
        done = []
        for each, text in zip(said, texts, strict=True):
            may_repeat = scrubber.hidden and (each.role or "").casefold() not in USERS
            done.append(Scrubbed(scrubber.without_repeats(text) if may_repeat else text, text))
        return done

    def _cleaned(self, scrubber: Scrubber, text: str) -> str:
        if hash(text) in self._clean:
            return text
        cleaned = scrubber.scrub(text)
        if cleaned == text:
            if len(self._clean) >= MAX_CLEAN:
                self._clean.clear()
            self._clean.add(hash(text))
        return cleaned

    def _keep(self, key: int, scrubber: Scrubber) -> None:
        if (other := self._scrubbers.pop(key, scrubber)) is not scrubber:  # of a concurrent call
            scrubber.hidden |= other.hidden
        count = sum(len(each.hidden) for each in (*self._scrubbers.values(), scrubber))
        while count > MAX_FINGERPRINTS and self._scrubbers:
            count -= len(self._scrubbers.pop(next(iter(self._scrubbers))).hidden)
        self._scrubbers[key] = scrubber

    async def drafts(self, drafts: Sequence[Draft]) -> list[Draft]:
        """The drafts, those with `scrub` scrubbed. One of which nothing is left gets REDACTED."""
        conversations: dict[Place, list[int]] = {}
        for position, draft in enumerate(drafts):
            if draft.scrub:
                conversations.setdefault(place_of(draft, draft.sequence), []).append(position)
        done = list(drafts)
        for key, positions in conversations.items():
            said = [Said(drafts[each].content, drafts[each].who) for each in positions]
            for position, scrubbed in zip(positions, await self.messages(key, said), strict=True):
                if scrubbed.text != drafts[position].content:
                    content = scrubbed.text or REDACTED
                    done[position] = replace(drafts[position], content=content, is_scrubbed=True)
        return done

    async def fields(self, place: Place, value: Any) -> Any:
        """A JSON value with all its texts scrubbed, as the parts of one note."""
        texts: list[Said] = []
        _with_texts(value, lambda text, name: texts.append(Said(_without_named(text, name))))
        scrubbed = iter(await self.messages(place, texts))
        return _with_texts(value, lambda text, _: next(scrubbed).text or (text and REDACTED))


def place_of(owner: Owned | AgentProfile, sequence: str | None = None) -> Place:
    """The conversation of a turn, or without a sequence the place of a note."""
    return Place(owner.project_id, owner.user_id, sequence)


def _with_texts(value: Any, convert: Callable[[str, object], Any], name: object = None) -> Any:
    """The value with each text converted. `name` is its key, or the claim whose value it is."""
    if isinstance(value, str):
        return convert(value, name)
    if isinstance(value, dict):
        names = {"value": value.get("claim_key") or value.get("claim")}
        return {key: _with_texts(each, convert, names.get(key, key)) for key, each in value.items()}
    if isinstance(value, list):
        return [_with_texts(each, convert, name) for each in value]
    return value


def _without_named(text: str, name: object) -> str:
    """The text without a credential that only its name gives away, as `password` does."""
    if not isinstance(name, str) or len(text) > MAX_NAMED_CHARS:
        return text
    prefix = f"{name}: "
    named = without_credentials(prefix + text)
    return named.removeprefix(prefix) if named.startswith(prefix + REDACTED) else text
