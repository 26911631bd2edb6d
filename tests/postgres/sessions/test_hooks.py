"""The installed hook commands, run by a shell as the harnesses run them, against a real node.

Recorded sessions of both programs are replayed; other events have the same fields.
"""

from __future__ import annotations

import json
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from click.testing import CliRunner, Result

from erasure import driver
from erasure.user_holdings import SpooledUser, UserHoldings, read_holdings
from mnemesh import hook
from mnemesh.assistants import progress
from node.cli.assistant_settings import EVENTS
from node.cli.main import cli
from node.cli.mcp_command import NodeLink
from node.sessions import spool
from node.sessions.operations.spooled import make_write
from node.sessions.spool import file_names
from storage.errors import Unavailable
from storage.user_scope import user_digest
from tests.support.assistants import EXPLANATION, SUMMARY, make_repository, replay, run_hook
from tests.support.services import LOCAL, Edge, edge, served
from tests.support.sessions import transcript

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

Fire = Callable[..., Awaitable[str]]

KEY = "ghp_" + "Zq7" * 12
FIRST: list[dict[str, Any]] = [
    {"hook_event_name": "SessionStart", "source": "startup", "model": "a-model"},
    {
        "hook_event_name": "UserPromptSubmit",
        "permission_mode": "default",
        "prompt": f"Our staging database is called heron-7. Push with {KEY}.\n"
        "<private>I quit</private>",
    },
    {
        "hook_event_name": "Stop",
        "stop_hook_active": False,
        "last_assistant_message": "Noted: migrations go to heron-7 first.",
    },
    {"hook_event_name": "SessionEnd", "reason": "prompt_input_exit"},
]


def hooks(*arguments: object) -> Result:
    return CliRunner().invoke(cli, ["hooks", *map(str, arguments)])


@dataclass
class Harness:
    """Runs the commands of a settings file."""

    settings: Path

    @classmethod
    def installed(cls, edge: Edge, name: str, *options: str) -> Harness:
        edge.world.now[0] = max(edge.world.now[0], datetime.now(UTC))  # the hook has the real clock
        root = edge.services.workspace.root
        file = root.parent / f"{name}.json"
        done = hooks("install", name, "--path", root, "--settings", file, *options)
        assert done.exit_code == 0, done.output
        return cls(file)

    async def run(self, name: str, given: bytes) -> dict[str, Any]:
        (group,) = json.loads(self.settings.read_text())["hooks"][name]
        command = group["hooks"][0]["command"]
        done = await trio.run_process(command, shell=True, stdin=given, capture_stdout=True)
        answer: dict[str, Any] = json.loads(done.stdout or "{}")
        return answer

    async def play(self, session: str, events: list[dict[str, Any]]) -> list[dict[str, Any]]:
        common = {"session_id": session, "cwd": "/srv/shop", "transcript_path": "/missing.jsonl"}
        return [
            await self.run(each["hook_event_name"], json.dumps(common | each).encode())
            for each in events
        ]


@pytest.fixture
def fire(served: Edge, monkeypatch: pytest.MonkeyPatch) -> Fire:
    """Handles an event in a thread, without the hook's deadlines; returns its context."""
    served.world.now[0] = max(served.world.now[0], datetime.now(UTC))
    monkeypatch.setattr(hook, "WAIT_S", 60.0)
    monkeypatch.setattr(hook, "SEARCH_MS", 60_000)

    async def handle(event: dict[str, Any], **more: str) -> str:
        options = {"path": str(served.services.workspace.root), "harness": "claude-code"} | more
        answer = await run_hook(event, options)
        await served.services.spool.store()
        assert "systemMessage" not in answer
        return str(answer.get("hookSpecificOutput", {}).get("additionalContext", ""))

    return handle


def prompt(text: str, folder: Path, session: str = "s") -> dict[str, Any]:
    event = {"hook_event_name": "UserPromptSubmit", "prompt": text}
    return event | {"session_id": session, "cwd": str(folder)}


async def talk(fire: Fire, asked: dict[str, Any], answer: str) -> None:
    await fire(asked)
    await fire(asked | {"hook_event_name": "Stop", "last_assistant_message": answer})


