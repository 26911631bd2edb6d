"""`mnemesh members` and `explain`, and what other commands need to address members."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import click

from mnemesh.versions import VERSION
from node.agents.node_names import ID_PREFIX, find_node
from node.cli.calls import Answer, calls
from node.cli.command_group import Failure, json_option
from node.cli.command_help import Command
from node.cli.node_api import Api, Node, read_json, with_node
from node.cli.terminal import age, print_json, print_pairs, safe, table
from storage.errors import MnemeshError
from storage.model import find_id, name_key

NODE_ID: Final = re.compile(r"\b[0-9a-f]{32}\b")

unneeded_yes = click.option("--yes", is_flag=True, hidden=True, expose_value=False)
"""Scripts may pass `--yes` to an irreversible command that asks for no confirmation."""


def member_id(node: Node, text: str, project: str | None = None) -> str:
    """The id of the member with this name, id or start of an id, in `project` if that is given.

    Raises Failure.
    """
    if (node_id := find_id(text)) is not None:
        return node_id.hex()
    known = [*node.call(Api.members)["members"], node.call(Api.node_identity)]
    if project is not None and len(found := projects_called(node, project)) == 1:
        inside = {one["node_id"] for one in found[0]["nodes"]}
        known = [one for one in known if one["node_id"] in inside]
    try:
        return find_node(text, {bytes.fromhex(one["node_id"]): one["name"] for one in known}).hex()
    except MnemeshError as error:
        raise Failure(str(error)) from error


def projects_called(node: Node, text: str) -> list[dict[str, Any]]:
    """The projects with this id, else with this name."""
    known = node.call(Api.list_projects)["projects"]
    if (project_id := find_id(text)) is not None:
        return [one for one in known if find_id(one["id"]) == project_id]
    return [one for one in known if name_key(one["name"]) == name_key(text)]


def label(member: Mapping[str, Any]) -> str:
    """A member's name and the start of its id, or the whole id."""
    name = member.get("name")
    node_id = str(member["node_id"])
    return f"{name} ({node_id[:ID_PREFIX]})" if name else node_id


def labels(node: Node, named: Sequence[Mapping[str, Any]] = ()) -> Callable[[str], str]:
    """A function that replaces the ids of this node and its members in a text by their `label`.

    Ids stay if the credential may not list the members, except those of the `named` nodes.
    """
    known = [*named]
    if (response := node.send(Api.members)).is_success:
        known += read_json(response)["members"]
    if (response := node.send(Api.node_identity)).is_success:
        known.append(read_json(response))
    by_id = {one["node_id"]: label(one) for one in known}
    return partial(NODE_ID.sub, lambda found: by_id.get(found[0], found[0]))


def _version(member: Mapping[str, Any]) -> str | None:
    """A member of 0.9 or earlier does not name its version when it is refused."""
    version: str | None = member.get("version")
    return "outdated" if version is None and member.get("outdated") else version


def _route(member: Mapping[str, Any], members: Sequence[Mapping[str, Any]]) -> str | None:
    relays = [
        one["name"] or one["node_id"] for one in members if one["node_id"] == member.get("relay")
    ]
    if member["status"] == "alive" and not member["linked"]:
        return "on demand"
    return f"via {relays[0]}" if relays else member.get("route")


def _deletions(member: Mapping[str, Any]) -> int:
    """The number of deletions that wait for a member."""
    waiting = member.get("deletions") or {}
    return sum(waiting.get(kind, 0) for kind in ("forgotten", "unshared", "erasures"))


def summary(member: Mapping[str, Any], members: Sequence[Mapping[str, Any]], model: str) -> str:
    """One line on a member, for `status`; its model is named if it is not `model`."""
    contact = member["last_contact"]
    never = None if member["status"] == "alive" else "never reached"
    is_away = member["status"] == "dead" and not member["address"]  # such as a closed laptop
    parts = (
        "offline" if is_away else member["status"],
        _route(member, members),
        f"last contact {age(contact)} ago" if contact else never,
        None if _version(member) in (None, VERSION) else f"version {_version(member)}",
        "not in step" if member.get("in_step") is False else None,
        f"backlog {member.get('backlog', 0):,}",
        f"unconfirmed deletions {_deletions(member):,}" if _deletions(member) else None,
        None if member.get("model") in (None, model, model[:64]) else f"model {member['model']}",
    )
    return f"{label(member)}: {', '.join(filter(None, parts))}"


