"""Starts sessions, appends their turns and ends them."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from hashlib import sha256
from itertools import groupby, islice
from typing import Final
from weakref import WeakValueDictionary

import msgspec
import trio
from cachetools import FIFOCache

from mnemesh.client.chat import TOOL
from node.memory.context import WriteContext
from node.memory.forget import checked_filters, forget_matching
from node.memory.writing.drafts import MAX_LABEL, Draft
from node.memory.writing.late_writes import marks_of
from node.memory.writing.queued_writes import forgotten_since, mark_filters
from node.memory.writing.remember import MAX_BATCH, Turn, remember, turn_drafts
from node.sessions import dated_turns, new_turns, summaries
from node.sessions.conversation import Fate, Message, last_exchange
from node.sessions.endings import Endings, Guess
from node.sessions.history import Continuation, sends_only_new
from node.sessions.stored_history import Comparison, compare, message_of
from node.sessions.turn_commits import TurnCommits
from node.sessions.wordings import AS_GIVEN, Wordings
from storage.content import normal_label
from storage.conversations import LONGEST_SILENCE
from storage.errors import InvalidInput, NotFound, ScopeErased, Tombstoned
from storage.filters import REPOSITORY, Filters, repository_of
from storage.metadata import metadata_text
from storage.model import AgentProfile, Hlc, Memory, MemoryId, Visibility, to_ms
from storage.postgres.database_errors import DatabaseUnavailable
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, removal_marks, user_scopes
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.knowledge.graph_walk import MAX_FOCAL
from storage.rows.memory import memory_lists, sessions
from storage.rows.memory.sessions import Activity, LoggedContext, Session, SessionKey
from storage.text.question import ASSISTANTS, USERS

SUMMARISED_TURNS: Final = 1_000
"""An extractive summary chooses from this many turns at each end of a session."""
MAX_WAITING: Final = 1_000
"""Contexts that wait to be recorded; beyond this the oldest records are dropped."""
MAX_CACHED_SESSIONS: Final = 10_000
"""Sessions whose rows a context finds in RAM."""
REPLYING_ROLES: Final = ASSISTANTS | {TOOL, "function"}


class Appended(msgspec.Struct, frozen=True):
    """The turns that an append stored, what became of its messages, and the turns it superseded."""

    session: Session
    turns: Sequence[Memory]
    fates: Counter[Fate]
    superseded: int = 0


def session_key(agent: AgentProfile, key: str) -> SessionKey:
    """The identity of an agent's session. Raises InvalidInput for a blank or long key."""
    return SessionKey(agent.id, agent.project_id, agent.user_id, session_name(key))


def session_name(key: str) -> str:
    """A session's key as it is stored. Raises InvalidInput for a blank or long one."""
    label = normal_label(key, "session")
    if not 1 <= len(label) <= MAX_LABEL:
        raise InvalidInput(f"session must have 1 to {MAX_LABEL} characters")
    return label


def summary_source(key: str) -> str:
    """The source id of a session's stored summary."""
    return sha256(key.encode()).hexdigest()


