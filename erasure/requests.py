"""Requests for erasures and their status, for the HTTP API and its clients.

One scope and epoch has one erasure: a repeated request joins its run or returns its certificate.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Any, Literal, TypeAlias

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import (
    backup_keys,
    bundle,
    driver,
    issue,
    journal,
    selection,
    supplement,
    survey,
    users,
)
from erasure.erasure_context import (
    ApprovalRequired,
    ErasureContext,
    HoldInForce,
    NotEntitled,
    RequestIdConflict,
    Role,
    State,
    StillRunning,
    reached,
)
from erasure.issue import nodes_to_notify
from erasure.log_entries import LedgerKind
from erasure.offline import hashes
from erasure.offline.schema import BASES
from erasure.progress import RECEIVED, is_confirmed
from erasure.selection import Consent
from erasure.tier_registry import MEMORY_TIERS, has_rows
from erasure.tombstone import NoSigningKey, fence_key
from mnemesh.local_days import is_future
from storage.errors import Conflict, InvalidInput, NotFound
from storage.identity import clock, records
from storage.identity.keyring import KeyStore, open_name, public_bytes, seal_name
from storage.identity.records import FenceBody
from storage.local_node import LocalNode
from storage.model import (
    ID_BYTES,
    OWNERS,
    MemoryId,
    NodeId,
    Scope,
    ScopeKind,
    parse_id,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, scopes, tombstones, user_scopes
from storage.rows.deletion.erasure_items import HeldMemory
from storage.rows.deletion.erasures import ErasureIntent, ErasureRow
from storage.rows.deletion.scopes import Bounds, ScopeRow
from storage.rows.deletion.tombstones import Fence
from storage.rows.mesh import registry
from storage.rows.privacy import subject_requests
from storage.user_scope import UserScope

MAX_REQUEST_ID = 200  # characters
MAX_PAGE = 200  # erasures
MAX_FENCE_PROJECTS = 64
"""Maximum number of projects listed in an agent's fence; their members receive the fence."""
_REQUEST_LABEL = b"mnemesh/erasure/request-id/v1\x00"
_REQUESTER_LABEL = b"mnemesh/erasure/requester/v1\x00"


@dataclass(frozen=True, slots=True)
class EraseRequest:
    """A request to erase one scope."""

    scope: Scope
    basis: str  # legal ground, one of `schema.BASES`
    request_id: str  # 1 to 200 characters; a repeated id joins the first request
    name: str | None = None  # of the scope, for the list of erasures; never in documents
    requester: bytes | None = None  # `requester_of` the credential; None: the node itself
    approver: bytes | None = None  # `requester_of` a second credential that agreed
    bound: Scope | None = None  # scope of the credential; request ids are unique within it
    by: str | None = None  # who asked, 1 to 200 characters; copied verbatim into documents
    requested_at: datetime | None = None  # None: now
    memories: tuple[MemoryId, ...] = ()  # for a selection; `scope` is `selection_of(memories)`
    consents: tuple[Consent, ...] = ()  # permissions to erase, from the homes of remote memories
    not_searched: tuple[NodeId, ...] = ()  # nodes that may have more data about the person
    not_found: int = 0  # of `memories`: unknown here, and not listed for another node
    group: str | None = None  # the same for all erasures that answer one person's request
    subject_request: int | None = None  # the number of that request, if it is registered
    answer_due: datetime | None = None  # when the answer to that request is due
    dry_run: bool = False  # only count
    assert_absent: bool = False  # for an unknown scope, sign its absence instead of NotFound


LeftoverCause: TypeAlias = Literal[
    "stored", "held", "running", "unconfirmed", "revoked", "unanswered", "outdated", "unseen"
]


@dataclass(frozen=True, slots=True)
class Leftover:
    """A place where data under an erased user's id is or may be left."""

    cause: LeftoverCause
    text: str  # says where, in a sentence
    remedy: str  # says what removes the data, or how to find out
    node_id: NodeId | None = None
    agent: str | None = None
    project: str | None = None
    former_name: str | None = None  # of a revoked node, which the members' names lack
    page_remedy: str | None = None  # the remedy as a step in the web page, if that has one

    @property
    def known(self) -> bool:
        """Whether the data is known to be there."""
        return self.cause in ("stored", "held")


