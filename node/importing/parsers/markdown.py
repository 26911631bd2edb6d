"""Reads Markdown (CommonMark with tables): sections with their headings, and front matter."""

from __future__ import annotations

import re
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, islice
from typing import Any, Final

from markdown_it.token import Token

from mnemesh import private_text
from node.importing.parsers import signal
from node.importing.parsers.front_matter import read_front_matter
from node.importing.parsers.markdown_tokens import outer_tokens, strip_markup
from node.importing.parsers.piece import Fault, Piece, ReadResult, SourceFile
from node.importing.parsers.splitter import (
    MAX_TITLE,
    Block,
    Heading,
    Kind,
    block_of,
    has_text,
    has_title,
    split,
)

WINDOW: Final = 20_000
"""Lines that are parsed at a time."""
MAX_WINDOW: Final = 160_000
"""A single block with more lines is cut there."""
_ANCHOR: Final = re.compile(r"\{[#.:][^{}]*\}$")
_TAGS: Final = re.compile(r"<!--.*?-->|(<!--.*)|</?[A-Za-z][\w-]*+(?:\s[^<>]*+)?/?>", re.DOTALL)
"""Comments and tags. Group 1 is a comment that is never closed, which counts as text."""
_LINE_END: Final = re.compile(r"\n|\r(?!\n)")
"""Where the parser ends a line; notebook cells and HTML entities can have a bare `\\r`."""
_KINDS: Final = {
    "fence": Kind.CODE,
    "code_block": Kind.CODE,
    "bullet_list_open": Kind.LIST,
    "ordered_list_open": Kind.LIST,
    "table_open": Kind.LIST,
    "html_block": Kind.LIST,
}


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a file, each with the fields of its front matter; or a Signal chat."""
    text = file.read()
    if not file.is_format_given and signal.fits(text):
        yield from signal.read(text, file)
        return
    front = read_front_matter(text, file)
    file.is_private = front.fields.get("visibility") == "private"
    if front.error is not None:
        yield Fault(":1", front.error)
    if front.is_refused:
        return
    titles = (front.title,) if front.title else ()
    parts = parts_of(file.without_embedded(front.text), front.lines)
    first = [*islice(parts, 1)]
    properties = front.searchable if first else ""
    # `searchable` lacks long values, so long front matter may still say something.
    is_boilerplate = not first and not front.searchable and len(front.source) < MAX_TITLE
    if not first and front.source:  # a note with properties only
        first = [block_of(2, front.source.split("\n"))]
    headings = _Headings()
    pieces = [*split(headings.watch(chain(first, parts)), titles)]
    is_untitled = not titles and not (has_title(first) and headings.top_level == 1)
    for piece, raw in zip(pieces, _raw_sections(text, headings.lines, pieces), strict=True):
        whole = f"{piece.text}\n\n{properties}" if properties else None
        properties = ""
        yield replace(
            piece,
            fields=front.fields,
            is_untitled=is_untitled,
            is_boilerplate=is_boilerplate,
            whole=whole,
            raw=raw,
        )


class _Headings:
    """What must be known of a document's headings; its blocks would take far more memory."""

    def __init__(self) -> None:
        self.lines = array("q")
        self.top_level = 0
        """How many are of the highest level."""

    def watch(self, parts: Iterable[Heading | Block]) -> Iterator[Heading | Block]:
        for part in parts:
            if isinstance(part, Heading):
                self.lines.append(part.line)
                self.top_level += part.level == 1
            yield part


def _raw_sections(
    text: str, heading_lines: Sequence[int], pieces: Iterable[Piece]
) -> Iterator[str | None]:
    """For each piece that is the first below its heading, the text up to the next heading."""
    lines = text.split("\n")
    starts = array("q", chain([1], heading_lines, [len(lines) + 1]))
    seen = set[int]()
    for piece in pieces:
        at = bisect_right(starts, int(piece.at[1:]), hi=len(starts) - 1)
        if at in seen:
            yield None
        else:
            seen.add(at)
            yield "\n".join(lines[starts[at - 1] - 1 : starts[at] - 1]).strip()


