"""`mnemesh init`, `up` and `down`: create a workspace (a node's folder), run and stop its node."""

from __future__ import annotations

import gc
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import click

from mnemesh.assistants import autostart
from mnemesh.lease import PROGRAM, explain_first_start, stop_when_unused
from node.cli.command_group import (
    ERROR,
    Failure,
    existing_workspace,
    find_workspace,
    json_option,
    path_option,
    with_path,
)
from node.cli.command_help import Command
from node.cli.model_choice import create_with_model
from node.cli.output_file import new_file
from node.cli.terminal import print_json, print_pairs, safe
from node.config.new_file import DEFAULT_PORT, new_file_text
from node.process.workspace import Workspace
from storage.errors import is_disk_full

PORT: Final = DEFAULT_PORT
STOP_S: Final = 30
LOCK_S: Final = 10
"""A starting node locks its workspace within this time, unless it has failed."""
PAUSE_S: Final = 0.05
READY: Final = ("ready:", "standby:")
PROGRESS: Final = ("peers:", "http:", "agents:", *READY)
NOT_FOR_HOOKS: Final = (
    *("NOTIFY_SOCKET", "MNEMESH_DSN", "MNEMESH_REPLICA_DSN", "MNEMESH_AGENT_ID"),
    *("MNEMESH_SECRETS_KEY", "MNEMESH_SECRETS_KEY_FILE", "MNEMESH_CLUSTER_KEY_FILE"),
)
"""With one of these variables set, a hook must not restart the node: a service manager runs it, or
it needs a setting that the hook's environment would lack."""


@click.command(cls=Command)
@path_option
@click.option(
    "--port",
    type=click.IntRange(0, 65_535),
    help=f"HTTP port to write into a new agent.yaml; 0 picks any free port. Default: {PORT}.",
)
@click.option(
    "--join",
    "invitation",
    metavar="FILE",
    help="Join a project on first start, using this invitation (- for standard input).",
)
@click.option(
    "--model",
    metavar="MODEL",
    help="Embedding model: bundled (the default), minilm, multilingual or a folder. Downloads it "
    "if needed; see `mnemesh model --help`.",
)
@json_option
def init(
    path: str | None, port: int | None, invitation: str | None, model: str | None, as_json: bool
) -> None:
    """Create a workspace: folders, keys, certificate, agent.yaml and identity files.

    Edit AGENTS.md, SOUL.md, IDENTITY.md and USER.md to say what the agent should know.

    Existing files are kept, so it is safe to run again. --port does not change an existing
    agent.yaml.

    \b
    Examples:
      mnemesh init
      mnemesh init --model minilm
      mnemesh init --path ~/mesh/node2 --port 3950

    \b
    To connect two machines, where the second can reach port 3851 of the first:
      host1  mnemesh init; mnemesh up --detach; mnemesh project create team
      host1  mnemesh invite team --listen 0.0.0.0:3851
      host2  mnemesh join TICKET
    """
    from storage.identity.keyring import KeyStore

    workspace = find_workspace(path)
    config = workspace.root / "agent.yaml"
    is_new = not config.exists()
    create = partial(create_workspace, workspace, PORT if port is None else port)
    if model is None:
        create()
    else:
        chosen = create_with_model(workspace, model, create)
    if not is_new and port is not None:
        _compare_port(workspace, config, port)
    keys = KeyStore(workspace.keys)
    node_id = (keys.is_moved and keys.known_id()) or keys.node().node_id
    made = {
        "workspace": str(workspace.root),
        "config": str(config),
        "node_id": node_id.hex(),
        "certificate": str(workspace.keys / "node.crt"),
    }
    if model is not None:
        made["model"] = chosen.model_id
    if invitation is not None:
        made["joins"] = keep_invitation(workspace, invitation)
    if as_json:
        print_json(made)
    else:
        print_pairs(made.items())
        click.echo(f"next: {with_path('mnemesh up', workspace)}")


def create_workspace(workspace: Workspace, port: int) -> None:
    """Create whatever is missing of a workspace."""
    from node.agents.identity_files import make_identity_files
    from storage.durable_files import locked_folder
    from storage.identity.keyring import KeyStore

    workspace.prepare()
    KeyStore(workspace.keys).prepare()
    config = workspace.root / "agent.yaml"
    with locked_folder(workspace.root):
        if not config.exists():
            with new_file(config, force=False) as file:
                file.write(new_file_text(port).encode())
        make_identity_files(workspace)


def _compare_port(workspace: Workspace, config: Path, port: int) -> None:
    """Warn if an existing agent.yaml sets a different port, and print how to change it."""
    from node.config.load import load_config

    present = load_config(workspace.root, {}).config.network.port
    if present != port:
        click.echo(
            f"not changed: {config} has port {present}. To use {port}, set network.port in that "
            "file and restart the node",
            err=True,
        )


