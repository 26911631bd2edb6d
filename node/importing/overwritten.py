"""Finds the wordings that an import without history has overwritten since the last one with it.

Such a wording is older than the commits that the node lacks, so reading those does not date it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import datetime

from node.importing.destination import Destination
from node.importing.documents import imported_digest
from node.importing.recorded_past import ended_during
from node.importing.timeline import Timeline
from node.importing.wordings import Wording


def restore_overwritten(
    destination: Destination, timelines: Sequence[Timeline], undated: Iterable[Wording]
) -> set[Wording]:
    """Date those of the ended wordings that were overwritten, so that they are stored.

    Returns the wordings that have their memories now, and need the dates of the log.
    """
    found = {each: _heir(each) for each in undated if not each.is_private}
    heirs = {each: heir for each, heir in found.items() if heir and heir.is_committed}
    if not heirs:
        return set()
    copies = {x: copy for each in timelines for x, copy in each.dated_copies(heirs).items()}
    recorded = ended_during(destination, copies.values())
    to_date = set()
    for wording, copy in copies.items():
        assert copy.since is not None
        digests = {each.memory.content_digest for each in recorded[copy]}
        if imported_digest(wording) not in digests and _has_overwritten(heirs[wording], copy.since):
            wording.take_dates(copy)
            to_date.add(heirs[wording])
    return to_date


def _heir(wording: Wording) -> Wording | None:
    """The first later wording of its section that the node has as current."""
    later = wording.successor
    while later is not None and later.memory is None:
        later = later.successor
    return later


def _has_overwritten(heir: Wording, earlier_since: datetime) -> bool:
    """Whether an import without history dated its memory: by the commit, or not at all.

    Otherwise the edit was imported before it was committed. That import may have kept the earlier
    wording, which must not come back if a person has deleted it since.
    """
    assert heir.memory is not None
    return heir.memory.created_at == heir.written_at or heir.memory.since <= earlier_since
