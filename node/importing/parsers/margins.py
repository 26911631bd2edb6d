"""Tells a table from the remarks and legends that people write beside it in a sheet."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

Rows = Sequence[Sequence[str]]
_LEGEND_TITLE: Final = re.compile(r"(?:legend[ae]?|légende|leyenda):?|key:|scale:", re.IGNORECASE)
_LEGEND_ENTRY: Final = re.compile(r"[^=?]{1,40}=[^=]+")


class Margins(NamedTuple):
    """The columns beside a table."""

    columns: frozenset[int] = frozenset()
    legend: frozenset[int] = frozenset()
    """Those of them that explain the whole table, not the row that they happen to be in."""


def margins_of(rows: Rows) -> Margins:
    """The margins of a table, judging by its first rows.

    A margin lies beyond an empty column, and is a legend or has far fewer rows than the table.
    """
    filled = [{at for at, cell in enumerate(row) if cell.strip()} for row in rows]
    # A title says nothing about the columns, even if it is merged across them.
    wide = [used for row, used in zip(rows, filled, strict=True) if len({row[x] for x in used}) > 1]
    blocks = _blocks(sorted(set().union(*wide)))
    if not blocks:
        return Margins()

    def height(block: frozenset[int]) -> int:
        return sum(not block.isdisjoint(used) for used in filled)

    others = [block for block in blocks if not _reads_like_legend(rows, block)] or blocks
    table = max(others, key=lambda block: sum(len(block & used) for used in filled))
    of_table = [at for at, used in enumerate(filled) if not table.isdisjoint(used)]
    legends = [x for x in {*blocks} - {*others} if not _is_column_of(of_table, x, rows)]
    sparse = [block for block in blocks if height(block) * 2 <= height(table)]
    columns = frozenset[int]().union(*legends, *sparse, _remark_at_edge(rows, filled, table))
    return Margins(columns, frozenset[int]().union(*legends))


def _blocks(columns: Sequence[int]) -> list[frozenset[int]]:
    """The runs of neighbouring columns."""
    runs = groupby(enumerate(columns), lambda each: each[1] - each[0])
    return [frozenset(column for _, column in run) for _, run in runs]


def _reads_like_legend(rows: Rows, block: frozenset[int]) -> bool:
    """Whether columns have mostly entries such as `1 = best`, or the title of a legend."""
    lines = [line for row in rows if (line := text_in(row, block))]
    entries = sum(_LEGEND_ENTRY.fullmatch(line) is not None for line in lines)
    if _LEGEND_TITLE.fullmatch(lines[0]) or (lines[0].lower() == "key" and len(block) > 1):
        return True
    # Values such as `F = m*a` below a name in the first row are a column.
    has_name = bool(text_in(rows[0], block)) and not _LEGEND_ENTRY.fullmatch(lines[0])
    return entries * 2 > len(lines) and (lines[0].lower() == "key" or not has_name)


def _is_column_of(of_table: Sequence[int], block: frozenset[int], rows: Rows) -> bool:
    """Whether cells follow the rows of a table: they skip some, or end with its last row."""
    own = [at for at, row in enumerate(rows) if text_in(row, block)]
    if _LEGEND_TITLE.fullmatch(text_in(rows[own[0]], block)):
        return False
    has_gaps = own[-1] - own[0] >= len(own)
    return has_gaps or (len(own) > 2 and own[-1] == of_table[-1] and len(own) > len(of_table) / 2)


def _remark_at_edge(rows: Rows, filled: Sequence[set[int]], table: frozenset[int]) -> set[int]:
    """The last column of a table, if it has just one cell, in a full row below a full row."""
    last = max(table)
    if len(table) < 3 or sum(last in used for used in filled) != 1:
        return set()
    for (above, _), (_, used) in pairwise(zip(rows, filled, strict=True)):
        names = {cell.strip() for at, cell in enumerate(above) if at in table} - {""}
        if used >= table and len(names) == len(table) - 1:
            return {last}
    return set()


def remarks_in_header(names: Sequence[str], used: Collection[int], margins: Margins) -> list[str]:
    """The cells beside a header that name no column, given the columns that have values."""
    last_used = max(used, default=len(names))
    remarks = []
    for at, name in enumerate(names):
        is_beside = at in margins.columns
        is_unused = at not in used if is_beside else at > last_used
        is_sentence = len(name.split()) > (2 if is_beside else 3) and "?" not in name
        if is_unused and (is_sentence or _LEGEND_ENTRY.fullmatch(name)):
            remarks.append(name.strip())
    return [*dict.fromkeys(remarks)]


def text_in(cells: Sequence[str], columns: Collection[int]) -> str:
    """The cells of a row in these columns, as one line."""
    found = filter(None, (cells[at].strip() for at in sorted(columns) if at < len(cells)))
    return " ".join(cell for cell, _ in groupby(found))  # a merged cell is in each of its columns


def without(cells: Sequence[str], columns: Collection[int]) -> list[str]:
    """A row in which these columns are blank."""
    return ["" if at in columns else cell for at, cell in enumerate(cells)]
