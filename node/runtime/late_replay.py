"""Repeats the lost changes of access that need a loaded node, before it serves.

`deletion_replay` leaves the last state of each subject in `node_state`, so a crash loses none. They
go through the ordinary operations, which also update the indexes and tell the peers. A memory is
only ever hidden further: the text that was shared may be an edit that the database has lost.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec

from erasure import users
from erasure.logged_scopes import LoggedScope, log_restriction
from node.memory.agent_removal import remove_agent, retire_agent
from node.memory.modify import Changes, modify
from storage.errors import Conflict, MnemeshError
from storage.local_node import LocalNode
from storage.model import ID_BYTES, ReadPolicy, Scope, Visibility
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.local import node_state
from storage.rows.memory import memories
from storage.rows.mesh import registry
from storage.user_scope import UserScope

if TYPE_CHECKING:
    from node.services import Services

log = logging.getLogger(__name__)

ACTOR: Final = "failover"
PREFIX: Final = "repeat:"
_SECLUSION: Final = (Visibility.GLOBAL, Visibility.PRIVATE, Visibility.ARCHIVED)


async def defer(tx: Tx, kind: str, subject: bytes, state: object) -> None:
    """Keep the state that a subject must get; None cancels an earlier one."""
    key = f"{PREFIX}{kind}:{subject.hex()}"
    if state is None:
        await node_state.drop(tx, key)
    else:
        await node_state.put(tx, key, msgspec.msgpack.encode(state))


async def drop_restrictions(tx: Tx, node: LocalNode, erased: Scope) -> None:
    """Leave it to an erasure to end or keep the earlier restrictions that it may cover."""
    agents = {each.id for each in await registry.agents(tx) if each.project_id == erased.id}
    for key, state in (await node_state.with_prefix(tx, f"{PREFIX}user:")).items():
        user = msgspec.msgpack.decode(state, type=LoggedScope).scope(node)
        if isinstance(user, UserScope) and (
            user.digest == erased.digest
            if isinstance(erased, UserScope)
            else user.owner.id in {erased.id, *agents}
        ):
            await node_state.drop(tx, key)


async def finish(services: Services) -> None:
    """Apply all that was deferred; call it after the lost erasures have run again."""
    db = services.db
    for kind, repeat in _STEPS.items():
        for key, state in (await db.read(node_state.with_prefix, f"{PREFIX}{kind}:")).items():
            subject = key.rpartition(":")[2]
            try:
                await repeat(services, bytes.fromhex(subject), msgspec.msgpack.decode(state))
            except MnemeshError as error:
                if error.retryable:
                    raise
                data = {"kind": kind, "code": error.code}
                log.warning("a lost change no longer applies: %s", error, extra={"data": data})
            await db.transact(node_state.drop, key)


async def _visibility(services: Services, memory_id: bytes, state: str) -> None:
    wanted = Visibility(state)
    context = services.writing
    for row in await services.db.read(memories.by_ids, [memory_id]):
        agent = services.agents.get(row.agent_id)
        if agent is None or _SECLUSION.index(row.visibility) >= _SECLUSION.index(wanted):
            return
        agent = agent.for_user(row.user_id)
        try:
            await modify(context, agent, memory_id, Changes(visibility=wanted), actor=ACTOR)
        except Conflict:  # with a private memory of the same text
            archived = Changes(visibility=Visibility.ARCHIVED)
            await modify(context, agent, memory_id, archived, actor=ACTOR)


async def _agent(services: Services, agent_id: bytes, state: Any) -> None:
    """Restore an agent's read policy and project; isolate it if its group or project is lost."""
    agent = services.agents.get(agent_id)
    (policy, group, project_id) = state
    if agent is None:
        return
    known_group = services.local.scopes.name_handle("group", agent.policy_group or "")
    if policy == ReadPolicy.GROUP and group != known_group:
        policy = ReadPolicy.ISOLATED
    if project_id is not None and project_id not in services.access.current.projects:
        policy, project_id = ReadPolicy.ISOLATED, None  # or it would read agents without a project
    if (agent.read_policy, agent.project_id) != (policy, project_id):
        await services.registry.put(
            agent.name, read_policy=ReadPolicy(policy), project_id=project_id or b""
        )


async def _agent_removed(services: Services, agent_id: bytes, purge: bool) -> None:
    if (agent := services.agents.known(agent_id)) is not None:
        await remove_agent(services.writing, agent, purge=purge, actor=ACTOR)


async def _agent_retired(services: Services, agent_id: bytes, _: object) -> None:
    if (agent := services.agents.get(agent_id)) is not None:
        await retire_agent(services.writing, agent, actor=ACTOR)


async def _node_revoked(services: Services, subject: bytes, keep_memories: bool) -> None:
    project_id = subject[:ID_BYTES]
    node_id = subject[ID_BYTES:]
    project = services.access.current.projects.get(project_id)
    if project and (node_id in project.nodes or (node_id in project.kept and not keep_memories)):
        await services.projects.revoke(project.name, node_id.hex(), keep_memories=keep_memories)


async def _user(services: Services, _: bytes, state: Any) -> None:
    async def restrict(tx: Tx, user: UserScope) -> None:
        row = await users.lock(tx, services.local, user)
        await user_scopes.set_restricted(tx, row.scope_id, restricted=True)
        # A repeated erasure may just have logged the end of this restriction.
        log_restriction(tx, services.local, user, restricted=True)

    if isinstance(user := msgspec.convert(state, LoggedScope).scope(services.local), UserScope):
        await services.db.transact(restrict, user)


_STEPS: Final[Mapping[str, Callable[[Services, bytes, Any], Awaitable[None]]]] = {
    "visibility": _visibility,
    "agent": _agent,
    "agent_removed": _agent_removed,
    "agent_retired": _agent_retired,
    "node_revoked": _node_revoked,
    "user": _user,
}
