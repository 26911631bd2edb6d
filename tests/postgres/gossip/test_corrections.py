"""Members correct each other: the old memory is superseded while the new one exists."""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from node.memory import forget as ending
from node.memory import reads
from node.memory.modify import Changes, modify
from node.memory.superseding import corrections
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember
from node.search.mesh.recall import recall_mesh
from node.search.query import RecallQuery
from node.search.recall import recall
from storage.errors import InvalidInput, NotFound, NotHome, StateConflict
from storage.filters import Filters
from storage.model import AgentProfile, ReadPolicy, Visibility
from tests.support.mesh import FAST, MeshNode, until

WRONG = "staging uses port 5432"
RIGHT = "staging uses port 6543"
NEWER = "staging uses port 7654"
KEEPS_ALL = replace(FAST, keep_all=1_000)


@dataclass
class Member:
    node: MeshNode
    agent: AgentProfile

    async def says(self, text, *replaced, **options):
        ids = tuple(each.id for each in replaced)
        return await self.node.remember(self.agent, text, replaces=ids, **options)

    async def finds(self, **options):
        query = RecallQuery(query="staging port", agent=self.agent, **options)
        return {hit.memory.content for hit in (await recall(self.node.context, query)).hits}


async def member(town, name, project=None, founder=None, settings=KEEPS_ALL):
    node = await town.node(name, settings=replace(settings, name=name))
    if founder is None:
        project = await town.join("team", node)
    else:
        await town.admit("team", founder.node, node)
    node.tasks.start_soon(corrections.run, node.context)
    return Member(node, await node.agent(name, "knitting wool", project, ReadPolicy.SHARED))


async def pair(town, settings=KEEPS_ALL):
    ann = await member(town, "ann", settings=settings)
    bob = await member(town, "bob", ann.agent.project_id, ann, settings)
    await ann.node.linked(bob.node)
    return ann, bob


async def all_find(members, *texts):
    for each in members:

        async def found(each=each):
            return await each.finds() == {*texts}

        await until(found, f"{each.node.name} finds {texts}")


async def test_a_correction_holds_on_every_node_while_it_exists(town):
    team = ann, bob = await pair(town)
    wrong = await ann.says(WRONG)
    await all_find(team, WRONG)
    with pytest.raises(NotHome, match="`replaces`"):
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
    newer = await bob.says(NEWER, right)  # withdraws the first correction
    await all_find(team, NEWER)

    late = await member(town, "cy", ann.agent.project_id, ann)
    await until(lambda: late.node.has(wrong.id), "the corrected memory still travels")
    await all_find([late], NEWER)
    await bob.node.forget(bob.agent, newer.id)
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

    async def asks(who):
        query = RecallQuery(query="staging port", agent=who.agent)
        found = await recall_mesh(who.node.context, who.node.mesh, query, auto=False)
        return {hit.memory.content for hit in found.hits}

    wrong = await ann.says(WRONG)
    await until(lambda: asks(bob), "bob finds it at ann")
    await bob.says(RIGHT, wrong)
    assert await asks(bob) == {RIGHT}

    async def is_corrected():
        return await asks(ann) == {RIGHT}

    await until(is_corrected, "ann finds the correction at bob")
