"""Moves an agent to another node, with its key, its settings and all that it has stored.

The old home refuses writes from the start of the move and keeps all data until it sees a newer card
from the new home. Each step can be retried after a crash. What is erased meanwhile is still in the
file, so the old home sends tombstones for unshared memories too, and the new home skips such lines.

The agent travels in a file that both operators handle, since a transfer over the network would let
any member push agents onto another.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any

import msgspec
import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from numpy.typing import NDArray

from erasure import tombstone
from node.agents.directory import DEFAULT_AGENT
from node.embed.embedder import embed_each
from node.index.context import IndexContext
from node.memory.context import WriteContext
from storage.content import check_text
from storage.errors import Conflict, InvalidInput, NotHome
from storage.identity import clock
from storage.identity.access_list import Card
from storage.identity.clock import ObserveResult
from storage.identity.keyring import agent_id_of, public_bytes
from storage.memory_changes import Cause, Version
from storage.metadata import parse_metadata
from storage.model import (
    AgentId,
    AgentProfile,
    Hlc,
    Memory,
    MemoryId,
    MemoryKind,
    NodeId,
    id_text,
    may_own,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, scopes, tombstones, user_scopes
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.memory import (
    corrections,
    duplicates,
    former_ids,
    history,
    memories,
    memory_lists,
    moved_state,
    new_memories,
    revisions,
    sessions,
)
from storage.rows.memory.new_memories import SourceState
from storage.rows.mesh import deliveries, registry, withdrawals
from storage.rows.privacy import restrictions
from storage.user_scope import scopes_of_user

log = logging.getLogger(__name__)

PAGE = 200
"""Memories that are read or changed in one transaction."""
ACTOR = "move"
FIXED = (
    "agent_id",
    "user_id",
    "project_id",
    "idempotency_key",
    "created_at",
    "first_hlc",
    "superseded_by",
    "superseded_at",
    "dated",
)
"""Fields of a memory in which a replica may differ from the row that was written here."""


class MovedMemory(
    msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True
):
    """A memory of a moving agent, and the nodes that have or may have a copy."""

    memory: Memory
    holders: tuple[NodeId, ...] = ()
    source: SourceState | None = None  # hash and visibility when it was last imported
    former_ids: tuple[MemoryId, ...] = ()  # from before its user moved to the agent
    deleted_cause: Annotated[str, msgspec.Meta(pattern="^[a-z]{1,20}$")] | None = None


class MovingAgent(msgspec.Struct, frozen=True):
    """The data sent to the new home besides the memories; `hlc` is later than the last write."""

    profile: AgentProfile
    key: Ed25519PrivateKey
    home: NodeId
    hlc: Hlc


async def hand_over(context: WriteContext, agent: AgentProfile, home: NodeId) -> MovingAgent:
    """Stop being the home of an agent, and return what `home` needs to take it.

    Can be repeated until `home` has taken it. Raises Conflict unless `home` is another member of
    all projects in which the agent has a card.
    """
    access = context.access.current
    own = context.node.node_id
    if agent.name == DEFAULT_AGENT:
        raise Conflict(f"{DEFAULT_AGENT} cannot move: it owns memories written by the node itself")
    if agent.project_id is None:
        raise Conflict("the agent has no project, and it can only move within a project")
    for project_id in {agent.project_id, *(card.project_id for card in access.cards_of(agent.id))}:
        project = access.projects.get(project_id)
        if home == own or project is None or home not in project.nodes:
            name = project.name if project else "its project"
            raise Conflict(f"the agent can only move to another member of {name}")
    # A restriction (GDPR Art. 18) hides a memory from all agents.
    if await context.db.read(restrictions.page, agent=agent.id, limit=1):
        raise Conflict("the agent has restricted memories; lift the restriction, or erase them")
    async with context.registry.moving:
        hlc = await context.registry.hand_over(agent.id, home)
    key = context.node.keys.moving_agent_key(agent.id)
    if key is None:
        raise NotHome()
    return MovingAgent(agent, key, home, hlc)


async def leaving_memories(
    context: IndexContext, agent_id: AgentId
) -> AsyncIterator[list[MovedMemory]]:
    """All memories of an agent, deleted ones included, by id."""
    after = b""
    while page := await context.db.read(_page, context.node.node_id, agent_id, after):
        yield page
        after = page[-1].memory.id


async def _page(tx: Tx, own: NodeId, agent_id: AgentId, after: MemoryId) -> list[MovedMemory]:
    ids = await memory_lists.ids_of_agent(tx, agent_id, PAGE, after=after)
    holders: dict[MemoryId, set[NodeId]] = {memory_id: set() for memory_id in ids}
    for holder in await deliveries.holders_of(tx, ids):
        if holder.state != "none":
            holders[holder.memory_id].add(holder.peer_id)
    sources = await new_memories.source_states(tx, ids)
    former = await former_ids.of_memories(tx, ids)
    causes = await moved_state.deletion_causes(tx, ids)
    rows = sorted(await memories.by_ids(tx, ids), key=lambda row: row.id)
    for row in rows:
        if row.is_shared:
            holders[row.id].add(own)
    return [
        MovedMemory(
            memory=row,
            holders=tuple(sorted(holders[row.id])),
            source=sources.get(row.id),
            former_ids=former.get(row.id, ()),
            deleted_cause=causes.get(row.id),
        )
        for row in rows
    ]


async def take_memories(
    context: IndexContext, agent_id: AgentId, lines: Sequence[Mapping[str, Any]]
) -> tuple[int, int]:
    """Store memories of an agent that moves here; returns the stored and refused counts.

    Call it before `adopt_agent`. Lines of the export file that are not memories of the agent are
    refused; up-to-date, tombstoned and erased ones are skipped. Raises Conflict as `adopt_agent`,
    and when a legal hold keeps another text of a memory.

    A text that the model refuses is stored without a vector, since its old home has given it up.
    """
    given = [each for line in lines if (each := _read(agent_id, line)) is not None]
    if not given:
        return 0, len(lines)
    _check_clock(context, max(each.memory.hlc for each in given))
    texts = {at: text for at, each in enumerate(given) if (text := each.memory.searched_text)}
    vectors, errors = await embed_each(context.embedder, texts)
    for error in errors.values():
        log.warning("a memory arrives without a vector; `mnemesh doctor` names it: %s", error)
    stored = await context.publisher.commit(_store, context, agent_id, given, vectors)
    return len(stored), len(lines) - len(given)


def _read(agent_id: AgentId, line: Mapping[str, Any]) -> MovedMemory | None:
    try:
        moved = msgspec.convert(line, MovedMemory)
        memory = moved.memory
        texts = (memory.content, memory.type, memory.who, memory.scope_label, *memory.tags)
        for text in (*texts, memory.source_type, memory.source_id, memory.idempotency_key):
            if text is not None:
                check_text(text, "text")
        if memory.metadata is not None:
            parse_metadata(memory.metadata)
    except (msgspec.ValidationError, InvalidInput):
        return None
    is_own = memory.agent_id == agent_id and may_own(agent_id, memory.id)
    is_stamped = 0 <= memory.first_hlc <= memory.hlc
    # CELL: a memory as an agent stored it, not a summary or a description.
    return moved if is_own and is_stamped and memory.kind is MemoryKind.CELL else None


async def _store(
    tx: Tx,
    context: IndexContext,
    agent_id: AgentId,
    given: Sequence[MovedMemory],
    vectors: Mapping[int, NDArray[np.float32]],
) -> list[Memory]:
    own = context.node.node_id
    ids = [each.memory.id for each in given]
    known = {row.id: row for row in await memories.by_ids(tx, ids, lock=True)}
    ended = await _ended(tx, context, agent_id, given)
    stored: list[Memory] = []
    for at, each in enumerate(given):
        vector = vectors.get(at)
        memory = replace(each.memory, origin_node=own)
        old = known.get(memory.id)
        # The newest version known here, stored or withdrawn (no longer shared).
        newest = await withdrawals.known_version(tx, memory.id, agent_id) or 0
        is_hidden = old is not None and old.deleted_at is not None and memory.deleted_at is None
        is_stored = old is not None and old.origin_node == own and not is_hidden
        if memory.id in ended or newest > memory.hlc or (is_stored and newest == memory.hlc):
            continue
        if not await (memories.insert(tx, memory) if old is None else _replace(tx, old, memory)):
            continue
        if vector is not None:
            await memories.insert_vector(tx, memory, context.embedder.model_id, vector)
        if each.source is not None:
            await new_memories.set_source_states(tx, {memory.id: each.source})
        await former_ids.store(tx, {memory.id: each.former_ids})
        if old is None:
            await history.record(tx, memory, "created", now=context.now(), changed_by=ACTOR)
        for peer in each.holders:
            if memory.project_id is not None and peer != own:
                await deliveries.put_holder(
                    tx, memory.id, peer, memory.project_id, agent_id, state="possible"
                )
        stored.append(memory)
        if memory.deleted_at is not None:
            tx.changes.hide([memory.id], Cause.UNKNOWN)
        elif vector is not None:
            tx.changes.received.append(Version(memory, vector))
        elif old is not None:  # the indexes still have the text that was replaced
            tx.changes.revise(memory, None)
    causes = {each.memory.id: each.deleted_cause for each in given}
    await moved_state.complete_arrived(tx, {memory.id: causes[memory.id] for memory in stored})
    await corrections.confirm_arrived(tx, stored)
    revisions.log_arrived(tx, stored)
    return stored


async def _replace(tx: Tx, old: Memory, new: Memory) -> bool:
    """Replace a row and delete its vectors; False if another live row equals `new`.

    A row that was written here is updated, since the knowledge graph refers to it. A replica lacks
    the fields that are not gossiped, and is inserted again.
    """
    if old.content != new.content and await tombstones.under_hold(tx, [old.id]):
        raise Conflict(f"a different text of memory {id_text(old.id)} is under a hold on this node")
    is_original = all(getattr(old, name) == getattr(new, name) for name in FIXED)
    if is_original and (new.deleted_at or not await duplicates.find_duplicate(tx, new)):
        await memories.change(tx, new)
        await memories.purge_vectors(tx, [new.id])
        return True
    await memories.purge(tx, [old.id])
    return await memories.insert(tx, new)


async def _ended(
    tx: Tx, context: IndexContext, agent_id: AgentId, given: Sequence[MovedMemory]
) -> set[MemoryId]:
    """The ids of memories that were deleted, or erased with their agent, project or user.

    Blocks new tombstones and erasures until the commit. Raises UserRestricted, and ScopeErased
    while a user whose memories are newer than the erasure is still being erased.
    """
    await tombstones.lock_shared(tx)
    rows = [each.memory for each in given]
    origins = [_origin(row) for row in rows]
    refused = await earlier_rows.refusals(tx, context.node.scopes.handle_key, origins)
    kept = [row for at, row in enumerate(rows) if at not in refused]
    for project_id, user_id in {(row.project_id, row.user_id) for row in kept}:
        await user_scopes.check_writable(tx, agent_id, project_id, user_id)
    return {rows[at].id for at in refused}


def _origin(row: Memory) -> EarlierRow:
    owners = earlier_rows.owners(row.agent_id, row.project_id)
    return EarlierRow(
        epochs=list(zip(owners, (row.agent_epoch, row.project_epoch), strict=False)),
        made=row.first_hlc,
        scopes=scopes_of_user(row.agent_id, row.project_id, row.user_id),
        is_of_member=True,
        memories=[(row.id, owners[:1])],
    )


async def adopt_agent(
    context: WriteContext, profile: AgentProfile, key: Ed25519PrivateKey, after: Hlc
) -> AgentProfile:
    """Make this node the home of an agent, with cards that are newer than `after`.

    Without an export file from the old home, the agent gets the local replicas. Idempotent. Raises
    Conflict if this clock is more than 5 s behind, or if the name is taken.
    """
    agent_id = agent_id_of(public_bytes(key))
    async with context.registry.moving:
        cards = await context.db.read(registry.cards_of, agent_id)
        _check_clock(context, max([after, *(card.hlc for card in cards)]))
        agent = await context.registry.adopt(replace(profile, id=agent_id), key)
    await context.db.transact(moved_state.sessions_from_turns, agent_id)
    node_id = context.node.node_id
    while await context.publisher.commit(memories.take_over, agent_id, node_id, PAGE):
        continue
    return agent


def _check_clock(context: IndexContext, newest: Hlc) -> None:
    """Raise Conflict for a future timestamp, which would advance the clock at the next start."""
    if context.node.clock.observe(newest) is not ObserveResult.ACCEPTED:
        ahead = clock.millis(newest) - clock.wall_ms(context.now)
        raise Conflict(f"this node's clock is {ahead / 1000:,.0f} s behind the old home node's")


async def follow_cards(context: WriteContext) -> None:
    """Release the agents whose newest card names another member node as their home.

    If the agent was adopted without an export file, its unshared memories stay here for a later
    move. Once the new home has imported the file, they and the key are deleted.
    """
    moves = await context.db.read(scopes.moves)
    for agent_id in {*context.node.keys.agent_ids(), *moves}:
        if _other_home(context, context.access.current.cards_of(agent_id)) is not None:
            async with context.registry.moving:
                await _follow_card(context, agent_id)


def _other_home(context: IndexContext, cards: Iterable[Card]) -> Card | None:
    """The newest of an agent's cards, if it names another member node."""
    card = max(cards, key=lambda each: each.hlc, default=None)
    if card is None or card.home_node == context.node.node_id:
        return None
    return card if card.home_node in context.access.current.nodes() else None


