"""`mnemesh delete`, `forget` and `recover`."""

from __future__ import annotations

import base64
import json
from typing import Any, Final

import click

from node.cli.calls import AGENT, Answer, argument, calls
from node.cli.command_group import (
    Failure,
    agent_option,
    combined,
    confirm,
    json_option,
    require_terminal,
)
from node.cli.command_help import Command
from node.cli.filter_options import filter_options, given_filters
from node.cli.node_api import Api, Node, with_node
from node.cli.privacy.erase import WAIT_S, request_erasure
from node.cli.privacy.erasures import NOT_FOUND, print_erasure
from node.cli.terminal import MEMORY_HEADS, memory_count, memory_rows, print_json, safe, table
from node.cli.user_options import all_users_option, user_fields

_COMMON: Final = ("--user", "--all-users", "--agent", "--like", "--dry-run", "--yes", "--json")
_deletion_options: Final = combined(
    click.argument("ids", nargs=-1, metavar="ID..."),
    agent_option,
    all_users_option,
    click.option(
        "--like",
        metavar="TEXT",
        help="Show the memories closest to TEXT with their ids, without removing anything.",
    ),
    filter_options,
    click.option("--dry-run", is_flag=True, help="Only count what the filters would remove."),
    click.option("--yes", is_flag=True, help="Do not ask for confirmation when using filters."),
    click.option(
        "--reason", metavar="TEXT", help="Stored in the history for as long as the text is."
    ),
    json_option,
    with_node,
)


@click.command(cls=Command, common=_COMMON)
@_deletion_options
@click.option(
    "--evidence",
    is_flag=True,
    help="Erase them and issue a signed certificate. Requires the admin or officer role; exit "
    "codes are the same as for `mnemesh erase`.",
)
def forget(node: Node, evidence: bool, **given: Any) -> None:
    """Permanently delete memories on every node.

    They cannot be recovered. `mnemesh delete` can be undone for 30 days; `mnemesh erase` deletes
    everything of an agent or a project and issues a certificate.

    Give ids, or filters to forget all memories of the agent that match; at least one filter is
    required. They leave out the memories of end users, unless you give --user or --all-users.
    --like only shows the ids of similar memories.

    A user's memory takes its earlier versions along. If a memory has no user, what it has replaced
    is current again.

    \b
    Examples:
      mnemesh forget 1b4e28ba-2fa1-11d2-883f-0016d3cca427
      mnemesh forget 1b4e28ba-2fa1-11d2-883f-0016d3cca427 --evidence
      mnemesh forget --scope trial --evidence --yes
      mnemesh forget --like "the old deploy day"
      mnemesh forget --tag scratch --until 2026-01-01T00:00:00Z --dry-run
      mnemesh forget --tag scratch --until 2026-01-01T00:00:00Z --yes
    """
    if evidence:
        _erase(node, **given)
    else:
        _remove(node, "forget", "forgotten", given)


@click.command(cls=Command, common=_COMMON)
@_deletion_options
def delete(node: Node, **given: Any) -> None:
    """Delete memories; `mnemesh recover` restores them within 30 days.

    Give ids, or filters to delete all memories of the agent that match. Peers delete their copies
    at once.

    \b
    Examples:
      mnemesh delete 1b4e28ba-2fa1-11d2-883f-0016d3cca427 --reason "wrong day"
      mnemesh delete --who eve --since 2026-08-01T00:00:00Z --dry-run
    """
    _remove(node, "delete", "deleted", given)


@click.command(cls=Command)
@calls(Api.recover, id=argument("memory_id", metavar="ID"), agent_id=AGENT)
def recover(row: Answer) -> None:
    """Restore a memory removed by `mnemesh delete` within the last 30 days.

    `mnemesh retention recover` restores all memories that a mistaken retention rule has deleted.

    \b
    Example:
      mnemesh recover 1b4e28ba-2fa1-11d2-883f-0016d3cca427
    """
    click.echo(safe(f"recovered  {row['id']}"))


