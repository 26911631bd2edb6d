"""The disk space that erasures keep on two nodes, in their databases and in their files.

Each erased user has three shared memories. Both nodes rewrite their files before each measurement,
so the figures include the addenda for that.
"""

from __future__ import annotations

import shutil
import tempfile
from collections import Counter
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.table import Table

from erasure.physical import MAX_AT_ONCE
from ops.bench.bench_node import START_S, start
from ops.bench.new_members import join_team, new_node
from ops.bench.result import Result
from ops.mesh.evidence import query
from ops.mesh.mesh_run import OWN_AGENT, PROJECT, wait_until
from ops.mesh.nodes import Node, await_exit

ERASURES: Final = 100
MEMORIES_OF_USER: Final = 3
MIN_SHOWN_BYTES: Final = 300
BLOCK_BYTES: Final = 512  # the unit of `st_blocks`
_TABLE_SIZES: Final = "SELECT relname, pg_total_relation_size(relid) FROM pg_stat_user_tables"
_UNSENT: Final = "SELECT count(*) FROM outbox WHERE state IN ('ready', 'sent')"


def run(console: Console, size: int = ERASURES) -> int:
    """Measure `size` erasures; returns the exit code."""
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    result = Result("erasures")
    origin = new_node(root, "origin")
    peer = new_node(root, "server")
    try:
        kept = _measure(origin, peer, size)
    finally:
        origin.kill()
        peer.kill()
    result.check("processes_left", "processes of the nodes", len(await_exit(root)), "==", 0)
    shutil.rmtree(root)
    result.figures["origin_bytes"] = kept[0].total() // size
    result.figures["peer_bytes"] = kept[1].total() // size
    console.print(_table(kept, size))
    result.show(console, "")
    return 0 if result.ok else 1


def _measure(origin: Node, peer: Node, erasures: int) -> list[Counter[str]]:
    """The bytes that all erasures have added on the origin and on the peer, by place."""
    nodes = [origin, peer]
    for node in nodes:
        node.config["erasure"] = {"physical": "manual"}
        node.write_config()
    start(nodes)
    peer.api.post("/api/projects", {"name": PROJECT})
    join_team(peer, origin)
    _erase_users(origin, peer, ["first"])  # creates the files and the first page of each table
    before = [_stop_and_measure(node) for node in nodes]
    start(nodes)
    *users, last = [f"user {number}" for number in range(erasures)]
    for first in range(0, len(users), MAX_AT_ONCE):
        _erase_users(origin, peer, users[first : first + MAX_AT_ONCE])
    _erase_users(origin, peer, [last])  # its rewrite drops the messages about the others' addenda
    return [_stop_and_measure(node) - sizes for node, sizes in zip(nodes, before, strict=True)]


def _erase_users(origin: Node, peer: Node, users: list[str]) -> None:
    owners = [{"agent_id": OWN_AGENT, "user_id": user} for user in users]
    for owner in owners:
        for number in range(MEMORIES_OF_USER):
            note = {"content": f"Order {number} goes to the old mill", "visibility": "global"}
            origin.api.post("/api/memory/remember", owner | note)
    copies = len(users) * MEMORIES_OF_USER
    wait_until(lambda: _count(peer, "memories") >= copies, START_S, "the copies")
    erasures = [origin.api.post("/api/erasures/user", owner) for owner in owners]
    for node in (origin, peer):
        node.api.post(f"/api/erasures/{erasures[-1]['erasure_id']}/physical")
    wait_until(
        lambda: _has_sent_all(origin, peer) and _has_sent_all(peer, origin), START_S, "the evidence"
    )


def _count(node: Node, table: str) -> int:
    return int(query(node, f"SELECT count(*) FROM {table}")[0][0])  # noqa: S608


def _has_sent_all(node: Node, keeper: Node) -> bool:
    ((unsent,),) = query(node, _UNSENT)
    return not unsent and _count(node, "ledger") == _count(keeper, "ledger_copies")


def _stop_and_measure(node: Node) -> Counter[str]:
    """The bytes by table and by folder. The stop empties the write-ahead logs of SQLite."""
    sizes = Counter({f"table {name}": size for name, size in query(node, _TABLE_SIZES)})
    node.stop()
    for path in node.workspace.rglob("*"):
        place = "/".join(path.relative_to(node.workspace).parts[:2])
        if path.is_file() and place != "memory/pg":
            sizes[place] += path.stat().st_blocks * BLOCK_BYTES
    return sizes


def _table(kept: list[Counter[str]], erasures: int) -> Table:
    table = Table("bytes for each erasure", "erasing node", "peer")
    for place, largest in (kept[0] | kept[1]).most_common():
        if largest // erasures >= MIN_SHOWN_BYTES:
            table.add_row(place, *(f"{sizes[place] // erasures:,}" for sizes in kept))
    table.add_row("all places", *(f"{sizes.total() // erasures:,}" for sizes in kept))
    return table