def keep_invitation(workspace: Workspace, source: str) -> str:
    """Store an invitation for the next start; returns its mesh id."""
    from node.agents.projects import check_invited, parse_invitation
    from node.cli.projects import read_invitation
    from storage.identity.keyring import KeyStore

    if workspace.running_pid() is not None:
        raise Failure("the node is running; use `mnemesh project join` instead")
    invitation = parse_invitation(read_invitation(source))
    keys = KeyStore(workspace.keys)
    check_invited(invitation, keys.node().certificate_der)
    keys.keep_invitation(json.dumps(invitation.as_dict()).encode("ascii"))
    return invitation.mesh_id


@click.command(cls=Command, common=("--detach", "--port", "--path"))
@path_option
@click.option(
    "--port",
    type=click.IntRange(0, 65_535),
    help="HTTP port, overriding network.port in agent.yaml; 0 picks any free port.",
)
@click.option(
    "--bind",
    metavar="ADDRESS",
    help="IP address to listen on, overriding network.bind. Any address other than 127.0.0.1 "
    "requires auth.mode team or hybrid.",
)
@click.option(
    "--detach", is_flag=True, help="Run in the background and return once the node is ready."
)
@click.option(
    "--standby",
    is_flag=True,
    help="If another process is active on the database, wait and take over when it fails. Needs "
    "database.dsn and the cluster key (MNEMESH_CLUSTER_KEY_FILE); the workspace may be missing.",
)
@click.option(
    "--reader",
    is_flag=True,
    help="Answer recalls and reads from the active node's database, and pass writes to that node. "
    "Needs what --standby needs.",
)
@click.option(
    "--replica",
    metavar="DSN",
    help="The PostgreSQL replica that readers query, overriding readers.replica.",
)
@click.option(
    "--readers",
    type=click.IntRange(0, 64),
    metavar="N",
    help="Start N readers beside the node, at its addresses, to use more cores; overrides "
    "readers.count. Each has its own indexes in RAM and on disk.",
)
@click.option("--beside", type=click.IntRange(1), hidden=True)  # for those readers
# For the child process of `up --detach`, and those of `mnemesh.open` and the pytest plugin.
@click.option("--background", type=click.Choice(["detached", "on-demand", "tests"]), hidden=True)
def up(
    path: str | None,
    port: int | None,
    bind: str | None,
    detach: bool,
    standby: bool,
    reader: bool,
    replica: str | None,
    readers: int | None,
    beside: int | None,
    background: str | None,
) -> None:
    """Run the node in the foreground until Ctrl-C or SIGTERM.

    The first start creates the database, which takes a few seconds. `ready:` is printed once the
    node is serving. SIGHUP reloads agent.yaml, like `mnemesh reload`.

    Logs go to standard error (plain text on a terminal, JSON lines otherwise) and to `.daemon/logs`
    in the workspace; see `log` in agent.yaml. A detached node logs only to that folder. Stop it
    with `mnemesh down`.

    \b
    Examples:
      mnemesh up
      mnemesh up --detach
      mnemesh up --path ~/mesh/node2 --port 3950
      mnemesh up --readers 3
      mnemesh up --standby
      mnemesh up --reader
    """
    if reader and (standby or readers):
        other = "--standby" if standby else "--readers"
        raise click.UsageError(f"--reader and {other} cannot be combined")
    if standby or reader:
        find_workspace(path).prepare()
    workspace = existing_workspace(path)
    if port is not None:
        os.environ["MNEMESH_PORT"] = str(port)
    if bind is not None:
        os.environ["MNEMESH_BIND"] = bind
    if readers is not None:
        os.environ["MNEMESH_READERS"] = str(readers)
    if replica is not None:
        os.environ["MNEMESH_REPLICA_DSN"] = replica
    if not (standby or reader or beside):
        explain_first_start(workspace.root)
    if detach:
        roles = {"--standby": standby, "--reader": reader}
        options = [option for option, is_given in roles.items() if is_given]
        has_options = bool(options) or any(each is not None for each in (port, bind, readers))
        if not has_options and (pid := _started_by_hook(workspace)):
            click.echo(f"ready: a coding assistant's hook has just started the node, as pid {pid}")
            return
        click.get_current_context().exit(start_detached(workspace, options=options))
    if background == "on-demand":
        stop_when_unused(workspace.root)
        if not (workspace.root / "agent.yaml").exists():
            create_workspace(workspace, PORT)
    # A node's matrix products are small, and idle OpenBLAS threads busy-wait after each one.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    gc.disable()  # until `run_node` has imported the node, which saves a tenth of that time
    if background == "tests":
        _run_for_tests(workspace)
        return
    from node.process.roles import Role
    from node.readers.workspace import BesideWorkspace, ReaderWorkspace
    from node.serving.start import run_node

    root = workspace.root
    again = None if standby or reader else _options_for_hooks()

    def announce(line: str) -> None:
        with suppress(OSError):  # the disk of the output may be full
            sys.stdout.write(f"{safe(line)}\n")
            sys.stdout.flush()
        if line.startswith(READY) and background != "on-demand" and beside is None:
            with suppress(OSError):  # a full disk must not stop the node
                autostart.set_options(str(root), again)
        if background == "detached" and line.startswith(READY):
            _leave_terminal(workspace)

    role = Role.STANDBY if standby else Role.ACTIVE
    parent = None
    if reader:
        role = Role.READER
        workspace = ReaderWorkspace(workspace.root)
    if beside is not None:
        from node.readers.reader import Parent

        os.environ.pop("NOTIFY_SOCKET", None)  # the service manager knows only the node
        role = Role.READER
        workspace = BesideWorkspace(workspace.root, beside)
        parent = Parent.on_standard_input()
    console = None if background or parent else sys.stderr
    try:
        run_node(workspace, announce, console, role, parent, on_demand=background == "on-demand")
    except OSError as error:
        if not is_disk_full(error):
            raise
        message = f"cannot write to {root}: {error.strerror}; free some space and start again"
        raise Failure(message) from error
    finally:
        gc.enable()


