"""Drafts (memories not yet stored): validation, normalisation, vector and row."""

from __future__ import annotations

import json
import logging
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cached_property
from hashlib import sha256
from typing import Any, Final

import numpy as np
import trio
from numpy.typing import NDArray

from gossip.drivers.copies.diff_signing import WIRE_DTYPE
from node.embed.embedder import client_vector, embed_each
from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.imports.exported_memory import ExportedMemory
from node.memory.imports.local_times import LocalTime
from node.validation import not_allowed
from storage.content import (
    FIELD_DIGEST,
    NormalContent,
    check_name,
    check_text,
    field_digest,
    normal_label,
    normalize,
)
from storage.errors import ContentSuppressed, InvalidInput
from storage.identity.records import MAX_LABEL_BYTES, MAX_TAGS
from storage.items.values import ITEM, item_content
from storage.model import (
    LAST_POSITION,
    MAX_AHEAD,
    AgentId,
    Hlc,
    Memory,
    MemoryId,
    MemoryKind,
    ProjectId,
    Visibility,
    make_memory_id,
    name_key,
)
from storage.rows.deletion.scopes import Epochs, ScopeKey
from storage.rows.memory.new_memories import CHUNK, SourceState
from storage.rows.privacy import suppressed_texts
from storage.text.terms import TextTerms, long_text_terms
from storage.users import UserId, check_user_id

log = logging.getLogger(__name__)

INLINE_CHARACTERS = 1 << 16
"""Maximum characters normalised on the event loop (1 ms); more go to a thread."""
INLINE_DRAFTS = 32
"""Maximum drafts validated on the event loop (2 ms); more go to a thread."""
DEFAULT_TYPE: Final = "fact"
DEFAULT_IMPORTANCE: Final = 0.5
MAX_TAG = 128
"""Maximum characters of a tag."""
MAX_TAG_BYTES = 16 * 1024
"""Maximum UTF-8 bytes of a memory's tags, so that its gossip announcement (diff) fits a frame."""
MAX_LABEL = 256
"""Maximum characters of each label of a draft, such as `who` or `source_id`."""
_LABELS: Final = {
    "who": "who",
    "scope_label": "scope",
    "source_type": "source_type",
    "source_id": "source_id",
    "idempotency_key": "idempotency_key",
    "sequence": "sequence",
}
"""Labels of a draft with their names in requests."""
_DRAFT_FIELDS: Final = ("type", "tags", "importance", "pinned", "metadata")
SOURCE_FIELDS: Final = ("content", *_DRAFT_FIELDS)
"""Fields that a draft with a stored `source_id` updates only if they changed in that source."""
FILE_FIELDS: Final = ("file_tags", "expires_at")
"""Further fields of a draft from a file, which can also take back what it gave."""


