"""Reads Markdown (CommonMark with tables): sections with their headings, and front matter."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Any, Final

from markdown_it import MarkdownIt
from markdown_it.token import Token

from mnemesh import private_text
from node.importing.parsers import signal
from node.importing.parsers.front_matter import read_front_matter
from node.importing.parsers.piece import Fault, ReadResult, SourceFile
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
_PARSER: Final = MarkdownIt("commonmark").enable("table").disable("inline")
"""Parses blocks only, which halves the time; `_strip_markup` parses titles inline."""
_ANCHOR: Final = re.compile(r"\{[#.:][^{}]*\}$")
_TAGS: Final = re.compile(r"<!--.*?-->|(<!--.*)|</?[A-Za-z][\w-]*+(?:\s[^<>]*+)?/?>", re.DOTALL)
"""Comments and tags. Group 1 is a comment that is never closed, which counts as text."""
_LINE_END: Final = re.compile(r"\n|\r(?!\n)")
"""Where the parser ends a line; notebook cells and HTML entities can have a bare `\\r`."""
_ITEMS: Final = ("list_item_open", "tr_open")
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
    parts = [*parts_of(file.without_embedded(front.text), front.lines)]
    titles = (front.title,) if front.title else ()
    is_untitled = not titles and not has_title(parts)
    properties = front.searchable if parts else ""
    # `searchable` lacks long values, so long front matter may still say something.
    is_boilerplate = not parts and not front.searchable and len(front.source) < MAX_TITLE
    if not parts and front.source:  # a note with properties only
        parts = [block_of(2, front.source.split("\n"))]
    sections = _raw_sections(text, parts)
    starts = [*sections]
    for piece in split(parts, titles):
        raw = sections.pop(starts[bisect_right(starts, int(piece.at[1:])) - 1], None)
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


def _raw_sections(text: str, parts: Sequence[Heading | Block]) -> dict[int, str]:
    """The text from each heading to the next, by its first line."""
    lines = text.split("\n")
    starts = [1, *(part.line for part in parts if isinstance(part, Heading)), len(lines) + 1]
    return {start: "\n".join(lines[start - 1 : end - 1]).strip() for start, end in pairwise(starts)}


def parts_of(text: str, skipped: int = 0) -> Iterator[Heading | Block]:
    """The headings and blocks of a text; `skipped` offsets their line numbers.

    The parser's tokens take a hundred times the memory of the text, so a long text is parsed in
    windows. The last block of a window may be incomplete, and starts the next one.
    """
    lines = _LINE_END.split(text)
    start = 0
    size = WINDOW
    while start < len(lines):
        window = lines[start : start + size]
        env: dict[str, Any] = {}
        tokens = _PARSER.parse("\n".join(window), env)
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
    starts = [at for at, token in enumerate(tokens) if token.level < 2 and line_of(token)]
    blocks = [at for at in starts if tokens[at].level == 0]
    items = [at for at in starts if tokens[at].type == "list_item_open"]
    return (blocks or items)[-1] if blocks or items else None


def _parts(
    lines: list[str], tokens: Sequence[Token], env: dict[str, Any], skipped: int
) -> Iterator[Heading | Block]:
    top_level = [at for at, token in enumerate(tokens) if token.level == 0 and token.map]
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
                title = _ANCHOR.sub("", _strip_markup(title, env)).strip()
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
    if kind is Kind.LIST:
        first = line_of(tokens[0])
        # `cuts`: the lines that begin items or rows, where the block may be split.
        cuts = [line_of(one) - first for one in tokens if one.type in _ITEMS and one.level < 3]
        cuts = [cut for cut in cuts if cut < len(block.lines)]
        return replace(block, cuts=cuts, head=2 if tokens[0].type == "table_open" else 0)
    return block


def line_of(token: Token) -> int:
    """The index of a token's first line."""
    return token.map[0] if token.map else 0


def _is_invisible(token: Token) -> bool:
    """Whether a token is a horizontal rule, or HTML without text such as a comment."""
    # A `<private>` tag stays, so that scrubbing can find what it hides.
    is_html = token.type == "html_block" and not re.search(private_text.TAG, token.content)
    return token.type == "hr" or (is_html and not _TAGS.sub(r"\1", token.content).strip())


def _strip_markup(title: str, env: dict[str, Any]) -> str:
    parts: list[Token] = []
    _PARSER.inline.parse(title, _PARSER, env, parts)
    shown = (part for part in parts if part.type != "html_inline")
    return "".join(" " if part.type == "softbreak" else part.content for part in shown)
