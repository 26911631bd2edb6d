"""Asks the members of a project for the turns of a conversation that this node has only in part."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

from msgspec import structs

from gossip.gossip_context import GossipContext
from node.search.context import SearchContext
from node.search.mesh.recall import recall_mesh
from node.search.query import MAX_LIMIT, RecallQuery
from node.search.recall import RecallResult
from storage.conversations import TURN, ConversationKey
from storage.model import EPOCH


async def recall_conversation(
    context: SearchContext, mesh: GossipContext, query: RecallQuery, key: ConversationKey
) -> list[RecallResult]:
    """Recalls of the turns under a key, however weakly they match the query.

    If there are more than one recall returns, a second one asks for the turns after those, since
    the outcome comes last and often matches least.
    """
    filters = replace(query.filters, sequence=key.session, source_type=TURN)
    agent = query.agent.for_user(key.user_id)
    query = structs.replace(query, agent=agent, limit=MAX_LIMIT, filters=filters, keeps_weak=True)
    first = await recall_mesh(context, mesh, query, auto=False, by_default=True)
    if len(first.hits) < MAX_LIMIT:
        return [first]
    newest = EPOCH + timedelta(milliseconds=max(hit.memory.created_ms for hit in first.hits))
    later = structs.replace(query, filters=replace(filters, since=newest))
    return [first, await recall_mesh(context, mesh, later, auto=False, by_default=True)]
