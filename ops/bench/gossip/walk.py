"""The real walk core on 50 to 1,000 simulated nodes, beside flooding and random gossip.

A random node publishes a diff every second, which about 8 % of the nodes want. Recall is taken
before any repair, over the nodes that want a diff and that its origin could reach when it published
it. Sends are the copies put on a link, resent ones included, per such node. Nodes learn of a
failure or a recovery 15 s late.
"""

from __future__ import annotations

from collections import Counter, deque
from dataclasses import dataclass, field
from typing import Final

from rich.table import Table

from ops.bench.gossip import walk_plot
from ops.bench.gossip.baselines import Baselines
from ops.bench.gossip.options import Options
from ops.bench.gossip.walk_mesh import Faults, WalkMesh
from ops.bench.result import Result

DIFFS: Final = {50: 900, 200: 360, 1_000: 120}
"""The number of diffs for each number of nodes."""
TOPICS: Final = 35  # with 2.5 interests a node, 8 % of the nodes want a diff
VIEWS: Final = {"all": (1.0, 1.5), "sixth": (1 / 6, 4.0)}
"""The share of the profiles that each node knows, and the most sends per wanted copy."""
CONDITIONS: Final = {
    "calm": "no faults",
    "loss": "5 % of the frames are lost",
    "churn": "a tenth of the nodes is down, each for a minute",
    "partition": "two halves are cut off from each other for the middle third of the run",
}
PROTOCOLS: Final = {
    "all": "walk, all profiles known",
    "sixth": "walk, a sixth known",
    "random": "random gossip",
    "flood": "flooding",
}
LOSS: Final = 0.05
DOWN_SHARE, DOWN_S = 0.1, 60
NOTICED_S: Final = 15
LEAST_RECALL: Final = 0.99


@dataclass(slots=True)
class Reach:
    """What one protocol achieved in one run."""

    wanted: int = 0
    arrived: int = 0
    sends: int = 0
    hops: Counter[int] = field(default_factory=Counter)

    @property
    def recall(self) -> float:
        return self.arrived / max(1, self.wanted)

    @property
    def cost(self) -> float:
        """Sends per wanted copy."""
        return self.sends / max(1, self.wanted)

    def add(self, wanted: set[bytes], reached: set[bytes], sends: int) -> None:
        """Count one diff."""
        self.wanted += len(wanted)
        self.arrived += len(wanted & reached)
        self.sends += sends

    def hops_for(self, share: float) -> int:
        """The number of hops within which this share of the copies arrived."""
        paths = sorted(self.hops.elements())
        return paths[min(len(paths) - 1, int(share * len(paths)))] if paths else 0


class Failures:
    """Takes nodes down and splits the mesh, second by second."""

    def __init__(self, mesh: WalkMesh, condition: str, seconds: int) -> None:
        self._mesh = mesh
        self._condition = condition
        self._seconds = seconds
        self._ids = list(mesh.nodes)
        self._down = deque(
            self._ids[: round(DOWN_SHARE * len(self._ids))] if condition == "churn" else ()
        )
        self._replaced = 0
        self._past: deque[tuple[frozenset[bytes], frozenset[bytes]]] = deque(maxlen=NOTICED_S + 1)
        self._believed: tuple[frozenset[bytes], frozenset[bytes]] | None = None

    def advance(self, second: int) -> None:
        """Set which nodes are down or cut off, and what the others believe."""
        mesh, down = self._mesh, self._down
        while self._replaced < second * len(down) // DOWN_S:
            down.append(mesh.rng.choice(sorted(mesh.nodes.keys() - down)))
            down.popleft()
            self._replaced += 1
        is_split = self._condition == "partition" and 3 * second // self._seconds == 1
        dead, apart = frozenset(down), frozenset(self._ids[::2] if is_split else ())
        for node in mesh.nodes.values():
            node.up, node.side = node.id not in dead, int(node.id in apart)
        self._past.append((dead, apart))
        if self._past[0] != self._believed:
            self._believed = self._past[0]
            mesh.believe(*self._believed)


