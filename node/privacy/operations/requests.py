"""The register of data subject requests, with their due dates.

It holds case references, not names. Deadlines follow article 12(3) GDPR: one month, or up to three
if extended within the first.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any, ClassVar, Final

from msgspec import UNSET, structs
from pydantic import Field

from erasure import bundle, order_progress, requests
from erasure.offline.schema import BASES
from erasure.progress import read_outcome
from mnemesh.local_days import is_future
from node.access.tokens import Permission
from node.api.inputs import (
    Day,
    Flag,
    Input,
    SequenceNumber,
    StorableText,
    both_or_none,
    clamped,
    described,
)
from node.api.operation import Call, operation
from node.api.results import CursorPage, Omittable, Result, Time, UsedLimit
from node.api.route import TEXT, Reply, Route
from node.privacy.answer_letter import NO_DATA, letter
from node.privacy.operations.erasures import READERS, find_request
from node.privacy.operations.holds import Label
from node.privacy.operations.leftovers import checked_again
from node.privacy.operations.names import node_labels
from node.privacy.operations.user_places import find_places
from node.privacy.request_state import NextStep, OpenStep, RequestFile
from node.validation import not_allowed, one_of
from storage.errors import Conflict, InvalidInput
from storage.identity.order_records import Verdict
from storage.model import NodeId, ScopeKind, iso_time
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures
from storage.rows.mesh import former_members
from storage.rows.privacy import subject_requests
from storage.rows.privacy.subject_requests import CHECK, FOUND, RESTRICTION, SEARCH, SubjectRequest

OTHER_RIGHTS: Final = frozenset({"gdpr-15", "gdpr-16", "gdpr-18", "gdpr-20", "gdpr-21"})
"""GDPR articles of rights other than erasure: access, correction, restriction, copy, objection."""
REQUEST_BASES: Final = BASES | OTHER_RIGHTS  # BASES: the legal grounds of an erasure
DECISIONS: Final = ("granted", "partly", "refused")
REFUSALS: Final = frozenset(
    {
        *(f"gdpr-17-3-{letter}" for letter in "abcde"),
        *("no-data", "identity", "unfounded", "others-rights", "law", "other"),
    }
)
_REFUSAL: Final = {
    "if": {
        "required": ["decision"],
        "properties": {"decision": {"enum": ["partly", "refused"]}},
    },
    "then": {"required": ["refusal_ground"], "properties": {"refusal_ground": {"type": "string"}}},
    "else": {"properties": {"refusal_ground": {"type": "null"}}},
}
"""JSON Schema rule: only the decisions `partly` and `refused` have a refusal ground."""
Text = Annotated[StorableText, Field(min_length=1, max_length=1_000)]


@dataclass(slots=True, kw_only=True)
class NewRequestInput(Input):
    """A request: the reference of its external case file, its legal basis, and when it arrived."""

    reference: Label
    basis: Annotated[str, described(enum=sorted(REQUEST_BASES))]
    received: Day = None
    identity_checked: Flag = False


@dataclass(slots=True, kw_only=True)
class RequestNumber(Input):
    """One request, by its number."""

    id: Annotated[int, clamped(0, 0, 1 << 53)]


@dataclass(slots=True, kw_only=True)
class RequestListInput(Input):
    """A page of requests below the number `cursor`; answered ones only if asked for."""

    answered: Flag = False
    cursor: SequenceNumber = None
    limit: Annotated[int, clamped(50, 1, 200)] = 50


@dataclass(slots=True, kw_only=True)
class ChangeRequestInput(RequestNumber):
    """What was done about a request: identity checked, time extended, or answered.

    `searched` says that a search of every node has found nothing more to erase.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "allOf": [both_or_none("due_date", "extension_reason"), _REFUSAL]
    }

    identity_checked: Flag = False
    searched: Flag = False
    due_date: Day = None
    extension_reason: Text | None = None
    decision: Annotated[str, described(enum=[*DECISIONS])] | None = None
    refusal_ground: Annotated[str, described(enum=sorted(REFUSALS))] | None = None


