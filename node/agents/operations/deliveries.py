"""Why a memory did or did not go to each member of its project."""

from __future__ import annotations

from dataclasses import dataclass

from gossip.cores.affinity import Quantised, quantise_wire
from gossip.drivers.copies.diff_signing import WIRE_DTYPE
from gossip.gossip_context import GossipContext
from gossip.settings import PPM
from gossip.wire.hello import KNOWS_USERS
from node.access.tokens import Permission
from node.api.inputs import Id, Input
from node.api.operation import Call, operation, project_label
from node.api.results import Result
from node.api.route import Route
from storage.errors import NotFound
from storage.model import Memory, NodeId, ProjectId, Visibility, id_text
from storage.rows.memory import memories
from storage.rows.mesh import deliveries


@dataclass(slots=True, kw_only=True)
class ExplainInput(Input):
    """A memory on this node."""

    id: Id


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


class DeliveryReport(Result):
    """Where a memory went, as far as this node knows; `not_shared` says why it goes nowhere."""

    id: str
    project: str | None
    not_shared: str | None
    members: list[MemberDelivery]
    only_here: bool = False  # it was written and shared here, and no member has confirmed a copy


@operation(Permission.ADMIN, Route("GET", "/api/memory/{id}/deliveries"))
async def explain_delivery(call: Call, given: ExplainInput) -> DeliveryReport:
    """Explain why a memory did or did not go to each member of its project."""
    db = call.services.db
    mesh = call.services.mesh
    rows = await db.read(memories.by_ids, [given.id])
    if not rows:
        raise NotFound("memory not found")
    (memory,) = rows
    obstacle = _obstacle(memory, mesh)
    project = memory.project_id
    if project is None:
        return DeliveryReport(id_text(memory.id), None, obstacle, [])
    stored = await db.read(memories.with_vectors, [memory.id], mesh.replica.model)
    q = quantise_wire(stored[0].vector.astype(WIRE_DTYPE).tobytes(), "f16") if stored else None
    copies = {one.peer_id: one.state for one in await db.read(deliveries.holders_of, [memory.id])}
    members = [
        _delivery(mesh, memory, project, peer, q, copies.get(peer), obstacle)
        for peer in sorted(mesh.members.of(project))
    ]
    label = project_label(call.services, project)
    only_here = obstacle is None and memory.origin_node == mesh.replica.node.node_id
    only_here &= all(each.verdict != "stored" for each in members)
    return DeliveryReport(id_text(memory.id), label, obstacle, members, only_here)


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
    mesh: GossipContext,
    memory: Memory,
    project: ProjectId,
    peer: NodeId,
    q: Quantised | None,
    copy: str | None,
    obstacle: str | None,
) -> MemberDelivery:
    profile = mesh.replica.profiles.get(peer, project)
    record = mesh.links.roster.newest(peer)
    model = profile.model if profile else record.model if record else mesh.replica.model
    similarity = threshold = None
    is_wanted = False
    if profile is not None and model == mesh.replica.model and q is not None:
        of_user = memory.user_id is not None
        is_wanted = profile.wants(q, of_user=of_user)
        if profile.entries and not profile.takes_any(q, of_user=of_user):
            similarity = round(profile.affinity(q) / PPM, 3)
            threshold = profile.tau_ppm / PPM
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
    elif memory.user_id is not None and channel and KNOWS_USERS not in channel.hello.features:
        verdict = "outdated"
        reason = "the memory has a user, and it runs an earlier version"
    elif model != mesh.replica.model:
        verdict = "other_model"
        reason = f"it embeds with {model}, this node with {mesh.replica.model}"
    elif similarity is not None and not is_wanted:
        verdict = "below_threshold"
        reason = (
            "the memory is not similar enough to its agents' interests; `recall --reach mesh` "
            "there still finds it, and a lower gossip.tau there would copy it"
        )
    elif channel is None and not mesh.members.is_expected(peer):
        verdict = "offline"
        reason = "it is not connected; it fetches what it wants when it returns"
    elif not is_wanted:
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
    return MemberDelivery(peer.hex(), name, verdict, reason, similarity, threshold)
