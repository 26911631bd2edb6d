"""`mnemesh restriction`: memories that are kept but hidden from all agents.

The knowledge graph's claims (facts) and links that derive from them are hidden, too.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from node.cli.calls import (
    CURSOR,
    Answer,
    argument,
    calls,
    calls_for_step,
    exit_unless_complete,
    flag,
)
from node.cli.command_group import EXISTING_FILE, CommandGroup, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.privacy.other_nodes import covered_by, print_outcomes, request_option, unconfirmed_by
from node.cli.privacy.subject_list import memory_parts
from node.cli.terminal import memory_count, next_page, print_json, print_lines, table

BATCH_SIZE: Final = 10_000
"""Maximum memories per request."""
_FILE: Final = click.argument("file", type=EXISTING_FILE)


@click.group(cls=CommandGroup)
def restriction() -> None:
    """Restrict processing of memories while keeping them (GDPR Article 18).

    Restricted memories are not read by any agent, peer, summary or knowledge graph, and their
    agents cannot delete them. `mnemesh subject search` still finds them, and `mnemesh erase` still
    deletes them.

    A restriction and its lift reach every other node by themselves, also one that is down now.
    Until all have confirmed, the commands name the nodes that are missing, and exit with 2.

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
    not. A list of more than 10,000 memories is split into several restrictions.

    \b
    Example:
      mnemesh subject search "Ann Example" -o ann.jsonl
      mnemesh restriction place ann.jsonl
    """
    parts, not_searched = memory_parts(node, file, BATCH_SIZE)
    answers: list[Answer] = []
    for part in parts:
        part |= {"subject_request": subject_request, "not_searched": [*not_searched]}
        answers.append(node.call_long(Api.restrict, **part))
    if not_searched:
        click.echo("The search did not cover every node, so more may be found there.", err=True)
    _print_answers(answers, "restricted", as_json)


@restriction.command("lift")
@_FILE
@json_option
@with_node
def restriction_lift(node: Node, file: Path, as_json: bool) -> None:
    """Lift the restriction on the memories listed in FILE. Inform the person first.

    A memory stays hidden while another restriction covers it. It stays deleted if it was deleted
    earlier, has expired, or its text has been stored again.

    \b
    Example:
      mnemesh restriction lift ann.jsonl
    """
    parts, _ = memory_parts(node, file, BATCH_SIZE)
    answers = [node.call_long(Api.lift_restriction, **part) for part in parts]
    _print_answers(answers, "lifted", as_json)


@restriction.command("placed")
@calls(Api.list_restrictions, released=flag("--lifted", help="Include lifted ones."), cursor=CURSOR)
def restriction_placed(page: Answer) -> None:
    """List the restrictions of users and of memories, and the nodes that have not confirmed them.

    \b
    Example:
      mnemesh restriction placed
    """
    rows = [
        (
            each["restriction"],
            covered_by(each),
            *((each[name] or "-")[:10] for name in ("placed_at", "released_at")),
            unconfirmed_by(each),
        )
        for each in page["restrictions"]
    ]
    table(("restriction", "covers", "placed", "lifted", "unconfirmed"), rows)
    next_page(page)


@restriction.command("end")
@calls_for_step(Api.end_restriction, id=argument("number", type=click.IntRange(min=1)))
def restriction_end(answer: Answer) -> None:
    """Lift one restriction, by its NUMBER in `mnemesh restriction placed`.

    \b
    Example:
      mnemesh restriction end 3
    """
    print_lines([f"lifted  restriction {answer['restriction']}: {covered_by(answer)}"])
    print_outcomes(answer["nodes"], "lifted {}")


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
        is_complete = all(each["complete"] for each in answers)
        result = {what: done, "elsewhere": elsewhere, "complete": is_complete}
        print_json(result | ({"nodes": nodes} if nodes else {}))
    else:
        click.echo(f"{what}  {memory_count(len(done))}")
    print_outcomes(nodes, f"{what} {{}}")
    exit_unless_complete(answers)


COMMANDS = (restriction,)
