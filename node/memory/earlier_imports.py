"""Recognises a memory that an earlier import stored under another source id, speaker or visibility.

All of these are part of a memory's identity. Without this step, marking a note as private would
store a private copy and leave the shared one, and an upgrade would store every file a second time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

import msgspec

from node.memory.context import MemoryContext
from node.memory.drafts import Draft, check_all
from storage.model import AgentId, compose
from storage.rows import imported
from storage.rows.imported import Imported, SourceKey


class Earlier(msgspec.Struct, frozen=True):
    """A validated draft, and the memory that it was imported as before."""

    draft: Draft
    memory: Imported

    @property
    def changes_user(self) -> bool:
        """Whether the memory is from a release that kept `user_id` as mere metadata."""
        return self.memory.user_id != self.draft.user_id

    def as_stored(self) -> Draft:
        """The draft under the memory's present identity, for a dry run."""
        fields = msgspec.structs.asdict(self.memory.key)
        return replace(self.draft, user_id=self.memory.user_id, **fields)


def key_of(draft: Draft) -> SourceKey:
    """The identity that a draft is stored under."""
    labels = (draft.source_id, draft.source_type, draft.who, draft.scope_label)
    source_id, source_type, who, scope = (_normal(label or "") or None for label in labels)
    return SourceKey(source_id, source_type, who, scope, draft.visibility)


def _normal(label: str) -> str:
    return compose(label).strip()


async def find_earlier(context: MemoryContext, drafts: Sequence[Draft]) -> dict[int, Earlier]:
    """By position, the drafts that are stored only under one of their `previous_source_ids`."""
    wanted: dict[AgentId, set[str]] = defaultdict(set)
    for draft in drafts:
        if draft.previous_source_ids and draft.source_id and draft.exported is None:
            ids = (draft.source_id, *draft.previous_source_ids)
            wanted[draft.agent_id].update(_normal(each) for each in ids if "\0" not in each)
    stored: dict[tuple[AgentId, str | None], list[Imported]] = defaultdict(list)
    for agent_id, source_ids in wanted.items():
        for row in await context.db.read(imported.by_source_ids, agent_id, source_ids):
            stored[agent_id, row.key.source_id].append(row)

    def rows_of(draft: Draft, source_ids: Sequence[str]) -> list[Imported]:
        return [
            row
            for source_id in source_ids
            for row in stored.get((draft.agent_id, _normal(source_id)), ())
            if row.project_id == draft.project_id
            and (
                row.user_id == draft.user_id
                or (row.user_id, row.named_user) == (None, draft.user_id)
            )
        ]

    current = {
        at: row.id
        for at, draft in enumerate(drafts)
        for row in rows_of(draft, [draft.source_id or ""])
        if (row.key, row.user_id) == (key_of(draft), draft.user_id)
    }
    taken, found = set(current.values()), dict[int, Earlier]()
    for at, draft in enumerate(drafts):
        free = [row for row in rows_of(draft, draft.previous_source_ids) if row.id not in taken]
        if free and at not in current:
            checked, _, _, refused = check_all(context, [draft])
            if not refused:
                found[at] = Earlier(checked[0], free[0])
                taken.add(free[0].id)
    return found
