"""Sends the walk copies that wait for a peer over one link.

A window of unanswered copies is the back-pressure: the peer answers a copy when it has committed
it. The window also bounds what a tombstone finds ahead of it on the link. Single memories have room
beyond it, so they never wait for a burst. If anything was deleted since its commit, a copy is
checked again just before it leaves.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio
from msgspec import structs

from gossip.cores.fanout import is_leaf
from gossip.cores.limits import TokenBucket
from gossip.cores.walk_events import SendCopy
from gossip.drivers.copies.copy_queue import QueuedCopy
from gossip.drivers.copies.inbound import trusted_diff
from gossip.drivers.copies.relay_cache import RelayedDiff
from gossip.drivers.copies.walk_driver import WalkDriver
from gossip.drivers.links.busy_database import retry_if_busy
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.send_queue import SendQueue
from gossip.wire.codec import PAGE_BYTES, paginate
from gossip.wire.field_limits import CARDS_PER_PAGE, COPIES_PER_FRAME
from gossip.wire.messages import Cards, Copies, WalkCopy
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.mesh import withdrawals

WINDOW = 256
"""Most unanswered copies of bursts. Twice as many are allowed with single ones."""
ANSWER_MS = 10_000
"""Time after which an unanswered copy no longer counts against the window."""
SMALL_BATCH = 16
SMALL_BATCHES_PER_S, SMALL_BATCHES_BURST = 5, 20
"""A frame and its commit cost the peer more than the copy in them. So in a steady stream of single
memories, fewer than SMALL_BATCH copies wait about 0.2 s for more. Occasional ones leave at once."""
BLOCKED_POLL_S = 0.1
HEADER_BYTES = 128
"""Upper bound on a `WalkCopy` without its body and its lists of members."""


class CopySender:
    """The sending side of walks on one link."""

    def __init__(self, walks: WalkDriver, channel: PeerChannel, messages: SendQueue) -> None:
        self._replica = walks.replica
        self._walks = walks
        self._channel = channel
        self._messages = messages
        self._peer = channel.peer_id
        self._queue = walks.queue(channel.peer_id)
        self._unanswered: dict[bytes, tuple[SendCopy, int]] = {}  # with monotonic send times
        self._small_batches = TokenBucket(
            SMALL_BATCHES_PER_S, SMALL_BATCHES_BURST, walks.replica.mono_ms()
        )
        self._sent_cards: set[int] = set()  # hashes, so that no erased agent's name stays here

    def cards_sent(self, message: Cards) -> None:
        """Record cards that the peer will have read before any later copy."""
        self._sent_cards.update(map(hash, message.cards))

    def answered(self, diff_ids: Sequence[bytes]) -> None:
        """Record that the peer has committed or refused copies."""
        for diff_id in diff_ids:
            self._unanswered.pop(diff_id, None)
        self._queue.changed.notify()

    async def run(self) -> None:
        """Send until the link ends. Raises LinkError."""
        try:
            while True:
                changed = self._queue.changed.event
                if batch := self._take(self._replica.now().mono_ms):
                    await self._send(batch)
                elif self._queue:
                    with trio.move_on_after(BLOCKED_POLL_S):
                        await changed.wait()
                else:
                    await changed.wait()
        finally:
            self._walks.link_ended(self._peer, [send for send, _ in self._unanswered.values()])

    def _take(self, mono_ms: int) -> list[QueuedCopy]:
        """The next copies for which the window has room."""
        if 0 < len(self._queue) < SMALL_BATCH and not self._small_batches.available(mono_ms):
            return []
        if len(self._unanswered) >= WINDOW:
            late = mono_ms - ANSWER_MS
            self._unanswered = {
                key: (send, at) for key, (send, at) in self._unanswered.items() if at > late
            }
        room = WINDOW - len(self._unanswered)
        batch = self._queue.singles.take(min(COPIES_PER_FRAME, room + WINDOW))
        batch += self._queue.bursts.take(min(COPIES_PER_FRAME, room) - len(batch))
        if 0 < len(batch) < SMALL_BATCH:
            self._small_batches.take(1, mono_ms)
        return batch

    async def _send(self, batch: Sequence[QueuedCopy]) -> None:
        replica = self._replica
        walks = self._walks
        peer = self._peer
        batch = [each for each in batch if walks.core.awaits(peer, each.send.diff_id)]
        mono = replica.now().mono_ms
        self._unanswered |= {each.send.diff_id: (each.send, mono) for each in batch}
        try:
            await self._messages.flush()
            await self._send_cards(batch)
            copies = await retry_if_busy(self._copies, batch)
        finally:  # also on an error, so that they are sent again
            walks.leave(peer, [each.send.diff_id for each in batch])
        if gone := [each.send.diff_id for each in batch if each.send.diff_id not in copies]:
            replica.hooks.count("send_failed_total", "gone", len(gone))
            walks.give_up(peer, gone)
            self.answered(gone)
        for frame in _frames([*copies.values()]):
            await self._channel.send(Copies(frame))

    async def _send_cards(self, batch: Sequence[QueuedCopy]) -> None:
        """Send the authors' cards once; a forwarded copy can overtake the one from their home."""
        projects = self._replica.access.current.projects
        shared = self._channel.shared_projects
        authors = {(diff.project_id, diff.agent_id) for _, diff in self._cached(batch)}
        cards = [projects[each].cards.get(agent) for each, agent in authors if each in shared]
        wires = [card.wire for card in cards if card and hash(card.wire) not in self._sent_cards]
        for message in map(Cards, paginate(wires, CARDS_PER_PAGE)):
            await self._channel.send(message)
            self.cards_sent(message)

    async def _copies(self, batch: Sequence[QueuedCopy]) -> dict[bytes, WalkCopy]:
        """The copies that may still be sent, by diff id, with the time in the queue as age."""
        replica = self._replica
        cached = self._cached(batch)
        version = replica.deletions_version()
        deleted: set[bytes] = set()
        if any(version is None or diff.checked_at != version for _, diff in cached):
            deleted = await replica.db.read_committed(_deleted, [diff for _, diff in cached])
        mono = replica.now().mono_ms
        channel = self._channel
        projects = {
            project
            for project in channel.shared_projects
            if replica.quarantines.may_send_to(project, self._peer)
        }
        copies = {}
        for queued, diff in self._cached(batch):  # again: an erasure may have emptied the cache
            if diff.diff_id in deleted or diff.project_id not in projects:
                continue
            if self._has_lost_interest(queued, diff):
                continue
            hop = queued.send.hop
            hop = structs.replace(hop, age_ms=hop.age_ms + max(0, mono - queued.queued_ms))
            copies[diff.diff_id] = WalkCopy(diff.body, diff.sig, hop)
        return {diff.diff_id: copies[diff.diff_id] for _, diff in cached if diff.diff_id in copies}

    def _cached(self, batch: Sequence[QueuedCopy]) -> list[tuple[QueuedCopy, RelayedDiff]]:
        relay = self._walks.relay
        mono = self._replica.now().mono_ms
        return [(each, diff) for each in batch if (diff := relay.get(each.send.diff_id, mono))]

    def _has_lost_interest(self, queued: QueuedCopy, diff: RelayedDiff) -> bool:
        """Whether a newer profile does not want a copy; the peer would lower this node's score."""
        profile = self._replica.profiles.get(self._peer, diff.project_id)
        if profile is None or profile.version == queued.profile_version:
            return False
        inbound = trusted_diff(diff.body, diff.sig)
        return is_leaf(queued.send.hop) and not profile.wants(inbound.q, inbound.traits)


async def _deleted(tx: Tx, cached: Sequence[RelayedDiff]) -> set[bytes]:
    """Ids of the diffs whose memories are tombstoned or no longer shared."""
    keys = [(each.memory_id, each.agent_handle, each.project_id) for each in cached]
    ended = await tombstones.known(tx, keys)
    withdrawn = await withdrawals.withdrawn(tx, [each.memory_id for each in cached])
    return {
        each.diff_id
        for each, key in zip(cached, keys, strict=True)
        if key in ended or each.memory_id in withdrawn
    }


def _frames(copies: Sequence[WalkCopy]) -> list[tuple[WalkCopy, ...]]:
    """The copies in their order, in groups that fit a frame each."""
    frames: list[list[WalkCopy]] = []
    room = 0
    for copy in copies:
        branch = copy.branch
        size = HEADER_BYTES + len(copy.body) + 6 * len(branch.skip)
        size += len(branch.wanted) + len(branch.unknown)
        if size > room:
            frames.append([])
            room = PAGE_BYTES
        frames[-1].append(copy)
        room -= size
    return [tuple(frame) for frame in frames]
