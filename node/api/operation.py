"""How an API operation is declared, and the context of one call over any transport."""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from difflib import get_close_matches
from functools import lru_cache
from itertools import islice
from types import FunctionType, MappingProxyType
from typing import (
    Any,
    Final,
    Literal,
    TypeAlias,
    TypedDict,
    TypeVar,
    Unpack,
    get_args,
    get_origin,
    get_type_hints,
    overload,
)

import msgspec
import trio
from prometheus_client import Counter, Histogram

from gossip.drivers.members.roster_exchange import own_name
from mnemesh.client.conversations import VISITOR
from node.access.authority import (
    AUTHENTICATED,
    OPEN,
    AccessTarget,
    Authority,
    Credential,
    Need,
    Reach,
    authorize,
)
from node.access.refusals import AccessDenied
from node.access.tokens import ROLES, Permission
from node.agents.node_names import find_node
from node.agents.user_guard import UserRequired
from node.api.inputs import Input
from node.api.route import Reply, Route
from node.memory.writing.queued_writes import check_not_erased
from node.process.barrier import Barrier
from node.process.roles import Role
from node.services import Services
from storage.errors import (
    Conflict,
    InvalidInput,
    MnemeshError,
    NotActive,
    NotFound,
    NotHome,
    ScopeErased,
    Tombstoned,
    Unavailable,
)
from storage.foreground import ANSWER_S, RECALL_S
from storage.identity.access_list import ProjectAccess
from storage.model import AgentId, AgentProfile, Hlc, NodeId, ProjectId, find_id, id_text, name_key
from storage.postgres.database_errors import CommitUnknown
from storage.postgres.pool import CALLER
from storage.users import GENERAL, UserId, UserView, check_user_id

I = TypeVar("I")  # noqa: E741 - input
R = TypeVar("R")


MAX_COMPARED: Final = 1_000
"""Maximum names compared for "did you mean" suggestions."""
PRIORITY: Final = "recall"
"""The operation for which background work pauses."""
NO_HEADERS: Final[Mapping[str, str]] = MappingProxyType({})

Placement = Literal["reader", "active", "by_reach", "by_refresh"]
"""Who answers a request that arrives at a reader. With `by_reach` the reader does unless other
nodes are asked, and with `by_refresh` unless the call restarts the lifetimes of items."""
Handler: TypeAlias = Callable[["Call", I], Awaitable[R]]
View: TypeAlias = Callable[["Call", I, R], object]


