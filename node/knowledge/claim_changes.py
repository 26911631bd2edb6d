"""Knowledge graph (ontology) operations on claims, the statements about an entity.

A claim is one value in a slot: entity, aspect (topic), group (subtopic), claim key (name) and kind,
which is attribute (a fact) or constraint (a rule). Its text (`statement`) is a memory. In payloads
and results, `attribute` names the id of a claim of either kind.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import Annotated, Any, Literal, TypeAlias

import msgspec

from node.knowledge.entity_changes import EntityType
from node.knowledge.labels import Labels
from node.knowledge.ontology_change import MAX_CLAIMS, OntologyChange
from node.knowledge.payload import Moment, Payload, Share
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import MAX_AHEAD, MemoryId, find_id, id_text
from storage.rows.knowledge import claims
from storage.rows.knowledge.claims import ACTIVE, CLAIM, Claim, NewContradiction, Slot
from storage.rows.knowledge.entities import Aspect, Entity
from storage.text.calendar_dates import is_date
from storage.text.compare.contradiction import contradiction_risk
from storage.text.compare.corrections import corrects
from storage.text.entity_names import GENERAL, UNKNOWN, canonical, slot_key

Kind: TypeAlias = Literal["attribute", "constraint"]
ATTRIBUTE, CONSTRAINT = "attribute", "constraint"


class ClaimPayload(Payload, kw_only=True):
    """The slot of a claim."""

    entity: str
    aspect: str
    claim_key: str
    group_key: str | None = None
    kind: Kind = "attribute"

    def slot_in(self, aspect: Aspect) -> Slot:
        """Raises InvalidInput for an invalid key."""
        key = slot_key(self.claim_key, "payload.claim_key")
        if key is None:
            raise InvalidInput("payload.claim_key is required")
        group = slot_key(self.group_key, "payload.group_key") or GENERAL
        return Slot(aspect.id, self.kind, group, key)


class AddClaimValue(ClaimPayload, kw_only=True):
    """A value for a slot; entity and aspect are created if missing.

    `created_at` is when it became true, by default the time of its source. `replaces` names current
    values of the slot, by id or text, that it supersedes; for a constraint that needs `force`.
    `holds_from` and `holds_until` are a year, a month or a day, such as 2026-09, and may lie ahead.
    A value that has yet to begin supersedes others on its date.
    """

    value: str
    entity_type: EntityType = UNKNOWN
    confidence: Share | None = None
    importance: Share | None = None
    created_at: Moment | None = None
    replaces: Annotated[list[str], msgspec.Meta(max_length=MAX_CLAIMS)] | str | None = None
    force: bool = False
    holds_from: str | None = None
    holds_until: str | None = None

    def __post_init__(self) -> None:
        for name in ("holds_from", "holds_until"):
            date = getattr(self, name)
            if date is not None and not is_date(date):
                raise InvalidInput(f"payload.{name} must be a date such as 2026-09-14 or 2026-09")

    @property
    def statement(self) -> str | None:
        return self.value


class SetClaimValue(AddClaimValue, kw_only=True):
    """A value that replaces all others of its slot."""


class SupersedeClaimValue(ClaimPayload, kw_only=True):
    """Ends the value `attribute` or `old_value`; `new_value` or `superseded_by` replaces it.

    `superseded_by` is the id of a claim, or the text of one that quotes the operation's source.
    """

    attribute: str | None = None
    old_value: str | None = None
    new_value: str | None = None
    superseded_by: str | None = None
    created_at: Moment | None = None  # of `new_value`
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

    @property
    def claim(self) -> AddClaimValue:
        """The rule as a constraint of the aspect `policy`."""
        return AddClaimValue(
            entity=self.entity,
            aspect="policy",
            group_key="policy",
            claim_key=self.kind,
            kind="constraint",
            value=self.content,
        )


class _FilledSlot(msgspec.Struct, frozen=True):
    """A slot with its loaded `versions`: the newest one first, and all active ones."""

    entity: Entity
    aspect: Aspect
    slot: Slot
    versions: list[Claim]
    labels: Labels
    """Those of a new value."""
    has_source: bool
    is_private: bool
    """Whether the new value is; see `OntologyChange.is_private`."""

    def may_end(self, claim: Claim) -> bool:
        """Whether the new value can supersede another. A private one would take it from users."""
        return claim.is_private or not self.is_private

    def seen_with(self, found: Iterable[Claim]) -> list[Claim]:
        """The values that every reader of the new one sees. No others can stand in its place."""
        return [each for each in found if self.is_private or not each.is_private]

    @property
    def active(self) -> list[Claim]:
        """The current values with the labels of the new one."""
        return [each for each in self.labels.among(self.versions) if each.is_active]

    def named(self, claim_id: MemoryId | None, text: str | None) -> list[Claim]:
        """The current values with an id or a text, if possible of `active`.

        An operation with a source cannot name a value of another scope.
        """
        found = [
            each
            for each in self.versions
            if each.is_active
            and (each.id == claim_id or (text and _is_equal(each, text)))
            and not (self.has_source and each.scope_label != self.labels.scope_label)
        ]
        if own := self.labels.among(found):
            return own
        if len({Labels.of(each) for each in found}) > 1:
            raise Conflict("the value is stored with different scopes or metadata: use an id")
        return found

    def replacing(self, named: Sequence[Claim]) -> _FilledSlot:
        """The slot for a value that replaces these; without a source, it takes their labels."""
        if self.has_source or not named:
            return self
        return msgspec.structs.replace(self, labels=Labels.of(named[0]))

    @property
    def ids(self) -> dict[str, Any]:
        return {"entityId": id_text(self.entity.id), "aspectId": id_text(self.aspect.id)}


class _Placement(msgspec.Struct, frozen=True):
    """Where a new value stands in the history of its slot."""

    at: datetime
    """The date of its memory."""
    same: Claim | None
    """The stored value that it repeats; nothing is stored then."""
    ended: list[Claim]
    """The values that it supersedes."""
    successor: MemoryId | None
    """What supersedes it, if it arrives after a later value."""


async def add_claim_value(change: OntologyChange, given: AddClaimValue) -> dict[str, Any]:
    """Add a value to a claim, beside the others unless it replaces or plainly corrects one."""
    filled = await _slot_or_new(change, given, given.entity_type)
    named = _named(change, filled, given)
    filled = filled.replacing(named)
    is_attribute = given.kind == ATTRIBUTE

    def ends(later: str, earlier: str) -> bool:
        if canonical(later) == canonical(earlier):
            return True
        may_guess = is_attribute and change.context.settings.supersede
        return may_guess and corrects(later, earlier, filled.slot.claim_key, filled.entity.name)

    place = await _place(change, filled, given, named, ends, change.stated_at)
    if place.same is not None:
        ended = await _end(change, given, _ids(place.ended), place.same.id)
        return (
            filled.ids
            | {"attributeId": id_text(place.same.id), "deduped": True, "contradictionIds": []}
            | ({"supersededAttributeIds": [*map(id_text, ended)]} if ended else {})
        )
    if not place.ended and place.successor is None:
        await _check_room(change, filled)
    previous = next(iter(filled.seen_with(place.ended)), None)
    new = await _store(change, filled, given, previous, place.at)
    found = []
    for each in filled.active if is_attribute else ():
        reason = contradiction_risk(given.value, each.content or "").reason
        if reason is not None:
            found.append(change.context.node.new_id())
            await change.rows.add_contradiction(
                NewContradiction(found[-1], new, each.id, reason, change.now)
            )
    return (
        filled.ids
        | _stored(new)
        | {"contradictionIds": [*map(id_text, found)]}
        | await _supersede(change, given, place, new)
    )


async def set_claim_value(change: OntologyChange, given: SetClaimValue) -> dict[str, Any]:
    """Make a value the only current one of a claim; a new version unless it is the same."""
    filled = await _slot_or_new(change, given, given.entity_type)
    named = _named(change, filled, given)
    return await _set(change, filled.replacing(named), given, named, force=given.force)


async def supersede_claim_value(
    change: OntologyChange, given: SupersedeClaimValue
) -> dict[str, Any]:
    """End a current value of a claim, with or without another one in its place."""
    if given.attribute is None and given.old_value is None:
        raise InvalidInput("payload.attribute or payload.old_value is required")
    entity = await change.entity(given.entity)
    filled = await _filled_slot(change, given, entity, await change.aspect(entity, given.aspect))
    claim_id = None if given.attribute is None else _claim_id(given.attribute)
    ended = filled.named(claim_id, given.old_value)
    if not ended:
        raise InvalidInput("No active claim values matched supersession payload")
    if not all(map(filled.may_end, ended)):
        change.refuse_if_private("ending a global value")
    if given.kind == CONSTRAINT:
        raise Conflict(
            "Refusing to end active constraint claim without force: "
            "use set_claim_value or archive_claim_value"
        )
    replacement = None
    created = False
    if given.new_value is not None:
        if any(_is_equal(each, given.new_value) for each in ended):
            raise InvalidInput("payload.new_value equals the old value")
        done = await _set(change, filled.replacing(ended), given, ended, force=False)
        replacement = done["attributeId"]
        created = not done["deduped"]
        gone = done.get("supersededAttributeIds", [])
    elif given.superseded_by is not None:
        other = await _successor_named(change, given.superseded_by)
        if not other.is_active or other in ended:
            raise InvalidInput("payload.superseded_by must be another active claim")
        gone = [*map(id_text, await _end(change, given, _ids(ended), other.id))]
        replacement = id_text(other.id)
    else:
        gone = [*map(id_text, await change.delete(_ids(ended), None))]
    return {
        "supersededAttributeIds": gone,
        "replacementAttributeId": replacement,
        "replacementCreated": created,
    }


async def _successor_named(change: OntologyChange, name: str) -> Claim:
    """The claim with an id, or the source's claim with a text. Raises InvalidInput, NotFound."""
    if change.source is None or find_id(name) is not None:
        return await find_claim(change, name)
    for each in await claims.stated_in(change.tx, change.graphs.readable, change.source.id):
        if _is_equal(each, name):
            return each
    raise NotFound("the claim in payload.superseded_by does not exist; apply its proposal first")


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
    labels = Labels.of(claim)
    versions = await change.rows.values(claim.slot)
    others = [*labels.among(versions), *labels.yielding_to(versions)]
    active = [each for each in others if each.is_active and each.id != claim.id]
    if claim.is_private:
        active = [each for each in active if each.is_private]
    if not claim.is_active:
        await change.restore(claim)
    await change.supersede(_ids(active), claim.id)
    root = id_text(claim.version_root_id)
    return {"attributeId": id_text(claim.id), "versionRootId": root, "restored": True}


