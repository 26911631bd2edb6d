"""Writes new memories: row, vector, history, announcement and deliveries in one commit.

There are two paths. Independent drafts (unsaved memories) are inserted by one guarded statement,
and conflicts fall back to a multi-statement transaction. A batch always uses that transaction.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import NamedTuple, TypeAlias, TypeGuard

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from gossip.hooks import Announced
from node.index.context import IndexContext
from node.index.correction_index import NO_ROLE, Predecessor
from node.memory.context import WriteContext
from node.memory.imports.exported_memory import (
    ExportedMemory,
    Owner,
    find_copies,
    link_to_originals,
)
from node.memory.settings import Quotas
from node.memory.soft_delete import expire_rows
from node.memory.superseding import marks
from node.memory.superseding.replacement import as_successor, lock_replaced, take_over
from node.memory.writing import late_writes
from node.memory.writing.drafts import PreparedDraft, new_memory
from node.memory.writing.quotas import QuotaExceeded, Usages, size_of
from node.memory.writing.versions import announcement
from storage.errors import (
    Conflict,
    MnemeshError,
    NotHome,
    SaveFailed,
    ScopeErased,
    Tombstoned,
)
from storage.memory_changes import MemoryChanges
from storage.model import AgentId, Memory, MemoryId, ProjectId, id_text
from storage.postgres.database_errors import CommitUnknown
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, tombstones, user_scopes
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.deletion.scopes import Epochs, ExpectedEpoch, OpenEpochs, ScopeKey
from storage.rows.deletion.user_scopes import UserRestricted
from storage.rows.maintenance import memory_jobs
from storage.rows.memory import duplicates, memories, new_memories
from storage.rows.memory.corrections import Mark
from storage.rows.memory.duplicates import KeyedWrite, Repeats
from storage.rows.memory.new_memories import NewMemory

MAX_CONFLICTS = 4
"""Maximum insert attempts per draft: it can conflict by source id, idempotency key and text."""


class RememberResult(msgspec.Struct, frozen=True):
    """The stored row; `deduped` if the memory already existed and nothing was inserted.

    `merged` are the fields that the call changed in it, and `scrubbed` says that the node has
    removed something from its text.
    """

    memory: Memory
    deduped: bool
    merged: tuple[str, ...] = ()
    scrubbed: bool = False


class KeyReused(Conflict):
    """The idempotency key belongs to another request."""

    code = "key_reused"


class NeedsVectors(Exception):
    """Drafts that were taken for duplicates, and so were not embedded, are new after all."""

    def __init__(self, positions: Collection[int]) -> None:
        self.positions = positions


Outcome: TypeAlias = RememberResult | MnemeshError


class CommittedBatch(NamedTuple):
    """A commit that is still to be published, with the outcomes in the order of its batch."""

    outcomes: list[Outcome]
    changes: MemoryChanges


async def write_group(context: WriteContext, batch: Sequence[PreparedDraft]) -> CommittedBatch:
    """Store drafts of independent callers, for `publish_group`.

    Rows of the single statement stay if the fallback transaction fails; its error becomes the
    outcome of the remaining drafts. Raises NoSpace, and CommitUnknown or DatabaseUnavailable if no
    row is known to be stored.
    """
    context.db.check_space()
    changes = MemoryChanges()
    try:
        inserted = await _insert_without_conflicts(context, batch, changes)
    except CommitUnknown:
        await context.publisher.publish_doubt(changes)
        raise
    if not inserted:
        return CommittedBatch(*await context.publisher.transact(_transaction, context, batch))
    outcomes: dict[int, Outcome] = {
        position: RememberResult(memory, deduped=False) for position, memory in inserted.items()
    }
    if others := [position for position in range(len(batch)) if position not in inserted]:
        await context.publisher.publish(changes)
        changes = MemoryChanges()
        with trio.CancelScope(shield=True):
            try:
                left = [batch[position] for position in others]
                results, changes = await context.publisher.transact(_transaction, context, left)
            except MnemeshError as error:
                results = [error] * len(others)
        outcomes |= zip(others, results, strict=True)
    return CommittedBatch([outcomes[position] for position in range(len(batch))], changes)


async def publish_group(context: WriteContext, written: CommittedBatch) -> list[Outcome]:
    """Publish a commit of `write_group`, while the next may be under way; returns its outcomes."""
    await context.publisher.publish(written.changes)
    return written.outcomes


async def write_batch(
    context: WriteContext, batch: Sequence[PreparedDraft], *, whole: bool = False
) -> list[Outcome]:
    """Store drafts in one transaction; the outcome of a rejected draft is its error.

    With `whole` the batch is atomic: the first error is raised and nothing is stored. Raises
    NeedsVectors, with nothing stored either.
    """
    context.db.check_space()
    return await context.publisher.commit(_transaction, context, batch, whole=whole)


async def _insert_without_conflicts(
    context: WriteContext, batch: Sequence[PreparedDraft], changes: MemoryChanges
) -> dict[int, Memory]:
    """Insert with a single statement, which also records the first step of each walk.

    Returns the stored rows by position, and notes them in `changes`.

    Nothing is stored when there are quotas, or when an epoch (erasure generation) is unknown or has
    changed: usages and epochs need the transaction. So do drafts of agents with derived data,
    which are left out, as are drafts that replace other
    memories, and drafts that have waited. The transaction also decides about drafts that may repeat
    a removed memory.
    """
    if context.settings.quotas != Quotas():
        return {}
    now = context.now()
    admitted: dict[int, Memory] = {}
    expected: set[ExpectedEpoch] = set()
    for position, draft in enumerate(batch):
        if draft.draft.captured_at is not None:
            continue
        if draft.draft.replaces or context.derivations.follows(draft.draft.agent_id):
            continue
        epochs = context.epochs.get(draft.scope)  # scope: its agent and project
        if epochs is None:
            return {}
        admitted[position] = new_memory(context, draft, epochs.written, now)
        expected.update(epochs.expected)
    new = _with_announcements(context, batch, admitted, now)
    if not new:
        return {}
    heard = context.deliveries.with_recipients(new.values())

    async def deliver(tx: Tx, added: set[MemoryId]) -> None:
        stored = [each for each in heard if each.memory.id in added]
        await context.deliveries.deliver(tx, stored)
        changes.recipients = tx.changes.recipients

    insert = partial(
        new_memories.insert_and_commit,
        context.db,
        context.embedder.model_id,
        [new[position] for position in _lock_order(batch) if position in new],
        expected,
        late_writes.suspicious_marks(context, [batch[position] for position in new]),
        before_commit=deliver if heard else None,
        is_importing=context.residency.is_importing,
    )
    if signed := [made.diff for made in new.values() if made.diff is not None]:
        with context.start_walks(signed) as walks:
            added = await insert(steps=walks.steps)
            walks.committed(added)
        changes.has_queued_for_peers = bool(
            {diff.memory_id for diff in signed} & added - walks.done
        )
    else:
        added = await insert()
    inserted = {at: made for at, made in new.items() if made.memory.id in added}
    for made in inserted.values():
        changes.add(made.memory, made.vector)
    return {at: made.memory for at, made in inserted.items()}


async def _transaction(
    tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft], *, whole: bool = False
) -> list[Outcome]:
    outcomes, announced = await store_batch(tx, context, batch, whole=whole)
    await context.deliveries.deliver(tx, announced)
    return outcomes


async def store_batch(
    tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft], *, whole: bool
) -> tuple[list[Outcome], list[Announced]]:
    """`write_batch` in the caller's transaction, which delivers the announced ones at its end."""
    now = context.now()
    outcomes, admitted, replaced = await _admit(tx, context, batch, context.usages, now)
    new = _with_announcements(context, batch, admitted, now)
    ordered = [position for position in _lock_order(batch) if position in new]
    added: set[MemoryId] = set()
    if embedded := [new[position] for position in ordered if not batch[position].lacks_vector]:
        is_importing = context.residency.is_importing
        model = context.embedder.model_id
        added = await new_memories.insert(tx, model, embedded, is_importing=is_importing)
    # Source state: a hash and the visibility from the last import, by which edits are detected.
    await new_memories.set_source_states(
        tx,
        {
            new[position].memory.id: state
            for position in ordered
            if new[position].memory.id in added
            and (state := batch[position].source_state) is not None
        },
    )
    copies = [
        (new[position].memory, original)
        for position in ordered
        if new[position].memory.id in added and (original := batch[position].draft.exported)
    ]
    if copies:
        await link_to_originals(tx, copies)
    conflicts = {at: new[at] for at in ordered if new[at].memory.id not in added}
    outcomes |= await _resolve_conflicts(tx, context, batch, conflicts, now)
    announced: dict[int, Announced] = {}
    for position in ordered:
        made = new[position]
        outcome = outcomes.setdefault(position, RememberResult(made.memory, deduped=False))
        each = context.deliveries.announced(made.memory, made.vector, made.diff)
        if each is not None and _is_new(outcome):
            announced[position] = each
    for position in ordered:
        original = batch[position].draft.exported
        outcome = outcomes[position]
        if (
            original
            and (original.user_id or original.corrects)
            and isinstance(outcome, RememberResult)
            and outcome.deduped
        ):
            outcomes[position] = await _stand_for(tx, context, outcome.memory, original)
    for position, earlier in replaced.items():
        if earlier and isinstance(outcome := outcomes[position], RememberResult):
            outcomes[position] = await _supersede(
                tx, context, batch[position], outcome, earlier, now
            )
    await late_writes.check_written(tx, context, [batch[position] for position in ordered])
    in_order = [outcomes[position] for position in range(len(batch))]
    await context.derivations.added(tx, [one.memory for one in in_order if _is_new(one)])
    if whole:
        for outcome in in_order:
            if isinstance(outcome, MnemeshError):
                raise outcome
    return in_order, [announced[position] for position in sorted(announced)]


