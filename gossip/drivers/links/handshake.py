"""The opening of a link: TLS, the checks of the certificate, and the exchange of hellos.

A TLS 1.3 client that is refused still sees its own handshake succeed, so a link counts as open only
after the peer's Accepted. `transport.py` sets the deadline and closes the connection if the
handshake fails.
"""

from __future__ import annotations

import secrets
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import NoReturn

import trio

from gossip.cores.roster import DOMAIN_LINK
from gossip.drivers.links.channel import PeerChannel, UnexpectedMessage
from gossip.drivers.links.links import (
    LinkRefused,
    Links,
    PeerOutdated,
    PeerUnreachable,
    PeerUntrusted,
)
from gossip.drivers.links.tls import validity_fault
from gossip.wire.codec import WireError, decode, encode
from gossip.wire.frames import FrameReader, FrameTimeout, StreamEnded, write_frame
from gossip.wire.hello import (
    OTHER_PROTOCOL,
    OtherProtocol,
    check_hello,
    other_protocol_of_answer,
    other_protocol_of_hello,
)
from gossip.wire.messages import Accepted, Bye, Hello, Message, RotatedKey
from storage.errors import InvalidInput
from storage.identity import records
from storage.identity.keyring import certificate_key
from storage.identity.rotation import open_chain
from storage.model import NodeId


@dataclass(frozen=True, slots=True)
class Connection:
    """What TLS runs over: a TCP connection, or a circuit through a relay."""

    stream: trio.abc.Stream
    close: Callable[[], None]  # at once
    address: str  # host:port of the peer, or the id of the relay
    source: str  # the same without the port
    relay: NodeId | None = None


