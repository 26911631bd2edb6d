"""Two node processes in one project, whose agents are interested in food."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from tests.e2e.programs import add_agents, programs, say

CHICKEN = "Roast the chicken with garlic and lemon for dinner"
SOUP = "Cook the soup of leek and potato slowly for dinner"
FOOD = "food, cooking, recipes and dinner"
ARRIVAL_S = 60.0


@pytest.fixture
def pair() -> Iterator[tuple[Node, Node]]:
    """Two nodes in one project, with an agent each that cares for food."""
    with programs("1", "2") as (one, two):
        configure(one)
        one.start()
        say(one, "project", "create", "team")
        join(one, two)
        for node, agent in ((one, "ann"), (two, "dan")):
            add_agents(node, "team", FOOD, agent)
        wait_until(lambda: linked(one) and linked(two), ARRIVAL_S, "the link of the nodes")
        yield one, two


def join(first: Node, other: Node, project: str = "team") -> None:
    """Admit another node to the project, and start it; officers of the first may search there."""
    configure(other, officer_nodes=[first.node_id])
    certificate = other.workspace.parent / "node.pem"
    certificate.write_text(say(other, "node", "certificate"), encoding="ascii")
    invitation = other.workspace.parent / "invitation.json"
    admitted = say(first, "project", "admit", project, str(certificate), "--address", other.address)
    invitation.write_text(admitted, encoding="ascii")
    say(other, "init", "--join", str(invitation))
    other.start()


def configure(node: Node, **erasure: object) -> None:
    """Settings for erasures, without backups, and time for a slow member to answer a recall."""
    with (node.workspace / "agent.yaml").open("a", encoding="ascii") as file:
        settings = {"backup_window": "0d", "physical": "manual"} | erasure
        file.write(f"erasure: {json.dumps(settings)}\n")
        file.write("ask: {deadline_ms: 30000}\n")


def linked(node: Node) -> bool:
    return bool(node.api.get("/api/status")["mesh"]["linked"] == 1)
