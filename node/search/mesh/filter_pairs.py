"""Encodes the filters of a recall that is sent to other nodes as name and value pairs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from typing import Final, TypeAlias

from storage.content import normal_label
from storage.errors import InvalidInput
from storage.filters import Filters
from storage.metadata import conditions_object, parse_conditions
from storage.model import EPOCH, MemoryKind, parse_id
from storage.users import GENERAL, UserView, check_user_id

Pair: TypeAlias = tuple[str, str]

TEXTS: Final = ("scope_label", "source_type", "source_id", "sequence")
"""`scope_label` is a user's free-text label; `sequence` names a memory's conversation or file."""
MICROSECOND: Final = timedelta(microseconds=1)


def write_filters(filters: Filters) -> tuple[Pair, ...]:
    """The filters as pairs, so that the queried member applies them too.

    All hits are of one project and visible to its members, so those two conditions are left out.
    Superseded memories are not shared, so `as_of` becomes `until`, which every release knows.
    """
    return tuple(_pairs(filters.ending_at_as_of()))


def _pairs(filters: Filters) -> Iterator[Pair]:
    yield from (("agent", each.hex()) for each in sorted(filters.agents))
    # `kind`: an original memory, a summary etc.; `type`: a label such as fact; `who`: the speaker.
    yield from (("kind", each.value) for each in sorted(filters.kinds))
    for name, texts in (("type", filters.types), ("tag", filters.tags), ("who", filters.who)):
        yield from ((name, text) for text in sorted(texts))
    for name in ("since", "until"):
        moment: datetime | None = getattr(filters, name)
        if moment is not None:
            yield name, str((moment - EPOCH) // MICROSECOND)
    if filters.importance_min is not None:
        yield "importance_min", repr(filters.importance_min)
    if filters.pinned is not None:
        yield "pinned", str(int(filters.pinned))
    for name in TEXTS:
        if (text := getattr(filters, name)) is not None:
            yield name, text
    if filters.metadata is not None:
        yield "metadata", conditions_object(filters.metadata)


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
    given: defaultdict[str, list[str]] = defaultdict(list)
    for name, text in pairs:
        given[name].append(text)
    several = {name: given.pop(name, []) for name in ("agent", "kind", "type", "tag", "who")}
    if any(len(texts) > 1 for texts in given.values()):
        raise InvalidInput("a filter is given twice")
    one = {name: texts[0] for name, texts in given.items()}
    try:
        filters = Filters(
            agents=frozenset(parse_id(text, "agent") for text in several["agent"]),
            kinds=frozenset(map(MemoryKind, several["kind"])),
            types=frozenset(normal_label(text, "type") for text in several["type"]),
            tags=frozenset(normal_label(text, "tag") for text in several["tag"]),
            who=frozenset(normal_label(text, "who") for text in several["who"]),
            since=_time(one.pop("since", None)),
            until=_time(one.pop("until", None)),
            importance_min=_number(one.pop("importance_min", None)),
            pinned=_flag(one.pop("pinned", None)),
            metadata=parse_conditions(one.pop("metadata", "{}")) or None,
            scope_label=_label(one, "scope_label"),
            source_type=_label(one, "source_type"),
            source_id=_label(one, "source_id"),
            sequence=_label(one, "sequence"),
        )
    except (ValueError, OverflowError) as error:
        raise InvalidInput("a filter has no valid value") from error
    if one:
        raise InvalidInput(f"unknown filters: {len(one)}")
    return filters


def _label(given: dict[str, str], name: str) -> str | None:
    return normal_label(given.pop(name), name) if name in given else None


def _time(text: str | None) -> datetime | None:
    return None if text is None else EPOCH + int(text) * MICROSECOND


def _number(text: str | None) -> float | None:
    if text is None:
        return None
    if not 0 <= (number := float(text)) <= 1:
        raise InvalidInput("importance_min is invalid")
    return number


def _flag(text: str | None) -> bool | None:
    return None if text is None else bool(int(text))
