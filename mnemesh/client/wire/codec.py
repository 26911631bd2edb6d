"""Frames of a node's binary API for agents: a length of 4 bytes, big endian, then one message.

The length is checked before the body is buffered, and decoding is strictly typed, so that invalid
bytes cannot use much memory. Client and node share it. No IO.
"""

from __future__ import annotations

from typing import Final, TypeVar

import msgspec

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire.messages import MAX_FRAME, Reply, Request

READ_BYTES: Final = 64 * 1024
"""The most bytes that one read takes from a socket."""
HEADER: Final = 4  # bytes of the length before a frame

T = TypeVar("T")


class FrameTooLarge(ProtocolError):
    """The frame is larger than allowed."""

    code = "frame_too_large"


class Malformed(ProtocolError):
    """The frame is not a valid message."""

    code = "malformed"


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


_encoder = msgspec.msgpack.Encoder()
_requests: msgspec.msgpack.Decoder[Request] = msgspec.msgpack.Decoder(Request)
_replies: msgspec.msgpack.Decoder[Reply] = msgspec.msgpack.Decoder(Reply)


def encode(message: Request | Reply) -> bytes:
    """The frame of a message. Raises FrameTooLarge."""
    body = _encoder.encode(message)
    if len(body) > MAX_FRAME:
        raise FrameTooLarge(f"a frame of {len(body)} bytes exceeds the limit of {MAX_FRAME}")
    return len(body).to_bytes(HEADER, "big") + body


def read_request(body: bytes) -> Request:
    """Decode a message of an agent. Raises only Malformed."""
    return _read(_requests, body)


def read_reply(body: bytes) -> Reply:
    """Decode a message of a node. Raises only Malformed."""
    return _read(_replies, body)


def _read(decoder: msgspec.msgpack.Decoder[T], body: bytes) -> T:
    try:
        return decoder.decode(body)
    except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError):
        raise Malformed() from None
