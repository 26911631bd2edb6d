"""Fills an answer up to a budget of tokens, counted as for a context."""

from __future__ import annotations

from typing import Final

import trio

from node.contexts.tokens import count_tokens, min_tokens, tokenizer

MIN_TOKENS: Final = 100
MAX_TOKENS: Final = 32_000
DEFAULT_TOKENS: Final = 2_000
LAST_LINE_TOKENS: Final = 25
"""Kept free for the line that says how to get the rest."""


async def load_tokenizer() -> None:
    """Call this before a budget is used, since the first count would block for a moment."""
    if not tokenizer.cache_info().currsize:
        await trio.to_thread.run_sync(tokenizer)


class Budget:
    """The tokens that an answer has left."""

    def __init__(self, max_tokens: int) -> None:
        self._left = max_tokens - LAST_LINE_TOKENS

    def fits(self, text: str, extra_tokens: int = 1) -> bool:
        """Whether there is room for a text, and by default for its line break."""
        room = self._left - extra_tokens
        return min_tokens(text) <= room and count_tokens(text) <= room

    def take(self, text: str, extra_tokens: int = 1) -> bool:
        """Spend the tokens of a text if it fits; returns whether it did."""
        if not self.fits(text, extra_tokens):
            return False
        self._left -= count_tokens(text) + extra_tokens
        return True
