"""`mnemesh hooks`: automatic capture and recall in Claude Code and Codex."""

from __future__ import annotations

import hashlib
import json
import os
import shlex
import sys
from pathlib import Path
from typing import Any, Final

import click

from mnemesh import hook
from node.cli.command_group import (
    CommandGroup,
    Failure,
    agent_option,
    existing_workspace,
    path_option,
    with_path,
)
from node.cli.node_api import base_urls
from node.cli.user_options import user_fields
from storage.durable_files import write_file

HARNESSES: Final = {
    "claude-code": ("CLAUDE_CONFIG_DIR", ".claude", "settings.json"),
    "codex": ("CODEX_HOME", ".codex", "hooks.json"),
}
"""The variable that names the folder of its settings, the default folder, and the file."""
EVENTS: Final = ("SessionStart", "UserPromptSubmit", "Stop", "SessionEnd")
TIMEOUT_S: Final = 3
"""The most that Codex allows for SessionEnd."""
MARK: Final = "mnemesh/hook.py"

harness_argument = click.argument("harness", type=click.Choice([*HARNESSES]))
settings_option = click.option(
    "--settings",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The file to change, such as .claude/settings.local.json for one project. Default: "
    "~/.claude/settings.json or ~/.codex/hooks.json.",
)


@click.group(cls=CommandGroup)
def hooks() -> None:
    """Give Claude Code or Codex a memory of its conversations.

    \b
    Examples:
      mnemesh hooks install claude-code
      mnemesh hooks uninstall claude-code
    """


@hooks.command()
@harness_argument
@agent_option
@click.option(
    "--max-tokens",
    type=click.IntRange(100, hook.MAX_TOKENS),
    default=1_000,
    show_default=True,
    help="Budget of each context.",
)
@click.option("--share", is_flag=True, help="Let other agents and nodes of the project read turns.")
@click.option(
    "--reach",
    type=click.Choice(["local", "auto", "mesh"]),
    help="Whether contexts also ask other nodes. Default: search.reach in agent.yaml.",
)
@click.option(
    "--url",
    metavar="URL",
    help="Use a node on other machines: its address, or several separated by commas. The harness "
    "needs MNEMESH_TOKEN in its environment.",
)
@settings_option
@path_option
def install(
    harness: str,
    agent: str | None,
    max_tokens: int,
    share: bool,
    reach: str | None,
    url: str | None,
    settings: Path | None,
    path: str | None,
) -> None:
    """Add the hooks that inject context and store each turn.

    Other settings and hooks are kept, and earlier hooks of mnemesh are replaced. Text between
    <private> and </private>, and recognisable credentials, are not stored.

    \b
    Examples:
      mnemesh hooks install claude-code
      mnemesh hooks install codex --max-tokens 2000
      mnemesh hooks install claude-code --agent shop --settings .claude/settings.local.json
    """
    if url is not None and path is not None:
        raise Failure("--url and --path cannot be combined")
    url = None if url is None else base_urls(url)
    workspace = existing_workspace(path) if url is None else None
    folder = _state_folder(str(url)) if workspace is None else workspace.root
    user = user_fields().get("user_id")
    values = {"harness": harness, "path": folder, "agent": agent, "user": user}
    values |= {"max-tokens": str(max_tokens), "reach": reach, "url": url}
    options = [f"--{name}={value}" for name, value in values.items() if value is not None]
    program = [sys.executable, "-I", "-S", hook.__file__, *options, *["--share"] * share]
    # Python itself exits with status 2 if the script is gone, which would block every prompt.
    entry = {"type": "command", "command": f"{shlex.join(program)} || true", "timeout": TIMEOUT_S}
    file = _settings_file(harness, settings)
    content = _read(file)
    _remove_hooks(content)
    for event in (*EVENTS, "PostCompact") if harness == "claude-code" else EVENTS:
        content.setdefault("hooks", {}).setdefault(event, []).append({"hooks": [entry]})
    _write(file, content)
    click.echo(f"added the hooks to {file}; they apply from the next session")
    if harness == "codex":
        click.echo("Codex runs new hooks only after you have approved them with /hooks")
    if workspace is not None and workspace.running_pid() is None:
        click.echo(f"start the node with `{with_path('mnemesh up', workspace)}`")


@hooks.command()
@harness_argument
@settings_option
def uninstall(harness: str, settings: Path | None) -> None:
    """Remove the hooks of mnemesh. Stored sessions stay.

    \b
    Examples:
      mnemesh hooks uninstall codex
    """
    file = _settings_file(harness, settings)
    content = _read(file)
    if _remove_hooks(content):
        _write(file, content)
        click.echo(f"removed the hooks from {file}")
    else:
        click.echo(f"{file} has no hooks of mnemesh")


def _state_folder(url: str) -> Path:
    """Create the private folder in which turns wait for a remote node."""
    state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    folder = state / "mnemesh" / f"hooks-{hashlib.sha256(os.fsencode(url)).hexdigest()[:12]}"
    try:
        folder.mkdir(0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Failure(f"{folder} cannot be created: {error.strerror}") from error
    return folder.absolute()


def _settings_file(harness: str, given: Path | None) -> Path:
    variable, default, name = HARNESSES[harness]
    return given or Path(os.environ.get(variable) or Path.home() / default) / name


def _read(file: Path) -> dict[str, Any]:
    """The settings. Raises Failure for a file that could not be written back unharmed."""
    try:
        content = json.loads(file.read_text(encoding="utf-8-sig").strip() or "{}")
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise Failure(f"{file} cannot be read: {error.strerror}") from error
    except ValueError as error:
        raise Failure(f"{file} is not valid JSON, and was not changed: {error}") from error
    events = content.get("hooks", {}) if isinstance(content, dict) else None
    if not isinstance(events, dict) or not all(isinstance(one, list) for one in events.values()):
        raise Failure(
            f"{file} was not changed: expected an object whose `hooks` are lists by event"
        )
    settings: dict[str, Any] = content
    return settings


def _remove_hooks(content: dict[str, Any]) -> bool:
    """Remove the hooks of mnemesh, and what is empty without them; returns whether it had any."""
    events, found = content.get("hooks", {}), False
    for event, groups in list(events.items()):
        for group in list(groups):
            entries = group.get("hooks") if isinstance(group, dict) else None
            if not isinstance(entries, list) or not any(map(_is_ours, entries)):
                continue
            found, group["hooks"] = True, [each for each in entries if not _is_ours(each)]
            if not group["hooks"]:
                groups.remove(group)
            if not groups:
                del events[event]
    if found and not events:
        del content["hooks"]
    return found


def _is_ours(entry: object) -> bool:
    command = str(entry.get("command")) if isinstance(entry, dict) else ""
    return MARK in command and "--harness=" in command


def _write(file: Path, content: dict[str, Any]) -> None:
    """Replace the file atomically; a symbolic link to it and its mode are kept."""
    target = file.resolve()
    text = json.dumps(content, indent=2, ensure_ascii=False) + "\n"
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        mode = target.stat().st_mode if target.exists() else 0o600
        write_file(target, text.encode(errors="backslashreplace"))
        target.chmod(mode)
    except OSError as error:
        raise Failure(f"{file} cannot be written: {error.strerror}") from error


COMMANDS = (hooks,)
