"""A memory that too few members want is given to some anyway."""

from __future__ import annotations

from dataclasses import replace

import pytest

from gossip import views
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from storage.model import ReadPolicy, Visibility
from tests.support.mesh import FAST, Town, until
from tests.support.mesh_copies import SOUP, holds
from tests.support.mesh_questions import SHIPS

pytestmark = pytest.mark.slow


async def test_what_was_written_offline_reaches_a_server_that_does_not_want_it(town: Town) -> None:
    server = await town.node("server")
    ann = await town.node("ann", settings=replace(FAST, min_copies=1, listen=None))
    team = await town.join("p", server, ann)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    await server.agent("cook", SOUP, team, ReadPolicy.SHARED)
    await ann.linked(server)
    await server.stop()
    await ann.remember(writer, f"{SHIPS}, privately", visibility=Visibility.PRIVATE)
    await ann.remember(writer, f"{SHIPS} for Eve", user_id="eve", visibility=Visibility.GLOBAL)
    texts = [f"{SHIPS} one", f"{SHIPS} two", f"{SHIPS} " * 1_000]
    first, *others = await ann.remember_many(writer, texts)
    await ann.rows(f"DELETE FROM diffs WHERE memory_id = '\\x{first.hex()}'")  # as after a day
    assert await views.only_here(ann.mesh) == 3

    await server.start()
    await holds(server, first, *others)

    async def is_confirmed() -> bool:
        return await views.only_here(ann.mesh) == 0

    await until(is_confirmed, "the acks")
    await ann.forget(writer, first)
    await holds(server, *others)


async def test_a_holder_is_asked_for_the_memories_of_a_member_that_is_offline(town: Town) -> None:
    ann, server, bob = [await town.node(name) for name in ("ann", "server", "bob")]
    team = await town.join("p", ann, server, bob)
    writer = await ann.agent("docker", SHIPS, team, ReadPolicy.SHARED)
    await server.agent("archive", SHIPS, team, ReadPolicy.SHARED)
    reader = await bob.agent("cook", SOUP, team, ReadPolicy.SHARED)
    await ann.linked(server, bob)
    await bob.linked(server)
    fact = await ann.remember(writer, f"{SHIPS} on Mondays")
    await holds(server, fact.id)

    async def is_found() -> bool:
        query = RecallQuery(query=SHIPS, agent=reader)
        found = await recall_mesh(bob.searching, bob.mesh, query, auto=False, by_default=True)
        return [hit.memory.id for hit in found.hits] == [fact.id] and not found.degraded

    await until(is_found, "the author answers")
    assert not server.mesh.own_digests.holding([fact.id])
    await ann.stop()

    async def is_described() -> bool:
        return await is_found() and server.mesh.own_digests.holding([fact.id]) == [team]

    await until(is_described, "the holder describes it and answers")
