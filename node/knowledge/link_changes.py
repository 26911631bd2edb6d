"""Operations on the links between the entities of a knowledge graph (ontology)."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Literal, TypeAlias

from node.knowledge.entity_changes import EntityType
from node.knowledge.ontology_change import OntologyChange, choose_aspect
from node.knowledge.payload import Payload, Share  # Share: a number from 0 to 1
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import find_id, id_text
from storage.rows.deletion import graph_removals
from storage.rows.knowledge import entity_links
from storage.rows.knowledge.entity_links import EntityLink
from storage.text.entity_names import LINK_TYPES, UNKNOWN

LinkType: TypeAlias = Literal[LINK_TYPES]  # type: ignore[valid-type]
RELATED: str = "related_to"
"""The generic link type, which requires a reason."""
MAX_REASON = 300
"""Maximum characters of a reason; longer ones are truncated."""


class CreateLink(Payload, kw_only=True):
    """A link; unknown names become entities of `source_type` and `target_type`.

    `aspect` is an existing aspect of the source entity that the link belongs to.
    """

    source_entity: str
    target_entity: str
    link_type: LinkType
    aspect: str | None = None
    reason: str | None = None
    strength: Share = 0.5
    confidence: Share = 0.7
    source_type: EntityType = UNKNOWN
    target_type: EntityType = UNKNOWN


class UpdateLink(Payload, kw_only=True):
    """Changes of a link; missing fields keep their value."""

    link: str
    link_type: LinkType | None = None
    aspect: str | None = None
    reason: str | None = None
    strength: Share | None = None
    confidence: Share | None = None


class ArchiveLink(Payload, kw_only=True):
    link: str
    reason: str | None = None


class AttachInterface(Payload, kw_only=True):
    """The entity implements the interface."""

    entity: str
    interface: str
    reason: str | None = None
    strength: Share = 0.5
    confidence: Share = 0.7


async def create_link(change: OntologyChange, given: CreateLink) -> dict[str, Any]:
    """Link two entities; an existing link of the type is changed and active again.

    A private text leaves a link as it is if everyone sees it.
    """
    source = await change.entity_or_new(
        given.source_entity, given.source_type, field="source_entity"
    )
    target = await change.entity_or_new(
        given.target_entity, given.target_type, field="target_entity"
    )
    if source.id == target.id:
        raise InvalidInput("a link needs two different entities")
    former = await change.rows.link((source.id, target.id, given.link_type))
    link = EntityLink(
        id=former.id if former else change.context.node.new_id(),
        source_entity_id=source.id,
        target_entity_id=target.id,
        dependency_type=given.link_type,
        strength=given.strength,
        confidence=given.confidence,
        reason=_reason(given.link_type, given.reason or change.rationale),
        memory_id=change.source_id,
        aspect_id=await _aspect_id(change, source.id, given.aspect, former),
        proposal_id=change.proposal_id,  # this operation's entry in the log of changes
        created_at=former.created_at if former else change.now,
        updated_at=change.now,
    )
    is_kept = change.is_private and await _is_seen_by_all(change, former)
    if not is_kept:
        await change.rows.put_link(link)
    is_reactivated = former is not None and former.archived_at is not None
    if is_reactivated:
        keys = change.context.node.mark_keys
        await graph_removals.note_reactivated(change.tx, keys, change.agent.id, link.id)
    return {
        "dependencyId": id_text(link.id),
        "sourceId": id_text(source.id),
        "targetId": id_text(target.id),
        "updated": former is not None and not is_kept,
        "reactivated": is_reactivated,
    }


async def _is_seen_by_all(change: OntologyChange, link: EntityLink | None) -> bool:
    if link is None or link.archived_at is not None:
        return False
    return await change.is_global_text(link.memory_id)


async def attach_interface(change: OntologyChange, given: AttachInterface) -> dict[str, Any]:
    """Link an entity to an interface that it implements."""
    link = CreateLink(
        source_entity=given.entity,
        target_entity=given.interface,
        target_type="interface",
        link_type="implements",
        reason=given.reason,
        strength=given.strength,
        confidence=given.confidence,
    )
    return await create_link(change, link)


async def update_link(change: OntologyChange, given: UpdateLink) -> dict[str, Any]:
    """Change type, aspect, reason, strength or confidence of a link."""
    link = await _link(change, given.link)
    link_type = given.link_type or link.dependency_type
    if link_type != link.dependency_type and await entity_links.exists(
        change.tx, link.source_entity_id, link.target_entity_id, link_type
    ):
        raise Conflict(f"the entities already have a link of type {link_type}")
    changed = replace(
        link,
        dependency_type=link_type,
        aspect_id=await _aspect_id(change, link.source_entity_id, given.aspect, link),
        reason=_reason(link_type, given.reason or link.reason),
        strength=link.strength if given.strength is None else given.strength,
        confidence=link.confidence if given.confidence is None else given.confidence,
    )
    if given.reason and change.source is not None:  # the reason may quote this source memory
        changed = replace(changed, memory_id=change.source.id)
    await entity_links.update(change.tx, change.stamped(changed))
    return {"dependencyId": id_text(link.id), "updated": True}


async def archive_link(change: OntologyChange, given: ArchiveLink) -> dict[str, Any]:
    """Hide a link; create_link brings it back."""
    link = await _link(change, given.link)
    # The reason is kept only in the log, since it may quote a text that is forgotten later.
    archived = replace(link, archived_at=change.now, archived_by=change.actor)
    await entity_links.update(change.tx, change.stamped(archived))
    removal = change.context.node.removal()
    await graph_removals.note_archived(change.tx, removal, change.agent.id, link.id)
    return {"dependencyId": id_text(link.id), "archived": True}


async def _link(change: OntologyChange, text: str) -> EntityLink:
    link_id = find_id(text)
    found = link_id and await entity_links.by_id(change.tx, change.graphs.readable, link_id)
    if not found:
        raise NotFound("Link not found")
    return found


async def _aspect_id(
    change: OntologyChange, entity_id: bytes, selector: str | None, former: EntityLink | None
) -> bytes | None:
    if selector is None:
        return None if former is None else former.aspect_id
    return choose_aspect(await change.rows.aspects(entity_id), selector).id


def _reason(link_type: str, given: str | None) -> str | None:
    """The reason as stored. Raises InvalidInput if a generic link has none."""
    reason = " ".join((given or "").split())[:MAX_REASON] or None
    if reason is None and link_type == RELATED:
        raise InvalidInput(f"payload.reason is required for {RELATED}")
    return reason
