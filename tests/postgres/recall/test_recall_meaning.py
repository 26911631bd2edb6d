"""Recall with the bundled model for questions that do not repeat what was stored."""

from __future__ import annotations

from datetime import timedelta

import pytest

from storage.text.scripts import OTHER, SAMPLED
from tests.support.memory import START, make_world
from tests.support.services import bundled

pytestmark = pytest.mark.postgres

NOTES = (
    "I hire movers every time",
    "I only eat halal food",
    "The garage keys are in the top drawer",
    "Staging listens on port 5433",
    "The connection pool times out under load",
    "Ticket ZX-4471 is about the flaky login test",
    "Ann reports to Raj Mehta",
    "Raj Mehta is based in Pune",
)
LOG = "\n".join(f"12:00:{n:02} WARN pool=main connection timed out, retry {n}" for n in range(20))


@pytest.fixture
async def world(db, tmp_path):
    made = await make_world(db, tmp_path, embedder=bundled())
    made.configure(relevance_floor=0.09, unread_scripts=(*SAMPLED, OTHER))
    return made


async def agent_with(world, name, texts, **options):
    agent = await world.agent(name)
    for days, text in enumerate(texts, -len(texts)):
        await world.store(agent, text, created_at=START + timedelta(days), **options)
    return agent


async def hits(world, agent, query, tier="hot", **options):
    if tier == "cold":
        ids = await world.rows("SELECT id FROM memories WHERE kind = 'cell'")
        world.context.residency.evict([row["id"] for row in ids])
    found = (await world.recall(agent, query, **options)).hits
    return {hit.memory.content: hit for hit in found}


@pytest.mark.parametrize("tier", ["hot", "cold", "user"])
@pytest.mark.slow
async def test_meaning_names_and_questions_beside_a_log(world, tier):
    user, tier = ("ada", "hot") if tier == "user" else (None, tier)
    agent = (await agent_with(world, "a1", NOTES, user_id=user)).for_user(user)

    found = await hits(
        world, agent, "Suggest a restaurant for dinner, any time next to the river", tier
    )
    assert next(iter(found)) == NOTES[1]  # not the note with the accidental word "time"

    (chance,) = (await hits(world, agent, "What is 17 times 23?", tier, limit=1)).values()
    (answer,) = (await hits(world, agent, "Where are the garage keys?", tier, limit=1)).values()
    assert min(chance.words, answer.words) > 0.9  # the best matches, however poor
    assert chance.relevance < 0.3 < 0.6 < answer.relevance

    found = await hits(world, agent, "In which city does the manager of Ann sit?", tier)
    assert [*found][:2] == [*NOTES[6:]]
    assert sum(found[NOTES[7]].signals.values()) == pytest.approx(found[NOTES[7]].score)
    assert found[NOTES[7]].signals["link"] > 0

    for query in (f"Which port does staging use?\n{LOG}", f"{LOG}\nWhich port does staging use?"):
        assert next(iter(await hits(world, agent, query, tier))) == NOTES[3]
    assert NOTES[5] in await hits(world, agent, f"{LOG}\nrefs=ZX-4471", tier)


async def test_the_weight_of_meaning_depends_on_neither_the_tier_nor_other_agents_texts(world):
    agent, query = await agent_with(world, "a1", NOTES), "Are the keys or the drawer in the pool?"

    async def weight(tier):
        hit = (await hits(world, agent, query, tier))[NOTES[2]]
        return hit.signals["meaning"] / hit.cosine

    alone = await weight("hot")
    await agent_with(world, "a2", [f"{LOG} {n}" for n in range(4)])
    assert [await weight("hot"), await weight("cold")] == pytest.approx([alone, alone])


@pytest.mark.parametrize("tier", ["hot", "cold"])
async def test_rewordings_leave_room_for_other_facts(world, tier):
    rewordings = (
        "The deploy window is Friday afternoon",
        "We deploy on Friday afternoons",
        "Deploys happen on Friday afternoon",
        "Friday afternoon is when we deploy",
        "Our deploys go out Friday afternoons",
        "Deployments take place on Friday afternoon",
        "The team deploys each Friday in the afternoon",
        "Releases are deployed Friday afternoon",
        "Friday afternoon is deploy time",
        "Remember that deploying is done on Friday afternoons",
    )
    others = (
        "A deploy needs approval from the on-call engineer",
        "We never deploy on Friday afternoons in December",
        "Deploy logs are kept in the ops bucket for a month",
    )
    agent = await agent_with(world, "a1", (*rewordings, *others))
    for limit in (5, 10):
        found = await hits(world, agent, "When do we deploy?", tier, limit=limit)
        assert {*others} < {*found}
        assert any(hit.rewordings for hit in found.values())
    every = await hits(world, agent, "When do we deploy?", tier, limit=20, all_matches=True)
    assert len(every) == 13


