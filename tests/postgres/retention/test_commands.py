"""What operators and officers see of the rules, and the commands that remove old chats."""

from __future__ import annotations

import json
from datetime import timedelta

import pytest

from tests.support.commands import done, run
from tests.support.memory import START
from tests.support.retention import configure, live_texts, sweep
from tests.support.services import write_config
from tests.support.sessions import append, said

pytestmark = pytest.mark.slow

POLICY = {"conversation_ttl": "90d", "rules": [{"agent": "zelda", "ttl": "1y"}]}


async def test_a_policy_is_tried_shown_enforced_and_taken_back(served, caplog):
    root = served.services.workspace.root
    await append(served, "chat", "I was in hospital", user_id="odile")
    served.world.pass_time(days=100)
    write_config(root, retention=POLICY | {"history_ttl": "50d"})
    tried = (await run(served, "reload", "--dry-run")).stdout
    assert "due: 0 memories by retention.rules[0]" in tried
    assert "due: 1 memory by retention.conversation_ttl" in tried
    assert "due: 1 row of memory history" in tried
    assert "retention.rules[0]: it names an agent that this node does not have" in tried
    assert "outlast retention.conversation_ttl" in tried
    assert await sweep(served.world) == 0

    assert (await done(served, "reload"))["status"] == "applied"
    assert "zelda" not in str([vars(each) for each in caplog.records])
    shown = " ".join((await run(served, "retention", "show")).stdout.split())
    assert "conversations kept 90d oldest 2026-08-01 12:00 due 1 held 0" in shown
    assert (await done(served, "retention", "run"))["memoriesExpired"] == 1

    write_config(root, retention={"conversation_ttl": "off"})
    await done(served, "reload")
    assert (await run(served, "retention", "recover")).stdout == "recovered  1\n"


async def test_a_rejected_dry_run_is_no_problem_of_the_node(served):
    write_config(served.services.workspace.root, retention={"conversation_ttl": "6m"})
    tried = await run(served, "reload", "--dry-run")
    assert (tried.exit_code, served.services.reloads.last) == (1, None)
    assert "this is 6 minutes" in tried.stderr


async def test_a_report_has_the_rules_but_no_names_beyond_its_token(edge):
    await edge.world.agent("ann")
    await append(edge, "chat", "Hello", user_id="odile", agent_id="ann")
    rules = [{"agent": names, "ttl": "7d"} for names in ("zelda", ["ann", "zelda"])]
    configure(edge.world, conversation_ttl="90d", rules=rules)

    async def categories(**options):
        asked = {"user_id": "odile", "agent_id": "ann"}
        report = (await edge.post("/api/users/report", asked, **options)).json()
        return [each["category"] for each in report["retention"][:3]]

    assert await categories() == [
        "memories of agent zelda",
        "memories of agent ann or zelda",
        "conversations",
    ]
    bound = edge.token("officer", {"agent": "ann"})
    assert await categories(token=bound) == ["memories of agent ann", "conversations", "memories"]


async def test_an_import_warns_of_texts_that_are_already_due(served, tmp_path):
    messages = [
        {"role": "user", "content": f"Said {days} days ago", "created_at": when.isoformat()}
        for days in (200, 100, 1)
        for when in [START - timedelta(days=days)]
    ]
    file = tmp_path / "chat.json"
    file.write_text(json.dumps({"messages": messages}))
    configure(served.world, conversation_ttl="90d")
    for options in (["--dry-run"], []):
        told = await run(served, "import", str(file), *options)
        assert "2 texts are already due under retention.conversation_ttl" in told.stderr
    assert await sweep(served.world) == 2


@pytest.mark.parametrize("command", ["forget", "delete"])
async def test_a_filter_says_that_users_match_and_can_include_them(served, command):
    for user in ("odile", "bram"):
        await append(served, "chat", f"I am {user}", user_id=user)
    await append(served, "chat", "I am nobody", general=True)
    words = (command, "--until", "2026-09-01")
    for option in ("--dry-run", "--yes"):
        told = await run(served, *words, option)
        assert told.stdout.split()[-1] == "1"
        assert "2 memories of users match too" in told.stderr

    token = served.token("agent", {"agent": "default"})
    path, body = f"/api/memory/{command}", {"filters": {"type": "turn"}}
    assert (await served.post(path, body, token=token)).json() == {"count": 0}
    assert (await served.post(path, body | {"all_users": True}, token=token)).status_code == 403

    assert await done(served, *words, "--yes", "--all-users") == {"count": 2}
    assert await live_texts(served.world) == set()
    assert (await served.get("/api/sessions", params={"all_users": True})).json()["sessions"] == []


async def test_appended_turns_take_a_ttl(served):
    await done(served, "session", "append", "chat", "--ttl", "60", stdin=json.dumps(said("Hello")))
    expiry = await served.world.value("SELECT expires_at FROM memories WHERE kind = 'cell'")
    assert expiry == START + timedelta(seconds=60)
