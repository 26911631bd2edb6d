"""The changelog, in the form of Keep a Changelog, from the files in ops/changes/.

These files make up the section `Unreleased`; the sections below it are kept. At a release its
heading becomes the version with the date, and the files are deleted.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable
from pathlib import Path
from typing import Final

KINDS: Final = ("Added", "Changed", "Deprecated", "Removed", "Fixed", "Security")
ENTRY: Final = re.compile(rf"\*({'|'.join(KINDS)})\*: +")
WIDTH: Final = 100
"""Columns."""

HEAD: Final = """\
# Changelog

In the form of [Keep a Changelog](https://keepachangelog.com/en/1.1.0/); versions follow
[Semantic Versioning](https://semver.org/spec/v2.0.0.html). `ops/dev reference` writes the section
Unreleased from `ops/changes/`.
"""


def write_changelog(changes: Path, present: str) -> str:
    """The new changelog; the sections of released versions are kept from the text `present`."""
    texts = [file.read_text(encoding="utf-8") for file in sorted(changes.glob("*.md"))]
    released = re.search(r"^## \[\d.*", present, re.M | re.S)
    parts = [HEAD, *unreleased(texts), released[0] if released else ""]
    return "\n".join(part for part in parts if part)


def unreleased(texts: Iterable[str]) -> list[str]:
    """The heading of the section `Unreleased` and one list for each kind of change.

    Raises ValueError for a text that does not begin with a kind.
    """
    entries: list[tuple[str, str]] = []
    for text in texts:
        before, *found = ENTRY.split(" ".join(text.split()))
        if before or not found:
            raise ValueError(f"a change begins with *Added*:, *Changed*: or so, not {text[:40]!r}")
        entries += zip(found[::2], found[1::2], strict=True)
    parts = ["## [Unreleased]\n"] if entries else []
    for kind in KINDS:
        if lines := [_item(text.strip()) for each, text in entries if each == kind]:
            parts.append(f"### {kind}\n\n{''.join(lines)}")
    return parts


def _item(text: str) -> str:
    filled = textwrap.fill(
        text[:1].upper() + text[1:],
        WIDTH,
        initial_indent="- ",
        subsequent_indent="  ",
        break_long_words=False,
        break_on_hyphens=False,
    )
    return f"{filled}\n"
