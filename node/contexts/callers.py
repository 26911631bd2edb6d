"""Says which sources fill the context of each kind of caller, and what each is worth."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from node.contexts.draft import ContextDraft
from node.contexts.history.source import History
from node.contexts.library.source import library_sources
from node.contexts.sharing import FULL_WORTH, LESSER_WORTH, SPARE_WORTH, share_budget
from node.contexts.work import findings
from node.contexts.work.earlier_work import add_close_exchanges, exchanges_of_hits
from node.contexts.work.last_sessions import add_last_sessions
from node.contexts.work.notes import matching_notes, newest_notes
from node.contexts.work.rules import read_rules

MAX_START_CHARS: Final = 2_300
"""The hook adds a few sentences of its own."""
MORE: Final = "At least {} more did not fit; search with narrower words."
MAX_COUNTED: Final = 999
MIN_ROOM_FOR_MORE: Final = 400
"""In fewer tokens, keeping room for that line would displace too much."""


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
    history = await History.read(draft)
    draft.add_each(await draft.first_entries())
    library = await library_sources(draft, history.updates_of)
    sources = [*history.sources(), *library]
    has_subject = history.has_clear_hit
    if draft.background.has_opening:
        wanted_worth = LESSER_WORTH if has_subject else FULL_WORTH
        sources.append(history.opening(wanted_worth if draft.wanted.with_opening else SPARE_WORTH))
    if findings.are_due(draft):
        worth = SPARE_WORTH if has_subject else LESSER_WORTH
        sources.append(findings.offers(draft, worth, history.is_secret))
    # A user's long history always has more, so saying that would only displace a fact.
    async with _saying_what_is_left(draft, keeps_room=bool(library) or not history.is_of_user):
        await share_budget(draft.packing, sources)
        history.finish()


@asynccontextmanager
async def _saying_what_is_left(draft: ContextDraft, *, keeps_room: bool) -> AsyncIterator[None]:
    """End the context with a line that counts what did not fit, if there is room for that line."""
    packing = draft.packing
    if keeps_room and draft.has_search and packing.room >= MIN_ROOM_FOR_MORE:
        packing.end_with(MORE.format(MAX_COUNTED))
    yield
    draft.omitted = {each for each in draft.omitted - packing.known if each not in packing}
    count = min(len(draft.omitted), MAX_COUNTED)
    packing.end_with(MORE.format(count) if count and draft.has_search else "")
    # What earlier contexts had is removed only now, so that no weaker entry has taken its room.
    if draft.wanted.exclude or draft.wanted.history:
        packing.keep_only(draft.unseen(packing.entries))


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
        sources = [*await library_sources(draft, lambda _: ()), *await exchanges_of_hits(draft)]
        async with _saying_what_is_left(draft, keeps_room=True):
            await share_budget(draft.packing, sources)
    draft.add_each([*notes, *rules])
    if draft.background.has_opening:
        await add_last_sessions(draft)
