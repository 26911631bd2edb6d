"""Injects the planned faults into the node processes."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from ops.chaos.journal import Journal
from ops.chaos.plan import Fault
from ops.mesh.nodes import Node


@dataclass(frozen=True, slots=True)
class Outage:
    """A fault on one node as it happened."""

    node: str
    damage: str
    began: float  # seconds after the writers started
    ended: float  # when the node served again


def inflict(
    nodes: Sequence[Node], faults: Iterable[Fault], journal: Journal, stopping: threading.Event
) -> list[Outage]:
    """Inject faults one at a time until the run stops; all nodes run afterwards.

    Raises NodeFailed when a node does not start or stop.
    """
    outages: list[Outage] = []
    with ThreadPoolExecutor(max_workers=len(nodes)) as pool:
        for fault in faults:
            if stopping.wait(fault.after):
                break
            hit = [node for node in nodes if node.name in fault.nodes]
            outages += pool.map(
                lambda node, fault=fault: damage(node, fault, journal, stopping), hit
            )
    return outages


def damage(node: Node, fault: Fault, journal: Journal, stopping: threading.Event) -> Outage:
    """Inject a fault into one node; the outage ends early when the run stops."""
    began = journal.now()
    if fault.damage == "pause":
        assert node.process is not None
        node.process.send_signal(signal.SIGSTOP)
        try:
            stopping.wait(fault.seconds)
        finally:
            node.process.send_signal(signal.SIGCONT)
    else:
        node.kill() if fault.damage == "kill" else node.stop()
        stopping.wait(fault.seconds)
        node.start()
    return Outage(node.name, fault.damage, began, journal.now())
