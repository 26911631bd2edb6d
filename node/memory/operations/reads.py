"""Read memories: by id, by page, their histories and their copies."""

from __future__ import annotations

import base64
import re
import struct
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from itertools import takewhile
from typing import Annotated, Final, TypeAlias

import msgspec
from msgspec import UNSET
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    CURSOR,
    EARLIEST,
    MAX_OFFSET,
    AllUsers,
    Flag,
    Id,
    IncludeGeneral,
    Input,
    Name,
    SearchText,
    User,
    clamped,
    converted,
    cursor_time,
    described,
)
from node.api.operation import Call, operation
from node.api.results import CamelResult, CursorPage, Result, Time
from node.api.route import Route
from node.browsing.budget import Budget, load_tokenizer
from node.browsing.operations.inputs import Tokens, stored_filters
from node.browsing.texts import in_brief
from node.memory import reads
from node.memory.operations.results import (
    HistoryEvent,
    MemoryInfo,
    history_event,
    memory_info,
    tagged_memory,
)
from node.search.operations.recall import HitFilters
from node.validation import expected
from storage.errors import InvalidInput
from storage.model import Memory, MemoryId, SortKey, id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.deletion import holdings
from storage.rows.memory import memories
from storage.rows.memory.history import Event, EventSortKey
from storage.rows.mesh import deliveries, diffs
from storage.rows.mesh.deliveries import RecordedDelivery

MAX_DELIVERIES: Final = 200
FIELD_TOKENS: Final = 40
"""What a listed memory takes of a budget beside its text: its date, labels and id."""
_CURSOR: Final = re.compile("[A-Za-z0-9_-]{43}")
"""A memory cursor: 32 bytes in unpadded base64url."""
_EVENT_CURSOR: Final = re.compile("([0-9]{1,17})-([0-9]{1,9})")
_SORT_KEY: Final = struct.Struct(">qq16s")


def write_cursor(key: SortKey) -> str:
    """The cursor after a memory, opaque to clients."""
    micros = (key.created_at - EARLIEST) // timedelta(microseconds=1)
    raw = _SORT_KEY.pack(micros, key.first_hlc, key.id)
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode("ascii")


def read_cursor(text: str) -> SortKey:
    """The sort key in a cursor from `write_cursor`. Raises PydanticCustomError."""
    if _CURSOR.fullmatch(text) is None:
        raise expected(CURSOR)
    micros, stamp, memory_id = _SORT_KEY.unpack(base64.urlsafe_b64decode(f"{text}="))
    return SortKey(cursor_time(micros), stamp, memory_id)


def write_event_cursor(key: EventSortKey) -> str:
    """The cursor after an event of a memory."""
    moment, number = key
    return f"{(moment - EARLIEST) // timedelta(microseconds=1)}-{number}"


def _read_event_cursor(text: str) -> EventSortKey:
    match = _EVENT_CURSOR.fullmatch(text)
    if match is None:
        raise expected(CURSOR)
    return cursor_time(int(match[1])), int(match[2])


_CursorText: TypeAlias = Annotated[str, Field(max_length=256)]
MemoryCursor: TypeAlias = Annotated[
    SortKey,
    converted(Annotated[_CursorText, described(pattern="^AA[A-Za-z0-9_-]{41}$")], read_cursor),
]
"""A page cursor: the sort key of the previous page's last memory. Its leading bits are zero (`AA`)
until the year 2112."""
EventCursor: TypeAlias = Annotated[
    EventSortKey,
    converted(
        Annotated[_CursorText, described(pattern=f"^{_EVENT_CURSOR.pattern}$")], _read_event_cursor
    ),
]
"""A page cursor: the sort key of the previous page's last event."""


@dataclass(slots=True, kw_only=True)
class GetInput(Input):
    """One memory by id."""

    id: Id
    agent_id: Name | None = None
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class ReadInput(GetInput):
    """One memory by id; one that was replaced only with `include_superseded`."""

    include_superseded: Flag = False


@dataclass(slots=True, kw_only=True)
class GetManyInput(Input):
    """Memories by id; those that were replaced only with `include_superseded`."""

    ids: Annotated[list[Id], described(minItems=1, maxItems=reads.MAX_PAGE)]
    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers = False
    include_superseded: bool = False


