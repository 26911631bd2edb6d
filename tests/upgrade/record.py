"""Record a release for the upgrade tests: `python -m tests.upgrade.record COMMIT VENV`.

VENV is an environment in which that release is installed. Two of its nodes form a mesh and store
every kind of data; from 0.3 on, a third one joins by ticket. The results go to `releases/COMMIT/`:

- `workspaces.tar.xz`: the workspaces with their databases as SQL, the release's example
  configuration, and what it wrote on request: an export, evidence and a backup; from 0.4 on,
  also the keyring and an encrypted backup; from 0.8 on, the transcript of a coding assistant;
  from 0.9 on, the files that were imported.
- `answers.json`: requests with the release's answers, and the ids of what was stored; from 0.6 on,
  also what each member held and had delivered; from 0.7 on, the same for the project `launch`,
  which `record_launch.py` fills; from 0.8 on, also for the project `garage` of `record_garage.py`;
  from 0.9 on, also for the project `clinic` of `record_clinic.py`, and for `record_defaults.py`.
- `surface.txt`: see `surface.py`. Only that of the last release is kept.

Record each new release once and commit the folder. The archive knows no address but a former
loopback port of `a`, so a test that starts other nodes from it configures where they dial.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from ops.mesh.nodes import free_port
from tests.upgrade import surface
from tests.upgrade.record_clinic import record_clinic, store_clinic
from tests.upgrade.record_defaults import ask_defaults, store_defaults
from tests.upgrade.record_garage import leave_text_waiting, record_garage, store_garage
from tests.upgrade.record_launch import contest_item, record_launch, store_launch
from tests.upgrade.released import Released
from tests.upgrade.replay import (
    BANK,
    CHANGED_SESSIONS,
    EIGHTH,
    FIFTH,
    FIRST,
    FOURTH,
    NINTH,
    PROMPTS,
    RELEASES,
    REMOVED_TOWN,
    REPORTS,
    SECOND,
    SEVENTH,
    SHOP,
    SIXTH,
    SPOOLED,
    TEAM,
    TEAM_NOTES,
    TRAVELLER,
    TWICE_STORED,
    deliveries_of,
    exchanges,
    since,
    until,
)

FOOD = "cooking, recipes, dinner and food"
TEN_YEARS = {
    **dict.fromkeys(("soft_deleted_ttl", "history_ttl", "completed_job_ttl"), "3650d"),
    **dict.fromkeys(("delivery_retention_d", "tomb_min_retention_d"), 3650),
}
"""Retention must not remove anything from the archive while it is in use."""
NOT_ARCHIVED = ("memory/pg", ".daemon/logs", ".daemon/lock", ".daemon/agent.sock")


def form_mesh(a: Released, b: Released, *, is_first: bool, has_names: bool) -> None:
    limits = {"rate_limits": {name: {"max": 1000} for name in ("admin", "forceDelete")}}
    for node in (a, b):
        node.configure(retention=TEN_YEARS, auth=limits, a2a={"task_retention_days": 3650})
    if not is_first:
        a.configure(
            pipeline={"enabled": True},
            knowledge={"supersede": False},
            telemetry={"recall_qa_enabled": True},
            erasure={"content_suppression": "365d"},
        )
    names = {node: {"name": node.workspace.name} if has_names else {} for node in (a, b)}
    a.configure(gossip=names[a])
    a.start()
    a.post("/api/projects", name="team")
    pem = b.cli("node", "certificate")
    b.cli("init", "--join", "-", stdin=a.cli("project", "admit", "team", "-", stdin=pem))
    a.stop()  # it listens only now, so that its address is not in the access list
    address, repair = f"127.0.0.1:{free_port()}", {"period_s": 2}
    a.configure(gossip={"listen": address, "repair": repair} | names[a])
    b.configure(gossip={"peers": [address], "repair": repair} | names[b])
    a.start()
    b.start()


def store_memories(a: Released, b: Released) -> dict[str, str]:
    """Store what all releases know; returns ids by name."""
    shared = {"project": "team", "read_policy": "shared", "description": FOOD}
    for node, name in (a, "ann"), (a, "leaver"), (a, "returner"), (b, "bob"), (b, "parted"):
        node.post("/api/agents", name=name, **shared)
    a.post("/api/agents", name="Zoë", read_policy="group", policy_group="night")
    a.post("/api/agents", name="removed")
    a.post("/api/projects", name="pilot")
    a.post("/api/agents", name="tester", project="pilot")
    team, own = {"project": "team"}, {"project": "team", "visibility": "private"}
    ids = {
        "rich": a.remember(
            "ann", "Releases ship on Tuesday\n\n```sh\nmake  ship\n```", tags=["ops", "a/b"],
            type="rule", who="Ann", importance=0.75, pinned=True, scope="work", source_type="doc",
            source_id="handbook", idempotency_key="key-1", created_at="2024-02-29T12:00:00Z",
            expires_at="2100-01-01T00:00:00Z", **own,
        ),
        "japanese": a.remember("Zoë", "図書館は月曜日に休む 📚", tags=["休み"]),
        "own": a.remember("default", "The boiler is serviced in autumn"),
        "shared": a.remember("ann", "For dinner, bake the trout with fennel", **team),
        "copy": b.remember("bob", "A dinner recipe: simmer the lentils with cumin", **team),
        "recalled": b.remember("bob", "A dinner recipe that its author forgets", **team),
        "erased": a.remember("leaver", "Cook the barley soup for dinner", **team),
        "erased at peer": b.remember("parted", "Cook the plum dumplings for dinner", **team),
    }  # fmt: skip
    for name in ("modified", "archived", "deleted", "held"):
        ids[name] = a.remember("ann", f"A note that will be {name}", **own)
    ids["forgotten"] = a.remember("ann", "A secret recipe for dinner: saffron rice", **team)
    a.remember("returner", "Cook the old stew for dinner", **team)
    a.remember("removed", "What a removed agent knew")
    a.remember("tester", "A note of the pilot", project="pilot")
    a.post("/api/memory/remember", agent_id="Zoë", chunks=["The first part", "The second part"])
    pages = [{"content": f"Log of the greenhouse, day {n}: watered", **own} for n in range(8)]
    dishes = [{"content": f"Dinner recipe {n}: cook the pasta", **team} for n in range(12)]
    a.post("/api/memory/remember/batch", agent_id="ann", memories=pages + dishes)
    for name in ("copy", "recalled", "erased at peer"):
        until(lambda name=name: a.has("ann", ids[name]))
    for name in ("shared", "forgotten", "erased"):
        until(lambda name=name: b.has("bob", ids[name]))

    a.post("/api/memory/modify", agent_id="ann", id=ids["modified"], content="Changed", tags=["x"])
    a.post("/api/memory/modify", agent_id="ann", id=ids["archived"], visibility="archived")
    a.post("/api/memory/delete", agent_id="ann", id=ids["deleted"], reason="tidy")
    a.post("/api/memory/forget", agent_id="ann", id=ids["forgotten"])
    b.post("/api/memory/forget", agent_id="bob", id=ids["recalled"])
    a.call("DELETE", "/api/agents/removed")
    until(lambda: not a.has("ann", ids["recalled"]) and not b.has("bob", ids["forgotten"]))
    ids["erasure"] = a.erase("agent", "leaver")
    ids["project erasure"] = a.erase("project", "pilot")
    b.erase("agent", "parted")
    returner = a.get("/api/agents/returner")["id"]
    a.erase("agent", "returner")
    a.post("/api/scopes/reopen", scope={"kind": "agent", "id": returner})
    a.post("/api/agents", name="returner", **shared)
    ids["reopened"] = a.remember("returner", "Cook the new stew for dinner", **team)
    return ids


def store_later_kinds(a: Released, ids: dict[str, str]) -> None:
    """Store what the first release did not have."""
    own = {"agent_id": "ann", "visibility": "private"}
    ids["metadata"] = a.remember("Zoë", "Rent is due", metadata={"n": 2026, "in": {"l": [1, None]}})
    turns = [
        {"role": "user", "name": "Ida", "content": "Where does Grace keep the ladder?"},
        {"role": "assistant", "content": "In the shed"},
    ]
    a.post("/api/memory/remember", messages=turns, **own)
    for day in ("Monday", "Thursday"):
        a.post("/api/memory/remember", content=f"The choir meets on {day} at seven", **own)
    item = {"namespace": ["users", "ida"], "key": "drink", "value": {"text": "tea", "n": [1, 2.5]}}
    a.post("/api/items/put", agent_id="ann", items=[item])
    withdrawn = a.remember("ann", "A dinner recipe that becomes private")
    a.post("/api/memory/modify", id=withdrawn, **own)

    claim = {"entity": "Grace", "aspect": "pets", "claim_key": "dog"}
    for operation, payload in (
        ("create_entity", {"name": "Grace", "entity_type": "person", "description": "A neighbour"}),
        ("set_claim_value", claim | {"value": "Bruno"}),
        ("set_claim_value", claim | {"value": "Milo"}),
        ("add_claim_value", claim | {"claim_key": "cat", "value": "has a cat"}),
        ("add_claim_value", claim | {"claim_key": "cat", "value": "does not have a cat"}),
        ("create_entity_alias", {"entity": "Grace", "alias": "Gracie"}),
        ("create_entity", {"name": "Shed"}),
        ("create_link", {"source_entity": "Grace", "target_entity": "Shed", "link_type": "uses"}),
        ("create_policy", {"entity": "Grace", "kind": "privacy", "content": "No calls at night"}),
        ("create_assertion", {"entity": "Grace", "predicate": "claims", "content": "It is dry"}),
        ("create_entity", {"name": "Paint the shed", "entity_type": "task"}),
        ("set_task", {"entity": "Paint the shed", "status": "open"}),
        ("pin_entity", {"entity": "Grace"}),
    ):
        change = {"operation": operation, "payload": payload, "evidence": [{"quote": "said so"}]}
        a.post("/api/ontology/operations/apply", agent_id="ann", **change)
    waiting = claim | {"claim_key": "bird", "value": "Pip"}
    a.post("/api/ontology/proposals", agent_id="ann", operation="set_claim_value", payload=waiting)
    home = {"entity": "Grace", "aspect": "life", "claim": "home", "value": "lives by the mill"}
    facts = {"claims": [home], "apply": True}
    a.post("/api/memory/remember", content="Grace moved next to the mill", facts=facts, **own)
    a.get("/api/knowledge/communities", agent_id="ann")

    issue = {"role": "agent", "scope": {"agent": "ann"}, "ttlSeconds": 365 * 86_400}
    ids["token"] = a.post("/api/auth/token", label="kept", **issue)["token"]
    a.call("DELETE", f"/api/auth/tokens/{a.post('/api/auth/token', **issue)['id']}")
    a.cli("secrets", "set", "API_KEY", stdin="a secret value")
    a.post("/api/holds", memories=[ids["held"]], ground="law", by="case 7")
    a.post("/api/restrictions", memories=[a.remember("Zoë", "A note that is restricted")])
    a.post("/api/requests", reference="file 12", basis="gdpr-15", identity_checked=True)
    (a.workspace / "USER.md").write_text("# User\n\nWorks nights.\n")
    message = {
        "messageId": "1",
        "role": "ROLE_USER",
        "parts": [{"text": "remember the oil"}],
    }
    ids["task"] = a.rpc("/a2a/jsonrpc", "SendMessage", {"message": message})["task"]["id"]
    a.remember("Zoë", "Quentin Example moved house", who="quentin")
    a.cli("subject", "search", "Quentin Example", "-o", "selection.jsonl")
    a.erase("selection", "selection.jsonl")
    a.cli("erase", "physical", ids["erasure"], "--yes")


def store_third_kinds(a: Released, b: Released, c: Released) -> dict[str, str]:
    """Store what 0.3 added: users, sessions, a ticket, a relayed member and cold memories."""
    ticket = a.post("/api/projects/team/tickets", ttl_seconds=86_400, uses=1)["ticket"]
    c.configure(retention=TEN_YEARS, gossip={"name": "c", "repair": {"period_s": 2}})
    c.start()
    c.cli("join", ticket)
    c.post("/api/agents", name="cleo", project="team", read_policy="shared", description=FOOD)
    until(lambda: "relayed" in [each["route"] for each in b.get("/api/members")["members"]])
    ids = {"relayed": c.remember("cleo", "A dinner recipe: grill the peppers with garlic")}
    until(lambda: b.has("bob", ids["relayed"]))

    a.post("/api/agents", name="shop")
    a.post("/api/agents", name="hooked")
    a.remember("shop", "The shop opens at nine")
    for user in ("ida", "uwe", "held", "restricted", "erased"):
        a.remember("shop", f"I am allergic to walnuts, says {user}", user_id=user)
    session = {"agent_id": "shop", "user_id": "ida", "session": "monday"}
    turns = [
        {"role": "user", "content": "My boat is called Petrel."},
        {"role": "assistant", "content": "A fine name."},
    ]
    a.post("/api/sessions/append", messages=turns, **session)
    a.post("/api/context", query="What is my boat called?", **session)
    a.post("/api/sessions/end", summary="Ida named her boat", **session)
    a.post("/api/users/hold", agent_id="shop", user_id="held", ground="law", by="case 8")
    a.post("/api/users/restrict", agent_id="shop", user_id="restricted")
    a.cli("erase", "user", "erased", "--agent", "shop", "--yes", "--wait", "closed")

    a.configure(eviction={"ceiling": 30})
    a.post("/api/reload")
    until(lambda: a.get("/api/status")["cold"] and any((a.workspace / "memory/cold").iterdir()))
    return ids


def store_fourth_kinds(a: Released, b: Released) -> dict[str, str]:
    """Store what 0.4 added: corrections, profiles, repositories and an encrypted backup."""
    ids = {"corrected": a.remember("ann", "For dinner, roast the carrots for ten minutes")}
    until(lambda: b.has("bob", ids["corrected"]))
    right = "For dinner, roast the carrots for forty minutes"
    ids["correction"] = b.remember("bob", right, replaces=[ids["corrected"]])
    until(lambda: a.has("ann", ids["correction"]))

    said = [{"role": "user", "content": "I'm vegetarian. Please always answer in French."}]
    a.post("/api/sessions/append", agent_id="shop", user_id="vera", session="first", messages=said)
    a.remember("shop", "Vera collects her orders herself", user_id="vera", pinned=True)
    for repository, prompt in PROMPTS.items():
        submit_prompt(a, repository.rpartition("/")[2], prompt, repository)
    until(lambda: len(a.get("/api/memories", agent_id="hooked")["memories"]) == len(PROMPTS))

    for user in ("departed", "forgetful"):
        a.remember("shop", f"I am allergic to walnuts, says {user}", user_id=user)
    ids["forgotten later"] = a.remember("shop", "I am allergic to figs", user_id="forgetful")
    a.cli("backup", "encrypted")
    # Only the keyring knows of these two.
    a.cli("erase", "user", "departed", "--agent", "shop", "--yes", "--wait", "closed")
    a.post("/api/memory/forget", agent_id="shop", user_id="forgetful", id=ids["forgotten later"])
    return ids


def store_changed_sessions(a: Released) -> None:
    """Store sessions with edited and forgotten turns, and forget a whole session."""

    def append(session: str, *towns: str) -> None:
        a.post("/api/sessions/append", session=session, messages=exchanges(*towns), **TRAVELLER)

    first, second = CHANGED_SESSIONS["edited"]
    append("edited", first, REMOVED_TOWN)
    append("edited", first, second)

    for index, place in enumerate(("at the start", "in the middle", "at the end")):
        session = f"forgotten {place}"
        towns = list(CHANGED_SESSIONS[session])
        towns.insert(index, REMOVED_TOWN)
        append(session, *towns)
        turns = a.get("/api/sessions/transcript", session=session, **TRAVELLER)["turns"]
        removed = [turn["id"] for turn in turns if REMOVED_TOWN in turn["content"]]
        a.post("/api/memory/forget", ids=removed, **TRAVELLER)

    append("forgotten whole", REMOVED_TOWN)
    a.post("/api/sessions/forget", session="forgotten whole", **TRAVELLER)


def store_sixth_kinds(a: Released, b: Released, c: Released) -> None:
    """Store a team's edits, rules and corrections, a graph, and turns with superseded copies."""

    def wait_for_all(memory: str, text: str) -> None:
        def has_text(node: Released) -> bool:
            asked = {"agent_id": TEAM[node.workspace.name]}
            return text in node.http.get(f"/api/memory/{memory}", params=asked).text

        until(lambda: all(map(has_text, (a, b, c))))

    draft = "A dinner recipe: steam the leeks"
    edited = b.remember("bob", draft)
    wait_for_all(edited, draft)
    b.post("/api/memory/modify", agent_id="bob", id=edited, content=TEAM_NOTES["edited"])
    wait_for_all(edited, TEAM_NOTES["edited"])
    rule = c.remember("cleo", TEAM_NOTES["rule"], type="constraint", pinned=True)
    wait_for_all(rule, TEAM_NOTES["rule"])
    outdated = b.remember("bob", TEAM_NOTES["outdated"])
    wait_for_all(outdated, TEAM_NOTES["outdated"])
    current = c.remember("cleo", TEAM_NOTES["current"], replaces=[outdated])
    wait_for_all(current, TEAM_NOTES["current"])

    c.post("/api/agents", name="reporter")
    reports = [{"content": f"Oven {n % 7} finished batch {n} on time"} for n in range(REPORTS)]
    c.post("/api/memory/remember/batch", agent_id="reporter", memories=reports)
    until(lambda: "was accurate" in c.get("/api/status")["hot"]["index_reason"])

    first, second = TWICE_STORED
    for remark in ("Please hurry.", "There is no hurry."):
        messages = [*exchanges(first), {"role": "user", "content": remark}, *exchanges(second)]
        a.post("/api/sessions/append", session="stored twice", messages=messages, **TRAVELLER)


