"""Imported copies of memories, refused when the memory or its agent or project was deleted here.

The id of a copy is derived from the ids of the memory, the agent, its project and the user, so a
repeated import finds it, even if changed or deleted. The id in the file is not used itself, since
a file could contain that of another agent's memory.

The copy of a user's memory keeps the ids that it had as former ids. So when a user moves to another
node, the corrections that name such an id hold, and so do the ids that programs have saved.
A general copy is independent of its original, and keeps the ids only if a colleague corrected that.

An erased agent that is added again has a new id, and so would its copies. So every copy also has a
former id that depends only on its line and user, of which a removal leaves a mark under the agent's
name. A graph keeps such ids for its lines.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from hashlib import blake2b
from typing import Final, TypeAlias

import msgspec

from storage.errors import MnemeshError, Tombstoned
from storage.local_node import LocalNode
from storage.model import (
    ID_BYTES,
    AgentId,
    Hlc,
    Memory,
    MemoryId,
    ProjectId,
    Scope,
    ScopeKind,
    make_memory_id,
    may_own,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, removal_marks
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.deletion.removal_marks import OwnedId
from storage.rows.memory import corrections, former_ids, history, memories
from storage.rows.memory.corrections import Mark
from storage.rows.memory.new_memories import SourceState
from storage.rows.mesh import withdrawals
from storage.user_scope import UserScope, scopes_of_user
from storage.users import UserId

_HASH_DOMAIN: Final = b"mnemesh/copy/v1"
_LINE_DOMAIN: Final = b"mnemesh/line/v1"
_REMOVED: Final = "an earlier import of it was forgotten or erased; see --restore"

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
    version: Hlc = (
        0  # tells what was exported after an erasure or a withdrawal from what was before
    )
    former_ids: tuple[MemoryId, ...] = ()  # those before `id`
    corrects: tuple[MemoryId, ...] = ()  # as in `Memory`
    corrected_by: MemoryId | None = None  # a colleague's successor, since `superseded_at`
    restores: bool = False  # import it although the mark of its `line_id` is there

    def origin(self, target: Owner | None) -> EarlierRow:
        """What erasures and tombstones can recognise of it, and of its copy for `target`."""
        owners = [owner for owner, _ in self.epochs]
        users: list[Scope] = []
        if self.user_id is not None:
            users += [UserScope.of(owner, self.user_id) for owner in owners]
            users += scopes_of_user(*target) if target else ()
        return EarlierRow(
            epochs=[(owner, max(epoch, 1)) for owner, epoch in self.epochs],
            made=self.version,
            scopes=users,
            memories=[(self.id, owners), *([(self.copy_id(*target), ())] if target else ())],
        )

    def owned_ids(self, target: Owner | None) -> set[OwnedId]:
        """Its id, and that of its copy for `target`, as the marks of removals know them."""
        agents = [scope.id for scope, _ in self.epochs if scope.kind is ScopeKind.AGENT]
        ids = {OwnedId(agent_id, self.id) for agent_id in agents}
        if target is not None:
            ids.add(OwnedId(target[0], self.copy_id(*target)))
        return ids

    def copy_id(
        self, agent_id: AgentId, project_id: ProjectId | None, user_id: UserId | None = None
    ) -> MemoryId:
        """The id of an agent's copy in a project."""
        whose = self.id + agent_id + (project_id or b"")
        if user_id is not None:
            whose += blake2b(user_id.encode(), digest_size=32).digest()
        digest = blake2b(whose, digest_size=8, person=_HASH_DOMAIN).digest()
        return make_memory_id(agent_id, digest)

    def line_id(self, user_id: UserId | None) -> MemoryId:
        """Stands for its copy for a user, in any agent and project."""
        whose = self.id + (user_id or "").encode()
        return blake2b(whose, digest_size=ID_BYTES, person=_LINE_DOMAIN).digest()

    def successor_id(
        self, agent_id: AgentId, project_id: ProjectId | None, user_id: UserId | None = None
    ) -> MemoryId | None:
        """The id of the copy of the memory that replaced it, or of a colleague's correction."""
        if self.superseded_by is None:
            return self.corrected_by
        return ExportedMemory(self.superseded_by).copy_id(agent_id, project_id, user_id)

    def corrects_of_copy(self, owner: Owner) -> tuple[MemoryId, ...]:
        """What its copy replaces: the copies of its agent's memories, and those of colleagues."""
        agents = [scope.id for scope, _ in self.epochs if scope.kind is ScopeKind.AGENT]
        return tuple(
            ExportedMemory(name).copy_id(*owner) if _is_of(agents, name) else name
            for name in self.corrects
        )

    def ids_kept_by(self, copy: Memory) -> tuple[MemoryId, ...]:
        """The ids under which a correction may name its copy."""
        is_corrected = self.corrected_by is not None and copy.user_id is None
        return (*self.former_ids, self.id) if self.user_id is not None or is_corrected else ()

    def is_same(self, memory: Memory) -> bool:
        """Whether it is this memory or a copy of it."""
        return memory.id in (
            self.id,
            self.copy_id(memory.agent_id, memory.project_id, memory.user_id),
        )


