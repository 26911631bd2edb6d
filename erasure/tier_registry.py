"""The tiers of a node: all tables, memory structures and files that can contain copies of memories.

A table with a scope or memory column must be a tier or exempt in `storage.table_registry`, and each
name in `OTHER_TIERS` needs an ExternalTier; otherwise the node refuses to start. The composition
root adds the tiers of higher layers. Certificates list all searched tiers, including empty ones.

A removal level is the guarantee for removed records: L1 unreachable, though their bytes may remain
in files; L2 overwritten, or their file replaced.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType
from typing import Final

import msgspec

from storage.errors import StartRefused
from storage.hot.graph import HotGraph
from storage.local_node import LocalNode
from storage.model import AgentId, MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes, user_scopes
from storage.rows.deletion.scopes import ScopedTable
from storage.rows.deletion.tombstones import Fence
from storage.table_registry import EXEMPT, TABLES, TableTier
from storage.user_scope import UserScope

MEMORY_TIERS: Final = ("agg.beacon", "agg.l1", "agg.l2", "pg.memories")
"""Tiers whose record ids are memory ids; `agg.*` are summaries: of similar memories (l1), of
similar l1 (l2), and l2 that were unchanged for a day (beacon)."""

SLOTS, VECTORS = "hnsw.slot", "mem.vector"


class UnknownTier(StartRefused):
    """A table that can contain copies is no tier and not exempt, or a tier is missing."""

    code = "unknown_tier"


_BY_NAME: Final = {tier.name: tier for table in TABLES for tier in table.tiers}
REMOVAL_ORDER: Final = tuple(_BY_NAME)
"""Referring rows before the rows that they refer to."""

_PLANNED_FIRST: Final = ("pg.memories", "agg.l1", "agg.l2", "agg.beacon", "pg.diffs")
"""Tiers whose planned records the plans of other tiers read."""
TABLE_TIERS: Final = tuple(_BY_NAME[name] for name in dict.fromkeys(_PLANNED_FIRST + REMOVAL_ORDER))
"""In the order of their `plan` queries."""

_OTHER_MEANING: Final = frozenset({("agents", "project_id"), ("deliveries", "project_id")})
"""Columns that contain a project's id although the row does not belong to that project."""
_EVIDENCE_COLUMNS: Final = frozenset({("deliveries", "memory_id")})
"""Columns that record which peers have copies; kept until all have acknowledged the tombstones."""


class Target(msgspec.Struct, frozen=True):
    """The records to remove from the tiers outside PostgreSQL."""

    scope: Scope | None  # None when only the scope's handle is known here
    ids: tuple[MemoryId, ...]
    whole_scope: bool = True  # False: the scope was reopened, remove only `ids`
    fence: Fence | None = None  # blocks writes to the scope; None for a search without an erasure

    @property
    def user(self) -> UserScope | None:
        """The user whose data is erased, else None; `ids` are their memories."""
        return self.scope if isinstance(self.scope, UserScope) else None

    @property
    def whole_agent(self) -> AgentId | None:
        """The agent when all of its data is erased, else None."""
        return self.scope.agent_id if self.scope is not None and self.whole_scope else None


@dataclass(frozen=True, slots=True)
class ExternalTier:
    """A cache, a queue or a folder of files, with the functions that search and clean it.

    The functions share no code, so that an omission in one is not repeated in the others. They run
    in a worker thread and must be idempotent. An exception stops the erasure before its
    certificate; it is retried.
    """

    name: str  # one of `OTHER_TIERS`
    enumerate: Callable[[Target], Collection[str]]  # record ids, without content
    remove: Callable[[Target, Collection[str]], object]
    count: Callable[[Target], int]  # records left; must be 0 after `remove`


class Probe(msgspec.Struct, frozen=True):
    """A read path that the verification tries."""

    name: str
    hits: Callable[[Sequence[MemoryId]], Awaitable[int]]  # how many of these ids it returns


OTHER_TIERS: Final[Mapping[str, tuple[str, str]]] = MappingProxyType(
    {
        "file.agent": ("L2", "unlink"),
        # Zeroed in place. Released verifiers accept "overwrite" only for tiers in RAM.
        "file.cold": ("L2", "rewrite"),
        "file.snapshot": ("L2", "unlink"),
        "mem.digests": ("L1", "drain"),  # what nodes hold, in brief, for routing searches
        "mem.gossip": ("L1", "drain"),
        "mem.maps": ("L1", "drain"),  # UMAP projections
        "mem.profiles": ("L1", "drain"),
        "mem.questions": ("L1", "drain"),  # running searches at peers
        "mem.words": ("L2", "overwrite"),  # the full-text index
    }
)
"""(removal level, method) of each tier that is neither a table nor the hot graph."""


