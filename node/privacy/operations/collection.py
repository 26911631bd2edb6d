"""Collects a person's data from this node and its members, in the order in which it is read.

Each node first lists its texts without their contents. Those entries, up to MAX_ENTRIES for each
node, are merged and sorted in memory. The texts are then fetched a megabyte at a time. Nothing is
written to a disk, where no erasure would find it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, cast, get_args

import trio
from msgspec import structs

from gossip.drivers.deletions.officer_exchange import NotAnswered
from node.api.operation import Call
from node.privacy import asks
from node.privacy.members import UNREADABLE
from node.privacy.operations.desk import OfficersDesk
from node.privacy.operations.reach import PARTLY_SEEN, NodeReached, in_parts, officer_of, outcome
from storage.model import NodeId
from storage.rows.privacy.personal_texts import Entry, Section, Text, TextFilter

SECTIONS: Final[tuple[Section, ...]] = get_args(Section)
MAX_FETCHED: Final = 1_000
"""The most texts in one ask."""
MAX_ENTRIES: Final = 2_000_000
"""Of one node, which could otherwise go on listing for ever."""


@dataclass(eq=False)
class Source:
    """A node, with what it has said about the data, and why it was not read, or only in part."""

    node_id: NodeId
    text_filter: TextFilter
    descriptions: list[asks.Description] = field(default_factory=list)
    why_not: str | None = None
    has_failed: bool = False


class Collection:
    """Call `begin` first. A member that fails is left out from then on, but this node raises."""

    def __init__(
        self, call: Call, asked: Mapping[NodeId, TextFilter], unasked: Mapping[NodeId, str | None]
    ):
        """`unasked` has the nodes that may have more, each with the reason; None if not."""
        self._call = call
        self._desk = OfficersDesk(call.services)
        self._unasked = {**unasked}
        self.sources = [Source(node_id, text_filter) for node_id, text_filter in asked.items()]
        self._entries: list[tuple[Entry, Source]] = []
        self.read_count = 0
        """The number of texts that `texts` has given the last time."""

    @property
    def is_empty(self) -> bool:
        """Whether no node has listed a text."""
        return not self._entries

    @property
    def sections(self) -> set[Section]:
        """Those with texts that can still be read."""
        return {entry.section for entry, source in self._entries if not source.has_failed}

    @property
    def failed(self) -> list[NodeId]:
        return [each.node_id for each in self.sources if each.has_failed]

    def leave_out(self, members: Sequence[NodeId]) -> None:
        """Count failed members as read, since they are known to have nothing."""
        self.sources = [each for each in self.sources if each.node_id not in members]
        self._unasked = dict.fromkeys(members) | self._unasked

    @property
    def nodes(self) -> list[NodeReached]:
        """The outcome for each other node so far."""
        reasons = {each.node_id: each.why_not for each in self.sources}
        reasons |= {key: reasons.get(key) or why for key, why in self._unasked.items()}
        reasons.pop(self._call.services.local.node_id, None)
        found = (outcome(self._call, node_id, why) for node_id, why in reasons.items())
        return sorted(found, key=lambda each: each.name)

    async def begin(self) -> None:
        """Have each node describe and list its part."""
        own, *members = self.sources
        listed = {own: await self._list(own)}

        async def list_member(source: Source) -> None:
            listed[source] = await self._list(source)

        async with trio.open_nursery() as nursery:
            for source in members:
                nursery.start_soon(list_member, source)
        self._entries = await trio.to_thread.run_sync(_in_order, listed)

    async def texts(self) -> AsyncGenerator[list[tuple[Entry, Text, str]]]:
        """Each text with its entry and the name of its agent, in order."""
        self.read_count = 0
        for batch in self._batches():
            found = {}
            for source, text_filter in _by_source(batch).items():
                if answer := await self._ask(source, asks.ReadTexts(text_filter), asks.Texts):
                    for text in answer.texts:
                        found[source, text.id] = text, answer.agents.get(text.agent_id, "unknown")
            read = [(entry, *found[of, entry.id]) for entry, of in batch if (of, entry.id) in found]
            self.read_count += len(read)
            yield read

    async def memory_lines(self) -> AsyncGenerator[bytes]:
        """The lines for the memories that have neither a source nor a history."""
        for batch in self._batches():
            for source, text_filter in _by_source(batch).items():
                if answer := await self._ask(source, asks.ExportMemories(text_filter), asks.Lines):
                    yield answer.data

    async def record_lines(self) -> AsyncGenerator[bytes]:
        """The lines for a user's other rows, node by node."""
        for source in self.sources:
            start: int | None = 0
            while start is not None:
                answer = await self._ask(
                    source, asks.ExportRecords(source.text_filter, start), asks.Lines
                )
                if answer is None:
                    break
                if answer.next is not None and answer.next <= start:
                    _fail(source, UNREADABLE)
                yield answer.data
                start = answer.next

    async def _list(self, source: Source) -> list[Entry]:
        entries: list[Entry] = []
        for text_filter in in_parts(source.text_filter):
            if description := await self._ask(source, asks.Describe(text_filter), asks.Description):
                source.descriptions.append(description)
                source.why_not = PARTLY_SEEN if description.is_partial else None
            after = b""
            while page := await self._ask(source, asks.ListTexts(text_filter, after), asks.Entries):
                entries += page.entries
                if not (page.has_more and page.entries):
                    break
                after = page.entries[-1].id
                if len(entries) > MAX_ENTRIES:
                    _fail(source, f"it has more than {MAX_ENTRIES:,} texts")
        return [] if source.has_failed else entries

    async def _ask[A: asks.Answer](self, source: Source, ask: asks.Ask, kind: type[A]) -> A | None:
        call = self._call
        call.authority.check(call.credential)  # raises when it was revoked meanwhile
        if source.has_failed:
            return None
        if source.node_id == call.services.local.node_id:
            return cast("A", await self._desk.answer(ask, call.credential.actor))
        try:
            return await officer_of(call).request(source.node_id, ask, kind)
        except NotAnswered as error:
            _fail(source, str(error))
            return None

    def _batches(self) -> Iterator[Sequence[tuple[Entry, Source]]]:
        start = 0
        size = 0
        for index, (entry, _) in enumerate(self._entries):
            is_full = size + entry.size > asks.ANSWER_BYTES or index - start == MAX_FETCHED
            if is_full and index > start:
                yield self._entries[start:index]
                start, size = index, 0
            size += entry.size
        if self._entries:
            yield self._entries[start:]


