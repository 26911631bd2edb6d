"""Members correct each other: the old memory is superseded while the new one exists."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from node.memory import forget as ending
from node.memory import reads
from node.memory.modify import Changes, modify
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from storage.errors import InvalidInput, NotFound, NotHome, StateConflict
from storage.filters import Filters
from storage.model import ReadPolicy, Visibility
from storage.rows.maintenance import retention
from tests.support.mesh import FAST, NarrowEmbedder, until
from tests.support.team import KEEPS_ALL, all_find, member, pair

pytestmark = pytest.mark.slow

WRONG = "staging uses port 5432"
RIGHT = "staging uses port 6543"
NEWER = "staging uses port 7654"


async def asks(who):
    query = RecallQuery(query="staging port", agent=who.agent)
    found = await recall_mesh(who.node.searching, who.node.mesh, query, auto=False)
    return {hit.memory.content for hit in found.hits}


async def test_a_correction_holds_on_every_node_while_it_exists(town):
    team = ann, bob = await pair(town)
    wrong = await ann.says(WRONG)
    await all_find(team, WRONG)
    with pytest.raises(NotHome, match=r"belongs to the agent .+ on .+`replaces`"):
        await modify(bob.node.context, bob.agent, wrong.id, Changes(content=RIGHT))
    with pytest.raises(NotFound, match="`replaces`"):
        await bob.node.forget(bob.agent, wrong.id)
    with pytest.raises(InvalidInput, match="only a shared memory"):
        await bob.says(RIGHT, wrong, visibility=Visibility.PRIVATE)
    with pytest.raises(NotFound):
        await bob.says(RIGHT, wrong, user_id="u1")

    right = await bob.says(RIGHT, wrong)
    assert await bob.finds() == {RIGHT}
    await all_find(team, RIGHT)
    assert await ann.finds(superseded=True) == {WRONG, RIGHT}
    assert await ann.finds(superseded=True, filters=Filters(as_of=wrong.created_at)) == {WRONG}
    with pytest.raises(StateConflict, match="already replaced"):
        await ann.says(NEWER, wrong)
    events, _ = await reads.events_page(bob.node.context, bob.agent, wrong.id, limit=9)
    assert [(each.event, each.changed_by, each.new_content) for each in events] == [
        ("created", "ann on ann", WRONG),
        ("corrected", "bob", RIGHT),
    ]

    await ending.soft_delete(bob.node.context, bob.agent, [right.id])
    await all_find(team, WRONG)
    await ending.recover(bob.node.context, bob.agent, right.id)
    await all_find(team, RIGHT)
    await modify(bob.node.context, bob.agent, right.id, Changes(tags=("ops",)))
    newer = await bob.says(NEWER, right)
    await all_find(team, NEWER)

    late = await member(town, "cy", ann.agent.project_id, ann)
    await until(lambda: late.node.has(wrong.id), "the corrected memory still travels")
    await all_find([late], NEWER)
    await bob.node.forget(bob.agent, newer.id)
    assert await bob.finds() == {RIGHT}
    await all_find([ann, late], RIGHT)
    await bob.node.forget(bob.agent, right.id)
    assert await bob.finds() == {WRONG}
    await all_find([ann, late], WRONG)


async def test_the_author_keeps_control_of_a_corrected_memory(town):
    team = ann, bob = await pair(town)
    wrong, right = await ann.says(WRONG), await bob.says(RIGHT)
    await all_find(team, WRONG, RIGHT)
    again = Draft(RIGHT, bob.agent.id, bob.agent.project_id, replaces=(wrong.id,))
    for _ in range(2):
        assert (await remember(bob.node.context, again)).memory.id == right.id
    await all_find(team, RIGHT)

    # The old memory arrives after its correction, and is withdrawn although it is superseded.
    await ending.soft_delete(ann.node.context, ann.agent, [wrong.id])

    async def is_withdrawn():
        return not await bob.node.has(wrong.id)

    await until(is_withdrawn, "the copy is gone")
    await ending.recover(ann.node.context, ann.agent, wrong.id)
    await until(lambda: bob.node.has(wrong.id), "the copy is back")
    await all_find(team, RIGHT)

    ann.agent = await ann.node.services.registry.put("ann", read_policy=ReadPolicy.ISOLATED)
    await all_find([ann], WRONG)
    ann.agent = await ann.node.services.registry.put("ann", read_policy=ReadPolicy.SHARED)
    await all_find([ann], RIGHT)

    insisted = await ann.says(WRONG, right)
    await all_find(team, WRONG)
    await bob.node.forget(bob.agent, right.id)
    await ann.node.forget(ann.agent, insisted.id)
    await all_find(team, WRONG)
    assert (await reads.get(ann.node.context, ann.agent, wrong.id)).superseded_by is None


async def test_a_memory_is_current_again_although_its_text_was_stored_twice(town):
    team = ann, bob = await pair(town)
    wrong = await ann.says(WRONG)
    await all_find(team, WRONG)
    right = await bob.says(RIGHT, wrong)
    await all_find(team, RIGHT)
    twin = await ann.says(WRONG)
    await bob.node.forget(bob.agent, right.id)
    await all_find(team, WRONG)

    async def both_are_current():
        found = await reads.get_many(ann.node.context, ann.agent, [wrong.id, twin.id])
        return len(found) == 2

    await until(both_are_current, "the corrected memory is current")


async def test_nodes_without_copies_correct_what_they_find_by_asking(town):
    ann, bob = await pair(town, replace(FAST, tau=0.99))
    wrong = await ann.says(WRONG, type="constraint", pinned=True)
    await until(lambda: asks(bob), "bob finds it at ann")
    right = await bob.says(RIGHT, wrong)
    assert (right.type, right.pinned) == ("constraint", True)
    assert await asks(bob) == {RIGHT}

    async def is_corrected():
        return await asks(ann) == {RIGHT}

    await until(is_corrected, "ann finds the correction at bob")


async def test_a_copy_that_arrives_after_its_correction_is_never_current(town):
    ann, bob = await pair(town, replace(FAST, tau=0.99))
    residency = bob.node.context.residency
    wrong = await ann.says(WRONG)
    await until(lambda: asks(bob), "bob finds it at ann")
    await bob.says(RIGHT, wrong)
    assert not await bob.node.has(wrong.id)

    async def is_resident():
        return wrong.id in residency.graph

    async with residency.corrections.lock:  # so that no later commit can mark the copy
        await modify(ann.node.context, ann.agent, wrong.id, Changes(pinned=True))
        await until(is_resident, "the pinned memory has reached bob")
        assert await bob.finds() == await asks(bob) == {RIGHT}
        assert await bob.finds(superseded=True) == {WRONG, RIGHT}


async def test_a_copy_that_returns_after_its_correction_is_never_current(town):
    team = ann, bob = await pair(town)
    residency = bob.node.context.residency
    wrong = await ann.says(WRONG)
    await all_find(team, WRONG)
    await bob.says(RIGHT, wrong)
    await ending.soft_delete(ann.node.context, ann.agent, [wrong.id])

    async def is_gone():
        return not await bob.node.has(wrong.id)

    async def is_back():
        return WRONG in await bob.finds(superseded=True)

    await until(is_gone, "the copy is gone")
    async with residency.corrections.lock:  # so that no later commit can mark the copy
        await ending.recover(ann.node.context, ann.agent, wrong.id)
        await until(is_back, "the copy is back")
        assert await bob.finds() == {RIGHT}


async def test_peers_lose_a_memory_only_while_its_private_successor_lives(town):
    team = ann, bob = await pair(town)
    wrong = await ann.says(WRONG)
    await all_find(team, WRONG)
    right = await ann.says(RIGHT, wrong, visibility=Visibility.PRIVATE)
    await all_find([bob])
    await ann.node.forget(ann.agent, right.id)
    await all_find(team, WRONG)


async def test_a_former_members_memories_reach_newcomers_after_a_switch_of_the_model(town):
    team = ann, bob = await pair(town)
    long = f"{NEWER} " * 800 + "and no other"
    wrong = await ann.says(WRONG)
    await all_find(team, WRONG)
    await bob.says(RIGHT, wrong)
    await bob.says(long)
    await all_find(team, RIGHT, long)
    await bob.node.stop()
    await ann.node.projects.revoke("team", bob.node.id.hex(), keep_memories=True)
    await ann.restart(NarrowEmbedder())
    await ann.node.db.transact(retention.drop_diffs, ann.node.wall() + timedelta(days=3), 100)

    late = await member(town, "cy", ann.agent.project_id, ann)
    await until(lambda: late.node.has(wrong.id), "the corrected memory has arrived")
    await all_find([late], RIGHT, long)


async def test_no_earlier_version_of_a_users_forgotten_memory_returns_on_any_node(town):
    team = ann, bob = await pair(town, replace(KEEPS_ALL, keep_users=True))
    for each in team:
        each.agent = each.agent.for_user("eve")
    shared = {"user_id": "eve", "visibility": Visibility.GLOBAL}
    wrong = await ann.says(WRONG, **shared)
    await all_find(team, WRONG)
    right = await bob.says(RIGHT, wrong, **shared)
    await all_find(team, RIGHT)
    newer = await bob.says(NEWER, right, **shared)
    await all_find(team, NEWER)

    await bob.node.forget(bob.agent, newer.id)

    async def is_ended():
        marked = "SELECT count(*) FROM memories WHERE superseded_by IS NOT NULL AND NOT corrected"
        return await bob.node.value(marked) == 1

    await until(is_ended, "ann's node has ended her version")
    for each in team:
        assert await each.finds() == set()
        assert await each.node.tombstoned(newer.id)
        assert await each.finds(superseded=True) == {WRONG}
