"""Says which sources fill the context of each kind of caller, and in which order.

A source adds its best entries to the draft's packing, up to a limit in tokens.
"""

from __future__ import annotations

from typing import Final

from node.contexts.draft import ContextDraft
from node.contexts.history.source import History
from node.contexts.work import findings
from node.contexts.work.earlier_work import add_close_exchanges, add_exchanges_of_hits
from node.contexts.work.last_sessions import add_last_sessions
from node.contexts.work.notes import matching_notes, newest_notes
from node.contexts.work.rules import read_rules

MAX_START_CHARS: Final = 2_300
"""The hook adds a few sentences of its own."""


async def fill(draft: ContextDraft) -> None:
    """Fill a context for its caller."""
    if not draft.wanted.is_for_assistant:
        await _fill_for_chat(draft)
    elif draft.background.has_opening and not draft.has_search:
        await _fill_for_start(draft)
    else:
        await _fill_for_coding_prompt(draft)


async def _fill_for_chat(draft: ContextDraft) -> None:
    """A chat, or an agent of a team. Each context replaces the last, so it may fill its budget."""
    budget = draft.wanted.max_tokens
    packing = draft.packing
    has_opening = draft.background.has_opening
    is_opening_wanted = has_opening and draft.wanted.with_opening
    has_colleagues = findings.are_due(draft)

    history = await History.read(draft)
    draft.add_each(await draft.first_entries())
    if is_opening_wanted:
        # A prompt that also names a subject needs room for what was said about it.
        history.add(budget - budget // (4 if history.has_clear_hit else 2))
        await history.add_opening(budget)
    if has_colleagues and not history.has_clear_hit:
        history.add(budget // 2)  # weak matches, such as routine notes, must leave room
        await findings.add(draft, history.is_secret)
    history.add(budget)
    if has_opening and not is_opening_wanted and packing.tokens < budget // 2:
        await history.add_opening(budget // 2)
    if has_colleagues and history.has_clear_hit and not packing.is_full:
        await findings.add(draft, history.is_secret)
    history.finish()
    # Excluded entries are removed only now, so that no weaker entry has taken their room.
    packing.remove(draft.wanted.exclude)


async def _fill_for_start(draft: ContextDraft) -> None:
    """A coding assistant without a prompt. A rule that does not fit comes with the first prompt."""
    budget = draft.wanted.max_tokens
    if draft.wanted.adds_up:
        draft.packing.max_chars = MAX_START_CHARS
    rules = await read_rules(draft)
    notes = await newest_notes(draft)
    draft.add_each(draft.unseen(await draft.first_entries()))
    draft.add_each(rules, budget // 4)
    draft.add_each(notes, budget * 2 // 5)
    await add_last_sessions(draft)
    draft.add_each([*rules, *notes])


async def _fill_for_coding_prompt(draft: ContextDraft) -> None:
    """A coding assistant's prompt. Contexts that add up in its conversation are mostly empty."""
    budget = draft.wanted.max_tokens
    rules = await read_rules(draft)
    notes = await matching_notes(draft)
    draft.add_each(draft.unseen(await draft.first_entries()))
    draft.add_each(rules, draft.packing.tokens + budget // 4)
    draft.add_each(notes, draft.packing.tokens + budget // 2)
    if draft.has_search and draft.wanted.adds_up:
        await add_close_exchanges(draft)
    elif draft.has_search:
        await add_exchanges_of_hits(draft)
    draft.add_each([*notes, *rules])
    if draft.background.has_opening:
        await add_last_sessions(draft)
