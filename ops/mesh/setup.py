"""Starts the nodes, joins them to one project, and creates the agents."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from rich.markup import escape

from ops.mesh.mesh_run import AT_ONCE, OWN_AGENT, PROJECT, MeshRun, mesh_of
from ops.mesh.nodes import Node

LINK_S = 60.0


def build_mesh(mesh: MeshRun) -> None:
    """Start the nodes, join them to one project, and create the agents."""
    with mesh.phase(f"{len(mesh.nodes)} nodes start, each with its own PostgreSQL"):
        seconds = mesh.each(lambda node: node.start())
        for node, taken in zip(mesh.nodes, seconds, strict=True):
            mesh.say(
                f"node [bold]{node.name}[/] {node.node_id[:8]}  {node.api.url}"
                f"  peers {node.address}  ready in {taken:.1f} s"
            )
        mesh.findings.note("start.cold_seconds", round(max(seconds), 2))
    with mesh.phase("The nodes join one project over mutual TLS"):
        create_project(mesh.nodes, PROJECT)
        mesh.wait(lambda: linked(mesh), LINK_S, "links between all nodes")
        mesh.say("A created it and admitted the others by certificate; all links are up")
    with mesh.phase(f"{len(mesh.writers)} agents are created"):
        mesh.each(lambda node: add_agents(mesh, node))
        for node in mesh.nodes:
            names = ", ".join(writer.name for writer in mesh.writers_of(node))
            mesh.say(f"node [bold]{node.name}[/]  {escape(names)}")
        mesh.findings.note("agents", len(mesh.writers))


def create_project(nodes: Sequence[Node], name: str) -> None:
    """Create a project on the first node and join the others, restarting any that change mesh."""
    first, *others = nodes
    first.api.post("/api/projects", {"name": name})
    pending = []
    for node in others:
        described = node.api.get("/api/node")
        body = {"certificate_pem": described["certificate_pem"], "address": node.address}
        invitation = first.api.post(f"/api/projects/{name}/admit", body)["invitation"]
        if not join(node, invitation):
            pending.append(node)
    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(_restart, pending))


def _restart(node: Node) -> None:
    node.stop()
    node.start()


def join(node: Node, invitation: dict[str, Any]) -> bool:
    """Join by an invitation; False when it takes effect at the next start."""
    answer = node.api.post("/api/projects/join", {"invitation": invitation})
    return not answer.get("pending")


def linked(mesh: MeshRun) -> bool:
    """Whether each node is linked to all others."""
    others = len(mesh.nodes) - 1
    return all(mesh_of(node)["linked"] >= others for node in mesh.nodes)


def add_agents(mesh: MeshRun, node: Node) -> None:
    """Create a node's default agent and writers; all read the project's global memories."""
    node.api.post("/api/agents", {"name": OWN_AGENT, "project": PROJECT})
    for writer in mesh.writers_of(node):
        agent = node.api.post(
            "/api/agents",
            {
                "name": writer.name,
                "description": writer.description,
                "read_policy": "shared",
                "project": PROJECT,
            },
        )
        node.agent_ids[writer.name] = agent["id"]
