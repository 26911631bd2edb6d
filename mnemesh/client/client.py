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
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import datetime, time
from functools import partial
from pathlib import Path
from time import perf_counter
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, Self, cast, overload

import anyio
import msgspec
from anyio.lowlevel import checkpoint

from mnemesh.client.address import Addresses, resolve_addresses
from mnemesh.client.arguments import (
    Lifetime,
    MemoryRef,
    Moment,
    as_tuple,
    chat_messages,
    check_number,
    convert_each,
    id_texts,
    json_text,
    lifetime_ms,
    local_time,
    milliseconds,
    raw_id,
    raw_ids,
    user_text,
    vector_bytes,
    wrong_type,
)
from mnemesh.client.connection import (
    Connection,
    Destination,
    Route,
    SubscriptionState,
    UserConnection,
    checked_frame,
)
from mnemesh.client.conversations import (
    BLOCK,
    VISITOR,
    Use,
    acting_user,
    check_missing_user,
    is_without_user,
)
from mnemesh.client.drafts import DraftLike, as_memory_draft
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.invocation import invoke
from mnemesh.client.item_calls import ItemCalls
from mnemesh.client.projects import Project, ProjectAgent, find_or_create, welcome_of
from mnemesh.client.recall_filters import FiltersLike, as_filters
from mnemesh.client.results import (
    Answer,
    Deleted,
    Delivery,
    Forgotten,
    FoundMany,
    ListedPage,
    Remembered,
    Removal,
    StoredConversation,
)
from mnemesh.client.session_calls import SessionCalls
from mnemesh.client.watching import News, result_of, watch_request
from mnemesh.client.wire import messages, values
from mnemesh.client.wire.messages import MessagesRemembered, RememberMessages
from mnemesh.client.wire.readable import RawIds
from mnemesh.client.wire.values import (
    DEFAULT_VISIBILITY,
    HistoryEntry,
    MemoryDraft,
    MemoryRecord,
    Outcome,
    RecallFilters,
)
from mnemesh.generated.operations import Api

if TYPE_CHECKING:
    from mnemesh import types

CONNECT_TIMEOUT_S: Final = 30.0
_GENERAL: Final = values.Users()


