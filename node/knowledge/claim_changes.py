"""Knowledge graph (ontology) operations on claims, the statements about an entity.

A claim is one value in a slot: entity, aspect (topic), group (subtopic), claim key (name) and kind,
which is attribute (a fact) or constraint (a rule). Its text (`statement`) is a memory. In payloads
and results, `attribute` names the id of a claim of either kind.
"""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

import msgspec

from node.knowledge.contradiction import contradiction_risk, is_likely_supersession
from node.knowledge.entity_changes import EntityType
from node.knowledge.entity_names import GENERAL, UNKNOWN, canonical, slot_key
from node.knowledge.ontology_change import MAX_CLAIMS, OntologyChange
from node.knowledge.payload import Payload, Share
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import MemoryId, find_id, id_text
from storage.rows.knowledge import claims
from storage.rows.knowledge.claims import ACTIVE, CLAIM, Claim, NewContradiction, Slot
from storage.rows.knowledge.entities import Aspect, Entity

Kind: TypeAlias = Literal["attribute", "constraint"]
ATTRIBUTE, CONSTRAINT = "attribute", "constraint"


class ClaimPayload(Payload, kw_only=True):
    """The slot of a claim."""

    entity: str
    aspect: str
    claim_key: str
    group_key: str | None = None
    kind: Kind = "attribute"


class AddClaimValue(ClaimPayload, kw_only=True):
    """A value for a slot; entity and aspect are created if missing."""

    value: str
    entity_type: EntityType = UNKNOWN
    confidence: Share | None = None
    importance: Share | None = None

    @property
    def statement(self) -> str | None:
        return self.value


class SetClaimValue(AddClaimValue, kw_only=True):
    """`force` replaces a constraint."""

    force: bool = False


class SupersedeClaimValue(ClaimPayload, kw_only=True):
    """Ends the value `attribute` or `old_value`; `new_value` or `superseded_by` replaces it."""

    attribute: str | None = None
    old_value: str | None = None
    new_value: str | None = None
    superseded_by: str | None = None
    confidence: Share | None = None
    importance: Share | None = None

    @property
    def statement(self) -> str | None:
        return self.new_value


class ArchiveClaimValue(Payload, kw_only=True):
    """`force` archives a constraint."""

    attribute: str
    reason: str | None = None
    force: bool = False


class RestoreClaimVersion(Payload, kw_only=True):
    attribute: str


class CreatePolicy(Payload, kw_only=True):
    """A rule for an entity, of a kind such as `retention`."""

    entity: str
    kind: str
    content: str

    @property
    def statement(self) -> str | None:
        return self.content


class _FilledSlot(msgspec.Struct, frozen=True):
    """A slot with its loaded `versions`: the newest one first, and all active ones."""

    entity: Entity
    aspect: Aspect
    slot: Slot
    versions: list[Claim]

    @property
    def active(self) -> list[Claim]:
        return [each for each in self.versions if each.is_active]

    @property
    def ids(self) -> dict[str, Any]:
        return {"entityId": id_text(self.entity.id), "aspectId": id_text(self.aspect.id)}


async def add_claim_value(change: OntologyChange, given: AddClaimValue) -> dict[str, Any]:
    """Add a value to a claim, beside the others unless it replaces one."""
    filled = await _slot_or_new(change, given, given.entity_type)
    equal = next((each for each in filled.active if _is_equal(each, given.value)), None)
    if equal is not None:
        return filled.ids | {
            "attributeId": id_text(equal.id),
            "deduped": True,
            "contradictionIds": [],
        }
    await _check_room(change, filled)
    is_attribute = given.kind == ATTRIBUTE
    siblings = [each for each in filled.active if is_attribute and each.content is not None]
    replaced = [
        each
        for each in siblings
        if change.context.settings.supersede
        and is_likely_supersession(given.value, each.content or "")
    ]
    new = await _store(change, filled, given, replaced[0] if replaced else None)
    found = []
    for each in siblings:
        reason = contradiction_risk(given.value, each.content or "").reason
        if reason is not None:
            found.append(change.context.node.new_id())
            await change.rows.add_contradiction(
                NewContradiction(found[-1], new, each.id, reason, change.now)
            )
    return (
        filled.ids
        | _stored(new)
        | {
            "contradictionIds": [*map(id_text, found)],
            "supersededAttributeIds": [*map(id_text, await change.supersede(_ids(replaced), new))],
        }
    )