async def _stand_for(
    tx: Tx, context: WriteContext, equal: Memory, original: ExportedMemory
) -> RememberResult:
    """Let a stored memory take the former ids and the corrections of an equal one that arrives."""
    names = original.corrects_of_copy((equal.agent_id, equal.project_id, equal.user_id))
    if not set(names) <= set(equal.corrects):
        corrected = [Predecessor(name, False, (), NO_ROLE) for name in names]
        equal = await take_over(tx, context, equal.id, corrected)
    if original.corrected_by is None:
        await link_to_originals(tx, [(equal, original)])
    return RememberResult(equal, deduped=True)


async def _supersede(
    tx: Tx,
    context: WriteContext,
    prepared: PreparedDraft,
    result: RememberResult,
    earlier: Sequence[Predecessor],
    now: datetime,
) -> RememberResult:
    """Supersede what a draft replaces by its memory, which may have been stored before."""
    draft = prepared.draft
    new = result.memory
    ids = [each.id for each in earlier]
    at = draft.created_at or now
    if draft.abandons:
        rows = await memories.by_ids(tx, ids)
        await marks.end(tx, context, rows, Mark(new.id, at), draft.actor)
        return result
    if result.deduped:
        new = await take_over(tx, context, new.id, earlier)
    await marks.apply(tx, context, ids, draft.actor, at)
    return RememberResult(new, result.deduped)


