"""The one rule by which sources share the budget of a context. No IO.

    priority = worth / (1 + the share of the budget that the source would then have)

The source whose next offer has the highest priority adds it. So equal sources get equal shares,
and a source with nothing more to offer leaves its room to the others. Since a priority needs
MIN_PRIORITY, a weak source cannot fill a context even if it is alone.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from heapq import heappop, heappush
from typing import Final, NamedTuple

from node.contexts.packing import Entry, Packing
from node.contexts.tokens import estimate_entry_tokens

MIN_PRIORITY: Final = 0.2
FULL_WORTH: Final = 1.0
"""That of the prompt's clearest match."""
LESSER_WORTH: Final = 0.7
"""A source of this worth gets a quarter of the budget beside one of full worth, and all alone."""
SPARE_WORTH: Final = 0.3
"""A source of this worth gets only what one of full worth leaves, and at most half the budget."""


class Offer(NamedTuple):
    """What a source would add next."""

    worth: float
    tokens: int = 0
    """An estimate."""


type Source = AsyncGenerator[Offer, bool]
"""Yields its offers, the best first. It adds one that is accepted, if that still fits."""


def offer_of(entry: Entry, worth: float) -> Offer:
    return Offer(worth, estimate_entry_tokens(entry.content))


async def share_budget(packing: Packing, sources: Sequence[Source]) -> None:
    """Fill a context from these sources. Of equal offers, that of the earlier source wins."""
    taken_tokens = [0] * len(sources)
    waiting: list[tuple[float, int]] = []

    async def next_offer(number: int, answer: Awaitable[Offer]) -> None:
        """Let a source act on the answer to its last offer, and queue its next acceptable one."""
        room_before = packing.room
        with suppress(StopAsyncIteration):
            offer = await answer
            taken_tokens[number] += room_before - packing.room
            while (priority := _priority(offer, taken_tokens[number], packing)) < MIN_PRIORITY:
                offer = await sources[number].asend(False)
            heappush(waiting, (-priority, number))

    async with AsyncExitStack() as stack:
        for number, source in enumerate(sources):
            await stack.enter_async_context(aclosing(source))
            await next_offer(number, anext(source))
        while waiting:
            _, number = heappop(waiting)
            await next_offer(number, sources[number].asend(True))


def _priority(offer: Offer, taken_tokens: int, packing: Packing) -> float:
    share = (taken_tokens + offer.tokens) / packing.max_tokens
    return offer.worth / (1 + min(max(share, 0), 1))
