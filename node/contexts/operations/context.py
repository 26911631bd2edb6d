"""The context for a prompt, and the profile of a user."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Annotated, Final, TypeAlias

import trio
from msgspec import UNSET
from pydantic import AfterValidator, BeforeValidator, Field

from mnemesh.client.chat import MAX_HISTORY_CHARS, MAX_HISTORY_TEXTS, prompt_text
from mnemesh.client.conversations import VISITOR
from mnemesh.repeats import MAX_HIDDEN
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
from node.browsing import plain_names
from node.contexts.callers import fill
from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.explanation import LeftOut, WhyIncluded, WhyLeftOut, best_left_out, why_included
from node.contexts.history.profile import exchanges_of
from node.contexts.operations.searches import TURN_END_CHARS, search_for_prompt
from node.contexts.packing import HEADINGS, Entry, Section
from node.contexts.record import log_record
from node.contexts.request import Background, ContextRequest, read_background
from node.contexts.small_talk import is_pleasantry
from node.contexts.standing import Kind, read_claims
from node.contexts.tokens import tokenizer
from node.embed.embedder import bundled_token_weights
from node.memory.operations.results import OutdatedFact
from node.memory.writing.scrubbing import place_of
from node.process.roles import Role
from node.search.degraded import CATCHING_UP, COLD_NOT_SEARCHED, NOT_ASKED, NOT_IN_STEP, WENT_BACK
from node.search.mesh.default_reach import may_miss_shared
from node.search.operations.recall import (
    HitFilters,
    RecallInput,
    filters_of,
)
from node.search.operations.results import MeshSummary, mesh_summary
from node.search.query import MAX_LIMIT
from node.search.settings import RecallReach
from node.sessions.operations.sessions import Key
from node.sessions.store import session_key
from node.sessions.summaries import quotation
from node.validation import field_error
from storage.filters import Filters
from storage.model import AgentProfile, id_text, iso_time
from storage.postgres.database_errors import CommitUnknown, DatabaseUnavailable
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
MAX_EXCLUDED: Final = 5_000


def _read_prompt(given: object) -> object:
    try:
        return prompt_text(given) if isinstance(given, list) else given
    except ValueError as error:
        raise field_error(str(error)) from None


def _checked_history(texts: list[str]) -> list[str]:
    if sum(map(len, texts)) > MAX_HISTORY_CHARS:
        raise field_error(f"must have at most {MAX_HISTORY_CHARS} characters in all")
    return texts


History: TypeAlias = Annotated[
    list[str], Field(max_length=MAX_HISTORY_TEXTS), AfterValidator(_checked_history)
]


@dataclass(slots=True, kw_only=True)
class ContextInput(Input):
    """The prompt, usually the user's last message, and the budget for its context.

    `query` may also be the content parts of that message.
    With `session` the context is recorded in that session. `own_turns: false` leaves out its turns
    since its last summary, which the model already has; without `repository`, the profile still
    quotes them. `history` has the texts that the model gets anyway, which the context then does not
    repeat; the node stores none of them. `exclude` names such parts by their keys, or memories by
    their ids. The room of those, and of earlier contexts in `history`, is not filled again.
    `sections` selects parts of the context. With `repository`,
    conversations from other repositories contribute only what the user said about themselves.
    With `include_unassigned`, teams' conversations that belong to no repository count too.
    `with_ids` begins each entry of the text with the id of its memory, within the budget;
    `short_ids` shortens those of the memories on this node to 8 digits, which MCP's tools accept.
    `explain` gives each part a `reason`, and lists the best memories that were `left_out`.
    `hidden` is for the hooks: the fingerprints of text that they have scrubbed from the prompts.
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
    history: History = field(default_factory=list)
    with_ids: Flag = False
    short_ids: Flag = False
    explain: Flag = False
    hidden: Annotated[list[int], Field(max_length=MAX_HIDDEN)] = field(default_factory=list)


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
    outdated: Omittable[list[OutdatedFact]] = UNSET  # as for a hit
    held_until: Omittable[Time] = UNSET  # for a wording that has been replaced
    reason: Omittable[WhyIncluded] = UNSET


