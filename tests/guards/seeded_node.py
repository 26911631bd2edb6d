"""`mnemesh` with the same ids in every run: `python -m tests.guards.seeded_node SEED up`.

Ids break ties, and indexes read rows in their order, on which BM25's mean length depends a little.
Consolidation is off, because its summaries would add memories at any moment.
"""

from __future__ import annotations

import random
import secrets
import sys
import uuid
from functools import partialmethod

import trio
import trio.lowlevel

from node.cli.main import main
from node.workers.consolidation import Consolidation
from storage.local_node import LocalNode

MEMORY_ID_BYTES = 8
"""Nonces take more, and stay random."""


def seed_ids(seed: str) -> None:
    memories, others = random.Random(f"{seed} memories"), random.Random(seed)

    def random_bytes(size: int) -> bytes:
        return memories.randbytes(size) if size == MEMORY_ID_BYTES else secrets.token_bytes(size)

    LocalNode.__init__ = partialmethod(LocalNode.__init__, random_bytes=random_bytes)
    LocalNode.new_id = lambda _: uuid.UUID(bytes=others.randbytes(16), version=4).bytes


async def skip_tick(_: Consolidation) -> None:
    await trio.lowlevel.checkpoint()


if __name__ == "__main__":
    seed_ids(sys.argv.pop(1))
    Consolidation.tick = skip_tick
    main()
