"""Converts the results of operations to reply messages of the agent port (binary protocol)."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Sequence
from datetime import timedelta
from typing import Any, Final, cast

import msgspec

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages, values
from node.admin.operations.status import Health
from node.api.operation import project_label
from node.knowledge.remember_facts import WithFacts
from node.memory.delivery.feed import Feed
from node.memory.operations.deletion import Deletion, DeletionResult
from node.memory.operations.reads import FoundMemories, HistoryPage, MemoryPage, write_cursor
from node.memory.operations.writes import Outcome, Stored
from node.memory.writing.remember import Conversation
from node.memory.writing.writer import RememberResult
from node.search.hits import RecallHit
from node.search.recall import RecallResult
from node.services import Services
from storage.errors import LateWrite, MnemeshError
from storage.items.values import namespace_labels
from storage.model import EPOCH, NO_DETAILS, Memory, Resident, to_ms, version_text
from storage.rows.memory import history
from storage.rows.memory.items import FoundItem

log = logging.getLogger(__name__)
ITEM_BYTES: Final = 2_048
"""Maximum encoded bytes of an item, excluding its value."""
MICROSECOND: Final = timedelta(microseconds=1)


def memory(services: Services, row: Memory) -> values.MemoryRecord:
    """The wire record of a stored memory."""
    record = values.GeneralRecord(
        raw_id=row.id,
        kind=row.kind.value,
        agent=services.agents.label(row.agent_id),
        content=row.content,
        type=row.type,
        tags=row.tags,
        importance=row.importance,
        pinned=row.pinned,
        visibility=row.visibility.value,
        created_ms=to_ms(row.created_at),
        updated_ms=to_ms(row.updated_at),
        project=project_label(services, row.project_id),
        scope=row.scope_label,  # a label within which duplicates are detected
        who=row.who,  # the speaker
        source_type=row.source_type,
        source_id=row.source_id,
        idempotency_key=row.idempotency_key,
        expires_ms=None if row.expires_at is None else to_ms(row.expires_at),
        seen_count=row.seen_count,
        superseded_by=row.superseded_by,
        foreign=row.origin_node != services.local.node_id,
        version=version_text(row.hlc),
        metadata_json=row.metadata,
        sequence=row.sequence,  # the conversation or file that it is a part of
        position=row.position,
        agent_name=services.agents.display_name(row.agent_id),
    )
    if row.user_id is None:
        return cast(values.MemoryRecord, record)  # which the client decodes it as
    return values.MemoryRecord(**msgspec.structs.asdict(record), user_id=row.user_id)


def hit(services: Services, found: RecallHit) -> values.Hit:
    """One hit of a recall. Enumerations need no conversion: the codec encodes their text."""
    # `source` is the search that found it, `tier` where: in RAM, in PostgreSQL or at a peer.
    # `words` is its full-text score.
    scores = found.score, found.source, found.tier, found.cosine, found.words
    fields = *scores, *fields_of_hit(services, found.memory), found.relevance
    return values.Hit(*fields)


def in_first_version(whole: messages.Answer) -> messages.Answer:
    """An answer for a client of release 0.3 or earlier, which refuses fields that it lacks."""
    kinds = (values.GeneralHit if each.user_id is None else values.UserHit for each in whole.hits)
    hits = tuple(
        kind(*msgspec.structs.astuple(each)[: len(kind.__struct_fields__)])
        for kind, each in zip(kinds, whole.hits, strict=True)
    )
    return msgspec.structs.replace(whole, hits=hits)


def fields_of_hit(services: Services, resident: Resident) -> tuple[Any, ...]:
    """The fields of a `values.Hit` between its scores and its relevance."""
    details = resident.details or NO_DETAILS
    return (
        resident.id,
        resident.content,
        resident.kind,
        services.agents.label(resident.agent_id),
        resident.type,
        resident.tags,
        resident.importance,
        details.pinned,
        resident.foreign,
        resident.created_ms,
        project_label(services, resident.project_id),
        details.scope_label,
        details.who,
        details.expires_ms,
        version_text(resident.version),
        resident.visibility,
        resident.updated_ms,
        details.source_type,
        details.source_id,
        details.metadata,
        details.sequence,
        details.position,
        services.agents.display_name(resident.agent_id),
        details.user_id,
        services.agents.node_name(resident.agent_id),
    )


def answer(services: Services, request: messages.Recall, result: RecallResult) -> messages.Answer:
    """The hits of a recall, with claims (knowledge graph facts).

    `around` has the memories before and after each hit in its conversation or file.
    """
    hits = tuple([hit(services, each) for each in result.hits])
    # `degraded` lists the searches that failed or timed out; `weak`: all matches score too low.
    found = request.id, hits, result.degraded, result.weak
    mesh = None if request.reach in (None, "local") else mesh_report(result)
    claims = tuple(each.claim for each in result.hits)
    rules = tuple(values.Constraint(each.entity, each.content or "") for each in result.constraints)
    if request.around or request.explain:
        around = tuple(tuple(memory(services, row) for row in each.around) for each in result.hits)
        if request.explain:
            signals = tuple(dict(each.signals) for each in result.hits)
            around = around if request.around else ()
            return messages.ExplainedAnswer(*found, rules, claims, mesh, around, signals)
        return messages.AroundAnswer(*found, rules, claims, mesh, around)
    if rules or any(claims):
        return messages.GraphAnswer(*found, rules, claims, mesh)
    return messages.Answer(*found) if mesh is None else messages.MeshAnswer(*found, mesh)


def first_half(whole: messages.Answer) -> messages.Answer:
    """An answer with half of its hits, and `size` in `degraded`."""
    kept = {
        name: getattr(whole, name)[: len(whole.hits) // 2]
        for name in ("hits", "claims", "around", "signals")
        if name in whole.__struct_fields__
    }
    degraded = tuple(dict.fromkeys((*whole.degraded, "size")))
    return msgspec.structs.replace(whole, degraded=degraded, **kept)


def mesh_report(result: RecallResult) -> values.MeshReport:
    """The asked members, and the source of each hit; its `home` is the node of its agent."""
    mesh = result.mesh
    if mesh is None:
        return values.MeshReport()
    asked = mesh.finish.asked if mesh.finish else ()
    origins = [hit.origin for hit in result.hits if hit.origin]
    hit_counts = Counter(member for origin in origins for member in origin.via)
    return values.MeshReport(
        mesh.members,
        tuple(
            values.AskedNode(member.hex(), status, bound, ms, hit_counts[member])
            for member, bound, status, ms in asked  # bound: its best possible score
        ),
        mesh.partial,
        mesh.reason,
        tuple(
            values.HitSource(each.home.hex(), tuple(one.hex() for one in each.via), each.verified)
            for each in origins
        ),
    )


def remembered(
    services: Services,
    request: messages.Remember,
    result: Stored,
) -> messages.Remembered:
    """The reply to `Remember`: the stored memory and any knowledge graph operations."""
    operations: tuple[values.GraphOperation, ...] = ()
    if isinstance(result, WithFacts):
        operations = tuple(
            values.GraphOperation(each.id, each.operation, each.status)
            for each in result.operations
        )
        result = result.stored
    assert isinstance(result, RememberResult)  # the input is one memory, not a conversation
    # `merged` names the fields that the call changed in a stored duplicate.
    return messages.Remembered(
        request.id,
        memory(services, result.memory),
        result.deduped,
        result.merged,
        operations,
        result.scrubbed,
    )


def conversation(
    services: Services,
    request: messages.RememberMessages,
    result: Stored,
) -> messages.MessagesRemembered:
    """The reply to `RememberMessages`: the ids of the stored messages."""
    assert isinstance(result, Conversation)  # the input has messages
    ids = tuple(turn.id for turn in result.turns)
    return messages.MessagesRemembered(
        request.id, result.sequence, result.next_position, ids, result.deduped, result.scrubbed
    )


def outcomes(
    services: Services, request: messages.RememberBatch, results: Sequence[Outcome]
) -> messages.BatchRemembered:
    """One outcome for each memory to store (draft) in a batch."""
    return messages.BatchRemembered(
        request.id,
        tuple(
            values.Outcome(each.memory.id, each.deduped, merged=each.merged, scrubbed=each.scrubbed)
            if isinstance(each, RememberResult)
            else values.Outcome(fault=fault(each))
            for each in results
        ),
    )


def found(
    services: Services,
    request: messages.Get | messages.Modify | messages.Recover,
    row: Memory | int,
) -> messages.Found:
    """The reply with one memory."""
    assert isinstance(row, Memory)  # requests of this port have no `filters`
    return messages.Found(request.id, memory(services, row))


def found_many(
    services: Services, request: messages.GetMany, found: FoundMemories
) -> messages.FoundMany:
    """The reply to `GetMany`: the memories found, and the missing ids."""
    rows = tuple(memory(services, row) for row in found.rows)
    return messages.FoundMany(request.id, rows, tuple(found.missing))


def listed(services: Services, request: messages.List, page: MemoryPage) -> messages.Listed:
    """A page of memories."""
    rows = tuple(memory(services, row) for row in page.rows)
    return messages.Listed(request.id, rows, page.next and write_cursor(page.next))


def deleted(services: Services, request: messages.Delete, result: Deletion) -> messages.Deleted:
    """Ids soft-deleted by this request, and those deleted before."""
    assert isinstance(result, DeletionResult)  # requests of this port select only by id
    return messages.Deleted(request.id, result.done, result.already)


def forgotten(services: Services, request: messages.Forget, result: Deletion) -> messages.Forgotten:
    """Ids forgotten (deleted for good) by this request, and those forgotten before."""
    assert isinstance(result, DeletionResult)  # requests of this port select only by id
    return messages.Forgotten(request.id, result.done, result.already)


def events(services: Services, request: messages.History, page: HistoryPage) -> messages.Events:
    """The history of a memory."""
    return messages.Events(request.id, tuple(map(event, page.events)))


def items_done(
    services: Services, request: messages.PutItems | messages.DeleteItems, count: int
) -> messages.ItemsDone:
    """The number of items (key-value entries) that were put or deleted."""
    return messages.ItemsDone(request.id, count)


def items(
    services: Services,
    request: messages.GetItems | messages.SearchItems,
    found: Sequence[FoundItem],
) -> messages.Items:
    """As many items as fit a message, at least one."""
    records: list[values.ItemRecord] = []
    size = 0
    for each in found:
        size += len(each.memory.content.encode()) + ITEM_BYTES
        if records and size > messages.MAX_FRAME:
            break
        records.append(_item(each))
    return messages.Items(request.id, tuple(records), len(found) - len(records))


def _item(found: FoundItem) -> values.ItemRecord:
    memory = found.memory
    assert memory.scope_label is not None  # every item has a namespace and a key
    assert memory.source_id is not None
    return values.ItemRecord(
        namespace_labels(memory.scope_label),
        memory.source_id,
        memory.content,
        memory.id,
        (memory.created_at - EPOCH) // MICROSECOND,
        (memory.updated_at - EPOCH) // MICROSECOND,
        None if memory.expires_at is None else to_ms(memory.expires_at),
        found.score,
    )


def namespaces(
    services: Services, request: messages.ListNamespaces, found: Sequence[tuple[str, ...]]
) -> messages.Namespaces:
    """Namespaces as tuples of labels."""
    return messages.Namespaces(request.id, tuple(found))


def pong(services: Services, request: messages.Ping, health: Health) -> messages.Pong:
    """The answer to a ping."""
    return messages.Pong(request.id)


def watching(services: Services, request: messages.Watch, feed: Feed) -> messages.Watching:
    """The reply that confirms a subscription, with its start position."""
    if feed.missed:
        return messages.WatchingAfterGap(request.id, feed.after, feed.missed)
    return messages.Watching(request.id, feed.after)


def fault(error: MnemeshError) -> values.DraftFault:
    """An error in the outcome of a batch item."""
    return values.DraftFault(error.code, str(error), error.retryable)


def failed(request_id: int, error: Exception) -> messages.Failed:
    """An error as the reply to a request. An unexpected one is logged and sent without details."""
    if isinstance(error, LateWrite):
        return messages.Late(request_id, error.code, str(error), time=error.node_time)
    if isinstance(error, MnemeshError | ProtocolError):
        return messages.Failed(request_id, error.code, str(error), error.retryable)
    log.error("a request of the agent port failed", exc_info=error)
    return messages.Failed(request_id, "internal", "internal error")


def event(given: history.Event) -> values.HistoryEntry:
    """One event of a memory's history."""
    return values.HistoryEntry(
        event=given.event,
        at_ms=to_ms(given.created_at),
        changed_by=given.changed_by,
        old_content=given.old_content,
        new_content=given.new_content,
        reason=given.reason,
    )
