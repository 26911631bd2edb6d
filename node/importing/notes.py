"""Dates the sections of a daily note, and leaves out notes in which nothing was written.

Note applications create a file for every day that is opened. Logseq puts an empty bullet in it, and
Obsidian the user's template.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from node.importing.note_dates import date_in_path, dates_in, time_of_note
from node.importing.parsers.piece import Piece, ReadResult, Skipped, SourceFile
from node.importing.parsers.times import iso

EMPTY_NOTE: Final = "is an empty note"
EMPTY_SECTIONS: Final = "left out: sections that have only empty bullets or check boxes"
_BLANK_LINE: Final = re.compile(
    r"(?:[-*+•>#_\s\u200b\ufeff]|\d[.)]|\[ ?\]|&nbsp;|<br ?/?>)*+"
    r"(?:(?:id|collapsed):: \S+|[\w-]+::)?\s*"  # Logseq's own properties, or one without a value
)
_HEADING: Final = re.compile(r"\s*+(?:- )?#{1,6} ")


def read_note(
    results: Iterable[ReadResult], file: SourceFile, orders_in_folder: Callable[[Path], set[str]]
) -> Iterator[ReadResult]:
    """A parser's results, with the date of the file's name and without empty sections."""
    sections = []
    has_other_results = False
    for result in results:
        if isinstance(result, Piece) and result.is_section:
            sections.append(result)
        else:  # an error, or a message of a chat, which has its own time
            has_other_results = True
            yield result

    written_date = date_in_path(file.path)
    filled = [section for section in sections if _written_lines(section)]
    if not filled or (written_date and _is_unfilled_template(sections)):
        if (sections or written_date) and not has_other_results:
            yield Skipped(EMPTY_NOTE)
        return
    if written_date is None:  # in other documents, a dash below a heading may mean "none"
        yield from sections
        return
    file.note(EMPTY_SECTIONS, count=len(sections) - len(filled))

    time = None
    if "created_at" not in filled[0].fields:
        time = time_of_note(written_date, file, partial(orders_in_folder, file.path.parent))
    dated = {} if time is None else {"created_at": iso(time)}
    for section in filled:
        yield replace(section, fields={**dated, **section.fields})


def _written_lines(section: Piece) -> list[str]:
    lines = (section.whole or section.text).splitlines()
    return [line for line in lines if not _BLANK_LINE.fullmatch(line)]


def _is_unfilled_template(sections: Sequence[Piece]) -> bool:
    """Whether a daily note has only headings, or only properties such as its tags and its date."""
    if sections[0].is_boilerplate:
        return all(map(dates_in, sections[0].titles))
    lines = [line for section in sections for line in _written_lines(section)]
    if not all(map(_HEADING.match, lines)):
        return False
    # A lone heading such as `# Sold the boat` is the entry itself.
    is_lone_heading = len(sections) == len(lines) == 1 and lines[0].startswith("# ")
    return not is_lone_heading or bool(dates_in(lines[0]))
