"""What a person needs to decide on a proposal: whose it is, what it changes, and its source.

It is read with each list and never stored, since the graph changes while a proposal waits.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import msgspec

from node.knowledge.change_table import PAYLOADS
from node.knowledge.claim_changes import ClaimPayload, CreatePolicy
from node.knowledge.entity_changes import CreateEntity
from node.knowledge.graph_transaction import MEMORY
from node.knowledge.payload import Payload, parse_payload
from storage.errors import InvalidInput
from storage.model import Memory, MemoryId, Viewer, find_id
from storage.postgres.pool import Tx
from storage.rows.knowledge import assertions, claims, entities, entity_links, graphs, proposals
from storage.rows.knowledge.entities import Aspect, Entity
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.proposals import PENDING, Proposal
from storage.rows.memory import memory_lists
from storage.text.entity_names import canonical
from storage.users import UserId


class Review(msgspec.Struct, frozen=True):
    """A proposal with what it refers to. Only a pending one has `current` and `names`."""

    proposal: Proposal
    user_id: UserId | None
    source: Memory | None
    current: Sequence[str] = ()
    """What the graph says now about the claim, link, assertion or entity that it changes."""
    names: Mapping[str, str] = {}
    """The names or texts that the ids in its payload stand for."""


class ReviewPage(NamedTuple):
    """A page of proposals, their `total`, and the number in users' graphs that it leaves out."""

    reviews: list[Review]
    total: int
    of_users: int


class _Named(NamedTuple):
    """A row that a payload names, in words."""

    text: str
    is_active: bool


async def page(
    tx: Tx,
    viewer: Viewer,
    now: datetime,
    *,
    status: str | None,
    operation: str | None,
    limit: int,
    offset: int,
    counts_users: bool,
) -> ReviewPage:
    """The viewer's proposals, most recently changed first. `counts_users` fills in `of_users`."""
    owners: dict[int, UserId | None] = dict.fromkeys(await graphs.own(tx, viewer), viewer.user_id)
    of_users = 0
    if viewer.users.all_users:
        owners |= await proposals.graphs_of_users(tx, viewer, status)
    elif counts_users and (left_out := await proposals.graphs_of_users(tx, viewer, status)):
        of_users = await proposals.count(tx, [*left_out], status=status, operation=operation)
    found = await proposals.page_with_graphs(
        tx, [*owners], status=status, operation=operation, limit=limit, offset=offset
    )
    total = await proposals.count(tx, [*owners], status=status, operation=operation)
    sources = await _sources(tx, viewer, now, [proposal for proposal, _ in found])
    reviews = []
    for proposal, graph in found:
        user_id = owners[graph]
        its_graphs = Graphs(tuple(each for each, owner in owners.items() if owner == user_id))
        reviews.append(await _review(tx, its_graphs, proposal, user_id, sources))
    return ReviewPage(reviews, total, of_users)


async def of_proposal(tx: Tx, viewer: Viewer, now: datetime, proposal_id: bytes) -> Review | None:
    """The review of a proposal that the viewer may read."""
    readable = await graphs.readable(tx, viewer)
    proposal = await proposals.by_id(tx, readable, proposal_id)
    if proposal is None:
        return None
    sources = await _sources(tx, viewer, now, [proposal])
    own = Graphs(readable.own)
    if readable.foreign and await proposals.by_id(tx, own, proposal_id) is None:
        return Review(proposal, None, sources.get(proposal.id))  # a user decides no general one
    return await _review(tx, own, proposal, viewer.user_id, sources)


def _source_id(proposal: Proposal) -> MemoryId | None:
    """The memory that is the source of a proposal, or else the first one that it cites."""
    if proposal.source_kind == MEMORY:
        return find_id(proposal.source_id or "")
    is_cited = proposal.status == PENDING  # applying it adds the claims that it stores and ends
    return next(iter(proposal.memory_ids), None) if is_cited else None


async def _sources(
    tx: Tx, viewer: Viewer, now: datetime, given: Sequence[Proposal]
) -> dict[bytes, Memory]:
    """The source memories that the viewer may read, by the ids of their proposals."""
    wanted = {each.id: found for each in given if (found := _source_id(each))}
    if not wanted:
        return {}
    rows = await memory_lists.visible_by_ids(tx, [*wanted.values()], viewer, now, superseded=True)
    by_id = {row.id: row for row in rows}
    return {each: by_id[source] for each, source in wanted.items() if source in by_id}


