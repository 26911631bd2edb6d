"""Change the knowledge graph of an agent by ontology operations, and decide on proposed ones."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, ClassVar, Final, Literal, TypeAlias

from msgspec import UNSET, structs
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    AllUsers,
    Flag,
    Fraction,
    General,
    Id,
    Input,
    Name,
    Quotation,
    User,
    clamped,
    described,
    mutually_exclusive,
)
from node.api.operation import Call, operation
from node.api.problems import ErrorBody, failed_item
from node.api.results import CamelResult, JsonObject, Omittable
from node.api.route import Route
from node.knowledge import review_facts, reviews
from node.knowledge.graph_transaction import Outcome
from node.knowledge.make_changes import (
    MAX_OPERATIONS,
    ChangeRequest,
    apply_all,
    apply_proposal,
    propose_all,
    reject_proposal,
    try_all,
)
from node.knowledge.model.gateway import LanguageModel
from node.knowledge.operations.entities import GRAPH_READ, GraphInput, Limit, Offset, read_graph
from node.knowledge.operations.results import (
    OffsetPage,
    ProposalInfo,
    ProposalSource,
    from_row,
    proposal_info,
)
from node.knowledge.review_facts import (
    ClaimConflict,
    conflicts,
    excerpt_around,
    extract,
    quotes_of,
)
from node.knowledge.reviews import Review
from storage.errors import InvalidInput, MnemeshError, NotFound
from storage.model import id_text, iso_time
from storage.rows.knowledge import proposals
from storage.rows.knowledge.proposals import PENDING, Proposal
from storage.users import GENERAL

Text: TypeAlias = Annotated[str, Field(max_length=4_000)]
Origin: TypeAlias = Annotated[str, Field(max_length=1_024)]


@dataclass(slots=True, kw_only=True)
class SourceInput(Input):
    """Where an operation comes from."""

    source_kind: Name | None = None
    source_id: Origin | None = None
    source_path: Origin | None = None
    source_root: Origin | None = None  # free text, only stored and returned


@dataclass(slots=True, kw_only=True)
class ChangeItem(SourceInput):
    """An ontology operation; `payload` has its fields, see `docs/reference/ontology.md`."""

    operation: Annotated[str, Field(max_length=64)]
    payload: dict[str, Any]
    reason: Text = ""
    evidence: Annotated[list[Quotation], Field(max_length=100)] | None = None
    confidence: Fraction = None
    risk: Literal["low", "medium", "high", "review_required", "blocked"] | None = None


MODES: Final = mutually_exclusive("dry_run", "propose")


@dataclass(slots=True, kw_only=True)
class GraphChange(ChangeItem):
    """One operation on the graph of an agent; None: that of the caller."""

    agent_id: Name | None = None
    user_id: User = None
    general: General = False  # it has no user on purpose; needed once the agent serves users


@dataclass(slots=True, kw_only=True)
class ChangeInput(GraphChange):
    """One operation: applied, tried with `dry_run`, or stored for a decision with `propose`."""

    RULES: ClassVar[Mapping[str, Any]] = MODES

    dry_run: Flag = False
    propose: Flag = False


@dataclass(slots=True, kw_only=True)
class ChangeBatchInput(SourceInput):
    """Up to 500 operations in order, applied together or not at all.

    Their source is that of the batch where they have none.
    """

    RULES: ClassVar[Mapping[str, Any]] = MODES

    operations: Annotated[list[ChangeItem], described(minItems=1, maxItems=MAX_OPERATIONS)]
    agent_id: Name | None = None
    user_id: User = None
    general: General = False  # it has no user on purpose; needed once the agent serves users
    dry_run: Flag = False
    propose: Flag = False


@dataclass(slots=True, kw_only=True)
class ProposalBatch(GraphInput):
    """Up to 500 operations that wait for a decision."""

    proposals: Annotated[list[ChangeItem], described(minItems=1, maxItems=MAX_OPERATIONS)]
    general: General = False  # it has no user on purpose; needed once the agent serves users


@dataclass(slots=True, kw_only=True)
class ProposalListInput(GraphInput):
    """A page of the log of operations; `all_users` adds those of every user's graph."""

    all_users: AllUsers = False
    status: Literal["pending", "applied", "rejected", "failed"] | None = None
    operation: Name | None = None
    limit: Limit = 50
    offset: Offset = 0


@dataclass(slots=True, kw_only=True)
class ConflictListInput(GraphInput):
    """The number of newest pending operations that are compared."""

    limit: Annotated[int, clamped(500, 1, 1_000)] = 500


@dataclass(slots=True, kw_only=True)
class ProposalInput(GraphInput):
    """One proposal."""

    proposal: Id


