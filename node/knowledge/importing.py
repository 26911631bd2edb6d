"""Stores the history and the graph rows of an export or a move, after their memories.

A row is left out if a memory that it comes from is not here, or if it was removed here since
the export. No stored row is changed.

An agent that moves keeps its ids. In an import, a row gets the id of a copy, as a memory does,
unless the graph has it already: under its own id, or as an entity, aspect or link of that name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple
from uuid import UUID

from msgspec import structs

from node.memory.context import WriteContext
from node.memory.imports.exported_memory import ExportedMemory, check_line
from node.memory.settings import Quotas
from node.memory.writing.drafts import pop_suppressed
from storage.content import normalize
from storage.errors import Tombstoned
from storage.model import AgentId, MemoryId, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, removal_marks, tombstones, user_scopes
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.deletion.removal_marks import OwnedId
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import graphs, related_rows
from storage.rows.knowledge.graphs import OpenGraphs
from storage.rows.knowledge.related import (
    ID,
    Claim,
    Event,
    Related,
    Row,
    Source,
    supported,
    without,
)
from storage.rows.knowledge.related_rows import Owner
from storage.rows.memory import corrections, memories

WITH_IDS: Final = ("entities", "aspects", "links", "aliases", "contradictions", "proposals")
"""The kinds of rows that have ids of their own."""
TEXTS_WITH_IDS: Final = frozenset({"archive_reason", "evidence", "payload", "result", "source_id"})


class Stored(NamedTuple):
    """What became of the rows."""

    has_new: bool
    orphans: Sequence[MemoryId] = ()
    """Imported memories whose source has gone meanwhile; the caller forgets them."""


@dataclass(slots=True)
class _Names:
    """The ids that the rows of a file have here."""

    owner: Owner
    keeps_ids: bool
    known: dict[UUID, UUID] = field(default_factory=dict)

    def copy(self, given: UUID) -> UUID:
        if self.keeps_ids:
            return given
        return UUID(bytes=ExportedMemory(given.bytes).copy_id(*self.owner))

    def of(self, given: UUID) -> UUID:
        return self.known.get(given) or self.copy(given)

    def renamed[R: Row](self, row: R) -> R:
        values = structs.asdict(row)
        return type(row)(**{name: self._value(name, value) for name, value in values.items()})

    def _value(self, name: str, value: Any) -> Any:
        if isinstance(value, UUID):
            return self.of(value)
        if name in ("memory_ids", "corrects"):
            return [*map(self.of, value)]
        if name == "metadata":  # of an event; it may name a successor on a later line
            return ID.sub(lambda found: str(self.of(UUID(found[0]))), value)
        if name in TEXTS_WITH_IDS and value is not None:
            return ID.sub(self._if_known, value)
        return value

    def _if_known(self, found: re.Match[str]) -> str:
        return str(self.known.get(UUID(found[0]), found[0]))


async def store_imported(
    context: WriteContext,
    owner: Owner,
    given: Related,
    line: ExportedMemory | None = None,
    *,
    confined: bool = False,
) -> Stored:
    """Store the rows of an export for an agent of this node. Idempotent.

    `line` is theirs if they come without a memory. Raises ScopeErased or Tombstoned if that was
    erased, and as any write does.
    """
    given = structs.replace(given, history=await _unsuppressed(context, given.history))

    async def work(tx: Tx) -> Stored:
        await tombstones.lock_shared(tx)  # blocks erasures until the commit
        epochs = await context.node.scopes.epochs_for_write(tx, owner.agent_id, owner.project_id)
        await user_scopes.check_writable(tx, *owner)
        if line is not None:
            await earlier_rows.check(tx, context.node.scopes.handle_key, line.origin(owner))
        opened = await _open_graphs(tx, context, owner, epochs, given, confined=confined)
        if line is not None and opened is not None:
            if await removal_marks.is_any_purged(tx, context.node.mark_keys, _agents(line)):
                raise Tombstoned("its agent was purged")
            is_new = await graphs.add_line(tx, opened.current, line.line_id(owner.user_id))
            if is_new:  # else it may have been restored on purpose
                await check_line(tx, context.node, line, owner)
        names = _Names(owner, keeps_ids=False)
        rows = without(given, await _removed(tx, context, names, given, line))
        return await _store(tx, context, names, opened, rows)

    context.db.check_space()
    return await context.publisher.commit(work)


async def store_moved(
    tx: Tx, context: WriteContext, owner: Owner, epochs: Epochs, given: Related, origin: EarlierRow
) -> None:
    """Store rows of an agent that moves here, unless their `origin` was erased. Idempotent."""
    await tombstones.lock_shared(tx)
    if not await earlier_rows.refusals(tx, context.node.scopes.handle_key, [origin]):
        opened = await _open_graphs(tx, context, owner, epochs, given, confined=False)
        await _store(tx, context, _Names(owner, keeps_ids=True), opened, given)


async def _removed(
    tx: Tx, context: WriteContext, names: _Names, given: Related, line: ExportedMemory | None
) -> set[UUID]:
    """The rows that were deleted or archived here, as originals or as the agent's copies.

    A stored row counts more than a mark of its id, since it may be active again.
    """
    if not given.changes_graph:
        return set()
    owner = names.owner
    parents = [*given.entities, *given.aspects, *given.links]
    ids = {row.id for kind in WITH_IDS for row in getattr(given, kind)}
    copiers = [
        names,
        *(_Names(x, keeps_ids=False) for x in await _former_owners(tx, context, owner)),
    ]
    owned = {OwnedId(owner.agent_id, x.copy(each).bytes): each for x in copiers for each in ids}
    owned |= {
        OwnedId(x, each.bytes): each for x in (owner.agent_id, *_agents(line)) for each in ids
    }
    here = await related_rows.are_archived(tx, {each.memory_id for each in owned})
    absent = [each for each in owned if each.memory_id not in here]
    removed = {
        owned[x] for x in await removal_marks.removed_ids(tx, context.node.mark_keys, absent)
    }
    active = {row.id for row in parents if row.archived_at is None}
    removed |= active & {each for one, each in owned.items() if here.get(one.memory_id)}
    return {each for each in removed if names.copy(each).bytes not in here}


async def _former_owners(tx: Tx, context: WriteContext, owner: Owner) -> list[Owner]:
    """The owners of the user's imported graphs among the removed agents of the same name."""
    left = await related_rows.removed_importers(tx, owner.user_id)
    by_id = [(OwnedId(owner.agent_id, each.agent_id), each) for each in left]
    if not by_id:
        return []
    same = await removal_marks.removed_ids(tx, context.node.mark_keys, [x for x, _ in by_id])
    return [each for one, each in by_id if one in same]


