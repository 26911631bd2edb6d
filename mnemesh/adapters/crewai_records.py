"""Memories as CrewAI's records, and the calls of its storage backend that list and delete them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from itertools import islice
from typing import Any, Final, Self

from mnemesh.adapters.acting import acting
from mnemesh.adapters.common import Visibility, requires
from mnemesh.adapters.outages import OutageGuard
from mnemesh.client import BlockingClient, Hit, MemoryRecord

with requires("crewai"):
    from crewai.memory.types import MemoryRecord as Record
    from crewai.memory.types import ScopeInfo

SOURCE_TYPE: Final = "crewai"
"""Marks the adapter's notes, so that a reset leaves the agent's other memories alone."""
SCOPE_KEY: Final = "crewai_scope_"
"""With a depth, a key of the metadata. Filters cannot match prefixes, so each ancestor has one."""
TURN_MARK: Final = {f"{SCOPE_KEY}0": "/"}
"""In their metadata, marks the adapter's turns, whose source type is that of all turns."""
PAGE_RECORDS: Final = 200


class Backend:
    """The calls of CrewAI's `StorageBackend` that need no vector, and the memory's settings."""

    def __init__(
        self, client: BlockingClient, visibility: Visibility, max_tokens: int, *, strict: bool
    ) -> None:
        self.client = client
        self.visibility = visibility
        self.max_tokens = max_tokens
        self.guard = OutageGuard(client, strict=strict)

    def __deepcopy__(self, memo: object) -> Self:
        return self

    def list_records(self, scope_prefix: str | None, limit: int, offset: int) -> list[Record]:
        return self._records(scope_prefix, offset, offset + limit)

    def list_categories(self, scope_prefix: str | None) -> dict[str, int]:
        return Counter(name for each in self._records(scope_prefix) for name in each.categories)

    def list_scopes(self, parent: str) -> list[str]:
        return [*self.get_scope_info(parent).child_scopes]

    def get_scope_info(self, scope: str) -> ScopeInfo:
        records = self._records(scope)
        child_key = f"{SCOPE_KEY}{len(ancestors(scope)) + 1}"
        paths = [ancestors(each.scope) for each in records]
        return ScopeInfo(
            path=scope,
            record_count=len(records),
            categories=sorted({name for each in records for name in each.categories}),
            oldest_record=min((each.created_at for each in records), default=None),
            newest_record=max((each.created_at for each in records), default=None),
            child_scopes=sorted({each[child_key] for each in paths if child_key in each}),
        )

    def delete(
        self,
        scope_prefix: str | None = None,
        categories: list[str] | None = None,
        record_ids: list[str] | None = None,
        older_than: datetime | None = None,
        metadata_filter: dict[str, Any] | None = None,
    ) -> int:
        """Forget the matching memories that this adapter has stored for the agent."""
        of_notes = filters_of(scope_prefix, categories, metadata_filter)
        of_turns = filters_of(scope_prefix, categories, {**(metadata_filter or {}), **TURN_MARK})
        count = 0
        searches: list[Any] = [
            *({**each, "source_type": SOURCE_TYPE} for each in of_notes),
            *of_turns,
        ]
        with acting(self.client, "change") as client:
            for filters in searches:
                if older_than is not None:
                    filters["until"] = older_than.replace(tzinfo=older_than.tzinfo or UTC)
                if record_ids is None:
                    matches: Any = client.api.forget(filters=filters)
                    count += matches.count
                elif ids := [each.id for each in _listed(client, filters) if each.id in record_ids]:
                    count += len(client.forget(ids).forgotten_ids)
        return count

    def reset(self, scope_prefix: str | None) -> None:
        self.delete(scope_prefix)

    def _records(self, scope: str | None, start: int = 0, stop: int | None = None) -> list[Record]:
        (filters,) = filters_of(scope)
        with acting(self.client, "read") as client:
            return [*map(record_of, islice(_listed(client, filters), start, stop))]


def _listed(client: BlockingClient, filters: Mapping[str, Any]) -> Iterator[MemoryRecord]:
    page = client.list(filters, limit=PAGE_RECORDS)
    yield from page.memories
    while page.cursor is not None:
        page = client.list(filters, limit=PAGE_RECORDS, cursor=page.cursor)
        yield from page.memories


def ancestors(scope: str | None) -> dict[str, str]:
    """The metadata of a scope; `/a/b` has `crewai_scope_1="/a"` and `crewai_scope_2="/a/b"`."""
    names = [name for name in (scope or "").split("/") if name]
    depths = range(1, len(names) + 1)
    return {f"{SCOPE_KEY}{depth}": "/" + "/".join(names[:depth]) for depth in depths}


def scope_marks(memory: MemoryRecord | Hit) -> dict[str, Any]:
    """What the adapter has put into the metadata of a memory."""
    return {key: value for key, value in memory.metadata.items() if key.startswith(SCOPE_KEY)}


def filters_of(
    scope: str | None,
    categories: Sequence[str] | None = None,
    metadata: Mapping[str, Any] | None = None,
) -> list[Any]:
    """A filter for each category: CrewAI wants any of them, but a filter needs all its tags."""
    innermost = [*ancestors(scope).items()][-1:]
    conditions = {**(metadata or {}), **dict(innermost)}
    common = {"metadata": conditions} if conditions else {}
    return [{**common, "tags": [name]} for name in categories or ()] or [common]


def record_of(memory: MemoryRecord | Hit) -> Record:
    """CrewAI's times are in UTC, without a time zone."""
    metadata = memory.metadata
    is_adapters = memory.source_type == SOURCE_TYPE or TURN_MARK.keys() <= metadata.keys()
    scopes = scope_marks(memory).values() if is_adapters else ()
    return Record(
        id=memory.id,
        content=memory.content,
        scope=max(map(str, scopes), key=len, default="/"),
        categories=[*memory.tags],
        metadata={key: value for key, value in metadata.items() if not key.startswith(SCOPE_KEY)},
        importance=memory.importance,
        created_at=memory.created_at.replace(tzinfo=None),
        source=memory.user_id,
        private=memory.visibility == "private",
    )
