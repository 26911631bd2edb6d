"""Merging entities, and undoing a merge.

A merged entity is archived and its name becomes an alias of the target. The operation's result
lists the moved rows, so that `undo_merge` can move them back.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from node.knowledge.ontology_change import OntologyChange, unarchived
from node.knowledge.payload import Names, Payload
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import find_id, id_text
from storage.rows.knowledge import assertions, claims, entities, entity_links, mentions, proposals
from storage.rows.knowledge.entities import Entity
from storage.rows.knowledge.entity_links import EntityLink
from storage.rows.knowledge.proposals import APPLIED
from storage.text.entity_names import canonical

MERGED = "Merged into"


class MergeEntities(Payload, kw_only=True):
    """`sources` are merged into `entity`; `force` merges pinned ones and other types."""

    entity: str
    sources: Names
    force: bool = False


class UndoMerge(Payload, kw_only=True):
    """The merge with this id in the log."""

    proposal_id: str


async def merge_entities(change: OntologyChange, given: MergeEntities) -> dict[str, Any]:
    """Move claims (facts), their topics (aspects), links and aliases to another entity."""
    target = await change.entity(given.entity)
    sources, already = await _sources(change, target, given.sources)
    if not sources and not already:
        raise InvalidInput("No distinct source entities to merge")
    for each in sources:
        if change.is_private and await change.is_global_entity(each):
            change.refuse_if_private(f"merging {each.name}")
    warnings = [f"{each.name} is pinned" for each in sources if each.pinned_at is not None]
    warnings += [
        f"{each.name} is a {each.entity_type}, {target.name} a {target.entity_type}"
        for each in sources
        if each.entity_type != target.entity_type
    ]
    if warnings and not given.force:
        raise Conflict(f"Merge blocked: {'; '.join(warnings)}")
    merged = [await _merge(change, target, each) for each in sources]
    await change.save(target)
    return {
        "targetEntityId": id_text(target.id),
        "targetEntityName": target.name,
        "mergedEntities": merged,
        "alreadyMergedEntities": already,
        "warnings": warnings,
        "relationshipsChanged": sum(len(each["links"]) for each in merged),
    }


async def _sources(
    change: OntologyChange, target: Entity, selectors: Sequence[str]
) -> tuple[list[Entity], list[str]]:
    """The entities to merge, and the selectors (ids, names) of those already in `target`."""
    found: dict[bytes, Entity] = {}
    already = []
    for selector in selectors:
        source_id = find_id(selector)
        former = source_id and await entities.by_id(change.tx, change.graphs.readable, source_id)
        if former and former.archive_reason == f"{MERGED} {id_text(target.id)}":
            already.append(selector)
            continue
        source = await change.entity(selector)
        if source.id != target.id:
            found[source.id] = source
        elif source_id is None and canonical(selector) != target.canonical_name:
            already.append(selector)
    return [*found.values()], already


async def _merge(change: OntologyChange, target: Entity, source: Entity) -> dict[str, Any]:
    """Move the rows of `source` to `target`; returns their ids."""
    tx = change.tx
    known = {each.canonical_name: each for each in await change.aspects(target)}
    moved: list[str] = []
    united: dict[str, list[str]] = {}
    for aspect in await change.aspects(source):
        same = known.get(aspect.canonical_name)
        if same is None:
            await change.save_aspect(replace(aspect, entity_id=target.id))
            moved.append(id_text(aspect.id))
            continue
        ids = await claims.move(tx, aspect.id, same.id)
        united[id_text(aspect.id)] = [*map(id_text, ids)]
        if aspect.archived_at is None:
            await change.save_aspect(unarchived(same))
    links = []
    for link in await entity_links.of_entity(tx, change.graphs.readable, source.id):
        if link.archived_at is None:
            links.append(id_text(link.id))
            await _move_link(change, link, source.id, target.id)
    aliases = await entities.move_aliases(tx, source.id, target.id)
    # Assertions are statements with a speaker; mentions link memories to the entities they name.
    said = await assertions.move(tx, source.id, target.id)
    await mentions.copy(tx, source.id, target.id)
    await change.save(
        change.archived(source, f"{MERGED} {id_text(target.id)}"),
    )
    alias_id = change.context.node.new_id()
    if source.canonical_name != target.canonical_name and await entities.add_alias(
        tx,
        change.graphs.current,
        id=alias_id,
        entity_id=target.id,
        alias=source.name,
        canonical_alias=source.canonical_name,
        proposal_id=change.proposal_id,
        source_id=source.source_id,
        now=change.now,
    ):
        aliases.append(alias_id)
    return {
        "name": source.name,
        "entityId": id_text(source.id),
        "movedAspects": moved,
        "unitedAspects": united,
        "links": links,
        "aliases": [*map(id_text, aliases)],
        "assertions": [*map(id_text, said)],
    }


async def _move_link(change: OntologyChange, link: EntityLink, old: bytes, new: bytes) -> None:
    """Repoint a link from `old` to `new`; archive it if that gives a self-loop or a duplicate."""
    ends = [new if each == old else each for each in (link.source_entity_id, link.target_entity_id)]
    source, target = ends
    if source == target or await entity_links.exists(
        change.tx, source, target, link.dependency_type
    ):
        link = replace(link, archived_at=change.now, archived_by=change.actor)
    else:
        link = replace(link, source_entity_id=source, target_entity_id=target)
        if link.aspect_id is not None and source == new:
            own = await change.rows.aspects(new)
            former = await change.rows.aspects(old)
            names = {x.canonical_name for x in (*own, *former) if x.id == link.aspect_id}
            link = replace(
                link, aspect_id=next((x.id for x in own if x.canonical_name in names), None)
            )
    await entity_links.update(change.tx, change.stamped(link))


async def undo_merge(change: OntologyChange, given: UndoMerge) -> dict[str, Any]:
    """Restore merged entities, with those of their rows that the target still has."""
    merge_id = find_id(given.proposal_id)
    merge = merge_id and await proposals.by_id(change.tx, change.graphs.readable, merge_id)
    if not merge:
        raise NotFound("Proposal not found")
    if merge.operation != merge_entities.__name__ or merge.status != APPLIED or not merge.result:
        raise Conflict("the proposal is not an applied merge")
    target = await change.entity(merge.result["targetEntityId"])
    records = merge.result["mergedEntities"]
    if not records:
        raise Conflict("the merge moved nothing")
    for record in reversed(records):  # a later source may have joined the rows of an earlier one
        await _restore(change, target, record)
    await change.save(target)
    return {"restoredEntityIds": [each["entityId"] for each in records]}


async def _restore(change: OntologyChange, target: Entity, record: Mapping[str, Any]) -> None:
    tx = change.tx
    readable = change.graphs.readable
    source = await entities.by_id(tx, readable, _raw(record["entityId"]))
    if source is None or source.archive_reason != f"{MERGED} {id_text(target.id)}":
        raise Conflict("the merge was already undone")
    same_name = await change.rows.named(source.canonical_name)
    if any(each.id != target.id and each.entity_type == source.entity_type for each in same_name):
        raise Conflict(f"an entity named {source.name} already exists")
    back = await entities.move_aliases(tx, target.id, source.id, [*map(_raw, record["aliases"])])
    for alias in await entities.aliases(tx, readable, source.id):
        if alias.id in back and canonical(alias.alias) == source.canonical_name:
            await entities.drop_alias(tx, source.id, alias.id)
    await assertions.move(tx, target.id, source.id, [*map(_raw, record["assertions"])])
    await mentions.drop_copies(tx, source.id, target.id)
    await change.save(unarchived(source))
    present = await change.aspects(target)
    for aspect in present:
        if id_text(aspect.id) in record["movedAspects"]:
            await change.save_aspect(replace(aspect, entity_id=source.id))
    for aspect in await change.aspects(source):
        ids = [*map(_raw, record["unitedAspects"].get(id_text(aspect.id), ()))]
        for other in present:
            if ids and other.canonical_name == aspect.canonical_name:
                await claims.move(tx, other.id, aspect.id, ids)
    for link_id in record["links"]:
        link = await entity_links.by_id(tx, readable, _raw(link_id))
        if link is None:
            continue
        ends = link.source_entity_id, link.target_entity_id
        if source.id in ends:  # archived, because the target had the same link
            active = replace(link, archived_at=None, archived_by=None)
            await entity_links.update(tx, change.stamped(active))
        else:
            await _move_link(change, link, target.id, source.id)


def _raw(text: str) -> bytes:
    found = find_id(text)
    assert found is not None
    return found
