"""Tells a coding assistant what its last sessions were about, and how each one ended."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from node.contexts.columns import Places, column_at, id_of, places_in
from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.packing import Entry
from node.contexts.request import hidden_turns
from node.contexts.secret_texts import has_secret
from node.contexts.tables import View
from node.contexts.work.exchanges import Exchanges
from node.contexts.work.runs import MIN_OUTCOME_CHARS, Answer, outcome_among, takes_back
from node.sessions.summaries import quotation
from storage.filter_columns import SEQUENCE, SOURCE_TYPE
from storage.model import NO_DETAILS, MemoryId, Resident, id_text, short_id
from storage.row_table import LISTED, OWN_WORDS
from storage.rows.memory import sessions
from storage.text.compare.wording import topics_of
from storage.text.quotes import GAP

SHOWN_SESSIONS: Final = 3
MIN_TOPICS: Final = 6
"""A request and an answer with fewer content words, as "push it" and "Pushed.", tell nothing."""
REQUEST_CHARS: Final = 70
OUTCOME_CHARS: Final = 120
"""A line tells only which session it was, since most starts need none of them."""


class _Session(NamedTuple):
    """The memories that can stand for a session."""

    turns: Sequence[Resident | MemoryId]
    """Its first request, the one that its outcome answers if that is another, and its outcome."""
    reaction: Sequence[Resident | MemoryId]
    """The request after the outcome, if there is one."""
    summaries: Sequence[Resident | MemoryId]


async def add_last_sessions(draft: ContextDraft) -> None:
    """Add a line for each of the last sessions."""
    if "summary" not in draft.wanted.sections:
        return
    tables = draft.tables
    packing = draft.packing
    found = await tables.columns(partial(_last_sessions, draft), tables.newest_ids)
    wanted = [memory for each in found for part in each for memory in part]
    records = await tables.records_of(wanted, tables.filters)

    def read(memories: Sequence[Resident | MemoryId]) -> list[Resident]:
        return [records[id_of(each)] for each in memories if id_of(each) in records]

    whole = [each for each in found if len(read(each.turns)) == len(each.turns)]
    shown = [each for each in whole if _is_worth_telling(draft, read(each.turns))][:SHOWN_SESSIONS]
    await draft.read_marks(x for each in shown for x in read((*each.turns, *each.summaries)))
    lines = (_line(draft.entries, *map(read, each)) for each in shown)
    for line in draft.unseen(lines):
        packing.add([line])


def _last_sessions(draft: ContextDraft, view: View) -> list[_Session]:
    """The agent's sessions that have an answer, the latest first. Some more than are shown."""
    exchanges = Exchanges(view, draft)
    rows = exchanges.rows
    firsts = exchanges.conversations
    ends = np.append(firsts[1:], len(exchanges.lengths))[: len(firsts)]
    is_own = exchanges.is_own[firsts]
    if (hidden := hidden_turns(draft.hidden)) is not None:
        is_own &= rows["sequences"][firsts] != hidden.sequence_label
    own = places_in(is_own)
    latest = own[(-rows["created"][ends[own] - 1]).argsort(kind="stable")]
    scope = view.scope
    listed = scope.with_traits(LISTED)
    summaries = listed[
        SOURCE_TYPE.one_of([sessions.SUMMARY]).among(column_at(scope, "kinds", listed))
    ]
    summarised = SEQUENCE.of(column_at(scope, "sources", summaries))
    found = []
    for at in latest[: 4 * SHOWN_SESSIONS].tolist():
        if turns := _telling_turns(exchanges, np.arange(firsts[at], ends[at])):
            own_summaries = summaries[summarised == SEQUENCE.of(rows["sources"][turns[0]])]
            after = exchanges.ends.item(exchanges.exchange_of[turns[-1]])
            reaction = np.arange(after, min(after + 1, ends.item(at)))
            told = exchanges.memories(np.array(turns))
            summary = scope.memories_at(own_summaries)
            found.append(_Session(told, exchanges.memories(reaction), summary))
    return found


def _telling_turns(exchanges: Exchanges, turns: Places) -> list[int]:
    """The `_Session.turns` among those of a session; none if no request of it has an answer."""
    of_turns = exchanges.exchange_of[turns]
    turns = turns[exchanges.has_request[of_turns]]
    requests = exchanges.starts[exchanges.exchange_of[turns]]
    answers = turns[~exchanges.is_request[turns] & (turns != requests)]
    # What a command such as /commit answers is no outcome, unless nothing else was asked.
    requests = exchanges.starts[exchanges.exchange_of[answers]]
    of_person = exchanges.rows["traits"][requests] & OWN_WORDS
    answers = answers[of_person > 0] if of_person.any() else answers
    if not len(answers):
        return []
    lengths = exchanges.lengths[answers].tolist()
    times = exchanges.rows["created"][answers].tolist()
    outcome = outcome_among([*map(Answer, answers.tolist(), lengths, times)])
    last_request = exchanges.starts.item(exchanges.exchange_of[outcome])
    return list(dict.fromkeys([requests.item(0), last_request, outcome]))


def _is_worth_telling(draft: ContextDraft, turns: Sequence[Resident]) -> bool:
    if any(has_secret(each.content) for each in turns):
        return False
    if len(turns[-1].content.encode()) >= MIN_OUTCOME_CHARS:
        return True
    # The profile has a rule already.
    said = " ".join(quotation(each.content) for each in turns if each.id not in draft.profile)
    return len(topics_of(said)) >= MIN_TOPICS


def _line(
    entries: Entries,
    turns: Sequence[Resident],
    reaction: Sequence[Resident],
    summaries: Sequence[Resident],
) -> Entry:
    """The start of a stored summary, or else of each telling turn, with an id to open."""
    for each in summaries:
        if not has_secret(each.content):
            text = f"{_id_of(each)} {_start(each, REQUEST_CHARS + OUTCOME_CHARS)}"
            return entries.of_summary(text, None, [each], is_excerpt=True)
    outcome = turns[-1]
    quoted = [*turns, *(x for x in reaction if takes_back(x) and not has_secret(x.content))]
    said = [_said(each, OUTCOME_CHARS if each is outcome else REQUEST_CHARS) for each in quoted]
    text = f" {GAP} ".join(each.removesuffix(f" {GAP}") for each in said)
    return entries.of_summary(f"{_id_of(outcome)} {text} {GAP}", None, quoted, is_excerpt=True)


def _said(turn: Resident, most_chars: int) -> str:
    return f"{(turn.details or NO_DETAILS).who}: {_start(turn, most_chars)}"


def _id_of(memory: Resident) -> str:
    return f"[{short_id(id_text(memory.id))}]"


def _start(memory: Resident, most_chars: int) -> str:
    return " ".join(quotation(memory.content, most_chars).split())