def record_member(node: Released) -> dict[str, Any]:
    """What the node's agent of the team reads, and what has been delivered to that agent."""
    agent = TEAM[node.workspace.name]
    return {"texts": node.texts_by_id(agent), "deliveries": deliveries_of(node.workspace, agent)}


def submit_prompt(a: Released, session: str, prompt: str, repository: str | None = None) -> None:
    """Run the release's hook for a prompt; from 0.4 on, in a clone of `repository`."""
    event = {"hook_event_name": "UserPromptSubmit", "session_id": session, "prompt": prompt}
    with tempfile.TemporaryDirectory() as folder:
        settings = Path(folder, "settings.json")
        options = ["--agent", "hooked", "--settings", str(settings)]
        if repository:
            options.append("--no-mcp")
            for words in (["init", "-q"], ["remote", "add", "origin", f"https://{repository}"]):
                subprocess.run(["git", *words], cwd=folder, check=True)
        a.cli("hooks", "install", "claude-code", *options)
        (hook,) = json.loads(settings.read_text())["hooks"]["UserPromptSubmit"][0]["hooks"]
        given = json.dumps(event | {"cwd": folder})
        subprocess.run(hook["command"], shell=True, input=given, text=True, check=True)


def spool_turn(a: Released, repository: str | None) -> None:
    """Let the release's hook record a prompt while its node is stopped."""
    if repository:
        a.cli("down")  # or the hook would start the node
    submit_prompt(a, "waiting", SPOOLED, repository)
    assert any((a.workspace / "memory" / "spool").iterdir())