@dataclass(frozen=True, slots=True)
class ErasureStatus:
    """An erasure with its documents; `certificate`, `closure` and others are DSSE envelopes."""

    erasure_id: str | None  # None for a dry run and a statement of absence
    state: str  # a `State`, or "planned" or "absent"
    name: str | None = None  # of the scope, while `erasure.keep_names` lasts
    removed_now: int = 0  # records removed by this request
    certificate: bytes | None = None
    receipts_have: int = 0
    receipts_of: int = 0  # number of recipients
    closure: bytes | None = None  # the final status of every recipient
    addenda: tuple[bytes, ...] = ()  # signed later additions to a certificate or receipt
    recipients: tuple[tuple[NodeId, str], ...] = ()  # (node, status)
    due_by: datetime | None = None  # the closure is signed at this time at the latest
    waits_for: str | None = None  # error of the last step, which will be retried
    absence: bytes | None = None  # signed statement that no data of the scope was found
    held: tuple[HeldMemory, ...] = ()  # retained under a legal hold
    plan: Mapping[str, Any] = field(default_factory=dict)  # of a dry run, see `survey.dry_run`
    kind: str | None = None  # of the scope
    found_nothing: bool = False  # neither here nor on a peer that has answered
    confirmed: bool | None = None  # see `progress.is_confirmed`; None without an erasure
    current_again: tuple[MemoryId, ...] = ()  # what a new selection had replaced and leaves
    # Only for a user, and only once the node and its members were searched for the id:
    complete: bool | None = None  # without leftovers; None if `confirmed` is
    leftovers: tuple[Leftover, ...] | None = None
    # Only in the answer to a request for a user:
    covers: tuple[str, ...] = ()  # its agents and projects, as in "the project team"
    related: tuple[str, ...] = ()  # the ids of further erasures that it began
    other_agents: tuple[str, ...] = ()  # the names of those whose data for the user stays
    other_spellings: tuple[str, ...] = ()  # of the user's id, whose data stays; never stored

    @property
    def leftover_causes(self) -> frozenset[LeftoverCause]:
        """The reasons for which data of the user is or may be left."""
        return frozenset(each.cause for each in self.leftovers or ())


class InvalidScope(InvalidInput):
    """The scope is not one agent, one project or one selection."""

    code = "scope_invalid"


def parse_scope(kind: object, scope_id: object) -> Scope:
    """The scope of a request body. Raises InvalidScope."""
    if not isinstance(kind, str) or kind not in OWNERS:
        raise InvalidScope("scope.kind must be agent or project")
    if not isinstance(scope_id, str):
        raise InvalidScope("scope.id is not a valid id")
    try:
        return check_scope(Scope(ScopeKind(kind), parse_id(scope_id, "scope.id")))
    except InvalidScope:
        raise
    except InvalidInput as error:
        raise InvalidScope(f"{kind} not found: neither a known name nor an id") from error


def check_scope(scope: Scope) -> Scope:
    """`scope` itself. Raises InvalidScope unless it has a kind and an id."""
    if not isinstance(scope, Scope) or scope.kind not in tuple(ScopeKind):
        raise InvalidScope()
    if not isinstance(scope.id, bytes) or len(scope.id) != ID_BYTES or not any(scope.id):
        raise InvalidScope("scope.id is not a valid id")
    return scope


async def erase(ctx: ErasureContext, request: EraseRequest) -> ErasureStatus:
    """Erase a scope and return after its certificate is signed.

    For a certified erasure, removes records that appeared since. Raises the errors of `intend` and
    `driver.drive`; after a committed intent a background task continues the erasure.
    """
    erasure_id = await intend(ctx, request)
    if isinstance(erasure_id, ErasureStatus):
        return erasure_id
    row = await ctx.db.read(erasures.get, erasure_id)
    if row is not None and reached(row.state, State.CERTIFIED):
        if isinstance(request.scope, UserScope):  # what they have now is for the next erasure
            return await status(ctx, erasure_id)
        removed = await supplement.remove_residue(ctx, row, request.scope)
        return await _read_status(ctx, erasure_id, removed)
    row = await driver.drive(ctx, erasure_id)
    tiers = (row.tiers or {}).get("tiers", {})  # by table, cache or file
    return await _read_status(ctx, erasure_id, sum(tier["n"] for tier in tiers.values()))