class Sessions:
    """The sessions of one node."""

    def __init__(self, context: WriteContext) -> None:
        self._context = context
        self._locks: WeakValueDictionary[SessionKey, trio.Lock] = WeakValueDictionary()
        self._contexts: deque[LoggedContext] = deque(maxlen=MAX_WAITING)
        self._recording = trio.Lock()
        self._cached: FIFOCache[int, Session] = FIFOCache(MAX_CACHED_SESSIONS)
        """Recent rows by the hash of their key, without anything that names a user."""
        self._endings = Endings()
        self._commits = TurnCommits(context)
        self.importing = trio.Lock()
        """Held while a transcript is imported, since its forks have some of the same turns."""
        self.on_end: list[Callable[[Session], Awaitable[None]]] = []
        """Called each time that an open session has ended."""

    def lock(self, key: SessionKey) -> trio.Lock:
        """Held while turns are placed in a session, and while it ends."""
        return self._locks.setdefault(SessionKey(*key.identity), trio.Lock())

    async def get(self, key: SessionKey) -> Session:
        """Read a session's row. Raises NotFound."""
        session = await self._context.db.read(sessions.get, key)
        if session is None:
            raise NotFound("session not found")
        return session

    def last_known(self, key: SessionKey) -> Session | None:
        """The row as this process last saw it. The caller checks that its last turn is current."""
        known = self._cached.get(hash(key.identity))
        return known and msgspec.structs.replace(known, user_id=key.user_id, key=key.key)

    async def read(self, key: SessionKey, *, keep: bool) -> Session | None:
        """The row, if there is one. Only the process that writes the rows may `keep` it."""
        db = self._context.db
        version = db.changes.version("sessions")
        session = await db.read_committed(sessions.get, key)
        if keep and session is not None and version == db.changes.version("sessions"):
            self._cache(session)
        return session

    def _cache(self, session: Session) -> None:
        number = hash(session.identity)
        self._cached[number] = msgspec.structs.replace(session, user_id=None, key="", harness=None)

    async def start(
        self,
        key: SessionKey,
        harness: str | None = None,
        at: datetime | None = None,
        *,
        imported: bool = False,
        next_position: int = 0,
    ) -> Session:
        """Create a session, or reopen the one with this key. It ends at `next_position` or later.

        Raises NotHome and ScopeErased, also if `at` is before an erasure, unless it is `imported`.
        """
        session = await self._context.db.transact(
            self._open, key, harness, at, imported, next_position
        )
        if not session.next_position:
            self._endings.note(key, 0)
        return session

    async def check_captured(self, key: SessionKey, at: datetime) -> None:
        """Raises ScopeErased for an event from before an erasure of the session's owner or user."""
        mesh_key = self._context.node.scopes.handle_key
        await self._context.db.read(earlier_rows.check, mesh_key, _captured(key, at))

    async def _open(
        self,
        tx: Tx,
        key: SessionKey,
        harness: str | None,
        at: datetime | None,
        imported: bool,
        next_position: int,
    ) -> Session:
        scopes = self._context.node.scopes
        await scopes.epochs_for_write(tx, key.agent_id, key.project_id)
        if at is not None and not imported:
            await earlier_rows.check(tx, scopes.handle_key, _captured(key, at))
        await user_scopes.check_writable(tx, key.agent_id, key.project_id, key.user_id)
        end = max(await sessions.next_position(tx, key), next_position)
        activity = Activity(key, at or self._context.now(), _harness_name(harness), end)
        (session,) = await sessions.open_sessions(tx, [activity])
        return session

    async def append(
        self,
        key: SessionKey,
        draft: Draft,
        turns: Sequence[Turn],
        *,
        wordings: Wordings = AS_GIVEN,
        only_new: bool = False,
        by_time: bool = False,
        position: int | None = None,
        harness: str | None = None,
        imported: bool = False,
        queued_at: datetime | None = None,
    ) -> Appended:
        """Store the turns that the session does not have yet, and start it if necessary.

        `draft` has their common fields, and `position` is that of the first turn. Stored turns that
        they abandon are superseded. With `only_new`, the session has only those turns whose
        idempotency keys it knows, and with `by_time` those with the same text and time. Unless they
        are `imported` on purpose, turns from before an erasure of their user, agent or project are
        left out. Raises ScopeErased if that leaves none, and as `remember` does.

        `queued_at` is the time of a call that may have waited. The turns that have none get it, and
        those that a forget since then covers are left out. Raises Tombstoned if that leaves none.
        """
        context = self._context
        turns = [turn for turn in turns if turn.text.strip()]
        if by_time:
            turns = dated_turns.oldest_first(turns)
        erased = 0 if imported else await self._count_erased(key, turns)
        turns = turns[erased:]
        position = None if position is None else position + erased
        if not imported:  # an erasure may still overtake the commit
            times = [queued_at, *(turn.created_at for turn in turns)]
            draft = replace(draft, captured_at=min(filter(None, times), default=None))
        draft = replace(draft, sequence=key.key, abandons=True, created_at=queued_at)
        is_history = not (only_new or by_time)
        sent_count = len(turns)
        if queued_at is not None and turns:
            turns = await self._not_forgotten_since(queued_at, draft, turns, is_history=is_history)
        given = [message_of(turn) for turn in turns]
        at = (turns[-1].created_at if turns else None) or queued_at or context.now()
        activity = Activity(key, at, _harness_name(harness), 0)
        async with self.lock(key):
            done = None
            guess = self._endings.take_guess(key, given, position) if is_history else None
            if guess is not None and len(guess.new) <= MAX_BATCH:
                done = await self._append_as_guessed(activity, draft, turns, guess)
            if done is None:
                wordings = wordings.beside(given)
                if only_new:
                    keys = [turn.idempotency_key for turn in turns if turn.idempotency_key]
                    found = await context.db.read_committed(
                        new_turns.place,
                        context,
                        key,
                        draft,
                        given,
                        wordings,
                        keys,
                        imported=imported,
                    )
                elif by_time:
                    found = await context.db.read(
                        dated_turns.place,
                        context,
                        key,
                        draft,
                        given,
                        wordings,
                        harness,
                        imported=imported,
                    )
                else:
                    found = await context.db.read(
                        _place_history,
                        context,
                        key,
                        draft,
                        given,
                        wordings,
                        position,
                        turns[-1].idempotency_key if turns else None,
                        imported=imported,
                    )
                done = await self._append_as_compared(activity, draft, turns, found)
                if done is None:
                    fates = Counter(found.continuation.fates)
                    has_erased = bool(erased or fates["erased"] or fates["forgotten"])
                    session = await self._unchanged(activity, turns, has_erased, imported)
                    done = Appended(session, (), fates)
                elif not found.has_removals:  # else every guess would fail
                    self._endings.note(key, done.session.next_position, given[-1])
        done.fates["erased"] += erased
        done.fates["forgotten"] += sent_count - len(turns)
        return done

    async def _not_forgotten_since(
        self, at: datetime, draft: Draft, turns: Sequence[Turn], *, is_history: bool
    ) -> list[Turn]:
        """The turns that no forget since `at` covers. Of a history, the last exchange counts."""
        context = self._context
        first = last_exchange([message_of(turn) for turn in turns]) if is_history else 0
        drafts = turn_drafts(draft, turns[first:], draft.sequence or "", 0)
        covered = await context.db.read_committed(forgotten_since, context, drafts, at)
        if len(covered) == len(drafts):
            raise Tombstoned("these messages were forgotten while they were waiting")
        return [turn for index, turn in enumerate(turns) if index - first not in covered]

    async def add_at_end(
        self, key: SessionKey, draft: Draft, turns: Sequence[Turn], harness: str
    ) -> Sequence[Memory]:
        """Store turns that the caller has found to be new while it holds the session's `lock`."""
        if not turns:
            return ()
        end = await self._context.db.read(sessions.next_position, key)
        activity = Activity(key, turns[-1].created_at or self._context.now(), harness, 0)
        draft = replace(draft, sequence=key.key, abandons=True)
        all_new = Comparison(end, Continuation(["new"] * len(turns), 0, end))
        done = await self._append_as_compared(activity, draft, turns, all_new)
        return () if done is None else done.turns

    async def _append_as_guessed(
        self, activity: Activity, draft: Draft, turns: Sequence[Turn], guess: Guess
    ) -> Appended | None:
        """Store the turns that the guess takes for new; None if the commit finds the guess
        wrong."""
        end = guess.end + len(guess.new)
        drafts = turn_drafts(draft, turns[len(guess.known) :], activity.key.key, guess.end)
        habit = sends_only_new(guess.new, resent=len(guess.known), end=guess.end)
        activity = activity._replace(next_position=end, gets_only_new=habit)
        committed = await self._commits.store(activity, drafts, guess)
        if committed is None:
            return None
        session, stored = committed
        self._cache(session)
        self._endings.note(session, end, guess.new[-1])
        fates = Counter[Fate]({"known": len(guess.known), "new": len(guess.new)})
        return Appended(session, stored, fates)

    async def _append_as_compared(
        self, activity: Activity, draft: Draft, turns: Sequence[Turn], comparison: Comparison
    ) -> Appended | None:
        """Store the turns that the comparison has found to be new; None if there are none."""
        key = activity.key
        found = comparison.continuation
        if "new" not in found.fates:
            return None
        activity = activity._replace(gets_only_new=found.gets_only_new)
        abandoned: list[MemoryId] = []
        if found.position < comparison.end:
            await self.store_contexts()  # they move with the edit
            db = self._context.db
            abandoned = await db.transact(_rewind, key, self._mark(key), found.position)
        stored: list[Memory] = []
        for first, batch in _new_batches(turns, found):
            common = draft if stored else replace(draft, replaces=tuple(abandoned))
            committed = await self._commits.store(
                activity._replace(next_position=first + len(batch)),
                turn_drafts(common, batch, key.key, first),
            )
            assert committed is not None  # only a guess can be wrong
            session, memories = committed
            stored += memories
            self._cache(session)
        return Appended(session, stored, Counter(found.fates), len(abandoned))

    async def _unchanged(
        self, activity: Activity, turns: Sequence[Turn], has_erased: bool, imported: bool
    ) -> Session:
        """The session of an append without new turns, which still starts it if necessary."""
        if session := await self._context.db.read_committed(sessions.get, activity.key):
            return session
        if has_erased:
            raise ScopeErased("the session was forgotten after this was written")
        said_at = turns[-1].created_at if turns else None
        return await self.start(activity.key, activity.harness, said_at, imported=imported)

    def _mark(self, key: SessionKey) -> bytes:
        return marks_of(self._context, key.agent_id, key.user_id).session(key.key)

    async def has_lost_turns(self, key: SessionKey) -> bool:
        """Whether turns were forgotten or erased, which the caller may still have."""
        removals = await self._context.db.read(removal_marks.of_session, self._mark(key))
        return removals.has_forgotten or removals.erased_stamp is not None

    async def _count_erased(self, key: SessionKey, turns: Sequence[Turn]) -> int:
        """The number of turns up to the last one from before an erasure, with the replies to it.

        Raises ScopeErased if that is all.
        """
        dated = [(at, turn.created_at) for at, turn in enumerate(turns) if turn.created_at]
        if not dated:
            return 0
        origins = [_captured(key, moment) for _, moment in dated]
        mesh_key = self._context.node.scopes.handle_key
        refused = await self._context.db.read(earlier_rows.refusals, mesh_key, origins)
        if not refused:
            return 0
        count = dated[max(refused)][0] + 1
        if any(turn.role.casefold() in USERS for turn in turns[:count]):
            while count < len(turns) and await self._is_unknown_reply(key, turns[count]):
                count += 1
        if count == len(turns):
            raise refused[max(refused)]
        return count

    async def _is_unknown_reply(self, key: SessionKey, turn: Turn) -> bool:
        """A stored reply follows erased messages if the caller has dropped its question."""
        if turn.role.casefold() not in REPLYING_ROLES:
            return False
        context = self._context
        stored = await context.db.read(sessions.fingerprints, key, range(0), context.now())
        message = message_of(turn)
        return not any(
            each.said_at and (each.digest, to_ms(each.said_at)) == (message.text, message.said_ms)
            for each in stored
        )

    async def set_summary(
        self,
        session: Session,
        text: str,
        *,
        kind: str = summaries.GIVEN,
        actor: str = "api",
        repository: str | None = None,
        seen: Hlc | None = None,
    ) -> Memory:
        """Store or replace the summary. It is shared only if all turns are, and expires with them.

        It belongs to `repository`, by default that of the last turn. Raises as `remember` does.
        """
        context = self._context
        turns = await context.db.read(_first_and_last_turns, session, context.now())
        repository = repository or (repository_of(turns[-1].metadata) if turns else None)
        is_shared = turns and all(turn.visibility is Visibility.GLOBAL for turn in turns)
        expiries = [turn.expires_at for turn in turns if turn.expires_at]
        draft = Draft(
            content=text,
            agent_id=session.agent_id,
            project_id=session.project_id,
            user_id=session.user_id,
            type="summary",
            visibility=Visibility.GLOBAL if is_shared else Visibility.PRIVATE,
            source_type=sessions.SUMMARY,
            source_id=summary_source(session.key),
            metadata=metadata_text(
                {"summary": kind} | ({REPOSITORY: repository} if repository else {})
            ),
            sequence=session.key,
            expires_at=max(expiries) if turns and len(expiries) == len(turns) else None,
            actor=actor,
            seen=seen,
        )
        stored = await remember(context, draft)
        try:
            await context.db.transact(sessions.mark_summarised, session.id)
        finally:
            self._cached.pop(hash(session.identity), None)
        return stored.memory

    async def end(self, key: SessionKey, at: datetime | None = None) -> Session:
        """End a session: choose its extractive summary and, if it has none, its checkpoint.

        Ending it again changes nothing. Raises NotFound.
        """
        context = self._context
        async with self.lock(key):
            session = await self.get(key)
            if session.ended_at is not None:
                return session
            await self.store_contexts()
            turns = await context.db.read(_first_and_last_turns, session, context.now())
            extract = await trio.to_thread.run_sync(summaries.extract, turns)
            ended = await context.db.transact(_close, session, at or context.now(), extract)
        if ended is None:
            raise NotFound("session not found")
        for listener in self.on_end:
            await listener(ended)
        return ended

    async def end_idle(self) -> None:
        """End the sessions that their callers left open."""
        context = self._context
        idle_since = context.now() - LONGEST_SILENCE
        for each in await context.db.read(sessions.idle, idle_since, MAX_BATCH):
            await self.end(each, each.active_at)

    async def forget(self, agent: AgentProfile, key: SessionKey, actor: str) -> int:
        """Forget a session with its turns and summary; returns the number of memories.

        Raises NotFound.
        """
        filters = Filters(sequence=key.key)
        async with self.lock(key):
            try:
                session = await self.get(key)
            except NotFound:  # its first turns may wait in a spool
                await mark_filters(self._context, agent, filters)
                raise
            count = await forget_matching(self._context, agent, filters, actor=actor)
            await self._context.db.transact(self._delete, agent, session, filters)
        return count

    async def _delete(self, tx: Tx, agent: AgentProfile, session: Session, its: Filters) -> None:
        """Delete a session's row, unless restricted turns are left, which may return to it."""
        if not await memory_lists.matching(
            tx,
            agent.id,
            checked_filters(agent, its),
            1,
            deleted=True,
            restricted=True,
            users=agent.users,
        ):
            await sessions.delete(tx, self._context.node.removal(), [session.id])

    def record(self, context: LoggedContext) -> None:
        """Queue the record of a context, so that the prompt does not wait for a commit."""
        self._contexts.append(context)

    async def store_contexts(self) -> None:
        """Write the queued records of contexts."""
        async with self._recording:
            waiting = self._contexts
            self._contexts = deque(maxlen=MAX_WAITING)
            if not waiting:
                return
            try:
                await self._context.db.transact(sessions.insert_contexts, waiting)
            except DatabaseUnavailable:  # nothing was stored, and a retry can succeed
                self._contexts = deque([*waiting, *self._contexts], maxlen=MAX_WAITING)
                raise


