"""The other nodes that an officer's step concerns, and which of them it has reached."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec import UNSET, structs
from pydantic import Field

from erasure.requests import requester_of
from node.access.refusals import AccessDenied
from node.api.inputs import Id, Input, NodeName
from node.api.operation import Call
from node.api.results import Omittable, Result
from node.privacy import asks
from node.privacy.members import Officer
from node.privacy.operations.erasures import find_request
from node.privacy.operations.names import node_names
from storage.errors import Conflict, NotFound
from storage.model import MemoryId, NodeId, ProjectId, Scope
from storage.rows.privacy import subject_requests
from storage.rows.privacy.personal_texts import TextFilter

MAX_LISTED: Final = 10_000
"""The most matches of one node in a call."""
NOT_SEARCHED: Final = "the search did not cover it"
PARTLY_SEEN: Final = (
    "it also has users at agents that this node may not see; see erasure.officer_nodes"
)


@dataclass(slots=True, kw_only=True)
class MatchesAt(Input):
    """Memories that a search has found at another node."""

    node_id: NodeName
    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_LISTED)]


class NodeReached(Result):
    """Whether another node has done its part, or else `why` not.

    For a hold or a restriction, `state` is `confirmed`, `waiting` while the step is on its way,
    `partial` if the node may have data that this one has no say over, or `not_allowed`. `changed`
    counts the memories that the node has restricted or lifted, and is 1 if it has a part of a hold.
    """

    node_id: str
    name: str
    reached: bool
    why: Omittable[str] = UNSET
    changed: Omittable[int] = UNSET
    state: Omittable[str] = UNSET


def officer_of(call: Call) -> Officer:
    bound = call.credential.bound
    services = call.services
    requester = requester_of(services.local, call.credential.actor)
    return Officer(services.mesh, requester, bound.project_id if bound else None)


def projects_of(call: Call, owner: Scope | None) -> set[ProjectId]:
    """The projects in which an agent or a project can have data; without an owner, all."""
    rights = call.services.orders.rights
    return rights.projects_of(None if rights.is_anywhere(owner) else owner)


def members_of(call: Call, owner: Scope | None) -> list[NodeId]:
    """The other nodes of those projects."""
    members = call.services.mesh.members
    return sorted({one for project in projects_of(call, owner) for one in members.of(project)})


def homes_of(call: Call, owner: Scope | None) -> list[NodeId]:
    """The other nodes that can have more than copies; none for an agent of this node."""
    is_own = owner is not None and call.services.local.keys.has_agent(owner.id)
    return [] if is_own else members_of(call, owner)


def listed_by_node(call: Call, elsewhere: Iterable[MatchesAt]) -> dict[NodeId, set[MemoryId]]:
    """Raises NotFound for a node that is no member."""
    members = members_of(call, call.credential.bound)
    listed: dict[NodeId, set[MemoryId]] = {}
    for each in elsewhere:
        node_id = call.member(each.node_id)
        if node_id not in members:
            raise NotFound(f"node {node_id.hex()} not found")
        listed.setdefault(node_id, set()).update(each.memories)
    return listed


def in_parts(text_filter: TextFilter) -> Iterator[TextFilter]:
    """One for each ask, since an ask has room for only so many ids."""
    if text_filter.ids is None:
        yield text_filter
        return
    for start in range(0, len(text_filter.ids), asks.MAX_IDS):
        yield structs.replace(text_filter, ids=text_filter.ids[start : start + asks.MAX_IDS])


def outcome(call: Call, node_id: NodeId, why_not: str | None = None) -> NodeReached:
    name = node_names(call.services).get(node_id.hex(), node_id.hex()[:8])
    why = UNSET if why_not is None else why_not
    return NodeReached(node_id.hex(), name, why_not is None, why)


async def check_request(call: Call, number: int | None) -> None:
    """Raise unless a step may belong to this request of the register."""
    if number is None:
        return
    if call.credential.bound is not None:
        raise AccessDenied("the request register requires a credential with scope 'all'")
    if (await call.services.db.read(find_request, number)).decision == "refused":
        raise Conflict(f"request {number} was refused")


async def note_step(
    call: Call,
    number: int | None,
    kind: str,
    text_filter: TextFilter,
    nodes: Sequence[NodeReached],
    *,
    is_empty: bool = False,
) -> None:
    """Record in the request which nodes a step has missed, until a repeat reaches them.

    `is_empty`: it has found nothing, so a step for another user id can make up for it too.
    """
    if number is None:
        return
    is_search = text_filter.user_id is None
    step = step_of(call, kind, text_filter)
    if is_empty and not is_search:
        step = step._replace(person=subject_requests.NOBODY)
    missed = {bytes.fromhex(each.node_id) for each in nodes if not each.reached}
    asked = members_of(call, None) if is_search else [bytes.fromhex(one.node_id) for one in nodes]
    reached = {*asked} - missed
    await call.services.db.transact(
        subject_requests.note_step, number, step, reached=reached, missed=missed
    )
    if not is_empty:
        await call.services.db.transact(subject_requests.note_kind, number, subject_requests.FOUND)


def step_of(call: Call, kind: str, text_filter: TextFilter) -> subject_requests.Step:
    """How the register names a step for a user, or for the matches of a search."""
    person = subject_requests.MATCHES
    if text_filter.user_id is not None:
        person = _short_hash(call, f"user {text_filter.user_id}")
    owner = None if text_filter.owner is None else text_filter.owner.id.hex()[:8]
    return subject_requests.Step(kind, person, owner)


def _short_hash(call: Call, text: str) -> str:
    """Tells the steps for a person's several user ids apart, without naming one."""
    return requester_of(call.services.local, text).hex()[:4]