async def intend(ctx: ErasureContext, request: EraseRequest) -> str | ErasureStatus:
    """Commit the intent, hide the memories, and return the id; a background task does the rest.

    Idempotent. A dry run and a statement of absence return their status. Raises InvalidInput,
    NotFound, NoSigningKey, HoldInForce, ApprovalRequired and RequestIdConflict.
    """
    scope = _check(request, ctx.node.wall())
    request = replace(request, requester=request.requester or requester_of(ctx.node, "node"))
    known = await ctx.db.read(erasures.request, request_hmac(ctx.node, request))
    if known is not None:
        row = await ctx.db.read(erasures.get, known)
        if row is None or (row.kind, row.handle) != (scope.kind, ctx.node.handle(scope)):
            raise RequestIdConflict()
        return known
    elsewhere = {each.node_id.hex(): each.found for each in request.consents if each.found}
    if isinstance(scope, UserScope):
        is_known = await ctx.db.read(users.may_have_data, ctx.node, scope)
        is_known = is_known or await backup_keys.has_keys(ctx, scope)
        if not is_known and (last := await ctx.db.read(users.last_erasure, ctx.node, scope)):
            if not request.dry_run:
                await ctx.db.transact(users.refuse_waiting, ctx.node, scope)
                return last
            is_known = True
    else:
        is_known = await ctx.db.read(has_rows, ctx.node, scope, request.memories)
        if request.memories and not is_known:  # they may have gone with another part of their list
            is_known = await ctx.db.read(tombstones.any_erased, request.memories)
    if not elsewhere and not is_known:
        if request.assert_absent and not request.dry_run:
            absence = await survey.state_absence(ctx, scope, request.requester)
            return ErasureStatus(
                None, "absent", absence=absence, kind=scope.kind, found_nothing=True
            )
        # A user needs no registration, and their turns may still be on the way: erase them anyway.
        if not isinstance(scope, UserScope):
            raise NotFound("scope not found")
    if request.dry_run:
        plan = await survey.dry_run(ctx, scope, request.memories)
        is_empty = not (elsewhere or plan["held"] or any(plan["tiers"].values()))
        plan |= {"elsewhere": elsewhere}
        return ErasureStatus(None, "planned", plan=plan, kind=scope.kind, found_nothing=is_empty)
    while True:
        epoch, fenced = await ctx.db.read(_epoch_to_erase, ctx, scope)
        key = None
        if not fenced and scope.kind is not ScopeKind.SELECTION:
            owner = scope.owner if isinstance(scope, UserScope) else scope
            key = await trio.to_thread.run_sync(fence_key, ctx.node, ctx.access.current, owner)
        erasure_id = hashes.erasure_id(ctx.node.mesh_id, ctx.node.handle(scope), epoch)
        leaf_key = await trio.to_thread.run_sync(ctx.node.keys.create_leaf_key, erasure_id)
        if await ctx.db.transact(_insert_intent, ctx, request, erasure_id, epoch, key, leaf_key):
            break
    await journal.extend_file(ctx)
    ctx.intent_committed()
    await driver.hide(ctx, erasure_id)
    return erasure_id


async def status(ctx: ErasureContext, erasure_id: str) -> ErasureStatus:
    """State, documents and recipients of an erasure. Raises NotFound."""
    return await _read_status(ctx, erasure_id, 0)


async def await_certificate(ctx: ErasureContext, erasure_id: str, seconds: float) -> ErasureStatus:
    """As `status`, once the erasure is certified or the time is over."""
    with trio.move_on_after(seconds):
        while True:
            certified = ctx.certified.event
            row = await ctx.db.read_committed(erasures.get, erasure_id)
            if row is None or reached(row.state, State.CERTIFIED):
                break
            await certified.wait()
    return await status(ctx, erasure_id)


async def listing(
    ctx: ErasureContext,
    *,
    scope: Scope | None = None,
    state: str | None = None,
    before: tuple[datetime, str] | None = None,
    limit: int = 50,
) -> list[dict[str, Any]]:
    """A page of at most 200 erasures, newest first; those of one scope if it is given.

    `name` is the erased scope's name, None on peers and after `erasure.keep_names`.
    `before` is (requested_at, erasure_id) of the previous page's last row. Raises InvalidInput.
    """
    if not 1 <= limit <= MAX_PAGE:
        raise InvalidInput(f"limit must be between 1 and {MAX_PAGE}")
    if state is not None and state not in set(State):
        raise InvalidInput(f"state must be one of {', '.join(State)}")
    handle = None if scope is None else ctx.node.handle(scope)
    rows = await ctx.db.read(erasures.page, handle=handle, state=state, before=before, limit=limit)
    names = await trio.to_thread.run_sync(
        _open_names, ctx.node.keys, [(row["erasure_id"], row["sealed_name"]) for row in rows]
    )
    return [
        {field: value for field, value in row.items() if field != "sealed_name"} | {"name": name}
        for row, name in zip(rows, names, strict=True)
    ]


