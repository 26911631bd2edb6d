"""Quotas: how many memories, and how many bytes, an agent, a project or a user may have here.

Bytes are those of texts with their earlier versions, tags, metadata and other text fields.

Usage is cached and incremented by each write. Rows are counted at the first write of an agent or
project, and again when a write would exceed the quota: at most once a second, and for at most 5 %
of the time.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from node.memory.settings import Quota, Quotas
from storage.errors import Forbidden
from storage.items.values import ITEM
from storage.model import Memory, NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.memory import memories
from storage.user_scope import UserScope

RECOUNT_S: Final = 1.0
COUNTING_SHARE: Final = 20
"""Minimum pause before a recount, as a multiple of the duration of the last count."""
MAX_SCOPES: Final = 10_000
"""Maximum agents and projects whose usage is cached."""


class QuotaExceeded(Forbidden):
    """The agent or its project has no room for the memory."""

    code = "quota_exceeded"

    def __init__(self, kind: str, name: str, used: int, allowed: int) -> None:
        super().__init__(
            f"quota exceeded: the {kind} has {used} of {allowed} {name} (quotas.{kind}.{name}); "
            "forget memories to make room; deleted ones and earlier texts also count"
        )


def size_of(memory: Memory) -> int:
    """The bytes of a memory that count for a quota, as in the SQL query `usage_of_agent`."""
    labels = (
        # `who` is the speaker, `scope_label` a free-text namespace.
        *(memory.metadata, memory.who, memory.scope_label, memory.source_type, memory.source_id),
        *(memory.sequence, memory.idempotency_key),  # sequence: its conversation or file
    )
    return sum(len(text.encode()) for text in (memory.content, *memory.tags, *labels) if text)


@dataclass(slots=True)
class _Usage:
    memories: int
    bytes: int
    counted_s: float
    next_count_s: float


@dataclass(slots=True)
class Usages:
    """Cached quota usage of agents and projects; for the transactions of one event loop."""

    _of: dict[Scope, _Usage] = field(default_factory=dict)
    _is_plan: bool = False
    """True for a dry run: additions are never stored, so a recount would lose them."""

    def amounts(self) -> dict[Scope, tuple[int, int]]:
        """The memories and bytes of each scope, as they are counted so far."""
        return {scope: (used.memories, used.bytes) for scope, used in self._of.items()}

    def recount_users(self) -> None:
        """Drop the cached usage of users, one of whom is being erased; from any thread."""
        for scope in [*self._of]:
            if scope.kind is ScopeKind.USER:
                self._of.pop(scope, None)

    @classmethod
    def planned(cls, amounts: Mapping[Scope, tuple[int, int]]) -> Usages:
        """Usage counters for a dry run, starting from these amounts."""
        return cls({scope: _Usage(*used, 0.0, 0.0) for scope, used in amounts.items()}, True)

    async def add(self, tx: Tx, quotas: Quotas, memory: Memory, count: int, size: int) -> None:
        """Count what a memory is about to add to its agent and its project.

        `count` is 1 for a new memory, `size` the bytes that are new. Raises QuotaExceeded.
        """
        scopes = [(Scope(ScopeKind.AGENT, memory.agent_id), quotas.agent)]
        if memory.project_id is not None:
            scopes.append((Scope(ScopeKind.PROJECT, memory.project_id), quotas.project))
        if memory.user_id is not None:
            scopes.append((UserScope.of(scopes[0][0], memory.user_id), quotas.user))
        charged: list[_Usage] = []
        try:
            for scope, quota in scopes:
                if quota != Quota():
                    used = await self._add(tx, scope, quota, memory.origin_node, count, size)
                    charged.append(used)
        except QuotaExceeded:
            for used in charged:
                used.memories -= count
                used.bytes -= size
            raise

    async def change(self, tx: Tx, quotas: Quotas, old: Memory, new: Memory) -> None:
        """Count a new version; the old text stays in the history. Raises QuotaExceeded."""
        # A key-value item keeps no earlier texts.
        keeps_old = new.content != old.content and new.source_type != ITEM
        kept = len(old.content.encode()) if keeps_old else 0
        await self.add(tx, quotas, new, 0, size_of(new) - size_of(old) + kept)

    async def _add(
        self, tx: Tx, scope: Scope, quota: Quota, node_id: NodeId, count: int, size: int
    ) -> _Usage:
        used = self._of.get(Scope(scope.kind, scope.id)) or await self._count(tx, scope, node_id)
        error = _excess(used, scope, quota, count, size)
        if error is not None and not self._is_plan and time.monotonic() >= used.next_count_s:
            used = await self._count(tx, scope, node_id)
            error = _excess(used, scope, quota, count, size)
        if error is not None:
            raise error
        used.memories += count
        used.bytes += size
        # Defer the recount: it would miss the rows of uncommitted transactions.
        used.next_count_s = max(used.next_count_s, time.monotonic() + RECOUNT_S)
        return used

    async def _count(self, tx: Tx, scope: Scope, node_id: NodeId) -> _Usage:
        """The amounts in the rows, or those that another transaction counted meanwhile."""
        begun = time.monotonic()
        if isinstance(scope, UserScope):
            count, size = await user_scopes.usage(tx, scope, node_id)
        else:
            count, size = await memories.usage(tx, scope, node_id)
        ended = time.monotonic()
        known = self._of.get(Scope(scope.kind, scope.id))
        if known is not None and known.counted_s >= begun:
            return known
        if len(self._of) >= MAX_SCOPES:
            self._of.pop(next(iter(self._of)))
        pause = max(RECOUNT_S, COUNTING_SHARE * (ended - begun))
        made = self._of[Scope(scope.kind, scope.id)] = _Usage(count, size, ended, ended + pause)
        return made


def _excess(
    used: _Usage, scope: Scope, quota: Quota, count: int, size: int
) -> QuotaExceeded | None:
    for name, held, more, most in (
        ("memories", used.memories, count, quota.memories),
        ("bytes", used.bytes, size, quota.bytes),
    ):
        if most is not None and more > 0 and held + more > most:
            return QuotaExceeded(scope.kind, name, held, most)
    return None
