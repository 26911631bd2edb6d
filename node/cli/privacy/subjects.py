"""`mnemesh subject`: find the data held about a person, as a list to review or as a report.

All requests go to one node, which searches its own rows and forwards the search to each member.
"""

from __future__ import annotations

import json
from collections.abc import Generator, Iterator
from itertools import count, islice
from pathlib import Path
from typing import Any, Final

import click

from node.cli.command_group import EXISTING_FILE, CommandGroup, Failure, combined, json_option
from node.cli.filter_options import read_metadata
from node.cli.node_api import Api, Node, NodeBusy, with_node
from node.cli.output_file import force_option, new_file, output_option, output_options, resumed_file
from node.cli.privacy.holdings import subject_lines
from node.cli.privacy.other_nodes import exit_if_open, request_option, save_copy
from node.cli.privacy.subject_list import SubjectList, fields_of, list_at, read_list
from node.cli.progress import shown_progress
from node.cli.terminal import memory_count, one_line, print_json, print_lines, table
from node.text_files import decode

PAGE: Final = 1_000  # memories per request when writing a file
MAX_PAGES: Final = 200  # per member and run, since a malicious one could page forever
SHOWN: Final = 50  # memories printed without an output file

condition_options: Final = combined(
    click.argument("words", nargs=-1, metavar="[NAME]..."),
    click.option("--who", multiple=True, metavar="WHO", help="Memories said by this person."),
    click.option(
        "--near", multiple=True, metavar="TEXT", help="The 50 memories most similar to TEXT."
    ),
    click.option(
        "--entity", multiple=True, metavar="NAME", help="What the knowledge graph says about NAME."
    ),
    click.option(
        "--metadata",
        multiple=True,
        callback=read_metadata,
        metavar="KEY=VALUE",
        help="With all of this metadata, such as user=4711.",
    ),
)
"""The conditions of a search, named like the fields of the request."""


@click.group(cls=CommandGroup)
def subject() -> None:
    """Find what all nodes hold about a person, across all agents.

    Requires the admin or officer role, and finds only what the caller may erase. Another node
    responds if its `erasure.officer_nodes` includes this one; the rest are listed as not searched,
    and the exit status is then 2.

    \b
    Example:
      mnemesh subject search "Ann Example"
    """


@subject.command("search", common=("--who", "--near", "--output", "--json"))
@condition_options
@click.option(
    "--whole",
    is_flag=True,
    help="Include full texts instead of excerpts.",
)
@click.option(
    "--add",
    type=EXISTING_FILE,
    metavar="FILE",
    help="Search the nodes that did not respond when FILE was written, and add their results.",
)
@output_options
@json_option
@with_node
def subject_search(
    node: Node, add: Path | None, output: Path | None, force: bool, as_json: bool, **conditions: Any
) -> None:
    """List memories and logged queries that may be about a person, and why each matched.

    A memory is listed if it matches any condition or option. NAME matches if all its words are in
    the text, or if it appears verbatim in who, tags, metadata, source or an earlier version of the
    text. What a match has replaced is listed too. Agents' queries are included if
    `telemetry.recall_qa_enabled` logs them.

    With -o, all results are written to FILE, one JSON object per line. Review the file and delete
    the lines that are about someone else. Rerun the command to resume an interrupted search. FILE
    also records which nodes were searched; --add retries the others with the same conditions.

    \b
    Examples:
      mnemesh subject search "Ann Example" ann@example.org --who ann
      mnemesh subject search "Ann Example" --metadata user=4711 -o ann.jsonl
      mnemesh subject search --add ann.jsonl
    """
    if add is not None:
        if output is not None or any(conditions.values()):
            raise click.UsageError(
                "--add cannot be combined with other conditions or an output file"
            )
        listed = _add_to_list(node, add)
    elif output is not None:
        listed = _write_list(node, _given(conditions), output, force=force)
    else:
        listed = _show(node, _given(conditions), as_json)
    left_out = _left_out(listed)
    if not as_json or output or add:
        print_lines(left_out, err=True)
    exit_if_open(bool(left_out))


