"""HTML files: the visible text of a page, by section."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from node.importing.parsers import telegram_html
from node.importing.parsers.html_text import outline_of
from node.importing.parsers.html_tree import parse
from node.importing.parsers.piece import Fault, ReadResult, Skipped, SourceFile
from node.importing.parsers.splitter import MAX_TITLE, Block, Heading
from node.text_files import is_damaged

_GOOGLE_ACTIVITY: Final = ".outer-cell .content-cell"
_CHARSET: Final = re.compile(
    rb"<(?:meta|\?xml)\b[^<>]{0,200}?(?:charset|encoding)\s*=\s*[\"']?\s*([\w-]{1,30})", re.I
)
_SUPERSETS: Final = {
    "iso8859-1": "windows-1252",
    "ascii": "windows-1252",
    "iso8859-9": "windows-1254",
    "gb2312": "gb18030",
    "gbk": "gb18030",
    "shift_jis": "cp932",
    "euc_kr": "cp949",
}
"""What browsers use in place of a declared encoding."""
_EMPTY_ELEMENT: Final = re.compile(r"<(title|script|style|textarea|iframe|a)\b([^<>]*)/>")


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a page, below its title unless the page has an `h1`; or a Telegram chat."""
    if file.encoding is None:
        with file.path.open("rb") as stream:
            file.encoding = declared_encoding(stream.read(1 << 16))
    markup = file.read()
    if is_damaged(markup):
        yield Fault("", file.damage)
        return
    page = parse(from_xhtml(markup) if file.path.suffix.lower() == ".xhtml" else markup)
    if not file.is_format_given and telegram_html.fits(page):
        yield from telegram_html.read(page, file)
        return
    if not file.is_format_given and page.css_first(_GOOGLE_ACTIVITY):
        yield Skipped(
            "is a Google activity log in HTML; export it again as JSON, or use --format html"
        )
        return
    found = page.css_first("title:not(svg title)")
    title = " ".join(found.text().split()) if found else ""
    outline = outline_of(page, file)
    first = next(
        (each for each in outline.parts if isinstance(each, Heading) and each.level == 1), None
    )
    if title and (len(title) > MAX_TITLE or not outline.parts):
        outline.parts.insert(0, Block(0, [title]))
        title = ""
    fields = {"metadata": {"title": title}} if first and title not in first.title else {}
    for piece in outline.pieces((title,) if title and first is None else ()):
        yield replace(
            piece, fields=fields, is_untitled=piece.is_untitled and not title and not first
        )


def from_xhtml(markup: str) -> str:
    """XHTML as HTML, in which `<title/>` would swallow the rest of the page."""
    return _EMPTY_ELEMENT.sub(r"<\1\2></\1>", markup)


def declared_encoding(head: bytes) -> str | None:
    """The legacy encoding that a page declares, if it is a known one."""
    found = _CHARSET.search(head)
    try:
        name = codecs.lookup(found[1].decode()).name if found else "utf-8"
        b"  ".decode(name, "ignore")  # raises for codecs such as `hex`
    except (LookupError, UnicodeError):
        return None
    return None if name.startswith(("utf", "unicode", "raw")) else _SUPERSETS.get(name, name)
