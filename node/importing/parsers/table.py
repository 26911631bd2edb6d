"""Finds the header of a CSV file or a sheet, and turns each row below it into a memory."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain, compress, groupby, islice, zip_longest
from typing import Final, NamedTuple, TypeAlias

from node.importing.parsers.grid import (
    DATE_OR_TIME,
    VALUE,
    grouped,
    is_filler,
    is_value,
    joined_header,
    with_units,
)
from node.importing.parsers.margins import Margins, margins_of, remarks_in_header, text_in, without
from node.importing.parsers.piece import Fault, Piece, ReadResult, SourceFile
from node.importing.parsers.record import (
    RESTRICTING,
    SPEAKER,
    TIME,
    TITLE,
    WRITER,
    Shape,
    field_name,
    is_fact,
    read_record,
    text_field,
)
from node.importing.parsers.splitter import Block, split

TOP: Final = 30
"""Leading rows that are searched for the header."""
MAX_COLUMNS: Final = 16_384
Row: TypeAlias = tuple[str, list[str]]
"""A row's location and its cells, of which at least one is not blank."""
_MAX_NAME: Final = 500
_KNOWN: Final = frozenset({*SPEAKER, *TIME, *RESTRICTING, "id", "tags", "type", "title"})
_NO_GROUP: Final = re.compile(r"^#|:|\d[./-]\d+[./-]\d|^(?:\S+\s+){4}|^page \d", re.IGNORECASE)
_LABEL: Final = re.compile(
    r"\b(?:by|for|on|report|title|subject|author|owner|source|period|year|month|date|name|project"
    r"|client|customer|company|account|department|site|currency|status|version)$",
    re.IGNORECASE,
)
"""How a label ends whose value is in the next cell."""
_DIGIT: Final = re.compile(r"\d")
_MISSING: Final = ("", "-", "–", "?", "N/A", "NA", "NONE", "NULL", "TBD", "UNKNOWN", "PENDING")
_TOTAL: Final = re.compile(r"(?:grand |sub)?totals?:?", re.IGNORECASE)
_EFFECTS: Final = {
    "user_id": "gives each row to that user, so that only `recall --user` finds the row",
    "expires_at": "says when the memory of each row is deleted",
    "ttl_seconds": "says when the memory of each row is deleted",
}
_OVERRIDE: Final = "--header-row overrides this"
_UNDIVIDED: Final = "read as a row; if another table starts here, import that table separately"


class Bold(list[str]):
    """The cells of a row that is set in bold, as headers are."""


class _Header(NamedTuple):
    """The names of a table's columns, and the indexes of the rows that they come from."""

    cells: Sequence[str] = ()
    start: int = 0
    end: int = 0
    groups: Sequence[str] = ()


def read_rows(rows: Iterable[Row | Fault], file: SourceFile) -> Iterator[ReadResult]:
    """One memory per row: its text column, or else all its cells with their column names."""
    rows = map(_unless_too_wide, rows)
    if file.header_row is not None:
        yield from _read_table(rows, file)
        return
    for number, table in groupby(_by_table(iter(rows), file), lambda each: each[0]):
        first = next(table)[1]
        if number and not isinstance(first, Fault):
            file.note(f"another table seems to start here; {_OVERRIDE}", first[0])
        yield from _read_table(chain([first], (row for _, row in table)), file)  # noqa: B031


def _unless_too_wide(row: Row | Fault) -> Row | Fault:
    if isinstance(row, Fault) or len(row[1]) <= MAX_COLUMNS:
        return row
    return Fault(row[0], f"has more than the limit of {MAX_COLUMNS:,} columns")


