"""`mnemesh pipeline`: decisions on whether new memories supersede earlier ones."""

from __future__ import annotations

import shlex
from typing import Any

import click

from node.cli.calls import AGENT, Answer, argument, calls, flag, option
from node.cli.command_group import CommandGroup
from node.cli.node_api import Api
from node.cli.terminal import age, one_line, print_pairs, safe, table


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
@calls(Api.pipeline_state)
def status(answer: Answer) -> None:
    """Show the state of the pipeline and of the language model.

    \b
    Example:
      mnemesh pipeline status
    """
    print_pairs(
        [
            ("compares new memories", answer["enabled"]),
            ("replaces automatically", answer["destructive"]),
            *answer["jobs"].items(),
        ]
    )
    if model := answer["language_model"]:
        _print_model(model)
    for one in answer["dead"]:
        click.echo(f"failed: memory {one['id']}, {one['error']}", err=True)
    if not (answer["enabled"] or model):
        click.echo("set pipeline.enabled: true in agent.yaml, then run `mnemesh reload`", err=True)


@pipeline.command("list")
@calls(
    Api.list_decisions,
    review=flag("--review", help="Only those awaiting your review."),
    limit=option(
        "--limit",
        type=click.IntRange(1, 200),
        default=50,
        show_default=True,
        help="Maximum number of results.",
    ),
    agent_id=AGENT,
)
def decisions(answer: Answer) -> None:
    """List new memories with the earlier ones they repeat, replace or contradict.

    \b
    Example:
      mnemesh pipeline list --review
    """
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
@calls(Api.settle_decision, id=argument("memory_id", metavar="ID"), replace=True, agent_id=AGENT)
def replace(answer: Answer) -> None:
    """Replace the earlier memory with memory ID, so that recalls return only the new one.

    \b
    Example:
      mnemesh pipeline replace ID
    """
    _print_settled(answer)


@pipeline.command("keep")
@calls(Api.settle_decision, id=argument("memory_id", metavar="ID"), replace=False, agent_id=AGENT)
def keep(answer: Answer) -> None:
    """Keep both memories, undoing any replacement.

    \b
    Example:
      mnemesh pipeline keep ID
    """
    _print_settled(answer)


@pipeline.command("retry")
@calls(Api.retry_jobs)
def retry(answer: Answer) -> None:
    """Retry the memories that failed.

    \b
    Example:
      mnemesh pipeline retry
    """
    click.echo(f"retried  {answer['retried']}")


def _print_model(model: dict[str, Any]) -> None:
    spent = f"{model['tokensToday']} of {model['dailyTokens']} tokens used today"
    kept = f"{model['factsAccepted']} accepted, {model['factsQuoted']} kept as quotations"
    pairs = [
        ("language model", f"{model['model']}: {model['waiting']} waiting, {spent}"),
        ("its facts", f"{kept}, {model['factsDropped']} dropped"),
    ]
    if model["proposals"]:
        pairs.append(("its proposals", f"{model['proposals']} wait for review"))
    print_pairs(pairs)
    for each in model["toReview"]:
        click.echo(f"{each['count']:>6}  {_review_command(each)}")


def _review_command(waiting: dict[str, Any]) -> str:
    words = ["mnemesh", "ontology", "proposals", "list", "--status", "pending"]
    words += ["--agent", waiting["agent"]]
    if waiting["isOfUser"]:
        words += ["--user", waiting["userId"] or "USER"]
    return safe(shlex.join(words))


def _print_settled(decision: Answer) -> None:
    click.echo(f"{decision['settled']}  {one_line(decision['earlier']['content'])}")


def _state(decision: dict[str, Any]) -> str:
    if decision["review"]:
        return "needs review"
    if decision["settled"] is not None:
        return str(decision["settled"])
    return "replaced" if decision["earlier"]["superseded_by"] else "-"


COMMANDS = (pipeline,)
