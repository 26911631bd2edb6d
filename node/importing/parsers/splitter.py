"""Splits documents into texts of a useful size, each with the headings above it.

A section of up to MAX_CHARS characters is one text. A longer one is cut before a paragraph, or
before a line that introduces what follows, such as a function signature. Code, lists and tables
stay whole up to MAX_BLOCK_CHARS characters. Above that they are cut at blank lines, items and rows;
each part repeats the code fence or the table header.
"""

from __future__ import annotations

import re
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from itertools import chain, groupby, pairwise
from operator import itemgetter
from typing import Final, NamedTuple

from node.importing.parsers.piece import Piece

MIN_CHARS: Final = 100
"""Characters below which a text is joined with its neighbour in the section."""
MAX_CHARS: Final = 1_200
"""Maximum characters of a paragraph, or of a text of several blocks."""
MAX_BLOCK_CHARS: Final = 6_000
"""Maximum characters of code, a list or a table that stays whole."""
MAX_TITLE: Final = 500
"""A longer heading is read as a paragraph, since every text below it would repeat it."""
SIGNATURE: Final = 400
"""Maximum characters of a block that counts as a function signature."""
CONTINUED: Final = "(continued)"
"""First line of the second and later parts of a block."""
_SENTENCE: Final = re.compile(r"(?<=[.!?…])\s+|(?<=[。！？])|\n")
_LINE: Final = re.compile("\n")
_BLANK: Final = re.compile(r"\s+")
_SIGNATURE: Final = re.compile(r"(?:\)(?:\s*+->[^\n]*+)?[`:*]*+|\*\*)\Z")
"""The end of a signature, or of a line in bold."""


@dataclass(frozen=True, slots=True)
class Heading:
    """A heading; one without a title ends the sections of its level."""

    line: int  # from 1
    level: int  # a lower level contains the higher ones
    title: str
    text: str  # as in the file


class Kind(Enum):
    """How a block may be cut."""

    PROSE = auto()  # at sentences
    CODE = auto()  # as LIST, and a short one can be a signature
    LIST = auto()  # only above MAX_BLOCK_CHARS characters; also tables


@dataclass(frozen=True, slots=True)
class Block:
    """A paragraph, code, a list or a table."""

    line: int  # from 1
    lines: Sequence[str]
    blanks: int = 1  # empty lines after it
    kind: Kind = Kind.PROSE
    cuts: Sequence[int] = ()  # indexes of lines that begin items or rows
    head: int = 0  # number of first lines that each part repeats
    foot: int = 0  # number of last lines that each part repeats

    @property
    def text(self) -> str:
        return "\n".join(self.lines)

    @property
    def size(self) -> int:
        """Length in characters, including line endings and the blank lines after it."""
        return sum(map(len, self.lines)) + len(self.lines) + self.blanks

    @property
    def introduces(self) -> bool:
        """Whether it belongs to the next block: a signature, or a line that ends with a colon."""
        inner = "\n".join(self.lines[self.head : len(self.lines) - self.foot]).rstrip()
        return self.kind is not Kind.LIST and (
            (self.kind is Kind.PROSE and inner.endswith(":"))
            or (len(inner) <= SIGNATURE and _SIGNATURE.search(inner) is not None)
        )


def has_text(lines: Iterable[str]) -> bool:
    """Whether any line is not blank."""
    return any(line.strip() for line in lines)


def block_of(line: int, lines: Sequence[str], kind: Kind = Kind.PROSE) -> Block:
    """Build a block without leading and trailing blank lines; `line` numbers `lines[0]`.

    At least one line must not be blank.
    """
    first = next(at for at, text in enumerate(lines) if text.strip())
    last = next(at for at in range(len(lines), 0, -1) if lines[at - 1].strip())
    return Block(line + first, lines[first:last], len(lines) - last, kind)


class _Section(NamedTuple):
    """The blocks under the same headings. Two sections can have the same titles."""

    number: int
    path: tuple[str, ...]


def split(
    parts: Iterable[Heading | Block], titles: tuple[str, ...] = (), enough: int = MAX_CHARS
) -> Iterator[Piece]:
    """Split a document into texts; `titles` precede the headings of each.

    A text ends before a paragraph as soon as it has `enough` characters. A heading with nothing
    below it is text of the section above.
    """
    placed = _in_sections(map(_short_or_block, parts), titles)
    for section, pairs in groupby(placed, itemgetter(0)):
        for group in _packed((block for _, block in pairs), enough):
            text = "".join(block.text + "\n" * (block.blanks + 1) for block in group)
            if text := text.rstrip():  # a part of a long line can be blank
                yield Piece(f":{group[0].line}", text, section.path, is_section=True)


