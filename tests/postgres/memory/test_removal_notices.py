"""A watch with removals keeps a mirror exact, and no watch loses a memory that was hidden."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import timedelta

import pytest
import trio

from erasure import driver
from mnemesh import Delivery, Removal
from node.memory import forget as ending
from node.memory.delivery import feed as feeds
from node.memory.delivery import watched as watching
from node.memory.delivery.feed import PAGE, RemovedMemory, follow
from node.memory.delivery.subscriptions import UnknownSequence, WatchTerms
from node.memory.modify import Changes, modify
from node.privacy import restriction
from storage.filters import Filters
from storage.model import ReadPolicy, Visibility, id_text
from storage.postgres.pool import Tx
from storage.users import UserView
from tests.support.memory import lost_commit_answer, world
from tests.support.port import port
from tests.support.retention import sweep
from tests.support.services import edge, served
from tests.support.spies import spy
from tests.support.tables import tables_with
from tests.support.user_erasures import ANN, erase
from tests.support.watching import SEA, lines, sailors

__all__ = ["edge", "port", "served", "world"]

pytestmark = pytest.mark.slow

URGENT = Filters(tags=frozenset(["urgent"]))
MIRROR = WatchTerms(filters=URGENT, removals=True)


class Team:
    """Ada writes, Bob watches, and Cy corrects."""

    @classmethod
    async def of(cls, world):
        team = cls()
        team.world = world
        team.project, (team.ada, team.bob, team.cy) = await sailors(world, "ada", "bob", "cy")
        return team

    async def says(self, text, by=None, **options):
        options = {"tags": ("urgent",), "project_id": self.project} | options
        return await self.world.store(by or self.ada, text, **options)

    async def watch(self, terms=MIRROR, after=0, user=None):
        def bob():
            return replace(
                self.world.context.agents.get(self.bob.id), users=UserView(user, general=True)
            )

        return await follow(self.world.context, bob, after, terms)

    async def let_bob_read(self, policy):
        await self.world.agent("bob", policy, project_id=self.project)


async def news(feed, count):
    """The next texts and removed ids; there must be no more."""
    found = []
    with trio.fail_after(30):
        while len(found) < count:
            found += await feed.read(PAGE)
    found += await feed.read(PAGE, 0.1)
    return [each.id if isinstance(each, RemovedMemory) else each.memory.content for each in found]


@pytest.fixture
async def team(world, monkeypatch):
    monkeypatch.setattr(feeds, "RETURNS_S", 0.0)
    monkeypatch.setattr(feeds, "POLL_S", 0.05)
    return await Team.of(world)


async def delete(team, memory):
    await ending.soft_delete(team.world.context, team.ada, [memory.id])
    return lambda: ending.recover(team.world.context, team.ada, memory.id)


async def unshare(team, memory):
    def change(visibility):
        return modify(team.world.context, team.ada, memory.id, Changes(visibility=visibility))

    await change(Visibility.PRIVATE)
    return lambda: change(Visibility.GLOBAL)


async def restrict(team, memory):
    await restriction.restrict(team.world.context, [memory.id], actor="officer")
    return lambda: restriction.lift(team.world.context, [memory.id], actor="officer")


async def correct(team, memory):
    """Bob's own correction, which his watch does not have."""
    correction = await team.says("it is otherwise", team.bob, replaces=(memory.id,))
    return lambda: ending.forget(team.world.context, team.bob, [correction.id])


async def isolate(team, memory):
    await team.let_bob_read(ReadPolicy.ISOLATED)
    return lambda: team.let_bob_read(ReadPolicy.SHARED)


async def untag(team, memory):
    await modify(team.world.context, team.ada, memory.id, Changes(tags=()))
    return lambda: modify(team.world.context, team.ada, memory.id, Changes(tags=("urgent",)))


HIDING = [delete, unshare, restrict, correct, isolate]


@pytest.mark.parametrize("hide", [*HIDING, untag])
async def test_a_memory_that_goes_is_told_and_arrives_again_when_it_returns(team, hide):
    feed = await team.watch()
    memory = await team.says(SEA)
    assert await news(feed, 1) == [SEA]
    bring_back = await hide(team, memory)
    assert await news(feed, 1) == [memory.id]
    await bring_back()
    assert await news(feed, 1) == [SEA]