def simulate(size: int, diffs: int, view: str, condition: str, seed: int) -> dict[str, Reach]:
    """One run of the walk, and with the complete view also of the baselines, by protocol."""
    faults = Faults(loss=LOSS if condition == "loss" else 0.0)
    mesh = WalkMesh(size, seed, topics=TOPICS, known_share=VIEWS[view][0], faults=faults)
    failures, baselines = Failures(mesh, condition, diffs), Baselines(mesh, seed)
    others = {"random": baselines.gossip, "flood": baselines.flood} if view == "all" else {}
    found = {name: Reach() for name in (view, *others)}
    wanted: dict[bytes, set[bytes]] = {}
    for second in range(diffs):
        failures.advance(second)
        origin = mesh.rng.choice([node for node in mesh.nodes.values() if node.up])
        diff = mesh.publish(origin.id)
        wanting = {each for each in mesh.wanting(diff) if mesh.reaches(origin, mesh.nodes[each])}
        wanted[diff.diff_id] = wanting
        for name, spread in others.items():
            found[name].add(wanting, *spread(origin))
        mesh.run((second + 1) * 1_000)
    mesh.run()
    mesh.finally_bounded()
    for diff_id, wanting in wanted.items():
        found[view].add(wanting, {one for one in wanting if diff_id in mesh.nodes[one].stored}, 0)
    found[view].sends, found[view].hops = mesh.frames, mesh.hops
    return found


def measure(result: Result, options: Options) -> None:
    """Run all sizes and conditions; `options.size` is the number of diffs of each run."""
    runs: dict[tuple[int, str, str], Reach] = {}
    for size, count in DIFFS.items():
        diffs = options.size or count
        options.console.print(f"walk: {size:,} nodes, {diffs} diffs a run", highlight=False)
        for condition in CONDITIONS:
            for view in VIEWS:
                for name, reach in simulate(size, diffs, view, condition, options.seed).items():
                    runs[size, condition, name] = reach
        share = runs[size, "calm", "all"].wanted / diffs / (size - 1)
        result.figures[f"walk_{size}_interested"] = round(share, 3)
    for (size, condition, name), reach in runs.items():
        _report(result, f"walk_{size}_{condition}_{name}", condition, name, reach)
    options.console.print(_table(runs))
    result.notes += [f"{name}: {meaning}" for name, meaning in CONDITIONS.items()]
    if options.plot is not None:
        figures = {key: (reach.recall, reach.cost) for key, reach in runs.items()}
        options.plot.write_text(walk_plot.draw(figures, PROTOCOLS, options.seed), encoding="utf-8")


def _report(result: Result, key: str, condition: str, name: str, reach: Reach) -> None:
    result.figures[f"{key}_recall"] = round(reach.recall, 4)
    result.figures[f"{key}_sends"] = round(reach.cost, 2)
    if name in VIEWS and condition == "calm":
        result.figures[f"{key}_hops_p50"] = reach.hops_for(0.5)
        result.figures[f"{key}_hops_p99"] = reach.hops_for(0.99)
        result.check(
            f"{key}_recall", "wanted copies that arrived", reach.recall, ">=", LEAST_RECALL
        )
        result.check(f"{key}_sends", "sends per wanted copy", reach.cost, "<=", VIEWS[name][1])


def _table(runs: dict[tuple[int, str, str], Reach]) -> Table:
    title = "Recall before repair, and sends per wanted copy"
    table = Table(header_style="bold", title=title, title_justify="left")
    for heading in ("nodes", "condition", *PROTOCOLS.values()):
        table.add_column(heading, justify="right")
    for size in DIFFS:
        for condition in CONDITIONS:
            row = [runs[size, condition, name] for name in PROTOCOLS]
            cells = [f"{each.recall:.3f} {each.cost:6.2f}" for each in row]
            table.add_row(f"{size:,}", condition, *cells)
    return table
