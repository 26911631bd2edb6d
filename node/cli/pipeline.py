"""`mnemesh pipeline`: decisions on whether new memories supersede earlier ones."""

from __future__ import annotations

from typing import Any

import click

from node.cli.command_group import CommandGroup, agent_option, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import age, one_line, print_json, print_pairs, table


@click.group(cls=CommandGroup)
def pipeline() -> None:
    """Find earlier memories that a new one replaces or contradicts.

    Each new memory is compared with the agent's most similar memories. Disabled unless
    `pipeline.enabled` is set in agent.yaml. Nothing is replaced without your approval unless
    `pipeline.destructive` is also set.

    \b
    Example:
      mnemesh pipeline list --review
      mnemesh pipeline replace ID
    """


@pipeline.command("status")
@json_option
@with_node
def status(node: Node, as_json: bool) -> None:
    """Show the state of the pipeline and of the language model.

    \b
    Example:
      mnemesh pipeline status
    """
    answer = node.call(Api.pipeline_state)
    if as_json:
        print_json(answer)
        return
    print_pairs(
        [
            ("compares new memories", answer["enabled"]),
            ("replaces automatically", answer["destructive"]),
            *answer["jobs"].items(),
        ]
    )
    if model := answer.get("language_model"):
        spent = f"{model['tokensToday']} of {model['dailyTokens']} tokens used today"
        print_pairs([("language model", f"{model['model']}: {model['waiting']} waiting, {spent}")])
    for one in answer["dead"]:
        click.echo(f"failed: memory {one['id']}, {one['error']}", err=True)
    if not (answer["enabled"] or model):
        click.echo("set pipeline.enabled: true in agent.yaml, then run `mnemesh reload`", err=True)


@pipeline.command("list")
@click.option("--review", is_flag=True, help="Only those awaiting your review.")
@click.option(
    "--limit",
    type=click.IntRange(1, 200),
    default=50,
    show_default=True,
    help="Maximum number of results.",
)
@agent_option
@json_option
@with_node
def decisions(node: Node, review: bool, limit: int, agent: str | None, as_json: bool) -> None:
    """List new memories with the earlier ones they repeat, replace or contradict.

    \b
    Example:
      mnemesh pipeline list --review
    """
    answer = node.call(Api.list_decisions, review=review or None, limit=limit, agent_id=agent)
    if as_json:
        print_json(answer)
        return
    table(
        ("id", "age", "action", "state", "new", "earlier"),
        [
            (
                one["id"],
                age(one["decidedAt"]),
                one["action"],
                _state(one),
                one_line(one["memory"]["content"]),
                one_line(one["earlier"]["content"]),
            )
            for one in answer["items"]
        ],
    )


@pipeline.command("replace")
@click.argument("memory_id", metavar="ID")
@agent_option
@json_option
@with_node
def replace(node: Node, memory_id: str, agent: str | None, as_json: bool) -> None:
    """Replace the earlier memory with memory ID, so that recalls return only the new one.

    \b
    Example:
      mnemesh pipeline replace ID
    """
    _settle(node, memory_id, agent, as_json, replace=True)


@pipeline.command("keep")
@click.argument("memory_id", metavar="ID")
@agent_option
@json_option
@with_node
def keep(node: Node, memory_id: str, agent: str | None, as_json: bool) -> None:
    """Keep both memories, undoing any replacement.

    \b
    Example:
      mnemesh pipeline keep ID
    """
    _settle(node, memory_id, agent, as_json, replace=False)


@pipeline.command("retry")
@json_option
@with_node
def retry(node: Node, as_json: bool) -> None:
    """Retry the memories that failed.

    \b
    Example:
      mnemesh pipeline retry
    """
    answer = node.call(Api.retry_jobs)
    if as_json:
        print_json(answer)
    else:
        click.echo(f"retried  {answer['retried']}")


def _settle(node: Node, memory_id: str, agent: str | None, as_json: bool, *, replace: bool) -> None:
    """Send the user's answer to a decision: replace the earlier memory, or keep both."""
    answer = node.call(Api.settle_decision, memory_id, replace=replace, agent_id=agent)
    if as_json:
        print_json(answer)
    else:
        click.echo(f"{answer['settled']}  {one_line(answer['earlier']['content'])}")


def _state(decision: dict[str, Any]) -> str:
    if decision["review"]:
        return "needs review"
    if decision["settled"] is not None:
        return str(decision["settled"])
    return "replaced" if decision["earlier"]["superseded_by"] else "-"


COMMANDS = (pipeline,)
