"""Lets a test wait until the product has reached a certain point, instead of sleeping."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import wraps
from typing import Any

import pytest
import trio


def spy(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[tuple[Any, ...]]:
    """The positional arguments of each call that has returned or raised, on any thread."""
    original, calls = getattr(owner, name), []

    def call(*args: Any, **options: Any) -> Any:
        try:
            return original(*args, **options)
        finally:
            calls.append(args)

    async def async_call(*args: Any, **options: Any) -> Any:
        try:
            return await original(*args, **options)
        finally:
            calls.append(args)

    wrapper = async_call if inspect.iscoroutinefunction(original) else call
    monkeypatch.setattr(owner, name, wraps(original)(wrapper))
    return calls


async def reached(condition: Callable[[], object]) -> None:
    """Wait for a condition. Raises TooSlowError after a minute."""
    with trio.fail_after(60):
        while not condition():  # noqa: ASYNC110 - another thread may fulfil it
            await trio.sleep(0.005)