@subject.command("report")
@condition_options
@json_option
@with_node
def subject_report(node: Node, as_json: bool, **conditions: Any) -> None:
    """Report what each node holds about a person, for an access request.

    Shows counts, agents, dates, readers, copies on other nodes, legal holds and retention periods,
    but no memory text. Takes the same conditions as `mnemesh subject search`.

    \b
    Example:
      mnemesh subject report "Ann Example" --who ann
    """
    wanted = _given(conditions)
    listed = SubjectList()
    own = node.call_long(Api.report_subject, **wanted)
    reports = [own]
    for member in own.pop("not_searched"):
        try:
            body = wanted | {"node_id": member["node_id"]}
            reports.append(node.call_long(Api.report_subject, **body))
            listed.nodes[member["node_id"]] = _node_line(member, reports[-1])
        except NodeBusy as error:
            listed.nodes[member["node_id"]] = _node_line(member, error)
    if as_json:
        print_json({"nodes": reports, "not_searched": listed.not_searched})
    else:
        for report in reports:
            print_lines([*subject_lines(report), ""])
        print_lines(_left_out(listed) or ["All nodes were searched."])
    exit_if_open(bool(_left_out(listed)))


@subject.command("copy")
@click.argument("file", type=EXISTING_FILE)
@output_option("The ZIP file to write, which only you can read.")
@force_option
@request_option
@with_node
def subject_copy(node: Node, file: Path, output: Path, force: bool, **request: Any) -> None:
    """Write the matches in FILE as a copy for the person: a printable page, and JSON lines.

    FILE is the reviewed output of `mnemesh subject search --whole -o FILE`.

    \b
    Example:
      mnemesh subject copy ann.jsonl -o ann.zip
    """
    listed = list_at(node, file)
    (part,) = listed.parts(len(listed.found))
    words = [one for name in ("words", "who", "entity") for one in listed.conditions.get(name, ())]
    fields = fields_of(*part) | {"not_searched": [*listed.not_searched], "words": words} | request
    save_copy(node, Api.copy_matches, output, force=force, **fields)


def _given(conditions: dict[str, Any]) -> dict[str, Any]:
    found = {name: value for name, value in conditions.items() if value}
    if not found.keys() - {"whole"}:
        raise click.UsageError("specify a NAME, --who, --near, --entity or --metadata")
    return {
        name: list(value) if isinstance(value, tuple) else value for name, value in found.items()
    }


def _show(node: Node, wanted: dict[str, Any], as_json: bool) -> SubjectList:
    """Print the first 50 memories; returns the nodes that were searched."""
    listed = SubjectList()
    lines = _new_lines(node, wanted, listed, SHOWN)
    found = [*islice((each for each in lines if each["kind"] != "node"), SHOWN + 1)]
    rows = found[:SHOWN]
    has_more = len(found) > SHOWN
    if as_json:
        print_json({"memories": rows, "nodes": [*listed.nodes.values()], "more": has_more})
        return listed
    table(
        ("id", "agent", "project", "found by", "text"),
        [
            (
                each["id"],
                each["agent"],
                each["project"],
                "\n".join(each["matched"]),
                one_line(each["text"]),
            )
            for each in rows
        ],
    )
    if has_more:
        click.echo("more: use -o FILE to write all results", err=True)
    return listed


def _write_list(node: Node, wanted: dict[str, Any], output: Path, *, force: bool) -> SubjectList:
    """Write all memories to a new file, or resume an interrupted one."""
    listed = SubjectList()
    with (
        resumed_file(output, wanted, force=force, read=listed.read) as lines,
        shown_progress("found", done=len(listed.found)) as advance,
    ):
        if not lines.count:
            lines.add(_text({"kind": "search", "conditions": wanted}))
        for each in _new_lines(node, wanted, listed, PAGE):
            lines.add(_text(each))
            advance(each["kind"] != "node")
    click.echo(f"wrote  {output}: {memory_count(len(listed.found))}, one per line", err=True)
    return listed