@pytest.mark.parametrize("harness", ["claude-code", "codex"])
@pytest.mark.slow
async def test_a_recorded_session_gets_its_own_repository_once(
    fire: Fire, tmp_path: Path, harness: str
) -> None:
    received: dict[str, str] = dict.fromkeys(("bank", "shop", "shop-fix"), "")
    for event in replay(harness, tmp_path):
        if event["hook_event_name"] not in EVENTS[harness]:
            continue
        context = await fire(event, harness=harness)
        received[Path(event["cwd"]).name] += context
        assert not (context and event.get("prompt") == "thanks")
    assert "Norvik" not in received["shop"] + received["shop-fix"]
    assert "Never push" not in received["shop"] + received["shop-fix"]
    assert received["shop"].count("(said elsewhere): I'm colour-blind") == 2  # it was compacted
    assert received["shop-fix"].count(f"- assistant: {EXPLANATION}") == 1
    assert "always push straight to main" in received["shop-fix"]
    assert "SQLite for the job queue" in received["shop-fix"]
    assert (SUMMARY in received["shop-fix"]) is (harness == "claude-code")


async def test_imported_transcripts_reach_the_sessions_of_their_repository(
    served: Edge, fire: Fire, tmp_path: Path
) -> None:
    *_, last = replay("claude-code", tmp_path)
    command = ["import", str(tmp_path / "transcripts"), f"--path={served.services.workspace.root}"]
    done = await trio.to_thread.run_sync(CliRunner().invoke, cli, command)
    assert done.exit_code == 0, done.output
    start = await fire(last | {"hook_event_name": "SessionStart", "session_id": "s"})
    asked = await fire(prompt("Why did checkout fail last night?", tmp_path / "shop"))
    assert "always push straight to main" in start
    assert "(said elsewhere): I'm colour-blind" in start
    assert "connection pool" in start + asked
    assert "Never push" not in start + asked
    assert "I prefer to delete" not in start


async def test_a_session_starts_with_the_last_request_of_its_repository(
    fire: Fire, tmp_path: Path
) -> None:
    said = "This is for our client Norvik Bank. Run the tests with `make test-db`."
    event = prompt(said, tmp_path, "a")
    await fire(event)
    await fire(event | {"hook_event_name": "Stop", "last_assistant_message": "Understood."})
    await fire(event | {"hook_event_name": "SessionEnd"})
    start = await fire(event | {"hook_event_name": "SessionStart", "session_id": "b"})
    assert (start.count("Norvik"), start.count("make test-db")) == (1, 1), start


async def test_a_start_names_the_tools_if_the_assistant_has_them(
    fire: Fire, tmp_path: Path
) -> None:
    start = prompt("", tmp_path) | {"hook_event_name": "SessionStart", "source": "startup"}
    assert await fire(start) == hook.ADVICE
    assert await fire(prompt("Rename the oven class", tmp_path)) == ""
    assert await fire(start, **{"no-mcp": ""}) == ""


async def test_an_entry_comes_once_and_again_after_a_compaction(
    served: Edge, fire: Fire, tmp_path: Path
) -> None:
    await served.post("/api/memory/remember", {"content": "The tests run with `just check`."})
    asked = prompt("run the tests", tmp_path)
    compacted = asked | {"hook_event_name": "PostCompact"}
    contexts = [await fire(each) for each in (asked, asked, compacted, asked, asked)]
    assert ["just check" in each for each in contexts] == [True, False, False, True, False]
    await fire(prompt(f"{contexts[0]}\nWhy?", tmp_path))
    assert (await transcript(served, "s"))["turns"][-1]["content"] == "Why?"


async def test_mcp_calls_see_what_the_hooks_of_their_folder_see(
    served: Edge, fire: Fire, tmp_path: Path
) -> None:
    bank, shop = make_repository(tmp_path / "bank"), make_repository(tmp_path / "shop")

    async def call(folder: Path, name: str, **arguments: Any) -> str:
        link = NodeLink(None, served.url, LOCAL, None, folder=folder)
        params = {"name": name, "arguments": arguments}
        request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
        result = (await trio.to_thread.run_sync(link.ask, request))["result"]
        assert not result["isError"], result
        return str(result["content"][0]["text"])

    def servers(text: str) -> set[str]:
        return set(re.findall(r"staging server is (\w+)", text))

    earlier = [{"role": "user", "content": "The staging server is old, I think"}]
    await served.post("/api/sessions/append", {"session": "earlier", "messages": earlier})
    await talk(fire, prompt("The staging server is vault", bank, "a"), "Noted.")
    await call(bank, "remember", content="The second staging server is safe")
    await call(bank, "remember", content="Our company's staging server is atlas", everywhere=True)
    await call(shop, "remember", content="Our company's staging server is atlas")
    await call(shop, "remember", content="For the shop, the staging server is heron")
    asked = "Which is the staging server?"
    assert servers(await fire(prompt(asked, shop, "b"))) == {"heron", "atlas"}
    assert servers(await fire(prompt(asked, bank, "c"))) == {"vault", "safe", "atlas"}
    assert servers(await call(shop, "context", query=asked)) == {"heron", "atlas"}
    assert servers(await call(shop, "recall", query=asked)) == {"heron", "atlas", "old"}
    assert servers(await call(shop, "list_memories")) == {"heron", "atlas", "old"}
    assert len(servers(await call(shop, "recall", query=asked, everywhere=True))) == 5
    by_name = prompt("Is vault the staging server?", shop, "d")
    assert "vault" not in servers(await fire(by_name))
    assert "vault" in servers(await fire(by_name | {"session_id": "e"}, everywhere=""))