def _agents(line: ExportedMemory | None) -> list[AgentId]:
    return [x.id for x, _ in line.epochs if x.kind is ScopeKind.AGENT] if line else []


async def _unsuppressed(context: WriteContext, events: list[Event]) -> list[Event]:
    """The events without those that have a text which an erasure keeps out."""
    if not context.settings.suppresses:
        return events
    texts = [
        *{x for each in events for x in (each.old_content, each.new_content) if x and x.split()}
    ]
    contents = {at: normalize(text, max_bytes=4 * len(text)) for at, text in enumerate(texts)}
    erased = {texts[at] for at in await pop_suppressed(context, contents)}
    return [each for each in events if erased.isdisjoint((each.old_content, each.new_content))]


async def _open_graphs(
    tx: Tx, context: WriteContext, owner: Owner, epochs: Epochs, given: Related, *, confined: bool
) -> OpenGraphs | None:
    """Lock the owner's graphs. History needs none, and writes are faster for an agent without."""
    if not (given.changes_graph or given.sources or given.hints):
        return None
    context.graph_owners.add(owner.agent_id)
    projects = [*context.access.current.projects]
    return await graphs.lock_for_import(tx, *owner, epochs, projects, confined=confined)


async def _store(
    tx: Tx, context: WriteContext, names: _Names, opened: OpenGraphs | None, given: Related
) -> Stored:
    ids = given.ids()
    found = await find_memories(tx, names.owner, ids, is_move=names.keeps_ids)
    names.known = {name: each.id for name, each in found.items()}
    stored: set[UUID] = set()
    if opened is not None and given.changes_graph:
        stored = await _match_rows(tx, names, opened.readable.ids, given, ids - found.keys())
    rows = _new_rows(supported(given, found.keys(), stored), names, stored)
    lost = [x for x in rows.sources if x.place == "export" and x.source_id not in found]
    rows.sources = await _with_borrowed(tx, names, rows.sources)
    for kind in WITH_IDS:
        names.known |= {row.id: names.copy(row.id) for row in getattr(rows, kind)}
    rows = Related(**{kind: [*map(names.renamed, each)] for kind, each in rows.kinds().items()})
    sizes = await related_rows.put_history(tx, rows)
    if sizes and not names.keeps_ids and context.settings.quotas != Quotas():
        for memory in await memories.by_ids(tx, [*sizes]):
            await context.usages.add(tx, context.settings.quotas, memory, 0, sizes[memory.id])
    await _name_replaced(tx, rows.claims)
    graph = None if opened is None else opened.current
    count = await related_rows.put(tx, graph, rows, context.now())
    return Stored(bool(count or sizes), [*{names.of(each.memory_id).bytes for each in lost}])


