"""The recent findings of an agent's colleagues, which take the spare room of its context.

A question such as "what has the team found?" has no word in common with any answer.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import numpy as np

from node.contexts.draft import ContextDraft
from node.contexts.entries import Entries
from node.contexts.request import ContextRequest
from node.contexts.sharing import Offer, Source, offer_of
from node.contexts.small_talk import is_pleasantry, is_trace
from storage.model import Resident
from storage.postgres.pool import Tx
from storage.rows.memory import standing

SEARCHED: Final = 2_000
"""The newest memories of the project, among which those of colleagues are looked for."""
READ: Final = 200
SHOWN: Final = 30


def are_due(draft: ContextDraft) -> bool:
    """Whether the context is for an agent with colleagues, and not for a user."""
    agent = draft.entries.agent
    if agent.user_id is not None or "recent" not in draft.wanted.sections:
        return False
    return draft.entries.context.agents.has_colleagues(agent)


async def offers(
    draft: ContextDraft, worth: float, is_secret: Callable[[Resident], bool]
) -> Source:
    """The findings, the newest first."""
    if not (yield Offer(worth)) or draft.packing.is_full:  # so that a full context saves a query
        return
    found = await draft.entries.context.db.read(_read, draft.entries, draft.wanted)
    await draft.read_marks(found)
    for finding in found:
        if finding.id not in draft.packing and not is_secret(finding):
            entry = draft.entries.of("recent", finding)
            if (yield offer_of(entry, worth)):
                draft.packing.add([entry])


async def _read(tx: Tx, entries: Entries, wanted: ContextRequest) -> list[Resident]:
    """The newest first. What may be a routine note comes last, and what surely is one stays out."""
    context = entries.context
    viewer = context.agents.viewer(entries.agent)
    found = await standing.newest_of_colleagues(
        tx,
        viewer,
        wanted.filters,
        context.embedder.model_id,
        context.now(),
        searched=SEARCHED,
        limit=READ,
    )
    versions = [version for version, _ in found]
    routine = context.settings.routine
    if routine is not None and found:
        scores = routine.scores(np.array([vector for _, vector in found], np.float32))
        order = np.argsort(scores >= routine.likely, kind="stable")
        versions = [versions[at] for at in order if scores[at] < routine.typical]
    records = await entries.records(tx, versions[:SHOWN])
    return [each for each in records if not (is_pleasantry(each.content) or is_trace(each.content))]
