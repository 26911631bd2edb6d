"""What has arrived, changed or gone since an agent last asked.

The node keeps which memories the agent knows of, and compares that with what it may read now. So
neither clocks nor the cause of a change matter, writers do nothing for it, and whatever an answer
leaves out is still a difference the next time.
"""

from __future__ import annotations

import hmac
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, NamedTuple, TypeAlias

import msgspec

from node.browsing.changes import difference
from node.browsing.excerpts import Excerpt
from node.browsing.texts import heading_and_body, start_of
from node.change_log import Bookmark
from node.index.context import IndexContext
from storage.file_names import file_of
from storage.filters import NO_FILTERS, Filters
from storage.model import AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.memory import browsing, memory_lists, news
from storage.rows.memory.news import Fresh, Position

MAX_ENTRIES: Final = 500
"""News that one call returns, whatever its budget."""
FIRST_ENTRIES: Final = 10
"""The latest arrivals that a first call shows."""
REVIEW_AFTER: Final = timedelta(hours=1)
"""Until then, a call compares only what commits have changed. After that, it compares all."""

Fitting: TypeAlias = Callable[[Iterable[Excerpt], bool], list[Excerpt]]
"""Chooses the leading excerpts that fit an answer; it is told whether the call is the first."""


class News(NamedTuple):
    """The news of one call, and how many are left for the next."""

    excerpts: list[Excerpt]
    waiting: int
    is_first: bool


class _Item(NamedTuple):
    """A memory that is new or has changed, with those that it replaces, or one that is gone."""

    id: MemoryId
    fresh: Fresh | None = None
    replaces: Sequence[MemoryId] = ()

    @property
    def is_gone(self) -> bool:
        return self.fresh is None and not self.replaces


async def take_news(
    context: IndexContext, agent: AgentProfile, filters: Filters, fitting: Fitting
) -> News:
    """The news that pass the filters and fit, which the agent knows from then on.

    The first call shows the latest arrivals, and all that exists counts as known. Raises
    ScopeErased and UserRestricted.
    """
    position = _position_of(context, agent)
    async with context.change_log.readers.take(position.feed):
        return await _take_news(context, agent, position, filters, fitting)


async def _take_news(
    context: IndexContext,
    agent: AgentProfile,
    position: Position,
    filters: Filters,
    fitting: Fitting,
) -> News:
    log = context.change_log
    term = context.db.lock.term if context.db.lock else 0
    conditions = position.viewer, filters, term
    now = context.now()
    bookmark = log.resume(position.feed, conditions)
    if bookmark is not None and not bookmark.at <= now < bookmark.read_all_at + REVIEW_AFTER:
        bookmark = None
    read_all_at = bookmark.read_all_at if bookmark else now
    reached = Bookmark(conditions, log.position, now, (), read_all_at)

    async def take(tx: Tx) -> tuple[News, list[MemoryId]]:
        """The news, and all memories that differed from what the agent knew."""
        await context.node.scopes.epochs_for_write(tx, agent.id, agent.project_id)
        await user_scopes.check_writable(tx, agent.id, agent.project_id, agent.user_id)
        is_first = await news.lock_or_begin(tx, position.feed, agent, now)
        if is_first:
            latest = await _begin(tx, position, filters, now)
            shown = fitting(await _excerpts(tx, position, latest, now), is_first)
            return News(shown, 0, is_first), []
        among = None
        if bookmark is not None:
            among = [*bookmark.unfinished, *await news.expired(tx, bookmark.at, now)]
        arrived, ended = await news.differences(tx, position, filters, now, among)
        items = await _items(tx, position, arrived, ended, now)
        shown = fitting(await _excerpts(tx, position, items[:MAX_ENTRIES], now), is_first)
        told = items[: len(shown)]
        fresh = [each.fresh for each in told if each.fresh is not None]
        gone = [each.id for each in told if each.is_gone]
        replaced = [old for each in told for old in each.replaces]
        await news.advance(tx, position.feed, fresh, [*gone, *replaced], now)
        differing = [*(each.id for each in arrived), *ended]
        return News(shown, len(items) - len(shown), is_first), differing

    taken, differing = await context.db.transact(take)
    log.save(position.feed, reached._replace(unfinished=differing))
    return taken


def _position_of(context: IndexContext, agent: AgentProfile) -> Position:
    """An agent has a position for each user, and one more for tokens that see less than it does."""
    secret = context.node.scopes.handle_key
    whose = msgspec.msgpack.encode(("news", agent.id, agent.users, agent.confined))
    feed = hmac.digest(secret, whose, "sha256")[:16]
    key = hmac.digest(secret, b"news digests" + feed, "sha256")
    return Position(feed, context.agents.viewer(agent), key)


async def _begin(tx: Tx, position: Position, filters: Filters, now: datetime) -> list[_Item]:
    """Let the agent know of everything; returns the latest arrivals, newest first."""
    everything, _ = await news.differences(tx, position, NO_FILTERS, now)
    wanted = everything
    if filters != NO_FILTERS:
        wanted, _ = await news.differences(tx, position, filters, now)
    await news.advance(tx, position.feed, everything, (), now)
    return [_Item(each.id, each) for each in reversed(wanted[-FIRST_ENTRIES:])]


async def _items(
    tx: Tx, position: Position, fresh: Sequence[Fresh], gone: Mapping[MemoryId, bool], now: datetime
) -> list[_Item]:
    """All news: what has arrived or changed in that order, then what is gone."""
    successors = await browsing.successors(tx, position.viewer, now, [*gone]) if gone else {}
    arrived = {each.id for each in fresh}
    replaced: defaultdict[MemoryId, list[MemoryId]] = defaultdict(list)
    for old, new in successors.items():
        if new in arrived or gone[old]:
            replaced[new].append(old)
    items = [_Item(each.id, each, replaced.pop(each.id, ())) for each in fresh]
    items += [_Item(new, None, olds) for new, olds in replaced.items()]
    items += [_Item(old) for old, is_wanted in gone.items() if is_wanted and old not in successors]
    return items


async def _excerpts(
    tx: Tx, position: Position, items: Sequence[_Item], now: datetime
) -> Iterable[Excerpt]:
    ids = [one for each in items for one in (each.id, *each.replaces[:1])]
    rows = await memory_lists.visible_by_ids(tx, ids, position.viewer, now, superseded=True)
    readable = {row.id: row for row in rows}
    return (_excerpt(each, readable) for each in items)


def _excerpt(item: _Item, readable: Mapping[MemoryId, Memory]) -> Excerpt:
    memory = readable.get(item.id)
    if memory is None:
        return Excerpt(item.id, None, change="removed")
    _, body = heading_and_body(memory)
    excerpt = Excerpt.of(memory, [start_of(body)], "changed")
    if item.is_gone:
        return replace(excerpt, change="removed")
    if not item.replaces:
        return excerpt if item.fresh and item.fresh.is_known else replace(excerpt, change="added")
    old = readable.get(item.replaces[0])
    is_of_file = file_of(memory.sequence, memory.source_id) is not None
    lines = difference([old], [memory]) if old and is_of_file else ()
    return replace(excerpt, lines=lines or excerpt.lines, replaces=item.replaces)
