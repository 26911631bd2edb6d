"""Delete, forget (delete permanently) and recover an agent's memories, by id or by filters."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, ClassVar, Final, TypeAlias

import msgspec
from msgspec import UNSET
from pydantic import Field

from mnemesh.assistants.forgetting import FOLDER as HOOKS_FOLDER
from mnemesh.assistants.forgetting import mark_for_hooks
from node.access.authority import authorize
from node.access.tokens import Permission
from node.api.inputs import (
    AllUsers,
    Id,
    Input,
    Name,
    NonBlank,
    StorableText,
    User,
    described,
)
from node.api.operation import Call, operation
from node.api.results import Omittable, Result
from node.api.route import Reply, Route
from node.memory import forget as forgetting
from node.memory.context import WriteContext
from node.memory.forget import (
    MAX_IDS,
    checked_filters,
    count_matching,
    count_to_forget,
    current_among,
    forget_matching,
    soft_delete,
    soft_delete_matching,
)
from node.memory.operations.reads import GetInput
from node.memory.operations.results import ChangedMemory, HitInfo, changed_memory, hit_info
from node.memory.reads import present_ids
from node.memory.writing.queued_writes import mark_filters
from node.search import recall as searching
from node.search.operations.recall import OwnFilters, recall, resolve_own_filters
from node.search.query import MAX_QUERY_CHARACTERS, RecallQuery
from node.search.recall import RecallResult
from storage.errors import InvalidInput
from storage.filters import Filters
from storage.model import AgentProfile, Memory, MemoryId, MemoryKind, id_text
from storage.users import GENERAL, UserView

MAX_COUNT: Final = 100_000
"""Maximum matches that a dry run counts."""
MAX_CANDIDATES: Final = 10
"""Maximum similar memories returned for a `query`."""


@dataclass(slots=True, kw_only=True)
class DeletionInput(Input):
    """The memories to delete: `id`, `ids`, or all of the agent's that match `filters`.

    A `query` deletes nothing and returns similar memories. `dry_run` only counts what `filters`
    would remove. They match the memories of `user_id`, or else only the general ones, unless
    `all_users` is set.
    """

    RULES: ClassVar[Mapping[str, Any]] = {
        "oneOf": [{"required": [name]} for name in ("id", "ids", "query", "filters")],
        "dependentRequired": {"dry_run": ["filters"]},
    }

    id: Id | None = None
    ids: Annotated[list[Id], described(minItems=1, maxItems=MAX_IDS)] | None = None
    query: (
        Annotated[NonBlank, Field(min_length=1), described(maxLength=MAX_QUERY_CHARACTERS)] | None
    ) = None
    filters: Annotated[OwnFilters, described(minProperties=1)] | None = None
    dry_run: bool = False
    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers = False
    reason: Annotated[StorableText, Field(max_length=1024)] | None = None


class DeletionResult(msgspec.Struct, frozen=True):
    """Ids deleted by this call (`done`) or earlier (`already`); a legal hold keeps `held`."""

    done: tuple[MemoryId, ...]
    already: tuple[MemoryId, ...]
    held: tuple[MemoryId, ...] = ()
    current_again: Sequence[MemoryId] = ()


class MatchCount(msgspec.Struct, frozen=True):
    """The number of deleted memories, which a dry run counts up to MAX_COUNT."""

    count: int
    dry_run: bool
    of_users: int = 0
    current_again: Sequence[MemoryId] = ()


Deletion: TypeAlias = DeletionResult | MatchCount | RecallResult


class DeletedIds(Result):
    """Memories deleted by this call, or `already` before it."""

    deleted: list[str]
    already: list[str]
    current_again: Omittable[list[str]] = UNSET  # what they had replaced


class ForgottenIds(Result):
    """Memories forgotten by this call, or `already` before it; a legal hold keeps those `held`."""

    forgotten: list[str]
    already: list[str]
    held: Omittable[list[str]] = UNSET
    current_again: Omittable[list[str]] = UNSET  # what they had replaced


class Candidates(Result):
    """The memories that are most similar to a `query`; nothing was deleted."""

    dry_run: bool
    candidates: list[HitInfo]
    limit: int


class Matches(Result):
    """How many memories the filters removed; a dry run counts up to `limit`.

    A forget also counts the claims and earlier versions that go with the matches.
    `of_users` further ones match too, but were left alone because the call names no user. Only a
    credential with the permission `all_users` gets that number.
    """

    count: int
    dry_run: Omittable[bool] = UNSET
    limit: Omittable[int] = UNSET
    of_users: Omittable[int] = UNSET
    current_again: Omittable[list[str]] = UNSET  # what they had replaced; not in a dry run


def _texts_if_any(ids: Sequence[MemoryId]) -> Omittable[list[str]]:
    return [*map(id_text, ids)] or UNSET


def _deleted(call: Call, given: DeletionInput, done: Deletion) -> DeletedIds | Matches | Candidates:
    if not isinstance(done, DeletionResult):
        return _matched(call, done)
    return DeletedIds(
        [*map(id_text, done.done)], [*map(id_text, done.already)], _texts_if_any(done.current_again)
    )


@operation(
    Permission.FORGET,
    Route("POST", "/api/memory/delete"),
    view=_deleted,
    counted=True,
    reach="within",
    idempotent=True,
)
async def delete(call: Call, given: DeletionInput) -> Deletion:
    """Delete memories, which can be recovered for a time; peers delete their copies at once."""
    agent = call.agent(given.agent_id)
    if given.query is not None or given.filters is not None:
        return await _delete_matching(call, agent, given, soft_delete_matching, with_deleted=False)
    ids = await _ids(call, agent, given)
    tell_hooks(call, agent)
    context = call.services.writing
    replaced: set[MemoryId] = set()
    deleted_now = await soft_delete(
        context, agent, ids, actor=call.credential.actor, reason=given.reason, replaced=replaced
    )
    deleted = set(deleted_now)
    already = tuple(each for each in ids if each not in deleted)
    current = await current_among(context, agent, replaced)
    return DeletionResult(tuple(deleted_now), already, current_again=current)


def _forgotten(
    call: Call, given: DeletionInput, done: Deletion
) -> ForgottenIds | Matches | Candidates:
    if not isinstance(done, DeletionResult):
        return _matched(call, done)
    return ForgottenIds(
        [*map(id_text, done.done)],
        [*map(id_text, done.already)],
        _texts_if_any(done.held),
        _texts_if_any(done.current_again),
    )


@operation(
    Permission.FORGET,
    Route("POST", "/api/memory/forget"),
    view=_forgotten,
    counted=True,
    reach="within",
    idempotent=True,
)
async def forget(call: Call, given: DeletionInput) -> Deletion:
    """Remove memories permanently, here and at every peer.

    A user's memory takes its earlier versions along. If a memory has no user, what it has replaced
    is current again.
    """
    agent = call.agent(given.agent_id)
    if given.query is not None or given.filters is not None:
        await call.services.spool.catch_up()
        return await _delete_matching(call, agent, given, _forget_with_queued, with_deleted=True)
    ids = await _ids(call, agent, given)
    tell_hooks(call, agent)
    context = call.services.writing
    replaced: set[MemoryId] = set()
    result = await forgetting.forget(
        context, agent, ids, actor=call.credential.actor, reason=given.reason, replaced=replaced
    )
    already = frozenset(result.already)
    # `gone` includes the memories that went with the requested ones.
    done = tuple(each for each in dict.fromkeys((*ids, *result.gone)) if each not in already)
    current = await current_among(context, agent, replaced)
    return DeletionResult(done, result.already, result.kept, current)


async def _forget_with_queued(
    context: WriteContext, agent: AgentProfile, filters: Filters, **options: Any
) -> int:
    """As `forget_matching`, and also for the matching writes that still wait in a spool."""
    checked_filters(agent, filters)
    await mark_filters(context, agent, filters)
    return await forget_matching(context, agent, filters, **options)


def _recovered(call: Call, given: GetInput, memory: Memory) -> Reply[ChangedMemory]:
    return changed_memory(call, given.id, memory)


@operation(
    Permission.RECOVER,
    Route("POST", "/api/memory/recover"),
    view=_recovered,
    rate="modify",
    counted=True,
    reach="within",
)
async def recover(call: Call, given: GetInput) -> Memory:
    """Restore a deleted memory."""
    agent = call.agent(given.agent_id)
    (memory_id,) = await present_ids(call.services.index, agent, [given.id])
    return await forgetting.recover(
        call.services.writing, agent, memory_id, actor=call.credential.actor
    )


async def _delete_matching(
    call: Call,
    agent: AgentProfile,
    given: DeletionInput,
    remove: Callable[..., Awaitable[int]],
    *,
    with_deleted: bool,
) -> MatchCount | RecallResult:
    """Apply `remove` to the memories that match the filters, or search for the `query`.

    `with_deleted`: `remove` forgets, and so also applies to soft-deleted memories.
    """
    if given.query is not None:
        _check_exclusive(given, "query")
        return await _candidates(call, agent, given.query)
    _check_exclusive(given, "filters")
    wanted = await resolve_own_filters(call, agent, given.filters)
    context = call.services.writing
    if given.dry_run:
        call.spend("recall")
        if with_deleted:
            count = await count_to_forget(context, agent, wanted, MAX_COUNT)
        else:
            count = await count_matching(context, agent, wanted, MAX_COUNT, deleted=False)
        of_users = await _count_left_out(call, agent, wanted, with_deleted=with_deleted)
        return MatchCount(count, dry_run=True, of_users=of_users)
    call.spend("batchForget")
    tell_hooks(call, agent)
    replaced: set[MemoryId] = set()
    count = await remove(
        context,
        agent,
        wanted,
        actor=call.credential.actor,
        reason=given.reason,
        replaced=replaced,
        check=lambda: call.current(agent.id),
    )
    of_users = await _count_left_out(call, agent, wanted, with_deleted=with_deleted)
    current = await current_among(context, agent, replaced)
    return MatchCount(count, dry_run=False, of_users=of_users, current_again=current)


def tell_hooks(call: Call, agent: AgentProfile) -> None:
    """Leave the mark by which the hooks of a coding assistant recognise a request to forget."""
    services = call.services
    if not os.path.isdir(f"{services.workspace.root}/{HOOKS_FOLDER}"):  # noqa: PTH112 - faster
        return
    is_default = agent.name == services.reloader.current.agent.name  # hooks need not name it
    with services.local.health.attempt("forget mark"):
        for name in (agent.name, None) if is_default else (agent.name,):
            mark_for_hooks(str(services.workspace.root), name, agent.user_id)


async def _count_left_out(
    call: Call, agent: AgentProfile, wanted: Filters, *, with_deleted: bool
) -> int:
    """The number of users' memories that a call for the general ones would also match."""
    if agent.users != GENERAL or Permission.ALL_USERS not in call.credential.permissions:
        return 0
    for_users = replace(agent, users=UserView(general=False, all_users=True))
    return await count_matching(
        call.services.index, for_users, wanted, MAX_COUNT, deleted=with_deleted
    )


