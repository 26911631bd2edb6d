"""JSON responses for knowledge graph proposals (changes to approve) that the node generates."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from node.http.endpoint import Exchange
from node.http.knowledge_views import proposal_view
from node.knowledge.review_facts import ClaimConflict, Extracted, Quoted, Review
from node.operations.ontology import (
    ConflictListInput,
    ConsolidateInput,
    ExtractInput,
    ProposalInput,
)
from storage.model import id_text
from storage.rows.knowledge.proposals import Proposal


def extracted_view(exchange: Exchange[ExtractInput], found: Extracted) -> dict[str, Any]:
    """Extracted facts as changes to the graph, each with its supporting quote."""
    return {
        "items": [
            {
                "operation": fact.operation,
                "payload": fact.payload,
                "confidence": fact.confidence,
                "risk": fact.risk,
                "quote": fact.quote,
                "memoryId": id_text(memory.id),
            }
            for fact, memory in found.facts
        ],
        "proposals": [*map(proposal_view, found.proposed)],
        "counts": Counter(fact.operation for fact, _ in found.facts),
        "textCount": found.texts,
        "limit": exchange.given.limit,
        "proposed": exchange.given.propose,
    }


def review_view(exchange: Exchange[ConsolidateInput], found: Review) -> dict[str, Any]:
    """Suggested entity merges, and claims (facts) with conflicting values in pending proposals."""
    return {
        "sourceProposalCount": found.pending,
        "items": [
            {
                "operation": each.operation,
                "payload": each.payload,
                "rationale": each.rationale,
                "confidence": each.confidence,
                "risk": each.risk,
            }
            for each in found.merges
        ],
        "proposals": [*map(proposal_view, found.proposed)],
        "conflicts": [*map(_conflict, found.conflicts)],
        "limit": exchange.given.limit,
        "proposed": exchange.given.propose,
    }


def conflicts_view(
    exchange: Exchange[ConflictListInput], found: Sequence[ClaimConflict]
) -> dict[str, Any]:
    """Claims with conflicting values in pending proposals."""
    return {
        "items": [*map(_conflict, found)],
        "count": len(found),
        "limit": exchange.given.limit,
    }


def _conflict(found: ClaimConflict) -> dict[str, Any]:
    return {
        "entity": found.entity,
        "aspect": found.aspect,  # the topic that the claim belongs to
        "groupKey": found.group_key,  # a subtopic of the aspect
        "claimKey": found.claim_key,  # the claim's name
        "values": [
            {
                "proposalId": id_text(one.id),
                "value": value,
                "confidence": round(one.confidence, 6),
                "evidenceCount": len(one.evidence),
            }
            for one, value in found.values
        ],
    }


def evidence_view(
    exchange: Exchange[ProposalInput], found: tuple[Proposal, Sequence[Quoted]]
) -> dict[str, Any]:
    """A proposal with its quotes.

    `kind` is `memory` for a quote found in a memory, `provided_quote` for any other quote, and
    `unresolved` for a source that was not found.
    """
    proposal, quotes = found
    items = [
        {
            "kind": "memory" if each.memory else "provided_quote" if each.excerpt else "unresolved",
            "excerpt": each.excerpt,
            "memoryId": each.memory and id_text(each.memory.id),
        }
        for each in quotes
    ]
    return {"proposal": proposal_view(proposal), "items": items, "count": len(items)}
