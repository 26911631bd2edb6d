"""An asyncio loop in a thread of its own, for asyncpg and uvicorn; the program runs on trio.

Calls, results, exceptions and cancellation cross the bridge in both directions. A round trip costs
about 0.3 ms, so callers send whole transactions, not single queries.

Nothing is queued or retried here. When the loop ends unexpectedly, all waiting callers get
`AsyncioThreadClosed` and the body of `open_asyncio_thread` fails. Context variables are copied from
trio to the loop, but not back: pass what a trio function needs as arguments of `to_trio`.

Trio's guest mode would be slightly faster, but one slow callback would then stall both loops.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any, Unpack

import outcome
import trio
import uvloop

from storage.errors import Unavailable

START_TIMEOUT = 10.0
"""Seconds for the loop to start."""
STOP_TIMEOUT = 5.0
"""Seconds for the loop to end before its callers are released."""
CALL_GRACE = 2.0
"""Seconds for cancelled calls to end before the loop is closed."""


class AsyncioThreadClosed(Unavailable):
    """The asyncio loop is not running."""


class _Waiter:
    """A trio task that waits for a result of the loop; used only in the trio thread."""

    def __init__(self) -> None:
        self.token = trio.lowlevel.current_trio_token()
        self.task = trio.lowlevel.current_task()
        self.raise_cancel: Callable[[], Any] | None = None
        self.aio_task: asyncio.Task[Any] | None = None
        self.settled = False

    def wake(self, result: outcome.Maybe[Any] | None) -> None:
        """Reschedule the task once; None means that the call was cancelled on the loop."""
        if self.settled:
            return
        self.settled = True
        if result is None:
            if self.raise_cancel is None:
                result = outcome.Error(AsyncioThreadClosed())
            else:
                result = outcome.capture(self.raise_cancel)
        trio.lowlevel.reschedule(self.task, result)

    def wake_soon(self, result: outcome.Maybe[Any] | None) -> None:
        """As `wake`, from any thread; does nothing after the end of the trio run."""
        with contextlib.suppress(trio.RunFinishedError):
            self.token.run_sync_soon(self.wake, result)

    def cancel_on_loop(self) -> None:
        if self.aio_task is not None:
            self.aio_task.cancel()


class _Inbound:
    """A trio call that an asyncio task waits for."""

    def __init__(self, future: asyncio.Future[Any]) -> None:
        self.future = future
        self.scope = trio.CancelScope()

    def settle(self, result: outcome.Maybe[Any]) -> None:
        if self.future.done():
            return
        if isinstance(result, outcome.Error):
            self.future.set_exception(result.error)
        else:
            self.future.set_result(result.value)


class AsyncioThread:
    """The loop, its thread, and the calls in both directions."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop: asyncio.Event | None = None
        self._started = threading.Event()
        self._lock = threading.Lock()
        self._closing = False
        self._ended = False
        """Whether the loop refuses new calls; calls in flight may still finish."""
        self._dead = False
        """Whether the thread has ended and all callers are released."""
        self._error: BaseException | None = None
        self._calls: set[_Waiter] = set()
        self._watchers: set[_Waiter] = set()
        self._inbound: set[_Inbound] = set()
        self._binding: tuple[trio.lowlevel.TrioToken, trio.Nursery] | None = None
        self._thread = threading.Thread(target=self._run, name="asyncio", daemon=True)

    # -- start and stop -----------------------------------------------------------------------

    def start(self) -> None:
        """Start the thread and wait until the loop runs. Raises AsyncioThreadClosed."""
        self._thread.start()
        if not self._started.wait(START_TIMEOUT) or self._dead:
            raise AsyncioThreadClosed("the asyncio loop did not start") from self._error

    def close(self) -> None:
        """Stop the loop and wait for its thread. Blocking, idempotent, from any thread.

        Calls from the loop fail first, then calls from trio are cancelled. A loop that does not end
        within STOP_TIMEOUT is abandoned and its callers are released.
        """
        self._closing = True
        if self._thread.ident is None:
            return
        self.run_soon(self._begin_close)
        self._thread.join(STOP_TIMEOUT)
        if self._thread.is_alive():
            self._release_all()

    def refuse_inbound(self) -> None:
        """Fail current and later `to_trio` calls with AsyncioThreadClosed: 503 over HTTP."""
        self.run_soon(self._fail_inbound)

    def bind(self, token: trio.lowlevel.TrioToken, nursery: trio.Nursery) -> None:
        """Set the trio run and the nursery in which `to_trio` starts its functions.

        A test session shares one asyncio thread and binds it in the trio run of each test.
        """
        self._binding = (token, nursery)

    def unbind(self) -> None:
        """Remove the binding; `to_trio` raises AsyncioThreadClosed until the next `bind`."""
        self._binding = None

    @property
    def open_calls(self) -> int:
        """The number of calls in flight in both directions."""
        with self._lock:
            return len(self._calls) + len(self._inbound)

    @trio.lowlevel.enable_ki_protection
    async def watch(self) -> None:
        """Wait for the end of the loop; raises AsyncioThreadClosed unless `close` was called."""
        waiter = _Waiter()
        with self._lock:
            if not self._dead:
                self._watchers.add(waiter)
        if waiter not in self._watchers:
            waiter.wake_soon(self._exit_outcome())

        def abort(raise_cancel: Callable[[], Any]) -> trio.lowlevel.Abort:
            waiter.settled = True
            self._watchers.discard(waiter)
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)

    # -- trio to loop -------------------------------------------------------------------------

    def run_soon(self, fn: Callable[..., object], *args: object) -> None:
        """Run `fn(*args)` on the loop soon, from any thread; does nothing after the loop's end."""
        loop = self._loop
        if loop is not None:
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(fn, *args)

    def call_blocking[T, *Ts](
        self, fn: Callable[[Unpack[Ts]], Coroutine[Any, Any, T]], *args: *Ts
    ) -> T:
        """As `call`, for code that cannot await; blocks the calling thread, any but the loop's."""
        if threading.current_thread() is self._thread:
            raise RuntimeError("the asyncio thread cannot wait for itself")
        if self._loop is None or self._ended or self._closing:
            raise AsyncioThreadClosed from self._error
        future = asyncio.run_coroutine_threadsafe(fn(*args), self._loop)
        while not concurrent.futures.wait([future], STOP_TIMEOUT).done:
            if self._dead:
                raise AsyncioThreadClosed from self._error
        if future.cancelled():
            raise AsyncioThreadClosed from self._error
        return future.result()

    @trio.lowlevel.enable_ki_protection  # or the result would wake a later wait of the task
    async def call[T, *Ts](self, fn: Callable[[Unpack[Ts]], Awaitable[T]], *args: *Ts) -> T:
        """Run `await fn(*args)` on the loop. Called from trio.

        A cancellation of the trio task cancels the asyncio task and waits for its end; if `fn`
        completes nevertheless, its value is returned.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        waiter = _Waiter()
        with self._lock:
            if self._ended or self._closing:
                raise AsyncioThreadClosed from self._error
            self._calls.add(waiter)

        async def run() -> T:
            return await fn(*args)

        def launch() -> None:
            if self._ended or self._closing or waiter.raise_cancel is not None:
                self._finish(waiter, None)
                return
            waiter.aio_task = asyncio.get_running_loop().create_task(run())
            waiter.aio_task.add_done_callback(done)

        def done(task: asyncio.Task[T]) -> None:
            result: outcome.Maybe[T] | None = None
            if not task.cancelled():
                error = task.exception()
                result = outcome.Value(task.result()) if error is None else outcome.Error(error)
            self._finish(waiter, result)

        def abort(raise_cancel: Callable[[], Any]) -> trio.lowlevel.Abort:
            waiter.raise_cancel = raise_cancel
            self.run_soon(waiter.cancel_on_loop)
            return trio.lowlevel.Abort.FAILED

        self.run_soon(launch)
        result: T = await trio.lowlevel.wait_task_rescheduled(abort)
        return result

    def _finish(self, waiter: _Waiter, result: outcome.Maybe[Any] | None) -> None:
        with self._lock:
            self._calls.discard(waiter)
        waiter.wake_soon(result)

    # -- loop to trio -------------------------------------------------------------------------

    async def to_trio[T, *Ts](self, fn: Callable[[Unpack[Ts]], Awaitable[T]], *args: *Ts) -> T:
        """Run `await fn(*args)` as a task of the bound nursery. Called on the loop.

        A cancellation of the asyncio task cancels the trio task and waits for its end. Raises
        AsyncioThreadClosed when no nursery is bound, when it is cancelled, or when the thread
        ends.
        """
        loop = asyncio.get_running_loop()
        binding = self._binding
        if binding is None or self._closing:
            raise AsyncioThreadClosed
        token, nursery = binding
        future: asyncio.Future[T] = loop.create_future()
        inbound = _Inbound(future)

        def settle(result: outcome.Maybe[T]) -> None:
            self.run_soon(inbound.settle, result)

        async def run() -> None:
            result: outcome.Maybe[T] | None = None
            try:
                with inbound.scope:
                    result = outcome.Value(await fn(*args))
            except Exception as error:  # noqa: BLE001 - carried to the caller on the loop
                result = outcome.Error(error)
            finally:
                settle(result or outcome.Error(AsyncioThreadClosed()))

        def launch() -> None:
            try:
                nursery.start_soon(run, name=fn)
            except RuntimeError:
                settle(outcome.Error(AsyncioThreadClosed()))

        with self._lock:
            self._inbound.add(inbound)
        try:
            token.run_sync_soon(launch)
            cancelled: asyncio.CancelledError | None = None
            while not future.done():
                try:
                    await asyncio.wait([future])
                except asyncio.CancelledError as error:
                    cancelled = error
                    token.run_sync_soon(inbound.scope.cancel)
            if cancelled is not None:
                future.exception()
                raise cancelled
            return future.result()
        except trio.RunFinishedError:
            raise AsyncioThreadClosed from None
        finally:
            with self._lock:
                self._inbound.discard(inbound)

    # -- in the asyncio thread ---------------------------------------------------------------

    def _run(self) -> None:
        try:
            with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
                runner.run(self._main())
        except BaseException as error:  # noqa: BLE001 - raised in every waiter
            self._error = error
        finally:
            self._release_all()

    async def _main(self) -> None:
        self._stop = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._started.set()
        try:
            await self._stop.wait()
        finally:
            self._ended = True
        with self._lock:
            tasks = [w.aio_task for w in self._calls if w.aio_task is not None]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=CALL_GRACE)

    def _begin_close(self) -> None:
        self._fail_inbound()
        if self._stop is not None:
            self._stop.set()

    def _fail_inbound(self) -> None:
        binding = self._binding
        self._binding = None
        with self._lock:
            present = list(self._inbound)
        for inbound in present:
            inbound.settle(outcome.Error(AsyncioThreadClosed()))
            if binding is not None:
                with contextlib.suppress(trio.RunFinishedError):
                    binding[0].run_sync_soon(inbound.scope.cancel)

    def _release_all(self) -> None:
        with self._lock:
            self._ended = self._dead = True
            calls, watchers = list(self._calls), list(self._watchers)
            self._calls.clear()
            self._watchers.clear()
        self._started.set()
        for waiter in calls:
            waiter.wake_soon(None)
        for waiter in watchers:
            waiter.wake_soon(self._exit_outcome())

    def _exit_outcome(self) -> outcome.Maybe[None]:
        if self._closing:
            return outcome.Value(None)
        closed = AsyncioThreadClosed("the asyncio loop ended unexpectedly")
        closed.__cause__ = self._error
        return outcome.Error(closed)


@asynccontextmanager
async def open_asyncio_thread() -> AsyncIterator[AsyncioThread]:
    """Run an asyncio thread for the body, bound to a nursery of this trio run.

    If the loop ends while the body runs, the body is cancelled and AsyncioThreadClosed is raised. A
    single exception is not wrapped in a group.
    """
    asyncio_thread = AsyncioThread()
    asyncio_thread.start()
    lone: BaseException | None = None
    try:
        async with trio.open_nursery() as nursery:
            asyncio_thread.bind(trio.lowlevel.current_trio_token(), nursery)
            nursery.start_soon(asyncio_thread.watch)
            try:
                yield asyncio_thread
            finally:
                with trio.CancelScope(shield=True):
                    await trio.to_thread.run_sync(asyncio_thread.close)
                nursery.cancel_scope.cancel()
    except BaseExceptionGroup as group:
        if len(group.exceptions) != 1:
            raise
        lone = group.exceptions[0]
    if lone is not None:
        raise lone
