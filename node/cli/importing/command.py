"""`mnemesh import`: read memories from files."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from node.cli.command_group import ERROR, Failure, agent_option, find_workspace, node_options
from node.cli.command_help import Command
from node.cli.importing.arguments import ImportArguments
from node.cli.importing.check import check_import
from node.cli.importing.checkpoints import ProgressFile
from node.cli.importing.http_destination import HttpDestination
from node.cli.importing.report import (
    history_line,
    imported_line,
    json_report,
    print_places,
    print_report,
    warn_of_retention,
    would_import_line,
)
from node.cli.importing.run import ImportRun
from node.cli.importing.source_paths import SourcePaths
from node.cli.node_api import Api, Node, given_url, open_node
from node.cli.terminal import print_json
from node.cli.user_options import general_option, user_fields
from node.importing.destination import NotAllowed, StoredText
from node.importing.git_log import GitError
from node.importing.job import ImportJob, Mode
from node.importing.parsers.formats import FORMATS
from node.importing.parsers.times import ORDER_NAMES
from node.importing.sources import ReadOptions
from node.importing.summary import SHOWN, Confirmed, Summary
from node.importing.sync import delete


def _checked_encoding(
    context: click.Context, option: click.Parameter, name: str | None
) -> str | None:
    try:
        # Unlike `codecs.lookup`, decoding also refuses codecs that give no text, such as base64.
        b"  ".decode(name or "utf-8", "ignore")
    except (LookupError, UnicodeError):
        text = f"unknown encoding {name!r}; examples are windows-1252, iso-8859-15 and utf-16-le"
        raise click.BadParameter(text, context, option) from None
    return name


@click.command(
    "import",
    cls=Command,
    common=("--user", "--agent", "--tag", "--dry-run", "--sync", "--history", "--json"),
)
@click.argument(
    "sources",
    nargs=-1,
    required=True,
    metavar="SOURCE...",
    type=click.Path(allow_dash=True, path_type=Path),
)
@agent_option
@general_option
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
    type=click.Choice(list(FORMATS)),
    help="Read all files in this format, whatever their suffix.",
)
@click.option(
    "--encoding",
    callback=_checked_encoding,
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
    help="Let other agents and nodes read a person's own chats too, such as those of ChatGPT.",
)
@click.option(
    "--no-scrub", is_flag=True, help="Keep the credentials and <private> text of chat messages."
)
@click.option(
    "--sync", is_flag=True, help="Also delete the memories of removed files and sections."
)
@click.option(
    "--history",
    is_flag=True,
    help="Keep changed and removed sections as superseded; in a git repository, read its log too.",
)
@click.option(
    "--delete-missing",
    is_flag=True,
    help="With --sync, also delete the memories of missing sources and empty files or folders.",
)
@click.option("--yes", is_flag=True, help="With --sync, delete without asking.")
@click.option("--restore", is_flag=True, help="Also store texts that were forgotten or erased.")
@click.option("--dry-run", is_flag=True, help="Show what would happen, but change nothing.")
@click.option(
    "--restart",
    is_flag=True,
    help="Start from the beginning of an interrupted import, or of the log.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the summary as JSON.")
@node_options
def import_files(
    sources: tuple[Path, ...], path: str | None, url: str | None, token: str | None, **options: Any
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
      .json .af                  per memory or message of an export
      .chat                      per line: `[2026-08-01 12:00] ann: text`

    Exports of ChatGPT, Claude, Open WebUI, Slack, WhatsApp and other chat applications, of mem0,
    Letta, Zep and the MCP memory server, and transcripts of Claude Code and Codex are recognised
    by their content. A daily note such as 2026-08-01.md gets the date in its name. Any other
    section gets that of its heading, or else of the commit or file that gave it its wording.

    The report lists what was guessed or left out. An item with an error is listed with its file
    and line, and the others are stored.

    Running the command again resumes an interrupted import, updates changed sections and stores
    nothing twice. Only --sync deletes; `mnemesh recover` undoes that. A text that was made
    private, archived, restricted or forgotten stays so when its file is edited, moved or renamed.

    \b
    Examples:
      mnemesh import notes/ --tag notes
      mnemesh import notes/ --sync
      mnemesh import docs/ --history
      mnemesh import conversations.json
      mnemesh import export.jsonl --as bob
      mnemesh import visits.csv --date-order dmy --dry-run
      mnemesh import old-notes/ --encoding windows-1252
      curl -s https://example.org/guide | mnemesh import - --format html
    """
    given = ImportArguments(**user_fields(), **options)
    given.check()
    sync_option = "--history" if given.history else "--sync" if given.sync else None
    source_paths = SourcePaths(sources, sync_option=sync_option)

    # A dry run can check the files alone, but a sync compares them with the node's memories.
    needs_node = given.syncs or not given.dry_run
    node = open_node(path, url, token) if needs_node else _node_if_running(path, url, token)
    if node is None:
        items = partial(source_paths.read, given.item_extras(), _read_options(given))
        summary = check_import(items, given.target_fields(), None)
        _print_summary(would_import_line(summary, has_node=False), summary, given, source_paths)
        if given.as_json:
            print_json(json_report(summary, source_paths.findings, dry_run=True, history=False))
    else:
        if given.receiving_agent:
            # An unknown agent should fail the command once, instead of failing each line.
            node.call(Api.get_agent, given.receiving_agent)
        try:
            summary = _import(node, partial(_name_of_node, path, url), given, source_paths)
        except (GitError, NotAllowed) as error:
            raise Failure(str(error)) from error
    if summary.failed or summary.refused:
        click.get_current_context().exit(ERROR)


