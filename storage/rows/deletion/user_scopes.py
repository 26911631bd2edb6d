"""Users as scopes in the database: their rows, and whether they accept writes.

A user needs no row in `scopes` until they are erased, held or restricted. Unlike an agent, an
erased user accepts writes again once the erasure is certified, so their memories have no epoch:
copies and exports of erased memories are recognised by their timestamps.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Sequence
from datetime import datetime
from functools import cache
from typing import NamedTuple

from storage.errors import Conflict, ScopeErased
from storage.model import AgentId, Handle, Hlc, MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.postgres.queries import Query, compile_query, load
from storage.rows.local import issued_tokens
from storage.user_scope import UserScope, scopes_of_user, user_digest

SQL = load("user_scopes")
PAGE = 5_000  # users
_OF_OWNER = "user_id IS NOT NULL AND (:owner::bytea IS NULL OR :owner IN (agent_id, project_id))"
_IS_SEEN = (
    "(:owner::bytea IS NULL OR :owner IN (agent_id, project_id)) AND "
    "(:projects::bytea[] IS NULL OR coalesce(project_id::bytea, '') = ANY (:projects))"
)
_TOKEN_ROWS = """
    SELECT t.user_id, CASE WHEN s.kind = 'agent' THEN s.ext_id END,
           CASE WHEN s.kind = 'project' THEN s.ext_id ELSE a.project_id END, NULL::bytea, false
    FROM issued_tokens t LEFT JOIN scopes s ON s.scope_id = t.scope_id
    LEFT JOIN agents a ON s.kind = 'agent' AND a.agent_id = s.ext_id
    WHERE t.user_id IS NOT NULL AND (t.scope_id IS NULL OR s.ext_id IS NOT NULL)"""


class UserRestricted(Conflict):
    """The user's data is restricted: nothing is stored for them until the restriction is lifted."""

    code = "user_restricted"


class UserMemory(NamedTuple):
    """What an erasure needs to know about a memory of the user."""

    id: MemoryId
    origin_node: NodeId
    first_hlc: Hlc
    hlc: Hlc
    is_shared: bool  # now or earlier


class UserRows(NamedTuple):
    """How many rows of one table an agent has for a user."""

    user_id: str
    agent_id: AgentId
    project_id: ProjectId | None
    n: int


class Sight(NamedTuple):
    """The rows that somebody may know of; None sets no limit."""

    owner_id: bytes | None  # those of this agent or project
    projects: Collection[ProjectId | None] | None  # those in one of these; None: in no project

    def parameters(self) -> dict[str, object]:
        """The arguments of the condition `_IS_SEEN`."""
        listed = None if self.projects is None else [each or b"" for each in self.projects]
        return {"owner": self.owner_id, "projects": listed}

    def includes(self, agent_id: AgentId | None, project_id: ProjectId | None) -> bool:
        """The condition `_IS_SEEN`, for data that is in no table."""
        is_of_owner = self.owner_id is None or self.owner_id in (agent_id, project_id)
        return is_of_owner and (self.projects is None or project_id in self.projects)


class LostIntent(NamedTuple):
    """An erasure that only the ledger knows."""

    erasure_id: str
    handle: Handle
    epoch: int
    at: datetime  # rounded down to a second


async def check_writable(
    tx: Tx, agent_id: AgentId, project_id: ProjectId | None, user_id: str | None
) -> None:
    """Raises ScopeErased while the user is being erased, UserRestricted while they are restricted.

    Call it after `Scopes.epochs_for_write`, whose lock an erasure or restriction waits for.
    """
    if user_id is None:
        return
    ((erasing, restricted),) = await tx.fetch(
        SQL.state, user=user_digest(user_id), agent=agent_id, project=project_id
    )
    if erasing:
        raise ScopeErased("the user is being erased; try again once the erasure is certified")
    if restricted:
        raise UserRestricted()


async def is_restricted(tx: Tx, user: UserScope, project_id: ProjectId | None) -> bool:
    """Whether the user is restricted for the scope's owner, or for the owner's project."""
    ((_, restricted),) = await tx.fetch(
        SQL.state, user=user.digest, agent=user.owner.id, project=project_id
    )
    return bool(restricted)


async def use_indexes(tx: Tx) -> None:
    """Keep the rest of this transaction from scanning whole tables."""
    await tx.execute(SQL.use_indexes)


