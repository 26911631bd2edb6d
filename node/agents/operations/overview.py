"""What an agent has stored: its end users and speakers, and how many memories and sessions."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Annotated, Final

from msgspec import UNSET
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    CURSOR,
    EARLIEST,
    MAX_VALUES,
    AllUsers,
    IncludeGeneral,
    Input,
    Name,
    Names,
    SearchText,
    User,
    clamped,
    converted,
    cursor_time,
    described,
)
from node.api.operation import Call, operation
from node.api.results import CursorPage, Result, Time, UsedLimit
from node.api.route import Route
from node.validation import expected
from storage.content import normal_label
from storage.model import iso_time
from storage.rows.memory import overview
from storage.rows.memory.overview import UserPlace
from storage.users import EVERYONE

_CURSOR: Final = re.compile("([0-9]{1,17})-([0-9a-f]{32})")


def _write_cursor(place: UserPlace) -> str:
    return f"{(place.active_at - EARLIEST) // timedelta(microseconds=1)}-{place.digest.hex()}"


def _read_cursor(text: str) -> UserPlace:
    match = _CURSOR.fullmatch(text)
    if match is None:
        raise expected(CURSOR)
    return UserPlace(cursor_time(int(match[1])), bytes.fromhex(match[2]))


UserCursor = Annotated[
    UserPlace,
    converted(
        Annotated[str, Field(max_length=256), described(pattern=f"^{_CURSOR.pattern}$")],
        _read_cursor,
    ),
]


@dataclass(slots=True, kw_only=True)
class UsersQuery(Input):
    """A page of an agent's users. `contains` is a part of their ids, in any letter case."""

    agent_id: Name | None = None
    contains: SearchText = ""
    cursor: UserCursor | None = None
    limit: Annotated[int, clamped(50, 1, 200)] = 50


@dataclass(slots=True, kw_only=True)
class TotalsQuery(Input):
    """Whose memories and sessions are counted, as for their lists."""

    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    all_users: AllUsers = False


@dataclass(slots=True, kw_only=True)
class SpeakersQuery(TotalsQuery):
    """Names of speakers in any letter case, and whose memories are searched for them."""

    who: Names = ()


class Speakers(Result):
    """Speakers as they are stored."""

    speakers: list[str]


class UserInfo(Result):
    """An end user. `memories` includes the turns of their sessions.

    `active_at` is the time of their newest memory, or of the last activity in a session.
    """

    user_id: str
    memories: int
    sessions: int
    active_at: Time


class UserPage(CursorPage):
    """A page of users; `total` counts those of all pages."""

    users: list[UserInfo]
    total: int
    limit: UsedLimit = UNSET


class Totals(Result):
    """Numbers of memories and sessions; `active_at` is null if there are none."""

    memories: int
    sessions: int
    active_at: Time | None


@operation(
    (Permission.ALL_USERS, Permission.ERASE),
    Route("GET", "/api/users"),
    rate="recall",
    reach="within",
)
async def list_users(call: Call, given: UsersQuery) -> UserPage:
    """The end users that an agent has memories or sessions for, the most recently active first.

    Users who are restricted or being erased are left out.
    """
    services = call.services
    viewer = services.agents.viewer(replace(call.viewer(given.agent_id), users=EVERYONE))
    await services.spool.catch_up()
    rows, total = await services.db.read(
        overview.users, viewer, services.index.now(), given.contains, given.cursor, given.limit + 1
    )
    shown = rows[: given.limit]
    return UserPage(
        [
            UserInfo(row.user_id, row.memories, row.sessions, iso_time(row.place.active_at))
            for row in shown
        ],
        total,
        given.limit,
        next_cursor=_write_cursor(shown[-1].place) if len(rows) > given.limit else UNSET,
    )


@operation(Permission.RECALL, Route("GET", "/api/totals"), rate="recall", reach="within")
async def totals(call: Call, given: TotalsQuery) -> Totals:
    """Count the memories that an agent may read, and its sessions."""
    services = call.services
    viewer = services.agents.viewer(call.viewer(given.agent_id))
    found = await services.db.read(overview.totals, viewer, services.index.now())
    return Totals(found.memories, found.sessions, iso_time(found.active_at))


@operation(Permission.RECALL, Route("GET", "/api/speakers"), rate="recall", reach="within")
async def find_speakers(call: Call, given: SpeakersQuery) -> Speakers:
    """The stored spellings of speakers' names, for the filter `who`, which compares exactly."""
    services = call.services
    viewer = services.agents.viewer(call.viewer(given.agent_id))
    names = [normal_label(name, "who") for name in given.who]
    now = services.index.now()
    return Speakers(await services.db.read(overview.speakers, viewer, now, names, MAX_VALUES))
