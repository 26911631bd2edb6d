"""Put, read, search and delete items: JSON objects under a key; see `storage/items/values.py`.

An item is a memory whose `source_id` is the key, so concurrent writers of a key produce one row.
With `shared`, a call concerns the keys of the whole project; see `storage/items/sharing.py`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence, Sized
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final, Literal, TypeAlias

import msgspec

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.forget import MAX_IDS, soft_delete
from node.memory.items import outdated
from node.memory.items.replacement import replace_items
from node.memory.modify import VersionConflict
from node.memory.writing.drafts import Draft, prepare
from node.memory.writing.late_writes import check_written
from node.memory.writing.remember import remember_each
from node.search.context import SearchContext
from node.search.query import embed_queries
from storage.content import check_text
from storage.errors import ContentTooLarge, InvalidInput, NotFound
from storage.identity import clock
from storage.identity.records import MAX_LABEL_BYTES
from storage.items.sharing import is_deletion, stamp_of
from storage.items.values import (
    ITEM,
    MAX_NAMESPACE,
    deletion_options,
    item_options,
    namespace_text,
    shared_options,
)
from storage.metadata import metadata_object
from storage.model import EPOCH, AgentProfile, Hlc, Memory, MemoryId, Visibility
from storage.rows.memory import items
from storage.rows.memory.items import FoundItem, Place, Reader
from storage.text.terms import query_words

MAX_KEYS: Final = 500
"""Maximum items per call."""
MAX_REFRESH_S: Final = 1 << 33
"""Longest lifetime that a read restarts, 272 years; imported metadata can have any number."""
TTL_SLACK_DIVISOR: Final = 100
"""A read extends the expiry to 101 % of the TTL, at most once per 1 % of it, so that most reads
write nothing and no item expires early."""

Absent: TypeAlias = Literal["absent"]
ABSENT: Final = "absent"
"""The version of a key that has no item."""

Key: TypeAlias = tuple[tuple[str, ...], str]
"""The namespace, as a path of labels, and the key within it."""


class NewItem(msgspec.Struct, frozen=True):
    """An item to put: its value as JSON text, and its lifetime in seconds.

    `index` are the paths of the fields that are searched, None for all texts.
    """

    key: Key
    value: str
    index: tuple[str, ...] | None = None
    ttl_s: float | None = None


@asynccontextmanager
async def writing(
    context: WriteContext,
    agent: AgentProfile,
    keys: Sequence[Key],
    if_version: Hlc | Absent | None,
    *,
    shared: bool,
) -> AsyncIterator[None]:
    """Surrounds a put or a deletion. Raises VersionConflict unless the one key has `if_version`.

    A shared key has the newest version that has reached this node.
    """
    if if_version is not None and len(keys) != 1:
        raise InvalidInput("if_version requires exactly one item")
    names = {(agent.project_id, agent.user_id, key) for key in keys}
    async with context.item_keys.take(names, exclusive=if_version is not None):
        if if_version is not None:
            found = await _values(context, _reader(context, agent, shared), map(_stored_key, keys))
            if not found and if_version != ABSENT:
                raise VersionConflict(None, "the key has no item; it was deleted or has expired")
            if found and if_version != found[0].memory.hlc:
                raise VersionConflict(found[0].memory.hlc, "the item has changed since it was read")
        yield


async def put(
    context: WriteContext,
    agent: AgentProfile,
    drafts: Sequence[NewItem],
    *,
    visibility: Visibility = Visibility.PRIVATE,
    shared: bool = False,
    actor: str = "api",
    seen: Hlc | None = None,
) -> int:
    """Upsert items by key; returns the count after the commit.

    A shared item is global. For duplicate keys the last item wins. Raises InvalidInput with nothing
    stored, or the first per-item error, in which case other items may be stored.
    """
    given = {_stored_key(draft.key): draft for draft in drafts}
    _check_count(given)
    if any(len(draft.value.encode()) > context.settings.max_bytes for draft in drafts):
        raise ContentTooLarge(f"value exceeds {context.settings.max_bytes} bytes")
    stamp = context.node.clock.now() if shared else None
    made = {
        place: replace(
            _blank_draft(agent, place, actor),
            content=draft.value,
            visibility=Visibility.GLOBAL if shared else visibility,
            metadata=_options(draft, stamp),
            ttl=None if draft.ttl_s is None else timedelta(seconds=draft.ttl_s),
            seen=seen,
        )
        for place, draft in given.items()
    }
    write = _write_shared if shared else _write
    refused = await write(context, agent, made)
    if refused:
        raise next(iter(refused.values()))
    return len(made)


def _blank_draft(agent: AgentProfile, place: Place, actor: str) -> Draft:
    """A global item with an empty value."""
    namespace, key = place
    return Draft(
        content="{}",
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=agent.user_id,
        type="item",
        scope_label=namespace,  # a memory's label for filters
        source_type=ITEM,
        source_id=key,
        actor=actor,
    )


def _options(item: NewItem, stamp: Hlc | None) -> str | None:
    if stamp is None:
        return item_options(item.index, item.ttl_s)
    return shared_options(item.index, stamp)


async def _write_shared(
    context: WriteContext, agent: AgentProfile, made: Mapping[Place, Draft]
) -> dict[Place, InvalidInput]:
    refused = await _write(context, agent, made)
    made = {place: draft for place, draft in made.items() if place not in refused}
    # A colleague's earlier write may have deleted the agent's row just before it was replaced.
    stored = await _own_rows(context, agent, made)
    if lost := {place: draft for place, draft in made.items() if place not in stored}:
        refused |= await _write(context, agent, lost)
    await outdated.settle(context, made)
    return refused


async def _own_rows(
    context: IndexContext, agent: AgentProfile, places: Iterable[Place]
) -> dict[Place, Memory]:
    found = await context.db.read_committed(items.by_keys, agent, [*places], context.now())
    return {_key_of(item): item.memory for item in found}


async def _write(
    context: WriteContext, agent: AgentProfile, made: Mapping[Place, Draft]
) -> dict[Place, InvalidInput]:
    """Store the items; returns the errors of those that are refused, which hold up no other."""
    known = await _own_rows(context, agent, made)
    new = {place: draft for place, draft in made.items() if place not in known}
    again = [place for place in made if place in known]
    refused: dict[Place, InvalidInput] = {}
    results = await remember_each(context, [*new.values()]) if new else []
    for place, result in zip(new, results, strict=True):
        if isinstance(result, InvalidInput):
            refused[place] = result
        elif isinstance(result, Exception):
            raise result
    if not again:
        return refused
    prepared, errors = await prepare(context, [made[place] for place in again])
    refused |= {again[at]: error for at, error in errors.items()}
    if prepared:
        if any(made[place].seen is not None for place in again):
            await context.db.read_committed(check_written, context, list(prepared.values()))
        await replace_items(context, [(known[again[at]], draft) for at, draft in prepared.items()])
    return refused


async def get(
    context: IndexContext,
    agent: AgentProfile,
    keys: Sequence[Key],
    *,
    refresh: bool,
    shared: bool = False,
) -> dict[Key, FoundItem]:
    """The existing items under these keys; `refresh` restarts their TTLs."""
    stored = {_stored_key(key): key for key in keys}
    _check_count(stored)
    found = await _values(context, _reader(context, agent, shared), stored)
    if refresh:
        await _refresh(context, agent, found)
    return {stored[_key_of(item)]: _as_put(item) if shared else item for item in found}


def _reader(context: IndexContext, agent: AgentProfile, shared: bool) -> Reader:
    return context.agents.viewer(agent) if shared else agent


async def _values(
    context: IndexContext, reader: Reader, places: Iterable[Place]
) -> list[FoundItem]:
    found = await context.db.read_committed(items.by_keys, reader, [*places], context.now())
    return [item for item in found if not is_deletion(item.memory)]


def _as_put(item: FoundItem) -> FoundItem:
    """An item with the time of its put; a copy's `updated_at` is that of its arrival."""
    memory = item.memory
    put_at = EPOCH + timedelta(milliseconds=clock.millis(stamp_of(memory)))
    return FoundItem(replace(memory, updated_at=max(put_at, memory.created_at)), item.score)


