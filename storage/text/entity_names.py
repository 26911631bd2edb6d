"""Normalisation and validation of the names of entities, aspects, groups and claims.

An entity has aspects (topics), which hold groups of claims (facts).
Pure functions. Errors name the field and never contain its value, except where a caller adds it.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping
from itertools import takewhile
from types import MappingProxyType
from typing import Final

from storage.content import normal_label
from storage.errors import InvalidInput
from storage.model import find_id

SEARCHED: Final = 2_048
"""Leading characters of a text that are searched for names."""
MAX_NAME: Final = 256
"""Maximum characters of a name or key."""
GENERAL: Final = "general"
"""The default group of a claim."""
ENTITY_TYPES: Final = (
    "person",
    "organization",
    "place",
    "project",
    "system",
    "tool",
    "concept",
    "skill",
    "task",
    "source",
    "artifact",
    "agent",
    "policy",
    "action",
    "workflow",
    "event",
    "observation",
    "object_type",
    "interface",
    "claim_slot",
    "claim_value",
    "unknown",
)
UNKNOWN: Final = "unknown"
CONCRETE: Final = frozenset(
    [
        "person",
        "organization",
        "place",
        "project",
        "system",
        "tool",
        "skill",
        "source",
        "artifact",
        "agent",
        "event",
        "action",
        "interface",
        "object_type",
    ]
)
"""Types whose names may be short."""
LINK_TYPES: Final = (
    "uses",
    "requires",
    "owned_by",
    "owns",
    "blocks",
    "informs",
    "maintains",
    "implements",
    "built",
    "depends_on",
    "related_to",
    "learned_from",
    "teaches",
    "knows",
    "assumes",
    "supports_claim",
    "authored_by",
    "links_to",
    "contains",
    "contains_note",
    "contradicts",
    "supersedes",
    "part_of",
    "produced_artifact",
    "precedes",
    "follows",
    "triggers",
    "may_execute",
    "requires_approval_from",
    "impacts",
    "produces",
    "consumes",
    "works_at",
    "works_on",
    "reports_to",
    "manages",
    "member_of",
    "founded",
    "studied_at",
    "lives_in",
    "located_in",
    "married_to",
)
SHORTEST: Final = 4
"""Minimum characters of a Latin-script name whose type is not in `CONCRETE`."""
MIN_STRICT_KEY: Final = 3
MAX_STRICT_KEY: Final = 120
"""Maximum characters of a key derived from a text."""
MAX_WORDS: Final = 4
"""Maximum words of a name matched in a text."""

_ROLES: Final = "assistant user system author narrator speaker human bot"
_GENERIC: Final = """
a an the and or but if then so we you i he she they it this that these those my your our their who
what when where why how here there yes no all any some none sender recipient summary intent context
notes todo task tasks message conversation session details
"""
_HEADINGS: Final = (
    "current work",
    "pending tasks",
    "primary request",
    "next steps",
    "key points",
    "open questions",
)
_FRAGMENTS: Final = """
because however once therefore although meanwhile moreover finally instead also still yet
"""
_REFUSED: Final[Mapping[str, str]] = MappingProxyType(
    dict.fromkeys((*_GENERIC.split(), *_HEADINGS), "generic_or_scaffolding_name")
    | dict.fromkeys(_ROLES.split(), "metadata_role")
    | dict.fromkeys(_FRAGMENTS.split(), "discourse_fragment")
)
"""Canonical names that are invalid for entities, with the reason."""
_ROLE_PREFIX: Final = re.compile(rf"(?:{'|'.join(_ROLES.split())}):")
_HEADING: Final = ("current ", "pending ", "primary ")
_OTHERS: Final = re.compile(r"[^a-z0-9]+")
_EDGES: Final = re.compile(r"^[^\w]+|(?<![^\w+#])[^\w+#]+$")
"""Punctuation around a word; `C++` and `C#` keep theirs."""
_POSSESSIVE: Final = re.compile("['\u2019][sS]$")
_QUOTES: Final = "\"'`\u2018\u2019\u201c\u201d\u00ab\u00bb"


def stored_name(value: str, field: str) -> str:
    """The stored form of a name: Unicode NFC, with whitespace collapsed.

    Raises InvalidInput, naming `field`, if the name is empty, exceeds 256 characters, cannot be
    stored in PostgreSQL, or looks like an id (lookups would treat it as one).
    """
    name = " ".join(normal_label(value, field).split())
    if not name:
        raise InvalidInput(f"{field} is required")
    if len(name) > MAX_NAME:
        raise InvalidInput(f"{field} is longer than {MAX_NAME} characters")
    if find_id(name) is not None:
        raise InvalidInput(f"{field} must not look like an id")
    return name


def canonical(name: str) -> str:
    """The form in which names are compared: Unicode NFC, lowercase, whitespace collapsed."""
    return " ".join(normal_label(name, "name").lower().split())


def key_form(value: str) -> str:
    """The canonical form with `_` for spaces, by which groups and claims are compared."""
    return canonical(value).replace(" ", "_")


def slot_key(value: str | None, field: str) -> str | None:
    """A group or claim key in its `key_form`; None for an empty one.

    Raises InvalidInput above 256 characters.
    """
    key = key_form(value or "")
    if len(key) > MAX_NAME:
        raise InvalidInput(f"{field} is longer than {MAX_NAME} characters")
    return key or None


def strict_key(text: str) -> str | None:
    """Derive a claim key of a-z, 0-9 and `_` from a text; None if under 3 characters."""
    key = _OTHERS.sub("_", text.lower()).strip("_")[:MAX_STRICT_KEY]
    return key if len(key) >= MIN_STRICT_KEY else None


def refusal_of_name(name: str, entity_type: str = UNKNOWN) -> str | None:
    """A stable reason code if the name is invalid for a new entity, else None."""
    key = canonical(name).strip(_QUOTES).strip()
    if key.isdigit():
        return "numeric_only"
    if key in _REFUSED:
        return _REFUSED[key]
    if _ROLE_PREFIX.match(key):
        return "role_prefixed_scaffolding"
    if key.startswith(_HEADING):
        return "section_heading"
    if entity_type not in CONCRETE and len(key) < SHORTEST and key.isascii():
        return "too_short"
    return None


def names_in(text: str, *, is_statement: bool = False) -> list[str]:
    """Candidate names: canonical n-grams of up to 4 words from a text's first 2,048 characters.

    `is_statement` marks a stored text, not a query: its lowercase words of up to 3 letters, such as
    `go` and `c`, are skipped.
    """
    part = text[:SEARCHED]
    if len(text) > SEARCHED:
        part = part.rpartition(" ")[0]
    given = [_EDGES.sub(_kept, word) for word in normal_label(part, "text").split()]
    given = [_POSSESSIVE.sub("", word) for word in given if word]
    words = [word.lower() for word in given]
    short = {word for word in given if is_statement and len(word) < SHORTEST and word.islower()}
    found = (
        " ".join(words[start : start + length])
        for length in range(1, MAX_WORDS + 1)
        for start in range(len(words) - length + 1)
    )
    return [name for name in dict.fromkeys(found) if name not in short]


def _kept(edge: re.Match[str]) -> str:
    """The part of an edge that belongs to the word: combining marks, or the dot of `.NET`."""
    if edge.start() > 0:
        return "".join(takewhile(lambda each: unicodedata.category(each)[0] == "M", edge[0]))
    has_dot = edge[0].endswith(".") and not edge[0].endswith("..")
    return "." if has_dot and edge.end() < len(edge.string) else ""
