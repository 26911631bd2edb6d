"""Returns the free pages between allocations to the system after a burst of large requests."""

from __future__ import annotations

import resource
from typing import Final

import trio

from storage.hot.rebuild import trim_heap

INTERVAL_S: Final = 5.0
NEW_PAGES: Final = 2_048
"""Minor page faults (8 MiB) after which a trim is due, so an idle node never trims."""


class HeapTrim:
    """The heap trimming worker; one per process."""

    def __init__(self) -> None:
        self._faults = _page_faults()
        self._grew = False

    async def tick(self) -> bool:
        """Trim the heap in a thread if due, which takes milliseconds; returns whether it did.

        A trim is due after growth and on the next tick, since a burst frees most when it ends.
        """
        grew_before = self._grew
        self._grew = _page_faults() - self._faults >= NEW_PAGES
        if not (self._grew or grew_before):
            return False
        await trio.to_thread.run_sync(trim_heap)
        self._faults = _page_faults()
        return True


def _page_faults() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt
