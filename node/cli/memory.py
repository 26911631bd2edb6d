"""`mnemesh remember`, `get`, `list`, `history` and `modify`.

A deleted memory can be recovered; a forgotten one is removed permanently.
"""

from __future__ import annotations

import json
import re
import sys
from typing import Any, Final, Literal

import click

from node.cli.calls import AGENT, CURSOR, Answer, argument, calls, converted, flag, option
from node.cli.command_group import Failure, NumberRange, agent_option, cursor_option, json_option
from node.cli.command_help import Command
from node.cli.filter_options import hit_filter_options, metadata_option, query_filters
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import (
    MEMORY_HEADS,
    memory_rows,
    next_page,
    print_json,
    print_pairs,
    safe,
    table,
)
from node.cli.times import age_or_time
from node.cli.user_options import all_users_option, general_option, no_general_option, user_option
from node.text_files import TextError, decode

MAX_STDIN: Final = 2 << 20  # bytes
_VERSION: Final = re.compile("[0-9a-f]{16}")


@click.command(cls=Command, common=("--user", "--agent", "--tag", "--who", "--pinned", "--json"))
@click.argument("text")
@agent_option
@click.option(
    "--project",
    metavar="NAME",
    help="Must be the agent's own project, which is the default.",
)
@click.option("--tag", "tags", multiple=True, metavar="TAG", help="A tag; repeatable.")
@click.option("--type", "kind", metavar="TYPE", help="Any word, such as decision; default: fact.")
@click.option(
    "--visibility",
    type=click.Choice(["global", "private"]),
    help="private: only this agent can read it, and it is never sent to other nodes. Default: "
    "private with --user, else global.",
)
@click.option(
    "--ttl", type=click.IntRange(min=1), metavar="SECONDS", help="Expire after this many seconds."
)
@click.option(
    "--importance",
    type=NumberRange(0, 1),
    metavar="0..1",
    help="Importance; `recall --importance-min` filters on it.",
)
@click.option("--who", metavar="WHO", help="The person or agent that said it.")
@click.option("--scope", metavar="LABEL", help="A label to filter by.")
@click.option(
    "--at",
    callback=age_or_time,
    metavar="TIME",
    help="When it became true: 7d (ago), 2026-08-01 or 2026-08-01T12:00:00Z; default: now.",
)
@click.option(
    "--replaces",
    multiple=True,
    metavar="ID",
    help="A memory that this one supersedes, also a colleague's; repeatable.",
)
@click.option("--pinned", is_flag=True, help="Put it in every context; see `mnemesh context`.")
@metadata_option
@general_option
@json_option
@with_node
def remember(
    node: Node,
    text: str,
    agent: str | None,
    project: str | None,
    tags: tuple[str, ...],
    kind: str | None,
    visibility: Literal["global", "private", "archived"] | None,
    ttl: int | None,
    importance: float | None,
    who: str | None,
    scope: str | None,
    at: str | None,
    replaces: tuple[str, ...],
    pinned: bool,
    metadata: dict[str, Any] | None,
    as_json: bool,
) -> None:
    """Store TEXT as a memory; `-` reads it from standard input.

    \b
    Examples:
      mnemesh remember "The deploy runs on Fridays at noon" --tag ops
      git log -1 --format=%B | mnemesh remember - --type decision --project web
      mnemesh remember "the demo token" --visibility private --ttl 3600
      mnemesh remember "Is allergic to nuts" --user ada
      mnemesh remember "the roof leaks" --metadata status=open --metadata year=2026
    """
    if text == "-":
        text = _standard_input()
    row = node.call(
        Api.remember,
        content=text,
        agent_id=agent,
        project=project,
        tags=list(tags) or None,
        type=kind,
        visibility=visibility,
        ttl_seconds=ttl,
        importance=importance,
        who=who,
        scope=scope,
        created_at=at,
        replaces=list(replaces) or None,
        pinned=pinned or None,
        metadata=metadata,
    )
    if as_json:
        print_json(row)
        return
    click.echo(safe(f"{'known already' if row['deduped'] else 'remembered'}  {row['id']}"))
    if row.get("scrubbed"):
        click.echo("credentials or private text were removed from this turn", err=True)
    elif row["content"] != text:
        click.echo("the original text was kept; use `mnemesh modify` to change it", err=True)


