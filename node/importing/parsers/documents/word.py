"""DOCX: the body by heading, then footnotes, endnotes, comments, headers and footers.

python-docx opens the package. The text is taken from its XML tree, because its paragraph objects
omit tracked insertions, content controls, text boxes and equations.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

import docx
from docx.opc.constants import RELATIONSHIP_TYPE as RELATIONS
from docx.oxml import parse_xml
from docx.oxml.ns import qn

from node.importing.parsers.documents.container import IMAGES, check_archive, document_parser
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import ReadResult, SourceFile

_OTHER_PARTS: Final = {
    RELATIONS.FOOTNOTES: "Footnotes",
    RELATIONS.ENDNOTES: "Endnotes",
    RELATIONS.COMMENTS: "Comments",
    RELATIONS.HEADER: "Page headers",
    RELATIONS.FOOTER: "Page footers",
}
_SIGNS: Final = {"tab": "\t", "ptab": "\t", "br": "\n", "cr": "\n", "noBreakHyphen": "-"}
_SKIPPED: Final = frozenset({"pPr", "rPr", "del", "moveFrom", "Fallback"})
"""Formatting, tracked deletions, and the second copy of a drawing for older programs."""
_HEADING: Final = re.compile(r"heading ?([1-9])|title", re.IGNORECASE)
_VALUE: Final = qn("w:val")


@document_parser("Word")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The sections of a document."""
    names = check_archive(file)
    if any(re.search("/(media|charts|embeddings|diagrams)/|afchunk", name) for name in names):
        file.note(IMAGES)
    with file.path.open("rb") as stream:
        document = docx.Document(stream)
    styles = {style.style_id: style.name or "" for style in document.styles}
    relations = document.part.rels.values()
    links = {each.rId: each.target_ref for each in relations if each.is_external}
    outline = Outline()
    _add_blocks(document.element.body, outline, styles, links)
    for kind, title in _OTHER_PARTS.items():
        parts = (each.target_part for each in relations if each.reltype == kind)
        texts = (_text(child, {}) for part in parts for child in _numbered(parse_xml(part.blob)))
        if found := [*dict.fromkeys(filter(str.strip, texts))]:
            outline.heading(2, title)
            for text in found:
                outline.paragraph(text)
    yield from outline.pieces()


def _numbered(root: Any) -> Iterator[Any]:
    """The notes of a part, each starting with the number that the body refers to."""
    for child in root:
        for mark in child.iter(qn("w:footnoteRef"), qn("w:endnoteRef")):
            mark.set(qn("w:id"), child.get(qn("w:id"), ""))
        yield child


def _name(element: Any) -> str:
    return str(element.tag).rpartition("}")[2]


def _add_blocks(
    parent: Any, outline: Outline, styles: Mapping[str, str], links: Mapping[str, str]
) -> None:
    for element in parent:
        name = _name(element)
        if name == "tbl":
            rows = (
                [_text(cell, links) for cell in _inner(row, "tc")] for row in _inner(element, "tr")
            )
            outline.table([*rows])
        elif name == "p":
            style_id = _setting(element, "w:pPr", "w:pStyle") or ""
            style, text = styles.get(style_id, style_id), _text(element, links).strip()
            depth = _setting(element, "w:pPr", "w:numPr", "w:ilvl")
            if heading := _HEADING.fullmatch(style):
                outline.heading(int(heading[1] or 0), text)
            elif depth is not None or style.startswith("List"):
                outline.item(int(depth or 0), "-", text)
            else:
                outline.paragraph(text)
        elif name not in _SKIPPED:
            _add_blocks(element, outline, styles, links)


def _inner(parent: Any, name: str) -> Iterator[Any]:
    """The rows of a table or the cells of a row, which content controls may wrap."""
    for element in parent:
        if _name(element) == name:
            yield element
        else:
            yield from _inner(element, name)


def _setting(element: Any, *path: str) -> str | None:
    found = element.find("/".join(map(qn, path)))
    return None if found is None else str(found.get(_VALUE))


def _text(element: Any, links: Mapping[str, str]) -> str:
    name = _name(element)
    if name == "t":
        return element.text or ""
    if name in _SKIPPED or name in _SIGNS:
        return _SIGNS.get(name, "")
    if name in ("footnoteReference", "endnoteReference", "footnoteRef", "endnoteRef"):
        return f"[{element.get(qn('w:id'))}]"
    text = "".join([_text(child, links) for child in element])
    if name == "r" and len(element) > 1 and text[:1].isdigit():
        is_raised = _setting(element, "w:rPr", "w:vertAlign") == "superscript"
        return f"^{text}" if is_raised else text
    if name == "hyperlink":
        target = links.get(element.get(qn("r:id")), "").removeprefix("mailto:")
        is_shown = target in text or not (target.startswith("http") or "@" in target)
        return text if is_shown else f"{text} ({target})"
    return {"p": f"{text}\n", "txbxContent": f"\n{text}", "sup": f"^{text}", "den": f"/{text}"}.get(
        name, text
    )
