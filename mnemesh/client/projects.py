"""A project as a team: its agents on this node, tickets for further nodes, and its users.

    launch = await client.project("launch")
    researcher = await launch.agent("researcher")
    ticket = await launch.invite(listen="0.0.0.0:3851")

`project` and `agent` read before they write, so repeating them needs no permission but `recall`.
"""

from __future__ import annotations

import math
import uuid
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, Generic, NamedTuple, TypeVar, cast

import msgspec

from mnemesh.client.arguments import Lifetime, Moment, lifetime_ms, user_text, wrong_type
from mnemesh.client.destination import Destination
from mnemesh.client.exceptions import Refused
from mnemesh.client.wire.messages import Welcome
from mnemesh.generated.operations import Api

if TYPE_CHECKING:
    from mnemesh import types

C = TypeVar("C")  # a client

TICKET_TTL_S: Final = 3_600
_ABSENT: Final = ("not_found", "forbidden", "scope_erased")
"""The errors of a lookup after which the client tries to create what it has looked for.

A token of one project cannot tell a missing name from one outside its scope. The refusal to create
it then names the permission that the token lacks."""


class ProjectAgent(NamedTuple):
    """The agent that a client acts for, in place of that of its connection."""

    raw_id: bytes
    name: str

    @property
    def id(self) -> str:
        return str(uuid.UUID(bytes=self.raw_id))


class Project(Generic[C]):
    """A team of agents that share their memories; `project` and `join` return it."""

    name: str
    id: str  # a UUID, the same on every node

    def __init__(
        self, api: Api, info: types.ProjectInfo, client_of: Callable[[ProjectAgent], C]
    ) -> None:
        self._api = api
        self._client_of = client_of
        self._info = info
        self.name = info.name
        self.id = info.id

    def __repr__(self) -> str:
        return f"Project(name={self.name!r}, id={self.id!r})"

    async def agent(
        self, name: str, *, description: str | None = None, group: str | None = None
    ) -> C:
        """A client for the agent with this name, which reads its colleagues and shares with them.

        The agent is created on this node if it does not exist, and starts again if it has retired.
        The client shares the connections of the one that returned this project, and needs no
        closing. Creating or changing an agent needs the permission `admin`.

        `description`: the subjects that concern the agent, which a `watch` delivers by default.
        `group`: from now on, the agent reads only the colleagues in this group, on any node.

        Raises Refused with the code `conflict` for an agent of another project.
        """
        if not isinstance(name, str):
            raise wrong_type("name", "a string", name)
        try:
            known = await self._api.get_agent(name)
        except Refused as error:
            if error.code not in _ABSENT:
                raise
            known = None
        if known is None or not self._is_ready(known, description, group):
            if group is None and known is not None and known.read_policy == "group":
                group = known.policy_group
            known = await self._api.put_agent(
                name if known is None else known.name,
                description=description,
                project=self.id,
                read_policy="shared" if group is None else "group",
                policy_group=group,
            )
        return self._client_of(ProjectAgent(uuid.UUID(known.id).bytes, known.name))

    def _is_ready(self, agent: types.AgentInfo, description: str | None, group: str | None) -> bool:
        """Whether an agent needs no change. Raises Refused for one of another project."""
        if agent.project_id not in (None, self.id):
            raise Refused(
                "conflict",
                f"the agent {agent.name} belongs to the project {agent.project}; choose another "
                "name, or move the agent with `api.put_agent`",
                False,
            )
        reads_colleagues = agent.project_id == self.id and agent.read_policy != "isolated"
        if group is not None and (agent.read_policy, agent.policy_group) != ("group", group):
            return False
        return reads_colleagues and description in (None, agent.description)

    async def invite(
        self,
        *,
        listen: str | None = None,
        advertise: str | None = None,
        ttl_s: Lifetime = TICKET_TTL_S,
        uses: int = 1,
    ) -> str:
        """A ticket with which `uses` nodes can `join` within `ttl_s` seconds; keep it secret.

        Needs the permission `admin`, and a node that holds the project's key.

        `listen`: the `HOST:PORT` at which this node accepts peers from now on, such as
        "0.0.0.0:3851". `advertise`: the address at which they reach it, if that is not one of the
        machine's own, as on most cloud servers. Both are saved in the node's agent.yaml.
        """
        ttl_ms = lifetime_ms(ttl_s)
        seconds = None if ttl_ms is None else math.ceil(ttl_ms / 1000)
        if listen is not None or advertise is not None:
            await self._api.configure_gossip(listen=listen, advertise=advertise)
        issued = await self._api.issue_ticket(self.id, ttl_seconds=seconds, uses=uses)
        return issued.ticket

    async def erase_user(
        self,
        user_id: str,
        *,
        basis: str | None = None,
        by: str | None = None,
        request_date: Moment | None = None,
        request_id: str | None = None,
        dry_run: bool = False,
        wait: bool = True,
    ) -> types.ErasureInfo:
        """Erase a user for every agent of the project, on every node.

        Check the result's `complete`. The result and the options are as for a client's
        `erase_user`. Needs the permission `erase`, and a node that holds the project's key.
        """
        return await self._api.erase_user(
            user_text(user_id),
            project=self.id,
            basis=cast("Any", basis),
            by=by,
            request_date=request_date,
            request_id=request_id,
            dry_run=dry_run,
            wait=wait,
        )


async def find_or_create(api: Api, name: str) -> types.ProjectInfo:
    """The project with this name or id; a missing one is created."""
    if not isinstance(name, str):
        raise wrong_type("name", "a string", name)
    try:
        return await api.get_project(name)
    except Refused as error:
        if error.code not in _ABSENT:
            raise
    return await api.create_project(name, exist_ok=True)


def welcome_of(destination: Destination, agent: ProjectAgent | None) -> Welcome | None:
    """What the node has told its client, with the name of the agent that the client acts for."""
    welcome = destination.welcome
    if welcome is None or agent is None:
        return welcome
    return msgspec.structs.replace(welcome, agent=agent.name)
