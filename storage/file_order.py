"""The order that a file's sections had at an earlier time.

Current sections have their present positions, and an earlier wording has the one of the last
version of the file that contained it. So the changes are undone one by one, latest first.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from storage.model import MemoryId, to_ms


class Place(NamedTuple):
    """Where a wording has stood, and when."""

    id: MemoryId
    position: int | None
    began_at: datetime
    left_at: datetime | None  # None while the file has it, even if somebody has corrected it


def order_at(places: Sequence[Place], moment: datetime) -> list[MemoryId]:
    """The wordings that a file had at a time, in its order; `places` are sorted by position."""
    order = [each for each in places if each.left_at is None]
    leavers: defaultdict[datetime, list[Place]] = defaultdict(list)
    for each in places:
        if each.left_at is not None and to_ms(each.left_at) > to_ms(moment):
            leavers[each.left_at].append(each)
    for changed_at in sorted(leavers, reverse=True):
        order = [each for each in order if each.began_at < changed_at]
        for each in leavers[changed_at]:
            if each.began_at < changed_at:
                order.insert(len(order) if each.position is None else each.position, each)
    return [each.id for each in order if to_ms(each.began_at) <= to_ms(moment)]
