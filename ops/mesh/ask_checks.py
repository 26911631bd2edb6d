"""Checks of recalls that also query peers: how much more they find than local recalls."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final

from ops.mesh.api import BATCH
from ops.mesh.findings import share
from ops.mesh.forget_checks import reload_config
from ops.mesh.mesh_run import OWN_AGENT, MeshRun
from ops.mesh.nodes import Node, create_nodes
from ops.mesh.writers import Written
from ops.tooling.corpus import question

QUESTIONS: Final = 90
TOP: Final = 5
MOST_ASKED: Final = 8  # the limit of `ask.members`
LEAST_SHARE: Final = 0.95
"""Minimum hits, as a share of those of a single node that stores all memories."""


def check_questions(mesh: MeshRun, rng: random.Random) -> None:
    """Ask about memories of all nodes, each on a node other than the one that wrote it."""
    with mesh.phase("Questions go to the members that can answer them"):
        every = sorted(mesh.ledger.of(), key=lambda each: each.id)
        asked = [
            (written, rng.choice([node for node in mesh.nodes if node.name != written.node]))
            for written in rng.sample(every, min(QUESTIONS, len(every)))
        ]
        with one_store(mesh, every) as store:
            whole = sum(finds(store, OWN_AGENT, written) for written, _ in asked)
        found = {"own store": found_by(mesh, asked, "local")}
        most = min(MOST_ASKED, len(mesh.nodes) - 1)
        for members in sorted({1, min(3, most), most}):
            mesh.each(
                lambda node, members=members: reload_config(  # type: ignore[misc]
                    mesh, node, "applied", {"ask": {"members": members, "deadline_ms": 20_000}}
                )
            )
            found[f"{members} asked"] = found_by(mesh, asked, "mesh")
        found["one store"] = whole
        for name, number in found.items():
            mesh.findings.note(f"ask.{name.replace(' ', '_')}", share(number, len(asked)))
        mesh.findings.check(
            "ask.share_of_one_store",
            "hits of a recall with the most members asked, as a share of what one store finds",
            share(found[f"{most} asked"], whole),
            ">=",
            LEAST_SHARE,
            "gossip/cores/member_choice.py, node/search/mesh/recall.py",
        )
        mesh.say(
            f"{len(asked)} questions, answer among the first {TOP}: "
            + ", ".join(f"{name} {number / len(asked):.0%}" for name, number in found.items())
        )


def found_by(mesh: MeshRun, asked: Sequence[tuple[Written, Node]], reach: str) -> int:
    """How many questions are answered with this reach."""
    return sum(finds(node, mesh.reader_of(node), written, reach) for written, node in asked)


def finds(node: Node, agent: str, written: Written, reach: str = "local") -> bool:
    """Whether the text of a memory is among the first hits for a question about it."""
    body = {"agent_id": agent, "query": question(written.document), "limit": TOP, "reach": reach}
    hits: list[dict[str, Any]] = node.api.post("/api/memory/recall", body)["results"]
    return any(hit["content"] == written.document.text for hit in hits)


@contextmanager
def one_store(mesh: MeshRun, every: Sequence[Written]) -> Iterator[Node]:
    """A separate node that stores all memories, as the baseline."""
    (node,) = create_nodes(mesh.root, "S", 2 * len(every), tuned=False)
    node.start()
    try:
        texts = list(dict.fromkeys(each.document.text for each in every))
        for start in range(0, len(texts), BATCH):
            node.api.remember_batch(OWN_AGENT, None, texts[start : start + BATCH])
        yield node
    finally:
        node.stop()
