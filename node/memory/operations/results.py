"""Results that describe memories and hits, shared by several operations and transports.

Ids of memories and projects are UUID text, of nodes hex; agents and projects are given by name.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

from msgspec import UNSET, structs

from node.api.inputs import EARLIEST, Input
from node.api.operation import Call, project_label
from node.api.results import JsonObject, Omittable, Result, Time
from node.api.route import Reply
from node.memory.writing.writer import RememberResult
from node.search.hits import RecallHit
from node.services import Services
from storage.metadata import metadata_object
from storage.model import NO_DETAILS, Memory, MemoryId, Resident, id_text, iso_time, version_text
from storage.rows.memory.history import Event


class OfUser(Result, kw_only=True):
    """A result that can belong to an end user."""

    user_id: Omittable[str] = UNSET


class Authored(OfUser, kw_only=True):
    """A result that an agent of another node may have written."""

    node: Omittable[str] = UNSET  # the name of that node


class MemoryFields(Authored):
    """What stored memories and hits have in common, except for their tags."""

    id: str
    kind: str  # an ordinary memory, a summary or an agent's description
    agent_id: str
    agent: str | None
    project: str | None
    scope: str | None
    content: str
    type: str
    who: str | None
    importance: float
    pinned: bool
    visibility: str
    source_type: str | None
    source_id: str | None
    metadata: JsonObject
    sequence: str | None
    position: int | None
    expires_at: Time | None
    created_at: Time
    updated_at: Time
    version: str


class RowFields(MemoryFields):
    """The fields of a stored memory that hits do not have."""

    idempotency_key: str | None
    seen_count: int  # how often it was stored
    access_count: int
    superseded_by: str | None
    updated_by: str | None
    origin_node: str


class MemoryInfo(RowFields):
    """A stored memory, without its vector."""

    superseded_at: Time | None
    tags: list[str]
    unconfirmed: Omittable[bool] = UNSET  # see `HitInfo.unconfirmed`


class Neighbour(MemoryInfo, kw_only=True):
    """A memory next to a hit. `side` is `before` or `after`; positions count one agent's turns."""

    side: Omittable[str] = UNSET


class ChangedMemory(MemoryInfo, kw_only=True):
    """A modified or recovered memory; `recovered_from` is the id that it had before."""

    recovered_from: str


class NewMemory(RowFields):
    """A memory that was just stored; `tags` are comma-separated.

    It is `scrubbed` if the node has removed credentials or private text from it.
    """

    superseded_at: Time | None
    tags: str
    embedded: bool = True
    deduped: bool = False
    status: Omittable[int] = UNSET  # in a batch
    operations: Omittable[list[FactOutcome]] = UNSET
    scrubbed: Omittable[bool] = UNSET


class DuplicateMemory(Result):
    """A memory that existed already; `merged` names the fields that the call changed in it."""

    id: str
    type: str
    tags: str
    pinned: bool
    importance: float
    content: str
    version: str
    embedded: bool = True
    deduped: bool = True
    merged: Omittable[list[str]] = UNSET
    status: Omittable[int] = UNSET  # in a batch
    operations: Omittable[list[FactOutcome]] = UNSET
    scrubbed: Omittable[bool] = UNSET


class FactOutcome(Result):
    """The change of the knowledge graph for one fact that was sent with a memory."""

    id: str
    operation: str
    status: str
    result: Omittable[JsonObject] = UNSET


class HitRecord(MemoryFields):
    """A hit without its scores; a `foreign` memory was written on another node."""

    tags: list[str]
    foreign: bool
    entities: list[str]  # always empty; kept for programs of the first release


class Signal(Result):
    """A signal's `part` of a score, and for some its own score and weight."""

    part: float
    score: Omittable[float] = UNSET
    weight: Omittable[float] = UNSET


class OutdatedFact(Result):
    """A fact that has ended: the key or the text of its claim, or empty for the whole memory."""

    fact: str
    since: str  # a year, a month or a day


class HitInfo(HitRecord):
    """A memory that a recall found, with its score."""

    score: float
    source: str  # the search that found it
    tier: str  # where it was read: RAM, PostgreSQL or a peer
    cosine: float
    words: float  # full-text score
    relevance: float = 0.0  # 0 to 1; unlike `score`, it compares between queries
    rewordings: Omittable[list[str]] = UNSET  # ids of hits that say the same and were left out
    claim: Omittable[str] = UNSET  # the entity, aspect, group and key of a claim
    superseded_at: Omittable[Time | None] = UNSET
    around: Omittable[list[Neighbour]] = UNSET  # its neighbours in its sequence
    home: Omittable[str] = UNSET  # the node of its agent
    via: Omittable[list[str]] = UNSET  # the peers that returned it
    verified: Omittable[bool] = UNSET  # its agent's signature was checked
    # a copy that its author may have deleted; set until this node has caught up with its peers
    unconfirmed: Omittable[bool] = UNSET
    explain: Omittable[dict[str, Signal]] = UNSET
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
    event: str
    old_content: str | None
    new_content: str | None
    changed_by: str
    reason: str | None
    metadata: JsonObject
    created_at: Time


