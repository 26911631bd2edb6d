"""A node whose clock is wrong by days, and its return to the right time."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from functools import partial

import pytest

from erasure import driver, requests
from gossip import views
from gossip.drivers.members import card_exchange
from gossip.settings import HlcSettings
from node.memory import forget as ending
from node.monitoring import mesh_problems
from storage.identity import clock
from storage.model import Memory, ReadPolicy
from tests.support.erasure_nodes import agent, request
from tests.support.mesh import FAST, MeshNode, Town, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


async def _equal(a: MeshNode, b: MeshNode, *wanted: Memory) -> bool:
    """Whether both nodes have exactly these memories, in the same versions."""
    live = "SELECT id, hlc FROM memories WHERE kind = 'cell' AND deleted_at IS NULL"
    rows = [await node.rows(live) for node in (a, b)]
    found = [{row["id"]: row["hlc"] for row in each} for each in rows]
    return found[0] == found[1] and set(found[0]) == {each.id for each in wanted}


async def _gone(memory: Memory, *nodes: MeshNode) -> bool:
    return not any([await node.has(memory.id) for node in nodes])


@pytest.mark.parametrize(
    ("ahead_s", "is_ahead"),
    [
        ([-86_400], True),
        ([-86_400, 0], False),
        ([-(10**9), 0, 1], False),
        ([-90, -70, 10**9], True),
    ],
)
def test_one_peer_of_several_does_not_decide_whose_clock_is_wrong(
    ahead_s: list[int], is_ahead: bool
) -> None:
    assert card_exchange.is_ahead_of_most(ahead_s) is is_ahead


@pytest.mark.parametrize("days", [3, -3])
async def test_a_clock_that_is_wrong_by_days_loses_nothing_and_is_named(
    town: Town, days: int
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    ann = await a.agent("ann", ROSES, project, ReadPolicy.SHARED)
    bob = await b.agent("bob", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    forgotten = [await a.remember(ann, f"{WORDS}, a"), await b.remember(bob, f"{WORDS}, b")]
    deleted, kept = [await b.remember(bob, f"{WORDS} {n}") for n in range(2)]
    await until(lambda: _equal(a, b, *forgotten, deleted, kept), "both have all")

    await b.stop()
    b.skew = timedelta(days=days)
    await b.start(down_ms=abs(days) * 86_400_000)
    await until(lambda: _named(a, b, days), "a names the clock of b")
    await until(lambda: _named(b, a, -days), "b names the clock of a")
    late = [await a.remember(ann, f"{WORDS}, a late"), await b.remember(bob, f"{WORDS}, b late")]
    await a.forget(ann, forgotten[0].id)
    await b.forget(bob, forgotten[1].id)
    await ending.soft_delete(b.context, bob, [deleted.id])
    for memory in forgotten:
        await until(partial(_gone, memory, a, b), "forgotten")

    await b.stop()
    b.skew = timedelta()
    await b.start(down_ms=abs(days) * 86_400_000)
    last = [await a.remember(ann, f"{WORDS}, a last"), await b.remember(bob, f"{WORDS}, b last")]
    await until(lambda: _named(a, b, 0), "a sees the right clock of b")
    await until(lambda: _equal(a, b, kept, *late, *last), "both have the wanted memories")
    assert [await _gone(memory, a, b) for memory in forgotten] == [True, True]


async def test_a_clock_that_is_set_right_while_its_node_runs_needs_a_restart_alone(
    town: Town,
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    ann = await a.agent("ann", ROSES, project, ReadPolicy.SHARED)
    bob = await b.agent("bob", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    await b.stop()
    b.skew = timedelta(days=3)
    await b.start(down_ms=3 * 86_400_000)
    old = await b.remember(bob, f"{WORDS}, b ahead")
    b.skew = timedelta()
    assert [each.code for each in mesh_problems.stamp_problems(b.services)] == ["stamps_ahead"]
    await a.stop()  # a new link compares the clocks again
    await a.start()
    await until(lambda: _named(b, a, 0), "the clocks are equal")
    later = await b.remember(bob, f"{WORDS}, b right")

    await b.stop()
    await b.start()
    assert not list(mesh_problems.stamp_problems(b.services))
    last = await a.remember(ann, f"{WORDS}, a last")
    await until(lambda: _equal(a, b, old, later, last), "both have the wanted memories")


async def test_a_node_that_was_alone_while_its_clock_was_ahead_trusts_the_kernel(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    await a.agent("ann", ROSES, project, ReadPolicy.SHARED)
    bob = await b.agent("bob", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    for node in (a, b):
        await node.stop()
    b.skew = timedelta(days=3)
    await b.start(down_ms=3 * 86_400_000)
    old = await b.remember(bob, f"{WORDS}, b ahead")
    await b.stop()
    b.skew = timedelta()
    monkeypatch.setattr(clock, "largest_error_ms", lambda: 5)
    await b.start()
    await a.start()
    last = await b.remember(bob, f"{WORDS}, b right")
    await until(lambda: _equal(a, b, old, last), "both have the wanted memories")


async def test_a_node_that_erased_while_its_clock_was_ahead_starts_again(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = await town.node("a")
    ann = await node.agent("ann", ROSES, await town.join("p", node), ReadPolicy.SHARED)
    await node.stop()
    node.skew = timedelta(days=3)
    await node.start(down_ms=3 * 86_400_000)
    erased = await node.remember(ann, WORDS)
    erasure = node.services.erasure
    await driver.drive(erasure, await requests.intend(erasure, request(agent(ann.id))))
    await node.stop()
    node.skew = timedelta()
    monkeypatch.setattr(clock, "largest_error_ms", lambda: 5)
    await node.start()
    (fence,) = await node.rows("SELECT epoch_floor, hlc_floor FROM fences")
    assert (fence["epoch_floor"], await node.has(erased.id)) == (1, False)
    assert fence["hlc_floor"] < erased.hlc


async def test_a_clock_whose_memories_are_refused_is_a_problem_with_any_drift_s(town: Town) -> None:
    settings = replace(FAST, hlc=HlcSettings(drift_s=60.0))
    a, b = [await town.node(name, settings=settings) for name in "ab"]
    await town.join("p", a, b)
    await a.linked(b)
    a.mesh.members.peers[b.id].clock_ahead_s = 20
    assert [each.code for each in mesh_problems.link_problems(a.services)] == ["clock_skew"]


async def _named(node: MeshNode, other: MeshNode, days: int) -> bool:
    """Whether a node says how far the clock of another one is ahead."""
    (member,) = views.members(node.mesh)
    ahead_s = member.clock_ahead_s
    return member.node_id == other.id and ahead_s is not None and abs(ahead_s - days * 86_400) <= 2
