"""After a random history, a live, a restarted and a cold node give the same answers.

The live node has changed its indexes step by step, the restarted one has loaded them, and the cold
one searches other structures. Lists come from the database, and so say what an answer may contain.
"""

from __future__ import annotations

import itertools
import random
from collections import defaultdict
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest

from mnemesh import BlockingClient
from mnemesh.client import filters, without_user
from ops.mesh.mesh_run import wait_until
from ops.tooling.chat_texts import WORDS, ChatTexts
from tests.e2e.programs import programs
from tests.support.seeds import each_seed

pytestmark = pytest.mark.e2e

STEPS = 260
START = datetime(2025, 2, 1, tzinfo=UTC)
BETWEEN_MEMORIES = timedelta(hours=5)
MIDDLE = START + 150 * BETWEEN_MEMORIES
NOW = START + 1_000 * BETWEEN_MEMORIES

HITS = 10
MIN_SCORE = 0.1
NEAR_TIE = 0.03
"""The scores of a memory differ a little between RAM and the cold index."""
LEAST_OVERLAP = 0.9

ERASED = ("shop", "bob")
VIEWERS = (("shop", "ann"), ERASED, ("shop", None), ("clinic", "ann"))
SESSIONS = ("first", "second", "third")
SPEAKERS = ("Greta", "Farid")
TAGS = ("home", "work")
TYPES = ("fact", "decision")
THINGS = WORDS["thing"][:8]
STATEMENTS = (
    "I love my {thing} from {place}",
    "I never use a {quality} {thing}",
    "Always tell me the {aspect} of a {thing}",
    "{person} will {verb} the {thing} on 12 March 2025",
    "The {aspect} of the {thing} in {place} is {quality}",
)
QUERIES = (
    "{thing} {aspect}",
    "What did I say about my {thing}?",
    "What did Greta say about the {thing}?",
    "When will {person} {verb} the {thing}?",
    "What happened to the {thing} in March?",
)
CONDITIONS = (
    {},
    {},
    {"tags": "home"},
    {"tags": TAGS},
    {"type": "decision"},
    {"who": "user"},
    {"who": SPEAKERS},
    {"source_type": "mail"},
    {"source_type": "mail", "source_id": "letter 1"},
    {"sequence": "second"},
    {"until": MIDDLE},
    {"since": MIDDLE, "tags": "work"},
    {"importance_min": 0.6},
    {"pinned": True},
    {"scope": "garden"},
    {"metadata": {"stars": {"$gte": 3}}},
)


class Question(NamedTuple):
    viewer: tuple[str, str | None]
    query: str
    conditions: dict


def listed(client, **conditions):
    page = client.list(filters(**conditions), limit=200)
    memories = list(page.memories)
    while page.cursor:
        page = client.list(filters(**conditions), limit=200, cursor=page.cursor)
        memories += page.memories
    return {memory.id: memory for memory in memories}


