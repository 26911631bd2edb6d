"""Whose rows each table has, which decides the key that encrypts them in a backup.

An owner is an agent, a project and a user, of which each may be absent. Every erasure of an agent,
a project or a user covers whole owners, so it can destroy their keys and no others. A row that
describes a memory belongs to the owner of that memory. Every table must be listed here: a backup
refuses one that is not.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Final, NamedTuple

from storage.model import ID_BYTES, ProjectId, Scope
from storage.user_scope import UserScope

NOBODY: Final = b"::"
"""The label of rows that outlast every erasure; others are `AGENT:PROJECT:USER` in hex."""
ERASED: Final = b"-"
"""The label of rows whose owner's key is destroyed already."""
TOKEN: Final = "t"
"""Precedes the user in the label of a token, since more erasures cover it than cover their data."""
NULL: Final = rb"\N"


class Owner(NamedTuple):
    """An owner as the keyring names it: an absent part is empty, and the user is a keyed hash."""

    agent: bytes = b""
    project: bytes = b""
    user: bytes = b""

    @classmethod
    def of_label(cls, label: bytes, tag_key: bytes) -> Owner:
        agent, project, user = label.decode("ascii").split(":")
        return cls(bytes.fromhex(agent), bytes.fromhex(project), _tag(tag_key, user))


class Owners(NamedTuple):
    """The owners with these parts; None stands for any."""

    agent: bytes | None = None
    project: bytes | None = None
    user: bytes | None = None

    def covers(self, owner: Owner) -> bool:
        return all(wanted in (None, part) for wanted, part in zip(self, owner, strict=True))


def data_of(scope: Scope, tag_key: bytes) -> Owners:
    """The owners of the data of an agent, a project or a user."""
    if isinstance(scope, UserScope):
        owner = scope.owner
        return Owners(owner.agent_id, owner.project_id, _tag(tag_key, scope.digest.hex()))
    assert scope.agent_id or scope.project_id, "a list of memories has no key"
    return Owners(scope.agent_id, scope.project_id)


def tokens_of(user: UserScope, project: ProjectId | None, tag_key: bytes) -> list[Owners]:
    """The owners of the tokens that a user's erasure ends; `project` is that of their agent."""
    tag = _tag(tag_key, TOKEN + user.digest.hex())
    wider = [Owners(b"", each, tag) for each in {b"", project or b""}]
    return [Owners(user.owner.agent_id, user.owner.project_id, tag), *wider]


def _tag(tag_key: bytes, user: str) -> bytes:
    return hmac.digest(tag_key, user.encode("ascii"), "sha256")[:ID_BYTES] if user else b""


@dataclass(frozen=True, slots=True)
class Ownership:
    """How to find the owner of a row, which the SQL calls `t`."""

    label: str
    joins: str = ""
    condition: str = "true"  # other rows are left out
    cleared: tuple[str, ...] = ()  # columns that are stored as NULL
    # If the row must outlast its owner: the columns that then change, in the text form of COPY.
    anonymous: Mapping[str, bytes] = field(default_factory=dict)


def _label(agent: str = "NULL", project: str = "NULL", user: str = "NULL") -> str:
    return f"concat(encode({agent}, 'hex'), ':', encode({project}, 'hex'), ':', {user})"


def _user(column: str) -> str:
    return f"encode(user_digest({column}), 'hex')"


def _label_of(row: str) -> str:
    return _label(f"{row}.agent_id", f"{row}.project_id", _user(f"{row}.user_id"))


_SUMMARIES: Final = "('l1', 'l2', 'beacon')"
_OF_AGENT: Final = _label("t.agent_id", "t.project_id")
_ITS_OWN: Final = Ownership(_label_of("t"))
_OF_GRAPH: Final = Ownership(_label_of("g"), "JOIN graphs g ON g.graph_id = t.graph_id")


def _of_memory(
    otherwise: str = _OF_AGENT, row: str = "t", joins: str = "", cleared: tuple[str, ...] = ()
) -> Ownership:
    """The owner of the memory that `row` names, or `otherwise` if this node lacks the memory."""
    return Ownership(
        f"CASE WHEN m.id IS NULL THEN {otherwise} ELSE {_label_of('m')} END",
        f"{joins} LEFT JOIN memories m ON m.id = {row}.memory_id",
        f"m.id IS NULL OR m.kind NOT IN {_SUMMARIES}",
        cleared,
    )


