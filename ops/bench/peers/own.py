"""A node with default settings, over the agent port and HTTP."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from functools import partial
from typing import Final

from mnemesh.client import Client, MemoryDraft
from ops.bench.million.asking import await_full, await_pause, await_resident
from ops.bench.peers.contender import Answers, Contender
from ops.bench.port_clients import drive, in_flight
from ops.bench.real_corpus import TOP
from ops.bench.request_load import RECALL, over_http
from ops.bench.result import Timing
from ops.mesh.nodes import Node

NAME: Final = "mnemesh"
OVER_HTTP: Final = "mnemesh over HTTP"
BATCH: Final = 250


def fill_node(node: Node, texts: Sequence[str]) -> Contender:
    """Store the texts, and wait until they are in RAM and the workers have caught up."""
    _store(node, [texts[start : start + BATCH] for start in range(0, len(texts), BATCH)], 2)
    await_resident(node)
    await_pause(node)
    return contender(node)


def contender(node: Node) -> Contender:
    """The operations of a running node."""
    return Contender(
        hybrid={NAME: partial(_recall, node, False), OVER_HTTP: partial(_post, node, False)},
        vector={NAME: partial(_recall, node, True), OVER_HTTP: partial(_post, node, True)},
        store={NAME: partial(_store, node)},
    )


def copy_of(node: Node, name: str) -> Node:
    """A copy of a stopped node, beside its workspace."""
    workspace = node.workspace.with_name(name)
    subprocess.run(["cp", "-a", node.workspace, workspace], check=True)  # it keeps the owners
    return Node(name, workspace, node.log.with_stem(name), 0, node.config)


def start_with(node: Node, residents: int | None) -> None:
    """Start a node with room for so many memories or for all, and wait until it has loaded them."""
    node.write_config({"eviction": {"ceiling": residents}} if residents else None)
    node.start()
    if residents:
        await_full(node, residents)
    else:
        await_resident(node)
    await_pause(node)


def _recall(node: Node, fast: bool, questions: Sequence[str], clients: int) -> Answers:
    hits = {}

    async def run(client: Client) -> Timing:
        async def recall(question: str) -> None:
            answer = await client.recall(question, limit=TOP, fast=fast)
            if answer.degraded:
                raise SystemExit(f"a recall was incomplete: {', '.join(answer.degraded)}")
            hits[question] = [hit.content for hit in answer.hits]

        return await in_flight(recall, questions, clients)

    return Answers(drive(node.workspace, run), hits)


def _post(node: Node, fast: bool, questions: Sequence[str], clients: int) -> Answers:
    bodies = [{"query": question, "limit": TOP, "fast": fast} for question in questions]
    replies: list[tuple[dict[str, str], dict[str, list[dict[str, str]]]]] = []
    timing = over_http(node.api, RECALL, bodies, clients, replies=replies)
    found = {body["query"]: [hit["content"] for hit in reply["results"]] for body, reply in replies}
    return Answers(timing, found)


def _store(node: Node, groups: Sequence[Sequence[str]], clients: int) -> Timing:
    async def run(client: Client) -> Timing:
        async def store(texts: Sequence[str]) -> None:
            if len(texts) == 1:
                await client.remember(texts[0])
            else:
                await client.remember_batch([MemoryDraft(text) for text in texts])

        return await in_flight(store, groups, clients, len(groups[0]))

    return drive(node.workspace, run)
