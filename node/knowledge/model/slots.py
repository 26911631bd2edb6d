"""Decides in which slot a model's claim goes, and which value it ends. No IO."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from node.knowledge.labels import Labels
from node.knowledge.model.known_claims import shown_key
from node.knowledge.model.prompt import known_label
from node.knowledge.sourced_facts import THE_USER
from storage.model import Memory, MemoryId, id_text
from storage.rows.knowledge.model_inputs import KnownClaim
from storage.text.compare.wording import numbers_in, topics_of
from storage.text.entity_names import GENERAL, canonical, key_form

USER_SLOTS: Final = {
    ("contact", "address"): r"(?:home_|postal_|street_)?address",
    ("contact", "phone"): r"(?:mobile_|cell_|tele)?phone(?:_number)?",
    ("contact", "email"): r"e_?mail(?:_address)?",
    ("home", "city"): r"(?:home_)?(?:city|town)|(?:place_of_|city_of_)?residence|location|lives_in",
    ("work", "employer"): r"employer|company|works_at|workplace",
    ("work", "job"): r"job(?:_title)?|occupation|profession",
}
"""The user's claims that models name in many ways. A new value must meet the old in one slot."""
_ONE_VALUE: Final = re.compile(
    rf"{'|'.join(USER_SLOTS.values())}|\w*(?:address|size)|name|age|birthday|time_?zone|budget"
)
"""Keys that have one value at a time, for a model that does not say."""
_MANY_VALUES: Final = re.compile(r"allerg|intoleran|medication|condition|hobb|like|child|pet\b")
"""Keys whose values end only one by one, since losing one could do harm."""


class Slots:
    """Places the claims of one answer, in the order of their texts, among the known claims."""

    def __init__(self, known: Sequence[KnownClaim]) -> None:
        self._known = {known_label(number): each for number, each in enumerate(known, 1)}
        self._successors: dict[MemoryId, str] = {}
        """For a known claim that this answer has replaced, the value now in its place."""

    def meant_by(self, item: Mapping[str, str]) -> list[KnownClaim]:
        """The known claim that an item says it replaces, else those in the item's slot."""
        named = self._named(item)
        return self._in_slot(item) if named is None else [named]

    def addition(self, item: Mapping[str, str]) -> tuple[str, dict[str, Any]]:
        """The operation and the slot with which an item joins the current values."""
        return "add_claim_value", self._slot(item)

    def change(
        self, item: Mapping[str, str], value: str, source: Memory
    ) -> tuple[str, dict[str, Any]]:
        """The operation and the slot with which `value` ends what the item makes outdated."""
        named = self._named(item)
        if _has_one_value(item) and (named is None or named in self._in_slot(item)):
            return "set_claim_value", self._slot(item)
        old = named or self._with_other_amount(item)
        if old is None or not _may_end(old, value, source):
            return self.addition(item)
        slot: dict[str, Any] = _slot_of(old)
        successor = self._successors.get(old.memory.id)
        if canonical(value) != canonical(successor or old.memory.content):
            slot["replaces"] = successor or id_text(old.memory.id)
            self._successors[old.memory.id] = value
        return "add_claim_value", slot

    def _named(self, item: Mapping[str, str]) -> KnownClaim | None:
        claim = self._known.get(item["replaces"].strip("[]").upper())
        return claim if claim and canonical(claim.entity) == canonical(item["entity"]) else None

    def _in_slot(self, item: Mapping[str, str]) -> list[KnownClaim]:
        return [
            each
            for each in self._known.values()
            if canonical(each.entity) == canonical(item["entity"])
            and canonical(each.aspect) == canonical(item["aspect"] or GENERAL)
            and shown_key(each) in (key_form(item["key"]), _key(item))
        ]

    def _slot(self, item: Mapping[str, str]) -> dict[str, str]:
        known = self._in_slot(item)
        return _slot_of(known[0]) if known else _new_slot(item)

    def _with_other_amount(self, item: Mapping[str, str]) -> KnownClaim | None:
        """The known value that an item repeats with other numbers, as with a new dose."""
        if item["values"].lower() != "one" or not numbers_in(item["value"]):
            return None
        topics = topics_of(item["value"])
        amounts = (each for each in self._in_slot(item) if numbers_in(each.memory.content))
        return next((each for each in amounts if topics_of(each.memory.content) == topics), None)


def _may_end(old: KnownClaim, value: str, source: Memory) -> bool:
    if old.memory.created_at > source.created_at or not Labels.of(source).can_replace(old.memory):
        return False
    if not _MANY_VALUES.search(old.claim_key):
        return True
    # An allergy to wasps does not end one to nuts, whatever the model says.
    subject = topics_of(old.memory.content) - topics_of(old.entity)
    return bool(subject & topics_of(f"{value} {source.content}"))


def _slot_of(claim: KnownClaim) -> dict[str, str]:
    group = {} if claim.group_key == GENERAL else {"group_key": claim.group_key}
    return {"aspect": claim.aspect, **group, "claim_key": claim.claim_key}


def _key(item: Mapping[str, str]) -> str:
    return re.sub(r"\W+", "_", item["key"].lower()).removeprefix("current_").removeprefix("new_")


def _new_slot(item: Mapping[str, str]) -> dict[str, str]:
    """The aspect and key of a claim that is not known yet."""
    aspect = item["aspect"] or "general"
    key = item["key"]
    is_at_work = "work" in aspect.lower()  # where "address" and "phone" are those of the office
    if canonical(item["entity"]) == canonical(THE_USER) and _has_one_value(item):
        for slot, pattern in USER_SLOTS.items():
            if re.fullmatch(pattern, _key(item)) and (slot[0] == "work" or not is_at_work):
                aspect, key = slot
    return {"aspect": aspect, "claim_key": key}


def _has_one_value(item: Mapping[str, str]) -> bool:
    """Whether a new value of a claim ends the old one."""
    if _MANY_VALUES.search(_key(item)):
        return False
    said = item.get("values", "").lower()
    return said == "one" or (said != "many" and bool(_ONE_VALUE.fullmatch(_key(item))))