@dataclass(slots=True, kw_only=True)
class RejectionInput(ProposalInput):
    """A proposal to reject."""

    reason: Text = ""


@dataclass(slots=True, kw_only=True)
class ExtractInput(GraphInput):
    """The id of a memory, a source id, or a sequence such as an imported file; a prefix
    `artifact:` or `source:` is ignored, and `session:` names a session. `propose` stores the facts
    for a decision. `use_model` asks the language model about the texts that may be sent to it."""

    source: Annotated[str, Field(min_length=1, max_length=1_024)]
    propose: Flag = False
    use_model: Flag = False
    limit: Annotated[int, clamped(100, 1, MAX_OPERATIONS)] = 100


@dataclass(slots=True, kw_only=True)
class ConsolidateInput(GraphInput):
    """The newest waiting proposals to compare; `propose` stores the merges for a decision.

    `use_model` also asks the language model for merges and supersessions.
    """

    propose: Flag = False
    use_model: Flag = False
    limit: Limit = 50


class ChangeOutcome(CamelResult):
    """An operation on the graph, and its result once it is applied."""

    proposal: ProposalInfo
    result: JsonObject | None


class ChangeMade(ChangeOutcome):
    """An operation on the graph, and whether it was a dry run or only proposed."""

    dry_run: bool
    proposed: bool


class FailedChange(ErrorBody, kw_only=True):
    """An operation that a dry run refused; `index` counts from 0, `line` from 1."""

    index: int
    line: int
    operation: str


class ChangesMade(CamelResult):
    """The operations of a batch."""

    items: list[ChangeOutcome]
    count: int
    dry_run: bool
    proposed: bool
    errors: Omittable[list[FailedChange]] = UNSET


class ProposalList(CamelResult):
    """New proposals."""

    items: list[ProposalInfo]
    count: int


class ProposalPage(OffsetPage):
    """A page of proposals; `total` counts those of all pages.

    A list without a user leaves out `ofUsers` further ones, which are in users' graphs. Only a
    credential with the permission `all_users` gets that number.
    """

    items: list[ProposalInfo]
    total: int
    of_users: Omittable[int] = UNSET


class ExtractedFact(CamelResult):
    """A fact as an operation on the graph, with the quote that supports it."""

    operation: str
    payload: JsonObject
    confidence: float
    risk: str
    quote: str
    memory_id: str


class ExtractedFacts(CamelResult):
    """The facts in `textCount` texts, and their `counts` by operation.

    The language model read `modelTextCount` of the texts, and the rules read the others.
    """

    items: list[ExtractedFact]
    proposals: list[ProposalInfo]
    counts: dict[str, int]
    text_count: int
    model_text_count: int
    limit: int
    proposed: bool


class SuggestedMerge(CamelResult):
    """An operation that merges entities, or supersedes a claim."""

    operation: str
    payload: JsonObject
    rationale: str
    confidence: float
    risk: str | None


class ProposedValue(CamelResult):
    """A value of a claim in a pending proposal."""

    proposal_id: str
    value: str
    confidence: float
    evidence_count: int


class ConflictInfo(CamelResult):
    """A claim for which pending proposals give several values."""

    entity: str
    aspect: str
    group_key: str
    claim_key: str
    values: list[ProposedValue]


class ConflictList(CamelResult):
    """Claims with conflicting values in pending proposals."""

    items: list[ConflictInfo]
    count: int
    limit: int


class GraphReview(CamelResult):
    """Suggested merges of entities, and conflicts among pending proposals."""

    source_proposal_count: int
    items: list[SuggestedMerge]
    proposals: list[ProposalInfo]
    conflicts: list[ConflictInfo]
    limit: int
    proposed: bool


class Quote(CamelResult):
    """A quote that was found in a `memory`, any other quote, or a source that was not found."""

    kind: Literal["memory", "provided_quote", "unresolved"]
    excerpt: str
    memory_id: str | None


class ProposalEvidence(CamelResult):
    """A proposal with its quotes."""

    proposal: ProposalInfo
    items: list[Quote]
    count: int


def _change_made(call: Call, given: ChangeInput, made: Proposal) -> ChangeMade:
    info = proposal_info(made)
    return ChangeMade(info, info.result, given.dry_run, given.propose)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/operations/apply"),
    view=_change_made,
    rate="modify",
    reach="within",
)
async def change_ontology(call: Call, given: ChangeInput) -> Proposal:
    """Apply, try or propose one operation on the knowledge graph."""
    (outcome,) = await _make(call, given, [given])
    if isinstance(outcome, MnemeshError):
        raise outcome
    return outcome