def _fail(source: Source, why: str) -> None:
    source.why_not = why
    source.has_failed = True


def _by_source(batch: Sequence[tuple[Entry, Source]]) -> dict[Source, TextFilter]:
    ids: defaultdict[Source, list[bytes]] = defaultdict(list)
    for entry, source in batch:
        ids[source].append(entry.id)
    return {source: structs.replace(source.text_filter, ids=each) for source, each in ids.items()}


def _in_order(listed: Mapping[Source, list[Entry]]) -> list[tuple[Entry, Source]]:
    """Each text once, by section and time, and the turns of a conversation together.

    A copy stands in for its original only if no node has listed that.
    """
    chosen: dict[bytes, tuple[Entry, Source]] = {}
    starts: dict[tuple[Section, bytes | None], datetime] = {}
    for source, entries in listed.items():
        for entry in entries:
            known = chosen.get(entry.id)
            if known is None or (entry.is_original and not known[0].is_original):
                chosen[entry.id] = entry, source
            series = entry.section, entry.series
            starts[series] = min(starts.get(series, entry.created_at), entry.created_at)

    def place(pair: tuple[Entry, Source]) -> tuple[int, datetime, bytes, datetime, int]:
        entry = pair[0]
        start = starts[entry.section, entry.series] if entry.series else entry.created_at
        section = SECTIONS.index(entry.section)
        return section, start, entry.series or b"", entry.created_at, entry.position

    return sorted(chosen.values(), key=place)
