"""Takes a context through the guardrails of a request, apart from the person's words.

They mask it as they would a prompt. What they block is left out, and never fails the request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

from mnemesh.adapters.hosts.memory import PromptContext
from mnemesh.adapters.hosts.proxy_exchanges import Guardrails

if TYPE_CHECKING:
    from mnemesh.types import ContextPart

MAX_SPLITS: Final = 4
"""A blocked context is halved this often, which costs at most 30 further calls of a guardrail."""


async def screened_context(
    context_without: Callable[[Sequence[str]], Awaitable[PromptContext]], guardrails: Guardrails
) -> PromptContext:
    """What the guardrails let through. `context_without` gets a context that lacks some keys."""
    context = await context_without(())
    if not context.text:
        return context
    passed = await guardrails(context.text)
    if passed is None:
        blocked = await _blocked_keys(context.parts, guardrails, MAX_SPLITS)
        context = await context_without(blocked)
        passed = await guardrails(context.text) if context.text else None
    return PromptContext() if passed is None else context._replace(text=passed)


async def _blocked_keys(
    parts: Sequence[ContextPart], guardrails: Guardrails, splits: int
) -> list[str]:
    """The keys of the parts that may be the reason why all of them together were blocked."""
    if len(parts) == 1 or not splits:
        return [each.key for each in parts if each.key]

    async def among(half: Sequence[ContextPart]) -> list[str]:
        text = "\n".join(f"{each.label or ''} {each.content}" for each in half)
        is_blocked = await guardrails(text) is None
        return await _blocked_keys(half, guardrails, splits - 1) if is_blocked else []

    middle = len(parts) // 2
    first, second = await asyncio.gather(among(parts[:middle]), among(parts[middle:]))
    return first + second
