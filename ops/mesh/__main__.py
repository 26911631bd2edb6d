"""`python -m ops.mesh`: runs and checks a mesh of real nodes with default gossip settings."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from rich.console import Console

from ops.mesh import (
    ask_checks,
    erasure_check,
    forget_checks,
    recall_checks,
    report,
    setup,
    team_checks,
    tour,
    writes,
)
from ops.mesh.api import ApiError, Unreachable
from ops.mesh.evidence import EvidenceFault
from ops.mesh.mesh_run import PROJECT, MeshRun, NotInTime
from ops.mesh.nodes import NodeFailed, await_exit, create_nodes
from ops.mesh.writers import ALL_NAMES, NAMES, FeedError, Writer, assign
from ops.tooling.corpus import CorpusError, Document, load_default, load_folder

CEILING = 800  # maximum memories in a node's in-memory index, so that some are evicted
INTERRUPTED = "interrupted"
WIDTH = 120  # columns of the output
FAULTS = (ApiError, Unreachable, NodeFailed, NotInTime, FeedError, EvidenceFault)


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    """The options of a run."""
    parser = argparse.ArgumentParser(
        prog="ops/dev mesh",
        description="Starts real nodes on this machine. Their agents remember, recall, "
        "gossip, forget and erase, and the run checks the results. The exit code is 0 when all "
        "checks pass. The default is a short tour; every option but --keep selects the full run.",
    )
    parser.add_argument(
        "--full", action="store_true", help="the full run, with 3,300 texts and killed nodes"
    )
    parser.add_argument(
        "--nodes",
        type=int,
        default=len(NAMES),
        choices=range(len(NAMES), len(ALL_NAMES) + 1),
        metavar="N",
        help=f"number of nodes, {len(NAMES)} (the default) to {len(ALL_NAMES)}",
    )
    parser.add_argument(
        "--input",
        type=Path,
        metavar="FOLDER",
        help="use the documents of this folder instead of Python's documentation",
    )
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the report as JSON")
    parser.add_argument(
        "--keep", action="store_true", help="keep the nodes running and print how to use them"
    )
    parser.add_argument(
        "--ceiling",
        type=int,
        default=0,
        help="memories in the hot graph of a node (default: fewer than its agents write, so "
        "that it evicts some)",
    )
    parser.add_argument("--seed", type=int, default=0, help="seed for the samples that are checked")
    options = parser.parse_args(arguments)
    options.full = any(not "--keep".startswith(each) for each in arguments)  # it may be shortened
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the mesh; returns the exit code."""
    options = parse(sys.argv[1:] if arguments is None else arguments)
    console = Console()
    if not console.is_terminal:
        console = Console(width=WIDTH)
    signal.signal(signal.SIGTERM, _interrupt)
    if not options.full:
        return run_tour(console, keep=options.keep)
    try:
        documents = load_folder(options.input, options.seed) if options.input else load_default()
    except CorpusError as error:
        console.print(f"ops/dev mesh: {error}", style="bold red", highlight=False)
        return 2
    return run(options, documents, console)


def run_tour(console: Console, *, keep: bool) -> int:
    """Take the short tour; returns the exit code."""
    mesh = tour.prepare(new_root(), console)
    console.print("[bold]A tour of mnemesh[/], on real nodes. Every step is checked.")
    seconds = carry_out(mesh, tour.Tour(mesh).run, keep=keep)
    report.show_verdict(console, mesh.findings, seconds)
    if mesh.findings.ok:
        tour.show_next_steps(mesh, is_running=keep)
    return finish(mesh, keep=keep)


