"""`mnemesh status`, `doctor`, `node` and `ui`: the node and its view of the mesh."""

from __future__ import annotations

from dataclasses import asdict
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import click

from mnemesh.versions import upgrade_notice
from node.cli.calls import Answer, calls
from node.cli.command_group import (
    CommandGroup,
    Failure,
    NumberRange,
    find_workspace,
    json_option,
    node_options,
    path_option,
)
from node.cli.command_help import Command
from node.cli.members import summary, unneeded_yes
from node.cli.node_api import WARNED, Api, Node, NotAdmitted, await_ready, open_node, with_node
from node.cli.output_file import output_options, write_document
from node.cli.terminal import age, duration, print_json, print_pairs, safe
from node.embed.catalog import label_of
from node.process.workspace import Workspace

PROBLEMS: Final = 3  # exit code
WAIT_S: Final = 60
OTHER_VERSION: Final = "other_version"
MAX_MEMBERS: Final = 20  # listed by `status`


@click.command(cls=Command)
@click.option(
    "--wait",
    type=NumberRange(min=0),
    is_flag=False,
    flag_value=WAIT_S,
    metavar="[SECONDS]",
    help=f"Wait until the node is ready ({WAIT_S} seconds if no number is given).",
)
@json_option
@node_options
def status(
    wait: float | None, as_json: bool, path: str | None, url: str | None, token: str | None
) -> None:
    """Show the node's problems, how to fix them, and its current state.

    Each problem is listed with a stable code, its start time, its cause and a suggested fix.
    Warnings name risks, and do not change the exit code.

    \b
    Example:
      mnemesh status --wait 30

    \b
    Exit codes:
      0  no problems
      1  error (see standard error)
      2  the node is unreachable, or not ready within --wait
      3  the node has problems
    """
    click.get_current_context().meta[WARNED] = True
    node = open_node(path, url, token) if wait is None else await_ready(path, url, token, wait)
    answer = _status_of(node)
    problems = answer["problems"]
    if as_json:
        print_json(answer)
    elif _is_of_other_version(answer):
        _print_problems(problems, {})  # the state has other fields in another version
    else:
        _print_status(node, answer)
    if problems:
        click.get_current_context().exit(PROBLEMS)


def _status_of(node: Node) -> dict[str, Any]:
    """The node's status, with one more problem if it runs another version than this command."""
    answer: dict[str, Any] = node.call(Api.status)
    if notice := node.restart_notice or upgrade_notice(answer.get("version")):
        text, _, todo = notice.partition(": ")
        answer["problems"].insert(0, _own_problem(OTHER_VERSION, text, todo))
    return answer


def _is_of_other_version(answer: dict[str, Any]) -> bool:
    return any(each["code"] == OTHER_VERSION for each in answer["problems"])


def _print_status(node: Node, answer: dict[str, Any]) -> None:
    """Print the problems, the warnings and the state of a node."""
    problems = answer["problems"]
    has_peers = answer["mesh"]["members"] and answer["role"] != "standby"
    is_halted = not answer["ready"] and any(one["code"] == "went_back" for one in problems)
    members = node.call(Api.members)["members"] if has_peers and not is_halted else []
    names = {one["node_id"]: one["name"] for one in members}
    _print_problems(problems, names)
    for one in answer["warnings"]:
        click.echo(safe(f"warning: {_subject(one, names)}{one['text']}"))
        click.echo(safe(f"  fix: {one['todo']}\n"))
    _print_state(answer, members)


def _print_problems(problems: list[dict[str, Any]], names: dict[str, str | None]) -> None:
    if not problems:
        click.echo("healthy, no problems\n")
        return
    for one in problems:
        since = f", since {_time(one['since'])}" if one["since"] else ""
        click.echo(safe(f"{one['code']}{since}"))
        click.echo(safe(f"  {_subject(one, names)}{one['text']}"))
        click.echo(safe(f"  fix: {one['todo']}\n"))


def _subject(problem: dict[str, Any], names: dict[str, str | None]) -> str:
    """What a problem is about, as the beginning of its text: `project team: `."""
    peer = problem["peer"]
    if names.get(peer):
        peer = f"{names[peer]} ({peer})"
    about = {"node": peer, "project": problem["project"], "erasure": problem["erasure"]}
    return "".join(f"{kind} {name}: " for kind, name in about.items() if name)


def _erased_bytes(left: dict[str, Any] | None) -> list[tuple[str, str]]:
    if left is None:
        return []
    count = "1 erasure" if left["erasures"] == 1 else f"{left['erasures']:,} erasures"
    due = ""
    if left["due"]:
        due = f"; the rewrite is due by {datetime.fromisoformat(left['due']):%Y-%m-%d %H:%M} UTC"
    reason = f"; {left['waits_for']}" if left["waits_for"] else ""
    return [("Erased bytes", f"still in the database files for {count}{due}{reason}")]


