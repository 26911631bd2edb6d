"""Progress display on standard error: a bar on a terminal, else a line every 10 s."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import click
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

LINE_S: Final = 10.0  # seconds between progress lines without a terminal


class _Rate(ProgressColumn):
    """Items per second."""

    def render(self, task: Task) -> Text:
        speed = task.finished_speed or task.speed
        return Text(f"{speed:,.0f}/s" if speed else "-/s")


@contextmanager
def shown_progress(
    what: str, total: int | Callable[[], int | None] | None = None, done: int = 0
) -> Iterator[Callable[[int], None]]:
    """Show progress; yields a function that adds to the number of items done.

    `what` names the work, such as `importing`. `total` may be a function, if it is known later.
    """
    number = total if callable(total) else lambda: total
    if sys.stderr.isatty():
        known = (BarColumn(), MofNCompleteColumn(), _Rate(), TimeRemainingColumn())
        columns = (TextColumn("{task.completed:,}"), _Rate()) if total is None else known
        with Progress(TextColumn(what), *columns, console=Console(stderr=True)) as progress:
            task = progress.add_task(what, total=number(), completed=done)
            yield lambda count: progress.update(task, advance=count, total=number())
        return
    started = shown = time.monotonic()
    count = done

    def advance(more: int) -> None:
        nonlocal count, shown
        count += more
        now = time.monotonic()
        if now - shown >= LINE_S:
            shown = now
            known = number()
            all_ = "" if known is None else f" of {known:,}"
            rate = (count - done) / (now - started)
            click.echo(f"{what}: {count:,}{all_}, {rate:,.0f}/s", err=True)

    yield advance
