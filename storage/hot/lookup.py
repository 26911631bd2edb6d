"""Looks up residents by their hnswlib label, for secondary indexes.

Such an index stores the label of each memory. Labels are never reused: a removed memory has none,
and a changed vector gets a new one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.filters import Filters
from storage.hot.access_mask import HIDDEN, UNTIL_EXPIRY, AccessMask, UserMask
from storage.hot.columns import ROW_MASK
from storage.hot.state import FEW_CANDIDATES, HotState
from storage.hot.timeline import SequenceName
from storage.model import AgentId, Resident
from storage.users import UserId
from storage.vectors.linked_index import clipped

BLOCK: Final = 1 << 16
"""Labels compared per lock acquisition."""

EF_FACTOR: Final = 1.5
"""Factor on `ef` for a recall, whose other steps take longer anyway. It finds 97 instead
of 95 of 100 neighbours of queries that are far from all texts."""

SELECTIVE_SHARE: Final = 16
"""The field index serves filters that at most 1/16 of the residents pass, or at most
SELECTIVE_ROWS. With more, post-filtering a search of the graph is faster."""
SELECTIVE_ROWS: Final = 2_000

Labels = NDArray[np.int64]


def in_rows_of(chosen: Labels) -> Callable[[Labels], NDArray[np.bool_]]:
    """A test for labels in the row of a chosen one: that label itself, or a removed one."""
    rows = chosen & ROW_MASK
    is_chosen = np.zeros(int(rows.max(initial=0)) + 2, np.bool_)
    is_chosen[rows] = True
    return lambda labels: is_chosen.take(labels & ROW_MASK, mode="clip")


class ResidentLookup:
    """Reads the residents of one graph. Thread-safe."""

    def __init__(self, state: HotState) -> None:
        self._state = state

    def __len__(self) -> int:
        """The number of residents."""
        return len(self._state.residents)

    def labels(self, ids: Collection[bytes]) -> list[int]:
        """The label of each memory, 0 for one that is not resident."""
        residents = self._state.residents
        with self._state.lock:
            found = [residents.get(memory_id) for memory_id in ids]
        return [0 if entry is None else entry.label for entry in found]

    def all_labels(self) -> Labels:
        """The labels of all residents."""
        with self._state.lock:
            return self._state.rows.live_labels()

    def general_labels(self) -> Labels:
        """The labels of the residents without a user."""
        with self._state.lock:
            return self._state.residents.labels_of(lambda each: not each.has_user)

    def records(self, labels: Labels) -> list[Resident | None]:
        """The record of each label; None for a removed one."""
        with self._state.lock:
            return self._state.residents.records(labels)

    def are_live(self, labels: Labels) -> NDArray[np.bool_]:
        """Which labels belong to a resident; 0 does not."""
        live = np.zeros(len(labels), np.bool_)
        for start in range(0, len(labels), BLOCK):
            with self._state.lock:
                live[start : start + BLOCK] = self._state.rows.are_live(
                    labels[start : start + BLOCK]
                )
        live[labels == 0] = False
        return live

    def readable(self, labels: Labels, mask: AccessMask) -> NDArray[np.bool_]:
        """Which labels belong to a resident of a class that the viewer may see, expired or not."""
        with self._state.lock:
            seen = self._seen(labels, mask)
        found: NDArray[np.bool_] = seen != HIDDEN
        return found

    def visible(self, labels: Labels, mask: AccessMask, now_ms: int) -> NDArray[np.bool_]:
        """Which labels belong to a resident that the viewer may see now."""
        with self._state.lock:
            return self._visible(labels, mask, now_ms)

    def _visible(self, labels: Labels, mask: AccessMask, now_ms: int) -> NDArray[np.bool_]:
        seen = self._seen(labels, mask)
        passed: NDArray[np.bool_] = seen != HIDDEN
        if mask.some_expire:
            unsure = np.flatnonzero(seen == UNTIL_EXPIRY)
            records = self._state.residents.records(labels[unsure])
            for at, record in zip(unsure.tolist(), records, strict=True):
                passed[at] = record is not None and (record.expires_ms or 0) > now_ms
        return passed

    def _seen(self, labels: Labels, mask: AccessMask) -> NDArray[np.int8]:
        """The value of each label's class in the mask; HIDDEN for a removed label."""
        residents, rows = self._state.residents, labels & ROW_MASK
        entries = self._state.rows.table.take(rows, mode="clip")
        seen: NDArray[np.int8] = mask.of(residents.classes).take(entries["class"], mode="clip")
        if isinstance(mask, UserMask):
            own = mask.personal.of(residents.classes).take(entries["class"], mode="clip")
            seen = np.where(residents.are_of_user(rows, mask.user_id), own, seen)
        return np.where(entries["label"] == labels, seen, HIDDEN)

    def of_user(self, user_id: UserId, mask: AccessMask | None = None) -> Labels:
        """The residents of a user; with a mask, the `readable` ones."""
        with self._state.lock:
            rows = self._state.residents.rows_of_user(user_id)
            labels = self._state.rows.labels[rows]
            if isinstance(mask, UserMask) and mask.user_id == user_id:
                classes = self._state.rows.table["class"][rows]
                seen = mask.personal.of(self._state.residents.classes).take(classes)
                readable: Labels = labels[seen != HIDDEN]
                return readable
            return labels if mask is None else labels[self._seen(labels, mask) != HIDDEN]

    def of_all_users(self) -> Labels:
        """The residents that have a user."""
        with self._state.lock:
            return self._state.index.unlinked.labels()

    @property
    def general(self) -> int:
        """The number of residents without a user."""
        return self._state.residents.general

    def count_visible(self, mask: AccessMask) -> int:
        """The number of residents of classes that the viewer may see, without its user's."""
        classes = self._state.residents.classes
        with self._state.lock:
            seen = mask.of(classes)
            return sum(
                count for number, count in enumerate(classes.counts) if seen[number] != HIDDEN
            )

    def agents(self, mask: AccessMask) -> frozenset[AgentId] | None:
        """The agents with general residents that the viewer may see.

        None if at least half of all residents are visible, or those of all users.
        """
        with self._state.lock:
            return self._agents(mask)

    def _agents(self, mask: AccessMask) -> frozenset[AgentId] | None:
        classes = self._state.residents.classes
        seen = zip(classes.by_number, classes.counts, mask.of(classes).tolist(), strict=False)
        readable = [(each, count) for each, count, value in seen if each and value != HIDDEN]
        if not isinstance(mask, UserMask) and (
            2 * sum(count for _, count in readable) >= len(self._state.residents)
            or any(each.has_user for each, _ in readable)
        ):
            return None
        return frozenset(each.agent_id for each, _ in readable)

    def _within_reach(self, mask: AccessMask, most: int) -> NDArray[np.intp] | None:
        """A superset of the rows that the viewer may see; None unless there are at most `most`."""
        agents, residents = self._agents(mask), self._state.residents
        if agents is None:
            return None
        count = residents.count_of_agents(agents)
        if not isinstance(mask, UserMask):
            return residents.rows_of_agents(agents) if count <= most else None
        if count + residents.count_of_user(mask.user_id) > most:
            return None
        own = residents.rows_of_user(mask.user_id)
        return np.concatenate([residents.rows_of_agents(agents), own]) if count else own

    def _selective_rows(self) -> int:
        return max(SELECTIVE_ROWS, len(self._state.residents) // SELECTIVE_SHARE)

    def few_visible(self, mask: AccessMask, now_ms: int, most: int) -> Labels | None:
        """The visible residents, if their agents and user have `most` and they are a minority."""
        with self._state.lock:
            rows = self._within_reach(mask, most)
            if rows is None:
                return None
            labels = self._state.rows.labels[rows]
            return labels[self._visible(labels, mask, now_ms)]

    def selected(self, filters: Filters, mask: AccessMask | None = None) -> Labels | None:
        """A superset of the residents that pass the filters; None unless these are selective.

        For the mask of a user it may be what the viewer sees instead, if that is less.
        """
        if not (filters.is_indexed or (isinstance(mask, UserMask) and filters.has_other_filters)):
            return None
        with self._state.lock:
            most = self._selective_rows()
            own = self._within_reach(mask, most) if isinstance(mask, UserMask) else None
            rows = self._state.residents.fields.rows(filters, most if own is None else len(own))
            rows = own if rows is None else rows
            return None if rows is None else self._state.rows.labels[rows]

    def nearest(
        self, unit: NDArray[np.float32], count: int, mask: AccessMask, now_ms: int
    ) -> tuple[Labels, NDArray[np.float32], bool] | None:
        """Labels and cosines of the visible neighbours of a unit vector.

        The flag says that the cosines are within 0.01 only. None if less than half of the `count`
        neighbours are visible, which needs the wider or exact search of `Searcher`.
        """
        state = self._state
        with state.lock:
            few = len(state.residents) <= state.settings.exact_limit
            ef = FEW_CANDIDATES if few else round(EF_FACTOR * state.ef)
            found = state.nearest(unit[np.newaxis], count, ef, rough=True)
            if found is None:
                return None
            state.searches += 1
            labels, cosines, rough = found[0][0], found[1][0], state.is_scanned
            passed = self._visible(labels, mask, now_ms)
        if (visible := np.count_nonzero(passed)) == len(labels):
            return labels, cosines, rough
        return (labels[passed], cosines[passed], rough) if 2 * visible >= len(labels) else None

    def speakers(self, words: Collection[str], mask: AccessMask) -> set[str]:
        """The speakers of readable residents who have one of these words in their name."""
        residents = self._state.residents
        with self._state.lock:
            seen = mask.of(residents.classes)
            found = {
                who
                for who, classes in residents.timeline.speakers(words)
                if any(seen[each] != HIDDEN for each in classes)
            }
            if isinstance(mask, UserMask):
                seen = mask.personal.of(residents.classes)
                own = residents.timeline.speakers_of(mask.user_id, words)
                found.update(who for who, number in own if seen[number] != HIDDEN)
            return found

    @property
    def has_sequences(self) -> bool:
        """Whether any resident has a position in a sequence."""
        return self._state.residents.timeline.has_sequences

    def sequence_name(self, label: int) -> SequenceName | None:
        """The sequence with this `sequence_label`, if a part of it is resident."""
        return self._state.residents.timeline.sequence_names.get(label)

    def around(self, memories: Iterable[Resident], reach: int) -> Labels:
        """The residents up to `reach` positions from these memories in their sequences."""
        with self._state.lock:
            return self._state.rows.labels[self._state.residents.timeline.around(memories, reach)]

    def created_between(self, start_ms: int, end_ms: int, mask: AccessMask) -> Labels:
        """The residents created from `start_ms` up to, but not at, `end_ms`; some may be hidden."""
        with self._state.lock:
            among = self._within_reach(mask, self._selective_rows())
            rows = self._state.residents.timeline.rows_between(start_ms, end_ms, among)
            return self._state.rows.labels[rows]

    def said_by(self, speakers: Collection[str], mask: AccessMask) -> Labels:
        """The residents of these speakers, and rarely a few more; some may be hidden."""
        with self._state.lock:
            among = self._within_reach(mask, self._selective_rows())
            return self._state.rows.labels[self._state.residents.timeline.rows_of(speakers, among)]

    def near_cosines(self, labels: Labels, unit: NDArray[np.float32]) -> NDArray[np.float32]:
        """Cosines to a unit vector by int8 quantisation, within 0.01; undefined if removed."""
        rows = self._state.rows
        with self._state.lock:
            found = rows.codes.estimates(unit, np.minimum(labels & ROW_MASK, rows.capacity - 1))
        return clipped(found)

    def cosines(self, labels: Sequence[int], unit: NDArray[np.float32]) -> list[tuple[int, float]]:
        """Those of the labels that are resident, each with its cosine to a unit vector."""
        state = self._state
        with state.lock:
            live, vectors = state.residents.vectors(np.array(labels, np.int64), state.index)
        return list(zip(live, clipped(vectors @ unit).tolist(), strict=True))
