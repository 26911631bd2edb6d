"""Finds the turns that must go with one that a user wants forgotten, since they repeat its fact."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from mnemesh.assistants.forgetting import asks_for_consent, speaks_of_removal
from storage.conversations import TURN
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.memory import sessions
from storage.rows.memory.sessions import SessionKey
from storage.text.question import ASSISTANTS

TURNS_TO_REPLY: Final = 8
"""The turns in which a reply is looked for, since several messages in a row can have one."""
STATEMENT_WORDS: Final = 3
"""A shorter message, such as "Yes please", means something else each time that it is sent."""


async def rest_of_exchanges(tx: Tx, rows: Sequence[Memory], now: datetime) -> list[MemoryId]:
    """The repetitions of the messages among `rows`, and the other half of each exchange."""
    turns = [each for each in rows if each.type == TURN]
    statements = [each.id for each in turns if _is_statement(each)]
    repeated = await sessions.repeated_messages(tx, statements) if statements else []
    found = [each.id for each in repeated]
    for turn in (*turns, *repeated):
        found += await _other_half(tx, turn, now)
    return found


async def exchange_that_awaits_consent(tx: Tx, key: SessionKey, now: datetime) -> list[MemoryId]:
    """The last exchange of a session, if it ends with a question such as "Shall I delete it?"."""
    session = await sessions.get(tx, key)
    if session is None:
        return []
    turns = await sessions.turns(tx, key, now, 2, max(session.next_position - 2, 0))
    if not turns:
        return []
    was_asked = any(speaks_of_removal(each.content) for each in turns)
    is_question = asks_for_consent(turns[-1].content, was_asked_to_forget=was_asked)
    return [each.id for each in turns] if is_question else []


def _is_reply(turn: Memory) -> bool:
    return turn.who in ASSISTANTS


def _is_statement(turn: Memory) -> bool:
    return not _is_reply(turn) and len(turn.content.split()) >= STATEMENT_WORDS


async def _other_half(tx: Tx, turn: Memory, now: datetime) -> list[MemoryId]:
    """The reply to a message, or the message before a reply; none beyond a missing turn."""
    if turn.sequence is None or turn.position is None:
        return []
    first = turn.position - 1 if _is_reply(turn) else turn.position + 1
    limit = 1 if _is_reply(turn) else TURNS_TO_REPLY
    key = SessionKey(turn.agent_id, turn.project_id, turn.user_id, turn.sequence)
    for position, each in enumerate(await sessions.turns(tx, key, now, limit, first), first):
        if each.position != position:
            break
        if _is_reply(each) != _is_reply(turn):
            return [each.id]
    return []
