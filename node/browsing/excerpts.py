"""Excerpts, of which the answers of a search, a diff, the versions and the news consist."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, tzinfo
from typing import Final, Literal, TypeAlias

from node.agents.directory import AgentDirectory
from node.browsing.budget import Budget
from node.browsing.texts import heading_and_body
from storage.file_names import file_of
from storage.model import AgentId, Memory, MemoryId, id_text, short_id

Change: TypeAlias = Literal["added", "changed", "removed"]
CUT: Final = "… (cut; raise max_tokens)"
SHRINK: Final = 0.8
"""The share of its lines' characters that an excerpt keeps in each attempt to fit."""
PLAIN_TYPE: Final = "fact"


@dataclass(frozen=True, slots=True)
class Excerpt:
    """Some lines of a memory, or of how it has changed."""

    id: MemoryId
    memory: Memory | None  # None if it can no longer be read
    lines: Sequence[str] = ()
    change: Change | None = None
    began_at: datetime | None = None  # if these lines are older than the memory's wording
    replaces: Sequence[MemoryId] = ()

    @classmethod
    def of(cls, memory: Memory, lines: Sequence[str], change: Change | None = None) -> Excerpt:
        return cls(memory.id, memory, lines, change)


@dataclass(frozen=True, slots=True)
class ExcerptWriter:
    """Writes excerpts for one reader."""

    agents: AgentDirectory
    reader: AgentId
    zone: tzinfo
    short_ids: bool
    names_file: bool = True

    def fitting(self, excerpts: Iterable[Excerpt], budget: Budget) -> list[Excerpt]:
        """The leading excerpts that fit the budget. The first one is cut if it must be."""
        kept: list[Excerpt] = []
        for each in excerpts:
            if not budget.take(self.text(each)):
                return kept or [self._cut_to_fit(each, budget)]
            kept.append(each)
        return kept

    def _cut_to_fit(self, excerpt: Excerpt, budget: Budget) -> Excerpt:
        body = "\n".join(excerpt.lines)
        while body and not budget.fits(self.text(excerpt)):
            body = body[: int(len(body) * SHRINK)]
            excerpt = replace(excerpt, lines=f"{body}{CUT}".split("\n"))
        return excerpt

    def text(self, excerpt: Excerpt) -> str:
        """Such as `changed notes/gate.md > Hours (2026-08-01; id 1b4e28ba)`, and its lines."""
        words: list[str | None] = [excerpt.change]
        about = f"id {self._id(excerpt.id)}"
        if excerpt.replaces:
            about += f", was {', '.join(map(self._id, excerpt.replaces))}"
        if excerpt.memory is not None:
            words.append(self._place(excerpt.memory))
            about = f"{', '.join(self._facts(excerpt, excerpt.memory))}; {about}"
        title = " ".join(filter(None, [*words, f"({about})"]))
        return "\n  ".join([title, *filter(str.strip, excerpt.lines)])

    def day(self, moment: datetime) -> str:
        """The date that the reader has at a time."""
        return moment.astimezone(self.zone).date().isoformat()

    def _id(self, memory_id: MemoryId) -> str:
        return short_id(id_text(memory_id)) if self.short_ids else id_text(memory_id)

    def _place(self, memory: Memory) -> str:
        sequence = file_of(memory.sequence, memory.source_id) or memory.sequence
        heading, _ = heading_and_body(memory)
        return " > ".join(filter(None, [sequence if self.names_file else None, heading]))

    def _facts(self, excerpt: Excerpt, memory: Memory) -> list[str]:
        period = self.day(excerpt.began_at or memory.began_at)
        if (dated := self.day(memory.created_at)) < period:  # such as a release in a changelog
            period = f"{dated}, in place from {period}"
        if memory.superseded_at is not None:
            period += f" until {self.day(memory.superseded_at)}"
        facts = [period]
        if memory.type != PLAIN_TYPE:
            facts.append(memory.type)
        is_of_file = file_of(memory.sequence, memory.source_id) is not None
        if memory.agent_id != self.reader and not is_of_file:
            facts.append(f"from {self.agents.author(memory.agent_id)}")
        if memory.who not in (None, self.agents.display_name(memory.agent_id)):
            facts.append(f"said by {memory.who}")
        return facts
