"""Starts and continues the walks of tombstones; see `gossip/cores/tombstone_walk.py`."""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from cachetools import FIFOCache

from gossip.cores import tombstone_walk
from gossip.cores.tombstone_walk import Sends, Step, Surroundings
from gossip.wire.codec import paginate
from gossip.wire.field_limits import MAX_TOMB
from gossip.wire.messages import TombWalk
from storage.identity import records
from storage.identity.records import TombstoneBody
from storage.model import MemoryId, NodeId, ProjectId
from storage.postgres.pool import Database
from storage.rows.mesh import repair
from storage.rows.mesh.repair import Whereabouts, record_id

PAGE = 128
"""Tombstones in one message."""
MAX_WALKED = 32_768
"""Tombstones of which a node remembers that it has forwarded them."""


class TombstoneWalks:
    """The tombstone walks of one node. `post` queues a message and must not block."""

    def __init__(
        self,
        db: Database,
        surroundings: Callable[[ProjectId], Surroundings],
        post: Callable[[NodeId, TombWalk], object],
        rng: random.Random,
    ) -> None:
        self._db = db
        self._surroundings = surroundings
        self._post = post
        self._rng = rng
        self._walked: FIFOCache[bytes, None] = FIFOCache(MAX_WALKED)

    def start(
        self, signed: Mapping[MemoryId, bytes], whereabouts: Mapping[MemoryId, Whereabouts]
    ) -> None:
        """Start the walks of committed tombstones; those with the same route travel together."""
        by_project: defaultdict[ProjectId | None, list[MemoryId]] = defaultdict(list)
        for memory_id in signed.keys() & whereabouts.keys():
            by_project[_project_of(signed[memory_id])].append(memory_id)
        for project, ids in by_project.items():
            if project is None or not (around := self._surroundings(project)).linked:
                continue
            keys = tombstone_walk.route_keys(around, {n: whereabouts[n].vector for n in ids})
            routes: defaultdict[tuple[MemoryId | None, frozenset[NodeId]], list[bytes]]
            routes = defaultdict(list)
            for each in ids:
                routes[keys[each], whereabouts[each].holders].append(signed[each])
            for (key, holders), wires in routes.items():
                sends = tombstone_walk.start(around, key, holders, self._rng)
                self._send(project, self._first_visits(wires), sends)

    async def forward(self, sender: NodeId, message: TombWalk) -> None:
        """Pass on the tombstones of a message that has been applied, each at most once.

        Only records whose very bytes are stored here are passed on, since those were verified.
        """
        if not message.energy:
            return
        ids = [*map(record_id, message.records)]
        stored = await self._db.read_committed(repair.stored_records, ids)
        wires = self._first_visits(
            [
                wire
                for wire in message.records
                if record_id(wire) in stored and _project_of(wire) == message.project
            ]
        )
        if wires:
            step = Step(message.keys, message.energy, message.explored, message.skip)
            around = self._surroundings(message.project)
            sends = tombstone_walk.forward(around, step, sender, self._rng)
            self._send(message.project, wires, sends)

    def _first_visits(self, wires: Sequence[bytes]) -> list[bytes]:
        new = {key: wire for wire in wires if (key := record_id(wire)) not in self._walked}
        self._walked.update(dict.fromkeys(new))
        return [*new.values()]

    def _send(self, project: ProjectId, wires: Sequence[bytes], sends: Sends) -> None:
        for page in paginate(wires, PAGE):
            for peer, to in sends:
                self._post(peer, TombWalk(project, page, to.keys, to.energy, to.explored, to.skip))


def _project_of(wire: bytes) -> ProjectId | None:
    """The project of a stored tombstone; None for another kind of record."""
    record = records.decode_deletion(records.parse_signed(wire, max_bytes=MAX_TOMB).b)
    return record.project if isinstance(record, TombstoneBody) else None
