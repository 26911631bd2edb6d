"""Recovers from the lines of a PDF what the file does not say: tables, margins and sentences."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain, pairwise
from typing import Final, NamedTuple

from node.importing.parsers.documents.pdf_lines import HYPHEN, Line, Span
from node.importing.parsers.grid import DATE_OR_TIME, Cell, is_value
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import SourceFile

MAX_COLUMNS: Final = 100
_FOOT: Final = 110
"""Points above the bottom of a page, below which a line can be a footer."""
_BROWSER_FOOT: Final = 30
"""Points above the bottom of a page, within which a browser prints its footer."""
_SAME_EDGE: Final = 1.5
"""Points by which the edges of aligned cells may differ."""
_MARGIN_LINES: Final = 2
"""The lines at the top of a page that can be a header, and at its bottom a footer."""
_MARGIN_CHARS: Final = 300
"""The start of a line that is compared, which bounds the work for a line full of numbers."""
_RUNNING_SHARE: Final = 0.4
"""The share of pages that repeat a header. It is below half, as odd and even pages may differ."""
_NUMBER: Final = re.compile(r"(?<![\w.,])\d{1,5}(?![\w.,])")
_OF_TOTAL: Final = re.compile(r" # ?(/|of) ?\d+$")
_WRAPPED: Final = re.compile(r"(?<=[\w,;])[ ]?\n(?=[a-zà-ÿа-я](?![.)] ))")
_CONTROLS: Final = re.compile("[\x00-\x08\x0b-\x1f]")
_BROKEN: Final = re.compile(r"\b(\w+)\ufffe\s?(?=(\w*))")
_PAGE_NUMBER: Final = re.compile(
    r"(?:page|seite|p\.)? ?[-–]? ?#(?: ?(?:of|von|/) ?\d+)? ?[-–]?", re.I
)
_WITH_PAGE_NUMBER: Final = re.compile(r"(?:page|seite) #|[|–—·] #$", re.IGNORECASE)


def _text(line: Line) -> str:
    return " ".join(span.text for span in line)


class _MarginKey(NamedTuple):
    """What a header or footer has in common with those of other pages."""

    text: str
    """The line, with `#` in place of a page number."""
    page_offset: int | None = None
    """The printed page number minus the index of the page, which is the same on every page."""


def _is_added_by_browser(page: list[Line], at: int) -> bool:
    """Whether a line is a browser's header or footer, which it draws last and close to the text."""
    own_lines = len(page) - 2  # without that header and footer
    if at < own_lines or own_lines <= _MARGIN_LINES:
        return False
    height = page[at][0].base
    top_of_text = page[0][0].base
    return not _BROWSER_FOOT < height <= top_of_text


def _margin_keys(page: list[Line], at: int, page_index: int) -> Iterator[_MarginKey]:
    """The ways in which a line may repeat on other pages: as it is, or with a page number."""
    line = page[at]
    text = _text(line)[:_MARGIN_CHARS]
    has_neighbour = any(_is_near(line, other, heights=2) for other in page if other is not line)
    is_apart = not has_neighbour or _is_added_by_browser(page, at)
    is_at_foot = line[0].base < _FOOT
    lines_above = sum(other[0].base > line[0].base for other in page)
    is_in_margin = is_at_foot or lines_above < _MARGIN_LINES
    is_in_table = _is_row(line) and not is_apart
    is_lone_value = len(line) == 1 and is_value(text)
    if is_in_margin and not is_in_table and not is_lone_value:
        yield _MarginKey(text)

    for number in _NUMBER.finditer(text):
        template = f"{text[: number.start()]}#{text[number.end() :]}"
        is_outer_cell = number[0] in (line[0].text, line[-1].text)
        stands_out = is_outer_cell or is_at_foot or _OF_TOTAL.search(template)
        is_placed_like_page_number = is_apart and is_in_margin and stands_out
        reads_like_page_number = _PAGE_NUMBER.fullmatch(template) or _WITH_PAGE_NUMBER.search(
            template
        )
        if is_placed_like_page_number or reads_like_page_number:
            yield _MarginKey(template, page_offset=int(number[0]) - page_index)


