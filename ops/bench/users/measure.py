"""A user's recall on a node with many users, beside a node with 100 and pgvector; then erasures.

All three get the same queries for the same users, in alternating rounds, and embed them with the
same model.
"""

from __future__ import annotations

import asyncio
import json
import statistics
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import numpy as np
from rich.console import Console

from mnemesh.client import Client
from node.cli.privacy.erasures import stated_tiers
from node.embed.embedder import BundledEmbedder, load_bundled
from node.process.workspace import Workspace
from ops.bench.bench_node import cpu_s, on_a_node, resident_mib
from ops.bench.peer_postgres import baseline_server
from ops.bench.port_clients import drive, in_flight
from ops.bench.result import Result, Timing, Turns
from ops.bench.synthetic import Vectors
from ops.bench.users import bulk_load, pgvector_users
from ops.bench.users.population import ERASED_SIZE, Population, User, questions
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from ops.tooling.corpus import real_texts
from storage.model import parse_id

ROWS: Final = 1_000_000
ROUNDS: Final = 5
PER_ROUND: Final = 200
TOP: Final = 10
TIE: Final = 0.005
"""Cosines that differ by less count as equal: the node scans vectors quantised to 8 bits."""
START_S: Final = 3_600.0
IDLE_CPU: Final = 0.15
"""Share of a core below which a node and its server count as idle."""

Question = tuple[User, str]


def run(console: Console, size: int = ROWS, texts: Path | None = None) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    measure = partial(_measure, size, real_texts(texts))
    return on_a_node("users", "pgvector", size, measure, console, search={"min_score": 0.0})


def _measure(
    size: int, corpus: Sequence[str], node: Node, result: Result, console: Console
) -> None:
    people, embedder = Population.of(size, len(corpus)), load_bundled()
    sizes = sorted(user.size for user in people.users)
    asking = statistics.median(user.size for user in people.asking)
    result.notes += [
        f"{size:,} memories from {len(corpus):,} distinct texts, for {len(sizes):,} users: median "
        f"{statistics.median(sizes):.0f}, largest {sizes[-1]:,}. The users who ask are drawn by "
        f"size: median {asking:.0f}.",
        "The memories were bulk-loaded into the stopped node's database and cold index, not stored "
        "by its API.",
    ]
    workspace = node.workspace.with_name("small")
    small = replace(node, workspace=workspace, log=workspace.with_suffix(".log"), process=None)
    with baseline_server(node.workspace.parent) as sockets:
        with _stage("load", result, console):
            asyncio.run(pgvector_users.create(sockets, embedder.dimension))
            bulk_load.load(stopped(node), people.users, corpus, sockets)
        try:
            with _stage("start", result, console):
                node.spawn()
                asyncio.run(pgvector_users.index(sockets))
                small.write_config()
                small.start()
                bulk_load.load(stopped(small), people.asking, corpus)
                small.spawn()
                await_loaded(small, sum(user.size for user in people.asking))
                await_loaded(node, size)
            with _stage("recall", result, console):
                asked = questions(people.asking, corpus, (ROUNDS + 1) * PER_ROUND)
                _compare(node, small, sockets, embedder, asked, result)
                wrong = drive(node.workspace, partial(_inexact, embedder, corpus, asked[:100]))
                result.check("inexact", "of 100 recalls, unlike a brute-force one", wrong, "==", 0)
            small.stop()
        finally:
            small.kill()
    with _stage("erase", result, console):
        _erase(node, people.erased, result, console)


@contextmanager
def _stage(name: str, result: Result, console: Console) -> Iterator[None]:
    """Print the figures of a stage at its end, so that a run that is cut short has them."""
    begun, known = time.monotonic(), set(result.figures)
    console.print(f"{name} ...")
    yield
    result.figures[f"{name}_s"] = round(time.monotonic() - begun)
    _print(console, {key: value for key, value in result.figures.items() if key not in known})


def _print(console: Console, figures: dict[str, object]) -> None:
    console.print(json.dumps(figures), soft_wrap=True, highlight=False, markup=False)


def stopped(node: Node) -> bulk_load.Destination:
    """Stop a new node, and delete the snapshot of its empty index."""
    (agent,) = node.api.get("/api/agents")["agents"]
    node.stop()
    for snapshot in Workspace(node.workspace).hot.iterdir():
        snapshot.unlink()
    return bulk_load.Destination(
        node.workspace, bytes.fromhex(node.node_id), parse_id(agent["id"], "id")
    )


def await_loaded(node: Node, size: int) -> None:
    """Wait until all memories are in RAM, and the work that follows a start has ended.

    A large node loads them while it serves. It then writes a snapshot, unless it is very large.
    """
    node.wait_ready(START_S)

    def is_loaded() -> bool:
        time.sleep(1)
        status = node.api.get("/api/status")
        return not (status["hot"]["degraded"] or status["cold"] or status["resident"] < size)

    wait_until(is_loaded, START_S, "the indexes")
    for _ in range(60):  # `_compare` reports a node that is still busy
        before = cpu_s(node)
        time.sleep(1)
        if cpu_s(node) - before < IDLE_CPU:
            return


