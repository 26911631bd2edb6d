"""The tiers of a node: all tables, memory structures and files that can contain copies of memories.

A table with a scope or memory column must be a tier or be listed in `EXEMPT`, and each name in
`OTHER_TIERS` needs an ExternalTier; otherwise the node refuses to start. The composition root adds
the tiers of higher layers. Certificates list all searched tiers, including empty ones.

A removal level is the guarantee for removed records: L1 unreachable, though their bytes may remain
in files; L2 overwritten, or their file replaced.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any, Final

import msgspec

from storage.errors import StartRefused
from storage.hot.graph import HotGraph
from storage.local_node import LocalNode
from storage.model import AgentId, MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.postgres.queries import Query, load
from storage.rows import scopes, user_scopes
from storage.rows.scopes import SQL, ScopedTable
from storage.rows.tombstones import Fence
from storage.user_scope import UserScope

MEMORY_TIERS: Final = ("agg.beacon", "agg.l1", "agg.l2", "pg.memories")
"""Tiers whose record ids are memory ids; `agg.*` are summaries: of similar memories (l1), of
similar l1 (l2), and l2 that were unchanged for a day (beacon)."""

SLOTS, VECTORS = "hnsw.slot", "mem.vector"


class UnknownTier(StartRefused):
    """A table that can contain copies is no tier and not exempt, or a tier is missing."""

    code = "unknown_tier"


@dataclass(frozen=True, slots=True)
class TableTier:
    """Rows of one table."""

    name: str
    table: str
    plan: Query  # selects the ids of the records to erase
    remove: Query  # deletes records by id
    how: str = "row-delete"
    level: str = "L1"
    # Whether rows have an epoch, the generation of their scope; others stay if it was reopened
    # (accepts writes again after its erasure).
    epoched: bool = True
    constants: Mapping[str, Any] = field(default_factory=lambda: MappingProxyType({}))
    # Replaces `plan` for a user. Without it, `plan` gets the user's memories as `:selected`.
    user_plan: Query | None = None

    def plan_for(self, scope: Scope | None) -> Query:
        """The query that selects the records of a scope."""
        return self.user_plan if self.user_plan and isinstance(scope, UserScope) else self.plan


def _summaries(kind: str) -> TableTier:
    return TableTier(
        f"agg.{kind}",
        "memories",
        SQL.plan_summaries,
        SQL.remove_memories,
        how="drop",
        constants=MappingProxyType({"kind": kind}),
        user_plan=user_scopes.SQL.plan_summaries,
    )


GRAPH_TABLES: Final = (
    "memory_entity_mentions",
    "derived_memories",
    "memory_hints",
    "entity_comparisons",
    "task_meta",
    "entity_communities",
    "entity_dependency_history",
    "epistemic_assertions",
    "ontology_contradictions",
    "entity_dependencies",
    "entity_attributes",
    "entity_aspects",
    "entity_aliases",
    "entities",
    "ontology_proposals",
    "graphs",
)
"""Tables of the knowledge graph, referring rows before the rows that they refer to."""
_GRAPH: Final = load("graph_erasure")
GRAPH_PLAN: Final = _GRAPH.plan_records
"""The plan of each of these tables."""
_SESSIONS: Final = load("sessions")


def _graph_rows(table: str) -> TableTier:
    remove: Query = getattr(_GRAPH, f"remove_{table}")
    place = MappingProxyType({"place": table})
    return TableTier(
        f"pg.{table}", table, GRAPH_PLAN, remove, constants=place, user_plan=GRAPH_PLAN
    )


TABLE_TIERS: Final = (
    TableTier(
        "pg.memories",
        "memories",
        SQL.plan_memories,
        SQL.remove_memories,
        user_plan=SQL.plan_memories,
    ),
    _summaries("l1"),
    _summaries("l2"),
    _summaries("beacon"),
    TableTier("pg.embeddings", "embeddings", SQL.plan_embeddings, SQL.remove_embeddings),
    TableTier("pg.memory_accesses", "memory_accesses", SQL.plan_accesses, SQL.remove_accesses),
    TableTier("pg.diffs", "diffs", SQL.plan_diffs, SQL.remove_diffs),  # signed memory versions
    # Marks flag diffs whose memory was summarised; withdrawals end the sharing of a memory.
    TableTier("pg.diff_marks", "diff_marks", SQL.plan_marks, SQL.remove_marks),
    TableTier("pg.withdrawals", "withdrawals", SQL.plan_withdrawals, SQL.remove_withdrawals),
    TableTier(
        "pg.memory_history",
        "memory_history",
        SQL.plan_history,
        SQL.remove_history,
        user_plan=user_scopes.SQL.plan_history,
    ),
    TableTier("pg.memory_jobs", "memory_jobs", SQL.plan_jobs, SQL.remove_jobs),
    TableTier(
        "pg.recall_log",
        "recall_log",
        SQL.plan_recalls,
        SQL.remove_recalls,
        epoched=False,
        user_plan=user_scopes.SQL.plan_recalls,
    ),
    TableTier(
        "pg.a2a_tasks",
        "a2a_tasks",
        SQL.plan_tasks,
        SQL.remove_tasks,
        epoched=False,
        user_plan=user_scopes.SQL.plan_tasks,
    ),
    TableTier(
        "pg.deliveries", "deliveries", SQL.plan_deliveries, SQL.remove_deliveries, epoched=False
    ),
    TableTier(
        "pg.sessions",
        "sessions",
        _SESSIONS.plan_sessions,
        _SESSIONS.remove_sessions,
        epoched=False,
        user_plan=user_scopes.SQL.plan_sessions,
    ),
    TableTier(
        "pg.session_contexts",
        "session_contexts",
        _SESSIONS.plan_contexts,
        _SESSIONS.remove_contexts,
        epoched=False,
        user_plan=user_scopes.SQL.plan_contexts,
    ),
    TableTier(
        "pg.session_memories",
        "session_memories",
        _SESSIONS.plan_uses,
        _SESSIONS.remove_uses,
        epoched=False,
        user_plan=user_scopes.SQL.plan_uses,
    ),
    # Profiles list the interests of nodes; cards are the signed public keys of agents.
    TableTier("pg.profiles", "profiles", SQL.plan_profiles, SQL.remove_profiles, epoched=False),
    TableTier("pg.agent_cards", "agent_cards", SQL.plan_cards, SQL.remove_cards, epoched=False),
    TableTier("pg.agents", "agents", SQL.plan_agents, SQL.remove_agents, epoched=False),
    *map(_graph_rows, GRAPH_TABLES),
)
"""In the order of their `plan` queries: memories first, the rows that refer to them after."""

REMOVAL_ORDER: Final = (
    *(f"pg.{table}" for table in GRAPH_TABLES),
    "pg.embeddings",
    "pg.memory_accesses",
    "pg.diff_marks",
    "pg.diffs",
    "pg.withdrawals",
    "pg.memory_history",
    "pg.memory_jobs",
    "pg.recall_log",
    "pg.a2a_tasks",
    "pg.session_memories",
    "pg.session_contexts",
    "pg.sessions",
    "pg.deliveries",
    "agg.l1",
    "agg.l2",
    "agg.beacon",
    "pg.memories",
    "pg.profiles",
    "pg.agent_cards",
    "pg.agents",
)
"""Referring rows before the rows that they refer to."""

EXEMPT: Final[Mapping[str, str]] = MappingProxyType(
    {
        "scopes": "epochs by handle; the raw id is deleted at the closure",
        "erasures": "journal of runs: handles, digests and times",
        "erasure_holds": "hold register: ids, grounds and dates",
        "issued_tokens": "roles and dates of tokens; label and user id are deleted by an erasure",
        "clusters": "means of several memories: recomputed or dropped without an erased input",
        "tombstones": "ids and stamps that refuse late copies",
        "deleted_memories": "hashes of deleted ids, for a day, by which indexes follow the rows",
        "followers": "hosts and folders of readers and standbys, and ids of erasures to confirm",
        "changed_topics": "transaction numbers, for an hour, by which followers reload caches",
        "selected_memories": "ids of erased memories until their tombstones are stable",
        "fences": "handles and epochs that refuse late copies",
        "projects": "name, key and access list of a project: signatures are verified with them",
        "members": "ids and liveness of nodes",
        "sync_marks": "tombstone numbers acknowledged between two nodes",
        "gossip_floors": "clock values",
        "holders": "peers with copies, to be notified: ids until the tombstones are stable",
        "outbox": "signed ids, digests and documents in transit; deleted after delivery",
    }
)
"""Tables without content that keep their rows, with the reason. The closure is the signed end of an
erasure; a tombstone is stable when it is old and all members have acknowledged it."""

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
