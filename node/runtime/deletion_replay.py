"""Repeats what a database has lost, from the log of deletions, before the node loads.

Erasures get their fences back here, which hides their rows; `notices.repeat_lost` then runs them
again. Every step is idempotent, and skips rows that the database lost as well. Steps that need the
loaded node are left in the database for `late_replay`.

A new kind of protective state needs a call of `Tx.log_deletion` and an entry in `STEPS`. Kinds and
their values are a file format: add new ones, and do not change those of a release.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

import msgspec
import trio

from erasure import repeated, sealed_evidence, tombstone, users
from erasure.logged_scopes import LoggedScope
from node.access.tokens import MAX_TTL_S
from node.knowledge.derivations import GraphDerivations
from node.memory.soft_delete import soft_delete_rows
from node.runtime import late_replay
from storage.errors import StartRefused
from storage.identity import order_records, records
from storage.identity.records import FenceBody, SelectionFence, UserFence
from storage.local_node import LocalNode
from storage.memory_changes import Cause
from storage.model import MemoryId, ProjectId, Scope, ScopeKind
from storage.postgres.database_errors import ConstraintViolated
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import (
    deletion_log,
    erased_imports,
    graph_removals,
    removal_marks,
    scopes,
    tombstones,
    user_scopes,
)
from storage.rows.deletion.deletion_log import DeletionLog, Step
from storage.rows.deletion.erased_imports import MarkedText
from storage.rows.deletion.erasures import DocumentRow
from storage.rows.deletion.tombstones import Fence, Tombstone
from storage.rows.knowledge import derived_memories, mentions
from storage.rows.local import issued_tokens, node_state
from storage.rows.memory import corrections, earlier_memories, memories, revisions, sessions
from storage.rows.memory.revisions import Shared
from storage.rows.mesh import registry, withdrawals
from storage.rows.mesh.withdrawals import Withdrawal
from storage.rows.privacy import holds, orders, restrictions, subject_requests, suppressed_texts
from storage.rows.privacy.subject_requests import SubjectRequest
from storage.user_scope import UserScope

ACTOR: Final = late_replay.ACTOR
PAGE: Final = 500
SEALED: Final = ("document", "request", "order")
"""Steps that are encrypted, since they may name an officer or a case."""


@dataclass(slots=True)
class Outlook:
    """What the entries that are to be applied do in the end."""

    recovered: dict[MemoryId, int] = field(default_factory=dict)
    """For each memory or row of a graph whose deletion was undone, the last entry that did so."""
    erased: dict[ProjectId, int] = field(default_factory=dict)
    """The last erased epoch of each project."""


@dataclass(slots=True)
class Entry:
    """An entry of the log while it is applied in `tx`."""

    tx: Tx
    node: LocalNode
    number: int
    outlook: Outlook
    without_cause: list[MemoryId] = field(default_factory=list)
    """The memories that the step `deleted` of this entry has soft-deleted."""

    def unrecovered(self, ids: Sequence[MemoryId]) -> list[MemoryId]:
        """Those of the memories that no later entry recovers."""
        return [each for each in ids if self.outlook.recovered.get(each, 0) < self.number]


async def replay(db: Database, node: LocalNode, logs: Sequence[DeletionLog]) -> int:
    """Apply the entries that the database lacks, then log new ones in each of the logs.

    Returns the number applied, from the log that had the most.
    """
    applied = [await _catch_up(db, node, log) for log in logs]
    if logs:
        db.commit_deletions = partial(_commit, node, logs)
    return max(applied, default=0)


async def _catch_up(db: Database, node: LocalNode, log: DeletionLog) -> int:
    position = await db.read(deletion_log.position, log.key)
    if position is None:
        position = 0
        await db.transact(deletion_log.set_position, position, log.key)
    outlook = await trio.to_thread.run_sync(_look_ahead, log, position)
    applied = 0
    while entries := await trio.to_thread.run_sync(log.after, position, PAGE):
        if not applied:
            await db.transact(node_state.skip_lost_numbers)
        for position, steps in entries:
            await db.transact(_apply_entry, node, log.key, position, steps, outlook)
        applied += sum(bool(steps) for _, steps in entries)
    log.committed = position
    return applied


async def _commit(
    node: LocalNode, logs: Sequence[DeletionLog], tx: Tx, commit: Callable[[], Awaitable[None]]
) -> None:
    """Encrypt the SEALED steps, then log and commit."""
    tx.deletions = [
        (kind, sealed_evidence.seal(node, value) if kind in SEALED else value)
        for kind, value in tx.deletions
    ]
    for log in reversed(logs):
        commit = partial(log.commit, tx, commit)
    await commit()


def _look_ahead(log: DeletionLog, position: int) -> Outlook:
    found = Outlook()
    while entries := log.after(position, PAGE):
        for position, steps in entries:
            for kind, value in steps:
                if kind == "recovered":
                    found.recovered |= dict.fromkeys(value, position)
                elif kind == "fence" and value["scope_kind"] == ScopeKind.PROJECT:
                    fence = msgspec.convert(value, Fence)
                    project = _project_of(fence)
                    found.erased[project] = max(fence.epoch_floor, found.erased.get(project, 0))
    return found


def _project_of(fence: Fence) -> ProjectId:
    body, *_ = records.open_fence(fence.wire)
    assert isinstance(body, FenceBody)
    return body.projects[0]


async def _apply_entry(
    tx: Tx,
    node: LocalNode,
    key: str,
    number: int,
    steps: Sequence[Step],
    outlook: Outlook,
) -> None:
    entry = Entry(tx, node, number, outlook)
    for kind, value in steps:
        if kind not in STEPS:
            raise StartRefused("the log of deletions is from a newer mnemesh: install that version")
        await STEPS[kind](entry, value)
    await deletion_log.set_position(tx, number, key)


async def _tombstones(entry: Entry, value: Any) -> None:
    stones = msgspec.convert(value, list[Tombstone])
    here = {row.id for row in await memories.by_ids(entry.tx, [x.memory_id for x in stones])}
    await tombstones.insert_all(
        entry.tx,
        [
            replace(each, purged_at=None if each.memory_id in here else each.created_at)
            for each in stones
        ],
    )


async def _fence(entry: Entry, value: Any) -> None:
    tx = entry.tx
    node = entry.node
    fence = msgspec.convert(value, Fence)
    raw_id = None
    if fence.scope_kind == ScopeKind.USER:
        body, *_ = records.open_fence(fence.wire)
        assert isinstance(body, UserFence)
        user = users.scope_of(node, body)
        await late_replay.drop_restrictions(tx, node, user)
        await users.close_if_outdated(tx, node, user, fence)
        await tombstones.insert_fence(tx, fence)
        return
    if fence.scope_kind == ScopeKind.SELECTION:
        body, *_ = records.open_fence(fence.wire)
        raw_id = body.selection if isinstance(body, SelectionFence) else None
    if fence.scope_kind == ScopeKind.PROJECT:
        await _erase_of_later_mesh(entry, fence)
    scope = await node.scopes.lock_by_handle(tx, fence.scope_kind, fence.scope_handle, raw_id)
    if scope.ext_id is not None:
        await late_replay.drop_restrictions(
            tx, node, Scope(ScopeKind(fence.scope_kind), scope.ext_id)
        )
    await tombstones.insert_fence(tx, fence)
    if fence.epoch_floor > scope.closed_epoch:
        await scopes.close_epoch(tx, scope.scope_id, fence.epoch_floor)


async def _erase_of_later_mesh(entry: Entry, fence: Fence) -> None:
    """Purge what was shared in a mesh that the node joined after the backup, and then erased.

    Handles depend on the mesh, so the fence closes no scope of this database.
    """
    tx = entry.tx
    project = Scope(ScopeKind.PROJECT, _project_of(fence))
    if project.handle(entry.node.scopes.handle_key) != fence.scope_handle:
        ids = await earlier_memories.in_project(tx, project.id, fence.epoch_floor)
        await derived_memories.lock_graphs(tx, ids)
        rows = await memories.by_ids(tx, ids, lock=True)
        await tombstone.purge_with_derived(tx, entry.node, rows, actor=ACTOR)


async def _shared(entry: Entry, value: Any) -> None:
    """Move memories into their project again. Peers return the versions that were announced.

    Nobody could read them in a project that the database has lost, so they follow it only to be
    erased.
    """
    tx = entry.tx
    moved = msgspec.convert(value, Shared)
    is_known = any(each.project_id == moved.project_id for each in await registry.projects(tx))
    if not is_known and entry.outlook.erased.get(moved.project_id, 0) < moved.epoch:
        return
    ids = [row.id for row in await memories.by_ids(tx, moved.ids, lock=True) if not row.project_id]
    if not ids:
        return
    await entry.node.scopes.lock(tx, Scope(ScopeKind.PROJECT, moved.project_id))  # for its fence
    await mentions.unlink(tx, ids)
    for memory_id in ids:
        move = partial(earlier_memories.move, tx, [memory_id], moved.project_id, moved.epoch)
        try:
            async with tx.savepoint():
                await move()
        except ConstraintViolated:  # the project has the same text, as one of them lost an edit
            await memories.soft_delete(tx, [memory_id], entry.node.wall(), ACTOR, Cause.UNKNOWN)
            await move()


async def _nothing(entry: Entry, value: Any) -> None:
    """For a step that only limits what a certificate may claim."""


async def _request(entry: Entry, sealed: bytes) -> None:
    request = sealed_evidence.unseal(entry.node, sealed, SubjectRequest)
    await subject_requests.repeat(entry.tx, request)


async def _purged(entry: Entry, ids: Sequence[MemoryId]) -> None:
    """Purge what was forgotten or withdrawn. Other purges moved a memory, or retention repeats."""
    tx = entry.tx
    due = sorted(await tombstones.existing(tx, ids) | await withdrawals.withdrawn(tx, ids))
    await derived_memories.lock_graphs(tx, due)
    rows = await memories.by_ids(tx, due, lock=True)
    await tombstone.purge_with_derived(tx, entry.node, rows, actor=ACTOR)


async def _hidden(entry: Entry, value: Any) -> None:
    cause, logged = msgspec.convert(value, tuple[Cause, list[MemoryId]])
    ids = entry.unrecovered(logged)
    await _soft_delete(entry, ids, cause)
    await memories.set_cause(entry.tx, ids, cause)  # of those that were hidden already
    if cause is Cause.CALLER:  # without a row, only a mark keeps it out of another import
        lost = {*ids} - {row.id for row in await memories.by_ids(entry.tx, ids)}
        marks = [(entry.node.mark_keys.of_id(each), None) for each in lost]
        await removal_marks.store_ids(entry.tx, "", marks)


async def _deleted(entry: Entry, ids: Sequence[MemoryId]) -> None:
    """The step of release 0.7 and earlier, which has no cause."""
    entry.without_cause += await _soft_delete(entry, entry.unrecovered(ids), Cause.UNKNOWN)


async def _soft_delete(entry: Entry, ids: Sequence[MemoryId], cause: Cause) -> list[MemoryId]:
    tx = entry.tx
    node = entry.node
    live = [row for row in await memories.by_ids(tx, ids, lock=True) if row.deleted_at is None]
    own = [row for row in live if node.keys.has_agent(row.agent_id)]
    others = [row.id for row in live if not node.keys.has_agent(row.agent_id)]
    derivations = GraphDerivations(node, {row.agent_id for row in own})
    hidden = await soft_delete_rows(tx, node, derivations, own, cause, actor=ACTOR)
    return hidden + await memories.soft_delete(tx, others, node.wall(), ACTOR, cause)


async def _recovered(entry: Entry, ids: Sequence[MemoryId]) -> None:
    """Nothing is left to do: `Entry.unrecovered` has cancelled the earlier steps."""


async def _imported_texts(entry: Entry, value: Any) -> None:
    erasure_id, rows = msgspec.convert(value, tuple[str, list[MarkedText]])
    await erased_imports.store_texts(entry.tx, erasure_id, rows)


async def _graph_rows(entry: Entry, ids: Sequence[bytes]) -> None:
    await graph_removals.archive_again(entry.tx, entry.unrecovered(ids), entry.node.wall(), ACTOR)


async def _restricted(entry: Entry, ids: Sequence[MemoryId]) -> None:
    ids = entry.unrecovered(ids)
    await memories.set_cause(entry.tx, [*{*ids} & {*entry.without_cause}], Cause.RESTRICTION)
    await restrictions.restrict(entry.tx, ids, entry.node.wall())


async def _user_restricted(entry: Entry, value: Any) -> None:
    logged, restricted = msgspec.convert(value, tuple[LoggedScope, bool])
    if isinstance(user := logged.scope(entry.node), UserScope):
        row = await users.lock(entry.tx, entry.node, user)
        await user_scopes.set_restricted(entry.tx, row.scope_id, restricted=restricted)
        # The repetition of an earlier erasure would end the restriction.
        await late_replay.defer(entry.tx, "user", logged.handle, logged if restricted else None)


async def _hold(entry: Entry, value: Any) -> None:
    tx = entry.tx
    node = entry.node
    hold_id, ground, placed_at, review_at, logged, ids = msgspec.convert(
        value, tuple[int, str, datetime, datetime | None, LoggedScope | None, list[MemoryId]]
    )
    number = await holds.number_for_repeat(tx, hold_id, placed_at)
    facts = holds.HoldFacts(ground=ground, placed_by=ACTOR, review_at=review_at)
    scope = logged.scope(node) if logged else None
    if scope is None:
        await holds.place_on_memories(tx, number, ids, facts, placed_at)
        return
    if isinstance(scope, UserScope):
        await users.lock(tx, node, scope)
    row = await node.scopes.lock(tx, scope)
    await holds.place_on_scope(tx, number, row.scope_id, scope, facts, placed_at)


async def _order(entry: Entry, sealed: bytes) -> None:
    """The node puts it into effect once it has loaded; other steps do what cannot wait."""
    new = sealed_evidence.unseal(entry.node, sealed, orders.NewRecord)
    header = order_records.parse(new.wire)[0].header
    if header.kind == "hold" and new.number:
        number = await holds.number_for_repeat(entry.tx, new.number, header.placed_at)
        new = msgspec.structs.replace(new, number=number)
    await orders.repeat(entry.tx, new)


async def _released(entry: Entry, value: Any) -> None:
    hold_id, placed_at, released_at = value
    number = await holds.placed_at(entry.tx, placed_at, hold_id)
    if number is not None and await holds.release(entry.tx, number, released_at):
        await user_scopes.anonymise(entry.tx)


async def _issued(entry: Entry, value: Any) -> None:
    """A token without a record could be neither listed nor revoked, so it ends."""
    token_id, role, expires_at = value
    await issued_tokens.put_lost(entry.tx, token_id, role, entry.node.wall(), expires_at)


async def _revoked(entry: Entry, token_id: str) -> None:
    now = entry.node.wall()
    if not await issued_tokens.revoke(entry.tx, token_id, now):
        latest = now + timedelta(seconds=MAX_TTL_S)
        await issued_tokens.put_lost(entry.tx, token_id, "unknown", now, latest)


async def _moved(entry: Entry, value: Any) -> None:
    agent_id, home, hlc = value
    row = await entry.node.scopes.lock(entry.tx, Scope(ScopeKind.AGENT, agent_id))
    await scopes.set_move(entry.tx, row.scope_id, home, hlc)


async def _document(entry: Entry, sealed: bytes) -> None:
    erasure_id, document = sealed_evidence.unseal(entry.node, sealed, tuple[str, DocumentRow])
    await repeated.restore_document(entry.tx, entry.node, erasure_id, document)


def _later(kind: str) -> Callable[[Entry, Any], Awaitable[None]]:
    """A step whose value is a subject and its new state; only the last state is applied."""
    return lambda entry, value: late_replay.defer(entry.tx, kind, *value)


STEPS: Final[Mapping[str, Callable[[Entry, Any], Awaitable[object]]]] = {
    "tombstones": _tombstones,
    "erased": lambda entry, value: tombstones.insert_erased(entry.tx, **value),
    "selected": lambda entry, value: tombstones.select_memories(entry.tx, **value),
    "fence": _fence,
    "suppressed": lambda entry, value: suppressed_texts.add_digests(entry.tx, *value),
    "document": _document,
    "withdrawal": lambda entry, x: withdrawals.put(entry.tx, msgspec.convert(x, Withdrawal)),
    "shared": _shared,
    "given": _nothing,
    "edited": lambda entry, x: revisions.mark_outdated(entry.tx, x, entry.node.wall(), ACTOR),
    "request": _request,
    "purged": _purged,
    "hidden": _hidden,
    "ended": lambda entry, ids: corrections.keep_ended(entry.tx, ids),
    "deleted": _deleted,
    "recovered": _recovered,
    "sessions": lambda entry, ids: sessions.delete(entry.tx, entry.node.removal(), ids),
    "marks": lambda entry, value: removal_marks.store(entry.tx, value),
    "imported_texts": _imported_texts,
    "imported_ids": lambda entry, value: removal_marks.store_ids(entry.tx, *value),
    "unmarked_ids": lambda entry, marks: removal_marks.drop_ids(entry.tx, marks),
    "graph_rows": _graph_rows,
    "graph_emptied": lambda entry, ids: graph_removals.empty_again(entry.tx, ids),
    "restricted": _restricted,
    "user_restricted": _user_restricted,
    "order": _order,
    "hold": _hold,
    "released": _released,
    "issued": _issued,
    "revoked": _revoked,
    "ticket": lambda entry, name: node_state.drop(entry.tx, node_state.TICKETS + name),
    "moved": _moved,
    **{
        kind: _later(kind)
        for kind in ("visibility", "agent", "agent_removed", "agent_retired", "node_revoked")
    },
}
"""How each kind of step is repeated."""
