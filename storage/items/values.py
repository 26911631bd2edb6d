"""Items: JSON objects that a program stores under a key, in a namespace.

An item is a memory with these fields: `source_type` is ITEM, `source_id` the key,
`scope_label` the segments (labels) of the namespace, joined by dots, and the content
the value as JSON text. The texts in the value, or in the fields that `metadata` names, are indexed
and embedded. Pure functions.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Final

from storage.content import MAX_BYTES, NormalContent, check_text, normalize
from storage.errors import ContentTooLarge, InvalidInput
from storage.items.paths import FIELD_PATH, select
from storage.items.sharing import DELETED, STAMP, is_shared_item
from storage.metadata import metadata_object, metadata_text
from storage.model import ITEM as ITEM
from storage.model import UNINDEXED, Hlc, Resident, version_text

MAX_LABELS: Final = 32
MAX_NAMESPACE: Final = 256
"""Characters of a namespace with its dots, and of a key."""
MAX_FIELDS: Final = 32
MAX_SEARCHED: Final = 1 << 16
"""Maximum characters of a value that are indexed and embedded."""
MAX_LEVELS: Final = 100
"""Deepest nesting of a value.

Parsers have their own limits, Python's depending on the call stack; within this one, a stored value
can be read anywhere.
"""
SPARE_VISITS: Final = 1_000
"""The paths of an item may visit this many parts of its value, and one more per character.

One path needs at most half of that; without a limit, 32 paths cost 32 passes over the value.
"""
_CONTAINERS: Final = (dict, list, tuple)


def namespace_text(labels: Sequence[str], field: str = "namespace") -> str:
    """A namespace as it is stored. Raises InvalidInput naming `field`."""
    for label in labels:
        if not label or "." in check_text(label, field):
            raise InvalidInput(f"{field} has a label that is empty or contains a dot")
    text = ".".join(labels)
    if len(labels) > MAX_LABELS or len(text) > MAX_NAMESPACE:
        raise InvalidInput(
            f"{field} has more than {MAX_LABELS} labels or {MAX_NAMESPACE} characters"
        )
    return text


def namespace_labels(text: str) -> tuple[str, ...]:
    """The reverse of `namespace_text`."""
    return tuple(text.split("."))


def value_text(value: object) -> str:
    """Serialise a value as JSON that parses back to an equal value.

    Raises InvalidInput for what is not a JSON object, for numbers and characters that PostgreSQL
    cannot store, and for more than 100 levels.
    """
    if not isinstance(value, Mapping):
        raise InvalidInput("value must be an object")
    try:
        text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        text.encode()
    except RecursionError:
        raise _too_deep() from None
    except (TypeError, ValueError):
        raise InvalidInput("value contains something that is not JSON-serialisable") from None
    if text.count("{") + text.count("[") > MAX_LEVELS and _is_too_deep(value):
        raise _too_deep()
    return text


def _is_too_deep(value: Any) -> bool:
    parts = [value]
    for _ in range(MAX_LEVELS):
        inner = (each.values() if isinstance(each, dict) else each for each in parts)
        parts = [each for part in inner for each in part if isinstance(each, _CONTAINERS)]
    return bool(parts)


def _too_deep() -> InvalidInput:
    return InvalidInput(f"value is nested more than {MAX_LEVELS} levels deep")


def parse_value(text: str) -> str:
    """As `value_text`, for a value that is text already."""
    return value_text(_parse(text))


def _parse(text: str) -> Any:
    try:
        return json.loads(text)
    except RecursionError:
        raise _too_deep() from None
    except ValueError:
        raise InvalidInput("value is not valid JSON") from None


def item_options(fields: Iterable[str] | None, ttl_s: float | None) -> str | None:
    """The metadata of an item: the paths of its searched fields, and its lifetime in seconds.

    With empty `fields` nothing is searched; with None all texts are. Raises InvalidInput.
    """
    options: dict[str, Any] = {}
    if fields is not None:
        options["index"] = _paths([*fields])
    if ttl_s is not None:
        options["ttl_s"] = ttl_s
    return metadata_text(options) or None


def shared_options(fields: Iterable[str] | None, stamp: Hlc) -> str:
    """The metadata of a shared item. It has no lifetime, so that no read restarts one."""
    options: dict[str, Any] = {STAMP: version_text(stamp)}
    if fields is not None:
        options["index"] = _paths([*fields])
    return metadata_text(options)


def deletion_options(stamp: Hlc) -> str:
    """The metadata of the item that marks a shared key as deleted."""
    return metadata_text({STAMP: version_text(stamp), DELETED: True})


def _paths(given: Any) -> list[str] | None:
    """Validate the paths in an item's metadata, which may come from an import or a peer."""
    if given is None:
        return None
    if not isinstance(given, list):
        raise InvalidInput("index must be a list")
    if len(given) > MAX_FIELDS:
        raise InvalidInput(f"index has more than {MAX_FIELDS} fields")
    if not all(isinstance(path, str) and re.fullmatch(FIELD_PATH, path) for path in given):
        raise InvalidInput("index fields must be paths such as `a.b[0].c`")
    return given