def _standard_input() -> str:
    """The text of standard input without trailing newlines, as in shell command substitution."""
    raw = sys.stdin.buffer.read(MAX_STDIN + 1)
    if len(raw) > MAX_STDIN:
        raise Failure(f"standard input exceeds {MAX_STDIN} bytes")
    try:
        return decode(raw, keeps_line_ends=True).rstrip("\n")
    except TextError as error:
        raise Failure("standard input is not valid UTF-8") from error


def _checked_id(text: str) -> str:
    """Refuses characters that would change the path of the request."""
    if not all(one.isalnum() or one == "-" for one in text) or not text.isascii():
        raise Failure("ID is not a valid id")
    return text


MEMORY_ID: Final = converted(argument("memory_id", metavar="ID"), _checked_id)


@click.command(cls=Command)
@calls(
    Api.get,
    id=MEMORY_ID,
    agent_id=AGENT,
    include_superseded=flag("--superseded", help="Show it even if it has been replaced."),
)
def get(row: Answer) -> None:
    """Show one memory with all its fields.

    \b
    Example:
      mnemesh get 1b4e28ba-2fa1-11d2-883f-0016d3cca427
    """
    shown = {name: value for name, value in row.items() if value not in (None, [], {})}
    if "metadata" in shown:
        shown["metadata"] = json.dumps(shown["metadata"], ensure_ascii=False)
    print_pairs(shown.items())


@click.command("list", cls=Command, common=("--user", "--agent", "--limit", "--cursor", "--json"))
@click.option(
    "--agent",
    metavar="NAME",
    help="List what this agent can read, including other agents' memories. Default: the node's own "
    "agent.",
)
@user_option
@all_users_option
@no_general_option
@hit_filter_options
@click.option(
    "--limit",
    type=click.IntRange(1, 200),
    default=50,
    show_default=True,
    help="Memories per page.",
)
@click.option("--brief", is_flag=True, help="Cut each text to its heading and first words.")
@click.option("--max-tokens", type=int, help="End the page before its texts exceed this budget.")
@cursor_option
@click.option("--offset", type=click.IntRange(0, 100_000), help="Number of memories to skip.")
@json_option
@with_node
def list_memories(
    node: Node,
    agent: str | None,
    by: str | None,
    limit: int,
    brief: bool,
    max_tokens: int | None,
    cursor: str | None,
    offset: int | None,
    as_json: bool,
    **filters: Any,
) -> None:
    """List the memories an agent can read, newest first.

    Use --by to see what an agent wrote. Editing a memory does not change its position.

    \b
    Examples:
      mnemesh list --limit 20
      mnemesh list --by bob
      mnemesh list --metadata status=open
      mnemesh list --sequence README.md --as-of 2024-06-01
    """
    page = node.call(
        Api.list,
        agent_id=agent or by,
        about=by,
        limit=limit,
        brief=brief or None,
        max_tokens=max_tokens,
        cursor=cursor,
        offset=offset,
        **query_filters(filters),
    )
    if as_json:
        print_json(page)
        return
    _print_memories(page["memories"])
    next_page(page)


def _print_memories(memories: list[dict[str, Any]]) -> None:
    """Print a table of memories, with the column `user` before the text if any has a user."""
    heads = [*MEMORY_HEADS]
    rows = [[*row] for row in memory_rows(memories)]
    if any("user_id" in memory for memory in memories):
        column = heads.index("text")
        heads.insert(column, "user")
        for row, memory in zip(rows, memories, strict=True):
            row.insert(column, memory.get("user_id"))
    table(heads, rows)


