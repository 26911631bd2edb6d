"""Turns a model's answer into the facts that the texts support. Pure functions.

The model is not trusted, and words alone cannot tell a free paraphrase from an invention. So a
statement that the texts do not support is never stored, but its quote may take its place:

    text:   "one cashew and my throat closes"
    model:  allergies: "The user has anaphylactic reactions to cashews."
    stored: allergies: "one cashew and my throat closes"
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, get_args

from node.contexts.small_talk import is_pleasantry
from node.knowledge.assertion_changes import Predicate
from node.knowledge.fact_rules import FoundFact, start_in
from node.knowledge.model.passages import Passage
from node.knowledge.model.prompt import Answer
from node.knowledge.model.slots import Slots
from node.knowledge.model.support import Origins, Quote, confirmation_of, locate_quote
from node.knowledge.sourced_facts import THE_USER, SourcedFact, speaker_of
from storage.model import Memory, iso_time, to_ms
from storage.rows.knowledge.model_inputs import KnownClaim
from storage.rows.maintenance.model_jobs import FactCounts
from storage.text.compare import wording
from storage.text.dates import find_periods
from storage.text.entity_names import LINK_TYPES, UNKNOWN, canonical
from storage.text.quotes import closing_question
from storage.text.standing import is_own_words

CONFIDENCE: Final = 0.6


@dataclass(slots=True, kw_only=True)
class _Candidate:
    """An item of the answer whose quote and names were found."""

    kind: str
    item: Mapping[str, str]
    quote: Quote
    source: Memory
    used: list[Memory]
    """Every memory that it takes words from."""
    is_supported: bool
    """Whether the texts support the model's wording."""
    has_invented_number: bool

    @property
    def statement(self) -> str:
        """The text to store."""
        return _statement(self.item) if self.is_supported else self.quote.standing_alone()

    @property
    def is_related_to_quote(self) -> bool:
        """Whether the model's statement or key has anything in common with the quote."""
        meant = f"{_statement(self.item)} {self.item.get('key', '')}"
        return wording.are_related(wording.without_names(meant, _names(self.item)), self.quote.text)

    @property
    def may_replace(self) -> bool:
        """Whether it is sure enough to end a current value, which an invention must not do."""
        if self.is_supported or wording.reports_change(self.quote.text):
            return True
        return self.is_related_to_quote and not self.has_invented_number


def supported_facts(
    answer: Answer, passages: Sequence[Passage], known: Sequence[KnownClaim], types: Sequence[str]
) -> tuple[list[SourcedFact], FactCounts]:
    """The distinct items of an answer that pass the checks, as operations, and how many did."""
    slots = Slots(known)
    kept: list[_Candidate] = []
    for kind, items in answer.items():
        traced = (_candidate(kind, item, passages, known, slots) for item in items)
        candidates = [each for each in traced if each is not None]
        candidates.sort(key=lambda each: passages.index(each.quote.passage))
        kept += [x for x in candidates if x.is_supported or _can_be_quoted(x, candidates)]
    found: dict[str, SourcedFact] = {}
    for each in kept:
        others = {one.id: one for one in each.used if one.id != each.source.id}
        for operation, payload in _operations(each, slots, types):
            risk = "low" if operation == "create_entity" else "medium"
            fact = FoundFact(operation, payload, CONFIDENCE, risk, each.quote.text)
            key = canonical(payload["name"]) if "name" in payload else repr(payload)
            if key in found and is_own_words(each.source) and not is_own_words(found[key].source):
                del found[key]
            found.setdefault(key, SourcedFact(fact, each.source, tuple(others.values())))
    accepted = sum(each.is_supported for each in kept)
    dropped = sum(map(len, answer.values())) - len(kept)
    facts = sorted(found.values(), key=lambda each: each.fact.operation != "create_entity")
    return facts, FactCounts(accepted=accepted, quoted=len(kept) - accepted, dropped=dropped)


