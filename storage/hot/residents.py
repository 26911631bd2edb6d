"""The resident records by memory id and row, the rows of each agent, access classes and counts.

An access class groups the memories that `storage.filters.visible` treats alike: a graph has one for
each combination of agent, project, kind and visibility, far fewer than memories. There are
too many end users for a class each, so a class only tells whether its memories have a user, and
each user has a list of rows.

A resident is a memory loaded into the in-memory index (the graph). Its heat scores how recent and
frequent its accesses are; the coldest is evicted first. Its row is its position in the table
`Rows`, and the low bits of its hnswlib label.
"""

from __future__ import annotations

import itertools
from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import FREE, ROW_MASK, Rows, heat_after_access, plan_eviction
from storage.hot.field_index import FieldIndex
from storage.hot.speakers import Speakers
from storage.model import (
    EXEMPT_KINDS,
    AgentId,
    Details,
    MemoryKind,
    ProjectId,
    Resident,
    Visibility,
)
from storage.row_table import Described
from storage.users import UserId
from storage.vectors.linked_index import LabelIndex

OBJECT_BYTES: Final = 328
"""Bytes of a record without its text, its id and their entries in the tables here; measured."""

FEW_LABELS: Final = 32
"""Up to this many labels are looked up one by one, which costs fewer cache misses than arrays."""

LONG_TEXT: Final = 1 << 16
"""Characters above which a text is long."""

SPARE_ENTRIES: Final = 1_024
"""Entries that `AccessClasses.added` may have beyond four for each class."""
_EPOCHS: Final = itertools.count(1)

SOME_USER: Final = ""
"""Stands for any user of an access class; no real id is empty."""

PLANNED_DIVISOR: Final = 64
"""An eviction plan covers at least 1/64 of the residents."""
_NO_PLAN: Final = np.empty(0, np.int64), np.empty(0, np.float64)


class AccessClass(NamedTuple):
    """The attributes that `visible` reads, equal for all memories of the class.

    `expires` means that the memory has an expiry, which has to be checked individually.
    """

    kind: MemoryKind
    agent_id: AgentId
    project_id: ProjectId | None
    visibility: Visibility
    superseded: bool
    expires: bool
    has_user: bool = False

    @classmethod
    def of(cls, memory: Resident) -> AccessClass:
        """The class of a memory."""
        return cls(*_key(memory))

    def unexpired(self) -> Resident:
        """A memory of this class without an expiry, as an argument of `visible`.

        Its user, if it has one, is SOME_USER.
        """
        return Resident(
            id=b"",
            kind=self.kind,
            agent_id=self.agent_id,
            project_id=self.project_id,
            visibility=self.visibility,
            content="",
            created_ms=0,
            details=Details(
                superseded=self.superseded, user_id=SOME_USER if self.has_user else None
            ),
        )


def _key(
    memory: Resident,
) -> tuple[MemoryKind, AgentId, ProjectId | None, Visibility, bool, bool, bool]:
    """A memory's access class as a plain tuple, which compares equal and is faster to build."""
    details = memory.details
    return (
        memory.kind,
        memory.agent_id,
        memory.project_id,
        memory.visibility,
        details is not None and details.superseded,
        details is not None and details.expires_ms is not None,
        details is not None and details.user_id is not None,
    )


class AccessClasses:
    """The classes of all memories in the graph, by number; numbers of empty classes are reused.

    `added` lists the numbers in the order in which they got a class. When it is compacted, `epoch`
    changes, and cached masks of the classes that a viewer may see are computed again. Not
    thread-safe: guarded by the graph's lock.
    """

    def __init__(self) -> None:
        self.epoch = next(_EPOCHS)
        self.added: list[int] = []
        self.by_number: list[AccessClass | None] = []
        self._numbers: dict[tuple[object, ...], int] = {}
        self.counts: list[int] = []
        """Residents of each class, by its number."""
        self._free: list[int] = []

    def __len__(self) -> int:
        return len(self._numbers)

    def add(self, resident: Resident) -> int:
        """Count a resident in its class; returns the number of the class."""
        number = self._numbers.get(_key(resident))
        if number is None:
            number = self._assign(AccessClass(*_key(resident)))
        self.counts[number] += 1
        return number

    def remove(self, number: int) -> None:
        """Decrement the count of a class; frees its number at zero."""
        self.counts[number] -= 1
        if not self.counts[number]:
            access_class = self.by_number[number]
            assert access_class is not None
            del self._numbers[access_class]
            self.by_number[number] = None
            self._free.append(number)

    def _assign(self, access_class: AccessClass) -> int:
        if self._free:
            number = self._free.pop()
            self.by_number[number] = access_class
        else:
            number = len(self.by_number)
            self.by_number.append(access_class)
            self.counts.append(0)
        self._numbers[access_class] = number
        self.added.append(number)
        if len(self.added) > SPARE_ENTRIES + 4 * len(self.by_number):
            self.epoch = next(_EPOCHS)
            self.added = list(self._numbers.values())
        return number


