"""Turns the arguments of a call into the JSON of its operation.

The records and other values of the direct methods are converted. Anything else passes through
unchanged, and the node validates it.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from itertools import chain
from typing import Any, Final

import msgspec

from mnemesh.client.arguments import json_value, time_text, vector_bytes
from mnemesh.client.drafts import as_item_draft, as_item_key, as_memory_draft
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.readable import id_text
from mnemesh.client.recall_filters import FiltersLike, as_filters
from mnemesh.client.requests import checked_input
from mnemesh.client.values import Default, ItemDraft, MemoryDraft, RecallFilters
from mnemesh.local_days import LOCAL, in_callers_zone

_TIMES: Final = {
    "created_ms": "created_at",
    "since_ms": "since",
    "until_ms": "until",
    "as_of_ms": "as_of",
}


_SENT_AS_IS: Final = frozenset((str, int, bool, msgspec.Raw))
_CONVERTED: Final = frozenset((*_TIMES, "ttl_ms", "metadata", "value", "others"))
"""The fields of records that have another name or form in JSON."""


def input_json(operation: str, fields: Mapping[str, Any]) -> bytes:
    """The fields that are not None, as one object. Raises InvalidArgument."""
    if type(fields.get("filters")) is RecallFilters:
        fields = {**fields, "filters": _json_fields(fields["filters"])}
    given = {}
    for name, value in in_callers_zone(fields, LOCAL).items():
        if type(value) in _SENT_AS_IS:
            given[name] = value
        elif value is not None:
            given[name] = _field(operation, name, value)
    try:
        return checked_input(msgspec.json.encode(given))
    except UnicodeEncodeError as error:
        raise InvalidArgument("a text contains a character that cannot be stored") from error


def _field(operation: str, name: str, value: Any) -> Any:
    """An argument as a value that msgspec encodes faithfully."""
    convert = _BY_OPERATION.get((operation, name)) or _BY_NAME.get(name)
    try:
        converted = value if convert is None else convert(value)
        return converted if _is_plain(converted) else _strict_json(converted)
    except (InvalidArgument, TypeError, ValueError, RecursionError) as error:
        raise InvalidArgument(f"{name}: {error}") from error


def _is_plain(value: Any) -> bool:
    """Whether it is a number, or a sequence of texts or of dicts of texts, like most messages."""
    if type(value) is float:
        return math.isfinite(value)
    if type(value) not in (list, tuple):
        return type(value) in _SENT_AS_IS
    entries = value
    if all(type(each) is dict for each in value):
        entries = chain(*value, *map(dict.values, value))
    return set(map(type, entries)) <= {str}


def _strict_json(value: Any) -> msgspec.Raw:
    """msgspec is ten times faster, but it accepts too much: it turns NaN into null, for example."""
    text = json.dumps(
        value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=json_value
    )
    return msgspec.Raw(text.encode())


def filter_fields(given: FiltersLike | None) -> dict[str, Any]:
    """The `filters` argument of a direct method, as the fields of an input."""
    conditions = as_filters(given)
    return {} if conditions is None else _json_fields(conditions)


def _json_fields(record: RecallFilters | ItemDraft) -> dict[str, Any]:
    """The fields of a record that are not at their defaults, as the HTTP API has them."""
    defaults = {each.name: each.default for each in msgspec.structs.fields(record)}
    given = msgspec.structs.asdict(record)
    return _renamed({name: value for name, value in given.items() if value != defaults[name]})


def _renamed(fields: dict[str, Any]) -> dict[str, Any]:
    for name in _CONVERTED & fields.keys():
        value = fields.pop(name)
        if name in _TIMES:
            fields[_TIMES[name]] = time_text(value)
        elif name == "ttl_ms":
            fields["ttl_seconds"] = value / 1000
        elif name == "others":
            fields.update(value)
        else:
            fields[name] = _json_object(value) if isinstance(value, str) else value
    return fields


def _json_object(text: str) -> dict[str, Any] | str:
    """The object in a JSON text. Any other text stays, so that the node refuses just its draft."""
    try:
        return msgspec.json.decode(text, type=dict)
    except (ValueError, RecursionError):
        return text


def _memories(given: Any) -> Any:
    """The drafts of a batch are checked and encoded together, which is several times faster."""
    if isinstance(given, str | bytes | Mapping) or not isinstance(given, Iterable):
        return given
    entries = [*given]
    if {*map(type, entries)} == {MemoryDraft}:
        return msgspec.Raw(msgspec.json.encode(_draft_objects(entries)))
    return [_memory(each) for each in entries]


def _memory(given: Any) -> Any:
    if not isinstance(given, str | MemoryDraft):
        return given
    (fields,) = _draft_objects([given])
    return msgspec.to_builtins(fields)


def _draft_objects(given: Sequence[str | MemoryDraft]) -> list[dict[str, Any]]:
    """Raises ValueError for a field of the wrong type."""
    drafts = [*map(as_memory_draft, given)]
    objects: list[dict[str, Any]] = msgspec.to_builtins(
        drafts, builtin_types=(bytes,), enc_hook=_unset
    )
    try:
        msgspec.convert(objects, list[MemoryDraft])
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None
    return [*map(_renamed, objects)]


def _unset(value: object) -> None:
    if not isinstance(value, Default):
        raise TypeError(f"a value of type {type(value).__name__} cannot be sent")


def _vector(given: Any) -> msgspec.Raw:
    """The base64 text of its bytes, which both sides handle much faster than numbers."""
    return msgspec.Raw(msgspec.json.encode(vector_bytes(given)))


def _item(given: Any) -> Any:
    return _json_fields(as_item_draft(given)) if isinstance(given, ItemDraft) else given


def _item_key(given: Any) -> Any:
    return msgspec.structs.asdict(as_item_key(given)) if isinstance(given, tuple) else given


def _id(given: Any) -> Any:
    return id_text(given) if isinstance(given, bytes) else getattr(given, "id", given)


def _seconds(given: Any) -> Any:
    if not isinstance(given, timedelta):
        return given
    return given.total_seconds() if given.microseconds else int(given.total_seconds())


def _for_each(convert: Callable[[Any], Any]) -> Callable[[Any], Any]:
    def convert_list(given: Any) -> Any:
        is_list = isinstance(given, Iterable) and not isinstance(given, str | bytes | Mapping)
        return [convert(entry) for entry in given] if is_list else convert(given)

    return convert_list


_BY_NAME: Final[dict[str, Callable[[Any], Any]]] = {
    "id": _id,
    "memory_id": _id,
    "ids": _for_each(_id),
    "memories": _for_each(_id),
    "replaces": _for_each(_id),
    "items": _for_each(_item),
    "keys": _for_each(_item_key),
    "ttl_seconds": _seconds,
    "vector": _vector,
}
_BY_OPERATION: Final[dict[tuple[str, str], Callable[[Any], Any]]] = {
    ("remember_batch", "memories"): _memories,
    ("adopt_agent", "memories"): lambda lines: lines,  # of an export, which also have an `id`
}