async def reopen(ctx: ErasureContext, scope: Scope) -> int:
    """Open the next epoch of an erased scope for writes, and return its number.

    Allowed on the node that erased the scope and on any node with a key that may sign its fence. A
    node with the project key also signs a new access list, which the caller sends to the members.
    Raises NotFound, StillRunning, NotEntitled, and Conflict for an open scope.
    """
    check_scope(scope)
    try:
        await trio.to_thread.run_sync(fence_key, ctx.node, ctx.access.current, scope)
        entitled = True
    except NoSigningKey:
        entitled = False
    project = ctx.access.current.projects.get(scope.id)
    key = await trio.to_thread.run_sync(project.list_key, ctx.node.keys) if project else None
    epoch = await ctx.db.transact(_reopen, ctx, scope, entitled, key)
    await ctx.access.reload(ctx.db)
    await journal.extend_file(ctx)
    return epoch


def _check(request: EraseRequest, now: datetime) -> Scope:
    scope = check_scope(request.scope)
    if request.basis not in BASES:
        raise InvalidInput(f"basis must be one of {', '.join(sorted(BASES))}")
    if not isinstance(request.request_id, str) or not (
        0 < len(request.request_id) <= MAX_REQUEST_ID
    ):
        raise InvalidInput(f"request_id must have 1 to {MAX_REQUEST_ID} characters")
    if request.by is not None and not (
        0 < len(request.by.strip()) <= MAX_REQUEST_ID and request.by.isprintable()
    ):
        raise InvalidInput(f"by must have 1 to {MAX_REQUEST_ID} printable characters")
    if request.requested_at is not None and is_future(request.requested_at, now):
        raise InvalidInput("request_date is in the future")
    return scope


def request_hmac(node: LocalNode, request: EraseRequest) -> bytes:
    """The HMAC-SHA-256 stored instead of a request id, which can contain a person's name.

    A credential for one scope has its own id namespace, so that it cannot probe the ids of others.
    """
    namespace = node.handle(request.bound) if request.bound else b""
    return _hmac(node, _REQUEST_LABEL + namespace, request.request_id)


def requester_of(node: LocalNode, actor: str) -> bytes:
    """The pseudonym of a credential in documents: the same for all its requests in this mesh."""
    return _hmac(node, _REQUESTER_LABEL, actor)


def _hmac(node: LocalNode, label: bytes, text: str) -> bytes:
    return hmac.digest(node.scopes.handle_key, label + text.encode("utf-8"), hashlib.sha256)


async def _epoch_to_erase(tx: Tx, ctx: ErasureContext, scope: Scope) -> tuple[int, bool]:
    """The scope's newest epoch, and whether it is fenced already."""
    handle = ctx.node.handle(scope)
    if isinstance(scope, UserScope):
        return await user_scopes.next_epoch(tx, handle)
    row: ScopeRow | None = await scopes.by_handle(tx, scope.kind, handle)
    if row is None:
        return 1, False
    if row.open_epoch is not None:
        return row.open_epoch, False
    fence = await tombstones.fence_at(tx, scope.kind, handle, row.closed_epoch)
    return row.closed_epoch, fence is not None


