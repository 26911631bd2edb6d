"""The arguments and the result of `import_files`."""

from __future__ import annotations

import os
from typing import TypeAlias

import msgspec

Source: TypeAlias = str | os.PathLike[str]


class ImportedFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The counts of `import_files`, and what it has to report."""

    stored: int  # new memories
    updated: int  # memories whose text changed
    known: int  # memories that were stored already
    deleted: int  # with `sync`: memories whose file or section is gone
    earlier: int  # with `history`: wordings that were added to the past
    commits: int  # with `history`: new commit messages
    failed: int  # items that were not stored
    errors: list[str]  # of the first 20 of those
    notes: list[str]  # what was guessed or left out
    missing: list[str]  # empty files and folders whose memories were kept; see `delete_missing`


class FileImport(msgspec.Struct, frozen=True, kw_only=True):
    """The checked arguments of `import_files`."""

    sources: list[str]
    sync: bool
    history: bool
    delete_missing: bool
    type: str | None
    tags: tuple[str, ...]
    user_id: str | None
    general: bool
