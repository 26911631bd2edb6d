"""Turns a model's answer into the facts that the texts support. Pure functions.

The model is not trusted, and words alone cannot tell a free paraphrase from an invention. So a
statement that the texts do not support is never stored, but its quote may take its place:

    text:   "one cashew and my throat closes"
    model:  allergies: "The user has anaphylactic reactions to cashews."
    stored: allergies: "one cashew and my throat closes"
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, get_args

from node.contexts.small_talk import is_pleasantry
from node.knowledge.assertion_changes import Predicate
from node.knowledge.fact_rules import FoundFact
from node.knowledge.model.fact_dates import (
    FactDates,
    TimeWords,
    checked_dates,
    without_backed_dates,
)
from node.knowledge.model.passages import Passage
from node.knowledge.model.prompt import Answer, find_quote
from node.knowledge.model.slots import NewClaim, Slots, Value
from node.knowledge.model.support import Origins, Quote, confirmation_of, locate_quote
from node.knowledge.sourced_facts import NEEDS_REVIEW, THE_USER, SourcedFact, speaker_of
from storage.model import Memory, iso_time
from storage.rows.knowledge.claims import start_of
from storage.rows.knowledge.model_inputs import KnownClaim
from storage.rows.maintenance.model_jobs import FactCounts
from storage.text.calendar_dates import has_relative_time
from storage.text.compare import wording
from storage.text.entity_names import LINK_TYPES, UNKNOWN, canonical
from storage.text.quotes import MAX_WHOLE_CHARS, closing_question
from storage.text.standing import is_own_words

CONFIDENCE: Final = 0.6
KINDS: Final = ("entities", "links", "claims", "assertions")
"""In the order in which they are applied: a link must exist before a claim can end it."""


@dataclass(slots=True, kw_only=True)
class _Candidate:
    """An item of the answer whose quote and names were found."""

    kind: str
    item: Mapping[str, str]
    number: int
    quote: Quote
    source: Memory
    used: list[Memory]
    """Every memory that it takes words from."""
    is_supported: bool
    """Whether the texts support the model's wording."""
    has_invented_number: bool
    is_repeat: bool
    """Whether it has the wording of a known claim."""
    dates: FactDates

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
    for kind in KINDS:
        numbered = enumerate(answer[kind], 1)
        traced = (_candidate(kind, item, at, passages, known, slots) for at, item in numbered)
        candidates = [each for each in traced if each is not None]
        if kind == "claims":  # the successor of the old boss is the new one, not "Marcus has left"
            candidates.sort(key=lambda each: slots.reaches_other_slots(each.item))
        candidates.sort(key=lambda each: passages.index(each.quote.passage))
        kept += [x for x in candidates if x.is_supported or _can_be_quoted(x, candidates)]
    found: dict[str, SourcedFact] = {}
    for each in kept:
        for fact in _facts(each, slots, types):
            key = _identity(fact.fact.payload)
            if key in found and is_own_words(each.source) and not is_own_words(found[key].source):
                del found[key]
            found.setdefault(key, fact)
    accepted = sum(each.is_supported for each in kept)
    dropped = sum(map(len, answer.values())) - len(kept)
    facts = sorted(found.values(), key=lambda each: each.fact.operation != "create_entity")
    return facts, FactCounts(accepted=accepted, quoted=len(kept) - accepted, dropped=dropped)


def _identity(payload: Mapping[str, Any]) -> str:
    return canonical(payload["name"]) if "name" in payload else repr(payload)


