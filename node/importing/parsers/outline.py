"""Collects the headings and blocks of a structured document, written as Markdown."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from node.importing.parsers.grid import Cell, Table
from node.importing.parsers.piece import Piece
from node.importing.parsers.splitter import Block, Heading, Kind, has_title, split

_TICKS: Final = re.compile("`+")


def fenced(code: str, language: str = "") -> list[str]:
    """The lines of a code block, in a fence longer than any run of backticks in the code."""
    fence = "`" * max(3, 1 + max(map(len, _TICKS.findall(code)), default=0))
    return [f"{fence}{language}", *code.split("\n"), fence]


def raised(text: str) -> str:
    """A superscript, marked so that it cannot be read as further digits of a number."""
    is_plain = text in ("st", "nd", "rd", "th") or not (text[:1].isalnum() or text[:1] in "-−+")
    return text if is_plain or not text else f"^{text}"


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
            self._items, self._cuts = [], []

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
