"""Places the messages of a caller who states that they are new.

Their texts decide nothing, since people repeat themselves. A retry is recognised by the call's
idempotency key instead, from which each turn gets a key of its own.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from hashlib import sha256
from typing import Final

from msgspec import structs

from node.memory.context import WriteContext
from node.memory.writing import late_writes
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Turn
from node.memory.writing.writer import KeyReused
from node.sessions.conversation import Fate, Message
from node.sessions.history import Continuation
from node.sessions.stored_history import Comparison
from node.sessions.wordings import Wordings
from storage.identity import clock
from storage.model import id_text
from storage.postgres.pool import Tx
from storage.rows.memory import sessions
from storage.rows.memory.sessions import SessionKey

KEY_CHARS: Final = 32


def with_keys(
    turns: Sequence[Turn], session: str, idempotency_key: str, *, only_new: bool
) -> list[Turn]:
    """The turns of a call, each with its key; of a history, only the last one gets a key.

    The call's key counts only within its session.
    """
    digest = sha256(json.dumps([session, idempotency_key]).encode()).hexdigest()[:KEY_CHARS]
    keyed = [*turns]
    for index in range(0 if only_new else max(len(turns) - 1, 0), len(turns)):
        keyed[index] = structs.replace(turns[index], idempotency_key=f"{digest}:{index}")
    return keyed


async def place(
    tx: Tx,
    context: WriteContext,
    key: SessionKey,
    draft: Draft,
    given: Sequence[Message],
    wordings: Wordings,
    keys: Sequence[str],
    *,
    imported: bool,
) -> Comparison:
    """Put messages at the session's end, except those that an earlier attempt has stored.

    `keys` are their idempotency keys, if they have any. Raises LateWrite and KeyReused.
    """
    marks = late_writes.marks_of(context, key.agent_id, key.user_id)
    key_marks = [marks.idempotency_key(each) for each in keys]
    text_marks = [marks.turn(key.key, each) for each in wordings.all_digests(given)]
    found = await sessions.earlier_attempt(
        tx, key, marks.session(key.key), keys, key_marks, text_marks, context.now()
    )
    fates: list[Fate] = ["new"] * len(given)
    if found.erased_stamp is not None and not imported:
        for index, message in enumerate(given):
            if message.said_ms is not None and message.said_ms <= clock.millis(found.erased_stamp):
                fates[index] = "erased"
    for index, mark in enumerate(key_marks):
        if turn := found.turns.get(keys[index]):
            if wordings.as_given(turn.digest) != given[index].text:
                error = f"idempotency_key belongs to another message, the memory {id_text(turn.id)}"
                raise KeyReused(error, turn.id)
            fates[index] = "forgotten" if turn.is_deleted else "known"
        elif mark in found.removed_keys:
            fates[index] = "forgotten"
    if "new" not in fates:
        return Comparison(found.end, Continuation(fates, len(fates), found.end))

    # An attempt under another key, or without one, may have been stored and forgotten meanwhile.
    forgotten = found.forgotten_stamp
    if forgotten is not None and draft.seen is not None and forgotten >= draft.seen:
        raise late_writes.late_write(context, forgotten)
    first_new = fates.index("new")
    return Comparison(found.end, Continuation(fates, first_new, found.end, gets_only_new=True))
