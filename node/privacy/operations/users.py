"""One end user's data, by their id: erase, report and export it.

The id is always in the request's body, never in its path, which proxies log.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

import msgspec
import trio
from msgspec import structs

from erasure import backup_keys, user_records, users
from erasure.erasure_context import HoldInForce
from erasure.progress import are_confirmed
from erasure.requests import ErasureStatus
from erasure.tier_registry import check_catalog, user_tables
from erasure.tombstone import NoSigningKey
from gossip.drivers.deletions.officer_exchange import NotAnswered
from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.api.inputs import Input, Name, UserName
from node.api.operation import Call, operation
from node.api.results import Time, encode
from node.api.route import NDJSON, Reply, Route
from node.memory.forget import MAX_IDS
from node.memory.operations.exports import ExportLine, export_lines
from node.privacy import restriction
from node.privacy.members import ask_holdings
from node.privacy.operations.erasures import (
    READERS,
    RequestInput,
    ScopeInput,
    find_scope,
    read_request,
    start_erasure,
)
from node.privacy.operations.holdings import (
    Holdings,
    PastErasure,
    describe_holdings,
    past_erasures,
    read_erasures,
)
from node.privacy.operations.leftovers import with_leftovers
from node.privacy.operations.names import agent_name, key_holder_names, node_labels
from node.privacy.operations.results import begun_erasure
from node.privacy.operations.user_lines import UserRecord, exportable, records_of
from node.privacy.operations.user_places import Places, can_erase, find_places
from node.privacy.operations.waiting import await_erasures
from node.privacy.periods import reported_periods
from node.privacy.spellings import other_spellings
from node.privacy.viewers import find_viewers
from storage.errors import Conflict, InvalidInput, MnemeshError, ScopeErased
from storage.model import Handle, Memory, MemoryId, Scope, ScopeKind, id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, holdings, scopes, user_scopes
from storage.rows.deletion.holdings import LegalHold, PeerCopies
from storage.rows.knowledge import related_rows
from storage.rows.privacy import holds, orders, restrictions
from storage.user_scope import UserScope

ERASED_WITH_AGENT = "the agent was erased, with all its users"


@dataclass(slots=True, kw_only=True)
class UserInput(Input):
    """A user of one agent, or of all agents in a `project`; by default, see `locate_user`."""

    user_id: UserName
    agent_id: Name | None = None
    project: Name | None = None


@dataclass(slots=True, kw_only=True)
class ExportUserInput(UserInput):
    """A user of one agent, of all agents in a `project`, or of `all_agents` with data here."""

    all_agents: bool = False


@dataclass(slots=True, kw_only=True)
class EraseUserInput(RequestInput):
    """The user to erase, for one agent, for all agents in a `project`, or for `all_agents`.

    `all_agents` begins one erasure for each project in which other nodes may have data for the
    user, if this node has its key, and one for each further agent of this node that has some.
    If an officer names no scope, it is the `default` of `locate_user`.
    """

    user_id: UserName
    agent_id: Name | None = None
    project: Name | None = None
    all_agents: bool = False
    assert_absent: bool = False  # for an unknown user, only sign that nothing was found
    wait: bool = True  # false: answer 202 if there is no certificate after 5 seconds


class UserReport(Holdings):
    """What a node holds for a user: counts, names and dates, but no content."""

    user_id: str
    node_id: str
    at: Time
    since: Time | None
    restricted: bool
    records: dict[str, int]  # rows with the user's id, by table
    erasures: list[PastErasure]
    proof: str  # for `mnemesh verify --user`: shows that these erasures are of this user
    other_agents: list[str]  # agents outside this report with data for the same user
    other_nodes: list[str]  # the names of the members whose agents have data in this scope
    unread: list[str]  # the names of the members that could not rule that out


type _AnyInput = UserInput | EraseUserInput


class Coverage(NamedTuple):
    """The agent or project that a call covers, or None for all agents."""

    owner: Scope | None
    places: Places | None = None  # what has decided it, if the call has named no scope


async def coverage_of(call: Call, given: _AnyInput) -> Coverage:
    """The scope that a call names, else that of its credential or client, else the user's.

    Raises InvalidInput, NotFound, AccessDenied, ScopeErased and AmbiguousUser.
    """
    if isinstance(given, ExportUserInput | EraseUserInput) and given.all_agents:
        _check_all_agents(call, given)
        return Coverage(None)
    if _leaves_scope_open(call, given):
        places = await find_places(call, given.user_id, None)
        return Coverage(await places.chosen(), places)
    return Coverage(await _named_owner(call, given))


async def owner_of(call: Call, given: ExportUserInput) -> Scope | None:
    """The agent or project of an input, or None for all agents. Raises as `coverage_of`."""
    return (await coverage_of(call, given)).owner


async def user_of(call: Call, given: UserInput | EraseUserInput) -> UserScope:
    """As `owner_of`, but a user whom no agent knows is taken for one of the node's own agent."""
    owner = (await coverage_of(call, given)).owner
    return UserScope.of(owner or _own_agent(call), given.user_id)