async def search(
    context: SearchContext,
    agent: AgentProfile,
    prefix: Sequence[str],
    *,
    query: str | None = None,
    conditions: str | None = None,
    limit: int,
    offset: int,
    refresh: bool,
    shared: bool = False,
) -> list[FoundItem]:
    """Items under a namespace prefix, by meaning and words of `query`, else newest first.

    The search is exact over all items that match `conditions`, so filtering loses no results.
    """
    vector = None
    if query:
        ((vector),) = await embed_queries(context, [query])
    found = await context.db.read_committed(
        items.search,
        _reader(context, agent, shared),
        namespace_text(prefix),
        context.now(),
        conditions=conditions,
        vector=vector,
        model=context.embedder.model_id,
        words=query_words(query or "", context.residency.words.languages),
        limit=limit,
        offset=offset,
    )
    if refresh:
        await _refresh(context, agent, found)
    return [*map(_as_put, found)] if shared else found


async def namespaces(
    context: IndexContext,
    agent: AgentProfile,
    *,
    prefix: Sequence[str],
    suffix: Sequence[str],
    depth: int | None,
    limit: int,
    offset: int,
    shared: bool = False,
) -> list[tuple[str, ...]]:
    """Sorted namespaces with these leading and trailing labels, cut to `depth`."""
    return await context.db.read_committed(
        items.namespaces,
        _reader(context, agent, shared),
        context.now(),
        prefix=prefix,
        suffix=suffix,
        depth=depth,
        limit=limit,
        offset=offset,
    )


