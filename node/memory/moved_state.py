"""Moves an agent's sessions, and what keeps its removed texts from being stored again.

In a move file, these lines have a `kind`, and follow the memories; see `agent_moves.py`. The keys
of the marks come first. An agent without sessions and marks has no such lines.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, TypeAlias

import msgspec

from node.index.context import IndexContext
from storage.content import check_text
from storage.errors import Conflict, InvalidInput
from storage.identity import clock
from storage.model import AgentId, AgentProfile, Scope, ScopeKind, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, removal_marks, tombstones
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.deletion.mark_keys import AgentKeys
from storage.rows.deletion.removal_marks import OwnerMarks
from storage.rows.memory import moved_state
from storage.rows.memory.moved_state import (
    ErasedImport,
    ForgottenImport,
    ForgottenText,
    MovedRow,
    MovedSession,
    RemovalMark,
)
from storage.user_scope import scopes_of_user
from storage.users import check_user_id


class MovedKeys(MovedRow, frozen=True, tag="mark_keys"):
    """The keys with which the agent's marks were made."""

    keys: AgentKeys


Owned: TypeAlias = MovedSession | ForgottenText | ForgottenImport
Line: TypeAlias = MovedKeys | ErasedImport | RemovalMark | Owned


async def leaving_state(
    context: IndexContext, agent: AgentProfile
) -> AsyncIterator[Sequence[MovedRow]]:
    """The lines of an agent, a page at a time."""
    keys = [MovedKeys(context.node.mark_keys.of_agent(agent.name, agent.id))]
    async for page in _pages(context, agent):
        yield [*keys, *page]
        keys = []


async def _pages(context: IndexContext, agent: AgentProfile) -> AsyncIterator[Sequence[MovedRow]]:
    db = context.db
    keys = context.node.mark_keys
    of_sessions: list[bytes] = []
    async for sessions in moved_state.pages(db, MovedSession, agent_id=agent.id):
        for each in sessions:
            of_sessions.append(OwnerMarks.of(keys, agent.name, each.user_id).session(each.key))
        yield sessions
    async for texts in moved_state.pages(db, ForgottenText, agent_id=agent.id):
        yield texts
    async for imports in moved_state.pages(db, ForgottenImport, agent_id=agent.id):
        yield imports
    owner = OwnerMarks.of(keys, agent.name, None)
    agent_mark = owner.agent()
    handle = context.node.handle(Scope(ScopeKind.AGENT, agent.id))
    after = b""
    # No peer gets the tombstone of a memory that was never shared.
    while ids := await db.read(moved_state.forgotten_ids, agent.id, handle, after):
        yield [ErasedImport(owner.memory(each), agent_mark, None, None, None) for each in ids]
        after = ids[-1]
    async for erased in moved_state.pages(db, ErasedImport, agent_mark=agent_mark):
        yield erased
    async for marks in moved_state.pages(db, RemovalMark, agent_mark=agent_mark, given=of_sessions):
        yield marks


async def take_state(
    context: IndexContext, agent_id: AgentId, name: str, lines: Sequence[Mapping[str, Any]]
) -> int:
    """Store lines of an agent that moves here; returns the number of invalid ones. Idempotent.

    What was erased meanwhile is left out. Raises Conflict if the name is taken.
    """
    given = [each for line in lines if (each := _read(context, line)) is not None]
    if not given:
        return len(lines)
    namesake = context.agents.named(name)
    if namesake is not None and namesake.id != agent_id:
        raise Conflict("another agent on this node has this name")
    for each in given:
        if isinstance(each, MovedKeys):
            await context.node.mark_keys.inherit(context.db, name, each.keys)
    await context.db.transact(_store, context, agent_id, name, given)
    return len(lines) - len(given)


def _read(context: IndexContext, line: Mapping[str, Any]) -> Line | None:
    try:
        row: Line = msgspec.convert(line, Line)
        if isinstance(row, Owned) and row.user_id is not None:
            check_user_id(row.user_id)
        if isinstance(row, MovedSession):
            check_text(row.key + (row.harness or ""), "session")
    except (msgspec.ValidationError, InvalidInput):
        return None
    if isinstance(row, ForgottenText | RemovalMark):  # a later stamp would advance the clock
        return msgspec.structs.replace(row, stamp=min(row.stamp, context.node.clock.now()))
    return row


async def _store(
    tx: Tx, context: IndexContext, agent_id: AgentId, name: str, given: Sequence[Line]
) -> None:
    node = context.node
    await tombstones.lock_shared(tx)  # blocks erasures until the commit
    owned = [each for each in given if isinstance(each, Owned)]
    origins = [_origin(agent_id, each) for each in owned]
    erased = await earlier_rows.refusals(tx, node.scopes.handle_key, origins)
    for at, each in enumerate(owned):
        if at not in erased:
            await moved_state.put(tx, agent_id, each)
        elif isinstance(each, MovedSession):
            await _store_after_erasure(tx, context, agent_id, name, each)
    agent = OwnerMarks.of(node.mark_keys, name, None)
    for mark in given:
        if isinstance(mark, RemovalMark):
            removal = node.removal()._replace(stamp=mark.stamp)
            await removal_marks.add(tx, removal, {mark.mark: agent.until(mark.expires_at)})
        elif isinstance(mark, ErasedImport):
            await moved_state.put_erased_import(tx, mark)


async def _store_after_erasure(
    tx: Tx, context: IndexContext, agent_id: AgentId, name: str, session: MovedSession
) -> None:
    """Mark a session that is dated before an erasure, as the erasure would have done here."""
    if await moved_state.has_turns(tx, agent_id, session):  # it was imported since
        await moved_state.put(tx, agent_id, session)
        return
    owner = OwnerMarks.of(context.node.mark_keys, name, session.user_id)
    kept = owner.until(context.now() + removal_marks.SESSION_PERIOD)
    await removal_marks.add(tx, context.node.removal(), {owner.session(session.key): kept})


def _origin(agent_id: AgentId, row: Owned) -> EarlierRow:
    if isinstance(row, ForgottenText):
        made = row.stamp
    else:
        at = row.active_at if isinstance(row, MovedSession) else row.created_at
        made = clock.from_millis(max(0, to_ms(at)))
    owners = earlier_rows.owners(agent_id, row.project_id)
    scopes = [*owners, *scopes_of_user(agent_id, row.project_id, row.user_id)]
    return EarlierRow(made=made, scopes=scopes, is_of_member=True)
