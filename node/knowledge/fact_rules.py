"""Fixed rules that find names, claims and links in an English text, without a model.

A `[[name]]` is an entity. `Name uses Name.` is a link, and so are a few other verbs. A sentence
that says what a name is, must or should do is a claim. Pure functions.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from node.knowledge.entity_names import MAX_NAME, refusal_of_name, strict_key

MAX_OF_A_KIND: Final = 50
"""Maximum entities, maximum claims and maximum links per text."""
SENTENCE: Final = range(12, 241)
"""Sentence lengths, in characters, that the rules apply to."""
KEY_WORDS: Final = 6
"""Number of leading words of a sentence that form its claim key."""

_WIKILINK: Final = re.compile(r"\[\[([^\[\]|#\n]{1,256})(?:[|#][^\[\]\n]{0,256})?\]\]")
_END: Final = re.compile(r"(?<=[.!?])\s+|\n+")
_NAME: Final = r"([^\Wa-z\d_][\w+#-]*(?: [^\Wa-z\d_][\w+#-]*){0,3})"
_CLAIM: Final = re.compile(rf"{_NAME} (?:should|must|needs to|is|are) ")
_LINK: Final = re.compile(
    rf"{_NAME} (supports|requires|blocks|uses|contains|implements|maintains|informs) {_NAME}\.?$"
)


class FoundFact(msgspec.Struct, frozen=True):
    """A proposed change of the knowledge graph, and the quote that it was extracted from."""

    operation: str
    payload: Mapping[str, Any]
    confidence: float
    risk: str  # of applying the change
    quote: str


def find_facts(text: str) -> list[FoundFact]:
    """The distinct facts in a text: entities first, then claims, then links."""
    sentences = [each.strip() for each in _END.split(text)]
    chosen = [each for each in sentences if len(each) in SENTENCE]
    return [
        fact
        for kind in (_entities(text), _claims(chosen), _links(chosen))
        for fact, _ in zip(_unique(kind), range(MAX_OF_A_KIND), strict=False)
    ]


def _unique(found: Iterable[FoundFact]) -> Iterator[FoundFact]:
    known: set[str] = set()
    for fact in found:
        key = repr(fact.payload)
        if key not in known:
            known.add(key)
            yield fact


def _entities(text: str) -> Iterator[FoundFact]:
    for match in _WIKILINK.finditer(text):
        name = " ".join(match[1].split())
        if name and refusal_of_name(name, "concept") is None:
            payload = {"name": name, "entity_type": "concept"}
            yield FoundFact("create_entity", payload, 0.7, "low", match[0])


def _claims(sentences: Iterable[str]) -> Iterator[FoundFact]:
    for sentence in sentences:
        match = _CLAIM.match(sentence)
        key = strict_key(" ".join(sentence.split()[:KEY_WORDS]))
        if match and key and sentence.endswith(".") and _is_name(match[1]):
            # Where the claim is filed under its entity: aspect (topic), group and key.
            slot = {"aspect": "extracted", "group_key": "transcript", "claim_key": key}
            payload = {"entity": match[1], **slot, "value": sentence}
            yield FoundFact("add_claim_value", payload, 0.55, "medium", sentence)


def _links(sentences: Iterable[str]) -> Iterator[FoundFact]:
    for sentence in sentences:
        match = _LINK.match(sentence)
        if match and match[1] != match[3] and _is_name(match[1]) and _is_name(match[3]):
            link_type = "supports_claim" if match[2] == "supports" else match[2]
            ends = {"source_entity": match[1], "target_entity": match[3]}
            payload = {**ends, "link_type": link_type}
            yield FoundFact("create_link", payload, 0.58, "medium", sentence)


def _is_name(text: str) -> bool:
    return len(text) <= MAX_NAME and refusal_of_name(text) is None
