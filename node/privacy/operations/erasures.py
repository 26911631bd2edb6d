"""Certified erasure of an agent or project: start it, read its status and documents.

A credential bound to a scope lists and reads only its erasures.
"""

from __future__ import annotations

import re
import secrets
from dataclasses import dataclass, fields, replace
from datetime import datetime, timedelta
from typing import Annotated, Any, Final, TypeAlias

import msgspec
import trio
from msgspec import UNSET
from pydantic import Field

from erasure import bundle, physical, requests
from erasure.erasure_context import ApprovalRequired, State, reached
from erasure.offline.schema import BASES
from erasure.offline.signed_json import Envelope
from erasure.progress import is_confirmed, read_progress
from erasure.requests import EraseRequest, ErasureStatus, InvalidScope, parse_scope
from erasure.tombstone import NoSigningKey
from gossip import service
from node.access.authority import AccessTarget, authorize
from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.api.inputs import (
    CURSOR,
    EARLIEST,
    Day,
    Id,
    IdText,
    Input,
    SequenceNumber,
    StorableText,
    clamped,
    converted,
    cursor_time,
    described,
)
from node.api.operation import Call, operation
from node.api.results import CursorPage, Result, Time
from node.api.route import DSSE, HTML, Reply, Route
from node.privacy.certificate_page import verified_page
from node.privacy.operations.leftovers import checked_again
from node.privacy.operations.names import node_names, owner_names
from node.privacy.operations.previews import naming_key_holders, with_conditions
from node.privacy.operations.results import (
    LedgerProof,
    SignedDocument,
    TrustedKey,
    begun_erasure,
    erasure_view,
    signed_document,
)
from node.privacy.operations.waiting import await_erasures
from node.validation import expected
from storage.errors import Conflict, NotFound, ScopeErased
from storage.model import (
    OWNERS,
    Handle,
    NodeId,
    Scope,
    ScopeKind,
    find_id,
    id_text,
    iso_time,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, scopes
from storage.rows.deletion.erasures import ErasureRow
from storage.rows.privacy import restrictions, subject_requests
from storage.rows.privacy.subject_requests import SubjectRequest

READERS: Final = (Permission.ERASE, Permission.AUDIT)
PAGE_POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
"""CSP of the certificate page: it shows text from other nodes, so it may run and load nothing."""
_CURSOR: Final = re.compile(r"([0-9]{1,17})-(er_[a-z2-7]{52})")


def _read_cursor(text: str) -> tuple[datetime, str]:
    match = _CURSOR.fullmatch(text)
    if match is None:
        raise expected(CURSOR)
    return cursor_time(int(match[1])), match[2]


ErasureCursor: TypeAlias = Annotated[
    tuple[datetime, str],
    converted(Annotated[str, described(pattern=f"^{_CURSOR.pattern}$")], _read_cursor),
]
"""The cursor of a page of erasures: request time and id of the previous page's last erasure."""


@dataclass(slots=True, kw_only=True)
class ScopeInput(Input):
    """One agent or project, by name or id; required."""

    kind: Annotated[str, described(enum=[*OWNERS])]
    id: Annotated[str, Field(min_length=1, max_length=256)]


@dataclass(slots=True, kw_only=True)
class RequestInput(Input):
    """The legal ground of an erasure (`basis`), and who asked for it when.

    `subject_request` is the number of a person's request, which has all three.
    """

    basis: Annotated[str, Field(max_length=64), described(enum=sorted(BASES))] = "other"
    by: Annotated[StorableText, Field(min_length=1, max_length=200)] | None = None
    request_date: Day = None
    request_id: Annotated[StorableText, Field(min_length=1, max_length=200)] | None = None
    subject_request: SequenceNumber = None
    dry_run: bool = False


@dataclass(slots=True, kw_only=True)
class EraseInput(RequestInput):
    """The scope to erase; `approve` is the id of another credential's request for the same."""

    scope: ScopeInput
    assert_absent: bool = False  # for an unknown scope, sign that nothing was found
    approve: IdText | None = None


@dataclass(slots=True, kw_only=True)
class EraseAgentInput(RequestInput):
    """The agent to erase, by name or id; `approve` is as for `erase`."""

    name: Annotated[str, Field(min_length=1, max_length=256)]
    approve: IdText | None = None
    wait: bool = True  # false: answer 202 if there is no certificate after 5 seconds


@dataclass(slots=True, kw_only=True)
class EraseSelfInput(Input):
    """The agent of the token; it is named, so that an empty request erases nothing."""

    scope: ScopeInput


@dataclass(slots=True, kw_only=True)
class ReopenInput(Input):
    """The erased scope to reopen."""

    scope: ScopeInput


@dataclass(slots=True, kw_only=True)
class ErasureListInput(Input):
    """A page of erasures."""

    state: Annotated[IdText, described(enum=[*State])] | None = None
    cursor: ErasureCursor | None = None
    limit: Annotated[int, clamped(50, 1, 200)] = 50


@dataclass(slots=True, kw_only=True)
class ErasureId(Input):
    """One erasure."""

    id: StorableText


@dataclass(slots=True, kw_only=True)
class OpeningInput(ErasureId):
    """One erasure, and one of its memories."""

    memory_id: Id  # to get its inclusion proof (opening) in the certificate


class ErasureSummary(Result):
    """An erasure in a list; `role` says whether it began on this node.

    `outcome` and `left` say in plain words how far it has come, without regard to the witness.
    """

    erasure_id: str
    epoch: int
    role: str
    state: str
    requested_at: Time
    due_by: Time
    kind: str
    name: str | None
    ticket: str | None  # the reference of its registered request, else `by`
    within: str | None  # whose user or memories it erases: "agent support"
    outcome: str
    left: list[str]
    confirmed: bool | None  # by every node that was asked; null on a peer


class ErasurePage(CursorPage):
    """Erasures, newest first."""

    erasures: list[ErasureSummary]
    limit: int


class Receipts(Result):
    """The peers' receipts, and the notices that they answer."""

    receipts: list[SignedDocument]
    notices: list[SignedDocument]


class Addenda(Result):
    """Signed additions to a certificate."""

    addenda: list[SignedDocument]


class MemoryOpening(Result):
    """The proof that a certificate counts a memory, for `mnemesh verify --opening`."""

    index: int
    leaf: str
    path: list[str]
    record_id: str
    size: int
    tier: str


class ScopeInfo(Result):
    """An agent or a project."""

    kind: str
    id: str


class Reopened(Result):
    """An erased agent or project that accepts writes again, in a new epoch."""

    scope: ScopeInfo
    epoch: int


@operation(
    Permission.ERASE,
    Route("POST", "/api/erasures", (200, 202)),
    view=begun_erasure,
    rate="erase",
    reach="exact",
    idempotent=True,
)
async def erase(call: Call, given: EraseInput) -> ErasureStatus:
    """Erase a scope, or return its running or finished erasure."""
    found_scope = await find_scope(call, given.scope)
    if isinstance(found_scope, str):
        return await _erased_before(call, given, found_scope)
    request = replace(
        await read_request(call, given, found_scope),
        name=_name(call, found_scope) or given.scope.id,
        assert_absent=given.assert_absent,
    )
    approvals = call.services.approvals
    wall = call.services.local.wall
    if given.approve is not None:
        request = approvals.approve(given.approve, request, call.authority, wall())
    try:
        begun = await start_erasure(call, request)
    except ApprovalRequired as error:
        raise ApprovalRequired(
            "nothing has been erased yet: within 24 hours a second credential must repeat the "
            f"request with --approve {approvals.add(request, call.credential, wall())}"
        ) from error
    except NoSigningKey as error:
        raise naming_key_holders(call.services, found_scope, error) from error
    return await with_conditions(call, request, begun) if begun.plan else begun


async def _erased_before(call: Call, given: RequestInput, erasure_id: str) -> ErasureStatus:
    """The erasure of an agent that is gone already; it also answers a request registered later."""
    asked = await _registered_request(call, given)
    if asked is not None and not given.dry_run:
        await call.services.db.transact(subject_requests.add_erasure, asked.number, erasure_id)
    return await requests.status(call.services.erasure, erasure_id)


@operation(
    Permission.FORGET,
    Route("POST", "/api/erasures/self", (200, 202)),
    view=begun_erasure,
    rate="forceDelete",
    reach="exact",
)
async def erase_self(call: Call, given: EraseSelfInput) -> ErasureStatus:
    """Erase the agent that the token is for, or return the erasure that this token began."""
    own = call.credential.bound
    context = call.services.erasure
    if own is None or own.agent_id is None:
        raise AccessDenied("the operation requires an agent-scoped token")
    await find_scope(call, given.scope)  # raises for any scope but the token's agent
    agent = call.services.agents.get(own.id)
    if agent is None:  # erased, removed or moved: the token cannot start an erasure
        known = await context.db.read(_newest_erasure, call.services.local.handle(own))
        found = await requests.status(context, known)
    elif await context.db.read(restrictions.page, after=b"", limit=1, agent=own.id):
        # Some of its memories are restricted from processing (article 18 GDPR).
        raise Conflict("only an admin or officer can erase this agent now")
    else:
        request = replace(await read_request(call, RequestInput(), own), name=agent.name)
        found = await start_erasure(call, request)
    row = await context.db.read(erasures.get, found.erasure_id or "")
    requester = requests.requester_of(context.node, call.credential.actor)
    if row is None or row.requester != requester.hex():
        raise ScopeErased()  # only compliance officers may see another request's details
    return found


@operation(
    (Permission.ERASE, Permission.FORGET),
    Route("POST", "/api/erasures/agent", (200, 202)),
    view=begun_erasure,
    rate="erase",
    reach="exact",
    idempotent=True,
)
async def erase_agent(call: Call, given: EraseAgentInput) -> ErasureStatus:
    """Erase an agent of this node with all its memories, on all nodes.

    Waits as `erase_user` does. Without the permission `erase`, a token can
    erase only its own agent, and can state nothing about the request.
    """
    scope = ScopeInput(kind=ScopeKind.AGENT, id=given.name)
    bound = call.credential.bound
    if Permission.ERASE in call.credential.permissions:
        stated = {each.name: getattr(given, each.name) for each in fields(RequestInput)}
        begun = await erase.handler(call, EraseInput(scope=scope, approve=given.approve, **stated))
    elif bound is None or bound.agent_id is None:
        raise AccessDenied("erasing an agent requires the permission 'erase', or its own token")
    elif given != EraseAgentInput(name=given.name, wait=given.wait):
        raise AccessDenied("options other than `wait` require the permission 'erase'")
    else:
        call.spend("forceDelete")
        begun = await erase_self.handler(call, EraseSelfInput(scope=scope))
    if begun.erasure_id is None:  # a dry run
        return begun
    (found,) = await await_erasures(call.services, [begun.erasure_id], wait=given.wait)
    return found


async def _newest_erasure(tx: Tx, agent: Handle) -> str:
    row = await scopes.by_handle(tx, ScopeKind.AGENT, agent)
    newest = await erasures.newest_of_scope(tx, row.scope_id, row.closed_epoch) if row else None
    if newest is None:
        raise NotFound("agent not found")
    return newest.erasure_id


async def read_request(call: Call, given: RequestInput, scope: Scope) -> EraseRequest:
    """The erasure request for a scope, filled in from the registered data subject request.

    Raises NotFound, AccessDenied, and Conflict if it was refused or the identity is unverified.
    """
    request = EraseRequest(
        scope=scope,
        basis=given.basis,
        request_id=given.request_id or secrets.token_hex(16),
        requester=requests.requester_of(call.services.local, call.credential.actor),
        bound=call.credential.bound,
        by=given.by,
        requested_at=given.request_date,
        dry_run=given.dry_run,
    )
    asked = await _registered_request(call, given)
    if asked is None:
        return request
    return replace(
        request,
        basis=asked.basis if given.basis == "other" and asked.basis in BASES else given.basis,
        by=given.by or f"request {asked.number}",
        requested_at=given.request_date or asked.received_at,
        group=f"request {asked.number} of {iso_time(asked.received_at)}",
        subject_request=asked.number,
        answer_due=asked.due_at,
    )


async def _registered_request(call: Call, given: RequestInput) -> SubjectRequest | None:
    """The data subject request that an erasure answers, if any. Raises as `read_request`."""
    if given.subject_request is None:
        return None
    if call.credential.bound is not None:
        raise AccessDenied("the request register requires a credential with scope 'all'")
    asked = await call.services.db.read(find_request, given.subject_request)
    if asked.decision == "refused":
        raise Conflict(f"request {asked.number} was refused")
    if asked.identity_checked_at is None and not given.dry_run:
        raise Conflict(f"request {asked.number}: the person's identity has not been checked")
    return asked


async def find_request(tx: Tx, number: int, *, lock: bool = False) -> SubjectRequest:
    """A data subject request by number. Raises NotFound."""
    found = await subject_requests.get(tx, number, lock=lock)
    if found is None:
        raise NotFound(f"request {number} not found")
    return found


async def start_erasure(call: Call, request: EraseRequest) -> ErasureStatus:
    """Begin an erasure, or return that of the same scope. Raises as `requests.intend`."""
    context = call.services.erasure
    started = await requests.intend(context, request)  # commits the intent to erase
    if isinstance(started, ErasureStatus):
        return started
    if request.subject_request is not None:  # an earlier erasure is not linked by its intent
        await context.db.transact(subject_requests.add_erasure, request.subject_request, started)
    found = await requests.status(context, started)
    if reached(found.state, State.CERTIFIED):
        return await requests.erase(context, request)
    return found


@operation(READERS, Route("GET", "/api/erasures"), reach="exact")
async def list_erasures(call: Call, given: ErasureListInput) -> ErasurePage:
    """Erasures of this node, newest first."""
    rows = await requests.listing(
        call.services.erasure,
        scope=call.credential.bound,
        state=given.state,
        before=given.cursor,
        limit=given.limit,
    )
    full = len(rows) == given.limit
    shown = await summaries(call, {row["erasure_id"]: row["name"] for row in rows})
    return ErasurePage(shown, given.limit, next_cursor=_write_cursor(rows[-1]) if full else UNSET)


async def summaries(call: Call, scope_names: dict[str, str | None]) -> list[ErasureSummary]:
    """The list entries of erasures, which are given by id with the name of what they erase."""
    services = call.services
    nodes = node_names(services)
    owners = owner_names(services)
    references: dict[str, str] = {}
    if call.credential.bound is None:  # others may not read the register
        references = await services.db.read(subject_requests.references_of, [*scope_names])

    def name_of(node_id: NodeId) -> str:
        return nodes.get(node_id.hex(), f"node {node_id.hex()[:8]}")

    async def summary(erasure_id: str) -> ErasureSummary:
        row = await check_access(call, erasure_id)
        progress = await read_progress(services.erasure, row, name_of)
        recipients = await services.db.read(erasures.recipients, erasure_id)
        return ErasureSummary(
            erasure_id=erasure_id,
            epoch=row.epoch,
            role=row.role,
            state=row.state,
            requested_at=iso_time(row.requested_at),
            due_by=iso_time(row.due_by),
            kind=row.kind,
            name=scope_names[erasure_id],
            ticket=references.get(erasure_id, progress.requested_by),
            within=owners.get(row.config.get("within", "")),
            outcome=progress.outcome,
            left=progress.left,
            confirmed=is_confirmed(row, recipients),
        )

    return [await summary(erasure_id) for erasure_id in scope_names]


@operation(READERS, Route("GET", "/api/erasures/{id}"), view=erasure_view, reach="exact")
async def get_erasure(call: Call, given: ErasureId) -> ErasureStatus:
    """The state of an erasure. For a user, it checks anew whether the request is `complete`."""
    ids = await erasures_of_request(call, given.id)
    found = await requests.status(call.services.erasure, given.id)
    return await checked_again(call, found, ids)


async def erasures_of_request(call: Call, erasure_id: str) -> list[str]:
    """The erasures of the same request; only the given one for a bound credential."""
    row = await check_access(call, erasure_id)
    if "group" not in row.config or call.credential.bound is not None:
        return [erasure_id]
    return await call.services.db.read(erasures.of_group, row.config["group"])


async def _documents(call: Call, given: ErasureId) -> dict[str, Any]:
    await check_access(call, given.id)
    return await bundle.collect(call.services.erasure, given.id)


async def _document(call: Call, given: ErasureId, name: str) -> bytes:
    """A document as it was signed. Raises NotFound until it exists."""
    data: bytes | None = (await _documents(call, given))[name]
    if data is None:
        raise NotFound(f"no {name} yet")
    return data


@operation(
    READERS,
    Route("GET", "/api/erasures/{id}/certificate", (200, 304), answers=(DSSE,)),
    reach="exact",
)
async def erasure_certificate(call: Call, given: ErasureId) -> Reply[SignedDocument]:
    """The signed certificate: what was erased on this node, and what is pending."""
    data = await _document(call, given, "certificate")
    tag = f'"{Envelope.from_bytes(data).sha256.hex()}"'
    if tag in map(str.strip, call.headers.get("if-none-match", "").split(",")):
        return Reply(raw=b"", status=304, headers={"ETag": tag}, media_type=DSSE)
    return Reply(raw=data, headers={"ETag": tag}, media_type=DSSE)


@operation(READERS, Route("GET", "/api/erasures/{id}/closure", answers=(DSSE,)), reach="exact")
async def erasure_closure(call: Call, given: ErasureId) -> Reply[SignedDocument]:
    """The signed closure, which states for each peer whether it had answered."""
    return Reply(raw=await _document(call, given, "closure"), media_type=DSSE)


@operation(READERS, Route("GET", "/api/erasures/{id}/proof"), reach="exact")
async def erasure_proof(call: Call, given: ErasureId) -> Reply[LedgerProof]:
    """The inclusion proof of the certificate's ledger entry."""
    return Reply(raw=await _document(call, given, "proof"))


@operation(READERS, Route("GET", "/api/erasures/{id}/head", answers=(DSSE,)), reach="exact")
async def erasure_head(call: Call, given: ErasureId) -> Reply[SignedDocument]:
    """The signed tree head of the ledger that the proof refers to."""
    return Reply(raw=await _document(call, given, "head"), media_type=DSSE)


@operation(READERS, Route("GET", "/api/erasures/{id}/trust"), reach="exact")
async def erasure_trust(call: Call, given: ErasureId) -> Reply[dict[str, TrustedKey]]:
    """The public keys that verify the documents."""
    return Reply(raw=await _document(call, given, "trust"))


@operation(READERS, Route("GET", "/api/erasures/{id}/receipts"), reach="exact")
async def erasure_receipts(call: Call, given: ErasureId) -> Receipts:
    """The signed receipts of the peers, and the notices that they answer."""
    found = await _documents(call, given)
    if not found["receipts"] and not found["notices"]:
        raise NotFound("no receipts yet")
    receipts = [signed_document(found["receipts"][node]) for node in sorted(found["receipts"])]
    return Receipts(receipts, [*map(signed_document, found["notices"])])


@operation(READERS, Route("GET", "/api/erasures/{id}/addenda"), reach="exact")
async def erasure_addenda(call: Call, given: ErasureId) -> Addenda:
    """Signed additions after the certificate, such as late receipts."""
    found = await _documents(call, given)
    if not found["addenda"]:
        raise NotFound("no addenda")
    return Addenda([*map(signed_document, found["addenda"])])


@operation(
    READERS, Route("GET", "/api/erasures/{id}/page", answers=(HTML,)), rate="admin", reach="exact"
)
async def erasure_page(call: Call, given: ErasureId) -> Reply[bytes]:
    """The certificate as one page in plain words, to print or to send."""
    await check_access(call, given.id)
    files = await bundle.read_files(call.services.erasure, given.id)
    page = await trio.to_thread.run_sync(verified_page, files, node_names(call.services))
    return Reply(raw=page, headers={"Content-Security-Policy": PAGE_POLICY}, media_type=HTML)


@operation(READERS, Route("POST", "/api/erasures/{id}/opening"), rate="erase")
async def open_memory(call: Call, given: OpeningInput) -> MemoryOpening:
    """Prove that the certificate counts a memory; the ledger records it."""
    requester = requests.requester_of(call.services.local, call.credential.actor)
    made = await bundle.prove_inclusion(call.services.erasure, given.id, given.memory_id, requester)
    return msgspec.convert(made.as_json(), MemoryOpening)


@operation(
    Permission.ERASE,
    Route("POST", "/api/erasures/{id}/physical"),
    view=erasure_view,
    rate="forceDelete",
)
async def clean_files(call: Call, given: ErasureId) -> ErasureStatus:
    """Rewrite the database files to remove the bytes of erased rows; requests wait."""
    await physical.clean(call.services.erasure, given.id)
    return await requests.status(call.services.erasure, given.id)


@operation(Permission.ERASE, Route("POST", "/api/scopes/reopen"), rate="admin", reach="exact")
async def reopen(call: Call, given: ReopenInput) -> Reopened:
    """Allow new memories for an erased scope, in its next epoch."""
    scope = await find_scope(call, given.scope)
    if isinstance(scope, str):
        raise InvalidScope("only a hash of this name remains: specify the agent's id")
    epoch = await requests.reopen(call.services.erasure, scope)
    call.services.approvals.drop(scope)
    await service.projects_changed(call.services.mesh)
    return Reopened(ScopeInfo(scope.kind.value, id_text(scope.id)), epoch)


async def check_access(call: Call, erasure_id: str) -> ErasureRow:
    """The erasure. Raises NotFound unless it exists and the caller may access its scope.

    An erasure stores only a keyed hash (handle) of its scope, so handles are compared. An erasure
    of selected memories has the handle of the scope in which they were selected.
    """
    row = await call.services.db.read(erasures.get, erasure_id)
    bound = call.credential.bound
    if row is not None and bound is not None:
        handle = call.services.local.handle(bound)
        row = row if handle == row.handle or handle.hex() == row.config.get("within") else None
    if row is None:
        raise NotFound("erasure not found")
    return row


async def find_scope(call: Call, given: ScopeInput) -> Scope | str:
    """The scope of an input, or its erasure's id when only the hash of the name is left.

    An agent's name means one of this node, present or former, before one of another node.
    Raises InvalidScope, NotFound, AccessDenied, and InvalidInput for the name of several.
    """
    scope = _named(call, given.kind, given.id)
    if scope is None and given.kind == ScopeKind.AGENT and find_id(given.id) is None:
        name = call.services.local.scopes.name_handle(given.kind, given.id)
        former = await call.services.db.read(_find_former, name)
        if isinstance(former, str):
            try:
                await check_access(call, former)
            except NotFound:
                authorize(call.credential, call.operation, AccessTarget())
                raise
            return former
        scope = former
        if scope is None and (agent_id := call.remote_agent(given.id)) is not None:
            scope = Scope(ScopeKind.AGENT, agent_id)
    if scope is None:
        if given.kind in OWNERS and not any(find_id(given.id) or b""):
            authorize(call.credential, call.operation, AccessTarget())
            raise NotFound(f"{given.kind} not found: neither a known name nor an id")
        scope = parse_scope(given.kind, given.id)
    authorize(call.credential, call.operation, AccessTarget(scope.agent_id, scope.project_id))
    return scope


async def _find_former(tx: Tx, name: Handle) -> Scope | str | None:
    """A removed agent by the hash of its name; after its erasure, the erasure's id."""
    row = await scopes.by_name(tx, name)
    if row is None:
        return None
    if row.ext_id is not None:  # the agent's id, which an erasure removes
        return Scope(ScopeKind.AGENT, row.ext_id)
    newest = await erasures.newest_of_scope(tx, row.scope_id, row.closed_epoch)
    return newest.erasure_id if newest else None


def _named(call: Call, kind: str, name: str) -> Scope | None:
    if kind == ScopeKind.AGENT:
        agent = call.services.agents.find(name) or call.services.agents.retired(name)
        return None if agent is None else Scope(ScopeKind.AGENT, agent.id)
    project = call.find_project(name) if kind == ScopeKind.PROJECT else None
    return None if project is None else Scope(ScopeKind.PROJECT, project.project_id)


def _name(call: Call, scope: Scope) -> str | None:
    """The present name of a scope on this node."""
    services = call.services
    known = services.access.current.projects.get(scope.id) or services.agents.known(scope.id)
    return None if known is None else known.name


def _write_cursor(row: dict[str, Any]) -> str:
    return f"{(row['requested_at'] - EARLIEST) // timedelta(microseconds=1)}-{row['erasure_id']}"
