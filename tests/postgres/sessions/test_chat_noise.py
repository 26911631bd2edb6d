"""A chat's context leaves out what recurs, what has lapsed, and what says nothing."""

from __future__ import annotations

from datetime import timedelta
from itertools import product

import pytest

from storage.rows.memory.standing import MOST_STATEMENTS
from storage.text.cues import Weight
from tests.support.contexts import DAYS, move_to, pad, profile, say, text
from tests.support.memory_calls import post
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

POLL = "Check the task list. Never repeat old tasks. If nothing needs attention, say so."
REPLIES = ("Nothing needs attention.", "All is quiet on the list.", "No task needs attention.")


async def talk(edge: Edge, session: str, exchanges, *, hours_apart: float = 1) -> None:
    """Store exchanges that end an hour ago."""
    messages = []
    for number, exchange in enumerate(exchanges):
        said = edge.world.now[0] - timedelta(hours=(len(exchanges) - number) * hours_apart)
        for role, content in zip(("user", "assistant"), exchange, strict=True):
            messages.append(
                {"role": role, "content": content.format(said), "created_at": f"{said}"}
            )
    await post(edge, "sessions/append", session=session, messages=messages, user_id="ann")


@pytest.mark.parametrize("ending", ["", " It is {:%A, %d %B %Y, %H:%M}.", " Run {:%j%H}."])
@pytest.mark.parametrize("tier", ["resident", "cold"])
@pytest.mark.slow
async def test_a_poll_counts_once(edge, ending, tier):
    await say(edge, DAYS[0], "I'm allergic to sesame.", "Noted.")
    await say(edge, DAYS[1], "The boiler needs attention, it rattles.", "I will remember that.")
    await talk(edge, "polls", [(POLL + ending, REPLIES[n % 3]) for n in range(200)])
    await move_to(edge, tier)
    assert [each[: len(POLL)] for each in await profile(edge)] == ["I'm allergic to sesame.", POLL]
    for prompt in ("Suggest a dinner", "What needs attention?"):
        found = await text(edge, prompt)
        assert ("sesame" in found, "boiler" in found, found.count(POLL)) == (True, True, 1)
        assert sum(map(found.count, REPLIES)) <= len(REPLIES)
        assert "[the last of 200 like it]" in found
    hits = await post(edge, "memory/recall", query="What needs attention?", user_id="ann")
    assert any("boiler" in each["content"] for each in hits["results"])


async def test_the_prompt_tells_recurring_messages_apart(edge):
    invoices = [(f"Invoice {1_000 + n} has been paid in full.", "Noted.") for n in range(30)]
    await talk(edge, "invoices", invoices, hours_apart=24)
    found = await text(edge, "Were invoices 1004 and 1011 paid?")
    assert [n for n in range(1_000, 1_030) if f"Invoice {n}" in found] == [1_004, 1_011, 1_029]
    hits = await post(edge, "memory/recall", query="Which invoices are paid?", user_id="ann")
    assert sum("Invoice" in each["content"] for each in hits["results"]) >= 9


async def test_the_one_reply_to_a_poll_that_reports_something_is_found(edge):
    replies = [REPLIES[0]] * 9 + ["Disk failure on db2, replace the drive."] + [REPLIES[0]] * 9
    await talk(edge, "polls", [(POLL, each) for each in replies])
    assert "Disk failure" in await text(edge, "Did anything go wrong with the hardware?")


async def test_a_few_values_of_one_fact_and_equal_answers_to_other_questions_all_stay(edge):
    await talk(edge, "rent", [(f"The rent is now {900 + n} euros.", "Noted.") for n in range(7)])
    foods = ("celery", "mustard", "lupin", "prawns", "sesame", "walnuts", "eggs", "milk", "soy")
    foods += ("wheat", "fish", "peanuts", "kiwi")
    turns = [
        each for food in foods for each in (f"Are you allergic to {food}?", "Yes, I am afraid so")
    ]
    await say(edge, DAYS[0], "hello", *turns)
    found = await text(edge, "What can I afford to eat?")
    assert all(each in found for each in (*foods, "900", "903", "906")), found


@pytest.mark.parametrize(
    ("said", "days"),
    [
        ("Just this once, answer in French.", 0.04),
        ("I don't eat sugar this week.", 6),
        ("I'm training for the triathlon on 28 June.", 115),
    ],
)
async def test_a_statement_that_limits_itself_lapses(edge, said, days):
    await say(edge, "2026-03-03", said, "Noted.")
    start = edge.world.now[0].replace(month=3, day=3, hour=10, minute=0)
    for share, expected in ((0.5, [said]), (2, [])):
        moment = start + timedelta(days=share * days)
        assert await profile(edge, now=moment.isoformat()) == expected