async def delete(
    context: WriteContext, agent: AgentProfile, keys: Sequence[Key], *, actor: str = "api"
) -> int:
    """Soft-delete the items under these keys; returns how many existed."""
    stored = [_stored_key(key) for key in keys]
    _check_count(stored)
    find = partial(items.deletable, agent=agent, places=stored, with_live=True)
    return await _delete_found(context, agent, find, actor)


async def clear(
    context: WriteContext, agent: AgentProfile, namespace: Sequence[str], *, actor: str = "api"
) -> int:
    """Soft-delete the agent's items in a namespace and below; returns how many existed."""
    find = partial(items.deletable_below, agent=agent, prefix=namespace_text(namespace))
    return await _delete_found(context, agent, find, actor)


async def _delete_found(
    context: WriteContext,
    agent: AgentProfile,
    find: Callable[..., Awaitable[list[MemoryId]]],
    actor: str,
) -> int:
    """Delete the pages of ids that `find` returns. Only those count that were live."""
    total = 0
    while ids := await context.db.read_committed(find, now=context.now(), limit=MAX_IDS):
        with suppress(NotFound):  # one was purged meanwhile, so the page is read again
            total += len(await soft_delete(context, agent, ids, actor=actor))
            if len(ids) < MAX_IDS:
                break
    return total


async def delete_shared(
    context: WriteContext, agent: AgentProfile, keys: Sequence[Key], *, actor: str = "api"
) -> int:
    """Delete keys for all agents that read this one; returns how many had a value."""
    stored = {_stored_key(key): key for key in keys}
    _check_count(stored)
    viewer = context.agents.viewer(agent)
    found = await _values(context, viewer, stored)
    count = len(found)
    if unset := [*stored.keys() - map(_key_of, found)]:  # a rule may have deleted their values
        find = partial(items.deletable, agent=agent, places=unset, with_live=False)
        await _delete_found(context, agent, find, actor)
    private = [item for item in found if item.memory.visibility is Visibility.PRIVATE]
    if private:  # no colleague may learn of a key that only had a private value
        await delete(context, agent, [stored[_key_of(item)] for item in private], actor=actor)
        found = await _values(context, viewer, stored)
    if found:
        options = deletion_options(context.node.clock.now())
        deletions = {
            place: replace(_blank_draft(agent, place, actor), metadata=options)
            for place in map(_key_of, found)
        }
        await _write_shared(context, agent, deletions)
    return count


async def refresh_together(
    context: IndexContext, agent: AgentProfile, namespaces: Sequence[Sequence[str]]
) -> int:
    """Restart the TTLs of all items in these namespaces, with one expiry for all of them.

    The longest TTL counts. Returns the number of items that have one.
    """
    now = context.now()
    names = [namespace_text(each) for each in namespaces]
    found = await context.db.read_committed(items.lifetimes, agent, names, now)
    if ttl := max(filter(None, (_ttl(options) for _, _, options in found)), default=None):
        latest = max(end for _, end, _ in found)
        common = latest if latest >= now + ttl else now + ttl + ttl / TTL_SLACK_DIVISOR
        await _extend(context, {item: common for item, end, _ in found if end < common})
    return len(found)


async def _refresh(context: IndexContext, agent: AgentProfile, found: Sequence[FoundItem]) -> None:
    now = context.now()
    ends: dict[MemoryId, datetime] = {}
    for item in found:
        end = item.memory.expires_at
        ttl = _ttl(item.memory.metadata)
        if item.memory.agent_id == agent.id and end and ttl and end < now + ttl:
            ends[item.memory.id] = now + ttl + ttl / TTL_SLACK_DIVISOR
    await _extend(context, ends)


def _ttl(options: str | None) -> timedelta | None:
    ttl_s = metadata_object(options).get("ttl_s")
    is_valid = isinstance(ttl_s, int | float) and 0 < ttl_s <= MAX_REFRESH_S
    return timedelta(seconds=ttl_s or 0) if is_valid else None


async def _extend(context: IndexContext, ends: dict[MemoryId, datetime]) -> None:
    """Postpone expiries locally; replicas at peers keep the expiry they were sent."""
    if ends:
        await context.publisher.commit(items.extend, ends)


def _stored_key(key: Key) -> Place:
    """Namespace and key as they are stored. Raises InvalidInput."""
    labels, name = key
    if not labels:
        raise InvalidInput("namespace is required")
    pair = namespace_text(labels), check_text(name, "key")
    if not 0 < len(name) <= MAX_NAMESPACE:
        raise InvalidInput(f"key must have 1 to {MAX_NAMESPACE} characters")
    if max(len(text.encode()) for text in pair) > MAX_LABEL_BYTES:
        raise InvalidInput(f"namespace and key must be at most {MAX_LABEL_BYTES} bytes each")
    return pair


def _key_of(item: FoundItem) -> Place:
    return item.memory.scope_label or "", item.memory.source_id or ""


def _check_count(given: Sized) -> None:
    if not 1 <= len(given) <= MAX_KEYS:
        raise InvalidInput(f"between 1 and {MAX_KEYS} items are required")