async def _insert_intent(
    tx: Tx,
    ctx: ErasureContext,
    request: EraseRequest,
    erasure_id: str,
    epoch: int,
    key: Ed25519PrivateKey | None,
    leaf_key: bytes,  # HMAC key of the record hashes (Merkle leaves) in the certificate
) -> bool:
    """Store fence, audit log entry, erasure and recipients; False when the epoch changed."""
    node = ctx.node
    scope = request.scope
    now = ctx.node.wall()
    locked = await node.scopes.lock(tx, scope)
    if epoch != (await _epoch_to_erase(tx, ctx, scope))[0]:
        return False
    request_key = request_hmac(node, request)
    if await erasures.claim_request(tx, request_key, erasure_id) != erasure_id:
        raise RequestIdConflict()
    if scope.kind is ScopeKind.SELECTION:
        await selection.check_covered(tx, ctx, scope, request.memories, request.consents)
    if await erasures.get(tx, erasure_id) is not None:
        return True
    if (hold := await erasures.scope_hold(tx, locked.scope_id)) is not None:
        raise HoldInForce(
            f"legal hold {hold} covers the whole {scope.kind}; see `mnemesh hold list`"
        )
    if locked.open_epoch is not None:
        if scope.kind is ScopeKind.PROJECT and ctx.settings.two_keys and not request.approver:
            raise ApprovalRequired()  # `two_keys`: a second credential must agree
        if scope.kind is ScopeKind.SELECTION:
            await selection.insert_fence(
                tx, ctx, scope, request.memories, erasure_id, request.consents
            )
        elif key is None:
            return False
        elif isinstance(scope, UserScope):
            await users.insert_fence(tx, node, scope, epoch, key)
        else:
            await _insert_fence(tx, ctx, scope, erasure_id, epoch, key)
        await scopes.close_epoch(tx, locked.scope_id, epoch)
    seq = await journal.append(
        tx,
        node,
        LedgerKind.INTENT,
        now,
        {"erasure_id": erasure_id, "epoch": epoch, "scope_handle": locked.handle},
    )
    keep_ms = ctx.settings.keep_names_ms
    sealed = seal_name(leaf_key, request.name) if request.name and keep_ms else None
    group = {"group": request.group} if request.group else {}
    await erasures.insert(
        tx,
        ErasureIntent(
            erasure_id=erasure_id,
            scope_id=locked.scope_id,
            epoch=epoch,
            role=Role.ORIGIN.value,
            basis=request.basis,
            requested_at=min(request.requested_at or now, now),  # a date may be ahead of UTC
            due_by=_due_by(ctx, request, now),
            started_at=now,
            config=ctx.run_settings() | await _request_details(tx, ctx, request) | group,
            intent_seq=seq,
            request_digest=hashes.request_digest(leaf_key, request.request_id),
            requester=request.requester.hex() if request.requester else None,
            requested_by=request.by,
            sealed_name=sealed,
            name_until=now + timedelta(milliseconds=keep_ms) if sealed else None,
        ),
    )
    if request.subject_request is not None:  # here, since the caller may be gone after the commit
        await subject_requests.add_erasure(tx, request.subject_request, erasure_id)
    bounds = Bounds.of(scope, erasure_id, epoch, request.memories)
    projects = {stone.body.project for each in request.consents for stone in each.tombstones}
    nodes = {each.node_id: "member" for each in request.consents if each.found}
    nodes |= await nodes_to_notify(tx, node, bounds, projects)
    await erasures.add_recipients(tx, erasure_id, nodes)
    row = await erasures.get(tx, erasure_id)
    if row is not None:
        await issue.send_fence(tx, ctx, row, sorted(nodes))
    return True


def _due_by(ctx: ErasureContext, request: EraseRequest, now: datetime) -> datetime:
    """`erasure.due` after the request, but no later than its answer: a month may have 28 days."""
    requested_at = request.requested_at or now
    due_by = requested_at + timedelta(milliseconds=ctx.settings.due_ms)
    if request.answer_due is not None and request.answer_due > requested_at:
        return min(due_by, request.answer_due)
    return due_by


async def _request_details(tx: Tx, ctx: ErasureContext, request: EraseRequest) -> dict[str, object]:
    """Details of the request to store with the erasure.

    For a selection: the scope that it was made in, whose privacy officers may read the erasure,
    and the nodes that were not searched or did not find all memories. For a user: that scope
    too, and the former members, which are not asked. Otherwise: the approver.
    """
    node = ctx.node
    if isinstance(request.scope, UserScope):
        revoked = await users.revoked_members(tx, ctx, request.scope)
        return {
            "within": node.handle(request.bound or request.scope.owner).hex(),
            "revoked": sorted(each.hex() for each in revoked),
        }
    if request.scope.kind is not ScopeKind.SELECTION:
        return {"approver": request.approver.hex()} if request.approver else {}
    within = {"within": node.handle(request.bound).hex()} if request.bound else {}
    missing = {each.node_id: each.not_found for each in request.consents}
    missing[node.node_id] = request.not_found
    return {
        **within,
        "not_searched": sorted(each.hex() for each in request.not_searched),
        "not_found": {node_id.hex(): n for node_id, n in missing.items() if n},
    }


