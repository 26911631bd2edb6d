"""PPTX: the text, tables and speaker notes of each slide, through python-pptx."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, groupby
from typing import Any, Final

import pptx
from pptx.shapes.group import GroupShape

from node.importing.parsers.documents.container import (
    IMAGES,
    check_archive,
    document_parser,
    located,
    transitional,
)
from node.importing.parsers.documents.office_text import OfficeText
from node.importing.parsers.grid import Cell
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import ReadResult, SourceFile

_HIDDEN: Final = "*/*[local-name()='cNvPr'][@hidden='1' or @hidden='true']"


@document_parser("PowerPoint")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The slides of a presentation, each below its title."""
    names = check_archive(file)
    if any(name.split("/")[1:2] in (["media"], ["charts"], ["diagrams"]) for name in names):
        file.note(IMAGES)
    if any("/comments/" in name for name in names):
        file.note("left out: comments on slides")
    deck = pptx.Presentation(transitional(file))
    for number, slide in enumerate(deck.slides, 1):
        if slide.element.get("show") in ("0", "false"):
            file.note("left out: hidden slides", f" slide {number}")
            continue
        for wrapper in slide.element.findall(".//{*}AlternateContent"):  # around equations
            for shape in wrapper.findall("{*}Choice/{*}sp"):
                wrapper.addprevious(shape)
        outline = Outline()
        title = slide.shapes.title
        links = {key: each.target_ref for key, each in slide.part.rels.items() if each.is_external}
        text = OfficeText(file, links)
        if title is not None:
            outline.heading(1, text(title.element))
        shapes = [shape for shape in slide.shapes if shape != title]
        beside = [shape for shape in shapes if _is_beside(shape, deck)]
        if any(text(shape.element).strip() for shape in beside):
            file.note("left out: text beside the slide", f" slide {number}")
        _add_shapes([shape for shape in shapes if shape not in beside], outline, text)
        notes = slide.notes_slide.notes_placeholder if slide.has_notes_slide else None
        if notes is not None and (said := text(notes.element).strip()):
            outline.paragraph(f"Notes: {said}")
        for piece in outline.pieces():
            yield replace(located(piece, "slide", number), is_untitled=True)


def _is_beside(shape: Any, deck: Any) -> bool:
    if None in (shape.left, shape.top, shape.width, shape.height, deck.slide_width):
        return False
    is_before = min(shape.left + shape.width, shape.top + shape.height) < 0
    return bool(is_before or shape.left > deck.slide_width or shape.top > deck.slide_height)


def _add_shapes(shapes: list[Any], outline: Outline, text: OfficeText) -> None:
    """Add shapes from top to bottom. A grid of short texts is a table, and others are columns."""
    filled = [shape for shape in shapes if shape.element.find(".//{*}t") is not None]
    shown = [each for each in filled if not each.element.xpath(_HIDDEN)]
    text.file.note("left out: hidden text", count=len(filled) - len(shown))
    for _, equal in groupby(_rows(shown), len):
        band = [sorted(row, key=lambda each: each.left or 0) for row in equal]
        if len(band) > 1 < len(band[0]) and all(map(_is_label, chain(*band))):
            outline.table([[Cell(text(shape.element)) for shape in row] for row in band])
            continue
        for shape in chain(*zip(*band, strict=True)):
            if isinstance(shape, GroupShape):
                _add_shapes([*shape.shapes], outline, text)
            elif rows := shape.element.findall(".//{*}tr"):
                outline.table([[*_cells(row, text)] for row in rows])
            else:
                outline.paragraph(text(shape.element))


def _is_label(shape: Any) -> bool:
    return bool(shape.has_text_frame and len(shape.text_frame.paragraphs) == 1)


def _rows(shapes: list[Any]) -> list[list[Any]]:
    """The shapes that stand side by side."""
    rows: list[list[Any]] = []
    bottom = 0
    for shape in sorted(shapes, key=lambda each: each.top or 0):
        if not rows or (shape.top or 0) >= bottom:
            rows.append([])
            bottom = (shape.top or 0) + (shape.height or 0) // 2
        rows[-1].append(shape)
    return rows


def _cells(row: Any, text: OfficeText) -> Iterator[Cell]:
    for cell in row.iter("{*}tc"):
        if {cell.get("hMerge"), cell.get("vMerge")}.isdisjoint({"1", "true"}):
            yield Cell(text(cell), int(cell.get("gridSpan", 1)), int(cell.get("rowSpan", 1)))
