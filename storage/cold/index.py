"""The cold index: a log-structured set of segments, the newest in memory and the others in files.

It covers all memories that can be hits, resident or not, so eviction and loading do not change it.
The files are page cache rather than the node's own memory, and only a copy: the manifest records
how far they have followed the database, and whatever a crash loses is read from there again.

Vectors are scanned, because clusters route queries badly on real text. An HNSW index in PostgreSQL
would slow every insert, keep links to erased rows and lose results under filters.
"""

from __future__ import annotations

import copy
import threading
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import numpy as np
from msgspec import structs

from storage.cold.entries import Entry, TextTotals, segment_of
from storage.cold.files import MANIFEST, SUFFIX, ColdFolder, Manifest, Progress, SegmentFile
from storage.cold.merge import Merge
from storage.cold.segment import Damaged, Keys, Segment, key_of_id, keys_of_ids
from storage.durable_files import sync_folder
from storage.foreground import pause
from storage.words.word_index import LANGUAGE_SHARE

UNSAVED_ROWS: Final = 8_192
UNSAVED_POSTINGS: Final = 1 << 19
"""Rows or postings in memory from which they are written to a file."""
FULL_ROWS: Final = 1 << 17
FULL_POSTINGS: Final = 1 << 23
"""Rows or postings from which a segment is no longer merged with others."""
MERGE_RATIO: Final = 2
"""A segment with fewer than this many times the rows of all smaller ones is merged with them."""
MAX_REMOVED_SHARE: Final = 0.2
"""Share of removed rows above which a segment is rewritten at once."""
MAX_GAP_AGE_S: Final = 3_600.0
"""Seconds after which a segment with any removed row is rewritten. Until then the gaps in its
posting lists show which of the remaining words some removed row had."""

Marker = Callable[[str], bytes]
"""Commits a mark of the database that follows all reads from a server; may raise."""


class _Interrupted(Exception):
    """An erasure needs the sources of a running merge."""


