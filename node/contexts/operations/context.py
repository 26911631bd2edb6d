"""The context for a prompt, and the profile of a user."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Annotated, Final

import trio
from msgspec import UNSET, structs
from pydantic import BeforeValidator, Field

from mnemesh.client.chat import prompt_text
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
from node.api.operation import Call, operation
from node.api.results import Omittable, Result, Time
from node.api.route import MAX_IMPORT, Route
from node.contexts.context import fill, log_record
from node.contexts.entries import Entries
from node.contexts.history.profile import exchanges_of
from node.contexts.packing import HEADINGS, Entry, Section
from node.contexts.request import Background, ContextRequest, is_own_turn, read_background
from node.contexts.small_talk import is_pleasantry
from node.contexts.standing import Kind, read_claims
from node.contexts.tokens import tokenizer
from node.contexts.work.team_turns import combined_score
from node.process.roles import Role
from node.search import recall as local
from node.search.degraded import CATCHING_UP, NOT_IN_STEP, WENT_BACK
from node.search.hits import RecallHit
from node.search.mesh.conversation import recall_conversation
from node.search.operations.recall import (
    HitFilters,
    RecallInput,
    filters_of,
    query_of,
    recall_within_reach,
)
from node.search.operations.results import MeshSummary, mesh_summary
from node.search.prepared_query import HiddenTurns
from node.search.query import MAX_LIMIT, RecallQuery, reads_graph
from node.search.recall import RecallResult
from node.search.settings import RecallReach
from node.search.traversal import walk_from
from node.sessions.operations.sessions import Key
from node.sessions.store import session_key
from node.validation import field_error
from storage.conversations import TURN, ConversationKey, conversation_key
from storage.filters import Filters
from storage.model import AgentProfile, Resident, id_text, iso_time
from storage.postgres.database_errors import CommitUnknown, DatabaseUnavailable
from storage.row_table import sequence_label
from storage.rows.memory.sessions import Session, SessionKey
from storage.text.passage_pool import letters
from storage.text.terms import query_words

MIN_TOKENS: Final = 50
MAX_TOKENS: Final = 32_000
TOKENS_PER_HIT: Final = 33
"""The budget divided by this is the number of hits that a recall asks for."""
MIN_HITS: Final = 20
PROMPT_END_CHARS: Final = 4_000
"""Characters at each end of a long prompt that are searched for."""
MAX_FOLLOW_UP_WORDS: Final = 3
"""A prompt with no more content words than these may be a follow-up such as "which is cheaper?"."""
TURN_END_CHARS: Final = 200
"""Characters of each of the last turns that are searched for with a follow-up."""
MAX_EXCLUDED: Final = 5_000


def _read_prompt(given: object) -> object:
    try:
        return prompt_text(given) if isinstance(given, list) else given
    except ValueError as error:
        raise field_error(str(error)) from None


@dataclass(slots=True, kw_only=True)
class ContextInput(Input):
    """The prompt, usually the user's last message, and the budget for its context.

    `query` may also be the content parts of that message.
    With `session` the context is recorded in that session. `own_turns: false` leaves out its turns
    since its last summary, which the model already has; without `repository`, the profile still
    quotes them. `sections` selects parts of the context. `exclude` has the keys of parts that the
    model still has from earlier contexts; their room is not filled again. With `repository`,
    conversations from other repositories contribute only what the user said about themselves.
    With `include_unassigned`, teams' conversations that belong to no repository count too.
    `with_ids` begins each entry of the text with the id of its memory, within the budget.
    `filters`, `as_of`, `reach`, `now`, `folder` and `deadline_ms` are as for a recall; dates are in
    the zone of `now`, or else in UTC.
    """

    query: Annotated[StorableText, BeforeValidator(_read_prompt)] = ""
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
    include_unassigned: Flag = False
    exclude: Annotated[list[Name], Field(max_length=MAX_EXCLUDED)] = field(default_factory=list)
    with_ids: Flag = False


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
    `exclude`. `agent` and `node` name the author of another agent's memory, and `session` is the
    key of a team's conversation.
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
    conflicts_with: Omittable[list[str]] = UNSET  # as for a hit
    session: Omittable[str] = UNSET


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


class Said(Result):
    """A message or a note, with its whole text."""

    id: str
    who: str | None
    content: str


class ProfileEntry(Result):
    """An entry of a profile. To remove it, forget the memories of its `exchange`.

    A `statement` quotes the memory `memory_id`, after its question if it is a short answer.
    `source_id` differs from `memory_id` only for a `claim` that was extracted from another memory.
    `exchange` has that source and the assistant's reply to it, which often repeats the fact.
    """

    kind: Kind
    content: str
    label: str | None
    memory_id: str
    source_id: str
    created_at: Time
    exchange: Omittable[list[Said]] = UNSET


class UserProfile(Result):
    """The `text` for a prompt, which is empty if nothing is known, and its `entries` by date.

    `omitted` entries did not fit.
    """

    text: str
    tokens: int
    entries: list[ProfileEntry]
    omitted: int


@operation(
    Permission.RECALL,
    Route("POST", "/api/context", max_body=MAX_IMPORT),
    rate="recall",
    reach="within",
    reads_only=True,
    place="by_reach",
    reads_spool=True,
    degrades_if_halted=True,
)
async def context(call: Call, given: ContextInput) -> PromptContext:
    """What a model should know to answer a prompt, as one text within a budget of tokens."""
    services = call.services
    search = call.services.search
    agent = call.viewer(given.agent_id)
    if services.lifecycle.is_halted:
        return PromptContext("", 0, [], 0, [WENT_BACK])
    key = None if given.session is None else session_key(agent, given.session)
    await _load_events_and_tokenizer(call)
    recall_input = _recall_input(agent, given)
    entries = Entries(search, agent, given.repository)
    is_for_assistant = given.repository is not None or bool(given.folder)
    is_brief = (
        bool(given.query.strip())
        and len(query_words(recall_input.query[:TURN_END_CHARS])) <= MAX_FOLLOW_UP_WORDS
    )
    filters = filters_of(call, agent, recall_input)
    wanted = ContextRequest(
        recall_input.query,
        given.max_tokens,
        given.sections or HEADINGS,
        given.now or search.now(),
        replace(filters, unassigned=False) if filters.unassigned else filters,
        given.own_turns,
        with_opening=given.sections is not None or not given.query.strip(),
        is_for_assistant=is_for_assistant,
        may_follow_up=is_brief and not is_for_assistant,
        exclude=frozenset(given.exclude),
        with_ids=given.with_ids,
        session=None if key is None else key.key,
        with_unassigned=filters.unassigned,
    )

    is_writer = services.lifecycle.role is not Role.READER
    background = await read_background(entries, services.sessions, key, wanted, is_writer=is_writer)
    session = background.session
    hidden = None if given.own_turns else session

    query = _query(call, recall_input, wanted, hidden)
    found = await _recall_for_prompt(call, recall_input, query)
    may_write = Permission.REMEMBER in call.credential.permissions and services.agents.get(agent.id)
    if key is not None and session is None and may_write:
        session = await _start_if_possible(call, key)
    recalls = [found, *await _recall_without_general(call, query, found)]
    if is_for_assistant:
        recalls += await _recall_without_own_turns(call, query, found, hidden)
    recalls += await _recall_with_last_turns(call, query, background.last_turns)
    of_conversation = await _recall_best_conversation(call, recall_input, query, found)
    remote = [hit.memory for each in of_conversation for hit in each.hits if hit.tier == "mesh"]

    filled = await fill(entries, background, recalls, wanted, remote)
    packing = filled.packing
    if session is not None and may_write:
        services.sessions.record(log_record(session, packing, found, search.now()))

    parts = [_part(entries, each) for each in packing.entries]
    degraded = [name for each in (*recalls, *of_conversation) for name in each.degraded]
    degraded += filled.degraded
    if any(each.memory and search.is_unconfirmed(each.memory) for each in packing.entries):
        degraded.append(CATCHING_UP)
    if search.may_miss_copies(search.agents.viewer(agent)):
        degraded.append(NOT_IN_STEP)
    mesh = UNSET if found.mesh is None else mesh_summary(found, found.mesh, explain=False)
    return PromptContext(
        packing.text(), packing.tokens, parts, filled.omitted, list(dict.fromkeys(degraded)), mesh
    )


@operation(
    Permission.RECALL, Route("GET", "/api/profile"), rate="recall", reach="within", reads_spool=True
)
async def profile(call: Call, given: ProfileInput) -> UserProfile:
    """What is known about a user whatever the prompt, as a text and as data."""
    search = call.services.search
    agent = call.viewer(given.agent_id)
    await _load_events_and_tokenizer(call)
    entries = Entries(search, agent.for_user(agent.user_id), given.repository)
    filters = Filters(as_of=given.as_of, repository=given.repository)
    sections: list[Section] = ["constraints", "profile"]
    wanted = ContextRequest("", given.max_tokens, sections, given.now or search.now(), filters)
    background = Background(claims=await read_claims(entries, filters))
    packing, omitted, profile, candidates, _ = await fill(entries, background, (), wanted)
    shown = [profile[each.ids[0]] for each in packing.entries if each.ids[0] in profile]
    shown.sort(key=lambda each: (each.kind != "constraint", each.entry(entries).moment))
    sources = [each.source or each.memory.id for each in shown]
    exchanges = await search.db.read(exchanges_of, entries, sources) if shown else {}
    found = []
    for standing, source in zip(shown, sources, strict=True):
        entry = standing.entry(entries)
        at = candidates.index.get(standing.memory.id)
        question = None if at is None or standing.kind != "statement" else candidates.question(at)
        found.append(
            ProfileEntry(
                kind=standing.kind,
                content=f"{question} → {entry.content}" if question else entry.content,
                label=entry.label,
                memory_id=id_text(entry.ids[0]),
                source_id=id_text(source),
                created_at=iso_time(entry.moment[0]),
                exchange=[
                    Said(id_text(row.id), row.who, row.content) for row in exchanges.get(source, ())
                ],
            )
        )
    return UserProfile(packing.text(), packing.tokens, found, omitted)


async def _load_events_and_tokenizer(call: Call) -> None:
    await call.services.spool.catch_up()
    if not tokenizer.cache_info().currsize:
        await trio.to_thread.run_sync(tokenizer)
        await trio.to_thread.run_sync(letters)


async def _start_if_possible(call: Call, key: SessionKey) -> Session | None:
    """Start a session to record the context in; None while the database takes no writes.

    The prompt matters more than the record, and the node's status reports the database's fault.
    """
    try:
        call.services.db.check_space()
        return await call.services.sessions.start(key)
    except (DatabaseUnavailable, CommitUnknown):
        return None


def _part(entries: Entries, entry: Entry) -> ContextPart:
    agents = entries.context.agents
    writer = entry.memory and entry.memory.agent_id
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
        [*map(id_text, entry.conflicts_with)] or UNSET,
        UNSET if entry.conversation is None else entry.conversation.session,
    )


def _recall_input(agent: AgentProfile, given: ContextInput) -> RecallInput:
    return RecallInput(
        query=_text_to_search(given.query),
        agent_id=given.agent_id or id_text(agent.id),
        session_key=given.session,
        limit=min(max(given.max_tokens // TOKENS_PER_HIT, MIN_HITS), MAX_LIMIT),
        filters=given.filters,
        as_of=given.as_of,
        repository=given.repository,
        include_unassigned=given.include_unassigned,
        reach=given.reach,
        now=given.now,
        folder=given.folder,
        deadline_ms=given.deadline_ms,
    )


def _text_to_search(prompt: str) -> str:
    """The text to search for: nothing for a pleasantry, and the two ends of a very long prompt."""
    prompt = prompt.strip()
    if is_pleasantry(prompt):
        return ""
    if len(prompt) <= 2 * PROMPT_END_CHARS:
        return prompt
    return f"{prompt[:PROMPT_END_CHARS]}\n{prompt[-PROMPT_END_CHARS:]}"


def _query(
    call: Call, recall_input: RecallInput, wanted: ContextRequest, hidden: Session | None
) -> RecallQuery:
    """A coding assistant's query also finds the `hidden` turns; see `_recall_without_own_turns`."""
    query = query_of(call, recall_input)
    if wanted.is_for_assistant:
        return query
    return structs.replace(query, hidden_turns=_turns_of(hidden), is_for_chat=True)


