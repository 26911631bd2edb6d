"""Stores batches for `release.py`, with the client of whichever checkout is on the path.

Prints the seconds of each batch and of all. It uses only what every release has.
"""

from __future__ import annotations

import json
import sys
import time

import numpy as np
import trio

import mnemesh


async def store(workspace: str, vectors_file: str) -> None:
    """Reads the texts, the size of a batch and the batches in flight as JSON."""
    texts, size, writers = json.load(sys.stdin)
    vectors, starts = np.load(vectors_file), iter(range(0, len(texts), size))
    seconds: list[float] = []

    async def write() -> None:
        for start in starts:
            begun = time.perf_counter()
            pairs = zip(texts[start : start + size], vectors[start:], strict=False)
            await client.remember_batch(
                [mnemesh.MemoryDraft(text, vector=vector.tobytes()) for text, vector in pairs]
            )
            seconds.append(time.perf_counter() - begun)

    async with mnemesh.open_client(workspace) as client:
        await client.ping()
        begun = time.perf_counter()
        async with trio.open_nursery() as nursery:
            for _ in range(writers):
                nursery.start_soon(write)
        print(json.dumps([seconds, time.perf_counter() - begun]))


if __name__ == "__main__":
    trio.run(store, sys.argv[1], sys.argv[2])
