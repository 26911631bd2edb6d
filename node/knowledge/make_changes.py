"""Applies ontology operations (knowledge graph edits), dry-runs them, or stores them as proposals.

Each applied operation leaves a row in the log, in the same transaction. A batch is applied whole or
not at all; in a dry run each operation sees the effects of those before it, and all errors are
returned.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from node.index.context import IndexContext
from node.knowledge.batch_rows import NAMES
from node.knowledge.change_table import PAYLOADS, known_operation
from node.knowledge.graph_transaction import (
    MEMORY,
    GraphTransaction,
    Outcome,
    PreparedChange,
    all_ready,
    check_pending,
    with_position,
)
from node.knowledge.navigation import read_graph
from node.knowledge.payload import Payload, parse_payload
from node.memory.context import WriteContext
from node.memory.writing.drafts import Draft, normal_content, prepare
from storage.content import check_text
from storage.errors import InvalidInput, MnemeshError
from storage.model import AgentProfile, MemoryId, default_visibility, find_id
from storage.postgres.pool import Tx
from storage.rows.knowledge import proposals
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.proposals import FAILED, PENDING, REJECTED, Proposal
from storage.text.entity_names import stored_name

MAX_OPERATIONS: Final = 500
"""Maximum operations per batch."""
MAX_LEVELS: Final = 16
"""Maximum nesting depth of a payload or of evidence."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ChangeRequest:
    """A requested ontology operation; see `Proposal` for the fields."""

    operation: str
    payload: Mapping[str, Any]
    rationale: str = ""
    evidence: Sequence[Any] = ()
    confidence: float = 0.0
    risk: str | None = None
    source_kind: str | None = None
    source_id: str | None = None
    source_path: str | None = None
    source_root: str | None = None
    other_sources: Sequence[MemoryId] = ()
    """Further memories that it takes words from; it is derived from them too."""
    actor: str = "operator"


class _DryRun(MnemeshError):
    """Raised to roll back a dry run; carries its outcomes."""

    def __init__(self, outcomes: list[Outcome]) -> None:
        super().__init__("dry run")
        self.outcomes = outcomes


async def apply_all(
    context: WriteContext, agent: AgentProfile, given: Sequence[ChangeRequest]
) -> list[Proposal]:
    """Apply 1 to 500 operations in one transaction; returns their log rows.

    Raises InvalidInput, NotFound and Conflict, with nothing changed; the message gives the position
    in the batch. Raises ScopeErased (the agent or project was erased), NotHome (the agent is hosted
    by another node) and QuotaExceeded.
    """
    found = await prepare_changes(context, agent, new_proposals(context, given))
    return await _apply(context, agent, found)


async def try_all(
    context: WriteContext, agent: AgentProfile, given: Sequence[ChangeRequest]
) -> list[Outcome]:
    """Dry run of `apply_all`: returns the result or error of each operation, and rolls back."""
    found = await prepare_changes(context, agent, new_proposals(context, given))

    async def work(tx: Tx) -> None:
        raise _DryRun(await (await GraphTransaction.begin(tx, context, agent)).attempt(found))

    try:
        await context.db.transact(work)
    except _DryRun as tried:
        return tried.outcomes
    raise MnemeshError("a dry run committed")


async def propose_all(
    context: WriteContext, agent: AgentProfile, given: Sequence[ChangeRequest]
) -> list[Proposal]:
    """Store operations as pending proposals; payloads are not yet checked against their types."""
    pending = new_proposals(context, given)

    async def work(tx: Tx) -> list[Proposal]:
        graph = await GraphTransaction.begin(tx, context, agent)
        return await graph.propose(pending)

    return await context.db.transact(work)


async def apply_proposal(
    context: WriteContext, agent: AgentProfile, proposal_id: bytes, actor: str
) -> Proposal:
    """Apply a pending proposal. One that is not valid becomes `failed`.

    After NotFound and Conflict it is still pending.
    """
    proposal = await _pending(context, agent, proposal_id)
    proposal = replace(proposal, settled_by=actor)  # who applied or rejected it
    try:
        found = await prepare_changes(context, agent, [proposal], is_new=False)
        (done,) = await _apply(context, agent, found)
    except InvalidInput as error:
        failed = replace(proposal, status=FAILED, result={"error": str(error)})
        await _settle(context, agent, failed)
        raise
    return done


async def reject_proposal(
    context: WriteContext, agent: AgentProfile, proposal_id: bytes, reason: str, actor: str
) -> Proposal:
    """Reject a pending proposal. Raises NotFound, Conflict."""
    proposal = await _pending(context, agent, proposal_id)
    result = {"reason": reason or "rejected"}
    rejected = replace(proposal, status=REJECTED, settled_by=actor, result=result)
    await _settle(context, agent, rejected)
    return rejected


async def _pending(context: IndexContext, agent: AgentProfile, proposal_id: bytes) -> Proposal:
    async def find(tx: Tx, readable: Graphs) -> Proposal | None:
        return await proposals.by_id(tx, readable, proposal_id)

    return check_pending(await read_graph(context, agent, find))


async def _settle(context: WriteContext, agent: AgentProfile, proposal: Proposal) -> None:
    """Store the final status and the result of a pending proposal."""

    async def work(tx: Tx) -> None:
        open_graphs = (await GraphTransaction.begin(tx, context, agent)).graphs
        check_pending(await proposals.by_id(tx, open_graphs.readable, proposal.id))
        await proposals.settle(tx, proposal, context.now())

    await context.db.transact(work)


