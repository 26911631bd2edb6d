"""A context over a team's documents, records and notes."""

from __future__ import annotations

import random
from functools import partial

import pytest

from storage.model import ReadPolicy
from tests.support.contexts import move_to, pad
from tests.support.file_histories import store_history
from tests.support.memory_calls import post
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

READERS = {
    "importer": {"agent_id": "librarian"},
    "colleague": {"agent_id": "triage"},
    "user": {"agent_id": "triage", "user_id": "ann"},
    "assistant": {"agent_id": "triage", "repository": "shop"},
}
PORTS = {
    "2020-01-01": {"Port": "Quillon listens on port 7001.", "Logs": "Logs are kept for a week."},
    "2023-01-01": {"Port": "Quillon listens on port 9000.", "Logs": "Logs are kept for a week."},
}
PARTS = ("valve", "gasket", "bearing", "nozzle", "filter", "impeller", "coupling", "seal")
VERBS = ("Rename", "Simplify", "Document", "Test", "Move", "Inline", "Split", "Tidy")


@pytest.fixture
async def team(edge: Edge) -> Edge:
    project = await edge.world.project("team")
    for name in ("librarian", "triage", "oncall"):
        await edge.world.agent(name, ReadPolicy.SHARED, project_id=project)
    return edge


async def store(edge, agent, *memories):
    given = [{"visibility": "global"} | each for each in memories]
    await post(edge, "memory/remember/batch", agent_id=agent, memories=given, general=True)


async def commits(edge, subject, verbs=VERBS):
    texts = [f"{verb} the {subject} of the {part}" for verb in verbs for part in PARTS]
    fields = {"type": "commit", "who": "Ann", "created_at": "2024-01-01"}
    records = ({"content": text, "source_id": text} | fields for text in texts)
    await store(edge, "librarian", *records)


async def context(edge, query, reader="colleague", **body):
    return await post(edge, "context", query=query, **READERS[reader] | body)


@pytest.mark.parametrize("tier", ["resident", "cold"])
@pytest.mark.parametrize("reader", READERS)
async def test_a_passage_stands_under_its_file_and_heading(team, reader, tier):
    others = [f"- The {each} screen now remembers its column widths and order." for each in PARTS]
    fix = "- Fixed a crash when a barcode scanner is unplugged."
    release = "\n".join([*others, fix, *(each.replace("screen", "report") for each in others)])
    await store_history(team, "CHANGES.md@k3j5x2", {"2024-05-01": {"4.17.2": release}}, "librarian")
    await move_to(team, tier)
    for budget in (250, 300):
        asked = "Which release fixed the crash with an unplugged barcode scanner?"
        text = (await context(team, asked, reader, max_tokens=budget))["text"]
        assert text.index("From CHANGES.md") < text.index("2024-05-01 4.17.2") < text.index(fix)
        assert others[0] not in text


@pytest.mark.parametrize("tier", ["resident", "cold"])
@pytest.mark.parametrize("reader", READERS)
async def test_an_earlier_wording_comes_only_for_the_past_and_says_so(team, reader, tier):
    await store_history(team, "quillon.md@k3j5x2", PORTS, "librarian")
    await move_to(team, tier)
    present = await context(team, "Which port does Quillon listen on?", reader)
    assert "9000" in present["text"]
    assert "7001" not in present["text"]

    past = await context(team, "Which port did Quillon listen on in 2021?", reader, explain=True)
    assert "- 2020-01-01 [held until 2023-01-01] Port\n  Quillon listens on port 7" in past["text"]
    assert "- 2023-01-01 Port\n  Quillon listens on port 9000." in past["text"]
    (old,) = (each for each in past["parts"] if "held_until" in each)
    assert (old["held_until"][:10], old["reason"]) == ("2023-01-01", "earlier_wording")