class History:
    """Random changes. No two memories have the same text or time, so random ids decide no order."""

    def __init__(self, clients, seed):
        self.clients = clients
        self.random = random.Random(seed)
        self.long_texts = ChatTexts(seed)
        self.codes = itertools.count(1_000)
        self.moments = (START + number * BETWEEN_MEMORIES for number in itertools.count())
        self.conversations = defaultdict(list)
        self.removed_sessions = set()

    def play(self):
        weights = {self.note: 30, self.exchange: 35, self.change_session: 8, self.change_memory: 27}
        writers = list(VIEWERS)
        for number in range(STEPS):
            (step,) = self.random.choices(list(weights), list(weights.values()))
            with without_user():  # for the viewer that has none; the others keep theirs
                step(self.random.choice(writers))
            if number == STEPS // 2:
                agent, user = ERASED
                self.clients[agent, None].api.erase_user(user)
                writers.remove(ERASED)

    def session_of(self, viewer):
        """A removed session would refuse turns with our old dates, so another takes its place."""
        session = self.random.choice(SESSIONS)
        while (viewer, session) in self.removed_sessions:
            session += " again"
        return session

    def sentence(self, patterns):
        words = {kind: self.random.choice(each) for kind, each in WORDS.items()}
        words["thing"] = self.random.choice(THINGS)
        return self.random.choice(patterns).format(**words)

    def statement(self):
        return f"{self.sentence(STATEMENTS)}, see KB-{next(self.codes)}."

    def tags(self):
        return self.random.sample(TAGS, self.random.randint(0, 2))

    def message(self, role):
        is_long = role == "assistant" and self.random.random() < 0.3
        content = self.long_texts.exchange()[1] if is_long else self.statement()
        return {"role": role, "content": content, "created_at": next(self.moments).isoformat()}

    def note(self, viewer, replaces=()):
        source = self.random.choice(({}, {"source_type": "mail"}, {"source_type": "phone"}))
        if source and not replaces:
            source["source_id"] = f"letter {self.random.randrange(5)}"
        self.clients[viewer].remember(
            self.statement(),
            type=self.random.choice(TYPES),
            tags=self.tags(),
            who=self.random.choice((None, *SPEAKERS)),
            importance=self.random.choice((0.25, 0.5, 0.75)),
            scope=self.random.choice((None, "garden")),
            metadata={"stars": self.random.randint(1, 5)},
            created_at=next(self.moments),
            replaces=replaces,
            **source,
        )

    def exchange(self, viewer):
        session = self.session_of(viewer)
        conversation = self.conversations[viewer, session]
        if len(conversation) > 2 and self.random.random() < 0.2:
            del conversation[-2:]  # the user edits the last prompt
        conversation += [self.message("user"), self.message("assistant")]
        self.clients[viewer].append_turns(session, conversation, tags=self.tags())

    def own_memories(self, viewer):
        memories = listed(self.clients[viewer], kind="cell").values()
        own = [each for each in memories if (each.agent, each.user_id) == viewer]
        return sorted(own, key=lambda each: each.content)

    def change_session(self, viewer):
        session = self.session_of(viewer)
        if not any(each.sequence == session for each in self.own_memories(viewer)):
            return
        if self.random.random() < 0.15:
            self.clients[viewer].api.forget_session(session)
            self.removed_sessions.add((viewer, session))
        else:
            self.clients[viewer].end_session(session)

    def change_memory(self, viewer):
        client = self.clients[viewer]
        if not (own := self.own_memories(viewer)):
            return
        memory = self.random.choice(own)

        def delete_and_recover():
            client.delete(memory.id)
            client.recover(memory.id)

        changes = (
            lambda: client.modify(memory.id, content=self.statement()),
            lambda: client.modify(memory.id, tags=self.tags(), type=self.random.choice(TYPES)),
            lambda: client.modify(memory.id, pinned=not memory.pinned),
            lambda: client.modify(memory.id, visibility="archived"),
            lambda: self.note(viewer, replaces=memory.id),
            lambda: client.delete(memory.id),
            lambda: client.forget(memory.id),
            delete_and_recover,
        )
        self.random.choice(changes)()


def undegraded(call, *arguments, **options):
    """A busy machine can make a search miss its deadline. The answer says so, and we ask again."""
    for _ in range(10):
        answer = call(*arguments, **options)
        if not answer.degraded:
            return answer
    raise AssertionError(f"the answer stays degraded: {answer.degraded}")


def checked_recall(client, query, conditions, rows, *, fast):
    """The score of each hit, by its text."""
    answer = undegraded(
        client.recall, query, filters=filters(**conditions), limit=HITS, fast=fast, now=NOW
    )
    for hit in answer.hits:
        assert hit.id in rows, (query, conditions, hit)
        for name in ("content", "type", "tags", "who", "pinned", "metadata", "user_id", "version"):
            assert getattr(hit, name) == getattr(rows[hit.id], name)
    return {hit.content: hit.score for hit in answer.hits}