async def create_policy(change: OntologyChange, given: CreatePolicy) -> dict[str, Any]:
    """Add a rule to an entity: a constraint of its aspect `policy`."""
    done = await add_claim_value(change, given.claim)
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
    slot = given.slot_in(aspect)
    versions = await change.rows.values(slot)
    source = change.source
    labels = Labels.of(source)
    has_source = source is not None
    return _FilledSlot(entity, aspect, slot, versions, labels, has_source, change.is_private)


def _named(change: OntologyChange, filled: _FilledSlot, given: AddClaimValue) -> list[Claim]:
    """The current values that `replaces` names. Raises InvalidInput, Conflict."""
    names = [given.replaces] if isinstance(given.replaces, str) else given.replaces or []
    equal = next((each for each in filled.active if _is_equal(each, given.value)), None)
    is_retry = equal is not None and equal.previous_attribute_id is not None
    found: dict[MemoryId, Claim] = {}
    for name in names:
        meant = filled.named(find_id(name), name)
        if not meant and not is_retry and not change.quotes_a_text:
            raise InvalidInput("payload.replaces is not the id or text of a current value")
        if equal in meant:
            raise InvalidInput("payload.replaces names the new value itself")
        if not all(map(filled.may_end, meant)) and not change.quotes_a_text:
            change.refuse_if_private("replacing a global value")
        found |= {each.id: each for each in meant if filled.may_end(each)}
    if found and given.kind == CONSTRAINT and not given.force:
        raise Conflict("Refusing to replace active constraint claim without force")
    return [*found.values()]


