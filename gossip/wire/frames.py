"""Length-prefixed frames on a trio stream: a 4-byte big-endian length, then the body.

The length is checked before the body is read, and memory is allocated only for received bytes. The
deadline of a frame starts at its first byte, so a peer cannot extend it by trickling bytes.
"""

from __future__ import annotations

from collections.abc import Sequence

import trio

from gossip.wire.codec import EmptyFrame, FrameTooLarge, WireError
from gossip.wire.field_limits import MAX_FRAME

HEADER_BYTES = 4
_READ_BYTES = 16 * 1024


class FrameTimeout(WireError):
    """The frame did not arrive or leave before its deadline."""

    code = "frame_timeout"


class StreamIdle(WireError):
    """No frame began before the deadline."""

    code = "idle"


class StreamEnded(WireError):
    """The stream ended."""

    code = "ended"
    retryable = True


class FrameReader:
    """Reads the frames of one stream, for one caller at a time.

    Reads no byte past a frame until `read_ahead` is called. A cancelled `read` loses nothing; the
    next one continues under the same deadline.
    """

    def __init__(self, stream: trio.abc.ReceiveStream, max_bytes: int = MAX_FRAME) -> None:
        self._stream = stream
        self._max_bytes = max_bytes
        self._header = bytearray()
        self._body = bytearray()
        self._began: float | None = None
        self._reads_ahead = False
        self._ahead = bytearray()

    def read_ahead(self) -> None:
        """From now on take up to 16 KiB at a time, since a read costs more than a small frame."""
        self._reads_ahead = True

    async def read(self, *, frame_s: float, idle_s: float) -> bytes:
        """The body of the next frame.

        `idle_s` is the time until its first byte, `frame_s` from there to its last.
        Raises FrameTooLarge and EmptyFrame for the length, StreamIdle, FrameTimeout, and
        StreamEnded, also in the middle of a frame.
        """
        if self._began is None:
            with trio.move_on_after(idle_s):
                self._header += await self._receive(HEADER_BYTES)
            if not self._header:
                raise StreamIdle()
            self._began = trio.current_time()
        with trio.move_on_at(self._began + frame_s):
            return await self._read_frame()
        raise FrameTimeout()

    async def _read_frame(self) -> bytes:
        while len(self._header) < HEADER_BYTES:
            self._header += await self._receive(HEADER_BYTES - len(self._header))
        length = int.from_bytes(self._header, "big")
        if length > self._max_bytes:
            raise FrameTooLarge(f"a frame of {length} bytes, {self._max_bytes} are allowed")
        if length == 0:
            raise EmptyFrame()
        while len(self._body) < length:
            self._body += await self._receive(length - len(self._body))
        frame = bytes(self._body)
        self._header.clear()
        self._body.clear()
        self._began = None
        return frame

    async def _receive(self, max_bytes: int) -> bytearray:
        if not self._ahead:
            self._ahead += await self._receive_some(_READ_BYTES if self._reads_ahead else max_bytes)
        data = self._ahead[:max_bytes]
        del self._ahead[:max_bytes]
        return data

    async def _receive_some(self, max_bytes: int) -> bytes | bytearray:
        try:
            data = await self._stream.receive_some(min(max_bytes, _READ_BYTES))
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise StreamEnded() from error
        if not data:
            raise StreamEnded()
        return data


async def write_frame(
    stream: trio.abc.SendStream, body: bytes, timeout_s: float, max_bytes: int = MAX_FRAME
) -> None:
    """Send one frame within `timeout_s`.

    Raises EmptyFrame and FrameTooLarge before the first byte; FrameTimeout and StreamEnded. Close
    the stream after the latter two and after a cancellation.
    """
    await write_frames(stream, [body], timeout_s, max_bytes)


async def write_frames(
    stream: trio.abc.SendStream,
    bodies: Sequence[bytes],
    timeout_s: float,
    max_bytes: int = MAX_FRAME,
) -> None:
    """As `write_frame`, for several frames in one write."""
    data = bytearray()
    for body in bodies:
        if not body:
            raise EmptyFrame()
        if len(body) > max_bytes:
            raise FrameTooLarge(f"a frame of {len(body)} bytes, {max_bytes} are allowed")
        data += len(body).to_bytes(HEADER_BYTES, "big") + body
    try:
        with trio.fail_after(timeout_s):
            await stream.send_all(data)
    except trio.TooSlowError:
        raise FrameTimeout() from None
    except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
        raise StreamEnded() from error
