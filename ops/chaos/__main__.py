"""`python -m ops.chaos`: runs real nodes through faults while agents write, and checks them."""

from __future__ import annotations

import argparse
import secrets
import shutil
import signal
import string
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rich.console import Console

from mnemesh.client import ClientError
from ops.chaos.chaos_run import run
from ops.mesh import report
from ops.mesh.__main__ import FAULTS, WIDTH, stop_nodes
from ops.mesh.mesh_run import MeshRun
from ops.mesh.nodes import create_nodes

NODES: Final = range(2, 8)
CEILING: Final = 500
"""Maximum memories in a node's hot graph (in-memory index); a run of 120 s writes more."""


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """The options of a run."""
    parser = argparse.ArgumentParser(
        prog="ops/dev chaos",
        description="Kills, pauses and restarts real nodes while agents remember, import, "
        "correct, forget and erase, and compares what the nodes return afterwards with the "
        "acknowledged calls. The exit code is 1 on a violation.",
    )
    parser.add_argument(
        "--seconds", type=float, default=120.0, help="how long agents write (default: 120)"
    )
    parser.add_argument("--nodes", type=int, choices=NODES, default=3, help="default: 3")
    parser.add_argument(
        "--seed", type=int, help="makes the same plan of faults and calls again (default: random)"
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the report as JSON")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the nodes, writers and faults; returns the exit code."""
    options = parse(sys.argv[1:] if arguments is None else arguments)
    seed = secrets.randbelow(1 << 32) if options.seed is None else options.seed
    names = string.ascii_uppercase[: options.nodes]
    console = Console()
    if not console.is_terminal:
        console = Console(width=WIDTH)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root = Path(tempfile.mkdtemp(prefix="mnm-"))
    root.chmod(0o755)
    nodes = create_nodes(root, names, CEILING)
    for node in nodes:
        node.config["gossip"]["tau"] = -1  # no similarity threshold: accept all memories
        node.write_config()
    mesh = MeshRun(root, nodes, [], console, CEILING)
    console.print(
        f"[bold]mnemesh[/]: {len(names)} nodes, {options.seconds:g} s of writes and faults, seed "
        f"[bold]{seed}[/]; workspaces, logs and journal.jsonl in {root}"
    )
    begun = time.monotonic()
    code = None
    try:
        run(mesh, seed, options.seconds)
    except (*FAULTS, ClientError) as error:
        mesh.findings.failure = f"{type(error).__name__}: {error}"
    except KeyboardInterrupt:
        mesh.findings.failure = "interrupted"
        code = 130
    finally:
        stop_nodes(mesh)
    report.show(console, mesh.findings, time.monotonic() - begun)
    if options.json is not None:
        report.write(options.json, mesh.findings)
    if mesh.findings.ok or code:
        shutil.rmtree(root, ignore_errors=True)
    else:
        console.print(
            f"workspaces, logs and journal.jsonl are in {root}\nthe same plan again: ops/dev chaos "
            f"--seed {seed} --seconds {options.seconds:g} --nodes {len(names)}",
            highlight=False,
        )
    return code or (0 if mesh.findings.ok else 1)


if __name__ == "__main__":
    sys.exit(main())
