"""Contexts of chats with long answers, choices, secrets and extracted claims."""

from __future__ import annotations

import pytest

from tests.support.chat_server import chat
from tests.support.contexts import DAYS, profile, say, text
from tests.support.memory_calls import post
from tests.support.model_claims import current_claims, fact, tell, turn_on
from tests.support.services import edge

__all__ = ["chat", "edge"]

pytestmark = pytest.mark.postgres

WEEKS = "\n".join(
    f"- Week {n}: water the beds, pull the weeds, turn the compost and check the netting."
    for n in range(1, 60)
)


async def chatter(edge, day=DAYS[1]):
    """Short turns that would fill several budgets."""
    things = ["scarf", "piano", "ladder", "canoe", "clock", "stool", "drill", "vase", "quilt"]
    turns = [
        each
        for thing in things
        for verb in ("value", "wrap", "insure")
        for each in (f"best way to {verb} a {thing}", f"To {verb} a {thing}, ask a dealer first.")
    ]
    await say(edge, day, *turns)


@pytest.mark.parametrize(
    ("buried", "prompt", "needed"),
    [
        ("## Quinces\nPick them in late October.", "when is the quince ready?", "late October"),
        ("Die Gebühr für die Parzelle beträgt 84 Euro.", "wie hoch war die Gebühr?", "84 Euro"),
        ("La pépinière ouvre le jeudi.", "pepiniere?", "jeudi"),
        ("温室的钥匙在门卫那里。", "温室钥匙在哪", "门卫"),
        (
            "and so on " * 70 + "the shed has a red door " + "and so on " * 70,
            "which shed",
            "red door",
        ),
    ],
    ids=["heading", "accents", "typed without accents", "unspaced", "dictated"],
)
async def test_a_passage_of_a_long_answer_is_quoted(edge, buried, prompt, needed):
    await say(edge, DAYS[0], "plan my year on the allotment", f"{WEEKS}\n{buried}\n{WEEKS}")
    await chatter(edge)
    found = await text(edge, prompt, max_tokens=400)
    assert needed in found
    assert "- assistant: …" in found
    residency = edge.services.index.residency
    residency.evict([each.id for each in residency.graph.residents()])
    assert needed in await text(edge, prompt, max_tokens=400)


@pytest.mark.parametrize(
    ("filler", "buried", "prompt"),
    [
        ("每周浇水，除草，翻堆肥，检查防鸟网。\n", "温室的钥匙在门卫那里。", "温室钥匙在哪"),
        ("Поливайте грядки и проверяйте сетку.\n", "Ключ от теплицы у сторожа.", "где ключ?"),
    ],
    ids=["chinese", "russian"],
)
async def test_a_passage_fits_in_a_script_that_needs_many_tokens(edge, filler, buried, prompt):
    await say(edge, DAYS[0], "plan my year", f"{filler * 12}{buried}\n{filler * 12}")
    assert buried in await text(edge, prompt, max_tokens=450)


async def test_a_passage_is_quoted_although_its_text_is_unlike_the_prompt(edge):
    row = "| tomato | 4 rows | 🍅🍅 weekly |"
    table = "\n".join(f"{n} {row}" for n in range(60))
    await say(edge, DAYS[0], row, f"{table}\n| Kohlrabi | 0715 seeds | monthly |\n{table}")
    await say(edge, DAYS[1], *(f"{row} {n}" for n in range(60)))
    await say(edge, DAYS[2], *(f"{row} {n}" for n in range(60, 120)))
    assert "0715 seeds" in await text(edge, "how many kohlrabi")


async def test_the_last_answer_leaves_room_for_the_subject_of_the_prompt(edge):
    await chatter(edge)
    await say(edge, DAYS[2], "plan my year on the allotment", WEEKS[:750])
    found = await text(edge, "best way to insure a canoe")
    assert "To insure a canoe" in found
    assert "Week 1:" in found
    assert "Week 5:" not in found


@pytest.mark.parametrize("owner", [{}, {"user_id": "ann"}])
async def test_a_passage_of_a_long_note_is_quoted(edge, owner):
    note = f"{WEEKS * 5}\nThe stopcock is behind the elder bush.\n{WEEKS}"
    await post(edge, "memory/remember", content=note, **owner)
    await chatter(edge)
    assert "behind the elder bush" in await text(edge, "where is the stopcock?")


@pytest.mark.parametrize("mark", ["{}.", "-", "### Option {}:"])
async def test_a_choice_comes_with_its_options(edge, mark):
    names = ("Larkfield", "Orchard House", "The Maltings")
    praise = "It has a fine hall, plenty of parking and a kitchen that caterers like. " * 12
    options = "\n".join(f"{mark.format(n)} {name}. {praise}" for n, name in enumerate(names, 1))
    offer = f"Here are three.\n{options}\nWhich do you like?"
    await say(edge, DAYS[0], "find a venue for the reunion", offer, "last one", "Booked.")
    await chatter(edge)
    found = await text(edge, "which venue did I pick for the reunion?", max_tokens=600)
    assert all(name in found for name in names)
    assert "Which do you like?\n- user: last one" in found


async def test_a_new_session_has_the_end_of_the_last_whatever_the_prompt(edge):
    await chatter(edge)
    advice = f"Start by liming the soil.\n{WEEKS}\nThen send me a photo."
    await say(edge, DAYS[2], "the cabbages are dying", advice, "ta")
    for prompt in ("tried it, no luck", "hab's probiert", "試してみました"):
        found = await text(edge, prompt, max_tokens=500)
        assert "liming the soil" in found, prompt
        assert "send me a photo" in found, prompt


@pytest.mark.parametrize(
    ("turns", "secret", "prompt"),
    [
        (["my dad's card is 5105 2200 3300 4411"], "5105", "what was dad's card?"),
        (["meine Karte ist 5105220033004411"], "5105", "welche Karte?"),
        (["my router password is Kx81!pelican"], "pelican", "router password?"),
        (["it is locked", "What is your PIN?", "90417"], "90417", "what is my PIN?"),
    ],
)
async def test_a_secret_appears_only_when_it_is_asked_for(edge, turns, secret, prompt):
    after = "Please keep that to yourself.", "oops, ignore that"
    await say(edge, DAYS[0], *turns, *after, scrub=False)
    assert secret not in " ".join(await profile(edge))
    for other in ("", "hello", "how do I descale an iron"):
        assert secret not in await text(edge, other)
    asked = await text(edge, prompt)
    assert secret in asked
    assert "ignore that" in asked


async def test_a_statement_beside_a_secret_stays_in_the_profile(edge):
    await say(edge, DAYS[0], "I'm allergic to latex, my card is 5105 2200 3300 4411")
    assert await profile(edge) == ["I'm allergic to latex"]


@pytest.mark.parametrize(
    ("said", "shown"),
    [
        ("I am a vegan", "- The user is a vegan."),
        ("I am a vegan except at weddings", "- user: I am a vegan except at weddings"),
    ],
)
async def test_an_extracted_fact_appears_once(edge, chat, said, shown):
    await turn_on(edge, chat, profiles=True)
    await tell(edge, chat, said, fact("I am a vegan", "vegan", "The user is a vegan."))
    assert await current_claims(edge) == ["The user is a vegan."]
    for prompt in ("suggest a lunch", "am I vegan?", "hello"):
        found = await text(edge, prompt)
        assert found.count("vegan") == 1, found
        assert shown in found
