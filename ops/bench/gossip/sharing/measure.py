"""Runs loads on a mesh of real nodes, and checks what each node holds afterwards.

An earlier commit gets a mesh of its own. The two run side by side and take turns at each load, with
the same texts, because the speed of a machine drifts. Both are then called over HTTP.
"""

from __future__ import annotations

import asyncio
import shutil
import statistics
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from gossip.drivers.interests.profile_exchange import CHECK_S, RENEWAL
from mnemesh.client import ClientError
from ops.bench.gossip.options import LOADS, Options
from ops.bench.gossip.sharing.cost import Cost
from ops.bench.gossip.sharing.link_proxy import Links
from ops.bench.gossip.sharing.loads import SIZE, Plan, run_load
from ops.bench.gossip.sharing.replication import replicate
from ops.bench.gossip.sharing.report import EARLIER, report
from ops.bench.gossip.sharing.team import Team
from ops.bench.gossip.sharing.texts import choose_texts
from ops.bench.releases import export
from ops.bench.result import Result
from ops.mesh.mesh_run import NotInTime
from ops.mesh.nodes import ROOT, NodeFailed, await_exit
from ops.mesh.writers import FeedError

NEED_BURST: Final = ("newcomer", "forget")
WARM_UP_S: Final = round(RENEWAL.total_seconds() + CHECK_S)
"""New nodes check their profiles for this long, which would count against the younger mesh."""


def measure(result: Result, options: Options, loads: Collection[str]) -> None:
    """Run these loads; `options.size` is the number of memories that are written in batches."""
    plan = Plan(options.size or SIZE, options.nodes)
    texts = _deal_texts(plan, options, result)
    result.figures |= {"sharing_nodes": options.nodes, "sharing_delay_ms": options.delay_ms}
    root = Path(tempfile.mkdtemp(prefix="mnm-"))
    root.chmod(0o755)
    benchmark = _Benchmark(root, plan, texts, options, result)
    try:
        asyncio.run(benchmark.run(in_order(loads)))
    except (NodeFailed, NotInTime, FeedError, ClientError) as error:
        options.console.print(f"sharing failed: {error}", style="bold red", markup=False)
        result.check("sharing_finished", "all loads ran to their end", False, "==", True)
    finally:
        await_exit(root)
        if result.ok:
            shutil.rmtree(root)
        else:
            options.console.print(f"the workspaces and logs are in {root}", style="bold red")
    report(benchmark.own_costs, benchmark.earlier_costs, result, options.console)


def in_order(loads: Collection[str]) -> list[str]:
    """These loads, with the burst if they need its memories."""
    wanted = set(loads)
    if wanted.intersection(NEED_BURST):
        wanted.add("burst")
    return [name for name in LOADS if name in wanted]


def _deal_texts(plan: Plan, options: Options, result: Result) -> dict[str, list[str]]:
    count = sum(plan.texts_needed().values())
    texts = choose_texts(count, options.data)
    result.figures["sharing_text_chars"] = round(statistics.mean(map(len, texts.paragraphs)))
    result.figures["sharing_generated_share"] = round(texts.generated / count, 3)
    if options.data is None:
        result.notes.append("The texts were generated. Name a FOLDER to share real ones.")
    elif texts.generated:
        result.notes.append(f"The data ran out: {texts.generated:,} of {count:,} were generated.")
    return plan.deal(texts.paragraphs)


@dataclass(slots=True)
class _Side:
    """The mesh of one checkout, and what was measured on it."""

    prefix: str  # of its figures
    team: Team
    costs: dict[str, Cost]
    links: list[Links] = field(default_factory=list)  # after each load, if they are delayed


@dataclass(slots=True)
class _Benchmark:
    root: Path
    plan: Plan
    texts: Mapping[str, Sequence[str]]  # by load
    options: Options
    result: Result
    own_costs: dict[str, Cost] = field(default_factory=dict)
    earlier_costs: dict[str, Cost] = field(default_factory=dict)

    async def run(self, loads: Sequence[str]) -> None:
        if on_nodes := [name for name in loads if name != "replication"]:
            await self._run_on_nodes(on_nodes)
        if "replication" in loads:
            self._say(f"replication: starting {self.plan.nodes} servers")
            cost = await replicate(self.root, self.plan.nodes, self.texts["burst"])
            self.own_costs["replication"] = cost

    async def _run_on_nodes(self, loads: Sequence[str]) -> None:
        async with AsyncExitStack() as stack:
            sides = self._sides(stack)
            for side in sides:
                self._say(f"{side.prefix}sharing: starting {self.plan.nodes} nodes")
                await side.team.start(self.plan.nodes)
            await asyncio.sleep(self.plan.shortened(WARM_UP_S))
            for side in sides:
                await side.team.settle()
            for number, name in enumerate(loads):
                for side in reversed(sides) if number % 2 else sides:
                    await self._run_load(name, side)
            for side in sides:
                await self._check_memories(side)
                if self.options.delay_ms:
                    self._check_links(side)

    def _sides(self, stack: AsyncExitStack) -> list[_Side]:
        capacity = sum(map(len, self.texts.values()))

        def team(name: str, checkout: Path) -> Team:
            delay_ms = self.options.delay_ms
            over_http = self.options.against is not None
            return Team(stack, self.root / name, checkout, delay_ms, capacity, over_http)

        sides = [_Side("", team("own", ROOT), self.own_costs)]
        if commit := self.options.against:
            self._say(f"sharing: building {commit}")
            checkout = export(commit, self.root / "checkout")
            self.result.figures[f"{EARLIER}commit"] = commit
            sides.append(_Side(EARLIER, team("earlier", checkout), self.earlier_costs))
        return sides

    async def _run_load(self, name: str, side: _Side) -> None:
        cost = await run_load(name, side.team, self.plan, self.texts.get(name, ()))
        side.costs[name] = cost
        self._say(f"{side.prefix}{name}: {cost.seconds:.1f} s, {cost.cpu_ms:.2f} ms of CPU each")
        if self.options.delay_ms:
            side.links.append(side.team.links())

    async def _check_memories(self, side: _Side) -> None:
        missing = await side.team.count_missing()
        meaning = "memories that a node lacks, or has with another text"
        self.result.check(f"{side.prefix}sharing_missing", meaning, missing, "==", 0)
        stray = await side.team.count_stray()
        meaning = "forgotten memories that are left, and copies of private ones"
        self.result.check(f"{side.prefix}sharing_stray", meaning, stray, "==", 0)

    def _check_links(self, side: _Side) -> None:
        direct = max(each.direct for each in side.links)
        meaning = "links that bypass the delay, the most after any load"
        self.result.check(f"{side.prefix}sharing_direct_links", meaning, direct, "==", 0)
        delayed = min(each.delayed for each in side.links)
        needed = self.plan.nodes - 1  # fewer cannot connect the mesh, so some would be uncounted
        meaning = "links with the delay, the fewest after any load"
        self.result.check(f"{side.prefix}sharing_delayed_links", meaning, delayed, ">=", needed)

    def _say(self, progress: str) -> None:
        self.options.console.print(progress, highlight=False, markup=False)
