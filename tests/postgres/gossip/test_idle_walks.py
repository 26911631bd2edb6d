"""A node without changes looks for no walks, and misses none that is due."""

from __future__ import annotations

from functools import partial

import pytest

from gossip.cores.quarantine import QuarantineCause, Started
from tests.support.memory import World, world

__all__ = ["world"]

pytestmark = pytest.mark.slow


async def test_a_diff_is_due_when_the_quarantine_ends(world: World) -> None:
    mesh = world.services.mesh
    project = await world.project("kitchen")
    agent = await world.agent("cook")
    start_walks = partial(mesh.walk_starts.start_walks, mesh.cards.issue_missing)
    assert await start_walks() == 0
    await world.store(agent, "The kettle whistles.", project_id=project)
    held = Started(0, frozenset({b"other"}), cause=QuarantineCause.DOWN)
    mesh.replica.quarantines.start(project, held, mesh.replica.now())
    assert await start_walks() == 0
    mesh.replica.quarantines.start(project, Started(0), mesh.replica.now())
    assert await start_walks() == 1
