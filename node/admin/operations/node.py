"""Operations for administrators: identity, members, configuration, tokens and audit."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from msgspec import UNSET
from pydantic import BeforeValidator, Field

from gossip import views
from gossip.drivers.members.roster_exchange import own_name
from gossip.gossip_context import GossipContext
from node.access.tokens import ALL, MAX_TTL_S, ROLES, Claims, Permission, TokenScope
from node.admin.doctor import graph_audit
from node.agents.operations.projects import Revoked
from node.api.inputs import (
    MAX_NAME,
    Flag,
    Input,
    Name,
    Nothing,
    StorableText,
    User,
    described,
    int_if_integral,
)
from node.api.operation import Call, operation, project_label
from node.api.results import CamelResult, Omittable, Result, Time
from node.api.route import Reply, Route
from node.config.load import ConfigError
from node.config.reload import RowsDue
from node.monitoring import at_risk
from node.monitoring.agreement_problems import went_back_problems
from node.monitoring.mesh_problems import quarantine_problems
from node.validation import field_error
from storage.content import check_text
from storage.errors import NotFound, ScopeErased
from storage.local_node import LocalNode
from storage.model import OWNERS, NodeId, Scope, ScopeKind, iso_time
from storage.postgres.pool import Tx
from storage.rows.local import issued_tokens
from storage.rows.local.issued_tokens import IssuedToken
from storage.rows.mesh import outbox

MAX_TOKENS: Final = 1_000
"""Maximum tokens listed."""


def _read_scope(value: object) -> object:
    if isinstance(value, dict) and len(value) == 1:
        ((kind, name),) = value.items()
        if kind in OWNERS and isinstance(name, str) and 0 < len(name) <= MAX_NAME:
            return value
    if value == ALL:
        return value
    raise field_error("must be 'all', or name one agent or one project")


ScopeField: TypeAlias = Annotated[
    Literal["all"]
    | Annotated[dict[Literal["agent", "project"], Name], Field(min_length=1, max_length=1)],
    BeforeValidator(_read_scope),
]
"""`all`, `{"agent": NAME}` or `{"project": NAME}`."""


@dataclass(slots=True, kw_only=True)
class TokenInput(Input):
    """A token to issue; `ttlSeconds` counts from now, a year at most.

    With `user_id` it acts for that end user only. With `all_users` it may list and search across
    users.
    """

    role: Annotated[str, described(enum=[*ROLES])]
    scope: ScopeField
    ttlSeconds: (
        Annotated[int, Field(ge=1, le=MAX_TTL_S), BeforeValidator(int_if_integral)] | None
    ) = None
    label: Annotated[StorableText, Field(max_length=128)] = ""
    user_id: User = None
    all_users: Flag = False


@dataclass(slots=True, kw_only=True)
class TokenId(Input):
    """One token, by the id in its list."""

    id: StorableText


@dataclass(slots=True, kw_only=True)
class AuditInput(Input):
    """`repair` also corrects the differences."""

    repair: bool = False


class NodeIdentity(Result):
    """What other nodes need to admit this one; `fingerprint` is SHA-256 of the certificate."""

    node_id: str
    certificate_pem: str
    fingerprint: str
    mesh_id: str
    listen: str | None
    advertise: str | None
    name: str


class WaitingDeletions(Result):
    """The deletions that a member has not confirmed; its copies remain until it does."""

    forgotten: int  # memories
    unshared: int  # memories
    erasures: int
    since: Time  # when the oldest began to wait


class Member(Result):
    """Another node of the mesh."""

    node_id: str
    address: str
    status: str
    projects: list[str]
    linked: bool  # whether a connection is open; in a large project, live members often have none
    connection: str | None
    route: str | None  # direct or relayed; null without a link
    relay: str | None  # the member through which the link runs
    backlog: int  # copies, deletions and erasure documents that wait for it
    last_contact: Time | None
    score: int  # reputation; a low one disconnects the peer
    profile_entries: int  # interest vectors that it published
    nearness: dict[str, float]  # cosine of its interests to ours, by project
    clock_ahead_s: int | None
    skipped: dict[str, int]  # its records that were not applied, by reason
    name: str | None  # as it signed it; null before its first contact
    model: str | None  # its embedding model
    addresses: list[str]  # `address` and the others at which it is dialled
    key_holder: list[str]  # the projects whose key it holds
    version: str | None  # of mnemesh; null if it has named none since this node started
    outdated: bool  # it speaks another protocol, and counts as offline
    in_step: bool | None  # whether this node has all that it wants from there; null if not compared
    deletions: WaitingDeletions | None  # null if none waits for it


class Quarantine(Result):
    """A pause of sharing while a node may have missed deletions."""

    project: str | None
    node_id: str | None
    text: str
    todo: str


class MemberList(Result):
    """The other nodes, and why memories are not exchanged with some."""

    members: list[Member]
    quarantines: list[Quarantine]
    only_here: int | None  # as in the status: shared memories that no member has confirmed


class ChangedSetting(Result):
    """The old and the new value of a setting in words. Secrets are hidden."""

    key: str
    old: str
    new: str


class DueRows(Result):
    """The rows that a shortened TTL deletes `at` that time, unless it is taken back."""

    category: str
    rows: int | None  # None if the database did not count them in time
    at: Time
    # A retention rule also has its key, its TTL in words, and the further memories that are held.
    rule: Omittable[str] = UNSET
    ttl: Omittable[str] = UNSET
    held: Omittable[int] = UNSET


@dataclass(slots=True, kw_only=True)
class ReloadInput(Input):
    """A `dry_run` applies nothing, and has the status `valid` instead of `applied`."""

    dry_run: bool = False


class Reloaded(Result):
    """The keys that were applied or need a restart, or why the file was rejected."""

    status: str
    changed: list[str]
    restart: list[str]
    problems: list[str]
    warnings: list[str]
    error: Omittable[str] = UNSET
    code: Omittable[str] = UNSET
    settings: Omittable[list[ChangedSetting]] = UNSET  # those in `changed` and `restart`
    due: Omittable[list[DueRows]] = UNSET


class NewToken(CamelResult):
    """A new token. Its text is shown only once."""

    token: str
    id: str
    expires_at: Time


class TokenInfo(Result):
    """An issued token, without its text. In `scope`, an erased agent or project is null."""

    id: str
    role: str
    scope: str | dict[str, str | None]
    label: str
    created: Time
    expires: Time
    revoked: Time | None
    user_id: Omittable[str] = UNSET


class TokenList(Result):
    """Issued tokens, newest first."""

    tokens: list[TokenInfo]


class IndexAudit(Result):
    """Differences between the in-memory index and the database, by kind."""

    residents: int
    rows: int
    cold: int
    drift: dict[str, int]
    repaired: dict[str, int]
    left: int
    examples: dict[str, list[str]]


@operation(Permission.DIAGNOSTICS, Route("GET", "/api/node"))
async def node_identity(call: Call, given: Nothing) -> NodeIdentity:
    """The identity of this node: id, certificate, mesh, addresses."""
    local = call.services.local
    settings = call.services.reloader.current.gossip
    return NodeIdentity(
        node_id=local.node_id.hex(),
        certificate_pem=ssl.DER_cert_to_PEM_cert(local.identity.certificate_der),
        fingerprint=local.identity.fingerprint.hex(),
        mesh_id=local.mesh_id,
        listen=settings.listen,
        advertise=settings.advertise or settings.listen,
        name=own_name(call.services.mesh.replica),
    )


@operation(Permission.DIAGNOSTICS, Route("GET", "/api/members"))
async def members(call: Call, given: Nothing) -> MemberList:
    """The nodes of the mesh as this one sees them."""
    mesh = call.services.mesh
    access = mesh.replica.access.current
    counts = await at_risk.count_only_here(call.services)
    deletions = await call.services.db.read(outbox.waiting_deletions)
    waiting = await views.backlog(mesh)
    queued = mesh.walks.backlog() + mesh.walks.owed()
    for peer in access.nodes():  # what was written while a member was away is in no queue
        waiting[peer] += max(0, at_risk.lacking(mesh, peer, counts or {}) - queued[peer])
    holders = [(one.name, mesh.links.roster.key_holders(one)) for one in access.projects.values()]
    listed = [
        Member(
            node_id=each.node_id.hex(),
            address=each.address,
            status=each.status,
            projects=list(each.projects),
            linked=each.linked,
            connection=each.connection,
            route=each.route,
            relay=each.relay.hex() if each.relay else None,
            backlog=waiting[each.node_id],
            last_contact=iso_time(each.last_contact),
            score=each.score,
            profile_entries=each.profile_entries,
            nearness=views.profile_similarity(mesh, each.node_id),
            clock_ahead_s=each.clock_ahead_s,
            skipped=dict(each.skipped),
            name=mesh.links.roster.name_of(each.node_id),
            model=_model_of(mesh, each.node_id),
            addresses=mesh.links.roster.addresses_of(each.node_id, access),
            key_holder=sorted(name for name, nodes in holders if each.node_id in nodes),
            version=views.member_version(mesh, each.node_id),
            outdated=each.node_id in mesh.links.outdated,
            in_step=mesh.agreement.with_member(each.node_id),
            deletions=_deletions(deletions.get(each.node_id)),
        )
        for each in views.members(mesh)
    ]
    paused = [*went_back_problems(mesh), *quarantine_problems(mesh)]
    return MemberList(
        listed,
        [Quarantine(one.project, one.peer, one.text, one.todo) for one in paused],
        None if counts is None else sum(each.memories for each in counts.values()),
    )


def _deletions(found: outbox.WaitingDeletions | None) -> WaitingDeletions | None:
    if found is None:
        return None
    return WaitingDeletions(found.forgotten, found.unshared, found.erasures, iso_time(found.since))


def _model_of(mesh: GossipContext, peer: NodeId) -> str | None:
    record = mesh.links.roster.newest(peer)
    return record.model if record else None


@operation(
    Permission.ADMIN,
    Route("POST", "/api/reload"),
    rate="admin",
    removes_nothing=True,
    about_process=True,
)
async def reload(call: Call, given: ReloadInput) -> Reply[Reloaded]:
    """Reload the configuration file; a file with an error changes nothing."""
    reloads = call.services.reloads
    result = await (reloads.dry_run() if given.dry_run else reloads.run())
    done = msgspec.convert(result.as_dict(), Reloaded)
    done.settings = [ChangedSetting(each.key, each.old, each.new) for each in result.values]
    done.due = [_due_rows(each) for each in result.due]
    if done.status != "rejected":
        return Reply(done)
    done.error, done.code = "; ".join(done.problems), ConfigError.code
    return Reply(done, status=400)


def _due_rows(due: RowsDue) -> DueRows:
    if due.rule is None or due.ttl is None:
        return DueRows(due.category, due.rows, iso_time(due.at))
    return DueRows(due.category, due.rows, iso_time(due.at), due.rule, due.ttl, due.held)


@operation(Permission.ADMIN, Route("POST", "/api/auth/token"), rate="admin")
async def issue_token(call: Call, given: TokenInput) -> NewToken:
    """Issue a bearer token; its text is not stored."""
    scope: TokenScope = ALL
    if isinstance(given.scope, dict):
        ((kind, name),) = given.scope.items()
        if kind == "agent":
            scope = Scope(ScopeKind.AGENT, call.services.agents.resolve(name).id)
        else:
            scope = Scope(ScopeKind.PROJECT, call.project(name))
    claims, text = call.authority.issue(
        given.role, scope, given.ttlSeconds, given.user_id, all_users=given.all_users
    )
    label = check_text(given.label, "label")
    await call.services.db.transact(_record, call.services.local, claims, label)
    return NewToken(text, claims.id, iso_time(datetime.fromtimestamp(claims.exp, UTC)))


async def _record(tx: Tx, node: LocalNode, claims: Claims, label: str) -> None:
    row = await node.scopes.lock(tx, claims.scope) if isinstance(claims.scope, Scope) else None
    if row is not None and row.open_epoch is None:  # erased and not reopened
        raise ScopeErased()
    await issued_tokens.put(
        tx,
        claims.id,
        role=claims.role,
        scope_id=None if row is None else row.scope_id,
        label=label,
        user_id=claims.user_id,
        created_at=datetime.fromtimestamp(claims.iat, UTC),
        expires_at=datetime.fromtimestamp(claims.exp, UTC),
    )


@operation(Permission.ADMIN, Route("GET", "/api/auth/tokens"))
async def list_tokens(call: Call, given: Nothing) -> TokenList:
    """List the newest 1,000 tokens, also expired and revoked ones."""
    found = await call.services.db.read(issued_tokens.tokens, MAX_TOKENS)
    return TokenList(
        [
            TokenInfo(
                id=token.id,
                role=token.role,
                scope=_scope_of(call, token),
                label=token.label,
                user_id=token.user_id or UNSET,
                created=iso_time(token.created_at),
                expires=iso_time(token.expires_at),
                revoked=iso_time(token.revoked_at),
            )
            for token in found
        ]
    )


def _scope_of(call: Call, token: IssuedToken) -> str | dict[str, str | None]:
    if token.kind is None:
        return ALL
    if token.scope is None:
        return {token.kind.value: None}
    if token.kind is ScopeKind.AGENT:
        return {"agent": call.services.agents.label(token.scope)}
    return {"project": project_label(call.services, token.scope)}


@operation(Permission.ADMIN, Route("DELETE", "/api/auth/tokens/{id}"))
async def revoke_token(call: Call, given: TokenId) -> Revoked:
    """Revoke a token, also on open connections."""
    now = call.services.local.wall()
    if not await call.services.db.transact(issued_tokens.revoke, given.id, now):
        raise NotFound("token not found")
    call.authority.revoke([given.id])
    return Revoked(given.id)


@operation(Permission.ADMIN, Route("POST", "/api/audit/graph"), rate="admin")
async def audit_graph(call: Call, given: AuditInput) -> IndexAudit:
    """Compare the in-memory index with the database, and repair differences if requested."""
    report = await graph_audit.audit_graph(call.services.index, repair=given.repair)
    return msgspec.convert(report.as_dict(), IndexAudit)
