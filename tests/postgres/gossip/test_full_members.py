"""What reaches a member that does not keep everything, judged by its rows."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import NamedTuple

import pytest
import trio

from gossip.service import Ticks
from node.access.authority import TRUSTED_LOCAL
from node.agents.operations.deliveries import ExplainInput, explain_delivery
from node.api.operation import Call
from node.memory.delivery.feed import Feed, follow
from node.memory.delivery.subscriptions import WatchTerms
from node.memory.modify import Changes, modify
from storage.filters import Filters
from storage.model import AgentProfile, Memory, ProjectId, ReadPolicy, Visibility
from tests.support.mesh import FAST, MeshNode, Town, until, walks_only
from tests.support.spies import reached, spy
from tests.support.watching import read_all

__all__ = ["walks_only"]
pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
URGENT = Filters(tags=frozenset({"urgent"}))


class Pair(NamedTuple):
    home: MeshNode
    member: MeshNode
    project: ProjectId
    writer: AgentProfile
    gardener: AgentProfile

    async def arrives(self, *memories: Memory) -> None:
        async def are_there() -> bool:
            return {each.id for each in memories} <= await self.member.live()

        await until(are_there, "the copies", 30)

    async def watch(self, after: int | None, **terms) -> Feed:
        feed = await follow(self.member.context, lambda: self.gardener, after, WatchTerms(**terms))
        await self.member.mesh.profile_exchange.publish()
        return feed


async def pair(town: Town, home: dict | None = None, **member) -> Pair:
    a = await town.node("home", **home or {})
    b = await town.node("member", **member)
    project = await town.join("team", a, b)
    writer = await a.agent("writer", "writing", project, ReadPolicy.SHARED)
    gardener = await b.agent("gardener", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    return Pair(a, b, project, writer, gardener)


@pytest.mark.parametrize("route", ["walk", "pull", "comparison"])
async def test_rules_corrections_and_subscribed_memories_arrive_by_every_route(
    town: Town, route: str, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    if route == "walk":
        request.getfixturevalue("walks_only")
    ticks = spy(monkeypatch, Ticks, "run")
    two = await pair(town)
    home, member, writer = two.home, two.member, two.writer
    earlier = await home.remember(writer, "ships before the watch", tags=("urgent",))
    original = await home.remember(writer, f"{ROSES} is dry")
    await two.arrives(original)
    member.skew = home.skew = timedelta(seconds=10)  # beyond the error of clocks
    # The next tick of each node takes that for a jump, and stops its walks for a moment.
    jumped_ms = home.now_ms()
    await reached(lambda: len({id(x) for (x,) in ticks if x.last.wall_ms >= jumped_ms}) == 2)
    starts = [
        (await two.watch(None, **x)).after for x in ({"filters": URGENT}, {"about": ("tax",)})
    ]
    await home.linked(member)
    if route != "walk":
        await member.stop()

    rule = await home.remember(writer, "never push to main", type="constraint", pinned=True)
    correction = await home.remember(writer, "that was wrong", replaces=(original.id,))
    urgent = await home.remember(writer, "a crane has fallen", tags=("urgent",))
    taxes = await home.remember(writer, "tax tax return")
    other = await home.remember(writer, "violins need rosin")
    if route == "comparison":
        await home.change("DELETE FROM diffs")
    if route != "walk":
        await member.start()
        await member.services.update_recipients()

    filtered = await two.watch(starts[0], filters=URGENT)
    about = await two.watch(starts[1], about=("tax",))
    await two.arrives(rule, correction, urgent, taxes)
    assert await read_all(filtered) == [urgent.content]
    assert {*await read_all(about)} == {rule.content, taxes.content}
    assert {earlier.id, other.id}.isdisjoint(await member.live())
    if route == "walk":
        heard = await read_all(Feed(member.context, lambda: two.gardener, 1))
        assert {*heard} == {rule.content, correction.content}


async def test_explain_names_the_interest_of_a_member(town: Town) -> None:
    two = await pair(town)
    await two.watch(None, filters=URGENT)
    await two.home.linked(two.member)
    services = two.home.services

    async def explained(text: str, **options) -> tuple[bool, str | None, str | None]:
        memory = await two.home.remember(two.writer, text, **options)
        call = Call(services, services.authority, TRUSTED_LOCAL, explain_delivery)
        (member,) = (await call.run(ExplainInput(id=memory.id))).members
        interest = member.interest
        is_wanted = member.verdict in ("stored", "sent", "pending")
        return is_wanted, interest and interest.source, interest and interest.agent

    assert await explained(f"{ROSES} is dry") == (True, "description", "gardener")
    assert await explained("violins need rosin") == (False, "description", "gardener")
    assert await explained("a crane fell", tags=("urgent",)) == (True, "subscription", "gardener")
    assert await explained("never push to main", pinned=True) == (True, None, None)


async def test_a_member_without_agents_gets_a_memory_once_it_is_pinned(town: Town) -> None:
    home, member = [await town.node(name) for name in ("home", "member")]
    project = await town.join("team", home, member)
    writer = await home.agent("writer", "writing", project)
    note = await home.remember(writer, "reviews need two approvals")
    await modify(home.context, writer, note.id, Changes(pinned=True))
    await until(lambda: member.has(note.id), "the rule", 30)


async def test_an_edit_that_leaves_the_subject_is_heard_by_who_heard_the_original(
    town: Town,
) -> None:
    two = await pair(town)
    original = await two.home.remember(two.writer, f"{ROSES} is dry")
    feed = Feed(two.member.context, lambda: two.gardener, 0)
    with trio.fail_after(30):
        await feed.read(1)
        await modify(two.home.context, two.writer, original.id, Changes(content="never mind"))
        assert [each.memory.content for each in await feed.read(1)] == ["never mind"]


async def test_forty_agents_are_served(town: Town) -> None:
    two = await pair(town)
    subjects = [f"alpha{number} beta{number}" for number in range(40)]
    for subject in subjects:
        await two.member.services.registry.put(
            subject, description=subject, project_id=two.project, read_policy=ReadPolicy.SHARED
        )
    news = [await two.home.remember(two.writer, f"news {subject}") for subject in subjects]
    await two.arrives(*news)
    for subject, memory in zip(subjects, news, strict=True):
        agent = two.member.services.agents.named(subject)
        assert memory.content in await read_all(Feed(two.member.context, lambda a=agent: a, 0))


@pytest.mark.parametrize("keep_users", [True, False])
@pytest.mark.parametrize("setting", [{"keep_all": 100}, {"min_copies": 1}])
async def test_a_users_global_memory_travels_like_others_only_with_keep_users(
    town: Town, setting: dict[str, int], keep_users: bool
) -> None:
    settings = replace(FAST, keep_users=keep_users, **setting)
    two = await pair(town, {"settings": settings}, settings=settings)
    remember = two.home.remember
    private = await remember(
        two.writer, "ann has a secret", user_id="ann", visibility=Visibility.PRIVATE
    )
    shared = await remember(
        two.writer, "ann likes tea", user_id="ann", visibility=Visibility.GLOBAL
    )
    general = await remember(two.writer, "violins need rosin")
    await two.arrives(general, *([shared] if keep_users else []))
    live = await two.member.live()
    assert (shared.id in live, private.id in live) == (keep_users, False)
