"""When a thing was said is kept apart from when it holds. Today is Saturday, 2026-08-01."""

from __future__ import annotations

import re

import pytest

from tests.support.memory_calls import post
from tests.support.model_claims import (
    context_of,
    current_claims,
    fact,
    note,
    profile_of,
    profiling_chat,
    settle,
    tick,
)
from tests.support.services import edge
from tests.support.sessions import call

__all__ = ["edge", "profiling_chat"]

pytestmark = pytest.mark.slow

LEIPZIG = fact("I live in Leipzig", "city", "The user lives in Leipzig.")
PLAN = fact("We move to Berlin in October", "city", "The user moves to Berlin.", date="2026-10")


async def stored_claim(edge):
    (row,) = await edge.world.rows("SELECT content, created_at, holds_from FROM claims")
    return row["content"], f"{row['created_at']:%Y-%m-%d}", row["holds_from"]


@pytest.mark.parametrize(
    ("text", "value", "fields", "filed", "holds_from"),
    [
        ("On Monday I start at Lumo", "starts at Lumo", {"date": "2026-06-01"}, "", "2026-06-01"),
        ("I go to Lisbon in September", "goes to Lisbon", {"date": "2026-09-01"}, "", "2026-09"),
        ("I fell last Saturday", "fell last Saturday", {"date": "2026-05-23"}, "", "2026-05-23"),
        ("I fell last Saturday", "fell on 23 May 2026", {}, "", None),
        ("Kati comes at Christmas", "Kati comes on 2026-12-25", {"date": "2026-12-25"}, "", ...),
        ("I fell last Saturday", "fell on 2026-05-23", {"date": "2026-05-23"}, "2026-05-23", ...),
        ("Vegan for six years", "vegan for six years", {"date": "2020"}, "", ...),
        ("Vegan for six years", "vegan since 2020", {"date": "2020"}, "2020-01-01", ...),
        ("Ich fiel gestern", "Der Nutzer fiel", {"date": "2026-05-28"}, "2026-05-28", ...),
        (
            "Вчера я упал",
            "упал 28 мая 2026",
            {"date": "2026-05-28", "when": "Вчера"},
            "2026-05-28",
            ...,
        ),
        ("Вчера я упал", "вчера упал", {"date": "2026-05-28", "when": "Вчера"}, "", ...),
        ("Parto il 2 giugno e torno il 17", "torno il 17", {"date": "2026-06-17"}, "", ...),
        ("I fell yesterday", "fell", {"date": "2026-05-02"}, "", None),
        ("I fell badly", "fell", {"date": "2019-05-05"}, "", None),
        ("I fell yesterday", "fell", {"date": "2026-02-31"}, "", None),
    ],
)
async def test_a_claim_keeps_both_of_its_times(edge, chat, text, value, fields, filed, holds_from):
    await note(edge, chat, "2026-05-29", text, fact(text, "event", value, **fields))
    assert "2026-05-29 Friday The user:" in chat.prompts[-1]
    holds_from = fields["date"] if holds_from is ... else holds_from
    assert await stored_claim(edge) == (value, filed or "2026-05-29", holds_from)
    profile = await profile_of(edge)
    assert "\n2026-05-29:\n" in profile
    assert profile.count(holds_from or "no date") == (holds_from is not None)


async def test_a_wrong_date_in_a_statement_gives_way_to_the_quote(edge, chat):
    text = "I fell from a ladder yesterday"
    await note(
        edge, chat, "2026-05-29", text, fact(text, "fall", "fell from a ladder on 2026-05-05")
    )
    assert await stored_claim(edge) == (text, "2026-05-29", None)


async def plan_a_move(edge, chat):
    await note(edge, chat, "2026-01-12", LEIPZIG["quote"], LEIPZIG)
    return await note(edge, chat, "2026-07-01", PLAN["quote"], PLAN | {"replaces": "Leipzig"})


async def pass_the_date(edge):
    edge.world.pass_time(days=70)
    await settle(edge)


@pytest.mark.parametrize("is_restated", [False, True])
async def test_an_announced_change_comes_into_force_on_its_date(edge, chat, is_restated):
    plan = await plan_a_move(edge, chat)
    if is_restated:
        await note(edge, chat, "2026-07-15", "Well, I live in Leipzig", LEIPZIG)
    assert await current_claims(edge) == [LEIPZIG["value"], PLAN["value"]]
    assert "The user moves to Berlin. [from 2026-10]" in await profile_of(edge)
    assert "outdated" not in await context_of(edge, "Where do I live?")
    await pass_the_date(edge)
    assert await current_claims(edge) == [PLAN["value"]]
    assert "[outdated since 2026-10: city]" in await context_of(edge, "Where do I live?")
    assert "Leipzig" in await profile_of(edge, as_of="2026-09-15")
    await post(edge, "memory/delete", id=plan, user_id="ann")
    assert await current_claims(edge) == [LEIPZIG["value"]]


async def test_forgetting_a_plan_before_its_date_leaves_the_present_value(edge, chat):
    await post(edge, "memory/forget", id=await plan_a_move(edge, chat), user_id="ann")
    assert await current_claims(edge) == [LEIPZIG["value"]]


@pytest.mark.parametrize(
    ("text", "date"),
    [("The move to Berlin is off", ""), ("We move to Berlin in December", "2026-12")],
)
async def test_a_plan_that_is_called_off_or_postponed_ends_nothing(edge, chat, text, date):
    await plan_a_move(edge, chat)
    await note(
        edge, chat, "2026-07-15", text, fact(text, "city", text, date=date, replaces="Berlin")
    )
    await pass_the_date(edge)
    assert await current_claims(edge) == sorted([LEIPZIG["value"], text])
    if date:
        await pass_the_date(edge)
        assert await current_claims(edge) == [text]


