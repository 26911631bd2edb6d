"""WhatsApp: `_chat.txt`, whose times are in the phone's locale.

The order of day and month is inferred from the whole file, since times never decrease.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import pairwise
from typing import Final

from node.cli.readers.conversation import turn
from node.cli.readers.piece import Fault, ReadResult

_MARK: Final = "\u200e"
"""Precedes text that WhatsApp inserts: `image omitted`, `<This message was edited>`.

It also occurs in user text that mixes writing directions.
"""
_ADDED: Final = re.compile(
    rf"\A{_MARK}[^\n]*\Z|(?<!\s)(?:\s*+(?:{_MARK}<[^<>\n]*>|•\s{_MARK}[^\n]*))+"
)
"""A run of inserted texts; only one that ends the message is removed.

With an anchor at its end, each run would be searched again from every part of it.
"""
_QUOTED: Final = re.compile('["“„«][^"”“»]*["”“»]')
_MARKS: Final = f"{_MARK}\u200f\u202a\u202b\u202c\ufeff"
_HEAD: Final = re.compile(
    r"(?:\[(?=.{6,40}\]\s)|(?=.{6,40}(?:\s[-–]|,)\s))"
    r"(?P<date>(\d{1,4})[./年년-]\s?(\d{1,2})[./月월-]\s?(\d{1,4}))[.日일]?[,،]?\s++"
    r"(?P<before>[^\W\d_]{1,4}\.?)?\s*"  # `um`, `à`, `kl.`, or AM/PM
    r"(?P<hour>\d{1,2})[:.](?P<minute>\d{2})(?:[:.](?P<second>\d{2}))?"
    r"(?:\s*(?:(?P<half>[AaPp])(?:\.?\s?[Mm]\.?)?|(?P<after>[صم])|Uhr|h))?"
    r"(?:\]|\s[-–]|(?(before),|(?!)))\s(?P<text>.*)"  # the comma in Korean
)
_AFTERNOON: Final = frozenset({"下午", "晚上", "中午", "午後", "오후", "م"})
_MORNING: Final = frozenset({"上午", "早上", "凌晨", "清晨", "午前", "오전", "ص"})
_SPEAKER: Final = re.compile(r"([^:]{1,100}):(?:\s+(.*))?")
_OMITTED: Final = re.compile(
    r"<[^<>\n]{3,40}>|\S+ \(file attached\)|null"
    r"|This message was deleted\.?|You deleted this message\.?"
)
_SNIFFED: Final = 20
"""Leading lines that are used to detect the format."""

_Head = tuple[int, "re.Match[str]", list[str]]
"""A message's first line number, that line's match, and its continuation lines."""


def fits(text: str) -> bool:
    """Whether a text is a WhatsApp chat: a time first, and a speaker within 20 lines."""
    heads = _heads(text.lstrip().split("\n", _SNIFFED)[:_SNIFFED])
    return (
        bool(heads)
        and heads[0][0] == 1
        and any(_SPEAKER.fullmatch(head["text"]) for _, head, _ in heads)
    )


def read(text: str) -> Iterator[ReadResult]:
    """The messages with their continuation lines, without system messages and omitted media."""
    heads = _heads(text.split("\n"))
    times = _times([head for _, head, _ in heads])
    for (line, head, more), time in zip(heads, times, strict=True):
        speaker = _SPEAKER.fullmatch(head["text"])
        # A system message may have a colon inside quotes: `Ann created group "Trip: Rome"`.
        if speaker is None or re.search('["“„«]', _QUOTED.sub("", speaker[1])):
            continue
        said = _without_added("\n".join([speaker[2] or "", *more]).strip())
        said = said.removeprefix(_MARK).replace(f"\n{_MARK}", "\n")
        if time is None:
            yield Fault(f":{line}", "the time is invalid")
        elif said and _OMITTED.fullmatch(said) is None:
            who = speaker[1].strip(f"~ \u202f\u00a0{_MARKS}")
            yield turn(f":{line}", said, who, time.isoformat(timespec="milliseconds"))


def _without_added(text: str) -> str:
    return _ADDED.sub(lambda run: run[0] if run.end() < len(text) else "", text).strip()


def _heads(lines: Sequence[str]) -> list[_Head]:
    found: list[_Head] = []
    for number, line in enumerate(lines, 1):
        start, mark, rest = line.lstrip(_MARKS).partition(": ")
        head = _HEAD.fullmatch(start.replace("\u200f", "") + mark + rest)
        if head is not None:
            found.append((number, head, []))
        elif found:
            found[-1][2].append(line)
    return found


def _times(heads: Sequence[re.Match[str]]) -> list[datetime | None]:
    """The messages' local times, parsed in the most plausible order of year, month and day."""
    if not heads:
        return []
    is_east_asian = heads[0]["before"] in _MORNING | _AFTERNOON
    if len(heads[0][2]) == 4 or (is_east_asian and len(heads[0][4]) != 4):
        return [_time(head, 0, 1, 2) for head in heads]
    day_first, month_first = (
        [_time(head, 2, *order) for head in heads] for order in ((1, 0), (0, 1))
    )
    is_american = "/" in heads[0][0][:3] and len(heads[0][4]) == 2
    ways = (month_first, day_first) if is_american else (day_first, month_first)
    return min(ways, key=_contradictions)


def _contradictions(times: Sequence[datetime | None]) -> int:
    """The number of times that are invalid, in the future, or earlier than the previous one."""
    now = datetime.now(UTC)
    known = [time for time in times if time is not None and time <= now]
    return len(times) - len(known) + sum(after < before for before, after in pairwise(known))


def _time(head: re.Match[str], year: int, month: int, day: int) -> datetime | None:
    date = [int(part) for part in head.group(2, 3, 4)]
    hour = int(head["hour"])
    half = head["half"] or head["after"] or head["before"] or ""  # AM/PM marker
    if half in _AFTERNOON or half in ("p", "P"):
        hour = hour % 12 + 12
    elif half in _MORNING or half in ("a", "A"):
        hour %= 12
    whole = date[year] + (2000 if date[year] < 100 else 0)
    try:
        return datetime(
            whole, date[month], date[day], hour, int(head["minute"]), int(head["second"] or 0)
        ).astimezone()
    except (ValueError, OverflowError):
        return None
