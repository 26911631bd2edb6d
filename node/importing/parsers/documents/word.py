"""DOCX: the body by heading, then footnotes, endnotes, comments, headers and footers.

python-docx opens the package. The text is taken from its XML tree, because its paragraph objects
omit tracked insertions, content controls, text boxes and equations.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import docx
from docx.opc.constants import RELATIONSHIP_TYPE as RELATIONS
from docx.oxml import parse_xml
from docx.oxml.ns import qn

from node.importing.parsers.documents.container import (
    IMAGES,
    check_archive,
    document_parser,
    transitional,
)
from node.importing.parsers.documents.numbering import Numbering, inherited, setting
from node.importing.parsers.documents.office_text import SKIPPED, OfficeText, name_of
from node.importing.parsers.grid import Cell, shortened
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import ReadResult, SourceFile

_OTHER_PARTS: Final = {
    RELATIONS.FOOTNOTES: "Footnotes",
    RELATIONS.ENDNOTES: "Endnotes",
    RELATIONS.COMMENTS: "Comments",
    RELATIONS.HEADER: "Page headers",
    RELATIONS.FOOTER: "Page footers",
}
_HEADING: Final = re.compile(r"heading ?([1-9])|title", re.IGNORECASE)
_BODY_LEVEL: Final = "9"
_BESIDE_TITLE: Final = ("subtitle", "author", "date")
"""Styles that templates base on that of the title."""


@document_parser("Word")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a document."""
    names = check_archive(file)
    if any(re.search("/(media|charts|embeddings|diagrams)/|afchunk", name) for name in names):
        file.note(IMAGES)
    document = docx.Document(transitional(file))
    relations = document.part.rels.values()
    parts = {
        kind: [parse_xml(each.target_part.blob) for each in relations if each.reltype == kind]
        for kind in (*_OTHER_PARTS, RELATIONS.NUMBERING)
    }
    styles = {setting(each, "", "styleId"): each for each in document.styles.element}
    links = {each.rId: each.target_ref for each in relations if each.is_external}
    text = OfficeText(file, links, styles, Numbering(parts[RELATIONS.NUMBERING], styles))
    outline = Outline()
    _add_blocks(document.element.body, outline, text)
    for kind, title in _OTHER_PARTS.items():
        texts = (_note(child, text) for part in parts[kind] for child in part)
        if found := [*dict.fromkeys(filter(None, texts))]:
            outline.heading(2, title)
            for each in found:
                outline.paragraph(each)
    yield from outline.pieces()


def _note(element: Any, text: OfficeText) -> str:
    """A footnote with its number, or a comment with its author and the text that it is about."""
    own = text(element).strip()
    name = name_of(element)
    number = element.get(qn("w:id"))
    if own and name == "comment":
        about = shortened(text.commented.get(number, ""))
        return f"{element.get(qn('w:author')) or 'Comment'}{about and f' on “{about}”'}: {own}"
    return f"{text.notes.get((name, number), '')} {own}".strip() if own else ""


def _add_blocks(parent: Any, outline: Outline, text: OfficeText) -> None:
    for element in parent:
        name = name_of(element)
        if name == "tbl":
            outline.table(_cells(element, text))
        elif name == "p":
            style_id = setting(element, "pPr/pStyle") or ""
            style = setting(text.styles.get(style_id), "name") or style_id
            depth, marker, own = text.paragraph(element)
            if (level := _heading_level(element, style_id, text)) is not None:
                outline.heading(level, own and f"{marker.strip('-')} {own}")
            elif marker or style.startswith("List"):
                outline.item(depth, marker or "-", own)
            else:
                outline.paragraph(own)
        elif name not in SKIPPED:
            _add_blocks(element, outline, text)


def _heading_level(paragraph: Any, style_id: str, text: OfficeText) -> int | None:
    """From the nearest of a paragraph and its styles that is a heading or has an outline level."""
    styles = [*inherited(style_id, text.styles)]
    for each in (paragraph, *styles):
        name = setting(each, "name") or ("" if each is paragraph and styles else style_id)
        if heading := _HEADING.fullmatch(name):
            return int(heading[1] or 0)
        level = setting(each, "pPr/outlineLvl") or ""
        if level == _BODY_LEVEL or name.lower() in _BESIDE_TITLE:
            return None
        if len(level) == 1 and level.isdecimal():
            return int(level) + 1
    return None


def _cells(table: Any, text: OfficeText) -> list[list[Cell]]:
    """Word has a cell in each row of a vertical merge, and none before an indented row."""
    rows: list[list[Cell]] = []
    above: dict[int, str] = {}
    for row in _inner(table, "tr"):
        column = int(setting(row, "trPr/gridBefore") or 0)
        rows.append([Cell("", column)] if column else [])
        for cell in _inner(row, "tc"):
            own = text(cell)
            width = int(setting(cell, "tcPr/gridSpan") or 1)
            if setting(cell, "tcPr/vMerge") in ("", "continue") and not own.strip():
                own = shortened(above.get(column, ""))
            rows[-1].append(Cell(own, width))
            above[column] = own
            column = column + width
    return rows


def _inner(parent: Any, name: str) -> Iterator[Any]:
    """The rows of a table or the cells of a row, which content controls may wrap."""
    for element in parent:
        if name_of(element) == name:
            yield element
        else:
            yield from _inner(element, name)
