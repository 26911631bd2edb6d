"""The calls that can be traced, as a client of a node makes them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple
from uuid import UUID

from node.client import BlockingClient
from ops.mesh.api import Api

TEXT = "Kettles boil at noon"


class TracedCall(NamedTuple):
    """A request that is ready to be sent."""

    values: tuple[str | bytes, ...]
    """The text, question or id that the request is about, in each of its forms."""
    send: Callable[[], Any]
    done: Callable[[Any], bool] = bool
    """Whether the node did what the answer of `send` promises; polled until it is true."""


def remember(api: Api, client: BlockingClient, number: int) -> TracedCall:
    """Prepare a remember of a new text over HTTP."""
    text = f"{TEXT}, number {number}"
    return TracedCall((text,), lambda: api.post("/api/memory/remember", {"content": text}))


def recall(api: Api, client: BlockingClient, number: int) -> TracedCall:
    """Prepare a recall over HTTP that one memory answers."""
    api.post("/api/memory/remember", {"content": TEXT})
    question = f"When does kettle number {number} boil?"
    return TracedCall((question,), lambda: api.post("/api/memory/recall", {"query": question}))


def fast(api: Api, client: BlockingClient, number: int) -> TracedCall:
    """Prepare a recall over the agent port that searches only the in-memory index."""
    api.post("/api/memory/remember", {"content": TEXT})
    question = f"When does kettle number {number} boil?"
    return TracedCall((question,), lambda: client.recall(question, fast=True))


def forget(api: Api, client: BlockingClient, number: int) -> TracedCall:
    """Prepare a forget of one memory over HTTP."""
    memory_id = remember(api, client, number).send()["id"]
    body = {"id": memory_id}
    return TracedCall(_forms(memory_id), lambda: api.post("/api/memory/forget", body))


def erase(api: Api, client: BlockingClient, number: int) -> TracedCall:
    """Prepare the erasure of an agent with one memory over HTTP, up to the certificate."""
    agent_id = api.post("/api/agents", {"name": f"agent-{number}"})["id"]
    api.remember(agent_id, None, TEXT)
    body = {"scope": {"kind": "agent", "id": agent_id}}

    def certified(answer: Any) -> bool:
        erasure = api.get(f"/api/erasures/{answer['erasure_id']}")
        return erasure["certificate"] is not None

    return TracedCall(_forms(agent_id), lambda: api.post("/api/erasures", body), certified)


def _forms(given: str) -> tuple[str, bytes]:
    return given, UUID(given).bytes


Prepare = Callable[[Api, BlockingClient, int], TracedCall]
"""Stores what a call needs and returns the call; the number makes its text unique."""

CALLS: dict[str, Prepare] = {
    call.__name__: call for call in (remember, recall, fast, forget, erase)
}
