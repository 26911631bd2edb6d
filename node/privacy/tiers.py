"""The caches and files outside PostgreSQL (tiers) from which an erasure must remove memories."""

from __future__ import annotations

import os
import shutil
from bisect import bisect_right
from collections.abc import Callable, Collection
from ctypes import CDLL, CFUNCTYPE, c_char_p, c_size_t, c_void_p
from functools import partial
from pathlib import Path
from typing import Final

import trio

from erasure.tier_registry import ExternalTier, Probe, Target, TierRegistry
from gossip.cores.profile import KnownProfiles
from gossip.drivers.copies.relay_cache import RelayCache, RelayedDiff
from gossip.drivers.links.pending_replies import RunningQuestion
from gossip.questions.digest_pull import MemberDigests
from gossip.questions.own_digests import OwnDigests
from node.agents.directory import AgentDirectory
from node.index.cold_tier import ColdTier
from node.index.map_cache import MapCache
from node.index.residency import Residency
from node.index.snapshot_schedule import Snapshots
from node.process.workspace import Workspace
from node.publisher import Publisher
from node.search.walk_report import WalkReport
from node.workers.memory_summary import SummaryFile
from storage.cold.files import SUFFIX, count_keys
from storage.cold.segment import Damaged, key_of_id
from storage.durable_files import sync_folder
from storage.foreground import pause
from storage.memory_changes import MemoryChanges
from storage.model import ID_BYTES, OWNERS, AgentId, MemoryId, Scope, ScopeKind, id_text
from storage.paths import is_folder
from storage.postgres.pool import Database
from storage.rows.deletion.scopes import OpenEpochs, ScopeKey, drop_epochs
from storage.rows.memory import memories
from storage.text.terms import clear_caches
from storage.words.word_index import WordIndex

SEARCHED_IDS: Final = 20
"""Maximum memory ids to search for in a snapshot's bytes, in addition to the scope's id."""
CHUNK: Final = 1 << 18
"""Bytes of a snapshot that are searched at a time."""
_MEMMEM: Final = CFUNCTYPE(c_void_p, c_char_p, c_size_t, c_char_p, c_size_t)(("memmem", CDLL(None)))
"""The C library's substring search: 1.7 times as fast as `in`, and it releases the GIL."""


def build_tiers(
    db: Database,
    publisher: Publisher,
    residency: Residency,
    relay: RelayCache,
    profiles: KnownProfiles,
    digests: MemberDigests,
    questions: dict[bytes, RunningQuestion],
    workspace: Workspace,
    snapshots: Snapshots,
    summary: SummaryFile,
    cold: ColdTier,
    rewrites: Callable[[], bool],
    *others: ExternalTier,
) -> TierRegistry:
    """Build the registry of these tiers, with the read paths that verification probes.

    Covers the hot graph, word index, snapshots, relay cache (gossip messages kept for forwarding),
    profiles, digests, running queries, cached 2D or 3D projections of vectors, identity files (a
    person's description of an agent), `MEMORY.md`, the spool of hooks and the cold index, whose
    files are replaced rather than overwritten if `rewrites` says so.
    """

    async def by_id(ids: Collection[MemoryId]) -> int:
        return len(await db.read(memories.by_ids, list(ids)))

    async def reloadable(ids: Collection[MemoryId]) -> int:
        return len(await db.read(memories.with_vectors, list(ids), residency.model))

    return TierRegistry(
        graph=residency.graph,
        memory=(
            _relayed(relay),
            _profiles(profiles),
            _digests(residency.digests, digests),
            _questions(questions),
            _words(residency.words),
            _maps(residency.maps),
            _snapshot(snapshots),
            _cold(cold, publisher, rewrites),
            _agent_files(workspace.agents),
            _summary(summary),
            *others,
        ),
        probes=(
            Probe("fetch by id", by_id),
            Probe("re-load of cold rows", reloadable),
        ),
    )


async def drop_scope(
    publisher: Publisher,
    residency: Residency,
    relay: RelayCache,
    agents: AgentDirectory,
    epochs: dict[ScopeKey, OpenEpochs],
    last_walks: dict[AgentId, WalkReport],
    scope: Scope,
) -> None:
    """Drop the cached data of a scope whose erasure has begun, and refuse further inserts."""
    await publisher.publish(MemoryChanges(erased_scope=scope))
    if relay.size_bytes:
        relay.drop(relay.ids_of_scope(scope.id))
    if residency.digests.in_use:
        residency.digests.drop()
    drop_epochs(epochs, scope.id)  # cached generation numbers, which each erasure raises
    last_walks.clear()  # other agents' graph traversals can name entities of the scope
    if scope.kind is ScopeKind.AGENT:
        await agents.erase(scope.id)


