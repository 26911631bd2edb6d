"""`filters`: conditions for the hits of a recall (a search of memories)."""

from __future__ import annotations

from collections.abc import Mapping, Sized
from typing import Any, Final, TypeAlias

import msgspec

from mnemesh import types
from mnemesh.client.arguments import (
    Moment,
    as_tuple,
    check_number,
    has_zone,
    json_text,
    milliseconds,
    moment_text,
    read_moment,
    wrong_type,
)
from mnemesh.client.exceptions import InvalidArgument
from mnemesh.client.values import RecallFilters

FiltersLike: TypeAlias = RecallFilters | Mapping[str, Any]
"""The result of `filters`, or a dict of its arguments."""
_LISTS: Final = ("agent", "project", "kind", "type", "tags", "who")


def filters(
    *,
    since: Moment | None = None,
    until: Moment | None = None,
    as_of: Moment | None = None,  # what was true then; a date includes the whole day
    importance_min: float | None = None,
    pinned: bool | None = None,  # a flag that exempts a memory from automatic replacement
    visibility: str | None = None,
    scope: str | None = None,  # a free-form label of memories
    source_type: str | None = None,
    source_id: str | None = None,
    sequence: str | None = None,  # the conversation or file that they are part of
    metadata: Mapping[str, Any] | None = None,
    **lists: Any,
) -> RecallFilters:
    """Conditions for the hits of a recall; all must hold. See RecallFilters for their meaning.

    `agent`, `project`, `kind`, `type`, `tags` and `who` take a text or several, and so do
    `any_tags`, `not_tags`, `not_type`, `not_who` and `not_agent`. `metadata` takes an
    object such as `{"status": "open", "year": {"$gte": 2024}}`. A date, or a time without a zone,
    is local, or in the zone of the call's `now`. Raises InvalidArgument for an unknown filter.
    """
    # kind: `cell`, a memory as stored; `l1`, a summary of similar memories; `l2`, a summary of
    # similar `l1`; `beacon`, an `l2` that was unchanged for a day
    # type: a label such as "fact"; who: the speaker
    for name in lists:
        if name not in types.HitFilters.__annotations__:
            raise InvalidArgument(f"unknown filter: {name}")
    if importance_min is not None:
        check_number(importance_min, "importance_min")
    given = {name: value for name, value in lists.items() if value is not None}
    named: dict[str, Any] = {}
    for name in _LISTS:
        if name in given and not isinstance(given[name], Mapping):  # the node reads operators
            named[name] = as_tuple(given.pop(name), name)
    for name, moment in (("since", since), ("until", until), ("as_of", as_of)):
        if moment is None:
            continue
        if has_zone(read_moment(moment, name)):
            named[f"{name}_ms"] = milliseconds(moment, name)
        else:
            given[name] = moment_text(moment, name)
    return RecallFilters(
        **named,
        importance_min=importance_min,
        pinned=pinned,
        visibility=visibility,
        scope=scope,
        source_type=source_type,
        source_id=source_id,
        sequence=sequence,
        metadata=json_text(metadata),
        others=tuple(given.items()),
    )


def as_filters(given: FiltersLike | None) -> RecallFilters | None:
    """The `filters` argument of a call. Raises InvalidArgument."""
    if given is None or (isinstance(given, Sized) and len(given) == 0):
        return None
    if isinstance(given, RecallFilters):
        metadata: object = given.metadata
        if isinstance(metadata, Mapping):
            return msgspec.structs.replace(given, metadata=json_text(metadata))
        return given
    if not isinstance(given, Mapping):
        raise wrong_type("filters", "a dict or `mnemesh.filters(...)`", given)
    conditions = {str(name): value for name, value in given.items()}
    try:
        return filters(**conditions)
    except InvalidArgument as error:
        raise InvalidArgument(f"filters: {error}") from None
