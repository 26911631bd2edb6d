"""Default recalls of a node alone and with one reader beside it, and what each costs in CPU.

The node deals its connections out to itself and the reader. The benchmark finds out who has which,
and then uses those of the node, of the reader, or of both, in turns. It shares the cores with them.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from typing import Final

import psutil
import trio
from rich.console import Console

from mnemesh.client import Client
from ops.bench.bench_node import on_a_node
from ops.bench.million.asking import await_resident
from ops.bench.port_clients import connect
from ops.bench.real_corpus import RealCorpus
from ops.bench.result import Result, Timing, Turns
from ops.mesh.api import BATCH
from ops.mesh.mesh_run import NotInTime, wait_until
from ops.mesh.nodes import START_S, Node

CLIENTS: Final = 16
ROUNDS: Final = 5
RECALLS: Final = 1_000
"""Of one turn, or a fifth of the memories if that is less."""
LEAST_GAIN: Final = 1.4
IDLE_S: Final = 0.1
"""CPU seconds in a second below which the processes have finished loading."""
COUNTED: Final = 'mnemesh_memory_operations_total{operation="recall",result="ok"} '


def run(console: Console, size: int = 20_000, texts: Path | None = None) -> int:
    """Run the benchmark with `size` memories."""
    limits = {name: {"window": "1s", "max": 1_000_000} for name in ("recall", "remember")}
    return on_a_node(
        "readers",
        "alone",
        size,
        partial(_measure, RealCorpus(size, texts)),
        console,
        readers={"count": 1},
        auth={"rate_limits": limits},
    )


def _measure(corpus: RealCorpus, node: Node, result: Result, console: Console) -> None:
    for start in range(0, len(corpus.texts), BATCH):
        node.api.remember_batch("default", None, corpus.texts[start : start + BATCH])
    await_resident(node)
    pid_file = node.workspace / "memory" / "readers" / "1" / "pid"
    wait_until(pid_file.exists, START_S, "the reader")
    assert node.process is not None
    active = psutil.Process(node.process.pid)
    reader = psutil.Process(int(pid_file.read_text(encoding="ascii")))

    def is_loaded() -> bool:
        before = _cpu_s([active, reader])
        time.sleep(1)
        return _cpu_s([active, reader]) - before < IDLE_S

    time.sleep(4)  # a reader loads an import once it has ended
    wait_until(is_loaded, 10 * START_S, "the end of loading")
    result.notes.append(corpus.note)
    trio.run(_compare, corpus, node, result, active, reader)


async def _compare(
    corpus: RealCorpus, node: Node, result: Result, active: psutil.Process, reader: psutil.Process
) -> None:
    questions = [each.text for each in islice(cycle(corpus.questions), RECALLS)]
    questions = questions[: max(len(corpus.texts) // 5, CLIENTS)]
    async with AsyncExitStack() as stack:
        own, other = await _connect(stack, node, questions[0])
        half = CLIENTS // 2
        groups = {
            "node": own,
            "reader": other,
            "both": [*own[:half], *other[:half]],
            "node_1": own[:1],
            "reader_1": other[:1],
        }
        turns = {name: Turns() for name in groups}
        cpu_s = dict.fromkeys(groups, 0.0)
        await _ask(groups["both"], questions)
        for _ in range(ROUNDS):
            for name, clients in groups.items():
                # With the PostgreSQL processes, and without the process that is not asked.
                idle = active if name.startswith("reader") else reader
                used = [each for each in (active, *active.children(recursive=True)) if each != idle]
                before = _cpu_s(used)
                asked = questions if len(clients) > 1 else questions[: len(questions) // 4]
                turns[name].timings.append(await _ask(clients, asked))
                cpu_s[name] += _cpu_s(used) - before
    result.compare("recall, with a reader", CLIENTS, turns["both"].whole, turns["node"].whole)
    result.compare("recall, reader only", CLIENTS, turns["reader"].whole, turns["node"].whole)
    result.compare("recall, reader only", 1, turns["reader_1"].whole, turns["node_1"].whole)
    for name in ("node", "reader", "node_1", "reader_1"):
        milliseconds = round(1000 * cpu_s[name] / len(turns[name].whole.latencies), 3)
        result.figures[f"cpu_ms_{name}"] = milliseconds
        result.notes.append(
            f"CPU per recall on the {name.removesuffix('_1')}, with PostgreSQL and "
            f"{len(groups[name])} clients: {milliseconds} ms"
        )
    gain = turns["both"].by(turns["node"])
    result.check(
        "gain", "recalls per second with one reader, by those without", gain, ">=", LEAST_GAIN
    )


async def _connect(
    stack: AsyncExitStack, node: Node, question: str
) -> tuple[list[Client], list[Client]]:
    """CLIENTS connections that the node serves, and as many that the reader serves."""
    own: list[Client] = []
    other: list[Client] = []
    for _ in range(4 * CLIENTS):
        client, before = await stack.enter_async_context(connect(node.workspace)), _recalls(node)
        await client.recall(question)
        await client.ping()  # a recall is counted after its reply
        (own if _recalls(node) > before else other).append(client)
        if min(len(own), len(other)) >= CLIENTS:
            return own[:CLIENTS], other[:CLIENTS]
    raise NotInTime("the reader takes no connections")


def _recalls(node: Node) -> float:
    """How many recalls the node itself has answered."""
    lines = node.api.text("/metrics?name=mnemesh_memory_operations_total").splitlines()
    return sum(float(line.removeprefix(COUNTED)) for line in lines if line.startswith(COUNTED))


async def _ask(clients: Sequence[Client], questions: Sequence[str]) -> Timing:
    todo, latencies = iter(questions), list[float]()

    async def ask(client: Client) -> None:
        for question in todo:
            begun = time.perf_counter()
            await client.recall(question)
            latencies.append(time.perf_counter() - begun)

    begun = time.perf_counter()
    async with trio.open_nursery() as nursery:
        for client in clients:
            nursery.start_soon(ask, client)
    return Timing(tuple(latencies), time.perf_counter() - begun)


def _cpu_s(processes: Sequence[psutil.Process]) -> float:
    """Their CPU seconds, with those of children that have ended."""
    seconds = 0.0
    for process in processes:
        try:
            seconds += sum(process.cpu_times()[:4])
        except psutil.NoSuchProcess:  # its parent has its seconds now
            continue
    return seconds
