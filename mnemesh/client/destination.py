"""The node that a client calls, for blocking and asynchronous connections alike."""

from __future__ import annotations

import time
from collections.abc import Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from mnemesh.client.address import NodeAddress
from mnemesh.client.attempts import Attempts
from mnemesh.client.log import warn
from mnemesh.client.requests import Request
from mnemesh.client.wire import messages
from mnemesh.versions import restart_notice

CONNECT_S: Final = 10.0
PING_S: Final = 30.0
SILENCE_S: Final = 90.0
"""Seconds without data, while replies are pending, after which the node counts as unreachable.
Longer than any request takes."""
WATCH_S: Final = 0.5
"""Seconds between checks of a process, if there are other addresses to change to."""
MAX_DELAY_MS: Final = 1_000
"""A smaller difference between two clocks may be the time that a message has taken."""


class Destination:
    """The node that a client calls, and what its connections have learnt about it."""

    def __init__(
        self,
        addresses: Sequence[NodeAddress],
        hello: messages.Hello,
        connect_timeout_s: float,
        *,
        require_user: bool = False,
    ) -> None:
        self.addresses = addresses
        self.hello = hello
        self.timeout_s = connect_timeout_s
        self.require_user = require_user
        """It is kept here, since all clients that are derived from one share its destination."""
        self.welcome: messages.Welcome | None = None
        self.node_time = 0
        """The last time that the node has told."""
        self.clock_offset_ms = 0
        """How far the clock of a node on another machine is ahead, if by more than a second."""
        self._notice: str | None = None
        """Set while the local node has another version than this client."""

    def greeted(self, address: NodeAddress, welcome: messages.Welcome) -> None:
        """Record the welcome of a new connection."""
        self.welcome = welcome
        self.node_time = welcome.time
        offset_ms = welcome.now_ms - time.time_ns() // 1_000_000
        is_skewed = address.path is None and abs(offset_ms) > MAX_DELAY_MS
        self.clock_offset_ms = offset_ms if is_skewed else 0
        notice = None if address.path is None else restart_notice(str(Path(address.path).parent))
        if notice is not None and notice != self._notice:
            warn(__name__, notice)
        self._notice = notice

    def on_node_clock(self, moment: datetime) -> datetime:
        """A time of this machine, as the node would have given it."""
        return moment + timedelta(milliseconds=self.clock_offset_ms)

    def attempts(self, request: Request, now: float) -> Attempts:
        """The attempts of a call that begins now."""
        return Attempts(now, self.timeout_s, is_repeatable=request.is_repeatable)

    def may_begin_anew(self, reply: messages.Failed, attempts: Attempts) -> bool:
        """Whether a refused request is a late write that is sent again at once."""
        if not isinstance(reply, messages.Late):
            return False
        self.node_time = reply.time
        return attempts.begin_anew()
