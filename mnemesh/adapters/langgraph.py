"""A LangGraph store backed by a node. Requires the `langgraph` extra.

    store = MnemeshStore(agent="ann")
    graph = builder.compile(store=store)

Values are stored as key-value items of the agent in the node's database. The node embeds the texts
itself, so a search needs no embedding function. With `visibility="global"` other agents can recall
them too, including agents on other nodes. With `shared=True` the agents of a project use one store.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from functools import partial
from importlib.util import find_spec
from types import TracebackType
from typing import Any, Final, NamedTuple, Self, TypeAlias

from mnemesh.adapters.acting import Choice, settled, user_for
from mnemesh.adapters.common import destination_of, requires
from mnemesh.adapters.joined_calls import JoinedCalls
from mnemesh.adapters.patches import Patch, Patches
from mnemesh.adapters.runs import Step, noting_errors, passing_on, streaming
from mnemesh.adapters.store_clients import RunAll, clients_for
from mnemesh.adapters.writes import dropping_if_erased, on_node_clock
from mnemesh.client import (
    BlockingClient,
    Client,
    InvalidArgument,
    ItemRecord,
    UserRequired,
    item_draft,
)
from mnemesh.client.address import Addresses
from mnemesh.client.conversations import Use, start_of_run
from mnemesh.client.values import DEFAULT_ITEM_VISIBILITY, Default

with requires("langgraph"):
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

Place: TypeAlias = tuple[tuple[str, ...], str]  # namespace and key
MINUTE: Final = 60.0  # seconds; LangGraph gives TTLs in minutes


class _Call(NamedTuple):
    """What the calls have in common that may share requests."""

    kinds: frozenset[type]
    reader: Choice
    writer: Choice
    began_at: datetime | None
    """The start of the run, for a call that stores."""


class MnemeshStore(BaseStore):
    """A `BaseStore` for the items of an agent.

    Takes a blocking or async client, which it never closes, or the arguments of
    `mnemesh.open_client`; it then connects at the first call. `fields` are the paths to index for
    search, as in `index` of `put`; None: all strings of the values. `ttl` is LangGraph's TTL
    configuration; expired items are never returned. Threads and event loops can share a store.
    With `user_id` it has only the items of that end user. Without one, the user is that of the
    `mnemesh.conversation` or of the run around each call.

    With `shared`, it also has the items of the colleagues that the agent's read policy admits. The
    last put or delete of a key counts, whoever made it, and a TTL runs from that put.
    """

    supports_ttl = True

    def __init__(
        self,
        address: Addresses | BlockingClient | Client | None = None,
        *,
        fields: Sequence[str] | None = None,
        ttl: TTLConfig | None = None,
        visibility: str = DEFAULT_ITEM_VISIBILITY,
        user_id: str | None = None,
        shared: bool = False,
        **connection: Any,
    ) -> None:
        if shared and visibility != "global" and not isinstance(visibility, Default):
            raise InvalidArgument("the items of a shared store are global; leave out visibility")
        self.ttl_config = ttl
        self._fields = fields
        self._visibility = visibility
        self._user_id = user_id
        self._requires_user = bool(connection.get("require_user"))
        if isinstance(address, BlockingClient | Client):
            self._user_id = address.user_id if user_id is None else user_id
            self._requires_user = destination_of(address).require_user
        self._shared = shared
        self._clients = clients_for(address, connection)
        self._joined = JoinedCalls(self._arun)
        _PATCHES.apply(has_users=self._user_id is not None)

    def batch(self, ops: Iterable[Op]) -> list[Result]:
        """The result of each operation; reads see the state before the writes of the batch."""
        given = [*ops]
        with noting_errors(UserRequired):
            return self._clients.run(partial(self._run, self._call_of(given), given))

    async def abatch(self, ops: Iterable[Op]) -> list[Result]:
        """`batch` for asyncio. A user's concurrent calls of the same kind share requests."""
        given = [*ops]
        with noting_errors(UserRequired):
            return [*await self._joined.submit(given, self._call_of(given))]

    async def _arun(self, call: _Call, ops: Sequence[Op]) -> list[Result]:
        return await self._clients.arun(partial(self._run, call, ops))

    def _call_of(self, ops: Sequence[Op]) -> _Call:
        users = {
            use: user_for(use, self._user_id, is_required=self._requires_user)
            for use in {*map(_use_of, ops)}
        }
        writer = users.get("store") or users.get("change", Choice())
        began_at = start_of_run() if "store" in users else None
        return _Call(frozenset(map(type, ops)), users.get("read", Choice()), writer, began_at)

    def close(self) -> None:
        """Close the connection of the blocking calls. Idempotent; the next call opens another."""
        self._clients.close()

    async def aclose(self) -> None:
        """Close the connection of this event loop. Idempotent, as `close`."""
        await self._clients.aclose()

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

    async def _run(
        self, call: _Call, ops: Sequence[Op], client: Client, run_all: RunAll
    ) -> list[Result]:
        for op in ops:
            validate_op_namespace(op)
        with settled(client, call.reader) as reader:
            results = await self._read(ops, reader, run_all)
        with settled(client, call.writer) as writer, dropping_if_erased(writer, call.began_at):
            await self._write(ops, writer, run_all, call.began_at)
        return results

    async def _read(self, ops: Sequence[Op], client: Client, run_all: RunAll) -> list[Result]:
        shared = self._shared
        results: list[Result] = [None] * len(ops)
        reads: list[Callable[[], Any]] = []
        gets = {at: op for at, op in enumerate(ops) if isinstance(op, GetOp)}
        for refresh in (True, False):
            chosen = {at: op for at, op in gets.items() if bool(op.refresh_ttl) is refresh}
            if chosen:
                reads.append(partial(_get, client, chosen, refresh, results, shared=shared))
        asked = {at: op for at, op in enumerate(ops) if isinstance(op, SearchOp | ListNamespacesOp)}
        first = {repr(op): at for at, op in reversed(asked.items())}  # deduplicates reads
        for at in first.values():
            op = asked[at]
            if isinstance(op, SearchOp):
                reads.append(partial(_search, client, at, op, results, shared=shared))
            else:
                reads.append(partial(_list_namespaces, client, at, op, results, shared=shared))
        await run_all(reads)
        for at, op in asked.items():
            results[at] = results[first[repr(op)]]
        return results

    async def _write(
        self, ops: Sequence[Op], client: Client, run_all: RunAll, began_at: datetime | None
    ) -> None:
        """The last write to a key wins."""
        shared = self._shared
        puts = {_place(op): op for op in ops if isinstance(op, PutOp)}
        writes: list[Callable[[], Any]] = []
        if gone := [place for place, op in puts.items() if op.value is None]:
            writes.append(partial(client.delete_items, gone, shared=shared))
        drafts = [self._draft(op, op.value) for op in puts.values() if op.value is not None]
        if drafts:
            put = partial(client.put_items, drafts, visibility=self._visibility, shared=shared)
            writes.append(partial(put, unless_erased_since=on_node_clock(client, began_at)))
        await run_all(writes)

    def _draft(self, op: PutOp, value: Mapping[str, Any]) -> Any:
        index = self._fields if op.index is None else (op.index or ())
        ttl_s = None if op.ttl is None else op.ttl * MINUTE
        return item_draft(op.namespace, op.key, value, index=index, ttl_s=ttl_s)


