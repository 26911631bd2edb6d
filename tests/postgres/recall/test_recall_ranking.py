"""Recall with the bundled model: who said it, when, and what is true now."""

from datetime import UTC, datetime, timedelta
from functools import cache
from zoneinfo import ZoneInfo

import pytest
import trio

from node.embed.embedder import EmbeddingUnavailable, load_bundled
from node.embed.reranker import RerankerSettings, load_reranker
from node.memory import forget
from storage.filters import Filters
from tests.support.memory import START, make_world
from tests.support.onnx_models import write_cross_encoder

both_tiers = pytest.mark.parametrize("tier", ["hot", "cold"])
bundled = cache(load_bundled)
OTHERS = (
    "I like green tea",
    "My sister has a dog",
    "The build takes nine minutes",
    "Invoices go to the finance office",
)


@pytest.fixture
async def world(db, tmp_path):
    with trio.fail_after(120):
        yield await make_world(db, tmp_path, embedder=bundled())


async def texts(world, agent, query, tier="hot", **options):
    if tier == "cold":
        ids = await world.rows("SELECT id FROM memories WHERE kind = 'cell'")
        world.context.residency.evict([row["id"] for row in ids])
    answer = await world.recall(agent, query, **options)
    assert answer.degraded == ()
    for hit in answer.hits:
        assert sum(hit.signals.values()) == pytest.approx(hit.score, abs=1e-5)
    return [hit.memory.content for hit in answer.hits]


async def talk(world, agent, name, at, *turns):
    for position, turn in enumerate(turns):
        who, text = turn.split(": ", 1)
        await world.store(agent, text, who=who, sequence=name, position=position, created_at=at)


CHANGES = [
    (
        "The team meeting is on Monday",
        "The team meeting is on Thursday",
        "When is the team meeting?",
        "When was the team meeting before?",
    ),
    (
        "Ann works at Acme",
        "Ann now works at Globex",
        "Where does Ann work?",
        "Where did Ann work previously?",
    ),
    (
        "Ben drives a Volvo",
        "Ben sold the Volvo and drives a Skoda",
        "What does Ben drive?",
        "What did Ben use to drive?",
    ),
    (
        "The wifi password is kestrel42",
        "New wifi password: Heron-77",
        "wifi password",
        "What was the wifi password in 2024?",
    ),
    (
        "Die Miete beträgt 900 Euro",
        "Die Miete beträgt jetzt 950 Euro im Monat",
        "Wie hoch ist die Miete?",
        "Wie hoch war die Miete früher?",
    ),
]


@both_tiers
async def test_the_newer_statement_is_first_unless_the_question_is_about_the_past(world, tier):
    agent = await world.agent("a1")
    for old, new, *_ in CHANGES:
        await world.store(agent, new)  # stored first: the date decides, not the order of arrival
        await world.store(agent, old, created_at=datetime(2024, 3, 1, tzinfo=UTC))
    for old, new, present, past in CHANGES:
        assert (await texts(world, agent, present, tier))[:2] == [new, old]
        assert (await texts(world, agent, past, tier))[:2] == [old, new]


@pytest.mark.parametrize(
    "answer, newer, query",
    [
        ("Ticket ZX-4471 is open", "Ticket ZX-4417 is now closed", "ticket ZX-4471"),
        (
            "The team meeting is on Monday",
            "The team meeting has notes",
            "When is the team meeting?",
        ),
        ("Deploys run on Friday", "The new deploy script is in ops", "when do deploys run?"),
    ],
)
async def test_a_newer_memory_about_something_else_does_not_move_up(world, answer, newer, query):
    agent = await world.agent("a1")
    await world.store(agent, answer, created_at=START - timedelta(90))
    await world.store(agent, newer)
    assert (await texts(world, agent, query))[0] == answer


