"""Picks the turns of teams' conversations that a context reads, from their columns. No IO.

A task is often answered in other words than it was asked, so the hits of a recall only lead to the
right conversations. The context reads those hits, and the other turns of the best conversations.
`storage/conversations.py` says what a conversation is.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Mask, Places, Rows, id_of, places_in
from node.contexts.hits import RatedHit, RatedHits, combined_score
from node.contexts.packing import Conversation
from node.contexts.work.runs import Run, in_conversations, promising_turns
from node.contexts.work.turn_labels import Labels, label_of, labels_of
from storage.conversations import LONGEST_SILENCE_MS, ConversationKey, conversation_key
from storage.filter_columns import AGENT
from storage.model import AgentId, MemoryId, Resident
from storage.row_table import OWN_WORDS
from storage.text.traits import LENGTH

BEST_CONVERSATIONS: Final = 3
"""Of this many conversations, the turns that are no hits are read too."""
LATEST_RUNS: Final = 2
"""The runs of a repeated task that go first. The very latest may be the one that is under way."""
MIN_SHARE_OF_PERSON: Final = 1 / 4
"""In a chat, the person has at least this share of the turns."""
MAX_HIT_CHARS: Final = 120_000
"""Further hits are left out when the better ones have this many characters."""


class TeamRequest(NamedTuple):
    """What leads a context to conversations."""

    hits: RatedHits
    """By descending share."""
    current: ConversationKey | None
    """The key of the session in which the prompt was made."""

    @property
    def keys(self) -> list[ConversationKey]:
        """The current key, and those of the relevant hits, beginning with the best."""
        relevant = (each.hit.memory for each in self.hits.values() if each.is_relevant)
        return list(filter(None, dict.fromkeys([self.current, *map(conversation_key, relevant)])))

    @property
    def repeated_hit(self) -> RatedHit | None:
        """The best hit if another one has the same text, so that there may be many more."""
        texts = [each.hit.memory.content for each in self.hits.values()]
        return next(iter(self.hits.values())) if texts and texts[0] in texts[1:] else None

    def with_repetition(self, turn: Resident) -> TeamRequest:
        """The request with a further turn as a hit, if that repeats the `repeated_hit`."""
        best = self.repeated_hit
        if best is None or turn.content != best.hit.memory.content:
            return self
        twin = best._replace(hit=replace(best.hit, memory=turn))
        return self._replace(hits={turn.id: twin, **self.hits})


class TurnColumns(NamedTuple):
    """The visible shared turns under some keys."""

    rows: Rows
    hits: Mapping[MemoryId, int]
    """The index of each hit among them."""
    memories: Callable[[Places], Sequence[Resident | MemoryId]]
    words_held: Callable[[Places], Mask]
    """A matrix with a row for each word of the prompt."""


class Team(NamedTuple):
    """What a context considers of teams' conversations."""

    runs: Sequence[Run]
    hits: RatedHits
    joint_hours: Labels
    """The `hours_of` the reader's history in which several agents have turns."""

    @property
    def ids(self) -> set[MemoryId]:
        return {id_of(turn) for each in self.runs for turn in each.turns}


class _Found(NamedTuple):
    """A conversation before its turns are chosen."""

    score: float
    key: ConversationKey
    is_chat: bool
    order: Places
    """The indexes of its turns in the columns, by time."""
    hits: Mapping[int, RatedHit]
    """By their places in that order."""


def choose_turns(
    columns: TurnColumns, wanted: TeamRequest, reader: AgentId, now_ms: int
) -> list[Run]:
    """The conversations that the context reads, the best first."""
    found = _conversations(columns, wanted, reader, now_ms)
    lengths = (columns.rows["traits"] & LENGTH).astype(np.intp)
    read_hits = _hits_within_limit(columns, wanted, lengths)
    chosen = []
    for rank, each in enumerate(found):
        is_best = rank < BEST_CONVERSATIONS
        places = {
            place
            for place, hit in each.hits.items()
            if hit.hit.memory.id in read_hits and (is_best or hit.is_relevant)
        }
        if is_best:
            shares = {place: hit.share for place, hit in each.hits.items()}
            held = partial(columns.words_held, each.order)
            places.update(promising_turns(lengths[each.order], shares, held).tolist())
        start = datetime.fromtimestamp(columns.rows["created"].item(each.order[0]) / 1000, UTC)
        name = Conversation(start, each.key.session, is_personal=each.key.user_id is not None)
        ascending = sorted(places)
        turns = columns.memories(each.order[ascending])
        score = each.score / found[0].score
        chosen.append(Run(name, score, each.is_chat, len(each.order), ascending, turns))
    return chosen


