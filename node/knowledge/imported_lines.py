"""Stores imported memories together with what their lines say of history, sources and hints.

A claim or a summary is stored only after its sources, and is never more visible than they are here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple
from uuid import UUID

from msgspec import structs

from node.knowledge.importing import find_memories, store_imported
from node.memory.context import WriteContext
from node.memory.forget import forget
from node.memory.imports.current_again import is_later, resume_copies, without_removed_successors
from node.memory.imports.exported_memory import ExportedMemory, find_copies
from node.memory.superseding import marks
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.memory.writing.writer import Outcome, RememberResult
from storage.errors import MnemeshError, Tombstoned, Unavailable
from storage.model import Memory, MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import related_rows
from storage.rows.knowledge.entity_links import SOURCE_ENDED
from storage.rows.knowledge.related import Hints, Link, Related
from storage.rows.knowledge.related_rows import Found, Owner
from storage.rows.memory import corrections, former_ids, history, memories
from storage.rows.memory.corrections import Mark

VERSIONED: Final = ("ontology", "consolidation")
"""The source types of claims and summaries."""
EDITABLE: Final = (
    "content",
    "type",
    "importance",
    "pinned",
    "visibility",
    "metadata",
    "expires_at",
)


class Attached(NamedTuple):
    """The `attached` of an imported draft."""

    related: Related
    hints: Sequence[str]


def attached(related: Related | None, hints: Sequence[str], *, scrub: bool) -> Attached | None:
    """What a line has besides its memory. With `scrub`, earlier texts and quotes are left out."""
    if related is not None and scrub:
        related = structs.replace(related, history=[], proposals=[], link_events=[])
    return Attached(related or Related(), hints) if related is not None or hints else None


def _owner(draft: Draft) -> Owner:
    return Owner(draft.agent_id, draft.project_id, draft.user_id)


def _sources(draft: Draft) -> set[UUID]:
    """The exported memories that a draft was derived from."""
    if not isinstance(draft.attached, Attached):
        return set()
    return {each.source_id for each in draft.attached.related.sources if each.place == "export"}


async def store_part(context: WriteContext, draft: Draft, continued_at: datetime | None) -> bool:
    """Store the rows of a draft that is no memory; returns whether any of them was new.

    Earlier events are left out unless their memory has the event at `continued_at`. It lacks that
    if the line had edits that the copy lacks.
    """
    assert draft.exported is not None
    assert isinstance(draft.attached, Attached)
    owner = _owner(draft)
    rows = draft.attached.related
    if continued_at is not None and rows.history:
        copy = ExportedMemory(rows.history[0].memory_id.bytes).copy_id(*owner)
        if not await context.db.read(related_rows.has_event, copy, continued_at):
            rows = structs.replace(rows, history=[])
    if any(link.archive_reason == SOURCE_ENDED for link in rows.links):
        links = await context.db.transact(_with_resumed_sources, owner, rows.links)
        rows = structs.replace(rows, links=links)
    stored = await store_imported(context, owner, rows, draft.exported, confined=draft.confined)
    return stored.has_new


async def _with_resumed_sources(tx: Tx, owner: Owner, links: Sequence[Link]) -> list[Link]:
    """The links, with those as active whose source was exported superseded and is current here."""
    ids = {x.memory_id for x in links if x.memory_id and x.archive_reason == SOURCE_ENDED}
    resumed = set()
    for name, copy in (await find_memories(tx, owner, ids)).items():
        if copy.superseded_by is None:
            events = await history.of_memory(tx, copy.id.bytes)
            if events and "superseded_by" in events[-1].metadata:
                resumed.add(name)
    return [
        structs.replace(link, archived_at=None, archived_by=None, archive_reason=None)
        if link.memory_id in resumed and link.archive_reason == SOURCE_ENDED
        else link
        for link in links
    ]


async def store_memories(context: WriteContext, drafts: Sequence[Draft]) -> list[Outcome]:
    """`remember_batch` for the drafts of an import."""
    outcomes: list[Outcome] = []
    for group in _independent(drafts):
        ready = await _below_sources(context, group)
        ready = await without_removed_successors(context, ready)
        resumed = await resume_copies(context, ready)
        await _end_replaced(context, ready)
        done = await remember_batch(context, [*ready.values()]) if ready else []
        found = dict(zip(ready, done, strict=True))
        stored = {at: (ready[at], x) for at, x in found.items() if isinstance(x, RememberResult)}
        await _link_copies(context, [*stored.values()])
        await _end_corrected(context, [(x, y.memory) for x, y in stored.values() if y.deduped])
        for at in resumed & stored.keys():
            result = stored[at][1]
            if result.memory.superseded_by is None:
                found[at] = structs.replace(result, merged=(*result.merged, "superseded_by"))
        found |= await _attach(context, stored)
        outcomes += [
            found.get(at) or Tombstoned("its source was deleted here, or was not imported")
            for at in range(len(group))
        ]
    return outcomes


def _independent(drafts: Sequence[Draft]) -> Iterator[list[Draft]]:
    """The drafts in their order, in groups that have no draft together with its source."""
    group: list[Draft] = []
    ids: set[MemoryId] = set()
    for draft in drafts:
        if any(source.bytes in ids for source in _sources(draft)):
            yield group
            group = []
            ids = set()
        group.append(draft)
        if draft.exported is not None:
            ids.add(draft.exported.id)
    yield group


async def _below_sources(context: WriteContext, drafts: Sequence[Draft]) -> dict[int, Draft]:
    """By position, the drafts whose sources are here; private if one of those is not global."""
    wanted: dict[Owner, set[UUID]] = defaultdict(set)
    for draft in drafts:
        if sources := _sources(draft):
            wanted[_owner(draft)] |= sources

    async def find(tx: Tx) -> dict[Owner, dict[UUID, Found]]:
        return {owner: await find_memories(tx, owner, ids) for owner, ids in wanted.items()}

    found = await context.db.transact(find) if wanted else {}
    ready = {}
    for at, draft in enumerate(drafts):
        here = [found[_owner(draft)].get(each) for each in _sources(draft)]
        if all(here):
            ready[at] = _below(draft, [*filter(None, here)])
    return ready


def _below(draft: Draft, sources: Sequence[Found]) -> Draft:
    """What has ended with a corrected source has that one's successor, and returns with it."""
    if draft.visibility is Visibility.GLOBAL and not all(each.is_global for each in sources):
        draft = replace(draft, visibility=Visibility.PRIVATE)
    successor = next((each.superseded_by for each in sources if each.superseded_by), None)
    if draft.exported and draft.exported.corrected_by and successor:
        return replace(draft, exported=structs.replace(draft.exported, corrected_by=successor))
    return draft


