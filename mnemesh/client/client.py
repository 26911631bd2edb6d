"""The Python client of a node: remember, recall, read, modify, forget, watch.

Connects to the node's unix socket, or over TLS from another machine. All calls share one connection
and can run concurrently. After a disconnect the client reconnects, resends unanswered requests, and
resumes subscriptions after their last delivery.

With trio:

    async with open_client(agent="bob") as client:
        await client.remember("The deploy runs on Fridays at noon", tags=["ops"])
        answer = await client.recall("when do we deploy?")
        print(answer.hits[0].content)

With asyncio, the same calls:

    async with AsyncClient(agent="bob") as client:
        answer = await client.recall("when do we deploy?")

Without either:

    with BlockingClient(agent="bob") as client:
        client.remember("The deploy runs on Fridays at noon", tags=["ops"])
        print(client.recall("when do we deploy?").hits[0].content)

All errors are ClientError: Refused with the `code` of the node, NodeUnavailable when no node
answers, InvalidArgument for a wrong argument, and Closed after the client was closed.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import datetime
from functools import partial
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, Self, cast, overload

import msgspec

from mnemesh.client.address import Addresses, resolve_addresses
from mnemesh.client.answers import History, Recalled, Stored, StoredBatch
from mnemesh.client.api_fields import filter_fields
from mnemesh.client.arguments import (
    Lifetime,
    MemoryRef,
    Moment,
    as_tuple,
    chat_messages,
    check_number,
    convert_each,
    id_text,
    id_texts,
    in_range,
    lifetime_seconds,
    local_time,
    moment_text,
    user_text,
    wrong_type,
)
from mnemesh.client.blocking_route import BlockingRoute
from mnemesh.client.browsing_calls import BrowsingCalls
from mnemesh.client.conversations import acting_user, start_of_run
from mnemesh.client.destination import Destination
from mnemesh.client.drafts import DraftLike, as_memory_draft
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.file_imports import FileImports
from mnemesh.client.invocation import invoke, watch_request
from mnemesh.client.item_calls import ItemCalls
from mnemesh.client.projects import Project, ProjectAgent, find_or_create, welcome_of
from mnemesh.client.recall_filters import FiltersLike
from mnemesh.client.requests import Actor
from mnemesh.client.results import (
    Answer,
    Deleted,
    Delivery,
    Forgotten,
    FoundMany,
    HistoryEntry,
    ListedPage,
    MemoryRecord,
    Outcome,
    Remembered,
    Removal,
    StoredConversation,
)
from mnemesh.client.route import Route
from mnemesh.client.session_calls import SessionCalls, message_fields
from mnemesh.client.values import DEFAULT_VISIBILITY, Default
from mnemesh.client.watching import News, result_of
from mnemesh.client.wire import messages
from mnemesh.client.wire.messages import Users
from mnemesh.generated.operations import Api

if TYPE_CHECKING:
    from mnemesh import types
    from mnemesh.client.connection import Connection, SubscriptionState

CONNECT_TIMEOUT_S: Final = 30.0
MAX_EVENTS: Final = 1_000
"""Maximum events per page of a history."""


@asynccontextmanager
async def open_client(
    address: Addresses | None = None,
    *,
    agent: str | None = None,
    token: str | None = None,
    fingerprint: str | None = None,
    connect_timeout_s: float = CONNECT_TIMEOUT_S,
    require_user: bool = False,
) -> AsyncIterator[Client]:
    """Open a client for an `async with` block; it connects at the first call.

    `address`: the node's folder (default: MNEMESH_WORKSPACE or ~/.mnemesh), `unix:PATH` of a
    socket, or `tls:HOST:PORT`. Given a list of a node's processes, the client uses the first one
    that is ready, and changes to another when it fails.
    `agent`: name or UUID of the agent to act for; default: that of the token, or the node's own.
    `token`: from `mnemesh token create`; default: MNEMESH_TOKEN.
    `fingerprint`: SHA-256 of the node's certificate in hex, required for `tls:`; several are
    separated by commas.
    `connect_timeout_s`: seconds that calls and subscriptions wait for a node that is not reachable
    or not ready, before they raise NodeUnavailable; `math.inf` waits for ever.
    `require_user`: every call that stores or reads memories and has no user raises UserRequired,
    unless it is inside `without_user()`. By default only writes do, once there has been a user.
    Projects, their agents and adapters inherit it.

    Raises InvalidArgument for a wrong address.
    """
    import anyio

    from mnemesh.client.connection import Connection

    destination = destination_of(
        address, agent, token, fingerprint, connect_timeout_s, require_user
    )
    connection = Connection(destination)
    single: BaseException | None = None
    try:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(connection.run)
            yield Client(connection)
            tasks.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        if len(group.exceptions) != 1:
            raise
        single = group.exceptions[0]
    if single is not None:
        raise single


def destination_of(
    address: Addresses | None,
    agent: str | None,
    token: str | None,
    fingerprint: str | None,
    connect_timeout_s: float | None,
    require_user: bool = False,
) -> Destination:
    """Check the arguments of `open_client`. Raises InvalidArgument."""
    if connect_timeout_s is None:
        connect_timeout_s = CONNECT_TIMEOUT_S
    check_number(connect_timeout_s, "connect_timeout_s")
    if not isinstance(fingerprint, str | None):
        raise wrong_type("fingerprint", "a string", fingerprint)
    if not isinstance(require_user, bool):
        raise wrong_type("require_user", "True or False", require_user)
    hello = _hello(agent, token or os.environ.get("MNEMESH_TOKEN"))
    addresses = resolve_addresses(address, fingerprint)
    return Destination(addresses, hello, connect_timeout_s, require_user=require_user)


def _hello(agent: str | None, token: str | None) -> messages.Hello:
    for name, value, most in (("agent", agent, 512), ("token", token, 8_192)):
        if not isinstance(value, str | None):
            raise wrong_type(name, "a string", value)
        if value is not None and (len(value) > most or not value.isprintable()):
            raise InvalidArgument(f"{name}: expected at most {most} printable characters")
    return messages.Hello(messages.VERSION, agent, token)


class Client(BrowsingCalls, FileImports, ItemCalls, SessionCalls):
    """The API of a node for one agent. Many tasks of one trio run or event loop can share it."""

    def __init__(
        self,
        connection: Route,
        users: Users | None = None,
        agent: ProjectAgent | None = None,
    ) -> None:
        self._shared = connection
        self._users = users
        self._agent = agent
        self._actor = Actor(None if agent is None else agent.raw_id, users)

    def for_user(self, user_id: str, *, include_general: bool = True) -> Client:
        """A client whose every call acts for one end user, and cannot name another.

        It stores memories for that user, and sees those and, with `include_general`, the global
        ones without a user. It shares this client's connection, so it needs no closing.
        """
        acting_user(self._named(user_text(user_id)), "read", all_users=False)
        sees_general = include_general and (self._users is None or self._users.include_general)
        return Client(self._shared, Users(user_id, bool(sees_general)), self._agent)

    @property
    def user_id(self) -> str | None:
        """The end user to whom `for_user` has bound this client, if any."""
        return None if self._users is None else self._users.user_id

    @property
    def _is_blocking(self) -> bool:
        return isinstance(self._shared, BlockingRoute)

    def _without_user(self) -> Client:
        return Client(self._shared, None, self._agent)

    def _is_users_run(self, user_id: str | None) -> bool:
        if start_of_run() is None:
            return False
        return acting_user(self.user_id or user_id, "store") is not None

    def _named(self, user_id: str | None, all_users: bool = False) -> str | None:
        """The `user_id` of a call. Raises InvalidArgument if this client cannot act for it."""
        if user_id is not None:
            user_text(user_id)
        if self.user_id is not None and (all_users or user_id not in (None, self.user_id)):
            raise InvalidArgument("this client is bound to one user, and cannot act for another")
        return user_id

    async def _invoke(
        self, operation: str, kind: Any, fields: Mapping[str, Any], *, is_read: bool = False
    ) -> Any:
        """Call an operation; every method of the client ends here."""
        return await invoke(self._shared, self._actor, operation, kind, fields, is_read=is_read)

    @property
    def api(self) -> Api:
        """All operations of the node, such as `await client.api.list_agents()`."""
        return Api(self._invoke_api)

    async def _invoke_api(
        self, operation: str, kind: Callable[[], Any], fields: Mapping[str, Any], *, is_read: bool
    ) -> Any:
        return await self._invoke(operation, kind(), fields, is_read=is_read)

    @property
    def node(self) -> messages.Welcome | None:
        """The node's embedding model and dimension, and the agent; None before the first call."""
        return welcome_of(self._shared.destination, self._agent)

    async def project(self, name: str) -> Project[Client]:
        """The project with this name, which is created if the node has none.

        A project is a team: its agents share their memories, on all of its nodes. Creating one
        needs the permission `admin`.
        """
        return self._project_of(await find_or_create(self.api, name))

    async def join(
        self,
        ticket: str,
        *,
        name: str | None = None,
        listen: str | None = None,
        advertise: str | None = None,
    ) -> Project[Client]:
        """Join the project of a ticket from `Project.invite`; needs the permission `admin`.

        Returns once this node has the project's memories, or has fetched them for 30 seconds. A
        node that has joined can repeat the call, even if the ticket has expired or the inviter is
        offline.

        `name`: this node's name among the members; default: the host name. `listen`, `advertise`:
        as for `Project.invite`. Without them the node only dials, which also works behind NAT.
        """
        if not isinstance(ticket, str):
            raise wrong_type("ticket", "a string", ticket)
        if (name, listen, advertise) != (None, None, None):
            await self.api.configure_gossip(name=name, listen=listen, advertise=advertise)
        joined = await self.api.redeem_ticket(ticket, same_model=True, wait=True)
        return self._project_of(await self.api.get_project(joined.project_id))

    async def retire(self) -> types.AgentRetired:
        """End this client's agent: keep what it has shared, and forget its other memories.

        Those include its users' private conversations. Colleagues still read and correct the shared
        memories, and `erase_agent` removes them. The agent's tokens are revoked. Needs the
        permission `admin`, or the agent's own token.
        """
        name = self._shared.destination.hello.agent if self._agent is None else self._agent.id
        return await self.api.retire_agent(agent_id=name)

    async def erase_agent(
        self,
        name: str,
        *,
        basis: str | None = None,
        by: str | None = None,
        request_date: Moment | None = None,
        request_id: str | None = None,
        dry_run: bool = False,
        wait: bool = True,
    ) -> types.ErasureInfo:
        """Erase an agent of this node with all its memories, on all nodes; it may have retired.

        The result and the options are as for `erase_user`. Needs the permission `erase`, or the
        agent's own token. `api.erase_agent` has further options.
        """
        return await self.api.erase_agent(
            name,
            basis=cast("Any", basis),
            by=by,
            request_date=request_date,
            request_id=request_id,
            dry_run=dry_run,
            wait=wait,
        )

    def _project_of(self, info: types.ProjectInfo) -> Project[Client]:
        return Project(self.api, info, partial(Client, self._shared, self._users))

    async def remember(
        self,
        content: str,
        *,
        project: str | None = None,
        type: str = "fact",
        tags: str | Iterable[str] = (),
        who: str | None = None,
        importance: float = 0.5,
        pinned: bool = False,
        visibility: str | None = DEFAULT_VISIBILITY,
        scope: str | None = None,
        source_type: str | None = None,
        source_id: str | None = None,
        metadata: Mapping[str, Any] | None = None,
        sequence: str | None = None,
        position: int | None = None,
        idempotency_key: str | None = None,
        ttl_s: Lifetime | None = None,
        created_at: Moment | None = None,
        replaces: MemoryRef | Iterable[MemoryRef] = (),
        vector: Any = None,
        facts: Mapping[str, Any] | None = None,
        hints: str | Iterable[str] = (),
        scrub: bool | None = None,
        captured_at: Moment | None = None,
        unless_erased_since: Moment | None = None,
        user_id: str | None = None,
    ) -> Remembered:
        """Store a memory; it is committed when this returns.

        If an equal one exists, its `seen_count` is increased, `deduped` is true, and `merged` are
        the fields that changed in it. See MemoryDraft for the fields; `ttl_s` is in seconds,
        `metadata` an object of JSON values, `scope` a label within which duplicates are detected,
        `who` the speaker, `sequence` the name of an ordered series such as a conversation.

        `user_id`: the end user that it belongs to; see `for_user`.

        `visibility`: if you leave it out, the memory of an end user is `private`, and any other is
        `global`. To share a user's memory with other agents and nodes, pass `"global"` yourself.

        `created_at`: when it became true. `replaces`: ids of the agent's memories that stop being
        true then; a recall finds them only with `as_of` or `superseded`.

        `facts`: what the text says, for the knowledge graph: lists `"entities"`, `"claims"`
        (statements about them) and `"links"` with payloads of `create_entity`, `add_claim_value`
        and `create_link`. They are stored as proposals for review, unless `"apply"` is true.

        `hints`: up to 8 questions that the memory answers; a recall with their words finds it.

        `scrub`: remove credentials and `<private>` text, as you should from a note that a model has
        written. By default, only a memory of the type `turn` is scrubbed.

        `captured_at`: the time of a call that may have waited in a queue. A forget or an erasure
        since then wins. `unless_erased_since` only lets an erasure win.
        """
        if facts is not None and not isinstance(facts, Mapping):
            raise wrong_type("facts", "a dict", facts)
        fields = {
            "content": content,
            "user_id": self._named(user_id),
            "project": project,
            "type": type,
            "tags": as_tuple(tags, "tags") or None,
            "who": who,
            "importance": importance,
            "pinned": pinned,
            "visibility": _chosen(visibility),
            "scope": scope,
            "source_type": source_type,
            "source_id": source_id,
            "idempotency_key": idempotency_key,
            "ttl_seconds": lifetime_seconds(ttl_s),
            "created_at": moment_text(created_at, "created_at"),
            "vector": vector,
            "metadata": metadata,
            "sequence": sequence,
            "position": position,
            "replaces": id_texts(replaces, "replaces") or None,
            "facts": facts,
            "hints": as_tuple(hints, "hints") or None,
            "captured_at": moment_text(captured_at, "captured_at"),
            "unless_erased_since": moment_text(unless_erased_since, "unless_erased_since"),
            "scrub": scrub,
        }
        result: dict[str, Any] = await self._invoke("remember", dict, fields)
        result["tags"] = result["tag_list"]
        stored = msgspec.convert(result, Stored)
        memory = msgspec.convert(result, MemoryRecord)
        return Remembered(memory, stored.deduped, stored.merged, stored.operations, stored.scrubbed)

    async def remember_batch(
        self, drafts: Iterable[DraftLike], *, user_id: str | None = None
    ) -> Sequence[Outcome]:
        """Store up to 500 memories in one commit; an invalid one has `fault` set in its outcome.

        Each is a text, a MemoryDraft, or a dict with the arguments of `remember` other than
        `facts`, `hints`, `captured_at` and `unless_erased_since`. A value of the wrong type raises
        InvalidArgument, and nothing is stored.
        """
        given = tuple(convert_each(drafts, "drafts", as_memory_draft))
        fields = {"memories": given, "user_id": self._named(user_id), "brief": True}
        batch: StoredBatch = await self._invoke("remember_batch", StoredBatch, fields)
        return batch.results

    async def remember_messages(
        self,
        messages: Iterable[Any],
        *,
        sequence: str | None = None,
        position: int | None = None,
        project: str | None = None,
        tags: str | Iterable[str] = (),
        visibility: str | None = DEFAULT_VISIBILITY,
        metadata: Mapping[str, Any] | None = None,
        ttl_s: Lifetime | None = None,
        scrub: bool = True,
        user_id: str | None = None,
    ) -> StoredConversation:
        """Store a conversation: each message is a memory with its speaker, time and position.

        `messages`: up to 500, such as `{"role", "content", "name", "created_at"}`, or as the APIs
        of OpenAI, Anthropic and Gemini have them. Tool calls, reasoning and media are left out.
        `sequence`, `position`: the conversation's name and the index of the first message. To
        append, pass `sequence` and `next_position` of the last result. A message at an occupied
        position replaces the stored one.
        `visibility`: if you leave it out, `private` for an end user and `global` otherwise.
        `scrub`: with False, credentials and `<private>` text are stored too.
        """
        fields = {
            "messages": [message_fields(each, each.content) for each in chat_messages(messages)],
            "user_id": self._named(user_id),
            "sequence": sequence,
            "position": position,
            "project": project,
            "tags": as_tuple(tags, "tags"),
            "visibility": _chosen(visibility),
            "metadata": metadata,
            "ttl_seconds": lifetime_seconds(ttl_s),
            "scrub": scrub,
        }
        stored: StoredConversation = await self._invoke("remember", StoredConversation, fields)
        return stored

    async def recall(
        self,
        query: str = "",
        *,
        vector: Any = None,
        limit: int = 10,
        fast: bool = False,
        superseded: bool = False,
        filters: FiltersLike | None = None,
        deadline_ms: int | None = None,
        reach: Literal["local", "auto", "mesh"] | None = None,
        around: int = 0,
        as_of: Moment | None = None,
        now: datetime | str | None = None,
        explain: bool = False,
        user_id: str | None = None,
        include_general: bool = True,
        all_users: bool = False,
    ) -> Answer:
        """Search memories by text or vector, best match first.

        `limit`: 1 to 50 hits. `fast`: search by vector alone. `superseded`:
        include memories that newer ones replace.
        `filters`: a dict such as `{"tags": "ops"}`, with the arguments of `mnemesh.filters`.
        `deadline_ms`: 1 to 60000; returns the hits found by then, and `Answer.degraded` names the
        missing searches. `reach`: `local`; `mesh` also asks the project's other nodes, which
        `Answer.mesh` names; `auto` does so when local hits score low; None uses the node's setting.
        `around`: 0 to 3 memories on each side of a hit in its sequence or run, for `Answer.around`.
        `as_of`: answer from what was true then. `now`: the moment from which "yesterday" counts,
        in its time zone, or the name of a zone. `explain`: fill `Answer.signals`.
        `user_id`, `include_general`: see `for_user`. `all_users`: search the memories of every
        user, which needs that permission.
        """
        conditions = filter_fields(filters)
        if as_of is not None:
            conditions["as_of"] = moment_text(as_of, "as_of")
        if deadline_ms is not None:
            in_range(deadline_ms, "deadline_ms", 1, 60_000)
        fields = {
            "query": query,
            "user_id": self._named(user_id, all_users),
            "include_general": None if include_general else False,
            "all_users": all_users or None,
            "vector": vector,
            "limit": in_range(limit, "limit", 1, 50),
            "fast": fast or None,
            "include_superseded": superseded or None,
            "filters": conditions or None,
            "deadline_ms": deadline_ms,
            "reach": reach,
            "around": in_range(around, "around", 0, 3) or None,
            "now": local_time(now),
            "explain": explain or None,
        }
        found: Recalled = await self._invoke("recall", Recalled, fields)
        return found.answer(asks_mesh=reach not in (None, "local"), with_around=around > 0)

    async def get(
        self, memory_id: MemoryRef, *, superseded: bool = False, user_id: str | None = None
    ) -> MemoryRecord:
        """One memory; with `superseded`, even a replaced one. Raises Refused (`not_found`)."""
        fields = {
            "id": id_text(memory_id),
            "include_superseded": superseded or None,
            "user_id": self._named(user_id),
        }
        memory: MemoryRecord = await self._invoke("get", MemoryRecord, fields, is_read=True)
        return memory

    async def get_many(
        self,
        memory_ids: Iterable[MemoryRef],
        *,
        superseded: bool = False,
        user_id: str | None = None,
    ) -> FoundMany:
        """Up to 200 memories by id; those that the agent cannot read are in `missing_ids`.

        So are those that have been replaced, unless you pass `superseded`.
        """
        fields = {
            "ids": id_texts(memory_ids, "memory_ids"),
            "include_superseded": superseded or None,
            "user_id": self._named(user_id),
        }
        found: FoundMany = await self._invoke("get_many", FoundMany, fields)
        return found

    async def list(
        self,
        filters: FiltersLike | None = None,
        *,
        limit: int = 50,
        brief: bool = False,
        max_tokens: int | None = None,
        cursor: str | None = None,
        user_id: str | None = None,
        include_general: bool = True,
        all_users: bool = False,
    ) -> ListedPage:
        """Memories that the agent may read, newest first; a `sequence` or a team's run in order.

        `filters`: as for `recall`. `limit`: 1 to 200. `cursor`: from the previous page.
        `brief`: cut each text to its heading and first words. `max_tokens`: end the page before
        its texts exceed this budget.
        """
        fields = filter_fields(filters) | {
            "user_id": self._named(user_id, all_users),
            "include_general": None if include_general else False,
            "all_users": all_users or None,
            "limit": in_range(limit, "limit", 1, 200),
            "brief": brief or None,
            "max_tokens": max_tokens,
            "cursor": cursor,
        }
        page: ListedPage = await self._invoke("list", ListedPage, fields, is_read=True)
        return page

    async def modify(
        self,
        memory_id: MemoryRef,
        *,
        content: str | None = None,
        type: str | None = None,
        tags: str | Iterable[str] | None = None,
        add_tags: str | Iterable[str] = (),
        remove_tags: str | Iterable[str] = (),
        importance: float | None = None,
        pinned: bool | None = None,
        visibility: str | None = None,
        metadata: Mapping[str, Any] | None = None,
        if_version: str | None = None,
        user_id: str | None = None,
    ) -> MemoryRecord:
        """Change the given fields and return the updated memory.

        With `if_version`, only if that is still its version, else it raises Refused with the code
        `version_conflict`. See MemoryChanges for the fields.
        """
        fields = {
            "id": id_text(memory_id),
            "user_id": self._named(user_id),
            "content": content,
            "type": type,
            "tags": None if tags is None else as_tuple(tags, "tags"),
            "add_tags": as_tuple(add_tags, "add_tags") or None,
            "remove_tags": as_tuple(remove_tags, "remove_tags") or None,
            "importance": importance,
            "pinned": pinned,
            "visibility": visibility,
            "metadata": metadata,
            "if_version": if_version,
        }
        memory: MemoryRecord = await self._invoke("modify", MemoryRecord, fields)
        return memory

    async def delete(
        self,
        *memory_ids: MemoryRef | Iterable[MemoryRef],
        reason: str | None = None,
        user_id: str | None = None,
    ) -> Deleted:
        """Soft-delete memories; `recover` can restore them within `retention.soft_deleted_ttl`.

        Peers delete their copies at once. What the memories had replaced is current again.
        """
        fields = {"ids": _all_ids(memory_ids), "reason": reason, "user_id": self._named(user_id)}
        done: Deleted = await self._invoke("delete", Deleted, fields)
        return done

    async def recover(self, memory_id: MemoryRef, *, user_id: str | None = None) -> MemoryRecord:
        """Restore a deleted memory and return it."""
        fields = {"id": id_text(memory_id), "user_id": self._named(user_id)}
        memory: MemoryRecord = await self._invoke("recover", MemoryRecord, fields)
        return memory

    async def forget(
        self,
        *memory_ids: MemoryRef | Iterable[MemoryRef],
        reason: str | None = None,
        user_id: str | None = None,
    ) -> Forgotten:
        """Delete memories permanently, on this node and on every peer.

        A user's memory takes its earlier versions along. If a memory has no user, what it has
        replaced is current again.
        """
        fields = {"ids": _all_ids(memory_ids), "reason": reason, "user_id": self._named(user_id)}
        done: Forgotten = await self._invoke("forget", Forgotten, fields)
        return done

    async def erase_user(
        self,
        user_id: str | None = None,
        *,
        basis: str | None = None,
        by: str | None = None,
        request_date: Moment | None = None,
        request_id: str | None = None,
        project: str | None = None,
        all_agents: bool = False,
        dry_run: bool = False,
        wait: bool = True,
    ) -> types.ErasureInfo:
        """Erase everything that this agent stores for a user, with its copies on other nodes.

        What other agents store for the user stays, so in a team call `Project.erase_user`.

        The result is `complete` if no data is left under that id, on this node or on another member
        of the project. Otherwise `leftovers` says where data is or may be left, and what removes
        it; if some is known to be left, a warning is logged too. `confirmed` says only that every
        node has confirmed this erasure. `other_spellings` lists stored ids such as `Ann` for `ann`,
        which are not erased.

        `user_id`: a client from `for_user` needs none.
        `basis`, `by`, `request_date`, `request_id`: the legal basis, such as `gdpr-17-1-a`, and the
        request that the erasure answers.
        `project`, `all_agents`: erase the user for all agents of that project, or of this node and
        of the projects whose key it has.
        `dry_run`: only count what would be erased. `wait=False` returns once the erasure has begun.
        `api.erase_user` has further options.
        """
        erased = acting_user(self._named(user_id) or self.user_id, "change", all_users=False)
        return await self.api.erase_user(
            user_text(erased),
            basis=cast("Any", basis),
            by=by,
            request_date=request_date,
            request_id=request_id,
            project=project,
            all_agents=all_agents,
            dry_run=dry_run,
            wait=wait,
        )

    async def history(
        self, memory_id: MemoryRef, *, user_id: str | None = None
    ) -> Sequence[HistoryEntry]:
        """The events of a memory, oldest first, also of a forgotten one."""
        fields = {"id": id_text(memory_id), "user_id": self._named(user_id), "limit": MAX_EVENTS}
        page: History = await self._invoke("history", History, fields, is_read=True)
        events = page.events
        while page.next_cursor is not None:
            fields["cursor"] = page.next_cursor
            page = await self._invoke("history", History, fields, is_read=True)
            events += page.events
        return events

    async def ping(self) -> float:
        """The round-trip time in seconds."""
        started = perf_counter()
        await invoke(self._shared, Actor(), "health", bytes, {}, is_read=True)
        return perf_counter() - started

    @overload
    def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        removals: Literal[False] = False,
        credit: int = 64,
    ) -> AbstractAsyncContextManager[Subscription[Delivery]]: ...

    @overload
    def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        removals: bool,
        credit: int = 64,
    ) -> AbstractAsyncContextManager[Subscription[Delivery | Removal]]: ...

    @asynccontextmanager
    async def watch(
        self,
        after: int | None = None,
        *,
        about: str | Iterable[str] | None = None,
        filters: FiltersLike | None = None,
        everything: bool = False,
        removals: bool = False,
        credit: int = 64,
    ) -> AsyncIterator[Subscription[Any]]:
        """Subscribe to the memories of other agents that concern this one.

        By default, those are the memories that match its description or its own memories. Instead,
        `about` names one or several subjects, `filters` are those of a recall, and `everything`
        asks for all that the agent may read. Pinned rules and corrections arrive whatever their
        subject.

        `removals`: also get each new version of a delivered memory, and a `Removal` once the memory
        is gone or no longer passes the filters. Such a watch has its own numbers.
        `after`: the `seq` of the last delivery that you processed; save it to resume after a
        restart without gaps and repeats, and pass the same subjects and filters again. 0: all that
        the node keeps, None: only new ones.
        `credit`: the most deliveries that may be queued in this process, 1 to 1000; a slow consumer
        gets fewer. The node keeps the rest for `retention.delivery_retention_d` days; `missed`
        counts those that it no longer has.

        A delivery that has waited in this process for more than about 0.1 s is read from the node
        again, so a busy consumer does not get what was erased, forgotten or deleted meanwhile.
        """
        request = watch_request(
            self._shared,
            self._actor,
            after,
            credit,
            about,
            filters,
            everything=everything,
            removals=removals,
        )
        connection = self._shared.current()
        subscription = Subscription[Any](connection, connection.subscribe(request))
        try:
            await subscription.ready()
            yield subscription
        finally:
            subscription.end()