@click.command(cls=Command)
@calls(
    Api.history,
    id=MEMORY_ID,
    agent_id=AGENT,
    limit=option(
        "--limit",
        type=click.IntRange(1, 1000),
        default=200,
        show_default=True,
        help="Events per page.",
    ),
    cursor=CURSOR,
)
def history(page: Answer) -> None:
    """Show a memory's history: when it was created, updated, deleted or recovered.

    A forget also appears as `deleted`, and removes the texts from all events.

    \b
    Example:
      mnemesh history 1b4e28ba-2fa1-11d2-883f-0016d3cca427
    """
    table(
        ("when", "event", "by", "reason", "text"),
        [
            (
                event["created_at"],
                event["event"],
                event["changed_by"],
                event["reason"],
                event["new_content"] or event["old_content"],
            )
            for event in page["events"]
        ],
    )
    next_page(page)


def _version(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    if text is not None and _VERSION.fullmatch(text) is None:
        raise click.BadParameter(
            f"{text!r} is not a version: expected 16 hex digits, as shown by `mnemesh get`",
            context,
            option,
        )
    return text


@click.command(
    cls=Command, common=("--user", "--agent", "--add-tag", "--remove-tag", "--pinned", "--json")
)
@click.argument("memory_id", metavar="ID")
@click.argument("text", required=False)
@agent_option
@click.option("--type", "kind", metavar="TYPE", help="New type.")
@click.option(
    "--tag",
    "tags",
    multiple=True,
    metavar="TAG",
    help="Replace all tags with this one; repeatable.",
)
@click.option("--no-tags", is_flag=True, help="Remove all tags.")
@click.option("--add-tag", multiple=True, metavar="TAG", help="Add a tag; repeatable.")
@click.option("--remove-tag", multiple=True, metavar="TAG", help="Remove a tag; repeatable.")
@click.option("--importance", type=NumberRange(0, 1), metavar="0..1", help="New importance.")
@click.option(
    "--pinned/--not-pinned", default=None, help="Pin or unpin the memory; see `recall --pinned`."
)
@click.option(
    "--visibility",
    type=click.Choice(["global", "private", "archived"]),
    help="private: only its agent can read it; archived: no agent can.",
)
@metadata_option
@click.option("--no-metadata", is_flag=True, help="Remove all metadata.")
@click.option(
    "--if-version",
    callback=_version,
    metavar="VERSION",
    help="Only if the memory is still at this version, as shown by `mnemesh get`.",
)
@general_option
@json_option
@with_node
def modify(
    node: Node,
    memory_id: str,
    text: str | None,
    agent: str | None,
    kind: str | None,
    tags: tuple[str, ...],
    no_tags: bool,
    add_tag: tuple[str, ...],
    remove_tag: tuple[str, ...],
    importance: float | None,
    pinned: bool | None,
    visibility: Literal["global", "private", "archived"] | None,
    metadata: dict[str, Any] | None,
    no_metadata: bool,
    if_version: str | None,
    as_json: bool,
) -> None:
    """Change a memory's TEXT (`-` reads it from standard input) or other fields.

    Fields you leave out are unchanged. Nodes with a copy receive the change, or delete their copy
    if the memory is now private or archived.

    \b
    Examples:
      mnemesh modify 1b4e28ba-2fa1-11d2-883f-0016d3cca427 "The deploy runs on Mondays"
      mnemesh modify 1b4e28ba-2fa1-11d2-883f-0016d3cca427 --add-tag deploy --pinned
      mnemesh modify 1b4e28ba-2fa1-11d2-883f-0016d3cca427 --visibility private
    """
    if [bool(tags), no_tags, bool(add_tag or remove_tag)].count(True) > 1:
        raise click.UsageError("--tag, --no-tags and --add-tag or --remove-tag cannot be combined")
    row = node.call(
        Api.modify,
        id=memory_id,
        agent_id=agent,
        content=_standard_input() if text == "-" else text,
        type=kind,
        tags=list(tags) if tags or no_tags else None,
        add_tags=list(add_tag),
        remove_tags=list(remove_tag),
        importance=importance,
        pinned=pinned,
        visibility=visibility,
        metadata={} if no_metadata else metadata,
        if_version=if_version,
    )
    if as_json:
        print_json(row)
    else:
        click.echo(safe(f"modified  {row['id']}"))


COMMANDS = (remember, get, list_memories, history, modify)