def checked_context(client, query, conditions, rows):
    context = undegraded(client.context, query, 500, filters=filters(**conditions), now=NOW)
    for part in context.parts:
        # A question about the past also gets replaced memories, each with the end of its time.
        row = client.get(part.id) if part.held_until else rows.get(part.id)
        assert row is not None, (query, conditions, part)
        for passage in part.content.split("…"):
            assert passage.strip() in row.content
    return {part.content for part in context.parts}


def checked_profile(client):
    profile = client.profile(now=NOW)
    assert {entry.memory_id for entry in profile.entries} <= listed(client).keys()
    return profile.text


class Answers:
    """What a node says to the questions now, each checked against the database."""

    def __init__(self, clients, questions):
        self.profiles = {viewer: checked_profile(client) for viewer, client in clients.items()}
        self.recalls = {}
        self.contexts = {}
        visible = {viewer: listed(client) for viewer, client in clients.items()}
        for question in questions:
            viewer, query, conditions = question
            client = clients[viewer]
            rows = listed(client, **conditions)
            for fast in (False, True):
                scores = checked_recall(client, query, conditions, rows, fast=fast)
                self.recalls[str(question), fast] = scores
            quoted = checked_context(client, query, conditions, visible[viewer])
            self.contexts[str(question)] = quoted
            if rows:  # agreeing on nothing would be easy
                text = min(row.content for row in rows.values())
                assert text in checked_recall(client, text, conditions, rows, fast=True), question


def overlap(one, other):
    """The share of all texts in two sets of answers that both have for the same question."""
    shared = sum(len({*one[question]} & {*other[question]}) for question in one)
    return shared / sum(max(len(one[question]), len(other[question])) for question in one)


def assert_has_hits_of(wanted, found, question):
    """A hit may be missing only if it was nearly tied with the last one that gets in."""
    lowest = min(found.values()) if len(found) == HITS else MIN_SCORE
    for text in wanted.keys() - found.keys():
        assert wanted[text] <= lowest + NEAR_TIE, (question, text)


def assert_agree(live, other):
    assert other.profiles == live.profiles
    assert overlap(live.contexts, other.contexts) >= LEAST_OVERLAP
    assert overlap(live.recalls, other.recalls) >= LEAST_OVERLAP
    for (question, fast), live_hits in live.recalls.items():
        assert_has_hits_of(live_hits, other.recalls[question, fast], question)
        assert_has_hits_of(other.recalls[question, fast], live_hits, question)


def connect(node, stack):
    clients = {}
    for agent, user in VIEWERS:
        client = stack.enter_context(BlockingClient(node.workspace, agent=agent))
        clients[agent, user] = client.for_user(user) if user else client
    return clients


def make_cold(node):
    node.write_config({"eviction": {"ceiling": 1}})
    node.api.post("/api/reload")
    wait_until(lambda: node.api.get("/api/status")["resident"] <= 1, 60, "the eviction")


@each_seed([1])
def test_a_live_a_restarted_and_a_cold_node_agree(seed):
    with programs("A") as (node,), ExitStack() as stack:
        node.config = {"network": {"port": 0}, "search": {"min_score": MIN_SCORE}}
        node.write_config()
        node.start()
        for agent in ("shop", "clinic"):
            node.api.post("/api/agents", {"name": agent})
        clients = connect(node, stack)
        history = History(clients, seed)
        history.play()
        questions = [
            Question(viewer, history.sentence(QUERIES), conditions)
            for viewer, conditions in itertools.product(VIEWERS, CONDITIONS)
        ]
        live = Answers(clients, questions)
        assert live.profiles["shop", "ann"]

        node.stop()
        node.start()
        assert_agree(live, Answers(clients, questions))

        make_cold(node)
        assert_agree(live, Answers(clients, questions))
