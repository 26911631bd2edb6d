"""Local and remote hits, ranked as one list with the score of a local recall.

Remote hits (`MemberReply`, `RemoteRecord`) are those that other members sent in reply to a query.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from typing import Final

import msgspec
import numpy as np
import trio

from gossip.cores.merge_hits import MemberHit, MemberReply, Merged, merge
from gossip.questions.remote_hits import RemoteRecord, records_of, without
from gossip.wire.messages import WireEnding
from node.search.context import SearchContext
from node.search.hits import HitOrigin, RecallHit, Source, scored_hit
from node.search.mesh.corrected_hits import without_corrected
from node.search.prepared_query import PreparedQuery
from node.search.query import read_question
from node.search.ranking.folding import folds
from node.search.ranking.reader import QuestionReader
from node.search.ranking.recency import depth
from storage.errors import MnemeshError
from storage.kernels.search import rank_given
from storage.kernels.tables import Part, Scope
from storage.model import MemoryId, NodeId, Resident
from storage.row_table import small_part
from storage.text.question import Question

CONTEXT_SIGNALS: Final = 4
"""The number of signals in the context of a turn."""


class MeshRanking(msgspec.Struct, frozen=True, eq=False):
    """The local and remote hits of one recall that also queried peers, merged and scored."""

    own: Mapping[MemoryId, RecallHit]
    """The hits of this node."""
    merged: Merged
    alpha: float
    question: Question
    """The query, read again with the speakers of the remote hits."""
    scored: Sequence[tuple[int, RecallHit]]
    """By descending score, each with its index in `merged`."""
    contested: Collection[RemoteRecord]
    """Remote hits of which members sent different versions, or a newer one than the local row."""
    endings: Mapping[MemoryId, tuple[WireEnding, ...]]
    """What members say is outdated in their hits."""

    def depth(self, limit: int) -> int:
        """How many hits an answer of `limit` is made from: all, if rewordings free places."""
        usual = depth(self.question, limit)
        folded_into, has_room = folds([hit for _, hit in self.scored[:usual]], self.question, limit)
        return len(self.scored) if self.question.words and (folded_into or has_room) else usual

    def deciding(self, limit: int) -> set[RemoteRecord]:
        """The remote hits among the first `limit`, and those on which their scores depend.

        These are the best one by BM25, those compared for recency, those that replace another
        version, and each member's best hit, whose score is compared with the one predicted from
        that member's digest.
        """
        first = [place for place, _ in self.scored[: self.depth(limit)]]
        best: dict[NodeId, int] = {}
        for place, _ in self.scored:
            for member in self.merged.via[place]:
                best.setdefault(member, place)
        by_words = [place for place, hit in self.scored if hit.words == 1]
        records = [self.merged.hits[place].record for place in {*first, *best.values(), *by_words}]
        return {*self.contested, *(each for each in records if isinstance(each, RemoteRecord))}

    def best_of(self, member: NodeId) -> float:
        """The best match by meaning and words among a member's hits, which its digest predicts."""
        via = self.merged.via
        alpha = self.alpha
        matches = (
            alpha * hit.cosine + (1 - alpha) * hit.words
            for place, hit in self.scored
            if member in via[place]
        )
        return max(matches, default=0.0)

    def hit(self, scored: tuple[int, RecallHit], home: NodeId) -> RecallHit:
        """A hit as callers get it; `home` is the owning node, ignored for a remote hit."""
        place, hit = scored
        found = self.merged.hits[place]
        if isinstance(found.record, RemoteRecord):
            home = found.record.home
        endings = self.endings.get(hit.memory.id, ())
        origin = HitOrigin(home, self.merged.via[place], found.verified, endings)
        outdated = tuple((each.fact, each.since) for each in endings)
        hit = replace(hit, origin=origin, outdated=outdated)
        known = self.own.get(hit.memory.id)
        if known is None:
            return hit
        return replace(hit, tier=known.tier, claim=known.claim, rewordings=known.rewordings)


