"""CSV and TSV, separated by commas, semicolons, tabs or bars.

The `csv` module splits the rows, but its `Sniffer` does not choose the separator. It finds none, or
a wrong one, in a table below a title, with rows of different lengths or with a stray quote.
"""

from __future__ import annotations

import csv
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice
from typing import Final

from node.importing.parsers import table
from node.importing.parsers.piece import Fault, ReadResult, SourceFile
from node.importing.parsers.record import field_name, text_field
from node.text_files import MIB

MAX_BYTES: Final = 64 * MIB
MAX_CELL: Final = MIB
"""Maximum characters of a cell, which is also the most that a memory can hold."""
_SEPARATORS: Final = {",": "commas", ";": "semicolons", "\t": "tabs", "|": "bars"}
_NONE: Final = "\x1f"
"""The separator of a table with one column, whose cells may contain commas."""
_NAMED_SEPARATOR: Final = re.compile(r'"?sep=([^"\n])"?[,;\t]*')
"""Excel's optional first line."""
_END: Final = "\ud800"
"""Follows the last line, and so shows whether a quoted cell is still open there."""
_JOINED: Final = "guessed: several lines are one row; is a quote there a stray one?"
_MAX_RETRIES: Final = 20
"""Unclosed cells before a file is given up; each makes the parser read far ahead."""


def read(file: SourceFile) -> Iterator[ReadResult]:
    """One memory per row."""
    lines = file.read(MAX_BYTES).split("\n")
    csv.field_size_limit(max(MAX_CELL, csv.field_size_limit()))  # the limit is process-wide
    _blank_code_fence(lines)
    if named := _NAMED_SEPARATOR.fullmatch(lines[0]):
        separator = named[1]
        lines[0] = ""
    else:
        separator = _separator(lines, file)
    yield from table.read_rows(_rows(lines, separator, file.note), file)


def _blank_code_fence(lines: list[str]) -> None:
    """Remove the Markdown fence around a table that was copied from a chat."""
    last = next((at for at in range(len(lines) - 1, 0, -1) if lines[at].strip()), 0)
    if last and re.fullmatch(r"```\w*\s*", lines[0]) and lines[last].strip() == "```":
        lines[0] = lines[last] = ""


def _separator(lines: Sequence[str], file: SourceFile) -> str:
    """The separator that reveals a text column, or else splits the most rows evenly."""
    sample = [line[:100_000] for line in islice(filter(str.strip, lines), 10 * table.TOP)]
    if file.path.suffix.lower() == ".tsv" and any("\t" in line for line in sample):
        return "\t"
    if sample and text_field({field_name(sample[0].strip('" ')[:100])}):
        return _NONE
    scores = {}
    for separator in _SEPARATORS:
        found = islice(_rows(sample, separator), table.TOP)
        rows = [row[1] for row in found if not isinstance(row, Fault)]
        widths = Counter(len(row) for row in rows if len(row) > 1)
        if not widths:
            continue
        width, even = max(widths.items(), key=lambda each: (each[1], each[0]))
        is_named = any(
            len(row) > 1 and text_field({field_name(cell[:100]) for cell in row}) for row in rows
        )
        # Commas in a list of sentences are punctuation.
        is_prose = separator != "\t" and len(rows[0]) == 1 and even * 2 <= len(rows) and even < 2
        if is_named or not is_prose:
            scores[separator] = (is_named, even, separator == "\t", width, separator == ";")
    if not scores or (file.path.suffix.lower() == ".tsv" and max(scores.values())[1] < 2):
        return _NONE
    best = max(scores, key=scores.__getitem__)
    if sum(score[:2] == scores[best][:2] for score in scores.values()) > 1:
        file.note(
            f"guessed: cells are separated by {_SEPARATORS[best]}; a first line such as `sep=,` "
            "overrides this"
        )
    return best


def _rows(
    lines: Sequence[str], separator: str, note: Callable[[str, str], None] = lambda *_: None
) -> Iterator[table.Row | Fault]:
    """The non-blank rows. After a stray or unclosed quote, parsing resumes on the next line."""
    mark = re.escape(separator)
    proper = rf' *+"(?:[^"]++|"")*+" *(?={mark}|\Z)|(?! *+")[^{mark}\n]*+'
    is_proper = re.compile(rf"(?:{proper})(?:{mark}(?:{proper}))*+").fullmatch
    start = retries = width = 0
    while retries < _MAX_RETRIES:
        rest = chain((lines[at] for at in range(start, len(lines))), [_END])
        rows = csv.reader(
            (f"{line}\n" for line in rest), delimiter=separator, skipinitialspace=separator != " "
        )
        first = start
        try:
            for row in rows:
                if row == [_END]:
                    return
                at = f":{start + 1}"
                own = lines[start : first + rows.line_num]
                if row and row[-1].endswith(f"{_END}\n"):
                    yield Fault(at, "a quoted cell has no closing quote")
                    retries += 1
                    break
                text = "\n".join(own)
                # Two stray quotes can look like one cell, which then has the lines of whole rows.
                has_rows = len(own) > 1 < width and {x.count(separator) + 1 for x in own} == {width}
                if '"' in text and (not is_proper(text) or (has_rows and separator == "\t")):
                    note("guessed: a quote that does not enclose a cell is part of the text", at)
                    cells = _with_stray_quotes(own[0], mark)
                    # A first line that lacks cells, such as `visibility`, is not a row of its own.
                    if len(own) == 1 or len(cells) >= width:
                        yield at, cells
                        retries += len(own) > 100
                        break
                    note(_JOINED, at)
                elif has_rows:
                    note(_JOINED, at)
                if any(cell.strip() for cell in row):
                    width = max(width, len(row))
                    yield at, row
                start += len(own)
        except csv.Error:
            limit = f"the limit of {MAX_CELL:,} characters"
            yield Fault(f":{start + 1}", f"a cell exceeds {limit}, or has no closing quote")
            retries += 1
        start += 1
    yield Fault(f":{start + 1}", "the rest of the file was not read, after too many broken cells")


def _with_stray_quotes(line: str, mark: str) -> list[str]:
    """The cells of one line; only a cell that both starts and ends with a quote loses them."""
    # Within a cell, quotes come in pairs, the first after a space: `"Say "hi", Bob"`.
    quoted = rf'"((?:[^"]++|""|(?<= )"[^"{mark}]*+"){{0,100}}+)"'
    cells = re.findall(rf"(?: *+{quoted} *|([^{mark}]*+)){mark}", f"{line}{mark[-1]}")
    return [inner.replace('""', '"') or bare for inner, bare in cells]
