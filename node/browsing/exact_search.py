"""Searches for a string as `grep -iF` does, in the present or in all wordings."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from node.browsing.excerpts import Excerpt
from node.browsing.texts import heading_and_body, matching_lines
from storage.file_names import file_of
from storage.model import Memory

MAX_MEMORIES: Final = 2_000
"""A search stops at so many memories with the string."""


def excerpt_with(memory: Memory, text: str) -> Excerpt:
    """The lines of a memory that have a text; none if only its heading has it."""
    _, body = heading_and_body(memory)
    return Excerpt.of(memory, matching_lines(body, text))


def periods_with(memories: Sequence[Memory], text: str) -> list[Excerpt]:
    """One excerpt for each time in which lines with the text stood unchanged, oldest first.

    It has the last wording of that time, however often the rest of the section has changed.
    """
    periods: list[Excerpt] = []
    ending: dict[tuple[object, datetime | None], int] = {}  # indexes into `periods`
    for memory in sorted(memories, key=lambda each: each.began_at):
        excerpt = excerpt_with(memory, text)
        is_of_file = file_of(memory.sequence, memory.source_id) is not None
        heading, _ = heading_and_body(memory)
        same_lines = (memory.sequence if is_of_file else memory.id, heading, *excerpt.lines)
        index = ending.pop((same_lines, memory.began_at), None)
        if index is None:
            index = len(periods)
            periods.append(replace(excerpt, began_at=memory.began_at))
        else:
            periods[index] = replace(excerpt, began_at=periods[index].began_at)
        ending[same_lines, memory.superseded_at] = index
    return periods