async def test_different_values_and_scopes_do_not_fold(world):
    texts = [f"I am allergic to {each}" for each in ("nuts", "eggs", "wool", "cats", "dust")]
    agent = await agent_with(world, "a1", [*texts, "Allergy pills are in the bathroom"])
    assert {*await hits(world, agent, "What am I allergic to?", limit=5)} == {*texts}
    await world.store(agent, texts[0], scope_label="last year")
    found = await world.recall(agent, "Am I allergic to nuts?", limit=2)
    assert [hit.memory.content for hit in found.hits] == [texts[0]] * 2


async def test_an_update_in_other_words_or_in_a_long_message_comes_first(world):
    aside = " Could you also suggest a few ways to keep the evenings free for that?" * 3
    updates = [
        ("I bank with Nordsee", "I have moved my account to Talbank", "Which bank do I use?"),
        ("I live in Lisbon", "Last month we moved to Oslo", "Where do I live?"),
        ("My phone is a Pixel 7", "I switched to an iPhone", "Which phone do I have?"),
        ("My manager is Priya", "I now report to Tomas", "Who is my manager?"),
        (f"I live in Lisbon.{aside}", f"Hello again.{aside} I moved to Oslo.", "Where do I live?"),
        (
            f"My goal for the library reading challenge is 10 books.{aside}",
            f"Good news.{aside} I have raised my reading goal to 14 books, by the way.",
            "How many books is my goal for the library reading challenge?",
        ),
    ]
    no_updates = [
        ("I live in Lisbon", "My sister moved to Oslo", "Where do I live?"),
        ("I bank with Nordsee", "I switched to green tea", "Which bank do I use?"),
        ("My home phone is a Pixel", "I changed my work phone to a Nokia", "My home phone?"),
    ]
    for number, case in enumerate(updates + no_updates):
        old, new, query = case
        agent = await agent_with(world, f"a{number}", (old, new))
        assert next(iter(await hits(world, agent, query))) == (new if case in updates else old)


@pytest.mark.parametrize("tier", ["hot", "cold"])
@pytest.mark.slow
async def test_a_change_of_a_known_subject_is_found_behind_many_better_hits(world, tier):
    others = [f"The {each} stream is live" for each in ("audio", "video", "log", "event", "metric")]
    others += [f"{each} lives next door" for each in ("Ann", "Raj", "Tom", "Eva", "Kim")]
    agent = await agent_with(world, "a1", (*others, "I live in Lisbon", "I moved to Oslo"))
    assert [*await hits(world, agent, "Where do I live?", tier, limit=2)] == [
        "I moved to Oslo",
        "I live in Lisbon",
    ]


async def test_an_unrelated_question_in_another_script_finds_nothing(world):
    cases = [
        ("Ключи лежат в верхнем ящике", "Кто выиграл в финале?", "Где ключи?"),
        ("Τα κλειδιά είναι στο συρτάρι", "Ποια είναι η μάζα του Δία;", "Πού είναι τα κλειδιά;"),
        ("早晚各喂一次猫", "木星的质量是多少？", "什么时候喂猫？"),
        ("चाबी ऊपर की दराज़ में है", "बृहस्पति का द्रव्यमान क्या है?", "चाबी कहाँ है?"),
    ]
    agent = await agent_with(world, "a1", [note for note, _, _ in cases])
    for note, unrelated, related in cases:
        assert await hits(world, agent, unrelated) == {}
        assert [*await hits(world, agent, related)] == [note]


async def test_words_that_no_text_has_do_not_hide_a_name_in_another_script(world):
    cases = [
        ("小白最近过得怎么样啊？", ["我家的狗叫小白", "小白上周剪了毛"], "停车场在地下二层"),
        ("猫叫什么名字？", ["家里的猫是花花"], "停车场在地下二层"),
        (
            "最近ポチの調子はどうですか？",
            ["犬の名前はポチです", "ポチは散歩が好き"],
            "駅の近くで働く",
        ),
        ("고양이 이름이 뭐예요?", ["우리 고양이는 나비다"], "회의는 화요일에 한다"),
        ("Расскажи, как поживает Шарик?", ["Пса зовут Шарик", "Шарик боится грозы"], "Офис закрыт"),
    ]
    for number, (question, about, other) in enumerate(cases):
        found = await hits(world, await agent_with(world, f"a{number}", [*about, other]), question)
        assert {*found} == {*about}
        assert min(each.relevance for each in found.values()) > 0.2