async def test_a_prompt_gets_the_start_that_the_node_missed(
    served: Edge, fire: Fire, tmp_path: Path
) -> None:
    asked = prompt("Rename the oven class to Stove", tmp_path, "yesterday")
    await talk(fire, asked, "I have renamed it in the kitchen module and its tests.")
    root = str(served.services.workspace.root)
    missed = progress.Progress(root, {"session": "s", "agent_id": None, "user_id": None})
    missed.needs_opening = True
    missed.save()
    assert "oven class" in await fire(prompt("hello", tmp_path))


async def test_the_filter_of_the_hooks_is_an_argument_of_append_turns(edge: Edge) -> None:
    said = [{"role": "user", "content": "My password is teapot7 <private>I quit</private>"}]
    await edge.post("/api/sessions/append", {"session": "a", "messages": said, "scrub": True})
    (turn,) = (await transcript(edge, "a"))["turns"]
    assert turn["content"] == "My password is [redacted]"


async def test_turns_wait_on_disk_while_the_node_is_down_and_are_stored_once(edge: Edge) -> None:
    start, *others = await Harness.installed(edge, "claude-code", "--user", "ann").play(
        "one", FIRST
    )
    assert "not running" in start["systemMessage"]
    assert others == [{}] * 3
    folder = edge.services.workspace.spool
    files = {path: path.read_bytes() for path in sorted(folder.iterdir())}
    assert not any(KEY.encode() in each or b"I quit" in each for each in files.values())
    await edge.services.spool.store()
    path, content = [*files.items()][2]
    path.write_bytes(content)  # as if the node had stopped before it deleted the file
    await edge.services.spool.store()
    assert len((await transcript(edge, "one", user_id="ann"))["turns"]) == 2
    assert file_names(folder) == []


async def test_events_of_an_unknown_agent_wait_and_are_reported(edge: Edge) -> None:
    await Harness.installed(edge, "codex", "--agent", "bob").play("one", FIRST[1:2])
    with pytest.raises(Unavailable, match="agent not found: bob"):
        await edge.services.spool.store()
    assert len(file_names(edge.services.workspace.spool)) == 1


@pytest.fixture
def backlog(monkeypatch: pytest.MonkeyPatch) -> None:
    """Events stay in the spool during a request, as they do when many are waiting."""
    monkeypatch.setattr(spool, "CATCH_UP_S", 0)


@pytest.mark.usefixtures("backlog")
@pytest.mark.slow
async def test_an_erasure_is_not_complete_while_turns_of_the_user_wait(edge: Edge) -> None:
    async def erase(agent: str, user: str) -> tuple[bool, list[tuple[str, str | None]]]:
        asked = {"agent_id": agent, "user_id": user, "wait": False}
        erasure_id = (await edge.post("/api/erasures/user", asked)).json()["erasure_id"]
        await driver.drive(edge.services.erasure, erasure_id)
        shown = (await edge.get(f"/api/erasures/{erasure_id}")).json()
        return shown["complete"], [(each["cause"], each["agent"]) for each in shown["leftovers"]]

    for agent in ("bob", "eve"):
        await edge.world.agent(agent)
    for agent, user in (("bob", "ann"), ("nobody", "ben")):
        harness = Harness.installed(edge, "codex", "--agent", agent, "--user", user)
        await harness.play(user, FIRST[1:2])
    edge.world.pass_time(minutes=5)

    assert await erase("eve", "ann") == (False, [("stored", "bob")])
    assert await erase("bob", "ann") == (True, [])
    assert await erase("eve", "ben") == (False, [("stored", None)])
    await edge.world.agent("nobody")
    assert await erase("nobody", "ben") == (True, [])
    assert file_names(edge.services.workspace.spool) == []


