"""Maps each message of the agent port (binary protocol) to an operation and its conversions.

Fields were validated when the message was decoded. `views` converts the results.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from datetime import UTC, datetime
from typing import Any, Final, Generic, TypeVar

import msgspec
import numpy as np
from numpy.typing import NDArray
from pydantic_core import PydanticCustomError

from mnemesh.client.wire import messages, values
from mnemesh.scrub import without_embedded
from node.admin.operations.status import health
from node.agentport import views
from node.api.inputs import (
    MAX_ELEMENTS,
    Nothing,
    exceeds_elements,
    parse,
    parse_json,
    read_now,
)
from node.api.operation import Operation
from node.memory.operations import deletion, items, reads, writes
from node.memory.operations.deletion import DeletionInput
from node.memory.operations.items import (
    DeleteItemsInput,
    GetItemsInput,
    ItemInput,
    KeyInput,
    NamespacesInput,
    PutItemsInput,
    SearchItemsInput,
)
from node.memory.operations.reads import (
    GetInput,
    GetManyInput,
    HistoryInput,
    ListInput,
    read_cursor,
)
from node.memory.operations.watch import WatchInput, watch
from node.memory.operations.writes import (
    BatchInput,
    FactsInput,
    Hints,
    MessageInput,
    ModifyInput,
    RememberInput,
)
from node.search.operations.recall import HitFilters, RecallInput, recall
from node.services import Services
from node.validation import not_allowed, one_of
from storage.errors import InvalidInput
from storage.items.conditions import parse_item_conditions
from storage.items.values import parse_value
from storage.metadata import parse_conditions, parse_metadata
from storage.model import SortKey, Visibility, parse_id

M = TypeVar("M", bound=messages.Message)
I = TypeVar("I")  # noqa: E741 - input
R = TypeVar("R")

MAX_EVENTS: Final = 1000
"""Maximum number of history events in one answer."""


class MessageRow(msgspec.Struct, Generic[M, I, R], frozen=True):
    """The operation of a message, and its conversions."""

    operation: Operation[I, R]
    read: Callable[[Services, M], I]
    """Converts the message to the input. Raises InvalidInput."""
    write: Callable[[Services, M, R], messages.Reply]
    """Converts the result to the reply; runs in trio."""


def read_vector(raw: bytes | None) -> NDArray[np.float32] | None:
    """A vector from its float32 bytes in a message. Raises InvalidInput."""
    if raw is None:
        return None
    if len(raw) % 4:
        raise InvalidInput("vector length is not a multiple of 4 bytes (float32)")
    return np.frombuffer(raw, dtype="<f4")


def _time(milliseconds: int | None) -> datetime | None:
    if milliseconds is None:
        return None
    try:
        return datetime.fromtimestamp(milliseconds / 1000, UTC)
    except (OverflowError, ValueError) as error:
        raise not_allowed("a time", "milliseconds from 1970 to 9999", milliseconds) from error


def _local_time(text: str | None) -> datetime | None:
    """The `now` of a recall. Raises InvalidInput."""
    try:
        return read_now(text)
    except PydanticCustomError as error:
        raise InvalidInput(f"now {error}") from None


def _visibility(text: str) -> Visibility:
    try:
        return Visibility(text)
    except ValueError:
        raise not_allowed("visibility", one_of(Visibility), text) from None


def _cursor(text: str) -> SortKey:
    try:
        return read_cursor(text)
    except PydanticCustomError as error:
        raise not_allowed("cursor", "the cursor of a previous page", text) from error


def memory_input(given: values.MemoryDraft) -> RememberInput:
    """Convert a memory to be stored to the input of `remember`. Raises InvalidInput."""
    return RememberInput(
        content=given.content,
        project=given.project,
        type=given.type,
        tags=given.tags,
        who=given.who,  # the speaker
        importance=given.importance,
        pinned=given.pinned,
        user_id=given.user_id,
        visibility=None if given.visibility is None else _visibility(given.visibility),
        scope=given.scope,  # a label within which duplicates are detected
        source_type=given.source_type,
        source_id=given.source_id,
        idempotency_key=given.idempotency_key,
        ttl_seconds=None if given.ttl_ms is None else given.ttl_ms / 1000,
        created_at=_time(given.created_ms),
        replaces=tuple(parse_id(each, "replaces") for each in given.replaces),
        vector=read_vector(given.vector),
        metadata=None if given.metadata is None else parse_metadata(given.metadata),
        sequence=given.sequence,  # the conversation or file that the memory is a part of
        position=given.position,  # its index there
        scrub=given.scrub,
    )


@dataclass(slots=True, kw_only=True)
class _FactsAndHints(FactsInput):
    hints: Hints | None = None


def _remember(services: Services, request: messages.Remember) -> RememberInput:
    given = memory_input(request.draft)
    if request.facts is not None:  # entries for the knowledge graph
        try:
            sent = parse(_FactsAndHints, parse_json(request.facts.encode()))
            given.facts, given.hints = sent, sent.hints
        except InvalidInput as error:
            raise InvalidInput(f"facts: {error}") from None
    return given


def _conversation(services: Services, request: messages.RememberMessages) -> RememberInput:
    given = memory_input(request.draft)
    given.messages = [
        MessageInput(
            role=each.role,
            content=without_embedded(each.content),  # clients of earlier releases send it
            name=each.name,
            created_at=_time(each.created_ms),
        )
        for each in request.messages
    ]
    return given


def _batch(services: Services, request: messages.RememberBatch) -> BatchInput:
    def item(given: values.MemoryDraft) -> RememberInput | InvalidInput:
        try:
            return memory_input(given)
        except InvalidInput as error:
            return error

    return BatchInput(memories=[item(each) for each in request.drafts])


def _recall(services: Services, request: messages.Recall) -> RecallInput:
    return RecallInput(
        query=request.query,
        limit=request.limit,
        include_superseded=request.superseded,
        fast=request.fast,
        deadline_ms=request.deadline_ms,
        filters=_filters(request.filters),
        now=_local_time(request.now),
        vector=read_vector(request.vector),
        reach=request.reach,  # whether other nodes are searched, too
        around=request.around,  # neighbours of each hit in its conversation or file
    )


def _filters(given: values.RecallFilters | None) -> HitFilters:
    if given is None:
        return HitFilters()
    return HitFilters(
        agent=given.agent,
        project=given.project,
        kind=given.kind,  # such as an original memory or a summary
        type=given.type,
        tags=given.tags,
        who=given.who,
        since=_time(given.since_ms),
        until=_time(given.until_ms),
        as_of=_time(given.as_of_ms),
        importance_min=given.importance_min,
        pinned=given.pinned,
        visibility=None if given.visibility is None else _visibility(given.visibility),
        scope=given.scope,
        source_type=given.source_type,
        source_id=given.source_id,
        sequence=given.sequence,
        metadata=None if given.metadata is None else parse_conditions(given.metadata),
    )


def _watch_for(services: Services, request: messages.WatchFor) -> WatchInput:
    filters = _filters(request.filters)
    about = parse(WatchInput, {"about": request.about}).about if request.about else ()
    return WatchInput(
        **{each.name: getattr(filters, each.name) for each in fields(filters)},
        after=request.after,
        about=about,
        everything=request.everything,
        removals=isinstance(request, messages.WatchWithRemovals),
    )


def _modify(services: Services, request: messages.Modify) -> ModifyInput:
    given = request.changes
    return ModifyInput(
        id=request.memory,
        if_version=None if request.if_version is None else int(request.if_version, 16),
        content=given.content,
        type=given.type,
        tags=given.tags,
        add_tags=given.add_tags,
        remove_tags=given.remove_tags,
        importance=given.importance,
        pinned=given.pinned,
        visibility=None if given.visibility is None else _visibility(given.visibility),
        metadata=None if given.metadata is None else parse_metadata(given.metadata),
    )


def _list(services: Services, request: messages.List) -> ListInput:
    filters = _filters(request.filters)
    return ListInput(
        **{each.name: getattr(filters, each.name) for each in fields(filters)},
        limit=request.limit,
        cursor=None if request.cursor is None else _cursor(request.cursor),
    )


def _put_items(services: Services, request: messages.PutItems) -> PutItemsInput:
    if exceeds_elements(each.value.encode() for each in request.items):
        raise InvalidInput(f"items have more than {MAX_ELEMENTS} objects, arrays and strings")
    return PutItemsInput(
        items=[
            ItemInput(
                namespace=[*each.namespace],
                key=each.key,
                value=parse_value(each.value),
                index=None if each.index is None else [*each.index],
                ttl_seconds=None if each.ttl_ms is None else each.ttl_ms / 1000,
            )
            for each in request.items
        ],
        visibility=_visibility(request.visibility),
        shared=isinstance(request, messages.PutSharedItems),
    )


def _keys(given: Sequence[values.ItemKey]) -> list[KeyInput]:
    return [KeyInput(namespace=[*each.namespace], key=each.key) for each in given]


def _get_items(services: Services, request: messages.GetItems) -> GetItemsInput:
    shared = isinstance(request, messages.GetSharedItems)
    return GetItemsInput(keys=_keys(request.keys), refresh_ttl=request.refresh_ttl, shared=shared)


def _delete_items(services: Services, request: messages.DeleteItems) -> DeleteItemsInput:
    shared = isinstance(request, messages.DeleteSharedItems)
    return DeleteItemsInput(keys=_keys(request.keys), shared=shared)


def _search_items(services: Services, request: messages.SearchItems) -> SearchItemsInput:
    return SearchItemsInput(
        namespace=[*request.namespace],
        query=request.query.strip() or None,
        filter=None if request.filter is None else parse_item_conditions(request.filter),
        limit=request.limit,
        offset=request.offset,
        refresh_ttl=request.refresh_ttl,
        shared=isinstance(request, messages.SearchSharedItems),
    )


def _namespaces(services: Services, request: messages.ListNamespaces) -> NamespacesInput:
    return NamespacesInput(
        prefix=[*request.prefix],
        suffix=[*request.suffix],
        max_depth=request.max_depth,
        limit=request.limit,
        offset=request.offset,
        shared=isinstance(request, messages.ListSharedNamespaces),
    )


MESSAGES: Final[Mapping[type[messages.Message], MessageRow[Any, Any, Any]]] = {
    messages.Remember: MessageRow(writes.remember, _remember, views.remembered),
    messages.RememberBatch: MessageRow(writes.remember_batch, _batch, views.outcomes),
    messages.RememberMessages: MessageRow(writes.remember, _conversation, views.conversation),
    messages.Recall: MessageRow(recall, _recall, views.answer),
    messages.Get: MessageRow(reads.get, lambda _, m: GetInput(id=m.memory), views.found),
    messages.GetMany: MessageRow(
        reads.get_many, lambda _, m: GetManyInput(ids=[*m.memories]), views.found_many
    ),
    messages.Modify: MessageRow(writes.modify, _modify, views.found),
    messages.List: MessageRow(reads.list_, _list, views.listed),
    messages.Delete: MessageRow(
        deletion.delete,
        lambda _, m: DeletionInput(ids=[*m.memories], reason=m.reason),
        views.deleted,
    ),
    messages.Recover: MessageRow(deletion.recover, lambda _, m: GetInput(id=m.memory), views.found),
    messages.Forget: MessageRow(  # permanent, unlike Delete
        deletion.forget,
        lambda _, m: DeletionInput(ids=[*m.memories], reason=m.reason),
        views.forgotten,
    ),
    messages.History: MessageRow(
        reads.history, lambda _, m: HistoryInput(id=m.memory, limit=MAX_EVENTS), views.events
    ),
    messages.PutItems: MessageRow(items.put_items, _put_items, views.items_done),
    messages.GetItems: MessageRow(items.get_items, _get_items, views.items),
    messages.DeleteItems: MessageRow(items.delete_items, _delete_items, views.items_done),
    messages.SearchItems: MessageRow(items.search_items, _search_items, views.items),
    messages.ListNamespaces: MessageRow(items.list_namespaces, _namespaces, views.namespaces),
    messages.PutSharedItems: MessageRow(items.put_items, _put_items, views.items_done),
    messages.GetSharedItems: MessageRow(items.get_items, _get_items, views.items),
    messages.DeleteSharedItems: MessageRow(items.delete_items, _delete_items, views.items_done),
    messages.SearchSharedItems: MessageRow(items.search_items, _search_items, views.items),
    messages.ListSharedNamespaces: MessageRow(items.list_namespaces, _namespaces, views.namespaces),
    messages.Ping: MessageRow(health, lambda _, m: Nothing(), views.pong),
    messages.Watch: MessageRow(watch, lambda _, m: WatchInput(after=m.after), views.watching),
    messages.WatchFor: MessageRow(watch, _watch_for, views.watching),
    messages.WatchWithRemovals: MessageRow(watch, _watch_for, views.watching),
}
"""`AgentSession` handles Hello, Cancel, Credit and Rewind (flow control), and Invoke itself."""
