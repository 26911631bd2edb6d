"""Writes a person's copy of their data as one HTML page in plain language, piece by piece.

The page has no script and loads nothing. Its wording is in `templates/copy_*.html`.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple, TypeAlias

from node.privacy import asks
from node.privacy.pages import counted, render
from storage.rows.privacy.personal_texts import Entry, Section, Text

PAGE_NAME: Final = "your-data.html"
LINES_NAME: Final = "your-data.jsonl"
HEADINGS: Final[Mapping[Section, tuple[str, str]]] = {
    "conversations": ("Conversations", "Each conversation is shown in the order it took place."),
    "notes": ("Notes", "An assistant or a program has stored these."),
    "facts": (
        "Facts and summaries",
        "A program has derived these from the texts above, so they can be wrong.",
    ),
    "queries": ("Searches", "Assistants have searched their memory for these words."),
}
STATES: Final = {
    "restricted": "Restricted: it is kept, but not used.",
    "deleted": "Deleted: it is no longer used, but still stored for a time.",
    "expired": "Expired: it is no longer used, and is about to be deleted.",
    "archived": "Archived: it is kept, but not used.",
    "superseded": "No longer current: something newer has replaced it.",
}
PERIODS: Final = {
    "memories": "Conversations, notes and facts",
    "deleted memories": "Deleted texts",
    "memory history": "Earlier versions of edited texts",
    "recall log": "Searches",
    "backups": "Backups",
}
"""The categories of the node's retention periods that can have a person's texts."""
UNITS: Final = {"s": "second", "m": "minute", "h": "hour", "d": "day", "w": "week", "y": "year"}
_Period: TypeAlias = tuple[str, str]
"""A kind of data, and how long it is kept."""


class Place(NamedTuple):
    """A node that was read."""

    name: str
    descriptions: Sequence[asks.Description]


class _Server(NamedTuple):
    """What the page says about a node that has some of the texts."""

    name: str
    texts: int
    oldest: datetime
    newest: datetime
    is_held: bool  # a legal hold keeps some of the texts
    readers: list[tuple[str, int]]  # each agent, and how many of the texts it can read
    ai_services: list[str]


def beginning(
    user_id: str | None, now: datetime, sections: Container[Section], missing: Sequence[str]
) -> str:
    """The title and the contents. Without a `user_id`, the texts are the matches of a search.

    `missing` has the names of the nodes that could not be read. The contents have no counts, since
    a node can fail after they are written.
    """
    contents = [(each, heading) for each, (heading, _) in HEADINGS.items() if each in sections]
    return render(
        "copy_beginning.html",
        user_id=user_id,
        now=now,
        lines_name=LINES_NAME,
        contents=contents,
        missing=missing,
    )


class TextWriter:
    """Writes the texts in their order, with a heading wherever a section or conversation begins."""

    def __init__(self, user_id: str | None) -> None:
        self._user_id = user_id
        self._section: Section | None = None
        self._conversation: bytes | None = None

    def write(self, texts: Iterable[tuple[Entry, Text, str]]) -> str:
        """The HTML of the next texts, which come with the names of their agents."""
        return render(
            "copy_texts.html",
            texts=self._with_beginnings(texts),
            user_id=self._user_id,
            headings=HEADINGS,
            states=STATES,
            fields=_fields,
        )

    def _with_beginnings(
        self, texts: Iterable[tuple[Entry, Text, str]]
    ) -> Iterator[tuple[Entry, Text, str, bool, bool]]:
        """Add to each text whether it begins a section, and whether it begins a conversation."""
        for entry, text, agent in texts:
            begins_section = entry.section != self._section
            self._section = entry.section
            is_turn = entry.section == "conversations"
            begins_conversation = is_turn and entry.series != self._conversation
            if begins_conversation:
                self._conversation = entry.series
            yield entry, text, agent, begins_section, begins_conversation


def _fields(json_object: str) -> list[str]:
    """Each field without the escapes of JSON; a member may have sent anything."""
    try:
        fields = dict(json.loads(json_object))
    except (ValueError, TypeError, RecursionError):
        return [json_object]
    shown = {
        key: value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        for key, value in fields.items()
    }
    return [f"{key}: {value}" for key, value in shown.items()]


def ending(places: Sequence[Place], names: Mapping[bytes, str], missing: Sequence[str]) -> str:
    """What article 15 asks for beside the data. `names` has those of nodes, by id."""
    places = [
        place for place in places if any(one.holdings.found.groups for one in place.descriptions)
    ]
    servers_by_periods: dict[tuple[_Period, ...], list[str]] = {}
    for place in places:
        servers_by_periods.setdefault(_periods(place), []).append(place.name)
    return render(
        "copy_ending.html",
        servers=[_server(place) for place in places],
        other_servers=_other_servers(places, names),
        servers_by_periods=servers_by_periods,
        missing=missing,
    )


def _server(place: Place) -> _Server:
    found = [each.holdings.found for each in place.descriptions]
    groups = [group for each in found for group in each.groups]
    readers = Counter[str]()
    for each in place.descriptions:
        readers.update(dict(each.holdings.readers))
    return _Server(
        name=place.name,
        texts=sum(group.n for group in groups),
        oldest=min(group.oldest for group in groups),
        newest=max(group.newest for group in groups),
        is_held=any(each.holds for each in found),
        readers=sorted(readers.items()),
        ai_services=sorted({host for each in place.descriptions for host in each.servers}),
    )


def _other_servers(places: Sequence[Place], names: Mapping[bytes, str]) -> list[str]:
    """The names of the nodes that may have copies and are not among `places`."""
    descriptions = [each for place in places for each in place.descriptions]
    peer_ids = {copies.peer_id for each in descriptions for copies in each.holdings.found.copies}
    peers = {names.get(peer_id, peer_id.hex()[:8]) for peer_id in peer_ids}
    return sorted(peers - {place.name for place in places})


def _periods(place: Place) -> tuple[_Period, ...]:
    """The retention periods of a node that concern a person's texts, each once."""
    periods = [_period(one) for each in place.descriptions for one in each.holdings.retention]
    return tuple(dict.fromkeys(period for period in periods if period is not None))


def _period(period: Mapping[str, str]) -> _Period | None:
    category = period.get("category", "")
    kept = period.get("kept", "")
    if category == "memories":
        has_rules = "rule" in period.get("note", "")
        exception = ", unless a period above applies" if has_rules else ""
        return PERIODS[category], f"until they are deleted{exception}"
    is_rule = period.get("purpose") == "answering agents"
    if is_rule:
        return category[:1].upper() + category[1:], _in_words(kept)
    if category == "backups" and kept == "not stated":
        return PERIODS[category], "no period has been set; please ask us"
    return (PERIODS[category], _in_words(kept)) if category in PERIODS else None


def _in_words(duration: str) -> str:
    """`1d12h` as `1 day 12 hours`: a period is stated exactly, in the units that it was set in."""
    if not re.fullmatch(r"(\d+[smhdwy])+", duration):
        return duration
    parts = re.findall(r"(\d+)(\w)", duration)
    words = [counted(int(count), UNITS[unit]) for count, unit in parts if int(count)]
    return " ".join(words) or "not kept"