def _harness_name(harness: str | None) -> str | None:
    return normal_label(harness or "", "harness") or None


def _captured(key: SessionKey, at: datetime) -> EarlierRow:
    return EarlierRow.captured(key.agent_id, key.project_id, key.user_id, at)


async def _place_history(
    tx: Tx,
    context: WriteContext,
    key: SessionKey,
    draft: Draft,
    given: Sequence[Message],
    wordings: Wordings,
    position: int | None,
    last_key: str | None,
    *,
    imported: bool,
) -> Comparison:
    """As `compare`, unless the idempotency key of the last message shows the call to be a retry."""
    if last_key is not None:
        unseen = replace(draft, seen=None)  # `compare` decides whether a first attempt is late
        last = await new_turns.place(
            tx, context, key, unseen, given[-1:], wordings, [last_key], imported=True
        )
        (fate,) = last.continuation.fates
        if fate != "new":
            return Comparison(last.end, Continuation([fate] * len(given), len(given), last.end))
    return await compare(tx, context, key, draft, given, wordings, position, imported=imported)


async def _rewind(tx: Tx, key: SessionKey, session_mark: bytes, position: int) -> list[MemoryId]:
    await removal_marks.free_positions(tx, session_mark, position)
    return await sessions.rewind(tx, key, position)


