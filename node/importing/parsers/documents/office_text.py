"""The text of Word's and PowerPoint's XML, with the formatting that changes its meaning."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from mammoth.docx.dingbats import dingbats

from node.importing.parsers.documents.container import linked
from node.importing.parsers.documents.numbering import Numbering, inherited, setting
from node.importing.parsers.outline import raised
from node.importing.parsers.piece import SourceFile

SKIPPED: Final = frozenset({"pPr", "rPr", "del", "moveFrom", "Fallback", "sdtPr", "rt"})
"""Formatting, tracked deletions, and the second copy of a drawing for older programs."""
_SIGNS: Final = {"tab": "\t", "ptab": "\t", "br": "\n", "cr": "\n", "noBreakHyphen": "-"}
_LINK: Final = "{http://schemas.openxmlformats.org/officeDocument/2006/relationships}id"
_OFF: Final = (None, "0", "false", "off", "noStrike")
_EQUATIONS: Final = {"sup": "^{}", "sub": "_{}", "num": " {}", "den": "/{} ", "lim": "_{} "}


def name_of(element: Any) -> str:
    return str(element.tag).rpartition("}")[2]


def _own(element: Any, path: str, default: str = "") -> str:
    """The value of a setting in any namespace."""
    found = element.find("/".join(f"{{*}}{name}" for name in path.split("/")))
    return default if found is None else str(next(iter(found.values()), "1"))


def _grouped(text: str) -> str:
    return text if re.fullmatch(r"[\d.]+|\w", text := text.strip()) else f"({text})"


@dataclass
class OfficeText:
    """Call it with the elements of a document in their order."""

    file: SourceFile
    links: Mapping[str, str]
    styles: Mapping[str | None, Any] = field(default_factory=dict)
    numbering: Numbering | None = None
    commented: dict[str | None, str] = field(default_factory=dict)  # by the id of the comment
    _style: str | None = None  # of the open paragraph

    def __call__(self, element: Any) -> str:
        name = name_of(element)
        if name == "t":
            return element.text or ""
        if name in SKIPPED or name in _SIGNS:
            return _SIGNS.get(name, "")
        if name == "p":
            _, marker, text = self.paragraph(element)
            return f"{marker} {text}\n" if marker and text else f"{text}\n"
        if name in ("footnoteReference", "endnoteReference"):
            return f"[{setting(element, '', 'id')}]"
        if name == "sym":
            return self._symbol(
                setting(element, "", "font"), int(setting(element, "", "char") or "0", 16)
            )
        if name == "checkBox":
            return (
                "[ ] "
                if _own(element, "checked", _own(element, "default", "0")) in _OFF
                else "[x] "
            )
        if name == "ddList":
            entries = [setting(each, "") or "" for each in element.iter("{*}listEntry")]
            return "".join(entries[int(_own(element, "result", "0")) :][:1])
        if name == "sdt" and _own(element, "sdtPr/showingPlcHdr", "0") not in _OFF:
            return ""  # the prompt of a field that nobody filled in
        parts = [self(child) for child in element]
        if "/math}" in str(element.tag):
            return self._equation(element, name, parts)
        text = "".join(parts)
        if name == "r" and text.strip():
            return self._run(element, text)
        if name == "hyperlink":
            return linked(text, self.links.get(element.get(_LINK), ""))
        return f"\n{text}" if name == "txbxContent" else text

    def paragraph(self, element: Any) -> tuple[int, str, str]:
        """The depth in a list, the list marker and the text."""
        is_gone = setting(element, "pPr/rPr/del") is not None
        depth, marker = self.numbering.next(element) if self.numbering and not is_gone else (0, "")
        outer, self._style = self._style, setting(element, "pPr/pStyle")
        text = "".join([self(child) for child in element]).replace("~~~~", "")
        # A superscript ends with \0, so that it neither splits in two nor joins a following digit.
        text = re.sub(r"\0(?=\d)", " ", text.replace("\0^", "")).replace("\0", "").strip()
        self._style = outer
        for mark in element.iter("{*}commentRangeStart", "{*}commentReference"):
            self.commented.setdefault(setting(mark, "", "id"), text)
        return depth, marker, text

    def _run(self, run: Any, text: str) -> str:
        if len(run) == 1 and not self._style:
            return text
        owners = [
            run,
            *inherited(setting(run, "rPr/rStyle"), self.styles),
            *inherited(self._style, self.styles),
        ]
        word = {
            name_of(each): each for owner in owners[::-1] for each in owner.iterfind("{*}rPr/*")
        }
        slide: Any = next(run.iterchildren("{*}rPr"), {})
        if setting(word.get("vanish"), "") not in _OFF:
            self.file.note("left out: hidden text")
            return ""
        font = setting(word.get("rFonts"), "", "ascii") or word.get("latin", {}).get("typeface")
        is_symbol = font in ("Symbol", "Wingdings", "Wingdings 2", "Webdings")
        text = re.sub(
            "[!-ÿ\uf020-\uf0ff]" if is_symbol else "[\uf020-\uf0ff]",
            lambda sign: self._symbol(word.get("sym", {}).get("typeface", font), ord(sign[0])),
            text,
        )
        position = setting(word.get("vertAlign"), "") or slide.get("baseline", "0")
        if position == "superscript" or position[0] in "123456789":
            text = f"{raised(text)}\0" if raised(text) != text else text
        elif (position == "subscript" or position[0] == "-") and text[0].isdigit():
            before = run.getprevious()
            text = (
                f"_{text}"
                if before is not None and "".join(before.itertext())[-1:].isdigit()
                else text
            )
        strikes = (
            setting(word.get("strike"), ""),
            setting(word.get("dstrike"), ""),
            slide.get("strike"),
        )
        if any(each not in _OFF for each in strikes):
            text = text.replace(text.strip(), f"~~{text.strip()}~~", 1)
        return linked(text, self.links.get(word.get("hlinkClick", {}).get(_LINK), ""))

    def _symbol(self, font: str | None, code: int) -> str:
        found = dingbats.get((font, code & 0xFF))
        if found is None:
            self.file.note("replaced by \ufffd: characters of an unknown symbol font")
        return chr(found or 0xFFFD)

    def _equation(self, element: Any, name: str, parts: list[str]) -> str:
        """An equation on one line, with brackets wherever its layout groups something."""
        text, filled = "".join(parts), [part for part in parts if part]
        if name in _EQUATIONS:
            return text and _EQUATIONS[name].format(_grouped(text))
        if name == "d":
            start, end = _own(element, "dPr/begChr", "("), _own(element, "dPr/endChr", ")")
            return start + _own(element, "dPr/sepChr", "|").join(filled) + end
        if name == "rad" and filled:
            return f"root({', '.join(filled)})" if filled[1:] else f"√{_grouped(text)} "
        if name == "nary":
            return f"{_own(element, 'naryPr/chr', '∫')}{''.join(parts[:-1])} {parts[-1]}"
        if name in ("acc", "bar"):
            return text + _own(element, "accPr/chr", "\u0302" if name == "acc" else "\u0305")
        if name in ("sSup", "sSub", "sSubSup", "sPre", "fName"):
            return f"{text} "
        between = {"mr": ", ", "m": "; ", "eqArr": "; ", "oMathPara": "\n"}.get(name, "")
        return between.join(filled).strip() if name == "oMath" else between.join(filled)
