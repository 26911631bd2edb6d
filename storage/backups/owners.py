"""The rules for whose a row is, which decides the key that encrypts it in a backup.

An owner is an agent, a project and a user, of which each may be absent. Every erasure of an agent,
a project or a user covers whole owners, so it can destroy their keys and no others. A row that
describes a memory belongs to the owner of that memory. `storage.table_registry` gives each table
its rule. Whatever gives a row another owner must log that, as `rows.revisions` does.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from storage.model import ID_BYTES, AgentId, ProjectId, Scope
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


def tokens_of(
    user: UserScope, agents: Mapping[AgentId, ProjectId | None], tag_key: bytes
) -> list[Owners]:
    """The owners of the tokens that a user's erasure ends; `agents` have their present projects."""
    tag = _tag(tag_key, TOKEN + user.digest.hex())
    owner = user.owner
    wider = [Owners(b"", each, tag) for each in {b"", agents.get(owner.id) or b""}]
    # A backup may be from before an agent joined the project.
    members = [Owners(each, None, tag) for each, project in agents.items() if project == owner.id]
    return [Owners(owner.agent_id, owner.project_id, tag), *wider, *members]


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


def _of_memory(otherwise: str = _OF_AGENT, row: str = "t", joins: str = "") -> Ownership:
    """The owner of the memory that `row` names, or `otherwise` if this node lacks the memory."""
    return Ownership(
        f"CASE WHEN m.id IS NULL THEN {otherwise} ELSE {_label_of('m')} END",
        f"{joins} LEFT JOIN memories m ON m.id = {row}.memory_id",
        f"m.id IS NULL OR m.kind NOT IN {_SUMMARIES}",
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

ITS_OWN: Final = Ownership(_label_of("t"))
OF_GRAPH: Final = Ownership(_label_of("g"), "JOIN graphs g ON g.graph_id = t.graph_id")
OF_MEMORY: Final = _of_memory()
OF_MEMORY_OR_NOBODY: Final = _of_memory(_label())
OF_MEMORY_OR_ITS_OWN: Final = _of_memory(_label_of("t"))
OF_DIFF: Final = _of_memory(
    _label("d.agent_id", "d.project_id"), "d", "LEFT JOIN diffs d ON d.diff_id = t.diff_id"
)
OF_SESSION: Final = Ownership(_label_of("s"), "JOIN sessions s ON s.id = t.session_id")
OF_CONTEXT: Final = Ownership(
    _label_of("s"),
    "JOIN session_contexts c ON c.id = t.context_id JOIN sessions s ON s.id = c.session_id",
)
OF_AGENT: Final = Ownership(_label("t.agent_id"))
OF_AGENT_IN_PROJECT: Final = Ownership(_OF_AGENT)
UNLESS_SUMMARY: Final = Ownership(_label_of("t"), condition=f"t.kind NOT IN {_SUMMARIES}")
OF_USER_SCOPE: Final = Ownership(
    _USER_SCOPE,
    "LEFT JOIN agents a ON a.agent_id = t.owner_id",
    anonymous={
        **dict.fromkeys(("ext_id", "user_digest", "owner_kind", "owner_id"), NULL),
        "restricted": b"f",
    },
)
# A token without a record would be valid, and could not be revoked.
OF_TOKEN: Final = Ownership(
    _TOKEN,
    "LEFT JOIN scopes s ON s.scope_id = t.scope_id LEFT JOIN agents a ON a.agent_id = s.ext_id",
    anonymous={"label": b"", "user_id": NULL, "revoked_at": b"now"},
)