def _add_to_list(node: Node, file: Path) -> SubjectList:
    """Add the results of nodes not searched before; the file is replaced atomically."""
    listed = read_list(file, needs_memories=False)
    if not listed.conditions:
        raise Failure(f"{file} does not record the search conditions; recreate it with -o")
    before = len(listed.found)
    with new_file(file, force=True) as written, shown_progress("found") as advance:
        written.write(decode(file.read_bytes()).rstrip().encode() + b"\n")
        for each in _new_lines(node, listed.conditions, listed, PAGE):
            written.write(f"{_text(each)}\n".encode())
            advance(each["kind"] != "node")
    added = memory_count(len(listed.found) - before)
    click.echo(f"added  {added} to {file}; review them", err=True)
    return listed


def _new_lines(
    node: Node, wanted: dict[str, Any], listed: SubjectList, limit: int
) -> Iterator[dict[str, Any]]:
    """Yield the lines that `listed` lacks and add them to it: memories, and one for each node."""
    if listed.nodes:  # the first entry is the queried node
        first_only: dict[str, Any] = wanted | {"limit": 1}
        page = node.call_long(Api.search_subject, **first_only)
        if listed.is_of_another(page["node_id"]):
            raise Failure("the list was created on another node; continue there")
        members = page["not_searched"]
    else:
        members = yield from _lines_of(node, wanted, listed, limit)
    for member in members:
        if not listed.nodes.get(member["node_id"], {}).get("searched"):
            yield from _lines_of(node, wanted, listed, limit, member)


def _lines_of(
    node: Node,
    wanted: dict[str, Any],
    listed: SubjectList,
    limit: int,
    member: dict[str, Any] | None = None,
) -> Generator[dict[str, Any], None, list[dict[str, Any]]]:
    """Yield the lines of the queried node or a member; returns members that may have more."""
    node_id = None if member is None else member["node_id"]
    members: list[dict[str, Any]] = []
    try:
        for page in _pages(node, wanted, node_id, listed.last.get(node_id), limit):
            for memory in page["memories"]:
                # Ids that another member reported are listed again, since its report may be false.
                if {None, node_id}.isdisjoint(listed.found.get(memory["id"], ())):
                    listed.read(_text(memory).encode())
                    yield memory
            members = page["not_searched"]
            line = _node_line(member or {"node_id": page["node_id"], "address": None}, page)
    except NodeBusy as error:
        if member is None:
            raise
        line = _node_line(member, error)
    listed.read(_text(line).encode())
    yield line
    return members


def _pages(
    node: Node, wanted: dict[str, Any], member: str | None, cursor: str | None, limit: int
) -> Iterator[dict[str, Any]]:
    for _ in count() if member is None else range(MAX_PAGES):
        place: dict[str, Any] = {"node_id": member, "cursor": cursor, "limit": limit}
        page = node.call_long(Api.search_subject, **wanted | place)
        yield page
        cursor = page.get("nextCursor")
        if cursor is None:
            return
    raise NodeBusy(f"it has more than {MAX_PAGES} pages; review them, then use --add to fetch more")


def _node_line(place: dict[str, Any], answer: dict[str, Any] | Failure) -> dict[str, Any]:
    """The status line of a node: whether it was searched, or why not."""
    line = {"kind": "node", "node_id": place["node_id"], "address": place["address"]}
    if place.get("name"):
        line["name"] = place["name"]
    if isinstance(answer, Failure):
        return line | {"searched": False, "why": answer.message}
    return line | {"searched": True, "other_projects": answer["other_projects"]}


def _left_out(listed: SubjectList) -> list[str]:
    """One line for each node that was not searched, or only in part."""
    found = []
    for node_id, each in listed.nodes.items():
        name = f"node {node_id}" + (f" at {each['address']}" if each.get("address") else "")
        if each.get("name"):
            name += f" ({each['name']})"
        if not each["searched"]:
            found.append(f"not searched: {name}: {each['why']}")
        elif each.get("other_projects"):
            left = f"{each['other_projects']} projects that this node is not a member of"
            found.append(f"partly searched: {name} has {left}")
    return found


def _text(entry: dict[str, Any]) -> str:
    return json.dumps(entry, ensure_ascii=False)


COMMANDS = (subject,)
