"""Reads of the knowledge graph: an entity by name, and what belongs to it.

An entity has aspects (topics), which hold claims (facts); a slot holds the values of one claim,
and a group is a subtopic. All functions read the graphs of one agent (one per project) in one
snapshot.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from difflib import get_close_matches
from typing import Concatenate, Final

import msgspec

from node.index.context import IndexContext
from node.knowledge.entity_context import EntityContext
from node.knowledge.ontology_change import choose_aspect
from storage.errors import NotFound
from storage.model import AgentProfile, find_id
from storage.postgres.pool import Tx
from storage.rows.knowledge import (
    assertions,
    entities,
    entity_links,
    graphs,
    outlines,
    proposals,
)
from storage.rows.knowledge.assertions import Assertion
from storage.rows.knowledge.claims import Claim, Contradiction, active, contradictions
from storage.rows.knowledge.entities import Alias, Aspect, Entity
from storage.rows.knowledge.entity_links import EntityLink, LinkEvent
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.outlines import EntitySummary, NamedLink, SameName, SlotSummary
from storage.rows.knowledge.proposals import Proposal
from storage.text.entity_names import canonical, refusal_of_name, slot_key

CHARACTERS: Final = 4
"""Estimated characters per language model token."""
MAX_VALUES: Final = 200
"""Maximum values, contradictions and assertions, each, that `claim_record` reads."""

MAX_NEAR: Final = 5
"""Maximum names suggested for an unknown entity."""
NEAR_CANDIDATES: Final = 500
"""Names that are compared with an unknown one."""


class Outline(msgspec.Struct, frozen=True):
    """An entity with its active aspects by descending weight, and their slots."""

    entity: Entity
    aspects: Sequence[tuple[Aspect, Sequence[SlotSummary]]]


class ClaimPage(msgspec.Struct, frozen=True):
    """Claims of an aspect, and the proposals (requests to change the graph) that made them."""

    entity: Entity
    aspect: Aspect
    claims: Sequence[Claim]
    proposals: dict[bytes, Proposal]


class ClaimRecord(msgspec.Struct, frozen=True):
    """The values of one claim, with their contradictions and assertions (who stated them)."""

    page: ClaimPage
    contradictions: Sequence[Contradiction]
    assertions: Sequence[Assertion]


class Expansion(msgspec.Struct, frozen=True):
    """The claims of an entity that fit a token budget, and its links."""

    entity: Entity
    claims: Sequence[tuple[Aspect, Claim]]
    """Constraints (rules, as opposed to attributes) first, then by descending importance."""
    links: Sequence[NamedLink]
    left_out: int
    """Number of claims omitted to stay within the budget."""
    room: int
    """Characters of the budget that are left."""
    context: EntityContext = msgspec.field(default_factory=EntityContext)


class HygieneReport(msgspec.Struct, frozen=True):
    """Possible errors in a graph."""

    suspicious: Sequence[tuple[EntitySummary, str]]
    """Entities with the reason."""
    duplicates: Sequence[SameName]


class LinkRecord(msgspec.Struct, frozen=True):
    """A link, its changes, and the proposals that made them."""

    link: EntityLink
    events: Sequence[LinkEvent]
    proposals: dict[bytes, Proposal]


async def read_graph[**P, T](
    context: IndexContext,
    agent: AgentProfile,
    work: Callable[Concatenate[Tx, Graphs, P], Awaitable[T]],
    *args: P.args,
    **kwargs: P.kwargs,
) -> T:
    """The result of `work` on the graphs that an agent may read."""

    async def snapshot(tx: Tx) -> T:
        return await work(tx, await graphs.readable(tx, viewer), *args, **kwargs)

    viewer = context.agents.viewer(agent)
    return await context.db.read(snapshot)


async def resolve(tx: Tx, readable: Graphs, selector: str) -> Entity:
    """The active entity with an id, name or alias.

    Among several matches, the user's own win, then pinned ones, then the most recently updated.
    Raises NotFound, which lists similar names: a part of a name may well be somebody else.
    """
    entity_id = find_id(selector)
    name = canonical(selector)
    if entity_id is not None:
        one = await entities.by_id(tx, readable, entity_id)
        found = [] if one is None or one.archived_at is not None else [one]
    else:
        found = (await entities.named(tx, readable, [name]))[name]
        found.sort(key=lambda each: (each.pinned_at is not None, each.updated_at), reverse=True)
        if len(found) > 1:
            own = await entities.of_users(tx, [each.id for each in found])
            found.sort(key=lambda each: each.id not in own)
    if not found:
        near = [] if entity_id else await _near_names(tx, readable, name)
        raise NotFound("Entity not found" + (f"; similar names: {', '.join(near)}" if near else ""))
    return found[0]


async def _near_names(tx: Tx, readable: Graphs, name: str) -> list[str]:
    """Names that contain `name` or one of its words, then those that are spelled alike."""
    found = await outlines.candidate_names(tx, readable, name, NEAR_CANDIDATES) if name else []
    known = {canonical(each): each for each in found}
    words = set(name.split())
    near = [each for each in known if name in each or not words.isdisjoint(each.split())]
    if len(near) < MAX_NEAR:
        near += get_close_matches(name, known, MAX_NEAR, cutoff=0.7)
    return [known[each] for each in dict.fromkeys(near)][:MAX_NEAR]


async def summary(tx: Tx, readable: Graphs, selector: str) -> EntitySummary:
    """An entity with its counts of aspects, claims and links. Raises NotFound."""
    entity = await resolve(tx, readable, selector)
    (found,) = await outlines.summaries(tx, readable, [entity.id])
    return found


async def outline(
    tx: Tx,
    readable: Graphs,
    selector: str,
    aspect: str | None = None,
    group: str | None = None,
    as_of: datetime | None = None,
) -> Outline:
    """An entity with its aspects and slots, optionally of one aspect or group. Raises NotFound."""
    entity = await resolve(tx, readable, selector)
    chosen = await _aspects_of(tx, readable, entity, aspect)
    slots = await outlines.slots(tx, readable, [each.id for each in chosen], as_of)
    if group is not None:
        slots = [each for each in slots if each.group_key == slot_key(group, "group")]
    return Outline(
        entity, [(each, [one for one in slots if one.aspect_id == each.id]) for each in chosen]
    )


async def _aspects_of(tx: Tx, readable: Graphs, entity: Entity, name: str | None) -> list[Aspect]:
    """The one with this name, or else all that are not archived."""
    known = await entities.aspects(tx, readable, [entity.id])
    if name is not None:
        return [choose_aspect(known, name)]
    return [each for each in known if each.archived_at is None]


async def claims(
    tx: Tx,
    readable: Graphs,
    selector: str,
    aspect: str,
    *,
    group: str | None,
    claim: str | None,
    kind: str | None,
    status: str | None,
    version: int | None = None,
    as_of: datetime | None = None,
    limit: int,
    offset: int = 0,
) -> ClaimPage:
    """The values of an aspect, of a group, or of one claim. Raises NotFound."""
    entity = await resolve(tx, readable, selector)
    chosen = choose_aspect(await entities.aspects(tx, readable, [entity.id]), aspect)
    found = await outlines.claims(
        tx,
        readable,
        chosen.id,
        group_key=slot_key(group, "group"),
        claim_key=slot_key(claim, "claim"),
        kind=kind,
        status=status,
        version=version,
        as_of=as_of,
        limit=limit,
        offset=offset,
    )
    made = await proposals.by_ids(tx, readable, [each.proposal_id for each in found])
    return ClaimPage(entity, chosen, found, made)


async def claim_record(
    tx: Tx,
    readable: Graphs,
    selector: str,
    aspect: str,
    group: str,
    claim: str,
    kind: str,
    as_of: datetime | None = None,
) -> ClaimRecord:
    """The latest values of a claim, with contradictions and assertions. Raises NotFound."""
    page = await claims(
        tx,
        readable,
        selector,
        aspect,
        group=group,
        claim=claim,
        kind=kind,
        status=None,
        as_of=as_of,
        limit=MAX_VALUES,
    )
    if not page.claims:
        raise NotFound("Claim path not found")
    ids = [each.id for each in page.claims]
    return ClaimRecord(
        page,
        await contradictions(tx, readable, claims=ids, limit=MAX_VALUES),
        await assertions.page(tx, readable, claims=ids, limit=MAX_VALUES),
    )


async def expand(
    tx: Tx,
    readable: Graphs,
    selector: str,
    aspect: str | None,
    max_tokens: int,
    as_of: datetime | None = None,
) -> Expansion:
    """The claims and links of an entity that are current, or were at `as_of`. Raises NotFound."""
    entity = await resolve(tx, readable, selector)
    aspects = {each.id: each for each in await _aspects_of(tx, readable, entity, aspect)}
    known = await active(tx, readable, [*aspects], as_of)
    known.sort(
        key=lambda each: (each.kind != "constraint", -each.importance, -each.version, each.id)
    )
    room = max_tokens * CHARACTERS
    kept = []
    for claim in known:
        size = len(claim.content or "")
        if size <= room:
            room -= size
            kept.append((aspects[claim.aspect_id], claim))
    near = await outlines.links(tx, readable, entity.id, incoming=True, outgoing=True, as_of=as_of)
    return Expansion(entity, kept, near, len(known) - len(kept), room)


async def hygiene(tx: Tx, readable: Graphs, limit: int) -> HygieneReport:
    """Find duplicate names, and recently updated entities that are empty or have invalid names."""
    latest = await outlines.ranked(tx, readable, latest=True, limit=max(4 * limit, 100))
    suspicious = []
    for each in await outlines.summaries(tx, readable, latest):
        reason = refusal_of_name(each.entity.name, each.entity.entity_type)
        if reason is None and not (
            each.attributes
            or each.constraints
            or each.incoming
            or each.outgoing
            or each.mentions  # by texts
            or each.task  # set if the entity is a task
        ):
            reason = "nothing_known"
        if reason is not None:
            suspicious.append((each, reason))
    return HygieneReport(suspicious[:limit], await outlines.same_names(tx, readable, limit))


async def links(
    tx: Tx,
    readable: Graphs,
    selector: str,
    *,
    incoming: bool,
    outgoing: bool,
    as_of: datetime | None = None,
) -> tuple[Entity, list[NamedLink]]:
    """An entity with its links. Raises NotFound."""
    entity = await resolve(tx, readable, selector)
    found = await outlines.links(
        tx, readable, entity.id, incoming=incoming, outgoing=outgoing, as_of=as_of
    )
    return entity, found


async def link_record(tx: Tx, readable: Graphs, link_id: bytes) -> LinkRecord:
    """A link with its history, also an archived one. Raises NotFound."""
    link = await entity_links.by_id(tx, readable, link_id)
    if link is None:
        raise NotFound("Link not found")
    events = await entity_links.history(tx, readable, link_id)
    made = await proposals.by_ids(tx, readable, [each.proposal_id for each in events])
    return LinkRecord(link, events, made)


async def aliases(tx: Tx, readable: Graphs, selector: str) -> tuple[Entity, list[Alias]]:
    """An entity with its aliases. Raises NotFound."""
    entity = await resolve(tx, readable, selector)
    return entity, await entities.aliases(tx, readable, entity.id)
