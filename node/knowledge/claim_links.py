"""Ends a link together with the claim that says the same.

    claim: The user lives in Leipzig.        link: The user -lives_in-> Leipzig

Nothing stored ties the two together, so a link belongs to a claim if it joins the claim's entity to
one that the claim names.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.knowledge import claim_sources, entity_links
from storage.rows.knowledge.claims import CLAIM
from storage.rows.knowledge.entity_links import CLAIM_ENDED, LinkOfClaim
from storage.text.calendar_dates import first_moment
from storage.text.compare.wording import may_end_something, whole_name

PERMANENT: Final = frozenset({"founded", "built", "knows", "studied_at"})
"""These stay true when someone leaves a firm, or gets another manager."""
PERSONAL: Final = frozenset({"married_to", "related_to"})
"""These end only with a claim that is about nothing else: a move with Jonas is no divorce."""


async def end_links(
    tx: Tx, rows: Sequence[Memory], successor_id: MemoryId, at: datetime, actor: str
) -> None:
    """Archive the links of those rows that are claims, unless the successor still states them."""
    links = [each for each in await _links_of(tx, rows) if each.archived_at is None]
    if not links:
        return
    successor = (await claim_sources.versions(tx, [successor_id])).get(successor_id)
    if successor is None:
        return
    text = successor.memory.content
    until = successor.holds_until
    is_over = until is not None and first_moment(until) <= successor.said_at
    is_ending = is_over or may_end_something(text)
    ended = [
        each.id
        for each in links
        if each.said_at < successor.said_at
        and (is_ending or not _has_short_name(text, each.other_name))
    ]
    await entity_links.archive(tx, ended, at, actor, CLAIM_ENDED)


async def resume_links(tx: Tx, rows: Sequence[Memory]) -> None:
    """Undo `end_links` for claims that are current again."""
    links = await _links_of(tx, rows)
    await entity_links.resume(tx, [x.id for x in links if x.archive_reason == CLAIM_ENDED])


async def _links_of(tx: Tx, rows: Sequence[Memory]) -> list[LinkOfClaim]:
    texts = {row.id: row.content for row in rows if row.type == CLAIM}
    candidates = await entity_links.of_claims(tx, [*texts]) if texts else []
    found = []
    for claim_id, text in texts.items():
        own = [each for each in candidates if each.claim_id == claim_id]
        named = [each for each in own if _has_name(text, each.other_name)]
        named = named or [each for each in own if _has_short_name(text, each.other_name)]
        kept_types = PERMANENT if len(named) == 1 else PERMANENT | PERSONAL
        found += [each for each in named if each.dependency_type not in kept_types]
    return found


def _has_name(text: str, name: str) -> bool:
    return re.search(whole_name(name), text, re.IGNORECASE) is not None


def _has_short_name(text: str, name: str) -> bool:
    """Whether a text has the first word of a name, as "Helio" for "Helio Energy"."""
    first_word = name.split()[0]
    return _has_name(text, first_word if len(first_word) > len("the") else name)
