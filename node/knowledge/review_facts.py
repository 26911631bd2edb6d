"""Proposals on request, by rules or the language model: facts of stored texts, and merges.

Nothing here changes the graph; proposals await approval. A source names the memories to read: by
memory id, by id in the system that they came from, or by their conversation or file.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
import trio

from node.index.context import IndexContext
from node.knowledge.make_changes import ChangeRequest, propose_all
from node.knowledge.model.consolidation import suggest_changes
from node.knowledge.model.extraction import extract_texts
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.navigation import read_graph
from node.knowledge.sourced_facts import (
    NEEDS_REVIEW,
    SourcedFact,
    by_rules,
    propose_facts,
    without_known_entities,
)
from node.memory import reads
from node.memory.context import WriteContext
from storage.errors import NotFound
from storage.filters import Filters
from storage.model import AgentProfile, Memory, find_id, id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import graphs, outlines, proposals
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.proposals import PENDING, Proposal
from storage.text.entity_names import GENERAL, UNKNOWN, canonical, key_form

MAX_TEXTS: Final = 100
"""Maximum memories read per source, newest first."""
EXCERPT: Final = 1_200
"""Characters of an excerpt, centred on its quote."""
REFERENCES: Final = ("artifact:", "source:")
"""Prefixes that a source may have. Both name stored texts; no file is opened."""
SESSIONS: Final = ("session:", "transcript:")
"""Prefixes of a session's key."""
CLAIMS: Final = ("add_claim_value", "set_claim_value")


class Extracted(msgspec.Struct, frozen=True):
    """Facts with their source memories, and their proposals if any."""

    texts: int
    sent: int
    """The texts that the language model read."""
    facts: Sequence[SourcedFact]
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
    context: WriteContext,
    agent: AgentProfile,
    source: str,
    limit: int,
    *,
    actor: str,
    propose: bool,
    model: LanguageModel | None = None,
) -> Extracted:
    """Facts in the agent's memory with an id, or in those of a source; see `REFERENCES`.

    `model` reads the texts that may be sent to it, and the rules read the others. A fact that was
    proposed from its text before is not proposed again. Raises NotFound, also when a text is
    deleted meanwhile; then nothing is proposed.
    """
    texts = await _texts(context, agent, source)
    sent: list[Memory] = []
    facts: list[SourcedFact] = []
    if model is not None:
        ordered = sorted(texts, key=lambda each: each.place_in_sequence)
        sent = await model.read([each.id for each in ordered])
        facts = await extract_texts(model, sent, limit)
    ids = {each.id for each in sent}
    facts += await trio.to_thread.run_sync(by_rules, [x for x in texts if x.id not in ids])
    facts = await read_graph(context, agent, without_known_entities, facts, only_news=False)
    facts = facts[:limit]
    made = (
        await propose_facts(context, agent, facts, actor, whole=True) if propose and facts else ()
    )
    return Extracted(len(texts), len(sent), facts, made)


async def _texts(context: IndexContext, agent: AgentProfile, source: str) -> list[Memory]:
    """The memories of a source; if there are none, retried without a known prefix."""
    try:
        return await _memories_of_source(context, agent, source)
    except NotFound:
        path = source.partition(":")[2]
        if not (path and source.startswith((*REFERENCES, *SESSIONS))):
            raise
    found = await _memories_of_source(context, agent, path)
    if source.startswith(SESSIONS) and found[0].sequence != path:
        raise NotFound("session not found")
    return found


async def _memories_of_source(
    context: IndexContext, agent: AgentProfile, source: str
) -> list[Memory]:
    memory_id = find_id(source)
    if memory_id is not None:
        found = [await reads.get(context, agent, memory_id)]
    else:
        agents = frozenset([agent.id])
        found = []
        for filters in (Filters(agents, source_id=source), Filters(agents, sequence=source)):
            if not found:
                found, _ = await reads.page(context, agent, limit=MAX_TEXTS, filters=filters)
    own = [each for each in found if agent.owns(each)]
    if not own:
        raise NotFound("no memory of the agent has this id or source")
    return own


async def quotes_of(context: IndexContext, agent: AgentProfile, proposal: Proposal) -> list[Quoted]:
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
        found.append(
            Quoted(memory, quote if memory is None else excerpt_around(memory.content, quote))
        )
    return found


def excerpt_around(text: str, quote: str) -> str:
    """The part of a text around a quote, or its start if it lacks the quote."""
    start = max(text.find(quote) + len(quote) // 2 - EXCERPT // 2, 0) if quote in text else 0
    return text[start : start + EXCERPT]


async def consolidate(
    context: WriteContext,
    agent: AgentProfile,
    limit: int,
    *,
    actor: str,
    propose: bool,
    model: LanguageModel | None = None,
) -> Review:
    """Suggest merges of entities with the same name, and list conflicting pending proposals.

    Only untyped entities are merged into a typed one; entities of different types are distinct.
    `model` adds merges of differently named entities, and supersessions.
    """

    async def look(tx: Tx, readable: Graphs) -> tuple[list[Proposal], list[ChangeRequest]]:
        pending = await proposals.page(
            tx, readable, status=PENDING, operation=None, limit=limit, offset=0
        )
        same = await outlines.same_names(tx, readable, limit)
        merges = [merge for each in same if (merge := _merge(each, actor)) is not None]
        known = [each.payload for each in pending if each.operation == "merge_entities"]
        return pending, [each for each in merges if each.payload not in known]

    pending, merges = await read_graph(context, agent, look)
    suggested: list[SourcedFact] = []
    if model is not None:
        for graph_id in await context.db.read(graphs.own, context.agents.viewer(agent)):
            suggested += await suggest_changes(model, graph_id)
    proposed = [*await propose_all(context, agent, merges)] if propose and merges else []
    if propose and suggested:
        proposed += await propose_facts(context, agent, suggested, actor)
    merges += [each.request(actor) for each in suggested]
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
        risk=NEEDS_REVIEW,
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
