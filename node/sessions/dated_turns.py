"""Places messages that are recognised by their text and their time, as the events of a log are.

Their order and their neighbours decide nothing, so a call may have any part of a conversation.
The times must be equal, except for a coding assistant, whose hook and transcript differ a little.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime, timedelta

from node.memory.context import WriteContext
from node.memory.writing import late_writes
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Turn
from node.sessions.conversation import Fate, Message
from node.sessions.history import Continuation
from node.sessions.stored_history import Comparison
from node.sessions.transcript_matching import CODING_ASSISTANTS, SLACK_MS
from node.sessions.wordings import Wordings
from storage.errors import InvalidInput
from storage.identity import clock
from storage.model import EPOCH, LAST_POSITION, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import removal_marks
from storage.rows.memory import sessions
from storage.rows.memory.sessions import SessionKey


def oldest_first(turns: Sequence[Turn]) -> list[Turn]:
    """The turns in the order of their times. Raises InvalidInput for one that has none."""

    def time_of(turn: Turn) -> datetime:
        if turn.created_at is None:
            raise InvalidInput("by_time needs a created_at in every message")
        return turn.created_at

    return sorted(turns, key=time_of)


async def place(
    tx: Tx,
    context: WriteContext,
    key: SessionKey,
    draft: Draft,
    given: Sequence[Message],
    wordings: Wordings,
    harness: str | None,
    *,
    imported: bool,
) -> Comparison:
    """Put the messages that the session never had at its end. Raises LateWrite."""
    marks = late_writes.marks_of(context, key.agent_id, key.user_id)
    session_mark = marks.session(key.key)
    erased_stamp, has_forgotten = await removal_marks.of_session(tx, session_mark)
    if erased_stamp is not None and draft.seen is not None and erased_stamp >= draft.seen:
        raise late_writes.late_write(context, erased_stamp)

    slack_ms = SLACK_MS if harness in CODING_ASSISTANTS else 0
    earlier: dict[bytes | None, list[tuple[int, Fate]]] = defaultdict(list)
    if times := [each.said_ms for each in given if each.said_ms is not None]:
        since = EPOCH + timedelta(milliseconds=min(times) - slack_ms)
        until = EPOCH + timedelta(milliseconds=max(times) + slack_ms + 1)
        for turn in await sessions.given_turns(tx, key, context.now(), since, until):
            fate: Fate = "forgotten" if turn.is_removed else "known"
            earlier[wordings.as_given(turn.digest)].append((to_ms(turn.said_at), fate))
    if has_forgotten:
        digests = {marks.turn(key.key, each): each for each in wordings.all_digests(given)}
        for mark, _, forgotten_said_at, _ in await removal_marks.forgotten_turns(
            tx, session_mark, key.project_id, range(LAST_POSITION), list(digests)
        ):
            if forgotten_said_at is not None:
                digest = wordings.as_given(digests.get(mark))
                earlier[digest].append((to_ms(forgotten_said_at), "forgotten"))

    erased_ms = None if erased_stamp is None or imported else clock.millis(erased_stamp)
    fates: list[Fate] = []
    for message in given:
        unclaimed = earlier[message.text]
        near = [each for each in unclaimed if abs(each[0] - (message.said_ms or 0)) <= slack_ms]
        if near:
            unclaimed.remove(near[0])  # two messages can be equal even in their time
            fates.append(near[0][1])
        elif erased_ms is not None and (message.said_ms or 0) <= erased_ms:
            fates.append("erased")
        else:
            fates.append("new")
    end = await sessions.next_position(tx, key)
    return Comparison(end, Continuation(fates, 0, end, leaves_gaps=False))