def _leaves_scope_open(call: Call, given: _AnyInput) -> bool:
    is_named = given.agent_id is not None or given.project is not None
    return not is_named and call.credential.bound is None and _is_officer_without_agent(call)


def _is_officer_without_agent(call: Call) -> bool:
    permissions = call.credential.permissions
    may_audit = call.operation.reads_only and Permission.AUDIT in permissions
    # A connection has InvalidInput in place of an agent if neither it nor its token names one.
    has_no_agent = call.connection_agent is None or type(call.connection_agent) is InvalidInput
    return has_no_agent and (may_audit or Permission.ERASE in permissions)


async def _named_owner(call: Call, given: _AnyInput) -> Scope:
    bound = call.credential.bound
    owner: Scope | str
    if given.project is not None:
        if given.agent_id is not None:
            raise InvalidInput("agent_id and project cannot be combined")
        owner = await find_scope(call, ScopeInput(kind=ScopeKind.PROJECT, id=given.project))
    elif given.agent_id is not None:
        owner = await find_scope(call, ScopeInput(kind=ScopeKind.AGENT, id=given.agent_id))
    elif bound is not None and bound.project_id is not None and _is_officer_without_agent(call):
        owner = bound
    else:
        owner = Scope(ScopeKind.AGENT, call.agent(None).id)
    if isinstance(owner, str):
        raise ScopeErased(ERASED_WITH_AGENT)
    return owner


def _own_agent(call: Call) -> Scope:
    return Scope(ScopeKind.AGENT, call.agent(call.services.reloader.current.agent.name).id)


async def _surveyed(call: Call, given: _AnyInput) -> tuple[Scope | None, Places]:
    """The owner of an input, and what the nodes that it concerns have for the user."""
    owner, places = await coverage_of(call, given)
    return owner, places or await find_places(call, given.user_id, owner)


async def _is_restricted(call: Call, user: UserScope) -> bool:
    return await restriction.is_restricted(call.services.writing, user)


async def _memory_ids(tx: Tx, user: UserScope) -> list[MemoryId]:
    return [row.id for row in await user_scopes.memories(tx, user)]


@operation(
    (Permission.ERASE, Permission.FORGET),
    Route("POST", "/api/erasures/user", (200, 202)),
    view=begun_erasure,
    rate="forget",
    reach="exact",
)
async def erase_user(call: Call, given: EraseUserInput) -> ErasureStatus:
    """Erase everything that an agent or project stores for a user, with its copies on other nodes.

    Returns with the certificate, also for a user without data, once the peers within reach have
    confirmed or have had 20 seconds for that. It fails if there is no certificate after 5 minutes,
    and the erasure then goes on. `confirmed` says whether every node has erased its copies, and
    `complete` whether no other agent has data for the user either. Nothing is erased if a legal
    hold is on the user anywhere in the scope.
    """
    owner, places = await _surveyed(call, given)
    if owner is None:
        covered = await _all_scopes(call, given, places)
    else:
        covered = [UserScope.of(owner, given.user_id)]
    refusal: MnemeshError | None = await _legal_hold(call, covered, places)
    if refusal is not None and not given.dry_run:
        raise refusal
    for_whole_node = owner is None or _leaves_scope_open(call, given)
    if owner is None and not (given.dry_run or given.assert_absent):
        await _refuse_waiting(call, given.user_id, covered)
    group = secrets.token_hex(16) if for_whole_node else None
    try:
        begun = await _erase_each(call, given, covered, group)
    except NoSigningKey as error:
        raise (
            await _without_key(call, covered[0].owner, places) or NoSigningKey(str(error))
        ) from error
    found = begun[0]
    ids = [each.erasure_id for each in begun if each.erasure_id is not None]
    if ids:
        begun = await await_erasures(call.services, ids, wait=given.wait)
        found = begun[0]
    elif len(begun) > 1:  # a dry run
        tiers = {
            name: sum(one.plan["tiers"][name] for one in begun) for name in found.plan["tiers"]
        }
        held = sum(one.plan["held"] for one in begun)
        found = replace(found, plan={**found.plan, "tiers": tiers, "held": held})
    if found.plan and (refusal := refusal or await _without_key(call, covered[0].owner, places)):
        found = replace(found, plan={**found.plan, "refusal": str(refusal)})
    others = await _other_agents(call, given.user_id, covered)
    spellings = await _listable_spellings(call, given.user_id, covered[0].owner)
    found = await with_leftovers(call, found, begun, covered, for_whole_node=for_whole_node)
    return replace(
        found,
        covers=tuple(_owner_text(places, each.owner) for each in covered),
        related=tuple(ids[1:]),
        other_agents=tuple(others),
        other_spellings=tuple(spellings),
        found_nothing=all(each.found_nothing for each in begun),
        confirmed=are_confirmed(each.confirmed for each in begun),
    )


