"""Folds texts that say the same into one hit, so that they do not crowd out other facts.

A rewording of a better hit is always folded into that hit. A crowd is a group of hits that only
seem to repeat one fact. Its members are folded only to make room for hits that would otherwise be
cut off.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, combinations
from typing import Final

from node.search.ranking.hits import Ranked
from node.search.ranking.periods import DAY_MS
from storage.filters import REPOSITORY
from storage.items.values import ITEM
from storage.kernels.scores import MIN_CROWD
from storage.metadata import metadata_object
from storage.model import NO_DETAILS, Resident
from storage.row_table import is_ordered
from storage.text import traits
from storage.text.compare.rewordings import is_rewording, resembles
from storage.text.question import Question
from storage.text.statement import parse
from storage.text.terms import text_cache
from storage.text.traits import LONGEST_REWORDED

MIN_SCORE_SHARE: Final = 0.25
"""A crowd gives way to hits with at least this share of its best score."""

_DIGITS: Final = re.compile(r"\d+")
_RELATIVE_TIME: Final = re.compile(
    r"\b(?:today|tonight|yesterday|tomorrow|ago|just|this|last|next|heute|gestern|morgen)\b",
    re.IGNORECASE,
)
"""Such a text means something else on another day."""
_ASKS_HOW_OFTEN: Final = re.compile(r"\bhow (?:many times|often)\b", re.IGNORECASE)


_cached_prefixes: Final = text_cache(traits.prefixes)


def folds(hits: Sequence[Ranked], question: Question, limit: int) -> tuple[dict[int, int], bool]:
    """Map the index of each hit that is folded away to that of the better hit that stands for it.

    Also returns whether hits beyond the given ones could take a place among the first `limit`.
    """
    memories = [hit.memory for hit in hits]
    prefixes = [
        _cached_prefixes(memory.content)
        if len(memory.content) <= LONGEST_REWORDED
        else traits.prefixes(memory.content)
        for memory in memories
    ]
    folded_into = _rewordings(memories, prefixes, question)
    leader_of: dict[int, int] = {}
    if len(hits) >= limit:
        leader_of = _crowd_leaders(memories, prefixes, question, folded_into)

    # The last member of a crowd gives its place to the best hit that would be cut off, and so on.
    remaining = [at for at in range(len(hits)) if at not in folded_into]
    replaceable = [at for at in remaining[:limit] if at in leader_of]
    for at in remaining[limit:]:
        if at in leader_of:
            continue
        if not replaceable:
            break
        leader = leader_of[replaceable[-1]]
        if hits[at].score < MIN_SCORE_SHARE * hits[leader].score:
            break
        folded_into[replaceable.pop()] = leader
    folded_into |= {at: leader_of[at] for at in remaining[limit:] if at in leader_of}
    has_free_places = len(hits) - len(folded_into) < min(limit, len(hits))
    return folded_into, bool(replaceable) or has_free_places


def _rewordings(
    memories: Sequence[Resident], prefixes: Sequence[frozenset[str]], question: Question
) -> dict[int, int]:
    """Map the index of each memory that rewords a better one to the index of that one."""
    by_prefixes: dict[frozenset[str], list[int]] = {}
    for at, its_prefixes in enumerate(prefixes):
        by_prefixes.setdefault(its_prefixes, []).append(at)
    if len(by_prefixes) == len(prefixes):
        return {}
    folded_into: dict[int, int] = {}
    for indexes in by_prefixes.values():
        for better, worse in combinations(indexes, 2):
            if better in folded_into or worse in folded_into:
                continue
            if not _may_fold(memories[better], memories[worse], question):
                continue
            if is_rewording(parse(memories[better].content), parse(memories[worse].content)):
                folded_into[worse] = better
    return folded_into


def _crowd_leaders(
    memories: Sequence[Resident],
    prefixes: Sequence[frozenset[str]],
    question: Question,
    folded_into: Mapping[int, int],
) -> dict[int, int]:
    """Map the index of each member of a crowd to that of the crowd's best hit, its leader."""
    leader_of: dict[int, int] = {}
    for best, others in _possible_crowds(memories, prefixes, question):
        if best in folded_into:
            continue
        asked_terms = question.terms
        statement = parse(memories[best].content)
        members = [
            at
            for at in others
            if folded_into.get(at) == best
            or (
                resembles(statement, parse(memories[at].content), asked_terms)
                and _may_fold(memories[best], memories[at], question)
            )
        ]
        if 1 + len(members) >= MIN_CROWD:
            leader = leader_of.get(best, best)
            for at in members:
                if at not in folded_into and at not in leader_of:
                    leader_of[at] = leader
    return leader_of


def _possible_crowds(
    memories: Sequence[Resident], prefixes: Sequence[frozenset[str]], question: Question
) -> Iterator[tuple[int, list[int]]]:
    """Yield the index of each memory that several later ones may repeat, and their indexes.

    This cheap test compares the first letters of the words that the question lacks. Two texts pass
    if they share two fifths of those (Dice's coefficient) and have the same numbers.
    """
    asked = {forms[0][:3] for forms in question.words}
    counts = Counter(chain.from_iterable(prefixes))
    frequent = {prefix for prefix, count in counts.items() if count >= MIN_CROWD} - asked
    by_numbers: dict[tuple[str, ...], list[tuple[int, frozenset[str]]]] = defaultdict(list)
    for at, its_prefixes in enumerate(prefixes):
        added = its_prefixes - asked
        if added & frequent or (its_prefixes and not added):
            by_numbers[*_DIGITS.findall(memories[at].content)].append((at, added))
    for suspects in by_numbers.values():
        # The last few suspects have too few others after them to lead a crowd.
        for number, (at, added) in enumerate(suspects[: -(MIN_CROWD - 1)]):
            others = [
                other
                for other, other_added in suspects[number + 1 :]
                if not (added and other_added)
                or 5 * len(added & other_added) >= len(added) + len(other_added)
            ]
            if 1 + len(others) >= MIN_CROWD:
                yield at, others


def _has_same_metadata(one: Resident, other: Resident) -> bool:
    """Between two agents, the MCP client and the repository that each worked in do not count."""
    first = (one.details or NO_DETAILS).metadata
    second = (other.details or NO_DETAILS).metadata
    if first == second or one.agent_id == other.agent_id:
        return first == second
    ignored = dict.fromkeys(("host", REPOSITORY))
    return metadata_object(first) | ignored == metadata_object(second) | ignored


def _may_fold(one: Resident, other: Resident, question: Question) -> bool:
    """Whether equal texts of these memories would mean the same to the asker."""
    first = one.details or NO_DETAILS
    second = other.details or NO_DETAILS
    if (
        ITEM in (first.source_type, second.source_type)  # each has its own key
        or first.who != second.who
        or first.user_id != second.user_id
        or first.scope_label != second.scope_label
        or not _has_same_metadata(one, other)
        or first.superseded != second.superseded
    ):
        return False
    if (is_ordered(one) or is_ordered(other)) and len(one.content.split(maxsplit=2)) < 3:
        return False  # what "Yes" means depends on the turn before it
    if abs(one.created_ms - other.created_ms) < DAY_MS // 2:
        return True
    is_about_time = question.periods or question.asks_when or _ASKS_HOW_OFTEN.search(question.topic)
    if is_about_time and (is_ordered(one) or is_ordered(other) or not question.asks_when):
        return False
    return not _RELATIVE_TIME.search(one.content[:LONGEST_REWORDED])
