"""Why members may hold different memories: one is catching up, went back, or has a twin.

The text of a problem with a `peer` is a sentence without its subject, which is that peer.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from itertools import islice
from typing import Final

import trio

from gossip.cores.horizon import Verdict
from gossip.gossip_context import GossipContext
from node.monitoring.node_problems import MAX_LISTED
from node.telemetry.problem_list import NodeProblem

WENT_BACK_REMEDY: Final = (
    "restore a newer backup, or revoke this node with `mnemesh project revoke --keep-memories` on "
    "another key holder and join from a new workspace; to read its data first, stop it and run "
    "`mnemesh restore --finish --alone --accept`"
)
TWIN_EFFECT: Final = "each of them misses memories, and erasures wait until only one is left"
TWIN_REMEDY: Final = (
    "stop the clone and delete its workspace, which has the node's keys and memories; to keep that "
    "machine in the project, run `mnemesh join` there with a new workspace"
)


def went_back_problems(mesh: GossipContext) -> Iterator[NodeProblem]:
    """This node and the members, as far as they are older than deletions that were discarded."""
    projects = mesh.replica.access.current.projects
    for project in projects.values():
        if mesh.positions.went_back(project.project_id):
            yield NodeProblem(
                "went_back",
                "this node was put back to an old state, as from a disk image. The other members "
                "have discarded the records of deletions that it lacks, so they refuse it",
                WENT_BACK_REMEDY,
                project=project.name,
            )
    for (peer, project_id), verdict in islice(mesh.positions.verdicts.items(), MAX_LISTED):
        if peer not in mesh.members.of(project_id) or mesh.positions.went_back(project_id):
            continue
        name = projects[project_id].name
        if verdict is Verdict.SELF_WENT_BACK:
            code = "went_back"
            text = "refuses this node, and says that it was put back to before discarded deletions"
            todo = f"if that is not so, revoke that member; otherwise {WENT_BACK_REMEDY}"
        else:
            code = "peer_went_back"
            text = "was put back to an old state, and is refused: it may have deleted memories"
            revoke = f"mnemesh project revoke {shlex.quote(name)} {peer.hex()} --keep-memories"
            todo = f"restore a newer backup there, or run `{revoke}` on a key holder"
            todo += " and let it join again"
        yield NodeProblem(code, text, todo, peer=peer.hex(), project=name)


def twin_problems(mesh: GossipContext) -> Iterator[NodeProblem]:
    """Identities that two machines use at once."""
    twins = mesh.links.twins
    now_s = trio.current_time()
    for peer in islice(filter(mesh.links.has_twin, [*mesh.members.peers]), MAX_LISTED):
        places = " and ".join(twins.addresses(peer, now_s))
        text = f"runs twice with the same identity, connected from {places}; {TWIN_EFFECT}"
        yield NodeProblem("identity_shared", text, TWIN_REMEDY, peer=peer.hex())
    for peer in twins.witnesses(now_s)[:1]:
        text = f"sees a second machine with the same identity as this node; {TWIN_EFFECT}"
        yield NodeProblem("identity_shared", text, TWIN_REMEDY, peer=peer.hex())


def missing_problems(mesh: GossipContext) -> Iterator[NodeProblem]:
    """Linked members with memories that repeated comparisons have found, but not obtained."""
    projects = mesh.replica.access.current.projects
    stuck = [
        (peer, projects[project].name, exchange.comparisons.missing)
        for (peer, project), exchange in mesh.diff_repair.exchanges.items()
        if exchange.comparisons.is_stuck and project in projects and mesh.members.is_linked(peer)
    ]
    for peer, name, count in stuck[:MAX_LISTED]:
        yield NodeProblem(
            "memories_missing",
            f"holds memories that this node wants but cannot get: {count:,}",
            "fix the other problems of both nodes, and start the nodes that wrote those memories; "
            "until then, recalls are marked as incomplete",
            peer=peer.hex(),
            project=name,
        )


def catch_up_warnings(mesh: GossipContext) -> Iterator[NodeProblem]:
    """Projects in which this node is not in step, which is normal for a while after a start."""
    for project_id, project in mesh.replica.access.current.projects.items():
        is_cut_off = project_id in mesh.links.roster.removed_by
        if mesh.agreement.is_in_step(project_id) or is_cut_off:
            continue
        if mesh.positions.is_doubted(project_id):  # a problem says more
            continue
        names = [*map(mesh.links.roster.label, mesh.agreement.awaited(project_id)[:MAX_LISTED])]
        reason = f"is catching up with {', '.join(names)}" if names else "waits for other members"
        yield NodeProblem(
            "not_in_step",
            f"this node may lack shared memories, and {reason}",
            "this clears by itself; `mnemesh members` shows which members are reachable",
            project=project.name,
        )
