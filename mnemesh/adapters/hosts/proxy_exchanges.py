"""What the callback for LiteLLM keeps between its calls.

No erasure reaches a proxy's RAM. So the only text here is a message that waits for its answer.
"""

from __future__ import annotations

import asyncio
from contextvars import Context
from hashlib import sha256
from typing import Final, NamedTuple, TypeAlias

MAX_OPEN_EXCHANGES: Final = 10_000
MAX_CHAINS: Final = 2_000
MAX_CHAIN_EXCHANGES: Final = 20

Chain: TypeAlias = tuple[list[str], ...]
"""For each exchange that a provider keeps, the keys of its context's parts and its turns' ids.

A chain shares these lists with the next one, which may begin before the turns are stored.
"""


class Exchange(NamedTuple):
    """A request that waits for its answer."""

    user_id: str
    session: str
    words: str
    """The person's message, or empty if it is not to be stored with this answer."""
    may_be_chained: bool
    """Whether the next step may name the response instead of repeating the conversation."""
    conversation_id: str | None
    chain: Chain
    """It ends with this exchange."""


class OpenExchanges:
    """The exchanges by their marks. Each expires, since LiteLLM does not report every end."""

    def __init__(self) -> None:
        self._entries: dict[str, tuple[Exchange, asyncio.TimerHandle]] = {}

    def keep(self, mark: str, exchange: Exchange, lifetime_s: float) -> None:
        """Add an exchange, or give it a new lifetime. Needs a running event loop."""
        self.pop(mark)
        loop = asyncio.get_running_loop()
        # The current context would keep LiteLLM's variables for the request alive.
        expiry = loop.call_later(lifetime_s, self.pop, mark, context=Context())
        self._entries[mark] = (exchange, expiry)
        if len(self._entries) > MAX_OPEN_EXCHANGES:
            self.pop(next(iter(self._entries)))

    def get(self, mark: str) -> Exchange | None:
        entry = self._entries.get(mark)
        return None if entry is None else entry[0]

    def pop(self, mark: str) -> Exchange | None:
        entry = self._entries.pop(mark, None)
        if entry is None:
            return None
        exchange, expiry = entry
        expiry.cancel()
        return exchange


class Chains:
    """The latest chains of responses. A chain's `name` is the id of a response or conversation."""

    def __init__(self) -> None:
        self._chains: dict[bytes, Chain] = {}

    def get(self, user_id: str, name: str) -> Chain:
        return self._chains.get(_digest(user_id, name), ())

    def put(self, user_id: str, name: str, chain: Chain) -> None:
        key = _digest(user_id, name)
        self._chains.pop(key, None)
        self._chains[key] = chain[-MAX_CHAIN_EXCHANGES:]
        if len(self._chains) > MAX_CHAINS:
            del self._chains[next(iter(self._chains))]


def _digest(user_id: str, name: str) -> bytes:
    """A user's id can be her address, which must not outlast her erasure either."""
    return sha256(ascii((user_id, name)).encode()).digest()
