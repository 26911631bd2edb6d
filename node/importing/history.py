"""`import --history`: keeps the earlier wordings of documents, and the messages of their commits.

The present is imported first. Each earlier wording then names its successor, so that it is never
shown as current, and stays out or hidden if that one is. The commit messages come last: the latest
one on the node shows how far the log has been read. Each step can be repeated, since the source id
of an earlier wording depends only on its text and on when it ended.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from node.importing.arrivals import Arrivals
from node.importing.branches import Line
from node.importing.commit_messages import (
    commit_item,
    folders_around,
    hash_of,
    inner_source_ids,
    outer_commits,
    stored_commits,
)
from node.importing.destination import StoredText
from node.importing.documents import Documents, imported_digest
from node.importing.git_log import Commit, Repository, paths_of, with_earlier_names
from node.importing.origins import Origin
from node.importing.overwritten import restore_overwritten
from node.importing.parsers.times import iso
from node.importing.recorded_past import ended_during
from node.importing.sources import ImportItem
from node.importing.summary import Confirmed, Summary, batches
from node.importing.timeline import Timeline, changed_at
from node.importing.wordings import Pairing, Wording
from storage.sections import past_source_id

SHALLOW: Final = "left out: the commits that this shallow clone lacks; see `git fetch --unshallow`"
WITH_SECRET: Final = "left out: earlier wordings with a secret that cannot be cut out of their text"
_OF_PRESENT_ONLY: Final = ("worded_at", "keeps_past", "held_from")


class History:
    """What an import adds to the past."""

    def __init__(
        self, documents: Documents, repositories: Mapping[Path, Repository], *, restart: bool
    ) -> None:
        """Read the logs of the sources that are in `repositories`. Raises GitError.

        With `restart`, it also reads the commits that the node knows.
        """
        self.commits: list[ImportItem] = []
        self.private_files: set[Path] = set()
        """The files that were private, or that git has come to ignore, and are not shared now."""
        self._documents = documents
        self._destination = documents.destination
        self._past: list[Wording] = []
        self._dropped_commits: list[StoredText] = []
        self._left_places: list[Wording] = []  # of sections whose memory stays current
        self._dated_by_log: set[Wording] = set()  # known sections that get the dates of the log
        self._recorded_until: dict[Wording, datetime] = {}
        self._of_moves = Summary()
        documents.compare(with_commits=True)
        with ExitStack() as self._open_logs:
            timelines = [self._read_log(*each, restart=restart) for each in repositories.items()]
            older_than_log = self._add_stored_wordings()
            self._dated_by_log |= restore_overwritten(self._destination, timelines, older_than_log)
            for timeline in timelines:
                self._date_deleted(timeline)
        self._settle_times()
        self._yield_to_recorded()
        self._date_lines()
        for each in self._past:
            if each.item.keeps_secret and _is_new(each):
                documents.notes.append((WITH_SECRET, each.item.place))

    @property
    def removed_ids(self) -> set[str]:
        """The memories that a commit has removed, even if it left a file or folder empty."""
        return {each.memory.id for each in self._past if each.memory and each.is_removed_by_commit}

    def count(self, stale: Sequence[StoredText], summary: Summary) -> None:
        """Count for a dry run what `finish` would add, at most."""
        ending = {each.memory.id for each in self._past if each.memory} | {x.id for x in stale}
        ending -= {each.memory.id for each in self._documents.present if each.memory}
        summary.earlier = len(ending) + sum(map(_is_new, self._past)) + len(self._left_places)
        summary.commits = len(self.commits)

    def _read_log(self, source: Path, repository: Repository, *, restart: bool) -> Timeline:
        documents = self._documents
        origin = Origin.of(source)
        root = source.resolve()
        around = folders_around(root, repository.whole().folder)
        stored = outer_commits(self._destination, repository, around)
        stored |= stored_commits(documents.commit_memories, origin)
        line = Line(repository, stored, documents.now)
        commits = line.commits
        known = 0 if restart else line.known
        extended = Arrivals(repository, documents.sources).add_to(commits)
        hashes = [each.hash for each in extended]
        extended_known = hashes.index(commits[known - 1].hash) + 1 if known else 0
        timeline = self._open_logs.enter_context(documents.timeline(repository, extended, source))
        timeline.private |= repository.ignored_among(paths_of(commits))
        timeline.read_after(extended_known)
        self._past += timeline.past
        present = [x for x in documents.present if x.item.file and x.item.file.is_relative_to(root)]
        if not stored:
            self._dated_by_log.update(x for x in (*present, *timeline.past) if x.is_committed)
        if not known and repository.is_shallow():
            documents.notes.append((SHALLOW, source.name))

        self._dropped_commits += line.dropped
        if line.rejoined_at is not None:
            delayed = (each for each in timeline.past if each.since == line.rejoined_at)
            self._recorded_until |= dict.fromkeys(delayed, line.rejoined_at)

        private = with_earlier_names(timeline.private, commits)
        self.private_files |= private - documents.by_file.keys()
        if not any(each.resolve() in around for each in documents.existing):
            new = [each for each in commits[known:] if each.hash not in stored]
            self._add_messages(new, root, repository, timeline.private)
        return timeline

    def _add_messages(
        self, commits: Sequence[Commit], root: Path, repository: Repository, private: set[Path]
    ) -> None:
        documents = self._documents
        origin = Origin.of(root)
        source_ids: dict[str, list[str]] = defaultdict(list)
        for each in documents.commit_memories:
            source_ids[hash_of(each)].append(each.source_id)
        for commit in commits:
            inner = inner_source_ids(commit, root, source_ids[commit.hash])
            item = commit_item(commit, origin, repository.folder, private, documents.extras, inner)
            if item is not None:
                self.commits.append(item)

    def _date_deleted(self, timeline: Timeline) -> None:
        """Date the sections that no new commit has changed, and whose memories are gone."""
        followers = {each.successor for each in self._past}
        new = (x for x in self._documents.present if x.memory is None and x not in followers)
        lacking = [each for each in new if each.since is None]
        copies = timeline.dated_copies(lacking) if lacking else {}
        recorded = ended_during(self._destination, copies.values())
        for wording, copy in copies.items():
            if not recorded[copy]:  # otherwise it was removed, and a checkout has brought it back
                wording.take_dates(copy)

    def _add_stored_wordings(self) -> list[Wording]:
        """Find the node's wordings in the log, and add those that no commit has.

        Returns the wordings from before the commits that were read for which it found no memory.
        """
        documents = self._documents
        moved = dict(documents.moved)
        pairing = Pairing([*documents.gone, *moved], reversed(self._past))
        for stored, logged in pairing.by(lambda each: (each.item.trail, imported_digest(each))):
            if stored not in moved:
                logged.memory = stored.memory
            elif logged.since is None:
                self._leave_place(logged, moved[stored])
        without_memory = self._add_returned(each for each in pairing.new if each.since is None)

        for stored in (each for each in pairing.old if each in moved):
            arrived = moved[stored]
            arrived.since = arrived.since if arrived.is_committed else documents.now
            self._leave_place(stored, arrived)
        unlogged = [each for each in pairing.old if each not in moved]
        self._link_unlogged(unlogged)
        self._past += unlogged
        return without_memory

    def _add_returned(self, older_than_log: Iterable[Wording]) -> list[Wording]:
        """A text that was changed back keeps its memory, but not its time. Returns the others."""
        known = (x for x in self._documents.present if x.memory is not None and x.is_committed)
        pairing = Pairing(older_than_log, known)
        for left, returned in pairing.by(lambda each: (each.item.trail, each.content)):
            self._leave_place(left, returned)
        return pairing.old

    def _leave_place(self, left: Wording, present: Wording) -> None:
        """Record the time that a memory has spent in a place, before it gets a new one."""
        assert present.memory is not None
        body = {**present.item.body, **left.item.body}
        body["created_at"] = iso(present.memory.created_at)
        copy = Wording(replace(left.item, body=body), since=present.memory.since, successor=present)
        copy.until = left.until
        present.id = present.memory.id
        self._left_places.append(copy)

    def _link_unlogged(self, unlogged: Sequence[Wording]) -> None:
        """Give each the oldest new wording of its section as its successor."""
        documents = self._documents
        followed = {each.successor for each in self._past if each.memory or _is_new(each)}
        logged = [each for each in reversed(self._past) if _is_new(each)]
        new = [each for each in documents.present if each.memory is None]
        pairing = Pairing(unlogged, (each for each in logged + new if each not in followed))
        for old, successor in pairing.edits({}):
            old.successor = successor
        files = {each[0].item.trail: file for file, each in documents.by_file.items()}
        for old in pairing.old:
            file = files.get(old.item.trail)
            assert old.since is not None
            old.until = changed_at(file, documents.now, old.since) if file else documents.now

    def _settle_times(self) -> None:
        """Let each wording end when its successor begins, and not before it began itself."""
        documents = self._documents
        left = {each.successor for each in self._left_places}
        for each in documents.present:
            assert each.item.file is not None
            if each.memory and each not in left and each not in self._dated_by_log:
                each.since = each.memory.since
            each.since = each.since or changed_at(each.item.file, documents.now)
        for each in self._past:
            if each.memory and each not in self._dated_by_log:
                each.since = each.memory.since
        for each in reversed(self._past + self._left_places):  # the oldest first
            if each.since is not None:
                self._settle_end(each, each.since)

    def _settle_end(self, wording: Wording, since: datetime) -> None:
        successor = wording.successor
        is_copy = wording in self._left_places
        if successor is not None and successor.since is not None:
            is_fixed = successor.memory is not None and not is_copy
            if successor.since <= since and not is_fixed:  # as for a file that `cp -p` has copied
                successor.since = since if successor.is_committed else self._documents.now
            if not (is_copy and wording.until):
                wording.until = successor.since
        wording.until = max(wording.until or self._documents.now, since)

    def _yield_to_recorded(self) -> None:
        """Let no new wording hold in a time for which the node has another of its section."""
        earlier = [each for each in self._past if _is_new(each)]
        present = [each for each in self._documents.present if each.memory is None]
        in_log = {_past_source_id(each): each for each in earlier}
        for wording, overlapping in ended_during(self._destination, earlier + present).items():
            assert wording.since is not None
            own = [x.memory.since for x in overlapping if in_log.get(x.memory.source_id) is wording]
            others = [each for each in overlapping if each.memory.source_id not in in_log]
            start = min([wording.since, *own])
            wording.since = max([start, *(each.until for each in others)])
            if others and wording.until is not None:
                digests = {each.memory.content_digest for each in others}
                is_on_node = not own and imported_digest(wording) in digests
                self._recorded_until[wording] = wording.until if is_on_node else wording.since

    def _date_lines(self) -> None:
        self._documents.date_lines()
        followers = {each.successor for each in self._past}
        for each in self._documents.present:
            assert each.since is not None
            body = each.item.body
            body["keeps_past"] = True
            if each in self._dated_by_log and "worded_at" in body:
                body.setdefault("created_at", body["worded_at"])
            is_new = each.memory is None and (each.is_committed or each in followers)
            if is_new or each in self._dated_by_log:
                body["held_from"] = iso(each.since)

    def move(self) -> None:
        """Move the memories of moved sections; call it before the present is imported."""
        self._store(self._left_places, self._of_moves)
        arrived = {each.successor for each in self._left_places}

        def held_from(each: Wording) -> dict[str, str]:
            return {"held_from": iso(each.since)} if each in arrived and each.since else {}

        self._documents.move(held_from)

    def finish(self, confirmed: Confirmed, stale: Sequence[StoredText], summary: Summary) -> None:
        """Store the past, after the present. `stale` are the memories that the sources lack."""
        for each in self._documents.present:
            each.id = confirmed.by_source_id.get(each.source_id)
        summary.earlier += self._of_moves.earlier
        for failure in self._of_moves.failures:
            summary.fail(**failure)
        stale_ids = {each.id for each in stale}
        with_secrets = self._documents.ids_with_secrets() - confirmed.ids
        earlier: dict[Wording | None, list[Wording]] = defaultdict(list)
        for each in self._past:
            earlier[each.successor].append(each)
        later: Sequence[Wording | None] = [None, *self._documents.present]
        while wave := [each for successor in later for each in earlier.get(successor, ())]:
            self._end([x for x in wave if _has_ended(x, confirmed.ids, stale_ids)], summary)
            self._store([each for each in wave if self._is_to_store(each)], summary)
            for each in wave:
                if each.memory is not None:
                    each.id = each.memory.id
                elif each.successor is not None and self._is_skipped(each):
                    each.id = each.successor.id
            later = wave

        seen = {each.memory.id for each in self._past if each.memory}
        others = [each for each in stale if each.id not in seen]
        now = iso(self._documents.now)
        ended = (*others, *self._dropped_commits)
        self._destination.place({"id": each.id, "superseded_at": now} for each in ended)
        summary.earlier += len(others)
        for memory_id in with_secrets:
            self._destination.make_private(memory_id)
        summary.commits += sum(map(_was_stored, self._send(self.commits, summary)))

    def _is_skipped(self, wording: Wording) -> bool:
        """Whether it is not stored, although the wordings before it are."""
        return self._is_recorded(wording) or (wording.item.keeps_secret and _is_new(wording))

    def _is_recorded(self, wording: Wording) -> bool:
        until = self._recorded_until.get(wording)
        return until is not None and wording.until is not None and wording.until <= until

    def _is_to_store(self, wording: Wording) -> bool:
        is_left_out = wording.successor is not None and wording.successor.id is None
        return _is_new(wording) and not is_left_out and not self._is_skipped(wording)

    def _end(self, wordings: Sequence[Wording], summary: Summary) -> None:
        """End the memories that the node had as current."""
        self._destination.place(
            {"id": each.memory.id, "position": each.item.body["position"], **_past_fields(each)}
            for each in wordings
            if each.memory
        )
        summary.earlier += len(wordings)

    def _store(self, wordings: Sequence[Wording], summary: Summary) -> None:
        results = self._send([_past_item(each) for each in wordings], summary)
        for wording, result in zip(wordings, results, strict=True):
            wording.id = None if "error" in result else result["id"]
        summary.earlier += sum(map(_was_stored, results))

    def _send(self, items: Sequence[ImportItem], summary: Summary) -> list[dict[str, Any]]:
        results = []
        for batch in batches(items):
            results += self._destination.store(x.body for x in batch if isinstance(x, ImportItem))
        for item, result in zip(items, results, strict=True):
            summary.note(item, result)
        return results


def _is_new(wording: Wording) -> bool:
    """Whether it is a wording of the commits that were read, and may be stored."""
    expiry = wording.item.body.get("expires_at")
    if wording.is_private or (expiry and datetime.fromisoformat(expiry) <= datetime.now(UTC)):
        return False
    return wording.memory is None and wording.since is not None


def _has_ended(wording: Wording, confirmed: Collection[str], stale: Collection[str]) -> bool:
    """A file that is merely missing or unreadable ends no memory."""
    if wording.memory is None or wording.memory.id in confirmed:
        return False
    is_replaced = wording.successor is not None and wording.successor.id is not None
    return is_replaced or wording.is_removed_by_commit or wording.memory.id in stale


def _was_stored(result: Mapping[str, Any]) -> bool:
    return "error" not in result and not result["deduped"]


def _past_source_id(wording: Wording) -> str:
    assert wording.until is not None
    return past_source_id(wording.source_id, f"{wording.until.timestamp():.3f} {wording.content}")


def _past_fields(wording: Wording) -> dict[str, Any]:
    """Its source id, times and successor."""
    assert wording.since is not None
    assert wording.until is not None
    body = wording.item.body
    created_at = wording.item.heading_date or wording.written_at or wording.since
    return {
        "source_id": _past_source_id(wording),
        "created_at": body.get("created_at") or iso(created_at),
        "held_from": iso(wording.since),
        "superseded_at": iso(wording.until),
        "superseded_by": wording.successor and wording.successor.id,
    }


def _past_item(wording: Wording) -> ImportItem:
    body = {name: each for name, each in wording.item.body.items() if name not in _OF_PRESENT_ONLY}
    body |= _past_fields(wording)
    body["previous_source_ids"] = [body["source_id"]]  # so it is compared with forgotten texts
    body["scrub"] = True
    return ImportItem(f"{wording.item.place} (earlier)", body)
