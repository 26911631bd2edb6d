"""Compares the sections of the documents with what the node has of them, before they are sent.

The node sees one batch at a time, so it can tell neither that a section has moved to another file,
nor when it was written. This gives each line its date, and moves the memories of moved sections.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property, lru_cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from node.importing.arrivals import Arrivals
from node.importing.destination import Destination, NotAllowed, StoredText
from node.importing.git_log import Commit, GitError, Repository
from node.importing.hidden_files import is_hidden
from node.importing.origins import Origin, names_in_source_ids, trail_of
from node.importing.parsers.times import iso
from node.importing.secret_sections import with_secrets_marked
from node.importing.sources import (
    MAX_PREVIOUS,
    Findings,
    ImportItem,
    ReadOptions,
    Version,
    is_document,
    read_items,
    read_version,
)
from node.importing.sync import Sync
from node.importing.timeline import Timeline, changed_at
from node.importing.wordings import Pairing, Wording
from storage.content import field_digest
from storage.sections import COMMIT, present_source_id

CACHED_VERSIONS: Final = 256
"""Parsed files that are kept, since a reverted commit brings a blob back."""


class Documents:
    """The documents among the sources of an import."""

    def __init__(
        self,
        sources: Sequence[Path],
        extras: Mapping[str, Any],
        options: ReadOptions,
        destination: Destination,
    ) -> None:
        """Read them. `sources` may be missing; `options.documents` keeps what was read."""
        self.sources = sources
        self.existing = [source for source in sources if source.exists()]
        self.extras = extras
        self.destination = destination
        self.now = datetime.now(UTC)
        self.findings = Findings()
        self.notes: list[tuple[str, str]] = []
        """Texts for the report, each with its place."""
        self._options = options
        self.by_file: dict[Path, list[Wording]] = defaultdict(list)
        only_documents = replace(options, only_documents=True)
        seen: set[str] = set()  # a file may be named twice, or be linked
        for source in self.existing:
            for entry in read_items(source, extras, only_documents, self.findings):
                if (
                    isinstance(entry, ImportItem)
                    and entry.file
                    and entry.body["source_id"] not in seen
                ):
                    seen.add(entry.body["source_id"])
                    self.by_file[entry.file].append(Wording(entry))
        self.present = [each for wordings in self.by_file.values() for each in wordings]
        self.moved: list[tuple[Wording, Wording]] = []
        """The stored and the present wording of each section that has a new place."""
        self.gone: list[Wording] = []
        """The stored wordings whose text the documents no longer have."""
        self.commit_memories: list[StoredText] = []
        self._stored: list[Wording] = []

    def prepare(self, *, is_dry_run: bool) -> None:
        """Date the lines and move the memories, for an import without history."""
        if not self.present:
            return
        with suppress(NotAllowed):  # a credential that only stores has no memory to compare with
            self.compare()
        undated = [each for each in self.present if each.memory is None]
        for source in self.existing if undated else ():
            try:
                if repository := Repository.of(source):
                    commits = Arrivals(repository, self.sources).add_to(repository.commits())
                    with self.timeline(repository, commits, source) as timeline:
                        timeline.date(undated)
            except GitError as error:
                self.notes.append(
                    (f"guessed: the dates are those of the files; {error}", source.name)
                )
        self.date_lines()
        if not is_dry_run:
            with suppress(NotAllowed):  # then the node follows `previous_source_ids`
                self.move()

    def compare(self, *, with_commits: bool = False) -> None:
        """Find the memory of each present section whose text the node has already."""
        stored = self._stored
        names = names_in_source_ids(self.sources)
        for memory in self.destination.stored(names, commits=with_commits):
            if not self._on_disk.has(memory):
                continue
            name = (memory.sequence or "").rpartition("@")[0]
            if memory.source_type == COMMIT:
                self.commit_memories.append(memory)
            elif is_document(Path(name), self._options) and memory.type != "turn":
                stored.append(_stored_wording(memory))
        pairing = Pairing((each for each in stored if each.item.trail), self.present)
        same = pairing.by(lambda each: (each.source_id, imported_digest(each)))
        renumbered = pairing.by(lambda each: (each.item.trail, imported_digest(each)))
        self.gone = pairing.old
        texts = {each.text for each in pairing.new}
        pairing.old = [each for each in self.gone if each.text in texts and self._has_left(each)]
        self.moved = pairing.moves()
        for old, new in (*same, *renumbered, *self.moved):
            new.memory = old.memory
        have_moved = {old for old, _ in self.moved}
        self.gone = [each for each in self.gone if each not in have_moved]
        for _, new in same:  # the node need not look for it under the ids of earlier releases
            new.item.body["previous_source_ids"] = [new.source_id]
        for old, new in self.moved:
            earlier = [old.source_id, *new.item.body["previous_source_ids"]]
            new.item.body["previous_source_ids"] = earlier[:MAX_PREVIOUS]

    def ids_with_secrets(self) -> set[str]:
        """Of the wordings that are gone, those that would keep a secret if they were scrubbed."""
        trails = {each.item.trail for each in self.gone} if self.destination.scrubs else set()
        by_trail: dict[str, list[Wording]] = defaultdict(list)
        for each in sorted(self._stored, key=lambda each: each.item.body["position"] or 0):
            if each.item.trail in trails:
                by_trail[each.item.trail].append(each)
        gone = {*self.gone}
        found = set()
        for wordings in by_trail.values():
            items = with_secrets_marked([each.item for each in wordings])
            for each, item in zip(wordings, items, strict=True):
                if item.keeps_secret and each in gone and each.memory is not None:
                    found.add(each.memory.id)
        return found

    def _has_left(self, stored: Wording) -> bool:
        """Whether its file is gone or was read, so that an equal text is no mere copy."""
        assert stored.memory is not None
        return stored.item.trail in self.findings.complete or self._on_disk.is_removable(
            stored.memory
        )

    @cached_property
    def _on_disk(self) -> Sync:
        missing = [source for source in self.sources if source not in self.existing]
        complete = self.findings.complete
        return Sync(self.sources, missing, complete, self._options.ignored, deletes_missing=True)

    @contextmanager
    def timeline(
        self, repository: Repository, commits: Sequence[Commit], source: Path
    ) -> Iterator[Timeline]:
        """The timeline of the documents in a source. It has no hidden or unreadable files."""
        root = source.resolve()
        present = {path: each for path, each in self.by_file.items() if path.is_relative_to(root)}
        private = [path for path in present if Origin.of(path).trail in self.findings.private]
        paths = {path for each in commits for x in each.changes for path in (x.old_path, x.path)}
        documents = {path for path in paths if self._is_imported(path, root)}
        documents -= repository.ignored_among(documents)
        changes = [
            each._replace(changes=[x for x in each.changes if {x.old_path, x.path} & documents])
            for each in commits
        ]
        with repository.blobs() as read_blob, TemporaryDirectory(prefix="mnemesh-") as folder:

            @lru_cache(CACHED_VERSIONS)
            def read(path: Path, blob: str) -> Version:
                if path not in documents:
                    return Version([], is_private=False)
                name = str(path.relative_to(repository.folder))
                copy = Path(folder, *path.parts[-3:])  # a daily note's folders may have its date
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(read_blob(blob))
                version = read_version(copy, path, name, self.extras, self._options, self.findings)
                if self.destination.scrubs:
                    return version._replace(sections=with_secrets_marked(version.sections))
                return version

            yield Timeline(changes, read, present, private, self.now)

    def _is_imported(self, path: Path, root: Path) -> bool:
        if is_hidden(path.relative_to(root)) or path.is_symlink():
            return False
        if not is_document(path, self._options):
            return False
        return not path.exists() or Origin.of(path).trail in self.findings.complete

    def date_lines(self) -> None:
        """Add the dates to the lines. A date in a note's name or front matter comes first."""
        for file, wordings in self.by_file.items():
            modified = changed_at(file, self.now)
            for wording in wordings:
                body = wording.item.body
                if "created_at" in body:
                    continue
                body["worded_at"] = iso(wording.written_at or modified)
                if wording.item.heading_date is not None:
                    body["created_at"] = iso(wording.item.heading_date)

    def move(self, fields: Callable[[Wording], Mapping[str, Any]] = lambda _: {}) -> None:
        """Give the memories of moved sections their new source ids, and further `fields`.

        A memory that is in the way gets a source id that another one has left.
        """
        movers = {
            each.source_id: (each.memory, fields(each))
            for each in self.present
            if each.memory and (each.memory.source_id != each.source_id or fields(each))
        }
        placements = [
            {"id": memory.id, "source_id": source_id, **further}
            for source_id, (memory, further) in movers.items()
        ]
        for memory in (each.memory for each in self.gone if each.memory):
            left = memory.source_id
            for _ in movers:
                if left not in movers:
                    break
                left = movers[left][0].source_id
            if left != memory.source_id:
                placements.append({"id": memory.id, "source_id": left})
        self.destination.place(sorted(placements, key=lambda each: each["source_id"]))


def _stored_wording(memory: StoredText) -> Wording:
    body = {
        "content": memory.content,
        "source_id": present_source_id(memory.source_id),
        "metadata": {"section": memory.section} if memory.section else {},
        "sequence": memory.sequence,
        "position": memory.position,
    }
    item = ImportItem(memory.sequence or "", body, trail_of(memory.source_id) or "")
    return Wording(item, since=memory.since, memory=memory)


def imported_digest(wording: Wording) -> str | None:
    """Of the text that the file gave it, whatever a person has made of that since."""
    if wording.memory is not None:
        return wording.memory.content_digest
    return field_digest(wording.content).hex()
