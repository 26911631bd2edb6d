"""Picks the turns of teams' conversations that a context reads, from their columns. No IO.

A task is often answered in other words than it was asked, so the hits of a recall only lead to the
right conversations. The context reads those hits, and the other turns of the best conversations.
`storage/conversations.py` says what a conversation is.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Mask, Places, Rows, id_of, places_in
from node.contexts.packing import Conversation
from node.contexts.work.turn_labels import Labels, label_of, labels_of
from node.search.hits import RecallHit
from storage.conversations import LONGEST_SILENCE_MS, ConversationKey, conversation_key
from storage.filter_columns import AGENT
from storage.model import NO_DETAILS, AgentId, MemoryId, Resident
from storage.row_table import OWN_WORDS
from storage.text.traits import LENGTH

ROW_NAMES: Final = ("created", "sequences", "positions", "traits", "kinds", "authors", "sources")
"""The columns that `TurnColumns` has."""
BEST_CONVERSATIONS: Final = 3
"""Of this many conversations, the turns that are no hits are read too."""
HIT_DECAY: Final = 0.5
"""The hits of a conversation count 1, 1/2, 1/4 and so on, so that a long one cannot win by size."""
LATEST_RUNS: Final = 2
"""The runs of a repeated task that go first. The very latest may be the one that is under way."""
LAST_TURNS: Final = 2
"""The turns that end a conversation, and usually have its outcome."""
MIN_SHARE_OF_PERSON: Final = 1 / 4
"""In a chat, the person has at least this share of the turns."""
MAX_TURNS: Final = 60
MAX_CHARS: Final = 25_000
"""About the most that is read of a conversation besides its hits."""
MAX_COUNTED_CHARS: Final = MAX_CHARS // 5
"""A longer turn counts as this long, so that a huge ending leaves room for the replies to hits."""
MAX_HIT_CHARS: Final = 120_000
"""Further hits are left out when the better ones have this many characters."""


class TurnHit(NamedTuple):
    """A hit that is a shared turn."""

    hit: RecallHit
    share: float
    """Its score divided by the best one of its recall."""
    is_relevant: bool


class TeamRequest(NamedTuple):
    """What leads a context to conversations."""

    hits: Mapping[MemoryId, TurnHit]
    """By descending share."""
    current: ConversationKey | None
    """The key of the session in which the prompt was made."""

    @property
    def keys(self) -> list[ConversationKey]:
        """The current key, and those of the relevant hits, beginning with the best."""
        relevant = (each.hit.memory for each in self.hits.values() if each.is_relevant)
        return list(filter(None, dict.fromkeys([self.current, *map(conversation_key, relevant)])))

    @property
    def repeated_hit(self) -> TurnHit | None:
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


class TeamConversation(NamedTuple):
    """A conversation, with those of its turns that the context reads."""

    name: Conversation
    score: float
    """By the best conversation's."""
    is_chat: bool
    """Whether it is one agent's talk with a person, and not the work on a task."""
    size: int
    """The number of all its visible turns."""
    places: Sequence[int]
    """The ascending places of the `turns` among those."""
    turns: Sequence[Resident | MemoryId]


class Team(NamedTuple):
    """What a context considers of teams' conversations."""

    conversations: Sequence[TeamConversation]
    hits: Mapping[MemoryId, TurnHit]
    best_score: float
    """The `combined_score` of the best conversation."""
    joint_hours: Labels
    """The `hours_of` the reader's history in which several agents have turns."""

    @property
    def ids(self) -> set[MemoryId]:
        return {id_of(turn) for each in self.conversations for turn in each.turns}

    @property
    def records(self) -> list[Resident]:
        """The turns that have been read."""
        turns = (turn for each in self.conversations for turn in each.turns)
        return [turn for turn in turns if isinstance(turn, Resident)]


def combined_score(shares: Iterable[float]) -> float:
    """What some hits are worth together."""
    ordered = sorted(shares, reverse=True)
    return sum(share * HIT_DECAY**rank for rank, share in enumerate(ordered))


