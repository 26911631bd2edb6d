"""The phases of a chaos run: start, writes through faults, comparison of nodes and calls."""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from dataclasses import asdict, replace
from typing import Any, Final

from rich.markup import escape

from ops.chaos import plan, states
from ops.chaos.callers import Caller, add_agent, run_guests, write, write_late
from ops.chaos.checker import KINDS, Violation, check, memories_of
from ops.chaos.faults import Outage, inflict
from ops.chaos.journal import Journal
from ops.mesh import setup
from ops.mesh.mesh_run import MeshRun
from ops.mesh.nodes import Node

SETTLE_S: Final = 60.0
POLL_S: Final = 1.0
PROBES: Final = 50
"""Deleted memories, and corrected ones, that are recalled by their own text on each node."""
SHOWN: Final = 20
"""Violations that are printed; the JSON report has all."""


def run(mesh: MeshRun, seed: int, seconds: float) -> None:
    """Start the nodes, write through the faults, and check what the nodes return."""
    names = [node.name for node in mesh.nodes]
    members, writers = plan.members(names), plan.writers(names)
    agents = {name: [agent for agent, node, _ in writers if node == name] for name in names}
    mesh.findings.note("seed", seed)
    with mesh.phase("The nodes start, and join a project of all and one of the first two"):
        mesh.each(lambda node: node.start())
        for project, places in members.items():
            setup.create_project([mesh.node(name) for name in places], project)
        mesh.each(lambda node: add_agents(node, writers))
        mesh.wait(lambda: setup.linked(mesh), setup.LINK_S, "links between all nodes")
    journal = Journal(mesh.root / "journal.jsonl")
    with mesh.phase(f"{len(writers)} agents write, others come and are erased"):
        callers = [Caller(mesh.node(node), agent, of, journal) for agent, node, of in writers]
        outages = write_through(mesh, callers, seed, seconds)
        report_activity(mesh, journal, outages)
    with mesh.phase("The nodes are compared with the acknowledged calls"):
        violations = settle(mesh, journal, members, agents)
    mesh.findings.note("violations", [str(each) for each in violations])
    found = Counter(each.kind for each in violations)
    for kind, meaning in KINDS.items():
        mesh.findings.check(kind, meaning, found[kind], "==", 0, "the violations above")
    for each in violations[:SHOWN]:
        mesh.say(escape(str(each)))
    if len(violations) > SHOWN:
        mesh.say(f"and {len(violations) - SHOWN} more, see --json")


def add_agents(node: Node, writers: Sequence[tuple[str, str, str]]) -> None:
    """Create the writers of a node."""
    for agent, home, project in writers:
        if home == node.name:
            add_agent(node, agent, project)


def write_through(
    mesh: MeshRun, callers: Sequence[Caller], seed: int, seconds: float
) -> list[Outage]:
    """Run writers, guest agents and faults for `seconds`; returns the outages that occurred."""
    journal, stopping = callers[0].journal, mesh.stopping
    faults = plan.faults(seed, [node.name for node in mesh.nodes])
    delayed = [
        Caller(each.node, each.agent, each.project, journal)
        for each in callers
        if each.project == plan.ALL
    ]
    with ThreadPoolExecutor(max_workers=len(callers) + len(delayed) + len(mesh.nodes) + 1) as pool:
        try:
            breaking = pool.submit(inflict, mesh.nodes, faults, journal, stopping)
            work = [pool.submit(write, caller, seed, stopping) for caller in callers]
            work += [pool.submit(run_guests, node, seed, journal, stopping) for node in mesh.nodes]
            late = [pool.submit(write_late, caller, stopping) for caller in delayed]
            running: list[Future[Any]] = [breaking, *work, *late]
            wait(running, timeout=seconds, return_when=FIRST_EXCEPTION)
        finally:
            stopping.set()
    for each in running:
        each.result()
    refused = sum(each.result() for each in late)
    mesh.findings.check(
        "late_writes", "delayed requests that were refused after their forget", refused, ">", 0
    )
    return breaking.result()


def report_activity(mesh: MeshRun, journal: Journal, outages: Sequence[Outage]) -> None:
    """Report the calls and faults that took place; a run without them proves nothing."""
    calls = Counter((call.act, call.result) for call in journal.calls)
    mesh.findings.note("outages", [asdict(outage) for outage in outages])
    for (act, result), count in sorted(calls.items()):
        mesh.findings.note(f"calls.{act}.{result}", count)
    mesh.say(", ".join(f"{count} {act} {result}" for (act, result), count in sorted(calls.items())))
    for kind, count in sorted(Counter(outage.damage for outage in outages).items()):
        mesh.say(f"{kind}: {count} times a node")
    for act in ("remember", "forget", "erase"):
        mesh.findings.check(
            f"acknowledged.{act}", "acknowledged calls", calls[act, "done"], ">", 0, "<node>.log"
        )
    corrections = [call for call in journal.calls if call.corrects and call.result == "done"]
    mesh.findings.check(
        "acknowledged.correct", "acknowledged corrections", len(corrections), ">", 0, "<node>.log"
    )
    mesh.findings.check(
        "faults", "nodes killed, paused and restarted", len(outages), ">", 0, "--seconds"
    )


def settle(
    mesh: MeshRun,
    journal: Journal,
    members: Mapping[str, Sequence[str]],
    agents: Mapping[str, Sequence[str]],
) -> list[Violation]:
    """The violations that remain after 60 s, or appear when deleted memories are recalled."""

    def look(recalled: Mapping[str, Mapping[str, frozenset[str]]]) -> list[Violation]:
        found = mesh.each(lambda node: states.listed(node, agents[node.name]))
        here = {
            node.name: replace(state, copies={**state.copies, **recalled.get(node.name, {})})
            for node, state in zip(mesh.nodes, found, strict=True)
        }
        return check(journal.calls, members, here)

    begun = time.monotonic()
    course: list[dict[str, float]] = []
    while True:
        violations = look({})
        seconds = round(time.monotonic() - begun, 1)
        counts = Counter[str](each.kind for each in violations)
        course.append({"seconds": seconds, **counts})
        if not violations or seconds > SETTLE_S:
            break
        time.sleep(POLL_S)
    mesh.findings.note("course", course)
    mesh.findings.check(
        "settled_s",
        "seconds from the last call until no violation remained",
        seconds,
        "<=",
        SETTLE_S,
        "the violations above, gossip/drivers/copies/repair.py",
    )
    memories = memories_of(journal.calls)
    ended = [key for key, each in memories.items() if each.ended]
    undone = sum(each.ended for each in memories.values() if each.remember.corrects)
    mesh.findings.note("corrections.undone", undone)
    mesh.say(
        f"{len(memories):,} memories, {sum(each.live for each in memories.values()):,} live and "
        f"{len(ended):,} ended, {undone} of them corrections; {len(violations)} violations after "
        f"{seconds} s"
    )
    probes = random.Random(len(ended)).sample(ended, min(PROBES, len(ended)))
    corrected = [key for key, each in memories.items() if each.corrections and not each.ended]
    probes += corrected[:PROBES]
    recalled = mesh.each(lambda node: states.recalled(node, agents[node.name], probes))
    names = [node.name for node in mesh.nodes]
    return violations or look(dict(zip(names, recalled, strict=True)))
