"""The durable reserve of the clock, which an idle node writes rarely."""

from __future__ import annotations

import pytest

from node.memory.forget import forget
from storage.identity.clock import from_bytes, from_millis, wall_ms
from storage.rows.local import node_state
from storage.rows.local.node_state import DatabaseRestored, read_reserve
from tests.support.memory import START, World

pytestmark = pytest.mark.postgres


def reserved_s(world: World) -> float:
    """The end of the reserve in the file, in seconds since the start of the test."""
    end = from_bytes((world.services.workspace.ledger / node_state.FILE_NAME).read_bytes())
    return (end - from_millis(wall_ms(lambda: START))) / from_millis(1_000)


async def test_an_idle_node_raises_the_reserve_before_it_ends(world: World) -> None:
    found = []
    for _ in range(7):
        await world.services.workers.clock_reserve.keep()
        found.append(reserved_s(world))
        world.pass_time(seconds=1)
    assert found == [4, 4, 4, 7, 7, 7, 10]


async def test_a_crash_after_idle_seconds_repeats_no_stamp(world: World) -> None:
    await world.services.workers.clock_reserve.keep()
    world.pass_time(seconds=2)
    await world.services.workers.clock_reserve.keep()
    world.pass_time(seconds=1)
    issued = world.node.clock.now()
    assert (await read_reserve(world.db, world.services.workspace.ledger)).start > issued


async def test_a_backup_from_before_a_deletion_is_refused(world: World) -> None:
    """The deletion is a second younger than the backup."""
    agent = await world.agent("cook")
    memory = await world.store(agent, "The kettle whistles.")
    await world.services.workers.clock_reserve.keep()
    backup = await world.db.read(node_state.get, "hlc_reserve")
    world.pass_time(seconds=1)
    await forget(world.context, agent, [memory.id])
    await world.services.workers.clock_reserve.keep()
    await world.db.transact(node_state.put, "hlc_reserve", backup)
    with pytest.raises(DatabaseRestored):
        await read_reserve(world.db, world.services.workspace.ledger)


async def test_a_faulty_database_is_tried_each_second(world: World) -> None:
    await world.services.workers.clock_reserve.keep()
    world.db.set_fault("unavailable", "the server takes no writes")
    await world.services.workers.clock_reserve.keep()
    assert world.db.fault is None
