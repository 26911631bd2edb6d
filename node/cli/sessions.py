"""`mnemesh context`, `mnemesh profile` and `mnemesh session`."""

from __future__ import annotations

from datetime import datetime
from textwrap import shorten
from typing import IO, TYPE_CHECKING, Any, Final, Literal, cast
from uuid import uuid4

import click

from node.cli.calls import AGENT, Answer, argument, calls, calls_long, flag, option
from node.cli.command_group import CommandGroup, Failure, agent_option, cursor_option, json_option
from node.cli.command_help import Command
from node.cli.filter_options import AS_OF, given_filters, hit_filter_options
from node.cli.node_api import Api, Node, with_node
from node.cli.terminal import age, memory_count, one_line, print_json, print_pairs, safe, table
from node.cli.times import local_now
from node.cli.user_options import GENERAL_HELP, general_option
from node.sessions.outcome_text import outcome_text
from node.text_files import TextError, decode, parse_json, read_whole

if TYPE_CHECKING:
    from mnemesh.types import HitFilters

MAX_FILE_BYTES: Final = 16 << 20
"""Of the messages to append, which are sent in one request."""


def _echo_lines(text: str, indent: str = "") -> None:
    for line in text.splitlines():
        click.echo(indent + safe(line.expandtabs()))


EXPLAINED_CHARS: Final = 70


@click.command(cls=Command, common=("--user", "--agent", "--session", "--max-tokens", "--json"))
@click.argument("query", default="")
@click.option("--max-tokens", type=int, default=1_000, show_default=True, help="The budget.")
@click.option("--session", metavar="KEY", help="Record the context in this session.")
@click.option(
    "--reach",
    type=click.Choice(["local", "auto", "mesh"]),
    help="Whether other nodes are asked too. Default: search.reach in agent.yaml.",
)
@click.option("--explain", is_flag=True, help="Say why each entry is there, and others are not.")
@hit_filter_options
@agent_option
@json_option
@with_node
def context(
    node: Node,
    query: str,
    max_tokens: int,
    session: str | None,
    reach: Literal["local", "auto", "mesh"] | None,
    explain: bool,
    agent: str | None,
    by: str | None,
    as_json: bool,
    **filters: Any,
) -> None:
    """Print what a model should know to answer a prompt.

    Constraints come first, then the profile and the relevant memories. Without a QUERY, or at the
    start of a --session, the last session's summary and recent memories follow.

    \b
    Examples:
      mnemesh context "when do we deploy?"
      mnemesh context "what did I order?" --user ann --max-tokens 500
      mnemesh context "when do we deploy?" --source-type file --since 30d
    """
    wanted = given_filters(filters | {"agent": by})
    now = None if "as_of" in wanted else local_now()
    answer = node.call(
        Api.context,
        query=query,
        max_tokens=max_tokens,
        session=session,
        reach=reach,
        agent_id=agent or by,
        now=now,
        filters=cast("HitFilters", wanted) or None,
        explain=explain or None,
    )
    if as_json:
        print_json(answer)
        return
    _echo_lines(answer["text"])
    if explain:
        for title, name in (("included", "parts"), ("left out", "left_out")):
            for each in answer[name]:
                start = shorten(each["content"], EXPLAINED_CHARS, placeholder=" …")
                mark = "[replaced] " if "held_until" in each else ""
                click.echo(f"{title:8}  {each['reason']:15}  {mark}{safe(start)}")
    for name in answer["degraded"]:
        click.echo(f"incomplete: {safe(name)}", err=True)


@click.command(cls=Command)
@calls(Api.profile, max_tokens=32_000, as_of=AS_OF, agent_id=AGENT)
def profile(answer: Answer) -> None:
    """Show what a user has said about themselves, and what is pinned or known about them.

    Each line begins with the id of a memory. To correct the profile, pass that id to `mnemesh
    forget` or `mnemesh modify`.

    \b
    Examples:
      mnemesh profile --user ann
      mnemesh profile --user ann --as-of 2026-03-01
    """
    for each in answer["entries"]:
        day = datetime.fromisoformat(each["created_at"]).astimezone().date()
        text = " ".join(each["content"].split())
        text += f" [{each['period']}]" if "period" in each else ""
        click.echo(f"{each['memory_id']}  {day}  {each['kind']:10}  {safe(text)}")
    if not answer["entries"]:
        click.echo("The profile is empty.", err=True)
    if answer["omitted"]:
        click.echo(f"{answer['omitted']} more entries are not shown.", err=True)


@click.group(cls=CommandGroup)
def session() -> None:
    """Record conversations and inspect them.

    \b
    Examples:
      mnemesh session list
      mnemesh session show chat-7
    """


@session.command()
@calls(Api.start_session, session=argument("key"), agent_id=AGENT)
def start(answer: Answer) -> None:
    """Start a session, or reopen it.

    \b
    Examples:
      mnemesh session start chat-7 --user ann
    """
    _describe(answer)


