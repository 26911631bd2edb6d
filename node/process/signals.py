"""SIGTERM, SIGINT and SIGHUP as trio events.

`run.py` starts the receiver first and stops it last, so that the default handlers never run.
SIGHUPs that arrive before the event is read are coalesced.
"""

from __future__ import annotations

import signal
from dataclasses import dataclass, field

import trio

STOP = (signal.SIGTERM, signal.SIGINT)
RELOAD = tuple(
    getattr(signal, name) for name in ("SIGHUP",) if hasattr(signal, name)
)  # absent on Windows


@dataclass(slots=True)
class Signals:
    """`stop` is set by the first SIGTERM or SIGINT, `stop_now` by the second."""

    serving: bool = False
    """Whether startup is complete; until then a stop signal has to cancel the startup."""
    stop: trio.Event = field(default_factory=trio.Event)
    stop_now: trio.Event = field(default_factory=trio.Event)
    _reload: trio.Event = field(default_factory=trio.Event)

    async def wait_reload(self) -> None:
        """Wait for a SIGHUP since the last return."""
        await self._reload.wait()
        self._reload = trio.Event()

    def note(self, number: int) -> None:
        """Set the event of a signal."""
        if number in RELOAD:
            self._reload.set()
        elif self.stop.is_set():
            self.stop_now.set()
        else:
            self.stop.set()


async def receive_signals(
    signals: Signals, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Service: receive signals until cancelled, then restore the previous handlers.

    Runs in the main thread only.
    """
    with trio.open_signal_receiver(*STOP, *RELOAD) as received:
        if RELOAD:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, RELOAD)  # blocked by `node.cli`
        task_status.started()
        async for number in received:
            signals.note(number)