@dataclass(slots=True, kw_only=True)
class HistoryInput(GetInput):
    """A page of a memory's history, after a cursor or an offset."""

    cursor: EventCursor | None = None
    offset: Annotated[int, clamped(0, 0, MAX_OFFSET)] = 0
    limit: Annotated[int, clamped(200, 1, 1000)] = 200


@dataclass(slots=True, kw_only=True)
class ListInput(HitFilters):
    """A page of memories, after a cursor or an offset; `about` filters by the owning agent.

    `repository` leaves out what belongs to other code repositories. `contains` keeps the memories
    whose text has each of its words, in any letter case and also as a part of a longer word.
    `brief` cuts each `content` to its heading and first words. With `max_tokens`, the page ends
    before its texts exceed that budget, but has at least one memory.
    """

    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    all_users: AllUsers = False
    about: Name | None = None
    repository: Name | None = None
    contains: SearchText = ""
    brief: Flag = False
    max_tokens: Tokens | None = None
    cursor: MemoryCursor | None = None
    offset: Annotated[int, clamped(0, 0, MAX_OFFSET)] = 0
    limit: Annotated[int, clamped(50, 1, 200)] = 50


@dataclass(slots=True, kw_only=True)
class SourceQuery(Input):
    """A source, as `remember` got it in `source_type` and `source_id`."""

    type: Name | None = None
    id: Name
    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True


class MemoryList(CursorPage):
    """A page of memories."""

    memories: list[MemoryInfo]
    limit: int
    offset: int


class MemoriesById(Result):
    """Memories in the order of their ids in the request, and the ids that were not found."""

    memories: list[MemoryInfo]
    missing: list[str]


class MemoryHistory(CursorPage):
    """A page of a memory's events, oldest first."""

    id: str
    events: list[HistoryEvent]
    limit: int
    offset: int


@operation(
    Permission.RECALL,
    Route("GET", "/api/memory/{id}"),
    view=tagged_memory,
    rate="recall",
    reach="within",
)
async def get(call: Call, given: ReadInput) -> Memory:
    """One memory."""
    agent = call.viewer(given.agent_id)
    superseded = given.include_superseded
    return await reads.get(call.services.index, agent, given.id, superseded=superseded)


class FoundMemories(msgspec.Struct, frozen=True):
    """Memories in the order of the ids in the request, and the ids that were not found."""

    rows: list[Memory]
    missing: list[MemoryId]


def _memories_by_id(call: Call, given: GetManyInput, found: FoundMemories) -> MemoriesById:
    memories = [memory_info(call.services, row) for row in found.rows]
    return MemoriesById(memories, [*map(id_text, found.missing)])


@operation(
    Permission.RECALL,
    Route("POST", "/api/memory/get"),
    view=_memories_by_id,
    rate="recall",
    reach="within",
    reads_only=True,
    place="reader",
)
async def get_many(call: Call, given: GetManyInput) -> FoundMemories:
    """Up to 200 memories by id."""
    ids = list(dict.fromkeys(given.ids))
    agent = call.viewer(given.agent_id)
    superseded = given.include_superseded
    found = await reads.get_many(call.services.index, agent, ids, superseded=superseded)
    return FoundMemories(
        [found[each] for each in ids if each in found], [each for each in ids if each not in found]
    )


class HistoryPage(msgspec.Struct, frozen=True):
    """Events of a memory, oldest first; `more` when others follow."""

    memory_id: MemoryId
    events: list[Event]
    more: bool


def _memory_history(call: Call, given: HistoryInput, found: HistoryPage) -> MemoryHistory:
    return MemoryHistory(
        id=id_text(found.memory_id),
        events=[*map(history_event, found.events)],
        limit=given.limit,
        offset=given.offset,
        next_cursor=write_event_cursor(found.events[-1].place) if found.more else UNSET,
    )


@operation(
    Permission.RECALL,
    Route("GET", "/api/memory/{id}/history"),
    view=_memory_history,
    rate="recall",
    reach="within",
)
async def history(call: Call, given: HistoryInput) -> HistoryPage:
    """The events of a memory, also of a deleted one."""
    agent = call.viewer(given.agent_id)
    (memory_id,) = await reads.present_ids(call.services.index, agent, [given.id])
    events, more = await reads.events_page(
        call.services.index,
        agent,
        memory_id,
        limit=given.limit,
        after=given.cursor,
        offset=given.offset,
    )
    return HistoryPage(memory_id, events, more)


