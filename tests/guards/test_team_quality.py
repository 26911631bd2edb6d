"""A newcomer's context has no less of a team's runs than it had, with the bundled model.

The floors are today's results, rounded down, so raise one after an improvement; `pytest -s` prints
them. The set is too small to compare two good designs; `ops/dev bench quality` does that.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import yaml

from mnemesh.client import open_client
from node.agentport import listener
from tests.guards.labelled_set import NOW, moment
from tests.guards.quiet_node import SlowClock, dsn_of, quiet_node

pytestmark = pytest.mark.postgres

TEAM = yaml.safe_load(Path(__file__).with_name("runs.yaml").read_bytes())
FLOORS = {"repeated tasks": 0.99, "outcomes": 0.99, "objections": 0.99, "buried facts": 0.99}
"""The share of the questions whose context has the text that they need, for each kind."""
CONTEXT_TOKENS = 500
"""Less than any one run takes, so that the context has to choose."""


@pytest.fixture
def slow_clock():
    """pytest-trio runs a test on the clock among its arguments."""
    return SlowClock()


@pytest.fixture
async def newcomer(tmp_path, database_target):
    """A client for a new agent of a project whose other agents have stored the runs."""
    async with quiet_node(tmp_path / "node", dsn_of(database_target)) as (services, listeners):
        port = services.reloader.current.agent_port.settings()
        await listeners.start(listener.serve, services, port)
        async with open_client(tmp_path / "node", connect_timeout_s=60) as client:
            project = await client.project("team")
            for run in TEAM["runs"]:
                await replay(project, run)
            yield await project.agent("newcomer")


def turns_of(run):
    return [said for turn in run["turns"] for said in turn.items()]


async def replay(project, run):
    for minute, (name, text) in enumerate(turns_of(run)):
        who = {"role": "assistant", "name": name} if minute else {"role": "user"}
        turn = {**who, "content": text, "created_at": moment(run["day"], minute).isoformat()}
        agent = await project.agent(name)
        await agent.append_turns(run["key"], [turn], only_new=True)


def questions(kind):
    """Each question of a kind, with all the strings that its context needs."""
    for question, needed in TEAM["questions"][kind].items():
        yield question, [needed] if isinstance(needed, str) else needed


async def test_the_context_reaches_its_floor_for_each_kind_of_question(newcomer, slow_clock):
    below = {}
    for kind, asked in TEAM["questions"].items():
        missed = []
        for question, needed in questions(kind):
            context = await newcomer.context(question, CONTEXT_TOKENS, now=NOW)
            if not all(each in context.text for each in needed):
                missed.append(question)
        print(f"{kind}: {(share := (len(asked) - len(missed)) / len(asked)):.3f}", missed)
        if share < FLOORS[kind]:
            below[kind] = missed
    assert not below


def test_each_answer_is_in_exactly_one_turn():
    texts = [text for run in TEAM["runs"] for _, text in turns_of(run)]
    for kind in TEAM["questions"]:
        for question, needed in questions(kind):
            assert all(sum(each in text for text in texts) == 1 for each in needed), question


def test_no_result_shares_a_word_with_its_task():
    for run in TEAM["runs"]:
        (_, task), *_, (_, result) = turns_of(run)
        assert task in TEAM["questions"]["repeated tasks"]
        assert not words(task) & words(result), run["key"]


def words(text):
    return set(re.findall(r"\w+", text.lower()))