async def _place(
    change: OntologyChange,
    filled: _FilledSlot,
    given: AddClaimValue | SupersedeClaimValue,
    named: Sequence[Claim],
    ends: Callable[[str, str], bool],
    default: datetime,
) -> _Placement:
    """Place a value by when it became true, which may be before values that were stored earlier.

    It supersedes the `named` values in any case. `ends` tells whether a later text supersedes an
    earlier one. `default` is its time if the payload has none. Between a user and the assistant,
    the user's value is the current one, whichever is later.
    """
    value = given.statement or ""
    source = change.source
    at = given.created_at or default
    if given.created_at is not None and at > change.now + MAX_AHEAD:
        raise InvalidInput("payload.created_at is more than 24 hours in the future")
    starts_at = claims.start_of(_period_of(given)[0], at)
    is_dated = given.created_at is not None or (source is not None and source.dated)

    # The assistant adds nothing by repeating the user, and the user corrects it at any date.
    seen = filled.seen_with(filled.versions)
    said_by_user = [x for x in filled.labels.yielding_to(seen) if x not in named]
    if repeated := next((each for each in said_by_user if _is_equal(each, value)), None):
        return _Placement(at, same=repeated, ended=[], successor=None)
    said_by_assistant = [each for each in filled.active if filled.labels.outranks(each)]
    ended = [*named]
    ended += [x for x in said_by_assistant if x not in named and ends(value, x.content or "")]

    # Of the other values, it can end only those that were true at its time.
    ended_ids = {each.id for each in ended}
    true_then, true_later = await _values_around(change, filled, starts_at, ended_ids)
    ended += [x for x in true_then if x.id not in ended_ids and ends(value, x.content or "")]
    ended = [each for each in ended if filled.may_end(each)]

    # A dated value repeats only one of the same date. A user who repeats the assistant makes the
    # value their own, so it is stored again.
    repeatable = [x for x in true_then if x.created_at == at] if is_dated else filled.active
    repeatable = filled.seen_with(repeatable)
    same = next((x for x in repeatable if _is_equal(x, value) and x not in said_by_assistant), None)
    if same is not None:
        others = [each for each in ended if each.is_active and each.id != same.id]
        return _Placement(at, same=same, ended=others if same.is_active else [], successor=None)

    # The new value may be outdated already.
    prevailing = [*filled.seen_with(true_later), *said_by_user]
    successor = next((each.id for each in prevailing if ends(each.content or "", value)), None)
    if successor is None and source is not None:
        successor = source.superseded_by
    return _Placement(at, same=None, ended=ended, successor=successor)


