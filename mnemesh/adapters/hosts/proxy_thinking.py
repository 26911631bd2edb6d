"""Keeps a gateway from replaying thinking that Claude would refuse; see `client/prompts.py`.

A client replays each thinking block after its own messages, which lack our contexts. A block is
valid only if the gateway sends the same beginning as when the model wrote it. That is certain only
within a tool loop whose context has not changed.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Any, Final, NamedTuple

from mnemesh.adapters.hosts.proxy_exchanges import Latest
from mnemesh.adapters.hosts.proxy_requests import ProxyRequest
from mnemesh.client.prompts import has_thinking, without_thinking

MAX_CONVERSATIONS: Final = 10_000


class _Sent(NamedTuple):
    """How a request was changed."""

    context: str | None
    """Its digest; None if the same request has gone out with several contexts."""
    kept_from: int
    """The item from which the thinking was kept."""


class SentConversations:
    """What was done to each recent request, by the digest of its conversation."""

    def __init__(self) -> None:
        self._sent = Latest[_Sent](MAX_CONVERSATIONS)

    def kept_from(self, user_id: str, request: ProxyRequest, context: str) -> int:
        """The item from which a request's thinking is valid, if it goes out with this context."""
        items = request.items
        said = [[(x["role"], x["content"]) for x in each] for each in request.messages]
        context = _digest(context)
        kept_from = request.prompt_at or 0
        thinking = [at for at in range(kept_from, len(items)) if _has_thinking(items[at])]
        if thinking:
            step_at = thinking[-1]
            while step_at and said[step_at - 1][0][0] == "assistant":
                step_at -= 1
            earlier = self._sent.get(user_id, _digest(said[:step_at]))
            kept_from = earlier.kept_from if earlier and earlier.context == context else len(items)
        sent = _Sent(context, kept_from)
        is_ambiguous = (self._sent.get(user_id, _digest(said)) or sent) != sent
        self._sent.put(
            user_id, _digest(said), sent._replace(context=None) if is_ambiguous else sent
        )
        return kept_from


def with_thinking_from(items: list[Any], kept_from: int) -> list[Any]:
    """The items of a request to Claude, without the thinking before one of them."""
    earlier = [each for each in items[:kept_from] if each.get("type") != "reasoning"]
    return [*without_thinking(earlier), *items[kept_from:]]


def _has_thinking(item: Any) -> bool:
    return item.get("type") == "reasoning" or has_thinking(item)


def _digest(value: object) -> str:
    return sha256(ascii(value).encode()).hexdigest()
