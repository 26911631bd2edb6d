"""A program that detects communities by the Louvain method, for `community_detection.py`.

It takes seconds for a large graph, so it runs as a subprocess, which receives only numbers. Input
is a JSON list of edges `[one, other, weight]`, output a list of lists of vertices.
"""

from __future__ import annotations

import json
import sys

import networkx

SEED = 1  # the same edges give the same communities


def main() -> None:
    """Read a graph from stdin and write its communities to stdout."""
    graph = networkx.Graph()
    graph.add_weighted_edges_from(json.load(sys.stdin))
    found = networkx.community.louvain_communities(graph, seed=SEED)
    json.dump([sorted(members) for members in found], sys.stdout)


if __name__ == "__main__":
    main()