class Operation[I, R](msgspec.Struct, frozen=True):
    """Everything that transports and clients need to know about an operation; see `operation`.

    The summary is the first line of the handler's docstring. The result type is the return
    annotation of `view`, or without one that of the handler.
    """

    name: str
    """Its `operationId`, its name in `Invoke` messages, and the name of the clients' method."""
    need: Need
    """The access that a caller must have: none, any credential, or a permission."""
    input_type: type[I]
    """The class of its input; `inputs.adapter` validates and describes it."""
    handler: Handler[I, R]
    """Runs in trio, after `Call.admit`. Calling it directly skips the checks of `admit`."""
    route: Route | None = None
    """None for an operation that is part of one transport's own protocol."""
    view: View[I, R] | None = None
    """Turns what the handler returns into the public result. Operations have one if MCP or
    A2A shows the handler's objects in its own way."""
    rate: str | None = None
    """The key of `auth.rate_limits` that every call counts against."""
    counted: bool = False
    """Whether `mnemesh_memory_operations_total` counts its calls."""
    reach: Reach = "node"
    """Whether a credential bound to one agent or project may call it: `within` for anything that
    belongs to that agent or project, `exact` only for the agent or project itself."""
    immediate: bool = False
    """Whether the handler never awaits anything, so that it may also run on the asyncio loop."""
    about: str | None = None
    """The summary of an alias."""
    same_for_all_users: bool = False
    """Whether it touches no user's data, and a token that is bound to a user may call it."""
    reads_only: bool = False
    """Whether it changes nothing. Clients may then send it again, as they may any GET, and the
    agent port runs a lone request without starting a task."""
    idempotent: bool = False
    """Whether a second run succeeds and leaves the same data, so that clients may send it again."""
    idempotent_with: tuple[str, ...] = ()
    """Fields of the input of which one must be given for `idempotent` to hold."""
    idempotent_without: str | None = None
    """A field of the input that must be absent for `idempotent` to hold."""
    removes_nothing: bool = False
    """Whether it never takes away a text or a right, so that its reply need not await readers."""
    about_process: bool = False
    """Whether it concerns the process that is called, so that standbys and readers run it too."""
    place: Placement | None = None
    """None means a reader for a GET that needs only `recall`, and otherwise the active node."""
    reads_spool: bool = False
    """Whether it first stores what hooks have left in the spool."""
    degrades_if_halted: bool = False
    """Whether its handler gives an empty answer on a halted node, so that an agent can go on."""

    def alias(self, name: str, route: Route, about: str) -> Operation[I, R]:
        """The same operation at a second route."""
        return msgspec.structs.replace(self, name=name, route=route, about=about)

    @property
    def summary(self) -> str:
        return (self.about or self.handler.__doc__ or "").strip().splitlines()[0].rstrip(".")

    @property
    def knows_users(self) -> bool:
        """Whether it can be called for a user: its input has a `user_id`, or it needs none."""
        return self.same_for_all_users or self.need == OPEN or hasattr(self.input_type, "user_id")

    @property
    def admits_recall(self) -> bool:
        """Whether the permission `recall` is enough to call it."""
        return Permission.RECALL in (self.need if isinstance(self.need, tuple) else (self.need,))

    @property
    def serves_user(self) -> bool:
        """Whether an agent calls it for its user, as opposed to an officer or a dry run."""
        is_of_import = self.need == Permission.REMEMBER or self.name == "list_imported"
        is_dry_run = self.reads_only and is_of_import
        return self.need in _OF_AGENTS and not is_dry_run

    @property
    def runs_on_reader(self) -> bool:
        """False for what a reader must never run itself, however the request has got there."""
        return self.need in _ON_READER or self.about_process or self.admits_recall

    @property
    def explains_halt(self) -> bool:
        """Whether a node that serves no data runs it, since it says why."""
        return self.about_process or self.degrades_if_halted

    @property
    def may_remove(self) -> bool:
        """Whether it may take away a text or a right; assumed unless it only reads or adds."""
        is_read = self.need in (OPEN, AUTHENTICATED, Permission.RECALL)
        return not (is_read or self.is_get or self.removes_nothing)

    @property
    def is_get(self) -> bool:
        return self.route is not None and self.route.method == "GET"

    @property
    def placement(self) -> Placement:
        """`place`, or its default."""
        is_plain_read = self.is_get and self.admits_recall
        return self.place or ("reader" if is_plain_read else "active")

    @property
    def result_type(self) -> Any:
        """A Result class or a union of them; `bytes` for a result that is not JSON."""
        kind = get_type_hints(self.view or self.handler)["return"]
        return get_args(kind)[0] if get_origin(kind) is Reply else kind


class Options(TypedDict, total=False):
    """The keywords of `operation`. Each is described at the field of `Operation` that it sets."""

    rate: str
    counted: bool
    reach: Reach
    immediate: bool
    same_for_all_users: bool
    reads_only: bool
    idempotent: bool
    idempotent_with: tuple[str, ...]
    idempotent_without: str
    removes_nothing: bool
    about_process: bool
    place: Placement
    reads_spool: bool
    degrades_if_halted: bool