def _is_new(outcome: Outcome) -> TypeGuard[RememberResult]:
    return isinstance(outcome, RememberResult) and not outcome.deduped


async def _admit(
    tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft], usages: Usages, now: datetime
) -> tuple[dict[int, Outcome], dict[int, Memory], dict[int, Sequence[Predecessor]]]:
    """Outcomes of rejected or imported drafts, the rows to insert, and the rows that they replace.

    All are keyed by position. The new rows are charged to the quotas in `usages`.
    """
    open_epochs: dict[ScopeKey, Epochs | MnemeshError] = {}
    refusals: dict[tuple[AgentId, ProjectId | None, str | None], MnemeshError | None] = {}
    outcomes = await _find_imported(tx, context, batch) | await _find_erased(tx, context, batch)
    outcomes |= await late_writes.find_repeated(tx, context, batch)
    admitted: dict[int, Memory] = {}
    replaced: dict[int, Sequence[Predecessor]] = {}
    taken: set[MemoryId] = set()
    for position, draft in enumerate(batch):
        if position in outcomes:
            continue
        if draft.scope not in open_epochs:
            open_epochs[draft.scope] = await _check_writable(tx, context, draft.scope)
        epochs = open_epochs[draft.scope]
        if isinstance(epochs, MnemeshError):
            outcomes[position] = epochs
            continue
        memory = new_memory(context, draft, epochs, now)
        whose = (*draft.scope, memory.user_id)
        if whose not in refusals:
            refusals[whose] = await _check_user(tx, *whose)
        if (refusal := refusals[whose]) is not None:
            outcomes[position] = refusal
            continue
        old: Sequence[Predecessor] | MnemeshError = ()
        if draft.draft.replaces:
            await context.derivations.lock(tx, memory.agent_id, memory.user_id)
            await context.derivations.lock_owners(tx, draft.draft.replaces)  # perhaps colleagues
            old = await lock_replaced(tx, context, memory, draft.draft, taken)
        if isinstance(old, MnemeshError):
            outcomes[position] = old
            continue
        quotas = context.settings.quotas
        if quotas != Quotas() and not await duplicates.find_duplicate(tx, memory, mergeable=True):
            try:
                await usages.add(tx, quotas, memory, 1, size_of(memory))
            except QuotaExceeded as error:
                outcomes[position] = error
                continue
        if old and not draft.draft.abandons:
            memory = await as_successor(tx, memory, old)
        admitted[position] = memory
        replaced[position] = old
        taken.update(draft.draft.replaces, (each.id for each in old))
    return outcomes, admitted, replaced