async def _end_corrected(context: WriteContext, stored: Sequence[tuple[Draft, Memory]]) -> None:
    """End the copies of memories that a colleague has corrected after an earlier export.

    A copy that has changed since, as it does when it returns, ends only if the correction is here.
    """
    known = [
        (draft, line, copy)
        for draft, copy in stored
        if (line := draft.exported) and line.corrected_by
        if copy.id != line.id and copy.superseded_by is None
    ]

    async def end(tx: Tx) -> None:
        await tombstones.lock_shared(tx)
        await context.derivations.lock_owners(tx, [copy.id for *_, copy in known])
        removed = await corrections.removed(
            tx, [x.corrected_by for _, x, _ in known if x.corrected_by]
        )
        for draft, line, copy in known:
            await context.node.scopes.epochs_for_write(tx, copy.agent_id, copy.project_id)
            rows = [x for x in await memories.lock_live(tx, [copy.id]) if x.superseded_by is None]
            if rows and copy.hlc == copy.first_hlc and line.corrected_by not in removed:
                mark = Mark(line.corrected_by, line.superseded_at)
                await marks.end(tx, context, rows, mark, draft.actor)
            if await former_ids.store(tx, {copy.id: line.ids_kept_by(copy)}):
                tx.changes.imported_corrections.append(copy)

    if known:
        await context.publisher.commit(end)


