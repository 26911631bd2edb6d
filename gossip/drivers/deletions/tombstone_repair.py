"""Repair of deletions: every member gets every tombstone, withdrawal and fence, and gets it once.

A node numbers the records that it stores, and a peer asks for those after its saved mark. The
answer lists ids, and the peer fetches the records that it lacks and that no other link is fetching.
Marks per origin would save the 16 bytes per record and link, but one member's word would then move
the mark for all links. Here a peer can only leave gaps in its own list.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import TypeAlias

import trio

from gossip.cores.quarantine import Quarantines
from gossip.cores.skipped import UNDECIDED, SkippedRecords
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import PendingReplies
from gossip.drivers.links.transfers import Transfers
from gossip.wire.codec import paginate
from gossip.wire.field_limits import IDS_PER_PAGE, TOMBS_PER_PAGE
from gossip.wire.messages import (
    TombFetch,
    TombIds,
    TombOffer,
    TombOfferAck,
    TombPull,
    TombRecords,
)
from storage.model import NodeId, ProjectId
from storage.postgres.cached_read import CachedRead
from storage.postgres.pool import Database
from storage.rows.deletion import tombstones
from storage.rows.mesh import repair
from storage.rows.mesh.repair import Marks, record_id

TOMB_PAGE = IDS_PER_PAGE
"""Records that are read per batch."""
GIVE_UP_MS = 60_000
"""How long a node that waits for a peer's first answer does not count as in sync."""
ASK_AGAIN_MS = 5_000
"""Minimum interval between early repairs that retry records whose signing key was unknown."""

SavedMarks: TypeAlias = CachedRead[dict[tuple[NodeId, ProjectId], Marks]]
Apply: TypeAlias = Callable[[Sequence[bytes]], Awaitable[Mapping[bytes, str]]]
"""Applies signed records in one transaction; returns the reason for each refused one."""


class TombstoneRepair:
    """What the links of a node share, and its answers to pulls.

    `neighbours` returns the live members of a project to which this node keeps a link.
    """

    def __init__(
        self,
        db: Database,
        marks: SavedMarks,
        quarantines: Quarantines,
        neighbours: Callable[[ProjectId], Collection[NodeId]],
        mono_ms: Callable[[], int],
    ) -> None:
        self.db = db
        self.marks = marks
        self.transfers = Transfers(TOMBS_PER_PAGE, mono_ms)
        self.skipped: defaultdict[NodeId, SkippedRecords] = defaultdict(SkippedRecords)
        self._quarantines = quarantines
        self._neighbours = neighbours
        self._mono_ms = mono_ms
        self._newest = CachedRead(db, tombstones.last_seq, "tombstones", "withdrawals", "fences")
        # When the first pull on the current link succeeded, or its deadline. The deadline is kept
        # across links that close without an answer, until the peer is dead.
        self._settled_ms: defaultdict[NodeId, dict[ProjectId, int]] = defaultdict(dict)
        self._asked_again_ms = -ASK_AGAIN_MS

    def begin(self, peer: NodeId, project: ProjectId) -> None:
        """Note that a pull starts."""
        self._settled_ms[peer].setdefault(project, self._mono_ms() + GIVE_UP_MS)

    def settle(self, peer: NodeId, project: ProjectId) -> None:
        """Note that a pull has succeeded."""
        self._settled_ms[peer][project] = self._mono_ms()

    def unsettle(self, peer: NodeId, projects: Collection[ProjectId] | None = None) -> None:
        """Wait for the peer's tombstones again, in some projects or in all."""
        settled = self._settled_ms[peer]
        for project in [*(settled if projects is None else projects)]:
            settled.pop(project, None)

    def is_settled(self, peer: NodeId, project: ProjectId) -> bool:
        """Whether the peer's tombstones have arrived, or are no longer waited for."""
        now = self._mono_ms()
        return self._settled_ms[peer].get(project, now + 1) <= now

    def forget(self, peer: NodeId) -> None:
        """Drop the state of a removed member."""
        self.skipped.pop(peer, None)
        self._settled_ms.pop(peer, None)

    def retry_unverified(self) -> bool:
        """Have the next pulls ask for unverified records again; True if they should start now."""
        waiting = [each.retry_unverified() for each in self.skipped.values()]
        now = self._mono_ms()
        if not any(waiting) or now - self._asked_again_ms < ASK_AGAIN_MS:
            return False
        self._asked_again_ms = now
        return True

    async def serve(self, channel: PeerChannel, request: TombPull) -> None:
        """Answer a pull in a shared project; it runs no SQL if neither side has a new record.

        If the requested number exceeds this node's last, this node was restored from a backup: the
        answer contains the smaller number, and the peer pulls again from 0.
        """
        peer = channel.peer_id
        project = request.project
        after = request.after_seq
        marks = await self.marks.get()
        in_sync = self._is_in_sync(project, peer, marks)  # first: `top` must cover what it promises
        top = await self._newest.get()
        acked = request.acked_seq if request.acked_seq <= top else 0
        if (peer, project) not in marks or marks[peer, project].acked != acked:
            await self.db.transact(repair.set_acked, peer, project, acked)
        upto = min(after, top)
        page = await self.db.read(tombstones.page, project, upto, TOMB_PAGE) if upto < top else []
        is_last = len(page) < TOMB_PAGE
        # Sequence numbers commit in order, so a last page has everything up to `top`.
        upto = max(top if is_last else 0, page[-1][0] if page else 0)
        ids = tuple(record_id(wire) for _, wire in page)
        await channel.send(TombIds(project, after, ids, upto, is_last, in_sync))

    async def serve_fetch(
        self, channel: PeerChannel, request: TombFetch, offered: Mapping[bytes, bytes]
    ) -> None:
        """Send records of shared projects by id, and those that the outbox has `offered`."""
        wires = [offered[each] for each in dict.fromkeys(request.ids) if each in offered]
        if listed := set(request.ids) - offered.keys():
            wires += await self.db.read(repair.records, listed, channel.shared_projects)
        pages = paginate(wires, TOMBS_PER_PAGE) or [()]
        for number, page in enumerate(pages, 1):
            await channel.send(TombRecords(request.number, page, number == len(pages)))

    def _is_in_sync(
        self, project: ProjectId, asker: NodeId, known: Collection[tuple[NodeId, ProjectId]]
    ) -> bool:
        """Whether this node has the tombstones of each neighbour that it has synced with before."""
        return self._quarantines.may_send_content(project) and all(
            self.is_settled(peer, project) or peer in self._quarantines.barred(project)
            for peer in self._neighbours(project)
            if peer != asker and (peer, project) in known
        )