async def new_row(
    tx: Tx, context: WriteContext, prepared: PreparedDraft, epochs: Epochs, now: datetime
) -> NewMemory:
    """A memory for `insert_rows`, counted for the quotas. Raises QuotaExceeded.

    `epochs` are the current erasure generations of its agent and project.
    """
    memory = new_memory(context, prepared, epochs, now)
    await user_scopes.check_writable(tx, memory.agent_id, memory.project_id, memory.user_id)
    await context.usages.add(tx, context.settings.quotas, memory, 1, size_of(memory))
    return _with_announcements(context, [prepared], {0: memory}, now)[0]


async def insert_rows(tx: Tx, context: WriteContext, made: Sequence[NewMemory]) -> None:
    """Insert memories in the caller's transaction, which delivers them.

    Raises Conflict when an equal one is stored.
    """
    if made:
        if len(await new_memories.insert(tx, context.embedder.model_id, made)) < len(made):
            raise Conflict("an identical memory is already stored")
        await context.derivations.added(tx, [each.memory for each in made])


async def check_batch(
    context: WriteContext, batch: Sequence[PreparedDraft], usages: Usages
) -> list[Outcome]:
    """The outcomes that `write_batch` would have now; nothing is stored.

    A draft that equals a stored memory has that as its result. Vectors are not read.
    """
    return await context.db.transact(_check, context, batch, usages)


async def _check(
    tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft], usages: Usages
) -> list[Outcome]:
    now = context.now()
    outcomes, admitted, _ = await _admit(tx, context, batch, usages, now)
    found = await duplicates.find_live_duplicates(tx, admitted)
    outcomes |= await _match_duplicates(tx, batch, admitted, found, now)
    for position, memory in admitted.items():
        outcomes.setdefault(position, RememberResult(memory, deduped=False))
    return [outcomes[position] for position in range(len(batch))]


async def writable_owners(tx: Tx, context: WriteContext, owners: Collection[Owner]) -> set[Owner]:
    """Those for whom a write would not be refused: not erased, restricted or on another node."""
    found = set()
    for owner in owners:
        agent_id, project_id, _ = owner
        epochs = await _check_writable(tx, context, (agent_id, project_id))
        if not isinstance(epochs, MnemeshError) and await _check_user(tx, *owner) is None:
            found.add(owner)
    return found


def _lock_order(batch: Sequence[PreparedDraft]) -> list[int]:
    """Positions sorted by unique key, so that two batches with the same texts cannot deadlock."""

    def key(position: int) -> str:
        draft = batch[position].draft
        return draft.source_id or draft.idempotency_key or batch[position].content.content_hash

    return sorted(range(len(batch)), key=key)


