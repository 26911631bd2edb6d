"""Liveness, readiness, metrics and status of the node."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Literal

import msgspec
import trio
from msgspec import UNSET
from prometheus_client import CONTENT_TYPE_LATEST, generate_latest

from gossip import views
from gossip.drivers.members.roster_exchange import own_name
from gossip.only_copies import OnlyHere
from node.access.authority import OPEN
from node.access.tokens import Permission
from node.admin.operations.model import SwitchInfo, switch_info
from node.api.inputs import Input, Names, Nothing
from node.api.operation import Call, operation
from node.api.results import CamelResult, Omittable, Result, Time
from node.api.route import Reply, Route
from node.monitoring import at_risk
from node.monitoring.agreement_problems import catch_up_warnings
from node.monitoring.mesh_problems import key_warnings
from node.monitoring.problem_checks import check_problems
from node.monitoring.sharing_hints import sharing_warnings
from node.monitoring.token_expiry import token_warnings
from node.process.roles import Role
from node.telemetry.problem_list import NodeProblem
from node.version import VERSION
from storage.errors import InvalidInput, MnemeshError, NotActive
from storage.model import ProjectId, iso_time
from storage.rows.local import node_state

PROBE_S: Final = 2.0
"""Seconds in which the database must answer a readiness probe."""


@dataclass(slots=True, kw_only=True)
class MetricsInput(Input):
    """The names of the samples to return; by default all, which takes ten times as long."""

    name: Names = ()


@dataclass(slots=True, kw_only=True)
class ReadyInput(Input):
    """The roles in which the process counts as ready; by default `active` and `reader`."""

    role: Names = ()


class Health(CamelResult):
    """The process is alive."""

    status: Literal["ok"]
    uptime_seconds: float
    version: str  # of mnemesh


class Readiness(Result):
    """Whether the node serves requests, and if not, why."""

    ready: bool
    error: Omittable[str] = UNSET
    code: Omittable[str] = UNSET
    role: Omittable[Role] = UNSET  # of a process with a cluster key


class Access(Result):
    """A role and its permissions."""

    role: str
    permissions: list[str]


class TokenClaims(Result):
    """The claims of a token: its id (`jti`), and when it was issued and expires, as Unix time."""

    jti: str
    scope: str | dict[str, str]
    role: str
    iat: int
    exp: int
    user_id: Omittable[str] = msgspec.UNSET
    all_users: Omittable[bool] = msgspec.UNSET


class Caller(CamelResult):
    """The caller's permissions, and the setting `auth.mode`. `node_id` needs any permission."""

    authenticated: bool
    trusted_local: bool
    effective_access: Access
    claims: TokenClaims | None
    mode: str
    node_id: str | None = msgspec.field(name="node_id")
    providers: list[str] = msgspec.field(default_factory=list)  # login providers; always empty


class IndexStatus(Result):
    """How the in-memory index was loaded, and its newest snapshot."""

    degraded: str | None  # the error that keeps it from being loaded
    started_from: str | None
    snapshot_refused: str | None
    snapshot_at: Time | None
    snapshot_bytes: int | None
    index: str  # `graph` or `scan`: what searches the vectors
    measured_recall: float | None  # the share of the ten nearest that it finds; None until measured
    index_reason: str = ""  # why that index serves
    graph_searches: int = 0  # the searches that went through the HNSW graph since the start


class DiskSpace(Result):
    """The disk of the workspace."""

    free_bytes: int
    total_bytes: int


class MeshStatus(Result):
    """The node's connections to its peers."""

    listening: list[str]
    members: int
    alive: int
    linked: int
    quarantined: bool
    profile_entries: int
    tau_ppm: int | None
    backlog: int
    unanswered_copies: int
    relay_cache_bytes: int
    keeps_all: list[str]  # the projects in which this node wants every shared memory
    # shared memories that no other node has confirmed, up to 100,000 a project; None if unknown
    only_here: int | None
    in_step: bool  # whether it has compared its memories with the members', and lacks none
    fetched: int  # memories that it has fetched to catch up since it started


class ProblemInfo(Result):
    """Something that needs an operator's attention, and what to do about it."""

    code: str
    text: str
    todo: str
    since: Time | None
    peer: str | None
    project: str | None
    erasure: str | None


class ErasedBytes(Result):
    """The erasures whose bytes are still in the database files, and when their rewrite is due."""

    erasures: int
    due: Time | None  # None if `erasure.physical` is manual
    waits_for: str | None


class NodeStatus(Result, rename={"started_at": "startedAt"}):
    """The state of a node. The in-memory index has `resident` memories, at most `ceiling`."""

    node_id: str
    mesh_id: str
    started_at: Time
    ready: bool
    model: str
    resident: int
    ceiling: int
    cold: bool  # whether some memories may be only in PostgreSQL
    hot: IndexStatus
    disk: DiskSpace
    agents: list[str]
    projects: list[str]
    mesh: MeshStatus
    problems: list[ProblemInfo]
    name: str
    warnings: list[ProblemInfo]  # risks that do not affect the node yet
    role: Role
    version: str  # of mnemesh
    erased_bytes: Omittable[ErasedBytes] = UNSET
    model_switch: Omittable[SwitchInfo] = UNSET  # while one runs


@operation(OPEN, Route("GET", "/health"), immediate=True, place="reader")
async def health(call: Call, given: Nothing) -> Health:
    """Liveness: the uptime in seconds; does not use the database."""
    uptime = call.services.local.wall() - call.services.lifecycle.started_at
    return Health("ok", round(uptime.total_seconds(), 3), VERSION)


