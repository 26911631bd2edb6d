"""`mnemesh project share`, and the offer to share that `join` and `project create` make."""

from __future__ import annotations

import shlex
import sys
from typing import Any

import click

from node.cli.command_group import confirm, json_option
from node.cli.command_help import Command
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import print_json, print_lines, safe

share_option = click.option(
    "--share/--no-share",
    default=None,
    help="Whether this node's own agent, which hooks and MCP use, shares new memories with the "
    "project and reads those of its members. Default: yes if `join` creates the workspace; "
    "otherwise ask in a terminal, and no in a script.",
)


def offer_sharing(
    node: Node, project: str, share: bool | None, *, may_ask: bool
) -> dict[str, Any] | None:
    """Share if `share` or the user says so; returns the result if the own agent now shares."""
    if share is None:
        state = _share(node, project, dry_run=True)
        if state["was_sharing"]:
            return state
        if may_ask and sys.stdin.isatty():
            other = state["previous_project"] not in (None, state["project"])
            question = (
                f"Share what the agent {state['agent']} stores from now on with {state['project']}"
                + (f", instead of {state['previous_project']}?" if other else "?")
            )
            share = click.confirm(safe(question), default=not other, err=True)
    return _share(node, project) if share else None


def sharing_lines(project: str, result: dict[str, Any] | None, options: str) -> list[str]:
    """What is shared with a project and what is not; `options` are added to suggested commands."""
    command = f"mnemesh project share {shlex.quote(project)}"
    if result is None:
        return [
            f"This node's own agent shares nothing with {project}. To share: {command}{options}"
        ]
    lines = [
        f"The agent {result['agent']} shares what it stores from now on with {project}, and reads "
        "what the members share. Private memories and turns captured by hooks stay on this node."
    ]
    if result["previous_project"] not in (None, result["project"]):
        lines.append(f"It has left {result['previous_project']}, which keeps what was shared.")
    if result["shared"]:
        lines.append(f"Shared {_memories(result['shared'])}.")
    if result["unshared"]:
        lines.append(
            f"Not shared: {_memories(result['unshared'])}. To share: {command} --earlier{options}"
        )
    return lines


def _memories(count: int) -> str:
    return "1 earlier memory" if count == 1 else f"{count:,} earlier memories"


def _share(node: Node, project: str, **body: Any) -> dict[str, Any]:
    answer: dict[str, Any] = node.call_long(Api.share_project, project, **body)
    return answer


@click.command("share", cls=Command)
@click.argument("name", metavar="PROJECT")
@click.option("--agent", metavar="NAME", help="Default: the node's own agent.")
@click.option("--earlier", is_flag=True, help="Also share what it stored outside any project.")
@json_option
@with_node
def project_share(node: Node, name: str, agent: str | None, earlier: bool, as_json: bool) -> None:
    """Let an agent share new memories with a project, and read those of its members.

    Counts the agent's earlier memories, which stay unshared without --earlier; with it, a terminal
    asks first. That never shares private memories, those of end users, conversations, key-value
    items, or the knowledge graph and its sources. To stop sharing new memories, run
    `mnemesh agent add NAME --project ""`.

    \b
    Examples:
      mnemesh project share team
      mnemesh project share team --earlier
    """
    if earlier and sys.stdin.isatty() and not as_json:
        count = _share(node, name, agent=agent, dry_run=True)["unshared"]
        if count:
            confirm(f"Share {_memories(count)} with all members of {name}?")
    result = _share(node, name, agent=agent, earlier=earlier)
    if as_json:
        print_json(result)
        return
    options = ("" if agent is None else f" --agent {shlex.quote(agent)}") + given_path()
    print_lines(sharing_lines(result["project"], result, options))


def given_path() -> str:
    """The --path of the running command, for a command that it suggests."""
    path = click.get_current_context().params.get("path")
    return f" --path {shlex.quote(path)}" if path else ""
