"""Reads what a session has, and what it has lost, for the comparison in `history.py`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec import structs

from mnemesh.client.chat import DOCUMENT, TOOL
from node.memory.context import WriteContext
from node.memory.writing import late_writes
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Turn
from node.sessions.conversation import Conversation, Message, StoredTurn
from node.sessions.history import Continuation, continuation, sends_only_new
from node.sessions.wordings import Wordings
from storage.content import check_text, field_digest, normal_label
from storage.identity import clock
from storage.model import Hlc, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import removal_marks
from storage.rows.memory import sessions
from storage.rows.memory.sessions import Fingerprint, SessionKey
from storage.text.question import USERS

EDGE_TURNS: Final = 8
"""Turns at each end of a session that tell whether messages may repeat stored ones."""
MAX_DROPPED_TURNS: Final = 200
"""Turns that a history may have dropped, such as answers that were regenerated."""


class Comparison(NamedTuple):
    """The position after a session's last turn, and how some messages continue the session."""

    end: int
    continuation: Continuation
    has_removals: bool = False


def message_of(turn: Turn) -> Message:
    """What a turn is compared by. Raises InvalidInput."""
    return Message(
        turn.digest or field_digest(check_text(turn.text, "content")),
        normal_label(turn.who, "who") or None,
        to_ms(turn.created_at) if turn.created_at else None,
        is_users=turn.role.casefold() in USERS,
        is_attached=turn.role in (TOOL, "function", DOCUMENT),
    )


async def compare(
    tx: Tx,
    context: WriteContext,
    key: SessionKey,
    draft: Draft,
    given: Sequence[Message],
    wordings: Wordings,
    first: int | None,
    *,
    imported: bool,
) -> Comparison:
    """Compare messages from the position `first` with a session. Raises LateWrite.

    Messages that are `imported` on purpose are stored although the session was erased.
    """
    marks = late_writes.marks_of(context, key.agent_id, key.user_id)
    session_mark = marks.session(key.key)
    erased_stamp, has_forgotten = await removal_marks.of_session(tx, session_mark)
    if erased_stamp is not None and draft.seen is not None and erased_stamp >= draft.seen:
        raise late_writes.late_write(context, erased_stamp)
    if imported:
        erased_stamp = None
    end = await sessions.next_position(tx, key)
    texts = wordings.all_digests(given)
    if erased_stamp is None and not has_forgotten:
        is_after_end = end == 0 if first is None else first >= end
        if is_after_end or (first is None and await _are_all_new(tx, context, key, texts, end)):
            position = end if first is None else first
            habit = sends_only_new(given, resent=0, end=end)
            return Comparison(end, Continuation(["new"] * len(given), 0, position, habit))

    unread = _unread_positions(len(given), end, first)
    rows = await sessions.fingerprints(tx, key, unread, context.now())
    if wordings.present:
        rows = [_as_given(row, wordings) for row in rows]
    forgotten: list[Fingerprint] = []
    if has_forgotten:
        digests = {marks.turn(key.key, each): each for each in texts}
        turns = await removal_marks.forgotten_turns(
            tx, session_mark, key.project_id, unread, list(digests)
        )
        for mark, place, said_at, stamp in turns:
            digest = wordings.as_given(digests.get(mark))
            forgotten.append(Fingerprint(place, None, digest, said_at, True, stamp))
    stored = _conversation([*rows, *forgotten], end, unread, erased_stamp)
    if session := await sessions.get(tx, key):
        stored.gets_only_new = session.gets_only_new
        stored.has_ended = session.ended_at is not None
    found = continuation(stored, given, first)

    # A call that would store only what was forgotten while it was under way is a late duplicate.
    new = {each.text for each, fate in zip(given, found.fates, strict=True) if fate == "new"}
    unseen = [each for each in forgotten if draft.seen is not None and each.stamp >= draft.seen]
    if new and new <= {each.digest for each in unseen}:
        raise late_writes.late_write(context, max(each.stamp for each in unseen))
    has_removals = has_forgotten or erased_stamp is not None or any(row.is_removed for row in rows)
    return Comparison(end, found, has_removals)


def _as_given(row: Fingerprint, wordings: Wordings) -> Fingerprint:
    """The history lacks a message of which scrubbing has left nothing, as it may a removed turn."""
    is_removed = row.is_removed or wordings.is_dropped(row.digest)
    return structs.replace(row, digest=wordings.as_given(row.digest), is_removed=is_removed)


async def _are_all_new(
    tx: Tx, context: WriteContext, key: SessionKey, texts: set[bytes], end: int
) -> bool:
    """A cheap test for a long session: neither of its ends has a gap or one of the messages."""
    if end <= 2 * EDGE_TURNS:
        return False
    edges = await sessions.fingerprints(tx, key, range(EDGE_TURNS, end - EDGE_TURNS), context.now())
    is_whole = sum(not each.is_removed for each in edges) == 2 * EDGE_TURNS
    return is_whole and texts.isdisjoint(each.digest for each in edges)


def _unread_positions(count: int, end: int, first: int | None) -> range:
    """The part of a long session that `count` messages cannot reach."""
    reach = count + MAX_DROPPED_TURNS
    if first is not None:
        return range(max(min(first, end) - MAX_DROPPED_TURNS, 0))
    return range(reach, end - reach) if end > 2 * reach else range(0)


def _conversation(
    rows: Sequence[Fingerprint], end: int, unread: range, erased_stamp: Hlc | None
) -> Conversation:
    turns: dict[int, StoredTurn] = {}
    elsewhere = []
    for row in sorted(rows, key=lambda row: row.is_removed):  # a live turn keeps its position
        said_ms = to_ms(row.said_at) if row.said_at else None
        follows_erasure = erased_stamp is None or row.stamp > erased_stamp
        turn = StoredTurn(row.digest, row.who, said_ms, row.is_removed, follows_erasure)
        if row.position is None or row.position in turns or row.position in unread:
            elsewhere.append(turn)
        else:
            turns[row.position] = turn
    erased_ms = None if erased_stamp is None else clock.millis(erased_stamp)
    end = max(end, max(turns, default=-1) + 1)
    return Conversation(turns, end, elsewhere, erased_ms, unread)
