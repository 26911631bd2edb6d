"""Times every feature on two nodes, of which one holds ten times as much as the other.

The nodes get the same call in turns. A figure is the median of these turns, and counts the CPU time
of the node, its PostgreSQL and the client.
"""

from __future__ import annotations

import re
import shutil
import statistics
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from rich.console import Console

from ops.bench.bench_node import has_chosen_index
from ops.bench.breadth import filling, memory
from ops.bench.breadth.call import Call
from ops.bench.breadth.calls import (
    adapters,
    chats,
    files,
    interfaces,
    knowledge,
    memories,
    privacy,
    teams,
)
from ops.bench.breadth.store import Cost, Store
from ops.bench.result import Result
from ops.mesh.mesh_run import wait_until
from ops.mesh.nodes import await_exit
from ops.tooling.corpus import real_texts

SUBJECTS: Final = (
    memories.recalls,
    memories.lists,
    chats.contexts,
    teams.looking_around,
    teams.watches,
    files.exports,
    files.backups,
    memories.items,
    adapters.frameworks,
    adapters.hosts,
    adapters.typescript,
    chats.sessions,
    knowledge.graph,
    privacy.users,
    interfaces.page,
    interfaces.protocols,
    interfaces.hooks,
    interfaces.commands,
    memories.changes,
    privacy.erasures,
    files.imports,
)
"""Those that change a store most come last."""
COMPARISONS: Final = (
    ("context, claimed user", "context, unclaimed user", 1.5),
    ("context after a turn, claimed user", "context after a turn, unclaimed user", 1.5),
    ("import, unchanged", "import", 0.2),
    ("import, unchanged with --sync", "import", 0.2),
    ("recall, narrow metadata range", "recall", 2),
    ("recall, wide metadata range", "recall", 2),
    ("export, HTTP", "the same texts with SQL", 7),
    ("mnemesh recall", "hook, prompt", 3),
    ("script with one recall", "hook, prompt", 3),
)
"""A call, the call by whose cost it is divided, and the target."""
MOST_MEMORY: Final = 30
TURNS: Final = 5
TURNS_OF_SLOW_CALLS: Final = 3
WARM_UP_CALLS: Final = 12
"""PostgreSQL plans the first five executions of a statement on each connection anew."""
PATIENCE_S: Final = 30
"""How long a turn waits for background work to end."""
SLOW_MS: Final = 100
TURN_MS: Final = 40
"""A cheap call is repeated within a turn until it has cost this much."""
MOST_REPEATS: Final = 20


def run(
    console: Console,
    folders: Sequence[str] = (),
    size: int = filling.NOTES,
    texts: Path | None = None,
    part: str = "",
) -> int:
    """Time the calls whose names match `part`; returns the exit code.

    The smaller store has `size` notes. A given folder keeps both stores for further runs.
    """
    root = Path(folders[0] if folders else tempfile.mkdtemp(prefix="mnb-")).resolve()
    root.mkdir(exist_ok=True)
    root.chmod(0o755)
    lines = real_texts(texts)
    usual = size / filling.NOTES
    stores = [Store(root / "usual", usual, lines), Store(root / "large", 10 * usual, lines)]
    result = Result("breadth")
    with ExitStack() as closing:
        for store in stores:
            closing.callback(store.close)
            console.print(f"filling the {store.folder.name} store ...")
            _prepare(store)
        costs = _measure_all(stores, part, result, console)
    _compare(costs, result)
    if re.search(part, "memory"):
        for name, ratio in memory.measure().items():
            what = "peak memory that it adds, by its size"
            result.aim(f"memory: {name}", what, ratio, "<=", MOST_MEMORY)
    result.check("processes_left", "processes of the nodes", len(await_exit(root)), "==", 0)
    if not folders:
        shutil.rmtree(root)
    result.show(console, "")
    return 0 if result.ok else 1