@pytest.mark.parametrize("hide", [*HIDING, untag])
async def test_a_resumed_watch_learns_what_happened_before_a_restart(team, hide):
    memory = await team.says(SEA)
    feed = await team.watch()
    assert await news(feed, 1) == [SEA]
    after = feed.after
    del feed
    await hide(team, memory)
    await team.world.restart()
    assert await news(await team.watch(after=after), 1) == [memory.id]
    assert await news(await team.watch(after=after), 1) == [memory.id]
    assert await news(await team.watch(after=0), 0) == []


@pytest.mark.parametrize("terms", [None, WatchTerms(filters=URGENT)])
@pytest.mark.parametrize("hide", HIDING)
@pytest.mark.parametrize("is_reopened", [False, True])
async def test_a_plain_watch_gets_what_it_passed_over_when_that_returns(
    team, terms, hide, is_reopened
):
    feed = await team.watch(terms)
    bring_back = await hide(team, await team.says(SEA))
    assert await news(feed, 0) == []
    await bring_back()
    if is_reopened:
        feed = await team.watch(terms, after=feed.after)
    assert await news(feed, 1) == [SEA]


@pytest.mark.parametrize("hide", HIDING)
async def test_a_plain_watch_gets_no_notice_and_no_repeat(team, hide):
    feed = await team.watch(WatchTerms(filters=URGENT))
    mirror = await team.watch()
    memory = await team.says(SEA)
    assert await news(feed, 1) == await news(mirror, 1) == [SEA]
    bring_back = await hide(team, memory)
    assert await news(feed, 0) == []
    await bring_back()
    assert await news(feed, 0) == []


@pytest.mark.parametrize(
    "terms", [WatchTerms(filters=URGENT), MIRROR, WatchTerms((SEA,), removals=True)]
)
@pytest.mark.parametrize("is_restarted", [False, True])
async def test_a_subscription_gets_what_was_shared_while_it_could_not_read(
    team, terms, is_restarted
):
    await team.let_bob_read(ReadPolicy.ISOLATED)
    feed = await team.watch(terms)
    await team.says(SEA)
    team.world.pass_time(hours=2)
    await team.world.restart()
    feed = await team.watch(terms, after=max(feed.after, 1))
    assert await news(feed, 0) == []
    if is_restarted:
        await team.world.restart()
    await team.let_bob_read(ReadPolicy.SHARED)
    if is_restarted:
        feed = await team.watch(terms, after=feed.after)
    assert await news(feed, 1) == [SEA]


async def test_a_subscription_gets_a_memory_whose_earlier_correction_ends(team):
    bring_back = await correct(team, await team.says(SEA))
    feed = await team.watch(WatchTerms(filters=URGENT))
    assert await news(feed, 0) == []
    await bring_back()
    assert await news(feed, 1) == [SEA]


async def test_every_new_version_arrives_and_only_the_latest_of_several(team):
    memory = await team.says(SEA)
    feed = await team.watch()
    assert await news(feed, 1) == [SEA]
    for importance in (0.7, 0.9):
        await modify(team.world.context, team.ada, memory.id, Changes(importance=importance))
    (delivery,) = await feed.read(PAGE)
    assert delivery.memory.importance == pytest.approx(0.9)


async def test_an_expiry_is_told_without_retention(team):
    memory = await team.says(SEA, ttl=timedelta(minutes=1))
    feed = await team.watch()
    assert await news(feed, 1) == [SEA]
    team.world.pass_time(minutes=1)
    assert await news(feed, 1) == [memory.id]


async def test_a_deletion_whose_answer_was_lost_is_told(team, monkeypatch):
    monkeypatch.setattr(watching, "DOUBT_S", 0.0)
    memory = await team.says(SEA)
    feed = await team.watch()
    assert await news(feed, 1) == [SEA]
    with lost_commit_answer():
        await ending.forget(team.world.context, team.ada, [memory.id])
    assert await news(feed, 1) == [memory.id]


async def test_a_mirror_starts_with_memories_of_any_age_or_else_with_new_ones(team, monkeypatch):
    monkeypatch.setattr(watching, "PAGE", 2)
    old = [await team.says(f"note {number}") for number in range(5)]
    team.world.pass_time(days=100)
    only_new = await team.watch(after=None)
    await ending.forget(team.world.context, team.ada, [old[0].id])
    await team.says("a new note")
    assert await news(only_new, 1) == ["a new note"]
    everything = {"a new note", *(each.content for each in old[1:])}
    assert {*await news(await team.watch(after=0), 5)} == everything


