"""Items: JSON objects under a key, in a namespace, which are memories of their agent."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated, Any, Final, TypeAlias

from msgspec import UNSET
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    MAX_OFFSET,
    WHOLE,
    FilterObject,
    General,
    Input,
    Lifetime,
    Name,
    NonBlank,
    Timestamp,
    User,
    VisibilityField,
    clamped,
    converted,
    described,
)
from node.api.operation import Call, operation
from node.api.results import Count, JsonObject, Result, Time, UsedLimit
from node.api.route import Route
from node.memory.items import store
from node.memory.items.store import ABSENT, MAX_KEYS, Absent, Key, NewItem
from node.search.query import MAX_QUERY_CHARACTERS
from node.validation import field_error, not_allowed
from storage.errors import InvalidInput
from storage.items.conditions import item_conditions
from storage.items.paths import FIELD_PATH
from storage.items.values import (
    MAX_FIELDS,
    MAX_LABELS,
    MAX_NAMESPACE,
    namespace_labels,
    value_text,
)
from storage.model import EPOCH, Hlc, Visibility, id_text, iso_time, version_text
from storage.rows.memory.items import FoundItem

MICROSECOND: Final = timedelta(microseconds=1)
MAX_FOUND: Final = 1_000
"""Maximum items or namespaces per response."""


def _read_value(value: dict[str, Any]) -> str:
    try:
        return value_text(value)
    except InvalidInput as error:
        raise field_error(str(error).removeprefix("value ")) from None


def _read_filter(wanted: dict[str, Any]) -> str:
    try:
        return item_conditions(wanted)
    except InvalidInput as error:
        raise field_error(str(error).removeprefix("filter ")) from None


def _read_version(text: str) -> Hlc | Absent:
    return ABSENT if text == ABSENT else int(text, 16)


ItemVersion: TypeAlias = Annotated[
    Hlc | Absent,
    converted(Annotated[str, Field(pattern=f"^([0-9a-f]{{16}}|{ABSENT})$")], _read_version),
]
ItemFilter: TypeAlias = Annotated[str, converted(FilterObject, _read_filter)]
Label: TypeAlias = Annotated[
    str, Field(min_length=1, max_length=MAX_NAMESPACE), described(pattern="^[^.\x00]+$")
]
Labels: TypeAlias = Annotated[list[Label], Field(max_length=MAX_LABELS)]
"""A namespace prefix or suffix; a namespace is a path, and a label is one of its segments."""
Namespace: TypeAlias = Annotated[list[Label], Field(min_length=1, max_length=MAX_LABELS)]
ItemKey: TypeAlias = Annotated[
    str, Field(min_length=1, max_length=MAX_NAMESPACE), described(pattern="^[^\x00]+$")
]
FieldPath: TypeAlias = Annotated[str, described(pattern=f"^({FIELD_PATH})$")]
Value: TypeAlias = Annotated[str, converted(dict[str, Any], _read_value)]
"""A JSON object, as its text."""


@dataclass(slots=True, kw_only=True)
class KeyInput(Input):
    """The namespace and key of an item."""

    namespace: Namespace
    key: ItemKey

    @property
    def place(self) -> Key:
        """The item's full key, including its namespace."""
        return tuple(self.namespace), self.key


@dataclass(slots=True, kw_only=True)
class ItemInput(KeyInput):
    """An item to put. `index` are the paths of the searched fields; None: all texts, []: none."""

    value: Value
    index: Annotated[list[FieldPath], described(maxItems=MAX_FIELDS)] | None = None
    ttl_seconds: Lifetime = None


@dataclass(slots=True, kw_only=True)
class PutItemsInput(Input):
    """Items to put. With the visibility `global` other agents recall them, too.

    `shared` items are global, and replace what colleagues have put under their keys. Others are
    private by default. With `if_version`, a single item is put only if its key still has that
    `version`, or for `absent` has no item.
    """

    items: Annotated[list[ItemInput], Field(min_length=1, max_length=MAX_KEYS)]
    visibility: Annotated[VisibilityField, described(enum=["global", "private"])] | None = None
    shared: bool = False
    agent_id: Name | None = None
    user_id: User = None
    general: General = False  # it has no user on purpose; needed once the agent serves users
    if_version: ItemVersion | None = None
    # When the run began that these items come from. An erasure since then wins.
    unless_erased_since: Timestamp = None


