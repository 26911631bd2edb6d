"""The program `mnemesh`; a workspace is the folder with a node's data and configuration."""

from __future__ import annotations

import os
import sys
from importlib import import_module
from typing import Final

import click

from node.cli.command_group import CommandGroup
from node.import_guard import ForeignPackage, check_imports
from node.version import VERSION

GROUPS: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "The node": {
        "daemon": ("init", "up", "down"),
        "status": ("status", "doctor", "node", "ui"),
        "maintenance": ("backup", "restore", "restore-check", "migrate", "reembed"),
        "admin": ("token", "reload", "audit", "retention"),
        "models": ("model",),
        "secret": ("secrets",),
        "telemetry": ("telemetry",),
    },
    "Memories": {
        "memory": ("remember", "get", "list", "history", "modify"),
        "search": ("recall",),
        "deletion": ("delete", "forget", "recover"),
        "watch": ("watch",),
        "transfer": ("import", "export"),
        "pipeline": ("pipeline",),
        "maps": ("map",),
        "mcp_command": ("mcp",),
    },
    "Conversations": {"sessions": ("context", "profile", "session"), "hooks": ("hooks",)},
    "Knowledge": {
        "knowledge.entities": ("knowledge",),
        "knowledge.ontology": ("ontology",),
    },
    "Agents and projects": {
        "agents": ("agent",),
        "projects": ("project",),
        "joining": ("invite", "join", "ticket"),
        "members": ("members", "explain"),
    },
    "Erasures": {  # subject: a data subject; hold: a legal hold; ledger: the audit log
        "privacy.requests": ("request",),
        "privacy.subjects": ("subject",),
        "privacy.users": ("user",),
        "privacy.restrictions": ("restriction",),
        "privacy.holds": ("hold",),
        "privacy.erase": ("erase",),
        "privacy.erasures": ("erasure", "certificate", "verify"),
        "privacy.ledger": ("ledger",),
    },
}
"""Command names by heading in `mnemesh --help`, then by module; modules are imported lazily."""


class Program(CommandGroup):
    """The commands by group, in the order of `GROUPS`."""

    def list_commands(self, context: click.Context) -> list[str]:
        """Names of all commands."""
        return [name for group in GROUPS.values() for names in group.values() for name in names]

    def get_command(self, context: click.Context, name: str) -> click.Command | None:
        """Import and return a command; None for an unknown name."""
        for group in GROUPS.values():
            for module, names in group.items():
                if name in names:
                    for command in import_module(f"node.cli.{module}").COMMANDS:
                        self.add_command(command)
        return self.commands.get(name)

    def format_commands(self, context: click.Context, formatter: click.HelpFormatter) -> None:
        for head, group in GROUPS.items():
            with formatter.section(head):
                names = [name for names in group.values() for name in names]
                self.write_commands(context, formatter, names)


@click.group(cls=Program, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(VERSION, prog_name="mnemesh")
def cli() -> None:
    """Shared memory for AI agents across machines, with signed erasure certificates.

    \b
    First steps:
      mnemesh init                         create a workspace with keys
      mnemesh up                           run the node in the foreground
      mnemesh remember "Alice likes tea"   store a memory
      mnemesh recall "what does Alice like?"

    Commands connect to the node at --url, or to the node of the workspace at --path, by default
    ~/.mnemesh. Run `mnemesh COMMAND --help` for details and examples.

    `mnemesh status` lists a node's problems and how to fix them; `mnemesh doctor` also works on a
    node that will not start. Logs are in the workspace's `.daemon/logs`, one file per day.

    \b
    Exit codes:
      0  success
      1  error (see standard error)
      2  the node cannot be reached
      3  status and doctor: a problem was found
    erase, erasure, certificate, verify and ledger use different codes; see their help.
    """


def main() -> None:
    """Entry point of the installed program; files that it creates are readable by the user only."""
    try:
        check_imports()
    except ForeignPackage as error:
        click.echo(f"Error: {error}", err=True)
        raise SystemExit(1) from None
    os.umask(0o077)
    # httpx does without its own command line, whose imports are a third of a command's time.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]
    cli.main(prog_name="mnemesh")


if __name__ == "__main__":
    main()