def has_title(parts: Sequence[Heading | Block]) -> bool:
    """Whether a document starts with a top-level heading that all other headings are below."""
    if not parts or not isinstance(first := parts[0], Heading) or first.level > 1:
        return False
    return not any(isinstance(part, Heading) and part.level <= first.level for part in parts[1:])


def _short_or_block(part: Heading | Block) -> Heading | Block:
    if isinstance(part, Heading) and len(part.title) > MAX_TITLE:
        return _as_block(part)
    return part


def _in_sections(
    parts: Iterable[Heading | Block], titles: tuple[str, ...]
) -> Iterator[tuple[_Section, Block]]:
    """Each block with its section. Headings that no text follows come last in theirs."""
    section = _Section(0, ())
    bare: list[Heading] = []
    above: list[Heading] = []
    begins = True
    for part, after in pairwise(chain(parts, [None])):
        assert part is not None
        if isinstance(part, Heading):
            above = [heading for heading in above if heading.level < part.level]
            if not part.title:
                continue
            if isinstance(after, Block) or (after is not None and after.level > part.level):
                above.append(part)
                begins = True
                continue
        path = tuple(heading.title for heading in above)
        if titles[-1:] == path[:1]:
            path = path[1:]
        if begins or section.path != titles + path:
            yield from ((section, _as_block(heading)) for heading in bare)
            section = _Section(section.number + 1, titles + path)
            bare = []
            begins = False
        if isinstance(part, Heading):
            bare.append(part)
        else:
            yield section, part
    yield from ((section, _as_block(heading)) for heading in bare)


def _as_block(heading: Heading) -> Block:
    return Block(heading.line, heading.text.split("\n"))


def _packed(blocks: Iterable[Block], enough: int) -> Iterator[list[Block]]:
    """Group blocks into texts; a last group below MIN_CHARS characters joins the previous one."""
    previous: list[Block] = []
    held: list[Block] = []
    size = whole_size = 0
    whole = 0  # leading blocks of `held` that do not introduce the next block
    for block in (part for each in blocks for part in _parts(each)):
        length = block.size
        is_full = size + length > MAX_CHARS or (size >= enough and block.kind is Kind.PROSE)
        if is_full and size >= MIN_CHARS:
            if size > MAX_BLOCK_CHARS:
                whole = len(held)
                whole_size = size
            if whole:
                yield from filter(None, [previous])
                previous = held[:whole]
                held = held[whole:]
                size = size - whole_size
                whole = 0
                whole_size = 0
        held.append(block)
        size += length
        if not block.introduces:
            whole = len(held)
            whole_size = size
    yield from filter(None, [previous + held] if size < MIN_CHARS else [previous, held])


def _parts(block: Block) -> Iterator[Block]:
    """The block, or its parts when it is too long."""
    most = MAX_CHARS if block.kind is Kind.PROSE else MAX_BLOCK_CHARS
    if block.size <= most:
        yield block
        return
    if sum(map(len, block.lines[: block.head])) > most // 2:  # too long to repeat
        block = replace(block, head=0, foot=0)
    end = len(block.lines) - block.foot
    head = block.lines[: block.head]
    inner = block.lines[block.head : end]
    foot = block.lines[end:]
    body = "\n".join(inner)
    begins = array("q", chain([0], (match.end() for match in _LINE.finditer(body))))
    wanted: list[Sequence[int]]
    if block.kind is Kind.PROSE:
        wanted = [
            array("q", (match.end() for match in each.finditer(body)))
            for each in (_SENTENCE, _BLANK)
        ]
    elif block.cuts:
        cuts = array("q", (begins[at - block.head] for at in block.cuts if at >= block.head))
        wanted = [cuts, begins]
    else:
        wanted = [
            [at for at, line in zip(begins[1:], inner, strict=False) if not line.strip()],
            begins,
        ]
    for start, stop in _slices(len(body), most, wanted):
        lines = [*head, *body[start:stop].rstrip("\n").split("\n"), *foot]
        line = block.line
        if start:
            line += block.head + bisect_right(begins, start) - 1
            lines = lines if block.kind is Kind.PROSE else [CONTINUED, "", *lines]
        yield replace(block, line=line, lines=lines)


def _slices(size: int, most: int, wanted: Sequence[Sequence[int]]) -> Iterator[tuple[int, int]]:
    """Ranges of up to `most` characters, each ending at the best kind of boundary nearby."""
    start = 0
    while size - start > most:
        stop = start + most
        for places in wanted:
            at = bisect_right(places, start + most)
            if at and places[at - 1] > start + most // 4:
                stop = places[at - 1]
                break
        yield start, stop
        start = stop
    yield start, size