def drop_margins(pages: Sequence[list[Line]], file: SourceFile) -> None:
    """Remove page numbers and the lines that head or end most pages; those head the text once."""
    edges = []  # for each page, the keys of its outermost lines
    for page_index, page in enumerate(pages):
        bottom_up = sorted(range(len(page)), key=lambda at: page[at][0].base)
        outermost = {*bottom_up[:_MARGIN_LINES], *bottom_up[-_MARGIN_LINES:]}
        edges.append({at: set(_margin_keys(page, at, page_index)) for at in outermost})
    counts = Counter(key for edge in edges for key in set().union(*edge.values()))
    min_pages = max(2, len(pages) * _RUNNING_SHARE)
    running = {key for key, count in counts.items() if count >= min_pages}
    seen: set[_MarginKey] = set()
    once: list[Line] = []
    for page, edge in zip(pages, edges, strict=True):
        for at in sorted(edge, reverse=True):
            if found := edge[at] & running:
                line = page.pop(at)
                if found & seen or any(_PAGE_NUMBER.fullmatch(key.text) for key in found):
                    file.note("left out: page numbers, and repeated headers and footers")
                else:
                    once.append([line[0]._replace(text=_text(line))])
                seen |= found
    pages[0][:0] = sorted(once, key=lambda line: -line[0].base)


def _is_near(one: Line, two: Line, heights: float) -> bool:
    return abs(one[0].base - two[0].base) < heights * max(one[0].size, two[0].size)


def _is_row(line: Line) -> bool:
    """Whether a line has cells, rather than a bullet or a number and its text."""
    return len(line) > 2 or (
        len(line) == 2 and not re.fullmatch(r"\W|\(?\w{1,3}[.)]", line[0].text)
    )


def outline_of(lines: Sequence[Line], words: set[str], file: SourceFile, at: str) -> Outline:
    """The paragraphs and tables of a page; `words` has the file's words with a hyphen."""

    def mend(found: re.Match[str]) -> str:
        whole = f"{found[1]}-{found[2]}"
        is_real = not (found[1][-1].isalpha() and found[2][:1].islower()) or whole.lower() in words
        return found[1] + "-" * is_real

    def clean(text: str) -> str:
        text = _BROKEN.sub(mend, _CONTROLS.sub("", text)).replace(HYPHEN, "-")
        return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")

    outline = Outline()
    prose = list[str]()
    start = 0
    while start < len(lines):
        rows = lines[start : _end_of_table(lines, start)]
        start += len(rows)
        if sum(map(_is_row, rows)) < 2:
            prose += map(_text, rows)
        elif cells := _cells(rows):
            file.note("the columns of a table were inferred from the layout; check them", at)
            outline.paragraph(_WRAPPED.sub(" ", clean("\n".join(prose))))
            outline.table([[Cell(clean(text)) for text in row] for row in cells])
            prose = []
        else:
            file.note(
                "a table or form could not be read by column; its cells are in reading order", at
            )
            prose += (" | ".join(span.text for span in row) for row in rows)
    outline.paragraph(_WRAPPED.sub(" ", clean("\n".join(prose))))
    return outline


def _end_of_table(lines: Sequence[Line], start: int) -> int:
    """The index after the rows that begin at `start`, with the lines of their wrapped cells."""
    end = start + 1
    full = lines[start]
    lowest = lines[start]
    for at in range(start + 1, len(lines)) if _is_row(full) or _goes_on(lines, start) else ():
        line = lines[at]
        is_beside = lowest[0].base <= line[0].base <= lines[start][0].base + 2 * line[0].size
        if at > end + 12 or not (is_beside or _is_near(lowest, line, 4)):
            break
        if _is_row(line):
            end = at + 1
            full = max(full, line, key=len)
        elif sum(_overlap(line[0], span) for span in full) > 1:
            break  # a sentence across the columns
        elif line[0].left > full[0].right and (is_beside or _is_near(lowest, line, 1.6)):
            end = at + 1
        elif not (_is_near(lowest, line, 2) or _goes_on(lines, at)):
            break  # a heading
        lowest = min(lowest, line, key=lambda each: each[0].base)
    return end


def _goes_on(lines: Sequence[Line], at: int) -> bool:
    """Whether the next line stands to the right of a line, as the next cell of a row does."""
    following = lines[at + 1 : at + 2]
    return any(x[0].left > lines[at][-1].right and _is_near(lines[at], x, 3) for x in following)


def _overlap(one: Span, two: Span) -> bool:
    return one.left < two.right and two.left < one.right


