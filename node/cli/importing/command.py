"""`mnemesh import`: read memories from files."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from itertools import groupby
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import click

from node.cli.command_group import Failure, agent_option, find_workspace, node_options
from node.cli.command_help import Command
from node.cli.importing.check import check_import
from node.cli.importing.checkpoints import ProgressFile
from node.cli.importing.run import SHOWN, Confirmed, ImportRun, Summary
from node.cli.importing.sync import Sync, delete
from node.cli.node_api import Api, Node, given_url, open_node, unless_refused
from node.cli.terminal import print_json, safe
from node.cli.user_options import user_fields
from node.importing.origins import Origin
from node.importing.parsers.formats import BY_SUFFIX, FORMATS
from node.importing.parsers.piece import is_routine
from node.importing.parsers.times import ORDER_NAMES
from node.importing.sources import Entry, Findings, ReadOptions, read_items
from node.text_files import open_text

PIPE: Final = Path("-")
"""The SOURCE argument for standard input."""
_STARTS: Final = {r"\{|\[\s*\{": "jsonl", r"<!doctype html|<html": "html", r"%pdf-": "pdf"}
_DECISIONS: Final = {
    "hidden": "not shared: it resembles a memory that was made private or archived",
    "withheld": "left out: it resembles a restricted or forgotten memory; see --restore",
}
"""The note that the report shows for the places in each of these fields of `Summary`."""


def _keep_input(pipe: Path) -> Path:
    """Copy standard input or another pipe to a temporary file, since it may be read twice."""
    folder = click.get_current_context().with_resource(TemporaryDirectory(prefix="mnemesh-"))
    file = Path(folder) / ("standard input" if pipe == PIPE else pipe.name)
    with click.open_file(str(pipe), "rb") as stream, file.open("wb") as copy:
        shutil.copyfileobj(stream, copy)
    return file


def _format_of(piped: Path) -> str | None:
    """The format of piped input by its first characters; None if its suffix names one."""
    if piped.suffix.lower() in BY_SUFFIX:
        return None
    with piped.open("rb") as stream, suppress(UnicodeError):
        start = open_text(stream).read(1_024).lstrip().lower()
        for pattern, name in _STARTS.items():
            if re.match(pattern, start):
                return name
    return None


def _encoding(context: click.Context, option: click.Parameter, name: str | None) -> str | None:
    try:
        b"  ".decode(name or "utf-8", "ignore")
    except (LookupError, UnicodeError):
        text = f"unknown encoding {name!r}; examples are windows-1252, iso-8859-15 and utf-16-le"
        raise click.BadParameter(text, context, option) from None
    return name


@click.command(
    "import", cls=Command, common=("--user", "--agent", "--tag", "--dry-run", "--sync", "--json")
)
@click.argument(
    "sources",
    nargs=-1,
    required=True,
    metavar="SOURCE...",
    type=click.Path(allow_dash=True, path_type=Path),
)
@agent_option
@click.option("--project", metavar="NAME", help="Fail unless the agent is in this project.")
@click.option(
    "--as",
    "adopter",
    metavar="AGENT",
    help="Store everything for AGENT, including memories exported from other agents.",
)
@click.option(
    "--from-user", metavar="ID", help="Give this user's exported memories to the one of --user."
)
@click.option("--type", "kind", metavar="TYPE", help="Type for items that have none.")
@click.option(
    "--tag",
    "tags",
    multiple=True,
    metavar="TAG",
    help="Add a tag to every memory; can be repeated.",
)
@click.option(
    "--format",
    "format_",
    type=click.Choice(list(FORMATS)),
    help="Read all files in this format, whatever their suffix.",
)
@click.option(
    "--encoding",
    callback=_encoding,
    metavar="NAME",
    help="The encoding of files that are not UTF-8, such as windows-1252.",
)
@click.option(
    "--date-order",
    type=click.Choice(list(ORDER_NAMES)),
    help="Whether the day (dmy) or the month (mdy) comes first in dates such as 04/03/2024.",
)
@click.option(
    "--header-row",
    type=click.IntRange(0, 10_000),
    metavar="N",
    help="The line of a table that has the column names; 0 if there is none.",
)
@click.option(
    "--share",
    is_flag=True,
    help="Let other agents and nodes read transcripts of Claude Code and Codex, too.",
)
@click.option(
    "--sync", is_flag=True, help="Also delete the memories of removed files and sections."
)
@click.option("--yes", is_flag=True, help="With --sync, delete without asking.")
@click.option("--restore", is_flag=True, help="Also store texts whose memories were forgotten.")
@click.option("--dry-run", is_flag=True, help="Show what would happen, but change nothing.")
@click.option(
    "--restart", is_flag=True, help="Start from the beginning after an interrupted import."
)
@click.option("--json", "as_json", is_flag=True, help="Print the summary as JSON.")
@node_options
def import_files(
    sources: tuple[Path, ...],
    agent: str | None,
    project: str | None,
    adopter: str | None,
    from_user: str | None,
    kind: str | None,
    tags: tuple[str, ...],
    format_: str | None,
    encoding: str | None,
    date_order: str | None,
    header_row: int | None,
    share: bool,
    sync: bool,
    yes: bool,
    restore: bool,
    dry_run: bool,
    restart: bool,
    as_json: bool,
    path: str | None,
    url: str | None,
    token: str | None,
) -> None:
    """Import files, folders or standard input (`-`) as memories.

    \b
      .md .markdown .rst .ipynb  one memory per section, with its headings
      .html .htm .xhtml          the same
      .docx .epub                the same; needs the `documents` extra
      .pdf .pptx                 per page or slide; needs the extra
      .txt                       per paragraph; short ones are joined
      .csv .tsv .xlsx            per row; .xlsx needs the extra
      .jsonl .ndjson             per line: a memory or a chat message
      .json                      per memory or message of an export
      .chat                      per line: `[2026-08-01 12:00] ann: text`

    Exports of ChatGPT, Claude, Open WebUI, Slack, WhatsApp and other chat applications, of mem0 and
    of the MCP memory server, and transcripts of Claude Code and Codex are recognised by their
    content. A daily note such as 2026-08-01.md gets the date in its name.

    The report lists what was guessed or left out. An item with an error is listed with its file
    and line, and the others are stored.

    Running the command again resumes an interrupted import, updates changed sections and stores
    nothing twice. Only --sync deletes; `mnemesh recover` undoes that. A text that was made
    private, archived, restricted or forgotten stays so when its file is edited, moved or renamed.

    \b
    Examples:
      mnemesh import notes/ --tag notes
      mnemesh import notes/ --sync
      mnemesh import conversations.json
      mnemesh import export.jsonl --as bob
      mnemesh import visits.csv --date-order dmy --dry-run
      mnemesh import old-notes/ --encoding windows-1252
      curl -s https://example.org/guide | mnemesh import - --format html
    """
    if agent and adopter:
        raise click.UsageError("--agent and --as cannot be combined")
    if from_user is not None and "user_id" not in user_fields():
        raise click.UsageError("--from-user requires --user")
    if yes and not sync:
        raise click.UsageError("--yes requires --sync")
    missing = [each for each in sources if each != PIPE and not os.access(each, os.F_OK)]
    if missing and not sync:
        raise click.BadParameter(_does_not_exist(missing), param_hint="'SOURCE...'")
    pipes = [each for each in dict.fromkeys(sources) if each == PIPE or each.is_fifo()]
    if sync and pipes:
        raise click.UsageError("--sync requires files or folders, not a pipe")
    copies = {each: _keep_input(each) for each in pipes}
    node = _find_node(path, url, token) if dry_run and not sync else open_node(path, url, token)
    if node and (adopter or agent):  # an unknown agent fails the command, not each line
        node.call(Api.get_agent, adopter or agent or "")
    extras = {"project": project, "type": kind, "tags": list(tags)}
    options = ReadOptions(
        format_, encoding, date_order, header_row, _projects(node), share, _model_tokens(node)
    )
    findings, confirmed = Findings(), Confirmed() if sync else None

    def items() -> Iterator[Entry]:
        nonlocal findings
        findings = found = Findings()  # a resumed import may read the sources twice
        for source in sources:
            if piped := copies.get(source):
                chosen = replace(options, format=format_ or _format_of(piped))
                yield from read_items(piped, extras, chosen, found, Origin.of_pipe(piped))
            elif source not in missing:
                yield from read_items(source, extras, options, found)

    # `adopt`: store the exported memories of other agents as this agent's own
    target: dict[str, Any] = {"to_agent": adopter or agent} | ({"adopt": True} if adopter else {})
    user = {"user_id": user_fields()["user_id"]} if "user_id" in user_fields() else {}
    target |= {"to_user": user["user_id"]} if user else {}
    target |= {} if from_user is None else {"from_user": from_user}
    target |= {"restore": True} if restore else {}
    if dry_run or node is None:
        summary = check_import(items, target, node, confirmed)
        text = _would_import(summary, node is not None)
    else:
        places = [str(source if source in copies else source.resolve()) for source in sources]
        place = given_url(path, url) or str(find_workspace(path).root)
        progress = ProgressFile(
            [
                place,
                agent,
                adopter,
                extras,
                format_,
                encoding,
                places,
                *user.values(),
                *filter(None, [from_user]),
                *[True] * share,
                *["restore"] * restore,
            ]
        )
        if restart or sync:  # a sync needs the node's result for every item
            progress.delete()
        summary = ImportRun(node, target, items, progress, confirmed).run()
        updated = f"{summary.updated} updated, " if summary.updated else ""
        text = (
            f"{summary.stored} stored, {updated}{summary.deduped} known already, "
            f"{summary.refused} refused, {summary.failed} failed"
        )
    report = asdict(summary)
    if not summary.past_ttl:
        del report["past_ttl"]
    notes = [
        {"place": place, "note": note, "count": count}
        for name, note in _DECISIONS.items()
        for place, count in report.pop(name).items()
    ]
    notes += [
        {"place": place, "note": note, "count": count}
        for note, (place, count) in sorted(findings.notes.items(), key=lambda n: is_routine(n[0]))
    ]
    report |= {"notes": notes} | ({"dry_run": True} if dry_run else {})
    if not as_json:
        _print_report(text, summary, notes, has_sources=len(missing) < len(sources))
    _warn_of_rules(summary)
    try:
        if node is not None and confirmed is not None:
            named = {"agent_id": target["to_agent"], "user_id": target.get("to_user")}
            owner = {name: value for name, value in named.items() if value is not None}
            on_disk = Sync(sources, missing, findings.complete - confirmed.failed)
            stale = on_disk.stale(node, owner, confirmed.ids)
            report |= {"stale": len(stale), "deleted": 0}
            if _may_delete(stale, dry_run=dry_run, yes=yes):
                delete(node, owner, [each["id"] for each in stale])
                report["deleted"] = len(stale)
            if not as_json:
                click.echo(f"would delete {len(stale)}" if dry_run else f"{len(stale)} deleted")
            if on_disk.kept:
                raise Failure(
                    f"{_does_not_exist(missing)} Its memories without another copy are kept: "
                    f"{on_disk.kept}. To delete them, sync an empty folder or file of that name."
                )
            if missing and not stale:
                raise click.BadParameter(_does_not_exist(missing), param_hint="'SOURCE...'")
    finally:
        if as_json:
            print_json(report)
    if summary.failed or summary.refused:
        click.get_current_context().exit(1)


def _does_not_exist(missing: Sequence[Path]) -> str:
    return f"Path {click.format_filename(missing[0])!r} does not exist."


def _projects(node: Node | None) -> frozenset[str]:
    """The names and ids of the node's projects, as far as the credential may list them."""
    answer = node and unless_refused(lambda: node.call(Api.list_projects))
    projects = answer["projects"] if answer else []
    return frozenset(each[key].casefold() for each in projects for key in ("name", "id"))