class OpenStepInfo(Result):
    """What is missing from a step that was taken, and the names of the nodes concerned."""

    step: OpenStep
    nodes: list[str]


class RequestFields(Result, kw_only=True):
    """A data subject request; `decision` is null until it is answered.

    The steps that were taken for it are complete if `open_steps` is empty. Only `get_request` asks
    the nodes what an erased user has left, so elsewhere the `next_step` can be to `check` that.
    """

    request: int
    reference: str
    basis: str
    received_at: Time
    due_at: Time
    identity_checked_at: Time | None
    extension_reason: str | None
    decision: str | None
    refusal_ground: str | None
    decided_at: Time | None
    missing_nodes: Omittable[list[str]] = UNSET  # that an export or a restriction did not reach
    next_step: NextStep
    open_steps: list[OpenStepInfo]
    not_searched: Omittable[list[str]] = UNSET  # the nodes that its erased matches have missed
    same_reference: Omittable[list[int]] = UNSET  # the other requests with this reference


class RequestInfo(RequestFields):
    """A data subject request with the ids of its erasures; `decision` is null until answered."""

    erasures: list[str]


class ErasureState(Result):
    """How far an erasure has come."""

    erasure_id: str | None
    state: str
    outcome: Omittable[str] = UNSET  # in plain words, as in the list of erasures
    confirmed: Omittable[bool | None] = UNSET  # by every node that was asked; null on a peer


class RequestDetails(RequestFields):
    """A data subject request with the state of its erasures."""

    erasures: list[ErasureState]


class RequestPage(CursorPage):
    """Data subject requests, newest first."""

    requests: list[RequestInfo]
    limit: UsedLimit = UNSET


async def _request_info(call: Call, found: RequestFile) -> RequestInfo:
    services = call.services
    request = found.request
    missing = {gap.node_id for gap in request.gaps if gap.step.kind != CHECK}.difference(found.gone)
    open_steps = found.open_steps().items()
    namesakes = await services.db.read(subject_requests.with_reference, request.reference)
    return RequestInfo(
        request=request.number,
        reference=request.reference,
        basis=request.basis,
        received_at=iso_time(request.received_at),
        due_at=iso_time(request.due_at),
        identity_checked_at=iso_time(request.identity_checked_at),
        extension_reason=request.extension_reason,
        decision=request.decision,
        refusal_ground=request.refusal_ground,
        decided_at=iso_time(request.decided_at),
        missing_nodes=node_labels(services, missing) or UNSET,
        next_step=found.next_step(),
        open_steps=[OpenStepInfo(step, node_labels(services, nodes)) for step, nodes in open_steps],
        not_searched=node_labels(services, found.unsearched) or UNSET,
        same_reference=[each for each in namesakes if each != request.number] or UNSET,
        erasures=list(request.erasures),
    )


@operation(Permission.ERASE, Route("POST", "/api/requests"), rate="erase")
async def add_request(call: Call, given: NewRequestInput) -> RequestInfo:
    """Register a data subject request; the answer is due a month after it was received."""
    if given.basis not in REQUEST_BASES:
        raise not_allowed("basis", one_of(sorted(REQUEST_BASES)), given.basis)
    now = call.services.local.wall()
    received = given.received or now
    if is_future(received, now):
        raise InvalidInput("the day on which the request was received is in the future")
    checked = now if given.identity_checked else None
    added = await call.services.db.transact(_add, given, received, checked)
    return await _request_info(call, await _read_file(call, added))


@operation(READERS, Route("GET", "/api/requests"))
async def list_requests(call: Call, given: RequestListInput) -> RequestPage:
    """Data subject requests, newest first."""
    rows = await call.services.db.read(
        subject_requests.page, answered=given.answered, before=given.cursor, limit=given.limit
    )
    cursor = str(rows[-1].number) if len(rows) == given.limit else UNSET
    listed = [await _request_info(call, await _read_file(call, each)) for each in rows]
    return RequestPage(listed, given.limit, next_cursor=cursor)