@dataclass(frozen=True, slots=True)
class Draft:
    """A memory before it is stored; see `Memory` for the fields."""

    content: str
    agent_id: AgentId
    project_id: ProjectId | None = None
    type: str = DEFAULT_TYPE
    tags: tuple[str, ...] = ()
    who: str | None = None  # the speaker
    importance: float = DEFAULT_IMPORTANCE
    """0 to 1."""
    pinned: bool = False
    visibility: Visibility = Visibility.GLOBAL
    scope_label: str | None = None  # free text; duplicates are detected within one label
    source_type: str | None = None
    source_id: str | None = None  # id in the system or file that it comes from
    metadata: str | None = None
    sequence: str | None = None  # the conversation or file that it is a part of
    position: int | None = None  # index in `sequence`
    stated_in: MemoryId | None = None  # for a claim, the text that it quotes
    stated_as: str | None = None  # with `stated_in`, the key of the claim
    idempotency_key: str | None = None
    expires_at: datetime | None = None
    ttl: timedelta | None = None
    """Time to live from the commit, instead of `expires_at`."""
    created_at: datetime | None = None
    """When it became true; the time of the commit when None."""
    held_from: datetime | None = None
    worded_at: datetime | None = None
    """When its file got this text; it dates a memory only if that does not have the text yet."""
    keeps_past: bool = False
    """Whether a new text from a file gets a new memory, instead of overwriting the old one."""
    superseded_at: datetime | None = None
    """Set for an earlier wording of a section, which is superseded from the start."""
    superseded_by: MemoryId | None = None
    """The next wording of such a section; None if it was removed."""
    replaces: tuple[MemoryId, ...] = ()
    """Memories that it supersedes: the agent's own, or colleagues' in its project."""
    abandons: bool = False
    """Whether `replaces` are turns that a conversation has dropped, which never return."""
    confined: bool = False
    """Whether the caller may touch only memories of the agent's project."""
    vector: NDArray[np.float32] | None = None
    """Shape (dim,), if the client supplies the embedding; the node embeds `content` when None."""
    actor: str = "api"
    """The actor recorded in the history."""
    exported: ExportedMemory | None = None
    """Set for a line of an export; only `remember_batch` accepts it."""
    attached: object = None
    """What an import stores after the memory, such as its history; the writer ignores it."""
    previous_source_ids: tuple[str, ...] = ()
    """Source ids under which an earlier import may have stored it; see `earlier_imports`."""
    local_time: LocalTime | None = None
    """Set for a message whose file gives its time without a zone."""
    file_tags: tuple[str, ...] = ()
    """Those of `tags` that its file gives; the others are from the command line."""
    restores: bool = False
    """Whether an import stores it although its text was forgotten or erased."""
    source_visibility: Visibility | None = None
    """What its file gives, if `visibility` is inherited from a hidden memory; see `decisions`."""
    user_id: UserId | None = None
    captured_at: datetime | None = None
    """When it was collected, if it has waited since; an erasure after that refuses it."""
    seen: Hlc | None = None
    """The node's time that the caller saw before it first sent this; see `late_writes`."""
    scrub: bool = False
    """Whether no person has chosen to store it, so that `Scrubbing.drafts` scrubs it."""
    is_scrubbed: bool = False
    """Whether that has removed something."""
    content_digest: bytes | None = None
    """What stands for `content` in the source digest, if not its own digest; see `Wordings`."""

    @property
    def owner(self) -> tuple[AgentId, ProjectId | None, UserId | None]:
        """Its agent, project and user."""
        return self.agent_id, self.project_id, self.user_id


@dataclass(frozen=True)
class PreparedDraft:
    """A valid draft with its normal form and its unit vector, float32 of shape (dim,).

    A key-value item without indexed fields has no vector, nor has a draft that is stored already.
    """

    draft: Draft
    content: NormalContent
    vector: NDArray[np.float32] | None
    terms: TextTerms | None = None
    """The terms of a long text, kept until its row and its postings are written."""

    @property
    def lacks_vector(self) -> bool:
        """Whether it must be embedded before its text can be written."""
        return self.vector is None and bool(self.content.storage)

    @property
    def scope(self) -> ScopeKey:
        """The agent and project that the memory is written in."""
        return self.draft.agent_id, self.draft.project_id

    @property
    def owner(self) -> tuple[AgentId, ProjectId | None, UserId | None]:
        """`scope` with the user."""
        return self.draft.owner

    @property
    def request_digest(self) -> bytes | None:
        """SHA-256 of the fields that a retry must repeat; None without an idempotency key."""
        draft = self.draft
        if draft.idempotency_key is None:
            return None
        fields: list[object] = [
            self.content.content_hash,
            draft.type,
            draft.tags,
            draft.who,
            draft.importance,
            draft.pinned,
            draft.visibility,
            draft.source_type,
            draft.source_id,
            draft.expires_at and draft.expires_at.timestamp(),
            draft.ttl and draft.ttl.total_seconds(),
            draft.created_at and draft.created_at.timestamp(),
        ]
        others = (draft.metadata, draft.sequence, draft.position)
        if any(each is not None for each in others):  # digests of earlier versions have none
            fields += others
        fields += sorted(each.hex() for each in draft.replaces)
        return sha256(json.dumps(fields).encode()).digest()

    @cached_property
    def source_digest(self) -> bytes | None:
        """8 bytes of SHA-256 for each of SOURCE_FIELDS, and of FILE_FIELDS if it is from a file.

        None without a `source_id`, for chunks of a split text, and for key-value items.
        """
        draft = self.draft
        if draft.source_id is None or draft.source_type in (CHUNK, ITEM):
            return None
        texts = tuple(json.dumps(getattr(draft, name)) for name in _DRAFT_FIELDS)
        if draft.previous_source_ids:
            expiry = draft.expires_at and draft.expires_at.timestamp()
            texts += (json.dumps(draft.file_tags), json.dumps([expiry, str(draft.ttl)]))
        of_content = draft.content_digest or field_digest(self.content.given)
        return of_content + b"".join(map(field_digest, texts))

    @property
    def source_state(self) -> SourceState | None:
        """What to record of the source of a new row, if that is not the draft as it stands."""
        draft = self.draft
        digest = self.source_digest
        if draft.source_visibility is not None and digest is not None:
            return SourceState(digest, draft.source_visibility)
        return None if draft.exported is None else draft.exported.source

    @property
    def stored_digest(self) -> bytes | None:
        """The source digest to store; an import keeps the exported one, which predates edits."""
        exported = self.draft.exported
        if exported is not None and exported.source is not None:
            return exported.source.digest
        return self.source_digest


