"""The lines of a PDF page, with what only positions tell: cell borders, raised and struck text."""

from __future__ import annotations

import ctypes
import re
from collections import defaultdict
from math import inf
from typing import Any, Final, NamedTuple, TypeAlias

from pypdfium2 import raw

HYPHEN: Final = "\ufffe"
"""PDFium's mark for a hyphen at the end of a line."""
_TOKEN: Final = re.compile(r"\n|\d|[^\s\d\ufffe]+\ufffe?|\ufffe")
_THIN: Final = 2.5  # points


class Span(NamedTuple):
    """Text without a wide gap or a border in it."""

    text: str
    left: float
    right: float
    base: float  # the height of its baseline on the page
    size: float


Line: TypeAlias = list[Span]


class _Rules:
    """The thin lines that a page draws, by the whole point at which they stand."""

    def __init__(self, page: Any) -> None:
        self._upright: dict[int, list[tuple[float, float]]] = defaultdict(list)
        self._level: dict[int, list[tuple[float, float]]] = defaultdict(list)
        for path in page.get_objects([raw.FPDF_PAGEOBJ_PATH], max_depth=1):
            left, bottom, right, top = path.get_bounds()
            if right - left < _THIN < top - bottom:
                self._upright[round((left + right) / 2)].append((bottom, top))
            elif top - bottom < _THIN < right - left:
                self._level[round(left)].append(((bottom + top) / 2, right))

    def divide(self, one: Span, two: Span) -> bool:
        """Whether a border runs between two words."""
        if not self._upright or two.left - one.right < 0.5:
            return False
        places = range(round(one.right), round(two.left) + 1)[:100]
        found = (each for x in places for each in self._upright.get(x, ())[:500])
        return any(bottom < two.base and top > two.base + two.size / 2 for bottom, top in found)

    def strike(self, word: Span) -> float:
        """Where a line ends that starts with a word and runs through it; -inf without one."""
        places = range(round(word.left) - 3, round(word.left) + 2) if self._level else ()
        found = (each for x in places for each in self._level.get(x, ())[:500])
        return next((end for y, end in found if 0.12 < (y - word.base) / word.size < 0.45), -inf)


def lines_of(page: Any, layer: Any) -> list[Line]:
    """The lines of a page, in the order in which the page draws them."""
    count = layer.count_chars()
    text = layer.get_text_range()
    rules = _Rules(page)
    if len(text) != count:  # the indexes must be those of the characters
        codes = (raw.FPDFText_GetUnicode(layer, at) for at in range(count))
        text = "".join(HYPHEN if code == 2 else chr(min(code, 0x10FFFF)) for code in codes)
    lines: list[Line] = [[]]
    box = raw.FS_RECTF()
    x = ctypes.c_double()
    y = ctypes.c_double()
    last = Span("", 0, 0, 0, 0)
    struck_until = -inf
    stop = 0
    is_broken = False
    handle = layer.raw
    for found in _TOKEN.finditer(text):
        own = found[0]
        at = found.start()
        line = lines[-1]
        if own == "\n":
            is_broken = True
            continue
        raw.FPDFText_GetLooseCharBox(handle, at, box)
        raw.FPDFText_GetCharOrigin(handle, at, x, y)
        left = box.left
        size = max(box.top - box.bottom, 0.1)
        if len(own) > 1:
            raw.FPDFText_GetLooseCharBox(handle, found.end() - 1, box)
        word = Span(own, left, box.right, y.value, size)
        gap = left - last.right
        rise = abs(word.base - last.base)
        em = max(size, last.size)
        is_upright = not 0.1 < raw.FPDFText_GetCharAngle(handle, at) < 6.2
        is_beside = rise < 0.6 * em and gap > -0.5 * em
        is_new = not is_beside and (is_broken or (is_upright and rise >= 0.9 * em))
        if line and (is_new or (is_broken and not is_upright)):
            lines.append(line := [])
        struck_until = max(struck_until if line else -inf, rules.strike(word))
        if is_upright and (left + word.right) / 2 < struck_until:
            word = word._replace(text=f"~~{own}~~")
        if not line or (is_upright and (gap > 0.7 * em or rules.divide(last, word))):
            line.append(word)
        else:
            # PDFium sometimes invents a space between letters that touch.
            is_spaced = at > stop and not (
                is_upright and abs(gap) < 0.05 * em and raw.FPDFText_IsGenerated(handle, stop) == 1
            )
            joint = (_mark(last, word) if is_upright else None) or " " * is_spaced
            line[-1] = Span(
                line[-1].text + joint + word.text, line[-1].left, word.right, *line[-1][3:]
            )
        last = word
        stop = found.end()
        is_broken = False
    return [[*map(_with_joined_strikes, line)] for line in lines if line]


def _mark(last: Span, word: Span) -> str | None:
    """What must stand between two words so that they do not become one number."""
    em = max(last.size, word.size)
    gap = (word.left - last.right) / em
    rise = (word.base - last.base) / em
    is_digits = last.text[-1].isdigit() and word.text[0].isdigit()
    if abs(rise) > 0.15 and gap < 0.15 and word.size < 0.9 * last.size:
        is_power = rise > 0 and (word.text[0].isdigit() or word.text in "-−")
        return "^" if is_power else "_" * is_digits
    return " " if is_digits and (gap > 0.2 or abs(rise) > 0.15) else None


def _with_joined_strikes(span: Span) -> Span:
    return span._replace(text=re.sub("~~( ?)~~", r"\1", span.text)) if "~" in span.text else span


def add_box(lines: list[Line], box: Span) -> bool:
    """Put the state of a check box beside the nearest text on its line, if there is any."""
    near = (
        (max(span.left - box.right, box.left - span.right), row, at)
        for row, line in enumerate(lines)
        for at, span in enumerate(line)
        if 0 < span.base + span.size / 4 - box.base < box.size
    )
    if found := min(near, default=None):
        span = lines[found[1]][found[2]]
        text = f"{box.text} {span.text}" if box.left < span.left else f"{span.text} {box.text}"
        lines[found[1]][found[2]] = span._replace(text=text)
    return found is not None
