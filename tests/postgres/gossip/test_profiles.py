"""Interest profiles between nodes: who gets one, and when it is dropped."""

from __future__ import annotations

from datetime import timedelta

import pytest

from gossip.cores.profile import CURRENT_MS
from gossip.drivers.interests import profile_exchange
from gossip.drivers.interests.profile_exchange import ProfileExchange
from storage.model import ProjectId
from tests.support.mesh import MeshNode, Town, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


async def test_a_profile_goes_to_the_members_of_its_project_alone(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    roses, boats = await town.join("roses", a, b), await town.join("boats", a, c)
    await a.agent("gardener", ROSES, roses)
    await a.agent("sailor", "boats harbour wind", boats)
    await a.linked(b, c)
    assert {project for node, project in b.mesh.replica.profiles.known if node == a.id} == {roses}
    assert {project for node, project in c.mesh.replica.profiles.known if node == a.id} == {boats}
    assert await c.value("SELECT count(*) FROM profiles") == 1
    assert await c.value(f"SELECT count(*) FROM profiles WHERE node_id = '\\x{a.id.hex()}'") == 1


async def test_a_profile_older_than_a_deletion_at_its_home_is_dropped(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(profile_exchange, "RENEWAL", timedelta())
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    gardener = await a.agent("gardener", ROSES, project)
    await b.agent("florist", ROSES, project)
    memory = await a.remember(gardener, WORDS)
    await until(lambda: b.has(memory.id), "b has it")
    await a.linked(b)
    monkeypatch.setattr(ProfileExchange, "publish", _nothing)  # the home does not speak again
    await a.forget(gardener, memory.id)
    await until(lambda: b.tombstoned(memory.id), "b forgets it")
    await until(lambda: _dropped(b, a, project), "b drops the profile")


async def test_a_deletion_by_a_wrong_clock_drops_no_later_profile(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(profile_exchange, "RENEWAL", timedelta())
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    gardener = await a.agent("gardener", ROSES, project)
    await b.agent("florist", ROSES, project)
    memory = await a.remember(gardener, WORDS)
    await until(lambda: b.has(memory.id), "b has it")
    await a.linked(b)
    await a.stop()
    a.skew = timedelta(days=3)
    await a.start()
    await a.forget(gardener, memory.id)
    await until(lambda: b.tombstoned(memory.id), "b forgets it")
    await a.stop()
    a.skew = timedelta()
    await a.start()
    await a.linked(b)
    await b.mesh.profile_exchange.drop_old()
    assert b.mesh.replica.profiles.get(a.id, project) is not None


async def test_a_node_sends_another_profile_after_a_deletion(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    gardener = await a.agent("gardener", ROSES, project)
    memory = await a.remember(gardener, WORDS)
    await a.linked(b)
    before = a.mesh.replica.own_profile(project)
    assert before is not None
    await a.forget(gardener, memory.id)
    await a.mesh.profile_exchange.publish()
    after = a.mesh.replica.own_profile(project)
    assert after is not None
    assert after.version > before.version
    await a.linked(b)


async def test_an_old_profile_is_dropped_once_its_node_is_dead(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    await a.agent("gardener", ROSES, project)
    await a.linked(b)
    b.skew = timedelta(milliseconds=CURRENT_MS + 60_000)
    assert not await _dropped(b, a, project)
    await a.stop()
    b.mesh.members.liveness._dead_ms = 0
    await until(lambda: _dropped(b, a, project), "b drops the profile")


async def _nothing(*_: object) -> None:
    return None


async def _dropped(at: MeshNode, of: MeshNode, project: ProjectId) -> bool:
    await at.mesh.profile_exchange.drop_old()
    stored = await at.value(f"SELECT count(*) FROM profiles WHERE node_id = '\\x{of.id.hex()}'")
    return stored == 0 and at.mesh.replica.profiles.get(of.id, project) is None
