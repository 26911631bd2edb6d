"""The operations that answer with excerpts: `find`, `diff`, `versions` and `news`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import Annotated, Final

from msgspec import UNSET
from pydantic import Field

from mnemesh.client.conversations import VISITOR
from node.access.tokens import Permission
from node.api.inputs import Id, LocalTime, Name, SearchText, Timestamp
from node.api.operation import Call, operation
from node.api.results import CursorPage, Omittable, Result, Time
from node.api.route import Route
from node.browsing.budget import Budget, load_tokenizer
from node.browsing.changes import changes_between, version_excerpts
from node.browsing.exact_search import MAX_MEMORIES, excerpt_with, periods_with
from node.browsing.excerpts import Change, Excerpt, ExcerptWriter
from node.browsing.labels import unknown_labels
from node.browsing.news import take_news
from node.browsing.operations.inputs import (
    INCOMPLETE,
    BrowsingInput,
    Offset,
    lacks_shared,
    stored_filters,
)
from node.browsing.texts import heading_and_body
from node.memory import reads
from node.search.operations.recall import HitFilters
from storage.errors import InvalidInput, NotFound
from storage.file_names import file_of
from storage.model import AgentProfile, Memory, id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.memory import browsing, memory_lists

MAX_SECTIONS: Final = 20_000
"""The longest file or thread that a diff compares."""
MIN_EXCERPT_TOKENS: Final = 15
"""What the date and the id of an excerpt take."""
FIRST_NEWS: Final = "This is your first call, so news start now. The latest arrivals:"
_INSTANT: Final = timedelta(milliseconds=1)


@dataclass(slots=True, kw_only=True)
class ExcerptsInput(BrowsingInput):
    """How the text of the answer is written."""

    now: LocalTime = None
    short_ids: bool = False


@dataclass(slots=True, kw_only=True)
class FindInput(ExcerptsInput):
    """A string on one line, whose letter case does not matter.

    With `include_superseded`, all earlier wordings are searched, and each entry is a time in which
    its lines stood unchanged. Dates in the text are in the zone of `now`, and `short_ids` shortens
    its ids to 8 digits. `repository` leaves out what belongs to other code repositories.
    """

    text: Annotated[SearchText, Field(min_length=1)]
    filters: HitFilters = field(default_factory=HitFilters)
    include_superseded: bool = False
    cursor: Offset | None = None


@dataclass(slots=True, kw_only=True)
class DiffInput(ExcerptsInput):
    """A file or thread, and its changes from `since` on and before `until`, by default until now.

    `now`, `short_ids` and `repository` are as for `find`.
    """

    sequence: Name
    since: Timestamp
    until: Timestamp = None
    cursor: Offset | None = None


@dataclass(slots=True, kw_only=True)
class VersionsInput(ExcerptsInput):
    """Any version of a memory. `now` and `short_ids` are as for `find`."""

    id: Id
    cursor: Offset | None = None


@dataclass(slots=True, kw_only=True)
class NewsInput(ExcerptsInput):
    """The news to take; those that the filters leave out wait for a later call.

    `now`, `short_ids` and `repository` are as for `find`.
    """

    filters: HitFilters = field(default_factory=HitFilters)


class MemoryExcerpt(Result):
    """Some lines of a memory; those of a change start with `-` or `+`.

    One that can no longer be read has only its `id` and `change`.
    """

    id: str
    lines: list[str]
    change: Omittable[Change] = UNSET
    replaces: Omittable[list[str]] = UNSET  # in the news: the ids under which the agent knew it
    sequence: Omittable[str] = UNSET  # its thread, or the plain name of its file
    heading: Omittable[str] = UNSET
    agent: Omittable[str] = UNSET  # its author, as in `ann` or `ann on laptop`
    held_from: Omittable[Time] = UNSET
    held_until: Omittable[Time] = UNSET  # absent while it is current


class Excerpts(CursorPage):
    """Excerpts as `entries`, and as a `text` within the budget; `omitted` ones did not fit."""

    text: str
    entries: list[MemoryExcerpt]
    omitted: int


@operation(
    Permission.RECALL,
    Route("POST", "/api/memories/find"),
    rate="recall",
    reach="within",
    reads_only=True,
    place="reader",
)
async def find(call: Call, given: FindInput) -> Excerpts:
    """The lines that contain a string, with their files and headings."""
    if not given.text.strip() or "\n" in given.text:
        raise InvalidInput("text must be one line that is not blank")
    context = call.services.index
    agent = call.viewer(given.agent_id)
    filters = await stored_filters(call, agent, given.filters, given.repository)
    start = given.cursor or 0
    end = min(start + given.max_tokens // MIN_EXCERPT_TOKENS, MAX_MEMORIES)
    total, memories = await context.db.read(
        browsing.containing,
        context.agents.viewer(agent),
        context.now(),
        given.text,
        filters.ending_at_as_of() if given.include_superseded else filters,
        superseded=given.include_superseded,
        limit=MAX_MEMORIES + 1,
        part=slice(MAX_MEMORIES) if given.include_superseded else slice(start, end),
    )
    page = await _Page.begin(call, agent, given)
    if not total:
        return page.empty("nothing found", *await unknown_labels(context, agent, filters))
    if total > MAX_MEMORIES:
        page.say(f"only the first {MAX_MEMORIES} memories with it count; add filters")
    if given.include_superseded:
        return page.of(periods_with(memories, given.text), given.cursor)
    excerpts = (excerpt_with(each, given.text) for each in memories)
    return page.continuing(excerpts, start, min(total, MAX_MEMORIES))


@operation(
    Permission.RECALL,
    Route("POST", "/api/memories/diff"),
    rate="recall",
    reach="within",
    reads_only=True,
    place="reader",
)
async def diff(call: Call, given: DiffInput) -> Excerpts:
    """The sections of a file or thread that were added, changed or removed between two times."""
    if given.since is None:
        raise InvalidInput("since is required")
    if given.until is not None and given.until <= given.since:
        raise InvalidInput("until must be after since")
    context = call.services.index
    agent = call.viewer(given.agent_id)
    viewer = context.agents.viewer(agent)
    now = context.now()
    start = given.since - _INSTANT
    end = None if given.until is None else given.until - _INSTANT
    named = HitFilters(sequence=given.sequence, as_of=end)
    filters = await stored_filters(call, agent, named, given.repository)

    async def state_at(tx: Tx, moment: datetime | None) -> list[Memory]:
        then = replace(filters, as_of=moment)
        rows = await memory_lists.page(tx, viewer, now, limit=MAX_SECTIONS + 1, filters=then)
        if len(rows) > MAX_SECTIONS:
            raise InvalidInput(f"a diff compares at most {MAX_SECTIONS} memories")
        return rows

    async def read(tx: Tx) -> list[Excerpt] | None:
        successors = await browsing.next_wordings(tx, viewer, now, replace(filters, as_of=None))
        if not successors:
            return None
        return changes_between(await state_at(tx, start), await state_at(tx, end), successors)

    changes = await context.db.read(read)
    if changes is None:
        hints = await unknown_labels(context, agent, replace(filters, as_of=None))
        raise NotFound(next(iter(hints), "no such file or thread"))
    page = await _Page.begin(call, agent, given, names_file=False)
    return page.of(changes, given.cursor) if changes else page.empty("no changes")


@operation(
    Permission.RECALL,
    Route("POST", "/api/memory/versions"),
    rate="recall",
    reach="within",
    reads_only=True,
    place="reader",
)
async def versions(call: Call, given: VersionsInput) -> Excerpts:
    """The versions of a memory, oldest first, each with the time in which it held."""
    context = call.services.index
    agent = call.viewer(given.agent_id)
    (memory_id,) = await reads.present_ids(context, agent, [given.id])
    viewer = context.agents.viewer(agent)
    found = await context.db.read_committed(browsing.versions, viewer, context.now(), memory_id)
    if not found:
        raise NotFound("memory not found")
    page = await _Page.begin(call, agent, given, names_file=False)
    start = given.cursor or 0
    return page.continuing(islice(version_excerpts(found), start, None), start, len(found))


@operation(Permission.RECALL, Route("POST", "/api/memories/news"), rate="recall", reach="within")
async def news(call: Call, given: NewsInput) -> Excerpts:
    """What has arrived, changed or gone since the agent last asked."""
    if given.filters.as_of is not None:
        raise InvalidInput("as_of does not apply to news")
    context = call.services.index
    agent = call.agent(given.agent_id)
    if agent.user_id == VISITOR:
        raise InvalidInput("the node keeps no position for a visitor; name the user")
    filters = await stored_filters(call, agent, given.filters, given.repository)
    page = await _Page.begin(call, agent, given)

    def fitting(excerpts: Iterable[Excerpt], is_first: bool) -> list[Excerpt]:
        budget = Budget(given.max_tokens)  # a new one, since a transaction may be repeated
        if lacks_shared(call, agent):
            budget.take(INCOMPLETE)
        if is_first:
            budget.take(FIRST_NEWS)
        return page.writer.fitting(excerpts, budget)

    found = await take_news(context, agent, filters, fitting)
    if not found.excerpts:
        return page.empty("nothing new", *await unknown_labels(context, agent, filters))
    if found.is_first:
        page.say(FIRST_NEWS)
    return page.result(found.excerpts, found.waiting, "; ask again")


class _Page:
    """An answer that is being written."""

    def __init__(self, call: Call, writer: ExcerptWriter, max_tokens: int) -> None:
        self.writer = writer
        self._agents = call.services.agents
        self._budget = Budget(max_tokens)
        self._remarks: list[str] = []

    @classmethod
    async def begin(
        cls, call: Call, agent: AgentProfile, given: ExcerptsInput, *, names_file: bool = True
    ) -> _Page:
        await load_tokenizer()
        zone = (given.now and given.now.tzinfo) or UTC
        writer = ExcerptWriter(call.services.agents, agent.id, zone, given.short_ids, names_file)
        page = cls(call, writer, given.max_tokens)
        if lacks_shared(call, agent):
            page.say(INCOMPLETE)
        return page

    def say(self, remark: str) -> None:
        """Put a line before the excerpts, if it fits."""
        if self._budget.take(remark):
            self._remarks.append(remark)

    def empty(self, *remarks: str) -> Excerpts:
        """The answer without an excerpt."""
        for each in remarks:
            self.say(each)
        return self.result((), 0, "")

    def of(self, excerpts: Sequence[Excerpt], cursor: int | None) -> Excerpts:
        """The answer with the excerpts after a cursor that fit."""
        start = cursor or 0
        return self.continuing(excerpts[start:], start, len(excerpts))

    def continuing(self, excerpts: Iterable[Excerpt], start: int, total: int) -> Excerpts:
        """The answer with the leading excerpts that fit, whose first has the index `start`."""
        shown = self.writer.fitting(excerpts, self._budget)
        end = start + len(shown)
        found = self.result(shown, max(total - end, 0), f" with cursor {end}")
        if found.omitted:
            found.next_cursor = str(end)
        return found

    def result(self, shown: Sequence[Excerpt], omitted: int, how_to_go_on: str) -> Excerpts:
        """The answer with excerpts that are known to fit."""
        lines = [*self._remarks, *map(self.writer.text, shown)]
        if omitted:
            lines.append(f"{omitted} more{how_to_go_on}")
        return Excerpts("\n".join(lines), [*map(self._entry, shown)], omitted)

    def _entry(self, excerpt: Excerpt) -> MemoryExcerpt:
        entry = MemoryExcerpt(id_text(excerpt.id), [*excerpt.lines], excerpt.change or UNSET)
        entry.replaces = [*map(id_text, excerpt.replaces)] or UNSET
        if (memory := excerpt.memory) is not None:
            entry.sequence = file_of(memory.sequence, memory.source_id) or memory.sequence or UNSET
            entry.heading = heading_and_body(memory)[0] or UNSET
            entry.agent = self._agents.author(memory.agent_id)
            entry.held_from = iso_time(excerpt.began_at or memory.began_at)
            entry.held_until = iso_time(memory.superseded_at) or UNSET
        return entry
