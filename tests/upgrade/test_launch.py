"""Rules, subscriptions, shared items, retired agents and runs of a release are whole, and work.

`launch.py` describes the data. Tests with the fixture `alone` only read, on a node without peers,
so that no peer can make up for what the upgrade has lost. The others get a new mesh each.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import yaml

from ops.mesh import evidence
from ops.mesh.nodes import Node
from tests.e2e.programs import ask, hits
from tests.upgrade import launch
from tests.upgrade.archives import caller, recorded_answers, running_alone, running_mesh, unpack
from tests.upgrade.exceptions import assert_deliberate
from tests.upgrade.launch import AGENTS, HOME, PROJECT, RETIRED, USER, shared_items, texts_of
from tests.upgrade.replay import SEVENTH, Caller, replay, since, until

pytestmark = pytest.mark.slow
for_each_release = pytest.mark.parametrize("mesh", since(SEVENTH), indirect=True)


@dataclass
class Member:
    """A running node on a recorded workspace, and what the release has recorded of it."""

    commit: str
    node: Node
    http: Caller
    recorded: dict[str, Any]

    @property
    def reader(self) -> str:
        return AGENTS[self.node.name][0]

    def texts(self, user: str | None = None, **filters: Any) -> set[str]:
        return texts_of(self.http, self.reader, user, **filters)

    def count_rows(self, condition: str) -> int:
        """How many rows of `memories`, deleted ones included, meet a condition in SQL."""
        return evidence.query(self.node, f"SELECT count(*) FROM memories WHERE {condition}")[0][0]


def member(commit: str, node: Node) -> Member:
    return Member(commit, node, caller(node), recorded_answers(commit)["launch"][node.name])


@pytest.fixture(
    scope="module",
    params=[(commit, name) for commit in since(SEVENTH) for name in AGENTS],
    ids="-".join,
)
def alone(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    commit, name = request.param
    with running_alone(unpack(commit, tmp_path_factory.mktemp(commit)), name) as node:
        started = member(commit, node)
        with closing(started.http.http):
            yield started


@pytest.fixture
def mesh(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[str, Member]]:
    """The members `a` and `b` by name, once they have compared what they hold.

    A mesh is slow to start, so it is that of 0.7 unless a test is marked `for_each_release`.
    """
    commit = getattr(request, "param", SEVENTH)
    files = unpack(commit, tmp_path_factory.mktemp(commit))
    with running_mesh(files) as (first, second):
        a, b = member(commit, first), member(commit, second)
        with closing(a.http.http), closing(b.http.http):
            yield {"a": a, "b": b}


def has_run_its_rules(one: Member) -> bool:
    """Whether the run that was overdue at the start is over; the next one is an hour away."""
    rules = [each for each in one.http.get("/api/retention")["retention"] if each.get("rule")]
    last_run = rules[0]["last_run"]
    an_hour_ago = datetime.now(UTC) - timedelta(hours=1)
    return last_run is not None and datetime.fromisoformat(last_run) > an_hour_ago


def run_texts(user: str | None) -> list[str]:
    return [text for _, _, text in launch.RUN_TURNS[user]]


def transcript(one: Member, **session: str) -> list[str]:
    return [
        each["content"] for each in one.http.get("/api/sessions/transcript", **session)["turns"]
    ]


def test_every_stored_value_is_unchanged(alone: Member) -> None:
    assert {each["status"] for each in alone.recorded["values"]} == {200}
    assert_deliberate(alone.commit, replay(alone.http, alone.recorded, "values"))


# Retention


def test_what_rules_have_deleted_stays_deleted(alone: Member) -> None:
    assert alone.texts(agent="monitor") == {*launch.KEPT_ROUTINES.values()}
    assert not {*hits(alone.node, alone.reader, "audit of the brakes")} & {*launch.AUDITS}


def test_the_rules_still_delete_what_is_due_and_nothing_else(mesh: dict[str, Member]) -> None:
    a, b = mesh.values()
    # That run would delete the new texts before both nodes are seen to have them.
    until(lambda: has_run_its_rules(a) and has_run_its_rules(b))
    before = a.texts()
    routine, turn = "The boiler was descaled", "Is the yard open at night?"
    old = {"created_at": launch.LONG_AGO}
    note = {"agent_id": "monitor", "content": routine, "tags": "routine", "general": True}
    a.http.post("/api/memory/remember", **note, **old)
    said = [{"role": "user", "content": turn} | old]
    chat = {"agent_id": "writer", "session": "at night", "visibility": "global"}
    b.http.post("/api/sessions/append", messages=said, general=True, **chat)
    until(lambda: a.texts() == b.texts() == before | {routine, turn})

    for each in (a, b):
        each.http.post("/api/repair/retention-sweep")
    until(lambda: a.texts() == b.texts() == before)


@for_each_release
def test_what_a_mistaken_rule_has_deleted_is_recovered_on_both_nodes(
    mesh: dict[str, Member],
) -> None:
    a, b = mesh.values()
    still_due = (launch.OLD_ROUTINE, *launch.OLD_TURNS, launch.OLD_SUMMARY)
    done = ask(a.node, "retention", "recover", "--json")
    assert done == {"recovered": len(launch.AUDITS), "still_due": len(still_due), "refused": 0}
    expected = {*launch.AUDITS, *launch.KEPT_ROUTINES.values()}
    until(lambda: a.texts(agent="monitor") == b.texts(agent="monitor") == expected)
    assert hits(a.node, a.reader, "audit of the brakes")[0] == launch.AUDITS[0]


def test_a_conversation_is_recovered_once_its_ttl_is_lifted(mesh: dict[str, Member]) -> None:
    a = mesh["a"]
    owner = {key: launch.OLD_CHAT[key] for key in ("agent_id", "user_id")}
    assert a.http.get("/api/sessions", **owner)["sessions"] == []
    config = yaml.safe_load((a.node.workspace / "agent.yaml").read_bytes())
    del config["retention"]["conversation_ttl"]
    a.node.write_config(config)
    a.http.post("/api/reload")

    a.http.post("/api/retention/recover")
    (session,) = a.http.get("/api/sessions", **owner)["sessions"]
    assert session["summary"] == launch.OLD_SUMMARY
    assert transcript(a, **launch.OLD_CHAT) == [*launch.OLD_TURNS]
    assert launch.OLD_ROUTINE not in a.texts()


# Subscriptions


def test_subscriptions_keep_their_deliveries_and_numbers(alone: Member) -> None:
    assert alone.recorded["watches"]
    for name, deliveries in alone.recorded["watches"].items():
        watch = launch.WATCHES[name]
        assert {*watch.texts} <= {text for _, text in deliveries}
        (position, _), *later = deliveries
        assert launch.resume(alone.node.workspace, watch, after=position) == later


@for_each_release
def test_a_resumed_watch_gets_what_was_shared_since_the_upgrade(mesh: dict[str, Member]) -> None:
    wanted = {
        "subject": "The battery packs need new battery cells",
        "filter": "The permit runs out tomorrow",
        "user": "A brass bell was ordered",
    }
    for name, watch in launch.WATCHES.items():
        author, home = mesh[HOME[watch.author]], mesh[HOME[watch.agent]]
        common = {"agent_id": watch.author, "visibility": "global"} | launch.for_user(watch.user)
        common["general"] = watch.user is None
        unwanted = f"The canteen serves soup to the {watch.author}"
        author.http.post("/api/memory/remember", content=unwanted, **common)
        author.http.post("/api/memory/remember", content=wanted[name], tags=watch.tags, **common)
        shared = {unwanted, wanted[name]}
        until(lambda home=home, watch=watch, shared=shared: shared <= home.texts(watch.user))

        last, _ = home.recorded["watches"][name][-1]
        assert launch.resume(home.node.workspace, watch, after=last) == [[last + 1, wanted[name]]]


# Shared items


def test_the_last_put_or_delete_of_each_key_counts(alone: Member) -> None:
    for user in (None, USER):
        last = {key: text for _, owner, key, text in launch.ITEM_WRITES if owner == user}
        expected = {key: text for key, text in last.items() if text is not None}
        for agent in AGENTS[alone.node.name]:
            assert shared_items(alone.http, agent, launch.PLAN, user) == expected


def test_a_node_reads_the_newest_value_that_it_has_of_a_contested_item(alone: Member) -> None:
    own = launch.CONTESTED_WRITES[alone.reader]
    assert shared_items(alone.http, alone.reader, launch.CONTESTED) == {launch.CONTESTED_KEY: own}
    live = f"source_id = '{launch.CONTESTED_KEY}' AND deleted_at IS NULL"
    assert alone.count_rows(live) == {"a": 2, "b": 1}[alone.node.name]


def test_members_agree_on_a_contested_item_and_new_writes_win(mesh: dict[str, Member]) -> None:
    a, b = mesh.values()

    def both_read(namespace: list[str], expected: dict[str, str]) -> bool:
        return all(shared_items(each.http, each.reader, namespace) == expected for each in (a, b))

    _, newer = launch.CONTESTED_WRITES.values()
    until(lambda: both_read(launch.CONTESTED, {launch.CONTESTED_KEY: newer}))
    live = f"source_id = '{launch.CONTESTED_KEY}' AND deleted_at IS NULL"
    until(lambda: a.count_rows(live) == b.count_rows(live) == 1)

    written = {"toll": "15 euros", "draft": "second thoughts"}
    for key, text in written.items():
        launch.write_item(a.http, "researcher", launch.PLAN, key, text, None, general=True)
    for key in ("motto", "venue"):
        launch.write_item(b.http, "writer", launch.PLAN, key, None, None)
    until(lambda: both_read(launch.PLAN, written))


# The retired agent


def test_the_findings_of_a_retired_agent_stay_with_their_author(alone: Member) -> None:
    assert alone.texts(agent=RETIRED, type="fact") == {*launch.FINDINGS}
    found = hits(alone.node, alone.reader, "when does Lumo deliver the motors?")
    assert [each for each in found if "Lumo" in each] == [launch.FINDINGS[0]]
    assert alone.count_rows(f"content = '{launch.PRIVATE_DOUBT}'") == 0


def test_a_retired_agent_makes_no_calls_until_it_starts_again(mesh: dict[str, Member]) -> None:
    a, b = mesh.values()
    (retired,) = a.http.get("/api/agents")["retired"]
    assert retired["name"] == RETIRED
    note = {"agent_id": RETIRED, "content": "Orla sells mudguards"}
    assert "has retired" in a.http.http.post("/api/memory/remember", json=note).text

    again = a.http.post("/api/agents", name=RETIRED, project=PROJECT, read_policy="shared")
    assert again["id"] == retired["id"]
    a.http.post("/api/memory/remember", **note)
    until(lambda: b.texts(agent=RETIRED, type="fact") == {*launch.FINDINGS, note["content"]})


def test_a_retired_agent_is_erased_with_its_correction(mesh: dict[str, Member]) -> None:
    a, b = mesh.values()
    before, its_own = a.texts(), a.texts(agent=RETIRED)
    assert its_own > {*launch.FINDINGS}
    erased = a.node.command("erase", "agent", RETIRED, "--yes", "--json", "--wait", "closed")
    assert json.loads(erased.stdout)["state"] == "closed", erased.stderr
    until(lambda: a.texts() == b.texts() == (before - its_own) | {launch.OUTDATED_FINDING})
    assert "retired" not in a.http.get("/api/agents")


# A team's run


@pytest.mark.parametrize("user", launch.RUN_TURNS)
def test_a_node_has_the_turns_of_all_agents_of_a_run(alone: Member, user: str | None) -> None:
    asked = {"agent_id": AGENTS[alone.node.name][-1], "type": "turn"}  # it has no private turns
    own = {} if user is None else {"user_id": user, "include_general": False}
    turns = alone.http.get("/api/memories", **asked, **own)["memories"]
    turns.sort(key=lambda each: each["created_at"])
    assert {(each["sequence"], each["visibility"]) for each in turns} == {(launch.RUN, "global")}
    told = [(each["agent"], each["metadata"]["role"], each["content"]) for each in turns]
    assert told == [*launch.RUN_TURNS[user]]


@pytest.mark.parametrize("user", launch.RUN_TURNS)
def test_a_run_is_read_as_one_conversation(alone: Member, user: str | None) -> None:
    asked = {"agent_id": AGENTS[alone.node.name][-1]}  # it has no private turns
    asked |= {} if user is None else {"user_id": user, "include_general": False}
    said = run_texts(user)
    listed = alone.http.get("/api/memories", sequence=launch.RUN, type="turn", **asked)["memories"]
    assert [each["content"] for each in listed] == said

    found = alone.http.post("/api/memory/recall", query=said[1], limit=1, around=1, **asked)
    assert [each["content"] for each in found["results"][0]["around"]] == [said[0], said[2]]

    text = alone.http.post("/api/context", query=said[0], max_tokens=2_000, **asked)["text"]
    lines = text.partition(f'conversation "{launch.RUN}":\n')[2].splitlines()
    assert [line.partition(": ")[2] for line in lines[: len(said)]] == said


def test_an_agent_continues_its_part_of_a_run(mesh: dict[str, Member]) -> None:
    a, b = mesh.values()
    for user, turns in launch.RUN_TURNS.items():
        new = f"The writer has nothing to add for {user or 'the team'}."
        launch.append_turn(b.http, "writer", user, "assistant", new, general=user is None)
        earlier = [text for agent, _, text in turns if agent == "writer"]
        session = {"agent_id": "writer", "session": launch.RUN} | launch.for_user(user)
        assert transcript(b, **session) == [*earlier, new]
        expected = {*run_texts(user), new}
        until(lambda user=user, expected=expected: a.texts(user, type="turn") == expected)


def test_the_private_data_of_a_user_stays_with_its_agent(mesh: dict[str, Member]) -> None:
    private = {text for data in launch.PRIVATE_DATA.values() for text in data}
    for name, each in mesh.items():
        for agent in AGENTS[name]:
            own = {*launch.PRIVATE_DATA.get(agent, ())}
            assert texts_of(each.http, agent, USER) & private == own
            assert texts_of(each.http, agent) & {*private, *run_texts(USER)} == set()


@for_each_release
def test_a_user_is_erased_on_both_nodes_and_the_run_without_a_user_stays(
    mesh: dict[str, Member],
) -> None:
    a, b = mesh.values()
    of_user = f"user_id = '{USER}'"
    assert min(a.count_rows(of_user), b.count_rows(of_user)) > len(run_texts(USER))
    options = ("--project", PROJECT, "--yes", "--json", "--wait", "closed")
    erased = a.node.command("erase", "user", USER, *options)
    assert json.loads(erased.stdout)["state"] == "closed", erased.stderr
    for each in (a, b):
        assert each.count_rows(of_user) == 0
        for table in ("sessions", "subscriptions"):
            assert evidence.query(each.node, f"SELECT FROM {table} WHERE {of_user}") == []
        assert each.texts(type="turn") == {*run_texts(None)}