def _turns_of(session: Session | None) -> HiddenTurns | None:
    if session is None:
        return None
    label = sequence_label(session.agent_id, session.user_id, session.key)
    return HiddenTurns(label, session.summarised_to)


async def _recall_for_prompt(
    call: Call, recall_input: RecallInput, query: RecallQuery
) -> RecallResult:
    """The hits for the query; without one, only the walk that finds constraints."""
    search = call.services.search
    if recall_input.query:
        return await recall_within_reach(call, recall_input, query)
    if not (recall_input.folder and reads_graph(search, query.agent)):
        return RecallResult(())
    walk = walk_from(query.agent, "", (), recall_input.folder)
    await walk.run(search)
    return RecallResult((), walk=tuple(walk.claims))


async def _recall_best_conversation(
    call: Call, recall_input: RecallInput, query: RecallQuery, found: RecallResult
) -> list[RecallResult]:
    """The turns of the best conversation among the hits, if this node may lack some."""
    if found.mesh is None or query.filters.source_type not in (None, TURN):
        return []
    by_key: dict[ConversationKey, list[RecallHit]] = defaultdict(list)
    for hit in found.hits:
        if key := conversation_key(hit.memory):
            by_key[key].append(hit)
    best = max(by_key, key=lambda key: combined_score(x.score for x in by_key[key]), default=None)
    # The user's id leaves this node only if the caller has asked for the mesh.
    if best is None or (best.user_id is not None and recall_input.reach != "mesh"):
        return []
    services = call.services
    is_whole_here = not services.search.lacks_copies(best.project_id)
    if is_whole_here and all(hit.tier != "mesh" for hit in by_key[best]):
        return []
    return await recall_conversation(services.search, services.mesh, query, best)


