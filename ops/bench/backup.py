"""Encrypted backups and restores next to plain ones, then erasures with and without a keyring.

The commands run on a stopped node. The two restored nodes erase the same users in turn.
"""

from __future__ import annotations

import re
import statistics
import subprocess
import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.bench_node import on_a_node
from ops.bench.result import Result
from ops.bench.users import bulk_load
from ops.bench.users.measure import await_loaded, erase_user, stopped
from ops.bench.users.population import Population, User
from ops.mesh.nodes import COMMAND, Node, NodeFailed
from ops.tooling.corpus import real_texts

ROWS: Final = 1_000_000
ERASURES: Final = 20
MAX_MIB: Final = 400


def run(console: Console, size: int = ROWS, texts: Path | None = None) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    return on_a_node("backup", "plain", size, partial(_measure, size, real_texts(texts)), console)


def _measure(
    size: int, corpus: Sequence[str], node: Node, result: Result, console: Console
) -> None:
    people, root = Population.of(size, len(corpus)), node.workspace.parent
    result.notes.append(f"{size:,} memories of {len(people.users):,} users, bulk-loaded.")
    bulk_load.load(stopped(node), people.users, corpus)
    console.print("loaded")
    restored, figures, keyring = [], result.figures, root / "keyring"
    for kind in ("plain", "encrypted"):
        folder, place = root / f"{kind}-backup", root / kind
        options: list[str | Path] = ["--keyring", keyring] if kind == "encrypted" else []
        if options:
            node.write_config({"backup": {"keyring": str(keyring)}})
        commands: dict[str, list[str | Path]] = {
            "backup": ["--path", node.workspace],
            "restore": ["--path", place, "--alone", "--accept", *options],
        }
        for verb, arguments in commands.items():
            seconds, mib = _command(node, verb, folder, *arguments)
            figures[f"{kind}_{verb}_s"], figures[f"{kind}_{verb}_peak_mib"] = round(seconds, 2), mib
            console.print(f"{kind} {verb}: {seconds:.1f} s, {mib} MiB of memory")
        figures[f"{kind}_mib"] = sum(each.stat().st_size for each in folder.rglob("*")) >> 20
        restored.append(replace(node, workspace=place, log=place.with_suffix(".log"), process=None))
    figures["keyring_kib"] = keyring.stat().st_size >> 10
    for verb in ("backup", "restore"):
        ratio = figures[f"encrypted_{verb}_s"] / figures[f"plain_{verb}_s"]
        result.aim(verb, "time of the encrypted one by that of the plain one", ratio, "<=", 2)
        peak = figures[f"encrypted_{verb}_peak_mib"]
        result.check(f"{verb}_mib", "peak memory of the command, at any size", peak, "<=", MAX_MIB)
    try:
        for each in restored:
            each.spawn()
        for each in restored:
            await_loaded(each, size)
        _erase(restored, people.erased[:ERASURES], result)
        for each in restored:
            each.stop()
    finally:
        for each in restored:
            each.kill()


def _command(node: Node, *arguments: str | Path) -> tuple[float, int]:
    """The seconds of a command, and its peak memory in MiB without PostgreSQL's programs."""
    begun, peak = time.perf_counter(), 0
    with subprocess.Popen(
        [*COMMAND, *arguments],
        env=node.environment(),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        while process.poll() is None:
            status = Path(f"/proc/{process.pid}/status").read_text(encoding="utf-8")
            peak = max([peak, *map(int, re.findall(r"VmHWM:\s+(\d+)", status))])
            time.sleep(0.05)
        if process.returncode:
            raise NodeFailed(f"{arguments[0]}: {process.communicate()[1]}")
    return time.perf_counter() - begun, peak >> 10


def _erase(nodes: Sequence[Node], users: Sequence[User], result: Result) -> None:
    seconds: list[list[float]] = [[] for _ in nodes]
    for user in users:
        for node, times in zip(nodes, seconds, strict=True):
            begun = time.perf_counter()
            erase_user(node, user)
            times.append(time.perf_counter() - begun)
    plain, encrypted = map(statistics.median, seconds)
    result.figures |= {"plain_erase_s": round(plain, 3), "keyring_erase_s": round(encrypted, 3)}
    result.aim("erase", "median with a keyring by that without", encrypted / plain, "<=", 1.2)