def _prepare(store: Store) -> None:
    store.open()
    filling.fill(store)
    store.wait_until_idle(120, idle_s=3)
    wait_until(lambda: _has_tried_its_graph(store), 600, "the trial of the graph")
    store.sql("VACUUM ANALYZE")


def _has_tried_its_graph(store: Store) -> bool:
    """Searches make a large node build and try a graph, whose cost no call should get."""
    for _ in range(50):
        store.main.recall(store.question(), fast=True)
    return has_chosen_index(store.node.api.get("/api/status"))


def _calls(store: Store, part: str) -> Iterator[Call]:
    return (call for subject in SUBJECTS for call in subject(store) if re.search(part, call.name))


def _measure_all(
    stores: Sequence[Store], part: str, result: Result, console: Console
) -> dict[str, list[Cost]]:
    """Print a line for each call; returns its cost in each store."""
    console.print(f"{'CPU ms':38}{'usual':>8}{'large':>8}{'ratio':>7}  node, database, client; job")
    costs = {}
    missed = 0
    for calls in zip(*(_calls(store, part) for store in stores), strict=True):
        name, job = calls[0].name, calls[0].job
        usual, large = costs[name] = _measure(stores, calls)
        growth = large.total / usual.total
        is_missed = growth > job.most_growth
        missed += is_missed
        result.figures[name] = [round(usual.total, 1), round(large.total, 1)]
        line = f"{name:38}{usual.total:8.1f}{large.total:8.1f}{growth:7.1f}"
        line += f"  {large.node:.0f}, {large.database:.0f}, {large.client:.0f}; {job.value}"
        console.print(line + "; GROWS" * is_missed, highlight=False, markup=False)
    what = "calls that cost over twice as much for the same job, or over 12 times for a tenfold one"
    result.aim("growing", what, missed, "<=", 0)
    return costs


def _measure(stores: Sequence[Store], calls: Sequence[Call]) -> list[Cost]:
    pairs = list(zip(stores, calls, strict=True))
    warm_ms = [_warm_up(store, call) for store, call in pairs]
    is_slow = max(warm_ms) > SLOW_MS
    repeats = 1 if calls[0].prepare else round(TURN_MS / min(warm_ms))
    repeats = min(max(repeats, 1), MOST_REPEATS)
    turns = [
        [_turn(store, call, turn, repeats) for store, call in pairs]
        for turn in range(1, 1 + (TURNS_OF_SLOW_CALLS if is_slow else TURNS))
    ]
    return [_median(costs) for costs in zip(*turns, strict=True)]


def _warm_up(store: Store, call: Call) -> float:
    """Let the node fill its caches and settle on its plans; returns the cost of the last call."""
    store.restart_questions(0)
    for _ in range(WARM_UP_CALLS):
        cost_ms = _cost(store, call.ready(), 1).total
        if cost_ms > SLOW_MS:
            break
    return cost_ms


def _turn(store: Store, call: Call, turn: int, repeats: int) -> Cost:
    store.restart_questions(turn)
    work = call.ready()
    store.wait_until_idle(PATIENCE_S, idle_s=0.05)
    return _cost(store, work, repeats)


def _cost(store: Store, work: Callable[[], object], repeats: int) -> Cost:
    """The cost of one call."""
    meter = store.meter()
    for _ in range(repeats):
        work()
    return Cost(*(each / repeats for each in meter.read()))


def _median(costs: Sequence[Cost]) -> Cost:
    middle = statistics.median_low(each.total for each in costs)
    return next(each for each in costs if each.total == middle)


def _compare(costs: Mapping[str, Sequence[Cost]], result: Result) -> None:
    for name, other, target in COMPARISONS:
        if name in costs and other in costs:
            for size, own, peer in zip(("usual", "large"), costs[name], costs[other], strict=True):
                what = f"CPU time by that of '{other}'"
                result.aim(f"{name} ({size})", what, own.total / peer.total, "<=", target)