def _relayed(relay: RelayCache) -> ExternalTier:
    def is_of_user(target: Target, diff: RelayedDiff) -> bool:
        """A node that only forwards a diff has no row by which to find it."""
        user = target.user
        return user is not None and user.covers(diff.agent_id, diff.project_id, diff.user_id)

    def named(target: Target) -> list[str]:
        diffs = set(relay.ids_of_memories(target.ids))
        diffs |= {each.diff_id for each in relay.diffs() if is_of_user(target, each)}
        if target.scope is not None and target.whole_scope:
            diffs |= set(relay.ids_of_scope(target.scope.id))
        return [diff_id.hex() for diff_id in sorted(diffs)]

    def remove(_: Target, names: Collection[str]) -> None:
        relay.drop([bytes.fromhex(name) for name in names])

    def count(target: Target) -> int:
        ids = {*target.ids, *_whole(target)}
        return sum(
            not ids.isdisjoint((each.memory_id, each.agent_id, each.project_id))
            or is_of_user(target, each)
            for each in relay.diffs()
        )

    return ExternalTier("mem.gossip", named, remove, count)


def _profiles(profiles: KnownProfiles) -> ExternalTier:
    """Interest profiles: all of an erased project, or those of an erased agent's home.

    The home is known from the fence, since the agent's cards are deleted first.
    """

    def named(target: Target) -> list[str]:
        whole = _whole(target)
        fence = target.fence
        keys = {key for key in [*profiles.known] if key[1] in whole}
        if whole and fence is not None and fence.home is not None:
            keys |= {(fence.home, project_id) for project_id in fence.projects}
        return [f"{key[0].hex()}:{key[1].hex()}" for key in sorted(keys & {*profiles.known})]

    def remove(_: Target, names: Collection[str]) -> None:
        for name in names:
            node_id, project_id = name.split(":")
            profiles.known.pop((bytes.fromhex(node_id), bytes.fromhex(project_id)), None)

    def count(target: Target) -> int:
        """Count the project's profiles, or those of the home that predate the fence."""
        whole = _whole(target)
        fence = target.fence
        return sum(
            project_id in whole
            or (
                bool(whole)
                and fence is not None
                and (fence.home == node_id and project_id in fence.projects)
                and profile.version < fence.hlc
            )
            for (node_id, project_id), (profile, _) in [*profiles.known.items()]
        )

    return ExternalTier("mem.profiles", named, remove, count)


def _digests(own: OwnDigests, members: MemberDigests) -> ExternalTier:
    """Digests: all of the project of an erased scope, since members also describe copies.

    The fence of an agent or project already invalidates this node's own digests, which are then
    rebuilt. Digests that cover a memory of the target are dropped here.
    """

    def named(target: Target) -> list[str]:
        whole = _whole(target)
        fence = target.fence
        keys = {key for key in [*members.pulled_ms] if key[1] in whole}
        if whole and fence is not None and fence.home is not None:
            keys |= {key for key in [*members.pulled_ms] if key[1] in fence.projects}
        described = own.described().items()
        mine = [project for project, rows in described if any(one in rows for one in target.ids)]
        return [
            *(f"{key[0].hex()}:{key[1].hex()}" for key in sorted(keys & {*members.pulled_ms})),
            *(f":{project.hex()}" for project in sorted(mine)),
        ]

    def remove(_: Target, names: Collection[str]) -> None:
        own.drop()
        for name in names:
            node_id, project_id = name.split(":")
            if node_id:
                members.forget(bytes.fromhex(node_id), bytes.fromhex(project_id))

    def count(target: Target) -> int:
        """Count the digests that cover the target, or are the home's and predate the fence."""
        whole = _whole(target)
        fence = target.fence
        old = sum(
            head.project in whole
            or (
                bool(whole)
                and fence is not None
                and (fence.home == head.node_id and head.project in fence.projects)
                and head.version < fence.hlc
            )
            for head in members.known.heads()
        )
        return old + len(own.holding(target.ids))

    return ExternalTier("mem.digests", named, remove, count)


def _questions(questions: dict[bytes, RunningQuestion]) -> ExternalTier:
    """Queries to peers begun before the fence, whose replies may contain data of the scope.

    Hits of later ones are checked against the fence.
    """

    def named(target: Target) -> list[str]:
        fence = target.fence
        return [
            number.hex()
            for number, each in sorted(questions.copy().items())
            if _whole(target) and (fence is None or each.began <= fence.hlc)
        ]

    def remove(_: Target, names: Collection[str]) -> None:
        for name in names:
            running = questions.get(bytes.fromhex(name))
            if running is not None:
                trio.from_thread.run(running.end)

    def count(target: Target) -> int:
        """The number of running queries that began before the fence."""
        if not _whole(target):
            return 0
        began = sorted(each.began for each in [*questions.values()])
        return len(began) if target.fence is None else bisect_right(began, target.fence.hlc)

    return ExternalTier("mem.questions", named, remove, count)


def _words(words: WordIndex) -> ExternalTier:
    """Postings of the word index, also those of memories that have left the hot graph."""

    def held(target: Target) -> list[str]:
        return [memory_id.hex() for memory_id in sorted(words.holds(target.ids))]

    def remove(target: Target, _: Collection[str]) -> None:
        words.erase(target.ids)

    def count(target: Target) -> int:
        if target.user is not None:  # by id: users are erased too often to read the whole index
            return len(words.holds(target.ids))
        return sum(map(frozenset(target.ids).__contains__, words.ids()))

    return ExternalTier("mem.words", held, remove, count)