def _candidate(
    kind: str,
    item: Mapping[str, str],
    number: int,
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
    time_words = _time_words(item, quote, passages)
    dates = checked_dates(item.get("date", ""), item.get("until", ""), time_words)
    undated, dating = _without_dates(statement, dates, time_words, meant)
    is_repeat = any(canonical(statement) == canonical(each.memory.content) for each in known)
    if is_repeat:
        origins = Origins(quote, passages, ())  # a copied claim must not vouch for itself
    stating = None if undated is None else origins.of_statement(undated, names)
    if is_repeat and stating is None:
        return None

    labelling = origins.of_labels(f"{item.get('aspect', '')} {item.get('key', '')}")
    used = [quote.passage.memory, *naming, *labelling]
    used += [] if stating is None else [*stating, *dating]
    confirmation = confirmation_of(quote, passages) if kind == "claims" else None
    new_ids = {each.memory.id for each in passages if each.is_new}
    source = confirmation or next((each for each in used if each.id in new_ids), None)
    if source is None:
        return None  # all of it is in the context, which has been read before
    if kind in ("entities", "links") and any(each.agent_id != source.agent_id for each in used):
        return None  # it could not be erased with the colleague's turn, having only one source
    numbers = wording.without_names(statement if undated is None else undated, names)
    return _Candidate(
        kind=kind,
        item=item,
        number=number,
        quote=quote,
        source=source,
        used=used,
        is_supported=stating is not None,
        has_invented_number=undated is not None and not origins.has_numbers_of(numbers),
        is_repeat=is_repeat,
        dates=dates,
    )


def _time_words(
    item: Mapping[str, str], quote: Quote, passages: Sequence[Passage]
) -> list[TimeWords]:
    """The words around the quote, and those that the model has pointed out."""
    passage = quote.passage
    around = passage.text if len(passage.text) <= MAX_WHOLE_CHARS else quote.sentence
    found = [TimeWords(around, passage.memory.created_at)]
    for each in (passage, *passages) if item.get("when") else ():
        if words := find_quote(item["when"], each.text):
            return [*found, TimeWords(words, each.memory.created_at, is_pointed_out=True)]
    return found


def _without_dates(
    statement: str, dates: FactDates, words: Sequence[TimeWords], meant: Sequence[KnownClaim]
) -> tuple[str | None, list[Memory]]:
    """`without_backed_dates`, and the claims that lend a date, as a cancelled plan does."""
    undated = without_backed_dates(statement, dates, words)
    if undated is not None or not meant:
        return undated, []
    lent = [TimeWords(each.memory.content, each.said_at) for each in meant]
    return without_backed_dates(statement, dates, [*words, *lent]), [x.memory for x in meant]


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


def _facts(candidate: _Candidate, slots: Slots, types: Sequence[str]) -> Iterator[SourcedFact]:
    item = candidate.item
    if candidate.kind == "entities":
        entity_type = item["type"].lower() if item["type"].lower() in types else UNKNOWN
        yield _fact(candidate, "create_entity", {"name": item["name"], "entity_type": entity_type})
    elif candidate.kind == "claims":
        yield from _claim(candidate, slots)
    elif candidate.kind == "links":
        link = {"source_entity": item["source"], "target_entity": item["target"]}
        if item["type"] in LINK_TYPES and item["type"] != "related_to":
            link["link_type"] = item["type"]
        else:
            link |= {"link_type": "related_to", "reason": candidate.quote.text}
        yield _fact(candidate, "create_link", link)
    else:
        yield _fact(candidate, "create_entity", {"name": item["entity"], "entity_type": UNKNOWN})
        said = {
            "entity": item["entity"],
            "predicate": item["predicate"],
            "content": candidate.statement,
            "asserted_at": iso_time(candidate.source.created_at),
        }
        yield _fact(candidate, "create_assertion", said)


def _fact(
    candidate: _Candidate,
    operation: str,
    payload: dict[str, Any],
    *,
    also_from: Sequence[Memory] = (),
    doubt: str = "",
) -> SourcedFact:
    source = candidate.source
    others = {each.id: each for each in (*candidate.used, *also_from) if each.id != source.id}
    risk = "low" if operation == "create_entity" else "medium"
    quote = candidate.quote.text
    fact = FoundFact(operation, payload, CONFIDENCE, NEEDS_REVIEW if doubt else risk, quote)
    return SourcedFact(fact, source, tuple(others.values()), doubt)


def _claim(candidate: _Candidate, slots: Slots) -> Iterator[SourcedFact]:
    """The new value, and an operation for each value of another slot that it ends or may end."""
    item = candidate.item
    value = candidate.statement
    dates = candidate.dates
    place = slots.place(
        NewClaim(
            item,
            candidate.number,
            value,
            candidate.quote.sentence,
            candidate.source,
            dates,
            candidate.may_replace,
        )
    )
    claim = {"entity": item["entity"], **place.fields, "value": value}
    claim["created_at"] = iso_time(_filed_under(candidate))
    period = {"holds_from": dates.start, "holds_until": dates.until}
    claim |= {name: date for name, date in period.items() if date is not None}
    yield _fact(candidate, place.operation, claim)

    def ending(old: Value, doubt: str = "") -> SourcedFact:
        payload = {"entity": old.entity, **old.slot, "old_value": old.text, "superseded_by": value}
        return _fact(
            candidate, "supersede_claim_value", payload, also_from=[old.origin], doubt=doubt
        )

    yield from map(ending, place.ended)
    for old in place.doubted:
        yield ending(old, f'the model says that "{value}" replaces "{old.text}"')


def _filed_under(candidate: _Candidate) -> datetime:
    """When a claim became true; but a plan, and a text such as "last week", keep their own day."""
    said_at = candidate.source.created_at
    value = candidate.statement
    when = candidate.item["when"]
    keeps_its_words = bool(when and not wording.numbers_in(when) and find_quote(when, value))
    if candidate.is_repeat or keeps_its_words or has_relative_time(value, said_at):
        return said_at
    return min(start_of(candidate.dates.start, said_at), said_at)
