"""What most commands share: exit codes, the workspace, confirmations and common options.

Exit codes: 0 done, 1 error, 2 node not reachable. The commands about erasures need 2 for "pending"
(not complete yet); they use 4 for wrong arguments and 7 for a node that cannot be reached.
"""

from __future__ import annotations

import errno
import math
import os
import shlex
import sys
from collections.abc import Callable, Iterable
from difflib import get_close_matches
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, TypeVar

import click

from node.cli.command_help import Command, ConnectionOption
from node.cli.terminal import allow_all_characters, safe
from node.cli.user_options import user_option
from node.process.workspace import Workspace, resolve_workspace
from storage.errors import MnemeshError, is_disk_full
from storage.paths import exists

if TYPE_CHECKING:
    from node.config.load import Config

F = TypeVar("F", bound=Callable[..., Any])

ERROR: Final = 1
UNREACHABLE: Final = 2
ERASURE_USAGE: Final = 4
ERASURE_UNREACHABLE: Final = 7
ERASURE_COMMANDS: Final = frozenset({"erase", "erasure", "certificate", "verify", "ledger"})
NOT_UTF8: Final = "an argument contains invalid UTF-8"
EXISTING_FILE: Final = click.Path(exists=True, dir_okay=False, path_type=Path)


class Failure(click.ClickException):
    """An error with its own exit code; click prints the message after `Error:`."""

    def __init__(self, message: str, exit_code: int = ERROR) -> None:
        super().__init__(safe(message))
        self.code = exit_code


class NumberRange(click.FloatRange):
    """A FloatRange that refuses `nan`, which passes every comparison with a bound."""

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        number: float = super().convert(value, param, ctx)
        if math.isnan(number):
            self.fail("nan is not a number", param, ctx)
        return number


def flush_output() -> None:
    """Flush standard output. Raises OSError if that fails; exits silently if a pipe was closed.

    After a failure the buffer is discarded. Otherwise Python would try again at its exit, print a
    second error and exit with status 120.
    """
    if sys.stdout is None or sys.stdout.closed:
        return
    try:
        sys.stdout.flush()
    except OSError as error:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if error.errno == errno.EPIPE:
            sys.exit(ERROR)  # as click does
        raise


