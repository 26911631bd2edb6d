"""Passes the user of a framework's run on to the adapters of the agents that the run calls.

A framework calls an adapter before and after a run, but not after an error or a cancellation. An
adapter that set the user in the first call could therefore leave it set for the next person. So the
methods that run an agent are wrapped instead. A run without a user is not affected.
"""

from __future__ import annotations

import inspect
from collections.abc import AsyncGenerator, Callable, Generator, Iterable, Mapping
from functools import wraps
from typing import Any, TypeAlias

from mnemesh.client.conversations import running_for

UserOfRun: TypeAlias = Callable[[Any, Mapping[str, Any]], str | None]
"""Finds the user of a run, if it has one, from the method's object and its keyword arguments."""
Method: TypeAlias = Callable[..., Any]


def pass_on_user(kind: type, names: Iterable[str], user_of: UserOfRun) -> None:
    """Wrap these methods of a framework's class, as far as its version has them.

    Each stays the same kind of function, since frameworks inspect that.
    """
    for name in names:
        method = inspect.getattr_static(kind, name, None)
        if isinstance(method, classmethod):
            setattr(kind, name, classmethod(_wrapped(method.__func__, user_of)))
        elif method is not None:
            setattr(kind, name, _wrapped(method, user_of))


def _wrapped(method: Method, user_of: UserOfRun) -> Method:
    innermost = inspect.unwrap(method)  # a tracing library may have wrapped it first
    if inspect.isasyncgenfunction(innermost):
        wrap = _of_async_generator
    elif inspect.isgeneratorfunction(innermost):
        wrap = _of_generator
    elif inspect.iscoroutinefunction(innermost):
        wrap = _of_coroutine
    else:
        wrap = _of_function
    return wraps(method)(wrap(method, user_of))


def _of_function(method: Method, user_of: UserOfRun) -> Method:
    def run(owner: Any, /, *args: Any, **kwargs: Any) -> Any:
        with running_for(user_of(owner, kwargs)):
            return method(owner, *args, **kwargs)

    return run


def _of_coroutine(method: Method, user_of: UserOfRun) -> Method:
    async def run(owner: Any, /, *args: Any, **kwargs: Any) -> Any:
        with running_for(user_of(owner, kwargs)):
            return await method(owner, *args, **kwargs)

    return run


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
