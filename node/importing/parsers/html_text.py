"""Converts HTML to an outline in one pass over the tree that an HTML5 parser builds.

markdownify is no substitute, because it changes what a page says. It moves the cells beside a
`rowspan` into other columns, reads a struck-out 8 before a 6 as `86`, and `1<br>200` in a cell as
`1 200`. It also takes four times the time and memory.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias
from urllib.parse import unquote

from selectolax.lexbor import LexborHTMLParser, LexborNode, SelectolaxError

from node.importing.parsers.grid import Cell
from node.importing.parsers.html_tree import BLOCKS, LISTS, MAX_ELEMENTS
from node.importing.parsers.outline import Outline, fenced, joined, lowered, raised, written
from node.importing.parsers.piece import SourceFile

_INVISIBLE: Final = frozenset(
    {"script", "style", "template", "noscript", "iframe", "datalist", "annotation", "rp", "head"}
)
_SPACED: Final = frozenset({"button", "label", "svg", "text", "title", "desc", "mtd", "mn"})
_SPANS: Final = ("span", "font", "small")
_NEUTRAL: Final = ("inline", "none", "baseline", "visible", "underline", "0", "0px", "0pt")
_MARKS: Final = {
    "b": "**",
    "strong": "**",
    "i": "*",
    "em": "*",
    "del": "~~",
    "s": "~~",
    "strike": "~~",
    "code": "`",
    "kbd": "`",
    "samp": "`",
}
_HEADINGS: Final = {f"h{level}": level for level in range(1, 7)}
_RULE: Final = re.compile(r"/\*.*?(?:\*/|\Z)|([^{};/]*+)([{}])([^{}]*+(?=\}))?", re.DOTALL)
_DECLARED: Final = re.compile(
    r"(?<![\w-])(display|visibility|text-decoration|vertical-align|top|float|(?:margin|padding)-left)"
    r"(?:-line)?\s*:\s*([^;!]*)"
)
"""The properties of CSS that hide a text, change its meaning or set it apart."""
MAX_MATCHES: Final = 5_000_000
"""The most rules times elements that are compared."""
_BLANKS: Final = re.compile(r"[ \t\r\n\f]+")
_LANGUAGE: Final = re.compile(r"(?:language|lang|highlight)-([\w+#-]{1,30})")
_PAGE_MARK: Final = re.compile(r"\bpage[-_]?(?:break|num|number|no)\b", re.IGNORECASE)
_PAGE_NUMBER: Final = re.compile(
    r"\W{0,3}(?:(?:[ps]|pg|p[aá]g\w{0,3}|seite)\.?\s?|[a-z]-?)?(?:\d{1,5}[a-z]?|[ivxlc]{1,9})\W{0,3}|",
    re.IGNORECASE,
)
_Step: TypeAlias = Callable[[], None]


def outline_of(page: LexborHTMLParser, file: SourceFile) -> Outline:
    """The visible text of a page, without its navigation."""
    return _Converter(page, file).run()


class _Converter:
    """Walks the tree with an explicit stack. Entering an element returns what leaving it does."""

    def __init__(self, page: LexborHTMLParser, file: SourceFile) -> None:
        self._page = page
        self._file = file
        self._outline = Outline()
        self._text: list[str] = []  # of the open paragraph, cell or heading
        self._flat = 0  # open cells and headings, in which blocks only add a space
        self._lists: list[tuple[int, int, str] | None] = []  # the next number, step and form
        self._marker = ""  # of a list item that has no text yet
        self._quotes = 0
        self._marks: set[str] = set()
        self._rows: list[list[Cell]] | None = None  # of the open table
        self._styles = _styles(page, file)
        self._layout = _layout_tables(page)

    def run(self) -> Outline:
        stack: list[tuple[LexborNode | None, _Step | None]] = []
        body = self._page.body
        node = body.first_child if body else None
        while node is not None or stack:
            if node is None:
                node, leave = stack.pop()
                if leave:
                    leave()
            elif node.is_text_node:
                self._text.append(_BLANKS.sub(" ", node.text_content or ""))
                node = node.next
            elif node.is_element_node and self._is_shown(node) and not self._leaf(node):
                stack.append((node.next, self._enter(node)))
                node = node.first_child
            else:
                node = node.next
        self._flush()
        return self._outline

    def _is_shown(self, node: LexborNode) -> bool:
        tag = node.tag
        given = node.attributes
        if tag in _INVISIBLE:
            return False
        is_hidden = "hidden" in given and given["hidden"] != "until-found"
        style = self._styles.get(node.mem_id, {})
        if is_hidden or style.get("display") == "none" or style.get("visibility") == "hidden":
            if node.text().strip():
                self._file.note("left out: hidden text")
            return False
        if tag == "nav" or given.get("role") in ("navigation", "search"):
            self._file.note("left out: navigation")
            return False
        if given and _is_page_number(node):
            text = node.text()
            if text.strip():
                self._file.note("left out: page numbers")
            self._text.append(" " if tag in BLOCKS or text != text.strip() else "")
            return False
        if tag == "a" and {"headerlink", "anchor"} & {*(given.get("class") or "").split()}:
            return any(map(str.isalnum, node.text()))  # not a permalink sign
        return True

    def _leaf(self, node: LexborNode) -> bool:
        """Write an element that is not walked into; False for any other."""
        tag = node.tag
        if tag == "br":
            self._text.append("\n")
        elif tag == "img":
            self._text.append(f" {alt} " if (alt := node.attributes.get("alt")) else "")
        elif tag == "input":
            given = node.attributes
            kind = (given.get("type") or "").lower()
            if kind in ("checkbox", "radio"):
                self._text.append("[x] " if "checked" in given else "[ ] ")
            elif kind not in ("hidden", "password"):
                self._text.append(f" {given.get('value') or given.get('placeholder') or ''} ")
        elif tag == "select":
            chosen = node.css("option[selected]") or node.css("option")[:1]
            self._text.append(f" {', '.join(each.text(strip=True) for each in chosen)} ")
        elif tag == "math" and (formula := node.css_first("annotation[encoding*=tex]")):
            self._text.append(f"${formula.text().strip()}$")
        elif tag == "pre" and not self._flat:
            self._code(node)
        else:
            return False
        return True

    def _code(self, node: LexborNode) -> None:
        self._flush()
        parts = (
            each.text_content or ("\n" if each.tag in ("br", "div") else "")
            for each in node.traverse(include_text=True)
        )
        code = self._file.without_embedded("".join(parts))
        near = [node, node.css_first("code"), node.parent, node.parent and node.parent.parent]
        found = _LANGUAGE.search(
            " ".join(each.attributes.get("class") or "" for each in near if each)
        )
        language = found[1] if found else ""
        if self._lists:
            self._write("\n".join(fenced(code.strip("\n"), language)))
        else:
            self._outline.code(code, language)

    def _enter(self, node: LexborNode) -> _Step | None:
        tag = node.tag or ""
        if tag == "math":
            self._file.note("a formula lost its layout, such as fractions and powers")
        if style := self._styles.get(node.mem_id):
            return self._enter_styled(node, tag, style)
        return self._enter_as(node, tag)

    def _enter_styled(self, node: LexborNode, tag: str, style: dict[str, str]) -> _Step | None:
        look = None
        position = style.get("vertical-align")
        if "line-through" in style.get("text-decoration", ""):
            look = "s"
        elif tag in _SPANS and (position in ("super", "sub") or style.get("top", "")[:1] == "-"):
            look = "sub" if position == "sub" else "sup"
        elif tag in _SPANS and any(value not in _NEUTRAL for value in style.values()):
            look = "apart"
        outer = self._enter_as(node, tag)
        inner = self._enter_inline(node, look) if look else None

        def leave() -> None:
            for step in filter(None, (inner, outer)):
                step()

        return leave

    def _enter_as(self, node: LexborNode, tag: str) -> _Step | None:
        if tag in _MARKS or tag in ("a", "sup", "sub", "rt", "q"):
            return self._enter_inline(node, tag)
        is_structure = tag in _HEADINGS or tag in LISTS or tag in ("li", "blockquote", "pre")
        if tag in _SPACED or (self._flat and (is_structure or tag in BLOCKS)):
            space = partial(self._space, " " if tag in _SPACED else "\n")
            space()
            return space
        if not is_structure and tag not in BLOCKS:
            return None
        self._flush()
        if tag in _HEADINGS:
            return self._capture(partial(self._outline.heading, _HEADINGS[tag]))
        if tag in LISTS:
            step = -1 if "reversed" in node.attributes else 1
            first = 1 if step > 0 else sum(each.tag == "li" for each in node.iter())
            numbering = _integer(node, "start", first), step, node.attributes.get("type") or ""
            self._lists.append(numbering if tag == "ol" else None)
            return self._leave_list
        if tag == "li" and self._lists:
            self._marker = "-"
            if self._lists[-1]:
                number, step, form = self._lists[-1]
                number = _integer(node, "value", number)
                self._lists[-1], self._marker = (
                    (number + step, step, form),
                    f"{written(number, form)}.",
                )
        elif tag == "blockquote":
            self._quotes += 1
            return self._leave_quote
        elif tag == "table" and node.mem_id not in self._layout:
            self._rows = []
            return self._leave_table
        elif tag in ("thead", "tbody", "tfoot") and self._rows is not None:
            return partial(self._leave_rows, self._rows, len(self._rows))
        elif tag == "tr" and self._rows is not None:
            self._rows.append([])
        elif tag in ("td", "th") and self._rows:
            row = self._rows[-1]
            columns = _integer(node, "colspan", 1)
            rows = _integer(node, "rowspan", 1) or MAX_ELEMENTS  # 0 means all of its group
            return self._capture(lambda text: row.append(Cell(text, columns, rows)))
        return self._flush

    def _enter_inline(self, node: LexborNode, tag: str) -> _Step | None:
        mark = _MARKS.get(tag, tag)
        is_heading = self._flat and self._rows is None
        if mark in self._marks or "`" in self._marks or (is_heading and tag in (*_MARKS, "a")):
            return None
        self._marks.add(mark)
        parts = self._text
        start = len(self._text)

        def leave() -> None:
            self._marks.remove(mark)
            if parts is self._text and (inner := (text := "".join(parts[start:])).strip()):
                lead = text[: text.index(inner)]
                trail = text[len(text.rstrip()) :]
                parts[start:] = [f"{lead}{_marked(node, tag, inner)}{trail}"]

        return leave

    def _capture(self, use: Callable[[str], None]) -> _Step:
        def leave() -> None:
            self._flat -= 1
            use(self._take())

        self._flat += 1
        return leave

    def _space(self, space: str) -> None:
        self._text.append(space)

    def _leave_list(self) -> None:
        self._flush()
        self._lists.pop()
        if not self._lists:
            self._outline.end_list()

    def _leave_quote(self) -> None:
        self._flush()
        self._quotes -= 1

    def _leave_rows(self, rows: list[list[Cell]], first: int) -> None:
        """End the spans of a group of rows with its last row."""
        self._flush()
        for number in range(first, len(rows)):
            left = len(rows) - number
            rows[number] = [x._replace(rows=left) if x.rows > left else x for x in rows[number]]

    def _leave_table(self) -> None:
        self._flush()
        self._outline.table(self._rows or [])
        self._rows = None

    def _take(self) -> str:
        text = self._file.without_embedded(joined(self._text))
        self._text = []
        return "\n".join(_BLANKS.sub(" ", line).strip() for line in text.strip().split("\n"))

    def _flush(self) -> None:
        if self._text and (text := self._take()):
            self._write("> " + text.replace("\n", "\n> ") if self._quotes else text)

    def _write(self, text: str) -> None:
        if self._lists:
            self._outline.item(len(self._lists) - 1, self._marker, text)
            self._marker = ""
        else:
            self._outline.paragraph(text)


def _is_page_number(node: LexborNode) -> bool:
    """Whether an element marks a page of the printed book. An unclosed one holds the text, too."""
    given = node.attributes
    kinds = f"{given.get('epub:type')} {given.get('role')} {given.get('class')}"
    return bool(_PAGE_MARK.search(kinds) and _PAGE_NUMBER.fullmatch(node.text().strip()))


def _marked(node: LexborNode, tag: str, text: str) -> str:
    """Inline text with what is needed to keep its meaning."""
    if tag in _MARKS:
        return f"{_MARKS[tag]}{text}{_MARKS[tag]}"
    if tag in ("sup", "sub"):
        return raised(text) if tag == "sup" else lowered(text)
    if tag == "apart":
        return f"\0{text}\0"
    if tag != "a":
        return f"“{text}”" if tag == "q" else f"({text})"
    target = (node.attributes.get("href") or "").strip()
    if target.lower().startswith(("mailto:", "tel:")):
        address = unquote(target.partition(":")[2].partition("?")[0])
        return text if address in text else f"{text} ({address})"
    if not target.startswith("http"):
        is_note = "noteref" in f"{node.attributes.get('role')}{node.attributes.get('epub:type')}"
        return (
            f"[{text}]" if is_note and text.isdigit() else f"\0{text}\0" if text[0] != "^" else text
        )
    return f"<{target}>" if text == target else f"[{text}]({target})"


def _integer(node: LexborNode, name: str, default: int) -> int:
    text = (node.attributes.get(name) or "").strip()
    return int(text) if text.isascii() and text.isdigit() and len(text) < 10 else default


def _styles(page: LexborHTMLParser, file: SourceFile) -> dict[int, dict[str, str]]:
    """The properties by element, from `style` attributes and the page's unconditional rules."""
    rules = []
    depth = 0
    for found in _RULE.finditer(
        " ".join(sheet.text() for sheet in page.css("style:not([media=print])"))
    ):
        depth += {"{": 1, "}": -1, None: 0}[found[2]]
        if depth == 1 and found[2] == "{" and _DECLARED.search(found[3] or ""):
            rules.append((found[1].strip(), found[3]))
    if rules and len(rules) * len(page.css("*")) > MAX_MATCHES:
        file.note("the style sheet is too large to apply, so text that it hides is included")
        rules = []
    # A selector with more classes and ids overrides one with fewer.
    rules.sort(key=lambda rule: len(re.findall(r"[.#\[]", rule[0].partition(",")[0])))
    styles: dict[int, dict[str, str]] = {}

    def declare(nodes: list[LexborNode], text: str) -> None:
        properties = {name: value.strip() for name, value in _DECLARED.findall(text.lower())}
        for node in nodes if properties else ():
            styles.setdefault(node.mem_id, {}).update(properties)

    for selector, text in rules:
        with suppress(SelectolaxError):  # a browser, too, ignores a selector that it does not know
            declare(page.css(selector), text)
    for node in page.css("[style]"):
        declare([node], node.attributes["style"] or "")
    return styles


def _layout_tables(page: LexborHTMLParser) -> set[int]:
    """The ids of elements around tables, headings or code; such a table is only for layout."""
    found: set[int] = set()
    for inner in page.css("table, h1, h2, h3, h4, h5, h6, pre"):
        node = inner.parent
        while node is not None and node.mem_id not in found:
            found.add(node.mem_id)
            node = node.parent
    return found