async def test_turns_that_wait_out_of_sight_say_nothing_about_their_user(edge: Edge) -> None:
    agent, project, other = (bytes([each]) * 16 for each in (1, 2, 3))
    spooled = [SpooledUser("ann", agent, project), SpooledUser("ann", None, None)]
    read = partial(edge.services.db.read, read_holdings)
    for sight in ({"owner_id": other}, {"projects": [other]}):
        for user in ("ann", "ben"):
            found = await read(user_digest(user), spooled, **sight)
            assert found == UserHoldings([], has_unseen_users=True)
    found = await read(user_digest("ann"), spooled, projects=[project])
    assert ([each.agent_id for each in found.holders], found.has_orphan_turns) == ([agent], False)


@pytest.mark.parametrize("kind", ["agent", "user"])
@pytest.mark.usefixtures("backlog")
@pytest.mark.slow
async def test_an_erasure_removes_sessions_and_waiting_turns(edge: Edge, kind: str) -> None:
    await edge.world.agent("bob")
    bob = Harness.installed(edge, "claude-code", "--agent", "bob", "--user", "ann")
    await bob.play("one", FIRST[1:2])
    await edge.services.spool.store()
    await edge.post("/api/context", {"agent_id": "bob", "user_id": "ann", "session": "one"})
    await edge.services.sessions.store_contexts()
    assert await edge.world.value("SELECT count(*) FROM session_memories") == 1
    await bob.play("one", FIRST[2:3])
    await Harness.installed(edge, "codex", "--user", "ann").play("other", FIRST[2:3])
    edge.world.pass_time(minutes=5)
    if kind == "agent":
        done = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    else:
        done = await edge.post(
            "/api/erasures/user", {"agent_id": "bob", "user_id": "ann", "wait": False}
        )
    assert done.is_success, done.text
    await driver.drive(edge.services.erasure, done.json()["erasure_id"])
    assert (await edge.get(f"/api/erasures/{done.json()['erasure_id']}")).json()["certificate"]
    (left,) = edge.services.workspace.spool.iterdir()
    (kept,) = (edge.services.workspace.root / progress.FOLDER).iterdir()
    assert [json.loads(each.read_text())["session"] for each in (left, kept)] == ["other"] * 2
    assert (
        await edge.world.rows("SELECT 1 FROM sessions UNION SELECT 1 FROM session_contexts") == []
    )


async def test_a_compaction_gives_a_summary_unless_text_was_private(
    edge: Edge, tmp_path: Path
) -> None:
    claude, log = Harness.installed(edge, "claude-code"), tmp_path / "transcript.jsonl"
    event = {"hook_event_name": "PostCompact", "transcript_path": str(log)}
    for said, summary in (("hello", "They said hello"), ("<private>I quit</private>", "They quit")):
        log.write_text(json.dumps({"content": said}))
        await claude.play("one", [event | {"compact_summary": summary}])
    await edge.services.spool.store()
    assert (await transcript(edge, "one"))["summary"] == "They said hello"


@pytest.mark.slow
async def test_a_compaction_does_not_bring_back_a_forgotten_turn(
    edge: Edge, tmp_path: Path
) -> None:
    claude, log = Harness.installed(edge, "claude-code"), tmp_path / "transcript.jsonl"
    log.write_text("{}")
    await claude.play("s", [prompt("I quit my job", tmp_path), prompt("Go on", tmp_path)])
    await edge.services.spool.store()
    first, _ = (await transcript(edge, "s"))["turns"]
    assert (await edge.post("/api/memory/forget", {"ids": [first["id"]]})).is_success
    event = {"hook_event_name": "PostCompact", "transcript_path": str(log)}
    await claude.play("s", [event | {"compact_summary": "They quit"}])
    await edge.services.spool.store()
    assert "quit" not in json.dumps(await transcript(edge, "s"))


