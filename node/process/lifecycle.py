"""The role of a process and its readiness, from its start to its end."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime

import trio

from node.process.failover_state import Failover
from node.process.roles import Role


class Lifecycle:
    """Changed only through its methods. An end is final, since it can overtake a slow start."""

    def __init__(self, started_at: datetime, on_role: Callable[[Role], None]) -> None:
        self.started_at = started_at
        self.role = Role.ACTIVE
        self.not_ready: str | None = "starting"
        """Why requests are refused; None while the process serves."""
        self.failover: Failover | None = None
        """None with the embedded database, and unless the process is active."""
        self.reader_refusal: Callable[[], str | None] = lambda: None
        """Why a reader answers nothing itself."""
        self.restart_due = trio.Event()
        """Set when the node must load itself again, to join its first mesh."""
        self.is_halted = False
        """Whether the process goes on only to report why it serves nothing."""
        self._is_ending = False
        self._on_role = on_role
        on_role(self.role)

    def stand_by(self) -> None:
        """Become a standby, which refuses requests."""
        self._become(Role.STANDBY)
        self.wait("a standby")

    def take_over(self) -> None:
        """Become the active node, which is not ready yet."""
        self._become(Role.ACTIVE)
        self.wait("taking over")

    def become_reader(self) -> None:
        """Become a reader."""
        self._become(Role.READER)

    def follow(self, refusal: Callable[[], str | None]) -> None:
        """Note what tells whether this reader has caught up with the active node."""
        self.reader_refusal = refusal

    def guard(self, failover: Failover | None) -> None:
        """Note what the active node needs to survive a change of its database server."""
        self.failover = failover

    def wait(self, reason: str) -> None:
        """Refuse requests with `reason` until `serve` is called."""
        if not self._is_ending:
            self.not_ready = reason

    def serve(self) -> None:
        """Accept requests, unless the process has begun to end."""
        if not self._is_ending:
            self.not_ready = None

    def end(self, reason: str) -> None:
        """Refuse requests for good, before a stop or a new start."""
        self.not_ready = reason
        self._is_ending = True

    def halt(self, reason: str) -> None:
        """Refuse requests for good, except those that can report the reason."""
        self.end(reason)
        self.is_halted = True

    def _become(self, role: Role) -> None:
        self.role = role
        self._on_role(role)
