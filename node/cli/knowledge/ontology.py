"""`mnemesh ontology`: change the knowledge graph, and decide on proposed changes."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, cast

import click

from node.cli.calls import AGENT, Answer, argument, calls, option, value_of
from node.cli.command_group import ERROR, CommandGroup, Failure, agent_option, combined, json_option
from node.cli.command_help import Command
from node.cli.knowledge.changes import (
    CHANGE_COMMANDS,
    change_options,
    make_command,
    print_change,
)
from node.cli.knowledge.claims import CLAIM_COMMANDS
from node.cli.node_api import Api, Method, Node, with_node
from node.cli.terminal import age, one_line, print_json, print_pairs, safe, table
from node.cli.user_options import all_users_option
from node.importing.origins import Origin, label
from node.text_files import TextError, json_objects

if TYPE_CHECKING:
    from mnemesh.types import ChangeItem

AT_ONCE: Final = 500
"""Operations per request; each request is atomic."""
PAGE: Final = 200  # proposals per request
_PLACE: Final = re.compile(r"^operation (\d+): |^operations\[(\d+)\]\.?")
"""Matches the failed operation in an error message: a 1-based number or a 0-based index."""


@click.group(cls=CommandGroup)
def ontology() -> None:
    """Edit the knowledge graph. Each change is logged with its author and reason.

    `--dry-run` validates a change, and `--propose` saves it until someone applies or rejects it.

    \b
    Example:
      mnemesh ontology entity create Mnemesh --type project
      mnemesh ontology claim set Mnemesh runtime db Postgres --reason "decided on Monday"
      mnemesh ontology claim set Mnemesh runtime db SQLite --propose
      mnemesh ontology proposals list --status pending
    """


def _groups() -> Iterator[click.Group]:
    """Yield a click group per kind of graph object: entity, aspect (topic), claim (fact), etc."""
    for name, (summary, rows) in CHANGE_COMMANDS.items():
        example = f"mnemesh ontology {name} {rows[0].name} {rows[0].example}"
        group = CommandGroup(name, help=f"{summary}\n\n\b\nExample:\n  {example}")
        for row in rows:
            group.add_command(make_command(name, row))
        yield group


for each in _groups():
    ontology.add_command(each)
for each_command in CLAIM_COMMANDS:
    ontology.commands["claim"].add_command(each_command)  # type: ignore[attr-defined]


@click.command("list", cls=Command)
@calls(
    Api.list_assertions,
    entity=argument("entity", required=False),
    speaker=option("--speaker", help="Only assertions by this speaker."),
    agent_id=AGENT,
)
def assertions(answer: Answer) -> None:
    """List assertions about one entity or all of them.

    \b
    Example:
      mnemesh ontology assertion list Mnemesh --speaker Ann
    """
    table(
        ("age", "entity", "speaker", "how", "id", "what"),
        [
            (
                age(one["assertedAt"]),
                one["entityName"],
                one["speaker"],
                one["predicate"],
                one["id"],
                one["content"],
            )
            for one in answer["items"]
        ],
    )


ontology.commands["assertion"].add_command(assertions)  # type: ignore[attr-defined]


@ontology.group("stream", cls=CommandGroup)
def stream() -> None:
    """Apply many operations from a file.

    \b
    Example:
      mnemesh ontology stream apply graph.jsonl
    """


@stream.command("apply")
@click.argument("source", metavar="FILE")
@change_options
@agent_option
@json_option
@with_node
def stream_apply(
    node: Node,
    source: str,
    dry_run: bool,
    propose: bool,
    agent: str | None,
    as_json: bool,
) -> None:
    """Apply the operations in FILE (- for standard input), one JSON object per line.

    Operations are applied atomically in blocks of 500 lines. An error reports its line and how many
    operations were applied; earlier blocks stay applied.

    --dry-run validates each block on its own, without the changes from earlier blocks.

    \b
    Example:
      mnemesh ontology stream apply graph.jsonl --dry-run
    Each line looks like this:
      {"operation": "create_entity", "payload": {"name": "Mnemesh", "entity_type": "project"}}
    """
    lines = _read_lines(source)
    made: dict[str, Any] = {"items": [], "count": 0, "errors": []}
    for start in range(0, len(lines), AT_ONCE):
        part = lines[start : start + AT_ONCE]
        try:
            answer = node.call(
                Api.change_ontology_batch,
                operations=[cast("ChangeItem", one) for _, one in part],
                agent_id=agent,
                dry_run=dry_run or None,
                propose=propose or None,
            )
        except Failure as error:
            place = _PLACE.match(error.message)
            if place is None:
                raise
            number = part[int(place[1]) - 1 if place[1] else int(place[2])][0]
            rest = error.message[place.end() :]
            raise Failure(
                f"line {number}: {rest} ({made['count']} operations were applied)"
            ) from None
        made["items"] += answer["items"]
        made["count"] += answer["count"]
        for refused in answer.get("errors", ()):
            made["errors"].append(refused | {"line": part[refused["index"]][0]})
    if as_json:
        print_json(made)
    else:
        click.echo(f"{_done(dry_run, propose)}  {made['count']} operations")
        for refused in made["errors"]:
            click.echo(f"line {refused['line']}: {refused['error']}", err=True)
    if made["errors"]:
        raise SystemExit(1)


def _done(dry_run: bool, propose: bool) -> str:
    if dry_run:
        return "possible"
    return "proposed" if propose else "applied"


def _read_lines(source: str) -> list[tuple[int, dict[str, Any]]]:
    """The operations of a file with their line numbers. Raises Failure."""
    try:
        with click.open_file(source, "rb") as stream:
            found = [*json_objects(stream)]
    except OSError as error:
        raise Failure(f"{source}: {error.strerror}") from error
    except TextError as error:
        raise Failure(f"{source}: {error}; nothing was applied") from error
    if not found:
        raise Failure(f"{source}: no operations")
    return found


@ontology.group("proposals", cls=CommandGroup)
def proposals() -> None:
    """Browse the change log and review pending proposals.

    \b
    Example:
      mnemesh ontology proposals list --status pending
    """


@proposals.command("list")
@calls(
    Api.list_proposals,
    status=option(
        "--status",
        type=click.Choice(["pending", "applied", "rejected", "failed"]),
        help="Only operations with this status.",
    ),
    operation=option("--operation", metavar="NAME", help="Only this kind of operation."),
    limit=option("-l", "--limit", type=click.INT, help="Operations per page, 1 to 200 [50]."),
    offset=option("--offset", type=click.INT, help="Number of operations to skip."),
    agent_id=value_of("agent", combined(agent_option, all_users_option)),
)
def proposals_list(answer: Answer) -> None:
    """List operations, most recently changed first.

    Each has its author and its source, and a pending one has the current value of what it changes.
    To decide on one of a user's graph, pass that user's id with --user.

    \b
    Examples:
      mnemesh ontology proposals list --status pending
      mnemesh ontology proposals list --status pending --all-users
    """
    items = answer["items"]
    rows = [*map(_proposal_cells, items)]
    heads = [head for head in rows[0] if any(row[head] for row in rows)] if rows else []
    table(heads, [[row[head] or "-" for head in heads] for row in rows])
    first = answer["offset"] + 1
    last = answer["offset"] + len(items)
    total = answer["total"]
    if items:
        more = f"; more with --offset {last}" if last < total else ""
        click.echo(f"{first:,} to {last:,} of {total:,}{more}", err=True)
    elif total:
        click.echo(f"the list ends after {total:,}", err=True)
    if of_users := answer.get("ofUsers"):
        click.echo(f"{of_users:,} more in users' graphs: add --all-users", err=True)
    elif not total:
        click.echo("other agents or users may have proposals: `mnemesh pipeline status`", err=True)


def _proposal_cells(one: Mapping[str, Any]) -> dict[str, str | None]:
    names = one.get("names", {})

    def told(value: object) -> str:
        if isinstance(value, list):
            return ", ".join(map(told, value))
        return names.get(value, value) if isinstance(value, str) else json.dumps(value)

    given = {name: value for name, value in one["payload"].items() if value is not None}
    quotes = [each["quote"] for each in one["evidence"] if "quote" in each]
    if not quotes and "source" in one:
        quotes = [one["source"]["excerpt"]]
    source = [one["sourcePath"] or one["sourceId"], *(f'"{one_line(each)}"' for each in quotes)]
    return {
        "id": one["id"],
        "age": age(one["updatedAt"]),
        "status": one["status"],
        "by": one["createdBy"],
        "operation": one["operation"],
        "user": one.get("userId"),
        "change": "; ".join(f"{name}: {told(value)}" for name, value in given.items()),
        "current": "; ".join(one.get("current", ())),
        "source": " ".join(filter(None, source)),
        "why": one["rationale"],
    }


@proposals.command("show")
@calls(Api.get_proposal, proposal=argument("proposal", metavar="ID"), agent_id=AGENT)
def proposals_show(found: Answer) -> None:
    """Show an operation with its payload, evidence and result.

    \b
    Example:
      mnemesh ontology proposals show 5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876
    """
    print_pairs(
        (name, json.dumps(value, ensure_ascii=False) if isinstance(value, dict) else value)
        for name, value in found.items()
        if value not in (None, "", [])
    )


@proposals.command("apply")
@click.argument("proposals", metavar="ID ...", nargs=-1)
@click.option("--all", "is_all", is_flag=True, help="Apply all pending proposals, oldest first.")
@agent_option
@json_option
@with_node
def proposals_apply(
    node: Node, proposals: tuple[str, ...], is_all: bool, agent: str | None, as_json: bool
) -> None:
    """Apply proposals independently: if one is refused, the others still go ahead.

    \b
    Example:
      mnemesh ontology proposals apply 5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876
      mnemesh ontology proposals apply --all
    """
    if bool(proposals) == is_all:
        raise click.UsageError("specify proposal ids or --all")
    if is_all:
        proposals = tuple(reversed(dict.fromkeys(_pending_ids(node, agent))))
    is_refused = False
    for each in proposals:
        try:
            made = node.call(Api.approve_proposal, each, agent_id=agent)
        except Failure as error:
            if len(proposals) == 1 or error.code != ERROR:
                raise
            click.echo(safe(f"{each}: {error.message}"), err=True)
            is_refused = True
        else:
            print_json(made) if as_json else print_change(made)
    if is_refused:
        raise SystemExit(1)


def _pending_ids(node: Node, agent: str | None) -> Iterator[str]:
    """Ids of all pending proposals, newest first.

    An id is repeated if a new proposal shifts the pages meanwhile.
    """
    offset = 0
    while True:
        page = node.call(
            Api.list_proposals, status="pending", limit=PAGE, offset=offset, agent_id=agent
        )
        yield from (one["id"] for one in page["items"])
        if len(page["items"]) < PAGE or page["offset"] < offset:  # the node limits the offset
            return
        offset += PAGE


@proposals.command("reject")
@calls(
    Api.refuse_proposal,
    proposal=argument("proposal", metavar="ID"),
    reason=option("--reason", metavar="TEXT", help="The reason, recorded in the log."),
    agent_id=AGENT,
)
def proposals_reject(made: Answer) -> None:
    """Reject a proposed operation.

    \b
    Example:
      mnemesh ontology proposals reject 5f1c0a9b-e2d3-4876-9f1c-0a9be2d34876 --reason "incorrect"
    """
    print_change(made)


@ontology.command("extract")
@click.argument("source")
@click.option("--propose", is_flag=True, help="Save the results as proposals.")
@click.option("--model", "use_model", is_flag=True, help="Ask the configured language model.")
@click.option("--lines", is_flag=True, help="Print operations for `ontology stream apply`.")
@click.option("-l", "--limit", type=int, help="Maximum number of operations, 1 to 500 [100].")
@agent_option
@json_option
@with_node
def extract(
    node: Node,
    source: str,
    propose: bool,
    use_model: bool,
    lines: bool,
    limit: int | None,
    agent: str | None,
    as_json: bool,
) -> None:
    """Extract names, claims and links from an imported file or other memories.

    Without --model, rules for English find names and plain relations such as "Mira works at Acme".
    SOURCE is `session:KEY`, a file, a memory id, or a source id that memories were stored with,
    optionally prefixed with `artifact:` or `source:`.

    \b
    Examples:
      mnemesh ontology extract notes/harbour.md --propose
      mnemesh ontology extract notes/harbour.md --lines | mnemesh ontology stream apply -
    """
    if propose and lines:
        raise click.UsageError("--propose and --lines cannot be combined")
    if use_model and lines:  # a line has one source, and a model's fact can have several
        raise click.UsageError("--model and --lines cannot be combined")
    for path in (source, source.removeprefix("artifact:"), source.removeprefix("source:")):
        if Path(path).is_file():
            source = _sequence_of(node, Path(path), agent)
            break
    body = {"source": source, "propose": propose or None, "limit": limit, "agent_id": agent}
    answer = _ask(node, Api.extract_facts, body, use_model)
    if as_json:
        print_json(answer)
        return
    if lines:
        for one in answer["items"]:
            click.echo(json.dumps(_line(one), ensure_ascii=False))
        return
    table(("operation", "text"), [(one["operation"], one["quote"]) for one in answer["items"]])
    click.echo(f"{_done(not propose, propose)}  {len(answer['items'])} operations")
    if answer["items"] and not propose:
        click.echo("Nothing was saved; add --propose to save these as proposals.", err=True)
    if use_model and (kept := answer["textCount"] - answer["modelTextCount"]):
        click.echo(f"{kept} texts may not be sent to the model; the rules read them", err=True)


def _ask(node: Node, method: Method[...], body: Mapping[str, Any], use_model: bool) -> Any:
    if not use_model:
        return node.call(method, **body)
    return node.call_long(method, **body, use_model=True)


def _line(found: Mapping[str, Any]) -> dict[str, Any]:
    """Convert an extracted fact to a line for `ontology stream apply`, with its source."""
    kept = {name: found[name] for name in ("operation", "payload", "confidence", "risk")}
    source = {"source_kind": "memory", "source_id": found["memoryId"]}
    return kept | source | {"evidence": [{"quote": found["quote"]}]}


@ontology.command("consolidate")
@click.option("--propose", is_flag=True, help="Save the suggestions as proposals.")
@click.option("--model", "use_model", is_flag=True, help="Ask the configured language model.")
@click.option(
    "-l", "--limit", type=int, help="Number of recent proposals to compare, 1 to 200 [50]."
)
@agent_option
@json_option
@with_node
def consolidate(
    node: Node, propose: bool, use_model: bool, limit: int | None, agent: str | None, as_json: bool
) -> None:
    """List merge candidates, and pending proposals that conflict over a claim's value.

    \b
    Example:
      mnemesh ontology consolidate
    """
    body = {"propose": propose or None, "limit": limit, "agent_id": agent}
    answer = _ask(node, Api.consolidate, body, use_model)
    if as_json:
        print_json(answer)
        return
    found = [(one["operation"].partition("_")[0], one["rationale"]) for one in answer["items"]]
    for one in answer["conflicts"]:
        # The path of a claim; a group is a heading for some claims of an aspect.
        place = " ".join(one[name] for name in ("entity", "aspect", "groupKey", "claimKey"))
        found.append(
            ("conflict", f"{place}: " + ", ".join(each["value"] for each in one["values"]))
        )
    table(("what", "about"), found)


@ontology.command("contradictions")
@calls(
    Api.list_contradictions,
    status=option(
        "--status",
        type=click.Choice(["active", "resolved", "all"]),
        help="Filter by status [active].",
    ),
    agent_id=AGENT,
)
def contradictions(answer: Answer) -> None:
    """List contradictory values of the same claim.

    \b
    Example:
      mnemesh ontology contradictions
    """
    table(
        ("since", "why", "one", "other"),
        [
            (age(one["detectedAt"]), one["reason"], one["leftContent"], one["rightContent"])
            for one in answer["items"]
        ],
    )


def _sequence_of(node: Node, file: Path, agent: str | None) -> str:
    """The sequence of an imported file, which releases have named in three ways."""
    origin = Origin.of(file)
    for name in (origin.sequence(), origin.earlier.sequence(), label(origin.path)):
        found = node.call(Api.list, agent_id=agent, sequence=name, limit=1)["memories"]
        if found and found[0]["sequence"] == name:  # a list also takes the name of another file
            return name
    return origin.sequence()


COMMANDS = (ontology,)
