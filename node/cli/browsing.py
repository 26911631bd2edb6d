"""`mnemesh overview`, `find`, `diff`, `versions` and `news`, with which one looks around."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, cast

import click

from node.cli.command_group import agent_option, combined, cursor_option, json_option
from node.cli.command_help import Command
from node.cli.filter_options import given_filters, hit_filter_options, watch_filter_options
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import print_json, print_lines
from node.cli.times import age_or_time, local_now

if TYPE_CHECKING:
    from mnemesh.types import HitFilters

COMMON: Final = ("--agent", "--max-tokens", "--json")

_answer_options: Final = combined(
    click.option(
        "--max-tokens", type=int, default=2_000, show_default=True, help="The answer's budget."
    ),
    agent_option,
    json_option,
)


def _filters(options: Mapping[str, Any], by: str | None) -> HitFilters | None:
    return cast("HitFilters", given_filters({**options, "agent": by})) or None


def _show(answer: dict[str, Any], *, as_json: bool) -> None:
    if as_json:
        print_json(answer)
    else:
        print_lines(answer["text"].expandtabs().split("\n"))


@click.command(cls=Command, common=(*COMMON, "--as-of"))
@hit_filter_options
@cursor_option
@_answer_options
@with_node
def overview(
    node: Node,
    by: str | None,
    cursor: str | None,
    max_tokens: int,
    agent: str | None,
    as_json: bool,
    **filters: Any,
) -> None:
    """Count the memories by file, thread, type, tag, agent and speaker.

    \b
    Examples:
      mnemesh overview
      mnemesh overview --type decision --since 30d
    """
    answer = node.call(
        Api.overview,
        filters=_filters(filters, by),
        cursor=cursor,
        max_tokens=max_tokens,
        agent_id=agent or by,
    )
    _show(answer, as_json=as_json)


@click.command(cls=Command, common=(*COMMON, "--sequence", "--as-of", "--superseded"))
@click.argument("text")
@click.option("--superseded", is_flag=True, help="Search all earlier wordings too.")
@hit_filter_options
@cursor_option
@_answer_options
@with_node
def find(
    node: Node,
    text: str,
    superseded: bool,
    by: str | None,
    cursor: str | None,
    max_tokens: int,
    agent: str | None,
    as_json: bool,
    **filters: Any,
) -> None:
    """Show the lines that contain TEXT, in any letter case.

    \b
    Examples:
      mnemesh find "max_retries"
      mnemesh find "Python 3.7" --sequence README.md --superseded
    """
    answer = node.call(
        Api.find,
        text=text,
        include_superseded=superseded or None,
        filters=_filters(filters, by),
        cursor=cursor,
        max_tokens=max_tokens,
        agent_id=agent or by,
        now=local_now(),
    )
    _show(answer, as_json=as_json)


@click.command(cls=Command)
@click.argument("sequence", metavar="FILE")
@click.option(
    "--since",
    required=True,
    callback=age_or_time,
    metavar="TIME",
    help="Changes from this time on: 7d (ago), 2026-08-01 or 2026-08-01T12:00.",
)
@click.option("--until", callback=age_or_time, metavar="TIME", help="Changes before this time.")
@cursor_option
@_answer_options
@with_node
def diff(
    node: Node,
    sequence: str,
    since: str,
    until: str | None,
    cursor: str | None,
    max_tokens: int,
    agent: str | None,
    as_json: bool,
) -> None:
    """Show what has changed in an imported file, or in a thread.

    \b
    Example:
      mnemesh diff README.md --since 2026-01-01
    """
    answer = node.call(
        Api.diff,
        sequence=sequence,
        since=since,
        until=until,
        cursor=cursor,
        max_tokens=max_tokens,
        agent_id=agent,
        now=local_now(),
    )
    _show(answer, as_json=as_json)


@click.command(cls=Command)
@click.argument("memory_id", metavar="ID")
@cursor_option
@_answer_options
@with_node
def versions(
    node: Node,
    memory_id: str,
    cursor: str | None,
    max_tokens: int,
    agent: str | None,
    as_json: bool,
) -> None:
    """Show a memory's earlier and later versions, each with the time in which it held.

    \b
    Example:
      mnemesh versions 1b4e28ba-2fa1-11d2-883f-0016d3cca427
    """
    answer = node.call(
        Api.versions,
        id=memory_id,
        cursor=cursor,
        max_tokens=max_tokens,
        agent_id=agent,
        now=local_now(),
    )
    _show(answer, as_json=as_json)


@click.command(cls=Command, common=COMMON)
@watch_filter_options
@_answer_options
@with_node
def news(
    node: Node, by: str | None, max_tokens: int, agent: str | None, as_json: bool, **filters: Any
) -> None:
    """Show what has arrived, changed or gone since the agent last asked.

    The agent then knows these news, so its own next call leaves them out.

    \b
    Example:
      mnemesh news --agent bob
    """
    answer = node.call(
        Api.news,
        filters=_filters(filters, by),
        max_tokens=max_tokens,
        agent_id=agent,
        now=local_now(),
    )
    _show(answer, as_json=as_json)


COMMANDS = (overview, find, diff, versions, news)