class Handshake:
    """One new connection from its first byte to an open channel.

    The dialer sends Hello. The listener answers with Bye, or with Accepted and its own Hello,
    which the dialer answers with Accepted or Bye.
    """

    def __init__(
        self,
        links: Links,
        connection: Connection,
        stream: trio.SSLStream[trio.abc.Stream],
        *,
        outbound: bool,
    ) -> None:
        self.links = links
        self.connection = connection
        self.stream = stream
        self.outbound = outbound
        self.reader = FrameReader(stream)
        self.own: Hello

    async def connect(self, expected: NodeId | None) -> PeerChannel:
        """The dialer's side; `expected` None accepts any node with a pinned certificate.

        Raises LinkRefused, PeerUnreachable, PeerUntrusted and WireError.
        """
        peer_id = await self._authenticate(expected)
        try:
            await self._send(self.own)
            answer = await self._receive()
        except StreamEnded:
            raise LinkRefused("certificate_not_admitted") from None
        if other := other_protocol_of_answer(answer):
            raise self._outdated(peer_id, other)
        self._check_accepted(answer)
        try:
            hello = await self._receive()
            if not isinstance(hello, Hello):
                raise UnexpectedMessage()
            await self._answer_hello(hello, peer_id)
            await self._prove_rotated_keys(hello)
        except StreamEnded:
            raise PeerUnreachable("ended") from None
        return self._channel(peer_id, hello)

    async def accept(self) -> PeerChannel:
        """The listener's side. Raises LinkRefused, PeerUnreachable, PeerUntrusted and WireError."""
        peer_id = await self._authenticate(None)
        try:
            frame = await self._read()
            if other := other_protocol_of_hello(frame, self.own):
                await self._try_send(Bye(OTHER_PROTOCOL + self.own.release))
                raise self._outdated(peer_id, other)
            hello = decode(frame)
            if isinstance(hello, Bye):
                raise LinkRefused(hello.reason)
            if not isinstance(hello, Hello):
                raise UnexpectedMessage()
        except WireError as error:
            await self._try_send(Bye(error.code))
            raise
        if len(self.links.live(peer_id)) >= self.links.limits.per_peer:
            await self._refuse("too_many_links")
        await self._answer_hello(hello, peer_id)
        await self._send(self.own)
        self._check_accepted(await self._receive())
        await self._prove_rotated_keys(hello)
        return self._channel(peer_id, hello)

    async def _authenticate(self, expected: NodeId | None) -> NodeId:
        """The TLS handshake, then the checks of fingerprint, validity and expected node."""
        try:
            await self.stream.do_handshake()
        except trio.BrokenResourceError as error:
            if isinstance(error.__cause__, ssl.SSLCertVerificationError):
                raise PeerUntrusted("certificate_not_admitted") from None
            raise PeerUnreachable("tls") from None
        certificate: bytes | None = self.stream.getpeercert(binary_form=True)
        peer_id = self.links.pinned.peer(certificate)
        if certificate is None or peer_id is None:
            await self._refuse_early("certificate_not_admitted")
        fault = validity_fault(certificate, self.links.wall())
        if fault is not None:
            await self._refuse_early(fault)
        if expected is not None and peer_id != expected:
            await self._refuse_early("another_node")
        self.own = self.links.make_hello(secrets.token_bytes(16), peer_id)
        return peer_id

    async def _refuse_early(self, reason: str) -> NoReturn:
        """Refuse a peer whose certificate failed; its first frame is read but not decoded."""
        if not self.outbound:
            await self._read()
        await self._refuse(reason)

    async def _refuse(self, reason: str) -> NoReturn:
        await self._try_send(Bye(reason))
        raise PeerUntrusted(reason)

    def _outdated(self, peer_id: NodeId, other: OtherProtocol) -> PeerOutdated:
        self.links.outdated[peer_id] = other
        self.links.count_outdated()
        return PeerOutdated("proto")

    async def _try_send(self, bye: Bye) -> None:
        with suppress(StreamEnded, FrameTimeout):
            await self._send(bye)

    async def _answer_hello(self, hello: Hello, peer_id: NodeId) -> None:
        verdict = check_hello(
            hello,
            own=self.own,
            peer_id=peer_id,
            admitted=self.links.pinned.nodes,
            allowed=self.links.projects_of(peer_id),
        )
        if isinstance(verdict, Bye):
            await self._refuse(verdict.reason)
        if self.links.roster.chain_of(peer_id) is not None and not hello.has_rotated_key:
            await self._refuse("key_replaced")
        await self._send(verdict)

    async def _prove_rotated_keys(self, hello: Hello) -> None:
        """TLS has proved the first node keys; a side that rotated its key now proves the newest."""
        roster = self.links.roster
        own = self.own
        peer = hello.node_id
        chain = roster.chain_of(own.node_id)
        if own.has_rotated_key and roster.rotated_key is not None and chain is not None:
            signature = records.sign(roster.rotated_key, DOMAIN_LINK, _transcript(own, hello))
            await self._send(RotatedKey(chain.wires, signature))
        if not hello.has_rotated_key:
            return
        proof = await self._receive()
        if not isinstance(proof, RotatedKey):
            raise LinkRefused(proof.reason) if isinstance(proof, Bye) else UnexpectedMessage()
        first_key = certificate_key(self.stream.getpeercert(binary_form=True) or b"")
        try:
            chain = open_chain(peer, first_key, proof.rotations)
        except InvalidInput:
            await self._refuse("key_replaced")
        if not roster.is_current(peer, chain) or not records.verified(
            chain.current, DOMAIN_LINK, _transcript(hello, own), proof.sig
        ):
            await self._refuse("key_replaced")
        if roster.follow(peer, chain):
            self.links.disconnect([peer], "key_rotated")

    def _check_accepted(self, answer: Message) -> None:
        if isinstance(answer, Bye):
            raise LinkRefused(answer.reason)
        if not isinstance(answer, Accepted) or answer.nonce != self.own.nonce:
            raise UnexpectedMessage()

    def _channel(self, peer_id: NodeId, hello: Hello) -> PeerChannel:
        """The open link. The pin is checked again, since it may have been removed meanwhile."""
        links = self.links
        if links.pinned.peer(self.stream.getpeercert(binary_form=True)) != peer_id:
            raise PeerUntrusted("not_admitted")
        channel = PeerChannel(
            self.stream,
            self.reader,
            peer_id=peer_id,
            hello=hello,
            own=self.own,
            outbound=self.outbound,
            address=self.connection.address,
            relay=self.connection.relay,
            allowed=lambda: links.projects_of(peer_id),
            limits=links.limits,
            close_socket=self.connection.close,
            ended=links.remove,
            may_serve=links.may_serve,
        )
        links.outdated.pop(peer_id, None)
        links.add(channel)
        return channel

    async def _send(self, message: Message) -> None:
        await write_frame(self.stream, encode(message), self.links.limits.handshake_s)

    async def _receive(self) -> Message:
        return decode(await self._read())

    async def _read(self) -> bytes:
        limit_s = self.links.limits.handshake_s
        return await self.reader.read(frame_s=limit_s, idle_s=limit_s)


def _transcript(signer: Hello, verifier: Hello) -> bytes:
    return signer.node_id + verifier.node_id + signer.nonce + verifier.nonce


def address_text(address: tuple[str, int] | tuple[str, int, int, int]) -> str:
    """`host:port` of a socket address, IPv6 in brackets."""
    host = address[0]
    port = address[1]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
