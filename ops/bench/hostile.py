"""Latency of good clients with and without 100 clients that break the protocols.

One client recalls over the agent port and one over HTTP, at fixed rates. Rounds with and without
the clients of `ops/bench/bad_clients.py` alternate; the limit applies to the median ratio of the
99th percentiles. Memory and open descriptors of the node come from /proc.
"""

from __future__ import annotations

import gc
import json
import math
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import trio
from rich.console import Console

from mnemesh.client import Client, ClientError, MemoryDraft
from ops.bench import synthetic
from ops.bench.bench_node import on_a_node
from ops.bench.port_clients import connect, drive, in_flight
from ops.bench.real_corpus import TOP
from ops.bench.request_load import RECALL, HttpFailed
from ops.bench.result import Result, Timing
from ops.bench.stolen_time import StolenTime
from ops.bench.synthetic import DIMENSION, Vectors, content
from ops.mesh.api import Api
from ops.mesh.nodes import ROOT, Node, free_port

TOTAL: Final = 5_000  # memories
ROUNDS: Final = 24
SECONDS: Final = 2.5  # duration of a round
SETTLE_S: Final = 1.0
PORT_EVERY_S: Final = 1 / 100
HTTP_EVERY_S: Final = 1 / 50
LOAD_S: Final = 30.0
"""Duration of the first and last load; longer than the timeouts of stalled connections."""
CLOSING_S: Final = 60.0
SLOWER: Final = 1.5  # maximum p99 with bad clients, relative to without
GROWTH: Final = 1.05  # maximum RSS under the last load, relative to the first
CROWD_ROUNDS: Final = 8
CROWD_SETTLE_S: Final = 5.0
CROWD_SLOWER: Final = 2.0  # as SLOWER, with clients that hog resources (the crowd)
CROWD_GROWTH: Final = 1.2  # maximum RSS after the crowd, relative to before
HEALTH_EVERY_S: Final = 0.1
HEALTH_S: Final = 5.0
"""Timeout in seconds for `/health`."""


def run(console: Console, size: int = TOTAL) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    port = free_port()
    return on_a_node(
        "hostile",
        "quiet",
        size,
        partial(_measure, size, port),
        console,
        auth={"mode": "hybrid"},
        agent_port={"listen": f"127.0.0.1:{port}"},
    )


def _measure(size: int, port: int, node: Node, result: Result, console: Console) -> None:
    vectors = synthetic.corpus(size, DIMENSION)
    asked = synthetic.questions(vectors, 1_000)
    drive(node.workspace, partial(_fill, vectors))
    result.figures |= {"memories": size, "rounds": ROUNDS}
    rounds: dict[bool, list[Round]] = {True: [], False: []}
    memory: list[float] = []
    gc.collect()
    gc.freeze()
    with _bad_clients(node, port) as command_clients:
        trio.run(_round, node, asked)
        idle = descriptors(node)
        memory.append(_memory_under_load(node, command_clients))
        for number in range(ROUNDS):
            console.print(f"round {number + 1} of {ROUNDS} ...")
            for bad in (number % 2 == 0, number % 2 != 0):
                before = command_clients("faults" if bad else "stop")
                time.sleep(SETTLE_S)
                spent = cpu_s(node)
                rounds[bad].append(trio.run(_round, node, asked))
                rounds[bad][-1].node_cpu_s = cpu_s(node) - spent
                if bad:
                    rounds[bad][-1].crowd_cpu_s = command_clients("stop")["cpu_s"] - before["cpu_s"]
        memory.append(_memory_under_load(node, command_clients))
        visits = command_clients("stop")["visits"]
        left = _descriptors_after(node, idle)
        _crowd(node, asked, command_clients, result, console)
    _judge(rounds, memory, result)
    result.check(
        "descriptors_left", "open descriptors after the bad clients disconnected", left, "<=", 0
    )
    result.figures["visits"] = visits
    result.notes.append(
        "quiet: the same clients in the same run without the crowd. The bad clients run in one "
        "process beside the node and the good ones, on the same cores. Time in which the host ran "
        "other machines is taken off."
    )


