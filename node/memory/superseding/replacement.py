"""What a successor names as replaced, and the role that it takes over.

It also names the predecessors of those memories, so that deleting the middle of a chain brings
nothing back. `marks.py` derives from these names which memories are current.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Final

from node.index.context import IndexContext
from node.index.correction_index import Predecessor
from node.memory.context import WriteContext
from node.memory.superseding.marks import apply, store_version
from node.memory.writing.drafts import DEFAULT_IMPORTANCE, DEFAULT_TYPE, Draft
from storage.errors import InvalidInput, MnemeshError, NotFound, StateConflict
from storage.filters import readable_agents, visible
from storage.identity.records import MAX_CORRECTED
from storage.items.values import ITEM
from storage.model import (
    Memory,
    MemoryId,
    MemoryKind,
    Resident,
    Visibility,
    id_text,
    may_own,
    to_ms,
)
from storage.postgres.pool import Tx
from storage.rows.memory import corrections, duplicates, former_ids, memories
from storage.rows.memory.corrections import Mark

MAX_INHERITED: Final = 64
"""How far back a successor names the earlier memories of its own agent."""
NO_ROLES: Final = frozenset({DEFAULT_TYPE, "turn", "summary"})
"""Types that say where a text is from, not what it is for."""
STATED: Final = "ontology"
"""The source type of claims and assertions."""


async def lock_replaced(
    tx: Tx, context: IndexContext, new: Memory, draft: Draft, taken: Collection[MemoryId]
) -> list[Predecessor] | MnemeshError:
    """Lock and return the memories that `new` is to replace, or return why it cannot.

    Those that an equal memory replaced already are left out, so a request can be repeated.
    `taken` are the memories that earlier drafts of the same batch replace.
    """
    ids = draft.replaces
    if new.user_id is not None:
        ids = tuple(await former_ids.present_ids(tx, ids, new.user_id))
    rows = {row.id: row for row in await memories.lock_live(tx, ids)}
    equal = await duplicates.find_duplicate(tx, new, mergeable=True)
    # Nobody can mend a note from a queue, so it replaces what it still can.
    has_waited = draft.captured_at is not None and not draft.abandons
    found: list[Predecessor] = []
    for memory_id in dict.fromkeys(ids):
        row = rows.get(memory_id)
        if equal is not None and memory_id in equal.corrects:
            continue
        if row is None and (earlier := _found_remotely(context, new, memory_id)) is not None:
            found.append(earlier)
            continue
        if row is None or not _may_replace(context, new, row, confined=draft.confined):
            if has_waited:
                continue
            name = id_text(memory_id)
            return NotFound(f"replaces: the agent has no memory {name} in its project")
        if equal is not None and row.superseded_by == equal.id:
            continue
        if (obstacle := _obstacle(row, equal, taken)) is None:
            found.append(Predecessor.of(row, new.agent_id))
        elif not has_waited:
            return obstacle
    named = [each for each in found if not each.is_own]
    is_ended = equal is not None and (equal.superseded_by is not None or equal.id in taken)
    if equal is not None and is_ended and found:
        if has_waited:
            return []
        message = "replaces: an identical memory is already stored and was itself replaced"
        return StateConflict("superseded", message, equal.id)
    is_readable = new.project_id is None and new.visibility is Visibility.GLOBAL
    if named and new.announced_at is None and not is_readable:
        return InvalidInput(
            "replaces: only a shared memory can correct a colleague's; set visibility to global"
        )
    kept = () if equal is None else [x for x in equal.corrects if not may_own(new.agent_id, x)]
    if len(named) + len(kept) > MAX_CORRECTED:
        return InvalidInput(f"replaces: a memory can correct at most {MAX_CORRECTED} of colleagues")
    return found


def _obstacle(
    old: Memory, equal: Memory | None, taken: Collection[MemoryId]
) -> MnemeshError | None:
    """Why a memory that the agent may replace cannot be replaced now."""
    name = id_text(old.id)
    if old.source_type == ITEM:
        return StateConflict("item", f"replaces: {name} is an item; put its key again instead")
    if equal is not None and equal.id == old.id:
        return InvalidInput(f"replaces: {name} is the same memory; use modify to change it")
    if old.superseded_by is not None or old.id in taken:
        message = f"replaces: {name} was already replaced by another memory"
        return StateConflict("superseded", message, old.superseded_by)
    return None


def _may_replace(context: IndexContext, new: Memory, old: Memory, *, confined: bool) -> bool:
    """Whether it is of the same user, and the agent's own or a colleague's that it can read."""
    if old.kind is not MemoryKind.CELL or old.user_id != new.user_id:
        return False
    if old.agent_id == new.agent_id:  # also one from before the agent joined its project
        return old.project_id == new.project_id or (old.project_id is None and not confined)
    agent = context.agents.get(new.agent_id)
    if agent is None or old.project_id != new.project_id:
        return False
    viewer = context.agents.viewer(agent.for_user(new.user_id))
    resident = Resident.of(old, context.node.node_id)
    return visible(resident, viewer, to_ms(context.now()), superseded=True)


def _found_remotely(context: IndexContext, new: Memory, memory_id: MemoryId) -> Predecessor | None:
    """A colleague's memory that a recall found on another node; None if none did."""
    agent = context.agents.get(new.agent_id)
    if agent is None or new.project_id is None or new.user_id is not None:
        return None
    authors = readable_agents(context.agents.viewer(agent), frozenset())
    return context.residency.corrections.remote(memory_id, new.project_id, authors)


