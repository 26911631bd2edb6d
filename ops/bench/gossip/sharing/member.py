"""Writes and reads on one node through the Python client."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, Final, Literal

import httpx

from mnemesh import AsyncClient
from mnemesh.generated.routes import ROUTES
from ops.bench.bench_node import cpu_s_of
from ops.bench.gossip.sharing.cost import Cpu
from ops.bench.gossip.sharing.database import Database, connected
from ops.mesh.nodes import Node
from ops.mesh.writers import FeedError

BATCH: Final = 250
MAX_IDS: Final = 200
"""The most ids that one request may name."""

Visibility = Literal["global", "private"]
Memories = dict[str, str]
"""Texts by id."""


Call = Callable[[str, dict[str, Any]], Awaitable[Any]]
"""Runs an operation, and returns its JSON."""


@dataclass(frozen=True, slots=True)
class Member:
    """A running node."""

    name: str
    pid: int
    call: Call
    database: Database

    async def store_singly(self, texts: Sequence[str], visibility: Visibility) -> Memories:
        """Store each text with a request of its own. Raises FeedError."""
        stored = {}
        for text in texts:
            outcome = await self.call("remember", {"content": text, "visibility": visibility})
            if outcome["deduped"]:
                raise FeedError(f"node {self.name} took a new memory for a duplicate")
            stored[outcome["id"]] = text
        return stored

    async def store_batches(self, texts: Sequence[str], visibility: Visibility) -> Memories:
        """Store the texts in batches. Raises FeedError."""
        stored = {}
        for batch in batches(texts, BATCH):
            drafts = [{"content": text, "visibility": visibility} for text in batch]
            answer = await self.call("remember_batch", {"memories": drafts})
            for text, outcome in zip(batch, answer["results"], strict=True):
                if "id" not in outcome or outcome["deduped"]:
                    raise FeedError(f"node {self.name} did not store a memory: {outcome}")
                stored[outcome["id"]] = text
        return stored

    async def forget(self, ids: Sequence[str]) -> None:
        for batch in batches(ids, MAX_IDS):
            await self.call("forget", {"ids": batch})

    async def read(self, ids: Sequence[str]) -> Memories:
        """Those of the memories that the node's agent can read."""
        readable: Memories = {}
        for batch in batches(ids, MAX_IDS):
            found = await self.call("get_many", {"ids": batch})
            readable |= {memory["id"]: memory["content"] for memory in found["memories"]}
        return readable


@asynccontextmanager
async def open_member(node: Node, over_http: bool) -> AsyncIterator[Member]:
    """Connect to a running node and to its database. Another release must be called over HTTP."""
    assert node.process is not None
    async with (
        AsyncClient(node.workspace) as client,
        httpx.AsyncClient(base_url=node.api.url, headers=node.api.headers, timeout=600) as http,
        connected(node.socket_dir) as connection,
    ):

        async def post(operation: str, fields: dict[str, Any]) -> Any:
            response = await http.post(ROUTES[operation][1], json=fields)
            return response.raise_for_status().json()

        async def invoke(operation: str, fields: dict[str, Any]) -> Any:
            return await client._invoke(operation, Any, fields)

        database = Database(node.workspace, connection)
        yield Member(node.name, node.process.pid, post if over_http else invoke, database)


def cpu_of(members: Sequence[Member]) -> Cpu:
    """What these members have used since they started."""
    return Cpu(
        node_s=cpu_s_of([member.pid for member in members]),
        postgres_s=sum(member.database.cpu_s() for member in members),
    )


def batches[T](items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    for start in range(0, len(items), size):
        yield items[start : start + size]
