"""`mnemesh invite`, `join` and `ticket`: add a machine to a project with one string."""

from __future__ import annotations

import os
import shlex
import sys
import time
from contextlib import ExitStack
from functools import partial
from ipaddress import ip_address
from typing import Any, Final

import click

from mnemesh.versions import OTHER_INVITER
from node.cli.command_group import (
    CommandGroup,
    Failure,
    find_workspace,
    json_option,
    path_option,
    with_path,
)
from node.cli.command_help import Command
from node.cli.daemon import PORT, create_workspace, keep_invitation, start_detached
from node.cli.members import labels, projects_called
from node.cli.model_choice import create_for_project
from node.cli.node_api import (
    Api,
    Node,
    await_ready,
    error_text,
    is_away,
    open_node,
    read_json,
    with_node,
)
from node.cli.projects import read_invitation
from node.cli.sharing import given_path, offer_sharing, share_option, sharing_lines
from node.cli.terminal import print_json, print_lines, print_pairs, safe, table
from node.cli.times import up_to_a_year
from node.embed.catalog import how_to_match, label_of
from node.process.workspace import Workspace
from storage.model import id_text

LISTEN: Final = "0.0.0.0:3851"
CATCH_UP_S: Final = 30.0  # then `join` leaves the fetching of memories to the node
STALLED_S: Final = 5.0  # or when none has arrived for this long
PROGRESS_S: Final = 2.0
LINK_S: Final = 30.0
DIALLED_S: Final = 90.0
"""Seconds to wait for a member to dial a new node; members try at least once a minute."""
PAUSE_S: Final = 0.1

listen_option = click.option(
    "--listen",
    metavar="HOST:PORT",
    help=f"Accept peers at this address, such as {LISTEN}. Saved in agent.yaml.",
)
advertise_option = click.option(
    "--advertise",
    metavar="HOST:PORT",
    help="Address at which others reach this machine, if it is not one of its own interfaces, as "
    "on most cloud servers. Saved in agent.yaml.",
)


@click.command(cls=Command)
@click.argument("project")
@listen_option
@advertise_option
@click.option(
    "--ttl",
    callback=up_to_a_year,
    default="1h",
    show_default=True,
    metavar="TIME",
    help="How long the ticket is valid, such as 30m, 12h or 7d.",
)
@click.option(
    "--uses",
    type=click.IntRange(1, 1_000),
    default=1,
    show_default=True,
    help="How many nodes can join with it.",
)
@json_option
@with_node
def invite(
    node: Node,
    project: str,
    listen: str | None,
    advertise: str | None,
    ttl: int,
    uses: int,
    as_json: bool,
) -> None:
    """Print a ticket with which another machine joins PROJECT.

    Run this on a node that holds the project key and that the new machine can reach. Anyone who has
    the ticket can join until it is used, expires or is revoked with `mnemesh ticket revoke`. Only
    the ticket goes to standard output.

    \b
    Examples:
      mnemesh invite team --listen 0.0.0.0:3851
      mnemesh invite team --uses 5 --ttl 7d
    """
    if listen or advertise:
        if not projects_called(node, project):
            raise Failure(f"project not found: {project}")
        node.call(Api.configure_gossip, listen=listen, advertise=advertise)
    response = node.send(Api.issue_ticket, project, ttl_seconds=ttl, uses=uses)
    answer = read_json(response)
    if answer.get("code") == "not_listening" and sys.stdin.isatty():
        question = f"This node does not listen for peers. Listen on {LISTEN} from now on?"
        if click.confirm(question, default=True, err=True):
            node.call(Api.configure_gossip, listen=LISTEN)
            response = node.send(Api.issue_ticket, project, ttl_seconds=ttl, uses=uses)
            answer = read_json(response)
    if not response.is_success:
        raise Failure(error_text(response))
    if as_json:
        print_json(answer)
        return
    click.echo(answer["ticket"])
    nodes = "one node" if uses == 1 else f"{uses} nodes"
    notes = [
        f"Ticket {answer['id']} admits {nodes} until {answer['expires_at']}.",
        "On the new machine, run: mnemesh join TICKET",
        f"It must be able to reach {' or '.join(answer['addresses'])}.",
    ]
    if all(map(_is_loopback, answer["addresses"])):
        notes.append("That works only on this machine; see gossip.listen and --advertise.")
    click.echo(safe("\n".join(notes)), err=True)


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