@dataclass(slots=True, kw_only=True)
class DeleteItemsInput(Input):
    """Items by namespace and key; with `shared`, those of colleagues too.

    A `namespace` also deletes all of the agent's own items in it and below it. With `if_version`,
    a single item is deleted only if it still has that `version`.
    """

    keys: Annotated[list[KeyInput], Field(max_length=MAX_KEYS)]
    shared: bool = False
    agent_id: Name | None = None
    user_id: User = None
    namespace: Labels = ()  # type: ignore[assignment]
    if_version: ItemVersion | None = None


@dataclass(slots=True, kw_only=True)
class GetItemsInput(Input):
    """Items by namespace and key; with `refresh_ttl` their lifetimes restart."""

    keys: Annotated[list[KeyInput], Field(min_length=1, max_length=MAX_KEYS)]
    shared: bool = False
    agent_id: Name | None = None
    user_id: User = None
    refresh_ttl: bool = True


@dataclass(slots=True, kw_only=True)
class SearchItemsInput(Input):
    """Items in a namespace and below, by a query, by conditions on their fields, or by both."""

    namespace: Labels = ()  # type: ignore[assignment]
    query: Annotated[NonBlank, described(maxLength=MAX_QUERY_CHARACTERS)] | None = None
    filter: ItemFilter | None = None
    limit: Annotated[int, clamped(10, 1, MAX_FOUND)] = 10
    offset: Annotated[int, clamped(0, 0, MAX_OFFSET)] = 0
    refresh_ttl: bool = True
    shared: bool = False
    agent_id: Name | None = None
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class NamespacesInput(Input):
    """Namespaces by their first and last labels, where `*` is any; cut to `max_depth` labels."""

    prefix: Labels = ()  # type: ignore[assignment]
    suffix: Labels = ()  # type: ignore[assignment]
    max_depth: Annotated[int, Field(ge=1, le=MAX_LABELS), WHOLE] | None = None
    limit: Annotated[int, clamped(100, 1, MAX_FOUND)] = 100
    offset: Annotated[int, clamped(0, 0, MAX_OFFSET)] = 0
    shared: bool = False
    agent_id: Name | None = None
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class RefreshItemsInput(Input):
    """Namespaces, without those below them."""

    namespaces: Annotated[list[Namespace], Field(min_length=1, max_length=MAX_KEYS)]
    agent_id: Name | None = None
    user_id: User = None


class Item(Result):
    """A stored item; `score` is set by a search with a query."""

    namespace: list[str]
    key: str
    value: JsonObject  # the object that was put
    id: str  # of the underlying memory
    created_at: Time
    updated_at: Time
    created_us: int  # `created_at` in microseconds since 1970
    updated_us: int  # `updated_at` in microseconds since 1970
    expires_at: Time | None  # null if it never expires
    score: float | None  # its cosine to the query of a search
    version: str  # for the `if_version` of a put or a deletion


class ItemList(Result):
    """Items with their values; only a search has a `limit`."""

    items: list[Item]
    limit: UsedLimit = UNSET


class NamespaceList(Result):
    """Namespaces as lists of labels."""

    namespaces: list[list[str]]
    limit: UsedLimit = UNSET


def _count(call: Call, given: Input, count: int) -> Count:
    return Count(count)


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/items/put"),
    view=_count,
    rate="remember",
    counted=True,
    reach="within",
    idempotent=True,
    idempotent_without="if_version",  # a second attempt would conflict with the first
)
async def put_items(call: Call, given: PutItemsInput) -> int:
    """Store JSON objects under keys, replacing existing ones."""
    if given.visibility is Visibility.ARCHIVED:
        raise not_allowed("visibility", "global or private", given.visibility.value)
    if given.shared and given.visibility is Visibility.PRIVATE:
        raise InvalidInput("shared items are global, so their visibility cannot be private")
    agent = call.writer(given.agent_id, general=given.general)
    drafts = [
        NewItem(
            each.place,
            each.value,
            None if each.index is None else tuple(each.index),
            each.ttl_seconds,
        )
        for each in given.items
    ]
    context = call.services.writing
    keys = [draft.key for draft in drafts]
    async with store.writing(context, agent, keys, given.if_version, shared=given.shared):
        return await store.put(
            context,
            agent,
            drafts,
            visibility=given.visibility or Visibility.PRIVATE,
            shared=given.shared,
            actor=call.credential.actor,
            seen=call.seen,
        )


