"""Imported copies of memories, refused when the memory or its agent or project was deleted here.

The id of a copy is derived from the ids of the memory, the agent, its project and the user, so a
repeated import finds it, even if changed or deleted. The id in the file is not used itself, since
a file could contain that of another agent's memory.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from hashlib import blake2b
from typing import Final, TypeAlias

import msgspec

from storage.errors import MnemeshError, ScopeErased, Tombstoned
from storage.local_node import LocalNode
from storage.model import (
    AgentId,
    Handle,
    Hlc,
    Memory,
    MemoryId,
    ProjectId,
    Scope,
    ScopeKind,
    make_memory_id,
)
from storage.postgres.pool import Tx
from storage.rows import history, memories, tombstones, user_scopes
from storage.rows.new_memories import SourceState
from storage.user_scope import UserScope, scopes_of_user
from storage.users import UserId

_HASH_DOMAIN: Final = b"mnemesh/copy/v1"

Owner: TypeAlias = tuple[AgentId, ProjectId | None, UserId | None]


class ExportedMemory(msgspec.Struct, frozen=True):
    """The original of a memory that is being imported, as its export describes it.

    `epochs` are its agent and its project, each with the epoch that it was written under: a
    generation, which an erasure ends.
    """

    id: MemoryId
    epochs: tuple[tuple[Scope, int], ...] = ()
    # Its fields' hash and its visibility when last read from its source, such as a document.
    source: SourceState | None = None
    dated: bool = False  # as in `Memory`
    superseded_by: MemoryId | None = None  # the exported id of its successor
    superseded_at: datetime | None = None
    user_id: UserId | None = None
    version: Hlc = 0  # tells a returning user's memories from those that were erased

    def users(self, target: Owner | None) -> list[UserScope]:
        """The scopes of its user, and of the user that it is imported for."""
        if self.user_id is None:
            return []
        own = [UserScope.of(owner, self.user_id) for owner, _ in self.epochs]
        return own if target is None else own + scopes_of_user(*target)

    def copy_id(
        self, agent_id: AgentId, project_id: ProjectId | None, user_id: UserId | None = None
    ) -> MemoryId:
        """The id of an agent's copy in a project."""
        whose = self.id + agent_id + (project_id or b"")
        if user_id is not None:
            whose += blake2b(user_id.encode(), digest_size=32).digest()
        digest = blake2b(whose, digest_size=8, person=_HASH_DOMAIN).digest()
        return make_memory_id(agent_id, digest)

    def successor_id(
        self, agent_id: AgentId, project_id: ProjectId | None, user_id: UserId | None = None
    ) -> MemoryId | None:
        """The id of the copy of the memory that replaced it, if any."""
        if self.superseded_by is None:
            return None
        return ExportedMemory(self.superseded_by).copy_id(agent_id, project_id, user_id)

    def is_same(self, memory: Memory) -> bool:
        """Whether it is this memory or a copy of it."""
        return memory.id in (
            self.id,
            self.copy_id(memory.agent_id, memory.project_id, memory.user_id),
        )


async def find_copies(
    tx: Tx, node: LocalNode, copies: Mapping[int, tuple[ExportedMemory, Owner | None]]
) -> dict[int, Memory | MnemeshError]:
    """The stored memory of each copy that exists, or the error for one that must not be imported.

    Keyed by position; new copies have no entry. The errors are ScopeErased and Tombstoned, for a
    memory that was erased or deleted on this node.
    """
    ids = {
        position: [copy.id] if scope is None else [copy.id, copy.copy_id(*scope)]
        for position, (copy, scope) in copies.items()
    }
    every = [memory_id for pair in ids.values() for memory_id in pair]
    ended = await tombstones.of_memories(tx, every)
    rows = {row.id: row for row in await memories.by_ids(tx, every)}
    # A peer's memory that was unshared and then shared again is live, despite its history.
    live = {row.id for row in rows.values() if row.deleted_at is None}
    deleted = {
        one: whose for one, whose in (await history.deleted(tx, every)).items() if one not in live
    }
    scopes = {scope for copy, _ in copies.values() for scope, _ in copy.epochs}
    closed = await node.scopes.closed_epochs(tx, scopes)  # the last erased epoch of each
    users = {position: copy.users(whose) for position, (copy, whose) in copies.items()}
    erased = await user_scopes.erased_until(
        tx, node.scopes.handle_key, {user for each in users.values() for user in each}
    )
    found: dict[int, Memory | MnemeshError] = {}
    for position, (copy, whose) in copies.items():
        if any(scope in closed and epoch <= closed[scope] for scope, epoch in copy.epochs):
            found[position] = ScopeErased("the memory's agent or project was erased")
        elif any(copy.version <= erased.get(user, -1) for user in users[position]):
            found[position] = ScopeErased("the memory's user was erased")
        elif any(
            one in deleted and (one != copy.id or _has_owner(copy, *deleted[one]))
            for one in ids[position]
        ) or any(
            each[0] in ids[position] and _tombstone_applies(node, copy, each) for each in ended
        ):
            found[position] = Tombstoned("the memory was deleted")
        elif whose is not None:
            here = [rows[each] for each in ids[position] if each in rows]
            own = [row for row in here if (row.agent_id, row.project_id, row.user_id) == whose]
            if own:
                found[position] = own[0]
    return found


def _has_owner(copy: ExportedMemory, agent_id: AgentId, project_id: ProjectId | None) -> bool:
    """Whether the export names this agent and project."""
    return all(
        scope.id == (project_id if scope.kind is ScopeKind.PROJECT else agent_id)
        for scope, _ in copy.epochs
    )


def _tombstone_applies(
    node: LocalNode,
    copy: ExportedMemory,
    tombstone: tuple[MemoryId, Handle, ProjectId | None],
) -> bool:
    """False for a tombstone that another agent or project made for the id of the memory."""
    memory_id, agent_handle, project_id = tombstone  # the handle is a pseudonym
    if memory_id != copy.id:
        return True
    return all(
        scope.id == project_id
        if scope.kind is ScopeKind.PROJECT
        else node.handle(scope) == agent_handle
        for scope, _ in copy.epochs
    )