async def test_a_passage_that_still_stands_is_not_shown_as_an_earlier_one(team):
    kept = "Quillon listens on port 7001, which the proxy forwards. " * 6
    history = {
        "2020-01-01": {"Port": f"{kept}\n\n{'Ask Bo about the printer on floor two. ' * 9}"},
        "2023-01-01": {"Port": f"{kept}\n\n{'Ask Cy about the printer on floor two. ' * 9}"},
    }
    await store_history(team, "quillon.md@k3j5x2", history, "librarian")
    parts = (await context(team, "Which port did Quillon listen on in 2021?"))["parts"]
    assert ["held_until" in each for each in parts if "7001" in each["content"]] == [False]


async def test_a_replaced_note_with_a_secret_stays_out(team):
    note = {"agent_id": "oncall", "visibility": "global", "scrub": False}
    old = await post(team, "memory/remember", content="The staging password is hunter2x9", **note)
    new = "The staging password is in the vault."
    await post(team, "memory/remember", content=new, replaces=[old["id"]], **note)
    found = await context(team, "What was the staging password before?", explain=True)
    assert new in found["text"]
    assert "hunter2x9" not in str(found)


async def test_notes_do_not_drown_among_records(team):
    await commits(team, "pool timeout", VERBS[:5])
    note = "After a night of alarms we agreed to leave the pool timeout at five seconds for good."
    await store(team, "oncall", {"content": note})
    asked = "What about the pool timeout?"
    found = await context(team, asked, max_tokens=500, sections=["memories"])
    assert note in found["text"]
    assert "From commit records (agent librarian):\n- 2024-01-01 Ann: " in found["text"]
    hits = (await post(team, "memory/recall", query=asked, agent_id="triage"))["results"]
    assert note in [each["content"] for each in hits]


async def test_a_question_finds_notes_by_their_type(team):
    await commits(team, "list of decisions")
    decided = ["Retries use exponential backoff.", "Images are stored as WebP."]
    notes = [{"content": each, "type": "decision"} for each in decided]
    await store(team, "oncall", *notes, {"content": "The pager works.", "type": "status"})
    text = (await context(team, "List all our decisions", sections=["memories"]))["text"]
    assert [f"[decision] agent oncall: {each}" in text for each in decided] == [True, True]
    assert "pager" not in text


async def test_a_good_note_brings_its_thread(team):
    thread = [
        "The gateway throws PoolTimeout under load, filed as INC-41.",
        "INC-41: raising the connection limit changed nothing.",
        "INC-41 went away with the shielded close.",
    ]
    others = [f"The {each} of the lift was replaced on floor {n}." for n, each in enumerate(PARTS)]
    await store(team, "oncall", *({"content": each} for each in (*thread, *others)))
    asked = "The gateway throws PoolTimeout again. What have we tried?"
    found = await context(team, asked, sections=["memories"], explain=True)
    reasons = {each["content"]: each["reason"] for each in found["parts"]}
    assert reasons.keys() == {*thread}
    assert (reasons[thread[0]], reasons[thread[2]]) == ("match", "thread")


async def test_tickets_are_no_history_of_the_agent_that_has_filed_them(team):
    causes = [f"Pump alarm E77 can come from a worn {each}, so replace that." for each in PARTS]
    await store(team, "librarian", *({"content": each} for each in causes))
    posts = (
        {"content": f"The {thing} is broken, says {who}.", "who": who, "sequence": thing}
        | {"position": position, "type": "issue"}
        for thing in ("printer", "badge", "lift", "canteen", "wifi")
        for position, who in enumerate(("ada", "bo", "cy"))
    )
    await store(team, "triage", *posts)
    for agent in ("triage", "oncall"):
        found = await context(team, "What can cause pump alarm E77?", agent_id=agent)
        assert {each["content"] for each in found["parts"]} == {*causes}


async def test_a_users_history_keeps_its_share_beside_clear_matches(team):
    await commits(team, "pool timeout")
    await pad(team, "2026-03-01", agent_id="triage")
    parts = (await context(team, "What about the pool timeout?", "user"))["parts"]
    of_records = sum(len(each["content"]) for each in parts if "pool" in each["content"])
    assert 0.25 < of_records / sum(len(each["content"]) for each in parts) < 0.6


