"""Links new memories to the knowledge graph entities that they mention."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from storage.items.values import ITEM
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.knowledge import mentions
from storage.text.entity_names import SEARCHED, names_in

SHORT_TEXTS = 1 << 11
"""Characters scanned for names on the event loop (5 ms); longer input goes to a thread."""


async def link_names(tx: Tx, stored: Sequence[Memory]) -> None:
    """Link new texts of agents with a knowledge graph, in the transaction that stores them.

    Key-value items are skipped: they hold program data that is overwritten often.
    """
    scopes: dict[object, list[Memory]] = {}
    for each in stored:
        if each.source_type != ITEM:
            # An epoch counts the erasures of an agent or project.
            epochs = each.agent_epoch, each.project_epoch
            scope = each.agent_id, each.user_id, each.project_id, epochs
            scopes.setdefault(scope, []).append(each)
    for batch in scopes.values():
        # Only the first SEARCHED characters of a text are scanned.
        size = sum(min(len(each.searched_text), SEARCHED) for each in batch)
        found = _names(batch) if size <= SHORT_TEXTS else await asyncio.to_thread(_names, batch)
        await mentions.link_names(tx, batch[0], found)


def _names(batch: Sequence[Memory]) -> dict[MemoryId, list[str]]:
    # `is_statement`: stored text, not a query; lowercase words of up to 3 letters are skipped.
    return {each.id: names_in(each.searched_text, is_statement=True) for each in batch}