# The overloads check a view against its handler: no view, one for any input, one for its input.
@overload
def operation[I, R](
    need: Need, route: Route | None = None, **options: Unpack[Options]
) -> Callable[[Handler[I, R]], Operation[I, R]]: ...
@overload
def operation[R](
    need: Need, route: Route, *, view: View[Input, R], **options: Unpack[Options]
) -> Callable[[Handler[I, R]], Operation[I, R]]: ...
@overload
def operation[I, R](
    need: Need, route: Route, *, view: View[I, R], **options: Unpack[Options]
) -> Callable[[Handler[I, R]], Operation[I, R]]: ...
def operation(
    need: Need,
    route: Route | None = None,
    *,
    view: View[Any, Any] | None = None,
    **options: Unpack[Options],
) -> Callable[[Handler[Any, Any]], Operation[Any, Any]]:
    """Replace a handler by the `Operation` with its name and the input type of its annotation.

    A trailing underscore, as in `list_`, is not part of the name. Raises TypeError.
    """

    def declare(handler: Any) -> Operation[Any, Any]:
        name = handler.__name__
        if name in handler.__globals__:
            raise TypeError(f"operation {name}: {handler.__module__} already has that name")
        return Operation(
            name.removesuffix("_"), need, _input_type(handler), handler, route, view, **options
        )

    return declare


def _input_type(handler: FunctionType) -> type[Input]:
    """The class in the annotation of a handler's second parameter. Raises TypeError."""
    parameters = handler.__code__.co_varnames[: handler.__code__.co_argcount]
    found = handler.__annotations__.get(parameters[1]) if len(parameters) == 2 else None
    if isinstance(found, str):  # `get_type_hints` would evaluate all annotations at each start
        found = handler.__globals__.get(found)
    if not (isinstance(found, type) and issubclass(found, Input)):
        raise TypeError(
            f"operation {handler.__name__}: the parameters must be `call: Call, given: X`, "
            "where X is the name of a subclass of Input that is defined or imported above"
        )
    return found


_ON_READER: Final = (OPEN, AUTHENTICATED, Permission.RECALL, Permission.DIAGNOSTICS)
_WRITING: Final = (Permission.REMEMBER, Permission.MODIFY)
_OF_AGENTS: Final = ROLES["agent"]
_WITHOUT_DATABASE: Final = (OPEN, Permission.DIAGNOSTICS)