async def _follow_card(context: WriteContext, agent_id: AgentId) -> None:
    """Release one agent. Reads its cards again, since an adoption may have replaced them."""
    keys = context.node.keys
    card = _other_home(context, await context.db.read(registry.cards_of, agent_id))
    if card is None:
        return
    if keys.has_agent(agent_id):
        await context.registry.hand_over(agent_id, card.home_node, card.hlc)
    move = (await context.db.read(scopes.moves)).get(agent_id)
    if move is None or card.hlc <= move.hlc or keys.moving_agent_key(agent_id) is None:
        return
    while await context.publisher.commit(_delete_unshared, context, agent_id):
        continue
    await context.db.transact(context.derivations.drop, agent_id)
    await context.db.transact(sessions.delete_of_agent, agent_id)
    await context.db.transact(moved_state.drop_texts, agent_id)
    await context.db.transact(registry.remove_agent, agent_id)
    context.agents.arrived(agent_id)  # at its new home: drops the cached profile
    keys.remove_agent(agent_id)


async def has_moved_on(context: IndexContext, newest: Card) -> bool:
    """Whether an agent that this node does not host has left it since its `newest` card.

    If not, its adoption here was undone by an older card, as in release 0.3, and can be repeated.
    """
    move = (await context.db.read(scopes.moves)).get(newest.agent_id)
    return newest.home_node != context.node.node_id or move is None or move.hlc > newest.hlc


async def _delete_unshared(tx: Tx, context: WriteContext, agent_id: AgentId) -> list[MemoryId]:
    """Purge a page of unshared memories; returns their ids. Those under legal hold are hidden."""
    await context.derivations.lock_all(tx, agent_id)
    ids = await memories.unshared_of(tx, agent_id, PAGE)
    held = await tombstones.under_hold(tx, ids)
    rows = await memories.by_ids(tx, ids)
    async with context.derivations.purging(tx, rows):
        await tombstones.purge(tx, [one for one in ids if one not in held], context.now())
        kept = [row for row in rows if row.id in held]
        await tombstone.purge(tx, kept, now=context.now(), actor=ACTOR, reason=None)
    return ids
