"""Where a user's data is, on this node and its members, and the scope that follows from that.

The agents of a project share their users' ids. Any other two agents or projects are unrelated, and
may use one id for different people.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import msgspec
import trio

from erasure.tombstone import NoSigningKey, fence_key
from erasure.user_holdings import UserHolder, UserHoldings, read_holdings
from node.access.tokens import Permission
from node.api.inputs import Input, UserName
from node.api.operation import Call, operation, project_label
from node.api.results import Result
from node.api.route import Route
from node.api.user_owners import AmbiguousUser, UserOwner
from node.privacy.members import ask_holdings
from node.privacy.operations import reach
from node.privacy.operations.erasures import READERS
from node.privacy.operations.names import agent_name, node_labels
from node.privacy.operations.reach import NodeReached
from node.services import Services
from storage.model import NodeId, ProjectId, Scope, ScopeKind, id_text
from storage.user_scope import user_digest


@dataclass(slots=True, kw_only=True)
class LocateUserInput(Input):
    """A user, by their exact id."""

    user_id: UserName


class UserLocation(Result):
    """The `owners` that have a user's id, and the members that may have more (`unread`).

    `default` is what a call covers that names no scope. If it is null, such a call is refused
    when there are several owners, and covers all agents when there is none.
    """

    owners: list[UserOwner]
    default: UserOwner | None
    unread: list[NodeReached]


class Place(NamedTuple):
    """An agent that has data for the user, and the node on which that is."""

    node_id: NodeId
    holder: UserHolder

    def is_within(self, owner: Scope) -> bool:
        return owner.id in (self.holder.agent_id, self.holder.project_id)


class Places(msgspec.Struct, frozen=True):
    """What the nodes have answered about a user, and why the others have not."""

    services: Services
    answers: dict[NodeId, UserHoldings]
    unread: dict[NodeId, str]
    partly_read: set[NodeId]  # these have users out of sight, at agents that the call may mean

    def __iter__(self) -> Iterator[Place]:
        for node_id, answer in self.answers.items():
            for holder in answer.holders:
                if holder.agent_id or holder.project_id:  # else it is a token of the whole node
                    yield Place(node_id, holder)

    def doubts(self) -> dict[NodeId, str]:
        """The members that may have more than they have named, each with the reason."""
        return dict.fromkeys(self.partly_read, reach.PARTLY_SEEN) | self.unread

    def is_nowhere(self, owner: Scope | None) -> bool:
        """Whether every node has ruled out data for the user, in a scope or for all agents."""
        has_data = any(owner is None or each.is_within(owner) for each in self)
        has_turns = any(each.has_orphan_turns for each in self.answers.values())
        return not (has_data or has_turns or self.doubts())

    def owners(self) -> list[Scope]:
        """The projects that have the id, and the agents that have it outside of a project."""
        found = {_owner_of(each.holder) for each in self}
        return sorted(found, key=lambda each: (each.kind, each.id))

    def unread_projects(self) -> list[Scope]:
        """The projects of the members that have not answered."""
        members = self.services.mesh.members
        known: list[ProjectId] = sorted(self.services.access.current.project_ids)
        return [Scope(ScopeKind.PROJECT, x) for x in known if members.of(x) & self.unread.keys()]

    async def default(self) -> Scope | None:
        """The one project or agent that has the id, else may have it; None for several or none."""
        owners = self.owners()
        if not owners:
            possible = self.unread_projects()
            return possible[0] if len(possible) == 1 else None
        agent = self._only_agent()
        if len(owners) > 1:
            return agent  # its data from before it joined a project is the same person's
        (owner,) = owners
        if agent is None or owner in self.unread_projects():
            return owner
        return owner if await can_erase(self.services, owner) else agent

    async def chosen(self) -> Scope | None:
        """The `default`, where None stands for all agents. Raises AmbiguousUser."""
        default = await self.default()
        if default is None and (owners := self.owners()):
            raise AmbiguousUser([*map(self.describe, owners)])
        return default

    def describe(self, owner: Scope) -> UserOwner:
        places = [each for each in self if each.is_within(owner)]
        nodes = node_labels(self.services, {each.node_id for each in places})
        services = self.services
        owner_id = id_text(owner.id)
        if owner.project_id is not None:
            name = project_label(services, owner.id) or owner_id
            is_unique = len(services.access.current.named(name)) == 1
            return UserOwner("project", owner_id, name, name if is_unique else owner_id, nodes)
        stated = (each.holder.agent_name for each in places)
        name = next(filter(None, stated), None) or agent_name(services, owner.id)
        is_active_here = services.agents.get(owner.id) is not None
        return UserOwner("agent", owner_id, name, name if is_active_here else owner_id, nodes)

    def homes(self, owner: Scope) -> list[NodeId]:
        """The members that have more in a scope than copies of this node's memories."""
        found = {x.node_id for x in self if x.is_within(owner) and not self.is_own(x)}
        return sorted(found - {self.services.local.node_id})

    def has_nothing(self, member: NodeId, owner: Scope | None) -> bool:
        """Whether a member has ruled out more than such copies, in a scope or for all agents."""
        answer = self.answers.get(member)
        if answer is None:
            return False
        is_in_sight = owner is not None and owner.project_id is not None
        if not is_in_sight and (answer.has_unseen_users or answer.has_orphan_turns):
            return False
        return not any(member in self.homes(each) for each in ([owner] if owner else self.owners()))

    def is_own(self, place: Place) -> bool:
        """Whether the data is that of an agent of this node."""
        agent_id = place.holder.agent_id
        return agent_id is not None and self.services.local.keys.has_agent(agent_id)

    def _only_agent(self) -> Scope | None:
        """The agent of this node that has all of the data, if there is one."""
        agents = {each.holder.agent_id for each in self}
        agent_id = agents.pop()
        if agents or agent_id is None or not self.services.local.keys.has_agent(agent_id):
            return None
        return Scope(ScopeKind.AGENT, agent_id)


