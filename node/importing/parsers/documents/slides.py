"""PPTX: the text, tables and speaker notes of each slide, through python-pptx."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, groupby
from typing import Any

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


@document_parser("PowerPoint")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The slides of a presentation, each below its title."""
    names = check_archive(file)
    if any(name.split("/")[1:2] in (["media"], ["charts"], ["diagrams"]) for name in names):
        file.note(IMAGES)
    if any("/comments/" in name for name in names):
        file.note("left out: comments on slides")
    for number, slide in enumerate(pptx.Presentation(transitional(file)).slides, 1):
        if slide.element.get("show") in ("0", "false"):
            file.note("left out: hidden slides", f" slide {number}")
            continue
        outline, title = Outline(), slide.shapes.title
        links = {key: each.target_ref for key, each in slide.part.rels.items() if each.is_external}
        text = OfficeText(file, links)
        if title is not None:
            outline.heading(1, text(title.element))
        for shape in _in_order(slide.shapes, file):
            if rows := shape.element.findall(".//{*}tr"):
                outline.table([[*_cells(row, text)] for row in rows])
            elif shape != title:
                outline.paragraph(text(shape.element))
        notes = slide.notes_slide.notes_placeholder if slide.has_notes_slide else None
        if notes is not None and (said := text(notes.element).strip()):
            outline.paragraph(f"Notes: {said}")
        if slide.element.find("{*}cSld/{*}spTree/{*}AlternateContent//{*}t") is not None:
            file.note("left out: shapes with equations", f" slide {number}")
        for piece in outline.pieces():
            yield replace(located(piece, "slide", number), is_untitled=True)


def _in_order(shapes: Any, file: SourceFile) -> Iterator[Any]:
    """The visible shapes from top to bottom; boxes that stand in columns are read by column."""
    for shape in _by_position([*shapes]):
        if shape.element.xpath("*/p:cNvPr[@hidden='1' or @hidden='true']"):
            file.note("left out: hidden text")
        elif isinstance(shape, GroupShape):
            yield from _in_order(shape.shapes, file)
        else:
            yield shape


def _by_position(shapes: list[Any]) -> list[Any]:
    """Bands of shapes side by side. A band continues the columns of an equal band above it."""
    rows: list[list[Any]] = []
    bottom = 0
    for shape in sorted(shapes, key=lambda each: each.top or 0):
        if not rows or (shape.top or 0) >= bottom:
            rows.append([])
            bottom = (shape.top or 0) + (shape.height or 0) // 2
        rows[-1].append(shape)
    ordered: list[Any] = []
    for _, equal in groupby(rows, len):
        band = [sorted(row, key=lambda each: each.left or 0) for row in equal]
        # Many rows of boxes are a table or a form, which is read by row.
        ordered += chain(*(zip(*band, strict=True) if len(band) <= 2 else band))
    return ordered


def _cells(row: Any, text: OfficeText) -> Iterator[Cell]:
    for cell in row.iter("{*}tc"):
        if {cell.get("hMerge"), cell.get("vMerge")}.isdisjoint({"1", "true"}):
            yield Cell(text(cell), int(cell.get("gridSpan", 1)), int(cell.get("rowSpan", 1)))
