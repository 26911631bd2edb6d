"""Marks an agent's data on every way into a node, and searches the node for what is left of it."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import numpy as np
import trio

from gossip.cores import profile_format
from gossip.cores.affinity import quantise
from mnemesh.client import open_client
from ops.mesh import evidence
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import Node
from tests.e2e.programs import say

MARK = "zqheron"
"""In every text; what follows it names the way."""
WAIT_S = 150.0
"""More than the minute for which a node uses an old digest of a member."""


def leave_marks(node: Node, agent: str) -> list[bytes]:
    """Store marks as memories, items, messages, files, questions and graph; the vectors."""
    marked = {
        "content": f"{MARK}text stands in the reeds",
        "tags": [f"{MARK}tag"],
        "who": f"{MARK}who",
        "source_id": f"{MARK}source",
        "type": f"{MARK}type",
        "metadata": {f"{MARK}key": f"{MARK}value"},
    }
    stored = node.api.post("/api/memory/remember", marked | {"agent_id": agent})
    change = {"id": stored["id"], "content": f"{MARK}changed"}
    node.api.post("/api/memory/modify", change | {"agent_id": agent})
    item = {"namespace": [f"{MARK}space"], "key": f"{MARK}item", "value": {"text": f"{MARK}item"}}
    node.api.post("/api/items/put", {"agent_id": agent, "items": [item]})
    slot = {"entity": f"{MARK}name", "aspect": "life", "claim_key": "home"}
    claims = [
        {"operation": "set_claim_value", "payload": slot | {"value": f"{MARK}{n}"}} for n in (1, 2)
    ]
    node.api.post("/api/ontology/operations/batch", {"agent_id": agent, "operations": claims})
    chapters = [f"# {MARK}title {n}\n\n" + f"{MARK}chunk {n} " * 300 for n in range(2)]
    file = node.workspace.parent / "book.md"
    file.write_text("\n\n".join(chapters))
    say(node, "import", str(file), "--as", agent)
    file.unlink()
    trio.run(partial(_talk, node, agent))
    for fast in (False, True):
        asked = {"agent_id": agent, "query": f"{MARK}question", "fast": fast}
        node.api.post("/api/memory/recall", asked)
    rows = evidence.query(node, "SELECT memory_id FROM embeddings")
    found = evidence.vectors(node, [row["memory_id"] for row in rows])
    return [np.asarray(each, np.float32).tobytes() for each in found.values()]


async def _talk(node: Node, agent: str) -> None:
    async with open_client(node.workspace, agent=agent) as client:
        await client.remember_messages([{"role": "user", "content": f"{MARK}message"}])


def spread_marks(home: Node, agent: str, text: str, holder: Node) -> list[bytes]:
    """Send marks to a peer that wants `text`, by gossip, revision and question; the vectors."""
    marked = {"tags": [f"{MARK}tag"], "who": f"{MARK}who", "metadata": {"a": f"{MARK}value"}}
    own = {"agent_id": agent}
    body = own | marked | {"content": f"{text} {MARK}", "project": "team"}
    stored = home.api.post("/api/memory/remember", body)["id"]
    vectors = _arrived(holder, stored, f"{text} {MARK}")
    home.api.post("/api/memory/modify", own | {"id": stored, "content": f"{text} too {MARK}"})
    vectors += _arrived(holder, stored, f"{text} too {MARK}")
    asked = own | {"query": f"{text} {MARK}", "reach": "mesh", "deadline_ms": 30_000}
    wait_until(
        lambda: home.api.post("/api/memory/recall", asked)["mesh"]["answered"], WAIT_S, "an answer"
    )
    return vectors


def _arrived(node: Node, memory_id: str, text: str) -> list[bytes]:
    """Wait for a copy with this text; its vector as it is stored and as it was announced."""
    stored = "SELECT 1 FROM memories WHERE content = $1"
    wait_until(lambda: evidence.query(node, stored, text), WAIT_S, "the marked copy")
    one = evidence.raw(memory_id)
    sent = evidence.query(node, "SELECT q8 FROM diffs WHERE memory_id::bytea = $1", one)
    vector = np.asarray(evidence.vectors(node, [one])[one], np.float32)
    return [vector.tobytes(), *(row["q8"] for row in sent if row["q8"])]


def profile_wants(node: Node, home: Node, vector: Sequence[float]) -> bool:
    """Whether the profile that a node keeps of `home` shows an interest in a vector."""
    kept = "SELECT body FROM profiles WHERE node_id::bytea = $1"
    rows = evidence.query(node, kept, bytes.fromhex(home.node_id))
    direction = quantise(np.asarray(vector, np.float32))
    return any(profile_format.decode(row["body"]).wants(direction) for row in rows)


def places_with_marks(node: Node, vectors: Sequence[bytes]) -> list[str]:
    """Tables, statistics of the planner, metrics, logs and files that have a mark or a vector."""
    evidence.query(node, "ANALYZE")
    found = [str(each) for each in evidence.rows_with(node, vectors, [MARK])]
    found += [str(each) for each in evidence.files_with(node, vectors, [MARK])]
    statistics = evidence.query(
        node, "SELECT tablename, attname FROM pg_stats s WHERE s::text LIKE $1", f"%{MARK}%"
    )
    found += [f"statistics of {table}.{column}" for table, column in statistics]
    return [*found, *["metrics"] * (MARK in node.api.text("/metrics"))]


def database_files_with_marks(node: Node, vectors: Sequence[bytes] = ()) -> list[str]:
    """Files of PostgreSQL, also of its log, that have a mark or a vector."""
    folder = node.workspace / "memory" / "pg"
    files = ((each, evidence.bytes_of(each)) for each in folder.rglob("*") if each.is_file())
    wanted = {MARK.encode(), *vectors}
    return [str(file) for file, data in files if any(each in data for each in wanted)]
