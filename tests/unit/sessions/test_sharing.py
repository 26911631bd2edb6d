"""How sources share the budget of a context."""

from __future__ import annotations

import os
from collections import Counter
from datetime import UTC, datetime

import pytest

from node.contexts.packing import Entry, Packing
from node.contexts.sharing import FULL_WORTH, LESSER_WORTH, SPARE_WORTH, offer_of, share_budget

BUDGET = 4_000


async def shares(*sources):
    """The share of the budget that each source gets, given its worth and its number of entries."""
    packing = Packing(BUDGET, datetime(2026, 1, 1, tzinfo=UTC))
    taken = Counter()

    async def offers(number, worth, count):
        for _ in range(count):
            entry = Entry("summary", [os.urandom(16)], "the word " * 10, None, None)
            if (yield offer_of(entry, worth)):
                room = packing.room
                packing.add([entry])
                taken[number] += room - packing.room

    await share_budget(packing, [offers(number, *each) for number, each in enumerate(sources)])
    return [taken[number] / BUDGET for number in range(len(sources))]


@pytest.mark.parametrize(
    ("worths", "expected"),
    [
        ((FULL_WORTH, FULL_WORTH), [0.5, 0.5]),
        ((FULL_WORTH, LESSER_WORTH), [0.75, 0.25]),
        ((FULL_WORTH, SPARE_WORTH), [1, 0]),
        ((LESSER_WORTH,), [1]),
        ((SPARE_WORTH,), [0.5]),
    ],
)
async def test_sources_with_more_than_fits_share_by_their_worth(worths, expected):
    assert await shares(*((each, 400) for each in worths)) == pytest.approx(expected, abs=0.03)


async def test_a_source_with_little_leaves_its_room_to_the_others():
    first, second = await shares((FULL_WORTH, 2), (LESSER_WORTH, 400))
    assert 0 < first < 0.03 < 0.95 < second