class CommandGroup(click.Group):
    """A click group that exits with this program's codes instead of click's."""

    command_class = Command

    def main(self, *args: Any, **extra: Any) -> NoReturn:
        extra["standalone_mode"] = False
        allow_all_characters()
        try:
            try:
                code = super().main(*args, **extra)
            finally:
                flush_output()
        except click.UsageError as error:
            error.show()
            code = ERASURE_USAGE if is_erasure_command(error.ctx) else ERROR
        except click.ClickException as error:
            error.show()
            code = error.code if isinstance(error, Failure) else ERROR
        except click.Abort:
            click.echo("aborted", err=True)
            code = ERROR
        except MnemeshError as error:
            click.echo(f"Error: {safe(error)}", err=True)
            code = ERROR
        except UnicodeEncodeError as error:
            if not "\udc80" <= error.object[error.start] <= "\udcff":  # undecodable bytes
                raise
            click.echo(f"Error: {NOT_UTF8}", err=True)
            code = ERROR
        except OSError as error:
            if error.filename is None and not is_disk_full(error):
                raise
            place = "cannot write" if error.filename is None else safe(error.filename)
            click.echo(f"Error: {place}: {error.strerror}", err=True)
            code = ERROR
        sys.exit(code if isinstance(code, int) else 0)

    def resolve_command(
        self, context: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Look up the command in the first argument; an unknown one gets a suggestion."""
        if self.get_command(context, args[0]) is None and not args[0].startswith("-"):
            near = get_close_matches(args[0], self.list_commands(context), 1)
            hint = f" Did you mean '{near[0]}'?" if near else ""
            context.fail(f"No such command '{safe(args[0])}'.{hint}")
        return super().resolve_command(context, args)

    def format_commands(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the commands with their whole first sentence, which click would cut."""
        with formatter.section("Commands"):
            self.write_commands(context, formatter, self.list_commands(context))

    def write_commands(
        self, context: click.Context, formatter: click.HelpFormatter, names: Iterable[str]
    ) -> None:
        """Writes commands with their summaries."""
        commands = {name: self.get_command(context, name) for name in names}
        formatter.write_dl(
            [(name, each.get_short_help_str(200)) for name, each in commands.items() if each]
        )


def is_erasure_command(context: click.Context | None) -> bool:
    """Whether the command of this context uses the exit codes of erasures."""
    while context is not None and context.parent is not None:
        if context.info_name in ERASURE_COMMANDS:
            return True
        # `forget` deletes memories; with `--evidence` it is an erasure with a signed certificate.
        if context.info_name == "forget" and context.params.get("evidence") is True:
            return True
        context = context.parent
    return False


def combined[F: Callable[..., Any]](*decorators: Callable[[Any], Any]) -> Callable[[F], F]:
    """One decorator that applies several, as if they were written above a command in this order."""

    def decorate(command: F) -> F:
        for decorator in reversed(decorators):
            command = decorator(command)
        return command

    return decorate


def find_workspace(path: str | None) -> Workspace:
    """The node's folder, from `--path`, MNEMESH_WORKSPACE or the default; it need not exist."""
    given = Path(path) if path else None
    return Workspace(resolve_workspace(given, os.environ, Path.home()))


def existing_workspace(path: str | None) -> Workspace:
    """As `find_workspace`. Raises Failure when the folder does not exist."""
    workspace = find_workspace(path)
    if not exists(workspace.root):
        raise Failure(no_workspace(workspace))
    return workspace


def with_path(command: str, workspace: Workspace) -> str:
    """The command with `--path` added, unless this workspace is the default."""
    if workspace.root == find_workspace(None).root:
        return command
    return f"{command} --path {shlex.quote(str(workspace.root))}"


def no_workspace(workspace: Workspace) -> str:
    """The error text for a workspace that does not exist."""
    command = with_path("mnemesh init", workspace)
    return f"no workspace at {workspace.root}; create one with `{command}`"


def read_config(workspace: Workspace) -> Config:
    """The settings of agent.yaml and the environment. Raises ConfigError."""
    # This imports pydantic, which most commands do without.
    from node.upgrade.settings import load_upgraded_config

    return load_upgraded_config(workspace, os.environ).config


def require_terminal(exit_code: int = ERROR) -> None:
    """For a command that must ask because `--yes` was not given. Raises Failure if it cannot."""
    if not sys.stdin.isatty():
        raise Failure("--yes is required when not running in a terminal", exit_code)


def confirm(question: str, exit_code: int = ERROR) -> None:
    """Ask whether to go on. Raises Failure unless the answer is yes."""
    if not click.confirm(safe(question), err=True):
        raise Failure("nothing was done", exit_code)


path_option: Final = click.option(
    "--path",
    metavar="FOLDER",
    help="The node's workspace [env MNEMESH_WORKSPACE; default ~/.mnemesh].",
)
"""For a command that works on the workspace, without the node."""

node_options: Final = combined(
    click.option(
        "--path",
        cls=ConnectionOption,
        help="Workspace of the node to connect to [env MNEMESH_WORKSPACE].",
        metavar="FOLDER",
    ),
    click.option(
        "--url",
        cls=ConnectionOption,
        help="The node's address, such as http://127.0.0.1:3850, or several separated by "
        "commas [env MNEMESH_URL].",
        metavar="URL",
    ),
    click.option(
        "--token",
        cls=ConnectionOption,
        help="Bearer token, if auth.mode is team or hybrid [env MNEMESH_TOKEN].",
        metavar="TOKEN",
    ),
)
"""Select the node that a command calls."""

agent_option: Final = combined(
    click.option(
        "--agent",
        metavar="NAME",
        help="Act as this agent. Default: the node's own agent (agent.name in agent.yaml).",
    ),
    user_option,
)
"""`--agent` and `--user`: the agent that a request acts as, and for which end user."""

json_option: Final = click.option(
    "--json", "as_json", is_flag=True, help="Print the node's response as JSON."
)

cursor_option: Final = click.option(
    "--cursor",
    metavar="CURSOR",
    help="Fetch the next page, using the cursor printed by the previous one.",
)
