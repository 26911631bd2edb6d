"""Start, continue, end, read and forget sessions.

A session's key is in the body or the query and not in the path, since keys often contain slashes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Annotated, Final, NamedTuple

from msgspec import UNSET, structs

from mnemesh.client.chat import is_shortened
from node.access.tokens import Permission
from node.api.inputs import (
    MAX_OFFSET,
    AllUsers,
    General,
    Id,
    Input,
    Label,
    Lifetime,
    Metadata,
    Name,
    NonBlank,
    Position,
    Tags,
    Timestamp,
    User,
    VisibilityField,
    clamped,
    described,
)
from node.api.operation import Call, operation
from node.api.results import Count, Omittable, Result, Time, UsedLimit
from node.api.route import MAX_IMPORT, Route
from node.memory.operations.results import MemoryInfo, memory_info
from node.memory.operations.writes import MemoryInput, Message, make_draft, turns_of
from node.memory.writing.late_writes import marks_of
from node.memory.writing.scrubbing import Said, Scrubbed, place_of
from node.sessions import new_turns
from node.sessions.operations.cursors import SessionCursor, write_cursor
from node.sessions.store import session_key
from node.sessions.summaries import Summary, summaries
from node.sessions.wordings import storable_turns
from storage.content import FIELD_DIGEST
from storage.errors import InvalidInput
from storage.model import LAST_POSITION, Memory, MemoryId, Viewer, id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.knowledge.graph_walk import MAX_FOCAL
from storage.rows.memory import memory_lists, sessions
from storage.rows.memory.sessions import LoggedContext, PageCursor, Session, SessionKey

MAX_MESSAGES: Final = 10_000
MAX_CONTEXTS: Final = 200
INSTRUCTIONS: Final = frozenset({"system", "developer"})
"""Roles whose messages are not part of the conversation."""

Key = Annotated[Name, described(pattern="^[^\x00]*[^\\s\ufeff\x00][^\x00]*$")]
Entities = Annotated[list[Id], described(maxItems=MAX_FOCAL)]


@dataclass(slots=True, kw_only=True)
class SessionName(Input):
    """A session by its key, which the caller chooses."""

    session: Key
    agent_id: Name | None = None
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class StartInput(SessionName):
    """`harness` names the program that runs the conversation.

    `captured_at` is the time of a start that has waited in a queue.
    """

    harness: Label | None = None
    captured_at: Timestamp = None


@dataclass(slots=True, kw_only=True)
class AppendInput(SessionName):
    """New messages, or a history that ends with them; system messages are left out.

    `only_new` states that all messages are new, so the node compares and supersedes nothing. A
    single exchange without `position` is new too. The node recognises a retry of either only by its
    `idempotency_key`, which must be unique in the session.
    With `by_time`, the messages may be any part of the conversation: the node stores those whose
    text and `created_at` it does not know, and supersedes nothing.
    Otherwise, if a message differs from the turn at its place, as after an edit, the turns from
    there on are superseded. `position` is that of the first message; without it, the node guesses.
    `entities` replaces the checkpoint. Credentials and `<private>` text are removed, unless `scrub`
    is false. The other fields apply to each stored turn.
    Forgotten messages are left out. So are those from before an erasure of their user or the
    deletion of their session, unless they are `imported`.
    `captured_at` is the time of a call that may have waited in a queue. Messages without a time get
    it, and a forget or an erasure since then wins. `unless_erased_since` is when the run began that
    they come from, and only lets an erasure win.
    """

    harness: Label | None = None
    messages: Annotated[list[Message], described(minItems=1, maxItems=MAX_MESSAGES)]
    general: General = False  # it has no user on purpose; needed once the agent serves users
    only_new: bool = False
    idempotency_key: Key | None = None
    position: Position | None = None
    entities: Entities | None = None
    tags: Tags = ()
    visibility: Annotated[VisibilityField, described(enum=["global", "private"])] | None = None
    metadata: Metadata | None = None
    ttl_seconds: Lifetime = None
    scrub: bool = True
    imported: bool = False
    by_time: bool = False
    captured_at: Timestamp = None
    unless_erased_since: Timestamp = None


@dataclass(slots=True, kw_only=True)
class EndInput(SessionName):
    """`summary` replaces the session's summary, and `entities` its checkpoint.

    The summary is scrubbed like a turn, unless `scrub` is false. `captured_at` is the time of an
    end that has waited in a queue.
    """

    summary: NonBlank | None = None
    general: General = False  # it has no user on purpose; needed once the agent serves users
    scrub: bool = True
    entities: Entities | None = None
    captured_at: Timestamp = None


@dataclass(slots=True, kw_only=True)
class SessionQuery(SessionName):
    """A session, and `limit` of its turns from `position` on."""

    position: Annotated[int, clamped(0, 0, LAST_POSITION)] = 0
    limit: Annotated[int, clamped(100, 1, 200)] = 100


@dataclass(slots=True, kw_only=True)
class SessionsQuery(Input):
    """A page of an agent's sessions.

    A `cursor` takes the place of `offset`, and keeps the order of the first page while chats go on.
    """

    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers = False
    limit: Annotated[int, clamped(20, 1, 200)] = 20
    offset: Annotated[int, clamped(0, 0, MAX_OFFSET)] = 0
    cursor: SessionCursor | None = None


class SessionInfo(Result):
    """A session. `summary_kind` is `given`, `model`, or `extractive` for quotations from turns.

    `checkpoint` has the ids of the entities that it is about. `turn_count` counts the turns
    that can be read, whereas `next_position` also counts removed ones. `scrubbed` says that the
    node has removed credentials or private text from the summary that this call gave.
    """

    session: str
    user_id: str | None
    harness: str | None
    started_at: Time
    active_at: Time
    ended_at: Time | None
    next_position: int
    summary: str | None
    summary_kind: str | None
    checkpoint: list[str]
    turn_count: Omittable[int] = UNSET
    scrubbed: Omittable[bool] = UNSET


class AppendedTurns(Result):
    """The ids of the stored turns, and the numbers of the messages that were left out.

    `known` messages were stored before. They include those that are `forgotten` by now, and
    `unmatched` ones that only precede a stored turn, as a summary does. `erased` messages may be
    from before an erasure. `skipped` ones are system messages, or have no text. Of the new turns,
    `shortened` were too long to store whole. They took the place of `superseded` stored turns.
    The node has removed credentials or private text from `scrubbed` of the messages.
    """

    session: str
    next_position: int
    ids: list[str]
    known: int
    erased: int
    forgotten: Omittable[int] = UNSET
    unmatched: Omittable[int] = UNSET
    skipped: Omittable[int] = UNSET
    shortened: Omittable[int] = UNSET
    superseded: Omittable[int] = UNSET
    scrubbed: Omittable[int] = UNSET


class SessionPage(Result):
    """Sessions, the most recently active first. `next_cursor` leads to the next page."""

    sessions: list[SessionInfo]
    has_more: bool
    next_cursor: Omittable[str] = UNSET
    limit: UsedLimit = UNSET


class ReceivedMemory(Result):
    """A memory that was in a section of a context, as it reads now.

    `agent` and `node` name the author of another agent's memory.
    """

    section: str
    id: str
    content: str
    who: str | None
    created_at: Time
    agent: Omittable[str] = UNSET
    node: Omittable[str] = UNSET


class ReceivedContext(Result):
    """A context that the agent received before its turn at `position`.

    Its `memories` are in the order of its text. `missing` further ones were deleted since, or are
    stored on other nodes.
    """

    position: int
    created_at: Time
    tokens: int
    max_tokens: int
    memories: list[ReceivedMemory]
    missing: int


class SessionEdit(Result):
    """The turn at `position` was edited or generated again, and has `replaced` this many turns."""

    position: int
    replaced: int


class ForgottenSession(Count):
    """The number of deleted memories. If the session is `held`, a legal hold keeps others."""

    held: Omittable[bool] = UNSET


class Transcript(SessionInfo, kw_only=True):
    """A session with a page of its turns, and the contexts that their prompts received."""

    turns: list[MemoryInfo]
    contexts: list[ReceivedContext]
    edits: list[SessionEdit]
    has_more: bool
    limit: UsedLimit = UNSET


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/sessions/start"),
    rate="remember",
    reach="within",
    idempotent=True,
    removes_nothing=True,
)
async def start_session(call: Call, given: StartInput) -> SessionInfo:
    """Start a session, or reopen the one with this key."""
    key = session_key(call.agent(given.agent_id), given.session)
    at = given.captured_at and min(given.captured_at, call.services.index.now())
    return await _info(call, await call.services.sessions.start(key, given.harness, at))


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/sessions/append", max_body=MAX_IMPORT),
    rate="remember",
    reach="within",
    idempotent=True,
    # Another append may come between the attempts.
    idempotent_with=("position", "idempotency_key", "by_time"),
    removes_nothing=True,
)
async def append_turns(call: Call, given: AppendInput) -> AppendedTurns:
    """Store the messages that a session does not have yet; starts the session if necessary."""
    if not given.messages:
        raise InvalidInput(f"messages must have 1 to {MAX_MESSAGES} items")
    if given.only_new and given.position is not None:
        raise InvalidInput("only_new and position cannot be combined: new messages go to the end")
    if given.by_time and (given.only_new or given.position is not None):
        raise InvalidInput("by_time cannot be combined with only_new or position")
    if given.by_time and given.idempotency_key is not None:
        raise InvalidInput("by_time needs no idempotency_key: a message is recognised by its time")
    agent = call.agent(given.agent_id)
    key = session_key(agent, given.session)
    common = MemoryInput(
        content="",
        agent_id=given.agent_id,
        general=given.general,
        tags=given.tags,
        visibility=given.visibility,
        metadata=given.metadata,
        ttl_seconds=given.ttl_seconds,
    )
    draft = make_draft(call, common)
    given_turns = turns_of(given.messages)
    sent = [turn for turn in given_turns if turn.text.strip() and turn.role not in INSTRUCTIONS]
    scrubbed = [Scrubbed(turn.text, turn.text) for turn in sent]
    if given.scrub:
        said = [Said(turn.text, turn.role) for turn in sent]
        scrubbed = await call.services.scrubbing.messages(place_of(draft, key.key), said)
    writing = call.services.writing
    mask = partial(marks_of(writing, key.agent_id, key.user_id).masked, size=FIELD_DIGEST)
    turns, wordings = storable_turns(sent, scrubbed, writing.settings.max_bytes, mask)
    if given.idempotency_key is not None:
        turns = new_turns.with_keys(turns, key.key, given.idempotency_key, only_new=given.only_new)
    done = await call.services.sessions.append(
        key,
        draft,
        turns,
        wordings=wordings,
        only_new=given.only_new,
        by_time=given.by_time,
        position=given.position,
        harness=given.harness,
        imported=given.imported,
        queued_at=given.captured_at and min(given.captured_at, writing.now()),
    )
    if given.entities is not None:
        await call.services.db.transact(sessions.set_checkpoint, done.session.id, given.entities)
    fates = done.fates
    return AppendedTurns(
        session=key.key,
        next_position=done.session.next_position,
        ids=[id_text(turn.id) for turn in done.turns],
        known=fates["known"] + fates["forgotten"] + fates["unmatched"],
        erased=fates["erased"],
        forgotten=fates["forgotten"],
        unmatched=fates["unmatched"],
        skipped=len(given_turns) - len(turns),
        shortened=sum(is_shortened(turn.content) for turn in done.turns),
        superseded=done.superseded,
        scrubbed=sum(turn.text != each.text for turn, each in zip(sent, scrubbed, strict=True)),
    )


@operation(
    Permission.REMEMBER,
    Route("POST", "/api/sessions/end"),
    rate="remember",
    reach="within",
    idempotent=True,
)
async def end_session(call: Call, given: EndInput) -> SessionInfo:
    """End a session; without a summary it gets an extractive one."""
    agent = call.writer(given.agent_id, general=given.general or given.summary is None)
    key = session_key(agent, given.session)
    store = call.services.sessions
    session = await store.get(key)
    if given.captured_at is not None:
        await store.check_captured(key, given.captured_at)
    summary = given.summary
    if summary is not None and given.scrub:
        conversation = place_of(key, key.key)
        ((summary, _),) = await call.services.scrubbing.messages(conversation, [Said(summary)])
    if summary:
        await store.set_summary(session, summary, actor=call.credential.actor, seen=call.seen)
    if given.entities is not None:
        await call.services.db.transact(sessions.set_checkpoint, session.id, given.entities)
    info = await _info(call, await store.end(key))
    info.scrubbed = summary != given.summary or UNSET
    return info


@operation(
    Permission.RECALL,
    Route("GET", "/api/sessions"),
    rate="recall",
    reach="within",
    reads_spool=True,
)
async def list_sessions(call: Call, given: SessionsQuery) -> SessionPage:
    """An agent's sessions, the most recently active first."""
    owner = session_key(call.agent(given.agent_id), "any")
    services = call.services
    await services.spool.catch_up()
    found = await services.db.read(_page, owner, given, call.users.all_users)
    shown = [session for session, _ in found[: given.limit]]
    infos = await services.db.read(_infos, shown, services.index.now())
    if len(found) <= given.limit:
        return SessionPage(infos, has_more=False, limit=given.limit)
    _, cursor = found[given.limit - 1]
    return SessionPage(infos, has_more=True, next_cursor=write_cursor(cursor), limit=given.limit)