def _candidate(
    kind: str,
    item: Mapping[str, str],
    passages: Sequence[Passage],
    known: Sequence[KnownClaim],
    slots: Slots,
) -> _Candidate | None:
    if item.get("entity", "").lower() in ("user", "the user"):  # small models shorten it
        item = {**item, "entity": THE_USER}
    quote = locate_quote(item["quote"], passages)
    if quote is None or not _is_complete(kind, item):
        return None
    meant = slots.meant_by(item) if kind == "claims" else []
    origins = Origins(quote, passages, [*meant, *known])
    names = _names(item)
    naming = [memory for name in names if (memory := origins.of_name(name))]
    if len(naming) < len(names):
        return None
    statement = _statement(item)
    if any(canonical(statement) == canonical(each.memory.content) for each in known):
        origins = Origins(quote, passages, ())  # a copied claim must not vouch for itself
    stating = origins.of_statement(statement, names)
    labelling = origins.of_labels(f"{item.get('aspect', '')} {item.get('key', '')}")
    confirmation = confirmation_of(quote, passages) if kind == "claims" else None
    return _Candidate(
        kind=kind,
        item=item,
        quote=quote,
        source=confirmation or quote.passage.memory,
        used=[quote.passage.memory, *naming, *(stating or ()), *labelling],
        is_supported=stating is not None,
        has_invented_number=not origins.has_numbers_of(wording.without_names(statement, names)),
    )


def _can_be_quoted(candidate: _Candidate, candidates: Sequence[_Candidate]) -> bool:
    """Whether a quote is worth keeping in place of a statement that the texts do not support.

    Models put real quotes beside invented statements. A quote that has nothing in common with its
    statement is therefore kept only if a user states it, and no other fact accounts for it.
    """
    quote = candidate.quote
    rivals = [each for each in candidates if each.is_supported and each.quote.overlaps(quote)]
    if is_pleasantry(quote.text):
        return False
    if candidate.is_related_to_quote:
        return all(each.item.get("key") != candidate.item.get("key") for each in rivals)
    if rivals or candidate.has_invented_number or closing_question(quote.sentence):
        return False
    return is_own_words(candidate.source) and speaker_of(candidate.source) is not None


def _names(item: Mapping[str, str]) -> list[str]:
    return [item[field] for field in ("name", "entity", "source", "target") if field in item]


def _statement(item: Mapping[str, str]) -> str:
    return item.get("value") or item.get("content", "")


def _is_complete(kind: str, item: Mapping[str, str]) -> bool:
    if kind == "claims":
        return bool(item["value"] and item["key"])
    if kind == "links":
        return canonical(item["source"]) != canonical(item["target"])
    if kind == "assertions":
        return bool(item["content"]) and item["predicate"] in get_args(Predicate)
    return True


def _operations(
    candidate: _Candidate, slots: Slots, types: Sequence[str]
) -> Iterator[tuple[str, dict[str, Any]]]:
    item = candidate.item
    if candidate.kind == "entities":
        entity_type = item["type"].lower() if item["type"].lower() in types else UNKNOWN
        yield "create_entity", {"name": item["name"], "entity_type": entity_type}
    elif candidate.kind == "claims":
        yield _claim(candidate, slots)
    elif candidate.kind == "links":
        link = {"source_entity": item["source"], "target_entity": item["target"]}
        if item["type"] in LINK_TYPES and item["type"] != "related_to":
            yield "create_link", link | {"link_type": item["type"]}
        else:
            yield "create_link", link | {"link_type": "related_to", "reason": candidate.quote.text}
    else:
        yield "create_entity", {"name": item["entity"], "entity_type": UNKNOWN}
        said = {
            "entity": item["entity"],
            "predicate": item["predicate"],
            "content": candidate.statement,
            "asserted_at": iso_time(candidate.source.created_at),
        }
        yield "create_assertion", said


def _claim(candidate: _Candidate, slots: Slots) -> tuple[str, dict[str, Any]]:
    item = candidate.item
    if candidate.may_replace:
        operation, slot = slots.change(item, candidate.statement, candidate.source)
    else:
        operation, slot = slots.addition(item)
    claim = {"entity": item["entity"], **slot, "value": candidate.statement}
    if start := _start(item["date"], candidate.quote.text, candidate.source.created_at):
        claim["created_at"] = iso_time(start)
    return operation, claim


def _start(date: str, quote: str, said_at: datetime) -> datetime | None:
    """The model's date if the quote names a period that contains it, else the quote's own."""
    if not date:
        return None
    with suppress(ValueError):
        day = datetime.strptime(date[:10], "%Y-%m-%d").replace(tzinfo=UTC)
        periods = (each.period for each in find_periods(quote, said_at))
        if day <= said_at and any(0 <= first <= to_ms(day) < end for first, end in periods):
            return day
    return start_in(quote, said_at)
