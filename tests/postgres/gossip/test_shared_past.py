"""Every node has the same past, and a group reads its members on every node."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from gossip.drivers.copies import revision
from node.access.authority import Credential
from node.access.tokens import Permission
from node.api.inputs import parse
from node.api.operation import Call
from node.browsing.operations.excerpts import find
from node.browsing.operations.inputs import INCOMPLETE
from node.browsing.operations.overview import overview
from node.contexts.operations.context import context
from node.memory import forget as ending
from node.memory.modify import Changes, modify
from node.memory.operations import writes
from node.search.mesh.recall import recall_mesh
from node.search.operations.recall import recall
from node.search.query import RecallQuery
from storage.filters import Filters
from storage.model import ReadPolicy, Visibility
from storage.rows.memory import memories
from tests.support.mesh import FAST, until
from tests.support.team import Member, all_find, member, pair

pytestmark = pytest.mark.slow

ADMIN = Credential("admin", "admin", frozenset(Permission), "all")
OLD = "staging uses port 5432"
NEW = "staging uses port 6543"
THIRD = "staging uses port 7654"


def day(year: int) -> datetime:
    return datetime(year, 1, 1, tzinfo=UTC)


def in_year(year: int) -> dict:
    return {"superseded": True, "filters": Filters(as_of=day(year))}


async def all_found(members, year, *texts):
    for each in members:

        async def found(each=each):
            return await each.finds(**in_year(year)) == {*texts}

        await until(found, f"{each.node.name} finds {texts} in {year}")


async def asks(who, **options):
    query = RecallQuery(query="staging port", agent=who.agent, **options)
    found = await recall_mesh(who.node.searching, who.node.mesh, query, auto=False)
    return {hit.memory.content for hit in found.hits}


@pytest.mark.parametrize("visibility", [Visibility.GLOBAL, Visibility.PRIVATE])
async def test_peers_keep_what_its_author_has_replaced(town, visibility):
    team = ann, bob = await pair(town)
    old = await ann.says(OLD, created_at=day(2020))
    await all_find(team, OLD)
    new = await ann.says(NEW, old, created_at=day(2022), visibility=visibility)
    present = [NEW] if visibility is Visibility.GLOBAL else []
    late = await member(town, "cy", ann.agent.project_id, ann)
    await all_found([ann, bob, late], 2021, OLD)
    await all_find([bob, late], *present)
    await all_found([bob, late], 2023, *present)
    await bob.restart()
    await all_found([bob], 2021, OLD)

    await ending.soft_delete(ann.node.context, ann.agent, [new.id])
    await all_find([ann, bob, late], OLD)


@pytest.mark.parametrize("removal", ["forget", "delete", "hide"])
async def test_a_removal_reaches_a_superseded_copy(town, removal):
    team = ann, bob = await pair(town)
    old = await ann.says(OLD, created_at=day(2020))
    await ann.says(NEW, old, created_at=day(2022))
    await all_found(team, 2021, OLD)
    if removal == "forget":
        await ann.node.forget(ann.agent, old.id)
    elif removal == "delete":
        await ending.soft_delete(ann.node.context, ann.agent, [old.id])
    else:
        await modify(ann.node.context, ann.agent, old.id, Changes(visibility=Visibility.PRIVATE))

    async def is_gone():
        return not await bob.node.has(old.id)

    await until(is_gone, "the copy is gone")
    await all_find(team, NEW)


async def test_a_correction_that_is_replaced_still_ends_what_it_corrected(town):
    team = ann, bob = await pair(town)
    old = await ann.says(OLD, created_at=day(2020))
    await all_find(team, OLD)
    new = await bob.says(NEW, old, created_at=day(2022))
    await bob.says(THIRD, new, created_at=day(2024))
    await all_find(team, THIRD)
    await all_found(team, 2021, OLD)
    await all_found(team, 2023, NEW)


async def test_a_node_without_copies_asks_for_the_past(town):
    ann, bob = await pair(town, replace(FAST, keep_all=0))
    old = await ann.says(OLD, created_at=day(2020))
    await ann.says(NEW, old, created_at=day(2022))
    assert await asks(bob) == {NEW}
    assert await asks(bob, **in_year(2021)) == {OLD}
    assert await asks(bob, **in_year(2023)) == {NEW}
    assert await asks(bob, superseded=True) == {OLD, NEW}


async def test_what_an_earlier_release_has_withdrawn_stays_on_its_home(town):
    team = ann, bob = await pair(town)
    old = await ann.says(OLD, created_at=day(2020))
    await all_find(team, OLD)
    await bob.node.stop()
    await ann.says(NEW, old, created_at=day(2022))

    async def withdraw(tx):
        await revision.withdraw(tx, ann.node.context.node, await memories.by_ids(tx, [old.id]))

    await ann.node.context.publisher.commit(withdraw)
    await bob.node.start()
    await all_find(team, NEW)
    await all_found([bob], 2021)

    for each in team:
        await each.restart()
    await ann.says(THIRD)
    await all_find(team, NEW, THIRD)
    await all_found([ann], 2021, OLD)
    assert await bob.finds(superseded=True) == {NEW, THIRD}
    assert await asks(bob, superseded=True) == {NEW, THIRD}


async def run(who, operation, **fields):
    services = who.node.services
    given = parse(operation.input_type, {"agent_id": who.agent.name, **fields})
    return await operation.handler(Call(services, services.authority, ADMIN, operation), given)


async def states(who, text, at, **claim):
    place = {"entity": "Harbour", "aspect": "runtime", "claim": "port"}
    facts = {"apply": True, "claims": [place | claim]}
    return await run(who, writes.remember, content=text, created_at=at, facts=facts)


async def all_mark(members, text, expected, **options):
    for each in members:

        async def is_marked(each=each):
            hits = (await run(each, recall, query=text, reach="local", **options)).hits
            return [hit.outdated for hit in hits if hit.memory.content == text] == [expected]

        await until(is_marked, f"{each.node.name} marks {text!r} with {expected}")


async def test_a_text_is_outdated_on_every_node(town):
    team = ann, bob = await pair(town)
    await states(ann, OLD, "2020-01-01", value="listens on 5432")
    await all_mark(team, OLD, ())
    new = await states(ann, NEW, "2022-01-01", value="moved to 6543", replaces="listens on 5432")
    await all_mark(team, OLD, (("port", "2022-01-01"),))
    await all_mark(team, OLD, (), as_of="2021-01-01")
    await bob.restart()
    await all_mark([bob], OLD, (("port", "2022-01-01"),))

    await ending.soft_delete(ann.node.context, ann.agent, [new.stored.memory.id])
    await all_mark(team, OLD, ())


async def test_the_hit_of_another_node_says_that_it_is_outdated(town):
    ann, bob = await pair(town, replace(FAST, keep_all=0))
    await states(ann, OLD, "2020-01-01", value="listens on 5432")
    await states(ann, NEW, "2022-01-01", value="moved to 6543", replaces="listens on 5432")
    hits = (await run(bob, recall, query=OLD, reach="mesh")).hits
    (old,) = [hit for hit in hits if hit.memory.content == OLD]
    assert (old.tier, old.outdated) == ("mesh", (("port", "2022-01-01"),))
    text = (await run(bob, context, query=OLD, reach="mesh")).text
    assert re.search(rf"\[outdated since 2022-01-01: port\] .*{OLD}", text)


async def test_a_text_whose_claim_has_run_out_is_outdated_on_every_node(town):
    team = ann, _ = await pair(town)
    await states(ann, OLD, "2020-01-01", value="listens on 5432", holds_until="2021-06-30")
    await all_mark(team, OLD, (("port", "2021-07-01"),))


async def in_group(host, name, group):
    agent = await host.node.services.registry.put(
        name, read_policy=ReadPolicy.GROUP, policy_group=group, project_id=host.agent.project_id
    )
    return Member(host.node, agent)


async def test_a_group_reads_its_members_on_other_nodes_and_nobody_else(town):
    ann, bob = await pair(town)
    faq = await in_group(ann, "faq", "public")
    support = await in_group(bob, "support", "public")
    old = await faq.says(OLD)
    await ann.says(THIRD)
    await all_find([bob], OLD, THIRD)
    await all_find([support], OLD)
    assert await asks(support) == {OLD}

    await support.says(NEW, old)
    await all_find([faq, support], NEW)

    faq = await in_group(ann, "faq", "internal")
    await faq.says("staging uses port 1")
    await all_find([faq], OLD, "staging uses port 1")

    async def has_left():
        return faq.agent.id not in bob.node.services.agents.viewer(support.agent).group

    await until(has_left, "the new group is known")
    assert await support.finds(superseded=True) == {NEW}


async def test_only_a_member_corrects_a_memory_of_a_group_until_its_author_retires(town):
    ann, bob = await pair(town)
    faq = await in_group(ann, "faq", "public")
    support = await in_group(bob, "support", "public")
    old = await faq.says(OLD)
    await all_find([bob], OLD)
    await ann.says(NEW, old)
    await all_find([ann, bob], OLD, NEW)
    await all_find([faq, support], OLD)
    assert await asks(support) == {OLD}
    assert await asks(bob) == {OLD, NEW}

    async with ann.node.services.registry.retiring(faq.agent):
        pass
    await all_find([ann, bob], NEW)


async def test_another_read_policy_takes_an_agent_out_of_its_group(town):
    ann, bob = await pair(town)
    await in_group(ann, "writer", "public")
    support = await in_group(bob, "support", "public")
    writer = await ann.node.services.registry.put("writer", read_policy=ReadPolicy.SHARED)
    await Member(ann.node, writer).says(OLD)
    await all_find([bob], OLD)

    async def has_left():
        return await support.finds() == set()

    await until(has_left, "the new card is known")


async def test_a_group_asks_for_the_hits_of_its_members(town):
    ann, bob = await pair(town, replace(FAST, keep_all=0))
    faq = await in_group(ann, "faq", "public")
    support = await in_group(bob, "support", "public")
    await ann.node.remember_many(ann.agent, [f"staging port {number}" for number in range(80)])
    old = await faq.says(f"{OLD}, says the handbook for customers")

    async def is_found():
        return await asks(support) == {old.content}

    await until(is_found, "the group's hit is not crowded out")
    assert (await support.says(NEW, old)).corrects == (old.id,)


async def test_looking_around_says_when_other_nodes_may_have_more(town):
    ann, bob = await pair(town, replace(FAST, keep_all=0))
    await ann.says(OLD)
    assert INCOMPLETE in (await run(bob, find, text="violin")).text
    assert INCOMPLETE in (await run(bob, overview)).text