async def test_a_plan_that_was_called_off_long_ago_has_ended_nothing(edge, chat):
    await note(edge, chat, "2026-01-12", LEIPZIG["quote"], LEIPZIG)
    plan = fact(
        "We move to Berlin on 1 May", "city", "The user moves to Berlin.", date="2026-05-01"
    )
    await note(edge, chat, "2026-02-01", plan["quote"], plan | {"replaces": "Leipzig"})
    text = "The move to Berlin is off"
    await note(edge, chat, "2026-03-01", text, fact(text, "city", text, replaces="Berlin"))
    assert await current_claims(edge) == [text, LEIPZIG["value"]]


@pytest.mark.parametrize(
    ("text", "date", "has_moved"),
    [
        ("We will move to Berlin later this year", "2026", False),
        ("Wir ziehen Ende Juli nach Berlin", "2026-07", False),
        ("We move to Berlin next year", "2027", False),
        ("We moved to Berlin this month", "2026-07", True),
    ],
)
async def test_a_plan_without_a_sure_start_ends_nothing(edge, chat, text, date, has_moved):
    await note(edge, chat, "2026-01-12", LEIPZIG["quote"], LEIPZIG)
    claim = fact(text, "city", text, date=date, replaces="Leipzig")
    await note(edge, chat, "2026-07-10", text, claim)
    edge.world.pass_time(days=200)
    await settle(edge)
    assert await current_claims(edge) == ([text] if has_moved else [LEIPZIG["value"], text])


async def test_the_old_value_outlasts_a_temporary_one(edge, chat):
    await note(edge, chat, "2026-01-12", LEIPZIG["quote"], LEIPZIG)
    text = "I am living in Lisbon until 30 June"
    await note(edge, chat, "2026-03-01", text, fact(text, "city", text, until="2026-06-30"))
    assert await current_claims(edge) == [LEIPZIG["value"]]


async def test_a_claim_without_its_graph_keeps_its_dates(edge, chat):
    """A peer and an import get only the memory."""
    await note(edge, chat, "2026-07-01", PLAN["quote"], PLAN)
    await edge.world.change("DELETE FROM entity_attributes")
    await edge.world.change("DELETE FROM derived_memories")
    assert "The user moves to Berlin. [from 2026-10]" in await context_of(edge, "Berlin")


async def test_what_is_over_does_not_replace_the_present(edge, chat):
    await note(edge, chat, "2026-01-12", LEIPZIG["quote"], LEIPZIG)
    text = "Until 2019 I lived in Rome"
    await note(edge, chat, "2026-07-15", text, fact(text, "city", "lived in Rome", until="2019"))
    assert await current_claims(edge) == [LEIPZIG["value"]]
    assert "outdated" not in await context_of(edge, "Did I live in Rome or in Leipzig?")


async def test_a_fact_with_an_end_runs_out(edge, chat):
    text = "I take antibiotics until Friday."
    claim = fact(text, "medication", "The user takes antibiotics.", until="2026-08-07")
    await note(edge, chat, "2026-07-31", text, claim)
    assert "The user takes antibiotics. [until 2026-08-07]" in await profile_of(edge)
    edge.world.pass_time(days=7)
    assert "antibiotics" not in await profile_of(edge)
    lines = (await context_of(edge, "Do I take antibiotics?")).split("\n")
    marks = [x.startswith("- [over since 2026-08-08") for x in lines if "antibiotics" in x]
    assert marks == [True, True]


async def test_a_backdated_claim_of_an_earlier_release_stands_under_its_own_day(edge, chat):
    text = "I fell from the ladder last Saturday, ouch"
    await note(edge, chat, "2026-05-29", text, fact(text, "fall", "The user fell last Saturday."))
    await edge.world.change("UPDATE memories SET created_at = '2026-05-23' WHERE type = 'semantic'")
    profile = await profile_of(edge)
    assert re.findall(r"^(\S+):$", profile, re.MULTILINE) == ["2026-05-29"]
    assert "- The user fell last Saturday. [from 2026-05-23]" in profile


async def test_a_summary_has_the_day_of_its_conversation(edge, chat):
    days = {"I twisted my knee last Tuesday.": "2026-04-11", "The knee is better.": "2026-04-18"}
    turns = [
        {"role": "user", "content": text, "created_at": f"{day}T10:00:00Z"}
        for text, day in days.items()
    ]
    await call(edge, "append", session="s", messages=turns, user_id="ann")
    await call(edge, "end", session="s", user_id="ann")
    sentences = [{"quote": text, "sentence": text.replace("my", "a")} for text in days]
    chat.script += [{"sentences": sentences, "claims": []}] * 2
    await tick(edge)
    summary = "2026-04-18:\n- 2026-04-11: I twisted a knee last Tuesday. The knee is better."
    assert summary in await context_of(edge, "", sections=["summary"])


async def test_a_payload_needs_a_real_date(edge):
    claim = {"entity": "Ada", "aspect": "a", "claim_key": "k", "value": "v", "holds_from": "May"}
    body = {"operation": "set_claim_value", "payload": claim}
    refused = await edge.post("/api/ontology/operations/apply", body)
    assert (refused.status_code, "payload.holds_from" in refused.text) == (400, True)
