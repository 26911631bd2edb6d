"""Nodes with the settings of a new workspace, joined as `mnemesh join` joins them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from ops.bench.bench_node import start
from ops.mesh.mesh_run import OWN_AGENT, PROJECT
from ops.mesh.nodes import Node, free_port
from ops.mesh.setup import join


def new_node(root: Path, name: str) -> Node:
    """Only the one named `server` listens."""
    port = free_port()
    config: dict[str, Any] = {"network": {"port": 0}, "gossip": {}}
    if name == "server":
        config["gossip"]["listen"] = f"127.0.0.1:{port}"
    node = Node(name, root / name, root / f"{name}.log", port, config)
    node.write_config()
    return node


def join_team(server: Node, *laptops: Node) -> None:
    """Admit laptops, and put their own agents into the project."""
    for node in laptops:
        body = {"certificate_pem": node.api.get("/api/node")["certificate_pem"]}
        if not join(node, server.api.post(f"/api/projects/{PROJECT}/admit", body)["invitation"]):
            node.stop()
    start([node for node in laptops if node.process is None])
    for node in laptops:
        agent = {"name": OWN_AGENT, "project": PROJECT, "read_policy": "shared"}
        node.api.post("/api/agents", agent)
