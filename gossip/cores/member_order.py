"""Sets of a project's members as bits, so that a hop header can name 1,000 of them in 125 bytes."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from storage.model import NodeId


class MemberOrder:
    """The members of an access list, by node id.

    Two nodes read the same bits alike only if their `tag` is equal.
    """

    def __init__(self, members: Iterable[NodeId]) -> None:
        self._ids = sorted(members)
        self._places = {member: place for place, member in enumerate(self._ids)}
        self.tag = hashlib.blake2b(b"".join(self._ids), digest_size=4).digest()

    def pack(self, members: Iterable[NodeId]) -> bytes:
        """The bits of some members, without trailing zero bytes."""
        bits = 0
        for member in members:
            bits |= 1 << self._places[member]
        return bits.to_bytes((bits.bit_length() + 7) // 8, "little")

    def unpack(self, bits: bytes) -> set[NodeId]:
        """The members whose bit is set; bits beyond the last member are ignored."""
        digits = reversed(f"{int.from_bytes(bits, 'little'):b}")
        return {member for member, digit in zip(self._ids, digits, strict=False) if digit == "1"}
