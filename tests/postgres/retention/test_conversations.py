"""`retention.conversation_ttl` takes whole conversations, and they do not come back."""

from __future__ import annotations

from datetime import timedelta

import pytest

from mnemesh.adapters.openai_agents import PARTS_ROOT, ROOT
from tests.support.memory import START
from tests.support.retention import configure, live_texts, recover_all, sweep
from tests.support.sessions import append, call, said
from tests.support.tables import tables_with

pytestmark = pytest.mark.slow

GREETING = ("Hello again", "Welcome back")
LONG_AGO = (START - timedelta(days=100)).isoformat()
HISTORY = ("I was in hospital", "Which hospital?", "The hospital in Ely", "That hospital is good")


async def listed(edge, **query):
    sessions = (await edge.get("/api/sessions", params=query)).json()["sessions"]
    return {each["session"]: each["turn_count"] for each in sessions}


async def old_chat(edge, session="old", **owner):
    messages = [each | {"created_at": LONG_AGO} for each in said(*HISTORY)]
    await call(edge, "append", session=session, messages=messages, **owner)
    await call(edge, "end", session=session, summary="A stay in hospital", **owner)


async def test_old_turns_go_with_their_summary_and_session_and_can_be_recovered(edge):
    world = edge.world
    await old_chat(edge, "long")
    await append(edge, "long", "I like leeks", only_new=True)
    await edge.post("/api/memory/remember", {"content": "A note", "created_at": LONG_AGO})
    await old_chat(edge, user_id="odile")
    before = await live_texts(world)
    configure(world, conversation_ttl="90d")
    assert await sweep(world) == 10
    assert await live_texts(world) == {"I like leeks", "A note"}
    assert await listed(edge, user_id="odile") == {}
    assert await listed(edge, all_users=True) == {"long": 1}
    assert await recover_all(world) == (0, 10, 0)

    configure(world, conversation_ttl="1y")
    assert await recover_all(world) == (10, 0, 0)
    assert await live_texts(world) == before
    assert await listed(edge, all_users=True) == {"old": 4, "long": 5}

    configure(world, conversation_ttl="90d", batch_limit=2)
    await sweep(world)
    world.pass_time(days=31)
    await sweep(world)
    assert await tables_with(world, "hospital") == []
    assert await world.value("SELECT array_agg(key) FROM sessions") == ["long"]


async def test_a_rule_for_summaries_keeps_them_for_longer(edge):
    await old_chat(edge)
    configure(edge.world, conversation_ttl="90d", rules=[{"type": "summary", "ttl": "1y"}])
    await sweep(edge.world)
    assert await live_texts(edge.world) == {"A stay in hospital"}


async def test_a_summary_stays_as_long_as_a_rule_keeps_its_turns(edge):
    await append(edge, "case", *HISTORY, tags=["legal"])
    await call(edge, "end", session="case", summary="A stay in hospital")
    configure(edge.world, conversation_ttl="90d", rules=[{"tags": "legal", "ttl": "1y"}])
    for days, deleted in ((100, 0), (300, 5)):
        edge.world.pass_time(days=days)
        assert await sweep(edge.world) == deleted


async def expired_chat(edge, is_purged):
    await append(edge, "chat", *HISTORY)
    await call(edge, "end", session="chat")
    configure(edge.world, conversation_ttl="90d")
    for days in (91, 31 * is_purged):
        edge.world.pass_time(days=days)
        await sweep(edge.world)


@pytest.mark.parametrize("is_purged", [False, True])
@pytest.mark.parametrize(
    ("resent", "new"),
    [(HISTORY, ()), (HISTORY, GREETING), (HISTORY[2:], GREETING), (HISTORY[:2], GREETING)],
)
async def test_a_resent_history_brings_nothing_back(edge, is_purged, resent, new):
    await expired_chat(edge, is_purged)
    for _ in range(2):
        await edge.post(
            "/api/sessions/append", {"session": "chat", "messages": said(*resent, *new)}
        )
        assert await live_texts(edge.world) == set(new)


@pytest.mark.parametrize("is_purged", [False, True])
@pytest.mark.parametrize("exchange", [HISTORY[2:], HISTORY[:2]])
async def test_a_single_exchange_that_repeats_an_expired_one_is_new(edge, is_purged, exchange):
    await expired_chat(edge, is_purged)
    await append(edge, "chat", *exchange)
    assert await live_texts(edge.world) == set(exchange)


async def put_item(edge, root, text):
    item = {"namespace": [root, "s1"], "key": "k", "value": {"text": text}}
    answer = await edge.post("/api/items/put", {"items": [item]})
    assert answer.is_success, answer.text


async def test_the_items_of_an_openai_session_are_a_conversation(edge):
    for root in (ROOT, PARTS_ROOT, "settings"):
        await put_item(edge, root, root)
    configure(edge.world, conversation_ttl="90d")
    edge.world.pass_time(days=91)
    assert await sweep(edge.world) == 2
    (left,) = await live_texts(edge.world)
    assert "settings" in left


async def test_an_item_is_kept_from_its_last_put(edge):
    world = edge.world
    configure(world, rules=[{"source_type": "store-item", "ttl": "7d"}])
    for text in ("first", "second"):
        await put_item(edge, "settings", text)
        world.pass_time(days=6)
        assert await sweep(world) == 0
    world.pass_time(days=2)
    assert await sweep(world) == 1
    assert await recover_all(world) == (0, 1, 0)
    configure(world, rules=[{"source_type": "store-item", "ttl": "9d"}])
    assert await recover_all(world) == (1, 0, 0)
