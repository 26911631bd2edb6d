"""A project on two node processes: an author and a colleague on one, and a peer on the other."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

import yaml

from mnemesh import BlockingClient
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from tests.e2e.programs import programs
from tests.support.removals.expected import AUTHOR, COLLEAGUE, PEER

PROJECT = "harbour"
DEADLINE_S = 30.0
LIMITED_CALLS = ("forget", "modify", "batchForget", "erase", "admin")


@dataclass
class Team:
    home: Node
    other: Node
    operator: BlockingClient  # of the author's node
    agents: dict[str, BlockingClient]

    def client(self, agent: str, user: str | None) -> BlockingClient:
        return self.agents[agent] if user is None else self.agents[agent].for_user(user)

    def node_of(self, agent: str) -> Node:
        return self.other if agent == PEER else self.home

    def set_retention(self, retention: dict[str, Any]) -> None:
        self.home.write_config({"retention": retention})
        self.operator.api.reload()

    def await_erasure(self, erasure_id: str) -> None:
        def is_certified() -> bool:
            return self.operator.api.get_erasure(erasure_id).certificate is not None

        wait_until(is_certified, DEADLINE_S, "the certificate of an erasure")


@contextmanager
def a_team() -> Iterator[Team]:
    with programs("home", "other") as (home, other), ExitStack() as clients:
        for node in (home, other):
            _configure(node)
            node.spawn()
        for node in (home, other):
            node.wait_ready()
        operator = clients.enter_context(BlockingClient(home.workspace))
        other_operator = clients.enter_context(BlockingClient(other.workspace))
        project = operator.project(PROJECT)
        agents = {name: project.agent(name) for name in (AUTHOR, COLLEAGUE)}
        joined = other_operator.join(project.invite(), name=other.name)
        agents[PEER] = joined.agent(PEER)
        yield Team(home, other, operator, agents)


def _configure(node: Node) -> None:
    """Each node keeps every copy and asks no other, so its answers show what it holds."""
    node.config = yaml.safe_load((node.workspace / "agent.yaml").read_text(encoding="utf-8"))
    node.config["gossip"] |= {"keep_all": 10_000, "keep_users": True}
    node.config["search"] = {"reach": "local"}
    node.config["erasure"] = {"physical": "manual"}
    limits = {name: {"window": "1s", "max": 10_000} for name in LIMITED_CALLS}
    node.config["auth"] = {"rate_limits": limits}
    node.write_config()
