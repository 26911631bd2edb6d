"""The mesh as the API, the CLI and the web page show it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import msgspec

from gossip.cores.affinity import nearest_cosine
from gossip.gossip_context import GossipContext
from storage.model import NodeId, ProjectId
from storage.rows.mesh import outbox, scarce_memories


class MemberView(msgspec.Struct, frozen=True):
    """A member as the API and the CLI show it."""

    node_id: NodeId
    address: str  # host:port that is dialled first; empty if it does not listen
    status: str  # alive, suspect or dead
    projects: tuple[str, ...]  # names of the shared projects, sorted
    linked: bool
    connection: str | None  # `to HOST:PORT` if this node dialled, `from HOST:PORT` or `via NODE`
    relay: NodeId | None  # the member through which the link runs
    last_contact: datetime | None  # time of the last frame
    score: int  # points, at most 50; below -100 the peer is disconnected
    profile_entries: int  # 0 to 16 for each shared project
    clock_ahead_s: int | None  # relative to this node, when the link opened; negative: behind
    skipped: Mapping[str, int]  # records of the member that are not applied here, by reason

    @property
    def route(self) -> str | None:
        """`direct` or `relayed`; None without a link."""
        if not self.linked:
            return None
        return "direct" if self.relay is None else "relayed"


def members(mesh: GossipContext) -> list[MemberView]:
    """All members of all projects without this node, by node id."""
    mono = mesh.replica.mono_ms()
    views: list[MemberView] = []
    for node_id in sorted(mesh.replica.access.current.nodes()):
        if node_id == mesh.replica.node.node_id:
            continue
        shared = mesh.replica.access.current.shared_with(node_id)
        profiles = [mesh.replica.profiles.get(node_id, each.project_id) for each in shared]
        channel = mesh.members.channel(node_id)
        views.append(
            MemberView(
                node_id=node_id,
                address=next(
                    iter(mesh.links.roster.addresses_of(node_id, mesh.replica.access.current)), ""
                ),
                status=mesh.members.liveness.state(node_id).value,
                projects=tuple(sorted(each.name for each in shared)),
                linked=channel is not None,
                connection=channel.place if channel else None,
                relay=channel.relay if channel else None,
                last_contact=mesh.members.peers[node_id].last_contact,
                score=mesh.replica.scores.of(node_id, mono).score(mono) // 1000,
                profile_entries=sum(len(each.entries) for each in profiles if each),
                clock_ahead_s=mesh.members.peers[node_id].clock_ahead_s,
                skipped=mesh.tombstone_repair.skipped[node_id].reasons,
            )
        )
    return views


def member_version(mesh: GossipContext, peer: NodeId) -> str | None:
    """A member's version of mnemesh; None if it has named none since this node started."""
    if other := mesh.links.outdated.get(peer):
        return other.release
    return mesh.members.peers[peer].release


def profile_similarity(mesh: GossipContext, peer: NodeId) -> dict[str, float]:
    """The highest cosine between the profiles of this node and a peer, by project name.

    Projects without two profiles of one model are left out.
    """
    found = {}
    for project in mesh.replica.access.current.shared_with(peer):
        own = mesh.profile_exchange.published.get(project.project_id)
        other = mesh.replica.profiles.get(peer, project.project_id)
        if own and other and own.profile.model == other.model:
            cosine = nearest_cosine(own.profile.interests, other.interests)
            if cosine is not None:
                found[project.name] = round(cosine, 3)
    return found


def status(mesh: GossipContext) -> Mapping[str, Any]:
    """Numbers for the status page; a copy is a message that carries a diff."""
    found = members(mesh)
    queued = mesh.walks.backlog().total()
    return {
        "listening": list(mesh.links.bound),
        "members": len(found),
        "alive": sum(member.status == "alive" for member in found),
        "linked": sum(member.linked for member in found),
        "quarantined": mesh.replica.quarantined(),
        "in_step": mesh.agreement.is_all_in_step(),
        "fetched": mesh.diff_repair.fetched,
        "profile_entries": sum(
            len(each.profile.entries) for each in mesh.profile_exchange.published.values()
        ),
        "tau_ppm": mesh.profile_exchange.tau_ppm(),
        "keeps_all": sorted(
            each.name
            for each in mesh.replica.access.current.projects.values()
            if (own := mesh.replica.own_profile(each.project_id)) and own.keeps_all
        ),
        "backlog": mesh.walk_starts.backlog + queued + mesh.walks.owed().total(),
        "unanswered_copies": mesh.walks.unanswered(),
        "relay_cache_bytes": mesh.relay.size_bytes,
    }


async def backlog(mesh: GossipContext) -> Counter[NodeId]:
    """What waits for each peer: unacknowledged outbox rows, and copies that it has not got."""
    waiting = Counter(await mesh.replica.db.read(outbox.backlog))
    waiting.update(mesh.walks.backlog() + mesh.walks.owed())
    return waiting


async def only_here(mesh: GossipContext, projects: Sequence[ProjectId] | None = None) -> int:
    """The number of this node's shared memories of which no member has confirmed a copy."""
    db = mesh.replica.db
    node = mesh.replica.node
    if projects is None:
        projects = [*mesh.replica.access.current.projects]
    total = 0
    for project in projects:
        members = mesh.members.of(project)
        total += await db.read_committed(
            scarce_memories.count_only_here, project, node.node_id, members, node.wall()
        )
    return total
