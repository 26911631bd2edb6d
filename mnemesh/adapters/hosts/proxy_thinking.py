"""Keeps a gateway from replaying thinking that Claude would refuse; see `client/prompts.py`.

A client replays each thinking block after its own messages, which lack our contexts. A block is
valid only if the gateway sends the same beginning as when the model wrote it, as it does in a tool
loop whose context has not changed.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha256
from typing import Any, Final

from mnemesh.adapters.hosts.proxy_exchanges import Latest
from mnemesh.client.chat import plain_messages
from mnemesh.client.prompts import binds_thinking, has_thinking, without_thinking

MAX_CONVERSATIONS: Final = 10_000


class SentConversations:
    """For the digest of each recent request, the item from which it has kept the thinking."""

    def __init__(self) -> None:
        self._kept_from = Latest[int](MAX_CONVERSATIONS)

    def with_valid_thinking(self, user_id: str, model: str, items: list[Any]) -> list[Any]:
        """The items of a request that is about to be sent, without the thinking that may fail."""
        if not binds_thinking(model):
            return items
        said = [[(x["role"], x["content"]) for x in plain_messages(each)] for each in items]
        kept_from = 0
        if thinking := [at for at, each in enumerate(items) if _has_thinking(each)]:
            step_at = thinking[-1]
            while step_at and said[step_at - 1][0][0] == "assistant":
                step_at -= 1
            known = self._kept_from.get(user_id, _digest(said[:step_at]))
            kept_from = len(items) if known is None else known
        digest = _digest(said)
        # A request may pass twice, and then no longer has what the first pass has left out.
        kept_from = max(kept_from, self._kept_from.get(user_id, digest) or 0)
        self._kept_from.put(user_id, digest, kept_from)
        earlier = [each for each in items[:kept_from] if each.get("type") != "reasoning"]
        return [*without_thinking(earlier), *items[kept_from:]]


def _has_thinking(item: Any) -> bool:
    return item.get("type") == "reasoning" or has_thinking(item)


def _digest(said: Sequence[object]) -> str:
    return sha256(ascii(said).encode()).hexdigest()