class LeftOutMemory(Result):
    """A memory that a context does not have. `content` is its start, and is empty for a secret."""

    id: str
    content: str
    label: str | None
    created_at: Time
    reason: WhyLeftOut
    held_until: Omittable[Time] = UNSET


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
    left_out: Omittable[list[LeftOutMemory]] = UNSET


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
    period: Omittable[str] = UNSET  # when a claim holds, such as `from 2026-09`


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
    await services.scrubbing.hear(place_of(agent, given.session), given.query, given.hidden)
    recall_input = _recall_input(agent, given)
    entries = Entries(search, agent, given.repository)
    is_for_assistant = given.repository is not None or bool(given.folder)
    is_brief = (
        bool(given.query.strip())
        and len(query_words(recall_input.query[:TURN_END_CHARS])) <= MAX_FOLLOW_UP_WORDS
    )
    filters = filters_of(call, agent, recall_input)
    if filters.sequence is not None:
        filters = await plain_names.for_search(services.index, agent, filters)
        recall_input.filters = replace(recall_input.filters, sequence=filters.sequence)
    wanted = ContextRequest(
        recall_input.query,
        given.max_tokens,
        given.sections or HEADINGS,
        given.now or search.now(),
        replace(filters, unassigned=False) if filters.unassigned else filters,
        given.own_turns,
        with_opening=given.sections is not None or not given.query.strip(),
        is_for_assistant=is_for_assistant,
        may_follow_up=is_brief or is_for_assistant,
        exclude=frozenset(given.exclude),
        history=given.history,
        with_ids=given.with_ids,
        short_ids=given.short_ids,
        session=None if key is None else key.key,
        with_unassigned=filters.unassigned,
    )

    is_writer = services.lifecycle.role is not Role.READER
    background = await read_background(entries, services.sessions, key, wanted, is_writer=is_writer)
    session = background.session
    hidden = None if given.own_turns else session

    # A coding assistant's last turns only weigh what its prompt finds; see `work/subject.py`.
    followed = () if is_for_assistant else background.last_turns
    searched = await search_for_prompt(call, recall_input, hidden, followed)
    found = searched.recalls[0]
    may_write = Permission.REMEMBER in call.credential.permissions and services.agents.get(agent.id)
    if agent.user_id == VISITOR:
        may_write = False
    if key is not None and session is None and may_write:
        session = await _start_if_possible(call, key)

    draft = ContextDraft(entries, wanted, background, searched.recalls, searched.remote_turns)
    await fill(draft)
    packing = draft.packing
    if session is not None and may_write:
        services.sessions.record(log_record(session, packing, found, search.now()))

    parts = [_part(draft, each, explain=given.explain) for each in packing.entries]
    degraded = [
        name for each in (*searched.recalls, *searched.of_conversation) for name in each.degraded
    ]
    degraded += draft.degraded
    if draft.tables.lacks_older:
        degraded.append(COLD_NOT_SEARCHED)
    if any(each.memory and search.is_unconfirmed(each.memory) for each in packing.entries):
        degraded.append(CATCHING_UP)
    if search.may_miss_copies(search.agents.viewer(agent)):
        degraded.append(NOT_IN_STEP)
    if not recall_input.query and may_miss_shared(search, agent):
        degraded.append(NOT_ASKED)
    mesh = UNSET if found.mesh is None else mesh_summary(found, found.mesh, explain=False)
    return PromptContext(
        packing.text(),
        packing.tokens,
        parts,
        len(draft.omitted),
        list(dict.fromkeys(degraded)),
        mesh,
        [_left_out(entries, each) for each in best_left_out(draft)] if given.explain else UNSET,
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
    now = given.now or search.now()
    is_for_assistant = given.repository is not None
    wanted = ContextRequest(
        "", given.max_tokens, sections, now, filters, is_for_assistant=is_for_assistant
    )
    is_writer = call.services.lifecycle.role is not Role.READER
    background = Background(known=await read_claims(entries, filters, is_writer=is_writer))
    draft = ContextDraft(entries, wanted, background)
    await fill(draft)
    packing = draft.packing
    profile = draft.profile
    shown = [profile[each.ids[0]] for each in packing.entries if each.ids[0] in profile]
    shown.sort(key=lambda each: (each.kind != "constraint", each.entry(entries).moment))
    sources = [each.source or each.memory.id for each in shown]
    exchanges = await search.db.read(exchanges_of, entries, sources) if shown else {}
    found = []
    for standing, source in zip(shown, sources, strict=True):
        entry = standing.entry(entries)
        question = standing.question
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
                period=entry.period or UNSET,
            )
        )
    return UserProfile(packing.text(), packing.tokens, found, len(draft.omitted))


async def _load_events_and_tokenizer(call: Call) -> None:
    await call.services.spool.catch_up()
    if not tokenizer.cache_info().currsize:
        await trio.to_thread.run_sync(tokenizer)
        await trio.to_thread.run_sync(letters)
        await trio.to_thread.run_sync(bundled_token_weights)


async def _start_if_possible(call: Call, key: SessionKey) -> Session | None:
    """Start a session to record the context in; None while the database takes no writes.

    The prompt matters more than the record, and the node's status reports the database's fault.
    """
    try:
        call.services.db.check_space()
        return await call.services.sessions.start(key)
    except (DatabaseUnavailable, CommitUnknown):
        return None


def _part(draft: ContextDraft, entry: Entry, *, explain: bool) -> ContextPart:
    entries = draft.entries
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
        [OutdatedFact(each.fact, each.since) for each in entry.shown_endings] or UNSET,
        _held_until(entry),
        why_included(draft, entry) if explain else UNSET,
    )


def _left_out(entries: Entries, left_out: LeftOut) -> LeftOutMemory:
    memory, reason = left_out
    entry = entries.of("memories", memory)
    start = "" if reason == "secret" else quotation(memory.content)
    said_at = iso_time(entry.moment[0])
    return LeftOutMemory(
        id_text(memory.id), start, entry.label, said_at, reason, _held_until(entry)
    )


def _held_until(entry: Entry) -> Omittable[Time]:
    return UNSET if entry.superseded_at is None else iso_time(entry.superseded_at)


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