async def _page(
    tx: Tx, owner: SessionKey, given: SessionsQuery, all_users: bool
) -> list[tuple[Session, PageCursor]]:
    """A page and one more session, each with its cursor."""
    if given.cursor is not None:
        return await sessions.page_after(tx, owner, given.cursor, given.limit + 1, all_users)
    found = await sessions.page(tx, owner, given.limit + 1, given.offset, all_users)
    newest = await sessions.page(tx, owner, 1, 0, all_users) if given.offset else found
    return [(each, PageCursor(newest[0].active_at, each.active_at, each.id)) for each in found]


@operation(
    Permission.RECALL,
    Route("GET", "/api/sessions/transcript"),
    rate="recall",
    reach="within",
    reads_spool=True,
)
async def get_session(call: Call, given: SessionQuery) -> Transcript:
    """A session with its turns, and the context that each prompt received."""
    agent = call.agent(given.agent_id)
    services = call.services
    await services.spool.catch_up()
    await services.sessions.store_contexts()
    session = await services.sessions.get(session_key(agent, given.session))
    viewer = services.agents.viewer(agent)
    now = services.index.now()
    found = await services.db.read(_transcript, session, given, viewer, now)
    info = await _info(call, session)
    return Transcript(
        **structs.asdict(info),
        turns=[memory_info(services, turn) for turn in found.turns[: given.limit]],
        contexts=[_received(call, session, each, found.rows) for each in found.contexts],
        edits=[SessionEdit(*each) for each in found.edits.items()],
        has_more=len(found.turns) > given.limit,
        limit=given.limit,
    )


