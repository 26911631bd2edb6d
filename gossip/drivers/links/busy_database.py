"""Repeats the work of a link while the database is too busy for it.

An error closes a link, and with it the links that it relays and the copies that wait for them. On
an overloaded machine that only adds work, so a timeout is retried in place.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from storage.health import OUTAGES
from storage.postgres.database_errors import DatabaseUnavailable

log = logging.getLogger(__name__)


PAUSES_S: Final = (0.1, 0.2, 0.5, 1.0, 2.0, 2.0, 4.0, 4.0, 8.0, 8.0)


def is_busy(error: BaseException) -> bool:
    """Whether a transaction failed without effect, on a database that is running."""
    return isinstance(error, DatabaseUnavailable) and not isinstance(error, OUTAGES)


async def retry_if_busy[**P, T](
    work: Callable[P, Awaitable[T]], *args: P.args, **kwargs: P.kwargs
) -> T:
    """The result of `work`, which must be safe to repeat. Raises the error of the 11th attempt."""
    for pause_s in PAUSES_S:
        try:
            return await work(*args, **kwargs)
        except DatabaseUnavailable as error:
            if not is_busy(error):
                raise
            log.warning("the database is busy, so gossip tries again: %s", error)
        await trio.sleep(pause_s)
    return await work(*args, **kwargs)
