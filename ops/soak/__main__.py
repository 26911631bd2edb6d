"""`python -m ops.soak`: runs a chat service on a real node; exit code 1 when a check fails."""

from __future__ import annotations

import argparse
import asyncio
import secrets
import signal
import sys
from collections.abc import Sequence

from rich.console import Console

from ops.bench.__main__ import WIDTH
from ops.bench.bench_node import on_a_node
from ops.bench.result import Result
from ops.mesh.nodes import Node
from ops.soak.soak_run import CLIENTS, Soak, ceiling_for


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """The options of a run."""
    parser = argparse.ArgumentParser(
        prog="ops/dev soak", description="Runs a chat service on one node, and checks its answers."
    )
    parser.add_argument("--seconds", type=float, default=1_200, help="of chats (default: 1200)")
    parser.add_argument("--users", type=int, default=1_000, help="default: 1000")
    parser.add_argument(
        "--seed",
        type=int,
        default=secrets.randbelow(1 << 32),
        help="each client makes the same calls again (default: random)",
    )
    options = parser.parse_args(arguments)
    if options.users < CLIENTS:
        parser.error(f"--users must be at least {CLIENTS}, one for each client")
    if options.seconds <= 0:
        parser.error("--seconds must be more than 0")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the soak; returns the exit code."""
    options = parse(arguments)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    console = Console(width=None if sys.stdout.isatty() else WIDTH, highlight=False)
    console.print(
        f"ops/dev soak --seconds {options.seconds:g} --users {options.users} --seed {options.seed}"
    )

    def soak(node: Node, result: Result, console: Console) -> None:
        asyncio.run(Soak(node, result, console, options.users, options.seconds, options.seed).run())

    ceiling = ceiling_for(options.users)
    eviction = {"ceiling": ceiling}
    try:
        return on_a_node("soak", "", ceiling, soak, console, keep_if_failed=True, eviction=eviction)
    except KeyboardInterrupt:
        console.print("interrupted", style="bold red")
        return 130


if __name__ == "__main__":
    sys.exit(main())
