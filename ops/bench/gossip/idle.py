"""What 12 idle nodes with default settings cost, first empty and then with 100,000 live diffs.

One node has written the diffs and a second wants and holds them all; the others want none. They
are signed as usual, but loaded in bulk and without their memories, which idle gossip never reads.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

import asyncpg
import msgspec
import numpy as np

from gossip.cores.affinity import quantise
from gossip.cores.profile import Profile
from gossip.drivers.interests.profile_exchange import CHECK_S, RENEWAL
from gossip.settings import GossipSettings
from ops.bench.bench_node import start
from ops.bench.gossip.counting_node import costs_of
from ops.bench.gossip.options import Options
from ops.bench.result import Result
from ops.mesh import evidence
from ops.mesh.mesh_run import mesh_of, wait_until
from ops.mesh.nodes import Node, await_exit, free_port
from ops.mesh.setup import join
from storage.identity import clock, records
from storage.identity.keyring import KeyStore
from storage.model import make_memory_id
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT
from storage.rows.mesh.diffs import DiffRow

NODES: Final = 12
DIFFS: Final = 100_000
PROJECT: Final = "idle"
WINDOW_S: Final = GossipSettings().repair.period_s
WAIT_S: Final = 300.0
PROGRAM: Final = (sys.executable, "-m", "ops.bench.gossip.counting_node", "up")


class Idle(NamedTuple):
    """Rates per node."""

    bytes_per_s: list[float]
    cores: list[float]
    queries: Counter[str]  # of all nodes together
    connections: int  # opened meanwhile; their predecessors' bytes would be missing


def measure(result: Result, options: Options) -> None:
    """`options.size` is the number of nodes; fewer than 12 also get fewer diffs."""
    size = max(2, options.size or NODES)
    diffs = DIFFS if size >= NODES else DIFFS // 20
    options.console.print(f"idle: {size} nodes, {diffs:,} diffs", highlight=False)
    with tempfile.TemporaryDirectory(prefix="mnm-") as folder, ExitStack() as stack:
        root = Path(folder)
        root.chmod(0o755)
        stack.callback(await_exit, root)
        nodes = [_node(root, number) for number in range(size)]
        for node in nodes:
            stack.callback(node.stop)
        agent = build_mesh(nodes)
        time.sleep(RENEWAL.total_seconds() + CHECK_S)  # new profiles are checked for this long
        empty = _watch(nodes)
        _fill(nodes, agent, diffs, options.seed)
        full = _watch(nodes)
        (held,) = evidence.query(nodes[1], "SELECT count(*) FROM diffs WHERE expires_at > now()")
    for name, idle in (("empty", empty), ("full", full)):
        busiest = round(max(idle.bytes_per_s))
        result.check(f"idle_{name}_bytes_per_s", f"the busiest node, {name}", busiest, "<=", 1_000)
        result.figures[f"idle_{name}_mean_bytes_per_s"] = round(np.mean(idle.bytes_per_s))
        result.figures[f"idle_{name}_core_percent"] = round(100 * float(np.mean(idle.cores)), 2)
        result.figures[f"idle_{name}_queries"] = dict(idle.queries)
    ratio = sum(full.bytes_per_s) / sum(empty.bytes_per_s)
    result.check("idle_ratio", f"bytes with {diffs:,} live diffs, over none", ratio, "<=", 1.15)
    result.check("idle_diffs", "live diffs at the end", held[0], ">=", diffs)
    result.check("idle_dials", "links opened", empty.connections + full.connections, "==", 0)


def _node(root: Path, number: int) -> Node:
    name, port = f"N{number}", free_port()
    gossip = {"listen": f"127.0.0.1:{port}"} | ({"tau": -1} if number == 1 else {})
    config = {"network": {"port": 0}, "gossip": gossip}
    node = Node(name, root / name, root / f"{name}.log", port, config, program=PROGRAM)
    node.write_config()
    return node


def build_mesh(nodes: Sequence[Node]) -> bytes:
    """Start and link the nodes, each with an agent; returns the id of the first one's."""
    first, *others = nodes
    start(nodes)
    first.api.post("/api/projects", {"name": PROJECT})
    for node in others:
        certificate = node.api.get("/api/node")["certificate_pem"]
        body = {"certificate_pem": certificate, "address": node.address}
        if not join(node, first.api.post(f"/api/projects/{PROJECT}/admit", body)["invitation"]):
            node.stop()
    start([node for node in others if node.process is None])
    agent = {"name": "reader", "description": "notes on gardens", "project": PROJECT}
    made = [node.api.post("/api/agents", agent) for node in nodes]
    _await_mesh(nodes)
    return evidence.raw(made[0]["id"])


