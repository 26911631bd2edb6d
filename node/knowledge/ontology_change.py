"""The context of one ontology operation: lookups and writes for its handler, in a transaction.

An ontology operation is a change of an agent's knowledge graph. These run one after the other,
since the transaction has locked the agent's rows of `graphs`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

from gossip.hooks import Announced
from node.knowledge.batch_rows import BatchRows
from node.knowledge.labels import Labels
from node.memory.context import WriteContext
from node.memory.soft_delete import soft_delete_rows
from node.memory.superseding import marks
from node.memory.superseding.replacement import release
from node.memory.writing.drafts import PreparedDraft, with_source_tags
from node.memory.writing.versions import revise
from node.memory.writing.writer import (
    new_row,
)
from storage.errors import Conflict, NotFound
from storage.memory_changes import Cause
from storage.model import AgentProfile, Memory, MemoryId, Visibility, find_id, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import graph_removals, tombstones
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import derived_memories
from storage.rows.knowledge.claims import Claim
from storage.rows.knowledge.entities import Archivable, Aspect, Entity
from storage.rows.knowledge.entity_links import EntityLink
from storage.rows.knowledge.graph_summaries import SUMMARY
from storage.rows.knowledge.graphs import OpenGraphs
from storage.rows.memory import corrections, memories
from storage.rows.memory.corrections import CURRENT
from storage.rows.privacy import restrictions
from storage.text.entity_names import UNKNOWN, canonical, stored_name

MAX_ASPECTS = 20
"""Maximum active aspects (topics) per entity."""
MAX_CLAIMS = 50
"""Maximum active claims (facts) per aspect. See `OntologyChange.quotes_a_text`."""


@dataclass(slots=True)
class NewInGraph:
    """What a transaction has added, and links and delivers at its end."""

    announced: dict[MemoryId, Announced] = field(default_factory=dict)
    """New memories that are offered to peers and to other local agents, while they are current."""
    names: list[tuple[bytes, str]] = field(default_factory=list)
    """New canonical names with their entities."""

    def drop(self, ids: Iterable[MemoryId]) -> None:
        """Leave out memories that the same transaction has superseded or deleted."""
        for memory_id in ids:
            self.announced.pop(memory_id, None)


@dataclass(slots=True)
class OntologyChange:
    """A running operation. `texts` collects the memories whose text its payload may quote."""

    tx: Tx
    context: WriteContext
    agent: AgentProfile
    graphs: OpenGraphs
    rows: BatchRows
    """The row cache; operations in `change_table.BATCHABLE` use it instead of `tx`."""
    epochs: Epochs
    """The current generations of the agent and its project; an erasure ends one."""
    proposal_id: bytes
    """The id of this operation."""
    actor: str
    now: datetime
    stated_at: datetime
    """When its fact was stated: the time of its source, else of the request or proposal."""
    rationale: str
    confidence: float
    is_sourced: bool
    """Whether the operation has evidence or a source."""
    has_evidence: bool
    statement: PreparedDraft | None
    """The text of the claim that the payload contains, with its vector."""
    source: Memory | None
    """The memory that the operation derives from; deleting it also deletes derived data."""
    other_sources: Sequence[Memory]
    """Further memories that it derives from in the same way."""
    new: NewInGraph
    texts: set[MemoryId] = field(default_factory=set)

    @property
    def quotes_a_text(self) -> bool:
        """Whether it states a fact that was found in a stored text.

        Nobody is there to adjust such a fact, so it is not refused for a lack of room.
        """
        return self.source is not None and self.has_evidence

    @property
    def source_id(self) -> MemoryId | None:
        """The text that decides who sees the names which it gives: a private one, if it has any."""
        if self.source is None:
            return None
        sources = (self.source, *self.other_sources)
        private = (each for each in sources if each.visibility is not Visibility.GLOBAL)
        return next(private, self.source).id

    @property
    def is_private(self) -> bool:
        """Whether it comes from a private text, and so must not change what others see.

        Those others are the agent's users and colleagues. A user's own graph is hers alone.
        """
        if self.source is None or self.agent.user_id is not None:
            return False
        sources = (self.source, *self.other_sources)
        return any(each.visibility is not Visibility.GLOBAL for each in sources)

    def refuse_if_private(self, action: str) -> None:
        """Raises Conflict if it `is_private`. `action` is what others would notice."""
        if self.is_private:
            raise Conflict(
                f"{action} would change what users and colleagues see, but the source is private. "
                "To change it for everyone, leave out the source and the evidence's memory_id; "
                "otherwise state it as a claim"
            )

    async def is_global_text(self, text_id: MemoryId | None) -> bool:
        """Whether everyone sees what comes from a text. True for None, which stands for no text."""
        if text_id is None:
            return True
        return await derived_memories.is_global_text(self.tx, text_id)

    async def is_global_entity(self, entity: Entity) -> bool:
        """Whether the agent's users and colleagues see an entity."""
        await self.rows.write()
        return await derived_memories.is_global_entity(self.tx, entity.id, entity.source_id)

    async def entity(self, selector: str) -> Entity:
        """The active entity with an id, name or alias. Raises NotFound, Conflict for several."""
        entity_id = find_id(selector)
        if entity_id is None:
            found = await self.rows.named(canonical(selector))
        else:
            one = await self.rows.entity(entity_id)
            found = [] if one is None or one.archived_at is not None else [one]
        if not found:
            raise NotFound(f"Entity not found: {selector[:64]}")
        return _only(found, selector)

    async def entity_or_new(
        self,
        selector: str,
        entity_type: str = UNKNOWN,
        description: str | None = None,
        *,
        field: str = "entity",
    ) -> Entity:
        """As `entity`, but an unknown name creates one; errors name the payload field `field`.

        With a type, only entities of that type or untyped ones match; an untyped one gets the type.
        Raises InvalidInput for an invalid name.
        """
        if find_id(selector) is not None:
            found = [await self.entity(selector)]
        else:
            name = stored_name(selector, f"payload.{field}")
            found = await self.rows.named(canonical(name))
            if entity_type != UNKNOWN:
                found = [each for each in found if each.entity_type in (entity_type, UNKNOWN)]
                found = [each for each in found if each.entity_type == entity_type] or found
            if not found:
                return await self._new_entity(name, entity_type, description)
        entity = _only(found, selector)
        changed = entity
        if description and description != entity.description:
            if self.is_private and await self.is_global_text(entity.source_id):
                self.refuse_if_private(f"describing {entity.name}")
            changed = replace(entity, description=description, source_id=self.source_id)
        has_new_type = entity_type not in (UNKNOWN, entity.entity_type)
        if has_new_type and find_id(selector) is None and await self._may_retype(entity):
            changed = replace(changed, entity_type=entity_type)
        if changed != entity:
            await self.save(changed)
        return changed

    async def _may_retype(self, entity: Entity) -> bool:
        return not (self.is_private and await self.is_global_entity(entity))

    async def restate(self, entity: Entity, description: str | None) -> None:
        """Become the source of an entity from a private text, if this says as much in public."""
        if self.is_private or self.agent.user_id is not None:
            return
        if entity.source_id == self.source_id or entity.description not in (None, description):
            return
        if not await self.is_global_text(entity.source_id):
            await self.save(replace(entity, source_id=self.source_id))

    async def _new_entity(self, name: str, entity_type: str, description: str | None) -> Entity:
        made = Entity(
            id=self.context.node.new_id(),
            name=name,
            canonical_name=canonical(name),
            entity_type=entity_type,
            description=description,
            source_id=self.source_id,
            proposal_id=self.proposal_id,
            created_at=self.now,
            updated_at=self.now,
        )
        await self.rows.add_entity(made)
        self.new.names.append((made.id, made.canonical_name))
        return made

    async def save(self, entity: Entity) -> None:
        """Store a changed entity."""
        await self.rows.save_entity(self.stamped(entity))

    async def aspects(self, entity: Entity) -> list[Aspect]:
        """All aspects of an entity, archived ones included."""
        return await self.rows.aspects(entity.id)

    async def aspect(self, entity: Entity, selector: str) -> Aspect:
        """The active aspect with an id or name. Raises NotFound."""
        return choose_aspect(await self.aspects(entity), selector)

    async def aspect_or_new(
        self, entity: Entity, selector: str, weight: float | None = None
    ) -> Aspect:
        """As `aspect`, but an unknown name becomes a new aspect and an archived one active again.

        Raises Conflict if that would exceed MAX_ASPECTS.
        """
        known = await self.aspects(entity)
        if find_id(selector) is not None:
            return choose_aspect(known, selector)
        name = stored_name(selector, "payload.aspect")
        found = next((each for each in known if each.canonical_name == canonical(name)), None)
        if found is None or found.archived_at is not None:
            count = sum(each.archived_at is None for each in known)
            if count >= MAX_ASPECTS and not self.quotes_a_text:
                raise Conflict(
                    f"the entity {entity.name} has reached its aspect limit "
                    f"({count}/{MAX_ASPECTS}): archive or merge some"
                )
        if found is None:
            made = Aspect(
                id=self.context.node.new_id(),
                entity_id=entity.id,
                name=name,
                canonical_name=canonical(name),
                weight=0.5 if weight is None else weight,
                proposal_id=self.proposal_id,
                created_at=self.now,
                updated_at=self.now,
            )
            await self.rows.add_aspect(made)
            return made
        if found.archived_at is not None:
            keys = self.context.node.mark_keys
            await graph_removals.note_reactivated(self.tx, keys, self.agent.id, found.id)
        changed = replace(unarchived(found), weight=found.weight if weight is None else weight)
        if changed != found:
            await self.save_aspect(changed)
        return changed

    async def save_aspect(self, aspect: Aspect) -> None:
        """Store a changed aspect."""
        await self.rows.save_aspect(self.stamped(aspect))

    def stamped[S: (Entity, Aspect, EntityLink)](self, row: S) -> S:
        """A copy of the row with this operation's id and time."""
        return replace(row, proposal_id=self.proposal_id, updated_at=self.now)

    def archived[R: Archivable](self, row: R, reason: str | None = None) -> R:
        """A copy of the row, marked as archived.

        User-supplied reasons are kept only in the change log, as they may quote deleted texts.
        """
        return replace(row, archived_at=self.now, archived_by=self.actor, archive_reason=reason)

    async def store_statement(
        self, labels: Labels, claim_key: str | None = None, **fields: Any
    ) -> MemoryId:
        """Store the payload's text as a memory with these fields of `Draft`; returns its id."""
        assert self.statement is not None
        sources = [] if self.source is None else [self.source, *self.other_sources]
        origin: dict[str, Any] = {"source_type": "ontology", "source_id": id_text(self.proposal_id)}
        if sources:
            is_shared = all(each.visibility is Visibility.GLOBAL for each in sources)
            origin["visibility"] = Visibility.GLOBAL if is_shared else Visibility.PRIVATE
            origin["expires_at"] = min(
                (x.expires_at for x in sources if x.expires_at), default=None
            )
        if sources and claim_key is not None:
            origin |= {"stated_in": sources[0].id, "stated_as": claim_key}
        draft = replace(self.statement.draft, **origin | fields)
        draft = replace(draft, scope_label=labels.scope_label, metadata=labels.metadata)
        if self.source is not None and draft.type != SUMMARY:
            tags = with_source_tags(draft.tags, self.source.tags)
            draft = replace(draft, tags=tags, who=draft.who or self.source.who)
        prepared = replace(self.statement, draft=draft)
        made = await new_row(self.tx, self.context, prepared, self.epochs, self.now)
        memory = made.memory
        self.texts.add(memory.id)
        await self.rows.add_memory(made, [each.id for each in sources])
        if announced := self.context.deliveries.announced(memory, made.vector, made.diff):
            self.new.announced[memory.id] = announced
        return memory.id

    async def supersede(self, ids: Sequence[MemoryId], successor: MemoryId) -> Sequence[MemoryId]:
        """Supersede current memories at once, until the successor is removed; returns `ids`."""
        if ids:
            await self.rows.supersede(ids, successor, self.actor)
            self.texts.update(ids)
            self.new.drop(ids)
        return ids

    async def replace_claims(
        self, ids: Sequence[MemoryId], successor: MemoryId
    ) -> Sequence[MemoryId]:
        """`supersede` once the successor holds; returns the claims that have ended already."""
        ended = await self.rows.replace_claims(ids, successor, self.actor) if ids else []
        self.texts.update(ids)
        self.new.drop(ended)
        return ended

    async def delete(self, ids: Sequence[MemoryId], reason: str | None) -> Sequence[MemoryId]:
        """Soft-delete live memories and what was derived from them; returns `ids`.

        Earlier values do not return in their place; `restore` is there for that.
        """
        if ids:
            rows = await memories.by_ids(self.tx, ids, lock=True)
            await corrections.keep_ended(self.tx, [name for row in rows for name in row.corrects])
            deleted = await soft_delete_rows(
                self.tx,
                self.context.node,
                self.context.derivations,
                rows,
                Cause.CALLER,
                actor=self.actor,
                reason=reason,
            )
            self.texts.update(ids)
            self.new.drop(deleted)
        return ids

    async def restore(self, claim: Claim) -> None:
        """Make a superseded or deleted claim current again, with its memory.

        Raises Conflict if the memory is restricted from processing, has a tombstone or no vector.
        """
        (row,) = await memories.by_ids(self.tx, [claim.id], lock=True)
        model = self.context.embedder.model_id
        vector = await memories.vector_if_any(self.tx, claim.id, model)
        is_restricted = bool(await restrictions.among(self.tx, [claim.id]))
        if vector is None or is_restricted or await tombstones.existing(self.tx, [claim.id]):
            raise Conflict("the text of this version was removed")
        await release(self.tx, self.context, row)
        if row.deleted_at is None:
            await marks.pass_on(self.tx, self.context, row, CURRENT, self.actor)
        stamp = self.context.node.clock.now()
        await memories.supersede(self.tx, {claim.id: None}, self.now, self.actor, stamp)
        current = replace(
            row, deleted_at=None, superseded_by=None, superseded_at=None, updated_by=self.actor
        )
        await revise(self.tx, self.context, row, current, vector)
        self.texts.add(claim.id)


def choose_aspect(known: Iterable[Aspect], selector: str) -> Aspect:
    """The active aspect with an id or name. Raises NotFound."""
    aspect_id = find_id(selector)
    name = canonical(selector)
    for each in known:
        if each.archived_at is None and (each.id == aspect_id or each.canonical_name == name):
            return each
    raise NotFound(f"Aspect not found: {selector[:64]}")


def unarchived[R: Archivable](row: R) -> R:
    """A copy of the row, marked as active."""
    return replace(row, archived_at=None, archived_by=None, archive_reason=None)


def _only(found: Sequence[Entity], selector: str) -> Entity:
    if len(found) > 1:
        raise Conflict(f"Entity selector is ambiguous: {selector[:64]}. Use an id.")
    return found[0]