def record_answers(a: Released, ids: dict[str, str], commit: str) -> dict[str, list[Any]]:
    """`values` must stay equal after an upgrade; of `fields` only names and types count."""
    is_first = commit == FIRST
    values: list[Any] = []
    fields: list[Any] = []

    def ask(into: list[Any], route: str, body: Any = None, **query: Any) -> None:
        request = {"route": route, "body": body, "query": query}
        into.append(request | a.answer(request))

    for agent in ("ann", "Zoë", "default", "returner"):
        ask(values, "/api/memory/export", agent_id=agent)
        ask(values, f"/api/agents/{agent}")
    owners = {"japanese": "Zoë", "metadata": "Zoë", "own": "default", "reopened": "returner"}
    others = {"erasure", "project erasure", "token", "task", "copy", "relayed", "forgotten later"}
    for name in sorted(ids.keys() - others):
        ask(values, f"/api/memory/{ids[name]}", agent_id=owners.get(name, "ann"))
        if name != "recalled":
            ask(values, f"/api/memory/{ids[name]}/history", agent_id=owners.get(name, "ann"))
    for erasure in (ids["erasure"], ids["project erasure"]):
        for part in ("certificate", "closure", "receipts"):
            ask(values, f"/api/erasures/{erasure}/{part}")
        for part in ("", "/proof", "/head", "/trust", "/addenda"):
            ask(fields, f"/api/erasures/{erasure}{part}")
    ask(values, "/api/projects")
    if not is_first:
        ask_later_routes(partial(ask, values), partial(ask, fields), ids)
    if commit not in (FIRST, SECOND):
        ask_third_routes(partial(ask, values), partial(ask, fields))
    if commit in since(FOURTH):
        ask_fourth_routes(partial(ask, values), partial(ask, fields))
    if commit in since(FIFTH):
        for session in (*CHANGED_SESSIONS, "forgotten whole"):
            ask(values, "/api/sessions/transcript", session=session, **TRAVELLER)
    if commit in since(NINTH):
        ask_defaults(partial(ask, values))
    for route in ("/health", "/ready", "/api/status", "/api/node", "/api/members", "/api/agents",
                  "/api/erasures", "/api/ledger/head", "/api/auth/whoami"):  # fmt: skip
        ask(fields, route)
    ann = {"agent_id": "ann"}
    ask(fields, "/api/memories", limit=2, **ann)
    ask(fields, "/api/memory/search", q="trout", limit=1, **ann)
    ask(fields, "/api/memory/recall", {"query": "trout", "explain": True, "limit": 1} | ann)
    ask(fields, "/api/memory/remember", {"content": "The fields of an answer"} | ann)
    ask(fields, "/api/memory/remember", {"chunks": ["One part", "Another part"]} | ann)
    ask(fields, "/api/memory/remember/batch", {"memories": [{"content": "In a batch"}]} | ann)
    ask(fields, "/api/memory/remember", {"nonsense": 1})
    ask(fields, "/api/memory/modify", {"id": ids["own"], "tags": ["house"]})
    for verb in ("delete", "recover", "forget"):
        ask(fields, f"/api/memory/{verb}", {"id": ids["own"]})
    for verb in ("delete", "forget"):
        ask(fields, f"/api/memory/{verb}", {"query": "trout"} | ann)
        ask(fields, f"/api/memory/{verb}", {"filters": {"tags": "x"}, "dry_run": True} | ann)
    ask(fields, "/api/agents", {"name": "newcomer"})
    if commit in since(SEVENTH):
        ask(fields, "/api/agents/retire", {"agent_id": "newcomer"})
        ask(fields, "/api/retention/recover", {})
    ask(fields, "/api/erasures", {"scope": {"kind": "agent", "id": "Zoë"}, "dry_run": True})
    ask(fields, "/api/auth/token", {"role": "agent", "scope": {"agent": "ann"}})
    for route in ("/api/audit/graph", "/api/repair/retention-sweep", "/api/reload"):
        ask(fields, route, {})
    return {"values": values, "fields": fields}


