"""Checks of a small team, whose nodes keep everything; then the nodes are made to select."""

from __future__ import annotations

from typing import Final

from ops.mesh.findings import share
from ops.mesh.forget_checks import reload_config
from ops.mesh.mesh_run import OWN_AGENT, PROJECT, MeshRun, mesh_of
from ops.mesh.nodes import Node

KEEP_ALL: Final = 20_000
WAIT_S: Final = 60.0
FACTS: Final = {
    "Which port does staging use?": "The staging server listens on port 8443.",
    "Who approves refunds?": "Refunds above 200 euros need the approval of the finance team.",
    "When is the office closed?": "The office is closed on the first Friday of August.",
}
"""Far from the interests of all agents."""


def keep_everything(nodes: list[Node]) -> None:
    """Have nodes that were not started yet keep everything, as in a new workspace."""
    for node in nodes:
        node.write_config({"gossip": node.config["gossip"] | {"keep_all": KEEP_ALL}})


def check_small_team(mesh: MeshRun) -> None:
    """Each fact must reach every node, whatever its agents are interested in."""
    with mesh.phase("A small team keeps everything"):
        written = [
            (node, node.api.remember(OWN_AGENT, PROJECT, text)["id"], question)
            for node, (question, text) in zip(mesh.nodes, FACTS.items(), strict=False)
        ]
        pairs = [
            (node, memory, question)
            for home, memory, question in written
            for node in mesh.nodes
            if node is not home
        ]

        def copies() -> int:
            return sum(node.api.has(OWN_AGENT, memory) for node, memory, _ in pairs)

        mesh.wait(lambda: copies() == len(pairs), WAIT_S, "a copy of each fact on each node")
        found = sum(
            [hit["id"] for hit in node.api.recall(mesh.reader_of(node), question, 1)] == [memory]
            for node, memory, question in pairs
        )
        mesh.findings.check(
            "team.recall",
            "share of colleagues' facts that are the first hit of a local recall",
            share(found, len(pairs)),
            ">=",
            1.0,
            "gossip.keep_all, gossip/drivers/interests/profile_exchange.py",
        )
        mesh.say(f"{len(written)} facts that interest no agent are on all {len(mesh.nodes)} nodes")
        for node, memory, _ in written:
            node.api.post("/api/memory/forget", {"agent_id": OWN_AGENT, "id": memory})
        mesh.each(lambda node: reload_config(mesh, node, "applied", {}))
        mesh.wait(lambda: not copies(), WAIT_S, "the deletion of the copies")
        mesh.wait(
            lambda: not any(mesh_of(node)["keeps_all"] for node in mesh.nodes),
            WAIT_S,
            "profiles that select",
        )
        mesh.say("They are forgotten again; from here on gossip.keep_all is 0, so nodes select")
