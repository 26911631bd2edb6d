"""Results that describe memories and hits, shared by several operations and transports.

Ids of memories and projects are UUID text, of nodes hex; agents and projects are given by name.
"""

from __future__ import annotations

from datetime import timedelta
from functools import lru_cache
from typing import Any

import numpy as np
from msgspec import UNSET

from node.api.inputs import EARLIEST, Input
from node.api.operation import Call, project_label
from node.api.results import JsonObject, Omittable, Result, Time
from node.api.route import Reply
from node.memory.writing.writer import RememberResult
from node.search.hits import RecallHit
from node.services import Services
from storage.metadata import metadata_object
from storage.model import NO_DETAILS, Memory, MemoryId, id_text, iso_time, iso_time_ms, version_text
from storage.rows.memory.history import Event


class OfUser(Result, kw_only=True):
    """A result that can belong to an end user."""

    user_id: Omittable[str] = UNSET  # the end user that it belongs to


class Authored(OfUser, kw_only=True):
    """A result that an agent of another node may have written."""

    node: Omittable[str] = UNSET  # the name of the other node whose agent wrote it


class MemoryFields(Authored):
    """What stored memories and hits have in common, except for their tags."""

    id: str  # a UUID
    kind: str  # `cell`: a memory as stored; `l1`, `l2` and `beacon`: summaries of similar ones
    agent_id: str  # the agent that stored it: its name on this node, else its UUID
    agent: str | None  # the agent's display name, also for another node's agent
    project: str | None  # the project that it is shared in
    scope: str | None  # a label within which duplicates are detected
    content: str  # its text
    type: str  # a label such as `fact`
    who: str | None  # the person or agent that said it
    importance: float  # 0 to 1
    pinned: bool  # a flag for filters
    visibility: str  # `global`, `private` or `archived`
    source_type: str | None  # the kind of its source, such as `file`
    source_id: str | None  # its id at that source
    metadata: JsonObject  # the caller's own fields
    sequence: str | None  # the conversation or file that it is a part of
    position: int | None  # its index in that sequence, from 0
    expires_at: Time | None  # null if it never expires
    created_at: Time  # when it became true
    updated_at: Time  # when it was last changed
    version: str  # of the last change, equal on every node; sorts by time


class RowFields(MemoryFields):
    """The fields of a stored memory that hits do not have."""

    idempotency_key: str | None  # the key that it was stored with
    seen_count: int  # how often it was stored
    access_count: int  # how often it was recalled
    superseded_by: str | None  # the id of the memory that replaces it
    updated_by: str | None  # who changed it last
    origin_node: str  # the id of the node that it was written on


class ReadFields(RowFields):
    """A stored memory as this node reads it, except for its tags."""

    superseded_at: Time | None  # when another memory replaced it
    foreign: bool  # it was written on another node
    # a copy that its author may have deleted; set until this node has caught up with its peers
    unconfirmed: Omittable[bool] = UNSET


class MemoryInfo(ReadFields, kw_only=True):
    """A stored memory, without its vector."""

    tags: list[str]  # labels for filters


class Neighbour(MemoryInfo, kw_only=True):
    """A memory next to a hit. `side` is `before` or `after`; positions count one agent's turns."""

    side: str


class ChangedMemory(MemoryInfo, kw_only=True):
    """A modified or recovered memory; `recovered_from` is the id that it had before."""

    recovered_from: str
    scrubbed: Omittable[bool] = UNSET  # credentials or private text were removed from its new text


class NewMemory(ReadFields, kw_only=True):
    """A memory that was just stored; `tags` is its `tag_list`, joined by commas.

    It is `scrubbed` if the node has removed credentials or private text from it.
    """

    tags: str
    tag_list: list[str]
    embedded: bool = True
    deduped: bool = False
    status: Omittable[int] = UNSET  # in a batch
    operations: Omittable[list[FactOutcome]] = UNSET
    scrubbed: Omittable[bool] = UNSET


class DuplicateMemory(NewMemory, kw_only=True):
    """A memory that existed already; `merged` names the fields that the call changed in it."""

    merged: list[str]


class FactOutcome(Result):
    """The change of the knowledge graph for one fact that was sent with a memory."""

    id: str  # of its proposal
    operation: str  # such as `add_claim_value`
    status: str  # `pending`, `applied`, or the decision on an equal proposal for the same text
    result: Omittable[JsonObject] = UNSET


class Signal(Result):
    """A signal's `part` of a score, and for some its own score and weight."""

    part: float
    score: Omittable[float] = UNSET
    weight: Omittable[float] = UNSET


