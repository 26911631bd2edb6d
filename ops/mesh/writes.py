"""All agents write their texts; each node is killed once meanwhile, and must lose nothing."""

from __future__ import annotations

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from rich.progress import Progress, TaskID

from ops.mesh.api import BATCH
from ops.mesh.mesh_run import PROJECT, MeshRun
from ops.mesh.nodes import Node
from ops.mesh.setup import LINK_S, linked
from ops.mesh.writers import Writer, missing_memories, write_batches, write_until_killed
from ops.tooling.corpus import Document

FIRST: Final = 30
"""Texts that each agent writes first; enough to establish its interests for gossip."""
KILL_AFTER: Final = 20
"""Acknowledged writes after which a node is killed, while more are under way."""


def write_through_kill(mesh: MeshRun) -> None:
    """Write some texts, kill every node during writes, and look for acknowledged memories."""
    with mesh.phase("Every agent writes its first texts"):
        mesh.each(lambda node: write_first_texts(mesh, node))
        mesh.say(f"{len(mesh.ledger.written)} memories stored")
    with mesh.phase("kill -9 of every node in the middle of writing"):
        acknowledged = mesh.each(lambda node: kill_while_writing(mesh, node))
        lost = sum(
            mesh.each(lambda node: len(missing_memories(node, mesh.ledger.of(node=node.name))))
        )
        mesh.findings.note("crash.acknowledged", len(mesh.ledger.written))
        mesh.findings.check(
            "crash.lost",
            "acknowledged memories missing after a kill -9",
            lost,
            "==",
            0,
            "node/memory/writing/remember.py (commit before answer), "
            "<node>/.daemon/logs/postgresql.log",
        )
        mesh.say(
            f"{sum(acknowledged)} writes were acknowledged right before the kills; "
            f"{lost} of {len(mesh.ledger.written)} memories are missing afterwards"
        )
        mesh.wait(lambda: linked(mesh), LINK_S, "links after the restart")


def write_first_texts(mesh: MeshRun, node: Node) -> None:
    """The first texts of each agent of a node."""
    for writer in mesh.writers_of(node):
        part = writer.documents[:FIRST]
        write_batches(node, PROJECT, writer, part, mesh.ledger, lambda _: None)


def kill_while_writing(mesh: MeshRun, node: Node) -> int:
    """Kill a node while a client writes, and restart it; returns the acknowledged write count."""
    writer = mesh.writers_of(node)[0]
    enough = threading.Event()
    with ThreadPoolExecutor(max_workers=1) as pool:
        writing = pool.submit(
            write_until_killed,
            node,
            PROJECT,
            writer,
            writer.documents[FIRST:],
            mesh.ledger,
            enough,
            KILL_AFTER,
        )
        enough.wait(60)
        node.kill()
        acknowledged = writing.result()
    node.start()
    return acknowledged


def write_all(mesh: MeshRun) -> None:
    """Write all other texts, on all nodes in parallel."""
    with mesh.phase("All agents write all their texts"):
        before = len(mesh.ledger.written)
        begun = time.monotonic()
        with mesh.progress() as progress:
            bars = {
                node.name: progress.add_task(f"node {node.name}", total=0, rate="")
                for node in mesh.nodes
            }
            mesh.each(lambda node: write_rest(mesh, node, progress, bars[node.name]))
        seconds = time.monotonic() - begun
        stored = len(mesh.ledger.written)
        rate = (stored - before) / seconds
        texts = [
            (writer.name, document.text.lower().rstrip(".,!?;: "))
            for writer in mesh.writers
            for document in writer.documents
        ]
        mesh.findings.check(
            "stored", "memories stored", stored, ">=", len(set(texts)), "the answers of remember"
        )
        mesh.findings.note("stored_per_s", round(rate, 1))
        mesh.findings.check(
            "deduped",
            "repeated texts recognised as duplicates",
            mesh.ledger.deduped,
            ">=",
            len(texts) - len(set(texts)),
            "storage/content.py (normal form), node/memory/writing/remember.py",
        )
        mesh.say(
            f"{stored:,} memories stored, {rate:,.0f} a second while the nodes gossip; "
            f"{mesh.ledger.deduped} repeats recognised"
        )


def write_rest(mesh: MeshRun, node: Node, progress: Progress, bar: TaskID) -> None:
    """Write the remaining texts of a node in batches, round-robin over its agents."""
    known = {(each.agent, each.document.text) for each in mesh.ledger.of(node=node.name)}
    left = {writer.name: remaining(writer, known) for writer in mesh.writers_of(node)}
    progress.update(bar, total=sum(map(len, left.values())))
    begun = time.monotonic()
    done = 0

    def advance(count: int) -> None:
        nonlocal done
        done += count
        rate = f"{done / (time.monotonic() - begun):,.0f}/s"
        progress.update(bar, advance=count, rate=rate)
        mesh.note_residents(node.api.get("/api/status")["resident"])

    while any(left.values()) and not mesh.stopping.is_set():
        for writer in mesh.writers_of(node):
            part, left[writer.name] = left[writer.name][:BATCH], left[writer.name][BATCH:]
            if part:
                write_batches(node, PROJECT, writer, part, mesh.ledger, advance)


def remaining(writer: Writer, known: set[tuple[str, str]]) -> list[Document]:
    """The texts of a writer that are not stored yet, and the repeats of those that are."""
    seen: set[str] = set()
    left: list[Document] = []
    for document in writer.documents:
        if (writer.name, document.text) in known and document.text not in seen:
            seen.add(document.text)
            continue
        left.append(document)
    return left