def _readiness(call: Call, given: ReadyInput, reason: str | None) -> Reply[Readiness]:
    services = call.services
    role = (
        UNSET
        if services.shared is None and services.lifecycle.role is Role.ACTIVE
        else services.lifecycle.role
    )
    if reason is None:
        return Reply(Readiness(ready=True, role=role))
    code = NotActive.code if role is Role.STANDBY else "unavailable"
    body = Readiness(ready=False, error=reason, code=code, role=role)
    return Reply(body, status=503, headers={"Retry-After": "1"})


@operation(OPEN, Route("GET", "/ready"), view=_readiness)
async def ready(call: Call, given: ReadyInput) -> str | None:
    """Readiness: None, or the reason why the process does not serve in one of the roles."""
    services = call.services
    if not {*given.role} <= {*Role}:
        raise InvalidInput(f"role must be one or more of {', '.join(Role)}")
    if services.lifecycle.role not in (given.role or (Role.ACTIVE, Role.READER)):
        return f"its role is {services.lifecycle.role}"
    if services.lifecycle.role is Role.READER:
        return services.lifecycle.not_ready or services.lifecycle.reader_refusal()
    if services.lifecycle.role is Role.STANDBY:
        return await _database_fault(call, writes=False)
    return services.lifecycle.not_ready or await _database_fault(call)


async def _database_fault(call: Call, *, writes: bool = True) -> str | None:
    """Why the database does not accept writes, or None; never includes host names."""
    db = call.services.db
    with trio.move_on_after(PROBE_S):
        try:
            is_writable = await db.read_committed(node_state.is_writable)
        except MnemeshError as error:
            return f"database: {error.code}"
        if db.fault is not None:
            return f"database: {db.fault.code}"
        return None if is_writable or not writes else "database: read-only"
    return "database: no answer"


@operation(
    Permission.DIAGNOSTICS,
    Route("GET", "/metrics", answers=(CONTENT_TYPE_LATEST,)),
    about_process=True,
)
async def metrics(call: Call, given: MetricsInput) -> Reply[bytes]:
    """Metrics as Prometheus text."""
    registry = call.services.metrics.registry
    text = generate_latest(registry.restricted_registry(given.name) if given.name else registry)
    return Reply(raw=text, media_type=CONTENT_TYPE_LATEST)


@operation(OPEN, Route("GET", "/api/auth/whoami"), immediate=True, place="reader")
async def whoami(call: Call, given: Nothing) -> Caller:
    """The credential of the caller."""
    credential = call.credential
    claims = credential.claims
    return Caller(
        authenticated=claims is not None,
        trusted_local=claims is None and credential.is_admin,
        effective_access=Access(credential.role, sorted(credential.permissions)),
        claims=TokenClaims(**claims.as_dict()) if claims else None,
        mode=call.authority.mode,
        node_id=call.services.local.node_id.hex() if credential.permissions else None,
    )


@operation(Permission.DIAGNOSTICS, Route("GET", "/api/status"), about_process=True)
async def status(call: Call, given: Nothing) -> NodeStatus:
    """The status page: problems, identity, memories, mesh, projects."""
    services = call.services
    graph = services.index.residency.graph.stats()
    disk = shutil.disk_usage(services.workspace.root)
    counts = await at_risk.count_only_here(services)
    only_here = None if counts is None else sum(each.memories for each in counts.values())
    return NodeStatus(
        node_id=services.local.node_id.hex(),
        mesh_id=services.local.mesh_id,
        started_at=iso_time(services.lifecycle.started_at),
        ready=services.lifecycle.not_ready is None and services.db.fault is None,
        model=services.index.embedder.model_id,
        resident=graph.resident,
        ceiling=graph.ceiling,
        cold=services.index.residency.has_cold,
        hot=msgspec.convert(services.workers.snapshots.status(), IndexStatus),
        disk=DiskSpace(disk.free, disk.total),
        agents=[agent.name for agent in services.agents.all()],
        projects=sorted(project.name for project in services.access.current.projects.values()),
        mesh=msgspec.convert({**views.status(services.mesh), "only_here": only_here}, MeshStatus),
        problems=[*map(_problem, await check_problems(services))],
        name=own_name(services.mesh.replica),
        warnings=[*map(_problem, await _warnings(call, counts or {}))],
        role=services.lifecycle.role,
        version=VERSION,
        model_switch=switch_info(call) or UNSET,
        erased_bytes=await _erased_bytes(call),
    )


async def _warnings(call: Call, counts: Mapping[ProjectId, OnlyHere]) -> list[NodeProblem]:
    is_active = call.services.lifecycle.role is Role.ACTIVE
    return [
        *(at_risk.copy_warnings(call.services, counts) if is_active else ()),
        *(await at_risk.deletion_warnings(call.services) if is_active else ()),
        *(await at_risk.order_warnings(call.services) if is_active else ()),
        *(catch_up_warnings(call.services.mesh) if is_active else ()),
        *key_warnings(call.services.mesh),
        *await sharing_warnings(call.services),
        *await token_warnings(call.services, with_labels=call.credential.is_admin),
    ]


async def _erased_bytes(call: Call) -> Omittable[ErasedBytes]:
    try:
        found = await call.services.workers.physical.backlog()
    except MnemeshError:  # the list of problems says why the database cannot be read
        return UNSET
    if found is None:
        return UNSET
    return ErasedBytes(found.erasures, iso_time(found.due), found.waits_for)


def _problem(found: NodeProblem) -> ProblemInfo:
    return ProblemInfo(
        code=found.code,
        text=found.text,
        todo=found.todo,
        since=iso_time(found.since),
        peer=found.peer,
        project=found.project,
        erasure=found.erasure,
    )