class Call(msgspec.Struct, frozen=True):
    """One call of an operation: its caller and the services of the node.

    Handlers look agents and projects up with `agent`, `writer`, `viewer` and `project` only, which
    check that the caller may access them. The profile that they return carries the call's end user,
    and every read and write of memories goes through a profile, so handlers need not check users.
    """

    services: Services
    authority: Authority
    credential: Credential
    operation: Operation[Any, Any]
    connection_agent: AgentProfile | MnemeshError | None = None
    """The agent of the connection, for inputs that name none, or why the connection has none."""
    headers: Mapping[str, str] = NO_HEADERS
    """Those of the HTTP request, for conditional requests and content negotiation."""
    chosen: UserView = GENERAL
    """Whose memories the caller asked for; see `users`."""
    seen: Hlc | None = None
    """The node's time that the caller saw before it first sent this call; see `late_writes`."""
    is_general: bool = False
    """Whether the transport says that the call has no user on purpose; see `writer`."""
    run_began_at: datetime | None = None
    """For a write in a framework's run, when that began. An erasure since then wins."""

    @property
    def users(self) -> UserView:
        """Whose memories the call sees: the token's user, if it has one, else `chosen`."""
        bound = self.credential.user_id
        return self.chosen if bound is None else UserView(bound, self.chosen.general)

    @property
    def user_id(self) -> UserId | None:
        """The end user that the call acts for."""
        return self.users.user_id

    def for_user(
        self, user_id: UserId | None, *, general: bool = True, all_users: bool = False
    ) -> Call:
        """The call for an end user; None keeps its user. Once it has one, that cannot change.

        Raises InvalidInput, AccessDenied.
        """
        if user_id is None and general and not all_users:
            return self
        known = self.users
        if user_id is not None:
            check_user_id(user_id)
        if known.user_id is not None and (all_users or user_id not in (None, known.user_id)):
            raise AccessDenied("the call is bound to one user, and cannot act for another")
        view = UserView(
            user_id or known.user_id, general and known.general, all_users or known.all_users
        )
        if view.all_users and view.user_id is not None:
            raise InvalidInput("user_id and all_users cannot be combined")
        if view.all_users and Permission.ALL_USERS not in self.credential.permissions:
            raise AccessDenied("all_users needs an admin token, or one issued with all_users")
        if not (view.general or view.all_users or view.user_id):
            raise InvalidInput("include_general can be false only with a user_id or all_users")
        return msgspec.structs.replace(self, chosen=view)

    def for_input(self, given: object) -> Call:
        """The call for the users that an input names."""
        if self.chosen != GENERAL:  # by the transport
            if not self.operation.knows_users:
                raise InvalidInput(f"{self.operation.name} cannot be called for a user")
            if self.chosen.all_users and not hasattr(given, "all_users"):
                raise InvalidInput(f"{self.operation.name} cannot be called for all users")
        user_id = getattr(given, "user_id", None)
        if user_id is not None and getattr(given, "general", False):
            raise InvalidInput("user_id and general cannot be combined")
        return self.for_user(
            user_id,
            general=getattr(given, "include_general", True),
            all_users=getattr(given, "all_users", False),
        )

    def admit(self, calls: int = 1, size: int = 0) -> None:
        """Check access and rate limit, before the input is read.

        `size` is the size of the requests in bytes, if known. Raises Unavailable while the node is
        not ready, AccessDenied, TooManyRequests.
        """
        if self.operation.need != OPEN:  # a health probe must not keep an idle node awake
            self.services.db.activity.stir()
        lifecycle = self.services.lifecycle
        explains_halt = lifecycle.is_halted and self.operation.explains_halt
        if self.operation.need != OPEN and lifecycle.not_ready is not None and not explains_halt:
            if lifecycle.role is not Role.STANDBY:
                raise Unavailable(lifecycle.not_ready)
            if not self.operation.about_process:
                raise NotActive("this process is a standby; send the request to the active node")
        self.check_lease()
        authorize(self.credential, self.operation)
        if self.services.lifecycle.role is Role.READER and not self.operation.runs_on_reader:
            raise NotActive("this process is a reader; send the request to the active node")
        if self.operation.rate is not None:
            self.spend(self.operation.rate, calls, size)

    def check_lease(self) -> None:
        """Raise Unavailable without the database lock; diagnostics go on, since they show why."""
        if self.services.db.is_locked_out and self.operation.need not in _WITHOUT_DATABASE:
            raise Unavailable("the node has lost its database and serves nothing until it is back")

    async def run(self, given: Any) -> Any:
        """Run the handler and count the call. Raises what the handler raises."""
        self.set_database_caller()
        if not self.operation.counted:
            return await self._handle(given)
        with count_call(self.services, self.operation.name):
            return await self._handle(given)

    async def _handle(self, given: Any) -> Any:
        if since := getattr(given, "unless_erased_since", None) or self.run_began_at:
            writer = self.for_input(given).agent(getattr(given, "agent_id", None))
            await check_not_erased(self.services.writing, writer.owner, since)
        barrier = self.services.readers.barrier
        if barrier is not None and self.operation.may_remove:
            return await self._handle_removal(barrier, given)
        result = await self.operation.handler(self.for_input(given), given)
        await self.services.user_guard.save()
        if self.operation.need == Permission.RECALL:  # the lock may have been lost meanwhile
            self.check_lease()
        return result

    async def _handle_removal(self, barrier: Barrier, given: Any) -> Any:
        """Reply only when no reader can return what was removed, by this call or an earlier try."""
        try:
            result = await self.operation.handler(self.for_input(given), given)
        except (NotFound, Conflict, ScopeErased, Tombstoned):
            await barrier.wait()
            raise
        await self.services.user_guard.save()
        try:
            await barrier.wait()
        except Unavailable as error:
            raise CommitUnknown from error
        return result

    async def reply(self, given: Any) -> Reply[Any]:
        """Run the operation and return its public result."""
        operation = self.operation
        result = await self.run(given)
        if operation.view is not None:
            result = operation.view(self.for_input(given), given, result)
        if isinstance(result, Reply):
            return result
        return Reply(result, 200 if operation.route is None else operation.route.statuses[0])

    def agent(self, name: str | None) -> AgentProfile:
        """The agent of the request: `name`, else the agent of the connection or of the credential.

        For admins without any of these it is the node's own agent, named in the configuration.

        Raises AccessDenied, InvalidInput when there is none, NotFound, ScopeErased.
        """
        found = self._viewer(name)
        if self.services.agents.get(found.id) is None:
            raise self.services.agents.missing(found.name)
        return found

    def writer(self, name: str | None, *, general: bool) -> AgentProfile:
        """As `agent`, for a call that stores the caller's text; `general` is that of its input.

        Raises UserRequired too.
        """
        agent = self.agent(name)
        if not (general or self.is_general):
            self.services.user_guard.check_write(agent)
        return agent

    def viewer(self, name: str | None) -> AgentProfile:
        """As `agent`, for reads: also takes an unknown UUID, which sees only its own memories.

        The name of another node's agent stands for its UUID, unless this node has known the name.
        """
        if name is not None and self.services.agents.is_unknown_name(name):
            remote = self.remote_agent(name)
            name = name if remote is None else id_text(remote)
        return self._viewer(name)

    def _viewer(self, name: str | None) -> AgentProfile:
        if name is None:
            if isinstance(self.connection_agent, MnemeshError):
                raise self.connection_agent
            if self.connection_agent is not None:
                return self._with_users(self.connection_agent)
            own_id = None if self.credential.bound is None else self.credential.bound.agent_id
            if own_id is not None:
                own = self.services.agents.get(own_id)
                return self._with_users(own or AgentProfile(id=own_id, name=id_text(own_id)))
            if not self.credential.is_admin:
                raise InvalidInput("agent_id is required")
            name = self.services.reloader.current.agent.name
        agents = self.services.agents
        try:
            found = agents.viewer_named(name)
        except NotHome:  # the agent is hosted by another node
            authorize(self.credential, self.operation, AccessTarget())
            raise
        found = self._admitted(found)
        if agents.get(found.id) is None and find_id(name) is None:
            error = agents.missing(name)
            names = (agent.name for agent in agents.all())
            raise self._with_similar(error, name, names) if type(error) is NotFound else error
        return found

    def set_database_caller(self) -> None:
        """Attribute the reads of this task to the token, which gets a share of the connections."""
        CALLER.set(None if self.credential.claims is None else self.credential.actor)

    def current(self, agent_id: AgentId) -> AgentProfile:
        """An agent's current profile (settings), for connections and long calls like subscriptions.

        Raises Unauthenticated when the credential is no longer valid, AccessDenied when it no
        longer covers the agent, NotFound when the agent is gone.
        """
        self.authority.check(self.credential)
        agent = self.services.agents.get(agent_id)
        if agent is None:
            raise NotFound("the agent no longer exists")
        return self._admitted(agent)

    def _admitted(self, agent: AgentProfile) -> AgentProfile:
        """The agent's profile, limited to the call's users and to the credential's project."""
        authorize(self.credential, self.operation, AccessTarget(agent.id, agent.project_id))
        agent = self._with_users(agent)
        bound = self.credential.bound
        if bound is None or bound.project_id is None:
            return agent
        return replace(agent, confined=True)

    def _with_users(self, agent: AgentProfile) -> AgentProfile:
        users = self.users
        if users.user_id == VISITOR and self.operation.need in _WRITING:
            raise UserRequired("a visitor stores nothing; name the user of this write")
        is_first = users.user_id not in (None, VISITOR) and not agent.serves_users
        if is_first and self.operation.serves_user and self.services.agents.get(agent.id):
            self.services.user_guard.note(agent.id)
        return agent if agent.users == users else replace(agent, users=users)

    def named_agent(self, name: str, field_name: str, reader: AgentProfile) -> AgentId:
        """The id of any agent by its name or by its UUID, for the filters of `reader`.

        An agent of this node comes first, unless only its namesake belongs to the reader's project.
        Raises AccessDenied, InvalidInput for several, and NotFound that names the field.
        """
        agents = self.services.agents
        local = agents.find(name) or agents.retired(name)
        agent_id = find_id(name)
        if agent_id is None and reader.project_id and not self._is_colleague(local, reader):
            agent_id = self.remote_agent(name, reader.project_id)
        if local is not None and agent_id in (None, local.id):
            authorize(self.credential, self.operation, AccessTarget(local.id, local.project_id))
            return local.id
        agent_id = agent_id or self.remote_agent(name)
        if agent_id is None:
            authorize(self.credential, self.operation, AccessTarget())
            missing = NotFound(f"{field_name} not found: neither a known name nor an id")
            names = (each.name for each in agents.all())
            raise self._with_similar(missing, name, names)
        projects = self.services.access.current.projects.values()
        # `cards` has the signed public key of each agent of a project.
        joined = next((each.project_id for each in projects if agent_id in each.cards), None)
        authorize(self.credential, self.operation, AccessTarget(agent_id, joined))
        return agent_id

    def _is_colleague(self, agent: AgentProfile | None, reader: AgentProfile) -> bool:
        """Whether an agent is in the reader's project, or has been."""
        if agent is None:
            return False
        cards = self.services.access.current.cards_of(agent.id)
        return reader.project_id in (agent.project_id, *(card.project_id for card in cards))

    def remote_agent(self, name: str, within: ProjectId | None = None) -> AgentId | None:
        """The agent of another node that is called `ann` or `ann on laptop`; the caller authorizes.

        It is looked for in the credential's project, else in `within`, else in all projects.
        Raises AccessDenied, and InvalidInput with the candidates if there are several.
        """
        agents = self.services.agents
        bound = self.credential.bound
        if bound is not None and bound.project_id is not None:
            within = bound.project_id
        found = agents.elsewhere(name, within)
        if len(found) > 1:
            authorize(self.credential, self.operation, AccessTarget(None, within))
            listed = ", ".join(sorted(f"{agents.author(each)} ({id_text(each)})" for each in found))
            raise InvalidInput(f"{name} matches several agents; use one of these: {listed}")
        return next(iter(found), None)

    def member(self, name: str, project: ProjectAccess | None = None) -> NodeId:
        """A node by name, id or start of an id; the caller checks what a whole id may stand for.

        A name is looked for in `project`, else among the members that the credential may know of.
        Raises as `find_node`.
        """
        services = self.services
        own = services.local.node_id
        if project is not None:
            nodes = {*project.nodes, *project.kept}
        elif self.credential.bound is None:
            nodes = {own, *services.access.current.nodes()}
        else:
            bound_to = services.access.current.projects.get(self.credential.bound.id)
            nodes = {own} if bound_to is None else {*bound_to.nodes}
        names = {each: services.mesh.links.roster.name_of(each) for each in nodes}
        return find_node(name, names | {own: own_name(services.mesh.replica)})

    def find_project(self, name: str) -> ProjectAccess | None:
        """The project with a name or id; the caller authorizes.

        Of several with that name, a bound credential gets its own. Raises Conflict for any other.
        """
        access = self.services.access.current
        bound = self.credential.bound
        found = access.named(name)
        if len(found) < 2 or bound is None:
            return access.find(name)
        agent = self.services.agents.get(bound.id)
        own = bound.project_id if agent is None else agent.project_id
        # If none is its own, any of them leads to the refusal, which reveals no id.
        return next((each for each in found if each.project_id == own), found[0])

    def project(self, name: str, agent: AgentProfile | None = None) -> ProjectId:
        """The project with a name or id; `agent` is the one that acts in it.

        Raises AccessDenied, NotFound, and Conflict for the name of several.
        """
        found = self.find_project(name)
        if found is None:
            authorize(self.credential, self.operation, AccessTarget())
            projects = self.services.access.current.projects.values()
            names = (each.name for each in projects)
            raise self._with_similar(NotFound("project not found"), name, names)
        is_own = agent is not None and agent.project_id == found.project_id
        target = AccessTarget(agent.id if agent and is_own else None, found.project_id)
        authorize(self.credential, self.operation, target)
        return found.project_id

    def _with_similar(self, error: NotFound, name: str, names: Iterable[str]) -> NotFound:
        """The error with similar names suggested, if the credential may access all of them."""
        if self.credential.bound is not None:
            return error
        known = {name_key(each): each for each in islice(names, MAX_COMPARED)}
        near = get_close_matches(name_key(name), known)
        if not near:
            return error
        return NotFound(f"{error}; similar: {', '.join(map(known.__getitem__, near))}")

    def spend(self, limit: str, calls: int = 1, size: int = 0) -> None:
        """Count calls and bytes against a key of `auth.rate_limits`. Raises TooManyRequests."""
        agent = self.connection_agent
        agent_id = agent.id if isinstance(agent, AgentProfile) else None
        self.authority.spend(self.credential, limit, agent_id, calls, size)