def _await_mesh(nodes: Sequence[Node]) -> None:
    def is_ready(node: Node) -> bool:
        members = node.api.get("/api/members")["members"]
        known = [each for each in members if each["status"] == "alive" and each["profile_entries"]]
        is_sparse = len(members) > GossipSettings().membership.links
        # A first link may run through a relay until the back-off of the direct dial has ended.
        is_linked = is_sparse or all(each["route"] == "direct" for each in members)
        return len(known) == len(nodes) - 1 and is_linked and not mesh_of(node)["quarantined"]

    wait_until(lambda: all(map(is_ready, nodes)), WAIT_S, "links and profiles")


def _watch(nodes: Sequence[Node]) -> Idle:
    before = [costs_of(node.workspace) for node in nodes]
    time.sleep(WINDOW_S)
    pairs = [(old, costs_of(node.workspace)) for old, node in zip(before, nodes, strict=True)]
    return Idle(
        [(new.sent - old.sent) / (new.seconds - old.seconds) for old, new in pairs],
        [(new.cpu_s - old.cpu_s) / (new.seconds - old.seconds) for old, new in pairs],
        sum((Counter(new.queries) - Counter(old.queries) for old, new in pairs), Counter[str]()),
        sum(new.connections - old.connections for old, new in pairs),
    )


def _fill(nodes: Sequence[Node], agent: bytes, count: int, seed: int) -> None:
    """Load the diffs, restart their two holders, and wait until every node has looked at all."""
    holders = nodes[:2]
    profile = evidence.profiles(nodes)[nodes[0].name]
    rows = [*map(msgspec.structs.astuple, _signed(nodes[0], agent, profile, count, seed))]
    tops = {bytes.fromhex(node.node_id): asyncio.run(_load(node, rows)) for node in holders}
    for node in holders:
        node.stop()
    start(holders)
    _await_mesh(nodes)

    def has_caught_up(node: Node) -> bool:
        marks = evidence.query(node, "SELECT peer_id, diffs_seq FROM sync_marks")
        return all(seq >= tops.get(peer, 0) for peer, seq in marks)

    for node in nodes:
        wait_until(lambda one=node: has_caught_up(one), WAIT_S, "repair")  # type: ignore[misc]


def _signed(home: Node, agent: bytes, own: Profile, count: int, seed: int) -> Iterator[DiffRow]:
    key = KeyStore(home.workspace / "keys").agent(agent)
    assert key is not None
    now, rng, ttl = datetime.now(UTC), np.random.default_rng(seed), timedelta(hours=1)
    now_ms = round(now.timestamp() * 1_000)
    interest = np.frombuffer(own.entries[0].q, np.int8).astype(np.float64)  # of every node
    interest /= np.linalg.norm(interest)
    for number in range(count):
        drawn = rng.standard_normal(len(interest))
        vector = (drawn - interest * (drawn @ interest)).astype("<f2")  # not wanted, even by chance
        memory, hlc = (
            make_memory_id(agent, rng.bytes(16)),
            clock.from_millis(now_ms - count + number),
        )
        diff = records.DiffBody(
            kind="add",
            project=own.project,
            agent=agent,
            origin=own.node_id,
            agent_epoch=1,
            project_epoch=1,
            hlc=clock.to_bytes(hlc),
            nonce=memory,
            memory=memory,
            mkind="cell",
            model=own.model,
            emb=vector.tobytes(),
            content=f"Note number {number}",
            meta=records.DiffMeta(created_ms=now_ms),
            e0_milli=16_000,
            ttl_ms=ttl // timedelta(milliseconds=1),
            hop_max=12,
        )
        body = records.encode(diff)
        yield DiffRow(
            diff_id=records.record_id(records.DOMAIN_DIFF, body),
            kind=diff.kind,
            project_id=own.project,
            agent_id=agent,
            agent_epoch=1,
            project_epoch=1,
            memory_id=memory,
            origin_node=own.node_id,
            hlc=hlc,
            model=own.model,
            q8=quantise(vector).raw,
            body=body,
            sig=records.sign(key, records.DOMAIN_DIFF, body),
            expires_at=now + ttl,
            drop_after=now + 25 * ttl,
        )


async def _load(node: Node, rows: Sequence[tuple[object, ...]]) -> int:
    """Store diffs whose walks have ended; returns the last sequence number."""
    connection = await asyncpg.connect(
        host=str(node.socket_dir), port=PORT, user=ROLE, database=DATABASE
    )
    try:
        async with connection.transaction():
            await connection.copy_records_to_table(
                "diffs", records=rows, columns=DiffRow.__struct_fields__
            )
            await connection.execute(
                "INSERT INTO seen (diff_id, first_hlc, drop_after, energy_in, energy_out, fanout,"
                " outcome) SELECT diff_id, hlc, drop_after, 0, 0, 0, 'stored' FROM diffs"
                " ON CONFLICT DO NOTHING"
            )
        return int(await connection.fetchval("SELECT max(seq) FROM diffs"))
    finally:
        await connection.close()
