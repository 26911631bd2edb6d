"""Prints the results of a run as a table, and writes them as JSON."""

from __future__ import annotations

import json
import os
from pathlib import Path

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from ops.mesh.findings import Findings, shown
from ops.mesh.nodes import Node


def show(console: Console, findings: Findings, seconds: float) -> None:
    """Print all checks, and for failed ones where to look."""
    table = Table(title="Checks", title_justify="left", header_style="bold")
    table.add_column("check", no_wrap=True)
    table.add_column("value", justify="right", no_wrap=True)
    table.add_column("limit", no_wrap=True)
    table.add_column("ok", justify="center", no_wrap=True)
    table.add_column("meaning")
    for check in findings.checks:
        mark = "[green]ok[/]" if check.ok else "[bold red]NO[/]"
        table.add_row(check.name, shown(check.value), check.limit_text, mark, check.what)
    console.print()
    console.print(table)
    show_verdict(console, findings, seconds)


def show_verdict(console: Console, findings: Findings, seconds: float) -> None:
    """Print whether the run passed, and otherwise why not."""
    for check in findings.checks:
        if not check.ok:
            console.print(
                f"[bold red]{check.name}[/] look at: {escape(check.look_at)}", highlight=False
            )
    if findings.failure:
        console.print(f"[bold red]the run failed:[/] {escape(findings.failure)}")
    failed = sum(not check.ok for check in findings.checks)
    if findings.ok:
        console.print(
            f"\n[bold green]All {len(findings.checks)} checks passed[/] ({seconds:.0f} s)"
        )
    elif failed:
        of = f"{failed} of {len(findings.checks)} checks failed"
        console.print(f"\n[bold red]{of}[/] ({seconds:.0f} s)")


def write(path: Path, findings: Findings) -> None:
    """Write the report as JSON, atomically."""
    fresh = path.with_name(f".{path.name}.{os.getpid()}")
    text = json.dumps(_finite(findings.as_dict()), indent=2, ensure_ascii=False)
    fresh.write_text(f"{text}\n", encoding="utf-8")
    fresh.replace(path)


def show_nodes(console: Console, nodes: list[Node], project: str) -> None:
    """Print how to use and stop the nodes that keep running."""
    console.print("\n[bold]The nodes keep running.[/] Tokens are valid for a day.")
    for node in nodes:
        pid = node.process.pid if node.process else "-"
        console.print(
            f"  {node.name}  {node.api.url}  pid {pid}  {node.workspace}", highlight=False
        )
        console.print(f"     token {node.token}", highlight=False, soft_wrap=True)
    console.print(f"  project {project}; try on any of them:")
    first = nodes[0].api.url
    console.print(
        f"  curl -s {first}/api/memory/recall -H 'Authorization: Bearer {nodes[0].token}' "
        "-H 'Content-Type: application/json' "
        '-d \'{"query": "how are tasks cancelled?"}\'',
        highlight=False,
        soft_wrap=True,
    )
    pids = " ".join(str(node.process.pid) for node in nodes if node.process)
    console.print(f"  to stop them: kill {pids}", highlight=False)


def _finite(value: object) -> object:
    """The value with NaN and infinity, which JSON lacks, replaced by None."""
    if isinstance(value, dict):
        return {key: _finite(part) for key, part in value.items()}
    if isinstance(value, list):
        return [_finite(part) for part in value]
    if isinstance(value, float) and (value != value or value in (float("inf"), -float("inf"))):
        return None
    return value
