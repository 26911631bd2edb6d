"""Recovers from the positions of PDF text what the file does not say: cells, marks and margins."""

from __future__ import annotations

import ctypes
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from typing import Any, Final, NamedTuple, TypeAlias

from pypdfium2 import raw

from node.importing.parsers.grid import Cell, is_value
from node.importing.parsers.outline import Outline
from node.importing.parsers.piece import SourceFile

HYPHEN: Final = "\ufffe"
"""PDFium's mark for a hyphen at the end of a line."""
_TOKEN: Final = re.compile(r"\n|\d|[^\s\d\ufffe]+\ufffe?|\ufffe")
_WRAPPED: Final = re.compile(r"(?<=[\w,;])[ ]?\n(?=[a-zà-ÿа-я])")
_CONTROLS: Final = re.compile("[\x00-\x08\x0b-\x1f]")
_BROKEN: Final = re.compile(r"\b(\w+)\ufffe\s?(?=(\w*))")
_PAGE_NUMBER: Final = re.compile(
    r"(?:page|seite|p\.)? ?[-–]? ?#(?: ?(?:of|von|/) ?\d+)? ?[-–]?", re.I
)


class Span(NamedTuple):
    """Text without a wide gap."""

    text: str
    left: float
    right: float


Line: TypeAlias = list[Span]


def lines_of(layer: Any) -> list[Line]:
    """The lines of a page. A gap ends a span, and a raised or lowered digit is marked."""
    count = layer.count_chars()
    text = layer.get_text_range()
    if len(text) != count:  # the indexes must be those of the characters
        codes = (raw.FPDFText_GetUnicode(layer, at) for at in range(count))
        text = "".join(HYPHEN if code == 2 else chr(min(code, 0x10FFFF)) for code in codes)
    lines: list[Line] = [[]]
    box, x, y = raw.FS_RECTF(), ctypes.c_double(), ctypes.c_double()
    base = size = end = 0.0
    stop, is_broken, handle = 0, False, layer.raw
    for found in _TOKEN.finditer(text):
        word, at = found[0], found.start()
        if word == "\n":
            is_broken = True
            continue
        raw.FPDFText_GetLooseCharBox(handle, at, box)
        raw.FPDFText_GetCharOrigin(handle, at, x, y)
        left, height, line = box.left, box.top - box.bottom, lines[-1]
        if len(word) > 1:
            raw.FPDFText_GetLooseCharBox(handle, found.end() - 1, box)
        gap, rise, em = left - end, y.value - base, max(size, height)
        is_upright = not 0.1 < raw.FPDFText_GetCharAngle(handle, at) < 6.2
        is_beside = abs(rise) < 0.6 * em and gap > -0.5 * em
        is_new = not is_beside and (is_broken or (is_upright and abs(rise) >= 0.9 * em))
        if line and (is_new or (is_broken and not is_upright)):
            lines.append(line := [])
        if not line or (is_upright and gap > 0.7 * em):
            line.append(Span(word, left, box.right))
        else:
            before, joint = line[-1].text, " " * (at > stop)
            if is_upright and abs(rise) > 0.15 * em and gap < 0.15 * em and height < 0.9 * size:
                is_digits = before[-1].isdigit() and word[0].isdigit()
                joint = "^" if rise > 0 and (word[0].isdigit() or word in "-−") else "_" * is_digits
            elif (
                is_upright
                and before[-1].isdigit()
                and word.isdigit()
                and (gap > 0.2 * em or abs(rise) > 0.15 * em)
            ):
                joint = " "
            line[-1] = Span(before + joint + word, line[-1].left, box.right)
        base, size, end, stop, is_broken = y.value, height, box.right, found.end(), False
    return [line for line in lines if line]


def _text(line: Line) -> str:
    return " ".join(span.text for span in line)


def drop_margins(pages: Sequence[list[Line]], file: SourceFile) -> None:
    """Remove page numbers, and all but the first of the lines that head or end most pages."""

    def keys(line: Line, number: int) -> Iterator[tuple[str, int | None]]:
        text = _text(line)[:300]
        if not _is_row(line) and (len(line) > 1 or not is_value(text)):
            yield text, None
        for found in re.finditer(r"(?<![\w.,])\d{1,5}(?![\w.,])", text):
            rest = f"{text[: found.start()]}#{text[found.end() :]}"
            if _PAGE_NUMBER.fullmatch(rest) or re.search(r"(?i)(page|seite) #|[|–—·] #$", rest):
                yield rest, int(found[0]) - number

    edges = [
        {at: {*keys(page[at], number)} for at in {*range(len(page))[:2], *range(len(page))[-2:]}}
        for number, page in enumerate(pages)
    ]
    counts = Counter(key for edge in edges for key in set().union(*edge.values()))
    running = {key for key, count in counts.items() if count >= max(2, len(pages) * 0.4)}
    seen: set[tuple[str, int | None]] = set()
    for page, edge in zip(pages, edges, strict=True):
        for at in sorted(edge, reverse=True):
            found = edge[at] & running
            is_number = any(
                step is not None and _PAGE_NUMBER.fullmatch(text) for text, step in found
            )
            if found & seen or is_number:
                del page[at]
                file.note("left out: page numbers, and repeated headers and footers")
            seen |= found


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

    outline, prose = Outline(), list[str]()
    for is_row, group in groupby(lines, _is_row):
        rows = [*group]
        cells = _aligned(rows) if is_row and len(rows) > 1 else None
        if is_row and len(rows) > 1:
            file.note(
                "the columns of a table were inferred from the layout; check them"
                if cells
                else "a table or form could not be read by column; its cells are in reading order",
                at,
            )
        if cells:
            outline.paragraph(_WRAPPED.sub(" ", clean("\n".join(prose))))
            outline.table([[Cell(clean(text)) for text in row] for row in cells])
            prose = []
        else:
            prose += (
                (" | " if is_row and len(rows) > 1 else " ").join(s.text for s in row)
                for row in rows
            )
    outline.paragraph(_WRAPPED.sub(" ", clean("\n".join(prose))))
    return outline


def _aligned(rows: Sequence[Line]) -> list[list[str]] | None:
    """The cells by column; None unless clear gaps divide the columns in all rows."""
    starts, end = list[float](), float("-inf")
    for span in sorted((span for row in rows for span in row), key=lambda each: each.left):
        if span.left > end:
            starts.append(span.left)
        end = max(end, span.right)
    if len(starts) > min(100, max(map(len, rows)) + 1):
        return None
    placed = [{sum(start <= s.left for start in starts) - 1: s.text for s in row} for row in rows]
    if any(len(cells) < len(row) for cells, row in zip(placed, rows, strict=True)):
        return None
    return [[cells.get(column, "") for column in range(len(starts))] for cells in placed]


def join_sentences(pages: Sequence[list[Line]]) -> None:
    """Move the end of a sentence back to the page on which the sentence starts."""
    for page, following in pairwise(pages):
        if not page or not following or _is_row(page[-1]) or _is_row(following[0]):
            continue
        last, first = _text(page[-1]), _text(following[0])
        is_open = last[-1].isalnum() or last[-1] in f",-{HYPHEN}"
        if is_open and (first[0].islower() or (len(last) > 50 and last[-1].islower())):
            for count, line in enumerate(following[:6]):
                if end := re.search(r"[.!?][\"”)]?(?: |$)", text := _text(line)):
                    page += [*following[:count], [Span(text[: end.end()].strip(), 0, 0)]]
                    rest = text[end.end() :]
                    following[: count + 1] = [[Span(rest, 0, 0)]] if rest else []
                    break
