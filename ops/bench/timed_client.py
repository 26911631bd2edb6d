"""Times calls for `sides.py`, with the client of whichever checkout is on the path.

Reads one JSON request a line, and prints the seconds of each call and the CPU time of all. It
imports nothing of `ops`.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import numpy as np
import trio

import mnemesh


async def serve(workspace: str) -> None:
    """Answer requests until the input ends."""
    for line in sys.stdin:
        agent, method, calls = json.loads(line)
        seconds, answers = [], []
        async with mnemesh.open_client(workspace, agent=agent) as client:
            await client.ping()
            prepared = [_prepared(client, method, call) for call in calls]
            cpu_before = time.process_time()
            for call in prepared:
                begun = time.perf_counter()
                answer = await call()
                seconds.append(time.perf_counter() - begun)
                answers.append([hit.source_id for hit in getattr(answer, "hits", ())])
            cpu_s = time.process_time() - cpu_before
        print(json.dumps([seconds, answers, cpu_s]), flush=True)


def _prepared(client: mnemesh.Client, method: str, call: Any) -> Callable[[], Awaitable[Any]]:
    """A call has the drafts of a batch, calls to make `at_once`, or the method's arguments."""
    if isinstance(call, list):
        call = {"drafts": [mnemesh.MemoryDraft(**_fields(each)) for each in call]}
    if "at_once" in call:
        return partial(_at_once, [_prepared(client, method, each) for each in call["at_once"]])
    caller = client.for_user(call.pop("user")) if "user" in call else client
    first = call.pop(next(iter(call)))
    return partial(getattr(caller, method), first, **call)


async def _at_once(calls: Sequence[Callable[[], Awaitable[Any]]]) -> None:
    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(call)


def _fields(draft: dict[str, Any]) -> dict[str, Any]:
    seconds = draft.pop("time", None)
    if "vector" in draft:
        draft["vector"] = np.array(draft["vector"], np.float32)
    return draft | {"created_ms": seconds and round(seconds * 1000)}


if __name__ == "__main__":
    trio.run(serve, sys.argv[1])
