"""Reads what each node returns, from its lists and by recalls."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import Final

from mnemesh.client import BlockingClient
from ops.chaos import plan
from ops.chaos.checker import NodeState
from ops.mesh.mesh_run import mesh_of
from ops.mesh.nodes import Node

PAGE: Final = 200
HITS: Final = 3


def listed(node: Node, agents: Iterable[str]) -> NodeState:
    """All memories in the lists of these agents."""
    copies: dict[str, set[str]] = defaultdict(set)
    for agent in agents:
        cursor = None
        while True:
            page = node.api.get("/api/memories", agent_id=agent, limit=PAGE, cursor=cursor)
            for row in page["memories"]:
                if row["kind"] == "cell":
                    copies[plan.key_of(row["content"])].add(row["id"])
            cursor = page.get("nextCursor")
            if cursor is None:
                break
    ids = {key: frozenset(found) for key, found in copies.items()}
    return NodeState(ids, bool(mesh_of(node)["quarantined"]))


def recalled(node: Node, agents: Iterable[str], keys: Sequence[str]) -> dict[str, frozenset[str]]:
    """Ids by key of the memories in `keys` that an agent finds by recalling their text."""
    copies: dict[str, frozenset[str]] = {}
    for agent in agents:
        for key, memory_id, content in _hits(node, agent, keys):
            if key in content.split():
                copies[key] = copies.get(key, frozenset()) | {memory_id}
    return copies


def _hits(node: Node, agent: str, keys: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    """Key, id and content of each hit of default and fast recalls."""
    asked = list(product(keys, (False, True)))
    with BlockingClient(node.workspace, agent=agent, token=node.token) as client:
        for key, fast in asked:
            answer = client.recall(plan.text_of(key), limit=HITS, fast=fast)
            yield from ((key, hit.id, hit.content) for hit in answer.hits)
