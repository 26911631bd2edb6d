"""Finds the turns that must go with one that a user wants forgotten, since they repeat its fact."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from mnemesh.assistants.forgetting import asks_for_consent, speaks_of_removal
from mnemesh.client.chat import DOCUMENT, TOOL
from storage.conversations import TURN
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.memory import sessions
from storage.rows.memory.sessions import SessionKey
from storage.text.question import ASSISTANTS
from storage.text.terms import has_unspaced

MAX_EXCHANGE_TURNS: Final = 500
"""The turns before and after one in which the rest of its exchange is looked for."""
STATEMENT_WORDS: Final = 3
"""A shorter message, such as "Yes please", means something else each time that it is sent."""
STATEMENT_CHARS: Final = 6
"""The same for scripts without spaces."""


async def rest_of_exchanges(tx: Tx, rows: Sequence[Memory], now: datetime) -> list[MemoryId]:
    """The exchanges of the turns among `rows`, and those in which their messages are repeated."""
    turns = [each for row in rows if row.type == TURN for each in await _exchange_of(tx, row, now)]
    statements = [each.id for each in turns if _is_statement(each)]
    for repeated in await sessions.repeated_messages(tx, statements) if statements else ():
        turns += await _exchange_of(tx, repeated, now)
    return [each.id for each in turns]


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


def _is_message(turn: Memory) -> bool:
    """Whether a person has said it, and not the assistant or a tool."""
    return turn.who not in (*ASSISTANTS, TOOL, DOCUMENT)


def _is_statement(turn: Memory) -> bool:
    text = turn.content
    if has_unspaced(text):
        return _is_message(turn) and len(text) >= STATEMENT_CHARS
    return _is_message(turn) and len(text.split()) >= STATEMENT_WORDS


async def _exchange_of(tx: Tx, turn: Memory, now: datetime) -> list[Memory]:
    """A message with all that answers it. The exchange ends at a turn that is missing."""
    if turn.sequence is None or turn.position is None:
        return [turn]
    key = SessionKey(turn.agent_id, turn.project_id, turn.user_id, turn.sequence)
    first = turn.position if _is_message(turn) else max(turn.position - MAX_EXCHANGE_TURNS, 0)
    count = turn.position - first + MAX_EXCHANGE_TURNS
    around = {each.position: each for each in await sessions.turns(tx, key, now, count, first)}
    exchange = [turn]
    at = turn.position - 1
    while not _is_message(exchange[0]) and at in around:
        exchange.insert(0, around[at])
        at -= 1
    at = turn.position + 1
    while _is_message(turn) and at in around and _is_message(around[at]):
        at += 1  # several messages in a row have one answer
    while at in around and not _is_message(around[at]):
        exchange.append(around[at])
        at += 1
    return exchange
