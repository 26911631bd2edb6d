"""A node of an earlier version gives its agents ids that are made from their keys."""

from __future__ import annotations

from node.memory import reads
from node.upgrade import agent_ids
from storage.identity.keyring import agent_id_of, public_bytes
from storage.model import id_text
from storage.rows.local import node_state
from tests.support.memory import World, lit
from tests.support.services import upgrade_context

OLD = bytes([7]) * 16
FOREIGN = bytes([8]) * 16


async def test_old_ids_are_replaced_everywhere_and_copies_of_others_go(world: World) -> None:
    project = await world.project("p1")
    agent = await world.agent("a1", project_id=project)
    kept = await world.store(agent, "kept under the new id", project_id=project)
    foreign = await world.store(agent, "written elsewhere", project_id=project)
    await world.change(
        "INSERT INTO deliveries"
        " (diff_id, memory_id, project_id, recipient_kind, recipient, status, at, number)"
        f" VALUES ({lit(bytes(32))}, {lit(kept.id)}, {lit(project)}, 'agent', {lit(agent.id)},"
        " 'stored', now(), 7)"
    )
    # As an earlier version left it: rows and key under a random id.
    await world.db.transact(agent_ids._replace, world.node, {agent.id: OLD})
    folder = world.node.keys.folder / "agents"
    (folder / f"{agent.id.hex()}.key").rename(folder / f"{OLD.hex()}.key")
    await world.change(
        f"UPDATE memories SET origin_node = {lit(FOREIGN)} WHERE id = {lit(foreign.id)}"
    )
    await world.db.transact(node_state.put, agent_ids.PENDING, b"pending")
    files = world.services.workspace.agents
    for name in ("a1", id_text(OLD), f"{id_text(OLD)}.old"):
        (files / name).mkdir(parents=True)
    await world.restart()
    assert world.services.agents.resolve("a1").id == OLD

    assert await agent_ids.replace(upgrade_context(world.services)) == 1
    assert await agent_ids.replace(upgrade_context(world.services)) == 0

    await world.restart()
    renamed = world.services.agents.resolve("a1")
    key = world.node.keys.agent(renamed.id)
    assert key is not None
    assert renamed.id == agent_id_of(public_bytes(key)) == agent.id
    assert not world.node.keys.has_agent(OLD)
    assert (await reads.get(world.context, renamed, kept.id)).content == kept.content
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 1
    for table in ("memories", "embeddings", "memory_history"):
        assert await world.value(f"SELECT count(*) FROM {table} WHERE agent_id = {lit(OLD)}") == 0
    number = f"SELECT number FROM deliveries WHERE recipient = {lit(renamed.id)}"
    assert await world.value(number) == 7
    new = id_text(renamed.id)
    assert {each.name for each in files.iterdir()} == {"a1", new, f"{new}.old"}
    again = await world.store(renamed, "written after the change", project_id=project)
    assert again.agent_epoch == 1
