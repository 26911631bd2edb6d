"""A LangGraph store backed by a node. Requires the `langgraph` extra.

    store = MnemeshStore(agent="ann")
    graph = builder.compile(store=store)

Values are stored as key-value items of the agent in the node's database. The node embeds the texts
itself, so a search needs no embedding function. With `visibility="global"` other agents can recall
them too, including agents on other nodes.
"""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from types import TracebackType
from typing import Any, Final, Self, TypeAlias

import anyio
from langgraph.store.base import (
    BaseStore,
    GetOp,
    Item,
    ListNamespacesOp,
    Op,
    PutOp,
    Result,
    SearchItem,
    SearchOp,
    TTLConfig,
    validate_op_namespace,
)

from mnemesh.adapters.joined_calls import JoinedCalls
from mnemesh.client import AsyncClient, BlockingClient, Client, ItemRecord, item_draft
from mnemesh.client.address import Addresses

Place: TypeAlias = tuple[tuple[str, ...], str]  # namespace and key
Kinds: TypeAlias = frozenset[type[Op]]
RunAll: TypeAlias = Callable[[Sequence[Callable[[], Any]]], Awaitable[None]]
MINUTE: Final = 60.0  # seconds; LangGraph gives TTLs in minutes


class MnemeshStore(BaseStore):
    """A `BaseStore` for the items of an agent.

    Takes the arguments of `mnemesh.open_client`, and connects at the first call. `fields` are
    the paths to index for search, as in `index` of `put`; None: all strings of the values. `ttl` is
    LangGraph's TTL configuration; expired items are never returned. Threads and event loops can
    share a store. With `user_id` it has only the items of that end user.
    """

    supports_ttl = True

    def __init__(
        self,
        address: Addresses | None = None,
        *,
        fields: Sequence[str] | None = None,
        ttl: TTLConfig | None = None,
        visibility: str = "private",
        user_id: str | None = None,
        **connection: Any,
    ) -> None:
        self.ttl_config = ttl
        self._fields = fields
        self._visibility = visibility
        self._user_id = user_id
        self._open_blocking = partial(BlockingClient, address, **connection)
        self._open_async = partial(AsyncClient, address, **connection)
        self._blocking: BlockingClient | None = None
        self._opening = threading.Lock()
        self._async: AsyncClient | None = None
        self._joined: dict[Kinds, JoinedCalls[Op, Result]] = {}

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        """The result of each operation; reads see the state before the writes of the batch."""
        given = [*ops]
        with self._opening:
            if self._blocking is None:
                self._blocking = self._open_blocking()
            blocking = self._blocking
        return blocking._call(lambda client: self._run(client, _in_turn, given))

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        """`batch` for asyncio. Concurrent calls with the same operation types share requests."""
        given = [*ops]
        kinds = frozenset(map(type, given))
        if kinds not in self._joined:
            with self._opening:
                self._async = self._async or self._open_async()
            self._joined[kinds] = JoinedCalls(partial(self._run, self._async, _together))
        return [*await self._joined[kinds].submit(given)]

    def close(self) -> None:
        """Close the connection of the blocking calls. Idempotent; the next call opens another."""
        with self._opening:
            client = self._blocking
            self._blocking = None
        if client is not None:
            client.close()

    async def aclose(self) -> None:
        """Close the connection of this event loop. Idempotent, as `close`."""
        if self._async is not None:
            await self._async._connections.disconnect()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.aclose()

    async def _run(self, client: Client, run_all: RunAll, ops: Sequence[Op]) -> list[Result]:
        """Run all reads, and then all writes."""
        if self._user_id is not None:
            client = client.for_user(self._user_id)
        for op in ops:
            validate_op_namespace(op)
        results: list[Result] = [None] * len(ops)
        reads: list[Callable[[], Any]] = []
        gets = {at: op for at, op in enumerate(ops) if isinstance(op, GetOp)}
        for refresh in (True, False):
            chosen = {at: op for at, op in gets.items() if bool(op.refresh_ttl) is refresh}
            if chosen:
                reads.append(partial(_get, client, chosen, refresh, results))
        asked = {at: op for at, op in enumerate(ops) if isinstance(op, SearchOp | ListNamespacesOp)}
        first = {repr(op): at for at, op in reversed(asked.items())}  # deduplicates reads
        for at in first.values():
            op = asked[at]
            if isinstance(op, SearchOp):
                reads.append(partial(_search, client, at, op, results))
            else:
                reads.append(partial(_list_namespaces, client, at, op, results))
        await run_all(reads)
        for at, op in asked.items():
            results[at] = results[first[repr(op)]]
        # The last write to a key wins.
        puts = {_place(op): op for op in ops if isinstance(op, PutOp)}
        writes: list[Callable[[], Any]] = []
        if gone := [place for place, op in puts.items() if op.value is None]:
            writes.append(partial(client.delete_items, gone))
        drafts = [self._draft(op, op.value) for op in puts.values() if op.value is not None]
        if drafts:
            writes.append(partial(client.put_items, drafts, visibility=self._visibility))
        await run_all(writes)
        return results

    def _draft(self, op: PutOp, value: Mapping[str, Any]) -> Any:
        index = self._fields if op.index is None else (op.index or ())
        ttl_s = None if op.ttl is None else op.ttl * MINUTE
        return item_draft(op.namespace, op.key, value, index=index, ttl_s=ttl_s)


async def _in_turn(calls: Sequence[Callable[[], Any]]) -> None:
    """Run calls one after another, which needs no event loop."""
    for call in calls:
        await call()


async def _together(calls: Sequence[Callable[[], Any]]) -> None:
    """Run calls concurrently; the first error is raised unwrapped."""
    if len(calls) == 1:
        await calls[0]()
        return
    try:
        async with anyio.create_task_group() as tasks:
            for call in calls:
                tasks.start_soon(call)
    except BaseExceptionGroup as group:
        raise group.exceptions[0] from None


async def _get(
    client: Client, ops: Mapping[int, GetOp], refresh: bool, results: list[Result]
) -> None:
    places = [_place(op) for op in ops.values()]
    found = {
        (item.namespace, item.key): item
        for item in await client.get_items(places, refresh_ttl=refresh)
    }
    for at, place in zip(ops, places, strict=True):
        if place in found:
            results[at] = Item(**_fields(found[place]))


async def _search(client: Client, at: int, op: SearchOp, results: list[Result]) -> None:
    found = await client.search_items(
        op.namespace_prefix,
        query=op.query or "",
        filter=op.filter or None,
        limit=op.limit,
        offset=op.offset,
        refresh_ttl=bool(op.refresh_ttl),
    )
    results[at] = [SearchItem(**_fields(item), score=item.score) for item in found]


async def _list_namespaces(
    client: Client, at: int, op: ListNamespacesOp, results: list[Result]
) -> None:
    paths: dict[str, Sequence[str]] = {}
    for condition in op.match_conditions or ():
        if condition.match_type not in ("prefix", "suffix") or condition.match_type in paths:
            raise ValueError("match_conditions: at most one prefix and one suffix are supported")
        paths[condition.match_type] = condition.path
    found = await client.list_namespaces(
        **paths, max_depth=op.max_depth, limit=op.limit, offset=op.offset
    )
    results[at] = [*found]


def _place(op: GetOp | PutOp) -> Place:
    return tuple(op.namespace), op.key


def _fields(item: ItemRecord) -> dict[str, Any]:
    return {
        "namespace": item.namespace,
        "key": item.key,
        "value": item.value,
        "created_at": item.created_at,
        "updated_at": item.updated_at,
    }
