"""`import_files` of the Python clients. It blocks, so an asynchronous client gives it a thread."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from mnemesh.client.exceptions import InvalidArgument, Refused
from mnemesh.client.imported_files import FileImport, ImportedFiles
from node.importing.destination import Destination, NotAllowed
from node.importing.git_log import GitError
from node.importing.job import ImportJob, Mode
from node.importing.sources import Findings, ImportFault, ImportItem, ReadOptions, read_items
from node.importing.summary import Confirmed, Summary, batches
from node.importing.sync import delete

Invoke = Callable[[str, Mapping[str, Any]], Any]
_NOT_ALLOWED: Final = "forbidden"


class _ClientDestination(Destination):
    def __init__(self, invoke: Invoke, given: FileImport) -> None:
        owner = {} if given.user_id is None else {"user_id": given.user_id}
        line_fields: dict[str, Any] = {"to_user": given.user_id} if owner else {}
        super().__init__(owner, line_fields | ({"general": True} if given.general else {}))
        self._invoke = invoke

    def call(self, operation: str, fields: Mapping[str, Any]) -> Any:
        try:
            return self._invoke(operation, fields)
        except Refused as error:
            if error.code != _NOT_ALLOWED:
                raise
            raise NotAllowed(str(error)) from error


def import_files(invoke: Invoke, given: FileImport) -> ImportedFiles:
    """`invoke` runs an operation and returns its JSON. Raises the errors of a client."""
    try:
        return _import(_ClientDestination(invoke, given), given)
    except NotAllowed as error:
        raise Refused(_NOT_ALLOWED, str(error)) from error
    except GitError as error:
        raise InvalidArgument(str(error)) from error


def _import(destination: Destination, given: FileImport) -> ImportedFiles:
    sources = [Path(each) for each in given.sources]
    for source in sources:
        if not source.exists():
            raise InvalidArgument(f"sources: {source} does not exist")
    extras = {"type": given.type, "tags": [*given.tags]}
    mode = Mode(history=given.history, delete_missing=given.delete_missing)
    job = ImportJob(destination, sources, extras, ReadOptions(), mode)
    job.prepare()
    summary = Summary()
    findings = Findings()
    confirmed = Confirmed()
    for batch in batches(_items(sources, extras, job.options, findings, summary)):
        items = [each for each in batch if isinstance(each, ImportItem)]
        for item, result in zip(items, destination.store(x.body for x in items), strict=True):
            summary.add(item, result)
            confirmed.add(item, result)
    stale = job.finish(summary, findings, confirmed if given.sync or given.history else None)
    deleted = [] if given.history else stale
    delete(destination, deleted)
    return ImportedFiles(
        stored=summary.stored,
        updated=summary.updated,
        known=summary.deduped,
        deleted=len(deleted),
        earlier=summary.earlier,
        commits=summary.commits,
        failed=summary.failed + summary.refused,
        errors=[f"{each['place']}: {each['error']}" for each in summary.failures],
        notes=[f"{note.place}: {note.text}" for note in summary.notes(findings)]
        + [
            f"{count} texts are already due under {rule}"
            for rule, count in summary.past_ttl.items()
        ],
        missing=[str(path) for path in job.kept],
    )


def _items(
    sources: Sequence[Path],
    extras: Mapping[str, Any],
    options: ReadOptions,
    findings: Findings,
    summary: Summary,
) -> Iterator[ImportItem | ImportFault]:
    for source in sources:
        for entry in read_items(source, extras, options, findings):
            summary.count(entry)
            if isinstance(entry, ImportItem):
                yield entry
