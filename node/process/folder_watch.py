"""Follows the files of a folder."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from pathlib import Path

import trio
from watchfiles import awatch


async def follow_folder(
    folder: Path, on_change: Callable[[], Awaitable[None]], seconds: float
) -> None:
    """Call `on_change` once the folder is watched, and then after each change, for `seconds`.

    Creates the folder if necessary. The first call may overlap with the second. Raises OSError if
    the folder cannot be watched, as when the system's watches are used up.
    """
    await trio.Path(folder).mkdir(mode=0o700, exist_ok=True)
    stop = trio.Event()
    watch = awatch(folder, watch_filter=None, recursive=False, stop_event=stop)
    async with trio.open_nursery() as nursery, aclosing(watch):
        # These tasks first run when the loop below waits, so no file can slip in before the watch.
        nursery.start_soon(on_change)
        nursery.start_soon(_stop_after, seconds, stop)
        async for _ in watch:
            await on_change()


async def _stop_after(seconds: float, stop: trio.Event) -> None:
    """Stop a watch after some time, or at a cancellation, which its thread would not notice."""
    try:
        await trio.sleep(seconds)
    finally:
        stop.set()
