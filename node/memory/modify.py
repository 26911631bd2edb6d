"""Modify: text, type, tags, importance, pin, visibility and metadata of an agent's own memories.

A memory keeps its id. Peers with a copy get each new version, or delete the copy when the memory is
no longer shared. A draft is a memory submitted for storing; its source is its external `source_id`.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.forget import checked_filters, missing
from node.memory.imports.earlier_imports import Earlier, key_of
from node.memory.soft_delete import expire_rows, hide_rows
from node.memory.superseding.replacement import release
from node.memory.writing.drafts import (
    DEFAULT_TYPE,
    SOURCE_FIELDS,
    Draft,
    PreparedDraft,
    as_stored,
    check_type_and_tags,
    digest_parts,
    held_after,
    normal_content,
    pop_suppressed,
    with_source_tags,
)
from node.memory.writing.versions import revise
from node.memory.writing.writer import RememberResult
from storage.content import NormalContent, field_digest
from storage.conversations import TURN
from storage.errors import Conflict, InvalidInput, NotFound, StateConflict
from storage.filters import Filters, real
from storage.items.sharing import given_stamp, is_deletion, stamp_of
from storage.items.values import ITEM
from storage.memory_changes import Cause
from storage.metadata import have_conflict, merged_metadata
from storage.model import (
    AgentId,
    AgentProfile,
    Hlc,
    Memory,
    MemoryId,
    MemoryKind,
    Visibility,
    name_key,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.maintenance import memory_jobs
from storage.rows.memory import duplicates, history, imported, memories, memory_lists, new_memories
from storage.rows.memory.imported import SourceKey
from storage.sections import is_past, may_have_past, text_of
from storage.users import UserId

NEVER: Final = datetime.max.replace(tzinfo=UTC)
EDITED: Final = "Its source was edited"
BATCH_ROWS = 200
"""Memories per transaction."""
RECORDED: Final = (
    "content",
    "type",
    "tags",
    "importance",
    "pinned",
    "visibility",
    "expires_at",
    "metadata",
    "sequence",
    "position",
    "created_at",
)
"""Fields whose changes are named in the history and in results."""


@dataclass(frozen=True, slots=True)
class Changes:
    """New values; None keeps the old one. Tags are removed before others are added."""

    content: str | None = None
    type: str | None = None
    tags: tuple[str, ...] | None = None
    add_tags: tuple[str, ...] = ()
    remove_tags: tuple[str, ...] = ()
    importance: float | None = None
    pinned: bool | None = None
    visibility: Visibility | None = None
    expires_at: datetime | None = None
    """NEVER removes the expiry."""
    metadata: str | None = None
    """An empty text removes it."""
    sequence: str | None = None  # name of an ordered series, such as a conversation
    position: int | None = None
    created_at: datetime | None = None
    held_from: datetime | None = None
    source: SourceKey | None = None
    """Replaces source id, source type, speaker and scope."""

    @property
    def hides(self) -> bool:
        return self.visibility not in (None, Visibility.GLOBAL)


_NO_CHANGES: Final = Changes()


class VersionConflict(Conflict):
    """The memory has changed since that version."""

    code = "version_conflict"

    def __init__(self, version: Hlc | None, message: str | None = None) -> None:
        super().__init__(message)
        self.version = version


class MetadataConflict(StateConflict):
    """A draft cannot be merged into an equal memory without overwriting its metadata."""

    def __init__(self, memory_id: MemoryId) -> None:
        super().__init__("duplicate", "the same text is stored with other metadata", memory_id)


class NewText(msgspec.Struct, frozen=True):
    """The text that a change gives a memory."""

    content: NormalContent
    vector: NDArray[np.float32] | None


class Changed(NamedTuple):
    """A memory after a change."""

    memory: Memory
    before: Memory | None = None
    """The previous version; None if nothing changed."""


async def modify(
    context: WriteContext,
    agent: AgentProfile,
    memory_id: MemoryId,
    changes: Changes,
    *,
    if_version: Hlc | None = None,
    actor: str = "api",
) -> Memory:
    """Change a memory of the agent, also an archived one; returns its new row.

    Raises InvalidInput and ContentTooLarge as `remember` does, NotFound, NotHome (another node
    hosts the agent), VersionConflict unless the memory has `if_version`, StateConflict `duplicate`
    when the new text is stored already and `held` when a legal hold keeps the old one, and
    ScopeErased (its agent or project was erased).
    """
    _check(changes)
    context.db.check_space()
    text = None if changes.content is None else await embed_text(context, changes.content)

    async def work(tx: Tx) -> list[Changed]:
        old = await _modifiable(tx, context, agent, memory_id, changes)
        if if_version is not None and old.hlc != if_version:
            raise VersionConflict(old.hlc)
        return [await change_row(tx, context, old, changes, text, actor)]

    return (await commit_changes(context, agent.id, agent.user_id, actor, work))[0].memory


async def commit_changes(
    context: WriteContext,
    agent_id: AgentId,
    user_id: UserId | None,
    actor: str,
    work: Callable[[Tx], Awaitable[list[Changed]]],
    keep: Collection[bytes] = (),
) -> list[Changed]:
    """Commit and publish `work`; what was derived from the changed memories follows them.

    `keep` has the ids of derived facts that came with a new text.
    """

    async def with_derived(tx: Tx) -> list[Changed]:
        await context.derivations.lock(tx, agent_id, user_id)
        changed = await work(tx)
        for new, old in changed:
            if old is None:
                continue
            if old.content != new.content:
                rows = await context.derivations.unsupported(tx, old, new, keep)
                await memories.set_cause(tx, [row.id for row in rows if row.deleted_at], Cause.EDIT)
                live = [row for row in rows if row.deleted_at is None]
                await hide_rows(tx, context.node, live, Cause.EDIT, actor=actor, reason=EDITED)
            await _pass_on(tx, context, old, new, actor)
            if old.visibility is not new.visibility and new.visibility is not Visibility.GLOBAL:
                await _hide_earlier_wordings(tx, context, new, actor)
        return changed

    return await context.publisher.commit_in_turn(agent_id, with_derived)


async def _hide_earlier_wordings(tx: Tx, context: WriteContext, hidden: Memory, actor: str) -> None:
    """As derived memories, they do not become global again with their section."""
    ids = await imported.earlier_wordings(tx, [hidden])
    for row in await memories.lock_live(tx, ids) if ids else ():
        if row.visibility not in (hidden.visibility, Visibility.ARCHIVED):
            changes = Changes(visibility=hidden.visibility)
            changed = await change_row(tx, context, row, changes, None, actor)
            await _pass_on(tx, context, row, changed.memory, actor)


async def _pass_on(tx: Tx, context: WriteContext, old: Memory, new: Memory, actor: str) -> None:
    """Give derived memories the new expiry, time, tags and metadata of their source.

    Hiding it makes them private. They do not become global again with it, since their agent
    may have hidden them for themselves.
    """
    hides = old.visibility is not new.visibility and new.visibility is not Visibility.GLOBAL
    passed_on = attrgetter("expires_at", "created_at", "tags", "metadata")
    if not hides and passed_on(old) == passed_on(new):
        return
    made = await context.derivations.descendants(tx, [old])
    if not made:
        return
    erased = await tombstones.existing(tx, made)
    dropped = {*old.tags} - {*new.tags}
    added = [x for x in new.tags if x not in old.tags]
    for row in await memories.by_ids(tx, made, lock=True):
        is_redated = row.created_at == old.created_at and old.content == new.content
        changes = Changes(
            visibility=Visibility.PRIVATE
            if hides and row.visibility is Visibility.GLOBAL
            else None,
            expires_at=(new.expires_at or NEVER) if row.expires_at == old.expires_at else None,
            created_at=new.created_at if is_redated else None,
            tags=with_source_tags((x for x in row.tags if x not in dropped), added),
            metadata=(new.metadata or "") if old.metadata != new.metadata else None,
        )
        if row.id not in erased:
            await change_row(tx, context, row, changes, None, actor)


def _check(changes: Changes) -> None:
    if changes == Changes():
        raise InvalidInput("no changes were specified")
    if changes.tags is not None and (changes.add_tags or changes.remove_tags):
        raise InvalidInput("tags excludes add_tags and remove_tags")


async def merge(
    context: WriteContext, found: Memory, draft: PreparedDraft, keep: Collection[bytes] = ()
) -> RememberResult:
    """Update a stored memory with the other fields of a draft that has an equal text.

    The later expiry, the higher importance and a pin are kept, tags and metadata are merged, and a
    type replaces the default one. The text and all other fields stay. A draft with the same source
    also replaces text, metadata, sequence and position, but only those that changed in the source
    since its last draft; a time that it gives replaces the stored one. `keep` is as in
    `commit_changes`. Raises as `modify`, and MetadataConflict.
    """
    text = NewText(draft.content, draft.vector)
    digest = draft.source_digest
    actor = draft.draft.actor
    rows: list[Memory] = []

    async def work(tx: Tx) -> list[Changed]:
        rows[:] = await memories.lock_live(tx, [found.id])
        if not rows:
            return []
        is_update = digest is not None or draft.draft.source_type == ITEM
        if not is_update and have_conflict(rows[0].metadata, draft.draft.metadata):
            raise MetadataConflict(found.id)
        last = None
        if digest is not None:
            last = (await new_memories.source_digests(tx, [found.id])).get(found.id)
        changes = changes_from(context, rows[0], draft, last)
        new_text = None if changes.content is None else text
        changed = await change_row(tx, context, rows[0], changes, new_text, actor)
        if draft.stored_digest is not None:
            await new_memories.set_source_digest(tx, found.id, draft.stored_digest)
        return [changed]

    done = await commit_changes(context, found.agent_id, found.user_id, actor, work, keep)
    old, new = (rows[0], done[0].memory) if done else (found, found)
    merged = tuple(name for name in RECORDED if getattr(old, name) != getattr(new, name))
    return RememberResult(new, deduped=True, merged=merged)


def would_change(
    context: IndexContext, old: Memory, draft: PreparedDraft, last_digest: bytes | None
) -> bool:
    """Whether `merge` has anything to write."""
    if draft.source_digest not in (None, last_digest):
        return True
    return changes_from(context, old, draft, last_digest) != _NO_CHANGES


async def rename_sources(context: WriteContext, found: Sequence[Earlier]) -> None:
    """Give imported memories the identity of their drafts, which can then be merged into them.

    Raises as `modify`.
    """
    by_owner: dict[tuple[AgentId, UserId | None], dict[MemoryId, Earlier]] = {}
    for each in found:
        by_owner.setdefault((each.draft.agent_id, each.draft.user_id), {})[each.memory.id] = each

    async def work(tx: Tx) -> list[Changed]:
        changed = []
        rows = await memories.lock_live(tx, [*group])
        wanted = {key_of(each.draft).source_id: each.memory.id for each in group.values()}
        in_the_way = [old.id for old in rows if wanted.get(old.source_id, old.id) != old.id]
        await imported.release_source_ids(tx, in_the_way)
        for old in rows:
            draft = group[old.id].draft
            before = group[old.id].memory.key
            is_kept = before.visibility is draft.visibility or old.visibility is Visibility.ARCHIVED
            changes = Changes(
                source=key_of(draft),
                sequence=draft.sequence,
                visibility=group[old.id].hidden or (None if is_kept else draft.visibility),
                expires_at=old.expires_at or draft.expires_at,
            )
            with suppress(StateConflict):  # raised before anything is written
                changed.append(await change_row(tx, context, old, changes, None, draft.actor))
                await imported.set_source_visibility(tx, old.id, draft.visibility)
        return changed

    for (agent_id, user_id), group in by_owner.items():
        actor = next(iter(group.values())).draft.actor
        await commit_changes(context, agent_id, user_id, actor, work)


async def change_items(
    context: WriteContext, found: Sequence[tuple[Memory, PreparedDraft]]
) -> None:
    """Give stored key-value items of an agent new values, 200 in a transaction.

    Items deleted meanwhile stay deleted. Raises as `modify`.
    """
    planned = {old.id: changes_from(context, old, draft) for old, draft in found}
    drafts = {old.id: draft for old, draft in found if planned[old.id] != Changes()}

    async def work(tx: Tx) -> list[Changed]:
        changed = []
        for old in await memories.lock_live(tx, ids):
            draft = drafts[old.id]
            changes = changes_from(context, old, draft)
            text = None if changes.content is None else NewText(draft.content, draft.vector)
            changed.append(await change_row(tx, context, old, changes, text, draft.draft.actor))
        return changed

    for first in range(0, len(drafts), BATCH_ROWS):
        ids = [*drafts][first : first + BATCH_ROWS]
        given = drafts[ids[0]].draft
        await commit_changes(context, given.agent_id, given.user_id, given.actor, work)


def changes_from(
    context: IndexContext, old: Memory, draft: PreparedDraft, last_digest: bytes | None = None
) -> Changes:
    """What `merge` changes in a memory that equals a draft."""
    given = draft.draft
    text = draft.content
    digest = draft.source_digest
    expires_at = given.expires_at if given.ttl is None else context.now() + given.ttl
    if given.source_type == ITEM:
        return _replacement(old, draft, expires_at, context.now())
    has_source = digest is not None
    moves = Changes(
        sequence=_newer(old.sequence, given.sequence, has_source),
        position=_newer(old.position, given.position, has_source),
        created_at=_newer(old.created_at, given.created_at, has_source and not given.exported),
        held_from=None if given.exported else _newer(old.held_from, given.held_from, has_source),
    )
    if has_source and digest == last_digest and given.previous_source_ids and given.ttl is None:
        return moves  # its file has changed none of the other fields
    is_longer = old.expires_at is not None and (expires_at is None or expires_at > old.expires_at)
    tags = tuple(dict.fromkeys((*old.tags, *given.tags)))
    is_other_text = (
        text.given != old.content if has_source else text.content_hash != old.content_hash
    )
    metadata = given.metadata if has_source else merged_metadata(old.metadata, given.metadata)
    changes = replace(
        moves,
        content=text.given if is_other_text else None,
        type=given.type if old.type == DEFAULT_TYPE != given.type else None,
        tags=tags if tags != old.tags else None,
        importance=given.importance if real(given.importance) > old.importance else None,
        pinned=True if given.pinned and not old.pinned else None,
        expires_at=(expires_at or NEVER) if is_longer else None,
        metadata=metadata if metadata != old.metadata else None,
    )
    if digest is None:
        return changes
    last = digest_parts(last_digest)
    now = digest_parts(digest)
    if last and given.previous_source_ids:
        changes = _following_file(old, given, changes, last)
        if (
            expires_at != old.expires_at
            and last.get("expires_at", now["expires_at"]) != now["expires_at"]
        ):
            changes = replace(changes, expires_at=expires_at or NEVER)
        elif given.ttl is None and (expires_at is None or "expires_at" in last):
            changes = replace(changes, expires_at=None)  # a person may have set it
    kept: dict[str, Any] = {name: None for name in SOURCE_FIELDS if last.get(name) == now[name]}
    if last and given.previous_source_ids and _would_undo_edit(old, text.given, last["content"]):
        kept["content"] = None
    return replace(changes, **kept)


def _would_undo_edit(old: Memory, text: str, last_digest: bytes) -> bool:
    """Whether a person has edited a memory, and its imported text has only gained the file name."""
    without_file_name = text.partition(" > ")[2]
    return field_digest(without_file_name) == last_digest != field_digest(old.content)


def tags_beyond_file(row: Memory, last: Mapping[str, bytes]) -> tuple[str, ...]:
    """The tags after those that its file gave it; `last` are the parts of its source digest."""
    starts = (row.tags[:count] for count in range(len(row.tags) + 1))
    of_file = next((x for x in starts if field_digest(json.dumps(x)) == last.get("file_tags")), ())
    return row.tags[len(of_file) :]


def _following_file(
    old: Memory, given: Draft, changes: Changes, last: Mapping[str, bytes]
) -> Changes:
    """A file also takes back a tag, a pin or metadata. Tags that it never gave stay."""
    tags = tuple(dict.fromkeys((*given.tags, *tags_beyond_file(old, last))))
    return replace(
        changes,
        type=given.type if given.type not in (old.type, DEFAULT_TYPE) else None,
        tags=tags if tags != old.tags else None,
        importance=given.importance if real(given.importance) != old.importance else None,
        pinned=given.pinned if given.pinned != old.pinned else None,
        metadata=(given.metadata or "") if given.metadata != old.metadata else None,
    )


def _replacement(
    old: Memory, draft: PreparedDraft, expires_at: datetime | None, now: datetime
) -> Changes:
    """The changes that make a stored item equal to a draft; none if a later put has won."""
    given = draft.draft
    text = draft.content
    stamp = given_stamp(given.metadata)
    if stamp is not None and stamp < stamp_of(old):
        return Changes()
    is_same = (old.content, old.searched_text) == (text.given, text.storage)
    return Changes(
        content=None if is_same else text.given,
        tags=given.tags if given.tags != old.tags else None,
        visibility=given.visibility if given.visibility is not old.visibility else None,
        expires_at=(expires_at or NEVER) if expires_at != old.expires_at else None,
        metadata=(given.metadata or "") if given.metadata != old.metadata else None,
        created_at=now if is_deletion(old) else None,
    )


def _newer[T](old: T | None, given: T | None, has_source: bool) -> T | None:
    """`given` if `old` is unset, or if a draft with a source changes it; otherwise None."""
    return given if old is None or (has_source and given != old) else None


async def modify_matching(
    context: WriteContext,
    agent: AgentProfile,
    filters: Filters,
    changes: Changes,
    *,
    actor: str = "api",
    check: Callable[[], object] = lambda: None,
) -> int:
    """`modify` for all memories of the agent that match, 200 in a transaction; returns the count.

    Memories that `modify` would refuse are skipped. `check` raises when the caller lost its access.
    Raises InvalidInput without a filter, and for a change of the text.
    """
    filters = checked_filters(agent, filters)
    if changes.content is not None:
        raise InvalidInput("content and filters cannot be combined")
    _check(changes)
    total = 0
    after = b""

    async def work(tx: Tx) -> list[Changed]:
        changed = []
        for memory_id in ids:
            with suppress(NotFound, StateConflict):  # raised before anything is written
                old = await _modifiable(tx, context, agent, memory_id, changes)
                changed.append(await change_row(tx, context, old, changes, None, actor))
        return changed

    while ids := await context.db.read(
        memory_lists.matching,
        agent.id,
        filters,
        BATCH_ROWS,
        after=after,
        deleted=False,
        users=agent.users,
    ):
        check()
        done = await commit_changes(context, agent.id, agent.user_id, actor, work)
        total = total + len(done)
        after = ids[-1]
    return total


async def archive_all(context: WriteContext, agent: AgentProfile, *, actor: str) -> int:
    """Archive all memories of the agent, 200 in a transaction; returns the count."""
    total = 0
    archived = Changes(visibility=Visibility.ARCHIVED)

    async def work(tx: Tx) -> list[Changed]:
        rows = await memories.lock_live(tx, ids)
        changed = [
            await change_row(tx, context, row, archived, None, actor)
            for row in rows
            if row.agent_id == agent.id
        ]
        for new, old in changed:
            if old is not None and old.source_type == TURN:  # a colleague's fact may use its words
                await _pass_on(tx, context, old, new, actor)
        return changed

    while ids := await context.db.read(
        memory_lists.ids_of_agent, agent.id, BATCH_ROWS, readable=True
    ):
        total += len(await context.publisher.commit_in_turn(agent.id, work))
    return total


async def embed_text(context: WriteContext, text: str) -> NewText:
    """A text for `change_row`. Raises as `remember`."""
    content = normal_content(context, text)
    if refused := await pop_suppressed(context, {0: content}):  # a text blocked after an erasure
        raise refused[0]
    return NewText(content, as_stored(await context.embedder.embed([content.storage]))[0])


async def _modifiable(
    tx: Tx, context: IndexContext, agent: AgentProfile, memory_id: MemoryId, changes: Changes
) -> Memory:
    """Lock and return a row that the agent may modify.

    Raises NotFound, NotHome, and StateConflict for a superseded memory or a key-value item's value.
    """
    rows = await memories.by_ids(tx, [memory_id], lock=True)
    row = rows[0] if rows else None
    if row is None or not agent.owns(row):
        raise await missing(tx, context, agent, [memory_id])
    if (
        row.kind is not MemoryKind.CELL  # not stored by an agent: a summary, for example
        or row.deleted_at is not None
        or (row.expires_at is not None and row.expires_at <= context.now())
        or await tombstones.existing(tx, [row.id])  # erased; under legal hold or not yet removed
    ):
        raise NotFound("memory not found")
    only_hides = changes.hides and changes == Changes(visibility=changes.visibility)
    if row.superseded_by is not None and not only_hides:  # recalls can ask for superseded ones
        raise StateConflict(
            "superseded", "the memory has been superseded by a newer one", row.superseded_by
        )
    if row.source_type == ITEM and (changes.content, changes.metadata) != (None, None):
        raise StateConflict("item", "the memory is an item: put its key again to change the value")
    return row


async def change_row(
    tx: Tx,
    context: WriteContext,
    old: Memory,
    changes: Changes,
    text: NewText | None,
    actor: str,
) -> Changed:
    """Change a locked row, within `commit_changes`. Raises StateConflict before it writes."""
    now = context.now()
    new = _apply(old, changes, text)
    kind, tags = check_type_and_tags(new.type, new.tags, new.importance)
    new = replace(new, type=kind, tags=tags)
    if text is None or (new.content, new.storage_form) == (old.content, old.storage_form):
        text = None
        vector = await memories.vector_if_any(tx, old.id, context.embedder.model_id)
    else:
        vector = text.vector
    if new == old:
        return Changed(old)
    if new.source_type != ITEM:  # items are never deduplicated
        await _expire_duplicate(tx, context, new, now, actor)
    if text is not None and await tombstones.under_hold(tx, [old.id]):
        raise StateConflict("held", "the memory is under a hold")
    await context.usages.change(tx, context.settings.quotas, old, new)
    await _record_history(tx, old, new, now, actor)
    if text is not None and new.source_type != ITEM:
        await memory_jobs.requeue(tx, [old.id], itself=True)
        if old.superseded_by is not None and _says_something_new(old, new):
            await release(tx, context, old)
            await memories.supersede(tx, {old.id: None}, now, actor, old.hlc)
            new = replace(new, superseded_by=None, superseded_at=None, corrected=False)
    return Changed(await revise(tx, context, old, replace(new, updated_by=actor), vector), old)


def _says_something_new(old: Memory, new: Memory) -> bool:
    """Whether its source has a new text, which nothing has replaced. Headings do not count."""
    if not may_have_past(new):
        return True
    is_reworded = text_of(old.content, old.metadata) != text_of(new.content, new.metadata)
    return is_reworded and not is_past(new.source_id)


def _apply(old: Memory, changes: Changes, text: NewText | None) -> Memory:
    created_at = changes.created_at or old.created_at
    expires_at = changes.expires_at or old.expires_at
    tags = old.tags if changes.tags is None else changes.tags
    removed = {name_key(tag) for tag in changes.remove_tags}
    kept = [tag for tag in tags if name_key(tag) not in removed]
    new = replace(
        old,
        type=old.type if changes.type is None else changes.type,
        tags=(*kept, *changes.add_tags),
        importance=old.importance if changes.importance is None else changes.importance,
        pinned=old.pinned if changes.pinned is None else changes.pinned,
        visibility=old.visibility if changes.visibility is None else changes.visibility,
        expires_at=None if expires_at == NEVER else expires_at,
        metadata=old.metadata if changes.metadata is None else changes.metadata or None,
        sequence=old.sequence if changes.sequence is None else changes.sequence,
        position=old.position if changes.position is None else changes.position,
        created_at=created_at,
        held_from=held_after(created_at, changes.held_from or old.held_from),
    )
    if (key := changes.source) is not None:
        new = replace(new, source_id=key.source_id, source_type=key.source_type)
        new = replace(new, who=key.who, scope_label=key.scope_label)
    if text is None:
        return new
    return replace(
        new,
        content=text.content.given,
        storage_form=text.content.storage_form,
        normalized_content=text.content.normalized,
        content_hash=text.content.content_hash,
        hash_version=text.content.hash_version,
    )


async def _expire_duplicate(
    tx: Tx, context: WriteContext, new: Memory, now: datetime, actor: str
) -> None:
    """Soft-delete an expired memory with the new text. Raises StateConflict for a live one."""
    equal = await duplicates.find_duplicate(tx, new)
    if equal is None:
        return
    if equal.expires_at is None or equal.expires_at > now:
        raise StateConflict("duplicate", "the same text is already stored", equal.id)
    await expire_rows(tx, context.node, context.derivations, [equal], actor=actor)


async def _record_history(tx: Tx, old: Memory, new: Memory, now: datetime, actor: str) -> None:
    has_new_text = old.content != new.content and new.source_type != ITEM
    changed = [name for name in RECORDED if getattr(old, name) != getattr(new, name)]
    await history.record(
        tx,
        new,
        "updated",
        now=now,
        changed_by=actor,
        old_content=old.content if has_new_text else None,
        new_content=new.content if has_new_text else None,
        metadata={"changed": changed},
    )
