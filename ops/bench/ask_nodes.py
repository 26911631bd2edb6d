"""Mesh recalls on 12 real nodes on this machine, compared with a single store of all memories.

No node has replicas, so each query must reach the right members. Then members refuse, lie or hang,
and the answers must still meet their deadline. `--size` sets the total number of memories.
"""

from __future__ import annotations

import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import numpy as np
from rich.console import Console

from node.embed.embedder import load_bundled
from ops.bench.ask import AskTask, place, tasks
from ops.bench.query_logging_node import notes_since
from ops.bench.request_load import RECALL, HttpFailed, over_http
from ops.bench.result import Result, Timing
from ops.bench.stolen_time import StolenTime, waited
from ops.bench.text_tasks import Ranks, ndcg, rank_of, within
from ops.mesh.api import BATCH
from ops.mesh.mesh_run import OWN_AGENT, PROJECT, mesh_of, wait_until
from ops.mesh.nodes import Node, NodeFailed, await_exit, free_port
from ops.mesh.setup import join

NODES: Final = 12
QUESTIONS: Final = 200
TIMED: Final = 40
"""Timed queries on each of three nodes, both local and over the mesh."""
PAUSE_S: Final = 0.05
LATE: Final = 15
"""Queries per failure mode: members refuse, lie or hang."""
DEADLINE_MS: Final = 400
START_S: Final = 180.0
LYING: Final = (sys.executable, "-m", "ops.bench.lying_node", "up")
NOTING: Final = (sys.executable, "-m", "ops.bench.query_logging_node", "up")
IDLE_S: Final = 10.0
"""Seconds without queries, in which no query messages may be sent."""
VOID_S: Final = 2.0
"""Seconds within which a forget must invalidate the owner's digest on all other nodes."""


def run(console: Console, size: int = 1_200) -> int:
    """Run the benchmark; returns the exit code."""
    result = Result("ask-nodes")
    dropped, changed, _ = tasks(load_bundled(), size)
    rng = random.Random(0)
    own, _, _ = place(changed, NODES, "by subject", rng)
    homes = {text: node for node, texts in enumerate(own) for text in texts.tolist()}
    root = Path(tempfile.mkdtemp(prefix="mnb-"))
    root.chmod(0o755)
    try:
        with running(root) as nodes:
            for node, places in zip(nodes, own, strict=True):
                texts = [changed.library.texts[each] for each in places]
                node.api.post("/api/agents", {"name": OWN_AGENT, "project": PROJECT})
                for start in range(0, len(texts), BATCH):
                    node.api.remember_batch(OWN_AGENT, None, texts[start : start + BATCH])
            console.print(f"{NODES} nodes with {len(homes)} memories")
            for task, least in ((dropped, 0.97), (changed, 0.97)):
                compare(task, nodes, homes, rng, result, least)
            measure_times(changed, nodes, result)
            measure_digests(changed, nodes, result)
            measure_deadlines(changed, nodes, result)
    except (NodeFailed, HttpFailed) as error:
        console.print(f"the benchmark failed: {error}; logs in {root}", style="bold red")
        return 1
    result.check("processes_left", "processes of the nodes", len(await_exit(root)), "==", 0)
    shutil.rmtree(root, ignore_errors=True)
    result.show(console, "")
    return 0 if result.ok else 1


@contextmanager
def running(root: Path) -> Iterator[list[Node]]:
    """Linked nodes of one project, stopped at the end."""
    nodes = []
    for number in range(NODES):
        name, port = f"N{number}", free_port()
        gossip = {"listen": f"127.0.0.1:{port}", "tau": 1.0}
        config = {"network": {"port": 0}, "gossip": gossip, "ask": {"deadline_ms": 20_000}}
        nodes.append(Node(name, root / name, root / f"{name}.log", port, config))
        nodes[-1].program = NOTING
        nodes[-1].write_config()
    try:
        start(nodes)
        first, *others = nodes
        first.api.post("/api/projects", {"name": PROJECT})
        for node in others:
            certificate = node.api.get("/api/node")["certificate_pem"]
            body = {"certificate_pem": certificate, "address": node.address}
            invitation = first.api.post(f"/api/projects/{PROJECT}/admit", body)["invitation"]
            if not join(node, invitation):
                node.stop()
        start([node for node in others if node.process is None])
        await_links(nodes)
        yield nodes
        for node in nodes:
            node.stop()
    finally:
        for node in nodes:
            node.kill()


def start(nodes: Sequence[Node]) -> None:
    """Start nodes concurrently."""
    for node in nodes:
        node.spawn()
    with ThreadPoolExecutor(len(nodes) or 1) as pool:
        list(pool.map(lambda node: node.wait_ready(START_S), nodes))


def await_links(nodes: Sequence[Node]) -> None:
    """Wait until each node has a link to each other."""
    wait_until(
        lambda: all(mesh_of(node)["linked"] >= len(nodes) - 1 for node in nodes),
        START_S,
        "links between all nodes",
    )


def question_to_mesh(text: str, **options: Any) -> dict[str, Any]:
    """The body of a recall that asks members."""
    return {"query": text, "agent_id": OWN_AGENT, "reach": "mesh"} | options