def run(options: argparse.Namespace, documents: Sequence[Document], console: Console) -> int:
    """Run all phases, stop the nodes, remove their folders, and print the report."""
    names = ALL_NAMES[: options.nodes]
    writers = assign(documents, built_in=options.input is None, names=names)
    if len({writer.node for writer in writers}) < len(names):
        console.print(f"ops/dev mesh: too few texts for {len(names)} nodes", style="bold red")
        return 2
    root = new_root()
    ceiling = options.ceiling or ceiling_for(writers)
    nodes = create_nodes(root, names, ceiling, tuned=False)
    for node in nodes:
        node.config["search"] = {"index": "graph"}  # however low the ceiling is
        node.write_config()
    mesh = MeshRun(root, nodes, writers, console, ceiling)
    total = sum(len(writer.documents) for writer in writers)
    console.print(
        f"[bold]mnemesh[/]: {len(names)} nodes, {len(writers)} agents, {total:,} texts; workspaces "
        f"and logs in {root}"
    )
    rng = random.Random(options.seed)
    seconds = carry_out(mesh, lambda: run_phases(mesh, rng), keep=options.keep)
    mesh.findings.note("seconds", round(seconds, 1))
    mesh.findings.note("phases", [{"name": n, "seconds": s} for n, s in mesh.phases])
    report.show(console, mesh.findings, seconds)
    if options.json is not None:
        report.write(options.json, mesh.findings)
    if options.keep and mesh.findings.ok:
        report.show_nodes(console, mesh.nodes, PROJECT)
    return finish(mesh, keep=options.keep)


def new_root() -> Path:
    """A temporary folder for the workspaces and logs."""
    root = Path(tempfile.mkdtemp(prefix="mnm-"))
    root.chmod(0o755)
    return root


def carry_out(mesh: MeshRun, steps: Callable[[], None], *, keep: bool) -> float:
    """Run the steps and return their seconds. The nodes are kept only after a success."""
    begun = time.monotonic()
    is_kept = False
    try:
        steps()
        is_kept = keep and mesh.findings.ok
    except FAULTS as error:
        mesh.findings.failure = f"{type(error).__name__}: {error}"
    except KeyboardInterrupt:
        mesh.findings.failure = INTERRUPTED
    finally:
        if not is_kept:
            stop_nodes(mesh)
    return time.monotonic() - begun


def finish(mesh: MeshRun, *, keep: bool) -> int:
    """Remove the folders unless they are kept or explain a failure; returns the exit code."""
    if mesh.findings.failure == INTERRUPTED:
        shutil.rmtree(mesh.root, ignore_errors=True)
        return 130
    if not mesh.findings.ok:
        mesh.console.print(f"workspaces and logs are in {mesh.root}", highlight=False)
        return 1
    if not keep:
        shutil.rmtree(mesh.root, ignore_errors=True)
    return 0


def run_phases(mesh: MeshRun, rng: random.Random) -> None:
    """All phases in order."""
    team_checks.keep_everything(mesh.nodes)
    setup.build_mesh(mesh)
    team_checks.check_small_team(mesh)
    writes.write_through_kill(mesh)
    writes.write_all(mesh)
    recall_checks.check_gossip(mesh)
    recall_checks.check_own_recall(mesh, rng)
    recall_checks.check_cross_recall(mesh, rng)
    ask_checks.check_questions(mesh, rng)
    forget_checks.check_forget(mesh, rng)
    forget_checks.check_forget_while_down(mesh, rng)
    forget_checks.check_reload(mesh)
    erasure_check.erase(mesh, rng)


def stop_nodes(mesh: MeshRun) -> None:
    """Stop all nodes and check that no process is left; cannot be interrupted."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    for node in mesh.nodes:
        try:
            node.stop()
        except NodeFailed as error:
            mesh.findings.failure = mesh.findings.failure or str(error)
    left = await_exit(mesh.root)
    mesh.findings.check(
        "processes_left",
        "processes of the nodes after their stop",
        len(left),
        "==",
        0,
        f"ps -fp {','.join(map(str, left))}",
    )


def ceiling_for(writers: Sequence[Writer]) -> int:
    """A hot graph size limit below each node's number of texts, so that each node must evict."""
    own = [
        sum(len(writer.documents) for writer in writers if writer.node == name)
        for name in {writer.node for writer in writers}
    ]
    return max(1, min(CEILING, min(own) * 9 // 10))


def _interrupt(number: int, frame: object) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main())
