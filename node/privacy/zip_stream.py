"""Writes a ZIP file as a stream, without knowing the sizes of its members beforehand."""

from __future__ import annotations

import io
import zipfile
from collections.abc import AsyncGenerator
from contextlib import aclosing
from datetime import datetime
from typing import Final

import trio

MAX_COMMENT_BYTES: Final = 0xFFFF
PRIVATE_FILE: Final = 0o100600 << 16


class ZipStream:
    def __init__(self, now: datetime) -> None:
        self._now = now
        self._sink = _Sink()
        self._archive = zipfile.ZipFile(self._sink, "w")

    async def member(self, name: str, pieces: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
        """The part of the file that has this member."""
        info = zipfile.ZipInfo(name, self._now.timetuple()[:6])
        info.compress_type = zipfile.ZIP_DEFLATED
        info.external_attr = PRIVATE_FILE
        with self._archive.open(info, "w", force_zip64=True) as file:
            async with aclosing(pieces):
                async for piece in pieces:
                    await trio.to_thread.run_sync(file.write, piece)
                    yield self._sink.take()
        yield self._sink.take()

    def end(self, comment: str) -> bytes:
        """The last part of the file, which ends with the comment."""
        self._archive.comment = comment.encode()[:MAX_COMMENT_BYTES]
        self._archive.close()
        return self._sink.take()


class _Sink(io.RawIOBase):
    """Cannot seek, so zipfile writes each member's sizes after its data."""

    def __init__(self) -> None:
        self._written = bytearray()

    def write(self, data: bytes) -> int:  # type: ignore[override]
        self._written += data
        return len(data)

    def take(self) -> bytes:
        taken = bytes(self._written)
        self._written.clear()
        return taken
