"""Collects the headings and blocks of a structured document, written as Markdown."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from node.importing.parsers.grid import Cell, Table
from node.importing.parsers.piece import Piece
from node.importing.parsers.splitter import Block, Heading, Kind, has_title, split

_TICKS: Final = re.compile("`+")
_ROMAN: Final = (
    ("", "m", "mm", "mmm"),
    *(
        ("", i, i * 2, i * 3, i + v, v, v + i, v + i * 2, v + i * 3, i + x)
        for i, v, x in (tuple("cdm"), tuple("xlc"), tuple("ivx"))
    ),
)
_EDGE: Final = re.compile(r"(?<=\d)\0(?=\d)")


def fenced(code: str, language: str = "") -> list[str]:
    """The lines of a code block, in a fence longer than any run of backticks in the code."""
    fence = "`" * max(3, 1 + max(map(len, _TICKS.findall(code)), default=0))
    return [f"{fence}{language}", *code.split("\n"), fence]


def raised(text: str) -> str:
    """A superscript, marked so that it cannot be read as further digits of a number."""
    is_plain = text in ("st", "nd", "rd", "th") or not (text[:1].isalnum() or text[:1] in "-−+")
    return text if is_plain or not text else f"^{text}\0"


def lowered(text: str) -> str:
    """A subscript; `joined` marks it only after a digit, so that `H2O` stays a word."""
    return f"\0_{text}\0"


def joined(parts: Iterable[str]) -> str:
    """The runs of a paragraph as one text. A run ends in NUL if no digit may follow it directly."""
    text = "".join(parts).replace("~~~~", "")
    if "\0" not in text:
        return text
    text = text.replace("\0^", "").replace("\0\0_", "")  # one mark in several runs
    text = re.sub(r"(?<!\d)\0_|\0_(?!\d)", "", text)
    return _EDGE.sub(" ", text).replace("\0", "")


def written(number: int, form: str | None) -> str:
    """The number of a list item in the form `a`, `A`, `i`, `I`, `01` or `1`."""
    if form in ("a", "A") and 0 < number < 4_000:
        text = chr(ord("a") + (number - 1) % 26) * ((number + 25) // 26)
    elif form in ("i", "I") and 0 < number < 4_000:
        text = "".join(signs[int(n)] for signs, n in zip(_ROMAN, f"{number:04}", strict=True))
    else:
        return f"{number:02}" if form == "01" else str(number)
    return text.upper() if form.isupper() else text


class Outline:
    """A document under construction; it has no line numbers."""

    def __init__(self) -> None:
        self._parts: list[Heading | Block] = []
        self._items: list[str] = []  # the lines of the open list
        self._cuts: list[int] = []

    @property
    def parts(self) -> list[Heading | Block]:
        self.end_list()
        return self._parts

    def heading(self, level: int, title: str) -> None:
        if title := " ".join(title.split()):
            self.parts.append(Heading(0, level, title, f"{'#' * max(level, 1)} {title}"))

    def paragraph(self, text: str) -> None:
        if text := text.strip():
            self.parts.append(Block(0, text.split("\n")))

    def code(self, text: str, language: str = "") -> None:
        if text.strip():
            lines = fenced(text.strip("\n"), language)
            self.parts.append(Block(0, lines, kind=Kind.CODE, head=1, foot=1))

    def item(self, depth: int, marker: str, text: str) -> None:
        """Add a list item; without a marker, continue the previous one."""
        if not text.strip():
            return
        if marker:
            self._cuts.append(len(self._items))
        indent = "  " * min(depth, 10)
        first, *more = text.split("\n")
        self._items += [f"{indent}{marker or ' '} {first}", *(f"{indent}  {line}" for line in more)]

    def end_list(self) -> None:
        if self._items:
            self._parts.append(Block(0, self._items, kind=Kind.LIST, cuts=self._cuts))
            self._items = []
            self._cuts = []

    def table(self, cells: Sequence[Sequence[Cell]]) -> None:
        """Add a table; its title and header are repeated if it has to be split."""
        table = Table.of(cells)
        if table.header:
            rows = (table.header, ["---"] * len(table.header), *table.rows)
            escaped = ([cell.replace("|", "\\|") for cell in row] for row in rows)
            lines = [*filter(None, [table.title]), *(f"| {' | '.join(row)} |" for row in escaped)]
            head = len(lines) - len(table.rows)
            cuts = range(head, len(lines))
            self.parts.append(Block(0, lines, kind=Kind.LIST, cuts=cuts, head=head))

    def pieces(self, titles: tuple[str, ...] = (), at: str = "") -> Iterator[Piece]:
        """The sections, below `titles`."""
        is_untitled = not titles and not has_title(self.parts)
        for piece in split(self.parts, titles):
            yield replace(piece, at=at, is_untitled=is_untitled)
