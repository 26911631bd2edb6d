"""Stores a text with its entities, claims (facts about them) and links for the knowledge graph.

Each of these is one operation (a change of the graph), stored in one transaction with the text. The
operations have the text as their source, and what they store is deleted with it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from node.knowledge.graph_transaction import (
    MEMORY,
    GraphTransaction,
    PreparedChange,
    all_ready,
    with_position,
)
from node.knowledge.make_changes import (
    ChangeRequest,
    change_graph,
    check_payload,
    new_proposals,
    prepare_changes,
)
from node.memory.context import WriteContext
from node.memory.writing.drafts import Draft, prepare
from node.memory.writing.remember import long_text_lock, merge_equal
from node.memory.writing.writer import RememberResult, store_batch
from storage.content import check_text
from storage.errors import InvalidInput, MnemeshError
from storage.model import AgentProfile, find_id, id_text
from storage.rows.knowledge import hints as hint_rows
from storage.rows.knowledge.proposals import Proposal
from storage.text.terms import query_words

OPERATIONS: Final[Mapping[str, str]] = {
    "entities": "create_entity",
    "claims": "add_claim_value",
    "links": "create_link",
}
"""The operation of each kind of facts, in the order in which they are applied."""


@dataclass(frozen=True, slots=True)
class WithFacts:
    """A stored memory and the operations that came with it."""

    stored: RememberResult
    operations: Sequence[Proposal]


def check_hints(hints: Sequence[str]) -> None:
    """Raises InvalidInput for a hint that no query could match."""
    for number, hint in enumerate(hints):
        if not query_words(check_text(hint, f"hints[{number}]")):
            raise InvalidInput(f"hints[{number}] has no word")


async def remember_facts(
    context: WriteContext,
    agent: AgentProfile,
    draft: Draft,
    facts: Mapping[str, Sequence[Mapping[str, Any]]],
    *,
    apply: bool,
    hints: Sequence[str] = (),
) -> WithFacts:
    """Store a memory, and apply or propose (queue for review) the operations with these payloads.

    `facts` maps keys of OPERATIONS to payloads. Equal texts, and equal proposals for one text, are
    deduplicated. Raises as `remember` and `apply_all`, with nothing stored; the error names the
    list and the index in it. `hints` replace those that an equal memory has.
    """
    requests = []
    prefixes = []
    for name, operation in OPERATIONS.items():
        for number, payload in enumerate(facts.get(name, ())):
            prefixes.append(f"{name}[{number}]: ")
            requests.append(_request(operation, payload, draft))
    check_hints(hints)
    pending = new_proposals(context, requests) if requests else []
    ready: list[PreparedChange] = []
    if apply:
        ready = all_ready(await prepare_changes(context, agent, pending), prefixes)
    else:
        _check(context, pending, prefixes)

    async with long_text_lock(context, [draft]):
        prepared, refused = await prepare(context, [draft])
        if refused:
            raise refused[0]

        async def work(graph: GraphTransaction) -> WithFacts:
            (stored,), announced = await store_batch(graph.tx, context, [prepared[0]], whole=True)
            assert isinstance(stored, RememberResult)  # others are raised
            # Announced memories are those that are gossiped to peers.
            graph.new.announced |= {each.memory.id: each for each in announced}
            if hints:
                await hint_rows.replace(graph.tx, graph.graphs.current, stored.memory.id, hints)
            if apply:
                at = (draft.created_at or context.now()) if stored.deduped else None
                given = [
                    replace(one, proposal=_with_source(one.proposal, stored), stated_at=at)
                    for one in ready
                ]
                return WithFacts(stored, await graph.apply(given, prefixes))
            proposed = [_with_source(one, stored) for one in pending]
            return WithFacts(stored, await graph.propose_from_texts(proposed))

        done = await change_graph(context, agent, work)
    keep = _ids_in(done.operations) | ({done.stored.memory.id} if hints else set())
    merged = await merge_equal(context, prepared, {0: done.stored}, keep)
    outcome = merged.get(0, done.stored)
    if isinstance(outcome, MnemeshError):
        raise outcome
    return replace(done, stored=outcome)


def _ids_in(operations: Sequence[Proposal]) -> set[bytes]:
    """The ids of operations, and of the claims and links that they stated."""
    named = (value for each in operations for value in (each.result or {}).values())
    found = (find_id(value) for value in named if isinstance(value, str))
    return {*(each.id for each in operations), *filter(None, found)}


def _request(operation: str, payload: Mapping[str, Any], draft: Draft) -> ChangeRequest:
    """The request for one fact; a claim's importance defaults to that of the source text."""
    return ChangeRequest(
        operation=operation, payload=payload, confidence=draft.importance, actor=draft.actor
    )


def _check(context: WriteContext, pending: Sequence[Proposal], prefixes: Sequence[str]) -> None:
    """Raises InvalidInput for a payload that can never be applied."""
    for each, prefix in zip(pending, prefixes, strict=True):
        try:
            check_payload(context, each.operation, each.payload)
        except InvalidInput as error:
            raise with_position(error, prefix) from None


def _with_source(proposal: Proposal, stored: RememberResult) -> Proposal:
    source = stored.memory.id
    return replace(proposal, source_kind=MEMORY, source_id=id_text(source), memory_ids=(source,))