async def _values_around(
    change: OntologyChange, filled: _FilledSlot, at: datetime, ended_ids: set[MemoryId]
) -> tuple[list[Claim], list[Claim]]:
    """The values that were true at a time, and the later ones that may supersede a value of then.

    Usually the new value is the latest, so the current ones are the answer. Otherwise the slot's
    history is read, without `ended_ids`.
    """
    if at == change.now or all(each.starts_at < at for each in filled.versions):
        return filled.active, []
    stored = filled.labels.among(await change.rows.history(filled.slot))
    history = [each for each in stored if each.id not in ended_ids and not _was_called_off(each)]
    history.sort(key=lambda each: each.starts_at)
    true_then = [
        each
        for each in reversed(history)
        if each.starts_at <= at and (each.superseded_at is None or each.superseded_at > at)
    ]
    true_later = [x for x in history if x.starts_at > at and not filled.labels.outranks(x)]
    return true_then, true_later


def _was_called_off(claim: Claim) -> bool:
    ended_at = claim.superseded_at
    return ended_at is not None and claim.created_at <= ended_at < claim.starts_at


def _period_of(given: AddClaimValue | SupersedeClaimValue) -> tuple[str | None, str | None]:
    if isinstance(given, AddClaimValue):
        return given.holds_from, given.holds_until
    return None, None


