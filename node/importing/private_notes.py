"""Hides what earlier imports stored of a note that has since become private.

The node does that for each section that it gets again. But a section may have been renamed or
removed in the same edit, and without `--sync` its memory stays.
"""

from __future__ import annotations

from collections.abc import Collection

from node.importing.destination import Destination, StoredText
from node.importing.origins import trail_of


def hide_earlier_sections(destination: Destination, trails: Collection[str]) -> None:
    """Make the memories private that the files with these trails once stored as global."""
    if not trails:
        return
    stored = destination.stored([f"@{trail}" for trail in trails], past=True)
    for memory in [each for each in stored if _is_left_over(each, trails)]:
        destination.make_private(memory.id)


def _is_left_over(memory: StoredText, trails: Collection[str]) -> bool:
    """False for a section that was imported as private, and that a person has then shared."""
    is_global = memory.visibility == memory.source_visibility == "global"
    return is_global and trail_of(memory.source_id) in trails