async def next_epoch(tx: Tx, handle: Handle) -> tuple[int, bool]:
    """The epoch that an erasure would end now, and whether its erasure is running already."""
    ((epoch, is_running),) = await tx.fetch(SQL.next_epoch, handle=handle)
    return epoch, is_running


async def identify(tx: Tx, scope_id: int, user: UserScope) -> None:
    """Store whose rows a locked scope covers, until `anonymise`."""
    await tx.execute(
        SQL.identify,
        scope_id=scope_id,
        ext_id=user.id,
        user=user.digest,
        owner_kind=user.owner.kind.value,
        owner=user.owner.id,
    )


async def close(tx: Tx, scope_id: int, epoch: int, now: Hlc) -> None:
    """Refuse the writes of a locked and identified scope, and exports from before `now`."""
    await tx.execute(SQL.close, scope_id=scope_id, epoch=epoch, hlc=now)


async def reopen(tx: Tx, scope_id: int, now: Hlc) -> None:
    """Accept the user's writes again, unless one of their erasures is still running."""
    await tx.execute(SQL.reopen, scope_id=scope_id, hlc=now)
    await anonymise(tx)


async def refuse_until(tx: Tx, scope_id: int, now: Hlc) -> None:
    """Refuse turns and exports from before `now`, for a locked and identified scope."""
    await tx.execute(SQL.refuse_until, scope_id=scope_id, hlc=now)
    await anonymise(tx)


async def anonymise(tx: Tx) -> None:
    """Keep only the handles of users who are no longer being erased, restricted or held."""
    await tx.execute(SQL.anonymise)


async def set_restricted(tx: Tx, scope_id: int, *, restricted: bool) -> None:
    """Place or lift the restriction of a locked and identified scope."""
    await tx.execute(SQL.set_restricted, scope_id=scope_id, restricted=restricted)
    await anonymise(tx)


async def end_restrictions(tx: Tx, erased: Scope) -> list[UserScope]:
    """Lift the restrictions of users within an erased scope, unless they still cover memories.

    Returns the users whose restrictions have ended.
    """
    user = erased if isinstance(erased, UserScope) else None
    owner = user.owner if user else erased
    rows = await tx.fetch(SQL.end_restrictions, owner=owner.id, user=user and user.digest)
    await anonymise(tx)
    return [each for row in rows if (each := stored_scope(*row)) is not None]


async def restricted_in_closed(tx: Tx, scope_id: int) -> list[UserScope]:
    """The restricted users of an agent or project that was erased and has not been reopened."""
    rows = await tx.fetch(SQL.restricted_in_closed, scope_id=scope_id)
    return [user for row in rows if (user := stored_scope(*row)) is not None]


async def count_held(tx: Tx, erased: Scope) -> int:
    """The scopes of users within an erased scope that keep their digest for a legal hold."""
    user = erased if isinstance(erased, UserScope) else None
    owner = user.owner if user else erased
    return int(await tx.fetchval(SQL.count_held, owner=owner.id, user=user and user.digest))


async def owners(tx: Tx, table: str, user_id: str) -> list[tuple[AgentId, ProjectId | None]]:
    """The agents and projects that have rows of a user in a table of the catalog."""
    rows = await tx.fetch(_owners(table), user=user_digest(user_id))
    return [(row["agent_id"], row["project_id"]) for row in rows]


async def holders(
    tx: Tx, tables: tuple[str, ...], digest: bytes, sight: Sight
) -> list[tuple[AgentId | None, ProjectId | None, int, bool, bool, str | None]]:
    """The agents and projects in sight that have tokens of a user, or rows in these tables.

    Each comes with the number of its global memories, whether a legal hold keeps a memory, whether
    that hold is on the user, and the name of an agent of this node.
    """
    await use_indexes(tx)
    rows = await tx.fetch(_holders(tables), user=digest, **sight.parameters())
    return [tuple(row) for row in rows]


async def has_unseen_users(tx: Tx, tables: tuple[str, ...], sight: Sight) -> bool:
    """Whether any user has a token out of sight, or such a row. If not, reads all users' rows."""
    return bool(await tx.fetchval(_unseen(tables), **sight.parameters()))