class OutdatedFact(Result):
    """A fact that has ended: the key or the text of its claim, or empty for the whole memory."""

    fact: str
    since: str  # a year, a month or a day


class HitInfo(MemoryFields):
    """A memory that a recall found, with its score."""

    tags: list[str]  # labels for filters
    foreign: bool  # it was written on another node
    entities: list[str]  # always empty
    score: float  # 0 to 1, the weighted sum of its signals
    source: str  # what found it: `vector`, `text`, `hybrid` for both, or `graph`
    tier: str  # where it was read: `hot` in RAM, `cold` in PostgreSQL, or `mesh` at a peer
    cosine: float  # similarity of the vectors
    words: float  # score of the full-text search, 0 to 1
    relevance: float = 0.0  # 0 to 1; unlike `score`, it compares between queries
    rewordings: Omittable[list[str]] = UNSET  # ids of hits that say the same and were left out
    claim: Omittable[str] = UNSET  # the entity, aspect, group and key of a claim
    superseded_at: Omittable[Time | None] = UNSET  # when another memory replaced it
    around: Omittable[list[Neighbour]] = UNSET  # its neighbours in its sequence
    home: Omittable[str] = UNSET  # the node of its agent
    via: Omittable[list[str]] = UNSET  # the peers that returned it
    verified: Omittable[bool] = UNSET  # its agent's signature was checked
    # a copy that its author may have deleted; set until this node has caught up with its peers
    unconfirmed: Omittable[bool] = UNSET
    explain: Omittable[dict[str, Signal]] = UNSET  # the parts of its score, by signal
    # ids of current memories that replace the same one as this hit, but say something else
    conflicts_with: Omittable[list[str]] = UNSET
    outdated: Omittable[list[OutdatedFact]] = UNSET  # what it says that no longer holds


class HistoryEvent(Result):
    """One event of a memory's history; `id` grows with each event of that memory.

    `event` is `created`, `updated`, `deleted`, `recovered`, or `none` for a repeat of its text. A
    forget is recorded as `deleted` too, and removes the texts from all events.
    """

    id: int
    memory_id: str
    event: str  # `created`, `updated`, `deleted`, `recovered`, or `none` for a duplicate
    old_content: str | None
    new_content: str | None
    changed_by: str  # agent, token or worker
    reason: str | None
    metadata: JsonObject
    created_at: Time


def _rounded(value: float) -> float:
    """To six decimals; `round(value, 6)` goes through text, and takes four times as long."""
    return round(value * 1e6) / 1e6


@lru_cache(maxsize=1_024)
def _as_stored(importance: float) -> float:
    """The shortest number that its column `real` stores alike, so that a filter by it matches."""
    return float(str(np.float32(importance)))


def _optional_time(milliseconds: int | None) -> str | None:
    return None if milliseconds is None else iso_time_ms(milliseconds)


def memory_info(services: Services, memory: Memory) -> MemoryInfo:
    return _described(MemoryInfo, services, memory, tags=[*memory.tags])


def _described[Info: ReadFields](
    kind: type[Info], services: Services, memory: Memory, **own: Any
) -> Info:
    """A memory as a result of this `kind`, whose further fields are `own`."""
    is_copy = memory.origin_node != services.local.node_id
    return described_row(
        kind,
        services,
        memory,
        unconfirmed=(is_copy and services.search.is_catching_up(memory.project_id)) or UNSET,
        foreign=is_copy,
        superseded_at=iso_time(memory.superseded_at),
        **own,
    )


def described_row[Info: RowFields](
    kind: type[Info], services: Services, memory: Memory, **own: Any
) -> Info:
    """As `_described`, without the fields that only a read of this node has."""
    label, display_name, node_name = services.agents.names(memory.agent_id)
    created_at = iso_time(memory.created_at)
    is_unchanged = memory.updated_at == memory.created_at
    return kind(
        id=id_text(memory.id),
        kind=memory.kind,
        agent_id=label,
        agent=display_name,
        node=node_name or UNSET,
        project=project_label(services, memory.project_id),
        user_id=memory.user_id or UNSET,
        scope=memory.scope_label,
        content=memory.content,
        type=memory.type,
        who=memory.who,
        importance=_as_stored(memory.importance),
        pinned=memory.pinned,
        visibility=memory.visibility,
        source_type=memory.source_type,
        source_id=memory.source_id,
        metadata=metadata_object(memory.metadata),
        sequence=memory.sequence,
        position=memory.position,
        idempotency_key=memory.idempotency_key,
        seen_count=memory.seen_count,
        access_count=memory.access_count,
        superseded_by=id_text(memory.successor) if memory.successor else None,
        expires_at=iso_time(memory.expires_at),
        created_at=created_at,
        updated_at=created_at if is_unchanged else iso_time(memory.updated_at),
        updated_by=memory.updated_by,
        origin_node=memory.origin_node.hex(),
        version=version_text(memory.hlc),
        **own,
    )


