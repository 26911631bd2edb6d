"""Recall (the search of memories), and its filters."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Annotated, Any, ClassVar, Final

from msgspec import structs
from pydantic import Field, model_validator

from node.access.tokens import Permission
from node.api.inputs import (
    AllUsers,
    AsOf,
    DeadlineMs,
    Flag,
    Fraction,
    Id,
    IncludeGeneral,
    Input,
    LocalTime,
    MetadataFilter,
    Name,
    Names,
    NonBlank,
    StorableText,
    Timestamp,
    User,
    Vector,
    VisibilityField,
    clamped,
    described,
)
from node.api.operation import Call, count_call, operation
from node.api.route import Route
from node.browsing import plain_names
from node.search import recall as local
from node.search.conflicts import with_conflicts
from node.search.degraded import NOT_ASKED, USERS_NOT_ASKED, WENT_BACK
from node.search.mesh.default_reach import default_reach, may_miss_shared
from node.search.mesh.recall import recall_mesh
from node.search.neighbours import with_neighbours
from node.search.operations.operators import without_operators
from node.search.operations.results import Recalled, recalled
from node.search.outdated_hits import with_verdicts
from node.search.query import MAX_QUERY_CHARACTERS, RecallQuery
from node.search.recall import RecallResult
from node.search.settings import RecallReach
from node.validation import not_allowed, one_of
from storage.content import normal_label
from storage.errors import InvalidInput
from storage.filters import NO_FILTERS, Filters
from storage.model import AgentProfile, MemoryKind, Visibility
from storage.rows.knowledge.graph_walk import MAX_FOCAL

KINDS: Final = frozenset(MemoryKind) - {MemoryKind.AGENT}  # AGENT: an agent's description
"""The kinds of hits: a memory as an agent stored it, or a summary of similar memories."""

Around = Annotated[int, clamped(0, 0, 3)]
Kinds = Annotated[Names, described(items={"type": "string", "enum": sorted(KINDS)})]
LiveVisibility = Annotated[VisibilityField, described(enum=["global", "private"])]


def _means(sentence: str) -> Any:
    """The help of a filter, in every interface."""
    return Field(description=sentence)


@dataclass(slots=True, kw_only=True)
class OwnFilters(Input):
    """Filters for memories of the agent; lists may be comma-separated."""

    project: Annotated[Names, _means("Shared in one of these projects.")] = ()
    type: Annotated[Names, _means("Of one of these types, such as fact.")] = ()
    tags: Annotated[Names, _means("With all of these tags.")] = ()
    who: Annotated[Names, _means("Said by one of these people or agents.")] = ()
    any_tags: Annotated[Names, _means("With at least one of these tags.")] = ()
    not_tags: Annotated[Names, _means("With none of these tags.")] = ()
    not_type: Annotated[Names, _means("Of none of these types.")] = ()
    not_who: Annotated[Names, _means("Said by none of these people or agents.")] = ()
    since: Annotated[Timestamp, _means("Created at or after this time.")] = None
    until: Annotated[Timestamp, _means("Created before this time.")] = None
    importance_min: Annotated[Fraction, _means("With at least this importance.")] = None
    pinned: Annotated[Flag | None, _means("Only pinned, or only unpinned, memories.")] = None
    visibility: Annotated[
        LiveVisibility | None,
        _means("Only memories that other agents can read, or only private ones."),
    ] = None
    scope: Annotated[Name | None, _means("With this scope label.")] = None
    source_type: Annotated[
        Name | None, _means("From this type of source, such as file or turn.")
    ] = None
    source_id: Annotated[Name | None, _means("From this source, such as a file.")] = None
    sequence: Annotated[
        Name | None, _means("Part of this conversation or file; `list` shows it in order.")
    ] = None
    metadata: Annotated[
        MetadataFilter | None,
        _means(
            "With this metadata: values, or comparisons with $eq, $ne, $gt, $gte, $lt, $lte, $in "
            'or $nin, as in {"year": {"$gte": 2024}}.'
        ),
    ] = None

    _read_operators = model_validator(mode="before")(staticmethod(without_operators))


@dataclass(slots=True, kw_only=True)
class HitFilters(OwnFilters):
    """Filters for the hits of a recall."""

    agent: Annotated[Names, _means("Written by one of these agents.")] = ()
    not_agent: Annotated[Names, _means("Written by none of these agents.")] = ()
    kind: Annotated[
        Kinds,
        _means(
            "Only cells (memories as stored), or only summaries of clusters: l1, l2 and beacons. "
            "`list` shows no summaries."
        ),
    ] = ()
    as_of: Annotated[AsOf, _means("True at this time, even if it was superseded later.")] = None


@dataclass(slots=True, kw_only=True)
class RecallInput(Input):
    """A query, as text or as a vector of the node's model.

    A `session_key` of the form `agent:NAME:REST` selects the agent when there is no `agent_id`.
    `about`, `project` and `scope` are short for `agent`, `project` and `scope` in `filters`. The
    `reach` mesh asks members of the agent's project, too; auto does so if the local hits are weak.
    `entities` are ids in the knowledge graph, and `folder` is where the agent works: what is known
    about them is searched instead of what the query names. With `around` each hit has up to that
    many memories before and after it in its sequence; for a shared turn, these include colleagues'
    turns under the same key. `as_of` answers from what was true at that time. `now` is the moment
    and time zone from which "yesterday" counts.
    `repository` leaves out what belongs to other code repositories, and conversations that belong
    to none unless `include_unassigned`.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [{"required": ["query"]}, {"required": ["vector"]}],
        "allOf": [
            {
                "not": {
                    "required": [short, "filters"],
                    "properties": {"filters": {"required": [name]}},
                }
            }
            for short, name in (
                ("about", "agent"),
                ("project", "project"),
                ("scope", "scope"),
                ("as_of", "as_of"),
            )
        ],
    }

    query: Annotated[NonBlank, described(maxLength=MAX_QUERY_CHARACTERS)] = ""
    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    all_users: AllUsers = False
    session_key: Name | None = None
    about: Name | None = None
    project: Name | None = None
    scope: Name | None = None
    as_of: AsOf = None
    now: LocalTime = None
    limit: Annotated[int, clamped(10, 1, 50)] = 10
    around: Around = 0
    include_superseded: bool = False
    fast: bool = False  # search by vector alone
    explain: bool = False
    deadline_ms: DeadlineMs = None
    filters: HitFilters = field(default_factory=HitFilters)
    vector: Vector | None = None
    reach: RecallReach | None = None
    entities: Annotated[list[Id], described(maxItems=MAX_FOCAL)] = field(default_factory=list)
    folder: Annotated[StorableText, Field(max_length=4_096)] = ""
    repository: Name | None = None
    include_unassigned: bool = False