@operation(Permission.FORGET, Route("POST", "/api/sessions/forget"), rate="forget", reach="within")
async def forget_session(call: Call, given: SessionName) -> ForgottenSession:
    """Forget a session with its turns and summary, here and at every peer."""
    agent = call.agent(given.agent_id)
    key = session_key(agent, given.session)
    await call.services.spool.catch_up()
    count = await call.services.sessions.forget(agent, key, call.credential.actor)
    await call.services.local.outwait_clock()
    is_held = await call.services.db.read(sessions.is_held, key)
    return ForgottenSession(count, held=is_held or UNSET)


class _TranscriptRows(NamedTuple):
    turns: list[Memory]
    contexts: list[LoggedContext]
    edits: dict[int, int]
    rows: dict[MemoryId, Memory]
    """The memories of the contexts."""


async def _transcript(
    tx: Tx, session: Session, given: SessionQuery, viewer: Viewer, now: datetime
) -> _TranscriptRows:
    turns = await sessions.turns(tx, session, now, given.limit + 1, given.position)
    last = (turns[-1].position or 0) - 1 if len(turns) > given.limit else LAST_POSITION
    contexts = await sessions.contexts(tx, session.id, given.position, last, MAX_CONTEXTS)
    ids = {memory_id for each in contexts for memory_id in each.ids}
    rows = await memory_lists.visible_by_ids(tx, list(ids), viewer, now, superseded=True)
    edits = await sessions.edits(tx, session, given.position, last)
    return _TranscriptRows(turns, contexts, edits, {row.id: row for row in rows})


