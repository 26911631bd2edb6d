"""One request and its reply between a member and a node that it does not pin.

Python's `ssl` neither accepts nor reveals an unknown client certificate. So the caller announces
itself with a preamble on the gossip port, TLS authenticates only the listener, and the caller signs
the listener's id to prove its key. It sends nothing before it has checked that id.
"""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Final

import msgspec
import trio

from gossip.settings import parse_address
from gossip.wire.codec import WireError
from gossip.wire.first_contact import (
    MAX_REPLY,
    PREAMBLE,
    Reply,
    Request,
    decode_reply,
)
from gossip.wire.frames import FrameReader, write_frame
from storage.errors import InvalidInput, Unavailable, system_reason
from storage.identity import records
from storage.identity.keyring import NodeIdentity, node_id_of
from storage.model import NodeId

DOMAIN_CONTACT: Final = b"mnemesh/first-contact/v1"
CONNECT_S: Final = 5.0
"""For the connection and TLS, and for the request to arrive."""
REPLY_S: Final = 15.0


class NoContact(Unavailable):
    """The other node cannot be reached."""

    code = "no_contact"


def prove(identity: NodeIdentity, listener: NodeId) -> bytes:
    """The signature that shows a listener that the caller has its certificate's key."""
    return records.sign(identity.private_key, DOMAIN_CONTACT, listener)


async def call(addresses: Sequence[str], node_id: NodeId, request: Request) -> Reply:
    """Send a request to the first address at which the node answers. Raises NoContact."""
    faults: dict[str, str] = {}
    streams: list[trio.SSLStream[trio.SocketStream]] = []

    async def attempt(address: str, attempts: trio.CancelScope) -> None:
        try:
            streams.append(await _connect(address, node_id))
            attempts.cancel()
        except NoContact as error:
            faults[address] = str(error)

    try:
        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(attempt, address, nursery.cancel_scope)
        if not streams:
            raise NoContact("; ".join(f"{address}: {why}" for address, why in faults.items()))
        await write_frame(streams[0], msgspec.msgpack.encode(request), CONNECT_S)
        frame = await FrameReader(streams[0], MAX_REPLY).read(frame_s=REPLY_S, idle_s=REPLY_S)
        reply = decode_reply(frame)
    except WireError as error:
        raise NoContact("it closed the connection without a valid reply") from error
    finally:
        for stream in streams:
            stream.transport_stream.socket.close()
    return reply


async def _connect(address: str, node_id: NodeId) -> trio.SSLStream[trio.SocketStream]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # TLS still proves the key; it is compared below
    tcp = None
    is_open = False
    try:
        with trio.fail_after(CONNECT_S):
            tcp = await trio.open_tcp_stream(*parse_address(address))
            await tcp.send_all(PREAMBLE)
            stream = trio.SSLStream(tcp, context, https_compatible=False)
            await stream.do_handshake()
        if node_id_of(stream.getpeercert(binary_form=True) or b"") != node_id:
            raise NoContact("a different node is listening there")
        is_open = True
        return stream
    except trio.BrokenResourceError as error:
        raise NoContact("another program or an older mnemesh is listening there") from error
    except (OSError, ValueError, InvalidInput, trio.TooSlowError) as error:
        raise NoContact(system_reason(error) or "no answer") from error
    finally:
        if tcp is not None and not is_open:
            tcp.socket.close()