def iso_time_ms(milliseconds: int) -> str:
    """`iso_time` for milliseconds since 1970."""
    seconds = datetime.fromtimestamp(milliseconds // 1000, UTC).isoformat()[:19]
    return f"{seconds}.{milliseconds % 1000:03}Z"


def _optional_time(milliseconds: int | None) -> str | None:
    return None if milliseconds is None else iso_time_ms(milliseconds)


def memory_info(services: Services, memory: Memory) -> MemoryInfo:
    is_copy = memory.origin_node != services.local.node_id
    return MemoryInfo(
        unconfirmed=(is_copy and services.search.is_catching_up(memory.project_id)) or UNSET,
        id=id_text(memory.id),
        kind=memory.kind.value,
        agent_id=services.agents.label(memory.agent_id),
        agent=services.agents.display_name(memory.agent_id),
        node=services.agents.node_name(memory.agent_id) or UNSET,
        project=project_label(services, memory.project_id),
        user_id=memory.user_id or UNSET,
        scope=memory.scope_label,
        content=memory.content,
        type=memory.type,
        tags=list(memory.tags),
        who=memory.who,
        importance=round(memory.importance, 6),
        pinned=memory.pinned,
        visibility=memory.visibility.value,
        source_type=memory.source_type,
        source_id=memory.source_id,
        metadata=metadata_object(memory.metadata),
        sequence=memory.sequence,
        position=memory.position,
        idempotency_key=memory.idempotency_key,
        seen_count=memory.seen_count,
        access_count=memory.access_count,
        superseded_by=id_text(memory.superseded_by) if memory.superseded_by else None,
        superseded_at=iso_time(memory.superseded_at),
        expires_at=iso_time(memory.expires_at),
        created_at=iso_time(memory.created_at),
        updated_at=iso_time(memory.updated_at),
        updated_by=memory.updated_by,
        origin_node=memory.origin_node.hex(),
        version=version_text(memory.hlc),
    )


def stored_fields(info: MemoryInfo) -> dict[str, Any]:
    """The fields that describe the row itself, and not the state of this node."""
    fields = structs.asdict(info)
    del fields["unconfirmed"], fields["node"]
    return fields


def changed_memory(call: Call, former_id: MemoryId, memory: Memory) -> Reply[ChangedMemory]:
    """As `tagged_memory`, after a change."""
    info = memory_info(call.services, memory)
    changed = ChangedMemory(**structs.asdict(info), recovered_from=id_text(former_id))
    return Reply(changed, headers={"ETag": f'"{info.version}"'})


def tagged_memory(call: Call, given: Input, memory: Memory) -> Reply[MemoryInfo]:
    """A memory with its version as a strong ETag."""
    info = memory_info(call.services, memory)
    return Reply(info, headers={"ETag": f'"{info.version}"'})


def stored_memory(services: Services, result: RememberResult) -> NewMemory | DuplicateMemory:
    memory = result.memory
    tags = ",".join(memory.tags)
    scrubbed = result.scrubbed or UNSET
    if not result.deduped:
        fields = stored_fields(memory_info(services, memory)) | {"tags": tags}
        return NewMemory(**fields, scrubbed=scrubbed)
    return DuplicateMemory(
        id=id_text(memory.id),
        type=memory.type,
        tags=tags,
        pinned=memory.pinned,
        importance=round(memory.importance, 6),
        content=memory.content,
        version=version_text(memory.hlc),
        merged=list(result.merged) or UNSET,
        scrubbed=scrubbed,
    )


def hit_record(services: Services, memory: Resident) -> HitRecord:
    details = memory.details or NO_DETAILS
    return HitRecord(
        id=id_text(memory.id),
        content=memory.content,
        kind=memory.kind.value,
        agent_id=services.agents.label(memory.agent_id),
        agent=services.agents.display_name(memory.agent_id),
        node=services.agents.node_name(memory.agent_id) or UNSET,
        project=project_label(services, memory.project_id),
        user_id=details.user_id or UNSET,
        scope=details.scope_label,
        type=memory.type,
        tags=list(memory.tags),
        who=details.who,
        importance=round(memory.importance, 6),
        pinned=details.pinned,
        visibility=memory.visibility.value,
        source_type=details.source_type,
        source_id=details.source_id,
        metadata=metadata_object(details.metadata),
        sequence=details.sequence,
        position=details.position,
        foreign=memory.foreign,
        entities=[],
        expires_at=_optional_time(details.expires_ms),
        created_at=iso_time_ms(memory.created_ms),
        updated_at=iso_time_ms(memory.updated_ms),
        version=version_text(memory.version),
    )


def hit_info(services: Services, hit: RecallHit) -> HitInfo:
    details = hit.memory.details
    origin = hit.origin
    info = HitInfo(
        **structs.asdict(hit_record(services, hit.memory)),
        score=round(hit.score, 6),
        source=hit.source.value,
        tier=hit.tier,
        cosine=round(hit.cosine, 6),
        words=round(hit.words, 6),
        relevance=round(hit.relevance, 6),
        rewordings=[*map(id_text, hit.rewordings)] or UNSET,
        conflicts_with=[*map(id_text, hit.conflicts_with)] or UNSET,
        outdated=[OutdatedFact(*each) for each in hit.outdated] or UNSET,
        claim=hit.claim or UNSET,
        unconfirmed=(hit.tier != "mesh" and services.search.is_unconfirmed(hit.memory)) or UNSET,
        around=_neighbours(services, hit) if hit.around else UNSET,
    )
    if details is not None and details.superseded:
        info.superseded_at = _optional_time(details.superseded_ms)
    if origin is not None:
        info.home, info.verified = origin.home.hex(), origin.verified
        info.via = [each.hex() for each in origin.via]
    return info


def _neighbours(services: Services, hit: RecallHit) -> list[Neighbour]:
    return [
        Neighbour(
            **structs.asdict(memory_info(services, row)),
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
