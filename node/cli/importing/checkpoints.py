"""Checkpoint files, from which an interrupted import resumes.

A file holds the number of items (memories to import) that the node has confirmed and a digest over
them. It is ignored if the sources no longer start with these items. Items have idempotency keys at
the node, so sending one again never stores it twice.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Final

from node.importing.sources import ImportFault, ImportItem
from storage.durable_files import write_file

START: Final = hashlib.sha256(b"mnemesh import 1").hexdigest()
_OF_LOOKUP: Final = ("worded_at", "previous_source_ids")
"""The fields of a section that depend on whether the node has it already."""


@dataclass(frozen=True, slots=True)
class ImportProgress:
    """The state of an import after a batch."""

    count: int = 0  # items that were sent or failed
    digest: str = START  # SHA-256 over them, in hex
    last_id: str | None = None  # a recently stored memory, to check that the node still has it
    summary: Mapping[str, Any] = field(default_factory=dict)  # the import's counts so far


def state_folder() -> Path:
    """`$XDG_STATE_HOME/mnemesh/imports`, by default below `~/.local/state`."""
    given = os.environ.get("XDG_STATE_HOME")
    return (Path(given) if given else Path.home() / ".local" / "state") / "mnemesh" / "imports"


class ProgressFile:
    """The file with the progress of one import; `key` is JSON that identifies the import."""

    def __init__(self, key: Any, folder: Path | None = None) -> None:
        name = hashlib.sha256(json.dumps(key).encode("utf-8", "replace")).hexdigest()[:32]
        self._file = (folder or state_folder()) / f"{name}.json"

    def read(self) -> ImportProgress:
        """The saved progress; an empty one when the file is missing or damaged."""
        try:
            saved = json.loads(self._file.read_text(encoding="utf-8"))
            return ImportProgress(
                int(saved["count"]), str(saved["digest"]), saved["last_id"], dict(saved["summary"])
            )
        except (OSError, ValueError, KeyError, TypeError):
            return ImportProgress()

    def save(self, progress: ImportProgress) -> None:
        """Replace the file atomically. Raises OSError."""
        self._file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_file(self._file, json.dumps(asdict(progress)).encode())

    def delete(self) -> None:
        """Delete the file, if there is one."""
        self._file.unlink(missing_ok=True)


def extend_digest(digest: str, item: ImportItem | ImportFault) -> str:
    """The digest over the items so far and this one."""
    if isinstance(item, ImportFault):
        part: object = (item.place, item.error)
    else:
        left_out = _OF_LOOKUP if item.file is not None else ()
        part = (item.place, {name: x for name, x in item.body.items() if name not in left_out})
    text = json.dumps([digest, part], sort_keys=True).encode("utf-8", "replace")
    return hashlib.sha256(text).hexdigest()
