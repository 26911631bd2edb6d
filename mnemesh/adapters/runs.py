"""Wraps the methods of a framework, for what its interface to a memory does not pass on.

One is the user of a run, which the adapters of the agents that it calls inherit. A framework calls
an adapter before and after a run, but not after an error or a cancellation. An adapter that set the
user in the first call could therefore leave it set for the next person.

The other is an adapter's error, which CrewAI and ADK catch and do not raise.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import partial, wraps
from typing import Any, Final, TypeAlias

from mnemesh.client.conversations import running_for, setting
from mnemesh.client.exceptions import ClientError

UserOfRun: TypeAlias = Callable[[Any, Mapping[str, Any]], str | None]
"""Finds the user of a run, if it has one, from the method's object and its keyword arguments."""
Method: TypeAlias = Callable[..., Any]
Around: TypeAlias = Callable[..., AbstractContextManager[object]]
"""Gets the object and the arguments of a method, and gives the block in which the method runs."""

_CAUGHT: Final[ContextVar[list[ClientError] | None]] = ContextVar("mnemesh_caught", default=None)


def pass_on_user(kind: type, names: Iterable[str], user_of: UserOfRun) -> None:
    """Let these methods of a framework's class run for their user, if they have one."""
    _replace(kind, names, partial(_passing_on_user, user_of=user_of))


def enclose(kind: type, names: Iterable[str], around: Around) -> None:
    """Let these methods of a framework's class, which are no generators, run within a block."""
    _replace(kind, names, partial(_enclosed, around=around))


@contextmanager
def raising_caught_errors() -> Iterator[None]:
    """Encloses a framework's code, and afterwards raises the first error that it has hidden."""
    caught: list[ClientError] = []
    with setting(_CAUGHT, caught):
        yield
    if caught:
        raise caught[0]


@contextmanager
def noting_errors() -> Iterator[None]:
    """Encloses an adapter's work for a caller that hides errors; see `raising_caught_errors`."""
    try:
        yield
    except ClientError as error:
        if (caught := _CAUGHT.get()) is not None:
            caught.append(error)
        raise


def _replace(kind: type, names: Iterable[str], wrap: Callable[[Method], Method]) -> None:
    """Wrap the methods that this version of the class has.

    Each stays the same kind of function, since frameworks inspect that.
    """
    for name in names:
        method = inspect.getattr_static(kind, name, None)
        if isinstance(method, classmethod):
            setattr(kind, name, classmethod(wraps(method.__func__)(wrap(method.__func__))))
        elif method is not None:
            setattr(kind, name, wraps(method)(wrap(method)))


def _passing_on_user(method: Method, user_of: UserOfRun) -> Method:
    innermost = inspect.unwrap(method)  # a tracing library may have wrapped it first
    if inspect.isasyncgenfunction(innermost):
        return _of_async_generator(method, user_of)
    if inspect.isgeneratorfunction(innermost):
        return _of_generator(method, user_of)
    return _enclosed(method, lambda owner, /, *_, **kwargs: running_for(user_of(owner, kwargs)))


def _enclosed(method: Method, around: Around) -> Method:
    def run(*args: Any, **kwargs: Any) -> Any:
        with around(*args, **kwargs):
            return method(*args, **kwargs)

    async def arun(*args: Any, **kwargs: Any) -> Any:
        with around(*args, **kwargs):
            return await method(*args, **kwargs)

    return arun if inspect.iscoroutinefunction(inspect.unwrap(method)) else run


# A generator shares the context of whoever iterates over it. The user is therefore set for each
# step, and not while the consumer handles an event.


def _of_generator(method: Method, user_of: UserOfRun) -> Method:
    def run(owner: Any, /, *args: Any, **kwargs: Any) -> Generator[Any, None, Any]:
        user_id = user_of(owner, kwargs)
        events = method(owner, *args, **kwargs)
        if user_id is None:
            return (yield from events)
        try:
            while True:
                with running_for(user_id):
                    try:
                        event = next(events)
                    except StopIteration as end:
                        return end.value
                yield event
        finally:
            with running_for(user_id):
                events.close()

    return run


def _of_async_generator(method: Method, user_of: UserOfRun) -> Method:
    async def run(owner: Any, /, *args: Any, **kwargs: Any) -> AsyncGenerator[Any, None]:
        user_id = user_of(owner, kwargs)
        events = method(owner, *args, **kwargs)
        try:
            while True:
                with running_for(user_id):
                    try:
                        event = await anext(events)
                    except StopAsyncIteration:
                        return
                yield event
        finally:
            with running_for(user_id):
                await events.aclose()

    return run