@click.command(cls=Command)
@click.argument("text", metavar="TICKET")
@click.option("--name", help="This node's name in `mnemesh members`. Default: the host name.")
@share_option
@listen_option
@advertise_option
@click.option(
    "--port",
    type=click.IntRange(0, 65_535),
    help=f"HTTP port of a new workspace. Default: {PORT}, or any free port if that is taken.",
)
@path_option
@json_option
def join(
    text: str,
    name: str | None,
    share: bool | None,
    listen: str | None,
    advertise: str | None,
    port: int | None,
    path: str | None,
    as_json: bool,
) -> None:
    """Join a project with a TICKET from `mnemesh invite` (- for standard input).

    Creates the workspace if needed, starts the node in the background unless it is running, and
    returns once it has the project's memories, or has fetched them for 30 seconds. Without --listen
    the node only makes outgoing connections, which also works behind NAT. A new workspace gets the
    inviter's embedding model, and its own agent shares with the project.

    TICKET may also be a file from `mnemesh project admit`, if no key holder can be reached.

    \b
    Example:
      mnemesh join mnemesh1sparb7...x4 --name laptop
    """
    import trio

    from gossip.drivers.members.ticket_calls import check_ticket
    from gossip.settings import GossipSettings
    from gossip.wire.first_contact import MAX_TICKET, parse_ticket
    from storage.identity.keyring import KeyStore

    GossipSettings(name=name, listen=listen, advertise=advertise)  # raises for a bad value
    workspace = find_workspace(path)
    gossip = {"name": name, "listen": listen, "advertise": advertise}
    if os.path.isfile(text):  # noqa: PTH113 - `Path` raises for a name as long as a ticket
        _join_by_file(workspace, text, gossip, share, as_json=as_json)
        return
    ticket = parse_ticket(sys.stdin.read(2 * MAX_TICKET) if text == "-" else text)
    if share is None and not (workspace.keys.exists() or (workspace.root / "agent.yaml").exists()):
        share = True
    offer = trio.run(check_ticket, ticket, KeyStore(workspace.keys).known_id() or b"")
    if workspace.running_pid() is None:
        create = partial(create_workspace, workspace, _default_port() if port is None else port)
        create_for_project(workspace, offer.model, create)
        if code := start_detached(workspace, quiet=True):
            raise Failure("the ticket was not used; fix the error above and join again", code)
    node = _when_ready(workspace)
    own = node.call(Api.configure_gossip, **gossip)
    answer = node.call(Api.redeem_ticket, ticket=ticket.text())
    node = _when_linked(workspace, answer["project"], answer["inviter_id"])
    model = node.call(Api.status)["model"]
    _finish(node, workspace, answer | own, share, as_json=as_json)
    if model != answer["model"]:
        warning = (
            f"warning: {answer['inviter']} embeds with {label_of(answer['model'])} and this node "
            f"with {label_of(model)}, so they exchange no memories; "
            f"{how_to_match(model, answer['model'])}"
        )
        click.echo(safe(warning), err=True)


def _join_by_file(
    workspace: Workspace, file: str, gossip: dict[str, Any], share: bool | None, *, as_json: bool
) -> None:
    """Start the node with an invitation, and wait for the members to dial it or to answer."""
    from node.agents.projects import invited_project, parse_invitation

    project = invited_project(parse_invitation(read_invitation(file)))
    if not (workspace.root / "agent.yaml").exists():
        raise Failure(f"no workspace at {workspace.root}; use the one whose node was admitted")
    keep_invitation(workspace, file)
    if code := start_detached(workspace, quiet=True):
        raise Failure("fix the error above and join again", code)
    own = _when_ready(workspace).call(Api.configure_gossip, **gossip)
    node = _when_linked(workspace, project.name, None, DIALLED_S)
    joined = {"project": project.name, "project_id": id_text(project.project_id)}
    _finish(node, workspace, joined | own, share, as_json=as_json)


def _finish(
    node: Node, workspace: Workspace, joined: dict[str, Any], share: bool | None, *, as_json: bool
) -> None:
    """Settle whether the node's own agent shares, and print the result."""
    sharing = offer_sharing(node, joined["project_id"], share, may_ask=not as_json)
    mesh = _follow_catch_up(node, is_shown=not as_json)
    is_in_step = mesh["in_step"]
    if as_json:
        place = {"workspace": str(workspace.root), "url": node.url}
        print_json(joined | place | {"sharing": sharing, "in_step": is_in_step})
        return
    status = with_path("mnemesh status", workspace)
    state = "in step" if is_in_step else f"the rest follows in the background; see `{status}`"
    print_pairs(
        [
            ("joined", joined["project"]),
            *([("invited by", joined["inviter"])] if "inviter" in joined else []),
            ("name", joined["name"]),
            ("memories", f"{mesh.get('fetched', 0):,} fetched, {state}"),
            ("workspace", workspace.root),
            ("http", node.url),
        ]
    )
    print_lines(sharing_lines(joined["project"], sharing, given_path()))


