"""Recovers from the lines of a PDF what the file does not say: tables, margins and sentences."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain, pairwise
from typing import Final

from node.importing.parsers.documents.pdf_lines import HYPHEN, Line, Span
from node.importing.parsers.grid import Cell, is_value
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import SourceFile

MAX_COLUMNS: Final = 100
_FOOT: Final = 110
"""Points above the bottom of a page, below which a line can be a footer."""
_WRAPPED: Final = re.compile(r"(?<=[\w,;])[ ]?\n(?=[a-zà-ÿа-я](?![.)] ))")
_CONTROLS: Final = re.compile("[\x00-\x08\x0b-\x1f]")
_BROKEN: Final = re.compile(r"\b(\w+)\ufffe\s?(?=(\w*))")
_PAGE_NUMBER: Final = re.compile(
    r"(?:page|seite|p\.)? ?[-–]? ?#(?: ?(?:of|von|/) ?\d+)? ?[-–]?", re.I
)
_WITH_PAGE_NUMBER: Final = re.compile(r"(?:page|seite) #|[|–—·] #$", re.IGNORECASE)


def _text(line: Line) -> str:
    return " ".join(span.text for span in line)


def drop_margins(pages: Sequence[list[Line]], file: SourceFile) -> None:
    """Remove page numbers and the lines that head or end most pages; those head the text once."""

    def keys(page: list[Line], at: int, number: int) -> Iterator[tuple[str, int | None]]:
        line = page[at]
        text = _text(page[at])[:300]
        # Browsers print their own header and footer last, and close to the text.
        is_added = at >= len(page) - 2 > 2 and not 30 < line[0].base <= page[0][0].base
        is_apart = is_added or not any(_is_near(line, x, 2) for x in page if x is not line)
        is_outside = line[0].base < _FOOT or sum(x[0].base > line[0].base for x in page) < 2
        if is_outside and (is_apart or not _is_row(line)) and (line[1:] or not is_value(text)):
            yield text, None
        for found in re.finditer(r"(?<![\w.,])\d{1,5}(?![\w.,])", text):
            rest = f"{text[: found.start()]}#{text[found.end() :]}"
            is_own = found[0] in (line[0].text, line[-1].text) or line[0].base < _FOOT
            is_last = is_apart and is_outside and (is_own or re.search(r" # ?(/|of) ?\d+$", rest))
            if is_last or _PAGE_NUMBER.fullmatch(rest) or _WITH_PAGE_NUMBER.search(rest):
                yield rest, int(found[0]) - number

    edges = []
    for number, page in enumerate(pages):
        order = sorted(range(len(page)), key=lambda at: page[at][0].base)
        edges.append({at: {*keys(page, at, number)} for at in {*order[:2], *order[-2:]}})
    counts = Counter(key for edge in edges for key in set().union(*edge.values()))
    running = {key for key, count in counts.items() if count >= max(2, len(pages) * 0.4)}
    seen: set[tuple[str, int | None]] = set()
    once: list[Line] = []
    for page, edge in zip(pages, edges, strict=True):
        for at in sorted(edge, reverse=True):
            if found := edge[at] & running:
                line = page.pop(at)
                if found & seen or any(_PAGE_NUMBER.fullmatch(text) for text, _ in found):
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
        last = places[-1][-1]
    # A name that is aligned otherwise than its numbers seems to be a column of its own.
    for at in reversed(range(len(columns) - 1)):
        is_taken = any(is_value(row[at]) or (row[at] and row[at + 1]) for row in rows)
        if (
            any(row[at] for row in rows[:2])
            and not is_taken
            and not any(row[at] for row in rows[3:-1])
        ):
            for row in rows:
                row[at : at + 2] = [row[at] or row[at + 1]]
    return rows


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
