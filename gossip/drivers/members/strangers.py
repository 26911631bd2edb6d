"""A running node's first contacts; `links/first_contact.py` describes the connection."""

from __future__ import annotations

import logging
import random
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property

import msgspec
import trio

from gossip.cores.redial import Redials
from gossip.drivers.links.first_contact import (
    CONNECT_S,
    DOMAIN_CONTACT,
    REPLY_S,
    NoContact,
    call,
    prove,
)
from gossip.drivers.links.hellos import Hellos
from gossip.drivers.links.links import Links
from gossip.drivers.links.tls import check_admissible, open_context
from gossip.drivers.members.roster_exchange import RosterExchange
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.codec import WireError
from gossip.wire.field_limits import MAX_PROJECTS
from gossip.wire.first_contact import (
    MAX_REPLY,
    MAX_REQUEST,
    PREAMBLE,
    AskRemoved,
    Check,
    Refused,
    RemovedFrom,
    Reply,
    Request,
    decode_request,
)
from gossip.wire.frames import FrameReader, write_frame
from storage.errors import InvalidInput
from storage.identity import records
from storage.identity.keyring import certificate_key
from storage.identity.records import BadSignature
from storage.model import NodeId

log = logging.getLogger(__name__)

REJECTIONS = ("certificate_not_admitted", "not_admitted", "no_shared_project")
"""The reasons for a refused dial that a revocation can have caused."""


@dataclass
class FirstContacts:
    """Answers nodes that are not pinned, and asks peers that reject this node for the reason."""

    replica: Replica
    links: Links
    members: Members
    hellos: Hellos
    roster_exchange: RosterExchange
    _asks: Redials = field(default_factory=lambda: Redials(random.Random()))

    @cached_property
    def _context(self) -> ssl.SSLContext:
        return open_context(self.replica.node.identity)

    async def serve(self, tcp: trio.SocketStream) -> None:
        """Answer the request on a connection that starts with the preamble."""
        try:
            with trio.fail_after(CONNECT_S):
                for expected in PREAMBLE:
                    if await tcp.receive_some(1) != bytes([expected]):
                        return
                stream = trio.SSLStream(tcp, self._context, server_side=True)
                reader = FrameReader(stream, MAX_REQUEST)
                frame = await reader.read(frame_s=CONNECT_S, idle_s=CONNECT_S)
            with trio.fail_after(REPLY_S):
                reply = await self._answer(decode_request(frame))
            await write_frame(stream, msgspec.msgpack.encode(reply), REPLY_S, MAX_REPLY)
        except (WireError, trio.TooSlowError, trio.BrokenResourceError) as error:
            log.debug("a first contact ended early: %s", error)

    async def _answer(self, request: Request) -> Reply:
        replica = self.replica
        if isinstance(request, Check):
            return await replica.hooks.answer_ticket(request)
        try:
            caller = check_admissible(request.certificate)
            key = certificate_key(request.certificate)
            if not records.verified(key, DOMAIN_CONTACT, replica.node.node_id, request.sig):
                raise BadSignature()
        except InvalidInput as error:
            return Refused("refused", str(error))
        if isinstance(request, AskRemoved):
            projects = replica.access.current.projects.values()
            found = [each.project_id for each in projects if caller in each.acl.retired]
            return RemovedFrom(tuple(found[:MAX_PROJECTS]))
        return await replica.hooks.answer_ticket(request)

    async def ask_if_removed(self) -> None:
        """Ask one peer that rejects this node's certificate whether the node was revoked."""
        mono = self.replica.mono_ms()
        rejecting = {at for at, why in self.members.dial_faults.items() if why in REJECTIONS}
        access = self.replica.access.current
        for peer in access.nodes() if rejecting else ():
            addresses = rejecting.intersection(self.links.roster.addresses_of(peer, access))
            if self.links.is_direct(peer):  # it has admitted this node since, and dialled first
                for address in addresses:
                    self.members.dial_faults.pop(address, None)
                continue
            unknown = {*self.hellos.named_projects(peer)} - self.links.roster.removed_by.keys()
            if addresses and unknown and self._asks.due([peer], mono):
                await self._ask(peer, sorted(addresses))
                self._asks.ended([peer], 0, self.replica.mono_ms())  # the wait doubles up to 60 s
                return

    async def _ask(self, peer: NodeId, addresses: Sequence[str]) -> None:
        identity = self.replica.node.identity
        request = AskRemoved(identity.certificate_der, prove(identity, peer))
        try:
            reply = await call(addresses, peer, request)
        except NoContact as error:
            log.info("a peer did not say why it rejects this node: %s", error)
            return
        if isinstance(reply, RemovedFrom):
            await self.roster_exchange.note_removed(reply.projects, peer)
