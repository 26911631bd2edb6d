"""Says why each entry is in a context, and why the best of the other memories are not. No IO."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple, TypeAlias

from node.contexts.draft import ContextDraft
from node.contexts.packing import Entry, Section
from node.contexts.secret_texts import has_secret
from node.contexts.small_talk import is_pleasantry
from storage.model import Resident
from storage.text.standing import EXAMINED

WhyIncluded: TypeAlias = Literal[
    "constraint",
    "profile",
    "match",
    "earlier_wording",
    "thread",
    "conversation",
    "history",
    "last_session",
    "recent",
]
WhyLeftOut: TypeAlias = Literal["no_room", "weak", "repeats", "excluded", "secret", "small_talk"]

MAX_LEFT_OUT: Final = 10
_BY_SECTION: Final[dict[Section, WhyIncluded]] = {
    "constraints": "constraint",
    "profile": "profile",
    "summary": "last_session",
    "recent": "recent",
}


class LeftOut(NamedTuple):
    """A memory that a context has considered, and does not have."""

    memory: Resident
    reason: WhyLeftOut


def why_included(draft: ContextDraft, entry: Entry) -> WhyIncluded:
    if entry.section in _BY_SECTION:
        return _BY_SECTION[entry.section]
    memory_id = entry.ids[0]
    if entry.superseded_at is not None and draft.wanted.filters.as_of is None:
        return "earlier_wording"
    if (considered := draft.of_library.get(memory_id)) is not None:
        return "match" if considered.matches_itself else "thread"
    if (rated := draft.hits.get(memory_id)) is not None and rated.is_relevant:
        return "match"
    return "history" if entry.conversation is None else "conversation"


def best_left_out(draft: ContextDraft) -> list[LeftOut]:
    """Of the hits and of what the library has offered, the best first."""
    ranked = [(each.worth, each.memory) for each in draft.of_library.values()]
    for found in draft.recalls:
        best_score = found.hits[0].score if found.hits else 0.0
        hits = (each for each in found.hits if each.memory.id not in draft.of_library)
        ranked += [(each.score / (best_score or 1.0), each.memory) for each in hits]
    ranked.sort(key=lambda each: -each[0])
    shown = {memory_id for entry in draft.packing.entries for memory_id in entry.ids}
    others = {memory.id: memory for _, memory in ranked if memory.id not in shown}
    best = list(others.values())[:MAX_LEFT_OUT]
    return [LeftOut(each, _why_left_out(draft, each)) for each in best]


def _why_left_out(draft: ContextDraft, memory: Resident) -> WhyLeftOut:
    if has_secret(memory.content[:EXAMINED]):
        return "secret"
    whole = draft.entries.of("memories", memory)
    if memory.id in draft.packing.known or whole.is_among(draft.wanted.exclude):
        return "excluded"
    texts = (each.memory.content for each in draft.packing.entries if each.memory)
    if memory.id in draft.repeated or memory.content in texts:
        return "repeats"
    if is_pleasantry(memory.content):
        return "small_talk"
    return "no_room" if memory.id in draft.omitted else "weak"