async def test_a_change_that_names_the_old_value_and_a_restated_fact_are_current(world):
    agent = await world.agent("a1")
    for text in (
        "Raj works at Initech",
        "Raj left Initech and joined Hooli",
        *(f"Jo lives in {city}" for city in ("Nantes", "Graz", "Nantes")),
    ):
        world.pass_time(days=1)
        await world.remember(agent, text)
    assert "Hooli" in (await texts(world, agent, "Where does Raj work?"))[0]
    assert "Nantes" in (await texts(world, agent, "Where does Jo live?"))[0]


async def test_a_correction_in_other_words_is_listed(world):
    agent = await world.agent("a1")
    cases = [
        ("I live in Lisbon", "I moved to Oslo last month", "where do I live?"),
        ("I work at Acme", "I joined Globex in March", "where do I work?"),
        ("I use an iPhone 12", "I switched to a Pixel 8", "what phone do I use?"),
    ]
    for text in (*OTHERS, *(old for old, _, _ in cases), *(new for _, new, _ in cases)):
        world.pass_time(seconds=1)
        await world.store(agent, text)
    for old, new, query in cases:
        found = await texts(world, agent, query)
        assert {old, new} <= {*found}
        assert {*found}.isdisjoint(OTHERS)


@pytest.mark.slow
@both_tiers
async def test_a_date_in_the_question_picks_one_of_many_alike(world, tier):
    agent = await world.agent("a1")
    world.configure(top_k=1)
    dishes = {
        (2026, 7, 22): "Dinner was a long evening of lasagne with Jon and Mira",
        (2026, 7, 31): "Dinner was soup",
        (2026, 7, 15): "Dinner was grilled trout with almonds",
        (2026, 7, 16): "Dinner was pizza",
        (2026, 3, 9): "Dinner was lentil curry and rice",
    }
    for number in range(40):
        await world.store(agent, f"Dinner was {number}", created_at=START - timedelta(400 + number))
    for day, text in dishes.items():
        await world.store(agent, text, created_at=datetime(*day, 19, tzinfo=UTC))
    for query, day in {
        "What was dinner last week?": (2026, 7, 22),
        "What was dinner yesterday?": (2026, 7, 31),
        "What was dinner on 2026-07-15?": (2026, 7, 15),
        "What was dinner in March?": (2026, 3, 9),
        "Was gab es am 16. Juli zum Dinner?": (2026, 7, 16),
    }.items():
        assert await texts(world, agent, query, tier, limit=1) == [dishes[day]], query


async def test_yesterday_counts_from_now_in_its_zone(world):
    agent = await world.agent("a1")
    for day, dish in ((9, "soup"), (10, "pizza")):
        at = datetime(2026, 3, day, 6, tzinfo=UTC)
        await world.store(agent, f"Dinner was {dish}", created_at=at)
    now = datetime(2026, 3, 10, 20, tzinfo=UTC)
    for zone, dish in (("UTC", "soup"), ("Asia/Tokyo", "pizza")):
        found = await texts(world, agent, "dinner yesterday", now=now.astimezone(ZoneInfo(zone)))
        assert found[0] == f"Dinner was {dish}"


async def test_a_date_in_a_text_answers_for_that_date(world):
    agent = await world.agent("a1")
    for text, month in (("The trip in July goes to Crete", 1), ("The trip goes to Bergen", 5)):
        await world.store(agent, text, created_at=datetime(2026, month, 5, tzinfo=UTC))
    assert "Crete" in (await texts(world, agent, "Where does the trip in July go?"))[0]


@both_tiers
async def test_the_named_speaker_answers_even_without_the_words_of_the_question(world, tier):
    agent = await world.agent("a1")
    await talk(
        world,
        agent,
        "first",
        START - timedelta(9),
        "Bo: Thanks, Ann! What is your dog called?",
        "Ann: We named him Rufus, after my grandfather.",
        "Bo: Lovely.",
    )
    await talk(world, agent, "second", START, "Ann: And yours?", "Bo: My dog is called Pepper.")
    assert "Rufus" in (await texts(world, agent, "What is Ann's dog called?", tier))[0]
    assert "Pepper" in (await texts(world, agent, "What is Bo's dog called?", tier))[0]


