"""Reads CSV whose header is the first row, or follows a title."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Any, Final

from node.cli.readers.conversation import TEXT, TIME, WRITER, time_of
from node.cli.readers.piece import Fault, Piece, ReadResult, SourceFile

_SEPARATORS: Final = ",;\t|"
_NONE: Final = "\x1f"
"""The separator of a table with one column, whose cells may have commas."""
_NAMED_SEPARATOR: Final = re.compile(r"sep=(.)\n")
"""Excel's optional first line, which names the separator."""
_END: Final = "\ud800"
"""Sentinel for the end of the input."""
_TOP: Final = 10
"""Leading lines that are searched for the header."""
_TAG_SEPARATORS: Final = re.compile(r"[,;|\n]")


def read(file: SourceFile) -> Iterator[ReadResult]:
    """Yield one memory per row: its text column, or else all columns with their names."""
    text, faults = file.read_text()
    yield from faults
    longest = len(text) + len(_END)
    csv.field_size_limit(max(longest, csv.field_size_limit()))  # the limit is process-wide
    named = _NAMED_SEPARATOR.match(text)
    separator, skipped = (named[1], 1) if named else _layout(text)
    names: list[str] = []
    has_text = False
    for line, row in _rows(text, separator, skipped):
        if row is None:
            yield Fault(f":{line}", "a quotation mark opens a cell that never ends")
        elif names:
            names += [f"column {at + 1}" for at in range(len(names), len(row))]
            cells = zip(names, row, strict=False)
            found = {name: cell.strip() for name, cell in cells if cell.strip()}
            yield _piece(found, f":{line}", has_text=has_text)
        else:
            names = _columns([name.strip() for name in row])
            has_text = _has_text_column(names)


def _layout(text: str) -> tuple[str, int]:
    """Detect the separator and the number of lines above the header.

    Title lines have one cell, and all rows below them have the same number of cells.
    """
    lines = text.split("\n", _TOP)[:_TOP]
    first = next((line for line in lines if line.strip()), "")
    if not _has_text_column([first]):
        for above, line in enumerate(lines):
            separator = max(_SEPARATORS, key=line.count)
            if sum(bool(cell.strip()) for cell in line.split(separator)) > 1:
                rows = [row for row in csv.reader(lines[above:], delimiter=separator) if row]
                if line is first or (len(rows) > 1 and len({len(row) for row in rows}) == 1):
                    return separator, above
                break
    separator = max(_SEPARATORS, key=first.count)
    return separator if separator in first else _NONE, 0


def _has_text_column(names: Sequence[str]) -> bool:
    """Whether one of the names is that of a text column, such as `content` or `body`."""
    return not {_field(name) for name in names}.isdisjoint(map(str.lower, TEXT))


def _field(name: str) -> str:
    """The field name for a column name: `Created at` becomes `created_at`."""
    return name.lower().replace(" ", "_")


def _rows(text: str, separator: str, skipped: int) -> Iterator[tuple[int, list[str] | None]]:
    """Rows that are not empty, with the number of their first line.

    A line with an unterminated cell gives None; parsing continues after it.
    """
    lines = text.split("\n")
    while skipped < len(lines):
        rows = csv.reader(
            (f"{line}\n" for line in chain(lines[skipped:], [_END])), delimiter=separator
        )
        done = 0
        for row in rows:
            if row == [_END]:
                return
            if row and row[-1].endswith(f"{_END}\n"):
                yield skipped + done + 1, None
                break
            if any(cell.strip() for cell in row):
                yield skipped + done + 1, row
            done = rows.line_num
        skipped += done + 1


def _columns(names: Sequence[str]) -> list[str]:
    """The column names; missing or duplicate ones get the column number."""
    first = {name: at for at, name in reversed([*enumerate(names)])}
    return [
        name if name and first[name] == at else f"{name or 'column'} {at + 1}"
        for at, name in enumerate(names)
    ]


def _piece(cells: dict[str, str], at: str, *, has_text: bool) -> Piece | Fault:
    """The memory of the row on line `at`; columns without a memory field become metadata."""
    rest = dict(cells)
    columns = {_field(name): name for name in reversed(cells)}

    def take(names: Sequence[str]) -> str | None:
        found = next((name.lower() for name in names if name.lower() in columns), None)
        return None if found is None else rest.pop(columns.pop(found))

    text = take(TEXT)
    if text is None:
        if has_text:
            return Fault(at, "the column of the text is empty")
        return Piece(at, "\n".join(f"{name}: {cell}" for name, cell in cells.items()))
    tags = _TAG_SEPARATORS.split(take(("tags",)) or "")
    fields: dict[str, Any] = {
        "who": take(WRITER),
        "tags": [tag.strip() for tag in tags if tag.strip()] or None,
        "type": take(("type",)),
    }
    for column in [columns[name.lower()] for name in TIME if name.lower() in columns]:
        try:
            fields["created_at"] = time_of(rest[column], is_local=True)
        except ValueError:
            continue
        del rest[column]
        break
    if rest:
        fields["metadata"] = rest
    return Piece(at, text, fields=fields)
