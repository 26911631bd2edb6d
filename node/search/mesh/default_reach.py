"""Where a recall searches when its caller does not say."""

from __future__ import annotations

from node.search.context import SearchContext
from node.search.settings import DefaultReach
from storage.model import AgentProfile, ReadPolicy
from storage.users import GENERAL


def default_reach(context: SearchContext, agent: AgentProfile) -> DefaultReach:
    """The setting `search.reach`, with `local` in place of `project` if there is no need to ask.

    A question for an end user stays on this node, since it is as personal as their memories.
    """
    usual = context.settings.reach
    if usual != "project":
        return usual
    return usual if agent.users == GENERAL and may_miss_shared(context, agent) else "local"


def may_miss_shared(context: SearchContext, agent: AgentProfile) -> bool:
    """Whether the node relies on asking members for what the agent's colleagues have shared."""
    reads_colleagues = agent.read_policy is not ReadPolicy.ISOLATED
    is_asking = context.settings.reach == "project"
    return is_asking and reads_colleagues and context.lacks_copies(agent.project_id)


def may_ask_by_default(context: SearchContext) -> bool:
    """Whether `default_reach` is not `local` for some agent."""
    if context.settings.reach != "project":
        return context.settings.reach != "local"
    return any(map(context.lacks_copies, context.access.current.projects))
