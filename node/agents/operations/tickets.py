"""Joining with one string: tickets, and the gossip settings that `invite` and `join` change."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated

from pydantic import BeforeValidator, Field

from gossip.drivers.links.own_addresses import own_addresses
from gossip.drivers.members import roster_exchange
from gossip.settings import ADDRESS_CHARS, NAME_CHARS
from gossip.wire.first_contact import MAX_TICKET, parse_ticket
from mnemesh.versions import OTHER_INVITER
from node.access.tokens import MAX_TTL_S, Permission
from node.agents.operations.projects import ADDRESS_FORM, Revoked
from node.api.inputs import Input, Nothing, StorableText, described, int_if_integral
from node.api.operation import Call, operation, project_label
from node.api.results import Result, Time
from node.api.route import Route
from node.config.edit import prepare_edit
from storage.errors import Conflict, StartRefused, Unavailable
from storage.identity.records import MAX_MEMBERS
from storage.model import id_text, iso_time

_Address = Annotated[
    str, Field(min_length=1, max_length=ADDRESS_CHARS), described(pattern=ADDRESS_FORM)
]


@dataclass(slots=True, kw_only=True)
class TicketInput(Input):
    """A ticket to the project `name`, with which `uses` nodes can join."""

    name: str
    ttl_seconds: Annotated[int, Field(ge=1, le=MAX_TTL_S), BeforeValidator(int_if_integral)] = 3_600
    uses: Annotated[int, Field(ge=1, le=MAX_MEMBERS), BeforeValidator(int_if_integral)] = 1


@dataclass(slots=True, kw_only=True)
class TicketId(Input):
    """One ticket, by the id in its list."""

    id: StorableText


@dataclass(slots=True, kw_only=True)
class RedeemInput(Input):
    """A ticket as `issue_ticket` returned it.

    With `wait`, the answer comes once the node has the project's memories, or has fetched them for
    30 seconds. A node that restarts to join its first mesh answers `unavailable` until it is back.
    """

    ticket: Annotated[str, Field(min_length=1, max_length=MAX_TICKET)]
    same_model: bool = False  # refuse to join an inviter with another embedding model
    wait: bool = False


@dataclass(slots=True, kw_only=True)
class GossipInput(Input):
    """New values of `gossip.name`, `gossip.listen` and `gossip.advertise`; omitted ones stay."""

    name: Annotated[str, Field(min_length=1, max_length=NAME_CHARS)] | None = None
    listen: _Address | None = None
    advertise: _Address | None = None


class NewTicket(Result):
    """A new ticket. Its text is a secret, and is shown only once."""

    ticket: str
    id: str
    expires_at: Time
    uses: int
    addresses: list[str]  # at which the new node must reach this one


class TicketInfo(Result):
    """An issued ticket, without its text."""

    id: str
    project: str | None
    state: str  # open, used, expired or revoked
    expires_at: Time
    uses: int
    used_by: list[str]  # node ids


class TicketList(Result):
    """Issued tickets, until 30 days after they expire."""

    tickets: list[TicketInfo]


class Redeemed(Result):
    """The joined project, and the inviting node with its embedding model."""

    project: str
    project_id: str
    inviter: str
    inviter_id: str
    model: str
    restarting: bool  # the node reloads itself to join its first mesh, and is back in seconds


class GossipIdentity(Result):
    """The name and the addresses that this node tells its peers."""

    name: str
    addresses: list[str]


@operation(Permission.ADMIN, Route("POST", "/api/projects/{name}/tickets"), rate="admin")
async def issue_ticket(call: Call, given: TicketInput) -> NewTicket:
    """Issue a ticket with which another node joins a project."""
    issued, ticket = await call.services.tickets.issue(given.name, given.ttl_seconds, given.uses)
    expires_at = iso_time(issued.expires_at)
    return NewTicket(ticket.text(), issued.id, expires_at, issued.uses, [*ticket.addresses])


@operation(Permission.ADMIN, Route("GET", "/api/tickets"))
async def list_tickets(call: Call, given: Nothing) -> TicketList:
    """List the tickets that this node issued."""
    return TicketList(
        [
            TicketInfo(
                id=each.id,
                project=project_label(call.services, each.project),
                state=each.state(call.services.local.wall()),
                expires_at=iso_time(each.expires_at),
                uses=each.uses,
                used_by=[node_id.hex() for node_id in each.used_by],
            )
            for each in await call.services.tickets.all()
        ]
    )


@operation(Permission.ADMIN, Route("DELETE", "/api/tickets/{id}"))
async def revoke_ticket(call: Call, given: TicketId) -> Revoked:
    """Revoke a ticket; nodes that have used it stay members."""
    await call.services.tickets.revoke(given.id)
    return Revoked(given.id)


@operation(Permission.ADMIN, Route("POST", "/api/projects/redeem"), rate="admin", idempotent=True)
async def redeem_ticket(call: Call, given: RedeemInput) -> Redeemed:
    """Join a project with a ticket; a member can repeat the call, even after the ticket expires."""
    tickets = call.services.tickets
    ticket = parse_ticket(given.ticket)
    used, is_pending = await tickets.redeem(ticket, same_model=given.same_model)
    if is_pending:
        call.services.lifecycle.restart_due.set()
    if given.wait:
        if is_pending:
            raise Unavailable("the node restarts to join the mesh; repeat the request")
        await tickets.await_memories(used.project)
        if ticket.node in call.services.mesh.links.outdated:
            raise Conflict(OTHER_INVITER)
    return Redeemed(
        project=used.offer.project,
        project_id=id_text(used.project),
        inviter=used.offer.inviter,
        inviter_id=ticket.node.hex(),
        model=used.offer.model,
        restarting=is_pending,
    )


@operation(Permission.ADMIN, Route("POST", "/api/node/gossip"), rate="admin", idempotent=True)
async def configure_gossip(call: Call, given: GossipInput) -> GossipIdentity:
    """Name this node or make it listen for peers, at once and in agent.yaml."""
    services = call.services
    mesh = call.services.mesh
    asked = {"name": given.name, "listen": given.listen, "advertise": given.advertise}
    async with services.reloader.lock:
        old = mesh.replica.settings
        changes = {key: new for key, new in asked.items() if new and new != getattr(old, key)}
        new = replace(
            old,
            name=given.name or old.name,
            listen=given.listen or old.listen,
            advertise=given.advertise or old.advertise,
        )
        if old.listen not in (None, new.listen):
            raise Conflict(
                f"this node already listens on {old.listen}; to move it, change gossip.listen in "
                "agent.yaml and restart the node"
            )
        if changes:
            values = {f"gossip.{key}": value for key, value in changes.items()}
            save = prepare_edit(services.workspace.root / "agent.yaml", values)
            if "listen" in changes:
                await _listen(call, changes["listen"])
            save()
            mesh.replica.settings = new
            services.reloader.current = services.reloader.current.model_copy(update={"gossip": new})
            await mesh.roster_exchange.publish()
    return GossipIdentity(
        roster_exchange.own_name(mesh.replica), [*own_addresses(new, mesh.links.bound)]
    )


async def _listen(call: Call, address: str) -> None:
    listen = call.services.mesh.links.listen
    if listen is None:
        raise Unavailable("gossip has not started yet")
    try:
        await listen(address)
    except StartRefused as error:
        raise Conflict(str(error)) from error
