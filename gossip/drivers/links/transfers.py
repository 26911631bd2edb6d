"""Lets the links of a node take turns in fetching records; see `gossip/cores/claims.py`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import trio

from gossip.cores import claims
from gossip.cores.claims import Claims
from storage.local_node import Notifier
from storage.model import NodeId


class Transfers:
    """The running fetches of one kind of record, at most `batch` ids each."""

    def __init__(self, batch: int, mono_ms: Callable[[], int]) -> None:
        self._batch = batch
        self._mono_ms = mono_ms
        self._claims = Claims()
        self._released = Notifier()

    async def obtain(
        self, peer: NodeId, ids: Sequence[bytes], take: Callable[[list[bytes]], Awaitable[None]]
    ) -> None:
        """Pass each id to `take` once, when no other link is fetching it.

        `take` must first check what has been stored meanwhile.
        """
        rest = [*dict.fromkeys(ids)]
        patience_ms = claims.PATIENCE_MS
        while rest:
            now = self._mono_ms()
            claim, rest = self._claims.claim(peer, rest, self._batch, now)
            if claim.ids:
                try:
                    await take(claim.ids)
                finally:
                    self._claims.release(claim)
                    self._released.notify()
            elif patience_ms > 0:
                with trio.move_on_after(patience_ms / 1_000):
                    await self._released.event.wait()
                patience_ms -= self._mono_ms() - now
            else:
                self._claims.overrule(rest, now)
