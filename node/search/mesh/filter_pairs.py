"""Encodes the filters of a recall that is sent to other nodes as name and value pairs.

A pair has the name of a field of `Filters` and its value as JSON. A set has a pair for each value.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import fields, replace
from typing import Any, Final, TypeAlias

import msgspec

from storage.content import check_text
from storage.errors import InvalidInput
from storage.filters import Filters
from storage.metadata import conditions_object, parse_conditions
from storage.users import GENERAL, UserView, check_user_id

Pair: TypeAlias = tuple[str, str]

_NOT_SENT: Final = ("projects", "visibility", "repository", "unassigned")
"""A member answers with the shared memories of one project."""
WITH_SUPERSEDED: Final[Pair] = ("superseded", "true")
_SENT: Final = {each.name: each.default for each in fields(Filters) if each.name not in _NOT_SENT}
"""The value by which each filter matches everything."""


def write_filters(filters: Filters) -> tuple[Pair, ...]:
    """The filters as pairs, so that the queried member applies them too."""
    return tuple(_pairs(filters))


def _pairs(filters: Filters) -> Iterator[Pair]:
    for name, default in _SENT.items():
        value = getattr(filters, name)
        if value == default:
            continue
        if name == "metadata":
            yield name, conditions_object(value)
            continue
        values = sorted(value) if isinstance(value, frozenset) else [value]
        yield from ((name, msgspec.json.encode(each).decode()) for each in values)


def write_user(users: UserView) -> Pair | None:
    """The pair that asks for a user's memories, with or without the general ones."""
    if users.user_id is None:
        return None
    return "user" if users.general else "only_user", users.user_id


def read_user(pairs: Iterable[Pair]) -> tuple[UserView, list[Pair]]:
    """Whose memories a peer's query is for, and its other pairs. Raises InvalidInput."""
    users = GENERAL
    others = []
    for name, text in pairs:
        if name in ("user", "only_user") and users is GENERAL:
            users = UserView(check_user_id(text), general=name == "user")
        else:
            others.append((name, text))
    return users, others


def read_filters(pairs: Iterable[Pair]) -> Filters:
    """Decode the filters of a peer's query. Raises InvalidInput, also for an unknown name."""
    given: dict[str, Any] = {}
    try:
        for name, text in pairs:
            if name not in _SENT:
                raise InvalidInput("a filter is unknown")
            value = parse_conditions(text) if name == "metadata" else _value(name, text)
            if isinstance(_SENT[name], frozenset):
                given.setdefault(name, []).append(value)
            elif given.setdefault(name, value) != value:
                raise InvalidInput("a filter is given twice")
        filters = msgspec.convert(given, Filters)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidInput("a filter has no valid value") from error
    _check(filters)
    return replace(filters, metadata=filters.metadata or None)


def _value(name: str, text: str) -> Any:
    value = msgspec.json.decode(text)
    return check_text(value, name) if isinstance(value, str) else value


def _check(filters: Filters) -> None:
    """Refuse what has the right type, but is no value of its filter."""
    if any(len(each) != 16 for each in filters.agents | filters.not_agents):
        raise InvalidInput("an agent's id has 16 bytes")
    times = filters.since, filters.until, filters.as_of
    if any(each is not None and each.tzinfo is None for each in times):
        raise InvalidInput("a time needs its zone")
    if not 0 <= (filters.importance_min or 0) <= 1:
        raise InvalidInput("importance_min is invalid")
