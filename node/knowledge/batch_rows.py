"""A write-back cache of knowledge graph rows for a batch of operations.

Rows that the payloads (the operations' arguments) name are read on first use, with one statement
per table. New and changed rows are visible to later operations and are stored by `write`. A slot
holds the values of one claim (a statement about an entity): those with the same aspect (topic),
kind (fact or rule), group (subtopic) and claim key (the statement's name).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Final

from node.knowledge.payload import Payload
from node.memory.context import WriteContext
from node.memory.superseding import marks
from node.memory.superseding.replacement import make_reversible, replace_claims
from node.memory.writing.writer import insert_rows
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.knowledge import claims, derived_memories, entities, entity_links
from storage.rows.knowledge.claims import SUPERSEDED, Claim, NewContradiction, Slot
from storage.rows.knowledge.derived_memories import Derivation
from storage.rows.knowledge.entities import Aspect, Entity
from storage.rows.knowledge.entity_links import EntityLink, LinkKey
from storage.rows.knowledge.graphs import OpenGraphs
from storage.rows.memory import memories
from storage.rows.memory.corrections import Mark
from storage.rows.memory.new_memories import NewMemory
from storage.text.entity_names import canonical, key_form

ENDS: Final = ("source_entity", "target_entity")
NAMES: Final = (*ENDS, "entity", "name", "interface")
"""Fields of payloads that name entities."""
CLAIMS: Final = ("claim_key", "kind")
"""Payload fields that may hold a claim key."""


@dataclass(slots=True)
class _Unwritten:
    """Buffered rows, with the fields in write order."""

    entities: dict[bytes, Entity] = field(default_factory=dict)
    changed_entities: dict[bytes, Entity] = field(default_factory=dict)
    aspects: dict[bytes, Aspect] = field(default_factory=dict)
    changed_aspects: dict[bytes, Aspect] = field(default_factory=dict)
    memories: list[NewMemory] = field(default_factory=list)
    sources: list[Derivation] = field(default_factory=list)
    claims: list[Claim] = field(default_factory=list)
    contradictions: list[NewContradiction] = field(default_factory=list)
    successors: dict[str, dict[MemoryId, MemoryId]] = field(default_factory=dict)
    """Superseded memories with their successors, by actor."""
    links: dict[LinkKey, EntityLink] = field(default_factory=dict)


@dataclass(slots=True)
class BatchRows:
    """Row cache for operations that run no SQL of their own.

    Without `payloads` it is write-through, for an operation that does run SQL.
    """

    tx: Tx
    context: WriteContext
    graphs: OpenGraphs
    payloads: Sequence[Payload] = ()
    _entities: dict[bytes, Entity] = field(default_factory=dict)
    _named: dict[str, list[bytes]] = field(default_factory=dict)
    """Active entities by canonical name or alias."""
    _aspects: dict[bytes, dict[bytes, Aspect]] = field(default_factory=dict)
    """By entity."""
    _claims: dict[MemoryId, Claim] = field(default_factory=dict)
    _slots: dict[Slot, list[MemoryId]] = field(default_factory=dict)
    """The claims of each slot, the newest version first."""
    _read_slots: tuple[set[bytes], set[str]] = field(default_factory=lambda: (set(), set()))
    """Aspect ids and claim keys; the slots of their Cartesian product are cached."""
    _counts: dict[bytes, int] = field(default_factory=dict)
    """Active claims by aspect."""
    _links: dict[LinkKey, EntityLink | None] = field(default_factory=dict)
    _new: _Unwritten = field(default_factory=_Unwritten)

    async def named(self, name: str) -> list[Entity]:
        """The active entities with this canonical name, else the one with this alias."""
        self._refresh()
        if name not in self._named:
            names = {name, *self._texts(NAMES)}.difference(self._named)
            found = await entities.named(self.tx, self.graphs.readable, names)
            for key, same in found.items():
                self._named[key] = [each.id for each in same]
                for each in same:
                    self._entities.setdefault(each.id, each)
        return [self._entities[each] for each in self._named[name]]

    async def entity(self, entity_id: bytes) -> Entity | None:
        """An entity by id, also an archived one."""
        self._refresh()
        if entity_id not in self._entities:
            found = await entities.by_id(self.tx, self.graphs.readable, entity_id)
            if found is None:
                return None
            self._entities[entity_id] = found
        return self._entities[entity_id]

    async def add_entity(self, entity: Entity) -> None:
        """Insert an entity; the caller has checked with `named` that its name and type are new."""
        name = entity.canonical_name
        same = [
            each
            for each in self._named.get(name, ())
            if self._entities[each].canonical_name == name
        ]
        self._named[name] = [*same, entity.id]
        self._entities[entity.id] = self._new.entities[entity.id] = entity
        self._aspects[entity.id] = {}
        await self._added()

    async def save_entity(self, entity: Entity) -> None:
        """Store a changed entity."""
        new = self._new
        kept = new.entities if entity.id in new.entities else new.changed_entities
        self._entities[entity.id] = kept[entity.id] = entity
        await self._added()

    async def aspects(self, entity_id: bytes) -> list[Aspect]:
        """All aspects of an entity, archived ones included."""
        self._refresh()
        if entity_id not in self._aspects:
            of = {entity_id, *self._entities}.difference(self._aspects)
            self._aspects |= {each: {} for each in of}
            for aspect in await entities.aspects(self.tx, self.graphs.readable, of):
                self._aspects[aspect.entity_id][aspect.id] = aspect
        return [*self._aspects[entity_id].values()]

    async def add_aspect(self, aspect: Aspect) -> None:
        """Insert an aspect; its name must be new for the entity."""
        self._new.aspects[aspect.id] = aspect
        self._aspects.setdefault(aspect.entity_id, {})[aspect.id] = aspect
        self._counts[aspect.id] = 0
        await self._added()

    async def save_aspect(self, aspect: Aspect) -> None:
        """Store a changed aspect."""
        new = self._new
        kept = new.aspects if aspect.id in new.aspects else new.changed_aspects
        kept[aspect.id] = aspect
        self._aspects.setdefault(aspect.entity_id, {})[aspect.id] = aspect
        await self._added()

    async def values(self, slot: Slot) -> list[Claim]:
        """The active values of a slot and its newest version, which comes first."""
        self._refresh()
        aspects, keys = self._read_slots
        is_read = slot.aspect_id in aspects and slot.claim_key in keys
        if not is_read and slot.aspect_id not in self._new.aspects:
            aspects |= {slot.aspect_id, *self._stored_aspects()}
            keys |= {slot.claim_key, *map(key_form, self._texts(CLAIMS))}
            for claim in await claims.in_slots(self.tx, self.graphs.readable, aspects, keys):
                if claim.id not in self._claims:
                    self._claims[claim.id] = claim
                    self._slots.setdefault(claim.slot, []).append(claim.id)
        return [self._claims[each] for each in self._slots.get(slot, ())]

    async def history(self, slot: Slot) -> list[Claim]:
        """The active and superseded values of a slot, in the order in which they became true."""
        await self.write()
        return await claims.history(self.tx, self.graphs.readable, slot)

    async def count_active(self, aspect_id: bytes) -> int:
        """The number of active claims of an aspect."""
        self._refresh()
        if aspect_id not in self._counts:
            of = {aspect_id, *self._stored_aspects()}.difference(self._counts)
            found = await claims.count_active(self.tx, of)
            self._counts |= {each: found.get(each, 0) for each in of}
        return self._counts[aspect_id]

    async def add_memory(self, memory: NewMemory, sources: Sequence[MemoryId]) -> None:
        """Insert a memory that is derived from `sources`, if any, and quotes the first."""
        self._new.memories.append(memory)
        self._new.sources += [
            Derivation(memory.memory.id, each, is_quoted=each == sources[0]) for each in sources
        ]
        await self._added()

    async def add_claim(self, claim: Claim) -> None:
        """Insert the claim of a memory that this transaction stores."""
        self._counts[claim.aspect_id] = await self.count_active(claim.aspect_id) + 1
        self._claims[claim.id] = claim
        self._slots.setdefault(claim.slot, []).insert(0, claim.id)
        self._new.claims.append(claim)
        await self._added()

    async def add_contradiction(self, found: NewContradiction) -> None:
        """Insert a contradiction between claims."""
        self._new.contradictions.append(found)
        await self._added()

    async def supersede(self, ids: Sequence[MemoryId], successor: MemoryId, actor: str) -> None:
        """Mark the memories `ids` as superseded by `successor`."""
        self._new.successors.setdefault(actor, {}).update(dict.fromkeys(ids, successor))
        self._note_superseded(ids, successor)
        await self._added()

    async def replace_claims(
        self, ids: Sequence[MemoryId], successor: MemoryId, actor: str
    ) -> list[MemoryId]:
        """`supersede` from when the successor holds; returns those that have ended."""
        await self.write()
        await replace_claims(self.tx, self.context, ids, successor, actor)
        rows = await memories.by_ids(self.tx, ids)
        superseded = {row.id for row in rows if row.superseded_by is not None}
        ended = [each for each in ids if each in superseded]
        self._note_superseded(ended, successor)
        return ended

    def _note_superseded(self, ids: Sequence[MemoryId], successor: MemoryId) -> None:
        for claim in [self._claims[each] for each in ids if each in self._claims]:
            self._claims[claim.id] = replace(claim, status=SUPERSEDED, superseded_by=successor)
            if claim.is_active and claim.aspect_id in self._counts:
                self._counts[claim.aspect_id] -= 1

    async def link(self, key: LinkKey) -> EntityLink | None:
        """The link with this source, target and type, active or archived."""
        self._refresh()
        if self._new.entities.keys() & key[:2]:
            return self._links.get(key)
        if key not in self._links:
            wanted = {key, *self._link_keys()}.difference(self._links)
            self._links |= dict.fromkeys(wanted) | await entity_links.between(self.tx, wanted)
        return self._links[key]

    async def put_link(self, link: EntityLink) -> None:
        """Upsert a link by source, target and type."""
        if link.key in self._new.links:
            await self.write()  # flush first, so that the link history records both changes
        self._new.links[link.key] = self._links[link.key] = link
        await self._added()

    async def write(self) -> None:
        """Store all rows that were added and changed."""
        new = self._new
        self._new = _Unwritten()
        tx = self.tx
        graph = self.graphs.current
        await entities.add(tx, graph, new.entities.values())
        await entities.update(tx, new.changed_entities.values())
        await entities.add_aspects(tx, graph, new.aspects.values())
        await entities.update_aspects(tx, new.changed_aspects.values())
        await insert_rows(tx, self.context, new.memories)
        await derived_memories.derive(tx, graph, new.sources)
        await claims.add(tx, graph, new.claims)
        await claims.add_contradictions(tx, graph, new.contradictions)
        for actor, successors in new.successors.items():
            rows = await memories.by_ids(tx, [*successors], lock=True)
            with_dependents = await derived_memories.with_dependents(tx, [*successors])
            for row in [each for each in rows if each.id in with_dependents]:
                mark = Mark(successors[row.id], self.context.now())
                await marks.pass_on(tx, self.context, row, mark, actor)
            await marks.supersede_rows(tx, self.context, rows, successors, actor=actor)
            await make_reversible(tx, successors)
        await entity_links.put(tx, graph, new.links.values())

    async def _added(self) -> None:
        if not self.payloads:
            await self.write()

    def _refresh(self) -> None:
        """Drop cached rows, since the operation's own SQL may have changed them."""
        if not self.payloads:
            for known in (
                self._entities,
                self._named,
                self._aspects,
                self._claims,
                self._slots,
                self._counts,
                self._links,
                *self._read_slots,
            ):
                known.clear()

    def _texts(self, fields: Sequence[str]) -> Iterator[str]:
        """The canonical forms of some fields of the payloads."""
        found = (getattr(each, name, None) for each in self.payloads for name in fields)
        return (canonical(value) for value in found if isinstance(value, str))

    def _stored_aspects(self) -> Iterator[bytes]:
        new = self._new.aspects
        return (each for known in self._aspects.values() for each in known if each not in new)

    def _stored(self, name: str) -> list[bytes]:
        return [each for each in self._named.get(name, ()) if each not in self._new.entities]

    def _link_keys(self) -> Iterator[LinkKey]:
        """The links that payloads name, between entities that are stored."""
        for payload in self.payloads:
            if (link_type := getattr(payload, "link_type", None)) is not None:
                ends = (canonical(getattr(payload, name)) for name in ENDS)
                yield from product(*map(self._stored, ends), [link_type])