def _changes_made(call: Call, given: ChangeBatchInput, made: Sequence[Outcome]) -> ChangesMade:
    done = [proposal_info(each) for each in made if isinstance(each, Proposal)]
    errors = [
        FailedChange(
            **structs.asdict(failed_item(each)), index=at, line=at + 1, operation=item.operation
        )
        for at, (item, each) in enumerate(zip(given.operations, made, strict=True))
        if isinstance(each, MnemeshError)
    ]
    items = [ChangeOutcome(each, each.result) for each in done]
    return ChangesMade(items, len(items), given.dry_run, given.propose, errors or UNSET)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/operations/batch"),
    view=_changes_made,
    rate="modify",
    reach="within",
)
async def change_ontology_batch(call: Call, given: ChangeBatchInput) -> Sequence[Outcome]:
    """Apply, try or propose up to 500 operations on the knowledge graph."""
    names = SourceInput.__dataclass_fields__
    source = {name: getattr(given, name) for name in names}
    items = [
        each if any(getattr(each, name) is not None for name in names) else replace(each, **source)
        for each in given.operations
    ]
    return await _make(call, given, items)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/proposals", (201,)),
    rate="modify",
    reach="within",
)
async def propose_change(call: Call, given: GraphChange) -> ProposalInfo:
    """Store an operation for a later decision."""
    named = {each.name: getattr(given, each.name) for each in dataclasses.fields(given)}
    return proposal_info(await change_ontology.handler(call, ChangeInput(**named, propose=True)))


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/proposals/batch", (201,)),
    rate="modify",
    reach="within",
)
async def propose_changes(call: Call, given: ProposalBatch) -> ProposalList:
    """Store operations for a later decision."""
    requests = [_request(call, each) for each in given.proposals]
    agent = call.writer(given.agent_id, general=given.general)
    made = await propose_all(call.services.writing, agent, requests)
    return ProposalList([*map(proposal_info, made)], len(made))


async def _make(
    call: Call, given: ChangeInput | ChangeBatchInput, items: Sequence[ChangeItem]
) -> Sequence[Outcome]:
    if given.dry_run and given.propose:
        raise InvalidInput("dry_run and propose cannot be combined")
    agent = call.writer(given.agent_id, general=given.general)
    requests = [_request(call, each) for each in items]
    context = call.services.writing
    if given.propose:
        return await propose_all(context, agent, requests)
    if given.dry_run:
        return await try_all(context, agent, requests)
    return await apply_all(context, agent, requests)


def _request(call: Call, given: ChangeItem) -> ChangeRequest:
    return ChangeRequest(
        operation=given.operation,
        payload=given.payload,
        rationale=given.reason.strip(),
        evidence=given.evidence or (),
        confidence=given.confidence or 0.0,
        risk=given.risk,
        source_kind=given.source_kind,
        source_id=given.source_id,
        source_path=given.source_path,
        source_root=given.source_root,
        actor=call.credential.actor,
    )


def _model(call: Call) -> LanguageModel:
    model = call.services.workers.model_worker.model
    model.check_on()
    return model


@operation(Permission.MODIFY, Route("POST", "/api/ontology/extract"), rate="modify", reach="within")
async def extract_facts(call: Call, given: ExtractInput) -> ExtractedFacts:
    """Find entities, claims and links in stored texts, and propose them if asked."""
    found = await extract(
        call.services.writing,
        call.agent(given.agent_id),
        given.source,
        given.limit,
        actor=call.credential.actor,
        propose=given.propose,
        model=_model(call) if given.use_model else None,
    )
    return ExtractedFacts(
        items=[
            from_row(ExtractedFact, each.fact, memory_id=id_text(each.source.id))
            for each in found.facts
        ],
        proposals=[*map(proposal_info, found.proposed)],
        counts=dict(Counter(each.fact.operation for each in found.facts)),
        text_count=found.texts,
        model_text_count=found.sent,
        limit=given.limit,
        proposed=given.propose,
    )


@operation(
    Permission.MODIFY, Route("POST", "/api/ontology/consolidate"), rate="modify", reach="within"
)
async def consolidate(call: Call, given: ConsolidateInput) -> GraphReview:
    """Find entities to merge, and waiting proposals that exclude each other."""
    found = await review_facts.consolidate(
        call.services.writing,
        call.agent(given.agent_id),
        given.limit,
        actor=call.credential.actor,
        propose=given.propose,
        model=_model(call) if given.use_model else None,
    )
    return GraphReview(
        source_proposal_count=found.pending,
        items=[from_row(SuggestedMerge, each) for each in found.merges],
        proposals=[*map(proposal_info, found.proposed)],
        conflicts=[*map(_conflict_info, found.conflicts)],
        limit=given.limit,
        proposed=given.propose,
    )