async def _insert_fence(
    tx: Tx,
    ctx: ErasureContext,
    scope: Scope,
    erasure_id: str,
    epoch: int,
    key: Ed25519PrivateKey,
) -> None:
    node = ctx.node
    stamp = node.clock.now()
    handle = node.handle(scope)
    bounds = Bounds.of(scope, erasure_id, epoch)
    projects = sorted(await erasures.projects_of(tx, bounds))[:MAX_FENCE_PROJECTS]
    own = node.identity.private_key if scope.kind is ScopeKind.AGENT else None
    wire = records.sign_record(
        key,
        records.DOMAIN_FENCE,
        FenceBody(
            scope_kind="agent" if own else "project",
            scope_handle=handle,
            projects=tuple(projects),
            key=public_bytes(key) if own else None,
            home_sig=records.sign(own, records.DOMAIN_FENCE_HOME, handle) if own else None,
            epoch_floor=epoch,
            hlc_floor=clock.to_bytes(stamp),
            hlc=clock.to_bytes(stamp),
            origin=node.node_id,
            nonce=node.random_bytes(16),
            erasure_id=erasure_id,
        ),
    )
    home = node.node_id if own else None
    await tombstones.insert_fence(
        tx, Fence(scope.kind.value, handle, epoch, stamp, erasure_id, wire, stamp, projects, home)
    )


async def _reopen(
    tx: Tx, ctx: ErasureContext, scope: Scope, entitled: bool, key: Ed25519PrivateKey | None
) -> int:
    handle = ctx.node.handle(scope)
    locked = await ctx.node.scopes.lock_handle(tx, scope.kind, handle)
    if locked is None or locked.closed_epoch == 0:
        raise NotFound("scope not found")
    last = await erasures.newest_of_scope(tx, locked.scope_id, locked.closed_epoch)
    if not entitled and (last is None or last.role != Role.ORIGIN):
        raise NotEntitled()
    if last is not None and not reached(last.state, State.CERTIFIED):
        raise StillRunning()
    epoch = await scopes.reopen(tx, locked.scope_id, scope.id)
    if epoch is None:
        raise Conflict("the scope is open")
    project = ctx.access.current.projects.get(scope.id)
    if key is not None and project is not None:
        changed = project.changed(key, epoch=epoch)
        if not await registry.put_project(tx, changed):
            raise Conflict("the project's access list changed in the meantime; try again")
    await journal.append(
        tx,
        ctx.node,
        LedgerKind.REOPENED,
        ctx.node.wall(),
        {"epoch": epoch, "scope_handle": handle},
    )
    return epoch


async def _read_status(ctx: ErasureContext, erasure_id: str, removed_now: int) -> ErasureStatus:
    found, sealed = await ctx.db.read(_load_status, ctx.node.node_id, erasure_id, removed_now)
    (name,) = await trio.to_thread.run_sync(_open_names, ctx.node.keys, [(erasure_id, sealed)])
    return replace(found, name=name, waits_for=ctx.failures.get(erasure_id))


def _open_names(keys: KeyStore, sealed: Iterable[tuple[str, bytes | None]]) -> list[str | None]:
    """Decrypt the names of (erasure id, encrypted name) pairs; None without a name or key."""
    found = []
    for erasure_id, name in sealed:
        leaf_key = keys.leaf_key(erasure_id) if name else None
        found.append(open_name(leaf_key, name) if leaf_key and name else None)
    return found


async def _load_status(
    tx: Tx, own: NodeId, erasure_id: str, removed_now: int
) -> tuple[ErasureStatus, bytes | None]:
    """The status without the name, and the encrypted name."""
    row: ErasureRow | None = await erasures.get(tx, erasure_id)
    if row is None:
        raise NotFound("erasure not found")
    documents = await erasures.documents(tx, erasure_id)
    recipients = await erasures.recipients(tx, erasure_id) if row.role == Role.ORIGIN else []
    held = await erasure_items.held(tx, erasure_id, MEMORY_TIERS)
    signed = {one.doc: one.envelope for one in documents if one.node_id == own}
    has_records = any(bundle.content_of(one).counts_records for one in documents)
    found = ErasureStatus(
        erasure_id=erasure_id,
        state=row.state,
        removed_now=removed_now,
        certificate=signed.get("certificate"),
        receipts_have=sum(one.status in RECEIVED for one in recipients),
        receipts_of=len(recipients),
        closure=signed.get("closure"),
        addenda=tuple(one.envelope for one in documents if one.doc == "addendum"),
        recipients=tuple((one.node_id, one.status) for one in recipients),
        due_by=row.due_by,
        held=tuple(held),
        kind=row.kind,
        found_nothing="certificate" in signed and not has_records,
        confirmed=is_confirmed(row, recipients),
    )
    return found, row.sealed_name