def new_proposals(context: IndexContext, given: Sequence[ChangeRequest]) -> list[Proposal]:
    """Build pending proposals from requests, validating their strings. Raises InvalidInput."""
    if not given:
        raise InvalidInput("operations are required")
    if len(given) > MAX_OPERATIONS:
        raise InvalidInput(f"cannot apply more than {MAX_OPERATIONS} operations at once")
    now = context.now()
    made = []
    # Lists order rows of the same time by id, newest first; so the first operation is the oldest.
    ids = sorted((context.node.new_id() for _ in given), reverse=True)
    for number, each in enumerate(given, 1):
        try:
            made.append(_proposal(ids[number - 1], each, now))
        except InvalidInput as error:
            raise with_position(error, f"operation {number}: " if len(given) > 1 else "") from None
    return made


def _proposal(proposal_id: bytes, given: ChangeRequest, now: Any) -> Proposal:
    if not given.operation:
        raise InvalidInput("operation is required")
    if not given.payload:
        raise InvalidInput("payload object is required")
    fields = {name: getattr(given, name) for name in ChangeRequest.__dataclass_fields__}
    actor = fields.pop("actor")
    others = fields.pop("other_sources")
    for name, value in fields.items():
        _check_texts(value, name)
    source = find_id(given.source_id or "") if given.source_kind == MEMORY else None
    return Proposal(
        **fields,
        id=proposal_id,
        status=PENDING,
        created_by=actor,
        settled_by=None,
        result=None,
        memory_ids=() if source is None else (source, *others),
        created_at=now,
        updated_at=now,
    )


def _check_texts(value: object, field: str) -> None:
    """Raise InvalidInput for text that PostgreSQL cannot store, or nesting above MAX_LEVELS."""
    left = [(value, 1)]
    while left:
        one, level = left.pop()
        if isinstance(one, str):
            check_text(one, field)
        elif isinstance(one, Mapping | list | tuple):
            if level > MAX_LEVELS:
                raise InvalidInput(f"{field} is nested more than {MAX_LEVELS} levels deep")
            parts = (*one, *one.values()) if isinstance(one, Mapping) else one
            left += [(each, level + 1) for each in parts]


def check_payload(context: WriteContext, operation: str, given: Mapping[str, Any]) -> None:
    """Raises InvalidInput for a payload that no state of the graph could accept."""
    payload = parse_payload(PAYLOADS[known_operation(operation)], given)
    if payload.statement is not None:
        normal_content(context, payload.statement)
    for field in (*NAMES, "aspect", "group_key", "claim_key"):
        name = getattr(payload, field, None)
        if name is not None and find_id(name) is None:
            stored_name(name, f"payload.{field}")


async def prepare_changes(
    context: WriteContext,
    agent: AgentProfile,
    given: Sequence[Proposal],
    *,
    is_new: bool = True,
) -> list[PreparedChange | MnemeshError]:
    """Parse each payload and embed any text that it stores; an invalid one yields its error."""
    payloads: dict[int, Payload] = {}
    found: dict[int, PreparedChange | MnemeshError] = {}
    drafts: dict[int, Draft] = {}
    for position, each in enumerate(given):
        try:
            kind = PAYLOADS[known_operation(each.operation)]
            payload = payloads[position] = parse_payload(kind, each.payload)
        except InvalidInput as error:
            found[position] = error
            continue
        if payload.statement is not None:
            drafts[position] = _draft(agent, payload.statement, each.settled_by or each.created_by)
    made, refused = await prepare(context, list(drafts.values())) if drafts else ({}, {})
    places = list(drafts)
    statements = {places[number]: draft for number, draft in made.items()}
    found |= {places[number]: error for number, error in refused.items()}
    for position, payload in payloads.items():
        if position not in found:
            statement = statements.get(position)
            found[position] = PreparedChange(given[position], payload, statement, is_new)
    return [found[position] for position in range(len(given))]


def _draft(agent: AgentProfile, text: str, actor: str) -> Draft:
    """A draft memory for an operation's text; the operation's handler sets the other fields."""
    return Draft(
        text,
        agent.id,
        agent.project_id,
        user_id=agent.user_id,
        visibility=default_visibility(agent.user_id),
        actor=actor,
    )


async def _apply(
    context: WriteContext, agent: AgentProfile, found: Sequence[PreparedChange | MnemeshError]
) -> list[Proposal]:
    numbers = range(1, len(found) + 1)
    places = [f"operation {number}: " if len(found) > 1 else "" for number in numbers]
    ready = all_ready(found, places)

    async def work(graph: GraphTransaction) -> list[Proposal]:
        return await graph.apply(ready, places)

    return await change_graph(context, agent, work)


async def change_graph[T](
    context: WriteContext, agent: AgentProfile, work: Callable[[GraphTransaction], Awaitable[T]]
) -> T:
    """Run `work` in a graph transaction and publish its changes; returns its result."""

    async def transaction(tx: Tx) -> T:
        graph = await GraphTransaction.begin(tx, context, agent)
        result = await work(graph)
        await graph.finish()
        return result

    context.db.check_space()
    return await context.publisher.commit_in_turn(agent.id, transaction)
