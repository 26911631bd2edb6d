"""Wrappers for the methods that run a framework's agents, which carry three things across a run.

One is the user of a run, which the adapters of the agents that it calls inherit. A framework's
hooks come before and after a run, but not after an error or a cancellation. An adapter that set the
user in the first could therefore leave it set for the next person.

The second is the time at which the run began. What it stores comes from the user's words of that
time, so an erasure since then wins.

The third is an adapter's error that the framework hides, by logging it or by telling the model.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Generator, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any, Final, TypeAlias, TypeVar

from mnemesh.adapters.patches import Wrapper
from mnemesh.client import UserRequired
from mnemesh.client.conversations import new_run, running_for, setting

T = TypeVar("T")

Step: TypeAlias = Callable[[], AbstractContextManager[object]]
"""Gives the block around one stretch of a run, such as the wait for the next event of a stream."""
StepOf: TypeAlias = Callable[..., Step]
"""Gets the object and the arguments of a method."""

_HIDDEN: Final[ContextVar[list[Exception] | None]] = ContextVar("mnemesh_hidden", default=None)


def passing_on(user_id: str | None) -> Step:
    """For a run of this user, or of none, that begins now."""
    return partial(running_for, user_id, new_run(user_id))


def raising_hidden_errors(user_id: str | None = None) -> Step:
    """As `passing_on`, for a run that hides errors. A step raises the first that was noted."""
    hidden: list[Exception] = []
    running = passing_on(user_id)

    @contextmanager
    def step() -> Iterator[None]:
        # This run may be a tool of another, which would hide the error again.
        with noting_errors(UserRequired), running(), setting(_HIDDEN, hidden):
            yield
            if hidden:
                first = hidden[0]
                hidden.clear()
                raise first

    return step


@contextmanager
def noting_errors(kind: type[Exception] = Exception) -> Iterator[None]:
    """Encloses an adapter's work for a caller that hides errors; see `raising_hidden_errors`."""
    try:
        yield
    except kind as error:
        if (hidden := _HIDDEN.get()) is not None:
            hidden.append(error)
        raise


def is_inside_run() -> bool:
    """Whether the caller is inside a step of `raising_hidden_errors`."""
    return _HIDDEN.get() is not None


def enclosing(step_of: StepOf) -> Wrapper:
    """For a method that returns its result, or a coroutine."""

    def wrapper(method: Callable[..., Any], owner: Any, args: Any, kwargs: Any) -> Any:
        step = step_of(owner, *args, **kwargs)
        call = partial(method, *args, **kwargs)
        if inspect.iscoroutinefunction(method):
            return awaited(step, call)
        with step():
            result = call()
        return awaited(step, lambda: result) if inspect.iscoroutine(result) else result

    return wrapper


def streaming(step_of: StepOf) -> Wrapper:
    """For a method that returns events to iterate over, with `for` or with `async for`.

    A generator shares the context of whoever iterates over it. The user is therefore set for each
    step, and not while the consumer handles an event.
    """

    def wrapper(method: Callable[..., Any], owner: Any, args: Any, kwargs: Any) -> Any:
        step = step_of(owner, *args, **kwargs)
        with step():
            events = method(*args, **kwargs)
        # A tracer's proxy can have the methods of both kinds, but forwards only those of its own.
        is_async = isinstance(events, AsyncIterable) and not inspect.isgenerator(events)
        return async_events(step, events) if is_async else _events(step, events)

    return wrapper


async def awaited(step: Step, begin: Callable[[], Awaitable[T]]) -> T:
    with step():
        return await begin()


async def async_events(step: Step, events: AsyncIterable[T]) -> AsyncGenerator[T, None]:
    try:
        with step():
            iterator = aiter(events)  # a tracer's proxy begins its span here
        while True:
            with step():
                try:
                    event = await anext(iterator)
                except StopAsyncIteration:
                    return
            yield event
    finally:
        if hasattr(events, "aclose"):
            await awaited(step, events.aclose)


def _events(step: Step, events: Any) -> Generator[Any, None, Any]:
    try:
        with step():
            iterator = iter(events)
        while True:
            with step():
                try:
                    event = next(iterator)
                except StopIteration as end:
                    return end.value
            yield event
    finally:
        if hasattr(events, "close"):
            with step():
                events.close()