def changed_memory(
    call: Call, former_id: MemoryId, memory: Memory, *, is_scrubbed: bool = False
) -> Reply[ChangedMemory]:
    """As `tagged_memory`, after a change."""
    changed = _described(
        ChangedMemory, call.services, memory, tags=[*memory.tags], recovered_from=id_text(former_id)
    )
    changed.scrubbed = is_scrubbed or UNSET
    return Reply(changed, headers={"ETag": f'"{changed.version}"'})


def tagged_memory(call: Call, given: Input, memory: Memory) -> Reply[MemoryInfo]:
    """A memory with its version as a strong ETag."""
    info = memory_info(call.services, memory)
    return Reply(info, headers={"ETag": f'"{info.version}"'})


def stored_memory(services: Services, result: RememberResult) -> NewMemory | DuplicateMemory:
    memory = result.memory
    own: dict[str, Any] = {
        "tags": ",".join(memory.tags),
        "tag_list": [*memory.tags],
        "scrubbed": result.scrubbed or UNSET,
    }
    if not result.deduped:
        return _described(NewMemory, services, memory, **own)
    merged = [*result.merged]
    return _described(DuplicateMemory, services, memory, deduped=True, merged=merged, **own)


def hit_info(services: Services, hit: RecallHit) -> HitInfo:
    memory = hit.memory
    label, display_name, node_name = services.agents.names(memory.agent_id)
    details = memory.details or NO_DETAILS
    created_at = iso_time_ms(memory.created_ms)
    is_unchanged = memory.updated_ms == memory.created_ms
    updated_at = created_at if is_unchanged else iso_time_ms(memory.updated_ms)
    # In the order of the fields. With so many keywords, the call would take four times as long.
    info = HitInfo(
        id_text(memory.id),
        memory.kind,
        label,
        display_name,
        project_label(services, memory.project_id),
        details.scope_label,
        memory.content,
        memory.type,
        details.who,
        _as_stored(memory.importance),
        details.pinned,
        memory.visibility,
        details.source_type,
        details.source_id,
        metadata_object(details.metadata),
        details.sequence,
        details.position,
        _optional_time(details.expires_ms),
        created_at,
        updated_at,
        version_text(memory.version),
        list(memory.tags),
        memory.foreign,
        [],  # entities
        _rounded(hit.score),
        hit.source,
        hit.tier,
        _rounded(hit.cosine),
        _rounded(hit.words),
        _rounded(hit.relevance),
    )
    if node_name:
        info.node = node_name
    if details.user_id:
        info.user_id = details.user_id
    if hit.rewordings:
        info.rewordings = [*map(id_text, hit.rewordings)]
    if hit.conflicts_with:
        info.conflicts_with = [*map(id_text, hit.conflicts_with)]
    if hit.outdated:
        info.outdated = [OutdatedFact(*each) for each in hit.outdated]
    if hit.claim:
        info.claim = hit.claim
    if hit.around:
        info.around = _neighbours(services, hit)
    if memory.foreign and hit.tier != "mesh" and services.search.is_unconfirmed(memory):
        info.unconfirmed = True
    if details.superseded:
        info.superseded_at = _optional_time(details.superseded_ms)
    if (origin := hit.origin) is not None:
        info.home = origin.home.hex()
        info.verified = origin.verified
        info.via = [each.hex() for each in origin.via]
    return info


def _neighbours(services: Services, hit: RecallHit) -> list[Neighbour]:
    return [
        _described(
            Neighbour,
            services,
            row,
            tags=[*row.tags],
            side="before" if at < hit.around_before else "after",
        )
        for at, row in enumerate(hit.around)
    ]


def history_event(event: Event) -> HistoryEvent:
    # Not the id of the row, which would reveal how much other agents write.
    micros = (event.created_at - EARLIEST) // timedelta(microseconds=1)
    return HistoryEvent(
        id=micros + event.number - 1,
        memory_id=id_text(event.memory_id),
        event=event.event,
        old_content=event.old_content,
        new_content=event.new_content,
        changed_by=event.changed_by,
        reason=event.reason,
        metadata=event.metadata,
        created_at=iso_time(event.created_at),
    )
