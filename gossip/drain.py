"""Lets a stopping node hand its last diffs and tombstones to the members that it can reach.

A short program may write just before it exits, and not run again for days. The usual tasks of
gossip do the sending; this module only waits for them. What they do not send stays in the database.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from gossip.gossip_context import GossipContext
from gossip.views import only_here
from storage.errors import MnemeshError
from storage.model import ProjectId
from storage.rows.mesh import diffs

log = logging.getLogger(__name__)

DRAIN_S: Final = 3.0
"""The longest delay of a stop."""
POLL_S: Final = 0.05


async def drain(mesh: GossipContext) -> None:
    """Wait until the reachable members have confirmed what is due to them, at most `DRAIN_S`."""
    if not _reachable_projects(mesh):
        return
    mesh.replica.db.activity.stir()
    mesh.wake()
    try:
        with trio.fail_after(DRAIN_S):
            await _wait_while(_has_unfinished_walks, mesh)
            mesh.second_copies.hurry()
            await _wait_while(_has_memories_only_here, mesh)
            await _wait_while(_has_outbox_rows, mesh)
    except trio.TooSlowError:
        log.warning("members have not confirmed all changes; the next start sends the rest")
    except MnemeshError as error:
        log.warning("the node stops without waiting for its members: %s", error)


async def _wait_while(
    condition: Callable[[GossipContext], Awaitable[bool]], mesh: GossipContext
) -> None:
    while await condition(mesh):  # noqa: ASYNC110 - rows, acks and dials share no event
        await trio.sleep(POLL_S)


def _reachable_projects(mesh: GossipContext) -> list[ProjectId]:
    """The projects in which another member is linked, or may be in a moment."""
    members = mesh.members
    return [
        project
        for project in mesh.replica.access.current.projects
        if any(members.is_within_reach(peer) for peer in members.of(project))
    ]


async def _has_unfinished_walks(mesh: GossipContext) -> bool:
    node = mesh.replica.node
    projects = _reachable_projects(mesh)
    unstarted = await mesh.replica.db.read_committed(
        diffs.without_walk, node.node_id, projects, since=0, now=node.wall(), limit=1
    )
    is_queued = any(mesh.members.is_within_reach(peer) for peer in mesh.walks.backlog())
    return bool(unstarted) or is_queued or mesh.walks.unanswered() > 0


async def _has_memories_only_here(mesh: GossipContext) -> bool:
    """Whether a memory that should have second copies has none yet."""
    if not mesh.replica.settings.min_copies:
        return False
    return await only_here(mesh, _reachable_projects(mesh)) > 0


async def _has_outbox_rows(mesh: GossipContext) -> bool:
    peers = await mesh.outbox.waiting.get()
    return any(mesh.members.is_within_reach(peer) for peer in peers)
