"""`python -m ops.bench NAME`: runs a benchmark; exit code 1 when a limit is exceeded."""

from __future__ import annotations

import argparse
import importlib
import inspect
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rich.console import Console

NAMES: Final = {
    "peers": "recalling and storing next to pgvector, LanceDB, mem0 and Chroma (7 minutes)",
    "import": "reading every format at 1 MB and 10 MB; --size is in bytes (3 minutes)",
    "import-rate": "files over `mnemesh import` next to batches over the agent port (3 minutes)",
    "store": "items through LangGraph's store next to PostgresStore; puts in batches (2 minutes)",
    "quality": "recall on public data in FOLDER with each model, next to BM25 and cosine",
    "sessions": "appends, contexts, the prompt hook and its tokens next to 0.3's (2 minutes)",
    "secrets": "what the filter misses and wrongly removes; FOLDER is gitleaks.toml (10 seconds)",
    "against": "storing, recalls and contexts next to an earlier commit: FOLDER [COMMIT]",
    "text": "quality on two docstring tasks next to BM25; FOLDER is an ONNX model (1 minute)",
    "graph": "the knowledge graph: changes, reads, recalls with and without it (5 minutes)",
    "projection": "a map of memories, and /health while it is computed (2 minutes)",
    "page": "the web page in Chromium with a large graph; recalls meanwhile (3 minutes)",
    "pipeline": "batches with and without the comparison of new memories (2 minutes)",
    "ask": "what a small team and simulated members find, next to one store (4 minutes)",
    "ask-nodes": "questions to 12 real nodes: answers, times, members that do not help (3 minutes)",
    "gossip": "walks and tombstones on up to 1,000 simulated nodes; bursts and idling on real ones",
    "relay": "behind NAT: joining, relayed next to direct questions, a stall (root; 2 minutes)",
    "million": "capacity: storing, memory, recall and start, up to --rows (15 minutes)",
    "index": "graph next to scan, and the choice of auto; FOLDER is a .npy of vectors (10 minutes)",
    "filter": "filtered searches next to a comparison with all that pass (2 minutes)",
    "churn": "half of the hot graph replaced 20 times: recall, memory, file (10 minutes)",
    "loop": "delays of the event loop while the hot graph is written (3 minutes)",
    "restart": "loading the hot graph from its snapshot, start and idling of a node (15 minutes)",
    "erase": "erasures on three nodes next to a plain DELETE, and recalls meanwhile (15 minutes)",
    "backup": "encrypted backups, restores and erasures next to plain ones (30 minutes)",
    "retention": "recalls and remembers during passes of retention and between them (3 minutes)",
    "hostile": "latency with and without 100 clients that break the protocols (4 minutes)",
    "readers": "recalls of a node alone and with one reader, and their CPU time (2 minutes)",
    "switch": "calls during a switch of the embedding model; FOLDER is an ONNX model (3 minutes)",
    "users": "a user's recall among many next to pgvector, then erasures of users (20 minutes)",
}
MODULES: Final = {
    "import": "import_growth",
    "import-rate": "import_files",
    "ask": "ask_parts",
    "ask-nodes": "ask_nodes",
    "gossip": "gossip.parts",
    "million": "million.growth",
    "peers": "peers.measure",
    "users": "users.measure",
}
"""Module names that differ from the name of their benchmark."""
WIDTH: Final = 120  # columns of the output


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark; returns the exit code."""
    listed = "\n".join(f"  {name:10} {what}" for name, what in NAMES.items())
    parser = argparse.ArgumentParser(
        prog="ops/dev bench",
        description=f"Benchmarks:\n{listed}",
        epilog="The last line of the output is one JSON object: bench, bars, figures.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("name", choices=NAMES, metavar="NAME")
    parser.add_argument(
        "--size", "--rows", type=int, help="number of memories (not for import-rate)"
    )
    parser.add_argument(
        "folders",
        nargs="*",
        metavar="FOLDER",
        help="what `import-rate` imports; the model of `text`; the data of `quality` and `against`;"
        " the checkout or commit that `million` compares with",
    )
    parser.add_argument(
        "--texts",
        type=Path,
        metavar="FILE",
        help="against, peers, index, users, million, readers: one text per line;"
        " default: Python's manual",
    )
    parser.add_argument(
        "--without",
        action="append",
        metavar="PART",
        help="leave out release, pgvector or hot (million), or cold or contexts (quality)",
    )
    parser.add_argument(
        "--part",
        help="gossip, ask: run only this part; quality: bundled, minilm or signals; against: users",
    )
    parser.add_argument("--seed", type=int, help="gossip: repeat the run that printed this seed")
    parser.add_argument("--plot", type=Path, metavar="FILE", help="gossip: draw the walk as SVG")
    options = vars(parser.parse_args(sys.argv[1:] if arguments is None else arguments))
    name = options.pop("name")
    run = importlib.import_module(f"ops.bench.{MODULES.get(name, name)}").run
    given = {option: value for option, value in options.items() if value not in (None, [])}
    for option in given.keys() - inspect.signature(run).parameters.keys():
        parser.error(f"{name} takes no {'FOLDER' if option == 'folders' else f'--{option}'}")
    signal.signal(signal.SIGTERM, _interrupt)
    console = Console()
    if not console.is_terminal:
        console = Console(width=WIDTH)
    try:
        code = run(console, **given)
    except KeyboardInterrupt:
        console.print("interrupted", style="bold red")
        return 130
    return int(code)


def _interrupt(number: int, frame: object) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