def _import(
    node: Node, name_of_node: Callable[[], str], given: ImportArguments, sources: SourcePaths
) -> Summary:
    job = ImportJob(
        HttpDestination(node, given.owner_fields(), given.target_fields()),
        sources.on_disk,
        given.item_extras(),
        _read_options(given),
        Mode(given.history, given.delete_missing, given.restart, given.dry_run),
    )
    job.prepare()
    items = partial(sources.read, given.item_extras(), job.options)
    confirmed = Confirmed() if given.syncs else None
    if given.dry_run:
        summary = check_import(items, given.target_fields(), node, confirmed)
        counts = would_import_line(summary, has_node=True)
    else:
        progress = _prepare_progress(name_of_node(), given, sources)
        summary = ImportRun(node, given.target_fields(), items, progress, confirmed).run()
        counts = imported_line(summary)

    of_sync: dict[str, int] = {}
    try:
        try:
            stale = job.finish(summary, sources.findings, confirmed)
        finally:
            _print_summary(counts, summary, given, sources)
        if given.sync and not given.history:
            _delete_stale(job, given, stale, of_sync)
        _check_missing(job, sources, has_stale=bool(stale))
    finally:
        # The JSON waits for the counts of the sync, but must report the import even if that fails.
        if given.as_json:
            report = json_report(
                summary, sources.findings, dry_run=given.dry_run, history=given.history
            )
            print_json(report | of_sync)
    return summary


def _print_summary(
    counts: str, summary: Summary, given: ImportArguments, sources: SourcePaths
) -> None:
    if given.history:
        counts += f"\n{history_line(summary, dry_run=given.dry_run)}"
    if not given.as_json:
        print_report(counts, summary, sources.findings, has_sources=sources.any_exists())
    warn_of_retention(summary)


def _name_of_node(path: str | None, url: str | None) -> str:
    return given_url(path, url) or str(find_workspace(path).root)


def _node_if_running(path: str | None, url: str | None, token: str | None) -> Node | None:
    """The node, if it answers now; this does not wait for one that is starting."""
    try:
        node = open_node(path, url, token, timeout_s=0)
        node.request("GET", "/health")
    except Failure:
        return None
    return node


def _read_options(given: ImportArguments) -> ReadOptions:
    return ReadOptions(
        format=given.format,
        encoding=given.encoding,
        date_order=given.date_order,
        header_row=given.header_row,
        share=given.share,
    )


def _prepare_progress(
    destination: str, given: ImportArguments, sources: SourcePaths
) -> ProgressFile:
    """The import's progress file, which is deleted if the import must start from the beginning."""
    key = given.progress_key(destination, sources.stable_names())
    progress = ProgressFile(key)
    # A sync cannot resume, because it would take the memories of the skipped items for stale.
    if given.restart or given.syncs:
        progress.delete()
    return progress


def _delete_stale(
    job: ImportJob, given: ImportArguments, stale: Sequence[StoredText], counts: dict[str, int]
) -> None:
    """Delete the memories whose file or section is gone, for `--sync`.

    It adds each count to `counts` as soon as it is known, since a later step may raise an error.
    """
    counts["stale"] = len(stale)
    counts["deleted"] = 0
    earlier = len(job.destination.deleted_with(stale))
    if stale:
        _print_stale(stale, earlier)
    if stale and not given.dry_run:
        if not given.yes:
            _confirm_deletion()
        delete(job.destination, stale)
        counts["deleted"] = len(stale)
    if not given.as_json:
        click.echo(f"would delete {len(stale)}" if given.dry_run else f"{len(stale)} deleted")


def _check_missing(job: ImportJob, sources: SourcePaths, *, has_stale: bool) -> None:
    """Raises Failure or BadParameter if a sync has met a missing or empty path."""
    if job.kept:
        shown = job.kept.most_common(SHOWN)
        places = [(click.format_filename(path), str(count)) for path, count in shown]
        click.echo("missing or empty, as if a disk were not mounted:", err=True)
        print_places(places, total=len(job.kept))
        raise Failure(
            f"their memories without another copy are kept: {job.kept.total()}. "
            "To delete them, add --delete-missing."
        )
    if sources.missing and not (has_stale or job.has_moved):
        # No memory came from the missing path, so it is probably misspelt.
        raise sources.missing_path_error()


def _print_stale(stale: Sequence[StoredText], earlier: int) -> None:
    click.echo(f"memories whose file or section is gone: {len(stale)}", err=True)
    # A source id has the name of the file before its `#`.
    per_file = Counter(memory.source_id.partition("#")[0] for memory in stale)
    shown = [(file, str(count)) for file, count in per_file.most_common(SHOWN)]
    print_places(shown, total=len(per_file))
    if earlier:
        click.echo(f"their earlier wordings, which are deleted with them: {earlier}", err=True)


def _confirm_deletion() -> None:
    """Raises Failure unless the user agrees."""
    if not sys.stdin.isatty():
        raise Failure("nothing was deleted: --yes is required when not running in a terminal")
    if not click.confirm("Delete them?", err=True):
        raise Failure("nothing was deleted")


COMMANDS = (import_files,)
