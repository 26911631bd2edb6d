"""Verifies that the right key signed a record of a peer; no IO.

`verify_record` checks every record that shares or deletes memories, however it arrived. An
agent's id is the hash of its key, so that key signs for the agent in each project. The keys of a
project sign for the memories in it, but cannot erase an agent.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from msgspec import UNSET

from storage.content import check_name, check_text
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.identity.access_list import AccessList, Card
from storage.identity.keyring import agent_id_of
from storage.identity.records import (
    AgentCard,
    BadSignature,
    DiffBody,
    FenceBody,
    InvalidRecord,
    SignedRecord,
    TombstoneBody,
    WithdrawalBody,
)
from storage.model import NodeId, Scope, ScopeKind, may_own, scope_handle

MAX_CARD = 2_048
"""Bytes."""

Record: TypeAlias = DiffBody | WithdrawalBody | TombstoneBody | FenceBody


class Unverifiable(InvalidInput):
    """No key that is known here may sign the record; a new access list or card can change that."""

    code = "unverifiable"


class WrongOwner(InvalidRecord):
    """The record is about a memory of another agent or home; honest nodes may forward it."""

    code = "void"


def verify_record(
    record: Record, signed: SignedRecord, access: AccessList, handle_key: bytes
) -> None:
    """Check that `record` is signed by a key authorised for its agent and project.

    `record` is the decoded content of `signed`. Raises Unverifiable, WrongOwner, BadSignature,
    InvalidRecord.
    """
    match record:
        case DiffBody() | WithdrawalBody():
            _verify_diff(record, signed, access)
        case TombstoneBody():
            _verify_tombstone(record, signed, access)
        case FenceBody():
            _verify_fence(record, signed, access, handle_key)


def open_card(wire: bytes, access: AccessList, handle_key: bytes) -> Card:
    """The agent card in `wire`, signed by the agent's key and by its home.

    The home must be a current or former member of the project. The key of a former member is no
    longer known, so only the agent's signature is checked, which proves that the agent has no other
    home. Raises Unverifiable, BadSignature, InvalidRecord.
    """
    by_home = records.parse_signed(wire, max_bytes=MAX_CARD)
    by_agent = records.decode(by_home.b, SignedRecord)
    card = records.decode(by_agent.b, AgentCard)
    project = access.projects.get(card.project)
    home = project.nodes.get(card.home) if project else None
    if home is None and (project is None or card.home not in project.acl.retired):  # removed nodes
        raise Unverifiable("the card's home node is not a member of its project")
    if home is not None and not _signed_by([home.public_key], records.DOMAIN_CARD, by_home):
        raise BadSignature()
    if not _signed_by([card.public], records.DOMAIN_CARD, by_agent):
        raise BadSignature()
    agent_id = agent_id_of(card.public)
    return Card(
        agent_id=agent_id,
        agent_handle=scope_handle(handle_key, ScopeKind.AGENT, agent_id),
        project_id=card.project,
        home_node=card.home,
        public_key=card.public,
        hlc=clock.from_bytes(card.hlc),
        wire=wire,
        name=None if card.name is UNSET else _checked_name(card.name),
        policy_group=None if card.group is UNSET else _checked_group(card.group),
        reads_only_group=card.only_group is True,
    )


def fence_home(body: FenceBody, access: AccessList) -> NodeId | None:
    """The member that signed the fence of an agent as its home; None without one."""
    home = access.nodes().get(body.origin)
    if home is None or body.key is None or body.home_sig is None:
        return None
    signed = SignedRecord(b=body.scope_handle, s=body.home_sig)
    return (
        home.node_id if _signed_by([home.public_key], records.DOMAIN_FENCE_HOME, signed) else None
    )


def _checked_name(name: str) -> str:
    try:
        return check_name(name, "name", records.MAX_CARD_NAME)
    except InvalidInput as error:
        raise InvalidRecord("the card's name is not valid") from error


def _checked_group(group: str) -> str:
    try:
        return check_text(group, "group")
    except InvalidInput as error:
        raise InvalidRecord("the card's group is not valid") from error


def _verify_diff(diff: DiffBody | WithdrawalBody, signed: SignedRecord, access: AccessList) -> None:
    """Check that the agent signed the record, on its home, for a memory id derived from its own.

    Records from an earlier home stay valid if they predate the agent's move. Withdrawals stay valid
    even after the home was removed from the project.
    """
    project = access.projects.get(diff.project)
    card = project.cards.get(diff.agent) if project else None
    if project is None or card is None:
        raise Unverifiable("the agent is not in the project")
    if isinstance(diff, DiffBody) and not (
        project.is_home(diff.origin) and project.has_home(diff.agent)
    ):
        raise Unverifiable("the agent's home is not in the project")
    if card.home_node != diff.origin and clock.from_bytes(diff.hlc) >= card.hlc:
        raise Unverifiable("the memory does not come from its agent's home")
    if not may_own(diff.agent, diff.memory):
        raise InvalidRecord("the memory's id was made for another agent")
    if diff.project_epoch > project.epoch:
        raise Unverifiable("the memory is of an epoch that the project has not reached")
    if not _signed_by([card.public_key], records.DOMAIN_DIFF, signed):
        raise BadSignature()


def _verify_tombstone(body: TombstoneBody, signed: SignedRecord, access: AccessList) -> None:
    project = access.projects.get(body.project)
    if project is None:
        raise Unverifiable("the tombstone is of no project that this node belongs to")
    card = project.cards_by_handle.get(body.agent)
    is_earlier = card is not None and clock.from_bytes(body.hlc) < card.hlc  # before a move
    if card is not None and card.home_node != body.home and not is_earlier:
        raise WrongOwner("the tombstone names another home than the agent's")
    if body.home not in project.nodes and body.home not in project.acl.retired:
        raise Unverifiable("the tombstone's home was never a member of its project")
    if card is not None and not may_own(card.agent_id, body.target):
        raise WrongOwner("the memory's id was made for another agent")
    own = (card.public_key,) if card else ()
    if not _signed_by((*own, *project.owners_at(body.hlc)), records.DOMAIN_TOMBSTONE, signed):
        raise BadSignature() if card else Unverifiable("the tombstone's agent has no card here")


def _verify_fence(
    body: FenceBody, signed: SignedRecord, access: AccessList, handle_key: bytes
) -> None:
    if body.key is not None:
        scope = Scope(ScopeKind.AGENT, agent_id_of(body.key))
        if body.scope_kind != scope.kind or scope.handle(handle_key) != body.scope_handle:
            raise InvalidRecord("the fence contains the key of another agent")
        if not _signed_by([body.key], records.DOMAIN_FENCE, signed):
            raise BadSignature()
        return
    if body.scope_kind != "project" or len(body.projects) != 1:
        raise InvalidRecord("only an agent's own key ends it")
    scope = Scope(ScopeKind.PROJECT, body.projects[0])
    if scope.handle(handle_key) != body.scope_handle:
        raise InvalidRecord("the fence names another project")
    project = access.projects.get(scope.id)
    if project is None:
        raise Unverifiable("the fence is of no project that this node belongs to")
    rotation = project.chain.last
    owners = project.owners(former=rotation is not None and body.epoch_floor < rotation.epoch)
    if not _signed_by(owners, records.DOMAIN_FENCE, signed):
        raise BadSignature()


def _signed_by(keys: Iterable[bytes], domain: bytes, signed: SignedRecord) -> bool:
    return any(records.verified(key, domain, signed.b, signed.s) for key in keys)