class TombstonePuller:
    """Gets deletion records over one link. Its methods raise trio.TooSlowError."""

    def __init__(self, shared: TombstoneRepair, channel: PeerChannel, apply: Apply) -> None:
        self.lists = PendingReplies[TombIds]()
        self.records = PendingReplies[TombRecords]()
        self._shared = shared
        self._channel = channel
        self._apply = apply
        self._fetching = trio.Lock()
        self._fetches = 0

    async def pull(self, project: ProjectId) -> bool:
        """Get all records of a project that the peer has; True when the peer is in sync.

        The pull continues after a record that cannot be verified yet, but the saved mark does not.
        """
        peer = self._channel.peer_id
        skipped = self._shared.skipped[peer]
        saved = await self._saved(project)
        after = skipped.position(project, saved)
        was_restored = False
        with self.lists.expecting():
            while True:
                await self._channel.send(TombPull(project, after, saved))
                end = await self._receive(project, after)
                if end.upto_seq < after:  # the peer was restored from a backup
                    skipped.restart(project)
                    if was_restored:
                        return False
                    after = 0
                    saved = 0
                    was_restored = True
                    continue
                _, refused = await self._obtain(end.ids)
                await self._advance(project, end.upto_seq, refused)
                if end.last:
                    return end.in_sync
                after, saved = end.upto_seq, await self._saved(project)

    async def take_offer(self, offer: TombOffer) -> TombOfferAck:
        """Get the offered tombstones that are missing, and report on all that have arrived."""
        done, refused = await self._obtain(offer.ids)
        return TombOfferAck(tuple(done), tuple(refused.items()), self._channel.peer_nonce)

    async def _saved(self, project: ProjectId) -> int:
        marks = await self._shared.marks.get()
        return marks.get((self._channel.peer_id, project), Marks()).received

    async def _receive(self, project: ProjectId, after: int) -> TombIds:
        """The answer to a pull; late answers to earlier ones are dropped."""
        while True:
            answer = await self.lists.get()
            if (answer.project, answer.after_seq) == (project, after):
                return answer

    async def _advance(self, project: ProjectId, seq: int, refused: Mapping[bytes, str]) -> None:
        shared = self._shared
        peer = self._channel.peer_id
        verified = UNDECIDED.isdisjoint(refused.values())
        if shared.skipped[peer].advance(project, seq, verified=verified):
            marks = (await shared.marks.get()).get((peer, project))
            if marks is None or marks.received != seq:
                await shared.db.transact(repair.set_received, peer, project, seq)

    async def _obtain(self, ids: Sequence[bytes]) -> tuple[set[bytes], dict[bytes, str]]:
        """The ids that are known or applied, and the refused ones; others were not sent."""
        done: set[bytes] = set()
        refused: dict[bytes, str] = {}

        async def take(claimed: list[bytes]) -> None:
            done.update(await self._shared.db.read_committed(repair.stored_records, claimed))
            missing = [each for each in claimed if each not in done]
            wires = await self._fetch(missing) if missing else []
            reasons = await self._apply(wires) if wires else {}
            done.update(record_id(wire) for wire in wires if wire not in reasons)
            refused.update({record_id(wire): reason for wire, reason in reasons.items()})

        await self._shared.transfers.obtain(self._channel.peer_id, ids, take)
        return done, refused

    async def _fetch(self, ids: Sequence[bytes]) -> list[bytes]:
        """The requested records that the peer sends; others are dropped."""
        wanted = set(ids)
        found: dict[bytes, bytes] = {}
        async with self._fetching:
            self._fetches += 1
            with self.records.expecting():
                await self._channel.send(TombFetch(self._fetches, tuple(ids)))
                while True:
                    answer = await self.records.get()
                    found |= {key: w for w in answer.records if (key := record_id(w)) in wanted}
                    if answer.last and answer.number == self._fetches:
                        return [*found.values()]