def _crowd(
    node: Node,
    asked: Vectors,
    command_clients: Callable[[str], dict[str, Any]],
    result: Result,
    console: Console,
) -> None:
    """Rounds with and without the clients that hog resources."""
    before = resident_mb(node)
    rounds: dict[bool, list[Round]] = {True: [], False: []}
    for number in range(CROWD_ROUNDS):
        console.print(f"crowd, round {number + 1} of {CROWD_ROUNDS} ...")
        for bad in (True, False):
            command_clients("crowd" if bad else "stop")
            time.sleep(CROWD_SETTLE_S)
            rounds[bad].append(trio.run(_round, node, asked))
    after = resident_mb(node)
    for name in ("port", "http"):
        ratio = statistics.median(
            _p99(bad.latencies[name]) / _p99(quiet.latencies[name])
            for bad, quiet in zip(rounds[True], rounds[False], strict=True)
        )
        about = "99th percentile beside one greedy token by without"
        result.check(f"crowd_p99_{name}", about, ratio, "<=", CROWD_SLOWER)
    failed = sum(one.failed for kind in rounds.values() for one in kind)
    result.check("crowd_failed", "good requests that failed, health included", failed, "==", 0)
    result.check(
        "crowd_memory", "memory after the crowd by before", after / before, "<=", CROWD_GROWTH
    )
    result.figures["crowd_memory_mb"] = [round(before), round(after)]


class Round:
    """Latencies and failures of the good clients in one round, excluding CPU steal time."""

    def __init__(self) -> None:
        self.stolen = StolenTime()
        self.latencies: dict[str, list[float]] = {"port": [], "http": []}
        self.failed = 0
        self.crowd_cpu_s = 0.0
        self.node_cpu_s = 0.0


def _judge(rounds: dict[bool, list[Round]], memory: list[float], result: Result) -> None:
    for name in ("port", "http"):
        pairs = [
            (_p99(bad.latencies[name]), _p99(quiet.latencies[name]))
            for bad, quiet in zip(rounds[True], rounds[False], strict=True)
        ]
        kept = {
            bad: Timing(
                tuple(x for one in rounds[bad] for x in one.latencies[name]), ROUNDS * SECONDS
            )
            for bad in (True, False)
        }
        result.compare("agent port, fast" if name == "port" else "HTTP, fast", 1, kept[True],
                       kept[False])  # fmt: skip
        result.figures[f"{name}_ratios"] = [round(a / b, 2) for a, b in pairs]
        ratio = statistics.median(a / b for a, b in pairs)
        result.check(
            f"p99_{name}", "99th percentile with the crowd by without", ratio, "<=", SLOWER
        )
    failed = sum(one.failed for kind in rounds.values() for one in kind)
    result.check("good_failed", "good requests that failed", failed, "==", 0)
    result.check(
        "memory", "after the last visit by after the first", memory[-1] / memory[0], "<=", GROWTH
    )
    result.figures["memory_mb"] = [round(one) for one in memory]
    spent = statistics.mean(one.crowd_cpu_s for one in rounds[True])
    result.figures["crowd_cpu_share"] = round(spent / (SECONDS + SETTLE_S), 3)
    for bad, name in ((False, "quiet"), (True, "crowd")):
        spent = statistics.mean(one.node_cpu_s for one in rounds[bad])
        result.figures[f"node_cpu_share_{name}"] = round(spent / SECONDS, 3)


def _p99(latencies: list[float]) -> float:
    return Timing(tuple(latencies), 1.0).percentile(99)


# --- the good clients -------------------------------------------------------------------------


async def _round(node: Node, asked: Vectors) -> Round:
    """Run both good clients concurrently for 2.5 s."""
    found = Round()
    async with connect(node.workspace) as client, trio.open_nursery() as nursery:

        async def over_port(vector: Vectors) -> None:
            await _ask_port(client, vector)

        nursery.start_soon(_paced, over_port, asked, PORT_EVERY_S, found.latencies["port"], found)
        web = await Web.open(node.api)
        nursery.start_soon(_paced, web.recall, asked, HTTP_EVERY_S, found.latencies["http"], found)
        nursery.start_soon(_paced, partial(_check_health, node), asked, HEALTH_EVERY_S, [], found)
    await web.close()
    return found


async def _ask_port(client: Client, vector: Vectors) -> None:
    answer = await client.recall(vector=vector, limit=TOP, fast=True)
    if len(answer.hits) != TOP:
        raise HttpFailed("an answer without its hits")


async def _check_health(node: Node, _: Vectors) -> None:
    """Request `/health` over a new connection. Raises HttpFailed."""
    place = urlsplit(node.api.url)
    with trio.fail_after(HEALTH_S):
        stream = await trio.open_tcp_stream(place.hostname or "", place.port or 80)
        async with stream:
            await stream.send_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
            if not (await stream.receive_some(4096)).startswith(b"HTTP/1.1 200"):
                raise HttpFailed("no answer about the health")


async def _paced(
    ask: Callable[[Vectors], Awaitable[None]],
    asked: Vectors,
    every_s: float,
    latencies: list[float],
    found: Round,
) -> None:
    """Send requests on a fixed schedule; latency counts from the due time, so delays add up."""
    begun = time.perf_counter()
    for number in range(math.ceil(SECONDS / every_s)):
        due = begun + number * every_s
        await trio.sleep(max(0.0, due - time.perf_counter()))
        try:
            await ask(asked[number % len(asked)])
        except (HttpFailed, ClientError, trio.BrokenResourceError, trio.TooSlowError):
            found.failed += 1
        took = time.perf_counter() - due
        latencies.append(max(took - found.stolen.since(due), 0.0))


