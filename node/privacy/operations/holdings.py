"""What this node holds about an agent: counts, readers, replicas and retention, but no content."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Final

import msgspec
from msgspec import UNSET, structs

from erasure import requests
from erasure.erasure_context import State
from erasure.progress import read_outcome
from erasure.tier_registry import MEMORY_TIERS, check_catalog, has_rows, scope_counts
from gossip import views
from node.agents.operations.agents import AgentName
from node.api.operation import Call, operation, project_label
from node.api.results import Omittable, Result, Time
from node.api.route import Route
from node.privacy.operations.erasures import READERS, ScopeInput, find_scope
from node.privacy.operations.names import agent_name
from node.privacy.periods import reported_periods
from node.privacy.viewers import find_viewers
from storage.errors import NotFound, NotHome, ScopeErased
from storage.model import (
    AgentId,
    Handle,
    MemoryKind,
    Scope,
    ScopeKind,
    id_text,
    iso_time,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, holdings, scopes
from storage.rows.deletion.holdings import Inventory
from storage.rows.knowledge import graphs

MAX_ERASURES: Final = 50


@dataclass(frozen=True, slots=True)
class AgentErasure:
    """An erasure of the agent."""

    erasure_id: str
    state: str
    requested_at: datetime
    due_by: datetime

    @property
    def is_pending(self) -> bool:
        """Whether it still runs or waits for the peers' signed confirmations."""
        return self.state != State.CLOSED


@dataclass(frozen=True, slots=True)
class HeldRecords:
    """The stored data about an agent, read in one snapshot."""

    memories: Inventory = field(default_factory=Inventory)
    records: tuple[tuple[str, int], ...] = ()  # (`pg.TABLE`, rows with the agent's id)
    erasures: Sequence[AgentErasure] = ()


class MemoryGroup(Result):
    """Memories that have the same agent, kind, visibility, project and state."""

    agent: str
    kind: str
    visibility: str
    project: str | None
    state: str
    count: int
    oldest: Time
    newest: Time
    expiring: int


class Reader(Result):
    """An agent of the node, and how many of the memories it may read."""

    agent: str
    memories: int


class CopiesAtPeer(Result):
    """Copies at a peer; `possible` ones were not acknowledged, or may have come from a third."""

    node_id: str
    address: str | None
    stored: int
    possible: int


class CoveringHold(Result):
    """A legal hold on some of the memories."""

    hold: int
    covers: str
    ground: str
    placed_by: str
    placed_at: Time


class RetentionPeriod(Result):
    """How long a category of data is kept and why; `rule` is the configuration key."""

    category: str
    purpose: str
    kept: str
    note: str
    rule: str


class Holdings(Result):
    """Memories by group, their readers, copies at peers, legal holds and retention."""

    memories: list[MemoryGroup]
    readers: list[Reader]
    copies: list[CopiesAtPeer]
    holds: list[CoveringHold]
    retention: list[RetentionPeriod]


class PastErasure(Result):
    """An erasure of the agent; it is `pending` until it closes, even if not `confirmed`."""

    erasure_id: str
    state: str
    pending: bool
    requested_at: Time
    due_by: Time
    outcome: Omittable[str] = UNSET  # in plain words, as in the list of erasures
    confirmed: Omittable[bool | None] = UNSET  # by every node that was asked; null on a peer


class AgentReport(Holdings):
    """What a node holds about an agent: counts, names and dates, but no content."""

    agent: str
    id: str | None  # None when only the hash of an erased agent's name is left
    state: str  # active, retired, removed, erased, or elsewhere for an agent of another node
    project: str | None
    read_policy: str | None
    node_id: str
    at: Time
    since: Time | None
    records: dict[str, int]  # rows with the agent's id, by table
    erasures: list[PastErasure]


@operation(READERS, Route("GET", "/api/agents/{name}/report"), rate="admin", reach="exact")
async def report_agent(call: Call, given: AgentName) -> AgentReport:
    """What this node holds about an agent, who may read it, and how long it is kept."""
    scope = await find_scope(call, ScopeInput(kind=ScopeKind.AGENT, id=given.name))
    now = call.services.local.wall()
    if isinstance(scope, str):  # the agent is erased, and this is the id of its erasure
        found = await call.services.db.read(_read_erased, call, scope, now)
        return await _report(call, given.name, None, found, now)
    found = await call.services.db.read(_read, call, scope, now)
    return await _report(call, given.name, scope.id, found, now)