def ask_later_routes(
    values: Callable[..., None], fields: Callable[..., None], ids: dict[str, str]
) -> None:
    """Ask the routes that the first release did not have."""
    ann = {"agent_id": "ann"}
    keys = [{"namespace": ["users", "ida"], "key": "drink"}]
    values("/api/items/get", {"keys": keys, "refresh_ttl": False} | ann)
    values("/api/items/namespaces", ann)
    for route in ("knowledge/entities/Grace/dependencies", "ontology/entities/Grace/aliases",
                  "ontology/assertions", "ontology/proposals"):  # fmt: skip
        values(f"/api/{route}", **ann)
    claims = {"entity": "Grace", "aspect": "pets", "status": "all"}
    values("/api/knowledge/navigation/attributes", **claims, **ann)
    for route in ("holds", "requests", "restrictions"):
        values(f"/api/{route}")
    fields("/api/knowledge/navigation/tree", entity="Grace", **ann)
    fields("/api/items/search", {"query": "tea"} | ann)
    fields("/api/subjects/search", {"terms": ["Grace"]})
    for route in ("knowledge/entities", "knowledge/stats", "knowledge/communities",
                  "pipeline/decisions", "telemetry/memory-search"):  # fmt: skip
        fields(f"/api/{route}", **ann)
    for route in ("auth/tokens", "retention", "agents/ann/report", "identity", "pipeline",
                  "ledger/entries", "telemetry/usage", "telemetry/latency"):  # fmt: skip
        fields(f"/api/{route}")
    fields(f"/api/memory/{ids['shared']}/copies", **ann)
    for tool, given in (
        ("recall", {"query": "trout"}),
        ("knowledge", {"entity": "Grace"}),
        ("get_memory", {"id": ids["rich"]}),
        ("memory_status", {}),
    ):
        params = {"name": tool, "arguments": given}
        message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
        fields("/mcp", message, agent="ann")