def _owner_of(holder: UserHolder) -> Scope:
    if holder.project_id is not None:
        return Scope(ScopeKind.PROJECT, holder.project_id)
    assert holder.agent_id is not None
    return Scope(ScopeKind.AGENT, holder.agent_id)


async def can_erase(services: Services, owner: Scope) -> bool:
    """Whether this node has the key that signs an erasure for an agent or project."""
    try:
        await trio.to_thread.run_sync(fence_key, services.local, services.access.current, owner)
    except NoSigningKey:
        return False
    return True


async def find_places(call: Call, user_id: str, owner: Scope | None) -> Places:
    """Ask this node and the members of an owner's projects; without an owner, all members."""
    services = call.services
    digest = user_digest(user_id)
    is_officer = not call.credential.permissions.isdisjoint(READERS)
    seen = call.credential.bound if is_officer else owner
    seen_id = None if seen is None else seen.id
    spooled = await services.store_waiting()
    here = await services.db.read(read_holdings, digest, spooled, owner_id=seen_id)
    places = Places(services, {services.local.node_id: here}, {}, set())
    may_be_unseen = seen is None and (owner is None or services.orders.rights.is_anywhere(owner))
    replies = await ask_holdings(services.mesh, reach.members_of(call, owner), digest, seen_id)
    for node_id, reply in replies.items():
        if isinstance(reply, UserHoldings):
            places.answers[node_id] = reply
            if reply.has_unseen_users and may_be_unseen:
                places.partly_read.add(node_id)
        else:
            places.unread[node_id] = str(reply)
    return places


@operation(
    Permission.ERASE,
    Route("POST", "/api/users/locate"),
    rate="erase",
    reach="exact",
    reads_only=True,
    removes_nothing=True,
)
async def locate_user(call: Call, given: LocateUserInput) -> UserLocation:
    """The projects and agents that have a user's id, on this node and on its members."""
    bound = call.credential.bound
    places = await find_places(call, given.user_id, bound)
    default = bound or await places.default()
    return UserLocation(
        owners=[*map(places.describe, places.owners())],
        default=None if default is None else places.describe(default),
        unread=[reach.outcome(call, node_id, why) for node_id, why in places.doubts().items()],
    )
