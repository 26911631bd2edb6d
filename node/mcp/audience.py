"""Tells a model who will read what it stores, which depends on its agent and user."""

from __future__ import annotations

from contextlib import suppress

from node.mcp.catalog import UNKNOWN_AUDIENCE
from node.mcp.tool_call import ToolCall
from node.memory.operations import reads
from storage.errors import MnemeshError
from storage.model import AgentProfile, ReadPolicy


def audience(call: ToolCall) -> str:
    """A few sentences for the server's instructions; general ones if the caller has no agent."""
    with suppress(MnemeshError):  # the tools report why
        return _audience(call, call.caller(reads.list_))
    return UNKNOWN_AUDIENCE


def _audience(call: ToolCall, agent: AgentProfile) -> str:
    agents = call.services.agents
    project = call.services.access.current.projects.get(agent.project_id or b"")
    if agent.user_id is not None:
        return "What you store belongs to this end user, and no other agent reads it."
    if project is None:
        is_read = any(
            other.id != agent.id
            and other.project_id is None
            and (other.read_policy is ReadPolicy.SHARED or agent.id in agents.viewer(other).group)
            for other in agents.all()
        )
        others = "other agents on this node can read it" if is_read else "no other agent reads it"
        return f"What you store is not sent to other nodes, and {others}."
    text = (
        f'What you store is shared with everyone in the project "{project.name}" and their '
        "assistants, on their machines. Store facts and decisions that help the team, and never "
        "secrets. For personal notes set private, and everywhere too if they hold in any "
        "repository."
    )
    if agent.read_policy is ReadPolicy.SHARED:
        text += (
            " You also find what they stored, with its author. If a colleague's memory is wrong, "
            "remember the right statement with that memory's id in replaces."
        )
    return text