def _follow_catch_up(node: Node, *, is_shown: bool) -> dict[str, Any]:
    """Show how the project's memories arrive, for a while; returns the last state of the mesh."""
    begun = shown_at = changed_at = time.monotonic()
    fetched = 0
    while True:
        mesh: dict[str, Any] = node.call(Api.status)["mesh"]
        now = time.monotonic()
        if mesh["in_step"] or now - begun > CATCH_UP_S or now - changed_at > STALLED_S:
            return mesh
        if mesh["fetched"] > fetched:
            fetched, changed_at = mesh["fetched"], now
            if is_shown and now - shown_at >= PROGRESS_S:
                click.echo(f"fetching the project's memories: {fetched:,} so far", err=True)
                shown_at = now
        time.sleep(PAUSE_S)


def _default_port() -> int:
    from node.config.ports import ListenAddress, try_listen

    with ExitStack() as held:
        return 0 if try_listen(ListenAddress("network.port", "127.0.0.1", PORT), held) else PORT


def _when_ready(workspace: Workspace) -> Node:
    return await_ready(str(workspace.root), None, None, LINK_S)


def _when_linked(
    workspace: Workspace, project: str, inviter_id: str | None, seconds: float = LINK_S
) -> Node:
    """Wait until the node has heard from a member and has left the quarantine of a newcomer."""
    deadline = time.monotonic() + seconds
    is_linked = False
    while time.monotonic() < deadline:
        try:
            node = open_node(str(workspace.root), None, None)
            seen = node.call(Api.members)
        except Failure as error:  # the node reloads itself to join its first mesh
            if not is_away(error):
                raise
        else:
            if any(one["node_id"] == inviter_id and one["outdated"] for one in seen["members"]):
                raise Failure(OTHER_INVITER)
            is_linked = any(
                (one["node_id"] == inviter_id if inviter_id else one["linked"])
                and one["status"] == "alive"  # in a large project, the inviter may have no link
                and project in one["projects"]
                for one in seen["members"]
            )
            if is_linked and not any(
                one["project"] == project and one["node_id"] is None for one in seen["quarantines"]
            ):
                return node
        time.sleep(PAUSE_S)
    if is_linked:
        return _when_ready(workspace)
    status = with_path("mnemesh status", workspace)
    share = with_path(f"mnemesh project share {shlex.quote(project)}", workspace)
    raise Failure(
        f"this node was admitted, but is not connected yet; see `{status}`, and then run `{share}` "
        "to share memories"
    )


@click.group("ticket", cls=CommandGroup)
def ticket_group() -> None:
    """List and revoke the tickets that `mnemesh invite` printed on this node.

    \b
    Example:
      mnemesh ticket list
    """


@ticket_group.command("list")
@json_option
@with_node
def ticket_list(node: Node, as_json: bool) -> None:
    """List tickets, until 30 days after they expire.

    \b
    Example:
      mnemesh ticket list
    """
    answer = node.call(Api.list_tickets)
    if as_json:
        print_json(answer)
        return
    named = labels(node)
    table(
        ("id", "project", "state", "expires", "uses", "used by"),
        [
            (
                one["id"],
                one["project"],
                one["state"],
                one["expires_at"],
                f"{len(one['used_by'])} of {one['uses']}",
                [*map(named, one["used_by"])],
            )
            for one in answer["tickets"]
        ],
    )


@ticket_group.command("revoke")
@click.argument("ticket_id", metavar="ID")
@with_node
def ticket_revoke(node: Node, ticket_id: str) -> None:
    """Revoke a ticket, given by its id or its text. Nodes that have used it stay members.

    \b
    Example:
      mnemesh ticket revoke 3f9c01b7a2e4
    """
    from gossip.wire.first_contact import TICKET_PREFIX, parse_ticket, ticket_id_of

    if ticket_id.startswith(TICKET_PREFIX):
        ticket_id = ticket_id_of(parse_ticket(ticket_id).secret)
    node.call_long(Api.revoke_ticket, ticket_id)
    click.echo(safe(f"revoked  {ticket_id}"))


COMMANDS = (invite, join, ticket_group)
