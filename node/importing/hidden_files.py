"""Which files of a folder an import leaves out for their names."""

from __future__ import annotations

from pathlib import PurePath
from typing import Final

_PUBLISHED_FOLDERS: Final = (".github", ".gitlab")
"""A repository keeps its guides for contributors there, beside the settings of its builds."""
_GUIDE_SUFFIXES: Final = ("", ".md", ".rst", ".txt")
"""A folder has no suffix."""


def is_hidden(relative: PurePath) -> bool:
    """Whether a path is hidden, lies in a hidden folder, or is a lock file of Office."""
    names = [each for each in relative.parts if each != ".."]
    if relative.suffix.lower() in _GUIDE_SUFFIXES:
        names = [each for each in names if each not in _PUBLISHED_FOLDERS]
    return any(each.startswith((".", "~$")) for each in names)
