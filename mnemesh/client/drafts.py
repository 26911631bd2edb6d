"""Turns the plain values of a call into the memories, items and keys of an operation."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, TypeAlias, cast

import msgspec

from mnemesh.client.arguments import (
    Lifetime,
    as_json_text,
    as_tuple,
    id_texts,
    json_text,
    lifetime_ms,
    milliseconds,
    vector_bytes,
    wrong_type,
)
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.values import ItemDraft, ItemKey, MemoryDraft

Labels: TypeAlias = str | Iterable[str]
"""One string, or several."""
DraftLike: TypeAlias = str | Mapping[str, Any] | MemoryDraft
"""The text of a memory, a dict of the arguments of `remember`, or a draft."""
ItemLike: TypeAlias = Mapping[str, Any] | ItemDraft
"""The result of `item_draft`, or a dict of its arguments."""
KeyLike: TypeAlias = tuple[Labels, str] | Mapping[str, Any]
"""A pair of a namespace and a key, or a dict with `namespace` and `key`."""

_MEMORY_KEYS: Final = {*MemoryDraft.__struct_fields__, "ttl_s", "created_at"} - {
    "ttl_ms",
    "created_ms",
}


def as_memory_draft(given: DraftLike) -> MemoryDraft:
    """One memory of a batch. Raises InvalidArgument."""
    if isinstance(given, str):
        return MemoryDraft(given)
    if not isinstance(given, MemoryDraft):
        given = _draft_of_dict(given)
    has_tuples = type(given.tags) is tuple and type(given.replaces) is tuple
    if has_tuples and not given.replaces and given.vector is None and given.metadata is None:
        return given  # the usual draft, with nothing to convert
    return msgspec.structs.replace(
        given,
        tags=as_tuple(given.tags, "tags"),
        vector=vector_bytes(given.vector),
        metadata=as_json_text(given.metadata),
        replaces=_replaced_ids(given.replaces),
    )


def _replaced_ids(given: Any) -> tuple[str, ...]:
    """Texts are left to the node, where a wrong one fails only its own draft."""
    if isinstance(given, tuple | list) and all(isinstance(each, str) for each in given):
        return tuple(given)
    return id_texts(given, "replaces")


def _draft_of_dict(given: object) -> MemoryDraft:
    if not isinstance(given, Mapping):
        raise wrong_type("memory", "a string, a dict or a MemoryDraft", given)
    _check_keys(given, required=("content",), optional=_MEMORY_KEYS)
    fields = dict(given)
    ttl_ms = lifetime_ms(fields.pop("ttl_s", None))
    created_ms = milliseconds(fields.pop("created_at", None))
    return MemoryDraft(**fields, ttl_ms=ttl_ms, created_ms=created_ms)


def item_draft(
    namespace: Labels,
    key: str,
    value: Mapping[str, Any],
    *,
    index: Iterable[str] | None = None,
    ttl_s: Lifetime | None = None,
) -> ItemDraft:
    """An item for `put_items`; see `put_item`. Raises InvalidArgument."""
    text = json_text(value, "value", is_exact=True)
    if text is None:
        raise InvalidArgument("value: expected an object of JSON values")
    return ItemDraft(
        as_tuple(namespace, "namespace"),
        key,
        text,
        None if index is None else as_tuple(index, "index"),
        lifetime_ms(ttl_s),
    )


def as_item_draft(given: ItemLike) -> ItemDraft:
    """One item of a batch. Raises InvalidArgument."""
    if isinstance(given, Mapping):
        _check_keys(given, required=("namespace", "key", "value"), optional=("index", "ttl_s"))
        return item_draft(**given)
    if not isinstance(given, ItemDraft):
        raise InvalidArgument("expected a dict or `mnemesh.item_draft(...)`")
    value: Any = given.value
    if isinstance(value, str):
        return given
    converted = item_draft(given.namespace, given.key, value, index=given.index)
    return msgspec.structs.replace(converted, ttl_ms=given.ttl_ms)


def as_item_key(given: KeyLike) -> ItemKey:
    """The key of an item. Raises InvalidArgument."""
    if isinstance(given, Mapping):
        _check_keys(given, required=("namespace", "key"))
        given = given["namespace"], given["key"]
    pair = as_tuple(cast("Any", given), "key")
    if len(pair) != 2:
        raise InvalidArgument("expected a pair of a namespace and a key")
    namespace = as_tuple(pair[0], "namespace")
    key = pair[1]
    if not all(isinstance(label, str) for label in namespace):
        raise InvalidArgument("namespace: expected a string or a list of strings")
    if not isinstance(key, str):
        raise wrong_type("key", "a string", key)
    return ItemKey(namespace, key)


def _check_keys(
    given: Mapping[str, Any], *, required: Collection[str], optional: Collection[str] = ()
) -> None:
    for name in given:
        if name not in required and name not in optional:
            known = ", ".join(sorted({*required, *optional}))
            raise InvalidArgument(f"unknown field: {name} (the fields are {known})")
    for name in required:
        if name not in given:
            raise InvalidArgument(f"{name} is required")
