"""HTML: the visible text as Markdown, without navigation and scripts."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from bs4 import BeautifulSoup, ParserRejectedMarkup, Tag
from markdownify import ATX, MarkdownConverter

from node.cli.readers.markdown import parts_of
from node.cli.readers.piece import Fault, ReadResult, Skipped, SourceFile
from node.cli.readers.splitter import split

_HIDDEN: Final = (
    "script, style, template, noscript, nav, button, label, select, textarea, svg, [hidden],"
    " [role=navigation], [role=search], a.headerlink, a.anchor"
)
"""Of a form only the controls: some frameworks put the whole page into one."""
_EXPORTS: Final = {
    ".chat_page .message": "a chat of Telegram",
    ".outer-cell .content-cell": "an activity of Google",
}
"""Marker elements of HTML exports from applications that can also export JSON."""
_LANGUAGE: Final = re.compile(r"(?:language|lang|highlight)-([\w+#-]+)")
_TICKS: Final = re.compile("`+")


class _Converter(MarkdownConverter):
    """Makes each code fence longer than any run of backticks in the code."""

    def convert_pre(self, element: Tag, text: str, parent_tags: set[str]) -> str:
        longest = max((len(ticks) for ticks in _TICKS.findall(text)), default=0)
        fence = "`" * max(3, longest + 1)
        near = [
            element,
            element.find("code"),
            element.parent,
            element.parent and element.parent.parent,
        ]
        names = " ".join(
            str(name) for tag in near if isinstance(tag, Tag) for name in tag.get("class") or ()
        )
        language = _LANGUAGE.search(names)
        text = text.strip("\n")
        return f"\n\n{fence}{language[1] if language else ''}\n{text}\n{fence}\n\n" if text else ""


def markdown_of(page: Tag) -> str:
    """The text of an element as Markdown. Raises ValueError if it is nested too deeply."""
    try:
        return _Converter(
            heading_style=ATX, escape_asterisks=False, escape_underscores=False, bullets="-"
        ).convert_soup(page)
    except RecursionError:
        raise ValueError("is nested too deeply") from None


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a page, headed by its title unless the page has an `h1`."""
    text, faults = file.read_text()
    yield from faults
    markup = text if "<" in text else f"<p>{text}</p>"  # else it is taken for a file name
    try:
        page = BeautifulSoup(markup, "html.parser")
    except ParserRejectedMarkup:
        yield Fault("", "is not valid HTML")
        return
    for selector, what in _EXPORTS.items():
        if page.select_one(selector):
            yield Skipped(f"is {what} in HTML; export it again in the format JSON")
            return
    title = page.title.get_text(" ", strip=True) if page.title else ""
    for tag in page.select(_HIDDEN):
        tag.decompose()
    for link in page.select("a:not([href^=http])"):
        link.unwrap()
    for image in page.select("img"):
        image.replace_with(str(image.get("alt") or ""))
    body = page.select_one("main, [role=main]") or page.body or page
    try:
        converted = markdown_of(body)
    except ValueError as error:
        yield Fault("", str(error))
        return
    titles = (title,) if title and body.find("h1") is None else ()
    for piece in split(parts_of(converted), titles):
        yield replace(piece, at="")  # line numbers of the Markdown do not apply to the HTML file
