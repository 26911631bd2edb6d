"""Finds corrections that conflict: two current memories that replace the same one differently.

That happens when two members correct a memory before either has heard of the other. Neither wins,
since a later clock does not make a statement right. The conflict ends when one of the two is
deleted, or a correction replaces it together with the other.

Conflicts are derived when they are read, so every member and reader finds the same ones. Only
shared corrections cost a query.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias

import trio

from node.search.context import SearchContext
from node.search.degraded import CONFLICTS_UNCHECKED
from node.search.recall import RecallResult
from storage.content import normalize
from storage.errors import MnemeshError
from storage.filters import visible
from storage.model import AgentProfile, MemoryId, ReadPolicy, Resident, Visibility, may_own, to_ms
from storage.rows.memory import corrections

QUERY_S: Final = 0.5

Rivals: TypeAlias = dict[MemoryId, tuple[MemoryId, ...]]


class Correction(NamedTuple):
    """A current memory, and those that it replaces."""

    memory: Resident
    replaces: frozenset[MemoryId]

    def conflicts_with(self, other: Correction) -> bool:
        """Whether both replace one memory with different texts, and neither replaces the other."""
        one, two = self.memory, other.memory
        named = self.replaces | other.replaces
        if self.replaces.isdisjoint(other.replaces) or one.id in named or two.id in named:
            return False
        if (one.project_id, one.user_id) != (two.project_id, two.user_id):
            return False
        if one.agent_id == two.agent_id and all(may_own(one.agent_id, each) for each in named):
            return False  # an agent has chosen to keep two of its own statements
        return normalize(one.content).content_hash != normalize(two.content).content_hash


async def with_conflicts(
    context: SearchContext, agent: AgentProfile, found: RecallResult
) -> RecallResult:
    """The result, in which each hit names the corrections that it conflicts with."""
    rivals = await rivals_of(context, agent, (hit.memory for hit in found.hits))
    if rivals is None:
        return replace(found, degraded=(*found.degraded, CONFLICTS_UNCHECKED))
    if not rivals:
        return found
    hits = [replace(hit, conflicts_with=rivals.get(hit.memory.id, ())) for hit in found.hits]
    return replace(found, hits=tuple(hits))


async def rivals_of(
    context: SearchContext, agent: AgentProfile, memories: Iterable[Resident]
) -> Rivals | None:
    """What these memories conflict with, as far as the agent may read it.

    Returns None if the database does not answer in time.
    """
    if agent.project_id is None or agent.read_policy is ReadPolicy.ISOLATED:
        return {}
    shown = {each.id: each for each in memories if _is_shared_correction(each)}
    if not shown:
        return {}
    known = {each.memory.id: each for each in _remote(context, shown.values())}
    named = {name for each in known.values() for name in each.replaces}
    now = context.now()
    try:
        with trio.fail_after(QUERY_S):
            rows = await context.db.read_committed(corrections.siblings, shown, named, now)
    except (MnemeshError, trio.TooSlowError):
        return None
    viewer = context.agents.viewer(agent)
    for row in rows:
        resident = Resident.of(row, context.node.node_id)
        if visible(resident, viewer, to_ms(now)):
            known[row.id] = Correction(resident, frozenset(row.corrects))
    rivals = {
        memory_id: tuple(
            key for key in sorted(known) if known[memory_id].conflicts_with(known[key])
        )
        for memory_id in shown.keys() & known.keys()
    }
    return {memory_id: others for memory_id, others in rivals.items() if others}


def _is_shared_correction(memory: Resident) -> bool:
    details = memory.details
    is_current_successor = details is not None and details.is_successor and not details.superseded
    return is_current_successor and memory.visibility is Visibility.GLOBAL


def _remote(context: SearchContext, memories: Iterable[Resident]) -> Iterator[Correction]:
    """Those that other nodes have returned to a recall; this node may have no row of them."""
    for each in memories:
        found = context.residency.corrections.remote(each.id, each.project_id or b"")
        if found is not None:
            yield Correction(each, frozenset(found.corrects))
