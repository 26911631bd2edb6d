"""Every table, with what an erasure and an encrypted backup do with its rows.

Both compare this list with the database. A backup refuses a table that is missing here, and a node
does not start if a table with a scope or memory column has neither a tier nor an exemption.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from types import MappingProxyType
from typing import Any, Final, Literal, TypeAlias

from storage.backups import owners
from storage.backups.owners import Ownership
from storage.model import Scope
from storage.postgres.queries import Query, load
from storage.rows.deletion import removal_marks, user_scopes
from storage.rows.deletion.scopes import SQL
from storage.rows.mesh import subscriptions
from storage.user_scope import UserScope

BackupRule: TypeAlias = Ownership | Literal["unowned", "rebuilt"]
"""An `unowned` table has the node's state, ids or evidence, but no text of an agent or a user.
The rows of a `rebuilt` one mix owners, so they are left out."""


@dataclass(frozen=True, slots=True)
class TableTier:
    """Rows of one table that an erasure removes."""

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


@dataclass(frozen=True, slots=True)
class TableRules:
    """The declaration of a table."""

    name: str
    backup: BackupRule
    tiers: tuple[TableTier, ...] = ()
    exempt: str = ""  # why its rows may outlast an erasure although they name a scope or memory


def _erased(
    table: str,
    backup: BackupRule,
    plan: Query,
    remove: Query,
    *,
    user_plan: Query | None = None,
    epoched: bool = True,
) -> TableRules:
    """A table that is one tier."""
    tier = TableTier(f"pg.{table}", table, plan, remove, epoched=epoched, user_plan=user_plan)
    return TableRules(table, backup, (tier,))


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


def _of_graph(table: str) -> TableRules:
    remove: Query = getattr(_GRAPH, f"remove_{table}")
    place = MappingProxyType({"place": table})
    tier = TableTier(
        f"pg.{table}", table, GRAPH_PLAN, remove, constants=place, user_plan=GRAPH_PLAN
    )
    return TableRules(table, owners.ITS_OWN if table == "graphs" else owners.OF_GRAPH, (tier,))


TABLES: Final = (
    *map(_of_graph, GRAPH_TABLES),
    _erased(
        "embeddings",
        replace(owners.OF_MEMORY, cleared=("cluster_id",)),
        SQL.plan_embeddings,
        SQL.remove_embeddings,
    ),
    _erased("memory_accesses", owners.OF_MEMORY_OR_NOBODY, SQL.plan_accesses, SQL.remove_accesses),
    # Diffs are signed versions of memories; marks flag those whose memory was summarised.
    _erased("diff_marks", owners.OF_DIFF, SQL.plan_marks, SQL.remove_marks),
    _erased("diffs", owners.OF_MEMORY, SQL.plan_diffs, SQL.remove_diffs),
    _erased("withdrawals", owners.OF_MEMORY, SQL.plan_withdrawals, SQL.remove_withdrawals),
    _erased(
        "memory_history",
        owners.OF_MEMORY_OR_ITS_OWN,
        SQL.plan_history,
        SQL.remove_history,
        user_plan=user_scopes.SQL.plan_history,
    ),
    _erased("memory_jobs", owners.OF_MEMORY, SQL.plan_jobs, SQL.remove_jobs),
    _erased(
        "recall_log",
        owners.ITS_OWN,
        SQL.plan_recalls,
        SQL.remove_recalls,
        user_plan=user_scopes.SQL.plan_recalls,
        epoched=False,
    ),
    _erased(
        "a2a_tasks",
        owners.ITS_OWN,
        SQL.plan_tasks,
        SQL.remove_tasks,
        user_plan=user_scopes.SQL.plan_tasks,
        epoched=False,
    ),
    _erased(
        "session_memories",
        owners.OF_CONTEXT,
        _SESSIONS.plan_uses,
        _SESSIONS.remove_uses,
        user_plan=user_scopes.SQL.plan_uses,
        epoched=False,
    ),
    _erased(
        "session_contexts",
        owners.OF_SESSION,
        _SESSIONS.plan_contexts,
        _SESSIONS.remove_contexts,
        user_plan=user_scopes.SQL.plan_contexts,
        epoched=False,
    ),
    _erased(
        "sessions",
        owners.ITS_OWN,
        _SESSIONS.plan_sessions,
        _SESSIONS.remove_sessions,
        user_plan=user_scopes.SQL.plan_sessions,
        epoched=False,
    ),
    _erased(
        "forgotten_texts",
        owners.ITS_OWN,
        removal_marks.SQL.plan_texts,
        removal_marks.SQL.remove_texts,
        user_plan=removal_marks.SQL.plan_texts_of_user,
        epoched=False,
    ),
    _erased(
        "deliveries",
        owners.OF_MEMORY_OR_NOBODY,
        SQL.plan_deliveries,
        SQL.remove_deliveries,
        epoched=False,
    ),
    _erased(
        "subscriptions",
        owners.ITS_OWN,
        subscriptions.SQL.plan,
        subscriptions.SQL.remove,
        user_plan=subscriptions.SQL.plan_of_user,
        epoched=False,
    ),
    TableRules(
        "memories",
        owners.UNLESS_SUMMARY,
        (
            *map(_summaries, ("l1", "l2", "beacon")),
            TableTier(
                "pg.memories",
                "memories",
                SQL.plan_memories,
                SQL.remove_memories,
                user_plan=SQL.plan_memories,
            ),
        ),
    ),
    # Profiles list the interests of nodes; cards are the signed public keys of agents.
    _erased("profiles", "rebuilt", SQL.plan_profiles, SQL.remove_profiles, epoched=False),
    _erased(
        "agent_cards", owners.OF_AGENT_IN_PROJECT, SQL.plan_cards, SQL.remove_cards, epoched=False
    ),
    # The erasure of its project leaves an agent.
    _erased("agents", owners.OF_AGENT, SQL.plan_agents, SQL.remove_agents, epoched=False),
    # The closure is the signed end of an erasure. A tombstone is stable when it is old and all
    # members have acknowledged it.
    TableRules(
        "scopes",
        owners.OF_USER_SCOPE,
        exempt="epochs by handle; the raw id is deleted at the closure",
    ),
    TableRules("erasures", "unowned", exempt="journal of runs: handles, digests and times"),
    TableRules("erasure_holds", "unowned", exempt="hold register: ids, grounds and dates"),
    TableRules("order_answers", "unowned"),
    TableRules(
        "officer_orders", "unowned", exempt="holds and restrictions; the user goes with their end"
    ),
    TableRules(
        "issued_tokens",
        owners.OF_TOKEN,
        exempt="roles and dates of tokens; label and user id are deleted by an erasure",
    ),
    TableRules(
        "clusters",
        "rebuilt",
        exempt="means of several memories: recomputed or dropped without an erased input",
    ),
    TableRules(
        "watched_memories",
        "unowned",
        exempt="ids of the memories that a watcher has, until it has been told of their removal",
    ),
    TableRules("tombstones", "unowned", exempt="ids and stamps that refuse late copies"),
    TableRules(
        "deleted_memories",
        "unowned",
        exempt="hashes of deleted ids, for a day, by which indexes follow the rows",
    ),
    TableRules(
        "followers",
        "unowned",
        exempt="hosts and folders of readers and standbys, and ids of erasures to confirm",
    ),
    TableRules(
        "changed_topics",
        "unowned",
        exempt="transaction numbers, for an hour, by which followers reload caches",
    ),
    TableRules(
        "selected_memories",
        "unowned",
        exempt="ids of erased memories until their tombstones are stable",
    ),
    TableRules("fences", "unowned", exempt="handles and epochs that refuse late copies"),
    TableRules(
        "projects",
        "unowned",
        exempt="name, key and access list of a project: signatures are verified with them",
    ),
    TableRules("members", "unowned", exempt="ids and liveness of nodes"),
    TableRules("sync_marks", "unowned", exempt="tombstone numbers acknowledged between two nodes"),
    TableRules("gossip_floors", "unowned", exempt="clock values"),
    TableRules("horizons", "unowned", exempt="clock values"),
    TableRules(
        "holders",
        "unowned",
        exempt="peers with copies, to be notified: ids until the tombstones are stable",
    ),
    TableRules(
        "outbox",
        "unowned",
        exempt="signed ids, digests and documents in transit; deleted after delivery",
    ),
    # These have no column for a scope or a memory.
    TableRules("erased_imports", "unowned"),
    TableRules("erasure_batches", "unowned"),
    TableRules("erasure_documents", "unowned"),
    TableRules("erasure_items", "unowned"),
    TableRules("erasure_leaves", "unowned"),
    TableRules("erasure_recipients", "unowned"),
    TableRules("erasure_requests", "unowned"),
    TableRules("generations", "unowned"),
    TableRules("ledger", "unowned"),
    TableRules("ledger_copies", "unowned"),
    TableRules("ledger_forks", "unowned"),
    TableRules("ledger_head", "unowned"),
    TableRules("model_usage", "unowned"),
    TableRules("node_files", "unowned"),
    TableRules("node_lease", "unowned"),
    TableRules("node_state", "unowned"),
    TableRules("peers", "unowned"),
    TableRules("providers", "unowned"),
    TableRules("reembeddings", "unowned"),
    TableRules("removal_marks", "unowned"),
    TableRules("schema_migrations", "unowned"),
    TableRules("seen", "unowned"),
    TableRules("subject_requests", "unowned"),
    TableRules("suppressed_texts", "unowned"),
    TableRules("witnessed_heads", "unowned"),
)
"""In the order of removal: referring rows before the rows that they refer to."""

EXEMPT: Final[Mapping[str, str]] = {each.name: each.exempt for each in TABLES if each.exempt}
OWNED: Final[Mapping[str, Ownership]] = {
    each.name: each.backup for each in TABLES if isinstance(each.backup, Ownership)
}
REBUILT: Final = frozenset(each.name for each in TABLES if each.backup == "rebuilt")