@click.command(cls=Command)
@calls(Api.members)
def members(answer: Answer) -> None:
    """List the other nodes in the mesh and their status as seen from this node.

    Commands accept a member's name, its id or the first 8 digits of the id. `route` is direct,
    through a relay, or on demand for a member that needs no link now. `contact` is the time since
    its last message to this node. `backlog` counts the deletions, changes and copies that wait for
    it. `link` is the connection in use, and `address` where it can be dialled. `key of` lists the
    projects whose key it holds. `skipped` counts, by reason, the member's deletions, unshares and
    erasures that this node could not apply. `clock` is how many seconds the member's clock is
    ahead; above 5, its new memories are rejected. `score` is its reputation with this node (at most
    50). Misbehaviour lowers it, and below -100 the member is disconnected for 10 minutes.

    `deletions` counts the forgotten and unshared memories and the erasures that the member has not
    confirmed. `in step` says whether this node has all that it wants of the member's memories. It
    is empty until the two have compared them.

    \b
    Example:
      mnemesh members
    """
    rows = [
        {
            "name": one.get("name"),
            "node": one["node_id"],
            "status": one["status"],
            "in step": one.get("in_step"),
            "version": _version(one),
            "route": _route(one, answer["members"]),
            "contact": age(one["last_contact"]),
            "backlog": one.get("backlog"),
            "deletions": _deletions(one),
            "link": one["connection"],
            "address": one.get("addresses", one["address"]),
            "model": one.get("model"),
            "projects": one["projects"],
            "key of": one.get("key_holder"),
            "score": one["score"],
            "clock": one["clock_ahead_s"],
            "skipped": ", ".join(f"{reason} {n}" for reason, n in one["skipped"].items()) or None,
        }
        for one in sorted(answer["members"], key=label)
    ]
    table([*rows[0]] if rows else [], [[*row.values()] for row in rows])


@click.command(cls=Command)
@click.argument("memory_id", metavar="ID")
@click.argument("member", metavar="[NODE]", required=False)
@json_option
@with_node
def explain(node: Node, memory_id: str, member: str | None, as_json: bool) -> None:
    """Explain why a memory did or did not go to the members of its project, or to NODE.

    A member stores every shared memory until it has gossip.keep_all copies. It then takes pinned
    rules, corrections, and what matches the interests or subscriptions of its agents. Run this on
    the node where the memory was written, which knows most about its copies. The agents of the node
    that you ask are listed too, each with its nearest interest.

    \b
    Example:
      mnemesh explain 0198c0de-7f3a-8b21-9c4d-5e6f7a8b9c0d laptop
    """
    answer = node.call(Api.explain_delivery, memory_id)
    if member is not None and answer["project"] is not None:
        wanted = member_id(node, member, answer["project"])
        answer["members"] = [one for one in answer["members"] if one["node_id"] == wanted]
        if not answer["members"]:
            raise Failure(f"{member} is not another member of {answer['project']}")
    if as_json:
        print_json(answer)
        return
    if answer["not_shared"]:
        click.echo(safe(f"not shared: {answer['not_shared']}"))
    elif not answer["members"]:
        click.echo(safe(f"{answer['project']} has no other members"))
    else:
        print_pairs((label(one), _verdict(one)) for one in answer["members"])
        if answer.get("only_here"):
            click.echo("not yet on another node: no member has confirmed a copy")
    if member is None and (agents := answer.get("agents")):
        click.echo("\nagents on this node")
        print_pairs((one["agent"], _verdict(one)) for one in agents)


def _verdict(one: Mapping[str, Any]) -> str:
    details = []
    if (interest := one.get("interest")) and interest["source"]:
        source = interest["source"].replace("_", " ")
        details.append(f"{source} of {interest['agent']}" if interest["agent"] else source)
    if one["similarity"] is not None:
        details.append(f"similarity {one['similarity']:.3f}, threshold {one['threshold']:.3f}")
    text = one["verdict"].replace("_", " ")
    if details:
        text += f" ({', '.join(details)})"
    return f"{text}: {one['reason']}"


COMMANDS = (members, explain)
