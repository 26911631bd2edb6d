"""Finds where a list of messages continues a stored conversation, or leaves it.

Callers send only their new messages, the whole history, or a sliding window of it. If a user has
edited a message or regenerated an answer, the history differs from the stored turns from there on,
and those turns are abandoned. A forgotten turn leaves no hash behind, so its position matches any
message: a history that still contains it does not store it again.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Mapping, Sequence
from typing import Final, NamedTuple

ENOUGH: Final = 3
"""Equal messages in a row that are taken for a repetition wherever they are."""
ENOUGH_AT_START: Final = 2
TRIED: Final = 32
"""Occurrences of a message, from the end, that are tried as the start of a window."""


class Continuation(NamedTuple):
    """How a list of messages relates to a stored conversation."""

    known: int
    """The number of its leading messages that are stored already."""
    position: int
    """The position of the next one. If turns are stored from there on, they are abandoned."""


def at_position(
    stored: Mapping[int, Hashable], end: int, given: Sequence[Hashable], first: int
) -> Continuation:
    """For messages whose caller says that they begin at the position `first`."""
    for position, message in enumerate(given, first):
        if position >= end or stored.get(position, message) != message:
            return Continuation(position - first, position)
    return Continuation(len(given), end)


def by_content(
    stored: Mapping[int, Hashable], end: int, given: Sequence[Hashable], *, is_dated: bool = False
) -> Continuation:
    """For messages without a position.

    `stored` has the turns by position; missing positions below `end` were deleted. Messages
    without a time that only repeat the first exchange are new: people do ask the same thing again.
    """
    places: dict[Hashable, list[int]] = {}
    for position in sorted(stored):
        places.setdefault(stored[position], []).append(position)
    anchor = next((at for at, each in enumerate(given) if each in places), None)
    if anchor is None:
        return Continuation(0, end)
    starts = places[given[anchor]]
    needed_at_start = ENOUGH_AT_START if is_dated or len(given) > ENOUGH_AT_START else ENOUGH
    if end == len(given) == ENOUGH_AT_START:  # the first answer may have been regenerated
        needed_at_start = 1
    return max(  # of equally long matches, the one that abandons least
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
) -> Continuation:
    """The result if `given[at]` is the turn at `position`, and if that is more than chance."""
    first = position - at
    fits_before = first >= 0 and not any(each in stored for each in range(first, position))
    is_from_start = fits_before and first == 0
    needed = needed_at_start if is_from_start else ENOUGH
    equal = 0
    while at < len(given) and position < end:
        if position in stored:
            if stored[position] != given[at]:
                # The caller may have dropped some turns from its history.
                later = places.get(given[at], ())
                found = bisect_left(later, position)
                if (
                    equal < needed
                    or found == len(later)
                    or not _goes_on(stored, given, at, later[found])
                ):
                    break
                position = later[found]
            equal += 1
        at, position = at + 1, position + 1
    if equal < needed and not (fits_before and position == end):
        return Continuation(0, end)
    # A few canned messages can recur by chance, so a window abandons no more than it could hold.
    is_edit = at < len(given) and (is_from_start or end - position <= len(given))
    return Continuation(at, position if is_edit else end)


def _goes_on(
    stored: Mapping[int, Hashable], given: Sequence[Hashable], at: int, position: int
) -> bool:
    """Whether the message after an equal one agrees too, unlike that after an edit to "yes"."""
    return at + 1 == len(given) or stored.get(position + 1, given[at + 1]) == given[at + 1]
