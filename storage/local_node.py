"""The node state that all layers share: identity, keys, clock, scopes and task wake-ups."""

from __future__ import annotations

import secrets
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import datetime

import trio

from storage.foreground import PAUSES_FOR, Foreground
from storage.health import Health
from storage.identity.clock import DRIFT_MS, HybridClock, millis, wall_ms
from storage.identity.keyring import KeyStore, NodeIdentity
from storage.model import Handle, NodeId, Scope
from storage.rows.deletion.mark_keys import MarkKeys
from storage.rows.deletion.removal_marks import Removal
from storage.rows.deletion.scopes import Scopes


@dataclass(frozen=True, slots=True)
class LocalNode:
    """Immutable values of the running node.

    `wall` returns an aware UTC time, `random_bytes` the randomness of ids and nonces; tests replace
    both.
    """

    identity: NodeIdentity
    keys: KeyStore
    clock: HybridClock
    scopes: Scopes
    mesh_id: str
    wall: Callable[[], datetime]
    random_bytes: Callable[[int], bytes] = secrets.token_bytes
    foreground: Foreground = field(default_factory=Foreground)
    health: Health = field(default_factory=Health)
    node_id: NodeId = field(init=False)
    """16 bytes, a hash of the node's public key."""
    mark_keys: MarkKeys = field(init=False, repr=False)
    """The keys of the hashes that removals leave."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "node_id", self.identity.node_id)
        secret = self.identity.private_key.private_bytes_raw()
        object.__setattr__(self, "mark_keys", MarkKeys(secret))

    def removal(self, erasure_id: str = "") -> Removal:
        """A removal that takes place now."""
        return Removal(self.mark_keys, self.clock.now(), self.wall(), erasure_id)

    async def outwait_clock(self) -> None:
        """Return once the wall clock has passed every timestamp so far.

        Timestamps are a few seconds ahead after a restart, or if a peer's clock is. A removal waits
        for that before it answers, or the caller's next message would seem older than the removal.
        """
        ahead_ms = millis(self.clock.last) - wall_ms(self.wall)
        if 0 <= ahead_ms <= DRIFT_MS:  # a clock that was set back further is not waited for
            await trio.sleep((ahead_ms + 1) / 1000)

    def handle(self, scope: Scope) -> Handle:
        """The pseudonym of a scope in this mesh."""
        return scope.handle(self.scopes.handle_key)

    @contextmanager
    def in_background(self) -> Iterator[None]:
        """Run the body as background work: its transactions and threads pause for recalls."""
        token = PAUSES_FOR.set(self.foreground)
        try:
            yield
        finally:
            PAUSES_FOR.reset(token)

    def new_id(self) -> bytes:
        """A random UUID of version 4 as 16 bytes."""
        return uuid.UUID(bytes=self.random_bytes(16), version=4).bytes


class Notifier:
    """An event that can be set repeatedly; for the trio thread only.

    A task reads `event` before its query for work and waits for that event afterwards, so work
    committed during the query is not missed.
    """

    def __init__(self) -> None:
        self.event = trio.Event()

    def notify(self) -> None:
        """Wake all waiting tasks; never blocks."""
        self.event.set()
        self.event = trio.Event()