def ask_third_routes(values: Callable[..., None], fields: Callable[..., None]) -> None:
    """Ask the routes that 0.3 added."""
    ida = {"agent_id": "shop", "user_id": "ida"}
    values("/api/memory/export", agent_id="shop")
    values("/api/sessions", **ida)
    values("/api/sessions/transcript", session="monday", **ida)
    values("/api/tickets")
    for user in ("restricted", "erased"):
        values("/api/memories", agent_id="shop", user_id=user, include_general=False)
    fields("/api/users/report", ida)
    fields("/api/context", {"query": "What is my boat called?"} | ida)
    turn = {"session": "tuesday", "messages": [{"role": "user", "content": "Hello again"}]}
    fields("/api/sessions/append", turn | ida)
    fields("/api/sessions/end", {"session": "tuesday"} | ida)
    fields("/api/erasures/user", {"agent_id": "shop", "user_id": "uwe", "dry_run": True})


def ask_fourth_routes(values: Callable[..., None], fields: Callable[..., None]) -> None:
    """Ask the routes that 0.4 added."""
    values("/api/sessions/transcript", agent_id="hooked", session="bank")
    fields("/api/profile", agent_id="shop", user_id="vera")
    fields("/api/users", agent_id="shop")
    fields("/api/totals", agent_id="shop")
    fields("/api/context", {"agent_id": "hooked", "query": "staging server", "repository": BANK})