def project_label(services: Services, project_id: ProjectId | None) -> str | None:
    """The name of a project on this node, or the UUID of an unknown one; see `Call.project`."""
    if project_id is None:
        return None
    project = services.access.current.projects.get(project_id)
    return project.name if project else id_text(project_id)


@contextmanager
def count_call(services: Services, operation: str) -> Iterator[None]:
    """Record the duration and result of the call that runs in the `with` block."""
    started = time.perf_counter()
    if operation == PRIORITY:
        services.local.foreground.until = started + RECALL_S  # background work pauses until then
    error: BaseException | None = None
    try:
        yield
    except BaseException as raised:
        error = raised
        raise
    finally:
        count_calls(services, operation, [error], time.perf_counter() - started)
        if operation == PRIORITY:
            services.local.foreground.until += ANSWER_S


def count_calls(
    services: Services, operation: str, errors: Iterable[BaseException | None], seconds: float
) -> None:
    """Count a batch of calls that took `seconds`; `errors` has one entry each, None for success."""
    if operation == PRIORITY:
        services.local.foreground.until = time.perf_counter()
    metrics = services.metrics.memory
    services.call_clock.add(operation, seconds)
    results = [*map(_result, errors)]
    for result in {*results}:
        _series(metrics.operations_total, operation, result).inc(results.count(result))
    observe(_series(metrics.seconds, operation), seconds, len(results))


@lru_cache(maxsize=256)
def _series(metric: Counter | Histogram, *labels: str) -> Any:
    """The library checks the labels and takes a lock for each look-up."""
    return metric.labels(*labels)


def observe(histogram: Histogram, amount: float, count: int) -> None:
    """Observe the same amount `count` times in one step; the library takes 2 us for each."""
    histogram._sum.inc(amount * count)
    histogram._buckets[bisect_left(histogram._upper_bounds, amount)].inc(count)


def _result(error: BaseException | None) -> str:
    if error is None:
        return "ok"
    if isinstance(error, MnemeshError):
        return error.code
    return "cancelled" if isinstance(error, trio.Cancelled) else "failed"
