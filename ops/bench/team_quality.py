"""How often a context has what a team's earlier runs found, beside BM25 over passages."""

from __future__ import annotations

import statistics
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from rich.console import Console
from rich.table import Table

from node.contexts.tokens import count_tokens
from ops.bench import quality_tasks, team_runs
from ops.bench.bench_node import keep_a_tenth, on_a_node
from ops.bench.result import Result
from ops.bench.team_runs import BUDGET, NEWCOMER, Question, Team
from ops.mesh.nodes import Node

TARGETS: Final = {"team-runs": 0.85, "team-runs-mixed": 0.70}
"""The share of a newcomer's contexts that must have the answer. Other files must reach BM25."""
PASSAGE: Final = 500  # characters
CANDIDATES: Final = 50
"""The passages from which BM25 fills a context; about fifteen whole ones fit."""
ALL: Final = "all"


def run(console: Console, teams: Mapping[str, Team], *, with_cold: bool) -> int:
    """Measure each team on a node of its own; returns the exit code."""
    code = 0
    for name, team in teams.items():
        measure = partial(_measure, name, team, with_cold)
        code |= on_a_node("quality", "bm25s", len(team.messages()), measure, console)
    return code


def _measure(
    name: str, team: Team, with_cold: bool, node: Node, result: Result, console: Console
) -> None:
    console.print(f"{name}: replaying {len(team.messages()):,} turns ...")
    team_runs.replay(node, team.runs)
    queries = [each.query for each in team.questions]
    contexts = {
        "bm25s": _by_bm25(passages(team), queries),
        "newcomer": team_runs.contexts(node, NEWCOMER, queries),
        "participant": team_runs.contexts(node, team.busiest_agent(), queries),
    }
    if with_cold:
        console.print("with nine tenths cold ...")
        keep_a_tenth(node)
        contexts["cold"] = team_runs.contexts(node, NEWCOMER, queries)
    columns = {title: shares(team.questions, texts) for title, texts in contexts.items()}
    table = Table(name, "questions", *columns, header_style="bold")
    for kind in columns["newcomer"]:
        count = sum(kind in (each.kind, ALL) for each in team.questions)
        table.add_row(kind, str(count), *(f"{each[kind]:.3f}" for each in columns.values()))
    console.print(table)
    for title, column in columns.items():
        result.figures |= {f"{title}_{kind}": round(share, 4) for kind, share in column.items()}
    result.notes.append(f"the participant is {team.busiest_agent()}")
    least = TARGETS.get(name, round(columns["bm25s"][ALL], 3))
    what = f"a newcomer's contexts of {BUDGET:,} tokens with the answer"
    result.check(name, what, columns["newcomer"][ALL], ">=", least)


def shares(questions: Sequence[Question], contexts: Sequence[str]) -> dict[str, float]:
    """The share of the contexts that answer their question, for each kind and in all."""
    pairs = zip(questions, contexts, strict=True)
    judged = [(asked.kind, asked.is_answered_by(text)) for asked, text in pairs]
    return {
        wanted: statistics.fmean(has for kind, has in judged if wanted in (kind, ALL))
        for wanted in (*sorted({each.kind for each in questions}), ALL)
    }


def passages(team: Team) -> list[str]:
    """The distinct passages of all messages, each as a line of a context."""
    wrapper = textwrap.TextWrapper(PASSAGE, replace_whitespace=False, break_on_hyphens=False)
    lines = (f"- {x.agent}: {piece}" for x in team.messages() for piece in wrapper.wrap(x.text))
    return list(dict.fromkeys(lines))


def filled(lines: Iterable[str], budget: int) -> str:
    """A context of these lines, in their order, without those that no longer fit."""
    chosen = []
    for line in lines:
        if (tokens := count_tokens(line) + 1) <= budget:  # one more for the line break
            chosen.append(line)
            budget -= tokens
    return "\n".join(chosen)


def _by_bm25(lines: Sequence[str], queries: Sequence[str]) -> list[str]:
    rankings = quality_tasks.bm25(lines, queries, CANDIDATES)
    return [filled((lines[at] for at in ranking), BUDGET) for ranking in rankings]
