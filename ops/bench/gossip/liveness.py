"""Simulated nodes: their idle traffic, how soon they notice a death, and the effect of loss."""

from __future__ import annotations

import statistics
from typing import Final

from gossip.cores.liveness import PeerState
from ops.bench.gossip.options import Options
from ops.bench.gossip.overlay_mesh import OverlayMesh
from ops.bench.result import Result

SIZE: Final = 200
SETTLE_S: Final = 40
IDLE_S: Final = 90
LOSS: Final = 0.1
LOSS_S: Final = 60
DEATH_S: Final = 40


def measure(result: Result, options: Options) -> None:
    """`options.size` is the number of nodes."""
    size = max(3, options.size or SIZE)
    options.console.print(f"liveness: {size} simulated nodes", highlight=False)
    mesh = OverlayMesh(size, options.seed)
    mesh.run(SETTLE_S)
    mesh.sent.clear()
    mesh.run(IDLE_S)
    rates = [mesh.sent[node] / IDLE_S for node in mesh.nodes]
    result.figures["liveness_idle_mean_bytes_per_s"] = round(statistics.mean(rates))
    result.check(
        "liveness_idle_bytes_per_s", "idle, the busiest node", round(max(rates)), "<=", 2_000
    )
    standing = [sum(map(node.overlay.stands, node.links)) for node in mesh.running()]
    result.figures["liveness_mean_links"] = round(statistics.mean(standing), 1)
    bound = mesh.settings.membership.links
    result.check("liveness_links", "standing links of one node", max(standing), "<=", bound)

    mesh.verdicts.clear()
    mesh.loss = LOSS
    mesh.run(LOSS_S)
    mesh.loss = 0
    mesh.run(DEATH_S / 2)
    states = [state for *_, state in mesh.verdicts]
    suspected = {about for _, _, about, state in mesh.verdicts if state is PeerState.SUSPECT}
    result.figures["liveness_suspected_under_loss"] = len(suspected)
    what = f"false deaths in {LOSS_S} s with {LOSS:.0%} of all segments lost"
    result.check("liveness_false_deaths", what, states.count(PeerState.DEAD), "==", 0)

    mesh.verdicts.clear()
    frozen, begun_ms = mesh.rng.sample(mesh.running(), max(1, size // 40)), mesh.ms
    for node in frozen:
        node.is_running = False
    mesh.run(DEATH_S)
    for state in (PeerState.SUSPECT, PeerState.DEAD):
        times = [
            (ms - begun_ms) / 1_000
            for ms, by, about, said in mesh.verdicts
            if said is state and mesh.nodes[by].is_running and not mesh.nodes[about].is_running
        ]
        result.figures[f"liveness_{state}_median_s"] = round(statistics.median(times or [0]), 1)
        result.figures[f"liveness_{state}_last_s"] = round(max(times, default=0), 1)
    running = {node.id for node in mesh.running()}
    wrong = sum(node.liveness.live() != running - {node.id} for node in mesh.running())
    what = f"nodes with a wrong list of members, {DEATH_S} s after {len(frozen)} froze"
    result.check("liveness_wrong_lists", what, wrong, "==", 0)
