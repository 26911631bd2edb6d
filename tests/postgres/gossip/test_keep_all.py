"""A node keeps every shared memory while they are few, and then selects by interest."""

from __future__ import annotations

from dataclasses import replace

import pytest

from node.search.mesh.default_reach import default_reach
from storage.model import ReadPolicy, Visibility
from storage.users import UserView
from tests.support.mesh import FAST, Town
from tests.support.mesh_copies import SOUP, holds
from tests.support.mesh_questions import SHIPS

pytestmark = pytest.mark.slow


async def test_members_keep_everything_up_to_their_limit_except_what_is_personal(
    town: Town,
) -> None:
    ann = await town.node("ann")
    server = await town.node("server", settings=replace(FAST, keep_all=100))
    bob = await town.node("bob", settings=replace(FAST, keep_all=2))
    team = await town.join("p", ann, server, bob)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    await bob.agent("cook", SOUP, team, ReadPolicy.SHARED)
    await ann.linked(server, bob)
    await bob.stop()
    await ann.remember(writer, f"{SHIPS}, privately", visibility=Visibility.PRIVATE)
    await ann.remember(writer, f"{SHIPS} for Eve", user_id="eve", visibility=Visibility.GLOBAL)
    first = await ann.remember_many(writer, [f"{SHIPS} one", f"{SHIPS} two"])
    await holds(server, *first)

    await ann.stop()
    await bob.start()
    await holds(bob, *first)
    await bob.mesh.profile_exchange.publish()
    assert not bob.mesh.replica.own_profile(team).keeps_all

    await ann.start()
    await ann.linked(server, bob)
    far, near = [await ann.remember(writer, text) for text in (f"{SHIPS} three", SOUP)]
    await holds(server, *first, far.id, near.id)
    await holds(bob, *first, near.id)


async def test_a_recall_asks_by_default_only_while_the_node_does_not_keep_everything(
    town: Town,
) -> None:
    ann, bob = [await town.node(name, settings=replace(FAST, keep_all=1)) for name in ("a", "b")]
    team = await town.join("p", ann, bob)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    reader = await bob.agent("cook", SOUP, team, ReadPolicy.SHARED)
    await ann.linked(bob)
    await bob.mesh.agreement.wait()
    context = replace(bob.searching, settings=replace(bob.searching.settings, reach="project"))
    assert default_reach(context, reader) == "local"

    await holds(bob, (await ann.remember(writer, SHIPS)).id)
    await bob.mesh.profile_exchange.publish()
    assert default_reach(context, reader) == "project"
    alone = replace(context, settings=replace(context.settings, reach="local"))
    assert default_reach(alone, reader) == "local"
    assert default_reach(context, replace(reader, users=UserView("eve"))) == "local"
    assert default_reach(context, replace(reader, read_policy=ReadPolicy.ISOLATED)) == "local"
