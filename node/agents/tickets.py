"""Tickets: issuing them, answering the nodes that present one, and joining with one.

The inviting node stores only the hash of a ticket's secret. It admits the caller as `project admit`
does, and returns the invitation over the connection instead of in a file.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import logging
import ssl
from datetime import datetime, timedelta
from typing import Any, Final, Literal

import msgspec
import trio
from msgspec import structs

from gossip.cores.roster import open_record
from gossip.drivers.links.own_addresses import own_addresses
from gossip.drivers.members import roster_exchange
from gossip.drivers.members.ticket_calls import check_ticket, redeem_ticket
from gossip.gossip_context import GossipContext
from gossip.wire.first_contact import (
    ID_CHARS,
    Check,
    Offer,
    Redeem,
    Refused,
    Reply,
    Ticket,
    Welcome,
    ticket_id_of,
)
from node.agents.projects import ProjectDirectory, invited_project, parse_invitation
from node.embed.catalog import how_to_match, label_of
from storage.errors import Conflict, InvalidInput, MnemeshError, NotFound
from storage.identity.access_list import build_access_list
from storage.identity.keyring import node_id_of
from storage.model import NodeId, ProjectId, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes
from storage.rows.local import node_state

log = logging.getLogger(__name__)

KEPT: Final = timedelta(days=30)
"""How long an expired ticket is listed, and refused as expired instead of unknown."""
MODEL_CHARS: Final = 200
"""How much of its model's id the inviting node tells."""
CATCH_UP_S: Final = 30.0
"""Seconds for which a caller can wait for the project's memories."""
REDIAL_S: Final = 3.0
"""Seconds for which it waits while no member is within reach; a new project closes the links."""


class NotListening(Conflict):
    """This node accepts no connections from peers, so nobody could use its ticket."""

    code = "not_listening"


class IssuedTicket(msgspec.Struct, frozen=True):
    """What the inviting node remembers of a ticket."""

    digest: bytes  # SHA-256 of the secret
    project: ProjectId
    expires_at: datetime
    uses: int
    used_by: tuple[NodeId, ...] = ()
    revoked: bool = False

    @property
    def id(self) -> str:
        return self.digest.hex()[:ID_CHARS]

    def state(
        self, now: datetime, caller: NodeId = b""
    ) -> Literal["open", "revoked", "used", "expired"]:
        """A used ticket stays open for the nodes that used it, whose reply may have been lost."""
        if self.revoked:
            return "revoked"
        if len(self.used_by) >= self.uses and caller not in self.used_by:
            return "used"
        return "expired" if now >= self.expires_at else "open"


class UsedTicket(msgspec.Struct, frozen=True):
    """What the joining node remembers of a ticket, so that it can be used again offline."""

    project: ProjectId
    offer: Offer


