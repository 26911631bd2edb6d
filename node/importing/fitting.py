"""Divides the sections of documents for a model that reads only the first tokens of a text.

The model's tokenizer is on the node's machine, so tokens are estimated. The first part keeps the id
of its section, so that importing a file again after a change of the model stores nothing twice.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

_TOKEN: Final = re.compile(r"[a-z]{1,4}|[A-Z][a-z]{1,3}|[A-Z\d]{1,2}|[\u0370-\u1fff]{1,3}|\S")
"""For prose in their languages, the named models have 0.6 to 0.9 tokens for each match."""
_CUTS: Final = (
    re.compile(r"(?<=[.!?…]\s)|(?<=[。！？])|(?<=\n)(?=\s{0,12}(?:[-*+]|\d+[.)]) )"),
    re.compile(r"(?<=[,;:]\s)|(?<=[\n，、；])"),
    re.compile(r"(?<=\s)(?!\d)"),
    re.compile(r"(?<=\s)"),
    re.compile(""),
)
"""Where a text may be cut, from the best place to the worst."""
_FENCE: Final = re.compile(r"\s*(`{3,}|~{3,})[^`]*")
_RULE: Final = re.compile(r"(?=.*\|)(?=.*-)[\s|:-]+")


class _Unit(NamedTuple):
    """A paragraph, row or line, and what a part needs if it begins or ends just before it."""

    text: str
    head: str = ""
    foot: str = ""


def tokens(text: str) -> int:
    """A generous estimate."""
    return len(_TOKEN.findall(text))


def fitted(text: str, headings: str, limit: int) -> list[str]:
    """The text in parts that have at most `limit` tokens together with the headings.

    A part of a table repeats its header, and a part of code its fence.
    """
    room = max(limit - tokens(headings), limit // 3, 1)
    if tokens(text) <= room:
        return [text]
    parts = [""]
    used = 0
    for unit in _units(text):
        frame = min(tokens(unit.head + unit.foot), room * 2 // 3)
        for each in _cut(unit.text, room - frame, _CUTS):
            size = tokens(each)
            is_bare = parts[-1].strip() in ("", unit.head.strip())
            if size and used + size + tokens(unit.foot) > room and not is_bare:
                if unit.head and parts[-1].endswith(unit.head):  # nothing is below it yet
                    parts[-1] = parts[-1].removesuffix(unit.head)
                else:
                    parts[-1] = f"{parts[-1].rstrip()}\n{unit.foot}"
                parts.append(unit.head)
                used = frame - tokens(unit.foot)
            parts[-1] += each
            used += size
    return [part.lstrip("\n").rstrip() for part in parts if part.strip()]


def _units(text: str) -> Iterator[_Unit]:
    lines = pairwise([*text.splitlines(keepends=True), ""])
    paragraph = head = fence = ""
    for line, following in lines:
        if fence and line.strip().startswith(fence):
            yield _Unit(line)
            head = fence = ""
        elif fence or (head and "|" in line):
            yield _Unit(line, head, fence)
        elif (code := _FENCE.fullmatch(line)) or ("|" in line and _RULE.fullmatch(following)):
            head, fence = (line, code[1]) if code else (line + next(lines)[0], "")
            yield from (_Unit(paragraph), _Unit(head))
            paragraph = ""
        else:
            paragraph = paragraph + line
            head = ""
            if not line.strip():
                yield _Unit(paragraph)
                paragraph = ""
    yield _Unit(paragraph)


def _cut(text: str, room: int, cuts: Sequence[re.Pattern[str]]) -> Iterator[str]:
    if not cuts or tokens(text) <= room:
        yield text
    else:
        for part in cuts[0].split(text):
            yield from _cut(part, room, cuts[1:])