def _check_all_agents(call: Call, given: EraseUserInput | ExportUserInput) -> None:
    """Raises InvalidInput or AccessDenied unless the call may cover all agents."""
    if given.agent_id is not None or given.project is not None:
        raise InvalidInput("all_agents cannot be combined with agent_id or project")
    if call.credential.bound is not None or Permission.ERASE not in call.credential.permissions:
        raise AccessDenied("all_agents requires the permission 'erase' and the scope 'all'")


async def _scopes_of_own_agents(call: Call, user_id: str) -> list[UserScope]:
    own = await trio.to_thread.run_sync(call.services.local.keys.agent_ids)
    return [UserScope.of(Scope(ScopeKind.AGENT, each), user_id) for each in own]


async def _all_scopes(call: Call, given: EraseUserInput, places: Places) -> list[UserScope]:
    """The scopes that together cover the user as far as this node can, else those that have.

    If no agent has ever known the user, the node's own agent gets the certificate that says so.
    """
    services = call.services
    node = services.local
    known = (Scope(ScopeKind.PROJECT, each) for each in sorted(services.access.current.project_ids))
    erasable = [each for each in known if await can_erase(services, each)]
    unread = places.unread_projects()
    of_others = {each.holder.project_id for each in places if not places.is_own(each)}
    projects = [each for each in erasable if each in unread or each.id in of_others]
    found = [UserScope.of(each, given.user_id) for each in projects]
    of_agents = await _scopes_of_own_agents(call, given.user_id)
    for user in of_agents:
        its_places = [each for each in places if each.is_within(user.owner)]
        if its_places and all(any(map(each.is_within, projects)) for each in its_places):
            continue
        has_data = await services.db.read(users.may_have_data, node, user)
        if has_data or await backup_keys.has_keys(services.erasure, user):
            found.append(user)
    if not found:
        every = [*(UserScope.of(each, given.user_id) for each in erasable), *of_agents]
        found = [each for each in every if await services.db.read(users.last_erasure, node, each)]
    return found or [UserScope.of(_own_agent(call), given.user_id)]


async def _refuse_waiting(call: Call, user_id: str, covered: list[UserScope]) -> None:
    """Have the agents with nothing to erase refuse the user's turns that are on their way."""
    for each in await _scopes_of_own_agents(call, user_id):
        if each not in covered:
            await call.services.db.transact(users.refuse_waiting, call.services.local, each)


async def _legal_hold(call: Call, covered: list[UserScope], places: Places) -> HoldInForce | None:
    """The refusal for a user who is held in one of these scopes, on any node."""
    services = call.services
    in_scope = [each for each in places if any(each.is_within(x.owner) for x in covered)]
    holding = {each.node_id for each in in_scope if each.holder.is_user_held}
    for user in covered:
        if await services.db.read(_is_held, services.local.handle(user)):
            holding.add(services.local.node_id)
    if holding:
        return HoldInForce(
            f"a legal hold covers this user on {', '.join(node_labels(services, holding))}, so "
            "nothing is erased until it is released"
        )
    return None


async def _without_key(call: Call, owner: Scope, places: Places) -> MnemeshError | None:
    """The refusal for a project or for an agent of another node, if this node lacks its key."""
    services = call.services
    if await can_erase(services, owner):
        return None
    if project := services.access.current.projects.get(owner.id):
        holders = " or ".join(key_holder_names(services, project)) or "a key holder"
        return NoSigningKey(
            f"only a node with the key of the project {project.name} can erase a user for all of "
            f"its agents, so nothing was erased. Make this call on {holders}, or give this "
            "node the key there with `mnemesh project holder add`"
        )
    if homes := node_labels(services, places.homes(owner)):
        return NoSigningKey(
            f"only its own node can erase a user of {_owner_text(places, owner)}, so nothing was "
            f"erased. Make this call on {' or '.join(homes)}"
        )
    if isinstance(services.agents.missing(id_text(owner.id)), ScopeErased):  # under a legal hold
        return ScopeErased(ERASED_WITH_AGENT)
    return None


