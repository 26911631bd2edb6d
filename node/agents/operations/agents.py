"""The agents of this node, and their identity files, in which a person describes them."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Annotated, Any, ClassVar, Final, Literal

import msgspec
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import UNSET
from pydantic import Field

from node.access.authority import AUTHENTICATED
from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.agents.directory import MAX_NAME
from node.agents.identity_files import USER_FILE, identity_folder, read_identity
from node.agents.registry import MAX_DESCRIPTION
from node.api.inputs import (
    Flag,
    Input,
    Name,
    NewName,
    NodeName,
    Nothing,
    Timestamp,
    Version,
    described,
)
from node.api.operation import Call, operation, project_label
from node.api.results import JsonObject, Omittable, Result, encode
from node.api.route import MAX_IMPORT, NDJSON, Reply, Route
from node.knowledge.moving import RELATED, leaving_related, take_related
from node.memory import agent_moves as moving
from node.memory import agent_removal as removal
from node.memory.agent_moves import (
    MovingAgent,
    hand_over,
    has_moved_on,
    leaving_memories,
    take_memories,
)
from node.memory.moved_state import leaving_state, take_state
from node.workers.settings import retention_settings
from storage.errors import Conflict
from storage.identity import clock
from storage.identity.keyring import agent_id_of, public_bytes
from storage.model import AgentProfile, ReadPolicy, from_ms, id_text, iso_time, version_text
from storage.rows.local import issued_tokens

GROUPED: Final[Mapping[str, Any]] = {
    "anyOf": [
        {"required": ["policy_group"]},
        {"properties": {"read_policy": {"enum": ["isolated", "shared"]}}},
    ]
}
"""JSON Schema rule: reading the memories of a group of agents requires its name, `policy_group`."""
MAX_MOVED: Final = 1_000
"""Maximum memories of a moving agent per request."""


@dataclass(slots=True, kw_only=True)
class AgentInput(Input):
    """An agent to create or change; fields that are None keep their value.

    An empty `project` takes it out of its project.
    """

    RULES: ClassVar[Mapping[str, Any]] = GROUPED

    name: Annotated[NewName, Field(max_length=MAX_NAME)]
    description: Annotated[str, described(maxLength=MAX_DESCRIPTION)] | None = None
    read_policy: Literal["isolated", "shared", "group"] | None = None
    policy_group: Name | None = None
    project: Annotated[str, Field(max_length=MAX_NAME)] | None = None


@dataclass(slots=True, kw_only=True)
class AgentName(Input):
    """An agent by name or id."""

    name: str


@dataclass(slots=True, kw_only=True)
class ConnectInput(Input):
    """The agent of a connection; None: that of the credential, or the node's own."""

    agent_id: Name | None = None


@dataclass(slots=True, kw_only=True)
class RemovalInput(AgentName):
    """With `purge` the memories of the agent are forgotten, else archived."""

    purge: Flag = False


@dataclass(slots=True, kw_only=True)
class RetireInput(Input):
    """An agent by name or id; without one, that of the credential."""

    agent_id: Name | None = None


@dataclass(slots=True, kw_only=True)
class MoveInput(AgentName):
    """The agent `name`, and the name or id of the node that it moves to."""

    to: NodeName


@dataclass(slots=True, kw_only=True)
class AdoptInput(Input):
    """An agent of another node: its private `key`, and what `move_agent` returned beside it.

    With `memories` the call only stores them; without, it adopts the agent.
    """

    RULES: ClassVar[Mapping[str, Any]] = GROUPED

    key: Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
    name: Annotated[NewName, Field(max_length=MAX_NAME)]
    description: Annotated[str, described(maxLength=MAX_DESCRIPTION)] = ""
    read_policy: Literal["isolated", "shared", "group"] = "isolated"
    policy_group: Name | None = None
    serves_users: bool = False
    project: Annotated[str, Field(max_length=MAX_NAME)] | None = None
    home: NodeName | None = None
    after: Version | None = None  # hybrid logical clock time at which the old home let it go
    written_at: Timestamp = None  # when `move_agent` was last called
    memories: Annotated[list[dict[str, Any]], Field(max_length=MAX_MOVED)] | None = None


class AgentInfo(Result):
    """An agent of this node; `policy_group` is the group of the read policy `group`.

    An agent that `serves_users` refuses a write that has neither a user nor the mark `general`.
    """

    id: str
    name: str
    description: str
    read_policy: str
    policy_group: str | None
    project: str | None
    serves_users: bool
    project_id: str | None


class AgentList(Result):
    """The active agents of this node, and the retired ones if there are any."""

    agents: list[AgentInfo]
    retired: Omittable[list[AgentInfo]] = UNSET


class AgentRemoved(Result):
    """The removed agent, and how many of its memories were archived or forgotten."""

    removed: str
    id: str
    archived: int
    forgotten: int


class AgentRetired(Result):
    """The retired agent, and how many of its memories were forgotten as not shared."""

    retired: str
    id: str
    forgotten: int