def _columns(rows: Sequence[Line]) -> list[Span]:
    """The extent of each column. The fullest rows come first; others may have merged cells."""
    columns: list[Span] = []
    for span in chain(*sorted(rows, key=len, reverse=True)):
        found = [at for at, column in enumerate(columns) if _overlap(span, column)]
        if not found and len(columns) <= MAX_COLUMNS:
            columns.append(span)
        elif len(found) == 1:
            _, left, right, *rest = columns[found[0]]
            columns[found[0]] = Span("", min(left, span.left), max(right, span.right), *rest)
    return sorted(columns, key=lambda column: column.left)


def _cells(lines: Sequence[Line]) -> list[list[str]] | None:
    """The cells by row and column; None unless each has a place of its own."""
    columns = _columns(lines)
    if len(columns) > min(MAX_COLUMNS, 2 * max(map(len, lines))):
        return None
    rows: list[list[str]] = []
    spans_by_column: list[list[Span]] = [[] for _ in columns]
    last = len(columns)
    for line in lines:
        places = [[at for at, each in enumerate(columns) if _overlap(s, each)] for s in line]
        if not all(places) or any(one[-1] >= two[0] for one, two in pairwise(places)):
            return None
        # A row is drawn cell by cell, so a wrapped cell is continued before the next one starts.
        first = places[0][0]
        if first < last or (first == last == 0 and not line[0].text[0].islower()):
            rows.append([""] * len(columns))
        for span, covered in zip(line, places, strict=True):
            for at in covered[:1] if is_value(span.text) else covered:
                rows[-1][at] = f"{rows[-1][at]}\n{span.text}".strip()
                spans_by_column[at].append(span)
        last = places[-1][-1]
    for at in reversed(_split_columns(rows, [*map(_has_room_on_left, spans_by_column)])):
        for row in rows:
            row[at : at + 2] = [row[at] or row[at + 1]]
    return rows


def _split_columns(rows: Sequence[Sequence[str]], has_room_on_left: Sequence[bool]) -> list[int]:
    """The first index of each two neighbours that are one column, in ascending order.

    A heading that is aligned otherwise than its values seems to be a column of its own. As many
    headings as possible get values, and in doubt those whose alignment leaves room for them.
    """
    columns = [*zip(*rows, strict=True)]
    best: list[tuple[int, int, list[int]]] = [(0, 0, [])] * 2  # of the columns before each index
    for at, (left, right) in enumerate(pairwise(columns)):
        choices = [best[-1]]
        pairs, aligned, starts = best[-2]
        if _heads(left, right):
            choices.append((pairs + 1, aligned + has_room_on_left[at + 1], [*starts, at]))
        elif _heads(right, left):
            choices.append((pairs + 1, aligned + (not has_room_on_left[at]), [*starts, at]))
        best.append(max(choices))
    return best[-1][2]


def _heads(heading: Sequence[str], values: Sequence[str]) -> bool:
    """Whether one column has only the heading of another, and perhaps its unit or a last remark."""
    first = next((at for at, cell in enumerate(heading) if cell), len(heading))
    is_period = DATE_OR_TIME.fullmatch(heading[0]) and not any(map(DATE_OR_TIME.fullmatch, values))
    return (
        first < 2
        and not any(values[: first + 1])
        and not any(heading[3:-1])
        and not any(map(is_value, heading[1:] if is_period else heading))
        and not any(one and two for one, two in zip(heading, values, strict=True))
    )


def _has_room_on_left(spans: Sequence[Span]) -> bool:
    """Whether the cells of a column are centred or flush right, as numbers are in doubt."""
    if not spans:
        return False
    lefts = [span.left for span in spans]
    rights = [span.right for span in spans]
    if max(lefts) - min(lefts) > _SAME_EDGE:
        return True
    return max(rights) - min(rights) <= _SAME_EDGE and is_value(spans[0].text)


def join_sentences(pages: Sequence[list[Line]]) -> None:
    """Move the end of a sentence back to the page on which the sentence starts."""
    for page, following in pairwise(pages):
        if not page or not following or _is_row(page[-1]) or _is_row(following[0]):
            continue
        last = _text(page[-1])
        first = _text(following[0])
        is_open = last[-1].isalnum() or last[-1] in f",-{HYPHEN}"
        if is_open and (first[0].islower() or (len(last) > 50 and last[-1].islower())):
            for count, line in enumerate(following[:6]):
                if end := re.search(r"[.!?][\"”)]?(?: |$)", text := _text(line)):
                    page += [*following[:count], [line[0]._replace(text=text[: end.end()].strip())]]
                    rest = text[end.end() :]
                    following[: count + 1] = [[line[0]._replace(text=rest)]] if rest else []
                    break
