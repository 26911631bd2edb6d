"""The model reads conversations: with earlier turns, in few requests, and again after a forget."""

from __future__ import annotations

import pytest

from erasure import driver
from node.memory.agent_removal import remove_agent
from storage.model import ReadPolicy
from tests.support.chat_server import ChatServer, Choice, chat
from tests.support.memory_calls import post
from tests.support.model_claims import (
    current_claims,
    fact,
    proposals,
    store,
    tell,
    tick,
    turn_on,
)
from tests.support.services import Edge, edge
from tests.support.sessions import append, call

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.slow

CAVEAT = "We have no real file, so I will use a simulated dataset."
RESULT = "The lowest price in Queen Anne is 800000"
PRICE = fact(RESULT, "price", f"{RESULT} in a simulated dataset.", entity="Queen Anne")


async def say(edge, *texts, session="chat"):
    return (await append(edge, session, *texts, user_id="ann", only_new=True))["ids"]


async def wait(edge, seconds):
    for _ in range(seconds // 10):
        await tick(edge, 10)


async def test_a_request_has_the_turns_before_the_new_ones(edge: Edge, chat: ChatServer):
    await turn_on(edge, chat, profiles=True)
    first, _ = await say(edge, "I saw a bonsai tree at the market.", "That sounds lovely.")
    await tick(edge)
    await say(edge, "I bought it.", "Water it well.")
    seen = fact("I saw a bonsai tree", "sight", "The user saw a bonsai tree.")
    chat.script.append(
        {"claims": [seen, fact("I bought it", "plant", "The user bought a bonsai.")]}
    )
    await tick(edge, 3_000)
    assert [x[4:].startswith("(context)") for x in chat.prompts[-1].split("\n")] == [1, 1, 0, 0]
    assert await current_claims(edge) == ["The user bought a bonsai."]
    await post(edge, "memory/forget", id=first, user_id="ann")
    assert await current_claims(edge) == []


@pytest.mark.parametrize("pace_s", [10, 40, 120, 240])
@pytest.mark.parametrize("reply_chars", [40, 1_500])
async def test_ten_exchanges_take_at_most_three_calls(edge, chat, pace_s, reply_chars):
    await turn_on(edge, chat, profiles=True)
    for number in range(10):
        await say(edge, f"My topic is number {number}.", ("Some advice. " * 200)[:reply_chars])
        await wait(edge, pace_s)
    await call(edge, "end", session="chat", user_id="ann")
    chat.script += [
        {"sentences": [{"quote": "My topic is", "sentence": "A topic."}], "claims": []}
    ] * 3
    await tick(edge, 5)
    assert len(chat.requests) <= 3
    read = [x for each in chat.prompts[:-1] for x in each.split("\n") if "(context)" not in x]
    assert len(read) == 20


async def test_a_pause_or_the_end_starts_a_request(edge, chat):
    await turn_on(edge, chat, profiles=True)
    await say(edge, "I keep bees.", "How nice for the garden.")
    await wait(edge, 50)
    assert chat.requests == []
    await wait(edge, 20)
    assert len(chat.requests) == 1
    await say(edge, "I also keep hens.", "Mind the fox.")
    await call(edge, "end", session="chat", user_id="ann", summary="Animals.")
    await tick(edge, 5)
    assert len(chat.requests) == 2


async def test_a_users_texts_are_read_in_their_order_and_hold_up_nobody_else(edge, chat):
    await turn_on(edge, chat, profiles=True)
    await store(edge, "First note.", user_id="ann")
    edge.world.pass_time(seconds=1)
    await say(edge, "Second, a turn.")
    edge.world.pass_time(seconds=1)
    await store(edge, "Third note.", user_id="ann")
    await store(edge, "Bob's note.", user_id="bob")
    await wait(edge, 80)
    assert [each.rpartition(": ")[2] for each in chat.prompts] == [
        "First note.",
        "Bob's note.",
        "Second, a turn.",
        "Third note.",
    ]


async def test_pleasantries_cost_no_call_but_a_yes_does(edge, chat):
    await turn_on(edge, chat, profiles=True)
    await say(edge, "Hi!", "Hello! How can I help you?", "Thanks, bye!", "Good luck with the move!")
    await call(edge, "end", session="chat", user_id="ann")
    await tick(edge)
    assert chat.requests == []
    await say(edge, "Plan my week.", "Are you still a vegan?", session="other")
    await tick(edge)
    await say(edge, "Yes", "Great!", session="other")
    chat.script.append({"claims": [fact("still a vegan", "diet", "The user is a vegan.")]})
    await tick(edge, 3_000)
    assert await current_claims(edge) == ["The user is a vegan."]


async def test_a_short_finding_after_an_agents_ok_is_read(edge, chat):
    await turn_on(edge, chat, profiles=True)
    said = [{"role": "assistant", "content": x} for x in ("ok", "the cache breaks the build")]
    await call(edge, "append", session="run", messages=said, user_id="ann")
    await tick(edge)
    assert "the cache breaks the build" in chat.prompts[-1]


async def test_after_an_answer_that_was_too_long_fewer_turns_share_a_request(edge, chat):
    await turn_on(edge, chat, profiles=True)
    await say(edge, *(f"Fact number {number}." for number in range(20)))
    chat.script.append(Choice({"content": '{"claims": ['}, "length"))
    await tick(edge)
    await tick(edge)
    assert [each.count("\n") + 1 - each.count("(context)") for each in chat.prompts] == [
        20,
        *[5] * 4,
    ]


async def test_the_other_turns_are_read_again_after_a_forget(edge, chat):
    await turn_on(edge, chat, profiles=True)
    said = ["My marathon is in Leipzig.", "Good.", "I train for the marathon. I am vegan."]
    vegan = fact("I am vegan", "diet", "The user is vegan.")
    training = fact(
        "I train for the marathon", "sport", "The user trains for the Leipzig marathon."
    )
    first, *_ = await tell(edge, chat, said, training, vegan)
    await post(edge, "memory/forget", id=first, user_id="ann")
    assert await current_claims(edge) == [vegan["value"]]
    again = [training | {"value": "The user trains for a marathon."}, vegan | {"key": "food"}]
    chat.script.append({"claims": again})
    await tick(edge, 5)
    assert "Leipzig" not in chat.prompts[-1]
    assert await current_claims(edge) == [vegan["value"], "The user trains for a marathon."]


async def test_a_second_reading_does_not_bring_back_a_forgotten_claim(edge, chat):
    await turn_on(edge, chat, profiles=True)
    said = ["My marathon is in Leipzig.", "Good.", "I train for the marathon. I have gout."]
    training = fact(
        "I train for the marathon", "sport", "The user trains for the Leipzig marathon."
    )
    first, *_ = await tell(edge, chat, said, training, fact("I have gout", "illness", "gout"))
    (claim,) = (await edge.get("/api/memories?user_id=ann&type=semantic&limit=1")).json()[
        "memories"
    ]
    assert claim["content"] == "gout"
    for each in (claim["id"], first):
        await post(edge, "memory/forget", id=each, user_id="ann")
    await tick(edge)
    assert len(chat.requests) == 1


async def run(edge, chat, caveat=None, *, user=None, policy=ReadPolicy.SHARED, **settings):
    """The analyst warns, and the terminal reports a price. Returns the id of the warning."""
    project = await edge.world.project("team")
    for name in ("analyst", "terminal"):
        await edge.world.agent(name, policy, project_id=project)
    await turn_on(edge, chat, **{"apply": True, "private": True} | settings)
    ids = []
    for name, text, fields in (("analyst", CAVEAT, caveat or {}), ("terminal", RESULT, {})):
        edge.world.pass_time(seconds=1)
        turn = {
            "agent_id": name,
            "session": "run",
            "visibility": "global",
            "user_id": user,
        } | fields
        ids += (
            await call(edge, "append", messages=[{"role": "assistant", "content": text}], **turn)
        )["ids"]
    chat.script += [lambda: {"claims": [PRICE] if RESULT in chat.prompts[-1] else []}] * 2
    await tick(edge)
    chat.script.clear()
    return ids[0]


async def test_a_request_has_the_turns_of_colleagues(edge, chat):
    await run(edge, chat)
    assert chat.prompts[-1] == (
        f"[1] (context) 2026-08-01 Saturday assistant (analyst): {CAVEAT}\n"
        f"[2] 2026-08-01 Saturday assistant: {RESULT}"
    )


@pytest.mark.parametrize(
    "case",
    [
        {"caveat": {"visibility": "private"}},
        {"caveat": {"user_id": "bob"}},
        {"caveat": {"session": "other"}},
        {"policy": ReadPolicy.ISOLATED},
        {"agents": ["terminal"]},
    ],
)
async def test_a_colleagues_turn_that_is_barred_is_not_sent(edge, chat, case):
    await run(edge, chat, **case)
    assert RESULT in chat.prompts[-1]
    assert CAVEAT not in chat.prompts[-1]


async def traces(edge):
    tables = ("memories", "ontology_proposals", "memory_history", "entities")
    counts = [
        f"(SELECT count(*) FROM {each} t WHERE t::text LIKE '%simulated%')" for each in tables
    ]
    return await edge.world.value(f"SELECT {' + '.join(counts)}")


@pytest.mark.parametrize("is_applied", [True, False])
@pytest.mark.parametrize("way", ["forget", "agent", "user"])
async def test_a_fact_is_erased_with_a_colleagues_turn(edge, chat, way, is_applied):
    user = "ann" if way == "user" else None
    caveat = await run(edge, chat, user=user, apply=is_applied)
    asked = {"query": "simulated price", "agent_id": "terminal", "user_id": user}
    if not is_applied:
        assert (
            len(await proposals(edge, agent_id="terminal", **({"user_id": user} if user else {})))
            == 1
        )
    assert (PRICE["value"] in str(await post(edge, "memory/recall", **asked))) == is_applied
    if way == "forget":
        await post(edge, "memory/forget", id=caveat, agent_id="analyst")
    elif way == "agent":
        erased = await post(edge, "erasures", scope={"kind": "agent", "id": "analyst"})
        await driver.drive(edge.services.erasure, erased["erasure_id"])
    else:
        erased = await post(edge, "erasures/user", user_id="ann", agent_id="analyst", wait=False)
        await driver.drive(edge.services.erasure, erased["erasure_id"])
    assert await traces(edge) == 0
    assert [x["content"] for x in (await post(edge, "memory/recall", **asked))["results"]] == [
        RESULT
    ]
    if is_applied:
        await tick(edge)
        assert chat.prompts[-1].count("\n") == 0
        assert len(chat.requests) == 3


async def test_a_fact_becomes_private_when_the_colleague_is_removed(edge, chat):
    await run(edge, chat)
    context = edge.world.context
    await remove_agent(context, context.agents.resolve("analyst"), purge=False)
    assert (
        await edge.world.value("SELECT visibility FROM memories WHERE type = 'semantic'")
        == "private"
    )


async def test_a_fact_is_hidden_and_recovered_with_a_colleagues_turn(edge, chat):
    caveat = await run(edge, chat)
    for verb, count in (("delete", 0), ("recover", 1)):
        await post(edge, f"memory/{verb}", id=caveat, agent_id="analyst")
        assert (
            await edge.world.value("SELECT count(*) FROM claims WHERE status = 'active'") == count
        )
