"""XLSX: each sheet is read like a CSV file, through openpyxl."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import datetime, time
from typing import Any, Final
from zipfile import ZipFile

import openpyxl

from node.importing.parsers import table
from node.importing.parsers.documents.container import IMAGES, check_archive, document_parser
from node.importing.parsers.piece import Piece, ReadResult, SourceFile
from node.text_files import MIB, TextError

MAX_ROWS: Final = 1_048_576
"""Excel's own limit. openpyxl yields every empty row before a far-away one."""
MAX_STRINGS: Final = 64 * MIB
"""Maximum bytes of the shared strings, the only part that is not streamed."""
_NO_RESULT: Final = re.compile(rb"</f>(?:<v ?/>|<v></v>)?</c>")


@document_parser("Excel")
def read(file: SourceFile) -> Iterator[ReadResult]:
    """The rows of each visible sheet."""
    _note_omissions(check_archive(file, markup_limit=None), file)
    with (
        file.path.open("rb") as stream,
        closing(openpyxl.load_workbook(stream, read_only=True, data_only=True)) as book,
    ):
        for sheet in book.worksheets:
            if sheet.sheet_state != "visible":
                file.note("left out: hidden sheets", f" sheet {sheet.title}")
                continue
            for found in table.read_rows(_rows(sheet), file):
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
    return replace(piece, fields=fields, conversation=f"#sheet {name}")


def _rows(sheet: Any) -> Iterator[table.Row]:
    sheet.reset_dimensions()  # some programs declare wrong ones
    for number, row in enumerate(sheet.iter_rows(), 1):
        if number > MAX_ROWS:
            raise TextError(f"has more than the limit of {MAX_ROWS:,} rows on a sheet")
        cells = ["" if cell.value is None else _shown(cell) for cell in row]
        if any(map(str.strip, cells)):
            yield f" sheet {sheet.title}:{number}", cells


def _shown(cell: Any) -> str:
    """A value as text, with the formatting that changes its meaning."""
    value = cell.value
    if isinstance(value, datetime):
        return value.date().isoformat() if value.time() == time() else value.isoformat(" ")
    if isinstance(value, bool):
        return str(value).lower()
    if not isinstance(value, int | float):
        return str(value)
    form = cell.number_format or ""
    if form.endswith("%"):
        return f"{value * 100:.12g}%"
    text = str(value) if isinstance(value, int) else f"{value:.15g}"
    if currency := re.search(r"(?<!\[)[$€£¥₹]", form):
        return f"{currency[0]}{text}"
    return text.zfill(len(form)) if set(form) == {"0"} else text  # postal codes
