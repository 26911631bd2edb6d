"""Decides what the new wording of a section does to its memory.

Usually it overwrites the text. But with history, the memory must stay as it is, and so must one
that a colleague has corrected: that correction would hide the new wording too. Such a memory is set
aside, which frees its source id for a new one.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from node.memory.imports.earlier_imports import is_unchanged
from node.memory.writing.drafts import Draft
from storage.model import Visibility
from storage.rows.memory.imported import Imported
from storage.sections import text_of


def is_reworded(draft: Draft, row: Imported) -> bool:
    """Whether its file has changed the text of a memory, and not only its headings."""
    if is_unchanged(draft, row) or draft.superseded_at is not None:
        return False
    return text_of(draft.content, draft.metadata) != text_of(row.content, draft.metadata)


def to_set_aside(drafts: Mapping[int, Draft], rows: Mapping[int, Imported]) -> dict[int, Imported]:
    """By position, the memories that their drafts must not overwrite."""
    return {
        at: row
        for at, row in rows.items()
        if (draft := drafts.get(at)) and draft.user_id == row.user_id
        if (draft.keeps_past or row.is_corrected) and is_reworded(draft, row)
    }


def with_date(draft: Draft, row: Imported | None) -> Draft:
    """The draft, dated by `worded_at` unless its memory has this wording already."""
    if draft.created_at is not None or (row is not None and not is_reworded(draft, row)):
        return draft
    return draft if draft.worded_at is None else replace(draft, created_at=draft.worded_at)


def kept_visibility(draft: Draft, row: Imported) -> Visibility | None:
    """What a person has made of a memory that is set aside, if that is not what its file gives."""
    is_decided = (
        row.visibility is not row.key.visibility and row.visibility is not Visibility.GLOBAL
    )
    return row.visibility if is_decided and row.visibility is not draft.visibility else None
