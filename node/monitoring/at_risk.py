"""What has not reached other nodes yet: copies of memories, deletions, holds and restrictions.

These are reported for every absent member, also for one whose absence is normal, such as a laptop.
The text of a problem with a `peer` is a sentence without its subject, which is that peer.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Final

import trio

from erasure import order_progress
from gossip.cores.liveness import PeerState
from gossip.gossip_context import GossipContext
from gossip.only_copies import OnlyHere
from gossip.views import members
from node.monitoring.mesh_problems import is_cut_off, other_protocol, revoke_advice
from node.monitoring.node_problems import MAX_LISTED
from node.services import Services
from node.telemetry.problem_list import NodeProblem
from storage.errors import MnemeshError, Unavailable
from storage.identity.order_records import Verdict
from storage.model import NodeId, ProjectId
from storage.rows.deletion import erasures
from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import WaitingDeletions
from storage.rows.mesh.scarce_memories import MAX_COUNTED
from storage.rows.privacy.orders import Order

COUNT_S: Final = 2.0
"""Seconds for which a request waits for the count of memories."""
ON_THE_WAY: Final = timedelta(minutes=1)
"""How long a copy or a deletion may take to a member that is connected."""
LATE: Final = timedelta(hours=1)
"""Age at which deletions without an acknowledgement are a problem."""


async def count_only_here(services: Services) -> dict[ProjectId, OnlyHere] | None:
    """None until a large store has been counted once, and while the database does not answer."""
    with trio.move_on_after(COUNT_S):
        try:
            return await services.only_copies.count()
        except Unavailable:  # the database is among the problems
            return None
    return None


def lacking(mesh: GossipContext, peer: NodeId, counts: Mapping[ProjectId, OnlyHere]) -> int:
    """How many of the counted memories a member will be offered once it is connected."""
    if not mesh.replica.settings.min_copies:
        return 0
    return sum(each.memories for key, each in counts.items() if peer in mesh.members.of(key))


def copy_warnings(
    services: Services, counts: Mapping[ProjectId, OnlyHere]
) -> Iterator[NodeProblem]:
    """Projects of several nodes with shared memories that the loss of this disk would destroy."""
    mesh = services.mesh
    for project_id, project in mesh.replica.access.current.projects.items():
        count, since = counts.get(project_id, OnlyHere(0, None))
        peers = mesh.members.of(project_id)
        if since is None or not peers or project_id in mesh.links.roster.removed_by:
            continue
        if all(_is_absent(mesh, each) for each in peers):
            todo = (
                "start another member; if one runs, `mnemesh status` there says why it does not "
                "connect; until then, `mnemesh backup` protects them"
            )
        elif mesh.replica.settings.min_copies and services.local.wall() - since > ON_THE_WAY:
            todo = "if the number does not fall, `mnemesh explain ID` says why a memory has no copy"
        else:
            continue
        amount = _counted(count, "shared memory exists", "shared memories exist")
        text = f"{'at least ' if count >= MAX_COUNTED else ''}{amount} only on this node's disk"
        yield NodeProblem("only_copy", text, todo, since, project=project.name)


async def deletion_problems(services: Services) -> list[NodeProblem]:
    """Peers that have not acknowledged deletions for an hour."""
    now = services.local.wall()
    waiting = await _waiting_deletions(services)
    late = [(peer, each) for peer, each in waiting.items() if now - each.since > LATE]
    return [_deletions_waiting(services.mesh, *each) for each in late[:MAX_LISTED]]


async def deletion_warnings(services: Services) -> list[NodeProblem]:
    """Members for which erasures wait, or other deletions that are not a problem yet."""
    mesh = services.mesh
    if not any(map(mesh.members.of, mesh.replica.access.current.projects)):
        return []
    try:
        of_erasures = await _erasure_warnings(services)
        waiting = await _waiting_deletions(services)
    except MnemeshError:  # the database is among the problems
        return []
    named = {each.peer for each in of_erasures}
    found = []
    for peer, each in waiting.items():
        age = services.local.wall() - each.since
        is_stuck = age > ON_THE_WAY or _is_absent(mesh, peer)
        is_named = peer.hex() in named and each.total == each.erasures
        if is_stuck and age <= LATE and not is_named:
            found.append(_deletions_waiting(mesh, peer, each))
    return [*of_erasures, *found[:MAX_LISTED]]


async def _waiting_deletions(services: Services) -> dict[NodeId, WaitingDeletions]:
    """Without the members of projects that have revoked this node."""
    mesh = services.mesh
    waiting = await services.db.read(outbox.waiting_deletions)
    if not mesh.links.roster.removed_by:
        return waiting
    return {peer: each for peer, each in waiting.items() if not is_cut_off(mesh, peer)}


def _deletions_waiting(mesh: GossipContext, peer: NodeId, waiting: WaitingDeletions) -> NodeProblem:
    kinds = (
        (waiting.forgotten, "forgotten memory", "forgotten memories"),
        (waiting.unshared, "unshared memory", "unshared memories"),
        (waiting.erasures, "erasure", "erasures"),
    )
    which = ", ".join(_counted(*each) for each in kinds if each[0])
    amount = _counted(waiting.total, "deletion", "deletions")
    return NodeProblem(
        "deletions_waiting",
        f"has not confirmed {amount} ({which}); its copies remain until it does",
        way_back(mesh, peer),
        waiting.since,
        peer=peer.hex(),
    )


async def _erasure_warnings(services: Services) -> list[NodeProblem]:
    absent = [each.node_id for each in members(services.mesh) if each.status != PeerState.ALIVE]
    if not absent:
        return []
    return [
        NodeProblem(
            "erasure_waiting",
            "is unreachable, and "
            + ("an erasure waits" if count == 1 else f"{count} erasures wait")
            + " for its confirmation",
            way_back(services.mesh, peer),
            since,
            peer=peer.hex(),
        )
        for peer, count, since in await services.db.read(
            erasures.awaiting_nodes, absent, MAX_LISTED
        )
    ]


async def order_problems(services: Services) -> list[NodeProblem]:
    """Members that have not confirmed holds or restrictions, or their ends."""
    return await _orders_with(services, (None, Verdict.NOT_ALLOWED))


async def order_warnings(services: Services) -> list[NodeProblem]:
    """Members that have confirmed some for only a part of their agents, which can last."""
    try:
        return await _orders_with(services, (Verdict.PARTIAL,))
    except MnemeshError:  # the database is among the problems
        return []


async def _orders_with(
    services: Services, verdicts: Container[Verdict | None]
) -> list[NodeProblem]:
    rights = services.orders.rights
    if not rights.access.nodes().keys() - {rights.own}:
        return []
    late = await services.db.read(order_progress.unconfirmed, rights)
    found = [
        _order_unconfirmed(services.mesh, peer, verdict, orders)
        for (peer, verdict), orders in late.items()
        if verdict in verdicts
    ]
    return found[:MAX_LISTED]


def _order_unconfirmed(
    mesh: GossipContext, peer: NodeId, verdict: Verdict | None, orders: Sequence[Order]
) -> NodeProblem:
    amount = _counted(len(orders), "step", "steps")
    text = f"has not confirmed {amount} of `mnemesh hold list` or `mnemesh restriction placed`"
    if verdict is Verdict.PARTIAL:
        text += " for its agents outside the projects whose key this node has"
    if verdict is None:
        todo = way_back(mesh, peer)
    else:
        todo = (
            f"add {mesh.replica.node.node_id.hex()} to erasure.officer_nodes on that node, and run "
            "`mnemesh reload` there"
        )
    since = min(each.ended_at or each.header.placed_at for each in orders)
    return NodeProblem("order_unconfirmed", text, todo, since, peer=peer.hex())


def way_back(mesh: GossipContext, peer: NodeId) -> str:
    """What to do about a member for which something waits."""
    if other := mesh.links.outdated.get(peer):
        return other_protocol(peer, other.release).todo
    if mesh.members.channel(peer) is not None:
        return "it is connected; if the number does not fall, run `mnemesh status` on that node"
    return (
        "start it; if it runs, `mnemesh status` there says why it does not connect; if it is gone "
        f"for good, {revoke_advice(mesh, peer)}"
    )


def _is_absent(mesh: GossipContext, peer: NodeId) -> bool:
    """Whether a member has no link, and is not merely waiting to be dialled on demand."""
    return mesh.members.channel(peer) is None and not mesh.members.is_expected(peer)


def _counted(count: int, one: str, many: str) -> str:
    return f"{count:,} {one if count == 1 else many}"
