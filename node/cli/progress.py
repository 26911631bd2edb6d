"""Progress display on standard error: a bar on a terminal, else a line every 10 s."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import click

LINE_S: Final = 10.0  # seconds between progress lines without a terminal


@contextmanager
def shown_progress(
    what: str, total: int | Callable[[], int | None] | None = None, done: int = 0
) -> Iterator[Callable[[int], None]]:
    """Show progress; yields a function that adds to the number of items done.

    `what` names the work, such as `importing`. `total` may be a function, if it is known later.
    """
    number = total if callable(total) else lambda: total
    if sys.stderr.isatty():
        from node.cli.progress_bar import progress_bar

        with progress_bar(what, has_total=total is not None) as progress:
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
