"""Local and remote hits, ranked as one list with the score of a local recall.

Remote hits (`MemberReply`, `RemoteRecord`) are those that other members sent in reply to a query.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial

import msgspec
import numpy as np
import trio

from gossip.cores.merge_hits import MemberHit, MemberReply, Merged, merge
from gossip.questions.remote_hits import RemoteRecord, records_of, without
from node.memory.memory_context import MemoryContext
from node.memory.ranking import HitOrigin, RecallHit, Scored, Source, fuse, source_of
from node.memory.recall import sequence_positions
from storage.errors import MnemeshError
from storage.model import MemoryId, NodeId, Resident


class MeshRanking(msgspec.Struct, frozen=True, eq=False):
    """The local and remote hits of one recall that also queried peers, merged and scored."""

    own: Mapping[MemoryId, RecallHit]
    """The hits of this node."""
    merged: Merged
    memories: Sequence[Resident]
    """The in-memory records of `merged.hits`, in the same order."""
    scored: Sequence[Scored]
    """Sorted by descending score."""
    contested: Collection[RemoteRecord]
    """Remote hits of which members sent different versions, or a newer one than the local row."""

    def deciding(self, limit: int) -> set[RemoteRecord]:
        """The remote hits among the first `limit`, and those on which their scores depend.

        These are the best one by BM25, others of the same document or conversation, those that
        replace another version, and each member's best hit, whose score is compared with the one
        predicted from that member's digest (a compact summary of its memories).
        """
        first = [each.place for each in self.scored[:limit]]
        positions = sequence_positions(self.memories)
        sequences = {positions[place][:2] for place in first if place in positions}
        near = [place for place, position in positions.items() if position[:2] in sequences]
        best: dict[NodeId, int] = {}
        for place, _, _ in self.scored:
            for member in self.merged.via[place]:
                best.setdefault(member, place)
        by_words = np.argsort(-self.merged.words)[:1].tolist()
        records = [
            self.merged.hits[place].record for place in {*first, *near, *best.values(), *by_words}
        ]
        return {*self.contested, *(each for each in records if isinstance(each, RemoteRecord))}

    def best_of(self, member: NodeId) -> float:
        """The score of the best hit that a member sent; 0 without one."""
        via = self.merged.via
        return next((score for place, score, _ in self.scored if member in via[place]), 0.0)

    def hit(self, scored: Scored, home: NodeId) -> RecallHit:
        """A hit as callers get it; `home` is the owning node, ignored for a remote hit."""
        place, score, lift = scored  # lift: the boost from neighbours in a conversation or document
        found, memory = self.merged.hits[place], self.memories[place]
        cosine, words = float(self.merged.cosines[place]), float(self.merged.words[place])
        # via: the members that sent the hit; verified: it is local, or signed by its author.
        origin = HitOrigin(home, self.merged.via[place], found.verified)
        if isinstance(found.record, RemoteRecord):
            origin = replace(origin, home=found.record.home)
        known = self.own.get(memory.id)
        # tier: where the hit was read; claim: its path in the knowledge graph, if it has one.
        source, tier, claim = source_of(cosine, words), "mesh", ""
        if known is not None:
            tier, claim = known.tier, known.claim
            if known.source is Source.GRAPH and score == known.score:
                source = known.source
        return RecallHit(memory, score, source, tier, cosine, words, lift, origin, claim)


async def rank_checked(
    context: MemoryContext,
    own: Collection[RecallHit],
    replies: Collection[MemberReply],
    weights: Mapping[str, float],
    limit: int,
    outdated: Callable[[Collection[RemoteRecord]], Awaitable[set[RemoteRecord]]],
    forged: Callable[[Collection[RemoteRecord]], Awaitable[set[RemoteRecord]]],
) -> MeshRanking:
    """`rank`, with no outdated or forged hit among or affecting the first `limit`.

    `outdated` checks all remote hits for deletion or change, concurrently with the ranking.
    `forged` checks the deciding ones, and the others only if one of these is dropped. Raises what
    `outdated` raises.
    """
    every = records_of(replies)
    ranked: list[tuple[MeshRanking, set[RemoteRecord], set[RemoteRecord]]] = []

    async def rank_all() -> None:
        ranking = rank(context, own, replies, weights)
        first = ranking.deciding(limit)
        ranked.append((ranking, first, await forged(first)))

    failure: MnemeshError | None = None
    gone: set[RemoteRecord] = set()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rank_all)
        try:
            gone = await outdated(every)
        except MnemeshError as error:
            failure = error
            nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
    ((ranking, first, wrong),) = ranked
    if not (wrong or gone & first):
        return ranking
    wrong |= gone | await forged(every - first - gone)
    return rank(context, own, without(replies, wrong), weights)


def rank(
    context: MemoryContext,
    own: Collection[RecallHit],
    replies: Collection[MemberReply],
    weights: Mapping[str, float],
) -> MeshRanking:
    """Rank local and remote hits together; `weights` are the weights of the query terms."""
    settings = context.settings
    here = {hit.memory.id: hit for hit in own}
    merged = merge(
        [
            MemberHit(hit.memory.id, hit.memory.version, hit.memory.content, hit.cosine, hit)
            for hit in here.values()
        ],
        replies,
        partial(context.residency.words.score, weights=weights),  # BM25, by the in-memory index
    )
    memories = [
        each.record.resident
        if isinstance(each.record, RemoteRecord)
        else here[each.memory_id].memory
        for each in merged.hits
    ]
    scored = fuse(
        merged.cosines,
        merged.words,
        alpha=settings.alpha,
        min_score=0.0,
        limit=len(memories),
        positions=sequence_positions(memories),
    )
    # A hit from the knowledge graph keeps at least its local score.
    least = {hit.memory.id: hit.score for hit in here.values() if hit.source is Source.GRAPH}
    if least:
        scored = [
            each._replace(score=max(each.score, least.get(memories[each.place].id, 0.0)))
            for each in scored
        ]
        scored.sort(key=lambda each: -each.score)
    versions = {memory_id: hit.memory.version for memory_id, hit in here.items()}
    records = records_of(replies)
    # `diff_id` identifies the signed version that a member sent.
    sent = {(each.resident.id, each.inbound.diff_id) for each in records}
    counts = Counter(memory_id for memory_id, _ in sent)
    contested = {
        each
        for each in records
        if counts[each.resident.id] > 1
        or each.resident.version > versions.get(each.resident.id, each.resident.version)
    }
    return MeshRanking(here, merged, memories, scored, contested)