async def _is_held(tx: Tx, user: Handle) -> bool:
    row = await scopes.by_handle(tx, ScopeKind.USER, user)
    return row is not None and await erasures.scope_hold(tx, row.scope_id) is not None


def _owner_text(places: Places, owner: Scope) -> str:
    described = places.describe(owner)
    return f"the {described.kind} {described.name}"


async def _erase_each(
    call: Call, given: EraseUserInput, covered: list[UserScope], group: str | None
) -> list[ErasureStatus]:
    """Begin the erasures. Where there can be several, each has a request id of its own."""
    begun = []
    for user in covered:
        request_id = given.request_id
        if request_id and (given.all_agents or len(covered) > 1):
            request_id = f"{request_id[:160]}/{user.owner.id.hex()}"
        begun.append(await _erase(call, replace(given, request_id=request_id), user, group))
    return begun


async def _other_agents(call: Call, user_id: str, covered: list[UserScope]) -> list[str]:
    """The agents with data for the user outside these scopes, if the credential may know them."""
    credential = call.credential
    services = call.services
    if credential.bound is not None or credential.permissions.isdisjoint(READERS):
        return []
    left = {
        agent_id
        for agent_id, project_id in await services.db.read(users.owners, user_id)
        if not any(user.covers(agent_id, project_id, user_id) for user in covered)
    }
    return sorted(agent_name(services, one) for one in left)


async def _listable_spellings(call: Call, user_id: str, owner: Scope) -> list[str]:
    """The other spellings of an id that is erased for `owner`, as far as the caller may list them.

    An officer finds every user within the token's scope. A token with only `all_users` lists an
    agent's users, except the restricted ones.
    """
    permissions = call.credential.permissions
    bound = call.credential.bound
    db = call.services.db
    if permissions.isdisjoint((Permission.ERASE, Permission.ALL_USERS)):
        return []
    if Permission.ERASE in permissions:
        return await other_spellings(db, user_id, None if bound is None else bound.id)
    found = await other_spellings(db, user_id, owner.id)
    return [each for each in found if not await _is_restricted(call, UserScope.of(owner, each))]


async def _erase(
    call: Call, given: EraseUserInput, user: UserScope, group: str | None
) -> ErasureStatus:
    db = call.services.db
    if Permission.ERASE not in call.credential.permissions:
        if given.project is not None or given.subject_request is not None:
            raise AccessDenied("project and subject_request require the permission 'erase'")
        ids = await db.read(_memory_ids, user)
        restricted = await db.read(restrictions.among, ids)
        if restricted or await _is_restricted(call, user):
            raise Conflict("only an admin or officer can erase this user now")
    request = await read_request(call, given, user)
    request = replace(request, assert_absent=given.assert_absent, group=request.group or group)
    return await start_erasure(call, request)


async def _checked_copies(
    call: Call, user: UserScope, recorded: Sequence[PeerCopies]
) -> list[PeerCopies]:
    """The copies at members; where this node's records leave a doubt, the member is asked."""
    in_doubt = [each.peer_id for each in recorded if each.possible]
    answers = await ask_holdings(call.services.mesh, in_doubt, user.digest, user.owner.id)
    checked = []
    for copies in recorded:
        answer = answers.get(copies.peer_id)
        if answer is None or isinstance(answer, NotAnswered):
            checked.append(copies)
        elif stored := sum(each.shared for each in answer.holders):
            checked.append(PeerCopies(copies.peer_id, stored, 0))
    return checked


async def _holds_on(tx: Tx, digest: bytes) -> list[LegalHold]:
    """The open holds that name a user, for any agent or project."""
    found = []
    for order in await orders.select(tx, kind="hold", user=digest):
        for hold in await holds.page(tx, hold_id=order.number, released=False):
            found.append(msgspec.convert(hold, LegalHold, from_attributes=True))
    return found


async def _count_rows(tx: Tx, user: UserScope) -> dict[str, int]:
    counted = {
        f"pg.{table.name}": await user_scopes.count_rows(tx, table.name, user)
        for table in user_tables(await check_catalog(tx))
    }
    return {name: n for name, n in counted.items() if n}


