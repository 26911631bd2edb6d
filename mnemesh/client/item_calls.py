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
from typing import Any, Final

from mnemesh import types
from mnemesh.client.answers import Items
from mnemesh.client.arguments import (
    Lifetime,
    Moment,
    as_tuple,
    check_number,
    convert_each,
    in_range,
    json_text,
    moment_text,
)
from mnemesh.client.drafts import ItemLike, KeyLike, Labels, as_item_draft, as_item_key, item_draft
from mnemesh.client.results import ItemRecord
from mnemesh.client.values import (
    DEFAULT_ITEM_VISIBILITY,
    Default,
    ItemDraft,
)
from mnemesh.generated.operations import Api

MAX_BATCH: Final = 500
"""Maximum items or keys per request."""
MAX_FOUND: Final = 1_000
"""Maximum items or namespaces per reply."""
MAX_OFFSET: Final = 100_000
PART_BYTES: Final = 3 << 19
"""Maximum bytes of values per request; a larger value is sent alone."""


class ItemCalls(ABC):
    """The item methods of `Client`."""

    @property
    @abstractmethod
    def api(self) -> Api: ...

    @abstractmethod
    async def _invoke(
        self, operation: str, kind: Any, fields: Mapping[str, Any], *, is_read: bool = False
    ) -> Any: ...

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
        if_version: str | None = None,
    ) -> None:
        """Store a JSON object under a key, replacing any existing item.

        `index`: the fields that searches and recalls look at, such as `title` or `parts[*].text`;
        None: all strings, []: none. `ttl_s`: seconds after the last write or read until it expires.
        `visibility`: `global` lets other agents recall it as a memory, also on other nodes.
        `shared`: the item is global and replaces colleagues' values; no read restarts its TTL.
        `if_version`: the `version` of the item that you read, or `absent` if there was none. If
        that no longer holds, it raises Refused with the code `version_conflict`.
        """
        draft = item_draft(namespace, key, value, index=index, ttl_s=ttl_s)
        chosen = _unless_default(visibility)
        await self.api.put_items([draft], visibility=chosen, shared=shared, if_version=if_version)

    async def put_items(
        self,
        items: Iterable[ItemLike],
        *,
        visibility: str = DEFAULT_ITEM_VISIBILITY,
        shared: bool = False,
        unless_erased_since: Moment | None = None,
    ) -> None:
        """`put_item` for several items, each a dict such as `{"namespace", "key", "value"}`.

        An item may also have `index` and `ttl_s`, or come from `item_draft`. Up to 500 are sent at
        once. After an error some may be stored. An erasure after `unless_erased_since` wins.
        """
        chosen = _unless_default(visibility)
        since = moment_text(unless_erased_since, "unless_erased_since")
        for part in _parts(convert_each(items, "items", as_item_draft)):
            await self.api.put_items(
                part, visibility=chosen, shared=shared, unless_erased_since=since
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
        for part in _key_parts(keys):
            fields = {"user_id": None, "keys": part, "refresh_ttl": refresh_ttl, "shared": shared}
            reply: Items = await self._invoke("get_items", Items, fields)
            found += reply.items
        return found

    async def delete_items(
        self, keys: Iterable[KeyLike], *, shared: bool = False, if_version: str | None = None
    ) -> int:
        """Delete items by namespace and key; returns how many existed.

        They are deleted as memories are, see `delete`. `shared` deletes the keys for colleagues
        too, whoever put them, and cannot be undone with `recover`. `if_version` is as in
        `put_item`, and requires a single key.
        """
        count = 0
        for part in _key_parts(keys):
            deleted = await self.api.delete_items(part, shared=shared, if_version=if_version)
            count += deleted.count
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
        wanted = {
            "user_id": None,
            "namespace": as_tuple(namespace, "namespace"),
            "query": None if isinstance(query, str) and not query.strip() else query,
            "filter": json_text(filter, "filter"),
            "refresh_ttl": refresh_ttl,
            "shared": shared,
        }
        found: list[ItemRecord] = []
        while limit is None or len(found) < limit or not found:
            page = _page(limit, offset, len(found))
            reply: Items = await self._invoke("search_items", Items, wanted | page)
            found += reply.items
            if len(reply.items) < page["limit"]:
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
        found: list[tuple[str, ...]] = []
        while len(found) < limit or not found:
            page = _page(limit, offset, len(found))
            reply = await self.api.list_namespaces(
                prefix=as_tuple(prefix, "prefix"),
                suffix=as_tuple(suffix, "suffix"),
                max_depth=max_depth,
                limit=page["limit"],
                offset=page["offset"],
                shared=shared,
            )
            found += map(tuple, reply.namespaces)
            if len(reply.namespaces) < page["limit"]:
                break
        return found


def _unless_default(visibility: str) -> Any:
    return None if isinstance(visibility, Default) else visibility


def _page(limit: int | None, offset: int, found: int) -> dict[str, int]:
    """The `limit` and the `offset` of the page that follows the `found` entries."""
    check_number(offset, "offset")
    wanted = MAX_FOUND if limit is None else min(limit - found, MAX_FOUND)
    return {
        "limit": in_range(wanted, "limit", 1, MAX_FOUND),
        "offset": in_range(offset + found, "offset", 0, MAX_OFFSET),
    }


def _key_parts(keys: Iterable[KeyLike]) -> Iterator[list[types.KeyInput]]:
    """The distinct keys, in batches."""
    if isinstance(keys, Mapping):  # whose keys are the pairs
        keys = keys.keys()
    distinct = list(dict.fromkeys(convert_each(keys, "keys", as_item_key)))
    for first in range(0, len(distinct), MAX_BATCH):
        part = distinct[first : first + MAX_BATCH]
        yield [{"namespace": each.namespace, "key": each.key} for each in part]


def _parts(items: Iterable[ItemDraft]) -> Iterator[tuple[ItemDraft, ...]]:
    """Split items into batches of at most 500 items and PART_BYTES."""
    part: list[ItemDraft] = []
    size = 0
    for item in items:
        more = len(item.value.encode("utf-8", "replace"))
        if part and (len(part) == MAX_BATCH or size + more > PART_BYTES):
            yield tuple(part)
            part = []
            size = 0
        part.append(item)
        size += more
    if part:
        yield tuple(part)