def _embed(embedder: BundledEmbedder, texts: list[str]) -> Vectors:
    rows = np.asarray(embedder._encode(texts), np.float32)
    rows /= np.linalg.norm(rows, axis=1, keepdims=True)
    return rows


async def _ask(asked: Sequence[Question], client: Client) -> Timing:
    return await in_flight(
        lambda each: client.for_user(each[0].id).recall(each[1], limit=TOP), asked, 1
    )


async def _ask_sql(sockets: Path, embedder: BundledEmbedder, asked: Sequence[Question]) -> Timing:
    connection, latencies = await pgvector_users.connect(sockets), []
    try:
        for user, text in asked:
            begun = time.perf_counter()
            await pgvector_users.search(connection, user.id, text, _embed(embedder, [text])[0])
            latencies.append(time.perf_counter() - begun)
    finally:
        await connection.close()
    return Timing(tuple(latencies), sum(latencies))


def _compare(
    node: Node,
    small: Node,
    sockets: Path,
    embedder: BundledEmbedder,
    asked: Sequence[Question],
    result: Result,
) -> None:
    turns = [Turns(), Turns(), Turns()]
    waited_s = used_s = 0.0
    for start in range(0, len(asked), PER_ROUND):
        part = asked[start : start + PER_ROUND]
        timings = [drive(node.workspace, partial(_ask, part))]
        begun, before = time.monotonic(), cpu_s(node)
        timings.append(drive(small.workspace, partial(_ask, part)))
        timings.append(asyncio.run(_ask_sql(sockets, embedder, part)))
        used_s += cpu_s(node) - before
        waited_s += time.monotonic() - begun
        if start:  # the first round warms all three up
            for each, timing in zip(turns, timings, strict=True):
                each.timings.append(timing)
    many, few, sql = (each.whole for each in turns)
    result.compare("recall, all users", 1, many, sql)
    result.compare("recall, 100 users", 1, few, None)
    median = many.percentile(50)
    result.aim("by_few", "median by that with 100 users", median / few.percentile(50), "<=", 1.3)
    result.aim("faster", "pgvector's median by the node's", sql.percentile(50) / median, ">=", 2)
    result.figures["pgvector_p50_ms"] = round(sql.percentile(50), 3)
    what = "cores that the large node used while the others were measured"
    result.aim("background", what, used_s / waited_s, "<=", IDLE_CPU)


async def _inexact(
    embedder: BundledEmbedder, corpus: Sequence[str], asked: Sequence[Question], client: Client
) -> int:
    """Recalls by vector whose hits are not the user's nearest memories."""
    wrong = 0
    for user, text in asked:
        own, vector = user.texts(corpus), _embed(embedder, [text])[0]
        cosines = dict(zip(own, (_embed(embedder, own) @ vector).tolist(), strict=True))
        best = sorted((each for each in cosines.values() if each > TIE), reverse=True)[:TOP]
        hits = (await client.for_user(user.id).recall(vector=vector, limit=TOP)).hits
        found = sorted((cosines.get(hit.content, -1.0) for hit in hits), reverse=True)
        wrong += (
            len(found) < len(best)
            or any(hit.content not in cosines for hit in hits)
            or any(one < exact - TIE for one, exact in zip(found, best, strict=False))
        )
    return wrong


def erase_user(node: Node, user: User) -> Any:
    """Erase a user; returns the erasure once it has a certificate."""
    erasure = node.api.post("/api/erasures/user", {"user_id": user.id})
    while erasure["certificate"] is None:
        time.sleep(0.05)
        erasure = node.api.get(f"/api/erasures/{erasure['erasure_id']}")
    return erasure


def _erase(node: Node, users: Sequence[User], result: Result, console: Console) -> None:
    """Erase the users one after another, timing each from the request to the certificate."""
    seconds, memory, incomplete = [], [], 0
    tenth = max(1, len(users) // 10)
    for user in users:
        begun = time.perf_counter()
        erasure = erase_user(node, user)
        seconds.append(time.perf_counter() - begun)
        memory.append(resident_mib(node))
        tiers = stated_tiers(erasure["certificate"])
        incomplete += any(tiers[name]["n"] != ERASED_SIZE for name in ("pg.memories", "file.cold"))
        if not len(seconds) % tenth:
            last = seconds[-tenth:]
            so_far = {"erased": len(seconds), "incomplete": incomplete, "mib": round(memory[-1])}
            median, longest = round(statistics.median(last), 3), round(max(last), 3)
            _print(console, {**so_far, "median_s": median, "longest_s": longest})
    result.compare("erase a user", 1, Timing(tuple(seconds), sum(seconds)), None)
    result.figures["memory_mib"] = [round(each) for each in memory[tenth - 1 :: tenth]]
    pace = statistics.median(seconds[-tenth:]) / statistics.median(seconds[:tenth])
    for name, what, value, most in (
        ("longest_erasure", f"seconds, of {len(users):,} with 100 memories", max(seconds), 2),
        ("pace", "median of the last tenth by that of the first", pace, 1.3),
        ("memory", "at the end by that after a tenth", memory[-1] / memory[tenth - 1], 1.05),
    ):
        result.aim(name, what, value, "<=", most)
    result.check("incomplete", "certificates without all 100 memories", incomplete, "==", 0)
