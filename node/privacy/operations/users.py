"""One end user's data, by their id: erase, report and export it.

The id is always in the request's body, never in its path, which proxies log.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from dataclasses import dataclass, replace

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
from node.privacy.operations.names import key_holder_names
from node.privacy.operations.results import begun_erasure
from node.privacy.operations.user_lines import UserRecord, exportable, records_of
from node.privacy.operations.waiting import await_erasures
from node.privacy.periods import reported_periods
from node.privacy.spellings import other_spellings
from node.privacy.viewers import find_viewers
from storage.errors import Conflict, InvalidInput, ScopeErased
from storage.model import Memory, MemoryId, Scope, ScopeKind, id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.deletion import holdings, user_scopes
from storage.rows.deletion.holdings import PeerCopies
from storage.rows.knowledge import related_rows
from storage.rows.privacy import restrictions
from storage.user_scope import UserScope


@dataclass(slots=True, kw_only=True)
class UserInput(Input):
    """A user of one agent, or of all agents in a `project`."""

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

    `all_agents` begins one erasure for each agent of this node that has data for the user.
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


async def user_of(call: Call, given: UserInput | EraseUserInput) -> UserScope:
    """The scope of an input. Raises InvalidInput, NotFound, AccessDenied, ScopeErased."""
    owner: Scope | str
    if given.project is not None:
        if given.agent_id is not None:
            raise InvalidInput("agent_id and project cannot be combined")
        owner = await find_scope(call, ScopeInput(kind=ScopeKind.PROJECT, id=given.project))
    elif given.agent_id is not None:
        owner = await find_scope(call, ScopeInput(kind=ScopeKind.AGENT, id=given.agent_id))
    elif isinstance(given, EraseUserInput) and given.all_agents:
        # No agent knows the user, so the node's own agent gets the certificate that says so.
        own = call.agent(call.services.reloader.current.agent.name)
        owner = Scope(ScopeKind.AGENT, own.id)
    else:
        owner = Scope(ScopeKind.AGENT, call.agent(None).id)
    if isinstance(owner, str):
        raise ScopeErased("the agent was erased, with all its users")
    return UserScope.of(owner, given.user_id)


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
    `complete` whether no other agent has data for the user either.
    """
    covered = await _users_of_agents(call, given) if given.all_agents else []
    if covered:
        begun = await _erase_each(call, given, covered)
    else:
        covered = [await user_of(call, given)]
        begun = [await _erase(call, given, covered[0])]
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
    others = await _other_agents(call, given.user_id, covered)
    spellings = await _listable_spellings(call, given.user_id, covered[0].owner)
    found = await with_leftovers(call, found, begun, covered, for_whole_node=given.all_agents)
    return replace(
        found,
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


async def _users_of_agents(call: Call, given: EraseUserInput) -> list[UserScope]:
    """The user's scope for each agent of this node that has data for them, else had some."""
    _check_all_agents(call, given)
    node = call.services.local
    db = call.services.db
    await call.services.store_waiting()
    own = await trio.to_thread.run_sync(node.keys.agent_ids)
    every = [UserScope.of(Scope(ScopeKind.AGENT, each), given.user_id) for each in own]
    found = [
        each
        for each in every
        if await db.read(users.may_have_data, node, each)
        or await backup_keys.has_keys(call.services.erasure, each)
    ]
    found = found or [each for each in every if await db.read(users.last_erasure, node, each)]
    for each in () if given.dry_run or given.assert_absent else every:
        if each not in found:
            await db.transact(users.refuse_waiting, node, each)
    return found


async def _erase_each(
    call: Call, given: EraseUserInput, scopes: list[UserScope]
) -> list[ErasureStatus]:
    """Begin the erasures. A legal hold for one agent does not keep the others from erasing."""
    begun = []
    held = []
    group = secrets.token_hex(16)
    for user in scopes:
        request_id = given.request_id and f"{given.request_id[:160]}/{user.owner.id.hex()}"
        try:
            begun.append(await _erase(call, replace(given, request_id=request_id), user, group))
        except HoldInForce:
            held.append(call.services.agents.label(user.owner.id))
    if held:
        raise HoldInForce(
            f"a legal hold covers the user for {', '.join(held)} (see `mnemesh hold list`); the "
            f"erasure has begun for {len(begun)} of {len(scopes)} agents"
        )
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
    return sorted(services.agents.display_name(one) or id_text(one) for one in left)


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
    call: Call, given: EraseUserInput, user: UserScope, group: str | None = None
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
    try:
        return await start_erasure(call, request)
    except NoSigningKey as error:
        project = call.services.access.current.projects.get(user.owner.id)
        if project is None:
            raise
        holders = " or ".join(key_holder_names(call.services, project)) or "a key holder"
        raise NoSigningKey(
            f"nothing was erased: only a node with the key of the project {project.name} can erase "
            f"a user for all of its agents. Make this call on {holders}, or give this node the key "
            "there with `mnemesh project holder add`"
        ) from error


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
    user = await user_of(call, given)
    services = call.services
    node = services.local
    db = services.db
    now = node.wall()
    ids = await db.read(_memory_ids, user)
    found = await db.read(holdings.inventory, None, ids, now, node.node_id)
    found = structs.replace(found, copies=await _checked_copies(call, user, found.copies))
    readers = find_viewers(services.agents, found.groups)
    periods = reported_periods(
        services.index,
        services.reloader.current,
        found,
        sees_whole_node=call.credential.bound is None,
    )
    return UserReport(
        **structs.asdict(describe_holdings(call, found, readers, periods, services.agents.label)),
        user_id=given.user_id,
        node_id=node.node_id.hex(),
        at=iso_time(now),
        since=iso_time(min((each.oldest for each in found.groups), default=None)),
        restricted=await _is_restricted(call, user),
        records=await db.read(_count_rows, user),
        erasures=await past_erasures(call, await db.read(read_erasures, node.handle(user))),
        proof=user.proof(node.scopes.handle_key).hex(),
        other_agents=await _other_agents(call, given.user_id, [user]),
    )


async def owner_of(call: Call, given: ExportUserInput) -> Scope | None:
    """The agent or project of an input, or None for all agents. Raises as `user_of`."""
    if given.all_agents:
        _check_all_agents(call, given)
        return None
    return (await user_of(call, given)).owner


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
    scopes = await _exported_scopes(call, given)
    ids = [one for user in scopes for one in await db.read(_memory_ids, user)]

    graphs = [
        graph
        for user in scopes
        for graph in await db.read(related_rows.graphs_of_user, given.user_id, user.owner.id)
    ]
    own = set(ids)

    async def pages() -> AsyncIterator[list[Memory]]:
        for start in range(0, len(ids), MAX_IDS):
            yield await db.read(exportable, ids[start : start + MAX_IDS])

    async def leaving(tx: Tx, wanted: list[MemoryId]) -> list[Memory]:
        return await exportable(tx, [each for each in wanted if each in own])

    async def lines() -> AsyncGenerator[bytes]:
        call.set_database_caller()  # another task streams the response
        async for found in export_lines(call.services, pages(), graphs, leaving):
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
    scopes = await _exported_scopes(call, given)
    pages = [page for user in scopes for page in await db.read(user_records.planned, user)]

    async def lines() -> AsyncGenerator[bytes]:
        call.set_database_caller()  # another task streams the response
        for tier, rids in pages:
            call.authority.check(call.credential)  # raises when it was revoked meanwhile
            if found := await db.read(records_of, tier, rids, given.user_id):
                yield b"".join(encode(each) + b"\n" for each in found)

    return Reply(stream=lines(), media_type=NDJSON)