def _conversations(
    columns: TurnColumns, wanted: TeamRequest, reader: AgentId, now_ms: int
) -> list[_Found]:
    """The conversations with a relevant hit, and the current one; the best comes first."""
    rows = columns.rows
    order, is_first = in_conversations(rows)
    labels = labels_of(rows)[order]
    created = rows["created"][order]
    starts: list[int] = [*places_in(is_first).tolist(), len(order)]
    numbers = is_first.cumsum() - 1
    ranks = np.empty_like(order)  # where each row of the columns stands in `order`
    ranks[order] = np.arange(len(order))

    hits: dict[int, dict[int, RatedHit]] = defaultdict(dict)
    keys: dict[int, ConversationKey | None] = {}
    for memory_id, at in columns.hits.items():
        hit = wanted.hits[memory_id]
        number = numbers.item(ranks[at])
        hits[number][ranks.item(at) - starts[number]] = hit
        if hit.is_relevant:
            keys[number] = conversation_key(hit.hit.memory)
    scores = {number: combined_score(x.share for x in hits[number].values()) for number in keys}
    if wanted.current is not None:
        is_recent = created >= now_ms - LONGEST_SILENCE_MS
        for number in numbers[is_recent & (labels == label_of(wanted.current))][-1:].tolist():
            keys[number] = wanted.current
            scores[number] = max(scores.values(), default=1.0)

    agents = AGENT.of(rows["authors"])[order]
    found = []
    for number, key in keys.items():
        turns = slice(starts[number], starts[number + 1])
        assert key is not None
        # A user's chat with one agent is that user's history, whichever agent reads it.
        alone = AGENT.packed(reader) if key.user_id is None else agents[turns][0]
        if scores[number] and (agents[turns] != alone).any():
            is_chat = _is_chat(agents[turns], rows["traits"][order[turns]])
            found.append(_Found(scores[number], key, is_chat, order[turns], hits[number]))
    found.sort(key=lambda each: (-each.score, each.key != wanted.current))
    return _with_latest_first(found, rows["created"])


def _with_latest_first(found: list[_Found], created: NDArray[np.int64]) -> list[_Found]:
    """Of the runs that have the best one's best hit word for word, the latest count as the best.

    A task may have been done many times, and the outcome of its latest run is the current one.
    """
    if not found or found[0].is_chat or not found[0].hits:
        return found
    text = max(found[0].hits.values(), key=lambda each: each.share).hit.memory.content
    repeating = [
        each for each in found if any(x.hit.memory.content == text for x in each.hits.values())
    ]
    repeating.sort(key=lambda each: -created.item(each.order[-1]))
    latest = repeating[:LATEST_RUNS]
    others = [each for each in found if all(each is not x for x in latest)]
    return [*(each._replace(score=found[0].score) for each in latest), *others]


def _is_chat(agents: Labels, traits: Labels) -> bool:
    """Whether one agent has all turns, and a person keeps speaking, not only to set a task."""
    of_person = np.count_nonzero(traits & OWN_WORDS)
    is_dialogue = of_person > 1 and of_person >= MIN_SHARE_OF_PERSON * len(traits)
    return bool(is_dialogue and (agents == agents[0]).all())


def _hits_within_limit(columns: TurnColumns, wanted: TeamRequest, lengths: Places) -> set[MemoryId]:
    found = set()
    chars = 0
    for memory_id in wanted.hits:
        if memory_id in columns.hits and chars < MAX_HIT_CHARS:
            found.add(memory_id)
            chars += lengths.item(columns.hits[memory_id])
    return found
