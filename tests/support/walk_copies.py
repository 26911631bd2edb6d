"""Copies and acks as a test sends and reads them by hand."""

from __future__ import annotations

from typing import NamedTuple

from gossip.drivers.links.channel import PeerChannel
from gossip.wire.messages import Acks, AckStatus, Branch, Copies, WalkCopy

LEAF = Branch(1_000, 1, 0, 0, 0, (), b"list", b"", b"", 0, False)
"""The header of a copy that is meant for its receiver alone."""


class Answer(NamedTuple):
    diff_id: bytes
    status: AckStatus
    reason: str


def walking(body: bytes, sig: bytes) -> Copies:
    return Copies((WalkCopy(body, sig, LEAF),))


def verdict_in(message: object) -> Answer | None:
    """What a message says became of a copy."""
    answers = map(Answer._make, message.acks if isinstance(message, Acks) else ())
    return next((each for each in answers if each.status is not AckStatus.RECEIVED), None)


async def verdict(channel: PeerChannel) -> Answer:
    """The next ack that says what became of a copy."""
    while (found := verdict_in(await channel.receive())) is None:
        continue
    return found
