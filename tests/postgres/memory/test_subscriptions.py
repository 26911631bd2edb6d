"""Watches that say what they want, and what must arrive whatever its subject."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
import trio
from click.testing import CliRunner

from erasure import driver
from mnemesh.client import BlockingClient, InvalidArgument, Refused
from node.cli.main import cli
from node.memory import forget as ending
from node.memory.delivery import subscriptions
from node.memory.delivery.feed import Feed, follow
from node.memory.delivery.subscriptions import UnknownSequence, WatchTerms
from node.memory.modify import Changes, modify
from storage.filters import Filters
from storage.model import AgentProfile, Memory, ReadPolicy, Visibility
from storage.rows.maintenance import retention
from storage.users import UserView
from tests.support.memory import World
from tests.support.memory import world as world
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served
from tests.support.watching import SEA, lines, read_all, sailors

__all__ = ["edge", "port", "served", "world"]

ROSES = "roses need compost in spring"
TAXES = "the tax return is due in May"
URGENT = Filters(tags=frozenset({"urgent"}))


async def watch(world: World, agent: AgentProfile, after: int | None, **terms: Any) -> Feed:
    return await follow(world.context, lambda: agent, after, WatchTerms(**terms))


async def heard(world: World, agent: AgentProfile) -> list[str]:
    return await read_all(await follow(world.context, lambda: agent, 0))


async def share(world: World, agent: AgentProfile, text: str, **options: Any) -> Memory:
    return await world.store(agent, text, project_id=agent.project_id, **options)


async def purge_deliveries(world: World) -> None:
    """As retention does after its period."""
    world.pass_time(days=35)
    await world.change("DELETE FROM diffs")
    await world.db.transact(retention.compact_deliveries, world.now[0] - timedelta(days=30), 1_000)


async def restart(world: World) -> None:
    await world.restart()
    await world.update_recipients()


# --- what a subscriber asks for -----------------------------------------------------------------


@pytest.mark.parametrize("is_stored_first", [False, True])
@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"about": ("roses compost",)}, [ROSES]),
        ({"about": ("roses compost", "tax return due")}, [ROSES, TAXES]),
        ({"filters": URGENT}, [SEA, TAXES]),
        ({"about": ("tax return due", "roses compost"), "filters": URGENT}, [TAXES]),
        ({}, [SEA, ROSES, TAXES]),
    ],
)
async def test_a_subscription_replaces_the_interests_of_its_agent(
    world: World, terms: dict[str, Any], expected: list[str], is_stored_first: bool
) -> None:
    _, (ada, bob) = await sailors(world, "ada", "bob")
    feed = None if is_stored_first else await watch(world, bob, None, **terms)
    for text, tags in ((SEA, ("urgent",)), (ROSES, ()), (TAXES, ("urgent",))):
        await share(world, ada, text, tags=tags)
    await share(world, ada, f"{ROSES} again", tags=("urgent",), visibility=Visibility.PRIVATE)
    await share(world, bob, f"{TAXES} again", tags=("urgent",))
    assert await read_all(feed or await watch(world, bob, 0, **terms)) == expected
    assert await heard(world, bob) == [SEA]


async def test_a_new_subscription_leaves_out_the_past_until_it_is_asked_for(world: World) -> None:
    _, (ada, bob) = await sailors(world, "ada", "bob")
    await share(world, ada, ROSES)
    world.pass_time(minutes=1)
    start = (await watch(world, bob, None)).after
    await restart(world)
    assert await read_all(await watch(world, bob, start)) == []
    assert await read_all(await watch(world, bob, 0)) == [ROSES]


@pytest.mark.parametrize("pause", ["none", "restart", "rest"])
async def test_a_subscription_resumes_without_gaps_or_repeats(
    world: World, pause: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, (ada, bob) = await sailors(world, "ada", "bob")
    feed = await watch(world, bob, None, filters=URGENT)
    edited = await share(world, ada, "first", tags=("urgent",))
    await share(world, ada, "second", tags=("urgent",))
    assert await read_all(feed) == ["first", "second"]
    if pause == "restart":
        await restart(world)
    elif pause == "rest":
        monkeypatch.setattr(subscriptions, "ACTIVE_S", -1.0)
        await world.update_recipients()
        assert len(world.context.deliveries.listeners.all) == 2
    world.pass_time(days=2)
    await share(world, ada, "third", tags=("urgent",))
    await share(world, ada, "not urgent")
    await modify(world.context, ada, edited.id, Changes(content="first, edited", tags=()))
    resumed = await watch(world, bob, feed.after, filters=URGENT)
    assert (await read_all(resumed), resumed.missed) == (["third", "first, edited"], 0)


async def test_the_position_of_another_subscription_is_refused(world: World) -> None:
    _, (_, bob) = await sailors(world, "ada", "bob")
    feed = await watch(world, bob, None, about=("roses",))
    with pytest.raises(UnknownSequence):
        await watch(world, bob, feed.after, about=("taxes",))
    assert await world.value("SELECT count(*) FROM subscriptions") == 1


async def test_a_subscription_respects_users_and_read_policies(world: World) -> None:
    project, (ada, bob) = await sailors(world, "ada", "bob")
    loner = await world.agent("loner", project_id=project)
    feeds = {
        "general": await watch(world, bob, None),
        "ann": await watch(world, replace(bob, users=UserView("ann")), None),
        "loner": await watch(world, loner, None),
    }
    await share(world, ada, "for all")
    for user in ("ann", "ben"):
        await share(world, ada, f"of {user}", user_id=user, visibility=Visibility.GLOBAL)
    await share(world, ada, "private of ann", user_id="ann", visibility=Visibility.PRIVATE)
    found = {name: await read_all(feed) for name, feed in feeds.items()}
    assert found == {"general": ["for all"], "ann": ["for all", "of ann"], "loner": []}


async def test_peers_learn_nothing_of_a_users_subscription(world: World) -> None:
    project, (_, bob) = await sailors(world, "ada", "bob")
    for user in ("ann", "ben"):
        await watch(world, bob.for_user(user), None, about=("my illness",), filters=URGENT)
    (told,) = (await world.context.subscriptions.for_profile(project)).subscriptions
    assert (told.agent_id, told.subjects, told.conditions, told.with_users) == (None, (), (), True)


@pytest.mark.parametrize("erased", ["agent", "user", "project"])
async def test_an_erasure_removes_subscriptions_with_their_deliveries(
    edge: Edge, erased: str
) -> None:
    world = edge.world
    _, (ada, bob) = await sailors(world, "ada", "bob")
    feed = await watch(world, replace(bob, users=UserView("ann")), None, about=("roses compost",))
    await share(world, ada, ROSES)
    path, asked = {
        "agent": ("", {"scope": {"kind": "agent", "id": "bob"}}),
        "user": ("/user", {"project": "harbour", "user_id": "ann", "wait": False}),
        "project": ("", {"scope": {"kind": "project", "id": "harbour"}}),
    }[erased]
    begun = await edge.post(f"/api/erasures{path}", asked)
    assert begun.status_code < 300, begun.text
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    assert await world.value("SELECT count(*) FROM subscriptions") == 0
    assert await world.value("SELECT count(*) FROM deliveries WHERE recipient_kind = 'agent'") == 0
    await world.update_recipients()
    with pytest.raises(UnknownSequence):
        await feed.read(1, 1.0)


# --- what must arrive ---------------------------------------------------------------------------


async def test_a_pinned_rule_reaches_every_reader(world: World) -> None:
    project, (ada, bob) = await sailors(world, "ada", "bob")
    blank = await world.agent("blank", ReadPolicy.SHARED, project_id=project)
    about = await watch(world, bob, None, about=("roses compost",))
    filtered = await watch(world, bob, None, filters=URGENT)
    await share(world, ada, "never push to main", type="constraint", pinned=True)
    later = await share(world, ada, "reviews need two approvals")
    await modify(world.context, ada, later.id, Changes(pinned=True))
    rules = ["never push to main", "reviews need two approvals"]
    assert await heard(world, bob) == await heard(world, blank) == await read_all(about) == rules
    assert await read_all(filtered) == []


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("change", ["edit", "replace", "correct"])
async def test_a_change_follows_the_original(world: World, change: str, is_old: bool) -> None:
    project, (ada, bob, cy) = await sailors(world, "ada", "bob", "cy")
    cook = await world.agent("cook", ReadPolicy.SHARED, description="soup", project_id=project)
    original = await share(world, ada, SEA)
    feed = await follow(world.context, lambda: bob, None)
    if is_old:
        await purge_deliveries(world)
    if change == "edit":
        await modify(world.context, ada, original.id, Changes(content="wrong"))
    else:
        await share(world, ada if change == "replace" else cy, "wrong", replaces=(original.id,))
    assert await read_all(feed) == ["wrong"]
    assert await heard(world, cook) == []
    assert await heard(world, ada) == (["wrong"] if change == "correct" else [])


async def test_a_resumed_watch_counts_the_deliveries_that_were_purged(world: World) -> None:
    _, (ada, bob) = await sailors(world, "ada", "bob")
    start = (await watch(world, bob, None)).after
    rows = [await share(world, ada, f"{SEA} {number}") for number in range(6)]
    await purge_deliveries(world)
    await share(world, ada, f"{SEA} newest")
    for feed in (await follow(world.context, lambda: bob, 1), await watch(world, bob, start + 1)):
        assert (feed.missed, await read_all(feed)) == (5, [f"{SEA} newest"])
    await ending.forget(world.context, ada, [rows[0].id])
    assert (await follow(world.context, lambda: bob, 6)).missed == 0


async def test_a_long_unused_subscription_begins_anew_and_reports_the_gap(world: World) -> None:
    _, (ada, bob) = await sailors(world, "ada", "bob")
    start = (await watch(world, bob, None)).after
    await restart(world)
    await share(world, ada, ROSES)
    world.pass_time(days=40)
    assert await read_all(await watch(world, bob, None)) == []
    assert (await watch(world, bob, start)).missed == 1


# --- agents without a project -------------------------------------------------------------------


async def test_agents_without_a_project_watch_and_correct_each_other(world: World) -> None:
    ada = await world.agent("ada", ReadPolicy.SHARED)
    bob = await world.agent("bob", ReadPolicy.SHARED, description="the sea, ships and the harbour")
    everything = await watch(world, bob, None)
    original = await share(world, ada, SEA)
    await share(world, ada, ROSES)
    await share(world, ada, f"{SEA} secretly", visibility=Visibility.PRIVATE)
    assert (await heard(world, bob), await read_all(everything)) == ([SEA], [SEA, ROSES])
    correction = await share(world, bob, "ships stay in the harbour", replaces=(original.id,))
    assert await heard(world, ada) == [correction.content]
    assert original.id not in await world.found(ada, SEA)
    await ending.forget(world.context, bob, [correction.id])
    assert original.id in await world.found(ada, SEA)


async def test_a_hundred_recipients_take_no_more_statements_than_two(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    project, (ada, bob, _) = await sailors(world, "ada", "bob", "cy")
    await share(world, ada, SEA)

    async def statements(text: str) -> int:
        counted = []
        with monkeypatch.context() as patch:
            patch.setattr("storage.postgres.pool.written_by", lambda x: counted.append(x) or set())
            await share(world, ada, text)
        return len(counted)

    few = await statements(f"{SEA} today")
    for number in range(98):
        last = await world.agent(
            f"w{number}", ReadPolicy.SHARED, description=bob.description, project_id=project
        )
    assert await statements(f"{SEA} tomorrow") == few > 0
    assert await heard(world, last) == [f"{SEA} tomorrow"]


# --- the interfaces -----------------------------------------------------------------------------


async def two_notes(world: World) -> None:
    _, (ada, _) = await sailors(world, "ada", "bob")
    await share(world, ada, ROSES)
    await share(world, ada, TAXES, tags=("urgent",))


TERMS = [
    ({"about": "roses, compost"}, ("--about", "roses, compost"), ROSES),
    ({"filters": {"tags": "urgent", "agent": "ada"}}, ("--tag", "urgent", "--by", "ada"), TAXES),
    ({"everything": True}, ("--everything",), ROSES),
]


@pytest.mark.slow
@pytest.mark.parametrize(("terms", "_", "first"), TERMS)
async def test_both_clients_take_a_terms(port: Port, terms: Any, _: Any, first: str) -> None:
    await two_notes(port.edge.world)
    async with port.client("bob") as client, client.watch(after=0, **terms) as deliveries:
        assert (await deliveries.__anext__()).memory.content == first

    def blocking() -> str:
        with BlockingClient(f"unix:{port.path}", agent="bob", connect_timeout_s=60.0) as client:
            return next(client.watch(after=0, **terms)).memory.content

    assert await trio.to_thread.run_sync(blocking) == first


@pytest.mark.slow
@pytest.mark.parametrize(("terms", "options", "first"), TERMS)
async def test_http_and_the_command_take_a_terms(
    served: Edge, terms: Any, options: Any, first: str
) -> None:
    await two_notes(served.world)
    found = await lines(served, 2, {}, agent_id="bob", after=0, **terms.get("filters", terms))
    assert json.loads(found[1])["memory"]["content"] == first
    asked = ["watch", "--url", served.url, "--agent", "bob", "--after", "0", "--count", "1"]
    runner = CliRunner(env=served.environment)
    result = await trio.to_thread.run_sync(runner.invoke, cli, [*asked, *options])
    assert result.output.strip().endswith(first), result.output


@pytest.mark.slow
async def test_every_interface_reports_a_gap(port: Port, caplog: pytest.LogCaptureFixture) -> None:
    world = port.edge.world
    _, (ada, _) = await sailors(world, "ada", "bob")
    for number in range(3):
        await share(world, ada, f"{SEA} {number}")
    await purge_deliveries(world)
    async with port.client("bob") as client, client.watch(after=1) as deliveries:
        assert deliveries.missed == 2
    assert "missed 2 deliveries" in caplog.text


@pytest.mark.slow
async def test_a_bad_subscription_gets_its_reason(port: Port) -> None:
    await two_notes(port.edge.world)
    for terms, error, text in (
        ({"about": []}, InvalidArgument, "at least one subject"),
        ({"about": " "}, Refused, "about must not be empty"),
        ({"about": ["a"] * 33}, Refused, "more than 32"),
        ({"about": "roses", "everything": True}, Refused, "cannot be combined"),
        ({"filters": {"agent": "nobody"}}, Refused, "agent not found"),
    ):
        async with port.client("bob") as client:
            with pytest.raises(error, match=text):
                async with client.watch(**terms):
                    pass


async def test_explain_names_the_interest_of_each_agent(edge: Edge) -> None:
    world = edge.world
    project, (ada, bob) = await sailors(world, "ada", "bob")
    await world.agent("cook", ReadPolicy.SHARED, description="soup", project_id=project)
    await world.agent("loner", project_id=project)
    await watch(world, bob, None, filters=URGENT)
    memory = await share(world, ada, SEA)
    report = (await edge.get(f"/api/memory/{memory.id.hex()}/deliveries")).json()
    assert [
        (one["agent"], one["verdict"], (one["interest"] or {}).get("source"))
        for one in report["agents"]
    ] == [
        ("bob", "delivered", "description"),
        ("bob", "filtered_out", "subscription"),
        ("cook", "below_threshold", "description"),
        ("loner", "cannot_read", None),
    ]
    assert report["agents"][0]["similarity"] >= report["agents"][0]["threshold"]
