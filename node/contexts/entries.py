"""Turns memories into the entries of a context, labelled with who said them and where."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

import msgspec

from node.contexts.packing import Conversation, Entry, Section, Shelf
from node.search.conflicts import Rivals, rivals_of
from node.search.context import SearchContext
from node.search.verdicts import DERIVED, NO_VERDICT, Verdicts
from storage.conversations import TURN
from storage.file_names import file_of
from storage.filters import CONVERSATION, repository_of
from storage.model import NO_DETAILS, AgentProfile, Details, Memory, MemoryId, Resident, to_ms
from storage.postgres.pool import Tx
from storage.rows.knowledge.claims import CLAIM, period_in
from storage.rows.knowledge.graph_summaries import SUMMARY
from storage.rows.memory import memory_lists, sessions, standing
from storage.text.calendar_dates import day_of
from storage.text.question import ASSISTANTS, USERS


def time_of(memory: Resident) -> datetime:
    """When a memory was last stated."""
    return datetime.fromtimestamp(memory.stated_ms / 1000, UTC)


def _label_of_fact(details: Details) -> str | None:
    """A label by which no reader takes the wording of an extracted fact for the speaker's own."""
    if details.who is None or details.who.casefold() in USERS:
        return "inferred" if details.who or details.user_id else None
    return f"inferred from {details.who}"


def _period_of(claim: Resident, said_at: datetime) -> str:
    """The dates of a claim that neither its text nor the day on which it was said tells."""
    start, until = period_in(claim.tags)
    if start is None and claim.created_ms < to_ms(said_at):  # as releases before 0.9 dated it
        start = day_of(datetime.fromtimestamp(claim.created_ms / 1000, UTC))
    dates = {"from": None if start == day_of(said_at) else start, "until": until}
    told = (f"{word} {date}" for word, date in dates.items() if date and date not in claim.content)
    return " ".join(told)


class Entries(msgspec.Struct, frozen=True):
    """Makes the entries for one viewer, who may be working in a repository."""

    context: SearchContext
    agent: AgentProfile
    repository: str | None = None
    rivals: Rivals = msgspec.field(default_factory=dict)
    """The conflicts of the memories that have been read so far."""
    verdicts: Verdicts = msgspec.field(default_factory=dict)
    """What the knowledge graph says about those memories."""
    places: dict[MemoryId, tuple[Conversation, int]] = msgspec.field(default_factory=dict)
    """Where the turns of runs stand in their conversations."""
    recurrences: dict[MemoryId, int] = msgspec.field(default_factory=dict)
    """See `Entry.recurrences`."""

    def resident(self, row: Memory) -> Resident:
        return Resident.of(row, self.context.node.node_id)

    async def records(self, tx: Tx, wanted: Sequence[standing.Version]) -> list[Resident]:
        """The records of visible memories: from the hot graph, or else from their rows."""
        context = self.context
        found = {each.id: context.residency.graph.get(each.id) for each in wanted}
        missing = []
        for each in wanted:
            resident = found[each.id]
            if resident is None or resident.version != each.hlc:
                missing.append(each.id)
        if missing:
            viewer = context.agents.viewer(self.agent)
            rows = await memory_lists.visible_by_ids(
                tx, missing, viewer, context.now(), superseded=True
            )
            found |= dict.fromkeys(missing) | {row.id: self.resident(row) for row in rows}
        return list(filter(None, found.values()))

    async def read_conflicts(self, memories: Iterable[Resident]) -> bool:
        """Find the conflicts that the entries of these memories show; False if that fails."""
        rivals = await rivals_of(self.context, self.agent, memories)
        self.rivals.update(rivals or {})
        return rivals is not None

    def of(
        self, section: Section, memory: Resident, path: str = "", score: float | None = None
    ) -> Entry:
        """The entry of a whole memory; `path` is that of a claim."""
        details = memory.details or NO_DETAILS
        label = path or details.who or file_of(details.sequence, details.source_id)
        verdict = self.verdicts.get(memory.id, NO_VERDICT)
        dated = verdict.dated
        is_claim = memory.type == CLAIM and details.source_type in DERIVED
        said_at = time_of(memory) if dated is None or dated.source_id is None else dated.said_at
        if memory.type == SUMMARY or details.source_type == sessions.SUMMARY:
            label = label or ("summary" if details.source_type in DERIVED else None)
        elif not path and details.source_type in DERIVED and (dated is None or dated.source_id):
            label = _label_of_fact(details)
        conversation, place = self.places.get(memory.id, (None, details.position or 0))
        if origin := self._origin(
            memory, is_teams=conversation is not None and conversation.is_teams
        ):
            is_agent = not label or (origin.startswith("from ") and self._is_author(memory, label))
            label = origin.removeprefix("from ") if is_agent else f"{label} ({origin})"
        return Entry(
            section,
            [memory.id],
            memory.content,
            label or None,
            said_at,
            (details.sequence or "", place),
            score,
            memory,
            conflicts_with=self.rivals.get(memory.id, ()) if details.is_successor else (),
            conversation=conversation,
            recurrences=self.recurrences.get(memory.id, 1),
            endings=verdict.endings,
            period=_period_of(memory, said_at) if is_claim else "",
        )

    def shelf_of(self, memory: Resident) -> Shelf:
        """Where a section or a record is listed: under its file, or else its type."""
        details = memory.details or NO_DETAILS
        title = file_of(details.sequence, details.source_id) or f"{memory.type} records"
        origin = self._origin(memory, is_teams=False).removeprefix("from ")
        return Shelf(f"{title} ({origin})" if origin else title, details.who)

    def of_summary(
        self, text: str, label: str | None, sources: Sequence[Resident], *, is_excerpt: bool
    ) -> Entry:
        """The entry of a summary: the text of one memory, or excerpts from several turns."""
        verdicts = [self.verdicts.get(each.id, NO_VERDICT) for each in sources]
        dated = verdicts[-1].dated
        at = time_of(sources[-1]) if dated is None else dated.said_at
        endings = [x for each in verdicts for x in each.endings if x.touches(text) or not x.topics]
        ids = [each.id for each in sources]
        return Entry("summary", ids, text, label, at, is_excerpt=is_excerpt, endings=endings)

    def _is_author(self, memory: Resident, speaker: str) -> bool:
        """Whether the speaker of a turn is the agent that stored it."""
        if (memory.details or NO_DETAILS).source_type != TURN:
            return False
        name = self.context.agents.display_name(memory.agent_id) or ""
        return speaker in ASSISTANTS or speaker.casefold() == name.casefold()

    def _origin(self, memory: Resident, *, is_teams: bool) -> str:
        details = memory.details or NO_DETAILS
        parts = []
        if is_teams or memory.agent_id != self.agent.id:
            parts.append(f"from agent {self.context.agents.author(memory.agent_id)}")
        if self.repository is not None:
            other = repository_of(details.metadata)
            is_said = details.source_type in CONVERSATION and not is_teams
            if other != self.repository and (other or is_said):
                # Another repository's name may be that of a client, so only a team's note has it.
                parts.append(f"in {other}" if parts and other else "said elsewhere")
        return ", ".join(parts)