async def test_a_context_says_how_much_more_there_is_and_why(team):
    await commits(team, "pool timeout")
    ask = partial(context, team, "What about the pool timeout?")
    found = await ask(max_tokens=500, explain=True)
    assert found["tokens"] <= 500
    assert found["text"].splitlines()[-2].startswith(f"At least {found['omitted']} more did not")
    assert [each["reason"] for each in found["left_out"]] == ["no_room"] * 10
    assert not {each["id"] for each in found["left_out"]} & {each["id"] for each in found["parts"]}

    best = found["parts"][0]
    again = await ask(max_tokens=500, exclude=[best["key"]], explain=True)
    assert (again["left_out"][0]["id"], again["left_out"][0]["reason"]) == (best["id"], "excluded")

    whole = await ask(max_tokens=2_000)
    assert (len(whole["parts"]), whole["omitted"]) == (len(VERBS) * len(PARTS), 0)
    assert "did not fit" not in whole["text"]
    assert "left_out" not in whole


async def test_a_secret_comes_only_for_a_prompt_that_asks_for_it(team):
    notes = (
        "Booked Hotel Zuiderzee in Rotterdam for the offsite on 3 March",
        "Paid Zuiderzee with the company Visa 4111 1111 1111 1111, CVV 737",
        *(f"The {each} of the lift was replaced." for each in PARTS),
    )
    await store(team, "oncall", *({"content": each} for each in notes))
    for budget in (95, 1_000):
        found = await context(
            team, "Where is the offsite?", "user", max_tokens=budget, explain=True
        )
        assert "4111" not in str(found)
    assert notes[0] in found["text"]
    assert "4111" in (await context(team, "Which Visa paid Zuiderzee?", "user"))["text"]


@pytest.mark.parametrize("reader", READERS)
async def test_a_replaced_note_comes_only_with_what_stands_in_its_place(team, reader):
    ids = []
    for day, text in (
        ("2024-03-01", "The office is in Lisbon."),
        ("2025-06-01", "The company has moved to Oslo."),
        ("2026-01-01", "Everybody sits in Bergen."),
    ):
        note = {"agent_id": "oncall", "visibility": "global", "created_at": day}
        ids = [(await post(team, "memory/remember", content=text, replaces=ids, **note))["id"]]
    asked = "Where was the office in 2024?"
    text = (await context(team, asked, reader, sections=["memories"]))["text"]
    assert "] agent oncall: The office is in Lisbon." in text
    assert "Bergen" in text

    await post(team, "memory/modify", id=ids[0], agent_id="oncall", visibility="private")
    assert "Bergen" not in (await context(team, asked, reader))["text"]


async def test_a_removed_section_is_found_for_a_question_about_the_past(team):
    history = {"2020-01-01": {"Backups": "Backups run nightly to Falkenstein."}, "2023-01-01": {}}
    await store_history(team, "ops.md@k3j5x2", history, "librarian")
    text = (await context(team, "Where did the nightly backups go?", "user"))["text"]
    assert "[held until 2023-01-01] Backups" in text


async def test_a_type_alone_finds_notes_and_records(team):
    await store(team, "oncall", {"content": "No deploys on Fridays.", "type": "decision"})
    ticket = {"content": "The lift sticks.", "type": "ticket", "source_id": "7"}
    await store(team, "librarian", ticket)
    for asked, expected in (
        ("our decisions", "No deploys on Fridays."),
        ("tickets", "The lift sticks."),
    ):
        parts = (await context(team, f"List all {asked}", "user"))["parts"]
        assert [each["content"] for each in parts] == [expected]


