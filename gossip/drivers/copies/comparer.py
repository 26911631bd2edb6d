"""Compares this node's memories with a peer's, and fetches what it lacks and wants.

See `gossip/cores/comparison.py` for the method, and `comparison_server.py` for the other side.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from itertools import compress, count
from typing import Final

from gossip.cores import comparison
from gossip.cores.comparison import LAST_ID, Comparisons, Progress, Range
from gossip.drivers.links.channel import PeerChannel, UnexpectedMessage
from gossip.drivers.links.pending_replies import PendingReplies
from gossip.drivers.links.transfers import Transfers
from gossip.replica import Replica
from gossip.wire.messages import Busy, Compare, Compared, Holdings, Offers
from storage.model import MemoryId, ProjectId
from storage.rows.mesh import held_versions

TURN_MS: Final = 20_000
"""After this time a comparison pauses, so that the link's deletions are pulled in between."""


class Postponed(Exception):
    """The comparison goes on later: the peer is busy, or its turn is over."""

    def __init__(self, retry_ms: int) -> None:
        self.retry_ms = retry_ms


class Comparer:
    """Compares over one link. `fetch` requests diffs by id."""

    def __init__(
        self,
        replica: Replica,
        transfers: Transfers,
        channel: PeerChannel,
        fetch: Callable[[Sequence[bytes]], Awaitable[int]],
    ) -> None:
        self.answers = PendingReplies[Compared | Offers | Busy]()
        self._replica = replica
        self._transfers = transfers
        self._channel = channel
        self._fetch = fetch
        self._numbers = count(1)
        self._turn_ends_ms = 0

    async def run(self, project: ProjectId, state: Comparisons, progress: Progress) -> None:
        """Go on to the end of a comparison. Raises Postponed and trio.TooSlowError."""
        self._turn_ends_ms = self._replica.mono_ms() + TURN_MS
        while True:
            while progress.after != LAST_ID:
                await self._compare_page(project, state, progress)
            if progress.of_users:
                return
            progress.of_users = True
            progress.after = b""

    async def _compare_page(
        self, project: ProjectId, state: Comparisons, progress: Progress
    ) -> None:
        (page,) = await self._replica.db.read(
            held_versions.packed,
            project,
            [(progress.after, LAST_ID)],
            comparison.PAGE_SIZE,
            of_users=progress.of_users,
        )
        ranges = comparison.cut(progress.after, page)
        prints = tuple((each.upto, comparison.fingerprint(each.held)) for each in ranges)
        request = Compare(next(self._numbers), project, progress.of_users, progress.after, prints)
        answer = await self._ask(request, Compared)
        if len(answer.differs) != len(ranges):
            raise UnexpectedMessage()
        for each in comparison.joined(compress(ranges, answer.differs)):
            await self._repair(project, state, progress, each)
        progress.after = ranges[-1].upto
        progress.effort += comparison.count(page) // 1_000

    async def _repair(
        self, project: ProjectId, state: Comparisons, progress: Progress, rest: Range
    ) -> None:
        """Obtain all that the peer offers in a range."""
        while True:
            profile = self._replica.own_profile(project)
            version = profile.version if profile else 0
            request = Holdings(next(self._numbers), project, version, progress.of_users, *rest)
            answer = await self._ask(request, Offers)
            if not rest.after < answer.upto <= rest.upto:
                raise UnexpectedMessage()
            if answer.offers:
                progress.missing += await self._obtain(answer, state)
            progress.after = answer.upto
            if answer.upto == rest.upto:
                return
            progress.effort += 1
            rest = rest.beyond(answer.upto)

    async def _obtain(self, answer: Offers, state: Comparisons) -> int:
        """Fetch the offered versions; returns how many the store still lacks afterwards."""
        read = self._replica.db.read_committed
        versions = {memory_id: version for memory_id, version, _ in answer.offers}
        diff_ids = {memory_id: diff_id for memory_id, _, diff_id in answer.offers if diff_id}

        async def take(claimed: list[MemoryId]) -> None:
            lacking = await read(held_versions.lacking, {each: versions[each] for each in claimed})
            if lacking:
                await self._fetch([diff_ids[each] for each in lacking])

        state.is_fetching |= bool(await read(held_versions.missing, versions))
        await self._transfers.obtain(self._channel.peer_id, [*diff_ids], take)
        return len(await read(held_versions.missing, versions))

    async def _ask[Answer: (Compared, Offers)](
        self, request: Compare | Holdings, expected: type[Answer]
    ) -> Answer:
        if self._replica.mono_ms() > self._turn_ends_ms:
            raise Postponed(0)
        with self.answers.expecting():
            await self._channel.send(request)
            while True:
                answer = await self.answers.get()
                if isinstance(answer, Busy):
                    raise Postponed(answer.retry_ms)
                if isinstance(answer, expected) and answer.number == request.number:
                    return answer
