"""Writes and reads on one node through the Python client."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final, Literal, TypeVar

from mnemesh import AsyncClient
from ops.bench.bench_node import cpu_s_of
from ops.bench.gossip.sharing.cost import Cpu
from ops.bench.gossip.sharing.database import Database, connected
from ops.mesh.nodes import Node
from ops.mesh.writers import FeedError

BATCH: Final = 250
MAX_IDS: Final = 200
"""The most ids that one request may name."""

T = TypeVar("T")
Visibility = Literal["global", "private"]
Memories = dict[str, str]
"""Texts by id."""


@dataclass(frozen=True, slots=True)
class Member:
    """A running node."""

    name: str
    pid: int
    client: AsyncClient
    database: Database

    async def store_singly(self, texts: Sequence[str], visibility: Visibility) -> Memories:
        """Store each text with a request of its own. Raises FeedError."""
        stored = {}
        for text in texts:
            outcome = await self.client.remember(text, visibility=visibility)
            if outcome.deduped:
                raise FeedError(f"node {self.name} took a new memory for a duplicate")
            stored[outcome.id] = text
        return stored

    async def store_batches(self, texts: Sequence[str], visibility: Visibility) -> Memories:
        """Store the texts in batches. Raises FeedError."""
        stored = {}
        for batch in batches(texts, BATCH):
            drafts = [{"content": text, "visibility": visibility} for text in batch]
            outcomes = await self.client.remember_batch(drafts)
            for text, outcome in zip(batch, outcomes, strict=True):
                if outcome.id is None or outcome.deduped:
                    raise FeedError(f"node {self.name} did not store a memory: {outcome}")
                stored[outcome.id] = text
        return stored

    async def forget(self, ids: Sequence[str]) -> None:
        for batch in batches(ids, MAX_IDS):
            await self.client.forget(batch)

    async def read(self, ids: Sequence[str]) -> Memories:
        """Those of the memories that the node's agent can read."""
        readable: Memories = {}
        for batch in batches(ids, MAX_IDS):
            found = await self.client.get_many(batch)
            readable |= {memory.id: memory.content for memory in found.memories}
        return readable


@asynccontextmanager
async def open_member(node: Node) -> AsyncIterator[Member]:
    """Connect to a running node and to its database."""
    assert node.process is not None
    async with AsyncClient(node.workspace) as client, connected(node.socket_dir) as connection:
        await client.ping()  # connects
        yield Member(node.name, node.process.pid, client, Database(node.workspace, connection))


def cpu_of(members: Sequence[Member]) -> Cpu:
    """What these members have used since they started."""
    return Cpu(
        node_s=cpu_s_of([member.pid for member in members]),
        postgres_s=sum(member.database.cpu_s() for member in members),
    )


def batches(items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    for start in range(0, len(items), size):
        yield items[start : start + size]