class Tickets:
    """The tickets that this node issued, and its use of those of others."""

    def __init__(self, mesh: GossipContext, projects: ProjectDirectory) -> None:
        self._mesh = mesh
        self._projects = projects
        self._change = trio.Lock()

    async def issue(self, name: str, ttl_s: int, uses: int) -> tuple[IssuedTicket, Ticket]:
        """A ticket to a project. Raises NotFound, NotListening, and Forbidden without its key."""
        mesh = self._mesh
        project = self._projects.resolve(name)
        self._projects.signing_key(project)
        addresses = own_addresses(mesh.replica.settings, mesh.links.bound)
        if mesh.replica.settings.listen is None or not addresses:
            raise NotListening(
                "this node does not listen for peers, so nobody could reach it with a ticket; add "
                "`--listen 0.0.0.0:3851` to `mnemesh invite`, pass `listen` to a client's "
                "`invite`, or set gossip.listen in agent.yaml"
            )
        now = mesh.replica.node.wall()
        secret = mesh.replica.node.random_bytes(16)
        expires_at = now + timedelta(seconds=ttl_s)
        issued = IssuedTicket(_digest(secret), project.project_id, expires_at, uses)
        for old in await self.all():
            if now - old.expires_at > KEPT:
                await mesh.replica.db.transact(node_state.drop, node_state.TICKETS + old.id)
        await self._save(issued)
        return issued, Ticket(mesh.replica.node.node_id, secret, addresses)

    async def all(self) -> list[IssuedTicket]:
        """The issued tickets, last to expire first."""
        stored = await self._mesh.replica.db.read(node_state.with_prefix, node_state.TICKETS)
        found = [msgspec.msgpack.decode(each, type=IssuedTicket) for each in stored.values()]
        return sorted(found, key=lambda each: each.expires_at, reverse=True)

    async def revoke(self, ticket_id: str) -> None:
        """Refuse a ticket from now on; nodes that used it stay members. Raises NotFound."""
        async with self._change:
            issued = await self._find(ticket_id)
            if issued is None:
                raise NotFound("ticket not found")
            await self._save(structs.replace(issued, revoked=True))

    async def answer(self, request: Check | Redeem) -> Reply:
        """Answer a node that presents a ticket; it has proved the key of its certificate."""
        mesh = self._mesh
        digest = _digest(request.secret)
        caller = request.node if isinstance(request, Check) else node_id_of(request.certificate)
        async with self._change:
            issued = await self._find(ticket_id_of(request.secret))
            if issued is None or not hmac.compare_digest(issued.digest, digest):
                return Refused("unknown")
            if (state := issued.state(mesh.replica.node.wall(), caller)) != "open":
                return Refused(state)
            project = mesh.replica.access.current.projects[issued.project]
            try:
                self._projects.check_admission(project, caller)
                if isinstance(request, Check):
                    name = roster_exchange.own_name(mesh.replica)
                    model = mesh.replica.model[:MODEL_CHARS]
                    return Offer(project.name, mesh.replica.node.mesh_id, name, model)
                return await self._admit(issued, request, caller)
            except MnemeshError as error:
                log.warning("a node with a valid ticket was not admitted: %s", error)
                return Refused("refused", str(error)[:300])

    async def _admit(self, issued: IssuedTicket, request: Redeem, caller: NodeId) -> Welcome:
        """Count the use before the admission, so that a crash cannot grant an extra one."""
        mesh = self._mesh
        if caller not in issued.used_by:
            await self._save(structs.replace(issued, used_by=(*issued.used_by, caller)))
        known = mesh.replica.access.current.projects[issued.project].nodes.get(caller)
        invitation = await self._projects.admit(
            id_text(issued.project),
            ssl.DER_cert_to_PEM_cert(request.certificate),
            request.address or (known.addr if known else ""),
            known.domain if known else "",
        )
        log.info("a node joined with a ticket", extra={"data": {"peer": caller}})
        own = mesh.links.roster.get(issued.project, mesh.replica.node.node_id)
        return Welcome(json.dumps(invitation).encode("ascii"), own.wire if own else b"")

    async def redeem(self, ticket: Ticket, *, same_model: bool = False) -> tuple[UsedTicket, bool]:
        """Join a ticket's project; True if that takes effect at the next start.

        A member that has used the ticket asks nobody. Raises NoContact, TicketRefused, and Conflict
        before the ticket is used if this node cannot join the project's mesh, or if `same_model` is
        set and the inviter has another embedding model.
        """
        replica = self._mesh.replica
        self._mesh.members.dials.forget(ticket.node)  # the inviter may be back after an absence
        key = node_state.USED_TICKETS + _digest(ticket.node + ticket.secret).hex()
        if stored := await replica.db.read(node_state.get, key):
            used = msgspec.msgpack.decode(stored, type=UsedTicket)
            project = replica.access.current.projects.get(used.project)
            if project is not None and replica.node.node_id in project.nodes:
                return used, False
        offer = await check_ticket(ticket, replica.node.node_id)
        if same_model and offer.model != replica.model[:MODEL_CHARS]:
            raise Conflict(
                f"{offer.inviter} embeds with {label_of(offer.model)} and this node with "
                f"{label_of(replica.model)}, so they would exchange no memories; "
                f"{how_to_match(replica.model, offer.model)}"
            )
        await self._check_mesh(offer)
        invitation = await self._fetch_invitation(ticket)
        project_id = invited_project(parse_invitation(invitation)).project_id
        used = UsedTicket(project_id, offer)
        await replica.db.transact(node_state.put, key, msgspec.msgpack.encode(used))
        joined = await self._projects.join(invitation)
        return used, joined["pending"]

    async def await_memories(self, project_id: ProjectId) -> None:
        """Wait until this node is in step in a project, reaches no member, or has had its time."""
        agreement = self._mesh.agreement
        members = self._mesh.members
        in_reach_at = trio.current_time()
        with trio.move_on_after(CATCH_UP_S):
            while not agreement.is_in_step(project_id):
                if any(map(members.is_within_reach, members.of(project_id))):
                    in_reach_at = trio.current_time()
                elif trio.current_time() - in_reach_at > REDIAL_S:
                    return
                await agreement.updated.event.wait()

    async def _check_mesh(self, offer: Offer) -> None:
        """Raises Conflict unless this node is in the offered mesh, or can move there."""
        mesh = self._mesh
        if offer.mesh_id != mesh.replica.node.mesh_id:
            if mesh.replica.access.current.projects:
                raise Conflict(
                    "this node has projects in another mesh; join from a new workspace with --path"
                )
            if await mesh.replica.db.read(scopes.has_erasures):
                raise Conflict(
                    "this node has erasures on record, so it cannot move to another mesh; join "
                    "from a new workspace with --path"
                )

    async def _fetch_invitation(self, ticket: Ticket) -> dict[str, Any]:
        """Use the ticket at the inviting node, and note that node's addresses."""
        mesh = self._mesh
        welcome = await redeem_ticket(ticket, mesh.replica.node.identity, mesh.address())
        try:
            invitation: dict[str, Any] = json.loads(welcome.invitation)
        except (ValueError, RecursionError) as error:
            raise InvalidInput("the invitation is damaged") from error
        project = invited_project(parse_invitation(invitation))
        if welcome.record:  # the access list has only one of the inviter's addresses
            listed = open_record(welcome.record, build_access_list([project], ()))
            await mesh.replica.db.transact(roster_exchange.save_records, [listed])
            mesh.links.roster.put(listed)
        return invitation

    async def _find(self, ticket_id: str) -> IssuedTicket | None:
        stored = await self._mesh.replica.db.read(node_state.get, node_state.TICKETS + ticket_id)
        return msgspec.msgpack.decode(stored, type=IssuedTicket) if stored else None

    async def _save(self, issued: IssuedTicket) -> None:
        async def save(tx: Tx) -> None:
            await node_state.put(tx, node_state.TICKETS + issued.id, msgspec.msgpack.encode(issued))
            if issued.revoked or issued.used_by:  # the ticket ends if the database forgets that
                tx.log_deletion("ticket", issued.id)

        await self._mesh.replica.db.transact(save)


def _digest(secret: bytes) -> bytes:
    return hashlib.sha256(secret).digest()
