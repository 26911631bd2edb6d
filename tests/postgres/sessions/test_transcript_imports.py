"""Hooks and imports store each turn once, in any order, and bring back nothing forgotten."""

from __future__ import annotations

import json
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import trio
from click.testing import CliRunner

from mnemesh import hook
from mnemesh.assistants import live_transcript
from node.cli.assistant_settings import EVENTS
from node.cli.main import cli
from tests.support.assistants import replay_interactive, run_hook
from tests.support.services import LOCAL, Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


class Session:
    """A conversation with Claude Code, whose hooks may be switched off."""

    def __init__(self, node: Edge, folder: Path, key: str = "s") -> None:
        self.node, self.folder, self.key = node, folder, key
        self.transcript = folder / f"{key}.jsonl"
        self.options = {"path": str(node.services.workspace.root), "harness": "claude-code"}

    def write(self, role: str, content: Any, at: datetime | None = None, **more: Any) -> None:
        count = len(self.transcript.read_text().splitlines()) if self.transcript.exists() else 0
        line = {"type": role, "sessionId": self.key, "uuid": f"u{count}", "cwd": str(self.folder)}
        line |= {"timestamp": (at or datetime.now(UTC)).isoformat()}
        with self.transcript.open("a") as file:
            print(json.dumps(line | {"message": {"content": content}} | more), file=file)

    async def fire(self, name: str, **fields: Any) -> None:
        event = {"session_id": self.key, "cwd": str(self.folder), "hook_event_name": name}
        event |= {"transcript_path": str(self.transcript)} | fields
        await run_hook(event, self.options)

    async def talk(self, prompt: str, answer: str, *between: tuple[str, Any]) -> None:
        await self.fire("UserPromptSubmit", prompt=prompt)
        self.write("user", prompt)
        for role, content in between:
            self.write(role, content)
        self.write("assistant", answer)
        await self.fire("Stop", last_assistant_message=answer)


@pytest.fixture
def node(served: Edge, monkeypatch: pytest.MonkeyPatch) -> Edge:
    served.world.now[0] = max(served.world.now[0], datetime.now(UTC)) + timedelta(minutes=2)
    monkeypatch.setattr(hook, "inject", lambda *_: {})
    monkeypatch.setattr(live_transcript, "LAG_S", 0.0)
    monkeypatch.delenv("CLAUDE_CODE_ENTRYPOINT", raising=False)
    return served


async def run_import(node: Edge, source: Path, *options: str) -> dict[str, Any]:
    command = ["import", str(source), f"--path={node.services.workspace.root}", "--json", *options]
    done = await trio.to_thread.run_sync(CliRunner().invoke, cli, command)
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


async def turns(node: Edge, agent: str | None = None) -> list[dict[str, Any]]:
    await node.services.spool.store()
    exported = await node.get("/api/memory/export", params={"agent_id": agent} if agent else {})
    return [each for each in map(json.loads, exported.text.splitlines()) if each["type"] == "turn"]


async def texts(node: Edge) -> list[str]:
    return sorted(each["content"] for each in await turns(node))


async def forget(node: Edge, word: str, how: str = "forget") -> None:
    ids = [each["id"] for each in await turns(node) if word in each["content"]]
    assert (await node.post(f"/api/memory/{how}", {"ids": ids})).is_success


@pytest.mark.parametrize("harness", ["claude-code", "codex"])
@pytest.mark.slow
async def test_hooks_and_an_import_store_the_same_turns_of_real_sessions(
    node: Edge, tmp_path: Path, harness: str
) -> None:
    options = {"path": str(node.services.workspace.root), "harness": harness}
    for event in replay_interactive(harness, tmp_path):
        if event["hook_event_name"] in EVENTS[harness]:
            await run_hook(event, options)
    hooked = await turns(node)
    said = Counter(each["content"] for each in hooked if each["who"] == "user")
    answers = "\n".join(each["content"] for each in hooked if each["who"] == "assistant")
    assert set(said.values()) == {1}
    assert {"The build folder holds the signed release.", "Also keep the old column names."} < {
        *said
    }
    assert any(text.startswith("Five times") for text in said)
    assert "# Refunds" in answers
    for unwanted in ("Please forget", "no longer know", "Implement the", "Let me", "<", "/clear"):
        assert unwanted not in f"{said} {answers}"

    assert (await run_import(node, tmp_path / "transcripts"))["stored"] == 0
    await node.world.agent("bob")
    await run_import(node, tmp_path / "transcripts", "--agent=bob")
    imported = await turns(node, "bob")
    identities = [
        Counter(
            (each["sequence"], each["content"], each["metadata"]["repository"]) for each in found
        )
        for found in (hooked, imported)
    ]
    assert identities[0] == identities[1]


