"""Results that describe erasures and their signed documents."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from erasure.erasure_context import State, reached
from erasure.offline.glossary import EXACT_IDS, TIERS, leftover_headline
from erasure.offline.signed_json import Envelope
from erasure.requests import ErasureStatus, LeftoverCause
from node.api.inputs import Input
from node.api.operation import Call
from node.api.results import CamelResult, JsonObject, Omittable, Result, Time
from node.api.route import Reply
from node.privacy.operations.names import node_names
from node.services import Services
from storage.model import ScopeKind, id_text, iso_time


class Signature(Result):
    """A signature in base64, and the id of its key."""

    keyid: str
    sig: str


class SignedDocument(CamelResult):
    """A DSSE envelope; `payload` is base64."""

    payload: str
    payload_type: str
    signatures: list[Signature]


class ReceiptCount(Result):
    """How many of the recipients have confirmed an erasure."""

    have: int
    of: int


class Recipient(Result):
    """A peer that must erase its copies."""

    node_id: str
    status: str


class NamedNode(Result):
    """The name that a node has now; the signed documents have only its id."""

    node_id: str
    name: str


class HeldRecord(Result):
    """A memory that a legal hold keeps."""

    id: str
    hold: int | None
    ground: str | None


class PendingApproval(Result):
    """A request to erase a project that waits for a second credential.

    That credential repeats the request with these fields, and with the id as `approve`.
    """

    id: str
    basis: str
    by: str | None
    request_date: Time | None
    subject_request: int | None
    expires_at: Time
    is_own: bool  # whether the caller made it, and so cannot approve it


class ErasurePlan(Result):
    """What an erasure would remove, by tier, and how many records legal holds would keep.

    For an agent or project, `recipients` names the other nodes that would erase their part, and
    `refusal` says which node can erase it if this one cannot. `approvals` is present only if
    `erasure.two_keys` applies. One that is erased already has `earlier_erasure` instead.

    For a user, `refusal` says why the erasure would be refused, such as a legal hold.
    """

    tiers: dict[str, int]
    held: int
    plan_root: str
    elsewhere: dict[str, int]  # memories at other nodes, by node id
    descriptions: Omittable[dict[str, str]] = msgspec.UNSET  # of the tiers that have records
    recipients: Omittable[list[str]] = msgspec.UNSET
    refusal: Omittable[str] = msgspec.UNSET
    approvals: Omittable[list[PendingApproval]] = msgspec.UNSET
    earlier_erasure: Omittable[str] = msgspec.UNSET  # its id


class LeftoverInfo(Result):
    """A place where data under an erased user's id is `known` to be left, or may be.

    `text` says where, and `remedy` which call removes the data or settles the doubt.
    `page_remedy` is the same as a step in the web page, if that has one.
    """

    cause: LeftoverCause
    known: bool
    text: str
    remedy: str
    node_id: str | None
    node: str | None  # its name
    agent: str | None
    project: str | None
    page_remedy: Omittable[str] = msgspec.UNSET


class ErasureInfo(Result):
    """The state of an erasure, with its documents once they exist. A dry run has only a `plan`.

    `confirmed` says whether every node that was asked has signed that it erased its copies, also
    for the `related` erasures. It is null without an erasure, and if another node took the request.
    The state `closed` says less: an erasure also closes without a node that is overdue or revoked.

    For a user, `complete` is true only if every member of the project has erased its part, none has
    data under that id now, and each revoked node is declared wiped. Otherwise `leftovers` says why.
    It is null where `confirmed` is; the `leftovers` of a dry run are what the erasure would leave.

    A request for a user also gets the agents and projects that it `covers`, `related`, the further
    erasures that it began, and `other_agents`, whose data for the same user on this node it leaves.
    It also leaves the data of `other_spellings`, the ids on this node that differ only in letter
    case, Unicode form or unseen characters. Only a caller who may list those users gets them.

    A request for a list of memories gets `current_again`: the memories on this node that only
    erased ones have replaced. They have no user, and stay because they were not listed.
    """

    erasure_id: str | None
    name: str | None
    certificate: SignedDocument | None
    removed_now: int
    state: str
    receipts: ReceiptCount
    closure: SignedDocument | None
    addenda: list[SignedDocument]
    recipients: list[Recipient]
    due_by: Time | None
    waits_for: str | None  # the error of a step that will be retried
    absence: SignedDocument | None  # the statement that nothing was found
    held: list[HeldRecord]
    plan: ErasurePlan | None
    nodes: Omittable[list[NamedNode]] = msgspec.UNSET  # this node and the recipients
    notice: Omittable[str] = msgspec.UNSET  # only if nothing was found
    related: Omittable[list[str]] = msgspec.UNSET
    other_agents: Omittable[list[str]] = msgspec.UNSET
    confirmed: Omittable[bool | None] = msgspec.UNSET
    other_spellings: Omittable[list[str]] = msgspec.UNSET
    complete: Omittable[bool | None] = msgspec.UNSET
    leftovers: Omittable[list[LeftoverInfo]] = msgspec.UNSET
    current_again: Omittable[list[str]] = msgspec.UNSET
    covers: Omittable[list[str]] = msgspec.UNSET


class InclusionPath(Result):
    """The Merkle path of the entry `index` in a ledger of `size` entries."""

    index: int
    path: list[str]
    size: int


class LedgerProof(Result):
    """The proof that a certificate is in the ledger."""

    v: int
    entry: str
    inclusion: InclusionPath
    consistency: list[JsonObject]


class TrustedKey(Result):
    """A public key that signs documents of erasures."""

    node_id: str
    role: str
    public_hex: str
    not_before: str | None
    not_after: str | None
    revoked_at: str | None


def signed_document(data: bytes) -> SignedDocument:
    return msgspec.json.decode(Envelope.from_bytes(data).to_bytes(), type=SignedDocument)


def _if_signed(data: bytes | None) -> SignedDocument | None:
    return None if data is None else signed_document(data)


def _plan(counted: Mapping[str, Any]) -> ErasurePlan:
    tiers = [name for name, count in counted["tiers"].items() if count]
    return ErasurePlan(**counted, descriptions={name: TIERS.get(name, name) for name in tiers})


def _nothing_found(erasure: ErasureStatus) -> str:
    """The sentences for a request that has matched no record."""
    if headline := leftover_headline(erasure.leftover_causes):
        return f"This erasure has matched no record. {headline}"
    text = "Nothing was found to erase." if erasure.confirmed else "Nothing was found on this node."
    return f"{text} {EXACT_IDS}" if erasure.kind == ScopeKind.USER else text


def completeness(erasure: ErasureStatus, names: Mapping[str, str]) -> dict[str, Any]:
    """The fields `complete` and `leftovers`, if those were checked. `names` are of the nodes."""
    if erasure.leftovers is None:
        return {}
    leftovers = []
    for each in erasure.leftovers:
        node_id = None if each.node_id is None else each.node_id.hex()
        leftovers.append(
            LeftoverInfo(
                cause=each.cause,
                known=each.known,
                text=each.text,
                remedy=each.remedy,
                node_id=node_id,
                node=each.former_name or names.get(node_id or ""),
                agent=each.agent,
                project=each.project,
                page_remedy=each.page_remedy or msgspec.UNSET,
            )
        )
    return {"complete": erasure.complete, "leftovers": leftovers}


def erasure_info(erasure: ErasureStatus, services: Services | None = None) -> ErasureInfo:
    """The result for an erasure; with `services`, it names the nodes."""
    names: dict[str, str] = {}
    involved = [one.hex() for one, _ in erasure.recipients]
    if services is not None:
        names = node_names(services)
        involved.insert(0, services.local.node_id.hex())
    return ErasureInfo(
        erasure_id=erasure.erasure_id,
        name=erasure.name,
        certificate=_if_signed(erasure.certificate),
        removed_now=erasure.removed_now,
        state=erasure.state,
        receipts=ReceiptCount(erasure.receipts_have, erasure.receipts_of),
        closure=_if_signed(erasure.closure),
        addenda=[*map(signed_document, erasure.addenda)],
        recipients=[Recipient(node_id.hex(), status) for node_id, status in erasure.recipients],
        due_by=iso_time(erasure.due_by),
        waits_for=erasure.waits_for,
        absence=_if_signed(erasure.absence),
        held=[HeldRecord(id_text(one.id), one.hold_id, one.ground) for one in erasure.held],
        plan=_plan(erasure.plan) if erasure.plan else None,
        nodes=[NamedNode(one, names[one]) for one in involved if one in names],
        notice=_nothing_found(erasure) if erasure.found_nothing else msgspec.UNSET,
        covers=[*erasure.covers] or msgspec.UNSET,
        related=[*erasure.related] or msgspec.UNSET,
        other_agents=[*erasure.other_agents] or msgspec.UNSET,
        confirmed=erasure.confirmed,
        other_spellings=[*erasure.other_spellings] or msgspec.UNSET,
        current_again=[*map(id_text, erasure.current_again)] or msgspec.UNSET,
        **completeness(erasure, names),
    )


def erasure_view(call: Call, given: Input, erasure: ErasureStatus) -> ErasureInfo:
    return erasure_info(erasure, call.services)


def begun_erasure(call: Call, given: Input, erasure: ErasureStatus) -> Reply[ErasureInfo]:
    """A requested erasure: 202 until its certificate exists."""
    body = erasure_info(erasure, call.services)
    if erasure.erasure_id is None:
        return Reply(body)
    done = reached(erasure.state, State.CERTIFIED)
    place = {"Location": f"/api/erasures/{erasure.erasure_id}"}
    return Reply(body, status=200 if done else 202, headers=place)