async def as_successor(tx: Tx, new: Memory, earlier: Sequence[Predecessor]) -> Memory:
    """The memory with the names and the pin of its predecessors.

    It also takes their type and importance where it has the default ones.
    """
    roles = [each.role for each in earlier]
    roles.sort(key=lambda each: (not each.pinned, each.type != "constraint"))
    kind = next((each.type for each in roles if each.type not in NO_ROLES), new.type)
    importance = max(each.importance for each in roles)
    return replace(
        new,
        corrects=await _names(tx, new, earlier),
        pinned=new.pinned or roles[0].pinned,
        type=kind if new.type == DEFAULT_TYPE else new.type,
        importance=importance if new.importance == DEFAULT_IMPORTANCE else new.importance,
    )


async def take_over(
    tx: Tx,
    context: WriteContext,
    memory_id: MemoryId,
    earlier: Sequence[Predecessor],
) -> Memory:
    """`as_successor` for a stored memory, which gets a new version."""
    (old,) = await memories.by_ids(tx, [memory_id], lock=True)
    return await store_version(tx, context, old, await as_successor(tx, old, earlier))


async def replace_claims(
    tx: Tx, context: WriteContext, ids: Sequence[MemoryId], successor: MemoryId, actor: str
) -> None:
    """Let a stored claim name those that it replaces, and supersede them if it holds already.

    It gets no new version, since peers are sent the mark of each claim that ends.
    """
    await _name_claims(tx, {successor: ids})
    await apply(tx, context, ids, actor)


async def make_reversible(tx: Tx, successors: Mapping[MemoryId, MemoryId]) -> None:
    """Let claims and assertions that others have just superseded return when those are removed.

    One that has ended with its source text, and so has a text as its successor, follows its source.
    """
    rows = {
        row.id: row for row in await memories.by_ids(tx, [*{*successors, *successors.values()}])
    }
    ended: dict[MemoryId, list[MemoryId]] = {}
    marks = {}
    for old, new in successors.items():
        if rows[old].source_type == STATED and new in rows and rows[new].source_type == STATED:
            ended.setdefault(new, []).append(old)
            marks[old] = Mark(new, rows[old].superseded_at, is_own=True)
    if ended:
        await _name_claims(tx, ended)
        await corrections.mark(tx, marks)