def _by_table(rows: Iterator[Row | Fault], file: SourceFile) -> Iterator[tuple[int, Row | Fault]]:
    """Each row with the number of its table. A header below an empty row starts a new table."""
    ahead = [*islice(rows, 3)]
    number = 0
    full = 0
    last: Row = ("0", [])
    body: Sequence[str] = []
    while ahead:
        row = ahead[0]
        if not isinstance(row, Fault):
            end = _number(last[0]) + sum(cell.count("\n") for cell in last[1]) * (last[0][0] == ":")
            is_apart = _number(row[0]) > end + 1
            if full > 1 and (is_apart or (_has_digit(body) and not _has_digit(row[1]))):
                is_header = _starts_table(ahead, body)
                if is_header and (is_apart or isinstance(row[1], Bold)):
                    number = number + 1
                    full = 0
                elif row[1][1:] and all(row[1]) and (is_header or not _has_digit([*body, *row[1]])):
                    file.note(_UNDIVIDED, row[0])
            last = row
            if _filled(row[1])[1:] and (full or not _filled(row[1])[0].endswith(":")):
                body = row[1]
                full = full + 1
        yield number, row
        ahead = [*ahead[1:], *islice(rows, 1)]


def _has_digit(cells: Sequence[str]) -> bool:
    return _DIGIT.search("".join(cells)) is not None


def _starts_table(ahead: Sequence[Row | Fault], body: Sequence[str]) -> bool:
    """Whether a header comes next: bold, or with names where the last row had values."""
    rows = [row[1] for row in ahead if not isinstance(row, Fault) and _filled(row[1])[1:]]
    if len(rows) < 2 or not _can_be_header(_filled(rows[0]), rows[1]):
        return False
    # A word in a column of numbers, such as `pending`, is not enough without a second sign.
    kinds = [[is_value(cell.strip()) for cell in row] for row in (body, rows[1])]
    has_title = isinstance(ahead[0], tuple) and ahead[0][1] is not rows[0]  # it has a title
    over = {cell for kind in kinds for cell in compress(rows[0], kind)}
    is_named = bool(over) and all(
        not cell.islower() and cell.upper() not in _MISSING for cell in over
    )
    return isinstance(rows[0], Bold) or is_named or (has_title and any(chain(*kinds)))


def _number(at: str) -> int:
    return int(at.rpartition(":")[2])


def _filled(cells: Sequence[str]) -> list[str]:
    return [cell.strip() for cell in cells if cell.strip()]


def _without_fillers(rows: Iterable[Row | Fault], file: SourceFile) -> Iterator[Row | Fault]:
    for row in rows:
        if isinstance(row, Fault) or not is_filler(row[1]):
            yield row
        else:
            file.note("left out: rows that have only dashes", row[0])


def _keeping_fields(header: Sequence[str], renamed: Sequence[str]) -> list[str]:
    """The new names, except where a column such as `ttl_seconds` would lose its meaning."""
    pairs = zip_longest(header, renamed, fillvalue="")
    return [old if field_name(old) in (*RESTRICTING, "importance") else new for old, new in pairs]


def _is_above(rows: Sequence[Row]) -> bool:
    """Whether no empty row is between the last two."""
    return len(rows) > 1 and _number(rows[-2][0]) + 1 == _number(rows[-1][0])


def _names_groups(upper: Sequence[str], header: Sequence[str]) -> bool:
    """Whether a row names groups of the columns in `header`, unlike a title or a label."""
    places = [at for at, cell in enumerate(upper) if cell.strip()]
    names = _filled(upper)
    return (
        1 < len(names) < len(_filled(header))
        and (places != [0, 1] or not _LABEL.search(names[0]))
        and all(_filled(header[at : at + 1]) for at in places)
        and not any(_NO_GROUP.search(name) or is_value(name) for name in names)
        and not any(map(is_value, _filled(header)))
    )


