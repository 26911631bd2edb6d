"""A node with default settings, over the agent port and HTTP."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, TypeAlias

from mnemesh.client import Client, MemoryDraft, without_user
from ops.bench.bench_node import cpu_s, has_chosen_index
from ops.bench.million.asking import await_full, await_pause, await_resident
from ops.bench.peers.contender import Answers, Contender, Material, Search, with_cpu
from ops.bench.port_clients import drive, in_flight
from ops.bench.real_corpus import TOP
from ops.bench.request_load import RECALL, over_http
from ops.bench.result import Timing
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node

NAME: Final = "mnemesh"
OVER_HTTP: Final = "mnemesh over HTTP"
BATCH: Final = 250
TRIAL_S: Final = 600.0

Options: TypeAlias = Callable[[str], dict[str, Any]]
"""The options of the recall of a question."""


def fill_node(node: Node, material: Material) -> Contender:
    """Store the texts, and wait until they are in RAM and the workers have caught up."""
    texts, users = material.texts, material.users

    async def store_users(client: Client) -> None:
        for user, own in users.texts.items():
            await client.remember_batch(own, user_id=user)

    _store(node, [texts[start : start + BATCH] for start in range(0, len(texts), BATCH)], 2)
    drive(node.workspace, store_users)
    await_resident(node)
    await_pause(node)
    stores = contender(node)
    stores.of_user[NAME] = _search(
        node, _recall, lambda text: {"user_id": users.asker(text), "include_general": False}
    )
    return stores


def contender(node: Node) -> Contender:
    """The operations of a running node that concern no user."""
    ways = {NAME: _recall, OVER_HTTP: _post}
    return Contender(
        hybrid={name: _search(node, way, lambda _: {}) for name, way in ways.items()},
        vector={name: _search(node, way, lambda _: {"fast": True}) for name, way in ways.items()},
        store={NAME: partial(_store, node)},
    )


def _search(node: Node, way: Callable[..., Answers], options: Options) -> Search:
    return with_cpu(partial(way, node, options), partial(cpu_s, node))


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


def await_settled(node: Node) -> None:
    """Wait for the trial of the graph, which takes a core for a while after a start."""

    def is_tuned() -> bool:
        time.sleep(1)
        return has_chosen_index(node.api.get("/api/status"))

    wait_until(is_tuned, TRIAL_S, "the trial of the graph")
    await_pause(node)


def _recall(node: Node, options: Options, questions: Sequence[str], clients: int) -> Answers:
    hits = {}

    async def run(client: Client) -> Timing:
        async def recall(question: str) -> None:
            answer = await client.recall(question, limit=TOP, **options(question))
            if answer.degraded:
                raise SystemExit(f"a recall was incomplete: {', '.join(answer.degraded)}")
            hits[question] = [hit.content for hit in answer.hits]

        return await in_flight(recall, questions, clients)

    return Answers(drive(node.workspace, run), hits)


def _post(node: Node, options: Options, questions: Sequence[str], clients: int) -> Answers:
    bodies = [{"query": question, "limit": TOP} | options(question) for question in questions]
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

        with without_user():
            return await in_flight(store, groups, clients, len(groups[0]))

    return drive(node.workspace, run)
