"""`mnemesh hooks`: automatic capture and recall in Claude Code and Codex."""

from __future__ import annotations

import hashlib
import os
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path

import click

from mnemesh import hook
from mnemesh.assistants import autostart
from mnemesh.assistants.repository import OFF, off_marker
from node.cli.assistant_settings import (
    EVENTS,
    HARNESSES,
    HookSettings,
    ServerSettings,
    default_settings,
    install_options,
)
from node.cli.command_group import (
    CommandGroup,
    Failure,
    agent_option,
    existing_workspace,
    find_workspace,
    path_option,
    with_path,
)
from node.cli.daemon import PORT, create_workspace
from node.cli.mcp_command import program
from node.cli.node_api import base_urls
from node.cli.user_options import user_fields
from node.process.workspace import Workspace

harness_argument = click.argument("harness", type=click.Choice([*HARNESSES]))
settings_option = click.option(
    "--settings",
    type=click.Path(dir_okay=False, path_type=Path),
    help="The file to change, such as .claude/settings.local.json for one project. Default: "
    "~/.claude/settings.json or ~/.codex/hooks.json.",
)
folder_argument = click.argument(
    "folder", type=click.Path(exists=True, file_okay=False, path_type=Path), default="."
)


@click.group(cls=CommandGroup)
def hooks() -> None:
    """Give Claude Code or Codex a memory of its conversations.

    \b
    Examples:
      mnemesh hooks install claude-code
      mnemesh hooks off ~/clients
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
    "--everywhere", is_flag=True, help="Give each session the memories of all repositories."
)
@click.option(
    "--general", is_flag=True, help="Pass --general to the MCP server; see `mnemesh mcp`."
)
@click.option("--no-mcp", is_flag=True, help="Do not set up the MCP server.")
@click.option(
    "--reach",
    type=click.Choice(["local", "auto", "mesh"]),
    help="Whether contexts also ask other nodes, which then read the prompts. Default: local.",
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
    everywhere: bool,
    general: bool,
    no_mcp: bool,
    reach: str | None,
    url: str | None,
    settings: Path | None,
    path: str | None,
) -> None:
    """Add the hooks that inject context and store each turn, and the MCP server.

    Each repository has its own memory. Text between <private> and </private>, and recognisable
    credentials, are not stored. The default workspace is created if necessary, and a hook starts
    its node unless `mnemesh down` has stopped it.

    Other settings and hooks are kept, and earlier hooks of mnemesh are replaced.

    \b
    Examples:
      mnemesh hooks install claude-code
      mnemesh hooks install codex --max-tokens 2000
      mnemesh hooks install claude-code --agent shop --settings .claude/settings.local.json
    """
    if url is not None and path is not None:
        raise Failure("--url and --path cannot be combined")
    if general and "user_id" in user_fields():
        raise Failure("--general and --user cannot be combined")
    url = None if url is None else base_urls(url)
    hooked = HookSettings(settings or default_settings(harness))
    servers = ServerSettings.beside(harness, hooked.file)
    workspace = _workspace(path) if url is None else None
    folder = _state_folder(str(url)) if workspace is None else workspace.root
    whose = {"agent": agent, "user": user_fields().get("user_id"), "everywhere": everywhere}
    own = {"max-tokens": str(max_tokens), "reach": reach, "url": url, "share": share}
    options = _options({"harness": harness, "path": folder} | whose | own | {"no-mcp": no_mcp})
    earlier = install_options(next(iter(hooked.programs().values()), []))
    hooked.add(EVENTS[harness], [sys.executable, "-I", "-S", hook.__file__, *options])
    hooked.save()
    click.echo(f"added the hooks to {hooked.file}; they apply from the next session")
    if dropped := [each for each in earlier if each not in options]:
        click.echo(f"they replace hooks that had {shlex.join(dropped)}")
    if no_mcp:
        _remove_server(servers)
    elif servers.entry and not servers.is_ours:
        click.echo(f"kept the MCP server that is already in {servers.file}")
    else:
        place = {"path": folder} if url is None else {"url": url}
        servers.set([*program(), "mcp", *_options(place | whose | {"general": general})])
        servers.save()
        click.echo(f"added the MCP server to {servers.file}")
    if harness == "codex":
        click.echo("Codex runs new hooks only after you have approved them with /hooks")
    if workspace is not None and workspace.running_pid() is None:
        start = f"`{with_path('mnemesh up --detach', workspace)}`"
        if autostart.options_of(str(workspace.root)) is None:
            click.echo(f"start the node with {start}")
        else:
            click.echo(f"the next session starts the node; {start} starts it now")


@hooks.command()
@harness_argument
@settings_option
def uninstall(harness: str, settings: Path | None) -> None:
    """Remove the hooks and the MCP server that `install` added. Stored sessions stay.

    \b
    Examples:
      mnemesh hooks uninstall codex
    """
    hooked = HookSettings(settings or default_settings(harness))
    if hooked.remove():
        hooked.save()
        click.echo(f"removed the hooks from {hooked.file}")
    else:
        click.echo(f"{hooked.file} has no hooks of mnemesh")
    _remove_server(ServerSettings.beside(harness, hooked.file))


@hooks.command()
@folder_argument
def off(folder: Path) -> None:
    """Store and inject nothing in a folder and below it, by default the current one.

    This creates the empty file .mnemesh-off, which also applies to the MCP server and to imports of
    transcripts. What is already stored stays.

    \b
    Examples:
      mnemesh hooks off ~/clients
    """
    marker = folder.absolute() / OFF
    try:
        marker.touch()
    except OSError as error:
        raise Failure(f"{marker} cannot be created: {error.strerror}") from error
    click.echo(f"created {marker}; memory is off in that folder and below it")


@hooks.command()
@folder_argument
def on(folder: Path) -> None:
    """Undo `mnemesh hooks off` for a folder, by default the current one.

    \b
    Examples:
      mnemesh hooks on ~/clients
    """
    marker = folder.absolute() / OFF
    try:
        marker.unlink(missing_ok=True)
    except OSError as error:
        raise Failure(f"{marker} cannot be deleted: {error.strerror}") from error
    if other := off_marker(str(folder)):
        raise Failure(f"memory stays off in {marker.parent} because of {other}")
    click.echo(f"memory is on in {marker.parent}")


def _workspace(path: str | None) -> Workspace:
    """The default workspace is created if it is missing; a missing `--path` may be a typo."""
    if path is None and not (workspace := find_workspace(None)).root.exists():
        create_workspace(workspace, PORT)
        click.echo(f"created the workspace {workspace.root}")
    return existing_workspace(path)


def _options(values: Mapping[str, object]) -> list[str]:
    given = {name: value for name, value in values.items() if value not in (None, False)}
    return [f"--{name}" if value is True else f"--{name}={value}" for name, value in given.items()]


def _remove_server(servers: ServerSettings) -> None:
    if servers.is_ours:
        servers.remove()
        servers.save()
        click.echo(f"removed the MCP server from {servers.file}")


def _state_folder(url: str) -> Path:
    """Create the private folder in which turns wait for a remote node."""
    state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    folder = state / "mnemesh" / f"hooks-{hashlib.sha256(os.fsencode(url)).hexdigest()[:12]}"
    try:
        folder.mkdir(0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise Failure(f"{folder} cannot be created: {error.strerror}") from error
    return folder.absolute()


COMMANDS = (hooks,)
