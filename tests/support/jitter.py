"""Random pauses that make races between tasks and nodes show within a few runs.

A busy machine slows all tasks alike, so it seldom changes their order. With `TEST_JITTER=0.05`,
that share of the database calls and of the messages from peers is delayed on its own, and so are
most dials, in the test process and in the nodes that it forks. Each link keeps the order of its
messages.
"""

from __future__ import annotations

import os
import random
from functools import wraps

import trio

from gossip.drivers.channel import PeerChannel
from storage.postgres.pool import Database

LONGEST_S = 1.5
"""Longer than the period of most background tasks. Half of the pauses are below 0.1 s."""


def install() -> None:
    """Add the pauses to this process, if the environment asks for them."""
    if share := float(os.environ.get("TEST_JITTER", "0")):
        for name in ("transact", "read", "read_committed", "autocommit"):
            setattr(Database, name, delayed(getattr(Database, name), share))
        PeerChannel.receive = delayed(PeerChannel.receive, share)
        trio.open_tcp_stream = delayed(trio.open_tcp_stream, 1.0)


def delayed(method, share: float):
    chance = random.SystemRandom()  # neither seeded by a test nor repeated by a fork

    async def pause() -> None:
        if chance.random() < share / 2:
            await trio.sleep(LONGEST_S * chance.random() ** 4)

    @wraps(method)
    async def call(*args, **kwargs):
        await pause()
        result = await method(*args, **kwargs)
        with trio.CancelScope(shield=True):  # a cancellation must not lose a commit or a message
            await pause()
        return result

    return call
