"""The earlier wordings that the node has already.

The log alone does not tell them: an import may have seen another branch, or an edit that was never
committed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from datetime import datetime
from itertools import batched
from typing import Final, NamedTuple

from node.importing.destination import Destination, StoredText
from node.importing.origins import trail_of
from node.importing.wordings import Wording
from storage.sections import is_past, key_of

MAX_IDS: Final = 200
"""The most memories that the node returns in one request."""


class Ended(NamedTuple):
    """An earlier wording on the node."""

    memory: StoredText
    until: datetime


def ended_during(
    destination: Destination, wordings: Iterable[Wording]
) -> dict[Wording, list[Ended]]:
    """For each dated wording, the earlier wordings of its section that overlap it in time."""
    places = {each: (each.item.trail, key_of(each.source_id)) for each in wordings}
    by_place = _ended_in(destination, {*places.values()})
    return {
        wording: [each for each in by_place.get(place, ()) if _overlap(wording, each)]
        for wording, place in places.items()
    }


def _overlap(wording: Wording, ended: Ended) -> bool:
    assert wording.since is not None
    began_in_time = wording.until is None or ended.memory.since < wording.until
    return began_in_time and ended.until > wording.since


def _ended_in(
    destination: Destination, places: set[tuple[str, str]]
) -> dict[tuple[str, str], list[Ended]]:
    """By the trail of a file and the key of a section."""
    if not places:
        return {}
    listed = destination.stored([*{f"@{trail}" for trail, _ in places}], past=True)
    memories = {x.id: x for x in listed if is_past(x.source_id) and _place_of(x) in places}
    found = defaultdict(list)
    for ids in batched(memories, MAX_IDS, strict=False):
        fields = {**destination.owner, "ids": ids, "include_superseded": True}
        for each in destination.call("get_many", fields)["memories"]:
            if until := each.get("superseded_at"):  # an interrupted run has only set it aside
                memory = memories[each["id"]]
                found[_place_of(memory)].append(Ended(memory, datetime.fromisoformat(until)))
    return found


def _place_of(memory: StoredText) -> tuple[str, str]:
    return trail_of(memory.source_id) or "", key_of(memory.source_id)