def compare(
    task: AskTask,
    nodes: Sequence[Node],
    homes: dict[int, int],
    rng: random.Random,
    result: Result,
    least: float,
) -> None:
    """Query for memories of other nodes, and compare the ranks with the single store."""
    got: Ranks = []
    asked: list[int] = []
    for answer, text in task.asked[:QUESTIONS]:
        asker = rng.choice([node for at, node in enumerate(nodes) if at != homes[answer]])
        found = asker.api.post(RECALL, question_to_mesh(text))
        texts = [hit["content"] for hit in found["results"]]
        got.append(rank_of(0, [int(each != task.library.texts[answer]) for each in texts]))
        asked.append(found["mesh"]["asked"])
    alone = task.alone[: len(got)]
    share = within(got, 5) / within(alone, 5)
    result.check(task.name, "recall@5 as a share of one store", share, ">=", least)
    result.figures[f"{task.name}_ndcg"] = round(ndcg(got) / ndcg(alone), 3)
    result.check(f"{task.name}_asked", "members of a question", float(np.mean(asked)), "<=", 3)


def measure_times(task: AskTask, nodes: Sequence[Node], result: Result) -> None:
    """Time the same queries on three nodes, local and over the mesh, excluding stolen time.

    Paced below a member's rate limit of 10 queries per second.
    """
    times: dict[str, list[float]] = {"local": [], "mesh": []}
    stolen = StolenTime()
    for _, text in task.asked[:TIMED]:
        for node in nodes[:3]:
            for reach, latencies in times.items():
                latencies.append(time_of(node, question_to_mesh(text, reach=reach), stolen))
            time.sleep(PAUSE_S)
    late = {reach: Timing(tuple(each), sum(each)).percentile(95) for reach, each in times.items()}
    result.figures |= {f"{reach}_p95_ms": round(ms, 2) for reach, ms in late.items()}
    ratio = late["mesh"] / late["local"]
    result.check("mesh_to_local", "95th percentile with members to without", ratio, "<=", 4.0)


def measure_digests(task: AskTask, nodes: Sequence[Node], result: Result) -> None:
    """Check that an idle mesh sends no query messages, and that a forgotten memory disappears."""
    hits = (hit for _, text in task.asked for hit in hits_of(nodes[0], text))
    wanted = next(hit for hit in hits if hit["home"] != nodes[0].node_id)
    for node in nodes:
        hits_of(node, wanted["content"])
    quiet = time.time()
    time.sleep(IDLE_S)
    moved = sum(len(notes_since(node, quiet)) for node in nodes)
    result.check("idle_messages", f"about questions in {IDLE_S:.0f} s without one", moved, "==", 0)
    (home,) = [node for node in nodes if node.node_id == wanted["home"]]
    forgotten = time.time()
    home.api.post("/api/memory/forget", {"id": wanted["id"]})
    time.sleep(VOID_S)
    told = [notes_since(node, forgotten) for node in nodes if node is not home]
    result.check(
        "void_digests", "told to other nodes within 2 s", sum(map(bool, told)), "==", NODES - 1
    )
    late = max(note.seconds for notes in told for note in notes) - forgotten
    result.figures["void_digests_ms"] = round(late * 1_000)
    found = [hit["id"] for node in nodes for hit in hits_of(node, wanted["content"])]
    left = found.count(wanted["id"])
    result.check("forgotten_told", "answers with a forgotten memory", left, "==", 0)


def hits_of(node: Node, text: str) -> list[dict[str, Any]]:
    """The hits of a mesh recall on a node."""
    found: list[dict[str, Any]] = node.api.post(RECALL, question_to_mesh(text))["results"]
    return found


def time_of(node: Node, body: dict[str, Any], stolen: StolenTime) -> float:
    """Seconds of a recall, without stolen time."""
    begun = time.perf_counter()
    (took,) = over_http(node.api, RECALL, [body], 1).latencies
    return max(took - stolen.since(begun), 0.0)


def lateness_of(node: Node, body: dict[str, Any], stolen: StolenTime) -> float:
    """Seconds by which a recall misses its deadline, excluding time that the node had no CPU."""
    assert node.process is not None
    with ThreadPoolExecutor(1) as pool:
        asked = pool.submit(over_http, node.api, RECALL, [body], 1)
        time.sleep(DEADLINE_MS / 1_000)
        before = stolen.now() + waited(node.process.pid)
        (took,) = asked.result().latencies
        lost = stolen.now() + waited(node.process.pid) - before
    return took - DEADLINE_MS / 1_000 - lost


def measure_deadlines(task: AskTask, nodes: Sequence[Node], result: Result) -> None:
    """Measure deadline overruns while all other nodes refuse, then while three lie, then hang."""
    asker, *others = nodes
    bodies = [question_to_mesh(text, deadline_ms=DEADLINE_MS) for _, text in task.asked[:LATE]]

    stolen = StolenTime()

    def measure(way: str) -> None:
        late = max(lateness_of(asker, body, stolen) for body in bodies) * 1_000
        result.check(f"late_{way}_ms", f"after the deadline, members {way}", late, "<=", 50)

    for node in others:
        node.write_config({"ask": {"serve": False}})
        node.api.post("/api/reload")
    measure("refuse")
    for node in others:
        node.stop()
    liars = others[:3]
    for node in liars:
        node.write_config()
        node.program = LYING
    start(liars)
    await_links([asker, *liars])
    wait_until(
        lambda: asker.api.post(RECALL, question_to_mesh("digests"))["mesh"]["asked"],
        START_S,
        "members are asked again",
    )
    measure("lie")
    hanging = [node.process.pid for node in liars if node.process]
    for pid in hanging:
        os.kill(pid, signal.SIGSTOP)
    try:
        measure("hang")
    finally:
        for pid in hanging:
            os.kill(pid, signal.SIGCONT)