async def _candidates(call: Call, agent: AgentProfile, query: str) -> RecallResult:
    authorize(call.credential, recall)
    call.spend("recall")
    # CELL: memories as the agent stored them, not summaries.
    own = Filters(agents=frozenset((agent.id,)), kinds=frozenset((MemoryKind.CELL,)))
    owner = agent if agent.users.all_users else agent.for_user(agent.user_id)
    similar = RecallQuery(query, owner, MAX_CANDIDATES, own, all_matches=True)
    return await searching.recall(call.services.search, similar)


def _check_exclusive(given: DeletionInput, name: str) -> None:
    for other in ("ids", "id", "query", "filters"):
        if other != name and getattr(given, other) is not None:
            raise InvalidInput(f"{name} and {other} cannot be combined")
    if given.dry_run and name != "filters":
        raise InvalidInput("dry_run requires a filter")


async def _ids(call: Call, agent: AgentProfile, given: DeletionInput) -> list[MemoryId]:
    """The distinct ids in order. One and several ids have different rate limits."""
    if (given.id is None) == (given.ids is None):
        raise InvalidInput("id or ids is required")
    if given.dry_run:
        raise InvalidInput("dry_run requires a filter")
    ids = given.ids if given.id is None else [given.id]
    call.spend("forget" if len(ids or ()) == 1 else "batchForget")
    return list(dict.fromkeys(await present_ids(call.services.index, agent, ids or ())))


def _matched(call: Call, found: MatchCount | RecallResult) -> Matches | Candidates:
    if isinstance(found, RecallResult):
        hits = [hit_info(call.services, hit) for hit in found.hits]
        return Candidates(dry_run=True, candidates=hits, limit=MAX_CANDIDATES)
    if found.dry_run:
        return Matches(found.count, dry_run=True, limit=MAX_COUNT, of_users=found.of_users or UNSET)
    current = _texts_if_any(found.current_again)
    return Matches(found.count, of_users=found.of_users or UNSET, current_again=current)
