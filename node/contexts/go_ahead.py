"""Recognises a prompt such as "weiter" or "好的", which has no subject, in any language.

The user has sent it before, in the middle of a conversation, and it was answered. But unlike
"Lisbon" or "shopping list", it occurs neither in that answer nor within the user's other texts.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from node.search.context import SearchContext
from node.search.query import RecallQuery
from node.search.recall import RecallResult
from storage.model import NO_DETAILS, Memory, Resident
from storage.rows.memory import memory_lists
from storage.text.languages import words_of
from storage.text.question import ASSISTANTS
from storage.text.quotes import closing_question, is_short
from storage.text.standing import EXAMINED
from storage.text.terms import has_unspaced

MAX_GO_AHEAD_WORDS: Final = 4
_PAUSE: Final = re.compile("[,.!，、。！]")


async def is_go_ahead(search: SearchContext, query: RecallQuery, found: RecallResult) -> bool:
    """Judge a prompt by the hits of its recall. A phrase must have been sent twice."""
    prompt = query.query
    if not is_short(prompt) or closing_question(prompt):
        return False
    words = words_of(prompt)
    size = sum((len(each) + 1) // 2 if has_unspaced(each) else 1 for each in words)
    if not 0 < size <= MAX_GO_AHEAD_WORDS:
        return False
    least_echoes = 1 if size == 1 else 2  # a longer phrase is more likely to name a subject
    echoes = []
    for memory in (hit.memory for hit in found.hits):
        details = memory.details or NO_DETAILS
        is_echo = is_short(memory.content) and words_of(memory.content) == words
        is_subject = (
            not is_echo and details.who not in ASSISTANTS and _mentions(memory, words, size)
        )
        if is_subject:
            return False
        if is_echo and details.position:  # the first turn of a chat cannot agree to anything
            echoes.append(memory)
    if len(echoes) < least_echoes:
        return False

    viewer = search.agents.viewer(query.agent)
    around = await search.db.read(memory_lists.around, echoes, 1, viewer, search.now())
    positions = [(each.details or NO_DETAILS).position or 0 for each in echoes]
    pairs = zip(positions, around, strict=True)
    replies = [row for position, rows in pairs for row in rows if (row.position or 0) > position]
    # A reply to a subject repeats its words, while a reply to a go-ahead just carries on.
    carried_on = [each for each in replies if not _mentions(each, words, size)]
    return len(carried_on) >= least_echoes


def _mentions(memory: Resident | Memory, words: Sequence[str], size: int) -> bool:
    """Whether a text has the words. Many begin with "да," whatever they are about."""
    phrase = " ".join(words)
    text = memory.content[:EXAMINED]
    opening, *rest = _PAUSE.split(text, maxsplit=1)
    if rest and words_of(opening) == words:
        text = rest[0]
    said = " ".join(words_of(text))
    return phrase in said if size > 1 and has_unspaced(phrase) else f" {phrase} " in f" {said} "
