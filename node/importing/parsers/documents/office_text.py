"""The text of Office documents, with the formatting that changes its meaning."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from mammoth.docx.dingbats import dingbats

from node.importing.parsers.documents.container import linked
from node.importing.parsers.documents.numbering import Numbering, SlideNumbering, inherited, setting
from node.importing.parsers.outline import joined, lowered, raised
from node.importing.parsers.piece import SourceFile

SKIPPED: Final = frozenset({"pPr", "rPr", "del", "moveFrom", "Fallback", "sdtPr", "rt"})
"""Formatting, tracked deletions, and the second copy of a drawing for older programs."""
_SIGNS: Final = {"tab": "\t", "ptab": "\t", "br": "\n", "cr": "\n", "noBreakHyphen": "-"}
_LINK: Final = "{http://schemas.openxmlformats.org/officeDocument/2006/relationships}id"
_LINK_FIELD: Final = re.compile(r'HYPERLINK +"([^"]+)"')
_OFF: Final = (None, "0", "false", "off", "noStrike")
_SYMBOL_FONTS: Final = ("Symbol", "Wingdings", "Wingdings 2", "Wingdings 3", "Webdings")
_SYMBOLS: Final = re.compile("[!-ÿ\uf020-\uf0ff]")
_PRIVATE_SYMBOLS: Final = re.compile("[\uf020-\uf0ff]")
_EQUATIONS: Final = {"sup": "^{}", "sub": "_{}", "num": " {}", "den": "/{} ", "lim": "_{} "}


def name_of(element: Any) -> str:
    return str(element.tag).rpartition("}")[2]


def _own(element: Any, path: str, default: str = "") -> str:
    """The value of a setting in any namespace."""
    found = element.find("/".join(f"{{*}}{name}" for name in path.split("/")))
    return default if found is None else str(next(iter(found.values()), "1"))


def _grouped(text: str) -> str:
    return text if re.fullmatch(r"[\d.]+|\w", text := text.strip()) else f"({text})"


def _symbol(font: str | None, code: int, file: SourceFile) -> str:
    found = dingbats.get((font, code & 0xFF))
    if found is None:
        file.note("replaced by \ufffd: characters of an unknown symbol font")
    return chr(found or 0xFFFD)


class Run(NamedTuple):
    """The formatting that changes what a text means."""

    font: str | None
    position: str | None  # `superscript` or `subscript`
    is_struck: bool

    def marked(self, text: str, file: SourceFile) -> str:
        """The text with its symbols and marks; `joined` must be applied to it."""
        signs = _SYMBOLS if self.font in _SYMBOL_FONTS else _PRIVATE_SYMBOLS
        text = signs.sub(lambda sign: _symbol(self.font, ord(sign[0]), file), text)
        if self.position in ("superscript", "subscript"):
            text = raised(text) if self.position == "superscript" else lowered(text)
        own = text.strip()
        return text.replace(own, f"~~{own}~~", 1) if self.is_struck and own else text


@dataclass
class OfficeText:
    """Call it with the elements of a document in their order."""

    file: SourceFile
    links: Mapping[str, str]
    styles: Mapping[str | None, Any] = field(default_factory=dict)
    numbering: Numbering | SlideNumbering | None = None
    commented: dict[str | None, str] = field(default_factory=dict)  # by the id of the comment
    notes: dict[tuple[str, str | None], str] = field(default_factory=dict)  # marks by kind and id
    _target: str = ""  # of the open field, if that is a link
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
            key = name.removesuffix("Reference"), setting(element, "", "id")
            return self.notes.setdefault(key, f"[{len(self.notes) + 1}]")
        if name == "sym":
            code = int(setting(element, "", "char") or "0", 16)
            return _symbol(setting(element, "", "font"), code, self.file)
        if name in ("instrText", "fldSimple"):
            found = _LINK_FIELD.search(element.text or setting(element, "", "instr") or "")
            self._target = found[1] if found else self._target
        if name == "txBody":
            self.numbering = SlideNumbering()
        if name == "checkBox":
            state = _own(element, "checked", _own(element, "default", "0"))
            return "[ ] " if state in _OFF else "[x] "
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
        if name == "fldSimple" or (
            name == "fldChar" and setting(element, "", "fldCharType") == "end"
        ):
            text = linked(text, self._target)
            self._target = ""
        if name == "hyperlink":
            return linked(text, self.links.get(element.get(_LINK), ""))
        return f"\n{text}" if name == "txbxContent" else text

    def paragraph(self, element: Any) -> tuple[int, str, str]:
        """The depth in a list, the list marker and the text."""
        is_gone = setting(element, "pPr/rPr/del") is not None
        depth, marker = self.numbering.next(element) if self.numbering and not is_gone else (0, "")
        outer = self._style
        self._style = setting(element, "pPr/pStyle")
        text = joined([self(child) for child in element]).strip()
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
        if _PRIVATE_SYMBOLS.search(text):
            font = word.get("sym", {}).get("typeface", font)
        rise = int(slide.get("baseline", "0").rstrip("%").partition(".")[0])
        if text.isdigit() and "sz" in word and setting(word.get("position"), "") not in (None, "0"):
            rise = -1 if "-" in (setting(word["position"], "") or "") else 1  # moved by hand
        position = "superscript" if rise > 0 else "subscript" if rise else None
        strikes = (
            *(setting(word.get(each), "") for each in ("strike", "dstrike")),
            slide.get("strike"),
        )
        is_struck = any(each not in _OFF for each in strikes)
        text = Run(font, setting(word.get("vertAlign"), "") or position, is_struck).marked(
            text, self.file
        )
        return linked(text, self.links.get(word.get("hlinkClick", {}).get(_LINK), ""))

    def _equation(self, element: Any, name: str, parts: list[str]) -> str:
        """An equation on one line, with brackets wherever its layout groups something."""
        text = "".join(parts)
        filled = [part for part in parts if part]
        if name in _EQUATIONS:
            return text and _EQUATIONS[name].format(_grouped(text))
        if name == "d":
            start = _own(element, "dPr/begChr", "(")
            end = _own(element, "dPr/endChr", ")")
            return start + _own(element, "dPr/sepChr", "|").join(filled) + end
        if name == "rad" and filled:
            return f"root({', '.join(filled)})" if filled[1:] else f"√{_grouped(text)} "
        if name == "nary":
            return f"{_own(element, 'naryPr/chr', '∫')}{''.join(parts[:-1])} {parts[-1]}"
        if name in ("acc", "bar"):
            return text + _own(element, "accPr/chr", "\u0302" if name == "acc" else "\u0305")
        if name in ("sSup", "sSub", "sSubSup", "sPre", "fName"):
            return f"\0{text} "
        between = {"mr": ", ", "m": "; ", "eqArr": "; ", "oMathPara": "\n"}.get(name, "")
        return between.join(filled).strip() if name == "oMath" else between.join(filled)
