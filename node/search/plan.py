"""Chooses the searches of a recall, and says when a shortcut may answer it in a batch.

A shortcut lists the options that it supports. A request that sets any other option takes the whole
pipeline, so a shortcut cannot ignore an option that is added later.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Final, NamedTuple

from mnemesh.client.wire import messages
from node.memory.context import MemoryContext
from node.search.mesh.default_reach import default_reach
from node.search.prepared_query import PreparedQuery
from node.search.query import has_words, reads_graph
from storage.model import AgentProfile

SHORTCUT_OPTIONS: Final = frozenset(
    {"id", "query", "vector", "limit", "fast", "superseded", "deadline_ms", "reach"}
)
"""The fields of a recall on the agent port that its shortcuts support."""
_other_options: Final = attrgetter(*({*messages.Recall.__struct_fields__} - SHORTCUT_OPTIONS))


class Plan(NamedTuple):
    """The searches that can find anything, by the names of their stages."""

    in_ram: list[str]
    in_rows: list[str]
    """If there are any, the cold index replaces them while it is usable."""
    has_words: bool
    """Whether RAM has the words of all residents that the viewer may see."""


def plan_searches(context: MemoryContext, search: PreparedQuery) -> Plan:
    """The searches that a query needs in the present state of the indexes."""
    has_cold, by_vector = context.residency.has_cold, search.has_vector
    plan = Plan(["hot"] if by_vector else [], [], has_words(context, search))
    if search.question.words:
        plan.in_ram.append("words")
        if has_cold or not plan.has_words:
            plan.in_rows.append("text")
    if by_vector and has_cold:
        plan.in_rows.append("cold")
    return plan


def supports(request: messages.Recall) -> bool:
    """Whether a recall on the agent port has only options that the shortcuts support."""
    return not any(_other_options(request))


def has_shortcut(
    context: MemoryContext, agent: AgentProfile, reach: str | None, *, fast: bool
) -> bool:
    """Whether a recall may join a batch whose hits are encoded from cached records.

    Such hits are this node's memories and no claims. A batch never waits for a search of the rows.
    """
    if context.is_catching_up(agent.project_id):  # cached records cannot mark copies
        return False
    if context.residency.has_cold and context.cold.index.extract is None:
        return False
    if fast:
        return reach in (None, "local")
    return (
        (reach or default_reach(context, agent)) == "local"
        and context.residency.has_words
        and context.reranker is None
        and not (agent.users.all_users or reads_graph(context, agent))
    )