@dataclass(frozen=True, slots=True)
class TierRegistry:
    """The tiers of one node in addition to `TABLE_TIERS`."""

    graph: HotGraph | None = None
    memory: tuple[ExternalTier, ...] = ()  # several can be parts of one tier
    probes: tuple[Probe, ...] = ()

    def treatments(self, graph: str, *, keys_in_rows: bool = False) -> dict[str, tuple[str, str]]:
        """(level, how) of every tier by name; `graph` is how the hot graph was cleaned."""
        names = {tier.name: (tier.level, tier.how) for tier in TABLE_TIERS}
        names |= OTHER_TIERS
        names[SLOTS] = ("L2", "overwrite" if graph == "overwritten" else "rebuild")
        names[VECTORS] = ("L2", "overwrite")
        if keys_in_rows:  # encrypted, in the table `node_files`, whose files keep deleted rows
            names["file.agent"] = ("L1", "unlink")
        return names


def tier_named(name: str) -> TableTier:
    """The table tier with this name."""
    return next(tier for tier in TABLE_TIERS if tier.name == name)


def check_tables(tables: Sequence[ScopedTable]) -> None:
    """Raises UnknownTier with the names of tables that are neither tier nor exempt."""
    known = {tier.table for tier in TABLE_TIERS} | set(EXEMPT)
    unknown = sorted(table.name for table in tables if table.name not in known)
    if unknown:
        raise UnknownTier(f"tables that are no tier and not exempt: {', '.join(unknown)}")
    planned = {tier.table for tier in TABLE_TIERS if tier.user_plan}
    unplanned = sorted(
        table.name
        for table in user_tables(tables)
        if table.name not in planned or not {"agent_id", "project_id"} <= {*table.scope_columns}
    )
    if unplanned:
        raise UnknownTier(f"tables that a user's erasure would miss: {', '.join(unplanned)}")


def user_tables(tables: Sequence[ScopedTable]) -> list[ScopedTable]:
    """The tables that must not contain a user's id after their erasure."""
    return [
        table for table in tables if "user_id" in table.scope_columns and table.name not in EXEMPT
    ]


def check_other_tiers(tiers: Iterable[ExternalTier]) -> None:
    """Raises UnknownTier when the names of these tiers are not those of OTHER_TIERS."""
    wrong = {tier.name for tier in tiers} ^ set(OTHER_TIERS)
    if wrong:
        raise UnknownTier(f"tiers that are missing or unknown: {', '.join(sorted(wrong))}")


async def check_catalog(tx: Tx) -> list[ScopedTable]:
    """All tables with scope or memory columns.

    Raises UnknownTier as `check_tables`, and for a tier whose table does not exist.
    """
    tables = await scopes.scoped_tables(tx)
    check_tables(tables)
    missing = await scopes.missing_tables(tx, [tier.table for tier in TABLE_TIERS])
    if missing:
        raise UnknownTier(f"tiers without their table: {', '.join(missing)}")
    return tables


async def has_rows(
    tx: Tx, node: LocalNode, scope: Scope, selected: Sequence[MemoryId] = ()
) -> bool:
    """Whether any table contains the scope's raw id or its handle, or a row of its memories."""
    if await scopes.by_handle(tx, scope.kind, node.handle(scope)) is not None:
        return True
    if isinstance(scope, UserScope):
        tables = user_tables(await check_catalog(tx))
        return any([await user_scopes.count_rows(tx, table.name, scope) for table in tables])
    if scope.kind is ScopeKind.SELECTION:
        places = [("memories", "id"), ("recall_log", "question_id")]
        return any((await scopes.count_by_memory(tx, places, selected)).values())
    column = "agent_id" if scope.agent_id else "project_id"
    for table in await check_catalog(tx):
        if column in table.scope_columns and await scopes.count_by_id(
            tx, table.name, column, scope.id
        ):
            return True
    return False


def scope_counts(tables: Sequence[ScopedTable], column: str) -> list[tuple[str, str]]:
    """(table, column) pairs that must not contain the scope's id after its erasure."""
    return [
        (table.name, column)
        for table in tables
        if table.name not in EXEMPT
        and column in table.scope_columns
        and (table.name, column) not in _OTHER_MEANING
    ]


def memory_counts(tables: Sequence[ScopedTable]) -> list[tuple[str, str]]:
    """(table, column) pairs that must not contain the id of an erased memory."""
    return [
        (table.name, column)
        for table in tables
        if table.name not in EXEMPT
        for column in _named(table)
        if (table.name, column) not in _EVIDENCE_COLUMNS
    ]


def _named(table: ScopedTable) -> tuple[str, ...]:
    # References from other memories are not copies.
    return tuple(name for name in table.memory_columns if name in ("id", "memory_id"))
