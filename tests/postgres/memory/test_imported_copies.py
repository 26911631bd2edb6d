"""An import respects the deletion of a memory, and no record that another agent or project made."""

from __future__ import annotations

import pytest

from node.memory.imports.exported_memory import ExportedMemory, find_copies
from storage.errors import ScopeErased, Tombstoned
from storage.model import Scope, ScopeKind
from storage.rows.deletion import tombstones
from storage.rows.deletion.tombstones import Tombstone
from tests.support.memory import START, World, lit

pytestmark = pytest.mark.postgres

MEMORY, OTHER = bytes([7]) * 16, bytes([8]) * 16


@pytest.mark.parametrize("about", ["the memory", "another agent", "another project"])
async def test_only_the_tombstone_of_the_memory_itself_refuses_its_import(
    world: World, about: str
) -> None:
    project = await world.project("p")
    agent = await world.agent("writer", project_id=project)
    named = Scope(ScopeKind.AGENT, OTHER if about == "another agent" else agent.id)
    tombstone = Tombstone(
        memory_id=MEMORY,
        agent_handle=world.node.handle(named),
        project_id=OTHER if about == "another project" else project,
        hlc=1,
        origin_node=OTHER,
        home_node=OTHER,
        cause="forget",
        created_at=START,
    )
    await world.db.transact(tombstones.insert, tombstone)
    epochs = ((Scope(ScopeKind.AGENT, agent.id), 1), (Scope(ScopeKind.PROJECT, project), 1))

    found = await world.db.read(
        find_copies, world.node, {0: (ExportedMemory(MEMORY, epochs), (agent.id, project, None))}
    )

    assert isinstance(found.get(0), Tombstoned) == (about == "the memory")


@pytest.mark.parametrize("kind", [ScopeKind.AGENT, ScopeKind.PROJECT])
async def test_a_memory_from_before_an_erasure_is_refused(world: World, kind: ScopeKind) -> None:
    """Also for another agent in another project; one from after the reopening is not."""
    project, other = await world.project("p"), await world.project("q")
    agent = await world.agent("writer", project_id=project)
    heir = await world.agent("heir", project_id=other)
    await world.store(agent, "roses", project_id=project)
    await world.change(
        "UPDATE scopes SET closed_epoch = open_epoch, open_epoch = NULL"
        f" WHERE kind = '{kind.value}' AND ext_id IN ({lit(agent.id)}, {lit(project)})"
    )
    scope = Scope(kind, agent.id if kind is ScopeKind.AGENT else project)
    lines = {
        epoch: (ExportedMemory(MEMORY, ((scope, epoch),)), (heir.id, other, None))
        for epoch in (1, 2)
    }

    found = await world.db.read(find_copies, world.node, lines)

    assert {epoch: type(error) for epoch, error in found.items()} == {1: ScopeErased}
