"""Counts the shared memories of which this node has the only copy.

No index can find them, because the confirmations are in another table. So one pass over all
memories collects their ids, and each later count looks only at those and at the rows that were
written since. The pass is repeated when the members change, and now and then in the background,
since a member can give up a copy without a change to the memory's row.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, NamedTuple

import trio

from gossip.gossip_context import GossipContext
from storage.model import MemoryId, ProjectId
from storage.rows.mesh import scarce_memories
from storage.rows.mesh.scarce_memories import MAX_COUNTED, Sharing

FOLLOW_S: Final = 30.0
"""Seconds between counts in the background, which keep those of `status` short."""
PASS_S: Final = 3_600.0
"""Seconds between passes over all memories, while anything is written."""
SLOW_S: Final = 0.1
TIME_SHARE: Final = 0.05
"""A long list whose check takes over `SLOW_S` is checked in only this share of the time."""


class OnlyHere(NamedTuple):
    """The memories of a project that no member has confirmed, up to `MAX_COUNTED`."""

    memories: int
    since: datetime | None  # when the oldest was shared


@dataclass(slots=True)
class _Tally:
    """What is known of one project. Each step leaves it valid, so a count can be cancelled."""

    sharing: Sharing
    read_up_to: int  # the rows of all earlier transactions are in `found`, or ahead of the pass
    found: dict[MemoryId, datetime] = field(default_factory=dict)
    pass_after: bytes | None = b""  # the id at which the pass goes on; None after its end
    rests_until_s: float = 0.0

    def total(self) -> OnlyHere:
        return OnlyHere(min(len(self.found), MAX_COUNTED), min(self.found.values(), default=None))


@dataclass(eq=False)
class OnlyCopies:
    """The counts of all projects of a node."""

    mesh: GossipContext
    _tallies: dict[ProjectId, _Tally] = field(default_factory=dict, init=False)
    _term: int = field(default=0, init=False)
    _followed: Hashable = field(default=None, init=False)
    _passed_s: float | None = field(default=None, init=False)
    _counting: trio.Lock = field(default_factory=trio.Lock, init=False)

    async def count(self) -> dict[ProjectId, OnlyHere]:
        """The present counts. A call that is cancelled leaves less work for the next one."""
        async with self._counting:
            await self._follow_projects()
            for tally in self._tallies.values():
                await self._recount(tally)
                await self._go_on_with_pass(tally)
            return {project: each.total() for project, each in self._tallies.items()}

    async def follow(self) -> None:
        """Count in the background; runs no query while nothing is written."""
        writes = self.mesh.replica.db.changes.version("memories", "holders")
        inputs = writes, self._sharings()
        if inputs == self._followed:
            return
        now_s = trio.current_time()
        if self._passed_s is None:
            self._passed_s = now_s
        elif now_s - self._passed_s > PASS_S:
            self._passed_s = now_s
            async with self._counting:
                self._tallies.clear()
        await self.count()
        self._followed = inputs

    def _sharings(self) -> tuple[Sharing, ...]:
        replica = self.mesh.replica
        own = replica.node.node_id
        return tuple(
            Sharing(project, own, self.mesh.members.of(project), replica.settings.keep_users)
            for project in replica.access.current.projects
        )

    async def _follow_projects(self) -> None:
        """Begin anew where the members have changed, and everywhere after a failover."""
        db = self.mesh.replica.db
        term = db.lock.term if db.lock else 0
        known = self._tallies if term == self._term else {}
        tallies = {}
        for sharing in self._sharings():
            tally = known.get(sharing.project_id)
            if tally is None or tally.sharing != sharing:
                tally = _Tally(sharing, await db.read_committed(scarce_memories.oldest_writer))
            tallies[sharing.project_id] = tally
        self._tallies, self._term = tallies, term

    async def _recount(self, tally: _Tally) -> None:
        """Drop the memories that have a copy by now, and add the new ones that have none."""
        replica = self.mesh.replica
        begun_s = trio.current_time()
        if begun_s < tally.rests_until_s:
            return
        oldest_writer = await replica.db.read_committed(scarce_memories.oldest_writer)
        tally.found = await replica.db.read_committed(
            scarce_memories.only_here_among,
            tally.sharing,
            tally.found.keys(),
            changed_since=tally.read_up_to,
            now=replica.node.wall(),
        )
        tally.read_up_to = oldest_writer
        if len(tally.found) >= MAX_COUNTED:  # a pass finds the rest once there is room
            tally.pass_after = b""
        took_s = trio.current_time() - begun_s
        if took_s > SLOW_S and len(tally.found) > scarce_memories.PAGE:
            tally.rests_until_s = begun_s + took_s / TIME_SHARE

    async def _go_on_with_pass(self, tally: _Tally) -> None:
        replica = self.mesh.replica
        while tally.pass_after is not None and len(tally.found) < MAX_COUNTED:
            found, last = await replica.db.read_committed(
                scarce_memories.only_here_after,
                tally.sharing,
                tally.pass_after,
                replica.node.wall(),
            )
            tally.found |= found
            tally.pass_after = last
