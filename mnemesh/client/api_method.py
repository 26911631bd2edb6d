"""Lets one generated method serve both `Api` and `BlockingApi`.

The method returns what its `invoke` returns, which is a coroutine or the result itself.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate, ParamSpec, Protocol, TypeVar, cast, overload

P = ParamSpec("P")
R = TypeVar("R", covariant=True)


class Awaited:
    """Makes the inherited methods coroutine functions, which frameworks test their tools for."""

    def __init_subclass__(cls) -> None:
        for name, method in inspect.getmembers(cls, inspect.isfunction):
            if not name.startswith("_"):
                setattr(cls, name, _as_coroutine_function(method))


def _as_coroutine_function(method: Callable[P, Awaitable[R]]) -> Callable[P, Awaitable[R]]:
    @wraps(method)
    async def awaited(*args: P.args, **fields: P.kwargs) -> R:
        return await method(*args, **fields)

    return awaited


class Blocking:
    """Marks a class whose methods return their results."""


class ApiMethod(Protocol[P, R]):
    """A method whose type depends on the class through which it is reached."""

    @overload
    def __get__(self, api: Awaited, owner: type) -> Callable[P, Coroutine[Any, Any, R]]: ...
    @overload
    def __get__(self, api: Blocking, owner: type) -> Callable[P, R]: ...
    @overload
    def __get__(self, api: None, owner: type) -> Callable[Concatenate[Any, P], R]: ...


def api_method(method: Callable[Concatenate[Any, P], R]) -> ApiMethod[P, R]:
    """The method itself."""
    return cast("ApiMethod[P, R]", method)
