"""Finds where a list of messages continues a stored conversation.

Callers send only their new messages, the whole history, or a sliding window of it, and may have
regenerated an answer in between. A forgotten turn leaves no hash behind, so its position matches
any message: a history that still contains it does not store it again.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Mapping, Sequence
from typing import Final

ENOUGH: Final = 3
"""Equal messages in a row that are taken for a repetition wherever they are."""
ENOUGH_AT_START: Final = 2
TRIED: Final = 32
"""Occurrences of a message, from the end, that are tried as the start of a window."""


def known_prefix(
    stored: Mapping[int, Hashable], end: int, given: Sequence[Hashable], *, is_dated: bool = False
) -> int:
    """How many leading messages of `given` the conversation has already.

    `stored` has the turns by position; missing positions below `end` were deleted. Messages
    without a time that only repeat the first exchange are new: people do ask the same thing again.
    """
    places: dict[Hashable, list[int]] = {}
    for position in sorted(stored):
        places.setdefault(stored[position], []).append(position)
    anchor = next((at for at, each in enumerate(given) if each in places), None)
    if anchor is None:
        return 0
    starts = places[given[anchor]]
    needed_at_start = ENOUGH_AT_START if is_dated or len(given) > ENOUGH_AT_START else ENOUGH
    return max(
        _matched(stored, places, end, given, anchor, start, needed_at_start)
        for start in {starts[0], *starts[-TRIED:]}
    )


def _matched(
    stored: Mapping[int, Hashable],
    places: Mapping[Hashable, Sequence[int]],
    end: int,
    given: Sequence[Hashable],
    at: int,
    position: int,
    needed_at_start: int,
) -> int:
    """The known prefix if `given[at]` is the turn at `position`; 0 if that is only by chance."""
    first = position - at
    fits_before = first >= 0 and not any(each in stored for each in range(first, position))
    needed = needed_at_start if fits_before and first == 0 else ENOUGH
    equal = 0
    while at < len(given) and position < end:
        if position in stored:
            if stored[position] != given[at]:  # perhaps an answer that was regenerated
                later = places.get(given[at], ())
                found = bisect_left(later, position)
                if equal < needed or found == len(later):
                    break
                position = later[found]
            equal += 1
        at, position = at + 1, position + 1
    return at if equal >= needed or (fits_before and position == end) else 0
