"""`python -m ops.bench NAME`: runs a benchmark; exit code 1 when it misses a limit."""

from __future__ import annotations

import argparse
import importlib
import inspect
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from ops.bench.gossip.options import LOADS, NODES
from ops.bench.releases import LAST_RELEASE

NAMES: Final = {
    "breadth": "every feature at a usual size and at ten times that: [FOLDER] (20 minutes)",
    "chat": "a chat's contexts and appends under load, next to pgvector: [FOLDER] (8 minutes)",
    "quality": "recall and contexts on public data in FOLDER, next to BM25 and cosine",
    "peers": "recalling and storing next to pgvector, LanceDB, mem0 and Chroma (7 minutes)",
    "against": "storing, recalls and contexts next to the last release: FOLDER [COMMIT]",
    "million": "capacity: churn, storing, memory, recall and start, up to --rows (25 minutes)",
    "users": "a user's recall among many next to pgvector, then erasures of users (20 minutes)",
    "gossip": "up to 1,000 simulated nodes, and the cost of sharing on real ones: [FOLDER]",
    "ask": "what a small team and simulated members find, next to one store (4 minutes)",
    "interests": "what agents hear and full members hold, against labels: FOLDER (25 minutes)",
    "retention": "chats while a new TTL deletes half of all turns: [FOLDER] (45 minutes)",
    "import": "reading every format at 1 MB and 10 MB; --size is in bytes (3 minutes)",
    "past": "importing --size commits of a repository, and recalls beside that past (3 minutes)",
    "backup": "encrypted backups, restores and erasures next to plain ones (30 minutes)",
    "erasures": "the disk space that each of --size erasures keeps on two nodes (3 minutes)",
    "index": "graph next to scan, and the node's choice; FOLDER is a .npy of vectors (10 minutes)",
    "smoke": "each of these at its smallest size, to see that it runs: [NAME ...]",
}
MODULES: Final = {
    "import": "import_growth",
    "ask": "ask_parts",
    "breadth": "breadth.measure",
    "chat": "chat.measure",
    "erasures": "erasure_size",
    "gossip": "gossip.parts",
    "interests": "interests.measure",
    "million": "million.growth",
    "peers": "peers.measure",
    "users": "users.measure",
}
"""Module names that differ from the name of their benchmark."""
WIDTH: Final = 120  # columns of the output


def parse(arguments: Sequence[str]) -> tuple[Callable[..., int], dict[str, Any]]:
    """The function that runs the named benchmark, and its options."""
    listed = "\n".join(f"  {name:10} {what}" for name, what in NAMES.items())
    parser = argparse.ArgumentParser(
        prog="ops/dev bench",
        description=f"Benchmarks:\n{listed}",
        epilog="A benchmark fails on a wrong result or on a loss against the last release, and only"
        " prints\nan ambition. Its last line is a JSON object: bench, bars, ambitions, figures.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("name", choices=NAMES, metavar="NAME")
    parser.add_argument(
        "--size",
        "--rows",
        type=int,
        help="number of memories; for `interests`, of subjects; for `quality`, of turns in a run",
    )
    parser.add_argument(
        "folders",
        nargs="*",
        metavar="FOLDER",
        help="the data of `chat`, `retention`, `quality`, `interests`, `gossip` and `against`;"
        " where `breadth` keeps its stores; the commit that `against` compares with,"
        " or the commit or checkout for `million`",
    )
    parser.add_argument(
        "--texts",
        type=Path,
        metavar="FILE",
        help="breadth, against, peers, index, users, million, backup: one text per line;"
        " default: Python's manual",
    )
    parser.add_argument(
        "--without",
        action="append",
        metavar="PART",
        help="leave out release, pgvector, hot or churn (million),"
        " cold, contexts or release (quality), bundled or minilm (interests), or any part of chat",
    )
    parser.add_argument(
        "--part",
        help="gossip: parts with commas between them, such as sharing or any of its loads"
        f" ({', '.join(LOADS)});"
        " breadth: a regular expression for the names of calls;"
        " ask: run only this part; quality: bundled, minilm, signals, graph, teams or coding;"
        " interests: watch or mesh;"
        " chat: any of pgvector, history, session, tokens, http, returning, reader, nodes,"
        " minilm and release, with commas between them;"
        " peers: ambitions, for only the recalls next to pgvector;"
        " against: users, append, calls, index for --size general memories,"
        " or laptop for the start and idling (3 minutes)",
    )
    parser.add_argument("--seed", type=int, help="gossip: repeat the run that printed this seed")
    parser.add_argument("--plot", type=Path, metavar="FILE", help="gossip: draw the walk as SVG")
    parser.add_argument("--nodes", type=int, help=f"gossip: nodes that share; default: {NODES}")
    parser.add_argument(
        "--delay", type=int, metavar="MS", help="gossip: delay their links by this much each way"
    )
    parser.add_argument(
        "--against",
        nargs="?",
        const=LAST_RELEASE,
        metavar="COMMIT",
        help="gossip: also measure sharing with this commit, or with the last release",
    )
    options = vars(parser.parse_args(arguments))
    name = options.pop("name")
    run = importlib.import_module(f"ops.bench.{MODULES.get(name, name)}").run
    given = {option: value for option, value in options.items() if value not in (None, [])}
    for option in given.keys() - inspect.signature(run).parameters.keys():
        parser.error(f"{name} takes no {'FOLDER' if option == 'folders' else f'--{option}'}")
    return run, given


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark; returns the exit code."""
    run, given = parse(sys.argv[1:] if arguments is None else arguments)
    signal.signal(signal.SIGTERM, _interrupt)
    console = Console()
    if not console.is_terminal:
        console = Console(width=WIDTH)
    try:
        return run(console, **given)
    except KeyboardInterrupt:
        console.print("interrupted", style="bold red")
        return 130


def _interrupt(number: int, frame: object) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