def _print_state(answer: dict[str, Any], members: list[dict[str, Any]]) -> None:
    from rich.filesize import decimal as size

    mesh = answer["mesh"]
    hot = answer["hot"]
    disk = answer["disk"]
    memories = f"{answer['resident']:,} resident in RAM (limit {answer['ceiling']:,})"
    if answer["cold"]:
        memories += "; older ones are only in the database"
    snapshot = "none since startup"
    if hot["snapshot_at"]:
        snapshot = f"{_time(hot['snapshot_at'])}, {size(hot['snapshot_bytes'] or 0)}"
    peers = "none"
    if mesh["members"]:
        peers = f"{mesh['alive']} of {mesh['members']} alive, {mesh['linked']} connected"
    only_here = mesh["only_here"]
    print_pairs(
        [
            ("Node", answer["node_id"]),
            ("Name", answer["name"]),
            ("Version", answer["version"]),
            ("Role", answer["role"]),
            ("Ready", answer["ready"]),
            ("Started", _time(answer["startedAt"])),
            ("Embedding model", answer["model"]),
            *_switch_pairs(answer.get("model_switch")),
            ("Agents", answer["agents"] or "none"),
            ("Projects", answer["projects"] or "none"),
            ("Memories", memories),
            ("Index loaded", _loaded_text(hot)),
            ("Vector search", _search_text(hot)),
            ("Last snapshot", snapshot),
            ("Disk", f"{size(disk['free_bytes'])} free of {size(disk['total_bytes'])}"),
            *_erased_bytes(answer.get("erased_bytes")),
            ("Mesh", answer["mesh_id"]),
            ("Gossip address", mesh["listening"] or "none (outgoing connections only)"),
            ("Peers", peers),
            *(("", summary(one, members, answer["model"])) for one in members[:MAX_MEMBERS]),
            *([("In step", mesh["in_step"])] if mesh["members"] else []),
            ("Quarantined", mesh["quarantined"]),
            ("Interests", _interests_text(mesh, len(answer["projects"]))),
            ("Waiting to be sent", f"{mesh['backlog']:,}"),
            ("Not on another node", "not counted yet" if only_here is None else f"{only_here:,}"),
            ("Unconfirmed copies", f"{mesh['unanswered_copies']:,}"),
            ("Relay cache", size(mesh["relay_cache_bytes"])),
        ]
    )


def _loaded_text(hot: dict[str, Any]) -> str:
    """Where the index in RAM was loaded from, and what went wrong with that."""
    sources = {"snapshot": "from the snapshot", None: "not yet"}
    text = sources.get(hot["started_from"], "from the database")
    if hot["snapshot_refused"]:
        text += f"; snapshot rejected: {hot['snapshot_refused']}"
    if hot["degraded"]:
        text += f"; incomplete: {hot['degraded']}"
    return text


def _search_text(hot: dict[str, Any]) -> str:
    """Which index serves vector searches, why, and how well."""
    text: str = hot["index"]
    if hot["index_reason"]:
        text += f", because {hot['index_reason']}"
    if hot["measured_recall"] is not None:
        text += f"; the {hot['index']} finds {hot['measured_recall']:.0%} of the ten nearest"
        text += " to hard queries"
    if hot["graph_searches"]:
        text += f"; searches through the graph: {hot['graph_searches']:,}"
    return text


def _interests_text(mesh: dict[str, Any], project_count: int) -> str:
    """Which of the other nodes' memories the node asks for."""
    published = "none published"
    if mesh["tau_ppm"] is not None:
        threshold = mesh["tau_ppm"] / 1e6
        published = f"{mesh['profile_entries']} published, similarity threshold {threshold:.2f}"
    if not mesh["keeps_all"]:
        return published
    everything = f"every shared memory of {', '.join(mesh['keeps_all'])}"
    if len(mesh["keeps_all"]) < project_count:
        return f"{everything}; elsewhere {published}"
    return everything


def _switch_pairs(switch: dict[str, Any] | None) -> list[tuple[str, str]]:
    if switch is None:
        return []
    text = f"{label_of(switch['model'])}: {switch['done']:,} of {switch['total']:,} embedded"
    if switch["error"]:
        text += f"; stalled: {switch['error']}"
    elif switch["seconds_left"]:
        text += f", about {duration(switch['seconds_left'])} left"
    return [("Switching to", text)]


def _time(text: str) -> str:
    """An ISO 8601 time as `2026-08-01 12:00:00 UTC (5 minutes ago)`."""
    return f"{datetime.fromisoformat(text).astimezone(UTC):%Y-%m-%d %H:%M:%S} UTC ({age(text)} ago)"


