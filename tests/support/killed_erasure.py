"""Starts a node again and again; it ends by SIGKILL at each crash point that has not fired yet.

Reads `[connection arguments, folder, points to skip]` as JSON and prints those that fired. Each
start is a fork of this process, which has only imported the modules, so no state passes from one to
the next. The start after a point first removes the agent `archive-POINT` or `purge-POINT`, if any.

All tables are emptied by the same code, and a start is slow. So the batches of most tables end by
an exception instead, and the same process resumes.
"""

from __future__ import annotations

import gc
import json
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import trio

from erasure import driver
from node.memory.agent_removal import remove_agent
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.pool import open_database
from tests.support.memory import make_world
from tests.support.postgres import SETTINGS

KILLED_TABLES = ("batch:pg.memories", "batch:pg.embeddings", "batch:pg.diffs", "batch:pg.entities")


class Killed(BaseException):
    """Ends a run at a crash point. Like a kill, it gets past the handlers of errors."""


async def resume(target: dict[str, Any], folder: Path, fired: Sequence[str], pipe: int) -> None:
    """Load the node and continue its erasures; writes the points that fire to `pipe`."""
    passed = set(fired)

    def checkpoint(point: str) -> None:
        if point not in passed:
            passed.add(point)
            os.write(pipe, f"{point}\n".encode())
            if point.startswith("batch:pg.") and point not in KILLED_TABLES:
                raise Killed(point)
            os.kill(os.getpid(), signal.SIGKILL)

    with trio.fail_after(120):
        async with open_asyncio_thread() as thread, open_database(thread, target, SETTINGS) as db:
            services = (await make_world(db, folder)).services
            for way in ("archive", "purge") if fired else ():
                if leaver := services.agents.named(f"{way}-{fired[-1]}"):
                    await remove_agent(services.writing, leaver, purge=way == "purge")
            ctx = services.erasure
            ctx.checkpoint = checkpoint
            while True:
                with suppress(Killed):
                    await driver.resume(ctx)
                    break
            assert not ctx.failures, ctx.failures


def main() -> int:
    """The exit code of the first start that is not killed."""
    target, folder, skipped = json.load(sys.stdin)
    fired: list[str] = []
    gc.disable()  # a collection in a fork would copy every page
    while True:
        reading, writing = os.pipe()
        if (child := os.fork()) == 0:
            trio.run(resume, target, Path(folder), skipped + fired, writing)
            return 0
        os.close(writing)
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        with os.fdopen(reading) as pipe:
            fired += pipe.read().split()
        if code != -signal.SIGKILL:
            print(*fired)
            return code


if __name__ == "__main__":
    sys.exit(main())
