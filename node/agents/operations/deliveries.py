"""Why a memory did or did not go to each member of its project, and to each local agent."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from gossip.cores.affinity import Quantised, affinities, quantise_stored
from gossip.cores.profile import Profile
from gossip.cores.traits import Traits
from gossip.gossip_context import GossipContext
from gossip.settings import PPM
from node.access.tokens import Permission
from node.api.inputs import Id, Input
from node.api.operation import Call, operation, project_label
from node.api.results import Result
from node.api.route import Route
from node.memory.delivery.listeners import Listener, Nearest, Source, is_rule, is_wanted
from node.services import Services
from storage.errors import NotFound
from storage.filters import passes
from storage.model import AgentId, Memory, NodeId, ProjectId, Resident, Visibility, id_text, to_ms
from storage.rows.memory import memories
from storage.rows.mesh import deliveries, feeds
from storage.rows.mesh.feeds import FeedId

BINDING: Final = "pinned rules, corrections and shared items go to every member"


@dataclass(slots=True, kw_only=True)
class ExplainInput(Input):
    """A memory on this node."""

    id: Id


class MatchedInterest(Result):
    """The interest that a memory matches best, or misses least."""

    agent: str | None  # null for several subscriptions in one
    # description, shared_memories, private_memories or subscription
    source: str | None


class MemberDelivery(Result):
    """A memory and one member. The numbers compare it with the member's present interests."""

    node_id: str
    name: str | None
    # home, stored, sent, not_shared, other_model, no_interests, below_threshold, offline,
    # outdated, paused or pending
    verdict: str
    reason: str
    similarity: float | None
    threshold: float | None
    interest: MatchedInterest | None = None  # null if the member wants it whatever its subject


class AgentDelivery(Result):
    """A memory and an agent of this node, or one of its active subscriptions."""

    agent: str
    # delivered, cannot_read, filtered_out, below_threshold, no_interests or not_delivered
    verdict: str
    reason: str
    similarity: float | None = None
    threshold: float | None = None
    interest: MatchedInterest | None = None


class DeliveryReport(Result):
    """Where a memory went, as far as this node knows; `not_shared` says why it goes nowhere."""

    id: str
    project: str | None
    not_shared: str | None
    members: list[MemberDelivery]
    only_here: bool = False  # it was written and shared here, and no member has confirmed a copy
    agents: list[AgentDelivery] = msgspec.field(default_factory=list)


class _Match(NamedTuple):
    """A member's nearest interest, with the numbers of a subject."""

    interest: MatchedInterest | None = None
    similarity: float | None = None
    threshold: float | None = None


@operation(Permission.ADMIN, Route("GET", "/api/memory/{id}/deliveries"))
async def explain_delivery(call: Call, given: ExplainInput) -> DeliveryReport:
    """Explain why a memory did or did not go to each member of its project and each agent."""
    db = call.services.db
    mesh = call.services.mesh
    rows = await db.read(memories.by_ids, [given.id])
    if not rows:
        raise NotFound("memory not found")
    (memory,) = rows
    obstacle = _obstacle(memory, mesh)
    project = memory.project_id
    stored = await db.read(memories.with_vectors, [memory.id], mesh.replica.model)
    q = quantise_stored(stored[0].vector) if stored else None
    had = await db.read(feeds.having_had, memory.id)
    agents = [] if q is None else _to_agents(call.services, memory, q, had)
    if project is None:
        return DeliveryReport(id_text(memory.id), None, obstacle, [], agents=agents)
    copies = {one.peer_id: one.state for one in await db.read(deliveries.holders_of, [memory.id])}
    members = [
        _delivery(call.services, memory, project, peer, q, copies.get(peer), obstacle)
        for peer in sorted(mesh.members.of(project))
    ]
    label = project_label(call.services, project)
    only_here = obstacle is None and memory.origin_node == mesh.replica.node.node_id
    only_here &= all(each.verdict != "stored" for each in members)
    return DeliveryReport(id_text(memory.id), label, obstacle, members, only_here, agents)


def _obstacle(memory: Memory, mesh: GossipContext) -> str | None:
    """Why the memory goes to no member."""
    if memory.project_id is None:
        return "it belongs to no project; add its agent with --project and --memory shared"
    if memory.deleted_at is not None:
        return "it is deleted or restricted"
    if memory.superseded_by is not None:
        return "a newer memory supersedes it"
    if memory.expires_at is not None and memory.expires_at <= mesh.replica.node.wall():
        return "it has expired"
    if memory.visibility is not Visibility.GLOBAL:
        return f"its visibility is {memory.visibility.value}"
    if memory.announced_at is None:
        return "its agent does not share memories; see --memory in `mnemesh agent add --help`"
    return None


