"""Keeps an import from undoing what a person decided about a memory.

The text of a hidden memory gets a new source id when its file is edited, moved or renamed. So each
new or changed text from a file is compared with the owner's hidden memories. It inherits `private`
or `archived`, and is withheld if it was restricted, forgotten or erased. A wrong match hides too
much, which the import reports; a missed one would share a secret.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

import trio
from msgspec import structs

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.imports.earlier_imports import Earlier, find_earlier, is_unchanged, to_rename
from node.memory.imports.reworded import kept_visibility, to_set_aside, with_date
from node.memory.writing import late_writes
from node.memory.writing.drafts import Draft, digest_parts
from node.memory.writing.writer import Outcome, RememberResult
from storage.errors import Tombstoned, Withheld
from storage.model import AgentId, Memory, MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.rows.deletion import erased_imports
from storage.rows.deletion.erased_imports import MarkedText
from storage.rows.memory import imported, memories, new_memories
from storage.rows.memory.imported import Hidden, Imported
from storage.text.resemblance import Batch, Marks, Passage, marks_of

_STRICTNESS: Final = (Visibility.GLOBAL, Visibility.PRIVATE, Visibility.ARCHIVED, None)
"""None stands for a text that is not stored at all."""


@dataclass(frozen=True, slots=True)
class ImportPlan:
    """What to do with a batch; all keys are positions in it."""

    drafts: dict[int, Draft]  # to store
    earlier: Mapping[int, Earlier]  # to rename or hide before that
    withheld: frozenset[int]  # not to store, since their memories were removed or are restricted
    inherited: Mapping[int, Visibility]  # to store as private or archived
    erased: frozenset[int]  # lines of an export, whose memories were erased
    set_aside: Mapping[int, Imported]  # not to overwrite, so they must give up their source ids
    in_place: Mapping[int, Imported]  # the memories that have their drafts' identities already

    async def outcomes(
        self, store: Callable[[list[Draft]], Awaitable[list[Outcome]]], known: Mapping[int, Outcome]
    ) -> list[Outcome]:
        """The outcome of each draft; `store` gives those that are not `known`.

        `merged` names `visibility` if that was inherited.
        """
        others = {at: draft for at, draft in self.drafts.items() if at not in known}
        stored = await store([*others.values()]) if others else []
        found = {**known, **dict(zip(others, stored, strict=True))}
        for at in self.withheld:
            found[at] = Withheld("its memory was forgotten, erased or restricted")
        for at in self.erased:
            found[at] = Tombstoned("the memory was erased")
        for at in self.inherited:
            if isinstance(done := found[at], RememberResult):
                found[at] = structs.replace(done, merged=(*done.merged, "visibility"))
        return [found[at] for at in range(len(found))]


async def plan_import(
    context: WriteContext, drafts: Sequence[Draft], *, may_move: bool
) -> ImportPlan:
    """Match drafts with earlier imports. `may_move`: general memories may be given to a user."""
    found = await find_earlier(context, drafts)
    rows = {at: row for at, row in found.items() if may_move or row.user_id == drafts[at].user_id}
    owners: dict[tuple[AgentId, str | None], dict[int, Draft]] = defaultdict(dict)
    for at, draft in enumerate(drafts):
        if draft.previous_source_ids and draft.source_id and draft.exported is None:
            owners[draft.agent_id, draft.user_id][at] = draft
    decided: dict[int, Visibility | None] = {}
    for owner, own in owners.items():
        if changed := [at for at in own if not is_unchanged(own[at], rows.get(at))]:
            decided |= await _Comparison(context, owner, own, rows, changed).decisions()
    for at, decision in (await _of_successors(context, drafts)).items():
        decided[at] = max(decision, decided.get(at, decision), key=_STRICTNESS.index)
    withheld = frozenset(at for at, visibility in decided.items() if visibility is None)
    inherited = {at: visibility for at, visibility in decided.items() if visibility is not None}
    erased = await _erased_lines(context, drafts)
    left_out = withheld | erased
    planned = {at: draft for at, draft in enumerate(drafts) if at not in left_out}
    planned = {at: with_date(draft, rows.get(at)) for at, draft in planned.items()}
    set_aside = to_set_aside(planned, rows)
    rows = {at: row for at, row in rows.items() if at not in set_aside}
    kept = {at: x for at, row in set_aside.items() if (x := kept_visibility(drafts[at], row))}
    for at, visibility in (kept | inherited).items():
        if at not in rows:
            given = planned[at]
            planned[at] = replace(given, visibility=visibility, source_visibility=given.visibility)
    renamed = to_rename(context, drafts, rows, inherited)
    in_place = {at: row for at, row in rows.items() if at not in renamed}
    return ImportPlan(planned, renamed, withheld, inherited, erased, set_aside, in_place)


async def _of_successors(
    context: WriteContext, drafts: Sequence[Draft]
) -> dict[int, Visibility | None]:
    """An earlier wording is at least as hidden as the next one, and stays out without it."""
    ids = {at: draft.superseded_by for at, draft in enumerate(drafts) if draft.superseded_by}
    if not ids:
        return {}
    rows = await context.db.read(memories.by_ids, [*{*ids.values()}])
    live = {row.id: row for row in rows if row.deleted_at is None}
    found: dict[int, Visibility | None] = {}
    for at, successor_id in ids.items():
        row = live.get(successor_id)
        if row is None or (row.agent_id, row.project_id, row.user_id) != drafts[at].owner:
            found[at] = None
        elif _STRICTNESS.index(row.visibility) > _STRICTNESS.index(drafts[at].visibility):
            found[at] = row.visibility
    return found


async def _erased_lines(context: WriteContext, drafts: Sequence[Draft]) -> frozenset[int]:
    """The lines of an export whose memory was erased here, or the copy that they would make."""
    ids = {
        at: {line.id, line.copy_id(draft.agent_id, draft.project_id, draft.user_id)}
        for at, draft in enumerate(drafts)
        if (line := draft.exported) is not None
    }
    if not ids:
        return frozenset()
    every = set().union(*ids.values())
    erased = await context.db.read(erased_imports.among, context.node.mark_keys, every)
    return frozenset(at for at, own in ids.items() if own & erased)


@dataclass(frozen=True, slots=True)
class _Comparison:
    """Compares an owner's drafts with its hidden, forgotten and erased memories."""

    context: WriteContext
    owner: tuple[AgentId, str | None]
    drafts: Mapping[int, Draft]
    rows: Mapping[int, Imported]
    changed: Sequence[int]

    async def decisions(self) -> dict[int, Visibility | None]:
        """The decisions that are stricter than what a draft would otherwise get."""
        found: dict[int, Visibility | None] = {}
        removed = await self._forgotten() | await self._erased()
        left_out = [(at, None) for at in removed if not self.drafts[at].restores]
        for at, decision in (*await self._hidden(), *left_out):
            draft = self.drafts[at]
            row = self.rows.get(at)
            is_kept = row is not None and row.key.visibility is draft.visibility
            otherwise = found.get(at, row.visibility if row and is_kept else draft.visibility)
            if _STRICTNESS.index(decision) > _STRICTNESS.index(otherwise):
                found[at] = decision
        return found

    async def _hidden(self) -> list[tuple[int, Visibility | None]]:
        found: list[tuple[int, Visibility | None]] = []
        batch: Batch | None = None
        after = b""
        while page := await self.context.db.read(imported.hidden, *self.owner, after):
            if batch is None:
                batch = await trio.to_thread.run_sync(lambda: Batch(*self._passages()))
            found += await trio.to_thread.run_sync(list, self._matches(batch, page))
            after = page[-1].id
        return found

    def _matches(
        self, batch: Batch, page: Sequence[Hidden]
    ) -> Iterator[tuple[int, Visibility | None]]:
        for row in page:
            for text in row.texts:
                for at in batch.like(_passage(text, row, row.said_at, [row.source_id])):
                    if at not in self.rows or self.rows[at].id != row.id:
                        yield at, row.visibility

    async def _forgotten(self) -> set[int]:
        found = set[int]()
        key = _key(self.context, self.owner[0])
        marks: Marks | None = None
        after = 0
        while page := await self.context.db.read(imported.marks, *self.owner, after):
            if marks is None:
                marks = await trio.to_thread.run_sync(self._marks, key)
            found.update(*await trio.to_thread.run_sync(list, map(marks.like, page.values())))
            after = max(page)
        return found

    async def _erased(self) -> set[int]:
        found = set[int]()
        owner = late_writes.marks_of(self.context, *self.owner)
        for key in await self.context.db.read(erased_imports.keys_of, owner):
            marks = await trio.to_thread.run_sync(self._marks, key)
            texts = await self.context.db.read(erased_imports.texts, owner, marks.wanted)
            found.update(*await trio.to_thread.run_sync(list, map(marks.like, texts)))
        return found

    def _marks(self, key: bytes) -> Marks:
        return Marks(key, *self._passages())

    def _passages(self) -> tuple[dict[int, Passage], dict[int, Passage | None]]:
        """The texts of the drafts, and those that the memories of the changed ones have now."""

        def passage(text: str, draft: Draft) -> Passage:
            ids = {draft.source_id or "", *draft.previous_source_ids}
            found = _passage(text, draft, draft.created_at, ids)
            return found.in_any_zone(draft.local_time.moments()) if draft.local_time else found

        drafts = self.drafts
        rows = self.rows
        return {at: passage(draft.content, draft) for at, draft in drafts.items()}, {
            at: passage(rows[at].content, drafts[at]) if at in rows else None for at in self.changed
        }


