"""The model of a table that all formats share: a title, a header and rows, without spans.

A merged cell is repeated in each place that it covers, so that every row can be read alone.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise, zip_longest
from typing import Final, NamedTuple

from node.text_files import TextError

MAX_SPREAD: Final = 200
"""How many places a table may have for each of its cells."""
MAX_REPEATED: Final = 200
"""Characters of a merged cell that are repeated."""
VALUE: Final = re.compile(
    r"(?:[A-Z]{3} |[A-Z]{0,2}[$€£¥₹] ?)?[-−+$€£(]{0,2}\d[\d\s.,:/T%+Z)-]*(?:[$€£]| \w{1,3})?"
    r"|\S+@\S+\.\w+|https?://\S+"
)
DATE_OR_TIME: Final = re.compile(r"\d{1,4}([./-])\d\d?\1\d{1,4}|\d\d?/\d{4}|\d\d?:\d\d(?::00)?")
"""A value that can also name a column."""
_STACKED: Final = re.compile(r"(?<=\d)[^\S\n]*+\n\s*+(?=\d)")
"""A line break between two numbers, which a space would turn into one: `1 200`."""
_PERIOD: Final = re.compile(r"(?:19|20)\d\d(?:[-/]\d\d)?")
_SYMBOL: Final = (
    r"(?:[kMGmµμnc]?(?:[gmsWVAJNlLB]|Wh|Hz|Pa|mol)[²³23]?|[%‰$€£¥₹thdK]|°[CF]?|[kM]?(?:EUR|USD|GBP)"
    r"|CHF|[ACN][UAZ]D|[SND][EOK]K|PLN|CNY|INR|k[$€£]|sec|hrs?|weeks|months|yrs?|count|"
    r"JPY|hPa|bar|psi|ppm|rpm|min|hours|days|years|pcs|lbs?|oz|ft|mph|kcal|d[lLB])"
)
_UNIT: Final = re.compile(rf"{_SYMBOL}(?:/{_SYMBOL})?|\([^\d()][^()]{{0,11}}\)|\[[^\d\]]{{1,12}}]")
_FILLER: Final = re.compile(r"(?:\(?units?\)?:?\s*(?=\S))?[-–—−=_\s()\[\]]*", re.IGNORECASE)
_NO_UNIT: Final = ("", "-", "–", "—", "--", "[-]", "(-)", "n/a", "#", "unit", "units")


class Cell(NamedTuple):
    """A cell and the number of columns and rows that it covers."""

    text: str
    columns: int = 1
    rows: int = 1


@dataclass(frozen=True, slots=True)
class Table:
    """A table of a document, whose first row is taken as its header."""

    title: str
    header: Sequence[str]
    rows: Sequence[Sequence[str]]

    @classmethod
    def of(cls, cells: Iterable[Sequence[Cell]]) -> Table:
        rows = [row for row in _spread(cells) if any(row)] or [[]]
        has_title = len(rows) > 2 and sum(map(bool, rows[0])) == 1 < sum(map(bool, rows[1]))
        title = rows.pop(0)[0] if has_title and rows[0][0] else ""
        header = rows.pop(0)
        while len(rows) > 1 and (joined := joined_header(header, rows[0])):
            header = joined
            del rows[0]
        if len(rows) > 1 and (joined := with_units(header, *rows[:2])):
            header = joined
            del rows[0]
        return cls(title, header + [""] * (max(map(len, rows), default=0) - len(header)), rows)


def _spread(rows: Iterable[Sequence[Cell]]) -> Iterable[list[str]]:
    above: dict[int, tuple[str, int]] = {}  # by column: the text, and the last row that it covers
    room = 0
    for number, cells in enumerate(rows):
        above = {column: each for column, each in above.items() if each[1] >= number}
        row = {column: text for column, (text, _) in above.items()}
        is_alone = len(cells) == 1 and not row
        column = 0
        for cell in cells:
            text = " ".join(_STACKED.sub("; ", cell.text).split())
            again = shortened(text)
            while column in row:
                column += 1
            for step in range(min(max(cell.columns, 1), MAX_SPREAD)):
                row[column + step] = text if not step else "" if is_alone else again
                if cell.rows > 1:
                    above[column + step] = again, number + cell.rows - 1
        width = max(row, default=-1) + 1
        room += MAX_SPREAD * (len(cells) + 1) - width
        if room < 0:
            raise TextError("has a table whose merged cells cover too many places")
        yield [row.get(column, "") for column in range(width)]


def shortened(text: str) -> str:
    """The start of a text that is repeated, cut between words."""
    return text if len(text) <= MAX_REPEATED else f"{text[:MAX_REPEATED].rpartition(' ')[0]}…"


def is_value(cell: str) -> bool:
    """Whether a cell is a number, a date or an address. A year or a month can also be a name."""
    return bool(VALUE.fullmatch(cell)) and not _PERIOD.fullmatch(cell)


def is_filler(row: Sequence[str]) -> bool:
    """Whether a row has only dashes, as a rule or a row of units without any unit does."""
    return _FILLER.fullmatch("".join(row).strip()) is not None


def with_units(header: Sequence[str], row: Sequence[str], below: Sequence[str]) -> list[str] | None:
    """The column names with their units, if `row` has only units, each above a number."""
    names = []
    has_unit = False
    for cells in zip_longest(header, row, below, fillvalue=""):
        name, unit, value = map(str.strip, cells)
        if unit.lower() in _NO_UNIT or unit == name:
            names.append(name)
        elif _UNIT.fullmatch(unit) and (value.lower() in _NO_UNIT or VALUE.fullmatch(value)):
            names.append(f"{name} ({unit.strip('()[]')})".strip())
            has_unit |= bool(value) or not row[0].strip()
        else:
            return None
    return names if has_unit else None


def joined_header(upper: Sequence[str], lower: Sequence[str]) -> list[str] | None:
    """The column names, if `upper` names groups of columns and `lower` the columns in them."""
    pairs = [(one.strip(), two.strip()) for one, two in zip_longest(upper, lower, fillvalue="")]
    names = [two for one, two in pairs if two and two != one]
    has_group = any(
        one and two and four and two != four and three in ("", one)
        for (one, two), (three, four) in pairwise(pairs)
    )
    is_merged = any(one and one == two for one, two in pairwise(upper))
    has_corner = any(one and two in ("", one) for one, two in pairs[:1]) or not pairs[0][0]
    is_repeated = len(set(names)) < len(names)
    if not has_group or any(map(is_value, names)) or not (is_merged or has_corner or is_repeated):
        return None
    return grouped(upper, lower)


def grouped(groups: Sequence[str], names: Sequence[str]) -> list[str]:
    """Each column's name after that of its group, which reaches up to the next group."""
    group = ""
    joined = []
    for one, two in zip_longest(map(str.strip, groups), map(str.strip, names), fillvalue=""):
        group = one or (group if two else "")
        joined.append(two if group == two else f"{group} {two}".strip())
    return joined
