"""A user's memories leave their node only when shared, and only to peers that know users."""

from __future__ import annotations

from dataclasses import replace

import pytest

from erasure import requests
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from storage.model import MemoryId, ReadPolicy, Scope, ScopeKind, Visibility
from storage.user_scope import UserScope
from storage.users import UserView
from tests.support.erasure_nodes import request
from tests.support.mesh import MeshNode, Town, town, until
from tests.support.mesh_erasures import ANN, CANARY, closed, erasing, marks_on
from tests.support.mesh_questions import QUESTION, SHIPS, WORDS, ask, two_nodes

pytestmark = pytest.mark.slow

__all__ = ["town"]


async def test_copies_keep_their_user(town: Town) -> None:
    a, b, late = [await town.node(name) for name in ("a", "b", "late")]
    team = await town.join("p", a, b, late)
    writer, *_ = [
        await each.agent("docker", SHIPS, team, ReadPolicy.SHARED) for each in (a, b, late)
    ]
    for each in (b, late):
        await a.linked(each)
    await late.stop()
    await a.remember(writer, f"{SHIPS}, privately", user_id=ANN, visibility=Visibility.PRIVATE)
    shared = await a.remember(
        writer, f"{SHIPS} {CANARY}", user_id=ANN, visibility=Visibility.GLOBAL
    )
    general = await a.remember(writer, SHIPS)

    async def has(node: MeshNode, *ids: MemoryId) -> None:
        async def is_there() -> bool:
            return await node.live() == {*ids}

        await until(is_there, "the copies")

    await has(b, shared.id, general.id)
    await late.start()
    await late.linked(a, b)
    await has(late, shared.id, general.id)
    assert await late.value("SELECT user_id FROM memories WHERE user_id IS NOT NULL") == ANN

    await erasing(b, late)
    user = UserScope.of(Scope(ScopeKind.PROJECT, team), ANN)
    await closed(a, (await requests.erase(a.services.erasure, request(user))).erasure_id)
    for each in (a, b, late):
        assert await marks_on(each) == []
        assert not any(diff.user_id for diff in each.mesh.relay.diffs())


async def test_members_answer_with_what_is_shared_for_the_asking_user(town: Town) -> None:
    here, gardener, there, docker, _ = await two_nodes(town)
    await there.remember(
        docker, f"{WORDS}, privately", user_id="ann", visibility=Visibility.PRIVATE
    )
    anns, _ = [
        await there.remember(docker, WORDS, user_id=user, visibility=Visibility.GLOBAL)
        for user in ("ann", "bob")
    ]
    for_ann = replace(gardener, users=UserView("ann"))
    (hit,) = (await ask(here, for_ann)).hits
    assert (hit.memory.id, hit.memory.user_id) == (anns.id, "ann")
    for agent in (gardener, replace(gardener, users=UserView("cy"))):
        assert not (await ask(here, agent)).hits
    query = RecallQuery(query=QUESTION, agent=for_ann)
    assert not (await recall_mesh(here.searching, here.mesh, query, auto=True)).hits
