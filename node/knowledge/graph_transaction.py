"""A transaction on one agent's knowledge graph: applies prepared operations and logs them.

A proposal is the log row of an operation: pending until it is settled (applied or refused).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import groupby
from typing import Final, Self, TypeAlias

from node.knowledge.batch_rows import BatchRows
from node.knowledge.change_table import BATCHABLE, CHANGES, FOR_PRIVATE_TEXTS
from node.knowledge.ontology_change import NewInGraph, OntologyChange
from node.knowledge.payload import Payload
from node.memory.context import WriteContext
from node.memory.writing.drafts import PreparedDraft
from storage.errors import Conflict, InvalidInput, MnemeshError, NotFound
from storage.model import AgentProfile, Memory, MemoryId, Visibility, find_id
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.deletion.scopes import Epochs
from storage.rows.knowledge import graphs, mentions, proposals
from storage.rows.knowledge.graphs import OpenGraphs
from storage.rows.knowledge.proposals import APPLIED, PENDING, Proposal
from storage.rows.memory import memories

Outcome: TypeAlias = Proposal | MnemeshError
"""The operation's log row, or the error that prevents applying it."""
MEMORY: Final = "memory"
"""The `source_kind` of an operation whose `source_id` is a memory id."""


@dataclass(frozen=True, slots=True)
class PreparedChange:
    """An operation with its typed payload."""

    proposal: Proposal
    payload: Payload
    statement: PreparedDraft | None
    """The text of the fact, or of what someone said, that the operation stores, with its vector."""
    is_new: bool
    """False for a proposal that is already in the log."""
    stated_at: datetime | None = None
    """When its fact was stated, if that is not the time of its source."""