async def _find_imported(
    tx: Tx, context: IndexContext, batch: Sequence[PreparedDraft]
) -> dict[int, Outcome]:
    """Outcomes, by position, of imported memories that exist or were deleted on this node.

    Blocks new tombstones and erasures of agents or projects until the commit, so none is missed.
    """
    copies = {
        position: (draft.draft.exported, draft.owner)
        for position, draft in enumerate(batch)
        if draft.draft.exported is not None
    }
    if not copies:
        return {}
    await tombstones.lock_shared(tx)
    return {
        position: RememberResult(found, deduped=True) if isinstance(found, Memory) else found
        for position, found in (await find_copies(tx, context.node, copies)).items()
    }


async def _find_erased(
    tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft]
) -> dict[int, Outcome]:
    """The errors, by position, of drafts that were captured before an erasure."""
    origins = {
        position: EarlierRow.captured(*draft.owner, draft.draft.captured_at)
        for position, draft in enumerate(batch)
        if draft.draft.captured_at is not None
    }
    if not origins:
        return {}
    for scope in {batch[position].scope for position in origins}:
        await _check_writable(tx, context, scope)  # an erasure now waits for the commit
    refused = await earlier_rows.refusals(tx, context.node.scopes.handle_key, [*origins.values()])
    return {position: refused[at] for at, position in enumerate(origins) if at in refused}


async def _check_writable(tx: Tx, context: WriteContext, scope: ScopeKey) -> Epochs | MnemeshError:
    try:
        epochs = await context.node.scopes.epochs_for_write(tx, *scope)
    except (NotHome, ScopeErased) as error:  # NotHome: another node hosts the agent
        context.epochs.pop(scope, None)
        return error
    context.epochs[scope] = OpenEpochs(epochs, context.node.scopes.expected(*scope, epochs))
    return epochs


async def _check_user(
    tx: Tx, agent_id: AgentId, project_id: ProjectId | None, user_id: str | None
) -> MnemeshError | None:
    try:
        await user_scopes.check_writable(tx, agent_id, project_id, user_id)
    except (ScopeErased, UserRestricted) as error:
        return error
    return None


async def _resolve_conflicts(
    tx: Tx,
    context: WriteContext,
    batch: Sequence[PreparedDraft],
    new: Mapping[int, NewMemory],
    now: datetime,
) -> dict[int, Outcome]:
    """The outcomes, by position, of the memories that were not inserted. Raises NeedsVectors."""
    rows = {at: made.memory for at, made in new.items()}
    found = await duplicates.find_live_duplicates(tx, rows)
    outcomes = await _match_duplicates(tx, batch, rows, found, now)
    outcomes |= await _count_repeats(tx, rows, outcomes, now)
    others = [at for at in new if at not in outcomes]
    if unembedded := [at for at in others if batch[at].lacks_vector]:
        raise NeedsVectors(unembedded)
    for at in others:  # one after another, since each may be the duplicate of the next
        outcomes[at] = await _resolve_conflict(tx, context, batch[at], new[at], now)
    return outcomes


async def _resolve_conflict(
    tx: Tx, context: WriteContext, draft: PreparedDraft, new: NewMemory, now: datetime
) -> Outcome:
    """Insert a memory whose duplicate has expired or gone, or has other metadata."""
    rows = {0: new.memory}
    for _ in range(MAX_CONFLICTS):
        found = await duplicates.find_live_duplicates(tx, rows)
        if matched := await _match_duplicates(tx, [draft], rows, found, now):
            return (matched | await _count_repeats(tx, rows, matched, now))[0]
        if isinstance(expired := found.get(0), Memory):
            actor = new.memory.updated_by
            await expire_rows(tx, context.node, context.derivations, [expired], actor=actor)
        if await new_memories.insert(tx, context.embedder.model_id, [new], as_variants=True):
            return RememberResult(new.memory, deduped=False)
        if same := await memories.by_ids(tx, [new.memory.id]):  # a copy twice in one import
            return RememberResult(same[0], deduped=True)
    return SaveFailed()