def digest_parts(digest: bytes | None) -> dict[str, bytes]:
    """The parts of a source digest by the names of their fields."""
    whole = digest or b""
    parts = (whole[at : at + FIELD_DIGEST] for at in range(0, len(whole), FIELD_DIGEST))
    return dict(zip((*SOURCE_FIELDS, *FILE_FIELDS), parts, strict=False))


async def prepare(
    context: WriteContext, drafts: Sequence[Draft], stand_in: str | None = None
) -> tuple[dict[int, PreparedDraft], dict[int, InvalidInput]]:
    """Prepared drafts and errors, both keyed by position in ascending order.

    All texts without a vector are embedded in one call. A text that the model refuses is an error
    of its draft, or gets the vector of `stand_in`; other errors of the embedder are raised.
    """
    valid, refused = await validate(context, drafts)
    embedded, errors = await embed(context, valid, stand_in)
    return embedded, dict(sorted((refused | errors).items()))


async def validate(
    context: WriteContext, drafts: Sequence[Draft]
) -> tuple[dict[int, PreparedDraft], dict[int, InvalidInput]]:
    """The first half of `prepare`: only the vectors that clients have given are there."""
    if len(drafts) > INLINE_DRAFTS or sum(len(one.content) for one in drafts) > INLINE_CHARACTERS:
        found = await trio.to_thread.run_sync(check_all, context, drafts)
    else:
        found = check_all(context, drafts)
    checked, contents, vectors, refused = found
    refused |= await pop_suppressed(context, contents)
    return {
        position: PreparedDraft(checked[position], content, vectors.get(position))
        for position, content in contents.items()
    }, refused


async def embed(
    context: WriteContext, drafts: Mapping[int, PreparedDraft], stand_in: str | None = None
) -> tuple[dict[int, PreparedDraft], dict[int, InvalidInput]]:
    """The second half of `prepare`."""
    vectors = {at: one.vector for at, one in drafts.items() if one.vector is not None}
    errors: dict[int, InvalidInput] = {}
    if texts := {at: one.content.storage for at, one in drafts.items() if one.lacks_vector}:
        made, errors = await embed_each(context.embedder, texts)
        if errors and stand_in is not None:
            log.warning("a text is stored with a neutral vector: %s", errors[min(errors)])
            neutral, errors = await embed_each(context.embedder, dict.fromkeys(errors, stand_in))
            made |= neutral
        vectors |= made
    if vectors:
        vectors = dict(zip(vectors, as_stored(np.array(list(vectors.values()))), strict=True))
    terms: TextTerms | None = None
    if len(drafts) == 1 and not errors:
        (only,) = drafts.values()
        if len(only.draft.content) > INLINE_CHARACTERS:
            text = only.content.storage
            terms = only.terms or await trio.to_thread.run_sync(long_text_terms, text)
    return {
        at: PreparedDraft(one.draft, one.content, vectors.get(at), terms)
        for at, one in drafts.items()
        if at not in errors
    }, errors


async def pop_suppressed(
    context: WriteContext, contents: dict[int, NormalContent]
) -> dict[int, InvalidInput]:
    """Drop texts on the erasure suppression list from `contents`; returns errors by position."""
    if not context.settings.suppresses:
        return {}
    refused = await context.db.read(
        suppressed_texts.listed, context.node.identity.private_key, contents, context.now()
    )
    for position in refused:
        del contents[position]
    return {position: ContentSuppressed() for position in refused}