async def set_claim_value(change: OntologyChange, given: SetClaimValue) -> dict[str, Any]:
    """Make a value the only current one of a claim; a new version unless it is the same."""
    filled = await _slot_or_new(change, given, given.entity_type)
    return await _set(change, filled, given, force=given.force)


async def supersede_claim_value(
    change: OntologyChange, given: SupersedeClaimValue
) -> dict[str, Any]:
    """End a current value of a claim, with or without another one in its place."""
    if given.attribute is None and given.old_value is None:
        raise InvalidInput("payload.attribute or payload.old_value is required")
    entity = await change.entity(given.entity)
    filled = await _filled_slot(change, given, entity, await change.aspect(entity, given.aspect))
    claim_id = None if given.attribute is None else _claim_id(given.attribute)
    ended = [
        each
        for each in filled.active
        if each.id == claim_id or (given.old_value and _is_equal(each, given.old_value))
    ]
    if not ended:
        raise InvalidInput("No active claim values matched supersession payload")
    if given.kind == CONSTRAINT:
        raise Conflict(
            "Refusing to end active constraint claim without force: "
            "use set_claim_value or archive_claim_value"
        )
    replacement, created = None, False
    if given.new_value is not None:
        if any(_is_equal(each, given.new_value) for each in ended):
            raise InvalidInput("payload.new_value equals the old value")
        done = await _set(change, filled, given, force=False)
        replacement, created = done["attributeId"], True
        gone = done["supersededAttributeIds"]
    elif given.superseded_by is not None:
        other = await find_claim(change, given.superseded_by)
        if not other.is_active or other in ended:
            raise InvalidInput("payload.superseded_by is no other active claim")
        gone = [*map(id_text, await change.supersede(_ids(ended), other.id))]
        replacement = id_text(other.id)
    else:
        gone = [*map(id_text, await change.delete(_ids(ended), None))]
    return {
        "supersededAttributeIds": gone,
        "replacementAttributeId": replacement,
        "replacementCreated": created,
    }


async def archive_claim_value(change: OntologyChange, given: ArchiveClaimValue) -> dict[str, Any]:
    """Delete a value of a claim; it can be restored for 30 days."""
    claim = await find_claim(change, given.attribute)
    if claim.kind == CONSTRAINT and claim.is_active and not given.force:
        raise Conflict("Refusing to archive active constraint claim without force")
    if claim.status != "deleted":
        await change.delete([claim.id], given.reason)
    return {"attributeId": id_text(claim.id), "archived": True}


async def restore_claim_version(
    change: OntologyChange, given: RestoreClaimVersion
) -> dict[str, Any]:
    """Make an earlier value of a claim the current one again."""
    claim = await find_claim(change, given.attribute)
    if await claims.is_hidden(change.tx, claim):
        raise Conflict("the entity or aspect of the claim is archived")
    others = await change.rows.values(claim.slot)
    active = [each for each in others if each.is_active and each.id != claim.id]
    if not claim.is_active:
        await change.restore(claim)
    await change.supersede(_ids(active), claim.id)
    root = id_text(claim.version_root_id)
    return {"attributeId": id_text(claim.id), "versionRootId": root, "restored": True}


async def create_policy(change: OntologyChange, given: CreatePolicy) -> dict[str, Any]:
    """Add a rule to an entity: a constraint of its aspect `policy`."""
    done = await add_claim_value(
        change,
        AddClaimValue(
            entity=given.entity,
            aspect="policy",
            group_key="policy",
            claim_key=given.kind,
            kind="constraint",
            value=given.content,
        ),
    )
    return done | {"policyKind": slot_key(given.kind, "payload.kind")}


async def _slot_or_new(
    change: OntologyChange, given: ClaimPayload, entity_type: str
) -> _FilledSlot:
    """The slot of a payload; entity and aspect are created if missing."""
    entity = await change.entity_or_new(given.entity, entity_type)
    return await _filled_slot(
        change, given, entity, await change.aspect_or_new(entity, given.aspect)
    )


