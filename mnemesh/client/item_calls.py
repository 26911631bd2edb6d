"""Items: JSON objects that a program keeps under a key, in a namespace of its agent.

    await client.put_item(("users", "ann"), "prefs", {"theme": "dark"})
    (await client.get_item(("users", "ann"), "prefs")).value  # {"theme": "dark"}
    await client.search_items(("users",), query="who likes it dark?", filter={"theme": "dark"})

A namespace is one label or a sequence of labels; a label must not contain a dot.

With `shared=True` a call concerns the keys of the agent's project. The newest value of a key
counts, whichever agent put it, among those that the read policy allows.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from mnemesh.client.arguments import (
    Lifetime,
    as_tuple,
    check_number,
    convert_each,
    json_text,
)
from mnemesh.client.connection import Route, UserConnection
from mnemesh.client.conversations import Use
from mnemesh.client.drafts import ItemLike, KeyLike, Labels, as_item_draft, as_item_key, item_draft
from mnemesh.client.wire import messages
from mnemesh.client.wire.values import (
    DEFAULT_ITEM_VISIBILITY,
    Default,
    ItemDraft,
    ItemKey,
    ItemRecord,
)

MAX_FOUND: Final = 1_000
"""Maximum items or namespaces per reply."""
PART_BYTES: Final = messages.MAX_FRAME * 3 // 4
"""Maximum bytes of values per request; a larger value is sent alone."""


class ItemCalls(ABC):
    """The item methods of `Client`."""

    @property
    @abstractmethod
    def user_id(self) -> str | None: ...

    @abstractmethod
    def _for(self, use: Use) -> Route | UserConnection: ...

    async def put_item(
        self,
        namespace: Labels,
        key: str,
        value: Mapping[str, Any],
        *,
        index: Iterable[str] | None = None,
        ttl_s: Lifetime | None = None,
        visibility: str = DEFAULT_ITEM_VISIBILITY,
        shared: bool = False,
    ) -> None:
        """Store a JSON object under a key, replacing any existing item.

        `index`: the fields that searches and recalls look at, such as `title` or `parts[*].text`;
        None: all strings, []: none. `ttl_s`: seconds after the last write or read until it expires.
        `visibility`: `global` lets other agents recall it as a memory, also on other nodes.
        `shared`: the item is global and replaces colleagues' values; no read restarts its TTL.
        """
        draft = item_draft(namespace, key, value, index=index, ttl_s=ttl_s)
        await self.put_items([draft], visibility=visibility, shared=shared)

    async def put_items(
        self,
        items: Iterable[ItemLike],
        *,
        visibility: str = DEFAULT_ITEM_VISIBILITY,
        shared: bool = False,
    ) -> None:
        """`put_item` for several items, each a dict such as `{"namespace", "key", "value"}`.

        An item may also have `index` and `ttl_s`, or come from `item_draft`. Up to 500 are sent at
        once. After an error some may be stored.
        """
        kind = messages.PutSharedItems if shared else messages.PutItems
        if isinstance(visibility, Default):
            visibility = "global" if shared else "private"
        for part in _parts(convert_each(items, "items", as_item_draft)):
            await self._for("store").request(
                partial(kind, items=part, visibility=visibility),
                messages.ItemsDone,
            )

    async def get_item(
        self, namespace: Labels, key: str, *, refresh_ttl: bool = True, shared: bool = False
    ) -> ItemRecord | None:
        """The item under a key, or None. `refresh_ttl` restarts its TTL.

        `shared`: the newest value, whichever agent of the project put it.
        """
        found = await self.get_items([(namespace, key)], refresh_ttl=refresh_ttl, shared=shared)
        return found[0] if found else None

    async def get_items(
        self, keys: Iterable[KeyLike], *, refresh_ttl: bool = True, shared: bool = False
    ) -> Sequence[ItemRecord]:
        """`get_item` for several, in the order of their keys; missing ones are left out."""
        found: list[ItemRecord] = []
        kind = messages.GetSharedItems if shared else messages.GetItems
        wanted = _unique_keys(keys)
        while wanted:
            part = tuple(wanted[: messages.MAX_BATCH])
            reply = await self._for("read").request(
                partial(kind, keys=part, refresh_ttl=refresh_ttl),
                messages.Items,
            )
            found += reply.items
            done = len(part)
            if reply.left_out:
                last = reply.items[-1]
                done = part.index(ItemKey(last.namespace, last.key)) + 1
            wanted = wanted[done:]
        return found

    async def delete_items(self, keys: Iterable[KeyLike], *, shared: bool = False) -> int:
        """Delete items by namespace and key; returns how many existed.

        They are deleted as memories are, see `delete`. `shared` deletes the keys for colleagues
        too, whoever put them, and cannot be undone with `recover`.
        """
        kind = messages.DeleteSharedItems if shared else messages.DeleteItems
        wanted = _unique_keys(keys)
        count = 0
        for first in range(0, len(wanted), messages.MAX_BATCH):
            part = tuple(wanted[first : first + messages.MAX_BATCH])
            reply = await self._for("change").request(
                partial(kind, keys=part),
                messages.ItemsDone,
            )
            count += reply.count
        return count

    async def search_items(
        self,
        namespace: Labels = (),
        *,
        query: str = "",
        filter: Mapping[str, Any] | None = None,
        limit: int | None = 10,
        offset: int = 0,
        refresh_ttl: bool = True,
        shared: bool = False,
    ) -> Sequence[ItemRecord]:
        """The items in a namespace and below: the nearest to `query` first, else the newest.

        `filter`: conditions on the fields of the value such as `{"status": "open", "year":
        {"$gte": 2024}}`, with `$eq $ne $gt $gte $lt $lte`; a nested object matches if it has the
        given fields. All matching items are ranked.
        `limit`: None returns all.
        `shared`: search the newest value of each key, whichever agent of the project put it.
        """
        if limit is not None:
            check_number(limit, "limit")
        check_number(offset, "offset")
        kind = messages.SearchSharedItems if shared else messages.SearchItems
        conditions = json_text(filter, "filter")
        found: list[ItemRecord] = []
        while limit is None or len(found) < limit or not found:
            asked = MAX_FOUND if limit is None else min(limit - len(found), MAX_FOUND)
            reply = await self._for("read").request(
                partial(
                    kind,
                    namespace=as_tuple(namespace, "namespace"),
                    query=query,
                    filter=conditions,
                    limit=asked,
                    offset=offset + len(found),
                    refresh_ttl=refresh_ttl,
                ),
                messages.Items,
            )
            found += reply.items
            if not reply.left_out and len(reply.items) < asked:
                break
        return found

    async def list_namespaces(
        self,
        *,
        prefix: Labels = (),
        suffix: Labels = (),
        max_depth: int | None = None,
        limit: int = 100,
        offset: int = 0,
        shared: bool = False,
    ) -> Sequence[tuple[str, ...]]:
        """Non-empty namespaces with this prefix and suffix, sorted; `*` matches any label.

        `max_depth` truncates them to that many labels and removes duplicates.
        `shared` includes the items of colleagues.
        """
        check_number(limit, "limit")
        check_number(offset, "offset")
        kind = messages.ListSharedNamespaces if shared else messages.ListNamespaces
        found: list[tuple[str, ...]] = []
        while len(found) < limit or not found:
            asked = min(limit - len(found), MAX_FOUND)
            reply = await self._for("read").request(
                partial(
                    kind,
                    prefix=as_tuple(prefix, "prefix"),
                    suffix=as_tuple(suffix, "suffix"),
                    max_depth=max_depth,
                    limit=asked,
                    offset=offset + len(found),
                ),
                messages.Namespaces,
            )
            found += reply.namespaces
            if len(reply.namespaces) < asked:
                break
        return found


def _unique_keys(keys: Iterable[KeyLike]) -> list[ItemKey]:
    if isinstance(keys, Mapping):  # whose keys are the pairs
        keys = keys.keys()
    return list(dict.fromkeys(convert_each(keys, "keys", as_item_key)))


def _parts(items: Iterable[ItemDraft]) -> Iterator[tuple[ItemDraft, ...]]:
    """Split items into batches of at most 500 items and PART_BYTES."""
    part: list[ItemDraft] = []
    size = 0
    for item in items:
        more = len(item.value.encode("utf-8", "replace"))
        if part and (len(part) == messages.MAX_BATCH or size + more > PART_BYTES):
            yield tuple(part)
            part = []
            size = 0
        part.append(item)
        size += more
    if part:
        yield tuple(part)