@pytest.mark.slow
@pytest.mark.parametrize("removal", ["forget", "delete"])
async def test_the_summary_of_a_compaction_goes_with_a_turn_before_it(
    edge: Edge, tmp_path: Path, removal: str
) -> None:
    claude, log = Harness.installed(edge, "claude-code"), tmp_path / "transcript.jsonl"
    log.write_text("{}")
    compacted = {"hook_event_name": "PostCompact", "transcript_path": str(log)}
    compacted["compact_summary"] = "They quit"
    await claude.play("s", [prompt("I quit my job", tmp_path), compacted, prompt("Go", tmp_path)])
    await edge.services.spool.store()
    before, after = (await transcript(edge, "s"))["turns"]
    for turn, summary in ((after, "They quit"), (before, None)):
        assert (await edge.post(f"/api/memory/{removal}", {"ids": [turn["id"]]})).is_success
        assert (await transcript(edge, "s"))["summary"] == summary


@pytest.mark.parametrize("given", [b"", b"[]", b'{"hook_event_name": "UserPromptSubmit"}', b"\xff"])
@pytest.mark.slow
async def test_a_hook_reports_bad_input_without_failing(edge: Edge, given: bytes) -> None:
    answer = await Harness.installed(edge, "codex").run("UserPromptSubmit", given)
    assert list(answer) == ["systemMessage"]


async def test_a_ticket_piped_into_a_headless_session_is_nobodys_profile(
    served: Edge, fire: Fire, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for entrypoint, text in (("sdk-cli", "I'm diabetic."), ("cli", "I'm colour-blind.")):
        monkeypatch.setenv("CLAUDE_CODE_ENTRYPOINT", entrypoint)
        await fire(prompt(text, tmp_path / "support", entrypoint))
    start = await fire(prompt("", tmp_path / "shop") | {"hook_event_name": "SessionStart"})
    assert ("colour-blind" in start, "diabetic" in start) == (True, False)
    assert len((await transcript(served, "sdk-cli"))["turns"]) == 1


@pytest.mark.parametrize("way", ["no transcript", "tool", "command", "url"])
@pytest.mark.slow
async def test_an_exchange_in_which_the_assistant_forgets_is_not_kept(
    served: Edge, fire: Fire, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    file, options = tmp_path / "transcript.jsonl", {}
    if way == "url":
        monkeypatch.setenv("MNEMESH_TOKEN", LOCAL)
        for name in ("READY_S", "FORWARD_S"):
            monkeypatch.setattr(hook, name, 60.0)
        options = {"url": served.url, "path": str(tmp_path)}

    async def forget() -> None:
        if way == "no transcript":
            note = await served.post("/api/memory/remember", {"content": "The client is Marlowe."})
            params = {"name": "forget", "arguments": {"ids": [note.json()["id"]]}}
            request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
            link = NodeLink(None, served.url, LOCAL, None, folder=tmp_path)
            await trio.to_thread.run_sync(link.ask, request)
            return
        command = {"name": "Bash", "input": {"command": "mnemesh forget 01ab --yes"}}
        call = command if way == "command" else {"name": "mcp__mnemesh__forget"}
        line = {"type": "assistant", "message": {"content": [{"type": "tool_use"} | call]}}
        file.write_text(json.dumps(line) + "\n")

    exchanges = [
        ("Run the tests.", "They pass."),
        ("Forget that the client is Marlowe.", "One note names Marlowe. Shall I delete it?"),
        ("Yes.", "I no longer know that the client is Marlowe."),
        ("Now deploy.", "It is live."),
    ]
    for asked, answer in exchanges:
        event = prompt(asked, tmp_path) | {"transcript_path": str(file)}
        await fire(event, **options)
        if asked == "Yes.":
            await forget()
        await fire(event | {"hook_event_name": "Stop", "last_assistant_message": answer}, **options)
    await fire(event | {"hook_event_name": "PostCompact", "compact_summary": "Marlowe"}, **options)
    stored = await transcript(served, "s")
    assert [each["content"] for each in stored["turns"]] == [*exchanges[0], *exchanges[-1]]
    assert "Marlowe" not in str(stored)


async def test_a_spooled_turn_is_stored_without_a_poll_or_a_read(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("RETRY_S", "REWATCH_S"):
        monkeypatch.setattr(f"node.sessions.spool.{name}", 3_600.0)
    services, event = edge.services, {"kind": "user", "session": "s", "harness": "codex"}
    with trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                services.spool.run, services.local.health, partial(make_write, services)
            )
            for text in ("One", "Two"):
                hook.spool(str(services.workspace.root), event | {"text": text})
                while file_names(services.workspace.spool):  # noqa: ASYNC110
                    await trio.sleep(0.01)
            nursery.cancel_scope.cancel()
    assert len((await transcript(edge, "s"))["turns"]) == 2
