"""Tickets, and the messages of a node that is not a member. No IO.

See docs/reference/protocol.md.
"""

from __future__ import annotations

import base64
import hashlib
from typing import Annotated, Any, Final, Literal, TypeAlias

import msgspec
from msgspec import Meta, Struct

from gossip.wire.codec import Malformed
from gossip.wire.field_limits import MAX_CERTIFICATE, MAX_PROJECTS, Address, Id16, Signature
from storage.errors import InvalidInput

PREAMBLE: Final = b"mnemesh/1\n"
"""Sent before TLS; a link starts with the byte 0x16 instead."""
MAX_REQUEST: Final = 4 << 10  # bytes
MAX_REPLY: Final = 4 << 20  # bytes
TICKET_PREFIX: Final = "mnemesh1"
MAX_TICKET: Final = 4_096  # characters
CHECK_BYTES: Final = 4
ID_CHARS: Final = 12

_Certificate: TypeAlias = Annotated[bytes, Meta(min_length=1, max_length=MAX_CERTIFICATE)]
_Text: TypeAlias = Annotated[str, Meta(max_length=300)]
Refusal: TypeAlias = Literal["unknown", "expired", "revoked", "used", "refused"]


class _Fields(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Positional fields; `repr` shows no value, since some are secrets."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__}>"


class Ticket(_Fields, frozen=True):
    """Where the inviting node is, the id that pins its key, and the secret that it expects."""

    node: Id16
    secret: Id16
    addresses: Annotated[tuple[Address, ...], Meta(min_length=1, max_length=8)]

    def text(self) -> str:
        """One word of letters and digits, which survives chats, shells and double clicks."""
        body = msgspec.msgpack.encode(self)
        encoded = base64.b32encode(body + _checksum(body)).decode("ascii")
        return TICKET_PREFIX + encoded.rstrip("=").lower()


def parse_ticket(text: str) -> Ticket:
    """Read a ticket; line breaks and spaces are ignored. Raises InvalidInput."""
    word = "".join(text[: 2 * MAX_TICKET].split()).lower()
    if not word.startswith(TICKET_PREFIX):
        raise InvalidInput(
            f"this is not a ticket: tickets start with {TICKET_PREFIX} and are printed by "
            "`mnemesh invite`"
        )
    encoded = word.removeprefix(TICKET_PREFIX).upper()
    try:
        data = base64.b32decode(encoded + "=" * (-len(encoded) % 8))
        ticket = msgspec.msgpack.decode(data[:-CHECK_BYTES], type=Ticket)
    except (ValueError, msgspec.MsgspecError):
        ticket = None
    if ticket is None or ticket.text() != word:
        raise InvalidInput("the ticket is incomplete or mistyped; copy it again")
    return ticket


def ticket_id_of(secret: bytes) -> str:
    """The public id of a ticket, by which it is listed and revoked."""
    return hashlib.sha256(secret).hexdigest()[:ID_CHARS]


def _checksum(body: bytes) -> bytes:
    return hashlib.sha256(body).digest()[:CHECK_BYTES]


class Check(_Fields, frozen=True, tag=1):
    """Asks what a ticket offers, without using it."""

    secret: Id16
    node: Annotated[bytes, Meta(max_length=16)]  # the asker, if it has a key yet


class Redeem(_Fields, frozen=True, tag=2):
    """Uses a ticket to admit a certificate."""

    secret: Id16
    certificate: _Certificate
    address: Address  # where the new member listens, or empty
    sig: Signature  # of the listener's node id, by the certificate's key


class AskRemoved(_Fields, frozen=True, tag=3):
    """Asks which projects revoked a node whose certificate is no longer accepted."""

    certificate: _Certificate
    sig: Signature  # as in `Redeem`


class Offer(_Fields, frozen=True, tag=11):
    """Answers `Check`."""

    project: _Text  # its name
    mesh_id: _Text
    inviter: _Text  # its name
    model: _Text


class Welcome(_Fields, frozen=True, tag=12):
    """Answers `Redeem`."""

    invitation: bytes  # JSON, as `project admit` writes it
    record: bytes  # the inviter's member record, with all its addresses


class RemovedFrom(_Fields, frozen=True, tag=13):
    """Answers `AskRemoved`."""

    projects: Annotated[tuple[Id16, ...], Meta(max_length=MAX_PROJECTS)]


class Refused(_Fields, frozen=True, tag=14):
    """Answers any request."""

    reason: Refusal
    detail: _Text = ""


Request: TypeAlias = Check | Redeem | AskRemoved
Reply: TypeAlias = Offer | Welcome | RemovedFrom | Refused


def decode_request(frame: bytes) -> Request:
    """The request in a frame. Raises Malformed."""
    request: Request = _decode(frame, Request)
    return request


def decode_reply(frame: bytes) -> Reply:
    """The reply in a frame. Raises Malformed."""
    reply: Reply = _decode(frame, Reply)
    return reply


def _decode(frame: bytes, kind: Any) -> Any:
    try:
        return msgspec.msgpack.decode(frame, type=kind)
    except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError):
        raise Malformed() from None