async def _recall_without_general(
    call: Call, query: RecallQuery, found: RecallResult
) -> list[RecallResult]:
    """A recall without the general memories, if these took most of the hits."""
    user_id = query.agent.user_id
    general = sum(hit.memory.user_id != user_id for hit in found.hits)
    if len(found.hits) < query.limit or 2 * general <= query.limit:
        return []
    narrower = structs.replace(query, agent=query.agent.for_user(user_id))
    return [await local.recall(call.services.search, narrower)]


async def _recall_without_own_turns(
    call: Call, query: RecallQuery, found: RecallResult, hidden: Session | None
) -> list[RecallResult]:
    """A recall without the turns of `hidden`, if these took most of the hits.

    Leaving them out of every recall would give their places to weak matches, and the contexts of a
    coding assistant add up in its conversation.
    """
    if 2 * sum(is_own_turn(hit.memory, hidden) for hit in found.hits) <= query.limit:
        return []
    narrower = structs.replace(query, hidden_turns=_turns_of(hidden))
    return [await local.recall(call.services.search, narrower)]


async def _recall_with_last_turns(
    call: Call, query: RecallQuery, turns: Sequence[Resident]
) -> list[RecallResult]:
    """A recall of a prompt together with the exchange before it.

    It stays on this node, since other nodes would read those turns.
    """
    texts = [each.content for each in turns if each.content.strip() != query.query]
    ends = [each[-TURN_END_CHARS:] for each in texts if not is_pleasantry(each)][-2:]
    if not ends:
        return []
    together = structs.replace(query, query=" ".join([*ends, query.query]))
    found = await local.recall(call.services.search, together)
    return [found, *await _recall_without_general(call, together, found)]
