"""`mnemesh export`: write memories to a file or to standard output."""

from __future__ import annotations

from pathlib import Path

import click

from node.cli.command_group import agent_option
from node.cli.command_help import Command
from node.cli.node_api import Api, Node, with_node
from node.cli.output_file import new_file, output_options
from node.cli.progress import shown_progress
from node.cli.terminal import json_text, memory_count
from node.text_files import parse_json
from storage.model import RELATED_FORMAT


@click.command(cls=Command)
@output_options
@agent_option
@click.option(
    "--all-users/--no-users",
    default=None,
    help="Include the memories of every end user. Default: yes, with the permission all_users.",
)
@with_node
def export(
    node: Node,
    output: Path | None,
    force: bool,
    agent: str | None,
    all_users: bool | None,
) -> None:
    """Write the memories of an agent as JSON lines, which `mnemesh import` reads.

    The file also has their history and the knowledge graph. With --user, it has only that end
    user's.

    \b
    Example:
      mnemesh export --agent bob -o bob.jsonl
    """
    exported = node.stream(Api.export_memories, agent_id=agent, all_users=all_users)
    if output is None:
        with exported as lines:
            for line in lines:
                click.echo(json_text(line))
        return
    count = 0
    with (
        new_file(output, force=force) as file,
        shown_progress("exporting") as advance,
        exported as lines,
    ):
        for line in lines:
            file.write(f"{line}\n".encode())
            count += '"related"' not in line or parse_json(line)["format"] != RELATED_FORMAT
            advance(1)
    click.echo(f"{memory_count(count)} in {output}", err=True)


COMMANDS = (export,)
