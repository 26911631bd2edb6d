"""Which memories a query may return: those visible to the viewer that match the filters.

This module decides for memories in RAM. Two other places have the same rules and must change with
it. For rows, they are in `rows/sql/fragments/filters.sql` and the schema's `memory_visible`. For
the columns of the indexes, they are in `filter_columns.py` and `cold/parts.py`. The contributing
page has the steps for adding a filter.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass, fields, replace
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Any, Final

from storage.metadata import matches, metadata_object, required_values
from storage.model import (
    EPOCH,
    NO_DETAILS,
    AgentId,
    MemoryKind,
    ProjectId,
    ReadPolicy,
    Resident,
    Viewer,
    Visibility,
    from_ms,
    to_ms,
)

REPOSITORY: Final = "repository"
"""The metadata key that names the code repository to which a memory belongs."""
CONVERSATION: Final = ("turn", "session-summary")
"""The source types of what was said in a session."""
_REAL: Final = struct.Struct("f")


def real(value: float) -> float:
    """`value` rounded to the precision of the column type `real`."""
    rounded: float = _REAL.unpack(_REAL.pack(value))[0]
    return rounded


@dataclass(frozen=True, slots=True)
class Filters:
    """Conditions that must all hold; an empty or missing one matches everything.

    `agents`, `projects`, `kinds`, `types` and `who` match any of their values, `tags` must all be
    present, and one of `any_tags`. Those that begin with `not_` reject each of their values.
    `since` is inclusive, `until` exclusive, both with a precision of 1 ms. `metadata` are
    conditions of `storage/metadata.py`.
    """

    agents: frozenset[AgentId] = frozenset()
    projects: frozenset[ProjectId] = frozenset()
    kinds: frozenset[MemoryKind] = frozenset()  # such as an original memory or a summary
    types: frozenset[str] = frozenset()  # such as "fact"
    tags: frozenset[str] = frozenset()
    who: frozenset[str] = frozenset()  # speakers
    any_tags: frozenset[str] = frozenset()
    not_tags: frozenset[str] = frozenset()
    not_types: frozenset[str] = frozenset()
    not_who: frozenset[str] = frozenset()
    not_agents: frozenset[AgentId] = frozenset()
    since: datetime | None = None
    until: datetime | None = None
    importance_min: float | None = None
    pinned: bool | None = None
    visibility: Visibility | None = None
    scope_label: str | None = None  # free text that groups memories
    source_type: str | None = None
    source_id: str | None = None
    sequence: str | None = None  # the conversation or file that a memory is a part of
    metadata: str | None = None
    as_of: datetime | None = None  # only what was true at this time
    repository: str | None = None  # see `in_repository`
    unassigned: bool = False  # with `repository`: also conversations that belong to none

    def ending_at_as_of(self) -> Filters:
        """The filters with `as_of` as an upper time bound only, whatever was superseded."""
        if self.as_of is None:
            return self
        end = from_ms(to_ms(self.as_of) + 1)
        return replace(self, as_of=None, until=min(self.until or end, end))

    @property
    def period_ms(self) -> tuple[int | None, int | None]:
        """The first and the last millisecond at which a matching memory can have been created."""
        ends = []
        if self.until is not None:
            ends.append(_ceil_ms(self.until) - 1)
        if self.as_of is not None:
            ends.append(to_ms(self.as_of))
        return None if self.since is None else _ceil_ms(self.since), min(ends, default=None)

    @property
    def has_other_filters(self) -> bool:
        """Whether a condition other than `agents` is set."""
        return self is not NO_FILTERS and self != Filters(agents=self.agents)

    @property
    def has_choices(self) -> bool:
        """Whether a filter with "not" or "one of the tags" is set. No column can decide those."""
        excluded = self.not_tags or self.not_types or self.not_who or self.not_agents
        return bool(self.any_tags or excluded)

    @property
    def is_indexed(self) -> bool:
        """Whether they require a scope or a metadata value, by which memories can be looked up."""
        return self.scope_label is not None or bool(
            self.metadata and required_values(self.metadata)
        )


NO_FILTERS: Final = Filters()
_FIELD_NAMES: Final = tuple(field.name for field in fields(Filters))


def passes(memory: Resident, filters: Filters) -> bool:
    """Whether a memory matches all conditions."""
    if filters.agents and memory.agent_id not in filters.agents:
        return False
    if filters.projects and memory.project_id not in filters.projects:
        return False
    if filters.kinds and memory.kind not in filters.kinds:
        return False
    if filters.types and memory.type not in filters.types:
        return False
    if filters.tags and not filters.tags.issubset(memory.tags):
        return False
    details = memory.details or NO_DETAILS
    if filters.who and details.who not in filters.who:
        return False
    if filters.any_tags and filters.any_tags.isdisjoint(memory.tags):
        return False
    if not filters.not_tags.isdisjoint(memory.tags):
        return False
    if memory.type in filters.not_types or details.who in filters.not_who:
        return False
    if memory.agent_id in filters.not_agents:
        return False
    if filters.since is not None and memory.created_ms < _ceil_ms(filters.since):
        return False
    if filters.until is not None and memory.created_ms >= _ceil_ms(filters.until):
        return False
    if filters.as_of is not None and not _was_true(memory, to_ms(filters.as_of)):
        return False
    if filters.importance_min is not None and real(memory.importance) < real(
        filters.importance_min
    ):
        return False
    if filters.pinned is not None and details.pinned is not filters.pinned:
        return False
    if filters.visibility is not None and memory.visibility is not filters.visibility:
        return False
    if filters.scope_label is not None and details.scope_label != filters.scope_label:
        return False
    if filters.source_type is not None and details.source_type != filters.source_type:
        return False
    if filters.source_id is not None and details.source_id != filters.source_id:
        return False
    if filters.sequence is not None and details.sequence != filters.sequence:
        return False
    if filters.repository is not None and not in_repository(
        memory, filters.repository, unassigned=filters.unassigned
    ):
        return False
    return filters.metadata is None or matches(details.metadata, filters.metadata)


@lru_cache(maxsize=1_024)  # the turns of a repository have only a few different texts
def repository_of(metadata: str | None) -> str | None:
    """The repository that a memory with this metadata belongs to."""
    name = metadata_object(metadata).get(REPOSITORY)
    return name if isinstance(name, str) else None


def in_repository(memory: Resident, repository: str, *, unassigned: bool = False) -> bool:
    """Whether a memory applies to work in a repository.

    A conversation applies only where it took place, so one without a repository applies nowhere,
    unless `unassigned`. Any other memory applies everywhere if it has no repository, or if it is
    shared with a project.
    """
    details = memory.details or NO_DETAILS
    own = repository_of(details.metadata)
    is_said = details.source_type in CONVERSATION
    if own is None:
        return unassigned or not is_said
    is_shared = memory.project_id is not None and memory.visibility is Visibility.GLOBAL
    return own == repository or (is_shared and not is_said)


def _was_true(memory: Resident, at_ms: int) -> bool:
    """The SQL function `true_at`."""
    details = memory.details or NO_DETAILS
    began_ms = max(memory.created_ms, details.held_ms or memory.created_ms)
    return began_ms <= at_ms and (details.superseded_ms is None or details.superseded_ms > at_ms)


def arguments(filters: Filters) -> dict[str, Any]:
    """The parameters of the SQL fragment `{filters}`: `filter_NAME` for each field."""
    values = {}
    for name in _FIELD_NAMES:
        value = getattr(filters, name)
        if isinstance(value, frozenset):
            value = sorted(value) or None
        elif isinstance(value, datetime):  # rounded as in `passes`
            value = from_ms(to_ms(value) if name == "as_of" else _ceil_ms(value))
        values[f"filter_{name}"] = value
    return values


def _ceil_ms(moment: datetime) -> int:
    """Milliseconds since 1970, rounded up, since a row's time is compared without its fraction."""
    return -((EPOCH - moment) // timedelta(milliseconds=1))


def visible(memory: Resident, viewer: Viewer, now_ms: int, *, superseded: bool = False) -> bool:
    """Whether `viewer` may see a memory at `now_ms`, milliseconds since 1970.

    Checks user, expiry, supersession, visibility, project and read policy (whose memories the
    viewer may see: its own, its group's or all agents'). Deleted, tombstoned and erased memories
    are not in the hot graph.
    """
    if not viewer.users.includes(memory.user_id):
        return False
    is_read_by_user = memory.user_id is None and viewer.users.user_id is not None
    if is_read_by_user and memory.visibility is not Visibility.GLOBAL:
        return False
    if memory.expires_ms is not None and memory.expires_ms <= now_ms:
        return False
    if memory.superseded and not superseded:
        return False
    if memory.visibility is Visibility.ARCHIVED:
        return False
    if memory.project_id is not None and memory.project_id not in viewer.projects:
        return False
    in_own_project = memory.project_id == viewer.project
    if memory.agent_id == viewer.agent_id:
        return in_own_project or not viewer.confined  # confined to its current project
    if memory.visibility is not Visibility.GLOBAL or not in_own_project:
        return False
    if viewer.policy is ReadPolicy.SHARED:
        return True
    return viewer.policy is ReadPolicy.GROUP and memory.agent_id in viewer.group


def readable_agents(viewer: Viewer, wanted: frozenset[AgentId]) -> frozenset[AgentId] | None:
    """The agents whose memories `viewer` may see, narrowed to `wanted` unless that is empty.

    None for all agents.
    """
    if viewer.policy is ReadPolicy.SHARED:
        return wanted or None
    readable = frozenset([viewer.agent_id])
    if viewer.policy is ReadPolicy.GROUP:
        readable |= viewer.group
    return readable & wanted if wanted else readable
