"""Finds the texts that a plugin keeps in RAM. It needs only the standard library."""

from __future__ import annotations

import gc
from collections import deque
from typing import Final
from weakref import WeakKeyDictionary

_CONTAINERS: Final = (dict, list, tuple, set, frozenset, deque, WeakKeyDictionary)


def kept_text(plugin: object) -> str:
    """All strings and bytes that are reachable through containers and the objects of mnemesh."""
    texts = []
    seen = {id(plugin)}
    waiting = [plugin]
    while waiting:
        current = waiting.pop()
        keys = [*current] if isinstance(current, dict) else []  # the collector skips plain keys
        for each in (*keys, *gc.get_referents(current)):
            is_ours = type(each).__module__.startswith("mnemesh.")
            if isinstance(each, str | bytes | bytearray):
                texts.append(str(each))
            elif (is_ours or isinstance(each, _CONTAINERS)) and id(each) not in seen:
                seen.add(id(each))
                waiting.append(each)
    return "\n".join(texts)
