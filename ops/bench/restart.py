"""Time to load the hot graph from its snapshot, compared with loading it from PostgreSQL.

Then a process that writes snapshots is killed 20 times at random times. After each kill the next
load must use a complete file or the rows, and contain exactly the live rows. Finally a whole node
with 50,000 memories starts and idles, compared with an empty one.
"""

from __future__ import annotations

import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, Final

import asyncpg
import numpy as np
import trio
from pgvector.asyncpg import register_vector
from rich.console import Console

from node.index.residency import Residency
from node.index.snapshot_schedule import Snapshots
from ops.bench import hot_graphs
from ops.bench.hot_graphs import DIM, SIZE, id_of
from ops.bench.result import Result
from ops.mesh.nodes import Node, processes_below
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner
from storage.identity.clock import HybridClock
from storage.identity.keyring import KeyStore
from storage.local_node import LocalNode
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.embedded import open_embedded
from storage.postgres.migrate import migrate
from storage.postgres.pool import Database, open_database
from storage.rows import memories
from storage.rows.scopes import Scopes
from storage.settings import DatabaseSettings, EmbeddedSettings

MODEL: Final = "bench@256#0000"
MIN_GAIN: Final = 10.0
"""Minimum load time from the rows, relative to loading the snapshot."""
KILLS: Final = 20
MAX_WRITE_S: Final = 30.0
TICK_S: Final = 0.002
NODE_SIZE: Final = 50_000  # memories
MAX_SLOWDOWN: Final = 3.0
"""Maximum startup time with all memories, relative to an empty node."""
MAX_IDLE_CPU: Final = 0.02
"""Maximum CPU use of an idle node, as a fraction of a core."""
STARTS: Final = 3
BATCH: Final = 500
SETTLE_S: Final = 300.0
"""Seconds to wait for the background work after the inserts: clustering and a snapshot."""
IDLE_S: Final = 60.0
_ROWS: Final = """
INSERT INTO memories (id, kind, agent_id, content, normalized_content, created_at, updated_at,
                      origin_node, agent_epoch, project_epoch, hlc, first_hlc, words, indexed_chars)
SELECT id, 'cell', $2, content, content, now(), now(), $3, 1, 0, 1, 1, '', 0
FROM unnest($1::bytea[], $4::text[]) AS row (id, content)
"""
_VECTORS: Final = """
INSERT INTO embeddings (memory_id, agent_id, model, vector) VALUES ($1, $2, $3, $4)
"""


def run(console: Console, size: int = SIZE) -> int:
    """Run the benchmark; returns the exit code."""
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    result = Result("restart")
    try:
        trio.run(_measure, root, size, result, console)
        measure_node(root, result, console)
    finally:
        shutil.rmtree(root, ignore_errors=True)
    result.show(console, "-")
    return 0 if result.ok else 1


def measure_node(root: Path, result: Result, console: Console) -> None:
    """Measure startup time and idle CPU of a node with 50,000 memories, PostgreSQL included."""
    console.print(f"a node with {NODE_SIZE:,} memories ...")
    node = Node("R", root / "R", root / "R.log", 0, {"network": {"port": 0}})
    node.write_config()
    try:
        node.start()
        empty = min(_restart(node) for _ in range(STARTS))
        for start in range(0, NODE_SIZE, BATCH):
            texts = [hot_graphs.make_resident(start + n).content for n in range(BATCH)]
            node.api.remember_batch("default", None, texts)
        full = min(_restart(node) for _ in range(STARTS))
        time.sleep(SETTLE_S)
        begun = cpu_s(node)
        time.sleep(IDLE_S)
        idle = (cpu_s(node) - begun) / IDLE_S
    finally:
        node.kill()
    result.figures |= {"start_empty_s": round(empty, 2), "start_50k_s": round(full, 2)}
    what = "start with 50,000 memories to start without"
    result.check("start_ratio", what, full / empty, "<=", MAX_SLOWDOWN)
    result.check("idle_cpu", "share of a core that an idle node takes", idle, "<=", MAX_IDLE_CPU)


def _restart(node: Node) -> float:
    node.stop()
    return node.start()


def cpu_s(node: Node) -> float:
    """CPU seconds of the node and its server up to now, those of ended processes included."""
    assert node.process is not None
    ticks = 0
    for pid in (node.process.pid, *processes_below(node.workspace)):
        try:
            fields = Path(f"/proc/{pid}/stat").read_text("utf-8").rpartition(")")[2].split()
        except (FileNotFoundError, ProcessLookupError):  # it has ended, and counts for its parent
            continue
        ticks += sum(map(int, fields[11:15]))  # user and system time, own and of ended children
    return ticks / os.sysconf("SC_CLK_TCK")


async def _measure(root: Path, size: int, result: Result, console: Console) -> None:
    node = _node(root)
    async with (
        trio.open_nursery() as nursery,
        open_asyncio_thread() as asyncio_thread,
        open_embedded(root / "pg", root / "pg.log", EmbeddedSettings()) as server,
    ):
        nursery.start_soon(server.watch)
        target = server.connect_kwargs
        await migrate(asyncio_thread, target)
        console.print(f"{size:,} rows x {DIM} ...")
        await asyncio_thread.call(_insert, target, node.node_id, size)
        async with open_database(asyncio_thread, target, DatabaseSettings()) as db:
            await _compare(root, db, node, size, result, console)
            await _killed(root, db, node, size, result, console)
        nursery.cancel_scope.cancel()


