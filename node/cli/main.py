"""The program `mnemesh`; a workspace is the folder with a node's data and configuration."""

from __future__ import annotations

import atexit
import gc
import os
from importlib import import_module
from typing import Final

import click

from mnemesh.versions import VERSION
from node.cli.command_group import CommandGroup
from node.import_guard import ForeignPackage, check_imports

GROUPS: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "Memories": {
        "memory": ("remember", "list", "get", "modify", "history"),
        "search": ("recall",),
        "deletion": ("forget", "delete", "recover"),
        "importing.command": ("import",),
        "export": ("export",),
        "watch": ("watch",),
        "maps": ("map",),
    },
    "Looking around": {"browsing": ("overview", "find", "diff", "versions", "news")},
    "Conversations": {
        "sessions": ("context", "session", "profile"),
        "privacy.users": ("user",),
        "hooks": ("hooks",),
        "mcp_command": ("mcp",),
    },
    "Knowledge": {
        "knowledge.entities": ("knowledge",),
        "knowledge.ontology": ("ontology",),
        "pipeline": ("pipeline",),
    },
    "Teams": {
        "agents": ("agent",),
        "projects": ("project",),
        "joining": ("invite", "join", "ticket"),
        "members": ("members", "explain"),
    },
    "The node": {
        "daemon": ("init", "up", "down"),
        "status": ("status", "ui", "doctor", "node"),
        "admin": ("reload", "token"),
        "secret": ("secrets",),
        "models": ("model",),
    },
    "Backups": {"maintenance": ("backup", "restore", "restore-check")},
    "Maintenance": {
        "maintenance": ("migrate", "reembed"),
        "admin": ("audit",),
        "retention": ("retention",),
        "telemetry": ("telemetry",),
    },
    "Erasures": {
        "privacy.erase": ("erase",),
        "privacy.erasures": ("erasure", "certificate", "verify"),
        "privacy.ledger": ("ledger",),
    },
    "Privacy": {  # subject: a data subject; hold: a legal hold
        "privacy.requests": ("request",),
        "privacy.subjects": ("subject",),
        "privacy.restrictions": ("restriction",),
        "privacy.holds": ("hold",),
    },
}
"""Command names by their topic in the help, then by module; modules are imported lazily."""
COMMON: Final = {
    "init": "Create a workspace, the folder with a node's data.",
    "up": "Run the node.",
    "remember": "Store a memory.",
    "recall": "Search memories by meaning and by keyword.",
    "context": "Print what a model should know to answer a prompt.",
    "list": "List memories, newest first.",
    "forget": "Permanently delete memories on every node.",
    "import": "Import documents and chat exports as memories.",
    "hooks": "Give Claude Code or Codex a memory of its conversations.",
    "mcp": "Serve the memory to MCP clients as tools.",
    "ui": "Print the URL of the node's web page.",
    "status": "Show the node's state, its problems and how to fix them.",
}
"""The commands that `--help` explains, in one line each and without importing their modules."""
DETAILS: Final = """\
Commands connect to the node at --url, or to the node of the workspace at --path, by default
~/.mnemesh. Run `mnemesh COMMAND --help` for details and examples.

`mnemesh status` lists a node's problems and how to fix them; `mnemesh doctor` also works on a node
that will not start. Logs are in the workspace's `.daemon/logs`, one file per day.

\b
Exit codes:
  0  success
  1  error (see standard error)
  2  the node cannot be reached
  3  status and doctor: a problem was found
erase, erasure, certificate, verify and ledger use other codes; see their help.
"""
"""The end of `--help-all`."""


def _names(topic: str) -> list[str]:
    return [name for names in GROUPS[topic].values() for name in names]


class Program(CommandGroup):
    """The commands by group, in the order of `GROUPS`."""

    def list_commands(self, context: click.Context) -> list[str]:
        """Names of all commands."""
        return [name for topic in GROUPS for name in _names(topic)]

    def get_command(self, context: click.Context, name: str) -> click.Command | None:
        """Import and return a command; None for an unknown name."""
        for group in GROUPS.values():
            for module, names in group.items():
                if name in names:
                    for command in import_module(f"node.cli.{module}").COMMANDS:
                        self.add_command(command)
        return self.commands.get(name)

    def format_options(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists the common commands, and only the names of the others."""
        with formatter.section("Common commands"):
            formatter.write_dl([*COMMON.items()])
        with formatter.section("More commands"):
            formatter.write_dl(
                [
                    (topic, ", ".join(name for name in _names(topic) if name not in COMMON))
                    for topic in GROUPS
                ]
            )
        click.Command.format_options(self, context, formatter)

    def full_help(self, context: click.Context) -> str:
        """The text of `--help-all`: every command with its summary, and the exit codes."""
        formatter = context.make_formatter()
        self.format_usage(context, formatter)
        self.format_help_text(context, formatter)
        for topic in GROUPS:
            with formatter.section(topic):
                self.write_commands(context, formatter, _names(topic))
        click.Command.format_options(self, context, formatter)
        formatter.write_paragraph()
        formatter.write_text(DETAILS)
        return formatter.getvalue().rstrip("\n")


def _print_full_help(context: click.Context, option: click.Parameter, is_given: bool) -> None:
    if is_given and not context.resilient_parsing:
        click.echo(cli.full_help(context))
        context.exit()


@click.group(
    cls=Program,
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog="Run `mnemesh COMMAND --help` for a command's options and examples.",
)
@click.option(
    "--help-all",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_full_help,
    help="Describe every command, and the exit codes.",
)
@click.version_option(VERSION, prog_name="mnemesh")
def cli() -> None:
    """Shared memory for AI agents across machines, with signed erasure certificates.

    \b
    First steps:
      mnemesh init
      mnemesh up --detach
      mnemesh remember "Alice likes tea"
      mnemesh recall "what does Alice like?"
    """


def main() -> None:
    """Entry point of the installed program; files that it creates are readable by the user only."""
    try:
        check_imports()
    except ForeignPackage as error:
        click.echo(f"Error: {error}", err=True)
        raise SystemExit(1) from None
    os.umask(0o077)
    atexit.register(gc.freeze)  # a last collection over all modules takes a tenth of a command
    cli.main(prog_name="mnemesh")


if __name__ == "__main__":
    main()
