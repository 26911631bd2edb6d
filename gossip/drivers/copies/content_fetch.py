"""Transfer of texts above 16 KiB.

The announcement of a memory (its diff) has only the hash of such a text; the receiver fetches it in
pieces.
"""

from __future__ import annotations

import trio

from gossip.cores.walk_events import Refusal
from gossip.drivers.copies.inbound import (
    CopyRefused,
    Inbound,
    check_row_not_deleted,
    checked_content,
)
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import PendingReplies
from gossip.replica import Replica
from gossip.wire.field_limits import MAX_CHUNK
from gossip.wire.messages import Content, WantContent
from storage.errors import ScopeErased, Tombstoned
from storage.identity import records
from storage.model import ProjectId
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.mesh import deliveries

FETCH_S = 30.0
"""Timeout for fetching a whole text, in seconds."""
MAX_FETCHES = 4
"""Maximum number of concurrent fetches over one link."""
MAX_WAITING = 512
"""Maximum number of queued fetches per link."""


class ContentFetcher:
    """The texts that are fetched over one link, at most 4 at a time."""

    def __init__(self, channel: PeerChannel) -> None:
        self._channel = channel
        self._replies: dict[bytes, PendingReplies[Content]] = {}
        self._slots = trio.CapacityLimiter(MAX_FETCHES)

    @property
    def is_full(self) -> bool:
        """Whether MAX_WAITING fetches are queued, so that the caller must refuse another."""
        return self._slots.statistics().tasks_waiting >= MAX_WAITING

    async def put(self, piece: Content) -> None:
        """Pass a piece to the fetch that waits for it; without one it is dropped."""
        replies = self._replies.get(piece.digest)
        if replies is not None:
            await replies.put(piece)

    async def fetch(self, inbound: Inbound) -> str:
        """The text that a diff refers to, verified by hash.

        Raises CopyRefused, and trio.TooSlowError after 30 s.
        """
        reference = inbound.record.content_ref
        if reference is None:
            raise CopyRefused(Refusal.MALFORMED)
        async with self._slots:
            if reference.digest in self._replies:
                raise CopyRefused(Refusal.RATE)
            replies: PendingReplies[Content] = PendingReplies()
            self._replies[reference.digest] = replies
            received = bytearray()
            try:
                with trio.fail_after(FETCH_S), replies.expecting():
                    while len(received) < reference.length:
                        request = WantContent(
                            inbound.record.memory, reference.digest, len(received)
                        )
                        await self._channel.send(request)
                        piece = await replies.get()
                        if piece.total != reference.length:
                            # No penalty: the peer may not send the text now (0), or it relayed a
                            # diff whose author signed a false length.
                            raise CopyRefused(Refusal.RATE)
                        if piece.offset != len(received):
                            raise CopyRefused(Refusal.MALFORMED)
                        received += piece.chunk
            finally:
                del self._replies[reference.digest]
        return checked_content(inbound, bytes(received))


async def serve_content(replica: Replica, channel: PeerChannel, request: WantContent) -> None:
    """Send a piece of a text, or `total` 0 when it may not be sent."""
    content = await replica.db.transact(_content, replica, channel, request)
    if content is None or request.offset >= len(content):
        await channel.send(Content(request.digest, 0, 0, b""))
        return
    chunk = content[request.offset : request.offset + MAX_CHUNK]
    await channel.send(Content(request.digest, len(content), request.offset, chunk))


async def _content(
    tx: Tx, replica: Replica, channel: PeerChannel, request: WantContent
) -> bytes | None:
    """The bytes of the text, or None when the peer may not have them.

    Records the peer as a possible holder of a copy.
    """
    rows = await memories.by_ids(tx, [request.memory], lock=True)
    if not rows or not rows[0].is_shared:
        return None
    row = rows[0]
    project: ProjectId | None = row.project_id
    if project is None or project not in channel.shared_projects:
        return None
    content = row.content.encode("utf-8")
    # A quarantine stops content while a node may have missed deletions.
    if (
        not replica.quarantines.may_send_to(project, channel.peer_id)
        or records.content_digest(content) != request.digest
    ):
        return None
    try:
        await check_row_not_deleted(tx, replica, row)
    except (ScopeErased, Tombstoned):  # its agent or project is erased, or it is deleted
        return None
    await deliveries.put_holder(
        tx, row.id, channel.peer_id, project, row.agent_id, state="possible"
    )
    return content
