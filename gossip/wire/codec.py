"""Decodes msgpack frames into typed messages, and encodes messages.

Any input gives a Message or a WireError, in memory bounded by the frame. Error texts name a
position in the frame, never a value.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

import msgspec

from gossip.wire.field_limits import MAX_FRAME
from gossip.wire.messages import Message
from storage.errors import MnemeshError


class WireError(MnemeshError):
    """The peer violated the protocol."""

    code = "wire"


class FrameTooLarge(WireError):
    """The frame exceeds the limit."""

    code = "frame_too_large"


class EmptyFrame(WireError):
    """The frame has no body."""

    code = "frame_empty"


class Malformed(WireError):
    """The frame is not a valid message."""

    code = "malformed"


class UnknownMessage(WireError):
    """The message tag is unknown."""

    code = "unknown_message"


class Unsendable(WireError):
    """The message exceeds a limit of its own type and was not sent."""

    code = "unsendable"


PAGE_BYTES = MAX_FRAME - 1024  # maximum total size of the records in a frame
ITEM_BYTES = 8  # highest msgpack overhead per record

_decoder = msgspec.msgpack.Decoder(Message)
_encoder = msgspec.msgpack.Encoder()
_PLACE = re.compile(r" - at `\$((?:\[\d*(?:\.\.\.)?\])*)`\Z")


def decode(frame: bytes) -> Message:
    """The message of a frame body.

    Raises FrameTooLarge, EmptyFrame, UnknownMessage or Malformed, nothing else.
    """
    if len(frame) > MAX_FRAME:
        raise FrameTooLarge()
    if not frame:
        raise EmptyFrame()
    try:
        return _decoder.decode(frame)
    except (msgspec.MsgspecError, ValueError, RecursionError, OverflowError) as error:
        raise _translated(error) from None


def encode(message: Message) -> bytes:
    """The frame body of a message.

    It is decoded again under the peer's limits, so a mistake raises Unsendable here and does not
    close the connection there.
    """
    try:
        frame = _encoder.encode(message)
        if len(frame) > MAX_FRAME:
            raise Unsendable(f"{type(message).__name__} takes {len(frame)} bytes")
        _decoder.decode(frame)
    except (msgspec.MsgspecError, TypeError, ValueError, RecursionError, OverflowError) as error:
        where = _place(error)
        raise Unsendable(f"{type(message).__name__} breaks its limits{where}") from None
    return frame


def paginate(records: Iterable[bytes], limit: int) -> list[tuple[bytes, ...]]:
    """Records in their order, in pages of at most `limit` that fit a frame each."""
    pages: list[tuple[bytes, ...]] = []
    page: list[bytes] = []
    room = PAGE_BYTES
    for record in records:
        room -= len(record) + ITEM_BYTES
        if page and (room < 0 or len(page) == limit):
            pages.append(tuple(page))
            page = []
            room = PAGE_BYTES - len(record) - ITEM_BYTES
        page.append(record)
    return [*pages, tuple(page)] if page else pages


def _translated(error: Exception) -> WireError:
    where = _place(error)
    if where == " at [0]" and str(error).startswith("Invalid value"):
        return UnknownMessage()
    return Malformed(f"the frame is not a valid message{where}")


def _place(error: Exception) -> str:
    found = _PLACE.search(str(error))
    return f" at {found[1]}" if found else ""