class AgentAdopted(Result):
    """Counts of stored and refused memories, and the agent: null until it has moved here."""

    agent: AgentInfo | None
    stored: int = 0
    refused: int = 0


class IdentityFiles(Result):
    """The texts that describe an agent and its user, by file name."""

    files: dict[str, str]


def agent_info(call: Call, agent: AgentProfile) -> AgentInfo:
    return AgentInfo(
        id=id_text(agent.id),
        name=agent.name,
        description=agent.description,
        read_policy=agent.read_policy.value,
        policy_group=agent.policy_group,
        project=project_label(call.services, agent.project_id),
        serves_users=call.services.user_guard.serves_users(agent),
        project_id=None if agent.project_id is None else id_text(agent.project_id),
    )


@operation(
    (Permission.RECALL, Permission.ERASE),
    Route("GET", "/api/agents"),
    reach="within",
    same_for_all_users=True,
)
async def list_agents(call: Call, given: Nothing) -> AgentList:
    """List the agents of this node that the caller may access."""
    bound = call.credential.bound
    accessible = [
        agent
        for agent in sorted(call.services.agents.authors(), key=lambda each: each.name)
        if bound is None or bound.id in (agent.id, agent.project_id)
    ]
    active = [agent_info(call, agent) for agent in accessible if not agent.retired]
    retired = [agent_info(call, agent) for agent in accessible if agent.retired]
    return AgentList(active, retired or UNSET)


@operation(AUTHENTICATED, reach="within", same_for_all_users=True)
async def connect(call: Call, given: ConnectInput) -> AgentProfile:
    """Select the agent of a connection."""
    return call.agent(given.agent_id)


@operation(
    Permission.RECALL, Route("GET", "/api/agents/{name}"), reach="within", same_for_all_users=True
)
async def get_agent(call: Call, given: AgentName) -> AgentInfo:
    """One agent by name or id."""
    return agent_info(call, call.agent(given.name))


@operation(
    Permission.ADMIN, Route("POST", "/api/agents", (200, 201)), rate="agents", idempotent=True
)
async def put_agent(call: Call, given: AgentInput) -> Reply[AgentInfo]:
    """Create an agent, or change the one with that name; a retired one starts again."""
    known = call.services.agents.named(given.name) is not None
    project_id = None if given.project is None else b""
    if given.project:
        project_id = call.project(given.project)
    agent = await call.services.registry.put(
        given.name,
        description=given.description,
        read_policy=ReadPolicy(given.read_policy) if given.read_policy else None,
        policy_group=given.policy_group,
        project_id=project_id,
    )
    return Reply(agent_info(call, agent), status=200 if known else 201)


@operation(Permission.ADMIN, Route("DELETE", "/api/agents/{name}"), rate="agents")
async def remove_agent(call: Call, given: RemovalInput) -> AgentRemoved:
    """Remove an agent: its memories are archived, or with `purge` forgotten."""
    agent = call.services.agents.retired(given.name) or call.agent(given.name)
    if agent is call.services.agents.own:
        raise Conflict("the node's own agent cannot be removed")
    if given.purge:
        call.spend("forceDelete")
    actor = call.credential.actor
    counts = await removal.remove_agent(
        call.services.writing, agent, purge=given.purge, actor=actor
    )
    return AgentRemoved(agent.name, id_text(agent.id), counts.archived, counts.forgotten)


@operation(
    (Permission.ADMIN, Permission.FORGET),
    Route("POST", "/api/agents/retire"),
    rate="agents",
    reach="exact",
    idempotent=True,
)
async def retire_agent(call: Call, given: RetireInput) -> AgentRetired:
    """End an agent: keep the memories that it has shared, and forget its others.

    Its tokens are revoked. A token without the permission `admin` can retire only its own agent.
    """
    services = call.services
    if call.credential.is_admin:
        agent = services.agents.retired(given.agent_id or "") or call.agent(given.agent_id)
    elif call.credential.bound is not None and call.credential.bound.agent_id is not None:
        agent = call.agent(given.agent_id)
    else:
        raise AccessDenied("retiring an agent requires the permission 'admin', or its own token")
    own = services.agents.own
    if own is not None and own.id == agent.id:
        raise Conflict("the node's own agent cannot retire")
    try:
        forgotten = await removal.retire_agent(services.writing, agent, actor=call.credential.actor)
    finally:
        with trio.CancelScope(shield=True):
            now = services.local.wall()
            call.authority.revoke(await services.db.read(issued_tokens.revoked, now))
    return AgentRetired(agent.name, id_text(agent.id), forgotten)


