"""What a caller asks of a context, and what is read for it before any search."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Final

import msgspec

from node.contexts.entries import Entries
from node.contexts.packing import Section
from node.contexts.standing import Claims, read_claims
from node.contexts.tables import resident_turns
from node.search.known_claims import ReadClaims
from node.search.prepared_query import HiddenTurns
from node.sessions.store import Sessions
from storage.filters import Filters
from storage.model import NO_DETAILS, Resident
from storage.row_table import sequence_label
from storage.rows.memory import sessions
from storage.rows.memory.sessions import Session, SessionKey

LAST_TURNS: Final = 3
"""The turns that a follow-up refers to; the last may be the prompt itself."""


class ContextRequest(msgspec.Struct, frozen=True):
    """What a caller asks of a context."""

    query: str
    max_tokens: int
    sections: Collection[Section]
    now: datetime
    """In the caller's time zone."""
    filters: Filters
    own_turns: bool = True
    with_opening: bool = False
    """Whether it tells where the last session ended even if other memories need the room."""
    is_for_assistant: bool = False
    """Whether it is for a coding assistant."""
    may_follow_up: bool = False
    """Whether the subject of the prompt may be in the turns before it."""
    exclude: Collection[str] = frozenset()
    """The keys of the entries, and the ids of the memories, that the model still has."""
    history: Sequence[str] = ()
    """The texts that the model gets beside the context."""
    with_ids: bool = False
    short_ids: bool = False
    session: str | None = None
    with_unassigned: bool = False
    """Whether work in a repository also gets teams' conversations that belong to none."""

    @property
    def adds_up(self) -> bool:
        """Whether the context stays in a conversation, beside those of earlier prompts."""
        return self.is_for_assistant and self.session is not None


class Background(msgspec.Struct, frozen=True):
    """What a context needs besides its candidates."""

    session: Session | None = None
    known: ReadClaims = ReadClaims()
    has_opening: bool = False
    """Whether the context may tell where the last session ended."""
    last_turns: Sequence[Resident] = ()
    """Of the session, if the prompt may follow up on them."""

    @property
    def claims(self) -> Claims:
        return self.known.claims


def is_own_turn(memory: Resident, session: Session | None) -> bool:
    """Whether it is a turn of the session that came after the session's summary."""
    details = memory.details or NO_DETAILS
    return (
        session is not None
        and details.sequence == session.key
        and (memory.agent_id, details.user_id) == (session.agent_id, session.user_id)
        and (details.position is None or details.position >= session.summarised_to)
    )


def hidden_turns(session: Session | None) -> HiddenTurns | None:
    """The turns for which `is_own_turn` holds, as the columns know them."""
    if session is None:
        return None
    label = sequence_label(session.agent_id, session.user_id, session.key)
    return HiddenTurns(label, session.summarised_to)


async def read_background(
    entries: Entries,
    store: Sessions,
    key: SessionKey | None,
    wanted: ContextRequest,
    *,
    is_writer: bool,
) -> Background:
    """Read the session, if it exists, and the claims about the user.

    In the middle of a session this needs no query, unless a knowledge graph has changed. Only a
    process that `is_writer` caches sessions and claims, since a reader would not notice changes.
    """
    context = entries.context
    sections = wanted.sections
    session = None if key is None else store.last_known(key)
    turns = () if session is None else _last_turns(entries, session)
    if key is not None and not turns:
        session = await store.read(key, keep=is_writer)
        if session is not None and session.next_position and wanted.may_follow_up:
            first = max(session.next_position - LAST_TURNS, 0)
            rows = await context.db.read(sessions.turns, session, context.now(), LAST_TURNS, first)
            turns = list(map(entries.resident, rows))
    is_start = key is not None and (session is None or session.next_position == 0)
    has_section = "summary" in sections or "recent" in sections
    has_opening = has_section and (is_start or wanted.with_opening)
    claims = await read_claims(entries, wanted.filters, is_writer=is_writer)
    return Background(session, claims, has_opening, turns if wanted.may_follow_up else ())


def _last_turns(entries: Entries, session: Session) -> Sequence[Resident]:
    """The session's last turns if all are resident, and if it still ends with them; else none."""
    end = session.next_position
    viewer = entries.context.agents.viewer(entries.agent.for_user(session.user_id))
    found = resident_turns(entries.context, viewer, session.key, end - 1, LAST_TURNS - 1)
    positions = [(each.details or NO_DETAILS).position for each in found]
    return found if positions == list(range(max(end - LAST_TURNS, 0), end)) else ()
