"""Which agents of this node have data for a user, as far as whoever asks may know.

An asker sees a part of the node: a token its agent or project, and a member the projects that it
shares. Of the rest, it learns only whether that has any users at all. The answer is then the same
for every id, so nobody can test for a person, and yet an unseen part never counts as empty when
it could have their data.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Annotated, NamedTuple

import msgspec

from erasure.tier_registry import check_catalog, user_tables
from storage.model import ID_BYTES, AgentId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.user_scope import user_digest

_Id = Annotated[bytes, msgspec.Meta(min_length=ID_BYTES, max_length=ID_BYTES)]


class UserHolder(msgspec.Struct, frozen=True):
    """An agent that has rows, tokens or spooled turns of the user, in one project or in none."""

    agent_id: _Id | None  # None for the token of a project, or of the whole node
    project_id: _Id | None
    shared: Annotated[int, msgspec.Meta(ge=0)]  # how many of the memories are global
    is_held: bool  # a legal hold keeps some of them
    is_user_held: bool = False  # that hold is on the user, and not only on some memories
    agent_name: Annotated[str, msgspec.Meta(max_length=1_000)] | None = None  # if its home answers


class UserHoldings(msgspec.Struct, frozen=True):
    """What a node has for a user. Members send this to each other."""

    holders: list[UserHolder]
    has_unseen_users: bool  # the part that the asker does not see has data of any user
    has_orphan_turns: bool = False  # a hook has spooled the user's turns for no active agent


class SpooledUser(NamedTuple):
    """A user whose turns a hook has recorded, and which are in no table yet."""

    user_id: str
    agent_id: AgentId | None  # None if the agent is unknown or has retired
    project_id: ProjectId | None


async def read_holdings(
    tx: Tx,
    digest: bytes,
    spooled: Collection[SpooledUser],
    *,
    owner_id: bytes | None = None,
    projects: Collection[ProjectId | None] | None = None,
) -> UserHoldings:
    """The holdings for the user with this digest.

    The asker sees what is of the agent or project `owner_id`, and in one of the `projects`, where
    None stands for data outside of any. An argument that is left out sets no limit.
    """
    tables = tuple(table.name for table in user_tables(await check_catalog(tx)))
    sight = user_scopes.Sight(owner_id, projects)
    rows = await user_scopes.holders(tx, tables, digest, sight)
    sees_all = owner_id is None and projects is None
    has_unseen_users = not sees_all and await user_scopes.has_unseen_users(tx, tables, sight)
    holders = {(row[0], row[1]): UserHolder(*row) for row in rows}
    has_orphan_turns = False
    for each in spooled:
        place = (each.agent_id, each.project_id)
        if not sight.includes(*place):
            has_unseen_users = True
        elif user_digest(each.user_id) != digest:
            continue
        elif each.agent_id is None:
            has_orphan_turns = True
        else:
            holders.setdefault(place, UserHolder(*place, shared=0, is_held=False))
    return UserHoldings([*holders.values()], has_unseen_users, has_orphan_turns)