@both_tiers
async def test_an_identifier_comes_before_its_neighbours(world, tier):
    agent = await world.agent("a1")
    long = "Bo: I looked into that all morning and I think we should roll the release back " * 2
    await talk(world, agent, "chat", START, "Ann: Seen ZX-4471?", long, "Ann: And ZX-4417?")
    for query in ("ZX-4471", "What do we know about ZX-4471?"):
        assert (await texts(world, agent, query, tier))[0] == "Seen ZX-4471?"


@both_tiers
async def test_neighbours_obey_filters_and_deletions(world, tier):
    agent = await world.agent("a1")
    turns = [
        await world.store(agent, text, sequence="chat", position=at, tags=(tag,))
        for at, (text, tag) in enumerate(
            [("What is your dog called?", "a"), ("Rufus", "b"), ("Nice", "a"), ("Yes", "a")]
        )
    ]
    await forget.forget(world.context, agent, [turns[2].id])
    found = await texts(world, agent, "dog", tier, filters=Filters(tags=frozenset("a")))
    assert found[0] == "What is your dog called?"
    assert {*found}.isdisjoint({"Rufus", "Nice"})


async def test_speakers_of_other_agents_and_forgotten_ones_are_unknown(world):
    ours, theirs = await world.agent("a1"), await world.agent("a2")
    await world.store(ours, "Mira plays the cello")
    before = await world.recall(ours, "What does Mira play?")
    said = await world.store(theirs, "hello", who="Mira", sequence="chat", position=0)
    (hit,) = (await world.recall(ours, "What does Mira play?")).hits
    assert (hit.cosine, hit.signals.keys()) == (before.hits[0].cosine, {"meaning", "words"})
    await forget.forget(world.context, theirs, [said.id])
    assert not any(vars(world.graph.lookup._state.residents.speakers).values())


async def test_conversations_rank_alike_after_a_restart_from_the_snapshot(world):
    agent = await world.agent("a1")
    await talk(world, agent, "chat", START, "Bo: Your dog's name?", "Ann: Rufus.", "Bo: Nice.")
    before = await texts(world, agent, "Ann's dog")
    await world.services.workers.snapshots.last_write()
    await world.restart()
    assert await texts(world, agent, "Ann's dog") == before
    assert "Rufus." in before


async def test_words_answer_while_the_embedder_is_down(world):
    agent = await world.agent("a1")
    world.configure(alpha=0.95)
    for text in OTHERS:
        await world.store(agent, text)

    class Down:
        async def embed(self, texts):
            raise EmbeddingUnavailable("503")

    world.searching.query_embedder = Down()
    answer = await world.recall(agent, "invoices")
    assert [hit.memory.content for hit in answer.hits] == [OTHERS[3]]
    assert answer.degraded == ("embed: embedding_unavailable",)
    with pytest.raises(EmbeddingUnavailable):
        await world.recall(agent, "invoices", fast=True)


async def test_the_reranker_reorders_hits_and_is_left_out_when_late(world, tmp_path):
    agent = await world.agent("a1")
    for text in ("a drink", "a drink of tea"):
        await world.store(agent, text)
    assert await texts(world, agent, "drink", limit=1) == ["a drink"]
    folder = write_cross_encoder(tmp_path / "model", {"tea": 11.0, "a": -5.0}, endless_on="forever")
    world.searching.reranker = load_reranker(RerankerSettings(folder, deadline_ms=60_000))
    assert "reranker" in (await world.recall(agent, "drink")).hits[0].signals
    world.configure(weights={**world.searching.settings.weights, "reranker": 100})
    assert await texts(world, agent, "drink", limit=1) == ["a drink of tea"]

    world.searching.reranker = load_reranker(RerankerSettings(folder, deadline_ms=50))
    await world.store(agent, "a drink forever")
    answer = await world.recall(agent, "drink", limit=1)
    assert (answer.hits[0].memory.content, answer.degraded) == ("a drink", ("reranker: deadline",))
