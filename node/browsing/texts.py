"""The parts of a memory's text that an answer shows: its heading, its start or some lines."""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import Final

from storage.metadata import metadata_object
from storage.model import Memory

START_CHARS: Final = 240
BRIEF_CHARS: Final = 80
LINE_CHARS: Final = 300
"""Of a longer line, a search shows what surrounds the match."""
CONTEXT_CHARS: Final = 50
"""How much of a changed line is shown on each side of the change."""
MAX_LINES: Final = 8
"""Matching lines that are shown of one memory."""


def heading_and_body(memory: Memory) -> tuple[str | None, str]:
    """The headings with which a file's section starts, and the rest; other texts have none."""
    section = metadata_object(memory.metadata).get("section")
    heading, blank_line, body = memory.content.partition("\n\n")
    if blank_line and isinstance(section, str) and section and heading.endswith(section):
        return heading, body
    return None, memory.content


def start_of(text: str, chars: int = START_CHARS) -> str:
    """The first words of a text, on one line."""
    line = " ".join(text.split(maxsplit=chars)[:chars])
    if len(line) <= chars:
        return line
    whole_words = line[: chars + 1].rpartition(" ")[0]
    return f"{whole_words if len(whole_words) > chars // 2 else line[:chars]}…"


def in_brief(memory: Memory) -> str:
    """A memory on one line: its heading, if it has one, and its first words."""
    heading, body = heading_and_body(memory)
    start = start_of(body, BRIEF_CHARS)
    return start if heading is None else f"{heading}: {start}"


def matching_lines(body: str, text: str) -> list[str]:
    """The lines that have a text in any letter case, with a count of those beyond MAX_LINES."""
    wanted = _folded(text)
    lines = [line for line in body.split("\n") if wanted in _folded(line)]
    shown = [_around_match(line, wanted) for line in lines[:MAX_LINES]]
    if len(lines) > MAX_LINES:
        shown.append(f"({len(lines) - MAX_LINES} more lines)")
    return shown


def _folded(text: str) -> str:
    return text.upper().casefold()


def _around_match(line: str, wanted: str) -> str:
    if len(line) <= LINE_CHARS:
        return line.strip()
    folded = _folded(line)
    at = folded.index(wanted)
    if len(folded) != len(line):  # as ß has become ss
        at = _index_before_folding(line, at)
    margin = LINE_CHARS // 2
    return _part(line, at - margin, at + len(wanted) + margin)


def _index_before_folding(line: str, folded_index: int) -> int:
    length = 0
    for index, character in enumerate(line):
        if length >= folded_index:
            return index
        length += len(_folded(character))
    return len(line)


def _part(line: str, start: int, end: int) -> str:
    before = "…" if start > 0 else ""
    after = "…" if end < len(line) else ""
    return f"{before}{line[max(start, 0) : end].strip()}{after}"


def line_diff(old: str, new: str) -> list[str]:
    """The removed (`-`) and added (`+`) lines, without blank ones."""
    old_lines = [line.rstrip() for line in old.split("\n") if line.strip()]
    new_lines = [line.rstrip() for line in new.split("\n") if line.strip()]
    found = []
    matcher = SequenceMatcher(None, old_lines, new_lines)
    for step, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        if step == "equal":
            continue
        removed = old_lines[old_start:old_end]
        added = new_lines[new_start:new_end]
        if len(removed) == len(added):
            pairs = [*map(_differing_parts, removed, added)]
            removed = [before for before, _ in pairs]
            added = [after for _, after in pairs]
        found += [f"- {line}" for line in removed]
        found += [f"+ {line}" for line in added]
    return found


def _shared_length(first: str, second: str) -> int:
    """How many characters two texts have in common at their start."""
    pairs = enumerate(zip(first, second, strict=False))
    return next((index for index, (a, b) in pairs if a != b), min(len(first), len(second)))


def _differing_parts(old: str, new: str) -> tuple[str, str]:
    """Two forms of a line, without what they share far from the change."""
    same_start = _shared_length(old, new)
    same_end = _shared_length(old[same_start:][::-1], new[same_start:][::-1])
    if max(same_start, same_end) <= 2 * CONTEXT_CHARS:
        return old, new
    start = same_start - CONTEXT_CHARS
    hidden_end = same_end - CONTEXT_CHARS
    return _part(old, start, len(old) - hidden_end), _part(new, start, len(new) - hidden_end)