async def _review(
    tx: Tx, own: Graphs, proposal: Proposal, user_id: UserId | None, sources: Mapping[bytes, Memory]
) -> Review:
    plain = Review(proposal, user_id, sources.get(proposal.id))
    if proposal.status != PENDING or proposal.operation not in PAYLOADS:
        return plain
    try:
        payload = parse_payload(PAYLOADS[proposal.operation], proposal.payload)
        named = await _named_by_id(tx, own, payload)
        current = await _current(tx, own, payload, named)
    except InvalidInput:  # it must stay listed, and applying it names the cause
        return plain
    names = {given: each.text for given, each in named.items()}
    return msgspec.structs.replace(plain, current=current, names=names)


async def _current(tx: Tx, own: Graphs, payload: Payload, named: Mapping[str, _Named]) -> list[str]:
    if isinstance(payload, CreatePolicy):
        payload = payload.claim
    if isinstance(payload, ClaimPayload):
        return await _values(tx, own, payload)
    if isinstance(payload, CreateEntity):
        found = await _entities(tx, own, payload.name)
        return [": ".join(filter(None, (each.name, each.description))) for each in found]
    for field in ("link", "assertion", "attribute"):
        if (row := named.get(getattr(payload, field, None) or "")) is not None:
            return [row.text] if row.is_active else []
    return []


async def _values(tx: Tx, own: Graphs, payload: ClaimPayload) -> list[str]:
    """The active values of the payload's slot."""
    slots = {payload.slot_in(each) for each in await _aspects(tx, own, payload)}
    if not slots:
        return []
    aspect_ids = {each.aspect_id for each in slots}
    found = await claims.in_slots(tx, own, aspect_ids, {each.claim_key for each in slots})
    return [each.content or "" for each in found if each.is_active and each.slot in slots]


async def _entities(tx: Tx, own: Graphs, selector: str) -> list[Entity]:
    """The active entities with an id, name or alias."""
    entity_id = find_id(selector)
    if entity_id is None:
        name = canonical(selector)
        return (await entities.named(tx, own, [name]))[name]
    found = await entities.by_id(tx, own, entity_id)
    return [found] if found is not None and found.archived_at is None else []


async def _aspects(tx: Tx, own: Graphs, payload: ClaimPayload) -> list[Aspect]:
    owners = [each.id for each in await _entities(tx, own, payload.entity)]
    aspect_id = find_id(payload.aspect)
    name = canonical(payload.aspect)
    found = await entities.aspects(tx, own, owners) if owners else []
    return [each for each in found if each.id == aspect_id or each.canonical_name == name]


async def _named_by_id(tx: Tx, own: Graphs, payload: Payload) -> dict[str, _Named]:
    """The rows whose ids a payload has, by those ids as it spells them."""
    named = {}
    for value in msgspec.structs.astuple(payload):
        for text in value if isinstance(value, list) else [value]:
            row_id = find_id(text) if isinstance(text, str) else None
            if row_id is not None and (row := await _row(tx, own, payload, row_id)):
                named[text] = row
    return named


async def _row(tx: Tx, own: Graphs, payload: Payload, row_id: bytes) -> _Named | None:
    if entity := await entities.by_id(tx, own, row_id):
        return _Named(entity.name, entity.archived_at is None)
    if (claim := await claims.by_id(tx, own, row_id)) and claim.content:
        return _Named(claim.content, claim.is_active)
    if link := await entity_links.by_id(tx, own, row_id):
        source = await entities.by_id(tx, own, link.source_entity_id)
        target = await entities.by_id(tx, own, link.target_entity_id)
        if source and target:
            words = source.name, link.dependency_type.replace("_", " "), target.name
            return _Named(" ".join(words), link.archived_at is None)
    for assertion in await assertions.page(tx, own, id=row_id):
        if assertion.content:
            return _Named(assertion.content, assertion.status == claims.ACTIVE)
    owners = await _entities(tx, own, getattr(payload, "entity", None) or "")
    for aspect in await entities.aspects(tx, own, [each.id for each in owners]):
        if aspect.id == row_id:
            return _Named(aspect.name, aspect.archived_at is None)
    return None
