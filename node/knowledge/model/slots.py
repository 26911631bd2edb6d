"""Decides in which slot a model's claim goes, and which values it ends. No IO."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from node.knowledge.labels import Labels
from node.knowledge.model.claim_keys import has_one_value, kind_of, plain_key
from node.knowledge.model.fact_dates import FactDates
from node.knowledge.model.known_claims import shown_key
from node.knowledge.model.prompt import known_label
from node.knowledge.sourced_facts import THE_USER
from storage.model import Memory, id_text
from storage.rows.knowledge.model_inputs import KnownClaim
from storage.text.calendar_dates import CalendarDate, end_moment, first_moment
from storage.text.compare.wording import (
    may_end_something,
    numbers_in,
    reports_change,
    reports_ending,
    topics_of,
)
from storage.text.entity_names import GENERAL, canonical, key_form

SHORTEST_FORM: Final = 4
_LABEL: Final = re.compile(r"\b[KC]\d+\b", re.IGNORECASE)


class NewClaim(NamedTuple):
    """A claim of the answer that has passed the check of evidence."""

    item: Mapping[str, str]
    number: int
    """Its place in the answer, from 1."""
    value: str
    sentence: str
    """The one that it quotes."""
    source: Memory
    dates: FactDates
    is_sure: bool
    """False if it may be an invention, which must not end a current value."""


class Value(NamedTuple):
    """A current value that a new claim can end: a known one, or one of the same answer."""

    entity: str
    slot: Mapping[str, str]
    text: str
    name: str
    """Its id, or its text if it is not stored yet."""
    origin: Memory
    """Its own memory, or its source if it is not stored yet."""
    said_at: datetime
    holds_from: CalendarDate | None

    def is_in(self, entity: str, slot: Mapping[str, str]) -> bool:
        """Whether it is a value of this slot."""
        is_same_slot = {*map(_plain, self.slot.items())} == {*map(_plain, slot.items())}
        return is_same_slot and canonical(self.entity) == canonical(entity)

    def is_ahead_of(self, moment: datetime) -> bool:
        """Whether it is still a plan at that moment."""
        return self.holds_from is not None and first_moment(self.holds_from) > moment


class Placement(NamedTuple):
    """How a new claim joins the graph."""

    operation: str
    fields: dict[str, Any]
    """Its slot, and the values of that slot that it `replaces`."""
    ended: Sequence[Value]
    """The values of other slots that it ends."""
    doubted: Sequence[Value]
    """The values that the model wants to end, which a reviewer must confirm."""


class Slots:
    """Places the claims of one answer, in the order of their texts, among the known claims."""

    def __init__(self, known: Sequence[KnownClaim]) -> None:
        self._known = {known_label(number): each for number, each in enumerate(known, 1)}
        self._values = {label: _value_of(each) for label, each in self._known.items()}
        self._successors: dict[str, Value] = {}
        """For the name of a value that this answer has replaced, the value now in its place."""

    def meant_by(self, item: Mapping[str, str]) -> list[KnownClaim]:
        """The known claims that an item says it replaces, else those in the item's slot."""
        named = [self._known[label] for label in _labels(item) if label in self._known]
        return named or self._in_slot(item)

    def reaches_other_slots(self, item: Mapping[str, str]) -> bool:
        """Whether an item says that it replaces a known claim of another slot."""
        own = self._in_slot(item)
        return any(each not in own for each in self.meant_by(item))

    def place(self, claim: NewClaim) -> Placement:
        """Decide on the slot of a claim, and on what it ends."""
        item = claim.item
        entity = item["entity"]
        known = self._in_slot(item)
        slot = _slot_of(known[0]) if known else _new_slot(item)
        named = self._named(claim, slot) or self._with_other_amount(claim, slot)
        in_slot = [each for each in self._current() if each.is_in(entity, slot)]
        is_set = _has_one_value(item) and not _leaves_the_present(claim, named, in_slot)
        if claim.dates.is_vague_plan:  # it can end other plans, but nothing that holds now
            named = [each for each in named if each.is_ahead_of(claim.source.created_at)]
        if is_set and not claim.is_sure:
            named = named or in_slot
        named = [each for each in named if canonical(each.text) != canonical(claim.value)]
        accepted = [each for each in named if self._may_end(each, claim)]
        fields: dict[str, Any] = {**slot}
        if replaced := [each.name for each in accepted if each.is_in(entity, slot)]:
            fields["replaces"] = replaced[0] if len(replaced) == 1 else replaced

        said_at = claim.source.created_at
        new = Value(
            entity, slot, claim.value, claim.value, claim.source, said_at, claim.dates.start
        )
        self._successors.pop(new.name, None)  # a text can come true again
        self._successors |= {each.name: new for each in accepted}
        self._values[f"C{claim.number}"] = new
        operation = "set_claim_value" if is_set and claim.is_sure else "add_claim_value"
        doubted = [each for each in named if each not in accepted]
        return Placement(
            operation,
            fields,
            ended=[each for each in accepted if not each.is_in(entity, slot)],
            doubted=doubted,
        )

    def _current(self) -> list[Value]:
        return _distinct(x for x in self._values.values() if x.name not in self._successors)

    def _named(self, claim: NewClaim, slot: Mapping[str, str]) -> list[Value]:
        """The current values that a claim's labels stand for.

        Two doses in a row may both name the old dose, and then the second ends the first. But a new
        employer and a last day may both name the old employer, and neither ends the other.
        """
        found = []
        for label in _labels(claim.item):
            value = self._values.get(label)
            while value is not None and value.name in self._successors:
                value = self._successors[value.name]
                is_earlier_step = value.origin.id != claim.source.id
                if not (is_earlier_step and value.is_in(claim.item["entity"], slot)):
                    value = None
            found += [] if value is None else [value]
        return _distinct(found)

    def _in_slot(self, item: Mapping[str, str]) -> list[KnownClaim]:
        return [
            each
            for each in self._known.values()
            if canonical(each.entity) == canonical(item["entity"])
            and canonical(each.aspect) == canonical(item["aspect"] or GENERAL)
            and shown_key(each) in (key_form(item["key"]), plain_key(item["key"]))
        ]

    def _with_other_amount(self, claim: NewClaim, slot: Mapping[str, str]) -> list[Value]:
        """The value that a claim repeats with other numbers, as with a new dose."""
        item = claim.item
        if item["values"].lower() != "one" or _has_one_value(item) or not numbers_in(item["value"]):
            return []
        in_slot = (each for each in self._current() if each.is_in(item["entity"], slot))
        topics = topics_of(item["value"])
        return [x for x in in_slot if numbers_in(x.text) and topics_of(x.text) == topics][:1]

    def _may_end(self, old: Value, new: NewClaim) -> bool:
        """Whether the model's verdict applies without a review."""
        source = new.source
        if not new.is_sure or old.said_at > source.created_at:
            return False
        if not Labels.of(source).can_replace(old.origin):
            return False
        topics = topics_of(f"{new.value} {source.content}")
        if _is_about(old, topics):
            return True
        old_key = old.slot["claim_key"]
        is_only_value = plain_key(old_key) == plain_key(new.item["key"]) and _has_one_value(
            new.item
        )
        if kind_of(old_key).values == "many" and not is_only_value:
            # An allergy to wasps does not end one to nuts, but "I stopped the pills" ends a drug.
            others = (each for each in self._current() if each.is_in(old.entity, old.slot))
            return reports_ending(new.sentence) and not any(_is_about(x, topics) for x in others)
        is_same_entity = canonical(old.entity) == canonical(new.item["entity"])
        is_change = reports_change(new.sentence) or reports_ending(new.sentence)
        return is_same_entity or is_change or bool(topics_of(old.entity) & topics)


