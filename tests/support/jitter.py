"""Random pauses that make races between tasks and nodes show within a few runs.

A busy machine slows all tasks alike, so it seldom changes their order. With `TEST_JITTER=0.05`,
that share of the database calls and of the messages from peers is delayed on its own, in the test
process and in the nodes that it forks. Each link keeps the order of its messages.
"""

from __future__ import annotations

import os
import random
from functools import wraps

import trio

from gossip.drivers.channel import PeerChannel
from storage.postgres.pool import Database

LONGEST_S = 0.4
DELAYED = {
    Database: ("transact", "read", "read_committed", "autocommit"),
    PeerChannel: ("receive",),
}


def install() -> None:
    """Add the pauses to this process, if the environment asks for them."""
    if share := float(os.environ.get("TEST_JITTER", "0")):
        for owner, names in DELAYED.items():
            for name in names:
                setattr(owner, name, delayed(getattr(owner, name), share))


def delayed(method, share: float):
    chance = random.SystemRandom()  # neither seeded by a test nor repeated by a fork

    async def pause() -> None:
        if chance.random() < share / 2:
            await trio.sleep(LONGEST_S * chance.random() ** 2)

    @wraps(method)
    async def call(*args, **kwargs):
        await pause()
        result = await method(*args, **kwargs)
        with trio.CancelScope(shield=True):  # a cancellation must not lose a commit or a message
            await pause()
        return result

    return call
