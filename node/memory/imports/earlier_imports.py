"""Recognises a memory that an earlier import stored under another source id, speaker or visibility.

All of these are part of a memory's identity. Without this step, marking a note as private would
store a private copy and leave the shared one, and an upgrade would store every file a second time.
Slides, pages and equal headings are numbered, so a memory also follows its text to another number.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

import msgspec

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.writing.drafts import Draft, check_all
from storage.content import FIELD_DIGEST, field_digest
from storage.model import AgentId, Visibility, compose
from storage.rows.memory import imported
from storage.rows.memory.imported import Imported, SourceKey


class Earlier(msgspec.Struct, frozen=True):
    """A validated draft, and the memory that it was imported as before."""

    draft: Draft
    memory: Imported
    hidden: Visibility | None = None  # what it must become before it gets the draft's text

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


def is_unchanged(draft: Draft, row: Imported | None) -> bool:
    """Whether the last import of a memory had the draft's text."""
    return row is not None and _text_of(row) == _digest(draft)


def _text_of(row: Imported) -> bytes | None:
    return row.source_digest[:FIELD_DIGEST] if row.source_digest else None


def _digest(draft: Draft) -> bytes:
    return field_digest(draft.content.encode(errors="replace").decode())


def to_rename(
    context: WriteContext,
    drafts: Sequence[Draft],
    rows: Mapping[int, Imported],
    hidden: Mapping[int, Visibility],
) -> dict[int, Earlier]:
    """By position, the memories that need their draft's identity, or a `hidden` visibility."""
    found = {}
    for at, row in rows.items():
        if at in hidden or (row.key, row.user_id) != (key_of(drafts[at]), drafts[at].user_id):
            checked, _, _, refused = check_all(context, [drafts[at]])
            if not refused:
                found[at] = Earlier(checked[0], row, hidden.get(at))
    return found


async def find_earlier(context: IndexContext, drafts: Sequence[Draft]) -> dict[int, Imported]:
    """By position, the memories that earlier imports made of the drafts that come from files."""
    drafts = await _with_ids_of_other_zones(context, drafts)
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

    found = {
        at: row
        for at, draft in enumerate(drafts)
        for row in rows_of(draft, [draft.source_id or ""])
        if (row.key, row.user_id) == (key_of(draft), draft.user_id)
    }
    taken = {row.id for row in found.values()}
    for at, draft in enumerate(drafts):
        free = [row for row in rows_of(draft, draft.previous_source_ids) if row.id not in taken]
        free = [row for row in free if _names_a_file(row) or _has_text_of(draft, row)]
        same_id = [row for row in rows_of(draft, [draft.source_id or ""]) if row.id not in taken]
        free += [row for row in same_id if _differs_in_visibility(row, draft)]
        if free and at not in found:
            found[at] = free[0]
            taken.add(free[0].id)
    _follow_texts(drafts, found)
    return found


async def _with_ids_of_other_zones(
    context: IndexContext, drafts: Sequence[Draft]
) -> Sequence[Draft]:
    """Add the source ids that earlier releases gave to times without a zone.

    A message has dozens, so they are added only if a file of its name still has such ids.
    """
    around_key = {
        at: (*draft.source_id.rpartition(local.key)[::2], local.earlier_keys)
        for at, draft in enumerate(drafts)
        if (local := draft.local_time) and local.key and draft.source_id
        if draft.previous_source_ids and local.key in draft.source_id
    }
    starts = {_normal(start) for start, _, _ in around_key.values() if "\0" not in start}
    if not starts or not (used := await context.db.read(imported.with_hex_keys, starts)):
        return drafts
    extended = [*drafts]
    for at, (start, end, keys) in around_key.items():
        if _normal(start) in used:
            ids = (*drafts[at].previous_source_ids, *(f"{start}{key}{end}" for key in keys))
            extended[at] = replace(drafts[at], previous_source_ids=ids)
    return extended


def _differs_in_visibility(row: Imported, draft: Draft) -> bool:
    """Whether a record of a file, with an id of its own, has only got another visibility."""
    if not draft.previous_source_ids or draft.exported is not None:
        return False
    return row.key == key_of(replace(draft, visibility=row.key.visibility))


def _names_a_file(row: Imported) -> bool:
    """Unlike an id from a column, such as `7`, which a row of any other table may have too."""
    return any(sign in (row.key.source_id or "")[1:] for sign in "#…")


def _has_text_of(draft: Draft, row: Imported) -> bool:
    """Whether a draft has the memory's imported text, perhaps with titles and further columns."""
    parts = draft.content.encode(errors="replace").decode().split("\n\n")
    texts = ("\n\n".join(parts[start:end]) for start in range(3) for end in (None, -1))
    return _text_of(row) in {*map(field_digest, texts)}


def _follow_texts(drafts: Sequence[Draft], found: dict[int, Imported]) -> None:
    """Exchange the memories of a file's changed drafts, so that each stays with its text."""
    files: dict[object, list[int]] = defaultdict(list)
    for at, draft in enumerate(drafts):
        row = found.get(at)
        is_owned = row is None or row.user_id == draft.user_id
        if (
            draft.previous_source_ids
            and draft.sequence
            and is_owned
            and not is_unchanged(draft, row)
        ):
            whose = (draft.agent_id, draft.project_id, draft.user_id, draft.who)
            files[*whose, draft.sequence].append(at)
    for changed in files.values():
        holders = {_text_of(found[at]): at for at in changed if at in found}
        for at in changed:
            if (other := holders.pop(_digest(drafts[at]), at)) != at:
                displaced = found.get(at)
                found[at] = found.pop(other)
                if displaced is not None:
                    found[other] = displaced
                    if holders.get(_text_of(displaced)) == at:
                        holders[_text_of(displaced)] = other