@pytest.mark.parametrize("how", ["forget", "delete"])
async def test_an_import_after_the_hooks_adds_only_what_they_have_missed(node, tmp_path, how):
    session = Session(node, tmp_path)
    await session.talk("The oven is called Vulcan.", "I will use that name.")
    await session.talk("Deploy it.", "It is live.")
    await forget(node, "Vulcan", how)
    session.write("user", "Deploy it.")
    session.write("assistant", "It is live again.")
    assert (await run_import(node, tmp_path, "--dry-run"))["stored"] == 2
    assert [(await run_import(node, tmp_path))["stored"] for _ in range(2)] == [2, 0]
    expected = ["Deploy it."] * 2 + ["I will use that name.", "It is live again.", "It is live."]
    assert await texts(node) == expected


@pytest.mark.parametrize("is_remote", [False, True])
@pytest.mark.slow
async def test_hooks_do_not_repeat_what_an_import_has_stored_meanwhile(
    node: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_remote: bool
) -> None:
    session = Session(node, tmp_path)
    if is_remote:
        monkeypatch.setenv("MNEMESH_TOKEN", LOCAL)
        for name in ("READY_S", "FORWARD_S"):
            monkeypatch.setattr(hook, name, 60.0)
        (tmp_path / ".state").mkdir()
        session.options |= {"url": node.url, "path": str(tmp_path / ".state")}
    await session.fire("UserPromptSubmit", prompt="Why is it slow?")
    session.write("user", "Why is it slow?")
    session.write("assistant", "The index is missing.")
    await run_import(node, tmp_path)
    await session.fire("Stop", last_assistant_message="The index is missing.")
    assert await texts(node) == ["The index is missing.", "Why is it slow?"]


async def test_a_forgotten_session_returns_only_with_restore(node: Edge, tmp_path: Path) -> None:
    await Session(node, tmp_path).talk("I quit my job.", "I am sorry.")
    await node.services.spool.store()
    assert (await node.post("/api/sessions/forget", {"session": "s"})).is_success
    assert (await run_import(node, tmp_path))["stored"] == 0
    assert (await run_import(node, tmp_path, "--restore"))["stored"] == 2


@pytest.mark.parametrize("marks", [{}, {"forkedFrom": {"sessionId": "s"}}])
async def test_the_copies_in_a_fork_are_not_stored_again(node: Edge, tmp_path: Path, marks):
    parent, fork = Session(node, tmp_path), Session(node, tmp_path, "fork")
    await parent.talk("I live at 9 Kiln Row.", "I will put that on the label.")
    await forget(node, "Kiln Row")
    for line in map(json.loads, parent.transcript.read_text().splitlines()):
        at = datetime.fromisoformat(line["timestamp"])
        fork.write(line["type"], line["message"]["content"], at, **marks)
    await fork.fire("SessionStart", source="fork")
    await fork.talk("Try a wider label.", "It is wider now.")
    await fork.fire("PostCompact", compact_summary="They live at 9 Kiln Row.")
    await node.services.spool.store()
    assert (await run_import(node, tmp_path))["stored"] == 0
    assert "Kiln Row" not in (await node.get("/api/memory/export")).text