def _is_of(agents: Sequence[AgentId], memory_id: MemoryId) -> bool:
    return any(may_own(agent_id, memory_id) for agent_id in agents)


async def link_to_originals(tx: Tx, copies: Sequence[tuple[Memory, ExportedMemory]]) -> None:
    """Give copies their former ids, by which the corrections of colleagues find them.

    A corrected copy stays superseded while its correction is not here. If that was removed here,
    the mark is checked like any other.
    """
    former = {
        copy.id: [original.line_id(copy.user_id), *original.ids_kept_by(copy)]
        for copy, original in copies
    }
    named = await former_ids.store(tx, former)
    corrected = [
        (copy, original.corrected_by) for copy, original in copies if original.corrected_by
    ]
    removed = await corrections.removed(tx, {correction for _, correction in corrected})
    marks = {
        copy.id: Mark(copy.superseded_by, copy.superseded_at, is_own=True)
        for copy, correction in corrected
        if correction in removed and copy.superseded_by is not None
    }
    await corrections.mark(tx, marks)
    await corrections.confirm_arrived(tx, [copy for copy, _ in copies])
    tx.changes.imported_corrections += [
        copy for copy, _ in copies if copy.corrects or copy.id in named or copy.id in marks
    ]


async def find_copies(
    tx: Tx, node: LocalNode, copies: Mapping[int, tuple[ExportedMemory, Owner | None]]
) -> dict[int, Memory | MnemeshError]:
    """The stored memory of each copy that exists, or the error for one that must not be imported.

    Keyed by position; new copies have no entry. An equal memory that an earlier import has found
    counts as the copy. The errors are ScopeErased and Tombstoned, for a memory that was erased or
    deleted on this node.
    """
    ids = {
        position: [copy.id] if scope is None else [copy.id, copy.copy_id(*scope)]
        for position, (copy, scope) in copies.items()
    }
    stand_ins = await former_ids.holders(tx, [one for _, *own in ids.values() for one in own])
    for pair in ids.values():
        pair += [stand_ins[each] for each in pair[1:] if each in stand_ins]
    every = [memory_id for pair in ids.values() for memory_id in pair]
    rows = {row.id: row for row in await memories.by_ids(tx, every)}
    # A peer's memory that was unshared and then shared again is live, despite its history.
    live = {row.id for row in rows.values() if row.deleted_at is None}
    deleted = {
        one: whose for one, whose in (await history.deleted(tx, every)).items() if one not in live
    }
    of_peers = [one for one, (agent_id, _) in deleted.items() if not node.keys.has_agent(agent_id)]
    withdrawn = await withdrawals.versions(tx, of_peers) if of_peers else {}
    for copy, _ in copies.values():  # it was only unshared, since its home exported it afterwards
        if copy.id in withdrawn and copy.version >= withdrawn[copy.id]:
            deleted.pop(copy.id, None)
    origins = [copy.origin(whose) for copy, whose in copies.values()]
    refused = await earlier_rows.refusals(tx, node.scopes.handle_key, origins)
    owned = {position: copy.owned_ids(whose) for position, (copy, whose) in copies.items()}
    absent = {one for each in owned.values() for one in each if one.memory_id not in live}
    lines = {
        position: OwnedId(whose[0], copy.line_id(whose[2]))
        for position, (copy, whose) in copies.items()
        if whose is not None and not copy.restores
    }
    marked = await removal_marks.removed_ids(tx, node.mark_keys, {*absent, *lines.values()})
    found: dict[int, Memory | MnemeshError] = {}
    for at, (position, (copy, whose)) in enumerate(copies.items()):
        if at in refused:
            found[position] = refused[at]
        elif owned[position] & marked or any(
            one in deleted and (one != copy.id or _has_owner(copy, *deleted[one]))
            for one in ids[position]
        ):
            found[position] = Tombstoned("the memory was deleted")
        elif whose is not None:
            here = [rows[each] for each in ids[position] if each in rows]
            own = [row for row in here if (row.agent_id, row.project_id, row.user_id) == whose]
            if own:
                found[position] = own[0]
            elif lines.get(position) in marked:
                found[position] = Tombstoned(_REMOVED)
    return found


async def check_line(tx: Tx, node: LocalNode, line: ExportedMemory, owner: Owner) -> None:
    """For a line without a memory. Raises Tombstoned if an earlier import of it was erased."""
    agent_id, _, user_id = owner
    owned = OwnedId(agent_id, line.line_id(user_id))
    if not line.restores and await removal_marks.removed_ids(tx, node.mark_keys, [owned]):
        raise Tombstoned(_REMOVED)


def _has_owner(copy: ExportedMemory, agent_id: AgentId, project_id: ProjectId | None) -> bool:
    """Whether the export names this agent and project."""
    return all(
        scope.id == (project_id if scope.kind is ScopeKind.PROJECT else agent_id)
        for scope, _ in copy.epochs
    )