async def ids_containing(
    tx: Tx, table: str, text: str, owner_id: bytes | None, limit: int
) -> list[str]:
    """The shortest user ids in a table that contain a text, in any letter case and Unicode form.

    `owner_id` limits them to one agent or project. Reads the whole table.
    """
    rows = await tx.fetch(_containing(table), text=text, owner=owner_id, limit=limit)
    return [row["user_id"] for row in rows]


async def possible_spellings(tx: Tx, table: str, folded: str, owner_id: bytes | None) -> list[str]:
    """The user ids in a table that are `folded` in lower case and trimmed, or are not ASCII.

    `owner_id` limits them to one agent or project. Reads every id in the table.
    """
    rows = await tx.fetch(_possible_spellings(table), folded=folded, owner=owner_id)
    return [row["user_id"] for row in rows]


async def rows_by_agent(
    tx: Tx, table: str, user_ids: Sequence[str], owner_id: bytes | None
) -> list[UserRows]:
    """Count the rows of these users in a table; with `owner_id`, those of one agent or project."""
    rows = await tx.fetch(_by_agent(table), users=[*map(user_digest, user_ids)], owner=owner_id)
    return [UserRows(*row) for row in rows]


async def memories(tx: Tx, user: UserScope) -> list[UserMemory]:
    """The user's memories in any state, by id."""
    rows = await tx.fetch(SQL.memories, user=user.digest, owner=user.owner.id)
    return [UserMemory(*row) for row in rows]


async def has_unerased(tx: Tx, user: UserScope, until: Hlc) -> bool:
    """Whether the user has a memory that was stored up to `until` and has no tombstone."""
    return bool(
        await tx.fetchval(SQL.has_unerased, user=user.digest, owner=user.owner.id, hlc=until)
    )


async def projects(tx: Tx, user: UserScope) -> list[ProjectId]:
    """The projects whose members may have data in the scope."""
    if user.owner.project_id is not None:
        return [user.owner.project_id]
    rows = await tx.fetch(SQL.projects, user=user.digest, owner=user.owner.id)
    return sorted(row["project_id"] for row in rows)


async def usage(tx: Tx, user: UserScope, node_id: NodeId) -> tuple[int, int]:
    """The number of the user's memories whose home is this node, and their bytes."""
    ((count, size),) = await tx.fetch(
        SQL.usage, user=user.digest, owner=user.owner.id, node_id=node_id
    )
    return int(count), int(size)


async def tokens(tx: Tx, user: UserScope) -> list[str]:
    """The ids of the user's tokens that give access to the scope."""
    rows = await tx.fetch(SQL.tokens, user=user.digest, owner=user.owner.id)
    return [row["token_id"] for row in rows]


async def revoke_tokens(tx: Tx, user: UserScope, now: datetime) -> None:
    """Revoke those tokens; their rows stay, without the user's id and the label."""
    if ids := await tokens(tx, user):
        for token_id in ids:
            await issued_tokens.revoke(tx, token_id, now)
        await tx.execute(SQL.anonymise_tokens, ids=ids)


async def count_rows(
    tx: Tx,
    table: str,
    user: UserScope,
    memory_column: str | None = None,
    kept: Sequence[MemoryId] = (),
) -> int:
    """The user's rows in a table of the catalog, except those of the `kept` memories."""
    others = {"kept": list(kept)} if memory_column else {}
    query = _count(table, memory_column)
    return int(await tx.fetchval(query, user=user.digest, owner=user.owner.id, **others))


async def all_users(tx: Tx, table: str) -> AsyncIterator[UserScope]:
    """The scopes of all users in a table of the catalog; reads the whole table."""
    async for rows in tx.pages(_distinct(table), PAGE):
        for agent_id, project_id, user_id in rows:
            for user in scopes_of_user(agent_id, project_id, user_id):
                yield user


async def lost_intents(tx: Tx) -> list[LostIntent]:
    """Erasures that only the ledger knows and that may be of users, oldest first."""
    return [LostIntent(*row) for row in await tx.fetch(SQL.unknown_intents)]


def stored_scope(
    kind: str | None, owner_id: bytes | None, digest: bytes | None
) -> UserScope | None:
    """The user in the columns of a row of `scopes`; None when only the handle is left."""
    if kind is None or owner_id is None or digest is None:
        return None
    return UserScope.of_digest(Scope(ScopeKind(kind), owner_id), digest)


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


