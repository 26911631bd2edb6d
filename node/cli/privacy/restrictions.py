"""`mnemesh restriction`: memories that are kept but hidden from all agents.

The knowledge graph's claims (facts) and links that derive from them are hidden, too.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from node.cli.calls import CURSOR, Answer, calls
from node.cli.command_group import EXISTING_FILE, CommandGroup, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.privacy.other_nodes import print_outcomes, request_option
from node.cli.privacy.subject_list import memory_parts
from node.cli.terminal import memory_count, next_page, print_json, table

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
@request_option
@json_option
@with_node
def restriction_place(node: Node, file: Path, subject_request: int | None, as_json: bool) -> None:
    """Restrict the memories in FILE, the reviewed output of `mnemesh subject search -o FILE`.

    Claims and links derived from them are also restricted; names and descriptions of entities are
    not. A memory is restricted on the node that owns its agent, if the `erasure.officer_nodes`
    of that node includes this one.

    \b
    Example:
      mnemesh subject search "Ann Example" -o ann.jsonl
      mnemesh restriction place ann.jsonl
    """
    parts, not_searched = memory_parts(node, file, BATCH_SIZE)
    answers: list[Answer] = []
    for part in parts:
        # Each call tells the request anew which nodes are missing.
        missed = [each["node_id"] for each in _outcomes(answers) if not each["reached"]]
        if subject_request is not None:
            part |= {"subject_request": subject_request, "not_searched": [*not_searched, *missed]}
        answers.append(node.call_long(Api.restrict, **part))
    _print_answers(answers, "restricted", as_json)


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
    parts, _ = memory_parts(node, file, BATCH_SIZE)
    answers = [node.call_long(Api.lift_restriction, **part) for part in parts]
    _print_answers(answers, "lifted", as_json)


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


def _outcomes(answers: list[Answer]) -> list[dict[str, Any]]:
    """One for each other node, which counts as reached if every call has reached it."""
    outcomes: dict[str, dict[str, Any]] = {}
    for outcome in (each for answer in answers for each in answer.get("nodes", ())):
        known = outcomes.get(outcome["node_id"], {"reached": True, "changed": 0})
        if known["reached"]:
            changed = known["changed"] + outcome.get("changed", 0)
            counted = {"changed": changed} if outcome["reached"] else {}
            outcomes[outcome["node_id"]] = outcome | counted
    return [*outcomes.values()]


def _print_answers(answers: list[Answer], what: str, as_json: bool) -> None:
    done = [each for answer in answers for each in answer[what]]
    nodes = _outcomes(answers)
    if as_json:
        elsewhere = {
            key: home for each in answers for key, home in each.get("elsewhere", {}).items()
        }
        print_json({what: done, "elsewhere": elsewhere} | ({"nodes": nodes} if nodes else {}))
    else:
        click.echo(f"{what}  {memory_count(len(done))}")
    print_outcomes(nodes, f"{what} {{}}", "Repeat this command later.")


COMMANDS = (restriction,)
