"""`mnemesh user`: end users and their data. See also `erase.py` and `holds.py`."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from node.cli.calls import AGENT, CURSOR, Answer, argument, calls, exit_unless_complete, option
from node.cli.command_group import CommandGroup, json_option
from node.cli.node_api import Api, Node, with_node
from node.cli.output_file import new_file
from node.cli.privacy.holdings import NO_USER_DATA, user_lines
from node.cli.privacy.other_nodes import (
    UNKNOWN_USER,
    exit_if_open,
    print_outcomes,
    request_option,
    save_copy,
)
from node.cli.privacy.user_options import user_options
from node.cli.progress import shown_progress
from node.cli.terminal import (
    age,
    json_text,
    memory_count,
    next_page,
    print_json,
    print_lines,
    safe,
    table,
)

NOT_RESTRICTED: Final = (
    "This node knows of no restriction of the user in this scope. One for another node's agent "
    "outside of a project is lifted on that node."
)

all_agents_option: Final = click.option(
    "--all-agents", is_flag=True, help="Every agent, on all nodes."
)


@click.group(cls=CommandGroup)
def user() -> None:
    """List or find end users, and report, export or restrict their data.

    A list or a report covers this node. To delete the data, use `mnemesh erase user`.

    Without --agent, --project or --all-agents, a command takes the one project or agent that has
    the id, on this node or on a member. If unrelated ones have it, it lists them and does nothing.

    \b
    Example:
      mnemesh user report ann@example.org --agent support
    """


@user.command("list")
@calls(
    Api.list_users,
    contains=argument("text", default=""),
    agent_id=AGENT,
    limit=option(
        "--limit",
        type=click.IntRange(1, 200),
        default=50,
        show_default=True,
        help="Users per page.",
    ),
    cursor=CURSOR,
)
def user_list(page: Answer) -> None:
    """List an agent's users, the most recently active first.

    With TEXT, only users whose id contains that text are listed. Each turn of a session counts as a
    memory. Restricted users are left out. A token needs the permission all_users or erase.

    \b
    Examples:
      mnemesh user list
      mnemesh user list example.org --agent support
    """
    rows = [
        (one["user_id"], one["memories"], one["sessions"], f"{age(one['active_at'])} ago")
        for one in page["users"]
    ]
    table(("user", "memories", "sessions", "last active"), rows)
    if len(rows) < page["total"]:
        click.echo(f"{len(rows)} of {page['total']} users")
    next_page(page)


@user.command("find")
@calls(Api.find_users, contains=argument("text"))
def user_find(found: Answer) -> None:
    """Find the users whose id contains TEXT, in any letter case, among all agents.

    This also finds restricted users, and those who have only deleted memories or logged queries.
    It requires the admin or officer role.

    \b
    Example:
      mnemesh user find ann@example.org
    """
    fields = ("name", "project", "memories", "sessions", "other_records")
    rows = [
        (one["user_id"], *(agent[field] for field in fields))
        for one in found["users"]
        for agent in one["agents"]
    ]
    table(("user", "agent", "project", "memories", "sessions", "other records"), rows)
    if found["more"]:
        click.echo("More users match; give a longer part of the id.", err=True)


@user.command()
@user_options
@json_option
@with_node
def report(node: Node, as_json: bool, **request: Any) -> None:
    """Show what is stored for the user ID, who may read it, and their erasures.

    The report has counts and dates, but no memory text. Its proof lets the person check that a
    certificate is about them: `mnemesh verify --user ID PROOF`. The exit status is 2 if another
    node may have data for the user and could not be checked.

    \b
    Example:
      mnemesh user report ann@example.org --agent support
    """
    found = node.call_long(Api.report_user, **request)
    if as_json:
        print_json(found)
    else:
        print_lines(user_lines(found))
        if others := found["other_agents"]:
            click.echo(safe(f"\nOther agents with data for this user: {', '.join(others)}"))
    exit_if_open(bool(found["unread"]))


@user.command()
@user_options
@all_agents_option
@click.option(
    "-o",
    "--output",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write to this file instead of standard output. A name that ends with .zip gets a "
    "printable page too.",
)
@click.option("--force", is_flag=True, help="Overwrite the file if it exists.")
@request_option
@with_node
def export(node: Node, output: Path | None, force: bool, all_agents: bool, **request: Any) -> None:
    """Write everything that is stored for the user ID, for an access request.

    It reads every node whose `erasure.officer_nodes` includes this one. If another may have data,
    the command names it and exits with status 2. Give the person a ZIP file, which has a page in
    plain words beside the JSON lines.

    In the lines, the memories come first, private and restricted ones too; `mnemesh import` reads
    them. Then follow the other records that an erasure would delete, such as deleted memories,
    earlier texts, logged queries and proposals, which an import leaves out.

    \b
    Examples:
      mnemesh user export ann@example.org -o ann.zip
      mnemesh user export ann@example.org --agent support -o ann.jsonl
    """
    _choose_agents(node, request, all_agents)
    if output is None:
        counts = _collect(node, request, lambda line: click.echo(json_text(line)))
    elif output.suffix.lower() == ".zip":
        save_copy(node, Api.copy_user, output, force=force, **request)
        return
    else:
        with new_file(output, force=force) as file:
            counts = _collect(node, request, lambda line: file.write(f"{line}\n".encode()))
        others = "1 other record" if counts.records == 1 else f"{counts.records:,} other records"
        click.echo(f"{memory_count(counts.memories)} and {others} in {output}", err=True)
    if not any(counts):
        click.echo(NO_USER_DATA, err=True)
    exit_if_open(counts.unread_nodes > 0)


def _choose_agents(node: Node, request: dict[str, Any], all_agents: bool) -> None:
    """Set the field `all_agents`, or else say which agents are left out of a request's answer."""
    request["all_agents"] = all_agents or None
    if request["subject_request"] is None or not (request["agent_id"] or request["project"]):
        return
    user = {name: request[name] for name in ("user_id", "agent_id", "project")}
    if others := node.call_long(Api.report_user, **user)["other_agents"]:
        left_out = f"Other agents with data for this user: {', '.join(others)}. Use --all-agents."
        print_lines([left_out], err=True)