@cache
def _count(table: str, memory_column: str | None) -> Query:
    text = (
        f"SELECT count(*) FROM {_quoted(table)} WHERE user_id IS NOT NULL "  # noqa: S608
        "AND user_digest(user_id) = :user AND :owner IN (agent_id, project_id)"
    )
    if memory_column is not None:
        text += f" AND ({_quoted(memory_column)} = ANY (:kept::bytea[])) IS NOT TRUE"
    return compile_query(f"count_user_{table}", text)


@cache
def _owners(table: str) -> Query:
    text = f"SELECT DISTINCT agent_id, project_id FROM {_quoted(table)} "  # noqa: S608
    text += "WHERE user_id IS NOT NULL AND user_digest(user_id) = :user"
    return compile_query(f"owners_in_{table}", text)


def _rows_of_users(tables: Sequence[str]) -> str:
    """The rows of all users in these tables, and their tokens, as one relation."""
    parts = [_TOKEN_ROWS]
    for table in tables:
        of_memory = (
            "id::bytea, visibility = 'global'" if table == "memories" else "NULL::bytea, false"
        )
        parts.append(
            f"SELECT user_id, agent_id, project_id, {of_memory} FROM {_quoted(table)} "  # noqa: S608
            "WHERE user_id IS NOT NULL"
        )
    return f"({' UNION ALL '.join(parts)}) r (user_id, agent_id, project_id, memory_id, is_global)"


@cache
def _holders(tables: tuple[str, ...]) -> Query:
    text = (
        "SELECT agent_id, project_id, count(*) FILTER (WHERE is_global) AS shared, "  # noqa: S608
        "bool_or(memory_id IS NOT NULL AND is_held(memory_id, agent_id, project_id)) AS is_held, "
        "bool_or(EXISTS (SELECT FROM erasure_holds h JOIN scopes s USING (scope_id) "
        "WHERE h.memory_id = r.memory_id AND h.released_at IS NULL AND s.kind = 'user')), "
        "(SELECT a.name FROM agents a WHERE a.agent_id = r.agent_id) "
        f"FROM {_rows_of_users(tables)} WHERE user_digest(user_id) = :user AND {_IS_SEEN} "
        "GROUP BY agent_id, project_id ORDER BY agent_id, project_id"
    )
    return compile_query("holders_of_user", text)


@cache
def _unseen(tables: tuple[str, ...]) -> Query:
    rows = f"SELECT FROM {_rows_of_users(tables)} WHERE ({_IS_SEEN}) IS NOT TRUE"
    return compile_query("has_unseen_users", f"SELECT EXISTS ({rows})")


@cache
def _distinct(table: str) -> Query:
    text = f"SELECT DISTINCT agent_id, project_id, user_id FROM {_quoted(table)}"  # noqa: S608
    return compile_query(f"users_of_{table}", f"{text} WHERE user_id IS NOT NULL")


def _with_ids(table: str) -> str:
    """With MATERIALIZED, a query folds each id once, instead of once for each of its rows."""
    ids = f"SELECT DISTINCT user_id FROM {_quoted(table)} WHERE {_OF_OWNER}"  # noqa: S608
    return f"WITH ids AS MATERIALIZED ({ids})"


@cache
def _containing(table: str) -> Query:
    folded = "lower(upper(normalize({}, NFKC) COLLATE unicode_case))".format
    text = (
        f"{_with_ids(table)} SELECT user_id FROM ids "  # noqa: S608
        f"WHERE strpos({folded('user_id')}, {folded(':text::text')}) > 0 "
        'ORDER BY length(user_id), user_id COLLATE "C" LIMIT :limit'
    )
    return compile_query(f"similar_users_in_{table}", text)


@cache
def _possible_spellings(table: str) -> Query:
    text = (
        f"{_with_ids(table)} SELECT user_id FROM ids "  # noqa: S608
        'WHERE lower(btrim(user_id) COLLATE "C") = :folded::text '
        "OR octet_length(user_id) > length(user_id)"
    )
    return compile_query(f"possible_spellings_in_{table}", text)


@cache
def _by_agent(table: str) -> Query:
    text = (
        f"SELECT user_id, agent_id, project_id, count(*) FROM {_quoted(table)} "  # noqa: S608
        f"WHERE {_OF_OWNER} AND user_digest(user_id) = ANY (:users::bytea[]) "
        "GROUP BY user_id, agent_id, project_id"
    )
    return compile_query(f"rows_of_users_in_{table}", text)
