"""The settings that writes follow."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Quota:
    """What one agent, or the agents of one project, may have on this node; None is no limit."""

    memories: int | None = None
    bytes: int | None = None
    """UTF-8 bytes of texts."""


@dataclass(frozen=True, slots=True)
class Quotas:
    """The quota of each agent, of each project, and of each user of an agent."""

    agent: Quota = Quota()
    project: Quota = Quota()
    user: Quota = Quota()


@dataclass(frozen=True, slots=True)
class WriteSettings:
    """Built from the configuration; the defaults are those of the configuration."""

    entity_types: tuple[str, ...] = ()
    """The operator's own types of entities."""
    supersede: bool = True
    """Whether an added value of a claim replaces one that it corrects."""
    collapse_storage_whitespace: bool = True
    max_bytes: int = 1 << 20
    """Maximum UTF-8 bytes of a memory's content."""
    ttl_ms: int = 3_600_000
    """Time to live of an announcement (a memory version gossiped to peers), in milliseconds."""
    hop_max: int = 64
    """Maximum hops of an announcement."""
    diff_grace_ms: int = 86_400_000
    """Milliseconds that an expired announcement (diff) is kept."""
    soft_deleted_ttl_ms: int = 30 * 86_400_000
    """Milliseconds in which a soft-deleted memory can be recovered."""
    suppresses: bool = False
    """Whether a text is refused that an erasure deleted earlier."""
    quotas: Quotas = Quotas()
