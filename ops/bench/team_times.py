"""The time of a team's context beside the last release's, also in large stores.

Each store gets two new nodes, which take turns. The first asking of each question is timed apart
from its repeats, since only those can profit from what the node has cached for it.
"""

from __future__ import annotations

import statistics
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from rich.console import Console

from ops.bench import team_runs, team_stores
from ops.bench.releases import LAST_RELEASE
from ops.bench.result import Result
from ops.bench.sides import Comparison, Side, exported, sides_with, wait_until_tuned
from ops.bench.team_runs import BUDGET, NEWCOMER, Run, Team
from ops.bench.team_stores import LONG_KEY

MOST_TIME: Final = 2.0
"""How many times as long as the last release's a team's context may take."""
COPIES: Final = 10
LONG_RUN: Final = 5_000  # turns
LEAST_IN_LONG_RUN: Final = 0.9
"""The share of the contexts that must quote the long run, for their time to say something of it."""
ROUND: Final = 3
"""Calls of one side before the other has its turn; a file has only a few dozen questions."""
REPEATS: Final = 3


def run(console: Console, teams: Mapping[str, Team], long_turns: int = LONG_RUN) -> int:
    """Time the contexts of each team in three stores; returns the exit code."""
    result = Result("quality")
    with exported(LAST_RELEASE) as release:
        for name, team in teams.items():
            queries = list(dict.fromkeys(each.query for each in team.questions))
            long_run = team_stores.long_run(team, long_turns)
            stores = {
                "plain": (team.runs, queries),
                "tenfold": (team_stores.copies(team.runs, COPIES), queries),
                "long": ([*team.runs, long_run], [f"{each} {LONG_KEY}" for each in queries]),
            }
            for store, (runs, asked) in stores.items():
                title, turns = f"{name} {store}", sum(len(each.messages) for each in runs)
                console.print(f"{title}: replaying {turns:,} turns into two nodes ...")
                with sides_with(release) as sides:
                    _fill(sides, runs)
                    _time_contexts(sides, asked, title, result)
                    if store == "long":
                        _check_long_run_is_quoted(sides[0], asked, name, result)
    result.show(console, LAST_RELEASE)
    return 0 if result.ok else 1


def _fill(sides: Sequence[Side], runs: Sequence[Run]) -> None:
    with ThreadPoolExecutor(len(sides)) as pool:
        list(pool.map(lambda side: team_runs.replay(side.node, runs), sides))
    wait_until_tuned(sides)


def _time_contexts(
    sides: Sequence[Side], queries: Sequence[str], title: str, result: Result
) -> None:
    calls = [{"q": each, "max_tokens": BUDGET} for each in queries]
    for asking, times in (("first", 1), ("again", REPEATS)):
        timed = Comparison(sides, "context", ROUND).run(NEWCOMER, times * calls)
        timed.check_time(result, f"{title} {asking}", MOST_TIME)


def _check_long_run_is_quoted(
    side: Side, queries: Sequence[str], name: str, result: Result
) -> None:
    contexts = team_runs.contexts(side.node, NEWCOMER, queries)
    share = statistics.fmean(LONG_KEY in each for each in contexts)
    what = "contexts that quote the long run"
    result.check(f"{name}_long_quoted", what, share, ">=", LEAST_IN_LONG_RUN)
