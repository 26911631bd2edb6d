"""Which turns form one conversation. No IO.

A session belongs to one agent, and numbers its own turns. When agents share their turns under the
same key, in the same project and for the same user, those turns are read as one conversation, in
the order of time:

    lead 0, coder 0, lead 1, checker 0, (a long silence) lead 2, coder 1

These are two conversations, because unrelated work may reuse a key such as `default`. A
conversation is only a way of reading. It is never stored, and consists of the turns that the reader
may see at that moment, so each turn keeps its owner, its permissions and its erasure.
"""

from __future__ import annotations

from datetime import timedelta
from typing import Final, NamedTuple

from storage.model import NO_DETAILS, ProjectId, Resident, Visibility
from storage.users import UserId

TURN: Final = "turn"
"""The default memory type, and the `source_type`, of a conversation message (turn)."""
LONGEST_SILENCE: Final = timedelta(hours=1)
"""A longer time without a turn ends a conversation, and a session too."""
LONGEST_SILENCE_MS: Final = LONGEST_SILENCE // timedelta(milliseconds=1)


class ConversationKey(NamedTuple):
    """What the turns of a conversation have in common."""

    project_id: ProjectId | None
    user_id: UserId | None
    session: str


def conversation_key(memory: Resident) -> ConversationKey | None:
    """The key of a shared turn; None for any other memory."""
    details = memory.details or NO_DETAILS
    if details.source_type != TURN or memory.visibility is not Visibility.GLOBAL:
        return None
    if details.sequence is None or details.position is None:
        return None
    return ConversationKey(memory.project_id, details.user_id, details.sequence)