def check_all(
    context: WriteContext, drafts: Sequence[Draft]
) -> tuple[
    dict[int, Draft],
    dict[int, NormalContent],
    dict[int, NDArray[np.float32]],
    dict[int, InvalidInput],
]:
    """Checked drafts, normal forms, the clients' vectors and errors, each by position."""
    refused: dict[int, InvalidInput] = {}
    checked: dict[int, Draft] = {}
    contents: dict[int, NormalContent] = {}
    vectors: dict[int, NDArray[np.float32]] = {}
    for position, draft in enumerate(drafts):
        try:
            content = _stored_content(context, draft)
            checked[position] = checked_draft(context, draft)
            if draft.vector is not None:
                vectors[position] = client_vector(context.embedder, draft.vector)
        except InvalidInput as error:
            refused[position] = error
        else:
            contents[position] = content
    return checked, contents, vectors, refused


def new_memory(
    context: IndexContext, prepared: PreparedDraft, epochs: Epochs, now: datetime
) -> Memory:
    """Build the row of a draft; `epochs` are the erasure generations of its agent and project."""
    draft = prepared.draft
    content = prepared.content
    exported = draft.exported
    if exported is None:
        memory_id = make_memory_id(draft.agent_id, context.node.random_bytes(8))
        superseded_at = draft.superseded_at
        successor = None if superseded_at is None else draft.superseded_by or memory_id
    else:
        memory_id = exported.copy_id(*prepared.owner)
        superseded_at = exported.superseded_at
        successor = exported.successor_id(*prepared.owner)
    created_at = draft.created_at or now
    is_announced = (
        draft.project_id is not None
        and draft.visibility is Visibility.GLOBAL
        and prepared.vector is not None
    )
    stamp = context.node.clock.now()
    return Memory(
        id=memory_id,
        kind=MemoryKind.CELL,  # an ordinary memory, not a summary
        agent_id=draft.agent_id,
        project_id=draft.project_id,
        user_id=draft.user_id,
        scope_label=draft.scope_label,
        content=content.given,
        storage_form=content.storage_form,
        normalized_content=content.normalized,
        content_hash=content.content_hash,
        hash_version=content.hash_version,
        type=draft.type,
        tags=draft.tags,
        who=draft.who,
        importance=draft.importance,
        pinned=draft.pinned,
        visibility=draft.visibility,
        source_type=draft.source_type,
        source_id=draft.source_id,
        metadata=draft.metadata,
        sequence=draft.sequence,
        position=draft.position,
        idempotency_key=draft.idempotency_key,
        stated_in=draft.stated_in,
        stated_as=draft.stated_as,
        expires_at=draft.expires_at if draft.ttl is None else now + draft.ttl,
        announced_at=now if is_announced else None,  # when it was first offered to peers
        created_at=created_at,
        held_from=held_after(created_at, draft.held_from),
        dated=draft.created_at is not None and (exported is None or exported.dated),
        superseded_by=successor,
        superseded_at=superseded_at,
        corrects=() if exported is None else exported.corrects_of_copy(prepared.owner),
        updated_at=now,
        updated_by=draft.actor,
        origin_node=context.node.node_id,
        agent_epoch=epochs.agent,
        project_epoch=epochs.project,
        hlc=stamp,  # hybrid logical clock
        first_hlc=stamp,
    )


def held_after(created_at: datetime, held_from: datetime | None) -> datetime | None:
    """`held_from` as it is stored: only if it is later than `created_at`."""
    return held_from if held_from is not None and held_from > created_at else None


def as_stored(vectors: NDArray[np.float32]) -> NDArray[np.float32]:
    """Vectors rounded to half precision, so that rows, HNSW index and gossip agree."""
    return vectors.astype(WIRE_DTYPE).astype(np.float32)


