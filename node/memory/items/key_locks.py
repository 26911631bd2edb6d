"""Keeps other writes of a key away from one that depends on the version which it has read.

A row lock would not do: a key may have no row yet, and a shared key has one for each agent.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Hashable, Set
from contextlib import asynccontextmanager

import trio


class KeyLocks:
    """Writes of a key run together, except for exclusive ones, which keep the order of arrival."""

    def __init__(self) -> None:
        self._writes: dict[trio.Event, tuple[Set[Hashable], bool]] = {}

    @asynccontextmanager
    async def take(self, keys: Set[Hashable], *, exclusive: bool) -> AsyncIterator[None]:
        earlier = [
            done
            for done, (theirs, is_exclusive) in self._writes.items()
            if (exclusive or is_exclusive) and not keys.isdisjoint(theirs)
        ]
        own = trio.Event()
        self._writes[own] = keys, exclusive
        try:
            for done in earlier:
                await done.wait()
            yield
        finally:
            del self._writes[own]
            own.set()