def _run_for_tests(workspace: Workspace) -> None:
    from node.serving.fresh_nodes import run_fresh_nodes

    if any(workspace.root.iterdir()):
        raise Failure(f"{workspace.root} is not empty, and nodes for tests discard their data")
    create_workspace(workspace, 0)
    run_fresh_nodes(workspace)


def _options_for_hooks() -> list[str] | None:
    """The options with which a hook can start this node again; None if it must not."""
    if not os.environ.keys().isdisjoint(NOT_FOR_HOOKS):
        return None
    given = {
        name: os.environ.get(f"MNEMESH_{name.upper()}") for name in ("port", "bind", "readers")
    }
    return [f"--{name}={value}" for name, value in given.items() if value]


def _started_by_hook(workspace: Workspace) -> int | None:
    """Wait for a node that a hook has begun to start; its pid, or None if none becomes ready."""
    attempt = workspace.root / autostart.ATTEMPT  # the node removes it when it is ready
    try:
        began = attempt.stat().st_mtime
    except OSError:
        return None
    while attempt.exists():
        patience_s = autostart.RETRY_S if workspace.running_pid() else LOCK_S
        if not 0 <= time.time() - began < patience_s:
            return None
        time.sleep(PAUSE_S)
    return workspace.running_pid()


def start_detached(
    workspace: Workspace, *, quiet: bool = False, options: Sequence[str] = ()
) -> int:
    """Start the node in a session of its own; returns 0 once it is ready, else its exit status.

    Until then its output is relayed; if `quiet`, only its warnings and errors, to standard error.
    """
    workspace.prepare()
    child = subprocess.Popen(
        [*PROGRAM, "up", "--path", str(workspace.root), "--background", "detached", *options],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
        start_new_session=True,
    )
    assert child.stdout is not None
    ready = False
    try:
        with child.stdout as lines:
            for line in lines:
                ready = ready or line.startswith(READY)
                if not (quiet and line.startswith(PROGRESS)):
                    click.echo(line, nl=False, err=quiet or line.startswith("Error:"))
    except KeyboardInterrupt:
        child.terminate()
        raise
    # A node that is stopped while it starts exits with 0.
    code = 0 if ready else child.wait() or ERROR
    if not ready:
        click.echo(f"the node did not start; its log is in {workspace.logs}", err=True)
    return code


def _leave_terminal(workspace: Workspace) -> None:
    """Redirect the standard streams of a detached node to files, which lets its parent exit."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW
    output = os.open(workspace.logs / "output.log", flags, 0o600)
    nothing = os.open(os.devnull, os.O_RDONLY)
    for standard, opened in enumerate((nothing, output, output)):
        os.dup2(opened, standard)
    os.close(output)
    os.close(nothing)


@click.command(cls=Command)
@path_option
def down(path: str | None) -> None:
    """Stop a workspace's node and wait for it to exit.

    The hooks of coding assistants do not start it again until the next `mnemesh up`.

    \b
    Example:
      mnemesh down --path ~/mesh/node2
    """
    workspace = existing_workspace(path)
    try:
        autostart.set_options(str(workspace.root), None)
    except OSError as error:  # the node is stopped all the same, as when its disk is full
        click.echo(f"a hook may start the node again: {error}", err=True)
    pid = workspace.running_pid()
    if pid is None:
        click.echo("no node is running")
        return
    os.kill(pid, signal.SIGTERM)
    deadline = time.monotonic() + STOP_S
    while workspace.running_pid() == pid:
        if time.monotonic() > deadline:
            raise Failure(
                f"pid {pid} is still running after {STOP_S} s; its log is in {workspace.logs}"
            )
        time.sleep(PAUSE_S)
    click.echo(f"stopped  pid {pid}")


COMMANDS = (init, up, down)