@asynccontextmanager
async def open_client(
    address: Addresses | None = None,
    *,
    agent: str | None = None,
    token: str | None = None,
    fingerprint: str | None = None,
    connect_timeout_s: float = CONNECT_TIMEOUT_S,
    require_user: bool = False,
    place: str | Path | None = None,
    patience_s: float | None = None,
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
    `place` and `patience_s` are earlier names of `address` and `connect_timeout_s`.

    Raises InvalidArgument for a wrong address.
    """
    destination = destination_of(
        address, agent, token, fingerprint, connect_timeout_s, place, patience_s, require_user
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
    place: str | Path | None = None,
    patience_s: float | None = None,
    require_user: bool = False,
) -> Destination:
    """Check the arguments of `open_client`. Raises InvalidArgument."""
    if place is not None:
        if address is not None:
            raise InvalidArgument("address and place cannot be combined")
        address = place
    if connect_timeout_s is None:
        connect_timeout_s = CONNECT_TIMEOUT_S
    if patience_s is not None:
        if connect_timeout_s != CONNECT_TIMEOUT_S:
            raise InvalidArgument("connect_timeout_s and patience_s cannot be combined")
        connect_timeout_s = patience_s
    check_number(connect_timeout_s, "connect_timeout_s")
    if not isinstance(fingerprint, str | None):
        raise wrong_type("fingerprint", "a string", fingerprint)
    if not isinstance(require_user, bool):
        raise wrong_type("require_user", "True or False", require_user)
    hello = messages.Hello(messages.VERSION, agent, token or os.environ.get("MNEMESH_TOKEN"))
    checked_frame(hello)
    addresses = resolve_addresses(address, fingerprint)
    return Destination(addresses, hello, connect_timeout_s, require_user=require_user)


class Client(ItemCalls, SessionCalls):
    """The API of a node for one agent. Many tasks of one trio run or event loop can share it."""

    def __init__(
        self,
        connection: Route,
        users: values.Users | None = None,
        agent: ProjectAgent | None = None,
    ) -> None:
        self._shared = connection
        self._users = users
        self._agent = agent
        self._agent_id = None if agent is None else agent.raw_id
        self._connection: Route | UserConnection = connection
        if users is not None or agent is not None:
            self._connection = UserConnection(connection, users, self._agent_id)

    def for_user(self, user_id: str, *, include_general: bool = True) -> Client:
        """A client whose every call acts for one end user, and cannot name another.

        It stores memories for that user, and sees those and, with `include_general`, the global
        ones without a user. It shares this client's connection, so it needs no closing.
        """
        users = self._chosen("read", user_text(user_id), include_general)
        return Client(self._shared, users, self._agent)

    @property
    def user_id(self) -> str | None:
        """The end user to whom `for_user` has bound this client, if any."""
        return None if self._users is None else self._users.user_id

    def _chosen(
        self, use: Use, user_id: str | None, general: bool = True, all_users: bool = False
    ) -> values.Users:
        """The users of a call, from its arguments, this client and the conversation around it."""
        known = self._users or values.Users()
        if user_id is not None:
            user_text(user_id)
        if known.user_id is not None and (all_users or user_id not in (None, known.user_id)):
            raise InvalidArgument("this client is bound to one user, and cannot act for another")
        named = user_id or known.user_id
        acting = acting_user(named, use, all_users=all_users)
        is_general = acting is None and use != "read" and is_without_user()
        return values.Users(acting, general and known.include_general, all_users, is_general)

    def _watching_users(self) -> values.Users | None:
        """The users of a subscription that begins now."""
        route = self._for("read")
        return route.users if isinstance(route, UserConnection) else None

    def _for(
        self,
        use: Use,
        user_id: str | None = None,
        general: bool = True,
        all_users: bool = False,
        *,
        drafts: Sequence[MemoryDraft] = (),
    ) -> Route | UserConnection:
        """The route of a call for its users. `drafts` may each name their own."""
        route = self._connection
        users = self._users
        if user_id is not None or not general or all_users or BLOCK.get() is not None:
            users = self._chosen(use, user_id, general, all_users)
            has_choice = users != _GENERAL
            route = UserConnection(self._shared, users if has_choice else None, self._agent_id)
        is_for_nobody = users is None or users.user_id in (None, VISITOR)
        if is_for_nobody and not (drafts and all(each.user_id for each in drafts)):
            check_missing_user(use, is_required=route.destination.require_user)
        return route

    @property
    def api(self) -> Api:
        """All operations of the node, such as `await client.api.list_agents()`."""
        return Api(partial(invoke, self._connection))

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
        """
        if facts is not None and not isinstance(facts, Mapping):
            raise wrong_type("facts", "a dict", facts)
        if questions := as_tuple(hints, "hints"):
            facts = {**(facts or {}), "hints": questions}
        draft = MemoryDraft(
            content=content,
            project=project,
            type=type,
            tags=as_tuple(tags, "tags"),
            who=who,
            importance=importance,
            pinned=pinned,
            visibility=visibility,
            scope=scope,
            source_type=source_type,
            source_id=source_id,
            idempotency_key=idempotency_key,
            ttl_ms=lifetime_ms(ttl_s),
            created_ms=milliseconds(created_at),
            vector=vector_bytes(vector),
            metadata=json_text(metadata),
            sequence=sequence,
            position=position,
            replaces=id_texts(replaces, "replaces"),
            scrub=scrub,
        )
        facts_text = json_text(facts, "facts")
        reply = await self._for("store", user_id).request(
            lambda number: messages.Remember(number, draft, facts_text),
            messages.Remembered,
        )
        return Remembered(
            reply.memory, reply.deduped, reply.merged, reply.operations, reply.scrubbed
        )

    async def remember_batch(
        self, drafts: Iterable[DraftLike], *, user_id: str | None = None
    ) -> Sequence[Outcome]:
        """Store up to 500 memories in one commit; an invalid one has `fault` set in its outcome.

        Each is a text, a MemoryDraft, or a dict with the arguments of `remember` other than `facts`
        and `hints`. A value of the wrong type raises InvalidArgument, and nothing is stored.
        """
        given = tuple(convert_each(drafts, "drafts", as_memory_draft))
        reply = await self._for("store", user_id, drafts=given).request(
            lambda number: messages.RememberBatch(number, given), messages.BatchRemembered
        )
        return reply.outcomes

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
        given = chat_messages(messages)
        draft = MemoryDraft(
            content="",
            sequence=sequence,
            position=position,
            project=project,
            tags=as_tuple(tags, "tags"),
            visibility=visibility,
            metadata=json_text(metadata),
            ttl_ms=lifetime_ms(ttl_s),
            scrub=scrub,
        )
        reply = await self._for("store", user_id).request(
            lambda number: RememberMessages(number, draft, given),
            MessagesRemembered,
        )
        return StoredConversation(
            reply.sequence,
            reply.next_position,
            RawIds(reply.memories),
            reply.deduped,
            reply.scrubbed,
        )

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
        conditions = as_filters(filters)
        if as_of is not None:
            at = milliseconds(as_of, "as_of", day_at=time.max)
            conditions = msgspec.structs.replace(conditions or RecallFilters(), as_of_ms=at)
        options = limit, fast, superseded, conditions, deadline_ms, reach, around, local_time(now)
        raw = vector_bytes(vector)
        reply = await self._for("read", user_id, include_general, all_users).request(
            lambda number: messages.Recall(number, query, raw, *options, explain),
            messages.Answer,
        )
        found = reply.hits, reply.degraded, reply.weak
        if isinstance(reply, messages.GraphAnswer):
            neighbours = reply.around if isinstance(reply, messages.AroundAnswer) else ()
            signals = reply.signals if isinstance(reply, messages.ExplainedAnswer) else ()
            return Answer(*found, reply.mesh, reply.constraints, reply.claims, neighbours, signals)
        return Answer(*found, reply.mesh if isinstance(reply, messages.MeshAnswer) else None)

    async def get(self, memory_id: MemoryRef, *, user_id: str | None = None) -> MemoryRecord:
        """One memory. Raises Refused with code `not_found`."""
        raw = raw_id(memory_id)
        found = await self._for("read", user_id).request(
            lambda number: messages.Get(number, raw), messages.Found
        )
        return found.memory

    async def get_many(
        self, memory_ids: Iterable[MemoryRef], *, user_id: str | None = None
    ) -> FoundMany:
        """Up to 200 memories by id; those that the agent cannot read are in `missing_ids`."""
        raw = raw_ids(memory_ids, "memory_ids")
        reply = await self._for("read", user_id).request(
            lambda number: messages.GetMany(number, raw), messages.FoundMany
        )
        return FoundMany(reply.memories, RawIds(reply.missing))

    async def list(
        self,
        filters: FiltersLike | None = None,
        *,
        limit: int = 50,
        cursor: str | None = None,
        user_id: str | None = None,
        include_general: bool = True,
        all_users: bool = False,
    ) -> ListedPage:
        """Memories that the agent may read, newest first; a `sequence` or a team's run in order.

        `filters`: as for `recall`. `limit`: 1 to 200. `cursor`: from the previous page.
        """
        conditions = as_filters(filters)
        reply = await self._for("read", user_id, include_general, all_users).request(
            lambda number: messages.List(number, conditions, limit, cursor), messages.Listed
        )
        return ListedPage(reply.memories, reply.cursor)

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
        raw = raw_id(memory_id)
        changes = values.MemoryChanges(
            content=content,
            type=type,
            tags=None if tags is None else as_tuple(tags, "tags"),
            add_tags=as_tuple(add_tags, "add_tags"),
            remove_tags=as_tuple(remove_tags, "remove_tags"),
            importance=importance,
            pinned=pinned,
            visibility=visibility,
            metadata=json_text(metadata),
        )
        found = await self._for("change", user_id).request(
            lambda number: messages.Modify(number, raw, changes, if_version),
            messages.Found,
            is_repeatable=if_version is None,
        )
        return found.memory

    async def delete(
        self,
        *memory_ids: MemoryRef | Iterable[MemoryRef],
        reason: str | None = None,
        user_id: str | None = None,
    ) -> Deleted:
        """Soft-delete memories; `recover` can restore them within `retention.soft_deleted_ttl`.

        Peers delete their copies at once.
        """
        raw = tuple(each for given in memory_ids for each in raw_ids(given, "memory_ids"))
        reply = await self._for("change", user_id).request(
            lambda number: messages.Delete(number, raw, reason), messages.Deleted
        )
        return Deleted(RawIds(reply.deleted), RawIds(reply.already))

    async def recover(self, memory_id: MemoryRef, *, user_id: str | None = None) -> MemoryRecord:
        """Restore a deleted memory and return it."""
        raw = raw_id(memory_id)
        found = await self._for("change", user_id).request(
            lambda number: messages.Recover(number, raw), messages.Found, is_repeatable=False
        )
        return found.memory

    async def forget(
        self,
        *memory_ids: MemoryRef | Iterable[MemoryRef],
        reason: str | None = None,
        user_id: str | None = None,
    ) -> Forgotten:
        """Delete memories permanently, on this node and on every peer."""
        raw = tuple(each for given in memory_ids for each in raw_ids(given, "memory_ids"))
        reply = await self._for("change", user_id).request(
            lambda number: messages.Forget(number, raw, reason), messages.Forgotten
        )
        return Forgotten(RawIds(reply.forgotten), RawIds(reply.already))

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
        `project`, `all_agents`: erase the user for all agents of that project, or of this node.
        `dry_run`: only count what would be erased. `wait=False` returns once the erasure has begun.
        `api.erase_user` has further options.
        """
        return await self.api.erase_user(
            user_text(self._chosen("change", user_id).user_id),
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
        raw = raw_id(memory_id)
        reply = await self._for("read", user_id).request(
            lambda number: messages.History(number, raw), messages.Events
        )
        return reply.events

    async def ping(self) -> float:
        """The round-trip time in seconds."""
        started = perf_counter()
        await self._shared.request(messages.Ping, messages.Pong)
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
        subscription = self._subscribe(
            watch_request(after, credit, about, filters, everything=everything, removals=removals)
        )
        try:
            await subscription.ready()
            yield subscription
        finally:
            subscription.end()

    def _subscribe(self, request: messages.Watch) -> Subscription[Any]:
        connection = self._shared.current()
        state = connection.subscribe(request, self._watching_users(), self._agent_id)
        return Subscription(connection, state)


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
        if state.inbox.has_message:
            await checkpoint()  # so that credit is sent while a consumer works through the queue
        state.inbox.begin_wait()
        while True:
            self._connection.replenish(state)
            if state.inbox.has_message:
                return cast("News", result_of(state.inbox.take()))
            if state.error is not None:
                raise state.error
            await state.changed.wait()
