"""Commits new turns together with their session's row. Appends that wait share a transaction."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress, islice
from typing import Final, NamedTuple

from node.memory.context import WriteContext
from node.memory.settings import Quotas
from node.memory.writing import writer
from node.memory.writing.drafts import Draft, PreparedDraft, prepare
from node.memory.writing.late_writes import marks_of
from node.memory.writing.remember import has_long, long_text_lock, merged_results
from node.memory.writing.writer import KeyReused, Outcome, RememberResult
from node.sessions.endings import Guess
from storage.group_commit import CommitItem, GroupCommit
from storage.memory_changes import MemoryChanges
from storage.model import Memory
from storage.postgres.pool import Tx
from storage.rows.memory import sessions
from storage.rows.memory.sessions import Activity, Session

MAX_TURNS_IN_SHARED_COMMIT: Final = 16
"""An append of more turns has a commit of its own, which no other caller waits for."""
STAND_IN: Final = "message"
"""Embedded in place of a turn that the model refuses, which would otherwise fail each later call
that resends the chat's history."""


class _Append(NamedTuple):
    activity: Activity
    drafts: Sequence[PreparedDraft]
    guess: Guess | None


class _Committed(NamedTuple):
    appends: Sequence[_Append]
    sessions: Sequence[Session | None]
    """None for an append whose guess was wrong."""
    outcomes: Sequence[Outcome]


_Result = tuple[Session, list[Outcome]] | None


class TurnCommits:
    """The commits of one node's appends. A session has at most one append at a time."""

    def __init__(self, context: WriteContext) -> None:
        self._context = context
        self._shared: GroupCommit[_Append, _Result] = GroupCommit()

    async def store(
        self, activity: Activity, drafts: Sequence[Draft], guess: Guess | None = None
    ) -> tuple[Session, list[Memory]] | None:
        """Store all turns or none; None if the guess is wrong. Raises as `remember` does."""
        context = self._context
        is_large = len(drafts) > MAX_TURNS_IN_SHARED_COMMIT or has_long(drafts)
        # A refusal repeats the other appends of its commit, which quotas would count twice.
        is_alone = is_large or context.settings.quotas != Quotas()
        commits = GroupCommit[_Append, _Result]() if is_alone else self._shared
        async with long_text_lock(context, drafts):
            prepared, refused = await prepare(context, drafts, STAND_IN)
            if refused and guess is not None:
                return None  # the refused text may not be new after all
            if refused:
                raise refused[min(refused)]
            append = _Append(activity, list(prepared.values()), guess)
            item: CommitItem[_Append, _Result] = CommitItem(append, is_dropped=lambda: False)
            await commits.submit([item], self._commit, self._publish)
            if guess is not None and isinstance(item.error, KeyReused):
                return None
            if item.error is not None:
                raise item.error
            if item.result is None:
                return None
            session, outcomes = item.result
            results = await merged_results(context, prepared, outcomes)
        return session, [each.memory for each in results]

    async def _commit(self, appends: Sequence[_Append]) -> tuple[_Committed, MemoryChanges]:
        self._context.db.check_space()
        return await self._context.publisher.transact(self._write, appends)

    async def _write(self, tx: Tx, appends: Sequence[_Append]) -> _Committed:
        are_right = await self._check_guesses(tx, appends)
        accepted = [each for each, is_right in zip(appends, are_right, strict=True) if is_right]
        if not accepted:
            return _Committed(appends, [None] * len(appends), [])
        drafts = [draft for each in accepted for draft in each.drafts]
        outcomes, announced = await writer.store_batch(tx, self._context, drafts, whole=True)
        guessed = (each.guess is not None for each in accepted for _ in each.drafts)
        for outcome in compress(outcomes, guessed):
            if isinstance(outcome, RememberResult) and outcome.deduped:
                raise KeyReused("the call is a retry", outcome.memory.id)
        rows = iter(await sessions.open_sessions(tx, [each.activity for each in accepted]))
        await self._context.deliveries.deliver(tx, announced)
        found = [next(rows) if is_right else None for is_right in are_right]
        return _Committed(appends, found, outcomes)

    async def _check_guesses(self, tx: Tx, appends: Sequence[_Append]) -> list[bool]:
        """For each append, whether it has a right guess or none."""
        asked = []
        for each in appends:
            if each.guess is not None:
                key = each.activity.key
                mark = marks_of(self._context, key.agent_id, key.user_id).session(key.key)
                asked.append((key, mark, each.guess.first_checked))
        stored = iter(await sessions.endings(tx, asked, self._context.now()) if asked else ())
        return [each.guess is None or each.guess.holds_for(next(stored)) for each in appends]

    async def _publish(self, done: tuple[_Committed, MemoryChanges]) -> list[_Result]:
        committed, changes = done
        # Users' turns get no links in the graph, so loading them later would only cost more.
        changes.may_stay_cold = all(each.activity.key.user_id is None for each in committed.appends)
        await self._context.publisher.publish(changes)
        outcomes = iter(committed.outcomes)
        results: list[_Result] = []
        for append, session in zip(committed.appends, committed.sessions, strict=True):
            if session is None:
                results.append(None)
            else:
                own_outcomes = list(islice(outcomes, len(append.drafts)))
                results.append((session, own_outcomes))
        return results
