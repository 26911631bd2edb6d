"""XLSX: each sheet is read like a CSV file, through openpyxl."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from itertools import chain, pairwise
from typing import Any, Final
from zipfile import ZipFile

import openpyxl
from defusedxml.ElementTree import fromstring
from openpyxl.cell.read_only import ReadOnlyCell
from openpyxl.cell.rich_text import CellRichText
from openpyxl.packaging.relationship import get_dependents, get_rels_path
from openpyxl.utils import range_boundaries
from openpyxl.worksheet._reader import WorkSheetParser

from node.importing.parsers import table
from node.importing.parsers.documents.cell_format import is_blanked, shown
from node.importing.parsers.documents.container import (
    IMAGES,
    check_archive,
    document_parser,
    linked,
)
from node.importing.parsers.documents.office_text import Run
from node.importing.parsers.grid import MAX_REPEATED
from node.importing.parsers.outline import joined
from node.importing.parsers.piece import Piece, ReadResult, SourceFile
from node.text_files import MIB, TextError

MAX_STRINGS: Final = 64 * MIB
"""Maximum bytes of the shared strings, the only part that is not streamed."""
MAX_ROWS: Final = 1_048_576  # as in Excel
MAX_ROW_TAGS: Final = 1_000_000
"""Of a row, and of what precedes or follows all rows; each is parsed as a whole."""
_ROW: Final = re.compile(rb"<(?:\w+:)?row[\s/>]")
_NO_RESULT: Final = re.compile(rb"</f>(?:<v ?/>|<v></v>)?</c>")
_LAYOUT: Final = re.compile(
    rb"<(?:\w+:)?(mergeCell|hyperlink|(?:row|col)(?=[^<>]* hidden=.[1t]))\s([^<>]*)>"
)
_LINK_FORMULA: Final = re.compile(
    rb'<c r="(\w+)"[^<>]*><f[^<>]*>HYPERLINK\((?:"|&quot;)(http[^"<]*?)(?:"|&quot;)[,)]'
)
_UNNAMED: Final = re.compile(
    r"(?:sheet|tabelle|feuille?|hoja|foglio|blad|planilha|лист) ?\d*", re.I
)


@document_parser("Excel")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The rows of each visible sheet."""
    _note_omissions(check_archive(file, markup_limit=None), file)
    with (
        file.path.open("rb") as stream,
        closing(
            openpyxl.load_workbook(stream, read_only=True, data_only=True, rich_text=True)
        ) as book,
    ):
        for sheet in book.worksheets:
            if sheet.sheet_state != "visible":
                file.note("left out: hidden sheets", f" sheet {sheet.title}")
                continue
            for found in table.read_rows(_rows(sheet, _Layout(sheet, file), file), file):
                yield _on_sheet(found, sheet.title) if isinstance(found, Piece) else found


def _note_omissions(names: list[str], file: SourceFile) -> None:
    if any("/drawings/drawing" in name for name in names):
        file.note(f"{IMAGES}, and text boxes")
    if any("comment" in name.lower() for name in names):
        file.note("left out: comments on cells")
    with ZipFile(file.path) as archive:
        for name in names:
            if "/worksheets/" in name:
                count = len(_NO_RESULT.findall(archive.read(name)))
                file.note("left out: formulas without a result; save the file in Excel", "", count)
            elif name.endswith(".xml") and archive.getinfo(name).file_size > MAX_STRINGS:
                raise TextError(f"has more than the limit of {MAX_STRINGS // MIB} MiB of text")


def _on_sheet(piece: Piece, name: str) -> Piece:
    metadata = {"sheet": name} | piece.fields.get("metadata", {})
    fields = {**piece.fields, "metadata": metadata}
    is_subject = not piece.is_message and not _UNNAMED.fullmatch(name)
    caption = (name, *piece.caption) if is_subject else piece.caption
    return replace(piece, fields=fields, conversation=f"#sheet {name}", caption=caption)