def _labels(item: Mapping[str, str]) -> list[str]:
    return [each.upper() for each in _LABEL.findall(item["replaces"])]


def _distinct(values: Iterable[Value]) -> list[Value]:
    return [*{each.name: each for each in values}.values()]


def _plain(field: tuple[str, str]) -> tuple[str, str]:
    return field[0], key_form(field[1])


def _is_about(value: Value, topics: set[str]) -> bool:
    """Whether a value has one of the topics, perhaps shortened, as "levo" for "levothyroxine"."""
    subject = topics_of(value.text) - topics_of(value.entity)
    short_forms = tuple(each for each in topics if len(each) >= SHORTEST_FORM)
    return bool(subject & topics) or any(each.startswith(short_forms) for each in subject)


def _leaves_the_present(claim: NewClaim, named: Sequence[Value], in_slot: Sequence[Value]) -> bool:
    """Whether a claim is not the new value of its slot, although that has only one at a time.

    It may be a vague plan, call off a plan, or tell of something past or temporary.
    """
    said_at = claim.source.created_at
    until = claim.dates.until
    if claim.dates.is_vague_plan or (until is not None and end_moment(until) <= said_at):
        return True
    if until is not None and not named:
        return not any(_is_about(each, topics_of(claim.value)) for each in in_slot)
    start = claim.dates.start
    if start and first_moment(start) > said_at and not may_end_something(claim.value):
        return False  # a postponed plan
    return bool(named) and all(each.is_ahead_of(said_at) for each in named)


def _value_of(claim: KnownClaim) -> Value:
    memory = claim.memory
    return Value(
        claim.entity,
        _slot_of(claim),
        memory.content,
        id_text(memory.id),
        memory,
        claim.said_at,
        claim.holds_from,
    )


def _slot_of(claim: KnownClaim) -> dict[str, str]:
    group = {} if claim.group_key == GENERAL else {"group_key": claim.group_key}
    return {"aspect": claim.aspect, **group, "claim_key": claim.claim_key}


def _new_slot(item: Mapping[str, str]) -> dict[str, str]:
    """The aspect and key of a claim that is not known yet."""
    aspect = item["aspect"] or "general"
    key = item["key"]
    is_at_work = "work" in aspect.lower()  # where "address" and "phone" are those of the office
    if canonical(item["entity"]) == canonical(THE_USER) and _has_one_value(item):
        is_job = is_at_work and plain_key(key) in ("role", "position")
        slot = kind_of("job" if is_job else key).user_slot
        if slot and (slot[0] == "work" or not is_at_work):
            aspect, key = slot
    return {"aspect": aspect, "claim_key": key}


def _has_one_value(item: Mapping[str, str]) -> bool:
    return has_one_value(item["key"], item.get("values", ""))
