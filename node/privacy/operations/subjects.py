"""Data subject operations: find and erase a person's data in memories and logged queries.

They cover the agents that the caller may erase. A compliance officer queries each node through this
one, then erases a reviewed list everywhere. Labels are a memory's speaker (`who`), free-text
`scope`, id in its source system, conversation or file name (`sequence`), tags and metadata.

A memory's *home* is the node of its agent, and is asked for its consent to the erasure.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, ClassVar, Final, Literal, NamedTuple, TypeAlias

from msgspec import UNSET, structs
from pydantic import Field

from erasure.reach import reach_of
from erasure.requests import ErasureStatus
from erasure.selection import Consent, erasure_of
from gossip import views
from gossip.drivers.deletions.officer_exchange import NotAnswered
from gossip.views import MemberView
from node.access.tokens import Permission
from node.api.inputs import (
    MAX_NAME,
    MAX_VALUES,
    Flag,
    Id,
    Input,
    MetadataFilter,
    Name,
    Names,
    NodeName,
    NonBlank,
    User,
    clamped,
    described,
)
from node.api.operation import Call, operation, project_label
from node.api.results import CursorPage, Omittable, Result, Time, UsedLimit
from node.api.route import Route
from node.memory.forget import checked_filters
from node.memory.writing.queued_writes import mark_filters
from node.privacy.finder import Conditions
from node.privacy.operations.erasures import RequestInput, read_request, start_erasure
from node.privacy.operations.holdings import Holdings, describe_holdings
from node.privacy.operations.names import node_names
from node.privacy.operations.reach import officer_of
from node.privacy.operations.results import begun_erasure
from node.search.operations.recall import OwnFilters, resolve_filters
from node.search.query import MAX_QUERY_CHARACTERS
from storage.errors import InvalidInput, NotFound
from storage.identity.records import MAX_SELECTED
from storage.model import AgentId, Memory, MemoryId, NodeId, Scope, id_text, iso_time, selection_of
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, tombstones
from storage.rows.maintenance import logged_recalls
from storage.rows.memory import corrections, memories, memory_lists
from storage.rows.privacy import data_subjects
from storage.rows.privacy.data_subjects import SearchedPart

MAX_NEAR: Final = 8  # texts
MAX_PAGE: Final = 1_000  # memories

Elsewhere: TypeAlias = Sequence[tuple[NodeId, Sequence[MemoryId]]]
"""Memories by the node at which a search found them."""


class SelectionTooLarge(InvalidInput):
    """The listed memories and what goes with them are more than one erasure can have."""

    code = "selection_too_large"


@dataclass(slots=True, kw_only=True)
class SubjectInput(Input):
    """Search criteria for a person; a memory that matches any of them is found.

    `words` are names, each found where all its words are, in any form, in labels as they are
    written, and in logged questions. `near` are texts with a similar meaning, `entity` names in the
    knowledge graph. `node_id` is the name or id of a member to ask in place of this node.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [{"required": [name]} for name in ("who", "words", "near", "entity", "metadata")]
    }

    who: Names = ()
    words: Annotated[
        list[Annotated[NonBlank, Field(max_length=MAX_NAME)]],
        Field(min_length=1, max_length=MAX_VALUES),
    ] = field(default_factory=list)
    near: Annotated[
        list[Annotated[NonBlank, Field(max_length=MAX_QUERY_CHARACTERS)]],
        Field(min_length=1, max_length=MAX_NEAR),
    ] = field(default_factory=list)
    entity: Names = ()
    metadata: MetadataFilter | None = None
    node_id: NodeName | None = None


@dataclass(slots=True, kw_only=True)
class SubjectSearchInput(SubjectInput):
    """A page of memories that may be about a person, after the id in `cursor`.

    `whole` returns full texts, as for an access request; a page then has at most 50.
    """

    whole: Flag = False
    cursor: Id | None = None
    limit: Annotated[int, clamped(200, 1, MAX_PAGE)] = 200


@dataclass(slots=True, kw_only=True)
class MemoriesElsewhere(Input):
    """Memories and logged questions that a search found at another node."""

    node_id: NodeName
    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_SELECTED)]


