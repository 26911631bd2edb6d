"""Recall and the context find no less than they did, on a small store with the bundled model.

The floors are today's results, rounded down, so raise one after an improvement; `pytest -s` prints
them. The set is too small to compare two good rankings; `ops/dev bench quality` does that.
"""

from __future__ import annotations

from statistics import fmean

import pytest
import trio
import yaml

from mnemesh.client import MemoryDraft, open_client
from node.agentport import listener
from node.contexts.history.values import STATEMENT_BONUSES
from node.monitoring import gauges
from node.search.ranking.signals import SIGNALS
from ops.bench import rare_notes
from tests.guards.labelled_set import MEMORIES, NOW, QUESTIONS, flattened, message, moment
from tests.guards.quiet_node import SlowClock, dsn_of, quiet_node

pytestmark = pytest.mark.postgres

RECALL_FLOORS = {
    "notes": 0.80,
    "two steps": 0.43,
    "dates": 0.99,
    "chats": 0.66,
    "replies": 0.99,
    "statements": 0.99,
    "changed facts": 0.99,
    "codes": 0.99,
    "scripts": 0.99,
}
"""The mean reciprocal rank of the answer among ten hits, for each kind of question."""
CONTEXT_FLOOR = 0.97
"""The share of the prompts whose context has the text that they need."""
CONTEXT_TOKENS = 300
"""Much less than what a user's conversations take, so that the context has to choose."""
RARE_NOTES_FLOOR = 30
"""The rare notes that a recall finds among routine texts. The scan finds as many."""


@pytest.fixture
def slow_clock():
    """pytest-trio runs a test on the clock among its arguments."""
    return SlowClock()


@pytest.fixture
async def empty_node(tmp_path, database_target):
    """The services of a new node, and a client."""
    async with quiet_node(tmp_path / "node", dsn_of(database_target)) as (services, listeners):
        port = services.reloader.current.agent_port.settings()
        await listeners.start(listener.serve, services, port)
        async with open_client(tmp_path / "node", connect_timeout_s=60) as client:
            yield services, client


@pytest.fixture
async def client(empty_node):
    """A client of a node that holds `MEMORIES`."""
    _, client = empty_node
    for day, notes in MEMORIES["notes"].items():
        created_ms = int(moment(day, 0).timestamp() * 1000)
        await client.remember_batch(MemoryDraft(n, created_ms=created_ms) for n in notes)
    for chat in MEMORIES["chats"]:
        turns = [message(chat["day"], *each) for each in enumerate(chat["turns"])]
        await client.append_turns(str(chat["day"]), turns, user_id=chat["user"])
    return client


async def ranks(client, kind):
    """The reciprocal rank of the answer to each question of a kind; 0 if it is no hit."""
    found = {}
    for user, question, answer in flattened(QUESTIONS["recall"][kind]):
        hits = (await client.recall(question, user_id=user, now=NOW)).hits
        places = (1 / at for at, hit in enumerate(hits, 1) if answer in hit.content)
        found[question] = next(places, 0)
    return found


async def is_below_a_floor(client):
    for kind, floor in RECALL_FLOORS.items():
        if fmean((await ranks(client, kind)).values()) < floor:
            return True
    return False


async def test_recall_reaches_its_floor_for_each_kind_of_question(client, slow_clock):
    below = {}
    for kind in QUESTIONS["recall"]:
        found = await ranks(client, kind)
        print(f"{kind}: {(mean := fmean(found.values())):.3f}")
        if mean < RECALL_FLOORS[kind]:
            below[kind] = {question: rank for question, rank in found.items() if rank < 1}
    assert not below


async def context_share(client):
    """The share of the prompts whose context has what they need, and the other prompts."""
    prompts, missed = [*flattened(QUESTIONS["context"])], []
    for user, prompt, needed in prompts:
        context = await client.context(prompt, CONTEXT_TOKENS, user_id=user, session="new", now=NOW)
        if needed not in context.text:
            missed.append(prompt)
    print(f"context: {(share := 1 - len(missed) / len(prompts)):.3f}", missed)
    return share, missed


async def test_the_context_reaches_its_floor(client, slow_clock):
    share, missed = await context_share(client)
    assert share >= CONTEXT_FLOOR, missed


async def test_the_context_falls_below_its_floor_without_any_one_rule(client, slow_clock):
    switched_off = {
        "node.contexts.history.offers.MATCHING_TEXTS": 0,
        "node.contexts.history.values.LAST_TURN_BONUS": 0.0,
        "node.contexts.history.values.STATEMENT_BONUSES": 0 * STATEMENT_BONUSES,
    }
    unnoticed = []
    for name, value in switched_off.items():
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(name, value)
            share, _ = await context_share(client)
        if share >= CONTEXT_FLOOR:
            unnoticed.append(name)
    assert not unnoticed


async def test_recall_falls_below_a_floor_without_any_one_signal(client, tmp_path, slow_clock):
    """A signal that is named here needs a question that depends on it, or is of no use."""
    file = tmp_path / "node" / "agent.yaml"
    settings, unnoticed = yaml.safe_load(file.read_bytes()), []
    for signal in SIGNALS.keys() - {"reranker"}:  # a new workspace has none
        settings.setdefault("search", {})["weights"] = {signal: 0}
        file.write_text(yaml.safe_dump(settings), encoding="utf-8")
        assert (await client.api.reload()).status == "applied"
        if not await is_below_a_floor(client):
            unnoticed.append(signal)
    assert not unnoticed


@pytest.mark.slow
@pytest.mark.parametrize("store", rare_notes.stores())
async def test_the_graph_finds_rare_notes(empty_node, store, monkeypatch, slow_clock):
    monkeypatch.setattr("storage.hot.tuner.MOST_ADDED_S", 1e6)
    services, client = empty_node
    graph = services.index.residency.graph
    texts = rare_notes.stores()[store]
    drafts = [MemoryDraft(text, source_id=str(number)) for number, text in enumerate(texts)]
    for start in range(0, len(drafts), 100):
        await client.remember_batch(drafts[start : start + 100])
    await trio.to_thread.run_sync(graph.tune)

    found = 0
    for question, note in rare_notes.NOTES_BY_QUESTION.items():
        found += note in [hit.content for hit in (await client.recall(question)).hits]
    print(f"rare notes, {store}: {found}")
    assert found >= RARE_NOTES_FLOOR
    assert graph.stats().graph_searches_total >= len(rare_notes.NOTES_BY_QUESTION)
    await gauges.measure(services)
    (metric,) = services.metrics.hot.graph_recall.collect()
    assert metric.samples[0].value == graph.serving().recall >= 0.95


def test_each_answer_is_in_the_store_of_the_user_who_asks():
    texts = {None: [note for notes in MEMORIES["notes"].values() for note in notes]}
    for chat in MEMORIES["chats"]:
        texts.setdefault(chat["user"], []).extend(
            text for turn in chat["turns"] for text in turn.values()
        )
    for by_user in (*QUESTIONS["recall"].values(), QUESTIONS["context"]):
        for user, question, answer in flattened(by_user):
            assert any(answer in text for text in texts[user]), question