class ResidentEntry(NamedTuple):
    """A resident record with its label in the index and its row."""

    resident: Resident
    label: int
    row: int


class _AgentRows:
    """The general rows of one agent, unordered, and the id objects that its records share."""

    __slots__ = ("agent_id", "of_users", "project_id", "rows")

    def __init__(self, agent_id: bytes) -> None:
        self.agent_id = agent_id
        self.project_id: bytes | None = None
        self.rows = array("i")
        self.of_users = 0
        """The number of its other rows."""


class Residents:
    """Resident records by memory id, label and row; keeps `Rows` in step with them.

    Checks no limit. Not thread-safe: guarded by the graph's lock.
    """

    def __init__(self, rows: Rows) -> None:
        self.rows = rows
        self.exempt = 0
        """Residents of EXEMPT_KINDS (summaries of summaries, agent descriptions), never evicted."""
        self.classes = AccessClasses()
        self.speakers = Speakers()
        self.fields = FieldIndex()
        self.long_characters = 0
        """Characters of all long texts."""
        self._long_rows: set[int] = set()
        self.by_row: list[Resident | None] = []
        self.terms: list[bytes | None] = []
        """Those of each record; see `storage/words/user_words.py`."""
        self._rows_by_id: dict[bytes, int] = {}
        self._agents: dict[bytes, _AgentRows] = {}
        self._users: dict[UserId, array[int]] = {}
        """The rows of each user, unordered; a row is either here or among its agent's."""
        self.general = 0
        """Residents without a user."""
        self._planned: tuple[NDArray[np.int64], NDArray[np.float64]] = _NO_PLAN
        """Labels of the residents to evict next, and their heats when that was planned."""
        self._other_accesses: Counter[bytes] = Counter()
        """Accesses of memories that are not resident now."""

    def __len__(self) -> int:
        return len(self._rows_by_id)

    def __contains__(self, memory_id: object) -> bool:
        return memory_id in self._rows_by_id

    def __iter__(self) -> Iterator[Resident]:
        return filter(None, self.by_row)

    def row_of(self, memory_id: bytes) -> int | None:
        """The row of a resident memory, else None."""
        return self._rows_by_id.get(memory_id)

    def get(self, memory_id: bytes) -> ResidentEntry | None:
        """Record, label and row of a resident memory, else None."""
        row = self._rows_by_id.get(memory_id)
        if row is None:
            return None
        record = self.by_row[row]
        assert record is not None
        return ResidentEntry(record, int(self.rows.labels[row]), row)

    def add(
        self,
        residents: Sequence[Resident],
        labels: Sequence[int],
        units: NDArray[np.float32],
        described: Described,
        heats: Sequence[float],
        now_ms: int,
    ) -> None:
        """Add non-residents with their unit vectors, in the rows of `Rows.next_free`."""
        self.rows.put(labels, units)
        self.rows.describe(np.asarray(labels, np.int64) & ROW_MASK, described)
        for resident, label, resident_heat in zip(residents, labels, heats, strict=True):
            row = label & ROW_MASK
            self.rows.heat[row] = resident_heat
            self.rows.last_ms[row] = now_ms
            self._put_record(resident, row)

    def restore(self, residents: Sequence[Resident], labels: NDArray[np.int64]) -> None:
        """Add memories to an empty table, in the rows that their labels contain.

        The first memory of each access class is indexed individually, the others in bulk.
        """
        table = self.rows
        table.restore(labels)
        records = self.by_row
        records.extend([None] * table.used)
        by_class: defaultdict[tuple[object, ...], list[int]] = defaultdict(list)
        for resident, row in zip(residents, (labels & ROW_MASK).tolist(), strict=True):
            alike = by_class[_key(resident)]
            if not alike or len(resident.content) > LONG_TEXT:
                self._put_record(resident, row)
                if alike:
                    continue
            records[row] = resident
            self._rows_by_id[resident.id] = row
            alike.append(row)
        self.terms = [each.details.terms if each and each.details else None for each in records]
        for first, *others in by_class.values():
            self._link_alike(first, others)

    def _link_alike(self, first: int, others: list[int]) -> None:
        """`_link` for rows with short texts and the class of a linked row."""
        table = self.rows
        record = self.by_row[first]
        rows = np.array(others, np.intp)
        assert record is not None
        self.exempt += len(others) * (record.kind in EXEMPT_KINDS)
        table.evictable[rows], table.classes[rows] = table.evictable[first], table.classes[first]
        self.classes.counts[table.classes[first]] += len(others)
        agent = self._agents[record.agent_id]
        if record.user_id is None:
            table.places[rows] = len(agent.rows) + np.arange(len(others))
            agent.rows.extend(others)
            self.general += len(others)
        access_class = int(table.classes[first])
        for row in others:
            if (other := self.by_row[row]) is not None:
                self.speakers.add(other, access_class)
                self.fields.add(other, row)
                if other.user_id is not None:
                    self._list(other, row, agent)

    def shrink(self) -> None:
        """Free the slots of removed ids, which a dict keeps."""
        self._rows_by_id, self._users = dict(self._rows_by_id), dict(self._users)

    def remove(self, row: int) -> None:
        """Remove the resident of this row and zero the row; its access count is kept."""
        record = self.by_row[row]
        assert record is not None
        self._unlink(record, row)
        if self.rows.accesses[row]:
            self._other_accesses[record.id] += int(self.rows.accesses[row])
        self.rows.clear(row)
        self.by_row[row] = self.terms[row] = None
        del self._rows_by_id[record.id]

    def touch(self, ids: Iterable[bytes], now_ms: int, half_life_ms: int) -> None:
        """Count one access for each id, repeated ones too; the least used are evicted first."""
        # A memoryview reads and writes single values several times as fast as an array.
        heat: Any = self.rows.heat.data
        last_ms = self.rows.last_ms.data
        accesses = self.rows.accesses.data
        for memory_id in ids:
            if (row := self._rows_by_id.get(memory_id)) is None:
                self._other_accesses[memory_id] += 1
                continue
            heat[row] = heat_after_access(heat[row], now_ms, half_life_ms)
            last_ms[row] = max(last_ms[row], now_ms)
            accesses[row] += 1

    def take_accesses(self) -> dict[bytes, int]:
        """Accesses by memory id since the last call, including those of non-residents."""
        accesses = self.rows.accesses[: self.rows.used]
        rows = np.flatnonzero(accesses)
        taken = self._other_accesses
        self._other_accesses = Counter()
        for row, count in zip(rows.tolist(), accesses[rows].tolist(), strict=True):
            record = self.by_row[row]
            assert record is not None
            taken[record.id] += count
        accesses[rows] = 0
        return dict(taken)

    def coldest(self, count: int) -> list[bytes]:
        """Ids of up to `count` evictable residents, coldest first; the caller removes them.

        Planning scans all rows, so one plan serves many evictions.
        """
        found = self._take_planned(count)
        if len(found) < count:
            self._plan_eviction(max(count, len(self) // PLANNED_DIVISOR))
            found = self._take_planned(count)
        return self.ids(found)

    def _plan_eviction(self, count: int) -> None:
        rows = self.rows
        used = rows.used
        chosen = plan_eviction(
            rows.heat[:used],
            rows.last_ms[:used],
            rows.evictable[:used],
            excess=count,
            idle_until_ms=None,
            cap=count,
        )
        self._planned = rows.labels[chosen], rows.heat[chosen]

    def _take_planned(self, count: int) -> NDArray[np.int64]:
        """Take the next labels of the plan that are still evictable and whose heat is unchanged."""
        labels, heats = self._planned
        rows = labels & ROW_MASK
        still = self.rows.are_live(labels) & (self.rows.heat[rows] == heats)
        still &= self.rows.evictable[rows]
        taken = np.flatnonzero(still)[:count]
        after = int(taken[-1]) + 1 if len(taken) else len(labels)
        self._planned = labels[after:], heats[after:]
        return labels[taken]

    def coldest_long(self) -> bytes:
        """The id of the coldest resident with a long text; there must be one."""
        row = min(self._long_rows, key=lambda each: float(self.rows.heat[each]))
        record = self.by_row[row]
        assert record is not None
        return record.id

    def ids(self, labels: NDArray[np.int64]) -> list[bytes]:
        """The memory ids of those labels that are resident."""
        return [record.id for record in self.records(labels) if record is not None]

    def records(self, labels: NDArray[np.int64]) -> list[Resident | None]:
        """The record of each label of shape (n,); None for a removed label."""
        if len(labels) <= FEW_LABELS:
            label_at = self.rows.labels.item
            records = self.by_row
            return [
                records[label & ROW_MASK] if label_at(label & ROW_MASK) == label else None
                for label in labels.tolist()
            ]
        rows = labels & ROW_MASK
        current = self.rows.labels_at(rows)
        return [
            self.by_row[row] if is_live else None
            for row, is_live in zip(rows.tolist(), (current == labels).tolist(), strict=True)
        ]

    def labels_of(self, is_wanted: Callable[[AccessClass], bool]) -> NDArray[np.int64]:
        """The labels of the residents of the wanted access classes."""
        classes = enumerate(self.classes.by_number)
        numbers = [number for number, each in classes if each is not None and is_wanted(each)]
        used = self.rows.used if numbers else 0
        labels = self.rows.labels[:used]
        return labels.compress(np.isin(self.rows.classes[:used], numbers) & (labels != FREE))

    def vectors(
        self, labels: NDArray[np.int64], index: LabelIndex
    ) -> tuple[list[int], NDArray[np.float32]]:
        """Those of the labels that are resident, and copies of their vectors."""
        live = labels[self.rows.are_live(labels)].tolist()
        return live, index.vectors(live)

    def rows_of_agents(self, agents: Iterable[bytes]) -> NDArray[np.int32]:
        """The rows of the general residents of these agents, unordered."""
        found = [self._agents[agent] for agent in agents if agent in self._agents]
        parts = [np.frombuffer(each.rows, np.int32) for each in found]
        return np.concatenate([np.empty(0, np.int32), *parts])

    def count_of_agents(self, agents: Iterable[bytes]) -> int:
        """The number of general residents of these agents."""
        known = self._agents
        return sum(len(known[agent].rows) for agent in agents if agent in known)

    def rows_of_user(self, user_id: UserId) -> NDArray[np.int32]:
        """The rows of the residents of a user, unordered."""
        return np.array(self._users.get(user_id, ()), np.int32)

    def _list(self, resident: Resident, row: int, agent: _AgentRows) -> None:
        """Add a row to those of its user, or else of its agent."""
        if (user_id := resident.user_id) is None:
            rows = agent.rows
            self.general += 1
        else:
            rows = self._users.setdefault(user_id, array("i"))
            agent.of_users += 1
        self.rows.places[row] = len(rows)
        rows.append(row)

    def _put_record(self, resident: Resident, row: int) -> None:
        record = self._link(resident, row)
        records = self.by_row
        records.extend([None] * (row + 1 - len(records)))
        self.terms.extend([None] * (row + 1 - len(self.terms)))
        records[row], self.terms[row] = record, record.details.terms if record.details else None
        self._rows_by_id[record.id] = row

    def _link(self, resident: Resident, row: int) -> Resident:
        """Index a record by agent and class; returns it with the agent's id objects."""
        exempt = resident.kind in EXEMPT_KINDS
        self.exempt += exempt
        if len(resident.content) > LONG_TEXT:
            self._long_rows.add(row)
            self.long_characters += len(resident.content)
        self.rows.evictable[row] = not exempt
        self.rows.classes[row] = access_class = self.classes.add(resident)
        self.speakers.add(resident, access_class)
        self.fields.add(resident, row)
        agent = self._agents.get(resident.agent_id)
        if agent is None:
            agent = self._agents[resident.agent_id] = _AgentRows(resident.agent_id)
        if agent.project_id != resident.project_id:
            agent.project_id = resident.project_id
        self._list(resident, row, agent)
        if resident.agent_id is agent.agent_id and resident.project_id is agent.project_id:
            return resident
        return msgspec.structs.replace(
            resident, agent_id=agent.agent_id, project_id=agent.project_id
        )

    def _unlink(self, record: Resident, row: int) -> None:
        self.exempt -= record.kind in EXEMPT_KINDS
        if row in self._long_rows:
            self._long_rows.remove(row)
            self.long_characters -= len(record.content)
        access_class = int(self.rows.classes[row])
        self.classes.remove(access_class)
        self.speakers.remove(record, access_class)
        self.fields.remove(record, row)
        agent = self._agents[record.agent_id]
        if (user_id := record.user_id) is None:
            rows = agent.rows
            self.general -= 1
        else:
            rows = self._users[user_id]
            agent.of_users -= 1
            if len(rows) == 1:
                del self._users[user_id]
        place = int(self.rows.places[row])
        last = rows.pop()
        if last != row:
            rows[place] = last
            self.rows.places[last] = place
        if not (agent.rows or agent.of_users):
            del self._agents[record.agent_id]
