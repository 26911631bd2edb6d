"""Remember: store new memories, which are durable and indexed when the call returns.

A draft (a memory to store) is prepared, waits for a group commit, and is published to the
index, peers and subscribers; see `drafts`, `group_commit` and `writer`. When its text is
stored already, `merge` adds its other fields to that memory.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from datetime import datetime
from functools import partial
from hashlib import sha256
from typing import Any

import msgspec
import trio

from node.memory.context import WriteContext
from node.memory.modify import RECORDED, MetadataConflict, changes_from, merge, would_change
from node.memory.writing.drafts import (
    DEFAULT_TYPE,
    INLINE_CHARACTERS,
    Draft,
    PreparedDraft,
    embed,
    normal_content,
    prepare,
    validate,
)
from node.memory.writing.quotas import Usages
from node.memory.writing.writer import (
    MAX_CONFLICTS,
    NeedsVectors,
    Outcome,
    RememberResult,
    check_batch,
    publish_group,
    write_batch,
    write_group,
)
from node.process.fair_queue import LONG_TEXT
from storage.content import normal_label
from storage.conversations import TURN
from storage.errors import InvalidInput, LateWrite, MnemeshError
from storage.group_commit import CommitItem, GroupCommit
from storage.metadata import have_conflict, includes, metadata_object, metadata_text
from storage.model import ID_BYTES, Memory, MemoryId, id_text
from storage.rows.memory import duplicates, memories, new_memories
from storage.rows.memory.duplicates import GivenText, KeyedChange
from storage.rows.memory.new_memories import CHUNK
from storage.text.terms import has_unspaced

MAX_BATCH = 500
LONG_BATCH = 1 << 20
"""Total characters above which a batch goes through the queue for long texts."""
LONG_UNSPACED = 1 << 13
"""As LONG_TEXT, for scripts without spaces: nearly every character is a term of full-text search.
60,000 of them take 2 s to store."""


async def remember(context: WriteContext, draft: Draft) -> RememberResult:
    """Store one memory, or add to the equal one that exists; see `merge`.

    Calls that arrive during a commit share the next one. Raises InvalidInput,
    ContentTooLarge, ScopeErased (its agent or project was erased), Tombstoned (an equal memory was
    erased, and a legal hold keeps its row), and what the embedder and the database raise.
    """
    (result,) = await remember_each(context, [draft])
    if isinstance(result, Exception):
        raise result
    assert result is not None  # only a dropped draft has no result
    return result


async def remember_each(
    context: WriteContext,
    drafts: Sequence[Draft],
    is_dropped: Callable[[int], bool] = lambda position: False,
) -> list[RememberResult | Exception | None]:
    """`remember` for a batch of independent drafts: the result or error of each.

    `is_dropped` is called with a position when its commit begins; it must not block. A dropped
    draft is not stored and has no result.
    """
    if has_long(drafts):  # in a commit of their own, which no other caller waits for
        async with context.long_texts.take(drafts[0].agent_id):
            return await _remember_each(context, drafts, is_dropped, GroupCommit())
    return await _remember_each(context, drafts, is_dropped, context.commits)


def has_long(drafts: Sequence[Draft]) -> bool:
    """Whether a text, or all of a batch, is long enough to delay other requests."""
    return sum(len(draft.content) for draft in drafts) > LONG_BATCH or any(
        len(draft.content) > LONG_TEXT
        or (len(draft.content) > LONG_UNSPACED and has_unspaced(draft.content))
        for draft in drafts
    )


def long_text_lock(
    context: WriteContext, drafts: Sequence[Draft]
) -> AbstractAsyncContextManager[None]:
    """A lock that serialises the storing of long texts; a no-op for short ones."""
    return context.long_texts.take(drafts[0].agent_id) if has_long(drafts) else nullcontext()


async def _remember_each(
    context: WriteContext,
    drafts: Sequence[Draft],
    is_dropped: Callable[[int], bool],
    commits: GroupCommit[Any, Any],
) -> list[RememberResult | Exception | None]:
    try:
        prepared, refused = await prepare(context, drafts)
    except MnemeshError as error:
        if len(drafts) == 1:
            return [error]
        return await _remember_separately(context, drafts, is_dropped, commits)
    items = {
        position: CommitItem[PreparedDraft, Outcome](draft, partial(is_dropped, position))
        for position, draft in prepared.items()
    }
    if items:
        await commits.submit(
            list(items.values()), partial(write_group, context), partial(publish_group, context)
        )
    results: dict[int, RememberResult | Exception | None] = {
        position: item.error or item.result for position, item in items.items()
    }
    for position, item in items.items():
        if isinstance(item.result, LateWrite):  # perhaps only another draft of its commit was late
            results[position] = await _write_alone(context, item.item)
    results |= await merge_equal(context, prepared, results)
    return [refused.get(position) or results.get(position) for position in range(len(drafts))]


async def _write_alone(context: WriteContext, draft: PreparedDraft) -> Outcome:
    try:
        (outcome,) = await write_batch(context, [draft])
    except MnemeshError as error:
        return error
    return outcome


async def _remember_separately(
    context: WriteContext,
    drafts: Sequence[Draft],
    is_dropped: Callable[[int], bool],
    commits: GroupCommit[Any, Any],
) -> list[RememberResult | Exception | None]:
    """Embed each draft in a call of its own, so that one bad text fails alone."""
    results: list[RememberResult | Exception | None] = [None] * len(drafts)

    async def store(position: int) -> None:
        (results[position],) = await _remember_each(
            context, [drafts[position]], lambda _: is_dropped(position), commits
        )

    async with trio.open_nursery() as nursery:
        for position in range(len(drafts)):
            nursery.start_soon(store, position)
    return results


async def check_drafts(
    context: WriteContext, drafts: Sequence[Draft], usages: Usages
) -> list[Outcome]:
    """The outcomes that `remember_batch` would have now; nothing is stored.

    `merged` are the fields that the draft would change in a memory that it equals. `usages` counts
    for the quotas.
    """
    prepared, refused = await validate(context, drafts)
    outcomes: dict[int, Outcome] = {**refused}
    if prepared:
        found = await check_batch(context, list(prepared.values()), usages)
        outcomes |= zip(prepared, found, strict=True)
        equal, source_digests = await _to_merge(context, prepared, outcomes)
        for position, memory in equal.items():
            changes = changes_from(
                context, memory, prepared[position], source_digests.get(memory.id)
            )
            merged = tuple(name for name in RECORDED if getattr(changes, name) is not None)
            outcomes[position] = RememberResult(memory, deduped=True, merged=merged)
    return [outcomes[position] for position in range(len(drafts))]


async def remember_batch(context: WriteContext, drafts: Sequence[Draft]) -> list[Outcome]:
    """Store up to 500 memories in one transaction; a rejected draft's outcome is its error.

    Raises InvalidInput for a batch of another size, and what the embedder and the database raise;
    nothing is stored then.
    """
    if not 1 <= len(drafts) <= MAX_BATCH:
        raise InvalidInput(f"a batch must have 1 to {MAX_BATCH} memories")
    async with long_text_lock(context, drafts):
        outcomes = await _write_and_merge(context, drafts, whole=False)
    return [outcomes[position] for position in range(len(drafts))]


async def _write_and_merge(
    context: WriteContext, drafts: Sequence[Draft], *, whole: bool
) -> dict[int, Outcome]:
    """`write_batch` and `merge_equal`. Texts that are stored already are not embedded."""
    prepared, refused = await validate(context, drafts)
    stored = await _probably_stored(context, prepared)
    new = [at for at in prepared if at not in stored]
    while True:
        embedded, errors = await embed(context, {at: prepared[at] for at in new})
        refused |= errors
        if whole and refused:
            raise refused[min(refused)]
        prepared = {at: embedded.get(at, one) for at, one in prepared.items() if at not in errors}
        if not prepared:
            return {**refused}
        try:
            written = await write_batch(context, [*prepared.values()], whole=whole)
            break
        except NeedsVectors as error:
            new = [at for number, at in enumerate(prepared) if number in error.positions]
    outcomes: dict[int, Outcome] = {**refused, **dict(zip(prepared, written, strict=True))}
    return outcomes | await merge_equal(context, prepared, outcomes)


async def _probably_stored(context: WriteContext, drafts: Mapping[int, PreparedDraft]) -> set[int]:
    """The positions of the drafts that are unlikely to need a vector."""
    texts = {
        at: GivenText(
            draft.agent_id, draft.user_id, draft.source_id, each.content.content_hash, _time(draft)
        )
        for at, each in drafts.items()
        if each.lacks_vector and (draft := each.draft)
    }
    return await context.db.read(duplicates.stored_texts, texts) if texts else set()


def _time(draft: Draft) -> datetime | None:
    """The time by which a draft differs from other memories with its text."""
    return draft.created_at if draft.exported is None or draft.exported.dated else None


class Chunked(msgspec.Struct, frozen=True):
    """The parts of a long text in their order; `deduped` when they existed already."""

    group_id: str
    parts: tuple[Memory, ...]
    duplicates: int
    """Number of parts that existed already."""
    scrubbed: bool = False

    @property
    def deduped(self) -> bool:
        return self.duplicates == len(self.parts)


async def remember_chunks(context: WriteContext, draft: Draft, texts: Sequence[str]) -> Chunked:
    """Store a long text in up to 500 parts, all or none; each is a memory with its own vector.

    `draft` has the common fields; its content is not used. Equal texts in equal order are the
    same group, which is stored once. Raises InvalidInput and ContentTooLarge as `remember` does,
    and KeyReused (for the idempotency key).
    """
    if not 1 <= len(texts) <= MAX_BATCH:
        raise InvalidInput(f"chunks must have 1 to {MAX_BATCH} items")
    if draft.source_type is not None or draft.source_id is not None:
        raise InvalidInput("chunks have their own sources")
    if draft.vector is not None:
        raise InvalidInput("vector and chunks cannot be combined")
    async with long_text_lock(context, [replace(draft, content="".join(texts))]):
        return await _remember_chunks(context, draft, texts)


async def _remember_chunks(context: WriteContext, draft: Draft, texts: Sequence[str]) -> Chunked:
    def hashed() -> list[str]:
        return [normal_content(context, text).content_hash for text in texts]

    is_long = sum(map(len, texts)) > INLINE_CHARACTERS
    hashes = await trio.to_thread.run_sync(hashed) if is_long else hashed()
    group = id_text(sha256("".join(hashes).encode()).digest()[:ID_BYTES])
    group = await _occurrence(
        context,
        draft,
        group,
        draft.created_at,
        lambda name: new_memories.part_id(name, 0),
        lambda stored: have_conflict(stored, draft.metadata),
    )
    drafts = [
        replace(
            draft,
            content=text,
            source_type=CHUNK,
            source_id=new_memories.part_id(group, number),
            idempotency_key=None if number else draft.idempotency_key,
            replaces=() if number else draft.replaces,
        )
        for number, text in enumerate(texts)
    ]
    parts = await _remember_whole(context, drafts)
    return Chunked(group, tuple(p.memory for p in parts), sum(part.deduped for part in parts))


async def _occurrence(
    context: WriteContext,
    draft: Draft,
    name: str,
    at: datetime | None,
    first_source: Callable[[str], str],
    would_overwrite: Callable[[str | None], bool],
) -> str:
    """The name for a group of texts, given the one that is made of their content.

    As with one memory, equal texts are another group if they have another time `at`, if they
    have none and the stored group was replaced, or if they `would_overwrite` its metadata.
    `first_source` gives the source id of the first member of a named group.
    """
    metadata = json.dumps(metadata_object(draft.metadata), sort_keys=True)

    async def first_of(name: str) -> Memory | None:
        return await _by_source(context, draft, first_source(name))

    while True:
        stored = await first_of(name)
        variant = _digest([name, metadata])
        if stored is None:
            if not (draft.metadata and await first_of(variant)):
                return name
            name = variant  # the group that it differed from was deleted
        elif would_overwrite(stored.metadata):
            name = variant
        elif at is not None and at != stored.created_at:
            name = _digest([name, at.timestamp()])
        elif at is None and stored.superseded_by is not None:
            name = _digest([name, stored.superseded_by.hex()])
        else:
            return name


async def _remember_whole(
    context: WriteContext, drafts: Sequence[Draft]
) -> tuple[RememberResult, ...]:
    """Store up to 500 memories, all or none. Raises the error of the first refused draft."""
    outcomes = await _write_and_merge(context, drafts, whole=True)
    return _results_or_error(outcomes)


async def merged_results(
    context: WriteContext, prepared: Mapping[int, PreparedDraft], published: Sequence[Outcome]
) -> tuple[RememberResult, ...]:
    """The results of a whole batch after `merge_equal`. Raises the first error."""
    outcomes = dict(enumerate(published))
    outcomes |= await merge_equal(context, prepared, outcomes)
    return _results_or_error(outcomes)


def _results_or_error(outcomes: Mapping[int, Outcome]) -> tuple[RememberResult, ...]:
    results: list[RememberResult] = []
    for outcome in outcomes.values():
        if isinstance(outcome, MnemeshError):
            raise outcome
        results.append(outcome)
    return tuple(results)


class Turn(msgspec.Struct, frozen=True):
    """One message of a conversation; a blank text takes a position, but is not stored."""

    who: str
    role: str
    text: str
    created_at: datetime | None = None
    idempotency_key: str | None = None
    digest: bytes | None = None  # what it is recognised by, if that is not the digest of `text`


class Conversation(msgspec.Struct, frozen=True):
    """The stored turns in their order; `deduped` when all existed already.

    The next turn of the `sequence` (the name of the conversation) gets `next_position`.
    """

    sequence: str
    next_position: int
    turns: tuple[Memory, ...]
    duplicates: int
    """Number of turns that existed already."""
    scrubbed: int = 0
    """Number of messages from which the node has removed something."""

    @property
    def deduped(self) -> bool:
        return self.duplicates == len(self.turns)


async def remember_conversation(
    context: WriteContext, draft: Draft, turns: Sequence[Turn], sent: Sequence[Turn] = ()
) -> Conversation:
    """Store up to 500 turns, all or none.

    `draft` has the common fields and the first position. A turn at an occupied position replaces
    the text there, so the call is idempotent. Without a `sequence`, equal conversations are
    deduplicated, also with one that was stored as `sent`, before the turns were scrubbed.
    Raises InvalidInput, and as `remember` does.
    """
    if not 1 <= len(turns) <= MAX_BATCH:
        raise InvalidInput(f"messages must have 1 to {MAX_BATCH} items")
    sequence = normal_label(draft.sequence or "", "sequence")
    if (not sequence) != (draft.position is None):
        raise InvalidInput(
            "sequence and position (the index of the first message) must be given together"
        )
    first = draft.position or 0
    start = next((at for at, turn in enumerate(turns) if turn.text.strip()), None)
    if start is None:
        raise InvalidInput("messages have no text")
    sequence = sequence or await _occurrence(
        context,
        draft,
        await _name_of(context, draft, turns, sent),
        turns[start].created_at or draft.created_at,
        lambda name: turn_source(name, start),
        lambda stored: not includes(_turn_metadata(draft, turns[start]), stored),
    )
    drafts = turn_drafts(draft, turns, sequence, first)
    async with long_text_lock(context, drafts):
        results = await _remember_whole(context, drafts)
    return Conversation(
        sequence,
        first + len(turns),
        tuple(result.memory for result in results),
        sum(result.deduped for result in results),
    )


async def _name_of(
    context: WriteContext, draft: Draft, turns: Sequence[Turn], sent: Sequence[Turn]
) -> str:
    """The digest of the turns. With that of the `sent` ones, anyone could guess a secret."""
    if sent and sent != turns:
        name = _digest([(turn.who, turn.text) for turn in sent])
        first = next(at for at, turn in enumerate(sent) if turn.text.strip())
        if await _by_source(context, draft, turn_source(name, first)):
            return name
    return _digest([(turn.who, turn.text) for turn in turns])


async def _by_source(context: WriteContext, draft: Draft, source_id: str) -> Memory | None:
    label = normal_label(draft.scope_label or "", "scope") or None
    owner = draft.agent_id, draft.project_id, draft.user_id, label, draft.visibility
    return await context.db.read(memories.by_source, *owner, source_id)


def turn_drafts(draft: Draft, turns: Sequence[Turn], sequence: str, first: int) -> list[Draft]:
    """The drafts of turns from the position `first` on, with the common fields of `draft`."""
    drafts = [
        replace(
            draft,
            content=turn.text,
            content_digest=turn.digest,
            type=TURN if draft.type == DEFAULT_TYPE else draft.type,
            who=turn.who,
            created_at=turn.created_at or draft.created_at,
            idempotency_key=turn.idempotency_key or draft.idempotency_key,
            metadata=_turn_metadata(draft, turn),
            source_type=TURN,
            source_id=turn_source(sequence, position),
            sequence=sequence,
            position=position,
        )
        for position, turn in enumerate(turns, first)
        if turn.text.strip()
    ]
    if draft.replaces:
        drafts[1:] = [replace(each, replaces=()) for each in drafts[1:]]
    return drafts


def turn_source(sequence: str, position: int) -> str:
    """The source id of the turn at a position."""
    return f"{_digest(sequence)}:{position}"


def _turn_metadata(draft: Draft, turn: Turn) -> str:
    return metadata_text(metadata_object(draft.metadata) | {"role": turn.role})


def _digest(value: object) -> str:
    """The truncated SHA-256 of a JSON value, as UUID text."""
    return id_text(sha256(json.dumps(value).encode()).digest()[:ID_BYTES])


async def merge_equal(
    context: WriteContext,
    drafts: Mapping[int, PreparedDraft],
    results: Mapping[int, object],
    keep: Collection[bytes] = (),
) -> dict[int, Outcome]:
    """`merge` each deduplicated draft into its stored memory; returns the new outcomes."""
    equal, source_digests = await _to_merge(context, drafts, results)
    changing: dict[int, PreparedDraft] = {}
    changed: set[MemoryId] = set()  # a later draft may change such a memory back
    for position, memory in sorted(equal.items()):
        draft = drafts[position]
        last_digest = source_digests.get(memory.id)
        if memory.id in changed or would_change(context, memory, draft, last_digest):
            changing[position] = draft
            changed.add(memory.id)
    try:
        embedded, errors = await embed(context, changing)
    except MnemeshError as error:  # the other drafts are stored by now
        return dict.fromkeys(changing, error)
    merged: dict[int, Outcome] = {**errors}
    for position, draft in embedded.items():
        try:
            merged[position] = await _merge_or_store(context, equal[position], draft, keep)
        except MnemeshError as error:
            merged[position] = error
    return merged


async def _merge_or_store(
    context: WriteContext, found: Memory, draft: PreparedDraft, keep: Collection[bytes]
) -> Outcome:
    """`merge`, or store the draft again if another one has merged conflicting metadata first."""
    for _ in range(MAX_CONFLICTS):
        try:
            return await merge(context, found, draft, keep)
        except MetadataConflict:
            if draft.draft.source_id is not None or draft.draft.replaces or keep:
                raise  # the commit has tied other rows to `found`
        (outcome,) = await write_batch(context, [draft])
        if isinstance(outcome, MnemeshError) or not outcome.deduped:
            return outcome
        found = outcome.memory
    return MetadataConflict(found.id)


async def _to_merge(
    context: WriteContext, drafts: Mapping[int, PreparedDraft], results: Mapping[int, object]
) -> tuple[dict[int, Memory], dict[MemoryId, bytes]]:
    """The memories that drafts may add to, by position, and hashes of their last imported fields.

    A repeated request, and an import of an export of the same memory, add nothing to it.
    """
    equal: dict[int, Memory] = {}
    for position, found in results.items():
        if not isinstance(found, RememberResult) or not found.deduped:
            continue
        draft = drafts[position].draft
        memory = found.memory
        is_repeat = draft.idempotency_key and draft.idempotency_key == memory.idempotency_key
        is_repeat = is_repeat or draft.superseded_at is not None  # the past does not change
        if not is_repeat and (draft.exported is None or not draft.exported.is_same(memory)):
            equal[position] = memory
    keyed = {
        at: KeyedChange(memory, key, drafts[at].content.given)
        for at, memory in equal.items()
        if (key := drafts[at].draft.idempotency_key)
    }
    if keyed:
        for at in await context.db.read(duplicates.outdated_retries, keyed):
            del equal[at]
    ids = [memory.id for at, memory in equal.items() if drafts[at].source_digest is not None]
    return equal, await context.db.read(new_memories.source_digests, ids) if ids else {}
