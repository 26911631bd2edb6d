"""What an operator is told about memories on one disk, and about deletions that wait."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from gossip import only_copies
from node.memory.modify import Changes, modify
from node.monitoring import at_risk
from storage.model import ProjectId, ReadPolicy, Visibility
from storage.rows.mesh import scarce_memories
from tests.support.mesh import FAST, MeshNode, Town, until
from tests.support.mesh_questions import SHIPS
from tests.support.spies import spy

pytestmark = pytest.mark.slow

COPYING = replace(FAST, min_copies=1, keep_users=True)


async def only_here(node: MeshNode, project: ProjectId) -> int:
    return (await node.services.only_copies.count())[project].memories


async def all_copied(node: MeshNode, project: ProjectId) -> None:
    async def is_done() -> bool:
        return await only_here(node, project) == 0

    await until(is_done, "the copies")


async def test_the_count_follows_writes_copies_and_members(town: Town) -> None:
    ann, bob = [await town.node(name, settings=COPYING) for name in ("ann", "bob")]
    team = await town.join("p", ann, bob)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    await ann.linked(bob)
    await ann.remember(writer, f"{SHIPS} early")
    await all_copied(ann, team)
    await bob.stop()
    private = await ann.remember(writer, f"{SHIPS}, privately", visibility=Visibility.PRIVATE)
    await ann.remember(writer, f"{SHIPS} for Eve", user_id="eve", visibility=Visibility.GLOBAL)
    first, _ = await ann.remember_many(writer, [f"{SHIPS} one", f"{SHIPS} two"])
    assert await only_here(ann, team) == 3
    await modify(ann.context, writer, private.id, Changes(visibility=Visibility.GLOBAL))
    assert await only_here(ann, team) == 4
    await ann.forget(writer, first)
    assert await only_here(ann, team) == 3
    await ann.stop()
    await ann.start()
    assert await only_here(ann, team) == 3

    await bob.start()
    await all_copied(ann, team)
    await ann.projects.revoke("p", bob.id.hex(), keep_memories=True)
    assert await only_here(ann, team) == 4


async def test_only_the_first_count_reads_all_memories_and_a_full_list_is_refilled(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scarce_memories, "PAGE", 2)
    monkeypatch.setattr(only_copies, "TIME_SHARE", float("inf"))  # it never rests
    ann = await town.node("ann")
    team = await town.join("p", ann)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    ids = await ann.remember_many(writer, [f"{SHIPS} {number}" for number in range(5)])
    pages = spy(monkeypatch, scarce_memories, "only_here_after")
    assert await only_here(ann, team) == 5
    assert len(pages) > 1
    pages.clear()
    ids += await ann.remember_many(writer, [f"{SHIPS} {number}" for number in range(5, 9)])
    assert (await only_here(ann, team), pages) == (9, [])

    for module in (only_copies, scarce_memories):
        monkeypatch.setattr(module, "MAX_COUNTED", 4)
    assert await only_here(ann, team) == 4
    await ann.forget(writer, *ids[:6])
    assert await only_here(ann, team) == 3


async def test_waiting_deletions_are_named_by_kind_with_the_node_that_can_revoke(
    town: Town,
) -> None:
    hub = await town.node("hub", settings=replace(FAST, name="hub"))
    ann = await town.node("ann", settings=replace(COPYING, min_copies=2))
    laptop = await town.node("laptop", settings=replace(FAST, listen=None))
    team = await town.join("p", hub, ann, laptop)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    await ann.linked(hub, laptop)
    ids = await ann.remember_many(writer, [f"{SHIPS} {number}" for number in range(4)])

    async def has_all() -> bool:
        return await laptop.live() == set(ids)

    await until(has_all, "the copies")
    await laptop.stop()
    await ann.forget(writer, *ids[:2])
    await modify(ann.context, writer, ids[2], Changes(visibility=Visibility.PRIVATE))
    await modify(ann.context, writer, ids[3], Changes(content=f"{SHIPS} edited"))

    (warning,) = await until(lambda: at_risk.deletion_warnings(ann.services), "the warning")
    assert (warning.code, warning.peer) == ("deletions_waiting", laptop.id.hex())
    assert "3 deletions (2 forgotten memories, 1 unshared memory)" in warning.text
    assert f"`mnemesh project revoke p {laptop.id.hex()}` on node hub" in warning.todo
    assert await at_risk.deletion_problems(ann.services) == []
    await hub.stop()
    ann.skew = timedelta(hours=2)
    assert warning in await at_risk.deletion_problems(ann.services)
    assert await at_risk.deletion_warnings(ann.services) == []
