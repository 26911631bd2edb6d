"""A run is a request with the work on it: a team's conversation, or an exchange in a repository.

Its outcome matters more than its steps. This module puts turns into the order of their
conversations, and picks those of a long run that are worth reading. No IO.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from mnemesh.assistants.speakers import SCRIPT
from node.contexts.columns import Mask, Places, Rows, id_of
from node.contexts.packing import Conversation
from node.contexts.work.turn_labels import labels_of
from storage.conversations import LONGEST_SILENCE_MS
from storage.model import NO_DETAILS, AgentId, MemoryId, Resident
from storage.text.compare.retractions import is_objection, reports_failure
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.standing import is_own_words

ROW_NAMES: Final = ("created", "sequences", "positions", "traits", "kinds", "authors", "sources")
"""The columns that are read of each turn."""
LAST_TURNS: Final = 2
"""The turns that end a run, and usually have its outcome."""
MAX_TURNS: Final = 60
MAX_CHARS: Final = 25_000
"""About the most that is read of a run besides its hits."""
MIN_OUTCOME_CHARS: Final = 200
"""A shorter answer seldom says more than that something was done, or is about to be."""


class Run(NamedTuple):
    """A run, with those of its turns that the context reads."""

    name: Conversation
    score: float
    """By the best run's."""
    is_chat: bool
    """Whether it is one agent's talk with a person, and not the work on a task."""
    size: int
    """The number of all its visible turns."""
    places: Sequence[int]
    """The ascending places of the `turns` among those."""
    turns: Sequence[Resident | MemoryId]
    offset: int = 0
    """The number of turns before it in its conversation."""

    @property
    def records(self) -> dict[int, Resident]:
        """The turns that have been read, by their places."""
        pairs = zip(self.places, self.turns, strict=True)
        return {place: turn for place, turn in pairs if isinstance(turn, Resident)}


class Answer(NamedTuple):
    """What decides whether a turn is the outcome."""

    turn: int
    """Its index; neighbouring turns have consecutive ones."""
    chars: int
    created_ms: int


def is_request(turn: Resident) -> bool:
    """Whether a person or a script has said it."""
    details = turn.details or NO_DETAILS
    return details.who == SCRIPT or is_own_words(details)


def takes_back(turn: Resident) -> bool:
    """Whether a request objects to the answer before it, or says that the answer has not helped."""
    return is_request(turn) and (is_objection(turn.content) or reports_failure(turn.content))


def outcome_among(answers: Sequence[Answer]) -> int:
    """The index of the turn that tells best how some work ended.

    That is the last answer with a passage of text or more, else the last substantial one, and else
    the longest. The pieces of one long answer have the same time, and the first of them counts.
    """
    long = {each.turn: each for each in answers if each.chars >= PASSAGE_BYTES}
    substantial = [each for each in answers if each.chars >= MIN_OUTCOME_CHARS]
    found = ([*long.values()] or substantial or sorted(answers, key=lambda each: each.chars))[-1]
    while (piece := long.get(found.turn - 1)) and piece.created_ms == found.created_ms:
        found = piece
    return found.turn


def in_conversations(rows: Rows) -> tuple[Places, Mask]:
    """The order of turns by conversation and time, and which turns in that order begin one."""
    labels = labels_of(rows)
    order = np.lexsort((rows["sequences"], rows["positions"], rows["created"], labels))
    has_other_key = np.diff(labels[order]) != 0
    follows_silence = np.diff(rows["created"][order]) > LONGEST_SILENCE_MS
    is_first = np.ones(len(order), np.bool_)
    is_first[1:] = has_other_key | follows_silence
    return order, is_first


def promising_turns(
    lengths: Places, hits: Mapping[int, float], words_held: Callable[[], Mask]
) -> Places:
    """The places of all turns of a run, or of the most promising ones besides its hits.

    Those are its start and end, the replies to hits, and the turns with the prompt's words. `hits`
    has their shares by place, and `words_held` returns a row for each word.
    """
    size = len(lengths)
    if size <= MAX_TURNS and lengths.sum() <= MAX_CHARS:
        return np.arange(size)
    held = words_held()
    rarities = np.log((size + 1) / (held.sum(axis=1) + 1))
    promise = np.einsum("i,ij->j", rarities, held) / (rarities.sum() or 1.0)
    for place, share in hits.items():
        promise[place + 1 : place + 2] = 1 + share
    promise[list(hits)] = -1  # they are read anyway
    promise[0] = promise[-LAST_TURNS:] = np.inf
    best = promise.argsort(kind="stable")[::-1][:MAX_TURNS]  # of equal ones, the latest first
    # A huge ending must leave room for the replies to hits.
    counted = np.minimum(lengths[best], MAX_CHARS // 5)
    chosen: Places = best[counted.cumsum() - counted < MAX_CHARS]
    return chosen


def with_records(run: Run, records: Mapping[MemoryId, Resident]) -> Run:
    """The run with its turns as records, and without those that `records` lacks.

    The columns know a key only by its hash, and a time only to the millisecond. Turns of equal time
    go by their versions, but an edit must not move a turn behind its agent's next one.
    """
    kept = {}
    for place, turn in zip(run.places, run.turns, strict=True):
        record = records.get(id_of(turn))
        if record and (record.details or NO_DETAILS).sequence == run.name.session:
            kept[place] = record
    of_agents: dict[AgentId, list[Resident]] = defaultdict(list)
    for record in reversed(kept.values()):
        of_agents[record.agent_id].append(record)
    by_version = sorted(kept.values(), key=lambda each: (each.created_ms, each.version))
    turns = [of_agents[each.agent_id].pop() for each in by_version]
    return run._replace(places=list(kept), turns=turns)