async def _filled_slot(
    change: OntologyChange, given: ClaimPayload, entity: Entity, aspect: Aspect
) -> _FilledSlot:
    key = slot_key(given.claim_key, "payload.claim_key")
    if key is None:
        raise InvalidInput("payload.claim_key is required")
    slot = Slot(
        aspect.id, given.kind, slot_key(given.group_key, "payload.group_key") or GENERAL, key
    )
    return _FilledSlot(entity, aspect, slot, await change.rows.values(slot))


async def _set(
    change: OntologyChange,
    filled: _FilledSlot,
    given: AddClaimValue | SupersedeClaimValue,
    *,
    force: bool,
) -> dict[str, Any]:
    active = filled.active
    if len(active) == 1 and _is_equal(active[0], given.statement or ""):
        claim = active[0]
        return (
            filled.ids
            | _stored(claim.id)
            | {
                "version": claim.version,
                "versionRootId": id_text(claim.version_root_id),
                "deduped": True,
            }
        )
    if active and given.kind == CONSTRAINT and not force:
        raise Conflict("Refusing to replace active constraint claim without force")
    if not active:
        await _check_room(change, filled)
    previous = next(iter(active or filled.versions), None)
    new = await _store(change, filled, given, previous)
    return (
        filled.ids
        | _stored(new)
        | {
            "version": _next_version(filled),
            "versionRootId": id_text(previous.version_root_id if previous else new),
            "previousAttributeId": id_text(previous.id) if previous else None,
            "previousWasActive": bool(active),
            "supersededAttributeIds": [*map(id_text, await change.supersede(_ids(active), new))],
        }
    )


async def _store(
    change: OntologyChange,
    filled: _FilledSlot,
    given: AddClaimValue | SupersedeClaimValue,
    previous: Claim | None,
) -> MemoryId:
    """Store the new value of a slot; returns its id."""
    confidence = change.confidence if given.confidence is None else given.confidence
    importance = confidence if given.importance is None else given.importance
    new = await change.store_statement(type=CLAIM, tags=(CLAIM, "attribute"), importance=importance)
    slot = filled.slot
    await change.rows.add_claim(
        Claim(
            id=new,
            aspect_id=slot.aspect_id,
            kind=slot.kind,
            group_key=slot.group_key,
            claim_key=slot.claim_key,
            content=given.statement,
            status=ACTIVE,
            confidence=confidence,
            importance=importance,
            pinned=False,
            version=_next_version(filled),
            version_root_id=previous.version_root_id if previous else new,
            previous_attribute_id=previous.id if previous else None,
            superseded_by=None,
            proposal_id=change.proposal_id,
            created_at=change.now,
            updated_at=change.now,
        )
    )
    await change.save(filled.entity)  # updates its modification time
    return new


def _ids(found: list[Claim]) -> list[MemoryId]:
    return [each.id for each in found]


def _next_version(filled: _FilledSlot) -> int:
    return max((each.version for each in filled.versions), default=0) + 1


def _stored(memory_id: MemoryId) -> dict[str, Any]:
    return {"attributeId": id_text(memory_id), "memoryId": id_text(memory_id), "deduped": False}


async def _check_room(change: OntologyChange, filled: _FilledSlot) -> None:
    """Raise Conflict if the aspect already has MAX_CLAIMS active claims."""
    count = await change.rows.count_active(filled.aspect.id)
    if count >= MAX_CLAIMS:
        raise Conflict(
            f"the aspect {filled.aspect.name} has all claims it can have ({count}/{MAX_CLAIMS}): "
            "archive some, or change them with set_claim_value"
        )


def _is_equal(claim: Claim, value: str) -> bool:
    return claim.content is not None and canonical(claim.content) == canonical(value)


def _claim_id(text: str) -> MemoryId:
    found = find_id(text)
    if found is None:
        raise InvalidInput("payload.attribute is not an id")
    return found


async def find_claim(change: OntologyChange, text: str) -> Claim:
    """The claim with an id, in any state. Raises InvalidInput, NotFound."""
    found = await claims.by_id(change.tx, change.graphs.readable, _claim_id(text))
    if found is None:
        raise NotFound("Claim not found")
    return found