def _passage(
    text: str, of: Draft | Memory | Hidden, said_at: datetime | None, source_ids: Collection[str]
) -> Passage:
    speech = (of.who, said_at) if of.type == "turn" else None
    return Passage.of(text, of.metadata, of.sequence, source_ids, speech)


async def marks_to_keep(
    tx: Tx, context: WriteContext, rows: Sequence[Memory]
) -> dict[MemoryId, Sequence[bytes]]:
    """The marks of those memories that came from files, before they are forgotten. Logs them."""
    ids = [row.id for row in rows if row.source_id is not None]
    if not ids:
        return {}
    digests = await new_memories.source_digests(tx, ids)

    def marks(row: Memory) -> MarkedText:
        said_at = row.created_at if row.dated else None
        text = _passage(row.content, row, said_at, [row.source_id or ""])
        before = (_passage(each, row, said_at, []) for each in earlier[row.id])
        key = _key(context, row.agent_id)
        owner = late_writes.marks_of(context, row.agent_id, row.user_id)
        made = marks_of(key, [text, *before])
        return MarkedText.of(context.node.mark_keys, owner, row.id, key, made)

    from_files = [
        row
        for row in rows
        if row.source_type == "file" or "file_tags" in digest_parts(digests.get(row.id))
    ]
    if not from_files:
        return {}
    earlier = await imported.earlier_texts(tx, [row.id for row in from_files])
    # A transaction runs in the asyncio thread of the database.
    marked = await asyncio.to_thread(lambda: {row.id: marks(row) for row in from_files})
    erased_imports.log_texts(tx, "", [*marked.values()])
    return {memory_id: each.marks for memory_id, each in marked.items()}


def _key(context: IndexContext, agent_id: AgentId) -> bytes:
    agent = context.agents.get(agent_id)
    return context.node.mark_keys.of_agent(agent.name if agent else "", agent_id).of_imports