class _Layout:
    """What openpyxl omits when it streams a sheet: merged cells, links and hidden parts."""

    def __init__(self, sheet: Any, file: SourceFile) -> None:
        self.hidden_rows: set[int] = set()
        self.hidden_columns: set[int] = set()
        self.merged: dict[int, list[tuple[int, int, int]]] = {}  # by top row: left, right, bottom
        path = sheet._worksheet_path
        with ZipFile(file.path) as archive:
            data = archive.read(path)
            related = get_rels_path(path)
            relations = get_dependents(archive, related) if related in archive.namelist() else ()
        _check_rows(data)
        targets = {each.id: each.Target for each in relations}
        self.links = {  # by column and row
            range_boundaries(place.decode())[:2]: html.unescape(target.decode())
            for place, target in _LINK_FORMULA.findall(data)
        }
        for name, rest in _LAYOUT.findall(data):
            given = fromstring(
                b"<a %b/>" % re.sub(rb"(^|\s)\w+:(?=\w+=)", rb" _", rest.rstrip(b"/"))
            )
            if name == b"row":
                self.hidden_rows.add(int(given.get("r", 0)))
            elif name == b"col":
                last = min(int(given.get("max")), table.MAX_COLUMNS)
                self.hidden_columns.update(range(int(given.get("min")), last + 1))
            else:
                left, top, right, bottom = range_boundaries(given.get("ref"))
                if name == b"mergeCell":
                    self.merged.setdefault(top, []).append((left, right, bottom))
                elif target := targets.get(given.get("_id")):
                    self.links[left, top] = target


def _check_rows(sheet: bytes) -> None:
    starts = (found.start() for found in _ROW.finditer(sheet))
    for number, (start, end) in enumerate(pairwise(chain([0], starts, [len(sheet)]))):
        if number > MAX_ROWS:
            raise TextError(f"has a sheet with more than the limit of {MAX_ROWS:,} rows")
        if sheet.count(b"<", start, end) > MAX_ROW_TAGS:
            raise TextError(f"has a row with more than the limit of {MAX_ROW_TAGS:,} XML tags")


def _cells(sheet: Any) -> Iterator[tuple[int, list[Any]]]:
    """The filled cells of each row. openpyxl's own streaming drops the formatting within a cell."""
    book = sheet.parent
    dates = (book.epoch, book._date_formats, book._timedelta_formats)
    with sheet._get_source() as source:
        parser = WorkSheetParser(source, sheet._shared_strings, True, *dates, rich_text=True)
        for number, row in parser.parse():
            full = (
                cell for cell in row if cell["value"] is not None and str(cell["value"]).strip()
            )
            yield number, [ReadOnlyCell(sheet, **cell) for cell in full]


def _rows(sheet: Any, layout: _Layout, file: SourceFile) -> Iterator[table.Row]:
    spans: list[tuple[int, int, int, str]] = []
    for number, full in _cells(sheet):
        at = f" sheet {sheet.title}:{number}"
        texts = {cell.column: _text(cell, layout, file) for cell in full}
        spans = [span for span in spans if span[2] >= number]
        spans += [(*span, texts.get(span[0], "")) for span in layout.merged.get(number, ())]
        for left, right, _, text in spans if texts else ():
            if len(text) <= MAX_REPEATED:  # a title, which is alone in its row, is not repeated
                last = min(right, left + 100) if len(full) > 1 or left > 1 else left
                texts |= dict.fromkeys(range(left, last + 1), text)
        hidden = {*texts} if number in layout.hidden_rows else layout.hidden_columns & {*texts}
        if hidden:
            file.note("left out: hidden rows and columns; unhide them to import them", at)
        if any(text for column, text in texts.items() if column not in hidden):
            columns = (
                each for each in range(1, max(texts) + 1) if each not in layout.hidden_columns
            )
            cells = [texts.get(column, "") for column in columns]
            is_bold = len(full) > 1 and all(cell.has_style and cell.font.b for cell in full)
            yield at, table.Bold(cells) if is_bold else cells


def _text(cell: Any, layout: _Layout, file: SourceFile) -> str:
    form = cell.number_format or ""
    if is_blanked(form):
        file.note("left out: hidden text")
        return ""
    parts = cell.value if isinstance(cell.value, CellRichText) else [shown(cell.value, form)]
    texts = []
    for part in parts:
        font = getattr(part, "font", cell.font)
        name = font.rFont if hasattr(font, "rFont") else font.name
        texts.append(Run(name, font.vertAlign, bool(font.strike)).marked(str(part), file))
    return linked(joined(texts), layout.links.get((cell.column, cell.row), ""))
