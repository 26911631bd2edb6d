"""What full members hold and find: a server, an author, and a specialist for each subject.

All have the settings of a new workspace, but a `keep_all` that the project's history exceeds.
"""

from __future__ import annotations

import random
import shutil
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import mean
from typing import Final
from uuid import UUID

from rich.console import Console

from ops.bench.bench_node import START_S, start
from ops.bench.interests.subjects import SETTLE_S, Score, Subject
from ops.bench.new_members import join_team, new_node
from ops.bench.result import Result
from ops.mesh import evidence
from ops.mesh.mesh_run import OWN_AGENT, PROJECT, mesh_of, wait_until
from ops.mesh.nodes import Node, await_exit

KEPT_PER_SUBJECT: Final = 10
QUIET_S: Final = 45.0
"""Longer than a round of repair."""
ASKED_PER_MEMBER: Final = 30
QUESTION_WORDS: Final = 8
TOP: Final = 10


def measure(
    model: str,
    embedding: Mapping[str, str],
    subjects: Sequence[Subject],
    result: Result,
    console: Console,
) -> None:
    """Add the figures of one mesh. Raises NodeFailed and NotInTime, and leaves the logs then."""
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    console.print(f"{len(subjects) + 2} nodes with {model}, in {root}", highlight=False)
    nodes = [new_node(root, name) for name in ("server", "author", *(x.name for x in subjects))]
    for node in nodes:
        node.config["gossip"]["keep_all"] = KEPT_PER_SUBJECT * len(subjects)
        node.write_config({"embedding": dict(embedding)})
    try:
        _measure(model, subjects, result, *nodes)
        for node in nodes:
            node.stop()
    finally:
        for node in nodes:
            node.kill()
    left = len(await_exit(root))
    result.check(f"{model}_processes_left", "processes of the nodes", left, "==", 0)
    shutil.rmtree(root, ignore_errors=True)


def _measure(
    model: str,
    subjects: Sequence[Subject],
    result: Result,
    server: Node,
    author: Node,
    *members: Node,
) -> None:
    nodes = [server, author, *members]
    for first in range(0, len(nodes), 4):
        start(nodes[first : first + 4])
    server.api.post("/api/projects", {"name": PROJECT})
    join_team(server, author, *members)
    wait_until(lambda: all(mesh_of(each)["in_step"] for each in nodes), START_S, "the links")
    _store(author, [text for each in subjects for text in each.history])
    for member, subject in zip(members, subjects, strict=True):
        _store(member, subject.own)
    wait_until(lambda: not any(mesh_of(x)["keeps_all"] for x in members), START_S, "full members")
    time.sleep(SETTLE_S)

    rng = random.Random(1)
    news = [text for each in subjects for text in each.news]
    texts_by_id = _store(author, rng.sample(news, len(news)))
    time.sleep(QUIET_S)
    held = [_held(each, texts_by_id) for each in members]
    scores = [Score.of(texts, each.news) for texts, each in zip(held, subjects, strict=True)]
    copies = mean(map(len, held))
    result.figures[f"{model}_copies_per_member"] = [round(copies), len(news)]
    result.figures[f"{model}_precision_of_copies"] = round(mean(x.precision for x in scores), 3)
    result.aim(f"{model}_share", "a member's share of all new texts", copies / len(news), "<=", 0.3)
    own = mean(each.recall for each in scores)
    result.aim(f"{model}_own_subject", "its share of those on its subject", own, ">=", 0.65)

    asked = [(member, rng.sample(news, ASKED_PER_MEMBER)) for member in members]
    by_author = sum(_finds(author, text) for _, texts in asked for text in texts)
    author.stop()
    time.sleep(QUIET_S)
    by_members = sum(_finds(member, text) for member, texts in asked for text in texts)
    what = "share of what the author finds, with the author offline"
    result.aim(f"{model}_found", what, by_members / by_author, ">=", 0.95)


def _store(node: Node, texts: Sequence[str]) -> dict[UUID, str]:
    stored = node.api.remember_batch(OWN_AGENT, None, texts)
    return {UUID(each["id"]): text for each, text in zip(stored, texts, strict=True)}


def _held(node: Node, texts_by_id: Mapping[UUID, str]) -> set[str]:
    """Those of the texts that the node's database holds."""
    ids = {UUID(bytes=row["id"]) for row in evidence.query(node, "SELECT id FROM live_rows")}
    return {text for memory_id, text in texts_by_id.items() if memory_id in ids}


def _finds(node: Node, text: str) -> bool:
    """Whether a default recall finds a text by some of its words."""
    words = text.split()
    places = random.Random(text).sample(range(len(words)), min(QUESTION_WORDS, len(words)))
    question = " ".join(words[at] for at in sorted(places))
    return any(hit["content"] == text for hit in node.api.recall(OWN_AGENT, question, TOP))
