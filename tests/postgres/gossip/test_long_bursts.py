"""Repair beside a burst that lasts longer than repair can wait."""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from gossip.cores import bursts
from gossip.drivers.copies import copy_sender, diff_lists
from gossip.drivers.copies.comparer import Comparer
from storage.model import ReadPolicy
from tests.support.mesh import FAST, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"


async def test_pulls_leave_a_burst_to_its_walk_until_it_stalls(town, monkeypatch):
    async def do_nothing(*_):
        await trio.lowlevel.checkpoint()

    monkeypatch.setattr(Comparer, "run", do_nothing)
    monkeypatch.setattr(bursts, "MAX_PAUSE_MS", 0)
    monkeypatch.setattr(bursts, "STALL_MS", 600_000)
    settings = replace(FAST, keep_all=1_000, min_copies=0)
    a, b = [await town.node(name, settings=settings) for name in "ab"]
    project = await town.join("p", a, b)
    writer, other = [await a.agent(name, ROSES, project) for name in ("writer", "other")]
    await b.agent("reader", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    first = await a.remember_many(writer, [f"{ROSES} {n}" for n in range(10)])

    async def holds(ids):
        return await b.live() >= set(ids)

    async def has_begun():
        return await holds(first) and b.mesh.walks.bursts.will_bring(first[0], 2**63 - 1)

    await until(has_begun, "the burst begins")
    monkeypatch.setattr(copy_sender, "_frames", lambda copies: [])
    monkeypatch.setattr(diff_lists, "FLIGHT_MS", -600_000)
    rest = await a.remember_many(writer, [f"{ROSES} {n}" for n in range(10, 20)])
    missed = await a.remember(other, f"{ROSES} of another agent")

    await until(lambda: b.has(missed.id), "a pull brings what is no part of the burst")
    assert (await b.live()).isdisjoint(rest)
    monkeypatch.setattr(bursts, "STALL_MS", 0)
    await until(lambda: holds(rest), "a pull brings the rest")
