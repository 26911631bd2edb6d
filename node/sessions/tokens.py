"""Keeps the earlier import path of `count_tokens` working."""

from node.contexts.tokens import count_tokens

__all__ = ["count_tokens"]
