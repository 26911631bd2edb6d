"""Memories under a legal hold: the erasure removes everything else and names them."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from erasure import driver, requests
from erasure.erasure_context import HoldInForce
from storage.model import Memory
from storage.postgres.pool import Tx
from storage.postgres.queries import compile_query
from storage.rows.deletion import erasures, ledger
from storage.rows.privacy import holds
from tests.support import evidence
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    join,
    predicate,
    remember,
    request,
)
from tests.support.erasure_steps import held_records, hold, rows, worker

LIMIT = 60


async def notes(node: ErasureNode, owner: bytes, project: bytes | None = None) -> list[Memory]:
    """Five memories of an agent."""
    return [await remember(node, owner, f"note {n}", project, seed=n) for n in range(5)]


async def test_one_memory_under_a_hold_stays_and_is_named_and_the_rest_goes(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        kept, *_ = await notes(origin, a1)
        hold_id = await hold(origin, memory_id=kept.id)

        plan = (await requests.erase(origin.ctx, request(agent(a1), dry_run=True))).plan
        assert (plan["tiers"]["pg.memories"], plan["held"]) == (4, 2)
        done = await requests.erase(origin.ctx, request(agent(a1)))

        assert await rows(origin) == [kept.id]
        assert held_records(done.certificate) == [(1, f"hold {hold_id}", "gdpr-17-3-e")]
        assert [(one.id, one.hold_id) for one in done.held] == [(kept.id, hold_id)]
        tier = predicate(done.certificate)["tiers"]["pg.memories"]
        assert (tier["found"], tier["removed"], tier["retained"]) == (5, 4, 1)
        assert await origin.one("SELECT count(*) FROM live_rows") == 0
        assert await origin.one("SELECT count(*) FROM embeddings") == 0
        assert len(origin.graph) == 0


@pytest.mark.slow
async def test_after_the_release_the_memory_goes_and_an_addendum_says_so(
    origin: ErasureNode, tmp_path: Path
) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        kept, *_ = await notes(origin, a1)
        await hold(origin, memory_id=kept.id)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        again = await requests.erase(origin.ctx, request(agent(a1)))
        assert (again.removed_now, await rows(origin)) == (0, [kept.id])

        await origin.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(origin.ctx)

        assert await rows(origin) == []
        assert await origin.one("SELECT count(*) FROM memory_history") == 0
        late = await requests.status(origin.ctx, done.erasure_id or "")
        assert (late.certificate, late.held) == (done.certificate, ())
        (addendum,) = map(predicate, late.addenda)
        assert addendum["kind"] == "hold_release"
        removed = {name: tier["n"] for name, tier in addendum["removed"].items()}
        assert removed == {"pg.memories": 1, "pg.memory_history": 1}
        report = evidence.verify(tmp_path, await evidence.collect(origin, late.erasure_id))
        assert "After the release of a legal hold, 1 node deleted 2 records." in report.summary.done
        await driver.resume(origin.ctx)
        assert len((await requests.status(origin.ctx, done.erasure_id or "")).addenda) == 1


async def test_a_hold_on_a_project_keeps_the_memories_of_its_agents(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        p1, p2 = await join([origin], "p1"), await join([origin], "p2")
        a1 = await add_agent(origin, "a1")
        kept = await notes(origin, a1, p1)
        await notes(origin, a1, p2)
        await hold(origin, scope=p1)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        assert await rows(origin) == sorted(each.id for each in kept)
        assert held_records(done.certificate) == [(5, "hold 1", "gdpr-17-3-e")]


async def test_a_hold_placed_during_the_removal_keeps_what_is_left(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        kept, *_ = await notes(origin, a1)
        erasure_id = await requests.intend(origin.ctx, request(agent(a1)))
        assert isinstance(erasure_id, str)

        class Pause(Exception):
            """Stops the run between the plan and the removal."""

        def stop(point: str) -> None:
            if point == "tombstoned":
                raise Pause

        origin.ctx.checkpoint = stop
        with pytest.raises(Pause):
            await driver.drive(origin.ctx, erasure_id)
        await hold(origin, memory_id=kept.id)
        origin.ctx.checkpoint = lambda _: None
        await driver.drive(origin.ctx, erasure_id)

        assert await rows(origin) == [kept.id]
        done = await requests.status(origin.ctx, erasure_id)
        assert held_records(done.certificate) == [(1, "hold 1", "gdpr-17-3-e")]


async def test_a_hold_on_the_whole_agent_refuses_the_erasure(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        a1 = await add_agent(origin, "a1")
        await notes(origin, a1)
        hold_id = await hold(origin, scope=a1)
        with pytest.raises(HoldInForce, match=f"legal hold {hold_id} covers the whole agent"):
            await requests.erase(origin.ctx, request(agent(a1)))
        assert await origin.one("SELECT count(*) FROM live_rows") == 5
        assert await origin.one("SELECT open_epoch FROM scopes") == 1


async def test_a_summary_that_went_with_its_inputs_is_no_release_of_a_hold(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1, a2 = [await add_agent(origin, name, p1) for name in ("a1", "a2")]
        kept = await notes(origin, a1, p1)
        assert (await worker(origin, a2).tick()).texts == 1
        await hold(origin, scope=p1)
        done = await requests.erase(origin.ctx, request(agent(a1)))
        await driver.resume(origin.ctx)
        assert await rows(origin) == sorted(each.id for each in kept)
        assert (await requests.status(origin.ctx, done.erasure_id or "")).addenda == ()
        assert predicate(done.certificate)["tiers"]["agg.l1"]["retained"] == 0

        await origin.sql("UPDATE erasure_holds SET released_at = now()")
        await driver.resume(origin.ctx)
        assert await origin.one("SELECT count(*) FROM erasure_items") == 0


async def test_removals_share_the_lock_of_holds_and_not_that_of_the_ledger(
    origin: ErasureNode,
) -> None:
    locks = compile_query(
        "locks",
        "SELECT array_agg(mode ORDER BY mode) FROM pg_locks"
        " WHERE locktype = 'advisory' AND pid = pg_backend_pid() GROUP BY objid ORDER BY 1",
    )

    async def modes_by_lock(tx: Tx) -> list[list[str]]:
        await erasures.begin_removal(tx)
        await holds.block_holds(tx)
        await ledger.lock_head(tx)
        return [row[0] for row in await tx.fetch(locks)]

    with trio.fail_after(LIMIT):
        assert await origin.db.transact(modes_by_lock) == [["ExclusiveLock"], ["ShareLock"]]
