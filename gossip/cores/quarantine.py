"""Quarantine: a node sends no content (memories) while it may have missed a deletion.

A node enters quarantine after a long downtime, a jump of its wall clock, `sync_s` without a
tombstone sync, or a healed partition. It leaves after tombstone syncs with `peers` live members.
Receiving, tombstone exchange and local writes continue, so a mesh whose nodes all restart at once
leaves quarantine without an operator. One state per project (a group whose member nodes share
memories); no IO.

A newly joined node also accepts no content. It needs the tombstones of two members that are in
sync, since one may be malicious, or those of all linked members with at least one in sync. A member
is in sync when it has the tombstones of all live members.

When a single dead peer comes back, content to and from that peer alone is paused until its
tombstones have arrived. The same applies at the first contact with a member whose node started long
after it was admitted; that does not count as a healed partition.

A peer that went back in time is barred: it counts as dead, and stays paused. If this node itself
went back, no sync can end its quarantine; see `horizon.py`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TypeAlias

import msgspec

from gossip.cores.moment import Moment
from gossip.settings import QuarantineSettings
from storage.model import NodeId, ProjectId

HEAL_WINDOW_MS = 60_000
HEAL_DIVISOR = 10
"""A partition has healed when 1/10 of the members return from dead within the window."""
JOIN_SYNCS = 2
"""A newly joined node needs the tombstones of at most this many members that are in sync."""
LINK_WAIT_MS = 5_000
"""How long a newly joined node waits for members without a link."""
ANSWER_WAIT_MS = 60_000
"""How long a newly joined node waits for the tombstones of linked members."""


class QuarantineCause(StrEnum):
    """Why a project is in quarantine."""

    DOWN = "down"  # the node was stopped for more than `down_s`
    NO_SYNC = "no_sync"  # no tombstone sync for `sync_s`
    CLOCK_JUMP = "clock_jump"  # the wall clock moved by more than `jump_s`
    HEALED = "healed"  # a tenth of the members, at least two, returned from dead within a minute
    JOINED = "joined"  # the node has no tombstones of the project yet
    WENT_BACK = "went_back"  # the node lacks deletions whose records have been discarded


class Started(msgspec.Struct, frozen=True):
    """The node started."""

    down_ms: int  # downtime since the last time saved in the database
    alive: frozenset[NodeId] = frozenset()  # other members, suspects included
    dead: frozenset[NodeId] = frozenset()
    cause: QuarantineCause | None = None  # as saved before the stop


class Synced(msgspec.Struct, frozen=True):
    """A tombstone sync with a peer succeeded."""

    peer: NodeId
    in_sync: bool = True  # the peer has the tombstones of all live members


class ClockJump(msgspec.Struct, frozen=True):
    """The wall clock moved differently from the monotonic one."""

    by_ms: int  # wall minus monotonic; negative when set back


class Stalled(msgspec.Struct, frozen=True):
    """The process did not run for a while, so deletions may be waiting unread or at its peers."""


class WentBack(msgspec.Struct, frozen=True):
    """This node has learnt that its data is older than the horizon of a peer."""


class MemberChanged(msgspec.Struct, frozen=True):
    """A member became alive or dead; suspects count as alive."""

    peer: NodeId
    alive: bool


class MemberRemoved(msgspec.Struct, frozen=True):
    """A member was removed from the project permanently."""

    peer: NodeId


class QuarantineTick(msgspec.Struct, frozen=True):
    """A timer tick; expected once a second."""

    linked: frozenset[NodeId] = frozenset()  # nodes with an open link


QuarantineEvent: TypeAlias = (
    Started
    | Synced
    | ClockJump
    | Stalled
    | WentBack
    | MemberChanged
    | MemberRemoved
    | QuarantineTick
)


@dataclass(slots=True)
class Quarantine:
    """The quarantine of one project."""

    settings: QuarantineSettings
    cause: QuarantineCause | None = None
    _alive: set[NodeId] = field(default_factory=set)
    _dead: set[NodeId] = field(default_factory=set)
    # admitted since the start, without a sync so far
    _new: set[NodeId] = field(default_factory=set)
    _synced: set[NodeId] = field(default_factory=set)
    # members whose tombstones arrived, or are no longer waited for
    _settled: set[NodeId] = field(default_factory=set)
    _healed: set[NodeId] = field(default_factory=set)
    # live members whose tombstones have not arrived since the start, directly or through another
    _unheard: set[NodeId] = field(default_factory=set)
    paused: set[NodeId] = field(default_factory=set)  # no content to and from these peers
    barred: set[NodeId] = field(default_factory=set)
    _returns: deque[tuple[int, NodeId]] = field(default_factory=deque)
    _last_sync_ms: int = 0
    _entered_ms: int = 0

    @property
    def may_send_content(self) -> bool:
        """Whether memories may be sent, also in answers to requests of peers."""
        return self.cause is None

    @property
    def may_take_content(self) -> bool:
        """Whether memories of peers are accepted."""
        return self.cause not in (QuarantineCause.JOINED, QuarantineCause.WENT_BACK)

    @property
    def is_catching_up(self) -> bool:
        """Whether copies may be here that their homes have deleted.

        Unlike a quarantine, this also follows a short stop or stall, and the loss of the last live
        member.
        """
        is_behind = not self._alive or not self._alive.isdisjoint(self._unheard | self.paused)
        return bool(self.members) and (self.cause is not None or is_behind)

    @property
    def members(self) -> int:
        """Number of other members, dead ones included."""
        return len(self._alive) + len(self._dead)

    def handle(self, event: QuarantineEvent, now: Moment) -> bool:
        """Apply an event; True when `cause` changed and is to be saved."""
        before = event.cause if isinstance(event, Started) else self.cause
        match event:
            case Started():
                self._start(event, now)
            case Synced():
                self._sync(event, now)
            case ClockJump():
                if abs(event.by_ms) > self.settings.jump_s * 1_000:
                    self._enter(QuarantineCause.CLOCK_JUMP, now)
            case Stalled():
                self._unheard = set(self._alive)
            case WentBack():
                self.cause = QuarantineCause.WENT_BACK
            case MemberChanged():
                self._change(event, now)
            case MemberRemoved():
                for group in (
                    self._alive,
                    self._dead,
                    self._new,
                    self._synced,
                    self._settled,
                    self._healed,
                    self.paused,
                    self.barred,
                ):
                    group.discard(event.peer)
            case QuarantineTick():
                self._tick(event, now)
        self._leave_if_done()
        return self.cause != before

    def _start(self, event: Started, now: Moment) -> None:
        self._alive = set(event.alive) - self.barred
        self._dead = set(event.dead) | self.barred
        self._unheard = set(event.alive)
        self._last_sync_ms = now.mono_ms
        if event.cause is not None:
            self._enter(event.cause, now)
        elif event.down_ms > self.settings.down_s * 1_000:
            self._enter(QuarantineCause.DOWN, now)

    def _tick(self, event: QuarantineTick, now: Moment) -> None:
        waited = now.mono_ms - self._entered_ms
        if waited > ANSWER_WAIT_MS:
            self._settled |= self._alive
        elif waited > LINK_WAIT_MS:
            self._settled |= self._alive - event.linked
        sync_ms = self.settings.sync_s * 1_000
        if now.mono_ms - self._last_sync_ms > sync_ms:
            self._enter(QuarantineCause.NO_SYNC, now)
        if self.cause is not None and self._synced and waited > sync_ms:
            self.paused |= self._alive - self._synced

    def _sync(self, event: Synced, now: Moment) -> None:
        self._last_sync_ms = now.mono_ms
        self.paused.discard(event.peer)
        self._new.discard(event.peer)
        self._unheard = set() if event.in_sync else self._unheard - {event.peer}
        self._settled.add(event.peer)
        if self.cause is not None and (event.in_sync or self.may_take_content):
            self._synced.add(event.peer)

    def _change(self, event: MemberChanged, now: Moment) -> None:
        if not event.alive or event.peer in self.barred:
            self._alive.discard(event.peer)
            self._dead.add(event.peer)
            return
        if not self.members:
            self._last_sync_ms = now.mono_ms
        returned = event.peer in self._dead
        if not returned and event.peer not in self._alive:
            self._new.add(event.peer)
        self._dead.discard(event.peer)
        self._alive.add(event.peer)
        if returned:
            self.paused.add(event.peer)
        if returned and event.peer not in self._new:
            self._returns.append((now.mono_ms, event.peer))
            self._heal(now)

    def _heal(self, now: Moment) -> None:
        while now.mono_ms - self._returns[0][0] > HEAL_WINDOW_MS:
            self._returns.popleft()
        back = {peer for _, peer in self._returns}
        if len(back) > 1 and len(back) * HEAL_DIVISOR >= self.members:
            self._enter(QuarantineCause.HEALED, now)
            self._healed |= back
            self._synced -= back

    def _enter(self, cause: QuarantineCause, now: Moment) -> None:
        """Enter quarantine, discarding earlier syncs.

        Does nothing without other members, or if the current cause is `cause`, JOINED or WENT_BACK.
        NO_SYNC never replaces another cause.
        """
        if not self.members or self.cause is cause or not self.may_take_content:
            return
        if self.cause is None or cause is not QuarantineCause.NO_SYNC:
            self._synced.clear()
            self._settled.clear()
            self._entered_ms = now.mono_ms
            self.cause = cause

    def _leave_if_done(self) -> None:
        if self.cause in (None, QuarantineCause.WENT_BACK):
            return
        if self.members:
            answering = self._alive - self.paused
            needed = self.settings.peers
            if not self.may_take_content:
                needed = 1 if answering <= self._settled else JOIN_SYNCS
            needed = min(needed, len(answering))
            if needed == 0 or len(self._synced & answering) < needed:
                return
            healed = self._healed & self._alive
            if healed and not healed & self._synced:
                return
        self.cause = None
        self._synced.clear()
        self._healed.clear()
        self._returns.clear()


class Quarantines:
    """The quarantines of a node by project, and which of their causes are saved."""

    def __init__(self, settings: QuarantineSettings) -> None:
        self._settings = settings
        self._projects: dict[ProjectId, Quarantine] = {}
        self._saved: dict[ProjectId, QuarantineCause | None] = {}
        self.stalls = 0
        """The number of `Stalled` events so far."""
        self.is_stalled: Callable[[], bool] = lambda: False
        """Whether such an event is due; a request may run first when the process wakes."""

    def configure(self, settings: QuarantineSettings) -> None:
        """Apply other settings to every project, from the next event on."""
        self._settings = settings
        for each in self._projects.values():
            each.settings = settings

    @property
    def quarantined(self) -> list[ProjectId]:
        """Projects in quarantine."""
        return [key for key, each in self._projects.items() if not each.may_send_content]

    def cause(self, project: ProjectId) -> QuarantineCause | None:
        """Why a project is in quarantine; None when it is not."""
        found = self._projects.get(project)
        return None if found is None else found.cause

    def __contains__(self, project: ProjectId) -> bool:
        return project in self._projects

    def may_send_content(self, project: ProjectId) -> bool:
        """False while the project is in quarantine; True for an unknown one."""
        found = self._projects.get(project)
        return found is None or found.may_send_content

    def is_catching_up(self, project: ProjectId | None) -> bool:
        """Whether this node may lack deletions of a project; False for an unknown one."""
        found = None if project is None else self._projects.get(project)
        if found is None:
            return False
        return found.is_catching_up or (bool(found.members) and self.is_stalled())

    def any_catching_up(self) -> bool:
        """Whether this node may lack deletions of any project. Thread-safe."""
        return any(map(self.is_catching_up, [*self._projects]))

    def paused(self, project: ProjectId) -> Collection[NodeId]:
        """Peers with which no content of a project is exchanged now."""
        found = self._projects.get(project)
        return () if found is None else found.paused | found.barred

    def barred(self, project: ProjectId) -> Collection[NodeId]:
        """Peers with which nothing of a project is exchanged, since one of the two went back."""
        found = self._projects.get(project)
        return () if found is None else found.barred

    def bar(self, project: ProjectId, peer: NodeId, now: Moment, *, is_barred: bool) -> None:
        """Bar a linked peer, or let it return as if from the dead."""
        found = self._projects.get(project)
        if found is not None and is_barred != (peer in found.barred):
            found.barred ^= {peer}
            found.handle(MemberChanged(peer, alive=not is_barred), now)

    def may_send_to(self, project: ProjectId, peer: NodeId) -> bool:
        """Whether content of a project may go to a peer."""
        return self.may_send_content(project) and peer not in self.paused(project)

    def may_take_content(self, project: ProjectId) -> bool:
        """False while this node waits for the tombstones of a project that it just joined."""
        found = self._projects.get(project)
        return found is None or found.may_take_content

    def start(self, project: ProjectId, event: Started, now: Moment) -> None:
        """Replace the state of a project, from the saved cause in `event`."""
        self._projects[project] = Quarantine(self._settings, barred={*self.barred(project)})
        self._saved[project] = event.cause
        self._projects[project].handle(event, now)

    def handle(self, project: ProjectId, event: QuarantineEvent, now: Moment) -> bool:
        """Apply an event to one project; True when its cause changed."""
        found = self._projects.get(project)
        return found is not None and found.handle(event, now)

    def handle_all(self, event: QuarantineEvent, now: Moment) -> None:
        """Apply an event to every project."""
        self.stalls += isinstance(event, Stalled)
        for each in self._projects.values():
            each.handle(event, now)

    def unsaved(self) -> list[tuple[ProjectId, QuarantineCause | None]]:
        """Causes that differ from what `mark_saved` recorded last."""
        return [
            (key, each.cause)
            for key, each in self._projects.items()
            if self._saved.get(key) != each.cause
        ]

    def mark_saved(self, project: ProjectId, cause: QuarantineCause | None) -> None:
        """Note that this cause was committed."""
        self._saved[project] = cause
