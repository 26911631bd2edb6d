"""`mnemesh restriction`: memories that are kept but hidden from all agents.

The knowledge graph's claims (facts) and links that derive from them are hidden, too.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Final

import click

from node.cli.calls import CURSOR, Answer, calls
from node.cli.command_group import EXISTING_FILE, CommandGroup, json_option
from node.cli.node_api import Api, Method, Node, with_node
from node.cli.privacy.subject_list import memories_here
from node.cli.terminal import next_page, print_json, safe, table

BATCH_SIZE: Final = 500
"""Maximum memories per request."""
_FILE: Final = click.argument("file", type=EXISTING_FILE)


@click.group(cls=CommandGroup)
def restriction() -> None:
    """Restrict processing of memories while keeping them (GDPR Article 18).

    Restricted memories are not read by any agent, peer, summary or knowledge graph, and their
    agents cannot delete them. `mnemesh subject search` still finds them, and `mnemesh erase` still
    deletes them.

    \b
    Example:
      mnemesh restriction place ann.jsonl
    """


@restriction.command("place")
@_FILE
@json_option
@with_node
def restriction_place(node: Node, file: Path, as_json: bool) -> None:
    """Restrict the memories in FILE, the reviewed output of `mnemesh subject search -o FILE`.

    Claims and links derived from them are also restricted; names and descriptions of entities are
    not. A memory is restricted on the node that owns its agent: also run the search and this
    command on the nodes named in the output.

    \b
    Example:
      mnemesh subject search "Ann Example" -o ann.jsonl
      mnemesh restriction place ann.jsonl
    """
    _send(node, Api.restrict, "restricted", file, as_json)


@restriction.command("lift")
@_FILE
@json_option
@with_node
def restriction_lift(node: Node, file: Path, as_json: bool) -> None:
    """Lift the restriction on the memories listed in FILE. Inform the person first.

    A memory stays deleted if it was deleted earlier, has expired, or its text has been stored
    again.

    \b
    Example:
      mnemesh restriction lift ann.jsonl
    """
    _send(node, Api.lift_restriction, "lifted", file, as_json)


@restriction.command("list")
@calls(Api.list_restricted, cursor=CURSOR)
def restriction_list(page: Answer) -> None:
    """List this node's restricted memories, without their text.

    \b
    Example:
      mnemesh restriction list
    """
    rows = page["memories"]
    names = ("id", "agent", "project", "restricted_at")
    table(names, [[each[name] or "-" for name in names] for each in rows])
    next_page(page)


def _send(node: Node, method: Method[...], what: str, file: Path, as_json: bool) -> None:
    ids = memories_here(node, file)
    done = []
    elsewhere: dict[str, str] = {}
    for start in range(0, len(ids), BATCH_SIZE):
        answer = node.call_long(method, memories=ids[start : start + BATCH_SIZE])
        done += answer[what]
        elsewhere |= answer.get("elsewhere", {})
    if as_json:
        print_json({what: done, "elsewhere": elsewhere})
    else:
        click.echo(f"{what}  {len(done)} memories")
    for home, number in Counter(elsewhere.values()).items():
        click.echo(f"not restricted: {number} memories of node {safe(home)}", err=True)


COMMANDS = (restriction,)
