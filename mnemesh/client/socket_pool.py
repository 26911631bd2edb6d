"""The sockets that the threads of one process share for their blocking calls.

The pool is small, because all clients together must stay below `agent_port.connections`.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Final, TypeVar
from weakref import WeakSet

from mnemesh.client.blocking_socket import BlockingSocket, dial
from mnemesh.client.destination import Destination
from mnemesh.client.exceptions import ClientError, Closed

MAX_SOCKETS: Final = 8
"""Calls that run at once. Further calls wait in the order of their arrival."""
RESTING_SOCKETS: Final = 2
"""Sockets that stay open while no call is running."""

R = TypeVar("R")


class SocketPool:
    """Lends a socket to each call, and opens sockets as they are needed."""

    def __init__(self, destination: Destination) -> None:
        self.is_closed = False
        self._destination = destination
        self._changing = threading.RLock()  # a signal handler may close the client
        self._all: WeakSet[BlockingSocket] = WeakSet()
        self._idle: list[BlockingSocket] = []
        self._turns: list[threading.Lock] = []
        """A lock for each call. The first MAX_SOCKETS calls run; the others wait on their locks."""
        self._dial_error: ClientError | None = None
        self._dial_failed_at = -math.inf

    def lend(self, work: Callable[[BlockingSocket], R]) -> R:
        """Call `work` with a socket of its own, which is closed if `work` raises."""
        arrived_at = time.monotonic()
        turn = threading.Lock()
        try:
            self._wait_for_turn(turn)
            opened = self._take_idle() or self._connect_unless_failed_since(arrived_at)
            try:
                result = work(opened)
            except BaseException:  # also Ctrl-C, after which the reply may still come
                opened.close()
                raise
            self._idle.append(opened)
            return result
        finally:
            self._end_turn(turn)

    def connect(self) -> BlockingSocket:
        """A new socket that belongs to the caller, but that `close` ends too."""
        if self.is_closed:
            raise Closed
        return self._register(dial(self._destination))

    def close_idle(self, keep: int = 0) -> None:
        """Close the sockets that no call is using, except for the `keep` last used."""
        with self._changing:
            while len(self._idle) > keep:
                self._idle.pop(0).close()

    def close(self) -> None:
        """End all connections; a thread that is using one wakes up and closes it. Idempotent."""
        with self._changing:
            self.is_closed = True
            for opened in list(self._all):
                opened.shut_down()
            self.close_idle()

    def _register(self, opened: BlockingSocket) -> BlockingSocket:
        with self._changing:
            self._all.add(opened)
        if self.is_closed:
            opened.close()
            raise Closed
        return opened

    def _wait_for_turn(self, turn: threading.Lock) -> None:
        # With a semaphore, a thread that calls in a loop would keep overtaking the waiting ones.
        with self._changing:
            if len(self._turns) < MAX_SOCKETS:
                self._turns.append(turn)
                return
            turn.acquire()
            self._turns.append(turn)
        turn.acquire()  # blocks until `_end_turn` of another call releases the lock

    def _end_turn(self, turn: threading.Lock) -> None:
        with self._changing:
            if turn not in self._turns:  # the call was interrupted before it had queued
                return
            was_running = self._turns.index(turn) < MAX_SOCKETS
            self._turns.remove(turn)
            if was_running and len(self._turns) >= MAX_SOCKETS:
                self._turns[MAX_SOCKETS - 1].release()
            if self.is_closed:
                self.close_idle()
            elif not self._turns and len(self._idle) > RESTING_SOCKETS:
                self.close_idle(keep=RESTING_SOCKETS)

    def _take_idle(self) -> BlockingSocket | None:
        while True:
            with self._changing:
                if not self._idle:
                    return None
                opened = self._idle.pop()
            if not opened.is_stale():
                return opened
            opened.close()

    def _connect_unless_failed_since(self, arrived_at: float) -> BlockingSocket:
        """Waiting calls share a failure, so that they do not time out one after another."""
        last_error = self._dial_error
        if last_error is not None and self._dial_failed_at > arrived_at:
            raise last_error
        try:
            opened = self.connect()
        except ClientError as error:
            self._dial_error = error
            self._dial_failed_at = time.monotonic()
            raise
        self._dial_error = None
        return opened
