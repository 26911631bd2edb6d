"""The phases of a run: start and fill, faults while agents work, and the checks."""

from __future__ import annotations

import itertools
import json
import random
import shutil
import signal
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from typing import Final

from node.process.workspace import Workspace
from ops.bench.million.notes import notes
from ops.bench.users import bulk_load
from ops.chaos.checker import NodeState, check
from ops.chaos.plan import key_of
from ops.cluster.agents import HOME, PROJECT, WRITER, Agents
from ops.cluster.deployment import HOST, Cluster, Served
from ops.cluster.faults import FAULTS, Outage, Scene
from ops.cluster.processes import WAIT_S, Stuck, until
from ops.mesh.api import Api
from ops.mesh.findings import Findings
from storage.model import parse_id

TAKEOVER_S: Final = 10.0
NEW_LEADER_S: Final = 5.0
RECALL_GAP_S: Final = 2.0
"""The longest time without an answer that still counts as recalls going on."""
LEAST_LOADED_PER_S: Final = 250
"""Memories that a node loads on a slow machine, while all other nodes and readers load them too."""
SHOWN: Final = 10

Say = Callable[[str], None]


def start(cluster: Cluster, memories: int, say: Say) -> list[str]:
    """Start everything with a filled database; returns questions about its memories."""
    cluster.etcd.start()
    until(lambda: cluster.answers(f"{cluster.etcd_url}/health"), "etcd")
    for member in cluster.members:
        member.patroni.start()
    leader = cluster.await_database()
    say(f"Patroni's leader is {leader.name}")
    first = cluster.nodes[0]
    first.process.start()
    cluster.await_ready(first, "active")
    issued = cluster.command("token", "create", "--role", "admin", "--all", "--offline")
    if issued.returncode:
        raise Stuck(f"no token was issued: {issued.stderr.strip()}")
    cluster.token = issued.stdout.strip()
    api = Api(first.url, cluster.token)
    (own,) = api.get("/api/agents")["agents"]
    node_id = bytes.fromhex(api.get("/api/node")["node_id"])
    api.post("/api/projects", {"name": PROJECT})
    api.post("/api/agents", {"name": WRITER, "project": PROJECT, "read_policy": "shared"})
    first.process.end(signal.SIGTERM)

    say(f"loading {memories:,} memories")
    texts, workspace = notes(memories), Workspace(cluster.root / first.name)
    for snapshot in workspace.hot.iterdir():
        snapshot.unlink()
    owner = {"host": HOST, "port": leader.port, "database": "mnemesh", "user": "postgres"}
    bulk_load.load_rows(
        bulk_load.Destination(workspace.root, node_id, parse_id(own["id"], "id")),
        owner | {"password": cluster.values["POSTGRES_PASSWORD"]},
        [(None, text) for text in texts],
    )
    for each in (*cluster.nodes[1:], *cluster.readers):  # or each would build the same files
        other = Workspace(cluster.root / each.name)
        other.cold.parent.mkdir(0o700)
        shutil.copytree(workspace.cold, other.cold)
    say("starting the nodes, readers and balancers")
    for each in (*cluster.nodes, *cluster.readers, *cluster.balancers):
        each.process.start()
    cluster.await_whole()
    active = Api(until(lambda: cluster.node("active"), "an active node").url, cluster.token)

    def is_loaded() -> bool:
        return bool(active.get("/api/status")["resident"] >= memories)

    until(is_loaded, "the memories to be in RAM", WAIT_S + memories / LEAST_LOADED_PER_S)
    return [" ".join(text.split()[:12]) for text in texts[:: max(memories // 200, 1)]]


def inflict(
    cluster: Cluster, agents: Agents, kinds: Sequence[str], seed: int, say: Say
) -> list[Outage]:
    """Run the agents through the faults, one at a time. Raises Stuck."""
    rng, outages, loops = random.Random(seed), [], agents.loops()
    pool = ThreadPoolExecutor(len(loops))
    running = [pool.submit(loop) for loop in loops]
    try:
        Scene(cluster, agents, rng, Outage("", 0.0)).await_calls(deletion=True)
        for number, kind in enumerate(kinds, 1):
            time.sleep(rng.uniform(0, 0.5))
            outage = Outage(kind, agents.journal.now())
            scene = Scene(cluster, agents, rng, outage)
            say(f"{number}/{len(kinds)} {kind}, at {outage.began:.1f} s of the journal")
            FAULTS[kind](scene)
            scene.await_calls(deletion=False)
            cluster.await_whole()
            scene.await_calls(deletion=False)
            outage.ended = agents.journal.now()
            outages.append(outage)
            say(f"    {_summary(agents, outage)}")
            if any(each.done() for each in running):
                break
        until(lambda: len(agents.erasures) >= 2, "the erasure of an agent and of a user")
    finally:
        agents.stopping.set()
        pool.shutdown(wait=False)
        for each in running:  # an agent that has failed explains why the run got stuck
            if each.done():
                each.result()
    for each in running:
        each.result()
    return outages


def longest_gap(times: Sequence[float], outage: Outage) -> tuple[float, float]:
    """The start and end of the longest time without an answer during an outage."""
    within = [outage.began, *(at for at in times if outage.began < at < outage.ended), outage.ended]
    return max(itertools.pairwise(within), key=lambda gap: gap[1] - gap[0])


def _resumed(agents: Agents, outage: Outage) -> float:
    """When the slower client could write again."""
    return max(longest_gap(times, outage)[1] for times in agents.written.values())


def _seconds(times: Sequence[float], outage: Outage) -> float:
    first, last = longest_gap(times, outage)
    return round(last - first, 1)


def _summary(agents: Agents, outage: Outage) -> str:
    writes = max(_seconds(times, outage) for times in agents.written.values())
    text = f"longest wait: writes {writes} s, recalls {_seconds(agents.recalled, outage)} s"
    if outage.new_leader is not None and outage.can_commit is not None:
        moments = outage.new_leader, outage.can_commit, _resumed(agents, outage)
        after = (at - outage.began for at in moments)
        text += "; new leader after {:.1f} s, its replica {:.1f} s, writes {:.1f} s".format(*after)
    return text


def check_times(
    cluster: Cluster, agents: Agents, outages: Sequence[Outage], findings: Findings
) -> None:
    """Compare the pauses with their limits, for the kinds of fault that took place."""

    def worst(name: str, what: str, values: Sequence[float], limit: float | None) -> None:
        if values and limit is None:
            findings.note(name, round(max(values), 1))
        elif values and limit is not None:
            findings.check(name, what, round(max(values), 1), "<=", limit, "the faults above")

    findings.note(
        "outages", [asdict(each) | {"summary": _summary(agents, each)} for each in outages]
    )
    kills = [each for each in outages if each.kind == "kill-active"]
    worst(
        "takeover_s",
        "from kill -9 of the active node until writes resume",
        [_resumed(agents, each) - each.began for each in kills],
        TAKEOVER_S,
    )
    # Of two members in strict mode, the new leader cannot commit before the old one is back.
    is_pair = len(cluster.members) == 2
    worst(
        "new_leader_s",
        "from Patroni's new leader until writes resume",
        [_resumed(agents, each) - each.new_leader for each in outages if each.new_leader],
        None if is_pair else NEW_LEADER_S,
    )
    worst(
        "new_replica_s",
        "from the new leader having a replica until writes resume",
        [max(_resumed(agents, each) - each.can_commit, 0) for each in outages if each.can_commit],
        NEW_LEADER_S,
    )
    meant = ("kill-active", "switch-active", "kill-leader", "crash-leader", "switch-leader")
    worst(
        "recall_gap_s",
        "without a recall, while the active node or the leader is killed or switched",
        [_seconds(agents.recalled, each) for each in outages if each.kind in meant],
        RECALL_GAP_S,
    )


def check_data(
    cluster: Cluster, agents: Agents, outages: Sequence[Outage], findings: Findings, say: Say
) -> None:
    """Compare what every serving process returns with the journal, and verify the ledger."""
    active = until(lambda: cluster.node("active"), "an active node")
    serving = {HOME: active} | {each.name: each for each in cluster.readers}
    states = {name: _listed(each, cluster.token) for name, each in serving.items()}
    violations = check(agents.journal.calls, {PROJECT: [*serving]}, states)
    found: dict[str, list[str]] = defaultdict(list)
    for each in violations:
        found[each.kind].append(str(each))
    found["returned"] += agents.returned
    # A reader that has lost the primary may lack the latest writes, though never a deletion.
    cut_off = [each for each in outages if each.new_leader or each.kind.endswith("-replica")]
    found["unseen"] = [
        f"{read} at {at} s"
        for at, read in agents.unseen
        if not any(each.began <= at <= each.ended for each in cut_off)
    ]
    found["two_active"] = [f"two active nodes at {at} s" for at in agents.two_active]
    for kind, meaning in {
        "lost": "acknowledged memories that are gone",
        "doubled": "memories that were stored twice",
        "returned": "reads of a memory after its deletion was acknowledged",
        "unseen": "reads that missed an acknowledged memory while PostgreSQL was whole",
        "unequal": "memories that not all processes return",
        "two_active": "times that both nodes were active",
    }.items():
        findings.check(kind, meaning, len(found[kind]), "==", 0, "the lines above, journal.jsonl")
        for line in found[kind][:SHOWN]:
            say(line)
    calls = Counter(call.act for call in agents.journal.calls if call.result == "done")
    for act in ("remember", "forget", "erase"):
        findings.check(f"acknowledged.{act}", "acknowledged calls", calls[act], ">", 0)
    probes = min(agents.probes[each.name] for each in cluster.readers)
    findings.check("probes", "attempts to read deleted memories, per reader", probes, ">", 0)
    findings.note("probes_by_process", dict(agents.probes))
    _check_ledger(cluster, Api(active.url, cluster.token), agents.erasures, findings)


def _listed(served: Served, token: str) -> NodeState:
    api, cursor = Api(served.url, token), None
    copies: dict[str, frozenset[str]] = defaultdict(frozenset)
    while True:
        page = api.get("/api/memories", agent_id=WRITER, all_users=True, limit=200, cursor=cursor)
        for row in page["memories"]:
            if row["kind"] == "cell":
                copies[key_of(row["content"])] |= {row["id"]}
        if (cursor := page.get("nextCursor")) is None:
            return NodeState(dict(copies))


def _check_ledger(cluster: Cluster, api: Api, erasures: Sequence[str], findings: Findings) -> None:
    paths = [f"/api/erasures/{each}" for each in erasures]
    until(lambda: all(api.get(path)["certificate"] for path in paths), "all certificates")
    ledger = api.post("/api/ledger/check")
    is_intact = not (ledger["fault"] or ledger["forks"])
    findings.check("ledger", "the ledger verifies", is_intact, "==", True, json.dumps(ledger))
    node = ("--url", api.url, "--token", cluster.token)
    done = cluster.command("certificate", erasures[-1], "-o", "evidence", *node)
    if done.returncode == 0:
        done = cluster.command("verify", "evidence", "--trust", "evidence/trust.json")
    is_valid = done.returncode in (0, 2)  # 2: valid, with places that it does not cover
    meaning = "the last certificate verifies offline"
    findings.check("certificate", meaning, is_valid, "==", True, done.stdout + done.stderr)
