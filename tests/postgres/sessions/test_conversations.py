"""Contexts and profiles for conversations as people type them."""

from __future__ import annotations

import pytest

from node.upgrade import statement_scan
from tests.support.contexts import DAYS, pad, profile, say, sections, text
from tests.support.memory_calls import post
from tests.support.services import Edge, edge, upgrade_context
from tests.support.sessions import append

__all__ = ["edge"]

pytestmark = pytest.mark.postgres


async def test_a_short_history_goes_in_whole(edge: Edge) -> None:
    histories = [
        (
            "where do you send my post?",
            ("the line is dead", "What is the address of the line?", "9 Kiln Row, Hull", "Thanks."),
            ("picked up the keys to 4 Fen Walk on friday. how do i get online", "Plug it in."),
        ),
        ("Who gets the invoice?", ("I'm not the one for billing, that is Solveig.", "I see.")),
        ("What do I weigh?", ("The scales said 91 kilos.", "Thanks."), ("84!", "Real progress.")),
        ("что заказать на десерт?", ("у меня аллергия на мёд", "Учту это.")),
    ]
    for number, (prompt, *sessions) in enumerate(histories):
        for day, turns in zip(DAYS, sessions, strict=False):
            await say(edge, day, *turns, user_id=f"u{number}")
        await append(edge, "today", "hi", "Hello!", user_id=f"u{number}")
        found = await text(edge, prompt, user_id=f"u{number}")
        assert all(f"- user: {said}\n" in found for each in sessions for said in each[::2]), found


@pytest.mark.parametrize("user", ["ann", None])
@pytest.mark.parametrize("is_cold", [False, True])
@pytest.mark.slow
async def test_short_facts_survive_a_long_history(edge: Edge, user, is_cold) -> None:
    await say(edge, DAYS[0], "hello", "Any allergies?", "Yes, prawns.", "Noted.", user_id=user)
    await say(edge, DAYS[1], "the boiler is a Vaillant from 2009", "Thanks.", user_id=user)
    await pad(edge, "long", user_id=user)
    if is_cold:
        residency = edge.services.index.residency
        assert residency.evict([each.id for each in residency.graph.residents()]) > 80
    found = await post(edge, "context", query="Is risotto a good idea?", user_id=user)
    assert "- assistant: Any allergies?\n- user: Yes, prawns.\n" in found["text"]
    assert "Vaillant" in found["text"]
    assert 900 < found["tokens"] <= 1_000


async def test_a_question_about_the_last_conversation_has_room_for_a_long_answer(
    edge: Edge,
) -> None:
    answer = " ".join(f"Step {n}: fold the sourdough and let it rest." for n in range(34))
    await say(edge, DAYS[0], "how do I make sourdough?", answer)
    await pad(edge, "long")
    found = await text(edge, "In our previous conversation, you said how to fold the sourdough")
    assert answer in found, found
    assert "Here is example 39." in found


async def test_the_best_entries_come_with_a_later_long_message_on_their_subject(edge: Edge) -> None:
    news = (
        "sorry for the silence, it has been one of those months, the car failed its inspection and "
        "my sister came to stay with both of her dogs. oh and the school moved the chemistry exam, "
        "it is on the 19th of june now, which is a relief. anyway could we pick up where we "
        "stopped, i have forgotten nearly everything and feel rather bad about it"
    )
    await say(edge, DAYS[0], "my chemistry exam is on the 2nd of june", "Good luck.")
    await say(edge, DAYS[1], news, "Of course.")
    await pad(edge, "long")
    for budget in (120, 250, 1_000):
        found = await text(edge, "when is my chemistry exam?", max_tokens=budget)
        assert "2nd of june" not in found or "19th of june" in found
    assert "19th of june" in found


@pytest.mark.slow
async def test_an_old_fact_does_not_stand_alone(edge: Edge) -> None:
    changes = [
        ("My address is Lindenweg 14.", "btw we moved to Rostock", "Is Lindenweg my address?"),
        ("I bank with Nordsee.", "I have moved my account to Talbank.", "Do I bank with Nordsee?"),
        ("ich bin vegetarierin", "ich esse jetzt wieder fisch", "ein vegetarisches Rezept?"),
        ("The meeting with Jon is on Monday.", "The meeting with Jon is on Friday.", "Monday?"),
    ]
    for day, said in zip(DAYS[:2], zip(*changes, strict=True), strict=False):
        await say(edge, day, *(turn for each in said for turn in (each, "Noted.")))
    await pad(edge, "long")
    for old, new, question in changes:
        for budget in (300, 1_000):
            assert new in (await text(edge, question, max_tokens=budget)).partition(old)[2]


async def test_an_answer_is_in_the_profile_with_its_question(edge: Edge) -> None:
    exchanges = [
        ("Do you have any allergies?", "latex"),
        ("Are you on any medication?", "Lithium, 400 a day. And something for my thyroid."),
        ("Are you vegan?", "yes"),
        ("What should I call you?", "Wiebke"),
        ("Anything else?", "ah yes, no wheat for the little one, she is coeliac"),
        ("Hast du Allergien? Sag gern Bescheid.", "Ja, Sellerie."),
        ("有什么忌口吗？", "不吃香菜"),
    ]
    for number, (question, answer) in enumerate(exchanges):
        user = {"user_id": f"u{number}"}
        await append(edge, "s", "hello", question, **user)
        await append(edge, "s", answer, "Noted.", **user)
        found = (await edge.get("/api/profile", params=user)).json()
        assert f"- assistant: {question}\n- user: {answer}\n" in found["text"]
        (entry,) = found["entries"]
        assert entry["content"].startswith(question[:6])
        assert entry["content"].endswith(answer)