@pytest.mark.parametrize("terms", [{"about": (SEA,)}, {"by_interests": True}])
async def test_a_mirror_of_a_subject_follows_its_memories_off_that_subject(team, terms):
    feed = await team.watch(WatchTerms(removals=True, **terms))
    memory = await team.says(SEA)
    unrelated = await team.says("cooking soup with onions")
    assert await news(feed, 1) == [SEA]
    await ending.forget(team.world.context, team.ada, [unrelated.id])
    await modify(team.world.context, team.ada, memory.id, Changes(content="baking bread"))
    assert await news(feed, 1) == ["baking bread"]
    await team.says("frying eggs", team.cy, replaces=(memory.id,))
    assert {*await news(feed, 2)} == {"frying eggs", memory.id}


async def test_a_watch_that_resumes_behind_purged_notices_is_told_so(team):
    kept, gone = [await team.says(text) for text in ("it stays", "it goes")]
    feed = await team.watch()
    await news(feed, 2)
    before = feed.after
    await ending.forget(team.world.context, team.ada, [gone.id])
    await news(feed, 1)
    team.world.pass_time(days=31)
    await sweep(team.world)
    assert await team.world.value("SELECT array_agg(memory_id) FROM watched_memories") == [kept.id]
    assert [(await team.watch(after=after)).missed for after in (before, feed.after)] == [1, 0]
    with pytest.raises(UnknownSequence):
        await team.watch(after=feed.after + 1)
    anew = await team.watch(after=0)
    assert (anew.missed, await news(anew, 1)) == (0, ["it stays"])
    assert (await team.watch(after=anew.after)).missed == 0


async def test_a_deletion_that_no_watch_has_asked_about_costs_no_statement(team, monkeypatch):
    first, second = [await team.says(text, tags=()) for text in ("one", "two")]
    statements = spy(monkeypatch, Tx, "_bind")
    await ending.soft_delete(team.world.context, team.ada, [first.id])
    without_watch = len(statements)
    feed = await team.watch()
    await team.says(SEA)
    await news(feed, 1)
    woken = team.world.context.deliveries.next_delivery(feed.id)
    statements.clear()
    await ending.soft_delete(team.world.context, team.ada, [second.id])
    assert (len(statements), woken.is_set()) == (without_watch, False)


async def test_the_erasure_of_its_user_is_told_and_leaves_no_trace_of_her(edge):
    team = await Team.of(edge.world)
    feed = await team.watch(user=ANN)
    hers = await team.says("her diagnosis", user_id=ANN)
    await team.says("a general note")
    await news(feed, 2)
    before = feed.after
    assert (await erase(edge, agent_id=None, project="harbour"))["certificate"]
    await edge.world.update_recipients()
    assert await news(feed, 1) == [hers.id]
    assert await news(await team.watch(after=before, user=ANN), 1) == [hers.id]
    assert await tables_with(edge.world, "zanzibar") == []


@pytest.mark.parametrize("erased", ["ada", "bob"])
async def test_the_erasure_of_the_author_is_told_and_that_of_the_watcher_ends_it(edge, erased):
    team = await Team.of(edge.world)
    memory = await team.says(SEA)
    feed = await team.watch()
    await news(feed, 1)
    begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": erased}})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    if erased == "ada":
        assert await news(feed, 1) == [memory.id]
    else:
        assert await edge.world.rows("SELECT 1 FROM watched_memories") == []


async def test_the_client_yields_notices(port):
    team = await Team.of(port.edge.world)
    memory = await team.says(SEA)
    async with port.client("bob") as bob, bob.watch(0, everything=True, removals=True) as watch:
        delivery = await anext(watch)
        await ending.forget(team.world.context, team.ada, [memory.id])
        notice = await anext(watch)
    assert isinstance(delivery, Delivery)
    assert (notice, notice.memory) == (Removal(delivery.seq + 1, id_text(memory.id)), None)


async def test_http_has_notices_as_lines_and_as_events(served):
    team = await Team.of(served.world)
    memory = await team.says(SEA)
    terms = {"agent_id": "bob", "tags": "urgent", "removals": "true"}
    first, delivery = map(json.loads, await lines(served, 2, {}, after=0, **terms))
    assert first == {"watching": True, "after": 0, "removals": True}
    await ending.forget(team.world.context, team.ada, [memory.id])
    notice = {"seq": delivery["seq"] + 1, "removed": id_text(memory.id)}
    assert json.loads((await lines(served, 2, {}, after=delivery["seq"], **terms))[1]) == notice
    resumed = {"accept": "text/event-stream", "last-event-id": str(delivery["seq"])}
    *_, number, event, data = await lines(served, 5, resumed, **terms)
    assert (number, event) == (f"id: {notice['seq']}", "event: removal")
    assert json.loads(data.removeprefix("data: ")) == notice
