"""When a scheduled rewrite of the database files is due, as documents and the status state it."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

from erasure.erasure_context import ErasureContext
from erasure.settings import AUTO

WITHIN: Final = timedelta(days=1)
LARGE_BYTES: Final = 512 << 20
"""The size of a database above which a rewrite blocks requests for too long to come unannounced."""


def due(ctx: ErasureContext, deleted_at: datetime, database_bytes: int) -> datetime | None:
    """The time by which the schedule rewrites the files after a deletion; None if it never does.

    With a window, that is the end of the first window that begins afterwards.
    """
    if (window := ctx.settings.window) is not None:
        return window.next_end(deleted_at)
    is_small = ctx.has_own_server and database_bytes <= LARGE_BYTES
    return deleted_at + WITHIN if ctx.settings.physical == AUTO and is_small else None