class ColdIndex:
    """The segments of one embedding model. Thread-safe; all but `segments` is for worker threads.

    Methods that use files raise OSError, and Damaged, after which the caller calls `clear`.
    """

    def __init__(self, path: Path, model: str, dimension: int) -> None:
        self.folder = ColdFolder(path)
        self.model = model
        self.dimension = dimension
        self.segments: tuple[Segment, ...] = ()
        self.totals = TextTotals()
        self.progress: Progress | None = None
        """How far `segments` have followed the database at least; the caller sets it."""
        self.saved: Progress | None = None
        """How far the files have followed the database."""
        self.writing: str | None = None
        """The file of the running merge."""
        self._lock = threading.Lock()
        self._merging = threading.Lock()
        self._sources: Sequence[Segment] = ()
        self._interrupts: set[int] = set()
        """Threads that wait for the running merge to give up."""
        self._gaps_since: dict[Path, float] = {}

    @property
    def rows(self) -> int:
        """The number of memories."""
        return sum(each.live for each in self.segments)

    @property
    def languages(self) -> list[str]:
        """The languages of at least a hundredth of the texts."""
        least = LANGUAGE_SHARE * self.totals.documents
        return [name for name, count in self.totals.languages.items() if count >= least]

    def mean_words(self) -> float:
        """The mean length of the texts; 0 without any."""
        return self.totals.words / max(self.totals.documents, 1)

    @property
    def files(self) -> list[SegmentFile]:
        """The segments that are in files."""
        return [each for each in self.segments if isinstance(each, SegmentFile)]

    @property
    def unsaved(self) -> float:
        """The size of the segments in memory, as a share of that from which `save` is due."""
        new = [each.sizes for each in self.segments if not isinstance(each, SegmentFile)]
        rows = sum(each.rows for each in new)
        postings = sum(each.postings for each in new)
        return max(rows / UNSAVED_ROWS, postings / UNSAVED_POSTINGS)

    def open(self) -> None:
        """Map and verify the saved segments, before any other thread uses the index."""
        manifest = self.folder.read()
        if manifest is None:
            self.folder.keep_only(())
            return
        if (manifest.model, manifest.dimension) != (self.model, self.dimension):
            raise Damaged("the files are of another embedding model")
        self.folder.keep_only([MANIFEST, *manifest.segments])
        try:
            files = [SegmentFile(self.folder.path / name) for name in manifest.segments]
        except FileNotFoundError:
            raise Damaged("a segment is missing") from None
        for each in files:
            if each.sizes.dimension != self.dimension:
                raise Damaged("a segment has another dimension")
            each.check()
            each.sync()
        self.segments = tuple(files)
        self.totals = manifest.totals
        self.progress = self.saved = manifest.progress

    def clear(self) -> None:
        """Drop all segments and delete the files."""
        with self._interrupting(), self._lock:
            self.segments = ()
            self.totals = TextTotals()
            self.progress = self.saved = None
            self.folder.keep_only(())

    def revert(self) -> None:
        """Drop the segments in memory, as a crash would."""
        with self._interrupting(), self._lock:
            self.segments = tuple(self.files)
            self.progress = self.saved

    def apply(self, removed: Keys, added: Sequence[Entry]) -> None:
        """Hide the rows with these keys, then add entries. From one thread at a time."""
        segment = segment_of(added, self.dimension, self.totals) if added else None
        with self._lock:
            self._hide(removed)
            if segment is None:
                return
            unsaved = [segment, *filter(self._is_unsaved_and_idle, self.segments)]
            chosen = _similar_in_size(unsaved)
            if chosen:
                sources = chosen if segment in chosen else [*chosen, segment]
                segment = Merge(sources).run(Segment)
            unmerged = [each for each in self.segments if each not in chosen]
            self.segments = (*unmerged, segment)

    @property
    def unsaved_segments(self) -> list[Segment]:
        """The segments that are only in memory."""
        return [each for each in self.segments if not isinstance(each, SegmentFile)]

    def holds(self, ids: Sequence[bytes], owner: bytes | None = None) -> set[bytes]:
        """The ids among these that have a row, and all ids of the agent or project `owner`."""
        keys = keys_of_ids(ids)
        found = set()
        for segment in self.readable():
            _, rows = segment.find(keys)
            found.update(segment.memory_ids(rows))
            if owner is not None:
                is_theirs = (segment.owners[:, :2] == key_of_id(owner)).any(axis=1)
                if is_theirs.any():
                    found.update(segment.memory_ids(np.flatnonzero(is_theirs[segment.classes])))
        return found

    def readable(self) -> tuple[Segment, ...]:
        """The segments, for a search. Raises Damaged if reading one would kill the process."""
        segments = self.segments
        if any(isinstance(each, SegmentFile) and each.is_truncated for each in segments):
            raise Damaged("a segment was truncated")
        return segments

    def wipe(self, ids: Collection[bytes] = ()) -> None:
        """Remove these memories, and overwrite all hidden rows on disk.

        A merge that may be copying one of them is interrupted, and its file is deleted.
        """
        with self._lock:
            self._hide(keys_of_ids(ids))
            is_copied = any(each.unwiped for each in self._sources)
            if not is_copied:
                self._wipe()
        if is_copied:
            with self._interrupting(), self._lock:
                self._wipe()
        self._sync()

    def verify(self) -> None:
        """Check that the files exist, and the rows of those that another program has changed."""
        with self._merging:
            if self.saved is not None and MANIFEST not in self.folder.names():
                raise Damaged("the manifest is missing")
            for each in self.files:
                with self._lock:
                    if each.was_changed():
                        each.check()
                        each.sync()

    def save(
        self, check: Callable[[], object] = lambda: None, mark: Marker = lambda server: b""
    ) -> None:
        """Write the segments in memory to a file, and record the progress with a new mark."""
        with self._merging:
            self._rewrite(
                lambda: list(filter(self._is_unsaved_and_idle, self.segments)), check, mark
            )

    def merge(self, check: Callable[[], object] = lambda: None) -> bool:
        """Do one merge of files that is due; False when none was done. `check` may raise."""
        with self._merging:
            chosen = self._files_to_merge()
            return bool(chosen) and self._rewrite(lambda: chosen, check)

    def rewrite_gaps(self, check: Callable[[], object] = lambda: None) -> None:
        """Rewrite every file that has removed rows."""
        while True:
            with self._merging:
                chosen = [each for each in self.files if each.live < each.size][:1]
                if not chosen:
                    return
                self._rewrite(chosen.copy, check)

    def stray_files(self) -> list[str]:
        """Files in the folder that are no part of the index."""
        with self._lock:
            known = {self.writing, *(each.path.name for each in self.files)}
            return [name for name in self.folder.names() if name not in known and _is_data(name)]

    def _is_unsaved_and_idle(self, segment: Segment) -> bool:
        return not isinstance(segment, SegmentFile) and segment not in self._sources

    def _hide(self, keys: Keys) -> None:
        if not len(keys):
            return
        keys, _ = np.unique(keys, return_counts=True)
        for segment in self.readable():
            _, rows = segment.find(keys)
            if len(rows):
                if isinstance(segment, SegmentFile):
                    if self.folder.is_full:
                        raise Damaged("the disk is too full to change a segment")
                    segment.is_dirty = True
                segment.hide(rows)

    def _wipe(self) -> None:
        for segment in self.readable():
            if segment.unwiped:
                if isinstance(segment, SegmentFile):
                    segment.is_dirty = True
                segment.wipe()

    def _sync(self) -> None:
        for each in self.files:
            with self._lock:
                if each.is_dirty and each in self.segments:
                    each.was_changed()  # raises if the file was replaced
                    each.sync()

    @contextmanager
    def _interrupting(self) -> Iterator[None]:
        """Take `_merging`; a running merge gives up at its next step."""
        self._interrupts.add(threading.get_ident())
        with self._merging:
            self._interrupts.remove(threading.get_ident())
            yield

    def _files_to_merge(self) -> Sequence[Segment]:
        files = self.files
        now = time.monotonic()
        self._gaps_since = {
            each.path: self._gaps_since.get(each.path, now)
            for each in files
            if each.live < each.size
        }
        for each in files:
            is_old = now - self._gaps_since.get(each.path, now) >= MAX_GAP_AGE_S
            if is_old or each.size - each.live > MAX_REMOVED_SHARE * each.size:
                return [each]
        return _similar_in_size(files)

    def _rewrite(
        self,
        choose: Callable[[], Sequence[Segment]],
        check: Callable[[], object],
        mark: Marker | None = None,
    ) -> bool:
        """Replace segments by one file; False if an erasure interrupted it. Needs `_merging`.

        With `mark` the manifest gets the present progress; otherwise it keeps the saved one.
        """

        def step() -> None:
            check()
            pause()
            if self._interrupts:
                raise _Interrupted

        with self._lock:
            self.readable()  # raises if a file was truncated
            progress = self.progress if mark else self.saved
            totals = copy.copy(self.totals)
            if progress is None:
                return False
            chosen = choose()
            rows = self.rows
            merge = Merge(chosen) if any(each.live for each in chosen) else None
            path = self.folder.new_name()
            self._sources = chosen
            self.writing = path.name
        written: list[SegmentFile] = []
        try:
            if merge is not None:
                written.append(merge.run(partial(SegmentFile.create, path), step))
            if mark is not None:
                progress = structs.replace(progress, mark=mark(progress.server), rows=rows)
            self._commit(chosen, written, progress, totals)
        except BaseException as error:
            if path.exists():
                path.unlink()
                sync_folder(path.parent)
            with self._lock:
                self._sources = ()
                self.writing = None
            if isinstance(error, _Interrupted):
                return False
            raise
        with self._lock:
            self.segments = (*(each for each in self.segments if each not in chosen), *written)
            self._sources = ()
            self.writing = None
            self.saved = progress
            if merge is not None:
                (merged,) = written
                _, removed_rows = merged.find(merge.removed_since())
                if len(removed_rows):
                    merged.is_dirty = True
                    merged.hide(removed_rows)
            self.folder.keep_only([MANIFEST, *(each.path.name for each in self.files)])
        return True

    def _commit(
        self,
        old: Sequence[Segment],
        new: Sequence[SegmentFile],
        progress: Progress,
        totals: TextTotals,
    ) -> None:
        """Make new files and all removals durable, then list the files in the manifest."""
        files = [each for each in self.files if each not in old]
        for each in new:
            each.write_checks()
            each.sync()
            files.append(each)
        self._sync()
        names = [each.path.name for each in files]
        self.folder.write(Manifest(self.model, self.dimension, progress, totals, names))


def _is_data(name: str) -> bool:
    return name.endswith(SUFFIX) or MANIFEST not in name


def _similar_in_size(segments: Sequence[Segment]) -> list[Segment]:
    """The smallest segments, as far as MERGE_RATIO calls for merging them.

    Of segments with 10, 15 and 100 rows, these are the first two. Together they have at most twice
    the size of a full segment.
    """
    small = [
        each for each in segments if each.size < FULL_ROWS and each.sizes.postings < FULL_POSTINGS
    ]
    by_size = sorted(small, key=lambda each: each.size)
    count = 0
    rows = 0
    postings = 0
    for at, each in enumerate(by_size):
        if rows >= FULL_ROWS or postings >= FULL_POSTINGS:
            break
        if at and each.size < MERGE_RATIO * rows:
            count = at + 1
        rows = rows + each.size
        postings = postings + each.sizes.postings
    return by_size[:count]
