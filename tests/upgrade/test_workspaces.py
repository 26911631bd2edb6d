"""A node opens the workspace of each release with everything in it, and answers as it did."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from ops.mesh import evidence
from ops.mesh.nodes import Node
from storage.identity.keyring import KeyStore, agent_id_of, public_bytes
from storage.model import id_text
from tests.e2e.programs import ask, hits, programs, say
from tests.support.warm_program import WarmNode
from tests.upgrade import surface
from tests.upgrade.archives import caller, install, recorded_answers, recorded_surface, unpack
from tests.upgrade.exceptions import assert_deliberate
from tests.upgrade.replay import (
    BANK,
    CHANGED_SESSIONS,
    COMMITS,
    FIFTH,
    FIRST,
    FOURTH,
    NINTH,
    PROMPTS,
    REMOVED_TOWN,
    REPORTS,
    SECOND,
    SEVENTH,
    SHOP,
    SIXTH,
    SPOOLED,
    TEAM,
    TEAM_NOTES,
    THIRD,
    TRAVELLER,
    TWICE_STORED,
    Caller,
    deliveries_of,
    exchanges,
    replay,
    since,
    until,
)

pytestmark = pytest.mark.slow


@dataclass
class Upgraded:
    """A running node on the workspace `a` of a release; `peer` has `b` and is not started."""

    commit: str
    node: Node
    peer: Node
    http: Caller
    files: Path
    ids: dict[str, str]
    changed: dict[str, list[str]]  # from the recorded answers, and between graph and rows


@pytest.fixture(scope="module", params=COMMITS)
def upgraded(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Upgraded]:
    commit = request.param
    files = unpack(commit, tmp_path_factory.mktemp(commit))
    recorded = recorded_answers(commit)
    with programs("a", "b") as (node, peer):
        install(files / "a", node, listen=node.address)
        node.start()
        http = caller(node)
        if commit == FIRST:
            recorded = with_new_agent_ids(recorded, http)
        changed = {
            "values": replay(http, recorded, "values"),
            "graph": list(http.post("/api/audit/graph")["drift"]),
            "fields": replay(http, recorded, "fields"),  # last, since these requests write
        }
        yield Upgraded(commit, node, peer, http, files, recorded["ids"], changed)
        http.http.close()


def with_new_agent_ids(recorded: dict[str, Any], http: Caller) -> dict[str, Any]:
    """Agents of the first release get ids that are derived from their keys."""
    text = json.dumps(recorded)
    for each in recorded["values"]:
        if each["route"].startswith("/api/agents/"):
            text = text.replace(each["answer"]["id"], http.get(each["route"])["id"])
    return json.loads(text)


def test_every_stored_value_is_unchanged(upgraded: Upgraded) -> None:
    assert_deliberate(upgraded.commit, upgraded.changed["values"])


def test_the_file_keeps_the_two_defaults_that_would_send_or_claim_more(upgraded: Upgraded) -> None:
    assert_old_defaults_are_written(upgraded.node)


def assert_old_defaults_are_written(node: Node) -> None:
    written = yaml.safe_load((node.workspace / "agent.yaml").read_bytes())
    assert written["gossip"]["keep_users"] is False
    assert written["erasure"]["backup_window"] is None


def test_answers_keep_their_fields(upgraded: Upgraded) -> None:
    assert_deliberate(upgraded.commit, upgraded.changed["fields"])


@pytest.mark.parametrize("upgraded", COMMITS[-1:], indirect=True)
def test_routes_tools_and_metrics_are_still_there(upgraded: Upgraded) -> None:
    recorded = {fact for fact in recorded_surface() if surface.is_served(fact)}
    present = upgraded.http.surface()
    broken = surface.removed(recorded, present) + surface.newly_required(recorded, present)
    assert_deliberate(upgraded.commit, broken)


def test_memories_are_found_by_meaning_and_words(upgraded: Upgraded) -> None:
    node = upgraded.node
    assert hits(node, "ann", "when do releases ship?")[0].startswith("Releases ship on Tuesday")
    assert hits(node, "Zoë", "図書館")[0] == "図書館は月曜日に休む 📚"
    assert upgraded.changed["graph"] == []


def test_agents_have_ids_that_are_made_from_their_keys(upgraded: Upgraded) -> None:
    keys = KeyStore(upgraded.node.workspace / "keys")
    ids = {id_text(each): each for each in keys.agent_ids()}
    agents = upgraded.http.get("/api/agents")["agents"]
    assert {"default", "ann", "Zoë", "returner"} <= {each["name"] for each in agents}
    for each in agents:
        key = keys.agent(ids[each["id"]])
        assert key is not None
        assert id_text(agent_id_of(public_bytes(key))) == each["id"], each["name"]


def test_the_role_of_the_node_owns_no_table_any_more(upgraded: Upgraded) -> None:
    owners = "SELECT DISTINCT tableowner FROM pg_tables WHERE schemaname = 'public'"
    assert [row[0] for row in evidence.query(upgraded.node, owners)] == ["mnemesh_owner"]


def test_evidence_verifies_as_written_then_and_as_written_now(
    upgraded: Upgraded, tmp_path: Path
) -> None:
    node, then = upgraded.node, upgraded.files / "evidence"
    say(node, "ledger", "check")
    say(node, "certificate", upgraded.ids["erasure"], "-o", str(tmp_path))
    assert (tmp_path / "certificate.json").read_bytes() == (then / "certificate.json").read_bytes()
    # Without a keyring, backups are still pending.
    expected = 0 if upgraded.commit in since(FOURTH) else 2
    archive = tmp_path / "evidence.zip"
    say(node, "certificate", upgraded.ids["erasure"], "-o", str(archive))
    assert "disagree" not in say(node, "erasure", "list")
    assert node.api.get(f"/api/erasures/{upgraded.ids['erasure']}")["confirmed"] is True
    for folder in (then, tmp_path, archive):
        checked = node.command("verify", str(folder), "--trust", str(then / "trust.json"))
        assert checked.returncode == expected, checked.stdout


def test_deletions_holds_and_fences_stay_in_force(upgraded: Upgraded) -> None:
    http, ids = upgraded.http, upgraded.ids
    assert http.post("/api/memory/recover", agent_id="ann", id=ids["deleted"])["id"]
    assert http.post("/api/memory/forget", agent_id="ann", id=ids["held"])["held"] == [ids["held"]]
    again = http.post("/api/memory/remember", agent_id="Zoë", content="図書館は月曜日に休む 📚")
    assert again["id"] == ids["japanese"]
    fences = "SELECT count(*) FROM fences WHERE erasure_id IN ('{erasure}', '{project erasure}')"
    assert evidence.query(upgraded.node, fences.format_map(ids))[0][0] == 2


def test_an_export_is_imported(upgraded: Upgraded) -> None:
    file, http = upgraded.files / "export.jsonl", upgraded.http
    http.post("/api/agents", name="heir")
    say(upgraded.node, "import", str(file), "--as", "heir")
    exported = [json.loads(line) for line in file.read_text(encoding="utf-8").splitlines()]
    stored = http.get("/api/memories", agent_id="heir")["memories"]
    assert exported
    assert sorted((m["content"], m["tags"], m["created_at"]) for m in stored) == sorted(
        (m["content"], m["tags"], m["created_at"]) for m in exported
    )


@pytest.mark.parametrize("upgraded", [FIRST], indirect=True)
def test_the_mesh_continues(upgraded: Upgraded) -> None:
    node, peer, ids = upgraded.node, upgraded.peer, upgraded.ids
    install(upgraded.files / "b", peer, peers=[node.address])
    peer.start()
    until(lambda: node.api.has("ann", ids["copy"]) and peer.api.has("bob", ids["shared"]))
    until(lambda: peer.api.has("bob", ids["reopened"]))
    for name in ("forgotten", "recalled", "erased", "erased at peer"):
        assert not node.api.has("ann", ids[name])
        assert not peer.api.has("bob", ids[name])

    peer.api.forget("bob", [ids["copy"]])
    until(lambda: not node.api.has("ann", ids["copy"]))
    erased = node.command("erase", "agent", "returner", "--yes", "--json", "--wait", "closed")
    assert json.loads(erased.stdout)["state"] == "closed", erased.stderr
    assert not peer.api.has("bob", ids["reopened"])


@pytest.mark.parametrize("upgraded", since(SECOND), indirect=True)
def test_secrets_tokens_and_tasks_are_there(upgraded: Upgraded) -> None:
    node, ids = upgraded.node, upgraded.ids
    assert say(node, "secrets", "get", "API_KEY").strip() == "a secret value"
    task = upgraded.http.rpc("/a2a/jsonrpc", "GetTask", {"id": ids["task"]})
    assert task["status"]["state"] == "TASK_STATE_COMPLETED"
    headers = {"Authorization": f"Bearer {ids['token']}"}
    who = upgraded.http.http.get("/api/auth/whoami", headers=headers)
    # A token lasts a year at most. Its expiry is checked after its signature.
    assert who.is_success or "expired" in who.text


@pytest.mark.parametrize("upgraded", since(THIRD), indirect=True)
def test_users_stay_apart_held_restricted_and_erased(upgraded: Upgraded) -> None:
    def recall(user: str) -> set[str]:
        asked = {"agent_id": "shop", "user_id": user, "query": "allergic to walnuts"}
        found = upgraded.http.post("/api/memory/recall", **asked)["results"]
        return {each["content"] for each in found if "walnuts" in each["content"]}

    assert recall("ida") == {"I am allergic to walnuts, says ida"}
    assert recall("restricted") == recall("erased") == set()
    note = {"agent_id": "shop", "user_id": "restricted", "content": "A new note"}
    assert upgraded.http.http.post("/api/memory/remember", json=note).is_client_error
    (held,) = upgraded.http.get(
        "/api/memories", agent_id="shop", user_id="held", include_general=False
    )["memories"]
    kept = upgraded.http.post("/api/memory/forget", agent_id="shop", user_id="held", id=held["id"])
    assert kept["held"] == [held["id"]]


@pytest.mark.parametrize("upgraded", since(THIRD), indirect=True)
def test_a_spooled_turn_is_stored_and_cold_memories_are_found(upgraded: Upgraded) -> None:
    until(lambda: SPOOLED in hits(upgraded.node, "hooked", "where is the deploy key?"))
    assert upgraded.http.get("/api/status")["cold"]
    assert sum("greenhouse" in each for each in hits(upgraded.node, "ann", "greenhouse log")) == 8


@pytest.mark.parametrize("upgraded", since(THIRD), indirect=True)
def test_members_that_were_relayed_link_again(upgraded: Upgraded) -> None:
    node, peer, ids = upgraded.node, upgraded.peer, upgraded.ids
    with programs("c") as (third,):
        for each in (peer, third):
            install(upgraded.files / each.name, each, peers=[node.address], name=each.name)
            each.spawn()
        for each in (peer, third):
            each.wait_ready()
        assert peer.api.has("bob", ids["relayed"])
        third.api.forget("cleo", [ids["relayed"]])
        until(lambda: not peer.api.has("bob", ids["relayed"]))

        def routes() -> dict[str, str]:
            return {one["name"]: one["route"] for one in peer.api.get("/api/members")["members"]}

        until(lambda: routes().get("c") == "relayed")


@pytest.mark.parametrize("upgraded", since(FOURTH), indirect=True)
def test_a_correction_stays_in_force(upgraded: Upgraded) -> None:
    found = hits(upgraded.node, "ann", "how long do I roast the carrots?")
    assert [each for each in found if "carrots" in each] == [
        "For dinner, roast the carrots for forty minutes"
    ]


@pytest.mark.parametrize("upgraded", since(FOURTH), indirect=True)
def test_a_profile_keeps_its_statements(upgraded: Upgraded) -> None:
    def profile() -> str:
        return upgraded.http.get("/api/profile", agent_id="shop", user_id="vera")["text"]

    expected = ("I'm vegetarian", "always answer in French", "collects her orders")
    until(lambda: all(each in profile() for each in expected))  # an upgrade may read them anew


@pytest.mark.parametrize("upgraded", since(FOURTH), indirect=True)
def test_turns_stay_in_their_repository(upgraded: Upgraded) -> None:
    def recall(repository: str) -> set[str]:
        asked = {"agent_id": "hooked", "query": "staging server, deploy key"}
        found = upgraded.http.post("/api/memory/recall", repository=repository, **asked)["results"]
        return {each["content"] for each in found}

    until(lambda: recall(SHOP) == {PROMPTS[SHOP], SPOOLED})
    assert recall(BANK) == {PROMPTS[BANK]}


@pytest.mark.parametrize("upgraded", since(FIFTH), indirect=True)
def test_sessions_continue_without_their_edited_and_forgotten_turns(upgraded: Upgraded) -> None:
    """The application still has the forgotten exchanges, and sends its whole history."""
    http = upgraded.http
    forgotten_at = {"start": 0, "middle": 1, "end": 2}
    for session, kept in CHANGED_SESSIONS.items():
        sent = [*kept, "Porto"]
        if session != "edited":
            sent.insert(forgotten_at[session.split()[-1]], REMOVED_TOWN)
        http.post("/api/sessions/append", session=session, messages=exchanges(*sent), **TRAVELLER)
        turns = http.get("/api/sessions/transcript", session=session, **TRAVELLER)["turns"]
        expected = exchanges(*kept, "Porto")
        assert [each["content"] for each in turns] == [each["content"] for each in expected]
    found = http.post("/api/memory/recall", query=REMOVED_TOWN, **TRAVELLER)["results"]
    assert [each for each in found if REMOVED_TOWN in each["content"]] == []


@pytest.mark.parametrize("commit", since(SIXTH))
@pytest.mark.parametrize("name", TEAM)
def test_a_member_keeps_its_copies_corrections_and_deliveries(
    commit: str, name: str, tmp_path: Path
) -> None:
    """The member runs alone, so no peer can make up for what the upgrade has lost."""
    recorded = recorded_answers(commit)["members"][name]
    agent = TEAM[name]
    with programs(name) as (node,):
        install(unpack(commit, tmp_path) / name, node, name=name)
        node.start()
        assert caller(node).texts_by_id(agent) == recorded["texts"]
        assert {TEAM_NOTES["edited"], TEAM_NOTES["rule"]} <= {*recorded["texts"].values()}
        found = hits(node, agent, "how long do I boil the beans?")
        assert [each for each in found if "beans" in each] == [TEAM_NOTES["current"]]
        (position, _), *later = recorded["deliveries"]
        assert later
        assert deliveries_of(node.workspace, agent, after=position) == later


def test_a_graph_that_passed_the_trial_of_its_release_is_tried_again(tmp_path: Path) -> None:
    with programs("c") as (node,):
        install(unpack(SIXTH, tmp_path) / "c", node, name="c")
        node.start()
        status = node.api.get("/api/status")
        assert status["resident"] > REPORTS
        assert (status["hot"]["index"], status["hot"]["snapshot_refused"]) == ("graph", None)
        assert "of the allowed" not in status["hot"]["index_reason"]


@pytest.mark.parametrize("upgraded", since(SIXTH), indirect=True)
def test_a_forget_reaches_the_copies_that_the_release_has_superseded(upgraded: Upgraded) -> None:
    def count_rows() -> int:
        query = f"SELECT count(*) FROM memories WHERE content LIKE '%{TWICE_STORED[1]}%'"
        return evidence.query(upgraded.node, query)[0][0]

    found = upgraded.http.get("/api/sessions/transcript", session="stored twice", **TRAVELLER)
    ids = [each["id"] for each in found["turns"][-2:]]
    assert count_rows() == 4
    upgraded.http.post("/api/memory/forget", ids=ids, **TRAVELLER)
    assert count_rows() == 0


@contextmanager
def restored(backup: Path, *options: str) -> Iterator[Caller]:
    """A running node on a restored backup."""
    with programs("unused") as (made,):
        node = WarmNode("restored", made.workspace.with_name("restored"), made.log, 0, {})
        try:
            ask(node, "restore", str(backup), "--alone", "--accept", "--json", *options)
            written = yaml.safe_load((node.workspace / "agent.yaml").read_bytes())
            kept = written.keys() & {"backup", "retention", "a2a"}  # or old rows would be purged
            node.config = {name: written[name] for name in kept}
            node.write_config({"network": {"port": 0}})
            node.start()
            assert_old_defaults_are_written(node)
            yield caller(node)
        finally:
            node.kill()


def restorable_answers(commit: str) -> dict[str, Any]:
    """A restore drops the tickets, which may have been used or revoked since."""
    recorded = recorded_answers(commit)
    recorded["values"] = [each for each in recorded["values"] if each["route"] != "/api/tickets"]
    if commit in since(SEVENTH):
        recorded["values"] += recorded["launch"]["a"]["values"]
    if commit in since(NINTH):
        recorded["values"] += recorded["clinic"]["a"]["values"]
    return recorded


@pytest.mark.parametrize("commit", since(SECOND))
def test_a_backup_is_restored(commit: str, tmp_path: Path) -> None:
    with restored(unpack(commit, tmp_path) / "backup") as http:
        assert_deliberate(commit, replay(http, restorable_answers(commit), "values"))


@pytest.mark.parametrize("commit", since(FOURTH))
def test_an_encrypted_backup_is_restored_without_what_was_deleted_since(
    commit: str, tmp_path: Path
) -> None:
    files = unpack(commit, tmp_path)
    with restored(files / "encrypted", "--keyring", str(files / "keyring")) as http:

        def memories(user: str) -> list[str]:
            asked = {"agent_id": "shop", "user_id": user, "include_general": False}
            return [each["content"] for each in http.get("/api/memories", **asked)["memories"]]

        assert memories("departed") == []
        assert memories("forgetful") == ["I am allergic to walnuts, says forgetful"]
        assert_deliberate(commit, replay(http, restorable_answers(commit), "values"))
