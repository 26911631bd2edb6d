"""Sends walk copies to a peer without the feature `batches`: one in a frame, and slowly."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import structs

from gossip.cores.limits import TokenBucket
from gossip.drivers.copies.copy_queue import QueuedCopy
from gossip.drivers.copies.copy_sender import CopySender
from gossip.wire.messages import Copy, Hop, WalkCopy

WINDOW = 16
"""Most unanswered copies of bursts. The peer stores each copy before it reads on."""
COPIES_PER_S, COPIES_BURST = 40, 100
"""The peer refuses more than 50 copies a second."""


class SingleCopySender(CopySender):
    """The peer is always a leaf of the walk, since it cannot take over a branch."""

    def _take(self, mono_ms: int) -> list[QueuedCopy]:
        queue = self._queue
        if queue.pace is None:
            queue.pace = TokenBucket(COPIES_PER_S, COPIES_BURST, mono_ms)
        batch = self._take_within(WINDOW, queue.pace.available(mono_ms), mono_ms)
        queue.pace.charge(len(batch), mono_ms)
        return batch

    async def _write(self, copies: Sequence[WalkCopy]) -> None:
        for copy in copies:
            hop = Hop(*structs.astuple(copy.branch)[: len(Hop.__struct_fields__)])
            await self._channel.send(Copy(copy.body, copy.sig, hop, repair=False))

    def _will_forward(self, queued: QueuedCopy) -> bool:
        return False
