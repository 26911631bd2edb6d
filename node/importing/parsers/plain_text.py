"""Plain text: paragraphs, with the indented lines below them."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from node.importing.parsers import whatsapp
from node.importing.parsers.piece import ReadResult, SourceFile
from node.importing.parsers.splitter import MIN_CHARS, Block, Kind, block_of, split

_ITEM: Final = re.compile(r"(?:[-*+•]|\d{1,3}[.)]|#\.)\s+\S")
_TABLE: Final = re.compile(r"(?:\+[-=]|\||={2,}\s+=)")


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The paragraphs of a file, with short ones joined; or a WhatsApp chat."""
    text = file.read()
    if not file.is_format_given and whatsapp.fits(text, file.path.name):
        file.note("guessed: this is a WhatsApp chat; --format text reads it as plain text")
        yield from whatsapp.read_messages(text, file)
        return
    if not file.is_format_given and whatsapp.starts_like_a_chat(text):
        file.note("guessed: this is plain text; if it is a WhatsApp chat, use --format whatsapp")
    for piece in split(blocks_of(file.without_embedded(text).split("\n")), enough=MIN_CHARS):
        yield replace(piece, is_untitled=True, raw=piece.text.partition("\n\n")[0].strip())


def blocks_of(lines: Sequence[str], skipped: int = 0) -> Iterator[Block]:
    """Group lines into blocks; `skipped` offsets their line numbers.

    Indented lines are code, or continue the list item above them.
    """
    starts = deque(
        at
        for at, line in enumerate(lines)
        if line.strip() and (at == 0 or not lines[at - 1].strip())
    )
    while starts:
        first = starts.popleft()
        is_list = _ITEM.match(lines[first]) is not None
        kind = Kind.LIST if is_list or _TABLE.match(lines[first]) else Kind.PROSE
        if lines[first][0].isspace() or lines[first].startswith(".. "):
            kind = Kind.CODE
        cuts = [0]  # indexes of the block's lines that begin list items
        while starts and (is_list or kind is Kind.CODE):
            is_item = is_list and _ITEM.match(lines[starts[0]]) is not None
            if not (is_item or lines[starts[0]][0].isspace()):
                break
            cuts += [starts[0] - first] if is_item else []
            starts.popleft()
        end = starts[0] if starts else len(lines)
        block = block_of(skipped + first + 1, lines[first:end], kind)
        yield replace(block, cuts=cuts) if is_list else block
