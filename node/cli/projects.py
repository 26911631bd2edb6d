"""`mnemesh project`: projects, their members and their keys; and invitation parsing."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path
from typing import Any, Final

import click

from node.cli.command_group import CommandGroup, Failure, json_option
from node.cli.members import label, labels, member_id, unneeded_yes
from node.cli.node_api import Api, Node, with_node
from node.cli.output_file import output_options, write_document
from node.cli.sharing import given_path, offer_sharing, project_share, share_option, sharing_lines
from node.cli.terminal import memory_count, print_json, print_lines, print_pairs, safe, table
from node.text_files import TextError, decode, parse_json, read_whole

MAX_CERTIFICATE: Final = 16_384  # bytes
MAX_INVITATION: Final = 2 << 20  # bytes


@click.group(cls=CommandGroup)
def project() -> None:
    """Manage projects: groups of nodes that share memories.

    \b
    Example, where host2 can reach host1:
      host1  mnemesh project create team
      host1  mnemesh invite team --listen 0.0.0.0:3851
      host2  mnemesh join TICKET
      host1  mnemesh project share team
    """


project.add_command(project_share)


@project.command("list")
@json_option
@with_node
def project_list(node: Node, as_json: bool) -> None:
    """List this node's projects.

    \b
    Example:
      mnemesh project list
    """
    answer = node.call(Api.list_projects)
    if as_json:
        print_json(answer)
        return
    named = labels(node)
    table(
        ("name", "id", "version", "nodes"),
        [
            (one["name"], one["id"], one["version"], [named(at["node_id"]) for at in one["nodes"]])
            for one in answer["projects"]
        ],
    )


@project.command("create")
@click.argument("name")
@share_option
@json_option
@with_node
def project_create(node: Node, name: str, share: bool | None, as_json: bool) -> None:
    """Create a project. This node holds the project key and admits other nodes.

    \b
    Example:
      mnemesh project create team
    """
    answer = node.call(Api.create_project, name=name)
    if as_json:
        sharing = offer_sharing(node, answer["id"], share, may_ask=False)
        print_json(answer | {"sharing": sharing})
        return
    click.echo(safe(f"created  {answer['name']}  {answer['id']}"))
    sharing = offer_sharing(node, answer["id"], share, may_ask=True)
    print_lines(sharing_lines(answer["name"], sharing, given_path()), err=True)


@project.command("admit")
@click.argument("name")
@click.argument("certificate", metavar="CERTIFICATE")
@click.option(
    "--address",
    default="",
    metavar="HOST:PORT",
    help="Address at which peers reach the admitted node.",
)
@click.option(
    "--domain",
    default="",
    metavar="NAME",
    help="Organisation that operates the node; stored in the member list.",
)
@output_options
@with_node
def project_admit(
    node: Node,
    name: str,
    certificate: str,
    address: str,
    domain: str,
    output: Path | None,
    force: bool,
) -> None:
    """Admit a node by its CERTIFICATE (a PEM file, or - for standard input).

    `mnemesh invite` is simpler; use this if the new node cannot reach a key holder. It writes the
    invitation to pass to `mnemesh join` on the other node. The invitation contains a secret key of
    the mesh. One of the two nodes must have gossip.listen in its agent.yaml, and so must a node
    with an --address.

    \b
    Example:
      mnemesh project admit team node2.pem --address host2:3851 -o invitation.json
    """
    answer = node.call(
        Api.admit_node,
        name,
        certificate_pem=_read_certificate(certificate),
        address=address,
        domain=domain,
    )
    write_document(json.dumps(answer["invitation"]), output, force=force)
    if not answer["invitation"]["addresses"] and not address:
        click.echo(
            "warning: no member listens for peers, so the new node must: set gossip.listen in its "
            "agent.yaml and admit it with --address",
            err=True,
        )


def _read_certificate(source: str) -> str:
    try:
        with click.open_file(source, "rb") as file:
            return decode(file.read(MAX_CERTIFICATE)).encode("ascii").decode()
    except OSError as error:
        raise Failure(f"{source}: {error.strerror}") from error
    except ValueError as error:
        raise Failure(f"{source}: not a PEM certificate") from error


@project.command("join")
@click.argument("invitation", metavar="FILE")
@json_option
@with_node
def project_join(node: Node, invitation: str, as_json: bool) -> None:
    """Join a project using the invitation in FILE (- for standard input).

    If this node has no project yet and lacks the inviter's hashing key, it joins on its next start.

    \b
    Example:
      mnemesh project join invitation.json
    """
    answer = node.call(Api.join_project, invitation=read_invitation(invitation))
    if as_json:
        print_json(answer)
    elif answer.get("pending"):
        click.echo("invitation saved; to finish joining, stop the node and run `mnemesh up`")
    else:
        click.echo(safe(f"joined  {answer.get('joined')}"))


def read_invitation(source: str) -> dict[str, Any]:
    """The invitation in a file, or on standard input for `-`. Raises Failure.

    The body of `POST /api/projects/NAME/admit`, which wraps it in `invitation`, works too.
    """
    try:
        if source == "-":
            raw = read_whole(sys.stdin.buffer, MAX_INVITATION)
        else:
            with Path(source).open("rb") as file:
                raw = read_whole(file, MAX_INVITATION)
        value = parse_json(decode(raw))
    except OSError as error:
        raise Failure(f"{source}: {error.strerror}") from error
    except TextError as error:
        raise Failure(f"{source}: not an invitation: it {error}") from error
    if isinstance(value, dict) and isinstance(value.get("invitation"), dict):
        value = value["invitation"]
    if not isinstance(value, dict):
        raise Failure(f"{source}: not an invitation")
    return value


@project.command("address")
@click.argument("name", metavar="PROJECT")
@click.argument("node_id", metavar="NODE")
@click.argument("address", metavar="HOST:PORT")
@with_node
def project_address(node: Node, name: str, node_id: str, address: str) -> None:
    """Tell this node the new address of a member that has moved.

    Members tell each other their addresses, so this is needed only on a node that is cut off from
    the moved one. `mnemesh status` prints the full command. A key holder also passes the address on
    to the members that it reaches.

    \b
    Example:
      mnemesh project address team server host2:3861
    """
    node_id = member_id(node, node_id, name)
    node.call(Api.set_address, name, node_id=node_id, address=address)
    click.echo(safe(f"changed  {labels(node)(node_id)}  {address}"))
    if node_id == node.call(Api.node_identity)["node_id"]:
        click.echo("next: run the same command on each member that cannot reach this node")


@project.command("revoke")
@click.argument("name")
@click.argument("node_id", metavar="NODE")
@click.option(
    "--keep-memories/--delete-memories",
    "keep",
    default=None,
    help="Whether the members keep what its agents shared. Default: ask.",
)
@unneeded_yes
@with_node
def project_revoke(node: Node, name: str, node_id: str, keep: bool | None) -> None:
    """Permanently remove a node from a project.

    NODE is a name or id shown by `mnemesh members`. Shows how many memories of its agents this node
    has, and asks whether the members keep or delete them. A key holder can erase kept memories
    later, one by one, or all by running this again with the node's id and --delete-memories.

    \b
    Example:
      mnemesh project revoke team laptop --keep-memories
    """
    member = member_id(node, node_id, name)
    if keep is None:
        keep = _ask_to_keep(node.call(Api.revoke_node, name, node_id=member, dry_run=True))
    answer = node.call(Api.revoke_node, name, node_id=member, keep_memories=keep)
    click.echo(safe(f"revoked  {answer['revoked']}  {answer['name'] or ''}".rstrip()))
    if answer["agents"]:
        click.echo(
            f"{'kept' if keep else 'deleted'}  {memory_count(answer['memories'])} on this node"
        )
    if answer["key_holder"]:
        click.echo(
            safe(f"it held the project key; next: mnemesh project rotate-key {shlex.quote(name)}")
        )


@project.command("wiped")
@click.argument("name")
@click.argument("node_id", metavar="NODE")
@click.option("--undo", is_flag=True, help="Withdraw the declaration.")
@with_node
def project_wiped(node: Node, name: str, node_id: str, undo: bool) -> None:
    """Declare that a revoked node's data is destroyed.

    A revoked node cannot be asked to erase, so each erasure of a user names it and is not complete.
    Run this once its disks and backups are wiped, on each node that takes such requests. Nothing
    checks the declaration. NODE is its last name or its id.

    \b
    Example:
      mnemesh project wiped team laptop
    """
    answer = node.call(Api.declare_wiped, name, node_id=node_id, undo=undo)
    state = "wiped" if answer["wiped"] else "not wiped"
    click.echo(safe(f"{state}  {answer['node_id']}  {answer['name'] or ''}".rstrip()))


def _ask_to_keep(preview: dict[str, Any]) -> bool:
    """Whether to keep the memories of a node. Raises Failure."""
    if not preview["agents"]:  # other members may know of some
        return True
    who = label({"name": preview["name"], "node_id": preview["revoked"]})
    stored = memory_count(preview["memories"])
    count = f"this node has {stored} from the agents of {who}, and other members may have more"
    if not sys.stdin.isatty():
        raise Failure(f"nothing was done: {count}; pass --keep-memories or --delete-memories")
    choices = click.Choice(["keep", "delete", "cancel"])
    question = safe(f"T{count[1:]}.\nRevoke it, and keep or delete them on all members?")
    choice: str = click.prompt(question, type=choices, default="cancel", err=True)
    if choice == "cancel":
        raise Failure("nothing was done")
    return choice == "keep"


@project.group("holder", cls=CommandGroup)
def project_holder() -> None:
    """Choose the nodes that hold a project's key, and so can admit, revoke and erase.

    \b
    Example:
      mnemesh project holder add team laptop
    """


@project_holder.command("add")
@click.argument("name", metavar="PROJECT")
@click.argument("node_id", metavar="NODE")
@with_node
def holder_add(node: Node, name: str, node_id: str) -> None:
    """Give the project key to a connected member, so that the project survives losing this node.

    Key holders are equal: each can also revoke the others.

    \b
    Example:
      mnemesh project holder add team laptop
    """
    member = member_id(node, node_id, name)
    holders = node.call(Api.add_key_holder, name, node_id=member)["holders"]
    print_pairs([("key holders", [*map(labels(node), holders)])])


@project_holder.command("remove")
@click.argument("name", metavar="PROJECT")
@click.argument("node_id", metavar="NODE")
@unneeded_yes
@with_node
def holder_remove(node: Node, name: str, node_id: str) -> None:
    """Rotate the project key and withhold the new one from a key holder, which stays a member.

    \b
    Example:
      mnemesh project holder remove team laptop
    """
    _rotate(node, name, without=member_id(node, node_id, name))


@project.command("rotate-key")
@click.argument("name", metavar="PROJECT")
@unneeded_yes
@with_node
def project_rotate_key(node: Node, name: str) -> None:
    """Replace the project key, for example after a key holder was lost.

    The other key holders must be connected, and get the new key. Earlier deletions and evidence
    still verify.

    \b
    Example:
      mnemesh project rotate-key team
    """
    _rotate(node, name, without=None)


def _rotate(node: Node, name: str, *, without: str | None) -> None:
    answer = node.call(Api.rotate_project_key, name, without=without)
    print_pairs(
        [("rotated", answer["key"]), ("key holders", [*map(labels(node), answer["holders"])])]
    )


COMMANDS = (project,)
