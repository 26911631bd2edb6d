"""The automatic numbers of Word's lists and headings, by which a text refers to its clauses."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

_WORD: Final = "{http://schemas.openxmlformats.org/wordprocessingml/2006/main}"
_ROMAN: Final = (
    ("", "m", "mm", "mmm"),
    *(
        ("", i, i * 2, i * 3, i + v, v, v + i, v + i * 2, v + i * 3, i + x)
        for i, v, x in (tuple("cdm"), tuple("xlc"), tuple("ivx"))
    ),
)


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
        depth, kind = int(level), setting(self._lists.get(name), "abstractNumId")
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
            return _written(
                counts.get(at, 1), "" if is_legal else setting(levels.get(at), "numFmt")
            )

        return depth, re.sub(
            r"%(\d)", number, (setting(levels[depth], "lvlText") or "")[:100]
        ).strip()


def _written(number: int, form: str | None) -> str:
    if form in ("lowerLetter", "upperLetter") and 0 < number < 4_000:
        text = chr(ord("a") + (number - 1) % 26) * ((number + 25) // 26)
    elif form in ("lowerRoman", "upperRoman") and 0 < number < 4_000:
        text = "".join(signs[int(n)] for signs, n in zip(_ROMAN, f"{number:04}", strict=True))
    else:
        return f"{number:02}" if form == "decimalZero" else str(number)
    return text.upper() if form.startswith("upper") else text