def _header_of(top: Sequence[Row], file: SourceFile) -> _Header:
    """The header among the first rows, joined with its rows of groups and units."""
    index = _header_index(top, file)
    if index is None:
        return _Header()
    start = index
    end = index + 1
    header = top[start][1]
    groups: Sequence[str] = ()
    if file.header_row is None and not text_field({*map(field_name, header)}):
        while end + 1 < len(top) and (joined := joined_header(header, top[end][1])):
            header = _keeping_fields(top[end][1], joined)
            end = end + 1
        upper = top[start - 1][1] if start else []
        if (
            any(upper[header.index(next(filter(None, header))) + 1 :])
            and not upper[0].endswith(":")
            and (joined := joined_header(upper, header))
        ):
            header = _keeping_fields(header, joined)
            start = start - 1
        elif end == start + 1 and _is_above(top[:end]) and _names_groups(upper, header):
            groups = upper
            start = start - 1
            file.note(f"guessed: this row names groups of columns; {_OVERRIDE}", top[start][0])
    if end < len(top) - 1 and (joined := with_units(header, top[end][1], top[end + 1][1])):
        header = _keeping_fields(header, joined)
        end = end + 1
    return _Header(header, start, end, groups)


def _without_columns(row: Row, columns: frozenset[int]) -> Row:
    at, cells = row
    return at, type(cells)(without(cells, columns))


def _with_margins(header: Sequence[str], rows: Sequence[Row], margins: Margins) -> list[str]:
    """The header with the cells beside its rows, which name the remarks below them."""
    names = dict(enumerate(header))
    for at in margins.columns - margins.legend:
        beside = (cell for _, cells in rows for cell in _filled(cells[at : at + 1]))
        if name := " ".join(dict.fromkeys(beside)):
            names[at] = name
    return [names.get(at, "") for at in range(max(names, default=-1) + 1)]


def _read_table(rows: Iterable[Row | Fault], file: SourceFile) -> Iterator[ReadResult]:
    rows = _without_fillers(rows, file)
    first = [*islice(rows, TOP + (file.header_row or 0))]
    top = [row for row in first if not isinstance(row, Fault)]
    yield from (row for row in first if isinstance(row, Fault) and not top)
    if not top:
        return
    margins = margins_of([cells for _, cells in top])
    inner = [_without_columns(row, margins.columns) for row in top]
    header, start, end, groups = _header_of(inner, file)
    header = _with_margins(header, top[start:end], margins)
    if re.search("nn-+nn", shape := "".join("n" if name.strip() else "-" for name in header)):
        gap = shape.index("n-") + 1
        if not any(_filled(cells[gap : gap + 1]) for _, cells in top):
            file.note(
                "several tables seem to stand side by side; each row is read across them",
                top[start][0],
            )
    above = {at for at, _ in top[:end]}
    title_rows = (without(cells, margins.legend) for _, cells in top[:start])
    title = " ".join(cell for cells in title_rows for cell in _filled(cells))
    labels = [" ".join(name.split())[:_MAX_NAME] for name in header]
    names = _columns(labels)
    labels = grouped(groups, labels)[: len(labels)]
    has_text = _has_text_column(names, [cells for at, cells in top if at not in above])
    for name in names:
        if (effect := _EFFECTS.get(field_name(name))) and name != field_name(name):
            file.note(f"guessed: the column {name!r} {effect}; rename the column to prevent this")
    remarks = []
    if title and has_text:
        shown = title if len(title) <= 200 else f"{title[:200]}…"
        file.note(f"left out: the rows above the header, {shown!r}", top[0][0], start)
        title = ""
    elif len(title) > _MAX_NAME:  # too long to repeat above each row
        remarks.append(title)
        title = ""
    caption = (title,) if title else ()
    used: set[int] = set()
    is_personal = False
    for row in chain(first, rows):
        if isinstance(row, Fault):
            yield row
            continue
        at, cells = row
        if margins.legend:
            remarks += filter(None, [text_in(cells, margins.legend)])
            cells = without(cells, margins.legend)
        if at in above or not _filled(cells):
            continue
        used.update(column for column, cell in enumerate(cells) if cell.strip())
        if has_text and _is_total(cells):
            file.note("left out: rows of totals", at)
            continue
        found = _piece((at, cells), names, labels, file, has_text=has_text)
        if isinstance(found, Piece):
            is_personal |= _is_restricted(found)
            found = replace(found, caption=caption) if caption else found
        yield found
    if not used:
        file.note(f"left out: the header, which has no rows below it; {_OVERRIDE}", top[0][0])
        return
    remarks += remarks_in_header(header, used, margins)
    for piece in split([Block(0, remarks)] if remarks else ()):
        text = file.without_embedded(piece.text, top[start][0])
        yield Piece(top[start][0], text, caption=caption, is_personal=is_personal)


