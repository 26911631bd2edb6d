"""Answers the search queries (questions) of peers from this node's own store.

Answering has no side effects: it writes no row, access counter or log line. Access and rate limits
are checked before the search. Whether a memory may be shared is checked in the search, and again
when it is read for the reply.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import trio

from gossip.cores.merge_hits import pack_context
from gossip.drivers.copies.diff_signing import encode_diff
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import Calls
from gossip.hooks import SharedHit
from gossip.members import Members
from gossip.questions.remote_hits import run_inline_or_in_thread
from gossip.replica import Replica
from gossip.wire.codec import ITEM_BYTES, PAGE_BYTES
from gossip.wire.field_limits import MAX_CHUNK
from gossip.wire.messages import Ask, Tell, TellStatus, WireHit
from storage.errors import InvalidInput, MnemeshError
from storage.identity import records
from storage.model import MemoryId, ProjectId
from storage.rows.mesh import shared_rows
from storage.rows.mesh.shared_rows import SharedMemory


@dataclass(eq=False)
class QuestionServer:
    """Decides who gets an answer, and gives it."""

    replica: Replica
    members: Members
    calls: Calls

    async def answer(self, channel: PeerChannel, asked: Ask) -> Tell:
        """Answer a peer's question within its time budget; errors are returned as a status."""
        answer: Tell | TellStatus = self.access_of(channel, asked.project)
        if answer is TellStatus.OK:  # unauthorised questions do not use up the shared rate limit
            with self.calls.rates.admit(channel.peer_id, self.replica.mono_ms()) as admitted:
                answer = await self._answer(channel, asked) if admitted else TellStatus.BUSY
        told = answer if isinstance(answer, Tell) else Tell(asked.question, answer, (), 0)
        self.replica.hooks.count("questions_served_total", told.status.value)
        return told

    def access_of(self, channel: PeerChannel, project: ProjectId) -> TellStatus:
        """OK if the peer may now receive digests and answers of the project, else why not.

        As in anti-entropy repair, the peer's reputation score is ignored: it is also low for a peer
        whose memories are of no interest to this node.
        """
        peer = channel.peer_id
        quarantines = self.replica.quarantines
        if not self.replica.ask.serve or project not in channel.shared_projects:
            return TellStatus.REFUSED
        if self.members.peers[peer].quarantined or not quarantines.may_send_to(project, peer):
            return TellStatus.QUARANTINED
        return TellStatus.OK

    async def _answer(self, channel: PeerChannel, asked: Ask) -> Tell | TellStatus:
        """Search within the time budget; returns the answer, or why there is none."""
        try:
            with trio.move_on_after(asked.budget_ms / 1_000):
                told = await _search(self.replica, asked)
                status = self.access_of(channel, asked.project)
                return told if status is TellStatus.OK else status
        except InvalidInput:
            return TellStatus.REFUSED
        except MnemeshError:
            return TellStatus.ERROR
        return TellStatus.BUSY


async def _search(replica: Replica, asked: Ask) -> Tell:
    found = await replica.hooks.search(asked)
    now = replica.node.wall()
    rows = await replica.db.read_committed(
        shared_rows.for_reply, found, asked.project, replica.model, now
    )
    hits = await run_inline_or_in_thread(len(rows), _wire_hits, replica, asked.project, rows, found)
    kept = _fitting(hits)
    return Tell(asked.question, TellStatus.OK, kept, omitted=len(hits) - len(kept))


def _wire_hits(
    replica: Replica,
    project: ProjectId,
    rows: Sequence[SharedMemory],
    found: Mapping[MemoryId, SharedHit],
) -> list[WireHit]:
    """The memories as signed diffs; those of local agents are signed again.

    A replica has a signature only while its diff is retained. The text is added when the diff has
    only its hash.
    """
    hits = []
    for memory, vector, body, sig in rows:
        if body is None or sig is None:
            body = encode_diff(
                memory,
                project,
                vector,
                "add",
                origin=memory.origin_node,
                model=replica.model,
                nonce=replica.node.random_bytes(16),
                energy=0,  # forwarding budget
                ttl_ms=1,
                hop_max=1,
            )
            key = replica.node.keys.agent(memory.agent_id)
            sig = b"" if key is None else records.sign(key, records.DOMAIN_DIFF, body)
        text = memory.content.encode()
        hit = found[memory.id]
        context = pack_context(hit.context)
        hits.append(WireHit(body, sig, b"" if text in body else text, context, hit.endings))
    return hits


def _fitting(hits: Sequence[WireHit]) -> tuple[WireHit, ...]:
    """The hits that fit a frame."""
    room = PAGE_BYTES
    kept = []
    for hit in hits:
        size = len(hit.body) + len(hit.sig) + len(hit.text) + len(hit.context) + 4 * ITEM_BYTES
        size += sum(len(each.fact.encode()) + 4 * ITEM_BYTES for each in hit.endings)
        if size <= room and len(hit.text) <= MAX_CHUNK:
            kept.append(hit)
            room -= size
    return tuple(kept)
