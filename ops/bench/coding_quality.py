"""What the hooks give a coding assistant in real conversations, beside the last release."""

from __future__ import annotations

import tempfile
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

from rich.console import Console
from rich.table import Table

from mnemesh import hook
from mnemesh.assistants.repository import repository
from ops.bench import coding_scores
from ops.bench.bench_node import NEW_SEARCH, cpu_s
from ops.bench.coding_logs import Developer
from ops.bench.coding_replay import Injected, folder_of, replay
from ops.bench.releases import LAST_RELEASE
from ops.bench.result import Result
from ops.bench.sides import MOST_TIME, exported
from ops.mesh.findings import Relation
from ops.mesh.nodes import ROOT, Node

LIMITS: Final[dict[str, tuple[str, Relation, float]]] = {
    "characters": ("characters with a prompt, on average", "<=", 800),
    "on_subject": ("quoted characters on the prompt's subject", ">=", 0.55),
    "silent": ("prompts that get nothing, where nothing is related", ">=", 0.5),
    "useful": ("prompts that have a useful phrase, where there is one", ">=", 0.333),
    "lasting": ("lasting statements, of the old words at a start", ">=", 0.5),
}
MAX_START_CHARS: Final = 2_500
ROUND: Final = 50
"""Contexts of one node before the other has its turn."""
MAX_TIMED: Final = 500
TICK_S: Final = 0.01
"""The system counts CPU time in such steps."""


def run(console: Console, developers: Sequence[Developer], *, with_release: bool) -> int:
    """Replay the logs, and print the figures of all developers together; returns the exit code."""
    result = Result("quality")
    with _nodes(with_release=with_release) as nodes:
        injected: dict[str, list[list[Injected]]] = {}
        for node in nodes:
            console.print(f"replaying the conversations into {node.name} ...")
            injected[node.name] = [replay(node, each) for each in developers]
        own = injected[nodes[0].name]
        if with_release:
            _compare_cpu(nodes, developers, own, result)

    counts = {
        name: sum(map(coding_scores.count, developers, contexts), Counter[str]())
        for name, contexts in injected.items()
    }
    console.print(_table(counts))
    for name, value in coding_scores.figures(counts[nodes[0].name]).items():
        if name in LIMITS:
            what, relation, limit = LIMITS[name]
            result.check(name, what, value, relation, limit)
    longest = max(len(x.text) for each in own for x in each if x.is_start)
    result.check("longest_start", "characters at a start", longest, "<=", MAX_START_CHARS)
    result.notes.append(f"each prompt and its context are in {_write_for_reading(own)}")
    result.show(console, LAST_RELEASE)
    return 0 if result.ok else 1


@contextmanager
def _nodes(*, with_release: bool) -> Iterator[list[Node]]:
    """A new node of this checkout, and then one of the last release."""
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="mnb-")))
        root.chmod(0o755)
        checkouts = {"mnemesh": ROOT}
        if with_release:
            checkouts[LAST_RELEASE] = stack.enter_context(exported(LAST_RELEASE))
        limits = {"recall": {"max": 1_000_000}}
        config = {"network": {"port": 0}, "search": NEW_SEARCH, "auth": {"rate_limits": limits}}
        nodes = []
        for name, checkout in checkouts.items():
            node = Node(name, root / name, root / f"{name}.log", 0, config, root=checkout)
            node.write_config()
            stack.callback(node.kill)
            node.start()
            nodes.append(node)
        yield nodes
        for node in nodes:
            node.stop()


def _compare_cpu(
    nodes: Sequence[Node],
    developers: Sequence[Developer],
    injected: Sequence[Sequence[Injected]],
    result: Result,
) -> None:
    """Ask both nodes for the same contexts again, now that they have all conversations."""
    for kind, is_start in (("prompt", False), ("start", True)):
        events = [
            (developer, each)
            for developer, contexts in zip(developers, injected, strict=True)
            for each in contexts
            if each.is_start is is_start
        ][-MAX_TIMED:]
        seconds = dict.fromkeys((node.name for node in nodes), 0.0)
        for first in range(0, len(events), ROUND):
            for node in nodes:
                requests = [_request(node, *each) for each in events[first : first + ROUND]]
                before = cpu_s(node)
                for request in requests:
                    node.api.post("/api/context", request)
                seconds[node.name] += cpu_s(node) - before
        own, earlier = (max(each, TICK_S) for each in seconds.values())
        result.figures[f"{kind}_cpu_ms"] = round(1_000 * own / len(events), 2)
        what = f"CPU of a {kind}'s context / that of {LAST_RELEASE}, with PostgreSQL"
        result.check(f"{kind}_cpu", what, own / earlier, "<=", MOST_TIME)


def _request(node: Node, developer: Developer, injected: Injected) -> dict[str, Any]:
    """As the hook asks."""
    folder = str(folder_of(node, developer))
    request = {
        "agent_id": developer.name,
        "session": injected.conversation,
        "own_turns": False,
        "repository": repository(folder),
        "folder": folder,
    }
    if prompt := injected.event.get("prompt"):
        return request | {"query": hook.query_of(prompt), "sections": hook.AT_PROMPTS}
    return request


def _table(counts: dict[str, Counter[str]]) -> Table:
    table = Table("coding conversations", *counts, header_style="bold")
    for name, (part, whole) in coding_scores.RATIOS.items():
        cells = [
            f"{each[part] / max(each[whole], 1):,.2f} ({each[part]:,} / {each[whole]:,})"
            for each in counts.values()
        ]
        table.add_row(name, *cells)
    return table


def _write_for_reading(injected: Sequence[Sequence[Injected]]) -> str:
    """No figure replaces reading the contexts. Returns the name of the file."""
    with tempfile.NamedTemporaryFile(
        "w", encoding="utf-8", prefix="mnb-contexts-", suffix=".txt", delete=False
    ) as file:
        for each in (x for contexts in injected for x in contexts):
            title = hook.query_of(each.event.get("prompt", "(start)"))
            print(f"===== {title}\n{each.text}\n", file=file)
    return file.name
