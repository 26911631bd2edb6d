"""The report of an import, as text or as JSON.

Of the text, only the line with the counts goes to standard output.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

import click

from node.cli.terminal import safe
from node.importing.parsers.formats import BY_SUFFIX
from node.importing.parsers.piece import is_routine
from node.importing.sources import Findings
from node.importing.summary import SHOWN, Note, Summary

MAX_IMPORTANT_NOTES: Final = 3 * SHOWN
"""More of these are listed than of the routine notes, since the user may have to act on them."""


def json_report(
    summary: Summary, findings: Findings, *, dry_run: bool, history: bool
) -> dict[str, Any]:
    """What `--json` prints, apart from the counts of a sync."""
    report = asdict(summary)
    del report["hidden"], report["withheld"], report["scrubbed"]  # They are among the notes.
    if not summary.past_ttl:
        del report["past_ttl"]
    if not history:
        del report["earlier"], report["commits"]
    report["notes"] = [
        {"place": note.place, "note": note.text, "count": note.times}
        for note in summary.notes(findings)
    ]
    if dry_run:
        report["dry_run"] = True
    return report


def imported_line(summary: Summary) -> str:
    """The counts of an import."""
    updated = f"{summary.updated} updated, " if summary.updated else ""
    return (
        f"{summary.stored} stored, {updated}{summary.deduped} known already, "
        f"{summary.refused} refused, {summary.failed} failed"
    )


def history_line(summary: Summary, *, dry_run: bool) -> str:
    """The counts of `--history`."""
    counts = f"{summary.earlier} earlier wordings and {summary.commits} commit messages"
    return f"would keep up to {counts}" if dry_run else f"{counts} kept"


def would_import_line(summary: Summary, *, has_node: bool) -> str:
    """The counts of a dry run."""
    if not has_node:
        text = f"would import {summary.read - summary.failed}, {summary.failed} with errors"
        return f"{text}; no node is running, so duplicates were not checked"
    updated = f"update {summary.updated}, " if summary.updated else ""
    refused = f"{summary.refused} refused, " if summary.refused else ""
    return (
        f"would import {summary.stored}, {updated}{summary.deduped} known already, "
        f"{refused}{summary.failed} with errors"
    )


def print_report(counts: str, summary: Summary, findings: Findings, *, has_sources: bool) -> None:
    """Print the line with the counts, and then the failures, skipped files and notes."""
    click.echo(counts)
    if has_sources and not summary.read:
        click.echo(f"nothing to import; the supported files are {', '.join(BY_SUFFIX)}", err=True)
    failures = [(each["place"], each["error"]) for each in summary.failures]
    print_places(failures, total=summary.failed + summary.refused)
    if summary.skipped:
        click.echo(f"files skipped: {summary.skipped}", err=True)
        skipped = [(each["place"], each["reason"]) for each in summary.skipped_files]
        print_places(skipped, total=summary.skipped)
    notes = summary.notes(findings)
    important = [note for note in notes if not is_routine(note.text)]
    routine = [note for note in notes if is_routine(note.text)]
    _print_notes("notes:", important, limit=MAX_IMPORTANT_NOTES)
    _print_notes("routine notes:", routine, limit=SHOWN)


def warn_of_retention(summary: Summary) -> None:
    """Warn of the texts that are older than a retention rule allows."""
    for rule, count in summary.past_ttl.items():
        texts = "1 text is" if count == 1 else f"{count:,} texts are"
        warning = f"{texts} already due under {rule}, and will be deleted at the next retention run"
        click.echo(safe(f"warning: {warning}"), err=True)


def print_places(shown: Sequence[tuple[str, str]], *, total: int) -> None:
    """Print places with a text for each, and how many of the total are left out."""
    for place, text in shown:
        click.echo(f"  {safe(place)}: {safe(text)}", err=True)
    if total > len(shown):
        click.echo(f"  and {total - len(shown)} more", err=True)


def _print_notes(heading: str, notes: Sequence[Note], *, limit: int) -> None:
    if not notes:
        return
    click.echo(heading, err=True)
    shown = []
    for note in notes[:limit]:
        repeats = f" ({note.times} times)" if note.times > 1 else ""
        shown.append((note.place, note.text + repeats))
    print_places(shown, total=len(notes))
