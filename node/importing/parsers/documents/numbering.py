"""The automatic numbers of lists and headings, by which a text refers to its clauses."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from node.importing.parsers.outline import written

_WORD: Final = "{http://schemas.openxmlformats.org/wordprocessingml/2006/main}"
_SLIDE_FORMS: Final = {"alphaLc": "a", "alphaUc": "A", "romanLc": "i", "romanUc": "I"}
_WORD_FORMS: Final = {
    "lowerLetter": "a",
    "upperLetter": "A",
    "lowerRoman": "i",
    "upperRoman": "I",
    "decimalZero": "01",
}


def setting(element: Any, path: str, attribute: str = "val") -> str | None:
    """An attribute of the element at `path`; None without the element, empty without a value."""
    for name in filter(None, path.split("/")):
        element = None if element is None else next(element.iterchildren(_WORD + name), None)
    return None if element is None else str(element.get(_WORD + attribute, ""))


def inherited(style_id: str | None, styles: Mapping[str | None, Any]) -> Iterator[Any]:
    """A style, and then the styles that it is based on."""
    for _ in range(10):
        if not style_id or style_id not in styles:
            return
        yield styles[style_id]
        style_id = setting(styles[style_id], "basedOn")


class Numbering:
    """Counts the paragraphs of each list, which must be given in their order."""

    def __init__(self, parts: Sequence[Any], styles: Mapping[str | None, Any]) -> None:
        self._styles = styles
        self._lists, self._kinds = (
            {setting(each, "", key): each for part in parts for each in part.findall(_WORD + name)}
            for name, key in (("num", "numId"), ("abstractNum", "abstractNumId"))
        )
        self._counts: dict[str | None, dict[int, int]] = {}
        self._begun: set[tuple[str | None, int]] = set()

    def next(self, paragraph: Any) -> tuple[int, str]:
        """The depth of a paragraph, and its number, a dash, or nothing if it is in no list."""
        owners = [paragraph, *inherited(setting(paragraph, "pPr/pStyle"), self._styles)]
        name, level = (
            next(filter(None, (setting(each, f"pPr/numPr/{key}") for each in owners)), "0")
            for key in ("numId", "ilvl")
        )
        depth = int(level)
        kind = setting(self._lists.get(name), "abstractNumId")
        if kind not in self._kinds:
            return depth, "" if name == "0" else "-"
        levels = {
            int(setting(each, "", "ilvl") or 0): each
            for owner in (self._kinds[kind], self._lists[name])
            for each in owner.iter(f"{_WORD}lvl")
        }
        starts = {at: int(setting(each, "start") or 1) for at, each in levels.items()}
        counts = {at: count for at, count in self._counts.get(kind, {}).items() if at <= depth}
        counts = {at: start for at, start in starts.items() if at < depth} | counts
        counts[depth] = counts[depth] + 1 if depth in counts else starts.get(depth, 1)
        for each in () if (name, depth) in self._begun else self._lists[name]:
            if setting(each, "", "ilvl") == level and (start := setting(each, "startOverride")):
                counts[depth] = int(start)
        self._counts[kind] = counts
        self._begun.add((name, depth))
        if setting(levels.get(depth), "numFmt") in (None, "bullet"):
            return depth, "-"
        is_legal = setting(levels[depth], "isLgl") is not None

        def number(found: re.Match[str]) -> str:
            at = int(found[1]) - 1
            form = "" if is_legal else setting(levels.get(at), "numFmt")
            return written(counts.get(at, 1), _WORD_FORMS.get(form or ""))

        return depth, re.sub(
            r"%(\d)", number, (setting(levels[depth], "lvlText") or "")[:100]
        ).strip()


class SlideNumbering:
    """Counts the paragraphs of one text box."""

    def __init__(self) -> None:
        self._counts: dict[int, int] = {}

    def next(self, paragraph: Any) -> tuple[int, str]:
        """The depth of a paragraph, and its number if it has one."""
        style = paragraph.find("{*}pPr")
        depth = 0 if style is None else int(style.get("lvl", 0))
        auto = paragraph.find("{*}pPr/{*}buAutoNum")
        kept = depth if auto is not None or paragraph.find("{*}r") is None else depth - 1
        self._counts = {at: count for at, count in self._counts.items() if at <= kept}
        if auto is None or paragraph.find("{*}r") is None:
            return depth, ""
        self._counts[depth] = self._counts.get(depth, int(auto.get("startAt", 1)) - 1) + 1
        return depth, f"{written(self._counts[depth], _SLIDE_FORMS.get(auto.get('type')[:7]))}."