async def _compare(
    root: Path, db: Database, node: LocalNode, size: int, result: Result, console: Console
) -> None:
    console.print("from the rows ...")
    cold, slow, _ = await _start(root, db, node)
    assert cold.start is not None
    written = await cold.write()
    console.print(f"from the file of {written.size / 2**20:,.0f} MiB ...")
    warm, fast, stall = await _start(root, db, node)
    assert warm.start is not None
    result.figures |= {
        "memories": size,
        "from_rows_s": round(slow, 2),
        "from_snapshot_s": round(fast, 3),
        "snapshot_mib": round(written.size / 2**20, 1),
        "snapshot_write_s": round(written.seconds, 2),
        "read_again": warm.start.reloaded,
        "stall_before_ready_ms": round(stall, 1),
    }
    result.check(
        "warm", "the start came from the file", warm.start.source == "snapshot", "==", True
    )
    result.check(
        "faster", "start from the rows to start from the file", slow / fast, ">=", MIN_GAIN
    )
    result.check("equal", "residents that differ from the rows", await _differ(db, warm), "==", 0)


async def _killed(
    root: Path, db: Database, node: LocalNode, size: int, result: Result, console: Console
) -> None:
    console.print(f"killed {KILLS} times while writing ...")
    rng = random.Random(11)
    wrong = from_file = 0
    for _ in range(KILLS):
        wait = partial(_kill_a_writer, root, rng)
        await trio.to_thread.run_sync(wait)
        started, _, _ = await _start(root, db, node)
        assert started.start is not None
        from_file += started.start.source == "snapshot"
        residency = started._residency
        if residency.state.degraded:
            await residency.load(db)
        wrong += (await _differ(db, started)) > 0
    result.figures["kills_started_from_file"] = from_file
    result.check("wrong_starts", f"of {KILLS} starts after a kill, those not right", wrong, "==", 0)


def _kill_a_writer(root: Path, rng: random.Random) -> None:
    """Start a process that writes snapshots without end, and kill it."""
    with subprocess.Popen(
        [sys.executable, "-m", "ops.bench.restart", str(root)],
        stdout=subprocess.PIPE,
        text=True,
    ) as writer:
        assert writer.stdout is not None
        took = float(writer.stdout.readline())
        time.sleep(rng.uniform(0, min(1.2 * took, MAX_WRITE_S)))
        writer.send_signal(signal.SIGKILL)


def _write_for_ever(root: Path) -> None:
    """Write snapshots without end, and print the seconds of each."""
    folder = _folder(root, _node(root))
    found = folder.read()
    assert found is not None
    image, stamp = found
    graph = hot_graphs.make_graph()
    graph.restore(image)
    number = 0
    while True:
        graph.evict([image.residents[number].id])
        graph.insert([image.residents[number]], hot_graphs.make_vectors(1, seed=number))
        number += 1
        print(folder.write(graph, stamp).seconds, flush=True)


async def _start(root: Path, db: Database, node: LocalNode) -> tuple[Snapshots, float, float]:
    """Load a graph; returns its worker, the seconds taken, and the longest loop delay in ms."""
    residency = Residency(hot_graphs.make_graph(), node, MODEL)
    snapshots = Snapshots(residency, db, node, _folder(root, node))
    late = [0.0]

    async def tick() -> None:
        while True:
            due = time.perf_counter() + TICK_S
            await trio.sleep(TICK_S)
            late.append(time.perf_counter() - due)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(tick)
        begun = time.perf_counter()
        await snapshots.load()
        await snapshots._load_listed()
        if snapshots._residency.state.degraded:
            await snapshots._residency.load(db)
        seconds = time.perf_counter() - begun
        nursery.cancel_scope.cancel()
    return snapshots, seconds, max(late) * 1000


async def _differ(db: Database, snapshots: Snapshots) -> int:
    """The number of memories that differ between the graph and the live rows, by id or text."""
    residency = snapshots._residency
    there = {each.id: each.content for each in residency.graph.residents()}
    present = set(await db.read(memories.load_order, MODEL, datetime.now(UTC), 1 << 30))
    wrong = len(present ^ set(there))
    return wrong + sum(
        text != hot_graphs.make_resident(hot_graphs.number_of(memory_id)).content
        for memory_id, text in there.items()
    )


def _node(root: Path) -> LocalNode:
    keys = KeyStore(root / "keys")
    keys.prepare()
    return LocalNode(
        identity=keys.node(),
        keys=keys,
        clock=HybridClock(hot_graphs.now_ms),
        scopes=Scopes(bytes(32)),
        mesh_id="bench",
        wall=lambda: datetime.now(UTC),
    )


def _folder(root: Path, node: LocalNode) -> SnapshotFolder:
    (root / "hot").mkdir(mode=0o700, exist_ok=True)
    return SnapshotFolder(root / "hot", SnapshotOwner(node.node_id, MODEL, DIM, 1))


async def _insert(target: Mapping[str, Any], node_id: bytes, size: int) -> None:
    connection = await asyncpg.connect(**target)
    try:
        await register_vector(connection)
        for start in range(0, size, 5_000):
            numbers = range(start, min(start + 5_000, size))
            vectors = hot_graphs.make_vectors(len(numbers), seed=start)
            made = [hot_graphs.make_resident(n) for n in numbers]
            async with connection.transaction():
                ids = [each.id for each in made]
                texts = [each.content for each in made]
                await connection.execute(_ROWS, ids, id_of(0), node_id, texts)
                await connection.executemany(
                    _VECTORS,
                    [
                        (memory_id, id_of(0), MODEL, vector.astype(np.float16))
                        for memory_id, vector in zip(ids, vectors, strict=True)
                    ],
                )
        await connection.execute("ANALYZE memories, embeddings")
    finally:
        await connection.close()


if __name__ == "__main__":
    _write_for_ever(Path(sys.argv[1]))
