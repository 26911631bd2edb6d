"""The trio thread behind `BlockingClient.run`. No other blocking call needs one."""

from __future__ import annotations

import select
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import TypeVar

import trio

from mnemesh.client.connection import Connection
from mnemesh.client.destination import Destination
from mnemesh.client.exceptions import ClientError, Closed

R = TypeVar("R")


class LoopThread:
    """Runs a connection in a thread, from the first use until `close`."""

    def __init__(self, destination: Destination) -> None:
        self.connection = Connection(destination)
        self._is_closed = False
        self._changing = threading.RLock()  # a signal handler may close the client
        self._thread: threading.Thread | None = None
        self._token: Future[trio.lowlevel.TrioToken] = Future()
        self._running = trio.CancelScope()
        self._failure: BaseException | None = None

    def run(self, work: Callable[[], Awaitable[R]]) -> R:
        """Wait for the result of `work` in that thread. Raises Closed."""
        if not hasattr(select, "epoll") and not hasattr(select, "kqueue"):
            raise ClientError("`run` needs trio, which gevent disables; call the methods directly")
        with self._changing:
            if self._is_closed:
                raise Closed
            if self._thread is None:
                thread = threading.Thread(target=self._main, name="mnemesh-client", daemon=True)
                thread.start()
                self._thread = thread
        scope = trio.CancelScope()

        async def run() -> R:
            with scope:
                return await work()
            raise Closed

        try:
            return trio.from_thread.run(run, trio_token=self._token.result())
        except (trio.RunFinishedError, trio.Cancelled):
            raise Closed from self._failure  # another thread closed the client
        except BaseException:  # such as Ctrl-C, while the work goes on
            self._soon(scope.cancel)
            raise

    def _soon(self, work: Callable[[], object]) -> None:
        """Run `work` in that thread, if it is running."""
        if self._thread is not None and self._token.exception() is None:
            with suppress(trio.RunFinishedError):
                self._token.result().run_sync_soon(work)

    def stop(self) -> None:
        """Tell the thread to end, without waiting for it."""
        self._soon(self._running.cancel)

    def close(self) -> None:
        """End the thread. Idempotent."""
        with self._changing:
            self._is_closed = True
        if self._thread is not None:
            self.stop()
            self._thread.join()

    def _main(self) -> None:
        async def serve() -> None:
            self._token.set_result(trio.lowlevel.current_trio_token())
            with self._running:
                await self.connection.run()

        try:
            trio.run(serve)
        except BaseException as error:  # noqa: BLE001 - raised by the next call
            self._failure = error
            if not self._token.done():
                self._token.set_exception(error)
