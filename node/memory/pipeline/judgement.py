"""Fixed rules that decide whether a new memory repeats or supersedes one of the same agent.

Pure functions.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from storage.items.values import ITEM
from storage.metadata import metadata_object
from storage.model import Memory, MemoryKind, Visibility
from storage.text.compare.contradiction import contradiction_risk, is_likely_supersession
from storage.text.compare.corrections import corrects

COMPARED: Final = 5
"""Number of nearest earlier memories to compare."""
SHARED_WORDS: Final = 3
"""Minimum shared words for two texts to have the same topic."""
NOT_JUDGED: Final = frozenset({ITEM, "ontology", "consolidation"})
"""Source types that are skipped: key-value items and knowledge graph texts, which other rules
replace, and the node's summaries."""
_NUMBER: Final = re.compile(r"\d+(?:[.,:]\d+)*")


class Judgement(msgspec.Struct, frozen=True):
    """A decision about a new memory, with the earlier one that it is about."""

    action: Literal["add", "none", "update", "contradiction"]
    """`none`: the text is stored already. `update`: it replaces the earlier one."""
    target: Memory | None = None
    reason: str = ""
    is_certain: bool = False
    """Whether an update needs no human review."""


SAME_STATEMENT: Final = "it states the same fact with a different value"
ADD: Final = Judgement("add")


def is_judged(memory: Memory) -> bool:
    """Whether a memory is live and standalone: not a summary, nor in a conversation or file."""
    return (
        memory.kind is MemoryKind.CELL  # as an agent stored it, not a summary
        and memory.deleted_at is None
        and memory.superseded_by is None
        and memory.visibility is not Visibility.ARCHIVED
        and memory.sequence is None  # the conversation or file that it is a part of
        and memory.source_type not in NOT_JUDGED
    )


def is_earlier(old: Memory, new: Memory) -> bool:
    """Whether `old` was true earlier, with equal agent, project, visibility and free-text label."""
    return (
        is_judged(old)
        and (old.stated_at, old.first_hlc) < (new.stated_at, new.first_hlc)
        and (old.agent_id, old.project_id, old.scope_label, old.visibility)
        == (new.agent_id, new.project_id, new.scope_label, new.visibility)
    )


def judge(new: Memory, near: Sequence[Memory]) -> Judgement:
    """The decision about `new`, given the earlier memories `near`, nearest first."""
    for old in near:
        if old.content_hash != new.content_hash and corrects(new.content, old.content):
            is_certain = _has_same_subject(new, old)
            return Judgement("update", old, SAME_STATEMENT, is_certain)
    for old in near:
        if old.content_hash == new.content_hash:
            return Judgement("none", old, "the same text is already stored")
    alike = [
        old for old in near if contradiction_risk(new.content, old.content).overlap >= SHARED_WORDS
    ]
    for old in alike[:COMPARED]:
        # Texts that differ in two numbers are about different things, such as flats 1 and 2.
        if other_numbers(new.content, old.content) < 2 and is_likely_supersession(
            new.content, old.content
        ):
            return Judgement("update", old, "it may state the same fact with a different value")
    for old in alike[:COMPARED]:
        if contradiction_risk(new.content, old.content).reason is not None:
            return Judgement("contradiction", old, "the two contradict each other")
    return ADD


def other_numbers(new: str, old: str) -> int:
    """How many numbers differ by position; 1 if one text contains more numbers than the other."""
    ours = _NUMBER.findall(new)
    theirs = _NUMBER.findall(old)
    if len(ours) != len(theirs):
        return 1
    return sum(one != other for one, other in zip(ours, theirs, strict=True))


def _has_same_subject(new: Memory, old: Memory) -> bool:
    """False if speaker or metadata differ: "my rent" may then be the rent of two people."""
    ours = metadata_object(new.metadata)
    theirs = metadata_object(old.metadata)
    return new.who == old.who and all(ours[key] == theirs[key] for key in ours.keys() & theirs)
