"""The node that an import goes to, for both the command line and the Python clients."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import batched
from typing import Any, Final

import msgspec

PLACEMENTS: Final = 1_000
MAX_IDS: Final = 10_000
MAX_CONTAINED: Final = 100
"""The most of each that the node takes in one request."""


class NotAllowed(Exception):
    """The credential may not run an operation."""


class StoredText(msgspec.Struct, frozen=True):
    """A memory that an import has stored, as `list_imported` returns it."""

    id: str
    source_id: str
    content: str
    type: str
    visibility: str
    source_visibility: str
    created_at: datetime
    source_type: str | None = None
    content_digest: str | None = None
    section: str | None = None
    sequence: str | None = None
    position: int | None = None
    held_from: datetime | None = None

    @property
    def since(self) -> datetime:
        """When it came to stand in its place."""
        return self.held_from or self.created_at


class Destination(ABC):
    """An agent of a node, and perhaps one of its users."""

    def __init__(self, owner: Mapping[str, str], line_fields: Mapping[str, Any]) -> None:
        """`owner` names them in a request, and `line_fields` in each line of an import."""
        self.owner = owner
        self.line_fields = line_fields

    @property
    def scrubs(self) -> bool:
        """False with `--no-scrub`."""
        return bool(self.line_fields.get("scrub", True))

    @abstractmethod
    def call(self, operation: str, fields: Mapping[str, Any]) -> Any:
        """Run an operation and return its JSON. Raises NotAllowed, and the transport's errors."""

    def store(self, lines: Iterable[Mapping[str, Any]]) -> list[dict[str, Any]]:
        """Import lines; returns the result of each."""
        addressed = [{**line, **self.line_fields} for line in lines]
        return [*self.call("import_memories", {"lines": addressed})["results"]] if addressed else []

    def stored(
        self, containing: Sequence[str] = (), *, past: bool = False, commits: bool = False
    ) -> Iterator[StoredText]:
        """The memories with a source id: at least those in which that has one of these texts."""
        # The callers check each memory themselves, so the filter only saves time.
        wanted = [*containing] if len(containing) <= MAX_CONTAINED else []
        return self._listed({"containing": wanted, "past": past, "commits": commits})

    def deleted_with(self, memories: Iterable[StoredText]) -> set[str]:
        """The ids of the earlier wordings that a deletion of the memories would delete too."""
        batches = batched((each.id for each in memories), MAX_IDS, strict=False)
        return {each.id for ids in batches for each in self._listed({"deleted_with": ids})}

    def _listed(self, fields: Mapping[str, Any]) -> Iterator[StoredText]:
        after = None
        while True:
            page = self.call("list_imported", {**self.owner, **fields, "after": after})
            yield from msgspec.convert(page["memories"], list[StoredText])
            if (after := page["next"]) is None:
                return

    def make_private(self, memory_id: str) -> None:
        self.call("modify", {**self.owner, "id": memory_id, "visibility": "private"})

    def place(self, placements: Iterable[Mapping[str, Any]]) -> None:
        """Move or end memories; see `place_imported`."""
        for batch in batched(placements, PLACEMENTS, strict=False):
            self.call("place_imported", {**self.owner, "memories": batch, "scrub": self.scrubs})
