"""Knowledge graph changes to aspects, the topics that group an entity's claims (statements)."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from node.knowledge.ontology_change import OntologyChange, choose_aspect
from node.knowledge.payload import Names, Payload, Share
from storage.errors import Conflict, InvalidInput
from storage.model import id_text
from storage.rows.deletion import graph_removals
from storage.rows.knowledge import claims, entity_links
from storage.rows.knowledge.entities import Aspect
from storage.text.entity_names import canonical, stored_name


class CreateAspect(Payload, kw_only=True):
    """`weight`, 0 to 1, orders the aspects of an entity; 0.5 for a new one."""

    entity: str
    aspect: str
    weight: Share | None = None


class RenameAspect(Payload, kw_only=True):
    entity: str
    aspect: str
    new_name: str


class ArchiveAspect(Payload, kw_only=True):
    """`force` archives an aspect with constraints."""

    entity: str
    aspect: str
    reason: str | None = None
    force: bool = False


class MergeAspects(Payload, kw_only=True):
    """Merges the aspects `sources` into `aspect`, which gets their claims."""

    entity: str
    aspect: str
    sources: Names
    new_name: str | None = None


async def create_aspect(change: OntologyChange, given: CreateAspect) -> dict[str, Any]:
    """Create an aspect, unless it exists; an archived one becomes active again."""
    entity = await change.entity(given.entity)
    aspect = await change.aspect_or_new(entity, given.aspect, given.weight)
    return _of(entity.id, aspect) | {"aspect": aspect.name}


async def rename_aspect(change: OntologyChange, given: RenameAspect) -> dict[str, Any]:
    """Rename an aspect."""
    entity = await change.entity(given.entity)
    known = await change.aspects(entity)
    aspect = choose_aspect(known, given.aspect)
    renamed = _renamed(known, aspect, given.new_name)
    await change.save_aspect(renamed)
    return _of(entity.id, aspect) | {"oldName": aspect.name, "newName": renamed.name}


async def archive_aspect(change: OntologyChange, given: ArchiveAspect) -> dict[str, Any]:
    """Hide an aspect and delete its claims."""
    entity = await change.entity(given.entity)
    aspect = await change.aspect(entity, given.aspect)
    current = await claims.active(change.tx, change.graphs.readable, [aspect.id])
    if any(each.kind == "constraint" for each in current) and not given.force:
        raise Conflict("Refusing to archive an aspect with active constraints without force")
    await change.delete([each.id for each in current], given.reason)
    await change.save_aspect(change.archived(aspect))
    removal = change.context.node.removal()
    await graph_removals.note_archived(change.tx, removal, change.agent.id, aspect.id)
    return _of(entity.id, aspect) | {"archived": True}


async def merge_aspects(change: OntologyChange, given: MergeAspects) -> dict[str, Any]:
    """Move all claims of some aspects, in any state, to another one of the entity."""
    entity = await change.entity(given.entity)
    known = await change.aspects(entity)
    target = choose_aspect(known, given.aspect)
    chosen = {each.id: each for each in (choose_aspect(known, name) for name in given.sources)}
    chosen.pop(target.id, None)
    if not chosen:
        raise InvalidInput("No distinct source aspects to merge")
    merged = []
    for aspect in chosen.values():
        moved = await claims.move(change.tx, aspect.id, target.id)  # superseded and deleted too
        await change.save_aspect(change.archived(aspect, f"Merged into aspect '{target.name}'"))
        merged.append({"aspect": aspect.name, "attributes": len(moved)})  # attributes: claims
    for link in await entity_links.of_entity(change.tx, change.graphs.readable, entity.id):
        if link.aspect_id in chosen:
            await entity_links.update(change.tx, change.stamped(replace(link, aspect_id=target.id)))
    if given.new_name is not None:
        target = _renamed(known, target, given.new_name)
    await change.save_aspect(target)
    return {
        "entityId": id_text(entity.id),
        "targetAspectId": id_text(target.id),
        "targetAspect": target.name,
        "mergedAspects": merged,
        "totalAttributesMoved": sum(each["attributes"] for each in merged),
    }


def _renamed(known: list[Aspect], aspect: Aspect, given: str) -> Aspect:
    name = stored_name(given, "payload.new_name")
    key = canonical(name)
    if any(each.id != aspect.id and each.canonical_name == key for each in known):
        raise Conflict(f'Aspect collides with "{name}"')
    return replace(aspect, name=name, canonical_name=key)


def _of(entity_id: bytes, aspect: Aspect) -> dict[str, Any]:
    return {"entityId": id_text(entity_id), "aspectId": id_text(aspect.id)}
