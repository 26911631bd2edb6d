"""Scrubs what no person chose to store: the turns of conversations, and the notes of models.

A reply may repeat what an earlier message has hidden, so the node keeps the fingerprints of hidden
text for each conversation. They stay in RAM, since anyone who had them could test a guess. A
model's note names no conversation, so it loses whatever its user has hidden from its agent lately.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from itertools import chain, islice
from typing import Any, Final, NamedTuple

import trio
from cachetools import TTLCache

from mnemesh.reasoning import without_reasoning
from mnemesh.scrub import REDACTED, Scrubber, without_credentials
from node.memory.writing.drafts import Draft
from storage.conversations import TURN
from storage.model import AgentId, AgentProfile, Owned, ProjectId
from storage.text.question import ASSISTANTS, USERS
from storage.users import UserId

INLINE_CHARS: Final = 1 << 14
"""Maximum characters that are scrubbed on the event loop (2 ms); more go to a thread."""
MAX_FINGERPRINTS: Final = 200_000
"""Of all conversations; beyond this, those of the least recent ones are dropped."""
MAX_NAMED_CHARS: Final = 500
"""A longer value is not a credential as a whole."""
MAX_CLEAN: Final = 100_000
"""Messages that are known to need no scrubbing, so that a resent history is not read again."""
RECENT_S: Final = 3_600
"""For so long after a user has hidden a text, her agent's notes lose it too."""


class Place(NamedTuple):
    """To which agent a text is said, by which user, and in which conversation if any."""

    agent_id: AgentId
    project_id: ProjectId | None
    user_id: UserId | None
    sequence: str | None

    @property
    def conversation_key(self) -> int:
        """A project's agents can share a conversation."""
        return hash((self.project_id, self.user_id, self.sequence))

    @property
    def user_key(self) -> int:
        """The same in all conversations of one user with one agent."""
        return hash((self.agent_id, self.user_id))


class Said(NamedTuple):
    """A text, with the role of its speaker if it has one."""

    text: str
    role: str | None = None

    @property
    def spoken(self) -> str:
        """The text, without the reasoning if it is a model's answer."""
        is_answer = (self.role or "").casefold() in ASSISTANTS
        return without_reasoning(self.text) if is_answer else self.text


class Scrubbed(NamedTuple):
    """What may be stored of a text."""

    text: str
    with_repeats: str
    """The same without regard to what other messages have hidden."""


class Scrubbing:
    """The scrubbers of one node's conversations, by a hash that names no user."""

    def __init__(self) -> None:
        self._scrubbers: dict[int, Scrubber] = {}
        self._recent: TTLCache[int, set[int]] = TTLCache(MAX_FINGERPRINTS, RECENT_S, getsizeof=len)
        self._clean: set[int] = set()

    async def messages(self, place: Place, said: Sequence[Said]) -> list[Scrubbed]:
        """Scrub messages of one conversation."""
        key = place.conversation_key
        scrubber = self._scrubbers.get(key) or Scrubber()
        done = await self._scrub_inline_or_in_thread(scrubber, said)
        if scrubber.hidden and place.sequence is not None:
            self._keep(key, scrubber)
        self._note_recent(place, scrubber.hidden)
        return done

    async def hear(self, place: Place, prompt: str, hidden: Collection[int]) -> None:
        """Learn what a prompt hides, since the model writes its notes before the prompt is stored.

        `hidden` has the fingerprints of what the caller has removed from it already.
        """
        self._note_recent(place, hidden)
        await self.messages(place, [Said(prompt, "user")])

    def _note_recent(self, place: Place, hidden: Collection[int]) -> None:
        if hidden:
            recent = chain(hidden, self._recent.get(place.user_key, ()))
            self._recent[place.user_key] = set(islice(recent, MAX_FINGERPRINTS))

    async def _notes(self, place: Place, said: Sequence[Said]) -> list[Scrubbed]:
        """Scrub the parts of a note, or several notes of one agent for one user."""
        scrubber = Scrubber(set(self._recent.get(place.user_key, ())))
        return await self._scrub_inline_or_in_thread(scrubber, said)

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
        texts = [self._cleaned(scrubber, each.spoken) for each in said]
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
        groups: dict[tuple[Place, bool], list[int]] = {}
        for position, draft in enumerate(drafts):
            if draft.scrub:
                is_turn = draft.type == TURN
                groups.setdefault((place_of(draft, draft.sequence), is_turn), []).append(position)
        done = list(drafts)
        for (place, is_turn), positions in groups.items():
            group = [drafts[each] for each in positions]
            if is_turn:
                texts = await self.messages(place, [Said(one.content, one.who) for one in group])
            else:
                texts = await self._notes(place, [Said(one.content) for one in group])
            for position, scrubbed in zip(positions, texts, strict=True):
                if scrubbed.text != drafts[position].content:
                    content = scrubbed.text or REDACTED
                    done[position] = replace(drafts[position], content=content, is_scrubbed=True)
        return done

    async def fields(self, place: Place, value: Any) -> Any:
        """A JSON value with all its texts scrubbed, as the parts of one note."""
        texts: list[Said] = []
        _with_texts(value, lambda text, name: texts.append(Said(_without_named(text, name))))
        scrubbed = iter(await self._notes(place, texts))
        return _with_texts(value, lambda text, _: next(scrubbed).text or (text and REDACTED))


def place_of(owner: Owned | AgentProfile, sequence: str | None = None) -> Place:
    """The conversation of a turn, or without a sequence the place of a note."""
    agent_id = owner.id if isinstance(owner, AgentProfile) else owner.agent_id
    return Place(agent_id, owner.project_id, owner.user_id, sequence)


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
