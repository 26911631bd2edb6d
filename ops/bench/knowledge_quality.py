"""How often one context over a team's documents, records and notes has all that a question needs.

BM25 fills the same budget from the newest sections, the records and the notes. The CPU of such a
context is compared with the last release's, also with ten times the records.
"""

from __future__ import annotations

import re
import statistics
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

import msgspec
from rich.console import Console
from rich.table import Table

from ops.bench import quality_tasks, team_knowledge
from ops.bench.bench_node import cpu_s, keep_a_tenth, on_a_node
from ops.bench.releases import LAST_RELEASE
from ops.bench.result import Result
from ops.bench.sides import Side, exported, sides_with, wait_until_tuned
from ops.bench.team_knowledge import BUDGET, IMPORTER, Knowledge, Question, Record
from ops.bench.team_quality import ALL, CANDIDATES, filled
from ops.mesh.nodes import Node

MOST_CPU: Final = 2.0
"""How many times as much CPU as the last release's a context may take."""
COPIES: Final = 10
ROUNDS: Final = 7
REPEATS: Final = 3
"""Of all questions in a round, so that the ticks of the CPU clock do not matter."""
_SECTION_START: Final = re.compile(r"(?m)^(?=#{1,2} |.+\n[-=]{3,}$)")
_PIECE: Final = re.compile(r"\S.{0,1199}(?!\S)", re.DOTALL)


def run(
    console: Console, teams: Mapping[str, Knowledge], *, with_cold: bool, with_release: bool
) -> int:
    """Measure each team on a node of its own; returns the exit code."""
    code = 0
    for name, team in teams.items():
        measure = partial(_measure, name, team, with_cold)
        code |= on_a_node("quality", "bm25s", 10_000 + len(team.records), measure, console)
    return code | (_compare_cpu(console, teams) if with_release else 0)


def _measure(
    name: str, team: Knowledge, with_cold: bool, node: Node, result: Result, console: Console
) -> None:
    console.print(f"{name}: importing {len(team.revisions)} revisions of the documents ...")
    team_knowledge.store(node, team)
    ask = partial(team_knowledge.contexts, node, team.questions)
    contexts = {
        "bm25s": _by_bm25(team),
        "colleague": ask(),
        "with_ids": ask(with_ids=True, short_ids=True),
        "importer": ask(IMPORTER),
        "user": ask(user_id="reader"),
    }
    if with_cold:
        console.print("with nine tenths cold ...")
        keep_a_tenth(node)
        contexts["cold"] = ask()
    columns = {title: _right(team.questions, texts) for title, texts in contexts.items()}
    table = Table(name, "questions", *columns, header_style="bold")
    for kind in columns["colleague"]:
        count = sum(kind in (each.kind, ALL) for each in team.questions)
        table.add_row(kind, str(count), *(str(each[kind]) for each in columns.values()))
    console.print(table)
    result.figures |= {title: column[ALL] for title, column in columns.items()}
    what = f"contexts of {BUDGET:,} tokens with all that the question needs"
    result.check(name, what, columns["colleague"][ALL], ">=", columns["bm25s"][ALL])


def _right(questions: Sequence[Question], contexts: Sequence[str]) -> dict[str, int]:
    """The number of contexts that answer their question, for each kind and in all."""
    pairs = zip(questions, contexts, strict=True)
    answered = [asked.kind for asked, text in pairs if asked.is_answered_by(text)]
    kinds = sorted({each.kind for each in questions})
    return {kind: answered.count(kind) for kind in kinds} | {ALL: len(answered)}


def _by_bm25(team: Knowledge) -> list[str]:
    lines = [f"{each.date} {each.author}: {each.text}" for each in team.records]
    lines += [f"{each.date} {each.agent}: {each.text}" for each in team.notes]
    for path, text in team.revisions[-1].files.items():
        for section in _SECTION_START.split(text):
            heading = section.partition("\n")[0]
            lines += [f"{path} {heading}: {piece}" for piece in _PIECE.findall(section)]
    rankings = quality_tasks.bm25(lines, [each.query for each in team.questions], CANDIDATES)
    return [filled((lines[at] for at in ranking), BUDGET) for ranking in rankings]


def _compare_cpu(console: Console, teams: Mapping[str, Knowledge]) -> int:
    result = Result("quality")
    what = "CPU of a context in the node and its server, by the last release's"
    with exported(LAST_RELEASE) as release:
        for name, team in teams.items():
            console.print(f"{name}: filling two nodes ...")
            with sides_with(release) as sides:
                own, earlier = sides
                team_knowledge.store(own.node, team)
                team_knowledge.store(earlier.node, team, with_history=False)
                result.check(f"{name}_cpu", what, _cpu_ratio(sides, team), "<=", MOST_CPU)
                for side in sides:
                    team_knowledge.store_records(side.node, _copies(team.records))
                result.check(f"{name}_tenfold_cpu", what, _cpu_ratio(sides, team), "<=", MOST_CPU)
    result.show(console, LAST_RELEASE)
    return 0 if result.ok else 1


def _copies(records: Sequence[Record]) -> list[Record]:
    """Nine further records for each. They differ, since the node stores equal ones only once."""
    return [
        msgspec.structs.replace(each, id=f"{each.id}-{copy}", text=f"{each.text} (copy {copy})")
        for copy in range(1, COPIES)
        for each in records
    ]


def _cpu_ratio(sides: Sequence[Side], team: Knowledge) -> float:
    def seconds_of(side: Side) -> float:
        before = cpu_s(side.node)
        team_knowledge.contexts(side.node, team.questions * REPEATS)
        return cpu_s(side.node) - before

    wait_until_tuned(sides)
    own, earlier = sides
    return statistics.median(seconds_of(own) / (seconds_of(earlier) or 0.01) for _ in range(ROUNDS))