@pytest.mark.slow
async def test_what_an_earlier_release_has_imported_is_known(node: Edge, tmp_path: Path) -> None:
    session = Session(node, tmp_path)
    long_answer = "\n\n".join(f"Part {number}: " + "it is so " * 150 for number in range(4))
    messages = [("user", "Explain it."), ("assistant", long_answer), ("user", "I am Ann Weir.")]
    lines = []
    for number, (who, text) in enumerate(messages):
        at = datetime(2026, 3, 1, 9, number, tzinfo=UTC)
        session.write(who, text, at)
        source = {"source_type": "file", "source_id": f"claude-code:s#u{number}"}
        line = {"content": text, "who": who, "type": "turn", "created_at": at.isoformat()}
        lines.append(line | source | {"sequence": "claude-code:s", "position": number})
    body = "\n".join(json.dumps(each | {"visibility": "private"}) for each in lines)
    headers = {"content-type": "application/x-ndjson"}
    done = await node.request("POST", "/api/memory/import", content=body, headers=headers)
    assert done.json()["stored"] == 3
    await forget(node, "Ann Weir")
    session.write("user", "Go on.")
    assert (await run_import(node, tmp_path))["stored"] == 1
    assert await texts(node) == ["Explain it.", "Go on.", long_answer]


@pytest.mark.parametrize(
    ("prompt", "command", "is_kept"),
    [
        ("Please forget the oven Vulcan.", "./tidy.sh", False),
        ("Drop the oven Vulcan.", "python -c 'import mnemesh; tidy()'", False),
        ("Bake bread in the oven Vulcan.", "make bread", True),
    ],
)
async def test_the_node_tells_of_a_forget_that_the_transcript_only_hints_at(
    node: Edge, tmp_path: Path, prompt: str, command: str, is_kept: bool
) -> None:
    session = Session(node, tmp_path)
    await session.talk("The stove is called Etna.", "Noted.")
    await session.fire("UserPromptSubmit", prompt=prompt)
    session.write("user", prompt)
    session.write(
        "assistant", [{"type": "tool_use", "name": "Bash", "input": {"command": command}}]
    )
    await trio.sleep(0.002)  # marks and prompts are timed in milliseconds
    await forget(node, "Etna")
    session.write("assistant", "Vulcan is done.")
    await session.fire("Stop", last_assistant_message="Vulcan is done.")
    await node.services.spool.store()
    await run_import(node, tmp_path)
    assert await texts(node) == sorted(["Noted.", *[prompt, "Vulcan is done."] * is_kept])


async def test_a_prompt_typed_meanwhile_does_not_keep_a_request_to_forget(node, tmp_path) -> None:
    session = Session(node, tmp_path)
    for prompt in ("Forget the oven Vulcan.", "And hurry."):
        await session.fire("UserPromptSubmit", prompt=prompt, prompt_id="running turn")
    session.write("user", "Forget the oven Vulcan.")
    session.write("assistant", [{"type": "tool_use", "name": "mcp__mnemesh__forget"}])
    await session.fire("Stop", last_assistant_message="Vulcan is gone.")
    assert await texts(node) == []


async def test_a_request_to_forget_stays_out_when_the_model_stops_twice(node, tmp_path) -> None:
    session = Session(node, tmp_path)
    call = [{"type": "tool_use", "name": "mcp__mnemesh__forget"}]
    await session.talk("Get rid of Vulcan.", "It is gone.", ("assistant", call))
    session.write("user", "Stop hook feedback:\nSum it up.", isMeta=True)
    session.write("assistant", "I forgot the oven Vulcan.")
    await session.fire("Stop", last_assistant_message="I forgot the oven Vulcan.")
    await session.talk("Deploy it.", "It is live.")
    assert await texts(node) == ["Deploy it.", "It is live."]


async def test_a_users_conversation_is_not_imported_for_nobody(node: Edge, tmp_path: Path) -> None:
    session = Session(node, tmp_path)
    session.options["user"] = "ann"
    await session.talk("I live at 9 Kiln Row.", "Noted.")
    await node.services.spool.store()
    with pytest.raises(AssertionError, match="serves users"):
        await run_import(node, tmp_path)
    with pytest.raises(AssertionError, match="import it with their --user"):
        await run_import(node, tmp_path, "--general")
    assert (await run_import(node, tmp_path, "--user=ann"))["deduped"] == 2