@operation(READERS, Route("GET", "/api/requests/{id}"))
async def get_request(call: Call, given: RequestNumber) -> RequestDetails:
    """A request, and the state of the erasures for it."""
    found = await _checked_file(call, given.id)
    states = [
        ErasureState(
            erasure_id=erasure_id,
            state=each.state,
            outcome=await read_outcome(call.services.erasure, erasure_id),
            confirmed=each.confirmed,
        )
        for erasure_id, each in zip(found.request.erasures, found.erasures, strict=True)
    ]
    fields = structs.asdict(await _request_info(call, found))
    fields["erasures"] = states
    return RequestDetails(**fields)


@operation(READERS, Route("GET", "/api/requests/{id}/letter", answers=(TEXT,)))
async def request_letter(call: Call, given: RequestNumber) -> Reply[bytes]:
    """The letter to the person, as text to complete: receipt, extension or answer."""
    text = letter(await _checked_file(call, given.id), call.services.local.wall())
    return Reply(raw=text.encode("utf-8"), media_type=TEXT)


async def _read_file(call: Call, request: SubjectRequest) -> RequestFile:
    """What this node has recorded for a request."""
    statuses = [await requests.status(call.services.erasure, one) for one in request.erasures]
    own = call.services.local.node_id
    read = call.services.db.read
    held = [await read(bundle.is_held_by_peers, own, one) for one in request.erasures]
    unsearched = await read(_unsearched, request) if request.erasures else ()
    gone, revoked = await _former_members(call, request)
    verdicts = await _verdicts(call, request)
    return RequestFile(request, statuses, any(held), own, verdicts, unsearched, gone, revoked)


async def _verdicts(call: Call, request: SubjectRequest) -> dict[NodeId, Verdict | None]:
    """The answers of the nodes that have not confirmed a restriction of the request."""
    if all(gap.step.kind != RESTRICTION for gap in request.gaps):
        return {}
    found = await call.services.db.read(order_progress.unconfirmed, call.services.orders.rights)
    return {
        node_id: verdict
        for (node_id, verdict), orders in found.items()
        if request.number in map(order_progress.request_of, orders)
    }


async def _checked_file(call: Call, number: int) -> RequestFile:
    """The same, after recording what the nodes have now for a user who was erased for it."""
    found = await _read_file(call, await call.services.db.read(find_request, number))
    if not found.erasures:
        return found
    checked = await checked_again(call, found.erasures[0], found.request.erasures)
    left = [(each.cause, each.node_id or found.own_node) for each in checked.leftovers or ()]
    await call.services.db.transact(subject_requests.note_check, number, left)
    return structs.replace(found, request=await call.services.db.read(find_request, number))


async def _unsearched(tx: Tx, request: SubjectRequest) -> set[NodeId]:
    """The nodes that every erased list of matches has missed, and no later search has covered."""
    if SEARCH in request.steps:
        return set()
    rows = filter(None, [await erasures.get(tx, one) for one in request.erasures])
    missed = [{*x.config.get("not_searched", ())} for x in rows if x.kind == ScopeKind.SELECTION]
    return {*map(bytes.fromhex, set.intersection(*missed))} if missed else set()


async def _former_members(call: Call, request: SubjectRequest) -> tuple[set[NodeId], set[NodeId]]:
    """The nodes that a step has missed and that have left: those declared wiped, and the others."""
    services = call.services
    access = services.access.current
    own = services.local.node_id
    left = {gap.node_id for gap in request.gaps} - {own, *access.nodes()}
    if not left:
        return set(), set()
    unwiped = await services.db.read(former_members.unwiped, access.projects.values(), own)
    revoked = left & {each.node_id for each in unwiped}
    return left - revoked, revoked