async def _supersede(
    change: OntologyChange,
    given: AddClaimValue | SupersedeClaimValue,
    place: _Placement,
    new: MemoryId,
) -> dict[str, Any]:
    """Supersede what a new value ends, and the value itself if a later one ends it."""
    ended = await _end(change, given, _ids(place.ended), new)
    done: dict[str, Any] = {"supersededAttributeIds": [*map(id_text, ended)]}
    if place.successor is None:
        return done
    if change.source is not None and place.successor == change.source.superseded_by:
        is_ended = bool(await change.supersede([new], place.successor))  # it follows its source
    else:
        is_ended = bool(await _end(change, given, [new], place.successor))
    return done | ({"supersededBy": id_text(place.successor)} if is_ended else {})


async def _end(
    change: OntologyChange,
    given: AddClaimValue | SupersedeClaimValue,
    ids: Sequence[MemoryId],
    successor: MemoryId,
) -> Sequence[MemoryId]:
    """Supersede claims; returns those that have ended. Only the plain case can be batched."""
    if change.source is None and _period_of(given)[0] is None:
        return await change.supersede(ids, successor)
    return await change.replace_claims(ids, successor)


async def _set(
    change: OntologyChange,
    filled: _FilledSlot,
    given: AddClaimValue | SupersedeClaimValue,
    named: Sequence[Claim],
    *,
    force: bool,
) -> dict[str, Any]:
    active = filled.active
    default = change.now if change.source is None else change.stated_at
    place = await _place(change, filled, given, named, lambda later, earlier: True, default)
    if place.ended and given.kind == CONSTRAINT and not force:
        raise Conflict("Refusing to replace active constraint claim without force")
    if (same := place.same) is not None and not place.ended:
        root = id_text(same.version_root_id)
        return (
            filled.ids
            | _stored(same.id)
            | {"version": same.version, "versionRootId": root, "deduped": True}
        )
    if not active:
        await _check_room(change, filled)
    if same is not None and filled.may_end(same):  # it becomes the only value, as a new version
        place = msgspec.structs.replace(place, ended=[same, *place.ended])
    earlier = filled.seen_with([*place.ended, *filled.labels.among(filled.versions)])
    previous = next(iter(earlier), None)
    new = await _store(change, filled, given, previous, place.at)
    return (
        filled.ids
        | _stored(new)
        | {
            "version": _next_version(filled),
            "versionRootId": id_text(previous.version_root_id if previous else new),
            "previousAttributeId": id_text(previous.id) if previous else None,
            "previousWasActive": previous is not None and previous.is_active,
        }
        | await _supersede(change, given, place, new)
    )


async def _store(
    change: OntologyChange,
    filled: _FilledSlot,
    given: AddClaimValue | SupersedeClaimValue,
    previous: Claim | None,
    at: datetime,
) -> MemoryId:
    """Store the new value of a slot, true from `at`; returns its id."""
    confidence = change.confidence if given.confidence is None else given.confidence
    importance = confidence if given.importance is None else given.importance
    holds_from, holds_until = _period_of(given)
    tags = (CLAIM, "attribute", *claims.period_tags(holds_from, holds_until))
    slot = filled.slot
    new = await change.store_statement(
        filled.labels, slot.claim_key, type=CLAIM, tags=tags, importance=importance, created_at=at
    )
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
            created_at=at,
            updated_at=change.now,
            scope_label=filled.labels.scope_label,
            metadata=filled.labels.metadata,
            holds_from=holds_from,
            holds_until=holds_until,
            is_private=change.is_private,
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
    """Raise Conflict if the aspect already has MAX_CLAIMS active claims with these labels."""
    if change.quotes_a_text:
        return
    count = await change.rows.count_active(filled.aspect.id)
    if count >= MAX_CLAIMS:
        await change.rows.write()
        active = await claims.active(change.tx, change.graphs.readable, [filled.aspect.id])
        count = len(filled.labels.among(active))
    if count >= MAX_CLAIMS:
        raise Conflict(
            f"the aspect {filled.aspect.name} has reached its claim limit ({count}/{MAX_CLAIMS}): "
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
