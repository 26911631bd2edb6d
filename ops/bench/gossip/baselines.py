"""Flooding and random gossip on the nodes of a simulated mesh, under the same faults.

Both forward a diff once, when it first arrives, and resend a lost copy as often as walks do.
Neither looks at interests.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Final

from ops.bench.gossip.walk_mesh import Node, WalkMesh

DEGREE: Final = 8
"""Mean number of neighbours in the graph that is flooded."""
FANOUT: Final = 5
"""The smallest fan-out at which random gossip reaches 99 % of the nodes."""


class Baselines:
    """Spreads diffs in one step; returns the nodes reached and the frames sent."""

    def __init__(self, mesh: WalkMesh, seed: int) -> None:
        self._mesh = mesh
        self._rng = random.Random(seed)
        self._nodes = list(mesh.nodes.values())
        self._neighbours: list[dict[int, Node]] = [{} for _ in self._nodes]
        for node in self._nodes:
            for other in self._others(node, self._nodes, DEGREE // 2):
                self._neighbours[node.number][other.number] = other
                self._neighbours[other.number][node.number] = node

    def flood(self, origin: Node) -> tuple[set[bytes], int]:
        """Each node sends to all its neighbours but the sender."""
        return self._spread(origin, lambda node: [*self._neighbours[node.number].values()])

    def gossip(self, origin: Node) -> tuple[set[bytes], int]:
        """Each node sends to five random members that it believes to be alive."""
        live = [self._mesh.nodes[each] for each in self._mesh.believed_live(origin)]
        return self._spread(origin, lambda node: self._others(node, live, FANOUT))

    def _others(self, node: Node, among: Sequence[Node], count: int) -> list[Node]:
        drawn = self._rng.sample(among, min(count + 1, len(among)))
        return [each for each in drawn if each is not node][:count]

    def _spread(
        self, origin: Node, targets: Callable[[Node], Sequence[Node]]
    ) -> tuple[set[bytes], int]:
        mesh, draw, loss = self._mesh, self._rng.random, self._mesh.faults.loss
        reached, frames = {origin.id}, 0
        informed = [(origin, origin)]
        for node, sender in informed:
            for peer in targets(node):
                if peer is sender or not mesh.reaches(node, peer):
                    continue
                for _ in range(1 + mesh.settings.ack.retries):
                    frames += 1
                    if draw() < loss:
                        continue
                    if peer.id not in reached:
                        reached.add(peer.id)
                        informed.append((peer, node))
                    if draw() >= loss:  # the ack arrives
                        break
        return reached, frames
