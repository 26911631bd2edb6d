"""Random pauses that make races between tasks and nodes show within a few runs.

A busy machine slows all tasks alike, so it seldom changes their order. With `TEST_JITTER=0.05`,
that share of the database calls and of the messages from peers is delayed on its own, and so are
most dials, in the test process and in the nodes that it forks. Each link keeps the order of its
messages.

The pauses follow from `TEST_JITTER_SEED`, the test and the node, so a test gets the same sequence
when it runs alone. Which task meets which pause still depends on the machine.
"""

from __future__ import annotations

import os
import random
from functools import cache, wraps
from pathlib import PurePath

import trio

from gossip.drivers.links.channel import PeerChannel
from storage.postgres.pool import Database

LONGEST_S = 1.5
"""Longer than the period of most background tasks. Half of the pauses are below 0.1 s."""


def install() -> None:
    """Add the pauses to this process, if the environment asks for them."""
    if share := float(os.environ.get("TEST_JITTER", "0")):
        os.environ.setdefault("TEST_JITTER_SEED", str(random.SystemRandom().randrange(10**9)))
        for name in ("transact", "read", "read_committed", "autocommit"):
            setattr(Database, name, delayed(getattr(Database, name), share))
        PeerChannel.receive = delayed(PeerChannel.receive, share)
        trio.open_tcp_stream = delayed(trio.open_tcp_stream, 1.0)


def settings() -> str | None:
    """The variables that repeat the pauses of this run."""
    if not float(os.environ.get("TEST_JITTER", "0")):
        return None
    return " ".join(f"{name}={os.environ[name]}" for name in ("TEST_JITTER", "TEST_JITTER_SEED"))


@cache
def sequence(*key: str) -> random.Random:
    return random.Random(repr(key))


def next_pause(kind: str, share: float) -> float:
    """Seconds to wait before or after a call; mostly 0."""
    seed, test = os.environ.get("TEST_JITTER_SEED", ""), os.environ.get("PYTEST_CURRENT_TEST", "")
    chance = sequence(seed, test, PurePath(os.environ.get("MNEMESH_WORKSPACE", "")).name, kind)
    return LONGEST_S * chance.random() ** 4 if chance.random() < share / 2 else 0.0


def delayed(method, share: float):
    async def pause() -> None:
        if seconds := next_pause(method.__name__, share):
            await trio.sleep(seconds)

    @wraps(method)
    async def call(*args, **kwargs):
        await pause()
        result = await method(*args, **kwargs)
        with trio.CancelScope(shield=True):  # a cancellation must not lose a commit or a message
            await pause()
        return result

    return call
