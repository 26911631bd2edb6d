"""Facts that rules or the language model found in stored texts, and how they become proposals.

Finding facts takes time and holds no lock. So the transaction that stores them locks their texts
and leaves out the facts of any that was edited, deleted or restricted meanwhile.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from mnemesh.scrub import without_private
from node.knowledge.fact_rules import FoundFact, find_facts
from node.knowledge.graph_transaction import MEMORY, GraphTransaction, all_ready
from node.knowledge.make_changes import (
    MAX_OPERATIONS,
    ChangeRequest,
    apply_proposal,
    change_graph,
    new_proposals,
    prepare_changes,
)
from node.memory.context import WriteContext
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import AgentProfile, Memory, id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import entities, proposals
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.proposals import PENDING, Proposal
from storage.rows.memory import memories
from storage.text.entity_names import UNKNOWN, canonical

THE_USER: Final = "The user"
"""The entity of a speaker who is known only by the role `user`. Each user has their own graph."""
NEEDS_REVIEW: Final = "review_required"
"""The risk of a proposal that is never applied without a person."""
GONE: Final = "the text that the facts were extracted from was deleted"
_NOBODY: Final = frozenset(
    {"assistant", "system", "developer", "tool", "document", "function", "model", "ai"}
)


class SourcedFact(NamedTuple):
    """A fact, the memory that it quotes, and others that it takes words from."""

    fact: FoundFact
    source: Memory
    others: Sequence[Memory] = ()
    rationale: str = ""

    def request(self, actor: str) -> ChangeRequest:
        return ChangeRequest(
            operation=self.fact.operation,
            payload=self.fact.payload,
            rationale=self.rationale,
            evidence=[{"quote": self.fact.quote}],
            confidence=self.fact.confidence,
            risk=self.fact.risk,
            source_kind=MEMORY,
            source_id=id_text(self.source.id),
            other_sources=[each.id for each in self.others],
            actor=actor,
        )


def speaker_of(memory: Memory) -> str | None:
    """The entity that "I" means in a memory."""
    who = (memory.who or "").lower()
    if who in ("user", "human") or (not who and memory.user_id is not None):
        return THE_USER
    return None if who in _NOBODY else memory.who


def by_rules(texts: Sequence[Memory]) -> list[SourcedFact]:
    """What the fixed rules find in memories, outside `<private>` tags. Blocks."""
    return [
        SourcedFact(fact, memory)
        for memory in texts
        for fact in find_facts(
            without_private(memory.content), speaker_of(memory), memory.created_at
        )
        if fact.quote in memory.content
    ]


async def without_known_entities(
    tx: Tx, readable: Graphs, facts: Sequence[SourcedFact], *, only_news: bool
) -> list[SourcedFact]:
    """Leave out entities that exist with another type, since a second one would be ambiguous.

    With `only_news` also those that exist or are proposed already, to spare the reviewer.
    """
    names = {canonical(each.fact.payload.get("name", "")) for each in facts} - {""}
    known = {
        name: {each.entity_type for each in same}
        for name, same in (await entities.named(tx, readable, names)).items()
    }
    if only_news and names:
        for name, entity_type in await proposals.pending_entities(tx, readable):
            known.setdefault(canonical(name), set()).add(entity_type)

    def is_wanted(fact: FoundFact) -> bool:
        if fact.operation != "create_entity":
            return True
        types = known[canonical(fact.payload["name"])]
        given = fact.payload["entity_type"]
        if not types or (types == {UNKNOWN} and given != UNKNOWN):
            return True
        return given in types and not only_news

    return [each for each in facts if is_wanted(each.fact)]


async def propose_facts(
    context: WriteContext,
    agent: AgentProfile,
    facts: Sequence[SourcedFact],
    actor: str,
    *,
    only_news: bool = False,
    whole: bool = False,
    also: Callable[[Tx], Awaitable[None]] | None = None,
) -> list[Proposal]:
    """Propose the facts whose texts are unchanged; one that was proposed before is not repeated.

    Raises NotFound if none is left, with `whole` if any is missing. `also` runs in the same
    transaction.
    """

    async def work(tx: Tx) -> list[Proposal]:
        made: list[Proposal] = []
        if facts:
            graph = await GraphTransaction.begin(tx, context, agent)
            await _follow_colleagues(tx, context, agent, facts)
            kept = await _with_unchanged_texts(tx, facts)
            if not kept or (whole and len(kept) < len(facts)):
                raise NotFound(GONE)  # and the graph of an erased user is not created again
            if only_news:
                kept = await without_known_entities(tx, graph.graphs.readable, kept, only_news=True)
            for start in range(0, len(kept), MAX_OPERATIONS):
                requests = [each.request(actor) for each in kept[start : start + MAX_OPERATIONS]]
                made += await graph.propose_from_texts(new_proposals(context, requests))
        if also is not None:
            await also(tx)
        return made

    return await context.db.transact(work)


async def _follow_colleagues(
    tx: Tx, context: WriteContext, agent: AgentProfile, facts: Sequence[SourcedFact]
) -> None:
    """Give a graph to each colleague whose turn a fact uses. Raises NotFound if one is gone.

    Only the writes of an agent with a graph look for derived data.
    """
    for agent_id in sorted({one.agent_id for each in facts for one in each.others} - {agent.id}):
        colleague = context.agents.get(agent_id)
        if colleague is None:
            raise NotFound(GONE)
        await GraphTransaction.begin(tx, context, colleague.for_user(agent.user_id))


async def apply_each(
    context: WriteContext, agent: AgentProfile, made: Sequence[Proposal], actor: str
) -> None:
    """Apply pending proposals; one that needs a review, or that the graph refuses, stays."""
    for each in made:
        if each.status == PENDING and each.risk != NEEDS_REVIEW:
            try:
                await apply_proposal(context, agent, each.id, actor)
            except (InvalidInput, NotFound, Conflict):
                continue  # its status in the log says so


async def apply_fact(
    context: WriteContext,
    agent: AgentProfile,
    fact: SourcedFact,
    quotes: Sequence[str],
    actor: str,
) -> None:
    """Apply and log one fact with these quotes as evidence. Raises NotFound for a changed text."""
    request = replace(fact.request(actor), evidence=[{"quote": each} for each in quotes])
    ready = all_ready(
        await prepare_changes(context, agent, new_proposals(context, [request])), [""]
    )

    async def work(graph: GraphTransaction) -> None:
        if not await _with_unchanged_texts(graph.tx, [fact]):
            raise NotFound(GONE)
        await graph.apply(ready, [""])

    await change_graph(context, agent, work)


async def _with_unchanged_texts(tx: Tx, facts: Sequence[SourcedFact]) -> list[SourcedFact]:
    ids = {one.id for each in facts for one in (each.source, *each.others)}
    texts = {row.id: row.content for row in await memories.lock_live(tx, sorted(ids))}
    return [
        each
        for each in facts
        if all(texts.get(one.id) == one.content for one in (each.source, *each.others))
    ]
