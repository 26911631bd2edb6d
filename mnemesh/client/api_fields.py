"""Lets `client.api` take the values of the direct methods, in the form of the HTTP API.

Anything else passes through unchanged, and the node validates it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from typing import Any, Final

import msgspec
import numpy as np

from mnemesh.client.arguments import time_text
from mnemesh.client.drafts import as_item_draft, as_item_key, as_memory_draft
from mnemesh.client.wire.readable import id_text
from mnemesh.client.wire.values import Default, ItemDraft, MemoryDraft, RecallFilters

_TIMES: Final = {
    "created_ms": "created_at",
    "since_ms": "since",
    "until_ms": "until",
    "as_of_ms": "as_of",
}


def api_field(operation: str, name: str, value: Any) -> Any:
    """An argument of an operation. Raises InvalidArgument, TypeError and ValueError."""
    convert = _BY_OPERATION.get((operation, name)) or _BY_NAME.get(name)
    return value if convert is None else convert(value)


def _http_form(given: RecallFilters | MemoryDraft | ItemDraft) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    for name, value in msgspec.structs.asdict(given).items():
        is_empty = value == () and name != "index"  # an empty index differs from the default
        if value is None or is_empty or isinstance(value, Default):
            continue
        if name in _TIMES:
            fields[_TIMES[name]] = time_text(value)
        elif name == "ttl_ms":
            fields["ttl_seconds"] = value / 1000
        elif name == "vector":
            fields[name] = np.frombuffer(value, "<f4")
        elif name in ("metadata", "value") and isinstance(value, str):
            fields[name] = json.loads(value)
        else:
            fields[name] = value
    return fields


def _filters(given: Any) -> Any:
    return _http_form(given) if isinstance(given, RecallFilters) else given


def _memory(given: Any) -> Any:
    return _http_form(as_memory_draft(given)) if isinstance(given, str | MemoryDraft) else given


def _item(given: Any) -> Any:
    return _http_form(as_item_draft(given)) if isinstance(given, ItemDraft) else given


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
    "filters": _filters,
    "id": _id,
    "memory_id": _id,
    "ids": _for_each(_id),
    "memories": _for_each(_id),
    "replaces": _for_each(_id),
    "items": _for_each(_item),
    "keys": _for_each(_item_key),
    "ttl_seconds": _seconds,
}
_BY_OPERATION: Final[dict[tuple[str, str], Callable[[Any], Any]]] = {
    ("remember_batch", "memories"): _for_each(_memory),
    ("adopt_agent", "memories"): lambda lines: lines,  # of an export, which also have an `id`
}
