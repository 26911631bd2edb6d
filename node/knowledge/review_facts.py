"""Rule-based proposals: facts extracted from stored texts, and merges of duplicate entities.

Nothing here changes the graph; proposals await approval. A source names the memories to read: by
memory id, by id in the system that they came from, or by their conversation or file.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from node.knowledge.entity_names import GENERAL, UNKNOWN, canonical, key_form
from node.knowledge.fact_rules import FoundFact, find_facts
from node.knowledge.graph_transaction import MEMORY, GraphTransaction
from node.knowledge.make_changes import ChangeRequest, new_proposals, propose_all
from node.knowledge.navigation import read_graph
from node.memory import reads
from node.memory.context import MemoryContext
from storage.errors import NotFound
from storage.filters import Filters
from storage.model import AgentProfile, Memory, find_id, id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import outlines, proposals
from storage.rows.knowledge.proposals import PENDING, Proposal

MAX_TEXTS: Final = 100
"""Maximum memories read per source, newest first."""
EXCERPT: Final = 1_200
"""Characters of an excerpt, centred on its quote."""
REFERENCES: Final = ("artifact:", "source:")
"""Prefixes that a source may have. Both name stored texts; no file is opened."""
CLAIMS: Final = ("add_claim_value", "set_claim_value")


class Extracted(msgspec.Struct, frozen=True):
    """Facts with their source memories, and their proposals if any."""

    texts: int
    facts: Sequence[tuple[FoundFact, Memory]]
    proposed: Sequence[Proposal]


class Quoted(msgspec.Struct, frozen=True):
    """Evidence for a proposal, with the memory that contains it, if any."""

    memory: Memory | None
    excerpt: str
    """Up to 1,200 characters of the memory around the quote, else the quote itself. Empty for a
    source that was not found."""


class ClaimConflict(msgspec.Struct, frozen=True):
    """Pending proposals that give one claim (a named fact about an entity) different values."""

    entity: str
    aspect: str  # the topic that the claim belongs to
    group_key: str  # a subtopic of the aspect
    claim_key: str
    values: Sequence[tuple[Proposal, str]]


class Review(msgspec.Struct, frozen=True):
    """Suggested merges and conflicts, for the reviewer of pending proposals."""

    pending: int
    merges: Sequence[ChangeRequest]
    conflicts: Sequence[ClaimConflict]
    proposed: Sequence[Proposal]


async def extract(
    context: MemoryContext,
    agent: AgentProfile,
    source: str,
    limit: int,
    *,
    actor: str,
    propose: bool,
) -> Extracted:
    """Facts in the agent's memory with an id, or in those of a source; see `REFERENCES`.

    A fact that was proposed from its text before is not proposed again. Raises NotFound, also when
    a text is deleted meanwhile; then nothing is proposed.
    """
    texts = await _texts(context, agent, source)
    facts = [(fact, memory) for memory in texts for fact in find_facts(memory.content)][:limit]
    if not propose or not facts:
        return Extracted(len(texts), facts, ())
    made = new_proposals(context, [_request(fact, memory, actor) for fact, memory in facts])

    async def work(tx: Tx) -> list[Proposal]:
        return await (await GraphTransaction.begin(tx, context, agent)).propose_from_texts(made)

    return Extracted(len(texts), facts, await context.db.transact(work))


async def _texts(context: MemoryContext, agent: AgentProfile, source: str) -> list[Memory]:
    """The memories of a source; if there are none, retried without a prefix of REFERENCES."""
    try:
        return await _memories_of_source(context, agent, source)
    except NotFound:
        path = source.partition(":")[2]
        if not (path and source.startswith(REFERENCES)):
            raise
    return await _memories_of_source(context, agent, path)


async def _memories_of_source(
    context: MemoryContext, agent: AgentProfile, source: str
) -> list[Memory]:
    memory_id = find_id(source)
    if memory_id is not None:
        found = [await reads.get(context, agent, memory_id)]
    else:
        agents, found = frozenset([agent.id]), []
        for filters in (Filters(agents, source_id=source), Filters(agents, sequence=source)):
            if not found:
                found, _ = await reads.page(context, agent, limit=MAX_TEXTS, filters=filters)
    own = [each for each in found if agent.owns(each)]
    if not own:
        raise NotFound("no memory of the agent has this id or source")
    return own


async def quotes_of(
    context: MemoryContext, agent: AgentProfile, proposal: Proposal
) -> list[Quoted]:
    """Excerpts for a proposal's evidence; without evidence, the start of its source text."""
    source = proposal.source_id or proposal.source_path
    texts: Sequence[Memory] = ()
    if source is not None:
        with suppress(NotFound):
            texts = await _texts(context, agent, source)
    quotes = [" ".join(map(str, each.values())) for each in proposal.evidence]
    found = []
    for quote in quotes or ([""] if source is not None else []):
        memory = next((each for each in texts if quote in each.content), None)
        found.append(Quoted(memory, quote if memory is None else _around(memory.content, quote)))
    return found


