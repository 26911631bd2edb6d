"""`mnemesh hooks install`, what `doctor` says about it, and a node of another version."""

from __future__ import annotations

import io
import json
import os
import pwd
import shlex
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from mnemesh import hook
from mnemesh.versions import VERSION
from node.cli.assistant_settings import HookSettings, InstalledHook
from node.cli.codex_approval import APPROVE, hash_of
from node.cli.hook_checks import check_hooks
from node.cli.main import cli
from node.process.workspace import Workspace


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("CLAUDE_CONFIG_DIR", "CODEX_HOME", "MNEMESH_WORKSPACE", "XDG_DATA_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def hooks(*arguments: object) -> Result:
    return CliRunner().invoke(cli, ["hooks", *map(str, arguments)])


def test_one_command_creates_the_workspace_the_hooks_and_the_server(home: Path) -> None:
    before = {"theme": "dark", "mcpServers": {"other": {"command": "other"}}}
    (home / ".claude.json").write_text(json.dumps(before))
    assert hooks("install", "claude-code", "--agent", "ann").exit_code == 0
    *_, command, path, agent = json.loads((home / ".claude.json").read_text())["mcpServers"][
        "mnemesh"
    ]["args"]
    workspace = Workspace(Path(path.removeprefix("--path=")))
    assert (command, agent) == ("mcp", "--agent=ann")
    assert [each.verdict for each in check_hooks(workspace)] == ["ok"]
    assert "--agent=ann" in hooks("install", "claude-code", "--no-mcp").output
    assert json.loads((home / ".claude.json").read_text()) == before
    assert [each.verdict for each in check_hooks(workspace)] == ["ok"]


@pytest.mark.parametrize("other", ["", '\n[mcp_servers.docs]\ncommand = "docs"\n'])
def test_the_settings_of_codex_keep_their_comments(home: Path, other: str) -> None:
    file, before = home / ".codex" / "config.toml", f'# Mine\nmodel = "x"  # fast\n{other}'
    file.parent.mkdir()
    file.write_text(before)
    for _ in range(2):
        assert hooks("install", "codex", "--path", home).exit_code == 0
    assert file.read_text().startswith(before)
    assert f"--path={home}" in tomllib.loads(file.read_text())["mcp_servers"]["mnemesh"]["args"]
    assert hooks("uninstall", "codex").exit_code == 0
    assert file.read_text().strip() == before.strip()


def test_a_server_that_the_user_set_up_is_kept(home: Path) -> None:
    before = json.dumps({"mcpServers": {"mnemesh": {"command": "mnemesh", "args": ["mcp"]}}})
    (home / ".claude.json").write_text(before)
    assert "kept the MCP server" in hooks("install", "claude-code", "--path", home).output
    hooks("uninstall", "claude-code")
    assert (home / ".claude.json").read_text() == before


def test_the_server_of_one_project_is_not_added_for_all(home: Path) -> None:
    local = home / "shop" / ".claude" / "settings.local.json"
    hooks("install", "claude-code", "--path", home, "--settings", local)
    found = json.loads((home / ".claude.json").read_text())
    assert ([*found], [*found["projects"]]) == (["projects"], [str(home / "shop")])


@pytest.mark.parametrize(
    ("script", "verdict"), [(hook.__file__, "warning"), ("/gone/mnemesh/hook.py", "fault")]
)
def test_doctor_gives_the_command_that_updates_an_earlier_installation(
    home: Path, script: str, verdict: str
) -> None:
    (home / "agent.yaml").touch()
    hooks("install", "codex", "--path", home, "--agent", "ann", "--share")
    (home / ".codex" / "config.toml").unlink()
    file = home / ".codex" / "hooks.json"
    file.write_text(file.read_text().replace(hook.__file__, script))
    (found,) = check_hooks(Workspace(home))
    assert (found.verdict, "--agent=ann --share" in found.todo) == (verdict, True)
    assert hooks(*shlex.split(found.todo.split("`")[1])[2:]).exit_code == 0
    (found,) = check_hooks(Workspace(home))
    assert found.todo == APPROVE


def test_doctor_looks_for_no_hooks_in_a_folder_that_it_cannot_enter(home: Path) -> None:
    workspace = Workspace(home / "node")
    user = os.geteuid()
    home.chmod(0)
    os.seteuid(user or pwd.getpwnam("nobody").pw_uid)  # root can enter any folder
    try:
        found = list(check_hooks(workspace))
    finally:
        os.seteuid(user)
        home.chmod(0o700)
    assert found == []


def test_doctor_says_what_to_do_until_codex_runs_the_hooks(home: Path) -> None:
    def said() -> str:
        (found,) = check_hooks(Workspace(home))
        return f"{found.verdict}: {found.text}"

    (home / "agent.yaml").touch()
    hooks("install", "codex", "--path", home)
    assert said().startswith("warning: codex does not run the hook for SessionStart, which you")
    file, config = home / ".codex" / "hooks.json", home / ".codex" / "config.toml"
    keys = ("session_start", "user_prompt_submit", "stop", "session_end")
    with config.open("a") as stream:
        for key, each in zip(keys, HookSettings(file).own_hooks(), strict=True):
            stream.write(f'[hooks.state."{file}:{key}:0:0"]\ntrusted_hash = "{hash_of(each)}"\n')
    assert said() == "ok: codex has the hooks and the MCP server"
    config.write_text(f"{config.read_text()}enabled = false\n")
    assert said().endswith("SessionEnd, which is turned off")
    hooks("install", "codex", "--path", home, "--max-tokens", 2000)
    assert said().endswith("which has changed since you approved it")


def test_a_hook_has_the_hash_that_codex_records() -> None:
    entry = {"type": "command", "command": "python /opt/mnemesh/hook.py || true", "timeout": 3}
    of_codex_0_177 = "sha256:38606387d161e3fcb2917ea08aaec6338e6ab28a315fe9841245748801e5b124"
    assert hash_of(InstalledHook("SessionStart", 0, 0, None, entry)) == of_codex_0_177


def refusing_node(version: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Answer the hook as a ready node of this version that finds every request invalid."""

    def answer(url: str, path: str, *_: object) -> dict[str, Any]:
        probes = {"/ready": {"ready": True}, "/health": {"version": version}}
        return probes.get(path, {"error": "unknown field: general", "code": "invalid"})

    monkeypatch.setattr(hook, "request", answer)
    for name in ("READY_S", "FORWARD_S"):
        monkeypatch.setattr(hook, name, 60.0)


@pytest.mark.parametrize(
    ("version", "advice"),
    [("0.9.0", "upgrade and restart the node"), ("99.0.0", "upgrade this installation")],
)
def test_turns_that_a_node_of_another_version_refuses_wait_for_the_upgrade(
    version: str, advice: str, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = {"path": str(home), "harness": "codex", "url": "http://node.invalid"}
    prompt = {"hook_event_name": "UserPromptSubmit", "session_id": "s", "prompt": "Why?"}
    start = {"hook_event_name": "SessionStart", "session_id": "next"}
    refusing_node(version, monkeypatch)
    hook.handle(prompt, options)
    assert hook.handle(start, options)["systemMessage"].endswith(advice)
    spooled = [json.loads(file.read_bytes()) for file in sorted((home / hook.FOLDER).iterdir())]
    assert [(each["kind"], each["text"]) for each in spooled] == [("user", "Why?"), ("start", "")]

    refusing_node(VERSION, monkeypatch)  # now the refusal is final
    hook.handle(start, options)
    assert [*(home / hook.FOLDER).iterdir()] == []


def test_a_node_that_was_not_restarted_is_reported_and_the_prompt_is_spooled(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refusing_node("0.9.0", monkeypatch)
    workspace = Workspace(home / "ws")
    workspace.prepare()
    event = {"hook_event_name": "UserPromptSubmit", "session_id": "s", "prompt": "Why?"}
    with workspace.lock():
        for file in (workspace.pid_file, workspace.url_file, workspace.credential):
            file.write_text("1")
        answer = hook.handle(event, {"path": str(workspace.root), "harness": "codex"})
    assert "must be restarted" in answer["systemMessage"]
    (spooled,) = workspace.spool.iterdir()
    assert json.loads(spooled.read_bytes())["text"] == "Why?"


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


def test_an_event_beyond_the_limit_is_reported_and_the_prompt_goes_on(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b" " * (17 << 20))))
    hook.main([])
    assert json.loads(capsys.readouterr().out)["systemMessage"].endswith("the limit of 16 MiB")