async def test_small_talk_is_no_answer(edge: Edge) -> None:
    await say(edge, DAYS[0], "hi", "How can I help?", "the parcel is late", "Shall I check?", "ok")
    assert await profile(edge) == []


async def test_a_vital_answer_outlasts_the_newest_memories(edge: Edge, monkeypatch) -> None:
    monkeypatch.setattr("node.contexts.history.rows.MAX_NEWEST", 5)
    monkeypatch.setattr("node.contexts.history.rows.MAX_NEAREST", 5)
    await say(edge, DAYS[0], "hello", "Any allergies?", "Yes, prawns.", "Noted.")
    await pad(edge, "long")
    await edge.world.change("UPDATE memories SET standing = NULL")  # as 0.4 stored them
    await statement_scan.scan(upgrade_context(edge.services))
    residency = edge.services.index.residency
    for place in ("resident", "question cold", "cold", "only in rows"):
        assert await profile(edge) == ["Any allergies? → Yes, prawns."], place
        assert "Yes, prawns." in await text(edge, "Explain the tax brackets"), place
        leaving = [*residency.graph.residents()]
        if place == "resident":
            leaving = [each for each in leaving if each.content == "Any allergies?"]
        residency.evict([each.id for each in leaving])
        if place == "cold":
            edge.services.index.cold.report_damage(OSError())


async def test_a_statement_keeps_the_words_that_deny_it(edge: Edge) -> None:
    before = "We talked about all sorts of things at the table that evening. " * 4
    framed = [
        ("I'm allergic to Mondays, can a doctor help? Ha ha.", "Ha ha"),
        ("I'm diabetic. Only joking, I just like the biscuits.", "joking"),
        ("I'm vegetarian. At least I was until the spring.", "until"),
        ("My aunt sent me this. I'm pregnant! What do I say?", "aunt"),
        (f"{before}Then Tom stood up. I'm allergic to cats. That was his toast. {before}", "toast"),
    ]
    for number, (said, frame) in enumerate(framed):
        await say(edge, DAYS[0], said, "I see.", user_id=f"u{number}")
        (entry,) = await profile(edge, user_id=f"u{number}")
        assert frame in entry
    assert entry == "… Then Tom stood up. I'm allergic to cats. That was his toast. …"


@pytest.mark.parametrize("prompt", ["ok go ahead", "which one do you recommend?", "ja bitte"])
@pytest.mark.slow
async def test_a_follow_up_is_searched_with_the_last_turns(edge: Edge, prompt: str) -> None:
    answer = "The office printer, a Kyocera P2040, takes the toner cartridge with the code TK-1160."
    await say(edge, DAYS[0], "what fits this machine", answer)
    await pad(edge, "long")
    note = "Printer toner is ordered from Papyrus Ltd."
    await post(edge, "memory/remember", content=note, general=True)
    await append(edge, "today", "hi", "Hello!", user_id="ann")
    assert "Papyrus" not in await text(edge, prompt, max_tokens=300)
    await append(edge, "today", "the printer is empty", "Shall I order toner?", user_id="ann")
    found = await text(edge, prompt, max_tokens=300)
    assert ("TK-1160" in found, "Papyrus" in found) == (True, True), found


async def test_a_coding_assistant_gets_only_what_is_relevant(edge: Edge) -> None:
    await say(edge, DAYS[0], "The queue runs on SQLite", "Yes.", metadata={"repository": "shop"})
    for where in ({"repository": "shop"}, {"folder": "/srv/shop"}):
        assert await sections(edge, "Paint a sunset", user_id="ann", **where) == {}
        assert await sections(edge, "Where does the queue run?", user_id="ann", **where)


async def test_a_question_from_another_repository_stays_there(edge: Edge) -> None:
    asked = "Is anyone at Norvik colour-blind?"
    await say(edge, DAYS[0], "hi", asked, "I'm colour-blind.", metadata={"repository": "bank"})
    found = await text(edge, "Pick colours for the chart", repository="shop")
    assert ("I'm colour-blind." in found, "Norvik" in found) == (True, False)


async def test_forgetting_the_exchange_of_an_entry_removes_the_reply(edge: Edge) -> None:
    said = ("I'm pregnant, which cheese is safe?", "As you are pregnant, choose hard cheese.")
    await say(edge, DAYS[0], *said, "and which wine goes with it", "None, I am afraid.")
    (entry,) = (await edge.get("/api/profile", params={"user_id": "ann"})).json()["entries"]
    assert [each["content"] for each in entry["exchange"]] == [*said]
    await post(edge, "memory/forget", ids=[x["id"] for x in entry["exchange"]], user_id="ann")
    found = await text(edge, "Recommend a cheese")
    assert ("pregnant" in found, "wine" in found) == (False, True)


async def test_a_context_states_the_callers_date(edge: Edge) -> None:
    await say(edge, DAYS[0], "I have a cold today")
    assert f"Today is {edge.world.now[0].date()} (UTC)." in await text(edge, "Shall I go swimming?")
    assert "Today is 2031-05-07." in await text(edge, "Swim?", now="2031-05-07T00:30:00+09:00")
