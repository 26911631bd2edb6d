"""Repair with peers without the feature `deltas`.

They list all their live diffs in every round, and send whole deletion records in place of ids.
"""

from __future__ import annotations

from msgspec import structs

from gossip.cores.profile import Profile
from gossip.drivers.copies.diff_repair import MAX_PAGES, DiffPuller, Exchange, Pulled
from gossip.drivers.deletions.tombstone_repair import TombstonePuller, TombstoneRepair
from gossip.drivers.links.channel import PeerChannel
from gossip.wire.codec import paginate
from gossip.wire.field_limits import TOMBS_PER_PAGE
from gossip.wire.messages import Busy, Page, Pull, TombIds, TombPull, Tombs, TombSynced
from storage.model import ProjectId
from storage.rows.mesh.repair import DiffMark


class WholeDiffPuller(DiffPuller):
    """Reads the peer's whole list, whatever the saved mark."""

    async def _pull_since(
        self, profile: Profile, exchange: Exchange, mark: DiffMark, *, full: bool
    ) -> Pulled:
        progress = exchange.comparisons.progress
        pulled = await self._pull_all(profile, exchange, full=full)
        progress.missing = pulled.asked - pulled.kept  # no cursor returns to them
        return pulled

    async def _pull_all(self, profile: Profile, exchange: Exchange, *, full: bool) -> Pulled:
        project = profile.project
        pulled = Pulled()
        cursor = b""
        for _ in range(MAX_PAGES):
            await self._channel.send(Pull(project, profile.version, cursor, full))
            page = await self.pages.get()
            if isinstance(page, Busy):
                pulled.retry_ms = page.retry_ms
                return pulled
            await self._obtain(page, pulled, exchange)
            if page.last:
                return pulled
            if not isinstance(page, Page) or page.project != project or page.next <= cursor:
                break
            cursor = page.next
        pulled.cut = True
        return pulled


class WholeTombstonePuller(TombstonePuller):
    """Applies the records of an answer as they arrive, which leaves no ids to fetch."""

    async def _receive(self, project: ProjectId, after: int) -> TombIds:
        while True:
            message = await self.lists.get()
            if isinstance(message, Tombs):
                await self._advance(project, message.upto_seq, await self._apply(message.records))
            elif isinstance(message, TombSynced) and message.project == project:
                return TombIds(project, after, (), message.upto_seq, True, message.in_sync)


async def serve_tombstones(
    shared: TombstoneRepair, channel: PeerChannel, request: TombPull
) -> None:
    """Answer a pull with all the records after its number."""
    while True:
        answer, page = await shared.answer(channel, request)
        sent = 0
        for wires in paginate([wire for _, wire in page], TOMBS_PER_PAGE):
            sent += len(wires)
            await channel.send(Tombs(wires, page[sent - 1][0]))
        if answer.last:
            await channel.send(TombSynced(request.project, answer.upto_seq, answer.in_sync))
            return
        request = structs.replace(request, after_seq=answer.upto_seq)