class _Found(NamedTuple):
    """A conversation before its turns are chosen."""

    score: float
    key: ConversationKey
    is_chat: bool
    order: Places
    """The indexes of its turns in the columns, by time."""
    hits: Mapping[int, TurnHit]
    """By their places in that order."""


def choose_turns(
    columns: TurnColumns, wanted: TeamRequest, reader: AgentId, now_ms: int
) -> tuple[list[TeamConversation], float]:
    """The conversations that the context reads, the best first, and the best one's score."""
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
            places.update(_other_turns(columns, each, lengths[each.order]).tolist())
        start = datetime.fromtimestamp(columns.rows["created"].item(each.order[0]) / 1000, UTC)
        name = Conversation(start, each.key.session, is_personal=each.key.user_id is not None)
        ascending = sorted(places)
        turns = columns.memories(each.order[ascending])
        score = each.score / found[0].score
        chosen.append(
            TeamConversation(name, score, each.is_chat, len(each.order), ascending, turns)
        )
    return chosen, found[0].score if found else 0.0


def _conversations(
    columns: TurnColumns, wanted: TeamRequest, reader: AgentId, now_ms: int
) -> list[_Found]:
    """The conversations with a relevant hit, and the current one; the best comes first."""
    rows = columns.rows
    labels = labels_of(rows)
    order = np.lexsort((rows["sequences"], rows["positions"], rows["created"], labels))
    labels = labels[order]
    created = rows["created"][order]
    is_first = np.ones(len(order), np.bool_)
    is_first[1:] = (labels[1:] != labels[:-1]) | (np.diff(created) > LONGEST_SILENCE_MS)
    starts: list[int] = [*places_in(is_first).tolist(), len(order)]
    numbers = is_first.cumsum() - 1
    ranks = np.empty_like(order)  # where each row of the columns stands in `order`
    ranks[order] = np.arange(len(order))

    hits: dict[int, dict[int, TurnHit]] = defaultdict(dict)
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


def _other_turns(columns: TurnColumns, conversation: _Found, lengths: Places) -> Places:
    """The places of all turns, or of the most promising ones in a long conversation.

    Those are its start and end, the replies to its hits, and the turns with the prompt's words.
    """
    size = len(lengths)
    if size <= MAX_TURNS and lengths.sum() <= MAX_CHARS:
        return np.arange(size)
    held = columns.words_held(conversation.order)
    rarities = np.log((size + 1) / (held.sum(axis=1) + 1))
    promise = np.einsum("i,ij->j", rarities, held) / (rarities.sum() or 1.0)
    for place, hit in conversation.hits.items():
        promise[place + 1 : place + 2] = 1 + hit.share
    promise[list(conversation.hits)] = -1  # they are read anyway
    promise[0] = promise[-LAST_TURNS:] = np.inf
    best = promise.argsort(kind="stable")[::-1][:MAX_TURNS]  # of equal ones, the latest first
    counted = np.minimum(lengths[best], MAX_COUNTED_CHARS)
    chosen: Places = best[counted.cumsum() - counted < MAX_CHARS]
    return chosen


def with_records(
    conversation: TeamConversation, records: Sequence[Resident | None]
) -> TeamConversation:
    """The conversation with its turns as records; None stands for one that may not be shown.

    The columns know a key only by its hash, and a time only to the millisecond. Turns of equal time
    go by their versions, but an edit must not move a turn behind its agent's next one.
    """
    kept = {
        place: record
        for place, record in zip(conversation.places, records, strict=True)
        if record and (record.details or NO_DETAILS).sequence == conversation.name.session
    }
    of_agents: dict[AgentId, list[Resident]] = defaultdict(list)
    for record in reversed(kept.values()):
        of_agents[record.agent_id].append(record)
    by_version = sorted(kept.values(), key=lambda each: (each.created_ms, each.version))
    turns = [of_agents[each.agent_id].pop() for each in by_version]
    return conversation._replace(places=list(kept), turns=turns)
