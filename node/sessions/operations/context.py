"""The context for a prompt, and the profile of a user."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import UTC
from typing import Annotated, Final, Literal

import trio
from msgspec import UNSET
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    WHOLE,
    AsOf,
    DeadlineMs,
    Flag,
    Input,
    LocalTime,
    Name,
    StorableText,
    User,
    clamped,
    described,
)
from node.api.operation import Call, Operation
from node.api.results import Omittable, Result, Time
from node.api.route import Route
from node.knowledge.traversal import walk_from
from node.memory.settings import RecallReach
from node.search.operations.recall import HitFilters, RecallInput, filters_of, recall_memories
from node.search.operations.results import MeshSummary, mesh_summary
from node.search.query import MAX_LIMIT, reads_graph
from node.search.recall import RecallResult
from node.sessions.context import (
    Background,
    Wanted,
    fill,
    fill_profile,
    is_own_turn,
    logged,
    read_background,
)
from node.sessions.entries import Entries
from node.sessions.operations.sessions import Key
from node.sessions.packing import HEADINGS, Entry, Section
from node.sessions.profile import profile_of, read_rows
from node.sessions.small_talk import asks_about_last_session, is_pleasantry
from node.sessions.store import session_key
from node.sessions.tokens import tokenizer
from storage.errors import ungrouped
from storage.filters import Filters
from storage.model import AgentProfile, id_text, iso_time
from storage.rows.sessions import Session

MIN_TOKENS: Final = 50
MAX_TOKENS: Final = 32_000
TOKENS_PER_HIT: Final = 33
"""A recall asks for one hit per so many tokens of the budget."""
MIN_HITS: Final = 20
PROMPT_END: Final = 4_000
"""Characters at each end of a long prompt that are searched for."""
MAX_EXCLUDED: Final = 5_000


@dataclass(slots=True, kw_only=True)
class ContextInput(Input):
    """The prompt, usually the user's last message, and the budget for its context.

    With `session` the context is recorded in that session. `own_turns: false` leaves out its turns
    since its last summary, which the model already has; without `repository`, the profile still
    quotes them. `sections` selects parts of the context. `exclude` has the keys of parts that the
    model still has from earlier contexts; their room is not filled again. With `repository`,
    conversations from other repositories contribute only what the user said about themselves.
    `filters`, `as_of`, `reach`, `now`, `folder` and `deadline_ms` are as for a recall; dates are in
    the zone of `now`.
    """

    query: StorableText = ""
    max_tokens: Annotated[int, Field(ge=MIN_TOKENS, le=MAX_TOKENS), WHOLE] = 1_000
    agent_id: Name | None = None
    user_id: User = None
    include_general: Flag = True
    session: Key | None = None
    own_turns: Flag = True
    sections: (
        Annotated[list[Section], Field(min_length=1), described(maxItems=len(HEADINGS))] | None
    ) = None
    reach: RecallReach | None = None
    now: LocalTime = None
    folder: Annotated[StorableText, Field(max_length=4_096)] = ""
    deadline_ms: DeadlineMs = None
    filters: HitFilters = field(default_factory=HitFilters)
    as_of: AsOf = None
    repository: Name | None = None
    exclude: Annotated[list[Name], Field(max_length=MAX_EXCLUDED)] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class ProfileInput(Input):
    """The user; without one, the person who talks to an agent that has no users.

    `as_of` gives the profile of that time. Dates are in the zone of `now`. `repository` is as for
    a context.
    """

    agent_id: Name | None = None
    user_id: User = None
    max_tokens: Annotated[int, clamped(4_000, MIN_TOKENS, MAX_TOKENS)] = 4_000
    as_of: AsOf = None
    now: LocalTime = None
    repository: Name | None = None


class ContextPart(Result):
    """An entry of a context. `label` is its speaker, or the path of a claim.

    `id` is null for a summary that quotes several memories. `key` identifies the entry for
    `exclude`. `agent` and `node` name the author of another agent's memory.
    """

    section: str
    id: str | None
    content: str
    label: str | None
    created_at: Time | None
    score: float | None
    key: Omittable[str] = UNSET
    agent: Omittable[str] = UNSET
    node: Omittable[str] = UNSET


class PromptContext(Result):
    """The `text` for a prompt, which is empty if nothing is known, and its `parts` by priority.

    `omitted` constraints, profile entries and hits did not fit. `degraded` names searches that
    failed or were late.
    """

    text: str
    tokens: int
    parts: list[ContextPart]
    omitted: int
    degraded: list[str]
    mesh: Omittable[MeshSummary] = UNSET


class ProfileEntry(Result):
    """An entry of a profile. To correct or remove it, change or forget the memory `memory_id`.

    A `statement` quotes that memory. `source_id` differs from `memory_id` only for a `claim` that
    was extracted from another memory.
    """

    kind: Literal["constraint", "pinned", "claim", "statement"]
    content: str
    label: str | None
    memory_id: str
    source_id: str
    created_at: Time


class UserProfile(Result):
    """The `text` for a prompt, which is empty if nothing is known, and its `entries` by date.

    `omitted` entries did not fit.
    """

    text: str
    tokens: int
    entries: list[ProfileEntry]
    omitted: int


async def build_context(call: Call, given: ContextInput) -> PromptContext:
    """What a model should know to answer a prompt, as one text within a budget of tokens."""
    services, memory = call.services, call.services.memory
    agent = call.viewer(given.agent_id)
    key = None if given.session is None else session_key(agent, given.session)
    await _prepare(call)
    asked = _recall_input(agent, given)
    entries, filters = Entries(memory, agent, given.repository), filters_of(call, agent, asked)
    is_requested = given.sections is not None or asks_about_last_session(given.query)
    wanted = Wanted(
        asked.query,
        given.max_tokens,
        given.sections or HEADINGS,
        given.own_turns,
        (given.now and given.now.tzinfo) or UTC,
        filters,
        is_requested or not given.query.strip(),
        frozenset(given.exclude),
    )
    read: list[Background] = []

    async def read_meanwhile() -> None:
        read.append(await read_background(entries, key, wanted))

    with ungrouped():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read_meanwhile)
            await trio.lowlevel.checkpoint()  # lets it send its queries before the search runs
            found = await _with_own(call, asked, await _recall(call, agent, asked))
    (background,) = read
    session = background.session
    may_write = Permission.REMEMBER in call.credential.permissions and services.agents.get(agent.id)
    if key is not None and session is None and may_write:
        session = await services.sessions.start(key)
    if session is not None and not given.own_turns:
        found = await _with_earlier(call, asked, found, session)
    packing, omitted = await fill(entries, background, found, wanted)
    if session is not None and may_write:
        services.sessions.record(logged(session, packing, found, memory.now()))
    parts = [_part(entries, each) for each in packing.entries]
    mesh = UNSET if found.mesh is None else mesh_summary(found, found.mesh, explain=False)
    return PromptContext(packing.text(), packing.tokens, parts, omitted, [*found.degraded], mesh)


async def show_profile(call: Call, given: ProfileInput) -> UserProfile:
    """What is known about a user whatever the prompt, as a text and as data."""
    memory, agent = call.services.memory, call.viewer(given.agent_id)
    await _prepare(call)
    entries = Entries(memory, agent.for_user(agent.user_id), given.repository)
    filters = Filters(as_of=given.as_of, repository=given.repository)
    rows = await memory.db.read(read_rows, entries, filters)
    profile = profile_of(entries, rows, filters)
    zone = (given.now and given.now.tzinfo) or UTC
    packing, omitted = await fill_profile(entries, profile, given.max_tokens, zone)
    found = [
        ProfileEntry(
            kind=profile.kind_of(each),
            content=each.content,
            label=each.label,
            memory_id=id_text(each.ids[0]),
            source_id=id_text(profile.sources.get(each.ids[0], each.ids[0])),
            created_at=iso_time(each.moment[0]),
        )
        for each in sorted(packing.entries, key=lambda x: (x.section != "constraints", x.moment))
    ]
    return UserProfile(packing.text(), packing.tokens, found, omitted)


async def _prepare(call: Call) -> None:
    await call.services.spool.catch_up()
    if not tokenizer.cache_info().currsize:
        await trio.to_thread.run_sync(tokenizer)


def _part(entries: Entries, entry: Entry) -> ContextPart:
    agents, writer = entries.context.agents, entry.memory and entry.memory.agent_id
    other = None if writer == entries.agent.id else writer
    return ContextPart(
        entry.section,
        id_text(entry.ids[0]) if len(entry.ids) == 1 else None,
        entry.content,
        entry.label,
        iso_time(entry.at),
        None if entry.score is None else round(entry.score, 6),
        entry.key,
        (other and agents.display_name(other)) or UNSET,
        (other and agents.node_name(other)) or UNSET,
    )


def _recall_input(agent: AgentProfile, given: ContextInput) -> RecallInput:
    return RecallInput(
        query=_searched(given.query),
        agent_id=given.agent_id or id_text(agent.id),
        session_key=given.session,
        limit=min(max(given.max_tokens // TOKENS_PER_HIT, MIN_HITS), MAX_LIMIT),
        filters=given.filters,
        as_of=given.as_of,
        repository=given.repository,
        reach=given.reach,
        now=given.now,
        folder=given.folder,
        deadline_ms=given.deadline_ms,
    )


def _searched(prompt: str) -> str:
    """The text to search for: nothing for a pleasantry, and the two ends of a very long prompt."""
    prompt = prompt.strip()
    if is_pleasantry(prompt):
        return ""
    if len(prompt) <= 2 * PROMPT_END:
        return prompt
    return f"{prompt[:PROMPT_END]}\n{prompt[-PROMPT_END:]}"


async def _with_own(call: Call, asked: RecallInput, found: RecallResult) -> RecallResult:
    """Add hits among a user's own memories, if general ones crowd them out."""
    own = sum(hit.memory.user_id is not None for hit in found.hits)
    if call.user_id is None or len(found.hits) < asked.limit or 2 * own >= asked.limit:
        return found
    alone = call.for_user(call.user_id, general=False)
    return _joined(found, await recall_memories(alone, replace(asked, reach="local")))