def _received(
    call: Call, session: Session, context: LoggedContext, rows: dict[MemoryId, Memory]
) -> ReceivedContext:
    def memory(section: str, row: Memory) -> ReceivedMemory:
        said_at = iso_time(row.created_at)
        found = ReceivedMemory(section, id_text(row.id), row.content, row.who, said_at)
        if row.agent_id != session.agent_id:
            label, name, node = call.services.agents.names(row.agent_id)
            found.agent = name or label
            found.node = node or UNSET
        return found

    shown = [
        memory(section, row)
        for memory_id, section in zip(context.ids, context.sections, strict=True)
        if section is not None and (row := rows.get(memory_id)) is not None
    ]
    return ReceivedContext(
        context.position,
        iso_time(context.created_at),
        context.tokens,
        context.max_tokens,
        shown,
        context.items - len(shown),
    )


async def _info(call: Call, session: Session) -> SessionInfo:
    (info,) = await call.services.db.read(_infos, [session], call.services.index.now())
    return info


async def _infos(tx: Tx, shown: Sequence[Session], now: datetime) -> list[SessionInfo]:
    ids = [each.id for each in shown]
    known = await summaries(tx, ids, now)
    counts = await sessions.count_turns(tx, ids, now)
    return [_session_info(each, known.get(each.id, ()), counts.get(each.id, 0)) for each in shown]


def _session_info(session: Session, known: Sequence[Summary], turn_count: int) -> SessionInfo:
    return SessionInfo(
        session=session.key,
        user_id=session.user_id,
        harness=session.harness,
        started_at=iso_time(session.started_at),
        active_at=iso_time(session.active_at),
        ended_at=None if session.ended_at is None else iso_time(session.ended_at),
        next_position=session.next_position,
        summary=known[0].text if known else None,
        summary_kind=known[0].kind if known else None,
        checkpoint=[id_text(each) for each in session.checkpoint],
        turn_count=turn_count,
    )
