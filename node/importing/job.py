"""The steps of an import before and after its items are sent."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NamedTuple

from node.importing.destination import Destination, NotAllowed, StoredText
from node.importing.documents import Documents
from node.importing.git_log import GitError, Repository
from node.importing.history import History
from node.importing.origins import Origin
from node.importing.private_notes import hide_commit_messages, hide_earlier_sections
from node.importing.sources import Findings, ReadOptions
from node.importing.summary import Confirmed, Summary
from node.importing.sync import Sync

NOT_HIDDEN: Final = "could not hide any sections that were removed from private notes"
MESSAGES_NOT_HIDDEN: Final = "could not hide the commit messages of private notes"


class Mode(NamedTuple):
    """The options of `mnemesh import` with the same names."""

    history: bool = False
    delete_missing: bool = False
    restart: bool = False
    dry_run: bool = False


class ImportJob:
    """Call `prepare`, send the items that `options` give, and call `finish`."""

    def __init__(
        self,
        destination: Destination,
        sources: Sequence[Path],
        extras: Mapping[str, Any],
        options: ReadOptions,
        mode: Mode,
    ) -> None:
        """Read the documents; `sources` may be missing. Raises GitError and NotAllowed."""
        self.destination = destination
        self.kept = Counter[Path]()
        """As in `Sync`; set by `finish`."""
        self._sources = sources
        self._mode = mode
        repositories = _repositories(sources) if mode.history else {}
        self.options = replace(
            options,
            projects=_projects(destination),
            model_tokens=_model_tokens(destination),
            ignored={path for each in repositories.values() for path in each.ignored_files()},
            skips_links=mode.history,
            documents={},
        )
        self._documents = Documents(sources, extras, self.options, destination)
        self._history: History | None = None
        if mode.history:
            self._history = History(self._documents, repositories, restart=mode.restart)

    @property
    def has_moved(self) -> bool:
        """Whether a section was found in a new place."""
        return bool(self._documents.moved)

    def prepare(self) -> None:
        """Give the sections their dates, and let memories follow those that have moved."""
        if self._history is None:
            self._documents.prepare(is_dry_run=self._mode.dry_run)
        elif not self._mode.dry_run:
            self._history.move()

    def finish(
        self, summary: Summary, findings: Findings, confirmed: Confirmed | None
    ) -> list[StoredText]:
        """Store the history, and hide what has become private.

        For a sync, which has `confirmed`, it returns the memories whose file or section is gone.
        With history, they are superseded by then.
        """
        for text, place in self._documents.notes:
            findings.note(text, place)
        stale = [] if confirmed is None else self._stale(findings, confirmed)
        if not self._mode.dry_run:
            self._hide_private_notes(findings)
        if self._history is not None and self._mode.dry_run:
            self._history.count(stale, summary)
        elif self._history is not None and confirmed is not None:
            self._history.finish(confirmed, stale, summary)
        return stale

    def _hide_private_notes(self, findings: Findings) -> None:
        on_disk = self._documents.by_file
        files = {file for file, each in on_disk.items() if each[0].item.trail in findings.private}
        in_log = set() if self._history is None else self._history.private_files
        trails = findings.private | {Origin.of(file).trail for file in in_log}
        try:
            hide_earlier_sections(self.destination, trails)
            hide_commit_messages(self.destination, files | in_log)
        except NotAllowed:  # the credential may store memories, but not read or change them
            findings.note(NOT_HIDDEN, "front matter")
        except GitError as error:  # an import without history does not depend on git
            findings.note(f"{MESSAGES_NOT_HIDDEN}; {error}", "front matter")

    def _stale(self, findings: Findings, confirmed: Confirmed) -> list[StoredText]:
        on_disk = Sync(
            self._sources,
            [source for source in self._sources if not source.exists()],
            findings.complete - confirmed.failed,
            self.options.ignored,
            deletes_missing=self._mode.delete_missing,
        )
        removed_by_commits = set() if self._history is None else self._history.removed_ids
        stale = on_disk.stale(self.destination, confirmed.ids | removed_by_commits)
        self.kept = on_disk.kept
        return stale


def _repositories(sources: Sequence[Path]) -> dict[Path, Repository]:
    found = {source: Repository.of(source) for source in sources if source.exists()}
    return {source: each for source, each in found.items() if each is not None}


def _projects(destination: Destination) -> frozenset[str]:
    """The names and ids of the node's projects, as far as the credential may list them."""
    try:
        projects = destination.call("list_projects", {})["projects"]
    except NotAllowed:
        return frozenset()
    return frozenset(project[key].casefold() for project in projects for key in ("name", "id"))


def _model_tokens(destination: Destination) -> int | None:
    """How much of a text the node's model reads; None if all of it, or if the check is refused."""
    # The answer to any check has the limit, so this checks an import without lines.
    fields: dict[str, Any] = {"lines": [], "user_id": destination.owner.get("user_id")}
    try:
        limit: int | None = destination.call("check_import", fields).get("model_tokens")
    except NotAllowed:
        return None
    return limit
