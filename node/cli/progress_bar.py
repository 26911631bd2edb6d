"""The progress bar on a terminal. Only a command that shows one imports it, since rich is slow."""

from __future__ import annotations

from rich.console import Console
from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    ProgressColumn,
    Task,
    TextColumn,
    TimeRemainingColumn,
)
from rich.text import Text


class _Rate(ProgressColumn):
    """Items per second."""

    def render(self, task: Task) -> Text:
        speed = task.finished_speed or task.speed
        return Text(f"{speed:,.0f}/s" if speed else "-/s")


def progress_bar(what: str, *, has_total: bool) -> Progress:
    """A bar on standard error; without a total, only the count and the rate."""
    known = (BarColumn(), MofNCompleteColumn(), _Rate(), TimeRemainingColumn())
    columns = known if has_total else (TextColumn("{task.completed:,}"), _Rate())
    return Progress(TextColumn(what), *columns, console=Console(stderr=True))