@operation(
    READERS, Route("POST", "/api/users/report"), rate="admin", reach="exact", reads_only=True
)
async def report_user(call: Call, given: UserInput) -> UserReport:
    """What this node holds for a user, who may read it, and how long it is kept."""
    owner, places = await _surveyed(call, given)
    user = UserScope.of(owner or _own_agent(call), given.user_id)
    services = call.services
    node = services.local
    db = services.db
    now = node.wall()
    ids = await db.read(_memory_ids, user)
    found = await db.read(holdings.inventory, None, ids, now, node.node_id)
    found = structs.replace(found, copies=await _checked_copies(call, user, found.copies))
    if call.credential.bound is None:  # a hold covers the user even where they have no data yet
        placed = await db.read(_holds_on, user.digest)
        every = {each.hold_id: each for each in (*found.holds, *placed)}
        found = structs.replace(found, holds=[*every.values()])
    readers = find_viewers(services.agents, found.groups)
    periods = reported_periods(
        services.index,
        services.reloader.current,
        found,
        sees_whole_node=call.credential.bound is None,
    )
    held = describe_holdings(call, found, readers, periods, partial(agent_name, services))
    unread = {*places.doubts()}
    if owner is None:
        unread |= {
            x for x in places.answers if x != node.node_id and not places.has_nothing(x, None)
        }
    elif node.keys.has_agent(owner.id) and not _leaves_scope_open(call, given):
        unread.clear()  # they can have only copies
    return UserReport(
        **structs.asdict(held),
        user_id=given.user_id,
        node_id=node.node_id.hex(),
        at=iso_time(now),
        since=iso_time(min((each.oldest for each in found.groups), default=None)),
        restricted=await _is_restricted(call, user),
        records=await db.read(_count_rows, user),
        erasures=await past_erasures(call, await db.read(read_erasures, node.handle(user))),
        proof=user.proof(node.scopes.handle_key).hex(),
        other_agents=await _other_agents(call, given.user_id, [user]),
        other_nodes=node_labels(services, places.homes(user.owner)),
        unread=node_labels(services, unread),
    )


async def _exported_scopes(call: Call, given: ExportUserInput) -> list[UserScope]:
    """The scopes of an export, once the node has stored what waits in its buffers."""
    owner = await owner_of(call, given)
    await call.services.store_waiting()
    if owner is not None:
        return [UserScope.of(owner, given.user_id)]
    agents = {agent_id for agent_id, _ in await call.services.db.read(users.owners, given.user_id)}
    return [UserScope.of(Scope(ScopeKind.AGENT, each), given.user_id) for each in sorted(agents)]


@operation(
    Permission.ERASE,
    Route("POST", "/api/users/export", answers=(NDJSON,)),
    rate="admin",
    reach="exact",
)
async def export_user(call: Call, given: ExportUserInput) -> Reply[ExportLine]:
    """Export the memories that this node holds for a user, private and restricted ones too.

    For an access request, use `copy_user`, which has all records of all nodes.
    """
    db = call.services.db
    covered = await _exported_scopes(call, given)
    ids = [one for user in covered for one in await db.read(_memory_ids, user)]

    graphs = [
        graph
        for user in covered
        for graph in await db.read(related_rows.graphs_of_user, given.user_id, user.owner.id)
    ]
    own = set(ids)

    async def pages() -> AsyncGenerator[list[Memory]]:
        for start in range(0, len(ids), MAX_IDS):
            yield await db.read(exportable, ids[start : start + MAX_IDS])

    async def leaving(tx: Tx, wanted: list[MemoryId]) -> list[Memory]:
        return await exportable(tx, [each for each in wanted if each in own])

    async def lines() -> AsyncGenerator[bytes]:
        call.set_database_caller()  # another task streams the response
        async with (
            aclosing(pages()) as read,
            aclosing(export_lines(call.services, read, graphs, leaving)) as pieces,
        ):
            async for found in pieces:
                call.authority.check(call.credential)  # raises when it was revoked meanwhile
                yield found

    return Reply(stream=lines(), media_type=NDJSON)


@operation(
    Permission.ERASE,
    Route("POST", "/api/users/records", answers=(NDJSON,)),
    rate="admin",
    reach="exact",
)
async def export_user_records(call: Call, given: ExportUserInput) -> Reply[UserRecord]:
    """Export the rows that an erasure of the user would delete here and `export_user` omits.

    They are deleted memories, earlier texts, logged queries, sessions, proposals and so on.
    """
    db = call.services.db
    covered = await _exported_scopes(call, given)
    pages = [page for user in covered for page in await db.read(user_records.planned, user)]

    async def lines() -> AsyncGenerator[bytes]:
        call.set_database_caller()  # another task streams the response
        for tier, rids in pages:
            call.authority.check(call.credential)  # raises when it was revoked meanwhile
            if found := await db.read(records_of, tier, rids, given.user_id):
                yield b"".join(encode(each) + b"\n" for each in found)

    return Reply(stream=lines(), media_type=NDJSON)
