"""The recalls from which a context is filled."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from msgspec import structs

from node.api.operation import Call
from node.contexts.go_ahead import is_go_ahead
from node.contexts.hits import combined_score
from node.contexts.request import hidden_turns
from node.contexts.small_talk import is_pleasantry
from node.search import recall as local
from node.search.hits import RecallHit
from node.search.mesh.conversation import recall_conversation
from node.search.operations.recall import RecallInput, query_of, recall_within_reach
from node.search.query import RecallQuery, reads_graph
from node.search.recall import RecallResult
from node.search.traversal import walk_from
from storage.conversations import TURN, ConversationKey, conversation_key
from storage.model import Resident
from storage.rows.memory.sessions import Session

TURN_END_CHARS: Final = 200
"""Characters of each of the last turns that are searched for with a follow-up."""


class Searched(NamedTuple):
    """The results of a prompt's searches."""

    recalls: list[RecallResult]
    """That of the prompt itself comes first."""
    of_conversation: list[RecallResult]
    """The turns of the best conversation, from other nodes."""

    @property
    def remote_turns(self) -> list[Resident]:
        hits = (hit for found in self.of_conversation for hit in found.hits)
        return [each.memory for each in hits if each.tier == "mesh"]


async def search_for_prompt(
    call: Call, recall_input: RecallInput, hidden: Session | None, followed: Sequence[Resident]
) -> Searched:
    """Search without the turns of `hidden`. `followed` are the turns that a follow-up refers to."""
    query = query_of(call, recall_input)
    query = structs.replace(query, hidden_turns=hidden_turns(hidden), is_for_context=True)
    found = await _recall_for_prompt(call, recall_input, query)
    if await is_go_ahead(call.services.search, query, found):
        query = structs.replace(query, query="")
        found = replace(found, hits=(), prepared=None)
    recalls = [found, *await _recall_without_general(call, query, found)]
    recalls += await _recall_with_last_turns(call, query, followed)
    return Searched(recalls, await _recall_best_conversation(call, recall_input, query, found))


async def _recall_for_prompt(
    call: Call, recall_input: RecallInput, query: RecallQuery
) -> RecallResult:
    """The hits for the query; without one, only the walk that finds constraints."""
    search = call.services.search
    if recall_input.query:
        return await recall_within_reach(call, recall_input, query)
    if not (recall_input.folder and reads_graph(search, query.agent)):
        return RecallResult(())
    walk = walk_from(query.agent, "", (), recall_input.folder)
    await walk.run(search)
    return RecallResult((), walk=tuple(walk.claims))


async def _recall_best_conversation(
    call: Call, recall_input: RecallInput, query: RecallQuery, found: RecallResult
) -> list[RecallResult]:
    """The turns of the best conversation among the hits, if this node may lack some."""
    if found.mesh is None or query.filters.source_type not in (None, TURN):
        return []
    by_key: dict[ConversationKey, list[RecallHit]] = defaultdict(list)
    for hit in found.hits:
        if key := conversation_key(hit.memory):
            by_key[key].append(hit)
    best = max(by_key, key=lambda key: combined_score(x.score for x in by_key[key]), default=None)
    # The user's id leaves this node only if the caller has asked for the mesh.
    if best is None or (best.user_id is not None and recall_input.reach != "mesh"):
        return []
    services = call.services
    is_whole_here = not services.search.lacks_copies(best.project_id)
    if is_whole_here and all(hit.tier != "mesh" for hit in by_key[best]):
        return []
    return await recall_conversation(services.search, services.mesh, query, best)


async def _recall_without_general(
    call: Call, query: RecallQuery, found: RecallResult
) -> list[RecallResult]:
    """A recall without the general memories, if these took most of the hits."""
    user_id = query.agent.user_id
    general = sum(hit.memory.user_id != user_id for hit in found.hits)
    if len(found.hits) < query.limit or 2 * general <= query.limit:
        return []
    narrower = structs.replace(query, agent=query.agent.for_user(user_id))
    return [await local.recall(call.services.search, narrower)]


async def _recall_with_last_turns(
    call: Call, query: RecallQuery, turns: Sequence[Resident]
) -> list[RecallResult]:
    """A recall of a prompt together with the exchange before it.

    It stays on this node, since other nodes would read those turns.
    """
    texts = [each.content for each in turns if each.content.strip() != query.query]
    ends = [each[-TURN_END_CHARS:] for each in texts if not is_pleasantry(each)][-2:]
    if not ends:
        return []
    together = structs.replace(query, query=" ".join([*ends, query.query]))
    found = await local.recall(call.services.search, together)
    return [found, *await _recall_without_general(call, together, found)]
