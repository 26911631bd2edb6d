"""The context for a prompt."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC
from typing import Annotated, Final

import trio
from msgspec import UNSET
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    WHOLE,
    DeadlineMs,
    Flag,
    Input,
    LocalTime,
    Name,
    StorableText,
    User,
    described,
)
from node.api.operation import Call, Operation
from node.api.results import Omittable, Result, Time
from node.api.route import Route
from node.knowledge.traversal import walk_from
from node.memory.operations.recall_results import MeshSummary, mesh_summary
from node.memory.operations.search import HitFilters, RecallInput, recall_memories
from node.memory.recall import RecallResult
from node.memory.recall_query import MAX_LIMIT, MAX_QUERY_CHARACTERS, reads_graph
from node.memory.settings import RecallReach
from node.sessions.context import Background, Wanted, fill, is_own_turn, logged, read_background
from node.sessions.operations.sessions import Key
from node.sessions.packing import HEADINGS, Section
from node.sessions.store import session_key
from node.sessions.tokens import tokenizer
from storage.errors import ungrouped
from storage.model import AgentProfile, id_text, iso_time
from storage.rows.sessions import Session

MIN_TOKENS: Final = 50
MAX_TOKENS: Final = 32_000
TOKENS_PER_HIT: Final = 33
"""A recall asks for one hit per so many tokens of the budget."""
MIN_HITS: Final = 20


@dataclass(slots=True, kw_only=True)
class ContextInput(Input):
    """The prompt, usually the user's last message, and the budget for its context.

    With `session` the context is recorded in that session. `own_turns: false` leaves out its turns
    since its last summary, which the model already has. `sections` selects parts of the context.
    `reach`, `now`, `folder` and `deadline_ms` are as for a recall; dates are in the zone of `now`.
    """

    query: Annotated[StorableText, Field(max_length=MAX_QUERY_CHARACTERS)] = ""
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


class ContextPart(Result):
    """An entry of a context. `label` is its speaker, or the path of a claim.

    `id` is null for a summary that quotes several memories.
    """

    section: str
    id: str | None
    content: str
    label: str | None
    created_at: Time | None
    score: float | None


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


async def build_context(call: Call, given: ContextInput) -> PromptContext:
    """What a model should know to answer a prompt, as one text within a budget of tokens."""
    services, memory = call.services, call.services.memory
    agent = call.reader(given.agent_id)
    key = None if given.session is None else session_key(agent, given.session)
    await services.spool.catch_up()
    if not tokenizer.cache_info().currsize:
        await trio.to_thread.run_sync(tokenizer)
    asked = _recall_input(agent, given)
    read: list[Background] = []

    async def read_meanwhile() -> None:
        read.append(await read_background(memory, agent, key))

    with ungrouped():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read_meanwhile)
            await trio.lowlevel.checkpoint()  # lets it send its queries before the search runs
            found = await _recall(call, agent, asked)
    (background,) = read
    session = background.session
    may_write = Permission.REMEMBER in call.credential.permissions and services.agents.get(agent.id)
    if key is not None and session is None and may_write:
        session = await services.sessions.start(key)
    if session is not None and not given.own_turns:
        found = await _with_earlier(call, asked, found, session)
    zone = (given.now and given.now.tzinfo) or UTC
    wanted = Wanted(given.max_tokens, given.sections or HEADINGS, given.own_turns, zone)
    packing, omitted = await fill(memory, agent, background, found, wanted)
    if session is not None and may_write:
        services.sessions.record(logged(session, packing, found, memory.now()))
    parts = [
        ContextPart(
            each.section,
            id_text(each.ids[0]) if len(each.ids) == 1 else None,
            each.content,
            each.label,
            None if each.at is None else iso_time(each.at),
            None if each.score is None else round(each.score, 6),
        )
        for each in packing.entries
    ]
    mesh = UNSET if found.mesh is None else mesh_summary(found, found.mesh, explain=False)
    return PromptContext(packing.text(), packing.tokens, parts, omitted, [*found.degraded], mesh)


def _recall_input(agent: AgentProfile, given: ContextInput) -> RecallInput:
    return RecallInput(
        query=given.query,
        agent_id=given.agent_id or id_text(agent.id),
        session_key=given.session,
        limit=min(max(given.max_tokens // TOKENS_PER_HIT, MIN_HITS), MAX_LIMIT),
        reach=given.reach,
        now=given.now,
        folder=given.folder,
        deadline_ms=given.deadline_ms,
    )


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
    earlier = replace(asked, filters=HitFilters(until=session.started_at))
    return replace(found, hits=found.hits + (await recall_memories(call, earlier)).hits)


CONTEXT: Final = Operation(
    "context",
    Permission.RECALL,
    ContextInput,
    build_context,
    Route("POST", "/api/context"),
    rate="recall",
    reach="within",
)
