"""Tells whether the code that sees a `with` block's value is still inside that block.

A context variable reaches further than the block that sets it, in two ways:

- A task or a callback keeps a copy of the context in which it was created. That is right for a
  save in the background. But asyncio also starts the next request of a connection in such a copy.
- A generator has no context of its own. A block within it stays set for the loop that consumes it,
  also after a `break`, until somebody closes the generator.
"""

from __future__ import annotations

import dis
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import lru_cache
from inspect import CO_ASYNC_GENERATOR, CO_GENERATOR
from types import CodeType, FrameType
from typing import Final, TypeVar

T = TypeVar("T")

_PROBE: Final[ContextVar[None]] = ContextVar("mnemesh_context_probe")
"""A token works only in the context that has made it, so it tells that context from its copies."""


class Block:
    """A `with` block that has set a user or a key."""

    __slots__ = ("_generator", "_has_ended", "_outer", "_probe", "is_general", "value")

    def __init__(self, value: str | None, outer: Block | None, *, is_general: bool) -> None:
        self.value = value
        self.is_general = is_general
        """Whether it has no user on purpose, unlike the block of a visitor."""
        is_same = outer is not None and (outer.value, outer.is_general) == (value, is_general)
        self._outer = outer if is_same else None
        self._has_ended = False
        self._generator = _generator_in_loop()
        self._probe = None if self._generator is None else _PROBE.set(None)

    def end(self) -> None:
        self._has_ended = True
        self._generator = None

    def is_open(self) -> bool:
        """Whether the caller is inside this block, or inside an outer one with the same value."""
        generator = self._generator
        is_paused = generator is not None and generator.f_back is None
        if self._has_ended or (is_paused and self.has_leaked_here()):
            return self._outer is not None and self._outer.is_open()
        return True

    def has_leaked_here(self) -> bool:
        """Whether the block is in a generator, and the caller has the context of its loop."""
        if self._probe is None:
            return False
        try:
            _PROBE.reset(self._probe)
        except (ValueError, RuntimeError):  # of another context, whose thread may be probing too
            return False
        self._probe = _PROBE.set(None)
        return True


def open_block(variable: ContextVar[Block | None]) -> Block | None:
    """The block that has set this variable, if the caller is inside it."""
    block = variable.get()
    return block if block is not None and block.is_open() else None


@contextmanager
def entering(
    variable: ContextVar[Block | None], value: str | None, *, is_general: bool = False
) -> Iterator[None]:
    """Within a `with` block, give the variable a new `Block` with this value."""
    block = Block(value, open_block(variable), is_general=is_general)
    try:
        with setting(variable, block):
            yield
    finally:
        block.end()


@contextmanager
def setting(variable: ContextVar[T], value: T) -> Iterator[None]:
    """Within a `with` block, give a context variable this value."""
    token = variable.set(value)
    is_replaced = False
    try:
        yield
    except GeneratorExit:  # an abandoned generator may be closed inside someone else's block
        is_replaced = variable.get() is not value
        raise
    finally:
        if not is_replaced:
            with suppress(ValueError):  # a generator has moved to a context that was never set
                variable.reset(token)


def _generator_in_loop() -> FrameType | None:
    """The innermost running generator that a `for` or an `async for` is consuming.

    Any other generator may be there to keep a block open for its caller, as a `contextmanager`, a
    dependency or a test's fixture is.
    """
    frame = sys._getframe()
    while (caller := frame.f_back) is not None:
        is_generator = frame.f_code.co_flags & (CO_GENERATOR | CO_ASYNC_GENERATOR)
        if is_generator and _is_step_of_loop(caller.f_code, caller.f_lasti):
            return frame
        frame = caller
    return None


@lru_cache(maxsize=1024)
def _is_step_of_loop(code: CodeType, offset: int) -> bool:
    """Whether the instruction at this offset fetches the next item of a loop."""
    names = [each.opname for each in dis.get_instructions(code) if each.offset <= offset]
    awaited = names[-4:]  # `async for` needs up to three more instructions to await the item
    return names[-1:] == ["FOR_ITER"] or "GET_ANEXT" in awaited
