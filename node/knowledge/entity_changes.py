"""Knowledge graph (ontology) operations on entities and their aliases."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Any, Literal, TypeAlias

from msgspec import Meta

from node.knowledge.ontology_change import OntologyChange
from node.knowledge.payload import Payload
from node.memory.context import WriteContext
from node.validation import not_allowed, one_of
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import find_id, id_text, iso_time
from storage.rows.deletion import graph_removals
from storage.rows.knowledge import claims, entities
from storage.text.entity_names import ENTITY_TYPES, UNKNOWN, canonical, stored_name

EntityType: TypeAlias = Literal[ENTITY_TYPES]  # type: ignore[valid-type]
MAX_DESCRIPTION = 2_000  # characters


class CreateEntity(Payload, kw_only=True):
    """An entity to create; an existing one with this name and type is returned instead."""

    name: str
    entity_type: str = UNKNOWN
    description: Annotated[str, Meta(max_length=MAX_DESCRIPTION)] | None = None


class CreateNamed(Payload, kw_only=True):
    """An entity whose type is implied by the operation."""

    name: str


class RenameEntity(Payload, kw_only=True):
    entity: str
    new_name: str


class ArchiveEntity(Payload, kw_only=True):
    """`force` archives a pinned entity, and one with pinned claims."""

    entity: str
    reason: str | None = None
    force: bool = False


class SelectEntity(Payload, kw_only=True):
    entity: str


class CreateAlias(Payload, kw_only=True):
    entity: str
    alias: str


class ArchiveAlias(Payload, kw_only=True):
    entity: str
    alias_id: str


def check_entity_type(context: WriteContext, name: str, field: str) -> None:
    """Raises InvalidInput unless a type is built in, or one of `language_model.entity_types`."""
    known = (*ENTITY_TYPES, *context.settings.entity_types)
    if name not in known:
        raise not_allowed(field, one_of(known), name)


async def create_entity(change: OntologyChange, given: CreateEntity) -> dict[str, Any]:
    """Create an entity, unless it exists."""
    check_entity_type(change.context, given.entity_type, "payload.entity_type")
    return await _create(change, given.name, given.entity_type, given.description)


async def create_action_type(change: OntologyChange, given: CreateNamed) -> dict[str, Any]:
    """Create an entity of type `action`."""
    return await _create(change, given.name, "action")


async def create_interface(change: OntologyChange, given: CreateNamed) -> dict[str, Any]:
    """Create an entity of type `interface`, which other entities implement."""
    return await _create(change, given.name, "interface")


async def rename_entity(change: OntologyChange, given: RenameEntity) -> dict[str, Any]:
    """Rename an entity."""
    entity = await change.entity(given.entity)
    name = stored_name(given.new_name, "payload.new_name")
    known = await change.rows.named(canonical(name))
    if any(each.id != entity.id and each.entity_type == entity.entity_type for each in known):
        raise Conflict(f"an entity named {name} already exists; use merge_entities to combine them")
    await change.save(replace(entity, name=name, canonical_name=canonical(name)))
    change.new.names.append((entity.id, canonical(name)))
    return {"entityId": id_text(entity.id), "oldName": entity.name, "newName": name}


async def archive_entity(change: OntologyChange, given: ArchiveEntity) -> dict[str, Any]:
    """Hide an entity and delete its claims."""
    entity = await change.entity(given.entity)
    if entity.pinned_at is not None and not given.force:
        raise Conflict("Refusing to archive pinned entity without force")
    aspects = [each.id for each in await change.aspects(entity)]
    current = await claims.active(change.tx, change.graphs.readable, aspects)
    if any(each.pinned for each in current) and not given.force:
        raise Conflict("Refusing to archive an entity with pinned claims without force")
    await change.delete([each.id for each in current], given.reason)
    await change.save(change.archived(entity))
    removal = change.context.node.removal()
    await graph_removals.note_archived(change.tx, removal, change.agent.id, entity.id)
    return {"entityId": id_text(entity.id), "archived": True}


async def pin_entity(change: OntologyChange, given: SelectEntity) -> dict[str, Any]:
    """Pin an entity: it is listed first."""
    entity = await change.entity(given.entity)
    pinned_at = entity.pinned_at or change.now
    await change.save(replace(entity, pinned_at=pinned_at))
    return {
        "entityId": id_text(entity.id),
        "pinned": True,
        "pinnedAt": iso_time(pinned_at),
    }


async def unpin_entity(change: OntologyChange, given: SelectEntity) -> dict[str, Any]:
    """Unpin an entity."""
    entity = await change.entity(given.entity)
    await change.save(replace(entity, pinned_at=None))
    return {"entityId": id_text(entity.id), "pinned": False}


async def create_entity_alias(change: OntologyChange, given: CreateAlias) -> dict[str, Any]:
    """Give an entity another name, under which it is found too."""
    entity = await change.entity(given.entity)
    alias_id = change.context.node.new_id()
    alias = stored_name(given.alias, "payload.alias")
    if not await entities.add_alias(
        change.tx,
        change.graphs.current,
        id=alias_id,
        entity_id=entity.id,
        alias=alias,
        canonical_alias=canonical(alias),
        proposal_id=change.proposal_id,
        source_id=change.source_id,
        now=change.now,
    ):
        raise Conflict("alias already exists")
    change.new.names.append((entity.id, canonical(alias)))
    return {"entityId": id_text(entity.id), "aliasId": id_text(alias_id), "alias": alias}


async def archive_entity_alias(change: OntologyChange, given: ArchiveAlias) -> dict[str, Any]:
    """Remove an alias of an entity."""
    entity = await change.entity(given.entity)
    alias_id = find_id(given.alias_id)
    if alias_id is None:
        raise InvalidInput("payload.alias_id is not an id")
    if not await entities.drop_alias(change.tx, entity.id, alias_id):
        raise NotFound("Alias not found")
    removal = change.context.node.removal()
    await graph_removals.note_archived(change.tx, removal, change.agent.id, alias_id)
    return {"entityId": id_text(entity.id), "aliasId": id_text(alias_id), "archived": True}


async def _create(
    change: OntologyChange, name: str, entity_type: str, description: str | None = None
) -> dict[str, Any]:
    entity = await change.entity_or_new(name, entity_type, description, field="name")
    await change.restate(entity, description)
    return {"entityId": id_text(entity.id), "entity": entity.name}