def _delivery(
    services: Services,
    memory: Memory,
    project: ProjectId,
    peer: NodeId,
    q: Quantised | None,
    copy: str | None,
    obstacle: str | None,
) -> MemberDelivery:
    mesh = services.mesh
    profile = mesh.replica.profiles.get(peer, project)
    record = mesh.links.roster.newest(peer)
    model = profile.model if profile else record.model if record else mesh.replica.model
    match = _Match()
    wants_it = False
    traits = Traits.of_memory(memory)
    if profile is not None and model == mesh.replica.model and q is not None:
        wants_it = profile.wants(q, traits)
        if not profile.takes_any(traits):
            match = _match(services, profile, q, traits)
    channel = mesh.members.channel(peer)
    if peer == memory.origin_node:
        verdict = "home"
        reason = "the memory was written there"
    elif obstacle is not None:
        verdict = "not_shared"
        reason = obstacle
    elif copy == "stored":
        verdict = "stored"
        reason = "it confirmed that it stored a copy"
    elif peer in mesh.links.outdated:
        verdict = "outdated"
        reason = "it runs another version of mnemesh; it fetches what it wants after the upgrade"
    elif model != mesh.replica.model:
        verdict = "other_model"
        reason = f"it embeds with {model}, this node with {mesh.replica.model}"
    elif match.similarity is not None and not wants_it:
        verdict = "below_threshold"
        reason = (
            "the memory is not similar enough to its agents' interests; `recall --reach mesh` "
            "there still finds it, and a watch with --about or --everything gets such memories"
        )
    elif channel is None and not mesh.members.is_expected(peer):
        verdict = "offline"
        reason = "it is not connected; it fetches what it wants when it returns"
    elif not wants_it:
        verdict = "no_interests"
        reason = "it has published no interests; give one of its agents a --description"
        if profile is not None and profile.keeps_all:
            reason = "the memory has a user, so only interests select it, and it has published none"
    elif (
        not mesh.replica.quarantines.may_send_to(project, peer)
        or mesh.members.peers[peer].quarantined
    ):
        verdict = "paused"
        reason = "one of the two is catching up on deletions; see `mnemesh status`"
    elif copy == "possible":
        verdict = "sent"
        reason = "a copy was sent, and it has not confirmed it"
    else:
        verdict = "pending"
        reason = "it wants the memory, and fetches it unless another member has already sent it"
    name = mesh.links.roster.name_of(peer)
    if wants_it and traits.is_binding and verdict in ("stored", "sent", "pending"):
        reason += f"; {BINDING}"
    return MemberDelivery(
        peer.hex(), name, verdict, reason, match.similarity, match.threshold, match.interest
    )


def _match(services: Services, profile: Profile, q: Quantised, traits: Traits) -> _Match:
    """What in a member's profile asks for a memory; else the interest that comes nearest."""

    def named(agent_id: AgentId | None, source: Source | None) -> MatchedInterest:
        name = None if agent_id is None else services.agents.display_name(agent_id)
        return MatchedInterest(name, source)

    margins = [each - profile.tau_ppm for each in affinities(profile.interests, q)]
    subscription = profile.subscription_for(q, traits)
    if subscription is not None and max(margins, default=-1) < 0:
        return _Match(named(subscription.agent_id, "subscription"))
    if not margins:
        return _Match()
    entry = profile.entries[margins.index(max(margins))]
    source: Source | None = None
    if entry.agent_id is not None:
        source = "shared_memories" if entry.memory_id == entry.agent_id else "description"
    threshold_ppm = profile.interest_of(entry).threshold_ppm
    return _Match(named(entry.agent_id, source), *_cosines(threshold_ppm, max(margins)))


def _cosines(threshold_ppm: int, margin_ppm: int) -> tuple[float, float]:
    """The similarity and the threshold."""
    return round((threshold_ppm + margin_ppm) / PPM, 3), round(threshold_ppm / PPM, 3)


def _to_agents(
    services: Services, memory: Memory, q: Quantised, had: set[FeedId]
) -> list[AgentDelivery]:
    """For each colleague of the memory's author on this node, and for their subscriptions."""
    listeners = services.writing.deliveries.listeners
    resident = Resident.of(memory, services.local.node_id)
    readers = listeners.readers(resident, to_ms(services.local.wall()))
    nearest = listeners.nearest(q)
    found = []
    for agent in services.agents.all():
        if agent.id == memory.agent_id or agent.project_id != memory.project_id:
            continue
        own = [each for each in readers if each.agent_id == agent.id]
        if not own:
            reason = "its read policy or the memory's state hides the memory from it"
            found.append(AgentDelivery(agent.name, "cannot_read", reason))
        for listener in own:
            verdict, reason = _verdict(listener, resident, nearest, has_had=listener.feed in had)
            match = _Match()
            if (near := nearest.get(listener.feed)) is not None:
                cosines = _cosines(near.threshold_ppm, near.margin_ppm)
                match = _Match(MatchedInterest(agent.name, near.source), *cosines)
            elif listener.feed != agent.id:
                match = _Match(MatchedInterest(agent.name, "subscription"))
            found.append(
                AgentDelivery(
                    agent.name, verdict, reason, match.similarity, match.threshold, match.interest
                )
            )
    return found


def _verdict(
    listener: Listener, memory: Resident, nearest: Mapping[FeedId, Nearest], *, has_had: bool
) -> tuple[str, str]:
    wants_it = is_wanted(listener, memory, nearest)
    if has_had and is_rule(memory):
        return "delivered", "it is a pinned rule"
    if has_had and wants_it:
        return "delivered", "it matches"
    if has_had:
        return "delivered", "it matched earlier, or corrects a memory that was delivered"
    if wants_it:
        return "not_delivered", "it matches now; it did not then, or the delivery was purged"
    if not passes(memory, listener.filters):
        return "filtered_out", "it does not pass the subscription's filters"
    if not listener.interests:
        return "no_interests", "the agent has shown no interest yet; give it a --description"
    return "below_threshold", "it is not similar enough to any interest"