async def _name_replaced(tx: Tx, claims: Sequence[Claim]) -> None:
    """Let claims that get their date in this transaction name what they replace from then on."""
    names = {x.id.bytes: tuple(one.bytes for one in x.corrects) for x in claims if x.corrects}
    if not names:
        return
    new = names.keys() - await related_rows.dated_claims(tx, [*names])
    rows = await memories.by_ids(tx, [*new], lock=True)
    rows = [replace(row, corrects=names[row.id]) for row in rows]
    for row in rows:
        await corrections.set_names(tx, row.id, row.corrects)
    await corrections.confirm_arrived(tx, rows)
    tx.changes.imported_corrections += rows


async def find_memories(
    tx: Tx, owner: Owner, ids: Iterable[UUID], *, is_move: bool = False
) -> dict[UUID, related_rows.Found]:
    """For ids in a file, the owner's memories that are these or stand for them."""
    names = _Names(owner, keeps_ids=is_move)
    copies = {each: names.copy(each) for each in ids}
    wanted = {*copies, *copies.values()}
    rows = await related_rows.find_memories(tx, owner, wanted, in_any_state=is_move)
    return {name: row for name, copy in copies.items() if (row := rows.get(copy) or rows.get(name))}


async def _match_rows(
    tx: Tx, names: _Names, own: Sequence[int], given: Related, ids: Iterable[UUID]
) -> set[UUID]:
    """Note which rows the graphs have already; returns their ids in the file."""
    copies = {each: names.copy(each) for each in ids}
    here = await related_rows.find_rows(tx, own, {*copies, *copies.values()})
    stored = {name: one for name, copy in copies.items() for one in (name, copy) if one in here}
    names.known |= stored
    for kind in ("entities", "aspects", "links"):  # each is identified by those before it
        others = [row for row in getattr(given, kind) if row.id not in stored]
        equal = await related_rows.find_equal(tx, own, kind, [*map(names.renamed, others)])
        stored |= {others[at].id: one for at, one in equal.items()}
        names.known |= stored
    return {*stored}


def _new_rows(rows: Related, names: _Names, stored: set[UUID]) -> Related:
    """Leave out what is stored, and the past of a memory for which an equal one stands."""
    for kind in WITH_IDS:
        setattr(
            rows, kind, [*{x.id: x for x in getattr(rows, kind) if x.id not in stored}.values()]
        )
    for kind in ("history", "sources", "readings"):
        own = [x for x in getattr(rows, kind) if names.of(x.memory_id) == names.copy(x.memory_id)]
        setattr(rows, kind, own)
    rows.link_events = [each for each in rows.link_events if each.dependency_id not in stored]
    # An alias whose operation is here was imported before, and has been removed since.
    rows.aliases = [each for each in rows.aliases if each.proposal_id not in stored]
    return rows


async def _with_borrowed(tx: Tx, names: _Names, sources: list[Source]) -> list[Source]:
    """Name a colleague's turn by its id here, or by its own until it arrives.

    A source that is another user's memory here is left out.
    """
    borrowed = {each.source_id for each in sources if each.place == "colleague"}
    if names.keeps_ids or not borrowed:
        return sources
    found = await related_rows.find_borrowed(tx, names.owner, borrowed)
    here = {each: found.get(each, each) for each in borrowed}
    names.known |= {name: one for name, one in here.items() if one is not None}
    return [each for each in sources if here.get(each.source_id, each.source_id) is not None]