async def test_an_agents_own_long_reports_leave_room_for_a_colleagues_finding(team):
    finding = "Among our suppliers, Aldermill raises its prices in March, which adds risks"
    await store(team, "oncall", {"content": finding})
    task = "Write the purchasing report of week {}. Cover suppliers, prices and risks."
    for week in range(8):
        lines = [
            f"The price of a {each} rose by {week + at} cents." for at, each in enumerate(PARTS)
        ]
        said = [("user", task.format(week)), ("assistant", "\n".join(lines * 2))]
        messages = [{"role": role, "content": text} for role, text in said]
        await post(team, "sessions/append", agent_id="triage", session=f"{week}", messages=messages)
    for budget in range(300, 700, 20):
        assert finding in (await context(team, task.format(9), max_tokens=budget))["text"], budget


@pytest.mark.parametrize("finder", ["oncall", "triage"])
async def test_reports_that_are_stored_as_notes_leave_room_for_a_finding(team, finder):
    finding = "The flour supplier Aldermill raises its prices by nine percent in March"
    await store(team, finder, {"content": finding})
    task = "Write the bakery's purchasing report of week {}. Cover suppliers, prices and risks."
    goods = ["butter", "yeast", "sugar", "eggs", "milk", "salt", "cocoa", "honey", "boxes"]
    trends = ["rose slightly", "fell a little", "did not move", "varied by region"]
    steps = ["ask for a second offer", "keep the order", "renegotiate", "watch the stock"]
    dice = random.Random(1)
    for week in range(5):
        lines = [
            f"The price of {dice.choice(goods)} {dice.choice(trends)}, we used "
            f"{dice.randint(10, 900)} kilos, and purchasing should {dice.choice(steps)}."
            for _ in range(50)
        ]
        await store(team, "triage", {"content": "\n".join([task.format(week), *lines])})
    for budget in (500, 1_000, 2_000):
        text = (await context(team, task.format(9), max_tokens=budget))["text"]
        assert finding in text, budget
        assert "kilos" in text


def purchasing_report(dice, *inserted):
    goods = ["butter", "yeast", "sugar", "eggs", "milk", "salt", "cocoa", "honey", "flour"]
    steps = ["ask another supplier", "keep the order", "renegotiate the price", "watch the stock"]
    lines = [
        f"We used {dice.randint(10, 900)} kilos of {dice.choice(goods)}, and {dice.choice(steps)}."
        for _ in range(60)
    ]
    return "\n".join(["Purchasing report", *lines[:40], *inserted, *lines[40:]])


async def test_similar_reports_do_not_crowd_out_the_one_passage_that_matches(team):
    dice = random.Random(2)
    answer = "The cold room's compressor is leased from Polarkälte until June."
    reports = [purchasing_report(dice, answer), *(purchasing_report(dice) for _ in range(12))]
    await store(team, "triage", *({"content": each} for each in reports))
    for budget in (300, 1_000):
        found = await context(team, "Who leases us the compressor?", max_tokens=budget)
        assert answer in found["text"], budget


async def test_a_colleagues_finding_is_read_although_many_own_notes_match_better(team):
    finding = "Aldermill has closed its mill and sells no more flour"
    await store(team, "oncall", {"content": finding})
    task = "Write a purchasing report on the flour supplier Aldermill, its price and its stock"
    dice = random.Random(3)
    notes = [f"Run {n}: {task}. It has {dice.randint(10, 900)} sacks." for n in range(60)]
    await store(team, "triage", *({"content": each} for each in notes))
    assert finding in (await context(team, task))["text"]


async def test_weak_matches_take_half_of_the_budget_at_most(team):
    dice = random.Random(4)
    for agent in ("oncall", "triage"):
        reports = [purchasing_report(dice) for _ in range(3)]
        notes = [*reports, *reports[0].splitlines()]
        await store(team, agent, *({"content": each} for each in notes))

    async def matching_characters(query):
        parts = (await context(team, query, explain=True))["parts"]
        return sum(len(x["content"]) for x in parts if x["reason"] in ("match", "thread"))

    weak = await matching_characters("How many grams of cheese go into a fondue?")
    clear = await matching_characters("How many kilos of honey did we use?")
    assert 0 < weak < 0.6 * clear
