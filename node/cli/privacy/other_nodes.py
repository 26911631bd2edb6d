"""What the commands that reach other nodes have in common: their report, and a person's copy."""

from __future__ import annotations

import zipfile
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import click

from node.cli.node_api import Method, Node
from node.cli.output_file import new_file
from node.cli.privacy.erasures import PENDING
from node.cli.progress import shown_progress
from node.cli.terminal import memory_count, print_lines

UNKNOWN_USER: Final = (
    "No node has data for this id in this scope, so the step covers only future data. Check the "
    "spelling."
)

request_option: Final = click.option(
    "--request",
    "subject_request",
    type=click.IntRange(min=1),
    metavar="NUMBER",
    help="The registered request that this answers; it then names the nodes that were missed.",
)


def print_outcomes(nodes: Iterable[Mapping[str, Any]], done: str) -> None:
    """Say on standard error what each other node has `done`, such as "restricted {}".

    The braces stand for the memories that the node has changed.
    """
    lines = []
    for each in nodes:
        node = f"The node {each['name']}"
        outcome = done.format(memory_count(each.get("changed", 0)))
        if each["state"] == "waiting":
            lines.append(f"{node} has not confirmed this step yet. It gets it once it is reached.")
        elif each["state"] == "partial":
            lines.append(f"{node} has {outcome}, but {each['why']}.")
        elif not each["reached"]:
            lines.append(f"{node} has refused this step, because {each['why']}.")
        elif each["changed"]:
            lines.append(f"{node} has {outcome}.")
    print_lines(lines, err=True)


def covered_by(order: Mapping[str, Any]) -> str:
    """What a hold or a restriction covers."""
    if order["covers"] == "user":
        user = "a user" if order["user_id"] is None else f"user {order['user_id']}"
        return f"{user} at {order['name'] or 'all agents'}"
    if order["memories"]:
        return memory_count(order["memories"])
    return f"{order['covers']} {order['name'] or 'erased'}"


def unconfirmed_by(order: Mapping[str, Any]) -> str:
    """The nodes that have not confirmed a hold or a restriction, each with its state."""
    nodes = (each for each in order["nodes"] if not each["reached"])
    return ", ".join(f"{x['name']} ({x['state'].replace('_', ' ')})" for x in nodes) or "-"


def save_copy(node: Node, method: Method[...], output: Path, *, force: bool, **fields: Any) -> None:
    """Download a ZIP file, and print its comment; exits with 2 if that names unread nodes."""
    with (
        new_file(output, force=force) as file,
        node.download(method, **fields) as pieces,
        shown_progress("bytes") as advance,
    ):
        for piece in pieces:
            advance(file.write(piece))
    with zipfile.ZipFile(output) as archive:
        count, *missing = archive.comment.decode(errors="replace").splitlines()
    print_lines([f"wrote  {output}: {count}", *missing], err=True)
    exit_if_open(bool(missing))


def exit_if_open(is_open: bool) -> None:
    """End the command with status 2 if its step has not covered every node."""
    if is_open:
        click.get_current_context().exit(PENDING)