def checked_draft(context: IndexContext, draft: Draft) -> Draft:
    """The draft with labels in their normal form. Raises InvalidInput that names the field."""
    kind, tags = check_type_and_tags(draft.type, draft.tags, draft.importance)
    if draft.user_id is not None:
        check_user_id(draft.user_id)
    is_item = draft.source_type == ITEM
    labels: dict[str, Any] = {
        name: _label(field, value, is_exact=is_item)
        for name, field in _LABELS.items()
        if (value := getattr(draft, name)) is not None
    }
    if is_item and None in (labels.get("source_id"), labels.get("scope_label")):
        raise InvalidInput("an item needs a namespace (scope) and a key (source_id)")
    now = context.now()
    for name in ("expires_at", "created_at"):
        moment = getattr(draft, name)
        if moment is not None and moment.tzinfo is None:
            raise InvalidInput(f"{name} must include a time zone")
    if draft.expires_at is not None and draft.expires_at <= now:
        raise InvalidInput("expires_at is in the past")
    for name in ("created_at", "held_from", "superseded_at"):
        if (moment := getattr(draft, name)) is not None and moment > now + MAX_AHEAD:
            raise InvalidInput(f"{name} is more than 24 hours in the future")
    if (draft.source_visibility or draft.visibility) is Visibility.ARCHIVED and not draft.exported:
        raise not_allowed("visibility", "global or private", draft.visibility.value)
    if draft.position is not None and not 0 <= draft.position <= LAST_POSITION:
        raise InvalidInput(f"position must be between 0 and {LAST_POSITION}")
    if draft.project_id is not None and draft.project_id not in context.access.current.projects:
        raise InvalidInput("project is not one of this node's projects")
    normal: dict[str, Any] = labels | {
        "type": kind,
        "tags": tags,
        "file_tags": normal_tags(draft.file_tags),
    }
    changed = {name: value for name, value in normal.items() if value != getattr(draft, name)}
    return replace(draft, **changed) if changed else draft


def _label(name: str, value: str, *, is_exact: bool) -> str | None:
    """A label in its normal form, unless it `is_exact`; None for an empty one."""
    label = check_text(value, name) if is_exact else normal_label(value, name)
    if len(label) > MAX_LABEL or len(label.encode()) > MAX_LABEL_BYTES:
        raise InvalidInput(
            f"{name} is longer than {MAX_LABEL} characters or {MAX_LABEL_BYTES} bytes"
        )
    return label or None


def _stored_content(context: WriteContext, draft: Draft) -> NormalContent:
    if draft.source_type == ITEM:
        return item_content(draft.content, draft.metadata, context.settings.max_bytes)
    return normal_content(context, draft.content)


def normal_content(context: WriteContext, text: str) -> NormalContent:
    """A text in its normal form. Raises InvalidInput, and ContentTooLarge above the limit."""
    return normalize(
        text,
        collapse=context.settings.collapse_storage_whitespace,
        max_bytes=context.settings.max_bytes,
    )


def normal_tags(tags: Sequence[str]) -> tuple[str, ...]:
    """Tags in their stored form, deduplicated case-insensitively. Raises InvalidInput."""
    if not tags:
        return ()
    if len(tags) > MAX_TAGS:
        raise InvalidInput(f"tags: at most {MAX_TAGS}")
    found: dict[str, str] = {}
    for tag in tags:
        name = check_name(tag, "tags", MAX_TAG, is_tag=True)
        found.setdefault(name_key(name), name)
    if sum(len(name.encode()) for name in found.values()) > MAX_TAG_BYTES:
        raise InvalidInput(f"tags have more than {MAX_TAG_BYTES} bytes")
    return tuple(found.values())


def check_type_and_tags(
    type: str, tags: Sequence[str], importance: float
) -> tuple[str, tuple[str, ...]]:
    """Type and tags in their normal form, each tag once.

    Raises InvalidInput naming the field: type of 1 to 64 characters, up to 64 tags of 1 to 128
    characters, 16 KiB together, importance of 0 to 1.
    """
    kind = normal_label(type, "type")
    if not 1 <= len(kind) <= 64:
        raise InvalidInput("type must have 1 to 64 characters")
    if not math.isfinite(importance) or not 0 <= importance <= 1:
        raise InvalidInput("importance must be between 0 and 1")
    return kind, normal_tags(tags)


def with_source_tags(own: Iterable[str], source: Iterable[str]) -> tuple[str, ...]:
    """The tags of a derived memory: its own, then as many of its source's as a memory can have."""
    tags = [*dict.fromkeys((*own, *source))][:MAX_TAGS]
    while sum(len(each.encode()) for each in tags) > MAX_TAG_BYTES:
        tags.pop()
    return tuple(tags)
