"""Times calls for `sides.py`, with the client of whichever checkout is on the path.

Reads one JSON request a line and prints the seconds of each call. It uses only what every release
has, and imports nothing of `ops`.
"""

from __future__ import annotations

import json
import sys
import time
from importlib import import_module
from typing import Any

import trio


async def serve(workspace: str) -> None:
    """Answer requests until the input ends."""
    library = import_module("node.client")
    for line in sys.stdin:
        agent, method, calls = json.loads(line)
        seconds, answers = [], []
        async with library.open_client(workspace, agent=agent) as client:
            await client.ping()
            for call in calls:
                if isinstance(call, list):
                    call = {"drafts": [library.MemoryDraft(**_fields(each)) for each in call]}
                caller = client.for_user(call.pop("user")) if "user" in call else client
                first = call.pop(next(iter(call)))
                begun = time.perf_counter()
                answer = await getattr(caller, method)(first, **call)
                seconds.append(time.perf_counter() - begun)
                answers.append([hit.source_id for hit in getattr(answer, "hits", ())])
        print(json.dumps([seconds, answers]), flush=True)


def _fields(draft: dict[str, Any]) -> dict[str, Any]:
    seconds = draft.pop("time", None)
    return draft | {"created_ms": seconds and round(seconds * 1000)}


if __name__ == "__main__":
    trio.run(serve, sys.argv[1])