def _erase(
    node: Node, ids: tuple[str, ...], dry_run: bool, yes: bool, as_json: bool, **others: Any
) -> None:
    agent = others.pop("agent")
    if (others.pop("like"), others.pop("reason")) != (None, None):
        raise click.UsageError("--evidence cannot be combined with --like or --reason")
    if user_fields().get("all_users"):
        raise click.UsageError("--evidence cannot be combined with --all-users; name one --user")
    filters = given_filters(others)
    if bool(ids) == bool(filters):
        raise click.UsageError("--evidence requires either ids or filters")
    request: dict[str, Any] = {"dry_run": dry_run, "agent_id": agent, **user_fields()}
    if ids:
        code, _ = _certify(node, request | {"memories": list(ids)}, as_json)
    elif dry_run:
        code, _ = _certify(node, request | {"filters": filters}, as_json)
    else:
        if not yes:
            require_terminal()
            confirm("Erase all memories that match, permanently?")
        request |= {"filters": filters, "partial": True}
        code = _certify_parts(node, request, as_json)
    click.get_current_context().exit(code)


def _certify_parts(node: Node, request: dict[str, Any], as_json: bool) -> int:
    """Erase until nothing matches, since one erasure has a size limit; returns the exit code."""
    worst, answer = _certify(node, request, as_json)
    done = set()
    while answer.get("certificate") and answer["erasure_id"] not in done:
        done.add(answer["erasure_id"])
        try:
            code, answer = _certify(node, request, as_json)
        except Failure as failure:
            if failure.code != NOT_FOUND:
                raise
            return worst
        worst = max(worst, code)
    click.echo("More memories may match: run the command again when this is certified.", err=True)
    return worst


def _certify(node: Node, request: dict[str, Any], as_json: bool) -> tuple[int, dict[str, Any]]:
    """Run and print one erasure; returns its exit code and its state."""
    answer = request_erasure(node, Api.erase_selection, request, "certified", WAIT_S, quiet=as_json)
    code = print_erasure(node, answer, as_json)
    if signed := answer.get("certificate"):
        for line in json.loads(base64.b64decode(signed["payload"]))["predicate"]["not_covered"]:
            if line.endswith("did not find"):
                click.echo(safe(f"not covered: {line}"), err=True)
    return code, answer


def _remove(node: Node, command: str, past_tense: str, given: dict[str, Any]) -> None:
    ids = given.pop("ids")
    like = given.pop("like")
    dry_run = given.pop("dry_run")
    yes = given.pop("yes")
    as_json = given.pop("as_json")
    body = {"agent_id": given.pop("agent"), "reason": given.pop("reason")}
    filters = given_filters(given)
    if [bool(ids), like is not None, bool(filters)].count(True) != 1:
        raise click.UsageError("specify memory ids, --like TEXT, or filters")
    if filters:
        body |= {"filters": filters}
        if dry_run:
            body |= {"dry_run": True}
        elif not yes:
            require_terminal()
            matches = node.call(getattr(Api, command), **body, dry_run=True)
            _mention_users(matches)
            confirm(f"{command.capitalize()} {memory_count(matches['count'])}?")
    elif dry_run:
        raise click.UsageError("--dry-run requires a filter")
    else:
        body |= {"query": like} if like is not None else {"ids": list(ids)}
    answer = node.call_long(getattr(Api, command), **body)
    print_json(answer) if as_json else _print_answer(answer, command, past_tense)
    _mention_users(answer)


def _mention_users(answer: Answer) -> None:
    if count := answer.get("of_users"):
        matching = (
            "1 memory of a user matches" if count == 1 else f"{count} memories of users match"
        )
        click.echo(f"not included: {matching} too; add --user ID or --all-users", err=True)


def _print_answer(answer: dict[str, Any], command: str, past_tense: str) -> None:
    if "candidates" in answer:
        table(MEMORY_HEADS, memory_rows(answer["candidates"]))
    elif answer.get("dry_run"):
        click.echo(safe(f"would {command} {answer['count']}"))
    elif "count" in answer:
        click.echo(safe(f"{past_tense}  {answer['count']}"))
    else:
        held = answer.get("held", ())
        for memory_id in answer[past_tense]:
            note = "  (a legal hold keeps its text)" if memory_id in held else ""
            click.echo(f"{past_tense}  {memory_id}{note}")
        for memory_id in answer["already"]:
            click.echo(f"already gone  {memory_id}")
    for memory_id in answer.get("current_again", ()):
        click.echo(f"current again  {memory_id}")


COMMANDS = (delete, forget, recover)