@dataclass(slots=True, kw_only=True)
class SearchQuery(HitFilters):
    """A query string with a search text and filters."""

    q: Annotated[NonBlank, described(maxLength=MAX_QUERY_CHARACTERS)]
    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    all_users: AllUsers = False
    session_key: Name | None = None
    about: Name | None = None  # only memories of this agent
    limit: Annotated[int, clamped(10, 1, 50)] = 10
    include_superseded: Flag = False
    fast: Flag = False  # search by vector alone
    explain: Flag = False
    deadline_ms: DeadlineMs = None
    reach: RecallReach | None = None  # whether other nodes are queried, too
    now: LocalTime = None
    around: Around = 0  # neighbours before and after each hit in its conversation or file


_NONE: Final = HitFilters()


def query_of(call: Call, given: RecallInput) -> RecallQuery:
    """The query of a request. Raises as `resolve_filters`."""
    agent = call.viewer(given.agent_id or session_agent(given.session_key))
    filters = filters_of(call, agent, given)
    as_of = filters.as_of
    return RecallQuery(
        query=given.query,
        agent=agent,
        limit=given.limit,
        filters=filters.ending_at_as_of() if given.include_superseded else filters,
        superseded=given.include_superseded or as_of is not None,
        fast=given.fast,
        vector=given.vector,
        deadline_s=None if given.deadline_ms is None else given.deadline_ms / 1000,
        entities=tuple(given.entities),
        folder=given.folder,
        session=given.session_key,
        now=given.now,
    )


def _recalled(call: Call, given: RecallInput, found: RecallResult) -> Recalled:
    return recalled(call.services, found, given.limit, explain=given.explain)


@operation(
    Permission.RECALL,
    Route("POST", "/api/memory/recall"),
    view=_recalled,
    rate="recall",
    counted=True,
    reach="within",
    reads_only=True,
    place="by_reach",
    degrades_if_halted=True,
)
async def recall(call: Call, given: RecallInput) -> RecallResult:
    """Search memories by text or vector."""
    query = query_of(call, given)
    if call.services.lifecycle.is_halted:
        return RecallResult((), degraded=(WENT_BACK,))
    if query.filters.sequence is not None:
        filters = await plain_names.for_search(call.services.index, query.agent, query.filters)
        query = structs.replace(query, filters=filters)
    found = await recall_within_reach(call, given, query)
    if query.agent.project_id is None or query.as_of is not None:
        return found
    return await with_conflicts(call.services.search, query.agent, found)


async def recall_within_reach(call: Call, given: RecallInput, query: RecallQuery) -> RecallResult:
    """Answer the query of a request on this node or in the mesh, and record the recall."""
    context = call.services.search
    agent = query.agent
    reach = given.reach or ("local" if given.fast else default_reach(context, agent))
    started = time.perf_counter()
    if reach == "local":
        found = await local.recall(context, query)
        if may_miss_shared(context, agent):
            found = replace(found, degraded=(*found.degraded, NOT_ASKED))
    else:
        found = await recall_mesh(
            context, call.services.mesh, query, auto=reach == "auto", by_default=reach == "project"
        )
        if agent.users.all_users and found.mesh is not None and found.mesh.members:
            found = replace(found, degraded=(*found.degraded, USERS_NOT_ASKED))
    if context.graph_owners and not given.fast:
        found = await with_verdicts(context, query, found)
    if given.around:
        found = await with_neighbours(context, query, found, given.around)
    call.services.recall_log.add(agent, given.query, found, time.perf_counter() - started)
    call.services.metrics.memory.recall_hits.observe(len(found.hits))
    return found


