"""Cursors of MCP answers that continue at an offset: what is continued, and where."""

from __future__ import annotations

from typing import Any

from storage.errors import InvalidInput


def read_cursor(given: dict[str, Any], *parts: str) -> tuple[str, int]:
    """Take `cursor` from the arguments; without one, the start of the first of `parts`."""
    part, _, offset = str(given.pop("cursor", f"{parts[0]}:0")).partition(":")
    if part not in parts or not (offset.isascii() and offset.isdigit() and len(offset) < 10):
        raise InvalidInput("cursor must come from an earlier answer to the same call")
    return part, int(offset)


def continue_at(fields: dict[str, Any], lines: list[str], part: str, offset: int) -> None:
    """Add to an answer how to get the rest of `part`."""
    fields["next_cursor"] = f"{part}:{offset}"
    lines.append(f"more {part} with cursor {fields['next_cursor']}")