async def _get(
    client: Client, ops: Mapping[int, GetOp], refresh: bool, results: list[Result], *, shared: bool
) -> None:
    places = [_place(op) for op in ops.values()]
    found = {
        (item.namespace, item.key): item
        for item in await client.get_items(places, refresh_ttl=refresh, shared=shared)
    }
    for at, place in zip(ops, places, strict=True):
        if place in found:
            results[at] = Item(**_fields(found[place]))


async def _search(
    client: Client, at: int, op: SearchOp, results: list[Result], *, shared: bool
) -> None:
    found = await client.search_items(
        op.namespace_prefix,
        query=op.query or "",
        filter=op.filter or None,
        limit=op.limit,
        offset=op.offset,
        refresh_ttl=bool(op.refresh_ttl),
        shared=shared,
    )
    results[at] = [SearchItem(**_fields(item), score=item.score) for item in found]


async def _list_namespaces(
    client: Client, at: int, op: ListNamespacesOp, results: list[Result], *, shared: bool
) -> None:
    paths: dict[str, Sequence[str]] = {}
    for condition in op.match_conditions or ():
        if condition.match_type not in ("prefix", "suffix") or condition.match_type in paths:
            raise ValueError("match_conditions: at most one prefix and one suffix are supported")
        paths[condition.match_type] = condition.path
    found = await client.list_namespaces(
        **paths, max_depth=op.max_depth, limit=op.limit, offset=op.offset, shared=shared
    )
    results[at] = [*found]


def _use_of(op: Op) -> Use:
    if not isinstance(op, PutOp):
        return "read"
    return "change" if op.value is None else "store"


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


def _run_of_graph(graph: Any, /, *_: Any, **__: Any) -> Step:
    return passing_on(graph.store._user_id if isinstance(graph.store, MnemeshStore) else None)


_PATCHES: Final = Patches(
    "langgraph",
    [
        Patch(f"langgraph.pregel:Pregel.{name}", streaming(_run_of_graph))
        for name in ("stream", "astream")  # which `invoke` calls too
        if find_spec("langgraph.pregel")  # a store alone needs only `langgraph-checkpoint`
    ],
)
