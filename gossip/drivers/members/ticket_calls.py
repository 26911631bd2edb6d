"""The calls of a node that has a ticket. The CLI imports this before a workspace exists."""

from __future__ import annotations

from typing import Final

from gossip.drivers.links.first_contact import NoContact, call, prove
from gossip.wire.first_contact import Check, Offer, Redeem, Refused, Ticket, Welcome
from storage.errors import Conflict, Forbidden
from storage.identity.keyring import NodeIdentity
from storage.model import NodeId

REFUSALS: Final = {
    "unknown": "the inviting node does not know this ticket",
    "expired": "the ticket has expired",
    "revoked": "the ticket was revoked",
    "used": "the ticket has already been used",
}


class TicketRefused(Forbidden):
    """The ticket is unknown, expired, revoked or used."""

    code = "ticket_refused"


async def check_ticket(ticket: Ticket, own: NodeId = b"") -> Offer:
    """What a ticket offers; changes nothing. Raises NoContact, TicketRefused, Conflict."""
    if ticket.node == own:
        raise Conflict("this node issued the ticket; run `mnemesh join` on the new machine")
    return await _ask(ticket, Check(ticket.secret, own), Offer)


async def redeem_ticket(ticket: Ticket, identity: NodeIdentity, address: str) -> Welcome:
    """Use a ticket; `address` is where this node listens. Raises NoContact, TicketRefused."""
    request = Redeem(ticket.secret, identity.certificate_der, address, prove(identity, ticket.node))
    return await _ask(ticket, request, Welcome)


async def _ask[R: (Offer, Welcome)](
    ticket: Ticket, request: Check | Redeem, expected: type[R]
) -> R:
    try:
        reply = await call(ticket.addresses, ticket.node, request)
    except NoContact as error:
        raise NoContact(
            f"cannot reach the inviting node ({error}). Check that it is running and that its port "
            "is open; if it has another public address, invite again with --advertise HOST:PORT"
        ) from error
    if isinstance(reply, expected):
        return reply
    if isinstance(reply, Refused) and reply.reason in REFUSALS:
        raise TicketRefused(f"{REFUSALS[reply.reason]}; ask for a new one from `mnemesh invite`")
    detail = reply.detail if isinstance(reply, Refused) else "its reply is not valid"
    raise TicketRefused(f"the inviting node did not admit this one: {detail}")