class _Counts(NamedTuple):
    memories: int
    records: int
    unread_nodes: int


def _collect(node: Node, request: dict[str, Any], write: Callable[[str], object]) -> _Counts:
    """Write the lines, and name the nodes that were not read."""
    memories = 0
    records = 0
    missing = []
    with node.stream(Api.collect_user, **request) as lines, shown_progress("lines") as advance:
        for line in lines:
            write(line)
            advance(1)
            if line.startswith('{"record":"node"'):
                missing.append(json.loads(line)["what"])
            elif line.startswith('{"record":') or json.loads(line)["kind"] == "related":
                records += 1
            else:
                memories += 1
    print_lines(missing, err=True)
    return _Counts(memories, records, len(missing))


@user.command()
@user_options
@all_agents_option
@click.option("--lift", is_flag=True, help="Lift the restriction.")
@request_option
@json_option
@with_node
def restrict(node: Node, all_agents: bool, lift: bool, as_json: bool, **request: Any) -> None:
    """Keep the memories of the user ID, but stop their use (GDPR article 18).

    No agent can read or delete them, peers delete their copies, and new ones are refused. The step
    reaches the other nodes by itself. Until they have confirmed it, the command exits with 2.

    \b
    Examples:
      mnemesh user restrict ann@example.org --all-agents
      mnemesh user restrict ann@example.org --agent support --lift
    """
    if lift and request["subject_request"] is not None:
        raise click.UsageError("--lift cannot be combined with --request")
    _choose_agents(node, request, all_agents)
    if lift:
        del request["subject_request"]
        done = node.call_long(Api.unrestrict_user, **request)
    else:
        done = node.call_long(Api.restrict_user, **request)
    if as_json:
        print_json(done)
    else:
        verb = "restored" if lift else "restricted"
        click.echo(f"{memory_count(done['changed'])} {verb}")
        print_outcomes(done.get("nodes", ()), f"{verb} {{}}")
        if done.get("found_nothing"):
            click.echo(NOT_RESTRICTED if lift else UNKNOWN_USER, err=True)
    exit_unless_complete([done])


COMMANDS = (user,)