async def test_lapsed_instructions_neither_crowd_out_a_lasting_one_nor_fill_the_room(
    edge, monkeypatch
):
    monkeypatch.setitem(MOST_STATEMENTS, Weight.RULE, 2)
    await say(edge, DAYS[0], "Never suggest sesame.", "Noted.")
    for language in ("French", "Dutch", "Welsh"):
        await say(
            edge,
            f"2025-03-0{len(language)}",
            f"Just this once, answer in {language}.",
            only_new=True,
        )
    assert await profile(edge) == ["Never suggest sesame."]
    assert "once" not in await text(edge, "Suggest a dinner", session=None)


@pytest.mark.parametrize("tier", ["resident", "cold"])
@pytest.mark.slow
async def test_no_number_of_instructions_displaces_what_is_vital(edge, tier):
    await say(edge, DAYS[0], "I am allergic to walnuts.", "Noted.")
    await say(edge, DAYS[0], "A cake, please.", "Do you have any other allergies?", "Celery")
    await say(edge, DAYS[1], "I'm taking blood thinners.", "Noted.")
    await post(edge, "memory/remember", content="Her carer is Odile", pinned=True, user_id="ann")
    ways = [
        "bullet points",
        "grams",
        "short sentences",
        "plain English",
        "a table",
        "two examples",
        "emoji",
    ]
    sweets = [
        "desserts",
        "cakes",
        "tarts",
        "puddings",
        "sorbets",
        "biscuits",
        "pies",
        "trifles",
        "mousses",
        "buns",
    ]
    verbs = ["suggest", "describe", "list", "compare", "rank", "price"]
    rules = [f"Always use {a} when you {b} {c}." for a, b, c in product(ways, verbs, sweets)]
    rules += [f"I like gluten-free {a} with {b}." for a, b in product(sweets, ways)]
    await talk(edge, "rules", [(rule, "Understood.") for rule in rules])
    await move_to(edge, tier)
    shown = [await text(edge, "Suggest a dessert", max_tokens=400), str(await profile(edge))]
    for vital in ("walnuts", "Celery", "thinners", "Odile"):
        assert [vital in each for each in shown] == [True, True], vital


@pytest.mark.parametrize(
    ("said", "correction"),
    [
        ("I'm allergic to hazelnuts.", "Correction: it's walnuts I'm allergic to, not hazelnuts."),
        ("I'm allergic to hazelnuts.", "the test came back, it's walnuts, not hazelnuts"),
        ("I live in Leipzig.", "We moved from Leipzig to Hamburg."),
        ("I drive a diesel Golf.", "Actually the Golf is petrol."),
        ("Ich bin allergisch gegen Haselnüsse.", "Es sind Walnüsse, nicht Haselnüsse."),
    ],
)
@pytest.mark.slow
async def test_a_statement_never_comes_without_its_correction(edge, said, correction):
    await say(edge, DAYS[0], said, "Noted.")
    await say(edge, DAYS[1], correction, "Thanks.")
    await pad(edge, "long")
    assert await profile(edge) == [said, correction]
    shown = []
    for budget in (80, 100, 150, 300, 1_000):
        found = await text(edge, "Explain the tax brackets", max_tokens=budget)
        shown += [correction in found] if said in found else []
    assert shown
    assert all(shown)


@pytest.mark.parametrize("word", ["weiter", "好的", "да", "mach weiter", "続けてください"])
async def test_a_word_of_agreement_brings_back_nothing(edge, word):
    tale = [
        "Once there was a badger.",
        word,
        "The badger sailed.",
        word,
        f"{word}, a badger it is.",
    ]
    await say(edge, DAYS[0], "Write a tale", *tale[:3], *(tale[3:] if len(word) > 6 else ()))
    await say(edge, DAYS[1], "I'm allergic to sesame.", "Noted.")
    found = await text(edge, word, session=None)
    assert ("sesame" in found, "badger" in found) == (True, False)


@pytest.mark.parametrize(
    "turns",
    [
        ("Lisbon", "Stay at the Memmo."),
        ("hi", "Hello!", "Lisbon", "In Lisbon, stay at the Memmo."),
        ("I fly to Lisbon in May", "Nice.", "Lisbon", "Stay at the Memmo."),
        ("hi", "Hello!", "best hotel", "Stay at the Memmo."),
        ("hi", "Hello!", "东京酒店", "Stay at the Memmo."),
    ],
)
async def test_a_few_words_that_name_a_subject_still_find_it(edge, turns):
    await say(edge, DAYS[0], *turns)
    assert "Memmo" in await text(edge, turns[-2], session=None)


async def test_spare_room_stays_empty_rather_than_take_remarks(edge):
    remarks = ["That sounds delicious!", "continue the script", "Let me know how they work out"]
    await say(edge, DAYS[0], "the oven is a Neff", remarks[0], remarks[1], remarks[2], "Mum died")
    found = await text(edge, "How do I get to Lisbon?")
    assert ("Neff" in found, "Mum died" in found) == (True, True)
    assert not any(each in found for each in remarks), found
