"""`mnemesh retention`: how long data is kept."""

from __future__ import annotations

from collections.abc import Sequence

import click

from node.cli.calls import Answer, calls_long, option
from node.cli.command_group import CommandGroup, Failure, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import print_json, print_pairs, safe, table
from node.cli.times import age_or_time


@click.group(cls=CommandGroup)
def retention() -> None:
    """Show and apply retention periods for conversations, memories and logs.

    \b
    Example:
      mnemesh retention show
    """


@retention.command()
@json_option
@with_node
def show(node: Node, as_json: bool) -> None:
    """Show how long each kind of data is kept, why, and what is due for deletion.

    The rules for conversations and memories come first, each with the time of its oldest memory.
    The tables can be quoted in a record of processing activities. HELD rows have expired but are
    kept for now: they are under a legal hold, belong to an agent or project that is being erased,
    or are waiting for other nodes to receive the deletion.

    \b
    Example:
      mnemesh retention show
    """
    answer = node.call(Api.show_retention)
    rows = answer["retention"]
    if as_json:
        print_json(rows)
    else:
        _print_tables(rows)
    for row in rows:
        if "warning" in row:
            click.echo(safe(f"warning: {row['rule']}: {row['warning']}"), err=True)
    if "paused" in answer:
        click.echo(safe(f"warning: retention is paused: {answer['paused']}"), err=True)


def _print_tables(rows: Sequence[Answer]) -> None:
    state_heads = ("due", "held", "last run", "next run", "rule")
    if rules := [row for row in rows if "oldest" in row]:
        table(
            ("category", "kept", "oldest", *state_heads),
            [(row["category"], row["kept"], _minute(row["oldest"]), *_state(row)) for row in rules],
        )
        click.echo()
    others = [row for row in rows if "oldest" not in row]
    table(
        ("category", "purpose", "kept", *state_heads),
        [(row["category"], row["purpose"], row["kept"], *_state(row)) for row in others],
    )


def _state(row: Answer) -> tuple[object, ...]:
    runs = _minute(row["last_run"]), _minute(row["next_run"])
    return row["due"], row["held"], *runs, row["rule"] or "-"


def _minute(time: str | None) -> str:
    return "-" if time is None else time[:16].replace("T", " ")


@retention.command()
@click.option("--trust-clock", is_flag=True, help="Confirm a date that the node doubts.")
@json_option
@with_node
def run(node: Node, trust_clock: bool, as_json: bool) -> None:
    """Delete expired data now instead of waiting for the next scheduled run.

    It deletes rows in batches until nothing is due, and reports what is left. A TTL or a rule that
    has just changed applies at once. Exits with status 1 if a step fails, or if the node doubts its
    clock.

    \b
    Example:
      mnemesh retention run
    """
    answer = node.call_long(Api.retention_sweep, trust_clock=trust_clock)
    if as_json:
        print_json(answer)
    else:
        print_pairs(answer.items())
    if answer["failedSteps"]:
        raise Failure(f"steps failed: {', '.join(answer['failedSteps'])}; see the node's log")
    rows = node.call(Api.show_retention)["retention"]
    if due := sum(one["due"] - one["held"] for one in rows if one["due"]):
        click.echo(f"{due} rows are still due; see `mnemesh retention show`", err=True)


@retention.command()
@calls_long(
    Api.retention_recover,
    since=option(
        "--since",
        callback=age_or_time,
        metavar="TIME",
        help="Only what was deleted since TIME: 2h (ago), 2026-08-01 or 2026-08-01T12:00:00Z.",
    ),
)
def recover(answer: Answer) -> None:
    """Bring back the memories that a mistaken rule has deleted.

    Correct agent.yaml and reload it first. The command then recovers, for all agents and users,
    what a rule has deleted and the rules would now keep. It can be repeated after an interruption.

    \b
    Examples:
      mnemesh retention recover
      mnemesh retention recover --since 2h
    """
    click.echo(f"recovered  {answer['recovered']}")
    if answer["still_due"]:
        click.echo(f"still due  {answer['still_due']}  (the present rules would delete them too)")
    if answer["refused"]:
        causes = "held, restricted, expired, stored again, or without their agent"
        click.echo(f"refused    {answer['refused']}  ({causes})")


COMMANDS = (retention,)
