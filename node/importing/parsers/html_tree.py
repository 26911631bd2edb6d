"""Parses HTML as a browser does, after making sure that the tree grows only with the page.

The parser opens each unclosed `<font>` or `<b>` again in every later paragraph. For each tag, it
takes time in proportion to the depth, and to the square of the number of attributes.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterator
from io import StringIO
from itertools import islice
from typing import Final

from selectolax.lexbor import LexborDocumentOptions, LexborHTMLParser

from node.text_files import MIB, TextError

MAX_DEPTH: Final = 1_000
MAX_ELEMENTS: Final = 1_200_000
MAX_ATTRIBUTES: Final = 1_000
"""Of one tag."""
MAX_REOPENED: Final = 5
"""How many times the page's size the tags that are opened again may take, beyond the first MiB."""
BLOCKS: Final = frozenset(
    """address article aside body caption center dd details dialog div dl dt fieldset figcaption
    figure footer form header hgroup hr legend main optgroup option p section summary tbody td
    textarea tfoot th thead tr table""".split()  # noqa: SIM905
)
LISTS: Final = frozenset({"ul", "ol", "menu"})
_FORMATTING: Final = frozenset(
    "a b big code em font i nobr s small strike strong tt u".split()  # noqa: SIM905
)
"""The elements that the parser opens again."""
_MOST_OPEN: Final = dict.fromkeys(_FORMATTING - {"a"}, 16) | {"span": MAX_DEPTH // 2}
"""A page with more open elements of one name does not mean to nest them."""
_TABLE_PARTS: Final = frozenset({"table", "caption", "tbody", "thead", "tfoot", "tr", "td", "th"})
_PARAGRAPHS: Final = frozenset(
    {*BLOCKS - _TABLE_PARTS, *LISTS, "li", "pre", "blockquote", "h1", "h2", "h3", "h4", "h5", "h6"}
)
_VOID: Final = frozenset(
    "area base br col embed hr img input link meta param source track wbr".split()  # noqa: SIM905
)
_SELF_ENDING: Final = frozenset({"p", "li", "dd", "dt", "tr", "td", "th", "option", "a"})
_VALUE: Final = r"""=\s*+(?:"[^"]*+"|'[^']*+'|[^\s>]*+)"""
_TAG: Final = re.compile(
    r"<!--.*?(?:-->|\Z)"
    # Their content is text. In SVG, they can be empty.
    r"|<(script|style|textarea|title|xmp)(?=[\s/>])(?P<own>[^>]*+)(?:(?<=/)|.*?(?:</\1|\Z))"
    rf"|<(?P<end>/?)(?P<name>[a-z][^\s/>]*+)(?P<rest>(?:[^>=]++|{_VALUE})*+)",
    re.DOTALL | re.IGNORECASE,
)
_ATTRIBUTE: Final = re.compile(rf"[^\s/=]++(?:\s*+{_VALUE})?")
_PLAIN_FONT: Final = re.compile(
    rf"<font(?:\s*+(?:color|size|face)\s*+{_VALUE})*+\s*", re.IGNORECASE
)
"""It changes nothing that a memory keeps."""
_CONCEALING: Final = re.compile(r"hidden|display\s*:\s*none|line-through", re.IGNORECASE)


def parse(markup: str) -> LexborHTMLParser:
    """The tree of a page. Raises TextError beyond the limits."""
    if starts := _left_open(markup):
        markup = _without_nesting(markup, starts)
    _check_limits(markup)
    # With events, each option of a `select` makes the parser look at all the others.
    options = LexborDocumentOptions.WO_EVENTS
    return LexborHTMLParser(markup.encode("utf-8", "replace"), options=options)


def _tags(markup: str) -> Iterator[tuple[str, re.Match[str]]]:
    """Each start or end tag with its name, except those of scripts and the like."""
    for tag in _TAG.finditer(markup):
        _check_attributes(tag["rest"] or tag["own"] or "")
        if name := tag["name"]:
            yield name.lower(), tag


def _check_attributes(text: str) -> None:
    if len(text) > MAX_ATTRIBUTES and any(islice(_ATTRIBUTE.finditer(text), MAX_ATTRIBUTES, None)):
        raise TextError(f"has a tag with more than the limit of {MAX_ATTRIBUTES:,} attributes")


def _left_open(markup: str) -> set[int]:
    """Where the inline elements begin that a page keeps opening without closing them."""
    opened: dict[str, deque[int]] = {name: deque() for name in _MOST_OPEN}
    names = set()
    starts = set()
    for name, tag in _tags(markup):
        if name not in opened:
            continue
        if not tag["end"]:
            opened[name].append(tag.start())
        elif opened[name]:
            opened[name].pop()
        if len(opened[name]) > _MOST_OPEN[name]:
            names.add(name)
            starts.add(opened[name].popleft())
    return starts.union(*(opened[name] for name in names))


def _without_nesting(markup: str, starts: set[int]) -> str:
    """The page, in which each of these elements ends where the next one of its name begins.

    One that hides or strikes out its text stays open, so that it covers all that a browser's does.
    """
    mended = StringIO()
    opened = set[str]()
    done = 0
    for name, tag in _tags(markup):
        if tag.start() not in starts:
            continue
        mended.write(markup[done : tag.start()])
        done = tag.end() + len(">")
        if tag["rest"].endswith("/"):  # XHTML's empty element
            mended.write(f"{tag[0]}></{name}>")
            continue
        if name in opened:
            mended.write(f"</{name}>")
            opened.remove(name)
        if not _PLAIN_FONT.fullmatch(tag[0]):
            mended.write(f"{tag[0]}>")
            if not _CONCEALING.search(tag["rest"]):
                opened.add(name)
    mended.write(markup[done:])
    return mended.getvalue()


def _check_limits(markup: str) -> None:
    """Estimate the size of the tree from the tags."""
    stack = _OpenElements()
    elements = 0
    room = MIB + MAX_REOPENED * len(markup)
    for name, tag in _tags(markup):
        if tag["end"]:
            stack.end(name)
            continue
        is_empty = name in _VOID or (name not in BLOCKS and tag["rest"].endswith("/"))
        stack.start(name, len(tag[0]), is_empty=is_empty and name not in _FORMATTING)
        elements += 1
        if name in _PARAGRAPHS:
            elements += stack.unclosed_count
            room -= stack.unclosed_chars
        if len(stack.names) + stack.unclosed_count > MAX_DEPTH:
            raise TextError(f"is nested deeper than the limit of {MAX_DEPTH:,} elements")
        if elements > MAX_ELEMENTS:
            raise TextError(f"has more than the limit of {MAX_ELEMENTS:,} elements")
        if room < 0:
            raise TextError(
                "has unclosed tags which, repeated in each paragraph, exceed the limit of "
                f"{MAX_REOPENED} times its size"
            )


class _OpenElements:
    """Follows the parser's stack of open elements, and the unclosed ones that it opens again."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self.unclosed_count = 0
        self.unclosed_chars = 0
        self._tag_chars: list[int] = []
        self._counts = Counter[str]()
        self._unclosed: dict[str, list[int]] = {name: [] for name in _FORMATTING}

    def start(self, name: str, tag_chars: int, *, is_empty: bool) -> None:
        if name in _SELF_ENDING and not self._is_nested(name):
            self.end(name)
        if name in _PARAGRAPHS and not self._is_nested("p"):
            self.end("p")
        if not is_empty:
            self.names.append(name)
            self._tag_chars.append(tag_chars)
            self._counts[name] += 1

    def end(self, name: str) -> None:
        if unclosed := self._unclosed.get(name):
            self.unclosed_count -= 1
            self.unclosed_chars -= unclosed.pop()
            return
        while self._counts[name]:
            closed = self.names.pop()
            tag_chars = self._tag_chars.pop()
            self._counts[closed] -= 1
            if closed == name:
                return
            if closed in _FORMATTING and name not in _TABLE_PARTS:  # a cell ends them for good
                self._unclosed[closed].append(tag_chars)
                self.unclosed_count += 1
                self.unclosed_chars += tag_chars

    def _is_nested(self, name: str) -> bool:
        """Whether a new list or table was opened inside the innermost `name`."""
        if not self._counts[name]:
            return False
        wanted = (name, *LISTS, "table", "dl")
        return next(each for each in reversed(self.names) if each in wanted) != name
