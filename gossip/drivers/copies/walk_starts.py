"""Starts the walks of this node's diffs.

The walk of a single new memory is planned before the memory is stored, and shares its commit. The
other diffs are found in the database: those of bursts and edits, and those that had to wait.

Agents take turns, and single memories alternate with whole batches of bursts. A burst is a commit
of more than 8 diffs of one agent. It is held back while all of its recipients have a long queue, so
its backlog stays in the database, where it survives a restart.

After a commit only the newest diffs are read. Timestamps are not in commit order, so a search of
all diffs follows from time to time, for those of slow transactions.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import TypeAlias

from gossip.cores.lanes import Lanes
from gossip.cores.limits import AgentLimits
from gossip.drivers.copies.inbound import Inbound, trusted_diff
from gossip.drivers.copies.walk_driver import BATCH, PlannedWalks, WalkDriver
from gossip.replica import Replica
from gossip.settings import LimitSettings
from storage.identity import clock
from storage.local_node import Notifier
from storage.model import AgentId, Hlc, NodeId, ProjectId
from storage.rows.mesh import diffs
from storage.rows.mesh.diffs import DiffRow

MAX_SINGLES = 8
"""Most diffs of an agent in one commit that are no burst."""
MAX_KNOWN = 100_000
"""Most diffs of bursts that wait in memory; a later search finds the others."""
LONG_QUEUE = 256
"""Number of copies for a peer above which a burst waits for it."""
MAX_HOLD_MS = 1_000
"""Longest wait of a burst between batches, since its next diffs may be for other peers."""
LIMITED_MS = 200
"""Wait of an agent that has exceeded its rate."""
OVERLAP_MS = 2_000
"""How far searches of the newest diffs overlap, for those that commit after a later one."""
BUSY_POLL_S, IDLE_POLL_S, RESTING_POLL_S = 0.05, 1.0, 5.0
FULL_SEARCH_SHARE = 0.01
"""Share of the time that searches of all diffs may take; they are 1 to 30 s apart."""

Author: TypeAlias = tuple[AgentId, ProjectId]
IssueCards: TypeAlias = Callable[[Collection[Author]], Awaitable[None]]
"""Sends peers the public keys of agents that they do not know yet."""


@dataclass(slots=True)
class _Pace:
    """The progress of one burst."""

    recipients: set[NodeId] = field(default_factory=set)
    last_ms: int = 0  # when its last batch started


class WalkStarts:
    """The diffs of this node that wait for their walk."""

    def __init__(
        self,
        replica: Replica,
        walks: WalkDriver,
        limits: LimitSettings,
        mono_ms: Callable[[], int],
    ) -> None:
        self.limits = AgentLimits(limits)
        self._replica = replica
        self._walks = walks
        self._mono_ms = mono_ms
        self._singles: Lanes[Author, bytes] = Lanes()
        self._bursts: Lanes[Author, bytes] = Lanes()
        self._known: set[bytes] = set()  # the ids in both
        self._paces: dict[Author, _Pace] = {}
        self._limited_ms: dict[AgentId, int] = {}  # until when
        self._due = Notifier()
        self._is_due = False
        self._is_running = False
        self._since: Hlc = 0  # where the next search of the newest diffs begins
        self._searched_writes: int | None = None  # the version of `diffs` at the last full search
        self._full_search_ms = 0  # when the next one may run

    @property
    def backlog(self) -> int:
        """The number of diffs that are known to wait."""
        return len(self._known)

    def wake(self) -> None:
        """Look for new diffs now; call it after their commit."""
        self._is_due = True
        self._due.notify()

    def starting(self, signed: Sequence[DiffRow]) -> AbstractContextManager[PlannedWalks]:
        """Surround the commit of new memories, and plan those of their walks that need not wait."""
        mono = self._mono_ms()
        counts = Counter((each.agent_id, each.project_id) for each in signed)
        ready = {each for each, n in counts.items() if n <= MAX_SINGLES and self._is_ready(each)}
        granted = []
        for each in signed:
            if (each.agent_id, each.project_id) in ready:
                inbound = trusted_diff(each.body, each.sig)
                energy = self.limits.grant(each.agent_id, inbound.record.e0_milli, mono)
                if energy is not None:
                    granted.append((inbound, energy))
        return self._walks.starting(granted)

    def _is_ready(self, author: Author) -> bool:
        """Whether an author's next diff can leave at once, and peers can verify it."""
        agent, project_id = author
        project = self._replica.access.current.projects.get(project_id)
        has_card = project is not None and project.has_home(agent)
        is_next = author not in self._singles
        return self._is_running and has_card and is_next and self._may_start(author)

    async def run(self, issue_cards: IssueCards) -> None:
        """Start walks until cancelled."""
        self._is_running = True
        try:
            await self._start_found(issue_cards)
        finally:
            self._is_running = False

    async def _start_found(self, issue_cards: IssueCards) -> None:
        while True:
            due = self._due.event
            started = 0
            with self._replica.node.health.attempt("gossip.walks"):
                started = await self.start_walks(issue_cards)
            if not started:
                pauses = (
                    (BUSY_POLL_S, IDLE_POLL_S) if self._known else (IDLE_POLL_S, RESTING_POLL_S)
                )
                await self._replica.pause(*pauses, due)

    async def start_walks(self, issue_cards: IssueCards) -> int:
        """Start a batch of single diffs and one of bursts; returns their number.

        Diffs of rate-limited agents and of quarantined projects (where this node may have missed a
        deletion) are left for a later call.
        """
        await self._search()
        now = self._mono_ms()
        self._limited_ms = {agent: at for agent, at in self._limited_ms.items() if at > now}
        try:
            singles = await self._start(self._singles, self._may_start, issue_cards)
            return singles + await self._start(self._bursts, self._may_continue, issue_cards)
        except BaseException:
            self._searched_writes = None  # finds the diffs that were taken
            raise

    async def _search(self) -> None:
        db = self._replica.db
        node = self._replica.node
        begun = self._mono_ms()
        writes = db.changes.version("diffs")
        is_full = writes != self._searched_writes and begun >= self._full_search_ms
        if not is_full and not self._is_due:
            return
        self._is_due = False
        since = 0 if is_full else self._since
        self._since = clock.from_millis(max(0, clock.millis(node.clock.last) - OVERLAP_MS))
        projects = list(self._replica.access.current.projects)
        found = await db.read_committed(
            diffs.without_walk, node.node_id, projects, since, node.wall(), MAX_KNOWN
        )
        if is_full:
            pause_ms = (self._mono_ms() - begun) / FULL_SEARCH_SHARE
            self._full_search_ms = begun + round(min(max(pause_ms, 1_000), 30_000))
            self._searched_writes = writes
        commits = Counter((each.agent_id, each.expires_at) for each in found)
        for diff_id, agent, project, expires_at in found:
            is_burst = commits[agent, expires_at] > MAX_SINGLES
            if diff_id not in self._known and (not is_burst or len(self._bursts) < MAX_KNOWN):
                (self._bursts if is_burst else self._singles).add((agent, project), diff_id)
                self._known.add(diff_id)
        if max(len(found), len(self._bursts)) >= MAX_KNOWN:
            self._searched_writes = None

    def _may_start(self, author: Author) -> bool:
        agent, project = author
        if project not in self._replica.access.current.projects:
            return True  # so that its diffs are discarded
        may_send = self._replica.quarantines.may_send_content(project)
        return may_send and agent not in self._limited_ms

    def _may_continue(self, author: Author) -> bool:
        pace = self._paces.get(author)
        if pace and pace.recipients and self._mono_ms() - pace.last_ms < MAX_HOLD_MS:
            backlog = self._walks.backlog()
            if all(backlog[peer] > LONG_QUEUE for peer in pace.recipients):
                return False
        return self._may_start(author)

    async def _start(
        self, lanes: Lanes[Author, bytes], is_open: Callable[[Author], bool], cards: IssueCards
    ) -> int:
        ids = lanes.take(BATCH, is_open)
        if not ids:
            return 0
        self._known.difference_update(ids)
        replica = self._replica
        now = self._replica.node.wall()
        found = {
            each.diff_id: each
            for each in await replica.db.read_committed(diffs.by_ids, ids)
            if each.expires_at > now and each.project_id in replica.access.current.projects
        }
        granted = self._grant(lanes, [found[each] for each in ids if each in found])
        if not granted:
            return 0
        authors = {(each.record.agent, each.record.project) for each, _ in granted}
        await cards(authors)
        is_burst = lanes is self._bursts
        recipients = await self._walks.start(granted, bulk=is_burst)
        if is_burst:
            for author in authors:
                pace = self._paces.setdefault(author, _Pace())
                pace.recipients |= recipients
                pace.last_ms = self._mono_ms()
            self._paces = {each: pace for each, pace in self._paces.items() if each in lanes}
        return len(granted)

    def _grant(
        self, lanes: Lanes[Author, bytes], signed: Sequence[diffs.SignedDiff]
    ) -> list[tuple[Inbound, int]]:
        """The diffs within their agents' rates, with their energy; the others wait again."""
        mono = self._mono_ms()
        granted: list[tuple[Inbound, int]] = []
        waiting: dict[Author, list[bytes]] = {}
        for each in signed:
            if each.agent_id not in self._limited_ms:
                inbound = trusted_diff(each.body, each.sig)
                energy = self.limits.grant(each.agent_id, inbound.record.e0_milli, mono)
                if energy is not None:
                    granted.append((inbound, energy))
                    continue
                self._limited_ms[each.agent_id] = mono + LIMITED_MS
            waiting.setdefault((each.agent_id, each.project_id), []).append(each.diff_id)
        for author, ids in waiting.items():
            lanes.put_back(author, ids)
            self._known.update(ids)
        return granted