class Web:
    """Posts recalls over one connection, without the cost of a client library."""

    def __init__(self, stream: trio.SocketStream, headers: Mapping[str, str]) -> None:
        self._stream = stream
        self._head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())

    @classmethod
    async def open(cls, api: Api) -> Web:
        """Connect."""
        place = urlsplit(api.url)
        stream = await trio.open_tcp_stream(place.hostname or "", place.port or 80)
        return cls(stream, {"Host": place.netloc} | api.headers)

    async def close(self) -> None:
        """Disconnect."""
        await self._stream.aclose()

    async def recall(self, vector: Vectors) -> None:
        """Send one recall. Raises HttpFailed."""
        asked = {"vector": vector.tolist(), "limit": TOP, "fast": True}
        body = json.dumps(asked).encode("ascii")
        await self._stream.send_all(
            f"POST {RECALL} HTTP/1.1\r\n{self._head}Content-Type: application/json\r\n"
            f"Content-Length: {len(body)}\r\n\r\n".encode("ascii")
            + body
        )
        answer = b""
        while b"\r\n\r\n" not in answer:
            answer += await self._more()
        head, _, rest = answer.partition(b"\r\n\r\n")
        if not head.startswith(b"HTTP/1.1 200"):
            raise HttpFailed(head.decode("latin-1"))
        (length,) = [
            int(line.partition(b":")[2])
            for line in head.split(b"\r\n")
            if line.lower().startswith(b"content-length:")
        ]
        while len(rest) < length:
            rest += await self._more()

    async def _more(self) -> bytes:
        data = await self._stream.receive_some(65536)
        if not data:
            raise HttpFailed("the node closed the connection")
        return bytes(data)


# --- the bad clients, and the node from outside -----------------------------------------------


@contextmanager
def _bad_clients(node: Node, port: int) -> Iterator[Callable[[str], dict[str, Any]]]:
    """The process of the bad clients; the function sends a command."""
    http = urlsplit(node.api.url).port
    socket = node.workspace / ".daemon" / "agent.sock"
    node.api.post("/api/agents", {"name": "tenant"})
    scope = {"role": "agent", "scope": {"agent": "tenant"}}
    tenant = node.api.post("/api/auth/token", scope)["token"]
    arguments = [str(socket), str(port), str(http), node.token, tenant]
    command = [sys.executable, "-m", "ops.bench.bad_clients", *arguments]
    process = subprocess.Popen(
        command,
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    inward, outward = process.stdin, process.stdout

    def command_clients(word: str) -> dict[str, Any]:
        inward.write(f"{word}\n")
        inward.flush()
        answer: dict[str, Any] = json.loads(outward.readline())
        return answer

    try:
        command_clients("stop")
        yield command_clients
    finally:
        inward.close()
        try:
            process.wait(10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
        outward.close()


def resident_mb(node: Node) -> float:
    """Resident memory of the node's process in MB."""
    for line in _proc(node, "status").read_text(encoding="ascii").splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) / 1024
    raise HttpFailed("the node's memory cannot be read")


def cpu_s(node: Node) -> float:
    """CPU seconds of the node's process."""
    fields = _proc(node, "stat").read_text("utf-8", "replace").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def descriptors(node: Node) -> int:
    """Open file descriptors of the node's process."""
    return len(list(_proc(node, "fd").iterdir()))


def _descriptors_after(node: Node, idle: int) -> int:
    """Descriptors above `idle` after up to 60 s without bad clients."""
    deadline = time.monotonic() + CLOSING_S
    while (left := descriptors(node) - idle) > 0 and time.monotonic() < deadline:
        time.sleep(0.5)
    return left


def _memory_under_load(node: Node, command_clients: Callable[[str], dict[str, Any]]) -> float:
    """Memory of the node in MB after 30 s with the bad clients."""
    command_clients("faults")
    time.sleep(LOAD_S)
    held = resident_mb(node)
    command_clients("stop")
    return held


def _proc(node: Node, name: str) -> Path:
    assert node.process is not None
    return Path("/proc") / str(node.process.pid) / name


async def _fill(vectors: Vectors, client: Client) -> None:
    drafts = [
        MemoryDraft(content(place), vector=vector.astype("<f4").tobytes())
        for place, vector in enumerate(vectors)
    ]
    groups = [drafts[start : start + 250] for start in range(0, len(drafts), 250)]
    await in_flight(client.remember_batch, groups, 2)
