"""What the callback for LiteLLM keeps between its calls.

No erasure reaches a proxy's RAM. So it keeps a text only while LiteLLM works on that request.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import Generic, NamedTuple, TypeAlias, TypeVar

T = TypeVar("T")

Chain: TypeAlias = tuple[list[str], ...]
"""For each exchange that a provider keeps, the keys of its context's parts and its turns' ids.

A chain shares these lists with the next one, which may begin before the turns are stored.
"""
Guardrails: TypeAlias = Callable[[str], Awaitable[str | None]]
"""Returns what a request's guardrails let through of a text, or None if they block it."""


@dataclass(slots=True, kw_only=True)
class Exchange:
    """A request of a user, until its answer."""

    user_id: str
    session: str
    began_at: datetime
    call_type: str
    has_memory: bool
    """Whether it is a person's private chat."""
    is_stored: bool
    may_be_chained: bool
    """Whether the next step may name the response instead of repeating the conversation."""
    conversation_id: str | None
    chain: Chain
    """It ends with this exchange."""
    guardrails: Guardrails | None
    context: str | None = None
    """None until the request is about to be sent to a model for the first time."""
    words: str = ""
    """The person's message, or empty if it is not to be stored with this answer."""


class Queued(NamedTuple):
    """A response that the provider writes in the background."""

    user_id: str
    session: str
    began_at: datetime
    chain: Chain


class Latest(Generic[T]):
    """The latest values, each under a user and a name, such as the id of a response."""

    def __init__(self, max_count: int) -> None:
        self._values: dict[bytes, T] = {}
        self._max_count = max_count

    def get(self, user_id: str, name: str) -> T | None:
        return self._values.get(_digest(user_id, name))

    def put(self, user_id: str, name: str, value: T) -> None:
        key = _digest(user_id, name)
        self._values.pop(key, None)
        self._values[key] = value
        if len(self._values) > self._max_count:
            del self._values[next(iter(self._values))]


def _digest(user_id: str, name: str) -> bytes:
    """A user's id can be her address, which must not outlast her erasure either."""
    return sha256(ascii((user_id, name)).encode()).digest()
