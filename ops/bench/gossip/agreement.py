"""What a comparison costs two real nodes that agree on 20,000 memories, and then on 200,000.

The rows are copies of one real memory with other ids, texts and versions. They are loaded in bulk
and without vectors, which a comparison of equal stores never reads. Each node compares with the
other, so its figures include both asking and answering.
"""

from __future__ import annotations

import asyncio
import re
import statistics
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple

import asyncpg

from ops.bench.gossip.counting_node import Costs, costs_of
from ops.bench.gossip.idle import PROGRAM, WAIT_S, build_mesh
from ops.bench.gossip.options import Options
from ops.bench.result import Result
from ops.mesh import evidence
from ops.mesh.mesh_run import mesh_of, wait_until
from ops.mesh.nodes import Node, await_exit, free_port
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

MEMORIES: Final = 20_000
GROWTH: Final = 10
ROUNDS: Final = 7
TEXT: Final = "The garden needs water twice a week in summer, and the roses are cut back in March"
COUNT: Final = "SELECT count(*) FROM memories WHERE kind = 'cell'"
COPIES: Final = """
INSERT INTO memories
SELECT copy.* FROM (SELECT m FROM memories m WHERE content = $3) original,
     generate_series($1::int, $2::int) AS n,
     jsonb_populate_record(original.m, jsonb_build_object(
         'id', decode(md5(n::text), 'hex'), 'content', $3 || n, 'content_hash', NULL,
         'hlc', (original.m).hlc - n, 'first_hlc', (original.m).hlc - n, 'changed', NULL)) AS copy
"""


class Round(NamedTuple):
    """The costs of one comparison in both directions, each for the node that had more."""

    seconds: float
    cpu_s: float  # of the node and its PostgreSQL server
    sent: float  # bytes, with TLS and TCP headers
    memory_mb: float  # by which the node's peak exceeded its size before


def measure(result: Result, options: Options) -> None:
    """`options.size` is the smaller number of memories."""
    small = options.size or MEMORIES
    large = GROWTH * small
    options.console.print(f"agreement: {small:,} and {large:,} memories", highlight=False)
    with tempfile.TemporaryDirectory(prefix="mnm-") as folder, ExitStack() as stack:
        root = Path(folder)
        root.chmod(0o755)
        stack.callback(await_exit, root)
        nodes = [_node(root, name, 2 * large) for name in ("A", "B")]
        for node in nodes:
            stack.callback(node.stop)
        build_mesh(nodes)
        nodes[0].api.post("/api/memory/remember", {"content": TEXT, "agent_id": "reader"})
        wait_until(lambda: evidence.query(nodes[1], COUNT)[0][0] == 1, WAIT_S, "the first copy")
        first, second = [_compare(nodes, count) for count in (small, large)]
        in_step = sum(mesh_of(node)["in_step"] for node in nodes)
    result.check("agreement_in_step", "nodes in step", in_step, "==", len(nodes))
    result.check("agreement_bytes", f"bytes sent, {small:,} memories", first.sent, "<=", 50_000)
    result.check("agreement_cpu_s", f"CPU seconds, {small:,} memories", first.cpu_s, "<=", 1)
    result.check("agreement_mb", f"MB, {large:,} memories", second.memory_mb, "<=", 50)
    growth = second.seconds / first.seconds
    result.aim("agreement_growth", "time with ten times the memories", growth, "<=", GROWTH)
    result.figures |= {"agreement_small": first._asdict(), "agreement_large": second._asdict()}


def _node(root: Path, name: str, keep_all: int) -> Node:
    port = free_port()
    gossip = {"listen": f"127.0.0.1:{port}", "keep_all": keep_all}
    config = {"network": {"port": 0}, "gossip": gossip}
    node = Node(name, root / name, root / f"{name}.log", port, config, program=PROGRAM)
    node.write_config()
    return node


def _compare(nodes: Sequence[Node], count: int) -> Round:
    """The medians of several rounds with this many memories, and the most memory of any."""
    for node in nodes:
        asyncio.run(_fill(node, count))
    rounds = [_round(nodes) for _ in range(ROUNDS)]
    medians = Round(*(round(statistics.median(each), 3) for each in zip(*rounds, strict=True)))
    return medians._replace(memory_mb=max(each.memory_mb for each in rounds))


async def _fill(node: Node, count: int) -> None:
    place = {"host": str(node.socket_dir), "port": PORT, "user": ROLE, "database": DATABASE}
    connection = await asyncpg.connect(**place)
    try:
        await connection.execute(COPIES, await connection.fetchval(COUNT) + 1, count, TEXT)
        await connection.execute("VACUUM ANALYZE memories")  # or autovacuum would run meanwhile
    finally:
        await connection.close()


def _round(nodes: Sequence[Node]) -> Round:
    def compare(node: Node) -> Costs:
        return costs_of(node.workspace, compare=True)

    sizes = [_reset_peak(node) for node in nodes]
    servers = [_server_cpu_s(node) for node in nodes]
    before = [costs_of(node.workspace) for node in nodes]
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(compare, nodes))
    after = [costs_of(node.workspace) for node in nodes]
    costs = [
        Round(
            new.seconds - old.seconds,
            new.cpu_s - old.cpu_s + _server_cpu_s(node) - server_s,
            new.sent - old.sent,
            round(_peak_mb(node) - size, 1),
        )
        for node, old, new, server_s, size in zip(nodes, before, after, servers, sizes, strict=True)
    ]
    return Round(*map(max, zip(*costs, strict=True)))


def _process(node: Node) -> Path:
    assert node.process is not None
    return Path("/proc", str(node.process.pid))


def _reset_peak(node: Node) -> float:
    (_process(node) / "clear_refs").write_text("5")
    return _peak_mb(node)


def _peak_mb(node: Node) -> float:
    (kib,) = re.findall(r"VmHWM:\s+(\d+)", (_process(node) / "status").read_text())
    return int(kib) * 1024 / 1e6


def _server_cpu_s(node: Node) -> float:
    """The CPU time of the processes of the node's PostgreSQL server."""
    pid = next(node.workspace.glob("memory/*/postmaster.pid")).read_text().split()[0]
    total_ns = 0
    for child in Path("/proc", pid, "task", pid, "children").read_text().split():
        with suppress(FileNotFoundError):  # it has just ended
            total_ns += int(Path("/proc", child, "schedstat").read_text().split()[0])
    return total_ns / 1e9