async def _end_replaced(context: WriteContext, drafts: Mapping[int, Draft]) -> None:
    """End the copies of claims and summaries that were replaced after an earlier export.

    Unlike other successors, theirs need not name them. A copy stays if its successor was removed
    here, or if that is stored and the copy has changed since, as it does when it is restored.
    It also stays if it has replaced that successor after the line was exported.
    """
    lines = {
        at: (line, _owner(draft))
        for at, draft in drafts.items()
        if (line := draft.exported) and line.superseded_by and draft.source_type in VERSIONED
    }
    successors = {
        at: (ExportedMemory(line.superseded_by, line.epochs), owner)
        for at, (line, owner) in lines.items()
        if line.superseded_by
    }

    async def end(tx: Tx) -> None:
        await tombstones.lock_shared(tx)
        copies = await find_copies(tx, context.node, lines)
        known = await find_copies(tx, context.node, successors)
        for at, (line, owner) in lines.items():
            copy = copies.get(at)
            if not isinstance(copy, Memory) or copy.superseded_by is not None:
                continue
            if at in known and not (isinstance(known[at], Memory) and copy.hlc == copy.first_hlc):
                continue
            successor = known.get(at)
            if (
                isinstance(successor, Memory)
                and successor.superseded_by == copy.id
                and not await is_later(tx, line, successor)
            ):
                continue
            await context.node.scopes.epochs_for_write(tx, owner.agent_id, owner.project_id)
            await context.derivations.lock(tx, owner.agent_id, owner.user_id)
            rows = [x for x in await memories.lock_live(tx, [copy.id]) if x.superseded_by is None]
            mark = Mark(line.successor_id(*owner), line.superseded_at)
            await marks.end(tx, context, rows, mark, drafts[at].actor)

    if lines:
        await context.publisher.commit(end)


async def _link_copies(
    context: WriteContext, stored: Sequence[tuple[Draft, RememberResult]]
) -> None:
    """Let rows that name an exported memory find what stands for it here."""
    stand_ins: dict[MemoryId, list[MemoryId]] = defaultdict(list)
    of_users: dict[MemoryId, MemoryId] = {}
    successors: list[MemoryId] = []
    for draft, result in stored:
        original, memory = draft.exported, result.memory
        if original is None:
            continue
        if not original.is_same(memory):
            stand_ins[memory.id].append(original.copy_id(*_owner(draft)))
            stand_ins[memory.id].append(original.line_id(draft.user_id))
        if original.superseded_by is not None and memory.superseded_by is not None:
            successors.append(memory.superseded_by)
        if memory.user_id is not None and memory.source_type == "turn" and context.graph_owners:
            of_users[original.id] = memory.id

    async def link(tx: Tx) -> None:
        await former_ids.store(tx, stand_ins)
        copies = [one for each in stand_ins.values() for one in each]
        await former_ids.follow_successors(tx, [*copies, *successors])

    if stand_ins or successors:
        await context.publisher.commit(link)
    if of_users:
        await context.db.transact(related_rows.follow_borrowed, of_users)


async def _attach(
    context: WriteContext, stored: dict[int, tuple[Draft, RememberResult]]
) -> dict[int, Outcome]:
    """Store the attached rows; returns the errors by position."""
    by_owner: dict[Owner, dict[int, Related]] = defaultdict(dict)
    for at, (draft, result) in stored.items():
        if isinstance(draft.attached, Attached):
            rows = draft.attached.related
            if result.deduped and _differs(result.memory, draft):
                rows = structs.replace(rows, history=[])  # it has edits that the copy lacks
            if draft.attached.hints and not result.deduped:
                hints = Hints(memory_id=UUID(bytes=result.memory.id), hints=[*draft.attached.hints])
                rows = structs.replace(rows, hints=[hints])
            by_owner[_owner(draft)][at] = rows
    errors: dict[int, Outcome] = {}
    for owner, of_owner in by_owner.items():
        rows = Related()
        for each in of_owner.values():
            rows.add(each)
        try:
            gone = await _store_attached(context, owner, rows, stored[min(of_owner)][0])
        except Unavailable:
            raise
        except MnemeshError as error:
            errors |= dict.fromkeys(of_owner, error)
        else:
            lost = [at for at in of_owner if stored[at][1].memory.id in gone]
            errors |= dict.fromkeys(lost, Tombstoned("its source was deleted"))
    return errors


def _differs(memory: Memory, draft: Draft) -> bool:
    return {*memory.tags} != {*draft.tags} or any(
        getattr(memory, name) != getattr(draft, name) for name in EDITABLE
    )


async def _store_attached(
    context: WriteContext, owner: Owner, rows: Related, draft: Draft
) -> Sequence[MemoryId]:
    """Returns the memories that it forgot, since their source went while they were stored.

    The history comes last and by itself: if a quota refuses it, claims still have their sources.
    """
    gone: Sequence[MemoryId] = ()
    of_graph = structs.replace(rows, history=[], readings=[])
    if of_graph.kinds():
        gone = (await store_imported(context, owner, of_graph, confined=draft.confined)).orphans
    if gone and (agent := context.agents.get(owner.agent_id)):
        await forget(context, agent.for_user(owner.user_id), gone, actor=draft.actor)
    if rows.history or rows.readings:
        await store_imported(context, owner, Related(history=rows.history, readings=rows.readings))
    return gone
