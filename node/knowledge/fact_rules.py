"""Fixed rules that find names, claims and links in an English text, without a model.

A `[[name]]` or a proper name is an entity. A relation (see `relations.py`) is a link, and for the
lasting facts of a life also a claim. Any other sentence that says what a name is, must or should do
is a claim. Pure functions.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Final

import msgspec

from node.knowledge.proper_names import MAX_SENTENCE, NAME, Sentence, read_sentence
from storage.text.entity_names import MAX_NAME, UNKNOWN, refusal_of_name, strict_key
from storage.text.sentences import split_sentences

if TYPE_CHECKING:
    from node.knowledge.relations import Relation, RelationParser
from storage.model import EPOCH, iso_time, to_ms
from storage.text.dates import find_periods

MAX_OF_A_KIND: Final = 50
"""Maximum entities, maximum claims and maximum links per text."""
MAX_SENTENCES: Final = 2_000
"""Sentences that are read of a text."""
SENTENCE: Final = range(12, 241)
"""Lengths, in characters, of sentences that can be a claim."""
KEY_WORDS: Final = 6
"""Number of leading words of a sentence that form its claim key."""

_WIKILINK: Final = re.compile(r"\[\[([^\[\]|#\n]{1,256})(?:[|#][^\[\]\n]{0,256})?\]\]")
_CLAIM: Final = re.compile(rf"(?:The )?({NAME}) (?:should|must|needs to|is|are) ")


class FoundFact(msgspec.Struct, frozen=True):
    """A proposed change of the knowledge graph, and the quote that it was extracted from."""

    operation: str
    payload: Mapping[str, Any]
    confidence: float
    risk: str  # of applying the change
    quote: str


def find_facts(
    text: str, speaker: str | None = None, said_at: datetime | None = None
) -> list[FoundFact]:
    """The distinct facts in a text: entities first, then claims, then links.

    `speaker` is the name that "I" stands for. With `said_at`, a claim gets its sentence's date.
    """
    from node.knowledge.relations import RelationParser  # its patterns are slow to compile

    parts = [each for each in split_sentences(text) if len(each) <= MAX_SENTENCE]
    sentences = [*map(read_sentence, parts[:MAX_SENTENCES])]
    parser = RelationParser(speaker)
    relations = [each for sentence in sentences for each in parser.read(sentence)]
    stated = {each.sentence for each in relations if each.kind.claim}
    claims = [
        *(_relation_claim(each, said_at) for each in relations if each.kind.claim),
        *_sentence_claims((each for each in sentences if each.text not in stated), parser),
    ]
    links = [_link(each) for each in relations if each.kind.link_type]
    entities = [*_wikilinks(text), *_names(sentences, relations, parser, [*claims, *links])]
    return [
        fact
        for kind in (entities, claims, links)
        for fact, _ in zip(_unique(kind), range(MAX_OF_A_KIND), strict=False)
    ]


def start_in(quote: str, said_at: datetime) -> datetime | None:
    """The start of the one past date or period that a quote names."""
    found = find_periods(quote, said_at)
    if len(found) != 1 or not 0 <= found[0].period.start_ms <= to_ms(said_at):
        return None
    return EPOCH + timedelta(milliseconds=found[0].period.start_ms)


def _unique(found: Iterable[FoundFact]) -> Iterator[FoundFact]:
    known: set[str] = set()
    for fact in found:
        key = repr(fact.payload.get("name") or fact.payload)
        if key not in known:
            known.add(key)
            yield fact


def _wikilinks(text: str) -> Iterator[FoundFact]:
    for match in _WIKILINK.finditer(text):
        name = " ".join(match[1].split())
        if name and refusal_of_name(name, "concept") is None:
            payload = {"name": name, "entity_type": "concept"}
            yield FoundFact("create_entity", payload, 0.7, "low", match[0])


def _names(
    sentences: Sequence[Sentence],
    relations: Sequence[Relation],
    parser: RelationParser,
    others: Sequence[FoundFact],
) -> Iterator[FoundFact]:
    """Names with a known type, and those that no claim or link creates anyway."""
    for each in relations:
        for name in (each.subject, each.object):
            if name in parser.types:
                payload = {"name": name, "entity_type": parser.types[name]}
                yield FoundFact("create_entity", payload, 0.7, "low", each.sentence)
    fields = ("entity", "source_entity", "target_entity")
    created = {fact.payload.get(field) for fact in others for field in fields}
    for sentence in sentences:
        if "[[" in sentence.text or not re.search(r"\b[a-z]{2}", sentence.masked):
            continue  # marked up by its author, or a heading
        for mark in re.finditer(NAME, sentence.masked):
            name = parser.full_name(sentence.name(mark[0]))
            is_first_word = " " not in name and not re.search(
                rf"(?:\w|{NAME}),? $", sentence.masked[: mark.start()]
            )
            is_name = name.isupper() or (not is_first_word and refusal_of_name(name) is None)
            if is_name and name not in created:
                payload = {"name": name, "entity_type": UNKNOWN}
                yield FoundFact("create_entity", payload, 0.5, "low", sentence.text)


def _relation_claim(found: Relation, said_at: datetime | None) -> FoundFact:
    assert found.kind.claim is not None
    aspect, key, verb = found.kind.claim
    payload = {
        "entity": found.subject,
        "aspect": aspect,
        "claim_key": key or _key(found.object) or aspect,
        "value": " ".join(filter(None, (found.subject, verb, found.object))),
    }
    if said_at is not None and (start := start_in(found.sentence, said_at)):
        payload["created_at"] = iso_time(start)
    return FoundFact("add_claim_value", payload, 0.6, "medium", found.sentence)


def _sentence_claims(sentences: Iterable[Sentence], parser: RelationParser) -> Iterator[FoundFact]:
    for sentence in sentences:
        text = sentence.text
        match = _CLAIM.match(sentence.masked)
        if match is None or len(text) not in SENTENCE or not text.endswith("."):
            continue
        name = parser.full_name(sentence.name(match[1]))
        key = _key(text)
        if key and len(name) <= MAX_NAME and refusal_of_name(name) is None:
            # Where the claim is filed under its entity: aspect (topic), group and key.
            slot = {"aspect": "extracted", "group_key": "transcript", "claim_key": key}
            payload = {"entity": name, **slot, "value": text}
            yield FoundFact("add_claim_value", payload, 0.55, "medium", text)


def _key(text: str) -> str | None:
    return strict_key(" ".join(text.split()[:KEY_WORDS]))


def _link(found: Relation) -> FoundFact:
    source = found.subject
    target = found.object
    if found.kind.is_reversed:
        source, target = target, source
    payload = {"source_entity": source, "target_entity": target, "link_type": found.kind.link_type}
    if found.kind.link_type == "related_to":
        payload["reason"] = found.sentence
    return FoundFact("create_link", payload, 0.58, "medium", found.sentence)