class MemoryPage(msgspec.Struct, frozen=True):
    """Memories, and the sort key for the next page; None on the last page."""

    rows: list[Memory]
    next: SortKey | None


def _memory_list(call: Call, given: ListInput, found: MemoryPage) -> MemoryList:
    memories = [memory_info(call.services, row) for row in found.rows]
    cursor = UNSET if found.next is None else write_cursor(found.next)
    return MemoryList(memories, given.limit, given.offset, next_cursor=cursor)


@operation(
    Permission.RECALL,
    Route("GET", "/api/memories"),
    view=_memory_list,
    rate="recall",
    reach="within",
)
async def list_(call: Call, given: ListInput) -> MemoryPage:
    """A page of memories, newest first; those of a sequence, or of a team's run, in order."""
    agent = call.viewer(given.agent_id)
    if given.about is not None and given.agent:
        raise InvalidInput("about is given twice")
    filters = await stored_filters(call, agent, given, given.repository)
    if given.about is not None:
        author = call.named_agent(given.about, "about", agent)
        filters = replace(filters, agents=frozenset([author]))
    if given.max_tokens is not None:
        await load_tokenizer()

    def count_fitting(rows: Sequence[Memory]) -> int:
        if given.max_tokens is None:
            return len(rows)
        budget = Budget(given.max_tokens)
        texts = (in_brief(row) if given.brief else row.content for row in rows)
        return len([*takewhile(lambda text: budget.take(text, FIELD_TOKENS), texts)])

    rows, following = await reads.page(
        call.services.index,
        agent,
        limit=given.limit,
        filters=filters,
        words=given.contains.split(),
        after=given.cursor,
        offset=given.offset,
        count_fitting=count_fitting,
    )
    if given.brief:
        rows = [replace(row, content=in_brief(row)) for row in rows]
    return MemoryPage(rows, following)


@operation(Permission.RECALL, Route("GET", "/api/memory/by-source"), rate="recall", reach="within")
async def list_by_source(call: Call, given: SourceQuery) -> MemoryList:
    """The memories from one source, such as a file."""
    wanted = ListInput(
        source_type=given.type, source_id=given.id, agent_id=given.agent_id, limit=reads.MAX_PAGE
    )
    return _memory_list(call, wanted, await list_.handler(call, wanted))


@dataclass(slots=True, kw_only=True)
class CopiesInput(Input):
    """A memory of any agent, also a forgotten one."""

    id: Id


class CopyHolder(Result):
    """A peer that has, or may have, a copy."""

    node_id: str
    state: str


class SentCopy(Result):
    """A record of sending a version (diff) of a memory to an agent of this node, or to a peer."""

    diff_id: str | None
    agent_id: str | None
    node_id: str | None
    status: str
    at: Time


class MemoryCopies(CamelResult):
    """The peers with a copy, and the newest 200 deliveries."""

    holders: list[CopyHolder]
    deliveries: list[SentCopy]
    has_more: bool
    home: str | None  # the node that wrote it; null if it is not stored here
    received_from: list[str]  # the peers that pushed it here, while that is recorded


@operation(Permission.DIAGNOSTICS, Route("GET", "/api/memory/{id}/copies"), rate="recall")
async def copies(call: Call, given: CopiesInput) -> MemoryCopies:
    """The peers that hold a memory, and where this node sent it; no content."""

    def sent_copy(each: RecordedDelivery) -> SentCopy:
        return SentCopy(
            diff_id=each.diff_id.hex() if each.diff_id else None,
            agent_id=call.services.agents.label(each.recipient) if each.to_agent else None,
            node_id=None if each.to_agent else each.recipient.hex(),
            status=each.status,
            at=iso_time(each.at),
        )

    async def snapshot(tx: Tx) -> MemoryCopies:
        holders = await holdings.holders(tx, given.id)
        sent = await deliveries.deliveries_of(tx, given.id, MAX_DELIVERIES + 1)
        rows = await memories.by_ids(tx, [given.id])
        senders = await diffs.senders_of(tx, [given.id])
        return MemoryCopies(
            home=rows[0].origin_node.hex() if rows else None,
            received_from=sorted(each.hex() for each in senders.get(given.id, ())),
            holders=[CopyHolder(each.peer_id.hex(), each.state) for each in holders],
            deliveries=[*map(sent_copy, sent[-MAX_DELIVERIES:])],
            has_more=len(sent) > MAX_DELIVERIES,
        )

    return await call.services.db.read(snapshot)
