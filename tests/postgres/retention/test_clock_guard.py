"""A clock that has jumped deletes nothing until something confirms it."""

from __future__ import annotations

import pytest
import trio

from node.memory.forget import soft_delete
from node.monitoring.node_problems import retention_problems
from node.workers import retention
from storage.identity import clock
from storage.rows.local import node_state
from tests.support.commands import run
from tests.support.mesh import until
from tests.support.retention import configure

pytestmark = pytest.mark.slow

ROWS = "SELECT count(*) FROM memories WHERE kind = 'cell'"


@pytest.fixture(autouse=True)
def unsynchronised(monkeypatch):
    monkeypatch.setattr(clock, "largest_error_ms", lambda: None)
    monkeypatch.setattr(retention, "CLOCK_RECHECK_S", 0.01)


async def deleted_note_and_jump(world, days):
    configure(world, soft_deleted_ttl="1d")
    ann = await world.agent("ann")
    await soft_delete(world.context, ann, [(await world.store(ann, "a note")).id])
    await world.services.workers.retention.clock.start()
    world.pass_time(days=days)


async def test_a_node_that_was_off_for_two_weeks_goes_on(world):
    await deleted_note_and_jump(world, 14)
    assert (await world.services.workers.retention.tick())["softDeletedPurged"] == 1


@pytest.mark.parametrize("was_right", [False, True])
async def test_a_pause_outlasts_a_restart_and_ends_with_the_doubt(world, monkeypatch, was_right):
    async def problems():
        return [*retention_problems(world.services)]

    async def last_run():
        return await world.db.read(node_state.last_run, retention.TASK)

    await deleted_note_and_jump(world, 400)
    for is_last_start in (False, True):
        await world.restart()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(world.services.workers.retention.run, 0.0)
            (problem,) = await until(problems, "the pause")
            assert "400 days" in str(problem)
            assert (await world.value(ROWS), await last_run()) == (1, None)
            if is_last_start:
                world.pass_time(days=0 if was_right else -400)
                monkeypatch.setattr(clock, "largest_error_ms", lambda: 5)
                assert await until(last_run, "a run") == world.now[0]
            nursery.cancel_scope.cancel()
    assert (await world.value(ROWS), await problems()) == (0 if was_right else 1, [])


async def test_the_command_needs_a_confirmation(served):
    await deleted_note_and_jump(served.world, 400)
    refused = await run(served, "retention", "run")
    assert (refused.exit_code, await served.world.value(ROWS)) == (1, 1)
    assert "--trust-clock" in refused.stderr
    confirmed = await run(served, "retention", "run", "--trust-clock")
    assert (confirmed.exit_code, await served.world.value(ROWS)) == (0, 0)
    assert [*retention_problems(served.services)] == []


async def test_a_program_needs_a_confirmation(edge):
    await deleted_note_and_jump(edge.world, 400)
    refused = await edge.post("/api/repair/retention-sweep")
    assert (refused.status_code, await edge.world.value(ROWS)) == (409, 1)
    assert "400 days" in refused.text
    confirmed = await edge.post("/api/repair/retention-sweep", {"trust_clock": True})
    assert (confirmed.status_code, await edge.world.value(ROWS)) == (200, 0)
