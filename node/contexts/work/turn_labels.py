"""Tells from the columns of the indexes which shared turns belong together. No IO."""

from __future__ import annotations

from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Mask, Places, Rows
from storage.conversations import LONGEST_SILENCE_MS, TURN, ConversationKey
from storage.filter_columns import AGENT, HAS_USER, IS_GLOBAL, SEQUENCE, SOURCE_TYPE

Labels: TypeAlias = NDArray[np.uint64]


def are_shared_turns(kinds: Labels) -> Mask:
    """Which values of the column `kinds` are those of shared turns."""
    return SOURCE_TYPE.one_of([TURN]).among(kinds) & IS_GLOBAL.one_of([True]).among(kinds)


def labels_of(rows: Rows) -> Labels:
    """For each row, a hash of its session's key and of whether it is the user's."""
    return SEQUENCE.of(rows["sources"]) | (HAS_USER.of(rows["kinds"]) > 0).astype(np.uint64)


def hours_of(rows: Rows) -> Labels:
    """For each row, its label together with its hour by the clock.

    Turns with the same value have no long silence between them, so they are in one conversation.
    """
    hours = (rows["created"] // LONGEST_SILENCE_MS).astype(np.uint32)
    return labels_of(rows) | (hours << 1).astype(np.uint64)


def label_of(key: ConversationKey) -> int:
    """The value in `labels_of` for the turns under a key."""
    return SEQUENCE.packed(key.session) | (key.user_id is not None)


def find_labels(labels: NDArray[Any], wanted: NDArray[Any]) -> tuple[Mask, Places]:
    """Which labels are among the ascending `wanted` ones, and at which index."""
    if not len(wanted):
        return np.zeros(len(labels), np.bool_), np.zeros(len(labels), np.intp)
    nearest = np.minimum(wanted.searchsorted(labels), len(wanted) - 1)
    return wanted[nearest] == labels, nearest


def joint_hours(hours: Labels, authors: Labels, is_history: Mask) -> Labels:
    """Those hours of the marked turns in which more than one agent has turns."""
    agents = AGENT.of(authors)
    wanted, first = np.unique(hours[is_history], return_index=True)
    is_wanted, index = find_labels(hours, wanted)
    index = index[is_wanted]
    is_of_another = agents[is_wanted] != agents[is_history][first][index]
    return wanted.take(np.unique(index[is_of_another]))
