"""Collects what became of the copies sent to all peers, and writes the outcomes together.

Until its outcome is written, a recipient counts as a possible holder, so deletions reach it. A
crash that loses outcomes therefore costs only a repeat: the memory lacks a confirmed holder, and
`SecondCopies` asks again if `gossip.min_copies` requires one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from gossip.cores.walk_events import RecordDelivery, Refusal
from gossip.drivers.collected_acks import CollectedAcks
from gossip.replica import Replica
from storage.identity import clock
from storage.postgres.pool import Database
from storage.rows.mesh import deliveries, outbox
from storage.rows.mesh.deliveries import PeerDelivery

KEPT: Final = frozenset({"stored", "dup"})
"""The statuses which say that the peer has the memory."""
ANSWERS: Final = KEPT | {"relayed", "refused"}
SUCCESSORS: Final = {
    "intent": ANSWERS | {"timeout"},  # a walk has sent the copy
    "served": ANSWERS,  # it was sent outside a walk
    "timeout": ANSWERS,  # an answer counts however late it is
    "relayed": KEPT,  # the peer has only forwarded it
    "refused": KEPT,  # for example a second copy, while the text of the first was being fetched
    "stored": frozenset(),
    "dup": frozenset(),
}
"""The statuses that may follow each status of a delivery."""
FINAL_REFUSALS: Final = frozenset({Refusal.TOMBSTONED, Refusal.SERVED_TOMBSTONED, Refusal.FENCED})
"""Refusals after which no new version is sent again; FENCED: its agent or project was erased."""


class OutcomeLog(CollectedAcks[RecordDelivery]):
    """The outcomes that are not written yet."""

    def __init__(self, replica: Replica) -> None:
        super().__init__(replica.node.health, "gossip.outcomes")
        self._replica = replica

    def add_timeouts(self, timeouts: Sequence[RecordDelivery]) -> None:
        """Note copies that were given up. A timeout changes no holder, so it may be left out."""
        if timeouts:
            self.add_if_room(timeouts)

    async def add_answers(self, answers: Sequence[RecordDelivery]) -> None:
        """Note a peer's answers, for the reader of its link.

        The answer that a copy was not kept is written at once. The peer may fetch that copy next,
        and a late entry would be taken for the answer to the second copy.
        """
        await self.add(answers)
        if self._is_database_busy or all(each.status in KEPT for each in answers):
            return
        await self._flush_unless_busy()

    async def _write(self, page: Sequence[RecordDelivery]) -> None:
        replica = self._replica
        changed = await record_outcomes(replica.db, page, replica.node.wall())
        for status, n in Counter(changed).items():
            replica.hooks.count("deliveries_total", status, n)


async def record_outcomes(
    db: Database, outcomes: Sequence[RecordDelivery], now: datetime
) -> list[str]:
    """Append delivery rows and update the holders; returns the statuses that changed something.

    It needs no transaction, since it takes no lock and can be repeated after any step.
    """
    copies = [(each.diff_id, each.peer) for each in outcomes]
    last = await db.read_committed(deliveries.last_to_peers, copies)
    rows: list[PeerDelivery] = []
    states = {}
    known_versions = []
    for outcome in outcomes:
        key = (outcome.diff_id, outcome.peer)
        status = outcome.status
        if key not in last:
            continue
        before, version = last[key]
        if status not in SUCCESSORS[before.status]:
            continue
        rows.append(msgspec.structs.replace(before, status=status))
        last[key] = rows[-1], version
        was_served = before.status == "served"
        if status in KEPT:
            states[before.memory_id, outcome.peer] = "stored"
        elif status == "refused" or (status == "relayed" and was_served):
            states.setdefault((before.memory_id, outcome.peer), "none")
        is_final = status != "refused" or outcome.reason in FINAL_REFUSALS
        if was_served and version is not None and is_final:
            known_versions.append((outcome.peer, before.memory_id, clock.to_bytes(version)))
    if known_versions:
        await db.transact(outbox.mark_revised, known_versions, now)
    await deliveries.record_answers(db, rows, states, now)
    return [row.status for row in rows]