def _is_restricted(row: Piece) -> bool:
    """Whether a row is not for everyone, so that the remarks on its table are not either."""
    return row.is_personal or "user_id" in row.fields or row.fields.get("visibility") == "private"


def _has_text_column(names: Sequence[str], rows: Sequence[Sequence[str]]) -> bool:
    """Whether a column is the text of its row, unlike the optional `Message` of an order."""
    fields = [*map(field_name, names)]
    text = text_field({*fields})
    own = {*filter(is_fact, fields)} - {text}
    if text is None or not own:
        return text is not None
    at = fields.index(text)
    is_filled = sum(any(map(str.strip, row[at : at + 1])) for row in rows) >= len(rows) * 3 / 4
    is_written = not {*WRITER, "role"}.isdisjoint(fields)
    is_named = text in ("content", "text", "memory") or not {*TITLE}.isdisjoint(fields)
    return is_filled and (is_written or is_named or len(own) < 2)


def _is_total(cells: Sequence[str]) -> bool:
    first, *others = _filled(cells)
    return bool(_TOTAL.fullmatch(first) and others) and all(map(VALUE.fullmatch, others))


def _header_index(top: Sequence[Row], file: SourceFile) -> int | None:
    """The index of the header among the first rows; None if there is none."""
    if file.header_row is not None:
        numbers = (_number(at) for at, _ in top)
        found = (index for index, number in enumerate(numbers) if number >= file.header_row)
        return next(found, None) if file.header_row else None
    filled = [_filled(cells) for _, cells in top]
    width = sorted(map(len, filled))[len(filled) * 2 // 3]
    named = [
        (len(names & _KNOWN), -index)
        for index, cells in enumerate(filled)
        if text_field(names := {field_name(cell[:_MAX_NAME]) for cell in cells})
        and _can_be_header(cells)
        and (index == 0 or names & _KNOWN or _is_below_titles(filled, index))
    ]
    # Full rows above a later candidate are data, unless that row names several known fields.
    named = [
        each for each in named if each[0] > 1 or -each[1] < 3 or _is_below_titles(filled, -each[1])
    ]
    if named:
        index = -max(named)[1]
        if index:
            file.note(f"guessed: this row is the header; {_OVERRIDE}", top[index][0])
        return index
    index = next(at for at, cells in enumerate(filled) if not _is_title(cells, width))
    if _is_group_row([cells for _, cells in top[index : index + 4]]):
        index += 1
    below = [*chain(*filled[index + 1 : index + 2])]
    is_header = _can_be_header(filled[index], below) and not _is_form(filled[index:])
    is_header |= isinstance(top[index][1], Bold)
    if not is_header or (width == 1 and len(filled[index][0].split()) > 2):
        file.note(f"guessed: the table has no header; {_OVERRIDE}", top[0][0])
        return None
    is_evident = isinstance(top[index][1], Bold) or any(map(is_value, chain(*filled[index + 1 :])))
    if not is_evident and (index or len({*map(field_name, filled[index])} & _KNOWN) < 2):
        shown = ", ".join(filled[index])[:80]
        file.note(f"guessed: this row is the header ({shown}); {_OVERRIDE}", top[index][0])
    return index


def _is_group_row(rows: Sequence[Sequence[str]]) -> bool:
    """Whether the first row only looks like the header: the second has names above the values."""
    return (
        len(rows) > 2
        and _names_groups(rows[0], rows[1])
        and not (joined_header(rows[0], rows[1]) or with_units(*rows[:3]))
        and any(
            is_value(cell.strip()) and name.strip().upper() not in _MISSING
            for name, cell in zip(rows[1], rows[-1], strict=False)
        )
    )


def _is_form(rows: Sequence[Sequence[str]]) -> bool:
    """Whether each row is a label and its value, so that the second column has all kinds."""
    if len(rows) < 3 or {*map(len, rows)} != {2} or _has_digit([row[0] for row in rows]):
        return False
    kinds = {(is_value(row[1]), bool(DATE_OR_TIME.fullmatch(row[1]))) for row in rows[1:]}
    return all(row[0].endswith(":") for row in rows) or (len(kinds) == 3 and len(rows) < TOP)


def _is_title(cells: Sequence[str], width: int) -> bool:
    """Whether a row above the header is a title, a label with its value or a row of group names."""
    if len(cells) >= width:
        return False
    return len(cells) * 2 <= width or cells[0].startswith("#") or cells[0].endswith(":")


def _is_below_titles(filled: Sequence[Sequence[str]], index: int) -> bool:
    width = len(filled[index])
    return all(len(cells) < width or cells[0].endswith(":") for cells in filled[:index])


def _can_be_header(cells: Sequence[str], below: Sequence[str] = ()) -> bool:
    """Numbers, dates and addresses are values, but a header may have some, such as years."""
    if max(map(len, cells)) > _MAX_NAME:
        return False
    values = [cell for cell in cells if is_value(cell)]
    if values and all(map(DATE_OR_TIME.fullmatch, values)) and len({*values}) > 1:
        # The columns are periods, unless the row below has such values too.
        return bool(below) and not any(map(DATE_OR_TIME.fullmatch, below))
    return not values or not {field_name(cell) for cell in cells}.isdisjoint(
        {*_KNOWN, "content", "text"}
    )


def _columns(names: Sequence[str]) -> list[str]:
    """The column names; missing and repeated ones get the column number."""
    first = {name: at for at, name in reversed([*enumerate(names)])}
    return [
        name if name and first[name] == at else f"{name or 'column'} {at + 1}"
        for at, name in enumerate(names)
    ]


def _piece(
    row: Row, names: Sequence[str], labels: Sequence[str], file: SourceFile, *, has_text: bool
) -> Piece | Fault:
    at, cells = row
    values = [(number, cell.strip()) for number, cell in enumerate(cells) if cell.strip()]
    if not names:
        return Piece(at, file.without_embedded(", ".join(cell for _, cell in values), at))
    record = {names[n] if n < len(names) else f"column {n + 1}": cell for n, cell in values}
    if values[-1][0] >= len(names):
        if has_text and any(field_name(name) in RESTRICTING for name in names):
            return Fault(
                at, "has more cells than the header; quote cells that contain the separator"
            )
        file.note("a row has more cells than the header; is a separator missing its quotes?", at)
    if has_text:
        found = read_record(dict.fromkeys(names[:50]) | record, at, file, Shape.ROW)
        if isinstance(found, Fault) or found.text:
            return found
        if not any(is_fact(field_name(name)) for name in record):
            return Fault(at, "the text column is empty")
    text = file.without_embedded("\n".join(f"{name}: {cell}" for name, cell in record.items()), at)
    whole = None
    if names != labels or values[-1][0] >= len(names):  # the file has no numbers for its columns
        named = ((cell, "".join(labels[n : n + 1])) for n, cell in values)
        shown = [f"{label}: {cell}" if label else cell for cell, label in named]
        whole = file.without_embedded("\n".join(line for line, _ in groupby(shown)), at)
    known = {name: cell for name, cell in record.items() if field_name(name) in _DESCRIBING}
    found = read_record(known, at, file, Shape.PROPERTIES)
    return found if isinstance(found, Fault) else replace(found, text=text, whole=whole)


_DESCRIBING: Final = frozenset(
    {*_KNOWN - {"id", "title", "name", "role"}, "importance", "pinned", "metadata"}
)
"""Columns that set fields even in a table without a text column."""