@click.command(cls=Command)
@path_option
@click.option("--json", "as_json", is_flag=True, help="Print the results as JSON.")
def doctor(path: str | None, as_json: bool) -> None:
    """Check a workspace and its node, whether or not the node is running.

    Checks directory ownership and permissions, agent.yaml, the process, ports, disk, snapshot,
    embedding model, database, clock, peers, and the hooks of coding assistants. Each check reports
    ok, warning or fault, with a suggested fix. If the node is stopped, its embedded database is
    started for the checks.

    \b
    Example:
      mnemesh doctor --path /srv/mnemesh

    \b
    Exit codes:
      0  no faults (there may be warnings)
      1  the checks could not run (see standard error)
      3  at least one fault
    """
    import trio

    from node.admin.doctor.checkup import examine
    from node.cli.hook_checks import check_hooks

    click.get_current_context().meta[WARNED] = True
    workspace = find_workspace(path)
    results = trio.run(examine, workspace, partial(_reported_problems, path, workspace))
    results += check_hooks(workspace)
    if as_json:
        print_json({"checks": [asdict(each) for each in results]})
    else:
        for each in results:
            click.echo(safe(f"{each.verdict:<8} {each.check:<14} {each.text}"))
            if each.todo:
                click.echo(safe(f"         fix: {each.todo}"))
    if any(each.verdict == "fault" for each in results):
        click.get_current_context().exit(PROBLEMS)


def _reported_problems(path: str | None, workspace: Workspace) -> list[dict[str, Any]]:
    """The problems that the running node reports; a `not_ready` one if it does not answer."""
    try:
        answer = _status_of(open_node(path, None, None))
    except NotAdmitted as error:
        text = f"the node answers, but does not list its problems: {error.format_message()}"
        todo = "set MNEMESH_TOKEN to a token made with `--role operator --all`"
        return [_own_problem("status", text, todo)]
    except Failure as error:
        text = f"the node is not responding: {error.format_message()}"
        return [_own_problem("not_ready", text, f"see the newest file in {workspace.logs}")]
    warnings = [] if _is_of_other_version(answer) else answer["warnings"]
    return [*answer["problems"], *warnings]


def _own_problem(code: str, text: str, todo: str) -> dict[str, Any]:
    """A problem that the command has found, in the form of those that a node reports."""
    about = dict.fromkeys(("since", "peer", "project", "erasure"))
    return {"code": code, "text": text, "todo": todo, **about}


@click.group("node", cls=CommandGroup)
def node_group() -> None:
    """Show this node's id, certificate and addresses, and rotate its key.

    \b
    Example:
      mnemesh node show
    """


@node_group.command("certificate")
@output_options
@path_option
def node_certificate(path: str | None, output: Path | None, force: bool) -> None:
    """Print this node's PEM certificate, which another node needs to admit it to a project.

    \b
    Example:
      mnemesh node certificate -o node2.pem
    """
    file = find_workspace(path).keys / "node.crt"
    try:
        text = file.read_text(encoding="ascii")
    except OSError as error:
        raise Failure(f"no certificate at {file}; run `mnemesh init` first") from error
    write_document(text.rstrip("\n"), output, force=force)


@node_group.command("show")
@calls(Api.node_identity)
def node_show(answer: Answer) -> None:
    """Show the running node's id, mesh and addresses.

    \b
    Example:
      mnemesh node show
    """
    print_pairs((name, value) for name, value in answer.items() if name != "certificate_pem")


@node_group.command("rotate-key")
@unneeded_yes
@json_option
@with_node
def node_rotate_key(node: Node, as_json: bool) -> None:
    """Replace the keys that authenticate this node and sign its erasure documents.

    The node keeps its id, agents and memories, and earlier evidence still verifies. Members refuse
    the old key once they have heard of the new one, so take a new backup afterwards. The keys of
    agents and of the ledger stay the same.

    \b
    Example:
      mnemesh node rotate-key
    """
    answer = node.call(Api.rotate_node_key)
    if as_json:
        print_json(answer)
        return
    click.echo(f"rotated  {answer['key']}")
    click.echo("next: mnemesh backup, since members reject a node restored from an earlier one")


@click.command(cls=Command)
@with_node
def ui(node: Node) -> None:
    """Print the URL of the node's web page.

    The part after `#` is the access key. The browser keeps it in that tab and sends it only to the
    node. A workspace key is valid until the node stops; a --token is valid until it expires.

    \b
    Examples:
      mnemesh ui
      mnemesh ui --url https://node-2:3850 --token "$(cat reader.token)"
    """
    key = f"#key={quote(node.token, safe='')}" if node.token else ""
    click.echo(f"{node.url}/ui/{key}")


COMMANDS = (status, doctor, node_group, ui)