async def _name_claims(tx: Tx, ended: Mapping[MemoryId, Sequence[MemoryId]]) -> None:
    """Let each successor name these claims and what they have replaced; the oldest comes first."""
    involved = {*ended, *(one for ids in ended.values() for one in ids)}
    rows = {row.id: row for row in await memories.by_ids(tx, [*involved], lock=True)}
    named = {name for row in rows.values() for name in row.corrects} - involved
    rows |= {row.id: row for row in await memories.by_ids(tx, [*named])}
    names: dict[MemoryId, tuple[MemoryId, ...]] = {}
    for successor, ids in ended.items():
        new = rows[successor]
        inherited: set[MemoryId] = set()
        for old in (rows[each] for each in ids):
            until = old.superseded_at or new.created_at
            earlier = (rows[x] for x in names.get(old.id, old.corrects) if x in rows)
            # A plan that is called off before its date has replaced nothing.
            inherited |= {x.id for x in earlier if x.superseded_at and x.superseded_at <= until}
        inherited.discard(successor)
        latest = sorted(inherited, key=lambda each: rows[each].first_hlc, reverse=True)
        names[successor] = tuple(dict.fromkeys((*new.corrects, *ids, *latest[:MAX_INHERITED])))
    await corrections.set_all_names(tx, names)


async def release(tx: Tx, context: WriteContext, old: Memory) -> None:
    """Remove `old` from the `corrects` lists of its agent's successors."""
    ids = await corrections.own_successors(tx, old)
    shared = {row.id for row in await memories.lock_live(tx, ids) if row.is_shared}
    for row in await memories.by_ids(tx, ids, lock=True):
        names = tuple(each for each in row.corrects if each != old.id)
        if row.id in shared:
            await store_version(tx, context, row, replace(row, corrects=names))
        else:
            await corrections.set_names(tx, row.id, names)


async def adopt(context: WriteContext) -> None:
    """Name the memories that came here superseded: by an import, a move or an earlier release."""
    found = await context.db.read(corrections.unnamed, context.now())
    for successor, ids in found.items():
        await context.publisher.commit(_adopt, successor, ids)


async def _adopt(tx: Tx, successor: MemoryId, ids: Sequence[MemoryId]) -> None:
    rows = await memories.by_ids(tx, [successor, *ids], lock=True)
    rows = [row for row in rows if row.superseded_by == successor]
    for new in await memories.lock_live(tx, [successor]):
        if all(row.source_type == STATED for row in [new, *rows]):
            await make_reversible(tx, {row.id: successor for row in rows})
            continue
        names = await _names(tx, new, [Predecessor.of(row, new.agent_id) for row in rows])
        await corrections.set_names(tx, successor, names)
        marks = {row.id: Mark(successor, row.superseded_at, is_own=True) for row in rows}
        await corrections.mark(tx, marks)
        tx.changes.revise(replace(new, corrects=names), None)  # the index reads it from the rows


async def _names(tx: Tx, new: Memory, earlier: Sequence[Predecessor]) -> tuple[MemoryId, ...]:
    """What a successor names. Colleagues' memories come first, since a diff has room for 64."""
    direct = dict.fromkeys((*(each.id for each in earlier), *new.corrects))
    names = direct | dict.fromkeys(one for each in earlier for one in each.corrects)
    names.pop(new.id, None)
    rows = {row.id: row for row in await memories.by_ids(tx, [*names])}
    replaced = {each.id for each in earlier}
    others = []
    near = []
    far = []
    for name in names:
        row = rows.get(name)
        if not (may_own(new.agent_id, name) if row is None else row.agent_id == new.agent_id):
            others.append(name)
        elif name in direct or (row is not None and row.superseded_by in replaced):
            near.append(name)
        else:
            far.append(name)
    return *others[:MAX_CORRECTED], *near, *far[:MAX_INHERITED]
