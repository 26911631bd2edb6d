"""When a scheduled rewrite of the database files is due, as documents and the status state it."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

from erasure.settings import MANUAL, ErasureSettings

WITHIN: Final = timedelta(days=1)
LARGE_WITHIN: Final = timedelta(days=7)
LATE_WITHIN: Final = timedelta(hours=1)
LARGE_BYTES: Final = 512 << 20
"""The size of a database above which a rewrite blocks requests for long enough to be noticed."""


def is_large(database_bytes: int) -> bool:
    """Whether the schedule rewrites a database of this size seldom, and waits longer for quiet."""
    return database_bytes > LARGE_BYTES


def deadline(deleted_at: datetime, due_by: datetime) -> datetime:
    """The erasure's due date, or an hour after the deletion if that date had already passed."""
    return due_by if due_by > deleted_at else deleted_at + LATE_WITHIN


def due(
    settings: ErasureSettings, deleted_at: datetime, due_by: datetime, database_bytes: int
) -> datetime | None:
    """The time by which the schedule rewrites the files after a deletion; None if it never does.

    With a window, that is the end of the first window that begins afterwards.
    """
    if settings.physical == MANUAL:
        return None
    if (window := settings.window) is not None:
        return window.next_end(deleted_at)
    within = LARGE_WITHIN if is_large(database_bytes) else WITHIN
    return min(deleted_at + within, deadline(deleted_at, due_by))