def _joined(found: RecallResult, more: RecallResult) -> RecallResult:
    known = {hit.memory.id for hit in found.hits}
    hits = (*found.hits, *(hit for hit in more.hits if hit.memory.id not in known))
    return replace(found, hits=hits, degraded=(*dict.fromkeys(found.degraded + more.degraded),))


async def _recall(call: Call, agent: AgentProfile, asked: RecallInput) -> RecallResult:
    """The hits for the query; without one, only the walk that finds constraints."""
    memory = call.services.memory
    if asked.query.strip():
        return await recall_memories(call, asked)
    if not (asked.folder and reads_graph(memory, agent)):
        return RecallResult(())
    walk = walk_from(agent, "", (), asked.folder)
    await walk.run(memory)
    return RecallResult((), walk=tuple(walk.claims))


async def _with_earlier(
    call: Call, asked: RecallInput, found: RecallResult, session: Session
) -> RecallResult:
    """Add hits from before a session whose own turns, which are not shown, crowd them out."""
    if 2 * sum(is_own_turn(hit.memory, session) for hit in found.hits) <= asked.limit:
        return found
    until = min(asked.filters.until or session.started_at, session.started_at)
    earlier = replace(asked, filters=replace(asked.filters, until=until))
    return _joined(found, await recall_memories(call, earlier))


CONTEXT: Final = Operation(
    "context",
    Permission.RECALL,
    ContextInput,
    build_context,
    Route("POST", "/api/context"),
    rate="recall",
    reach="within",
    reads_only=True,
    place="by_reach",
    reads_spool=True,
)
PROFILE: Final = Operation(
    "profile",
    Permission.RECALL,
    ProfileInput,
    show_profile,
    Route("GET", "/api/profile"),
    rate="recall",
    reach="within",
    reads_spool=True,
)
