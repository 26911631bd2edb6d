"""A folder is followed from the first call on, until its time is over or it is cancelled."""

from __future__ import annotations

import math
from pathlib import Path

import trio

from node.process.folder_watch import follow_folder


async def test_a_file_that_the_first_call_writes_is_noticed(tmp_path: Path) -> None:
    folder = trio.Path(tmp_path / "new")
    seen: list[list[str]] = []

    async def on_change() -> None:
        seen.append([each.name for each in await folder.iterdir()])
        if len(seen) == 1:
            await (folder / "event").touch()
        else:
            following.cancel()

    with trio.fail_after(60), trio.CancelScope() as following:
        await follow_folder(Path(folder), on_change, math.inf)
    assert seen == [[], ["event"]]


async def test_following_ends_after_its_time(tmp_path: Path) -> None:
    called = trio.Event()

    async def on_change() -> None:
        called.set()

    with trio.fail_after(60):
        await follow_folder(tmp_path, on_change, 0.01)
    assert called.is_set()