def _model_tokens(node: Node | None) -> int | None:
    """How much of a text the node's model reads; None if all of it, or if the node does not say."""
    body = json.dumps({"lines": [], **user_fields()})
    answer = node and unless_refused(lambda: node.post_with_retry("/api/memory/import/check", body))
    return answer.get("model_tokens") if answer else None


def _may_delete(stale: Sequence[dict[str, Any]], *, dry_run: bool, yes: bool) -> bool:
    """Show the stale memories and ask. Raises Failure unless the user agrees."""
    if not stale:
        return False
    click.echo(f"memories whose file or section is gone: {len(stale)}", err=True)
    files = Counter(each["source_id"].partition("#")[0] for each in stale)
    _list([(name, str(count)) for name, count in files.most_common(SHOWN)], len(files))
    if dry_run or yes:
        return not dry_run
    if not sys.stdin.isatty():
        raise Failure("nothing was deleted: --yes is required when not running in a terminal")
    if not click.confirm("Delete them?", err=True):
        raise Failure("nothing was deleted")
    return True


def _find_node(path: str | None, url: str | None, token: str | None) -> Node | None:
    """The running node, if any; a dry run does not need one."""
    try:
        node = open_node(path, url, token, timeout_s=0)
        node.request("GET", "/health")
    except Failure:
        return None
    return node


