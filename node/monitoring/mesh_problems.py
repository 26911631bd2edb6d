"""What is wrong between this node and its peers: quarantine, addresses, clocks, refused records.

A quarantined node exchanges no memories until it has received the deletions that it missed. The
text of a problem with a `peer` is a sentence without its subject, which is that peer.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Collection, Iterator
from datetime import datetime, timedelta
from typing import Final

from humanize import naturaldelta

from gossip.cores.liveness import PeerState
from gossip.cores.quarantine import QuarantineCause
from gossip.gossip_context import GossipContext
from gossip.settings import parse_address
from gossip.views import MemberView, members
from mnemesh.versions import VERSION, is_older
from node.embed.catalog import how_to_match, label_of
from node.monitoring.node_problems import MAX_LISTED
from node.services import Services
from node.telemetry.problem_list import NodeProblem
from storage.identity import clock
from storage.identity.access_list import ProjectAccess
from storage.model import NodeId, id_text, to_ms

FIRST_CONTACT: Final = timedelta(seconds=10)
"""Grace period after startup before unreachable peers are reported."""
REFUSED: Final = timedelta(days=1)
"""How long a refused record of a peer is shown."""
CAUSES: Final = {
    QuarantineCause.DOWN: "the node was down for longer than gossip.quarantine.down_s",
    QuarantineCause.NO_SYNC: "no peer has sent its deletions for gossip.quarantine.sync_s",
    QuarantineCause.CLOCK_JUMP: "this machine's clock jumped",
    QuarantineCause.HEALED: "several peers were unreachable for a while",
    QuarantineCause.JOINED: (
        "the node has just joined and has not received the project's deletions yet"
    ),
}
PASSIVE: Final = (QuarantineCause.DOWN, QuarantineCause.NO_SYNC, QuarantineCause.HEALED)
"""Causes that are normal while all other members are away."""


def _is_away(mesh: GossipContext, peer: NodeId) -> bool:
    """Whether a member that nobody can dial, such as a laptop, has disconnected; that is normal."""
    was_here = mesh.members.peers[peer].last_contact is not None
    return was_here and not mesh.members.addresses(peer) and mesh.members.channel(peer) is None


def quarantine_problems(mesh: GossipContext) -> Iterator[NodeProblem]:
    """Projects whose memories this node does not send, and peers that send none."""
    for project in mesh.replica.access.current.projects.values():
        cause = mesh.replica.quarantines.cause(project.project_id)
        if project.project_id in mesh.links.roster.removed_by or cause is QuarantineCause.WENT_BACK:
            continue
        peers = mesh.members.of(project.project_id)
        is_waiting = cause in PASSIVE and peers and all(_is_away(mesh, each) for each in peers)
        if cause is not None and not is_waiting:
            yield NodeProblem(
                "quarantined",
                f"this node is not sharing the project's memories: {CAUSES[cause]}",
                "this clears once other members have sent their deletions; `mnemesh members` shows "
                "which are reachable",
                project=project.name,
            )
        barred = mesh.replica.quarantines.barred(project.project_id)  # those went back
        paused = sorted({*mesh.replica.quarantines.paused(project.project_id)}.difference(barred))
        for peer in [each for each in paused if not _is_away(mesh, each)][:MAX_LISTED]:
            yield NodeProblem(
                "peer_paused",
                "is not exchanging memories with this node: it was unreachable and its deletions "
                "have not arrived yet",
                "this clears automatically once the two nodes are connected",
                peer=peer.hex(),
                project=project.name,
            )
    refused = {peer for peer, _ in mesh.positions.verdicts}
    for peer, known in [*mesh.members.peers.items()]:
        if known.quarantined and mesh.links.live(peer) and peer not in refused:
            yield NodeProblem(
                "peer_quarantined",
                "is in quarantine and is not sending memories",
                "run `mnemesh status` on that node to see why",
                peer=peer.hex(),
            )


def membership_problems(mesh: GossipContext) -> Iterator[NodeProblem]:
    """Projects that revoked this node, and peers that no longer accept its key."""
    access = mesh.replica.access.current
    for project_id, peer in mesh.links.roster.removed_by.items():
        yield NodeProblem(
            "revoked",
            f"this node was revoked from the project, according to "
            f"{mesh.links.roster.label(peer)}; it "
            "no longer exchanges memories or deletions with the members",
            "to rejoin, get a new ticket and run `mnemesh join` with a new --path",
            project=access.projects[project_id].name,
        )
    refusing = {at for at, why in mesh.members.dial_faults.items() if why == "key_replaced"}
    for peer in [*access.nodes()] if refusing else []:
        if refusing.intersection(
            mesh.links.roster.addresses_of(peer, access)
        ) and not mesh.members.channel(peer):
            yield NodeProblem(
                "key_replaced",
                "cannot link with this node, because one of the two uses a node key that has since "
                "been rotated",
                "if a node was restored from a backup older than its `mnemesh node rotate-key`, "
                "restore a newer one; otherwise revoke it and join from a new workspace",
                peer=peer.hex(),
            )


def key_warnings(mesh: GossipContext) -> Iterator[NodeProblem]:
    """Projects of several nodes that the loss of one would freeze."""
    for project in mesh.replica.access.current.projects.values():
        holders = mesh.links.roster.key_holders(project)
        if (
            len(project.nodes) > 1 >= len(holders)
            and project.project_id not in mesh.links.roster.removed_by
        ):
            is_here = holders == [mesh.replica.node.node_id]
            who = (
                "this node"
                if is_here
                else mesh.links.roster.label(holders[0])
                if holders
                else "one node"
            )
            yield NodeProblem(
                "single_key_holder",
                f"only {who} holds the project key; if it is lost, nobody can admit or revoke "
                "nodes, or erase the project",
                f"run `mnemesh project holder add {shlex.quote(project.name)} NODE` "
                + ("here" if is_here else "on that node"),
                project=project.name,
            )


def is_cut_off(mesh: GossipContext, peer: NodeId) -> bool:
    """Whether this node was revoked from all projects that it shared with a peer."""
    return mesh.links.roster.removed_by.keys() >= set(mesh.hellos.named_projects(peer))


def stamp_problems(services: Services) -> Iterator[NodeProblem]:
    """Future timestamps, left by a clock that was set back while the node runs."""
    lead_ms = clock.millis(services.local.clock.last) - clock.wall_ms(services.local.wall)
    if lead_ms > clock.PARK_MS:  # the most that peers tolerate
        yield NodeProblem(
            "stamps_ahead",
            f"the clock was set back by {naturaldelta(lead_ms / 1000)} while the node was "
            "running; until it catches up, other nodes reject this node's new memories",
            "restart the node",
        )


def other_protocol(peer: NodeId, release: str | None) -> NodeProblem:
    named = f"mnemesh {release}" if release else "another version of mnemesh"
    if release and is_older(VERSION, release):
        remedy = f"install mnemesh {release} on this node and restart it"
    else:
        remedy = f"install mnemesh {VERSION} on that node and restart it"
    return NodeProblem(
        "peer_outdated",
        f"runs {named}, and counts as offline; memories and deletions wait for the upgrade",
        remedy,
        peer=peer.hex(),
    )


def link_problems(services: Services) -> Iterator[NodeProblem]:
    """Outdated members, silent ones with an address, mismatched models, and clock skew."""
    mesh = services.mesh
    outdated = services.mesh.links.outdated
    for member in [each for each in members(mesh) if each.node_id in outdated][:MAX_LISTED]:
        yield other_protocol(member.node_id, outdated[member.node_id].release)
    if services.local.wall() - services.lifecycle.started_at > FIRST_CONTACT:
        silent = [each for each in members(mesh) if each.status == PeerState.DEAD]
        silent = [each for each in silent if each.address and not is_cut_off(mesh, each.node_id)]
        for member in [each for each in silent if each.node_id not in outdated][:MAX_LISTED]:
            yield _unreachable(services, member)
    for channel in mesh.links.live()[:MAX_LISTED]:
        peer = channel.peer_id.hex()
        own = mesh.replica.model[:64]
        if own not in channel.hello.models:
            other = ", ".join(channel.hello.models)
            yield NodeProblem(
                "model_mismatch",
                f"embeds with {label_of(other)}, but this node uses {label_of(own)}; vectors from "
                "different models cannot be compared, so no memories are exchanged",
                how_to_match(own, other),
                peer=peer,
            )
        allowed = clock.DRIFT_MS / 1_000
        ahead_s = mesh.members.peers[channel.peer_id].clock_ahead_s or 0
        if abs(ahead_s) > allowed / 2:
            yield NodeProblem(
                "clock_skew",
                f"has a clock {abs(ahead_s)} s {'ahead of' if ahead_s > 0 else 'behind'} this "
                f"node's; memories dated more than {allowed:g} s ahead are rejected",
                "synchronise both clocks with NTP; check with `timedatectl`",
                peer=peer,
            )


def _unreachable(services: Services, member: MemberView) -> NodeProblem:
    mesh = services.mesh
    seen = member.last_contact
    text = "is not responding" if seen else "has never been reached"
    faults = {at: mesh.members.dial_faults.get(at) for at in mesh.members.addresses(member.node_id)}
    text += ", " + "; ".join(f"at {at}: {why}" if why else f"at {at}" for at, why in faults.items())
    (project, *_) = mesh.replica.access.current.shared_with(member.node_id)
    todo = (
        "start it; if its address changed, get the new one from `mnemesh status` on that node, "
        f"then run here: {_address_command(project, member.node_id, 'HOST:PORT')}"
    )
    if "certificate_not_admitted" in faults.values():
        todo = (
            "it is running, but rejects this node's certificate: this node may have been revoked; "
            "compare `mnemesh project list` on both"
        )
    return NodeProblem(
        "peer_unreachable",
        text,
        todo,
        seen or services.lifecycle.started_at,
        peer=member.node_id.hex(),
    )


def address_problems(services: Services) -> Iterator[NodeProblem]:
    """Projects whose members cannot dial this node where they expect it, or cannot dial at all."""
    mesh = services.mesh
    own = services.local.node_id
    address = mesh.address()
    access = mesh.replica.access.current
    for project in access.projects.values():
        listed = project.nodes[own].addr if own in project.nodes else ""
        peers = mesh.members.of(project.project_id)
        is_alone = not any(map(mesh.members.channel, peers))
        if not peers or project.project_id in mesh.links.roster.removed_by:
            continue
        if not address and not mesh.replica.settings.peers and is_alone:
            has_target = any(mesh.links.roster.addresses_of(peer, access) for peer in peers)
            was_linked = any(mesh.members.peers[each].release is not None for each in peers)
            if not has_target or (listed and not was_linked and mesh.members.dial_faults):
                yield NodeProblem(
                    "not_listening",
                    "this node does not listen for peers, and "
                    + (f"the others try to reach it at {listed}" if listed else "neither do they"),
                    "on a node that the others can reach, set `gossip: {listen: 0.0.0.0:3851}` in "
                    "agent.yaml and restart it",
                    project=project.name,
                )
        has_moved = listed and address and parse_address(listed)[1] != parse_address(address)[1]
        if has_moved and is_alone and not _has_told_address(mesh, project):
            yield NodeProblem(
                "address_changed",
                f"the other members connect to {listed}, but this node listens on {address}",
                "run on each member that cannot reach this node: "
                + _address_command(project, own, address),
                project=project.name,
            )


def _has_told_address(mesh: GossipContext, project: ProjectAccess) -> bool:
    """Whether a member was linked since this node signed its addresses; it passes them on."""
    own = mesh.links.roster.get(project.project_id, mesh.replica.node.node_id)
    peers = mesh.members.of(project.project_id)
    contacts = filter(None, (mesh.members.peers[each].last_contact for each in peers))
    return own is not None and any(to_ms(each) > own.record.version for each in contacts)


def _address_command(project: ProjectAccess, node_id: NodeId, address: str) -> str:
    return f"`mnemesh project address {id_text(project.project_id)} {node_id.hex()} {address}`"


def revoke_advice(mesh: GossipContext, peer: NodeId) -> str:
    """The commands that remove a member from its projects, each with the node that can run it."""
    steps = []
    for project in mesh.replica.access.current.shared_with(peer):
        holders = [each for each in mesh.links.roster.key_holders(project) if each != peer]
        command = f"`mnemesh project revoke {shlex.quote(project.name)} {peer.hex()}`"
        if project.list_key(mesh.replica.node.keys) is not None:
            steps.append(f"run {command} here")
        elif holders:
            steps.append(f"run {command} on node {mesh.links.roster.label(holders[0])}")
        else:
            steps.append(f"restore its backup, since no other node has the key of {project.name}")
    return " and ".join(steps) or "remove it with `mnemesh project revoke` on a key holder"


def refusal_problems(services: Services) -> Iterator[NodeProblem]:
    """Records of peers that were refused here, and deletions of this node that peers refused."""
    for peer, counts, since in _refused_here(services, ("fence", "notice")):
        yield NodeProblem(
            "fence_refused",  # a fence is the signed record that blocks erased data
            f"sent erasures that this node rejected, so nothing was erased here: {counts}",
            "check that `mnemesh project list` shows the same version on both nodes; if nobody "
            f"there requested an erasure, {revoke_advice(services.mesh, peer)}",
            since,
            peer=peer.hex(),
        )
    for peer, counts, since in _refused_here(services, ("document", "head")):
        yield NodeProblem(
            "evidence_refused",
            "sent receipts or ledger heads that this node rejected, so a certificate may lack a "
            f"confirmation: {counts}",
            "run `mnemesh ledger check` on both nodes, and check that `mnemesh project list` shows "
            "the same version on both",
            since,
            peer=peer.hex(),
        )
    for peer, records in list(services.mesh.outbox.refused.items())[:MAX_LISTED]:
        if records.reasons:
            yield NodeProblem(
                "deletion_refused",
                "rejects this node's deletions, so its copies may remain: "
                + ", ".join(f"{n} x {reason}" for reason, n in records.reasons.items()),
                "check that `mnemesh project list` shows the same version on both nodes",
                peer=peer.hex(),
            )


def _refused_here(
    services: Services, kinds: Collection[str]
) -> Iterator[tuple[NodeId, str, datetime]]:
    """For each peer, the counts of its recently refused records, and the time of the first.

    A forked ledger is left out, because `ledger_fork` reports it until an operator settles it.
    """
    now = services.local.wall()
    recent = [
        each
        for each in services.erasure.refusals.values()
        if each.kind in kinds and each.reason != "fork" and now - each.at < REFUSED
    ]
    for peer in list(dict.fromkeys(each.peer for each in recent))[:MAX_LISTED]:
        found = [each for each in recent if each.peer == peer]
        counts = Counter(f"{each.kind} ({each.reason})" for each in found)
        text = ", ".join(f"{n} x {what}" for what, n in counts.items())
        yield peer, text, min(each.at for each in found)
