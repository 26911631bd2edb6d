"""The ends of an agent: removal with all its memories, and retirement, which keeps the shared ones.

A certified removal of everything is an erasure, which works after either.
"""

from __future__ import annotations

from functools import partial

import msgspec

from node.agents.directory import DEFAULT_AGENT
from node.memory.context import WriteContext
from node.memory.forget import forget_all, forget_unshared
from node.memory.modify import archive_all
from storage.errors import Conflict
from storage.model import AgentProfile
from storage.rows.deletion import deletion_log, removal_marks
from storage.rows.deletion.scopes import drop_epochs
from storage.rows.memory import sessions


class RemovedAgent(msgspec.Struct, frozen=True):
    """Numbers of the agent's memories that were archived or forgotten."""

    archived: int = 0
    forgotten: int = 0


async def remove_agent(
    context: WriteContext, agent: AgentProfile, *, purge: bool, actor: str = "api"
) -> RemovedAgent:
    """Remove an agent and archive its memories; `purge` forgets them and its knowledge graph.

    Can be repeated after an interruption. Includes memories that are being written meanwhile.
    Raises Conflict for the agent `default`, which owns memories written by the node itself.
    """
    if agent.name == DEFAULT_AGENT:
        raise Conflict(f"{DEFAULT_AGENT} cannot be removed")
    archive_or_forget = forget_all if purge else archive_all
    count = await archive_or_forget(context, agent, actor=actor)
    await context.registry.remove(agent)
    count += await archive_or_forget(context, agent, actor=actor)
    mark = partial(removal_marks.mark_agent, is_purged=purge)
    await context.db.transact(mark, context.node.removal(), agent)
    await context.db.transact(deletion_log.note, "agent_removed", (agent.id, purge))
    drop_epochs(context.epochs, agent.id)  # its cached generation numbers, which writes check
    if purge:
        await context.db.transact(context.derivations.drop, agent.id)
        await context.db.transact(sessions.delete_of_agent, agent.id)
    return RemovedAgent(forgotten=count) if purge else RemovedAgent(archived=count)


async def retire_agent(context: WriteContext, agent: AgentProfile, *, actor: str = "api") -> int:
    """Retire an agent and forget its memories that are not shared; returns their number.

    Can be repeated after an interruption. Includes memories that are being written meanwhile.
    Raises Conflict for the agent `default`.
    """
    if agent.name == DEFAULT_AGENT:
        raise Conflict(f"{DEFAULT_AGENT} cannot retire")
    count = await forget_unshared(context, agent, actor=actor)
    async with context.registry.retiring(agent):
        count += await forget_unshared(context, agent, actor=actor)
        await context.db.transact(sessions.delete_empty_of_agent, context.node.removal(), agent.id)
    return count
