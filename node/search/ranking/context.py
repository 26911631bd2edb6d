"""What its conversation or document says about a memory.

The turn that answers a question often lacks its words: "we named him Rufus" follows "what is your
dog called?". These signals need the memory's neighbours, so the node that stores it computes them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.model import Resident

Floats: TypeAlias = NDArray[np.float32]

CONTEXT: Final = ("neighbours", "session", "reply", "exact")
"""The columns of `context_signals`."""
REACH: Final = 2
"""How many positions before and after a memory its window extends."""
_OFFSETS: Final = np.array([[-1], [-2], [1], [2]])
_FADING: Final = np.array([0.9, 0.8, 0.8, 0.7], np.float32)[:, None, None]
_TWO_BACK: Final = 0.55
"""Weight of the turn before the previous one in `reply`; it is usually by the same speaker."""


def is_ordered(memory: Resident) -> bool:
    """Whether a memory has a place in a sequence; otherwise it is a note."""
    details = memory.details
    return details is not None and details.position is not None and details.sequence is not None


def context_signals(
    memories: Sequence[Resident],
    cosines: Floats,
    own: Floats,
    shares: Floats,
    is_key: NDArray[np.bool_],
    alpha: float,
) -> Floats:
    """The signals CONTEXT of memories in sequences, of shape (n, 4), each from 0 to 1.

    `own` is each memory's match by itself. `shares`, of shape (n, words), has the share of the
    question's weight for each of its words that a memory contains. `is_key` marks rare names and
    identifiers among the words.
    """
    count = len(memories)
    sessions: dict[object, int] = {}
    places = np.array(
        [
            sessions.setdefault((each.agent_id, details.sequence), len(sessions)) << 32
            | (details.position or 0) + REACH
            for each in memories
            if (details := each.details) is not None
        ]
    )
    order = places.argsort(kind="stable")
    ordered, wanted = places[order], places + _OFFSETS
    nearest = np.minimum(ordered.searchsorted(wanted), count - 1)
    neighbours = np.where(ordered[nearest] == wanted, order[nearest], count)  # shape (4, n)

    # Summed over its columns, a row is the memory's match; the last row stands for no neighbour.
    parts = np.zeros((count + 1, 1 + shares.shape[1]), np.float32)
    parts[:count, 0], parts[:count, 1:] = alpha * cosines, (1 - alpha) * shares
    session_of = places >> 32
    starts = (ordered >> 32).searchsorted(np.arange(len(sessions)))
    before = np.zeros((2, count + 1), np.float32)
    before[:, :count] = own
    before[0, :count] *= ["?" in each.content for each in memories]

    signals = np.zeros((count, len(CONTEXT)), np.float32)
    window = np.maximum(parts[:count], (parts[neighbours] * _FADING).max(axis=0))
    signals[:, 0] = window.sum(axis=1)
    signals[:, 1] = np.maximum.reduceat(parts[order], starts).sum(axis=1)[session_of]
    signals[:, 2] = before[0, neighbours[0]] + _TWO_BACK * before[1, neighbours[1]]
    signals[:, 2] /= 1 + _TWO_BACK
    if is_key.any():
        signals[:, 3] = (shares[:, is_key] > 0).mean(axis=1)
    return signals
