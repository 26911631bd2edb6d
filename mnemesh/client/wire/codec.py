"""Frames of a node's binary API for agents: a length of 4 bytes, big endian, then one message.

The length is checked before the body is buffered, and decoding is strictly typed, so that invalid
bytes cannot use much memory. Client and node share it. No IO.
"""

from __future__ import annotations

import re
from typing import Final, TypeVar

import msgspec

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire.messages import MAX_FRAME, Reply, Request
from mnemesh.client.wire.values import Default

HEADER: Final = 4  # bytes of the length before a frame

T = TypeVar("T")


class FrameTooLarge(ProtocolError):
    """The frame is larger than allowed."""

    code = "frame_too_large"


class Malformed(ProtocolError):
    """The frame is not a valid message."""

    code = "malformed"


class ClientOutdated(ProtocolError):
    """This client uses an older protocol and must be upgraded: install the node's version."""

    code = "client_outdated"


class FrameBuffer:
    """Splits a byte stream into frames. Buffers at most one incomplete frame and one read."""

    def __init__(self, limit: int = MAX_FRAME) -> None:
        self.limit = limit
        self._data = bytearray()

    @property
    def unfinished(self) -> bool:
        """Whether an incomplete frame is buffered."""
        return bool(self._data)

    def feed(self, data: bytes | bytearray) -> list[bytes]:
        """The bodies of the frames that are complete now.

        Raises FrameTooLarge as soon as the header is read, Malformed for an empty frame; the buffer
        cannot be used afterwards.
        """
        buffer = self._data
        if not buffer:
            frames, start = self._complete(data)
            buffer += data[start:]
            return frames
        buffer += data
        frames, start = self._complete(buffer)
        if start:
            del buffer[:start]
        return frames

    def _complete(self, data: bytes | bytearray) -> tuple[list[bytes], int]:
        """The bodies of complete frames, and the offset of the rest."""
        frames: list[bytes] = []
        start = 0
        end = len(data)
        while end - start >= HEADER:
            length = int.from_bytes(data[start : start + HEADER], "big")
            if length > self.limit:
                raise FrameTooLarge(f"a frame of {length} bytes exceeds the limit of {self.limit}")
            if length == 0:
                raise Malformed("an empty frame")
            stop = start + HEADER + length
            if stop > end:
                break
            frames.append(bytes(data[start + HEADER : stop]))
            start = stop
        return frames, start


_ID: Final = rb"(?:[\x01-\x7f]|\xcc.|\xcd..|\xce....)"  # a msgpack integer of up to 32 bits
_FIRST_RELEASE: Final = re.compile(
    rb"\x93\x02" + _ID + rb"\x9f"  # Remember with a draft of 15 fields
    rb"|\x93\x03" + _ID + rb"(?:[\x91-\x9f]|\xdc..)\x9f"  # RememberBatch of such drafts
    rb"|\x99\x04",  # Recall with 8 fields
    re.DOTALL,
)
"""The start of requests of release 6989423b, whose client cannot decode today's replies. Its hello
is the same as today's, so only the lengths of these arrays identify it."""


def _unset(value: object) -> None:
    if not isinstance(value, Default):
        raise TypeError(f"a value of type {type(value).__name__} cannot be sent")


_encoder = msgspec.msgpack.Encoder(enc_hook=_unset)
_requests: msgspec.msgpack.Decoder[Request] = msgspec.msgpack.Decoder(Request)
_replies: msgspec.msgpack.Decoder[Reply] = msgspec.msgpack.Decoder(Reply)


def encode(message: Request | Reply) -> bytes:
    """The frame of a message. Raises FrameTooLarge."""
    body = _encoder.encode(message)
    if len(body) > MAX_FRAME:
        raise FrameTooLarge(f"a frame of {len(body)} bytes exceeds the limit of {MAX_FRAME}")
    return len(body).to_bytes(HEADER, "big") + body


def is_encodable(value: object) -> bool:
    """Whether a field of a message can be encoded at all."""
    try:
        _encoder.encode(value)
    except (TypeError, OverflowError):
        return False
    return True


def read_request(body: bytes) -> Request:
    """Decode a message of an agent. Raises only Malformed and ClientOutdated."""
    request = _read(_requests, body)
    if _FIRST_RELEASE.match(body):
        raise ClientOutdated()
    return request


def check_request(body: bytes) -> None:
    """Validate a request before it is sent. Raises msgspec.ValidationError with the field."""
    _requests.decode(body)


def read_reply(body: bytes) -> Reply:
    """Decode a message of a node. Raises only Malformed."""
    return _read(_replies, body)


def _read(decoder: msgspec.msgpack.Decoder[T], body: bytes) -> T:
    try:
        return decoder.decode(body)
    except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError):
        raise Malformed() from None
