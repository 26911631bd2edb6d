"""The compressed form in which signed documents are stored.

A certificate repeats the same fields for some fifty tiers. The base64 of its envelope hides much
of that from a compressor, so the payload is decoded first. Documents are unpacked, byte for byte,
before they are sent or exported.
"""

from __future__ import annotations

import re
import zlib
from base64 import b64decode, b64encode
from typing import Final

import msgspec

MARK: Final = b"\x01"
"""Begins a packed envelope. Releases up to 0.6 stored the envelope itself, which is JSON."""
_PAYLOAD: Final = re.compile(rb'(?<="payload":")(?:[A-Za-z0-9+/]{4})*')
"""Only whole groups without padding, since those encode to the same characters again."""


def pack(envelope: bytes) -> bytes:
    """The form to store; a certificate shrinks to a seventh."""
    payload = _PAYLOAD.search(envelope)
    start, end = payload.span() if payload else (0, 0)
    parts = envelope[:start], b64decode(envelope[start:end]), envelope[end:]
    return MARK + zlib.compress(msgspec.msgpack.encode(parts))


def unpack(stored: bytes) -> bytes:
    """The envelope that was stored, packed or not."""
    if not stored.startswith(MARK):
        return stored
    parts = zlib.decompress(stored.removeprefix(MARK))
    before, payload, after = msgspec.msgpack.decode(parts, type=tuple[bytes, bytes, bytes])
    return before + b64encode(payload) + after
