"""The ranges and the schedule of comparisons, and the recognition of twins."""

import random
from itertools import pairwise

import pytest

from gossip.cores import comparison
from gossip.cores.comparison import LAST_ID, PAGE_SIZE, Comparisons
from gossip.cores.twins import SHOWN_S, Twins
from gossip.wire.field_limits import IDS_PER_PAGE, RANGES_PER_PAGE

DAY_MS = 86_400_000


@pytest.mark.parametrize("size", [0, 1, 128, 129, PAGE_SIZE - 1, PAGE_SIZE])
def test_ranges_cover_a_page_without_gaps_and_fit_their_messages(size):
    rng = random.Random(size)
    page = comparison.pack(sorted((rng.randbytes(16), number) for number in range(size)))
    cut = comparison.cut(b"", page)
    for ranges in (cut, comparison.joined(cut)):
        assert len(ranges) <= RANGES_PER_PAGE
        assert b"".join(each.held for each in ranges) == page
        assert all(one.upto == other.after for one, other in pairwise(ranges))
        assert (ranges[-1].upto == LAST_ID) == (size < PAGE_SIZE)
        for each in ranges:
            assert comparison.count(each.held) <= IDS_PER_PAGE
            assert all(each.after < key <= each.upto for key, _ in comparison.unpack(each.held))
    assert comparison.joined(cut[::2]) == cut[::2]


def test_a_comparison_is_due_daily_and_with_growing_pauses_while_something_is_missing():
    state = Comparisons()
    waits = []
    for missing in (0, 3, 3, 1, 0):
        state.progress.missing = missing
        state.end(state.progress, 5_000, DAY_MS)
        waits.append(state.due_in_ms(5_000))
        assert state.is_behind == bool(missing)
    assert waits == [DAY_MS, 1_000, 2_000, 4_000, DAY_MS]
    assert state.due_in_ms(5_000 + DAY_MS) == state.due_in_ms(4_999) == 0


def test_a_comparison_that_began_before_a_change_of_interests_does_not_count():
    state = Comparisons()
    running = state.progress
    state.start_over()
    state.end(running, 5_000, DAY_MS)
    assert (state.is_checked, state.due_in_ms(5_000)) == (False, 0)


@pytest.mark.parametrize(
    ("heard", "is_twin"),
    [
        ([("a", 0), ("a", 100), ("b", 101), ("b", 200), ("c", 201)], False),
        ([("a", 0), ("b", 100), ("a", 105), ("b", 200)], False),  # a frame that was read late
        ([("a", 0), ("b", 100), ("a", 130), ("b", 131)], True),
    ],
)
def test_only_runs_that_overlap_are_twins(heard, is_twin):
    twins = Twins()
    for run, at_s in heard:
        twins.heard(b"peer", run, f"host-{run}", at_s)
    assert twins.addresses(b"peer", 210) == (("host-a", "host-b") if is_twin else ())
    assert twins.addresses(b"peer", 210 + SHOWN_S) == ()