def item_content(value: str, options: str | None, max_bytes: int = MAX_BYTES) -> NormalContent:
    """An item's JSON text, searchable text and hash, from the content and metadata of its memory.

    The result's `storage` has the first 64 Ki characters of the searchable text, and is empty
    without any, or UNINDEXED for a shared item. Raises InvalidInput and ContentTooLarge.
    """
    too_large = f"value exceeds {max_bytes} bytes"
    if len(value) > max_bytes:
        raise ContentTooLarge(too_large)
    parsed = _parse(value)
    text = value_text(parsed)
    if len(text.encode()) > max_bytes:
        raise ContentTooLarge(too_large)
    form = _searched_form(parsed, options, _Visits(len(text) + SPARE_VISITS))
    stored = UNINDEXED if not form and is_shared_item(ITEM, options) else form
    return NormalContent(text, stored, form, sha256(text.encode()).hexdigest())


def searched_text(resident: Resident) -> str:
    """The text that is indexed for the full-text search of a memory kept in RAM (a resident)."""
    details = resident.details
    if details is None or details.source_type != ITEM:
        return resident.content
    return _searched_form(json.loads(resident.content), details.metadata, _Visits(math.inf))


@dataclass(slots=True)
class _Visits:
    """Counts the parts of a value that are looked at."""

    limit: float
    count: int = 0

    def spend(self, parts: int) -> None:
        self.count += parts
        if self.count > self.limit:
            raise InvalidInput(f"index visits more than {self.limit} parts of the value")


def _searched_form(value: Any, options: str | None, visits: _Visits) -> str:
    paths = _paths(metadata_object(options).get("index"))
    searched = _searched_text(value, paths, visits).replace("\x00", " ")[:MAX_SEARCHED]
    return normalize(searched).storage if searched.strip() else ""


def _searched_text(value: Any, paths: Sequence[str] | None, visits: _Visits) -> str:
    """The texts of the fields, with the field names if there are several."""
    chosen = (select(value, path, visits.spend) for path in (["$"] if paths is None else paths))
    leaves: list[tuple[str, str]] = []
    size = 0
    for leaf in (leaf for parts in chosen for leaf in _leaves(parts, visits)):
        leaves.append(leaf)
        size += len(leaf[1])
        if size > MAX_SEARCHED:
            break
    if len(leaves) == 1 or paths is not None:
        return "\n".join(text for _, text in leaves)
    lines: list[str] = []
    size = 0
    for name, text in leaves:  # a long name is repeated for each element of its list
        lines.append(f"{name}: {text}")
        size += len(lines[-1])
        if size > MAX_SEARCHED:
            break
    return "\n".join(lines)


def _leaves(value: Any, visits: _Visits, name: str = "") -> Iterator[tuple[str, str]]:
    """The texts and numbers in a value, each with the name of its field."""
    if isinstance(value, dict):
        visits.spend(len(value))
        for key, part in value.items():
            yield from _leaves(part, visits, key)
    elif isinstance(value, list):
        visits.spend(len(value))
        for part in value:
            yield from _leaves(part, visits, name)
    elif isinstance(value, str):
        if value.strip():
            yield name, value
    elif value is not None:
        yield name, json.dumps(value)