def _item_list(call: Call, given: Input, found: list[FoundItem]) -> ItemList:
    """An item is stored as a memory, its namespace in `scope_label` and its key in `source_id`."""
    return ItemList(
        [
            Item(
                namespace=[*namespace_labels(each.memory.scope_label or "")],
                key=each.memory.source_id or "",
                value=json.loads(each.memory.content),
                id=id_text(each.memory.id),
                created_at=iso_time(each.memory.created_at),
                updated_at=iso_time(each.memory.updated_at),
                created_us=(each.memory.created_at - EPOCH) // MICROSECOND,
                updated_us=(each.memory.updated_at - EPOCH) // MICROSECOND,
                expires_at=iso_time(each.memory.expires_at),
                score=each.score,
                version=version_text(each.memory.hlc),
            )
            for each in found
        ]
    )


@operation(
    Permission.RECALL,
    Route("POST", "/api/items/get"),
    view=_item_list,
    rate="recall",
    reach="within",
    reads_only=True,
    place="by_refresh",
)
async def get_items(call: Call, given: GetItemsInput) -> list[FoundItem]:
    """Items by key; missing ones are left out."""
    keys = list(dict.fromkeys(each.place for each in given.keys))
    found = await store.get(
        call.services.index,
        call.agent(given.agent_id),
        keys,
        refresh=given.refresh_ttl and _may_write(call),
        shared=given.shared,
    )
    return [found[key] for key in keys if key in found]


@operation(
    Permission.FORGET,
    Route("POST", "/api/items/delete"),
    view=_count,
    rate="remember",
    counted=True,
    reach="within",
    idempotent=True,
    idempotent_without="if_version",
)
async def delete_items(call: Call, given: DeleteItemsInput) -> int:
    """Delete items by key, or a whole namespace; returns how many existed."""
    context = call.services.writing
    agent = call.agent(given.agent_id)
    actor = call.credential.actor
    count = 0
    if given.if_version is not None and given.namespace:
        raise InvalidInput("if_version and namespace cannot be combined")
    keys = list(dict.fromkeys(each.place for each in given.keys))
    async with store.writing(context, agent, keys, given.if_version, shared=given.shared):
        if keys:
            delete = store.delete_shared if given.shared else store.delete
            count += await delete(context, agent, keys, actor=actor)
    if given.namespace:
        count += await store.clear(context, agent, given.namespace, actor=actor)
    return count


def _item_page(call: Call, given: SearchItemsInput, found: list[FoundItem]) -> ItemList:
    return ItemList(_item_list(call, given, found).items, given.limit)


@operation(
    Permission.RECALL,
    Route("POST", "/api/items/search"),
    view=_item_page,
    rate="recall",
    reach="within",
    reads_only=True,
    place="by_refresh",
)
async def search_items(call: Call, given: SearchItemsInput) -> list[FoundItem]:
    """Search items by text and by conditions on their fields."""
    return await store.search(
        call.services.search,
        call.agent(given.agent_id),
        given.namespace,
        query=given.query,
        conditions=given.filter or None,
        limit=given.limit,
        offset=given.offset,
        refresh=given.refresh_ttl and _may_write(call),
        shared=given.shared,
    )


@operation(
    Permission.RECALL,
    Route("POST", "/api/items/refresh"),
    view=_count,
    rate="recall",
    reach="within",
    idempotent=True,
)
async def refresh_items(call: Call, given: RefreshItemsInput) -> int:
    """Restart the TTLs of all items in some namespaces, so that they expire together.

    As with a read, a credential that cannot write restarts nothing.
    """
    agent = call.agent(given.agent_id)
    if not _may_write(call):
        return 0
    return await store.refresh_together(call.services.index, agent, given.namespaces)


def _namespace_list(
    call: Call, given: NamespacesInput, found: list[tuple[str, ...]]
) -> NamespaceList:
    return NamespaceList([*map(list, found)], given.limit)


@operation(
    Permission.RECALL,
    Route("POST", "/api/items/namespaces"),
    view=_namespace_list,
    rate="recall",
    reach="within",
    reads_only=True,
    place="reader",
)
async def list_namespaces(call: Call, given: NamespacesInput) -> list[tuple[str, ...]]:
    """The namespaces with items of the agent, or with `shared` also of its colleagues."""
    return await store.namespaces(
        call.services.index,
        call.agent(given.agent_id),
        prefix=given.prefix,
        suffix=given.suffix,
        depth=given.max_depth,
        limit=given.limit,
        offset=given.offset,
        shared=given.shared,
    )


def _may_write(call: Call) -> bool:
    return Permission.REMEMBER in call.credential.permissions