def _new_batches(turns: Sequence[Turn], found: Continuation) -> Iterator[tuple[int, list[Turn]]]:
    """Consecutive new turns, each batch with its position."""
    position = found.position
    unplaced = range(found.matched, len(turns))
    for fate, run in groupby(unplaced, key=found.fates.__getitem__):
        while indexes := list(islice(run, MAX_BATCH)):
            if fate == "new":
                yield position, [turns[index] for index in indexes]
            if fate == "new" or found.leaves_gaps:
                position += len(indexes)


async def _first_and_last_turns(tx: Tx, session: Session, now: datetime) -> list[Memory]:
    """The first and the last SUMMARISED_TURNS turns."""
    turns = await sessions.turns(tx, session, now, SUMMARISED_TURNS)
    if len(turns) == SUMMARISED_TURNS:
        first = max((turns[-1].position or 0) + 1, session.next_position - SUMMARISED_TURNS)
        turns += await sessions.turns(tx, session, now, SUMMARISED_TURNS, first)
    return turns


async def _close(tx: Tx, session: Session, at: datetime, extract: Sequence[int]) -> Session | None:
    if not session.checkpoint:
        entities = await sessions.mentioned(tx, session, MAX_FOCAL)
        await sessions.set_checkpoint(tx, session.id, entities)
    return await sessions.close(tx, session.id, at, extract)
