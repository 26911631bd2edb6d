"""The installed hook commands, run by a shell as the harnesses run them, against a real node.

The events have the fields that the documentation of Claude Code and the schemas of Codex give.
"""

from __future__ import annotations

import json
import subprocess
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import trio
from click.testing import CliRunner, Result

from erasure import driver
from node.cli.main import cli
from node.sessions.spool import file_names
from storage.errors import Unavailable
from tests.support.services import Edge, edge, served
from tests.support.sessions import transcript

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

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
SECOND: list[dict[str, Any]] = [
    {"hook_event_name": "SessionStart", "source": "startup", "transcript_path": None},
    {"hook_event_name": "UserPromptSubmit", "turn_id": "1", "prompt": "Which staging database?"},
    {"hook_event_name": "Stop", "turn_id": "1", "last_assistant_message": None},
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


def injected(answer: dict[str, Any]) -> str:
    text: str = answer["hookSpecificOutput"]["additionalContext"]
    return text


async def test_a_second_conversation_receives_what_the_first_learnt(served: Edge) -> None:
    await served.post("/api/context", {})  # loads the tokenizer, which a prompt would not wait for
    assert await Harness.installed(served, "claude-code").play("one", FIRST) == [{}] * 4
    await served.services.spool.store()
    codex = Harness.installed(served, "codex")
    start, prompt, stop = await codex.play("two", SECOND)
    assert "## Last session" in injected(start)
    assert "- user: Our staging database is called heron-7" in injected(prompt)
    assert "Which staging" not in injected(prompt)
    assert (prompt["hookSpecificOutput"]["hookEventName"], stop) == ("UserPromptSubmit", {})

    await codex.play(
        "two", [SECOND[1] | {"prompt": f"{injected(prompt)}\nWhich staging database?"}]
    )
    await served.services.spool.store()
    second = await transcript(served, "two")
    assert [turn["content"] for turn in second["turns"]] == ["Which staging database?"] * 2
    assert (second["harness"], len(second["contexts"])) == ("codex", 3)
    assert [
        (turn["content"], turn["visibility"]) for turn in (await transcript(served, "one"))["turns"]
    ] == [
        ("Our staging database is called heron-7. Push with [redacted].", "private"),
        ("Noted: migrations go to heron-7 first.", "private"),
    ]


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


@pytest.mark.parametrize("kind", ["agent", "user"])
async def test_an_erasure_removes_sessions_and_waiting_turns(edge: Edge, kind: str) -> None:
    await edge.world.agent("bob")
    bob = Harness.installed(edge, "claude-code", "--agent", "bob", "--user", "ann")
    await bob.play("one", FIRST[1:2])
    await edge.post("/api/context", {"agent_id": "bob", "user_id": "ann", "session": "one"})
    await edge.services.sessions.store_contexts()
    assert await edge.world.value("SELECT count(*) FROM session_memories") == 1
    await bob.play("one", FIRST[2:3])
    await Harness.installed(edge, "codex", "--user", "ann").play("other", FIRST[2:3])
    edge.world.pass_time(minutes=5)
    if kind == "agent":
        done = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "bob"}})
    else:
        done = await edge.post("/api/erasures/user", {"agent_id": "bob", "user_id": "ann"})
    assert done.is_success, done.text
    await driver.drive(edge.services.erasure, done.json()["erasure_id"])
    assert (await edge.get(f"/api/erasures/{done.json()['erasure_id']}")).json()["certificate"]
    (left,) = edge.services.workspace.spool.iterdir()
    assert json.loads(left.read_text())["session"] == "other"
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


@pytest.mark.parametrize("given", [b"", b"[]", b'{"hook_event_name": "UserPromptSubmit"}', b"\xff"])
async def test_a_hook_reports_bad_input_without_failing(edge: Edge, given: bytes) -> None:
    answer = await Harness.installed(edge, "codex").run("UserPromptSubmit", given)
    assert list(answer) == ["systemMessage"]


def test_a_hook_whose_program_is_gone_does_not_block_the_prompt(tmp_path: Path) -> None:
    file = tmp_path / "hooks.json"
    hooks("install", "codex", "--path", tmp_path, "--settings", file, "--user", "o'x; exit 2")
    command = json.loads(file.read_text())["hooks"]["Stop"][0]["hooks"][0]["command"]
    gone = command.replace("hook.py", "gone.py")
    assert subprocess.run(gone, shell=True, capture_output=True, check=False).returncode == 0


def test_install_and_uninstall_keep_other_settings(tmp_path: Path) -> None:
    own = {"matcher": "", "hooks": [{"type": "command", "command": "say fertig ✓"}]}
    before = {"model": "x", "hooks": {"Stop": [own], "PreToolUse": [own]}}
    file, link = tmp_path / "dotfiles.json", tmp_path / "settings.json"
    file.write_text(json.dumps(before))
    file.chmod(0o640)
    link.symlink_to(file)
    for _ in range(2):
        assert (
            hooks("install", "claude-code", "--path", tmp_path, "--settings", link).exit_code == 0
        )
    assert len(json.loads(file.read_text())["hooks"]["Stop"]) == 2
    assert hooks("uninstall", "claude-code", "--settings", link).exit_code == 0
    assert (json.loads(file.read_text()), file.stat().st_mode & 0o777) == (before, 0o640)


@pytest.mark.parametrize("text", ['{"a": 1,}', "[]", '{"hooks": {"Stop": {}}}'])
def test_settings_that_cannot_be_read_are_not_changed(tmp_path: Path, text: str) -> None:
    file = tmp_path / "settings.json"
    file.write_text(text)
    done = hooks("install", "claude-code", "--path", tmp_path, "--settings", file)
    assert (done.exit_code, "not changed" in done.output, file.read_text()) == (1, True, text)
