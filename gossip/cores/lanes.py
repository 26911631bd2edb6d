"""A fair queue: first in, first out within each lane, and round robin over the lanes. No IO."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Sequence


class Lanes[K: Hashable, T]:
    """Items by lane. A lane exists while it has items."""

    def __init__(self) -> None:
        self._lanes: dict[K, deque[T]] = {}  # in the order of their next turns
        self._size = 0

    def __len__(self) -> int:
        return self._size

    def __contains__(self, lane: K) -> bool:
        return lane in self._lanes

    def add(self, lane: K, item: T) -> None:
        """Append an item to its lane."""
        self._lanes.setdefault(lane, deque()).append(item)
        self._size += 1

    def put_back(self, lane: K, items: Sequence[T]) -> None:
        """Return taken items to the front of their lane."""
        if items:
            self._lanes.setdefault(lane, deque()).extendleft(reversed(items))
            self._size += len(items)

    def take(self, limit: int, is_open: Callable[[K], bool] | None = None) -> list[T]:
        """Remove up to `limit` items, one from each open lane in turn."""
        turns = deque(filter(is_open, self._lanes) if is_open else self._lanes)
        taken: list[T] = []
        while turns and len(taken) < limit:
            lane = turns.popleft()
            items = self._lanes.pop(lane)
            taken.append(items.popleft())
            if items:
                self._lanes[lane] = items
                turns.append(lane)
        self._size -= len(taken)
        return taken
