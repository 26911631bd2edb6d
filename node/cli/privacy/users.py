"""`mnemesh user`: what is stored for one end user. `erase user` and `hold user` are elsewhere."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from node.cli.command_group import CommandGroup, json_option
from node.cli.node_api import LONG_TIMEOUT_S, Node, with_node
from node.cli.output_file import new_file
from node.cli.privacy.holdings import user_lines
from node.cli.privacy.user_options import user_options
from node.cli.terminal import json_text, print_json, safe


@click.group(cls=CommandGroup)
def user() -> None:
    """Report, export or restrict what is stored for one end user.

    These commands cover this node. To delete the data on all nodes, use `mnemesh erase user`.

    \b
    Example:
      mnemesh user report ann@example.org --agent support
    """


@user.command()
@user_options
@json_option
@with_node
def report(node: Node, as_json: bool, **whose: Any) -> None:
    """Show what is stored for the user ID, who may read it, and their erasures.

    The report has counts and dates, but no memory text. Its proof lets the person check that a
    certificate is about them: `mnemesh verify --user ID PROOF`.

    \b
    Example:
      mnemesh user report ann@example.org --agent support
    """
    found = node.post("/api/users/report", whose)
    if as_json:
        print_json(found)
        return
    for line in "\n".join(user_lines(found)).split("\n"):
        click.echo(safe(line))


@user.command()
@user_options
@click.option(
    "-o",
    "--output",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write to this file instead of standard output.",
)
@click.option("--force", is_flag=True, help="Overwrite the file if it exists.")
@with_node
def export(node: Node, output: Path | None, force: bool, **whose: Any) -> None:
    """Write the memories of the user ID as JSON lines, which `mnemesh import` reads.

    Private and restricted memories are included.

    \b
    Example:
      mnemesh user export ann@example.org --agent support -o ann.jsonl
    """
    body = {name: value for name, value in whose.items() if value is not None}
    with node.stream_lines("/api/users/export", body=body) as lines:
        if output is None:
            for line in lines:
                click.echo(json_text(line))
            return
        with new_file(output, force=force) as file:
            count = sum(bool(file.write(f"{line}\n".encode())) for line in lines)
    click.echo(f"{count} memories in {output}", err=True)


@user.command()
@user_options
@click.option("--lift", is_flag=True, help="Lift the restriction.")
@json_option
@with_node
def restrict(node: Node, lift: bool, as_json: bool, **whose: Any) -> None:
    """Keep the memories of the user ID, but stop their use (GDPR article 18).

    No agent can read or delete them, peers delete their copies, and new ones are refused.

    \b
    Examples:
      mnemesh user restrict ann@example.org --agent support
      mnemesh user restrict ann@example.org --agent support --lift
    """
    path = "/api/users/unrestrict" if lift else "/api/users/restrict"
    done = node.post(path, whose, timeout=LONG_TIMEOUT_S)
    if as_json:
        print_json(done)
        return
    click.echo(f"{done['changed']} memories {'restored' if lift else 'restricted'}")
    for node_id in done["other_nodes"]:
        click.echo(f"repeat this on node {safe(node_id)} for the agents there", err=True)


COMMANDS = (user,)
