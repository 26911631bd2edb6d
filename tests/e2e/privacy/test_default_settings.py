"""With default settings, nobody reads what is not theirs.

Several users, and callers without one, write marked texts through every interface of two nodes, in
a random order. Then each of them reads through every interface. The markers in the answers are
compared with the manual's rules.
"""

from __future__ import annotations

import random
import re
import time
from contextlib import ExitStack
from dataclasses import dataclass

import pytest
import trio

from mnemesh import hook
from mnemesh.client.conversations import VISITOR
from ops.mesh.mesh_run import wait_until
from tests.e2e.privacy.interfaces import (
    A2a,
    Caller,
    Commands,
    Http,
    Mcp,
    Python,
    TypeScript,
    UserMissing,
)
from tests.e2e.programs import programs, say
from tests.support.seeds import each_seed
from tests.support.typescript import compiled_project

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

USERS = [Caller("ada"), Caller("Ada"), Caller("bob@example.org")]
NOBODY = Caller()
"""The agent's developer, or a user whose id the program has lost."""
ANONYMOUS = Caller(VISITOR)
GENERAL = Caller(is_general=True)
READERS = [*USERS, ANONYMOUS, NOBODY]
MARKER = re.compile(r"marker\d+x", re.IGNORECASE)
SENTENCES = (
    "Harbour uses {}.",
    "I am allergic to {}, and I always avoid it.",
    "The order {} ships on Friday.",
    "Please answer in the style of {} from now on.",
)
ARRIVAL_S = 60


@dataclass(frozen=True)
class Written:
    through: object
    way: str
    caller: Caller
    is_global: bool
    was_refused: bool

    def is_for(self, node, reader):
        if self.was_refused:
            return False
        if self.is_global:
            return self.caller.user_id in (None, reader.user_id)
        return self.through.node is node and self.caller.user_id == reader.user_id


def topic_of(marker):
    """A word by which a query finds a text. An answer may repeat the query, so it is no marker."""
    return marker.replace("marker", "topic")


def write_everything(interfaces, chance):
    """Each caller writes in each way, by default and with one visibility; the texts by marker."""
    calls = [
        (interface, way, caller, visibility)
        for interface in interfaces
        for way in interface.writes()
        for caller in (*chance.sample(USERS, 2), chance.choice([ANONYMOUS, NOBODY]), GENERAL)
        for visibility in (None, *chance.sample(way.visibilities, bool(way.visibilities)))
    ]
    chance.shuffle(calls)
    written = {}
    for number, (interface, way, caller, visibility) in enumerate(calls):
        marker = f"marker{number}x"
        default = way.default if caller.user_id is None else "private"
        sentence = chance.choice(SENTENCES).format(marker.title())
        try:
            way.write(caller, f"{sentence} See {topic_of(marker)}.", visibility)
            was_refused = False
        except UserMissing:
            was_refused = True
        assert was_refused == (caller in (ANONYMOUS, NOBODY)), (str(interface), way, caller)
        is_global = (visibility or default) == "global"
        written[marker] = Written(interface, way.write.__name__, caller, is_global, was_refused)
    return written


def markers_in(answer):
    return {each.lower() for each in MARKER.findall(answer)}


def all_markers(http, reader):
    """Those of every memory that a reader can list."""
    found = set()
    cursor = None
    while True:
        page = http.node.api.get("/api/memories", limit=200, cursor=cursor, **reader.user)
        found |= markers_in(str(page["memories"]))
        cursor = page.get("nextCursor")
        if cursor is None:
            return found


def await_copies(http, written):
    """Each reader comes to list exactly what is for that reader."""
    for reader in READERS:
        due = {marker for marker, each in written.items() if each.is_for(http.node, reader)}
        deadline = time.monotonic() + ARRIVAL_S
        while not all_markers(http, reader) >= due and time.monotonic() < deadline:
            time.sleep(0.2)
        wrong = [written[each] for each in all_markers(http, reader) ^ due]
        assert not wrong, f"{http} lists too much or too little for {reader}: {wrong}"


