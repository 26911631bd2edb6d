"""A small team of real nodes with the settings of a new workspace: a server and three laptops.

Ann stores facts and goes offline. Bob, who has written about another subject, and Carol, who joins
afterwards, ask for them with a default recall.
"""

from __future__ import annotations

import random
import shutil
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.bench_node import START_S, start
from ops.bench.new_members import join_team, new_node
from ops.bench.result import Result
from ops.mesh import evidence
from ops.mesh.api import BATCH
from ops.mesh.mesh_run import OWN_AGENT, PROJECT, mesh_of, wait_until
from ops.mesh.nodes import Node, await_exit
from ops.tooling.corpus import Document, load_default, question

FACTS: Final = 300
OWN_FACTS: Final = 10
"""What Bob stores, all on one subject."""
TIMED: Final = 10
TOP: Final = 10


def measure(console: Console, result: Result) -> None:
    """Add the team's figures. Raises NodeFailed and NotInTime, and leaves the logs then."""
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    console.print(f"a server and three laptops, in {root}", highlight=False)
    nodes = [new_node(root, name) for name in ("server", "ann", "bob", "carol")]
    try:
        _measure(result, *nodes)
        for node in nodes:
            node.stop()
    finally:
        for node in nodes:
            node.kill()
    result.check("processes_left", "processes of the nodes", len(await_exit(root)), "==", 0)
    shutil.rmtree(root, ignore_errors=True)


def _measure(result: Result, server: Node, ann: Node, bob: Node, carol: Node) -> None:
    documents = load_default()
    own = [each for each in documents if each.subject == documents[0].subject][:OWN_FACTS]
    others = [each for each in documents if each.subject != documents[0].subject]
    facts = random.Random(0).sample(others, FACTS)
    start([server, ann, bob, carol])
    server.api.post("/api/projects", {"name": PROJECT})
    join_team(server, ann, bob)
    wait_until(lambda: all(_is_settled(each, 2) for each in (ann, bob)), START_S, "the links")
    _store(bob, own)
    _store(ann, facts[TIMED:])
    _await_copies(bob, FACTS - TIMED)
    slowest = max(_seconds_until_recalled(ann, bob, each) for each in facts[:TIMED])
    result.aim("team_new_fact_s", f"until Bob recalls it, slowest of {TIMED}", slowest, "<=", 2)
    by_author = _found(ann, facts)
    result.figures["team_author"] = round(by_author / FACTS, 3)
    wait_until(lambda: not mesh_of(ann)["only_here"], START_S, "copies of all facts")
    ann.stop()
    what = "share of what the author finds, with the author offline"
    result.check("team_member", what, _found(bob, facts) / by_author, ">=", 0.97)
    join_team(server, carol)
    _await_copies(carol, FACTS + OWN_FACTS)
    result.check("team_later_member", what, _found(carol, facts) / by_author, ">=", 0.97)


def _is_settled(node: Node, links: int) -> bool:
    mesh = mesh_of(node)
    return bool(mesh["linked"] >= links and not mesh["quarantined"])


def _store(node: Node, documents: Sequence[Document]) -> None:
    for first in range(0, len(documents), BATCH):
        texts = [each.text for each in documents[first : first + BATCH]]
        node.api.remember_batch(OWN_AGENT, None, texts)


def _await_copies(node: Node, count: int) -> None:
    wait_until(lambda: len(evidence.held(node)) >= count, START_S, f"the copies on {node.name}")


def _finds(node: Node, fact: Document) -> bool:
    hits = node.api.recall(OWN_AGENT, question(fact), TOP)
    return any(hit["content"] == fact.text for hit in hits)


def _found(node: Node, facts: Sequence[Document]) -> int:
    return sum(_finds(node, each) for each in facts)


def _seconds_until_recalled(author: Node, colleague: Node, fact: Document) -> float:
    """From the start of the remember, to within 0.1 s."""
    begun = time.monotonic()
    author.api.remember(OWN_AGENT, None, fact.text)
    wait_until(lambda: _finds(colleague, fact), START_S, "a new fact")
    return time.monotonic() - begun
