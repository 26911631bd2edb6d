"""Whether a node finds rare notes through its HNSW graph as well as by the scan.

Each store gets its own node, since the graph does not serve an agent that sees few of the memories.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from rich.console import Console

from mnemesh import BlockingClient, MemoryDraft
from ops.bench import rare_notes
from ops.bench.bench_node import has_chosen_index, on_a_node
from ops.bench.result import Result
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node

BATCH: Final = 100
WAIT_S: Final = 300.0


def run(console: Console, real_texts: Mapping[str, Sequence[str]]) -> int:
    """Measure the generated stores, and the notes among each set of real texts."""
    stores = rare_notes.stores()
    stores |= {name: rare_notes.among(texts) for name, texts in real_texts.items()}
    code = 0
    for name, texts in stores.items():
        code |= on_a_node("quality", "scan", len(texts), partial(_measure, name, texts), console)
    return code


def _measure(name: str, texts: Sequence[str], node: Node, result: Result, console: Console) -> None:
    console.print(f"{name}: storing {len(texts):,} texts, and waiting for the trial ...")
    status = partial(node.api.get, "/api/status")
    drafts = [MemoryDraft(text, source_id=str(number)) for number, text in enumerate(texts)]
    with BlockingClient(node.workspace) as client:
        for start in range(0, len(drafts), BATCH):
            client.remember_batch(drafts[start : start + BATCH])
        wait_until(lambda: has_chosen_index(status()), WAIT_S, "the trial of the graph")
        by_default = _count_found(client)
        wait_until(lambda: status()["hot"]["measured_recall"] is not None, WAIT_S, "the figure")
        hot = status()["hot"]
        node.write_config({"search": {"index": "scan"}})
        client.api.reload()
        wait_until(lambda: status()["hot"]["index"] == "scan", WAIT_S, "the change to the scan")
        by_scan = _count_found(client)
    result.figures |= {"index": hot["index"], "recall_in_status": hot["measured_recall"]}
    meaning = f"rare notes found with the {hot['index']}; the limit is what the scan finds"
    result.check(f"rare_{name}", meaning, by_default, ">=", by_scan)


def _count_found(client: BlockingClient) -> int:
    return sum(
        note in [hit.content for hit in client.recall(question).hits]
        for question, note in rare_notes.NOTES_BY_QUESTION.items()
    )