@dataclass(frozen=True, slots=True)
class GraphTransaction:
    """A transaction that holds the write lock on an agent's graphs, one per project and epoch."""

    tx: Tx
    context: WriteContext
    agent: AgentProfile
    epochs: Epochs  # current generations of the agent and its project; an erasure ends one
    graphs: OpenGraphs
    new: NewInGraph = field(default_factory=NewInGraph)
    sources: dict[MemoryId, Memory | None] = field(default_factory=dict)
    """Locked source memories of the changes; None for those of other agents."""

    @classmethod
    async def begin(cls, tx: Tx, context: WriteContext, agent: AgentProfile) -> Self:
        """Lock the graphs.

        Raises ScopeErased for an erased agent or project, NotHome if another node hosts the agent.
        """
        epochs = await context.node.scopes.epochs_for_write(tx, agent.id, agent.project_id)
        await user_scopes.check_writable(tx, agent.id, agent.project_id, agent.user_id)
        context.graph_owners.add(agent.id)
        locked = await graphs.lock(tx, context.agents.viewer(agent), epochs)
        return cls(tx, context, agent, epochs, locked)

    async def log(self, given: Sequence[Proposal]) -> None:
        """Append proposals to the operation log."""
        await proposals.add(self.tx, self.graphs.current, given, self.context.now())

    async def propose(self, given: Sequence[Proposal]) -> list[Proposal]:
        """Log pending proposals with the memories that they cite; forgetting one rejects them."""
        made = []
        for each in given:
            cited = [row.id for row in await self._cited(each)]
            memory_ids = tuple(dict.fromkeys((*each.memory_ids, *cited)))
            made.append(replace(each, memory_ids=memory_ids))
        await self.log(made)
        return made

    async def apply(self, given: Sequence[PreparedChange], places: Sequence[str]) -> list[Proposal]:
        """Apply changes in order and log them; returns the log rows.

        Raises InvalidInput, NotFound or Conflict, prefixed with the position of the change.
        """
        done = []
        runs = groupby(zip(given, places, strict=True), key=lambda pair: _is_batchable(pair[0]))
        for is_batchable, run in runs:
            pairs = [*run]
            payloads = [each.payload for each, _ in pairs] if is_batchable else ()
            rows = BatchRows(self.tx, self.context, self.graphs, payloads)
            for each, place in pairs:
                try:
                    done.append(await self._change(each, rows))
                except (InvalidInput, NotFound, Conflict) as error:
                    raise with_position(error, place) from None
            await rows.write()
        await self.log([one for one, each in zip(done, given, strict=True) if each.is_new])
        return done

    async def attempt(self, given: Sequence[PreparedChange | MnemeshError]) -> list[Outcome]:
        """Apply the valid changes without logging; the others return their errors."""
        outcomes: list[Outcome] = []
        rows = BatchRows(self.tx, self.context, self.graphs)
        for each in given:
            if isinstance(each, MnemeshError):
                outcomes.append(each)
                continue
            try:
                async with self.tx.savepoint():
                    outcomes.append(await self._change(each, rows))
            except (InvalidInput, NotFound, Conflict) as error:
                outcomes.append(error)
        return outcomes

    async def propose_from_texts(self, given: Sequence[Proposal]) -> list[Proposal]:
        """Log the proposals that are new for their source memories; returns the rows of all.

        Raises NotFound when a source was deleted.
        """
        known: dict[MemoryId, list[Proposal]] = {}
        rows = []
        for each in given:
            source = await self._source(each)
            if source is None or source.deleted_at is not None:
                raise NotFound("the text that the facts were extracted from was deleted")
            if source.id not in known:
                known[source.id] = await proposals.made_of(self.tx, self.graphs.readable, source.id)
            rows.append(next((one for one in known[source.id] if _is_same(one, each)), each))
        await self.log([one for one, each in zip(rows, given, strict=True) if one is each])
        return rows

    async def finish(self) -> None:
        """Link new entity names to memories; deliver new memories to subscribers. Call it last."""
        if self.new.names:
            await mentions.link_texts(self.tx, self.graphs.current, self.new.names)
        await self.context.deliveries.deliver(self.tx, [*self.new.announced.values()])

    async def _source(self, proposal: Proposal) -> Memory | None:
        """The agent's own source memory of a change. Raises Conflict for another project."""
        given = proposal.source_id if proposal.source_kind == MEMORY else None
        source_id = find_id(given or "")
        if source_id is None:
            return None
        if source_id not in self.sources:
            rows = await memories.by_ids(self.tx, [source_id], lock=True)
            self._check_audience(rows)
            owner = self.agent.id, self.agent.user_id
            own = [each for each in rows if (each.agent_id, each.user_id) == owner]
            if own and own[0].project_id != self.agent.project_id:
                raise Conflict("the source belongs to another project")
            self.sources[source_id] = own[0] if own else None
        return self.sources[source_id]

    async def _other_sources(self, proposal: Proposal, source: Memory | None) -> list[Memory]:
        ids = [each for each in proposal.memory_ids if source is not None and each != source.id]
        return await memories.by_ids(self.tx, ids, lock=True) if ids else []

    async def _cited(self, proposal: Proposal) -> list[Memory]:
        """The agent's own memories that the evidence names by `memory_id`."""
        named = (each.get("memory_id") for each in proposal.evidence if isinstance(each, dict))
        ids = [found for each in named if isinstance(each, str) and (found := find_id(each))]
        rows = await memories.by_ids(self.tx, ids, lock=True) if ids else []
        self._check_audience(rows)
        owner = self.agent.id, self.agent.project_id, self.agent.user_id
        return [each for each in rows if (each.agent_id, each.project_id, each.user_id) == owner]

    def _check_audience(self, rows: Sequence[Memory]) -> None:
        """Raises Conflict for a text that the general graph would show to further readers."""
        if self.agent.user_id is not None:
            return
        for row in rows:
            if row.agent_id != self.agent.id:
                continue
            if row.user_id is not None:
                raise Conflict("the source belongs to a user; pass that user_id")
            if row.project_id != self.agent.project_id and row.visibility is not Visibility.GLOBAL:
                raise Conflict("the source belongs to another project")

    async def _change(self, ready: PreparedChange, rows: BatchRows) -> Proposal:
        """Apply one change; returns its completed proposal."""
        proposal = ready.proposal
        if not ready.is_new:
            check_pending(await proposals.by_id(self.tx, self.graphs.readable, proposal.id))
        actor = proposal.settled_by or proposal.created_by
        now = self.context.now()
        source = await self._source(proposal)
        stated_at = now if ready.is_new else proposal.created_at
        if source is not None:
            stated_at = source.created_at
        found = [source, *await self._other_sources(proposal, source), *await self._cited(proposal)]
        sources = {each.id: each for each in found if each is not None}
        source = next(iter(sources.values()), None)
        change = OntologyChange(
            tx=self.tx,
            context=self.context,
            agent=self.agent,
            graphs=self.graphs,
            rows=rows,
            epochs=self.epochs,
            proposal_id=proposal.id,
            actor=actor,
            now=now,
            stated_at=ready.stated_at or stated_at,
            rationale=proposal.rationale,
            confidence=proposal.confidence,
            is_sourced=bool(proposal.evidence or proposal.source_id or proposal.source_path),
            has_evidence=bool(proposal.evidence),
            statement=ready.statement,
            source=source,
            other_sources=[*sources.values()][1:],
            new=self.new,
        )
        if proposal.operation not in FOR_PRIVATE_TEXTS:
            change.refuse_if_private(proposal.operation)
        result = await CHANGES[proposal.operation](change, ready.payload)
        done = replace(
            proposal,
            status=APPLIED,
            settled_by=actor,
            result=result,
            memory_ids=tuple(sorted({*proposal.memory_ids, *sources, *change.texts})),
            updated_at=now,
        )
        if not ready.is_new:
            await proposals.settle(self.tx, done, now)
        return done


def _is_same(one: Proposal, other: Proposal) -> bool:
    return (one.operation, one.payload) == (other.operation, other.payload)


def _is_batchable(ready: PreparedChange) -> bool:
    return ready.proposal.operation in BATCHABLE


def check_pending(proposal: Proposal | None) -> Proposal:
    """Return the proposal. Raises NotFound for None, and Conflict unless it is pending."""
    if proposal is None:
        raise NotFound("Proposal not found")
    if proposal.status != PENDING:
        raise Conflict(f"Proposal is {proposal.status}, not pending")
    return proposal


def all_ready(
    found: Sequence[PreparedChange | MnemeshError], places: Sequence[str]
) -> list[PreparedChange]:
    """The prepared changes. Raises the first error, prefixed with its position."""
    ready = []
    for each, place in zip(found, places, strict=True):
        if isinstance(each, MnemeshError):
            raise with_position(each, place)
        ready.append(each)
    return ready


def with_position(error: MnemeshError, place: str) -> MnemeshError:
    """The error, prefixed with its position in the request."""
    error.args = (f"{place}{error}",)
    return error