def _chosen(visibility: str | None) -> str | None:
    """The visibility that the caller has named; the node chooses the default."""
    return None if isinstance(visibility, Default) else visibility


def _all_ids(given: Iterable[MemoryRef | Iterable[MemoryRef]]) -> list[str]:
    return [each for entry in given for each in id_texts(entry, "memory_ids")]


class Subscription(Generic[News]):
    """Iterates over deliveries by ascending `seq`, also across reconnects.

    It raises the error that ended it: Refused, as for an erased agent, or NodeUnavailable after
    the client's `connect_timeout_s`. A new subscription resumes after the last `seq`.
    """

    def __init__(self, connection: Connection, state: SubscriptionState) -> None:
        self._connection = connection
        self._state = state

    @property
    def missed(self) -> int:
        """How many deliveries after its start had been purged; a warning is logged too."""
        return self._state.inbox.missed

    def end(self) -> None:
        """Unsubscribe; a task that waits for the next delivery gets Closed."""
        self._connection.unsubscribe(self._state)

    async def ready(self) -> int:
        """Wait for the node's confirmation; returns the `seq` after which deliveries start."""
        while not self._state.is_active:
            if self._state.error is not None:
                raise self._state.error
            await self._state.changed.wait()
        assert self._state.inbox.after is not None
        return self._state.inbox.after

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> News:
        state = self._state
        await state.begin_wait()
        while True:
            self._connection.replenish(state)
            if state.inbox.has_message:
                return cast("News", result_of(state.inbox.take()))
            if state.error is not None:
                raise state.error
            await state.changed.wait()
