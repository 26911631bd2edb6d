"""PPTX: the text, tables and speaker notes of each slide, through python-pptx."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pptx
from pptx.oxml.ns import qn

from node.importing.parsers.documents.container import (
    IMAGES,
    check_archive,
    document_parser,
    located,
)
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import ReadResult, SourceFile


@document_parser("PowerPoint")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The slides of a presentation, each below its title."""
    names = check_archive(file)
    if any(name.split("/")[1:2] in (["media"], ["charts"], ["diagrams"]) for name in names):
        file.note(IMAGES)
    if any("/comments/" in name for name in names):
        file.note("left out: comments on slides")
    with file.path.open("rb") as stream:
        presentation = pptx.Presentation(stream)
    for number, slide in enumerate(presentation.slides, 1):
        outline, title = Outline(), slide.shapes.title
        title_body = None if title is None else title.element.find(qn("p:txBody"))
        if title_body is not None:
            outline.heading(1, _text(title_body))
        # The tree also has the shapes within groups, which `slide.shapes` does not list.
        for element in slide.element.iter(qn("p:txBody"), qn("a:tbl")):
            if element.tag == qn("a:tbl"):
                rows = element.iter(qn("a:tr"))
                outline.table([[*map(_text, row.iter(qn("a:tc")))] for row in rows])
            elif element is not title_body:
                outline.paragraph(_text(element))
        notes = slide.notes_slide.notes_text_frame if slide.has_notes_slide else None
        if notes is not None and notes.text.strip():
            outline.paragraph(f"Notes: {notes.text}".replace("\v", "\n"))
        for piece in outline.pieces():
            yield replace(located(piece, "slide", number), is_untitled=True)


def _text(element: Any) -> str:
    parts = element.iter(qn("a:p"), qn("a:br"), qn("a:t"))
    return "".join((part.text or "") if part.tag == qn("a:t") else "\n" for part in parts).strip()
