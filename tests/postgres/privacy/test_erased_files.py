"""Identity files of erased agents are found on the disk, also after a restart."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import trio

from erasure import driver, requests
from erasure.requests import ErasureStatus
from node.agents.identity_files import make_identity_files
from node.agents.registry import NameBeingErased
from node.memory.agent_removal import remove_agent
from storage.errors import ScopeErased
from storage.model import AgentProfile, id_text
from tests.support.erasure_nodes import agent as scope_of
from tests.support.erasure_nodes import predicate, request
from tests.support.memory import World, config, make_workspace, world

__all__ = ["world"]

pytestmark = pytest.mark.slow


def write_identity(world: World, agent: AgentProfile, text: str = "I am bob") -> Path:
    """A file of the agent in the workspace."""
    file = world.services.workspace.agents / agent.name / "IDENTITY.md"
    file.parent.mkdir()
    file.write_text(text)
    return file


def files(world: World) -> list[str]:
    """Contents of all identity files."""
    folder = world.services.workspace.agents
    return sorted(each.read_text() for each in folder.rglob("*") if each.is_file())


async def erase(world: World, agent: AgentProfile) -> ErasureStatus:
    return await requests.erase(world.services.erasure, request(scope_of(agent.id)))


def agent_tier(done: ErasureStatus) -> tuple[int, int]:
    """(found, removed) of the place `file.agent`: identity files and signing key."""
    tier = predicate(done.certificate)["tiers"]["file.agent"]
    return tier["found"], tier["removed"]


async def test_files_of_a_removed_agent_are_found_after_a_restart(world: World) -> None:
    bob = await world.agent("bob")
    await world.store(bob, "bob likes tea")
    write_identity(world, bob)
    await remove_agent(world.context, bob, purge=False)
    await world.restart()

    done = await erase(world, bob)

    assert files(world) == []
    assert agent_tier(done) == (2, 2)
    assert list(world.services.workspace.agents.iterdir()) == []


async def test_files_of_the_nodes_own_agent_go_with_it(world: World) -> None:
    workspace, own = world.services.workspace, world.context.agents.resolve(None)
    make_identity_files(workspace)
    (workspace.root / "USER.md").write_text("Ann Example")
    (workspace.root / "notes.md").write_text("of the operator")
    await world.store(own, "Ann likes tea")

    done = await erase(world, own)

    assert agent_tier(done) == (5, 5)  # with the signing key
    assert [each.name for each in workspace.root.glob("*.md")] == ["notes.md"]
    assert list(workspace.agents.iterdir()) == []
    await world.context.registry.keep_default()
    assert await world.found(world.context.agents.resolve(None), "Ann likes tea") == set()


async def test_a_node_starts_while_its_own_agent_is_being_erased(world: World) -> None:
    own = world.context.agents.resolve(None)

    def kill(reached: str) -> None:
        if reached == "quiesced":
            raise RuntimeError

    world.services.erasure.checkpoint = kill
    with pytest.raises(RuntimeError):
        await erase(world, own)
    world.services.reloader.current = config(agents={"roster": [{"name": "default"}]})
    await world.restart()
    with pytest.raises(ScopeErased):
        world.context.agents.resolve(None)
    with pytest.raises(NameBeingErased):
        await world.agent("default")
    await driver.resume(world.services.erasure)
    await world.context.registry.keep_default()
    assert world.context.agents.resolve(None).id != own.id


@pytest.mark.parametrize("point", ["quiesced", "batch:mem.words", "aggregated"])
async def test_files_are_found_after_a_crash_at_any_point(world: World, point: str) -> None:

    class Killed(Exception):
        """Ends the run where a process would end."""

    def kill(reached: str) -> None:
        if reached == point:
            raise Killed

    bob = await world.agent("bob")
    await world.store(bob, "bob likes tea")
    write_identity(world, bob)
    world.services.erasure.checkpoint = kill
    with pytest.raises(Killed):
        await erase(world, bob)

    await world.restart()
    await driver.resume(world.services.erasure)

    done = await erase(world, bob)
    assert (files(world), agent_tier(done)) == ([], (2, 2))
    with pytest.raises(ScopeErased):
        world.context.agents.resolve("bob")


async def test_a_new_agent_of_the_name_has_files_of_its_own(world: World) -> None:
    old = await world.agent("bob")
    write_identity(world, old, "the first bob")
    await remove_agent(world.context, old, purge=True)
    new = await world.agent("bob")
    write_identity(world, new, "the second bob")
    assert agent_tier(await erase(world, old)) == (2, 2)
    assert files(world) == ["the second bob"]


async def test_an_unfinished_key_file_of_a_crash_is_removed(world: World) -> None:
    bob = await world.agent("bob")
    folder = world.services.workspace.keys / "agents"
    (folder / f".{bob.id.hex()}.key.0123").write_text("half a key")
    assert agent_tier(await erase(world, bob)) == (2, 2)
    assert not [each for each in folder.iterdir() if bob.id.hex() in each.name]


async def test_the_name_of_an_agent_is_no_path(world: World, tmp_path: Path) -> None:
    workspace = make_workspace(tmp_path / "other")
    beside = workspace.root / "beside"
    beside.mkdir()
    for name in ("..", "../beside", "."):
        agent = AgentProfile(world.node.new_id(), name)
        world.context.agents.put(agent)
        world.context.agents.remove(agent.id)
    assert beside.is_dir()
    assert world.services.workspace.agents.is_dir()


async def test_a_snapshot_with_bytes_of_the_agent_prevents_the_certificate(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The counter reads the file and not what the enumerator says about it."""
    bob = await world.agent("bob")
    await world.store(bob, "bob likes tea")
    await trio.to_thread.run_sync(world.services.workers.snapshots.write_now)
    hidden: Any = lambda holds: []  # noqa: E731
    monkeypatch.setattr(world.services.workers.snapshots.folder, "holders_of", hidden)
    with pytest.raises(Exception, match=r"file\.snapshot"):
        await erase(world, bob)
    monkeypatch.undo()
    assert agent_tier(await erase(world, bob)) == (1, 1)
    assert id_text(bob.id) not in str(files(world))