@dataclass(slots=True, kw_only=True)
class EraseSelectionInput(RequestInput):
    """The memories and logged questions to erase, such as those about a person.

    `memories` are those that this node has, `elsewhere` those that only other nodes have.
    A memory in both is erased at that node also if the copy here is gone.
    `not_searched` are nodes that can have more; the certificate names them.
    As in a forget, their claims go with them, and so do the earlier versions of a user's memory.

    `filters` select the memories of the agent `agent_id` instead, deleted ones included: those of
    `user_id`, else the general ones. More than 2,000 are refused, unless `partial` is set: then
    repeat the request until it answers 404. With `memories`, `agent_id` and `user_id` say whose
    they must be.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [{"required": [name]} for name in ("memories", "elsewhere", "filters")]
    }

    memories: Annotated[list[Id], Field(min_length=1, max_length=MAX_SELECTED)] = field(
        default_factory=list
    )
    elsewhere: Annotated[list[MemoriesElsewhere], Field(min_length=1, max_length=MAX_PAGE)] = field(
        default_factory=list
    )
    not_searched: Annotated[list[NodeName], Field(max_length=MAX_PAGE)] = field(
        default_factory=list
    )
    filters: Annotated[OwnFilters, described(minProperties=1)] | None = None
    agent_id: Name | None = None
    user_id: User = None
    partial: bool = False


class UnsearchedNode(Result):
    """A member that may have more data."""

    node_id: str
    address: str | None
    name: str | None


class SubjectMatchInfo(Result):
    """A memory or a logged question, and the conditions that it `matched`.

    An erasure of any memory in `goes_with` deletes this one too, whether it is listed or not.
    """

    id: str
    kind: Literal["memory", "question"]
    agent: str
    agent_id: str
    project: str | None
    node_id: str
    elsewhere: bool
    created_at: Time
    matched: list[str]
    text: str
    goes_with: Omittable[list[str]] = UNSET


class SubjectMatches(CursorPage):
    """What may be about a person at the node `node_id`, and what the search did not cover."""

    memories: list[SubjectMatchInfo]
    node_id: str
    other_projects: int
    not_searched: list[UnsearchedNode]
    node_name: str | None
    limit: UsedLimit = UNSET


class SubjectReport(Holdings):
    """What the node `node_id` holds about a person: counts, names and dates, but no content."""

    at: Time
    since: Time | None
    matched: dict[str, int]
    node_id: str
    other_projects: int
    not_searched: list[UnsearchedNode]


@operation(Permission.ERASE, Route("POST", "/api/subjects/search"), rate="recall", reach="exact")
async def search_subject(call: Call, given: SubjectSearchInput) -> SubjectMatches:
    """Find the memories and logged questions that may be about a person, at one node."""
    services = call.services
    wanted = _conditions(given)
    paging: dict[str, Any] = {"after": given.cursor, "limit": given.limit, "whole": given.whole}
    if (member := _remote_node(call, given)) is not None:
        found = await officer_of(call).search(member, wanted, **paging)
    else:
        found = await services.subjects.search(wanted, _searched_part(call), **paging)
    node_id = member or services.local.node_id
    return SubjectMatches(
        memories=[
            SubjectMatchInfo(
                id=id_text(row.id),
                kind="question" if row.origin_node is None else "memory",
                agent=found.names.get(row.agent_id) or id_text(row.agent_id),
                agent_id=id_text(row.agent_id),
                project=project_label(services, row.project_id),
                node_id=(row.origin_node or node_id).hex(),
                elsewhere=member is not None,
                created_at=iso_time(row.created_at),
                matched=list(row.reasons),
                text=row.text,
                goes_with=[*map(id_text, row.goes_with)] or UNSET,
            )
            for row in found.rows
        ],
        node_id=node_id.hex(),
        other_projects=found.other_projects,
        not_searched=[] if member else _unsearched(call),
        limit=given.limit,
        node_name=node_names(services).get(node_id.hex()),
        next_cursor=UNSET if found.next is None else id_text(found.next),
    )


@operation(Permission.ERASE, Route("POST", "/api/subjects/report"), rate="admin", reach="exact")
async def report_subject(call: Call, given: SubjectInput) -> SubjectReport:
    """What one node has about a person: how much, where, since when, and who may read it."""
    if (member := _remote_node(call, given)) is not None:
        held = await officer_of(call).report(member, _conditions(given))
    else:
        held = await call.services.subjects.report(_conditions(given), _searched_part(call))

    def name_of(agent_id: AgentId) -> str:
        return held.names.get(agent_id) or id_text(agent_id)

    return SubjectReport(
        **structs.asdict(
            describe_holdings(call, held.found, held.readers, held.retention, name_of)
        ),
        at=iso_time(held.at),
        since=iso_time(min((each.oldest for each in held.found.groups), default=None)),
        matched=held.reasons,
        node_id=(member or call.services.local.node_id).hex(),
        other_projects=held.other_projects,
        not_searched=[] if member else _unsearched(call),
    )


def _unsearched(call: Call) -> list[UnsearchedNode]:
    names = node_names(call.services)
    return [
        UnsearchedNode(each.node_id.hex(), each.address or None, names.get(each.node_id.hex()))
        for each in _other_members(call)
    ]


@operation(
    Permission.ERASE,
    Route("POST", "/api/erasures/selection", (200, 202)),
    view=begun_erasure,
    rate="erase",
    reach="exact",
    idempotent=True,
    idempotent_without="filters",  # a second attempt would match other memories
)
async def erase_selection(call: Call, given: EraseSelectionInput) -> ErasureStatus:
    """Erase memories and logged questions at all nodes, or return the erasure of the same ones."""
    if given.filters is not None:
        given = replace(given, memories=await _matching(call, given, given.filters))
    elif given.partial:
        raise InvalidInput("partial requires filters")
    elif given.agent_id is not None or given.user_id is not None:
        await _check_owner(call, given)
    not_searched = tuple(map(call.member, given.not_searched))
    elsewhere = await _listed_elsewhere(call, given)
    ids_elsewhere = {one for _, theirs in elsewhere for one in theirs}
    ids = tuple(sorted({*given.memories, *ids_elsewhere}))
    if not 0 < len(ids) <= MAX_SELECTED:
        raise InvalidInput(f"memories and elsewhere must have 1 to {MAX_SELECTED} ids in total")
    scope = selection_of(ids)  # what the erasure covers, identified by a hash of the ids
    own = call.services.local.node_id
    foreign = {one for home, theirs in elsewhere if home != own for one in theirs}
    db = call.services.db
    is_repeated = await db.read(_check_selected, call, scope, ids, foreign)
    request = await read_request(call, given, scope)
    to_erase = ids
    consents: tuple[Consent, ...] = ()
    current_again: list[MemoryId] = []
    if not is_repeated:
        to_erase, replaced = await db.read(_with_reach, call, ids)
        if len(to_erase) > MAX_SELECTED:
            raise SelectionTooLarge(
                f"with the {len(to_erase) - len(ids)} claims and earlier versions that go with "
                f"them, the list exceeds {MAX_SELECTED} memories: split it into several lists, "
                "and erase the claims and the oldest versions first"
            )
        current_again = await db.read(_current_again, call, replaced, to_erase)
        consents = await _ask_homes(call, scope, ids, elsewhere, dry_run=given.dry_run)
    not_found = await db.read(_count_unknown, sorted({*ids} - foreign))
    request = replace(
        request,
        memories=to_erase,
        consents=consents,
        not_searched=not_searched,
        not_found=not_found,
    )
    return replace(await start_erasure(call, request), current_again=tuple(current_again))


async def _check_owner(call: Call, given: EraseSelectionInput) -> None:
    """Raise NotFound if a listed memory is of another agent or user than the input names."""
    if given.elsewhere:
        raise InvalidInput("agent_id and user_id cannot be combined with elsewhere")
    agent_id = None if given.agent_id is None else call.agent(given.agent_id).id
    if questions := await call.services.db.read(logged_recalls.owners, given.memories):
        raise NotFound(f"memory {id_text(min(questions))} not found")
    for row in await call.services.db.read(memories.by_ids, given.memories):
        if agent_id not in (None, row.agent_id) or given.user_id not in (None, row.user_id):
            raise NotFound(f"memory {id_text(row.id)} not found")


async def _matching(call: Call, given: EraseSelectionInput, wanted: OwnFilters) -> list[MemoryId]:
    """The memories that match the filters; with `partial`, as many as one erasure can have.

    Raises InvalidInput, and NotFound if there are none.
    """
    if given.memories or given.elsewhere:
        raise InvalidInput("filters cannot be combined with memories or elsewhere")
    agent = call.agent(given.agent_id)
    filters = checked_filters(agent, resolve_filters(call, agent, wanted))

    async def select(tx: Tx) -> list[MemoryId]:
        ids = await memory_lists.matching(
            tx,
            agent.id,
            filters,
            MAX_SELECTED + 1,  # one more shows that too many match
            deleted=True,
            restricted=True,
            users=agent.users,
        )
        while len((await _with_reach(tx, call, ids)).memories) > MAX_SELECTED:
            if not given.partial or len(ids) == 1:
                raise InvalidInput(
                    f"more than {MAX_SELECTED} memories and claims match: narrow the filters, or "
                    "set partial to erase them in parts"
                )
            # Memories differ in how much goes with them, so drop a quarter and count again.
            ids = ids[: min(len(ids) * 3 // 4, MAX_SELECTED)]
        return ids

    ids = await call.services.db.read(select)
    if not given.dry_run:  # the filters are accepted, so they also cover the writes that wait
        await mark_filters(call.services.writing, agent, filters)
        ids = await call.services.db.read(select)
    if not ids:
        raise NotFound(f"no memory of the agent {agent.name} matches the filters")
    return ids


async def _listed_elsewhere(call: Call, given: EraseSelectionInput) -> Elsewhere:
    """`given.elsewhere` by node id, without the memories that count as this node's.

    A copy is listed twice: in `memories`, and in `elsewhere` with its home. The second entry is for
    a copy that has gone since the search, because the memory was restricted, forgotten or made
    private. The home then still has the text.

        the copy   the home    the entry in `elsewhere`
        is here    any         is dropped, since the copy names its home
        is gone    a member    is kept, so that the home is asked
        is gone    no member   is dropped, since it would make the whole request fail
    """
    listed_here = set(given.memories)
    members = {each.node_id for each in _other_members(call)}
    stored_here = await call.services.db.read(data_subjects.homes, given.memories)
    elsewhere = []
    for each in given.elsewhere:
        home = call.member(each.node_id)
        theirs = [one for one in each.memories if one not in stored_here]
        if home not in members:
            theirs = [one for one in theirs if one not in listed_here]
        if theirs:
            elsewhere.append((home, theirs))
    return elsewhere


class _Reached(NamedTuple):
    memories: tuple[MemoryId, ...]  # the listed ones, and those that go with them
    replaced: list[MemoryId]  # as in `Reach`


async def _with_reach(tx: Tx, call: Call, ids: Sequence[MemoryId]) -> _Reached:
    """What the erasure of a list covers on this node. Other homes add theirs when they consent."""

    def may_erase(row: Memory) -> bool:
        return row.origin_node == call.services.local.node_id and _is_accessible(call, row)

    reach = await reach_of(tx, await memories.by_ids(tx, ids), may_erase, lock=False)
    along = (row.id for row in reach.rows + reach.derived if may_erase(row))
    return _Reached(tuple(sorted({*ids, *along})), reach.replaced)


async def _current_again(
    tx: Tx, call: Call, replaced: Sequence[MemoryId], erased: Sequence[MemoryId]
) -> list[MemoryId]:
    """Those of `replaced` that the erasure leaves without a successor, and the caller may see."""
    ids = await corrections.superseded_only_by(tx, replaced, erased, call.services.local.wall())
    return sorted(row.id for row in await memories.by_ids(tx, ids) if _is_accessible(call, row))


def _is_accessible(call: Call, row: Memory) -> bool:
    bound = call.credential.bound  # the agent or project that it is restricted to, if any
    return bound is None or bound.id in (row.agent_id, row.project_id)


async def _count_unknown(tx: Tx, ids: Sequence[MemoryId]) -> int:
    """The number of ids without a memory, a logged question or a tombstone on this node."""
    known = {*await data_subjects.homes(tx, ids), *await logged_recalls.owners(tx, ids)}
    known.update(memory_id for memory_id, _, _ in await tombstones.of_memories(tx, ids))
    return len(ids) - len(known)


async def _ask_homes(
    call: Call, scope: Scope, ids: Sequence[MemoryId], elsewhere: Elsewhere, *, dry_run: bool
) -> tuple[Consent, ...]:
    """Collect the consent of the other home nodes of the selected memories.

    A first round only asks for counts, so that no node consents while another is unreachable.
    Raises as `_consents`, and NotFound for a node that is not a member.
    """
    own = call.services.local.node_id
    members = {each.node_id for each in _other_members(call)}
    home_of = await call.services.db.read(data_subjects.homes, ids)
    questions = await call.services.db.read(logged_recalls.owners, ids)
    home_of |= dict.fromkeys(questions, own)
    stored_here = home_of.keys()
    by_home: defaultdict[NodeId, set[MemoryId]] = defaultdict(set)
    for home, theirs in elsewhere:
        if home not in {own, *members}:
            raise NotFound(f"node {home.hex()} not found")
        for one in theirs:
            if one in stored_here and home_of[one] != home:
                raise InvalidInput(f"memory {id_text(one)} does not belong to node {home.hex()}")
            by_home[home].add(one)
    for one, home in home_of.items():
        by_home[home].add(one)
    by_home.pop(own, None)
    counted = await _consents(call, scope, by_home, stored_here, only_count=True)
    if dry_run:
        return counted
    answering = {each.node_id: by_home[each.node_id] for each in counted}
    return await _consents(call, scope, answering, stored_here, only_count=False)


async def _consents(
    call: Call,
    scope: Scope,
    by_home: Mapping[NodeId, set[MemoryId]],
    stored_here: Collection[MemoryId],
    *,
    only_count: bool,
) -> tuple[Consent, ...]:
    """The replies of these home nodes.

    The erasure needs a home's reply only if some of its memories are not stored here. Raises
    NotAnswered if such a home does not reply, and NotFound if it does not find all its memories in
    the credential's project.
    """
    answers = await officer_of(call).ask_consent(
        scope, {home: sorted(theirs) for home, theirs in by_home.items()}, only_count=only_count
    )
    for home, answer in answers.items():
        missing = len(by_home[home].difference(stored_here))
        if not missing:
            continue
        if isinstance(answer, NotAnswered):
            raise NotAnswered(
                f"nothing was erased: node {home.hex()} has {missing} of the memories, and {answer}"
            )
        if answer.not_found and call.credential.bound is not None:
            raise NotFound(
                f"{answer.not_found} memories not found at node {home.hex()}; search again"
            )
    return tuple(each for each in answers.values() if isinstance(each, Consent))


async def _check_selected(
    tx: Tx, call: Call, scope: Scope, ids: Sequence[MemoryId], foreign: set[MemoryId]
) -> bool:
    """Whether the selection was erased before.

    Raises NotFound unless each memory is or was in the credential's agent or project. The `foreign`
    ones, which only other nodes have, are checked by their home, and only for a new erasure.
    """
    earlier = await erasures.get(tx, erasure_of(call.services.erasure, scope))
    is_repeated = earlier is not None
    bound = call.credential.bound
    if bound is None:
        return is_repeated
    handle = call.services.local.handle(bound)  # its pseudonym in erasure records
    if earlier is not None and earlier.config.get("within") == handle.hex():
        # This agent or project has erased the same list before. It cannot be checked again, because
        # erased queries leave no record.
        return True
    may_erase: dict[MemoryId, bool] = {}
    if bound.project_id and not is_repeated:
        may_erase = dict.fromkeys(foreign, True)
    # What this node knows of a memory overrides the caller's word that it is foreign.
    for memory_id, agent_handle, project_id in await tombstones.of_memories(tx, ids):
        if bound.agent_id:
            may_erase[memory_id] = agent_handle == handle
        else:
            may_erase[memory_id] = project_id == bound.id
    for row in await memories.by_ids(tx, ids):
        may_erase[row.id] = _is_accessible(call, row)
    for question, agent_and_project in (await logged_recalls.owners(tx, ids)).items():
        may_erase[question] = bound.id in agent_and_project
    for memory_id in ids:
        if not may_erase.get(memory_id, False):
            raise NotFound(f"memory {id_text(memory_id)} not found")
    return is_repeated


def _conditions(given: SubjectInput) -> Conditions:
    return Conditions(
        who=given.who,
        words=given.words,
        near=given.near,
        entity=given.entity,
        metadata=given.metadata or None,
    )


def _searched_part(call: Call) -> SearchedPart:
    bound = call.credential.bound
    return SearchedPart(bound.agent_id, bound.project_id) if bound else SearchedPart()


def _remote_node(call: Call, given: SubjectInput) -> NodeId | None:
    """The other node to ask; None for this one. Raises NotFound."""
    node_id = None if given.node_id is None else call.member(given.node_id)
    if node_id in (None, call.services.local.node_id):
        return None
    if node_id not in {each.node_id for each in _other_members(call)}:
        raise NotFound("node not found")
    return node_id


def _other_members(call: Call) -> list[MemberView]:
    """The other nodes that may have data: members of the credential's project, else of any.

    Empty for a single agent's credential: its home node has all its memories.
    """
    members = views.members(call.services.mesh)
    bound = call.credential.bound
    if bound is None:
        return members
    if bound.project_id is None:
        return []
    project = call.services.access.current.projects.get(bound.project_id)
    return [each for each in members if project is not None and each.node_id in project.nodes]