def _would_import(summary: Summary, has_node: bool) -> str:
    if not has_node:
        text = f"would import {summary.read - summary.failed}, {summary.failed} with errors"
        return f"{text}; no node is running, so duplicates were not checked"
    updated = f"update {summary.updated}, " if summary.updated else ""
    refused = f"{summary.refused} refused, " if summary.refused else ""
    return (
        f"would import {summary.stored}, {updated}{summary.deduped} known already, "
        f"{refused}{summary.failed} with errors"
    )


def _warn_of_rules(summary: Summary) -> None:
    for rule, count in summary.past_ttl.items():
        texts = "1 text is" if count == 1 else f"{count:,} texts are"
        warning = f"{texts} already due under {rule}, and will be deleted at the next retention run"
        click.echo(safe(f"warning: {warning}"), err=True)


def _print_report(
    text: str, summary: Summary, notes: Sequence[dict[str, Any]], *, has_sources: bool
) -> None:
    click.echo(text)
    if has_sources and not summary.read:
        click.echo(f"nothing to import; the supported files are {', '.join(BY_SUFFIX)}", err=True)
    failures = [(each["place"], each["error"]) for each in summary.failures]
    _list(failures, summary.failed + summary.refused)
    if summary.skipped:
        click.echo(f"files skipped: {summary.skipped}", err=True)
        _list([(each["place"], each["reason"]) for each in summary.skipped_files], summary.skipped)
    for is_minor, group in groupby(notes, lambda each: is_routine(each["note"])):
        click.echo("routine notes:" if is_minor else "notes:", err=True)
        lines = [
            (
                each["place"],
                each["note"] + (f" ({each['count']} times)" if each["count"] > 1 else ""),
            )
            for each in group
        ]
        _list(lines[: SHOWN if is_minor else 3 * SHOWN], len(lines))


def _list(lines: Sequence[tuple[str, str]], count: int) -> None:
    for place, text in lines:
        click.echo(f"  {safe(place)}: {safe(text)}", err=True)
    if count > len(lines):
        click.echo(f"  and {count - len(lines)} more", err=True)


COMMANDS = (import_files,)
