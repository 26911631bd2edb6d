"""Random rows and readers, for comparing the checks of who may see a memory."""

from __future__ import annotations

import random
from datetime import timedelta

from storage.model import Memory, MemoryKind, ReadPolicy, Viewer, Visibility
from tests.support.memory import START

AGENTS = [bytes([number]) * 16 for number in range(1, 5)]
PROJECTS = [bytes([number]) * 16 for number in range(11, 14)]


def a_row(rng: random.Random, number: int, node_id: bytes) -> Memory:
    """Any live row; its times are around the moment of reading."""
    return Memory(
        id=number.to_bytes(16, "big"),
        kind=rng.choice(list(MemoryKind)),
        agent_id=rng.choice(AGENTS),
        project_id=rng.choice([None, *PROJECTS]),
        content=f"row {number}",
        normalized_content=f"row {number}",
        content_hash=None,
        created_at=START,
        updated_at=START,
        origin_node=node_id,
        agent_epoch=1,
        project_epoch=0,
        hlc=number,
        visibility=rng.choice(list(Visibility)),
        expires_at=rng.choice([None, START, *(START + timedelta(seconds=n) for n in (-1, 1))]),
    )


def a_reader(rng: random.Random) -> Viewer:
    """Any reader, also one of a group that it does not belong to or without projects."""
    return Viewer(
        agent_id=rng.choice([*AGENTS, bytes(16)]),
        policy=rng.choice(list(ReadPolicy)),
        group=frozenset(rng.sample(AGENTS, rng.randrange(len(AGENTS)))),
        projects=frozenset(rng.sample(PROJECTS, rng.randrange(len(PROJECTS) + 1))),
        project=rng.choice([None, *PROJECTS]),
        confined=rng.random() < 0.2,
    )