async def rank_checked(
    context: SearchContext,
    prepared: PreparedQuery,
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
    if not prepared.superseded:
        own, replies = await without_corrected(context, own, replies, forged, outdated)
    remote_hits = records_of(replies)
    ranked: list[tuple[MeshRanking, set[RemoteRecord], set[RemoteRecord]]] = []

    async def rank_all() -> None:
        ranking = rank(context, prepared, own, replies, weights)
        deciding = ranking.deciding(limit)
        ranked.append((ranking, deciding, await forged(deciding)))

    failure: MnemeshError | None = None
    stale: set[RemoteRecord] = set()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rank_all)
        try:
            stale = await outdated(remote_hits)
        except MnemeshError as error:
            failure = error
            nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
    ((ranking, deciding, invalid),) = ranked
    if not (invalid or stale & deciding):
        return ranking
    invalid |= stale | await forged(remote_hits - deciding - stale)
    return rank(context, prepared, own, without(replies, invalid), weights)


def rank(
    context: SearchContext,
    prepared: PreparedQuery,
    own: Collection[RecallHit],
    replies: Collection[MemberReply],
    weights: Mapping[str, float],
) -> MeshRanking:
    """Rank local and remote hits together; `weights` are the weights of the query terms."""
    settings = context.settings
    local_by_id = {hit.memory.id: hit for hit in own}
    merged = merge(
        [
            MemberHit(
                hit.memory.id,
                hit.memory.version,
                hit.memory.content,
                hit.cosine,
                hit,
                context=hit.context,
            )
            for hit in local_by_id.values()
        ],
        replies,
    )
    memories = [
        each.record.resident
        if isinstance(each.record, RemoteRecord)
        else local_by_id[each.memory_id].memory
        for each in merged.hits
    ]
    question = prepared.question
    alpha = settings.alpha if prepared.has_vector else 0.0
    if speakers := {each.details.who for each in memories if each.details and each.details.who}:
        question = read_question(context, prepared, question.text, question.now, speakers).question
    question = question.anchored(each.created_ms for each in memories)
    by_term = [weights.get(term, 0.0) for forms in question.words for term in forms]
    reader = QuestionReader(
        msgspec.structs.replace(prepared, question=question), lambda _, at: memories[at]
    )
    # Every hit is ranked, and no row is searched. The terms have their weights in the whole mesh.
    query = reader.query(
        settings, limit=len(memories), depth=len(memories), rows=0, weigh=lambda *_: by_term
    )
    part = _table_of_hits(merged, memories, context.residency.words.mean_words)
    scored = []
    for each in rank_given(Scope([part], 0), query).hits:
        place = each[1]
        hit = scored_hit(memories[place], each, "mesh")
        known = local_by_id.get(hit.memory.id)
        if known is not None and known.source is Source.GRAPH and known.score >= hit.score:
            hit = replace(known, memory=hit.memory)  # a claim keeps its local score
        scored.append((place, hit))
    scored.sort(key=lambda each: -each[1].score)
    contested = _contested(local_by_id, replies)
    endings = {each.resident.id: each.endings for each in records_of(replies) if each.endings}
    return MeshRanking(local_by_id, merged, alpha, question, scored, contested, endings)


def _contested(
    local_by_id: Mapping[MemoryId, RecallHit], replies: Collection[MemberReply]
) -> set[RemoteRecord]:
    """The remote hits that came in several versions, or in a newer one than this node has."""
    versions = {memory_id: hit.memory.version for memory_id, hit in local_by_id.items()}
    records = records_of(replies)
    # `diff_id` identifies the signed version that a member sent.
    sent = {(each.resident.id, each.inbound.diff_id) for each in records}
    counts = Counter(memory_id for memory_id, _ in sent)
    return {
        each
        for each in records
        if counts[each.resident.id] > 1
        or each.resident.version > versions.get(each.resident.id, each.resident.version)
    }


def _table_of_hits(merged: Merged, memories: Sequence[Resident], mean_words: float) -> Part:
    """The merged hits as a table, with the context that each one's node has computed."""
    no_context = (-1,) * CONTEXT_SIGNALS
    contexts = [
        hit.context if len(hit.context) == CONTEXT_SIGNALS else no_context for hit in merged.hits
    ]
    # Bit 0 stands for this node. Each member has one of the others, and any excess shares the last.
    members = sorted(set(chain(*merged.via)))
    bit_of = {member: 2 << min(number, 62) for number, member in enumerate(members)}
    origins = [sum({bit_of[member] for member in senders}) or 1 for senders in merged.via]
    return small_part(
        memories,
        merged.cosines,
        mean_words,
        {"contexts": np.array(contexts, np.float32), "origins": np.array(origins, np.uint64)},
    )