def parts_of(text: str, skipped: int = 0) -> Iterator[Heading | Block]:
    """The headings and blocks of a text; `skipped` offsets their line numbers.

    The parser's tokens take many times the memory of the text, so a long text is parsed in
    windows. The last block of a window may be incomplete, and starts the next one.
    """
    lines = _LINE_END.split(text)
    start = 0
    size = WINDOW
    while start < len(lines):
        window = lines[start : start + size]
        env: dict[str, Any] = {}
        tokens = outer_tokens("\n".join(window), env)
        if start + size < len(lines):
            last = _last_start(tokens)
            if last is None and size < MAX_WINDOW:
                size *= 2
                continue
            if last is not None:
                window = window[: line_of(tokens[last])]
                tokens = tokens[:last]
        yield from _parts(window, tokens, env, skipped + start)
        start = start + len(window)
        size = WINDOW


def _last_start(tokens: Sequence[Token]) -> int | None:
    """The index of the last block, or else the last list item, that is not on the first line."""
    starts = [at for at, token in enumerate(tokens) if line_of(token)]
    blocks = [at for at in starts if tokens[at].level == 0]
    items = [at for at in starts if tokens[at].type == "list_item_open"]
    return (blocks or items)[-1] if blocks or items else None


def _parts(
    lines: list[str], tokens: Sequence[Token], env: dict[str, Any], skipped: int
) -> Iterator[Heading | Block]:
    top_level = [at for at, token in enumerate(tokens) if token.level == 0]
    done = 0
    for at, after in zip(top_level, [*top_level, len(tokens)][1:], strict=True):
        token = tokens[at]
        start, end = token.map or (0, 0)
        following = line_of(tokens[after]) if after < len(tokens) else len(lines)
        if done < start:
            yield from _link_definitions(lines, done, start, skipped)
        done = next((at for at in range(end, following) if lines[at].strip()), following)
        if token.type == "heading_open":
            title = tokens[at + 1].content
            if len(title) <= 4 * MAX_TITLE:
                title = _ANCHOR.sub("", strip_markup(title, env)).strip()
            source = "\n".join(lines[start:end])
            yield Heading(skipped + start + 1, int(token.tag[1]), title, source)
        elif not _is_invisible(token) and has_text(lines[start:done]):
            yield _block(skipped + start + 1, lines[start:done], tokens[at:after])
    yield from _link_definitions(lines, done, len(lines), skipped)


def _link_definitions(lines: Sequence[str], start: int, end: int, skipped: int) -> Iterator[Block]:
    """Yield link reference definitions as a block; the parser emits no tokens for them."""
    if has_text(lines[start:end]):
        yield block_of(skipped + start + 1, lines[start:end])


def _block(line: int, lines: list[str], tokens: Sequence[Token]) -> Block:
    kind = _KINDS.get(tokens[0].type, Kind.PROSE)
    block = block_of(line, lines, kind)
    if tokens[0].type == "fence":
        mark = tokens[0].markup
        last = block.lines[-1].strip()
        is_closed = len(block.lines) > 1 and last.startswith(mark) and set(last) == {mark[0]}
        inner = block.lines if is_closed else [*block.lines, mark]
        # `head` and `foot`: numbers of first and last lines that each part repeats after a split.
        return replace(block, lines=inner, head=1, foot=1)
    # `cuts`: the lines that begin rows or items, where the block may be split.
    if tokens[0].type == "table_open":
        return replace(block, cuts=range(2, len(block.lines)), head=2)
    if kind is Kind.LIST:
        cuts = (line_of(item) - line_of(tokens[0]) for item in tokens[1:])
        return replace(block, cuts=[cut for cut in cuts if cut < len(block.lines)])
    return block


def line_of(token: Token) -> int:
    """The index of a token's first line."""
    return token.map[0] if token.map else 0


def _is_invisible(token: Token) -> bool:
    """Whether a token is a horizontal rule, or HTML without text such as a comment."""
    # A `<private>` tag stays, so that scrubbing can find what it hides.
    is_html = token.type == "html_block" and not re.search(private_text.TAG, token.content)
    return token.type == "hr" or (is_html and not _TAGS.sub(r"\1", token.content).strip())