repair_duplicates: Final = consolidate.alias(
    "repair_duplicates",
    Route("POST", "/api/ontology/proposals/repair/duplicates"),
    "Find entities to merge, and optionally propose the merges",
)


@operation(Permission.RECALL, Route("GET", "/api/ontology/proposals"), **GRAPH_READ)
async def list_proposals(call: Call, given: ProposalListInput) -> ProposalPage:
    """The log of operations on the knowledge graph, most recently changed first."""
    services = call.services
    may_see_all = Permission.ALL_USERS in call.credential.permissions
    found = await services.db.read(
        reviews.page,
        services.agents.viewer(call.viewer(given.agent_id)),
        services.index.now(),
        status=given.status,
        operation=given.operation,
        limit=given.limit,
        offset=given.offset,
        counts_users=may_see_all and call.users == GENERAL,
    )
    items = [*map(_reviewed, found.reviews)]
    return ProposalPage(given.limit, given.offset, items, found.total, found.of_users or UNSET)


def _reviewed(review: Review) -> ProposalInfo:
    proposal = review.proposal
    info = proposal_info(proposal)
    info.user_id = review.user_id or UNSET
    if (source := review.source) is not None:
        quote = str(proposal.evidence[0].get("quote", "")) if proposal.evidence else ""
        excerpt = excerpt_around(source.content, quote)
        said_at = iso_time(source.created_at)
        info.source = ProposalSource(id_text(source.id), source.who, excerpt, said_at)
    if proposal.status == PENDING:
        info.current = [*review.current]
        info.names = {**review.names}
    return info


@operation(Permission.RECALL, Route("GET", "/api/ontology/proposals/conflicts"), **GRAPH_READ)
async def list_conflicts(call: Call, given: ConflictListInput) -> ConflictList:
    """Claims for which waiting operations give several values."""
    pending = await read_graph(
        call, given, proposals.page, status=PENDING, operation=None, limit=given.limit, offset=0
    )
    items = [*map(_conflict_info, conflicts(pending))]
    return ConflictList(items, len(items), given.limit)


def _conflict_info(found: ClaimConflict) -> ConflictInfo:
    values = [
        ProposedValue(id_text(one.id), value, round(one.confidence, 6), len(one.evidence))
        for one, value in found.values
    ]
    return from_row(ConflictInfo, found, values=values)


@operation(
    Permission.RECALL, Route("GET", "/api/ontology/proposals/{proposal}/evidence"), **GRAPH_READ
)
async def get_evidence(call: Call, given: ProposalInput) -> ProposalEvidence:
    """What an operation is based on: its quotes, and the texts that they are from."""
    proposal = await _find_proposal(call, given)
    items = [
        Quote(
            kind="memory" if each.memory else "provided_quote" if each.excerpt else "unresolved",
            excerpt=each.excerpt,
            memory_id=id_text(each.memory.id) if each.memory else None,
        )
        for each in await quotes_of(call.services.index, call.viewer(given.agent_id), proposal)
    ]
    return ProposalEvidence(proposal_info(proposal), items, len(items))


@operation(Permission.RECALL, Route("GET", "/api/ontology/proposals/{proposal}"), **GRAPH_READ)
async def get_proposal(call: Call, given: ProposalInput) -> ProposalInfo:
    """One operation of the log."""
    services = call.services
    viewer = services.agents.viewer(call.viewer(given.agent_id))
    found = await services.db.read(
        reviews.of_proposal, viewer, services.index.now(), given.proposal
    )
    if found is None:
        raise NotFound("Proposal not found")
    return _reviewed(found)


async def _find_proposal(call: Call, given: ProposalInput) -> Proposal:
    found = await read_graph(call, given, proposals.by_id, given.proposal)
    if found is None:
        raise NotFound("Proposal not found")
    return found


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/proposals/{proposal}/apply"),
    rate="modify",
    reach="within",
)
async def approve_proposal(call: Call, given: ProposalInput) -> ProposalInfo:
    """Apply a pending operation."""
    agent = call.agent(given.agent_id)
    actor = call.credential.actor
    return proposal_info(await apply_proposal(call.services.writing, agent, given.proposal, actor))


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/proposals/{proposal}/reject"),
    rate="modify",
    reach="within",
)
async def refuse_proposal(call: Call, given: RejectionInput) -> ProposalInfo:
    """Reject a pending operation."""
    agent = call.agent(given.agent_id)
    reason = given.reason.strip()
    context = call.services.writing
    actor = call.credential.actor
    return proposal_info(await reject_proposal(context, agent, given.proposal, reason, actor))