@operation(
    Permission.RECALL,
    Route("GET", "/api/memory/search"),
    rate="recall",
    reach="within",
    place="by_reach",
    degrades_if_halted=True,
)
async def search(call: Call, given: SearchQuery) -> Recalled:
    """Answer a question in the query string from memory."""
    filters = HitFilters(**{each.name: getattr(given, each.name) for each in fields(HitFilters)})
    wanted = RecallInput(
        query=given.q,
        agent_id=given.agent_id,
        session_key=given.session_key,
        about=given.about,
        limit=given.limit,
        include_superseded=given.include_superseded,
        fast=given.fast,
        explain=given.explain,
        deadline_ms=given.deadline_ms,
        reach=given.reach,
        now=given.now,
        around=given.around,
        filters=filters,
    )
    with count_call(call.services, recall.name):
        found = await recall.handler(call, wanted)
    return _recalled(call, wanted, found)


async def resolve_own_filters(call: Call, agent: AgentProfile, given: OwnFilters | None) -> Filters:
    """As `resolve_filters`; a plain file name stands for one of the agent's own files."""
    filters = resolve_filters(call, agent, given or OwnFilters())
    own = replace(filters, agents=frozenset([agent.id]))
    found = await plain_names.with_stored_name(call.services.index, agent, own)
    return replace(filters, sequence=found.sequence)


def resolve_filters(call: Call, agent: AgentProfile, given: OwnFilters) -> Filters:
    """The filters of an agent's request with ids instead of names.

    Raises InvalidInput that names the filter, NotFound for an unknown project, and AccessDenied
    for an agent or project that the credential may not access.
    """
    if given == _NONE:
        return NO_FILTERS
    least = given.importance_min
    if least is not None and not (math.isfinite(least) and 0 <= least <= 1):
        raise not_allowed("importance_min", "from 0 to 1", least)
    if given.visibility is Visibility.ARCHIVED:
        raise not_allowed("visibility", "global or private", given.visibility.value)
    of_hits = given if isinstance(given, HitFilters) else _NONE
    return Filters(
        agents=frozenset(call.named_agent(name, "agent", agent) for name in of_hits.agent),
        not_agents=frozenset(
            call.named_agent(name, "not_agent", agent) for name in of_hits.not_agent
        ),
        projects=frozenset(call.project(name, agent) for name in given.project),
        kinds=frozenset(map(_kind, of_hits.kind)),
        types=_labels(given.type, "type"),
        not_types=_labels(given.not_type, "not_type"),
        tags=_labels(given.tags, "tags"),
        any_tags=_labels(given.any_tags, "any_tags"),
        not_tags=_labels(given.not_tags, "not_tags"),
        who=_labels(given.who, "who"),
        not_who=_labels(given.not_who, "not_who"),
        since=given.since,
        until=given.until,
        as_of=of_hits.as_of,
        importance_min=least,
        pinned=given.pinned,
        visibility=given.visibility,
        scope_label=_label(given.scope, "scope"),
        source_type=_label(given.source_type, "source_type"),
        source_id=_label(given.source_id, "source_id"),
        sequence=_label(given.sequence, "sequence"),
        metadata=given.metadata or None,
    )


def _labels(texts: tuple[str, ...], field_name: str) -> frozenset[str]:
    return frozenset(normal_label(text, field_name) for text in texts)


def _label(text: str | None, field_name: str) -> str | None:
    return None if text is None else normal_label(text, field_name)


def filters_of(call: Call, agent: AgentProfile, given: RecallInput) -> Filters:
    """The filters of a recall, including its short forms."""
    short: dict[str, Any] = {}
    for name, field_name, value in (
        ("about", "agent", given.about),
        ("project", "project", given.project),
        ("scope", "scope", given.scope),
        ("as_of", "as_of", given.as_of),
    ):
        if value is None:
            continue
        if getattr(given.filters, field_name):
            raise InvalidInput(f"{name} is given twice")
        short[field_name] = (value,) if name in ("about", "project") else value
    filters = replace(given.filters, **short) if short else given.filters
    found = resolve_filters(call, agent, filters)
    if given.repository is None:
        return found
    return replace(found, repository=given.repository, unassigned=given.include_unassigned)


def _kind(name: str) -> MemoryKind:
    if name not in KINDS:
        raise not_allowed("kind", one_of(sorted(KINDS)), name)
    return MemoryKind(name)


def session_agent(session_key: str | None) -> str | None:
    """The NAME in a session key `agent:NAME:REST`, else None."""
    kind, _, rest = (session_key or "").partition(":")
    name, colon, _ = rest.partition(":")
    return name if kind == "agent" and name and colon else None
