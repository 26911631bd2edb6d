"""Payloads of ontology operations (changes of the knowledge graph): typed structs and parser.

Text is trimmed, and blank text counts as missing. Errors name the field.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import (
    Annotated,
    Any,
    Final,
    Literal,
    TypeAlias,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec
from msgspec import Meta

from node.validation import not_allowed, one_of
from storage.content import check_text
from storage.errors import InvalidInput

Share: TypeAlias = Annotated[float, Meta(ge=0, le=1)]
"""A number from 0 to 1."""
Moment: TypeAlias = Annotated[datetime, Meta(tz=True)]
EARLIEST: Final = datetime(1970, 1, 1, tzinfo=UTC)
LATEST: Final = datetime(9000, 1, 1, tzinfo=UTC)
"""Bounds of all times."""
Names: TypeAlias = Annotated[list[str], Meta(min_length=1, max_length=100)]

SPELLINGS: Final[Mapping[str, tuple[str, ...]]] = {
    "selector": ("aspect", "entity"),  # aspect: a topic that groups an entity's claims
    "name": ("aspect", "interface", "entity"),  # interface: an entity that others implement
    "id": ("assertion", "link", "attribute", "entity"),
    "entity_id": ("entity",),
    "aspect_id": ("aspect",),
    "attribute_id": ("attribute",),  # attribute: a claim
    "claim_attribute_id": ("attribute",),
    "link_id": ("link",),
    "dependency_id": ("link",),
    "dependency_type": ("link_type",),
    "claim": ("claim_key",),
    "group": ("group_key",),  # a subtopic of an aspect
    "source_entity": ("entity",),
    "source_entity_id": ("source_entity",),
    "target": ("entity",),
    "target_entity": ("entity",),
    "source_entities": ("sources",),
    "target_entity_id": ("target_entity",),
    "action_type": ("name",),
    "interface": ("name",),
    "interface_name": ("interface", "name"),
    "type": ("entity_type", "link_type"),
}
"""Field aliases with their candidate fields. An alias maps to the first candidate that the payload
type has and that is not given under its own name."""

MOMENTS: Final = frozenset({"created_at", "asserted_at", "expires_at", "retention_until"})
"""The fields of type `Moment`; a date in them is in UTC if the caller has stated no zone."""
_DATE: Final = re.compile("[0-9]{4}-[0-9]{2}-[0-9]{2}")

# These are anchored, since the middle of a message may quote the value.
_FIELD: Final = re.compile(r"`\$\.(\w+)(?:\[\d+\])*`$")
_NAMED: Final = re.compile(r"^Object \w+ \w+ field `([^`]*)`")
_LENGTH: Final = re.compile(r"^Expected `\w+` of length <= (\d+)")


class Payload(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """The base of all payloads. A selector is an id, a name or an alias."""

    @property
    def statement(self) -> str | None:
        """The text of the claim that the operation makes; it becomes a memory."""
        return None


def parse_payload[P: "Payload"](kind: type[P], given: Mapping[str, Any]) -> P:
    """The typed payload. Raises InvalidInput that names the field."""
    fields = kind.__struct_fields__
    values: dict[str, Any] = {}
    others: dict[str, Any] = {}
    for name, value in given.items():
        cleaned = _clean(value, name)
        if cleaned is not None:
            (values if name in fields else others)[name] = cleaned
    for name, value in others.items():
        free = (each for each in SPELLINGS.get(name, ()) if each in fields and each not in values)
        values[next(free, name)] = value
    for name in MOMENTS.intersection(values):
        if isinstance(values[name], str) and _DATE.fullmatch(values[name]):
            values[name] += "T00:00:00Z"
    try:
        payload = msgspec.convert(values, kind, strict=False)
    except msgspec.ValidationError as error:
        raise InvalidInput(_error_text(kind, str(error), values)) from None
    for name in fields:
        moment = getattr(payload, name)
        if isinstance(moment, datetime) and not EARLIEST <= moment <= LATEST:
            raise InvalidInput(f"payload.{name} is not between 1970 and 9000")
    return payload


def _clean(value: Any, name: str) -> Any:
    if isinstance(value, str):
        return check_text(value, f"payload.{name[:64]}").strip() or None
    if isinstance(value, list):
        return [each for each in (_clean(one, name) for one in value) if each is not None]
    return value


def _error_text(kind: type[Payload], text: str, values: Mapping[str, Any]) -> str:
    """A msgspec error reworded to name the field and the expected input."""
    named = _NAMED.search(text)
    if named is not None:
        missing = text.startswith("Object missing")
        field = f"payload.{named[1][:64]}"
        return f"{field} is required" if missing else f"unknown field: {field}"
    place = _FIELD.search(text)
    if place is None:
        return "payload is invalid"
    field = f"payload.{place[1]}"
    length = _LENGTH.search(text)
    if length is not None and text.startswith("Expected `str`"):
        return f"{field} is longer than {length[1]} characters"
    if length is not None:
        return f"{field} has more than {length[1]} items"
    wanted = _wanted(get_type_hints(kind, include_extras=True)[place[1]])
    if wanted is None:
        return f"{field} is invalid: {text.partition(' - at ')[0].replace('`', '')}"
    return str(not_allowed(field, wanted, values[place[1]]))


def _wanted(hint: Any) -> str | None:
    """The expected input of an enum, number or time field."""
    if hint == Share:
        return "a number from 0 to 1"
    if hint == Moment:
        return "a time with its zone, such as 2026-08-01T12:00:00Z"
    if get_origin(hint) is Literal:
        return one_of(get_args(hint))
    return next(filter(None, map(_wanted, get_args(hint))), None)
