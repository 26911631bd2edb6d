"""Tiers and levels in plain words, for the reports that people read."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import Any, Final

TIERS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "pg.memories": "memories, and the agent's record",
        "pg.embeddings": "vectors for semantic search",
        "pg.memory_accesses": "how often memories were recalled",
        "pg.memory_history": "memory history, including earlier texts",
        "pg.diffs": "announcements to peers, with the text",
        "pg.diff_marks": "how announcements were handled",
        "pg.withdrawals": "withdrawals of announced memories",
        "pg.deliveries": "deliveries to agents",
        "pg.memory_jobs": "background jobs",
        "pg.recall_log": "agents' queries and their results",
        "pg.a2a_tasks": "A2A tasks",
        "pg.sessions": "sessions: keys and times",
        "pg.subscriptions": "positions of watches",
        "pg.forgotten_texts": "keyed hashes of forgotten texts",
        "pg.session_contexts": "when prompts received a context",
        "pg.session_memories": "which memories prompts received",
        "pg.agents": "agents: name, interests and permissions",
        "pg.agent_cards": "public keys of agents",
        # An interest profile describes which memories a node wants to receive.
        "pg.profiles": "interest profiles",
        "pg.entities": "knowledge graph entities, by name",
        "pg.entity_aliases": "entity aliases",
        "pg.entity_aspects": "entity aspects",
        "pg.entity_attributes": "claims about entities",
        "pg.entity_dependencies": "links between entities",
        "pg.entity_dependency_history": "history of entity links",
        "pg.ontology_contradictions": "contradictions between claims",
        "pg.epistemic_assertions": "quotes and their speakers",
        "pg.memory_entity_mentions": "mentions of entities in memories",
        "pg.derived_memories": "which memories were derived from others",
        "pg.memory_hints": "questions that memories answer",
        "pg.entity_comparisons": "how useful entities were in sessions",
        "pg.task_meta": "entities that are tasks",
        "pg.entity_communities": "communities of related entities",
        "pg.ontology_proposals": "knowledge graph change log",
        "pg.graphs": "knowledge graphs",
        "agg.l1": "summaries of similar memories",
        "agg.l2": "summaries of summaries",
        "agg.beacon": "summaries that were stable for a day",
        "hnsw.slot": "entries of the search index in RAM",
        "mem.vector": "vectors beside the search index in RAM",
        "mem.gossip": "copies in RAM awaiting forwarding",
        "mem.profiles": "interest profiles in RAM",
        # Questions are searches sent to peers; digests of their content decide which are asked.
        "mem.digests": "digests of members' memories, in RAM",
        "mem.questions": "queries to members in progress",
        "mem.words": "words in the search index in RAM",
        "mem.maps": "memory maps, in RAM",
        "file.cold": "vectors and words in the index on disk",
        "file.snapshot": "search index snapshots",
        "file.agent": "identity, key, MEMORY.md, spooled turns",
    }
)
"""Description of the records of each tier; at most 40 characters."""

LEVELS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "L0": "hidden: filtered out of all responses",
        "L1": ("unreachable by any query, search or peer; its bytes may remain in files"),
        "L2": "overwritten, or its file was replaced",
        "L3": "encrypted, and the only key is destroyed",
    }
)
"""The guarantee that each level gives for the removed records of a tier."""

DATA_IS_LEFT: Final = "The user is not erased completely: some agents still have data for this id."
EXACT_IDS: Final = "Ids are compared exactly, so check the spelling, capital letters and spaces."
"""Follows the statement that nothing was found for a user, unless a node could not be asked."""
DATA_MAY_BE_LEFT: Final = (
    "The user may not be erased completely: a revoked node may still have data for this id."
)


def leftover_headline(causes: Collection[str]) -> str | None:
    """What replaces the headline of a user's documents, which speak only of what they cover."""
    if "stored" in causes:
        return DATA_IS_LEFT
    return DATA_MAY_BE_LEFT if "revoked" in causes else None


def count_lines(counts: Mapping[str, int], levels: Mapping[str, str] | None = None) -> list[str]:
    """A line for each tier with records: number, meaning, name and level; at most 78 columns."""
    levels = levels or {}
    lines = []
    for name, count in counts.items():
        if count:
            what = TIERS.get(name, "records")
            width = min(40, 57 - len(name))  # long names begin further to the left
            lines.append(
                f"{count:>8}  {what:<{width}}  {name:<17}  {levels.get(name, '')}".rstrip()
            )
    return lines


def tier_lines(tiers: Mapping[str, Any], reached: Mapping[str, str] | None = None) -> list[str]:
    """The records that a certificate lists by tier, then the meaning of the levels among them.

    `reached` has the levels that later documents state.
    """
    order = [*TIERS, *sorted(set(tiers) - set(TIERS))]
    found = {name: tiers[name]["found"] for name in order if name in tiers}
    levels = {
        name: (reached or {}).get(name, tiers[name]["level"]) for name in found if found[name]
    }
    lines = count_lines(found, levels)
    return lines + [f"{level}: {LEVELS[level]}" for level in sorted(set(levels.values()))]