def _maps(maps: MapCache) -> ExternalTier:
    """Cached projections that include a memory of the target."""

    def remove(target: Target, _: Collection[str]) -> None:
        maps.removed(target.ids)

    return ExternalTier(
        "mem.maps",
        lambda target: maps.holding(target.ids),
        remove,
        lambda target: maps.count(target.ids),
    )


def _snapshot(snapshots: Snapshots) -> ExternalTier:
    """Snapshots of the hot graph; those that contain the target are deleted.

    Erasing a user or a selection also deletes snapshots with memories that were
    forgotten (deleted singly, by tombstone) earlier, which no search can list.
    """
    folder = snapshots.folder

    def holding(target: Target) -> list[str]:
        if snapshots.has_forgotten and target.scope and target.scope.kind not in OWNERS:
            return folder.file_names()
        return folder.holders_of({*target.ids, *_whole(target)})

    def remove(_: Target, names: Collection[str]) -> None:
        snapshots.drop(names)

    def count(target: Target) -> int:
        """Count files that contain the scope's id or a sampled memory id at any byte offset."""
        needles = [*_whole(target), *target.ids[:SEARCHED_IDS]]
        return (
            sum(_contains(path, needles) for path in folder.path.parent.iterdir()) if needles else 0
        )

    return ExternalTier("file.snapshot", holding, remove, count)


def _cold(cold: ColdTier, publisher: Publisher, rewrites: Callable[[], bool]) -> ExternalTier:
    """The codes and postings in the cold index. Takes time in proportion to the target."""
    index = cold.index

    def held(target: Target) -> list[str]:
        """Also overwrites what was deleted earlier, which the target does not list."""
        try:
            ids = index.holds(target.ids, next(iter(_whole(target)), None))
        except Damaged as error:  # `erase` then deletes all files
            cold.report_damage(error)
            ids = set()
        trio.from_thread.run(publisher.publish, MemoryChanges(erased=[*target.ids]))
        remove(target, ())
        return [memory_id.hex() for memory_id in sorted({*ids, *index.holds(target.ids)})]

    def remove(_: Target, names: Collection[str]) -> None:
        ids = [bytes.fromhex(name) for name in names]
        trio.from_thread.run(partial(cold.erase, ids, rewrite=rewrites()))
        clear_caches()

    def count(target: Target) -> int:
        """Search the files on disk, and the rows that are not saved yet."""
        keys = {key_of_id(memory_id) for memory_id in target.ids}
        owner = next(map(key_of_id, _whole(target)), None)
        left = len(index.stray_files())
        for name in index.folder.names():
            if name.endswith(SUFFIX) and name != index.writing:
                left += count_keys(index.folder.path / name, keys, owner)
        for segment in index.unsaved_segments:
            left += len(keys.intersection(segment.keys.tolist()))
            left += int((segment.owners[:, :2] == owner).sum()) if owner else 0
        return left

    return ExternalTier("file.cold", held, remove, count)


def _agent_files(folder: Path) -> ExternalTier:
    """Identity files of an agent of this node, in a folder with the agent's id as its name."""

    def found(target: Target) -> list[str]:
        if target.whole_agent is None:
            return []
        names: list[str] = []
        for top in folder.iterdir() if is_folder(folder) else ():
            if not top.name.startswith(id_text(target.whole_agent)):
                continue
            files = [each for each in top.rglob("*") if not each.is_dir()]
            names += [str(each.relative_to(folder)) for each in files or [top]]
        return names

    def remove(_: Target, names: Collection[str]) -> None:
        for top in {Path(name).parts[0] for name in names}:
            path = folder / top
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        sync_folder(folder)

    def count(target: Target) -> int:
        if target.whole_agent is None:
            return 0
        name = id_text(target.whole_agent)
        return sum(
            name in f"{place}/{each}"
            for place, folders, files in os.walk(folder)
            for each in (*folders, *files)
        )

    return ExternalTier("file.agent", found, remove, count)


def _summary(summary: SummaryFile) -> ExternalTier:
    """`MEMORY.md`, if it names a memory of the target."""

    def found(target: Target) -> list[str]:
        return [summary.path.name] if summary.holds(target.ids) else []

    def remove(_: Target, names: Collection[str]) -> None:
        if names:
            trio.from_thread.run_sync(summary.drop)

    return ExternalTier("file.agent", found, remove, lambda target: summary.count(target.ids))


def _whole(target: Target) -> tuple[bytes, ...]:
    """The scope's id in a tuple if a whole agent or project is erased, else an empty tuple."""
    return (target.scope.id,) if target.scope is not None and target.whole_scope else ()


def _contains(path: Path, needles: Collection[bytes]) -> bool:
    overlap = b""
    try:
        with path.open("rb") as file:
            for part in iter(partial(file.read, CHUNK), b""):
                pause()  # gives way to running searches
                seam = overlap + part[:ID_BYTES]
                if any(one in seam or _MEMMEM(part, len(part), one, len(one)) for one in needles):
                    return True
                overlap = part[-ID_BYTES:]
    except FileNotFoundError:  # replaced by a newer snapshot since the folder was listed
        return False
    return False
