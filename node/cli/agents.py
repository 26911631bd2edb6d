"""`mnemesh agent`: list, add, info, report, move, adopt, retire, remove, purge."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from inspect import signature
from pathlib import Path
from typing import IO, Any, Final, Literal

import click
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from node.cli.calls import Answer, argument, calls, calls_long
from node.cli.command_group import EXISTING_FILE, CommandGroup, Failure, json_option
from node.cli.members import member_id
from node.cli.node_api import Api, Node, read_json, with_node
from node.cli.output_file import force_option, new_file, output_option
from node.cli.privacy.holdings import report_lines
from node.cli.terminal import memory_count, print_json, print_lines, print_pairs, safe, table
from node.text_files import open_text, parse_json
from storage.model import find_id

MAX_FIRST: Final = 1 << 16
"""Maximum bytes of a key file, or of the first line of an `agent move` file."""
BATCH_LINES: Final = 200  # memories in one request
BATCH_BYTES: Final = 1 << 20


@click.group(cls=CommandGroup)
def agent() -> None:
    """Manage this node's agents and what each of them may read.

    \b
    Example:
      mnemesh agent add bob --project team
    """


@agent.command("list")
@calls(Api.list_agents)
def agent_list(answer: Answer) -> None:
    """List this node's agents.

    \b
    Example:
      mnemesh agent list
    """
    table(
        ("name", "reads", "group", "project", "id", "description"),
        [
            (
                one["name"],
                one["read_policy"],
                one["policy_group"],
                one["project"],
                one["id"],
                one["description"],
            )
            for one in answer["agents"]
        ],
    )
    if retired := answer.get("retired"):
        print_pairs([("retired", [one["name"] for one in retired])])


@agent.command("add")
@click.argument("name")
@click.option(
    "--description",
    metavar="TEXT",
    help="One sentence describing its interests; related memories from other nodes are sent to it.",
)
@click.option(
    "--memory",
    "policy",
    type=click.Choice(["isolated", "shared", "group"]),
    help="What it may read. isolated: only its own memories; shared: also the global memories of "
    "all agents in its project; group: also those of agents in --group.",
)
@click.option("--group", metavar="NAME", help="Group for --memory group.")
@click.option(
    "--project",
    metavar="NAME",
    help="The project in which it stores memories and reads those of other agents. An empty NAME "
    "removes it from its project.",
)
@json_option
@with_node
def agent_add(
    node: Node,
    name: str,
    description: str | None,
    policy: Literal["isolated", "shared", "group"] | None,
    group: str | None,
    project: str | None,
    as_json: bool,
) -> None:
    """Add an agent, or update the agent with that name.

    \b
    Examples:
      mnemesh agent add bob --description "Runs the billing service" --project team
      mnemesh agent add eve --memory group --group billing
    """
    if policy == "group" and group is None:
        raise Failure("--group is required for group memory")
    answer = node.call(
        Api.put_agent,
        name=name,
        description=description,
        read_policy=policy,
        policy_group=group,
        project=project,
    )
    print_json(answer) if as_json else print_pairs(answer.items())


@agent.command("info")
@calls(Api.get_agent, name=argument("name"))
def agent_info(answer: Answer) -> None:
    """Show one agent, by name or UUID.

    \b
    Example:
      mnemesh agent info bob
    """
    print_pairs(answer.items())


@agent.command("report")
@calls(Api.report_agent, name=argument("name"))
def agent_report(answer: Answer) -> None:
    """Report what this node holds about an agent (name or UUID), for an access request.

    Shows counts, dates, readers, copies on other nodes, legal holds, erasures and retention
    periods, but no memory text. Requires the admin or officer role.

    \b
    Example:
      mnemesh agent report bob
    """
    print_lines(report_lines(answer))


@agent.command("move")
@click.argument("name")
@click.option(
    "--to",
    "to",
    required=True,
    metavar="NODE",
    help="Name or id of the new home (see `mnemesh members`); it must be in the agent's project.",
)
@output_option("Write the agent to FILE, readable only by you.")
@force_option
@with_node
def agent_move(node: Node, name: str, to: str, output: Path, force: bool) -> None:
    """Move an agent with its memories, history, knowledge graph and sessions to another node.

    From then on, this node rejects the agent's writes with `not_home`. FILE contains the agent's
    private key and memories: copy it securely to the other node, adopt it there, then delete it.
    Until the adoption, this node keeps everything and the command can be repeated. Afterwards it
    keeps only the copies that any member may hold.

    The agent's tokens and the files in its folder are not moved. Issue new tokens on the new node.

    \b
    Example:
      host1  mnemesh agent move ann --to host2 -o ann.move
      host2  mnemesh agent adopt ann.move
    """
    home = member_id(node, to, None if find_id(to) else _project_of(node, name))
    count = 0
    with (
        new_file(output, force=force) as file,
        node.stream(Api.move_agent, name, to=home) as lines,
    ):
        for line in lines:
            file.write(f"{line}\n".encode())
            count += "memory" in parse_json(line)
    written = f"{memory_count(count)} in {output}"
    click.echo(f"{written}; now run `mnemesh agent adopt` on {to}", err=True)


def _project_of(node: Node, name: str) -> str | None:
    """The project of an agent; None also once its move has begun, since the node then refuses."""
    response = node.send(Api.get_agent, name)
    return read_json(response)["project"] if response.is_success else None


@agent.command("adopt")
@click.argument("file", type=EXISTING_FILE)
@click.option(
    "--name", metavar="NAME", help="The agent's name on this node; required with a key file."
)
@click.option(
    "--project", metavar="NAME", help="The agent's project, if no member knows the agent."
)
@json_option
@with_node
def agent_adopt(
    node: Node, file: Path, name: str | None, project: str | None, as_json: bool
) -> None:
    """Make this node an agent's home, using a FILE from `mnemesh agent move`.

    If the agent's node was lost, pass its key as FILE. For that, keep copies of
    `keys/agents/ID.key` from each workspace (`mnemesh agent info` shows the id). The agent then
    gets back the memories that this node has copies of. Adopt it before revoking the lost node,
    because revoking deletes those copies.

    The command can be repeated after an interruption. The last node to adopt an agent is its home:
    if a lost node returns, it gives up the agent, and `agent move` on that node transfers the
    memories that only it has.

    \b
    Examples:
      mnemesh agent adopt ann.move
      mnemesh agent adopt backup/keys/agents/5f0c....key --name ann
    """
    with file.open("rb") as stream, open_text(stream) as opened:
        first = _read_agent(file, opened)
        first |= {key: value for key, value in (("name", name), ("project", project)) if value}
        if "name" not in first:
            raise Failure("--name is required because a key file contains no name")
        for batch in _batches(file, _memory_lines(file, opened) if "home" in first else ()):
            with_batch: dict[str, Any] = first | {"memories": batch}
            answer = node.call(Api.adopt_agent, **with_batch)
            if answer["refused"]:
                raise Failure(f"{file}: {answer['refused']} lines are not memories of this agent")
    answer = node.call_long(Api.adopt_agent, **first)["agent"]
    print_json(answer) if as_json else print_pairs(answer.items())


@agent.command("retire")
@calls_long(Api.retire_agent, agent_id=argument("name"))
def agent_retire(answer: Answer) -> None:
    """End an agent: keep the memories that it has shared, and permanently delete its others.

    The others include its users' private conversations. Colleagues still read and correct the
    shared memories, and `mnemesh erase agent` removes them. The agent's tokens are revoked.

    \b
    Example:
      mnemesh agent retire bob
    """
    print_pairs(answer.items())


@agent.command("remove")
@calls_long(Api.remove_agent, name=argument("name"))
def agent_remove(answer: Answer) -> None:
    """Remove an agent and archive its memories, so that no agent can read them.

    Copies on other nodes are deleted, and what the agent had corrected is valid again. `mnemesh
    agent retire` keeps its shared memories instead. `mnemesh agent purge` also deletes the memories
    on this node, and `mnemesh erase agent` issues a certificate as well.

    \b
    Example:
      mnemesh agent remove bob
    """
    _print_removed(answer)


@agent.command("purge")
@click.argument("name")
@click.option("--force", is_flag=True, help="Required: the memories cannot be recovered.")
@json_option
@with_node
def agent_purge(node: Node, name: str, force: bool, as_json: bool) -> None:
    """Remove an agent and permanently delete all its memories, here and on every peer.

    \b
    Example:
      mnemesh agent purge bob --force
    """
    if not force:
        raise Failure("--force is required: the memories cannot be recovered")
    answer = node.call_long(Api.remove_agent, name, purge=True)
    print_json(answer) if as_json else _print_removed(answer)


def _read_agent(file: Path, opened: IO[str]) -> dict[str, Any]:
    """Parse the header line of an `agent move` file, or the private key of a PEM key file.

    Raises Failure.
    """
    try:
        start = opened.readline(MAX_FIRST)
        if start.startswith("-----BEGIN"):
            key = load_pem_private_key((start + opened.read(MAX_FIRST)).encode(), password=None)
            value = (
                {"key": key.private_bytes_raw().hex()} if isinstance(key, Ed25519PrivateKey) else {}
            )
        else:
            value = parse_json(start)
        signature(Api.adopt_agent).bind_partial(**value)  # TypeError for an unknown field
        return {"key": value["key"], **value}
    except (ValueError, KeyError, TypeError, UnsupportedAlgorithm) as error:
        raise Failure(f"{file}: not a file from `mnemesh agent move` or an agent key") from error


def _memory_lines(file: Path, lines: Iterable[str]) -> Iterator[str]:
    """The lines between the header and the trailer, which holds their count.

    Raises Failure for a truncated file, since the old home node deletes the only copy of some
    memories once the agent is adopted.
    """
    count = 0
    last = ""
    with suppress(UnicodeError):  # UTF-16 that ends in the middle of a character
        for line in filter(str.strip, lines):
            if last:
                yield last
                count += 1
            last = line
    if last.split() != [f'{{"memories":{count}}}']:
        raise Failure(f"{file}: the file is truncated, so the agent was not adopted; copy it again")


def _batches(file: Path, lines: Iterable[str]) -> Iterator[list[Any]]:
    """Batches of up to 200 JSON lines and 1 MiB; a single line may be larger. Raises Failure."""
    batch: list[Any] = []
    size = 0
    for number, line in enumerate(lines, 2):  # line 1 is the header
        size += len(line.encode("utf-8", "replace"))
        if batch and (len(batch) == BATCH_LINES or size > BATCH_BYTES):
            yield batch
            batch = []
            size = len(line)
        try:
            batch.append(parse_json(line.encode().decode()))  # encoding rejects damaged text
        except ValueError as error:
            raise Failure(
                f"{file}:{number}: invalid JSON, so the agent was not adopted; copy it again"
            ) from error
    if batch:
        yield batch


def _print_removed(answer: Answer) -> None:
    counts = f"{answer['archived']} archived, {answer['forgotten']} forgotten"
    click.echo(safe(f"removed  {answer['removed']}  {answer['id']}  ({counts})"))


COMMANDS = (agent,)