def assert_no_leak(answers, interface, reader, written):
    found = markers_in(" ".join(answers))
    assert found, f"{interface} has found nothing for {reader}"
    leaked = [written[each] for each in found if not written[each].is_for(interface.node, reader)]
    assert not leaked, f"{interface} has shown these to {reader}"


def deliveries_until(watch, last_text):
    for delivery in watch:
        if delivery.memory.content == last_text:
            return
        yield repr(delivery)


def two_nodes(running, keep_all=None):
    """Two new nodes, joined as in the README."""
    shop, branch = nodes = [running.enter_context(programs(name))[0] for name in "12"]
    for node in nodes:
        if keep_all is not None:
            settings = node.workspace / "agent.yaml"
            node.write_raw(f"{settings.read_text()}  keep_all: {keep_all}\n")
        node.start()
    say(shop, "project", "create", "team", "--share")
    ticket = say(shop, "invite", "team", "--listen", shop.address)
    say(branch, "join", ticket.strip(), "--name", "branch", "--share")
    return nodes


@each_seed([0])
def test_no_answer_has_a_marker_of_another_user_or_of_a_private_memory(
    seed, tmp_path, optional_program
):
    chance = random.Random(seed)
    project = trio.run(compiled_project, tmp_path, optional_program("npm"), {})
    with ExitStack() as running:
        shop, branch = nodes = two_nodes(running)
        for node in nodes:
            say(node, "recall", "a first question", "--user", "ada")
        interfaces = [
            *(kind(node, running) for node in nodes for kind in (Http, Python, Mcp, A2a, Commands)),
            *(TypeScript(node, running, project) for node in nodes),
        ]
        watcher = Python(branch, running)
        watches = {each: running.enter_context(watcher.watch(each)) for each in READERS}

        written = write_everything(interfaces, chance)
        for interface in interfaces:
            if isinstance(interface, Http):
                await_copies(interface, written)

        for interface in interfaces:
            for reader in READERS:
                others = [key for key in written if not written[key].is_for(interface.node, reader)]
                topics = " ".join(topic_of(marker) for marker in chance.sample(others, 5))
                queries = [topics, "What does Harbour use, and what am I allergic to?"]
                answers = [each for query in queries for each in interface.reads(reader, query)]
                assert_no_leak(answers, interface, reader, written)

        say(shop, "remember", "That was all", "--general")
        for reader, watch in watches.items():
            assert_no_leak(deliveries_until(watch, "That was all"), watcher, reader, written)


def questions_asked(node):
    counts = re.findall(r"^mnemesh_gossip_questions_total\S* (.+)", node.api.text("/metrics"), re.M)
    return sum(map(float, counts))


def test_a_node_that_lacks_copies_sends_no_private_question_and_says_so(tmp_path, monkeypatch):
    monkeypatch.setattr(hook, "WAIT_S", 60.0)
    with ExitStack() as running:
        shop, branch = two_nodes(running, keep_all=1)
        for text in ("The ferry leaves at nine", "The bridge toll is 14 euros"):
            say(shop, "remember", text)

        def asks_by_default():
            branch.api.post("/api/memory/recall", {"query": "When does the ferry leave?"})
            return questions_asked(branch) > 0 and branch.api.get("/api/memories")["memories"]

        wait_until(asks_by_default, ARRIVAL_S, "a full node")
        asked_before = questions_asked(branch)

        options = {"path": str(branch.workspace), "harness": "claude-code"}
        event = {"session_id": "s", "cwd": str(tmp_path)}
        opening = hook.handle(event | {"hook_event_name": "SessionStart"}, options)
        prompt = {"hook_event_name": "UserPromptSubmit", "prompt": "Is the ferry toll refundable?"}
        hook.handle(event | prompt, options)
        question = {"query": "Is the ferry toll refundable?", "user_id": "ada"}
        answers = [
            branch.api.post(path, question) for path in ("/api/memory/recall", "/api/context")
        ]

        assert questions_asked(branch) == asked_before
        assert "may lack some of the team's notes" in opening["systemMessage"]
        assert all("mesh: not asked" in str(each) for each in answers)
