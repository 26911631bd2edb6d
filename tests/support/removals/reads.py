"""Compares what an agent reads with the dictionary. Each function yields the differences."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from mnemesh import BlockingClient, Refused
from mnemesh.adapters.openai_agents import MnemeshSession
from tests.support.removals.expected import (
    AUTHOR,
    URGENT,
    Entry,
    Expected,
    Kind,
    markers_in,
    markers_of,
)
from tests.support.removals.writes import ASPECT, ENTITY, NAMESPACES, SUBJECT

DATED_KINDS = (Kind.NOTE, Kind.TURN, Kind.SUMMARY)  # a claim has the date of its source
OUTDATED = re.compile(r"\[outdated since [^]]*]")  # names the key of a note's replaced claim


@dataclass
class Reads:
    """The reads of one agent for one user. `target` is the subject of its context."""

    client: BlockingClient
    expected: Expected
    agent: str
    user: str | None
    target: Entry | None

    @cached_property
    def readable(self) -> list[Entry]:
        return self.expected.readable(self.agent, self.user)

    def owned(self, kind: Kind) -> list[Entry]:
        """The readable entries of one kind that belong to this very user."""
        return [each for each in self.readable if each.kind is kind and each.user == self.user]

    def keys(self, kind: Kind) -> list[str]:
        """The key of every session or chat that the user has ever had."""
        return sorted({each.key for each in self.expected.having(kind=kind, user=self.user)})

    def differences(self) -> Iterator[str]:
        comparisons = [self.lists, self.recall, self.context, self.shared_items]
        if self.agent == AUTHOR:
            comparisons += [self.own_items, self.sessions, self.chats, self.claims]
        for compare in comparisons:
            for difference in compare():
                yield f"{self.agent} for {self.user or 'no user'}: {difference}"

    def lists(self) -> Iterator[str]:
        listed = markers_in(*(each.content for each in self.client.list(limit=200).memories))
        yield from _compare_sets("the list", listed, self.readable)
        dated = [
            each for each in self.readable if each.kind in DATED_KINDS and each.marker in listed
        ]
        oldest_first = [each for each in reversed(listed) if each in markers_of(dated)]
        yield from _compare_sequences("the list, from its end,", oldest_first, dated)
        tagged = self.client.list({"tags": URGENT}, limit=200).memories
        found = markers_in(*(each.content for each in tagged))
        yield from _compare_sets("the tagged list", found, [x for x in self.readable if x.tags])

    def recall(self) -> Iterator[str]:
        hits = self.client.recall(SUBJECT, limit=50).hits
        indexed = [each for each in self.readable if each.kind is not Kind.CHAT_ENTRY]
        yield from _compare_sets("the recall", markers_in(*(x.content for x in hits)), indexed)

    def context(self) -> Iterator[str]:
        """A context chooses among the memories, but must have a note or turn that is its prompt."""
        prompt = self.target.text if self.target else SUBJECT
        text = self.client.context(prompt, max_tokens=4_000).text
        replaced = [old for each in self.readable for old in each.replaces]
        yield from _compare_excerpt("a mark", markers_in(*OUTDATED.findall(text)), replaced)
        found = markers_in(OUTDATED.sub("", text))
        yield from _compare_excerpt("the context", found, self.readable)
        is_due = self.target in self.readable and self.target.kind in (Kind.NOTE, Kind.TURN)
        if is_due and {*found}.isdisjoint(markers_of(self.expected.with_claims(self.target))):
            yield f"the context lacks {self.target}"

    def shared_items(self) -> Iterator[str]:
        found = self.item_markers(Kind.SHARED_ITEM)
        yield from _compare_sets("the shared items", found, self.owned(Kind.SHARED_ITEM))

    def own_items(self) -> Iterator[str]:
        oldest_first = self.item_markers(Kind.ITEM)[::-1]
        yield from _compare_sequences("the item search", oldest_first, self.owned(Kind.ITEM))

    def item_markers(self, kind: Kind) -> list[str]:
        is_shared = kind is Kind.SHARED_ITEM
        items = self.client.search_items(
            NAMESPACES[kind], limit=None, refresh_ttl=False, shared=is_shared
        )
        return markers_in(*(each.value["text"] for each in items))

    def sessions(self) -> Iterator[str]:
        """Without a summary that was given, a session may quote the turns that it still has."""
        for key in self.keys(Kind.TURN):
            turns = [each for each in self.owned(Kind.TURN) if each.key == key]
            given = [each for each in self.owned(Kind.SUMMARY) if each.key == key]
            said, summary = self.transcript(key)
            yield from _compare_sequences(f"the session {key}", said, turns)
            if given:
                yield from _compare_sets(f"the summary of {key}", summary, given)
            else:
                yield from _compare_excerpt(f"the summary of {key}", summary, turns)

    def transcript(self, key: str) -> tuple[list[str], list[str]]:
        """The markers in the turns of a session, and those in its summary."""
        try:
            session = self.client.api.get_session(key)
        except Refused as error:
            if error.code != "not_found":
                raise
            return [], []
        said = markers_in(*(each.content for each in session.turns))
        return said, markers_in(session.summary or "")

    def chats(self) -> Iterator[str]:
        for key in self.keys(Kind.CHAT_ENTRY):
            history = asyncio.run(MnemeshSession(key, self.client).get_items())
            found = markers_in(*(each["content"] for each in history))
            entries = [each for each in self.owned(Kind.CHAT_ENTRY) if each.key == key]
            yield from _compare_sequences(f"the chat {key}", found, entries)

    def claims(self) -> Iterator[str]:
        try:
            values = self.client.api.list_claims(ENTITY, ASPECT).items
        except Refused as error:
            if error.code != "not_found":
                raise
            values = []
        found = markers_in(*(each.content or "" for each in values))
        yield from _compare_excerpt("the graph", found, self.readable)
        yield from _lacking("the graph", found, self.owned(Kind.CLAIM))


def _compare_excerpt(what: str, found: Iterable[str], allowed: Iterable[Entry]) -> Iterator[str]:
    if surplus := {*found} - {*markers_of(allowed)}:
        yield f"{what} must not have {sorted(surplus)}"


def _lacking(what: str, found: Sequence[str], entries: Iterable[Entry]) -> Iterator[str]:
    if lacking := [each for each in entries if each.marker not in found]:
        yield f"{what} lacks {lacking}"


def _compare_sets(what: str, found: Sequence[str], entries: Sequence[Entry]) -> Iterator[str]:
    yield from _compare_excerpt(what, found, entries)
    yield from _lacking(what, found, entries)
    if len({*found}) < len(found):
        yield f"{what} has a text twice: {found}"


def _compare_sequences(what: str, found: Sequence[str], entries: Sequence[Entry]) -> Iterator[str]:
    if sorted(found) != sorted(markers_of(entries)):
        yield from _compare_sets(what, found, entries)
    elif found != markers_of(entries):
        yield f"{what} has the order {found} instead of {markers_of(entries)}"
