"""What a session keeps about each of its contexts. No IO."""

from __future__ import annotations

from datetime import datetime
from typing import Final

from node.contexts.packing import Packing
from node.search.recall import RecallResult
from storage.rows.memory.sessions import LoggedContext, Session

LOGGED_MATCHES: Final = 10
"""The best hits, whose words count as matching the prompt in the feedback of a session."""


def log_record(
    session: Session, packing: Packing, found: RecallResult, now: datetime
) -> LoggedContext:
    """The record of a context: its memories, and the best hits that share words with the query."""
    matched = {hit.memory.id for hit in found.hits[:LOGGED_MATCHES] if hit.words > 0}
    sections: dict[bytes, str | None] = {}
    for entry in packing.entries_as_written:
        for memory_id in entry.ids:
            sections.setdefault(memory_id, entry.section)
    items = len(sections)
    sections |= dict.fromkeys(matched - sections.keys())
    return LoggedContext(
        session.id,
        session.next_position,
        packing.tokens,
        packing.max_tokens,
        items,
        now,
        list(sections),
        list(sections.values()),
        [memory_id in matched for memory_id in sections],
    )