# The scope of a user has a plain hash of their id while they are restricted, held or being erased.
# The erasure of a user in a project also ends their restriction for an agent of that project,
# unless the agent has memories of them elsewhere. A legal hold keeps the hash.
_USER_SCOPE: Final = f"""CASE
    WHEN t.user_digest IS NULL OR EXISTS (
        SELECT FROM erasure_holds h WHERE h.scope_id = t.scope_id AND h.released_at IS NULL)
    THEN '{NOBODY.decode()}'
    WHEN t.open_epoch IS NULL AND EXISTS (
        SELECT FROM erasures e WHERE e.scope_id = t.scope_id AND e.state = 'verified')
    THEN '{ERASED.decode()}'
    WHEN t.owner_kind = 'project'
    THEN {_label("NULL", "t.owner_id", "encode(t.user_digest, 'hex')")}
    WHEN EXISTS (
        SELECT FROM memories m WHERE m.user_id IS NOT NULL AND user_digest(m.user_id) = t.user_digest
        AND m.agent_id = t.owner_id AND m.project_id IS DISTINCT FROM a.project_id)
    THEN {_label("t.owner_id", "NULL", "encode(t.user_digest, 'hex')")}
    ELSE {_label("t.owner_id", "a.project_id", "encode(t.user_digest, 'hex')")} END"""  # noqa: E501
_TOKEN: Final = _label(
    "CASE s.kind WHEN 'agent' THEN s.ext_id END",
    "CASE WHEN s.kind = 'project' THEN s.ext_id WHEN t.user_id IS NOT NULL THEN a.project_id END",
    f"'{TOKEN}' || {_user('t.user_id')}",
)

OWNED: Final[Mapping[str, Ownership]] = MappingProxyType(
    {
        "memories": Ownership(_label_of("t"), condition=f"t.kind NOT IN {_SUMMARIES}"),
        "embeddings": _of_memory(cleared=("cluster_id",)),
        "memory_history": _of_memory(_label_of("t")),
        "memory_accesses": _of_memory(_label()),
        "memory_jobs": _of_memory(),
        "diffs": _of_memory(),
        "diff_marks": _of_memory(
            _label("d.agent_id", "d.project_id"), "d", "LEFT JOIN diffs d ON d.diff_id = t.diff_id"
        ),
        "withdrawals": _of_memory(),
        "deliveries": _of_memory(_label()),
        **dict.fromkeys(("recall_log", "a2a_tasks", "sessions", "graphs"), _ITS_OWN),
        "session_contexts": Ownership(_label_of("s"), "JOIN sessions s ON s.id = t.session_id"),
        "session_memories": Ownership(
            _label_of("s"),
            "JOIN session_contexts c ON c.id = t.context_id JOIN sessions s ON s.id = c.session_id",
        ),
        **dict.fromkeys(
            (
                *("derived_memories", "entities", "entity_aliases", "entity_aspects"),
                *("entity_attributes", "entity_communities", "entity_comparisons"),
                *("entity_dependencies", "entity_dependency_history", "epistemic_assertions"),
                *("memory_entity_mentions", "memory_hints", "ontology_contradictions"),
                *("ontology_proposals", "task_meta"),
            ),
            _OF_GRAPH,
        ),
        "agents": Ownership(_label("t.agent_id")),  # the erasure of its project leaves an agent
        "agent_cards": Ownership(_OF_AGENT),
        "scopes": Ownership(
            _USER_SCOPE,
            "LEFT JOIN agents a ON a.agent_id = t.owner_id",
            anonymous={
                **dict.fromkeys(("ext_id", "user_digest", "owner_kind", "owner_id"), NULL),
                "restricted": b"f",
            },
        ),
        # A token without a record would be valid, and could not be revoked.
        "issued_tokens": Ownership(
            _TOKEN,
            "LEFT JOIN scopes s ON s.scope_id = t.scope_id"
            " LEFT JOIN agents a ON a.agent_id = s.ext_id",
            anonymous={"label": b"", "user_id": NULL, "revoked_at": b"now"},
        ),
    }
)

REBUILT: Final = frozenset({"clusters", "profiles"})
"""Tables whose rows mix owners. They are left out, as are the summaries among the memories."""

UNOWNED: Final = frozenset(
    {
        *("changed_topics", "deleted_memories", "erasure_batches", "erasure_documents"),
        *("erasure_holds", "erasure_items", "erasure_leaves", "erasure_recipients"),
        *("erasure_requests", "erasures", "fences", "followers", "generations", "gossip_floors"),
        *("holders", "ledger", "ledger_copies", "ledger_forks", "ledger_head", "members"),
        *("model_usage", "node_files", "node_lease", "node_state", "outbox", "peers", "projects"),
        *("providers", "reembeddings", "schema_migrations", "seen", "selected_memories"),
        *("subject_requests", "suppressed_texts", "sync_marks", "tombstones", "witnessed_heads"),
    }
)
"""Tables with the node's own state, ids and evidence, but no text of an agent or a user."""
