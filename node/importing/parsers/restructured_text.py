"""reStructuredText: sections, and descriptions of functions and classes under their signatures."""

from __future__ import annotations

import re
import string
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from node.importing.parsers.piece import ReadResult, SourceFile
from node.importing.parsers.plain_text import blocks_of
from node.importing.parsers.splitter import Block, Heading, split
from node.text_files import TextError

MAX_DEPTH: Final = 20
_ADORNMENT: Final = re.compile(r"([!-/:-@\[-`{-~])\1*\s*")
_MARKS: Final = frozenset(string.punctuation)
"""Characters of adornments, the underlines and overlines of titles."""
_SIGNATURE: Final = re.compile(
    r"\.\. (?:\w+:)?(?:function|(?:class|static|abstract)?method|class|exception|attribute|data"
    r"|decorator|describe|option|envvar|confval|macro|type|member|property)::[ \t]+(\S.*)"
)
_INVISIBLE: Final = re.compile(
    r"\.\.(?:\s*| _[^:]*+:.*"
    r"| (?:index|module|currentmodule|highlight|sectionauthor|moduleauthor)::.*)"
)
_ROLE: Final = re.compile(r"(?::(?:[\w+-]+:){1,3})?(?<!`)`+([^`]+)`+")
_BELOW_SECTIONS: Final = 100
"""Heading level of top-level signatures."""


class _Title(NamedTuple):
    text: str
    style: tuple[str, bool]  # the character, and whether there is also a line above
    lines: int


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a file."""
    parts = [*_parts(file.without_embedded(file.read()).split("\n"), 0, _BELOW_SECTIONS, [])]
    is_untitled = not any(isinstance(part, Heading) and part.level == 1 for part in parts)
    for piece in split(parts):
        yield replace(piece, is_untitled=is_untitled)


def _parts(
    lines: Sequence[str], skipped: int, level: int, styles: list[tuple[str, bool]]
) -> Iterator[Heading | Block]:
    """Yield headings and blocks; `styles` collects the title styles seen, in order of level.

    `skipped` is the number of lines in the file before `lines`; `level` is the heading level of the
    signatures in them.
    """
    if level > _BELOW_SECTIONS + MAX_DEPTH:
        raise TextError(f"is nested deeper than the limit of {MAX_DEPTH} descriptions")
    done = at = 0
    while at < len(lines):
        title = _title(lines, at)
        signature = _SIGNATURE.fullmatch(lines[at]) if lines[at].startswith("..") else None
        if title is not None:
            yield from _visible(lines[done:at], skipped + done)
            if title.style not in styles:
                styles.append(title.style)
            source = "\n".join(lines[at : at + title.lines])
            yield Heading(skipped + at + 1, styles.index(title.style) + 1, title.text, source)
            done = at = at + title.lines
        elif signature is not None:
            yield from _visible(lines[done:at], skipped + done)
            yield Heading(skipped + at + 1, level, _ROLE.sub(r"\1", signature[1]), lines[at])
            done = at + 1
            while done < len(lines) and (not lines[done].strip() or lines[done][0].isspace()):
                done += 1
            body = textwrap.dedent("\n".join(lines[at + 1 : done])).split("\n")
            yield from _parts(body, skipped + at + 1, level + 1, styles)
            yield Heading(skipped + done + 1, level, "", "")
            at = done
        else:
            at += 1
    yield from _visible(lines[done:], skipped + done)


def _title(lines: Sequence[str], at: int) -> _Title | None:
    """The title that begins at line index `at`, if any."""
    if _MARKS.isdisjoint(line[:1] for line in lines[at + 1 : at + 3]):  # fast path
        return None
    above = _ADORNMENT.fullmatch(lines[at])
    text, below = [*lines[at + bool(above) : at + bool(above) + 2], "", ""][:2]
    mark = _ADORNMENT.fullmatch(below)
    is_title = (
        mark is not None
        and text.strip()
        and _ADORNMENT.fullmatch(text) is None
        and len(below.rstrip()) >= len(text.rstrip())
        and (above is not None or not text[0].isspace())
        and (above is None or lines[at].rstrip() == below.rstrip())
    )
    if mark is None or not is_title:
        return None
    return _Title(_ROLE.sub(r"\1", text.strip()), (mark[1], above is not None), 2 + bool(above))


def _visible(lines: Sequence[str], skipped: int) -> Iterator[Block]:
    """The blocks, without link targets and directives that render nothing."""
    for block in blocks_of(lines, skipped):
        at = 0
        while at < len(block.lines) and _INVISIBLE.fullmatch(block.lines[at]):
            at += 1
            while at < len(block.lines) and block.lines[at][:1].strip() == "":
                at += 1
        if at < len(block.lines):
            yield replace(block, line=block.line + at, lines=block.lines[at:])
