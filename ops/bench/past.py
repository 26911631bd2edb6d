"""Imports ten years of a generated repository, and compares recalls with and without that past.

The repository has 50 documents, and each of their sections has ten earlier wordings. A second node
gets only the present memories of the first, with their dates.
"""

from __future__ import annotations

import json
import random
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from rich.console import Console

from mnemesh import BlockingClient
from ops.bench.bench_node import cpu_s, start
from ops.bench.new_members import new_node
from ops.bench.result import Result
from ops.mesh.nodes import Node, NodeFailed, await_exit
from ops.tooling.corpus import Document, load_default

COMMITS: Final = 2_000
DOCUMENTS: Final = 50
EARLIER_WORDINGS: Final = 10
EDITS_PER_COMMIT: Final = 2.5
FIRST_COMMIT: Final = datetime(2015, 1, 1, tzinfo=UTC)
YEARS: Final = 10
QUESTIONS: Final = 300
ROUNDS: Final = 7
IMPORT_TIMEOUT_S: Final = 900


def run(console: Console, size: int = COMMITS) -> int:
    """Measure a repository with `size` commits; returns the exit code."""
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    result = Result("past")
    nodes = [new_node(root, "past"), new_node(root, "present")]
    try:
        start(nodes)
        _measure(root, nodes[0], nodes[1], size, result)
    finally:
        for node in nodes:
            node.kill()
    result.check("processes_left", "processes of the nodes", len(await_exit(root)), "==", 0)
    shutil.rmtree(root)
    result.show(console, "")
    return 0 if result.ok else 1


def _measure(root: Path, past: Node, present: Node, commits: int, result: Result) -> None:
    rng = random.Random(0)
    count = max(DOCUMENTS, round(commits * EDITS_PER_COMMIT / EARLIER_WORDINGS))
    corpus = load_default()
    sections = rng.choices(corpus, k=count) if count > len(corpus) else rng.sample(corpus, count)
    repository = root / "handbook"
    _write_repository(repository, sections, commits, rng)

    command = "import", str(repository), "--history", "--agent", "default"
    first_s = _timed(past, *command)
    again_s = _timed(past, *command)
    result.aim("import_s", "seconds of the first import", first_s, "<=", 120)
    result.aim("import_again_s", "seconds of an import with nothing new", again_s, "<=", 5)

    lines = _output(past, "export", "--agent", "default").splitlines()
    current = [line for line in lines if not json.loads(line).get("superseded_at")]
    # Of equal scores the earlier arrival wins, so both nodes get the texts in the same order.
    current.sort(key=lambda line: json.loads(line)["version"])
    result.figures |= {"present": len(current), "earlier": len(lines) - len(current)}
    export = root / "present.jsonl"
    export.write_text("\n".join(current), "utf-8")
    _output(present, "import", str(export), "--as", "default")

    questions = [" ".join(each.text.split()[:12]) for each in rng.choices(sections, k=QUESTIONS)]
    _compare_recalls(past, present, questions, result)


def _compare_recalls(past: Node, present: Node, questions: Sequence[str], result: Result) -> None:
    ratios = []
    for _ in range(ROUNDS):
        hits, past_s = _recalls(past, questions)
        expected, present_s = _recalls(present, questions)
        ratios.append(past_s / present_s)
    shared = [
        len({*found} & {*wanted}) / len(wanted)
        for found, wanted in zip(hits, expected, strict=True)
        if wanted
    ]
    same_first = [found[:1] == wanted[:1] for found, wanted in zip(hits, expected, strict=True)]
    what = "questions whose best hit is that of a node without the past"
    result.aim("same_best_hit", what, statistics.fmean(same_first), ">=", 1)
    what = "hits of that node which are found too"
    result.aim("same_hits", what, statistics.mean(shared), ">=", 1)
    what = "CPU of a recall, by that on the node without the past"
    result.aim("recall_cpu", what, statistics.median(ratios), "<=", 1.3)


def _recalls(node: Node, questions: Sequence[str]) -> tuple[list[list[str]], float]:
    """The texts of each question's hits, and the CPU seconds of the node and its server."""
    with BlockingClient(node.workspace, agent="default") as client:
        before = cpu_s(node)
        for _ in range(5):  # so that the ticks of the CPU clock do not matter
            hits = [[hit.content for hit in client.recall(each).hits] for each in questions]
        return hits, cpu_s(node) - before


def _timed(node: Node, *arguments: str) -> float:
    began = time.perf_counter()
    _output(node, *arguments)
    return time.perf_counter() - began


def _output(node: Node, *arguments: str) -> str:
    done = node.command(*arguments, timeout=IMPORT_TIMEOUT_S)
    if done.returncode:
        raise NodeFailed(f"mnemesh {arguments[0]} failed: {done.stderr}")
    return done.stdout


def _write_repository(
    folder: Path, sections: Sequence[Document], commits: int, rng: random.Random
) -> None:
    subprocess.run(["git", "init", "--quiet", "--initial-branch=main", folder], check=True)
    stream = b"".join(_commits(sections, commits, rng))
    subprocess.run(["git", "fast-import", "--quiet"], cwd=folder, input=stream, check=True)
    subprocess.run(["git", "checkout", "--quiet", "main"], cwd=folder, check=True)


def _commits(sections: Sequence[Document], commits: int, rng: random.Random) -> Iterator[bytes]:
    """The history in the format of `git fast-import`. The first commit adds all documents."""
    edits = [*range(len(sections))] * EARLIER_WORDINGS
    rng.shuffle(edits)
    revisions = [0] * len(sections)
    for number in range(commits):
        edited = edits[number - 1 :: commits - 1] if number else []
        for section in edited:
            revisions[section] += 1
        at = FIRST_COMMIT + timedelta(days=365 * YEARS * number / commits)
        subject = sections[edited[0]].title if edited else "the handbook"
        yield b"commit refs/heads/main\n"
        yield f"committer Writer {number % 7} <> {at.timestamp():.0f} +0000\n".encode()
        yield _data(f"Revise {subject}, step {number}\n")
        for document in {each % DOCUMENTS for each in edited} if number else range(DOCUMENTS):
            yield f"M 100644 inline docs/chapter-{document}.md\n".encode()
            yield _data(_document(document, sections, revisions))


def _document(number: int, sections: Sequence[Document], revisions: Sequence[int]) -> str:
    parts = [f"# Chapter {number}"]
    for at in range(number, len(sections), DOCUMENTS):
        text = " ".join(sections[at].text.split()[:120])
        parts.append(f"## {sections[at].title} {at}\n\nRevision {revisions[at]}. {text}")
    return "\n\n".join(parts) + "\n"


def _data(text: str) -> bytes:
    raw = text.encode()
    return b"data %d\n%s\n" % (len(raw), raw)