def archived(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    if entry.name.partition("/")[2].startswith(NOT_ARCHIVED):
        return None
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def record(commit: str, venv: Path, root: Path) -> None:
    is_first, target = commit == FIRST, RELEASES / commit
    target.mkdir(parents=True, exist_ok=True)
    a, b = Released(venv, root / "a"), Released(venv, root / "b")
    is_recent = commit not in (FIRST, SECOND)
    nodes = [a, b, Released(venv, root / "c")] if is_recent else [a, b]
    has_keyring = commit in since(FOURTH)
    try:
        if has_keyring:
            a.configure(backup={"keyring": str(root / "keyring"), "keyring_copies": "0d"})
        form_mesh(a, b, is_first=is_first, has_names=is_recent)
        ids = store_memories(a, b)
        if is_first:  # its holds were entered in SQL
            a.sql(
                "INSERT INTO erasure_holds (memory_id, ground, placed_by, placed_at, review_at, "
                "seq) VALUES ($1, 'law', 'case 7', now(), now(), 1)",
                bytes.fromhex(ids["held"].replace("-", "")),
            )
        else:
            store_later_kinds(a, ids)
        if is_recent:
            ids |= store_third_kinds(*nodes)
        if commit in since(FIFTH):
            store_changed_sessions(a)  # before the encrypted backup
        if commit in since(SIXTH):
            store_sixth_kinds(*nodes)
        if commit in since(SEVENTH):
            store_launch({"a": a, "b": b})
        garage = store_garage(a, b) if commit in since(EIGHTH) else {}
        clinic = {}
        if commit in since(NINTH):
            clinic["ids"] = store_clinic({"a": a, "b": b})
            store_defaults(a)
        if has_keyring:
            ids |= store_fourth_kinds(a, b)
        a.post("/api/memory/recall", agent_id="ann", query="trout")
        until(lambda: a.sql("SELECT FROM memories WHERE kind = 'l1'"))
        for node in nodes:  # names the machine that ran the node
            node.sql(
                "UPDATE node_state SET value = substr(value, 1, 33) || 'host:/srv/mnemesh'::bytea "
                "WHERE key = 'owner'"
            )
        a.cli("export", "--agent", "Zoë", "-o", "export.jsonl")
        parts = ("--with", "receipts,closure,proof,head,trust") if is_first else ()
        a.cli("certificate", ids["erasure"], "-o", "evidence", *parts)
        if not is_first:
            a.cli("backup", "backup", *(["--plain"] if has_keyring else []))
        for (table,) in a.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public'"):
            if not any(node.sql(f"SELECT FROM {table} LIMIT 1") for node in (a, b)):
                print(f"empty: {table}")

        members = {}
        if commit in since(SIXTH):
            members = {node.workspace.name: record_member(node) for node in nodes}
        launch = {}
        if commit in since(SEVENTH):
            launch = {node.workspace.name: record_launch(node) for node in (a, b)}
        if commit in since(NINTH):
            clinic |= {node.workspace.name: record_clinic(node) for node in (a, b)}
        if commit in since(EIGHTH):
            garage |= record_garage(b)
            leave_text_waiting(b)
        if commit in since(SEVENTH):
            b.stop()
            contest_item(a)

        # The archive is taken before the requests that write.
        for node in reversed(nodes):
            node.stop()
            node.dump()
            name = {"name": node.workspace.name} if is_recent else {}
            node.configure(gossip=name, network={"port": 0})
        if is_recent:
            spool_turn(a, SHOP if has_keyring else None)
        example = subprocess.check_output(["git", "show", f"{commit}:ops/agent.example.yaml"])
        (root / "agent.example.yaml").write_bytes(example)
        with tarfile.open(target / "workspaces.tar.xz", "w:xz") as archive:
            for path in sorted(root.iterdir()):
                archive.add(path, path.name, filter=archived)

        a.configure(network={"port": a.port})
        a.start()
        projects = {"launch": launch, "garage": garage, "clinic": clinic}
        answers = {"ids": ids, "members": members} | projects
        answers |= record_answers(a, ids, commit)
        text = json.dumps(answers, ensure_ascii=False, indent=1).replace(str(root), "/srv/mnemesh")
        (target / "answers.json").write_text(text + "\n")
        facts = a.surface(with_mcp=not is_first)
    finally:
        for node in nodes:
            node.stop()
    listed = subprocess.check_output([venv / "bin" / "python", "-I", surface.__file__], text=True)
    (target / "surface.txt").write_text("\n".join(sorted(facts.union(listed.splitlines()))) + "\n")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        raise SystemExit(__doc__)
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch).chmod(0o755)
        record(sys.argv[1], Path(sys.argv[2]).absolute(), Path(scratch))
