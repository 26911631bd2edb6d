"""Checks of forget, also on a node that was down meanwhile, and of configuration reloads."""

from __future__ import annotations

import random
import time
from collections.abc import Sequence
from typing import Any, Final

from ops.mesh import evidence
from ops.mesh.api import ApiError
from ops.mesh.mesh_run import PROJECT, MeshRun, counter
from ops.mesh.nodes import Node
from ops.mesh.recall_checks import copies_on, count_readable
from ops.mesh.writers import Written

SPREAD_S: Final = 30.0
RESTART_S: Final = 45.0
COUNT: Final = 12  # forgotten memories


def check_forget(mesh: MeshRun, rng: random.Random) -> None:
    """Forget memories on A and wait until the copies on other nodes are deleted."""
    with mesh.phase("A forgets memories that have copies on other nodes"):
        home = mesh.node("A")
        gone = [
            each
            for holder in mesh.nodes[1:]
            for each in copies_on(mesh, home, holder, rng, COUNT // 2)
        ]
        gone = list({each.id: each for each in gone}.values())
        copies = sum(rows_left(node, gone) for node in mesh.nodes)
        begun = time.monotonic()
        forget_all(home, gone)
        mesh.wait(
            lambda: sum(rows_left(node, gone) for node in mesh.nodes) == 0,
            SPREAD_S,
            "copies of forgotten memories",
        )
        seconds = time.monotonic() - begun
        mesh.ledger.drop([each.id for each in gone])
        residues = [residue for node in mesh.nodes for residue in residues_of(mesh, node, gone)]
        left = count_readable(mesh.nodes, gone) + sum(residue.count for residue in residues)
        mesh.findings.note("forget.memories", len(gone))
        mesh.findings.note("forget.copies", copies)
        mesh.findings.check(
            "forget.seconds",
            "seconds until no node has a forgotten memory",
            round(seconds, 3),
            "<=",
            SPREAD_S,
            "tables tombstones and outbox of A",
        )
        mesh.findings.check(
            "forget.left",
            "residues of forgotten memories on any node",
            left,
            "==",
            0,
            "; ".join(map(str, residues)) or "GET /api/memory/{id}, recall",
        )
        mesh.say(
            f"{len(gone)} memories, {copies} copies on all nodes: gone after {seconds:.2f} s, "
            f"{left} residues left"
        )


def check_forget_while_down(mesh: MeshRun, rng: random.Random) -> None:
    """Forget memories on A while C is down; C must delete its copies after its start."""
    with mesh.phase("A node that was down during a forget deletes its copies after its start"):
        home, down = mesh.node("A"), mesh.node("C")
        gone = copies_on(mesh, home, down, rng, COUNT)
        seconds = down.stop()
        mesh.findings.note("stop_seconds", round(seconds, 2))
        forget_all(home, gone)
        mesh.ledger.drop([each.id for each in gone])
        down.start()
        begun = time.monotonic()
        mesh.wait(lambda: rows_left(down, gone) == 0, RESTART_S, "copies on node C")
        waited = time.monotonic() - begun
        residues = [residue for node in mesh.nodes for residue in residues_of(mesh, node, gone)]
        left = count_readable(mesh.nodes, gone) + sum(residue.count for residue in residues)
        mesh.findings.note("forget.returned_node_seconds", round(waited, 3))
        mesh.findings.check(
            "forget.returned_node_left",
            "residues of memories forgotten while node C was down",
            left,
            "==",
            0,
            "; ".join(map(str, residues)) or "gossip/drivers/copies/repair.py (tombstones first)",
        )
        mesh.say(
            f"{len(gone)} memories forgotten while C was down; C deleted its copies "
            f"{waited:.2f} s after it was ready again, {left} residues left"
        )


def forget_all(home: Node, gone: Sequence[Written]) -> None:
    """Forget these memories, each as its own agent."""
    for agent in sorted({each.agent for each in gone}):
        home.api.forget(agent, [each.id for each in gone if each.agent == agent])


def rows_left(node: Node, gone: Sequence[Written]) -> int:
    """Number of these memories with a row on a node."""
    ids = [evidence.raw(each.id) for each in gone]
    rows = evidence.query(
        node, "SELECT count(*) FROM memories WHERE id::bytea = ANY ($1::bytea[])", ids
    )
    return int(rows[0][0])


def residues_of(mesh: MeshRun, node: Node, gone: Sequence[Written]) -> list[evidence.Residue]:
    """Tables that still contain a text of these memories."""
    return evidence.rows_with(node, [], mesh.ledger.unique_texts(gone))


def check_reload(mesh: MeshRun) -> None:
    """Check that SIGHUP applies a changed retention, and that an invalid file changes nothing."""
    with mesh.phase("SIGHUP applies a changed file and rejects an invalid one"):
        node = mesh.node("B")
        agent = mesh.writers_of(node)[0].name
        row = node.api.remember(agent, PROJECT, "A memory that is deleted and recovered later.")
        node.api.post("/api/memory/delete", {"agent_id": agent, "id": row["id"]})
        time.sleep(0.1)
        steps: dict[str, bool] = {}
        reload_config(mesh, node, "applied", {"retention": {"soft_deleted_ttl": "0s"}})
        steps["a recovery window of zero applies"] = (
            recover(node, agent, row["id"]) == "retention_expired"
        )
        reload_config(mesh, node, "rejected", "retention: {soft_deleted_ttl: soon}\n")
        steps["an invalid file is rejected and the window stays zero"] = (
            recover(node, agent, row["id"]) == "retention_expired"
        )
        reload_config(mesh, node, "applied", {})
        steps["the old file applies again and the memory is recovered"] = (
            recover(node, agent, row["id"]) == "live"
        )
        for text, ok in steps.items():
            mesh.say(f"{'[green]yes[/]' if ok else '[red]no[/]'}  {text}")
        mesh.findings.check(
            "reload",
            "SIGHUP applies a changed file and rejects an invalid one",
            all(steps.values()),
            "==",
            True,
            "node/config/reload.py, <node>/.daemon/logs",
        )


def reload_config(mesh: MeshRun, node: Node, status: str, change: dict[str, Any] | str) -> None:
    """Change the file, send SIGHUP, and wait for a reload with this status. Raises NotInTime."""
    name = "mnemesh_reload_reloads_total"
    before = counter(node.api.text("/metrics"), name, status=status)
    if isinstance(change, str):
        node.write_raw(change)
    else:
        node.write_config(change)
    node.reload_config()
    mesh.wait(
        lambda: counter(node.api.text("/metrics"), name, status=status) > before,
        10.0,
        f"a reload that is {status}",
    )


def recover(node: Node, agent: str, memory_id: str) -> str:
    """Recover a soft-deleted memory; returns `live`, or the status of the refusal."""
    try:
        node.api.post("/api/memory/recover", {"agent_id": agent, "id": memory_id})
    except ApiError as error:
        status = error.body.get("status") if isinstance(error.body, dict) else None
        return str(status or error)
    return "live"
