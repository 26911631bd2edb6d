"""Faults, repeated requests and writers during an erasure; see also `test_crash_points.py`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest
import trio

from erasure import driver, requests
from erasure.erasure_context import ResidueFound, State
from erasure.tier_registry import OTHER_TIERS, Probe, Target, TierRegistry, UnknownTier
from storage.errors import ScopeErased
from storage.hot.reports import PurgeReport
from storage.vectors.linked_index import IndexFault
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    counts,
    join,
    memory_tier,
    predicate,
    project,
    remember,
    request,
)

pytestmark = pytest.mark.slow

LIMIT = 60


class Killed(Exception):
    """Stops a run at a checkpoint, as a crash would."""


def kill_at(node: ErasureNode, point: str) -> None:
    """Raise Killed at every pass of a checkpoint."""

    def checkpoint(reached: str) -> None:
        if reached == point:
            raise Killed(point)

    node.ctx.checkpoint = checkpoint


async def populated(node: ErasureNode) -> bytes:
    """An agent with five memories, beside another agent with one."""
    p1 = await join([node])
    a1, a2 = await add_agent(node, "a1", p1), await add_agent(node, "a2", p1)
    for number in range(5):
        await remember(node, a1, f"a1 note {number}", p1, seed=number)
    await remember(node, a2, "of a2", p1, seed=77)
    return a1


EXPECTED = {
    "file.agent": 1,
    "hnsw.slot": 5,
    "mem.vector": 5,
    "pg.agent_cards": 1,
    "pg.agents": 1,
    "pg.diff_marks": 5,
    "pg.diffs": 5,
    "pg.embeddings": 5,
    "pg.memories": 5,
    "pg.memory_history": 5,
}


async def test_tombstoned_rows_are_not_readable_before_their_removal(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await populated(origin)
        kill_at(origin, State.TOMBSTONED.value)
        with pytest.raises(Killed):
            await requests.erase(origin.ctx, request(agent(a1)))
        assert await origin.one("SELECT count(*) FROM memories WHERE agent_id = $1", a1) == 5
        assert await origin.one("SELECT count(*) FROM live_rows WHERE agent_id = $1", a1) == 0
        assert [one.agent_id for one in origin.graph.residents()] != [a1]
        assert len(origin.graph) == 1


async def test_an_erasure_that_waits_for_its_turn_is_not_searched(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        erasure_id = await requests.intend(origin.ctx, request(agent(await populated(origin))))
        assert isinstance(erasure_id, str)
        assert len(origin.graph) == 1
        await driver.drive(origin.ctx, erasure_id)
        assert counts((await requests.status(origin.ctx, erasure_id)).certificate) == EXPECTED


async def test_a_second_request_joins_the_running_one(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await populated(origin)
        done: list[requests.ErasureStatus] = []

        async def ask(request_id: str) -> None:
            done.append(await requests.erase(origin.ctx, request(agent(a1), request_id)))

        async with trio.open_nursery() as nursery:
            for number in range(3):
                nursery.start_soon(ask, f"req-{number}")

        assert len({one.certificate for one in done}) == 1
        assert await origin.one("SELECT count(*) FROM erasures") == 1
        assert await origin.one("SELECT count(*) FROM ledger WHERE kind = 'intent'") == 1


@pytest.mark.parametrize(
    ("setting", "point", "stated"),
    [("overwrite", State.REMOVED, "overwritten"), ("rebuild", State.INTENDED, "rebuilt")],
)
async def test_a_certificate_states_only_a_rebuild_that_ran(
    origin: ErasureNode, setting: Any, point: State, stated: str
) -> None:
    with trio.fail_after(LIMIT):
        origin.ctx.settings = replace(origin.ctx.settings, graph=setting)
        a1 = await populated(origin)
        ids = [one.id for one in origin.graph.residents() if one.agent_id == a1]

        def checkpoint(reached: str) -> None:
            if reached == point:
                origin.graph.forget(ids)  # as a start from a snapshot

        origin.ctx.checkpoint = checkpoint
        done = await requests.erase(origin.ctx, request(agent(a1)))
        assert predicate(done.certificate)["graph"] == stated
        assert origin.graph.stats().rebuilds_total == (stated == "rebuilt")


async def test_a_leaf_key_without_an_intent_is_removed_at_start(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        origin.ctx.node.keys.create_leaf_key("er_" + "a" * 52)
        await driver.resume(origin.ctx)
        assert origin.ctx.node.keys.leaf_key_ids() == []


async def test_while_a_tier_fails_there_is_no_certificate(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        snapshots = {"graph.snapshot"}
        failures = [OSError("disk"), OSError("disk")]

        def remove(target: Target, rids: object) -> None:
            if failures:
                raise failures.pop()
            snapshots.clear()

        origin.ctx.tiers = TierRegistry(
            origin.graph, (replace(memory_tier("file.snapshot", snapshots), remove=remove),)
        )
        a1 = await populated(origin)

        with pytest.raises(OSError, match="disk"):
            await requests.erase(origin.ctx, request(agent(a1)))
        listed = await requests.listing(origin.ctx)
        assert listed[0]["state"] == "aggregated"
        assert (await requests.status(origin.ctx, listed[0]["erasure_id"])).certificate is None
        with pytest.raises(OSError, match="disk"):
            await driver.drive(origin.ctx, listed[0]["erasure_id"])

        done = await driver.drive(origin.ctx, listed[0]["erasure_id"])
        assert done.state == "closed"
        certificate = (await requests.status(origin.ctx, done.erasure_id)).certificate
        assert counts(certificate)["file.snapshot"] == 1


@pytest.mark.parametrize("fault", ["remove", "enumerate"])
async def test_records_that_the_counter_still_finds_prevent_the_certificate(
    origin: ErasureNode, fault: str
) -> None:
    with trio.fail_after(LIMIT):
        kept = {"graph.snapshot"}
        blind = replace(memory_tier("file.snapshot", kept), **{fault: lambda *_: ()})
        origin.ctx.tiers = TierRegistry(origin.graph, (blind,))
        a1 = await populated(origin)

        with pytest.raises(ResidueFound, match=r"file\.snapshot"):
            await requests.erase(origin.ctx, request(agent(a1)))
        documents = "SELECT count(*) FROM erasure_documents WHERE doc <> 'notice'"
        assert await origin.one(documents) == 0

        kept.clear()
        done = await requests.erase(origin.ctx, request(agent(a1)))
        assert done.certificate is not None


@pytest.mark.parametrize(
    ("tiers", "names"),
    [
        ([name for name in OTHER_TIERS if name != "file.snapshot"], "file.snapshot"),
        ([*OTHER_TIERS, "mem.new"], "mem.new"),
    ],
)
async def test_a_missing_or_unknown_tier_prevents_the_start(
    origin: ErasureNode, tiers: tuple[str, ...], names: str
) -> None:
    await driver.resume(origin.ctx)
    origin.ctx.tiers = TierRegistry(origin.graph, tuple(map(memory_tier, tiers)))
    with pytest.raises(UnknownTier, match=f"{names}$"):
        await driver.resume(origin.ctx)


async def test_a_probe_with_a_hit_prevents_the_certificate(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):

        async def leaky(ids: object) -> int:
            return 1

        origin.ctx.tiers = replace(origin.ctx.tiers, probes=(Probe("export", leaky),))
        a1 = await populated(origin)
        with pytest.raises(ResidueFound, match="export"):
            await requests.erase(origin.ctx, request(agent(a1)))
        assert await origin.one("SELECT count(*) FROM erasure_documents WHERE doc <> 'notice'") == 0


async def test_the_service_loop_closes_a_new_erasure(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await populated(origin)
        erasure_id = await requests.intend(origin.ctx, request(agent(a1)))
        assert isinstance(erasure_id, str)
        closed = origin.ctx.outbox_due.event
        async with trio.open_nursery() as nursery:
            await nursery.start(driver.run, origin.ctx)
            await closed.wait()
            while (await requests.status(origin.ctx, erasure_id)).state != "closed":
                await trio.lowlevel.checkpoint()
            nursery.cancel_scope.cancel()
        done = await requests.status(origin.ctx, erasure_id)
        assert predicate(done.certificate)["erasure_id"] == erasure_id


async def test_after_a_fault_of_the_graph_memories_are_hidden_until_the_retry_removes_them(
    origin: ErasureNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await populated(origin)
        purge, failures = origin.graph.purge, [IndexFault()]

        def flaky(ids: Iterable[bytes], **options: Any) -> PurgeReport:
            if failures:
                raise failures.pop()
            return purge(ids, **options)

        monkeypatch.setattr(origin.graph, "purge", flaky)
        with pytest.raises(IndexFault):
            await requests.erase(origin.ctx, request(agent(a1)))
        erased = [row["memory_id"] for row in await origin.sql("SELECT memory_id FROM tombstones")]
        assert len(origin.graph) == 1
        assert origin.graph.occupants(erased) == set(erased)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert counts(done.certificate) == EXPECTED
        assert predicate(done.certificate)["graph"] == "overwritten"
        assert origin.graph.occupants(erased) == set()


async def test_a_reload_does_not_change_a_running_erasure(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        origin.ctx.settings = replace(origin.ctx.settings, batch_rows=2)
        a1 = await populated(origin)
        seen: list[str] = []

        def reload(point: str) -> None:
            seen.append(point)
            origin.ctx.settings = replace(origin.ctx.settings, batch_rows=500)

        origin.ctx.checkpoint = reload
        await requests.erase(origin.ctx, request(agent(a1)))

        assert seen.count("batch:pg.memories") == 3


async def test_concurrent_writers_are_refused_and_leave_no_rows(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        agents = [await add_agent(origin, f"a{number}", p1) for number in range(4)]
        refused: list[bytes] = []

        async def write(agent_id: bytes) -> None:
            for number in range(1000):
                try:
                    await remember(origin, agent_id, f"note {number}", p1, seed=number)
                except ScopeErased:
                    refused.append(agent_id)
                    return

        async with trio.open_nursery() as nursery:
            for agent_id in agents:
                nursery.start_soon(write, agent_id)
            while await origin.one("SELECT count(*) FROM memories") < 8:
                await trio.lowlevel.checkpoint()
            done = await requests.erase(origin.ctx, request(project(p1)))

        assert sorted(refused) == sorted(agents)
        assert await origin.one("SELECT count(*) FROM memories") == 0
        assert await origin.one("SELECT count(*) FROM diffs") == 0
        assert counts(done.certificate)["pg.memories"] >= 8


async def test_all_parts_of_one_tier_are_searched(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        stores = [{"one"}, {"two"}]
        tiers = tuple(memory_tier("mem.gossip", store) for store in stores)
        origin.ctx.tiers = replace(origin.ctx.tiers, memory=tiers)
        a1 = await populated(origin)

        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert stores == [set(), set()]
        assert counts(done.certificate) == EXPECTED | {"mem.gossip": 2}
