"""Reads memories by id and by page, limited to those that the reading agent may see."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Sequence
from functools import partial

from node.index.context import IndexContext
from node.memory.superseding.correction_history import correction_events
from storage.errors import InvalidInput, NotFound
from storage.filters import NO_FILTERS, Filters
from storage.model import AgentProfile, Memory, MemoryId, SortKey
from storage.postgres.pool import Tx
from storage.rows.memory import conversations, former_ids, history, memory_lists
from storage.rows.memory.history import Event, EventSortKey

MAX_PAGE = 200
MAX_EVENTS = 1_000
EXPORT_PAGE = 500


async def get(
    context: IndexContext, agent: AgentProfile, memory_id: MemoryId, *, superseded: bool = False
) -> Memory:
    """A memory by id; a cold one becomes resident. Raises NotFound, also for an invisible one."""
    found = await get_many(context, agent, [memory_id], superseded=superseded)
    if not found:
        raise NotFound("memory not found")
    return found[memory_id]


async def get_many(
    context: IndexContext,
    agent: AgentProfile,
    memory_ids: Sequence[MemoryId],
    *,
    superseded: bool = False,
) -> dict[MemoryId, Memory]:
    """The memories that the agent may see, by the given ids; cold ones become resident.

    Raises InvalidInput for other than 1 to 200 ids.
    """
    if not 1 <= len(memory_ids) <= MAX_PAGE:
        raise InvalidInput(f"ids must have 1 to {MAX_PAGE} items")
    found = await _visible(context, agent, memory_ids, superseded)
    missing = [each for each in memory_ids if each not in found]
    present = await present_ids(context, agent, missing)
    if present != missing:
        moved = await _visible(context, agent, present, superseded)
        pairs = zip(missing, present, strict=True)
        found |= {asked: moved[now] for asked, now in pairs if now in moved}
    return found


async def _visible(
    context: IndexContext, agent: AgentProfile, memory_ids: Sequence[MemoryId], superseded: bool
) -> dict[MemoryId, Memory]:
    viewer = context.agents.viewer(agent)
    rows = await context.db.read_committed(
        memory_lists.visible_by_ids, memory_ids, viewer, context.now(), superseded=superseded
    )
    context.residency.want(row.id for row in rows if row.superseded_by is None)
    return {row.id: row for row in rows}


async def present_ids(
    context: IndexContext, agent: AgentProfile, memory_ids: Sequence[MemoryId]
) -> list[MemoryId]:
    """The ids that a call means: an id from before its user moved stands for the moved memory."""
    if agent.user_id is None or not memory_ids:
        return [*memory_ids]
    return await context.db.read_committed(
        former_ids.present_ids, memory_ids, agent.user_id, agent.id
    )


async def page(
    context: IndexContext,
    agent: AgentProfile,
    *,
    limit: int = 50,
    filters: Filters = NO_FILTERS,
    words: Sequence[str] = (),
    after: SortKey | None = None,
    offset: int = 0,
    count_fitting: Callable[[Sequence[Memory]], int] = len,
) -> tuple[list[Memory], SortKey | None]:
    """Up to `limit` memories in the order of `memory_lists.page`, and the next page's `after`.

    That is None if no memory follows. `count_fitting` can end the page earlier, after at least one
    memory. Raises InvalidInput for a limit outside 1 to 200.
    """
    if not 1 <= limit <= MAX_PAGE:
        raise InvalidInput(f"limit must be between 1 and {MAX_PAGE}")
    viewer = context.agents.viewer(agent)
    now = context.now()

    async def read(tx: Tx) -> tuple[list[Memory], SortKey | None]:
        is_sequence = filters.sequence is not None
        is_conversation = is_sequence and await is_read_by_time(tx)
        rows = await memory_lists.page(
            tx,
            viewer,
            now,
            limit=limit + 1,
            filters=filters,
            words=words,
            after=after,
            offset=offset,
            is_conversation=is_conversation,
        )
        size = max(count_fitting(rows[:limit]), 1)
        if len(rows) <= size:
            return rows, None
        last = rows[size - 1]
        is_by_position = is_sequence and not is_conversation
        return rows[:size], last.place_in_sequence if is_by_position else last.place

    async def is_read_by_time(tx: Tx) -> bool:
        if after is not None:  # a list keeps the order of its first page
            return not after.is_in_sequence
        if len(filters.agents) == 1 or not context.agents.has_colleagues(agent):
            return False
        return await conversations.has_several_agents(tx, viewer, now, filters)

    return await context.db.read(read)


async def events(context: IndexContext, agent: AgentProfile, memory_id: MemoryId) -> list[Event]:
    """The history of a memory of the agent, also of a deleted one.

    Raises NotFound, also for a memory of another agent.
    """
    found, _ = await events_page(context, agent, memory_id, limit=MAX_EVENTS)
    return found


async def events_page(
    context: IndexContext,
    agent: AgentProfile,
    memory_id: MemoryId,
    *,
    limit: int,
    after: EventSortKey | None = None,
    offset: int = 0,
) -> tuple[list[Event], bool]:
    """Up to `limit` of `events` after the sort key `after`, and whether more follow.

    Corrections are among them, also for a colleague's memory that takes part in one.
    """

    async def read(tx: Tx) -> list[Event] | None:
        page = partial(history.page_of_memory, tx, memory_id, agent, after=after)
        derived = await correction_events(tx, context, agent, memory_id)
        if not derived:
            return await page(limit=limit + 1, offset=offset)
        stored = await page(limit=offset + limit + 1) or []
        later = [each for each in derived if after is None or each.place > after]
        return sorted([*stored, *later], key=lambda each: each.place)[offset:]

    found = await context.db.read(read)
    if found is None:  # the events of a memory may all have passed their retention
        viewer = context.agents.viewer(agent)
        rows = await context.db.read(
            memory_lists.visible_by_ids, [memory_id], viewer, context.now(), superseded=True
        )
        if not any(map(agent.owns, rows)):
            raise NotFound("memory not found")
        return [], False
    return found[:limit], len(found) > limit


async def export(context: IndexContext, agent: AgentProfile) -> AsyncGenerator[list[Memory]]:
    """All visible memories of the agent, oldest first, in pages of up to 500."""
    after: SortKey | None = None
    while True:
        rows = await context.db.read(
            memory_lists.export_page,
            agent.id,
            context.agents.viewer(agent),
            context.now(),
            after=after,
            limit=EXPORT_PAGE,
        )
        if rows:
            yield rows
        if len(rows) < EXPORT_PAGE:
            return
        after = rows[-1].place