@session.command()
@click.argument("key")
@click.argument("file", type=click.File("rb"), default="-")
@click.option("--only-new", is_flag=True, help="Store every message, without looking for history.")
@click.option("--private", is_flag=True, help="Hide the turns from other agents and nodes.")
@click.option(
    "--scrub/--no-scrub",
    default=True,
    help="With --no-scrub, credentials and <private> text are stored too.",
)
@click.option(
    "--ttl", type=click.IntRange(min=1), metavar="SECONDS", help="Expire after this many seconds."
)
@agent_option
@general_option
@json_option
@with_node
def append(
    node: Node,
    key: str,
    file: IO[bytes],
    only_new: bool,
    private: bool,
    scrub: bool,
    ttl: int | None,
    agent: str | None,
    as_json: bool,
) -> None:
    """Store the messages that a session does not have yet.

    FILE, by default standard input, is a JSON array of chat messages: one new exchange, the whole
    history, or any new messages with --only-new.

    \b
    Examples:
      echo '[{"role": "user", "content": "Hello"}]' | mnemesh session append chat-7
      cat history.json | mnemesh session append chat-7
    """
    try:
        messages = parse_json(decode(read_whole(file, MAX_FILE_BYTES)))
    except TextError as error:
        raise Failure(f"the list of messages {error}") from error
    answer = node.call_long(
        Api.append_turns,
        session=key,
        messages=messages,
        only_new=only_new or None,
        idempotency_key=uuid4().hex,  # so that a retry stores nothing twice
        agent_id=agent,
        visibility="private" if private else None,
        scrub=scrub,
        ttl_seconds=ttl,
    )
    if as_json:
        print_json(answer)
    else:
        click.echo(outcome_text(answer))


@session.command()
@calls(
    Api.end_session,
    session=argument("key"),
    summary=option("--summary", help="The summary. Default: quotations from the turns."),
    general=flag("--general", help=GENERAL_HELP),
    agent_id=AGENT,
)
def end(answer: Answer) -> None:
    """End a session and give it a summary.

    \b
    Examples:
      mnemesh session end chat-7 --summary "Ann returned order 1182"
    """
    _describe(answer)
    if answer.get("scrubbed"):
        click.echo("credentials or private text were removed from the summary", err=True)


@session.command("list")
@click.option(
    "--limit", type=click.IntRange(1, 200), default=20, show_default=True, help="Page size."
)
@click.option("--offset", type=click.IntRange(0), default=0, help="Skip this many sessions.")
@cursor_option
@agent_option
@json_option
@with_node
def list_sessions(
    node: Node, limit: int, offset: int, cursor: str | None, agent: str | None, as_json: bool
) -> None:
    """List sessions, the most recently active first.

    \b
    Examples:
      mnemesh session list --user ann
    """
    answer = node.call(Api.list_sessions, limit=limit, offset=offset, cursor=cursor, agent_id=agent)
    if as_json:
        print_json(answer)
        return
    if not answer["sessions"]:
        click.echo("no sessions", err=True)
        return
    rows = [
        (
            each["session"],
            age(each["active_at"]),
            each["turn_count"],
            one_line(each["summary"] or "")[:100] if each["ended_at"] else "(open)",
        )
        for each in answer["sessions"]
    ]
    table(("session", "active", "turns", "summary"), rows)
    if "next_cursor" in answer:
        click.echo(f"more with --cursor {answer['next_cursor']}", err=True)


@session.command()
@click.argument("key")
@click.option("--position", type=click.IntRange(0), default=0, help="Start at this turn.")
@click.option("--contexts", is_flag=True, help="Also list the memories of each context.")
@agent_option
@json_option
@with_node
def show(
    node: Node,
    key: str,
    position: int,
    contexts: bool,
    agent: str | None,
    as_json: bool,
) -> None:
    """Show a session's turns, and the contexts that its prompts received.

    \b
    Examples:
      mnemesh session show chat-7 --contexts
    """
    answer = node.call(Api.get_session, position=position, session=key, agent_id=agent)
    if as_json:
        print_json(answer)
        return
    _describe(answer)
    edited = {each["position"] for each in answer["edits"]}
    for each in sorted([*answer["contexts"], *answer["turns"]], key=lambda one: one["position"]):
        if "memories" not in each:
            mark = " (edited)" if each["position"] in edited else ""
            click.echo(f"\n{each['position']} {safe(each['who'])}{mark}:")
            _echo_lines(each["content"], "  ")
            continue
        count = memory_count(len(each["memories"]) + each["missing"])
        click.echo(f"\ncontext: {count}, {each['tokens']} of {each['max_tokens']} tokens")
        for memory in each["memories"] if contexts else ():
            author = f"{memory['agent']}: " if "agent" in memory else ""
            click.echo(safe(f"  {memory['section']}: {author}{one_line(memory['content'])}"))
    if answer["has_more"]:
        click.echo(f"more with --position {answer['turns'][-1]['position'] + 1}", err=True)


@session.command()
@calls_long(Api.forget_session, session=argument("key"), agent_id=AGENT)
def forget(answer: Answer) -> None:
    """Permanently delete a session with its turns and summary, on every node.

    \b
    Examples:
      mnemesh session forget chat-7
    """
    click.echo(f"forgot the session and {memory_count(answer['count'])}")
    if answer.get("held"):
        click.echo("a legal hold keeps some of its memories, which are hidden until it ends")


def _describe(found: dict[str, Any]) -> None:
    pairs = [("session", found["session"]), ("started", found["started_at"])]
    pairs += [("ended", found["ended_at"] or "no"), ("turns", found["turn_count"])]
    print_pairs(pairs)
    if found["summary"]:
        click.echo(f"summary ({safe(found['summary_kind'])}):")
        _echo_lines(found["summary"], "  ")


COMMANDS = (context, profile, session)