async def _report(
    call: Call, name: str, agent_id: AgentId | None, found: HeldRecords, now: datetime
) -> AgentReport:
    services = call.services
    groups = found.memories.groups
    profile = None if agent_id is None else services.agents.known(agent_id)
    readers = () if agent_id is None else find_viewers(services.agents, groups)
    periods = reported_periods(
        services.index,
        services.reloader.current,
        found.memories,
        sees_whole_node=call.credential.bound is None,
    )
    since = min((each.oldest for each in groups if each.kind == MemoryKind.CELL), default=None)
    return AgentReport(
        **structs.asdict(
            describe_holdings(call, found.memories, readers, periods, partial(agent_name, services))
        ),
        agent=profile.name if profile else name,
        id=None if agent_id is None else id_text(agent_id),
        state="erased" if agent_id is None else _state(call, agent_id),
        project=None if profile is None else project_label(services, profile.project_id),
        read_policy=None if profile is None else profile.read_policy.value,
        node_id=services.local.node_id.hex(),
        at=iso_time(now),
        since=iso_time(since),
        records=dict(found.records),
        erasures=await past_erasures(call, found.erasures),
    )


async def past_erasures(call: Call, found: Sequence[AgentErasure]) -> list[PastErasure]:
    return [
        PastErasure(
            erasure_id=each.erasure_id,
            state=each.state,
            pending=each.is_pending,
            requested_at=iso_time(each.requested_at),
            due_by=iso_time(each.due_by),
            outcome=await read_outcome(call.services.erasure, each.erasure_id),
            confirmed=(await requests.status(call.services.erasure, each.erasure_id)).confirmed,
        )
        for each in found
    ]


def describe_holdings(
    call: Call,
    found: Inventory,
    readers: Sequence[tuple[str, int]],
    periods: Sequence[Mapping[str, str]],
    name_of: Callable[[AgentId], str],
) -> Holdings:
    """The part that the reports about an agent and about a person have in common."""
    addresses = {each.node_id: each.address for each in views.members(call.services.mesh)}
    return Holdings(
        memories=[
            MemoryGroup(
                agent=name_of(each.agent_id),
                kind=each.kind,
                visibility=each.visibility,
                project=project_label(call.services, each.project_id),
                state=each.state,
                count=each.n,
                oldest=iso_time(each.oldest),
                newest=iso_time(each.newest),
                expiring=each.expiring,
            )
            for each in found.groups
        ],
        readers=[Reader(name, count) for name, count in readers],
        copies=[
            CopiesAtPeer(
                each.peer_id.hex(), addresses.get(each.peer_id), each.stored, each.possible
            )
            for each in found.copies
        ],
        holds=[
            CoveringHold(
                one.hold_id, one.covers, one.ground, one.placed_by, iso_time(one.placed_at)
            )
            for one in found.holds
        ],
        retention=msgspec.convert(periods, list[RetentionPeriod]),
    )


async def _read(tx: Tx, call: Call, scope: Scope, now: datetime) -> HeldRecords:
    """Count the agent's rows and list its erasures. Raises NotFound if no table has its id."""
    if not await has_rows(tx, call.services.local, scope):
        raise NotFound("agent not found")
    counted = Counter[str]()
    for table, column in scope_counts(await check_catalog(tx), "agent_id"):
        counted[f"pg.{table}"] += await scopes.count_by_id(tx, table, column, scope.id)
    for table, number in (await graphs.count_rows(tx, scope.id)).items():
        counted[f"pg.{table}"] = number
    return HeldRecords(
        memories=await holdings.inventory(tx, scope.id, (), now, call.services.local.node_id),
        records=tuple((table, n) for table, n in counted.items() if n),
        erasures=await read_erasures(tx, call.services.local.handle(scope)),
    )


async def _read_erased(tx: Tx, call: Call, erasure_id: str, now: datetime) -> HeldRecords:
    """The erasures of an agent whose id is deleted, and the memories that legal holds keep."""
    row = await erasures.get(tx, erasure_id)
    found = [] if row is None else await read_erasures(tx, row.handle)
    held = [
        memory.id
        for each in found
        for memory in await erasure_items.held(tx, each.erasure_id, MEMORY_TIERS)
    ]
    kept = await holdings.inventory(tx, None, held, now, call.services.local.node_id)
    return HeldRecords(memories=kept, erasures=found)


async def read_erasures(tx: Tx, handle: Handle) -> list[AgentErasure]:
    """The erasures of the agent or user with this handle."""
    rows = await erasures.page(
        tx, handle=handle, state=None, before=None, limit=MAX_ERASURES, within=False
    )
    names = AgentErasure.__dataclass_fields__
    return [AgentErasure(**{name: row[name] for name in names}) for row in rows]


def _state(call: Call, agent_id: AgentId) -> str:
    agents = call.services.agents
    if (agent := agents.known(agent_id)) is not None:
        return "retired" if agent.retired else "active"
    states = {ScopeErased: "erased", NotHome: "elsewhere", NotFound: "removed"}
    return states[type(agents.missing(id_text(agent_id)))]