async def _match_duplicates(
    tx: Tx,
    batch: Sequence[PreparedDraft],
    new: Mapping[int, Memory],
    found: Mapping[int, Memory | Tombstoned],
    now: datetime,
) -> dict[int, Outcome]:
    """The outcomes that the `found` duplicates give; one that has expired gives none.

    An outcome is KeyReused if another request has stored the duplicate under the same idempotency
    key. That compares request digests, or content hashes if no digest was stored.
    """
    outcomes: dict[int, Outcome] = {}
    retried: dict[int, Memory] = {}
    for at, equal in found.items():
        if isinstance(equal, Tombstoned):
            outcomes[at] = equal
        elif equal.expires_at is None or equal.expires_at > now:
            outcomes[at] = RememberResult(equal, deduped=True)
            if _is_retry(new[at], equal):
                retried[at] = equal
    ids = [equal.id for equal in retried.values()]
    digests = await new_memories.request_digests(tx, ids) if ids else {}
    for at, equal in retried.items():
        stored = digests[equal.id]
        has_same_text = equal.content_hash == new[at].content_hash
        if not (has_same_text if stored is None else stored == batch[at].request_digest):
            message = f"idempotency_key belongs to the memory {id_text(equal.id)}"
            outcomes[at] = KeyReused(message, equal.id)
    return outcomes


async def _count_repeats(
    tx: Tx, new: Mapping[int, Memory], matched: Mapping[int, Outcome], now: datetime
) -> dict[int, Outcome]:
    """Raise `seen_count` of the duplicates among `matched`; returns their new results."""
    repeats: dict[MemoryId, Repeats] = {}
    counted: dict[int, Outcome] = {}
    for at, memory in new.items():
        if not isinstance(outcome := matched.get(at), RememberResult):
            continue
        equal = outcome.memory
        before = repeats.get(equal.id, Repeats())
        is_restated = before.is_restated or _is_restatement(memory, equal, now)
        has_same_text = memory.content_hash == equal.content_hash
        repeated_by, keyed = before.repeated_by, before.keyed
        if memory.idempotency_key is None and has_same_text:
            repeated_by = repeated_by or memory.updated_by
        if memory.idempotency_key is not None and not _is_retry(memory, equal):
            keyed += (KeyedWrite(memory.idempotency_key, memory.updated_by, has_same_text),)
        repeats[equal.id] = Repeats(before.times + 1, is_restated, repeated_by, keyed)
        seen_count = equal.seen_count + before.times + 1
        restated_at = now if is_restated else equal.restated_at
        row = replace(equal, seen_count=seen_count, restated_at=restated_at)
        counted[at] = RememberResult(row, deduped=True)
    if repeats:
        await duplicates.count_repeats(tx, repeats, now)
    if restated := [memory_id for memory_id, each in repeats.items() if each.is_restated]:
        await memory_jobs.requeue(tx, restated, itself=False)
    return counted


def _is_retry(new: Memory, equal: Memory) -> bool:
    return new.idempotency_key is not None and new.idempotency_key == equal.idempotency_key


def _is_restatement(new: Memory, equal: Memory, now: datetime) -> bool:
    """Whether a duplicate says that its text is true now, unlike a retry or a repeated import."""
    is_retry = _is_retry(new, equal)
    return not (is_retry or new.dated or new.source_id) and new.created_at == now > equal.stated_at


def _with_announcements(
    context: WriteContext,
    batch: Sequence[PreparedDraft],
    admitted: Mapping[int, Memory],
    now: datetime,
) -> dict[int, NewMemory]:
    """The memories with their vectors, clusters, and signed diffs if shared, by position."""
    new: dict[int, NewMemory] = {}
    alike: dict[ProjectId | None, dict[int, NDArray[np.float32]]] = {}
    for at, memory in admitted.items():
        if (vector := batch[at].vector) is None:
            new[at] = NewMemory(memory, None, request_digest=batch[at].request_digest)
        else:
            group = memory.project_id if memory.announced_at and memory.user_id is None else None
            alike.setdefault(group, {})[at] = vector
    for group, vectors in alike.items():
        clusters = context.clusters.place([*vectors.values()], group)
        for (at, vector), cluster in zip(vectors.items(), clusters, strict=True):
            memory = admitted[at]
            digests = (batch[at].request_digest, batch[at].stored_digest)
            diff = (
                announcement(context, memory, vector, "add", now) if memory.announced_at else None
            )
            new[at] = NewMemory(memory, vector, cluster, diff, *digests)
    return new