@operation(Permission.ERASE, Route("POST", "/api/requests/{id}"), rate="erase")
async def change_request(call: Call, given: ChangeRequestInput) -> RequestInfo:
    """Record that the identity was checked, extend the time, or record the decision."""
    if (given.due_date is None) != (given.extension_reason is None):
        raise InvalidInput("an extension needs both a new due date and a reason")
    if given.decision is not None and given.decision not in DECISIONS:
        raise not_allowed("decision", one_of(DECISIONS), given.decision)
    needs_ground = given.decision not in (None, "granted")
    if needs_ground != (given.refusal_ground is not None):
        raise InvalidInput("the decisions partly and refused need a ground, and no other has one")
    if given.refusal_ground is not None and given.refusal_ground not in REFUSALS:
        raise not_allowed("refusal_ground", one_of(sorted(REFUSALS)), given.refusal_ground)
    now = call.services.local.wall()
    if given.decision is not None:
        checked = await _checked_file(call, given.id)
        if given.refusal_ground == NO_DATA:
            await _check_all_read(call, checked)
    changed = await call.services.db.transact(_change, given, now)
    return await _request_info(call, await _read_file(call, changed))


async def _check_all_read(call: Call, found: RequestFile) -> None:
    """Raise Conflict unless the person can be told that there is no data.

    A search leaves no record in the register, so without a step all members must be online now.
    Any id serves for asking them, since their answer on what is out of sight is the same for all.
    """
    if FOUND in found.request.steps and not found.erasures:
        raise Conflict(
            "the answer cannot be that there is no data, because an export for this request has "
            "found some; if that was somebody else's, register the request again"
        )
    unread = {one for nodes in found.open_steps().values() for one in nodes}
    places = await find_places(call, "anybody", None)
    unread |= places.partly_read
    if not (found.request.steps or found.erasures):
        unread |= places.unread.keys()
    if unread:
        raise Conflict(
            "the answer cannot be that there is no data, because there may be some on "
            f"{', '.join(node_labels(call.services, unread))}; look for the person's data again "
            "once every node is online and lets this one read it (erasure.officer_nodes)"
        )


async def _add(
    tx: Tx, given: NewRequestInput, received: datetime, checked: datetime | None
) -> SubjectRequest:
    number = await subject_requests.insert(
        tx,
        reference=given.reference,
        basis=given.basis,
        received_at=received,
        identity_checked_at=checked,
    )
    return await find_request(tx, number)


async def _change(tx: Tx, given: ChangeRequestInput, now: datetime) -> SubjectRequest:
    found = await find_request(tx, given.id, lock=True)
    if found.decided_at is not None:
        raise Conflict(f"the request was answered on {found.decided_at:%Y-%m-%d}")
    if given.identity_checked:
        await subject_requests.check_identity(tx, given.id, now)
    if given.searched:
        await subject_requests.note_kind(tx, given.id, SEARCH)
    if given.due_date is not None and given.extension_reason is not None:
        _check_extension(found, given.due_date, now)
        await subject_requests.extend(tx, given.id, given.due_date, given.extension_reason)
    if given.decision is not None:
        if given.decision != "refused":
            _check_grant(found, is_checked=given.identity_checked)
        await subject_requests.decide(tx, given.id, given.decision, given.refusal_ground, now)
    return await find_request(tx, given.id)


def _check_extension(found: SubjectRequest, due: datetime, now: datetime) -> None:
    if found.extension_reason is not None:
        raise Conflict("the deadline has already been extended")
    today, due_day, new_day, last_day = (
        each.astimezone(UTC).date() for each in (now, found.due_at, due, found.last_at)
    )
    if today > due_day:
        raise Conflict(f"the request was due on {found.due_at:%Y-%m-%d}; answer it now")
    if not due_day < new_day <= last_day:
        raise InvalidInput(
            f"the new due date must be after {found.due_at:%Y-%m-%d} and no later than "
            f"{found.last_at:%Y-%m-%d}"
        )


def _check_grant(found: SubjectRequest, *, is_checked: bool) -> None:
    if found.identity_checked_at is None and not is_checked:
        raise Conflict("the person's identity has not been checked")
    if found.basis in BASES and not found.erasures:
        raise Conflict(
            "no erasure is linked to this request: run `mnemesh erase` with --request, or, if "
            "there is no data, refuse it with the ground no-data"
        )
