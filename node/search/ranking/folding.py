"""Folds texts that say the same into one hit, so that they do not crowd out other facts.

A rewording of a better hit always folds. A crowd of texts that merely seem to repeat one fact gives
way only to hits that would otherwise be cut off.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import chain, combinations
from typing import Final

from node.search.ranking.hits import Ranked
from node.search.ranking.periods import DAY_MS
from storage.filters import REPOSITORY
from storage.items.values import ITEM
from storage.kernels.scores import CROWD
from storage.metadata import metadata_object
from storage.model import NO_DETAILS, Resident
from storage.row_table import is_ordered
from storage.text import traits
from storage.text.compare.rewordings import is_rewording, resembles
from storage.text.question import Question
from storage.text.statement import parse
from storage.text.terms import text_cache
from storage.text.traits import LONGEST_REWORDED

ROOM_SHARE: Final = 0.25
"""A crowd gives way to hits with at least this share of its best score."""

_DIGITS: Final = re.compile(r"\d+")
_RELATIVE_TIME: Final = re.compile(
    r"\b(?:today|tonight|yesterday|tomorrow|ago|just|this|last|next|heute|gestern|morgen)\b",
    re.IGNORECASE,
)
"""Such a text means something else on another day."""
_COUNTS: Final = re.compile(r"\bhow (?:many times|often)\b", re.IGNORECASE)


_prefixes: Final = text_cache(traits.prefixes)


def folds(hits: Sequence[Ranked], question: Question, limit: int) -> tuple[dict[int, int], bool]:
    """For each hit that folds, the index of the better one that stands for it.

    Also returns whether hits beyond the given ones could take a place among the first `limit`.
    """
    memories = [each.memory for each in hits]
    prefixes = [
        _prefixes(each.content)
        if len(each.content) <= LONGEST_REWORDED
        else traits.prefixes(each.content)
        for each in memories
    ]

    into: dict[int, int] = {}
    alike: dict[frozenset[str], list[int]] = {}
    for at, each in enumerate(prefixes):
        alike.setdefault(each, []).append(at)
    for places in alike.values() if len(alike) < len(prefixes) else ():
        for better, at in combinations(places, 2):
            one = memories[better]
            other = memories[at]
            if (
                into.keys().isdisjoint((better, at))
                and _may_fold(one, other, question)
                and is_rewording(parse(one.content), parse(other.content))
            ):
                into[at] = better
    repeats: dict[int, int] = {}
    for better, others in _crowds(memories, prefixes, question) if len(hits) >= limit else ():
        if better in into:
            continue
        asked = question.terms
        first = parse(memories[better].content)
        members = [
            at
            for at in others
            if into.get(at) == better
            or (
                resembles(first, parse(memories[at].content), asked)
                and _may_fold(memories[better], memories[at], question)
            )
        ]
        if 1 + len(members) >= CROWD:
            head = repeats.get(better, better)
            repeats |= {at: head for at in members if at not in into and at not in repeats}
    left = [at for at in range(len(hits)) if at not in into]
    yielding = [at for at in left[:limit] if at in repeats]
    for waiting in (at for at in left[limit:] if at not in repeats):
        if not yielding or hits[waiting].score < ROOM_SHARE * hits[repeats[yielding[-1]]].score:
            break
        at = yielding.pop()
        into[at] = repeats[at]
    into |= {at: repeats[at] for at in left[limit:] if at in repeats}
    return into, bool(yielding) or len(hits) - len(into) < min(limit, len(hits))


def _crowds(
    memories: Sequence[Resident], prefixes: Sequence[frozenset[str]], question: Question
) -> Iterator[tuple[int, list[int]]]:
    """Each memory that several later ones may repeat, with those; a cheap test."""
    asked = {forms[0][:3] for forms in question.words}
    counts = Counter(chain.from_iterable(prefixes))
    repeated = {each for each, count in counts.items() if count >= CROWD} - asked
    added = [
        (at, own := each - asked, len(own))
        for at, each in enumerate(prefixes)
        if not repeated.isdisjoint(each) or (each and each <= asked)
    ]
    for place, (at, own, size) in enumerate(added[: 1 - CROWD]):
        others = [
            other
            for other, theirs, length in added[place + 1 :]
            if not (size and length) or 5 * len(own & theirs) >= size + length
        ]
        if len(others) + 1 >= CROWD:
            digits = _DIGITS.findall(memories[at].content)
            others = [x for x in others if _DIGITS.findall(memories[x].content) == digits]
            if len(others) + 1 >= CROWD:
                yield at, others


def _has_same_metadata(one: Resident, other: Resident) -> bool:
    """Between two agents, the MCP client and the repository that each worked in do not count."""
    first, second = ((each.details or NO_DETAILS).metadata for each in (one, other))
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
    is_about_time = question.periods or question.asks_when or _COUNTS.search(question.topic)
    if is_about_time and (is_ordered(one) or is_ordered(other) or not question.asks_when):
        return False
    return not _RELATIVE_TIME.search(one.content[:LONGEST_REWORDED])
