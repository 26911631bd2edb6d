"""What each passage of a run is worth. No IO.

The turns of a run are long, and mostly repeat their task. So they are valued passage by passage,
and by their place in the run.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.text.passage_pool import PassagePool

MATCH_WEIGHT: Final = 1.5
"""The weight of a passage's BM25 score, divided by the best one."""
TURN_WEIGHT: Final = 0.5
LAST_TURNS_BONUS: Final = 0.6
PLACE_WEIGHT: Final = 0.6
"""Later turns build on the earlier ones, and correct them."""
CHAT_TURN_WEIGHT: Final = 3.0
CHAT_USER_BONUS: Final = 1.0
"""In a colleague's chat with a person, only these two count for a turn."""
NOVELTY_WEIGHT: Final = 1.5
"""The weight of the share of its words that neither the prompt nor the chosen passages have. A
restated task has none, however well it matches."""
TOKEN_PENALTY: Final = 0.15
"""The factor on the logarithm of its tokens."""
MIN_COUNTED_TOKENS: Final = 25


class TurnSignals(NamedTuple):
    """What is known about a turn besides its text. Each is from 0 to 1."""

    conversation: float
    """The score of its conversation, by the best one's."""
    recalled: float
    """Its score in a recall, by the best one."""
    replies_to: float
    """The same for the turn before it, if that is another speaker's."""
    is_last: bool
    place: float
    """From the start of the conversation to its end."""
    is_in_chat: bool
    is_users: bool


def passage_values(pool: PassagePool, turns: Sequence[TurnSignals]) -> NDArray[np.float64]:
    """The value of each passage of some runs' turns, to which its novelty is yet to be added."""
    of_turns = np.array([*map(_turn_value, turns)])
    matches = pool.matches()
    values: NDArray[np.float64] = MATCH_WEIGHT * matches / (matches.max(initial=0.0) or 1.0)
    values += of_turns[pool.texts]
    values -= TOKEN_PENALTY * np.log(np.maximum(pool.tokens, MIN_COUNTED_TOKENS))
    return values


def _turn_value(turn: TurnSignals) -> float:
    if turn.is_in_chat:  # a chat has many subjects, and its end is no outcome
        return CHAT_TURN_WEIGHT * turn.recalled + CHAT_USER_BONUS * turn.is_users
    recalled = max(turn.recalled, turn.replies_to)  # an objection often has other words
    value = turn.conversation**2 + TURN_WEIGHT * recalled
    return value + LAST_TURNS_BONUS * turn.is_last + PLACE_WEIGHT * turn.place