@operation(
    Permission.ADMIN, Route("POST", "/api/agents/{name}/move", answers=(NDJSON,)), rate="admin"
)
async def move_agent(call: Call, given: MoveInput) -> Reply[JsonObject]:
    """Stop being the home of an agent; the answer has its key and memories for the new home."""
    agent = call.services.agents.leaving(given.name) or call.agent(given.name)
    if agent is call.services.agents.own:
        raise Conflict("the node's own agent cannot move")
    context = call.services.writing
    project = call.services.access.current.projects.get(agent.project_id or b"")
    agent = replace(agent, serves_users=call.services.user_guard.serves_users(agent))
    leaving = await hand_over(context, agent, call.member(given.to, project))
    lines = move_lines(
        leaving,
        context.now(),
        leaving_memories(context, agent.id),
        leaving_state(context, agent),
        leaving_related(context, agent),
    )
    return Reply(stream=lines, media_type=NDJSON)


async def move_lines(
    agent: MovingAgent, now: datetime, *parts: AsyncIterator[Sequence[msgspec.Struct]]
) -> AsyncGenerator[bytes]:
    """A moving agent as JSON Lines: the input of `adopt_agent`, its rows, and their count."""
    profile = agent.profile
    first = {
        "key": agent.key.private_bytes_raw().hex(),
        "name": profile.name,
        "description": profile.description,
        "read_policy": profile.read_policy.value,
        "policy_group": profile.policy_group,
        "serves_users": profile.serves_users or None,
        "project": id_text(profile.project_id or b""),
        "home": agent.home.hex(),
        "after": version_text(agent.hlc),
        "written_at": iso_time(now),
    }
    yield encode({name: value for name, value in first.items() if value is not None}) + b"\n"
    count = 0
    for pages in parts:
        async for page in pages:
            yield b"".join(msgspec.json.encode(each) + b"\n" for each in page)
            count += len(page)
    yield encode({"memories": count}) + b"\n"


def _check_age(call: Call, written_at: datetime) -> None:
    """Raise Conflict for a file that may have memories whose tombstones were discarded."""
    settings = retention_settings(call.services.reloader.current)
    kept = timedelta(milliseconds=settings.tombstone_ttl_ms)
    if call.services.local.wall() - written_at > kept:
        raise Conflict(
            f"the file is older than {kept.days} days, which is how long this node keeps its "
            "deletions; run `mnemesh agent move` on the old node again"
        )


@operation(Permission.ADMIN, Route("POST", "/api/agents/adopt", max_body=MAX_IMPORT))
async def adopt_agent(call: Call, given: AdoptInput) -> AgentAdopted:
    """Become the home of an agent that moves here, or whose node is lost."""
    services = call.services
    key = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(given.key))
    agent_id = agent_id_of(public_bytes(key))
    if given.home is not None and call.member(given.home) != services.local.node_id:
        raise Conflict(f"the agent is moving to node {given.home}")
    cards = services.access.current.cards_of(agent_id)  # signed records of its home
    newest = max(cards, key=lambda card: card.hlc, default=None)
    if given.after is not None and newest is not None and newest.hlc > given.after:
        if (agent := services.agents.get(agent_id)) is not None:
            return AgentAdopted(agent_info(call, agent))
        if await has_moved_on(services.index, newest):
            raise Conflict("the agent has since moved again")
    if given.after is not None:
        _check_age(call, given.written_at or from_ms(clock.millis(given.after)))
    if given.memories is not None:
        memories = [line for line in given.memories if "kind" not in line]
        state = [line for line in given.memories if line.get("kind", RELATED) != RELATED]
        related = [line for line in given.memories if line.get("kind") == RELATED]
        stored, refused = await take_memories(services.index, agent_id, memories)
        refused += await take_state(services.index, agent_id, given.name, state)
        refused += await take_related(services.writing, agent_id, related)
        return AgentAdopted(None, stored, refused)
    if given.project is not None:
        project_id = call.project(given.project)
    elif newest is not None:
        project_id = newest.project_id
    else:
        raise Conflict("the agent is not in any of this node's projects; specify the project")
    profile = AgentProfile(
        id=agent_id,
        name=given.name,
        description=given.description,
        read_policy=ReadPolicy(given.read_policy),
        policy_group=given.policy_group,
        project_id=project_id,
        serves_users=given.serves_users,
    )
    adopted = await moving.adopt_agent(services.writing, profile, key, given.after or 0)
    return AgentAdopted(agent_info(call, adopted))


@dataclass(slots=True, kw_only=True)
class IdentityInput(Input):
    """An agent; without one, that of the credential or of the node."""

    agent_id: Name | None = None


@operation(
    Permission.RECALL,
    Route("GET", "/api/identity"),
    reach="within",
    same_for_all_users=True,
    place="active",
)
async def agent_identity(call: Call, given: IdentityInput) -> IdentityFiles:
    """The identity files of an agent and its user; not available to project credentials."""
    agent = call.agent(given.agent_id)
    if agent.confined:  # the credential is limited to one project
        return IdentityFiles({})
    own = call.services.agents.own
    is_own = own is not None and own.id == agent.id
    folder = identity_folder(call.services.workspace, agent, is_own=is_own)
    files = {} if folder is None else await trio.to_thread.run_sync(read_identity, folder)
    if agent.user_id is not None:  # that file is about another person
        return IdentityFiles({name: text for name, text in files.items() if name != USER_FILE})
    return IdentityFiles(dict(files))
