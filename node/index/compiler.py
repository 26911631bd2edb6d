"""Compiles the inner loops of searches once a node is large enough to gain from it."""

from __future__ import annotations

from typing import Final

import trio

from node.memory.context import MemoryContext
from storage.vectors import compiled

INTERVAL_S: Final = 2.0
FROM_ROWS: Final = 20_000


async def tick(memory: MemoryContext) -> None:
    """Compile in a thread, but not during an import, which would wait for the GIL."""
    is_due = compiled.kernels is None and memory.cold.index.rows >= FROM_ROWS
    if is_due and not memory.residency.is_importing:
        await trio.to_thread.run_sync(compiled.load)