def _around(text: str, quote: str) -> str:
    start = max(text.index(quote) + len(quote) // 2 - EXCERPT // 2, 0)
    return text[start : start + EXCERPT]


def _request(fact: FoundFact, memory: Memory, actor: str) -> ChangeRequest:
    return ChangeRequest(
        operation=fact.operation,
        payload=fact.payload,
        evidence=[{"quote": fact.quote}],
        confidence=fact.confidence,
        risk=fact.risk,
        source_kind=MEMORY,
        source_id=id_text(memory.id),
        actor=actor,
    )


async def consolidate(
    context: MemoryContext, agent: AgentProfile, limit: int, *, actor: str, propose: bool
) -> Review:
    """Suggest merges of entities with the same name, and list conflicting pending proposals.

    Only untyped entities are merged into a typed one; entities of different types are distinct.
    """

    async def look(
        tx: Tx, graph_ids: tuple[int, ...]
    ) -> tuple[list[Proposal], list[ChangeRequest]]:
        pending = await proposals.page(
            tx, graph_ids, status=PENDING, operation=None, limit=limit, offset=0
        )
        same = await outlines.same_names(tx, graph_ids, limit)
        merges = [merge for each in same if (merge := _merge(each, actor)) is not None]
        known = [each.payload for each in pending if each.operation == "merge_entities"]
        return pending, [each for each in merges if each.payload not in known]

    pending, merges = await read_graph(context, agent, look)
    proposed = await propose_all(context, agent, merges) if propose and merges else ()
    return Review(len(pending), merges, conflicts(pending), proposed)


def _merge(same: outlines.SameName, actor: str) -> ChangeRequest | None:
    untyped = [id for id, kind in zip(same.ids, same.types, strict=True) if kind == UNKNOWN]
    typed = [id for id in same.ids if id not in untyped]
    if len(typed) != 1:
        return None
    return ChangeRequest(
        operation="merge_entities",
        payload={"entity": id_text(typed[0]), "sources": [*map(id_text, untyped)], "force": True},
        rationale=f"both are named {same.canonical_name}, and one has no type",
        confidence=0.72,
        risk="review_required",
        actor=actor,
    )


def conflicts(pending: Sequence[Proposal]) -> list[ClaimConflict]:
    """Claims for which proposals give several values."""
    claims: defaultdict[tuple[str, str, str, str], list[tuple[Proposal, str]]] = defaultdict(list)
    for each in pending:
        given = each.payload
        if each.operation in CLAIMS and isinstance(given.get("value"), str):
            claims[_claim_path(given)].append((each, given["value"]))
    return [
        ClaimConflict(*path, values)
        for path, values in claims.items()
        if len({canonical(value) for _, value in values}) > 1
    ]


def _claim_path(given: Mapping[str, Any]) -> tuple[str, str, str, str]:
    entity, aspect = (canonical(str(given.get(name, ""))) for name in ("entity", "aspect"))
    group = given.get("group_key") or given.get("group") or GENERAL
    claim = given.get("claim_key") or given.get("claim") or ""
    return entity, aspect, key_form(str(group)), key_form(str(claim))
